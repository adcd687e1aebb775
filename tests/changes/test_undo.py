"""`dust undo` reverses one transaction, and keeps what was written since."""
import pytest

from archived import Archived, attempt, dust, history, refused
from cluster import SqlError

SHOP = """
CREATE TABLE customers(id INTEGER PRIMARY KEY AUTOINCREMENT, name TEXT UNIQUE ON CONFLICT REPLACE,
    big AS (upper(name)) STORED);
CREATE TABLE orders(id INTEGER PRIMARY KEY, customer REFERENCES customers ON DELETE CASCADE, item, price REAL);
CREATE INDEX by_customer ON orders(customer);
CREATE TABLE tags(name TEXT COLLATE NOCASE PRIMARY KEY, v) WITHOUT ROWID;
CREATE TABLE audit(what);
CREATE TRIGGER added AFTER INSERT ON orders BEGIN INSERT INTO audit VALUES('added ' || new.id); END;
CREATE TRIGGER removed AFTER DELETE ON orders BEGIN INSERT INTO audit VALUES('removed ' || old.id); END;
CREATE VIEW cheap AS SELECT * FROM orders WHERE price < 3;
INSERT INTO customers(name) VALUES('ann'), ('bob'), ('cy');
INSERT INTO orders VALUES(1, 1, 'tea', 0.1 + 0.2), (2, 2, randomblob(20000), 4), (3, 2, CAST(x'ff0041' AS TEXT), NULL);
INSERT INTO tags VALUES('a', ''), ('b', x'');
PRAGMA foreign_keys = ON;
"""
SEARCH = """
CREATE TABLE posts(id INTEGER PRIMARY KEY, body);
CREATE VIRTUAL TABLE outer5 USING fts5(body, content = "posts", content_rowid = id);
CREATE VIRTUAL TABLE outer4 USING fts4(content=posts, body);
CREATE VIRTUAL TABLE own5 USING fts5(body);
CREATE VIRTUAL TABLE own4 USING fts4(body);
CREATE VIRTUAL TABLE own3 USING fts3(body);
CREATE TABLE own5_drafts(body);
"""
FTS = ["outer5", "outer4", "own5", "own4", "own3"]
SEARCH += "".join(f"""
CREATE TRIGGER add_{t} AFTER INSERT ON posts BEGIN INSERT INTO {t}(rowid, body) VALUES(new.id, new.body); END;
CREATE TRIGGER remove_{t} BEFORE DELETE ON posts BEGIN DELETE FROM {t} WHERE rowid = old.id; END;""" for t in FTS)
SEARCH += "INSERT INTO posts VALUES(1, 'red fox'), (2, 'red hen'), (3, 'blue cow'); INSERT INTO own5_drafts VALUES('x')"


@pytest.mark.parametrize("mistake", [
    "DELETE FROM customers",
    "UPDATE orders SET price = 0, item = 'x'; INSERT INTO orders VALUES(9, 3, 'new', 1); "
    "REPLACE INTO tags VALUES('A', 1)",
    "UPDATE customers SET name = name || id",
    "DROP TABLE orders; DROP TABLE customers; DROP TABLE tags",
    "DROP INDEX by_customer; DROP VIEW cheap; DROP TRIGGER added; CREATE VIEW cheap AS SELECT 1; "
    "PRAGMA user_version = 7",
    "CREATE TABLE copy AS SELECT * FROM orders; CREATE INDEX i ON copy(item); CREATE VIRTUAL TABLE f USING fts5(a); "
    "INSERT INTO f VALUES('x'); CREATE VIRTUAL TABLE r USING rtree(id, a, b); INSERT INTO r VALUES(1, 2, 3)",
], ids=["cascade", "mixed", "unique", "drop tables", "drop others", "create"])
def test_an_undo_restores_everything_and_can_be_undone(box, mistake):
    a = Archived(box, SHOP + "CREATE TABLE later(x)")
    before = a.content()
    index = a.commit(mistake)
    a.commit("INSERT INTO later VALUES('kept')")
    after, head = a.content(), a.member.head()
    before["rows"]["later"] = after["rows"]["later"]

    assert "Nothing was changed" in a.undo(index)
    assert a.member.head() == head
    assert f"Transaction {index} is undone" in a.undo(index, "--apply")
    undo = a.member.index()
    assert a.content() == before
    assert a.member.sql("SELECT * FROM sqlite_sequence") == [("customers", 3)]
    assert f"undone already, by transaction {undo}" in a.not_undone(index)
    assert [row["index"] for row in history(a.url, "--grep", f"dust undo {index}")] == [undo]

    a.undo(undo, "--apply")
    assert a.content() == after
    a.member.script(a.undo(index, "--sql"))
    assert a.content() == before


