"""Start, end, crash, leave."""
import contextlib
import fcntl
import os
import re
import shutil
import socket
import sqlite3
import struct
import time

import pytest

from cluster import LIB, SLOW, Late, SqlError, plain, scaled, wait_until

PRELOAD = os.path.join(os.path.dirname(LIB), "tests", "libfaults_preload.so")


def test_reopen_many_times(m, reopened):
    m.sql("CREATE TABLE t(x)")
    for i in range(scaled(12, 3)):
        m.sql("INSERT INTO t VALUES(?)", i)
        head = m.head()
        reopened(kill=i % 2 == 0)
        assert m.head() == head
        assert m.one("SELECT count(*) FROM t") == i + 1


def test_kill_in_the_middle_of_a_transaction(m, reopened):
    m.sql("CREATE TABLE t(x)")
    m.sql("INSERT INTO t VALUES(1)")
    head = m.head()
    m.sql("PRAGMA cache_size=5")
    m.sql("BEGIN")
    m.sql("INSERT INTO t SELECT randomblob(1000) FROM (WITH r(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM r WHERE i < 500) SELECT i FROM r)")
    reopened(kill=True)
    assert m.head() == head
    assert m.sql("SELECT x FROM t") == [(1,)]
    m.sql("INSERT INTO t VALUES(2)")


def test_kill_while_it_starts(box):
    """However far dust_start had come: either a member, or clear what to do, or nothing."""
    outcomes = set()
    for i in range(scaled(15, 4)):
        m = box.member("m%d" % i)
        c = sqlite3.connect(m.path)
        c.execute("CREATE TABLE t(x)")
        c.execute("INSERT INTO t VALUES(1)")
        c.commit()
        c.close()
        m.open(m.path)
        m.start("sql", sql="SELECT dust_start(?)", params=[m.address])
        try:
            wait_until("a folder", lambda: os.path.exists(m.path + "-dust"), 2, every=0.0001)
        except Exception:
            pass
        time.sleep(i * 0.0005)
        m.kill9()
        assert plain(m.path, "SELECT x FROM t") == [(1,)]
        m.restart(open_=False)
        try:
            m.again(timeout=1)
            role = m.one("SELECT count(*) FROM dust_members")
            assert m.one("SELECT x FROM t") == 1
            if role:
                m.sql("INSERT INTO t VALUES(2)")
            outcomes.add("member" if role else "ordinary")
        except Exception as e:
            outcomes.add("error")
            assert "dust" in str(e) and "start" in str(e), e
        m.kill9()
    print(outcomes)


def test_a_start_that_fails_gives_up_nobodys_lock(box):
    """The kernel gives up all that a process has locked in a file when that closes any descriptor of it."""
    w = box.worker("w")
    path = box.path("plain.db")
    plain(path, "CREATE TABLE t(x)")
    w.open(path, conn="reads")
    w.open(path)
    w.sql("BEGIN", conn="reads")
    w.sql("SELECT count(*) FROM t", conn="reads")
    with socket.socket() as taken:
        taken.bind(("127.0.0.1", 0))
        taken.listen()
        with pytest.raises(SqlError, match="use"):
            w.sql("SELECT dust_start('127.0.0.1:%d')" % taken.getsockname()[1])
    with pytest.raises(sqlite3.OperationalError, match="locked"):
        plain(path, "INSERT INTO t VALUES(1)", timeout=0.5)
    w.sql("ROLLBACK", conn="reads")
    plain(path, "INSERT INTO t VALUES(1)")


def test_leave(m):
    m.sql("CREATE TABLE t(x)")
    m.sql("INSERT INTO t VALUES(1)")
    m.again(conn="other")
    assert m.one("SELECT count(*) FROM t", conn="other") == 1
    m.sql("SELECT dust_leave()")
    assert not os.path.exists(m.path + "-dust")
    m.error("SELECT count(*) FROM t", conn="other")
    assert "left its cluster" in m.one("SELECT dust_status('connection_error')", conn="other")
    # Connections that were open say so, or work on as ordinary ones; none crashes, none lies.
    for conn in ("main", "other"):
        try:
            m.sql("INSERT INTO t VALUES(2)", conn=conn)
        except Exception as e:
            print(e)
        m.close(conn)
    n = plain(m.path, "SELECT count(*) FROM t")[0][0]
    m.again()
    m.sql("INSERT INTO t VALUES(3)")
    assert m.one("SELECT count(*) FROM t") == n + 1
    assert m.one("PRAGMA journal_mode") == "delete"
    with open(m.path, "rb") as f:
        header = f.read(100)
    assert header[18:20] == b"\1\1" and not any(header[72:92])
    # And back again.
    m.sql("SELECT dust_start(?)", m.address)
    m.sql("INSERT INTO t VALUES(4)")
    assert m.one("SELECT count(*) FROM t") == n + 2
    assert m.end() == 0
    assert plain(m.path, "SELECT max(x) FROM t") == [(4,)]


