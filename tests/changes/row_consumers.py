"""Consumers that keep a copy of one table by applying its row changes. They know nothing of how rows are paired."""
import collections
from collections.abc import Callable, Sequence
from typing import Any

from row_oracle import Change, Table, exact, row_change

KeyOf = Callable[[Table, Change, Change], list[Any]]  # from a table, a change and one of its images


def reported_key(_table: Table, change: Change, _image: Change) -> list[Any]:
    return list(change["key"].values())


def declared_key(table: Table, _change: Change, image: Change) -> list[Any]:
    return [image[table.columns[i]] for i in table.declared]


def copy_of(table: Table, key_of: KeyOf) -> dict[bytes, list[Change]]:
    copy = collections.defaultdict(list)
    for row in table.rows:
        change = row_change("", None, (table, row))
        copy[exact(key_of(table, change, change["after"]))].append(change["after"])
    return copy


def may_repeat(key: Sequence[Any]) -> bool:
    """Any number of rows can have a NULL in their key, and JSON makes one character of all bytes that are not UTF-8."""
    return not key or any(value is None or (isinstance(value, str) and "\ufffd" in value) for value in key)


def check_consumer(old: Table, new: Table, changes: Sequence[Change], key_of: KeyOf) -> None:
    """An update has to find its row under the new key, and an insert has to find its key free."""
    copy = copy_of(old, key_of)
    for change in changes:
        before, after = change["before"], change["after"]
        key = key_of(new, change, after) if after else key_of(old, change, before)
        rows = copy[exact(key)]
        if before:
            alike = [i for i, row in enumerate(rows) if exact(row) == exact(before)]
            assert alike, f"a consumer by {key_of.__name__} does not have the row of {change!r:.1500}"
            del rows[alike[0]]
        assert not rows or may_repeat(key), f"a consumer by {key_of.__name__} has the key of {change!r:.1500}"
        if after:
            rows.append(after)

    lasting = [name for name in new.columns if name in old.columns]  # ALTER TABLE changes the others

    def content(rows_by_key: dict[bytes, list[Change]]) -> list[tuple[bytes, bytes]]:
        return sorted((key, exact([row[name] for name in lasting])) for key, rows in rows_by_key.items()
                      for row in rows)
    assert content(copy) == content(copy_of(new, key_of)), f"a consumer by {key_of.__name__} ends with other rows"
