"""transactions=auto: a deferred transaction goes on to write if nothing that it has read has changed."""
import json
import os
import subprocess

import pytest

import seeds
from cluster import LIB, PYTHON, SLOW, child_env, scaled

FILL = """CREATE TABLE t(k INTEGER PRIMARY KEY, v, name TEXT); CREATE TABLE log(x);
          INSERT INTO t VALUES(1, 0, 'one'), (2, 0, 'two'); PRAGMA dust_transactions = auto"""


@pytest.fixture(params=["host", "client"])
def m(box, request):
    """`main` has the mode. `other` has not, and does not wait."""
    host = box.member("m").create()
    w = host if request.param == "host" else box.worker("client")
    w.open(host.path)
    w.script(FILL)
    w.open(host.path, conn="other", timeout=0)
    return w


def write_after(m, read, change, *params):
    """The name of the error of a write that follows `read` and another connection's `change`, or None."""
    m.sql("BEGIN")
    m.sql(read, *params)
    m.sql(change, conn="other")
    return m.py("""
        try:
            conn.execute("INSERT INTO log VALUES(1)")
            conn.commit()
        except Exception as e:
            result = e.sqlite_errorname
            conn.rollback()
    """)


@pytest.mark.parametrize("read, params, change, error", [
    ("SELECT v FROM t WHERE name = ?", ["one"], "INSERT INTO log VALUES(0)", None),
    ("SELECT v FROM t WHERE k = ?", [1], "UPDATE t SET v = 1 WHERE k = 2", None),
    ("SELECT v FROM t WHERE name = ? AND v < ?", ["one", 0.5], "UPDATE t SET v = 1 WHERE k = 2", None),
    ("SELECT v FROM t WHERE k = ?", [1], "UPDATE t SET v = 1 WHERE k = 1", "SQLITE_BUSY_SNAPSHOT"),
    ("SELECT v FROM t WHERE k = ?", [3], "INSERT INTO t(k) VALUES(3)", "SQLITE_BUSY_SNAPSHOT"),
    ("SELECT v FROM t WHERE name = ?", ["a\0b"], "UPDATE t SET name = CAST(x'610062' AS TEXT)", "SQLITE_BUSY_SNAPSHOT"),
    ("SELECT v FROM t WHERE k = ?", [1], "CREATE TABLE u(x)", "SQLITE_BUSY_SNAPSHOT"),
])
def test_a_write_follows_only_what_still_holds(m, read, params, change, error):
    assert write_after(m, read, change, *params) == error


def test_a_blob_that_was_missing_during_a_query_counts_as_read(m):
    m.py("""
        conn.execute("BEGIN")
        rows = conn.execute("SELECT v FROM t WHERE k < 3")
        try:
            conn.blobopen("t", "name", 3, readonly=True)
        except Exception:
            rows.fetchall()
    """)
    m.sql("INSERT INTO t VALUES(3, 0, 'three')", conn="other")
    assert m.error("INSERT INTO log VALUES(1)").name == "SQLITE_BUSY_SNAPSHOT"


DISTURBED = """
import sqlite3
other, calls, result = conns["other"], 0, []

def stop():
    global calls
    calls += 1
    return calls == moment or (arg["how"] == "always" and calls > moment)

def ignore_begin(action, what, *_):
    return sqlite3.SQLITE_IGNORE if what in ("BEGIN", "a") else sqlite3.SQLITE_OK

for moment in range(1, 40):
    other.execute("UPDATE t SET v = 0")
    conn.execute(arg["begin"])
    calls = 0
    conn.set_authorizer(ignore_begin) if arg["how"] == "authorizer" else conn.set_progress_handler(stop, 1)
    try:
        (v,), = conn.execute("SELECT v AS v%d FROM t WHERE k = 1" % moment).fetchall()
        conn.set_progress_handler(None, 1)
        other.execute("UPDATE t SET v = v + %d" % arg["change"])
        conn.execute("UPDATE t SET v = ? WHERE k = 1", (v + 1,))
        conn.execute(arg["end"])
        result.append(other.execute("SELECT v FROM t WHERE k = 1").fetchall()[0][0])
    except sqlite3.Error:
        pass
    conn.set_progress_handler(None, 1)
    conn.set_authorizer(None)
    conn.rollback()
"""


