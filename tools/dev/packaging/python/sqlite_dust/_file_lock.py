"""A named lock for a database that is not replicated. It excludes the other processes of this machine.

It is SQLite's own lock on a small database beside the file, so it works wherever SQLite does, and ends with its
process. The npm package uses the same file. That file is never deleted, because a process may just have opened it.
"""
from __future__ import annotations

import sqlite3
from contextlib import ExitStack

READERS_MS = 10000  # those who try to take the lock hold a read lock for a moment


class FileLock:
    def __init__(self, database: str, name: str) -> None:
        self._path = f"{database}-{name}.lock" if database else ":memory:"
        self._connection: sqlite3.Connection | None = None

    def try_to_take(self) -> int | None:
        """Returns the token, which counts the grants, or None if another holds the lock."""
        with ExitStack() as on_failure:
            connection = sqlite3.connect(self._path, timeout=0, isolation_level=None, check_same_thread=False)
            on_failure.callback(connection.close)
            try:
                connection.execute("BEGIN IMMEDIATE")
            except sqlite3.OperationalError as error:
                if "database is locked" not in str(error):
                    raise
                return None
            connection.execute(f"PRAGMA busy_timeout = {READERS_MS}").fetchall()
            connection.execute("PRAGMA locking_mode = EXCLUSIVE").fetchall()  # so the commit keeps the lock
            token: int = connection.execute("PRAGMA user_version").fetchall()[0][0] + 1
            connection.execute(f"PRAGMA user_version = {token}")
            connection.execute("COMMIT")
            on_failure.pop_all()
        self._connection = connection
        return token

    def release(self) -> None:
        if self._connection is not None:
            self._connection.close()
