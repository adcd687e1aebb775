"""A member is up when its service is: dust run, signals, --timeout, dust ready, and what dust members shows."""
import contextlib
import os
import re
import signal
import subprocess
import urllib.request
from pathlib import Path

import pytest

from cluster import PYTHON, SHELL, SLOW, address, child_env, plain, wait_until
from tool import DUST, Serve, Served, as_json, run, sql, status

AS_PID_1 = ["unshare", "--pid", "--kill-child", "--mount-proc"]
needs_root = pytest.mark.skipif(os.getuid() != 0, reason="needs root")


@pytest.fixture
def spawn(box):
    """Starts dust in the box. What it prints on stderr is in the file `log`."""
    started = []

    def start(*args, prefix=(), **how):
        log = Path(box.path("%d.log" % len(started)))
        with log.open("w") as f:
            p = subprocess.Popen([*prefix, DUST, *args], stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=f,
                                 text=True, env=child_env(), cwd=box.dir,
                                 preexec_fn=lambda: signal.signal(signal.SIGINT, signal.SIG_DFL), **how)
        p.log = log
        started.append(p)
        return p

    yield start
    for p in started:
        p.kill()
        p.wait()
        print(p.args, p.log.read_text())


@pytest.fixture
def served(box):
    s = Served(box)
    yield s
    for serve in s.serves:
        serve.p.kill()
        serve.p.wait()


def is_ready(path):
    return subprocess.run([DUST, "ready", path], capture_output=True, env=child_env()).returncode == 0


def wait_ready(path):
    wait_until(path + " is ready", lambda: is_ready(path), 40, every=0.05)


def processes_in(box):
    """The names of the live processes whose current directory is the box, by pid."""
    found = {}
    for entry in Path("/proc").glob("[0-9]*"):
        with contextlib.suppress(OSError):
            if os.readlink(entry / "cwd") == box.dir:
                found[int(entry.name)] = (entry / "comm").read_text().strip()
    return found


def only_child(p):
    children = Path("/proc/%d/task/%d/children" % (p.pid, p.pid))
    return int(wait_until("it has a child", children.read_text, 10))


def roles(path):
    return [m["role"] for m in as_json("members", path)]


# ---- dust run ----

@pytest.mark.parametrize("program", [["cat"], ["sh", "-c", "read line; exit 0"]])
def test_run_starts_the_member_and_ends_it_before_the_program_has_exited(box, spawn, program):
    path = box.path("app.db")
    p = spawn("run", "--db", "app.db", "--bind", address(), "--", *program)
    wait_ready(path)
    run("sql", "CREATE TABLE t AS SELECT 1", path)
    p.stdin.close()
    assert p.wait(30 * SLOW) == 0
    assert not processes_in(box) and not is_ready(path)
    assert plain(path, "SELECT * FROM t") == [(1,)]
    # These come after 3 s.
    events = r"\S+Z dust: (\S+: member 1, at |this process hosts|role: leader|leader: member 1|members: 1 )"
    assert [line for line in p.log.read_text().splitlines() if not re.match(events, line)] == []


@pytest.mark.parametrize("pattern", ["data/*.db", "*/app.db", "@/*.db", "other.db:data/app.db"])
def test_run_finds_members_by_pattern_and_ends_them_when_the_program_is_killed(box, spawn, pattern):
    os.mkdir(box.path("data"))
    path = box.path("data/app.db")
    own = address()
    run("start", path, "--bind", own)
    plain(box.path("data/plain.db"), "CREATE TABLE t(x)")
    p = spawn("run", "--db", pattern.replace("@", box.dir), "--bind", own, "--", "cat")
    wait_ready(path)
    p.kill()
    wait_until("all have exited", lambda: not processes_in(box), 30)
    assert list(Path(box.dir).rglob("*-dust/member")) == [Path(path + "-dust/member")]


@pytest.mark.short
def test_run_leaves_the_program_its_input_status_and_no_children(box, spawn):
    code = """if True:
        import os, sys
        print(input(), sorted(os.listdir("/proc/self/fd")))
        try:
            os.wait()
        except ChildProcessError:
            sys.exit(42)"""
    p = spawn("run", "--db", "app.db", "--bind", address(), "--", PYTHON, "-c", code)
    wait_ready(box.path("app.db"))
    assert p.communicate("hello\n", 30 * SLOW)[0] == "hello ['0', '1', '2', '3']\n"
    assert p.returncode == 42


