"""Turns a path and dust's options into the arguments of sqlite3.connect()."""
from __future__ import annotations

import os
from collections.abc import Iterable, Mapping
from typing import Any, Union
from urllib.parse import parse_qsl, quote

DatabasePath = Union[str, bytes, "os.PathLike[str]", "os.PathLike[bytes]"]

SQLITE_KEYWORDS = frozenset(["timeout", "detect_types", "isolation_level", "check_same_thread", "factory",
                             "cached_statements", "uri", "autocommit"])
RENAMED = {"commit_timeout": "timeout"}  # URI parameters whose own name is one of SQLITE_KEYWORDS


def _text(value: object) -> str:
    if isinstance(value, bool):
        return str(int(value))
    if isinstance(value, (str, bytes, os.PathLike)):
        return os.fsdecode(value)
    if isinstance(value, Iterable):
        return ",".join(map(_text, value))
    return str(value)


def _escape(text: str) -> str:
    if "\0" in text:  # SQLite would ignore the rest of the text, and open another file
        raise ValueError(f"{text!r} contains a null character: remove it")
    return quote(os.fsencode(text), safe="/:,")


def uri_parameters(options: Mapping[str, Any]) -> dict[str, str]:
    """The options that are not for sqlite3.connect() itself. dust checks their names and values."""
    parameters = {RENAMED.get(name, name): _text(value) for name, value in options.items()
                  if name not in SQLITE_KEYWORDS and value is not None}
    if parameters.get("join") == "":
        del parameters["join"]
    return parameters


def database_uri(path: DatabasePath, parameters: Mapping[str, str], may_be_uri: bool = True) -> str:
    """The URI for a file name, or for a string that is a URI already, with the parameters added."""
    if may_be_uri and isinstance(path, str) and path.startswith("file:"):
        location, _, query = path.partition("#")[0].partition("?")
    else:
        name = os.fsdecode(path)
        location, query = ("file://" if name.startswith("/") else "file:") + _escape(name), ""

    own = dict(parse_qsl(query, keep_blank_values=True))
    for name in parameters.keys() & own.keys() - {"vfs"}:
        raise ValueError(f"{name} is given both in the URI {path!r} and as an option: remove one of them")
    every = {**parameters, **own}
    if "bind" in every and (location in ("file:", "file::memory:") or every.get("mode") == "memory"):
        raise ValueError(f"{path!r} is an in-memory or temporary database, which dust cannot replicate: "
                         "give the path of a file, or leave out bind")

    added = [f"{_escape(name)}={_escape(value)}" for name, value in parameters.items() if name not in own]
    query = "&".join(filter(None, [query, *added]))
    return f"{location}?{query}" if query else location


def sqlite_keywords(options: Mapping[str, Any]) -> dict[str, Any]:
    return {name: value for name, value in options.items() if name in SQLITE_KEYWORDS}


def sqlite_arguments(path: DatabasePath, options: Mapping[str, Any]) -> dict[str, Any]:
    # With vfs=dust, a misspelled option is an error instead of being ignored.
    uri = database_uri(path, {"vfs": "dust", **uri_parameters(options)}, options.get("uri", True))
    return {**sqlite_keywords(options), "database": uri, "uri": True}
