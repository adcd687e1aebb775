"""Compares the tests in the source files with those that the tiers run, so that none is forgotten, and their
times with the budget."""
import ast
import json
import os
import re
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path

import check_meson
import check_schedule
import check_tiers
from check_builds import Build
from check_pytest import Case
from check_results import Result
from check_schedule import Times

# tests/meson.build has only one of these, depending on the system's Raft library. debian13 runs the other one.
FOR_ONE_RAFT_LIBRARY = ["tests/unit/cowsql/test_driver.c", "tests/unit/raft/test_second_copy.c"]
SAMPLE_APPLICATION = "tests/packages/django_project"  # test_django.py has Django run its tests
# For the sum of the recorded times of the full tier, in minutes.
BUDGET = Times(wall=400, processor=100)
UNRECORDED_MAX = 50  # functions and programs


def python_functions(root: Path) -> dict[str, str]:
    """The name of each test function in any file, by FILE:LINE. Python counts the line of its first decorator."""
    found = {}
    for path in sorted((root / "tests").rglob("*.py")):
        source = path.read_text()
        if path.is_relative_to(root / SAMPLE_APPLICATION) or not re.search(r"^\s*(async )?def test_", source, re.M):
            continue
        for node in ast.walk(ast.parse(source)):
            if isinstance(node, (ast.FunctionDef, ast.AsyncFunctionDef)) and node.name.startswith("test_"):
                line = min([node.lineno, *(decorator.lineno for decorator in node.decorator_list)])
                found[f"{path.relative_to(root)}:{line}"] = node.name
    return found


def _tiers_of(test: str, marks: Sequence[str] = ()) -> set[str]:
    return {"soak" if tier in check_tiers.SOAK else tier for tier, builds in check_tiers.TIER_SUITES.items()
            for build in builds if tier != check_tiers.WITH_OLD_TESTS and check_tiers.runs(tier, build, test, marks)
            } - {"rest", "second"}


def audit_python(functions: Mapping[str, str], cases: Sequence[Case]) -> tuple[str, list[str]]:
    """A line with the count of each tier, and the findings."""
    findings = []
    in_tier: dict[str, set[str]] = {"short": set(), "full": set(), "soak": set()}
    reasons = [entry for entry, reason in check_tiers.SOAK_ONLY.items() if reason.strip()]
    for case in cases:
        tiers = _tiers_of(case.id, case.marks)
        for tier in tiers:
            in_tier[tier].add(case.definition)
        if tiers == {"soak"} and not check_tiers.is_named(case.id, reasons):
            findings.append(f"{case.id} runs only in the soak tier, and SOAK_ONLY in tests/lib/check_tiers.py "
                            "gives no reason")
    for place, name in functions.items():
        if place not in in_tier["full"] and place not in in_tier["soak"]:
            findings.append(f"{place}: {name} is in no tier. It must be in a file test_*.py of a suite that "
                            "tests/lib/check_tiers.py lists, and no later function may have its name")
    in_parts = [entry for name, part in check_tiers.SOAK.items() if name != check_tiers.WITH_OLD_TESTS
                for entry in part.entries if entry.startswith("tests/")]
    for entry in [*check_tiers.smoke_list(), *check_tiers.SOAK_ONLY, *check_tiers.ON_RELEASE_BUILD, *in_parts,
                  *(entry for entry in check_tiers.SECOND_TIER + check_tiers.FIRST_TIER_TOO if "tests/" in entry)]:
        if not any(case.id.startswith(entry) and check_tiers.is_named(case.id, [entry]) for case in cases):
            findings.append(f"{entry} is in tests/smoke.txt, soak.ini or lib/check_tiers.py, but names no test")
    short, full, soak = (in_tier[tier] & set(functions) for tier in ("short", "full", "soak"))
    return (f"{len(functions)} Python test functions: {len(short)} in the short tier, {len(full)} in full, "
            f"{len(soak)} in soak, {len(soak - full)} only in soak"), findings


def audit_times(tests: Sequence[str], times: Mapping[str, Times]) -> tuple[str, list[str]]:
    """A line with the sum of the full tier's times, and the findings."""
    keys = [check_schedule.key_of(build, test) for build in check_tiers.TIER_SUITES["full"] for test in tests
            if check_tiers.runs("full", build, test)]
    found = [times.get(key, check_schedule.UNRECORDED) for key in keys]
    wall, processor = sum(each.wall for each in found) / 60, sum(each.processor for each in found) / 60
    line = (f"the full tier's recorded times: {processor:.1f} processor minutes of a budget of {BUDGET.processor:g}, "
            f"and {wall:.0f} wall minutes of {BUDGET.wall:g}")
    findings = []
    if processor > BUDGET.processor or wall > BUDGET.wall:
        findings.append(f"{line}. Make the costliest tests cheaper; `tools/check times` lists them")
    if len(unrecorded := set(keys) - set(times)) > UNRECORDED_MAX:
        findings.append(f"tests/times.txt lacks {len(unrecorded)} tests, such as {min(unrecorded)}. "
                        "Run their suites, and then `tools/check times`")
    return line, findings


def _sources_by_program(build: Build, root: Path) -> dict[str, list[str]]:
    targets = json.loads((build.path / "meson-info/intro-targets.json").read_text())
    return {os.path.relpath(os.path.realpath(target["filename"][0]), build.path.resolve()):
            [os.path.relpath(os.path.realpath(source), root) for part in target["target_sources"]
             for source in part.get("sources", [])] for target in targets}


def _forgotten_programs(build: Build, root: Path) -> Iterator[str]:
    """A function that a unit test does not register is unused, which -Werror refuses."""
    sources = _sources_by_program(build, root)
    in_full = {source for test, program in check_meson.programs(build).items() if "full" in _tiers_of(test)
               for source in sources[program]}
    for path in sorted([*(root / "tests").rglob("test_*.c"), *(root / "tests").rglob("fuzz_*.c")]):
        if str(path.relative_to(root)) not in [*in_full, *FOR_ONE_RAFT_LIBRARY]:
            yield f"{path.relative_to(root)} is in no tier. Add it to tests/meson.build"


def run(root: Path, build: Build, cases: Sequence[Case]) -> tuple[str, Result]:
    """`cases` are those of all suites."""
    counts, findings = audit_python(python_functions(root), cases)
    findings += _forgotten_programs(build, root)
    tiers = [_tiers_of(test) for test in check_meson.programs(build)]
    short, full, soak = (sum(tier in found for found in tiers) for tier in ("short", "full", "soak"))
    counts += f"; {len(tiers)} programs: {short} in the short tier, {full} in full, {soak} in soak"
    tests = [*(case.id for case in cases), *check_meson.programs(build)]
    cost, more = audit_times(tests, check_schedule.read_times(root / "tests/times.txt"))
    return f"{counts}\n{cost}", Result("", "tiers", passed=int(not findings + more), failures=findings + more)
