"""The bodies, parameters and response shapes of /db/execute, /db/query, /db/request and /db/sql."""
import base64
import json
import random
import struct

import pytest

from api import Server

TEXT = {"Content-Type": "text/plain"}
TABLE = "CREATE TABLE t(id INTEGER PRIMARY KEY, name TEXT UNIQUE)"


def query(server, *statements, params=""):
    return server.post("/db/query?" + params, list(statements)).results


@pytest.mark.short
def test_writes_and_reads(server):
    assert server.post("/db/execute", [TABLE]).body == b'{"results":[{}]}'
    r = server.post("/db/execute", ['INSERT INTO t(name) VALUES("fiona")'])
    assert r.body == b'{"results":[{"last_insert_id":1,"rows_affected":1}]}'
    r = server.get("/db/query?q=SELECT+*+FROM+t")
    assert r.body == b'{"results":[{"columns":["id","name"],"types":["integer","text"],"values":[[1,"fiona"]]}]}'
    assert r.headers["Content-Length"] == str(len(r.body))
    assert r.headers["Content-Type"] == "application/json; charset=utf-8"
    assert query(server, "SELECT id, 1 AS n FROM t WHERE 0", "", "SELECT * FROM missing", "-- nothing") == [
        {"columns": ["id", "n"], "types": ["integer", ""]}, {"error": "no such table: missing"}, {}]
    assert server.post("/db/execute", "INSERT INTO t(name) VALUES('a'), ('b')", headers=TEXT).results == [
        {"last_insert_id": 3, "rows_affected": 2}]
    count = "SELECT count(*) AS n FROM t"
    assert server.post("/db/query", "SELECT 1; %s; -- end" % count, headers=TEXT).results[0]["values"] == [[3]]
    assert server.post("/db/request", [count, "DELETE FROM t", count]).results == [
        {"columns": ["n"], "types": ["integer"], "values": [[3]]}, {"last_insert_id": 3, "rows_affected": 3},
        {"columns": ["n"], "types": ["integer"], "values": [[0]]}]


def test_counts_carry_over_between_requests(server):
    server.execute(TABLE)
    server.execute("INSERT INTO t VALUES(7, 'a')")
    server.execute("PRAGMA cache_size = 100")  # the next request gets another connection
    for sql in "CREATE TABLE u(a)", "SELECT * FROM t", "DROP TABLE u":
        assert server.execute(sql) == [{"last_insert_id": 7, "rows_affected": 1}]
    assert server.execute("UPDATE t SET name = 'b' WHERE 0") == [{"last_insert_id": 7}]
    assert server.execute("INSERT INTO t VALUES(last_insert_rowid() + 1, 'c')") == [
        {"last_insert_id": 8, "rows_affected": 1}]


def test_shapes(server):
    server.execute(TABLE)
    r = server.post("/db/request?associative", [
        "INSERT INTO t VALUES(1, 'a')", "SELECT name, id, 5 AS name FROM t", "SELECT id FROM t WHERE 0", "SELECT x"])
    assert r.text == ('{"results":[{"last_insert_id":1,"rows_affected":1,"rows":null},'
                      '{"types":{"id":"integer","name":"integer"},"rows":[{"id":1,"name":5}]},'
                      '{"types":{"id":"integer"},"rows":[]},{"error":"no such column: x"}]}')
    assert query(server, "SELECT x", params="associative") == [{"rows": [], "error": "no such column: x"}]
    assert query(server, "SELECT id, 1 + 1 FROM t", params="qualify_columns")[0]["columns"] == ["t.id", "1 + 1"]
    for params in "pretty", "pretty=false&associative&blob_array":
        r = server.post("/db/request?" + params, ["SELECT *, x'ff00' FROM t", "SELECT * FROM t WHERE 0", "-- none"])
        assert r.text == json.dumps(r.json, indent=4)
    r = server.post("/db/request?timings&raft_index", ["UPDATE t SET id = 2", "SELECT 1", "SELECT x"]).json
    assert list(r) == ["results", "time", "raft_index"] and ["time" in x for x in r["results"]] == [True, True, False]
    assert 0 < r["results"][0]["time"] <= r["time"] and r["raft_index"] == server.rows("SELECT dust_index()")[0][0]
    assert list(server.get("/db/query?q=SELECT+1&raft_index&timings").json) == ["results", "time"]
    assert server.get("/db/query?q=SELECT+1&raft_index&level=STRONG").json["raft_index"] == r["raft_index"]
    assert server.get("/db/sql?q=SELECT+random()").results == [
        {"original": "SELECT random()", "rewritten": "SELECT random()"}]


