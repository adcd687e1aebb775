"""Opens a database without dust, for the option plain_off_linux."""
from __future__ import annotations

import sqlite3
from collections.abc import Mapping
from typing import Any


class PlainConnection(sqlite3.Connection):
    """What connect() returns when plain_off_linux has left dust out. Nothing that it writes is replicated."""


def plain_uri(uri: str) -> str:
    """SQLite ignores all of dust's parameters, except vfs=dust."""
    location, _, query = uri.partition("?")
    query = "&".join(parameter for parameter in query.split("&") if parameter != "vfs=dust")
    return f"{location}?{query}" if query else location


def plain_arguments(arguments: Mapping[str, Any]) -> dict[str, Any]:
    """Changes the result of sqlite_arguments()."""
    factory = arguments.get("factory", sqlite3.Connection)
    if factory is sqlite3.Connection:
        factory = PlainConnection
    elif isinstance(factory, type) and not issubclass(factory, PlainConnection):
        factory = type(factory.__name__, (factory, PlainConnection), {})
    return {**arguments, "database": plain_uri(arguments["database"]), "factory": factory}
