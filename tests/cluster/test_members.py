"""Joining, leaving, and what members are."""
import os
import re
import sqlite3
import time

import pytest

import tool
from cluster import Dead, Late, SLOW, SqlError, free_port, hold_up_checkpoint, plain, scaled, wait_until
from deadline import within
from held_lookups import HeldLookups, descheduled, thread_of
from tap import Tap


def roles(m):
    return {r[0]: r[1] for r in m.sql("SELECT address, role FROM dust_members")}


def rows_once_removed(m):
    wait_until("it knows", lambda: m.one("SELECT dust_status('removed')"))
    m.sql("PRAGMA dust_consistency = stale")
    return m.one("SELECT count(*) FROM t")


@pytest.mark.short
@pytest.mark.sanitize
def test_grow_and_shrink(box):
    a = box.member("a").create()
    a.sql("CREATE TABLE t(x)")
    others = [box.member(n) for n in "bcde"]
    known = [a]
    for m in others:
        m.join(known[-1])  # through whoever: the leader is told
        m.sql("INSERT INTO t VALUES(?)", m.name)
        known.append(m)
    head = box.settle(*known)
    for m in known:
        assert len(roles(m)) == 5
        assert m.head() == head
        assert m.one("SELECT count(*) FROM dust_members WHERE is_leader") == 1
        assert m.sql("SELECT address, id FROM dust_members WHERE is_self") == [(m.address, m.id())]
    assert len({m.id() for m in known}) == 5
    # Remove one from another.
    gone = known.pop(1)
    known[1].one("SELECT dust_remove(?)", gone.id())
    wait_until("everybody knows", lambda: all(gone.address not in roles(m) for m in known), 20)
    e = None
    gone.open(gone.path, conn="short", timeout=0.5)
    e = gone.error("INSERT INTO t VALUES('removed')", conn="short")
    assert e.text, e
    for m in known:
        m.sql("INSERT INTO t VALUES(?)", m.name + " again")
    box.same_files(*known)


@pytest.mark.short
def test_standby_promote_demote(box):
    a = box.member("a").create()
    b = box.member("b")
    b.open("file:%s?vfs=dust&bind=%s&join=%s&role=standby" % (b.path, b.address, a.address), uri=True)
    assert roles(a) == {a.address: "voter", b.address: "standby"}
    a.sql("CREATE TABLE t(x)")
    box.settle(a, b)
    b.sql("INSERT INTO t VALUES(1)")
    b.one("SELECT dust_promote(?)", b.id())
    wait_until("b is a voter", lambda: roles(a)[b.address] == "voter" == roles(b)[b.address], 20)
    a.sql("INSERT INTO t VALUES(2)")
    a.one("SELECT dust_demote(?)", b.id())
    wait_until("b is a standby", lambda: roles(a)[b.address] == "standby" == roles(b)[b.address], 20)
    b.kill9()
    a.sql("INSERT INTO t VALUES(3)")  # its vote is not needed
    b.restart()
    box.same_files(a, b)


@pytest.mark.short
def test_transfer(box):
    a, b, c = box.cluster(3)
    a.sql("CREATE TABLE t(x)")
    box.settle(a, b, c)
    for target in (b, c, a):
        a.one("SELECT dust_transfer(?)", target.id())
        assert box.leader(a, b, c) is target
        a.sql("INSERT INTO t VALUES(1)")
        assert target.one("SELECT dust_leader()") == target.address
    box.same_files(a, b, c)


