"""libSQL's protocol on one member: requests, values, errors and the dialect."""
import json
import math
import os
import random
import sqlite3
from concurrent.futures import ThreadPoolExecutor

import pytest

from api import Server
from cluster import wait_until
from hrana import (CLOSE, GET_AUTOCOMMIT, Failure, Stream, atomic, batch, execute, ok, response_of, rows_of, sequence,
                   statement, step)

pytestmark = pytest.mark.rest

FAMILY = """CREATE TABLE parent(id INTEGER PRIMARY KEY, name);
CREATE TABLE child(parent REFERENCES parent {action});
INSERT INTO parent VALUES (1, 'a'); INSERT INTO child VALUES (1)"""
REBUILD = ["CREATE TABLE new(id INTEGER PRIMARY KEY, name NOT NULL)", "INSERT INTO new SELECT * FROM parent",
           "DROP TABLE parent", "ALTER TABLE new RENAME TO parent"]


@pytest.fixture
def stream(server):
    server.execute("CREATE TABLE t(id INTEGER PRIMARY KEY, v TEXT UNIQUE)")
    return Stream(server)


def codes(result):
    return [error and error["code"] for error in result["step_errors"]]


def test_values_come_back_as_they_were_sent(stream):
    values = [None, 0, -2**63, 2**63 - 1, 2**53 + 1, 1.0, -1e-300, 0.1, 1e300, "", "x'00'", "a\0b", "ü😀\"\n" * 30000,
              b"", b"\0", b"ab", b"abc", random.Random(1).randbytes(300000)]
    row, = stream.rows("SELECT " + ", ".join("?" * len(values)), *values)
    assert row == values and list(map(type, row)) == list(map(type, values))
    assert stream.rows("SELECT 1e999, -1e999") == [[math.inf, -math.inf]]
    unpadded = {"type": "execute", "stmt": {"sql": "SELECT ?", "args": [{"type": "blob", "base64": "YQ"}]}}
    assert rows_of(stream.ask(unpadded)["result"]) == [[b"a"]]


def test_a_result_has_its_columns_and_counts(stream):
    assert stream.run("INSERT INTO t VALUES (?, 'a')", 2**60) == {
        "cols": [], "rows": [], "affected_row_count": 1, "last_insert_rowid": str(2**60)}
    result = stream.run("INSERT INTO t(v) VALUES ('b'), ('c') RETURNING v")
    assert rows_of(result) == [["b"], ["c"]] and result["affected_row_count"] == 2
    assert stream.run("SELECT v, 1 AS one FROM t WHERE 0") == {
        "cols": [{"name": "v", "decltype": "TEXT"}, {"name": "one", "decltype": None}], "rows": [],
        "affected_row_count": 0, "last_insert_rowid": None}
    silent = stream.ask({"type": "execute", "stmt": {"sql": "DELETE FROM t RETURNING *", "want_rows": False}})["result"]
    assert silent["rows"] == [] and silent["affected_row_count"] == 3


def test_arguments_must_fit_the_parameters(stream):
    assert stream.rows("SELECT ?3, ?1", 1, 2, 3) == [[3, 1]]
    assert stream.rows("SELECT :a, @b, $c, :a", **{"a": 1, "@b": 2, "c": 3}) == [[1, 2, 3, 1]]
    assert stream.rows("SELECT :a, :b", 1, 2, b=5) == [[1, 5]]
    for sql, args, named in [("SELECT ?", [], {}), ("SELECT ?", [1, 2], {}), ("SELECT :a, :b", [], {"a": 1}),
                             ("SELECT :a", [], {"a": 1, "b": 2}), ("SELECT :a", [], {"@a": 1}),
                             ("INSERT INTO t(v) VALUES (?)", [1, 2], {})]:
        assert stream.fails(sql, *args, **named).code == "ARGS_INVALID", sql
    assert stream.rows("SELECT count(*) FROM t") == [[0]]


