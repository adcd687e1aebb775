"""One interface to sqlite3 and aiosqlite, so that the helpers are written once, as coroutines.

A BlockingDriver never suspends, so finish() runs such a coroutine without an event loop.
"""
from __future__ import annotations

import sqlite3
import time
from abc import ABC, abstractmethod
from collections.abc import Coroutine, Mapping
from typing import Any, TypeVar

from ._failure import lacks_dust

T = TypeVar("T")


class Driver(ABC):
    def __init__(self, connection: Any) -> None:
        self.connection = connection

    @abstractmethod
    async def run(self, sql: str, *parameters: object) -> Any:
        """Returns the first value of the first row, or None."""

    @abstractmethod
    async def pause(self, seconds: float) -> None:
        """Lets others run."""

    @property
    def in_transaction(self) -> bool:
        return bool(self.connection.in_transaction)

    async def ask(self, sql: str, *parameters: object) -> Any:
        """Runs a query that calls dust's functions. Returns None without dust."""
        try:
            value = await self.run(sql, *parameters)
        except sqlite3.OperationalError as error:
            if lacks_dust(error):
                return None
            raise
        return value.decode() if isinstance(value, bytes) else value  # the program may have set text_factory


class BlockingDriver(Driver):
    async def run(self, sql: str, *parameters: object) -> Any:
        rows = sqlite3.Cursor(self.connection).execute(sql, parameters).fetchall()  # without the row_factory
        return rows[0][0] if rows else None

    async def pause(self, seconds: float) -> None:
        time.sleep(seconds)


class AsyncDriver(Driver):
    async def run(self, sql: str, *parameters: object) -> Any:
        rows = await self.connection.execute_fetchall(sql, parameters)
        if not rows:
            return None
        return next(iter(rows[0].values() if isinstance(rows[0], Mapping) else rows[0]))

    async def pause(self, seconds: float) -> None:
        import asyncio  # it takes longer to import than the rest of the package

        await asyncio.sleep(seconds)


def is_django(connection: object) -> bool:
    return hasattr(connection, "in_atomic_block")


def is_sqlalchemy(connection: object) -> bool:
    return hasattr(connection, "exec_driver_sql")


def blocking_driver(connection: Any) -> Driver:
    raw = connection
    if is_django(connection):
        connection.ensure_connection()
        raw = connection.connection
    elif is_sqlalchemy(connection) and not hasattr(connection, "sync_connection"):
        raw = connection.connection.driver_connection
    if not isinstance(raw, sqlite3.Connection):
        raise TypeError(f"expected a connection of sqlite3, SQLAlchemy or Django, not {type(connection).__name__}. "
                        "For asyncio, use sqlite_dust.aio")
    return BlockingDriver(raw)


async def async_driver(connection: Any) -> Driver:
    raw = connection
    if hasattr(connection, "get_raw_connection"):
        raw = (await connection.get_raw_connection()).driver_connection
    if not hasattr(raw, "execute_fetchall"):
        raise TypeError(f"expected a connection of aiosqlite or SQLAlchemy's asyncio, not {type(connection).__name__}. "
                        "Call the functions of sqlite_dust for others, in a thread")
    return AsyncDriver(raw)


def finish(coroutine: Coroutine[Any, Any, T]) -> T:
    try:
        coroutine.send(None)
    except StopIteration as end:
        value: T = end.value
        return value
    coroutine.close()
    raise RuntimeError("a blocking call has tried to wait for an event loop")
