"""PRAGMA wal_checkpoint brings the member's file up to date (vfs/file/up_to_date.h)."""
import contextlib
import time

import pytest

from cluster import hold_up_checkpoint, plain
from deadline import within

MODES = ["", "(PASSIVE)", "(full)", " = RESTART", "('truncate')"]
ROW = [(0, -1, -1)]


def in_file(path):
    return plain(path, "SELECT count(*) FROM t")[0][0]


@pytest.fixture
def member(box):
    m = box.member("m").create()
    m.sql("CREATE TABLE t(x)")
    return m


@pytest.mark.parametrize("process", ["host", "client"])
@pytest.mark.parametrize("database", ["first", "added"])
def test_each_mode_completes_the_file(box, member, process, database):
    program = member if process == "host" else box.worker("client")
    path = member.path if database == "first" else member.path + ".second"
    program.open(path if database == "first" else "file:%s?member=%s" % (path, member.path), conn="c", uri=True)
    program.sql("CREATE TABLE IF NOT EXISTS t(x)", conn="c")
    assert member.one("SELECT count(*) FROM dust_databases WHERE path = ?", path) == 1
    pragmas = [name + mode for name in ["wal_checkpoint", "main.WAL_CHECKPOINT"] for mode in MODES]
    for rows, pragma in enumerate(pragmas):
        program.sql("INSERT INTO t VALUES(1)", conn="c")
        assert program.sql("PRAGMA " + pragma, conn="c") == ROW
        assert in_file(path) == rows + 1


def test_a_statement_that_is_run_again_completes_it_again(member):
    for rows in range(1, 4):
        member.sql("INSERT INTO t VALUES(1)")
        member.sql("PRAGMA wal_checkpoint")
        assert in_file(member.path) == rows


@pytest.mark.parametrize("schema", ["", "other.", '"other" . '])
def test_an_attached_member_is_included(box, member, schema):
    member.open(box.path("plain.db"), conn="c")
    member.sql("ATTACH ? AS other", member.path, conn="c")
    member.sql("INSERT INTO other.t VALUES(1)", conn="c")
    assert member.sql("PRAGMA %swal_checkpoint(FULL)" % schema, conn="c") == ROW
    assert in_file(member.path) == 1


def test_a_reader_through_dust_holds_nothing_back(member):
    member.again(conn="reader")
    member.script("BEGIN; SELECT * FROM t", conn="reader")
    member.sql("INSERT INTO t VALUES(1)")
    assert member.sql("PRAGMA wal_checkpoint(TRUNCATE)") == ROW
    assert in_file(member.path) == 1
    assert member.one("SELECT count(*) FROM t", conn="reader") == 0


@pytest.mark.parametrize("process", ["host", "client"])
def test_a_plain_reader_makes_the_waiting_modes_fail_and_does_not_delay_a_passive_one(box, member, process):
    program = member if process == "host" else box.worker("client")
    program.open(member.path, conn="c", timeout=0.05)
    with contextlib.closing(hold_up_checkpoint(member)):
        program.sql("INSERT INTO t VALUES(1)", conn="c")
        began = time.monotonic()
        assert program.sql("PRAGMA wal_checkpoint", conn="c") == ROW
        within(time.monotonic() - began, 4)  # dust_checkpoint() waits for 5 s
        for mode in ["FULL", "RESTART", "TRUNCATE"]:
            error = program.error("PRAGMA wal_checkpoint(%s)" % mode, conn="c")
            assert error.name == "SQLITE_BUSY" and "a program without dust is reading" in str(error)
    assert program.sql("PRAGMA wal_checkpoint(FULL)", conn="c") == ROW
    assert in_file(member.path) == 1


def test_it_fails_for_an_attached_member_too(box, member):
    member.open(box.path("plain.db"), conn="c", timeout=0.05)
    member.sql("ATTACH ? AS other", member.path, conn="c")
    with contextlib.closing(hold_up_checkpoint(member)):
        member.sql("INSERT INTO other.t VALUES(1)", conn="c")
        assert member.sql("PRAGMA main.wal_checkpoint(FULL)", conn="c") == ROW
        assert member.error("PRAGMA wal_checkpoint(FULL)", conn="c").name == "SQLITE_INTERRUPT"
