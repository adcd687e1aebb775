"""Checkpoints, locking_mode=EXCLUSIVE and waiting writers under the view behave as on a plain file."""
import os
import subprocess

import pytest

import static_sqlite
from cluster import PYTHON, SLOW, Worker, address, child_env, plain, scaled, wait_until
from process_tree import signal_all
from programs import run_and_kill, said, through_view
from tool import DUST, sql

LOAD = os.path.join(os.path.dirname(os.path.abspath(__file__)), "mixed_load.py")
ROWS = "WITH n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < %d) INSERT INTO t SELECT randomblob(%d) FROM n"
SUM = "SELECT count(*), total(length(x)), max(hex(x)) FROM t"
EXCLUSIVE = "PRAGMA locking_mode = EXCLUSIVE; "
ORDERS = pytest.mark.parametrize("order", ["locking first", "locking last"])


@pytest.fixture
def member(box):
    m = box.member("m").create()
    m.sql("CREATE TABLE t(x)")
    return m


def lock_exclusively(program, order, mode, synchronous):
    settings = "PRAGMA journal_mode = %s; PRAGMA synchronous = %s; " % (mode, synchronous)
    program.script(EXCLUSIVE + settings if order == "locking first" else settings + "SELECT * FROM t; " + EXCLUSIVE)


# ---- checkpoints ----

# It says when it has begun to wait, which is when it holds SQLite's write lock.
CHECKPOINT_IN_A_THREAD = """
    path, kind = arg
    def checkpoint():
        sys.answer = sqlite3.connect(path, timeout=60).execute("PRAGMA wal_checkpoint(%s)" % kind).fetchone()
    sys.thread = threading.Thread(target=checkpoint)
    sys.thread.start()
"""
HOLDS_WRITE_LOCK = """
    index = max(fd for fd in map(int, os.listdir("/proc/self/fd")) if fd % 4 == 3)  # tools/dust/run/view/range.h
    with open("/proc/locks") as locks:
        result = any("WRITE" in line and ":%d 120 " % os.fstat(index).st_ino in line for line in locks)
"""


@pytest.mark.short("TRUNCATE")
@pytest.mark.parametrize("kind", ["FULL", "RESTART", "TRUNCATE"])
@pytest.mark.sanitize
def test_a_checkpoint_waits_for_a_reader_and_lets_other_members_write(box, member, kind):
    program = through_view(box, member.path)
    program.open(member.path, conn="reader")
    program.script("BEGIN; SELECT * FROM t", conn="reader")
    program.sql(ROWS % (300, 2000))
    program.py(CHECKPOINT_IN_A_THREAD, [member.path, kind])
    wait_until("the checkpoint waits", lambda: program.py(HOLDS_WRITE_LOCK))
    member.sql("INSERT INTO t VALUES('meanwhile')")
    assert program.sql("SELECT x FROM t", conn="reader") == []
    program.sql("COMMIT", conn="reader")
    busy, frames, copied = program.py("sys.thread.join(); result = sys.answer")
    assert busy == 0 and frames == copied
    assert program.sql(SUM) == member.sql(SUM) and program.one("PRAGMA integrity_check") == "ok"


def test_a_checkpoint_needs_no_majority(box):
    a, b = box.cluster(2)
    a.sql("CREATE TABLE t(x)")
    program = through_view(box, a.path)
    program.sql(ROWS % (10, 2000))
    b.kill9()
    wait_until("the leader steps down", lambda: a.one("SELECT dust_leader()") is None)
    assert program.sql("PRAGMA wal_checkpoint(TRUNCATE)") == [(0, 0, 0)] and program.stderr == []


# ---- locking_mode=EXCLUSIVE ----

@ORDERS
@pytest.mark.parametrize("mode, synchronous", [pytest.param("wal", "off", marks=pytest.mark.sanitize),
                                               pytest.param("delete", "off", marks=pytest.mark.sanitize),
                                               ("truncate", "full"), ("memory", "normal")])
