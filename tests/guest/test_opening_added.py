"""Walks the table "Opening an added database" of ext/member/OPENING.md."""
import os
import shutil
import sqlite3
import subprocess
from concurrent.futures import wait
from pathlib import Path

import manual
import pytest

from cluster import LIB, PYTHON, Process, SqlError, plain, wait_until
from directories import Directory, directories
from test_opening import HOLD, PAGE, TABLE as FIRST_TABLE

TABLE = list(manual.table_rows(manual.section(PAGE, "Opening an added database")))
CELLS = [(row[0], mode, action) for row in TABLE[2:] for mode, action in zip(["ro", "rwc"], row[2:])]


class Scene:
    """The file x.db of a member. In every state, its table t has the one row 1."""

    def __init__(self, box, size):
        self.box = box
        self.site = directories(box, size, env={"DUST_TIMEOUT": "2s"})[-1]
        self.path = self.site.file("x.db")
        self.wait_s = 0.3

    def fill(self, name="x.db"):
        self.site.once(name, "CREATE TABLE t AS SELECT 1 AS x")

    def start_opening(self, mode, worker=None):
        self.opener = worker or (self.site if self.site.alive() else self.box.worker("opener"))
        return self.opener.start("open", conn="x", path="file:%s?mode=%s" % (self.path, mode), busy=30, uri=True)


# ---- the states ----

def plain_file(s):
    plain(s.path, "CREATE TABLE t AS SELECT 1 AS x")


def being_restored(s):
    def finish():
        os.remove(s.path + "-restoring")
        holder.communicate()

    restore_interrupted(s)
    holder = subprocess.Popen([PYTHON, "-c", HOLD, s.path, "restore"], stdin=subprocess.PIPE, stdout=subprocess.PIPE)
    holder.stdout.readline()
    s.finish, s.then = finish, {"ro": "plain", "rwc": "add"}


def restore_interrupted(s):
    plain_file(s)
    Path(s.path + "-restoring").touch()
    s.refusal = "--restore-if-empty again"


def copy(s):
    s.fill("model.db")
    shutil.copy(s.site.file("model.db"), s.path)


def being_imported(s):
    """A lock holds the import up for longer than the member's timeout."""
    plain_file(s)
    holder = sqlite3.connect(s.path, isolation_level=None)
    holder.execute("BEGIN EXCLUSIVE")
    s.start_opening("rwc", s.box.worker("importer", env=s.site.env))
    wait_until("the import", lambda: os.path.exists(s.path + "-dust/database"))
    s.finish, s.then, s.wait_s = holder.close, {"ro": "wake", "rwc": "wake"}, 2.5


def leftover(s):
    plain_file(s)
    os.mkdir(s.path + "-dust")


def member(s):
    s.fill()
    Path(s.path + "-restoring").touch()  # it no longer counts
    assert s.site.end() == 0


def abandoned(s):
    member(s)
    Path(s.site.file("first.db-dust/abandoned")).touch()
    s.refusal = "was given up"


def moved(s):
    member(s)
    os.rename(s.site.dir, s.box.path("elsewhere"))
    s.path = s.box.path("elsewhere/x.db")


def replaced(s):
    s.fill()
    backup = Path(s.path).read_bytes()
    s.site.once("x.db", "DELETE FROM t")
    assert s.site.end() == 0
    Path(s.path).write_bytes(backup)
    s.refusal = "`dust adopt "


# With the number of members.
STATES = {
    "Running": (Scene.fill, 1), "Being restored": (being_restored, 1), "Restore interrupted": (restore_interrupted, 1),
    "Plain": (plain_file, 1), "Copy of a single member": (copy, 1), "Copy": (copy, 2), "Added": (being_imported, 1),
    "Leftover": (leftover, 1), "Abandoned": (abandoned, 2), "Moved": (moved, 1), "Member": (member, 1),
    "Replaced single member": (replaced, 1), "Replaced": (replaced, 2),
}


def test_the_table_has_every_state_of_a_first_database():
    assert [row[0] for row in TABLE[2:]] == [row[0] for row in FIRST_TABLE[2:]] == list(STATES)


@pytest.mark.parametrize("state, mode, action", CELLS)
def test_cell(box, state, mode, action):
    arrange, size = STATES[state]
    s = Scene(box, size)
    arrange(s)
    written_ns = os.stat(s.path).st_mtime_ns
    opening = s.start_opening(mode)
    if action == "wait":
        assert not wait([opening], timeout=s.wait_s).done  # nothing signals that the open has begun to wait
        s.finish()
        action = s.then[mode]
    if action in ("refuse", "block"):
        with pytest.raises(SqlError, match=s.refusal):
            s.opener.get(opening)
    elif action == "plain":
        s.opener.get(opening)
        assert s.opener.sql("SELECT x FROM t", conn="x") == [(1,)]
        s.opener.error("SELECT dust_id()", conn="x")
    else:
        assert action in ("wake", "add", "start over")
        s.opener.get(opening)
        assert s.opener.sql("SELECT x, dust_status('database_id') > 0 FROM t", conn="x") == [(1, 1)]
        if mode != "ro":
            s.opener.sql("INSERT INTO t VALUES (2)", conn="x")
        return
    assert os.stat(s.path).st_mtime_ns == written_ns


@pytest.mark.parametrize("journal", ["wal", "delete"])
@pytest.mark.parametrize("is_added", [True, False])
def test_processes_that_load_dust_on_one_plain_file_take_turns(box, is_added, journal):
    site = Directory(box, "a")
    if is_added:
        site.use("first.db")
    plain(site.file("x.db"), "CREATE TABLE t(x)")
    plain(site.file("x.db"), "PRAGMA journal_mode=" + journal)
    program = """if True:
        import sqlite3, sys
        db = sqlite3.connect(sys.argv[1], timeout=30, isolation_level=None)
        db.enable_load_extension(True)
        input("ready\\n")
        db.load_extension(sys.argv[2])
        db.execute("INSERT INTO t VALUES (dust_id())")
        input("done\\n")"""
    programs = [Process(box, [PYTHON, "-c", program, site.file("x.db"), LIB], site.env) for _ in range(5)]
    for p in programs:
        p.p.stdout.readline()
    for p in programs:
        os.write(p.p.stdin.fileno(), b"\n")
    assert all([p.p.stdout.readline() for p in programs]), [p.stderr for p in programs]
    assert site.once("x.db", "SELECT x FROM t") == [(1,)] * 5
