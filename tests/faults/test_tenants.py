"""The check of tenants.py finds each kind of wrong history."""
import pytest

import history
import tenants


def operation(id_, start, kind, name, outcome="ok", result=None):
    op = history.Op(id_, "a#1/0", start, {"op": kind, "name": name})
    op.end, op.outcome, op.result = start + 1, outcome, result or {}
    return op


def visit(id_, start, name, database, n, owners=()):
    op = operation(id_, start, "visit", name, result={"id": database, "n": n})
    op.saw = [{"id": database, "owners": list(owners)}]
    return op


FIRST = visit("v1", 0, "x", 5, 1)
DROP = operation("d", 10, "drop", "x")
NO_DROP = operation("d", 10, "drop", "x", "fail", {"text": tenants.NO_SUCH_NAME + " x"})
ROW = (1, "v1", "x", 5)


def violations(ops, final, aside=()):
    found = []
    tenants.check(ops, final, list(aside), found.append)
    return "; ".join(found)


def test_a_name_that_is_created_again_passes():
    ops = [FIRST, DROP, visit("v2", 20, "x", 9, 1)]
    assert violations(ops, {("x", 9): [(1, "v2", "x", 9)]}, [("x", 5, [ROW])]) == ""


@pytest.mark.parametrize("ops, final, expected", [
    ([FIRST], {("x", 5): []}, "is not there"),
    ([FIRST, NO_DROP], {}, "nobody has dropped it"),
    ([FIRST, DROP], {("x", 5): [ROW]}, "has outlived"),
    ([FIRST, DROP, visit("v2", 20, "x", 5, 2)], {}, "has outlived"),
    ([FIRST, visit("v2", 5, "x", 5, 1), DROP], {}, "got the rows 1 and 1"),
    ([FIRST, visit("v2", 5, "y", 5, 2), DROP], {}, "both have the id"),
    ([FIRST, DROP, visit("v2", 20, "x", 9, 2, [["x", 5]])], {}, "found rows of"),
    ([FIRST], {("x", 5): [ROW], ("y", 7): [ROW]}, "wrote elsewhere"),
])
def test_a_wrong_history_is_found(ops, final, expected):
    assert expected in violations(ops, final)
