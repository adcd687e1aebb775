"""Keeps test databases plain: with the options of the real database, they would join its cluster."""
from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from django.db.backends.sqlite3 import creation

# A key in the database's settings, because Django hands those to other threads and to the workers of --parallel.
TESTING = "DUST_TESTING"


def is_test_database(settings: Mapping[str, Any]) -> bool:
    return bool(settings.get(TESTING))


class DatabaseCreation(creation.DatabaseCreation):  # type: ignore[misc]
    def _create_test_db(self, *args: Any, **kwargs: Any) -> Any:
        name = super()._create_test_db(*args, **kwargs)
        self.connection.settings_dict[TESTING] = True
        return name

    def set_as_test_mirror(self, primary_settings_dict: Mapping[str, Any]) -> None:
        super().set_as_test_mirror(primary_settings_dict)
        self.connection.settings_dict[TESTING] = True

    def destroy_test_db(self, old_database_name: Any = None, *args: Any, **kwargs: Any) -> None:
        super().destroy_test_db(old_database_name, *args, **kwargs)
        if old_database_name is not None:  # the settings name the real database again
            self.connection.settings_dict.pop(TESTING, None)
