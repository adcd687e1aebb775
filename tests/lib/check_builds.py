"""The builds that tools/check tests: how each is made, and what its tests find in their environment."""
import os
import re
import shutil
import subprocess
import urllib.parse
from collections.abc import Sequence
from dataclasses import dataclass, field
from pathlib import Path

from check_results import Result

ROOT = Path(__file__).resolve().parents[2]
CORES = int(os.environ.get("DUST_CHECK_JOBS") or min(len(os.sched_getaffinity(0)), 8))
# -O1 compiles in little more than half the time of -O2. -g1 saves another sixth, and still gives a stack's lines.
WITH_ASSERTIONS = ["-Db_ndebug=false", "-Doptimization=1", "-Ddebug=false", "-Dc_args=-g1"]
SANITIZED = [*WITH_ASSERTIONS, "-Db_lundef=false", "-Dbench=false"]
OPTIONS = {
    "normal": ["-Dwerror=true", "-Dtests=true"],
    "assert": [*WITH_ASSERTIONS, "-Dwerror=true"],
    "cowsql": ["-Db_ndebug=false", "-Doptimization=1", "-Ddebug=false", "-Dbench=false", "-Dwerror=true"],
    "asan": [*SANITIZED, "-Db_sanitize=address,undefined"],
    "tsan": [*SANITIZED, "-Db_sanitize=thread"],
}
RUNTIMES = {"asan": "libasan.so", "tsan": "libtsan.so"}
SANITIZER_SLOW = 4  # DUST_SLOW
SCALE_WITH_ASSERTIONS = 0.25  # DUST_SCALE. The release build has the tests' full counts and sizes.

# Linux shares the processors among sessions first, so a low priority has to be set for the session as well.
LOWER_PRIORITY = "echo 19 2>/dev/null >/proc/self/autogroup; renice -n 19 -p $$ >/dev/null"


def in_background(argv: Sequence[str]) -> list[str]:
    """The command line for work that gets only the processor time that the tests leave."""
    return ["setsid", "--wait", "sh", "-c", LOWER_PRIORITY + '; exec "$@"', "sh", *argv]


def shell(function: str, *args: str) -> bool:
    """Calls a function of tools/dev/lib.sh, and returns whether it succeeded."""
    argv = ["bash", "-c", '. tools/dev/lib.sh; "$@"', "bash", function, *args]
    return subprocess.run(argv, cwd=ROOT, stdin=subprocess.DEVNULL).returncode == 0


