"""An open that may not create never brings a dropped database back, and a connection to one gets an error."""
import os

import pytest

import tool
from cluster import Worker, address, plain, scaled, wait_until

LIBRARIES = pytest.mark.parametrize("way", [[], ["--builtin-sqlite"]], ids=["system", "builtin"])
REQUESTS = """
import os, sqlite3
path, served, stop = arg
while not os.path.exists(stop):
    try:
        db = sqlite3.connect("file:%s?mode=rw" % path, uri=True)
        try:
            db.execute("SELECT count(*) FROM t").fetchall()
            open(served, "w").close()
        finally:
            db.close()
    except sqlite3.Error:
        pass
"""


def start(box, way):
    os.mkdir(box.path("data"))
    program = Worker(box, "program", load=False,
                     prefix=[tool.DUST, "run", "--db", "data/*.db", "--bind", address(), *way, "--"])
    program.open(":memory:")
    return program


def names(box):
    return [row["name"] for row in tool.as_json("databases", box.path("data"))]


@LIBRARIES
@pytest.mark.parametrize("command", ["drop", "rename"])
def test_opens_that_meet_a_drop_or_a_rename_create_nothing(box, way, command):
    program = start(box, way)
    for n in range(scaled(8)):
        path, served, stop = (box.path(name % n) for name in ["data/%d.db", "served%d", "stop%d"])
        tool.sql(path, "CREATE TABLE t(x)")
        requests = program.start("py", code=REQUESTS, arg=[path, served, stop], conn="main")
        wait_until("it is served", lambda: os.path.exists(served))
        tool.run(command, path, *([box.path("data/new%d.db" % n)] if command == "rename" else []))
        open(stop, "w").close()
        program.get(requests)
        assert os.path.basename(path) not in names(box) and not os.path.exists(path)


def test_the_view_of_a_database_that_the_program_has_closed_ends_quietly(box):
    program = start(box, ["--builtin-sqlite"])
    for name in ["closed", "open"]:
        program.open(box.path("data/%s.db" % name), conn=name)
        program.sql("CREATE TABLE t(x)", conn=name)
    program.close("closed")
    for name in ["closed", "open"]:
        tool.run("drop", box.path("data/%s.db" % name))
    for _ in range(5):
        program.error("SELECT * FROM t", conn="open")
    assert program.end() == 0
    assert not [line for line in program.stderr if "closed.db" in line]
    assert 1 <= len([line for line in program.stderr if "was dropped" in line]) <= 2


@LIBRARIES
def test_a_plain_file_is_imported_by_such_an_open(box, way):
    program = start(box, way)
    plain(box.path("data/old.db"), "CREATE TABLE t AS SELECT 7")
    program.open("file:data/old.db?mode=rw", conn="old", uri=True)
    program.sql("INSERT INTO t VALUES(8)", conn="old")
    assert names(box) == ["old.db"]
    assert tool.sql(box.path("data/old.db"), "SELECT * FROM t") == [[7], [8]]


@LIBRARIES
@pytest.mark.parametrize("mode", ["wal", "delete"])
def test_a_connection_gets_an_error(box, way, mode):
    program = start(box, way)
    path = box.path("data/tenant.db")
    program.open(path, conn="old", timeout=1)
    program.script("PRAGMA journal_mode = %s; CREATE TABLE t(x); INSERT INTO t VALUES(1)" % mode, conn="old")
    assert program.one("SELECT count(*) FROM t", conn="old") == 1
    tool.run("drop", path)
    for sql in ["SELECT count(*) FROM t", "INSERT INTO t VALUES(2)"] * 2:
        assert program.error(sql, conn="old").name.startswith("SQLITE_")
    program.close("old")
    assert program.open_error("file:%s?mode=rw" % path, uri=True).name == "SQLITE_CANTOPEN"
    assert names(box) == [] and not os.path.exists(path)
