"""`dust diff` shows what a transaction or a range of an archive changed."""
import json
import os
import random
import signal
import subprocess

import pytest

from archived import Archived, attempt, content_of, dust, history, refused
from backups import DUST
from cluster import child_env, scaled, wait_until

SHOP = """
CREATE TABLE orders(id INTEGER PRIMARY KEY, item TEXT, price REAL);
CREATE TABLE notes(text);
INSERT INTO orders VALUES(1, 'tea', 2.5), (2, 'jam', 4);
"""
MIXED = ("DELETE FROM orders WHERE id = 1; UPDATE orders SET item = 'it''s' WHERE id = 2; "
         "INSERT INTO notes VALUES(x'00ff'); CREATE INDEX by_item ON orders(item)")


@pytest.mark.short
def test_the_summary_the_rows_and_json(box):
    a = Archived(box, SHOP)
    index = a.commit(MIXED)

    title, *summary = a.diff().splitlines()
    assert title.startswith(f"Transaction {index}, at 20") and "DELETE FROM orders WHERE id = 1" in title
    assert summary == ["create index by_item", "notes: 1 inserted, 0 updated, 0 deleted",
                       "orders: 0 inserted, 1 updated, 1 deleted"]
    assert a.diff("--rows").splitlines()[2:] == ["insert notes rowid=1: text=X'00FF'",
                                                 "delete orders id=1: item='tea', price=2.5",
                                                 "update orders id=2: item='jam' -> 'it''s'"]
    event = json.loads(a.diff("--json", "--table", "ORDERS"))
    assert (event["index"], event["more"], [c["name"] for c in event["schema"]]) == (index, False, ["by_item"])
    assert [(c["op"], c["key"], c.get("before"), c.get("after")) for c in event["changes"]] == [
        ("delete", {"id": 1}, {"id": 1, "item": "tea", "price": 2.5}, None),
        ("update", {"id": 2}, {"id": 2, "item": "jam", "price": 4.0}, {"id": 2, "item": "it's", "price": 4.0})]
    assert "orders" not in a.diff("--sql", "--table", "notes").split("\n", 1)[1]
    assert "there is no table order " in refused("diff", a.url, "--table", "order")


def test_choosing_a_transaction_or_a_range(box):
    a = Archived(box)
    indexes = [a.commit(f"INSERT INTO t VALUES('row {n}')") for n in range(4)]
    a.archive()
    times = [row["time"] for row in history(a.url)]

    def rows(*flags):
        return [change["after"]["x"][-1] for change in json.loads(dust("diff", a.url, "--json", *flags))["changes"]]
    assert rows() == ["3"]
    assert rows("--index", indexes[1]) == rows("--before", "ROW 1") == rows("--at", times[1]) == ["1"]
    assert rows("--since", indexes[0]) == rows("--since", times[0]) == ["1", "2", "3"]
    assert rows("--since", indexes[0], "--index", indexes[2]) == ["1", "2"]
    assert rows("--since", times[0], "--before", "row 3") == ["1", "2"]
    assert rows("--since", indexes[3]) == rows("--since", "now") == []
    several = attempt("diff", a.url, "--before", "insert into t")
    assert "at least 4 transactions" in several.stderr and f"Transaction {indexes[3]}," in several.stdout

    assert "the archive ends at index" in refused("diff", a.url, "--index", 999)
    assert "no transaction in the archive contains" in refused("diff", a.url, "--before", "drop")
    assert "Swap the two" in refused("diff", a.url, "--since", indexes[2], "--index", indexes[1], status=2)
    assert "neither an index nor a time" in refused("diff", a.url, "--since", "yesterday-ish", status=2)
    assert "only one of them" in refused("diff", a.url, "--sql", "--json", status=2)


def test_an_encrypted_archive(box):
    a = Archived(box)
    key, url = box.make_key("archive.key"), a.url + "-encrypted"
    for sql in ("INSERT INTO t VALUES(1)", "DELETE FROM t"):
        a.commit(sql)
        dust("archive", a.path, "--to", url, "--once", "--archive-key", key)
    assert "key" in refused("diff", url)
    assert "1 deleted" in dust("diff", url, "--archive-key", key)
    dust("undo", a.path, "--archive", url, "--archive-key", key, "delete from t", "--apply")
    assert a.member.sql("SELECT x FROM t") == [(1,)]


def test_no_control_character_reaches_the_terminal(box):
    a = Archived(box)
    a.commit("INSERT INTO t VALUES('\x1b[2J\r' || char(0, 155))")
    for flags in ([], ["--rows"], ["--json"], ["--sql"]):
        assert not set(a.diff(*flags)) & set("\x1b\r\0"), flags


SCHEMA = """
CREATE TABLE people(id INTEGER PRIMARY KEY AUTOINCREMENT, name TEXT UNIQUE ON CONFLICT REPLACE, v,
    twice AS (id * 2) STORED, half AS (id / 2));
CREATE TABLE pets(owner REFERENCES people ON DELETE CASCADE, v);
CREATE TABLE "odd ""keys"(a TEXT COLLATE NOCASE, b, v REAL, PRIMARY KEY(b DESC, a)) WITHOUT ROWID;
CREATE TABLE audit(what);
CREATE TRIGGER note AFTER UPDATE ON people BEGIN INSERT INTO audit(what) VALUES(new.name); END;
CREATE VIRTUAL TABLE own USING fts5(body);
CREATE VIRTUAL TABLE old USING fts4(body, languageid=language);
CREATE VIRTUAL TABLE names USING fts5(name, content='people', content_rowid=id);
CREATE VIRTUAL TABLE boxes USING rtree(id, low, high);
PRAGMA foreign_keys = ON;
"""
VALUES = ["NULL", "-9223372036854775808", "0.1 + 0.2", "1e308 * 10", "4.9e-324", "2.0", "1.0 / 3e200", "''", "x''",
          "'it''s \U0001f600'", "'a' || char(0, 13, 10, 27) || 'é\U0001f600'", "CAST(x'c328ff00' AS TEXT)",
          "zeroblob(9000)"]


