"""`dust run` as a service and as a container's process 1."""
import os
import signal
import subprocess
from pathlib import Path

import pytest

from cluster import PYTHON, Process, address, wait_until
from programs import children, dust_run, said, signal_all, tree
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
