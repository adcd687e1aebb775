"""A writer under the view is killed at each of its trapped calls in turn, beside a sibling and an ordinary client."""
import itertools
import os
from concurrent.futures import ThreadPoolExecutor

import pytest

import static_sqlite
from cluster import Worker
from pairs import scaled_pairs

WRITER = os.path.join(os.path.dirname(os.path.abspath(__file__)), "killed_writer.py")
ROWS = 6  # of a page each, which is more than the writer's cache holds
CONTENT = "SELECT value, hex(pad) FROM t UNION ALL SELECT count(*), NULL FROM others"
OUTCOMES = {(0, False), (1, False), (2, False), (2, True), (3, True)}  # the phase, and whether it has committed
SWEEPS = 3  # the number of calls varies between runs, so one sweep can step over the few before the commit

START = """
    import subprocess
    sys.killer = subprocess.Popen([sys.executable, "-B", arg], stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
"""
KILL = """
    import json
    print(json.dumps(arg), file=sys.killer.stdin, flush=True)
    result = json.loads(sys.killer.stdout.readline())
"""


def value_seen_by(client, where):
    values = client.sql("SELECT value FROM t")
    assert values == values[:1] * ROWS, where
    return values[0][0]


def kill_at_each_call(box, age, mode, moment):
    member = box.member(moment).create()
    member.script("CREATE TABLE t(value, pad); CREATE TABLE others(n)")
    member.many("INSERT INTO t VALUES(0, randomblob(3000))", [()] * ROWS)
    sibling = Worker(box, moment + "-sibling", load=False, prefix=static_sqlite.view_of(member.path),
                     python=static_sqlite.python(age))
    sibling.open(member.path)
    assert sibling.one("PRAGMA journal_mode = " + mode) == mode
    sibling.py(START, WRITER)

    value, outcomes, starts = 0, set(), [0]
    for n in itertools.count(1):
        writer = sibling.py(KILL, [member.path, mode, n, n - starts[-1], moment])
        where = "%s call %d (%s), with the progress %s" % (
            moment, n - starts[-1], writer["calls"][-1], writer["progress"])
        phase = len(writer["progress"])
        allowed = [[value], [value], [value, n], [n]][phase]  # opening, writing, committing, closing
        clients = [sibling, member] if n % 2 else [member, sibling]
        seen = [value_seen_by(client, where) for client in clients]
        # A commit that was under way may still arrive, but not after the next one.
        for client in clients:
            client.sql("INSERT INTO others VALUES(?)", n)
            seen.append(value_seen_by(client, where))
        value = seen[-1]
        assert set(seen) <= set(allowed) and max(seen) == seen[-2] == value, where
        assert sibling.sql(CONTENT) == member.sql(CONTENT) and member.one("SELECT count(*) FROM others") == 2 * n, where
        assert [client.sql("PRAGMA integrity_check") for client in clients] == [[("ok",)]] * 2, where
        if writer["killed"]:
            outcomes.add((phase, value == n))
        elif outcomes >= OUTCOMES or len(starts) == SWEEPS:
            break
        else:
            starts.append(n)

    assert outcomes == OUTCOMES, "kills in each phase"
    reports = [i for i, call in enumerate(writer["calls"]) if call == "report"]
    assert {"write", "pwrite64"} & set(writer["calls"][reports[0]:reports[1]]), "the cache spills"


@pytest.mark.parametrize("age, mode", scaled_pairs(static_sqlite.AGES, ["delete", "wal"]))
def test_a_kill_at_each_call(box, age, mode):
    """The three moments run side by side, because each mostly waits for the view to notice a death."""
    with ThreadPoolExecutor(3) as pool:
        list(pool.map(lambda moment: kill_at_each_call(box, age, mode, moment), ["before", "during", "after"]))
