"""One-row inserts of concurrent requests share transactions, and each request still gets its own result."""
import concurrent.futures
import itertools
import threading

import pytest

from api import start_cluster
from cluster import wait_until

CLIENTS = 24
TABLE = "CREATE TABLE t(id INTEGER PRIMARY KEY, a UNIQUE CHECK(a >= 0))"


def in_parallel(client):
    with concurrent.futures.ThreadPoolExecutor(CLIENTS) as pool:
        return [x for part in pool.map(client, range(CLIENTS)) for x in part]


@pytest.mark.short
@pytest.mark.parametrize("bad", [False, True])
def test_each_request_gets_its_own_result(server, bad):
    server.execute(TABLE)

    def client(number):
        connection, kept = server.connect(), []
        for a in range(number * 100, number * 100 + 40):
            refused = bad and a % 13 == 0
            body = [["INSERT INTO t(a) VALUES(?)", -1 if refused else a]]
            result, = server.post("/db/execute", body, connection=connection).results
            if refused:
                assert "CHECK constraint failed" in result["error"]
            else:
                assert result["rows_affected"] == 1
                kept.append([result["last_insert_id"], a])
        return kept

    assert sorted(in_parallel(client)) == server.rows("SELECT id, a FROM t ORDER BY id")


def test_no_insert_is_lost_or_doubled_when_commits_time_out(box):
    """The leader stalls for longer than a commit waits, so that outcomes are unknown at first."""
    leader, follower, other = start_cluster(box, flags=["--timeout", 500, "--join-timeout", 30000])
    follower.execute("CREATE TABLE t(a)")
    stop, numbers, acknowledged = threading.Event(), itertools.count(), []

    def client(_):
        connection, unknown = follower.connect(), []
        while not stop.is_set():
            a = next(numbers)
            answer = follower.post("/db/execute", [["INSERT INTO t VALUES(?)", a]], connection=connection)
            if answer.status == 200:
                (unknown if "error" in answer.text else acknowledged).append(a)
        return unknown

    def goes_on():
        before = len(acknowledged)
        wait_until("inserts go on", lambda: len(acknowledged) > before + 500, 60)

    with concurrent.futures.ThreadPoolExecutor(1) as background:
        clients = background.submit(in_parallel, client)
        try:
            goes_on()
            leader.freeze()
            goes_on()
        finally:
            stop.set()
        unknown = set(clients.result())
    stored = [a for a, in other.rows("SELECT a FROM t ORDER BY a")]
    assert len(stored) == len(set(stored))
    assert [a for a in stored if a not in unknown] == sorted(acknowledged)
    assert follower.rows("SELECT value FROM dust_metrics WHERE name = 'commits'")[0][0] < len(stored)