def test_transfer_under_load(box):
    """Every one of them succeeds, though entries are on their way to the next leader, and no writer hears of it."""
    members = box.cluster(3)
    members[0].sql("CREATE TABLE acked(id INTEGER PRIMARY KEY, who TEXT, seq INT)")
    box.settle(*members)
    for m in members:
        for i in range(2):
            m.writer("%s%d" % (m.name, i))
    late = []

    def handed_over(i, target):
        """Also asked of one that is not concerned."""
        try:
            return members[2 - i % 3].one("SELECT dust_transfer(?)", target.id())
        except SqlError as e:  # once: the disk may have stood still for as long as an election takes
            assert e.name == "SQLITE_BUSY" and not late, e
            late.append(i)

    for i in range(scaled(12, 6)):
        target = members[(i + 1) % 3]
        before = target.index()
        wait_until("it is handed over", lambda: handed_over(i, target))
        wait_until("they go on", lambda: target.index() > before + 100, 60)
    states = [m.writer_stop("%s%d" % (m.name, i)) for m in members for i in range(2)]
    assert [s["errors"] for s in states if s["errors"]] == []
    box.same_files(*members)


@pytest.mark.short
def test_leave_makes_an_ordinary_database(box):
    a, b, c = box.cluster(3)
    a.sql("CREATE TABLE t(x)")
    a.sql("INSERT INTO t VALUES(1)")
    box.settle(a, b, c)
    leader = box.leader(a, b, c)
    for m in ([m for m in (a, b, c) if m is not leader] + [leader]):
        m.one("SELECT dust_leave()", timeout=90)
        assert not os.path.exists(m.path + "-dust")
        assert m.end() == 0
        assert plain(m.path, "PRAGMA integrity_check") == [("ok",)]
        plain(m.path, "INSERT INTO t VALUES(2)")
        assert plain(m.path, "SELECT count(*) FROM t") == [(2,)]
        assert plain(m.path, "PRAGMA journal_mode=WAL") == [("wal",)]


def test_left_and_started_anew(box):
    a, b = box.cluster(2)
    a.sql("CREATE TABLE t(x)")
    box.settle(a, b)
    b.one("SELECT dust_leave()", timeout=90)
    b.close()
    b.again()
    b.sql("INSERT INTO t VALUES(1)")
    assert a.one("SELECT count(*) FROM t") == 0
    b.sql("SELECT dust_start(?)", b.address)
    b.sql("INSERT INTO t VALUES(2)")
    assert b.one("SELECT count(*) FROM dust_members") == 1
    a.sql("INSERT INTO t VALUES(3)")
    assert b.one("SELECT count(*) FROM t") == 2
    assert a.one("SELECT count(*) FROM t") == 1


@pytest.mark.short
def test_remove_a_dead_member_and_replace_it(box):
    a, b, c = box.cluster(3)
    a.sql("CREATE TABLE t(x)")
    box.settle(a, b, c)
    dead = c.id()
    c.kill9()
    a.one("SELECT dust_remove(?)", dead)
    d = box.member("d").join(b)
    assert d.id() != dead
    d.sql("INSERT INTO t VALUES('d')")
    box.same_files(a, b, d)


def test_a_standby_removed_while_it_stood_still(box):
    """It does not campaign, as a voter would, and the leader that it knows is none any more."""
    a, b, c = box.cluster(3)
    id_ = c.id()
    a.one("SELECT dust_demote(?)", id_)
    wait_until("it is a standby", lambda: c.role() == "standby")
    c.freeze()
    a.one("SELECT dust_remove(?)", id_)
    a.one("SELECT dust_transfer(?)", b.id())
    c.thaw()
    wait_until("it knows", lambda: c.role() == "failed", 20)


def test_removed_and_the_answer_is_lost(box):
    """It is asked again then, and there is no such member any more: that is no error."""
    a, b, c = box.cluster(3)
    port = free_port()
    tap = Tap(port)
    d = box.member("d", addr=tap.address)
    d.open("file:%s?vfs=dust&bind=127.0.0.1:%d&advertise=%s&join=%s" % (d.path, port, d.address, a.address), uri=True)
    number = c.id()
    assert d.one("SELECT count(*) FROM dust_members") == 4
    box.led_by(a, b, c, d)
    tap.through.clear()
    removing = d.start("sql", conn="main", sql="SELECT dust_remove(%d)" % number, params=[])
    wait_until("it is removed", lambda: c.address not in roles(b), 20)
    time.sleep(2.5)  # longer than d waits for one answer (ask.c); nothing tells that it has given up
    tap.through.set()
    assert d.get(removing, 60) == [[number]]
    wait_until("d knows it", lambda: c.address not in roles(d), 20)
    assert "no member %d" % number in d.error("SELECT dust_remove(?)", number).text
    tap.close()


