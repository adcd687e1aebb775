"""Installs what the chosen tests need, builds dust, and calls pytest, `meson test` and the lint."""
import contextlib
import ctypes
import json
import os
import random
import re
import shutil
import signal
import subprocess
import sys
import time
from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import asdict, dataclass, field, replace

import psutil

import check_packages
import check_run
import check_tiers
from check_builds import CORES, Build, shell
from check_run import Result
from check_tiers import BUILD_SUITES, PARTS, ROOT, SUITES, Selection, UsageError, named, suite_of

USAGE = f"""\
usage: tools/check                    the short tier: the quick linters, and a sample of the tests
       tools/check rest               the rest of the first tier; .ci/run runs it after the short tier
       tools/check second [COMMIT]    the second tier; with a commit, only for the folders that have changed since
       tools/check full               both tiers
       tools/check soak PART          one part of what full does not run; run all before a release
       tools/check failed | times     what failed in the last check, again; or its slowest tests
       tools/check tiers              count the tests of each tier
       tools/check lint [FILE ...]    lint the whole tree or the named files
       tools/check [BUILD ...] [SUITE ...]

builds: {" ".join(BUILD_SUITES)}
suites: {" ".join(SUITES)}
parts: {" ".join(PARTS)}

The last line is "N passed, N failed, N skipped", and the exit status is 0 only if nothing failed. See TESTING.md."""
LINT_OF_TIER = {"short": ["--tidy=no"], "rest": ["--tidy=only", "--no-analyzer"], "second": None}
RECORD = ROOT / "build/last-check.json"
RERUNS_MAX = 10  # more missed bounds than that are no accident
PR_SET_CHILD_SUBREAPER = 36


@dataclass
class Plan:
    selections: list[Selection]
    lint: list[str] | None = None  # its arguments
    earlier: list[Result] = field(default_factory=list)  # these count in the last line too


def parse(args: Sequence[str], last: list[Result], last_args: Sequence[str] = ()) -> Plan:
    match args:
        case [] | ["rest"] | ["second"]:
            tier = args[0] if args else "short"
            return Plan(named(tier), LINT_OF_TIER[tier], last if tier == "rest" and not last_args else [])
        case ["second", commit]:
            return Plan(check_tiers.second_since(commit))
        case ["full"]:
            return Plan(named(*check_tiers.TIERS), ["--no-analyzer"])
        case ["soak", part] if part in PARTS:
            return Plan(named(part), ["--tidy=only"] if part == "analyzer" else None)
        case ["failed"]:
            failed = [result for result in last if result.failures]
            if not all(result.test for result in failed):
                raise UsageError("the last check has failed outside any test, so run it again whole")
            tests = {build: [result.test for result in failed if result.build == build] for build in BUILD_SUITES}
            name = last_args[1] if "soak" in last_args else "failed"
            return Plan([Selection(name, build, tests[build]) for build in tests if tests[build]],
                        ["--no-analyzer"] if any(result.test == "lint" for result in failed) else None)
    files = [arg for arg in args if arg not in [*BUILD_SUITES, *SUITES, "lint"]]
    if unknown := [name for name in files if "lint" not in args or not os.path.isfile(name)]:
        raise UsageError(f"no such command, part, build, suite or file: {' '.join(unknown)}")
    selections = check_tiers.whole_suites([a for a in args if a in BUILD_SUITES], [a for a in args if a in SUITES])
    return Plan(selections, ["--no-analyzer", *files] if "lint" in args else None)


def make(selection: Selection) -> bool:
    build = Build(selection.build)
    print(f"{selection.name}: compiling in {build.path.name}/", flush=True)
    if selection.name == "compatibility":
        shell("dust_unpack_last_release", str(build.path / "last-release"))
    if not build.configure():
        return False
    targets = [] if selection.has_python else check_run.programs(selection).values()  # none means all
    return shell("dust_compile", str(build.path), *targets)


