"""Connections that are used as few are."""
import os
import struct

import pytest

from cluster import LIB, address

pytestmark = pytest.mark.short


def test_inner_statement_without_its_text(m):
    """SQLite makes the text of a statement within another one anew for the hook, and gives none if it is too long."""
    m.sql("CREATE TABLE t(x)")
    m.sql("INSERT INTO t VALUES(1)")
    assert m.py("""
        inner = 'SELECT x FROM t /* %s */' % ('x' * 300)
        conn.create_function('f', 0, lambda: conn.execute(inner).fetchone()[0])
        conn.execute(inner).fetchall()
        conn.setlimit(sqlite3.SQLITE_LIMIT_LENGTH, 200)
        result = conn.execute('SELECT f()').fetchone()[0]
        """) == 1


def test_open_before_dust_is_loaded(box):
    """What such a connection attaches and detaches leaves nothing of it behind: neither for itself nor for the next one,
    which may be at its place in memory."""
    w = box.worker("w", load=False)
    w.open(box.path("old.db"), conn="old", uri=True)
    w.sql("CREATE TABLE mine(x)", conn="old")
    w.open(box.path("m.db"), conn="m", load=LIB)
    w.sql("SELECT dust_start(?)", address(), conn="m")
    w.sql("CREATE TABLE t(x)", conn="m")
    for i in range(3):
        w.sql("ATTACH ? AS m", "file:%s?vfs=dust" % box.path("m.db"), conn="old")
        w.sql("INSERT INTO m.t VALUES(?)", i, conn="old")
        w.sql("DETACH m", conn="old")
        w.py("result = len([bytearray(b'A' * n) for n in range(60, 200)])")
        w.sql("INSERT INTO mine VALUES(?)", i, conn="old")
    assert w.one("SELECT count(*) FROM t", conn="m") == 3
    os.mkdir(box.path("cut.db-dust"))
    w.error("ATTACH ? AS cut", "file:%s?vfs=dust" % box.path("cut.db"), conn="old")
    w.close("old")
    for i in range(5):
        w.open(box.path("new%d.db" % i), conn="new%d" % i)
        assert w.one("SELECT dust_version()", conn="new%d" % i)


def test_open_before_it_was_a_member(box):
    """What it is told is what helps."""
    m = box.member("m")
    for conn in ("main", "before"):
        m.open(m.path, conn=conn)
    m.sql("CREATE TABLE t(x)", conn="before")
    m.sql("SELECT dust_start(?)", m.address)
    for sql in ("SELECT dust_role()", "SELECT dust_start('127.0.0.1:1')", "SELECT dust_backup('copy.db')"):
        assert "open it again" in m.error(sql, conn="before").text
    m.again(conn="before")
    m.sql("INSERT INTO t VALUES(1)", conn="before")
    assert m.one("SELECT dust_role()", conn="before") == "leader"


def hot_journal(path):
    """One that puts page 1 back as it is (https://www.sqlite.org/fileformat.html, section 3)."""
    with open(path, "rb") as f:
        page = f.read(4096)
        pages = os.path.getsize(path) // len(page)
    head = struct.pack(">8s5I", bytes.fromhex("d9d505f920a163d7"), 1, 7, pages, 512, len(page))
    with open(path + "-journal", "wb") as f:
        f.write(head.ljust(512, b"\0") + struct.pack(">I", 1) + page + struct.pack(">I", 7 + sum(page[len(page) - 200:0:-200])))


def test_a_plain_connection_finds_what_a_checkpoint_has_left(box):
    """One that was opened before there was a member reads app.db by itself, as it is."""
    m = box.member("m")
    m.open(m.path)
    m.open(m.path, conn="before")
    m.sql("CREATE TABLE t(x)", conn="before")
    m.sql("SELECT dust_start(?)", m.address)
    hot_journal(m.path)
    assert m.one("SELECT count(*) FROM t", conn="before") == 0
    assert not os.path.exists(m.path + "-journal")
    hot_journal(m.path)
    assert m.one("SELECT count(*) FROM t") == 0
    assert os.path.exists(m.path + "-journal")
    os.unlink(m.path + "-journal")


