"""transactions=immediate, and how it and speculative_reads are set."""
import textwrap
import time

import pytest

from cluster import wait_until

pytestmark = pytest.mark.short

COUNT = """
    import threading
    errors = []
    def count():
        c = connect(arg["path"] + "?transactions=immediate", uri=True, trace=arg["trace"])
        for _ in range(20):
            try:
                c.execute(arg["begin"])
                n, = c.execute("SELECT n FROM t").fetchone()
                c.execute("UPDATE t SET n = ?", (n + 1,))
                c.commit()
            except Exception as e:
                errors.append(repr(e))
                c.rollback()
        c.close()
    threads = [threading.Thread(target=count) for _ in range(4)]
    for t in threads:
        t.start()
    for t in threads:
        t.join()
    result = errors
"""


@pytest.fixture
def m(box):
    """`main` has the option. `other` has not, and gives up waiting soon."""
    m = box.member("m").create()
    m.script("CREATE TABLE t(n); INSERT INTO t VALUES(0), (0), (0); PRAGMA dust_transactions = immediate")
    m.again(conn="other", timeout=0.05)
    return m


def is_locked(m):
    return m.py("""
        try:
            conn.execute("BEGIN IMMEDIATE")
            conn.rollback()
            result = False
        except Exception as e:
            result = e.sqlite_errorname == "SQLITE_BUSY"
    """, conn="other")


@pytest.mark.parametrize("trace, begin", [(False, "BEGIN"), (False, "SAVEPOINT s"), (True, "BEGIN")])
def test_concurrent_transactions_that_read_first_all_succeed(box, m, trace, begin):
    arg = {"path": "file:" + m.path, "trace": trace, "begin": begin}
    client = box.worker("client")
    running = client.start("py", conn="main", code=textwrap.dedent(COUNT), arg=arg)
    assert m.py(COUNT, arg) == []
    assert client.get(running) == []
    assert m.one("SELECT n FROM t") == 160


@pytest.mark.parametrize("who", ["host", "client"])
def test_a_read_waits_for_a_slow_commit_before_it(box, who):
    """The program has its own trace hook, so dust learns of the transaction only when SQLite asks for a lock."""
    a, b = box.cluster(2, env={"DUST_ELECTION": "5000"})
    box.led_by(a, b)
    a.script("CREATE TABLE t(n); INSERT INTO t VALUES(0)")
    reader = a if who == "host" else box.worker("client")
    reader.open("file:%s?transactions=immediate" % a.path, conn="traced", uri=True, trace=True)
    reader.sql("SELECT n FROM t", conn="traced")
    b.freeze()
    first = a.start("sql", conn="main", sql="UPDATE t SET n = n + 1", params=[])
    a.again(conn="watch")
    wait_until("the commit is under way", lambda: a.one("SELECT dust_status('in_flight')", conn="watch") == 1)
    second = reader.start("py", conn="traced", arg=None, code=textwrap.dedent("""
        conn.execute("BEGIN")
        n, = conn.execute("SELECT n FROM t").fetchone()
        conn.execute("UPDATE t SET n = ?", (n + 1,))
        conn.commit()
    """))
    time.sleep(0.8)  # how long the commit takes
    b.thaw()
    a.get(first)
    reader.get(second)
    assert a.one("SELECT n FROM t") == 2


@pytest.mark.parametrize("end", ["COMMIT", "ROLLBACK"])
def test_the_lock_lasts_from_the_first_read_to_the_end(m, end):
    m.sql("BEGIN")
    assert not is_locked(m)
    m.sql("SELECT n FROM t")
    m.error("SELECT abs(n - 9223372036854775807 - 1) FROM t")
    assert is_locked(m)
    assert m.sql("SELECT count(*) FROM t", conn="other") == [(3,)]
    m.sql(end)
    assert not is_locked(m)


def test_commit_releases_the_lock_while_a_query_is_unfinished(m):
    m.py("""
        conn.execute("BEGIN")
        unfinished = conn.execute("SELECT n FROM t")
        conn.commit()
        other = connect(arg, timeout=0.05)
        other.execute("UPDATE t SET n = 1")
        other.close()
        assert unfinished.fetchall() == [(0,), (0,), (0,)]
    """, m.path)


def test_a_read_that_cannot_get_the_lock_fails_and_can_be_retried(m):
    m.sql("BEGIN IMMEDIATE", conn="other")
    m.sql("PRAGMA busy_timeout = 50")
    assert m.sql("SELECT count(*) FROM t") == [(3,)]
    m.sql("BEGIN")
    assert m.error("SELECT n FROM t").name == "SQLITE_BUSY"
    assert m.one("PRAGMA busy_timeout") == 50
    m.script("UPDATE t SET n = 1", conn="other")
    assert m.one("SELECT n FROM t") == 1
    m.sql("UPDATE t SET n = 2")
    m.sql("COMMIT")


def test_readers_that_cannot_write_take_no_lock(box, m):
    m.open("file:%s?mode=ro&transactions=immediate" % m.path, conn="ro", uri=True)
    m.sql("PRAGMA query_only = 1")
    for conn in ("main", "ro"):
        m.sql("BEGIN", conn=conn)
        m.sql("SELECT n FROM t", conn=conn)
    assert not is_locked(m)


def test_the_member_keeps_both_options_and_a_backup_takes_no_lock(box):
    m = box.member("m", env={"DUST_TRANSACTIONS": "immediate", "DUST_SPECULATIVE_READS": "yes"}).create()
    client = box.worker("client")
    client.open(m.path)
    assert client.one("PRAGMA dust_transactions") == "immediate"
    assert client.one("PRAGMA dust_speculative_reads") == "1"
    client.sql("BEGIN IMMEDIATE")
    m.sql("SELECT dust_backup(?)", box.path("copy.db"))


def test_defaults_and_bad_values(m):
    assert m.one("PRAGMA dust_transactions", conn="other") == "deferred"
    assert m.one("PRAGMA dust_speculative_reads") == "0"
    assert "deferred, immediate" in m.error("PRAGMA dust_transactions = exclusive").text
    assert "not 0 or 1" in m.error("PRAGMA dust_speculative_reads = maybe").text
    assert m.one("PRAGMA dust_transactions") == "immediate"
