"""Decides which Python tests run side by side, from the times that tests/times.txt records.

Members that get no processor lose their leadership, so the load must be bounded, and the same in every run. The tests
are put into three queues, each with a fixed number of workers and with its longest tests first:

  busy      tests that compute, and all short ones
  waiting   tests that mostly wait for a timer. Many run beside the busy ones, and add little load.
  quiet     tests with that mark. They run when the others have ended.
"""
from collections import defaultdict
from collections.abc import Mapping, Sequence
from pathlib import Path
from statistics import mean
from typing import NamedTuple

from check_builds import CORES
from check_pytest import Case
from check_results import Result, function_of
from check_tiers import read_list, runs

WORKERS = {"busy": 2 * CORES, "waiting": 5 * CORES // 2, "quiet": CORES}
# The times are recorded under load, where even a test that only computes gets no more than a quarter of a processor.
# If such tests came into the waiting queue, its workers would starve real applications and compilers.
WAITING_SHARE_MAX = 0.15  # of one processor
WAITING_SECONDS_MIN = 4

HEADER = """\
# The wall and processor seconds of one case, for each test function and program of the full tier. tools/check schedules
# by them, and compares their sum with the budget. `tools/check times` writes those of the last check.
"""


class Times(NamedTuple):
    wall: float
    processor: float


UNRECORDED = Times(0.5, 0.5)


def read_times(path: Path) -> dict[str, Times]:
    rows = (line.split(maxsplit=2) for line in read_list(path))
    return {function: Times(float(wall), float(processor)) for wall, processor, function in rows}


def key_of(build: str, test: str) -> str:
    """A test's name in the table."""
    return function_of(f"{build} {test}".removeprefix("assert "))


def write_times(path: Path, results: Sequence[Result]) -> None:
    """A test that has not passed in this check keeps its line, unless its function has been removed."""
    cases = defaultdict(list)
    for result in results:
        if result.passed and runs("full", result.build, result.test):
            cases[key_of(result.build, result.test)].append(result)
    times = {key: found for key, found in read_times(path).items() if _is_defined(path.parents[1], key)}
    for key, found in cases.items():
        times[key] = Times(mean(r.wall_seconds for r in found), mean(r.processor_seconds for r in found))
    path.write_text(HEADER + "".join(f"{wall:6.2f} {processor:6.2f} {key}\n"
                                     for key, (wall, processor) in sorted(times.items())))


def _is_defined(root: Path, key: str) -> bool:
    file, _, function = key.split()[-1].partition("::")
    path = root / file
    if not function or not path.exists():
        return not function

    # Such a file repeats the tests of the other files in its folder.
    imports_tests = "globals().update(" in path.read_text()
    sources = path.parent.glob("*.py") if imports_tests else [path]
    return any(function in source.read_text() for source in sources)


def queues(cases: Sequence[Case], times: Mapping[str, Times]) -> dict[str, list[str]]:
    """The tests of each queue, in their order. The tests of a group stay together."""
    groups = defaultdict(list)
    for case in cases:
        groups[case.group or case.id].append(case)
    rows = []
    for group in groups.values():
        found = [times.get(function_of(case.id), UNRECORDED) for case in group]
        wall, processor = sum(each.wall for each in found), sum(each.processor for each in found)
        is_long = wall >= WAITING_SECONDS_MIN * len(group)
        queue = "waiting" if is_long and processor <= WAITING_SHARE_MAX * wall else "busy"
        rows.append((wall, "quiet" if any("quiet" in case.marks for case in group) else queue, group))
    rows.sort(key=lambda row: -row[0])
    return {name: [case.id for _, queue, group in rows if queue == name for case in group] for name in WORKERS}
