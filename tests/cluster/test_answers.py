"""A write that changes nothing answers only from committed data (ext/conn/answers.h), and an interrupt ends every wait.

The earlier transaction cannot commit while the followers are stopped."""
import textwrap
import time

import pytest

import static_sqlite
from cluster import LIB, PYTHON, SqlError, wait_until
from deadline import within
from test_speculation import Scene

EARLIER = "INSERT INTO hot VALUES(2, 0)"
DUPLICATE = "INSERT OR %s INTO hot VALUES(2, 1)"

# A pointer that is taken before dust is loaded is not redirected, so its calls are like those in a static SQLite.
TAKE_POINTER = """
    import ctypes
    sys.api = ctypes.CDLL(None if hasattr(ctypes.CDLL(None), "sqlite3_step") else "libsqlite3.so.0")
    sys.step = sys.api.sqlite3_step
"""
STEP_DIRECTLY = """
    import ctypes
    db, stmt = ctypes.c_void_p.from_address(id(conn) + object.__basicsize__), ctypes.c_void_p()
    assert sys.api.sqlite3_prepare_v2(db, arg.encode(), -1, ctypes.byref(stmt), None) == 0
    result = sys.step(stmt) & 0xff
    sys.api.sqlite3_finalize(stmt)
"""
BUSY, NOMEM, INTERRUPT, CONSTRAINT, DONE = 5, 7, 9, 19, 101

# Returns how the statement has ended, and how long after the interrupt.
INTERRUPTED = """
    timer = threading.Timer(0.3, conn.interrupt)
    timer.start()
    began = time.monotonic()
    try:
        conn.execute(arg).fetchall()
        result = ["ok", 0]
    except sqlite3.Error as error:
        result = [error.sqlite_errorname, time.monotonic() - began - 0.3]
    timer.join()
"""


def use_program(scene, age):
    python = PYTHON if age == "shared" else static_sqlite.python(age)
    scene.reader = scene.box.worker("program", load=False, python=python)
    scene.reader.py(TAKE_POINTER)
    scene.reader.call("load", lib=LIB, conn="loader")
    scene.reader.open("file:%s?timeout=1000" % scene.leader.path, conn="reader", uri=True)
    scene.sql("SELECT * FROM hot")


def forget_earlier(scene):
    scene.writer.sql("DELETE FROM hot WHERE id = 2")


def roll_back(scene):
    scene.reader.py("conn.rollback()", conn="reader")


def assert_commit_fails(scene):
    with pytest.raises(SqlError, match="no transaction is active"):
        scene.reader.py("conn.commit()", conn="reader")


@pytest.mark.sanitize
@pytest.mark.parametrize("place, level", [("host", "current"), ("client", "local")])
def test_no_answer_comes_from_an_uncommitted_row(box, place, level):
    scene = Scene(box, place, 500, level)
    scene.sql("SELECT * FROM hot")
    for begin, sql in [("", DUPLICATE % "ABORT"), ("BEGIN IMMEDIATE", DUPLICATE % "ABORT"),
                       ("BEGIN", DUPLICATE % "FAIL"), ("BEGIN", DUPLICATE % "ROLLBACK"),
                       ("", DUPLICATE % "IGNORE"), ("BEGIN IMMEDIATE", DUPLICATE % "IGNORE"),
                       ("BEGIN", "DELETE FROM cold WHERE NOT EXISTS (SELECT 1 FROM hot WHERE id = 2)"),
                       ("BEGIN IMMEDIATE", "CREATE TEMP TABLE copy AS SELECT * FROM hot")]:
        with scene.uncommitted(EARLIER):
            scene.sql(begin)
            assert scene.error(sql).startswith(("SQLITE_INTERRUPT", "SQLITE_BUSY")), (begin, sql)
        if begin:
            assert_commit_fails(scene)
        roll_back(scene)
        forget_earlier(scene)
    assert scene.sql("SELECT * FROM hot UNION ALL SELECT * FROM cold") == [(1, 0), (1, 0)]


@pytest.mark.parametrize("age", ["shared", "old", "current"])
def test_nor_does_it_with_a_static_sqlite(box, age):
    scene = Scene(box, "host")
    use_program(scene, age)
    no_success = INTERRUPT if age == "old" else NOMEM  # the old one waits before it reads
    for begin, conflict, code in [("", "ABORT", INTERRUPT), ("BEGIN", "ABORT", INTERRUPT),
                                  ("BEGIN", "IGNORE", no_success)]:
        with scene.uncommitted(EARLIER):
            scene.sql(begin)
            found = scene.reader.py(STEP_DIRECTLY, DUPLICATE % conflict, conn="reader")
            assert found in (code, BUSY)  # a leader that has stepped down already gives no write lock
        if begin and found == code:
            assert_commit_fails(scene)
        roll_back(scene)
        scene.sql("BEGIN")
        assert scene.reader.py(STEP_DIRECTLY, DUPLICATE % conflict, conn="reader") == (
            DONE if conflict == "IGNORE" else CONSTRAINT)
        scene.sql("COMMIT")
        forget_earlier(scene)


