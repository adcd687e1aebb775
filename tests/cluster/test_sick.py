"""Members that are only half dead: a slow disk, a hung one, a closed port (raft/health/slow_disk.h, slow_leader.h)."""
import contextlib
import json
import os
import struct
import sys
import urllib.error
import urllib.request

import pytest

import tool
from cluster import LIB, ROOT, address, free_port, wait_until

sys.path.insert(0, os.path.join(ROOT, "tests", "faults"))
from faults import FLUSH_MS_AT, HANGS, Network  # noqa: E402

PRELOAD = os.path.join(os.path.dirname(LIB), "tests", "libfaults_preload.so")


def on_own_disk(box, name, **env):
    control = box.path(name + ".control")
    with open(control, "wb") as file:
        file.write(bytes(4096))
    preload = ":".join(filter(None, [os.environ.get("DUST_PRELOAD"), PRELOAD]))
    return box.member(name, env={"LD_PRELOAD": preload, "FAULTS_DIR": box.path(name + ".db"),
                                 "FAULTS_CONTROL": control, **env})


def set_flush(m, ms):
    with open(m.box.path(m.name + ".control"), "r+b") as file:
        os.pwrite(file.fileno(), struct.pack("<i", ms), FLUSH_MS_AT)


@pytest.fixture
def members(box):
    """The first one leads. Flushes take 5 ms, so the event loop leaves them to the log's thread."""
    members = [on_own_disk(box, name) for name in "abc"]
    members[0].create().sql("CREATE TABLE t(x)")
    for m in members[1:]:
        m.join(members[0])
    for m in members:
        set_flush(m, 5)
    for i in range(20):
        members[0].sql("INSERT INTO t VALUES(?)", i)
    wait_until("all have reported", lambda: all(m.one("SELECT count(*) FROM dust_health") == 3 for m in members))
    return members


def write_until(m, what, test):
    wait_until(what, lambda: m.sql("INSERT INTO t VALUES(0)") or test(), 60)


def errors(m):
    return " ".join(text for name, text in m.status().items() if name == "last_error" or name.startswith("error_"))


def state_of(m, other_id):
    return m.one("SELECT state FROM dust_members WHERE id = ?", other_id)


def test_a_leader_with_a_slow_disk_hands_over_and_is_not_ready(members):
    a, b, _ = members
    set_flush(a, 600)
    write_until(b, "the others know that it is slow", lambda: b.one("SELECT is_slow FROM dust_health WHERE id = 1"))
    write_until(b, "another member leads", lambda: b.one("SELECT dust_leader()") not in (None, a.address))
    wait_until("it says why", lambda: "this member's disk is slow: a flush takes" in errors(a))
    wait_until("it is not ready", lambda: "much slower than the others'" in tool.run("ready", a.path, code=None))
    set_flush(a, 0)
    wait_until("it is ready again, with no write", lambda: tool.run("ready", a.path, code=None) == "", 60)
    assert "slow" not in a.status() and a.role() == "follower"


def test_a_vote_that_finds_the_disk_full_says_so_to_writers(box, members):
    a, b, c = members
    box.settle(*members)
    with open(box.path("c.control"), "r+b") as file:
        os.pwrite(file.fileno(), struct.pack("<i", 3), 0)  # no write finds space, as with copy-on-write
    c.script("PRAGMA busy_timeout = 0; SELECT * FROM t")
    a.kill9()
    wait_until("it cannot store the term", lambda: "term" in str(c.one("SELECT dust_status('failure')")), every=0.005)
    assert c.error("INSERT INTO t VALUES(0)").name == "SQLITE_FULL"


def test_commits_go_on_while_the_leaders_disk_hangs(box, members):
    a, b, _ = members
    set_flush(a, HANGS)
    b.sql("INSERT INTO t VALUES('meanwhile')")
    assert b.one("SELECT dust_leader()") != a.address
    wait_until("its status says so", lambda: "disk is stuck" in a.status().get("slow", ""))
    assert a.role() == "recovering" and "disk is stuck" in tool.run("ready", a.path, code=1)
    set_flush(a, 0)
    wait_until("it is back", lambda: a.role() == "follower" and "slow" not in a.status(), 60)
    box.settle(*members)
    assert a.one("SELECT count(*) FROM t WHERE x = 'meanwhile'") == 1


