"""`dust run` passes on signals, the terminal and the exit status, and takes its program with it."""
import os
import pty
import select
import shutil
import signal
import subprocess
import tempfile

import pytest

import tool
from cluster import LIB, PYTHON, SLOW, address, child_env, plain, wait_until
from process_tree import is_running, signal_all, tree
from programs import dust_run, said

VIEW = ["--builtin-sqlite", "--"]
WRITER = """
#include <sqlite3.h>
#include <unistd.h>
int main(int argc, char **argv)
{
    sqlite3 *db;
    return sqlite3_open(argv[1], &db) != 0 ||
           sqlite3_exec(db, "CREATE TABLE t(x); INSERT INTO t VALUES(1)", 0, 0, 0) != 0 ||
           (argc > 3 && sqlite3_close(db)) || (argc > 2 && pause());
}
"""


@pytest.fixture(scope="module")
def own_sqlite(tmp_path_factory):
    """Gives a program with SQLite compiled in, which is linked with these flags."""
    def build(*flags):
        program = tmp_path_factory.getbasetemp() / ("writer" + "".join(flags))
        if not program.exists():
            subprocess.run(["cc", *flags, "-x", "c", "-", "-o", program, "-l:libsqlite3.a", "-lm"], input=WRITER,
                           text=True, check=True, stderr=subprocess.DEVNULL)
        return str(program)
    return build


@pytest.mark.short("static")
@pytest.mark.parametrize("flags", [[], ["-static"]], ids=["dynamic", "static"])
def test_a_program_with_its_own_sqlite_needs_no_flag(box, own_sqlite, flags):
    tool.run("run", "--db", "./*.db", "--bind", address(), "--", own_sqlite(*flags), "app.db", cwd=box.dir)
    assert tool.sql(box.path("app.db"), "SELECT x, dust_id() FROM t") == [[1, 1]]


@pytest.mark.parametrize("flags", [[], ["-static"]], ids=["dynamic", "static"])
def test_a_program_behind_a_script_is_replicated(box, own_sqlite, flags):
    first = address()
    os.mkdir(box.path("a"))
    os.mkdir(box.path("b"))
    run = dust_run(box, "--db", "./a/*.db", "--bind", first, "--", "sh", "-c",
                   own_sqlite(*flags) + " a/app.db && echo committed >&2; exec cat")
    said(run, "committed")
    assert tool.run("run", "--db", "./b/*.db", "--bind", address(), "--join", first, "--role", "standby", "--",
                    "sqlite3", "b/app.db", "SELECT x FROM t", cwd=box.dir) == "1\n"


def without_filter(how, *arguments):
    """An outer filter takes the only listener that a process can have."""
    if how == "flag":
        return ["--trap", "none", *arguments]
    return ["--", tool.DUST, "run", *arguments]


@pytest.mark.parametrize("how, db", [("flag", "app.db"), ("flag", "./*.db"), ("machine", "./*.db")])
def test_without_the_filter_the_write_of_another_sqlite_fails(box, own_sqlite, how, db):
    arguments = without_filter(how, "--db", db, "--bind", address(), "--", "sh", "-c", own_sqlite() + " app.db")
    output = tool.run("run", *arguments, cwd=box.dir, code=1)
    assert "app.db, because it has its own SQLite" in output
    assert plain(box.path("app.db"), "SELECT * FROM sqlite_schema") == []


@pytest.mark.parametrize("how", ["flag", "machine"])
@pytest.mark.parametrize("rest", ["", "stays", "closes and stays"], ids=["short", "long", "closed"])
def test_without_the_filter_a_static_writer_is_stopped(box, own_sqlite, how, rest):
    script = f"{own_sqlite('-static')} app.db {rest}; true"
    arguments = without_filter(how, "--db", "./*.db", "--bind", address(), "--restart", "--", "sh", "-c", script)
    assert "app.db was written without dust" in tool.run("run", *arguments, cwd=box.dir, code=1)

    tool.run("run", "--db", "./*.db", "--", "true", cwd=box.dir)
    assert tool.sql(box.path("app.db"), "SELECT dust_id()") == [[1]]


def test_the_sockets_of_systemd_are_for_the_program():
    script = 'LISTEN_PID=$$ WATCHDOG_PID=1 exec "$0" run -- sh -c \'echo $((LISTEN_PID - $$)) $WATCHDOG_PID\''
    assert subprocess.check_output(["sh", "-c", script, tool.DUST], env=child_env(), timeout=60 * SLOW) == b"0 1\n"


@pytest.mark.skipif(os.geteuid() != 0, reason="needs root")
def test_it_needs_no_privilege(own_sqlite):
    with tempfile.TemporaryDirectory() as folder:
        for name in tool.DUST, LIB, LIB.replace(".so", "-data.so"), own_sqlite("-static"):
            shutil.copy(name, folder)
        shutil.chown(folder, "nobody")
        subprocess.run(["./dust", "run", "--db", "app.db", "--bind", address(), "--lock", "app", "--",
                        "./writer-static", "app.db"],
                       cwd=folder, user="nobody", env=child_env(), check=True, timeout=60 * SLOW)
        assert plain(folder + "/app.db", "SELECT x FROM t") == [(1,)]


