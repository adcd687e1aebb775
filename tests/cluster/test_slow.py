"""A slow network: what is large takes its time, and is neither lost nor taken over meanwhile."""
import time

import pytest

from cluster import SLOW, free_port, scaled, wait_until
from tap import Tap

pytestmark = pytest.mark.quiet

MB = 1 << 20


def behind_taps(box, rates, extra=""):
    members, taps = [], []
    for name, rate in zip("abcde", rates):
        port = free_port()
        tap = Tap(port, rate)
        m = box.member(name)
        m.open("file:%s?vfs=dust&bind=127.0.0.1:%d&advertise=%s%s%s" % (
            m.path, port, tap.address, extra, "&join=" + taps[0].address if taps else ""), uri=True, timeout=60)
        m.sql("PRAGMA user_version", timeout=60)
        members.append(m)
        taps.append(tap)
    return members


@pytest.mark.parametrize("who", ["leader", "follower"])
def test_a_large_transaction_over_a_slow_network(box, who):
    """Several election timeouts, and more than the time that a commit waits for a majority. Others want the turn all the
    while."""
    a, b, c = members = behind_taps(box, [6 * MB] * 3, "&timeout=2000")
    a.sql("CREATE TABLE t(id INTEGER PRIMARY KEY, x BLOB)")
    a.sql("CREATE TABLE acked(id INTEGER PRIMARY KEY, who, seq)")
    box.settle(*members)
    assert a.role() == "leader"
    term = a.status()["term"]
    large, small = (a, b) if who == "leader" else (b, c)
    small.writer(pause=0.01, timeout=120.0)
    mb = scaled(30, 30)  # less would not take longer than the timeouts
    took = large.py("""
        import time
        t = time.monotonic()
        conn.execute('BEGIN IMMEDIATE')
        for i in range(arg):
            conn.execute('INSERT INTO t(x) VALUES(randomblob(1048576 - 100))')
        conn.execute('COMMIT')
        result = time.monotonic() - t
        """, mb, timeout=120)
    state = small.writer_stop()
    assert state["errors"] == []
    assert took > 3  # it was slow
    box.settle(*members, timeout=120)
    assert a.status()["term"] == term
    for m in members:
        assert m.one("SELECT count(*) FROM t") == mb


def test_what_is_on_its_way_for_seconds(box):
    """It is not given up, and sent again, as long as it moves."""
    a, b, c = members = behind_taps(box, [MB] * 3, "&election=3000")
    a.sql("CREATE TABLE t(id INTEGER PRIMARY KEY, x BLOB)")
    box.settle(*members)
    dropped = a.status()["messages_dropped"]
    a.py("""
        conn.execute('BEGIN IMMEDIATE')
        for i in range(8):
            conn.execute('INSERT INTO t(x) VALUES(randomblob(1048576 - 100))')
        conn.execute('COMMIT')
        """, timeout=120)
    assert a.status()["messages_dropped"] == dropped
    box.settle(*members, timeout=120)
    for m in members:
        assert m.one("SELECT count(*) FROM t") == 8


def test_demote_one_that_is_to_be_a_voter(box):
    """What was said last holds, though it would have caught up only later; and nobody waits for that."""
    a = box.member("a").create()
    b, port = box.member("b"), free_port()
    b.open("file:%s?vfs=dust&role=standby&bind=127.0.0.1:%d&advertise=%s&join=%s" % (
        b.path, port, Tap(port, MB).address, a.address), uri=True)
    number = b.id()
    a.open(a.path, conn="other")
    a.sql("CREATE TABLE t AS SELECT randomblob(12000000) AS x")
    promoting = a.start("sql", conn="other", sql="SELECT dust_promote(?)", params=[number])
    time.sleep(1)
    assert not promoting.done()
    a.one("SELECT dust_demote(?)", number)
    assert promoting.exception(10 * SLOW) is not None
    box.settle(a, b, timeout=60)
    a.sql("DELETE FROM t")
    box.settle(a, b)
    assert a.one("SELECT role FROM dust_members WHERE id = ?", number) == "standby"


def test_join_a_large_database_under_writes(box):
    """To compare all pages takes longer than the leader would keep its log for."""
    a, = behind_taps(box, [20000])
    a.sql("CREATE TABLE large(x)")
    a.sql("CREATE TABLE t(id INTEGER PRIMARY KEY, x BLOB)")
    a.sql("INSERT INTO large VALUES(zeroblob(?))", 80 * MB)
    a.py("""
        import threading, time
        conn.execute("PRAGMA user_version")
        stop = threading.Event()

        def write():
            c = connect(arg, timeout=30)
            for i in range(100000):
                c.execute("INSERT OR REPLACE INTO t VALUES(?, randomblob(100000))", (i % 20,))
                c.commit()
                if stop.wait(0.06):
                    break

        threading.Thread(target=write, daemon=True).start()
        import builtins
        builtins.stop_writing = stop
        """, a.path)
    port = free_port()
    b = box.member("b")
    b.open("file:%s?vfs=dust&bind=127.0.0.1:%d&advertise=%s&join=%s" % (
        b.path, port, Tap(port, 5 * MB).address, a.one("SELECT dust_leader()")), uri=True, wait=90)
    a.py("import builtins; builtins.stop_writing.set()")
    box.settle(a, b, timeout=60)


def test_one_that_is_behind_reads_the_log(box):
    """It is not cut from under a member that reads it, only slower than it is written: all pages would have to be compared."""
    a = box.member("a").create()
    port = free_port()
    tap = Tap(port)
    b = box.member("b")
    b.open("file:%s?vfs=dust&role=standby&bind=127.0.0.1:%d&advertise=%s&join=%s" % (b.path, port, tap.address, a.address),
           uri=True)
    a.sql("CREATE TABLE t(id INTEGER PRIMARY KEY, x BLOB)")
    box.settle(a, b)

    def applied():
        return b.one("SELECT value FROM dust_metrics WHERE name = 'applied'")

    wait_until("b has applied that", lambda: applied() == 1, 20)
    before = applied()
    tap.rate = MB
    for i in range(400):
        a.sql("INSERT OR REPLACE INTO t VALUES(?, randomblob(450000))", i % 20)
    tap.rate = None
    box.settle(a, b)
    wait_until("b has applied each from the log", lambda: applied() == before + 400, 20)


def test_each_member_gets_to_write(box):
    """Though a commit takes longer than a slice of the turn, and somebody always waits on the other one."""
    a, b, c = members = behind_taps(box, [2 * MB] * 3)
    a.sql("CREATE TABLE t(who, x BLOB)")
    box.settle(*members)
    b.py("""
        import threading, time
        stop = threading.Event()

        def write():
            c = connect(arg, timeout=60)
            while not stop.is_set():
                c.execute("BEGIN IMMEDIATE")
                c.execute("INSERT INTO t VALUES('b', randomblob(100000))")
                time.sleep(0.03)
                c.execute("COMMIT")

        threads = [threading.Thread(target=write) for i in range(10)]
        for t in threads:
            t.start()
        import builtins
        builtins.stop_writing = stop
        """, b.path)
    wait_until("b writes", lambda: a.one("SELECT count(*) FROM t") > 5)
    c.open(c.path, timeout=10)
    for i in range(5):
        c.sql("INSERT INTO t VALUES('c', NULL)")
    before = a.one("SELECT count(*) FROM t WHERE who = 'b'")
    wait_until("b writes on", lambda: a.one("SELECT count(*) FROM t WHERE who = 'b'") > before)
    b.py("stop_writing.set()")
