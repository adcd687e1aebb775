"""`dust undo` of a range, of one table, and on a directory."""
import subprocess

import pytest

from archived import Archived, Daemon, dust, refused
from backups import now
from directories import directories
from tool import DUST

SHOP = """
CREATE TABLE orders(id INTEGER PRIMARY KEY, item);
CREATE TABLE payments(id INTEGER PRIMARY KEY AUTOINCREMENT, order_id REFERENCES orders);
INSERT INTO orders VALUES(1, 'a'), (2, 'b'), (3, 'c'), (4, 'd');
"""


def command(a, *flags):
    a.archive()
    return ["undo", a.path, "--archive", a.url, *flags]


def not_undone(a, *flags, status=1):
    head = a.member.head()
    said = refused(*command(a, *flags, "--apply"), status=status)
    assert a.member.head() == head
    return said


@pytest.mark.parametrize("bounds", ["indexes", "times", "before"])
def test_a_range_is_undone_in_one_transaction(box, bounds):
    a = Archived(box, SHOP)
    start = a.commit("UPDATE orders SET item = 'kept' WHERE id = 1")
    before, since = a.member.sql("SELECT * FROM orders"), now()
    first = a.commit("UPDATE orders SET item = 'wrong'")
    a.commit("INSERT INTO orders VALUES(9, 'wrong')")
    last = a.commit("DELETE FROM orders WHERE id > 2")
    until = now()
    later = a.commit("INSERT INTO orders VALUES(7, 'later')")
    flags = {"indexes": ["--since", start, "--index", last], "times": ["--since", since, "--at", until],
             "before": ["--since", start, "--before", "'later'"]}[bounds]

    said = dust(*command(a, *flags))
    assert f"3 transactions after index {start}, up to and including {last}" in said and f"first is {first}," in said
    assert "orders: 2 to insert, 2 to update, 0 to delete" in said and f"--since {start} --index {last} --apply" in said
    assert f"Transactions {first} to {last} are undone." in dust(*command(a, *flags, "--apply"))
    assert a.member.sql("SELECT * FROM orders") == before + [(7, "later")]
    assert a.member.index() == later + 1
    assert f"undone already, by transaction {later + 1}" in not_undone(a, "--since", start, "--index", last)


@pytest.mark.rest
def test_rows_that_a_script_has_put_back_are_not_inserted_again(box):
    a = Archived(box, "CREATE TABLE notes(text); INSERT INTO notes VALUES('lost')")
    mistake = a.commit("DELETE FROM notes")
    a.commit("INSERT INTO notes VALUES('has its rowid')")
    script = dust(*command(a, "--index", mistake, "--sql"))
    subprocess.run([DUST, "run", "--db", a.path, "--", "sqlite3", "-bail", a.path], input=script, text=True, check=True)
    assert "undone already" in not_undone(a, "--index", mistake)
    assert a.member.sql("SELECT text FROM notes") == [("has its rowid",), ("lost",)]


@pytest.mark.short
def test_only_one_table(box):
    a = Archived(box, SHOP)
    before, start = a.member.sql("SELECT * FROM orders"), a.member.index()
    a.commit("DELETE FROM orders WHERE id = 2")
    paid = a.commit("INSERT INTO payments(order_id) VALUES(1); PRAGMA user_version = 7")
    a.commit("CREATE TABLE other(x); INSERT INTO other VALUES(1)")
    a.commit("ALTER TABLE other RENAME TO another")
    a.commit("DELETE FROM orders WHERE id = 3")
    assert "no table order " in not_undone(a, "--since", start, "--table", "order")
    dust(*command(a, "--since", start, "--table", "Orders", "--apply"))
    assert a.member.sql("SELECT * FROM orders") == before
    assert a.member.sql("SELECT * FROM payments, another, pragma_user_version") == [(1, 1, 1, 7)]
    assert "nothing to undo" in dust(*command(a, "--since", start, "--table", "orders", "--apply"))
    a.undo(paid, "--apply")
    assert a.member.sql("SELECT * FROM payments") == []


def test_the_script_of_a_range_keeps_to_its_table(box):
    a = Archived(box, SHOP)
    before, start = a.member.sql("SELECT * FROM orders"), a.member.index()
    a.commit("DELETE FROM orders WHERE id = 2 /* two\nlines */")
    a.commit("INSERT INTO payments(order_id) VALUES(1); PRAGMA user_version = 7")
    a.commit("UPDATE orders SET item = 'wrong'")
    a.member.script(dust(*command(a, "--since", start, "--table", "orders", "--sql")))
    assert a.member.sql("SELECT * FROM orders") == before
    assert a.member.sql("SELECT * FROM payments, pragma_user_version") == [(1, 1, 7)]


def test_foreign_keys_of_other_tables_make_conflicts(box):
    a = Archived(box, SHOP)
    start = a.member.index()
    a.commit("INSERT INTO orders VALUES(5, 'e')")
    a.commit("INSERT INTO payments(order_id) VALUES(5)")
    assert "a foreign key would refer to a row that orders" in not_undone(a, "--since", start, "--table", "orders")
    dust(*command(a, "--since", start, "--apply"))
    assert a.member.sql("SELECT max(id), (SELECT count(*) FROM payments) FROM orders") == [(4, 0)]


