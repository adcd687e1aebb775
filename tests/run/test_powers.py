"""Which of dust's functions and tables a connection gets if `dust run` has injected dust, or if it is read-only."""
import os

import pytest

import tool
from cluster import LIB, ROOT, SqlError, address, wait_until
from machines import Machine

# Every function and table has to be in one of these. A function has arguments with which it would do no harm.
INFORMING_FUNCTIONS = {
    "dust connection": "", "dust_version": "", "dust_id": "", "dust_role": "", "dust_leader": "", "dust_head": "",
    "dust_index": "", "dust_status": "", "dust_wait": "1, 0", "dust_failure": "''"}
FUNCTIONS_FOR_WRITERS = {"dust_outcome": "'no id'"}
FUNCTIONS_FOR_ADMINS = {
    "dust_start": "'nowhere'", "dust_join": "'nowhere', 'nowhere'", "dust_leave": "", "dust_drop": "'none.db'",
    "dust_rename": "'none.db', 'x.db'", "dust_remove": "0", "dust_promote": "0", "dust_demote": "0",
    "dust_transfer": "0", "dust_advertise_http": "NULL", "dust_checkpoint": "", "dust_backup": "'none/copy.db'",
    "dust_recover": "'none.db', 'none/new.db'", "dust archive": "NULL", "dust_lock": "'no name', 0",
    "dust_unlock": "'none'", "dust_stopping": "", "dust_reserve": "NULL"}
INFORMING_TABLES = {
    "dust_members", "dust_status", "dust_metrics", "dust_histograms", "dust_databases", "dust_all_databases",
    "dust_archives", "dust_locks", "dust_health", "dust_programs", "dust_feeds", "dust_reports"}
TABLES_FOR_ADMINS = {"dust_log", "dust_starts"}

ASK, READ_ONLY = "PRAGMA dust_admin = 1", "this connection is read-only"
SECRET = "hunter2"


def injected(box, *flags):
    """A program that has not loaded dust, on data/app.db. Another database's SQL and its arguments have the secret."""
    m = Machine(box, "m")
    os.mkdir(m.file("data"))
    program = m.spawn_worker(tool.DUST, "run", *(flags or ["--data", "data"]), "--bind", m.address, "--",
                             "env", "PASSWORD=" + SECRET)
    program.open("data/app.db")
    program.sql("CREATE TABLE t(x)")
    program.open("data/other.db", conn="other")
    program.sql(f"CREATE TABLE t AS SELECT '{SECRET}'", conn="other")
    return program


def answer(program, sql, conn="main"):
    try:
        return str(program.sql(sql, conn=conn))
    except SqlError as error:
        return "error: " + error.text


def refused_functions(program, words, conn="main"):
    """Calls each function, in each of its forms, and returns those whose errors have these words."""
    known = {**INFORMING_FUNCTIONS, **FUNCTIONS_FOR_WRITERS, **FUNCTIONS_FOR_ADMINS}
    forms = program.sql("SELECT name, narg FROM pragma_function_list WHERE name LIKE 'dust%' AND narg >= 0", conn=conn)
    assert {name for name, _ in forms} == set(known), "classify the new function, here and in docs/security.md"
    refused, allowed = set(), set()
    for name, count in forms:
        arguments = ([word for word in known[name].split(", ") if word] + ["NULL"] * count)[:count]
        said = answer(program, 'SELECT "%s"(%s)' % (name, ", ".join(arguments)), conn)
        assert SECRET not in said and not (name in INFORMING_FUNCTIONS and said.startswith("error")), said
        (refused if words in said else allowed).add(name)
    assert not refused & allowed
    return refused


def read_tables(program, conn="main"):
    names = {name for name, in program.sql("SELECT name FROM pragma_module_list WHERE name LIKE 'dust%'", conn=conn)}
    assert names == INFORMING_TABLES | TABLES_FOR_ADMINS, "classify the new table, here and in docs/security.md"
    return {name: answer(program, "SELECT * FROM " + name, conn) for name in names}


def has_powers(program, conn="main"):
    said = answer(program, "SELECT dust_recover('none.db', 'none/new.db')", conn)
    assert ASK in said or "none" in said, said
    return ASK not in said


@pytest.mark.parametrize("flags", [["--data", "data"], ["--db", "data/*.db", "--lock", "app"]], ids=["data", "db"])
def test_every_function_and_table_on_an_injected_connection(box, flags):
    program = injected(box, *flags)
    assert refused_functions(program, ASK) == set(FUNCTIONS_FOR_ADMINS)
    for name, said in read_tables(program).items():
        assert SECRET not in said and said.startswith("error") == (ASK in said) == (name in TABLES_FOR_ADMINS), said
    program.sql("CREATE VIEW log AS SELECT statements FROM dust_log")
    assert ASK in answer(program, "SELECT 1 FROM log WHERE statements LIKE '%hunter%'")
    assert program.one("SELECT max(idx) FROM dust_log") > 0

    assert program.sql("PRAGMA dust_admin") == [("0",)]
    assert program.sql(ASK) == program.sql("PRAGMA dust_admin") == [("1",)]
    wait_until("the start is recorded", lambda: SECRET in read_tables(program)["dust_starts"])
    assert {name for name, said in read_tables(program).items() if SECRET in said} == TABLES_FOR_ADMINS
    assert not has_powers(program, "other")
    program.sql("PRAGMA dust_admin = off")
    assert not has_powers(program)
    program.sql(ASK)
    program.sql("SELECT dust_drop('other.db')")


