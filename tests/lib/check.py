"""Builds dust and runs its tests; called by tools/check, which installs what every check needs.

check_plan.py reads the arguments, check_tiers.py says which tier has which test, and check_schedule.py which tests run
side by side. All builds end before the first test begins. The lint and the simulations get the processor time that the
tests leave, and end before the quiet tests begin.
"""
import contextlib
import dataclasses
import json
import os
import random
import shutil
import sys
import threading
import time
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor

import check_audit
import check_builds
import check_debian13
import check_guard
import check_lint
import check_meson
import check_packages
import check_plan
import check_pytest
import check_results
import check_schedule
import check_seeds
import check_skips
import check_tiers
import fresh_root
from check_builds import ROOT, Build
from check_results import Record, Result, say, suite_of
from check_tiers import PYTHON_SUITES, TESTS

RERUNS_MAX = 10  # more missed bounds than that are no accident
OUTPUTS_MAX, OUTPUT_LINES = 30, 100  # of failed tests
SIMULATION_ARGS = {"explore": ["--explore"]}
SHORT_TIER = ("This builds dust with assertions, and runs the quick linters and a sample of the tests.\n"
              "It takes about six minutes on two cores. TESTING.md describes the longer checks.")


class Check:
    def __init__(self, plan: check_plan.Plan, seed: int) -> None:
        self.plan, self.seed = plan, seed
        self.builds = [Build.named(name, plan.has_old_tests) for name in plan.builds]
        self.results: list[Result] = []
        self.steps: list[str] = []
        self.quiet_tests: list[tuple[Build, list[str]]] = []
        self.begun = time.monotonic()

    @contextlib.contextmanager
    def step(self, name: str) -> Iterator[None]:
        say(name)
        begun = time.monotonic()
        yield
        self.steps.append(f"{time.monotonic() - begun:7.0f} s  {name} (from {begun - self.begun:.0f} s)")

    def add(self, results: Sequence[Result]) -> None:
        self.results.extend(results)  # several threads call this

    def fail(self, build: str, text: str) -> None:
        self.results.append(Result(build, "", failures=[text]))

    def programs(self, build: Build, suite: str) -> list[str]:
        return [test for test in check_meson.programs(build)
                if suite_of(test) == suite and self.plan.includes(build.name, test)]

    def python_suites(self, build: Build) -> list[str]:
        return [suite for suite in self.plan.builds.get(build.name, []) if suite in PYTHON_SUITES]

    def targets(self, build: Build) -> list[str]:
        programs = check_meson.programs(build)
        wanted = [program for test, program in programs.items() if self.plan.includes(build.name, test)]
        if wanted and not self.python_suites(build):
            return wanted + ["tests/autoext"] * (build.name in check_builds.RUNTIMES)  # for Build.find_prefix
        targets = json.loads((build.path / "meson-info/intro-targets.json").read_text())
        files = [os.path.relpath(os.path.realpath(file), build.path.resolve())
                 for target in targets if target["build_by_default"] for file in target["filename"]]
        return wanted + [file for file in files if file not in programs.values()]

    def make(self, build: Build) -> bool:
        """Whether the build can be tested."""
        with self.step(f"{build.name}: compiling in {build.path.name}/"):
            build.clear_logs()
            is_built = build.configure() and build.compile(self.targets(build))
        if not is_built:
            self.fail(build.name, f"does not build ({build.path.name}/build.log)")
        elif not build.find_prefix():
            self.results.append(result := Result(build.name, ""))
            check_skips.judge(result, [check_skips.Skip("", check_skips.BUILD_DOES_NOT_RUN)])
            return False
        return is_built

    def audit(self, build: Build) -> list[check_pytest.Case]:
        say("checking that every test is in a tier")
        cases, errors = check_pytest.collect(build, PYTHON_SUITES)
        counts, result = check_audit.run(ROOT, build, cases)
        self.add(errors or [result])
        self.steps.append(counts)
        return cases

    def run_programs(self, build: Build, suite: str) -> None:
        if tests := self.programs(build, suite):
            with self.step(f"{build.name}: {len(tests)} {suite} programs"):
                args = SIMULATION_ARGS.get(self.plan.tier, []) if suite == "sim" else []
                self.add(check_meson.run(build, suite, tests, self.seed, args))

    def run_queue(self, build: Build, queue: str, tests: Sequence[str]) -> None:
        if tests:
            with self.step(f"{build.name}: {len(tests)} {queue} tests"):
                self.add(check_pytest.run(build, queue, tests, check_schedule.WORKERS[queue], self.seed))

    def run_python(self, build: Build) -> None:
        if self.plan.audit and build is self.builds[0]:
            cases = self.audit(build)
        elif suites := self.python_suites(build):
            cases, errors = check_pytest.collect(build, suites)
            self.add(errors)
        else:
            return
        chosen = [case for case in cases if self.plan.includes(build.name, case.id, case.marks)]
        queues = check_schedule.queues(chosen, check_schedule.read_times(TESTS / "times.txt"))
        self.quiet_tests.append((build, queues.pop("quiet")))
        with ThreadPoolExecutor() as pool:
            for job in [pool.submit(self.run_queue, build, *queue) for queue in queues.items()]:
                job.result()

    def run_alone(self, build: Build, name: str, test: str, seed: int) -> list[Result]:
        if suite_of(test) in PYTHON_SUITES:
            return check_pytest.run(build, name, [test], 1, seed)
        return check_meson.run(build, suite_of(test), [test], seed)

    def run_failed_seed(self, build: Build, seed: int, number: int, test: str) -> None:
        with self.step(f"{build.name}: {test} with DUST_SEED={seed}"):
            for result in self.run_alone(build, f"seed-{seed}-{number}", test, seed):
                result.failures = [f"with DUST_SEED={seed}: {text}" for text in result.failures]
                result.missed_bound = False  # the rerun would have the usual seed
                self.results.append(result)

    def run_failed_seeds(self, builds: Sequence[Build]) -> None:
        """At full scale, because a smaller one may leave out the case that failed, or end before its failure."""
        with ThreadPoolExecutor(check_builds.CORES) as pool:
            jobs = [pool.submit(self.run_failed_seed, dataclasses.replace(build, is_scaled_down=False), seed, *case)
                    for build in builds for seed, tests in check_seeds.failed_before(TESTS).items()
                    for case in enumerate(tests) if self.plan.includes(build.name, case[1])]
            for job in jobs:
                job.result()

    def rerun_slow_tests(self, build: Build) -> None:
        """A report of a sanitizer or an assertion may explain any missed bound, so it prevents all reruns."""
        late = [result for result in self.results if result.build == build.name and result.missed_bound]
        if len(late) > RERUNS_MAX or build.reported():
            return
        for number, first in enumerate(late, 1):
            with self.step(f"{first.name}: again, alone"):
                again = self.run_alone(build, f"again-{number}", first.test, self.seed)
            if [(result.passed, result.failures) for result in again] == [(1, [])]:
                first.passed, first.failures, first.unstable = 1, [], first.failures[0]

    def run_lint(self) -> None:
        with self.step("lint"):
            if not self.plan.lint_args and "assert" not in self.plan.builds:  # the step "calls" compiles what it needs
                Build.named("assert").configure()
            # Beside another user's load, a low priority would get no time at all. So the short tier does without.
            self.results.append(check_lint.run(ROOT, self.plan.lint_args, is_background=len(self.builds) > 1))

    def run_debian13(self) -> None:
        result = Result("", "debian13")
        if reason := fresh_root.obstacle():
            check_skips.judge(result, [check_skips.Skip("", reason)])
        else:
            with self.step("debian13"):
                result = check_debian13.run(ROOT)
        self.results.append(result)

    def install(self) -> None:
        with self.step("packages and downloads"):
            packages = check_packages.needed(self.plan)
            if packages and not check_builds.shell("dust_install", *packages):
                self.fail("", "cannot install the packages that the tests need: " + " ".join(packages))
            check_packages.fetch(self.plan)

    def count_left_out(self, build: Build) -> None:
        """CI says how much of the full tier it has not run."""
        cases, _ = check_pytest.collect(build, PYTHON_SUITES)
        tests = [(case.id, case.marks) for case in cases] + [(test, []) for test in check_meson.programs(build)]
        n = sum(check_tiers.runs("second", name, *test) for name in check_tiers.BUILD_SUITES for test in tests)
        self.steps.append(f"left out: {n} tests and programs of the second tier. `tools/check second` runs them")

    def run(self) -> None:
        with ThreadPoolExecutor(1) as background:
            installed = background.submit(self.install)
            usable = [build for build in self.builds if self.make(build)]
            installed.result()
            os.sync()  # or the members' flushes would wait for the disk to write the downloads and the builds
            jobs = [background.submit(self.run_lint)] if self.plan.lint else []
            jobs += [background.submit(self.run_programs, build, "sim") for build in usable]
            for build in usable:
                self.run_python(build)
                self.run_programs(build, "unit")
                self.run_programs(build, "fuzz")
            if self.plan.tier in check_tiers.TIERS:
                self.run_failed_seeds(usable)
            for job in jobs:
                job.result()
        for build, tests in self.quiet_tests:
            self.run_queue(build, "quiet", tests)
        if self.plan.tier == "rest" and self.builds[0] in usable and self.plan.only is None:
            self.count_left_out(self.builds[0])
        if self.plan.audit and not self.builds and self.make(build := Build.named("assert")):
            self.audit(build)
        for build in usable:
            self.rerun_slow_tests(build)
            self.add(build.reported())
            if "DUST_KEEP" not in os.environ:
                shutil.rmtree(build.logs / "tmp", ignore_errors=True)
        if self.plan.debian13:
            self.run_debian13()


