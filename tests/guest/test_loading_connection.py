"""The connection that loads dust becomes a member when its URI or the environment asks for that."""
import os
import shutil
import subprocess

import pytest

from cluster import LIB, PYTHON, SHELL, SLOW, address, child_env, plain

pytestmark = pytest.mark.short

PROGRAM = """
import sqlite3, sys
path, lib, before, after, how = sys.argv[1:]
c = sqlite3.connect(path, uri=True, isolation_level=None)
c.enable_load_extension(True)
cursors = [c.execute(sql) for sql in before.split(";") if sql]
for cursor in cursors:
    cursor.fetchone()
c.load_extension(lib) if how == "call" else c.execute("SELECT load_extension(?)", (lib,)).fetchall()
print([c.execute(sql).fetchall() for sql in after.split(";")][-1])
"""
WRITE = ("CREATE TABLE IF NOT EXISTS t(x); INSERT INTO t VALUES(1);"
         "SELECT (SELECT count(*) FROM dust_members), count(*) FROM t")


def load(path, env=None, before="", after=WRITE, how="call"):
    p = subprocess.run([PYTHON, "-c", PROGRAM, path, LIB, before, after, how], capture_output=True, text=True,
                       env=child_env(env), timeout=60 * SLOW)
    return (p.stdout + p.stderr).strip()


def asking(**more):
    return {"DUST_DB": "*/app.db", "DUST_BIND": address(), **more}


@pytest.mark.parametrize("how", ["call", "select"])
@pytest.mark.parametrize("before", ["", "SELECT * FROM sqlite_master", "PRAGMA journal_mode=WAL",
                                    "PRAGMA locking_mode=EXCLUSIVE; PRAGMA journal_mode=WAL; CREATE TABLE t(x)"])
def test_starts_a_cluster(box, before, how):
    env = asking()
    assert load(box.path("app.db"), env, before, how=how) == "[(1, 1)]"
    assert load(box.path("app.db"), env, how=how) == "[(1, 2)]"


@pytest.mark.parametrize("before", ["", "SELECT * FROM sqlite_master", "PRAGMA journal_mode=WAL"])
def test_joins_a_cluster(box, before):
    first = box.member("first").create()
    first.sql("CREATE TABLE t(x)")
    first.sql("INSERT INTO t VALUES(0)")
    assert load(box.path("app.db"), asking(DUST_DB=box.path("app.db"), DUST_JOIN=first.address), before) == "[(2, 2)]"
    assert first.one("SELECT count(*) FROM t") == 2


def test_uri_parameters(box):
    first = box.member("first").create()
    assert load("file:%s?bind=%s" % (box.path("a.db"), address())) == "[(1, 1)]"
    assert load("file:%s?bind=%s&join=%s" % (box.path("b.db"), address(), first.address)) == "[(2, 1)]"


def test_shell(box):
    p = subprocess.run([SHELL, box.path("app.db"), ".load " + LIB, WRITE], capture_output=True, text=True,
                       env=child_env(asking()))
    assert (p.stdout, p.stderr) == ("1|1\n", "")


@pytest.mark.parametrize("before, reason", [
    ("BEGIN", "a transaction is open"),
    ("CREATE TABLE t(x); INSERT INTO t VALUES(1), (2), (3); SELECT * FROM t", "a statement is still using it")])
def test_load_fails_if_the_connection_is_in_use(box, before, reason):
    assert reason in load(box.path("app.db"), asking(), before)
    assert not os.path.exists(box.path("app.db-dust"))


def test_join_keeps_existing_data(box):
    first = box.member("first").create()
    env = asking(DUST_DB=box.path("app.db"), DUST_JOIN=first.address)
    assert "is not empty" in load(box.path("app.db"), env, "PRAGMA user_version=7")
    assert plain(box.path("app.db"), "PRAGMA user_version") == [(7,)]


def test_read_only_connection_creates_nothing(box):
    open(box.path("app.db"), "w").close()
    assert load("file:%s?mode=ro" % box.path("app.db"), asking(), after="SELECT 5") == "[(5,)]"
    assert os.path.getsize(box.path("app.db")) == 0 and not os.path.exists(box.path("app.db-dust"))


def test_backup_that_matches_the_pattern_stays_plain(box):
    backup = "SELECT dust_backup('%s') IS NOT NULL" % box.path("copy.db")
    assert load(box.path("app.db"), asking(DUST_DB=box.path("*.db")), after=backup) == "[(1,)]"
    assert not os.path.exists(box.path("copy.db-dust"))


def test_copy_of_a_single_member_becomes_plain(box):
    assert load(box.path("app.db"), asking()) == "[(1, 1)]"
    copy = shutil.copy(box.path("app.db"), box.path("copy.db"))
    assert load(copy, after="INSERT INTO t VALUES(2); SELECT count(*) FROM t") == "[(2,)]"
