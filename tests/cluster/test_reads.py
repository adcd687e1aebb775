"""What a read may show at each level, and what becomes of a transaction whose outcome was unknown."""
import contextlib
import os
import threading
import time

import pytest

from cluster import LIB, SLOW, SqlError, hold_up_checkpoint, plain, scaled, wait_until
from deadline import within


def three(box, **args):
    members = []
    for name in "abc":
        m = box.member(name)
        uri = "file:%s?vfs=dust&bind=%s" % (m.path, m.address)
        if members:
            uri += "&join=" + members[0].address
        for k, v in args.items():
            uri += "&%s=%s" % (k, v)
        m.open(uri, uri=True)
        m.sql("PRAGMA user_version")  # opens it
        members.append(m)

    def made():
        try:
            members[0].sql("CREATE TABLE IF NOT EXISTS t(id INTEGER PRIMARY KEY, v)")
            return True
        except SqlError as e:  # `timeout` may be short
            assert e.name in ("SQLITE_IOERR_COMMIT_ATOMIC", "SQLITE_INTERRUPT", "SQLITE_BUSY_SNAPSHOT"), e
            return False
    wait_until("the table is there", made)
    box.settle(*members)
    return members


def reader(m, level, conn=None, timeout=30.0, **args):
    conn = conn or level
    m.open(m.path, conn=conn, timeout=timeout, **args)
    m.sql("PRAGMA dust_consistency = %s" % level, conn=conn)
    return conn