def print_outputs(results: Sequence[Result]) -> None:
    for result in [result for result in results if result.output][:OUTPUTS_MAX]:
        print(f"---- {result.name}")
        lines = result.output.splitlines()
        if len(lines) > OUTPUT_LINES:
            lines[OUTPUT_LINES // 2:-OUTPUT_LINES // 2] = [f"[{check_results.RECORD} has all lines]"]
        print(*(f"    {line[:1000]}" for line in lines), sep="\n")


def end_at_deadline(run: Check, record: Record) -> None:
    """Ends this process from another thread, whatever it waits for. The guard then kills the others."""
    say("the time is up. These processes were running:")
    print(*check_guard.describe_processes(), *run.steps, sep="\n")
    run.fail("", "the check was stopped at its deadline. The counts lack the steps that were running")
    print(*check_results.last_lines(record.results + run.results), sep="\n", flush=True)
    os._exit(1)


def check(plan: check_plan.Plan, record: Record, is_recorded: bool) -> int:
    """The record may have the results of the short tier already."""
    run = Check(plan, record.seed)
    if is_recorded:
        record.save(ROOT)
    if plan.tier == "short":
        print(SHORT_TIER, flush=True)
    if record.seed != 1:
        say(f"DUST_SEED={record.seed}")
    deadline = os.environ.get("DUST_CHECK_DEADLINE")
    timer = threading.Timer(float(deadline or 0) - time.time(), end_at_deadline, [run, record])
    if deadline:
        timer.start()
    run.run()
    timer.cancel()
    print_outputs(run.results)
    if record.results:
        say("done; the times and counts below include the short tier, which ran before")
    record.results += run.results
    record.has_ended = True
    if is_recorded:
        record.save(ROOT)
    print(*run.steps, *check_results.time_tables(record.results, dearest=10), sep="\n")
    if plan.has_new_seeds:
        print(*check_seeds.keep_failed(TESTS, record.results, record.seed), f"DUST_SEED={record.seed}", sep="\n")
    print(*check_results.last_lines(record.results), sep="\n", flush=True)
    return 1 if any(result.failures for result in record.results) else 0


def last_record() -> Record:
    record = check_results.load(ROOT)
    if record is None:
        raise check_plan.UsageError("no check has run in this tree yet")
    return record


def prepare(args: list[str]) -> tuple[check_plan.Plan, Record]:
    if args == ["failed"]:
        last = last_record()
        plan = check_plan.parse(last.args)
        plan.narrow_to(last)
        return plan, Record(last.args, last.seed)
    plan = check_plan.parse(args)
    text = os.environ.get("DUST_SEED") or str(random.randrange(1 << 20, 1 << 30) if plan.has_new_seeds else 1)
    if not text.isdecimal() or int(text) == 0:
        raise check_plan.UsageError(f"DUST_SEED must be a positive number, not {text!r}")
    short = check_results.load(ROOT) if plan.tier == "rest" else None
    if short is not None and short.args == [] and short.has_ended:
        return plan, Record(["full"], int(text), results=short.results)  # `failed` then finds the tests of both
    return plan, Record(args, int(text))


def main(args: list[str]) -> int:
    if "--help" in args or "-h" in args:
        print(check_plan.USAGE)
        return 0
    try:
        if args == ["times"]:
            results = last_record().results
            check_schedule.write_times(TESTS / "times.txt", results)
            print(*check_results.time_tables(results, dearest=50), sep="\n")
            return 0
        plan, record = prepare(args)
        is_recorded = bool(plan.builds) or (plan.debian13 and not fresh_root.obstacle()) or args == ["failed"]
        if is_recorded or plan.audit:
            check_results.lock(ROOT)
    except check_plan.UsageError as e:
        print(f"tools/check: {e}\n{check_plan.USAGE}", file=sys.stderr)
        return 2
    except check_results.Busy as e:
        print(f"tools/check: {e}", file=sys.stderr)
        return 2
    return check_guard.run(lambda: check(plan, record, is_recorded))


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