def test_errors_have_codes_and_leave_the_stream_usable(stream):
    stream.run("INSERT INTO t VALUES (1, 'a')")
    for sql, code, text in [("INSERT INTO t VALUES (2, 'a')", "SQLITE_CONSTRAINT", "UNIQUE constraint failed: t.v"),
                            ("SELECT * FROM u", "SQLITE_ERROR", "no such table: u"),
                            ("DELETE FROM t; SELECT 1", "SQL_MANY_STATEMENTS", "none was run"),
                            (" -- nothing", "SQL_NO_STATEMENT", "no statement"),
                            ("DELETE FROM t\0 WHERE 0", "SQLITE_ERROR", "NUL"),
                            ("ATTACH 'x.db' AS x", "SQLITE_AUTH", "other files"),
                            ("PRAGMA dust_consistency = stale", "SQLITE_AUTH", "cannot be set"),
                            ("SELECT dust_leave()", "SQLITE_ERROR", "cannot administer"),
                            ("ALTER TABLE t ALTER COLUMN v TO v BLOB", "SQLITE_ERROR", "only libSQL has ALTER COLUMN"),
                            ("SELECT vector32('[1]')", "SQLITE_ERROR", "only libSQL has vector")]:
        failure = stream.fails(sql)
        assert failure.code == code and text in failure.message, sql
    assert stream.rows("SELECT * FROM t; -- a comment") == [[1, "a"]]


def test_a_pragma_that_fails_has_no_effect(stream):
    off = "PRAGMA foreign_keys = OFF"
    for request in (execute(off + "; SELECT 1"), execute(off, 1), execute(off + " nonsense"),
                    {"type": "describe", "sql": "EXPLAIN " + off}):
        failed, keys = stream.send(request, execute("PRAGMA foreign_keys"))
        assert failed["type"] == "error" and rows_of(response_of(keys)["result"]) == [[1]], request


def test_a_sequence_with_a_nul_does_not_run(stream):
    stream.run("INSERT INTO t VALUES (1, 1)")
    with pytest.raises(Failure, match="NUL"):
        stream.ask(sequence("BEGIN READONLY; COMMIT; DELETE FROM t\0 WHERE 0"))
    assert stream.rows("SELECT id FROM t") == [[1]]


def test_a_batch_has_all_conditions(stream):
    error, autocommit = {"type": "error", "step": 1}, {"type": "is_autocommit"}
    result = stream.ask(batch(
        step("SELECT 0"), step("nonsense"), step("SELECT 2", ok(1)), step("SELECT 3", error),
        step("SELECT 4", {"type": "or", "conds": [ok(2), {"type": "error", "step": 2}]}),
        step("SELECT 5", {"type": "and", "conds": [ok(0), {"type": "not", "cond": ok(1)}]}),
        step("SELECT 6", {"type": "and", "conds": []}), step("SELECT 7", {"type": "or", "conds": []}),
        step("BEGIN", autocommit), step("SELECT 9", autocommit)))["result"]
    assert [i for i, rows in enumerate(result["step_results"]) if rows] == [0, 3, 5, 6, 8]
    assert codes(result) == [None, "SQLITE_ERROR"] + [None] * 8
    assert not stream.is_autocommit()


def test_a_batch_in_a_transaction_is_atomic(stream):
    insert = "INSERT INTO t VALUES (1, 'a')"
    assert codes(stream.once(atomic(insert, insert))["result"]) == [None, None, "SQLITE_CONSTRAINT", None, None]
    assert stream.rows("SELECT * FROM t") == []
    assert not any(codes(stream.once(atomic(insert, "SELECT * FROM t"))["result"]))
    assert stream.rows("SELECT * FROM t") == [[1, "a"]]


def test_a_sequence_stops_at_its_first_error(stream):
    stream.ask(sequence("CREATE TRIGGER g AFTER INSERT ON t BEGIN SELECT 1; SELECT 2; END; SELECT 1;; -- done"))
    stream.ask(sequence(""))
    with pytest.raises(Failure, match="UNIQUE"):
        stream.ask(sequence("INSERT INTO t VALUES (1, 1); INSERT INTO t VALUES (2, 1); INSERT INTO t VALUES (3, 3)"))
    assert stream.rows("SELECT id FROM t") == [[1]]


