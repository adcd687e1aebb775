"""POST /db/load and /boot."""
import gzip
import os
import subprocess
import threading
from concurrent.futures import ThreadPoolExecutor, wait
from pathlib import Path

import pytest

from api import DUST, Server
from cluster import wait_until
from files_support import (anonymous_mb, backup, connect, content, content_of, load_sql, make, make_large, make_varied,
                           replace)

SMALL = "CREATE TABLE t(x); CREATE INDEX i ON t(x); INSERT INTO t VALUES('marker');"
OLD = "CREATE TABLE old(x); INSERT INTO old VALUES(1)"


def unnamed_uploads(server):
    """The sizes of the deleted files that the process has open."""
    sizes = []
    for link in Path(f"/proc/{server.p.pid}/fd").iterdir():
        try:
            if os.readlink(link).startswith(server.path) and os.readlink(link).endswith("(deleted)"):
                sizes.append(link.stat().st_size)
        except FileNotFoundError:
            pass
    return sizes


@pytest.mark.parametrize("route, answer", [("/db/load", b'{"results":[]}'), ("/boot", b"")])
def test_a_file_replaces_the_database_on_all_members(servers, tmp_path, route, answer):
    load_sql(servers[0], OLD)
    data = make_varied(tmp_path / "varied.db")
    response = servers[1].post(route, iter([data[:5], data[5:]]))  # chunked
    assert (response.status, response.body) == (200, answer)
    for server in servers:
        assert content_of(server, tmp_path) == content(tmp_path / "varied.db")
    assert load_sql(servers[2], "INSERT INTO ticket(plain) VALUES(1)") == {"last_insert_id": 41, "rows_affected": 1}


def test_files_of_every_kind(server, tmp_path):
    load_sql(server, OLD)
    settings = ["page_size = 512", "page_size = 65536", "journal_mode = WAL", "auto_vacuum = FULL", "user_version = 1"]
    for i, setting in enumerate(settings):
        replace(server, make(tmp_path / f"{i}.db", f"PRAGMA {setting}; {SMALL} INSERT INTO t VALUES({i})"))
        assert content_of(server, tmp_path) == content(tmp_path / f"{i}.db"), setting
        assert server.rows("SELECT x FROM t ORDER BY x") == [[i], ["marker"]]  # on a connection from before the load
        server.execute("INSERT INTO t VALUES(zeroblob(100000))")


def test_a_copy_of_a_members_file_and_its_own_backups(box, server, tmp_path):
    empty = backup(server)
    other = Server(box, "other").up()
    load_sql(other, SMALL)
    expected = content_of(other, tmp_path)
    assert other.stop() == 0
    copy = Path(other.path).read_bytes()
    assert copy[72:75] == b"dus"
    replace(server, copy)
    for params in ["", "vacuum", "compress", "fmt=delete"]:
        data = backup(server, params)
        replace(server, empty)
        assert content_of(server, tmp_path) == {"user_version": (0,)}
        replace(server, data)
        assert content_of(server, tmp_path) == expected


def test_a_file_with_a_collation_and_a_function_of_its_own(server, tmp_path):
    with connect(tmp_path / "own.db") as db:
        db.create_collation("backwards", lambda a, b: (a < b) - (a > b))
        db.create_function("twice", 1, lambda x: x * 2, deterministic=True)
        db.executescript("CREATE TABLE t(x COLLATE backwards UNIQUE CHECK(twice(x) <> ''));"
                         "CREATE INDEX i ON t(twice(x)); INSERT INTO t VALUES('a'), ('b'), ('c')")
    response = server.post("/db/load", (tmp_path / "own.db").read_bytes())
    assert response.results == [] and "statements on table t will fail" in response.json["warnings"][0]
    assert b"VALUES('c')" in backup(server, "fmt=sql")


