"""tools/check: which skips it accepts. test_check_runs.py tests how it counts and names them."""
import os
import subprocess
import sys

import pytest

import check_run
import check_skips
from check_tiers import ROOT


def result_of(build, output, status=0):
    return check_run.count_tap(check_run.Result(build), output, status)


@pytest.mark.parametrize("word", ["ok", "not ok"])
@pytest.mark.parametrize("build, is_explained", [("asan", True), ("normal", False)])
def test_a_unit_test_is_known_by_its_name(word, build, is_explained):
    result = result_of(build, f"1..2\nok 1 - first\n{word} 2 # SKIP most_addresses_are_left")
    assert (result.passed, len(result.skips), len(result.failures)) == (1, is_explained, not is_explained)
    assert "most_addresses_are_left" in (result.skips + result.failures)[0]


def test_exit_status_77_explains_nothing():
    result = result_of("normal", "", 77)
    assert (result.skips, result.failures) == ([], ["exit status 77, after 0 tests"])


@pytest.mark.parametrize("count, passed, failures", [(96, 1, []), (0, 0, ["exit status 0, after 0 tests"])])
def test_a_simulation_must_have_run(count, passed, failures):
    result = result_of("normal", f"{count} power losses, 3 members: 0 break a promise, 0 get stuck, 0 crash")
    assert (result.passed, result.failures) == (passed, failures)


def test_a_skipped_lint_step_is_judged_too(tmp_path, monkeypatch):
    (tmp_path / "tools/dev/lint").mkdir(parents=True)
    (tmp_path / "tools/dev/lint/__main__.py").write_text(
        "print('SKIPPED exempt-origins: this copy lacks commit 0000000 (a shallow clone)')\n"
        "print('SKIPPED calls: there is no build in build/')\n")
    monkeypatch.setattr(check_run, "ROOT", tmp_path)
    result, = check_run.lint([], False)
    (skip,), (failure,) = result.skips, result.failures
    assert "shallow" in skip and "no build" in failure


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


@pytest.mark.parametrize("reason", [
    "promtool is missing", "libsqlite3-mod-spatialite is not installed", "npm is not installed",
    "micromamba could not install nodejs: timeout", "built with -Dbench=false",
    "libfaketime is not installed, or cannot be loaded beside a sanitizer"])
def test_what_the_check_installs_or_builds_explains_nothing(reason):
    assert not check_skips.is_explained("normal", reason)


def test_the_short_tier_needs_no_server_that_only_the_full_tier_fetches():
    plan = subprocess.check_output([sys.executable, "-B", "-m", "pytest", "--setup-plan", "-m", "short",
                                    "tests/archive", "tests/http"], cwd=ROOT, text=True)
    assert "SETUP    F box" in plan and "F real_s3" not in plan and "F promtool" not in plan