def test_leave_while_a_plain_program_reads(m):
    m.sql("CREATE TABLE t(x)")
    m.checkpoint()
    c = sqlite3.connect(m.path, isolation_level=None)
    c.execute("BEGIN")
    c.execute("SELECT * FROM t").fetchall()
    assert "SELECT dust_leave() again" in m.error("SELECT dust_leave()").text
    m.again(conn="new")
    assert m.error("INSERT INTO t VALUES(1)", conn="new").name == "SQLITE_READONLY"
    c.execute("COMMIT")
    c.close()
    assert "left the cluster" in m.one("SELECT dust_leave()")
    m.again(conn="new")
    m.sql("INSERT INTO t VALUES(1)", conn="new")


def test_leave_while_others_are_in_transactions(m):
    """They end with an error that says why, not with pages that somebody has written since, nor as if these were damaged."""
    m.sql("CREATE TABLE t(x)")
    m.sql("INSERT INTO t SELECT zeroblob(1000) FROM pragma_function_list LIMIT 100")
    m.checkpoint()
    for conn in ("reads", "writes"):
        m.again(conn=conn)
        m.sql("PRAGMA cache_size=2", conn=conn)
        m.sql("BEGIN", conn=conn)
        m.sql("SELECT 1 FROM t LIMIT 1", conn=conn)
    m.sql("INSERT INTO t VALUES(1)", conn="writes")
    m.sql("SELECT dust_leave()")
    m.again(conn="new")
    m.sql("UPDATE t SET x = 1", conn="new")
    for conn, sql in (("reads", "SELECT sum(length(x)) FROM t"), ("writes", "COMMIT")):
        assert m.error(sql, conn=conn).name == "SQLITE_BUSY_SNAPSHOT"
        assert "left its cluster" in m.one("SELECT dust_status('connection_error')", conn=conn)
    assert m.sql("SELECT count(*), sum(x) FROM t", conn="new") == [(100, 100)]


@pytest.mark.parametrize("begun", ["BEGIN IMMEDIATE", "INSERT INTO t VALUES(1)"])
def test_what_is_rolled_back_after_leaving_is_nobody_elses(m, begun):
    """The journal that SQLite deletes then has the name of a real one by now."""
    m.sql("CREATE TABLE t(x)")
    m.sql("INSERT INTO t VALUES(1)")
    m.again(conn="writes")
    m.sql("BEGIN IMMEDIATE", conn="writes")
    m.sql("SELECT * FROM t", conn="writes")
    if begun != "BEGIN IMMEDIATE":
        m.sql(begun, conn="writes")
    m.sql("SELECT dust_leave()")
    m.again(conn="new")
    m.sql("BEGIN", conn="new")
    m.sql("UPDATE t SET x = 2", conn="new")
    assert os.path.exists(m.path + "-journal")
    with contextlib.suppress(SqlError):
        m.sql("INSERT INTO t VALUES(3)", conn="writes")
    with contextlib.suppress(SqlError):
        m.sql("ROLLBACK", conn="writes")
    m.close(conn="writes")
    assert os.path.exists(m.path + "-journal")
    m.sql("COMMIT", conn="new")
    assert m.sql("SELECT x FROM t", conn="new") == [(2,)]
    assert plain(m.path, "PRAGMA integrity_check") == [("ok",)]


COPY = """
import time

steps = [0]

def step():
    steps[0] += 1
    if steps[0] == 3:
        open(arg["stopped"], "w").close()
        while not os.path.exists(arg["go on"]):
            time.sleep(0.01)
    return 0

conn.execute("BEGIN")
conn.set_progress_handler(step, 2000)
try:
    conn.execute("INSERT INTO %s SELECT x FROM t" % arg["into"])
except sqlite3.Error as e:
    result = e.sqlite_errorname
conn.set_progress_handler(None, 0)
"""