def test_run_of_a_short_command(box, spawn):
    own = address()
    for i in range(3):
        p = spawn("run", "--db", "app.db", "--bind", own, "--", SHELL, "app.db",
                  "CREATE TABLE IF NOT EXISTS t(x); INSERT INTO t VALUES(1)")
        assert p.wait(30 * SLOW) == 0
        assert not processes_in(box)
        assert plain(box.path("app.db"), "SELECT count(*) FROM t") == [(i + 1,)]


def test_two_processes_make_a_database_in_wal_mode_a_member_at_once(box):
    """As the program and `dust run` may."""
    workers = [box.worker(name) for name in "ab"]
    for i in range(8):
        path = box.path("%d.db" % i)
        subprocess.run([SHELL, path, "PRAGMA journal_mode = WAL; CREATE TABLE t(x)"], check=True, capture_output=True)
        code = "result = connect(arg, timeout=30).execute('SELECT dust_id()').fetchone()[0]"
        opens = [w.start("py", arg="file:%s?bind=127.0.0.1:0" % path, code=code) for w in workers]
        assert [w.get(opened) for w, opened in zip(workers, opens)] == [1, 1]


def test_run_follows_a_daemon(box, spawn):
    code = """if True:
        import os, signal
        if os.fork() == 0:
            os.setsid()
            if os.fork() == 0:
                print(os.getpid(), flush=True)
                os.closerange(0, 1024)
                signal.pause()"""
    p = spawn("run", "--db", "app.db", "--bind", address(), "--", PYTHON, "-c", code)
    daemon = int(p.stdout.readline())
    try:
        wait_ready(box.path("app.db"))
    finally:
        os.kill(daemon, signal.SIGTERM)
    assert p.wait(30 * SLOW) == 0
    wait_until("all have exited", lambda: not processes_in(box), 30)


def test_run_outlasts_ctrl_c(box, spawn):
    path = box.path("app.db")
    p = spawn("run", "--db", path, "--bind", address(), "--", "sh", "-c", "trap '' INT; echo trapped >&2; exec cat",
              start_new_session=True)
    wait_until("the program ignores the signal", lambda: "trapped" in p.log.read_text())
    wait_ready(path)
    host = status(path)["host_pid"]
    os.killpg(p.pid, signal.SIGINT)
    assert is_ready(path) and status(path)["host_pid"] == host
    p.stdin.close()
    assert p.wait(30 * SLOW) == 0


def test_run_lets_the_database_be_replaced_and_leave(box, spawn):
    path = box.path("app.db")
    spawn("run", "--db", path, "--bind", address(), "--", "cat")
    wait_ready(path)
    run("sql", "CREATE TABLE old(x)", path)
    os.unlink(path)
    assert run("run", "--", SHELL, path, "CREATE TABLE new(x); SELECT name FROM sqlite_master") == "new\n"
    wait_ready(path)
    run("leave", path)
    wait_until("its state has gone", lambda: not os.path.exists(path + "-dust"), 30)


def test_run_waits_for_its_cluster_while_the_program_runs(box, spawn):
    seed = address()
    p = spawn("run", "--db", "b.db", "--bind", address(), "--join", seed, "--", "sh", "-c", "echo started; exec cat")
    assert p.stdout.readline() == "started\n"
    wait_until("it says what it waits for", lambda: "waiting to join" in p.log.read_text(), 30)
    spawn("serve", "a.db", "--bind", seed)
    wait_ready(box.path("b.db"))


@needs_root
def test_run_as_process_1(box, spawn):
    path = box.path("app.db")
    p = spawn("run", "--db", path, "--bind", address(), "--", "sh", "-c", "read line; exit 7",
              prefix=AS_PID_1)
    wait_ready(path)
    run("sql", "CREATE TABLE t AS SELECT 1", path)
    p.stdin.close()
    assert p.wait(30 * SLOW) == 7
    assert plain(path, "SELECT * FROM t") == [(1,)]


@needs_root
def test_run_as_root_creates_the_database_for_the_owner_of_its_directory(box, spawn):
    os.mkdir(box.path("data"))
    os.chown(box.path("data"), 12345, 12345)
    spawn("run", "--db", "data/app.db", "--bind", address(), "--", "cat")
    wait_ready(box.path("data/app.db"))
    assert {os.stat(box.path("data/app.db-dust" + name)).st_uid for name in ("", "/placeholder")} == {12345}


