"""Several processes on one member: one hosts it, the others are attached, and any of them takes over."""
import contextlib
import fcntl
import os
import shutil
import signal
import socket
import subprocess
import threading
import time

import pytest

from cluster import LIB, PYTHON, SLOW, SqlError, Worker, child_env, free_port, hold_up_checkpoint, plain, scaled, wait_until
from tap import Tap

pytestmark = pytest.mark.quiet

# Counts up with several threads, a connection each: by single statements, or in transactions that read first. Each count
# is noted once it is acknowledged.
COUNT = """
import threading
done, errors = [0] * arg["threads"], []

def run(i):
    try:
        c = connect(arg["path"], timeout=30, trace=arg.get("trace", False))
        k = 0
        while not os.path.exists(arg["stop"]) and (arg["n"] == 0 or k < arg["n"]):
            if i % 2 == 0:
                c.execute("UPDATE counter SET n = n + 1 WHERE id = ?", (arg["id"],))
            else:
                c.execute("BEGIN IMMEDIATE")
                n, = c.execute("SELECT n FROM counter WHERE id = ?", (arg["id"],)).fetchone()
                c.execute("UPDATE counter SET n = ? WHERE id = ?", (n + 1, arg["id"]))
                c.execute("COMMIT")
            k += 1
            done[i] = k
        c.close()
    except Exception as e:
        said = c.execute("SELECT value FROM dust_status WHERE name = 'connection_error'").fetchall()
        errors.append("%d after %d: %s %s %s" % (i, done[i], getattr(e, "sqlite_errorname", ""), e, said))

threads = [threading.Thread(target=run, args=(i,)) for i in range(arg["threads"])]
for t in threads:
    t.start()
for t in threads:
    t.join()
result = {"done": sum(done), "errors": errors}
"""


# A statement that has not come to its end, and its going on.
OPEN_SELECT = """
conns["cursor"] = conn.execute("SELECT id, v FROM other ORDER BY id")
conns["cursor"].fetchone()
"""
GO_ON = """
try:
    result = len(conns["cursor"].fetchall())
except sqlite3.Error as e:
    result = e.sqlite_errorname
del conns["cursor"]
"""


def attach(box, m, name):
    """One more process on a member's file."""
    w = Worker(box, name)
    w.open(m.path)
    return w


def value(w, sql, *params):
    return w.call("sql", conn="main", sql=sql, params=list(params))[0][0]


def status(w):
    return dict(w.call("sql", conn="main", sql="SELECT name, value FROM dust_status", params=[]))


def three(box):
    a, b, c = members = [box.member(n) for n in "abc"]
    a.create()
    a.sql("CREATE TABLE counter(id INTEGER PRIMARY KEY, n INTEGER)")
    a.sql("INSERT INTO counter VALUES(0, 0), (1, 0), (2, 0)")
    b.join(a)
    c.join(a)
    box.settle(*members)
    return members


def test_surface(box):
    """Whatever a connection can do, it can do here."""
    a, b, c = three(box)
    w = attach(box, a, "w")
    assert value(w, "SELECT dust_id()") == a.id()
    assert value(w, "SELECT dust_role()") == a.one("SELECT dust_role()")
    assert value(w, "SELECT count(*) FROM dust_members") == 3
    assert value(w, "SELECT count(*) FROM dust_log") == a.one("SELECT count(*) FROM dust_log")
    s = status(w)
    assert s["host_pid"] == a.pid and s["pid"] == w.pid
    assert "process %d (" % w.pid in s["attached_1"]
    for level in ("stale", "local", "fresh", "linearizable"):
        w.call("sql", conn="main", sql="PRAGMA dust_consistency = %s" % level, params=[])
        assert value(w, "SELECT count(*) FROM counter") == 3
    w.call("sql", conn="main", sql="BEGIN", params=[])
    w.call("sql", conn="main", sql="CREATE TABLE t(x, y)", params=[])
    w.call("sql", conn="main", sql="WITH r(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM r WHERE i < 3000) "
           "INSERT INTO t SELECT i, randomblob(2000) FROM r", params=[])  # several parts
    assert value(w, "SELECT count(*) FROM t") == 3000
    w.call("sql", conn="main", sql="COMMIT", params=[])
    w.call("sql", conn="main", sql="BEGIN", params=[])
    w.call("sql", conn="main", sql="DELETE FROM t", params=[])
    w.call("sql", conn="main", sql="ROLLBACK", params=[])
    w.call("sql", conn="main", sql="PRAGMA dust_consistency = local", params=[])
    assert w.call("sql", conn="main", sql="INSERT INTO counter VALUES(7, 7) RETURNING n", params=[]) == [[7]]
    index = value(w, "SELECT dust_index()")
    assert value(w, "SELECT dust_wait(?, 1000)", index) == 1
    assert len(value(w, "SELECT dust_checkpoint()")) == 32
    with pytest.raises(SqlError) as e:
        value(w, "SELECT dust_remove(0)")
    assert "the id of a member" in e.value.text
    with pytest.raises(SqlError) as e:
        value(w, "SELECT dust_start('127.0.0.1:1')")
    assert "already" in e.value.text
    with pytest.raises(SqlError, match="UNIQUE"):
        w.call("sql", conn="main", sql="INSERT INTO counter VALUES(7, 8)", params=[])  # a constraint
    assert value(w, "SELECT dust_transfer(?)", b.id()) == b.id()
    wait_until("b leads", lambda: b.one("SELECT dust_role()") == "leader", 20)
    w.call("sql", conn="main", sql="UPDATE counter SET n = 70 WHERE id = 7", params=[])  # by a follower
    box.same_files(a, b, c)
    assert c.one("SELECT n FROM counter WHERE id = 7") == 70
    assert c.one("SELECT count(*) FROM t") == 3000
    assert value(w, "PRAGMA integrity_check") == "ok"


def test_a_busy_timeout_without_end(box):
    a = box.member("a").create()
    a.sql("CREATE TABLE t(x)")
    w = attach(box, a, "w")
    w.sql("PRAGMA busy_timeout = %d" % (2 ** 31 - 1))
    w.sql("INSERT INTO t VALUES(1)", timeout=20)
    assert a.one("SELECT count(*) FROM t") == 1


