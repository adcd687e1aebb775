"""The command in a pipe: `-`, backups and restores as streams, and dumps on standard input."""
import contextlib
import gzip
import os
import sqlite3
import subprocess

import pytest

from cluster import SLOW, child_env
from tool import DUST, Serve, run, sql

SCHEMA = """
CREATE TABLE t(id INTEGER PRIMARY KEY AUTOINCREMENT, x); CREATE TABLE seen(x); CREATE INDEX by_x ON t(x);
CREATE TRIGGER note AFTER INSERT ON t BEGIN INSERT INTO seen VALUES('a;b'); SELECT CASE 1 WHEN 1 THEN 2 END; END;
CREATE VIRTUAL TABLE words USING fts5(body); CREATE VIRTUAL TABLE boxes USING rtree(id, a, b);
INSERT INTO t(x) VALUES('Zürich'), ('two' || char(13, 10) || 'lines;'), (x'00ff'), (1.5);
INSERT INTO words VALUES('green tea'); INSERT INTO boxes VALUES(1, 2, 3); CREATE VIEW v AS SELECT * FROM t; ANALYZE;
"""


@pytest.fixture
def member(box):
    """The path of a running member's database. The box has a directory `tmp` for the commands."""
    os.mkdir(box.path("tmp"))
    served = Serve(box.path("a.db"), "--bind", "127.0.0.1:0").ready()
    yield served.path
    served.end()


def pipe(box, *args, data=b"", code=0, stdout=subprocess.PIPE):
    """Runs the command in the box. It must leave neither a temporary file nor one named `-`."""
    done = subprocess.run([DUST, *args], input=data, stdout=stdout, stderr=subprocess.PIPE, cwd=box.path(""),
                          env=child_env({"TMPDIR": box.path("tmp")}), timeout=60 * SLOW, check=False)
    assert done.returncode == code, (args, done.stderr)
    assert not os.path.exists(box.path("-")) and os.listdir(box.path("tmp")) == []
    return done.stdout if code == 0 else done.stderr.decode()


def rows_in(box, database, query):
    with open(box.path("piped.db"), "wb") as out:
        out.write(database)
    with contextlib.closing(sqlite3.connect(box.path("piped.db"))) as db:
        assert len(database) == 4096 * db.execute("PRAGMA page_count").fetchone()[0]
        return db.execute(query).fetchall()


def test_a_dash_is_never_a_file(box, member):
    for args in (["start", "-", "--bind", "127.0.0.1:0"], ["serve", "-"], ["status", "-"], ["recover", member, "-"],
                 ["rename", member, "-"], ["exec", "-", "--", "true"], ["backup", "-", "-"], ["sql", "-", "-"],
                 ["run", "--data", "-", "true"], ["run", "--db=-", "true"], ["serve", member, "--keyfile", "-"]):
        assert "./-" in pipe(box, *args, code=2), args
    assert "DUST_KEYFILE" in run("serve", member, env={"DUST_KEYFILE": "-"}, code=2)
    assert "stream" in pipe(box, "recover", member, "/dev/stdout", code=2)
    for name in "-", "/dev/stdout":
        assert pipe(box, "key", name).startswith(b"dust-key-1:")
    run("backup", "./-", member, cwd=box.path(""))
    assert os.path.getsize(box.path("-")) > 0


def test_backup_to_a_stream(box, member):
    sql(member, "CREATE TABLE t AS SELECT zeroblob(300000) AS x")
    copy = pipe(box, "backup", "-", member)
    assert rows_in(box, copy, "SELECT length(x) FROM t") == [(300000,)]
    assert pipe(box, "backup", member, "/dev/stdout") == copy
    os.mkfifo(box.path("fifo"))
    with subprocess.Popen(["sh", "-c", "cat fifo > read.db"], cwd=box.path("")):
        assert pipe(box, "backup", "fifo", member) == b""
    assert os.path.getsize(box.path("read.db")) == len(copy)

    assert "No space left" in pipe(box, "backup", "/dev/full", member, code=1)
    assert "one database" in pipe(box, "backup", "-", box.path(""), code=2)
    reading, writing = os.pipe()
    os.close(reading)
    assert "Broken pipe" in pipe(box, "backup", "-", member, stdout=writing, code=1)
    master, terminal = os.openpty()
    assert "terminal" in pipe(box, "backup", "-", member, stdout=terminal, code=2)
    for fd in writing, master, terminal:
        os.close(fd)


def test_restore_from_and_to_a_stream(box, member):
    sql(member, "CREATE TABLE t AS SELECT zeroblob(30000) AS x")
    url = "file://" + box.path("archive")
    run("archive", member, "--archive", url, "--once")
    copy = pipe(box, "restore", url, "-")
    assert rows_in(box, copy, "SELECT length(x) FROM t") == [(30000,)]
    assert "--bind" in pipe(box, "restore", url, "-", "--bind", "127.0.0.1:0", code=2)

    damaged = copy[:4096] + bytes(4096) + copy[8192:]
    for data, cause in [(b"", "empty"), (copy[:50], "cut"), (copy[:-1], "cut"), (copy[:-4096], "cut"),
                        (damaged, "damaged"), (gzip.compress(copy), "gzip"), (b"BEGIN;", "dust sql")]:
        assert cause in pipe(box, "restore", "-", "new.db", data=data, code=1)
        assert not [name for name in os.listdir(box.path("")) if name.startswith("new.db")]
    pipe(box, "restore", "-", "new.db", "--bind", "127.0.0.1:0", data=copy)
    assert sql(box.path("new.db"), "SELECT length(x) FROM t") == [[30000]]
    assert rows_in(box, pipe(box, "restore", "-", "-", data=copy), "SELECT count(*) FROM t") == [(1,)]


