"""dust_lock() and dust_unlock()."""
import os

import pytest

import tool
from cluster import SHELL, wait_until
from directories import directories

LONG_MS = 120000


def lock(program, name="job", ms=LONG_MS, conn="main"):
    return program.one("SELECT dust_lock(?, ?)", name, ms, conn=conn, timeout=200)


def unlock(program, name="job", conn="main"):
    return program.one("SELECT dust_unlock(?)", name, conn=conn)


def poll(program, sql, *params):
    return wait_until("the call has ended", lambda: (r := program.sql(sql, *params)) != [(-1,)] and r)[0][0]


def listed(program):
    return program.sql("SELECT name, state, moving_to FROM dust_locks ORDER BY name")


def client_of(box, member, path=None):
    program = box.worker("client")
    program.open(path or member.path)
    return program


@pytest.fixture
def member(box):
    m, = box.cluster(1)
    m.sql("CREATE TABLE t(x)")
    return m


def test_one_connection_in_the_cluster_holds_it(box):
    a, b, c = box.cluster(3)
    a.sql("CREATE TABLE t(x)")
    a.open(a.path, conn="second")
    client = client_of(box, b)
    first = lock(a)
    assert [lock(a, ms=0, conn="second"), lock(b, ms=0), lock(client, ms=0), unlock(b)] == [None] * 4
    assert listed(c) == [("job", "connection", None)]
    assert lock(b, "another") > first

    waiting = client.start("sql", conn="main", sql="SELECT dust_lock('job', ?)", params=[LONG_MS])
    a.sql("INSERT INTO t VALUES(1)")
    assert not waiting.done()
    assert unlock(a) == 1
    assert client.get(waiting)[0][0] > first
    client.sql("INSERT INTO t SELECT x + 1 FROM t")
    a.sql("INSERT INTO t VALUES(3)")  # it is fenced no longer

    client.close()
    assert lock(c) > first
    assert c.sql("SELECT x FROM t") == [(1,), (2,), (3,)]


def test_closing_releases_it_also_in_a_transaction(member):
    member.open(member.path, conn="holder")
    assert lock(member, "one", conn="holder") and lock(member, "two", conn="holder")
    member.script("BEGIN IMMEDIATE; INSERT INTO t VALUES(1)", conn="holder")
    member.close("holder")
    assert listed(member) == []


def test_it_is_renewed_while_the_program_does_nothing(box, member):
    holder = client_of(box, member)
    assert lock(holder)
    assert lock(member, ms=5000) is None  # longer than the lease
    holder.kill9()
    assert lock(member)


@pytest.mark.parametrize("name", ["first.db", "added.db"])
def test_a_holder_that_lost_one_of_its_locks_commits_nothing(box, name):
    site, = directories(box, 1)
    for each in name, "attached.db":
        site.once(each, "CREATE TABLE t(x)")
    holder = client_of(box, site, site.file(name))
    assert lock(holder, "job") and lock(holder, "kept")
    holder.sql("ATTACH ? AS other", site.file("attached.db"))
    holder.sql("INSERT INTO t VALUES('before')")
    holder.freeze()
    assert lock(site, "job")
    holder.thaw()

    for table in "main.t", "other.t":
        assert holder.error(f"INSERT INTO {table} VALUES('without the lock')").name == "SQLITE_READONLY"
    assert unlock(holder, "job") == 0
    holder.sql("INSERT INTO t VALUES('after')")
    assert holder.sql("SELECT x FROM t UNION ALL SELECT x FROM other.t") == [("before",), ("after",)]
    assert unlock(holder, "kept") == 1
    assert listed(site) == [("job", "connection", None)]


def test_a_member_that_was_stalled_commits_nothing(box):
    a, b, c = box.cluster(3)
    a.sql("CREATE TABLE t(x)")
    assert lock(a)
    a.script("BEGIN IMMEDIATE; INSERT INTO t VALUES('a')")
    a.freeze()
    assert lock(b)
    a.thaw()
    a.error("COMMIT")
    a.py("conn.rollback()")
    wait_until("it knows", lambda: a.error("INSERT INTO t VALUES('a')").name == "SQLITE_READONLY")
    assert "has lost its lock" in a.one("SELECT dust_status('connection_error')")
    assert c.sql("SELECT x FROM t") == []


def test_a_client_keeps_it_when_it_becomes_the_host(box, member):
    holder = client_of(box, member)
    assert lock(holder)
    member.kill9()
    holder.sql("INSERT INTO t VALUES(1)")
    assert lock(client_of(box, member), ms=0) is None
    assert unlock(holder) == 1


def test_without_a_majority_it_fails(box):
    a, b = box.cluster(2)
    b.kill9()
    assert "cannot take the lock job" in a.error("SELECT dust_lock('job', 0)").text


