"""Members that write strictly in turn never find the database locked, because a commit waits for the other members that
hold a read lease (raft/lease/read_lease_member.c)."""
import contextlib
import os
import signal
import sys

import pytest

from cluster import ROOT, free_port, scaled, wait_until
from directories import agree, directories
from process_tree import signal_all, tree
from programs import said, through_view

sys.path.insert(0, os.path.join(ROOT, "tests", "faults"))
from faults import Network  # noqa: E402

pytestmark = pytest.mark.quiet

ROUNDS = scaled(100)
INSERT = "INSERT INTO t VALUES(1)"
INSERTS = "for _ in range(arg): conn.execute('%s')" % INSERT


@pytest.fixture
def members(box):
    """The leader and two followers."""
    a, b, c = box.cluster(3)
    for m in a, b, c:
        m.sql("PRAGMA dust_consistency = stale")
    box.led_by(a, b, c)
    a.sql("CREATE TABLE t(x)")
    return a, b, c


def view(box, path, mode="wal", name="program"):
    """It has no busy timeout."""
    program = through_view(box, path, name=name, timeout=0)
    assert program.one("PRAGMA journal_mode = " + mode) == mode
    return program


def metric(member, name="view_waits"):
    return member.one("SELECT value FROM dust_metrics WHERE name = ?", name)


def waits(member, commits=1, writer=None):
    """How many of these commits wait for another member."""
    before = metric(member)
    (writer or member).py(INSERTS, commits)
    return metric(member) - before


def lease(member):
    return member.one("SELECT dust_status('read_lease')")


def in_turn(*writers):
    for _ in range(ROUNDS):
        for writer in writers:
            writer.sql(INSERT)


@pytest.mark.parametrize("mode", ["wal", "delete"])
@pytest.mark.parametrize("first", ["leader", "follower"])
def test_two_views(box, members, first, mode):
    a, b, c = members
    programs = [view(box, m.path, mode, "on " + m.name) for m in (a if first == "leader" else b, c)]
    in_turn(*programs)
    assert [p.one("SELECT count(*) FROM t") for p in programs] == [2 * ROUNDS] * 2


@pytest.mark.sanitize
@pytest.mark.parametrize("mode", ["wal", "delete"])
@pytest.mark.parametrize("writer", ["leader", "follower", "client process"])
def test_the_extension_and_a_view(box, members, writer, mode):
    a, b, c = members
    extension = a if writer == "leader" else b if writer == "follower" else box.member("client", path=b.path).again()
    in_turn(extension, view(box, c.path, mode))


def test_a_view_on_the_leader_after_bursts_elsewhere(box, members):
    a, b, c = members
    programs = [view(box, m.path, name="on " + m.name) for m in (a, c)]
    for n in range(scaled(20)):
        b.py(INSERTS, 30)
        programs[n % 2].sql(INSERT)


def test_a_view_after_writers_that_overlap(box, members):
    _, b, c = members
    program = view(box, c.path)
    writers = [b] + [box.member("client%d" % n, path=b.path).again() for n in range(4)]
    for _ in range(scaled(10)):
        for writer, work in [(w, w.start("py", conn="main", code=INSERTS, arg=20)) for w in writers]:
            writer.get(work)
        program.sql(INSERT)


def test_a_view_that_has_taken_over_from_its_host_process(box, members):
    a, _, c = members
    program = view(box, c.path)
    c.kill9()
    a.sql(INSERT)
    wait_until("it has taken over", lambda: program.one("SELECT count(*) FROM t") == 1)
    wait_until("commits wait", lambda: waits(a, 20) == 20)
    in_turn(a, program)


def test_an_added_database(box):
    a, b, c = directories(box)
    a.sql("CREATE TABLE t(x)")
    a.use("tenant.db", conn="tenant").sql("CREATE TABLE t(x)", conn="tenant")
    agree(a, b, c)
    in_turn(*[view(box, m.file("tenant.db"), name="on " + m.name) for m in (b, c)])


def test_a_database_that_wakes_knows_of_the_view(box):
    a, b, c = directories(box)
    a.use("tenant.db", conn="tenant").sql("CREATE TABLE t(x)", conn="tenant")
    agree(a, b, c)
    program = view(box, c.file("tenant.db"))
    wait_until("it is asleep", lambda: "asleep" in b.states().values(), timeout=60)
    b.use("tenant.db", conn="tenant").sql(INSERT, conn="tenant")
    program.sql(INSERT)
    assert program.one("SELECT count(*) FROM t") == 2


def test_a_frozen_member_delays_one_commit_and_is_waited_for_when_it_is_back(box, members):
    a, b, c = members
    program = view(box, c.path)
    wait_until("commits wait", lambda: waits(a))
    wait_until("only the view reads", lambda: lease(b) == "idle")
    c.freeze()
    assert waits(a, 200) <= 1
    c.thaw()
    wait_until("commits wait again", lambda: waits(a, 20) == 20)
    in_turn(a, program)