@pytest.mark.parametrize("how", ["once", "always", "authorizer"])
@pytest.mark.parametrize("begin, end", [("BEGIN", "COMMIT"), ("SAVEPOINT a", "RELEASE a")])
def test_a_callback_that_stops_the_extra_statements_loses_no_update(m, how, begin, end):
    assert m.py(DISTURBED, {"how": how, "begin": begin, "end": end, "change": 10}) == []
    assert set(m.py(DISTURBED, {"how": how, "begin": begin, "end": end, "change": 0})) <= {1}
    assert write_after(m, "SELECT v FROM t WHERE k = 2", "INSERT INTO log VALUES(0)") is None


def test_the_lock_is_free_as_soon_as_a_rollback_has_returned(m):
    m.py("""
        other = conns["other"]
        for _ in range(2000):
            conn.execute("BEGIN IMMEDIATE")
            conn.rollback()
            other.execute("BEGIN IMMEDIATE")
            other.rollback()
    """)


def test_a_full_text_query_that_sqlite_prepares_again_does_not_fail(m):
    search = "SELECT rowid FROM doc WHERE doc MATCH 'red'"
    m.script("CREATE VIRTUAL TABLE doc USING fts5(text); INSERT INTO doc VALUES('red')")
    m.sql(search)
    m.sql("CREATE TABLE u(x)", conn="other")
    m.sql("BEGIN")
    m.sql("SELECT v FROM t")
    m.sql("INSERT INTO log VALUES(0)", conn="other")
    assert m.sql(search) == [(1,)]


def test_after_a_refusal_the_query_takes_the_lock_first(m):
    read = "SELECT v FROM t WHERE k = 1"
    assert write_after(m, read, "UPDATE t SET v = v + 1") == "SQLITE_BUSY_SNAPSHOT"
    m.sql("BEGIN")
    m.sql(read)
    assert m.error("UPDATE t SET v = v + 1", conn="other").name == "SQLITE_BUSY"
    m.sql("COMMIT")
    for _ in range(8):  # and it stops doing so if the transactions only read
        m.sql("BEGIN")
        m.sql(read)
        m.sql("COMMIT")
    assert write_after(m, read, "INSERT INTO log VALUES(0)") is None


@pytest.mark.parametrize("reads", [["PRAGMA main.table_info(t)"], ["SELECT x FROM log", "PRAGMA table_info(t)"]])
def test_a_migration_that_reads_a_pragma_gets_the_lock_on_its_retry(m, reads):
    def begin():
        for sql in "BEGIN", *reads:
            m.sql(sql)
    begin()
    m.sql("UPDATE t SET v = 1", conn="other")
    assert m.error("ALTER TABLE t ADD email").name == "SQLITE_BUSY_SNAPSHOT"
    m.sql("ROLLBACK")
    begin()
    assert m.error("UPDATE t SET v = 2", conn="other").name == "SQLITE_BUSY"
    m.sql("ALTER TABLE t ADD email")
    m.sql("COMMIT")


def test_a_rare_refusal_is_borne_but_not_two_in_a_row(m):
    read, change = "SELECT v FROM t WHERE k = 1", "UPDATE t SET v = v + 1"
    assert write_after(m, read, change) == "SQLITE_BUSY_SNAPSHOT"
    m.py("for sql in arg * 260: conn.execute(sql).fetchall()", ["BEGIN", read, change, "COMMIT"])
    assert [write_after(m, read, change) for _ in range(2)] == ["SQLITE_BUSY_SNAPSHOT"] * 2
    m.sql("BEGIN")
    m.sql(read)
    assert m.error(change, conn="other").name == "SQLITE_BUSY"


ELSEWHERE = [
    ["CREATE TEMP TABLE w AS SELECT * FROM t"],
    ["CREATE TEMP VIEW w AS SELECT * FROM t", "DROP VIEW w"],
    ["INSERT INTO scratch VALUES(1)", "CREATE INDEX i ON scratch(x)", "ANALYZE scratch", "DROP INDEX i"],
    ["ALTER TABLE scratch ADD y", "DROP TABLE scratch"],
    ["SAVEPOINT a", "INSERT INTO scratch SELECT v FROM t", "ROLLBACK TO a", "DELETE FROM scratch", "RELEASE a"],
    ["INSERT INTO in_memory VALUES(1)", "CREATE INDEX mem.i ON in_memory(x)", "DROP TABLE in_memory"],
    ["UPDATE in_file SET x = 1", "CREATE VIEW side.w AS SELECT 1", "DROP TABLE in_file"],
]


def attach_others(m, box):
    m.sql("ATTACH ':memory:' AS mem")
    m.sql("ATTACH ? AS side", box.path("side.db"))
    m.script("CREATE TEMP TABLE scratch(x); CREATE TABLE mem.in_memory(x); CREATE TABLE side.in_file(x)")


