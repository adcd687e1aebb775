"""Nothing makes the application stand still, or move, without a reason."""
import fcntl
import json
import os
import signal
import subprocess

import pytest

import tool
from cluster import PYTHON, child_env, wait_until
from machines import Machine, Site
from process_tree import signal_all

LONG_LEASE = ["--election", "20s"]  # the lease then outlasts a test's patience


def run(m, *program, flags=()):
    os.makedirs(m.file("data"), exist_ok=True)
    return m.spawn(tool.DUST, "run", "--data", "data", *m.member_flags(), *flags, "--", *program)


@pytest.fixture
def alone(box):
    with Site(box, "a") as site:
        yield site[0]


@pytest.mark.parametrize("victims", ["dust run", "all"])
def test_a_killed_run_does_not_wait_for_its_own_lease(alone, victims):
    run(alone, "sh", "-c", "echo working >&2; exec sleep 1000", flags=LONG_LEASE)
    alone.says("working")
    alone.kill() if victims == "all" else alone.process.p.kill()
    run(alone, "sh", "-c", "echo again >&2; exec sleep 1000", flags=LONG_LEASE)
    wait_until("it starts", lambda: "again" in alone.log(), 40)


@pytest.mark.parametrize("survivor", ["launcher", "child"])
def test_it_waits_while_a_part_of_the_former_program_is_left(alone, survivor):
    run(alone, "sh", "-c", "sleep 1000 & echo working >&2; wait", flags=LONG_LEASE)
    pids = alone.says("working").pids()
    launcher, = [pid for pid in pids if open(f"/proc/{pid}/comm").read() == "run-launcher\n"]
    os.kill(launcher, signal.SIGSTOP)
    try:
        alone.process.p.kill()
        if survivor == "child":
            os.kill(launcher, signal.SIGKILL)
        run(alone, "sh", "-c", "echo again >&2; exec sleep 1000", flags=LONG_LEASE)
        alone.says("waiting for the lock")
        assert alone.attempt(tool.DUST, "ready", "data", "--lock", "app").returncode == 1
        assert "again" not in alone.log()
    finally:
        signal_all(pids, signal.SIGKILL)
    alone.says("again")


@pytest.mark.second
def test_a_program_that_exits_after_a_steady_run_starts_again_in_place(box):
    """Its second run is short, and moves it."""
    program = "echo started >&2; test -e ran && exit 100; touch ran; sleep 63; exit 100"
    with Site(box) as site:
        for m in site:
            run(m, "sh", "-c", program)
        holder, = wait_until("it starts", lambda: [m for m in site if "started" in m.log()])
        wait_until("it moves", lambda: [m for m in site.besides(holder) if "started" in m.log()], 120)
        assert holder.log().count("started") == 2


POOL = """
import os, sqlite3, threading
def connect():
    return sqlite3.connect("data/app.db", timeout=0, isolation_level=None, check_same_thread=False)
def insert(db):
    try:
        db.execute("INSERT INTO t VALUES(1)")
    except sqlite3.OperationalError as error:
        print(error)
first, second = connect(), connect()
first.executescript("PRAGMA journal_mode=WAL; CREATE TABLE t(x); BEGIN IMMEDIATE; INSERT INTO t VALUES(0)")
(other := threading.Thread(target=insert, args=[second])).start()
other.join()
print("then", flush=True)

open("data/upload", "wb").write(os.urandom(30_000_000))
(other := threading.Thread(target=first.commit)).start()
while not open(f"/proc/self/task/{other.native_id}/wchan").read().count("poll") and other.is_alive():
    pass
insert(second)
other.join()
print(*second.execute("SELECT count(*) FROM t").fetchone())
"""


def test_a_writer_without_a_timeout_waits_only_for_one_that_dust_holds_up(alone):
    os.mkdir(alone.file("data"))
    output = alone.output_of(tool.DUST, "run", "--data", "data", *alone.member_flags(), "--no-restart", "--", PYTHON,
                             "-c", POOL)
    assert output == "database is locked\nthen\n2\n"


def test_a_returning_holder_takes_no_write_lease_for_its_dead_program(box):
    program = """if True:
        import signal, sqlite3, sys
        db = sqlite3.connect("data/app.db", timeout=30, isolation_level=None)
        db.executescript("CREATE TABLE IF NOT EXISTS t(x); BEGIN IMMEDIATE; INSERT INTO t VALUES(1)")
        print("writing", file=sys.stderr, flush=True)
        while "--goes-on" in open("mode").read():
            db.executescript("PRAGMA busy_timeout = 3000; BEGIN IMMEDIATE; INSERT INTO t VALUES(1); COMMIT")
        signal.pause()"""
    with Site(box) as site:
        for m in site:
            open(m.file("mode"), "w").close()
            run(m, PYTHON, "-c", program)
        former, = wait_until("it writes", lambda: [m for m in site if "writing" in m.log()])
        for m in site.besides(former):
            m.output_of("sh", "-c", "echo --goes-on > mode")
        former.kill()
        holder, = wait_until("another writes", lambda: [m for m in site.besides(former) if "writing" in m.log()])
        run(former, PYTHON, "-c", program)

        def count():
            return json.loads(holder.output_of(tool.DUST, "sql", "--json", "SELECT count(*) n FROM t", "data"))[0]["n"]
        former.says("waiting for the lock")
        before = count()
        wait_until("it goes on", lambda: count() > before + 1000)
        assert "locked" not in holder.log() and "write lock" not in former.log()


def test_a_log_that_nobody_reads_stops_no_member(box):
    m = Machine(box, "m")
    os.mkdir(m.file("data"))
    reader, writer = os.pipe()
    os.write(writer, b"\n" * fcntl.fcntl(writer, fcntl.F_SETPIPE_SZ, 4096))
    process = subprocess.Popen(m.argv(tool.DUST, "run", "--data", "data", "--bind", m.address, "--", "sh", "-c",
                                      "echo >> starts; exit 1"), stderr=writer, env=child_env())
    os.close(writer)
    try:
        wait_until("two starts", lambda: os.path.exists(m.file("starts")) and os.path.getsize(m.file("starts")) > 1)
        with open(reader) as log:
            assert any("lines of this log were dropped" in line for line in log)
            process.terminate()
            log.read()
    finally:
        process.kill()
        process.wait()
