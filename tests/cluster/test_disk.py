"""A full disk, of one member, of the leader, of all: writers get a clear error or a pause, reads go on, space is all it
takes to go on, and nothing is lost."""
import itertools
import os
import socket
import struct
import time

import pytest

from cluster import LIB, SLOW, SqlError, hold_up_checkpoint, plain, wait_until

NAMES = ("SQLITE_FULL", "SQLITE_BUSY", "SQLITE_BUSY_SNAPSHOT", "SQLITE_IOERR", "SQLITE_IOERR_COMMIT_ATOMIC")


number = itertools.count()


def insert(m, acked, n, size=200000):
    """Rows until one fails: its error, or None after n of them. One of unknown outcome may be there later, so that each try
    has a name of its own."""
    for _ in range(n):
        who = "%s%d" % (m.name, next(number))
        try:
            m.sql("INSERT INTO t(who, x) VALUES(?, randomblob(?))", who, size, timeout=60)
        except SqlError as e:
            assert e.name in NAMES, e
            return e
        acked.append(who)
    return None


def goes_on(m, acked, within=40):
    wait_until("%s writes again" % m.name, lambda: insert(m, acked, 1, 100) is None, within, every=0.2)


def check(acked, *members):
    for m in members:
        rows = [r[0] for r in m.sql("SELECT who FROM t", timeout=60)]
        assert len(rows) == len(set(rows))
        assert set(acked) <= set(rows)
        assert m.one("PRAGMA integrity_check", timeout=60) == "ok"


def create(m):
    m.create()
    m.sql("CREATE TABLE t(id INTEGER PRIMARY KEY, who TEXT, x)")


def test_the_only_member(box, small_disk):
    disk = small_disk("disk", 110, 40)
    m = box.member("a", path=os.path.join(disk, "a.db"))
    create(m)
    acked = []
    e = insert(m, acked, 2000)
    assert e is not None
    assert m.alive()
    assert m.one("SELECT count(*) FROM t") >= len(acked)  # reads go on
    again = insert(m, acked, 3)
    if again is not None:
        assert again.name != "SQLITE_OK"
    status = m.status()
    assert "full" in " ".join(str(v) for v in status.values()).lower() or "space" in " ".join(
        str(v) for v in status.values()).lower(), status
    os.unlink(os.path.join(disk, "filler"))
    goes_on(m, acked)
    check(acked, m)
    m.kill9()
    m.restart()
    check(acked, m)


@pytest.mark.sanitize
@pytest.mark.parametrize("who", ["follower", "leader"])
def test_one_of_three(box, small_disk, who):
    disk = small_disk("disk", 110, 40)
    paths = {"leader": "a", "follower": "c"}
    a, b, c = [box.member(n, path=os.path.join(disk, n + ".db") if paths[who] == n else None) for n in "abc"]
    create(a)
    b.join(a)
    c.join(a)
    box.settle(a, b, c)
    bad, good = (a, [b, c]) if who == "leader" else (c, [a, b])
    acked = []
    # The others go on all the while.
    end = time.monotonic() + 90 * SLOW
    while bad.one("SELECT dust_role()") != "recovering":
        e = insert(good[0], acked, 1)
        assert e is None or e.name in NAMES, e
        assert time.monotonic() < end, "the disk does not get full"
    goes_on(good[1], acked)
    bad.sql("PRAGMA dust_consistency = stale")
    assert bad.one("SELECT count(*) FROM t") > 0  # reads go on
    bad.open(bad.path, conn="short", timeout=0.5)
    bad.sql("PRAGMA dust_consistency = stale", conn="short")
    e = bad.error("INSERT INTO t(who) VALUES('never')", conn="short", timeout=60)
    assert e.name == "SQLITE_FULL", e
    os.unlink(os.path.join(disk, "filler"))
    goes_on(bad, acked, 60)
    bad.sql("PRAGMA dust_consistency = local")
    head = box.settle(a, b, c)
    check(acked, a, b, c)
    assert head
    assert a.one("SELECT count(*) FROM t WHERE who = 'never'") == 0


