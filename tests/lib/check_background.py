"""Work that only computes, done while the tests wait: the lint, the later builds and the simulations."""
import os
from concurrent.futures import ThreadPoolExecutor


def _lower_priority() -> None:
    os.nice(19)  # on Linux this applies to one thread, and to the processes that it starts


def worker() -> ThreadPoolExecutor:
    """Does one job at a time, with the processor time that the tests leave."""
    return ThreadPoolExecutor(1, initializer=_lower_priority)
