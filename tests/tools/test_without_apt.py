"""What the scripts in tools/ do on a system that has no apt."""
import shutil
import subprocess
from pathlib import Path

import pytest

from cluster import SLOW

pytestmark = pytest.mark.short

ROOT = Path(__file__).resolve().parents[2]
PROGRAMS = ["dirname", "uname", "cc", "pkg-config", "meson", "ninja", "sqlite3"]


@pytest.fixture
def path(tmp_path):
    """A folder to use as the whole PATH: it has the build tools, but not apt."""
    for name in PROGRAMS:
        (tmp_path / name).symlink_to(shutil.which(name))
    return tmp_path


def run(path, *argv, **env):
    return subprocess.run(["/bin/bash", *argv], cwd=ROOT, env={"PATH": str(path), **env}, capture_output=True,
                          text=True, timeout=60 * SLOW)


@pytest.mark.parametrize("tool", ["demo", "check", "install"])
def test_a_missing_program_is_named_with_the_remedy(path, tool):
    (path / "meson").unlink()
    done = run(path, f"tools/{tool}")
    assert done.returncode == 1
    assert "Missing: meson\n" in done.stderr
    assert "dnf install" in done.stderr and "libnanomsg-dev" in done.stderr


def test_missing_libraries_are_named(path):
    done = run(path, "tools/demo", PKG_CONFIG_LIBDIR=str(path))
    assert done.returncode == 1
    assert "Missing: sqlite3.pc raft.pc libuv.pc nanomsg.pc" in done.stderr


def test_a_system_that_can_build_goes_on(path):
    done = run(path, "-c", ". tools/dev/lib.sh; dust_install && dust_install wrk && echo went on")
    assert (done.returncode, done.stderr) == (0, "")
    note, last = done.stdout.splitlines()
    assert note.endswith(": wrk") and last == "went on"
