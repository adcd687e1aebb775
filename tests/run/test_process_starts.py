"""How many calls of a new process are trapped under `dust run --data`."""
import re
import shutil
import subprocess

import pytest

from data_machines import DataSite
from static_left_out import is_static

START = """
    import os
    env = {name: value for name, value in os.environ.items() if "DUST" in name}
    env["LD_PRELOAD"] = next(path for path in os.environ["LD_PRELOAD"].replace(":", " ").split() if "libdust" in path)
    result = os.posix_spawn(arg[0], arg, env)
    assert os.waitpid(result, 0)[1] == 0"""


@pytest.mark.parametrize("command", [["true"], ["sh", "-c", ": < /dev/null > /dev/null 2>> /dev/null"],
                                     ["git", "check-ref-format", "a/b"]], ids=lambda command: command[0])
def test_only_the_opens_of_the_dynamic_linker_are_trapped(box, command):
    program = shutil.which(command[0])
    libraries = subprocess.check_output(["ldd", program], text=True, env={"PATH": "/usr/bin:/bin"}).count(" => ")
    libraries += is_static()  # its library also names libdl.so.2, for a glibc before 2.34
    with DataSite(box, 1) as site:
        calls = site[0].folder / "calls"
        m = site.start(prefix=["strace", "-D", "-f", "-qq", "-e", "trace=ioctl", "-o", str(calls)])
        process = m.run.py(START, [program, *command[1:]])
        trapped = re.findall(rf"\bpid={process}, .*?nr=__NR_(\w+)", calls.read_text())
        assert trapped == ["openat"] * (libraries + 2)  # the others are dust's library and ld.so.cache


CREATE_AND_DELETE = """
import os, sys
for path in sys.argv[1:]:
    os.close(os.open(path, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o640))
    assert os.stat(path).st_mode & 0o700 == 0o600
    os.unlink(path)"""


def test_an_ordinary_file_is_created_and_deleted_without_a_trap(box):
    with DataSite(box, 1) as site:
        calls = site[0].folder / "calls"
        m = site.start(prefix=["strace", "-D", "-f", "-qq", "-e", "trace=ioctl", "-o", str(calls)])

        def trapped(*paths):
            process = m.run.py(START, ["/usr/bin/python3", "-BIS", "-c", CREATE_AND_DELETE, *map(str, paths)])
            return re.findall(rf"\bpid={process}, .*?nr=__NR_(openat|unlink)", calls.read_text())

        at_start = trapped()
        assert trapped(m.folder / "data/upload") == at_start
        for path in m.folder / "data/other-journal", m.folder / "outside":
            assert trapped(path) == [*at_start, "openat", "unlink"]
