"""Messages name the real cause: a lock without a majority, a blocked database, an unusable key file."""
import os
import re

import pytest

from cluster import address, plain, wait_until
from services import Service, voters
from tool import as_json, run, sql


def test_waiting_for_a_lock_without_a_majority(box):
    a, b = voters(box, 2, "--election", "10s")  # the leader must not step down before it has proposed the change
    sql(a.path, "CREATE TABLE t(x)")
    b.freeze()
    waiter = Service(box, "run", "--db", a.path, "--lock", "app", "--", "true", env={"DUST_TIMEOUT": "3500"})
    waiter.says("waiting for the lock app: ")
    b.thaw()
    assert "majority" in waiter.log() and not re.search("may still commit|dust_outcome", waiter.log())


def test_a_blocked_database(box):
    first, own, blocked = address(), box.path("b/app.db"), box.path("b/queue.db")
    for name in "ab":
        os.mkdir(box.path(name))
    plain(blocked, "CREATE TABLE other(x)")
    plain(box.path("b/unrelated.db"), "CREATE TABLE other(x)")
    Service(box, "serve", box.path("a/app.db"), "--bind", first).up()
    member = Service(box, "serve", own, "--bind", address(), "--join", first).up()
    run("run", "--db", box.path("a/*.db"), "--", "sqlite3", "-cmd", ".timeout 60000", box.path("a/queue.db"),
        "CREATE TABLE t AS SELECT 1")
    wait_until("it is blocked", lambda: "blocked" in [row["state"] for row in as_json("databases", own)])
    for command in ["sql", "SELECT * FROM t"], ["sql", "DELETE FROM t"], ["status"], ["backup", box.path("copy.db")]:
        said = run(*command, blocked, code=None)
        assert "is blocked" in said and f"dust refetch {blocked}" in said and "dust start" not in said
    assert "dust start" in run("sql", "SELECT 1", box.path("b/unrelated.db"), code=None)
    member.stop()
    assert "is blocked" in run("sql", "SELECT * FROM t", blocked, code=None)
    said = run("leave", own, code=None)
    kept = re.search(r"After the leave, that is in (\S+)", said)
    assert kept, said
    assert plain(kept[1], "SELECT * FROM t") == [(1,)]


@pytest.mark.parametrize("command", [
    "serve data/", "start data/", "serve app.db", "run --db data/*.db true", "run --db data/*.db --lock app true"])
def test_a_wrong_key_path(box, command):
    name, *rest = command.split()
    said = run(name, "--bind", address(), "--keyfile", "missing.key", *rest, cwd=box.dir, code=None)
    assert re.search(r"cluster key: \S*missing.key does not exist. Check --keyfile", said) and ".member" not in said