@pytest.mark.sanitize
@pytest.mark.parametrize("trace", [False, True], ids=["hook", "no hook"])
def test_counters(box, trace):
    """Four processes with eight threads each, a shell, and writers on the other members: every count is there, without an
    error. Also if the programs take the trace hook for themselves."""
    a, b, c = three(box)
    others = [attach(box, a, "w%d" % i) for i in range(3)]
    n = scaled(25)
    arg = {"threads": 8, "n": n, "stop": box.path("stop"), "id": 0, "trace": trace}
    jobs = [(w, 8, w.start("py", conn="job", code=COUNT, arg=dict(arg, path=a.path))) for w in [a] + others]
    jobs += [(m, 2, m.start("py", conn="job", code=COUNT, arg=dict(arg, threads=2, path=m.path))) for m in (b, c)]
    shell = subprocess.Popen(["sqlite3", a.path], stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True,
                             env=child_env())
    lines = [".load " + LIB, ".timeout 30000"] + ["UPDATE counter SET n = n + 1 WHERE id = 1;"] * n
    out, _ = shell.communicate("\n".join(lines + ["SELECT n FROM counter WHERE id = 1;"]), timeout=200 * SLOW)
    total = 0
    for w, threads, job in jobs:
        r = w.get(job, 300)
        assert r["errors"] == []
        assert r["done"] == threads * n
        total += r["done"]
    assert out.split()[-1] == str(n), out
    box.same_files(a, b, c)
    for m in (a, b, c):
        assert m.sql("SELECT n FROM counter WHERE id < 2 ORDER BY id") == [(total,), (n,)]
        assert m.one("PRAGMA integrity_check") == "ok"


def hosts(workers):
    pid = [status(w)["host_pid"] for w in workers]
    assert len(set(pid)) == 1, pid
    return next(w for w in workers if w.pid == pid[0])


@pytest.mark.sanitize
@pytest.mark.parametrize("trace", [False, True], ids=["hook", "no hook"])
def test_takeovers(box, trace):
    """The process that hosts the member is killed, again and again, while others write: they go on without an error, and
    nothing is lost or done twice."""
    a, b, c = three(box)
    workers = [attach(box, a, "w%d" % i) for i in range(3)]
    living = list(workers)
    acked = 0
    kills, longest = scaled(6), 0.0
    host = a
    for i in range(kills):
        stop = box.path("stop%d" % i)
        arg = {"threads": 4, "n": 0, "stop": stop, "id": 0, "path": a.path, "trace": trace}
        jobs = [(w, w.start("py", conn="job", code=COUNT, arg=arg)) for w in living]
        before = value(living[0], "SELECT n FROM counter WHERE id = 0")
        wait_until("they write", lambda: value(living[0], "SELECT n FROM counter WHERE id = 0") > before + 20, 60)
        victims = [w for w in living if w is not host]
        t = time.monotonic()
        host.kill9()
        wait_until("another one hosts", lambda: status(victims[0])["host_pid"] != host.pid, 60)
        longest = max(longest, time.monotonic() - t)
        before = value(victims[0], "SELECT n FROM counter WHERE id = 0")
        wait_until("they write again", lambda: value(victims[0], "SELECT n FROM counter WHERE id = 0") > before + 20, 60)
        with open(stop, "w"):
            pass
        for w, job in jobs:
            if w is not host:
                r = w.get(job, 120)
                assert r["errors"] == [], (w.name, r)
                acked += r["done"]
        if host in living:
            living.remove(host)
        host = hosts(living)
        living.append(attach(box, a, "w%d" % (3 + i)))
    n = value(living[0], "SELECT n FROM counter WHERE id = 0")
    print("%d takeovers, %d acknowledged by those that lived, %d in all, %.1f s at most" % (kills, acked, n, longest))
    assert n >= acked
    box.same_files(b, c, writer=living[0])
    assert b.one("SELECT n FROM counter WHERE id = 0") == value(living[0], "SELECT n FROM counter WHERE id = 0")
    for w in living:
        assert w.end() == 0
    check = subprocess.run(["sqlite3", a.path, "PRAGMA integrity_check; SELECT n FROM counter WHERE id = 0"],
                           capture_output=True, text=True, env=child_env())
    assert check.stdout.split() == ["ok", str(n)], check


# One transaction on each of many connections.
MANY = """
errors, conns = [], [connect(arg["path"], uri=True) for _ in range(arg["n"])]

def run(i):
    try:
        conns[i].execute("INSERT INTO counter(n) VALUES(?)", (i,))
    except sqlite3.Error as e:
        errors.append("%d: %s" % (i, e))

threads = [threading.Thread(target=run, args=(i,)) for i in range(arg["n"])]
for t in threads:
    t.start()
for t in threads:
    t.join()
result = errors
"""


def test_many_that_send_again(box):
    """More than the next host has threads to look what became of their transactions, while there is no majority yet."""
    a, b, c = three(box)
    w, host = box.worker("w"), attach(box, a, "host")
    n, in_crew = 140, 128
    b.freeze()
    c.freeze()
    job = w.start("py", conn="job", code=MANY, arg={"path": "file:%s?timeout=60000&consistency=local" % a.path, "n": n})
    wait_until("all are on their way", lambda: a.status()["in_flight"] == n, 60)
    w.freeze()
    a.kill9()
    host.sql("PRAGMA dust_consistency = stale")
    wait_until("another one hosts", lambda: status(host)["host_pid"] == host.pid)
    w.thaw()
    wait_until("it looks for them", lambda: host.threads() > in_crew)
    b.thaw()
    c.thaw()
    assert w.get(job) == []
    assert host.one("SELECT count(*) FROM counter") == 3 + n


def test_reader_in_a_transaction(box):
    """A snapshot held while the host ends is read on, or there is an error that says so; what it gives does not change."""
    a, b, c = three(box)
    w, other = attach(box, a, "w"), attach(box, a, "other")
    w.call("sql", conn="main", sql="BEGIN", params=[])
    assert value(w, "SELECT n FROM counter WHERE id = 0") == 0
    b.sql("UPDATE counter SET n = 1 WHERE id = 0")
    a.kill9()
    wait_until("another one hosts", lambda: status(other)["host_pid"] in (w.pid, other.pid), 60)
    b.sql("UPDATE counter SET n = 2 WHERE id = 0")
    wait_until("it is there", lambda: value(other, "SELECT n FROM counter WHERE id = 0") == 2, 60)
    try:
        assert value(w, "SELECT n FROM counter WHERE id = 0") == 0
    except SqlError as e:
        assert "roll back and retry" in e.text, e
    w.call("sql", conn="main", sql="ROLLBACK", params=[])
    assert value(w, "SELECT n FROM counter WHERE id = 0") == 2