@pytest.mark.parametrize("mode", ["truncate", "persist"])
def test_taken_over_beside_a_checkpoint(box, mode):
    """On the way to a journal in memory SQLite deletes the one on disk."""
    m = box.member("m")
    w = box.worker("w", load=False)
    w.open(m.path)
    assert w.one("PRAGMA journal_mode=" + mode) == mode
    m.create()
    m.sql("CREATE TABLE t(x)")
    m.checkpoint()  # else one comes by itself, and settles the journal
    hot_journal(m.path)
    w.py("conn.enable_load_extension(True)\nconn.load_extension(arg)", LIB)
    assert os.path.exists(m.path + "-journal")
    os.unlink(m.path + "-journal")
    w.sql("INSERT INTO t VALUES(1)")
    assert m.one("SELECT count(*) FROM t") == 1


def test_memory_map_from_before_it_was_a_member(box):
    """The file can become shorter than the map that SQLite has made of it."""
    w = box.worker("w", load=False)
    w.open(box.path("m.db"))
    w.sql("PRAGMA mmap_size=268435456")
    w.sql("CREATE TABLE t(x)")
    w.sql("WITH n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < 1200) INSERT INTO t SELECT zeroblob(4000) FROM n")
    assert w.one("SELECT sum(length(x)) FROM t") == 1200 * 4000
    w.py("conn.enable_load_extension(True)\nconn.load_extension(arg)", LIB)
    w.sql("SELECT dust_start(?)", address())
    w.open(box.path("m.db"), conn="second")
    w.sql("DELETE FROM t WHERE rowid > 10", conn="second")
    w.sql("VACUUM", conn="second")
    w.sql("SELECT dust_checkpoint()", conn="second")
    assert os.path.getsize(box.path("m.db")) < 100000
    assert w.one("SELECT sum(length(x)) FROM t") == 10 * 4000
    assert w.one("PRAGMA integrity_check") == "ok"


def test_load_once_more_after_an_attach_that_failed(m):
    os.mkdir(m.box.path("cut.db-dust"))
    assert m.error("ATTACH ? AS cut", m.box.path("cut.db")).name == "SQLITE_CANTOPEN"
    m.py("conn.enable_load_extension(True)\nconn.load_extension(arg)", LIB)
    assert m.id() == 1


def test_load_where_a_function_is_in_the_way(box):
    """SQLite exchanges no function while a statement is under way."""
    w = box.worker("w", load=False)
    w.open(box.path("m.db"))
    w.py("""
        conn.create_function('dust_version', 0, lambda: 'mine')
        conn.enable_load_extension(True)
        """)
    w.error("SELECT load_extension(?)", LIB)
    assert w.one("SELECT dust_version()") == "mine"
    w.py("conn.load_extension(arg)", LIB)
    w.sql("SELECT dust_start(?)", address())
    assert w.one("SELECT dust_id()") == 1


def test_errors_that_are_cut(box):
    """Within a character: Python would say that it cannot decode the text, and nothing of what is wrong."""
    w = box.worker("w")
    w.open(box.path("m.db"))
    for i in range(2):
        e = w.error("SELECT dust_start(?)", "x" * i + "é" * 1000)
        assert e.type == "OperationalError" and "there is no port" in e.text
        e = w.error("SELECT dust_start('127.0.0.1:0', ?)", "/" + "x" * i + "/é" * 1000)
        assert e.type == "OperationalError" and "keyfile" in e.text


def test_attached_program_with_a_long_name(m):
    """The kernel keeps 15 bytes of it."""
    m.sql("CREATE TABLE t(x)")
    w = m.box.worker("w")
    w.py("open('/proc/self/comm', 'w').write('é' * 10)")
    w.open(m.path)
    assert w.one("SELECT count(*) FROM t") == 0
    assert "é" * 7 in m.status()["attached_1"]


