"""Decides whether dust can run on this system, and says why not."""
from __future__ import annotations

import os
import platform
import sqlite3
import sys
from pathlib import Path

OPTION = "plain_off_linux"
SYSTEMS = {"darwin": "macOS", "win32": "Windows"}
INSTALL = ("Install it on this machine with `pip install --force-reinstall --no-index --find-links DIST sqlite-dust`, "
           "where DIST has all the wheels, and name no wheel's file in requirements or lock files. If no wheel fits, "
           "`pip install -v` from a git URL builds the binaries (docs/install.md)")


def is_off_linux() -> bool:
    return not sys.platform.startswith("linux")


def is_plain(plain_off_linux: object) -> bool:
    """Whether the caller's option leaves dust out. On Linux it never does, so it cannot hide a wrong installation."""
    if plain_off_linux is not None and not isinstance(plain_off_linux, bool):
        raise TypeError(f"{OPTION} is {plain_off_linux!r}: use True or False")
    return plain_off_linux is True and is_off_linux()


def glibc() -> str | None:
    """Such as "glibc 2.36"."""
    try:
        return os.confstr("CS_GNU_LIBC_VERSION")
    except (AttributeError, OSError, ValueError):
        return None


def _processor_of(path: Path) -> bytes:
    """The field e_machine of an ELF file."""
    with path.open("rb") as file:
        return file.read(20)[18:]


def _is_for_another_processor(path: Path) -> bool:
    try:
        return _processor_of(path) != _processor_of(Path(os.readlink("/proc/self/exe")))
    except OSError:
        return False  # the dynamic linker has the last word


def _obstacle(binary: Path) -> str | None:
    if is_off_linux():
        return (f"it needs Linux, and this is {SYSTEMS.get(sys.platform, sys.platform)}. Use a Linux container or "
                f"virtual machine. Or develop on plain SQLite, without replication: pass {OPTION}=True to connect() or "
                "load(), or put it into Django's OPTIONS")
    if glibc() is None and binary.name == "dust":
        return ("the command of sqlite-dust needs glibc, and this Linux has musl, as Alpine does. "
                "Use the static dust command (docs/install.md)")
    if glibc() is None and not binary.parent.exists():
        return ("this Linux has musl, as Alpine does, and this copy of sqlite-dust has no extension for that. On "
                "x86_64, install the musllinux wheel that `./tools/package musl` makes. Otherwise run the program "
                "under the static dust command, with the standard sqlite3 module (docs/install.md)")
    if not binary.parent.exists():
        return (f"this copy of sqlite-dust has no binaries. It was chosen for another system, or no wheel fits "
                f"{platform.machine()} with {glibc()}. {INSTALL}")
    if not binary.exists():
        return f"{binary} is missing. {INSTALL}"
    if _is_for_another_processor(binary):
        return f"this copy of sqlite-dust is for another processor than {platform.machine()}. {INSTALL}"
    return None


def runnable(binary: Path) -> str:
    """Returns the path of one of the package's binaries, or raises if it cannot run here."""
    obstacle = _obstacle(binary)
    if obstacle is not None:
        raise sqlite3.NotSupportedError(f"dust cannot run here: {obstacle}")
    return str(binary)
