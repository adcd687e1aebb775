"""The files that the package ships beside its Python code."""
from pathlib import Path

from ._system import glibc, runnable

FOLDER = Path(__file__).resolve().parent
COMMAND = FOLDER / "bin" / "dust"


def loadable_path() -> str:
    """Returns the absolute path of libdust.so, for drivers and programs that load extensions themselves.

    Raises sqlite3.NotSupportedError if dust cannot run on this system.
    """
    return runnable(FOLDER / ("lib" if glibc() else "musl") / "libdust.so")


def version() -> str:
    return (FOLDER / "VERSION").read_text().strip()
