"""The barrier of `dust run --files` (vfs/db/barrier.h), and races with a watcher that slow_watcher.c holds up."""
import contextlib
import fcntl
import os
import re
import signal
from pathlib import Path

import pytest

import tool
from cluster import SqlError, wait_until
from process_tree import signal_all
from sync_machines import FILES, WAYS, SyncSite, slow_watcher

INSERT = "INSERT INTO t VALUES(1);"


def start(box, *flags):
    return SyncSite(box, 1).start(*FILES, *flags, env=slow_watcher(box))


def n_rows(holder):
    return tool.sql(str(holder.data / "app.db"), "SELECT count(*) FROM t")[0][0]


def slow_down(holder, ms):
    (holder.folder / "slow").write_bytes(bytes(ms))


@contextlib.contextmanager
def paused(holder):
    with open(holder.folder / "pause") as file:
        fcntl.flock(file, fcntl.LOCK_EX)
        yield


def descriptors(pid):
    for fd in Path(f"/proc/{pid}/fd").iterdir():
        with contextlib.suppress(OSError):
            yield os.readlink(fd)


def await_reading(holder, name):
    path = os.path.realpath(holder.data / name)
    wait_until(f"the watcher has opened {name}", lambda: path in descriptors(holder.run.pid) or name in holder.stored(),
               every=0.1)


def open_shell(box, holder, env):
    shell = box.shell(env=env)
    shell.run(f".open {holder.data / 'app.db'}\n.timeout 30000\nSELECT * FROM t;\n.log stderr")
    return shell


def client(box, holder, timeout_ms=10000):
    """It has the lock's token, but does not end with `dust run`."""
    token = holder.run.py("import os; result = os.environ['LIBDUST_FENCE']")
    return open_shell(box, holder, {"LIBDUST_FENCE": token, "DUST_TIMEOUT": str(timeout_ms)})


def said(shell, text):
    """SQLite's log gets a long message in parts."""
    wait_until(text, lambda: text in re.sub(r"\[\.{3}\]\n.*?\[\.{3}\]", "", "".join(shell.stderr)))


def await_connection(shell):
    """The shell's commit then waits for the files."""
    wait_until("it has connected", lambda: any(
        line.split()[4] == "0005" and f"socket:[{line.split()[6]}]" in descriptors(shell.pid)
        for line in Path("/proc/net/unix").read_text().splitlines()))


def expect_refusal(shell, reason):
    shell.run(INSERT, check=False)
    said(shell, reason)


def test_a_watcher_that_stands_still_fails_the_commit(box):
    holder = start(box)
    shell = client(box, holder, 500)
    with paused(holder):
        holder.shell("echo 1 > f")
        expect_refusal(shell, "taking too long")
    holder.commit()
    assert n_rows(holder) == 1 and holder.stored() == {"f": 2}


def test_a_commit_waits_while_storing_makes_progress(box):
    holder = start(box)
    shell = client(box, holder, 1000)
    slow_down(holder, 50)
    holder.shell("for n in $(seq 280); do echo > $n; done")
    shell.run(INSERT)
    assert len(holder.stored()) == 280
    holder.says("a commit has been waiting for ").says("stored. dust is at " + str(holder.data))


@pytest.mark.parametrize("launcher", [[], ["--builtin-sqlite"], None], ids=["system", "builtin", "extension"])
def test_a_second_program_waits_for_its_files(box, launcher):
    holder = start(box)
    worker = box.worker("second") if launcher is None else holder.second_program(*launcher)
    worker.open(str(holder.data / "app.db"))
    slow_down(holder, 300)
    for name in "fg":
        (holder.data / name).write_text("1")
        worker.sql(INSERT)
        assert name in holder.stored()


def test_a_second_program_is_held_up_only_for_a_moment_by_a_dead_holder(box):
    holder = start(box)
    worker = box.worker("second", env={"DUST_TIMEOUT": "3000"})
    worker.open(str(holder.data / "app.db"))
    worker.sql(INSERT)
    holder.kill()

    def try_to_commit():
        try:
            return worker.sql(INSERT) == []
        except SqlError:
            return False
    assert not try_to_commit()
    tool.sql(str(holder.data / "app.db"), INSERT)  # it has never met that holder
    wait_until("it commits again", try_to_commit, every=0.3)