def test_describe_runs_nothing_and_sees_the_present_schema(server, stream):
    def describe(sql):
        return stream.ask({"type": "describe", "sql": sql})["result"]

    assert describe("DELETE FROM t WHERE id IN (?, :b, ?4) RETURNING v") == {
        "params": [{"name": None}, {"name": ":b"}, {"name": None}, {"name": "?4"}],
        "cols": [{"name": "v", "decltype": "TEXT"}], "is_explain": False, "is_readonly": False}
    assert describe("EXPLAIN SELECT 1")["is_explain"]
    stream.run("SELECT * FROM t")
    server.execute("ALTER TABLE t ADD w")
    assert len(describe("SELECT * FROM t")["cols"]) == 3
    keys = stream.send({"type": "describe", "sql": "PRAGMA foreign_keys = OFF"}, execute("PRAGMA foreign_keys"))[1]
    assert rows_of(response_of(keys)["result"]) == [[1]]


def test_stored_sql_lasts_and_has_limits(stream):
    def store(sql_id, sql):
        return {"type": "store_sql", "sql_id": sql_id, "sql": sql}

    stream.ask(store(-7, "SELECT ?"))
    assert stream.rows(-7, "a") == [["a"]]
    results = stream.send(store(-7, "SELECT 1"), {"type": "close_sql", "sql_id": -7}, execute(-7, 1),
                          store(1, "SELECT 1" + " " * 2**20))
    assert [r.get("error", {}).get("code") for r in results] == ["SQL_EXISTS", None, "SQL_NOT_FOUND", "LIMIT_EXCEEDED"]
    results = stream.send(*(store(i, f"SELECT {i}") for i in range(257)))
    assert [r["type"] for r in results] == ["ok"] * 256 + ["error"]
    assert stream.rows(255) == [[255]]


def test_nothing_runs_after_close(stream):
    results = stream.send(execute("BEGIN"), execute("INSERT INTO t VALUES (1, 1)"), CLOSE, execute("COMMIT"))
    assert results[3]["error"]["code"] == "STREAM_CLOSED" and stream.baton is None
    assert stream.rows("SELECT * FROM t") == []


def test_a_cursor_gives_an_entry_on_each_line(stream):
    many = "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n LIMIT 20000) SELECT i, 'a\nb' FROM n"
    entries = stream.cursor(step("BEGIN"), step("nonsense"), step("SELECT 1", ok(1)), step(many),
                            step("INSERT INTO t VALUES (5, 1)"))
    assert [(e["type"], e.get("step")) for e in entries if e["type"] != "row"] == [
        ("step_begin", 0), ("step_end", None), ("step_error", 1), ("step_begin", 3), ("step_end", None),
        ("step_begin", 4), ("step_end", None)]
    assert [int(e["row"][0]["value"]) for e in entries if e["type"] == "row"] == list(range(1, 20001))
    assert entries[-1] == {"type": "step_end", "affected_row_count": 1, "last_insert_rowid": "5"}
    assert not stream.is_autocommit()


def test_an_error_after_many_rows_replaces_them(stream):
    sql = ("WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n) "
           "SELECT iif(i < 50000, i, abs(-9223372036854775807 - i / 50000)) FROM n")
    failed, fine = stream.send(execute(sql), execute("SELECT 1"))
    assert "overflow" in failed["error"]["message"] and fine["type"] == "ok"


