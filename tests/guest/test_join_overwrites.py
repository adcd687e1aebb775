"""A join overwrites nothing that a plain program has written."""
import os
import socket
import sqlite3

import pytest

from cluster import SqlError, plain, wait_until

pytestmark = pytest.mark.short


def join_uri(m, other):
    return "file:%s?vfs=dust&bind=%s&join=%s" % (m.path, m.address, other.address)


def listens(m):
    host, port = m.address.split(":")
    with socket.socket() as s:
        return s.connect_ex((host, int(port))) == 0


@pytest.fixture
def founder(box):
    a = box.member("a").create()
    a.sql("CREATE TABLE t(v)")
    return a


@pytest.mark.parametrize("journal_mode", ["DELETE", "WAL"])
def test_a_plain_program_writes_during_the_join(box, founder, journal_mode):
    b = box.member("b")
    founder.freeze()
    joined = b.start("open", conn="main", uri=True, path=join_uri(b, founder))
    wait_until("it has found the file empty", lambda: listens(b))
    program = sqlite3.connect(b.path, isolation_level=None)
    program.executescript("PRAGMA journal_mode = %s; CREATE TABLE mine(v); INSERT INTO mine VALUES(1)" % journal_mode)
    founder.thaw()
    with pytest.raises(SqlError, match="a program without dust has written to"):
        b.get(joined)
    program.close()
    assert plain(b.path, "SELECT v FROM mine") == [(1,)]
    assert not os.path.exists(b.path + "-dust")
    founder.sql("INSERT INTO t VALUES('goes on')")


def test_a_leftover_wal_file(box, founder):
    b = box.member("b")
    old = sqlite3.connect(box.path("old.db"), isolation_level=None)
    old.executescript("PRAGMA journal_mode = WAL; CREATE TABLE mine(v)")
    os.link(box.path("old.db-wal"), b.path + "-wal")
    old.close()
    assert "-wal is left over" in b.open_error(join_uri(b, founder), uri=True).text
    os.unlink(b.path + "-wal")
    b.open(join_uri(b, founder), uri=True)
    assert b.sql("SELECT * FROM t") == []
