"""The log has the statements whose changes were committed, and not those that failed or were rolled back."""
import pytest

import static_sqlite
from cluster import SqlError

LAST = "SELECT statements FROM dust_log WHERE kind = 'transaction' ORDER BY idx DESC LIMIT 1"
FAILED = "/* the statement above failed */"
ONE, TWO, THREE = ("INSERT INTO t VALUES(%d)" % n for n in (1, 2, 3))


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


def test_a_static_sqlite_loses_only_writes_that_changed_no_row(box, m):
    """dust does not see its errors."""
    static = box.worker("static", python=static_sqlite.python("current"))
    static.open(m.path)
    static.sql("PRAGMA dust_admin = 1")
    view = "INSERT INTO v VALUES(7)"
    static.sql("CREATE VIEW v AS SELECT a FROM t")
    static.sql("CREATE TRIGGER r INSTEAD OF INSERT ON v BEGIN INSERT INTO t VALUES(new.a); END")
    assert recorded(static, "BEGIN", view, ONE + " RETURNING a", "!" + ONE, "DELETE FROM t WHERE 0",
                    "COMMIT") == [view, ONE + " RETURNING a"]

    # After another connection's change of the schema, SQLite runs the statement again without the hook.
    m.sql("CREATE TABLE u(a)")
    assert recorded(static, "BEGIN IMMEDIATE", TWO, THREE, "COMMIT") == [TWO, THREE]
