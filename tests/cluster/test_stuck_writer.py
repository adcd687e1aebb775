"""A writer that keeps others waiting is named, and loses the write lock with an error that says why."""
import os
import sqlite3

import pytest

from cluster import wait_until


def why(w):
    return w.one("SELECT dust_status('connection_error')")


@pytest.fixture(params=["host", "client"])
def start(box, request):
    """Gives a waiter on one follower, and a holder of the write lock on the other, with its member."""
    def start_with(**variables):
        members = box.cluster(3, env=variables)
        waiter, member = (m for m in members if m is not box.leader(*members))
        waiter.sql("CREATE TABLE t(x)")
        box.settle(*members)
        holder = member if request.param == "host" else box.worker("client")
        holder.open(member.path)
        holder.sql("BEGIN IMMEDIATE")
        holder.sql("INSERT INTO t VALUES('stuck')")
        return waiter, holder, member
    return start_with


def test_the_holder_is_named(start):
    waiter, holder, member = start()
    waiter.sql("PRAGMA busy_timeout = 100")
    assert waiter.error("INSERT INTO t VALUES(1)").name == "SQLITE_BUSY"
    assert "member %d (%s)" % (member.id(), member.address) in why(waiter)
    assert waiter.status()["turn_holder"] == member.id()
    member.again(conn="status")
    status = dict(member.sql("SELECT name, value FROM dust_status", conn="status"))
    assert status["turn_process"] == holder.pid and status["turn_age_ms"] > 1000
    assert "process %d" % holder.pid in status["last_error"]
    assert "stuck" not in str(list(status.values())).replace("stuck_writer", "")  # only the log gets the statement
    holder.sql("COMMIT")


def test_a_backup_into_a_member_waits_as_a_statement_does(start):
    """The shell's `.backup` sets no busy timeout on its destination, and gives up at the first SQLITE_BUSY."""
    waiter, holder, member = start()
    waiter.open(waiter.path, conn="destination")
    waiter.sql("PRAGMA busy_timeout = 0", conn="destination")
    backup = waiter.start("py", conn="destination", arg=None, code="""if True:
        import sqlite3
        source, result = sqlite3.connect(":memory:"), []
        source.execute("CREATE TABLE restored(x)")
        source.backup(conn, progress=lambda status, *_: result.append(status))""")
    member.again(conn="status")
    wait_until("it waits", lambda: "writers are waiting" in str(member.sql("SELECT * FROM dust_status", conn="status")))
    holder.sql("ROLLBACK")
    assert waiter.get(backup) == [sqlite3.SQLITE_DONE]


@pytest.mark.parametrize("way", ["vacuum", "attached"])
def test_so_does_a_write_that_the_hook_cannot_place(box, way):
    """It has no busy timeout. A write lease that is free can be as slow to come on a busy machine as this one."""
    for name in "ab":
        os.mkdir(box.path(name))
    holder, waiter = (box.member(name, path=box.path(name + "/app.db")) for name in "ab")
    waiter.join(holder.create())
    added = {m: f"file:{box.path(m.name + '/added.db')}?member={m.path}" for m in (holder, waiter)}
    for m in holder, waiter:
        m.open(added[m], conn="added", uri=True)
    source = box.path("plain.db") if way == "vacuum" else waiter.path
    waiter.open("file:" + source, conn="source", uri=True, timeout=0)
    if way == "vacuum":
        waiter.sql("CREATE TABLE t(x)", conn="source")
    else:
        waiter.sql("ATTACH ? AS added", added[waiter], conn="source")
    holder.sql("BEGIN IMMEDIATE", conn="added")
    sql = f"VACUUM INTO '{added[waiter]}'" if way == "vacuum" else "CREATE TABLE added.t(x)"
    write = waiter.start("sql", conn="source", sql=sql, params=[])
    wait_until("it has waited", lambda: write.done() or "writers are waiting" in str(holder.sql(
        "SELECT * FROM dust_status", conn="added")))
    holder.sql("ROLLBACK", conn="added")
    waiter.get(write)
    assert holder.sql("SELECT count(*) FROM t", conn="added") == [(0,)]


@pytest.mark.parametrize("option", ["idle_timeout", "lock_timeout"])
def test_the_holder_loses_the_lock(start, option):
    waiter, holder, _ = start(**{"DUST_" + option.upper(): "1s"})
    write = waiter.start("sql", conn="main", sql="INSERT INTO t VALUES('waiter')", params=[])
    if option == "lock_timeout":
        wait_until("the waiter has written", lambda: holder.sql("SELECT x FROM t") and write.done())
    waiter.get(write)
    assert holder.error("COMMIT").name == "SQLITE_BUSY_SNAPSHOT"
    assert option in why(holder)
    assert waiter.sql("SELECT x FROM t") == [("waiter",)]
