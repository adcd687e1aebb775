"""Makes `migrate` hold a named lock, from before it plans until its last post_migrate handler has run.

Django tells a backend when the command begins, by prepare_database(), but not when it ends. So the command's handle()
is wrapped. If it was that very call which imported this backend, the last post_migrate releases the lock instead.
The lock also ends with its connection.
"""
from __future__ import annotations

import functools
import re
import sys
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from typing import Any

from django.apps import apps
from django.core.management.commands import migrate
from django.db import connections
from django.db.models.signals import post_migrate

from .._lock import LockTimeoutError, lock

FIRST_WAIT_SECONDS = 30  # after which a cluster without a majority is an error, and a long wait is explained


class MigrationLock:
    def __init__(self, database: Any) -> None:
        self._database = database
        self._held: ExitStack | None = None
        self._holder: object = None  # the driver's connection, which Django may have closed since
        self._is_in_command = False
        self._only_looks = False

    @contextmanager
    def command(self, only_looks: bool) -> Iterator[None]:
        if self._is_in_command:  # a migration or a handler runs the command again
            yield
            return
        self._is_in_command, self._only_looks = True, only_looks
        try:
            yield
        finally:
            self._is_in_command = self._only_looks = False
            self.release()

    def take(self) -> None:
        database = self._database

        # In a transaction, Django refuses to run a migration on SQLite.
        if self._only_looks or database.in_atomic_block:
            return
        database.ensure_connection()
        if self._held is not None and self._holder is database.connection:
            return
        self.release()
        name = "django.migrate." + re.sub(r"[^A-Za-z0-9_-]", "_", database.alias)[:48]
        held = ExitStack()
        with database.wrap_database_errors:
            try:
                held.enter_context(lock(database.connection, name, FIRST_WAIT_SECONDS))
            except LockTimeoutError:
                print(f"Waiting for the lock {name}, because another instance is migrating.", file=sys.stderr)
                held.enter_context(lock(database.connection, name))
        self._held, self._holder = held, database.connection

        # A migration reads before it writes, and is not repeated if another member has committed in between.
        held.callback(setattr, database, "transaction_mode", database.transaction_mode)
        database.transaction_mode = "IMMEDIATE"
        if not self._is_in_command:
            post_migrate.connect(self._release_after_last_app)
            held.callback(post_migrate.disconnect, self._release_after_last_app)

    def _release_after_last_app(self, sender: Any, using: str, **kwargs: Any) -> None:
        with_models = [app for app in apps.get_app_configs() if app.models_module is not None]
        if connections[using] is self._database and sender is with_models[-1]:
            self.release()

    def release(self) -> None:
        held, self._held, self._holder = self._held, None, None
        if held is not None:
            with self._database.wrap_database_errors:
                held.close()


def _under_lock(handle: Callable[..., Any]) -> Callable[..., Any]:
    @functools.wraps(handle)
    def locked(command: Any, *args: Any, **options: Any) -> Any:
        migration_lock = getattr(connections[options["database"]], "migration_lock", None)
        if not isinstance(migration_lock, MigrationLock):
            return handle(command, *args, **options)
        with migration_lock.command(only_looks=bool(options.get("plan") or options.get("check_unapplied"))):
            return handle(command, *args, **options)

    return locked


migrate.Command.handle = _under_lock(migrate.Command.handle)