def test_polling(box, member):
    take, release = "SELECT dust_lock('job', ?, 'poll')", "SELECT dust_unlock('job', 'poll')"
    holder = client_of(box, member)
    assert lock(holder)
    assert poll(member, take, 0) is None
    assert member.one(take, LONG_MS) == -1
    assert poll(member, release) is None  # it withdraws the request

    assert member.one(take, LONG_MS) == -1
    member.script("BEGIN; SELECT * FROM t")
    assert unlock(holder) == 1
    wait_until("the lock is taken for it", lambda: listed(holder))
    assert member.one(take, LONG_MS) == -1  # its snapshot is older than the lock
    member.sql("COMMIT")
    assert poll(member, take, LONG_MS) > 0
    assert poll(member, release) == 1
    assert listed(member) == []


def test_an_interrupt_ends_the_wait(box, member):
    assert lock(client_of(box, member))
    assert member.py("""
        import sqlite3, threading
        done = threading.Event()
        def interrupt(conn=conn, done=done):
            while not done.wait(0.1):
                conn.interrupt()
        (thread := threading.Thread(target=interrupt)).start()
        try:
            conn.execute("SELECT dust_lock('job', 120000)")
        except sqlite3.OperationalError as error:
            result = str(error)
        done.set()
        thread.join()""") == "interrupted"
    assert unlock(member) is None


@pytest.mark.skipif("libtsan" in os.environ.get("DUST_PRELOAD", ""),
                    reason="ThreadSanitizer allows no new thread in a forked child")
def test_a_forked_child_does_not_release_it(box, member):
    holder = client_of(box, member)
    assert lock(holder)
    assert holder.py("""
        import os
        if (pid := os.fork()) == 0:
            conn.execute("INSERT INTO t VALUES(1)")
            conn.close()
            os._exit(0)
        result = os.waitpid(pid, 0)[1]""") == 0
    assert lock(member, ms=0) is None
    assert unlock(holder) == 1


def test_the_locks_of_dead_connections_make_room(box, member):
    holder = box.worker("holder")
    for i in range(64):
        if i % 8 == 0:
            holder.open(member.path, conn=str(i // 8))
        assert lock(holder, f"job-{i}", conn=str(i // 8))
    assert "has 8 locks" in holder.error("SELECT dust_lock('more', 0)", conn="0").text
    assert "64 named locks" in member.error("SELECT dust_lock('more', 0)").text
    holder.kill9()
    assert lock(member, "more")


def test_it_can_be_given_up_after_the_member_has_left(member):
    assert lock(member)
    member.sql("SELECT dust_leave()")
    unlock(member)
    member.close()
    assert member.end() == 0


def test_a_program_may_exit_while_it_holds_it(box, member):
    assert lock(member)
    member.py("import ctypes; ctypes.pythonapi.Py_IncRef(ctypes.py_object(conn))")  # so it is never closed
    member.start("py", conn="main", code="import ctypes; ctypes.CDLL(None).exit(0)", arg=None)
    assert member.end() == 0
    assert lock(client_of(box, member))


def test_mistakes(box, member):
    for call, text in [("dust_lock(NULL, 0)", "1 to 63 letters"), ("dust_lock('a b', 0)", "1 to 63 letters"),
                       ("dust_lock('dust.webhook', 0)", "is not dust.webhook"), ("dust_lock('job', -1)", "from 0 to"),
                       ("dust_lock('job', 'soon')", "from 0 to"), ("dust_lock('job', 0, 'x')", "only be 'poll'"),
                       ("dust_lock('job')", "Call it as"), ("dust_lock('job', 0) FROM sqlite_schema", "by itself")]:
        assert text in member.error("SELECT " + call).text
    member.sql("BEGIN")
    assert lock(member)
    assert "already" in member.error("SELECT dust_lock('job', 0)").text
    member.sql("INSERT INTO t VALUES(1)")
    assert "in a transaction" in member.error("SELECT dust_lock('other', 0)").text
    assert "commit or roll back first" in member.error("SELECT dust_unlock('job')").text
    member.sql("COMMIT")
    assert (unlock(member), unlock(member), unlock(member, None)) == (1, None, None)
    member.open(box.path("plain.db"), conn="plain")
    assert "not a member" in member.error("SELECT dust_lock('job', 0)", conn="plain").text


def test_the_command_knows_that_it_is_no_programs(box, member):
    assert lock(member)
    assert "runs nowhere" not in tool.run("doctor", member.path, code=None)
    assert "stays with its connection" in tool.run("transfer", member.path, str(member.id()), "--lock", "job", code=1)
    tool.run("run", "--db", member.path, "--lock", "job", "--no-wait", "--", "touch", box.path("ran"), code=None)
    assert not os.path.exists(box.path("ran"))


def test_a_program_does_not_wait_for_the_lock_of_its_own_dust_run(member):
    assert "for this very program" in tool.run(
        "run", "--db", member.path, "--lock", "job", "--", SHELL, member.path, "PRAGMA dust_admin = 1",
        f"SELECT dust_lock('job', {LONG_MS})", code=None)