def test_unique_values_that_were_swapped(box):
    a = Archived(box, SHOP)
    before = a.content()
    index = a.commit("UPDATE customers SET name = name || id WHERE id < 3; "
                     "UPDATE customers SET name = iif(id = 1, 'bob', 'ann') WHERE id < 3")
    a.undo(index, "--apply")
    assert a.content() == before
    a.undo(a.member.index(), "--apply")
    a.member.script(a.undo(index, "--sql"))
    assert a.content() == before


USERS = "CREATE TABLE t(id INTEGER PRIMARY KEY, email UNIQUE ON CONFLICT REPLACE, n); " \
        "INSERT INTO t VALUES(1, 'a', 0), (2, 'b', 0)"
KEYS = "CREATE TABLE t(k TEXT PRIMARY KEY, v); INSERT INTO t VALUES('a', 1)"


@pytest.mark.parametrize("setup, mistake, later, conflict", [
    (USERS, "UPDATE t SET email = id", "INSERT INTO t VALUES(3, 'a', 0)", "t id=1: UNIQUE constraint failed"),
    (USERS, "UPDATE t SET email = 1 WHERE id = 1", "UPDATE t SET email = 'a' WHERE id = 2", "t id=1: UNIQUE"),
    (USERS, "UPDATE t SET email = id", "ALTER TABLE t ADD phone; UPDATE t SET n = 9, phone = 5", "t id=1: the row has"),
    (USERS, "UPDATE t SET n = 1", "UPDATE t SET n = 7 WHERE id = 2", "t id=2: the row has been changed"),
    (KEYS, "INSERT INTO t VALUES('b', 2)", "DELETE FROM t WHERE k = 'b'; INSERT INTO t VALUES('c', 2)",
     "t k='b': the row has been deleted"),
    (KEYS, "UPDATE t SET v = 2", "DELETE FROM t; INSERT INTO t VALUES('c', 2)", "t k='a': the row has been deleted"),
], ids=["value taken", "one value taken", "other columns", "same column", "rowid of an insert", "rowid of an update"])
def test_the_printed_statements_keep_later_writes(box, setup, mistake, later, conflict):
    a = Archived(box, setup)
    index = a.commit(mistake)
    early = a.undo(index, "--sql")
    a.commit(later)
    a.archive()
    head = a.member.head()
    with pytest.raises(SqlError, match="the undo has changed nothing"):
        a.member.script(early)
    late = attempt("undo", a.path, "--archive", a.url, "--index", index, "--sql")
    assert conflict in late.stderr and conflict in late.stdout
    a.member.script(late.stdout)
    assert a.member.head() == head


