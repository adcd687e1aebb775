"""Turns the arguments of tools/check into a plan: which builds, which suites, and how much of each."""
import os
import subprocess
import textwrap
from collections.abc import Sequence
from dataclasses import dataclass, field

import check_tiers
from check_results import Record, suite_of
from check_tiers import BUILD_SUITES, SOAK, SUITES, TIER_SUITES

PARTS = [*SOAK, "analyzer", "debian13"]

USAGE = f"""\
usage: tools/check                        the short tier: the quick linters, and a sample of the tests
       tools/check full                   the lint, and every test once, with assertions and fixed seeds
       tools/check rest                   the rest of the first tier; .ci/run runs it after the short tier
       tools/check second [COMMIT]        the second tier, which completes full; with a commit, only its suites for
                                          the folders that have changed since
       tools/check soak PART              one part of what full does not run; run all before a release
       tools/check failed                 what failed in the last check of this tree
       tools/check times                  show the last check's times, and keep them in tests/times.txt
       tools/check tiers                  count the tests of each tier, and compare their times with the budget
       tools/check lint [FILE ...]        lint the whole tree or the named files; runs no test
       tools/check [BUILD ...] [SUITE ...]
                                          the named suites, whole, on the named builds or on those that full uses

builds: {" ".join(BUILD_SUITES)}
suites: {" ".join(SUITES)}
parts:  {textwrap.fill(" ".join(PARTS), 110, subsequent_indent=" " * 8, break_on_hyphens=False)}

Installs missing packages with apt. The last line is "N passed, N failed, N skipped", and the exit status is 0 only if
nothing failed. A skipped test fails unless this machine cannot run it. Logs are in check/ under each build folder.
TESTING.md has the details."""


class UsageError(Exception):
    """The arguments make no sense; the text says why."""


@dataclass
class Plan:
    builds: dict[str, list[str]]  # the suites to run on each build, in the order of the builds
    tier: str = ""  # or the part of the soak tier; empty if the suites run whole
    lint: bool = False
    audit: bool = False  # see check_audit.py
    debian13: bool = False  # see check_debian13.py
    lint_args: list[str] = field(default_factory=list)  # for tools/dev/lint: its flags, or absolute paths
    only: dict[str, list[str]] | None = None  # the tests of each build, if not all are to run

    @property
    def has_old_tests(self) -> bool:
        return self.tier == check_tiers.WITH_OLD_TESTS

    @property
    def has_new_seeds(self) -> bool:
        return self.tier in SOAK and not self.has_old_tests

    def includes(self, build: str, test: str, marks: Sequence[str] = ()) -> bool:
        if suite_of(test) not in self.builds.get(build, []):
            return False
        if self.only is not None and not check_tiers.is_named(test, self.only[build]):
            return False
        if self.tier:
            return check_tiers.runs(self.tier, build, test, marks)
        return check_tiers.can_run(build, test, marks)

    def narrow_to(self, record: Record) -> None:
        """Keeps only what failed, unless the check did not end or something failed that is no test."""
        failed = [result for result in record.results if result.failures]
        if not record.has_ended or not all(result.test for result in failed):
            return
        self.lint, self.audit, self.debian13 = (any(result.test == step for result in failed)
                                                for step in ("lint", "tiers", "debian13"))
        self.only = {build: [result.test for result in failed if result.build == build] for build in self.builds}
        builds = {build: [suite for suite in suites if suite in map(suite_of, self.only[build])]
                  for build, suites in self.builds.items()}
        self.builds = {build: suites for build, suites in builds.items() if suites}


def _tier(tier: str) -> Plan:
    lint_args = {"short": ["--tidy=no"], "rest": ["--tidy=only", "--no-analyzer", "--unreleased"],
                 "second": ["--tidy=only", "--no-analyzer"], "full": ["--no-analyzer"]}
    return Plan(TIER_SUITES[tier], tier, lint=True, lint_args=lint_args[tier], audit=tier in ("short", "full"))


def _changed_paths(commit: str) -> list[str]:
    """Also those that are not committed yet."""
    paths = []
    for args in ["diff", "--name-only", "--no-renames", commit, "--"], ["ls-files", "--others", "--exclude-standard"]:
        done = subprocess.run(["git", *args], cwd=check_tiers.TESTS.parent, capture_output=True, text=True)
        if done.returncode != 0:
            raise UsageError(f"cannot tell what has changed since {commit}: {done.stderr.strip()}")
        paths += done.stdout.splitlines()
    return paths


def _second_since(commit: str) -> Plan:
    wanted = check_tiers.suites_for(_changed_paths(commit))
    builds = {build: [suite for suite in suites if suite in wanted] for build, suites in TIER_SUITES["second"].items()}
    return Plan({build: suites for build, suites in builds.items() if suites}, "second")


def _soak(args: Sequence[str]) -> Plan:
    if len(args) != 1 or args[0] not in PARTS:
        raise UsageError('"soak" must be followed by one of the parts below')
    if args[0] == "analyzer":
        return Plan({}, lint=True, lint_args=["--tidy=only"])
    return Plan({}, debian13=True) if args[0] == "debian13" else Plan(TIER_SUITES[args[0]], args[0])


def _usual_builds(suite: str) -> list[str]:
    return ["normal"] if suite == "packages" else ["assert", "asan"] if suite in ("unit", "fuzz") else ["assert"]


def _whole_suites(builds: Sequence[str], suites: Sequence[str]) -> dict[str, list[str]]:
    chosen = {}
    for build, available in BUILD_SUITES.items():
        wanted = [suite for suite in available if (suite in suites if suites else suite != "packages")]
        wanted = [suite for suite in wanted if build in (builds or _usual_builds(suite))]
        if build in builds and not wanted:
            raise UsageError(f"the build {build} has only these suites: {' '.join(available)}")
        if wanted:
            chosen[build] = wanted
    return chosen


def parse(args: Sequence[str]) -> Plan:
    if not args:
        return _tier("short")
    if args[0] == "soak":
        return _soak(args[1:])
    if args[0] == "second" and len(args) == 2:
        return _second_since(args[1])
    for word in ("full", "rest", "second", "failed", "times"):
        if word in args and len(args) > 1:
            raise UsageError(f'"{word}" takes no other argument')
    if args[0] in ("full", "rest", "second"):
        return _tier(args[0])
    builds = [arg for arg in args if arg in BUILD_SUITES]
    suites = [arg for arg in args if arg in SUITES]
    files = [arg for arg in args if arg not in [*builds, *suites, "lint", "tiers"]]
    for name in files:
        if "lint" not in args:
            raise UsageError(f"unknown argument: {name}")
        if not os.path.isfile(name):
            raise UsageError(f"no such file: {name}")
    return Plan(_whole_suites(builds, suites) if builds or suites else {}, lint="lint" in args, audit="tiers" in args,
                lint_args=[os.path.abspath(name) for name in files])
