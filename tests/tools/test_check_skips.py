"""tools/check: which skips it accepts, and how it counts and names them."""
import os
import subprocess
import sys

import pytest

import check
import check_background
import check_lint
import check_packages
import check_plan
import check_skips

SAMPLE = """
import pytest
def test_runs(): pass
def test_browser(): pytest.skip("chromium and chromedriver are not on PATH")
@pytest.mark.skipif(True, reason="micromamba is needed to install nodejs")
def test_conda(): pass
@pytest.mark.xfail(reason="a known bug")
def test_expected(): assert False
"""


@pytest.fixture
def tool(tmp_path, monkeypatch, capsys):
    """Runs tools/check with one given command as its only run. Returns its exit status and its last lines."""
    def run(build, suite, *argv):
        (tmp_path / "check").mkdir()
        folder = {"name": build, "path": str(tmp_path), "prefix": []}
        for name, value in {
                "total": dict.fromkeys(check.total, 0), "failures": [], "skips": [], "ROOT": str(tmp_path),
                "BUILDS": {name: {**settings, "dir": str(tmp_path)} for name, settings in check.BUILDS.items()},
                "make": lambda *_: True, "usable": lambda _: True,
                "runs_of": lambda *_: [check.Run(folder, suite, "sample", list(argv), {})]}.items():
            monkeypatch.setattr(check, name, value)
        monkeypatch.setattr(check_packages, "needed", lambda _: [])
        monkeypatch.setattr(check_packages, "fetch", lambda _: None)
        monkeypatch.setenv("PATH", str(tmp_path))
        status = check.main([build, suite])
        return status, capsys.readouterr().out.partition("] done\n")[2].splitlines()
    return run


def run_pytest(tool, folder, text):
    (folder / "test_sample.py").write_text(text)
    return tool("normal", "sql", sys.executable, "-B", "-m", "pytest", "-p", "no:cacheprovider",
                f"--junitxml={folder}/check/sql-sample.xml", str(folder / "test_sample.py"))


def test_the_last_lines_name_every_skip_and_only_an_explained_one_passes(tool, tmp_path):
    should = "skipped, although this machine should run it"
    assert run_pytest(tool, tmp_path, SAMPLE) == (1, [
        "SKIPPED: normal sql sample test_conda: micromamba is needed to install nodejs",
        f"FAILED: normal sql sample test_browser: {should}: chromium and chromedriver are not on PATH",
        f"FAILED: normal sql sample test_expected: {should}: a known bug",
        "1 passed, 2 failed, 1 skipped"])


def test_a_reason_that_is_not_true_fails(tool, tmp_path):
    (tmp_path / "micromamba").touch(0o755)
    status, lines = run_pytest(tool, tmp_path, SAMPLE)
    assert (status, lines[-1]) == (1, "1 passed, 3 failed, 0 skipped") and "test_conda: skipped, although" in lines[1]


def test_a_file_that_skips_itself_fails(tool, tmp_path):
    status, lines = run_pytest(tool, tmp_path, "import pytest\npytest.importorskip('no_such_module')\n")
    assert status == 1 and "could not import 'no_such_module'" in lines[0] and lines[-1].endswith(" 0 skipped")


@pytest.mark.parametrize("word", ["ok", "not ok"])
@pytest.mark.parametrize("build, status, counts", [("asan", 0, "0 failed, 1 skipped"),
                                                   ("normal", 1, "1 failed, 0 skipped")])
def test_a_unit_test_is_known_by_its_name(tool, word, build, status, counts):
    tap = f"1..2\nok 1 - first\n{word} 2 # SKIP most_addresses_are_left"
    got, lines = tool(build, "unit", sys.executable, "-c", f"print({tap!r})")
    assert (got, lines[1]) == (status, "1 passed, " + counts) and "most_addresses_are_left" in lines[0]


def test_exit_status_77_explains_nothing(tool):
    assert tool("normal", "unit", sys.executable, "-c", "raise SystemExit(77)") == (1, [
        "FAILED: normal unit sample: skipped, although this machine should run it: it gives no reason",
        "0 passed, 1 failed, 0 skipped"])


