"""libSQL's protocol in a cluster: requests that move between members, and members that are lost."""
import itertools
import json
import socket
import ssl
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest

from api import Server, start_cluster
from cluster import SLOW, wait_until
from hrana import CLOSE, Failure, Stream, atomic, execute, response_of, rows_of, sequence, step
from proxy import certificate
from test_data_cluster import leader_without_majority
from test_database_routes import serve_directory

TOKEN = "t" * 16


@pytest.fixture
def servers(servers):
    servers[0].execute("CREATE TABLE t(a)")
    return servers


def test_a_stream_moves_between_members_with_all_its_state(servers):
    stream, turns = Stream(None), itertools.cycle(servers)
    stream.on(next(turns)).ask({"type": "store_sql", "sql_id": 1, "sql": "INSERT INTO t VALUES (?)"})
    stream.on(next(turns)).run("PRAGMA case_sensitive_like = 1")
    for i in range(1, 20):
        stream.on(next(turns)).run(1, i)
        seen = stream.on(next(turns)).rows("SELECT count(*), last_insert_rowid(), changes(), 'a' LIKE 'A' FROM t")
        assert seen == [[i, i, 1, 0]]
    stream.on(next(turns)).run("CREATE TABLE u(x)")
    assert stream.on(next(turns)).rows("SELECT * FROM u") == []


def test_a_baton_is_spent_on_all_members(servers):
    a, b, c = servers
    for first in "SELECT 1", "BEGIN":
        for user, other in (a, b), (b, a), (b, c), (b, b):
            stream = Stream(a)
            stream.run(first)
            baton = stream.baton
            stream.on(user).send(execute("SELECT 1"), CLOSE)
            stream.baton = baton
            assert stream.on(other).fails("INSERT INTO t VALUES (1)").code == "BATON_REUSED"


def transact_in_turns(stream, servers):
    turns = itertools.cycle(servers)
    for sql in "CREATE TABLE u(a)", "BEGIN IMMEDIATE", "INSERT INTO u VALUES (1)", "CREATE TEMP TABLE x(a)":
        stream.on(next(turns)).run(sql)
    big = bytes(range(256)) * 4000
    for _ in servers:
        assert stream.on(next(turns)).rows("SELECT a, ? FROM u", big) == [[1, big]]
        assert stream.cursor(step("SELECT * FROM x"))[0]["type"] == "step_begin"
    stream.on(next(turns)).run("COMMIT")
    for _ in servers:
        assert stream.on(next(turns)).rows("SELECT count(*) FROM u LEFT JOIN x") == [[1]]


def test_a_transaction_goes_through_any_member_over_tls(box):
    with open(box.path("users.json"), "w") as f:
        json.dump([{"username": "ann", "token": TOKEN, "perms": ["all"]}], f)
    servers = []
    for name in "ab":
        cert, key = certificate(box, name)
        flags = ["--auth", box.path("users.json"), "--http-cert", cert, "--http-key", key]
        servers.append(Server(box, name, flags, join=servers[0] if servers else None,
                              tls=ssl.create_default_context(cafile=cert)).up())
    transact_in_turns(Stream(None, TOKEN), servers)

    # Somebody else at the holder's address gets neither the token nor the request.
    a, b = servers
    stream = Stream(b, TOKEN)
    stream.run("BEGIN")
    b.kill9()
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(*certificate(box, "stranger"))
    with socket.create_server(("127.0.0.1", b.port)) as listener, ThreadPoolExecutor() as pool:
        listener.settimeout(60 * SLOW)
        failure = pool.submit(stream.on(a).fails, "COMMIT")
        for _ in "pinned key", "trusted certificate":
            try:
                assert context.wrap_socket(listener.accept()[0], server_side=True).recv(1000) == b""
            except (ssl.SSLError, ConnectionError):
                pass
        assert failure.result().code == "TRANSACTION_LOST"