@pytest.mark.parametrize("mistake, later, conflict", [
    ("UPDATE orders SET price = 9", "UPDATE orders SET item = 'jam' WHERE id = 1",
     "orders id=1: the row has been changed since, in the column item"),
    ("UPDATE tags SET v = 1", "UPDATE tags SET v = 1.0 WHERE name = 'a'", "tags name='a': the row has been changed"),
    ("INSERT INTO tags VALUES('c', 1)", "DELETE FROM tags", "tags name='c': the row has been deleted since"),
    ("DELETE FROM orders WHERE id = 3", "INSERT INTO orders(item) VALUES('x')",
     "orders id=3: another row has taken its key"),
    ("DELETE FROM customers WHERE id = 3", "INSERT INTO customers(name) VALUES('cy')",
     "UNIQUE constraint failed: customers.name"),
    ("DELETE FROM orders WHERE id = 1", "DELETE FROM customers WHERE id = 1", "orders rowid=1: a foreign key"),
    ("INSERT INTO customers(name) VALUES('di')", "INSERT INTO orders VALUES(7, 4, '', 1)",
     "orders rowid=7: a foreign key"),
    ("CREATE TABLE new(x)", "INSERT INTO new VALUES(1)", "new: rows have been inserted since"),
    ("CREATE TABLE new AS SELECT 1 AS x", "UPDATE new SET x = 2", "new rowid=1: the row has been changed"),
    ("CREATE TABLE new(x)", "CREATE INDEX i ON new(x)", "new: the index i has been created on it since"),
    ("DROP TABLE tags", "CREATE TABLE tags(other)", "tags: the name has been taken since"),
    ("DELETE FROM tags", "DROP TABLE tags", "tags: the table has been dropped or renamed since"),
    ("DELETE FROM tags", "ALTER TABLE tags DROP COLUMN v", "tags: the table has been altered since"),
    ("DELETE FROM tags", "ALTER TABLE tags RENAME v TO old; ALTER TABLE tags ADD v",
     "tags: the table has been altered since"),
    ("PRAGMA user_version = 1", "PRAGMA user_version = 2", "user_version has been changed since"),
    ("DELETE FROM tags", "CREATE VIRTUAL TABLE f USING fts5(a); CREATE TRIGGER fill AFTER INSERT ON tags BEGIN "
     "INSERT INTO f VALUES(new.name); END", "f: the trigger fill fills this virtual table"),
])
def test_a_conflict_is_listed_and_nothing_changes(box, mistake, later, conflict):
    a = Archived(box, SHOP)
    index = a.commit(mistake)
    a.commit(later)
    said = a.not_undone(index)
    assert conflict in said and "has 1 conflict," in said


def test_the_list_of_conflicts_is_bounded(box):
    a = Archived(box, "CREATE TABLE t(x); INSERT INTO t SELECT value FROM json_each('%s')" % list(range(100)))
    index = a.commit("UPDATE t SET x = -1")
    a.commit("UPDATE t SET x = -2")
    said = a.not_undone(index)
    assert said.count("has been changed since") == 20 and "and 80 more" in said and "100 conflicts" in said


@pytest.mark.short
def test_a_unique_index_that_no_longer_fits(box):
    a = Archived(box, "CREATE TABLE t(x); CREATE UNIQUE INDEX one ON t(x)")
    index = a.commit("DROP INDEX one")
    a.commit("INSERT INTO t VALUES(1), (1)")
    assert "UNIQUE constraint failed: t.x" in a.not_undone(index)


def test_an_undo_is_marked_on_a_member_that_records_no_sql(box):
    a = Archived(box, "CREATE TABLE t(x); INSERT INTO t VALUES('a')", env={"DUST_STATEMENTS": "off"})
    index = a.commit("DELETE FROM t")
    a.commit("INSERT INTO t VALUES('later')")
    a.undo(index, "--apply")
    assert "undone already" in a.not_undone(index)
    assert [row["statements"] for row in history(a.url)][:2] == ["", ""]


def test_rows_whose_hidden_rowid_was_taken_get_a_new_one_once(box):
    a = Archived(box, "CREATE TABLE t(x); INSERT INTO t VALUES('a'), ('b'), ('c')")
    index = a.commit("DELETE FROM t")
    a.commit("INSERT INTO t VALUES('later')")
    assert "give 1 row a new rowid" in a.undo(index, "--apply")
    assert a.member.sql("SELECT rowid, x FROM t") == [(1, "later"), (2, "b"), (3, "c"), (4, "a")]
    # The undo is not in the archive yet.
    assert "undone already" in refused("undo", a.path, "--archive", a.url, "--index", index, "--apply")
    a.archive()
    assert "undone already" in refused("undo", a.path, "--archive", a.url, "delete from", "--apply")


def test_violations_that_were_there_before_are_not_blamed(box):
    a = Archived(box, SHOP + "PRAGMA foreign_keys = OFF; INSERT INTO orders VALUES(8, 88, 'orphan', 1)")
    index = a.commit("DELETE FROM orders")
    a.commit("INSERT INTO orders VALUES(9, 99, 'later orphan', 1)")
    a.commit("DELETE FROM audit WHERE what = 'added 9'")
    a.undo(index, "--apply")
    assert a.member.sql("SELECT id FROM orders ORDER BY id") == [(1,), (2,), (3,), (8,), (9,)]


