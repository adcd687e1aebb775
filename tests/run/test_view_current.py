"""A default read through the view sees every commit that has returned, or it fails (tools/dust/run/view/reads.c)."""
import fcntl
import os
import signal
import time

import pytest

from cluster import PYTHON, SqlError, wait_until
from deadline import within
from programs import dust_run, said, through_view

MODES = pytest.mark.parametrize("mode", ["wal", "delete"])
READ = "SELECT x FROM t"


def start(box, mode, n=3):
    members = box.cluster(n)
    box.led_by(*members)
    members[0].script("CREATE TABLE t(x); INSERT INTO t VALUES(0)")
    program = through_view(box, members[-1].path, timeout=0)
    assert program.one("PRAGMA journal_mode = " + mode) == mode
    program.open(members[-1].path, conn="second", timeout=0)
    return members, program


def read_or_busy(program):
    try:
        return program.one(READ)
    except SqlError as error:
        assert error.name.startswith("SQLITE_BUSY"), error
        return None


@pytest.mark.sanitize
def test_a_read_beside_an_open_one_sees_every_commit(box):
    (a, b, c), program = start(box, "wal")
    for i in range(1, 61):
        program.script("BEGIN; " + READ, conn="second")
        [a, b, c, program][i % 4].sql("UPDATE t SET x = ?", i)
        assert (program.one(READ), program.one(READ, conn="second")) == (i, i - 1)
        program.sql("COMMIT", conn="second")
    assert program.stderr == []


# Holds a writer just after it has written its commit frame, and so before it has put that into the WAL's index.
HOLD_AFTER_COMMIT = """
import ctypes as C
libc, sqlite = C.CDLL(None), C.CDLL("libsqlite3.so.0")
sqlite.sqlite3_vfs_find.restype = C.POINTER(C.c_void_p)
sys.go_on, sys.is_commit = threading.Event(), False

@C.CFUNCTYPE(C.c_ssize_t, C.c_int, C.c_void_p, C.c_size_t, C.c_long)
def pwrite(fd, data, size, offset, C=C, libc=libc):
    written = libc.pwrite64(fd, C.c_void_p(data), C.c_size_t(size), C.c_long(offset))
    if sys.is_commit:
        sys.go_on.wait()
    sys.is_commit = size == 24 and any(C.string_at(data + 4, 4))
    return written

vfs, sys.pwrite = sqlite.sqlite3_vfs_find(None), pwrite
set_system_call = C.CFUNCTYPE(C.c_int, C.c_void_p, C.c_char_p, type(pwrite))(vfs[18])
assert 0 in [set_system_call(vfs, b"pwrite", pwrite), set_system_call(vfs, b"pwrite64", pwrite)]
"""


def test_a_read_sees_the_programs_own_commit_once_the_member_shows_it(box):
    (a,), program = start(box, "wal", 1)
    program.sql("PRAGMA synchronous = OFF")
    assert program.one(READ, conn="second") == 0
    program.py(HOLD_AFTER_COMMIT)
    writing = program.start("sql", conn="main", sql="UPDATE t SET x = 1")
    wait_until("the member shows it", lambda: a.one(READ) == 1)
    reading = program.start("sql", conn="second", sql=READ)
    program.py("threading.Timer(0.5, sys.go_on.set).start()", conn="third")  # long enough for an old answer
    assert (program.get(reading), program.get(writing)) == ([[1]], [])


def test_with_a_rollback_journal_it_waits_for_the_open_one(box):
    (a, _, _), program = start(box, "delete")
    program.script("BEGIN; " + READ, conn="second")
    a.sql("UPDATE t SET x = 1")
    assert read_or_busy(program) is None
    said(program, "--consistency local")
    program.sql("PRAGMA busy_timeout = 30000")
    waiting = program.start("sql", conn="main", sql=READ)
    program.sql("COMMIT", conn="second")
    assert program.get(waiting) == [[1]]


@MODES
@pytest.mark.sanitize
def test_a_read_fails_without_a_majority(box, mode):
    (a, _), program = start(box, mode, 2)
    program.script("BEGIN; " + READ, conn="second")
    a.freeze()
    wait_until("a read is refused", lambda: read_or_busy(program) is None)
    said(program, "--consistency local")
    assert program.one(READ, conn="second") == 0  # its snapshot stays
    a.thaw()
    wait_until("reads work again", lambda: read_or_busy(program) == 0)
    program.sql("COMMIT", conn="second")
    program.sql("UPDATE t SET x = 1")
    assert (a.one(READ), program.one("PRAGMA integrity_check")) == (1, "ok")


def test_a_read_does_not_wait_for_its_own_threads_transaction(box):
    a, = box.cluster(1, env={"DUST_IDLE_TIMEOUT": "500ms"})
    a.script("CREATE TABLE t(x); INSERT INTO t VALUES(0)")
    program = through_view(box, a.path, timeout=0)
    program.script("PRAGMA journal_mode = wal; BEGIN IMMEDIATE")
    a.sql("UPDATE t SET x = 1")  # it gets the write lock after idle_timeout
    began = time.monotonic()
    with pytest.raises(SqlError, match="locked"):
        program.py("sqlite3.connect(arg, timeout=0).execute('SELECT x FROM t')", a.path)
    within(time.monotonic() - began, 3)
    program.sql("ROLLBACK")
    assert program.one(READ) == 1