def test_exclusive_locking_commits_each_transaction(box, member, order, mode, synchronous):
    program = through_view(box, member.path)
    member.sql(ROWS % (5, 5000))
    lock_exclusively(program, order, mode, synchronous)
    program.script("PRAGMA cache_size = 10; PRAGMA wal_autocheckpoint = 20")
    for script in [ROWS % (100, 3000), "UPDATE t SET x = randomblob(3000) WHERE rowid = 50",
                   "BEGIN; DELETE FROM t; %s; ROLLBACK" % (ROWS % (200, 3000)), "UPDATE t SET x = 7 WHERE rowid = 9",
                   "PRAGMA wal_checkpoint(TRUNCATE)", "DELETE FROM t WHERE rowid > 20; VACUUM", ROWS % (9, 9000)] * 2:
        program.script(script)
        assert member.sql(SUM) == program.sql(SUM), script
    assert program.one("PRAGMA integrity_check") == member.one("PRAGMA integrity_check") == "ok"
    program.close("main")
    member.sql("INSERT INTO t VALUES(1)")
    program.open(member.path)
    program.sql("INSERT INTO t VALUES(2)")
    assert member.sql(SUM) == program.sql(SUM) and program.one("PRAGMA integrity_check") == "ok"
    assert program.stderr == []


@ORDERS
def test_exclusive_locking_of_a_new_database_under_a_named_lock(box, order):
    """With the settings of Orthanc."""
    path, settings = box.path("new.db"), "PRAGMA synchronous = NORMAL; PRAGMA journal_mode = WAL; "
    for run in 1, 2:
        program = through_view(box, path, "--db", path, "--lock", "app", *["--bind", address()] * (run == 1),
                               name="run%d" % run)
        program.script(EXCLUSIVE + settings if order == "locking first" else settings + EXCLUSIVE)
        program.script("CREATE TABLE IF NOT EXISTS t(x); %s; %s" % (ROWS % (700, 3000), ROWS % (700, 3000)))
        assert sql(path, "SELECT count(*) FROM t") == [[1400 * run]] and program.end() == 0


@pytest.mark.parametrize("mode", ["wal", "delete"])
def test_a_connection_returns_to_normal_locking(box, member, mode):
    program = through_view(box, member.path)
    lock_exclusively(program, "locking last", mode, "normal")
    program.script("%s; %s; PRAGMA locking_mode = NORMAL; SELECT * FROM t" % (ROWS % (9, 3000), ROWS % (9, 3000)))
    for writer in member, program:
        writer.sql(ROWS % (9, 3000))
        assert member.sql(SUM) == program.sql(SUM)


@ORDERS
@pytest.mark.parametrize("mode", ["wal", "delete"])
@pytest.mark.sanitize
def test_an_exclusive_writer_does_not_overwrite_another_commit(box, member, order, mode):
    program = through_view(box, member.path)
    lock_exclusively(program, order, mode, "full")
    program.sql("INSERT INTO t VALUES('own')")
    member.sql("INSERT INTO t VALUES('other')")
    for _ in range(2):
        assert program.error("INSERT INTO t VALUES('refused')").name.startswith("SQLITE_IOERR")
    said(program, "It has to be the only writer")
    assert program.sql("SELECT x FROM t") == [("own",)]
    program.close("main")
    program.open(member.path)
    program.sql("INSERT INTO t VALUES('again')")
    assert program.sql("SELECT x FROM t") == member.sql("SELECT x FROM t") == [("own",), ("other",), ("again",)]


