"""Calls pytest, `meson test` and the lint, and reads their results."""
import json
import os
import re
import shlex
import subprocess
import sys
import tempfile
import xml.etree.ElementTree
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from pathlib import Path

import psutil

import check_skips
from check_builds import CORES, RUNTIMES, Build
from check_tiers import ROOT, Selection

# Linux shares the processors among sessions first, so a low priority has to be set for the session as well.
IN_BACKGROUND = ["setsid", "-w", "sh", "-c", 'echo 19 2>/dev/null >/proc/self/autogroup; exec nice -n 19 "$@"', "sh"]
ON_TMPFS = ["unshare", "--mount", "sh", "-c", 'mount -t tmpfs -o mode=755 none "$0" && DUST_TMPFS="$0" exec "$@"']


@dataclass
class Result:
    """Of one case of a Python test, one test program, or the lint."""
    build: str
    test: str = ""  # a pytest node id, SUITE/NAME of a program, or "lint"; empty if no test can be named
    passed: int = 0
    failures: list[str] = field(default_factory=list)
    skips: list[str] = field(default_factory=list)
    seconds: float = 0
    missed_bound: bool = False  # and nothing else went wrong
    unstable: str = ""  # the bound on time that it missed before it passed alone
    is_seeded: bool = False  # DUST_SEED changes what it does
    output: str = ""

    def skip(self, reason: str) -> None:
        if check_skips.is_explained(self.build, reason):
            self.skips.append(reason)
        else:
            self.failures.append(f"skipped, although this machine should run it: {reason}")


def pytest_arguments(selection: Selection, *markers: str) -> list[str]:
    terms = [selection.markers, *markers, "sanitize" if selection.build in RUNTIMES else ""]
    return [sys.executable, "-m", "pytest", "-q", "-m", " and ".join(filter(None, terms)),
            *(f"--deselect={test}" for test in selection.left_out),
            *(test for test in selection.tests if test.startswith("tests/"))]


def _read_junit(build: str, report: Path) -> Iterator[Result]:
    """If a worker dies or a file cannot be imported, the case has no properties."""
    for case in xml.etree.ElementTree.parse(report).iter("testcase"):
        properties = {child.attrib["name"]: child.attrib["value"] for child in case.iter("property")}
        result = Result(build, properties.get("id", ""), seconds=float(case.get("time", 0)),
                        missed_bound=properties.get("missed_bound") == "True",
                        is_seeded=properties.get("is_seeded") == "True")
        for problem in case.findall("failure") + case.findall("error"):
            result.failures.append(problem.get("message", "").partition("\n")[0][:450])
        for skipped in case.findall("skipped"):
            result.skip(" ".join(skipped.get("message", "").split()))
        if not result.test:
            result.failures = [f"{case.get('classname')}.{case.get('name')}: {text}" for text in result.failures]
        result.passed = int(not result.failures and not result.skips)
        yield result


def pytest(selection: Selection, workers: int, marker: str = "", **variables: str) -> list[Result]:
    """pytest prints its progress and its failures itself."""
    build = Build(selection.build)
    env = {**build.python_environment(), **variables}
    report = Path(tempfile.mkstemp(".xml", f"{selection.name}-", build.logs)[1])
    limit = 3 * 3600 if "packages" in selection.suites else 900  # the first of those builds the packages
    argv = [*build.prefix, *pytest_arguments(selection, marker), f"--numprocesses={workers}", "--dist=loadgroup",
            "--max-worker-restart=0",  # a new worker would repeat the test that killed the old one
            f"--timeout={limit * float(env.get('DUST_SLOW', 1))}", f"--junitxml={report}"]

    # On a shared disk, the large writes of one test delay the flushes of all others.
    wants_tmpfs = build.name == "assert" and "DUST_KEEP" not in env and psutil.virtual_memory().total >= 12 << 30
    if wants_tmpfs and subprocess.run([*ON_TMPFS, "/tmp", "true"], capture_output=True).returncode == 0:
        argv = [*ON_TMPFS, str(build.logs / "tmp/memory"), *argv]
    tree = build.path / "last-release" if selection.name == "compatibility" else ROOT
    status = subprocess.run(argv, cwd=tree, env=env, start_new_session=True).returncode
    results = list(_read_junit(build.name, report)) if report.stat().st_size else []
    if status not in (0, 5) and not any(result.failures for result in results):  # 5: no test has the marker
        results.append(Result(build.name, failures=[f"pytest exited with status {status}"]))
    return results