@pytest.mark.parametrize("output, counts", [("96 power losses, 3 members", "1 passed, 0 failed, 0 skipped"),
                                            ("0 power losses, 3 members", "0 passed, 1 failed, 0 skipped")])
def test_a_simulation_is_waited_for_and_must_have_run(tool, output, counts):
    assert tool("normal", "sim", sys.executable, "-c", f"print({output!r})")[1][-1] == counts


def test_a_skipped_lint_step_is_judged_too(tmp_path):
    (tmp_path / "tools/dev/lint").mkdir(parents=True)
    (tmp_path / "tools/dev/lint/__main__.py").write_text(
        "print('SKIPPED exempt-origins: this copy lacks commit 0000000 (a shallow clone)')\n"
        "print('SKIPPED calls: there is no build in build/')\n")
    explained, unexplained = check_skips.judge("normal", "lint", check_lint.run(str(tmp_path), [])[2])
    assert [line.split(":")[0] for line in explained + unexplained] == ["lint exempt-origins", "lint calls"]
    assert len(explained) == 1


@pytest.mark.parametrize("user, explained", [(0, False), (1000, True)])
@pytest.mark.parametrize("reason", ["needs root", "to be another user takes root"])
def test_root_is_missing_only_for_another_user(monkeypatch, user, explained, reason):
    monkeypatch.setattr(os, "geteuid", lambda: user)
    assert check_skips.is_explained("normal", reason) == explained


@pytest.mark.parametrize("status, explained", [(1, True), (0, False), (127, False)])
@pytest.mark.parametrize("reason", ["no network namespace: x", "no namespaces: x", "cannot mount: x",
                                    "cannot make network namespaces with a bridge"])
def test_namespaces_are_tried_and_a_missing_program_is_no_refusal(tmp_path, monkeypatch, status, explained, reason):
    (tmp_path / "unshare").write_text(f"#!/bin/sh\nexit {status}\n")
    (tmp_path / "unshare").chmod(0o755)
    monkeypatch.setenv("PATH", str(tmp_path))
    monkeypatch.setattr(os, "geteuid", lambda: 0)
    assert check_skips.is_explained("normal", reason) == explained


def test_the_version_of_libraft_is_looked_up():
    version = subprocess.check_output(["pkg-config", "--modversion", "raft"], text=True).rpartition(".")[0]
    assert not check_skips.is_explained("normal", f"version 0.1.0 needs libraft {version}")
    assert check_skips.is_explained("normal", "version 0.1.0 needs libraft 0.1")


@pytest.mark.parametrize("reason", [
    "promtool is missing", "libsqlite3-mod-spatialite is not installed", "npm is not installed",
    "micromamba could not install nodejs: timeout", "built with -Dbench=false", check_skips.BUILD_DOES_NOT_RUN,
    "libfaketime is not installed, or cannot be loaded beside a sanitizer"])
def test_what_the_check_installs_or_builds_explains_nothing(reason):
    assert not check_skips.is_explained("normal", reason)


def test_the_short_tier_needs_no_server_that_only_the_full_tier_fetches():
    smoke = check_plan.parse([], {name: build["suites"] for name, build in check.BUILDS.items()}).smoke
    tests = [test for file in smoke if file.startswith(("tests/archive/", "tests/http/")) for test in smoke[file]]
    plan = subprocess.check_output([sys.executable, "-B", "-m", "pytest", "--setup-plan", "-p", "no:cacheprovider",
                                    *tests], cwd=check.ROOT, text=True)
    assert "SETUP    F box" in plan and "F real_s3" not in plan and "F promtool" not in plan


def test_only_the_background_work_has_a_low_priority():
    before = os.nice(0)
    with check_background.worker() as worker:
        assert worker.submit(subprocess.check_output, ["nice"]).result() == b"19\n"
    assert os.nice(0) == before
