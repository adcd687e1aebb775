"""Looks at a database's state, without a read that would need a majority."""
from __future__ import annotations

import math
import sqlite3
import time

from ._drivers import Driver
from ._failure import is_locked

POLL_SECONDS = 0.01
WAIT_MS = 100  # in one call, during which Python handles no signal

# A plain file counts the connection's own changes apart.
PLAIN_VERSION = "SELECT (SELECT data_version FROM pragma_data_version) || ' ' || total_changes()"


def _may_pass(error: sqlite3.Error) -> bool:
    """A call can also fail because the member's host process is stalled, or has just exited."""
    return is_locked(error) or "host process" in str(error)


async def is_ready(driver: Driver) -> bool:
    try:
        return bool(await driver.ask("SELECT coalesce(dust_status('ready'), dust_status('pid') IS NULL)") != 0)
    except sqlite3.OperationalError as error:
        if _may_pass(error):
            return False
        raise


class Watcher:
    """`may_block`: nobody else uses the connection while this waits."""

    def __init__(self, driver: Driver, timeout: float | None, may_block: bool) -> None:
        self.driver = driver
        self.timeout = math.inf if timeout is None else timeout
        self.may_block = may_block
        self.is_member = False
        self.seen: str | None = None

    async def _version(self) -> str | None:
        """A value that every commit changes, or None if it cannot be told now."""
        if self.driver.in_transaction:
            return None
        self.is_member = self.is_member or await self.driver.ask("SELECT dust_status('id')") is not None
        return str(await self.driver.ask("SELECT dust_head()" if self.is_member else PLAIN_VERSION))

    async def _has_news(self, due: float) -> bool:
        """Waits a moment if there is none."""
        # The index is read first, so that a commit just after the look ends the wait.
        index = await self.driver.run("SELECT dust_index()") if self.is_member and self.may_block else None
        version = await self._version()
        left = due - time.monotonic()
        if version is not None and (version != self.seen or left <= 0):
            self.seen = version
            return True
        if index is None or version is None:
            await self.driver.pause(POLL_SECONDS)
        else:
            await self.driver.run("SELECT dust_wait(?, ?)", index + 1, math.ceil(min(1000 * left, WAIT_MS)))
        return False

    async def wait(self) -> None:
        """Returns at once the first time, and later when there has been a commit since it last returned."""
        if self.may_block and self.driver.in_transaction:
            raise sqlite3.ProgrammingError("watch() cannot see commits while a transaction is open on its connection")
        due = time.monotonic() + self.timeout
        while True:
            try:
                if await self._has_news(due):
                    return
            except sqlite3.OperationalError as error:
                if not _may_pass(error):
                    raise
                await self.driver.pause(POLL_SECONDS)