def programs(selection: Selection) -> dict[str, str]:
    """The ninja target of each selected program, by SUITE/NAME."""
    build = Build(selection.build)
    found = {f"{test['suite'][0].removeprefix('dust:')}/{test['name']}":
             os.path.relpath(os.path.realpath(test["cmd"][0]), build.path.resolve())
             for test in json.loads((build.path / "meson-info/intro-tests.json").read_text())}
    return {test: target for test, target in found.items() if test not in selection.left_out
            and (test in selection.tests or test.partition("/")[0] + "/" in selection.tests)}


def count_tap(result: Result, output: str, status: int) -> Result:
    """meson cannot read these dialects of TAP: cmocka prints several plans, and "not ok # SKIP NAME"."""
    for line in output.splitlines():
        if "# SKIP" in line:
            result.skip(line.partition("# SKIP")[2].strip())
        elif line.startswith("not ok"):
            result.failures.append(line[:300])
        elif re.match(r"ok\b|[1-9]\d* (seeds|power losses)\b.*: 0 break", line):
            result.passed += 1
    if not result.failures and (status != 0 or not (result.passed or result.skips)):
        result.failures.append(f"exit status {status}, after {result.passed} tests")
    result.output = output if result.failures else ""
    return result


def meson(selection: Selection, suite: str, **variables: str) -> list[Result]:
    """A simulation uses all cores, but only the time that other work leaves."""
    build = Build(selection.build)
    names = [test.removeprefix(suite + "/") for test in programs(selection) if test.startswith(suite + "/")]
    if not names:
        return []
    log_name = Path(tempfile.mkstemp("", f"{selection.name}-{suite}-", build.logs)[1]).name
    slow = float(os.environ.get("DUST_SLOW", 1)) * (1 if build.name == "normal" else 3)
    argv = ["meson", "test", "-C", str(build.path), "--no-rebuild", "--suite", suite, "--logbase", log_name, "--quiet",
            "--num-processes", str(1 if suite == "sim" else CORES), "--timeout-multiplier", str(slow), *names]
    argv += ["--wrapper", shlex.join(IN_BACKGROUND if suite == "sim" else ["env", *build.prefix])]
    argv += ["--test-args=--explore"] if (selection.name, suite) == ("explore", "sim") else []

    subprocess.run(argv, env={**build.environment(), **variables}, stdout=subprocess.DEVNULL)
    results = []
    for log in build.path.glob(f"meson-logs/{log_name}*.json"):
        for entry in map(json.loads, log.read_text().splitlines()):
            result = Result(build.name, f"{suite}/{re.split('[ :]', entry['name'])[-1]}", seconds=entry["duration"],
                            is_seeded=suite == "fuzz")
            results.append(count_tap(result, entry["stdout"] + entry.get("stderr", ""), entry["returncode"]))
    if len(results) != len(names):
        results.append(Result(build.name, failures=[f"meson ran {len(results)} of {len(names)} {suite} programs"]))
    return results


def count(selection: Selection) -> str:
    """The build must exist."""
    argv, env = [*pytest_arguments(selection), "--collect-only"], Build(selection.build).python_environment()
    listed = subprocess.check_output(argv, cwd=ROOT, env=env, text=True) if selection.has_python else ""
    cases = len(re.findall(r"^tests/\S+::", listed, re.M))
    return f"{selection.name} on {selection.build}: {cases} Python tests, and {len(programs(selection))} programs"


def lint(args: Sequence[str], in_background: bool) -> list[Result]:
    """Each step counts as one test."""
    prefix = IN_BACKGROUND if in_background else []
    done = subprocess.run([*prefix, sys.executable, "-B", str(ROOT / "tools/dev/lint"), *args], text=True,
                          stdout=subprocess.PIPE, stderr=subprocess.STDOUT, errors="replace")
    result = Result("", "lint", len(re.findall(r"^PASSED ", done.stdout, re.M)),
                    re.findall(r"^FAILED ([a-z0-9-]+)", done.stdout, re.M))
    for reason in re.findall(r"^SKIPPED [a-z0-9-]+: (.*)", done.stdout, re.M):
        result.skip(reason)
    if done.returncode != 0 and not result.failures:
        result.failures.append(f"tools/dev/lint exited with status {done.returncode}")
    result.output = done.stdout if result.failures else ""
    return [result]
