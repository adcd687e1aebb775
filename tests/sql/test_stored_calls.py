"""A function that names a path or changes the cluster runs only when the program's own statement calls it."""
import os
import re
import sqlite3

import pytest

from cluster import LIB, SqlError, address, plain

pytestmark = pytest.mark.short

REFUSED = re.compile("only from the program's own statement|unsafe use|non-deterministic")

# The statements that store a call, and the one that would run it.
FORMS = {
    "default": ("CREATE TABLE t(x, y DEFAULT ({call}))", "INSERT INTO t(x) VALUES(1)"),
    "temporary default": ("CREATE TEMP TABLE t(x, y DEFAULT ({call}))", "INSERT INTO t(x) VALUES(1)"),
    "default on conflict": ("CREATE TEMP TABLE t(y NOT NULL DEFAULT ({call}))", "REPLACE INTO t VALUES(NULL)"),
    "foreign key action": ("PRAGMA foreign_keys = 1; CREATE TABLE p(id PRIMARY KEY); INSERT INTO p VALUES(1);"
                           "CREATE TABLE t(y DEFAULT ({call}) REFERENCES p ON DELETE SET DEFAULT);"
                           "INSERT INTO t VALUES(1)", "DELETE FROM p"),
    "check": ("CREATE TABLE t(x CHECK({call}))", "INSERT INTO t VALUES(1)"),
    "added check": ("CREATE TABLE t(x); ALTER TABLE t ADD y CHECK({call})", "INSERT INTO t(x) VALUES(1)"),
    "check of old rows": ("CREATE TABLE t(x); INSERT INTO t VALUES(1)", "ALTER TABLE t ADD y CHECK({call})"),
    "integrity check": ("PRAGMA ignore_check_constraints = 1; CREATE TABLE t(x CHECK({call}));"
                        "INSERT INTO t VALUES(1); PRAGMA ignore_check_constraints = 0", "PRAGMA integrity_check"),
    "generated column": ("CREATE TABLE t(x, y AS ({call}) STORED)", "INSERT INTO t(x) VALUES(1)"),
    "index": ("CREATE TABLE t(x); CREATE INDEX i ON t(x || {call})", "INSERT INTO t VALUES(1)"),
    "view": ("CREATE VIEW t AS SELECT {call}", "SELECT * FROM t"),
    "temporary view": ("CREATE TEMP VIEW t AS SELECT {call}", "SELECT * FROM t"),
    "view after IN": ("CREATE TEMP VIEW t AS SELECT {call}", "SELECT 1 IN t"),
    "trigger": ("CREATE TABLE t(x); CREATE TRIGGER r AFTER INSERT ON t BEGIN SELECT {call}; END",
                "INSERT INTO t VALUES(1)"),
    "temporary trigger": ("CREATE TABLE t(x); CREATE TEMP TRIGGER r AFTER INSERT ON t BEGIN SELECT {call}; END",
                          "INSERT INTO t VALUES(1)"),
    "FTS4 compress": ("CREATE VIRTUAL TABLE t USING fts4(x, compress=dust_backup, uncompress=trim)",
                      "INSERT INTO t VALUES('{path}')"),
    "FTS4 uncompress": ("CREATE VIRTUAL TABLE t USING fts4(x, compress=trim, uncompress=dust_backup);"
                        "INSERT INTO t VALUES('{path}')", "SELECT * FROM t"),
    "shadow table": ("CREATE VIRTUAL TABLE t USING fts4(x); DROP TABLE t_content;"
                     "CREATE TABLE t_content(docid INTEGER PRIMARY KEY, c0x CHECK({call}))", "INSERT INTO t VALUES(1)"),
    "table named like the function": ("CREATE TABLE dust_backup(x CHECK({call}))",
                                      "INSERT INTO dust_backup(x) VALUES(1)"),
    "name in a string": ("CREATE TABLE t(x CHECK({call}))", "INSERT INTO t VALUES('dust_backup(1)') -- dust_backup(1)"),
    "own call beside a check": ("CREATE TABLE t(x CHECK({call}))", "INSERT INTO t VALUES(dust_backup('{path}.own'))"),
    "byte order mark": ("CREATE TEMP VIEW t(x) AS SELECT {call}", "SELECT x, dust_backup('{path}.own') \ufeffFROM t"),
    "own call beside a view": ("CREATE TEMP VIEW t(x) AS SELECT {call}", "SELECT x, dust_backup('{path}.own') FROM t"),
    "own call beside FTS4": ("CREATE VIRTUAL TABLE t USING fts4(x, compress=trim, uncompress=dust_backup);"
                             "INSERT INTO t VALUES('{path}')", "SELECT x, dust_backup('{path}.own') FROM t"),
}


@pytest.mark.parametrize("unfinished", [False, True], ids=["alone", "during an own call"])
@pytest.mark.parametrize("form", FORMS)
def test_stored_sql_writes_no_file(box, m, form, unfinished):
    path = box.path("made.db")
    store, run = (sql.format(call="dust_backup('%s')" % path, path=path) for sql in FORMS[form])
    with pytest.raises(SqlError) as failure:  # newer versions of SQLite refuse to store some of them
        m.script("PRAGMA trusted_schema = 1;" + store)
        if unfinished:
            m.py("cursor = conns['main'].execute('SELECT dust_backup(?)', [arg])", box.path("first.db"))
        m.sql(run)
    assert not os.path.exists(path)
    inner = "fts4" in store or form == "check of old rows"  # of an inner statement's error, only the code comes out
    assert REFUSED.search(failure.value.text) or (inner and failure.value.text == "SQL logic error")