@pytest.mark.parametrize("kill", [False, True])
def test_reader_when_a_newcomer_hosts(box, kill):
    """One that was not attached comes before those that were, and knows nothing of what they read."""
    a = box.member("a").create()
    a.sql("CREATE TABLE t(id INTEGER PRIMARY KEY, v INT, pad)")
    a.sql("WITH r(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM r WHERE i < 10000) INSERT INTO t SELECT i, 2, zeroblob(500) FROM r")
    a.checkpoint()
    w = attach(box, a, "w")
    w.sql("BEGIN")
    assert w.one("SELECT v FROM t WHERE id = 1") == 2
    w.freeze()
    if kill:
        a.kill9()
    else:
        assert a.end() == 0
    new = attach(box, a, "new")
    assert status(new)["host_pid"] == new.pid
    w.thaw()
    assert w.one("SELECT v FROM t WHERE id = 5000") == 2  # nothing has been written since
    new.sql("UPDATE t SET v = 3")
    new.sql("SELECT dust_checkpoint()")
    assert w.error("SELECT sum(v) FROM t WHERE id > 7000").name == "SQLITE_BUSY_SNAPSHOT"
    w.sql("ROLLBACK")
    assert w.one("SELECT sum(v) FROM t") == 30000


def test_reader_when_a_checkpoint_is_undone(box):
    """Two hosts later the last one's checkpoint is put back, which was cut short: page 1 comes first, and says that the file is
    what the reader's snapshot stands on, while others are still newer ones."""
    a = box.member("a").create()
    a.sql("CREATE TABLE t(k INTEGER PRIMARY KEY, n)")
    a.sql("WITH r(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM r WHERE i < 5000) INSERT INTO t SELECT i, 1 FROM r")
    a.checkpoint()
    before = [(name, open(name, "rb").read()) for name in (a.path, a.path + "-dust/sums")]
    w = attach(box, a, "w")
    w.sql("PRAGMA cache_size = 1")
    w.sql("PRAGMA busy_timeout = 0")
    w.sql("BEGIN")
    assert w.one("SELECT n FROM t WHERE k = 1") == 1
    w.freeze()
    a.kill9()
    a.restart()
    a.sql("UPDATE t SET n = 2")
    a.checkpoint()
    a.freeze()
    for (name, content), n in zip(before, (4096, None)):
        with open(name, "r+b") as f:
            f.write(content[:n])
    w.thaw()
    assert w.error("SELECT sum(n) FROM t").name == "SQLITE_BUSY_SNAPSHOT"
    a.kill9()


def test_a_host_that_copies_its_folder(box):
    """It closes a descriptor of the lock's file, and with that gives up the lock; but not for long."""
    a = box.member("a").create()
    a.sql("CREATE TABLE t(x)")
    a.py("import shutil; shutil.copytree(arg, arg + '-copy', ignore=shutil.ignore_patterns('socket', '*.new', '*-next'))",
         a.path + "-dust")
    time.sleep(3)
    w = attach(box, a, "w")
    w.sql("INSERT INTO t VALUES(1)")
    assert status(w)["host_pid"] == a.pid


def test_a_removed_host_that_copies_its_folder(box):
    """It takes no part in its cluster any more, and is the host all the same."""
    a, b = box.cluster(2)
    a.one("SELECT dust_remove(?)", b.id())
    wait_until("b knows", lambda: b.role() == "failed")
    b.py("import os; os.close(os.open(arg, os.O_RDONLY))", b.path + "-dust/host")

    def locked():
        with open(b.path + "-dust/host", "r+b") as f:
            try:
                fcntl.lockf(f, fcntl.LOCK_EX | fcntl.LOCK_NB)
            except OSError:
                return True
            return False
    wait_until("it has the lock again", locked)


def end_connections(w):
    """Those of an attached process with its host, while both live."""
    w.py("""
        import os, socket, stat
        for fd in map(int, os.listdir("/proc/self/fd")):
            try:
                if stat.S_ISSOCK(os.fstat(fd).st_mode):
                    with socket.socket(fileno=os.dup(fd)) as s:
                        if s.family == socket.AF_UNIX and s.type == socket.SOCK_STREAM:
                            s.shutdown(socket.SHUT_RDWR)
            except OSError:
                pass
        """)


def test_a_host_without_its_lock(box):
    """It has lost it for a moment, and a connection to it ends, too: it lives, and nobody takes over."""
    a = box.member("a").create()
    a.sql("CREATE TABLE t(x)")
    w = attach(box, a, "w")
    w.sql("INSERT INTO t VALUES(1)")
    a.py("""
        import threading, time
        def read():
            while True:
                open(arg).close()
                time.sleep(0.001)
        threading.Thread(target=read, daemon=True).start()
        """, a.path + "-dust/host")
    end_connections(w)
    w.sql("INSERT INTO t VALUES(2)")
    assert status(w)["host_pid"] == a.pid
    assert w.one("SELECT count(*) FROM t") == a.one("SELECT count(*) FROM t") == 2


def test_a_host_without_its_lock_and_its_address(box):
    """One that takes no part in its cluster any more does not look after its lock, and its address is free. It hosts the member
    all the same, as long as it lives."""
    a, b, c = three(box)
    a.sql("SELECT dust_remove(?)", c.id())
    c.sql("PRAGMA dust_consistency = stale")
    wait_until("it knows", lambda: "was removed" in str(c.status().get("failure")))
    c.py("open(arg).close()", c.path + "-dust/host")
    w = attach(box, c, "w")
    w.sql("PRAGMA dust_consistency = stale")
    assert status(w)["host_pid"] == c.pid
    for m in (w, c):
        assert m.one("SELECT count(*) FROM counter") == 3


def test_connection_ends_while_reading(box):
    """The host frees what was kept for the process: it gets an error, no mixture, and harms nobody who has its place now."""
    a = box.member("a").create()
    a.sql("CREATE TABLE t(id INTEGER PRIMARY KEY, x, pad)")
    a.sql("""WITH RECURSIVE n(i) AS (VALUES(1) UNION ALL SELECT i + 1 FROM n WHERE i < 2000)
        INSERT INTO t SELECT i, 0, zeroblob(500) FROM n""")
    w = attach(box, a, "w")
    w.sql("PRAGMA cache_size = 2")
    held = a.one("SELECT dust_status('snapshots_held')")
    w.sql("BEGIN")
    assert w.sql("SELECT x, count(*) FROM t GROUP BY x") == [(0, 2000)]
    end_connections(w)
    wait_until("its snapshot is freed", lambda: a.one("SELECT dust_status('snapshots_held')") == held)
    other = attach(box, a, "other")
    other.sql("PRAGMA cache_size = 2")
    other.sql("BEGIN")
    assert other.sql("SELECT x, count(*) FROM t GROUP BY x") == [(0, 2000)]
    a.sql("UPDATE t SET x = 1 WHERE id % 2")
    a.checkpoint()
    assert w.error("SELECT x, count(*) FROM t GROUP BY x").name == "SQLITE_BUSY_SNAPSHOT"
    w.sql("ROLLBACK")
    assert w.sql("SELECT x, count(*) FROM t GROUP BY x") == [(0, 1000), (1, 1000)]
    a.sql("UPDATE t SET x = 2")
    a.checkpoint()
    assert other.sql("SELECT x, count(*) FROM t GROUP BY x") == [(0, 2000)]


