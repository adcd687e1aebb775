"""Django's SQLite backend, with connections that go through dust."""
from __future__ import annotations

import sqlite3
from typing import Any

from django.core.exceptions import ImproperlyConfigured
from django.db.backends.sqlite3 import base

from .._arguments import sqlite_arguments, sqlite_keywords
from .._connection import Connection
from .._errors import clear_open_errors
from .._loading import ask_for_powers, load_into_process
from .._plain import plain_arguments
from .._system import OPTION, is_plain
from .client import DatabaseClient
from .creation import DatabaseCreation, is_test_database
from .migration_lock import MigrationLock

TRANSACTION_MODES = ("DEFERRED", "EXCLUSIVE", "IMMEDIATE")


class DatabaseWrapper(base.DatabaseWrapper):  # type: ignore[misc]
    client_class = DatabaseClient
    creation_class = DatabaseCreation

    def __init__(self, *args: Any, **kwargs: Any) -> None:
        super().__init__(*args, **kwargs)
        self.migration_lock = MigrationLock(self)

    @property
    def is_plain(self) -> bool:
        """Whether the option plain_off_linux has left dust out, so that the database is not replicated."""
        try:
            return is_plain(self.settings_dict["OPTIONS"].get(OPTION, False))
        except TypeError as error:
            raise ImproperlyConfigured(f"settings.DATABASES[{self.alias!r}]: {error}") from None

    def get_connection_params(self) -> dict[str, Any]:
        options = super().get_connection_params()
        options.pop("transaction_mode", None)  # Django knows this option only since 5.1
        options.pop(OPTION, None)
        name = options.pop("database")
        self.transaction_mode = self._transaction_mode()
        if is_test_database(self.settings_dict):
            return {**sqlite_keywords(options), "database": name}
        try:
            arguments = sqlite_arguments(self.settings_dict["NAME"], options)
        except ValueError as error:
            raise ImproperlyConfigured(f"settings.DATABASES[{self.alias!r}]: {error}") from None
        if self.is_plain:
            return plain_arguments(arguments)
        load_into_process()
        return {"factory": Connection, **arguments}

    def get_new_connection(self, conn_params: dict[str, Any]) -> Any:
        with clear_open_errors():
            connection = super().get_new_connection(conn_params)
            ask_for_powers(connection)
        return connection

    def _transaction_mode(self) -> str:
        # Without transactions=auto, a deferred transaction that reads and then writes fails if any member has committed
        # in between. Test databases keep Django's default, because a TestCase opens a transaction on a database and on
        # its mirrors.
        is_auto = str(self.settings_dict["OPTIONS"].get("transactions")).lower() == "auto"
        default = "DEFERRED" if is_auto or is_test_database(self.settings_dict) else "IMMEDIATE"
        mode = str(self.settings_dict["OPTIONS"].get("transaction_mode", default) or "DEFERRED").upper()
        if mode not in TRANSACTION_MODES:
            raise ImproperlyConfigured(f"settings.DATABASES[{self.alias!r}]: transaction_mode is {mode!r}. "
                                       f"Use one of {', '.join(TRANSACTION_MODES)}")
        return mode

    def _start_transaction_under_autocommit(self) -> None:
        self.cursor().execute(f"BEGIN {self.transaction_mode}")

    def prepare_database(self) -> None:
        """`migrate` calls this before it looks which migrations are applied."""
        super().prepare_database()
        if not is_test_database(self.settings_dict):
            self.migration_lock.take()

    def start_member(self) -> None:
        """The member keeps running until the process exits. This needs no leader, and may run in an event loop."""
        with self.wrap_database_errors, clear_open_errors():
            sqlite3.connect(**self.get_connection_params()).close()
