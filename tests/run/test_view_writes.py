"""Each write in the view is part of a commit, or leaves the committed bytes as they are, or fails: when a program
leaves WAL mode, returns from exclusive locking, or rolls back."""
import itertools

import pytest

from cluster import plain, wait_until
from programs import said, through_view
from tool import run

MODES = ["delete", "truncate", "persist", "memory", "off"]
ROWS = "WITH n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < 60) INSERT INTO t SELECT randomblob(3000) FROM n"
UPDATE = "UPDATE one SET x = x + 1"  # it changes no byte of the first page
CONTENT = """SELECT (SELECT x FROM one), (SELECT user_version FROM pragma_user_version), count(*), max(hex(x)),
    total(length(x)) FROM t"""


@pytest.fixture
def member(box):
    m = box.member("m").create()
    m.script("CREATE TABLE t(x); CREATE TABLE one AS SELECT 2 AS x")
    return m


def assert_same(member, program, what=None):
    assert member.sql("PRAGMA integrity_check") == [("ok",)], what
    assert member.sql(CONTENT) == program.sql(CONTENT), what


def reopen(program, member, mode):
    program.close()
    program.open(member.path)
    assert program.one("PRAGMA journal_mode = " + mode) == mode
    program.script("PRAGMA cache_size = 5; PRAGMA secure_delete = OFF")


# ---- leaving WAL mode ----

@pytest.mark.sanitize
def test_an_import_with_exclusive_locking_leaves_wal_mode_and_returns(box, member):
    program = through_view(box, member.path)
    for mode, before in itertools.product(MODES, ["", UPDATE]):
        reopen(program, member, "wal")
        program.script("PRAGMA locking_mode = EXCLUSIVE; " + before)
        for next_mode in mode, "wal", mode:
            assert program.one("PRAGMA journal_mode = " + next_mode) == next_mode
            for script in "INSERT INTO t VALUES(randomblob(9000))", UPDATE:
                program.script(script)
                assert_same(member, program, (mode, before, next_mode, script))
    run("backup", member.path, box.path("copy.db"))
    assert plain(box.path("copy.db"), CONTENT) == program.sql(CONTENT) and program.stderr == []


def test_an_exclusive_connection_opens_its_wal_again_with_the_shared_index(box, member):
    """It has closed its WAL for another journal mode, but the change of the header is rolled back."""
    program = through_view(box, member.path)
    program.script("PRAGMA locking_mode = EXCLUSIVE; PRAGMA journal_mode = WAL; CREATE TABLE u(x UNIQUE); " + ROWS)
    assert "UNIQUE" in program.py("""
        setting = conn.execute("PRAGMA journal_mode = MEMORY")
        try:
            conn.execute("INSERT OR ROLLBACK INTO u VALUES(1), (1)")
        except sqlite3.IntegrityError as error:
            result = str(error)
        setting.close()
        """)
    program.script("PRAGMA locking_mode = NORMAL; " + ROWS)
    assert program.one("SELECT count(*) FROM t") == 120
    assert_same(member, program)


BESIDE_PRAGMA = """
    mode, statement = arg
    setting = conn.execute("PRAGMA journal_mode = " + mode)
    try:
        conn.execute(statement)
        setting.fetchall()
        result = None
    except sqlite3.Error as error:
        result = str(error)
    setting.close()
"""


@pytest.mark.parametrize("locking", ["normal", "exclusive"])
@pytest.mark.sanitize
def test_a_write_beside_the_unfinished_pragma_commits_with_it(box, member, locking):
    """ROWS spills pages before the first one tells of the new mode."""
    program = through_view(box, member.path)
    for mode, statement in itertools.product(MODES, [UPDATE, "INSERT INTO t VALUES(randomblob(9000))", ROWS]):
        reopen(program, member, "wal")
        program.sql("PRAGMA locking_mode = " + locking)
        before = member.sql(CONTENT)
        assert program.py(BESIDE_PRAGMA, [mode, statement]) is None
        assert member.sql(CONTENT) != before and program.one("PRAGMA journal_mode") == mode
        assert_same(member, program, (mode, statement))
    assert program.stderr == []


