"""`dust exec`: a command beside the program of `dust run --data`."""
import os
import signal
import sys

import pytest

import tool
from cluster import SLOW, wait_until
from data_machines import DataSite
from process_tree import tree
from sync_machines import WAYS

MIGRATE = """
import sqlite3, sys
sqlite3.connect("data/admin", isolation_level=None).execute("CREATE TABLE t AS SELECT 1 AS x")
sqlite3.connect("data/cache/local", isolation_level=None).execute("CREATE TABLE t(x)")
open("data/last", "w").write("written")
sys.exit(7)"""
WORKER = "echo started >&2; trap 'echo stopped > data/stopped; exit 0' TERM; sleep 600 & wait"


@WAYS
def test_it_has_the_programs_settings_and_its_files_are_stored(box, way):
    with DataSite(box, 1) as site:
        m = site[0]
        assert m.exec("true").returncode == 5
        (m.data / "cache").mkdir()
        site.start(*way, "--files-exclude", "data/cache")
        assert m.exec(sys.executable, "-S", "-c", MIGRATE).returncode == 7
        assert m.stored() == {"last": 7} and sorted(m.databases()) == ["admin", "app.db"]
        m.shell(f"{m.dust} exec . -- touch nested")
        assert (m.data / "nested").exists()

        second = m.attempt(*m.launcher(), "true")
        assert second.returncode == 3 and "dust exec" in second.stderr

        m.stop()
        assert m.exec("sh", "-c", "echo alone > data/alone; touch data/cache/more").returncode == 0
        assert sorted(m.stored()) == ["alone", "last", "nested"]
        m.output_of(m.dust, "leave", "data")
        assert not list(m.data.glob("*-dust"))


def test_it_runs_only_where_the_program_does_and_a_worker_follows_the_lock(box):
    with DataSite(box) as site:
        holder = site.start()
        standby = site.besides(holder)[0]
        refused = standby.exec("touch", "ran")
        assert refused.returncode == 3 and "runs the program" in refused.stderr
        assert not (standby.folder / "ran").exists()

        def start(machine, *flags):
            process = machine.spawn(machine.dust, "exec", *flags, "data", "--", "sh", "-c", WORKER)
            machine.processes.insert(0, machine.processes.pop())
            return process

        def starts(process):
            return sum("started" in line for line in process.stderr)

        def move_to(machine):
            tool.run("transfer", "--lock", "app", machine.address, str(machine.data))
            assert site.next_holder() is machine

        command, worker, waiting = start(holder), start(holder, "--wait"), start(standby, "--wait")
        wait_until("both run beside the program", lambda: starts(command) and starts(worker))
        assert starts(waiting) == 0
        move_to(standby)
        assert (standby.data / "stopped").read_text() == "stopped\n"
        assert command.p.wait(30 * SLOW) == 1 and worker.alive()
        wait_until("the other worker starts", lambda: starts(waiting))
        move_to(holder)
        wait_until("the first worker starts again", lambda: starts(worker) == 2)

        os.kill(holder.run.pid, signal.SIGKILL)
        wait_until("only the launcher is left of it", lambda: len(tree(worker.pid)) == 2)
        worker.p.terminate()
        assert worker.p.wait(30 * SLOW) == -signal.SIGTERM


@pytest.mark.skipif(os.geteuid() != 0, reason="it changes the user")
def test_root_becomes_the_user_of_dust_run(box):
    with DataSite(box, 1) as site:
        m = site[0]
        m.let_others_in()
        os.chown(m.data, 65534, 65534)
        site.start(prefix=["setpriv", "--reuid", "65534", "--regid", "65534", "--clear-groups"])
        done = m.exec("sh", "-c", "touch data/mine; id -u")
        assert done.stdout == "65534\n" and (m.data / "mine").stat().st_uid == 65534, done.stderr
