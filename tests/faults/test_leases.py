"""The check of leases.py finds a read that misses a commit, and exempts only what a lease does not promise."""
import time

import pytest

import history
import leases


def operation(who, second, what, **result):
    op = history.Op("%s.%g" % (who, second), who + "/0", int(second * 10**9), what)
    op.end, op.outcome, op.result = op.start + 10**9, "ok", result
    return op


def read(second=20, lease=leases.HOST, **result):
    what = {"op": "read", "sqlite": "old"} if lease == leases.VIEW else {"op": "read"}
    return operation("b#1", second, what, **{"lease": lease, "n": 5, "bumps": 5, "elements": 5, **result})


COMMITS = [operation("a#1", 10, {"op": "bank"}, n=5), operation("a#1", 11, {"op": "bump"}, v=5),
           operation("a#1", 12, {"op": "add"}, rowid=5)]


@pytest.mark.parametrize("reads, connections, violations", [
    ([read()], [], 0),
    ([read(n=4)], [], 1),
    ([read(bumps=4)], [], 1),
    ([read(elements=4, lease=leases.CLIENT)], [], 1),
    ([read(n=4, lease=None)], [], 0),
    ([read(10.5, n=4)], [], 0),  # that commit had not returned
    ([read(15, n=6), read()], [], 0),  # nor had this one, although a reader has seen it
    ([read(n=4)], ["19700 b\n"], 0),
    ([read(n=4)], ["19000 b\n", "19700 c\n", "22000 b\n"], 1),
    ([read(19.5, leases.VIEW), read(20, leases.VIEW, n=4)], [], 1),
    ([read(19.5, leases.VIEW), read(20, leases.VIEW, n=4, may_be_held_back=True)], [], 0),
    ([read(18, leases.VIEW), read(20, leases.VIEW, n=4, may_be_held_back=True)], [], 1),
])
def test_which_reads_must_see_a_commit(reads, connections, violations):
    checker = leases.Leases()
    checker.add_connections(connections)
    assert len(checker.check(COMMITS + reads)) == violations


def test_a_member_is_exempt_until_its_removal_ends():
    checker, ops = leases.Leases(), [*COMMITS, read(time.monotonic() + 10**6, n=4)]
    checker.begin_removal("b")
    assert not checker.check(ops)
    checker.end_removal("b")
    assert checker.check(ops)
