"""Loads an extension by calling SQLite through ctypes, for a Python built without enable_load_extension.

Importing this module raises ImportError, with the reason, if that is not possible.
"""
from __future__ import annotations

import ctypes
import importlib
import os
import sqlite3
import sys
from contextlib import closing
from ctypes import POINTER, c_char_p, c_int, c_void_p

if sys.implementation.name != "cpython":
    raise ImportError("it is not CPython")

try:
    # A look-up in Python's own module also searches the libraries that it is linked with. It therefore finds the copy
    # of SQLite that Python uses, even if the machine has several. The module has no file if it is built in.
    _sqlite = ctypes.CDLL(getattr(importlib.import_module("_sqlite3"), "__file__", None))
    _sqlite.sqlite3_auto_extension.argtypes = [c_void_p]
    _sqlite.sqlite3_cancel_auto_extension.argtypes = [c_void_p]
    _sqlite.sqlite3_enable_load_extension.argtypes = [c_void_p, c_int]
    _sqlite.sqlite3_load_extension.argtypes = [c_void_p, c_char_p, c_char_p, POINTER(c_void_p)]
    _sqlite.sqlite3_free.argtypes = [c_void_p]
    _sqlite.sqlite3_free.restype = None
except (AttributeError, OSError):
    raise ImportError("its SQLite is not a shared library that can load extensions") from None


def _handle_of(connection: sqlite3.Connection) -> int | None:
    """The sqlite3 pointer, which CPython keeps in the first field after the object's header."""
    return c_void_p.from_address(id(connection) + object.__basicsize__).value


def _note_handle(handle: int, error: int, api: int) -> int:
    _handles_seen.add(handle)
    return 0


_handles_seen: set[int] = set()
# Never freed: another thread that is opening a database may still call it after it has been cancelled.
_on_open = ctypes.CFUNCTYPE(c_int, c_void_p, c_void_p, c_void_p)(_note_handle)


def _check_layout() -> None:
    """CPython does not promise where the pointer is, so compare it with the one that SQLite reports."""
    _sqlite.sqlite3_auto_extension(_on_open)
    try:
        with closing(sqlite3.connect(":memory:")) as connection:
            if _handle_of(connection) not in _handles_seen:
                raise ImportError("sqlite-dust cannot reach the connections of this version of Python")
    finally:
        _sqlite.sqlite3_cancel_auto_extension(_on_open)


_check_layout()


def load_extension(connection: sqlite3.Connection, path: str) -> None:
    sqlite3.Connection.cursor(connection).close()  # raises if the connection is closed or belongs to another thread
    handle = _handle_of(connection)
    message = c_void_p()
    _sqlite.sqlite3_enable_load_extension(handle, 1)
    try:
        status = _sqlite.sqlite3_load_extension(handle, os.fsencode(path), None, ctypes.byref(message))
    finally:
        _sqlite.sqlite3_enable_load_extension(handle, 0)
    if status != 0:
        text = ctypes.string_at(message).decode(errors="replace") if message else f"SQLite could not load {path}"
        _sqlite.sqlite3_free(message)
        raise sqlite3.OperationalError(text)
