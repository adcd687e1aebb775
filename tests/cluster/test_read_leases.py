"""A read sees every commit that has returned, on any healthy member (raft/lease/read_lease_member.c)."""
import threading
import time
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


def write_for(member, seconds):
    inserts = f"import time\nend = time.monotonic() + arg\nwhile time.monotonic() < end: conn.execute('{INSERT}')"
    member.py(inserts, seconds)


@pytest.mark.quiet
def test_a_rare_reader_gives_its_lease_back_and_still_sees_every_commit(box):
    a, _, c = cluster(box)
    c.again("status").sql("PRAGMA dust_consistency = stale", conn="status")
    for _ in range(scaled(20)):
        hold(c)
        write_for(a, 0.05)
        a.py(f"for _ in range(100): conn.execute('{INSERT}')")
        assert c.one("SELECT dust_status('read_lease')", conn="status") == "idle"
        waits = metric(a, "view_waits")
        a.sql(INSERT)
        assert metric(a, "view_waits") == waits
        assert c.one(COUNT) == a.one(COUNT)


@pytest.mark.quiet
def test_a_members_own_commits_do_not_end_its_lease(box):
    _, b, _ = cluster(box)
    b.again("status").sql("PRAGMA dust_consistency = stale", conn="status")
    hold(b)
    b.sql("PRAGMA dust_consistency = stale")
    write_for(b, 0.3)
    assert b.one("SELECT dust_status('read_lease')", conn="status") == "held"


@pytest.mark.quiet
def test_a_throttled_holder_loses_its_lease_and_the_doctor_names_it(box):
    a, _, c = cluster(box)
    reader, has_ended = box.member("reader", path=c.path).again(), threading.Event()

    def throttle():
        while not has_ended.is_set():
            c.freeze()
            time.sleep(0.07)
            c.thaw()
            time.sleep(0.03)

    def is_reported():
        for _ in range(20):
            a.sql(INSERT)
            reader.sql(COUNT)
        return lease(reader) == "slow" and a.one("SELECT max(lacks_read_lease) FROM dust_reports") == 1
    limiter = threading.Thread(target=throttle)
    limiter.start()
    try:
        wait_until("it has lost its lease", is_reported)
        assert f"{c.address} is too slow for a read lease" in tool.run("doctor", a.path, code=None)
        assert metric(a, "read_lease_stalls") > 0
    finally:
        has_ended.set()
        limiter.join()
    wait_until("it has a lease again", lambda: not is_reported() and lease(reader) == "held")


def restart_without(absent, *members):
    for m in absent, *members:
        m.kill9()
    for m in members:
        m.restart(open_=False)
    opening = threading.Thread(target=members[0].again)
    opening.start()
    members[1].again()
    opening.join()


@pytest.mark.quiet
def test_two_members_have_leases_after_a_restart_without_the_third(box):
    a, b, c = cluster(box)
    restart_without(c, a, b)
    hold(a, b)
    for n, (writer, reader) in enumerate([(a, b), (b, a)] * scaled(40), 1):
        writer.sql(INSERT)
        assert reader.one(COUNT) == n


@pytest.mark.quiet
def test_a_lease_outlasts_the_join_of_another_member(box):
    a, b, _ = cluster(box)
    hold(b)
    joining = threading.Thread(target=lambda: [box.member(name).join(a) for name in "de"])
    joining.start()
    n = 0
    while joining.is_alive():
        n += 1
        a.sql(INSERT)
        assert b.one(COUNT) == n
        assert lease(b) != "unanswered"
    joining.join()


def test_local_reads_go_on_without_a_leader_and_without_the_host_process(box):
    a, b, c = cluster(box)
    client = box.member("client", path=c.path).again()
    for reader in c, client:
        reader.sql("PRAGMA dust_consistency = local")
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
