"""Upper bounds on time. A busy machine can miss any of them, so they fail as deadlines do (tests/README.md)."""
from cluster import Late


def within(seconds: float, limit: float) -> None:
    if seconds >= limit:
        raise Late(f"it took {seconds:.2f} s, and the limit is {limit:g} s")
