"""What an interrupted backup, restore or recovery leaves behind does not block the next one."""
import fcntl
import glob
import os
import shutil
import signal
import subprocess

import pytest

from cluster import SLOW, child_env, plain, wait_until
from tool import DUST, run, sql


@pytest.fixture
def data(box):
    """The directory of a stopped member, with the database a.db."""
    os.mkdir(box.path("data"))
    plain(box.path("data/a.db"), "CREATE TABLE t AS SELECT 7 AS x")
    run("start", box.path("data/a.db"), "--bind", "127.0.0.1:0")
    return box.path("data")


def leave_behind(dest):
    """What a command leaves if it is killed, and a link that must not be followed."""
    os.makedirs(dest + "-dust.partial/copy/closed")
    os.symlink(os.path.dirname(dest), dest + "-dust.partial/copy/closed/link")
    os.chmod(dest + "-dust.partial/copy/closed", 0o500)
    return open(dest + "-dust.partial/lock", "wb")


def test_a_leftover_is_replaced_unless_it_is_held(box, data):
    db = data + "/a.db"
    run("backup", box.path("plain.db"), db)
    shutil.copy(db, box.path("marked.db"))
    for n, command in enumerate([
            lambda dest: ["backup", dest, db], lambda dest: ["backup", dest, data],
            lambda dest: ["recover", db, dest], lambda dest: ["recover", data, dest],
            lambda dest: ["restore", box.path("plain.db"), dest, "--bind", "127.0.0.1:0"],
            lambda dest: ["sql", f"SELECT dust_backup('{dest}')", db],
            lambda dest: ["sql", f"SELECT dust_recover('{box.path('marked.db')}', '{dest}')", db]]):
        dest = box.path(f"out{n}")
        with leave_behind(dest) as lock:
            fcntl.flock(lock, fcntl.LOCK_EX)
            assert "another backup, restore or recovery is writing" in run(*command(dest), code=3)
            assert os.path.exists(dest + "-dust.partial/copy/closed") and not os.path.exists(dest)
        assert "partial" not in run(*command(dest))
        assert os.path.exists(dest) and not os.path.exists(dest + "-dust.partial")
    assert sql(db, "SELECT x FROM t") == [[7]]


@pytest.mark.parametrize("number", [signal.SIGTERM, signal.SIGINT, signal.SIGHUP, signal.SIGKILL])
def test_a_signal(box, data, number):
    """The restore waits for its source, which this test has locked."""
    source, dest = box.path("plain.db"), box.path("new.db")
    run("backup", source, data + "/a.db")
    args = ["restore", source, dest, "--bind", "127.0.0.1:0"]
    with open(source, "r+b") as locked:
        fcntl.lockf(locked, fcntl.LOCK_EX)
        with subprocess.Popen(["env", "--default-signal", DUST, *args], env=child_env(None)) as first:
            wait_until("it has begun", lambda: os.path.exists(dest + "-dust.partial/lock"))
            assert os.stat(dest + "-dust.partial").st_mode & 0o077 == 0
            first.send_signal(number)
            assert first.wait(30 * SLOW) == -number
    assert glob.glob(dest + "*") == ([dest + "-dust.partial"] if number == signal.SIGKILL else [])
    run(*args)
    assert sql(dest, "SELECT x FROM t") == [[7]] and not os.path.exists(dest + "-dust.partial")


def test_a_killed_pipe_is_private_and_is_cleared(box, data):
    os.mkdir(box.path("tmp"))
    env = {"TMPDIR": box.path("tmp")}
    command = [DUST, "restore", "-", box.path("new.db")]
    with subprocess.Popen(command, stdin=subprocess.PIPE, env=child_env(env)) as first:
        wait_until("it reads", lambda: glob.glob(box.path("tmp/*/*input")))
        run("backup", "/dev/null", data + "/a.db", env=env)
        first.kill()
    assert [os.stat(path).st_mode & 0o077 for path in glob.glob(box.path("tmp/*"))] == [0]
    run("backup", "/dev/null", data + "/a.db", env=env)
    assert os.listdir(box.path("tmp")) == []
