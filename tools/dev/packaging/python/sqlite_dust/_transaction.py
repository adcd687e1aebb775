"""Runs a function in a write transaction, until that has committed once or cannot.

    waiting for the write lock ──▶ running ──COMMIT returns──▶ committed
    running ──an error that may pass──▶ waiting again
    running ──the outcome is unknown──▶ asking ──committed──▶ committed
                                               ──aborted──▶ waiting again

Invariants
  - The function runs again only if the library says that nothing of its earlier runs can commit.
  - However the call ends, it leaves no transaction, no write lock and no place in the lock's queue.

Failure cases
  - The time is up, or the member is cut off, before a commit was sent: NotCommittedError.
  - The time is up while asking, or the member cannot tell: UnknownOutcomeError.
  - The function ends the transaction itself: ProgrammingError, and no second run.
  - Any other exception rolls back, and is passed on. One that interrupts the commit leaves its outcome open.
"""
from __future__ import annotations

import sqlite3
import time
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import AsyncExitStack, asynccontextmanager, suppress
from typing import Any, NamedTuple

from ._drivers import Driver
from ._failure import (QUESTION, Failure, driver_error_in, is_locked, message_of, not_committed, read_answer,
                       unknown_outcome)

TIMEOUT_SECONDS = 30.0
WAIT_MS = 50  # in one call, during which Python handles no signal
PAUSE_MIN_SECONDS = 0.001
PAUSE_MAX_SECONDS = 0.1

# dust_outcome() would wait for seconds without a majority.
OUTCOME = "SELECT CASE WHEN dust_status('cut_off') IS NULL THEN dust_outcome(?, ?) ELSE 'pending' END"

# A savepoint that shows whether the transaction is still the same. sqlite3 begins another by itself after a commit.
MARK = "dust_attempt"
ENDED_EARLY = ("the function of a transaction() must not commit or roll back, so some of its statements may be stored. "
               "executescript() and `with connection:` commit, and an ON CONFLICT ROLLBACK rolls back")


class Job(NamedTuple):
    driver: Driver
    body: Callable[[], Awaitable[Any]]
    deadline: float  # by time.monotonic()

    # Returns the context manager with which an ORM begins and ends its transaction.
    atomic: Callable[[], Any] | None = None

    @property
    def is_late(self) -> bool:
        return time.monotonic() >= self.deadline


class Attempt(NamedTuple):
    value: Any
    error: BaseException | None = None  # one after which the transaction may be repeated, or may have committed
    failure: Failure = Failure()


def deadline_in(timeout: float) -> float:
    if not timeout >= 0:
        raise ValueError(f"timeout is {timeout!r}: give a number of seconds that is not negative")
    return time.monotonic() + timeout


async def _await_write_lock(job: Job) -> bool:
    """Returns False if the database has no queue for the lock."""
    while True:
        try:
            answer = await job.driver.ask("SELECT dust_reserve(?)", WAIT_MS)
        except sqlite3.OperationalError as error:
            raise not_committed(error) from error
        if answer != 0:
            return answer is not None
        if job.is_late:
            raise not_committed(await job.driver.ask("SELECT dust_reserve(NULL)"))
        await job.driver.pause(PAUSE_MIN_SECONDS)  # the call does not wait for a holder in this thread


async def _take_write_lock(driver: Driver) -> None:
    was_open = driver.in_transaction
    try:
        await driver.run("BEGIN IMMEDIATE")
    except sqlite3.OperationalError as error:
        # If the ORM has sent a BEGIN of its own, SQLite takes the lock for that transaction before it complains.
        if not (was_open and str(error).startswith("cannot start a transaction within a transaction")):
            raise


@asynccontextmanager
async def _without_busy_timeout(driver: Driver) -> AsyncIterator[None]:
    timeout_ms = await driver.run("PRAGMA busy_timeout")
    try:
        await driver.run("PRAGMA busy_timeout = 0")
        yield
    finally:
        await driver.run(f"PRAGMA busy_timeout = {timeout_ms}")


async def _begin(job: Job, has_lock: bool, transaction: AsyncExitStack) -> None:
    async with AsyncExitStack() as beginning:
        if not has_lock:  # the busy timeout could outlast the deadline
            await beginning.enter_async_context(_without_busy_timeout(job.driver))
        if job.atomic is not None:
            atomic = job.atomic()
            if hasattr(atomic, "__aenter__"):
                await transaction.enter_async_context(atomic)
            else:
                transaction.enter_context(atomic)
        await _take_write_lock(job.driver)


