"""The `dust` command, which is also `python -m sqlite_dust`."""
import os
import signal
import sqlite3
import sys

from ._files import COMMAND
from ._system import runnable


def main() -> None:
    try:
        command = runnable(COMMAND)
    except sqlite3.NotSupportedError as error:
        sys.exit(str(error))
    # Python ignores these signals, and the command and the programs of `dust run` would inherit that.
    signal.signal(signal.SIGPIPE, signal.SIG_DFL)
    signal.signal(signal.SIGXFSZ, signal.SIG_DFL)
    try:
        os.execv(command, ["dust", *sys.argv[1:]])
    except OSError as error:
        sys.exit(f"dust: cannot run {COMMAND}: {error.strerror}. Install sqlite-dust again")


if __name__ == "__main__":
    main()