def test_space_again_and_nobody_else_is_up(box, small_disk):
    """Then it is for them that a writer waits."""
    disk = small_disk("disk", 110, 40)
    a, b = box.cluster(2)
    c = box.member("c", path=os.path.join(disk, "c.db")).join(a)
    a.sql("CREATE TABLE t(id INTEGER PRIMARY KEY, who TEXT, x)")
    box.settle(a, b, c)
    while c.one("SELECT dust_role()") != "recovering":
        insert(a, [], 1)
    c.open(c.path, conn="short", timeout=0.5)
    c.sql("PRAGMA dust_consistency = stale", conn="short")
    write = lambda: c.error("INSERT INTO t(who) VALUES('never')", conn="short", timeout=60).name
    assert write() == "SQLITE_FULL"
    a.kill9()
    b.kill9()
    os.unlink(os.path.join(disk, "filler"))
    wait_until("it lacks only the others", lambda: write() == "SQLITE_BUSY", 60)


def fill(disk):
    """Whatever is free still."""
    with pytest.raises(OSError), open(os.path.join(disk, "rest"), "wb", buffering=0) as f:
        while True:
            f.write(bytes(4096))


def test_killed_on_a_full_disk(box, small_disk):
    """What the dead process had left of its page store is space enough to begin again."""
    disk = small_disk("disk", 110, 40)
    a = box.member("a", path=os.path.join(disk, "a.db"))
    create(a)
    acked = []
    assert insert(a, acked, 2000) is not None
    a.kill9()
    fill(disk)
    a.restart()
    a.sql("PRAGMA dust_consistency = stale")
    assert a.one("SELECT count(*) FROM t") <= len(acked) + 1  # it reads, and invents no row
    os.unlink(os.path.join(disk, "filler"))
    goes_on(a, acked)
    a.sql("PRAGMA dust_consistency = local")
    check(acked, a)


def test_killed_on_a_full_disk_while_another_is_attached(box, small_disk):
    """It has the page store of the dead one mapped, and gives up its space for that of its own."""
    disk = small_disk("disk", 110, 40)
    a = box.member("a", path=os.path.join(disk, "a.db"))
    create(a)
    w = box.worker("w")
    w.open(a.path)
    acked = []
    assert insert(a, acked, 2000) is not None
    r = box.worker("r")
    r.open(a.path)
    r.sql("PRAGMA cache_size = 1")
    r.sql("BEGIN")
    n = r.one("SELECT count(*) FROM t WHERE id < 3") and r.one("SELECT max(id) FROM t")
    a.kill9()
    fill(disk)
    w.sql("PRAGMA dust_consistency = stale")
    wait_until("one of them hosts", lambda: w.one("SELECT value FROM dust_status WHERE name = 'host_pid'") in (w.pid, r.pid))
    try:  # what it reads may be gone; but nothing else may be shown for it
        assert r.one("SELECT count(*) FROM (SELECT length(x) FROM t)") == n
    except SqlError as e:
        assert e.name in ("SQLITE_BUSY_SNAPSHOT", "SQLITE_IOERR"), e
    assert r.end() == 0
    wait_until("it hosts", lambda: w.one("SELECT value FROM dust_status WHERE name = 'host_pid'") == w.pid)
    assert w.one("SELECT count(*) FROM t") <= len(acked) + 1  # it reads, and invents no row
    os.unlink(os.path.join(disk, "filler"))
    goes_on(w, acked)
    w.sql("PRAGMA dust_consistency = local")
    check(acked, w)


def test_join_without_space_for_a_log(box, small_disk):
    """It is an error in time, and nothing is left behind."""
    a = box.member("a")
    create(a)
    disk = small_disk("disk", 5, 2)
    b = box.member("b", path=os.path.join(disk, "b.db"))
    e = b.open_error("file:%s?vfs=dust&timeout=500&bind=%s&join=%s" % (b.path, b.address, a.address), uri=True, wait=30)
    assert "added as member" in e.text and "log" in e.text, e
    assert not os.path.exists(b.path + "-dust")


def test_all_of_them(box, small_disk):
    disk = small_disk("disk", 330, 120)
    members = [box.member(n, path=os.path.join(disk, n + ".db")) for n in "abc"]
    create(members[0])
    for m in members[1:]:
        m.join(members[0])
    box.settle(*members)
    acked = []
    e = None
    for i in range(3000):
        e = insert(members[i % 3], acked, 1)
        if e is not None:
            break
    assert e is not None
    for m in members:
        assert m.alive()
        m.sql("PRAGMA dust_consistency = stale")
        assert m.one("SELECT count(*) FROM t") > 0
    os.unlink(os.path.join(disk, "filler"))
    for m in members:
        goes_on(m, acked, 60)
        m.sql("PRAGMA dust_consistency = local")
    box.settle(*members)
    check(acked, *members)


