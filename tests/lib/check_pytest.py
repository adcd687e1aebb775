"""Lists and runs the Python tests with pytest and pytest-xdist, and reads pytest's XML report."""
import functools
import json
import os
import re
import subprocess
import xml.etree.ElementTree
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path

import check_skips
from check_builds import Build
from check_results import Result, say

PYTEST = ["/usr/bin/python3", "-m", "pytest", "--tb=short", "-p", "no:cacheprovider"]
TEST_LIMIT_SECONDS = 900
PACKAGE_TEST_LIMIT_SECONDS = 3 * 3600  # the first one builds the packages
MEMORY_MIN_BYTES = 12 << 30


@dataclass(frozen=True)
class Case:
    """As check_plugin.py describes it."""
    id: str
    group: str
    marks: Sequence[str]
    definition: str  # FILE:LINE of its function


def _environment(build: Build, seed: int) -> dict[str, str]:
    return {**os.environ, **build.python_environment(), "DUST_SEED": str(seed)}


def collect(build: Build, suites: Sequence[str]) -> tuple[list[Case], list[Result]]:
    """The tests of these suites, and a failure if some file cannot be imported or skips itself."""
    listing = build.logs / "tests.json"
    listing.unlink(missing_ok=True)
    argv = [*PYTEST, "--collect-only", "-qq", "-rEs", f"--list-into={listing}",
            *(f"tests/{suite}" for suite in suites)]
    done = subprocess.run(argv, cwd=build.tests_root, env=_environment(build, 1), stdin=subprocess.DEVNULL,
                          capture_output=True, text=True, errors="replace")
    cases = [Case(**fields) for fields in json.loads(listing.read_text())] if listing.exists() else []
    errors = re.findall(r"^(?:ERROR|SKIPPED) .*", done.stdout, re.M)
    if done.returncode != 0 and not errors:
        errors = [f"pytest cannot list the tests: exit status {done.returncode}"]
    return cases, [Result(build.name, "", failures=errors, output=done.stdout + done.stderr)] if errors else []


@functools.cache
def _can_use_memory() -> bool:
    has_memory = os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGE_SIZE") >= MEMORY_MIN_BYTES
    probe = ["unshare", "--mount", "mount", "-t", "tmpfs", "none", "/tmp"]
    return has_memory and subprocess.run(probe, capture_output=True).returncode == 0


def _with_tmpfs(build: Build, argv: list[str]) -> list[str]:
    """On a shared disk, the large writes of one test delay the flushes of all others. So the build "assert" gets a
    tmpfs where that is possible, and check_plugin.py says which tests use it. The other builds use only the disk."""
    folder = build.logs / "tmp/memory"
    folder.mkdir(parents=True, exist_ok=True)
    if build.name != "assert" or "DUST_KEEP" in os.environ or not _can_use_memory():
        return argv
    mount = 'mount -t tmpfs -o mode=755 dust-check "$0" && exec "$@"'
    return ["unshare", "--mount", "sh", "-c", mount, str(folder), *argv, f"--tmpfs={folder}"]


def _summary(message: str) -> str:
    """The first line. A long one often begins with a command and ends with the cause, so its middle is left out."""
    line = message.partition("\n")[0]
    return line if len(line) <= 450 else f"{line[:150]} ... {line[-300:]}"


def read_report(build: str, report: Path) -> Iterator[Result]:
    """pytest writes two elements for a test that fails both in its call and in its teardown, and then only the second
    has the properties. If a worker dies, its test has none."""
    elements = list(xml.etree.ElementTree.parse(report).iter("testcase")) if report.exists() else []
    for element in elements:
        properties = {child.attrib["name"]: child.attrib["value"] for child in element.iter("property")}
        errors = element.findall("failure") + element.findall("error")
        result = Result(build, properties.get("id", ""), wall_seconds=float(element.get("time", 0)),
                        processor_seconds=float(properties.get("processor_seconds", 0)),
                        missed_bound=properties.get("missed_bound") == "True",
                        is_seeded=properties.get("is_seeded") == "True")
        place = "" if result.test else f"{element.get('classname')}.{element.get('name')}: "
        result.failures = [place + _summary(error.get("message", "")) for error in errors]
        result.output = "\n".join(error.text or "" for error in errors)
        if errors:
            result.output += "".join(part.text or "" for part in element.findall("system-out"))
        skips = check_skips.in_junit(element)
        check_skips.judge(result, skips)
        result.passed = int(not errors and not skips)
        yield result


def _follow(process: "subprocess.Popen[str]", title: str, log: Path) -> None:
    """Logs pytest's output, and prints each failure and each tenth of the progress as it comes."""
    assert process.stdout is not None
    tenths = 0
    with log.open("w", buffering=1) as file:
        for line in process.stdout:
            file.write(line)
            if not (ended := re.match(r"\[gw\d+\] \[ *(\d+)%\] (\w+) (.*)", line)):
                continue
            if ended[2] in ("FAILED", "ERROR"):
                say(f"{title}: {ended[2]} {ended[3].strip()}")
            if int(ended[1]) // 10 > tenths:
                tenths = int(ended[1]) // 10
                say(f"{title}: {ended[1]}%")


def run(build: Build, name: str, tests: Sequence[str], workers: int, seed: int) -> list[Result]:
    """Starts the tests in their order. `name` is that of the log."""
    listing, report, log = (build.logs / f"{name}.{suffix}" for suffix in ("json", "xml", "log"))
    listing.write_text(json.dumps(list(tests)))
    report.unlink(missing_ok=True)
    env = _environment(build, seed)
    has_packages = any(test.startswith("tests/packages/") for test in tests)
    limit = (PACKAGE_TEST_LIMIT_SECONDS if has_packages else TEST_LIMIT_SECONDS) * float(env.get("DUST_SLOW", 1))
    argv = [*build.prefix, *PYTEST, "--verbose", f"--numprocesses={min(workers, len(tests))}",
            "--dist=loadgroup", f"--timeout={limit}", f"--run-list={listing}", f"--junitxml={report}",
            "--max-worker-restart=0",  # a new worker would repeat the test that killed the old one
            "-o", "junit_logging=out-err", "-o", "junit_log_passing_tests=false",
            *sorted({test.partition("::")[0] for test in tests})]
    with subprocess.Popen(_with_tmpfs(build, argv), cwd=build.tests_root, env=env, stdin=subprocess.DEVNULL,
                          stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, errors="replace",
                          start_new_session=True) as process:
        _follow(process, f"{build.name} {name}", log)
    results = list(read_report(build.name, report))
    missing = set(tests) - {result.test for result in results}
    has_failure = any(result.failures for result in results)
    if missing or (process.returncode != 0 and not has_failure):
        text = f"pytest exited with status {process.returncode}, and {len(missing)} tests have no result ({log})"
        results.append(Result(build.name, "", failures=[text], output=log.read_text()[-8000:]))
    return results
