"""tools/check passes in a fresh Debian 13, whose compilers, linters and libraries are newer."""
import shutil
import subprocess

import pytest

import debian13
import fresh_root
from native_support import ROOT

LOGS = ROOT / "build/check/debian13"


@pytest.fixture(scope="module")
def root():
    if reason := fresh_root.obstacle():
        pytest.skip(reason)
    folder = ROOT / "build/debian13"
    shutil.rmtree(LOGS, ignore_errors=True)
    LOGS.mkdir(parents=True)
    fresh_root.remove(folder)  # a run that was killed leaves its root
    folder.mkdir(mode=0o700)  # keeps other users from the root's setuid programs
    try:
        (LOGS / "root.log").write_text(debian13.make_root(folder / "root", ROOT), errors="replace")
        yield folder / "root"
    finally:
        fresh_root.remove(folder)


@pytest.mark.parametrize("args", ["", "lint sim http archive", "normal docs"], ids=["short", "suites", "release"])
def test_the_check_passes(request, root, args):
    log = LOGS / f"{request.node.callspec.id}.log"
    with log.open("w") as output:
        status = subprocess.run(debian13.inside(root, f"/{debian13.TREE}/tools/check", *args.split()),
                                stdin=subprocess.DEVNULL, stdout=output, stderr=subprocess.STDOUT).returncode
    debian13.move_logs(root / debian13.TREE, log.with_suffix(""))
    last_lines = log.read_text(errors="replace").splitlines()[-60:]
    assert status == 0 and ", 0 failed, " in last_lines[-1], "\n".join(last_lines)
