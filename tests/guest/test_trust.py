"""A member whose own copy may be wrong does not pass it on to the others, and does not make them stop."""
import os
import shutil

import pytest

import raftlog
from cluster import SqlError, copy_folder, free_port, hold_up_checkpoint, wait_until
from tap import Tap

ROWS = [(i, "row %06d " % i + "x" * 100) for i in range(400)]
COMMAND = 1  # the type of a log entry with a transaction


def restart(first, *others):
    """The first one is elected."""
    for m in (first, *others):
        m.restart(open_=False)
        m.open("file:%s?vfs=dust&election=%d" % (m.path, 300 if m is first else 2000), uri=True)


def fill(box, *members):
    members[0].sql("CREATE TABLE t(id INTEGER PRIMARY KEY, v TEXT)")
    members[0].many("INSERT INTO t VALUES(?, ?)", [list(row) for row in ROWS])
    box.same_files(*members)
    for m in members:
        m.kill9()


def spoil_page(m):
    with open(m.path, "r+b") as f:
        f.seek(f.read().index(b"row 000200 ") + 20)
        f.write(b"y")


def lose_checksums(m, how="deleted"):
    path = m.path + "-dust/sums"
    if how == "deleted":
        os.unlink(path)
        os.unlink(path + "-next")  # the last checkpoint wrote every page, so this has all checksums too
    else:
        raftlog.flip(path, 4096 + 9)


def has_logged(m, text):
    """The table dust_status is refused while reads are, unless the connection accepts stale data."""
    m.open("file:%s?consistency=stale" % m.path, conn="log", uri=True)
    rows = m.sql("SELECT value FROM dust_status", conn="log")
    m.close("log")
    return text in str(rows)


def serves_the_rows(m):
    try:
        rows = m.sql("SELECT * FROM t ORDER BY id")
    except SqlError as e:
        assert e.name.startswith("SQLITE_BUSY"), e
        return False
    assert rows == ROWS, "a corrupt page was served"
    return True


@pytest.mark.parametrize("leads, how", [(True, "deleted"), (False, "damaged")])
def test_rebuilt_checksums_are_compared_with_another_member(box, leads, how):
    a, b, c = members = box.cluster(3)
    fill(box, *members)
    spoil_page(a)
    lose_checksums(a, how)
    a.restart()  # rebuilds the checksums, with nobody to ask
    a.kill9()
    restart(*((a, b, c) if leads else (b, a, c)))
    wait_until("it serves the right rows", lambda: serves_the_rows(a))
    assert serves_the_rows(box.member("d").join(a))
    box.same_files(*members)


def test_checksums_come_back_from_a_checkpoint_of_all_pages(box):
    a = box.member("a").create()
    a.script("BEGIN; CREATE TABLE t(v); INSERT INTO t VALUES('row 000200 ' || zeroblob(100)); COMMIT")
    a.checkpoint()
    a.kill9()
    spoil_page(a)
    os.unlink(a.path + "-dust/sums")
    a.restart()
    assert a.error("SELECT * FROM t").name == "SQLITE_CORRUPT"


def test_unverified_pages_are_not_sent_while_the_healthy_member_is_down(box):
    a = box.member("a").create()
    b = box.member("b")
    b.open("file:%s?vfs=dust&bind=%s&join=%s&role=standby" % (b.path, b.address, a.address), uri=True)
    fill(box, a, b)
    spoil_page(a)
    lose_checksums(a)
    a.restart()
    c = box.member("c")
    error = c.open_error("file:%s?vfs=dust&timeout=500&bind=%s&join=%s" % (c.path, c.address, a.address), uri=True)
    assert "has not been compared with another member" in error.text
    c.kill9()
    b.restart()
    wait_until("it has compared", lambda: has_logged(a, "compared this member"))
    wait_until("it serves the right rows", lambda: serves_the_rows(a))


def test_all_members_lose_their_checksums(box):
    members = box.cluster(3)
    fill(box, *members)
    for m in members:
        lose_checksums(m)
    restart(*members)
    for m in members:
        wait_until("it has compared", lambda: has_logged(m, "compared this member"))
        wait_until("it serves the right rows", lambda: serves_the_rows(m))


def test_a_single_member_goes_on(box):
    a = box.member("a").create()
    fill(box, a)
    lose_checksums(a)
    a.restart()
    assert serves_the_rows(a)
    assert serves_the_rows(box.member("b").join(a))


