"""How many runs tools/check starts at once."""
import itertools
import threading

import pytest

import check_queue


def most_at_once(monkeypatch, spare_of_100, least, most, expected):
    """Each job waits until `expected` of them run, so too few are a broken barrier, and too many show in the result."""
    ticks = itertools.count()
    monkeypatch.setattr(check_queue, "LOOK_SECONDS", 0.001)
    monkeypatch.setattr(check_queue, "processor_ticks", lambda: (spare_of_100 * (n := next(ticks)), 100 * n))
    barrier = threading.Barrier(expected, timeout=30)
    running, counts = [], []

    def job():
        running.append(None)
        barrier.wait()
        counts.append(len(running))
        barrier.wait()
        running.pop()

    check_queue.run([job] * (5 * expected), least, most)
    assert len(counts) == 5 * expected
    return max(counts)


@pytest.mark.parametrize("spare, least, most, expected", [(0, 2, 8, 2), (50, 2, 8, 8), (50, 2, 1, 1)])
def test_more_jobs_start_only_while_there_is_time_to_spare(monkeypatch, spare, least, most, expected):
    assert most_at_once(monkeypatch, spare, least, most, expected) == expected


def test_the_ticks_of_this_machine_can_be_read():
    spare, ticks = check_queue.processor_ticks()
    assert 0 < spare <= ticks
