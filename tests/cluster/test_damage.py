"""A byte flipped underneath: found out, named, never served, repaired from another member."""
import os
import sqlite3
import time

import pytest

from cluster import SLOW, SqlError, different, free_port, hold_up_checkpoint, plain, scaled, wait_until
from tap import Tap

ROWS = 400


def cluster(box, n, env=None):
    members = box.cluster(n, env=env) if n > 1 else [box.member("a", env=env).create()]
    a = members[0]
    a.sql("CREATE TABLE t(id INTEGER PRIMARY KEY, v TEXT)")
    a.sql("CREATE TABLE other(x)")
    a.sql("INSERT INTO other VALUES('untouched')")
    a.many("INSERT INTO t VALUES(?, ?)", [[i, "row %06d " % i + "x" * 100] for i in range(ROWS)])
    box.same_files(*members)
    return members


def flip(path, text):
    """Flip one bit of the byte behind this text. The number of its page."""
    fd = os.open(path, os.O_RDWR)
    try:
        data = os.pread(fd, os.fstat(fd).st_size, 0)
        at = data.index(text) + len(text) + 3
        os.pwrite(fd, bytes([data[at] ^ 0x20]), at)
        return at // 4096 + 1
    finally:
        os.close(fd)


def right(rows):
    return rows == [(i, "row %06d " % i + "x" * 100) for i in range(ROWS)]


def read(m, conn, table="t"):
    """All rows, by a connection of its own; None if it is an error (and then it is the one to be)."""
    m.open(m.path, conn=conn, timeout=20)
    try:
        return m.sql("SELECT * FROM %s ORDER BY 1" % table, conn=conn)
    except SqlError as e:
        assert e.name.startswith("SQLITE_CORRUPT"), e
        return None
    finally:
        m.close(conn)


def log_of(m):
    return " ".join(str(v) for k, v in m.status().items() if "error" in k)


def repaired(m):
    """Reads until they are right again; whatever is read meanwhile is right or an error."""
    n = [0]

    def again():
        n[0] += 1
        rows = read(m, "r%d" % n[0])
        assert rows is None or right(rows), "damaged data was served"
        return rows is not None and "repaired" in log_of(m)
    wait_until("it is repaired", again, 40, every=0.1)


@pytest.mark.short
@pytest.mark.sanitize
@pytest.mark.parametrize("where", ["follower", "leader"])
def test_in_the_file(box, where):
    members = cluster(box, 3)
    leader = box.leader(*members)
    m = leader if where == "leader" else [x for x in members if x is not leader][0]
    page = flip(m.path, b"row 000200 ")
    rows = read(m, "first")
    assert rows is None or right(rows)
    wait_until("the page is named", lambda: "page %d " % page in log_of(m), 20)
    repaired(m)
    box.same_files(*members)
    for x in members:
        x.sql("INSERT INTO other VALUES(?)", x.name)
    box.same_files(*members)


def test_a_scan_in_a_client_process_does_not_keep_a_damaged_page_that_it_has_read_ahead(box):
    m = cluster(box, 3)[1]
    client = box.worker("client")
    client.open(m.path)
    page = flip(m.path, b"row 000200 ")
    assert client.error("SELECT * FROM t").name.startswith("SQLITE_CORRUPT")
    wait_until("the page is named", lambda: "page %d " % page in log_of(m), 20)
    repaired(m)
    assert right(client.sql("SELECT * FROM t"))


def test_on_the_leader_while_another_one_is_down(box):
    """The third one gives the page, though nobody writes and so the one that is down has all of the log, too."""
    members = cluster(box, 3)
    assert members[0].role() == "leader"
    members[1].kill9()
    flip(members[0].path, b"row 000200 ")
    repaired(members[0])
    box.same_files(members[0], members[2])


