"""`dust run` as a service and as a container's process 1."""
import os
import signal
import sqlite3
import subprocess
import time
from pathlib import Path

import pytest

import tool
from cluster import PYTHON, Process, address, wait_until
from deadline import within
from process_tree import children, signal_all, tree
from programs import dust_run, said
from tool import DUST

# It says how many signals came within a moment of the first.
PROGRAM = """
import os, signal, sys
numbers = [signal.SIGTERM, signal.SIGINT]
signal.pthread_sigmask(signal.SIG_BLOCK, numbers)
if "apart" in sys.argv:
    os.setsid()
print("serving", file=sys.stderr, flush=True)
signal.sigwait(numbers)
print("signals: %d" % (1 + (signal.sigtimedwait(numbers, 1.5) is not None)), file=sys.stderr, flush=True)
"""
WAYS = {"lock": ["--lock", "app"], "view": ["--builtin-sqlite"], "restart": ["--restart", "--health", "true"]}


def serving(box, flags, *program, prefix=(), env=None):
    run = Process(box, [*prefix, DUST, "run", "--db", "a.db", "--bind", address(), *flags, "--", *program], env)
    said(run, "serving")
    return run


def assert_one_signal(run):
    assert said(run, "signals:") == "signals: 1\n"
    run.end()


@pytest.mark.short("all-lock")
@pytest.mark.parametrize("way", WAYS)
@pytest.mark.parametrize("whom", ["all", "all, upwards", "dust run"])
def test_the_program_gets_one_sigterm(box, way, whom):
    run = serving(box, WAYS[way], PYTHON, "-c", PROGRAM)
    pids = tree(run.pid)
    signal_all({"all": pids, "all, upwards": pids[::-1], "dust run": pids[:1]}[whom], signal.SIGTERM)
    assert_one_signal(run)
    assert run.p.returncode == 0


@pytest.mark.parametrize("whom", ["all", "dust run"])
def test_so_does_one_behind_a_shell(box, whom):
    run = serving(box, WAYS["restart"], "sh", "-c", '"$@"; exit', "sh", PYTHON, "-c", PROGRAM)
    signal_all(tree(run.pid) if whom == "all" else [run.pid], signal.SIGTERM)
    assert_one_signal(run)


@pytest.mark.parametrize("where", ["together", "apart"])
def test_a_signal_to_the_process_group(box, where):
    run = serving(box, WAYS["lock"], PYTHON, "-c", PROGRAM, where, prefix=["env", "-u", "INVOCATION_ID", "setsid"])
    os.killpg(run.pid, signal.SIGTERM)
    assert_one_signal(run)


def test_systemd_reaches_a_program_in_a_session_of_its_own(box):
    run = serving(box, WAYS["lock"], PYTHON, "-c", PROGRAM, "apart", env={"INVOCATION_ID": "1"})
    signal_all(tree(run.pid), signal.SIGTERM)
    assert_one_signal(run)


@pytest.mark.parametrize("pattern", [b"--lock", b"sigwait"])
def test_a_signal_to_those_whose_command_line_matches(box, pattern):
    run = serving(box, WAYS["lock"], PYTHON, "-c", PROGRAM)
    signal_all([pid for pid in tree(run.pid) if pattern in Path("/proc/%d/cmdline" % pid).read_bytes()], signal.SIGTERM)
    assert_one_signal(run)


def test_losing_the_majority_during_a_stop_adds_no_signal(box):
    a, b = box.cluster(2)
    run = dust_run(box, "--db", a.path, "--lock", "app", "--", PYTHON, "-c", PROGRAM.replace("1.5", "30"))
    said(run, "serving")
    b.kill9()
    run.p.terminate()
    assert run.end() == -signal.SIGKILL and not any("signals:" in line for line in run.stderr)


@pytest.mark.skipif(os.geteuid() != 0, reason="needs root")
@pytest.mark.parametrize("command", [["serve", "a.db"], *(["run", "--db", "a.db", *way] for way in WAYS.values())],
                         ids=["serve", *WAYS])
def test_process_1_reaps_orphans(box, command):
    program = ["--", "cat"] if command[0] == "run" else []
    container = Process(box, ["unshare", "--pid", "--kill-child", "--mount-proc", DUST, *command, "--bind", address(),
                              *program])
    wait_until("the member runs", lambda: os.path.exists(box.path("a.db-dust/socket")))
    first, = children(container.pid)
    subprocess.run(["nsenter", "--target", str(first), "--pid", "sh", "-c", "sleep 100 & sleep 100 &"], check=True)
    orphans = wait_until("both are there", lambda: (found := [
        pid for pid in map(int, Path("/proc/%d/task/%d/children" % (first, first)).read_text().split())
        if Path("/proc/%d/comm" % pid).read_text() == "sleep\n"])[1:] and found)
    signal_all(orphans)
    wait_until("they are reaped", lambda: not any(os.path.exists("/proc/%d" % pid) for pid in orphans))
    assert container.alive()


# ---- a whole cluster ----

# It saves its state so many seconds after a signal.
SAVER = """
import os, signal, sqlite3, sys, time
numbers = [signal.SIGTERM, signal.SIGINT, signal.SIGQUIT, signal.SIGWINCH]
signal.pthread_sigmask(signal.SIG_BLOCK, numbers)
db = sqlite3.connect(sys.argv[1], isolation_level=None, timeout=30)
db.execute("CREATE TABLE IF NOT EXISTS t(token)")
print("serving", file=sys.stderr, flush=True)
signal.sigwait(numbers)
time.sleep(float(sys.argv[2]))
db.execute("INSERT INTO t VALUES(?)", (os.environ["DUST_LOCK_TOKEN"],))
print("saved", file=sys.stderr, flush=True)
"""
GRACE_S = 10  # of a container


