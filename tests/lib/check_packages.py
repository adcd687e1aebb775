"""What only some tests need. tools/check installs it when it is about to run those tests."""
import subprocess

from check_builds import ROOT
from check_plan import Plan
from check_results import say

FETCH_LIMIT_SECONDS = 900  # for each command

# For any test of the suite.
BY_SUITE = {
    "http": ["openssl"],
    "guest": ["libsqlite3-mod-spatialite"],
    "packages": ["debootstrap", "systemd-container", "lintian", "man-db", "qemu-user"],
    "clients": ["libdbd-sqlite3-perl"],
    "changes": ["e2fsprogs"],
    "cluster": ["e2fsprogs"],
    "deploy": ["ca-certificates"],
    "faults": ["python3-dev"],
    "run": ["busybox-static", "rsync", "restic", "strace", "xz-utils", "zstd"],
}

# For the tests of the suite "clients" that are not in the smoke list.
HEAVY_CLIENTS = ["ruby", "ruby-sqlite3", "ruby-activerecord", "golang-go", "golang-github-mattn-go-sqlite3-dev",
                 "default-jdk-headless", "libxerial-sqlite-jdbc-java", "python3-django",
                 "python3-sqlalchemy", "python3-aiosqlite", "python3-greenlet", "python3-gunicorn", "uwsgi-core",
                 "uwsgi-plugin-python3", "curl", "iproute2"]

# For the tests of the wheel and the npm package in the suite "packages".
LANGUAGE_PACKAGES = ["python3-pip", "python3-django", "python3-sqlalchemy", "python3-gunicorn", "python3-mypy", "git"]

# For tests/packages/test_containers.py and test_compose.py.
CONTAINERS = ["podman", "podman-compose", "runc", "netavark", "aardvark-dns", "iptables", "iproute2", "busybox-static",
              "ca-certificates"]

# For tests/packages/test_arm_kernel.py.
ARM_MACHINE = ["qemu-system-arm", "cpio", "e2fsprogs", "iproute2", "debian-archive-keyring"]

# For the tests of the console and of EventSource, which are not in the smoke list.
BROWSER = ["chromium", "chromium-driver", "python3-selenium"]

# For tests/run/test_applications.py.
RAILS = ["puma", "ruby-activerecord", "ruby-railties", "ruby-sqlite3"]

# For tests/run/test_roundcube.py. They bring Apache's programs, but not its service.
ROUNDCUBE = ["roundcube-sqlite3", "roundcube-core", "libapache2-mod-php", "dbconfig-no-thanks"]

# The suites that run Node.js or npm, outside the short tier.
NODE = {"sql", "faults", "run", "changes", "clients", "packages"}

# The suites that use the old and the current SQLite, outside the short tier.
STATIC_SQLITE = {"sql", "faults", "run"}

# The suites that upgrade from the last release. A test would build it too, but others would wait for it.
OLD_RELEASES = {"run", "deploy"}

# The suite "packages" runs these again, in tests/packages/test_static.py.
WITH_STATIC_COMMAND = {"command", "run", "http", "archive"}

# Commands that install more programs, for the tests of a suite that are not in the smoke list.
FETCHED = {
    "http": ["tools/dev/fetch-promtool"],
    "archive": ["tools/dev/fetch-s3-tools"],
    "run": ["tools/dev/fetch-conda", "gitea", "syncthing"],
    "packages": ["tools/dev/fetch-conda", "gitea"],
    "deploy": ["tools/dev/install-haproxy"],
    "clients": ["tools/bench", "--help"],  # it installs PostgreSQL, Gitea and etcd without leaving them running
}

# For the applications in the suite "run" that only tests with the mark "quiet" use.
FETCHED_FOR_QUIET = [["tools/dev/fetch-conda", "temporal"], ["tools/dev/install-mailman"],
                     ["tools/dev/install-orthanc"]]


def _suites(plan: Plan) -> list[str]:
    named = {suite for suites in plan.builds.values() for suite in suites}
    return sorted(named | (WITH_STATIC_COMMAND if "packages" in named else set()))


def _needs_static_sqlite(plan: Plan) -> bool:
    return plan.tier != "short" and not STATIC_SQLITE.isdisjoint(_suites(plan))


def _has_quiet_applications(plan: Plan) -> bool:
    return plan.tier not in ("short", "rest") and "run" in _suites(plan)


def needed(plan: Plan) -> list[str]:
    suites, is_whole = _suites(plan), plan.tier != "short"
    packages = [package for suite in suites for package in BY_SUITE.get(suite, [])]
    if "clients" in suites and is_whole:
        packages += HEAVY_CLIENTS
    if is_whole and "archive" in suites:
        packages += ["iproute2", "libfaketime", "openssl", "xz-utils"]
    if is_whole and "run" in suites:
        packages += ["curl", "git", "iproute2", "jq", "python3-pyqt5.qtsql", "libqt5sql5-sqlite", "s6"]
    if _has_quiet_applications(plan):
        packages += RAILS + ROUNDCUBE
    if is_whole and ("http" in suites or "changes" in suites):
        packages += BROWSER
    if "packages" in suites:
        packages += LANGUAGE_PACKAGES + CONTAINERS + ARM_MACHINE
        packages += ["musl-tools", "strace", "tcl"]  # for tests/packages/test_static.py and test_musl.py
    if _needs_static_sqlite(plan):
        packages += ["python3-dev"]
    return packages


def fetch_commands(plan: Plan) -> list[list[str]]:
    if plan.tier == "short":
        return []
    suites = _suites(plan)
    commands = [FETCHED[suite] for suite in suites if suite in FETCHED]
    if "run" in suites:
        commands.append(["tools/dev/install-mediawiki"])
    if _has_quiet_applications(plan):
        commands += FETCHED_FOR_QUIET
    if not NODE.isdisjoint(suites):
        commands.append(["tools/dev/fetch-conda", "node"])
    if _needs_static_sqlite(plan):  # its tests fail without it
        commands.append(["tools/dev/fetch-sqlite", "old", "current"])
    if not OLD_RELEASES.isdisjoint(suites):
        commands.append(["/usr/bin/python3", "-B", "tests/lib/old_release.py"])
    return commands


def fetch(plan: Plan) -> None:
    """If a program cannot be fetched, its tests are skipped, and check_skips.py decides whether that is a failure."""
    for command in fetch_commands(plan):
        say(" ".join(command))
        try:
            subprocess.run(command, cwd=ROOT, stdin=subprocess.DEVNULL, stdout=subprocess.DEVNULL,
                           timeout=FETCH_LIMIT_SECONDS)
        except subprocess.TimeoutExpired:
            say(f"{' '.join(command)}: stopped after {FETCH_LIMIT_SECONDS} s")