def test_a_newcomer_that_cannot_host(box):
    """It gets the lock while the host has lost it, and then not the member's address: the others find what they always did."""
    a = box.member("a").create()
    a.sql("CREATE TABLE t(x)")
    a.py("""
        import threading, time
        def read():
            for i in range(300):
                open(arg).close()
                time.sleep(0.01)
        threading.Thread(target=read, daemon=True).start()
        """, a.path + "-dust/host")
    new = box.worker("new")
    try:
        new.open(a.path)  # it tries a few times, and may find that the host has the lock again
    except SqlError as e:
        assert "in use" in e.text
    assert new.end() == 0
    time.sleep(5)
    w = attach(box, a, "w")
    w.sql("INSERT INTO t VALUES(1)")
    assert a.one("SELECT count(*) FROM t") == 1


def is_free(host):
    """The lock that says who hosts the member."""
    try:
        fcntl.lockf(host, fcntl.LOCK_EX | fcntl.LOCK_NB)
    except OSError:
        return False
    fcntl.lockf(host, fcntl.LOCK_UN)
    return True


def test_a_newcomer_after_a_host_that_was_killed(box):
    """The system frees the lock of a process that was killed before its address: that is no reason to refuse to start."""
    a = box.member("a").create()
    a.kill9()
    w = Worker(box, "w")
    with socket.socket() as s, open(a.path + "-dust/host", "r+") as host:
        s.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        s.bind(("127.0.0.1", int(a.address.split(":")[1])))
        s.listen()
        opening = w.start("open", conn="main", path=a.path, busy=30)
        wait_until("it has tried", lambda: not is_free(host), every=0.001)
        wait_until("it has let go", lambda: is_free(host), every=0.001)
    w.get(opening)
    w.sql("CREATE TABLE t(x)")


def test_turn_of_one_that_takes_over(box):
    """It commits what it began before; and the turn that it took for that is free at once."""
    a = box.member("a")
    a.open("file:%s?vfs=dust&bind=%s" % (a.path, a.address), uri=True)
    a.sql("CREATE TABLE t(x)")
    w = attach(box, a, "w")
    w.open(a.path, conn="two", timeout=5)
    w.sql("SELECT * FROM t")
    w.sql("SELECT * FROM t", conn="two")
    for i in range(2):
        w.sql("BEGIN")
        w.sql("SELECT * FROM t")
        if i == 0:
            a.kill9()
        wait_until("it hosts", lambda: dict(w.sql("SELECT name, value FROM dust_status", conn="two"))["host_pid"] == w.pid, 60)
        w.sql("INSERT INTO t VALUES(1)")
        w.sql("COMMIT")
        assert dict(w.sql("SELECT name, value FROM dust_status", conn="two"))["turn_held"] == 0
        w.sql("INSERT INTO t VALUES(2)", conn="two")
    assert w.one("SELECT count(*) FROM t") == 4


def test_what_a_host_has_left_on_disk(box):
    """Its page store, which others have mapped still, takes up no space any more when nobody is to read there."""
    a = box.member("a").create()
    a.sql("CREATE TABLE t(x)")
    w, idle = attach(box, a, "w"), attach(box, a, "idle")
    idle.sql("SELECT * FROM t")
    reader = hold_up_checkpoint(a)
    a.sql("INSERT INTO t VALUES(zeroblob(20000000))")
    reader.close()
    idle.freeze()
    a.kill9()
    wait_until("it hosts", lambda: status(w)["host_pid"] == w.pid)
    fds = "/proc/%d/fd/" % idle.pid
    pages = next(x for x in os.listdir(fds) if os.readlink(fds + x).endswith("/pages (deleted)"))
    wait_until("the space is free", lambda: os.stat(fds + pages).st_blocks * 512 < 2 << 20)


@contextlib.contextmanager
def held_up(path):
    """Whoever opens the file meanwhile waits. Gives a function that says whether somebody does."""
    fd = os.open(path, os.O_RDWR)
    fcntl.fcntl(fd, fcntl.F_SETSIG, signal.SIGURG)  # ignored by default, whereas SIGIO would end this process
    fcntl.fcntl(fd, fcntl.F_SETLEASE, fcntl.F_WRLCK)
    try:
        yield lambda: fcntl.fcntl(fd, fcntl.F_GETLEASE) != fcntl.F_WRLCK
    finally:
        os.close(fd)


def test_turn_given_up_while_it_takes_over(box):
    """What began under the host before is rolled back while this process is still reading the log: nobody waits for the turn
    that was kept for it."""
    a = box.member("a").create()
    a.sql("CREATE TABLE t(x)")
    w = attach(box, a, "w")
    w.open(a.path, conn="two", timeout=10)
    w.sql("BEGIN IMMEDIATE")
    w.freeze()
    a.kill9()
    with held_up(a.path + "-dust/raft/log-1"):
        w.thaw()
        w.sql("ROLLBACK")
    w.sql("INSERT INTO t VALUES(1)", conn="two")


def test_a_takeover_that_is_tried_again(box):
    """The member is up in this process when the old page store cannot be opened, and is taken down again: nothing asks it any
    more. What is freed is overwritten here, so that whoever does so fails."""
    a = box.member("a").create()
    a.sql("CREATE TABLE t(x)")
    w = Worker(box, "w", env={"MALLOC_PERTURB_": "64"})  # a mutex of such bytes cannot be locked
    w.open(a.path)
    w.sql("BEGIN IMMEDIATE")
    w.sql("INSERT INTO t VALUES(1)")
    w.freeze()
    a.kill9()
    pages = a.path + "-dust/pages"
    with held_up(a.path + "-dust/raft/log-1") as is_waited_for:
        w.thaw()
        wait_until("it reads the log", is_waited_for)
        os.rename(pages, pages + "-old")
        os.symlink(pages + "-old", pages)
    with open(a.path + "-dust/host", "r+") as host:
        wait_until("it has let go", lambda: is_free(host), every=0.001)
    os.rename(pages + "-old", pages)
    w.sql("COMMIT")
    assert w.sql("SELECT x FROM t") == [(1,)]
    assert status(w)["host_pid"] == w.pid


