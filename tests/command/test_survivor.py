"""What is copied out of a member without a majority has its commits, or says that the log has more."""
import os
import sqlite3
import subprocess
import urllib.request
from pathlib import Path
from types import SimpleNamespace

import pytest

from cluster import address, child_env, hold_up_checkpoint, plain, wait_until
from tool import DUST, Serve, run

INCOMPLETE = 8
ROWS = [(i,) for i in range(20)]


class Crash:
    """Three members, with a first database and perhaps an added one. Later commits stay out of the files of `a`."""

    def __init__(self, box, several=True, timeout_ms=2000):
        for name in "abc":
            os.mkdir(box.path(name))
        env = {"DUST_TIMEOUT": str(timeout_ms)}
        self.members = [box.member(name, path=box.path(f"{name}/app.db"), env=env) for name in "abc"]
        self.a = a = self.members[0].create()
        for member in self.members[1:]:
            member.join(a)
        self.root, self.paths = box.path("a"), [a.path, box.path("a/queue.db")][:1 + several]
        self.connections = ["main", "queue"][:1 + several]
        if several:
            a.open(f"file:{self.paths[1]}?member={a.path}", conn="queue", uri=True)
        for conn in self.connections:
            a.sql("CREATE TABLE t(x)", conn=conn)
            a.sql("SELECT dust_checkpoint()", conn=conn)
        box.led_by(*self.members)
        self.readers = [hold_up_checkpoint(SimpleNamespace(path=path)) for path in self.paths]

    def commit(self, rows=ROWS):
        for conn in self.connections:
            self.a.many("INSERT INTO t VALUES(?)", rows, conn=conn)
        return self

    def write_without_majority(self):
        self.a.sql("BEGIN IMMEDIATE")
        self.a.sql("INSERT INTO t VALUES('never committed')")
        for member in self.members[1:]:
            member.kill9()
        self.a.error("COMMIT")
        return self

    def kill(self):
        for member in self.members:
            member.kill9()
        for reader in self.readers:
            assert reader.execute("SELECT x FROM t").fetchall() == []
            reader.close()
        return self


@pytest.fixture
def serve():
    servers = []

    def start(path, *flags):
        servers.append(Serve(path, *flags).ready())
        return servers[-1]
    yield start
    for server in servers:
        server.p.kill()
        server.p.wait()


def content(path):
    return plain(path, "SELECT x FROM t")


def attempt(*args):
    return subprocess.run([DUST, *args], capture_output=True, text=True, env=child_env(), stdin=subprocess.DEVNULL)


def download(http, parameters, to):
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    with opener.open(f"http://{http}/db/backup?noleader&{parameters}") as reply:
        Path(to).write_bytes(reply.read())
        return reply.headers["X-Dust-Warning"]


def copy_in_every_way(box, crash, serve):
    """The rows in each copy, with what was said about it and the exit status, if there is one."""
    copies, http = {}, address()
    done = attempt("backup", "--stale", box.path("stopped.db"), crash.paths[0])
    copies["backup of a stopped member"] = content(box.path("stopped.db")), done.stderr, done.returncode
    serve(crash.paths[0], "--http", http)
    done = attempt("backup", "--stale", "--timeout", "300", box.path("added.db"), crash.paths[1])
    copies["backup of an added database"] = content(box.path("added.db")), done.stderr, done.returncode
    done = attempt("backup", "--stale", "--timeout", "300", box.path("all"), crash.root)
    for name in "app.db", "queue.db":
        copies["backup of the directory: " + name] = content(box.path("all/" + name)), done.stderr, done.returncode
    done = attempt("sql", "--stale", "--timeout", "300", "SELECT x FROM t", crash.paths[0])
    assert done.returncode == 0
    copies["sql"] = [(int(x),) for x in done.stdout.split()[1:]], done.stderr, None
    reader = box.worker()
    reader.open(f"file:{crash.paths[0]}?consistency=stale", uri=True)
    said = reader.one("SELECT dust_backup(?)", box.path("function.db"))
    copies["dust_backup"] = content(box.path("function.db")), said.partition(" bytes")[2], None
    for i, parameters in enumerate(["fmt=delete", "vacuum"]):
        warning = download(http, parameters, box.path(f"http{i}.db"))
        copies["HTTP with " + parameters] = content(box.path(f"http{i}.db")), warning or "", None
    warning = download(http, "fmt=sql", box.path("dump.sql"))
    loaded = sqlite3.connect(":memory:")
    loaded.executescript(Path(box.path("dump.sql")).read_text())
    copies["HTTP with fmt=sql"] = loaded.execute("SELECT x FROM t").fetchall(), warning or "", None
    return copies


@pytest.mark.short
def test_every_copy_has_the_commits(box, serve):
    crash = Crash(box).commit().kill()
    for way, (rows, said, status) in copy_in_every_way(box, crash, serve).items():
        assert (rows, said, status or 0) == (ROWS, "", 0), way