@pytest.mark.parametrize("long", [False, True])
def test_removed_while_it_was_down(box, long):
    """It has not been told any more that its last entries were agreed on, but had them acknowledged: they are in what it leaves
    with. If it was down for long, the others do not have them in their logs any more."""
    a, b, c = box.cluster(3)
    b.sql("CREATE TABLE t(x)")
    b.many("INSERT INTO t VALUES(?)", [[i] for i in range(10)])
    last = b.index()
    number = b.id()
    b.kill9()
    a.sql("CREATE TABLE much(x)")

    def is_cut():
        a.sql("INSERT INTO much VALUES(randomblob(1000000))")
        return a.one("SELECT min(idx) FROM dust_log") > last

    if long:
        wait_until("the log is cut", is_cut, 60)
    a.one("SELECT dust_remove(?)", number)
    b.restart()
    assert rows_once_removed(b) == 10
    assert "left the cluster" in b.one("SELECT dust_leave()")
    assert plain(b.path, "SELECT count(*) FROM t") == [(10,)]


def test_told_of_its_removal_before_its_open_returns(box):
    """The open has to succeed all the same, or nobody could call dust_leave()."""
    a, b = box.cluster(2)
    b.script("CREATE TABLE t(x); INSERT INTO t VALUES(1)")
    number = b.id()
    b.kill9()
    a.one("SELECT dust_remove(?)", number)

    with HeldLookups("open */b.db-dust/raft/*") as lookups:
        shell = box.shell(env=lookups.env)
        shell.send(".log stderr\n.open " + b.path)
        while thread_of(call := lookups.take()) == shell.pid:  # until the event loop starts, which the open waits for
            call.close()
    with descheduled(shell.pid):
        call.close()
        wait_until("it knows", lambda: "was removed from its cluster" in "".join(shell.stderr))
    assert "left the cluster" in shell.run("SELECT dust_leave();", check=False), shell.stderr
    assert plain(b.path, "SELECT * FROM t") == [(1,)]


def test_removed_before_a_checkpoint(box):
    """What it had acknowledged is in its file all the same, for plain readers, and if it is killed."""
    a, b = box.cluster(2)
    b.sql("CREATE TABLE t(x)")
    b.sql("SELECT dust_checkpoint()")
    reader = hold_up_checkpoint(b)
    b.sql("INSERT INTO t VALUES(1)")
    a.one("SELECT dust_remove(?)", b.id())
    wait_until("b knows", lambda: b.role() == "failed")
    reader.close()
    wait_until("it is in the file", lambda: plain(b.path, "SELECT * FROM t") == [(1,)])


def test_leader_removed_while_it_was_down(box):
    """Behind what it had acknowledged its log has an entry that nobody else has."""
    a, b, c = box.cluster(3)
    a.sql("CREATE TABLE t(x)")
    box.settle(a, b, c)
    reader = hold_up_checkpoint(a)
    a.many("INSERT INTO t VALUES(?)", [[i] for i in range(10)])
    a.again(conn="writer").sql("SELECT * FROM t", conn="writer")  # reading the schema needs a majority
    b.kill9()
    c.kill9()
    stored = a.status()["stored_index"]
    a.start("sql", conn="writer", sql="INSERT INTO t VALUES('not agreed on')", params=[])
    wait_until("it is in the log", lambda: a.status()["stored_index"] > stored)
    number = a.id()
    a.kill9()
    reader.close()
    b.restart()
    c.restart()
    b.one("SELECT dust_remove(?)", number)
    a.restart()
    assert rows_once_removed(a) == 10
    assert "left the cluster" in a.one("SELECT dust_leave()")
    assert plain(a.path, "SELECT count(*) FROM t") == [(10,)]


