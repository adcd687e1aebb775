"""A program closes all its descriptors while it has a member open (ext/member/close_guard.h)."""
import os
import subprocess
from pathlib import Path

import pytest

import tool
from cluster import LIB, PYTHON, SLOW, child_env

PRELUDE = """
import errno, os, sqlite3, sys
library, path = sys.argv[1:]
if library:
    loader = sqlite3.connect(":memory:")
    loader.enable_load_extension(True)
    loader.load_extension(library)

def connect():
    db = sqlite3.connect(path, timeout=60, isolation_level=None)
    db.execute("PRAGMA dust_admin = 1")
    return db

def insert(db):
    db.execute("INSERT INTO t VALUES(randomblob(9000))")

def close_each(numbers):
    for fd in numbers:
        try:
            os.close(fd)
        except OSError as error:
            assert error.errno == errno.EBADF

def open_own():
    return [os.open("own", os.O_RDWR | os.O_CREAT) for _ in range(200)]

def still_open(fds):
    return [fd for fd in fds if os.path.realpath(f"/proc/self/fd/{fd}").endswith("/own")]

db = connect()
insert(db)
import ctypes
libc = ctypes.CDLL(None)
"""

CLOSINGS = {
    "upwards": "close_each(range(3, 1024))",
    "downwards": "close_each(range(1023, 2, -1))",
    "listed": "close_each(fd for fd in map(int, os.listdir('/proc/self/fd')) if fd > 2)",
    "close_range": "os.closerange(3, 1 << 16)",
    "closefrom": "libc.closefrom(3)",
    "syscall": "assert libc.syscall(436, 3, -1, 0) == 0",
}


class TwoVoters:
    """Two voters, so each commit needs the program's member and its connections."""

    def __init__(self, box, role):
        self.box, self.role = box, role
        self.other, self.member = box.cluster(2)
        self.member.sql("CREATE TABLE t(x)")
        if role == "host":
            assert self.member.end() == 0

    def run(self, code, rows):
        Path(self.box.path("program.py")).write_text(PRELUDE + code)
        command = [PYTHON, "program.py", LIB, self.member.path]
        if self.role == "preloaded":
            command = [tool.DUST, "run", "--db", self.member.path, "--", PYTHON, "program.py", "", self.member.path]
        done = subprocess.run(command, cwd=self.box.dir, env=child_env(), stdin=subprocess.DEVNULL,
                              capture_output=True, text=True, timeout=180 * SLOW)
        assert done.returncode == 0, done.stderr
        assert os.path.getsize(self.box.path("own")) == 0
        if self.role == "host":
            self.member.restart()
        for member in self.member, self.other:
            member.sql("BEGIN IMMEDIATE")
            assert member.one("SELECT count(*) FROM t") == rows
            assert member.one("PRAGMA integrity_check") == "ok"
            member.sql("COMMIT")


@pytest.fixture(params=["host", "client", "preloaded"])
def site(request, box):
    return TwoVoters(box, request.param)


def test_it_goes_on_and_uses_the_numbers_again(site):
    site.run(f"""
own = open_own()
for name, closing in {CLOSINGS}.items():
    db.execute("BEGIN IMMEDIATE")
    insert(db)
    exec(closing)
    assert still_open(own) == [], name
    own = open_own()
    db.execute("COMMIT")
    db.execute("SELECT dust_checkpoint()").fetchall()
    db.close()
    db = connect()
    assert still_open(own) == own, name
os.closerange(3, 1024)
""", rows=1 + len(CLOSINGS))


def test_it_executes_itself(site):
    site.run("""
open_own()
os.closerange(3, 1024)
insert(db)
if "AGAIN" not in os.environ:
    os.execve(sys.executable, [sys.executable, *sys.argv], {**os.environ, "AGAIN": "1"})
os.execv(sys.executable, [sys.executable, "-c", "import os; assert len(os.listdir('/proc/self/fd')) == 4"])
""", rows=4)


def test_a_forked_child_closes_all_and_forks_again(site):
    """libuv replaces a pipe of its own at each fork."""
    site.run("""
if os.fork() == 0:
    os.closerange(3, 1024)
    own = open_own()
    if os.fork() == 0:
        insert(db)
        os._exit(still_open(own) != own)
    os._exit(os.wait()[1] != 0)
assert os.wait()[1] == 0
""", rows=2)


def test_only_a_child_may_replace_a_descriptor_of_dust(site):
    site.run("""
os.closerange(3, 1024)
kept = [fd for fd in range(3, 1024) if os.path.realpath(f"/proc/self/fd/{fd}").endswith("-dust/host")][0]
own = open_own()
for is_inherited in True, False:
    try:
        os.dup2(own[0], kept, is_inherited)
        sys.exit("it was replaced")
    except OSError as error:
        assert error.errno == errno.EBUSY
    assert os.dup2(own[0], own[1], is_inherited) == own[1]
if os.fork() == 0:
    for fd in range(3, own[-1]):
        os.dup2(own[-1], fd)
    os._exit(0)
assert os.wait()[1] == 0
insert(db)
""", rows=2)


def test_dust_still_closes_its_own(site):
    site.run("""
open_own()
before = len(os.listdir("/proc/self/fd"))
for _ in range(30):
    other = connect()
    insert(other)
    other.execute("SELECT dust_checkpoint()").fetchall()
    other.close()
    os.close(os.open("own", os.O_PATH))
assert len(os.listdir("/proc/self/fd")) < before + 20
""", rows=31)


@pytest.mark.parametrize("site", ["host"], indirect=True)
def test_another_thread_commits_meanwhile(site):
    site.run("""
import threading
def write():
    own_db = connect()
    is_connected.set()
    for _ in range(20):
        insert(own_db)
is_connected = threading.Event()
writer = threading.Thread(target=write)
writer.start()
is_connected.wait()
open_own()
while writer.is_alive():
    os.closerange(3, 1024)
    open_own()
    writer.join(0.002)
""", rows=21)
