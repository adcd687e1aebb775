"""transactions=auto: a deferred transaction goes on to write if nothing that it has read has changed."""
import json
import os
import subprocess

import pytest

import seeds
from cluster import LIB, PYTHON, SLOW, SqlError, child_env, scaled

pytestmark = pytest.mark.short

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


@pytest.mark.parametrize("query", ["SELECT v FROM t", "PRAGMA user_version"])
@pytest.mark.parametrize("cursor_at", [None, 0, 2])
def test_a_trace_callback_that_is_set_midway_never_shows_an_old_snapshot_later(m, query, cursor_at):
    for at, sql in enumerate(["BEGIN", "SELECT v FROM t", ""]):
        if at == cursor_at:
            m.py("sys.cursor = conn.execute('SELECT 1')")
        m.sql(sql)
    m.call("trace", conn="main")
    m.sql("COMMIT")
    m.script("UPDATE t SET v = 5; PRAGMA user_version = 5", conn="other")
    m.sql("BEGIN")
    assert m.error(query).name == "SQLITE_ABORT"
    m.sql("ROLLBACK")
    assert m.sql("SELECT v FROM t") == [(5,), (5,)]


def test_a_trace_callback_that_is_set_midway_never_gives_the_transaction_another_snapshot(m):
    m.sql("BEGIN")
    m.sql("SELECT v FROM t")
    m.call("trace", conn="main")
    m.sql("UPDATE t SET v = 5", conn="other")
    for sql in "SELECT v FROM t", "SELECT v FROM t", "UPDATE t SET v = 1":
        assert m.error(sql).name == "SQLITE_ABORT"


BESIDE_A_CURSOR = """
import sqlite3
conn.execute("CREATE TEMP TABLE IF NOT EXISTS scratch AS SELECT 1 UNION SELECT 2")
conn.create_function("nested", 0, lambda: len([conn.execute(q).fetchall() for q in ("SELECT 1", "SELECT v FROM t")]))
uses = {
    "prepare": lambda: conn.execute("SELECT missing FROM t"),
    "blob": lambda: conn.blobopen("t", "name", 1, readonly=True).close(),
    "backup": lambda: conn.backup(sqlite3.connect(":memory:")),
    "function": lambda: conn.execute("SELECT nested()").fetchall(),
}
cursor = conn.execute(arg["cursor"])
conn.execute("BEGIN")
result = conn.execute("SELECT v FROM t WHERE k = 1").fetchall()
conns["other"].execute("UPDATE t SET v = 50")
for step in uses[arg["use"]], lambda: conn.execute("UPDATE t SET v = 1"):
    try:
        step()
    except sqlite3.Error as e:
        result.append(e.sqlite_errorname)
conn.rollback()
"""


@pytest.mark.parametrize("cursor", ["SELECT 1", "SELECT * FROM scratch"])
@pytest.mark.parametrize("use", ["prepare", "blob", "backup", "function"])
def test_an_unfinished_statement_does_not_cost_the_snapshot(m, cursor, use):
    errors = ["SQLITE_ERROR"] * (use == "prepare") + ["SQLITE_BUSY_SNAPSHOT"]
    assert m.py(BESIDE_A_CURSOR, {"cursor": cursor, "use": use}) == [[0], *errors]


@pytest.mark.parametrize("begin, end", [("BEGIN", "COMMIT"), ("BEGIN", "ROLLBACK"), ("SAVEPOINT s", "RELEASE s")])
@pytest.mark.parametrize("mode", ["deferred", "auto"])
def test_an_unfinished_query_of_a_temporary_table_keeps_the_snapshot_after_the_transaction(m, mode, begin, end):
    m.script("PRAGMA dust_transactions = %s; CREATE TEMP TABLE scratch AS VALUES(1), (2), (3)" % mode)
    assert m.py("""
        read = lambda: conn.execute("SELECT v FROM t WHERE k = 1").fetchall()[0][0]
        conn.execute(arg[0])
        result = [read()]
        conns["other"].execute("UPDATE t SET v = 1")
        unfinished = conn.execute("SELECT * FROM scratch")
        conn.execute(arg[1])
        result.append(read())
        unfinished.close()
        result.append(read())
    """, [begin, end]) == [0, 0, 1]


HIDDEN_READ = """
import sqlite3
def check_schema():
    try:
        conn.execute("SELECT missing FROM t")
    except sqlite3.Error:
        pass
reads = {"backup": lambda: conn.backup(sqlite3.connect(":memory:")), "nothing": lambda: None, "schema": check_schema,
         "blob": lambda: conn.blobopen("t", "name", 3, readonly=True).close()}
conn.execute("BEGIN")
conn.execute("SELECT x FROM log").fetchall()
if arg["when"] == "before":
    reads[arg["read"]]()
rows = conn.execute("SELECT v FROM t WHERE k < 3")
if arg["when"] == "between rows":
    reads[arg["read"]]()
rows.fetchall()
conns["other"].execute("UPDATE t SET name = 'changed' WHERE k = 3")
"""


@pytest.mark.parametrize("read, when", [("nothing", "before"), ("schema", "before"), ("backup", "before"),
                                        ("backup", "between rows"), ("blob", "between rows")])
