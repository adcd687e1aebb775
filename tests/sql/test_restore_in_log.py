"""The log names a transaction that replaced the database through SQLite's backup API."""
import pytest

from cluster import plain

pytestmark = pytest.mark.short

LAST = "SELECT statements FROM dust_log WHERE kind = 'transaction' ORDER BY idx DESC LIMIT 1"


def test_a_restore_is_named(m):
    source = m.box.path("source.db")
    plain(source, "CREATE TABLE restored(x)")
    m.sql("CREATE TABLE t(x)")
    m.py("""
        source = sqlite3.connect(arg)
        source.backup(conn, pages=1)
        source.close()
        """, source)
    assert "load or restore" in m.one(LAST)
    m.sql("INSERT INTO restored VALUES(1)")
    assert m.one(LAST) == "INSERT INTO restored VALUES(1)"


def test_other_transactions_without_sql_are_not_taken_for_one(m):
    m.sql("CREATE TABLE t(x)")
    m.sql("INSERT INTO t VALUES(zeroblob(4))")
    m.py("""
        with conn.blobopen("t", "x", 1) as blob:
            blob.write(b"abcd")
        """)
    assert not m.one(LAST)
    m.call("trace")
    m.script("BEGIN; CREATE TABLE u(x); COMMIT")
    assert "restore" not in (m.one(LAST) or "")
