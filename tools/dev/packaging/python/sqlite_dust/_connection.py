"""A connection whose errors name their cause. SQLite itself says only "database is locked" or "disk I/O error"."""
from __future__ import annotations

import functools
import sqlite3
from collections.abc import Callable
from contextlib import suppress
from typing import TYPE_CHECKING, Any

from ._failure import QUESTION, message_of, read_answer


def _explain(connection: sqlite3.Connection, error: BaseException) -> None:
    with suppress(sqlite3.Error):  # the program needs the first error
        [(answer,)] = sqlite3.Cursor(connection).execute(QUESTION, [message_of(error)]).fetchall()
        read_answer(error, answer)


def _explaining(method: Callable[..., Any]) -> Callable[..., Any]:
    @functools.wraps(method)
    def wrapper(self: sqlite3.Connection | sqlite3.Cursor, /, *arguments: Any, **keywords: Any) -> Any:
        try:
            return method(self, *arguments, **keywords)
        except (sqlite3.IntegrityError, sqlite3.ProgrammingError):
            raise
        except (sqlite3.DatabaseError, MemoryError) as error:
            _explain(self.connection if isinstance(self, sqlite3.Cursor) else self, error)
            raise
    return wrapper


@functools.lru_cache(maxsize=32)
def _cursor_class(base: type[sqlite3.Cursor]) -> type[sqlite3.Cursor]:
    """Django, for one, brings a class of its own."""
    names = ["execute", "executemany", "executescript", "fetchone", "fetchmany", "fetchall", "__next__"]
    return type(base.__name__, (base,), {name: _explaining(getattr(base, name)) for name in names})


class Connection(sqlite3.Connection):
    """What connect() returns: a sqlite3.Connection that adds dust's cause to the message of an error."""

    if not TYPE_CHECKING:  # the types are those of the base class
        commit = _explaining(sqlite3.Connection.commit)
        __exit__ = _explaining(sqlite3.Connection.__exit__)

        def cursor(self, factory: Any = sqlite3.Cursor) -> Any:
            is_class = isinstance(factory, type) and issubclass(factory, sqlite3.Cursor)
            return super().cursor(_cursor_class(factory) if is_class else factory)

        def execute(self, sql: str, parameters: Any = (), /) -> Any:
            return self.cursor().execute(sql, parameters)

        def executemany(self, sql: str, parameters: Any, /) -> Any:
            return self.cursor().executemany(sql, parameters)

        def executescript(self, script: str, /) -> Any:
            return self.cursor().executescript(script)
