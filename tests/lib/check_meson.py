"""Runs the unit tests, the fuzz targets and the simulations with `meson test`, and reads its log."""
import json
import os
import re
import shlex
import subprocess
from collections.abc import Mapping, Sequence
from typing import Any

import check_skips
from check_builds import CORES, LOWER_PRIORITY, Build
from check_results import Result, suite_of
from check_tiers import PROGRAM_SUITES

TIMES = re.compile(r"(\d+)m([\d.]+)s (\d+)m([\d.]+)s\n\Z")  # the last line of bash's `times`, which is of its children


def programs(build: Build) -> dict[str, str]:
    """The executable of each test, by SUITE/NAME. The folder may also hold those of tests that were removed."""
    tests = json.loads((build.path / "meson-info/intro-tests.json").read_text())
    return {f"{suite}/{test['name']}": os.path.relpath(os.path.realpath(test["cmd"][0]), build.path.resolve())
            for test in tests for suite in PROGRAM_SUITES if f"dust:{suite}" in test["suite"]}


def count(result: Result, output: str) -> None:
    """The output is TAP, but in dialects that meson cannot read: cmocka prints several plans, and "not ok # SKIP"."""
    lines = [line for line in output.splitlines() if "# SKIP" not in line]
    result.passed = sum(bool(re.match(r"ok\b|[1-9]\d* (seeds|power losses)\b.*: 0 break", line)) for line in lines)
    result.failures = [line[:300] for line in lines if re.match(r"not ok\b", line)]
    check_skips.judge(result, check_skips.in_tap(output))


def result_of(build: str, test: str, entry: Mapping[str, Any]) -> Result:
    """`entry` is a line of meson's log."""
    result = Result(build, test, wall_seconds=entry["duration"], is_seeded=suite_of(test) == "fuzz")
    errors = entry.get("stderr", "")
    if times := TIMES.search(errors):
        result.processor_seconds = 60 * int(times[1]) + float(times[2]) + 60 * int(times[3]) + float(times[4])
    count(result, entry["stdout"])
    if entry["result"] != "OK" and not result.failures:
        result.failures.append("stopped at its time limit" if entry["result"] == "TIMEOUT" else
                               f"exit status {entry['returncode']}")
    if not result.passed and not result.failures and not result.skips:
        result.failures.append("it ran no test")
    result.output = entry["stdout"] + errors if result.failures else ""
    return result


def run(build: Build, suite: str, tests: Sequence[str], seed: int, args: Sequence[str] = ()) -> list[Result]:
    """Each simulation uses all cores, at a low priority. `args` are added to those of each program."""
    is_simulation = suite == "sim"
    wrapper = [*build.prefix, "bash", "-c", (LOWER_PRIORITY + "; ") * is_simulation +
               '"$@"; status=$?; LC_ALL=C; times >&2; exit $status', "bash"]
    logs = build.path / "meson-logs"
    for old in logs.glob(f"check-{suite}*"):
        old.unlink()
    argv = ["meson", "test", "-C", str(build.path), "--no-rebuild", "--suite", suite, "--logbase", f"check-{suite}",
            "--num-processes", str(1 if is_simulation else CORES), "--wrapper", shlex.join(wrapper),
            "--timeout-multiplier", str(float(os.environ.get("DUST_SLOW", 1)) * (1 if build.name == "normal" else 3)),
            f"--test-args={shlex.join(args)}", *(test.partition("/")[2] for test in tests)]
    # With this variable meson leaves malloc alone, which the simulation relies on for its speed and its traces.
    env = {**os.environ, **build.program_environment(), "DUST_SEED": str(seed), "MALLOC_PERTURB_": "0"}
    done = subprocess.run(argv, env=env, stdin=subprocess.DEVNULL, capture_output=True, text=True, errors="replace",
                          start_new_session=True)
    entries = [json.loads(line) for path in logs.glob(f"check-{suite}*.json")
               for line in path.read_text().splitlines()]
    by_name = {re.split(r"[ :]", entry["name"])[-1]: entry for entry in entries}
    return [result_of(build.name, test, by_name[name]) if (name := test.partition("/")[2]) in by_name else
            Result(build.name, test, failures=["meson did not run it"], output=done.stdout + done.stderr)
            for test in tests]
