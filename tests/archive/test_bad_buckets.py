"""Seeds of bad_buckets.py."""
import pytest

import bad_buckets
import seeds


def check(chosen):
    outcomes = bad_buckets.play(chosen)
    assert bad_buckets.violations(outcomes) == 0 and outcomes["exact"] != 0, outcomes


def test_a_few_runs():
    """They share the archive of one story."""
    step = len(bad_buckets.STORIES)
    check(range(bad_buckets.STORIES.index(bad_buckets.rolled_back), 10 * step, step))


@pytest.mark.soak(reason="It repeats test_a_few_runs with more seeds, for four minutes.")
def test_five_hundred_runs():
    first = seeds.draw()
    check(range(first, first + 500))
