"""The log has the statements whose changes were committed, and not those that failed or were rolled back."""
import pytest

from cluster import LIB, SqlError

LAST = "SELECT statements FROM dust_log WHERE kind = 'transaction' ORDER BY idx DESC LIMIT 1"
FAILED = "/* the statement above failed */"
ONE, TWO, THREE = ("INSERT INTO t VALUES(%d)" % n for n in (1, 2, 3))

# A pointer that is taken before dust is loaded is not redirected, so its calls are like those in a static SQLite.
TAKE_POINTER = """
    import ctypes
    sys.api = ctypes.CDLL("libsqlite3.so.0")
    sys.step = sys.api.sqlite3_step
"""
STEP_DIRECTLY = """
    import ctypes
    db, stmt = ctypes.c_void_p.from_address(id(conn) + object.__basicsize__), ctypes.c_void_p()
    for sql in arg:
        assert sys.api.sqlite3_prepare_v2(db, sql.encode(), -1, ctypes.byref(stmt), None) == 0
        while sys.step(stmt) == 100:
            pass
        sys.api.sqlite3_finalize(stmt)
"""


@pytest.fixture
def m(box):
    member = box.member("a").create()
    member.sql("CREATE TABLE t(a UNIQUE)")
    return member


def recorded(m, *script):
    """Runs the script. A statement that begins with "!" has to fail."""
    for sql in script:
        if sql.startswith("!"):
            with pytest.raises(SqlError):
                m.sql(sql[1:])
        else:
            m.sql(sql)
    return m.one(LAST).split("\n")


def test_failed_statements_are_left_out(m):
    idle = "DELETE FROM t WHERE 0"
    assert recorded(m, "BEGIN", ONE, "!" + ONE, idle, TWO, "!UPDATE t SET a = 5",
                    "!CREATE UNIQUE INDEX i ON t(a > 0)", "COMMIT") == [ONE, idle, TWO]
    partly = "INSERT OR FAIL INTO t VALUES(3), (1)"
    assert recorded(m, "BEGIN", "!" + partly, "COMMIT") == [partly, FAILED]


def test_rollback_to_takes_statements_out(m):
    long = "INSERT INTO t VALUES('%s')" % ("x" * 9000)
    assert recorded(m, "SAVEPOINT a", "DROP TABLE t", "ROLLBACK TO a", ONE, 'SAVEPOINT "B"', long, "SAVEPOINT b",
                    "RELEASE b", "rollback transaction to savepoint [b]; -- c", TWO, "SAVEPOINT c", THREE, "RELEASE c",
                    "!ROLLBACK TO c", "RELEASE a") == [ONE, TWO, THREE]
    assert recorded(m, "BEGIN", "DELETE FROM t", "!ROLLBACK TO a", "COMMIT") == ["DELETE FROM t"]


def test_where_errors_are_not_seen_only_writes_that_changed_no_row_are_left_out(box, m):
    m.sql("CREATE VIEW v AS SELECT a FROM t")
    m.sql("CREATE TRIGGER r INSTEAD OF INSERT ON v BEGIN INSERT INTO t VALUES(new.a); END")
    program = box.worker("program", load=False)
    program.py(TAKE_POINTER)
    program.call("load", lib=LIB, conn="loader")
    program.open(m.path)
    kept = ["INSERT INTO v VALUES(7)", ONE + " RETURNING a"]
    program.py(STEP_DIRECTLY, ["BEGIN", *kept, ONE, "DELETE FROM t WHERE 0", "COMMIT"])
    assert recorded(m) == kept

    # After another connection's change of the schema, SQLite runs the statement again without the hook.
    m.sql("CREATE TABLE u(a)")
    program.py(STEP_DIRECTLY, ["BEGIN IMMEDIATE", TWO, THREE, "COMMIT"])
    assert recorded(m) == [TWO, THREE]
