"""Streams of libSQL's protocol on one member: transactions, batons, tokens and limits."""
import json
import time
from concurrent.futures import ThreadPoolExecutor

import pytest

from api import Server, refusal
from cluster import wait_until
from hrana import CLOSE, Failure, Stream, atomic, execute, rows_of, sequence

ANN, BOB, READER, MONITOR = (name * 16 for name in "abrm")
SLOW_QUERY = "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n LIMIT 300000) SELECT count(*) FROM n"
USERS = [{"username": "ann", "token": ANN, "password": "secret", "perms": ["query", "execute"]},
         {"username": "bob", "token": BOB, "perms": ["all"]},
         {"username": "reader", "token": READER, "perms": ["query"]},
         {"username": "monitor", "token": MONITOR, "perms": ["status"]}]


def write_users(box, users):
    with open(box.path("users.json"), "w") as f:
        json.dump(users, f)
    return box.path("users.json")


@pytest.fixture
def stream(server):
    server.execute("CREATE TABLE t(v UNIQUE)")
    return Stream(server)


@pytest.fixture
def guarded(box):
    server = Server(box, flags=["--auth", write_users(box, USERS)]).up()
    Stream(server, ANN).run("CREATE TABLE t(v UNIQUE)")
    return server


# ---- transactions ----

def test_a_transaction_is_isolated_and_has_savepoints(server, stream):
    for sql in ("BEGIN IMMEDIATE", "INSERT INTO t VALUES (1)", "SAVEPOINT s", "INSERT INTO t VALUES (2)",
                "ROLLBACK TO s", "RELEASE s"):
        stream.run(sql)
    assert stream.fails("INSERT INTO t VALUES (1)").code == "SQLITE_CONSTRAINT"
    assert stream.rows("SELECT * FROM t") == [[1]] and server.rows("SELECT * FROM t") == []
    stream.run("COMMIT")
    assert server.rows("SELECT * FROM t") == [[1]] and stream.is_autocommit()


@pytest.mark.parametrize("begin", ["BEGIN TRANSACTION READONLY", "begin /* */ readonly;"])
def test_a_read_only_transaction_keeps_its_snapshot_and_cannot_write(server, stream, begin):
    server.execute("CREATE VIRTUAL TABLE f USING fts4", "INSERT INTO f VALUES ('a')")
    server.execute("INSERT INTO f VALUES ('b')")
    stream.run(begin)
    assert stream.rows("SELECT * FROM t") == []
    for sql in "INSERT INTO t VALUES (1)", "DROP TABLE t", "PRAGMA user_version = 1", "SELECT optimize(f) FROM f":
        assert stream.fails(sql).code == "SQLITE_READONLY", sql
    assert stream.fails("PRAGMA query_only = 0").code == "SQLITE_AUTH"
    server.execute("INSERT INTO t VALUES (2)")
    assert stream.rows("SELECT * FROM t") == []
    stream.ask(sequence("COMMIT; INSERT INTO t VALUES (3)"))
    Stream(server).send(execute(begin), CLOSE)
    Stream(server).run("INSERT INTO t VALUES (4), (5)")
    assert server.rows("SELECT count(*) FROM t") == [[4]]


def test_a_transaction_that_read_old_rows_fails_and_nothing_runs_outside_it(server, stream):
    stream.run("BEGIN")
    assert stream.rows("SELECT count(*) FROM t") == [[0]]
    server.execute("INSERT INTO t VALUES (1)")
    for sql in "INSERT INTO t VALUES (2)", "INSERT INTO t VALUES (3)", "SELECT 1":
        failure = stream.fails(sql)
        assert failure.code == "SQLITE_BUSY" and "Run it again" in failure.message
    assert not stream.is_autocommit()
    assert stream.fails("COMMIT").code == "SQLITE_BUSY" and stream.is_autocommit()
    stream.run("ROLLBACK")
    assert stream.rows("SELECT * FROM t") == [[1]]


