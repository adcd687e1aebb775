"""`dust run --health` and `--restart`, and a lock that leaves a member on which its program cannot work."""
import contextlib
import json
import os
import signal
import sqlite3
import struct
import urllib.request
from pathlib import Path

import pytest

import old_release
import tool
from cluster import LIB, PYTHON, address, free_port, wait_until
from machines import Machine
from process_tree import is_running, signal_all
from programs import dust_run, said

# A web server, which a file with its port's name controls: "sick" answers with 500, "hung" not at all, and "bad" exits.
SERVER = """
import http.server, os, pathlib, signal, sqlite3, sys
path, port = sys.argv[1], sys.argv[2]
mode = lambda: pathlib.Path(port).read_text()
with open("../starts", "a") as starts:
    print(port, os.getpid(), file=starts)
if mode() == "bad":
    sys.exit(9)
class Handler(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        if mode() == "hung":
            signal.signal(signal.SIGTERM, signal.SIG_IGN)
            db.execute("BEGIN IMMEDIATE")
            signal.pause()
        try:
            db.execute("INSERT INTO t VALUES(?)", (port,))
        except sqlite3.Error:
            pass
        self.send_response(500 if mode() == "sick" else 200)
        self.end_headers()
    def log_message(self, *_):
        pass
db = sqlite3.connect(path, isolation_level=None, timeout=1)
db.execute("CREATE TABLE IF NOT EXISTS t(port)")
http.server.HTTPServer(("127.0.0.1", int(port)), Handler).serve_forever()
"""
PRELOAD = os.path.join(os.path.dirname(LIB), "tests", "libfaults_preload.so")
FLUSH_MS_AT = 40  # tests/faults/preload.c


class WebMachine(Machine):
    def __init__(self, *place):
        super().__init__(*place)
        self.path, self.port, self.http = self.file("app.db"), free_port(), address()
        self.set("well")

    def set(self, mode):
        Path(self.file("mode")).write_text(mode)
        os.rename(self.file("mode"), self.file(str(self.port)))

    def start(self, *flags, db=None, env=None):
        flags = [flag.format(port=self.port) for flag in flags]
        self.spawn(tool.DUST, "run", "--db", db or self.path, *self.member_flags(), "--http", self.http, *flags, "--",
                   PYTHON, "-c", SERVER, self.path, self.port, env=env)
        return self

    def is_ready(self):
        return tool.run("ready", "--lock", "app", self.path, code=None) == ""

    def findings(self):
        return {f["check"]: f for f in json.loads(tool.run("doctor", "--json", self.path, code=None))}

    def metrics(self):
        with urllib.request.urlopen("http://%s/metrics" % self.http) as answer:
            return answer.read().decode()


URL = ["--health", "http://127.0.0.1:{port}/"]


def starts(box):
    with contextlib.suppress(FileNotFoundError):
        return [tuple(map(int, line.split())) for line in Path(box.path("starts")).read_text().splitlines()]
    return []


def await_start(box, number):
    """The port and the pid."""
    return wait_until("copy %d starts" % number, lambda: starts(box)[number - 1:], 60)[0]


def three(box, *flags, first=None, db="app.db", env=lambda machine: None):
    """The first of them holds the lock."""
    machines = [first or WebMachine(box, "a"), WebMachine(box, "b"), WebMachine(box, "c")]
    for m in machines:
        join = ["--join", machines[0].address] if m is not machines[0] else []
        m.start("--lock", "app", *join, *flags, db=m.file(db), env=env(m))
        if join:
            said(m.process, "waiting for the lock app, which")
        else:
            await_start(box, 1)
            wait_until("it is ready", lambda: os.path.exists(m.path) and m.is_ready())
    wait_until("all vote", lambda: [m["role"] for m in tool.as_json("members", machines[0].path)] == ["voter"] * 3)
    return machines


def all_are_up(machines):
    return all(m.process.alive() for m in machines) and \
        [m["state"] for m in tool.as_json("members", machines[0].path)] == ["up"] * 3


@pytest.mark.parametrize("fault, flags", [("hung", []), ("stopped", []),
                                          pytest.param("sick", ["--builtin-sqlite"], marks=pytest.mark.sanitize)])
