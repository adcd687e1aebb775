"""Which rows the decoder takes for the same, and which tables for the user's. The oracle checks each step too."""
from collections.abc import Iterator
from pathlib import Path

import pytest
from random_writes import create_database
from row_oracle import Change, quote
from test_decoder import Follower, following, summary

USERS = ("CREATE TABLE t(id {}, v); INSERT INTO t VALUES (0, 'gone'), (1, 'a'), ('b', 'b'), ('c', 'c');"
         "DELETE FROM t WHERE v = 'gone'")
KEYS = ["TEXT PRIMARY KEY", "INT PRIMARY KEY", "INTEGER PRIMARY KEY DESC", "PRIMARY KEY COLLATE NOCASE"]
REBUILD = "CREATE TABLE new{}; INSERT INTO new(id, v) SELECT id, v FROM t; DROP TABLE t; ALTER TABLE new RENAME TO t"


@pytest.fixture
def feed(tmp_path: Path) -> Iterator[Follower]:
    with following(tmp_path, create_database(tmp_path / "app.db", 512)) as it:
        yield it


@pytest.fixture
def diff(tmp_path: Path) -> Iterator[Follower]:
    with following(tmp_path, create_database(tmp_path / "app.db", 512), "declared") as it:
        yield it


def rows(changes: list[Change]) -> list[str]:
    """The operation, the reported key and the column v."""
    return [f"{c['op']} {next(iter(c['key'].values()))} {(c['after'] or c['before'])['v']}"
            for c in changes if "key" in c]


@pytest.mark.parametrize("key", KEYS)
def test_in_the_feed_another_declared_key_is_another_row(feed: Follower, key: str) -> None:
    feed.run(USERS.format(key))
    assert rows(feed.run("UPDATE t SET v = 'A' WHERE v = 'a'")) == ["update 2 A"]
    assert rows(feed.run("DELETE FROM t WHERE id = 'c'; INSERT INTO t VALUES ('d', 'd')")) == [
        "delete 4 c", "insert 4 d"]
    assert rows(feed.run("UPDATE t SET id = 'B' WHERE id = 'b'")) == ["delete 3 b", "insert 3 b"]
    assert rows(feed.run("UPDATE t SET id = 'x' WHERE v = 'b'; UPDATE t SET id = 'B' WHERE v = 'd';"
                         "UPDATE t SET id = 'd' WHERE v = 'b'")) == [
        "delete 3 b", "delete 4 d", "insert 3 b", "insert 4 d"]
    assert rows(feed.run("REPLACE INTO t VALUES (1, 'again')")) == ["delete 2 A", "insert 5 again"]
    assert feed.run("VACUUM") == []
    assert rows(feed.run(REBUILD.format(f"(v, added, id {key})"))) == [
        "delete 3 b", "delete 4 d", "delete 5 again", "insert 1 b", "insert 2 d", "insert 3 again"]


@pytest.mark.parametrize("key", KEYS)
def test_by_the_declared_key_a_new_rowid_is_no_change(diff: Follower, key: str) -> None:
    diff.run(USERS.format(key))
    assert diff.run("REPLACE INTO t VALUES ('b', 'b')") == diff.run("VACUUM") == []
    assert rows(diff.run("REPLACE INTO t VALUES (1, 'again')")) == ["update 6 again"]
    assert rows(diff.run("UPDATE t SET id = 'B' WHERE id = 'b'")) == ["delete 5 b", "insert 5 b"]
    for definition in [f"(v, added, id {key})", f"(id {key}, v) WITHOUT ROWID", f"(id {key} NOT NULL, v)"]:
        assert summary(diff.run(REBUILD.format(definition))) == ["alter t"]


@pytest.mark.parametrize("mode", ["feed", "diff"])
def test_keys_are_compared_to_the_byte(request: pytest.FixtureRequest, mode: str) -> None:
    follower = request.getfixturevalue(mode)
    follower.run("CREATE TABLE t(v, id, part, PRIMARY KEY (part, id));"
                 "INSERT INTO t VALUES ('one', 1, 1), ('long', printf('%.*c', 300000, 'x') || 'a', 1)")
    assert rows(follower.run("UPDATE t SET id = 1.0 WHERE id = 1")) == ["delete 1 one", "insert 1 one"]
    assert rows(follower.run("UPDATE t SET part = 2 WHERE id = 1")) == ["delete 1 one", "insert 1 one"]
    assert rows(follower.run("UPDATE t SET v = 'LONG' WHERE v = 'long'")) == ["update 2 LONG"]
    assert rows(follower.run("UPDATE t SET id = replace(id, 'a', 'b') WHERE v = 'LONG'")) == [
        "delete 2 LONG", "insert 2 LONG"]


