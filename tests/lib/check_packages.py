"""What only some tests need. tools/check installs it when it is about to run those tests."""
import shutil
import subprocess
from pathlib import Path

from check_plan import Plan

ROOT = Path(__file__).resolve().parents[2]

# For any test of the suite.
BY_SUITE = {
    "http": ["openssl"],
    "guest": ["libsqlite3-mod-spatialite"],
    "packages": ["debootstrap", "lintian", "man-db"],
    "clients": ["libdbd-sqlite3-perl"],
}

# For the tests of the suite "clients" that are not in the smoke list.
HEAVY_CLIENTS = ["ruby", "ruby-sqlite3", "ruby-activerecord", "golang-go", "golang-github-mattn-go-sqlite3-dev",
                 "default-jdk-headless", "libxerial-sqlite-jdbc-java", "g++", "make", "python3-django",
                 "python3-sqlalchemy", "python3-gunicorn"]

# For the tests of the wheel and the npm package in the suite "packages".
LANGUAGE_PACKAGES = ["python3-pip", "python3-django", "python3-sqlalchemy", "python3-gunicorn", "python3-mypy", "git",
                     "g++", "make"]

# For the tests of the console in the suite "http", which are not in the smoke list.
BROWSER = ["chromium", "chromium-driver", "python3-selenium"]

# Only on a machine without Node.js, because these packages conflict with other builds of it.
NODE = ["nodejs", "npm", "libnode-dev"]

# Commands that install more programs, for the tests of a suite that are not in the smoke list.
FETCHED = {
    "http": ["tools/dev/fetch-promtool"],
    "archive": ["tools/dev/fetch-s3-tools"],
    "run": ["tools/dev/fetch-conda", "gitea", "temporal"],
    "clients": ["tools/bench", "--help"],  # it installs PostgreSQL and etcd without leaving them running
}


def _suites(plan: Plan) -> list[str]:
    return sorted({suite for suites in plan.builds.values() for suite in suites})


def needed(plan: Plan) -> list[str]:
    suites = _suites(plan)
    packages = [package for suite in suites for package in BY_SUITE.get(suite, [])]
    if "clients" in suites and plan.runs_whole("normal", "clients"):
        packages += HEAVY_CLIENTS
    if not plan.short and "archive" in suites:
        packages += ["libfaketime", "openssl"]
    if not plan.short and "run" in suites:
        packages += ["git", "iproute2"]
    if not plan.short and "http" in suites:
        packages += BROWSER
    if "packages" in suites:
        packages += LANGUAGE_PACKAGES
    if "packages" in suites or ("clients" in suites and plan.runs_whole("normal", "clients")):
        if not (shutil.which("node") and shutil.which("npm")):
            packages += NODE
    return packages


def fetch(plan: Plan) -> None:
    """If a program cannot be fetched, its tests are skipped, and check_skips.py decides whether that is a failure."""
    for suite in _suites(plan):
        if suite in FETCHED and not plan.short:
            subprocess.run(FETCHED[suite], cwd=ROOT, stdin=subprocess.DEVNULL, stdout=subprocess.DEVNULL)
