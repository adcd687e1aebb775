"""The helpers for connections that block: those of sqlite3, SQLAlchemy and Django."""
from __future__ import annotations

import inspect
import sqlite3
from collections.abc import Callable, Iterator
from typing import Any, TypeVar

from . import _transaction, _watching
from ._drivers import blocking_driver, finish, is_django, is_sqlalchemy

C = TypeVar("C")
T = TypeVar("T")


def transaction(connection: C, body: Callable[[C], T], *, timeout: float = _transaction.TIMEOUT_SECONDS) -> T:
    """Runs `body(connection)` in a write transaction, and returns its result once that has committed.

    The connection is one of sqlite3, SQLAlchemy or Django, with or without dust, and no other thread is using it.
    `body` runs again after a failure that left nothing behind, so it should have no effect outside the database. It
    must not commit.

    Raises what `body` or the driver has raised, NotCommittedError or UnknownOutcomeError. After `timeout` seconds it
    stops waiting and repeating.
    """
    deadline = _transaction.deadline_in(timeout)
    if is_django(connection):
        return _in_django(connection, body, deadline)
    orm: Any = connection
    return _run(connection, lambda: body(connection), deadline, orm.begin if is_sqlalchemy(connection) else None)


def _run(connection: object, body: Callable[[], T], deadline: float, atomic: Callable[[], Any] | None) -> T:
    async def call() -> T:
        value = body()
        if inspect.iscoroutine(value):
            value.close()
            raise TypeError("the function of a transaction() is async: use sqlite_dust.aio.transaction()")
        return value

    result: T = finish(_transaction.run(_transaction.Job(blocking_driver(connection), call, deadline, atomic)))
    return result


def _in_django(connection: Any, body: Callable[[Any], T], deadline: float) -> T:
    from django.db.transaction import atomic

    if connection.in_atomic_block:
        with atomic(connection.alias, durable=True):  # Django allows this only inside a TestCase
            return body(connection)

    # The on_commit hooks are held back: their errors are not the commit's, and they are also due if the commit has
    # failed and turns out to be stored.
    hooks: list[object] = []

    def call() -> T:
        value = body(connection)
        if connection.needs_rollback:
            raise sqlite3.ProgrammingError("the function of a transaction() has caught a database error, so Django "
                                           "rolls back. Catch it around an inner atomic() block")
        hooks[:], connection.run_on_commit = connection.run_on_commit, []
        return value

    result = _run(connection, call, deadline, lambda: atomic(connection.alias))
    connection.run_on_commit = hooks
    connection.run_and_clear_commit_hooks()
    return result


def watch(connection: object, *, timeout: float | None = None) -> Iterator[None]:
    """Yields at the start, and then whenever any connection on any member has committed since the last time.

    With `timeout`, it also yields after so many seconds without a commit.
    """
    watcher = _watching.Watcher(blocking_driver(connection), timeout, may_block=True)
    while True:
        finish(watcher.wait())
        yield


def is_ready(connection: object) -> bool:
    """Can this member read and write? It waits for no other member. A plain database is always ready."""
    return finish(_watching.is_ready(blocking_driver(connection)))