def test_the_probes_of_a_member_whose_disk_hangs_give_503(box, members):
    a, b, _ = members
    http = address()
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))

    def get(route):
        try:
            with opener.open("http://%s/%s" % (http, route), timeout=60) as reply:
                return reply.status, reply.read().decode()
        except urllib.error.HTTPError as error:
            return error.code, error.read().decode()

    serve = tool.Serve(a.path, "--http", http)
    try:
        serve.ready()
        wait_until("it is ready", lambda: serve.said(http) and get("readyz")[0] == 200)
        set_flush(a, HANGS)
        b.sql("INSERT INTO t VALUES(1)")
        wait_until("it is not ready", lambda: "disk is stuck" in get("readyz")[1])
        code, body = get("status")
        assert (get("readyz")[0], code, get("readyz?noleader")[0], get("status?key=dust")[0]) == (503, 503, 200, 200)
        assert json.loads(body)["store"]["ready"] is False
    finally:
        set_flush(a, 0)
        serve.end()


def test_a_holder_of_the_write_lease_whose_disk_hangs_loses_it(members):
    a, b, _ = members
    b.open(b.path, conn="holder")
    b.sql("INSERT INTO t VALUES(1)")
    stored = a.status()["commit_index"]
    set_flush(b, HANGS)
    b.start("sql", conn="main", sql="INSERT INTO t VALUES(2)", params=[])
    wait_until("the others have its commit", lambda: a.status()["commit_index"] > stored)
    b.sql("BEGIN IMMEDIATE", conn="holder")
    a.sql("PRAGMA busy_timeout = 6000")  # the holder would go offline after 10 s
    a.sql("INSERT INTO t VALUES(3)")
    set_flush(b, 0)


def test_disks_that_are_all_slow_move_nothing(members):
    term = members[0].status()["term"]
    for m in members:
        set_flush(m, 250)
    for i in range(15):
        members[i % 3].sql("INSERT INTO t VALUES(?)", i)
    assert [(m.status()["term"], "slow" in m.status()) for m in members] == [(term, False)] * 3
    assert members[0].one("SELECT min(flush_ms) FROM dust_health") >= 100


def test_the_table_of_health(box, members):
    a, b, _ = members
    with open(box.path("b.control"), "r+b") as file:
        os.pwrite(file.fileno(), struct.pack("<q", -3_600_000), 8)
    b.sql("BEGIN IMMEDIATE")
    for m in members:
        wait_until("%s knows" % m.name, lambda: m.sql(
            "SELECT id FROM dust_health WHERE abs(clock_offset_ms + 3600000) < 5000 AND write_lock_ms > 500") ==
            [(b.id(),)])
    assert a.sql("SELECT DISTINCT is_slow, archive_lag_ms, disk_free_bytes BETWEEN 1 AND disk_bytes FROM dust_health") \
        == [(0, None, 1)]


@pytest.mark.parametrize("deaf", [0, 1], ids=["leader", "follower"])
def test_a_member_that_hears_nothing_is_down(box, deaf):
    with contextlib.closing(Network(1, None)) as net:
        members = []
        for name in "abc":
            front, back = free_port(), free_port()
            net.listen(front, back, name)
            m = box.member(name, addr="127.0.0.1:%d" % front)
            join = "&join=" + members[0].address if members else ""
            m.open("file:%s?vfs=dust&bind=127.0.0.1:%d&advertise=%s%s" % (m.path, back, m.address, join), uri=True)
            m.sql("CREATE TABLE %s(x)" % name)
            members.append(m)
        deaf_id, others = members[deaf].id(), [m for m in members if m is not members[deaf]]
        for m in others:
            net.link(m.name, members[deaf].name, "cut")
        wait_until("it campaigns", lambda: members[deaf].role() == "candidate")
        others[0].sql("INSERT INTO a VALUES(1)")
        wait_until("it is down, and stays so although it keeps calling", lambda: all(m.one(
            "SELECT state = 'down' AND last_contact_ms > 5000 FROM dust_members WHERE id = ?", deaf_id)
            for m in others))
        for m in others:
            net.link(m.name, members[deaf].name)
        wait_until("it is up", lambda: all(state_of(m, deaf_id) == "up" for m in others))
        box.settle(*members)