@pytest.mark.parametrize("delay_ms", [35, 150])
def test_a_distant_member_is_skipped_until_it_is_near(box, delay_ms):
    """Its answers come within the bound, or after it."""
    def set_delay(delay):
        for other in "ab":
            net.link("c", other, delay=delay)
            net.link(other, "c", delay=delay)

    with contextlib.closing(Network(1, None)) as net:
        a, b, c = members = [box.member(name) for name in "abc"]
        for m in members:
            port, front = free_port(), free_port()
            m.address = "127.0.0.1:%d" % front
            net.listen(front, port, m.name)
            join = "" if m is a else "&join=" + a.address
            m.open("file:%s?bind=127.0.0.1:%d&advertise=%s%s" % (m.path, port, m.address, join), uri=True)
            m.sql("PRAGMA dust_consistency = stale")
            m.sql("CREATE TABLE IF NOT EXISTS t(x)")
        wait_until("three voters", lambda: a.one("SELECT count(*) FROM dust_members WHERE role = 'voter'") == 3)
        box.led_by(a, b, c)
        program = view(box, c.path)
        wait_until("commits wait", lambda: waits(a))
        set_delay(delay_ms)
        wait_until("it is skipped", lambda: waits(a, 500) == 0 and lease(c) in ("slow", "behind"))
        set_delay(0)
        wait_until("commits wait again", lambda: waits(a, 20) == 20)
        in_turn(a, program)


def test_a_member_that_restarts_hears_of_the_view(box, members):
    _, b, c = members
    program = view(box, c.path)
    b.kill9()
    b.restart()
    wait_until("commits wait", lambda: waits(b))
    in_turn(b, program)


def test_nothing_waits_unless_another_member_has_a_view(box, members):
    a, b, c = members
    wait_until("nobody reads", lambda: set(map(lease, members)) == {"idle"})
    assert [waits(m, 20) for m in members] == [0, 0, 0]
    program = view(box, c.path)
    assert waits(c, 20, program) == 0
    wait_until("commits wait", lambda: waits(a) and waits(b))
    assert program.end() == 0
    wait_until("the lease is released", lambda: lease(c) == "idle")
    wait_until("no commit waits", lambda: waits(a, 20) + waits(b, 20) == 0)


def test_a_view_that_a_reader_keeps_behind_refuses_reads(box, members):
    a, _, c = members
    program = view(box, c.path, "delete")
    program.open(c.path, conn="other")
    program.script("BEGIN; SELECT count(*) FROM t", conn="other")
    wait_until("it has a lease", lambda: lease(c) == "held")
    a.sql(INSERT)
    assert program.error("SELECT count(*) FROM t").name == "SQLITE_BUSY"
    program.sql("COMMIT", conn="other")
    wait_until("it has caught up", lambda: program.one("SELECT count(*) FROM t") == 1 and lease(c) == "held")


@pytest.mark.parametrize("mode, has_other_reader", [("wal", False), ("wal", True), ("delete", False)])
def test_a_view_reads_every_commit(box, members, mode, has_other_reader):
    a, b, c = members
    program = view(box, c.path, mode)
    program.open(c.path, conn="other")
    for n in range(1, ROUNDS):
        if has_other_reader:
            program.script("BEGIN; SELECT count(*) FROM t", conn="other")
        (a, b)[n % 2].sql(INSERT)
        assert program.one("SELECT count(*) FROM t") == n
        if has_other_reader:
            program.sql("COMMIT", conn="other")


@pytest.mark.parametrize("mode", ["wal", "delete"])
def test_a_view_waits_for_a_member_that_was_paused(box, members, mode):
    a, _, c = members
    program = view(box, c.path, mode)
    wait_until("it has a lease", lambda: lease(c) == "held")
    c.freeze()
    a.sql(INSERT)
    read = program.start("sql", conn="main", sql="SELECT count(*) FROM t", params=[])
    c.thaw()
    assert program.get(read) == [[1]]


def test_a_view_that_cannot_move_costs_the_other_readers_nothing(box, members):
    a, b, c = members
    program = view(box, c.path)
    processes = tree(program.pid)
    wait_until("only the view reads", lambda: lease(b) == "idle")
    c.sql("PRAGMA dust_consistency = current")
    signal_all(processes, signal.SIGSTOP)
    try:
        for _ in range(ROUNDS):
            a.sql(INSERT)
            assert c.one("SELECT count(*) FROM t") == a.one("SELECT count(*) FROM t")
        wait_until("it has a lease", lambda: c.sql("SELECT * FROM t") and lease(c) == "held")
    finally:
        signal_all(processes, signal.SIGCONT)
    assert program.one("SELECT count(*) FROM t") == ROUNDS


@pytest.mark.parametrize("holder", ["idle writer", "checkpoint"])
def test_a_program_that_holds_its_view_back_is_reported(box, holder):
    a = box.member("a").create()
    c = box.member("c", env={"DUST_IDLE_TIMEOUT": "500"}).join(a)
    a.sql("CREATE TABLE t(x)")
    program = view(box, c.path)
    wait_until("it has a lease", lambda: lease(c) == "held")
    if holder == "idle writer":
        program.sql("BEGIN IMMEDIATE")
    else:
        program.script("BEGIN; SELECT * FROM t")
        a.sql(INSERT)
        program.open(c.path, conn="other", timeout=100)
        program.start("sql", conn="other", sql="PRAGMA wal_checkpoint(TRUNCATE)", params=[])

    wait_until("the view is held back", lambda: a.sql(INSERT) or any("keeps SQLite's write lock" in line
                                                                     for line in program.stderr))
    program.open(c.path, conn="late", timeout=0)
    assert program.error("SELECT count(*) FROM t", conn="late").name.startswith("SQLITE_BUSY")
    said(program, "a read was refused")
    program.sql("ROLLBACK")
    program.sql("PRAGMA busy_timeout = 30000")
    assert program.one("SELECT count(*) FROM t") == a.one("SELECT count(*) FROM t")
