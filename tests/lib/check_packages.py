"""The Debian packages that only some tests need. tools/check installs them when it is about to run those tests."""
import shutil

from check_plan import Plan

# For any test of the suite.
BY_SUITE = {
    "http": ["openssl"],
    "guest": ["libsqlite3-mod-spatialite"],
    "packages": ["debootstrap", "lintian", "man-db"],
    "clients": ["libdbd-sqlite3-perl"],
}

# For the tests of the suite "clients" that are not in the smoke list.
HEAVY_CLIENTS = ["ruby", "ruby-sqlite3", "golang-go", "golang-github-mattn-go-sqlite3-dev", "default-jdk-headless",
                 "libxerial-sqlite-jdbc-java", "g++", "make", "python3-django", "python3-sqlalchemy",
                 "python3-gunicorn"]

# For the tests of the wheel and the npm package in the suite "packages".
LANGUAGE_PACKAGES = ["python3-pip", "python3-django", "python3-sqlalchemy", "python3-gunicorn", "python3-mypy", "git",
                     "g++", "make"]

# For the tests of the console in the suite "http", which are not in the smoke list.
BROWSER = ["chromium", "chromium-driver", "python3-selenium"]

# Only on a machine without Node.js, because these packages conflict with other builds of it.
NODE = ["nodejs", "npm", "libnode-dev"]


def needed(plan: Plan) -> list[str]:
    suites = plan.builds.get("normal", [])
    packages = [package for suite in suites for package in BY_SUITE.get(suite, [])]
    if "clients" in suites and plan.runs_whole("normal", "clients"):
        packages += HEAVY_CLIENTS
    if not plan.short and "archive" in suites:
        packages += ["libfaketime", "openssl"]
    if not plan.short and "http" in suites:
        packages += BROWSER
    if "packages" in suites:
        packages += LANGUAGE_PACKAGES
    if "packages" in suites or ("clients" in suites and plan.runs_whole("normal", "clients")):
        if not (shutil.which("node") and shutil.which("npm")):
            packages += NODE
    return packages


def needs_promtool(plan: Plan) -> bool:
    """It is unpacked by tools/dev/fetch-promtool rather than installed."""
    return "http" in plan.builds.get("normal", []) and plan.runs_whole("normal", "http")


def needs_s3_tools(plan: Plan) -> bool:
    """tools/dev/fetch-s3-tools installs them into the build folder."""
    return any("archive" in suites for suites in plan.builds.values())