@pytest.mark.short
@pytest.mark.parametrize("mode", ["wal", "delete"])
@pytest.mark.sanitize
def test_an_exclusive_writer_is_killed(box, member, mode):
    program = through_view(box, member.path)
    program.script("PRAGMA journal_mode = %s; %s" % (mode, ROWS % (40, 3000)))
    program.close("main")
    run_and_kill(program, member.path,
                 "%s PRAGMA cache_size = 5; %s; PRAGMA wal_checkpoint; %s; BEGIN; DELETE FROM t; %s"
                 % (EXCLUSIVE, *[ROWS % (40, 3000)] * 3))
    program.open(member.path)
    assert program.sql(SUM) == member.sql(SUM) and member.one("SELECT count(*) FROM t") == 120
    program.sql(ROWS % (1, 3000))
    assert program.one("PRAGMA integrity_check") == member.one("PRAGMA integrity_check") == "ok"


@ORDERS
@pytest.mark.parametrize("mode", ["memory", "off"])
@pytest.mark.parametrize("age", ["system", *static_sqlite.AGES])
def test_a_commit_that_dust_would_not_see_is_refused(box, member, age, mode, order):
    program = Worker(box, "program", load=False, prefix=static_sqlite.view_of(member.path),
                     **({} if age == "system" else {"python": static_sqlite.python(age)}))
    program.open(member.path)
    program.script("PRAGMA journal_mode = %s; PRAGMA synchronous = OFF; INSERT INTO t VALUES(1)" % mode)
    program.close("main")
    program.open(member.path)
    lock_exclusively(program, order, mode, "off")
    assert program.error("INSERT INTO t VALUES(2)").name.startswith("SQLITE_IOERR")
    said(program, "change one of the three")
    member.sql("INSERT INTO t VALUES(3)")
    assert member.sql("SELECT x FROM t") == [(1,), (3,)]


# ---- waiting writers ----

WRITE_IN_A_THREAD = """
    sys.writer = sqlite3.connect(arg, timeout=60, isolation_level=None, check_same_thread=False)
    sys.thread = threading.Thread(target=sys.writer.execute, args=["INSERT INTO t VALUES('waited')"])
    sys.thread.start()
"""


@pytest.mark.parametrize("mode", ["wal", "delete"])
@pytest.mark.sanitize
def test_a_writer_beside_a_reader_waits_in_its_busy_handler_and_keeps_its_place(box, member, mode):
    program = through_view(box, member.path)
    program.sql("PRAGMA journal_mode = " + mode)
    member.script("BEGIN IMMEDIATE; INSERT INTO t VALUES('first')")
    program.py(WRITE_IN_A_THREAD, member.path)
    said(program, "is writing")
    assert program.sql("SELECT x FROM t") == []
    member.sql("COMMIT")
    member.sql("INSERT INTO t VALUES('last')")
    program.py("sys.thread.join()")
    assert sorted(program.sql("SELECT x FROM t")) == [("first",), ("last",), ("waited",)]


def test_a_writer_that_gives_up_or_dies_leaves_the_queue(box, member):
    program = through_view(box, member.path, timeout=0)
    program.open(member.path, conn="second")
    for ending in "gives up", "dies":
        member.sql("BEGIN IMMEDIATE")
        assert program.error("INSERT INTO t VALUES(1)").name == "SQLITE_BUSY"
        if ending == "dies":
            signal_all([program.py("result = os.getpid()")])
        member.sql("COMMIT")
        member.sql("INSERT INTO t VALUES(2)", timeout=10)
    assert member.sql("SELECT x FROM t") == [(2,), (2,)]


# ---- all of it together ----

