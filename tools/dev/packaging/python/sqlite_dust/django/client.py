"""`manage.py dbshell`: the sqlite3 shell, with dust loaded."""
from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any

from django.db.backends.sqlite3 import client

from .._arguments import database_uri, uri_parameters
from .._files import loadable_path
from .._plain import plain_uri
from .._system import OPTION, is_plain
from .creation import is_test_database

BACKEND_OPTIONS = ("init_command", "transaction_mode", OPTION)
DEFAULT_TIMEOUT = 5.0  # seconds, as in sqlite3.connect()


class DatabaseClient(client.DatabaseClient):  # type: ignore[misc]
    @classmethod
    def settings_to_cmd_args_env(cls, settings_dict: Mapping[str, Any], parameters: Sequence[str]) -> Any:
        if is_test_database(settings_dict):
            return super().settings_to_cmd_args_env(settings_dict, parameters)
        options = {name: value for name, value in settings_dict["OPTIONS"].items() if name not in BACKEND_OPTIONS}
        timeout_ms = round(1000 * options.get("timeout", DEFAULT_TIMEOUT))
        # The shell opens the database before it loads dust, so the URI cannot have vfs=dust.
        uri = database_uri(settings_dict["NAME"], uri_parameters(options))
        if is_plain(settings_dict["OPTIONS"].get(OPTION, False)):
            return [cls.executable_name, "-cmd", f".timeout {timeout_ms}", plain_uri(uri), *parameters], None
        library = loadable_path().replace("\\", "\\\\").replace('"', '\\"')
        # Without -bail, the shell would go on after a failed load, and write to a database that is not replicated.
        commands = ["-bail", "-cmd", f'.load "{library}"', "-cmd", ".bail off", "-cmd", f".timeout {timeout_ms}"]
        return [cls.executable_name, *commands, uri, *parameters], None
