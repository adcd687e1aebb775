"""Runs as many jobs at once as the processors have time for.

Most tests wait far more than they work, some only compute, and members that get no processor lose their leadership.
So no fixed number suits them: a job beyond the first few starts only after a second in which the processors had time
to spare.
"""
import threading
from collections.abc import Callable, Iterable

LOOK_SECONDS = 1.0
SPARE_SHARE = 0.2  # of the processors' time


def processor_ticks() -> tuple[int, int]:
    """Spare ticks and all ticks since the machine started. Work at a low priority counts as spare."""
    with open("/proc/stat") as f:
        ticks = [int(n) for n in f.readline().split()[1:9]]
    _user, low_priority, _system, idle, waiting_for_disk = ticks[:5]
    return low_priority + idle + waiting_for_disk, sum(ticks)


def run(jobs: Iterable[Callable[[], None]], least: int, most: int) -> None:
    """Starts the jobs in their order, `least` to `most` at a time, and returns when all have ended."""
    changed = threading.Condition()
    running = 0

    def work(job: Callable[[], None]) -> None:
        nonlocal running
        try:
            job()
        finally:
            with changed:
                running -= 1
                changed.notify()

    def await_room() -> None:
        while True:
            spare_before, all_before = processor_ticks()
            if changed.wait_for(lambda: running < min(least, most), LOOK_SECONDS):
                return
            spare, ticks = processor_ticks()
            if running < most and spare - spare_before >= SPARE_SHARE * (ticks - all_before):
                return

    for job in jobs:
        with changed:
            await_room()
            running += 1
        threading.Thread(target=work, args=(job,)).start()
    with changed:
        changed.wait_for(lambda: running == 0)
