"""The view commits a transaction whole, or refuses it with the reason: with attached databases, with encryption, with
other VFSes, and when the kernel repeats a call."""
import glob
import itertools
import os
import subprocess

import pytest

import static_sqlite
from cluster import PYTHON, SqlError, Worker, address, plain
from programs import said, through_view
from tool import DUST, sql

MODES = ["wal", "delete", "truncate", "persist", "memory", "off"]
SETTINGS = list(itertools.product(MODES, ["off", "full"], ["normal", "exclusive"]))
ROWS = "WITH n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < 60) INSERT INTO %s SELECT zeroblob(3000) FROM n"
BOTH = "BEGIN; INSERT INTO main.t VALUES(1); INSERT INTO b.t VALUES(1); COMMIT"
COUNTS = "SELECT (SELECT count(*) FROM main.t), (SELECT count(*) FROM b.t)"


@pytest.fixture
def member(box):
    m = box.member("m").create()
    m.sql("CREATE TABLE t(x)")
    return m


@pytest.fixture(scope="session")
def library(tmp_path_factory):
    path = str(tmp_path_factory.mktemp("altered") / "altered_calls.so")
    source = os.path.join(os.path.dirname(__file__), "altered_calls.c")
    subprocess.run(["cc", "-shared", "-fPIC", source, "-o", path], check=True)
    return path


def start(box, *flags, library="", python=PYTHON):
    return Worker(box, "program", load=False, python=python,
                  prefix=[DUST, "run", "--builtin-sqlite", *flags, "--", "env", "LD_PRELOAD=" + library])


def alter(program, **variables):
    program.py("""
        import ctypes
        for name, value in arg:
            ctypes.c_int.in_dll(ctypes.CDLL(None), name).value = value""", [list(v) for v in variables.items()])


def configure(program, mode, synchronous, locking="normal", schemas=("main",)):
    for schema in schemas:
        assert program.one("PRAGMA %s.journal_mode = %s" % (schema, mode)) == mode
        program.script("PRAGMA {0}.synchronous = {1}; PRAGMA {0}.cache_size = 5; PRAGMA {0}.locking_mode = {2}"
                       .format(schema, synchronous, locking))


def has_hidden_end(mode, synchronous, locking):
    return mode in ("memory", "off") and (synchronous, locking) == ("off", "exclusive")


def fails(program, script):
    try:
        program.script(script)
    except SqlError as e:
        assert e.name.startswith(("SQLITE_IOERR", "SQLITE_CANTOPEN")), e
        return True
    return False


# ---- two replicated databases ----

def attach(program, main, other):
    program.open(main)
    program.sql("ATTACH ? AS b", other)


def start_with_two(box, pattern="data/*.db", **args):
    """BEGIN IMMEDIATE gives the second database its first page, beside the first one's table."""
    os.mkdir(box.path("data"))
    program = start(box, "--db", pattern, "--bind", address(), **args)
    paths = box.path("data/a.db"), box.path("data/b.db")
    attach(program, *paths)
    program.script("BEGIN IMMEDIATE; CREATE TABLE main.t(x); COMMIT; CREATE TABLE b.t(x)")
    return program, paths


def committed(paths):
    return tuple(sql(path, "SELECT count(*) FROM t")[0][0] for path in paths)


@pytest.mark.parametrize("flags, rows", [([], 0), (["--split-commits"], 1)])
def test_imported_databases_do_not_lose_their_atomic_commit_in_silence(box, flags, rows):
    """They had rollback journals, but the view shows them in WAL mode."""
    os.mkdir(box.path("data"))
    paths = box.path("data/a.db"), box.path("data/b.db")
    for path in paths:
        subprocess.run(["sqlite3", path, "CREATE TABLE t(x)"], check=True)
    program = start(box, "--db", "data/*.db", "--bind", address(), *flags)
    attach(program, *paths)
    assert fails(program, BOTH) == (rows == 0)
    assert committed(paths) == (rows, rows)


