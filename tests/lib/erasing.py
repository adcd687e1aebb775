"""Storing a value, erasing it as SQLite's manual says, and searching for what is left."""
# mypy: allow-untyped-calls
import contextlib
import os
from collections.abc import Callable, Iterable
from pathlib import Path

from cluster import Late, Process, Worker, wait_until

VALUE = "to-be-forgotten"
ERASE = "PRAGMA secure_delete = on; DELETE FROM person; VACUUM; PRAGMA wal_checkpoint(TRUNCATE)"


def store(program: Worker) -> None:
    """The value is in the SQL text too."""
    program.script(f"CREATE TABLE person(name); INSERT INTO person VALUES('{VALUE}')")


def with_value(paths: Iterable[Path]) -> list[str]:
    found = []
    for path in paths:
        with contextlib.suppress(FileNotFoundError):
            if path.is_file() and VALUE.encode() in path.read_bytes():
                found.append(str(path))
    return found


def files_with_value(folder: str) -> list[str]:
    return with_value(Path(top, name) for top, _, names in os.walk(folder) for name in names)


def unnamed_files_with_value(process: Process) -> list[str]:
    return with_value(Path(f"/proc/{process.pid}/fd").iterdir())


def wait_erased(search: Callable[[], list[str]]) -> None:
    try:
        wait_until("the value is erased", lambda: not search(), every=0.2)
    except Late as late:
        raise Late(f"the value is still in {search()}") from late
