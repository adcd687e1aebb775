"""What `history`, `diff`, `undo` and `restore` have in common: the member's path, ranges, and repeated selections."""
import os
import subprocess
from pathlib import Path

import pytest
from archived import Archived, attempt, dust, history, refused

from cluster import address, plain
from services import Service
from tool import run, sql

TABLES = "".join(f"CREATE TABLE {name}(x); INSERT INTO {name} VALUES(1), (2);" for name in "abc")
COUNTS = "SELECT (SELECT count(*) FROM a), (SELECT count(*) FROM b), (SELECT count(*) FROM c)"


def indexes(source, *flags):
    return [row["index"] for row in history(source, *flags)]


def test_tables_add_up_and_are_undone_once(box):
    a = Archived(box, TABLES)
    index = a.commit("DELETE FROM a; DELETE FROM b; DELETE FROM c")
    both = ["--table", "a", "--table", "B", "--table", "A"]
    assert a.diff(*both).count("2 deleted") == 2
    assert [row["deletes"] for row in history(a.path, *both)] == [4]
    for command in "history", "diff", "undo":
        assert "no table typo" in refused(command, a.path, "--index", index, "--table", "typo", *both)
    assert "in the tables a, B" in a.undo(index, *both, "--apply")
    assert a.member.sql(COUNTS) == [(2, 2, 0)]
    a.archive()
    for again in ["--table=a"], ["--table=c", "--table=b"], []:
        assert "undone already" in refused("undo", a.path, "--index", index, *again, "--apply")
    a.undo(index, "--table", "c", "--apply")
    assert a.member.sql(COUNTS) == [(2, 2, 2)]


def test_a_semicolon_is_the_end_of_a_statement(box):
    a = Archived(box, TABLES)
    found = []
    for statements in (["DELETE FROM a"], ["BEGIN", "DELETE FROM b", 'INSERT INTO "a" VALUES(3) --note', "COMMIT"],
                       ["DELETE FROM a\nWHERE x = 3"]):
        for statement in statements:
            a.member.sql(statement)
        found.append(a.member.index())
    a.archive()
    assert indexes(a.path, "--grep", "delete from a ;\r\n") == found[:1]
    assert indexes(a.path, "--grep", "delete from b;\ninsert", "--grep", "x = 3;") == found[1:]
    for text in "--note", "--", '"a"':
        assert indexes(a.path, "--grep", text) == found[1:2]
    assert f"Transaction {found[0]}," in dust("undo", a.path, "DELETE FROM a;")
    dust("restore", a.path, box.path("old.db"), "--before", "DELETE FROM b;")
    assert plain(box.path("old.db"), COUNTS) == [(0, 2, 2)]


def test_all_four_take_the_same_range(box):
    a = Archived(box, TABLES)
    first, second, _ = [a.commit("DELETE FROM " + name) for name in "abc"]
    a.archive()
    time = history(a.path)[1]["time"]
    for n, end in enumerate([["--index", second], ["--before", "delete from c"], ["--at", time]]):
        flags = ["--since", first, *end]
        assert indexes(a.path, *end) == [first, second]
        assert indexes(a.path, *flags) == indexes(a.path, *flags, "--table=a", "--table=b", "--table=c") == [second]
        assert dust("diff", a.path, *flags).count("2 deleted") == 1
        assert f"--since {first} --index {second} --apply" in dust("undo", a.path, *flags)
        dust("restore", a.path, box.path(f"{n}.db"), *flags)
        assert plain(box.path(f"{n}.db"), COUNTS) == [(0, 2, 2)]
    assert "before --since" in refused("history", a.path, "--since", 1769868309)
    assert len(indexes(a.url, "--database", a.path)) == len(indexes(a.path, "--database", "a.db")) == 3
    zone = {"TZ": "JST-9"}
    for when, n in ("-1 hour", 3), ("+1 hour", 0):
        date = subprocess.check_output(["date", "-d", when], env=zone, text=True)
        assert dust("history", a.path, "--since", date, env=zone).count("DELETE") == n


