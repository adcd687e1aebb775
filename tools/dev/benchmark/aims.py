"""What dust is meant to reach, held against what bench.py has found. An aim of which a figure was not measured is left out."""
import operator

PLAIN, DUST = "plain WAL FULL", "dust 3"
MEMBERS = 3
HOLDS = {">=": operator.ge, "<=": operator.le}


def of_cells(cells):
    """(what, a function that gives the figure, relation, bound) each. The function is called before the next is asked for."""
    def ratio(cell, other=PLAIN, system=DUST):
        return lambda: cells[cell][system]["rate"] / cells[cell][other]["rate"]

    def between(cell, base, figure="rate"):
        return lambda: cells[cell][DUST][figure] / cells[base][DUST][figure]

    one, many = "insert, 1 writer", "insert, 64 writers"
    yield one + ", one member / plain", ratio(one, system="dust 1"), ">=", 0.8
    for cell, least in ((one, 0.4), ("insert, 8 writers", 1.2), (many, 2), ("insert, 256 writers", 3)):
        yield cell + " / plain", ratio(cell), ">=", least
        for other in ("etcd 3", "dqlite 3"):
            yield cell + " / " + other, ratio(cell, other), ">=", 1
    yield many + ", slowest / median commit time", lambda: cells[many][DUST]["max"] / cells[many][DUST]["p50"], "<=", 20
    yield many + ", fewest / most commits per writer", lambda: cells[many][DUST]["least"] / cells[many][DUST]["most"], ">=", 0.5
    yield many + ", flushes per commit, all members", lambda: cells[many][DUST]["disk_flushes"], "<=", 0.1
    for cell, most in ((one, 4.2), (many, 0.5)):
        yield cell + ", kB written per commit and member", lambda: cells[cell][DUST]["disk_bytes"] / MEMBERS / 1e3, "<=", most
    for cell in ("insert, 64 on a follower", "insert, 64 on all members"):
        yield cell + " / on the leader", between(cell, "insert, 64 on the leader"), ">=", 0.7
    for cell in cells:
        if cell.startswith(("point read", "scan")) and not cell.endswith("8 writers"):  # plain's eight write no more than one
            yield cell + " / plain", ratio(cell), ">=", 1
        if cell.endswith("one writer"):
            yield cell + ", 99th percentile / idle", between(cell, cell.replace("one writer", "idle"), "p99"), "<=", 2
        if cell.startswith("linearizable"):
            yield cell + " / etcd 3", ratio(cell, "etcd 3"), ">=", 2


def of_singles(found):
    yield "longest pause minus the longest flush, ms", lambda: (found["long"]["gap"] - found["long"]["flush_us"]) / 1e3, "<=", 50
    yield "longest pause when the leader is killed, s", lambda: max(found["death"]["gaps_s"]), "<=", 1.5
    yield "one follower down, leader's resident MB", lambda: found["absent"]["resident"] / 1e6, "<=", 200
    yield "large database, resident MB", lambda: max(m["VmHWM"] for m in found["memory"]["memory"]) / 1e6, "<=", 200
    yield "large database, MB in the data directory", lambda: max(found["memory"]["folders"]) / 1e6, "<=", 1000


def show(result, say):
    for aims in (of_cells({r["name"]: r["systems"] for r in result if "systems" in r}), of_singles({r["group"]: r for r in result})):
        for what, figure, relation, bound in aims:
            try:
                value = figure()
            except (KeyError, ZeroDivisionError):
                continue
            say("aim: %-72s %8.2f %s %-5g %s" % (what, value, relation, bound, "reached" if HOLDS[relation](value, bound) else "MISSED"))
