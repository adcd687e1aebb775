"""SQL from HTTP reaches no file and no administration, and leaves nothing behind for the next request."""
import json
import os
import sqlite3
from pathlib import Path

import pytest

from api import Server

ROUTES = ["/db/execute", "/db/query", "/db/request", "/db/load"]


def error_of(server, route, sql, **how):
    answer = server.post(route, sql if route == "/db/load" else [sql], **how).json
    return answer.get("error") or answer["results"][0].get("error")


@pytest.fixture
def server(server):
    server.execute("CREATE TABLE t(x)", "INSERT INTO t VALUES(1)")
    return server


@pytest.mark.short
def test_what_is_refused(box, server):
    made = box.path("made.db")
    for sql in [
        "ATTACH '%s' AS other" % made, "ATTACH '%s' || '' AS other" % made, "ATTACH ':memory:' AS other",
        "ATTACH '' AS other", "VACUUM INTO '%s'" % made, "VACUUM main INTO 'file:' || '%s'" % made,
        "SELECT load_extension('libm.so.6')", "SELECT fts3_tokenizer('simple')",
        "SELECT dust_backup('%s')" % made, "SELECT DUST_BACKUP('%s')" % made,
        "SELECT dust_recover('%s', '%s')" % (server.path, made), "SELECT dust_leave()", "SELECT dust_remove(1)",
        "SELECT dust_promote(1)", "SELECT dust_demote(1)", "SELECT dust_transfer(1)", "SELECT dust_checkpoint()",
        "SELECT dust_start('127.0.0.1:0')", "SELECT dust_join('127.0.0.1:0', '%s')" % server.address,
        "SELECT dust_advertise_http('http://127.0.0.1:1')",
        "PRAGMA temp_store_directory = '%s'" % box.dir, "PRAGMA hard_heap_limit = 1",
        "PRAGMA dust_speculative_reads = 1", "PRAGMA schema_version = 99",
    ]:
        for route in ROUTES:
            error = error_of(server, route, sql)
            assert error and ("over HTTP" in error or route == "/db/query" and "VACUUM" in sql), (route, sql, error)
    assert not os.path.exists(made)
    assert server.rows("SELECT dust_role(), x FROM t") == [["leader", 1]]


def test_the_schema_cannot_hide_a_refused_call(box, server):
    made = box.path("made.db")
    server.post("/db/execute", [
        "CREATE VIEW v AS SELECT dust_backup('%s')" % made,
        "CREATE TRIGGER r AFTER INSERT ON t BEGIN SELECT dust_backup('%s'); END" % made])
    assert error_of(server, "/db/query", "SELECT * FROM v")
    server.post("/db/execute", ["INSERT INTO t VALUES(2)"])
    assert error_of(server, "/db/execute", "PRAGMA writable_schema = 1; DELETE FROM sqlite_master")
    assert not os.path.exists(made)


@pytest.mark.short
@pytest.mark.parametrize("route", ["/db/query", "/db/request"])
def test_the_connections_do_not_have_the_functions(server, route):
    sql = "SELECT DISTINCT name FROM pragma_function_list WHERE name GLOB 'dust_*' OR name = 'fts3_tokenizer'"
    writes = route == "/db/request"
    names = {name for name, in server.post(route, ["DELETE FROM t"] * writes + [sql]).results[-1]["values"]}
    assert names == {"dust_version", "dust_id", "dust_role", "dust_leader", "dust_head",
                     "dust_index", "dust_status", "dust_wait", *["dust_outcome"] * writes}


@pytest.mark.parametrize("route", ["/db/execute", "/db/load"])
@pytest.mark.parametrize("call", ["dust_backup('%s')", "fts3_tokenizer('simple') || '%s'", "load_extension('%s')"])
def test_a_column_cannot_hide_a_refused_call(box, server, route, call):
    made = box.path("made.db")
    for sql in ["CREATE TEMP TABLE u(x, y DEFAULT (%s)); INSERT INTO u(x) VALUES(1)",
                "CREATE TABLE v(x, y DEFAULT (%s)); INSERT INTO v(x) VALUES(1)",
                "CREATE TABLE w(x CHECK(%s))", "CREATE INDEX i ON t(x || %s)",
                "ALTER TABLE t ADD y CHECK(%s)", "ALTER TABLE t ADD y AS (%s)"]:
        error = error_of(server, route, sql % (call % made))
        assert "over HTTP" in error or error.startswith(("not authorized", "unsafe use of load_extension()")), sql
    assert not os.path.exists(made)
    assert server.rows("SELECT * FROM t") == [[1]]
    assert server.address in server.members(), "a connection that has the functions can still read the schema"


def test_a_virtual_table_cannot_hide_a_refused_call(box, server):
    made = box.path("made.db")
    server.execute("CREATE VIRTUAL TABLE f USING fts4(x, compress=dust_backup, uncompress=trim)")
    assert error_of(server, "/db/execute", "INSERT INTO f VALUES('%s')" % made)
    assert not os.path.exists(made)


