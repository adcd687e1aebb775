"""After a RELEASE or a COMMIT that fails to commit, a second one cannot report success."""
import contextlib

import pytest

from cluster import SqlError

pytestmark = pytest.mark.short

# Fails a commit, interrupts the connection while SQLite rolls back, and releases again once the query has ended.
INTERRUPTED = """
    import sqlite3, threading
    query = conn.execute("SELECT value FROM json_each('[1, 2, 3]')")
    done = threading.Event()

    def interrupt():
        other = connect(arg)
        while not done.is_set() and other.execute("SELECT dust_status('in_flight')").fetchone()[0] == 0:
            pass
        conn.interrupt()
        other.close()
    thread = threading.Thread(target=interrupt)
    thread.start()
    try:
        conn.execute("RELEASE s")
    except sqlite3.Error as e:
        result = e.sqlite_errorname
    done.set()
    thread.join()
    query.close()
"""


def start(box, name, options):
    m = box.member(name)
    m.open("file:%s?vfs=dust&bind=%s&%s" % (m.path, m.address, options), uri=True)
    m.sql("CREATE TABLE IF NOT EXISTS t(v)")
    return m


def assert_ended(m, conn):
    assert "no such savepoint" in m.error("RELEASE s", conn=conn).text
    assert "no transaction is active" in m.error("COMMIT", conn=conn).text


@pytest.mark.parametrize("begin, commit", [("BEGIN", "COMMIT"), ("SAVEPOINT s", "RELEASE s")])
def test_without_the_hook_a_refused_commit_stays_open_and_fails_again(box, begin, commit):
    m = start(box, "a", "idle_timeout=500ms")
    m.again(conn="slow", trace=True)
    m.script(begin + "; INSERT INTO t VALUES('lost')", conn="slow")
    m.sql("INSERT INTO t VALUES('first')")  # it gets the write lock after idle_timeout
    assert [m.error(commit, conn="slow").name for _ in range(2)] == ["SQLITE_BUSY"] * 2
    with pytest.raises(SqlError, match="locked"):
        m.py("conn.commit()", conn="slow")
    m.sql("INSERT INTO t VALUES('second')")  # the failed transaction holds nobody up
    m.sql("ROLLBACK", conn="slow")
    m.script(begin + "; INSERT INTO t VALUES('third'); " + commit, conn="slow")
    assert m.sql("SELECT v FROM t", conn="slow") == [("first",), ("second",), ("third",)]


def test_a_refused_commit(box):
    m = start(box, "a", "idle_timeout=500ms")
    m.again(conn="slow")
    m.script("SAVEPOINT s; INSERT INTO t VALUES('lost')", conn="slow")
    m.sql("INSERT INTO t VALUES('first')")  # it gets the write lock after idle_timeout
    failure = m.error("RELEASE s", conn="slow")
    assert_ended(m, "slow")
    assert failure.name == "SQLITE_BUSY_SNAPSHOT"
    for sql in "SAVEPOINT s", "INSERT INTO t VALUES('second')", "RELEASE s":
        m.sql(sql, conn="slow")
    assert m.sql("SELECT v FROM t") == [("first",), ("second",)]


def test_a_named_rollback_to_a_savepoint_leaves_no_transaction_of_dusts_open(box):
    m = start(box, "a", "idle_timeout=500ms")
    m.again(conn="slow")
    m.script("BEGIN; INSERT INTO t VALUES('lost')", conn="slow")
    m.sql("INSERT INTO t VALUES('first')")
    m.error("COMMIT", conn="slow")
    m.error("ROLLBACK TRANSACTION name TO s", conn="slow")
    with contextlib.suppress(SqlError):
        m.sql("INSERT INTO t VALUES('second')", conn="slow")
        assert m.sql("SELECT v FROM t") == [("first",), ("second",)]


@pytest.mark.parametrize("how", ["own hook", "interrupted"])
def test_an_unknown_outcome(box, how):
    a = start(box, "a", "timeout=3s")
    b = start(box, "b", "join=" + a.address)
    box.settle(a, b)
    a.again(conn="writer", trace=how == "own hook")
    a.script("SAVEPOINT s; INSERT INTO t VALUES('unknown')", conn="writer")
    b.freeze()
    if how == "own hook":
        assert a.error("RELEASE s", conn="writer").name == "SQLITE_IOERR_COMMIT_ATOMIC"
    else:
        assert a.py(INTERRUPTED, a.path, conn="writer") == "SQLITE_IOERR_COMMIT_ATOMIC"
    assert_ended(a, "writer")


@pytest.fixture
def lost(box):
    """A member whose connection `slow` has just had a COMMIT fail."""
    m = start(box, "a", "idle_timeout=500ms")
    m.again(conn="slow")
    m.script("CREATE TEMP TABLE scratch(v); BEGIN; INSERT INTO t VALUES('lost')", conn="slow")
    m.sql("INSERT INTO t VALUES('first')")
    assert m.error("COMMIT", conn="slow").name == "SQLITE_BUSY_SNAPSHOT"
    return m


def assert_commit_fails(m):
    with pytest.raises(SqlError, match="no transaction is active"):
        m.py("conn.commit()", conn="slow")


def test_other_statements_do_not_end_the_loss(lost):
    m = lost
    m.sql("PRAGMA dust_transactions = immediate", conn="slow")
    for n, sql in enumerate(["INSERT INTO scratch VALUES(1)", "SAVEPOINT s", "SELECT v FROM t", "PRAGMA user_version"]):
        m.sql(sql, conn="slow")
        m.sql("INSERT INTO t VALUES(?)", n)
        assert m.one("SELECT count(*) FROM t", conn="slow") == n + 2
    assert m.error("INSERT INTO t VALUES('refused')", conn="slow", timeout=20).name == "SQLITE_BUSY_SNAPSHOT"
    m.sql("INSERT INTO t VALUES('second')", conn="slow")
    assert m.sql("SELECT v FROM t WHERE v > ''") == [("first",), ("second",)]
    assert m.sql("SELECT v FROM scratch", conn="slow") == [(1,)]


def test_a_loop_of_commits_never_succeeds(lost):
    for _ in range(5):
        assert_commit_fails(lost)


@pytest.mark.parametrize("sql", ["INSERT INTO scratch VALUES(1)", "SAVEPOINT s", "SELECT v FROM t",
                                 "PRAGMA user_version"])
def test_the_next_user_of_a_pooled_connection_is_the_last_to_fail(lost, sql):
    lost.py("conns['unfinished'] = conn.execute(%r)" % sql, conn="slow")
    assert_commit_fails(lost)
    lost.py("conns.pop('unfinished').close()", conn="slow")
    lost.py("conn.execute('SELECT v FROM t').fetchall(), conn.commit()", conn="slow")
    lost.sql("INSERT INTO t VALUES('second')", conn="slow")
    assert lost.sql("SELECT v FROM t") == [("first",), ("second",)]


@pytest.mark.parametrize("script", ["ROLLBACK; %s", "BEGIN; %s; COMMIT", "BEGIN IMMEDIATE; %s; END",
                                    "SELECT dust_outcome('" + "1" * 32 + "'); %s"])
def test_a_program_that_knows_of_the_loss_goes_on(lost, script):
    for sql in (script % "INSERT INTO t VALUES('second')").split(";"):
        lost.sql(sql, conn="slow")
    assert lost.sql("SELECT v FROM t") == [("first",), ("second",)]
