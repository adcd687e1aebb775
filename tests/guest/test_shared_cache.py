"""A connection that asks for SQLite's shared cache gets a private one on a member, and a shared one on a plain file."""
import pytest

from cluster import LIB, SqlError, address, plain

pytestmark = pytest.mark.short

SHARE_ALL = "import ctypes; ctypes.CDLL('libsqlite3.so.0').sqlite3_enable_shared_cache(1)"


def shares_a_cache(w, first, second):
    """In a shared cache, a table that one connection is writing is locked for the others."""
    w.script("CREATE TABLE IF NOT EXISTS t(x); DELETE FROM t; BEGIN; INSERT INTO t VALUES(1)", conn=first)
    try:
        assert w.sql("SELECT x FROM t", conn=second) == []
        shared = False
    except SqlError as e:
        assert e.name.startswith("SQLITE_LOCKED"), e
        shared = True
    w.sql("COMMIT", conn=first)
    w.sql("INSERT INTO t VALUES(2)", conn=second)
    assert w.sql("SELECT x FROM t", conn=first) == [(1,), (2,)]
    return shared


def open_three(w, name, **args):
    for conn in "abc":
        w.open(name, conn=conn, uri=True, **args)


def check_private(w):
    assert not shares_a_cache(w, "a", "b") and not shares_a_cache(w, "c", "b")
    assert {w.one("SELECT dust_role()", conn=conn) for conn in "abc"} == {"leader"}


@pytest.mark.parametrize("member_by", ["earlier", "uri", "variables"])
@pytest.mark.parametrize("asks_by", ["uri", "process"])
def test_connections_to_a_member(box, member_by, asks_by):
    path = box.path("app.db")
    if member_by == "earlier":
        assert box.member("app").create().end() == 0
    w = box.worker(env={"DUST_DB": path, "DUST_BIND": address()} if member_by == "variables" else None)
    if asks_by == "process":
        w.py(SHARE_ALL, conn="loader")
    open_three(w, "file:%s?mode=rwc%s%s" % (
        path, "&cache=shared" if asks_by == "uri" else "", "&bind=" + address() if member_by == "uri" else ""))
    check_private(w)
    for conn in "abc":
        w.close(conn)
    assert plain(path, "SELECT count(*) FROM t") == [(2,)]


def test_each_connection_loads_dust_itself(box):
    w = box.worker(load=False)
    open_three(w, "file:%s?cache=shared&bind=%s" % (box.path("app.db"), address()), load=LIB)
    check_private(w)


def test_threads_that_open_at_once(box):
    w = box.worker()
    ids = w.py("""
        from concurrent.futures import ThreadPoolExecutor
        with ThreadPoolExecutor(8) as pool:
            opened = list(pool.map(lambda _: connect(arg, uri=True), range(16)))
        result = [c.execute("SELECT dust_id() FROM (SELECT count(*) FROM sqlite_master)").fetchone()[0] for c in opened]
        """, "file:%s?cache=shared&bind=%s" % (box.path("app.db"), address()), conn="loader")
    assert ids == [1] * 16


def test_an_attached_member(box):
    m = box.member("m").create()
    m.sql("CREATE TABLE t(x)")
    for conn in "ab":
        m.open(":memory:", conn=conn, uri=True)
        m.sql("ATTACH ? AS d", "file:%s?cache=shared" % m.path, conn=conn)
    m.script("BEGIN; INSERT INTO d.t VALUES(1)", conn="a")
    assert m.sql("SELECT x FROM d.t", conn="b") == []


def test_a_plain_file_keeps_its_shared_cache_and_cannot_start_while_it_is_shared(box):
    w, name = box.worker(), "file:%s?cache=shared" % box.path("plain.db")
    open_three(w, name)
    assert shares_a_cache(w, "a", "b")
    assert w.sql("PRAGMA database_list", conn="a")[0][2] == box.path("plain.db")
    assert "close the other connections" in w.error("SELECT dust_start(?)", address(), conn="a").text
    w.close("b")
    w.close("c")
    w.sql("SELECT dust_start(?)", address(), conn="a")
    for conn in "bc":
        w.open(name, conn=conn, uri=True)
    check_private(w)
