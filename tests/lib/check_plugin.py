"""The pytest plugin of all suites. It gives each test one tier, orders and groups the tests for pytest-xdist, and
adds to the report whether a test has only missed a bound on time."""
# The decorator of pytest's hooks has no type annotations in Debian 12, and neither has cluster.py.
# mypy: allow-untyped-decorators, allow-untyped-calls
import contextlib
import gc
import os
import random
import re
import signal
import subprocess
import zlib
from collections.abc import Generator
from typing import Any

import pytest

import cluster
import seeds
from deadline import TooSlow

TIERS = ["short", "rest", "second", "soak"]
TIER_OF_SUITE = {"docs": "short", "packages": "soak",
                 **dict.fromkeys(["changes", "clients", "deploy", "faults", "http", "nth", "tools"], "second")}
WHOLLY_SANITIZED = ["sql", "http", "archive", "changes"]

CRASH_SIGNALS = {signal.SIGABRT, signal.SIGBUS, signal.SIGFPE, signal.SIGILL, signal.SIGSEGV, signal.SIGSYS}
CRASH_TEXT = re.compile(r"Assertion .* failed|Sanitizer|Segmentation fault|Bus error|Aborted|SIG(ABRT|BUS|FPE|ILL|SEGV)"
                        r"|signal (4|6|7|8|11)\b")
GIVEN = dict(os.environ)


def pytest_configure(config: pytest.Config) -> None:
    if hasattr(config, "workerinput"):
        # Linux shares the processors equally among sessions, so a test with many threads does not starve the others.
        os.setsid()


def tier_of(item: Any) -> str:
    """The closest marker decides. One with arguments is only for those cases."""
    is_imported = item.function.__module__ != item.module.__name__
    for mark in (item.parent if is_imported else item).iter_markers():
        if mark.name in TIERS and (not mark.args or item.callspec.id in mark.args):
            return str(mark.name)
    return TIER_OF_SUITE.get(item.path.parent.name, "second" if item.get_closest_marker("quiet") else "rest")


def group_of(item: Any) -> str:
    """Tests that share a costly fixture have the same group, and run in one worker. Empty for all others."""
    if item.path.parent.name == "packages":
        return "packages"
    shared = [name for name, fixtures in item._fixtureinfo.name2fixturedefs.items() if fixtures[-1].scope == "module"]
    indices = item.callspec.indices if hasattr(item, "callspec") else {}
    return "-".join([item.path.stem, *(str(indices[name]) for name in shared if name in indices)]) if shared else ""


@pytest.hookimpl(tryfirst=True)
def pytest_collection_modifyitems(config: pytest.Config, items: list[Any]) -> None:
    for item, tier in [(item, tier_of(item)) for item in items]:
        for node in item.listchain():
            node.own_markers = [mark for mark in node.own_markers if mark.name not in TIERS]
        item.add_marker(tier)
        if item.path.parent.name in WHOLLY_SANITIZED:
            item.add_marker("sanitize")
        item.plain_id, item.group = item.nodeid, group_of(item)  # pytest-xdist appends the group to the node id
        if item.group:
            item.add_marker(pytest.mark.xdist_group(item.group))

    # What takes long begins first. The rest is mixed, in a fixed way, so that tests that compute run beside tests that
    # wait. Members that get no processor lose their leadership.
    if hasattr(config, "workerinput"):
        items.sort(key=lambda item: (not item.group, not item.group and not item.get_closest_marker("long"),
                                     zlib.crc32((item.group or item.nodeid).encode())))


def is_missed_bound(error: BaseException | None) -> bool:
    """A bound that is missed while another failure is being handled does not count."""
    return isinstance(error, TooSlow) and (error.__context__ is None or is_missed_bound(error.__context__))


def has_crashed(report: pytest.TestReport) -> bool:
    """Whether a child process has, or the test's output says that another one has. The delay is then a symptom."""
    statuses = [child.poll() or 0 for child in gc.get_objects() if type(child) is subprocess.Popen]
    if any(-status in CRASH_SIGNALS or status - 128 in CRASH_SIGNALS for status in statuses):
        return True
    return any(CRASH_TEXT.search(text) for text in [report.longreprtext, *(text for _, text in report.sections)])


def set_variables(item: Any) -> None:
    function = re.sub("/|::", "-", item.plain_id.partition("[")[0])  # the sanitizers give "%" and ":" a meaning
    for name in {"ASAN_OPTIONS", "UBSAN_OPTIONS", "TSAN_OPTIONS"} & set(GIVEN):  # a report is named after its test
        os.environ[name] = GIVEN[name].replace("/reports/sanitizer", f"/reports/{function}")
    if "DUST_TMPFS" in GIVEN:  # the short tier uses the disk, so that CI also tests on a real file system
        needs_disk = item.get_closest_marker("disk") or item.get_closest_marker("short")
        os.environ["DUST_TMP"] = GIVEN["DUST_TMP" if needs_disk else "DUST_TMPFS"]


def kill_leftovers() -> None:
    """The processes of this worker's session, which would load the machine during all later tests."""
    for pid in [int(name) for name in os.listdir("/proc") if name.isdigit()]:
        with contextlib.suppress(OSError):
            if pid != os.getpid() and os.getsid(pid) == os.getpid():
                os.kill(pid, signal.SIGKILL)


@pytest.hookimpl(hookwrapper=True)
def pytest_runtest_protocol(item: Any, nextitem: Any) -> Generator[None, None, None]:
    item.errors_were_bounds = []
    item.user_properties.append(("id", item.plain_id))
    random.seed(item.plain_id)
    seeds.was_drawn = False
    set_variables(item)
    yield
    stays_in_file = nextitem is not None and nextitem.path == item.path
    keeps_fixtures = stays_in_file and any(other.group for other in item.session.items if other.path == item.path)
    if hasattr(item.config, "workerinput") and not keeps_fixtures:
        kill_leftovers()
        cluster.release_ports()


@pytest.hookimpl(hookwrapper=True, tryfirst=True)
def pytest_runtest_makereport(item: Any, call: pytest.CallInfo[None]) -> Generator[None, Any, None]:
    report = (yield).get_result()
    if report.failed:
        error = call.excinfo.value if call.excinfo else None
        item.errors_were_bounds.append(is_missed_bound(error) and not has_crashed(report))
    if call.when == "teardown":
        missed_bound = bool(item.errors_were_bounds) and all(item.errors_were_bounds)
        report.user_properties += [("missed_bound", missed_bound), ("is_seeded", seeds.was_drawn)]
