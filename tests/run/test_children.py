"""Without the filter, dust stays in a child that is given an environment of its own."""
import errno
import os
import re
import shutil
import subprocess
from pathlib import Path

import pytest

import tool
from cluster import PYTHON, ROOT, SLOW, address, child_env
from test_file_calls import LIBRARY, PATTERN, alone, rows, shell

CALLS = ["execve", "execvpe", "execle", "fexecve", "execveat", "SYS_execve", "SYS_execveat", "posix_spawn",
         "posix_spawnp", "execv", "execvp", "execl", "execlp", "system", "popen"]
WRITE = ["sqlite3", "-init", "/dev/null", "data/a.db", "CREATE TABLE t AS SELECT 'member ' || dust_id() AS x"]


def variables(output):
    return dict(line.split("=", 1) for line in output.splitlines() if "=" in line)


def seen_by(*command, env=None):
    return variables(tool.run("run", *LIBRARY, "--", *command, "/usr/bin/env", env=env))


def test_every_call_keeps_dust(box):
    subprocess.run(["gcc", "-D_GNU_SOURCE", Path(__file__).with_name("start_child.c"), "-o", box.path("start")],
                   check=True)
    output = alone(box, LIBRARY, shell(f"""for call in {" ".join(CALLS)}; do
        put data/$call.db $call
        ./start $call "cat < 'data/$call.db' > copy; rm data/$call.db; echo \\$0 \\$OWN data/*; exit 7" || echo $?
        put copy writable; show copy
    done 2>&1"""))
    lines = [line for line in output.splitlines() if "dust: " not in line]
    assert lines == [line for call in CALLS for line in ["sh it's mine data/*", "7", call + ",writable"]]
    assert tool.as_json("databases", box.path("data")) == []


@pytest.mark.parametrize("change, own", [(["-i"], []), (["-u", "LD_PRELOAD"], []), (["LD_PRELOAD="], []),
                                         (["-i", "LD_PRELOAD=libm.so.6"], ["libm.so.6"])])
def test_the_library_comes_once_and_before_the_childs_own(change, own):
    preloaded = seen_by("env", *change, "env", "env")["LD_PRELOAD"].split(":")
    assert [os.path.basename(library) for library in preloaded] == ["libdust-run.so", *own]


def test_a_child_gets_every_option_and_no_secret():
    table = Path(ROOT, "ext/member/option_table.c").read_text()
    options = {"DUST_" + name.upper() for name in re.findall(r'\{"(\w+)", OPTION_', table)}
    secrets = ["DUST_ARCHIVE", "DUST_ARCHIVE_KEY", "DUST_AUTH", "DUST_HTTP_KEY", "DUST_WEBHOOK", "DUST_ENV_PASSWORD",
               "AWS_SECRET_ACCESS_KEY"]
    seen = seen_by("env", *(name + "=option" for name in options), *(name + "=hidden" for name in secrets), "env", "-i")
    assert "DUST_BIND" in options and options <= set(seen)
    assert "hidden" not in seen.values()


def test_a_child_with_its_own_patterns_gets_no_options():
    seen = seen_by("env", "-i", "DUST_DB=other.db", env={"DUST_TIMEOUT": "7s"})
    assert seen["DUST_DB"] == "other.db" and "DUST_TIMEOUT" not in seen and "LD_PRELOAD" in seen


def test_a_child_without_dust():
    assert "LD_PRELOAD" not in seen_by("env", "-u", "LD_PRELOAD", "DUST_DB=")
    assert seen_by("env", "-i", "DUST_DB=") == {"DUST_DB": ""}


@pytest.mark.parametrize("between", [[], ["sh", "-c", '"$@"', "sh"]], ids=["directly", "shell"])
def test_an_inner_dust_gets_the_token_and_only_the_options_that_it_was_given(box, between):
    inner = ["env", "-i", "DUST_TIMEOUT=7s", *between, tool.DUST, "run", "--", "env"]
    seen = variables(alone(box, [*LIBRARY, "--lock", "app"], inner))
    assert [name for name in seen if name.startswith("DUST_")] == ["DUST_TIMEOUT"]
    assert "LIBDUST_FENCE" in seen


@pytest.mark.parametrize("db, member", [(PATTERN, ".member"), ("~/data/*.x:~/" + PATTERN, ".member"),
                                        ("*/a.db", "a.db")])
def test_a_cluster_with_a_key(box, db, member):
    """With the last pattern, it is the child that creates the member. The child has no HOME."""
    os.mkdir(box.path("data"))
    tool.run("key", box.path("key"))
    tool.run("run", *LIBRARY, "--db", db, "--bind", address(), "--keyfile", "~/key", "--", "env", "-i", *WRITE,
             cwd=box.dir, env={"HOME": box.dir})
    assert rows(box.path("data/a.db")) == "member 1"
    assert os.path.exists(box.path(f"data/{member}-dust/key"))


def test_dust_in_a_folder_with_a_space(box):
    os.mkdir(box.path("data"))
    os.mkdir(box.path("my bin"))
    for file in [tool.DUST, *Path(tool.DUST).parent.glob("libdust*.so")]:
        shutil.copy(file, box.path("my bin"))
    subprocess.run([box.path("my bin/dust"), "run", *LIBRARY, "--db", PATTERN, "--bind", address(), "--", "env",
                    "-i", "LD_LIBRARY_PATH=/opt", *WRITE], cwd=box.dir, env=child_env(), check=True,
                   timeout=60 * SLOW)
    assert rows(box.path("data/a.db")) == "member 1"


def test_a_large_environment_after_vfork_does_not_pile_up():
    tool.run("run", *LIBRARY, "--", PYTHON, "-c", """if True:
        import subprocess
        own = {"V%d" % i: "" for i in range(10000)}
        def pages_after(children):
            for _ in range(children):
                output = subprocess.check_output(["/usr/bin/printenv", "V9999", "LD_PRELOAD"], env=own)
                assert b"libdust-run" in output
            return int(open("/proc/self/statm").read().split()[0])
        before = pages_after(5)
        assert pages_after(60) - before < 600""")


def test_io_uring_is_refused():
    output = tool.run("run", *LIBRARY, "--", PYTHON, "-c", """if True:
        import ctypes
        io_uring_setup = 425
        libc = ctypes.CDLL(None, use_errno=True)
        print(libc.syscall(io_uring_setup, 1, ctypes.create_string_buffer(120)), ctypes.get_errno())""")
    assert output == f"-1 {errno.ENOSYS}\n"