def test_overlapping_undos_insert_no_row_twice(box):
    """The rows have no key, and their rowids have been taken, so that a second undo would be no conflict."""
    a = Archived(box, "CREATE TABLE t(x); CREATE TABLE u(x); INSERT INTO t VALUES(1), (2), (3); "
                      "INSERT INTO u VALUES(1)")
    start = a.member.index()
    first, second, third = (a.commit(f"DELETE FROM t WHERE x = {x}; DELETE FROM u") for x in (3, 2, 1))
    a.commit("INSERT INTO t VALUES(7), (8), (9)")
    dust(*command(a, "--since", start, "--index", second, "--table", "t", "--apply"))
    undo = a.member.index()
    unarchived = refused("undo", a.path, "--archive", a.url, "--index", second, "--apply")
    assert f"undone already, by transaction {undo}" in unarchived
    for flags in (["--index", first], ["--since", first, "--index", third], ["--index", second, "--table", "T"]):
        assert f"{first} to {second} have been undone already" in not_undone(a, *flags)
    assert "undone already" in refused(*command(a, "--index", first, "--sql"))
    dust(*command(a, "--index", first, "--table", "u", "--apply"))
    a.undo(third, "--apply")
    assert f"{third} has been undone already" in not_undone(a, "--since", second, "--index", third + 1)
    assert a.member.sql("SELECT x FROM t ORDER BY x") == [(x,) for x in (1, 2, 3, 7, 8, 9)]

    a.undo(undo, "--apply")
    dust(*command(a, "--index", second, "--apply"))
    assert a.member.sql("SELECT x FROM t ORDER BY x") == [(x,) for x in (1, 2, 7, 8, 9)]


@pytest.mark.parametrize("change, reason", [("DROP COLUMN item", "altered"), ("RENAME TO sales", "renamed")])
def test_a_range_with_alter_table_is_refused_unless_it_is_of_another_table(box, change, reason):
    a = Archived(box, SHOP + "CREATE TABLE t(x)")
    start = a.member.index()
    a.commit("INSERT INTO t VALUES(1)")
    a.commit(f"ALTER TABLE orders {change}")
    for flags in ([], ["--table", "orders"], ["--table", "sales"])[:3 if reason == "renamed" else 2]:
        said = not_undone(a, "--since", start, *flags)
        assert "`dust history --table`" in said and (flags == [] or f"has {reason} the table orders" in said)
    dust(*command(a, "--since", start, "--table", "t", "--apply"))
    assert a.member.sql("SELECT * FROM t") == []


def test_wrong_ranges(box):
    a = Archived(box)
    index = a.commit("INSERT INTO t VALUES(1)")
    assert "no transaction after index" in not_undone(a, "--since", index)
    assert "before the oldest one" in not_undone(a, "--since", "1h ago")
    assert "Swap the two" in not_undone(a, "--since", index, "--index", index - 1, status=2)
    assert "neither an index nor a time" in not_undone(a, "--since", "soon", status=2)
    assert "give only one of them" in not_undone(a, "--since", index - 1, "insert", status=2)


def test_a_directory(box):
    a, = directories(box, 1)
    url = "file://" + box.path("archive")
    undo = "undo", a.dir, "--archive", url

    def write(name, sql):
        a.once(name, sql)
        return a.one("SELECT idx FROM dust_databases WHERE name = ?", name)

    def rows():
        return [a.once(name, "SELECT count(*) FROM t")[0][0] for name in ("first.db", "x.db", "y.db")]
    for name in ("first.db", "x.db", "y.db"):
        start = write(name, "CREATE TABLE t AS SELECT 1 AS x UNION SELECT 2")
    Daemon(box, "archive", a.dir, "--to", url, "--archive-interval", "10ms").says("is complete")

    write("x.db", "DELETE FROM t")
    assert " in x.db, " in dust(*undo, "delete from t", "--apply")
    dust(*undo, "--index", write("y.db", "DELETE FROM t"), "--apply")
    assert rows() == [2, 2, 2]
    start = write("first.db", "UPDATE t SET x = x + 2")
    for x in (1, 2):
        write("x.db", f"DELETE FROM t WHERE x = {x}")
    assert "2 transactions in x.db" in dust(*undo, "--since", start)
    last = write("y.db", "DELETE FROM t")
    assert "such as x.db and y.db. Choose one with --database" in refused(*undo, "--since", start, "--apply", status=2)
    assert "no database named z.db" in refused(*undo, "--since", start, "--database", "z.db")
    dust(*undo, "--since", start, "--database", "x.db", "--apply")
    assert rows() == [2, 2, 0]
    dust("undo", a.file("y.db"), "--archive", url, "--since", start, "--index", last, "--apply")
    assert rows() == [2, 2, 2]

    index = write("y.db", "DELETE FROM t WHERE x = 1")
    dust("rename", a.file("y.db"), a.file("z.db"))
    dust(*undo, "where x = 1", "--apply")
    assert a.once("z.db", "SELECT count(*) FROM t") == [(2,)]
    dust("drop", a.dir, "z.db")
    assert "which has been dropped" in refused(*undo, "--index", index)