@pytest.mark.parametrize("age", [pytest.param("system", marks=pytest.mark.sanitize), *static_sqlite.AGES])
def test_a_transaction_on_two_replicated_databases_is_refused_if_it_has_to_be_atomic(box, age):
    program, paths = start_with_two(box, python=PYTHON if age == "system" else static_sqlite.python(age))
    rows = 0
    for settings in itertools.filterfalse(lambda s: has_hidden_end(*s), SETTINGS):
        is_atomic = settings[0] in ("delete", "truncate", "persist", "wal") and settings[1] != "off"
        large = "BEGIN; %s; INSERT INTO main.t VALUES(1); COMMIT" % (ROWS % "b.t")
        for script in [BOTH, large] if is_atomic else [BOTH]:
            configure(program, *settings, schemas=["main", "b"])
            for schema in "main", "b":
                program.script("BEGIN IMMEDIATE; INSERT INTO %s.t VALUES(1); COMMIT" % schema)
            program.sql("ANALYZE")
            rows += 1 if is_atomic else 2
            assert fails(program, script) == is_atomic, settings
            program.close()
            attach(program, *paths)
            assert program.sql(COUNTS) == [(rows, rows)], (settings, script)
    said(program, "changed an attached database too")
    assert committed(paths) == (rows, rows) and program.one("PRAGMA integrity_check") == "ok"
    assert glob.glob(box.path("data/*-mj*")) == []


@pytest.mark.parametrize("pattern", ["data/*.db", "data/*"])
def test_the_super_journal_tells_of_two_databases_in_an_unknown_sqlite(box, library, pattern):
    program, paths = start_with_two(box, pattern, library=library)
    alter(program, hides_pager=1)
    assert fails(program, BOTH)
    said(program, "changed an attached database too")
    program.script("BEGIN IMMEDIATE; INSERT INTO b.t VALUES(1); COMMIT")
    assert program.sql(COUNTS) == [committed(paths)] == [(0, 1)]
    assert glob.glob(box.path("data/*-mj*")) == []


def test_two_connections_of_one_thread_commit_to_a_database_each(box):
    program, paths = start_with_two(box)
    for mode in "delete", "wal":
        configure(program, mode, "full", schemas=["main", "b"])
        program.py("""
            other = sqlite3.connect(arg)
            other.execute("INSERT INTO t VALUES(1)")
            conn.execute("INSERT INTO main.t SELECT count(*) FROM b.t")
            other.commit()
            other.close()""", paths[1])
    assert committed(paths) == (2, 2)


# ---- a replicated database and plain ones ----

def plain_table(box, name):
    plain(box.path(name), "CREATE TABLE t(x)")
    return box.path(name)


def test_a_transaction_with_a_plain_database_commits(box, member):
    """The large one makes SQLite shorten a journal that it has kept, between the writes of the next."""
    program, other, rows = through_view(box), plain_table(box, "plain.db"), 0
    for settings in itertools.filterfalse(lambda s: has_hidden_end(*s), SETTINGS):
        attach(program, member.path, other)
        configure(program, *settings, schemas=["main", "b"])
        program.script("%s; UPDATE main.t SET x = randomblob(3000)" % (ROWS % "main.t"))
        program.script("BEGIN; UPDATE main.t SET x = printf('%3000d', 1) WHERE rowid <= 30; INSERT INTO b.t VALUES(1);"
                       "COMMIT")
        rows += 1
        assert member.one("SELECT count(*) FROM t WHERE typeof(x) = 'text'") == 30, settings
        assert program.sql(COUNTS) == [(60, rows)]
        program.sql("DELETE FROM main.t")
        program.close()


IN_A_CHILD_THAT_DIES = """
    import ctypes
    main, other, script, step = arg
    if os.fork() == 0:
        c = sqlite3.connect(main, isolation_level=None)
        c.execute("ATTACH ? AS b", [other])
        ctypes.c_int.in_dll(ctypes.CDLL(None), "dies_at").value = step
        c.executescript(script)
        os._exit(0)
    result = os.wait()[1] != 0
"""


@pytest.mark.parametrize("order", [1, -1])
@pytest.mark.sanitize
def test_a_transaction_with_a_plain_database_is_whole_wherever_the_program_dies(box, member, library, order):
    program, paths = start(box, library=library), [member.path, plain_table(box, "plain.db")][::order]
    attach(program, *paths)
    program.sql("PRAGMA journal_mode = DELETE")
    for step in itertools.count(1):
        has_died = program.py(IN_A_CHILD_THAT_DIES, [*paths, BOTH, step])
        assert program.sql(COUNTS) == [(member.one("SELECT count(*) FROM t"),) * 2], step
        if not has_died:
            break
    assert 1 < member.one("SELECT count(*) FROM t") < step


