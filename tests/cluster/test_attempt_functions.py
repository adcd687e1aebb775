"""dust_reserve and dust_failure, on which the packages' transaction helpers are built."""
import json

import pytest

from cluster import wait_until

LOCKED, IO_ERROR = "database is locked", "disk I/O error"
NOTHING = {"cause": "", "repeat": False, "id": "", "after": 0}


def reserve(process):
    wait_until("the write lock", lambda: process.one("SELECT dust_reserve(100)") == 1)


def failure(process, message):
    return json.loads(process.one("SELECT dust_failure(?)", message))


def take_the_lock_away(host):
    host.sql("INSERT INTO t VALUES('other')")  # it gets the lock after idle_timeout


@pytest.fixture
def host(box):
    host = box.member("app")
    host.open(f"file:{host.path}?bind={host.address}&idle_timeout=1s", uri=True)
    host.sql("CREATE TABLE t(x)")
    return host


@pytest.fixture
def program(box, host):
    program = box.worker()
    program.open(host.path)
    return program


@pytest.mark.parametrize("is_client", [False, True], ids=["host", "client"])
def test_a_place_is_kept_until_it_is_used_or_given_up(box, is_client):
    a, b = box.cluster(2)
    a.sql("CREATE TABLE t(x)")
    program = box.worker() if is_client else a
    if is_client:
        program.open(a.path)

    def waiting():
        return a.one("SELECT dust_status('turn_waiting')")

    b.script("BEGIN IMMEDIATE; INSERT INTO t VALUES('b')")
    assert program.one("SELECT dust_reserve(0)") == 0
    wait_until("it has a place", waiting)
    assert program.sql("SELECT x FROM t") == [] and waiting() == 1
    assert "write lock" in program.one("SELECT dust_reserve(NULL)")
    wait_until("it has none", lambda: not waiting())

    assert program.one("SELECT dust_reserve(0)") == 0
    b.sql("COMMIT")
    reserve(program)
    assert a.one("SELECT dust_status('turn_held')") == 1
    program.script("BEGIN IMMEDIATE; INSERT INTO t VALUES('a'); COMMIT")
    assert b.sql("SELECT x FROM t") == [("b",), ("a",)]

    reserve(program)
    program.sql("SELECT dust_reserve(NULL)")
    wait_until("the lock is free", lambda: not a.one("SELECT dust_status('turn_held')"))


def test_wrong_calls_and_plain_files(box, program):
    for ms in -1, 1001, "soon":
        assert "from 0 to 1000" in program.error("SELECT dust_reserve(?)", ms).text
    program.sql("BEGIN")
    assert "a transaction is open" in program.error("SELECT dust_reserve(0)").text
    assert program.one("SELECT dust_failure(NULL)") is None

    program.open(box.path("plain.db"), conn="plain")
    assert program.sql("SELECT dust_reserve(0), dust_failure(?)", LOCKED, conn="plain") == [(None, None)]


def test_a_cause_belongs_to_the_last_error_only(host, program):
    reserve(program)
    program.script("BEGIN IMMEDIATE; INSERT INTO t VALUES('lost')")
    take_the_lock_away(host)
    assert program.error("COMMIT").text == LOCKED
    assert failure(program, "no such table: u") == NOTHING
    answer = failure(program, LOCKED)
    assert "idle_timeout" in answer["cause"] and answer["repeat"]

    # The question does not count as going on, which would let the third commit() succeed.
    for _ in range(3):
        assert program.py("""
            import sqlite3
            try:
                conn.commit()
            except sqlite3.Error as error:
                result = conn.execute("SELECT dust_failure(?)", [str(error)]).fetchall()
        """)
    program.sql("ROLLBACK")
    program.sql("SELECT 1")
    assert failure(program, IO_ERROR) == NOTHING


def test_an_attempt_that_has_committed_a_part_is_not_repeated(host, program):
    reserve(program)
    program.script("BEGIN IMMEDIATE; INSERT INTO t VALUES('stored'); COMMIT")
    program.script("BEGIN IMMEDIATE; INSERT INTO t VALUES('lost')")
    take_the_lock_away(host)
    assert not failure(program, program.error("COMMIT").text)["repeat"]


def test_nor_is_a_failed_commit_with_an_attached_database(box, host, program):
    program.sql("ATTACH ? AS plain", box.path("plain.db"))
    reserve(program)
    program.script("BEGIN IMMEDIATE; INSERT INTO t VALUES('lost')")
    take_the_lock_away(host)
    answer = failure(program, program.error("COMMIT").text)
    assert answer["cause"] and not answer["repeat"]


def test_an_unknown_commit_is_named_and_not_repeated(box):
    a, b = box.cluster(2)
    a.sql("CREATE TABLE t(x)")
    wait_until("two voters", lambda: a.one("SELECT count(*) FROM dust_members WHERE role = 'voter'") == 2)
    program = box.worker(env={"DUST_TIMEOUT": "300"})
    program.open(a.path)
    box.settle(a, b)
    reserve(program)
    program.script("BEGIN IMMEDIATE; INSERT INTO t VALUES(1)")
    b.kill9()
    assert program.error("COMMIT").text == IO_ERROR
    program.sql("ROLLBACK")
    answer = failure(program, IO_ERROR)
    assert not answer["repeat"] and answer["id"] in answer["cause"]
    assert [(answer["id"], answer["after"])] == program.sql(
        "SELECT dust_status('connection_unknown'), dust_status('connection_unknown_after')")
