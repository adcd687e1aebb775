"""Fifty seeds of worst_days.py."""
import subprocess

import pytest

import seeds
import worst_days
from backups import clock
from cluster import PYTHON, SLOW

pytestmark = pytest.mark.second


def run_ten(first):
    clock("+0")  # skips the test without libfaketime
    first = seeds.draw(first)
    done = subprocess.run([PYTHON, "-B", worst_days.__file__, str(first), str(first + 9)], capture_output=True,
                          text=True, timeout=600 * SLOW)
    assert done.stdout == "10 sequences, 0 violations\n", done.stdout + done.stderr


@pytest.mark.long
def test_ten_sequences():
    run_ten(1)


@pytest.mark.soak(reason="It repeats test_ten_sequences with more seeds, for three minutes of processor time.")
@pytest.mark.parametrize("first", range(11, 51, 10))
def test_forty_more_sequences(first):
    run_ten(first)
