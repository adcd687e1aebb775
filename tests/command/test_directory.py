"""`dust serve DIR`, and the other subcommands on a member with several databases."""
import os
import shutil
import urllib.request
from pathlib import Path

import pytest

from cluster import address, plain, wait_until
from services import Service
from tool import as_json, run, sql, status


def make(path, value):
    os.makedirs(os.path.dirname(path), exist_ok=True)
    plain(path, "CREATE TABLE t AS SELECT '%s' AS x" % value)


def states(directory):
    return {row["name"]: row["state"] for row in as_json("databases", directory)}


def value(path):
    return as_json("sql", "--consistency", "linearizable", "SELECT x FROM t", path)[0]["x"]


def await_value(path, expected):
    wait_until("%s is there" % path, lambda: os.path.exists(path + "-dust") and os.path.exists(path))
    assert value(path) == expected


class Directory(Service):
    def __init__(self, box, name, *flags):
        self.path, self.address = box.path(name), address()
        super().__init__(box, "serve", self.path + "/", "--bind", self.address, *flags)
        self.says("leader: member")

    def file(self, name):
        return os.path.join(self.path, name)


@pytest.fixture
def a(box):
    make(box.path("a/one.db"), "one")
    make(box.path("a/deep/two.db"), "two")
    return Directory(box, "a").says("imported", 2)


def test_it_imports_the_sqlite_files_and_nothing_else(box):
    for name in ["one.db", "no-suffix", "deep/er/two.db", "old.db-dropped-7", "x.db-replaced", "../outside/o.db"]:
        make(box.path("a/" + name), name)
    Path(box.path("a/notes.db")).write_text("not a database")
    Path(box.path("a/empty.sqlite")).touch()
    Path(box.path("a/.keep")).touch()
    os.symlink("../outside/o.db", box.path("a/link.db"))
    os.symlink("../outside", box.path("a/linked"))
    run("start", box.path("a/deep/other.db"), "--bind", address())
    a = Directory(box, "a").says("imported /", 4).says("other.db was not imported, because it is a member of another")
    assert "dust leave" in a.log()
    assert set(states(a.path)) == {"one.db", "no-suffix", "deep/er/two.db", "empty.sqlite"}
    b = Directory(box, "b", "--join", a.address)
    for name in ["one.db", "no-suffix", "deep/er/two.db"]:
        await_value(b.file(name), name)
    assert os.listdir(box.path("outside")) == ["o.db"]


def test_a_later_file_is_imported_at_the_next_start_or_open(box, a):
    make(a.file("opened.db"), "opened")
    make(a.file("later.db"), "later")
    sql(a.file("opened.db"), "CREATE TABLE more(x)")
    assert value(a.file("opened.db")) == "opened"
    assert set(states(a.path)) == {"one.db", "deep/two.db", "opened.db"}
    assert a.stop() == 0
    Service(box, "serve", a.path).says("imported " + a.file("later.db"))
    assert value(a.file("later.db")) == "later"


def test_a_conflict_overwrites_nothing_and_refetch_resolves_it(box, a):
    make(box.path("b/one.db"), "mine")
    make(box.path("b/three.db"), "three")
    http = address()
    b = Directory(box, "b", "--join", a.address, "--http", http).says("imported " + box.path("b/three.db"))
    assert "one.db was not imported" in b.log()
    assert plain(b.file("one.db"), "SELECT x FROM t") == [("mine",)] and value(a.file("one.db")) == "one"
    await_value(a.file("three.db"), "three")
    assert states(b.path)["one.db"] == "blocked"
    assert "the database one.db is blocked" in run("status", b.path, code=None)
    assert "dust refetch " + b.file("one.db") in run("doctor", b.path, code=2)
    with urllib.request.build_opener(urllib.request.ProxyHandler({})).open("http://%s/status" % http) as answer:
        assert b"database_blocked" in answer.read()
    assert "2 of 3 databases" in run("backup", b.path, box.path("copy"), code=1)
    assert not os.path.exists(box.path("copy"))

    run("refetch", b.file("one.db"))
    assert value(b.file("one.db")) == "one"
    assert plain(b.file("one.db-replaced"), "SELECT x FROM t") == [("mine",)]


def test_refetch_of_a_deleted_file(box, a):
    b = Directory(box, "b", "--join", a.address)
    await_value(b.file("one.db"), "one")
    assert b.stop() == 0
    os.unlink(b.file("one.db"))
    run("refetch", b.file("one.db"))
    assert value(b.file("one.db")) == "one"


def test_refetch_of_a_replaced_file(box, a):
    b = Directory(box, "b", "--join", a.address)
    await_value(b.file("one.db"), "one")
    assert b.stop() == 0
    make(box.path("other.db"), "other")
    os.rename(box.path("other.db"), b.file("one.db"))
    run("refetch", b.file("one.db"))
    assert value(b.file("one.db")) == "one"
    assert plain(b.file("one.db-replaced"), "SELECT x FROM t") == [("other",)]
    assert "no database" in run("refetch", b.file("nosuch.db"), code=5)


def test_the_only_member_takes_over_its_directory(box):
    make(box.path("a/app.db"), "app")
    make(box.path("a/queue.db"), "queue")
    own = address()
    run("start", box.path("a/app.db"), "--bind", own)
    Service(box, "serve", box.path("a")).says("imported " + box.path("a/queue.db"))
    assert os.readlink(box.path("a/.member")) == "app.db"
    b = Directory(box, "b", "--join", own)
    await_value(b.file("app.db"), "app")
    await_value(b.file("queue.db"), "queue")
    assert "first database" in run("drop", b.file("app.db"), code=1)


