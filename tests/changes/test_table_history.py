"""`dust history --table`, and what the commands say about transactions without SQL."""
import random
import re
import sys
from pathlib import Path

import pytest

from archived import Archived, archive_once, attempt, dust, history, refused
from backups import now
from cluster import address
from directories import directories


def counts(url, table, *flags):
    return [(row["index"], row["inserts"], row["updates"], row["deletes"])
            for row in history(url, "--table", table, *flags) if row["kind"] != "gap"]


def counts_of_diff(url, index, table):
    said = dust("diff", url, "--index", index)
    found = re.search(rf"^{table}: (\d+) inserted, (\d+) updated, (\d+) deleted", said, re.M)
    return found and (index, *map(int, found.groups()))


@pytest.mark.short
def test_only_the_transactions_that_changed_the_table_are_listed(box):
    a = Archived(box, "CREATE TABLE orders(id INTEGER PRIMARY KEY, item); CREATE TABLE orders_content(x)")
    filled = a.commit("INSERT INTO orders VALUES(1, 'a'), (2, 'b'), (3, 'c')")
    a.commit("INSERT INTO orders_content VALUES('orders')")
    a.commit("UPDATE orders SET item = item")
    since = now()
    mixed = a.commit("DELETE FROM orders WHERE id < 3; UPDATE orders SET item = 'z'; "
                     "INSERT INTO orders_content VALUES(1)")
    a.vacuum()
    assert counts(a.url, "ORDERS", "--since", "1h ago") == [(filled, 3, 0, 0), (mixed, 0, 1, 2)]
    assert counts(a.url, "orders", "--since", since) == [(mixed, 0, 1, 2)]
    assert counts(a.url, "orders", "--grep", "values(1, ") == [(filled, 3, 0, 0)]
    assert counts(a.url, "orders", "--since", now()) == []
    heading, _, last = dust("history", a.url, "--table", "orders").splitlines()
    assert heading.split() == "index time member inserts updates deletes statements".split()
    assert last.split()[3:7] == ["0", "1", "2", "DELETE"]
    for flags in ([], ["--since", now()]):
        said = refused("history", a.url, "--table", "order", *flags)
        assert "no table order in that time. Did you mean orders?" in said
    assert "Check the name" in refused("history", a.url, "--table", "customers")


def test_tables_that_are_renamed_dropped_or_virtual(box):
    a = Archived(box)
    created = a.commit("CREATE TABLE old(x); INSERT INTO old VALUES(1), (2); CREATE VIRTUAL TABLE f USING fts5(a); "
                       "CREATE VIRTUAL TABLE r USING rtree(id, a, b)")
    renamed = a.commit("ALTER TABLE old RENAME TO new")
    filled = a.commit("INSERT INTO f VALUES('x'), ('y'); INSERT INTO r VALUES(1, 2, 3)")
    dropped = a.commit("DROP TABLE new; DROP TABLE f")
    a.archive()

    def listed(table):
        return [(row["index"], row["inserts"], row["deletes"], row.get("other_change"))
                for row in history(a.url, "--table", table)]
    rename = (renamed, 0, 0, "rename table old to new")
    assert listed("old") == [(created, 2, 0, "create table old"), rename]
    assert listed("new") == [rename, (dropped, 0, 2, "drop table new")]
    assert listed("F") == [(created, 0, 0, "create table f"), (filled, 2, 0, None), (dropped, 0, 2, "drop table f")]
    assert listed("r")[1:] == [(filled, 0, 0, "the data of this virtual table has changed")]


@pytest.mark.parametrize("page_size", [512, 4096, 65536])
def test_the_counts_are_those_of_diff(box, page_size):
    a = Archived(box, f"PRAGMA page_size = {page_size}; VACUUM; CREATE TABLE t(id TEXT PRIMARY KEY, x); "
                      "CREATE TABLE u(x)")
    rng, heads, start = random.Random(page_size), {a.member.head()}, a.member.index()
    for _ in range(16):
        key = rng.randrange(6)
        sql = rng.choice([
            f"REPLACE INTO t SELECT value + {key}, randomblob({rng.choice([5, 9000])}) FROM json_each('[1, 2, 3]')",
            f"REPLACE INTO t VALUES({key}, randomblob(2000000))", f"UPDATE t SET x = random() WHERE id > '{key}'",
            f"DELETE FROM t WHERE id < '{key}'", "INSERT INTO u VALUES(randomblob(20000))", "VACUUM"])
        if sql == "VACUUM":
            a.vacuum()
        else:
            a.member.script(sql)
        heads.add(a.member.head())
        a.archive()

    # dust_index() also counts the entries that a member adds when it shortens its log.
    indexes = [row["index"] for row in history(a.url) if row["index"] > start]
    assert len(indexes) == len(heads) - 1
    expected = [found for index in indexes if (found := counts_of_diff(a.url, index, "t"))]
    assert len(expected) > 3 and counts(a.url, "t") == expected