def test_returning(server):
    server.execute(TABLE)
    for i, route in enumerate(["/db/execute", "/db/request"]):
        assert server.post(route, [["INSERT INTO t VALUES(?, NULL) RETURNING id", i]]).results == [
            {"columns": ["id"], "types": ["integer"], "values": [[i]]}]
    assert server.execute("DELETE FROM t RETURNING id", params="noparse") == [{"last_insert_id": 1, "rows_affected": 2}]


def test_parameters(server):
    def bound(text):
        result, = server.post("/db/query?blob_array&raw", '[["SELECT typeof(?1), ?1", %s]]' % text).results
        return tuple(result["values"][0])

    assert [bound(x) for x in ["true", "false", "null", "1.0", "1e2"]] == [
        ("integer", 1), ("integer", 0), ("null", None), ("real", 1), ("real", 100)]
    for n in 2**63 - 1, -2**63, 2**53 + 1:
        assert bound(n) == ("integer", n)
    for n in 2**63, -2**63 - 1, 2**64 - 1, 2**64, 10**30, -10**300:
        assert bound(n)[0] == "real" and float(bound(n)[1]) == float(n)
    for text in "", "a\0b", "x'f'", "x'41' y", "x'41'\0", "QUJD", "é😀", "99999999999999999999 \" NaN":
        assert bound(json.dumps(text)) == ("text", text)
    assert [bound(x) for x in ["\" X'00fF' \"", "\"x''\"", "[0, 255]", "[]"]] == [("blob", [0, 255]), ("blob", [])] * 2
    assert query(
        server, ["SELECT :a, @a, $b, ?", {"a": 1, "b": [65], "spare": 0}, 2, 3])[0]["values"] == [[1, 1, "A", 2]]
    for statement in ["SELECT ?, ?", 1], ["SELECT :a, :b", {"a": 1, "misspelled": 2}]:
        assert query(server, statement) == [{"error": "not enough args to execute query: want 2 got 1"}]
    server.execute(TABLE, ["INSERT INTO t VALUES(?, :n); INSERT INTO t VALUES(?, :n || ?)", 1, 2, "b", {"n": "a"}])
    assert server.rows("SELECT * FROM t") == [[1, "a"], [2, "ab"]]
    assert "NUL" in server.post("/db/execute", ["DELETE FROM t\0 WHERE id = 1"]).results[0]["error"]
    assert server.rows("SELECT count(*) FROM t") == [[2]]


def test_bad_bodies(box):
    server = Server(box, flags=["--http-max-depth", 4, "--http-max-body", 3200]).up()
    cases = {
        "invalid JSON body: ": ["", "[", '["SELECT 1"] x', '["SELECT 1"][]', '["SELECT 1"]\0', '["SELECT 1",]',
                                '["a\nb"]', "['a']", '[["?", NaN]]', '[["?", -Infinity]]', '[["?", 01]]', '[["?", 1.]]',
                                '[["?", {\'a\': 1}]]', '[["?", TRUE]]', b'["\xff"]'],
        "invalid request: ": ["{}", "null", "1", '"SELECT 1"', "[[]]", "[1]", "[[1]]", "[null]"],
        "no statements\n": ["[]"],
        "unsupported type": ['[["?", {"a": {}}]]', '[["?", [256]]]', '[["?", [-1]]]', '[["?", [1.5]]]',
                             '[["?", [[]]]]'],
        "invalid number": ['[["?", 1e999]]', '[["?", %s]]' % ("9" * 400)],
        "invalid JSON body: it is nested more than 4 levels deep (see --http-max-depth)": ["[[[[[]]]]]", "[" * 3000],
    }
    for route in "/db/execute", "/db/execute?queue", "/db/query", "/db/request", "/db/sql":
        for message, bodies in cases.items():
            for body in bodies:
                r = server.post(route, body)
                assert r.status == 400 and r.text.startswith(message), (route, body, r.text)
    for route in "/db/execute?queue", "/db/request":
        assert server.post(route, "SELECT 1", headers=TEXT).text.startswith("invalid JSON body: ")
    r = server.post("/db/query", [["SELECT 1"] + [{}] * 101])
    assert r.status == 413 and "more than 100 JSON objects" in r.text