def run(selection: Selection, **variables: str) -> list[Result]:
    """All but the simulations and the quiet tests. Half of the time of `rest` is waiting, so it has more workers."""
    results = []
    if selection.has_python:
        workers = (9 if selection.name == "rest" else 5) * CORES // 2
        results += check_run.pytest(selection, workers, "not quiet", **variables)
    return results + check_run.meson(selection, "unit", **variables) + check_run.meson(selection, "fuzz", **variables)


def run_alone(selection: Selection, test: str, **variables: str) -> list[Result]:
    alone = replace(selection, tests=[test])
    return check_run.pytest(alone, 1, **variables) if alone.has_python else run(alone, **variables)


def run_failed_seeds(selection: Selection) -> list[Result]:
    """At full scale, because a smaller one may leave out the case that failed, or end before its failure."""
    lines = re.findall(r"^(\d+) (.*)", (ROOT / "tests/failed_seeds.txt").read_text(), re.M)
    with ThreadPoolExecutor(CORES) as pool:
        jobs = {pool.submit(run_alone, selection, test, DUST_SEED=seed, DUST_SCALE="1"): seed for seed, test in lines
                if suite_of(test) in selection.suites and selection.markers}
    return [replace(result, missed_bound=False, failures=[f"with DUST_SEED={seed}: {text}" for text in result.failures])
            for job, seed in jobs.items() for result in job.result()]


def keep_failed_seeds(results: Sequence[Result]) -> None:
    for result in [result for result in results if result.failures]:
        commands = re.findall(r"^ +again: (.*?)(?: --verbose)?$", result.output, re.M)[:5]  # of a simulation
        lines = [f"{os.environ['DUST_SEED']} {result.test}"] if result.is_seeded else commands
        with (ROOT / ("tests" if result.is_seeded else "tests/sim") / "failed_seeds.txt").open("a") as file:
            file.writelines(line + "\n" for line in lines)


def end_build(build: Build, results: list[Result]) -> None:
    """Adds the reports of sanitizers and assertions. Without any, a test that has only missed a bound runs again."""
    reports = {path.name: text for path in build.reports.iterdir() if (text := path.read_text(errors="replace"))}
    for name, text in reports.items():
        summary = re.findall(r"^SUMMARY: (.*)", text, re.M) or text.strip().splitlines()
        results.append(Result(build.name, failures=[f"{name}: {summary[0]}"], output=text))
    late = [r for r in results if r.build == build.name and r.missed_bound and not r.unstable]
    for first in late if len(late) <= RERUNS_MAX and not reports else []:
        if [result.passed for result in run_alone(Selection("again", build.name, []), first.test)] == [1]:
            first.passed, first.failures, first.unstable = 1, [], first.failures[0]
    if "DUST_KEEP" not in os.environ and not any(result.failures for result in results):  # else the next check does it
        shutil.rmtree(build.logs / "tmp", ignore_errors=True)


def install(selections: Sequence[Selection]) -> list[Result]:
    packages, commands = check_packages.needed(selections)
    if packages and not shell("dust_install", *packages):
        return [Result("", failures=["cannot install the packages that the tests need: " + " ".join(packages)])]
    for command in commands:
        subprocess.run(["timeout", "900", *command.split()], cwd=ROOT, stdout=subprocess.DEVNULL)
    return []


def check(plan: Plan, results: list[Result]) -> None:
    builds = [Build(name) for name in dict.fromkeys(selection.build for selection in plan.selections)]
    for build in builds:
        build.clear_logs()
    with ThreadPoolExecutor(1) as background:
        installed = background.submit(install, plan.selections)
        usable = [selection for selection in plan.selections if make(selection)]
        results += [Result(s.build, failures=["it does not build"]) for s in plan.selections if s not in usable]
        results += installed.result()
        os.sync()  # or the members' flushes would wait for the disk to write the downloads and the builds
        if plan.lint is not None and not builds:  # its step "calls" compiles what it needs
            Build("assert").configure()

        # Beside another user's load, a low priority would get no time at all. So the short tier does without.
        jobs = [background.submit(check_run.lint, plan.lint, len(builds) > 1)] if plan.lint is not None else []
        jobs += [background.submit(check_run.meson, selection, "sim") for selection in usable]
        for selection in usable:
            results += run(selection) + run_failed_seeds(selection)
        results += [result for job in jobs for result in job.result()]
    for selection in [selection for selection in usable if selection.has_python]:
        results += check_run.pytest(selection, CORES, "quiet")
    for build in builds:
        end_build(build, results)