def test_in_a_page_that_nobody_reads(box):
    a, b, c = cluster(box, 3)
    m = b if b is not box.leader(a, b, c) else c
    page = flip(m.path, b"row 000300 ")
    wait_until("it is found and repaired", lambda: "page %d " % page in log_of(m) and "repaired" in log_of(m), 40)
    assert right(read(m, "after"))
    box.same_files(a, b, c)


def test_another_page_while_it_repairs(box):
    """That a page is as the others have it holds for what was compared: it may decay before the repair is over."""
    members = cluster(box, 3)
    m = [x for x in members if x is not box.leader(*members)][0]
    reader = box.worker(load=False)  # plain SQLite, in another process than the one that tries below
    reader.open(m.path)
    reader.sql("BEGIN")
    reader.sql("SELECT * FROM other")

    def waits():
        try:
            return not plain(m.path, "SELECT * FROM other", timeout=0)
        except sqlite3.OperationalError:
            return True
    flip(m.path, b"row 000050 ")
    wait_until("all has been compared, and the repair waits for the reader", waits, every=0.005)
    flip(m.path, b"row 000350 ")
    reader.sql("COMMIT")
    repaired(m)
    box.same_files(*members)


def test_under_writes(box):
    members = cluster(box, 3)
    members[0].sql("CREATE TABLE acked(id INTEGER PRIMARY KEY, who TEXT, seq INT)")
    box.settle(*members)
    leader = box.leader(*members)
    m = [x for x in members if x is not leader][0]
    for x in members:
        x.writer()
    wait_until("rows", lambda: all(x.writer_state()["n"] > 50 for x in members), 60)
    m.checkpoint()
    flip(m.path, b"row 000100 ")
    repaired(m)
    n = [x.writer_state()["n"] for x in members]
    wait_until("more rows", lambda: all(x.writer_state()["n"] > k + 20 for x, k in zip(members, n)), 60)
    for x in members:
        errors = x.writer_stop()["errors"]
        # What was on its way while the member was brought up to date: its outcome was not known at that moment.
        assert all(e["name"] in ("SQLITE_IOERR_COMMIT_ATOMIC", "SQLITE_BUSY_SNAPSHOT") for e in errors), errors[:3]
        assert len(errors) <= 3
    box.same_files(*members)
    rows = set(members[0].sql("SELECT who, seq FROM acked"))
    assert box.acked(*[x.name for x in members]) <= rows


def test_again_and_again_under_its_own_writer(box):
    """What the other members have may be a transaction that this one has in flight, which does not change the page."""
    members = cluster(box, 3)
    members[0].sql("CREATE TABLE acked(id INTEGER PRIMARY KEY, who TEXT, seq INT)")
    box.settle(*members)
    m = [x for x in members if x is not box.leader(*members)][0]

    def repairs():
        return m.one("SELECT value FROM dust_metrics WHERE name = 'damage_repaired'")

    m.writer()
    for i in range(scaled(12, 4)):
        wait_until("rows", lambda: m.writer_state()["n"] > 20 * i, 60)
        m.checkpoint()
        before = repairs()
        flip(m.path, b"row %06d " % (7 + 37 * i % 390))
        read(m, "finds it")
        wait_until("it is repaired", lambda: repairs() > before, 40)
        assert right(read(m, "after"))
    errors = m.writer_stop()["errors"]
    assert all(e["name"] in ("SQLITE_IOERR_COMMIT_ATOMIC", "SQLITE_BUSY_SNAPSHOT") for e in errors), errors[:3]
    box.same_files(*members)


@pytest.mark.sanitize
def test_while_it_was_down(box):
    a, b, c = cluster(box, 3)
    b.kill9()
    page = flip(b.path, b"row 000000 ")
    b.restart()
    wait_until("the page is named", lambda: "page %d " % page in log_of(b), 20)
    repaired(b)
    box.same_files(a, b, c)