def test_turn_that_nobody_waited_for(box):
    """Without the hook, who is told that the database is locked keeps a place in the queue for a moment, to come back. If the host
    ends when the turn has got there, the next one does not keep it for a program that has given up."""
    a = box.member("a").create()
    a.sql("CREATE TABLE t(x)")
    w = attach(box, a, "w")
    w.open(a.path, conn="gives up", timeout=0, trace=True)
    w.sql("SELECT * FROM t", conn="gives up")
    a.sql("BEGIN IMMEDIATE")
    assert w.error("INSERT INTO t VALUES(1)", conn="gives up").name == "SQLITE_BUSY"
    a.sql("COMMIT")
    a.kill9()
    w.open(a.path, conn="two", timeout=10)
    w.sql("INSERT INTO t VALUES(2)", conn="two")


def test_one_that_was_here_while_another_began(box):
    """Two programs open the file at once. The second finds the first one's lock, and waits; that one ends before it can be
    attached to: what it has noted about the member, the number of its start above all, counts for the second."""
    a, b = box.cluster(2)
    a.sql("CREATE TABLE t(x)")
    member = a.path + "-dust/member"
    a.kill9()
    with open(member) as f:
        before = f.read()
    a.restart()
    a.sql("INSERT INTO t VALUES(1)")
    a.kill9()
    shutil.copy(member, member + ".first")
    with open(member, "w") as f:
        f.write(before)
    with open(a.path + "-dust/host", "r+") as host:
        fcntl.lockf(host, fcntl.LOCK_EX)
        w = Worker(box, "w")
        opening = w.start("open", conn="main", path=a.path, busy=30)
        fds = "/proc/%d/fd/" % w.pid
        wait_until("it has looked who the member is",
                   lambda: os.path.realpath(host.name) in [os.path.realpath(fds + n) for n in os.listdir(fds)])
        os.rename(member + ".first", member)
    w.get(opening)
    w.sql("INSERT INTO t VALUES(2)")
    wait_until("b has it", lambda: b.one("SELECT count(*) FROM t") == 2)
    assert status(w).get("failure") is None


def test_a_host_that_ends(box):
    """It ends by itself: the others wait for the next one, and hear of no error."""
    a, b, c = three(box)
    w = attach(box, a, "w")
    arg = {"threads": 4, "n": 0, "stop": box.path("stop"), "id": 0, "path": a.path}
    job = w.start("py", conn="job", code=COUNT, arg=arg)
    wait_until("it writes", lambda: b.one("SELECT n FROM counter WHERE id = 0") > 20, 60)
    assert a.end() == 0
    n = b.one("SELECT n FROM counter WHERE id = 0")
    wait_until("it goes on", lambda: b.one("SELECT n FROM counter WHERE id = 0") > n + 20, 60)
    with open(arg["stop"], "w"):
        pass
    r = w.get(job, 60)
    assert r["errors"] == []
    box.same_files(b, c, writer=w)
    assert c.one("SELECT n FROM counter WHERE id = 0") == r["done"]


def test_hosts_that_end_one_after_the_other(box):
    """As when a server is started again: a transaction that is being made meanwhile comes to its end."""
    a = box.member("a")
    a.open("file:%s?vfs=dust&bind=%s" % (a.path, a.address), uri=True)
    a.sql("CREATE TABLE t(x)")
    a.sql("INSERT INTO t VALUES(zeroblob(100000))")
    second, w = attach(box, a, "second"), attach(box, a, "w")
    w.sql("BEGIN IMMEDIATE")
    w.sql("INSERT INTO t VALUES('w')")
    w.freeze()  # so that it is not the next host
    assert a.end() == 0
    wait_until("the second one hosts", lambda: status(second)["host_pid"] == second.pid, 60)
    w.thaw()
    ending = threading.Thread(target=second.end)
    ending.start()
    time.sleep(0.2)
    assert w.one("SELECT sum(length(x)) FROM t") == 100001
    w.sql("COMMIT")
    ending.join()
    assert w.one("SELECT count(*) FROM t") == 2


def test_found_in_the_log(box):
    """The host ends before it hears that the cluster has agreed on a transaction, and others write on top of it. Who sends it
    again to the next host stands on the newest version then, with nothing left of what it had read before; and what it was
    reading meanwhile is not continued with newer pages."""
    b = box.member("b").create()
    b.sql("CREATE TABLE counter(id INTEGER PRIMARY KEY, n INTEGER)")
    b.sql("CREATE TABLE other(id INTEGER PRIMARY KEY, v)")
    b.sql("INSERT INTO counter VALUES(0, 0)")
    b.many("INSERT INTO other VALUES(?, ?)", [[i, "x" * 300] for i in range(500)])
    c = box.member("c").join(b)
    port = free_port()
    tap = Tap(port)
    h = box.member("h")
    h.open("file:%s?vfs=dust&bind=127.0.0.1:%d&advertise=%s&join=%s" % (h.path, port, tap.address, b.address), uri=True,
           timeout=30)
    box.settle(b, c, h)
    host, w = h, attach(box, h, "w")
    n = 0
    for reading in (False, True):
        assert value(w, "SELECT count(*) FROM other WHERE v IS NOT NULL") == 500
        if reading:  # on the connection that writes; it has not seen the end of it when the transaction is committed
            w.call("sql", conn="main", sql="PRAGMA cache_size = 5", params=[])
            w.call("py", conn="main", code=OPEN_SELECT)
        w.call("sql", conn="main", sql="BEGIN IMMEDIATE", params=[])
        w.call("sql", conn="main", sql="UPDATE counter SET n = n + 1", params=[])
        tap.through.clear()
        commit = w.start("sql", conn="main", sql="COMMIT", params=[])
        n += 1
        wait_until("it is agreed on", lambda: b.one("SELECT n FROM counter") == n, 60)
        for i in range(10):
            b.sql("UPDATE counter SET n = n + 1", timeout=30)
            b.sql("UPDATE other SET v = ?", "y%d" % i, timeout=30)
        n += 10
        host.kill9()
        tap.through.set()
        w.get(commit, 60)
        if reading:
            assert w.call("py", conn="main", code=GO_ON) == "SQLITE_BUSY_SNAPSHOT"
        assert value(w, "SELECT n FROM counter") == n
        assert value(w, "SELECT count(DISTINCT v) FROM other") == 1
        w.call("sql", conn="main", sql="UPDATE counter SET n = n + 1", params=[])
        n += 1
        assert b.one("SELECT n FROM counter") == n
        host, w = w, attach(box, h, "w2")
    tap.close()
    box.same_files(b, c)
    assert c.one("SELECT count(*) FROM other") == 500
    assert c.one("PRAGMA integrity_check") == "ok"


