"""What the default settings promise about a connection's answers. No fault excuses a violation.

    current     a default read sees every commit that had returned before it began, on any member
    duplicate   a constraint error, or an INSERT OR IGNORE that did nothing, names a row of the final history, whose
                transaction had begun by then
"""
import bisect
import collections
import itertools
import math

import cells
import history

WAYS = HOST, CLIENT, SQL, BACKUP, WAL, WAL_BESIDE, JOURNAL, JOURNAL_BESIDE = [
    "in a host process", "in a client process", "by dust sql", "by dust backup",
    "through the view in WAL mode", "through the view in WAL mode, beside another",
    "through the view with a rollback journal", "through the view with a rollback journal, beside another"]
DUPLICATES = ["constraint errors", "ignored inserts"]


class Highest:
    """The highest value before a given time, of pairs of a time and a value."""

    def __init__(self, pairs):
        pairs = sorted(pairs)
        self.times = [at for at, _ in pairs]
        self.values = [0, *itertools.accumulate((value for _, value in pairs), max)]

    def before(self, at):
        return self.values[bisect.bisect_left(self.times, at)]


def returned(ops):
    """How far the commits that have returned had brought each of the numbers that a read reports."""
    def highest(kinds, field):
        return Highest((op.end, op.result[field]) for op in ops if op.outcome == "ok" and op.what["op"] in kinds)

    return {"n": highest(history.PLACED, "n"), "bumps": highest(["bump"], "v"), "elements": highest(["add"], "rowid")}


def beside_another(ops):
    """The ids of the operations through the view that began during another one of their process."""
    found, last_end = set(), {}
    for op in sorted((op for op in ops if "sqlite" in op.what), key=lambda op: op.start):
        if op.start <= last_end.get(op.who, 0):
            found.add(op.id)
        last_end[op.who] = max(last_end.get(op.who, 0), op.end or math.inf)
    return found


def way_of(op, is_beside):
    if "command" in op.what:
        return SQL if op.what["command"] == "sql" else BACKUP
    if "sqlite" not in op.what:
        return CLIENT if op.who.endswith("c") else HOST
    if op.what["journal_mode"] == "wal":
        return WAL_BESIDE if is_beside else WAL
    return JOURNAL_BESIDE if is_beside else JOURNAL


def is_duplicate(op):
    return op.what["op"] == "claim" and op.result.get("duplicate") and not op.result["provisional"]


class Answers:
    def __init__(self):
        self.since = 0  # in a mixed cluster, the time at which the last older member had gone
        self.counts = dict.fromkeys([*WAYS, *DUPLICATES], 0)

    def check(self, ops, final):
        """Returns the violations among the operations on one database, and counts what it has checked."""
        return [*("current: " + text for text in self.old_reads(ops, final)),
                *("duplicate: " + text for text in self.false_duplicates(ops, final))]

    def old_reads(self, ops, final):
        commits, beside = returned(ops.values()), beside_another(ops.values())
        timeline = cells.Timeline(final["hist"])
        writes = collections.defaultdict(list)
        for op in ops.values():
            if op.outcome == "ok" and (op.what["op"] == "write" or op.result.get("done")):
                writes[op.what["k"]].append(op)
        for op in ops.values():
            if op.what.get("level", "default") != "default" or op.start < self.since:
                continue
            way = way_of(op, op.id in beside)
            seen = [saw for saw in op.saw if not saw["provisional"]]
            if op.what["op"] == "read" and op.outcome == "ok":
                seen.append(op.result)
            for saw, name in itertools.product(seen, commits):
                if saw.get(name, math.inf) < commits[name].before(op.start):
                    yield "%s (%s) saw %s = %d, but the commit of %d had returned before it began" % (
                        op.id, way, name, saw[name], commits[name].before(op.start))
            facts = [fact for fact in cells.facts_of(op.steps) if not fact.provisional]
            if timeline.misfit(facts, least=commits["n"].before(op.start)) and not timeline.misfit(facts):
                yield "%s (%s) read cells from before a commit that had returned: %s" % (op.id, way, op.steps)
            if "old" in op.result:
                written = (ops[op.result["old"]].end or math.inf) if op.result["old"] else 0
                is_certain = not op.result["old"] or ops[op.result["old"]].outcome == "ok"
                if is_certain and any(written < w.start and w.end < op.start for w in writes[op.what["k"]]):
                    yield "%s (%s) read a register that had been overwritten" % (op.id, way)
            self.counts[way] += bool(seen or facts or "old" in op.result)

    def false_duplicates(self, ops, final):
        for op in (op for op in ops.values() if is_duplicate(op) and op.start >= self.since):
            owner = ops.get(final["claims"].get(op.what["k"]))
            self.counts[DUPLICATES[op.what["ignores"]]] += 1
            if owner is None or owner is op or owner.start > op.end:
                yield "%s was told that %s exists, but its row is %s" % (
                    op.id, op.what["k"], "from the later " + owner.id if owner else "missing")