def last_transaction(m):
    return next(x for x in reversed(raftlog.log(m.path + "-dust/raft")) if any(e[2] == COMMAND for e in x.entries))


def commit_and_kill(box, members, value):
    members[0].sql("INSERT INTO t VALUES(?)", value)
    box.settle(*members)
    for m in members:
        m.kill9()


def diverge(box, members):
    """Stop all members. The first one's log then inserts 'never' where the others' logs insert 'committed'."""
    a = members[0]
    a.sql("CREATE TABLE t(v TEXT)")
    box.same_files(*members)
    for m in members:
        m.kill9()
        copy_folder(m.path + "-dust", m.path + ".kept-dust")
        shutil.copy(m.path, m.path + ".kept")
    restart(*members)
    commit_and_kill(box, members, "never")
    never = next(data for _, _, kind, data in last_transaction(a).entries if kind == COMMAND)
    for m in members:
        shutil.rmtree(m.path + "-dust")
        os.rename(m.path + ".kept-dust", m.path + "-dust")
        shutil.copy(m.path + ".kept", m.path)
    restart(*members)
    reader = hold_up_checkpoint(a)
    commit_and_kill(box, members, "committed")
    reader.close()
    batch = last_transaction(a)
    entries = [(term, kind, never if kind == COMMAND else data) for _, term, kind, data in batch.entries]
    with open(batch.path, "r+b") as f:
        f.seek(batch.at)
        f.write(raftlog.seal(raftlog.key_of(a.path + "-dust/raft"), batch.seq, batch.follows, batch.first, batch.floor,
                             entries, batch.anew))


def assert_only_the_first_stops(a, b, c):
    wait_until("the diverged member stops", lambda: a.role() == "failed", 10)
    assert "has diverged from its cluster" in a.one("SELECT dust_status('failure')")
    a.error("SELECT * FROM t")
    b.sql("INSERT INTO t VALUES('later')")
    wait_until("the others go on", lambda: c.sql("SELECT * FROM t") == [("committed",), ("later",)])


def test_a_diverged_leader_stops_and_the_majority_goes_on(box):
    a, b, c = members = box.cluster(3)
    diverge(box, members)
    restart(a, b, c)
    assert_only_the_first_stops(a, b, c)


def is_report(message):
    """A lease request, in which a member reports its version (raft/net/wire.c)."""
    return message[5] == 16 and message[47 + message[46] + 4] == 4


@pytest.mark.parametrize("sql", ["INSERT INTO t VALUES('acknowledged')", "SELECT * FROM t"])
def test_a_diverged_leader_answers_nothing(box, sql):
    """The others store its entries, and their reports are late."""
    port = free_port()
    tap = Tap(port, loses=lambda message: False)
    a = box.member("a", addr=tap.address)
    a.open("file:%s?vfs=dust&bind=127.0.0.1:%d&advertise=%s" % (a.path, port, a.address), uri=True)
    b, c = (box.member(name).join(a) for name in "bc")
    diverge(box, (a, b, c))
    tap.loses = is_report
    restart(a, b, c)
    a.sql("PRAGMA dust_consistency = stale")
    wait_until("it leads", lambda: a.role() == "leader")
    wait_until("it has applied its log", lambda: a.sql("SELECT * FROM t") == [("never",)])
    a.sql("PRAGMA dust_consistency = %s" % ("stale" if sql.startswith("INSERT") else "local"))
    a.sql("PRAGMA busy_timeout = 3000")
    assert a.error(sql).name in ("SQLITE_IOERR_COMMIT_ATOMIC", "SQLITE_BUSY")
    tap.loses = lambda message: False
    a.sql("PRAGMA dust_consistency = local")
    assert_only_the_first_stops(a, b, c)
    tap.close()


def test_without_a_majority_for_either_history_the_members_wait(box):
    a, b, c = members = box.cluster(3)
    diverge(box, members)
    restart(a, b)
    wait_until("the leader reports it", lambda: has_logged(a, "different histories"), 10)
    a.sql("PRAGMA busy_timeout = 0")
    assert a.error("SELECT * FROM t").name.startswith("SQLITE_BUSY")
    assert "failed" not in (a.role(), b.role())
    c.restart()
    assert_only_the_first_stops(a, b, c)