def test_one_that_stands_still(box):
    """A process stopped in the middle of its turn, and one that holds a snapshot, hold up nobody for long, and are named."""
    a = box.member("a")
    a.open("file:%s?vfs=dust&bind=%s" % (a.path, a.address), uri=True)
    a.sql("CREATE TABLE t(x)")
    w = attach(box, a, "w")
    w.call("sql", conn="main", sql="BEGIN IMMEDIATE", params=[])
    w.call("sql", conn="main", sql="INSERT INTO t VALUES('never')", params=[])
    w.freeze()
    s = a.status()
    assert "process %d (" % w.pid in s["attached_1"] and "holds the write lock" in s["attached_1"], s
    assert a.sql("SELECT * FROM t") == []
    w.kill9()  # its connections end, and with them its turn
    a.sql("INSERT INTO t VALUES('after')", timeout=20)
    assert "attached_1" not in a.status()
    assert a.sql("SELECT * FROM t") == [("after",)]


@pytest.mark.long
def test_host_that_stands_still(box):
    """Who asks it has its answer in time: that there is none."""
    a = box.member("a").create()
    a.sql("CREATE TABLE t(x)")
    w = attach(box, a, "w")
    w.open(a.path, conn="read", timeout=1)
    w.sql("PRAGMA dust_consistency = linearizable", conn="read")
    w.sql("SELECT * FROM t", conn="read")
    w.open(a.path, conn="wrote", timeout=1)
    w.sql("DELETE FROM t", conn="wrote")
    a.freeze()
    with pytest.raises(SqlError, match="SQLITE_BUSY"):
        w.sql("INSERT INTO t VALUES(2)", conn="wrote", timeout=25)
    with pytest.raises(SqlError) as e:  # as docs/sqlite-differences.md says
        w.sql("SELECT dust_status('connection_error')", conn="wrote", timeout=25)
    assert "is not responding" in e.value.text, e.value
    for _ in range(2):
        with pytest.raises(SqlError) as e:
            w.sql("SELECT * FROM t", conn="read", timeout=25)
        assert e.value.name == "SQLITE_BUSY", e.value
    with pytest.raises(SqlError) as e:
        w.sql("SELECT dust_status()", conn="read", timeout=25)
    assert "is not responding" in e.value.text, e.value
    assert w.sql("SELECT * FROM t") == []
    a.thaw()
    w.sql("INSERT INTO t VALUES(1)", conn="read", timeout=20)
    assert w.sql("SELECT * FROM t", conn="read") == [(1,)]


def test_turn_of_one_that_stands_still(box):
    """Stopped in the middle of its transaction, it loses the turn; and when it goes on, it is told."""
    a, b, c = three(box)
    w = attach(box, a, "w")
    w.call("sql", conn="main", sql="BEGIN IMMEDIATE", params=[])
    w.call("sql", conn="main", sql="UPDATE counter SET n = 100 WHERE id = 0", params=[])
    w.freeze()
    a.sql("UPDATE counter SET n = n + 1 WHERE id = 0", timeout=50)  # after the turn's 30 s
    b.sql("UPDATE counter SET n = n + 1 WHERE id = 0", timeout=10)
    w.thaw()
    with pytest.raises(SqlError) as e:
        w.call("sql", conn="main", sql="COMMIT", params=[])
    assert e.value.name == "SQLITE_BUSY_SNAPSHOT", e.value
    box.same_files(a, b, c)
    assert c.one("SELECT n FROM counter WHERE id = 0") == 2


@pytest.mark.parametrize("attached", [False, True])
def test_one_that_gives_up(box, attached):
    """A write that the hook does not tell of, could not begin, and is not tried again leaves no place in the queue."""
    a = box.member("a").create()
    a.sql("CREATE TABLE t(x)")
    w = attach(box, a, "w") if attached else a
    w.open(a.path, conn="blob", timeout=0)
    w.sql("INSERT INTO t VALUES(zeroblob(10))", conn="blob")
    w.open(a.path, conn="transaction", timeout=0, trace=True)
    w.sql("BEGIN", conn="transaction")
    w.sql("SELECT * FROM t", conn="transaction")
    a.sql("BEGIN IMMEDIATE")
    with pytest.raises(SqlError) as e:
        w.py("conn.blobopen('t', 'x', 1)", conn="blob")
    assert e.value.name == "SQLITE_BUSY"
    assert w.error("INSERT INTO t VALUES(1)", conn="transaction").name == "SQLITE_BUSY"
    for conn in ("blob", "transaction"):
        w.sql("SELECT dust_id()", conn=conn)  # what it has said to the host before is heard
    turns = "SELECT value FROM dust_metrics WHERE name = 'turn_count'"
    before = a.one(turns)
    a.sql("COMMIT")
    a.sql("INSERT INTO t VALUES(2)")
    assert a.one(turns) == before + 1


def test_update_or_insert(box):
    """A program that inserts what was not there to be updated asks for changes()."""
    a = box.member("a").create()
    a.sql("CREATE TABLE t(id, n)")
    a.sql("INSERT INTO t VALUES(1, 1)")
    w = box.worker("w")
    w.open(a.path)
    w.sql("UPDATE t SET n = 2 WHERE id = 1")
    w.sql("INSERT INTO t SELECT 1, 2 WHERE changes() = 0 AND NOT EXISTS (SELECT 1 FROM t WHERE id = 2)")
    assert a.sql("SELECT * FROM t") == [(1, 2)]


def test_a_turn_lost_before_it_was_used(box):
    """Without the hook, a place in the queue is kept for a moment only. Who comes back later begins anew, and does not take
    the place of the one that has the turn now."""
    a = box.member("a").create()
    a.sql("CREATE TABLE t(x)")
    a.open(a.path, conn="two")
    w = box.worker("w")
    w.open(a.path, trace=True)
    a.sql("BEGIN IMMEDIATE")
    insert = w.start("sql", conn="main", sql="INSERT INTO t VALUES('w')", params=[])
    wait_until("it waits", lambda: a.status()["turn_waiting"] == 1)
    w.freeze()
    a.sql("ROLLBACK")
    a.sql("BEGIN IMMEDIATE", conn="two")
    a.sql("INSERT INTO t VALUES('two')", conn="two")
    w.thaw()
    wait_until("it waits again", lambda: a.status()["turn_waiting"] == 1 or insert.done())
    a.sql("COMMIT", conn="two")
    w.get(insert)
    assert a.sql("SELECT x FROM t") == [("two",), ("w",)]