def test_in_pages(box):
    """What is not in app.db yet."""
    a, b, c = cluster(box, 3, env={"DUST_CHECKPOINT_AGE": "0"})
    leader = box.leader(a, b, c)
    m = [x for x in (a, b, c) if x is not leader][0]
    a.sql("CREATE TABLE acked(id INTEGER PRIMARY KEY, who TEXT, seq INT)")
    box.settle(a, b, c)
    leader.writer(pause=0.2)  # no pause in which a checkpoint would be taken
    leader.sql("UPDATE t SET v = replace(v, 'row', 'new') WHERE id = 222")
    box_index = leader.index()
    m.one("SELECT dust_wait(?, 20000)", box_index)
    flip(m.path + "-dust/pages", b"new 000222 ")

    def seen():
        rows = read(m, "p%f" % time.monotonic())
        if rows is not None:
            got = dict(rows)[222]
            assert got == "new 000222 " + "x" * 100, "damaged data was served: %r" % got
        return rows is not None and "repaired" in log_of(m)
    wait_until("it is repaired", seen, 40, every=0.1)
    assert "corrupt in pages" in log_of(m)
    leader.writer_stop()
    box.same_files(a, b, c)


def test_the_only_member(box):
    (m,) = cluster(box, 1)
    page = flip(m.path, b"row 000123 ")
    assert read(m, "one") is None
    assert "page %d " % page in log_of(m)
    assert read(m, "two", "other") == [("untouched",)]  # the rest goes on
    m.sql("INSERT INTO other VALUES('more')")
    assert read(m, "three") is None
    # It is not made an ordinary database, which has no checksums.
    assert "page %d of %s is corrupt" % (page, m.path) in m.error("SELECT dust_leave()").text
    # Who would join, and so need the page, is told of it.
    b = box.member("b")
    uri = "file:%s?vfs=dust&timeout=500&bind=%s&join=%s" % (b.path, b.address, m.address)
    said = str(b.start("open", conn="main", path=uri, uri=True).exception(60 * SLOW))
    assert "page %d of the leader's database is corrupt" % page in said, said
    # Put right by hand, as from a backup of the file.
    flip(m.path, b"row 000123 ")
    assert right(read(m, "four"))


def test_a_damaged_page_that_is_free(box):
    """Nobody needs what it was: it is put to another use, and so is well again."""
    (m,) = cluster(box, 1)
    m.sql("PRAGMA secure_delete = OFF")
    m.sql("DROP TABLE t")
    m.checkpoint()
    for row in (b"row 000123 ", b"row 000321 ", b"row 000056 "):
        flip(m.path, row)
    m.sql("CREATE TABLE t(id INTEGER PRIMARY KEY, v TEXT)")
    m.many("INSERT INTO t VALUES(?, ?)", [[i, "row %06d " % i + "x" * 100] for i in range(ROWS)])
    m.checkpoint()
    m.kill9()
    m.restart()
    assert right(m.sql("SELECT id, v FROM t ORDER BY 1"))
    assert m.one("PRAGMA integrity_check") == "ok"


def test_a_damaged_page_that_the_log_replaces(box):
    """Whole, that is: what was there before is not needed for it."""
    (m,) = cluster(box, 1)
    m.sql("INSERT INTO other VALUES(?)", "".join("mark %06d " % i for i in range(2000)))
    m.checkpoint()
    reader = hold_up_checkpoint(m)
    m.sql("UPDATE other SET x = CAST(randomblob(24000) AS TEXT) WHERE x != 'untouched'")
    size = m.one("SELECT sum(length(CAST(x AS BLOB))) FROM other")
    m.kill9()
    reader.close()
    flip(m.path, b"mark 001900 ")
    m.restart()
    assert m.one("SELECT sum(length(CAST(x AS BLOB))) FROM other") == size
    assert m.one("PRAGMA integrity_check") == "ok"


