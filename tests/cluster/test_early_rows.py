"""A query that shares a page with an uncommitted transaction waits only if its rows depend on that (early_rows.h).

The earlier transaction cannot commit. So a query that returns has not waited, and one that waits is interrupted."""
import pytest

import held_back_model
import seeds
from cluster import SqlError, wait_until
from held_back_model import PLACES, HeldBack

SCHEMA = ["CREATE TABLE t(id INTEGER PRIMARY KEY, name TEXT UNIQUE, n)",
          "INSERT INTO t VALUES(1, 'it''s', 10), (2, 'two', 20), (3, 'three', 30), (4, 'four', 'old')"]
EARLIER = ["UPDATE t SET n = 21 WHERE id = 2", "UPDATE t SET n = 'new' WHERE id = 4",
           "INSERT INTO t VALUES(5, 'five', 50)"]
EARLY = [("SELECT n FROM t WHERE id = ?", [1], [(10,)]),
         ("SELECT n FROM t WHERE id = ?", [99], []),
         ("SELECT id FROM t WHERE name = ?", ["it's"], [(1,)]),
         ("SELECT name FROM t WHERE id = 2", [], [("two",)]),
         ("SELECT id FROM t ORDER BY id LIMIT ?", [2], [(1,), (2,)]),
         ("SELECT id FROM t ORDER BY id LIMIT ?", [1], [(1,)]),
         ("SELECT sum(n) FROM t WHERE id IN (1, 3)", [], [(40,)])]
WAITING = [("SELECT n FROM t WHERE id = ?", [2]), ("SELECT 1 FROM t WHERE id = ?", [5]), ("SELECT count(*) FROM t", []),
           ("SELECT id FROM t WHERE n = ?", [10.0]), ("SELECT abs(n) FROM t WHERE id = 1", [])]
UNFINISHED = "sys.cursor = conn.execute('SELECT id FROM t WHERE id < 4'); sys.cursor.fetchone()"


def start(box, place="client", sqlite="shared", timeout_ms=1):
    site = HeldBack(box, place, sqlite, timeout_ms)
    site.commit(SCHEMA)
    return site


def roll_back(site):
    site.reader.py("sys.cursor = None; conn.rollback()")


def assert_waits(site, code):
    with pytest.raises(SqlError) as failed:
        site.reader.py(code)
    assert failed.value.name in ("SQLITE_INTERRUPT", "SQLITE_ABORT_ROLLBACK", "SQLITE_ABORT"), code
    roll_back(site)


@pytest.mark.sanitize
@pytest.mark.parametrize("place, sqlite", [("host", "shared"), ("client", "current"), ("added", "shared")])
def test_only_rows_that_depend_on_it_wait(box, place, sqlite):
    site = start(box, place, sqlite)
    for mode, begin in ("deferred", "BEGIN IMMEDIATE"), ("immediate", "BEGIN"), ("auto", "BEGIN IMMEDIATE"):
        site.reader.sql("PRAGMA dust_transactions = " + mode)
        with site.holding(EARLIER):
            for sql, parameters in WAITING:
                site.reader.sql(begin)
                found = site.reader.py("result = [conn.execute(*query[:2]).fetchall() for query in arg]", EARLY)
                assert found == [[list(row) for row in rows] for *_, rows in EARLY], mode
                assert site.reader.error(sql, *parameters).name == "SQLITE_INTERRUPT", (mode, sql)
                roll_back(site)
        site.commit(["DELETE FROM t", SCHEMA[1]])


def test_its_write_builds_on_the_uncommitted_version(box):
    site = start(box, timeout_ms=60000)
    with site.holding(EARLIER):
        site.reader.sql("BEGIN IMMEDIATE")  # the connection's first statement
        assert site.reader.sql("SELECT n FROM t WHERE id = 6") == []
        site.reader.sql("INSERT INTO t SELECT 6, 'six', n FROM t WHERE id = 2")
    site.reader.sql("COMMIT")
    assert site.reader.sql("SELECT id, n FROM t WHERE id > 4") == [(5, 50), (6, 21)]


def test_with_transactions_auto_after_refusals(box):
    """That mode then takes the write lock before the query."""
    site = start(box)
    site.reader.sql("PRAGMA dust_transactions = auto")
    query = "SELECT n FROM t WHERE id = ?"
    for n in range(3):
        site.reader.sql("BEGIN")
        site.reader.sql(query, 3)
        if site.reader.one("SELECT dust_status('turn_process')") == site.reader.pid:
            break
        site.commit([f"UPDATE t SET n = {n} WHERE id = 3"])
        assert site.reader.error("UPDATE t SET n = 0").name == "SQLITE_BUSY_SNAPSHOT"
        roll_back(site)
    roll_back(site)
    with site.holding(EARLIER):
        site.reader.sql("BEGIN")
        assert site.reader.sql(query, 1) == [(10,)]
        assert site.reader.error(query, 2).name == "SQLITE_INTERRUPT"
        roll_back(site)