@pytest.mark.sanitize
def test_a_transaction_between_two_plain_databases_is_whole_whichever_call_fails(box, member, library):
    """The member's own commit gives the database the change counter that the failed transaction had."""
    program, failures = start(box, library=library), 0
    attach(program, plain_table(box, "first.db"), member.path)
    program.sql("ATTACH ? AS c", plain_table(box, "last.db"))
    program.sql("PRAGMA journal_mode = DELETE")
    for step in range(1, 22):
        alter(program, fails_at=step)
        failures += fails(program, BOTH.replace("COMMIT", "INSERT INTO c.t VALUES(1); COMMIT"))
        alter(program, fails_at=0)
        member.sql("INSERT INTO t VALUES(0)")
        totals = [program.one("SELECT total(x) FROM %s.t" % schema) for schema in ("main", "b", "c")]
        assert totals == [member.one("SELECT total(x) FROM t")] * 3, step
    assert 5 < failures < 21


def test_a_commit_whose_failure_sqlite_would_ignore_is_refused(box, member):
    program = through_view(box)
    attach(program, member.path, plain_table(box, "b.db"))
    program.sql("ATTACH ? AS c", plain_table(box, "c.db"))
    configure(program, "memory", "off")
    assert fails(program, BOTH.replace("BEGIN", "BEGIN IMMEDIATE"))
    said(program, "two attached databases that have journals")
    assert program.sql(COUNTS) == [(0, 0)]


# ---- encryption ----

# From where a cipher changes the first page: all of it, or what follows a readable header of some length.
CIPHERS = [(0, 4096), (24, 4096), (32, 4096), (100, 4096), (108, 4096)]
PAGE_COUNT = (28, 32)


@pytest.mark.parametrize("is_new", [True, False])
@pytest.mark.sanitize
def test_an_encrypted_database_is_refused(box, library, is_new):
    path = box.path("app.db")
    program = start(box, "--db", path, "--bind", address(), library=library)
    for mode, synchronous in itertools.product(MODES[is_new:], ["off", "full"]):
        for first, end in CIPHERS + [PAGE_COUNT] * (mode != "wal"):
            program.open(path)
            configure(program, mode, synchronous)
            program.script("" if is_new else "CREATE TABLE IF NOT EXISTS t(x)")
            alter(program, scramble_from=first, scramble_to=end)
            assert fails(program, "CREATE TABLE secret(x)"), (mode, synchronous, first)
            alter(program, scramble_to=0)
            program.close()
    said(program, "cannot replicate an encrypted")
    program.open(path)
    program.script("CREATE TABLE IF NOT EXISTS t(x); INSERT INTO t VALUES(1)")
    assert sql(path, "SELECT name FROM sqlite_master") == [["t"]] and sql(path, "PRAGMA integrity_check") == [["ok"]]


def test_a_commit_frame_with_a_wrong_size_is_refused(box, member, library):
    program = start(box, library=library)
    program.open(member.path)
    alter(program, commit_pages=5000)
    assert fails(program, "INSERT INTO t VALUES(1)")
    said(program, "number of pages")
    alter(program, commit_pages=0)
    program.sql("INSERT INTO t VALUES(2)")
    assert member.sql("SELECT x FROM t") == [(2,)] and member.one("PRAGMA page_count") == 2


def test_a_commit_may_end_with_pages_that_sqlite_does_not_write(box, member):
    program = through_view(box, member.path)
    for mode in "wal", "delete":
        program.script("PRAGMA journal_mode = %s; PRAGMA secure_delete = OFF; VACUUM;"
                       "BEGIN; %s; DELETE FROM t; COMMIT" % (mode, ROWS % "t"))
        assert member.one("PRAGMA freelist_count") >= 60 and member.one("PRAGMA integrity_check") == "ok"


# ---- the order in which a frame is written ----

@pytest.mark.parametrize("locking", ["normal", "exclusive"])
@pytest.mark.parametrize("parameter", ["psow=1", "psow=0"])
def test_old_and_current_sqlite_write_one_wal_in_turn(box, member, locking, parameter):
    """Since 3.55 a frame's page comes before its header, except in the last of the frames that psow=0 pads with. The
    small cache makes SQLite write frames early, write them again, and correct their checksums after the commit."""
    writer = """if True:
        import sqlite3, sys
        db = sqlite3.connect(sys.argv[1], uri=True, isolation_level=None)
        db.executescript(sys.argv[2])"""
    rows = ROWS % "t"
    script = f"""PRAGMA locking_mode = {locking}; PRAGMA synchronous = FULL; PRAGMA cache_size = 5;
        BEGIN; {rows}; UPDATE t SET x = randomblob(3000); COMMIT;
        INSERT INTO t VALUES(1);
        PRAGMA wal_checkpoint(RESTART);
        BEGIN; SAVEPOINT s; {rows}; ROLLBACK TO s; INSERT INTO t VALUES(2); COMMIT;
        BEGIN; {rows}; ROLLBACK"""
    program = through_view(box)
    for turn, age in enumerate(2 * static_sqlite.AGES, 1):
        argv = [static_sqlite.python(age), "-S", "-c", writer, f"file:{member.path}?{parameter}", script]
        program.py("import subprocess; subprocess.run(arg, check=True)", argv)
        assert member.one("SELECT count(*) FROM t") == 62 * turn, age
        assert member.one("SELECT count(*) FROM t WHERE x = zeroblob(3000)") == 0
        assert member.one("PRAGMA integrity_check") == "ok"


