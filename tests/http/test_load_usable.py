"""A load that is accepted is usable, one that is not says why, and no schema stops a member."""
import bz2
import gzip
import io
import json
import lzma
import subprocess
import tarfile
import zipfile

import pytest

from api import DUST, Server
from cluster import SLOW, child_env, wait_until
from files_support import backup, content, content_of, load_sql, make, replace

GOOD = "CREATE TABLE users(name); INSERT INTO users VALUES('Ann');"
VIRTUAL = "INSERT INTO sqlite_schema(type,name,tbl_name,rootpage,sql)VALUES('table',"
# No version of SQLite parses these on a member. It skips the first two on a connection that only reads.
UNPARSABLE = ["CHECK(abs(doc, 8))", "CHECK(dust_version(1, 2, 3))", "DEFAULT 1 FROM THE FUTURE"]


def redefine(rest):
    return ("CREATE TABLE docs(doc); PRAGMA writable_schema = ON;"
            f"UPDATE sqlite_master SET sql = 'CREATE TABLE docs(doc {rest})' WHERE name = 'docs';"
            "CREATE TABLE other(x);")


def dust(*args):
    return subprocess.run([DUST, *map(str, args)], env=child_env(), capture_output=True, text=True, timeout=60 * SLOW)


@pytest.mark.short
def test_a_file_whose_schema_cannot_be_parsed_changes_nothing(server, tmp_path):
    replace(server, make(tmp_path / "good.db", GOOD))
    before = backup(server)
    for i, rest in enumerate(UNPARSABLE):
        data = make(tmp_path / f"{i}.db", GOOD + redefine(rest))
        for route in "/db/load", "/boot":
            r = server.post(route, data)
            assert r.status == 400 and "malformed database schema (docs)" in r.text, (rest, r)
            assert "This server has SQLite 3." in r.text
    assert backup(server) == before
    server.execute("INSERT INTO users VALUES('Bob')")


def test_a_dump_cannot_write_a_schema_that_cannot_be_parsed(server):
    load_sql(server, GOOD)
    before = backup(server, "fmt=sql")
    sound = VIRTUAL + "'f','f',0,'CREATE VIRTUAL TABLE f USING fts5(x)')"
    for sql, cause in [(VIRTUAL + "'f','f',0,'CREATE VIRTUAL TABLE f USING')", "malformed database schema (f)"),
                       (VIRTUAL + "'f','f',0,'CREATE VIRTUAL TABLE users USING fts5(x)')", "malformed"),
                       (VIRTUAL + "'f','f',2,'CREATE TABLE f(x)')", "only a virtual table"),
                       (VIRTUAL + "'f','f',0,NULL)", "only a virtual table"),
                       (VIRTUAL + "'g','g',2,'CREATE TABLE g(x)'), ('table'," + sound[len(VIRTUAL):], "one at a time"),
                       (f"BEGIN; {sound}; PRAGMA  writable_schema = 1; UPDATE sqlite_master SET sql = 'x'; COMMIT",
                        "may not be modified"),
                       (f"BEGIN; {sound}; UPDATE sqlite_dbpage SET data = zeroblob(4096); COMMIT", "no such table")]:
        assert cause in load_sql(server, sql)["error"], sql
        assert backup(server, "fmt=sql") == before
    server.execute("INSERT INTO users VALUES('Bob')")


def check_state_can_be_read(server):
    assert server.get("/readyz?sync").status == 200
    assert server.get("/status").json["dust"]["status"]["role"] in ("leader", "follower")
    assert len(server.get("/nodes").json) == 3
    assert "dust_has_leader 1" in server.get("/metrics").text
    for command, shows in ("status", "leader_id"), ("members", "voter"), ("log", "transaction"), ("ready", ""):
        p = dust(command, server.path)
        assert p.returncode == 0 and shows in p.stdout, (command, p.stderr)