def test_no_copy_has_what_was_never_committed(box, serve):
    crash = Crash(box).commit().write_without_majority().kill()
    for way, (rows, said, status) in copy_in_every_way(box, crash, serve).items():
        assert rows == ROWS and status in (INCOMPLETE, None), way
        assert said.count("log has 1 more entry") == 1 and "`dust recover`" in said, way


def test_after_a_power_loss_every_copy_says_that_the_log_has_more(box, serve):
    crash = Crash(box).commit(ROWS[:5])
    watermark = Path(crash.a.path + "-dust/promise")
    flushed = watermark.read_bytes()
    crash.commit(ROWS[5:]).kill()
    watermark.write_bytes(flushed)
    for way, (rows, said, status) in copy_in_every_way(box, crash, serve).items():
        assert rows == ROWS[:5] and status in (INCOMPLETE, None) and "`dust recover`" in said, way


def test_a_member_that_has_kept_running_has_all_its_commits(box):
    crash = Crash(box).commit().write_without_majority()
    wait_until("it has no leader", lambda: crash.a.one("SELECT dust_leader()") is None)
    done = attempt("backup", "--stale", "--timeout", "300", box.path("copy.db"), crash.a.path)
    assert done.returncode == 0 and "`dust recover`" in done.stderr and content(box.path("copy.db")) == ROWS
    crash.a.sql("PRAGMA dust_consistency = local")
    assert "`dust recover`" in crash.a.one("SELECT dust_backup(?)", box.path("local.db"))


def test_a_healthy_member_does_not_warn(box):
    a, b, c = box.cluster(3)
    a.sql("CREATE TABLE t(x)")
    a.writer()
    c.kill9()
    for i, member in enumerate([a, b, c]):
        done = attempt("backup", "--stale", box.path(f"copy{i}.db"), member.path)
        assert (done.returncode, done.stderr) == (0, "")
    a.writer_stop()


def test_a_transaction_that_the_watermark_cuts_in_two(box):
    """Its chunks are committed one by one. The member must take all of them again when the cluster is back."""
    crash = Crash(box, timeout_ms=60000).commit()
    watermark = Path(crash.a.path + "-dust/promise")
    before = crash.a.index()
    seen = {}
    writing = crash.a.start("sql", conn="main", sql="INSERT INTO t SELECT randomblob(30000000)", params=[])
    while not writing.done():
        record = watermark.read_bytes()
        seen[int.from_bytes(record[32:40], "little")] = record
    crash.a.get(writing)
    inside = [record for committed, record in seen.items() if before < committed < crash.a.index()]
    crash.kill()
    watermark.write_bytes(inside[len(inside) // 2])
    said = run("backup", "--stale", "--timeout", "5000", box.path("copy.db"), crash.a.path, code=INCOMPLETE)
    assert "`dust recover`" in said and content(box.path("copy.db")) == ROWS
    for member in crash.members:
        member.restart(open_=False)
    for member in crash.members:
        member.open(f"file:{member.path}?consistency=stale", uri=True)
    wait_until("it has the transaction", lambda: crash.a.one("SELECT count(*) FROM t") == len(ROWS) + 1)
    box.same_files(*crash.members)


def test_the_cluster_goes_on_after_a_survivor_was_read(box):
    crash = Crash(box).commit().kill()
    run("backup", "--stale", "--timeout", "300", box.path("all"), crash.root)
    for member in crash.members:
        member.restart(open_=False)
        member.open(f"file:{member.path}?consistency=stale", uri=True)
    box.leader(*crash.members)
    for name in "app.db", "queue.db":
        run("sql", "INSERT INTO t VALUES(20)", f"{crash.root}/{name}")
        count = run("sql", "PRAGMA dust_consistency = linearizable; SELECT count(*) FROM t", box.path("b/" + name))
        assert count.split()[-1] == "21"
    box.same_files(*crash.members)


@pytest.mark.parametrize("several", [False, True])
@pytest.mark.parametrize("has_more", [False, True])
def test_a_survivor_completes_its_archive(box, several, has_more):
    url = "file://" + box.path("archive")
    crash = Crash(box, several)
    a = crash.a
    run("archive", a.path, "--to", url, "--once")
    crash.commit()
    if has_more:
        crash.write_without_majority()
    crash.kill()
    done = attempt("archive", a.path, "--to", url, "--once", "--timeout", "300")
    assert done.returncode == (INCOMPLETE if has_more else 0), done.stderr
    assert ("`dust recover`" in done.stderr) == has_more
    run("restore", url, box.path("restored.db"), *(["--database", "app.db"] if several else []))
    assert content(box.path("restored.db")) == ROWS


def test_a_survivor_cannot_leave_with_less_than_it_has(box):
    crash = Crash(box).commit().kill()
    run("leave", crash.a.path, "--timeout", "300", code=3)
    run("recover", crash.root, box.path("recovered"))
    assert content(box.path("recovered/app.db")) == content(box.path("recovered/queue.db")) == ROWS
