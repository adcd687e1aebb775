"""PRAGMAs and the busy handler on a member, compared with a plain file."""
import os

import pytest

pytestmark = pytest.mark.short

ANSWERS = """
result = []
for sql in arg:
    cursor = conn.execute("PRAGMA " + sql)
    result.append([sql, [column[0] for column in cursor.description or []], repr(cursor.fetchall())])
    conn.execute("INSERT INTO t VALUES(1)")
"""
SETTINGS = """
    journal_mode=WAL journal_mode=DELETE main.journal_mode=wal
    journal_mode=TRUNCATE journal_mode=persist journal_mode=MEMORY main.journal_mode=delete
    locking_mode=NORMAL mmap_size=268435456 mmap_size=0x1000 mmap_size=99999999999 mmap_size=0 synchronous=1
    cache_size=-4000 busy_timeout=1234 foreign_keys=ON temp_store=2 secure_delete=ON journal_size_limit=100000
    wal_autocheckpoint=50 user_version=3 application_id=4 max_page_count=5000 cache_spill=0 fullfsync=1
    """.split()

# Python has no interface to sqlite3_busy_handler. The handler commits the other connection's transaction.
BUSY_HANDLER = """
import ctypes
lib = ctypes.CDLL("libsqlite3.so.0")
holder, waiter, calls = ctypes.c_void_p(), ctypes.c_void_p(), []
for db in (holder, waiter):
    assert lib.sqlite3_open(arg["path"].encode(), ctypes.byref(db)) == 0
    assert lib.sqlite3_exec(db, b"INSERT INTO t VALUES(0)", None, None, None) == 0

def busy(_, count, lib=lib, holder=holder, calls=calls, arg=arg):
    calls.append(count)
    if count == arg["commit_at"]:
        lib.sqlite3_exec(holder, b"COMMIT", None, None, None)
    return count < 4

handler = ctypes.CFUNCTYPE(ctypes.c_int, ctypes.c_void_p, ctypes.c_int)(busy)
lib.sqlite3_busy_handler(waiter, handler, None)
assert lib.sqlite3_exec(holder, b"BEGIN IMMEDIATE; INSERT INTO t VALUES(1)", None, None, None) == 0
result = [lib.sqlite3_exec(waiter, arg["sql"].encode(), None, None, None), calls]
for db in (holder, waiter):
    lib.sqlite3_close(db)
"""


@pytest.fixture(params=["opened", "taken over"])
def m(request, box):
    m = box.member("m").create()
    if request.param == "opened":
        m.close()
        m.again()
    m.open(box.path("plain.db"), conn="plain")
    for conn in ("main", "plain"):
        m.sql("CREATE TABLE t(x)", conn=conn)
    return m


def test_names_types_and_values(m):
    pragmas = ["locking_mode", "mmap_size", "wal_checkpoint", "page_size", "auto_vacuum", "encoding"]
    for setting in SETTINGS:
        pragmas += [setting, setting.split("=")[0], setting.split("=")[0]]
    assert m.py(ANSWERS, arg=pragmas) == m.py(ANSWERS, arg=pragmas, conn="plain")


@pytest.mark.parametrize("name, value", [
    ("journal_mode", "wal"), ("journal_mode", "off"), ("locking_mode", "exclusive")])
def test_modes_that_dust_answers_read_back_and_change_nothing(m, name, value):
    m.sql("PRAGMA journal_mode=TRUNCATE")
    assert m.one("PRAGMA %s=%s" % (name, value)) == value
    m.script("BEGIN; INSERT INTO t VALUES(1); ROLLBACK; INSERT INTO t VALUES(2)")
    m.again(conn="other", timeout=0)
    m.sql("INSERT INTO t VALUES(3)", conn="other")
    assert m.one("PRAGMA " + name) == value
    assert m.sql("SELECT x FROM t") == [(2,), (3,)]


@pytest.mark.parametrize("trace", [False, True])
def test_wal_mode_needs_no_write_lock_and_commits_nothing(m, trace):
    m.again(conn="other", timeout=0, trace=trace)
    head, data_version = m.head(), m.one("PRAGMA data_version", conn="other")
    m.sql("BEGIN IMMEDIATE")
    for sql in ("PRAGMA journal_mode", "PRAGMA journal_mode=WAL", "PRAGMA journal_mode=WAL", "PRAGMA journal_mode"):
        answer = m.py("c = conn.execute(arg); result = [c.description[0][0], c.fetchall()[0][0], conn.in_transaction]",
                      arg=sql, conn="other")
        assert list(answer) == ["journal_mode", "wal", False]
        assert m.one("PRAGMA data_version", conn="other") == data_version
    m.sql("ROLLBACK")
    assert m.head() == head
    m.script("PRAGMA journal_mode=WAL; BEGIN; INSERT INTO t VALUES(1); PRAGMA journal_mode; COMMIT", conn="other")
    assert m.sql("SELECT x FROM t") == [(1,)]
    assert not os.path.exists(m.path + "-wal")


def test_wal_mode_as_the_first_statement_after_a_restart(m):
    m.kill9()
    m.restart(open_=False)
    name = m.py("result = connect(arg).execute('PRAGMA journal_mode=WAL').description[0][0]", arg=m.path)
    assert name == "journal_mode"


@pytest.mark.parametrize("commit_at", [0, 2, None])
@pytest.mark.parametrize("sql", ["INSERT INTO t VALUES(2)", "BEGIN IMMEDIATE", "BEGIN; INSERT INTO t VALUES(2)"])
def test_busy_handler_is_called_only_while_the_lock_is_taken(m, box, commit_at, sql):
    m.sql("PRAGMA journal_mode=WAL", conn="plain")
    member, plain = (m.py(BUSY_HANDLER, arg={"path": path, "commit_at": commit_at, "sql": sql})
                     for path in (m.path, box.path("plain.db")))
    assert member == plain
