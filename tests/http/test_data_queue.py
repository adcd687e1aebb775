"""/db/execute?queue."""
import time

import pytest

from cluster import SLOW, wait_until

INSERT = "INSERT INTO t VALUES(?)"


@pytest.fixture
def db(server):
    server.execute("CREATE TABLE t(a UNIQUE)")
    return server


def queue(server, *statements, params="", **how):
    r = server.post("/db/execute?queue&" + params, list(statements), **how)
    assert r.results == [] and list(r.json) == ["results", "sequence_number"]
    return r.json["sequence_number"]


def values(server):
    return [a for a, in server.rows("SELECT a FROM t ORDER BY rowid")]


def lock(box, server):
    """A process that holds the write lock, and so holds up the queue."""
    other = box.worker()
    other.open(server.path)
    other.sql("BEGIN IMMEDIATE")
    return other


def test_queued_writes_arrive_in_order(db):
    numbers = [queue(db, [INSERT, i]) for i in range(20)]
    assert numbers == sorted(set(numbers)) and abs(numbers[0] - time.time_ns()) < 600e9
    wait_until("they are written", lambda: values(db) == list(range(20)))
    assert queue(db, [INSERT, 20], params="wait") > numbers[-1] and values(db)[-1] == 20


@pytest.mark.short
def test_a_bad_request_harms_no_other(db, box):
    other = lock(box, db)
    queue(db, [INSERT, 1])
    queue(db, [INSERT, 2], "INSERT OR ROLLBACK INTO t VALUES(1)", "INSERT INTO missing VALUES(1)", [INSERT, 3])
    queue(db, "BEGIN", [INSERT, 4])
    queue(db, "CREATE TEMP TABLE t(a)")
    queue(db, [INSERT, 5], [INSERT, 1], params="transaction")
    queue(db, [INSERT, 6], params="transaction")
    other.sql("COMMIT")
    queue(db, params="wait")
    assert values(db) == [1, 2, 3, 6]


def test_the_queue_is_bounded_in_requests(db, box):
    other, c = lock(box, db), db.connect()
    r = db.post("/db/execute?queue&wait&timeout=10ms", [[INSERT, 0]])
    assert (r.status, r.text) == (408, "queue wait timeout\n")
    for i in range(1, 1024):
        queue(db, [INSERT, i], connection=c)
    c.close()
    r = db.post("/db/execute?queue", [[INSERT, -1]])
    assert r.status == 503 and "queue is full" in r.text and r.headers["Retry-After"] == "1"
    other.sql("COMMIT")
    wait_until("they are written", lambda: values(db) == list(range(1024)))
    assert db.rows("SELECT count(*) FROM dust_log WHERE kind = 'transaction'")[0][0] < 10


def test_the_queue_is_bounded_in_bytes(db, box):
    other, big = lock(box, db), "a" * (15 << 20)
    statuses = [
        db.post("/db/execute?queue", [["INSERT INTO t VALUES(length(?) * 0 + ?)", big, i]]).status for i in range(5)]
    assert statuses == [200] * 4 + [503]
    other.sql("COMMIT")
    queue(db, params="wait")
    assert values(db) == [0, 1, 2, 3]


def test_the_queue_is_written_at_a_stop(db, box):
    other = lock(box, db)
    for i in range(10):
        queue(db, [INSERT, i])
    db.p.terminate()
    wait_until("it is stopping", lambda: db.get("/db/query?q=SELECT+1").status == 503)
    other.sql("COMMIT")
    assert db.p.wait(30 * SLOW) == 0
    wait_until("the other process sees them", lambda: other.one("SELECT count(*) FROM t") == 10)
