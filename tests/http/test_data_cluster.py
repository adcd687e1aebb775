"""The data routes in a cluster: read levels, a change of leader, and the loss of the majority."""
import concurrent.futures
import threading

import pytest

from api import Server, start_cluster
from cluster import wait_until

TABLE = "CREATE TABLE t(a)"
INSERT = "INSERT INTO t VALUES(?)"
COUNT = "SELECT count(*) FROM t"
NO_LEADER = (503, "leader not found\n")


def status(server, name):
    return server.rows("SELECT dust_status('%s')" % name, "level=none")[0][0]


def voters(server):
    return server.rows("SELECT count(*) FROM dust_members WHERE role = 'voter'", "level=none")[0][0]


def leader_without_majority(box):
    """A leader whose commits time out soon, and its one follower, which is frozen."""
    a = Server(box, "a", flags=["--timeout", 300]).up()
    b = Server(box, "b", join=a).up()
    wait_until("both vote", lambda: voters(a) == 2)
    a.execute(TABLE)
    b.freeze()
    return a, b


def test_a_client_reads_its_writes_through_any_member(servers):
    for i, level in enumerate(["", "level=weak", "level=STRONG", "level=linearizable", "level=auto", "level=what"] * 2):
        a, b, c = (servers[(i + k) % 3] for k in range(3))
        a.execute("DROP TABLE IF EXISTS t")
        b.execute("CREATE TABLE IF NOT EXISTS t(a)")
        c.execute([INSERT, i])
        assert a.rows("SELECT a FROM t", level) == [[i]]
        assert b.post("/db/request?level=none", [COUNT, [INSERT, 0]]).results[0]["values"] == [[1]]


def test_freshness(servers):
    leader, follower, other = servers
    follower.execute(TABLE)
    stale = '{"results":[],"error":"stale read"}'
    assert leader.rows(COUNT, "level=none&freshness=1ns") == [[0]]
    wait_until("it has heard from the leader",
               lambda: follower.post("/db/query?level=none&freshness=1h", [COUNT]).text != stale)
    leader.kill9()
    other.kill9()
    for route in "/db/query", "/db/request":
        path = route + "?level=none&freshness=500ms&freshness_strict"
        wait_until("it is stale", lambda: follower.post(path, [COUNT]).text == stale)
    for params in "level=none", "level=NONE&freshness=0", "level=none&freshness=1h", "level=none&freshness=100000h":
        assert follower.rows(COUNT, params) == [[0]]


def test_without_a_leader(servers):
    a, b, c = servers
    a.execute(TABLE)
    assert c.rows(COUNT) == [[0]]
    a.kill9()
    b.kill9()
    requests = [("/db/execute", [[INSERT, 1]]), ("/db/execute?transaction", ["DELETE FROM t"]),
                ("/db/query", ["SELECT 1"]), ("/db/request", [COUNT, [INSERT, 1]]),
                ("/db/execute", ["INSERT INTO missing VALUES(1)"])]
    with concurrent.futures.ThreadPoolExecutor(len(requests)) as pool:
        assert [(r.status, r.text) for r in pool.map(lambda x: c.post(*x), requests)] == [NO_LEADER] * len(requests)
    for path, body in requests + [("/db/execute?queue", [[INSERT, 1]])]:
        r = c.post(path, body)
        assert (r.status, r.text) == NO_LEADER
    assert c.post("/db/execute?queue&noleader", [[INSERT, 2]]).status == 200
    a.restart()
    wait_until("the queue is written", lambda: c.post("/db/execute?queue&wait", []).status == 200, 60)
    assert c.rows("SELECT a FROM t") == [[2]]


