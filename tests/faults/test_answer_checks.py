"""The checks of answers.py find a read that misses a commit, and an error about a row that was never committed."""
import json

import pytest

import answers
import history


def operation(who, second, what, **result):
    op = history.Op("%s.%g" % (who, second), who + "/0", int(second * 10**9), what)
    op.end, op.outcome, op.result = op.start + 10**9, "ok", result
    return op


def read(second=20, level="default", **result):
    return operation("b#1", second, {"op": "read", "level": level}, **{"n": 5, "bumps": 5, "elements": 5, **result})


def read_in_write(n, provisional):
    op = operation("b#1", 20, {"op": "peek"})
    op.saw.append({"n": n, "provisional": provisional})
    return op


def read_cell(value):
    op = operation("b#1", 20, {"op": "cells_read"})
    op.steps.append(["read", 0, value, False, "by key"])
    return op


def claim(second, key, provisional=False, **result):
    return operation("c#1", second, {"op": "claim", "k": key, "ignores": False}, provisional=provisional, **result)


COMMITS = [operation("a#1", 10, {"op": "cells"}, n=5), operation("a#1", 11, {"op": "bump"}, v=5),
           operation("a#1", 12, {"op": "add"}, rowid=5), operation("a#1", 13, {"op": "write", "k": "r"}),
           operation("a#1", 15, {"op": "write", "k": "r"}), claim(10, "taken")]
FINAL = {"claims": {"taken": "c#1.10"},
         "hist": [(n, "", json.dumps(["cells", ["add", 0, 1]])) for n in range(1, 6)]}


@pytest.mark.parametrize("ops, violations", [
    ([read()], 0),
    ([read(n=4)], 1),
    ([read(bumps=4)], 1),
    ([read(elements=4)], 1),
    ([read(level="local", n=4)], 0),
    ([read(10.5, n=4)], 0),  # that commit had not returned
    ([read(15, n=6), read()], 0),  # nor had this one, although a reader has seen it
    ([read_in_write(4, provisional=False)], 1),
    ([read_in_write(4, provisional=True)], 0),
    ([read_cell(5)], 0),
    ([read_cell(4)], 1),
    ([operation("b#1", 20, {"op": "cas", "k": "r"}, old="a#1.15")], 0),
    ([operation("b#1", 20, {"op": "cas", "k": "r"}, old="a#1.13")], 1),
    ([operation("b#1", 20, {"op": "cas", "k": "r"}, old=None)], 1),
    ([claim(20, "taken", duplicate=True)], 0),
    ([claim(5, "taken", duplicate=True)], 1),
    ([claim(20, "free", duplicate=True)], 1),
    ([claim(20, "free", provisional=True, duplicate=True)], 0),
])
def test_which_answers_are_wrong(ops, violations):
    assert len(answers.Answers().check({op.id: op for op in COMMITS + ops}, FINAL)) == violations