@pytest.mark.parametrize("statement", [UPDATE, ROWS, "PRAGMA user_version = 7"], ids=["page", "spill", "header"])
def test_a_write_beside_the_unfinished_pragma_fails_after_another_commit(box, member, statement):
    program = through_view(box, member.path)
    for mode in MODES:
        reopen(program, member, "wal")
        program.py("sys.setting = conn.execute('PRAGMA journal_mode = ' + arg)", mode)
        member.sql("INSERT INTO t VALUES('other')")
        expected = member.sql(CONTENT)
        assert "I/O" in program.py("""
            try:
                conn.execute(arg)
                result = sys.setting.fetchall()
            except sqlite3.Error as error:
                result = str(error)
            sys.setting.close()""", statement), mode
        assert member.sql(CONTENT) == expected
        program.sql(UPDATE)
        assert_same(member, program, mode)


def test_spilled_pages_are_no_checkpoint_although_the_program_has_the_wal_open(box, member):
    member.sql(ROWS)
    program = through_view(box, member.path)
    reopen(program, member, "wal")
    program.sql(UPDATE)
    program.py("sys.wal = open(arg + '-wal', 'r+b')", member.path)
    assert program.py(BESIDE_PRAGMA, ["delete", "UPDATE t SET x = zeroblob(3000)"]) is None
    assert member.sql("SELECT DISTINCT x FROM t") == [(bytes(3000),)]


def test_two_attached_databases_leave_wal_mode_together(box, member):
    """SQLite uses a super-journal for that."""
    program = through_view(box, member.path)
    program.open(member.path)
    program.sql("ATTACH ? AS side", box.path("side.db"))
    program.script("PRAGMA journal_mode = wal; CREATE TABLE side.u(x); " + UPDATE)
    assert program.one("PRAGMA journal_mode = delete") == program.one("PRAGMA side.journal_mode") == "delete"
    program.sql(UPDATE)
    assert_same(member, program)


def test_an_update_after_a_query_that_outlasts_the_pragma_commits(box, member):
    """SQLite keeps its lock for the query, and so does not look at the change counter again."""
    member.sql(ROWS)
    program = through_view(box, member.path)
    for value, mode in enumerate(MODES, 3):
        reopen(program, member, "wal")
        program.py("""
            setting = conn.execute("PRAGMA journal_mode = " + arg[0])
            query = conn.execute("SELECT rowid FROM t")
            setting.fetchall()
            conn.execute(arg[1])
            query.close()""", [mode, UPDATE])
        assert member.one("SELECT x FROM one") == value, mode


def test_only_leaving_wal_mode_conflicts_with_nothing_and_needs_no_majority(box):
    a, b = box.cluster(2)
    a.sql("CREATE TABLE t(x)")
    program = through_view(box, a.path, "--consistency", "local")
    program.py("sys.setting = conn.execute('PRAGMA journal_mode = DELETE')")
    b.sql("INSERT INTO t VALUES(1)")
    assert program.py("result = sys.setting.fetchall()[0][0]") == "delete"
    program.script("INSERT INTO t SELECT x + 1 FROM t; PRAGMA journal_mode = WAL; SELECT * FROM t")
    b.kill9()
    wait_until("the leader steps down", lambda: a.one("SELECT dust_leader()") is None)
    assert program.one("PRAGMA journal_mode = DELETE") == "delete"
    assert program.sql("SELECT x FROM t") == [(1,), (2,)]


def test_the_journal_of_a_writer_that_died_as_it_left_wal_mode_does_not_vouch_for_the_next(box, member):
    program = through_view(box)
    assert program.py("""
        if os.fork() == 0:
            setting = sqlite3.connect(arg).execute("PRAGMA journal_mode = DELETE")
            os._exit(0)
        result = os.wait()[1]""", member.path) == 0
    program.open(member.path)
    program.script("PRAGMA locking_mode = EXCLUSIVE; PRAGMA synchronous = OFF; PRAGMA journal_mode = MEMORY")
    assert program.error(UPDATE).name.startswith("SQLITE_IOERR")
    said(program, "change one of the three")


# ---- a commit without a new change counter ----

