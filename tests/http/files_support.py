"""Databases for the tests of backups and loads, and what they contain."""
import contextlib
import math
import random
import sqlite3
import struct
import sys

SCHEMA = """
CREATE TABLE plain(id INTEGER PRIMARY KEY, name TEXT);
INSERT INTO plain VALUES(1, 'fiona'), (7, 'it''s; -- not /* a comment');
CREATE TABLE "a ""b"";c"("x""y", [select], `p;q`);
INSERT INTO "a ""b"";c" VALUES(1, 2, 3);
CREATE TABLE anything(value);
CREATE TABLE computed(a, twice AS (a * 2), b, sum AS (a + b) STORED);
INSERT INTO computed VALUES(1, 2), (3, 4);
CREATE TABLE keyed(k TEXT, n INT, v, PRIMARY KEY(n, k)) WITHOUT ROWID;
INSERT INTO keyed VALUES('b', 2, x'00'), ('a', 1, NULL);
CREATE TABLE ticket(id INTEGER PRIMARY KEY AUTOINCREMENT, plain REFERENCES plain);
INSERT INTO ticket VALUES(1, 1), (40, 7);
DELETE FROM ticket WHERE id = 40;
CREATE VIRTUAL TABLE search USING fts5(body);
INSERT INTO search VALUES('the quick fox'), ('a lazy dog');
CREATE VIRTUAL TABLE words USING fts5vocab(search, row);
CREATE TABLE article(body);
INSERT INTO article(rowid, body) VALUES(5, 'first text'), (9, 'second text');
CREATE VIRTUAL TABLE outside USING fts5(body, content=article);
INSERT INTO outside(outside) VALUES('rebuild');
CREATE VIRTUAL TABLE boxes USING rtree(id, low, high);
INSERT INTO boxes VALUES(1, 0, 2), (2, 5, 6);
CREATE INDEX by_name ON plain(lower(name)) WHERE id > 0 -- ends in a comment
;
CREATE VIEW names AS SELECT name FROM plain;
CREATE TRIGGER through INSTEAD OF INSERT ON names BEGIN INSERT INTO plain(name) VALUES(new.name); END;
CREATE TRIGGER noisy AFTER INSERT ON PLAIN BEGIN
    SELECT CASE new.id WHEN 0 THEN 'END;' END;
    INSERT INTO ticket(plain) VALUES(new.id); /* ; */
END;
ANALYZE plain;
PRAGMA user_version = 12;
"""

VALUES = [None, 0, -2**63, 2**63 - 1, 3.0, -0.0, 0.1, 1e22, 5e-324, sys.float_info.max, math.inf, -math.inf, "", b"",
          "nul\0inside\0", "line\r\nend\r", "\\0 \\r \\s \\\0", "grün 日本 😀", "'", bytes(range(256)) * 3]

SEARCHES = ["SELECT rowid FROM search('fox')", "SELECT rowid, body FROM outside('second')",
            "SELECT id FROM boxes WHERE low > 3"]


def connect(path):
    db = sqlite3.connect(path, isolation_level=None)
    db.text_factory = lambda text: ("text", text)
    return contextlib.closing(db)


def make(path, script):
    """The bytes of a new database."""
    with connect(path) as db:
        db.executescript(script)
    return path.read_bytes()


def make_varied(path):
    """The bytes of a database with every kind of object and value."""
    generator = random.Random(1)
    reals = [real for real, in struct.iter_unpack("d", generator.randbytes(8 * 3000)) if not math.isnan(real)]
    with connect(path) as db:
        db.executescript("BEGIN;" + SCHEMA)
        db.executemany("INSERT INTO anything VALUES(?)", [(value,) for value in VALUES + reals])
        db.execute("INSERT INTO anything VALUES(CAST(x'ff27c0' AS TEXT)), (CAST(x'eda080' AS TEXT))")
        db.execute("COMMIT")
    return path.read_bytes()


def make_large(path, megabytes):
    return make(path, f"""CREATE TABLE large(x);
                          WITH n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n LIMIT {megabytes * 100})
                          INSERT INTO large SELECT randomblob(10000) FROM n""")


def content(path):
    """Every object and row, in a form that tells 1 from 1.0 and 0.0 from -0.0."""
    with connect(path) as db:
        assert db.execute("PRAGMA integrity_check").fetchall() == [(("text", b"ok"),)]
        found = {"user_version": db.execute("PRAGMA user_version").fetchone()}
        objects = db.execute("SELECT type, name, sql FROM sqlite_master WHERE sql NOT NULL")
        for (_, kind), (_, name), (_, sql) in objects:
            rows = db.execute('SELECT * FROM "%s"' % name.decode().replace('"', '""')) if kind == b"table" else []
            found[name.decode()] = (sql.strip(), sorted(map(repr, rows)))
        if "search" in found and "boxes" in found:
            found["searches"] = [db.execute(sql).fetchall() for sql in SEARCHES]
        return found


def backup(server, params=""):
    response = server.get("/db/backup?" + params)
    assert response.status == 200, response.body
    return response.body


def content_of(server, folder, params=""):
    (folder / "fetched.db").write_bytes(backup(server, params))
    return content(folder / "fetched.db")


def replace(server, data):
    assert server.post("/db/load", data).body == b'{"results":[]}'


def load_sql(server, text):
    """The one result of a load."""
    response = server.post("/db/load", text)
    result, = response.json["results"]
    assert response.status == 200 or (response.status in (400, 413) and "error" in result), response
    return result


def anonymous_mb(server):
    with open(f"/proc/{server.p.pid}/status") as status:
        return next(int(line.split()[1]) for line in status if line.startswith("RssAnon")) / 1024
