"""What all Python tests share: the harness on the path, a Box for each test, and what members say when one fails."""
import ctypes
import os
import sqlite3
import subprocess
import sys
import tempfile

import pytest

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), "lib"))
# Each worker of pytest-xdist imports the tests, which takes a third of the time if they are compiled already.
sys.pycache_prefix = os.path.join(os.path.dirname(os.path.dirname(os.path.abspath(__file__))), "build", "pycache")
sys.dont_write_bytecode = False

import cluster as harness  # noqa: E402
import static_left_out  # noqa: E402

pytest_plugins = ["check_plugin"]

CLONE_NEWNET = 0x40000000


def pytest_sessionstart(session):
    if not os.path.exists(harness.LIB) and not session.config.option.collectonly:
        raise pytest.UsageError(f"{harness.LIB} does not exist. Build first, with ./tools/check")
    if not hasattr(sqlite3.Connection, "enable_load_extension"):
        raise pytest.UsageError(f"{sys.executable} cannot load SQLite extensions. Run {harness.PYTHON} -m pytest.")


def pytest_collection_modifyitems(items):
    if static_left_out.is_static():
        items[:] = [item for item in items
                    if not static_left_out.entries_of(f"{item.path.parent.name}/{item.path.name}", item.name)]


@pytest.hookimpl(hookwrapper=True)
def pytest_runtest_makereport(item, call):
    outcome = yield
    report = outcome.get_result()
    if report.when == "call" and report.failed:
        item.failed_call = True
        box = item.funcargs.get("box")
        if box is not None:
            report.sections.append(("members", state_of(box)))


def state_of(box):
    out = []
    for p in box.processes:
        out.append("%s: pid %d, %s" % (p.name, p.pid, "alive" if p.alive() else "ended (%s)" % p.p.returncode))
        if p.stderr:
            out.append("  stderr: " + "".join(p.stderr[-30:]))
        if p.alive() and isinstance(p, harness.Member):
            try:
                f = p.start("py", conn="post-mortem", arg=p.path, code=(
                    "c = connect(arg, timeout=1)\n"
                    "result = c.execute('SELECT name, value FROM dust_status').fetchall()\n"))
                out += ["  %s = %s" % tuple(r) for r in f.result(5)]
            except BaseException as e:
                out.append("  no dust_status: %s" % e)
    return "\n".join(out)


def open_to_all(folder):
    """Whether every user can reach the folder. Nobody else can if the repository is under /root, for example."""
    folder = os.path.realpath(folder)
    return bool(os.stat(folder).st_mode & 0o001) and (folder == "/" or open_to_all(os.path.dirname(folder)))


@pytest.fixture
def box(request):
    parent = os.environ.get("DUST_TMP", tempfile.gettempdir())
    if request.node.get_closest_marker("other_users") and not open_to_all(parent):
        parent = "/tmp"
    b = harness.Box(request.node.name.split("[")[0], parent)
    yield b
    b.failed = getattr(request.node, "failed_call", False)
    b.shut()


@pytest.fixture
def small_disk(box):
    """Makes file systems of a few megabytes, with a file on them that takes up space until it is removed."""
    mounts = []

    def make(name, size_mb, filler_mb):
        path = box.path(name)
        os.mkdir(path)
        p = subprocess.run(["mount", "-t", "tmpfs", "-o", "size=%dm" % size_mb, "dust-test", path], capture_output=True,
                           text=True)
        if p.returncode != 0:
            pytest.skip("cannot mount a small file system: " + p.stderr.strip())
        mounts.append(path)
        with open(os.path.join(path, "filler"), "wb") as f:
            os.posix_fallocate(f.fileno(), 0, filler_mb << 20)
        return path

    yield make
    box.shut()
    for path in mounts:
        subprocess.run(["umount", "-l", path])


@pytest.fixture
def only_loopback():
    """Moves this thread, and so the threads and processes that it starts, to a network namespace of its own."""
    libc = ctypes.CDLL(None, use_errno=True)
    with open("/proc/thread-self/ns/net") as former:
        if libc.unshare(CLONE_NEWNET) != 0:
            pytest.skip("no network namespace: " + os.strerror(ctypes.get_errno()))
        try:
            subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
            yield
        finally:
            assert libc.setns(former.fileno(), CLONE_NEWNET) == 0