def report(results: Sequence[Result]) -> int:
    for result in [result for result in results if result.output][:30]:
        first = 0 if result.test == "lint" else -100  # a test's cause is at the end, but each finding counts
        print(f"---- {result.build} {result.test}", *result.output.splitlines()[first:], sep="\n    ")
    failures = [f"FAILED: {r.build} {r.test}: {text}" for r in results for text in r.failures]
    skips = [f"SKIPPED: {r.build} {r.test}: {text}" for r in results for text in r.skips]
    print(*skips, *failures, *(f"UNSTABLE: {r.build} {r.test}: {r.unstable}" for r in results if r.unstable), sep="\n")
    print(f"{sum(r.passed for r in results)} passed, {len(failures)} failed, {len(skips)} skipped", flush=True)
    return int(bool(failures))


def end_at_deadline(results: Sequence[Result]) -> None:
    for process in psutil.Process(os.getppid()).children(recursive=True):
        with contextlib.suppress(psutil.Error):
            print(process.pid, process.environ().get("PYTEST_CURRENT_TEST", ""), " ".join(process.cmdline())[:200])
    os._exit(report([*results, Result("", failures=["the deadline has come, with the processes above running"])]))


def run_and_report(plan: Plan, args: Sequence[str]) -> int:
    results, seed = plan.earlier, os.environ["DUST_SEED"]
    if deadline := os.environ.get("DUST_CHECK_DEADLINE"):
        signal.signal(signal.SIGALRM, lambda *_: end_at_deadline(results))
        signal.alarm(max(1, int(float(deadline) - time.time())))
    check(plan, results)
    if "soak" in args:
        keep_failed_seeds(results)
        print(f"DUST_SEED={seed}")
    if plan.selections:
        RECORD.write_text(json.dumps({"args": args, "seed": seed, "results": list(map(asdict, results))}))
    return report(results)


def guarded(work: Callable[[], int]) -> int:
    """Does the work in a child. This process inherits what the tests orphan, and kills whatever is left at the end."""
    ctypes.CDLL(None).prctl(PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0)
    if (child := os.fork()) == 0:
        return work()
    try:
        for number in signal.SIGTERM, signal.SIGHUP:
            signal.signal(number, lambda number, _: sys.exit(128 + number))
        while (ended := os.wait())[0] != child:
            pass
        return int(ended[1] != 0)
    finally:
        while left := psutil.Process().children(recursive=True):
            for process in left:
                with contextlib.suppress(psutil.Error):
                    process.kill()
            os.wait()


def main(args: list[str]) -> int:
    record = json.loads(RECORD.read_text()) if RECORD.exists() else {"args": [], "seed": "1", "results": []}
    last = [Result(**fields) for fields in record["results"]]
    if "--help" in args or "-h" in args:
        print(USAGE)
    elif args == ["times"]:
        for result in sorted(last, key=lambda result: -result.seconds)[:50]:
            print(f"{result.seconds:6.1f} s  {result.build} {result.test}")
    elif args == ["tiers"]:
        print(*map(check_run.count, [s for s in named(*check_tiers.TIERS) if Build(s.build).logs.exists()]), sep="\n")
    else:
        plan = parse(args, last, record["args"])
        new_seed = random.randrange(1 << 20, 1 << 30) if "soak" in args else 1
        os.environ.setdefault("DUST_SEED", record["seed"] if args == ["failed"] else str(new_seed))
        return guarded(lambda: run_and_report(plan, args))
    return 0


if __name__ == "__main__":
    try:
        sys.exit(main(sys.argv[1:]))
    except UsageError as error:
        print(f"tools/check: {error}\n{USAGE}", file=sys.stderr)
        sys.exit(2)