def count(runs, text):
    return sum(text in line for run in runs for line in run.stderr)


def three(box, delay, *flags, prefix=()):
    """The holder, and then the two standbys. Each is named after its database."""
    addresses = {name + ".db": address() for name in "abc"}
    runs = [Process(box, [*prefix, DUST, "run", "--db", path, "--bind", bind, "--join", ",".join(addresses.values()),
                          "--bootstrap-expect", "3", "--lock", "app", *flags, "--",
                          PYTHON, "-c", SAVER, path, str(delay)], None, path) for path, bind in addresses.items()]
    wait_until("one serves and two wait", lambda: count(runs, "serving") and count(runs, "which member") == 2, 60)
    runs.sort(key=lambda run: -count([run], "serving"))
    for run in runs:
        wait_until("it knows the others", lambda: sorted(
            tool.sql(box.path(run.name), "SELECT state FROM dust_programs")) == [["running"], ["waiting"], ["waiting"]])
    return runs


def stop(runs, number=signal.SIGTERM, apart=0):
    """Returns the seconds until all have ended."""
    began = time.monotonic()
    for place, run in enumerate(runs):
        time.sleep(max(0, began + place * apart - time.monotonic()))
        run.p.send_signal(number)
    for run in runs:
        run.end()
    return time.monotonic() - began


@pytest.mark.parametrize("flags", [[], ["--builtin-sqlite"]], ids=["system", "builtin"])
@pytest.mark.parametrize("place, apart, delay",
                         [(0, 0, 0.5), (0, 0, 3), (0, 0.5, 0), (0, 0.5, 2), (1, 0.5, 2), (2, 0.5, 2)])
def test_all_stop_together_and_the_last_write_is_committed(box, flags, place, apart, delay):
    holder, *runs = three(box, delay, *flags)
    runs.insert(place, holder)
    assert stop(runs, apart=apart) < GRACE_S - 2
    assert holder.p.returncode == 0 and count(runs, "saved") == count(runs, "serving")
    assert delay == 0 or count(runs, "took the lock") == count([holder], "took the lock")


def test_so_it_is_if_the_leader_goes_first_and_the_holder_last(box):
    holder, leader, other = three(box, 2)
    time.sleep(2.5)  # the holder asks for the leadership once, 2 s after its start
    tool.run("transfer", str(tool.status(box.path(leader.name))["id"]), box.path(holder.name))
    assert stop([leader, other, holder], apart=0.5) < GRACE_S - 2
    assert holder.p.returncode == 0 and count([holder], "saved")


@pytest.mark.parametrize("number", [signal.SIGTERM, signal.SIGQUIT, signal.SIGINT], ids=lambda number: number.name)
def test_the_last_write_reaches_the_archive(box, number):
    url = "file://" + box.path("archive")
    runs = three(box, 1.5, "--builtin-sqlite", "--restart", "--archive", url, prefix=["env", "--default-signal"])
    assert stop(runs, number) < GRACE_S - 2
    assert [run.p.returncode for run in runs] == [0, -number, -number]
    tool.run("restore", url, box.path("restored.db"))
    assert sqlite3.connect(box.path("restored.db")).execute("SELECT count(*) FROM t").fetchall() == [(1,)]


def test_a_standby_alone_stops_soon(box):
    holder, standby, _ = three(box, 0)
    assert stop([standby]) < 3 and holder.alive() and not count([holder], "saved")


def test_a_second_signal_or_the_limit_ends_the_wait(box):
    holder, first, second = runs = three(box, 100)
    began = time.monotonic()
    signal_all([run.pid for run in runs], signal.SIGTERM)
    said(first, "keeping the member running")
    assert stop([first]) < 2 and second.alive()
    assert second.end() == -signal.SIGTERM
    within(time.monotonic() - began, GRACE_S)


@pytest.mark.parametrize("flags", [[], ["--builtin-sqlite"]], ids=["system", "builtin"])
def test_a_holder_without_a_majority_stops_in_time(box, flags):
    holder, *standbys = three(box, 0, *flags)
    for run in standbys:
        run.kill9()
    assert stop([holder]) < GRACE_S - 2
    assert holder.p.returncode != 0 and not count([holder], "saved")


@pytest.mark.skipif(os.geteuid() != 0, reason="needs root")
def test_sigwinch_stops_process_1_only_if_the_program_exits_upon_it(box):
    holder, *standbys = three(box, 0, "--restart", prefix=["unshare", "--pid", "--kill-child", "--mount-proc"])
    for run in standbys:
        signal_all(children(run.pid), signal.SIGWINCH)
        said(run, "STOPSIGNAL SIGTERM")
    signal_all(children(holder.pid), signal.SIGWINCH)
    assert holder.end() == 0 and count([holder], "saved")
    wait_until("a standby takes over", lambda: count(standbys, "serving"))


def test_elsewhere_sigwinch_is_only_passed_on(box):
    run = serving(box, ["--restart"], PYTHON, "-c", SAVER, "a.db", "0", env={"DUST_LOCK_TOKEN": "1"})
    run.p.send_signal(signal.SIGWINCH)
    wait_until("it is started again", lambda: count([run], "serving") == 2)
