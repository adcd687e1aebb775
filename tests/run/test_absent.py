"""Until its first use, the file of a member that `dust run` has begun without data is app.db-dust/placeholder."""
import fcntl
import os
import pwd
import shutil
import sqlite3
import struct
import subprocess
import urllib.request
from pathlib import Path
from types import SimpleNamespace

import pytest

import tool
from cluster import LIB, PYTHON, SLOW, address, child_env, plain, wait_until
from process_tree import signal_all, tree
from programs import dust_run, said

WAYS = pytest.mark.parametrize("way", [[], ["--builtin-sqlite"]], ids=["system", "builtin"])
AS_ROOT = pytest.mark.skipif(os.geteuid() != 0, reason="needs root")
NOBODY = pwd.getpwnam("nobody").pw_uid
AS_NOBODY = "setpriv --reuid %d --regid %d --clear-groups " % (NOBODY, NOBODY)
PLACEHOLDER = "app.db-dust/placeholder"
CREATE = "sqlite3 -init /dev/null app.db '.timeout 9000' 'CREATE TABLE t(x)'"
OPEN = """
import sqlite3, sys
try:
    sqlite3.connect("file:app.db?mode=" + sys.argv[1], uri=True).execute("SELECT * FROM sqlite_schema")
    print("opened")
except sqlite3.OperationalError as error:
    print(error)
"""


def shell(box, script, *flags, code=0):
    return tool.run("run", "--db", "app.db", *flags, "--", "sh", "-ec", script, cwd=box.dir, code=code)


def begin(box):
    """A single member that is not running."""
    shell(box, "true", "--bind", address(), "--lock", "app")
    assert is_absent(box)


def waiting(box, *flags):
    """A member that runs, with a program that does nothing."""
    run = dust_run(box, "--db", "app.db", *flags, "--", "sh", "-c", "echo started >&2; exec cat")
    said(run, "started")
    return run


def is_absent(box):
    return not os.path.lexists(box.path("app.db")) and os.path.exists(box.path(PLACEHOLDER))


def tables(box):
    return [row[0] for row in tool.sql(box.path("app.db"), "SELECT name FROM sqlite_schema")]


def make_seed(box, name="seed.db"):
    seed = sqlite3.connect(box.path(name))
    seed.executescript("CREATE TABLE seeded(x)")
    seed.close()
    return Path(box.path(name)).read_bytes()


def open_as(box, mode, *flags):
    return tool.run("run", "--db", "app.db", *flags, "--", PYTHON, "-c", OPEN, mode, cwd=box.dir).strip()


# ---- what is a use ----

@WAYS
def test_only_an_open_that_may_create_is_a_use(box, way):
    begin(box)
    inode = os.stat(box.path(PLACEHOLDER)).st_ino
    assert {open_as(box, mode, *way) for mode in ["ro", "rw"]} == {"unable to open database file"}
    assert is_absent(box)
    assert open_as(box, "rwc", *way) == "opened"
    assert os.stat(box.path("app.db")).st_ino == inode and not os.path.exists(box.path(PLACEHOLDER))
    assert open_as(box, "ro", *way) == "opened"


def test_dusts_own_connections_are_no_use(box):
    own, http = address(), address()
    run = waiting(box, "--bind", own, "--lock", "app", "--http", http, "--changes", "--archive",
                  "file://" + box.path("archive"))
    wait_until("it is ready", lambda: tool.run("ready", box.path("app.db"), code=None) == "")
    for command in [["status"], ["members"], ["sql", "SELECT dust_checkpoint()"]]:
        tool.run(*command, box.path("app.db"))
    assert "missing" not in tool.run("doctor", box.path("app.db"), code=None)
    tool.run("backup", box.path("app.db"), box.path("backup.db"))
    with urllib.request.urlopen("http://%s/db/query?q=SELECT+1" % http, timeout=30 * SLOW) as reply:
        assert b"error" not in reply.read()
    joiner = box.member("joiner").join(SimpleNamespace(address=own))
    assert joiner.one("SELECT count(*) FROM sqlite_schema") == 0
    assert is_absent(box)
    joiner.sql("CREATE TABLE t(x)")
    wait_until("the file appears", lambda: os.path.exists(box.path("app.db")))
    assert run.end() == 0
    assert not [line for line in run.stderr if "while open" in line]


@pytest.mark.parametrize("sql", ["CREATE TABLE t(x)", "PRAGMA user_version = 7"])
def test_a_checkpoint_with_data_is_a_use(box, sql):
    begin(box)
    tool.run("sql", sql + "; SELECT dust_checkpoint()", box.path("app.db"))
    assert not os.path.exists(box.path(PLACEHOLDER))
    assert plain(box.path("app.db"), "SELECT user_version + count(name) FROM pragma_user_version "
                 "LEFT JOIN sqlite_schema")[0][0] != 0


def test_a_program_that_loads_dust_after_its_open(box):
    begin(box)
    library = os.path.join(os.path.dirname(LIB), "libdust")
    shell(box, "sqlite3 -init /dev/null -vfs unix app.db '.load %s' 'CREATE TABLE t(x)'" % library)
    assert tables(box) == ["t"]


