"""The builds that tools/check tests: how each is made, and what its tests find in their environment."""
import os
import shutil
import subprocess

from check_tiers import ROOT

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


def shell(function: str, *args: str) -> bool:
    """Calls a function of tools/dev/lib.sh, and returns whether it succeeded."""
    argv = ["bash", "-c", '. tools/dev/lib.sh; "$@"', "bash", function, *args]
    return subprocess.run(argv, cwd=ROOT, stdin=subprocess.DEVNULL).returncode == 0


class Build:
    def __init__(self, name: str) -> None:
        self.name = name
        self.path = ROOT / ("build" if name == "normal" else f"build-{name}")
        self.logs = self.path / "check"
        self.reports = self.logs / "reports"  # of sanitizers and failed assertions, also if the test does not notice
        self.prefix = ["setarch", "-R"] if name in RUNTIMES else []  # some kernels' random addresses break sanitizers

    def clear_logs(self) -> None:
        shutil.rmtree(self.logs, ignore_errors=True)
        (self.logs / "tmp/memory").mkdir(parents=True, exist_ok=True)
        (self.logs / "tmp/package.json").write_text("{}")  # or Node.js would take a test for a part of dust's package
        self.reports.mkdir(exist_ok=True)
        self.reports.chmod(0o1777)  # some tests run dust as another user

    def configure(self) -> bool:
        options = OPTIONS[self.name]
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

    def environment(self) -> dict[str, str]:
        """The release build has the tests' full counts and sizes."""
        return {"DUST_SCALE": "1" if self.name == "normal" else "0.25", **os.environ}

    def python_environment(self) -> dict[str, str]:
        variables = {**self.environment(), "DUST_LIB": str(self.path / "libdust.so"), "PYTHONHASHSEED": "0",
                     "DUST_TMP": str(self.logs / "tmp"), "PYTHONDONTWRITEBYTECODE": "1"}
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
            "LSAN_OPTIONS": f"suppressions={ROOT}/tests/lsan.supp",
            # A member's threads are joined after all exit handlers (ext/member/registry.c), so after TSan has looked.
            "TSAN_OPTIONS": f"report_thread_leaks=0:history_size=4:suppressions={ROOT}/tests/tsan.supp:{log}",
        }
