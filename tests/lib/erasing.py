"""Storing a value, erasing it as SQLite's manual says, and searching for what is left."""
import contextlib
import os
from pathlib import Path

from cluster import Late, wait_until

VALUE = "to-be-forgotten"
ERASE = "PRAGMA secure_delete = on; DELETE FROM person; VACUUM; PRAGMA wal_checkpoint(TRUNCATE)"


def store(program, conn="main"):
    """The value is in the SQL text too."""
    program.script(f"CREATE TABLE person(name); INSERT INTO person VALUES('{VALUE}')", conn=conn)


def with_value(paths):
    found = []
    for path in paths:
        with contextlib.suppress(FileNotFoundError):
            if path.is_file() and VALUE.encode() in path.read_bytes():
                found.append(str(path))
    return found


def files_with_value(folder):
    return with_value(Path(top, name) for top, _, names in os.walk(folder) for name in names)


def unnamed_files_with_value(process):
    return with_value(Path(f"/proc/{process.pid}/fd").iterdir())


def wait_erased(search):
    try:
        wait_until("the value is erased", lambda: not search(), every=0.2)
    except Late as late:
        raise Late(f"the value is still in {search()}") from late