def test_in_version_2_nothing_runs_after_sqlite_has_rolled_back(server, stream):
    stream.version = 2
    stream.ask(sequence("BEGIN; INSERT INTO t VALUES (1)"))
    assert stream.fails("INSERT OR ROLLBACK INTO t VALUES (1)").code == "SQLITE_CONSTRAINT"
    assert stream.fails("INSERT INTO t VALUES (2)").code == "TRANSACTION_CLOSED"
    stream.run("ROLLBACK")
    assert stream.rows("SELECT * FROM t") == []


def test_batches_that_read_before_they_write_are_run_again_and_never_fail(server, stream):
    stream.run("INSERT INTO t VALUES (0)")

    def count(_):
        result = Stream(server).once(atomic("SELECT abs(v) FROM t", "UPDATE t SET v = v + 1"))["result"]
        assert not any(result["step_errors"])
        return rows_of(result["step_results"][1])[0][0]

    with ThreadPoolExecutor(8) as pool:
        assert sorted(pool.map(count, range(200))) == list(range(200))


def test_nothing_of_a_stream_reaches_another(server, stream):
    stream.ask(sequence("PRAGMA foreign_keys = 0; PRAGMA case_sensitive_like = 1; INSERT INTO t VALUES (1), (2)"))
    state = "SELECT last_insert_rowid(), changes(), total_changes(), 'a' LIKE 'A', * FROM pragma_foreign_keys"
    Stream(server).run("INSERT INTO t VALUES (3), (4), (5)")
    assert Stream(server).rows(state) == [[0, 0, 0, 1, 1]]
    assert stream.rows(state) == [[2, 2, 2, 0, 0]]
    stream.run("CREATE TEMP TABLE t(x)")
    assert stream.rows("SELECT count(*) FROM t") == [[0]] and Stream(server).rows("SELECT count(*) FROM t") == [[5]]


def test_a_restart_ends_only_what_was_held(server, stream):
    temporary, free = Stream(server), Stream(server)
    temporary.run("CREATE TEMP TABLE t(x)")
    free.ask({"type": "store_sql", "sql_id": 1, "sql": "SELECT count(*) FROM t"})
    stream.ask(sequence("BEGIN; INSERT INTO t VALUES (1)"))
    assert server.stop() == 0
    server.restart().up()
    assert stream.fails("COMMIT").code == "TRANSACTION_LOST"
    assert temporary.fails("INSERT INTO t VALUES (1)").code == "STREAM_EXPIRED"
    assert free.rows(1) == stream.rows("SELECT count(*) FROM t") == [[0]]


# ---- limits ----

def test_a_silent_client_loses_the_write_lock_to_a_writer_that_waits(server, stream):
    reader = Stream(server)
    reader.ask(sequence("BEGIN; SELECT * FROM t"))
    began = time.monotonic()
    stream.ask(sequence("BEGIN IMMEDIATE; INSERT INTO t VALUES (1)"))
    Stream(server).run("INSERT INTO t VALUES (2)")
    assert time.monotonic() - began >= 4.9
    assert stream.fails("INSERT INTO t VALUES (3)").code == "TRANSACTION_TIMEOUT"
    assert stream.fails("COMMIT").code == "TRANSACTION_TIMEOUT"
    assert reader.rows("SELECT * FROM t") == [] and stream.rows("SELECT * FROM t") == [[2]]


def test_a_silent_client_keeps_the_write_lock_while_nobody_waits(server, stream):
    stream.ask(sequence("BEGIN IMMEDIATE; INSERT INTO t VALUES (1)"))
    wait_until("the lock is old", lambda: server.rows("SELECT dust_status('turn_age_ms') > 5500") == [[1]], 60, 0.5)
    stream.run("COMMIT")


