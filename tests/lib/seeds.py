"""The seeds of the random tests. They are fixed unless DUST_SEED is set, as the soak tier does."""
import os

was_drawn = False  # by the present test. If it fails in the soak tier, its seed is added to tests/failed_seeds.txt.


def draw(fixed: int = 1) -> int:
    """The seed to use in place of this fixed one."""
    global was_drawn
    was_drawn = True
    return fixed + int(os.environ.get("DUST_SEED") or 1) - 1