def test_another_encoding_is_taken_only_by_a_new_database(server, tmp_path):
    assert server.rows("SELECT * FROM sqlite_master") == []
    replace(server, make(tmp_path / "wide.db", "PRAGMA encoding = 'UTF-16le';" + SMALL))
    assert server.rows("SELECT x FROM t") == [["marker"]]
    assert b"VALUES('marker')" in backup(server, "fmt=sql")
    response = server.post("/db/load", make(tmp_path / "narrow.db", OLD))
    assert response.status == 400 and "SQL dump" in response.text


@pytest.mark.short
def test_a_bad_file_changes_nothing(server, tmp_path):
    load_sql(server, OLD)
    before = backup(server)
    good = make(tmp_path / "good.db", SMALL)
    packed = gzip.compress(good)
    for data, cause in [(good[:13], "header"), (good[:100], "truncated"), (good[:-1], "truncated"),
                        (good[:-4096], "truncated"), (good[:16] + b"\x00\x03" + good[18:], "header"),
                        (b"SQLite format 4" + good[15:], "not a database"),
                        (good[:4096] + b"\xff" * 4096 + good[8192:], "invalid SQLite data"),
                        (good.replace(b"CREATE INDEX", b"CREATE INDIX"), "malformed"),
                        (good.replace(b"marker", b"market", 1), "missing from index"),
                        (packed[:-3], "gzip"), (packed[:-8] + bytes(8), "gzip"), (packed + b"more", "gzip")]:
        for route in ["/db/load", "/boot"]:
            response = server.post(route, data)
            assert response.status == 400 and cause in response.text, (cause, response)
    for data in [b"", b"CREATE TABLE t(x)"]:
        response = server.post("/boot", data)
        assert (response.status, response.text) == (400, "invalid SQLite data\n")
    assert backup(server) == before
    assert unnamed_uploads(server) == []


def test_gzip_counts_against_the_limit_when_unpacked(box):
    server = Server(box, flags=["--http-max-load", 100000]).up()
    assert "error" not in load_sql(server, gzip.compress(b"CREATE TABLE") + gzip.compress(b" t(x);" + b" " * 90000))
    response = server.post("/db/load", gzip.compress(b"DROP TABLE t;" + b" " * 100000))
    assert response.status == 413 and "--http-max-load" in response.text
    assert b"CREATE TABLE t(x)" in backup(server, "fmt=sql")


def test_a_file_is_loaded_while_others_write(servers, tmp_path):
    script = "CREATE TABLE IF NOT EXISTS t(x); INSERT INTO t VALUES(1)"
    done = threading.Event()

    def write(server):
        while not done.is_set():
            assert "error" not in load_sql(server, script)

    with ThreadPoolExecutor() as pool:
        writers = [pool.submit(write, server) for server in servers * 2]
        try:
            for i in range(6):
                replace(servers[i % 3], make(tmp_path / f"{i}.db", f"{SMALL} PRAGMA user_version = {i}"))
                assert content_of(servers[0], tmp_path)["user_version"] == (i,)
        finally:
            done.set()
        for writer in writers:
            writer.result()


def test_a_file_is_refused_without_a_leader(servers, tmp_path):
    load_sql(servers[2], OLD)
    servers[0].kill9()
    servers[1].kill9()
    assert servers[2].post("/db/load?timeout=1s", make(tmp_path / "new.db", SMALL)).status == 503
    assert "old" in content_of(servers[2], tmp_path, "noleader")


def test_an_unfinished_upload_holds_no_lock_and_leaves_nothing_after_a_crash(server):
    load_sql(server, OLD)
    files = set(os.listdir(server.path + "-dust"))
    with server.socket() as slow:
        slow.sendall(f"POST /db/load HTTP/1.1\r\nHost: {server.http}\r\nContent-Length: 9000000\r\n\r\n".encode() +
                     b"BEGIN;" + b"DELETE FROM old;" * 100000)
        wait_until("the upload is on disk", lambda: any(size > 1000000 for size in unnamed_uploads(server)))
        assert load_sql(server, "UPDATE old SET x = 2")["rows_affected"] == 1
        server.kill9()
    assert set(os.listdir(server.path + "-dust")) <= files | {"snapshot"}