@pytest.mark.parametrize("leaders", [0, 1, 2])
def test_removed_long_ago_while_it_was_down(box, leaders):
    """The others have cut their logs since, and there were so many new leaders; and the power failed, so that it has no note of what
    was agreed on. It is told all the same; or, if nobody knows any more, does not go back to its last checkpoint, and what it has
    can be saved."""
    a, b, c = box.cluster(3)
    c.sql("CREATE TABLE t(x)")
    box.settle(a, b, c)
    reader = hold_up_checkpoint(c)
    c.many("INSERT INTO t VALUES(?)", [[i] for i in range(10)])
    number = c.id()
    c.kill9()
    os.truncate(c.path + "-dust/promise", 0)
    reader.close()
    a.one("SELECT dust_remove(?)", number)

    def cut(last):
        a.sql("INSERT INTO t SELECT randomblob(1000000) FROM (VALUES(1),(1),(1),(1))")
        return all(m.one("SELECT min(idx) FROM dust_log") > last + 1 for m in (a, b))
    for i in range(max(leaders, 1)):
        if leaders != 0:
            a.one("SELECT dust_transfer(?)", (b, a)[i % 2].id())
        last = a.index()
        wait_until("the logs are cut", lambda: cut(last), 60)
    c.restart()
    if leaders < 2:
        assert rows_once_removed(c) == 10
        return
    c.error("SELECT * FROM t")
    assert "dust_recover" in c.error("SELECT dust_leave()").text
    c.kill9()
    a.open(":memory:", conn="tool")
    a.sql("SELECT dust_recover(?, ?, 'force')", c.path, c.path + "-new", conn="tool")
    assert plain(c.path + "-new", "SELECT count(*) FROM t") == [(10,)]


def test_standby_removed_while_it_was_down(box):
    """It does not campaign, and is told all the same."""
    a, b = box.member("a").create(), box.member("b")
    b.open("file:%s?vfs=dust&bind=%s&join=%s&role=standby" % (b.path, b.address, a.address), uri=True)
    b.sql("CREATE TABLE t(x)")
    b.many("INSERT INTO t VALUES(?)", [[i] for i in range(10)])
    number = b.id()
    b.kill9()
    a.one("SELECT dust_remove(?)", number)
    a.kill9()
    a.restart()  # nothing is left on the way to b
    b.restart()
    assert "left the cluster" in b.one("SELECT dust_leave()")
    assert plain(b.path, "SELECT count(*) FROM t") == [(10,)]


@pytest.mark.parametrize("behind", [True, False])
def test_promote_one_that_is_down(box, behind):
    """That is refused, or given up soon, and keeps nobody from removing it."""
    a = box.member("a").create()
    b = box.member("b")
    b.open("file:%s?vfs=dust&bind=%s&join=%s&role=standby" % (b.path, b.address, a.address), uri=True)
    number = b.id()
    a.sql("CREATE TABLE t(x)")
    box.settle(a, b)
    b.kill9()
    silence = "SELECT last_contact_ms FROM dust_members WHERE id = ?"
    wait_until("its last message has been read", lambda: a.one(silence, number) > 200)  # long before it counts as down
    if behind:
        a.sql("INSERT INTO t VALUES(1)")
    assert "the member is down" in a.error("SELECT dust_promote(?)", number).text
    a.sql("INSERT INTO t VALUES(2)")
    a.one("SELECT dust_remove(?)", number)
    assert roles(a) == {a.address: "voter"}


def test_leave_when_another_one_is_down(box):
    """Without a majority of those that stay nobody could ever agree again: that one is to be removed first."""
    a = box.member("a").create()
    b, c = box.member("b"), box.member("c").join(a)
    b.open("file:%s?vfs=dust&bind=%s&join=%s&timeout=1000" % (b.path, b.address, a.address), uri=True)
    a.sql("CREATE TABLE t(x)")
    number = c.id()
    c.kill9()
    a.kill9()
    assert "dust_recover" in b.error("SELECT dust_leave()").text
    a.restart()
    box.leader(a, b)
    assert "without a running majority of voters" in b.error("SELECT dust_leave()").text
    b.sql("INSERT INTO t VALUES(1)")
    a.one("SELECT dust_remove(?)", number)
    b.one("SELECT dust_leave()")
    a.sql("INSERT INTO t VALUES(2)")