def test_in_the_middle_of_a_large_transaction(box, small_disk):
    """The follower has had some of its parts when there is no space for the rest."""
    disk = small_disk("disk", 400, 300)
    a, b, c = [box.member(n, path=os.path.join(disk, n + ".db") if n == "c" else None) for n in "abc"]
    create(a)
    b.join(a)
    c.join(a)
    box.settle(a, b, c)
    c.sql("PRAGMA dust_consistency = stale")
    n = 0
    while c.one("SELECT count(*) FROM dust_status WHERE name = 'last_error'") == 0:
        assert n < 6, "the disk does not get full"
        a.py("""
            conn.execute('BEGIN IMMEDIATE')
            for i in range(20):
                conn.execute("INSERT INTO t(who, x) VALUES('n' || ?, randomblob(1000000))", (arg * 20 + i,))
            conn.execute('COMMIT')
            """, n, timeout=60)
        n += 1
    assert c.one("SELECT count(*) FROM t") % 20 == 0
    os.unlink(os.path.join(disk, "filler"))
    c.sql("PRAGMA dust_consistency = local")
    a.sql("INSERT INTO t(who) VALUES('last')")
    box.same_files(a, b, c)
    assert c.one("SELECT count(*) FROM t") == 20 * n + 1


def test_removed_while_its_disk_is_full(box, small_disk):
    """It is told when it is back; and its disk being well again does not make it a member again, whose reads count."""
    disk = small_disk("disk", 110, 40)
    a, b, c = [box.member(n, path=os.path.join(disk, "c.db") if n == "c" else None) for n in "abc"]
    create(a)
    b.join(a)
    c.join(a)
    box.settle(a, b, c)
    acked = []
    end = time.monotonic() + 90 * SLOW
    while c.one("SELECT dust_role()") != "recovering":
        e = insert(a, acked, 1)
        assert e is None or e.name in NAMES, e
        assert time.monotonic() < end, "the disk does not get full"
    c.sql("PRAGMA dust_consistency = stale")
    a.one("SELECT dust_remove(?)", c.id(), timeout=60)
    assert insert(a, acked, 3, 100) is None
    os.unlink(os.path.join(disk, "filler"))
    wait_until("c is told", lambda: "was removed" in str(c.status().get("failure")), 60)
    c.open("file:%s?consistency=linearizable" % c.path, conn="linearizable", uri=True, timeout=1)
    for _ in range(20):
        e = c.error("SELECT count(*) FROM t", conn="linearizable", timeout=60)
        assert e.name != "SQLITE_BUSY", e
        assert "was removed" in c.status()["failure"]
        time.sleep(0.1)
    e = c.error("INSERT INTO t(who) VALUES('never')", timeout=60)
    assert e.name == "SQLITE_READONLY", e
    check(acked, a, b)


PRELOAD = os.path.join(os.path.dirname(LIB), "tests", "libfaults_preload.so")


def listens(m):
    with socket.socket() as s:
        return s.connect_ex(("127.0.0.1", int(m.address.split(":")[1]))) == 0


@pytest.mark.parametrize("disk,cause", [(1, "No space left on device"), (2, "Input/output error")])
def test_a_journal_that_cannot_be_created_is_reported_with_the_real_cause(box, disk, cause):
    control = box.path("control")
    with open(control, "wb") as f:
        f.write(bytes(4096))
    preload = [x for x in (os.environ.get("DUST_PRELOAD"), PRELOAD) if x]
    a = box.member("a", env={"LD_PRELOAD": ":".join(preload), "FAULTS_DIR": box.path("a.db-journal"),
                             "FAULTS_CONTROL": control}).create()
    with open(control, "r+b") as f:
        f.write(struct.pack("<i", disk))
    a.sql("CREATE TABLE t(x)")
    with pytest.raises(SqlError, match="cannot create .*a.db-journal: " + cause):
        a.sql("SELECT dust_checkpoint()")