def test_a_transaction_in_a_named_database_goes_through_any_member(box):
    first = serve_directory(box)
    servers = [first, serve_directory(box, "b", join=first)]
    assert servers[0].request("PUT", "/my%20shop/%C3%BC.db/db").status == 201
    transact_in_turns(Stream(None, database="my%20shop/%C3%BC.db"), servers)


def test_a_silent_client_loses_the_lock_to_a_writer_on_another_member(servers):
    a, b, c = servers
    stream = Stream(b)
    stream.ask(sequence("BEGIN IMMEDIATE; INSERT INTO t VALUES (1)"))
    c.execute("INSERT INTO t VALUES (2)", params="timeout=15s")
    assert stream.on(a).fails("COMMIT").code == "TRANSACTION_TIMEOUT"
    assert stream.rows("SELECT * FROM t") == [[2]]


def test_a_transaction_whose_member_is_killed_is_lost_and_its_stream_goes_on(servers):
    a, b, c = servers
    free, held, committing = Stream(b), Stream(b), Stream(b)
    free.run("INSERT INTO t VALUES (1)")
    held.ask(sequence("BEGIN; SELECT * FROM t"))
    committing.ask(sequence("BEGIN IMMEDIATE; INSERT INTO t VALUES (2)"))
    b.kill9()
    assert committing.on(c).fails("COMMIT").code == "TRANSACTION_LOST"
    for server in a, c:
        failure = held.on(server).fails("INSERT INTO t VALUES (3)")
        assert failure.code == "TRANSACTION_LOST" and "nothing of it was committed" in failure.message
    held.run("ROLLBACK")
    assert free.on(a).rows("SELECT last_insert_rowid()") == held.rows("SELECT * FROM t") == [[1]]


@pytest.mark.parametrize("begin, code", [("BEGIN", "TRANSACTION_LOST"), ("SAVEPOINT outer", "OUTCOME_UNKNOWN")])
def test_nothing_runs_outside_a_transaction_whose_member_hangs_at_a_release(servers, begin, code):
    a, b, c = servers
    stream = Stream(b)
    stream.ask(sequence(f"{begin}; INSERT INTO t VALUES ('debit'); SAVEPOINT s"))
    b.freeze()
    for sql in "RELEASE s", "ROLLBACK TO s", "INSERT INTO t VALUES ('credit')":
        assert stream.on(c).fails(sql).code == code
    stream.run("ROLLBACK")
    assert stream.rows("SELECT * FROM t") == []
    b.thaw()


def test_a_member_that_hangs_is_given_up(servers):
    a, b, c = servers
    free, reading, read_only, committing = Stream(b), Stream(b), Stream(b), Stream(b)
    read_only.run("BEGIN READONLY")
    free.run("SELECT 1")
    reading.run("BEGIN")
    committing.ask(sequence("BEGIN IMMEDIATE; INSERT INTO t VALUES (2)"))
    b.freeze()
    assert reading.on(c).fails("INSERT INTO t VALUES (3)").code == "TRANSACTION_LOST"
    assert read_only.on(c).fails("COMMIT").code == "TRANSACTION_LOST"
    assert committing.on(a).fails("COMMIT").code == "OUTCOME_UNKNOWN"
    assert free.on(c).run("INSERT INTO t VALUES (4)")["affected_row_count"] == 1

    # The client must not be told afterwards that nothing was committed.
    assert committing.is_autocommit()
    assert "no transaction is active" in committing.fails("COMMIT").message
    b.thaw()


