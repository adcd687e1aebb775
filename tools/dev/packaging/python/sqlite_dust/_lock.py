"""Named locks: dust_lock() on a member, and a FileLock on any other database.

Taking and releasing are generators, so that threads and asyncio share them. They yield a statement to get its first
row, or None to pause. No statement waits, because dust does that on a thread of its own.
"""
from __future__ import annotations

import asyncio
import inspect
import math
import os
import re
import sqlite3
import time
from collections.abc import AsyncIterator, Generator, Iterator
from contextlib import asynccontextmanager, contextmanager
from typing import TYPE_CHECKING, Any, Protocol, TypeVar

from ._file_lock import FileLock

T = TypeVar("T")
if TYPE_CHECKING:
    Step = tuple[str, tuple[object, ...]] | None
    Steps = Generator[Step, Any, T]

PAUSE_SECONDS = 0.01
WAIT_MAX_MS = 86_400_000  # of one dust_lock()
PENDING = -1

# SQL counts a lock as the connection's. This lets the threads or tasks that share a connection exclude each other.
_claims: dict[tuple[int, str], _Claim] = {}


class LockTimeoutError(sqlite3.OperationalError):
    """Another still held the lock when the time was up."""


class AnyConnection(Protocol):
    """A connection of sqlite3 or of aiosqlite."""

    @property
    def in_transaction(self) -> bool: ...

    def cursor(self) -> Any: ...

    def commit(self) -> Any: ...

    def rollback(self) -> Any: ...


class _Claim:
    def __init__(self, connection: AnyConnection, name: str, timeout: float | None) -> None:
        if not hasattr(connection, "cursor") or not isinstance(getattr(connection, "in_transaction", None), bool):
            raise TypeError(f"a lock needs the driver's connection, not {type(connection).__name__}. With SQLAlchemy, "
                            "that is connection.connection.driver_connection")
        if not re.fullmatch(r"[A-Za-z0-9._-]{1,63}", name):
            raise ValueError(f"{name!r} is no name for a lock: use 1 to 63 letters, digits, '.', '_' or '-'")
        if timeout is not None and not timeout >= 0:
            raise ValueError(f"the timeout is {timeout!r}: give a number of seconds, or None to wait without a limit")
        self._connection, self._name, self._timeout = connection, name, timeout
        self._key = (id(connection), name)
        self._until = math.inf if timeout is None else time.monotonic() + timeout
        self._is_requested = False  # from dust
        self._file_lock: FileLock | None = None

    def take(self) -> Steps[int]:
        while _claims.setdefault(self._key, self) is not self:
            yield from self._pause()
        # With autocommit=False there always is a transaction. dust then checks that it has not read yet.
        if self._connection.in_transaction and getattr(self._connection, "autocommit", None) is not False:
            raise sqlite3.ProgrammingError("a lock cannot be taken in a transaction, which would not see what the "
                                           "former holder commits. Take the lock first")
        try:
            return (yield from self._take_in_cluster())
        except sqlite3.Error as error:
            lacks_dust = "no such function: dust_lock" in str(error)
            if not lacks_dust and "is not a member of a cluster" not in str(error):
                raise
        return (yield from self._take_on_machine(lacks_dust))

    def _take_in_cluster(self) -> Steps[int]:
        while True:
            ms = int(min(max(self._until - time.monotonic(), 0) * 1000, WAIT_MAX_MS))
            # An interrupt or a cancellation can come after the statement has run, so this is noted before.
            was_requested, self._is_requested = self._is_requested, True
            try:
                token: int | None = (yield "SELECT dust_lock(?, ?, 'poll')", (self._name, ms))[0]
            except sqlite3.Error:
                self._is_requested = was_requested
                raise
            if token == PENDING:
                yield None
            elif token is None:
                yield from self._pause()
            else:
                return token

    def _take_on_machine(self, lacks_dust: bool) -> Steps[int]:
        path = os.fsdecode((yield "PRAGMA database_list", ())[2])
        if lacks_dust and path and (os.path.isdir(path + "-dust") or "LIBDUST_RUN_PID" in os.environ):
            raise sqlite3.NotSupportedError(f"{path} may be replicated, but this connection has no dust_lock(). "
                                            "Open it with sqlite_dust.connect(), and upgrade an older `dust run`")
        self._file_lock = FileLock(path, self._name)
        while (token := self._file_lock.try_to_take()) is None:
            yield from self._pause()
        return token

    def _pause(self) -> Steps[None]:
        if time.monotonic() >= self._until:
            raise LockTimeoutError(f"another still holds the lock {self._name} after {self._timeout} s")
        yield None

    def release(self) -> Steps[None]:
        try:
            while self._is_requested and (yield "SELECT dust_unlock(?, 'poll')", (self._name,))[0] == PENDING:
                yield None
        except (sqlite3.ProgrammingError, ValueError):  # the second is aiosqlite's
            if _is_open(self._connection):
                raise
        finally:
            if self._file_lock is not None:
                self._file_lock.release()
            if _claims.get(self._key) is self:
                del _claims[self._key]