def test_a_change_without_a_majority_is_not_left_pending(box):
    a, b, c = box.cluster(3)
    box.led_by(a, b, c)
    number = c.id()
    c.kill9()
    wait_until("it is long down", lambda: a.one("SELECT last_contact_ms FROM dust_members WHERE id = ?", number) > 4000)
    for args in ("leave", b.path), ("remove", str(b.id()), a.path):
        assert "without a running majority" in tool.run(*args, "--timeout", "5s", code=3)
    c.restart()
    a.sql("CREATE TABLE t(x)")
    box.settle(a, b, c)
    assert a.one("SELECT count(*) FROM dust_members") == 3


@pytest.mark.parametrize("how", ["leave", "demote"])
def test_the_leader_goes_while_another_one_is_down(box, how):
    """It hands over to one that is up. Nobody writes: so the one that is down has all of the log."""
    members = box.cluster(4)
    leader = members[0]
    leader.sql("CREATE TABLE t(x)")
    box.settle(*members)
    assert leader.role() == "leader"
    members[1].kill9()
    start = time.monotonic()
    leader.one("SELECT dust_leave()" if how == "leave" else "SELECT dust_demote(dust_id())")
    within(time.monotonic() - start, 8 * SLOW)
    members[2].sql("INSERT INTO t VALUES(1)")


def leader_with_much(box):
    """Who joins it is a member for a while before it has everything."""
    a = box.member("a").create()
    a.sql("CREATE TABLE t(x)")
    a.sql("INSERT INTO t SELECT randomblob(1000000) FROM (VALUES(1),(1),(1),(1),(1),(1),(1),(1),(1),(1))")
    a.checkpoint()
    return a


def test_join_that_comes_to_a_stop(box):
    """Taken in, and then the leader is gone: the statement ends with an error that says what to do, which works."""
    a = leader_with_much(box)
    b = box.member("b")
    uri = "file:%s?vfs=dust&timeout=500&bind=%s&join=%s" % (b.path, b.address, a.address)
    joining = b.start("open", conn="main", path=uri, uri=True)
    wait_until("it is taken in", lambda: os.path.exists(b.path + "-dust/member"), 20, every=0.001)
    a.freeze()
    said = str(joining.exception(30 * SLOW))
    left = re.search(r"added as member (\d+), .*Run dust_remove\(\1\) on another member", said)
    assert left, said
    assert not os.path.exists(b.path + "-dust")
    a.thaw()
    a.one("SELECT dust_remove(?)", int(left.group(1)))
    b.join(a)
    box.same_files(a, b)


@pytest.mark.parametrize("role", ["voter", "standby"])
def test_join_that_comes_to_a_stop_behind_the_pages(box, role):
    """They are taken out of the file again, which another try finds empty; unless the leader may count on its vote already:
    then it is a member."""
    a = leader_with_much(box)
    for name in "bcd":
        b = box.member(name)
        uri = "file:%s?vfs=dust&timeout=500&bind=%s&join=%s&role=%s" % (b.path, b.address, a.address, role)
        joining = b.start("open", conn="main", path=uri, uri=True)
        wait_until("pages come", lambda: os.path.exists(b.path) and os.path.getsize(b.path) != 0, 20, every=0.001)
        a.freeze()
        failed = joining.exception(30 * SLOW)
        a.thaw()
        if failed:
            number = a.one("SELECT max(id) FROM dust_members")
            assert "Run dust_remove(%d) on another member" % number in str(failed)
            a.one("SELECT dust_remove(?)", number)
            b.join(a)
        else:
            b.again(conn="new")
        b.sql("INSERT INTO t VALUES(1)", conn="main" if failed else "new")
        box.same_files(a, b)
        b.one("SELECT dust_leave()", conn="main" if failed else "new")
        if failed:
            break