@dataclass
class Build:
    name: str
    path: Path
    prefix: list[str] = field(default_factory=list)  # for the command lines of its programs
    is_scaled_down: bool = True  # if it has assertions
    has_old_tests: bool = False  # it is tested with the last release's tests

    @staticmethod
    def named(name: str, has_old_tests: bool = False) -> "Build":
        return Build(name, ROOT / ("build" if name == "normal" else f"build-{name}"), has_old_tests=has_old_tests)

    @property
    def tests_root(self) -> Path:
        """The tree with its Python tests."""
        return self.path / "last-release" if self.has_old_tests else ROOT

    @property
    def scale(self) -> str:
        has_assertions = WITH_ASSERTIONS[0] in OPTIONS[self.name]
        return os.environ.get("DUST_SCALE", str(SCALE_WITH_ASSERTIONS if has_assertions and self.is_scaled_down else 1))

    @property
    def logs(self) -> Path:
        return self.path / "check"

    @property
    def reports(self) -> Path:
        """Sanitizers and failed assertions leave files here, also if the test does not notice them."""
        return self.logs / "reports"

    def clear_logs(self) -> None:
        shutil.rmtree(self.logs, ignore_errors=True)
        self.reports.mkdir(parents=True, exist_ok=True)
        self.reports.chmod(0o1777)  # some tests run dust as another user

    def configure(self) -> bool:
        options = OPTIONS[self.name]
        if self.has_old_tests and not shell("dust_unpack_last_release", str(self.tests_root)):
            return False
        if self.name == "cowsql":
            fetched = subprocess.run([ROOT / "tools/dev/fetch-cowsql"], stdout=subprocess.PIPE, text=True)
            if fetched.returncode != 0:
                return False
            options = [*options, "-Dpkg_config_path=" + fetched.stdout.strip()]
        if self.name == "assert":
            self.path.mkdir(exist_ok=True)
            handler = self.path / "assertion_report.o"
            subprocess.run(["cc", "-c", "-fPIC", "-fvisibility=hidden", "-D_GNU_SOURCE", "-o", handler,
                            f'-DREPORT_FOLDER="{self.reports}"', ROOT / "tests/lib/assertion_report.c"], check=True)
            options = [*options, f"-Dc_link_args={[str(handler)]}"]
        return shell("dust_configure", str(self.path), *options)

    def compile(self, targets: Sequence[str]) -> bool:
        return shell("dust_compile", str(self.path), *targets)

    def find_prefix(self) -> bool:
        """Whether the programs of this build run here. On some kernels, sanitizers need fixed addresses."""
        if self.name not in RUNTIMES:
            return True
        probe = [str(self.path / "tests/autoext"), ":memory:", "SELECT 1"]
        prefixes: list[list[str]] = [[], ["setarch", os.uname().machine, "-R"]]
        for prefix in prefixes:
            self.prefix = prefix
            runs = (subprocess.run(["timeout", "60", *self.prefix, *probe], capture_output=True, text=True,
                                   stdin=subprocess.DEVNULL) for _ in range(5))
            if all(run.stdout == "1\nok\n" for run in runs):
                return True
        return False

    def program_environment(self) -> dict[str, str]:
        """A unit test is a whole program, so its reports go to its output, and leaks count."""
        return {
            "CMOCKA_MESSAGE_OUTPUT": "TAP",
            "DUST_SCALE": self.scale,
            "ASAN_OPTIONS": "exitcode=66",
            "UBSAN_OPTIONS": "print_stacktrace=1:halt_on_error=1:exitcode=66",
            "LSAN_OPTIONS": f"suppressions={ROOT}/tests/lsan.supp",
            "TSAN_OPTIONS": f"exitcode=66:second_deadlock_stack=1:history_size=4:suppressions={ROOT}/tests/tsan.supp",
        }

    def python_environment(self) -> dict[str, str]:
        variables = {"DUST_LIB": str(self.path / "libdust.so"), "DUST_TMP": str(self.logs / "tmp"),
                     "DUST_SCALE": self.scale, "PYTHONHASHSEED": "0", "PYTHONDONTWRITEBYTECODE": "1"}
        if self.name not in RUNTIMES:
            return variables
        runtime = subprocess.check_output(["gcc", "-print-file-name=" + RUNTIMES[self.name]], text=True)
        log = f"handle_abort=1:log_path={self.reports}/sanitizer"
        return {
            **variables,
            "DUST_PRELOAD": os.path.realpath(runtime.strip()),
            "DUST_SLOW": str(SANITIZER_SLOW * float(os.environ.get("DUST_SLOW", 1))),
            # The host program's leaks are not dust's. `dust run` puts its own library before the sanitizer's, which is
            # harmless because it has no malloc.
            "ASAN_OPTIONS": f"detect_leaks=0:abort_on_error=0:verify_asan_link_order=0:exitcode=66:{log}",
            "UBSAN_OPTIONS": f"print_stacktrace=1:{log}",
            "LSAN_OPTIONS": self.program_environment()["LSAN_OPTIONS"],
            # A member's threads are joined after all exit handlers (ext/member/registry.c), so after TSan has looked.
            "TSAN_OPTIONS": f"{self.program_environment()['TSAN_OPTIONS']}:report_thread_leaks=0:{log}",
        }

    def reported(self) -> list[Result]:
        """A failure for each report of a sanitizer or of an assertion."""
        results = []
        for path in sorted(self.reports.iterdir()):
            if text := path.read_text(errors="replace"):
                summary = re.search(r"^SUMMARY: (.*)", text, re.M)
                test = re.search(r" failed in (tests/.*?)(@[\w-]+)? \(\w+\)$", text, re.M) or re.match(
                    r"(tests/.*)\.\d+$", urllib.parse.unquote(path.name))
                results.append(Result(self.name, test[1] if test else "", output=text[:8000],
                                      failures=[summary[1] if summary else text.strip().partition("\n")[0]]))
        return results
