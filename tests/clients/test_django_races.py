"""After a constraint error, Django's get_or_create expects to find the row, as it does in a plain file."""
import json
from pathlib import Path

import pytest

from cluster import DUST, PYTHON, Process, scaled

PROGRAM = str(Path(__file__).with_name("racing_django.py"))


def race(programs, name):
    """Returns how many threads have created the row, and the errors."""
    for program in programs:
        print(name, file=program.p.stdin, flush=True)
    answers = [json.loads(program.p.stdout.readline() or pytest.fail("".join(program.stderr))) for program in programs]
    return sum(created for created, _ in answers), [error for _, errors in answers for error in errors]


@pytest.mark.parametrize("n_racing, n_threads", [(1, 4), (3, 2)], ids=["one member", "three members"])
def test_get_or_create(box, n_racing, n_threads):
    members = box.cluster(3)[-n_racing:]
    programs = [Process(box, [DUST, "run", "--", PYTHON, PROGRAM, m.path, str(n_threads)]) for m in members]
    assert race(programs[:1], "migrate") == (1, [])
    results = [race(programs, i) for i in range(scaled(1000))]
    assert [result for result in results if result != (1, [])] == []
    assert members[0].one("SELECT count(*) FROM race_tag") == len(results) + 1
