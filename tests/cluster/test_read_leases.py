"""A read sees every commit that has returned, on any healthy member (raft/lease/read_lease_member.c)."""
import urllib.request

import pytest

import tool
from cluster import address, scaled, wait_until

INSERT, COUNT = "INSERT INTO t VALUES(1)", "SELECT count(*) FROM t"


def cluster(box, n=3):
    members = box.cluster(n)
    box.led_by(*members)
    members[0].sql("CREATE TABLE t(x)")
    return members


def lease(member):
    return member.one("SELECT dust_status('read_lease')")


def metric(member, name):
    return member.one("SELECT value FROM dust_metrics WHERE name = ?", name)


def hold(*members):
    for m in members:
        wait_until("it has a lease", lambda m=m: m.sql(COUNT) and lease(m) == "held")


@pytest.mark.quiet
@pytest.mark.parametrize("voters", [3, 5])
def test_a_read_sees_the_commit_before_it(box, voters):
    a, b, c, *_ = cluster(box, voters)
    client = box.member("client", path=c.path).again()
    hold(a, b, c)
    pairs = [(a, b), (b, c), (c, a), (a, client), (client, b)]
    for n, (writer, reader) in enumerate(pairs * scaled(40), 1):
        writer.sql(INSERT)
        assert reader.one(COUNT) == n


@pytest.mark.quiet
def test_a_paused_member_catches_up_before_it_reads(box):
    a, _, c = cluster(box)
    for n in range(1, 4):
        hold(c)
        c.freeze()
        a.sql(INSERT)
        read = c.start("sql", conn="main", sql=COUNT, params=[])
        c.thaw()
        assert c.get(read) == [[n]]


@pytest.mark.quiet
def test_a_commit_succeeds_although_its_wait_outlasts_the_timeout(box):
    a, _, c = cluster(box)
    hasty = box.member("hasty", path=a.path, env={"DUST_TIMEOUT": "200"}).again()
    hold(c)
    waits = metric(a, "view_waits")
    c.freeze()
    hasty.sql(INSERT)
    assert metric(a, "view_waits") == waits + 1


def test_reads_go_on_without_a_leader_and_without_the_host_process(box):
    a, b, c = cluster(box)
    client = box.member("client", path=c.path).again()
    hold(c)
    a.kill9()
    b.kill9()
    wait_until("the lease ends", lambda: c.one(COUNT) == 0 and lease(c) == "unanswered")
    c.freeze()
    reads = f"import time\nend = time.monotonic() + 1\nwhile time.monotonic() < end: conn.execute('{COUNT}').fetchall()"
    client.py(reads)  # beyond the expiry of what the host process has published
    assert client.one(COUNT) == 0


def test_dusts_own_readers_and_stale_ones_take_no_lease(box):
    a, b, c = cluster(box)
    path, http = box.path("d.db"), address()
    served = tool.Serve(path, "--bind", address(), "--join", a.address, "--role", "standby", "--http", http,
                        "--changes", "--archive", "file://" + box.path("archive"))
    try:
        served.ready()
        a.sql(INSERT)
        for command in "ready", "status", "members", "doctor", "changes", "databases":
            tool.run(command, path, code=None)
        for route in "metrics", "status", "readyz", "nodes":
            urllib.request.build_opener(urllib.request.ProxyHandler({})).open(f"http://{http}/{route}").close()
        for level in "stale", "linearizable":
            reader = box.worker(level)
            reader.open(f"file:{path}?consistency={level}", uri=True)
            reader.sql(COUNT)
        assert tool.status(path)["read_lease"] == "idle"
        tool.sql(path, COUNT)
        wait_until("it has a lease", lambda: tool.status(path)["read_lease"] == "held")
    finally:
        served.end()


def test_a_linearizable_write_is_confirmed_only_when_it_reads(box):
    a, b, c = cluster(box)
    a.again("strict").sql("PRAGMA dust_consistency = linearizable", conn="strict")
    a.sql(COUNT, conn="strict")

    def confirmations(script):
        before = metric(a, "confirm_count")
        a.script(script, conn="strict")
        return metric(a, "confirm_count") - before
    assert confirmations(f"{INSERT}; BEGIN IMMEDIATE; {INSERT}; UPDATE t SET x = 2; COMMIT") == 0
    assert confirmations(f"BEGIN IMMEDIATE; {INSERT}; {COUNT}; {COUNT}; COMMIT") == 1
    a.script(f"BEGIN IMMEDIATE; {INSERT}", conn="strict")
    a.freeze()
    box.leader(b, c).sql(INSERT)
    a.thaw()
    assert "interrupt" in a.error(COUNT, conn="strict").text