@pytest.mark.parametrize("reads_first", [True, False])
def test_writing_only_other_databases_neither_takes_nor_needs_the_lock(m, box, reads_first):
    attach_others(m, box)
    m.sql("PRAGMA busy_timeout = 5000", conn="other")
    for number, writes in enumerate(ELSEWHERE):
        read = ["SELECT v AS v%d FROM t" % number]
        for _ in range(2):
            m.sql("BEGIN")
            for sql in read + writes if reads_first else writes + read:
                m.sql("BEGIN IMMEDIATE", conn="other")
                m.sql(sql)
                m.sql("INSERT INTO log VALUES(0)", conn="other")
                m.sql("COMMIT", conn="other")
            m.sql("ROLLBACK")
        m.sql("BEGIN")
        m.sql(read[0])
        m.sql("INSERT INTO log VALUES(0)", conn="other")
        m.sql("COMMIT")


@pytest.mark.parametrize("between, changed, error", [
    (["INSERT INTO scratch VALUES(1)"], 2, None),
    (["CREATE TEMP TABLE work(x)", "INSERT INTO in_memory VALUES(1)"], 2, None),
    (["INSERT INTO scratch VALUES(1)"], 1, "SQLITE_BUSY_SNAPSHOT"),
    (["INSERT INTO scratch SELECT v FROM t WHERE k = 2"], 2, "SQLITE_BUSY_SNAPSHOT"),
    (["CREATE TEMP TABLE t AS SELECT 1 AS k, 0 AS v"], 1, "SQLITE_BUSY_SNAPSHOT"),
    (["CREATE TEMP VIEW t AS SELECT 1 AS k, 0 AS v"], 1, "SQLITE_BUSY_SNAPSHOT"),
])
def test_a_write_after_a_temporary_one_follows_only_what_still_holds(m, box, between, changed, error):
    attach_others(m, box)
    m.sql("BEGIN")
    m.sql("SELECT v FROM t WHERE k = 1")
    m.sql("UPDATE t SET v = 1 WHERE k = ?", changed, conn="other")
    for sql in between:
        m.sql(sql)
    if error is None:
        m.sql("INSERT INTO log VALUES(1)")
        m.sql("COMMIT")
        assert m.sql("SELECT x FROM log", conn="other") == [(1,)]
        assert m.sql("SELECT x FROM scratch UNION ALL SELECT x FROM in_memory") == [(1,)]
    else:
        assert m.error("INSERT INTO log VALUES(1)").name == error


@pytest.mark.parametrize("before, write", [
    ("INSERT INTO scratch VALUES(1)", "INSERT INTO log VALUES(1)"),
    ("CREATE TEMP TRIGGER copy AFTER INSERT ON scratch BEGIN INSERT INTO log VALUES(1); END",
     "INSERT INTO scratch VALUES(1)"),
])
def test_a_refusal_after_a_temporary_write_makes_the_query_take_the_lock(m, before, write):
    m.sql("CREATE TEMP TABLE scratch(x)")
    for is_refused in (True, False):
        m.sql("BEGIN")
        m.sql(before)
        m.sql("SELECT v FROM t")
        if is_refused:
            m.sql("UPDATE t SET v = v + 1", conn="other")
            assert m.error(write).name == "SQLITE_BUSY_SNAPSHOT"
        else:
            assert m.error("UPDATE t SET v = v + 1", conn="other").name == "SQLITE_BUSY"
            m.sql(write)
        m.sql("ROLLBACK")


def test_a_trace_callback_that_is_set_midway_never_shows_an_old_snapshot_later(m):
    m.sql("BEGIN")
    m.sql("SELECT v FROM t")
    m.call("trace", conn="main")
    m.sql("COMMIT")
    m.sql("UPDATE t SET v = 5", conn="other")
    m.sql("BEGIN")
    assert m.error("SELECT v FROM t").name == "SQLITE_ABORT"
    m.sql("ROLLBACK")
    assert m.sql("SELECT v FROM t") == [(5,), (5,)]


def test_interleaved_transactions_are_serializable(box):
    script = os.path.join(os.path.dirname(__file__), "interleave.py")
    done = subprocess.run([PYTHON, script, LIB, box.dir, str(seeds.draw()), str(scaled(20, 5))], capture_output=True,
                          text=True, env=child_env(), timeout=200 * SLOW)
    assert done.returncode == 0, done.stderr
    counts = json.loads(done.stdout)
    assert counts["upgrades"] > counts["commits"] / 10 and counts["SQLITE_BUSY_SNAPSHOT"] > 0
