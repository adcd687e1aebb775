"""Loads the extension into a connection, or into the whole process."""
from __future__ import annotations

import sqlite3
from contextlib import closing

from ._files import loadable_path
from ._system import is_plain

_loaded = False
_was_there = False


def load(connection: sqlite3.Connection, *, plain_off_linux: bool = False) -> bool:
    """Loads dust into a connection that has not run a statement yet, and into every connection opened afterwards.

    Returns True, or raises sqlite3.NotSupportedError if dust cannot run on this system. With `plain_off_linux`, on a
    system other than Linux, it does nothing and returns False.
    """
    if is_plain(plain_off_linux):
        return False
    _load(connection, loadable_path())
    return True


def _load(connection: sqlite3.Connection, path: str) -> None:
    if not hasattr(connection, "enable_load_extension"):
        _load_without_python_support(connection, path)
        return
    try:
        connection.load_extension(path)
    except Exception as error:  # pysqlite3 and APSW have the same methods, but exception classes of their own
        if "not authorized" not in str(error):
            raise
    else:
        return  # the program has enabled extension loading, so it stays enabled
    connection.enable_load_extension(True)
    try:
        connection.load_extension(path)
    finally:
        connection.enable_load_extension(False)


def _load_without_python_support(connection: sqlite3.Connection, path: str) -> None:
    if not isinstance(connection, sqlite3.Connection):
        raise TypeError(f"load() needs a sqlite3.Connection, not {type(connection).__name__}")
    try:
        from ._sqlite_library import load_extension
        load_extension(connection, path)
    except ImportError as error:
        raise sqlite3.NotSupportedError(
            f"dust cannot be loaded: this Python has no enable_load_extension, and {error}. Use your distribution's "
            "Python, or build Python with --enable-loadable-sqlite-extensions") from None


def load_into_process() -> None:
    """Makes sure that new connections have dust. Two threads may both load it, which does no harm."""
    global _loaded, _was_there
    if _loaded:
        return
    with closing(sqlite3.connect(":memory:")) as connection:
        try:
            connection.execute("SELECT dust_version()")  # `dust run` may have loaded a copy from another file
        except sqlite3.OperationalError:
            load(connection)
        else:
            _was_there = True
    _loaded = True


def ask_for_powers(connection: sqlite3.Connection) -> None:
    """Gives a connection of this package all of dust's functions, also if it was `dust run` that loaded dust."""
    if _was_there:
        connection.execute("PRAGMA dust_admin = 1").fetchall()