def test_sql_has_the_result_of_its_last_statement(server):
    response = server.post("/db/load",
                           '\ufeffCREATE TABLE t(x);;INSERT INTO t VALUES("a");INSERT INTO t VALUES ("b") -- end')
    assert response.body == b'{"results":[{"last_insert_id":2,"rows_affected":1}]}'
    timed = server.post("/db/load?timings&pretty", "SELECT * FROM t")
    assert timed.json["time"] > 0 and timed.results[0]["time"] > 0 and "\n    " in timed.text


def test_sql_stops_at_an_error_and_rolls_back(server):
    load_sql(server, OLD)
    before = backup(server, "fmt=sql")
    for rest, cause in [("INSERT INTO missing VALUES(1); COMMIT; DROP TABLE old", "no such table: missing"),
                        ("", "without COMMIT"), ("INSERT INTO old VALUES('cut", "unrecognized token"),
                        ("CREATE TRIGGER x AFTER INSERT ON old BEGIN SELECT 1;", "incomplete input"),
                        ("DELETE FROM old\0 WHERE 0; COMMIT", "NUL")]:
        assert cause in load_sql(server, "BEGIN; INSERT INTO old VALUES(2);" + rest)["error"]
        assert backup(server, "fmt=sql") == before
    assert "syntax error" in load_sql(server, "INSERT INTO old VALUES(3); nonsense; DROP TABLE old")["error"]
    assert b"VALUES(3)" in backup(server, "fmt=sql")


def test_sql_stays_in_the_sandbox(box):
    server = Server(box, flags=["--http-statement-timeout", 1000]).up()
    assert "error" not in load_sql(server, "CREATE TEMP TABLE leak(x); CREATE VIRTUAL TABLE f USING fts5(x)")
    other = box.path("other.db")
    for sql, cause in [(f"ATTACH '{other}' AS other", "HTTP"), (f"VACUUM INTO '{other}'", "HTTP"),
                       (f"SELECT dust_backup('{other}')", "HTTP"), ("SELECT * FROM leak", "no such table"),
                       ("PRAGMA writable_schema=ON; DELETE FROM sqlite_master", "may not be modified"),
                       ("INSERT INTO sqlite_schema(type,name,tbl_name,rootpage,sql)VALUES('table','F','F',0,"
                        "'CREATE VIRTUAL TABLE F USING fts5(x)')", "table f already exists"),
                       ("WITH n(i) AS (SELECT 1 UNION ALL SELECT i FROM n) SELECT count(*) FROM n", "execute timeout")]:
        assert cause in load_sql(server, sql)["error"]
    assert not os.path.exists(other)


def test_sql_holds_the_write_lock_until_its_client_goes_away(server, tmp_path):
    load_sql(server, OLD)
    slow = "WITH n(i) AS (SELECT 1 UNION ALL SELECT i FROM n LIMIT 100000) SELECT count(*) FROM n;"
    connection = server.connect()
    connection.request("POST", "/db/load", "BEGIN; DELETE FROM old;" + slow * 50000 + "COMMIT")
    probe = [DUST, "sql", "UPDATE old SET x = x", server.path, "--timeout", "100"]
    wait_until("the load has the write lock", lambda: subprocess.run(probe, capture_output=True).returncode != 0, 60)
    refusal = server.post("/db/load?timeout=100ms", make(tmp_path / "new.db", SMALL))
    assert refusal.status == 503 and "database is locked" in refusal.text
    connection.close()
    assert load_sql(server, "UPDATE old SET x = 2")["rows_affected"] == 1


