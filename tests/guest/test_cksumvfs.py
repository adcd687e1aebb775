"""A database with the page checksums of SQLite's cksumvfs is refused. Other reserved bytes are fine."""
import ctypes
import os
import struct

import pytest

pytestmark = pytest.mark.short

FCNTL_RESERVE_BYTES = 38
PAGE = 4096


def make(path, reserved, journal_mode="DELETE"):
    lib = ctypes.CDLL("libsqlite3.so.0")
    db = ctypes.c_void_p()
    assert lib.sqlite3_open(path.encode(), ctypes.byref(db)) == 0
    assert lib.sqlite3_file_control(db, b"main", FCNTL_RESERVE_BYTES, ctypes.byref(ctypes.c_int(reserved))) == 0
    sql = "CREATE TABLE t(x); INSERT INTO t VALUES(1); PRAGMA journal_mode=" + journal_mode
    assert lib.sqlite3_exec(db, sql.encode(), None, None, None) == 0
    lib.sqlite3_close(db)


def add_checksums(path):
    with open(path, "r+b") as f:
        data = bytearray(f.read())
        for start in range(0, len(data), PAGE):
            first = second = 0
            for x, y in struct.iter_unpack("<II", data[start:start + PAGE - 8]):
                first = (first + x + second) % 2 ** 32
                second = (second + y + first) % 2 ** 32
            struct.pack_into("<II", data, start + PAGE - 8, first, second)
        f.seek(0)
        f.write(data)
    return data


@pytest.mark.parametrize("journal_mode", ["DELETE", "WAL"])
def test_checksums_are_refused_and_the_file_is_untouched(box, journal_mode):
    m = box.member("m")
    make(m.path, 8, journal_mode)
    before = add_checksums(m.path)
    m.open(m.path)
    text = m.error("SELECT dust_start(?)", m.address).text
    assert "cksumvfs" in text and ".dump" in text
    m.close()
    assert "cksumvfs" in m.open_error("file:%s?bind=%s" % (m.path, m.address), uri=True).text
    assert not os.path.exists(m.path + "-dust")
    with open(m.path, "rb") as f:
        assert f.read() == before


@pytest.mark.parametrize("reserved", [8, 32])
def test_other_reserved_bytes_work(box, reserved):
    m = box.member("m")
    make(m.path, reserved)
    m.create()
    m.sql("INSERT INTO t VALUES(zeroblob(20000))")
    m.checkpoint()
    m.kill9()
    m.restart()
    assert m.one("SELECT count(*) FROM t") == 2
    assert m.one("PRAGMA integrity_check") == "ok"
