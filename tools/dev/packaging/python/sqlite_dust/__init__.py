"""dust for Python: a SQLite database that is replicated across machines with Raft.

    db = sqlite_dust.connect("app.db", bind="127.0.0.1:4002", join="127.0.0.1:4001")
"""
from __future__ import annotations

import sqlite3
from collections.abc import Iterable
from typing import Any

from ._arguments import DatabasePath, sqlite_arguments
from ._blocking import is_ready, transaction, watch
from ._connection import Connection
from ._errors import clear_open_errors
from ._failure import NotCommittedError, UnknownOutcomeError
from ._files import loadable_path, version
from ._loading import ask_for_powers, load, load_into_process
from ._lock import LockTimeoutError, async_lock, lock
from ._plain import PlainConnection, plain_arguments
from ._system import is_plain

__all__ = ["Connection", "LockTimeoutError", "NotCommittedError", "PlainConnection", "UnknownOutcomeError",
           "__version__", "async_lock", "connect", "is_ready", "load", "loadable_path", "lock", "transaction", "watch"]
__version__: str = version()


def connect(path: DatabasePath, bind: str | None = None, join: str | Iterable[str] | None = None, *,
            plain_off_linux: bool = False, **options: Any) -> sqlite3.Connection:
    """Opens a database with dust, and returns a sqlite3.Connection whose errors name their cause.

    With `bind`, a database that is not yet a member becomes one, and listens on that address. It joins the cluster of
    the members in `join`, or creates a cluster if there are none. A database that is a member already needs neither.

    The keyword arguments of sqlite3.connect() keep their meaning, so `timeout` is the busy timeout in seconds. Every
    other option is passed to dust as a URI parameter, unless it is None. The URI parameter `timeout`, in milliseconds,
    is called `commit_timeout` here.

    Raises sqlite3.NotSupportedError if dust cannot run on this system. With `plain_off_linux`, on a system other than
    Linux, it ignores dust's options and returns a PlainConnection, which is not replicated.
    """
    arguments = sqlite_arguments(path, {"bind": bind, "join": join, **options})
    if is_plain(plain_off_linux):
        arguments = plain_arguments(arguments)
    else:
        load_into_process()
        arguments.setdefault("factory", Connection)
    with clear_open_errors():
        connection: sqlite3.Connection = sqlite3.connect(**arguments)
        ask_for_powers(connection)
    return connection