def member_file(m):
    with open(m.path + "-dust/member") as f:
        return f.read()


def join_cut_short(box):
    """A leader, and one that it has taken in, as a standby, but that was killed before anything had come."""
    a = leader_with_much(box)
    b = box.member("b")
    b.open(b.path)
    b.start("sql", conn="main", sql="SELECT dust_join(?, ?, ?)", params=[b.address, a.address, box.keyfile])
    wait_until("it is taken in", lambda: os.path.exists(b.path + "-dust/member"), 20, every=0.001)
    b.kill9()
    assert roles(a) == {a.address: "voter", b.address: "standby"}
    return a, b, int(re.search(r"^id=(\d+)$", member_file(b), re.M).group(1))


def test_join_while_the_leader_changes(box):
    """Taken in, and the leader is gone before it could say so: the next one knows whose the address is."""
    a, b, c = members = box.cluster(3)
    a.sql("CREATE TABLE t(x)")
    box.settle(*members)
    box.led_by(a, *[m for m in members if m is not a])
    port, heard_at = free_port(), free_port()
    d = box.member("d", addr="127.0.0.1:%d" % heard_at)
    uri = "file:%s?vfs=dust&bind=127.0.0.1:%d&advertise=%s&join=%s,%s" % (d.path, port, d.address, b.address, c.address)
    tap = Tap(port, port=heard_at, loses=lambda message: a.alive())  # only the greetings get through
    joining = d.start("open", conn="main", path=uri, uri=True, wait=60.0)
    wait_until("it is taken in", lambda: roles(b).get(d.address) == "standby", 10)
    assert not os.path.exists(d.path + "-dust/member")
    a.kill9()
    tap.loses = lambda message: False
    d.get(joining, 60)
    d.sql("INSERT INTO t VALUES('d')")
    assert len(roles(d)) == 4
    a.restart()
    box.same_files(a, b, c, d)
    tap.close()


def test_leave_after_a_join_cut_short(box):
    """It does not know its cluster, but its cluster knows it: it is removed, or stays and says what to do."""
    a, b, number = join_cut_short(box)
    a.freeze()
    b.restart(open_=False)
    b.open("file:%s?vfs=dust&timeout=500" % b.path, uri=True)
    e = b.error("SELECT dust_leave()")
    assert "dust_remove(%d) on another member" % number in e.text, e
    assert os.path.exists(b.path + "-dust/member")
    a.thaw()
    box.leader(a, b)

    def left():
        try:
            return b.sql("SELECT dust_leave()", timeout=90)
        except SqlError as e:
            assert e.name == "SQLITE_BUSY", e  # it has 500 ms to catch up in
            return None
    wait_until("it has left", left)
    assert not os.path.exists(b.path + "-dust")
    assert roles(a) == {a.address: "voter"}
    assert b.end() == 0
    assert plain(b.path, "SELECT count(*) FROM t") == [(10,)]


def test_leave_at_once_after_a_join_cut_short(box):
    """The call is there before the leader has been heard."""
    a, b, _ = join_cut_short(box)
    b.restart()
    b.one("SELECT dust_leave()", timeout=90)
    assert not os.path.exists(b.path + "-dust")
    assert roles(a) == {a.address: "voter"}


def test_join_cut_short_goes_on(box):
    """Opened again it becomes the voter that it was to be; and then what it is made."""
    a, b, number = join_cut_short(box)
    a.freeze()
    b.restart(open_=False)
    b.open("file:%s?vfs=dust&consistency=stale" % b.path, uri=True)
    assert b.status()["promotion"].startswith("due")
    a.thaw()
    b.close()
    b.again()
    wait_until("b is a voter", lambda: roles(a)[b.address] == "voter" == roles(b).get(b.address), 30)
    wait_until("b has noted it", lambda: "promotion=" not in member_file(b), 20)
    assert "promotion" not in b.status()
    b.sql("INSERT INTO t VALUES('b')")
    a.one("SELECT dust_demote(?)", number)
    wait_until("b knows", lambda: roles(b)[b.address] == "standby", 20)
    b.kill9()
    b.restart()
    assert "promotion" not in b.status()
    b.sql("INSERT INTO t VALUES('b')")
    box.settle(a, b)
    assert roles(a)[b.address] == "standby"


