"""Random programs see on a member what they would see on a plain file, and the member keeps what they have committed.
program_run.py describes the model."""
import pytest

import program_run
import seeds
from cluster import scaled
from program_calls import OVERTAKEN_EVERY

QUICK, SOAK = 1200, 3000  # sequences in each way. CI runs a quarter of QUICK.

# A seed of failed_seeds.txt repeats a whole soak for one sequence, whose fault has a test of its own in the first tier.
# A soak can take half an hour on a disk. Each call has a deadline of its own.
pytestmark = [] if seeds.draw() == 1 else [pytest.mark.second, pytest.mark.timeout(3600)]


@pytest.mark.parametrize("way", program_run.WAYS)
def test_random_programs(way):
    count = scaled(QUICK, OVERTAKEN_EVERY) if seeds.draw() == 1 else SOAK
    first = (seeds.draw() - 1) * SOAK + 1
    with program_run.Model(way) as model:
        for report in model.failures(range(first, first + count)):
            pytest.fail(report, pytrace=False)

    # Refusals are no violation, so a dust that refused too much would pass without these.
    assert model.counts["refused"] < model.counts["calls"] / 8
    assert model.counts["COMMITs"] > count / 2
    assert model.counts["moves"] > 0 or way != "auto"