@MODES
def test_a_read_waits_while_dust_run_is_paused(box, mode):
    (a, _, _), program = start(box, mode)
    program.sql("PRAGMA busy_timeout = 30000")
    for i in range(1, 4):
        assert [program.one(READ) for _ in range(3)] == [i - 1] * 3
        program.freeze()  # only `dust run`
        a.sql("UPDATE t SET x = ?", i)
        waiting = program.start("sql", conn="main", sql=READ)
        program.thaw()
        assert program.get(waiting) == [[i]]


@MODES
def test_a_forked_child_leaves_its_parents_locks_alone(box, mode):
    (a,), program = start(box, mode, 1)
    program.script("BEGIN IMMEDIATE; UPDATE t SET x = 1")
    program.py("""
        child = os.fork()
        if child == 0:
            os.closerange(3, 1 << 16)
            os._exit(0)
        os.waitpid(child, 0)
    """)
    assert program.error("UPDATE t SET x = 2", conn="second").name == "SQLITE_BUSY"
    program.sql("COMMIT")
    assert a.one(READ) == 1


@MODES
def test_connections_with_unix_excl_share_their_lock(box, mode):
    a, = box.cluster(1)
    a.script("CREATE TABLE t(x); INSERT INTO t VALUES(0)")
    program = through_view(box)
    for conn in "main", "second":
        program.open("file:%s?vfs=unix-excl" % a.path, conn=conn, uri=True, timeout=0)
        program.script("PRAGMA journal_mode = %s; UPDATE t SET x = x + 1" % mode, conn=conn)
    assert program.one(READ) == a.one(READ) == 2


def test_a_descriptor_that_has_locked_is_the_same_file_as_its_path(box):
    """Some VFSs that are written in Go check that before each transaction."""
    (a,), program = start(box, "delete", 1)
    program.close("second")
    program.sql("BEGIN IMMEDIATE")
    assert program.py("""
        fd = max(fd for fd in map(int, os.listdir("/proc/self/fd")) if fd % 4 == 0)  # tools/dust/run/view/range.h
        result = os.path.samestat(os.fstat(fd), os.stat(arg))
    """, a.path)


def test_a_child_that_outlives_its_parent_keeps_none_of_its_locks(box):
    (a,), program = start(box, "wal", 1)
    grandchild = program.py("""
        import subprocess
        code = '''if True:
            import os, sqlite3, sys, time
            db = sqlite3.connect(sys.argv[1], isolation_level=None)
            db.executescript("BEGIN IMMEDIATE; UPDATE t SET x = 1")
            if os.fork() == 0:
                print(os.getpid(), flush=True)
                time.sleep(100)
            os._exit(0)'''
        child = subprocess.Popen([sys.executable, "-c", code, arg], stdout=subprocess.PIPE)
        result = int(child.stdout.readline())
        child.wait()
    """, a.path)
    try:
        program.script("PRAGMA busy_timeout = 10000; UPDATE t SET x = x + 2")
        assert a.one(READ) == 2
    finally:
        os.kill(grandchild, signal.SIGKILL)


def test_the_wal_is_not_restarted_under_a_checkpoint(box):
    """SQLite before 3.51.3 would count the new WAL's frames as copied, and then read old pages."""
    def salt_after_commit(value):
        a.sql("UPDATE t SET x = ?", value)
        assert program.one(READ) == value
        return program.py("result = os.pread(sys.wal, 8, 16)")

    (a,), program = start(box, "wal", 1)
    program.py("sys.wal, sys.shm = (os.open(arg + end, os.O_RDWR | os.O_NOFOLLOW) for end in ('-wal', '-shm'))", a.path)
    checkpoint_lock = "import fcntl; fcntl.lockf(sys.shm, arg, 1, 121)"
    salt_after_commit(1)
    wait_until("all is copied", lambda: len(set(program.sql("PRAGMA wal_checkpoint")[0][1:])) == 1)
    salt = program.py("result = os.pread(sys.wal, 8, 16)")
    program.py(checkpoint_lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
    assert salt_after_commit(2) == salt
    program.py(checkpoint_lock, fcntl.LOCK_UN)
    program.sql("PRAGMA wal_checkpoint")
    assert salt_after_commit(3) != salt


@pytest.mark.parametrize("way", [[], ["--builtin-sqlite"]], ids=["system", "builtin"])
def test_a_waiting_read_ends_when_the_lock_is_lost(box, way):
    a, b = box.cluster(2)
    a.script("CREATE TABLE t(x); INSERT INTO t VALUES(0)")
    code = """if True:
        import signal, sqlite3, sys
        signal.signal(signal.SIGTERM, lambda *_: sys.exit(print("stopped in good order", file=sys.stderr)))
        db = sqlite3.connect(sys.argv[1], timeout=600)
        db.execute("SELECT x FROM t").fetchall()
        print("is reading", file=sys.stderr, flush=True)
        while True:
            try:
                db.execute("SELECT x FROM t").fetchall()
            except sqlite3.OperationalError:
                pass
    """
    run = dust_run(box, "--db", b.path, "--lock", "app", *way, "--", PYTHON, "-c", code, b.path)
    said(run, "is reading")
    a.freeze()
    said(run, "stopped in good order")
