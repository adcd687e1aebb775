"""The feed and the commands with text keys, and with tables of the user's that are named like a virtual table's."""
import contextlib
import json
import os
import sqlite3

import pytest

from archived import Archived
from feeds import Node, changes

USERS = """
CREATE TABLE users(name, id TEXT PRIMARY KEY);
INSERT INTO users VALUES('Ann', 'u1'), ('Bo', 'u2'), ('Cy', 'u3');
DELETE FROM users WHERE id = 'u1';
"""
REBUILD = ("CREATE TABLE new(id TEXT PRIMARY KEY, name NOT NULL); INSERT INTO new SELECT id, name FROM users; "
           "DROP TABLE users; ALTER TABLE new RENAME TO users")
REUSE = "DELETE FROM users WHERE id = 'u3'; INSERT INTO users(id, name) VALUES('u4', 'Di')"


@pytest.mark.short
def test_a_consumer_by_id_ends_with_the_rows_of_the_table(box):
    a = Node(box, "a")
    a.script(f"{USERS} BEGIN; {REUSE}; COMMIT; BEGIN; {REBUILD}; COMMIT; UPDATE users SET name = 'B' WHERE id = 'u2'")
    by_id, by_key = {}, {}
    for change in (change for event in changes(a.path) for change in event["changes"]):
        for copy, key in [(by_id, (change["after"] or change["before"])["id"]), (by_key, change["key"]["rowid"])]:
            assert copy.pop(key, None) == change["before"]
            copy.update({key: change["after"]} if change["after"] else {})
    assert by_id == {"u2": {"id": "u2", "name": "B"}, "u4": {"id": "u4", "name": "Di"}}
    assert by_key == {1: by_id["u2"], 2: by_id["u4"]}


def test_a_consumer_of_one_table_is_told_that_rows_have_come_with_a_rename(box):
    a = Node(box, "a")
    a.script(USERS + REBUILD + "; UPDATE users SET name = 'B'")

    def errors(*flags):
        return [(e["schema"][0]["old_name"], e["error"]) for e in changes(a.path, *flags) if "error" in e]
    (old_name, error), = errors("--table", "users")
    assert old_name == "new" and "Read the table again" in error
    assert errors() == errors("--table", "new") == errors("--table", "users", "--table", "new") == []


def test_diff_finds_rows_by_their_declared_key(box):
    a = Archived(box, USERS)
    a.commit(REBUILD)
    assert a.diff().splitlines()[1:] == ["alter table users"]
    assert json.loads(a.diff("--json"))["changes"] == []
    a.vacuum()
    assert a.diff().splitlines()[1:] == ["No rows have changed."]

    a.commit(f"{REUSE}; REPLACE INTO users VALUES('u2', 'B'); INSERT INTO users VALUES(NULL, 'Ed')")
    assert a.diff().splitlines()[1:] == ["users: 2 inserted, 1 updated, 1 deleted"]
    assert a.diff("--rows").splitlines()[1:] == [
        "delete users id='u3': name='Cy'", "insert users id='u4': name='Di'", "update users id='u2': name='Bo' -> 'B'",
        "insert users id=NULL, rowid=4: name='Ed'"]
    assert [(c["op"], c["key"]) for c in json.loads(a.diff("--json"))["changes"]] == [
        ("delete", {"rowid": 2}), ("insert", {"rowid": 2}), ("update", {"rowid": 3}), ("insert", {"rowid": 4})]


def test_diff_and_undo_take_the_tables_beside_a_virtual_one_for_ordinary(box):
    names = ["bare_content", "bare_docsize", "docs_archive", "docs_content", "geo_node2", "old_stat"]
    a = Archived(box, "".join(f"CREATE TABLE {name}(body); INSERT INTO {name} VALUES('x');" for name in names) + """
        CREATE VIRTUAL TABLE docs USING fts5(body, content=docs_content); INSERT INTO docs(docs) VALUES('rebuild');
        CREATE VIRTUAL TABLE bare USING fts5(body, content='', columnsize=0);
        CREATE VIRTUAL TABLE old USING fts3(body);
        CREATE VIRTUAL TABLE geo USING rtree(id, a, b)""")
    for sql, lines in [("UPDATE {} SET body = 'y'", ["{}: 0 inserted, 1 updated, 0 deleted"]),
                       ("DROP TABLE {}", ["drop table {}", "{}: 0 inserted, 0 updated, 1 deleted"])]:
        index = a.commit("; ".join(map(sql.format, names)))
        assert sorted(a.diff().splitlines()[1:]) == sorted(line.format(name) for line in lines for name in names)
        a.undo(index, "--apply")
        assert [a.member.sql(f"SELECT * FROM {name}") for name in names] == [[("x",)]] * len(names)


def test_a_table_that_may_belong_to_an_unknown_module_is_shown_and_not_undone(box):
    a = Archived(box, """CREATE TABLE "v_chunks"(x); CREATE TABLE v_notes(x); PRAGMA writable_schema = ON;
        INSERT INTO sqlite_schema VALUES('table', 'v', 'v', 0, 'CREATE VIRTUAL TABLE v USING vectors(x)');
        PRAGMA writable_schema = RESET""")
    index = a.commit("INSERT INTO v_notes VALUES(1)")
    assert a.diff().splitlines()[1:] == ["v_notes: 1 inserted, 0 updated, 0 deleted"]
    a.undo(index, "--apply")
    assert a.member.sql("SELECT * FROM v_notes") == []

    index = a.commit("INSERT INTO v_chunks VALUES(1)")
    assert [change["table"] for change in json.loads(a.diff("--json"))["changes"]] == ["v_chunks"]
    assert "the virtual table v" in a.not_undone(index)


def test_the_feed_does_not_trust_the_parents_that_an_earlier_version_stored(box):
    """Those versions kept none for a table like this one, so a change in one of its leaves would go unnoticed."""
    a = Node(box, "a")
    index = a.script("""CREATE VIRTUAL TABLE docs USING fts5(body, columnsize=0); CREATE TABLE docs_docsize(n, pad);
        WITH s(n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM s LIMIT 50)
        INSERT INTO docs_docsize SELECT n, zeroblob(900) FROM s""")
    assert changes(a.path)[-1]["index"] == index
    a.stop()
    with contextlib.closing(sqlite3.connect(os.path.join(a.data_dir, "changes"))) as store, store:
        assert store.execute("DELETE FROM blocks WHERE key >> 38 & 3 = 2").rowcount > 0  # see enum area
        store.execute("UPDATE databases SET has_parents = 1")
    a.start()
    a.script("UPDATE docs_docsize SET n = 99 WHERE n = 25")
    assert [c["after"]["n"] for event in changes(a.path, "--after", index) for c in event["changes"]] == [99]