@pytest.mark.parametrize("rest", UNPARSABLE[::2])
def test_a_schema_that_cannot_be_parsed_stops_no_member(servers, tmp_path, rest):
    a, b, c = servers
    assert dust("sql", "BEGIN;" + GOOD + redefine(rest) + "COMMIT", a.path).returncode == 0
    assert b.stop() == 0
    b.restart()
    wait_until("it is ready again", lambda: dust("ready", b.path).returncode == 0 and "HTTP API" in b.log())
    for server in servers:
        check_state_can_be_read(server)
    assert "cannot use this database: malformed database schema (docs)" in dust("status", b.path).stderr
    assert "malformed database schema" in b.post("/db/execute", ["INSERT INTO users VALUES('Bob')"]).text
    assert "malformed database schema" in dust("sql", "INSERT INTO users VALUES('Bob')", b.path).stderr
    assert b"Ann" in backup(b)
    assert dust("backup", str(tmp_path / "copy.db"), b.path).returncode == 0
    assert b"Ann" in (tmp_path / "copy.db").read_bytes()
    assert "malformed database schema" in b.get("/db/backup?vacuum").text
    assert b.post("/leader?wait").status == 200
    check_state_can_be_read(b)
    replace(b, make(tmp_path / "good.db", GOOD))
    for server in servers:
        server.execute("INSERT INTO users VALUES('Bob')")
    assert c.rows("SELECT count(*) FROM users") == [[4]]


def test_tables_with_the_names_of_dusts_own_hide_nothing(servers, tmp_path):
    names = ["dust_status", "dust_members", "dust_metrics", "dust_histograms", "dust_archives", "dust_log",
             "pragma_encoding", "pragma_user_version", "pragma_table_list", "pragma_table_info"]
    replace(servers[0], make(tmp_path / "names.db", "".join(f"CREATE TABLE {name}(x);" for name in names)))
    assert servers[1].stop() == 0
    servers[1].restart()
    wait_until("it is ready again", lambda: dust("ready", servers[1].path).returncode == 0)
    wait_until("it serves", lambda: servers[1].get("/readyz").status == 200)
    check_state_can_be_read(servers[1])
    replace(servers[1], make(tmp_path / "good.db", GOOD))


@pytest.mark.parametrize("as_file", [True, False])
def test_what_this_sqlite_lacks_is_warned_of(server, tmp_path, as_file):
    script = """CREATE TABLE fine(a DEFAULT (datetime('now')), b DEFAULT (nullif(1, 1)), c DEFAULT 'x(', d AS (a));
        CREATE TABLE stamped(at DEFAULT (datetime('now', 'future modifier')), doc DEFAULT (json('{')));
        CREATE TABLE keyed(id DEFAULT (uuid9()));
        CREATE TABLE audited(x);
        CREATE TRIGGER audit AFTER UPDATE OF x ON audited BEGIN SELECT notify(new.x); END;
        CREATE VIEW shown AS SELECT future(a) FROM fine;
        CREATE VIEW exact AS SELECT datetime('now', 'subsec');
        PRAGMA writable_schema=ON;""" + VIRTUAL + "'v','v',0,'CREATE VIRTUAL TABLE v USING vec9(x)');"
    script = script.replace("sqlite_schema", "sqlite_master")
    response = server.post("/db/load", make(tmp_path / "new.db", script) if as_file else script)
    assert not any("error" in result for result in response.results)
    expected = [("table keyed", "uuid9"), ("table audited", "notify"), ("view shown", "future"), ("table v", "vec9"),
                ("stamped.at", "is NULL"), ("stamped.doc", "malformed JSON")]
    if server.rows("SELECT datetime('now', 'subsec') IS NULL") == [[1]]:
        expected.append(("view exact", "'subsec'"))
    assert len(response.json["warnings"]) == len(expected), response.json
    for warning, (where, cause) in zip(response.json["warnings"], expected):
        assert where in warning and cause in warning
        wait_until("it is logged", lambda: warning in server.log())
    server.execute("INSERT INTO fine DEFAULT VALUES")


def test_warnings_are_limited_and_boot_logs_them(server, tmp_path):
    data = make(tmp_path / "many.db", "".join(f"CREATE VIEW v{i} AS SELECT future();" for i in range(30)))
    assert server.post("/boot", data).status == 200
    wait_until("they are logged", lambda: "view v19" in server.log() and "further warnings" in server.log())
    assert len(server.post("/db/load", data).json["warnings"]) == 21


@pytest.mark.parametrize("declaration", ["CREATE TABLE IF NOT EXISTS sqlite_sequence(name,seq);",
                                         'CREATE TABLE "sqlite_sequence"(name,seq);'])