def test_bad_requests_are_refused_before_anything_runs(server, stream):
    def with_argument(value):
        return {"type": "execute", "stmt": {"sql": "SELECT ?", "args": [value]}}

    for bad, text in [({"type": "open_cursor"}, '"type" of a request'), ({"type": "execute", "stmt": {}}, "either"),
                      ({"type": "sequence", "sql": "SELECT 1", "sql_id": 1}, "either"),
                      (with_argument({"type": "integer", "value": str(2**63)}), "64 bits"),
                      (with_argument({"type": "integer", "value": "1.5"}), "64 bits"),
                      (with_argument({"type": "float", "value": "1"}), "number"),
                      (with_argument({"type": "blob", "base64": "a"}), "base64"), (with_argument(1), "objects"),
                      (batch(step("SELECT 1", ok(0))), "earlier step (request 2, step 1)")]:
        with pytest.raises(Failure) as caught:
            stream.send(execute("INSERT INTO t VALUES (1, 1)"), bad)
        assert caught.value.status == 400 and text in caught.value.message
    assert "invalid JSON" in server.post("/v2/pipeline", "{").json["message"]
    assert stream.rows("SELECT * FROM t") == []


def test_a_client_learns_what_is_spoken(server):
    assert [server.get(path).status for path in ("/v2", "/v3", "/a.db/v3", "/v3-protobuf")] == [200, 200, 200, 404]
    assert "JSON" in server.post("/v3-protobuf/pipeline", b"\0").json["message"]
    reply = server.get("/", headers={"Upgrade": "websocket", "Connection": "Upgrade"})
    assert reply.status == 501 and "https://" in reply.json["message"]


def test_with_several_databases_the_url_must_name_one(box, server, stream):
    assert server.post("//v2/pipeline", {"requests": []}).status == 200
    os.mkdir(box.path("tenants"))
    program = box.worker("program")
    program.open(f"file:{box.path('tenants/b.db')}?member={server.path}", uri=True)
    program.script("VACUUM")
    wait_until("it has noticed", lambda: server.post("/v2/pipeline", {"requests": []}).status != 200)
    for name in "", "tenants":
        failure = Stream(server, database=name).fails("SELECT 1")
        assert failure.status == 404 and "slash" in failure.message
    other = Stream(server, database="tenants/b.db/")
    other.run("CREATE TABLE u(x)")
    assert Stream(server, database="a.db").rows("SELECT name FROM sqlite_master WHERE type = 'table'") == [["t"]]
    other.prefix = "/a.db"
    assert other.fails("SELECT 1").code == "BATON_INVALID"


def test_a_statement_has_a_time_limit(box):
    stream = Stream(Server(box, flags=["--http-statement-timeout", "200ms"]).up())
    failure = stream.fails("WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i FROM n) SELECT count(*) FROM n")
    assert failure.code == "SQLITE_INTERRUPT" and "--http-statement-timeout" in failure.message
    assert stream.rows("SELECT 1") == [[1]]


def test_concurrent_inserts_each_get_their_own_result(server, stream):
    stream.ask(sequence("CREATE TABLE c(n, t REFERENCES t DEFERRABLE INITIALLY DEFERRED, before);"
                        "INSERT INTO t VALUES (1, 1)"))

    def insert(n):
        request = execute("INSERT INTO c VALUES (?, ?, last_insert_rowid() + changes())", n, 1 if n % 10 else 2)
        result = Stream(server).send(request, CLOSE)[0]
        return int(result["response"]["result"]["last_insert_rowid"]) if n % 10 else result["error"]["code"]

    with ThreadPoolExecutor(16) as pool:
        results = list(pool.map(insert, range(400)))
    assert set(results[::10]) == {"SQLITE_CONSTRAINT"}
    expected = [[n, results[n], 0] for n in range(400) if n % 10]
    assert stream.rows("SELECT n, rowid, before FROM c ORDER BY n") == expected


# ---- the dialect ----

def test_foreign_keys_are_on(stream):
    stream.ask(sequence(FAMILY.format(action="ON DELETE CASCADE")))
    assert stream.fails("INSERT INTO child VALUES (2)").code == "SQLITE_CONSTRAINT"
    stream.run("DELETE FROM parent")
    assert stream.rows("SELECT * FROM child") == []


