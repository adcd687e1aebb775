"""An old connection does not harm new ones, and a program that cannot write again is restarted or reported."""
import json
import os

import pytest

import tool
from cluster import PYTHON, Worker, address, plain, wait_until
from programs import dust_run, said, through_view

VIEW = ["--builtin-sqlite"]
WAYS = pytest.mark.parametrize("way, mode", [([], "wal"), (VIEW, "wal"), (VIEW, "delete")],
                               ids=["system", "builtin-wal", "builtin-delete"])
MODES = pytest.mark.parametrize("mode", ["wal", "delete"])
EXCLUSIVE = "PRAGMA locking_mode = EXCLUSIVE; "
FILL = "WITH n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < 50) INSERT INTO t SELECT zeroblob(3000) FROM n"


def start(box, *flags, db="data/*.db"):
    os.mkdir(box.path("data"))
    program = Worker(box, "program", load=False,
                     prefix=[tool.DUST, "run", "--db", db, "--bind", address(), *flags, "--"])
    program.open(":memory:")
    return program, box.path("data/app.db")


def create(program, path, conn, mode, settings=""):
    program.open(path, conn=conn, timeout=1)
    program.script("%s PRAGMA journal_mode = %s; CREATE TABLE IF NOT EXISTS t(x); INSERT INTO t VALUES('%s')"
                   % (settings, mode, conn), conn=conn)


def is_refused(program, conn="old"):
    return program.error("INSERT INTO t VALUES('refused')", conn=conn).name.startswith("SQLITE_")


# ---- old connections ----

@WAYS
@pytest.mark.parametrize("how", ["deleted", "dropped", "renamed"])
def test_new_connections_work_beside_an_old_one(box, way, mode, how):
    program, path = start(box, *way)
    create(program, path, "old", mode)
    program.open(path, conn="unused", timeout=1)
    if how == "deleted":
        program.py("os.remove(arg)", path)
    elif how == "dropped":
        tool.run("drop", path)
    else:
        tool.run("rename", path, box.path("data/moved.db"))
        create(program, box.path("data/moved.db"), "moved", mode)
        assert tool.sql(box.path("data/moved.db"), "SELECT x FROM t") == [["old"], ["moved"]]
    create(program, path, "new", mode)
    for conn in "old", "unused":
        assert is_refused(program, conn)
        program.close(conn)
    program.sql("INSERT INTO t VALUES('last')", conn="new")
    assert tool.sql(path, "SELECT x FROM t") == [["new"], ["last"]]


@pytest.mark.parametrize("mode", ["wal", "delete", "truncate", "memory"])
@pytest.mark.parametrize("end, rows", [("COMMIT", 52), ("ROLLBACK", 1)])
@pytest.mark.sanitize
def test_an_old_transaction_leaves_the_new_journal_alone(box, mode, end, rows):
    program, path = start(box, *VIEW)
    create(program, path, "old", "delete")
    program.script("BEGIN; DELETE FROM t", conn="old")
    tool.run("drop", path)
    create(program, path, "new", mode)
    program.script("PRAGMA cache_size = 5; BEGIN; UPDATE t SET x = 0; " + FILL, conn="new")
    program.close("old")  # which deletes its journal by name
    program.sql("INSERT INTO t VALUES(1)", conn="new")
    program.sql(end, conn="new")
    check = "SELECT count(*), (SELECT * FROM pragma_integrity_check) FROM t"
    assert program.sql(check, conn="new") == [(rows, "ok")] and tool.sql(path, check) == [[rows, "ok"]]


@MODES
@pytest.mark.parametrize("db", ["data/*.db", "data/app.db"])
def test_an_old_exclusive_connection_locks_nobody_out(box, mode, db):
    program, path = start(box, *VIEW, db=db)
    create(program, path, "old", mode, EXCLUSIVE)
    program.py("os.remove(arg)", path)
    create(program, path, "new", mode, EXCLUSIVE)
    assert is_refused(program)
    program.close("old")
    program.sql("INSERT INTO t VALUES('last')", conn="new")
    assert tool.sql(path, "SELECT x FROM t") == [["new"], ["last"]]


def test_a_new_connection_gets_a_new_page_size(box):
    program, path = start(box, *VIEW)
    create(program, path, "old", "wal")
    program.py("""
        backup = sqlite3.connect("backup")
        backup.executescript("PRAGMA page_size = 1024; CREATE TABLE t AS SELECT 'saved' AS x")
        backup.close()
        os.rename("backup", arg)""", path)
    create(program, path, "new", "wal")
    assert is_refused(program)
    assert tool.sql(path, "SELECT x FROM t") == [["saved"], ["new"]]