@pytest.mark.parametrize("how", ["kill9", "freeze"])
def test_the_loss_of_the_leader_is_a_pause_for_requests_without_a_transaction(servers, how):
    leader, *followers = servers
    acknowledged, done = [], threading.Event()

    def client(number):
        stream = Stream(followers[number % 2])
        for n in itertools.takewhile(lambda _: not done.is_set(), itertools.count()):
            insert = f"INSERT INTO t VALUES ('{number} {n}')"
            request = [execute(insert), execute(insert + " RETURNING a"), atomic("SELECT max(a) FROM t", insert),
                       sequence(f"BEGIN; {insert}; COMMIT")][number // 2]
            assert not any(stream.ask(request).get("result", {}).get("step_errors", []))
            acknowledged.append(f"{number} {n}")

    with ThreadPoolExecutor(8) as pool:
        clients = [pool.submit(client, number) for number in range(8)]
        try:
            wait_until("they write", lambda: len(acknowledged) > 200)
            getattr(leader, how)()
            so_far = len(acknowledged)
            wait_until("they write on", lambda: len(acknowledged) > so_far + 400, 60)
        finally:
            done.set()
            leader.kill9()
        for c in clients:
            c.result()
    assert sorted(a for a, in followers[0].rows("SELECT a FROM t")) == sorted(acknowledged)


def test_without_a_majority_a_request_fails_and_has_had_no_effect(servers):
    a, b, c = servers
    c.rows("SELECT * FROM t")
    a.kill9()
    b.kill9()
    results = Stream(c).send(execute("INSERT INTO t VALUES (1)"), execute("SELECT * FROM t"),
                             execute("SELECT * FROM u"), execute("BEGIN IMMEDIATE"), execute("DELETE FROM t"))
    assert [r["error"]["code"] for r in results] == ["UNAVAILABLE"] * 4 + ["TRANSACTION_CLOSED"]
    a.restart().up()
    wait_until("it serves", lambda: Stream(c).send(execute("SELECT * FROM t"))[0]["type"] == "ok", 60)
    assert Stream(c).rows("SELECT * FROM t") == []


@pytest.mark.parametrize("begun", [False, True])
def test_an_unknown_outcome_is_resolved(box, begun):
    a, b = leader_without_majority(box)
    b.thaw()
    stream, insert = Stream(a), "INSERT INTO t VALUES (1), (2) RETURNING a"
    if begun:
        stream.ask(sequence("BEGIN IMMEDIATE; " + insert))
    b.freeze()
    with ThreadPoolExecutor() as pool:
        write = pool.submit(stream.send, execute("COMMIT" if begun else insert), execute("INSERT INTO t VALUES (3)"))
        wait_until("the commit has timed out", lambda: "may still commit" in a.log())
        b.thaw()
        first, _ = (response_of(result)["result"] for result in write.result())
    assert begun or (rows_of(first), first["affected_row_count"], first["last_insert_rowid"]) == ([[1], [2]], 2, "2")
    assert b.rows("SELECT * FROM t") == [[1], [2], [3]]


def test_an_outcome_that_stays_unknown_has_its_own_code(box):
    a, b = leader_without_majority(box)
    with pytest.raises(Failure, match="OUTCOME_UNKNOWN.*Check the data"):
        Stream(a).once(execute("INSERT INTO t VALUES (1) RETURNING a"))
    b.thaw()


def test_a_commit_that_has_aborted_is_run_again_with_new_results(box):
    a, b, c = start_cluster(box, flags=["--timeout", 1000, "--join-timeout", 30000])
    a.execute("CREATE TABLE t(a)")
    assert b.rows("SELECT * FROM t") == c.rows("SELECT * FROM t") == []
    b.freeze()
    c.freeze()
    with ThreadPoolExecutor() as pool:
        write = pool.submit(Stream(a).once, atomic("INSERT INTO t SELECT count(*) FROM t RETURNING a + 10"))
        wait_until("the commit has timed out", lambda: "may still commit" in a.log())
        a.freeze()
        for server in b, c:
            server.kill9()  # with the entry still in its socket
            server.restart()
        wait_until("they serve", lambda: b.up().post("/db/query", ["SELECT 1"]).status == 200)
        b.execute("INSERT INTO t VALUES ('first')", params="timeout=1m")
        a.thaw()
        result = write.result()["result"]
    assert not any(result["step_errors"]) and rows_of(result["step_results"][1]) == [[11]]
    assert c.rows("SELECT a FROM t") == [["first"], [1]]