def test_several_databases_and_a_gap(box):
    a, = directories(box, 1)
    url = "file://" + box.path("archive")

    def write(name, sql):
        a.once(name, sql)
        return a.one("SELECT idx FROM dust_databases WHERE name = ?", name)

    def archive():
        dust("archive", a.file("first.db"), "--to", url, "--once")
    a.sql("CREATE TABLE t(x)")
    archive()
    alone = write("first.db", "INSERT INTO t VALUES(1)")
    created = write("x.db", "CREATE TABLE t AS SELECT 1 AS x UNION SELECT 2")
    write("quiet.db", "CREATE TABLE rare(x)")
    since = now()
    large = write("x.db", "UPDATE t SET x = randomblob(4000000)")
    deleted = write("first.db", "DELETE FROM t")
    archive()
    assert counts(url, "t") == [(alone, 1, 0, 0), (created, 2, 0, 0), (large, 0, 2, 0), (deleted, 0, 0, 1)]
    assert counts(url, "t", "--database", "x.db") == [(created, 2, 0, 0), (large, 0, 2, 0)]
    assert [row["database"] for row in history(url, "--table", "t", "--since", since)] == ["x.db", "first.db"]
    assert counts(url, "rare", "--since", now()) == []
    assert "no table rare" in refused("history", url, "--table", "rare", "--database", "x.db")

    write("x.db", "INSERT INTO t VALUES('unseen')")
    a.compact()
    archive()
    emptied = write("x.db", "DELETE FROM t")
    archive()
    rows = history(url, "--table", "t", "--since", since)
    assert [row["kind"] for row in rows[2:]] == ["gap", "transaction"]
    assert (rows[3]["index"], rows[3]["deletes"]) == (emptied, 3)
    said = refused("undo", a.dir, "--archive", url, "--database", "x.db", "--since", created, "--apply")
    assert "has a gap" in said and f"--since {rows[2]['index']}" in said
    dust("undo", a.dir, "--archive", url, "--since", rows[2]["index"], "--apply")
    assert a.once("x.db", "SELECT count(*) FROM t") == [(3,)]


def test_transactions_after_damage_are_not_passed_over_in_silence(box):
    a = Archived(box)
    indexes = []
    for _ in range(3):
        indexes.append(a.commit("INSERT INTO t VALUES(1)"))
        a.archive()
    sorted(Path(a.url.removeprefix("file://")).glob("**/log/*"))[-2].write_bytes(b"damaged")
    done = attempt("history", a.url, "--table", "t")
    assert done.returncode == 1 and f"1 transaction up to index {indexes[2]} may have changed the table" in done.stderr
    assert [line.split()[0] for line in done.stdout.splitlines()] == ["index", str(indexes[0])]


def test_generations_and_a_key(box):
    url, key, first, second = "file://" + box.path("archive"), box.path("key"), box.path("1.db"), box.path("2.db")
    dust("key", key)
    with_key = "--archive-key", key
    dust("start", first, "--bind", address())
    dust("sql", "CREATE TABLE t(x)", first)
    for path, sql in ((first, "INSERT INTO t VALUES(1), (2)"), (second, "DELETE FROM t")):
        if path == second:
            dust("restore", url, second, "--bind", address(), *with_key)
        dust("archive", path, "--to", url, "--once", *with_key)
        dust("sql", sql, path)
        dust("archive", path, "--to", url, "--once", *with_key)
    rows = history(url, "--table", "t", *with_key)
    assert [(row["generation"], row["inserts"], row["deletes"]) for row in rows] == [(1, 2, 0), (2, 0, 2)]


@pytest.mark.parametrize("way", [["--builtin-sqlite", "--statements", "expanded"], ["--statements", "off"]],
                         ids=["view", "off"])
def test_the_commands_say_that_no_sql_was_recorded(box, way):
    a = Archived(box, "CREATE TABLE orders(item); INSERT INTO orders VALUES(1), (2), (3)")
    a.commit("DELETE FROM orders WHERE item = 1")
    program = "import sqlite3, sys; sqlite3.connect(sys.argv[1], timeout=30).executescript(sys.argv[2])"
    done = attempt("run", "--db", a.path, *way, "--", sys.executable, "-c", program, a.path,
                   "DELETE FROM orders WHERE item > 1")
    assert done.returncode == 0, done.stderr
    assert ("--statements has no effect" in done.stderr) == ("--builtin-sqlite" in way)
    archive_once(a.member, a.url)

    def commands(text):
        return [("restore", a.url, box.path("new.db"), "--before", text), ("diff", a.url, "--before", text),
                ("undo", a.path, "--archive", a.url, text), ("history", a.url, "--grep", text)]
    for text, status in (("item > 1", 1), ("delete from orders", 0)):  # the second matches only the older one
        for command in commands(text):
            done = attempt(*command)
            assert done.returncode == (0 if command[0] == "history" else status), done.stderr
            assert "--builtin-sqlite" in done.stderr and "`dust history --table" in done.stderr
            assert "bound values" not in done.stderr
    assert "1 transaction has no SQL" in attempt("history", a.url).stderr
    assert attempt("history", a.url, "--table", "orders").stderr == ""
    index, *changes = counts(a.url, "orders")[-1]
    assert changes == [0, 0, 2]
    a.undo(index, "--apply")
    assert a.member.sql("SELECT item FROM orders") == [(2,), (3,)]
