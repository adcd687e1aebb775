"""A writer that cannot be inspected at one of its system calls: hidden_writer.py PATH MODE VALUE N SPAN.

It makes itself undumpable just before its Nth call on a file, for that call alone (SPAN "once") or from then on
("for good"). SQLite's own table of system calls is the place for that. It prints its progress, a word at a time."""
import ctypes
import os
import sqlite3
import sys

PR_SET_DUMPABLE = 4
NAMES = "open fcntl fstat stat lstat access read pread pread64 write pwrite pwrite64 ftruncate unlink mmap".split()
Call = ctypes.CFUNCTYPE(ctypes.c_long, *[ctypes.c_long] * 6, use_errno=True)
libc = ctypes.CDLL(None)
library = ctypes.CDLL("libsqlite3.so.0")


class Vfs(ctypes.Structure):
    _fields_ = [("numbers", ctypes.c_int * 3), ("others", ctypes.c_void_p * 16),
                ("set_call", ctypes.CFUNCTYPE(ctypes.c_int, ctypes.c_void_p, ctypes.c_char_p, Call)),
                ("get_call", ctypes.CFUNCTYPE(ctypes.c_void_p, ctypes.c_void_p, ctypes.c_char_p))]


def report(word):
    os.write(1, word.encode() + b"\n")


def hide_at(n, span):
    """Returns the wrappers, which must stay alive. A flush is not in the table, so it shares the call before it."""
    library.sqlite3_vfs_find.restype = ctypes.POINTER(Vfs)
    vfs, count, wrappers = library.sqlite3_vfs_find(None), 0, []

    def wrap(name, real):
        def call(*args):
            nonlocal count
            count += 1
            if count == n:
                report("hidden:" + name)
                libc.prctl(PR_SET_DUMPABLE, 0, 0, 0, 0)
            elif count == n + 1 and span == "once":
                libc.prctl(PR_SET_DUMPABLE, 1, 0, 0, 0)
            return real(*args)
        return Call(call)

    for name in NAMES:
        if real := vfs.contents.get_call(vfs, name.encode()):
            wrappers.append(wrap(name, Call(real)))
            vfs.contents.set_call(vfs, name.encode(), wrappers[-1])
    return wrappers


def write(path, mode, value):
    """It goes on after an error, as a server would."""
    db = sqlite3.connect(path, isolation_level=None, timeout=0)
    db.execute("PRAGMA journal_mode = " + mode)
    db.execute("PRAGMA cache_size = 2")
    db.execute("CREATE TABLE IF NOT EXISTS t(value, pad)")
    for each in value, value + 1:
        try:
            report("saw:%d" % db.execute("SELECT count(*) FROM t WHERE value < ?", (value,)).fetchone())
            db.execute("INSERT INTO t SELECT ?, randomblob(3000) FROM (VALUES (1), (2), (3))", (each,))
            report("committed:%d" % each)
        except sqlite3.Error:
            report("failed")
    db.close()


if __name__ == "__main__":
    kept = hide_at(int(sys.argv[4]), sys.argv[5])
    write(sys.argv[1], sys.argv[2], int(sys.argv[3]))
    report("done")
    os._exit(0)