def test_the_answer_stands_once_the_row_has_committed(box):
    scene = Scene(box, "client")
    scene.sql("SELECT * FROM hot")
    with scene.uncommitted(EARLIER):
        scene.sql("BEGIN IMMEDIATE")
        scene.sql("INSERT INTO cold VALUES(2, 0)")  # a success does not wait
        answer = scene.start(DUPLICATE % "ABORT")
        scene.leader.sql("PRAGMA dust_consistency = stale")
        assert scene.leader.one("SELECT count(*) FROM hot") == 1 and not answer.done()
    with pytest.raises(SqlError, match="SQLITE_CONSTRAINT_PRIMARYKEY"):
        scene.reader.get(answer)
    scene.sql("COMMIT")
    assert scene.sql("SELECT count(*) FROM cold") == [(2,)]


def test_a_deferred_foreign_key_is_not_refused_for_an_uncommitted_deletion(box):
    scene = Scene(box, "host", timeout_ms=500)
    scene.writer.sql("CREATE TABLE child(parent REFERENCES cold DEFERRABLE INITIALLY DEFERRED)")
    scene.sql("PRAGMA foreign_keys = 1")
    scene.sql("SELECT * FROM child")
    with scene.uncommitted("DELETE FROM cold"):
        scene.sql("BEGIN IMMEDIATE")
        scene.sql("INSERT INTO child VALUES(1)")
        assert not scene.error("COMMIT").startswith("SQLITE_CONSTRAINT")
        roll_back(scene)


@pytest.mark.quiet
def test_a_healthy_cluster_replaces_no_result(box):
    """Beside writers on every member and changes of the schema, on members that hold no read lease."""
    members = box.cluster(3)
    members[0].script("CREATE TABLE t(id INTEGER PRIMARY KEY); CREATE TABLE log(x); INSERT INTO t VALUES(1)")
    code = """
        import collections
        conn, errors, end = connect(arg[0]), collections.Counter(), time.monotonic() + 3
        while time.monotonic() < end:
            try:
                conn.execute(arg[1].replace("NAME", "t%d" % time.monotonic_ns()))
            except sqlite3.Error as error:
                errors[error.sqlite_errorname] += 1
            time.sleep(arg[2])
        result = list(errors)
    """
    work = [(m, sql, pause) for m in members for sql, pause in [
        ("INSERT INTO log VALUES(1)", 0), ("INSERT INTO log VALUES(2)", 0), ("INSERT INTO t VALUES(1)", 0.03)]]
    work.append((members[1], "CREATE TABLE NAME(x)", 0.2))
    jobs = [m.start("py", conn=str(i), code=textwrap.dedent(code), arg=[m.path, sql, pause])
            for i, (m, sql, pause) in enumerate(work)]
    for (m, sql, _), job in zip(work, jobs):
        assert m.get(job) == (["SQLITE_CONSTRAINT_PRIMARYKEY"] if "INTO t" in sql else []), sql


def interrupt(scene, sql):
    code, seconds = scene.reader.py(INTERRUPTED, sql, conn="reader")
    roll_back(scene)
    assert code != "ok"
    within(seconds, 2)
    return code


@pytest.mark.parametrize("place, age", [("host", None), ("client", None), ("client", "current")])
def test_an_interrupt_ends_every_wait(box, place, age):
    scene = Scene(box, place, level="current")
    if age is not None:
        use_program(scene, age)
    scene.sql("SELECT * FROM hot")
    scene.writer.sql("BEGIN IMMEDIATE")
    assert interrupt(scene, "UPDATE cold SET n = 1") == "SQLITE_INTERRUPT"
    scene.writer.sql("ROLLBACK")
    with scene.uncommitted(EARLIER):
        scene.sql("BEGIN IMMEDIATE")
        scene.sql("UPDATE cold SET n = 2")
        assert interrupt(scene, "COMMIT") == "SQLITE_IOERR_COMMIT_ATOMIC"
        assert interrupt(scene, "SELECT * FROM hot") == "SQLITE_INTERRUPT"
    wait_until("the interrupted commit is decided", lambda: scene.leader.one("SELECT dust_status('in_flight')") == 0)
    assert scene.sql("PRAGMA integrity_check") == [("ok",)]


@pytest.mark.parametrize("sql", ["SELECT * FROM hot", "UPDATE hot SET n = 1"])
def test_dusts_wait_counts_against_the_busy_timeout(box, sql):
    scene = Scene(box, "host", level="current")
    scene.sql("SELECT * FROM hot")
    scene.sql("PRAGMA busy_timeout = 6000")
    for follower in scene.followers:
        follower.kill9()
    wait_until("it has stepped down", lambda: scene.leader.role() != "leader")
    began = time.monotonic()
    assert scene.error(sql) == "SQLITE_BUSY"
    seconds = time.monotonic() - began
    assert seconds > 5.5
    within(seconds, 8)
