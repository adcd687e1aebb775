"""tools/check from start to end, on a small project: what it counts, what it runs again, and what it leaves behind."""
import contextlib
import fcntl
import os
import shutil
import signal
import subprocess
import sys
import time
from pathlib import Path

import pytest

from check_tiers import ROOT
from cluster import SLOW, wait_until

PROJECT = """project('dust', 'c')
executable('asserts', 'asserts.c')
shared_library('dust', 'asserts.c')
"""
SAMPLE = "tests/command/test_sample.py"
PRELUDE = """
import os, subprocess, sys, time, types, pytest
from pathlib import Path
from cluster import LIB, wait_until
from deadline import within

@pytest.fixture
def first(request):
    '''Whether this is the test's first run. Each run adds a line to a file.'''
    path = Path("runs", request.node.name)
    is_first = not path.exists()
    with path.open("a") as file:
        file.write("run\\n")
    return is_first

def miss_bound():
    within(2, 1)
"""


class Project:
    def __init__(self, root, tests):
        self.root = root
        for name in ("tests/command", "tools/dev", "runs", "build"):
            (root / name).mkdir(parents=True)
        shutil.copytree(ROOT / "tests/lib", root / "tests/lib")
        for name in ("tests/conftest.py", "tools/dev/lib.sh", "pyproject.toml", "tests/tiers.ini"):
            shutil.copy(ROOT / name, root / name)
        (root / "tests/failed_seeds.txt").touch()
        (root / "meson.build").write_text(PROJECT)
        (root / "asserts.c").write_text("#include <assert.h>\nint main(void) { assert(1 + 1 == 3); }\n")
        (root / SAMPLE).write_text(PRELUDE + tests)

    def start(self, *args, **variables):
        env = {name: value for name, value in os.environ.items() if not name.startswith(("DUST_", "PYTEST_"))}
        # A shell starts its background jobs with SIGINT ignored, and their children inherit that.
        argv = ["env", "--default-signal", sys.executable, "-B", "tests/lib/check.py", *args]
        return subprocess.Popen(argv, cwd=self.root, text=True, env={**env, "DUST_CHECK_JOBS": "1", **variables},
                                stdout=subprocess.PIPE, stderr=subprocess.STDOUT, start_new_session=True)

    def check(self, *args):
        """The exit status, and the last lines without the names of the build and the file."""
        check = self.start(*args)
        output = check.communicate(timeout=200 * SLOW)[0]
        print(output)
        lines = output.replace(f"assert {SAMPLE}::", "").splitlines()
        named = [line for line in lines if line.startswith(("SKIPPED: ", "FAILED: ", "UNSTABLE: "))]
        assert lines[-1 - len(named):-1] == named
        return check.returncode, [*sorted(named), lines[-1]]

    def runs(self):
        return {path.name: len(path.read_text().split()) for path in (self.root / "runs").iterdir()}


def test_a_test_that_only_missed_a_deadline_passes_as_unstable(tmp_path):
    project = Project(tmp_path, "def test_late(first): first and miss_bound()\ndef test_good(first): pass\n")
    status, lines = project.check("command")
    assert (status, project.runs()) == (0, {"test_late": 2, "test_good": 1})
    assert lines == ["UNSTABLE: test_late: deadline.TooSlow: it took 2.00 s, and the limit is 1 s",
                     "2 passed, 0 failed, 0 skipped"]


def test_no_other_failure_is_run_again_until_that_is_asked_for(tmp_path):
    project = Project(tmp_path, """
def test_good(first): pass
@pytest.mark.long  # before the crash, whose process a worker would still find
def test_always_late(first): miss_bound()
def test_wrong_result(first): assert not first
def test_late_after_a_wrong_result(first):
    try:
        assert not first
    finally:
        first and miss_bound()
def test_late_after_a_crash(first):
    member = subprocess.Popen(["sh", "-c", "ulimit -c 0; kill -SEGV $$" if first else "true"])
    member.wait() and miss_bound()
def test_deadlock(first): wait_until("the answer", lambda: not first, 0)
def test_child_hangs(first): first and subprocess.run(["sleep", "100"], timeout=0.01)
def test_replicas_differ(first, box):
    def replica(name, head):
        return types.SimpleNamespace(name=name, index=lambda: 7, head=lambda: head, one=lambda _, index: index <= 7)
    box.settle(replica("a", "one"), replica("b", "other" if first else "one"))
""")
    status, lines = project.check("command")
    assert (status, lines[-1]) == (1, "1 passed, 7 failed, 0 skipped")
    assert any("the replicas differ at index 7" in line for line in lines)
    assert {name for name, count in project.runs().items() if count > 1} == {"test_always_late"}
    status, lines = project.check("failed")
    assert (status, lines[-1], project.runs()["test_good"]) == (1, "6 passed, 1 failed, 0 skipped", 1)


def test_pytest_without_a_build_says_what_to_do(tmp_path):
    done = subprocess.run([sys.executable, "-m", "pytest", "-p", "no:cacheprovider", "tests/docs"], cwd=ROOT, text=True,
                          env={**os.environ, "DUST_LIB": str(tmp_path / "libdust.so")}, capture_output=True)
    assert done.returncode == pytest.ExitCode.USAGE_ERROR
    assert "Build first, with ./tools/check" in done.stderr