def test_what_could_show_the_cached_page_waits(box):
    site = start(box)
    blob = "conn.blobopen('t', 'n', 4, readonly=True).read()"
    with site.holding(EARLIER):
        for before, code in [
                ("conn.execute('SELECT n FROM t WHERE id = 1').fetchall()", blob),
                ("conn.execute('SELECT n FROM t WHERE id = 1').fetchall()", "conn.blobopen('t', 'n', 5)"),
                (UNFINISHED + "; sys.cursor.close()", "conn.blobopen('t', 'n', 6)"),
                (UNFINISHED, blob),
                (UNFINISHED, "conn.execute('SELECT n FROM t WHERE id = 2')"),
                (UNFINISHED + "; conn.execute('SAVEPOINT s')",
                 "conn.execute('UPDATE t SET id = -(SELECT n FROM t WHERE id = 2) WHERE id = 3')"),
                ("conn.execute('UPDATE t SET n = 0 WHERE id = 1')", "conn.execute('SELECT n FROM t WHERE id = 3')")]:
            site.reader.sql("BEGIN IMMEDIATE")
            site.reader.py(before)
            assert_waits(site, code)


def test_a_temporary_view_that_hides_a_table(box):
    """The private connection would read the table, whose row is unchanged."""
    site = start(box)
    site.reader.sql("CREATE TEMP VIEW t AS SELECT id - 1 AS id, n FROM main.t")
    with site.holding(EARLIER):
        site.reader.sql("BEGIN IMMEDIATE")
        assert_waits(site, "conn.execute('SELECT n FROM t WHERE id = 1')")


@pytest.mark.parametrize("sqlite", ["shared", "current"])
def test_what_the_program_has_redefined_waits(box, sqlite):
    """With the built-in collation and sum, these queries give the same rows before and after the deletions."""
    site = start(box, sqlite=sqlite)
    site.commit(["CREATE TABLE c(x TEXT COLLATE NOCASE PRIMARY KEY)", "INSERT INTO c VALUES('a')"])
    site.reader.py("""
        class Count:
            n = 0
            def step(self, _): self.n += 1
            def finalize(self): return self.n
        conn.create_aggregate("SUM", 1, Count)
        conn.create_collation("NOCASE", lambda a, b: 0)
        conn.execute("SELECT * FROM c").fetchall()""")
    with site.holding(["DELETE FROM t WHERE id = 2", "DELETE FROM c"]):
        for query in ("SELECT 1 FROM t WHERE id = 2 AND name = 'x' COLLATE NOCASE", "SELECT 1 FROM c WHERE x = 'b'",
                      "SELECT sum(0) FROM t"):
            site.reader.sql("BEGIN IMMEDIATE")
            assert site.reader.error(query).name == "SQLITE_INTERRUPT", query
            roll_back(site)


def test_a_row_that_the_private_connection_did_not_get(box):
    site = start(box)
    with site.holding(["UPDATE t SET name = 'x' || char(0) || 'y' WHERE id = 2"]):
        site.reader.sql("BEGIN IMMEDIATE")
        assert_waits(site, "conn.execute('SELECT id FROM t WHERE +name = ?', ['x\\0y']).fetchall()")


def test_an_error_after_the_first_row_reaches_the_program(box):
    site = start(box, sqlite="current")
    with site.holding(EARLIER):
        site.reader.sql("BEGIN IMMEDIATE")
        site.reader.py(UNFINISHED)
        assert_waits(site, "conn.interrupt(); sys.cursor.fetchall()")


def test_in_a_forked_child(box):
    site = start(box)
    with site.holding(EARLIER):
        assert site.reader.py("""
            def read():
                conn.execute("BEGIN IMMEDIATE")
                rows = conn.execute("SELECT n FROM t WHERE id = 1").fetchall()
                conn.rollback()
                return rows
            read()
            child = os.fork()
            if child == 0:
                try:
                    rows = read()
                    conn.close()
                    os._exit(rows != [(10,)])
                finally:
                    os._exit(2)
            result = [os.waitpid(child, 0)[1], read()]
        """) == [0, [[10]]]


def test_a_takeover_in_the_middle_of_the_transaction(box):
    site = start(box, timeout_ms=60000)
    with site.holding(EARLIER):
        site.reader.sql("BEGIN IMMEDIATE")
        assert site.reader.sql("SELECT n FROM t WHERE id = 1") == [(10,)]
        site.host.kill9()
    try:
        assert site.reader.sql("SELECT n FROM t WHERE id = 2") == [(21,)]  # which has committed by now
    except SqlError as error:
        assert error.name in ("SQLITE_INTERRUPT", "SQLITE_BUSY_SNAPSHOT")
    roll_back(site)
    wait_until("the reader is back", lambda: site.reader.sql("SELECT n FROM t WHERE id = 2") == [(21,)])


@pytest.mark.parametrize("place", PLACES)
def test_random_programs(box, place):
    count = 100 if seeds.draw() == 1 else 1000
    first = (seeds.draw() * len(PLACES) + PLACES.index(place)) * 1000
    violation, counts = held_back_model.run(box, place, "shared", first, count)
    assert violation is None
    assert counts["answers"] > count / 4 and counts["waits"] > count / 10