@pytest.mark.parametrize("into", ["temp.copy", "other.copy"])
def test_leave_while_it_is_copied(m, into):
    """What cannot be read any more ends a statement in its middle. None of what it has written elsewhere stays: whoever runs it
    again would have it twice."""
    m.sql("CREATE TABLE t(x)")
    m.sql("WITH r(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM r WHERE i < 3000) INSERT INTO t SELECT zeroblob(1000) FROM r")
    m.checkpoint()
    m.again(conn="two")
    m.sql("ATTACH ? AS other", m.box.path("other.db"), conn="two")
    m.sql("CREATE TABLE %s(x)" % into, conn="two")
    arg = {"into": into, "stopped": m.box.path("stopped"), "go on": m.box.path("go")}
    copying = m.start("py", conn="two", code=COPY, arg=arg)
    wait_until("it is in the middle", lambda: os.path.exists(arg["stopped"]))
    m.sql("SELECT dust_leave()")
    open(arg["go on"], "w").close()
    assert m.get(copying) == "SQLITE_INTERRUPT"
    assert m.one("SELECT count(*) FROM " + into, conn="two") == 0


def test_closing_the_last_connection_keeps_the_member_up(m):
    m.sql("CREATE TABLE t(x)")
    m.close()
    m.again()
    m.sql("INSERT INTO t VALUES(1)")
    for _ in range(20):
        m.again(conn="x")
        m.sql("INSERT INTO t VALUES(1)", conn="x")
        m.close("x")
    assert m.one("SELECT count(*) FROM t") == 21


def test_a_thousand_opens(m):
    """Connections come and go: nothing piles up."""
    m.sql("CREATE TABLE t(x)")
    m.py("""
        def use(n):
            for i in range(n):
                c = sqlite3.connect(arg, isolation_level=None)
                if i % 3 == 0:
                    c.execute('INSERT INTO t VALUES(1)')
                c.execute('SELECT count(*) FROM t').fetchone()
                c.close()
        sys.modules['__main__'].names['use'] = use
        sys.modules['__main__'].names['arg'] = arg
        use(50)
        """, m.path)
    m.checkpoint()  # the first one opens a descriptor that stays
    threads, fds = m.threads(), len(os.listdir("/proc/%d/fd" % m.pid))
    m.py("use(%d)" % scaled(1000, 50))
    m.checkpoint()
    # Work in the background (the log's next segment, a checkpoint) has a file or a thread of its own at times.
    wait_until("as many threads as before", lambda: m.threads() <= threads)
    wait_until("as many files as before", lambda: len(os.listdir("/proc/%d/fd" % m.pid)) <= fds)
    assert m.status()["snapshots_held"] <= 2


def test_the_process_ends_in_every_way(box):
    """With connections open, inside a transaction, with threads at work: it ends, and quickly."""
    for how in ("open", "transaction", "threads", "exit in a thread"):
        m = box.member(how.split()[0] + str(len(how))).create()
        m.sql("CREATE TABLE acked(id INTEGER PRIMARY KEY, who, seq)")
        if how == "transaction":
            m.sql("BEGIN IMMEDIATE")
            m.sql("INSERT INTO acked(who) VALUES('uncommitted')")
        if how == "threads":
            m.writer()
            wait_until("rows", lambda: m.writer_state()["n"] > 5)
        if how == "exit in a thread":
            m.start("py", code="import ctypes; ctypes.CDLL(None).exit(0)")
            m.p.wait(20 * SLOW)
        status = m.end(30)
        assert status == 0, (how, status)
        m.restart()
        assert m.one("SELECT count(*) FROM acked WHERE who = 'uncommitted'") == 0
        assert m.one("PRAGMA integrity_check") == "ok"


def test_nothing_is_printed(box):
    """A guest does not speak on its host's stdout and stderr."""
    m = box.member("m").create()
    m.sql("CREATE TABLE t(x)")
    m.error("SELECT dust_start('nonsense')")
    m.error("SELECT dust_remove(99)")
    assert m.end() == 0
    assert [line for line in m.stderr if "warning" not in line.lower()] == []


def test_opened_by_another_name(m):
    """By a process that has it open, after its folder was renamed, say: others can attach to the member as before."""
    m.sql("CREATE TABLE t(x)")
    os.mkdir(m.box.path("moved"))
    names = [(m.path + end, m.box.path("moved/m.db" + end)) for end in ("", "-dust")]
    for old, new in names:
        os.rename(old, new)
    assert "was moved while it was open as %s. Move it back" % m.path in m.open_error(names[0][1]).text
    assert "open in this process" in m.error("SELECT dust_recover(?, ?)", names[0][1], m.box.path("copy.db")).text
    for old, new in names:
        os.rename(new, old)
    w = m.box.worker("w")
    w.open(m.path)
    assert w.one("SELECT dust_status('host_pid')") == m.pid