@pytest.mark.parametrize("statement, changes", [([INSERT, 1], 1), (["INSERT INTO t VALUES(?), (2)", 1], 2)])
def test_an_unknown_outcome_is_resolved(box, statement, changes):
    a, b = leader_without_majority(box)
    with concurrent.futures.ThreadPoolExecutor() as pool:
        write = pool.submit(a.execute, statement)
        wait_until("the commit has timed out", lambda: "may still commit" in a.log())
        b.thaw()
        assert write.result() == [{"last_insert_id": changes, "rows_affected": changes}]
    assert b.rows(COUNT) == [[changes]]


def test_an_outcome_that_stays_unknown_is_reported(box):
    a, b = leader_without_majority(box)
    r = a.post("/db/execute?timeout=1s", [["INSERT INTO t VALUES(?) RETURNING a", 1]])
    b.thaw()
    assert (r.status, r.text) == (200, '{"results":[],"error":"leadership lost while committing log"}')


def test_a_commit_that_has_aborted_is_run_again(box):
    a, b, c = start_cluster(box, flags=["--timeout", 1000, "--join-timeout", 30000])
    wait_until("all vote", lambda: voters(a) == 3)
    a.execute(TABLE)
    assert b.rows(COUNT) == c.rows(COUNT) == [[0]]
    b.freeze()
    c.freeze()
    with concurrent.futures.ThreadPoolExecutor() as pool:
        write = pool.submit(a.execute, [INSERT, 1], "INSERT INTO t SELECT count(*) FROM t RETURNING a",
                            params="timeout=10m")
        wait_until("the commit has timed out", lambda: "may still commit" in a.log())
        a.freeze()
        for server in b, c:
            server.kill9()  # with the entry still in its socket
            server.restart()
        wait_until("they serve", lambda: b.up().post("/db/query", [COUNT]).status == 200)
        b.execute([INSERT, 0], params="timeout=1m")
        a.thaw()
        first, second = write.result()
    assert first == {"last_insert_id": 2, "rows_affected": 1} and second["values"] == [[2]]
    assert c.rows("SELECT a FROM t") == [[0], [1], [2]]


def test_a_server_without_a_leader_stops_and_reports_its_queue(box):
    a, b = leader_without_majority(box)
    wait_until("there is no leader", lambda: not status(a, "leader"))
    for i in range(3):
        assert a.post("/db/execute?queue&noleader", ["CREATE TABLE u%d(a)" % i]).status == 200
    a.stop()
    b.thaw()
    wait_until("it is logged", lambda: "writing 3 queued requests" in a.log())


@pytest.mark.parametrize("how", ["kill9", "freeze"])
def test_a_lost_leader_loses_and_doubles_no_row(box, how):
    leader, *followers = start_cluster(box)
    wait_until("all vote", lambda: voters(leader) == 3)
    leader.execute(TABLE)
    acknowledged, done = [], threading.Event()

    def client(server, params, rows):
        c, n = server.connect(), 0
        while not done.is_set():
            names = ["%s %s %d %d" % (server.name, params, rows, n + i) for i in range(rows)]
            server.execute(*[[INSERT, name] for name in names], params=params, connection=c)
            acknowledged.extend(names)
            n += rows
            if params == "":
                assert server.rows("SELECT count(*) FROM t WHERE a = '%s'" % names[0], connection=c) == [[1]]
        c.close()

    with concurrent.futures.ThreadPoolExecutor(8) as pool:
        clients = [pool.submit(client, server, params, rows) for server in followers
                   for params, rows in [("", 1), ("", 3), ("transaction", 2), ("queue&wait", 1)]]
        try:
            wait_until("they write", lambda: len(acknowledged) > 200)
            getattr(leader, how)()
            wait_until("another leads", lambda: status(followers[0], "leader") in [f.address for f in followers])
            so_far = len(acknowledged)
            wait_until("they write on", lambda: len(acknowledged) > so_far + 200)
        finally:
            done.set()
            leader.kill9()
        for c in clients:
            c.result()
    for server in followers:
        assert sorted(a for a, in server.rows("SELECT a FROM t")) == sorted(acknowledged)