@pytest.mark.parametrize("command, status", [("exit 42", 42), ("kill -SEGV $$", -signal.SIGSEGV),
                                             ("kill -KILL $$", -signal.SIGKILL)])
def test_the_exit_status(box, command, status):
    assert dust_run(box, "--db", "app.db", "--bind", address(), *VIEW, "sh", "-c", command).end() == status


def test_signals_are_passed_on(box):
    run = dust_run(box, *VIEW, "env", "--default-signal=HUP",  # the tests may run under nohup
                   "sh", "-c", "trap 'echo HUP >&2' HUP; trap 'echo USR1 >&2' USR1; echo ready >&2; "
                   "while :; do read line; done")
    said(run, "ready")
    for name in "HUP", "USR1":
        run.p.send_signal(getattr(signal, "SIG" + name))
        said(run, name)
    run.p.terminate()
    assert run.p.wait(30 * SLOW) == -signal.SIGTERM


def test_the_terminal_reaches_the_program_once(box):
    program = """
import signal, sys
signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGINT])
print("ready")
signal.sigwait([signal.SIGINT])
input("interrupted")
sys.exit(11 + len(signal.sigpending()))"""
    pid, terminal = pty.fork()
    if pid == 0:
        os.execve(tool.DUST, ["dust", "run", *VIEW, PYTHON, "-c", program], child_env())
    for expected, typed in (b"ready", b"\x03"), (b"interrupted", b"\n"):
        seen = b""
        while expected not in seen:
            assert select.select([terminal], [], [], 30 * SLOW)[0], seen
            seen += os.read(terminal, 100)
        os.write(terminal, typed)
    assert os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1]) == 11
    os.close(terminal)


@pytest.mark.parametrize("victim", [0, 1], ids=["foreground", "launcher"])
def test_the_program_dies_with_dust(box, victim):
    run = dust_run(box, *VIEW, "sh", "-c", "setsid sh -c 'echo ready >&2; sleep 100' & wait")
    said(run, "ready")
    processes = wait_until("all have started", lambda: len(found := tree(run.pid)) >= 4 and found)
    signal_all([processes[victim]])
    wait_until("all have gone", lambda: not any(map(is_running, processes)))


@pytest.mark.parametrize("way", [["--builtin-sqlite"], ["--lock", "app"]], ids=["builtin", "lock"])
def test_a_server_behind_shells_gets_one_sigterm_and_time_to_stop(box, way):
    server = """
import signal, sys
signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGTERM])
print("ready", file=sys.stderr)
signal.sigwait([signal.SIGTERM])
print("again" if signal.sigtimedwait([signal.SIGTERM], 2) else "stopped in its own time", file=sys.stderr)"""
    run = dust_run(box, "--db", "app.db", "--bind", address(), *way, "--", "sh", "-c",
                   """sh -c '"$0" -c "$1"; true' "$0" "$1"; true""", PYTHON, server)
    said(run, "ready")
    run.p.terminate()
    assert run.p.wait(30 * SLOW) == -signal.SIGTERM
    said(run, "stopped in its own time")


def test_no_zombie_is_left(box):
    run = dust_run(box, *VIEW, "sh", "-c", "echo ready >&2; read line")
    said(run, "ready")
    processes = tree(run.pid)
    run.p.terminate()
    run.p.wait(30 * SLOW)
    assert [pid for pid in processes if os.path.exists("/proc/%d" % pid)] == []


def test_a_daemon_is_served_until_it_ends(box, own_sqlite):
    run = dust_run(box, "--db", "app.db", "--bind", address(), *VIEW, "sh", "-c",
                   "exec 3<&0; (read line <&3; %s app.db) & echo $$ >&2" % own_sqlite())
    wait_until("the first process has gone", lambda: run.stderr and not is_running(int(run.stderr[0])))
    assert run.end() == 0
    assert plain(box.path("app.db"), "SELECT x FROM t") == [(1,)]


def test_a_sandbox_without_the_feature_is_named_before_the_start(box):
    output = tool.run("run", *VIEW, tool.DUST, "run", *VIEW, "touch", "started", cwd=box.dir, code=1)
    assert "already uses seccomp user notification" in output and os.listdir(box.dir) == []


def test_with_an_archive(box, own_sqlite):
    url = "file://" + box.path("archive")
    tool.run("run", "--db", "app.db", "--bind", address(), "--archive", url, "--lock", "app", "--", own_sqlite(),
             "app.db", cwd=box.dir)
    tool.run("restore", url, box.path("restored.db"))
    assert plain(box.path("restored.db"), "SELECT x FROM t") == [(1,)]
