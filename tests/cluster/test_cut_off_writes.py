"""A member that is cut off waits for an election once, and then fails each write that has no busy timeout at once."""
from cluster import SLOW, SqlError, wait_until

GRACE_SECONDS = 5
DEADLINE_SECONDS = 60

WRITE_OFTEN = """
    import sqlite3
    result = []
    for _ in range(arg):
        try:
            conn.execute("INSERT INTO t VALUES('cut off')")
            result.append("written")
        except sqlite3.OperationalError:
            result.append(conn.execute("SELECT dust_status('connection_error')").fetchone()[0])
"""


def writes(process):
    try:
        process.sql("INSERT INTO t VALUES('back')", conn="impatient")
    except SqlError as error:
        assert error.name.startswith("SQLITE_BUSY"), error
        return False
    return True


def test_only_the_first_write_waits_for_an_election(box):
    a, b = box.cluster(2)
    a.sql("CREATE TABLE t(x)")
    client = box.worker()
    for process in a, client:
        process.open(a.path, conn="impatient", timeout=0)
        wait_until("a write", lambda: writes(process))
    wait_until("two voters", lambda: a.one("SELECT count(*) FROM dust_members WHERE role = 'voter'") == 2)

    b.kill9()
    wait_until("no leader", lambda: a.one("SELECT dust_leader()") is None)
    a.error("INSERT INTO t VALUES('first')", conn="impatient")

    # With a grace period for each, so many writes would outlast the deadline.
    count = int(DEADLINE_SECONDS * SLOW / GRACE_SECONDS) + 2
    for process in a, client:
        [cause] = set(process.py(WRITE_OFTEN, count, "impatient", DEADLINE_SECONDS))
        assert "cannot reach the leader or a majority" in cause

    b.restart()
    for process in a, client:
        wait_until("a write", lambda: writes(process))
    assert b.one("SELECT count(*) FROM t WHERE x = 'cut off'") == 0
