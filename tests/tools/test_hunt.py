"""tests/faults/hunt.py counts a bug as found only by a violation, on a seed that passes without the bug."""
import argparse
import importlib.util
import re
import subprocess
from pathlib import Path

import pytest

from cluster import ROOT

spec = importlib.util.spec_from_file_location("hunt", Path(ROOT, "tests/faults/hunt.py"))
hunt = importlib.util.module_from_spec(spec)
spec.loader.exec_module(hunt)

VIOLATES = "echo 'VIOLATION lost: a row'; exit 1"


@pytest.mark.parametrize("with_bug, without, is_found", [
    (VIOLATES, "true", True),
    (VIOLATES, VIOLATES, False),
    (VIOLATES, "exit 1", False),
    ("true", "true", False),
    ("echo 'STALL with seed 1'; exit 1", "true", False),
    ("echo 'VIOLATION the run did not come to its end: Late'; exit 1", "true", False),
    ("kill -SEGV $$", "true", False),
])
def test_what_counts_as_found(with_bug, without, is_found):
    scripts = {"faulty": with_bug, "correct": without}
    finder = hunt.HARNESS._replace(command=lambda build, *_: ["sh", "-c", scripts[build.name]])
    args = argparse.Namespace(limit=0, seed=7, jobs=1, bug="ack")
    found = hunt.hunt(finder, Path("faulty"), Path("correct"), args)
    assert found == ((7, "VIOLATION lost: a row") if is_found else None)


@pytest.mark.parametrize("totals, is_found", [("1 break a promise, 0 get stuck", True),
                                              ("0 break a promise, 1 get stuck", False)])
def test_a_simulation_that_is_stuck_has_found_nothing(totals, is_found):
    output = f"seed 3: a reason\n    again: node_sim\n# more\n3 seeds, 3 members: {totals}, 0 crash\n"
    assert bool(re.search(hunt.simulation().violation, output, re.M)) == is_found


def test_each_bug_is_in_the_source_and_has_a_test():
    source = subprocess.run(["grep", "-rhoE", r"\bBUG[(_][A-Z]+", "--include=*.c", "vfs", "raft", "ext", "tools"],
                            cwd=ROOT, capture_output=True, text=True).stdout
    assert sorted(hunt.BUGS) == sorted(hunt.FINDERS) == sorted(set(re.findall(r"bug.(\w+)", source.lower())))
