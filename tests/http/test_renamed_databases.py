"""The server keeps connections open for each name. They must not outlive a rename."""
import os

import tool
from test_database_routes import Database, serve_directory, with_table


def rename(server, old, new):
    tool.run("rename", os.path.join(server.dir, old), os.path.join(server.dir, new))


def test_only_the_new_name_is_served(box):
    server = serve_directory(box)
    old, new = with_table(server, "a.db"), Database(server, "b.db")
    old.execute("INSERT INTO t VALUES(1)")
    assert old.rows("SELECT x FROM t") == [[1]]
    rename(server, "a.db", "b.db")
    new.execute("INSERT INTO t VALUES(2)")
    assert new.rows("SELECT x FROM t") == [[1], [2]]
    assert old.post("/db/execute", ["INSERT INTO t VALUES(3)"]).status == 404
    assert with_table(server, "a.db").rows("SELECT x FROM t") == []


def test_names_that_are_swapped_or_given_back_are_served_at_once(box):
    server = serve_directory(box)
    first, second = with_table(server, "acme/main.db"), with_table(server, "apex/main.db")
    for value in range(3):
        first.execute(["INSERT INTO t VALUES(?)", value])
        for old, new in ("acme", "spare"), ("apex", "acme"), ("spare", "apex"):
            rename(server, old, new)
        assert second.rows("SELECT max(x) FROM t") == [[value]]
    rename(server, "apex", "spare")
    rename(server, "spare", "apex")
    second.execute("INSERT INTO t VALUES(3)")
    assert (first.rows("SELECT x FROM t"), second.rows("SELECT x FROM t")) == ([[1]], [[0], [2], [3]])
