"""A member that was removed gives its old rows only to a `stale` read, and can still be examined and turned into a
plain database."""
import os

import pytest

import tool
from cluster import DUST, PYTHON, SHELL, Process, SqlError, hold_up_checkpoint, plain, wait_until

READ = "SELECT x FROM t"


def remove(by, member):
    by.one("SELECT dust_remove(?)", member.id())
    wait_until("it knows", lambda: member.role() == "failed")


def assert_only_stale_reads(worker, conn="main"):
    for level in ("local", "fresh", "linearizable"):
        worker.sql("PRAGMA dust_consistency = " + level, conn=conn)
        with pytest.raises(SqlError, match="SQLITE_CANTOPEN|SQLITE_READONLY"):
            worker.sql(READ, conn=conn)
    worker.sql("PRAGMA dust_consistency = local", conn=conn)
    assert worker.error(READ, conn=conn).name == "SQLITE_CANTOPEN"
    why = worker.one("SELECT dust_status('connection_error')", conn=conn)
    assert "was removed" in why and "consistency=stale" in why and "dust_leave()" in why
    worker.sql("PRAGMA dust_consistency = stale", conn=conn)
    assert worker.sql(READ, conn=conn) == [("old",)]


def test_connections_that_are_open(box):
    """In the host process and in a client process, to the first database and to an added one."""
    a, b = box.cluster(2)
    client = box.worker("client")
    client.open(b.path)
    added = os.path.join(os.path.dirname(b.path), "added.db")
    b.open("file:%s?member=%s" % (added, b.path), conn="added", uri=True)
    client.open(added, conn="added")
    for conn in ("main", "added"):
        b.sql("CREATE TABLE t AS SELECT 'old' AS x", conn=conn)
        assert b.sql(READ, conn=conn) == client.sql(READ, conn=conn) == [("old",)]
    remove(a, b)
    for worker in (b, client):
        for conn in ("main", "added"):
            assert worker.error("DELETE FROM t", conn=conn).name == "SQLITE_READONLY"
            assert_only_stale_reads(worker, conn)
    b.sql("PRAGMA dust_consistency = local")
    assert "left the cluster" in b.one("SELECT dust_leave()")
    assert plain(b.path, READ) == plain(added, READ) == [("old",)]


@pytest.mark.parametrize("is_running, way_out", [(True, "leave"), (False, "leave"), (True, "sql"), (False, "recover")])
def test_the_command(box, is_running, way_out):
    a, b = box.cluster(2)
    b.sql("CREATE TABLE t AS SELECT 'old' AS x")
    remove(a, b)
    if not is_running:
        b.end()
    for arguments in (["sql", READ], ["backup", box.path("refused.db")]):
        said = tool.run(*arguments, b.path, code=1)
        assert "was removed" in said and "--stale" in said
    assert not os.path.exists(box.path("refused.db"))
    assert tool.as_json("sql", "--stale", READ, b.path) == [{"x": "old"}]
    tool.run("backup", "--stale", box.path("backup.db"), b.path)
    assert plain(box.path("backup.db"), READ) == [("old",)]
    if is_running:
        assert tool.status(b.path)["removed"] == 1
        assert "was removed" in tool.run("doctor", b.path, code=2)
    result = box.path("new.db") if way_out == "recover" else b.path
    tool.run(*{"leave": ["leave", b.path], "sql": ["sql", "SELECT dust_leave()", b.path],
               "recover": ["recover", "--force", b.path, result]}[way_out])
    assert plain(result, READ) == [("old",)]


def test_a_kept_level_does_not_let_a_backup_pass(box):
    a, b = box.cluster(2)
    b.sql("CREATE TABLE t AS SELECT 'old' AS x")
    remove(a, b)
    b.end()
    assert tool.run("run", "--consistency", "stale", "--db", b.path, "--", SHELL, b.path, READ).split()[-1] == "old"
    b.restart()
    wait_until("it knows again", lambda: b.role() == "failed")
    assert b.sql(READ) == [("old",)]
    assert "--stale" in tool.run("backup", box.path("refused.db"), b.path, code=1)


READER = """
import os, sqlite3, sys, time
db = sqlite3.connect(sys.argv[1], isolation_level=None)
db.execute("PRAGMA journal_mode = " + sys.argv[2])
while True:
    try:
        answers = [db.execute("SELECT x FROM t").fetchone()[0]]
    except sqlite3.Error:
        answers = ["error"]
    try:
        answers += sqlite3.connect(sys.argv[1]).execute("SELECT x FROM t").fetchone()
    except sqlite3.Error:
        answers += ["error"]
    print(*answers, file=sys.stderr, flush=True)
    time.sleep(0.05)
"""


@pytest.mark.parametrize("mode, level", [("wal", "local"), ("delete", "local"), ("wal", "stale")])
def test_a_program_with_its_own_sqlite(box, mode, level):
    """On a connection that stays open, and on a new one."""
    a, b = box.cluster(2)
    b.sql("CREATE TABLE t AS SELECT 'old' AS x")
    flags = ["--db", b.path, "--builtin-sqlite", "--consistency", level]
    run = Process(box, [DUST, "run", *flags, "--", PYTHON, "-c", READER, b.path, mode], None, "run")

    def answers():
        return [line.strip() for line in run.stderr if line.split()[0] in ("old", "error")]

    wait_until("it reads", lambda: "old old" in answers())
    remove(a, b)
    if level != "stale":
        wait_until("its reads fail", lambda: "error error" in answers())
    seen = len(answers())
    wait_until("it reads again", lambda: len(answers()) >= seen + 20)
    assert set(answers()[seen:]) == {"old old" if level == "stale" else "error error"}
    assert level == "stale" or any("was removed from its cluster" in line for line in run.stderr)


def test_killed_after_a_snapshot_transfer(box):
    """What it has shown was not yet in its file, and nobody sends it again."""
    a, b, c = box.cluster(3)
    a.sql("CREATE TABLE t AS SELECT 'old' AS x")
    a.sql("CREATE TABLE much(x)")
    box.same_files(a, b, c)
    number, last = c.id(), c.index()
    c.kill9()
    a.sql("UPDATE t SET x = 'new'")

    def is_cut():
        a.sql("INSERT INTO much VALUES(randomblob(1000000))")
        return a.one("SELECT min(idx) FROM dust_log") > last + 2

    wait_until("the log is cut", is_cut, 60)
    reader = hold_up_checkpoint(c)
    c.restart()
    assert c.sql(READ) == [("new",)]
    c.kill9()
    reader.close()
    a.one("SELECT dust_remove(?)", number)
    c.restart()
    wait_until("it knows", lambda: c.role() == "failed")
    with pytest.raises(SqlError, match="SQLITE_CANTOPEN"):
        print(c.sql(READ))