def test_dump_of_a_shell_that_declares_the_sequence_and_keeps_more_statistics(server, declaration):
    assert "error" not in load_sql(server, f"""PRAGMA foreign_keys=OFF;
        BEGIN TRANSACTION;
        PRAGMA writable_schema=ON;
        {declaration}
        DELETE FROM sqlite_sequence;
        INSERT INTO sqlite_sequence VALUES('users',7);
        CREATE TABLE users(id INTEGER PRIMARY KEY AUTOINCREMENT, name);
        INSERT INTO users VALUES(1,'Ann');
        CREATE INDEX i ON users(name);
        ANALYZE sqlite_schema;
        INSERT INTO sqlite_stat1 VALUES('users','i','1 1');
        INSERT INTO sqlite_stat4 VALUES('users','i','1 1','0 0','0 0',x'030909');
        INSERT INTO "sqlite_stat3" VALUES('users','i',1,0,0,'Ann');
        PRAGMA writable_schema=OFF;
        COMMIT;""")
    assert server.execute("INSERT INTO users(name) VALUES('Bob')")[0]["last_insert_id"] == 8
    assert server.rows("SELECT stat FROM sqlite_stat1") == [["1 1"]]
    assert "no such table" in load_sql(server, "INSERT INTO sqlite_stat40 VALUES(1)")["error"]


def test_a_body_of_which_nothing_can_run(server):
    script = GOOD.encode()
    zipped, tarred = io.BytesIO(), io.BytesIO()
    with zipfile.ZipFile(zipped, "w") as archive:
        archive.writestr("dump.sql", script)
    with tarfile.open(fileobj=tarred, mode="w:gz") as tar:
        tar.addfile(tarfile.TarInfo("dump.sql"))
    for body, cause in [(b"", "empty"), (gzip.compress(b""), "empty"), (b"-- schema" + script, "only comments"),
                        (b" ;\n/* a */;", "only comments"), (zipped.getvalue(), "zip file"),
                        (tarred.getvalue(), "tar file"), (bz2.compress(script), "bzip2"), (lzma.compress(script), "xz"),
                        (GOOD.encode("utf-16"), "UTF-16"), (GOOD.encode("utf-16-be"), "NUL byte"),
                        (script + b"\n\nSELECT 1,\n'\0'", "SQLite file (line 4)"),
                        (script + b"\nINSERT INTO users\nVALUES('Zo\xeb');", "instead (line 3)"),
                        (b"\n<html>Not Found</html>", "syntax error (line 2)"), (b"id,name\n1,Ann\n", "syntax error"),
                        (json.dumps([GOOD]), "syntax error"), (b";INSERT INTO missing VALUES(1)", "no such table")]:
        response = server.post("/db/load", body)
        assert response.status == 400 and cause in response.json["results"][0]["error"], (body, response)
    assert server.rows("SELECT * FROM sqlite_master") == []
    assert "error" not in load_sql(server, b"-- Gr\xf6\xdfe, in a comment that is not stored\n" + script)


def test_an_error_names_its_line(server):
    rows = "INSERT INTO t VALUES('two\r\nlines'); -- ;\n" * 20000
    start = "\ufeff/* a\nb */ BEGIN;\nCREATE TABLE t(x UNIQUE ON CONFLICT IGNORE NOT NULL);\n" + rows
    for rest, error in [("\nINSERT INTO t\nVALUES(NULL);", "NOT NULL constraint failed: t.x (line 40005)"),
                        ("SELECT '" + "é" * 2000, " (line 40004)"), ("SELECT 1;\n", "complete? (line 40004)")]:
        result, = server.post("/db/load", start + rest).results
        assert result["error"].endswith(error)


@pytest.mark.parametrize("route, before", [("/db/load", "load"), ("/boot", "/boot"), ("sql", "/db/load")])
def test_a_load_can_be_found_in_the_history_and_undone(box, tmp_path, route, before):
    url = f"file://{tmp_path}/archive"
    server = Server(box, flags=["--archive", url]).up()
    wait_until("the first snapshot", lambda: server.rows("SELECT 1 FROM dust_archives WHERE state = 'uploading'"))
    server.execute(GOOD)
    expected = content_of(server, tmp_path)
    script = "DROP TABLE IF EXISTS absent; BEGIN; CREATE TABLE wrong(x); COMMIT; INSERT INTO wrong VALUES(1)"
    if route == "sql":
        assert "error" not in load_sql(server, script)
    else:
        assert server.post(route, make(tmp_path / "wrong.db", script)).status == 200
    server.execute("INSERT INTO wrong VALUES(2)")
    assert server.rows("SELECT sql FROM sqlite_master WHERE name = 'wrong'") == [["CREATE TABLE wrong(x)"]]
    assert server.stop() == 0
    assert len(json.loads(dust("history", url, "--grep", before, "--json").stdout)) == 1
    assert dust("restore", url, tmp_path / "undone.db", "--before", before).returncode == 0
    assert content(tmp_path / "undone.db") == expected
