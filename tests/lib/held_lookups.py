"""Stops a thread of another process just before it looks a file up, so that a test can decide a race."""
# mypy: allow-untyped-calls, no-warn-return-any
import contextlib
import ctypes
import os
import socket
import sys
import uuid
from collections.abc import Iterator

import psutil

from cluster import LIB, wait_until

SLOW_LOOKUPS = os.path.join(os.path.dirname(LIB), "tests", "libslow_lookups.so")
PTRACE_DETACH, PTRACE_SEIZE, PTRACE_INTERRUPT = 17, 0x4206, 0x4207
WAIT_FOR_THREADS = 0x40000000  # __WALL


class HeldLookups:
    """Within `with`, a process that has `env` waits before each call that matches, such as "stat */app.db"."""

    def __init__(self, pattern: str) -> None:
        self.name = "dust-test-" + uuid.uuid4().hex
        self.env = {"LD_PRELOAD": f"{os.environ.get('DUST_PRELOAD', '')} {SLOW_LOOKUPS}".strip(),
                    "HELD_LOOKUPS": pattern, "HELD_LOOKUPS_SOCKET": self.name}

    def __enter__(self) -> "HeldLookups":
        self.listener = socket.socket(socket.AF_UNIX)
        self.listener.bind("\0" + self.name)
        self.listener.listen()
        self.listener.setblocking(False)
        return self

    def __exit__(self, *_: object) -> None:
        """Lets all calls go on, except those that were taken."""
        self.listener.close()

    def poll(self) -> socket.socket | None:
        """Takes a call that is waiting. It goes on when the result is closed."""
        try:
            return self.listener.accept()[0]
        except BlockingIOError:
            return None

    def take(self) -> socket.socket:
        return wait_until("a call is held", self.poll)


def thread_of(call: socket.socket) -> int:
    """The id of the thread that waits. It can be asked for once."""
    return int.from_bytes(call.recv(4), sys.byteorder)


@contextlib.contextmanager
def descheduled(thread: int) -> Iterator[None]:
    """Keeps one thread of a child process from running, from the moment it sleeps. The other threads go on."""
    def ptrace(request: int) -> None:
        if ctypes.CDLL(None, use_errno=True).ptrace(request, thread, None, None) < 0:
            raise OSError(ctypes.get_errno(), "ptrace")

    wait_until("the thread sleeps", lambda: psutil.Process(thread).status() == psutil.STATUS_SLEEPING)
    ptrace(PTRACE_SEIZE)
    ptrace(PTRACE_INTERRUPT)
    os.waitpid(thread, WAIT_FOR_THREADS)
    try:
        yield
    finally:
        ptrace(PTRACE_DETACH)