def test_values(server):
    assert server.post("/db/query", ["SELECT 3.0, 0.1, -1e21, 1e20, 1e-6, 1.5e-7, 9e999, -9e999, 0.0"]).text.endswith(
        "[[3,0.1,-1e+21,100000000000000000000,0.000001,1.5e-7,9e999,-9e999,0]]}]}")
    rng = random.Random(1)
    reals = [
        struct.unpack("d", struct.pack("Q", rng.getrandbits(62) | rng.getrandbits(1) << 63))[0] for _ in range(300)]
    reals += [rng.uniform(-1, 1) * 10 ** rng.randrange(-8, 23) for _ in range(300)] + [5e-324]
    assert [float(x["values"][0][0]) for x in query(server, *[["SELECT ?", x] for x in reals])] == reals
    assert server.rows("SELECT CAST(x'61ff62eda080' AS TEXT), char(0, 1, 10, 34, 92, 127)") == [
        ["a\ufffdb\ufffd\ufffd\ufffd", '\0\1\n"\\\x7f']]

    server.execute("CREATE TABLE b(a BLOB, b VARCHAR(20), c)",
                   "INSERT INTO b VALUES(x'41', x'41', x'41'), (x'', x'ff', x'fffe'), (x'414243', NULL, 1)")
    assert query(server, "SELECT * FROM b") == [{
        "columns": ["a", "b", "c"], "types": ["blob", "varchar(20)", "text"],
        "values": [["QQ==", "A", "A"], ["", "/w==", "//4="], ["QUJD", None, 1]]}]
    assert server.rows("SELECT * FROM b LIMIT 2", "blob_array") == [[[65], "A", "A"], [[], [255], [255, 254]]]
    assert query(server, "SELECT x'ff'")[0]["types"] == ["blob"]
    blob, text = rng.randbytes(200001), "é😀\"a" * 50000
    assert query(server, ["SELECT ?, ?", "x'%s'" % blob.hex(), text])[0]["values"] == [
        [base64.b64encode(blob).decode(), text]]
    assert query(server, ["SELECT ?", list(blob)], params="blob_array")[0]["values"] == [[list(blob)]]


def test_booleans_and_dates(server):
    dates = {
        "2024-01-02 03:04:05": "2024-01-02T03:04:05Z", "2024-02-29": "2024-02-29T00:00:00Z",
        "2024-01-02T03:04": "2024-01-02T03:04:00Z", "2024-01-02T03:04:05.120Z": "2024-01-02T03:04:05.12Z",
        "2024-01-02 03:04:05.000-05:30": "2024-01-02T03:04:05-05:30",
        "2024-01-02 03:04:05+00:00": "2024-01-02T03:04:05Z",
        0: "1970-01-01T00:00:00Z", 1700000000: "2023-11-14T22:13:20Z", 1700000000250: "2023-11-14T22:13:20.25Z",
        -1700000000250: "1916-02-18T01:46:39.75Z"}
    dates.update(
        {x: x for x in ["soon", "2023-02-29", "2024-00-01", "2024-01-02 24:00", "2024-01-02 03", 2**62, 1.5, None]})
    server.execute("CREATE TABLE d(a DATE, b DateTime, c timestamp, d TEXT)", "CREATE TABLE f(a BOOLEAN, b BOOL)",
                   "INSERT INTO f VALUES(2, 1), (0, 0), (-1, 1), ('a', NULL)",
                   *[["INSERT INTO d VALUES(?1, ?1, ?1, '2024-01-02')", x] for x in dates])
    assert server.rows("SELECT * FROM d") == [[x, x, x, "2024-01-02"] for x in dates.values()]
    assert json.dumps(server.rows("SELECT * FROM f")) == '[[true, 1], [false, 0], [false, 1], ["a", null]]'
    assert server.rows("SELECT a FROM d", "raw") == [[x] for x in dates]
    assert server.rows("SELECT a, x'41' FROM f LIMIT 1", "raw") == [[2, "QQ=="]]