def test_a_stopped_member_knows_its_newest_archive_and_the_key(box):
    stranger, path = Archived(box), box.path("b.db")
    old, new = "file://" + box.path("old"), "file://" + box.path("new")
    dust("start", path, "--bind", address())
    assert "Add --archive" in refused("history", path, status=2)
    refused("archive", path, "--once", "--archive", stranger.url)
    assert "no archive of" in refused("restore", path, box.path("wrong.db"))
    dust("archive", path, "--once", "--archive", old)
    key = box.make_key("archive.key")
    for table in "a", "b":
        sql(path, f"CREATE TABLE {table}(x)")
        run("archive", path, "--once", "--archive", new, "--archive-key", "archive.key", cwd=box.dir)
    assert "TABLE b" in dust("history", path, env={"DUST_ARCHIVE": stranger.url}) and "ok: " in dust("verify", path)
    assert history(path, "--archive", old) == []
    os.remove(key)
    assert "--archive-key" in attempt("history", path).stderr
    dust("leave", path)
    assert not os.path.exists(path + "-dust")


@pytest.fixture
def tenants(box):
    """A served directory whose three databases have been emptied, and the index before that."""
    top = Path(box.path("data"))
    (top / "sub").mkdir(parents=True)
    Service(box, "serve", top, "--bind", address()).up()
    for statement in TABLES, "DELETE FROM a":
        since = sql(str(top), "SELECT dust_index()")[0][0]
        for name in "x.db", "sub/y.db", "z.db":
            dust("sql", statement, top / name)
        dust("archive", top, "--once", "--archive", "file://" + box.path("archive"))
    return top, since


def test_databases_add_up_and_may_be_paths(box, tenants):
    top, since = tenants
    both = ["--database", "x.db", "--database", top / "sub/y.db"]
    assert [row["database"] for row in history(top, *both)] == ["x.db", "sub/y.db"]
    assert [row["database"] for row in history(top / "z.db")] == ["z.db"]
    assert history(top, *both, "--since", "now") == []
    for cwd, text in (box.dir, "data/sub/y.db"), (top, "./sub/y.db"), (top / "sub", "y.db"), (top / "sub", "sub/y.db"):
        assert "sub/y.db: DELETE" in run("history", "file://" + box.path("archive"), "--database", text, cwd=cwd)
    for words in ["history", top], ["diff", top], ["undo", top, "--apply"], ["restore", top, box.path("none")]:
        for point in ["--since", since], ["--before", "delete"]:
            assert "typo.db" in refused(*words, *both, "--database", "typo.db", *point)
    assert dust("diff", top, *both, "--since", since).count("2 deleted") == 2
    assert " in sub/y.db" in dust("undo", top, *both, "delete from a")
    dust("restore", top, box.path("old"), *both, "--since", since)
    assert {file.name: plain(str(file), COUNTS) for file in Path(box.path("old")).rglob("*.*")} == {
        "x.db": [(2, 2, 2)], "y.db": [(2, 2, 2)]}
    Service(box, "archive", top, "--archive", "file://" + box.path("archive"))
    dust("undo", top, *both, "--since", since, "--apply")
    assert [sql(str(top / name), COUNTS)[0][0] for name in ("x.db", "sub/y.db", "z.db")] == [2, 2, 0]


def test_rename_and_drop_take_paths_as_a_shell_completes_them(tenants):
    top, _ = tenants
    assert "x.db to sub/x.db" in dust("rename", top / "x.db", top / "sub")
    assert "z.db to new/z.db" in dust("rename", top / "z.db", f"{top}/new/")
    assert "sub/y.db to y.db" in dust("rename", top / "sub/y.db", top)
    refused("drop", top / "y.db", top / "sub/x.db")
    assert "Dropped sub/x.db" in dust("drop", top, top / "sub/x.db")


def test_a_restore_begins_a_cluster_only_with_the_flag(box):
    a = Archived(box)
    lost = {"DUST_BIND": address(), "DUST_DB": box.path("lost.db")}
    done = attempt("restore", a.url, box.path("lost.db"), env=lost)
    assert done.returncode == 0 and "--bind " + lost["DUST_BIND"] in done.stderr, done.stderr
    assert not os.path.exists(box.path("lost.db-dust"))
    words = "restore", box.path("lost.db"), box.path("copy.db")
    assert "--bind " + lost["DUST_BIND"] in refused(*words, env=lost, status=2)
    own = address()
    run(*words, "--bind", own, env={**lost, "DUST_ADVERTISE": lost["DUST_BIND"]})
    assert sql(box.path("copy.db"), "SELECT dust_status('address')") == [[own]]