@pytest.mark.parametrize("level", ["local", "linearizable"])
@pytest.mark.parametrize("mode", ["wal", "delete"])
@pytest.mark.sanitize
def test_threads_and_processes_on_two_members(box, mode, level):
    """On each member, one process has libdust-retry.so, and the other is trapped as a static one is."""
    members = box.cluster(2)
    members[0].script("""PRAGMA auto_vacuum = FULL; CREATE TABLE transfers AS SELECT 0 AS n;
        CREATE TABLE accounts(id INTEGER PRIMARY KEY, balance, pad); CREATE INDEX by_balance ON accounts(balance);
        WITH n(i) AS (SELECT 0 UNION ALL SELECT i + 1 FROM n WHERE i < 199) INSERT INTO accounts SELECT i, 0, '' FROM n
    """)
    script = """sqlite3 -init /dev/null "$3" "PRAGMA journal_mode = $4" >&2 || exit
        "$@" 1-$0 %d & LD_PRELOAD= "$@" 2-$0 %d && wait $!""" % ((scaled(int(os.environ.get("VIEW_STEPS", "40"))),) * 2)
    runs = [subprocess.Popen([DUST, "run", "--builtin-sqlite", "--consistency", level, "--", "sh", "-c",
                              script.replace("$3", m.path).replace("$4", mode), m.name, PYTHON, LOAD, m.path, mode],
                             env=child_env(), text=True, stdout=subprocess.PIPE, stderr=subprocess.PIPE)
            for m in members]
    outputs = [run.communicate(timeout=200 * SLOW) for run in runs]
    assert [run.returncode for run in runs] == [0, 0], outputs
    box.same_files(*members)
    assert members[0].one("SELECT n FROM transfers") == sum(int(n) for out, _ in outputs for n in out.split()) > 0
    assert members[0].one("PRAGMA integrity_check") == "ok"


# ---- a new host process ----

REFUSED_THEN_STOPPED = """
    import signal
    try:
        conn.execute("INSERT INTO t VALUES('refused')")
    except sqlite3.OperationalError:
        os.kill(arg, signal.SIGSTOP)
"""


def test_a_place_that_nobody_comes_back_for_does_not_outlast_a_takeover(box, member):
    """The lock is granted to the place while `dust run` is stopped, so the next host process reserves it for that."""
    heir = box.member("heir", path=member.path)
    heir.open(member.path)
    program = through_view(box, member.path, timeout=0)
    member.sql("BEGIN IMMEDIATE")
    program.py(REFUSED_THEN_STOPPED, program.pid)
    program.freeze()
    member.sql("ROLLBACK")
    member.kill9()
    wait_until("the takeover", lambda: heir.one("SELECT dust_status('host_pid')") == heir.pid)
    program.thaw()
    heir.sql("INSERT INTO t VALUES('next')", timeout=10)
    assert program.sql("SELECT x FROM t") == [("next",)]


# ---- closing beside another connection ----

@pytest.mark.short
def test_a_close_does_not_take_another_connections_lock(box, member):
    """SQLite closes a descriptor just after it has seen that no connection has a lock. Another thread can take one
    while that call is trapped. Here the lock comes first."""
    program = through_view(box, member.path)
    program.sql("PRAGMA journal_mode = delete")
    fd = program.py("result = os.open(arg, os.O_RDWR | os.O_NOFOLLOW)", member.path)
    program.script("BEGIN; SELECT count(*) FROM t")
    program.py("os.close(arg)", fd)
    assert "database is locked" in program.py("""
        import subprocess
        result = subprocess.run(["sqlite3", "-init", "/dev/null", arg, "BEGIN EXCLUSIVE"], capture_output=True,
                                text=True).stderr""", member.path)


def test_descriptors_that_were_kept_open_are_used_again(box, member):
    program = through_view(box)
    counts = program.py("""
        result = []
        for turn in range(20):
            several = [sqlite3.connect("file:" + arg + ("?mode=ro" if n % 2 else ""), uri=True) for n in range(4)]
            for n in range(10):
                sqlite3.connect(arg).execute("SELECT count(*) FROM t").connection.close()
            several[0].executescript("INSERT INTO t VALUES(1)")
            for each in several:
                each.close()
            result.append(len(os.listdir("/proc/self/fd")))""", member.path)
    assert counts[-1] == counts[0]
    assert plain(member.path, "SELECT count(*) FROM t") == [(20,)]
