"""Finds a process's descendants, and signals them."""
# mypy: allow-untyped-calls
import contextlib
import glob
import os
import signal
from collections.abc import Iterable

from cluster import Process, wait_until


def is_running(pid: int) -> bool:
    """The main thread can be a zombie while others still have the process's sockets and locks."""
    threads: list[str] = []
    with contextlib.suppress(FileNotFoundError, ProcessLookupError):
        threads = os.listdir("/proc/%d/task" % pid)
    for thread in threads:
        path = f"/proc/{pid}/task/{thread}/stat"
        with contextlib.suppress(FileNotFoundError, ProcessLookupError), open(path) as file:
            if file.read().rpartition(") ")[2][:1] not in "ZX":
                return True
    return False


def children(pid: int) -> list[int]:
    found: list[int] = []
    for path in glob.glob("/proc/%d/task/*/children" % pid):
        with contextlib.suppress(FileNotFoundError, ProcessLookupError), open(path) as file:  # the thread has ended
            found += map(int, file.read().split())
    return found


def tree(pid: int) -> list[int]:
    """The process and its descendants, from the top."""
    return [pid] + [each for child in children(pid) for each in tree(child)]


def signal_all(pids: Iterable[int], number: int = signal.SIGKILL) -> None:
    for pid in pids:
        with contextlib.suppress(ProcessLookupError):
            os.kill(pid, number)


def kill_tree(*processes: Process) -> None:
    """Kills these and their descendants at one instant, as a machine's failure does."""
    stopped: set[int] = set()
    # A process that still runs can start another, or see another die. So all are stopped before any is killed.
    while found := {pid for process in processes if process.alive() for pid in tree(process.pid)} - stopped:
        signal_all(found, signal.SIGSTOP)
        stopped |= found
    signal_all(stopped)
    for process in processes:
        process.p.wait()
    wait_until("its processes have gone", lambda: not any(map(is_running, stopped)))