def test_a_snapshot_held_for_long(box):
    """By a process that stands still: it costs no more than the pages it holds, and those that have come since."""
    a = box.member("a").create()
    a.sql("CREATE TABLE t(id INTEGER PRIMARY KEY, x)")
    a.sql("WITH r(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM r WHERE i < 200) INSERT INTO t SELECT i, randomblob(3000) FROM r")
    w = attach(box, a, "w")
    w.call("sql", conn="main", sql="BEGIN", params=[])
    before = w.call("sql", conn="main", sql="SELECT sum(length(x)), total(unicode(x)) FROM t", params=[])
    w.freeze()
    frames = []
    for _ in range(4):
        a.py("""
            for i in range(arg):
                conn.execute("UPDATE t SET x = randomblob(3000) WHERE id = ?", (i * 37 % 200 + 1,))
            """, scaled(1500), timeout=200)
        frames.append(a.status()["frames"])
    s = a.status()
    assert "1 snapshots" in s["attached_1"] and str(w.pid) in s["attached_1"], s
    assert max(frames) <= 256 * 8, frames  # 200 rows on 200 pages: twice that, and what is not folded yet
    log = sum(os.path.getsize(os.path.join(a.path + "-dust/raft", x)) for x in os.listdir(a.path + "-dust/raft"))
    assert log < 64 << 20, log
    w.thaw()
    assert w.call("sql", conn="main", sql="SELECT sum(length(x)), total(unicode(x)) FROM t", params=[]) == before
    w.call("sql", conn="main", sql="COMMIT", params=[])


@pytest.mark.skipif(os.geteuid() != 0, reason="to be another user takes root")
@pytest.mark.other_users
def test_another_user(box):
    """Without rights on the files nothing can be read, mapped, or sent."""
    a = box.member("a").create()
    a.sql("CREATE TABLE t(x)")
    a.sql("INSERT INTO t VALUES('secret')")
    os.chmod(box.dir, 0o755)
    os.chmod(a.path, 0o600)
    wait_until("the data directory follows", lambda: os.stat(a.path + "-dust").st_mode & 0o777 == 0o700)
    code = """
import os, socket, sqlite3, sys
os.setgid(65534)
os.setuid(65534)
lib, path = sys.argv[1:]
for name in ("pages", "socket", "member", "sums", "host"):
    try:
        os.open(path + "-dust/" + name, os.O_RDONLY)
        print("could open", name)
    except PermissionError:
        pass
s = socket.socket(socket.AF_UNIX)
try:
    s.connect(path + "-dust/socket")
    print("could connect")
except PermissionError:
    pass
c = sqlite3.connect(":memory:")
c.enable_load_extension(True)
c.load_extension(lib)
for sql in ("SELECT * FROM t", "INSERT INTO t VALUES(1)"):
    try:
        c = sqlite3.connect(path, timeout=5, isolation_level=None)
        print(sql, c.execute(sql).fetchall())
    except sqlite3.Error as e:
        assert e.sqlite_errorname == "SQLITE_CANTOPEN", e
"""
    lib = box.path("libdust.so")
    shutil.copy(LIB, lib)
    os.chmod(lib, 0o755)
    p = subprocess.run([PYTHON, "-c", code, lib, a.path], capture_output=True, text=True, env=child_env(), cwd="/")
    assert p.returncode == 0 and p.stdout == "", p
    assert a.sql("SELECT * FROM t") == [("secret",)]
    os.chmod(a.path + "-dust", 0o755)  # and even if the folder is opened to all by mistake
    p = subprocess.run([PYTHON, "-c", code, lib, a.path], capture_output=True, text=True, env=child_env(), cwd="/")
    assert p.returncode == 0 and p.stdout == "", p
    assert a.sql("SELECT * FROM t") == [("secret",)]


def test_leaving(box):
    a, b, c = three(box)
    w = attach(box, a, "w")
    assert "left the cluster" in value(w, "SELECT dust_leave()")
    for sql in ("INSERT INTO counter VALUES(8, 8)", "SELECT count(*) FROM counter"):
        assert w.error(sql).name == "SQLITE_READONLY"
        assert "has left its cluster" in value(w, "SELECT dust_status('connection_error')")
    assert "not a member" in w.error("SELECT dust_role()").text
    w.open(a.path, conn="again")
    assert w.call("sql", conn="again", sql="SELECT count(*) FROM counter", params=[]) == [[3]]
    w.call("sql", conn="again", sql="INSERT INTO counter VALUES(9, 9)", params=[])
    assert not os.path.exists(a.path + "-dust")
    assert b.one("SELECT count(*) FROM counter") == 3


def test_reading_while_the_host_leaves(box):
    """The file is an ordinary one already, which is not said yet, since the host is just opening another member: what is
    written there is neither shown nor taken for damage."""
    a, other = box.member("a").create(), box.member("other").create()
    a.sql("CREATE TABLE t(x)")
    a.sql("WITH r(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM r WHERE i < 200) INSERT INTO t SELECT zeroblob(2000) FROM r")
    w = attach(box, a, "w")
    assert w.one("SELECT count(*) FROM t") == 200

    def opening():
        fds = "/proc/%d/fd/" % a.pid
        return [x for x in os.listdir(fds) if os.path.exists(fds + x) and os.readlink(fds + x) == other.path + "-dust/host"]

    def unmarked():
        with open(a.path, "rb") as f:
            return f.read(19)[18] != 3 and not os.path.exists(a.path + "-journal")

    other.freeze()
    opened = a.start("open", conn="other", path=other.path)
    wait_until("it is being opened", opening)
    left = a.start("sql", conn="main", sql="SELECT dust_leave()")
    wait_until("the file is an ordinary one", unmarked)
    assert w.open_error(a.path, timeout=0).name == "SQLITE_BUSY_SNAPSHOT"
    plain(a.path, "UPDATE t SET x = 1")
    w.sql("PRAGMA shrink_memory")  # what is cached is as it was
    w.sql("PRAGMA busy_timeout = 0")
    assert w.error("SELECT sum(length(x)) FROM t").name == "SQLITE_BUSY_SNAPSHOT"
    assert "has left its cluster" in w.one("SELECT dust_status('connection_error')")
    other.thaw()
    a.get(left)
    a.get(opened)
    w.open(a.path, conn="again")
    assert w.one("SELECT sum(x) FROM t", conn="again") == 200


