"""Ends every process that a check has started, however the check itself ends.

    front ──forks──▶ guard ──forks──▶ the check ──▶ builds, tests and their members

The front is the process that the user started, and only waits. The guard is a subreaper, so a process that leaves its
session or loses its parent remains the guard's descendant.

Invariant: the guard exits only when it has no descendants, and the front only after the guard, unless it is killed.

Failure cases
  - The front gets SIGINT, SIGTERM or SIGHUP: it tells the guard, which kills all.
  - The front is killed, alone or with its process group: the guard has a group of its own, and the kernel tells it.
  - The check crashes, or leaves processes behind: the guard kills them.
"""
import contextlib
import ctypes
import os
import signal
import sys
import traceback
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import NoReturn

PR_SET_PDEATHSIG = 1
PR_SET_CHILD_SUBREAPER = 36
STOP_SIGNALS = (signal.SIGINT, signal.SIGTERM, signal.SIGHUP, signal.SIGQUIT)
STOPPED = 128 + signal.SIGTERM


def _children(parent: int) -> list[int]:
    found = []
    for path in Path("/proc").glob("[0-9]*/stat"):
        with contextlib.suppress(OSError):
            if int(path.read_bytes().rpartition(b")")[2].split()[1]) == parent:
                found.append(int(path.parent.name))
    return found


def _describe(parent: int, depth: int) -> Iterator[str]:
    for pid in _children(parent):
        with contextlib.suppress(OSError):
            command = " ".join(Path(f"/proc/{pid}/cmdline").read_text(errors="replace").replace("\0", " ").split())
            variables = Path(f"/proc/{pid}/environ").read_text(errors="replace").split("\0")
            tests = [variable for variable in variables if variable.startswith("PYTEST_CURRENT_TEST=")]
            yield "  " * depth + " ".join([str(pid), *tests, command[:200]])
        yield from _describe(pid, depth + 1)


def describe_processes() -> list[str]:
    """For the check: a line for each process under the guard, with the test that has started it."""
    return list(_describe(os.getppid(), 1))


def _kill_descendants() -> None:
    """The children of a killed child become this process's own."""
    with contextlib.suppress(ChildProcessError):
        while True:
            for pid in _children(os.getpid()):
                with contextlib.suppress(OSError):
                    os.kill(pid, signal.SIGKILL)
            os.wait()


def _exit_status(wait_status: int) -> int:
    code = os.waitstatus_to_exitcode(wait_status)
    return code if code >= 0 else 128 - code


def _run_check(check: Callable[[], int], group: int) -> NoReturn:
    status = 1
    try:
        os.setpgid(0, group)  # so that sudo can ask for a password on the terminal
        for number in STOP_SIGNALS:
            signal.signal(number, lambda *_: None)  # unlike an ignored signal, this is not passed on to the tests
        signal.pthread_sigmask(signal.SIG_SETMASK, [])
        status = check()
    except BaseException:
        traceback.print_exc()
    finally:
        with contextlib.suppress(OSError):
            sys.stdout.flush()
        os._exit(status)


def _await_check(check: int) -> int:
    """Also reaps the orphans of the tests."""
    while signal.sigwait([signal.SIGCHLD, signal.SIGTERM]) == signal.SIGCHLD:
        while (ended := os.waitpid(-1, os.WNOHANG))[0] != 0:
            if ended[0] == check:
                return _exit_status(ended[1])
    return STOPPED


def _guard(check: Callable[[], int], front: int) -> NoReturn:
    group = os.getpgrp()
    os.setpgid(0, 0)
    libc = ctypes.CDLL(None)
    libc.prctl(PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0)
    libc.prctl(PR_SET_PDEATHSIG, signal.SIGTERM, 0, 0, 0)
    if os.getppid() != front:
        os._exit(STOPPED)
    pid = os.fork()
    if pid == 0:
        _run_check(check, group)
    status = _await_check(pid)
    _kill_descendants()
    os._exit(status)


def run(check: Callable[[], int]) -> int:
    """Calls `check` in a child process, and returns its exit status."""
    stop_signals = [number for number in STOP_SIGNALS if signal.getsignal(number) != signal.SIG_IGN]
    signal.signal(signal.SIGCHLD, signal.SIG_DFL)
    signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGCHLD, *STOP_SIGNALS])
    sys.stdout.flush()
    front = os.getpid()
    guard = os.fork()
    if guard == 0:
        _guard(check, front)
    while True:
        if signal.sigwait([signal.SIGCHLD, *stop_signals]) != signal.SIGCHLD:
            os.kill(guard, signal.SIGTERM)
        elif (ended := os.waitpid(guard, os.WNOHANG))[0] != 0:
            return _exit_status(ended[1])
