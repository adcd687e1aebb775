"""The feed and the webhook report a virtual table's storage as a change of that table, without its bytes."""
import contextlib

import pytest

from feeds import Node, changes
from receiver import Receiver

pytestmark = pytest.mark.rest

# What sqlite-vec 0.1.9 makes, so that the tests need no extension.
VECTORS = """
CREATE TABLE "notes_chunks"(chunk_id INTEGER PRIMARY KEY AUTOINCREMENT,size INTEGER NOT NULL,validity BLOB NOT NULL,
    rowids BLOB NOT NULL);
CREATE TABLE "notes_vector_chunks00"(rowid PRIMARY KEY,vectors BLOB NOT NULL);
INSERT INTO notes_chunks VALUES(1, 1024, x'00', x'00');
INSERT INTO notes_vector_chunks00 VALUES(1, zeroblob(600000));
"""


def virtual(name, module):
    return f"""PRAGMA writable_schema = ON;
        INSERT INTO sqlite_schema VALUES('table', '{name}', '{name}', 0, 'CREATE VIRTUAL TABLE {name} USING {module}');
        PRAGMA writable_schema = RESET;"""


def changed(table, virtual_table=None):
    return {"table": table, "virtual_table": virtual_table or table, "op": "update", "key": None, "before": None,
            "after": None}


def rows(node, index, *tables):
    flags = [word for table in tables for word in ("--table", table)]
    return [change for event in changes(node.path, "--after", index, *flags) for change in event["changes"]]


def write_in_place(node, offset):
    node.program.py(f"with conn.blobopen('notes_vector_chunks00', 'vectors', 1) as blob: blob[{offset}] = 7",
                    conn="app.db")


def test_vectors_are_one_change_without_bytes(box):
    with contextlib.closing(Receiver()) as receiver:
        a = Node(box, "a", "--webhook", receiver.url)
        notes = virtual("notes", "vec0(e float[8])")
        index = a.script(f'BEGIN; {VECTORS} CREATE TABLE "notes_archive"(x); {notes} COMMIT')
        assert [item["name"] for item in changes(a.path)[-1]["schema"]] == ["notes_archive", "notes"]
        for offset in 10, 300000, 599999:
            write_in_place(a, offset)
        a.script("""BEGIN; UPDATE notes_chunks SET validity = x'01';
            UPDATE notes_vector_chunks00 SET vectors = zeroblob(700000); COMMIT""")
        write_in_place(a, 400000)
        a.script("UPDATE notes_chunks SET size = size; INSERT INTO notes_archive VALUES('kept')")
        assert rows(a, index, "notes") == rows(a, index, "notes_vector_chunks00") == rows(a, index)[:-1]
        assert rows(a, index, "notes") == [changed("notes")] * 5
        assert [row["after"] for row in rows(a, index, "notes_archive")] == [{"x": "kept"}]
        receiver.await_id(1)
        assert {(e["table"], e["op"], e["reason"]) for e in receiver.events()[:-1]} == {
            ("notes", "UNKNOWN", "table_changed")}
        assert max(request.size for request in receiver.requests) < 10000


def test_a_table_in_doubt_reaches_the_consumers_of_both_names(box):
    a = Node(box, "a")
    index = a.script('CREATE TABLE "notes_archive"(x); CREATE TABLE notes_plain(x);' + virtual("notes", "other(x)"))
    a.script("INSERT INTO notes_archive VALUES(1); INSERT INTO notes_plain VALUES(2)")
    assert rows(a, index, "notes") == rows(a, index, "notes_archive") == [changed("notes_archive", "notes")]
    assert [row["after"] for row in rows(a, index, "notes_plain")] == [{"x": 2}]


def test_a_filter_finds_the_virtual_tables_of_sqlite(box):
    a = Node(box, "a")
    index = a.script("""CREATE VIRTUAL TABLE docs USING fts5(body); CREATE VIRTUAL TABLE geo USING rtree(id, a, b);
        CREATE VIRTUAL TABLE bare USING fts5(body, content=''); CREATE TABLE posts(body);
        CREATE VIRTUAL TABLE search USING fts5(body, content=posts)""")
    a.script("""INSERT INTO docs VALUES('a'); INSERT INTO geo VALUES(1, 2, 3); INSERT INTO bare VALUES('b');
        BEGIN; INSERT INTO posts VALUES('c'); INSERT INTO search(rowid, body) VALUES(1, 'c'); COMMIT""")
    assert [row["table"] for row in rows(a, index)] == ["docs_content", "geo", "bare", "posts"]
    assert rows(a, index, "docs") == rows(a, index, "docs_content") == rows(a, index)[:1]
    for table in "geo", "bare", "search":
        assert rows(a, index, table) == [changed(table)]
    index = a.script("SELECT 1")
    a.script("VACUUM")
    assert rows(a, index) == []


def test_no_write_to_a_long_value_is_missed_after_its_pages_have_moved(box):
    """An incremental vacuum moves pages of the chain, while the value keeps its size and its first page."""
    a = Node(box, "a")
    a.script("PRAGMA auto_vacuum = INCREMENTAL; VACUUM; CREATE TABLE filler(x);"
             f'INSERT INTO filler VALUES(zeroblob(100000)); {VECTORS} {virtual("notes", "vec0(e float[8])")}')
    index = a.script("DELETE FROM filler")
    pages = a.sql("PRAGMA page_count")[0][0]
    offsets = range(599999, 540000, -4000)
    for offset in offsets:
        a.script("PRAGMA incremental_vacuum(1)")
        write_in_place(a, offset)
    assert a.sql("PRAGMA page_count")[0][0] == pages - len(offsets)
    assert rows(a, index) == [changed("notes")] * len(offsets)
