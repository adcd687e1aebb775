"""dust's own load moves neither a named lock nor the leadership, on slow links or on fast ones.

SLOW_LINK_MB, SLOW_LINK_RATE and VACUUM_MB choose other sizes and another speed."""
import os
import time

import pytest

import tool
from cluster import PYTHON, Process, wait_until
from containers import Namespace
from machines import Site
from programs import dust_run, said

pytestmark = pytest.mark.second

MEGABYTES = int(os.environ.get("SLOW_LINK_MB", "8"))
RATE = os.environ.get("SLOW_LINK_RATE", "10mbit")
VACUUM_MB = int(os.environ.get("VACUUM_MB", "100"))
PATIENCE_S = 60 + 8 * MEGABYTES + VACUUM_MB / 2
NO_SCRUB = {"DUST_SCRUB_INTERVAL": "6h"}

# It runs each line of its input. Like many servers, it answers no health check meanwhile.
PROGRAM = """
import pathlib, select, sqlite3, sys
db = sqlite3.connect(sys.argv[1], isolation_level=None, timeout=30)
db.execute("CREATE TABLE IF NOT EXISTS t(v)")
print("started", file=sys.stderr, flush=True)
while True:
    pathlib.Path(sys.argv[1] + ".beat").touch()
    if select.select([0], [], [], 0.1)[0]:
        line = sys.stdin.readline()
        db.execute(line)
        sys.stderr.write("done: " + line)
"""
LOAD = ("WITH RECURSIVE s(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM s WHERE i < %d * 10) "
        "INSERT INTO t SELECT randomblob(100000) FROM s")


def server(path):
    return ["--health", "find %s.beat -newermt '-2 seconds' | grep -q ." % path, "--", PYTHON, "-c", PROGRAM, path]


def execute(run, sql):
    began = time.monotonic()
    run.p.stdin.write(sql + "\n")
    wait_until(sql, lambda: not run.alive() or any("done: " + sql in line or "stopp" in line for line in run.stderr),
               PATIENCE_S, 0.1)
    assert "done: " + sql + "\n" in run.stderr, run.stderr
    print("%.30s: %.0f s" % (sql, time.monotonic() - began))


class SlowLinks(Site):
    """Machines on a bridge, each with a limit on what it sends."""

    def __init__(self, box):
        super().__init__(box, names=())
        self.namespaces = [Namespace()]
        self.hub = self.namespaces[0]
        self.hub.ip("link add bridge0 type bridge", "link set bridge0 up")
        self.key = box.make_key()

    def start_machine(self, *flags):
        n, space = len(self) + 1, Namespace()
        self.namespaces.append(space)
        self.hub.ip("link add v%d type veth peer name eth0 netns %d" % (n, space.holder.pid),
                    "link set v%d master bridge0 up" % n)
        space.ip("addr add 10.89.0.%d/24 dev eth0" % n, "link set eth0 up")
        machine = self.add("m%d" % n, "10.89.0.%d:4001" % n)
        machine.prefix, machine.path = space.enter, machine.file("app.db")
        machine.output_of("tc", "qdisc", "add", "dev", "eth0", "root", "tbf", "rate", RATE, "burst", "128kb",
                          "latency", "50ms")
        machine.spawn(tool.DUST, "run", "--db", machine.path, *machine.member_flags(), "--keyfile", self.key,
                      "--join", "10.89.0.1:4001,10.89.0.2:4001,10.89.0.3:4001", *flags, "--lock", "app",
                      *server(machine.path), env=NO_SCRUB)
        return machine

    def holders(self):
        return [machine for machine in self for line in machine.process.stderr if line == "started\n"]

    def leadership(self):
        return {(status["term"], status["leader_id"]) for status in (tool.status(machine.path) for machine in self)}

    def close(self):
        super().close()
        for space in reversed(self.namespaces):
            space.close()


@pytest.fixture
def site(box):
    with SlowLinks(box) as site:
        yield site


@pytest.mark.long
@pytest.mark.skipif(os.geteuid() != 0, reason="no network namespace: it takes root")
@pytest.mark.parametrize("writer", ["leader", "follower"])
def test_a_large_transaction_and_a_join(site, writer):
    for _ in range(3):
        site.start_machine("--bootstrap-expect", "3")
    holder, = wait_until("a copy starts", site.holders, 60)
    path = holder.path
    if writer == "follower":  # a lock on another member keeps the leadership from following the program
        other = site.besides(holder)[0].path
        said(Process(site.box, [tool.DUST, "run", "--db", other, "--lock", "other", "--", "sh", "-c",
                                "echo holding >&2; cat"]), "holding")
        wait_until("the other member leads", lambda: tool.run("transfer", str(tool.status(other)["id"]), other) and
                   tool.status(other)["role"] == "leader")
    wait_until("it has the role", lambda: tool.status(path)["role"] == writer)
    wait_until("all agree", lambda: len(site.leadership()) == 1)
    before = site.leadership()

    execute(holder.process, LOAD % MEGABYTES)
    began = time.monotonic()
    new = site.start_machine()
    wait_until("the new member is a voter", lambda: tool.sql(
        path, "SELECT count(*) FROM dust_members WHERE role = 'voter'") == [[4]], PATIENCE_S, 0.5)
    new.says("waiting for the lock app, which member")
    print("the join: %.0f s" % (time.monotonic() - began))

    assert tool.sql(new.path, "SELECT count(*) FROM t") == [[10 * MEGABYTES]]
    assert site.leadership() == before and site.holders() == [holder]
    tool.run("ready", "--lock", "app", path)


@pytest.mark.parametrize("way", [[], ["--builtin-sqlite"]], ids=["system", "builtin"])
@pytest.mark.quiet
def test_a_vacuum_beside_another_host_process(box, way):
    members = box.cluster(3)
    run = dust_run(box, "--db", members[0].path, "--lock", "app", *way, *server(members[0].path))
    said(run, "passes its health check")
    terms = [m.status()["term"] for m in members]
    for sql in LOAD % VACUUM_MB, "VACUUM":
        execute(run, sql)
    box.settle(*members)
    for m in members:
        m.checkpoint(PATIENCE_S)
    execute(run, "INSERT INTO t VALUES(1)")
    assert [m.status()["term"] for m in members] == terms and run.stderr.count("started\n") == 1
