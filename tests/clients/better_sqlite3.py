"""Installs the driver better-sqlite3, once for each build folder. Its package contains the compiled module."""
from pathlib import Path

from npm import cached, install

VERSION = "13.3.0"


def node_modules() -> Path:
    return cached(f"better-sqlite3-{VERSION}", lambda folder: install(folder, f"better-sqlite3@{VERSION}"))