def test_statements_across_the_ends_of_the_read_buffer(server, tmp_path):
    unit = ("INSERT INTO t VALUES('a;''b' /* ;' */); -- ;'\n"
            "CREATE TRIGGER [x;] AFTER DELETE ON t BEGIN SELECT CASE 1 WHEN 1 THEN 2 END; end /**/ ;"
            "DROP TRIGGER `x;`;")
    load_sql(server, "CREATE TABLE t(x)")
    for cut in range(len(unit)):
        assert "error" not in load_sql(server, " " * (256 * 1024 - cut) + unit), cut
    load_sql(server, "INSERT INTO t VALUES('%s')" % (";" * 3000000))
    assert content_of(server, tmp_path)["t"][1] == sorted(
        repr((("text", value),)) for value in [b"a;'b"] * len(unit) + [b";" * 3000000])


def test_a_statement_has_a_limit(server):
    body = gzip.compress(b"SELECT '" + b"x" * (129 << 20) + b"'", 1)
    assert "--http-max-body" in load_sql(server, body)["error"]


def test_dump_of_the_sqlite3_shell(server, tmp_path):
    make_varied(tmp_path / "varied.db")
    make(tmp_path / "varied.db", "DELETE FROM anything WHERE rowid > 7; DROP INDEX by_name; PRAGMA user_version = 0")
    dump = subprocess.run(["sqlite3", tmp_path / "varied.db", ".dump --preserve-rowids"], capture_output=True,
                          check=True).stdout
    assert "error" not in load_sql(server, dump)
    make(tmp_path / "expected.db", dump.decode())
    assert content_of(server, tmp_path) == content(tmp_path / "expected.db")
    assert "error" not in load_sql(server, "INSERT INTO search VALUES('more'); SELECT * FROM words")


def test_dump_of_rqlite_with_the_sequence_before_its_table(server):
    assert "error" not in load_sql(server, """PRAGMA foreign_keys=OFF;
BEGIN TRANSACTION;
DELETE FROM "sqlite_sequence";
INSERT INTO "sqlite_sequence" VALUES('users',9);
CREATE TABLE users(id INTEGER PRIMARY KEY AUTOINCREMENT);
INSERT INTO "users" VALUES(1);
COMMIT;
""")
    assert load_sql(server, "INSERT INTO users DEFAULT VALUES")["last_insert_id"] == 10


def test_dump_of_a_shell_that_writes_unistr(server):
    assert "error" not in load_sql(server, r"""CREATE TABLE t(x);
        INSERT INTO t VALUES(unistr('a\u000ab\\c\0041\+01F600\U000000e9'))""")
    assert "VALUES('a\nb\\cA😀é')" in backup(server, "fmt=sql").decode()
    assert "invalid Unicode escape" in load_sql(server, r"SELECT unistr('\u12')")["error"]


@pytest.mark.parametrize("format", ["delete", "sql"])
def test_large_loads_and_backups_take_little_memory(box, server, tmp_path, format):
    """Each body is larger than the bound."""
    replace(server, make_large(tmp_path / "large.db", 110 if format == "delete" else 55))
    other = Server(box, "other").up()

    def copy():
        source = server.connect(300)
        source.request("GET", "/db/backup?fmt=" + format)
        return other.post("/db/load", source.getresponse(), connection=other.connect(300)).results

    with ThreadPoolExecutor() as pool:
        before = peak = [anonymous_mb(server), anonymous_mb(other)]
        copying = pool.submit(copy)
        while not wait([copying], 0.02).done:
            peak = list(map(max, peak, [anonymous_mb(server), anonymous_mb(other)]))
    assert not any("error" in result for result in copying.result())
    assert backup(other, "fmt=delete")[4096:] == backup(server, "fmt=delete")[4096:]
    if not os.environ.get("DUST_PRELOAD"):  # a sanitizer keeps freed memory
        assert peak[0] - before[0] < 20 and peak[1] - before[1] < 100