def test_several_members_in_a_directory_are_merged_by_hand(box):
    for name in ["one.db", "two.db"]:
        make(box.path("a/" + name), name)
        run("start", box.path("a/" + name), "--bind", address())
    assert "dust leave" in run("serve", box.path("a"), code=1)
    assert "several clusters" in run("status", box.path("a"), code=5)
    run("leave", box.path("a/two.db"))
    Service(box, "serve", box.path("a")).says("imported")
    assert set(states(box.path("a"))) == {"one.db", "two.db"}


def test_start_and_join(box):
    make(box.path("a/one.db"), "one")
    own = address()
    assert "--bind" in run("serve", box.path("new/"), code=2) and not os.path.exists(box.path("new"))
    run("start", box.path("a"), "--bind", own)
    assert set(states(box.path("a"))) == {"one.db"}
    assert "already a member" in run("start", box.path("a"), "--bind", own, code=1)
    assert "further up" in run("serve", box.path("a/sub/"), "--bind", address(), code=1)
    Service(box, "serve", box.path("a")).says("leader: member")
    run("join", box.path("b/"), "--bind", address(), "--join", own)
    assert value(box.path("b/one.db")) == "one"


@pytest.mark.parametrize("name", ["", "deep/two.db"], ids=["directory", "added"])
def test_subcommands_find_the_member(box, a, name):
    b = Directory(box, "b", "--join", a.address)
    await_value(b.file("deep/two.db"), "two")
    here = b.file(name)
    wait_until("both vote", lambda: [m["role"] for m in as_json("members", here)] == ["voter"] * 2)
    assert status(here)["address"] == b.address and as_json("log", here)
    run("ready", here, "--timeout", "10s")
    assert "two voters" in run("doctor", here, code=1)
    run("transfer", str(status(here)["id"]), here)
    wait_until("b leads", lambda: status(here)["role"] == "leader")
    run("demote", here, "1")
    run("promote", "1", here)
    run("leave", here)
    assert b.exit_code() == 0
    assert plain(b.file("one.db"), "SELECT x FROM t") == [("one",)]
    assert not list(Path(b.path).rglob("*-dust"))


def test_sql_creates_a_database_in_either_order(box, a):
    run("sql", "new.db", "CREATE TABLE t AS SELECT 'new' AS x", cwd=a.path)
    run("sql", "CREATE TABLE t(x)", "newer.db", cwd=a.path)
    assert set(states(a.path)) == {"one.db", "deep/two.db", "new.db", "newer.db"}
    assert value(a.file("new.db")) == "new"
    assert "dust sql" in run("status", a.file("typo.db"), code=5)
    run("sql", "SELECT 1", box.path("outside.db"), code=5)
    assert not os.path.exists(box.path("outside.db")) and not os.path.exists(a.file("typo.db"))


def test_backup_copies_all(box, a):
    sql(a.file("one.db"), "UPDATE t SET x = 'changed'")
    assert "2 databases" in run("backup", a.path, box.path("copy"))
    assert plain(box.path("copy/one.db"), "SELECT x FROM t") == [("changed",)]
    assert plain(box.path("copy/deep/two.db"), "SELECT x FROM t") == [("two",)]
    assert "already exists" in run("backup", box.path("copy"), a.path, code=1)
    assert "would be imported" in run("backup", a.path, a.file("copy"), code=1)
    run("backup", a.file("one.db"), box.path("single.db"))
    assert plain(box.path("single.db"), "SELECT x FROM t") == [("changed",)]


def test_drop(box, a):
    make(box.path("b/one.db"), "mine")
    b = Directory(box, "b", "--join", a.address).says("one.db was not imported")
    ids = {row["name"]: row["id"] for row in as_json("databases", a.path)}
    assert "one.db-dropped-%d" % ids["one.db"] in run("drop", b.file("one.db"))
    wait_until("a has set it aside", lambda: os.path.exists(a.file("one.db-dropped-%d" % ids["one.db"])))
    assert plain(b.file("one.db"), "SELECT x FROM t") == [("mine",)]

    assert "nosuch.db: see `dust databases`" in run("drop", a.path, "nosuch.db", code=1)
    assert "name of a database" in run("drop", a.path, code=2)
    run("drop", box.path("outside.db"), code=5)
    run("drop", a.path, "deep/two.db")
    assert states(a.path) == {}


def test_drop_of_a_missing_file(box, a):
    assert a.stop() == 0
    shutil.rmtree(a.file("deep"))
    run("drop", a.file("deep/two.db"))
    assert set(states(a.path)) == {"one.db"}


def test_databases_that_cannot_be_replicated_are_reported(box):
    make(box.path("a/gold-dust/app.db"), "mine")
    make(box.path("a/1/2/3/4/5/6/7/8/deep.db"), "deep")
    os.mkdir(box.path("elsewhere"))
    os.symlink(box.path("elsewhere"), box.path("a/link"))
    served = Directory(box, "a")
    for text in "deep.db was not imported", "gold-dust are not replicated", "link are not replicated":
        served.says(text)
    assert states(served.path) == {}
    assert os.listdir(box.path("a/gold-dust")) == ["app.db"]
