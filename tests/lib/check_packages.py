"""The Debian packages that only some tests need. tools/check installs them when it is about to run those tests."""
from check_plan import Plan

# For any test of the suite.
BY_SUITE = {
    "guest": ["libsqlite3-mod-spatialite"],
}


def needed(plan: Plan) -> list[str]:
    return [package for suite in plan.builds.get("normal", []) for package in BY_SUITE.get(suite, [])]
