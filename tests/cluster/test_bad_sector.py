"""A sector of app.db that the disk does not give any more: noticed, named, fetched from another member."""
import os
import sqlite3
import struct

import pytest

from cluster import LIB, SqlError, wait_until

PRELOAD = os.path.join(os.path.dirname(LIB), "tests", "libfaults_preload.so")
ROWS = 400
BAD_AT = 32  # in tests/faults/preload.c, struct control


class Disk:
    """That of the member `m`, whose database is PATH."""

    def __init__(self, box, name):
        self.control = box.path(name + ".control")
        with open(self.control, "wb") as f:
            f.write(bytes(4096))
        preload = [x for x in (os.environ.get("DUST_PRELOAD"), PRELOAD) if x]
        self.m = box.member(name, env={"LD_PRELOAD": ":".join(preload), "FAULTS_DIR": box.path(name + ".db"),
                                       "FAULTS_CONTROL": self.control})

    def lose(self, text):
        """The sector with this text. The number of its page."""
        with open(self.m.path, "rb") as f:
            at = max(f.read().index(text), 1)  # 0 is none
        self.set_bad(at)
        return at // 4096 + 1

    def set_bad(self, at):
        with open(self.control, "r+b") as f:
            f.seek(BAD_AT)
            f.write(struct.pack("<q", at))

    def is_bad(self):
        with open(self.control, "rb") as f:
            return any(f.read(BAD_AT + 8)[BAD_AT:])


def cluster(box, at, n=3):
    """The members, and the disk of number `at`; 0 leads."""
    disk = Disk(box, "abc"[at])
    members = [disk.m if i == at else box.member("abc"[i]) for i in range(n)]
    members[0].create()
    for m in members[1:]:
        m.join(members[0])
    members[0].sql("CREATE TABLE t(id INTEGER PRIMARY KEY, v TEXT)")
    members[0].sql("CREATE TABLE other(x)")
    members[0].many("INSERT INTO t VALUES(?, ?)", [[i, "row %06d " % i + "x" * 100] for i in range(ROWS)])
    box.same_files(*members)
    return members, disk


def read(m, conn):
    """All rows; None: it is the error that is to be."""
    m.open(m.path, conn=conn, timeout=20)
    try:
        return m.sql("SELECT id, v FROM t ORDER BY 1", conn=conn)
    except SqlError as e:
        assert e.name == "SQLITE_IOERR_READ", e
        return None
    finally:
        m.close(conn)


def right(rows):
    return rows == [(i, "row %06d " % i + "x" * 100) for i in range(ROWS)]


def log_of(m):
    return " ".join(str(v) for k, v in m.status().items() if "error" in k)


@pytest.mark.sanitize
@pytest.mark.parametrize("at", [0, 1])
def test_read(box, at):
    members, disk = cluster(box, at)
    m = disk.m
    page = disk.lose(b"row 000200 ")
    rows = read(m, "first")
    assert rows is None or right(rows)
    wait_until("the page is named", lambda: "page %d " % page in log_of(m), 20)
    wait_until("it is repaired", lambda: "repaired" in log_of(m), 40)
    assert not disk.is_bad()
    assert right(read(m, "after"))
    box.same_files(*members)


@pytest.mark.parametrize("text", [b"row 000300 ", b"SQLite format 3"])
def test_that_nobody_reads(box, text):
    members, disk = cluster(box, 1)
    disk.lose(text)
    wait_until("it is found and written anew", lambda: not disk.is_bad(), 40)
    wait_until("it is repaired", lambda: "repaired" in log_of(disk.m), 40)
    box.same_files(*members)


@pytest.mark.parametrize("at", [0, 1])
def test_that_a_transaction_changes(box, at):
    """Where there is only a difference, what was there before is needed."""
    members, disk = cluster(box, at)
    disk.lose(b"row 000200 ")
    members[1 - at].sql("UPDATE t SET v = replace(v, 'x', 'y')", timeout=60)
    wait_until("it is repaired", lambda: "repaired" in log_of(disk.m), 40)
    assert not disk.is_bad()
    box.same_files(*members)
    assert disk.m.one("SELECT count(*) FROM t WHERE v LIKE '%yyy'") == ROWS


def test_of_the_only_member(box):
    """What is not on it goes on; what replaces all that was there makes it well."""
    (m,), disk = cluster(box, 0, n=1)
    m.sql("PRAGMA secure_delete = OFF")
    page = disk.lose(b"row 000123 ")
    assert read(m, "one") is None
    assert "page %d " % page in log_of(m)
    m.sql("INSERT INTO other VALUES('more')")
    m.checkpoint()
    assert m.sql("SELECT x FROM other") == [("more",)]
    m.kill9()
    m.restart()
    assert disk.is_bad()
    assert m.sql("SELECT x FROM other") == [("more",)]
    assert read(m, "two") is None


def test_that_the_log_of_the_only_member_needs(box):
    """It may be a cable: nobody is told that the database is damaged, and when the disk gives the sector again, all is there."""
    (m,), disk = cluster(box, 0, n=1)
    plain = sqlite3.connect(m.path, isolation_level=None)
    plain.executescript("BEGIN; SELECT count(*) FROM t")  # keeps the next one out of app.db
    m.sql("UPDATE t SET v = replace(v, 'row', 'new') WHERE id = 123")
    m.kill9()
    plain.close()
    disk.lose(b"row 000123 ")
    with pytest.raises(SqlError, match="cannot be read.*when the disk works"):
        m.restart()
    m.kill9()
    disk.set_bad(0)
    m.restart()
    assert m.one("SELECT id FROM t WHERE v LIKE 'new%'") == 123