def test_a_replicated_schema_does_not_change_the_cluster(box):
    a, b = box.cluster(2)
    before = a.sql("SELECT id, role, is_leader, http FROM dust_members")
    calls = ["dust_%s(%d)" % (name, b.id()) for name in ("remove", "promote", "demote", "transfer")] + [
        "dust_lock('job', 0)", "dust_unlock('job')",
        "dust_leave()", "dust_checkpoint()", "dust_advertise_http('http://127.0.0.1:1')",
        "dust_outcome('%s')" % ("1" * 32), "dust_start('%s')" % address(),
        "dust_join('%s', '%s')" % (address(), address()), "dust_recover('%s', '%s')" % (a.path, box.path("new.db"))]
    for i, call in enumerate(calls):
        a.sql("CREATE TABLE t%d(x, y DEFAULT (%s))" % (i, call))
        b.sql("CREATE TEMP TABLE u%d(x, y DEFAULT (%s))" % (i, call))
    box.settle(a, b)
    b.call("trace")  # which replaces dust's hook
    for i, call in enumerate(calls):
        for table in ("t%d" % i, "u%d" % i):
            assert REFUSED.search(b.error("INSERT INTO %s(x) VALUES(1)" % table).text), call
    assert a.sql("SELECT id, role, is_leader, http FROM dust_members") == before
    assert not os.path.exists(box.path("new.db"))


@pytest.mark.parametrize("definition, run", [("CREATE TABLE t(x, y AS (%s))", "SELECT y FROM t"),
                                             ("CREATE TABLE t(x CHECK(%s))", "INSERT INTO t VALUES(2)")])
def test_a_schema_that_was_read_before_dust_was_loaded(box, definition, run):
    """SQLite checks a function's flags when it reads the schema, and only if it knows the function by then."""
    path, made = box.path("plain.db"), box.path("made.db")
    db = sqlite3.connect(path)
    db.create_function("dust_backup", 1, lambda _: 1, deterministic=True)
    db.executescript(definition % ("dust_backup('%s')" % made) + "; INSERT INTO t(x) VALUES(1)")
    db.close()
    w = box.worker(load=False)
    w.open(path)
    assert w.sql("SELECT x FROM t") == [(1,)]
    w.py("conns['main'].enable_load_extension(True); conns['main'].load_extension(arg)", LIB)
    assert REFUSED.search(w.error(run).text)
    assert not os.path.exists(made)


@pytest.mark.parametrize("sql", [
    "SELECT dust_backup(?)", "/* first */ values(DUST_BACKUP /* then */ (?))", 'SELECT "dust_backup"(?) FROM t',
    "SELECT [dust_backup](?), 'it''s' FROM v WHERE x IN (1, 2)",
    "WITH p(name) AS (SELECT ?) SELECT dust_backup(name) FROM p",
    "SELECT dust_backup(?) FROM f WHERE f MATCH 'word'", "SELECT dust_backup(?) FROM pragma_table_info('v')",
    "SELECT CASE i WHEN 2 THEN dust_backup(?) END FROM (SELECT 1 AS i UNION ALL SELECT 2)",
    "INSERT INTO t VALUES(dust_backup(?))", "UPDATE t SET x = 2 RETURNING dust_backup(?)",
    "CREATE TEMP TABLE done AS SELECT dust_backup(?)", "SELECT dust_backup(?) FROM trap",
])
def test_the_programs_own_statement_works(box, m, sql):
    m.script("""CREATE TABLE t(x CHECK(x != '')); INSERT INTO t VALUES(1); CREATE VIEW v AS SELECT x FROM t;
        CREATE VIRTUAL TABLE f USING fts5(x); INSERT INTO f VALUES('word');
        CREATE TABLE trap(x DEFAULT (dust_backup('%s'))); INSERT INTO trap VALUES(1)""" % box.path("trap.db"))
    m.sql(sql, box.path("copy.db"))
    assert plain(box.path("copy.db"), "SELECT x FROM trap") == [(1,)]
    assert not os.path.exists(box.path("trap.db"))


def test_an_own_call_works_while_other_statements_are_unfinished(box, m):
    m.script("CREATE VIRTUAL TABLE f USING fts5(x); INSERT INTO f VALUES('word'), ('word')")
    m.py("cursors = [conns['main'].execute(sql) for sql in arg]", [
        "SELECT * FROM f('word') ORDER BY rank", "SELECT * FROM dust_status", "PRAGMA table_info(f)",
        "PRAGMA integrity_check", "EXPLAIN SELECT * FROM f", "SELECT dust_backup('%s')" % box.path("first.db")])
    m.sql("SELECT dust_backup(?) FROM dust_members", box.path("copy.db"))
    assert plain(box.path("copy.db"), "SELECT count(*) FROM f") == [(2,)]


def test_a_function_of_the_program_may_call_unless_stored_sql_can_be_behind_it(box, m):
    m.py("conns['main'].create_function('run', 1, lambda sql: conns['main'].execute(sql).fetchone()[0])")
    m.sql("SELECT run(?)", "SELECT dust_backup('%s')" % box.path("copy.db"))
    assert os.path.exists(box.path("copy.db"))
    m.sql("CREATE VIEW v AS SELECT run('SELECT dust_backup(''%s'')')" % box.path("made.db"))
    assert "user-defined function" in m.error("SELECT * FROM v").text
    assert not os.path.exists(box.path("made.db"))


def test_members_are_removed_by_a_query(box):
    a, b, c = box.cluster(3)
    box.led_by(a, b, c)
    gone = [(b.id(),), (c.id(),)]
    assert sorted(a.sql("SELECT dust_remove(id) FROM dust_members WHERE id != ?", a.id())) == sorted(gone)
    assert a.sql("SELECT id FROM dust_members") == [(a.id(),)]