def test_the_sequence_is_never_lowered(box):
    a = Archived(box, SHOP + "INSERT INTO customers VALUES(50, 'gone'); DELETE FROM customers WHERE id = 50")
    a.undo(a.commit("INSERT INTO customers(name) VALUES('di')"), "--apply")
    assert a.member.sql("SELECT seq FROM sqlite_sequence") == [(51,)]
    a.undo(a.commit("DROP TABLE customers"), "--apply")
    assert a.member.sql("SELECT seq FROM sqlite_sequence") == [(51,)]


def test_columns_that_were_added_since_keep_their_values(box):
    a = Archived(box, "CREATE TABLE t(id INTEGER PRIMARY KEY, x); INSERT INTO t VALUES(1, 'a'), (2, 'b')")
    index = a.commit("DELETE FROM t WHERE id = 1; UPDATE t SET x = 'wrong'; INSERT INTO t VALUES(3, 'c')")
    a.commit("ALTER TABLE t ADD COLUMN y DEFAULT 'none'; UPDATE t SET y = 'set'")
    assert "t id=3: the row has been changed since, in the column y" in a.not_undone(index)
    a.commit("UPDATE t SET y = 'none' WHERE id = 3")
    a.undo(index, "--apply")
    assert a.member.sql("SELECT * FROM t") == [(1, "a", "none"), (2, "b", "set")]


def test_a_dropped_table_that_the_application_has_created_again(box):
    table = "CREATE TABLE t(name TEXT PRIMARY KEY)"
    a = Archived(box, f"{table}; CREATE INDEX i ON t(name DESC); INSERT INTO t VALUES('old')")
    index = a.commit("DROP TABLE t")
    a.commit(f"{table}; INSERT INTO t VALUES('new')")
    a.undo(index, "--apply")
    assert a.member.sql("SELECT name FROM t INDEXED BY i ORDER BY name") == [("new",), ("old",)]


def check_indexes(a, word, rowids):
    for t in FTS:
        assert a.member.sql(f"SELECT rowid FROM {t} WHERE {t} MATCH ? ORDER BY 1", word) == [(n,) for n in rowids], t
        a.member.sql(f"INSERT INTO {t}({t}, rank) VALUES('integrity-check', 1)" if "5" in t else
                     f"INSERT INTO {t}({t}) VALUES('integrity-check')")


@pytest.mark.short
def test_full_text_indexes_are_right_afterwards(box):
    a = Archived(box, SEARCH)
    index = a.commit("DELETE FROM posts WHERE id < 3; INSERT INTO posts VALUES(4, 'red wrong'); "
                     "DELETE FROM own5_drafts")
    a.commit("INSERT INTO posts VALUES(5, 'red later')")
    assert "rebuild 2 full-text indexes" in a.undo(index, "--apply")
    check_indexes(a, "red", [1, 2, 5])
    assert a.member.sql("SELECT * FROM own5_drafts") == [("x",)]

    a.member.sql("INSERT INTO own5(own5, rank) VALUES('rank', 'bm25(2.0)')")
    before = a.content()
    a.undo(a.commit("; ".join(f"DROP TABLE {t}" for t in FTS + ["posts"])), "--apply")
    assert a.content() == before
    check_indexes(a, "red", [1, 2, 5])
    assert a.member.one("SELECT v FROM own5_config WHERE k = 'rank'") == "bm25(2.0)"


def test_a_later_row_that_the_index_leaves_out_is_a_conflict_until_a_rebuild(box):
    a = Archived(box, SEARCH)
    index = a.commit("DELETE FROM posts WHERE id = 1")
    a.commit("DELETE FROM outer5 WHERE rowid = 2")
    assert "outer5: the full-text index leaves out rows" in a.not_undone(index)
    a.commit("INSERT INTO outer5(outer5) VALUES('rebuild')")
    head = a.member.head()
    assert "COMMIT" in a.undo(index, "--sql") and a.member.head() == head
    a.undo(index, "--apply")
    check_indexes(a, "red", [1, 2])
    assert "undone already" in a.not_undone(index)


def test_an_index_that_was_created_since_is_rebuilt(box):
    a = Archived(box, "CREATE TABLE t(id INTEGER PRIMARY KEY, x); INSERT INTO t VALUES(1, 'fox')")
    index = a.commit("DELETE FROM t")
    a.commit("CREATE VIEW v AS SELECT * FROM main.t; CREATE VIRTUAL TABLE f USING fts5(x, content=v, content_rowid=id)")
    a.undo(index, "--apply")
    assert a.member.sql("SELECT rowid FROM f('fox')") == [(1,)]