def test_main_and_attached(box):
    """What a connection is told is of its main database, or of the only one attached; and why something failed, whichever
    it was."""
    w = box.worker("w")
    for name in "ab":
        w.open(box.path(name + ".db"), conn="make")
        w.sql("SELECT dust_start(?)", address(), conn="make")
        w.sql("CREATE TABLE t(x)", conn="make")
    w.open(box.path("a.db"))
    w.sql("ATTACH ? AS b", box.path("b.db"))
    w.sql("BEGIN")
    w.sql("INSERT INTO b.t VALUES(1)")
    w.sql("INSERT INTO main.t VALUES(1)")
    w.error("COMMIT")
    assert "split_commits" in w.one("SELECT dust_status('connection_error')")
    assert w.sql("SELECT * FROM main.t UNION ALL SELECT * FROM b.t") == []
    w.sql("ROLLBACK")
    w.script("BEGIN IMMEDIATE; INSERT INTO b.t VALUES(1); COMMIT")
    w.sql("DETACH b")
    w.open(box.path("a.db"), uri=True)
    w.sql("ATTACH ? AS b", "file:%s?mode=ro" % box.path("b.db"))
    w.sql("BEGIN IMMEDIATE")
    w.sql("INSERT INTO t SELECT count(*) FROM b.t")
    w.sql("COMMIT")

    leaders = [w.one("SELECT dust_status('address')")]
    w.open(box.path("plain.db"))
    w.sql("ATTACH ? AS b", box.path("b.db"))
    leaders.append(w.one("SELECT dust_status('address')"))
    assert len(set(leaders)) == 2
    w.sql("ATTACH ? AS a", box.path("a.db"))
    w.error("SELECT dust_leave()")  # which of them?
    own = address()
    assert w.one("SELECT dust_start(?)", own) == own
    assert w.one("SELECT dust_status('address')") == own


def test_consistency_in_the_uri(m):
    """It is that of the connection, also if it is the first of its process."""
    w = m.box.worker("w")
    w.open("file:%s?consistency=stale" % m.path, uri=True)
    w.open(m.path, conn="other")
    assert w.one("PRAGMA dust_consistency") == "stale"
    assert w.one("PRAGMA dust_consistency", conn="other") == "current"


def test_without_the_automatic_extension(m):
    """A program may forget them all. Why a database could not be opened is then not told, and least of all of the next."""
    os.mkdir(m.box.path("cut.db-dust"))
    m.py("""
        import ctypes
        ctypes.CDLL('libsqlite3.so.0').sqlite3_reset_auto_extension()
        for i in range(5):
            c = sqlite3.connect(arg[0])
            try:
                c.execute('SELECT 1 FROM sqlite_master')
                assert False
            except sqlite3.DatabaseError:
                c.close()
            c = sqlite3.connect(arg[1])
            c.enable_load_extension(True)
            c.load_extension(arg[2])
            c.close()
            ctypes.CDLL('libsqlite3.so.0').sqlite3_reset_auto_extension()
        """, [m.box.path("cut.db"), m.box.path("plain.db"), LIB])
    m.again(conn="x")
    m.sql("CREATE TABLE t(x)", conn="x")
    m.close("x")
    assert m.one("SELECT count(*) FROM t") == 0


def test_functions_of_the_programs_own(m):
    """A program may have functions of dust's names, and gets its own."""
    m.sql("CREATE TABLE t(x)")
    m.py("""
        for name, n in conn.execute("SELECT name, narg FROM pragma_function_list WHERE name LIKE 'dust_%'").fetchall():
            if name.startswith('dust_'):
                conn.create_function(name, n, lambda *args: 'mine')
        """)
    assert m.one("SELECT dust_version() || dust_role()") == "minemine"
    m.sql("INSERT INTO t VALUES(1)")
    m.again(conn="x")
    assert m.one("SELECT dust_id() FROM t", conn="x") == 1