def test_join_cut_short_and_demoted(box):
    """While it is down, and a standby already: it does not promote itself, and can be promoted."""
    a, b, number = join_cut_short(box)
    a.one("SELECT dust_demote(?)", number)
    b.restart()
    wait_until("b has noted it", lambda: "role=standby" in member_file(b), 30)
    assert "promotion=" not in member_file(b)
    box.settle(a, b)
    assert roles(a)[b.address] == "standby"
    a.one("SELECT dust_promote(?)", number)
    wait_until("b is a voter", lambda: roles(a)[b.address] == "voter" == roles(b)[b.address], 20)
    box.same_files(a, b)


@pytest.mark.parametrize("who", ["another one", "itself again"])
def test_join_cut_short_and_demoted_under_a_leader_before(box, who):
    """Whoever leads when it is back knows of it."""
    a, b, number = join_cut_short(box)
    members = [a]
    if who == "another one":
        members.append(box.member("c").join(a))
        box.settle(*members)
    a.one("SELECT dust_demote(?)", number)
    if who == "another one":
        wait_until("c has noted it", lambda: "demoted=%d" % number in member_file(members[1]), 10)
        a.one("SELECT dust_transfer(?)", members[1].id())
    else:
        a.kill9()
        a.restart()
    b.restart()
    wait_until("b has noted it", lambda: "role=standby" in member_file(b), 30)
    box.settle(b, *members)
    assert roles(a)[b.address] == "standby"
    a.one("SELECT dust_promote(?)", number)
    wait_until("all have forgotten it", lambda: not any("demoted=" in member_file(m) for m in members + [b]), 20)


def test_remove_a_leader_that_cannot_hand_over(box):
    """It is removed, or the answer is an error; not done means not said to be done."""
    a, b = box.cluster(2)
    box.led_by(a, b)
    a.sql("CREATE TABLE t(x)")
    box.settle(a, b)
    a.again(conn="look")
    b.freeze()
    removing = a.start("sql", conn="main", sql="SELECT dust_remove(%d)" % a.id(), params=[])
    wait_until("the transfer has failed",
               lambda: removing.done() or a.one("SELECT dust_role()", conn="look") != "leader", 20)
    b.thaw()
    a.get(removing, 60)
    wait_until("b leads alone", lambda: b.one("SELECT group_concat(id) FROM dust_members") == str(b.id()), 30)
    b.sql("INSERT INTO t VALUES(1)")


def test_every_member_sees_who_is_up(box):
    a, b, c = members = box.cluster(3)

    def states(m):
        return dict(m.sql("SELECT address, state FROM dust_members"))

    for m in members:
        wait_until("%s sees all up" % m.name, lambda: set(states(m).values()) == {"up"}, 20)
        lags = m.sql("SELECT lag, last_contact_ms FROM dust_members WHERE NOT is_self")
        assert len(lags) == 2 and all(lag is not None and ms is not None for lag, ms in lags), lags
    leader = box.leader(*members)
    gone = next(m for m in members if m is not leader)
    gone.kill9()
    for m in members:
        if m is not gone:
            wait_until("%s sees who is down" % m.name, lambda: sorted(states(m).values()) == ["down", "up", "up"], 20)
            assert states(m)[gone.address] == "down"
    gone.restart()
    for m in members:
        wait_until("%s sees all up again" % m.name, lambda: set(states(m).values()) == {"up"}, 20)
    leader.kill9()
    for m in members:
        if m is not leader:
            wait_until("%s sees that the leader is down" % m.name, lambda: states(m)[leader.address] == "down", 20)
            assert sorted(states(m).values()) == ["down", "up", "up"]