@pytest.mark.parametrize("mode", ["feed", "diff"])
def test_rows_with_null_in_their_key_go_by_their_rowid(request: pytest.FixtureRequest, mode: str) -> None:
    follower = request.getfixturevalue(mode)
    follower.run("CREATE TABLE t(id TEXT PRIMARY KEY, v); INSERT INTO t VALUES (NULL, 'a'), (NULL, 'a'), (NULL, 'c')")
    assert rows(follower.run("DELETE FROM t WHERE rowid = 1; UPDATE t SET v = 'C' WHERE v = 'c'")) == [
        "delete 1 a", "update 3 C"]
    assert rows(follower.run("UPDATE t SET rowid = 9 WHERE v = 'C'")) == ["delete 3 C", "insert 9 C"]
    assert rows(follower.run("UPDATE t SET id = 'k' WHERE v = 'a'")) == ["delete 2 a", "insert 2 a"]


@pytest.mark.parametrize("mode", ["feed", "diff"])
def test_under_a_key_of_other_columns_no_row_is_the_same(request: pytest.FixtureRequest, mode: str) -> None:
    follower = request.getfixturevalue(mode)
    follower.run("CREATE TABLE t(id PRIMARY KEY, v); INSERT INTO t VALUES ('a', 'a')")
    for definition in ["(id, v PRIMARY KEY)", "(id, v)", "(id, v, PRIMARY KEY (id, v))"]:
        assert rows(follower.run(REBUILD.format(definition))) == ["delete 1 a", "insert 1 a"]
    assert summary(follower.run("ALTER TABLE t RENAME id TO uuid")) == ["alter t"]


def test_a_unique_column_is_no_key(diff: Follower) -> None:
    diff.run("CREATE TABLE t(v NOT NULL UNIQUE); INSERT INTO t VALUES ('a')")
    assert rows(diff.run("UPDATE t SET v = 'b'")) == ["update 1 b"]


@pytest.mark.parametrize("module, name, columns", [
    ("fts5(v, content='docs_content')", "docs_content", "(id INTEGER PRIMARY KEY, v)"),
    ("\"FTS5\" (v, cont = [docs_content], content_rowid=id)", "DOCS_content", "(id INTEGER PRIMARY KEY, v)"),
    ("fts5(v, content='')", "docs_content", "(id INTEGER PRIMARY KEY, v)"),
    ("fts5(v, content=)", "docs_content", "(id INTEGER PRIMARY KEY, v)"),
    ("fts4(v, content=docs_content)", "docs_content", "(docid INTEGER PRIMARY KEY, v)"),
    ("fts5(v, columnsize=0)", "docs_docsize", "(id INTEGER PRIMARY KEY, sz BLOB, v)"),
    ("fts5(v, col='0')", "docs_docsize", "(id INTEGER PRIMARY KEY, sz BLOB, v)"),
    ("fts4(v, matchinfo=fts3)", "docs_docsize", "(v)"),
    ("fts3(v)", "docs_docsize", "(v)"),
    ("fts3(v)", "docs_stat", "(id INTEGER PRIMARY KEY, v)"),
    ("fts4(v)", "docs_data", "(v)"),
    ("fts4(v /* USING fts5 */, 'using rtree')", "docs_node", "(nodeno INTEGER PRIMARY KEY, data, v)"),
    ("fts5(v)", "docs_archive", "(v)"),
    ("fts5vocab(other, row)", "docs_data", "(v)"),
    ("rtree(id, a, b)", "docs_node2", "(nodeno INTEGER PRIMARY KEY, data, v)"),
    ("rtree_i32(id, a, b)", "docs_content", "(v)")])
def test_a_table_of_the_user_beside_a_virtual_one(feed: Follower, module: str, name: str, columns: str) -> None:
    create = f"CREATE TABLE {quote(name)}{columns}; CREATE VIRTUAL TABLE docs USING {module}"
    assert summary(feed.run(create)) == [f"create {name}", "create docs"]
    assert summary(feed.run(f"INSERT INTO {name}(v) VALUES (1); ALTER TABLE {name} ADD w")) == [
        f"alter {name}", f"insert {name}"]
    assert summary(feed.run(f"DROP TABLE {name}")) == [f"drop {name}", f"delete {name}"]


@pytest.mark.parametrize("module", ["fts3(content='x')", "fts4(v /* , content='' */)", "fts5(content, 'content=x')"])
def test_what_only_looks_like_an_option(feed: Follower, module: str) -> None:
    changes = feed.run(f'CREATE VIRTUAL TABLE "using" USING {module}; INSERT INTO "using"(rowid) VALUES (1)')
    assert summary(changes) == ["create using", "insert using_content"]


def test_a_virtual_table_takes_the_name_of_a_table_of_the_user_and_gives_it_back(feed: Follower) -> None:
    create = "CREATE TABLE docs_content(id INTEGER PRIMARY KEY, c0); INSERT INTO docs_content VALUES (1, 'a')"
    feed.run(create)
    assert summary(feed.run("DROP TABLE docs_content; CREATE VIRTUAL TABLE docs USING fts5(v)")) == [
        "drop docs_content", "create docs", "delete docs_content"]
    assert summary(feed.run(f"DROP TABLE docs; {create}")) == [
        "drop docs", "create docs_content", "insert docs_content"]