@pytest.mark.parametrize("both", [False, True])
def test_the_only_voter(box, both):
    """It can hand over to nobody, and has the page from a standby. If that one has not got it either, the rest goes on."""
    a, b = box.member("a").create(), box.member("b")
    b.open("file:%s?vfs=dust&bind=%s&join=%s&role=standby" % (b.path, b.address, a.address), uri=True)
    a.sql("CREATE TABLE t(id INTEGER PRIMARY KEY, v TEXT)")
    a.sql("CREATE TABLE other(x)")
    a.many("INSERT INTO t VALUES(?, ?)", [[i, "row %06d " % i + "x" * 100] for i in range(ROWS)])
    box.same_files(a, b)
    for m in (b, a) if both else (a,):
        flip(m.path, b"row 000123 ")
    if not both:
        repaired(a)
        assert right(read(b, "well"))
        box.same_files(a, b)
        return
    assert read(a, "finds it") is None
    a.open(a.path, conn="writer", timeout=60)
    for i in range(20):
        a.sql("INSERT INTO other VALUES(?)", i, conn="writer", timeout=60)
    assert read(a, "one", "other") == [(i,) for i in range(20)]
    assert read(a, "two") is None


def test_one_that_joins_the_only_voter(box):
    """It has no page to give yet. Whoever writes goes on."""
    (m,) = cluster(box, 1)
    flip(m.path, b"row 000123 ")
    assert read(m, "finds it") is None
    b = box.member("b")
    b.start("open", conn="main", uri=True,
            path="file:%s?vfs=dust&timeout=3000&bind=%s&join=%s" % (b.path, b.address, m.address))
    wait_until("it is a standby", lambda: m.one("SELECT count(*) FROM dust_members") == 2)
    m.open(m.path, conn="writer", timeout=2)
    for i in range(10):
        m.sql("INSERT INTO other VALUES(?)", i, conn="writer")
        time.sleep(0.1)  # over some looks at what can be repaired
    b.kill9()


def test_the_only_voter_while_it_writes(box):
    """Its standby is always a little behind."""
    a, b = box.member("a").create(), box.member("b")
    b.open("file:%s?vfs=dust&bind=%s&join=%s&role=standby" % (b.path, b.address, a.address), uri=True)
    a.sql("CREATE TABLE t(id INTEGER PRIMARY KEY, v TEXT)")
    a.sql("CREATE TABLE acked(id INTEGER PRIMARY KEY, who, seq)")
    a.many("INSERT INTO t VALUES(?, ?)", [[i, "row %06d " % i + "x" * 100] for i in range(ROWS)])
    box.same_files(a, b)
    a.writer(pause=0.0005, timeout=30.0)
    wait_until("it writes", lambda: a.writer_state()["n"] > 50)
    flip(a.path, b"row 000123 ")
    repaired(a)
    # What was on its way when the pages came is refused, or has an unknown outcome.
    assert {e["name"] for e in a.writer_stop()["errors"]} <= {"SQLITE_IOERR_COMMIT_ATOMIC", "SQLITE_BUSY_SNAPSHOT"}
    box.same_files(a, b)
    assert box.acked("a") <= {tuple(row) for row in a.sql("SELECT who, seq FROM acked")}


@pytest.mark.parametrize("n", [2, 3])
def test_two_voters_at_once(box, n):
    """Each has a page damaged that the other one cannot give it. A third one leads in the end, and gives both; without it the rest
    goes on."""
    members = cluster(box, n)
    a, b = members[:2]
    flip(a.path, b"row 000123 ")
    flip(b.path, b"row 000123 ")
    for m in (a, b):
        read(m, "finds it")
    if n == 3:
        repaired(a)
        repaired(b)
        box.same_files(*members)
        return
    for m in (a, b):
        m.open(m.path, conn="writer", timeout=30)
        for i in range(20):
            m.sql("INSERT INTO other VALUES(?)", m.name, conn="writer", timeout=60)
        assert read(m, "still") is None
    box.settle(a, b)