def test_only_a_pragma_that_runs_grants(box):
    program = injected(box)
    program.open(":memory:", conn="memory")
    for conn in "main", "memory":
        for sql in ("EXPLAIN " + ASK, "EXPLAIN QUERY PLAN " + ASK, "/**/ EXPLAIN " + ASK, "PRAGMA dust_admin",
                    "SELECT * FROM pragma_dust_admin(1)", "SELECT * FROM pragma_dust_admin WHERE arg = 1",
                    f"SELECT '{ASK}'", f"SELECT 1 -- {ASK}", "PRAGMA dust_admin = maybe",
                    ASK + "; SELECT 'Python compiles the first statement, and then refuses to run two'"):
            answer(program, sql, conn)
            assert not has_powers(program, conn), sql
        for verdict in "SQLITE_DENY", "SQLITE_IGNORE":
            program.py("import sqlite3\n"
                       f"conn.set_authorizer(lambda action, *_: sqlite3.{verdict} * (action == sqlite3.SQLITE_PRAGMA))",
                       conn=conn)
            answer(program, ASK, conn)
            assert not has_powers(program, conn), verdict
        program.py("conn.set_authorizer(None); conn.set_trace_callback(len)", conn=conn)
        program.sql("-- a comment\npragma main.'DUST_ADMIN'(yes)", conn=conn)
        assert has_powers(program, conn)


def test_a_program_that_loads_dust_has_the_powers_under_dust_run(box):
    program = injected(box)
    program.py("conn.enable_load_extension(True); conn.load_extension(arg)", LIB)
    program.open("data/app.db", conn="later")
    assert has_powers(program) and has_powers(program, "later")


def test_the_python_package_has_the_powers_under_dust_run(box):
    program = injected(box)
    head = program.py("""
        import sys, types
        sys.path.insert(0, arg)
        sys.modules["sqlite_dust._files"] = types.SimpleNamespace(version=str, loadable_path=None)  # it is not built
        import sqlite_dust
        result, = sqlite_dust.connect("data/app.db").execute("SELECT dust_checkpoint()").fetchone()
        """, ROOT + "/tools/dev/packaging/python")
    assert head == program.one("SELECT dust_head()")


def test_every_function_and_table_on_a_read_only_connection(box):
    member = box.member("a").create()
    member.sql("CREATE TABLE t(x)")
    read_only = f"file:{member.path}?mode=ro"
    member.open(read_only, conn="mode", uri=True)
    member.open(member.path, conn="query_only")
    member.sql("PRAGMA query_only = 2", conn="query_only")
    member.open("file::memory:", conn="attached", uri=True)
    member.sql("ATTACH ? AS app", read_only, conn="attached")
    member.open(box.path("plain.db"), conn="plain")
    member.sql("PRAGMA query_only = 1", conn="plain")
    for conn in "mode", "query_only", "attached":
        member.sql(ASK, conn=conn)
        assert refused_functions(member, READ_ONLY, conn) == {*FUNCTIONS_FOR_WRITERS, *FUNCTIONS_FOR_ADMINS}
        assert not any(said.startswith("error") for said in read_tables(member, conn).values())
    assert READ_ONLY in answer(member, f"SELECT dust_start('{address()}')", "plain")

    member.py("import sqlite3; conn.set_authorizer(lambda action, *_: int(action == sqlite3.SQLITE_PRAGMA))",
              conn="query_only")
    assert READ_ONLY in answer(member, "SELECT dust_checkpoint()", "query_only")
    member.py("conn.set_authorizer(None)", conn="query_only")
    member.sql("PRAGMA query_only = 0", conn="query_only")
    assert member.one("SELECT dust_checkpoint()", conn="query_only") == member.head()


def attach_outcome(program, box, conn="main"):
    """Tries to begin a cluster by ATTACH, and tells whether that has made a member."""
    path = box.path(f"attached-{conn}.db")
    said = answer(program, f"/**/ attach 'file:{path}?vfs=dust&bind={address()}' AS made", conn)
    assert said.startswith("error") != os.path.exists(path + "-dust"), said
    return not said.startswith("error")


def test_attach_makes_no_member_without_the_powers(box):
    program = injected(box)
    program.open("file:data/app.db", conn="uri", uri=True)
    assert not attach_outcome(program, box, "uri")
    program.sql("ATTACH 'file:data/other.db?mode=ro' AS other", conn="uri")
    program.sql(ASK, conn="uri")
    assert attach_outcome(program, box, "uri")


def test_attach_makes_no_member_on_a_read_only_connection(box):
    member = box.member("a").create()
    member.open(f"file:{member.path}?mode=ro", conn="mode", uri=True)
    member.open(f"file:{member.path}", conn="query_only", uri=True)
    member.sql("PRAGMA query_only = 1", conn="query_only")
    assert not attach_outcome(member, box, "mode") and not attach_outcome(member, box, "query_only")
    member.open(f"file:{box.path('own.db')}?vfs=dust&bind={address()}", conn="own", uri=True)
    assert member.one("SELECT dust_id()", conn="own") == 1