def test_a_stop_answers_the_writer_that_waits_and_a_sequence_says_what_it_has_committed(server, stream):
    endless = "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i FROM n) SELECT count(*) FROM n"
    with ThreadPoolExecutor() as pool:
        script = pool.submit(Stream(server).once, sequence(f"SELECT 1; INSERT INTO t VALUES (1); {endless}"))
        wait_until("it has committed", lambda: server.rows("SELECT * FROM t"))
        stream.run("BEGIN IMMEDIATE")
        writer = pool.submit(Stream(server).send, execute("DELETE FROM t WHERE v = 2"))
        wait_until("it waits", lambda: server.rows("SELECT dust_status('turn_waiting')") == [[1]])
        assert server.stop() == 0
        assert writer.result()[0].get("error", {}).get("code") in (None, "UNAVAILABLE")
        with pytest.raises(Failure, match="PARTLY_COMMITTED.*statement 2,"):
            script.result()


def test_short_statements_are_abandoned_when_their_client_goes(server, stream):
    short = SLOW_QUERY.replace("300000", "30000") + ";"
    connection = server.connect()
    script = sequence("BEGIN IMMEDIATE;" + short * 2000 + "INSERT INTO t VALUES (1); COMMIT")
    connection.request("POST", "/v2/pipeline", json.dumps({"requests": [script]}))
    wait_until("it has the lock", lambda: server.rows("SELECT dust_status('turn_held')") == [[1]])
    connection.close()
    stream.run("INSERT INTO t VALUES (2)")
    assert stream.rows("SELECT * FROM t") == [[2]]


def test_a_response_cannot_fill_the_disk_with_names_alone(box, small_disk):
    stream = Stream(Server(box, path=small_disk("small", 200, 1) + "/a.db").up())
    store = {"type": "store_sql", "sql_id": 1, "sql": f"SELECT 1 AS {'x' * 10**6}"}
    results = stream.send(store, *[{"type": "describe", "sql_id": 1}] * 300)
    assert results[1]["type"] == "ok" and results[-1]["error"]["code"] == "LIMIT_EXCEEDED"


def test_a_busy_client_cannot_keep_a_writer_waiting_for_ever(server, stream):
    stream.run("BEGIN IMMEDIATE")
    with ThreadPoolExecutor() as pool:
        writer = pool.submit(Stream(server).run, "INSERT INTO t VALUES (2)")
        with pytest.raises(Failure, match="TRANSACTION_TIMEOUT"):
            wait_until("it loses the lock", lambda: not stream.rows(SLOW_QUERY), 60, 0.05)
        assert writer.result()["affected_row_count"] == 1


def test_open_transactions_are_limited_for_a_user_and_for_the_member(guarded):
    def begin(token):
        stream = Stream(guarded, token)
        stream.run("BEGIN")
        return stream

    first, *_ = [begin(ANN) for _ in range(100)]
    refused = Stream(guarded, ANN)
    results = refused.send(execute("BEGIN"), execute("INSERT INTO t VALUES (1)"))
    assert [r["error"]["code"] for r in results] == ["LIMIT_EXCEEDED", "TRANSACTION_CLOSED"]
    assert refused.fails("CREATE TEMP TABLE x(x)").code == "LIMIT_EXCEEDED"
    for _ in range(28):
        begin(BOB)
    assert Stream(guarded, BOB).fails("SAVEPOINT s").code == "LIMIT_EXCEEDED"
    assert not any(Stream(guarded, ANN).once(atomic("INSERT INTO t VALUES (2)"))["result"]["step_errors"])
    first.send(CLOSE)
    refused.run("BEGIN")
    assert refused.rows("SELECT * FROM t") == [[2]]


def test_readers_leave_places_for_writers_and_a_password_is_the_same_user_as_its_token(guarded):
    for _ in range(64):
        Stream(guarded, READER).run("BEGIN")
    assert Stream(guarded, READER).fails("BEGIN").code == "LIMIT_EXCEEDED"
    stream = Stream(guarded, ANN)
    stream.run("BEGIN IMMEDIATE")
    reply = guarded.post("/v3/pipeline", {"baton": stream.baton, "requests": [execute("COMMIT")]}, login="ann:secret")
    assert reply.json["results"][0]["type"] == "ok"


