"""Asks meson which unit tests and fuzz targets a build has.

A build folder may keep the programs of tests that were renamed or removed, so its contents are not a reliable list.
"""
import json
import os

PREFIXES = {"unit": "test_", "fuzz": "fuzz_"}


def of_suite(build: str, suite: str) -> list[str]:
    """The full paths of the programs of the suite "unit" or "fuzz", in a build folder that is configured."""
    with open(os.path.join(build, "meson-info", "intro-tests.json")) as file:
        return sorted(test["cmd"][0] for test in json.load(file) if f"dust:{suite}" in test["suite"])


def targets(build: str, suites: list[str]) -> list[str]:
    """The ninja targets that the suites need. Empty, which means all, if a suite is not made of such programs."""
    if not suites or any(suite not in PREFIXES for suite in suites):
        return []
    programs = [os.path.relpath(os.path.realpath(program), os.path.realpath(build))
                for suite in suites for program in of_suite(build, suite)]
    return programs + ["tests/autoext"]  # check.py runs it to see whether sanitized programs work on this machine