def test_left_and_started_anew_beside_an_old_connection(box):
    """It knows the lock of a folder that is gone: when the host ends, the member that has taken the name is not its."""
    a = box.member("a").create()
    w = attach(box, a, "w")
    a.one("SELECT dust_leave()")
    a.open(a.path, conn="anew")
    a.sql("SELECT dust_start(?)", a.address, conn="anew")
    a.sql("CREATE TABLE t(x)", conn="anew")
    threads = w.threads()
    a.kill9()
    wait_until("nobody waits to take over", lambda: w.threads() < threads)
    a.restart()
    a.sql("INSERT INTO t VALUES(1)")
    w.open(a.path, conn="anew")
    assert w.one("SELECT count(*) FROM t", conn="anew") == 1


def test_replaced_beside_an_old_connection(box):
    """Files and folder are moved aside, as errors say, while another process is attached."""
    a = box.member("a").create()
    a.sql("CREATE TABLE t(x)")
    a.sql("INSERT INTO t VALUES('old')")
    w = attach(box, a, "w")
    assert w.one("SELECT x FROM t") == "old"
    threads = w.threads()
    for end in ("", "-dust"):
        os.rename(a.path + end, box.path("aside.db" + end))
    a.kill9()
    wait_until("nobody waits to take over", lambda: w.threads() < threads)
    assert w.error("SELECT x FROM t").name == "SQLITE_READONLY"
    assert "open it again" in w.one("SELECT dust_status('connection_error')")
    a.restart(open_=False)
    a.open(a.path)
    a.sql("CREATE TABLE t(x)")
    a.sql("INSERT INTO t VALUES('new')")
    w.open(a.path, conn="plain")
    assert w.one("SELECT x FROM t", conn="plain") == "new"
    w.close("plain")
    a.sql("SELECT dust_start(?)", a.address)
    w.open(a.path, conn="again")
    assert w.one("SELECT x FROM t", conn="again") == "new"
    assert w.error("SELECT x FROM t").name == "SQLITE_READONLY"


def test_a_child_that_has_the_hosts_socket(box):
    """It was forked while that was being made: it accepts connections, and knows nothing of it."""
    a = box.member("a").create()
    a.sql("CREATE TABLE t(x)")
    w = attach(box, a, "w")
    child = a.py("""
        import os, socket, subprocess
        def listens(fd):
            try:
                s = socket.socket(fileno=os.dup(fd))
            except OSError:
                return False
            with s:
                return s.family == socket.AF_UNIX and s.getsockopt(socket.SOL_SOCKET, socket.SO_ACCEPTCONN) == 1
        fds = [int(fd) for fd in os.listdir('/proc/self/fd') if os.path.exists('/proc/self/fd/' + fd)]
        result = subprocess.Popen(['sleep', '1000'], pass_fds=[fd for fd in fds if listens(fd)]).pid
        """)
    try:
        a.kill9()
        w.sql("INSERT INTO t VALUES(1)")
        assert status(w)["host_pid"] == w.pid
    finally:
        os.kill(child, signal.SIGKILL)


def test_removed(box):
    """Writers are told so, here as with the host, and why."""
    a, b, c = three(box)
    w = attach(box, c, "w")
    for m in (c, w):
        assert m.one("SELECT count(*) FROM counter") == 3
    a.sql("SELECT dust_remove(?)", c.id())
    wait_until("c knows", lambda: c.role() == "failed")
    for m in (c, w):
        assert m.error("INSERT INTO counter VALUES(8, 8)").name == "SQLITE_READONLY"
        assert "no longer takes part" in m.one("SELECT dust_status('connection_error')")
        assert "was removed from its cluster" in m.one("SELECT dust_status('failure')")
        m.sql("PRAGMA dust_consistency = stale")
        assert m.one("SELECT count(*) FROM counter") == 3


def test_a_page_without_a_checksum_is_not_read_after_its_host_has_died(box):
    """A later host may have written it, and have died too. Its checkpoint is rolled back page 1 first."""
    a = box.member("a").create()
    a.sql("CREATE TABLE filler AS SELECT zeroblob(3000000)")  # the reader keeps the checksums around page 1
    a.script("CREATE TABLE t AS SELECT 'of the snapshot' AS x; SELECT dust_checkpoint()")
    w = attach(box, a, "w")
    w.sql("BEGIN")
    w.sql("PRAGMA user_version")
    w.freeze()
    a.kill9()
    w.thaw()
    w.open(a.path, conn="other")
    wait_until("it is the host", lambda: w.one("SELECT dust_status('host_pid')", conn="other") == w.pid)
    with open(a.path + "-dust/sums", "r+b") as sums, open(a.path, "r+b") as file:
        sums.write(bytes(os.path.getsize(sums.name)))
        file.seek(file.read().index(b"of the snapshot"))
        file.write(b"of a later host")
    assert w.error("SELECT x FROM t").name == "SQLITE_BUSY_SNAPSHOT"


def test_many_come_and_go(box):
    """Short-lived programs on a member that a long-lived one hosts."""
    a = box.member("a")
    a.create()
    a.sql("CREATE TABLE t(x)")
    for i in range(scaled(15)):
        p = subprocess.run(["sqlite3", a.path, ".load " + LIB, ".timeout 10000", "INSERT INTO t VALUES(%d);" % i,
                            "SELECT count(*) FROM t;"], capture_output=True, text=True, env=child_env(), timeout=60 * SLOW)
        assert p.stdout.split()[-1] == str(i + 1) and p.stderr == "", p
    assert a.one("SELECT count(*) FROM t") == scaled(15)
    wait_until("the last one is gone", lambda: "attached_1" not in a.status())
    held = a.status()["snapshots_held"]
    assert held <= 2, held


def test_shells_that_take_over_from_each_other(box):
    """Each may host the member for a moment, and end while others write."""
    a = box.member("a").create()
    a.sql("CREATE TABLE t(x)")
    assert a.end() == 0
    n, said = scaled(25), []

    def run():
        for i in range(n):
            p = subprocess.run(["sqlite3", a.path, ".load " + LIB, ".timeout 60000", "INSERT INTO t VALUES(%d)" % i],
                               capture_output=True, text=True, env=child_env(), timeout=100 * SLOW)
            said.append(p.stderr)

    threads = [threading.Thread(target=run) for _ in range(3)]
    for t in threads:
        t.start()
    for t in threads:
        t.join()
    assert set(said) == {""}
    assert a.restart().one("SELECT count(*) FROM t") == 3 * n
