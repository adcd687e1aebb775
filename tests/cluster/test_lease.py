"""The write lease moves between members without aborts, and a distant follower commits ahead of the leader."""
import contextlib
import os
import sys

import pytest

from cluster import ROOT, free_port, scaled, wait_until

sys.path.insert(0, os.path.join(ROOT, "tests", "faults"))
from faults import Network  # noqa: E402

DELAY_MS = 2


@pytest.fixture
def distant(box):
    """The network, and three members that are DELAY_MS apart. The first one leads."""
    with contextlib.closing(Network(1, None)) as net:
        members = []
        for name in "abc":
            m, port, front = box.member(name), free_port(), free_port()
            m.address = "127.0.0.1:%d" % front
            net.listen(front, port, name)
            for other in members:
                net.link(name, other.name, delay=DELAY_MS)
                net.link(other.name, name, delay=DELAY_MS)
            join = "&join=" + members[0].address if members else ""
            m.open("file:%s?vfs=dust&bind=127.0.0.1:%d&advertise=%s&election=2000%s" % (m.path, port, m.address, join),
                   uri=True)
            m.sql("CREATE TABLE IF NOT EXISTS t(who, n)")
            members.append(m)
        voters = "SELECT count(*) FROM dust_members WHERE role = 'voter'"
        wait_until("three voters", lambda: members[0].one(voters) == 3)
        box.led_by(*members)
        yield net, members


def holder(leader):
    return leader.status()["turn_holder"]


def insert(m, n=0):
    m.sql("INSERT INTO t VALUES(?, ?)", m.name, n)


def test_an_idle_lease_waits_at_the_leader_unless_one_member_writes_alone(distant):
    _, (a, b, c) = distant
    insert(a)
    for m in (b, c, b, c):
        insert(m)
        wait_until("the lease is back at the leader", lambda: holder(a) == a.id())
    for _ in range(5):
        insert(b)
        a.one("SELECT dust_wait(?, 30000)", b.index())
    assert holder(a) == holder(b) == b.id()


WRITE_WITH_PAUSES = """
import random, time
for n in range(arg["count"]):
    time.sleep(random.Random(arg["who"] + str(n)).random() * 0.01)
    if n % 2:
        conn.execute("INSERT INTO t VALUES(?, ?)", (arg["who"], n))
    else:
        conn.execute("BEGIN IMMEDIATE")
        conn.execute("SELECT count(*) FROM t").fetchall()
        conn.execute("INSERT INTO t VALUES(?, ?)", (arg["who"], n))
        conn.execute("COMMIT")
"""


@pytest.mark.parametrize("process", ["host", "client"])
def test_a_hand_over_aborts_nothing(box, distant, process):
    _, members = distant
    writers, count = members, scaled(60, 20)
    if process == "client":
        writers = [box.worker(m.name + "-client") for m in members]
        for w, m in zip(writers, members):
            w.open(m.path)
    running = [w.start("py", conn="main", code=WRITE_WITH_PAUSES, arg={"who": w.name, "count": count}) for w in writers]
    for w, result in zip(writers, running):
        w.get(result)
    box.settle(*members)
    assert members[0].sql("SELECT count(*) FROM t GROUP BY who") == [(count,)] * 3


RETRY_DEFERRED = """
import sqlite3, time
result = 0
for n in range(10):
    while result < 500:
        result += 1
        try:
            conn.execute("BEGIN")
            conn.execute("SELECT count(*) FROM t").fetchall()
            conn.execute("INSERT INTO t VALUES('deferred', ?)", (n,))
            conn.execute("COMMIT")
            break
        except sqlite3.OperationalError:
            conn.rollback()
            time.sleep(0.002)  # the application's own work between two attempts
"""


def test_a_transaction_that_reads_first_is_not_starved_by_another_member(box, distant):
    """Its snapshot is out of date by the time the lease arrives, so the lease has to stay for the retry."""
    _, (a, b, _) = distant
    a.sql("CREATE TABLE stop(x)")
    busy = a.start("py", conn="main", arg=None, code="while conn.execute("
                   "'INSERT INTO t SELECT 0, 0 WHERE NOT EXISTS (SELECT 1 FROM stop)').rowcount: pass")
    wait_until("the leader is writing", lambda: b.one("SELECT count(*) FROM t") > 10)
    attempts = b.py(RETRY_DEFERRED)
    b.sql("INSERT INTO stop VALUES(1)")
    a.get(busy)
    assert b.one("SELECT count(*) FROM t WHERE who = 'deferred'") == 10, attempts


def commit_behind_the_leaders_back(box, net, a, b, c):
    """b commits a row that c does not have, and whose acknowledgement does not reach the leader."""
    for n in range(40):  # enough round trips for the leader to find that b is distant
        insert((a, b)[n % 2])
    for _ in range(5):
        insert(b)
    box.settle(a, b, c)
    before = a.status()["commit_index"]
    net.link("a", "b", "hold")
    net.link("a", "c", "cut")
    commit = b.start("sql", conn="main", sql="INSERT INTO t VALUES('early', 0)", params=[])
    wait_until("the leader has stored the entry", lambda: a.status()["stored_index"] > before)
    net.link("b", "a", "cut")
    net.link("a", "b", delay=DELAY_MS)
    b.get(commit)
    assert a.status()["commit_index"] == before


def test_a_linearizable_read_sees_an_early_commit(box, distant):
    net, (a, b, c) = distant
    a.open(a.path, conn="reader")
    a.sql("PRAGMA dust_consistency = linearizable", conn="reader")
    commit_behind_the_leaders_back(box, net, a, b, c)
    net.link("a", "c", delay=DELAY_MS)
    assert a.one("SELECT count(*) FROM t WHERE who = 'early'", conn="reader") == 1


@pytest.mark.parametrize("lost", ["a", "b"])
def test_an_early_commit_survives_the_loss_of_either_copy(box, distant, lost):
    net, (a, b, c) = distant
    commit_behind_the_leaders_back(box, net, a, b, c)
    {"a": a, "b": b}[lost].kill9()
    net.link("a", "c", delay=DELAY_MS)
    wait_until("the third member has the row", lambda: c.one("SELECT count(*) FROM t WHERE who = 'early'") == 1)