def test_a_stream_that_may_lack_commits_is_refused(box, member):
    sql(member, "CREATE TABLE t(x)")
    with contextlib.closing(sqlite3.connect(box.path("wal.db"), isolation_level=None)) as db:
        db.executescript("PRAGMA journal_mode = WAL; CREATE TABLE t(x)")
        for path, beside in (member, "a.db-dust"), (box.path("wal.db"), "wal.db-wal"):
            done = subprocess.run(["sh", "-c", '"$0" restore - "$1" < "$2"', DUST, box.path("new.db"), path],
                                  env=child_env(), capture_output=True, text=True, timeout=60 * SLOW, check=False)
            assert done.returncode == 1 and beside in done.stderr
    own = subprocess.run(["cat", member], capture_output=True, check=True).stdout
    assert "member's own file" in pipe(box, "restore", "-", "new.db", data=own, code=1)


def dump_of(path):
    return subprocess.run(["sqlite3", path, ".dump"], capture_output=True, check=True).stdout


@pytest.mark.parametrize("start, line_end", [(b"", b"\n"), (b"\xef\xbb\xbf", b"\r\n")])
def test_a_dump_loads(box, member, start, line_end):
    subprocess.run(["sqlite3", box.path("old.db"), SCHEMA], check=True)
    dump = dump_of(box.path("old.db"))
    assert pipe(box, "sql", member, data=start + dump.replace(b"\n", line_end)) == b""
    assert sql(member, "SELECT body FROM words WHERE words MATCH 'tea'") == [["green tea"]]
    run("backup", box.path("copy.db"), member)
    assert sorted(dump_of(box.path("copy.db")).splitlines()) == sorted(dump.splitlines())


def test_what_other_shells_write(box, member):
    pipe(box, "sql", "-", member, data=rb"""/* WARNING: Script requires that SQLITE_DBCONFIG_DEFENSIVE be disabled */
        PRAGMA foreign_keys=OFF; BEGIN TRANSACTION; CREATE TABLE t(x); INSERT INTO t VALUES(unistr('a\u000ab'));
        PRAGMA writable_schema=ON; CREATE TABLE IF NOT EXISTS sqlite_sequence(name,seq); DELETE FROM sqlite_sequence;
        CREATE TABLE i(Inf, b, c); INSERT INTO i(Inf,b,c) VALUES(Inf,-Inf,'Inf,');
        ANALYZE sqlite_master; INSERT INTO "sqlite_stat3" VALUES('t','i',1,1,1,1); PRAGMA writable_schema=OFF;
        COMMIT;""")
    assert sql(member, "SELECT * FROM i") == [[float("inf"), float("-inf"), "Inf,"]]
    assert pipe(box, "sql", member, "--json", data=b"SELECT x FROM t\n").split() == rb'[ {"x": "a\nb"} ]'.split()


def test_bad_input_changes_nothing(box, member):
    dump = b"PRAGMA foreign_keys=OFF;\nBEGIN TRANSACTION;\nCREATE TABLE t(x);\nINSERT INTO t VALUES('a;');\nCOMMIT;\n"
    for size in range(0, len(dump) - len(b"T;\n") + 1, 3):
        pipe(box, "sql", member, data=dump[:size], code=1)
    table = b"CREATE TABLE t(x);\n"
    for data, cause in [(dump.replace(b"INTO t", b"INTO u"), "standard input, line 4: no such table: u"),
                        (dump.replace(b"COMMIT;", b"ROLLBACK; -- due to errors"), "damaged"),
                        (table + b"INSERT INTO t\nVALUES('Z\xfcrich');", "line 3: the text is not UTF-8"),
                        (table + b"\n.mode csv\n", "line 3: this is a command of the sqlite3 shell"),
                        ("CREATE\u00a0TABLE t(x);".encode(), "no-break space"),
                        (table + b"DELETE FROM t", "line 2: the last statement writes"),
                        (table + b"INSERT INTO t VALUES('a;", "Is it cut"), (table + b"INS", "Is it cut"),
                        (table + b"CREATE TRIGGER x AFTER INSERT ON t BEGIN SELECT 1;", "Is it cut"),
                        (table + b"-- */\n/* the", "Is it cut"),
                        (dump.replace(b"COMMIT;", b"ROLLBACK; -- due to errors") + dump, "damaged"),
                        (table + b"-- rows\rINSERT INTO t VALUES(1);\r", "CR alone"),
                        (dump.decode().encode("utf-16"), "UTF-16"), (gzip.compress(dump), "gzip")]:
        assert cause in pipe(box, "sql", member, data=data, code=1)
    assert "dust sql app.db < dump.sql" in pipe(box, "sql", "dump.sql", member, code=2)
    assert "dust run -- sqlite3" in pipe(box, "sql", ".tables", member, code=1)
    assert "not UTF-8" in pipe(box, "sql", b"CREATE TABLE t AS SELECT 'Z\xfcrich'", member, code=1)
    assert sql(member, "SELECT name FROM sqlite_master") == []
