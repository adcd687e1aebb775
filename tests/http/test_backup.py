"""GET /db/backup."""
import gzip
import subprocess

import pytest

from api import Server
from files_support import backup, connect, content, content_of, load_sql, make, make_large, make_varied, replace


@pytest.fixture
def varied(server, tmp_path):
    """The content that the server was given."""
    replace(server, make_varied(tmp_path / "varied.db"))
    return content(tmp_path / "varied.db")


def test_every_form_of_file(server, varied, tmp_path):
    for params, mode in [("", 2), ("fmt=binary", 2), ("fmt=delete", 1), ("vacuum", 1), ("noleader", 2)]:
        response = server.get("/db/backup?" + params)
        assert response.headers["Content-Type"] == "application/octet-stream"
        assert response.body[18:20] == bytes([mode, mode]) and response.body[72:92] == bytes(20)
        assert content_of(server, tmp_path, params) == varied
        with connect(tmp_path / "fetched.db") as db:
            db.execute("DELETE FROM plain")


def test_compress(server, varied):
    for params in ["", "fmt=sql", "vacuum"]:
        response = server.get("/db/backup?compress&" + params)
        assert "Content-Encoding" not in response.headers
        assert gzip.decompress(response.body) == backup(server, params)


def test_vacuum_leaves_out_free_pages_and_takes_no_format(server):
    load_sql(server, "CREATE TABLE t(x); INSERT INTO t VALUES(zeroblob(1000000)); DELETE FROM t")
    assert len(backup(server, "vacuum")) == 2 * 4096 < len(backup(server))
    for format in ["sql", "delete"]:
        response = server.get("/db/backup?vacuum&fmt=" + format)
        assert (response.status, response.text) == (500, "invalid backup format\n")


def test_empty_database(server, tmp_path):
    for params in ["", "fmt=delete", "vacuum"]:
        assert backup(server, params).startswith(b"SQLite format 3\0")
        assert content_of(server, tmp_path, params) == {"user_version": (0,)}
    assert backup(server, "fmt=sql") == b"PRAGMA foreign_keys=OFF;\nBEGIN TRANSACTION;\nCOMMIT;\n"


def test_dump_has_rqlites_form(server):
    load_sql(server, "CREATE TABLE foo (id integer not null primary key, name text); CREATE INDEX i ON foo(name);"
                     "CREATE TABLE bar(x); INSERT INTO foo VALUES(1, 'fiona'); INSERT INTO bar VALUES(1.5), (x'0aff')")
    response = server.get("/db/backup?fmt=sql")
    assert response.headers["Content-Type"] == "application/sql"
    assert response.text == """\
PRAGMA foreign_keys=OFF;
BEGIN TRANSACTION;
CREATE TABLE bar(x);
INSERT INTO "bar" VALUES(1.5);
INSERT INTO "bar" VALUES(X'0AFF');
CREATE TABLE foo (id integer not null primary key, name text);
INSERT INTO "foo" VALUES(1,'fiona');
CREATE INDEX i ON foo(name);
COMMIT;
"""


@pytest.mark.short
def test_dump_loads_back_to_the_same_content(box, server, varied, tmp_path):
    dump = backup(server, "fmt=sql")
    other = Server(box, "other", flags=["--http-foreign-keys"]).up()
    assert "error" not in load_sql(other, dump)
    assert content_of(other, tmp_path) == varied

    make(tmp_path / "python.db", dump.decode())
    assert content(tmp_path / "python.db") == varied
    subprocess.run(["sqlite3", "-bail", tmp_path / "shell.db"], input=dump, check=True)
    assert content(tmp_path / "shell.db") == varied


def test_dump_of_some_tables(server, varied, tmp_path):
    make(tmp_path / "some.db", backup(server, "fmt=sql&tables=TICKET,%20search").decode())
    names = ["ticket", "sqlite_sequence", "search", *(name for name in varied if name.startswith("search_"))]
    some = content(tmp_path / "some.db")
    assert some.pop("sqlite_stat1")[1] == []
    assert some == {"user_version": (0,), **{name: varied[name] for name in names}}

    dump = backup(server, "fmt=sql&tables=plain").decode()
    assert "by_name" in dump and "noisy" in dump and "through" not in dump and "sqlite_sequence" not in dump


@pytest.mark.parametrize("params", ["", "fmt=sql"])
def test_a_stalled_backup_blocks_no_writer_and_stays_one_version(server, tmp_path, params):
    replace(server, make_large(tmp_path / "large.db", 20))
    before = backup(server, params)
    connection = server.connect()
    connection.request("GET", "/db/backup?" + params)
    response = connection.getresponse()
    start = response.read(1000)
    assert load_sql(server, "UPDATE large SET x = 1")["rows_affected"] == 2000
    assert start + response.read() == before
    connection.close()


def test_the_server_stops_during_a_stalled_backup(server, tmp_path):
    replace(server, make_large(tmp_path / "large.db", 20))
    for params in ["compress", "fmt=sql", "vacuum"]:
        abandoned, stalled = server.connect(), server.connect()
        for connection in (abandoned, stalled):
            connection.request("GET", "/db/backup?" + params)
            assert connection.sock.recv(12) == b"HTTP/1.1 200"
        abandoned.close()
    assert server.stop() == 0


def test_a_follower_has_every_commit_and_needs_noleader_when_alone(servers, tmp_path):
    a, b, c = servers
    load_sql(a, "CREATE TABLE t(x)")
    for i in range(20):
        load_sql(a, f"INSERT INTO t VALUES({i})")
        assert f"VALUES({i})".encode() in backup(c, "fmt=sql")
    a.kill9()
    b.kill9()
    refusal = c.get("/db/backup?timeout=1s")
    assert (refusal.status, refusal.text) == (503, "leader not found\n")
    for params in ["noleader", "noleader&vacuum"]:
        assert len(content_of(c, tmp_path, params)["t"][1]) == 20


def test_a_file_has_its_length(server, varied):
    for params in ["", "fmt=delete", "vacuum"]:
        response = server.get("/db/backup?" + params)
        assert int(response.headers["Content-Length"]) == len(response.body)


def test_an_unknown_table_is_an_error(server):
    load_sql(server, "CREATE TABLE t(x)")
    for tables, named in [("typo", "typo"), ("T,typo", "typo"), (",", ","), ("t,x')--", "x')--")]:
        response = server.get("/db/backup?fmt=sql&tables=" + tables)
        assert response.status == 400 and f'no table or view "{named}"' in response.text


def test_a_dump_names_a_missing_collation(server, tmp_path):
    """The table comes after the first batch of the dump."""
    with connect(tmp_path / "own.db") as db:
        db.create_collation("german", lambda a, b: (a > b) - (a < b))
        db.executescript("CREATE TABLE a AS SELECT zeroblob(100000) AS x;"
                         "CREATE TABLE z(x COLLATE german PRIMARY KEY) WITHOUT ROWID")
    assert server.post("/db/load", (tmp_path / "own.db").read_bytes()).status == 200
    response = server.get("/db/backup?fmt=sql")
    assert response.status == 500 and "table z" in response.text and "german" in response.text