@pytest.mark.short
@pytest.mark.sanitize
def test_linearizable_sees_what_was_acknowledged_elsewhere(box):
    members = three(box)
    for m in members:
        reader(m, "linearizable")
    for i in range(scaled(150, 30)):
        w, r = members[i % 3], members[(i + 1 + i // 3 % 2) % 3]
        w.sql("INSERT INTO t(v) VALUES(?)", i)
        assert r.one("SELECT count(*) FROM t", conn="linearizable") == i + 1


def test_linearizable_does_not_write(box):
    members = three(box)
    for m in members:
        reader(m, "linearizable")
    index = members[0].index()
    for i in range(100):
        for m in members:
            m.one("SELECT count(*) FROM t", conn="linearizable")
    assert [m.index() for m in members] == [index] * 3


def test_readers_share_rounds(box):
    """Sixteen readers on each member at once."""
    members = three(box)
    code = """
        import threading
        done, errors = [0], []
        def run():
            c = connect(arg["path"])
            c.execute("PRAGMA dust_consistency = linearizable")
            try:
                for i in range(arg["n"]):
                    c.execute("SELECT count(*) FROM t").fetchone()
            except Exception as e:
                errors.append(repr(e))
            c.close()
        threads = [threading.Thread(target=run) for _ in range(16)]
        for t in threads: t.start()
        for t in threads: t.join()
        result = errors
    """
    out = lambda m: int(m.status()["messages_out"])
    before = sum(out(m) for m in members)
    n = scaled(100, 20)
    started = [m.start("py", conn="py", code="import textwrap; exec(textwrap.dedent(%r))" % code,
                       arg={"path": m.path, "n": n}) for m in members]
    for m, f in zip(members, started):
        assert m.get(f, 120) in (None, [])
    messages = sum(out(m) for m in members) - before
    print("%d reads, %d messages" % (3 * 16 * n, messages))
    assert messages < 3 * 16 * n * 3


@pytest.mark.long
@pytest.mark.sanitize
def test_levels_without_a_majority(box):
    a, b, c = three(box)
    a.sql("INSERT INTO t(v) VALUES(1)")
    box.settle(a, b, c)
    for level in ("stale", "local", "fresh", "linearizable"):
        reader(a, level, timeout=0.3)
        assert a.one("SELECT count(*) FROM t", conn=level) == 1
    b.freeze()
    c.freeze()
    assert a.one("SELECT count(*) FROM t", conn="local") == 1
    assert a.one("SELECT count(*) FROM t", conn="stale") == 1
    start = time.monotonic()
    e = a.error("SELECT count(*) FROM t", conn="linearizable")
    assert e.name == "SQLITE_BUSY", e
    within(time.monotonic() - start, 10 * SLOW)
    assert "pages" in a.one("SELECT dust_backup(?)", box.path("local.db"), conn="local")
    a.error("SELECT dust_backup(?)", box.path("linearizable.db"), conn="linearizable")
    wait_until("the leader has noticed", lambda: a.one("SELECT dust_leader()", conn="stale") is None, 20)
    assert a.error("INSERT INTO t(v) VALUES(2)", conn="local").name == "SQLITE_BUSY"
    assert "majority of the voters" in a.one("SELECT dust_status('connection_error')", conn="local")
    wait_until("not fresh any more", lambda: not fresh(a), 10)
    b.thaw()
    c.thaw()
    wait_until("fresh again", lambda: fresh(a), 20)
    wait_until("linearizable again", lambda: attempt(a, "linearizable"), 20)


def attempt(m, conn):
    try:
        m.one("SELECT count(*) FROM t", conn=conn)
        return True
    except Exception as e:
        assert getattr(e, "name", None) == "SQLITE_BUSY", e
        return False


def fresh(m):
    return attempt(m, "fresh")


def test_freshness(box):
    a, b, c = three(box)
    reader(b, "fresh", timeout=0)
    assert b.one("PRAGMA dust_freshness", conn="fresh") in (1000, "1000")
    b.sql("PRAGMA dust_freshness = 60000", conn="fresh")
    leader = box.leader(a, b, c)
    for m in (a, c):
        m.freeze()
    time.sleep(1.5)
    assert b.one("SELECT count(*) FROM t", conn="fresh") == 0
    b.sql("PRAGMA dust_freshness = 300", conn="fresh")
    wait_until("not fresh", lambda: not fresh(b), 5)
    assert leader in (a, b, c)


@pytest.mark.sanitize
def test_a_deposed_leader_does_not_answer_from_memory(box):
    """Frozen, passed over, thawed: its first linearizable read sees what the others have agreed on meanwhile."""
    members = three(box)
    for round_ in range(scaled(3, 1)):
        leader = box.leader(*members)
        others = [m for m in members if m is not leader]
        conn = reader(leader, "linearizable", conn="lin%d" % round_)
        leader.one("SELECT count(*) FROM t", conn=conn)
        leader.freeze()
        future = leader.start("sql", conn=conn, sql="SELECT count(*) FROM t", params=[])  # read when it is thawed
        others[0].sql("INSERT INTO t(v) VALUES(?)", round_)
        n = others[0].one("SELECT count(*) FROM t")
        leader.thaw()
        assert leader.get(future, 60)[0][0] == n
        box.settle(*members)


def test_local_waits_at_the_start_and_says_so(box):
    members = three(box)
    members[0].sql("INSERT INTO t(v) VALUES(1)")
    box.settle(*members)
    for m in members:
        m.kill9()
    a = members[0]
    a.restart(open_=False)
    a.open(a.path, timeout=1.0)
    start = time.monotonic()
    e = a.error("SELECT count(*) FROM t")
    assert e.name == "SQLITE_BUSY"
    within(time.monotonic() - start, 15 * SLOW)
    assert "leader" in a.one("SELECT dust_status('connection_error')")
    members[1].restart(open_=False)
    members[1].get(members[1].start("open", conn="main", path=members[1].path), 60)
    a.again(conn="later")
    assert a.one("SELECT count(*) FROM t", conn="later") == 1


@pytest.mark.sanitize
def test_without_a_leader_the_functions_tell_why(box):
    """At any level, on a connection that has read nothing yet too, and on one of a process that is attached. The tables do at
    `stale`: to SQLite they are read in a transaction like any other."""
    members = three(box)
    for m in members:
        m.kill9()
    a, w = members[0], box.worker()
    a.restart(open_=False)
    for p in (a, w):
        p.open(a.path, timeout=0.2)
        for level in ("local", "fresh", "linearizable", "stale"):
            p.open(a.path, conn=level, timeout=0.2)
            p.sql("PRAGMA dust_consistency = " + level, conn=level)
            began = time.monotonic()
            assert p.sql("SELECT dust_role(), dust_leader(), dust_id()", conn=level)[0][1:] == (None, 1)
            assert p.one("SELECT dust_status('leader_id')", conn=level) == 0
            assert p.sql("SELECT dust_status('host_pid'), dust_status('pid')", conn=level) == [(a.pid, p.pid)]
            assert "\nleader_id 0\n" in p.one("SELECT dust_status()", conn=level)
            assert p.sql("SELECT dust_status('connection_error'), dust_status('x'), dust_status(NULL)", conn=level) == [
                (None, None, None)]
            within(time.monotonic() - began, 2 * SLOW)
        for what in ("t", "dust_status"):
            assert p.error("SELECT count(*) FROM " + what).name == "SQLITE_BUSY"
            assert "no leader is known" in p.one("SELECT dust_status('connection_error')")
        p.sql("PRAGMA dust_consistency = stale")
        assert "no leader is known" in dict(p.sql("SELECT name, value FROM dust_status"))["connection_error"]
        assert [r[0] for r in p.sql("SELECT is_leader FROM dust_members")] == [0, 0, 0]
    plain = box.worker()
    plain.open(box.path("plain.db"))
    assert plain.sql("SELECT dust_status(), dust_status('role')") == [(None, None)]


def leader_and_others(box, members):
    leader = box.leader(*members)
    leader.sql("SELECT count(*) FROM sqlite_master")  # reading the schema needs a majority
    return leader, [m for m in members if m is not leader]


def leader_with_two_connections(box):
    """Of three members: the leader, with the connections `first` and `second`, and the others."""
    leader, others = leader_and_others(box, three(box, timeout=2000))
    for conn in ("first", "second"):
        leader.again(conn=conn)
        leader.sql("PRAGMA dust_consistency = local", conn=conn)  # so that it waits only for uncommitted data
        leader.sql("SELECT count(*) FROM t", conn=conn)
    return leader, others


@contextlib.contextmanager
def one_on_its_way(leader, others, sql="INSERT INTO t(v) VALUES('first')"):
    """A write of the leader's connection `first` is in flight, and no majority takes it."""
    for m in others:
        m.freeze()
    try:
        first = leader.start("sql", conn="first", sql=sql)
        wait_until("on its way", lambda: leader.one("SELECT dust_status('in_flight')") == 1)
        yield
        with pytest.raises(SqlError, match="SQLITE_IOERR_COMMIT_ATOMIC"):
            leader.get(first)
    finally:
        for m in others:
            m.thaw()


def test_rows_that_rest_on_what_is_not_agreed(box):
    """They are not handed out: the statement is interrupted, and the connection knows why."""
    leader, others = leader_with_two_connections(box)
    with one_on_its_way(leader, others):
        leader.sql("BEGIN IMMEDIATE", conn="second")
        assert leader.error("SELECT v FROM t", conn="second").name == "SQLITE_INTERRUPT"
        leader.sql("ROLLBACK", conn="second")
        assert "interrupted: its rows" in leader.one("SELECT dust_status('connection_error')", conn="second")


@pytest.mark.parametrize("select", ["SELECT v FROM t", "-- a comment\nSELECT v FROM t"])
def test_rows_read_with_the_write_lock(box, select):
    """However the statement begins."""
    leader, others = leader_with_two_connections(box)
    with one_on_its_way(leader, others):
        leader.sql("BEGIN IMMEDIATE", conn="second")
        assert leader.error(select, conn="second").name == "SQLITE_INTERRUPT"


@pytest.mark.parametrize("copy, look", [
    ("CREATE TEMP TABLE copy AS SELECT v FROM t", "SELECT v FROM copy"),
    ("INSERT INTO other.t SELECT v FROM t", "SELECT v FROM other.t"),
    ("VACUUM INTO 'saved.db'", None)])
def test_what_is_copied_is_agreed(box, copy, look):
    """Into a temporary table, or another file: whoever copies is a reader, and waits for no writer."""
    leader, others = leader_with_two_connections(box)
    leader.sql("ATTACH ? AS other", box.path("other.db"), conn="second")
    leader.sql("CREATE TABLE other.t(v)", conn="second")
    with one_on_its_way(leader, others):
        leader.sql(copy.replace("saved.db", box.path("saved.db")), conn="second")
        rows = leader.sql(look, conn="second") if look is not None else plain(box.path("saved.db"), "SELECT v FROM t")
        assert ("first",) not in rows


@pytest.mark.parametrize("copy", [
    "BEGIN IMMEDIATE; CREATE TEMP TABLE copy AS SELECT v FROM t; COMMIT",
    "BEGIN IMMEDIATE; INSERT INTO other.t SELECT v FROM t; COMMIT"])
def test_what_is_not_agreed_is_not_copied(box, copy):
    """Not into a temporary table, nor into another file: nobody would take it back there if it does not take effect."""
    leader, others = leader_with_two_connections(box)
    leader.sql("ATTACH ? AS other", box.path("other.db"), conn="second")
    leader.sql("CREATE TABLE other.t(v)", conn="second")
    with one_on_its_way(leader, others):
        with pytest.raises(SqlError) as e:
            for sql in copy.split("; "):
                leader.sql(sql, conn="second")
        assert e.value.name.startswith(("SQLITE_BUSY", "SQLITE_INTERRUPT")), e.value
    assert leader.sql("SELECT v FROM other.t", conn="second") == []


@pytest.mark.parametrize("copy", [
    "BEGIN IMMEDIATE; CREATE TEMP TABLE copy AS SELECT user_version FROM pragma_user_version; COMMIT",
    "BEGIN IMMEDIATE; INSERT INTO other.t SELECT application_id FROM pragma_application_id; COMMIT"])
def test_what_is_not_agreed_in_the_header_is_not_copied(box, copy):
    """These numbers are in a page that every writer reads."""
    leader, others = leader_with_two_connections(box)
    leader.sql("ATTACH ? AS other", box.path("other.db"), conn="second")
    leader.sql("CREATE TABLE other.t(v)", conn="second")
    with one_on_its_way(leader, others, "PRAGMA user_version = 7" if "user" in copy else "PRAGMA application_id = 7"):
        with pytest.raises(SqlError, match="SQLITE_INTERRUPT"):
            for sql in copy.split("; "):
                leader.sql(sql, conn="second")
    assert leader.sql("SELECT v FROM other.t", conn="second") == []


# ---- outcomes ----

def test_savepoint_that_cannot_be_committed(box):
    """It has ended: to release it once more would be an "ok" for nothing."""
    leader, others = leader_and_others(box, three(box, timeout=2000))
    for m in others:
        m.freeze()
    leader.sql("SAVEPOINT s")
    leader.sql("INSERT INTO t(v) VALUES('unknown')")
    assert leader.error("RELEASE s").name == "SQLITE_IOERR_COMMIT_ATOMIC"
    assert "no such savepoint" in leader.error("RELEASE s").text
    for m in others:
        m.thaw()


def test_a_plain_main_does_not_keep_a_members_part_from_being_rolled_back(box):
    """SQLite finds the transaction of both files undone in the plain one, and restores nothing in the other."""
    leader, others = leader_and_others(box, three(box, timeout=2000))
    leader.sql("INSERT INTO t(v) VALUES('old')")
    leader.open(box.path("plain.db"), conn="p")
    leader.sql("CREATE TABLE mine(x)", conn="p")
    leader.sql("INSERT INTO mine VALUES('old')", conn="p")
    leader.sql("ATTACH ? AS m", leader.path, conn="p")
    leader.sql("PRAGMA m.dust_consistency = local", conn="p")
    for m in others:
        m.freeze()
    leader.sql("BEGIN", conn="p")
    leader.sql("UPDATE mine SET x = 'new'", conn="p")
    leader.sql("UPDATE m.t SET v = 'new'", conn="p")
    leader.error("COMMIT", conn="p")
    assert leader.sql("SELECT x, v FROM mine, m.t", conn="p") == [("old", "old")]
    for m in others:
        m.thaw()


def test_a_plain_main_in_wal_mode_keeps_its_part(box):
    """SQLite has committed it by then: the error says so."""
    leader, others = leader_and_others(box, three(box, timeout=2000))
    leader.open(box.path("plain.db"), conn="p")
    leader.sql("PRAGMA journal_mode=WAL", conn="p")
    leader.sql("CREATE TABLE mine(x)", conn="p")
    leader.sql("ATTACH ? AS m", leader.path, conn="p")
    leader.sql("PRAGMA m.dust_consistency = local", conn="p")
    for m in others:
        m.freeze()
    leader.sql("BEGIN", conn="p")
    leader.sql("INSERT INTO mine VALUES(1)", conn="p")
    leader.sql("INSERT INTO m.t(v) VALUES('new')", conn="p")
    leader.error("COMMIT", conn="p")
    assert leader.one("SELECT count(*) FROM mine", conn="p") == 1
    assert '"main" were committed' in leader.one("SELECT dust_status('connection_error')", conn="p")
    for m in others:
        m.thaw()


def lose_majority(box, keep, *others):
    """Kill the others and write on the one that is left: (id, index applied before it was made)."""
    for m in others:
        m.kill9()
    e = keep.error("INSERT INTO t(id, v) VALUES(77, 'unknown')")
    assert e.name == "SQLITE_IOERR_COMMIT_ATOMIC", e
    keep.open(keep.path, conn="ask", timeout=5)
    keep.sql("PRAGMA dust_consistency = stale", conn="ask")
    status = dict(keep.sql("SELECT name, value FROM dust_status WHERE name LIKE 'connection%'"))
    id_, after = status["connection_unknown"], int(status["connection_unknown_after"])
    assert id_ in status["connection_error"] and "dust_outcome" in status["connection_error"]
    assert keep.one("SELECT dust_outcome(?)", id_, conn="ask") == "pending"
    return id_, after


@pytest.mark.short
@pytest.mark.sanitize
def test_unknown_then_agreed(box):
    members = three(box, timeout=1500)
    members[0].sql("INSERT INTO t(v) VALUES('before')")
    leader, (x, y) = leader_and_others(box, members)
    leader.sql("PRAGMA dust_consistency = stale")
    id_, after = lose_majority(box, leader, x, y)
    x.restart()
    wait_until("decided", lambda: leader.one("SELECT dust_outcome(?)", id_, conn="ask") == "agreed", 30)
    assert leader.one("SELECT v FROM t WHERE id = 77") == "unknown"
    wait_until("known to another", lambda: x.one("SELECT dust_outcome(?)", id_) == "agreed", 30)
    y.restart()
    box.same_files(*members)
    assert y.one("SELECT dust_outcome(?, ?)", id_, after) == "agreed"


def test_a_rollback_after_a_refused_commit(box):
    """Programs send it, and some do not begin another transaction when it fails."""
    leader, others = leader_and_others(box, three(box, timeout=1000))
    for m in others:
        m.freeze()
    leader.sql("BEGIN")
    leader.sql("INSERT INTO t(v) VALUES('refused')")
    leader.error("COMMIT")
    leader.sql("ROLLBACK")
    assert "no transaction" in leader.error("ROLLBACK").text
    for m in others:
        m.thaw()
    leader.open(leader.path, conn="later", timeout=20)
    leader.sql("BEGIN IMMEDIATE", conn="later")
    leader.sql("INSERT INTO t(v) VALUES('taken back')", conn="later")
    leader.sql("ROLLBACK", conn="later")
    leader.sql("BEGIN; ", conn="later")
    leader.sql("COMMIT", conn="later")
    assert "no transaction" in leader.error("ROLLBACK", conn="later").text
    assert leader.one("SELECT count(*) FROM t WHERE v = 'taken back'") == 0


def test_an_ordinary_conflict_while_another_member_waits(box):
    """The gate is shut as soon as the turn is called back. Whoever holds it here is in the way of others here, not that."""
    leader, others = leader_and_others(box, three(box))
    leader.again(conn="two")
    leader.sql("PRAGMA busy_timeout = 0", conn="two")
    leader.sql("BEGIN IMMEDIATE")
    f = others[0].start("sql", sql="INSERT INTO t(v) VALUES('waits')", params=[])
    wait_until("it waits", lambda: others[0].one("SELECT dust_status('turn_waiting')", conn="two") == 1
               if others[0].again(conn="two") else None)
    time.sleep(0.2)  # a slice, after which the turn is called back
    start = time.monotonic()
    assert leader.error("INSERT INTO t(v) VALUES('now')", conn="two").name == "SQLITE_BUSY"
    within(time.monotonic() - start, 2 * SLOW)
    leader.sql("COMMIT")
    others[0].get(f)


@pytest.mark.sanitize
def test_unknown_then_void(box):
    members = three(box, timeout=1500)
    members[0].sql("INSERT INTO t(v) VALUES('before')")
    leader, (x, y) = leader_and_others(box, members)
    leader.sql("PRAGMA dust_consistency = stale")
    id_, after = lose_majority(box, leader, x, y)
    leader.freeze()
    for m in (x, y):
        m.restart(open_=False)
    opens = [m.start("open", conn="main", path=m.path) for m in (x, y)]
    for m, f in zip((x, y), opens):
        m.get(f, 60)
    x.sql("INSERT INTO t(v) VALUES('instead')")
    leader.thaw()
    wait_until("decided", lambda: leader.one("SELECT dust_outcome(?)", id_, conn="ask") == "void", 30)
    assert leader.sql("SELECT v FROM t WHERE id = 77") == []
    assert x.one("SELECT dust_outcome(?, ?)", id_, after) == "void"
    assert x.one("SELECT dust_outcome(?)", id_) in ("void", "unknown")
    box.same_files(*members)
    assert y.sql("SELECT v FROM t WHERE id = 77") == []


def test_unknown_and_its_origin_gone(box):
    """Killed with the answer outstanding: whoever asks decides it, and it stays so."""
    members = three(box, timeout=1500)
    leader, (x, y) = leader_and_others(box, members)
    leader.sql("PRAGMA dust_consistency = stale")
    id_, after = lose_majority(box, leader, x, y)
    leader.kill9()
    for m in (x, y):
        m.restart(open_=False)
    opens = [m.start("open", conn="main", path=m.path) for m in (x, y)]
    for m, f in zip((x, y), opens):
        m.get(f, 60)
    assert x.one("SELECT dust_outcome(?, ?)", id_, after) == "void"
    leader.restart()
    box.same_files(*members)
    for m in members:
        assert m.one("SELECT dust_outcome(?, ?)", id_, after) == "void"
        assert m.sql("SELECT v FROM t WHERE id = 77") == []


def test_outcome_of_others(box):
    a, b, c = three(box)
    a.sql("INSERT INTO t(v) VALUES(1)")
    box.settle(a, b, c)
    id_, idx = c.sql("SELECT id, idx FROM dust_log WHERE kind = 'transaction' ORDER BY idx DESC LIMIT 1")[0]
    for m in (a, b, c):
        assert m.one("SELECT dust_outcome(?)", id_) == "agreed"
    nobody = "00112233445566778899aabbccddeeff"
    assert b.one("SELECT dust_outcome(?)", nobody) == "unknown"
    assert b.one("SELECT dust_outcome(?, ?)", nobody, idx) == "void"
    assert "hex" in b.error("SELECT dust_outcome('xyz')").text
    b.sql("BEGIN IMMEDIATE")
    assert "open" in b.error("SELECT dust_outcome(?, ?)", nobody, idx).text
    b.sql("ROLLBACK")
    c.sql("INSERT INTO t(v) VALUES(2)")  # a fence is a transaction like any other
    box.same_files(a, b, c)


def test_the_connection_that_loads_dust_keeps_no_old_schema(box):
    """After a power loss and without a majority, the member cannot know whether the table was committed."""
    a, b = box.cluster(2)
    box.same_files(a, b)
    reader = hold_up_checkpoint(b)
    b.sql("CREATE TABLE later(x)")
    b.kill9()
    a.kill9()
    reader.close()
    os.truncate(b.path + "-dust/promise", 0)
    program = box.worker("program", load=False)
    program.open(b.path, load=LIB, timeout=0)
    assert program.error("SELECT * FROM later").name == "SQLITE_BUSY"
    a.restart()
    program.sql("PRAGMA busy_timeout = 30000")
    assert program.sql("SELECT * FROM later") == []
