"""Which tier runs which test on which build. A test is a pytest node id, or SUITE/NAME for a program."""
import functools
from collections.abc import Iterable, Sequence
from pathlib import Path

from check_results import suite_of

TESTS = Path(__file__).resolve().parents[1]

PROGRAM_SUITES = ["unit", "fuzz", "sim"]
PYTHON_SUITES = ["sql", "cluster", "attach", "command", "run", "http", "archive", "changes", "guest", "deploy",
                 "clients", "docs", "crash", "nth", "faults", "tools", "packages"]
SUITES = PROGRAM_SUITES + PYTHON_SUITES

# The suites that each build can run. The builds are made and tested in this order.
BUILD_SUITES = {
    "assert": [suite for suite in PYTHON_SUITES if suite != "packages"],
    "normal": SUITES,
    "asan": ["unit", "fuzz", "sql", "cluster", "attach", "run", "http", "archive", "changes", "faults"],
    "tsan": ["unit", "fuzz", "cluster", "attach", "faults"],
}
# Under a sanitizer, these suites run only their tests with the mark "sanitize".
PARTLY_SANITIZED = ["cluster", "attach", "run", "faults"]

# What no landing waits for, and why. The entries are as in smoke.txt.
SOAK_ONLY = {
    "tests/packages/": "It builds every package and boots an Arm machine, which takes more than an hour.",
    "tests/sql/test_through_view_old.py": "It repeats test_through_view.py with another version of SQLite.",
    "tests/changes/test_decoder.py::test_16000_more_random_transactions":
        "It repeats test_4000_random_transactions with more seeds, for eight minutes of processor time.",
}
# The Python tests that the short tier runs on the release build: the manual's examples, and the size of the stack,
# which depends on the compiler's options.
ON_RELEASE_BUILD = ["tests/docs/", "tests/guest/test_stack.py"]
LONG_PROGRAMS = ["unit/checkpoint", "sim/guard", "sim/node"]  # the short tier runs all others


def read_list(path: Path) -> list[str]:
    lines = (line.strip() for line in path.read_text().splitlines())
    return [line for line in lines if line and not line.startswith("#")]


@functools.cache
def smoke_list() -> list[str]:
    return read_list(TESTS / "smoke.txt")


def is_named(test: str, entries: Iterable[str]) -> bool:
    """An entry names a folder, a file, a function or one case."""
    file = test.partition("::")[0]
    return not {test, test.partition("[")[0], file, file.rpartition("/")[0] + "/"}.isdisjoint(entries)


def can_run(build: str, test: str, marks: Sequence[str] = ()) -> bool:
    suite = suite_of(test)
    needs_mark = build in ("asan", "tsan") and suite in PARTLY_SANITIZED
    return suite in BUILD_SUITES[build] and (not needs_mark or "sanitize" in marks)


def is_short(build: str, test: str) -> bool:
    if build == "assert":
        return is_named(test, smoke_list())
    if build == "normal" and suite_of(test) in PROGRAM_SUITES:
        return test not in LONG_PROGRAMS
    return build == "normal" and is_named(test, ON_RELEASE_BUILD)


def is_full(build: str, test: str) -> bool:
    if suite_of(test) in PROGRAM_SUITES:
        return build in ("normal", "asan")
    return is_short(build, test) or (build == "assert" and not is_named(test, SOAK_ONLY))


def is_rest(build: str, test: str) -> bool:
    return is_full(build, test) and not is_short(build, test)


def is_soak(build: str, test: str) -> bool:
    """What the full tier does not run, and the programs whose seeds vary."""
    if suite_of(test) in PROGRAM_SUITES:
        return build == "tsan" or test in ("sim/guard", "sim/node") or (build, suite_of(test)) == ("asan", "fuzz")
    return build != "assert"


TIERS = {"short": is_short, "full": is_full, "rest": is_rest, "soak": is_soak}

# The suites in which each tier has tests, so that no other is built or collected.
_FULL = {"assert": BUILD_SUITES["assert"], "normal": [*PROGRAM_SUITES, "guest", "docs"], "asan": ["unit", "fuzz"]}
TIER_SUITES = {
    "short": {"assert": _FULL["assert"], "normal": _FULL["normal"]},
    "full": _FULL,
    "rest": {**_FULL, "normal": ["unit", "sim"]},
    "soak": {"normal": ["sim", *PYTHON_SUITES], "asan": BUILD_SUITES["asan"][1:], "tsan": BUILD_SUITES["tsan"]},
}


def runs(tier: str, build: str, test: str, marks: Sequence[str] = ()) -> bool:
    is_planned = suite_of(test) in TIER_SUITES[tier].get(build, [])
    return is_planned and can_run(build, test, marks) and TIERS[tier](build, test)