def test_another_folder_that_cannot_be_looked_into(m):
    """It is not taken for that of the member which the process has open."""
    other = m.box.path("other.db")
    os.mkdir(other + "-dust")
    os.symlink("host", other + "-dust/host")
    e = m.open_error(other)
    assert "no `member` file" in e.text, e


def test_opened_while_it_leaves(box):
    """Another process is just removing the folder when a program opens the database: it finds an ordinary one."""
    path = box.path("left.db")
    plain(path, "CREATE TABLE t(x)")
    os.mkdir(path + "-dust")
    with open(path + "-dust/host", "w") as host:
        fcntl.lockf(host, fcntl.LOCK_EX)
        w = box.worker("w")
        opening = w.start("open", conn="main", path=path, busy=30.0)
        with pytest.raises(Late):  # it waits for whoever has the lock
            w.get(opening, 0.3)
        os.unlink(host.name)
        os.rmdir(path + "-dust")
        w.get(opening)
    w.sql("INSERT INTO t VALUES(1)")
    assert plain(path, "SELECT x FROM t") == [(1,)]


def removing(box, slow_ms, what="m.db-dust"):
    """To be a member: its files whose names begin so are removed so slowly, or not at all if that is negative."""
    control = box.path("control")
    with open(control, "wb") as f:
        f.write(struct.pack("<iiqii", 0, 0, 0, 0, slow_ms).ljust(4096, b"\0"))
    preload = [x for x in (os.environ.get("DUST_PRELOAD"), PRELOAD) if x]
    env = {"LD_PRELOAD": ":".join(preload), "FAULTS_DIR": box.path(what), "FAULTS_CONTROL": control}
    return box.member("m", env=env)


def test_left_with_a_folder_that_cannot_be_removed(box):
    """Whoever opens it next, here or elsewhere, is told what to delete."""
    m = removing(box, -1).create()
    delete = "delete %s-dust" % re.escape(m.path)
    m.sql("CREATE TABLE t(x)")
    with pytest.raises(SqlError, match=delete):
        m.sql("SELECT dust_leave()")
    with pytest.raises(SqlError, match=delete):
        m.again(conn="new")
    m.end()
    other = box.worker("other")
    with pytest.raises(SqlError, match=delete):
        other.call("open", conn="main", path=m.path)
    shutil.rmtree(m.path + "-dust")
    other.call("open", conn="main", path=m.path)
    other.sql("INSERT INTO t VALUES(1)")


def test_opened_while_this_process_makes_it_leave(box):
    """The lock on the folder is this process's: that is no reason to take what is left of it for a member's."""
    m = removing(box, 100).create()
    leaving = m.start("sql", sql="SELECT dust_leave()", params=[])
    wait_until("its folder is being removed", lambda: not os.path.exists(m.path + "-dust/member"))
    assert os.path.exists(m.path + "-dust")
    m.again(conn="new")
    m.sql("CREATE TABLE t(x)", conn="new")
    m.get(leaving)


def test_the_lock_of_a_joiner_is_its_descriptors(box):
    """A lock of the process would be gone when the program closes any descriptor of the file, as a copy of it does."""
    a = box.member("a").create()
    a.sql("CREATE TABLE t(x)")
    m = removing(box, 2000, "m.db-journal")
    m.open(m.path)
    joining = m.start("sql", sql="SELECT dust_join(?, ?)", params=[m.address, a.address])

    def kinds():
        """Of the locks for writing on the file."""
        with open("/proc/locks") as f:
            locks = [line.split() for line in f]
        return {x[1] for x in locks if x[3] == "WRITE" and x[5].endswith(":%d" % os.stat(m.path).st_ino)}

    assert wait_until("its pages are written", kinds, every=0.005) == {"OFDLCK"}
    m.get(joining)
    assert m.one("SELECT count(*) FROM t") == 0


def test_replaced_while_it_runs(box):
    """The old member's process ends when the new one of its name is up already: others can attach to the new one."""
    old = box.member("m").create()
    wait_until("it listens", lambda: os.path.exists(old.path + "-dust/socket"))
    old.freeze()  # or its first snapshot may add a file while the folder is being removed
    os.unlink(old.path)
    shutil.rmtree(old.path + "-dust")
    old.thaw()
    new = box.member("new", path=old.path).create()
    new.sql("CREATE TABLE t(x)")
    wait_until("that one listens", lambda: os.path.exists(old.path + "-dust/socket"))
    assert old.end() == 0
    other = box.worker("other")
    other.open(old.path)
    other.sql("INSERT INTO t VALUES(1)")
    assert new.one("SELECT x FROM t") == 1