def test_a_copy_that_fails_its_check_is_replaced(box, fault, flags):
    a, b, c = machines = three(box, *URL, *flags)
    _, pid = await_start(box, 1)
    if fault == "stopped":
        signal_all([pid], signal.SIGSTOP)
    else:
        a.set(fault)
    wait_until("the probe fails", lambda: not a.is_ready())
    assert wait_until("another member's doctor sees it", lambda: b.findings().get("program_failing"))["member"] == 1
    port, _ = await_start(box, 2)
    assert port != a.port and not is_running(pid)
    wait_until("the next copy is ready", lambda: b.is_ready() or c.is_ready())
    wait_until("all members are up", lambda: all_are_up(machines))
    assert "kept failing its health check" in a.findings()["program_restarts"]["advice"]
    assert 'dust_program_restarts_total{name="app"} 1\n' in a.metrics()


def test_the_probe_follows_the_check_and_a_short_failure_stops_nothing(box):
    m = WebMachine(box, "a")
    m.set("sick")
    m.start("--lock", "app", *URL)
    await_start(box, 1)
    wait_until("it says why", lambda: "is starting: the URL answers with status 500" in tool.run(
        "ready", "--lock", "app", m.path, code=1))
    assert "program_starting" in m.findings()
    for _ in range(2):
        m.set("well")
        wait_until("it is ready", m.is_ready)
        assert 'dust_program_up{name="app"} 1\n' in m.metrics()
        m.set("sick")
        wait_until("it is failing", lambda: 'dust_program_check_failing{name="app"} 1\n' in m.metrics())
        assert not m.is_ready()
    assert len(starts(box)) == 1


def test_the_log_says_once_why_a_check_has_not_passed_yet(box):
    run = dust_run(box, "--db", "a.db", "--bind", address(), "--health", "test -e well", "--", "cat")
    said(run, "has not passed its health check yet: the command")
    Path(box.path("well")).touch()
    said(run, "passes its health check")
    assert sum("has not passed" in line for line in run.stderr) == 1


@pytest.mark.sanitize
def test_without_a_lock_it_is_restarted_in_place_and_its_own_exit_passes_through(box):
    m = WebMachine(box, "a").start("--health", "grep well {port} || exec sleep 100")
    said(m.process, "passes its health check")
    m.set("other")
    said(m.process, "the command did not end within 5 s")
    said(m.process, "starting the program again in 1 s")
    _, pid = await_start(box, 2)
    signal_all([pid], signal.SIGUSR1)
    assert m.process.end() == -signal.SIGUSR1


@pytest.mark.short
def test_a_crash_and_a_bad_release_cost_no_member(box):
    a, b, c = machines = three(box, "--restart")
    b.set("bad")
    c.set("bad")
    signal_all([await_start(box, 1)[1]], signal.SIGSEGV)
    said(a.process, "the program was killed by SIGSEGV")
    assert await_start(box, 2)[0] != a.port
    wait_until("it is back on the one good machine", lambda: starts(box)[1:] and starts(box)[-1][0] == a.port, 60)
    wait_until("it is ready", a.is_ready)
    assert all_are_up(machines) and len(starts(box)) < 10
    wait_until("every member knows", lambda: tool.sql(
        c.path, "SELECT sum(restarts) FROM dust_programs") == [[len(starts(box)) - 1]])


def test_a_program_that_exits_at_once_is_started_less_and_less_often(box):
    run = dust_run(box, "--db", "a.db", "--bind", address(), "--restart", "--", "sh", "-c", "sleep 100 & exit 3")
    said(run, "again in 4 s")
    assert [line.split()[-2] for line in run.stderr if "again in" in line] == ["1", "2", "4"]
    assert tool.sql(box.path("a.db"), "SELECT name, restarts, problem FROM dust_programs") == [
        ["sh", 3, "it exited with 3"]]
    run.p.terminate()
    assert run.end() == -signal.SIGTERM


