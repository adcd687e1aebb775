"""Under `dust run`, the real file has every commit when a checkpoint or the last close returns. This process reads it,
so that dust cannot see the read, as with a backup job outside `dust run`."""
import contextlib
import os
import sqlite3

import pytest

from cluster import Worker, address, plain, wait_until
from programs import through_view
from tool import DUST

WAYS = pytest.mark.parametrize(
    "way", [[], ["--lock", "app"], ["--builtin-sqlite"], ["--builtin-sqlite", "--lock", "app"]],
    ids=["system", "system-lock", "builtin", "builtin-lock"])
FILES = pytest.mark.parametrize("pattern", ["data/app.db", "data/*.db"], ids=["first", "added"])
LARGE = """WITH n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < 1200)
    INSERT INTO t SELECT zeroblob(4000) FROM n"""


def in_file(path):
    return plain(path, "SELECT count(*) FROM t")[0][0]


def start(box, pattern, way, mode="wal"):
    os.mkdir(box.path("data"))
    program = Worker(box, "program", load=False, prefix=[DUST, "run", "--db", pattern, "--bind", address(), *way, "--"])
    program.open(box.path("data/app.db"))
    program.script("PRAGMA journal_mode = %s; CREATE TABLE t(x)" % mode)
    return program, box.path("data/app.db")


@WAYS
@FILES
def test_after_a_checkpoint(box, pattern, way):
    program, path = start(box, pattern, way)
    for rows, mode in enumerate(["PASSIVE", "FULL", "RESTART", "TRUNCATE"] * 2):
        program.sql("INSERT INTO t VALUES(1)")
        assert program.sql("PRAGMA wal_checkpoint(%s)" % mode)[0][0] == 0
        assert in_file(path) == rows + 1


@WAYS
@FILES
@pytest.mark.parametrize("mode", ["wal", "delete"])
def test_after_the_last_close(box, pattern, way, mode):
    program, path = start(box, pattern, way, mode)
    for rows in range(1, 4):
        program.open(path, conn="second")
        program.sql("INSERT INTO t VALUES(1)", conn="second")
        program.close("second")
        program.close()
        assert in_file(path) == rows
        program.open(path)


@pytest.mark.parametrize("setting", ["wal_autocheckpoint = 0", "locking_mode = EXCLUSIVE"])
def test_through_the_view_with_a_long_wal_or_without_locks(box, setting):
    program, path = start(box, "data/app.db", ["--builtin-sqlite"])
    program.sql("PRAGMA " + setting)
    for rows, sql in [(1200, LARGE), (1201, "INSERT INTO t VALUES(1)")]:
        program.sql(sql)
        assert program.sql("PRAGMA wal_checkpoint")[0][0] == 0
        assert in_file(path) == rows


@pytest.mark.parametrize("end", ["checkpoint", "close"])
def test_through_the_view_with_the_commits_of_others(box, end):
    member = box.member("m").create()
    member.sql("CREATE TABLE t(x)")
    program = through_view(box, member.path)
    member.sql("INSERT INTO t VALUES(1)")
    assert program.one("SELECT count(*) FROM t") == 1
    if end == "close":
        program.close()
    else:
        program.sql("PRAGMA wal_checkpoint")
    assert in_file(member.path) == 1


def test_through_the_view_a_plain_reader_makes_the_checkpoint_busy(box):
    program, path = start(box, "data/app.db", ["--builtin-sqlite"])
    program.sql("PRAGMA wal_checkpoint")
    with contextlib.closing(sqlite3.connect(path, isolation_level=None)) as reader:
        reader.executescript("BEGIN; SELECT * FROM t")
        program.sql("INSERT INTO t VALUES(1)")
        assert program.sql("PRAGMA wal_checkpoint(TRUNCATE)")[0][0] == 1
    wait_until("it succeeds", lambda: program.sql("PRAGMA wal_checkpoint(TRUNCATE)") == [(0, 0, 0)])
    assert in_file(path) == 1