@pytest.mark.short
def test_status_and_functions(box):
    a, b = box.cluster(2)
    for m in (a, b):
        s = m.status()
        assert s["version"] == m.one("SELECT dust_version()")
        assert s["head"] == m.head()
        assert s["id"] == m.id()
        assert s["address"] == m.address
        assert m.one("SELECT dust_leader()") == a.address
    # wait
    assert b.one("SELECT dust_wait(?, 10000)", a.index()) == 1
    assert b.one("SELECT dust_wait(?, 50)", b.index() + 1000) == 0
    for bad in ("dust_wait(-1, 10)", "dust_wait(1, -10)", "dust_remove(0)", "dust_remove(123456789)", "dust_promote(-1)",
                "dust_transfer(99999)", "dust_demote('x')", "dust_remove('%d.0.0.1:4001')" % b.id(),
                "dust_transfer(' ')", "dust_wait('soon', 10)", "dust_wait(1, '1 s')"):
        assert a.error("SELECT " + bad).text, bad
    assert [r[0] for r in a.sql("SELECT id FROM dust_members ORDER BY id")] == sorted((a.id(), b.id()))
    # Tables are read-only.
    assert a.error("INSERT INTO dust_members(id) VALUES(1)").text
    assert a.error("DELETE FROM dust_log").text


def test_killed_as_it_was_started(box):
    """Before its log began with a snapshot: it gets one when it is started again, and others can join."""
    for i in range(20):
        a = box.member("a%d" % i)
        a.open(a.path)
        a.sql("CREATE TABLE t(x)")
        with pytest.raises(Dead):
            a.py("import signal\nconn.execute('SELECT dust_start(?)', (arg,))\nos.kill(os.getpid(), signal.SIGKILL)",
                 a.address)
        if not os.path.exists(a.path + "-dust/raft/snapshot"):
            break
    else:
        pytest.fail("the first snapshot is always there")
    a.restart()
    b = box.member("b").join(a)
    b.sql("INSERT INTO t VALUES(1)")
    assert a.one("SELECT x FROM t") == 1
    box.same_files(a, b)


def test_the_last_one_leaves_while_it_is_written_to(box):
    """What was acknowledged until then is in the ordinary database that it becomes."""
    a = box.member("a").create()
    a.sql("CREATE TABLE t(id INTEGER PRIMARY KEY, v)")
    writing = a.start("py", conn="job", arg=a.path, code="""
import threading
result = []

def run(k):
    c = connect(arg, timeout=30)
    try:
        for i in range(1000000):
            c.execute("INSERT INTO t VALUES(?, ?)", (k * 1000000 + i, "x" * 300))
            result.append(k * 1000000 + i)
    except sqlite3.Error:
        pass

threads = [threading.Thread(target=run, args=(k,)) for k in range(4)]
for t in threads:
    t.start()
for t in threads:
    t.join()
""")
    wait_until("it is written to", lambda: a.one("SELECT count(*) FROM t") > 100)
    a.one("SELECT dust_leave()")
    acked = a.get(writing)
    rows = {r[0] for r in plain(a.path, "SELECT id FROM t")}
    assert len(acked) > 100 and not set(acked) - rows
    assert plain(a.path, "PRAGMA integrity_check") == [("ok",)]


def test_the_only_one_leaves_while_another_joins(box):
    """Then it is not the only one any more, and leaves it to the other one."""
    a, b = box.member("a").create(), box.member("b")
    c = hold_up_checkpoint(a)
    a.sql("CREATE TABLE t(x)")
    leaving = a.start("sql", sql="SELECT dust_leave()", params=[])
    with pytest.raises(Late):
        a.get(leaving, 0.3)
    b.join(a)
    c.close()
    a.get(leaving)
    b.sql("INSERT INTO t VALUES(1)")
    assert roles(b) == {b.address: "voter"}