def test_a_program_that_waits_for_a_majority_is_left_alone(box):
    a, b = box.cluster(2)
    a.sql("CREATE TABLE t(x)")
    run = dust_run(box, "--db", a.path, "--health", "test ! -e sick", "--", "cat")
    control = dust_run(box, "--db", "alone.db", "--bind", address(), "--health", "test ! -e sick", "--", "cat")
    for each in run, control:
        said(each, "passes its health check")
    b.kill9()
    wait_until("there is no leader", lambda: a.one("SELECT dust_leader()") is None)
    Path(box.path("sick")).touch()
    said(control, "starting the program again")
    wait_until("that one has started again", lambda: tool.sql(
        box.path("alone.db"), "SELECT state FROM dust_programs") == [["starting"]])
    assert a.sql("SELECT state, restarts FROM dust_programs WHERE is_self") == [("failing", 0)]


@pytest.mark.parametrize("where", ["here", "on another member"])
def test_a_program_that_waits_for_another_ones_transaction_is_left_alone(box, where):
    a, b = box.cluster(2)
    run = dust_run(box, "--db", a.path, "--health", "test ! -e sick", "--", "cat")
    control = dust_run(box, "--db", "alone.db", "--bind", address(), "--health", "test ! -e sick", "--", "cat")
    for each in run, control:
        said(each, "passes its health check")
    (a if where == "here" else b).sql("BEGIN IMMEDIATE")
    Path(box.path("sick")).touch()
    wait_until("the other one has started again", lambda: tool.sql(
        box.path("alone.db"), "SELECT state, restarts FROM dust_programs") == [["starting", 1]])
    assert a.sql("SELECT state, restarts FROM dust_programs WHERE is_self") == [("failing", 0)]


GROWING = """
import sqlite3, sys, time
db = sqlite3.connect(sys.argv[1], isolation_level=None)
db.executescript("CREATE TABLE IF NOT EXISTS t(x); PRAGMA cache_size = 10; BEGIN IMMEDIATE")
while True:
    db.execute("INSERT INTO t VALUES(zeroblob(100000))")
    time.sleep(float(sys.argv[2]))
"""


@pytest.mark.parametrize("way", [[], ["--builtin-sqlite"]], ids=["system", "builtin"])
def test_a_transaction_that_grows_is_no_hang_and_one_that_stands_still_is(box, way):
    runs = {name: dust_run(box, "--db", name, "--bind", address(), *way, "--health", "test ! -e sick", "--",
                           PYTHON, "-c", GROWING, name, pause) for name, pause in [("a.db", "0.2"), ("b.db", "600")]}
    for run in runs.values():
        said(run, "passes its health check")
    Path(box.path("sick")).touch()
    said(runs["b.db"], "starting the program again")
    wait_until("it has", lambda: tool.sql(box.path("b.db"), "SELECT state FROM dust_programs") == [["starting"]])
    assert tool.sql(box.path("a.db"), "SELECT state, restarts FROM dust_programs") == [["failing", 0]]


@pytest.mark.parametrize("lock", [["--lock", "app"], []], ids=["lock", "no lock"])
def test_it_ends_well_when_its_member_leaves(box, lock):
    first = box.member("first").create()
    machines = [WebMachine(box, name).start("--join", first.address, "--restart", *URL, *lock) for name in "ab"]
    port, pid = await_start(box, 1)
    wait_until("all vote", lambda: first.one("SELECT count(*) FROM dust_members WHERE role = 'voter'") == 3)
    for m in sorted(machines, key=lambda m: m.port == port):
        tool.run("leave", m.path)
        assert m.process.end() == 0
        said(m.process, "stopping, because the member has left")
    assert not is_running(pid)


# ---- a member on which the program cannot work ----

def assert_it_moves(box, machines, reason):
    said(machines[0].process, "passing the lock app on, because " + reason)
    assert await_start(box, 2)[0] != machines[0].port and machines[0].process.alive()


def assert_the_others_know(machines, cause):
    wait_until("the doctor has the cause",
               lambda: cause in machines[1].findings().get("cannot_take_over", {"advice": ""})["advice"])


def block_a_database(on, by):
    with contextlib.closing(sqlite3.connect(on.file("other.db"))) as plain:
        plain.execute("CREATE TABLE own(x)")
    tool.run("sql", "CREATE TABLE t(x)", by.file("other.db"))


def test_the_lock_leaves_a_blocked_database_and_is_not_moved_there(box):
    a, b, _ = machines = three(box, db="*.db")
    block_a_database(a, b)
    assert_it_moves(box, machines, "a database is blocked")
    assert "stays where it is" in tool.run("transfer", "--lock", "app", "1", b.path, code=1)


