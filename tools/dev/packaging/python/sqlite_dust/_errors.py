"""Rewords the error of an open that dust refused."""
from __future__ import annotations

import sqlite3
from collections.abc import Iterator
from contextlib import contextmanager

# SQLite puts this before dust's reason. It suggests a broken installation, but the cause is usually an option.
SQLITE_PREFIX = "automatic extension loading failed: "


@contextmanager
def clear_open_errors() -> Iterator[None]:
    try:
        yield
    except sqlite3.Error as error:
        if str(error).startswith(SQLITE_PREFIX):
            error.args = ("dust: " + str(error)[len(SQLITE_PREFIX):],)
        raise
