"""A member leaves, or is removed, while a program that opens its database for each request is running."""
import os
import subprocess
from pathlib import Path

import pytest

import tool
from cluster import PYTHON, SqlError, address, plain, wait_until
from programs import dust_run
from services import Service

# It logs each outcome, and ignores SIGTERM as a server does while it drains. Each request is a new process.
PROGRAM = """
import os, signal, sqlite3, sys, time
signal.signal(signal.SIGTERM, signal.SIG_IGN)
while not os.path.exists("stop"):
    if os.fork() == 0:
        try:
            db = sqlite3.connect(sys.argv[1], isolation_level=None, timeout=1)
            db.execute("CREATE TABLE IF NOT EXISTS t(x)")
            outcome = db.execute("INSERT INTO t VALUES(1)").lastrowid
        except sqlite3.Error:
            outcome = 0
        with open("outcomes", "a") as log:
            print(outcome, file=log)
        os._exit(0)
    os.wait()
    time.sleep(0.01)
"""
LOCK, VIEW = ["--lock", "app", "--restart"], ["--builtin-sqlite"]


def outcomes(box):
    return [int(word) for word in Path(box.path("outcomes")).read_text().split()]


def start(box, pattern, *flags):
    os.makedirs(box.path("data"), exist_ok=True)
    Path(box.path("outcomes")).touch()
    run = dust_run(box, "--db", box.path("data/" + pattern), *flags, "--", PYTHON, "-c", PROGRAM, box.path("data/a.db"))
    wait_until("it writes", lambda: any(outcomes(box)))
    return run


def stop_after_more_requests(box, run):
    seen = len(outcomes(box))
    wait_until("it has tried again, or lost its lock", lambda: len(outcomes(box)) > seen + 3 or not run.alive() or
               any("stopped the program" in line for line in run.stderr), 60)
    Path(box.path("stop")).touch()
    run.p.terminate()
    run.end()


@pytest.mark.parametrize("how, pattern, flags, joins", [
    ("leave", "*.db", [], True), ("leave", "*.db", LOCK, True), ("leave", "*.db", VIEW, True),
    ("leave", "a.db", [], False), ("leave", "a.db", VIEW + LOCK, False),
    ("remove", "*.db", [], True), ("remove", "*.db", VIEW + LOCK, True)])
def test_the_program_does_not_bring_the_member_back(box, how, pattern, flags, joins):
    own, other = address(), address()
    if joins:
        Service(box, "serve", box.path("other/"), "--bind", other).says("leader: member")
    run = start(box, pattern, "--bind", own, *flags, *(["--join", other] if joins else []))
    if not joins:
        Service(box, "serve", box.path("other/"), "--bind", other, "--join", own).says("leader: member")
    wait_until("both vote", lambda: [m["role"] for m in tool.as_json("members", box.path("other"))] == ["voter"] * 2)
    if how == "leave":
        tool.run("leave", box.path("data"))
    else:
        tool.run("remove", str(tool.status(box.path("data"))["id"]), box.path("other"))
    stop_after_more_requests(box, run)
    assert [m["address"] for m in tool.as_json("members", box.path("other"))] == [other]
    assert tool.sql(box.path("other/a.db"), "SELECT max(rowid) FROM t")[0][0] >= max(outcomes(box))
    if how == "leave":
        assert os.listdir(box.path("data")) == ["a.db"]


@pytest.mark.parametrize("has_options", [True, False])
def test_the_member_is_served_beside_the_program(box, has_options):
    other = address()
    options = ["--bind", address(), "--join", other]
    Service(box, "serve", box.path("other/"), "--bind", other).says("leader: member")
    Service(box, "serve", box.path("data/"), *options).says("leader: member")
    run = start(box, "*.db", *LOCK, *(options if has_options else []))
    tool.run("leave", box.path("data"))
    stop_after_more_requests(box, run)
    assert os.listdir(box.path("data")) == ["a.db"]
    assert tool.sql(box.path("other/a.db"), "SELECT max(rowid) FROM t")[0][0] >= max(outcomes(box))


def test_an_only_member_is_not_begun_again(box):
    run = start(box, "*.db", "--bind", address())
    tool.run("leave", box.path("data"))
    stop_after_more_requests(box, run)
    assert os.listdir(box.path("data")) == ["a.db"]
    assert plain(box.path("data/a.db"), "SELECT max(rowid) FROM t")[0][0] >= max(outcomes(box))


@pytest.mark.parametrize("is_host", [True, False])
def test_a_program_that_loads_dust_begins_no_second_cluster(box, is_host):
    path, own = box.path("app.db"), address()
    if not is_host:
        Service(box, "serve", path, "--bind", own).says("leader: member")
    program = box.worker(env={"DUST_DB": path, "DUST_BIND": own})
    program.open(path)
    program.sql("CREATE TABLE t(x)")
    program.close()
    tool.run("leave", path)
    assert "has left its cluster" in program.open_error(path).text
    assert not os.path.exists(path + "-dust")


# Creates $LATE_FILE just before the first attempt to remove the data directory.
LATE_FILE = """
#include <fcntl.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>
int rmdir(const char *path) {
    static int calls;
    if (strcmp(path + strlen(path) - 5, "-dust") == 0 && calls++ == 0) close(creat(getenv("LATE_FILE"), 0600));
    return unlinkat(AT_FDCWD, path, AT_REMOVEDIR);
}
"""


@pytest.mark.parametrize("name", ["host", "local-files", "plain-files", "refusals", "notes.txt"])
def test_a_file_appears_while_the_data_directory_is_removed(box, name):
    path, library = box.path("app.db"), box.path("late.so")
    subprocess.run(["cc", "-shared", "-fPIC", "-xc", "-", "-o", library], input=LATE_FILE, text=True, check=True)
    env = {"LD_PRELOAD": f"{os.environ.get('DUST_PRELOAD', '')} {library}", "LATE_FILE": f"{path}-dust/{name}"}
    member = box.member("a", path=path, env=env).create()
    if name == "notes.txt":
        with pytest.raises(SqlError, match="files that dust did not make"):
            member.sql("SELECT dust_leave()")
        assert os.listdir(path + "-dust") == [name]
    else:
        member.sql("SELECT dust_leave()")
        assert not os.path.exists(path + "-dust")