@pytest.mark.parametrize("column", ["CHECK(%s)", "AS (%s)", "AS (%s) STORED"])
def test_a_loaded_file_cannot_hide_a_refused_call(box, server, column):
    made, upload = box.path("made.db"), box.path("upload.db")
    db = sqlite3.connect(upload)
    db.create_function("dust_backup", 1, lambda _: 1, deterministic=True)
    db.executescript("CREATE TABLE u(x, y %s); INSERT INTO u(x) VALUES(1)" % (column % "dust_backup('%s')" % made))
    db.close()
    server.post("/db/load", Path(upload).read_bytes())
    server.post("/db/execute", ["INSERT INTO u(x) VALUES(2)"])
    server.get("/db/backup?vacuum")
    assert not os.path.exists(made)
    assert server.address in server.members(), "a connection that has the functions can still read the schema"


def test_what_is_allowed(server):
    server.execute("VACUUM", "ANALYZE", "PRAGMA user_version = 3", "CREATE VIRTUAL TABLE f USING fts5(a)",
                   "INSERT INTO f VALUES('word')", "CREATE TABLE dust_bins(id PRIMARY KEY)",
                   "ALTER TABLE dust_bins ADD next REFERENCES dust_bins(id) CHECK(next != 'dust_backup(1)')")
    assert server.rows("SELECT a FROM f('word')") == [["word"]]
    assert server.rows("SELECT name FROM pragma_table_info('t')") == [["x"]]
    assert server.rows("PRAGMA user_version") == [[3]]
    assert server.rows("SELECT count(*) FROM dust_members") == [[1]]


def test_the_query_permission_cannot_write(box):
    with open(box.path("users.json"), "w") as f:
        json.dump([{"username": "reader", "password": "x", "perms": ["query"]},
                   {"username": "owner", "password": "x", "perms": ["all"]}], f)
    server = Server(box, flags=["--auth", box.path("users.json")], login="owner:x").up()
    server.execute("CREATE TABLE t(x)", "INSERT INTO t VALUES(1)")
    head = server.rows("SELECT dust_head()")
    for statements in [
        ["DELETE FROM t"], ["DELETE FROM t RETURNING x"], ["DELETE FROM t; SELECT 1"], ["SELECT 1; DELETE FROM t"],
        ["PRAGMA query_only = 0", "DELETE FROM t"], ["/**/PRAGMA main.query_only(0)", "DELETE FROM t"],
        ["PRAGMA user_version = 9"], ["VACUUM"], ["ANALYZE"], ["CREATE TEMP TABLE u(x)"], ["BEGIN IMMEDIATE"],
        ["SELECT dust_outcome('%s', 1)" % ("1" * 32)],
    ]:
        for params in ("", "?transaction", "?level=none"):
            assert '"error"' in server.post("/db/query" + params, statements, login="reader:x").text, statements
    assert server.rows("SELECT dust_head()") == head


@pytest.mark.parametrize("route", ["/db/execute", "/db/request", "/db/load"])
def test_nothing_leaks_into_the_next_request(server, route):
    def ask(sql):
        return server.post("/db/request", ["DELETE FROM t WHERE 0", sql]).results[1].get("values")

    for sql in ["CREATE TEMP TABLE t(shadow)", "CREATE VIEW temp.t AS SELECT 7",
                "CREATE TEMP TRIGGER r AFTER DELETE ON t BEGIN SELECT 1; END",
                "CREATE VIRTUAL TABLE temp.f USING fts5(a)", "PRAGMA foreign_keys = 1",
                "PRAGMA case_sensitive_like = 1", "BEGIN; UPDATE t SET x = 2", "SAVEPOINT s; UPDATE t SET x = 3"]:
        server.post(route, sql if route == "/db/load" else [sql])
        assert ask("SELECT count(*) FROM temp.sqlite_master") == [[0]], sql
        assert ask("PRAGMA foreign_keys") == [[0]], sql
        assert ask("SELECT x, 'a' LIKE 'A' FROM t") == [[1, 1]], sql
    server.post("/db/query", ["PRAGMA case_sensitive_like = 1", "BEGIN", "SELECT x FROM t"])
    server.execute("UPDATE t SET x = 4")
    assert server.rows("SELECT x, 'a' LIKE 'A' FROM t") == [[4, 1]]


def test_foreign_keys_on_request(box):
    server = Server(box, "keys", flags=["--http-foreign-keys"]).up()
    server.execute("CREATE TABLE p(id INTEGER PRIMARY KEY)", "CREATE TABLE c(p REFERENCES p)")
    assert error_of(server, "/db/execute", "INSERT INTO c VALUES(1)") == "FOREIGN KEY constraint failed"