def test_settings_are_limited(stream):
    for size in range(200):
        stream.run(f"PRAGMA cache_size = {size + 10}")
    assert stream.fails("PRAGMA cache_size = " + "0" * 3000).code == "LIMIT_EXCEEDED"
    assert stream.rows("PRAGMA cache_size") == [[209]]


# ---- batons ----

@pytest.mark.parametrize("first", ["SELECT 1", "BEGIN"])
def test_a_baton_cannot_be_forged_replayed_or_used_by_another_user(guarded, first):
    stream = Stream(guarded, ANN)
    stream.run(first)
    good = stream.baton
    for token, baton in [(BOB, good), (ANN, good[:-4]), (ANN, "x"), (ANN, good[:50] + good[50:].swapcase())]:
        thief = Stream(guarded, token)
        thief.baton = baton
        assert thief.fails("INSERT INTO t VALUES (1)").code == "BATON_INVALID"
    as_relay = guarded.post("/v3/pipeline", {"baton": good, "requests": []},
                            headers={"Authorization": "Bearer " + BOB, "X-Dust-Relay": good})
    assert as_relay.json["code"] == "BATON_INVALID"

    stream.run("INSERT INTO t VALUES (2)")
    newest, stream.baton = stream.baton, good
    assert stream.fails("INSERT INTO t VALUES (3)").code == "BATON_REUSED"
    stream.baton = newest
    assert stream.rows("SELECT * FROM t") == [[2]]


def test_a_commit_that_is_sent_twice_is_not_reported_as_rolled_back(stream):
    stream.ask(sequence("BEGIN; INSERT INTO t VALUES (1)"))
    baton = stream.baton
    stream.once(execute("COMMIT"))
    stream.baton = baton
    assert "may have committed" in stream.fails("COMMIT").message


def test_a_baton_is_only_for_its_cluster(box, stream):
    stream.run("SELECT 1")
    assert stream.on(Server(box, "other").up()).fails("SELECT 1").code == "BATON_INVALID"


# ---- tokens ----

def test_a_token_has_its_users_permissions(guarded):
    for token in None, "wrong", MONITOR, "ann:secret":
        failure = Stream(guarded, token).fails("SELECT 1")
        assert failure.status == 401 and failure.code == "UNAUTHORIZED"
    reader = Stream(guarded, READER)
    for sql in "INSERT INTO t VALUES (1)", "CREATE TEMP TABLE x(x)", "BEGIN IMMEDIATE", "PRAGMA user_version = 1":
        assert 'permission "execute"' in reader.fails(sql).message, sql
    assert not any(reader.ask(atomic("SELECT * FROM t", begin="BEGIN TRANSACTION READONLY"))["result"]["step_errors"])
    assert "backup" in reader.fails("SELECT statements FROM dust_log").message
    assert guarded.get("/status", headers={"Authorization": "Bearer " + MONITOR}).status == 200
    assert guarded.get("/v3", login="ann:secret").status == 200
    assert guarded.get("/v3", login="bob:").status == 401


def test_a_permission_that_is_withdrawn_ends_an_open_transaction_too(box, guarded):
    stream = Stream(guarded, ANN)
    stream.ask(sequence("BEGIN; INSERT INTO t VALUES (1)"))
    write_users(box, [{**USERS[0], "perms": ["query"]}])
    guarded.hang_up().says("reloaded the users")
    assert stream.fails("COMMIT").code == "SQLITE_READONLY"
    assert Stream(guarded, ANN).rows("SELECT * FROM t") == []


@pytest.mark.parametrize("users, text", [
    ([{"username": "a", "token": "short"}], "at least 16"), ([{"username": "a", "token": "a b" * 8}], "no space"),
    ([{"username": "a", "token": 10**20}], "at least 16"), ([{"username": "*", "token": ANN}], "everybody"),
    ([{"username": name, "token": ANN} for name in "ab"], "another user's"), ([{"username": "a"}], '"token"')])
def test_a_token_that_protects_nothing_is_refused(box, users, text):
    said = refusal(box, "--http", "127.0.0.1:0", "--auth", write_users(box, users))
    assert text in said and ANN not in said