@pytest.mark.parametrize("mode", MODES)
def test_the_first_write_after_exclusive_locking_commits_or_fails(box, member, mode):
    """Without a journal and without flushes, it looks like a rollback that has left its pages in the file."""
    program = through_view(box, member.path)
    reopen(program, member, mode)
    program.script("PRAGMA locking_mode = EXCLUSIVE; " + UPDATE)
    program.script("PRAGMA synchronous = OFF; PRAGMA locking_mode = NORMAL")
    if mode == "off":
        assert program.error(UPDATE).name.startswith("SQLITE_IOERR")
        said(program, "a commit or a rollback")
    program.sql(UPDATE)
    assert member.sql("SELECT x FROM one") == program.sql("SELECT x FROM one") == [(4,)]


def test_a_commit_is_refused_if_flushes_are_turned_off_after_its_first_write(box, member):
    member.sql(ROWS)
    program, expected = through_view(box, member.path), member.sql(CONTENT)[0][2:]
    reopen(program, member, "memory")
    program.script("PRAGMA locking_mode = EXCLUSIVE; " + UPDATE)
    assert "I/O" in program.py("""
        update = conn.execute("UPDATE t SET x = randomblob(3000) RETURNING 1")
        conn.execute("PRAGMA synchronous = OFF")
        try:
            result = update.fetchall()
        except sqlite3.Error as error:
            result = str(error)""")
    assert member.sql(CONTENT)[0][2:] == expected


# ---- rollbacks ----

@pytest.mark.parametrize("page_size", [512, 4096, 16384])
@pytest.mark.sanitize
def test_a_rollback_commits_nothing_although_it_does_not_restore_free_pages(box, member, page_size):
    program = through_view(box, member.path)
    reopen(program, member, "delete")
    program.script("PRAGMA page_size = %d; VACUUM; %s; %s; DELETE FROM t WHERE rowid > 30" % (page_size, ROWS, ROWS))
    before = member.head()
    for mode, synchronous in itertools.product(MODES[:-1], ["off", "full"]):
        reopen(program, member, mode)
        program.script("PRAGMA synchronous = %s; BEGIN; UPDATE t SET x = randomblob(3000); %s; %s; ROLLBACK"
                       % (synchronous, ROWS, ROWS))
        assert_same(member, program, (mode, synchronous))
    assert member.head() == before and program.stderr == []


@pytest.mark.parametrize("before", ["", "PRAGMA locking_mode = EXCLUSIVE; %s; PRAGMA locking_mode = NORMAL" % UPDATE],
                         ids=["normal", "after exclusive"])
def test_what_a_rollback_without_a_journal_leaves_is_not_committed(box, member, before):
    member.sql(ROWS)
    program = through_view(box, member.path)
    reopen(program, member, "off")
    program.script(before)
    expected = member.sql(CONTENT)
    program.script("BEGIN; UPDATE t SET x = randomblob(3000); ROLLBACK")
    assert member.sql(CONTENT) == expected
    said(program, "a commit or a rollback")
    program.sql(UPDATE)
    assert_same(member, program)


# ---- calls that are not SQLite's ----

def test_a_stray_write_or_truncation_fails_unless_it_changes_nothing(box, member):
    program = through_view(box, member.path)
    reopen(program, member, "delete")
    assert program.py("""
        fd, result = os.open(arg, os.O_RDWR | os.O_NOFOLLOW), []
        for call, *args in [(os.pwrite, b"S", 0), (os.pwrite, b"\\0", 99999), (os.ftruncate, 99999),
                            (os.pwrite, b"x", 0), (os.pwrite, b"x", 99999), (os.ftruncate, 4096)]:
            try:
                call(fd, *args)
                result.append("done")
            except OSError:
                result.append("failed")""", member.path) == ["done"] * 3 + ["failed"] * 3
    said(program, "no part of one of SQLite's transactions")
    assert_same(member, program)


def test_a_flush_through_another_descriptor_does_not_end_a_transaction(box, member):
    member.sql(ROWS)
    program = through_view(box, member.path)
    reopen(program, member, "delete")
    program.script("BEGIN; UPDATE t SET x = zeroblob(3000)")
    program.py("os.fsync(os.open(arg, os.O_RDWR | os.O_NOFOLLOW))", member.path)
    program.sql("COMMIT")
    assert member.one("SELECT count(*) FROM t WHERE x = zeroblob(3000)") == 60
