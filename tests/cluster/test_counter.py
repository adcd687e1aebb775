"""One counter, raised by several members at once in real transactions: the sum is exact, nobody is turned away, and
nobody is starved. With and without the statement hook."""
import time

import pytest

from cluster import scaled


@pytest.mark.short("3-hook")
@pytest.mark.sanitize
@pytest.mark.parametrize("hook", ["hook", "no hook"])
@pytest.mark.parametrize("n", [2, 3])
def test_counter(box, n, hook):
    members = box.cluster(n, trace=hook == "no hook")
    times = 1000  # not scaled: a fast machine does a few hundred in one turn with the write lease
    members[0].sql("CREATE TABLE counter(v INTEGER)")
    members[0].sql("INSERT INTO counter VALUES(0)")
    box.settle(*members)
    t = time.monotonic()
    took = {}
    calls = {m: m.start("counter", n=times) for m in members}
    for m, f in calls.items():
        f.add_done_callback(lambda f, name=m.name: took.setdefault(name, time.monotonic() - t))
    results = {m.name: m.get(f, 300) for m, f in calls.items()}
    assert all(r["errors"] == [] for r in results.values()), {k: r["errors"][:3] for k, r in results.items()}
    box.settle(*members)
    for m in members:
        assert m.one("SELECT v FROM counter") == n * times
    box.same_files(*members)
    print("increments a second: %.0f; took: %s; worst: %s" % (
        n * times / max(took.values()), took, {k: round(r["worst"], 2) for k, r in results.items()}))
    # Each its share: whoever is done first has not been given everything before the others.
    assert min(took.values()) > 0.3 * max(took.values()), took


def test_deferred_transactions_may_be_stale_but_never_wrong(box):
    """BEGIN, read, write: who loses the race is told so, rolls back and tries again; the sum is exact."""
    members = box.cluster(3)
    times = scaled(100, 10)
    members[0].sql("CREATE TABLE counter(v INTEGER)")
    members[0].sql("INSERT INTO counter VALUES(0)")
    box.settle(*members)
    code = """
        stale = other = n = 0
        while n < arg:
            try:
                conn.execute('BEGIN')
                v = conn.execute('SELECT v FROM counter').fetchone()[0]
                conn.execute('UPDATE counter SET v = ?', (v + 1,))
                conn.execute('COMMIT')
                n += 1
            except sqlite3.OperationalError as e:
                if e.sqlite_errorname == 'SQLITE_BUSY_SNAPSHOT':
                    stale += 1
                else:
                    other += 1
                    last = str(e) + e.sqlite_errorname
                    if other > 50:
                        break
                if conn.in_transaction:
                    conn.execute('ROLLBACK')
        result = [n, stale, other, last if other else '']
        """
    calls = [m.start("py", code="\n".join(line[8:] for line in code.split("\n")), arg=times) for m in members]
    results = [m.get(f, 120) for m, f in zip(members, calls)]
    assert all(r[0] == times and r[2] == 0 for r in results), results
    box.same_files(*members)
    assert members[1].one("SELECT v FROM counter") == 3 * times


def test_many_connections_of_one_member(box):
    """Threads with connections of their own, in all members."""
    members = box.cluster(3)
    members[0].sql("CREATE TABLE counter(v INTEGER)")
    members[0].sql("INSERT INTO counter VALUES(0)")
    box.settle(*members)
    calls = []
    for m in members:
        for i in range(4):
            m.again(conn="c%d" % i)
            calls.append((m, m.start("counter", conn="c%d" % i, n=scaled(50, 5))))
    for m, f in calls:
        r = m.get(f, 120)
        assert r["errors"] == []
    box.same_files(*members)
    assert members[2].one("SELECT v FROM counter") == 12 * scaled(50, 5)