APPLICATION = """
import contextlib, os, sqlite3
def app(environ, start):
    start("200 OK", [])
    if environ["PATH_INFO"] == "/health":
        return [b"up"]
    with contextlib.closing(sqlite3.connect(os.environ["APP_DB"], timeout=30, isolation_level=None)) as db:
        db.execute("CREATE TABLE IF NOT EXISTS hits(x)")
        db.execute("INSERT INTO hits VALUES(1)")
    return [b"written"]
"""


def test_rolling_restart_of_three_gunicorns(box, spawn):
    """Only the first gets writes, so the others never open their databases."""
    Path(box.path("application.py")).write_text(APPLICATION)
    paths = [box.path(name + ".db") for name in "abc"]
    raft, http = [address() for _ in paths], [address() for _ in paths]
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))

    def start(i):
        return spawn("run", "--db", paths[i], "--bind", raft[i], "--join", ",".join(raft), "--bootstrap-expect", "3",
                     "--", "gunicorn", "--bind", http[i], "--env", "APP_DB=" + paths[i], "application:app")

    def wait_for_worker(i):
        wait_until("it listens", lambda: "Listening at" in servers[i].log.read_text(), 30)
        assert opener.open("http://%s/health" % http[i], timeout=60).read() == b"up"

    def write():
        assert opener.open("http://" + http[0], timeout=60).read() == b"written"

    servers = [start(i) for i in range(3)]
    for i in range(3):
        wait_ready(paths[i])
        wait_for_worker(i)
    wait_until("three voters", lambda: roles(paths[0]) == ["voter"] * 3, 30)
    for i in (2, 1, 0):
        servers[i].terminate()
        assert servers[i].wait(60 * SLOW) == 0
        if i != 0:
            write()
        servers[i] = start(i)
        wait_ready(paths[i])
        wait_for_worker(i)
        write()
    wait_ready(paths[2])
    assert sql(paths[2], "SELECT count(*) FROM hits") == [[5]]
    for server in servers:
        server.terminate()
    assert [server.wait(60 * SLOW) for server in servers] == [0, 0, 0]


# ---- signals and --timeout ----

@pytest.mark.parametrize("prefix", [(), pytest.param(AS_PID_1, marks=needs_root)], ids=["plain", "process-1"])
@pytest.mark.parametrize("how", [signal.SIGTERM, signal.SIGINT])
@pytest.mark.parametrize("subcommand", ["serve", "join"])
def test_a_signal_ends_a_join(box, spawn, subcommand, how, prefix):
    """The join itself would wait for an hour."""
    p = spawn(subcommand, "b.db", "--bind", address(), "--join", address(), "--timeout", "3600000", prefix=prefix)
    wait_until("it is joining", lambda: os.path.exists(box.path("b.db-dust")), 30)
    os.kill(only_child(p) if prefix else p.pid, how)
    assert p.wait(10 * SLOW) == (0 if subcommand == "serve" else 128 + how if prefix else -how)


def test_a_signal_ends_a_wait_for_a_stalled_host_process(box, spawn):
    host = spawn("serve", "a.db", "--bind", address())
    wait_ready(box.path("a.db"))
    second, follow = spawn("serve", "a.db"), spawn("log", "--follow", "a.db")
    wait_until("it is attached", lambda: "members: " in second.log.read_text(), 30)
    assert follow.stdout.readline() != ""
    host.send_signal(signal.SIGSTOP)
    assert "not ready" in run("ready", box.path("a.db"), code=1)
    assert "timed out after 100 ms" in run("status", box.path("a.db"), "--timeout", "100", code=3)
    for p in (second, follow):
        p.terminate()
        assert p.wait(10 * SLOW) in (0, -signal.SIGTERM)


def test_a_leader_stops_although_no_voter_takes_over(served):
    leader = served.serves[served.leader()]
    for serve in served.serves:
        if serve is not leader:
            serve.p.kill()
    leader.p.terminate()
    assert leader.p.wait(10 * SLOW) == 0  # a transfer alone would wait for 30 s