def test_the_same_without_dust_run_has_to_open_again(box):
    begin(box)
    library = os.path.join(os.path.dirname(LIB), "libdust")
    command = ["sqlite3", "-init", "/dev/null", box.path("app.db"), ".load " + library, "CREATE TABLE t(x)"]
    first, second = [subprocess.run(command, env=child_env(), capture_output=True, text=True) for _ in range(2)]
    assert "open it again" in first.stderr and second.returncode == 0
    assert tables(box) == ["t"]


# ---- the program's own file ----

@WAYS
@pytest.mark.parametrize("mode", ["rw", "rwc"])
def test_an_empty_file_gives_its_place_and_mode(box, way, mode):
    begin(box)
    inode = os.stat(box.path(PLACEHOLDER)).st_ino
    shell(box, "touch app.db; chmod 600 app.db", *way)
    assert open_as(box, mode, *way) == "opened"
    found = os.stat(box.path("app.db"))
    assert (found.st_ino, found.st_mode & 0o777) == (inode, 0o600)


@WAYS
@pytest.mark.parametrize("command", ["cp seed.db app.db", "cp seed.db copy; mv copy app.db", "cat seed.db >app.db"])
def test_a_prepared_database_becomes_the_clusters(box, way, command):
    make_seed(box)
    shell(box, command + "; " + CREATE, "--bind", address(), *way)
    assert tables(box) == ["seeded", "t"]


def test_a_prepared_database_from_outside_is_refused_until_it_is_removed(box):
    begin(box)
    seed = make_seed(box, "app.db")
    assert "Move it away" in shell(box, CREATE, code=None)
    assert Path(box.path("app.db")).read_bytes() == seed
    shell(box, "rm app.db; " + CREATE)
    assert tables(box) == ["t"]


def test_data_arrives_while_another_file_is_there(box):
    first = box.member("first").create()
    run = waiting(box, "--bind", address(), "--join", first.address, "--role", "standby", "--lock", "app")
    seed = make_seed(box, "app.db")
    first.sql("CREATE TABLE t(x)")
    wait_until("it has the data", lambda: tables(box) == ["t"])
    assert run.end() == 0
    run = waiting(box, "--lock", "app")
    assert "Move it away" in open_as(box, "rw")
    assert Path(box.path("app.db")).read_bytes() == seed
    os.unlink(box.path("app.db"))
    wait_until("the file appears", lambda: os.path.exists(box.path("app.db")))
    assert open_as(box, "ro") == "opened" and tables(box) == ["t"]


def test_the_journal_of_a_removed_file_is_not_played_into_it(box):
    begin(box)
    Path(box.path("app.db-journal")).write_bytes(journal_of(make_seed(box)))
    shell(box, CREATE)
    assert tables(box) == ["t"]


@AS_ROOT
def test_a_strangers_file_in_a_sticky_directory_gets_nothing(box):
    os.chmod(box.dir, 0o1777)
    begin(box)
    Path(box.path("app.db")).touch()
    shutil.chown(box.path("app.db"), "nobody")
    assert "Move it away" in open_as(box, "rwc")
    assert os.stat(box.path("app.db-dust")).st_uid == 0


# ---- entrypoints ----

@AS_ROOT
@pytest.mark.other_users
@WAYS
@pytest.mark.parametrize("prepare", ["", "touch app.db;"], ids=["missing", "touched"])
def test_an_entrypoint_gives_the_directory_to_its_user(box, way, prepare):
    os.chmod(box.dir, 0o755)
    os.mkdir(box.path("bin"))
    os.mkdir(box.path("data"))
    for file in [tool.DUST, *Path(tool.DUST).parent.glob("libdust*.so")]:
        shutil.copy(file, box.path("bin"))
    command = [box.path("bin/dust"), "run", "--db", "app.db", "--bind", address(), *way, "--", "sh", "-ec"]
    for then in ["test ! -e app.db", "test ! -e app.db", None]:
        script = "%s find . ! -user nobody >/dev/null; ls -l >/dev/null; chown -R nobody .; %s" % (
            "" if then else prepare, AS_NOBODY + (then or CREATE))
        done = subprocess.run([*command, script], cwd=box.path("data"), env=child_env(), stdin=subprocess.DEVNULL,
                              capture_output=True, text=True, timeout=60 * SLOW)
        assert (done.returncode, done.stderr) == (0, "")
    assert os.stat(box.path("data/app.db")).st_uid == NOBODY
    assert tool.sql(box.path("data/app.db"), "SELECT name FROM sqlite_schema") == [["t"]]


@AS_ROOT
def test_an_empty_file_gives_its_owner(box):
    begin(box)
    shell(box, "touch app.db; chown nobody app.db; " + CREATE)
    assert os.stat(box.path("app.db")).st_uid == NOBODY


# ---- crashes ----

