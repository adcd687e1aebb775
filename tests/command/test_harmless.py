"""No command gives up a copy before it has another, and none that reads changes the cluster."""
import json
import os
from pathlib import Path

import pytest

from cluster import address, plain, wait_until
from services import Service
from test_directory import Directory, await_value, make, states, value
from tool import run, sql, status


def findings(path):
    return {f["check"]: f for f in json.loads(run("doctor", "--json", path, code=None))}


def serve_again(box, *members):
    for service in [Service(box, "serve", m.path) for m in members]:
        service.says("leader: member")
    for m in members:
        wait_until("it is ready", lambda: run("ready", m.path, code=None) == "")


@pytest.fixture
def stopped(box):
    """Two members whose logs no longer have the beginning of one.db."""
    make(box.path("a/one.db"), "one")
    a = Directory(box, "a").says("imported")
    b = Directory(box, "b", "--join", a.address)
    await_value(b.file("one.db"), "one")
    sql(a.file("one.db"), "CREATE TABLE big AS SELECT 1 AS x")

    def has_compacted():
        run("sql", "UPDATE big SET x = randomblob(9000);" * 500, a.file("one.db"))
        return all(sql(m.path, "SELECT min(idx) FROM dust_log")[0][0] > 100 for m in (a, b))
    wait_until("the logs are compacted", has_compacted, 60)
    assert b.stop() == 0 and a.stop() == 0
    return a, b


# ---- refetch and the doctor ----

def test_a_database_that_fails_everywhere_keeps_its_files(box):
    make(box.path("a/one.db"), "one")
    a = Directory(box, "a").says("imported")
    b = Directory(box, "b", "--join", a.address)
    await_value(b.file("one.db"), "one")
    for m in b, a:
        assert m.stop() == 0
        os.mkdir(m.file("one.db-dust/pages.new"))  # as on a full disk, the page store cannot be created
    serve_again(box, a, b)
    for m in a, b:
        assert "last copy" in run("refetch", m.file("one.db"), "--timeout", "2s", code=1)
        assert plain(m.file("one.db"), "SELECT x FROM t") == [("one",)]
    command = findings(a.path)["database_failed"]["command"]
    assert "refetch" not in command
    os.rmdir(a.file("one.db-dust/pages.new"))
    run(*command.split()[1:])
    assert "database_failed" not in findings(a.path) and value(a.file("one.db")) == "one"


def test_a_database_that_no_member_has(box, stopped):
    a, b = stopped
    os.rename(a.file("one.db"), box.path("saved"))
    os.unlink(b.file("one.db"))
    make(b.file("one.db"), "backup")
    serve_again(box, a, b)
    assert "database_missing" in findings(a.path)
    assert "the file stays" in run("refetch", b.file("one.db"), "--timeout", "1s", code=1)
    assert plain(b.file("one.db"), "SELECT x FROM t") == [("backup",)]
    run("refetch", a.file("one.db"), "--timeout", "1s", code=None)
    assert findings(a.path)["database_missing"]["level"] == "critical"
    os.rename(box.path("saved"), a.file("one.db"))
    wait_until("it is back", lambda: "database_missing" not in findings(a.path))
    assert value(a.file("one.db")) == "one"


def test_refetch_of_a_first_database_loses_no_file(box):
    a, b = box.cluster(2)
    a.sql("CREATE TABLE t AS SELECT 'cluster' AS x")
    box.same_files(a, b)
    assert a.end() == 0 and b.end() == 0
    os.unlink(b.path)
    make(b.path, "backup")
    make(b.path + "-replaced", "earlier")
    assert "Start the other members" in run("refetch", b.path, "--timeout", "1s", code=None)
    assert plain(b.path, "SELECT x FROM t") == [("backup",)]
    Service(box, "serve", a.path)
    run("refetch", b.path)
    for ending, content in ("", "cluster"), ("-replaced", "backup"), (".1-replaced", "earlier"):
        assert plain(b.path + ending, "SELECT x FROM t") == [(content,)]


# ---- commands that read ----

def test_reading_imports_nothing(box):
    make(box.path("a/one.db"), "one")
    a = Directory(box, "a").says("imported")
    cache = a.file("cache.sqlite")
    make(cache, "cache")
    before = Path(cache).read_bytes()
    for env in {}, {"DUST_DB": a.file("*"), "DUST_BIND": a.address, "DUST_JOIN": a.address}:
        for text in ("SELECT x FROM t", "/* insert */ SELECT replace(x, 'drop', '') AS [update] FROM t -- delete",
                     "PRAGMA user_version; PRAGMA foreign_keys = 1; BEGIN; SELECT x FROM t; COMMIT",
                     "EXPLAIN DELETE FROM t; CREATE TEMP VIEW v AS SELECT x FROM t; SELECT x FROM v"):
            assert "cache" in run("sql", text, cache, env=env)
        assert "cache" in run("sql", "ATTACH '%s' AS c; SELECT x FROM c.t" % cache, a.file("one.db"), env=env)
        run("sql", "SELECT 1", a.file("typo.db"), env=env, code=5)
    assert "plain file" in run("sql", "VACUUM INTO '%s'" % box.path("copy.db"), cache, code=None)
    run("restore", cache, box.path("new.db"), "--bind", address())
    assert value(box.path("new.db")) == "cache"
    assert set(states(a.path)) == {"one.db"}
    assert Path(cache).read_bytes() == before and not os.path.exists(a.file("typo.db"))

    for n, text in enumerate(["SELECT ';'; replace INTO t VALUES(1)", "PRAGMA main.user_version = 3",
                              "WITH c AS (SELECT 1) DELETE FROM t"]):
        make(a.file("%d.db" % n), "written")
        run("sql", text, a.file("%d.db" % n))
    assert set(states(a.path)) == {"one.db", "0.db", "1.db", "2.db"}


def test_reading_neither_moves_nor_begins_a_member(box):
    path, own = box.path("app.db"), address()
    make(path, "old")
    run("start", path, "--bind", own)
    env = {"DUST_DB": path, "DUST_BIND": address()}
    readers = [["status"], ["members"], ["databases"], ["log"], ["sql", "SELECT x FROM t"]]
    for words in readers:
        run(*words, path, env=env)
    assert status(path)["address"] == own

    os.rename(path, box.path("saved"))
    make(path, "other")
    for words in readers[:-1] + [["refetch"]]:
        assert "it was replaced" in run(*words, path, env=env, code=1)
    assert value(path) == "other"
    assert not os.path.exists(path + "-dust.old")
    os.rename(box.path("saved"), path)
    assert value(path) == "old"