def test_two_voters_at_once_and_a_standby(box):
    a, b = cluster(box, 2)
    c = box.member("c")
    c.open("file:%s?vfs=dust&bind=%s&join=%s&role=standby" % (c.path, c.address, a.address), uri=True)
    box.same_files(a, b, c)
    for m in (a, b):
        m.freeze()
    for m in (a, b):
        flip(m.path, b"row 000123 ")
    for m in (a, b):
        m.thaw()
    repaired(a)
    repaired(b)
    box.same_files(a, b, c)


def test_the_other_voter_needs_the_page_to_catch_up(box):
    """A third voter was being made a standby when the leader restarted. Now nothing is committed, and the leader cannot
    hand over."""
    a, b, c = cluster(box, 3)
    box.led_by(a, b, c)
    last, third = a.index(), c.id()
    b.kill9()

    def is_cut():
        a.sql("UPDATE other SET x = randomblob(1000000)")
        return a.one("SELECT min(idx) FROM dust_log") > last + 1
    wait_until("the log is cut", is_cut, 60, every=0.2)
    box.same_files(a, c)
    reader = hold_up_checkpoint(b)  # it answers, and does not catch up
    b.restart()
    wait_until("it is up", lambda: a.one("SELECT min(state = 'up') FROM dust_members"))
    stored = a.status()["stored_index"]
    a.again(conn="change").start("sql", conn="change", sql="SELECT dust_demote(?)", params=[third])
    wait_until("the change is stored", lambda: a.status()["stored_index"] > stored)
    a.kill9()
    b.kill9()
    reader.close()
    flip(a.path, b"row 000123 ")
    c.freeze()  # it has not been told of its demotion, and could be elected
    a.restart()
    b.restart()
    wait_until("it leads again", lambda: a.role() == "leader", 40)
    c.thaw()
    wait_until("it is repaired", lambda: "repaired" in log_of(a), 40)
    b.sql("INSERT INTO other VALUES('goes on')")
    assert right(read(b, "well"))
    box.same_files(a, b, c)


def test_left_alone_while_it_repairs(box):
    """The one that it fetches from leaves: it goes on with what was agreed on meanwhile."""
    a = box.member("a").create()
    port = free_port()
    tap = Tap(port)
    b = box.member("b", addr=tap.address)
    b.open("file:%s?vfs=dust&bind=127.0.0.1:%d&advertise=%s&join=%s" % (b.path, port, b.address, a.address), uri=True)
    a.sql("CREATE TABLE t(id INTEGER PRIMARY KEY, v TEXT)")
    a.many("INSERT INTO t VALUES(?, ?)", [[i, "row %06d " % i + "x" * 100] for i in range(ROWS)])
    a.sql("CREATE TABLE large AS SELECT zeroblob(40000000) AS x")
    box.same_files(a, b)
    if box.leader(a, b) is b:
        b.one("SELECT dust_transfer(?)", a.id())
    tap.rate = 20000  # to compare all pages takes a while
    flip(b.path, b"row 000200 ")
    assert read(b, "finds it") is None
    a.sql("INSERT INTO t VALUES(1000, 'while it repairs')")
    a.one("SELECT dust_leave()", timeout=90)
    b.open(b.path, conn="after")
    b.sql("INSERT INTO t VALUES(1001, 'alone')", conn="after")
    assert b.sql("SELECT v FROM t WHERE id >= 1000", conn="after") == [("while it repairs",), ("alone",)]
    tap.close()


def test_the_only_member_needs_the_page_for_its_log(box):
    """It says so, and what to do, which works."""
    (m,) = cluster(box, 1)
    m.sql("UPDATE t SET v = 'new' || substr(v, 4) WHERE id = 200")
    m.kill9()
    page = flip(m.path, b"row 000201 ")
    m.restart(open_=False)
    e = m.open_error(m.path)
    assert "page %d of the database is corrupt, and there is no other member" % page in e.text, e
    to = box.path("recovered.db")
    m.open(":memory:")
    e = m.error("SELECT dust_recover(?, ?)", m.path, to)
    assert "is corrupt" in e.text, e
    m.one("SELECT dust_recover(?, ?, 'force')", m.path, to)
    rows = dict(plain(to, "SELECT id, v FROM t WHERE id != 201"))
    assert len(rows) == ROWS - 1 and rows[200].startswith("new 000200 ")


