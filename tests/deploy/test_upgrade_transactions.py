"""transactions=auto, and transactions that change nothing, beside members and processes of version 0.2.0."""
import pytest

import old_release

COUNT = """
import sqlite3
result = 0
while result < 40:
    conn.execute("BEGIN IMMEDIATE")
    conn.execute("SELECT n FROM t").fetchall()
    conn.execute("COMMIT")
    try:
        conn.execute("BEGIN")
        conn.execute("UPDATE t SET n = ?", (conn.execute("SELECT n FROM t").fetchall()[0][0] + 1,))
        conn.execute("COMMIT")
        result += 1
    except sqlite3.OperationalError as e:
        assert e.sqlite_errorname == "SQLITE_BUSY_SNAPSHOT", e
        conn.rollback()
"""


def old(box, name, **args):
    m = box.member(name, load=False, **args)
    m.call("load", lib=old_release.built("0.2.0", "libdust.so"), conn="loader")
    return m


@pytest.mark.parametrize("leader", ["old", "new"])
def test_a_counter_in_a_mixed_cluster(box, leader):
    a = old(box, "a").create()
    b = box.member("b", env={"DUST_TRANSACTIONS": "auto"}).join(a)
    a.script("CREATE TABLE t(n); INSERT INTO t VALUES(0)")
    box.settle(a, b)
    box.led_by(*([a, b] if leader == "old" else [b, a]))
    processes = [a, b, box.member("new client", path=a.path, env={"DUST_TRANSACTIONS": "auto"}).again(),
                 old(box, "old client", path=b.path).again()]
    for process, work in [(p, p.start("py", conn="main", code=COUNT)) for p in processes]:
        process.get(work)
    box.settle(*processes)
    assert a.one("SELECT n FROM t") == 160


def test_the_old_version_opens_a_member_that_keeps_auto(box):
    m = box.member("a")
    m.open("file:%s?bind=%s&transactions=auto" % (m.path, m.address), uri=True)
    m.sql("CREATE TABLE t(n)")
    m.end()
    earlier = old(box, "old", path=m.path).again()
    earlier.sql("INSERT INTO t VALUES(1)")
    assert earlier.one("PRAGMA dust_transactions") == "deferred"
    earlier.end()
    assert m.restart().one("PRAGMA dust_transactions") == "auto"
