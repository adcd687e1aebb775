"""A default read sees every commit that has returned, or it fails (vfs/file/confirmation.h)."""
import os
import sys

import pytest

import tool
from cluster import ROOT, SqlError, address, free_port, wait_until

sys.path.insert(0, os.path.join(ROOT, "tests", "faults"))
from faults import Network  # noqa: E402

INSERT, COUNT = "INSERT INTO t VALUES(1)", "SELECT count(*) FROM t"


def count_or_busy(reader, conn="main"):
    try:
        return reader.one(COUNT, conn=conn)
    except SqlError as error:
        assert error.name in ("SQLITE_BUSY", "SQLITE_CANTOPEN"), error
        return None


def hold_lease(member):
    wait_until("it has a lease", lambda: member.sql(COUNT) and member.one("SELECT dust_status('read_lease')") == "held")


@pytest.fixture
def proxied(box):
    """Three members behind a proxy. The first one leads."""
    net, members = Network(1, None), []
    for name in "abc":
        member, port = box.member(name), free_port()
        net.listen(int(member.address.split(":")[1]), port, name)
        join = "&join=" + members[0].address if members else ""
        member.open(f"file:{member.path}?bind=127.0.0.1:{port}&advertise={member.address}{join}", uri=True, timeout=0)
        members.append(member)
    members[0].sql("PRAGMA busy_timeout = 30000")
    members[0].sql("CREATE TABLE t(x)")
    box.led_by(*members)
    yield net, members
    net.close()


def cut_off(net, name, state):
    for other in set("abc") - {name}:
        net.link(name, other, state)
        net.link(other, name, state)


@pytest.mark.sanitize
@pytest.mark.parametrize("state", ["cut", "hold"])
def test_a_member_that_is_cut_off_refuses_reads_and_still_shows_its_status(box, proxied, state):
    net, (a, _, c) = proxied
    client = box.member("client", path=c.path).again(timeout=0)
    hold_lease(c)
    client.sql(COUNT)
    cut_off(net, "c", state)
    a.sql(INSERT)
    assert count_or_busy(client) is None and count_or_busy(c) is None
    assert "dust_consistency = local" in c.one("SELECT dust_status('connection_error')")
    assert "--consistency local" in tool.run("sql", "--timeout", "1s", COUNT, c.path, code=3)
    tool.run("backup", "--timeout", "1s", c.path, box.path("copy.db"), code=3)
    assert not os.path.exists(box.path("copy.db"))

    late = box.member("late", path=c.path).again(timeout=0)
    assert late.one("SELECT count(*) FROM dust_members") == 3 and late.status()["role"] != "leader"
    assert late.error("SELECT count(*) FROM dust_members, t").name == "SQLITE_BUSY"
    assert len(tool.sql(c.path, "SELECT id FROM dust_members")) == 3 and tool.status(c.path)["id"] == c.id()
    late.sql("PRAGMA dust_consistency = local")
    assert late.one(COUNT) == 0
    assert tool.run("sql", "--consistency", "local", COUNT, c.path).split()[-1] == "0"

    cut_off(net, "c", "open")
    assert wait_until("it reads again", lambda: count_or_busy(client)) == 1


def test_a_new_table_is_not_reported_as_missing_by_the_command(proxied):
    net, (a, _, c) = proxied
    cut_off(net, "c", "cut")
    a.sql("CREATE TABLE newer(x)")
    assert "no such table" not in tool.run("sql", "--timeout", "1s", "SELECT * FROM newer", c.path, code=3)


@pytest.mark.quiet
def test_a_distant_member_without_a_lease_reads_again_after_a_partition(proxied):
    net, (_, _, c) = proxied
    c.sql("PRAGMA dust_consistency = linearizable")
    cut_off(net, "c", "hold")
    assert count_or_busy(c) is None
    for other in "ab":
        net.link("c", other, delay=150)
        net.link(other, "c", delay=150)
    wait_until("it reads again", lambda: count_or_busy(c) == 0)


def test_a_client_process_misses_no_commit_just_after_its_host_has_died(box):
    a, b, c = box.cluster(3)
    box.led_by(a, b, c)
    a.sql("CREATE TABLE t(x)")
    client = box.member("client", path=c.path).again()
    hold_lease(client)
    client.freeze()  # or it would take over at once
    c.kill9()
    a.sql(INSERT)
    read = client.start("sql", conn="main", sql=COUNT, params=[])
    client.thaw()
    assert client.get(read) == [[1]]


def test_a_member_that_is_removed_while_it_is_cut_off_misses_no_commit(proxied):
    net, (a, _, c) = proxied
    removed = c.id()
    hold_lease(c)
    cut_off(net, "c", "hold")
    a.sql("SELECT dust_remove(?)", removed)
    a.sql(INSERT)
    assert count_or_busy(c) is None


def test_the_last_member_reads_without_a_lease(box):
    a, b = box.cluster(2)
    a.sql("CREATE TABLE t(x)")
    b.sql(INSERT)
    a.sql("SELECT dust_remove(?)", b.id())
    wait_until("it is alone", lambda: a.one("SELECT dust_status('read_lease')") == "off")
    client = box.member("client", path=a.path).again(timeout=0)
    client.sql(COUNT)
    a.freeze()
    assert client.one(COUNT) == 1


def test_a_backup_ignores_the_level_that_the_member_keeps(box):
    path = box.path("a.db")
    served = tool.Serve(path, "--bind", (first := address()), "--consistency", "local").ready()
    try:
        b = box.member("b")
        b.open(f"file:{b.path}?bind={b.address}&join={first}", uri=True)
        b.sql("CREATE TABLE t(x)")
        b.kill9()
        wait_until("it has stepped down", lambda: tool.status(path)["role"] != "leader")
        assert tool.sql(path, COUNT) == [[0]]
        assert "--stale" in tool.run("backup", "--timeout", "1s", path, box.path("copy.db"), code=3)
        tool.run("backup", "--stale", path, box.path("copy.db"))
    finally:
        served.end()
