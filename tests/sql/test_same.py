"""The same calls on a member and on plain SQLite: a few seeds of same.py, which tries more by hand."""
import pytest

import same
import seeds
from cluster import scaled

pytestmark = pytest.mark.short


@pytest.mark.parametrize("processes, seed",
                         [(1, 12), (2, 1), (3, 2), (1, 14), (1, 16), (1, 18), (2, 0)][:scaled(7, 3)])
def test_same(box, processes, seed):
    same.Run(box, seeds.draw(seed), processes, restarts=2 if processes > 1 else 0).run(300)
