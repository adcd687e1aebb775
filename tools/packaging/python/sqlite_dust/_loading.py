"""Loads the extension into a connection, or into the whole process."""
from __future__ import annotations

import sqlite3
from contextlib import closing

from ._files import loadable_path

_loaded = False


def load(connection: sqlite3.Connection) -> None:
    """Loads dust into a connection that has not run a statement yet, and into every connection opened afterwards."""
    if not hasattr(connection, "enable_load_extension"):
        _load_without_python_support(connection)
        return
    try:
        connection.load_extension(loadable_path())
    except Exception as error:  # pysqlite3 and APSW have the same methods, but exception classes of their own
        if "not authorized" not in str(error):
            raise
    else:
        return  # the program has enabled extension loading, so it stays enabled
    connection.enable_load_extension(True)
    try:
        connection.load_extension(loadable_path())
    finally:
        connection.enable_load_extension(False)


def _load_without_python_support(connection: sqlite3.Connection) -> None:
    if not isinstance(connection, sqlite3.Connection):
        raise TypeError(f"load() needs a sqlite3.Connection, not {type(connection).__name__}")
    try:
        from ._sqlite_library import load_extension
        load_extension(connection, loadable_path())
    except ImportError as error:
        raise sqlite3.NotSupportedError(
            f"dust cannot be loaded: this Python has no enable_load_extension, and {error}. Use your distribution's "
            "Python, or build Python with --enable-loadable-sqlite-extensions") from None


def load_into_process() -> None:
    """Makes sure that new connections have dust. Two threads may both load it, which does no harm."""
    global _loaded
    if _loaded:
        return
    with closing(sqlite3.connect(":memory:")) as connection:
        try:
            connection.execute("SELECT dust_version()")  # `dust run` may have loaded a copy from another file
        except sqlite3.OperationalError:
            load(connection)
    _loaded = True
