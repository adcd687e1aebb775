"""Work that only computes, done while the tests wait: the lint, the later builds and the simulations."""
import contextlib
import os
from concurrent.futures import ThreadPoolExecutor


def _lower_priority() -> None:
    os.nice(19)  # on Linux this applies to one thread, and to the processes that it starts


def lower_session(pid: int) -> None:
    """A kernel that shares the processors among sessions looks at a process's own priority only within its session."""
    with contextlib.suppress(OSError), open(f"/proc/{pid}/autogroup", "w") as file:
        file.write("19")


def worker() -> ThreadPoolExecutor:
    """Does one job at a time, with the processor time that the tests leave."""
    return ThreadPoolExecutor(1, initializer=_lower_priority)
