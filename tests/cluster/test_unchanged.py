"""A write transaction that has changed nothing passes the write lock on, and still succeeds only if it ran on the
newest version (raft/replication/unchanged.c)."""
import contextlib
import os
import sys

import pytest

from cluster import ROOT, SqlError, free_port, wait_until

sys.path.insert(0, os.path.join(ROOT, "tests", "faults"))
from faults import Network  # noqa: E402


class Scene:
    """Three members behind a proxy. `process` works on `member`, and `others` are the other two."""

    def __init__(self, box, net, role, place):
        self.net, members = net, []
        for name in "abc":
            m, port, front = box.member(name), free_port(), free_port()
            m.address = "127.0.0.1:%d" % front
            net.listen(front, port, name)
            join = "&join=" + members[0].address if members else ""
            m.open("file:%s?bind=127.0.0.1:%d&advertise=%s%s" % (m.path, port, m.address, join), uri=True)
            m.sql("CREATE TABLE IF NOT EXISTS t(x)")
            members.append(m)
        wait_until("three voters", lambda: m.one("SELECT count(*) FROM dust_members WHERE role = 'voter'") == 3)
        box.led_by(*members)
        self.member = members.pop(0 if role == "leader" else 1)
        self.others = members
        self.process = self.member if place == "host" else box.worker("client")
        self.process.open(self.member.path, conn="idle")
        self.process.sql("BEGIN IMMEDIATE", conn="idle")
        assert self.process.sql("SELECT x FROM t", conn="idle") == []

    def link(self, **how):
        for other in self.others:
            self.net.link(self.member.name, other.name, **how)
            self.net.link(other.name, self.member.name, **how)

    def start_commit(self):
        return self.process.start("sql", conn="idle", sql="COMMIT")


@pytest.fixture(params=["leader-host", "leader-client", "follower-host", "follower-client"])
def scene(box, request):
    with contextlib.closing(Network(1, None)) as net:
        yield Scene(box, net, *request.param.split("-"))


@pytest.mark.short("leader-host")
@pytest.mark.sanitize
def test_the_next_writer_runs_before_the_confirmation(scene):
    write = scene.member.start("sql", conn="main", sql="INSERT INTO t VALUES(1)")
    scene.process.open(scene.member.path, conn="status")

    def status(name):
        return scene.process.one("SELECT dust_status(?)", name, conn="status")

    wait_until("the writer waits", lambda: status("turn_waiting") == 1)
    scene.link(delay=150)
    commit = scene.start_commit()
    wait_until("the write is in flight", lambda: status("in_flight") == 1, every=0.001)
    assert not commit.done()
    scene.link()
    scene.process.get(commit)
    scene.member.get(write)


@pytest.mark.parametrize("heals", ["before", "during"])
def test_it_fails_if_the_others_have_written_without_it(scene, heals):
    scene.link(state="cut")
    scene.others[1].sql("INSERT INTO t VALUES(1)")
    if heals == "before":
        scene.link()
    commit = scene.start_commit()
    scene.link()
    with pytest.raises(SqlError) as failure:
        scene.process.get(commit)
    assert failure.value.name.startswith("SQLITE_BUSY")