@pytest.mark.parametrize("action", ["", "ON DELETE CASCADE", "ON DELETE SET NULL"])
def test_a_table_that_is_rebuilt_on_separate_streams_keeps_its_children(server, action):
    Stream(server).once(sequence(FAMILY.format(action=action)))
    if action:
        with pytest.raises(Failure, match='UNSUPPORTED.*"child".*drizzle-kit generate'):
            Stream(server).once(execute("PRAGMA foreign_keys=OFF;"))
    else:
        Stream(server).once(execute("PRAGMA foreign_keys=OFF;"))

    # Even a tool that ignores the error loses nothing.
    for sql in REBUILD:
        Stream(server).once(execute(sql))
    assert Stream(server).rows("SELECT name FROM child JOIN parent ON parent = id") == [["a"]]
    assert Stream(server).fails("INSERT INTO child VALUES (2)").code == "SQLITE_CONSTRAINT"


def test_keys_that_are_turned_off_too_late_lose_no_children(stream):
    stream.ask(sequence(FAMILY.format(action="ON DELETE CASCADE")))
    assert not any(codes(stream.ask(atomic("PRAGMA foreign_keys=OFF", *REBUILD, "PRAGMA foreign_keys=ON"))["result"]))
    assert stream.rows("SELECT * FROM child") == [[1]]

    # A stream that asks for foreign keys gets all that SQLite does.
    stream.run("PRAGMA foreign_keys = ON")
    stream.run("DROP TABLE parent")
    assert stream.rows("SELECT * FROM child") == []


# ---- against plain SQLite ----

def random_statement(rng):
    n = rng.randrange(6)
    return rng.choice([
        "BEGIN", "BEGIN IMMEDIATE", "COMMIT", "ROLLBACK", "SAVEPOINT s", "RELEASE s", "ROLLBACK TO s",
        f"INSERT INTO t VALUES (NULL, {n})", f"INSERT OR IGNORE INTO t VALUES ({n}, {n})",
        f"INSERT OR FAIL INTO t VALUES (NULL, {n + 1}), (NULL, {n})", f"INSERT OR ROLLBACK INTO t VALUES (NULL, {n})",
        f"REPLACE INTO t VALUES ({n}, {n + 1}) RETURNING *", f"UPDATE t SET v = v + 1 WHERE id > {n}",
        f"DELETE FROM t WHERE id < {n}", f"INSERT INTO c VALUES ({n})", "DELETE FROM c",
        "SELECT last_insert_rowid(), total_changes()", "SELECT * FROM t", "SELECT 'a' LIKE 'A'",
        f"PRAGMA case_sensitive_like = {n % 2}", f"PRAGMA foreign_keys = {n % 3}", "PRAGMA foreign_keys",
        "CREATE TEMP TABLE x AS SELECT * FROM t", "DROP TABLE x", "SELECT * FROM x"])


@pytest.mark.parametrize("seed", range(3))
def test_a_stream_behaves_as_one_connection_of_plain_sqlite(stream, seed):
    plain = sqlite3.connect(":memory:", isolation_level=None, cached_statements=0)
    children = "CREATE TABLE c(t REFERENCES t DEFERRABLE INITIALLY DEFERRED)"
    plain.executescript(f"PRAGMA foreign_keys = 1; CREATE TABLE t(id INTEGER PRIMARY KEY, v TEXT UNIQUE); {children}")
    stream.run(children)
    rng, history = random.Random(seed), []
    for _ in range(400):
        history.append(random_statement(rng))
        try:
            expected = [list(row) for row in plain.execute(history[-1])]
        except sqlite3.Error as error:
            expected = str(error)
        result, autocommit = stream.send({"type": "execute", "stmt": statement(history[-1])}, GET_AUTOCOMMIT)
        actual = result["error"]["message"] if result["type"] == "error" else rows_of(result["response"]["result"])
        assert (actual, autocommit["response"]["is_autocommit"]) == (expected, not plain.in_transaction), (
            json.dumps(history[-12:]))