@pytest.mark.parametrize("moment", ["before the first commit", "between commits", "during a commit"])
def test_no_commit_passes_once_dust_run_has_died(box, moment):
    holder = start(box)
    shell = client(box, holder)
    if moment == "between commits":
        shell.run(INSERT)
    before = n_rows(holder)
    if moment == "during a commit":
        slow_down(holder, 100_000)
        holder.shell("echo 1 > f")
        shell.send(INSERT)
        await_connection(shell)
        holder.kill()
        said(shell, "has stopped watching")
    else:
        holder.kill()
    expect_refusal(shell, "`dust run` cannot be reached")
    assert n_rows(holder) == before


def test_a_second_program_gets_a_remedy_if_the_lock_is_lost_during_its_commit(box):
    site = SyncSite(box)
    holder = site.start(*FILES, env=slow_watcher(box))
    shell = open_shell(box, holder, {"DUST_TIMEOUT": "100000"})
    slow_down(holder, 200)
    holder.shell("for n in $(seq 500); do echo > $n; done")
    shell.send(INSERT)
    await_connection(shell)
    signal_all([holder.run.pid], signal.SIGSTOP)
    successor = site.next_holder()
    signal_all([holder.run.pid], signal.SIGCONT)
    said(shell, "are not stored (dust run --files): `dust run` has stopped watching them")
    said(shell, "The program has to exit")
    assert n_rows(successor) == 0


IN_A_CHILD = """
    import os, sqlite3, traceback
    if os.fork() == 0:
        try:
            exec(arg)
            db = sqlite3.connect("data/app.db", isolation_level=None)
            for name in "fg":
                os.write(os.open("data/" + name, os.O_WRONLY | os.O_CREAT), b"1")
                db.execute("INSERT INTO t VALUES(1)")
            os._exit(0)
        except BaseException:
            traceback.print_exc()
            os._exit(1)
    result = os.wait()[1]"""


@WAYS
@pytest.mark.parametrize("prelude", ["", "os.closerange(3, 65536); quiet = [os.eventfd(0) for _ in range(200)]"],
                         ids=["plain", "daemon"])
def test_a_forked_child_waits_for_its_files(box, way, prelude):
    holder = start(box, *way)
    slow_down(holder, 500)
    assert holder.run.py(IN_A_CHILD, prelude) == 0
    assert holder.stored() == {"f": 1, "g": 1}
    holder.shell("echo 1 > h")
    holder.commit()
    assert "h" in holder.stored()


@WAYS
@pytest.mark.other_users
@pytest.mark.skipif(os.geteuid() != 0, reason="to be another user takes root")
@pytest.mark.parametrize("grant", ["chown -R 65534 .", "chown 65534 . app.db", "chmod a+w . app.db .member"])
def test_a_program_that_has_changed_its_user_waits_for_its_files(box, way, grant):
    os.chmod(box.dir, 0o755)
    holder = start(box, *way)
    holder.run.close()
    holder.shell(grant)
    slow_down(holder, 500)
    assert holder.run.py(IN_A_CHILD, "os.setgroups([]); os.setgid(65534); os.setuid(65534)") == 0
    assert holder.stored() == {"f": 1, "g": 1}


@pytest.mark.parametrize("command", ["mv", "ln"])
def test_a_file_that_is_written_under_a_new_name_while_it_is_read(box, command):
    holder = start(box)
    slow_down(holder, 1000)
    for name in "round1", "round2", "f":
        (holder.data / name).write_text("0\n")  # an empty file is not opened
        await_reading(holder, name)
    holder.shell(f"{command} f g; echo 1 >> g")
    first = wait_until("a version has it", lambda: [v for v in [holder.stored()] if v.keys() & {"f", "g"}],
                       every=0.2)[0]
    assert (first.get("f"), first.get("g")) != (4, None)