def test_timeout_without_a_majority(box, served, spawn):
    a = served.paths[0]
    run("sql", "CREATE TABLE t(x)", a)
    for serve in served.serves[1:]:
        serve.end(signal.SIGKILL)
    assert "leader" in run("ready", a, code=1)
    wait_until("no leader", lambda: status(a)["role"] == "candidate", 30)
    commands = [("sql", "INSERT INTO t VALUES(1)"), ("sql", "PRAGMA dust_consistency = linearizable; SELECT * FROM t"),
                ("remove", "2"), ("promote", "2"), ("demote", "2"), ("transfer", "2")]
    for p in [spawn(*command, a, "--timeout", "200") for command in commands]:
        assert p.wait(60 * SLOW) == 3, p.args
        said = p.log.read_text()
        assert "timed out after 200 ms" in said or "sql" in p.args and "no leader is known" in said, p.args
    assert run("sql", "--consistency", "local", "SELECT count(*) FROM t", a).split()[-1] == "0"


def test_timeout_does_not_limit_work(box):
    run("start", box.path("a.db"), "--bind", address())
    assert run("sql", "SELECT dust_wait(1000000, 2500) AS n", box.path("a.db"), "--timeout", "2s").split()[-1] == "0"


@pytest.mark.parametrize("subcommand", ["serve", "join"])
def test_timeout_ends_a_join(box, subcommand):
    said = run(subcommand, box.path("b.db"), "--bind", address(), "--join", address(), "--timeout", "300", code=None)
    assert "within 300 ms" in said and not os.path.exists(box.path("b.db-dust"))


# ---- what a member says about itself ----

@pytest.mark.short
def test_ready_starts_nothing_and_creates_nothing(box):
    def files():
        return {path: path.stat().st_mtime_ns for path in Path(box.dir).rglob("*")}

    path = box.path("a.db")
    assert "not a member" in run("ready", path, code=1) and files() == {}
    run("start", path, "--bind", address())
    before = files()
    said = run("ready", path, code=1)
    assert "not running" in said and said.count("\n") == 1 and files() == before
    serve = Serve(path).ready()
    wait_ready(path)
    os.symlink(path, box.path("link.db"))
    assert run("ready", box.path("link.db")) == ""
    serve.end(signal.SIGKILL)
    assert "not running" in run("ready", path, code=1)


def test_serve_exits_when_its_member_is_removed(box, served):
    run("remove", str(status(served.paths[2])["id"]), served.paths[0])
    assert served.serves[2].p.wait(30 * SLOW) == 6
    served.serves[2].reader.join()
    assert "was removed" in served.serves[2].lines[-1]
    assert "RestartPreventExitStatus=2 6 7\n" in Path(DUST).with_name("dust@.service").read_text()


def test_serve_stays_while_its_disk_is_full(box, small_disk, spawn):
    disk = small_disk("disk", 64, 24)
    path = os.path.join(disk, "a.db")
    p = spawn("serve", path, "--bind", address())
    wait_ready(path)
    run("sql", "CREATE TABLE t(x)", path)
    with open(os.path.join(disk, "filler"), "ab", buffering=0) as filler, contextlib.suppress(OSError):
        while True:
            filler.write(bytes(1 << 20))

    def is_offline():
        run("sql", "UPDATE t SET x = randomblob(50000); INSERT INTO t SELECT 1 WHERE changes() = 0", path,
            "--timeout", "0", code=None)
        return "role: recovering" in p.log.read_text()

    wait_until("it is offline", is_offline, 60, every=0)
    assert "recovering" in run("ready", path, code=1)
    os.unlink(os.path.join(disk, "filler"))
    wait_ready(path)
    assert p.poll() is None


@pytest.mark.short
def test_members_shows_a_role_only_once_it_is_committed(box, spawn):
    """The demotion of the third member needs the second, which has just been stalled."""
    first = box.member("a")
    first.create(election=5000)
    others = [box.member(name) for name in "bc"]
    for member in others:
        member.join(first, election=5000)
    wait_until("three voters", lambda: roles(first.path) == ["voter"] * 3, 30)
    third, stored = others[1].id(), first.status()["stored_index"]
    others[0].freeze()
    try:
        spawn("demote", str(third), first.path)
        wait_until("the change is in the log", lambda: first.status()["stored_index"] > stored, 30)
        assert roles(first.path) == ["voter"] * 3
    finally:
        others[0].thaw()
    wait_until("it is committed", lambda: roles(first.path) == ["voter", "voter", "standby"], 30)
