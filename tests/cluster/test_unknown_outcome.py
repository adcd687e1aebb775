"""After an unknown outcome, the status and the metrics are about that very transaction."""
import pytest

from cluster import wait_until

UNKNOWN = "SQLITE_IOERR_COMMIT_ATOMIC"


def pair(box, name):
    """A leader whose commits time out soon, and the other voter. The leader stays one while that is frozen."""
    a, b = box.member(name + "1"), box.member(name + "2")
    a.open("file:%s?vfs=dust&bind=%s&timeout=2s&election=6s" % (a.path, a.address), uri=True)
    a.sql("CREATE TABLE t(v)")
    b.join(a)
    box.settle(a, b)
    return a, b


def named(m, conn):
    return m.one("SELECT dust_status('connection_unknown')", conn=conn)


@pytest.mark.parametrize("process", ["host", "client"])
def test_a_commit_that_times_out_is_counted(box, process):
    a, b = pair(box, "a")
    writer = a if process == "host" else box.member("client", path=a.path)
    writer.open("file:%s?timeout=2s" % a.path, uri=True, conn="writer")
    writer.script("BEGIN; INSERT INTO t VALUES(1)", conn="writer")
    b.freeze()
    assert writer.error("COMMIT", conn="writer").name == UNKNOWN
    wait_until("it is counted", lambda: a.one("SELECT value FROM dust_metrics WHERE name = 'commits_unknown'") == 1, 5)


def test_a_transaction_that_changed_nothing(box):
    a, b = pair(box, "a")
    a.again(conn="writer")
    a.sql("SELECT * FROM t", conn="writer")
    a.sql("PRAGMA dust_consistency = stale", conn="writer")
    a.script("BEGIN; INSERT INTO t VALUES(1)", conn="writer")
    b.freeze()
    assert a.error("COMMIT", conn="writer").name == UNKNOWN
    assert named(a, "writer") is not None
    a.sql("BEGIN IMMEDIATE", conn="writer")
    assert a.error("COMMIT", conn="writer").name == UNKNOWN
    assert named(a, "writer") is None
    assert "changed nothing" in a.one("SELECT dust_status('connection_error')", conn="writer")


def test_two_members_on_one_connection(box):
    (a, b), (c, d) = pair(box, "a"), pair(box, "c")
    a.sql("ATTACH ? AS other", "file:%s?timeout=2s" % c.path)
    for schema, follower in (("main", b), ("other", d)):
        a.script("BEGIN; INSERT INTO %s.t VALUES(1)" % schema)
        follower.freeze()
        assert a.error("COMMIT").name == UNKNOWN
        follower.thaw()
        assert named(a, "main") in a.one("SELECT dust_status('connection_error')")
        a.sql("ROLLBACK")