def test_equal_rows_do_not_vouch_for_another_read_of_the_same_page(m, read, when):
    m.sql("INSERT INTO t VALUES(3, 0, 'three')")
    m.py(HIDDEN_READ, {"read": read, "when": when})
    if read in ("nothing", "schema"):
        m.sql("INSERT INTO log VALUES(1)")
    else:
        assert m.error("INSERT INTO log VALUES(1)").name == "SQLITE_BUSY_SNAPSHOT"


@pytest.mark.parametrize("query", ["SELECT sum(v) FROM t GROUP BY v > 0 HAVING v > 0",
                                   "SELECT k FROM t WHERE v > 0 LIMIT (SELECT iif FROM one)"])
def test_a_query_that_failed_does_not_count_as_one_without_rows(m, query):
    m.script("UPDATE t SET v = 1 << 62; CREATE VIEW one AS SELECT CASE WHEN v THEN 'x' ELSE 1 END AS iif FROM t")
    m.sql("BEGIN")
    m.error(query)
    m.sql("UPDATE t SET v = 0", conn="other")
    assert m.sql(query, conn="other") == []
    assert m.error("INSERT INTO log VALUES(1)").name == "SQLITE_BUSY_SNAPSHOT"


@pytest.mark.parametrize("hide", ["CREATE TEMP TABLE log(x)", "CREATE TEMP VIEW log AS SELECT -x AS x FROM main.log"])
def test_a_name_that_is_hidden_behind_a_view_does_not_hide_a_change(m, hide):
    m.sql("CREATE TEMP VIEW taken AS SELECT x FROM log WHERE x > 0")
    m.sql("BEGIN")
    assert m.sql("SELECT * FROM taken") == []
    m.sql("INSERT INTO log VALUES(1)", conn="other")
    m.sql(hide)
    assert m.error("UPDATE t SET v = 1").name == "SQLITE_BUSY_SNAPSHOT"


@pytest.mark.parametrize("encoding", ["UTF-8", "UTF-16le", "UTF-16be"])
def test_the_whole_of_a_text_is_compared(box, encoding):
    m = box.member("m").create()
    m.script("PRAGMA encoding = '%s'; %s; UPDATE t SET name = '東京都港区一'" % (encoding, FILL))
    m.open(m.path, conn="other", timeout=0)
    assert m.one("PRAGMA encoding") == encoding
    assert write_after(m, "SELECT name FROM t", "UPDATE t SET v = 1") is None
    assert write_after(m, "SELECT name FROM t", "UPDATE t SET name = '東京都港区二'") == "SQLITE_BUSY_SNAPSHOT"


CLEARED = """
import ctypes
sqlite, stmt = ctypes.CDLL("libsqlite3.so.0"), ctypes.c_void_p()
db = ctypes.c_void_p.from_address(id(conn) + object.__basicsize__)
conn.execute("BEGIN")
sqlite.sqlite3_prepare_v2(db, b"SELECT count(*) FROM t WHERE name = ?", -1, ctypes.byref(stmt), None)
sqlite.sqlite3_bind_text(stmt, 1, b"new", -1, ctypes.c_void_p(-1))
result = [sqlite.sqlite3_step(stmt), sqlite.sqlite3_clear_bindings(stmt), sqlite.sqlite3_step(stmt)]
sqlite.sqlite3_finalize(stmt)
"""


def test_parameters_that_were_cleared_are_not_taken_for_the_querys(m):
    assert m.py(CLEARED) == [100, 0, 101]
    m.sql("INSERT INTO t VALUES(3, 0, 'new')", conn="other")
    assert m.error("INSERT INTO t VALUES(4, 0, 'new')").name == "SQLITE_BUSY_SNAPSHOT"


def test_a_query_of_many_pages_moves_and_writes_on_the_head(m):
    m.script("""WITH n(k) AS (SELECT 3 UNION ALL SELECT k + 1 FROM n WHERE k < 900)
                INSERT INTO t SELECT k, 0, printf('%d %200s', k % 50, '') FROM n; CREATE INDEX by_name ON t(name)""")
    m.sql("BEGIN")
    assert len(m.sql("SELECT v FROM t WHERE name BETWEEN ? AND ?", "7", "8")) == 18
    m.sql("UPDATE t SET v = 1 WHERE k % 50 = 8", conn="other")
    m.sql("UPDATE t SET v = v + 2 WHERE k % 50 IN (7, 8)")
    m.sql("COMMIT")
    assert m.sql("SELECT v, count(*) FROM t WHERE v GROUP BY v", conn="other") == [(2, 18), (3, 18)]
    assert m.one("PRAGMA integrity_check") == "ok"


def test_a_restore_into_a_transaction_that_has_read_is_refused(m):
    m.sql("BEGIN")
    m.sql("SELECT v FROM t")
    with pytest.raises(SqlError, match="SQLITE_ERROR"):
        m.py("connect(':memory:').execute('CREATE TABLE u(x)').connection.backup(conn)")
    m.sql("ROLLBACK")
    assert m.one("SELECT count(*) FROM t") == 2


def test_interleaved_transactions_are_serializable(box):
    script = os.path.join(os.path.dirname(__file__), "interleave.py")
    done = subprocess.run([PYTHON, script, LIB, box.dir, str(seeds.draw()), str(scaled(20, 5))], capture_output=True,
                          text=True, env=child_env(), timeout=200 * SLOW)
    assert done.returncode == 0, done.stderr
    counts = json.loads(done.stdout)
    assert counts["upgrades"] > counts["commits"] / 10 and counts["SQLITE_BUSY_SNAPSHOT"] > 0