@pytest.mark.parametrize("mistake, cause", [
    ("INSERT INTO bare(rowid, a) VALUES(2, 'x')", "the virtual table bare"),
    ("DELETE FROM boxes", "the virtual table boxes"),
    ("ALTER TABLE t DROP COLUMN y", "altered the table t"),
    ("ALTER TABLE t RENAME TO u", "renamed the table t"),
])
def test_what_cannot_be_undone_is_refused_with_the_remedy(box, mistake, cause):
    a = Archived(box, "CREATE TABLE t(x, y); INSERT INTO t VALUES(1, 2); "
                      "CREATE VIRTUAL TABLE bare USING fts5(a, content=''); "
                      "CREATE VIRTUAL TABLE boxes USING rtree(id, a, b); INSERT INTO boxes VALUES(1, 2, 3)")
    said = a.not_undone(a.commit(mistake))
    assert cause in said and "`dust restore`" in said


@pytest.mark.parametrize("definition", ["CREATE INDEX i ON t(x COLLATE backwards)", "CREATE INDEX i ON t(twice(x))",
                                        "ALTER TABLE t ADD COLUMN y CHECK(twice(x) != '')"])
def test_a_table_that_needs_the_application(box, definition):
    a = Archived(box)
    a.member.py("conn.create_collation('backwards', lambda a, b: (a < b) - (a > b))\n"
                "conn.create_function('twice', 1, lambda x: 2 * x, deterministic=True)")
    a.commit(f"{definition}; INSERT INTO t(x) VALUES('a'), ('b'), ('c')")
    before = a.content()
    index = a.commit("DELETE FROM t WHERE x != 'b'")
    assert "--sql and run them there" in a.not_undone(index)
    a.member.script(a.undo(index, "--sql"))
    assert a.content() == before


def test_utf16(box):
    a = Archived(box, "PRAGMA encoding = 'UTF-16le'; CREATE TABLE t(k TEXT PRIMARY KEY, x) WITHOUT ROWID; "
                      "INSERT INTO t VALUES('é', '\U0001f600'), ('b', 'c')")
    before = a.content()
    a.undo(a.commit("DELETE FROM t WHERE k = 'b'; UPDATE t SET x = 'ü'"), "--apply")
    assert a.content() == before


def test_choosing_by_text(box):
    a = Archived(box, "CREATE TABLE t(x); INSERT INTO t VALUES(1), (2), (3)")
    first = a.commit("DELETE FROM t WHERE x = 1")
    a.archive()
    second = a.commit("DELETE FROM t WHERE x = 2")
    command = ["undo", a.path, "--archive", a.url]
    assert "so it may lack the transaction" in refused(*command, "delete from t", "--apply", "--timeout", 0, status=3)

    a.archive()
    done = attempt(*command, "--before", "delete from t", "--apply")
    assert f"The newest, {second}, is taken; the one before it is {first}" in done.stderr
    assert a.member.sql("SELECT x FROM t") == [(2,), (3,)]
    a.archive()
    dust("undo", a.path, "where x = 1", "--apply", env={"DUST_ARCHIVE": a.url})
    assert a.member.sql("SELECT x FROM t") == [(1,), (2,), (3,)]


def test_wrong_arguments(box):
    a, other = Archived(box), Archived(box, name="other")
    index = a.commit("INSERT INTO t VALUES(1)")
    assert other.commit("INSERT INTO t VALUES(1)") == index
    a.archive()
    assert "archive of another cluster" in refused("undo", other.path, "--archive", a.url, "--index", index, "--apply")
    assert "no conflicts" in dust("undo", a.path, "--index", index)
    assert "choose one transaction" in refused("undo", a.path, "--archive", a.url, status=2)
    assert "choose one transaction" in refused("undo", a.path, "--archive", a.url, "--index", index, "insert", status=2)
    assert "is empty" in refused("undo", a.path, "--archive", a.url, " ", status=2)
    assert "not a member" in refused("undo", box.path("none.db"), "--archive", a.url, "--index", index, status=5)
    assert "the archive ends at index" in a.not_undone(index + 5)
    a.vacuum()
    assert "nothing to undo" in a.undo(a.member.index(), "--apply")