def test_the_only_voter_needs_the_page_for_its_log(box):
    """A standby has it."""
    a, b = box.member("a").create(), box.member("b")
    b.open("file:%s?vfs=dust&bind=%s&join=%s&role=standby" % (b.path, b.address, a.address), uri=True)
    a.sql("CREATE TABLE t(id INTEGER PRIMARY KEY, v TEXT)")
    a.many("INSERT INTO t VALUES(?, ?)", [[i, "row %06d " % i + "x" * 100] for i in range(ROWS)])
    box.same_files(a, b)
    reader = hold_up_checkpoint(a)
    a.sql("UPDATE t SET v = 'new' || substr(v, 4) WHERE id = 200")
    a.kill9()
    reader.close()
    flip(a.path, b"row 000201 ")
    a.restart()
    wait_until("it is repaired", lambda: "repaired" in log_of(a), 40)
    assert a.one("SELECT v FROM t WHERE id = 200").startswith("new 000200 ")
    assert right(a.sql("SELECT id, replace(v, 'new', 'row') FROM t ORDER BY 1"))
    box.same_files(a, b)


def test_removed_and_needs_the_page_for_its_log(box):
    """Nobody gives it the page any more. It does not go back to its last checkpoint, but says what to do."""
    a, b, c = cluster(box, 3)
    reader = hold_up_checkpoint(c)
    c.sql("UPDATE t SET v = 'new' || substr(v, 4) WHERE id = 200")
    c.sql("INSERT INTO other VALUES('acknowledged')")
    number = c.id()
    c.kill9()
    reader.close()
    a.one("SELECT dust_remove(?)", number)
    flip(c.path, b"row 000201 ")
    c.restart()
    c.error("SELECT * FROM other")
    assert "dust_recover" in c.one("SELECT dust_status('failure')")
    assert "is corrupt" in c.error("SELECT dust_leave()").text


def test_checksums_survive_restarts_and_kills(box):
    (m,) = cluster(box, 1)
    for i in range(4):
        m.sql("UPDATE t SET v = v WHERE id % 7 = ?", i)
        m.sql("INSERT INTO other SELECT randomblob(3000) FROM t LIMIT 100")
        if i % 2:
            m.checkpoint()
        if i == 2:
            m.sql("DELETE FROM other WHERE typeof(x) = 'blob'")
            m.sql("VACUUM")
        m.kill9()
        m.restart()
        assert right(read(m, "r%d" % i))
        assert "corrupt" not in log_of(m)
    time.sleep(1)
    assert "corrupt" not in log_of(m)
    m.kill9()
    page = flip(m.path, b"row 000001 ")
    m.restart()
    assert read(m, "last") is None
    assert "page %d " % page in log_of(m)
    assert different(m.path) is None
    assert plain(m.path, "SELECT count(*) FROM other") is not None


@pytest.mark.parametrize("at", [3, 20, 26, 34, 4096 + 9, 4096 + 4090])
def test_in_the_checksums(box, at):
    """They are made anew; pages that are as they were are not suspected."""
    (m,) = cluster(box, 1)
    m.kill9()
    path = m.path + "-dust/sums"
    os.unlink(path + "-next")  # or they are restored from it
    with open(path, "r+b") as f:
        f.seek(at)
        b = f.read(1)[0]
        f.seek(at)
        f.write(bytes([b ^ 1]))
    m.restart()
    assert right(read(m, "r1"))
    time.sleep(0.5)  # the scrub goes over all pages
    assert "corrupt" not in log_of(m)
    flip(m.path, b"row 000001 ")
    assert read(m, "r2") is None