def _is_open(connection: AnyConnection) -> bool:
    try:
        return isinstance(connection.in_transaction, bool)
    except (sqlite3.ProgrammingError, ValueError):
        return False


def _has_transaction(connection: AnyConnection) -> bool:
    return _is_open(connection) and connection.in_transaction


def _perform(connection: sqlite3.Connection, step: Step) -> Any:
    if step is None:
        time.sleep(PAUSE_SECONDS)
        return None
    cursor = connection.cursor()
    cursor.row_factory = None
    return cursor.execute(*step).fetchall()[0]


def _run(connection: sqlite3.Connection, steps: Steps[T]) -> T:
    try:
        step = next(steps)
        while True:
            try:
                row = _perform(connection, step)
            except BaseException as error:
                step = steps.throw(error)
            else:
                step = steps.send(row)
    except StopIteration as end:
        result: T = end.value
        return result


@contextmanager
def lock(connection: sqlite3.Connection, name: str, timeout: float | None = None) -> Iterator[int]:
    """Holds the named lock for a `with` block, and gives its token. One connection in the cluster can hold it.

    If the lock is lost, as when the process was stalled, the connection's commits fail. So write through this
    connection. As with `with connection`, an open transaction is committed at the end, or rolled back after an
    exception. On a plain file, the lock excludes the other processes of this machine.

    Raises LockTimeoutError if another still holds it after `timeout` seconds. None means no limit.
    """
    claim = _Claim(connection, name, timeout)
    try:
        token = _run(connection, claim.take())
        try:
            yield token
            if _has_transaction(connection):
                connection.commit()
        finally:
            if _has_transaction(connection):
                connection.rollback()
    finally:
        _run(connection, claim.release())


async def _result_of(value: Any) -> Any:
    return await value if inspect.isawaitable(value) else value


async def _perform_async(connection: AnyConnection, step: Step) -> Any:
    if step is None:
        return await asyncio.sleep(PAUSE_SECONDS)
    cursor = await _result_of(connection.cursor())
    cursor.row_factory = None
    await _result_of(cursor.execute(*step))
    return (await _result_of(cursor.fetchall()))[0]


async def _run_async(connection: AnyConnection, steps: Steps[T]) -> T:
    try:
        step = next(steps)
        while True:
            try:
                row = await _perform_async(connection, step)
            except BaseException as error:
                step = steps.throw(error)
            else:
                step = steps.send(row)
    except StopIteration as end:
        result: T = end.value
        return result


@asynccontextmanager
async def async_lock(connection: AnyConnection, name: str, timeout: float | None = None) -> AsyncIterator[int]:
    """lock() for `async with`, on a connection of sqlite3 or aiosqlite. Other tasks run while it waits."""
    claim = _Claim(connection, name, timeout)
    try:
        token = await _run_async(connection, claim.take())
        try:
            yield token
            if _has_transaction(connection):
                await _result_of(connection.commit())
        finally:
            if _has_transaction(connection):
                await _result_of(connection.rollback())
    finally:
        await asyncio.shield(_run_async(connection, claim.release()))  # a second cancellation must not keep the lock