# ---- other ways to lock ----

@pytest.mark.parametrize("parameter", ["vfs=unix-excl", "vfs=unix-none", "vfs=unix-dotfile", "nolock=1"])
def test_another_vfs_commits_each_transaction_or_none(box, member, parameter):
    program, rows = through_view(box), 0
    for mode, synchronous, locking in SETTINGS:
        program.open(member.path)
        configure(program, mode, synchronous)
        program.close()
        program.open("file:%s?%s" % (member.path, parameter), uri=True)
        works = parameter == "vfs=unix-excl" and not has_hidden_end(mode, synchronous, "exclusive")
        settings = "PRAGMA locking_mode = %s; PRAGMA journal_mode = %s; PRAGMA synchronous = %s; " % (
            locking, mode, synchronous)
        for _ in range(3):
            assert fails(program, settings + "INSERT INTO t VALUES(1)") != works, settings
            rows += works
            assert member.one("SELECT count(*) FROM t") == rows, settings
        program.close()
    said(program, "unix-excl" if parameter == "vfs=unix-excl" else "does not hold SQLite's write lock")


@pytest.mark.parametrize("begin", ["BEGIN IMMEDIATE", "BEGIN EXCLUSIVE"])
def test_a_connection_without_locks_cannot_use_the_lock_of_another(box, member, begin):
    program = through_view(box, member.path)
    program.script("PRAGMA journal_mode = MEMORY; %s; INSERT INTO t VALUES('locked')" % begin)
    program.open("file:%s?nolock=1" % member.path, conn="other", uri=True)
    program.script("PRAGMA journal_mode = MEMORY; PRAGMA synchronous = OFF", conn="other")
    assert program.error("INSERT INTO t VALUES('unlocked')", conn="other").name.startswith("SQLITE_IOERR")
    program.sql("COMMIT")
    assert member.sql("SELECT x FROM t") == [("locked",)]


# ---- calls that are repeated ----

@pytest.mark.parametrize("age", [pytest.param("system", marks=pytest.mark.sanitize), "current"])
def test_a_repeated_call_commits_nothing_twice(box, member, library, age):
    program = start(box, library=library, python=PYTHON if age == "system" else static_sqlite.python(age))
    alter(program, repeats=1)
    for rows, settings in enumerate(itertools.filterfalse(lambda s: has_hidden_end(*s), SETTINGS)):
        before = member.one("SELECT coalesce(max(idx), 0) FROM dust_log")
        program.open(member.path)
        configure(program, *settings)
        program.script("INSERT INTO t VALUES(1); PRAGMA wal_checkpoint(TRUNCATE); INSERT INTO t VALUES(1)")
        assert member.one("SELECT count(*) FROM t") == 2 * rows + 2, settings
        assert member.one("SELECT count(*) FROM dust_log WHERE idx > ?", before) == 2, settings
        program.close()


@pytest.mark.parametrize("locking, script",
                         [("normal", ""), ("exclusive", ""), ("normal", "INSERT INTO b.t VALUES(1)")])
def test_a_repeated_call_does_not_hide_a_failed_commit(box, library, locking, script):
    a, b = box.cluster(2, env={"DUST_ELECTION": "5000"})
    a.sql("CREATE TABLE t(x)")
    program, other = start(box, "--timeout", "500", library=library), plain_table(box, "plain.db")
    alter(program, repeats=1)
    for mode, synchronous in [("truncate", "full")] + [(mode, "off") for mode in MODES[:5] if not script]:
        attach(program, a.path, other)
        configure(program, mode, synchronous, locking, schemas=["main", "b"][:1 + bool(script)])
        program.script("BEGIN; INSERT INTO main.t VALUES(1); " + script)
        b.freeze()
        assert fails(program, "COMMIT"), (mode, synchronous)
        b.thaw()
        program.close()
        a.sql("INSERT INTO t VALUES(2)")
    said(program, "may still commit")
    assert plain(other, "SELECT * FROM t") == []