async def _judge(driver: Driver, error: BaseException | None) -> Failure:
    if error is not None:
        with suppress(sqlite3.Error):  # what cannot be judged is not repeated
            return read_answer(error, await driver.ask(QUESTION, message_of(error)))
    return Failure()


async def _clean_up(driver: Driver) -> None:
    # After a cancellation, aiosqlite may still be running the BEGIN, so in_transaction cannot be asked first.
    with suppress(sqlite3.ProgrammingError, ValueError):  # how the two drivers say that the connection is closed
        try:
            await driver.run("ROLLBACK")
        except sqlite3.OperationalError:
            if driver.in_transaction:
                raise
        with suppress(sqlite3.OperationalError):  # then it could not reserve either
            await driver.ask("SELECT dust_reserve(NULL)")


async def _is_same_transaction(driver: Driver, statement: str) -> bool:
    try:
        await driver.run(f"{statement} {MARK}")
    except sqlite3.OperationalError as error:
        if str(error).startswith("no such savepoint"):
            return False
        raise
    return True


async def _run_body(job: Job, has_lock: bool) -> Any:
    await job.driver.run(f"SAVEPOINT {MARK}")
    try:
        value = await job.body()
    except Exception as raised:
        # On a plain file, no library counts the commits that would forbid a second run.
        error = driver_error_in(raised)
        if not has_lock and error is not None and is_locked(error):
            if not await _is_same_transaction(job.driver, "ROLLBACK TO"):
                raise sqlite3.ProgrammingError(ENDED_EARLY) from raised
        raise
    try:
        if not await _is_same_transaction(job.driver, "RELEASE"):
            raise sqlite3.ProgrammingError(ENDED_EARLY)
    except sqlite3.OperationalError as error:
        if "statements in progress" not in str(error):
            raise
        if isinstance(value, sqlite3.Cursor):
            value.close()  # or it would block the connection for as long as the exception lives
        raise sqlite3.ProgrammingError("the function of a transaction() has left a write unfinished: "
                                       "fetch all rows of its RETURNING before you return") from None
    return value


async def _run_once(job: Job) -> Attempt:
    has_lock = await _await_write_lock(job)
    value, is_committing = None, False
    try:
        async with AsyncExitStack() as transaction:
            await _begin(job, has_lock, transaction)
            value = await _run_body(job, has_lock)
            is_committing = True
            if job.atomic is None:
                await job.driver.run("COMMIT")
    except Exception as raised:
        error = driver_error_in(raised)
        failure = await _judge(job.driver, error)
        if failure.repeat or (is_committing and failure.id):
            return Attempt(value, error, failure)
        raise
    return Attempt(value)


async def _attempt(job: Job) -> Attempt:
    if job.driver.in_transaction:
        raise sqlite3.ProgrammingError("transaction() cannot begin, because another transaction is open on this "
                                       "connection. Commit that first, and do not set autocommit=False")
    is_committed = False
    try:
        attempt = await _run_once(job)
        is_committed = attempt.error is None
        return attempt
    finally:
        if not is_committed:
            await _clean_up(job.driver)


async def _has_committed(job: Job, attempt: Attempt) -> bool:
    while True:
        try:
            outcome = await job.driver.ask(OUTCOME, attempt.failure.id, attempt.failure.after)
        except sqlite3.OperationalError:
            outcome = "pending"  # such as a change of the host process
        except sqlite3.Error:
            outcome = "unknown"
        if outcome in ("agreed", "void"):
            return bool(outcome == "agreed")
        if outcome != "pending" or job.is_late:
            raise unknown_outcome(attempt.failure) from attempt.error
        await job.driver.pause(PAUSE_MAX_SECONDS)


async def run(job: Job) -> Any:
    pause = PAUSE_MIN_SECONDS
    while True:
        attempt = await _attempt(job)
        if attempt.error is None or (not attempt.failure.repeat and await _has_committed(job, attempt)):
            return attempt.value
        if job.is_late:
            reason = attempt.error if attempt.failure.repeat else "it was aborted, and the time is up"
            raise not_committed(reason) from attempt.error
        await job.driver.pause(pause)
        pause = min(2 * pause, PAUSE_MAX_SECONDS)
