"""The package's errors, and what the library says about a driver's."""
from __future__ import annotations

import json
import sqlite3
from typing import NamedTuple

QUESTION = "SELECT dust_failure(?)"


class NotCommittedError(sqlite3.OperationalError):
    """The time was up, or the member is cut off. Nothing was written, so another instance may take the request."""


class UnknownOutcomeError(sqlite3.OperationalError):
    """The transaction may have committed, or may still commit. `dust_outcome(id, after)` tells, on any member."""

    id: str
    after: int


class Failure(NamedTuple):
    """The answer of dust_failure()."""

    cause: str = ""
    repeat: bool = False
    id: str = ""
    after: int = 0


def not_committed(reason: object) -> NotCommittedError:
    return NotCommittedError(f"the transaction was not committed: {reason}")


def unknown_outcome(failure: Failure) -> UnknownOutcomeError:
    error = UnknownOutcomeError("the transaction may or may not have committed, so do not repeat it blindly: "
                                + failure.cause)
    error.id, error.after = failure.id, failure.after
    return error


def message_of(error: BaseException) -> str:
    """Python turns SQLITE_NOMEM into a MemoryError without a text."""
    return str(error) or "out of memory"


def is_locked(error: BaseException) -> bool:
    """Python has SQLite's codes only since 3.11."""
    code: int | None = getattr(error, "sqlite_errorcode", None)
    return str(error).startswith("database is locked") if code is None else code & 0xff == sqlite3.SQLITE_BUSY


def lacks_dust(error: sqlite3.Error) -> bool:
    return str(error).startswith("no such function: dust_")


def driver_error_in(error: BaseException) -> BaseException | None:
    """ORMs raise an error of their own from the driver's."""
    inner: BaseException | None = error
    seen = set()
    while inner is not None and id(inner) not in seen:
        if isinstance(inner, (NotCommittedError, UnknownOutcomeError)):
            return None  # another connection's transaction has had its attempts
        if isinstance(inner, (sqlite3.Error, MemoryError)):
            return inner
        seen.add(id(inner))
        inner = inner.__cause__
    return None


def read_answer(error: BaseException, answer: str | bytes | None) -> Failure:
    """Adds the cause to the error's message. There is no answer on a plain database."""
    if answer is None:
        return Failure(repeat=is_locked(error))
    fields = json.loads(answer)
    failure = Failure(*(fields[name] for name in Failure._fields))
    if failure.cause not in str(error):
        error.args = (f"{message_of(error)}: {failure.cause}",)
    return failure