def random_statement(rng, n, values):
    v, some = rng.choice(values), f"% 3 = {rng.randrange(3)}"
    return rng.choice([
        f"INSERT INTO people(name, v) VALUES('p{n}', {v}), ('q{n}', {v})",
        f"INSERT INTO pets SELECT id, {v} FROM people WHERE id {some}",
        f"DELETE FROM people WHERE id {some}",
        f"UPDATE people SET v = {v} WHERE id {some}",
        "CREATE TEMP TABLE swap AS SELECT id, coalesce(lag(name) OVER (), 'first' || id) AS name FROM people; "
        "UPDATE people SET name = NULL; UPDATE people SET name = (SELECT name FROM swap WHERE id = people.id); "
        "DROP TABLE swap",
        f"""REPLACE INTO "odd ""keys" VALUES('{rng.choice("aAbB")}', {rng.randrange(3)}, {v})""",
        f"INSERT INTO own VALUES('word{n} common'); INSERT INTO old(body, language) VALUES('word{n} common', {n % 2})",
        f"DELETE FROM own WHERE rowid {some}; UPDATE old SET body = 'other{n}' WHERE rowid {some}",
        f"INSERT INTO boxes VALUES({n}, 1, {n + 1})",
        f"CREATE TABLE u{n} AS SELECT id, v FROM people; CREATE INDEX i{n} ON u{n}(v) -- a comment\n",
        f"ALTER TABLE audit ADD COLUMN c{n} DEFAULT {n}",
        "ALTER TABLE pets RENAME TO animals; CREATE TABLE pets(owner, v); DROP TABLE IF EXISTS gone; "
        "ALTER TABLE animals RENAME TO gone",
        f"DROP TABLE own; CREATE VIRTUAL TABLE own USING fts5(body); INSERT INTO own VALUES('again{n}')",
        f"CREATE VIRTUAL TABLE f{n} USING fts5(a); INSERT INTO f{n} VALUES('new'); "
        f"CREATE VIRTUAL TABLE r{n} USING rtree(id, a, b); INSERT INTO r{n} VALUES(1, 2, 3)",
        f"DROP VIEW IF EXISTS few; CREATE VIEW few AS SELECT * FROM people LIMIT {n}; PRAGMA user_version = {n}",
        "ANALYZE main",
    ])


@pytest.mark.parametrize("encoding", ["UTF-8", "UTF-16be"])
def test_the_sql_turns_the_old_version_into_the_new_one(box, encoding):
    rng = random.Random(encoding)
    values = [v for v in VALUES if encoding == "UTF-8" or "c328" not in v]
    a = Archived(box, f"PRAGMA encoding = '{encoding}'; {SCHEMA}")
    assert a.member.one("PRAGMA encoding") == encoding
    indexes = [a.member.index()]
    for n in range(scaled(25)):
        statements = [random_statement(rng, 3 * n + i, values) for i in range(3)]
        indexes.append(a.commit("; ".join(statements) + "; INSERT INTO names(names) VALUES('rebuild')"))
    a.archive()

    ranges = list(zip(indexes, indexes[1:])) + [sorted(rng.sample(indexes, 2)) for _ in range(5)]
    for first, last in ranges:
        old, new = a.restore(first), a.restore(last)
        old.executescript("PRAGMA foreign_keys = ON;" + dust("diff", a.url, "--sql", "--since", first, "--index", last))
        assert content_of(old) == content_of(new), (first, last)
        for query in ("SELECT * FROM sqlite_sequence", "PRAGMA integrity_check", "SELECT rowid FROM own('common')",
                      "SELECT rowid FROM old WHERE old MATCH 'common' AND language = 1"):
            assert old.execute(query).fetchall() == new.execute(query).fetchall()
        old.execute("INSERT INTO names(names, rank) VALUES('integrity-check', 1)")


def test_the_temporary_files_are_removed(box):
    a = Archived(box)
    a.commit("WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n LIMIT 30000) "
             "INSERT INTO t SELECT i FROM n")
    a.archive()
    temp = box.path("temp")
    os.mkdir(temp)
    dust("diff", a.url, env={"TMPDIR": temp})
    assert os.listdir(temp) == []
    for ending in (signal.SIGTERM, signal.SIGPIPE):
        with subprocess.Popen([DUST, "diff", a.url, "--rows"], env=child_env({"TMPDIR": temp}), stdout=subprocess.PIPE,
                              stderr=subprocess.PIPE) as p:
            p.stdout.readline()
            private, = os.listdir(temp)
            assert os.stat(os.path.join(temp, private)).st_mode & 0o077 == 0
            p.stdout.close() if ending == signal.SIGPIPE else p.send_signal(ending)
            wait_until("it ends", lambda: p.poll() is not None)
            assert (p.returncode, p.stderr.read(), os.listdir(temp)) == (-ending, b"", [])
    assert "Set TMPDIR" in refused("diff", a.url, env={"TMPDIR": box.path("missing")})