def test_begun_anew_while_its_first_pages_are_put_into_the_file(box):
    """What the file is at is known to the next instance, and noted still when the member is killed then."""
    control = box.path("control")

    def slow(ms):
        with open(control, "r+b" if os.path.exists(control) else "wb") as f:
            f.write(struct.pack("<iiqii", 0, 0, 0, 0, ms).ljust(4096, b"\0"))

    slow(3000)  # the journal is removed last
    a = box.member("a").create()
    a.sql("CREATE TABLE t(x)")
    a.sql("INSERT INTO t VALUES(randomblob(100000))")
    preload = [x for x in (os.environ.get("DUST_PRELOAD"), PRELOAD) if x]
    b = box.member("b", env={"LD_PRELOAD": ":".join(preload), "FAULTS_DIR": box.path("b.db"), "FAULTS_CONTROL": control})
    b.open(b.path)
    b.start("sql", sql="SELECT dust_join(?, ?)", params=[b.address, a.address])
    wait_until("the pages are in the file", lambda: os.path.exists(b.path + "-journal") and os.path.getsize(b.path) > 100000)
    folder = b.path + "-dust/raft"
    os.rename(folder, folder + ".away")
    wait_until("it has noticed", lambda: not listens(b))
    a.freeze()
    slow(0)
    with open(folder + ".away/term", "rb") as f:
        before = f.read()
    os.rename(folder + ".away", folder)

    def begun():
        with open(folder + "/term", "rb") as f:
            return f.read() != before

    wait_until("its log is open again", begun)
    b.kill9()
    a.thaw()
    b.restart()
    assert b.one("SELECT length(x) FROM t") == 100000
    box.same_files(a, b)


@pytest.mark.long
def test_removed_while_it_was_down(box, small_disk):
    """What it had acknowledged needs space to be put into effect. Until there is some it does not go back behind that."""
    disk = small_disk("disk", 64, 1)
    a, b = box.cluster(2)
    c = box.member("c", path=os.path.join(disk, "c.db")).join(a)
    a.sql("CREATE TABLE t(x)")
    box.settle(a, b, c)
    reader = hold_up_checkpoint(c)
    for _ in range(100):
        c.sql("INSERT INTO t VALUES(randomblob(30000))")
    number = c.id()
    c.kill9()
    reader.close()
    a.one("SELECT dust_remove(?)", number)
    os.unlink(c.path + "-dust/pages")  # it is made anew, and is to have less space
    st = os.statvfs(disk)
    with open(os.path.join(disk, "more"), "wb") as f:
        os.posix_fallocate(f.fileno(), 0, st.f_bavail * st.f_frsize - 1500000)
    c.restart()
    wait_until("the disk is full", lambda: "space" in str(c.one("SELECT dust_status('failure')")))
    assert c.error("SELECT count(*) FROM t").name == "SQLITE_BUSY"
    os.unlink(os.path.join(disk, "more"))
    wait_until("it knows", lambda: c.role() == "failed")
    c.sql("PRAGMA dust_consistency = stale")
    assert c.one("SELECT count(*) FROM t") == 100


def test_removed_while_its_log_is_being_written(box):
    """What it acknowledges is in its own log by then: it loses nothing of that if it is killed at once."""
    control = box.path("control")

    def slow(ms):
        with open(control, "r+b") as f:  # it is mapped
            f.write(struct.pack("<iiqiii", 0, 0, 0, 0, 0, ms))

    with open(control, "wb") as f:
        f.write(bytes(4096))
    preload = [x for x in (os.environ.get("DUST_PRELOAD"), PRELOAD) if x]
    a, b = box.cluster(2)
    a.sql("CREATE TABLE t(x)")
    c = box.member("c", env={"LD_PRELOAD": ":".join(preload), "FAULTS_DIR": box.path("c.db-dust"), "FAULTS_CONTROL": control})
    c.join(a)
    box.settle(a, b, c)
    number = c.id()
    slow(200)
    for i in range(3):  # a log that is slow is not written by the thread that hears from others
        c.sql("INSERT INTO t VALUES('before')")
    slow(8000)
    writing = c.start("sql", conn="main", sql="INSERT INTO t VALUES('mine')", params=[])
    wait_until("the others have it", lambda: a.one("SELECT count(*) FROM t") == 4)
    a.one("SELECT dust_remove(?)", number)
    c.get(writing)
    c.kill9()
    slow(0)
    c.restart()
    c.one("SELECT dust_leave()")
    assert plain(c.path, "SELECT count(*) FROM t WHERE x = 'mine'") == [(1,)]