def test_a_holder_is_not_ready_if_all_its_databases_are_blocked(box):
    a, b = box.path("a"), box.path("b")
    for folder in a, b:
        os.mkdir(folder)
        with contextlib.closing(sqlite3.connect(folder + "/app.db")) as plain:
            plain.execute("CREATE TABLE own(x)")
    first = address()
    dust_run(box, "--db", a + "/*.db", "--bind", first, "--lock", "other", "--", "cat")
    wait_until("the first is ready", lambda: tool.run("ready", "--lock", "other", a, code=None) == "")
    dust_run(box, "--db", b + "/*.db", "--bind", address(), "--join", first, "--lock", "app", "--", "cat")
    wait_until("it says why",
               lambda: "the database app.db is blocked" in tool.run("ready", "--lock", "app", b, code=None))
    tool.run("ready", "--lock", "app", b, code=1)
    tool.run("sql", "CREATE TABLE t(x)", a + "/tenant.db")
    wait_until("it has something to serve", lambda: tool.run("ready", "--lock", "app", b, code=None) == "")


def test_but_it_is_not_given_up_again_for_members_whose_program_fails(box):
    a, b, c = three(box, "--restart", db="*.db")
    b.set("bad")
    c.set("bad")
    block_a_database(a, b)
    wait_until("it is back", lambda: starts(box)[1:] and starts(box)[-1][0] == a.port, 60)
    count = len(starts(box))
    wait_until("twice the time for an obstacle has passed", lambda: tool.sql(
        a.path, "SELECT unixepoch() - unixepoch(since) > 7 FROM dust_locks") == [[1]])
    assert len(starts(box)) == count and a.is_ready()


def test_the_lock_leaves_a_full_disk(box, small_disk):
    folder = small_disk("a", 64, 1)
    machines = three(box, first=WebMachine(box, "a"))
    free = os.statvfs(folder)
    with open(folder + "/more", "wb") as file:
        os.posix_fallocate(file.fileno(), 0, free.f_bavail * free.f_frsize - (1 << 20))
    assert_it_moves(box, machines, "the disk is full")
    assert_the_others_know(machines, "its disk is full")


def test_the_lock_leaves_a_slow_disk(box):
    def env(m):
        Path(f"{m.folder}.control").write_bytes(bytes(4096))
        return {"LD_PRELOAD": ":".join(filter(None, [os.environ.get("DUST_PRELOAD"), PRELOAD])),
                "FAULTS_DIR": f"{m.folder}/", "FAULTS_CONTROL": f"{m.folder}.control"}

    machines = three(box, *URL, "--trap", "none", env=env)  # beside that library, the filter would mean the view
    with open(f"{machines[0].folder}.control", "r+b") as file:
        os.pwrite(file.fileno(), struct.pack("<i", 400), FLUSH_MS_AT)
    wait_until("the lock moves", lambda: starts(box)[1:], 60)
    assert_it_moves(box, machines, "the disk is slow")
    assert_the_others_know(machines, "its disk is slow")


# ---- the flags, and other releases ----

@pytest.mark.parametrize("flags, text", [
    (["--health", ""], "--health"),
    (["--health", "localhost:8000/health"], "a URL such as http://"),
    (["--health", "tcp://127.0.0.1:1"], "a URL such as http://"),
    (["--health", "http://"], "the URL must be"),
    (["--restart", "--lock", "a", "--no-wait"], "does not go with --restart"),
])
def test_bad_flags(box, flags, text):
    assert text in tool.run("run", "--db", "a.db", "--bind", address(), *flags, "--", "true", code=2, cwd=box.dir)
    assert os.listdir(box.dir) == []


def test_it_works_beside_a_host_process_of_the_last_release(box):
    m = box.member("old", load=False)
    m.call("load", lib=old_release.built("0.8.0", "libdust.so"), conn="loader")
    m.create()
    run = dust_run(box, "--db", m.path, "--lock", "app", "--restart", "--health", "true", "--", "sh", "-c", "read x")
    said(run, "passes its health check")
    tool.run("ready", "--lock", "app", m.path)
    assert run.p.stdin.write("\n")
    said(run, "the program exited with 0")
