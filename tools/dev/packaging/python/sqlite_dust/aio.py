"""The helpers for asyncio. Each takes a connection of aiosqlite, or an AsyncConnection of SQLAlchemy."""
from __future__ import annotations

import asyncio
import time
from collections.abc import AsyncIterator, Awaitable, Callable
from typing import Any, TypeVar
from weakref import WeakKeyDictionary

from . import _transaction, _watching
from ._drivers import async_driver, is_sqlalchemy
from ._failure import not_committed

__all__ = ["is_ready", "transaction", "watch"]

C = TypeVar("C")
T = TypeVar("T")

_queues: WeakKeyDictionary[object, asyncio.Lock] = WeakKeyDictionary()  # by aiosqlite's connection


async def _run_in_order(job: _transaction.Job) -> Any:
    queue = _queues.setdefault(job.driver.connection, asyncio.Lock())
    try:
        left = max(job.deadline - time.monotonic(), 0)
        await (asyncio.wait_for(queue.acquire(), left) if queue.locked() else queue.acquire())
    except asyncio.TimeoutError:
        raise not_committed("timed out behind other transactions on this connection") from None
    try:
        return await _transaction.run(job)
    finally:
        queue.release()


async def transaction(connection: C, body: Callable[[C], Awaitable[T]], *,
                      timeout: float = _transaction.TIMEOUT_SECONDS) -> T:
    """As sqlite_dust.transaction(), with an async function.

    Calls on one connection run one after the other. Other tasks must not use it meanwhile, because their statements
    would become part of the transaction. A call that is cancelled rolls back, unless it is committing already.
    """
    orm: Any = connection
    job = _transaction.Job(await async_driver(connection), lambda: body(connection), _transaction.deadline_in(timeout),
                           orm.begin if is_sqlalchemy(connection) else None)

    # Some frameworks cancel a task again at each await. The job is cancelled only once, so that it can roll back.
    task: asyncio.Task[T] = asyncio.create_task(_run_in_order(job))
    try:
        return await asyncio.shield(task)
    except asyncio.CancelledError:
        task.cancel()
        await asyncio.wait([task])
        raise


async def watch(connection: object, *, timeout: float | None = None) -> AsyncIterator[None]:
    """As sqlite_dust.watch(). Other tasks may use the connection meanwhile."""
    watcher = _watching.Watcher(await async_driver(connection), timeout, may_block=False)
    while True:
        await watcher.wait()
        yield


async def is_ready(connection: object) -> bool:
    """As sqlite_dust.is_ready()."""
    return await _watching.is_ready(await async_driver(connection))
