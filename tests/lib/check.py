"""Runs the tests of all suites, on up to three builds; called by tools/check, which installs what they need.

The arguments and the tiers are in check_plan.py. Each unit program and each Python file is one run, with a time
limit and a log of its own in BUILD/check/. What fails is printed, and named again at the end, as is every skipped test.
A skip that check_skips.py does not accept is a failure. The last line is the sum: N passed, N failed, N skipped.
"""
import contextlib
import functools
import glob
import os
import re
import shutil
import signal
import subprocess
import sys
import threading
import time
import xml.etree.ElementTree

import check_background
import check_debian13
import check_lint
import check_packages
import check_plan
import check_programs
import check_queue
import check_record
import check_skips
import fresh_root

ROOT = os.path.dirname(os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
PYTHON = "/usr/bin/python3"
CORES = os.cpu_count() or 1
SUITES = ["unit", "fuzz", "sim", "sql", "cluster", "attach", "command", "run", "http", "archive", "changes", "guest",
          "deploy", "clients", "docs", "crash", "nth", "faults", "tools", "packages"]

SANITIZED = {"cluster": "sanitize", "attach": "sanitize", "run": "sanitize", "faults": "sanitize"}

# san: what meson is told. suites: those that run. select: which Python tests (pytest -m). slow, scale: DUST_SLOW,
# DUST_SCALE.
BUILDS = {
    "normal": {"dir": "build", "options": ["-Dwerror=true", "-Dtests=true"], "suites": SUITES, "slow": 1, "scale": 1},
    "asan": {
        "dir": "build-asan",
        "options": ["-Db_sanitize=address,undefined", "-Db_lundef=false", "-Db_ndebug=false", "-Dbench=false",
                    "-Doptimization=1"],  # it compiles in little more than half the time of -O2
        "suites": ["unit", "fuzz", "sql", "cluster", "attach", "run", "http", "archive", "changes", "faults"],
        "select": SANITIZED, "slow": 4, "scale": 0.25, "preload": "libasan.so",
    },
    "tsan": {
        "dir": "build-tsan",
        "options": ["-Db_sanitize=thread", "-Db_lundef=false", "-Db_ndebug=false", "-Dbench=false", "-Doptimization=1"],
        "suites": ["unit", "fuzz", "cluster", "attach", "faults"], "select": SANITIZED, "slow": 4, "scale": 0.25,
        "preload": "libtsan.so",
    },
}
LIMIT = {  # seconds, one run. The simulations get only the processor time that the other runs leave.
    "unit": 900, "fuzz": 300, "sim": 4 * 3600, "sql": 600, "cluster": 1200, "attach": 900, "command": 600, "crash": 900, "nth": 1800,
    "faults": 1200, "http": 1200, "archive": 1800, "guest": 900, "deploy": 1200, "clients": 1800, "docs": 900, "tools": 600,
    "run": 1800, "changes": 1800, "packages": 3 * 3600,
}
# These load the machine or need it quiet, so they run last, and no more of them at once than there are cores.
LAST = {("attach", "attach"), ("attach", "rough"), ("cluster", "slow"), ("faults", "faults"), ("packages", "all"),
        ("run", "view_in_turn")}
LONG = {  # begun first, so that all cores have work to the end
    ("unit", "checkpoint"), ("nth", "nth"), ("crash", "commits"), ("clients", "node"), ("cluster", "kill"), ("http", "console"),
    ("archive", "worst_days"), ("archive", "uploaders"), ("archive", "outages"), ("changes", "decoder"),
    ("run", "applications"), ("sql", "through_view"), ("cluster", "disk"), ("cluster", "reader"), ("cluster", "reads"),
}
MUTATIONS = 20000  # of the corpus of a fuzz target

started = time.monotonic()
say_lock = threading.Lock()
total = {"passed": 0, "failed": 0, "skipped": 0}
failures = []  # a line or more of each run that had any
skips = []  # a line for each test that this machine cannot run
steps = []  # a line for each step, with its time
record = check_record.Record([])


def say(text):
    with say_lock:
        print("[%4d s] %s" % (time.monotonic() - started, text), flush=True)


@contextlib.contextmanager
def step(name):
    begun = time.monotonic()
    yield
    steps.append("%5d s  %s (from %d s)" % (time.monotonic() - begun, name, begun - started))


def add(counts):
    with say_lock:
        for k, n in counts.items():
            total[k] += n


def judge(build, place, found):
    """Count the skipped tests, and keep a line for each. Returns how many of them count as failed."""
    explained, unexplained = check_skips.judge(build, place, found)
    add({"skipped": len(explained), "failed": len(unexplained)})
    skips.extend(explained)
    failures.extend(unexplained)
    return len(unexplained)


class Run:
    """One program to run: what it is called, how it is started, how its results are counted."""

    def __init__(self, build, suite, name, argv, env, file=None):
        self.build, self.suite, self.name, self.argv, self.env = build, suite, name, argv, env
        self.file = file  # of Python tests
        self.base = os.path.join(build["path"], "check", suite + "-" + name)
        self.log = self.base + ".log"

    def __call__(self):
        limit = LIMIT[self.suite] * (2 if self.build.get("preload") else 1)
        env = dict(os.environ, **self.env)
        t = time.monotonic()
        late = False
        with open(self.log, "w") as f:
            p = subprocess.Popen(self.build["prefix"] + self.argv, stdin=subprocess.DEVNULL, stdout=f,
                                 stderr=subprocess.STDOUT, cwd=ROOT, env=env, start_new_session=True)
            if self.suite == "sim":
                check_background.lower_session(p.pid)
            try:
                p.wait(limit)
            except subprocess.TimeoutExpired:
                late = True
                os.killpg(p.pid, signal.SIGKILL)
                p.wait()
        try:
            os.killpg(p.pid, signal.SIGKILL)  # what it may have left behind
        except ProcessLookupError:
            pass
        with open(self.log, errors="replace") as f:
            text = f.read()
        passed, failed, skipped = self.count(text, p.returncode)
        why = []
        if late:
            why.append("stopped after %d s" % limit)
        elif p.returncode < 0:
            why.append("killed by signal %d" % -p.returncode)
        reports = [r for r in glob.glob(glob.escape(self.base) + ".san.*") if os.path.getsize(r) > 0]
        if reports:
            why.append("%d sanitizer reports" % len(reports))
            failed += len(reports)
        if failed == 0 and (late or p.returncode not in (0, 77)):
            failed = 1
        if passed + failed + skipped == 0:
            if p.returncode == 77:
                skipped = 1
            elif self.suite in ("unit", "fuzz", "sim"):
                failed = 1
                why.append("it ran no test")
        add({"passed": passed, "failed": failed})
        found = check_skips.in_tap(text) if self.suite in ("unit", "fuzz") else check_skips.in_junit(self.base + ".xml")
        found += [check_skips.Skip("", "")] * (skipped - len(found))  # such as by exit status 77
        unexplained = judge(self.build["name"], "%s %s %s" % (self.build["name"], self.suite, self.name), found)
        if failed or unexplained:
            is_named = self.file is not None and not why and not unexplained
            record.runs["%s %s %s" % (self.build["name"], self.suite, self.name)] = (
                check_record.failed_tests(self.base + ".xml", self.file) if is_named else [])
        if passed + failed + skipped == 0:
            return
        say("%-6s %-7s %-22s %4d passed%s%s  (%.0f s)%s" % (
            self.build["name"], self.suite, self.name, passed, ", %d FAILED" % failed if failed else "",
            ", %d skipped" % skipped if skipped else "", time.monotonic() - t,
            "".join("  " + w for w in why + ["FAILED: unexplained skips"] * bool(unexplained))))
        if failed:
            names = re.findall(r"^(?:FAILED|ERROR|not ok) .*", text, re.M)
            for r in reports:
                with open(r, errors="replace") as f:
                    names += re.findall(r"^SUMMARY: .*", f.read(), re.M)
            with say_lock:
                failures.extend("%s %s %s: %s" % (self.build["name"], self.suite, self.name, n[:300])
                                for n in names or why or ["exit status %d" % p.returncode])
                print("    ---- %s, the end of it:" % os.path.relpath(self.log, ROOT))
                for line in text.splitlines()[-120:]:
                    print("    " + line)
                for r in reports[:3]:
                    print("    ---- %s:" % os.path.relpath(r, ROOT))
                    with open(r, errors="replace") as f:
                        for line in f.read().splitlines()[:60]:
                            print("    " + line)
                sys.stdout.flush()

    def count(self, text, status):
        if self.suite in ("unit", "fuzz"):  # cmocka's TAP, and that of fuzz/replay.c
            skipped = len(re.findall(r"^(?:not )?ok\b.*# SKIP", text, re.M))  # cmocka says "not ok N # SKIP"
            passed = len(re.findall(r"^ok\b(?!.*# SKIP)", text, re.M))
            failed = len(re.findall(r"^not ok\b(?!.*# SKIP)", text, re.M))
            planned = sum(int(n) for n in re.findall(r"^1\.\.(\d+)", text, re.M))
            if status not in (0, 77) and passed + failed + skipped < planned:
                failed = planned - passed - skipped
            return passed, failed, skipped
        if self.suite == "sim" and not {"--ci", "--soak"} & set(self.argv):  # all its seeds or points count as one test
            return (1, 0, 0) if status == 0 and re.search(r"^[1-9]\d* (seeds|power losses)\b", text, re.M) else (0, 1, 0)
        if self.suite == "sim":
            m = re.findall(r"^(\d+) passed, (\d+) failed, (\d+) skipped", text, re.M)
            return tuple(int(x) for x in m[-1]) if m else (0, 1, 0)
        try:
            suite = xml.etree.ElementTree.parse(self.base + ".xml").getroot().find("testsuite")
        except (OSError, xml.etree.ElementTree.ParseError):
            return (0, 0, 0) if status == 5 else (0, 1, 0)
        n = {k: int(suite.get(k)) for k in ("tests", "failures", "errors", "skipped")}
        bad = n["failures"] + n["errors"]
        return n["tests"] - bad - n["skipped"], bad, n["skipped"]


def runtime_of(name):
    """The full path of gcc's sanitizer runtime."""
    p = subprocess.run(["gcc", "-print-file-name=" + name], capture_output=True, text=True)
    path = p.stdout.strip()
    return os.path.realpath(path) if os.path.isabs(path) else None


def sanitizer_env(build, base):
    """Reports go to files beside the run's log, and end nothing by themselves in a guest's process."""
    tests = os.path.join(ROOT, "tests")
    log = "handle_abort=1:log_path=%s.san" % base  # a failed assertion is a report, even if the test misses it
    host = build.get("preload") == "libasan.so"
    return {
        # Memory that the host program leaks is not our matter.
        # `dust run` puts its own library before the sanitizer's, which is harmless: it has no malloc.
        "ASAN_OPTIONS": "detect_leaks=0:abort_on_error=0:verify_asan_link_order=0:exitcode=66:%s" % log if host else "",
        "UBSAN_OPTIONS": "print_stacktrace=1:%s" % log,
        "LSAN_OPTIONS": "suppressions=%s/lsan.supp" % tests,
        "TSAN_OPTIONS": "exitcode=66:second_deadlock_stack=1:history_size=4:suppressions=%s/tsan.supp:%s" % (tests, log),
    }


def runs_of(build, suites, plan):
    path = build["path"]
    sanitized = "preload" in build
    for suite in suites:
        if suite in ("unit", "fuzz"):
            prefix = check_programs.PREFIXES[suite]
            for exe in check_programs.of_suite(path, suite):
                name = os.path.basename(exe)[len(prefix):]
                base = os.path.join(path, "check", suite + "-" + name)
                env = {"CMOCKA_MESSAGE_OUTPUT": "TAP"}
                if sanitized:
                    # A unit test is a whole program: its reports go to its log, and leaks count.
                    env.update(sanitizer_env(build, base))
                    env["ASAN_OPTIONS"] = "exitcode=66"
                    env["UBSAN_OPTIONS"] = "print_stacktrace=1:halt_on_error=1:exitcode=66"
                argv = [exe]
                if suite == "fuzz":
                    argv += [os.path.join(ROOT, "tests", "fuzz", "corpus", name), "--mutations", str(MUTATIONS),
                             "--keep", base + ".input"]
                yield Run(build, suite, name, argv, env)
        elif suite == "sim" and plan.short:
            for name, command in check_plan.SHORT_SIMULATIONS.items():
                program, *args = command.split()
                yield Run(build, suite, name, [os.path.join(path, "tests", program), *args, "--jobs", str(min(CORES, 8))], {})
        elif suite == "sim":
            for name in ("guard", "node"):
                length = "--soak" if plan.soak and name == "node" else "--ci"
                yield Run(build, suite, name, [os.path.join(path, "tests", name + "_sim"), length], {})
        else:
            if plan.runs_whole(build["name"], suite):
                files = {f: [f] for f in sorted(glob.glob(os.path.join(ROOT, "tests", suite, "test_*.py")))}
            else:  # pytest fails if one of these files or tests does not exist
                files = {f: ids for f, ids in plan.smoke.items() if os.path.dirname(f) == "tests/" + suite}
            if suite == "packages":  # one run, because its files share the packages, which take minutes to build
                files = {"test_all.py": list(files)}
            for f, tests in files.items():
                name = os.path.basename(f)[5:-3]
                base = os.path.join(path, "check", suite + "-" + name)
                tests = (plan.only or {}).get("%s %s %s" % (build["name"], suite, name)) or tests
                argv = [PYTHON, "-B", "-m", "pytest", "-q", "--tb=short", "-rfEsx", "-p", "no:cacheprovider",
                        "--durations=5", "--junitxml=" + base + ".xml", *tests]
                select = build.get("select", {}).get(suite)
                if select and "mark." + select not in open(f).read():
                    continue
                if select:
                    argv += ["-m", select]
                env = {
                    "DUST_LIB": os.path.join(path, "libdust.so"),
                    "DUST_AUTOEXT": os.path.join(path, "tests", "autoext"),
                    "CRASH_RECORD": os.path.join(path, "tests", "librecord.so"),
                    "NTH_LIBRARY": os.path.join(path, "tests", "libnth.so"),
                    "DUST_SLOW": str(build["slow"] * float(os.environ.get("DUST_SLOW", 1))),
                    "DUST_SCALE": os.environ.get("DUST_SCALE", str(build["scale"])),
                    "DUST_TMP": os.path.join(path, "check", "tmp"),
                }
                if sanitized:
                    env.update(sanitizer_env(build, base))
                    env["DUST_PRELOAD"] = build["runtime"]
                    # A member is stopped, and its threads joined, when all exit handlers have run (ext/member/registry.c): TSan
                    # has looked for them by then.
                    env["TSAN_OPTIONS"] += ":report_thread_leaks=0"
                yield Run(build, suite, name, argv, env, f)


def attempt(run):
    try:
        run()
    except Exception as e:
        fail("%s %s: %r" % (run.suite, run.name, e))


def run_all(name, runs, most):
    with step(name):
        check_queue.run((functools.partial(attempt, r) for r in runs), CORES, most)


def fail(text):
    """Count a failure that is not the result of a run."""
    say(text)
    add({"failed": 1})
    failures.append(text)
    record.is_partial = True


def shell(function, *args):
    """Call a function of tools/dev/lib.sh; whether it succeeded."""
    argv = ["bash", "-c", '. tools/dev/lib.sh; "$@"', "bash", function, *args]
    return subprocess.run(argv, cwd=ROOT, stdin=subprocess.DEVNULL).returncode == 0


def lint(plan):
    say("lint")
    with step("lint"):
        counts, failed, skipped = check_lint.run(ROOT, plan.lint_files)
    add(counts)
    failures.extend("lint " + name for name in failed)
    record.lint = bool(judge("normal", "lint", skipped) or failed)


def debian13():
    if reason := fresh_root.obstacle():
        judge("normal", "debian13", [check_skips.Skip("", reason)])
        return
    with step("debian13"):
        result = check_debian13.run(ROOT, say)
    record.debian13 = result.counts["failed"] != 0
    add(result.counts)
    failures.extend("debian13 " + line for line in result.failures)
    skips.extend("debian13 " + line for line in result.skips)


def make(build, suites):
    path = build["path"]
    say("%s: building in %s/" % (build["name"], build["dir"]))
    with step(build["name"] + ": build"):
        is_built = (shell("dust_configure", path, *build["options"]) and
                    shell("dust_compile", path, *check_programs.targets(path, suites)))
    if not is_built:
        fail("%s: does not build (%s/build.log)" % (build["name"], build["dir"]))
        return False
    check = os.path.join(path, "check")
    shutil.rmtree(check, ignore_errors=True)
    os.makedirs(os.path.join(check, "tmp"))
    return True


def usable(build):
    """Whether programs of this build run here; sets the prefix they need (no address randomisation, for some kernels)."""
    build["prefix"] = []
    if "preload" not in build:
        return True
    build["runtime"] = runtime_of(build["preload"])
    probe = [os.path.join(build["path"], "tests", "autoext"), ":memory:", "SELECT 1"]
    for prefix in ([], ["setarch", os.uname().machine, "-R"]):
        ok = True
        for _ in range(5):
            try:
                p = subprocess.run(prefix + probe, capture_output=True, text=True, stdin=subprocess.DEVNULL, timeout=60)
                ok = ok and p.stdout == "1\nok\n"
                said = p.stderr.strip()[-300:]
            except (OSError, subprocess.TimeoutExpired) as e:
                ok, said = False, str(e)
            if not ok:
                break
        if ok:
            build["prefix"] = prefix
            return build["runtime"] is not None
    say("%s: %s: %s" % (build["name"], check_skips.BUILD_DOES_NOT_RUN, said))
    return False


def make_plan(args, available):
    """Also notes in the record which check this is."""
    last = check_record.load(ROOT) if args == ["failed"] else None
    if args == ["failed"] and last is None:
        raise check_plan.UsageError("no check has run in this tree yet")
    record.args = last.args if last else args
    plan = check_plan.parse(record.args, available)
    if last:
        plan.narrow_to(last)
    return plan


def main(args):
    available = {name: build["suites"] for name, build in BUILDS.items()}
    if "--help" in args or "-h" in args:
        print(check_plan.usage(available))
        return 0
    try:
        plan = make_plan(args, available)
        runs_tests = bool(plan.builds) or (plan.debian13 and not fresh_root.obstacle()) or args == ["failed"]
        if runs_tests:
            check_record.lock(ROOT)
    except check_plan.UsageError as e:
        print("tools/check: %s\n%s" % (e, check_plan.usage(available)), file=sys.stderr)
        return 2
    except check_record.Busy as e:
        print("tools/check: %s" % e, file=sys.stderr)
        return 2
    if runs_tests and args != ["failed"]:
        check_record.Record(args, is_partial=True).save(ROOT)
    with step("packages and downloads"):
        packages = check_packages.needed(plan)
        if packages and not shell("dust_install", *packages):
            fail("cannot install the packages that the tests need: " + " ".join(packages))
        check_packages.fetch(plan)
    builds = {name: dict(BUILDS[name], name=name, path=os.path.join(ROOT, BUILDS[name]["dir"])) for name in plan.builds}
    background = check_background.worker()
    waiting = []  # for jobs in the background
    if plan.lint and "normal" not in builds:
        if not plan.lint_files:  # the step "calls" compiles what it needs
            shell("dust_configure", os.path.join(ROOT, BUILDS["normal"]["dir"]), *BUILDS["normal"]["options"])
        lint(plan)
    later = {}  # the builds after the first
    last = []

    def runs_in_order():
        """Those of a build follow as soon as it is ready, while the runs of the one before it end."""
        for name, suites in plan.builds.items():
            build = builds[name]
            built = later[name].result() if name in later else make(build, suites)
            if not later:
                later.update({n: background.submit(make, b, plan.builds[n]) for n, b in builds.items() if n != name})
            if plan.lint and name == "normal":  # after the build, whose object files it reads
                waiting.append(background.submit(lint, plan))
            if not built:
                continue
            if not usable(build):
                judge(name, name, [check_skips.Skip("", check_skips.BUILD_DOES_NOT_RUN)])
                continue
            runs = [r for r in runs_of(build, suites, plan) if not plan.leaves_out(name, r.suite, r.name)]
            for suite in suites:
                if not any(r.suite == suite for r in runs):
                    fail("%s %s: no tests were found" % (name, suite))
            if "sim" in suites:  # each of the simulations can use all cores by itself
                waiting.append(background.submit(run_all, "simulations", [r for r in runs if r.suite == "sim"], 1))
            last.extend(r for r in runs if (r.suite, r.name) in LAST)
            # The programs that only compute come after the tests that wait, and fill the time that those leave.
            yield from sorted((r for r in runs if r.suite != "sim" and (r.suite, r.name) not in LAST),
                              key=lambda r: ((r.suite, r.name) not in LONG, r.suite in check_programs.PREFIXES))

    most = int(os.environ.get("DUST_CHECK_JOBS", 4 * CORES))
    if plan.builds:
        run_all("tests", runs_in_order(), most)
    if last:
        run_all("tests that need a quiet machine", last, min(most, CORES))
    for job in waiting:
        job.result()
    for build in builds.values():
        shutil.rmtree(os.path.join(build["path"], "check", "tmp"), ignore_errors=True)
    if plan.debian13:  # last, because the normal build empties the folder of its logs
        debian13()
    if runs_tests:
        record.save(ROOT)
    say("the time of each step; the builds, the lint and the simulations overlap with the tests:\n" + "\n".join(steps))
    say("done")
    for line in skips:
        print("SKIPPED: " + line)
    for line in failures:
        print("FAILED: " + line)
    print("%(passed)d passed, %(failed)d failed, %(skipped)d skipped" % total, flush=True)
    return 1 if total["failed"] else 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
