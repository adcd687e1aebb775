"""Turns the arguments of tools/check into selections of tests."""
import configparser
import subprocess
from collections.abc import Sequence
from dataclasses import dataclass, field, replace
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
PROGRAM_SUITES = ["unit", "fuzz", "sim"]
SUITES = [*PROGRAM_SUITES, "sql", "cluster", "attach", "command", "run", "http", "archive", "changes", "guest",
          "deploy", "clients", "docs", "crash", "nth", "faults", "tools", "packages"]
BUILD_SUITES = {
    "assert": SUITES[:-1], "normal": SUITES, "cowsql": ["unit"],
    "asan": ["unit", "fuzz", "sql", "cluster", "attach", "run", "http", "archive", "changes", "faults"],
    "tsan": ["unit", "fuzz", "cluster", "attach", "faults"]}

# The suites whose second tier a change needs, by the beginning of its path. The first entry that fits counts.
SUITES_OF_CHANGE = {
    **{(f"tests/{suite}/",): [suite] for suite in SUITES},
    ("vfs/", "raft/", "ext/"): [*PROGRAM_SUITES, "cluster", "attach", "nth", "faults", "guest", "clients"],
    ("tools/dust/http/",): ["unit", "fuzz", "http", "clients"],
    ("tools/dust/archive/", "tools/dust/changes/"): ["unit", "fuzz", "archive", "changes"],
    ("tools/dust/run/", "tools/dust/doctor/", "tools/dust/setup/"): ["unit", "fuzz", "run", "faults"],
    ("tools/dev/", "docs/", "README.md", "CHANGELOG.md"): ["docs", "clients", "deploy", "tools"],
    ("",): SUITES}


class UsageError(Exception):
    """The arguments make no sense; the text says why."""


@dataclass
class Selection:
    """A section of tests/tiers.ini."""
    name: str
    build: str
    tests: list[str]
    left_out: list[str] = field(default_factory=list)
    markers: str = ""

    @property
    def suites(self) -> set[str]:
        return set(map(suite_of, self.tests))

    @property
    def has_python(self) -> bool:
        return any(test.startswith("tests/") for test in self.tests)


def suite_of(test: str) -> str:
    return test.removeprefix("tests/").partition("/")[0]


def _whole(suites: Sequence[str]) -> list[str]:
    return [f"{suite}/" if suite in PROGRAM_SUITES else f"tests/{suite}/" for suite in suites]


def _read() -> list[Selection]:
    sections = configparser.ConfigParser(defaults={"except": "", "markers": ""})
    sections.read(ROOT / "tests/tiers.ini")
    found = []
    for title in sections.sections():
        (name, build), section = title.split(), sections[title]
        tests = section["tests"].split()
        if "tests/" in tests:
            tests.remove("tests/")
            tests += _whole(BUILD_SUITES[build][len(PROGRAM_SUITES):])
        found.append(Selection(name, build, tests, section["except"].split(), section["markers"]))
    return found


SELECTIONS = _read()
TIERS = ["short", "rest", "second"]
PARTS = [*(selection.name for selection in SELECTIONS if selection.name not in TIERS), "analyzer"]


def named(*names: str) -> list[Selection]:
    return [selection for selection in SELECTIONS if selection.name in names]


def second_since(commit: str) -> list[Selection]:
    """Changes that are not committed yet count too."""
    suites: set[str] = set()
    for args in ["diff", "--name-only", "--no-renames", commit, "--"], ["ls-files", "--others", "--exclude-standard"]:
        done = subprocess.run(["git", *args], cwd=ROOT, capture_output=True, text=True)
        if done.returncode != 0:
            raise UsageError(f"cannot tell what has changed since {commit}: {done.stderr.strip()}")
        for path in done.stdout.splitlines():
            suites.update(next(needed for starts, needed in SUITES_OF_CHANGE.items() if path.startswith(starts)))
    return [replace(selection, tests=[test for test in selection.tests if suite_of(test) in suites])
            for selection in named("second") if selection.suites & suites]


def whole_suites(builds: Sequence[str], suites: Sequence[str]) -> list[Selection]:
    """Without builds, each suite runs on those that `full` uses for it."""
    usual = {"assert": SUITES[:-1], "normal": ["packages"], "asan": ["unit", "fuzz"]}
    selections = []
    for build in builds or (usual if suites else []):
        available = (BUILD_SUITES if builds else usual)[build]
        tests = _whole([suite for suite in available if suite in (suites or SUITES[:-1])])
        if builds and not tests:
            raise UsageError(f"the build {build} has only these suites: {' '.join(available)}")
        if tests:
            selections.append(Selection("suites", build, ["unit/driver"] if build == "cowsql" else tests))
    return selections