def test_an_assertion_fails_the_check_although_no_test_notices_it(tmp_path):
    project = Project(tmp_path, """
def test_restarts_its_member(first):
    os.system(f"ulimit -c 0; {Path(LIB).parent}/asserts 2>/dev/null")
def test_late(first): first and miss_bound()
""")
    status, lines = project.check("command")
    assert (status, lines[-1], project.runs()["test_late"]) == (1, "1 passed, 2 failed, 0 skipped", 1)
    assert any("Assertion `1 + 1 == 3' failed" in line and "test_restarts_its_member" in line for line in lines)


def test_a_worker_that_dies_and_a_file_that_cannot_be_imported_fail_the_check(tmp_path):
    project = Project(tmp_path, "def test_dies(first): os._exit(0)\n")
    (tmp_path / "tests/command/test_broken.py").write_text("import no_such_module\n")
    (tmp_path / "tests/command/test_absent.py").write_text("import pytest\npytest.importorskip('no_such_module')\n")
    status, lines = project.check("command")
    assert (status, project.runs()) == (1, {"test_dies": 1})
    assert all(any(name in line for line in lines) for name in ("test_broken", "test_dies", "test_absent"))


def test_the_last_lines_name_every_skip_and_only_an_explained_one_passes(tmp_path):
    status, lines = Project(tmp_path, """
def test_runs(): pass
def test_browser(): pytest.skip("chromium and chromedriver are not on PATH")
@pytest.mark.skipif(True, reason="the history does not reach back to version 0.0.1 (0000000)")
def test_true_reason(): pass
def test_false_reason(): pytest.skip("a sanitizer needs the address space")
@pytest.mark.xfail(reason="a known bug")
def test_expected(): assert False
""").check("command")
    should = "skipped, although this machine should run it"
    assert (status, lines) == (1, [
        f"FAILED: test_browser: {should}: chromium and chromedriver are not on PATH",
        f"FAILED: test_expected: {should}: a known bug",
        f"FAILED: test_false_reason: {should}: a sanitizer needs the address space",
        "SKIPPED: test_true_reason: the history does not reach back to version 0.0.1 (0000000)",
        "1 passed, 3 failed, 1 skipped"])


@pytest.mark.parametrize("how", ["ends", "SIGTERM", "SIGINT"])
def test_no_process_outlives_the_check(tmp_path, how):
    check = Project(tmp_path, f"""
def test_starts_a_daemon():
    os.system("setsid sleep 600 >/dev/null 2>&1 & echo $! {{}} >pids.new; mv pids.new pids".format(os.getpid()))
    {"pass" if how == "ends" else "time.sleep(600)"}
""").start("command")
    wait_until("the test runs", (tmp_path / "pids").exists, 200)
    if how != "ends":
        os.killpg(check.pid, getattr(signal, how))
    check.communicate(timeout=60 * SLOW)
    assert (check.returncode == 0) == (how == "ends")
    assert [pid for pid in (tmp_path / "pids").read_text().split() if Path("/proc", pid).exists()] == []


def test_a_check_that_hangs_ends_at_its_deadline(tmp_path):
    project = Project(tmp_path, "")
    (tmp_path / "tools/dev/lib.sh").write_text("sleep 600\n")
    check = project.start("command", DUST_CHECK_DEADLINE=str(time.time() + 5 * SLOW))
    output = check.communicate(timeout=60 * SLOW)[0]
    assert check.returncode == 1 and " sleep 600\n" in output, output
    assert output.endswith("\n0 passed, 1 failed, 0 skipped\n")


def test_a_second_check_in_the_tree_is_refused():
    (ROOT / "build").mkdir(exist_ok=True)
    with open(ROOT / "build/check.lock", "w") as lock:
        with contextlib.suppress(BlockingIOError):  # the check that runs this test has it
            fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
        second = subprocess.run([ROOT / "tools/check", "tiers"], capture_output=True, text=True)
    assert second.returncode != 0 and "another check is running" in second.stderr


def test_the_closest_marker_gives_a_test_its_one_tier(tmp_path):
    Project(tmp_path, """
pytestmark = pytest.mark.second
def test_of_the_file(): pass
@pytest.mark.short("b")
@pytest.mark.parametrize("case", "ab")
def test_cases(case): pass
""")
    (tmp_path / "tests/command/test_other.py").write_text(
        "import pytest\nfrom test_sample import test_cases\n@pytest.mark.quiet\ndef test_quiet(): pass\n")

    def tests_of(tier):
        listed = subprocess.run([sys.executable, "-B", "-m", "pytest", "--collect-only", "-q", "-m", tier],
                                cwd=tmp_path, capture_output=True, text=True).stdout
        return [line.removeprefix("tests/command/test_") for line in listed.splitlines() if "::" in line]

    assert tests_of("short") == ["sample.py::test_cases[b]"]
    assert tests_of("rest") == ["other.py::test_cases[a]", "other.py::test_cases[b]"]
    assert tests_of("second") == ["other.py::test_quiet", "sample.py::test_of_the_file", "sample.py::test_cases[a]"]