def journal_of(content):
    """A hot journal that puts these pages of 4 KiB back."""
    pages = [content[at:at + 4096] for at in range(0, len(content), 4096)]
    header = bytes.fromhex("d9d505f920a163d7") + struct.pack(">5I", len(pages), 0, len(pages), 512, 4096)
    return header.ljust(512, b"\0") + b"".join(
        struct.pack(">I", number) + page + struct.pack(">I", sum(page[4096 - 200:0:-200]))
        for number, page in enumerate(pages, 1))


@WAYS
def test_an_interrupted_checkpoint_is_undone_before_the_rename(box, way):
    begin(box)
    file = Path(box.path(PLACEHOLDER))
    Path(box.path(PLACEHOLDER + "-journal")).write_bytes(journal_of(file.read_bytes()))
    file.write_bytes(b"torn" * 2048)
    shell(box, CREATE, *way)
    assert tables(box) == ["t"] and not os.path.exists(box.path("app.db-dust.old"))


def test_a_file_with_a_journal_keeps_its_name(box):
    waiting(box, "--bind", address())
    Path(box.path(PLACEHOLDER + "-journal")).write_bytes(journal_of(Path(box.path(PLACEHOLDER)).read_bytes()))
    assert "has not been undone yet" in open_as(box, "rwc") and is_absent(box)


def test_a_process_that_keeps_its_hold_fails_the_open(box):
    waiting(box, "--bind", address())
    directory = os.open(box.path("app.db-dust"), os.O_RDONLY)
    try:
        fcntl.flock(directory, fcntl.LOCK_EX)
        assert "another process has locked" in open_as(box, "rwc") and is_absent(box)
    finally:
        os.close(directory)
    assert open_as(box, "rwc") == "opened"


def test_a_file_with_both_names_loses_the_first(box):
    begin(box)
    os.link(box.path(PLACEHOLDER), box.path("app.db"))
    shell(box, CREATE)
    assert os.stat(box.path("app.db")).st_nlink == 1 and tables(box) == ["t"]


@pytest.mark.parametrize("sign", ["", "/placeholder", "/member", "/raft", "/socket"])
def test_a_start_that_is_killed(box, sign):
    flags = ["--bind", address(), "--lock", "app"]
    run = dust_run(box, "--db", "app.db", *flags, "--", "cat")
    wait_until("it has come so far", lambda: os.path.exists(box.path("app.db-dust" + sign)), every=0)
    signal_all(tree(run.pid))
    run.end()
    shell(box, "test ! -e app.db; " + CREATE, *flags[:2])
    assert tables(box) == ["t"] and not os.path.exists(box.path("app.db-dust.old"))


def test_a_client_process_takes_over(box):
    run = waiting(box, "--bind", address(), "--builtin-sqlite")
    serve = tool.Serve(box.path("app.db"))
    try:
        wait_until("it is attached", lambda: serve.lines)
        signal_all(tree(run.pid))
        run.end()
        wait_until("it hosts the member", lambda: str(tool.status(box.path("app.db"))["host_pid"]) == str(serve.p.pid))
        assert is_absent(box)
        shell(box, CREATE)
    finally:
        serve.p.terminate()
        serve.p.wait()
    assert tables(box) == ["t"]


# ---- the rest of a member's life ----

def test_a_join_that_fails_leaves_nothing(box):
    output = shell(box, "true", "--bind", address(), "--join", address(), "--join-timeout", "1s", "--lock", "app",
                   code=None)
    assert "while open" not in output and os.listdir(box.dir) == []


def test_a_deleted_database_starts_over_without_a_file(box):
    shell(box, CREATE + "; rm app.db", "--bind", address(), "--lock", "app")
    shell(box, "test ! -e app.db; " + CREATE)
    assert tables(box) == ["t"]


def test_recover_and_leave(box):
    begin(box)
    tool.run("recover", box.path("app.db"), box.path("new.db"))
    assert is_absent(box) and plain(box.path("new.db"), "SELECT count(*) FROM sqlite_schema")[0][0] == 0
    seed = make_seed(box, "app.db")
    assert "Move it away" in tool.run("leave", box.path("app.db"), code=None)
    assert Path(box.path("app.db")).read_bytes() == seed
    os.unlink(box.path("app.db"))
    tool.run("leave", box.path("app.db"))
    assert os.path.exists(box.path("app.db")) and not os.path.exists(box.path("app.db-dust"))


def test_refetch_finds_nothing_missing(box):
    first = box.member("first").create()
    shell(box, "true", "--bind", address(), "--join", first.address, "--role", "standby", "--lock", "app")
    tool.run("refetch", box.path("app.db"))
    assert is_absent(box)


@pytest.mark.parametrize("has_data", [False, True])
def test_restore_if_empty(box, has_data):
    archive = ["--archive", "file://" + box.path("archive")]
    os.mkdir(box.path("archive"))
    if has_data:
        os.mkdir(box.path("old"))
        tool.run("run", "--db", "app.db", "--bind", address(), "--lock", "app", *archive, "--", "sh", "-c", CREATE,
                 cwd=box.path("old"))
    for _ in range(2):
        shell(box, "test %s -e app.db" % ("" if has_data else "!"), "--bind", "127.0.0.1:0", "--lock", "app", *archive,
              "--restore-if-empty")
    assert tables(box) == ["t"] * has_data