@pytest.mark.short("transaction")
@pytest.mark.parametrize("params", ["", "level=none", "transaction"])
def test_a_query_cannot_write(server, params):
    server.execute(TABLE, "INSERT INTO t VALUES(1, 'a')")
    writes = ["DELETE FROM t", "DELETE FROM t RETURNING id", "SELECT 1; DELETE FROM t", "DELETE FROM t; SELECT 1",
              "WITH x AS (SELECT 1) DELETE FROM t", "DROP TABLE t", "CREATE TEMP TABLE u(a)", "PRAGMA user_version = 3",
              "BEGIN IMMEDIATE", "VACUUM", "COMMIT; DELETE FROM t"]
    assert query(server, *writes, params=params) == [
        {"error": "attempt to change database via query operation"}] * len(writes)
    assert server.rows("SELECT count(*), user_version FROM t, pragma_user_version") == [[1, 0]]
    assert server.rows("EXPLAIN QUERY PLAN DELETE FROM t WHERE id = 1", params)
    assert server.rows("PRAGMA journal_mode", params)


def test_disallowed_pragmas(server):
    for route in "/db/execute", "/db/query", "/db/request", "/db/execute?queue":
        for sql in "journal_mode=DELETE", "main.Synchronous = 0", "wal_checkpoint", "query_only(0)":
            assert server.post(route, [TABLE, " pragma " + sql]).text == '{"results":[],"error":"disallowed pragma"}'
    assert server.rows("SELECT * FROM sqlite_schema") == []


def test_a_session_notices_schema_changes_of_another(server, box):
    server.execute(TABLE, "CREATE INDEX i ON t(name)")
    assert server.rows("SELECT * FROM t", "level=none") == []
    other = box.worker()
    other.open(server.path)
    other.script("DROP INDEX i; ALTER TABLE t ADD COLUMN c")
    server.execute("CREATE INDEX i ON t(name)")
    other.script("ALTER TABLE t ADD COLUMN d")
    server.execute("INSERT INTO t VALUES(1, 2, 3, 4)")
    assert server.rows("SELECT * FROM t", "level=none") == [[1, "2", 3, 4]]


def test_the_same_sql_again(server):
    insert = "INSERT INTO r(a) VALUES(?) RETURNING *"
    server.execute("CREATE TABLE r(a)")
    results = server.execute([insert, 1], [insert, None], [insert, "b"])
    assert [x["values"] for x in results] == [[[1]], [[None]], [["b"]]]
    assert server.post("/db/execute", [insert]).results == [{"error": "not enough args to execute query: want 1 got 0"}]
    server.execute([insert, 2], "ALTER TABLE r ADD COLUMN b DEFAULT 5")
    assert server.execute([insert, 3], "DROP TABLE r")[0]["values"] == [[3, 5]]
    assert server.post("/db/execute", [[insert, 4]]).results == [{"error": "no such table: r"}]


def test_the_form_of_hqt_dust(server):
    def send(transaction, *statements, route="/db/execute"):
        return server.post(route, {"request": {
            "transaction": transaction, "statements": [{"sql": sql, "parameters": list(p)} for sql, *p in statements]}})

    insert = "INSERT INTO h VALUES(?, ?, ?)"
    r = send(False, ["CREATE TABLE h(a UNIQUE, b, c)"], [insert, {"Integer": 1}, {"Real": 2}, {"Text": "x'41'"}])
    assert r.text == '[{},{"last_insert_id":1,"rows_affected":1}]'
    assert send(True, ["DELETE FROM h"], ["nonsense"], ["DROP TABLE h"]).json[1:] == [
        {"error": 'near "nonsense": syntax error'}]
    assert server.rows("SELECT a, typeof(b), c FROM h") == [[1, "real", "x'41'"]]
    assert send(False).text == "[]"
    for r in (send(False, [insert, 1]), send(False, [insert, {"Integer": 1.5}]), send(None), send(False, [None]),
              send(False, ["SELECT 1"], route="/db/query"), send(False, ["BEGIN"])):
        assert r.status == 400 and r.text.strip()