@MODES
@pytest.mark.parametrize("put", ["os.rename", "shutil.copyfile"])
def test_a_new_connection_sees_a_replacement_beside_a_reader(box, mode, put):
    program, path = start(box, *VIEW)
    create(program, path, "old", mode)
    program.script("BEGIN; SELECT * FROM t", conn="old")
    plain(box.path("backup"), "CREATE TABLE t AS SELECT 'saved' AS x")
    program.py("import shutil; %s(*arg)" % put, [box.path("backup"), path])
    program.open(path, conn="new", timeout=5)
    assert program.sql("SELECT x FROM t", conn="new") == [("saved",)]
    program.sql("INSERT INTO t VALUES('new')", conn="new")
    program.close("old")
    assert tool.sql(path, "SELECT x FROM t") == [["saved"], ["new"]]


# ---- the first start ----

@pytest.mark.parametrize("first", ["", "PRAGMA user_version = 1; "], ids=["at-once", "after-a-write"])
def test_copies_that_start_together_all_get_wal_mode(box, first):
    program, _ = start(box, *VIEW)
    copies = [program] + [through_view(box, ":memory:", "--db", "data/*.db", name=name) for name in "bc"]
    script = first + "PRAGMA journal_mode = WAL; CREATE TABLE IF NOT EXISTS t(x); INSERT INTO t VALUES(1)"
    for name in "123":
        path = box.path("data/%s.db" % name)
        for copy in copies:
            copy.open(path, conn=name, timeout=60)
        calls = [copy.start("py", code="conn.executescript(arg)", arg=script, conn=name) for copy in copies]
        for copy, call in zip(copies, calls):
            copy.get(call)
            assert copy.one("PRAGMA journal_mode", conn=name) == "wal"
        assert tool.sql(path, "SELECT count(*) FROM t") == [[3]]


def test_a_new_database_can_be_read_while_the_write_lock_is_taken(box):
    writer, path = start(box, *VIEW)
    writer.open(path, conn="writer")
    writer.script("BEGIN IMMEDIATE; CREATE TABLE t(x)", conn="writer")
    reader = through_view(box, path, name="reader", timeout=0)
    assert reader.sql("SELECT name FROM sqlite_master") == []


# ---- restarts ----

# Once the file "go" exists, it writes its pid again and again, and ignores errors.
WRITER = """
import os, sqlite3, sys, time
db = sqlite3.connect("data/app.db", isolation_level=None, timeout=0.2)
db.executescript(sys.argv[1])
sys.stderr.write("opened by %d\\n" % os.getpid())
while True:
    try:
        if os.path.exists("go"):
            db.execute("INSERT INTO pids VALUES(?)", (os.getpid(),))
    except sqlite3.Error:
        pass
    time.sleep(0.2)
"""


def check_restart(box, way, script, disturb, cause):
    os.mkdir(box.path("data"))
    path = box.path("data/app.db")
    plain(path, "CREATE TABLE pids(pid)")
    run = dust_run(box, "--db", "data/*.db", "--bind", address(), "--restart", *way, "--", PYTHON, "-c", WRITER, script)
    first = int(said(run, "opened by").split()[-1])
    disturb(path)
    open(box.path("go"), "w").close()
    assert cause in said(run, "stopping the program, because it cannot write")
    assert [first] not in wait_until("the next copy writes", lambda: tool.sql(path, "SELECT pid FROM pids"))


def commit(path):
    tool.sql(path, "CREATE TABLE other(x)")


def replace(path):
    tool.run("drop", path)
    tool.sql(path, "CREATE TABLE pids(pid)")


@pytest.mark.parametrize("mode, use", [("wal", "PRAGMA user_version = 1"), ("delete", "PRAGMA user_version = 1"),
                                       ("delete", "SELECT * FROM pids")], ids=["wal", "delete", "only-read"])
def test_an_exclusive_program_is_restarted_after_another_commit(box, mode, use):
    check_restart(box, VIEW, "PRAGMA journal_mode = %s; %s %s" % (mode, EXCLUSIVE, use), commit, "EXCLUSIVE")


@WAYS
def test_a_program_that_keeps_using_an_old_connection_is_restarted(box, way, mode):
    check_restart(box, way, "PRAGMA journal_mode = %s; SELECT * FROM pids" % mode, replace, "has been replaced")


@pytest.mark.parametrize("way, disturb", [(VIEW, commit), (VIEW, replace), ([], replace)],
                         ids=["commit", "builtin-replace", "system-replace"])
def test_without_restart_it_is_failing_until_it_closes_the_connection(box, way, disturb):
    def failures():
        return [f for f in json.loads(tool.run("doctor", "--json", path, code=None)) if f["check"] == "program_failing"]

    program, path = start(box, *way, "--lock", "app")
    create(program, path, "old", "wal", EXCLUSIVE)
    disturb(path)
    wait_until("it is logged",
               lambda: is_refused(program) and any("dust would restart it" in line for line in program.stderr))
    assert "without a restart" in wait_until("the doctor says so", failures)[0]["advice"]
    assert "without a restart" in tool.run("ready", "--lock", "app", path, code=None)
    program.close("old")
    wait_until("it is healthy", lambda: not failures())
    create(program, path, "new", "wal")
