"""Takes a connection's trace hook from dust, as the callback of a program with a statically linked SQLite does.

dust redirects calls of sqlite3_trace_v2 in a shared SQLite, but not the table of functions that extensions get."""
import ctypes
import sqlite3
import threading
from typing import Any

TRACE_V2 = 214  # its place in sqlite3_api_routines
_lock = threading.Lock()
_tables: list[Any] = []


def _note_table(db: Any, error: Any, table: Any) -> int:
    _tables.append(table)
    return 0


_EXTENSION = ctypes.CFUNCTYPE(ctypes.c_int, *[ctypes.POINTER(ctypes.c_void_p)] * 3)(_note_table)


def take_hook(connection: sqlite3.Connection) -> None:
    with _lock:
        if not _tables:
            sqlite = ctypes.CDLL("libsqlite3.so.0")
            sqlite.sqlite3_auto_extension(_EXTENSION)
            sqlite3.connect(":memory:").close()
            sqlite.sqlite3_cancel_auto_extension(_EXTENSION)
    db = ctypes.c_void_p.from_address(id(connection) + object.__basicsize__)
    ctypes.CFUNCTYPE(ctypes.c_int)(_tables[0][TRACE_V2])(db, 0, None, None)
