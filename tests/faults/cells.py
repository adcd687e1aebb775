"""The workload `cells`: random reads and writes of values that lie on different pages, and the check of what was read.

The other workloads begin by reading the last row of `hist`, which every transaction changes, so they wait for every
uncommitted version. These transactions read other pages, and write to `hist` last or not at all.

A value is in a slot: a row of `cell` (one row to a page), the row of `copy`, user_version on page 1, or the text of a
view. Writes use large random numbers, so a value shows which transactions it came from. Each step is recorded as
[action, slot, value, provisional, kind], and the rules are:

    the reads that are not provisional fit one state of the final history, whatever became of their transaction;
    if the transaction is in `hist`, all of its reads fit the state before it;
    if it only read and its COMMIT succeeded, all of its reads fit one state of the final history.

RETURNING rows are provisional, and so are the reads in a write transaction with speculative_reads.
"""
import collections
import json
import sqlite3

HAS_RETURNING = sqlite3.sqlite_version_info >= (3, 35)
CELLS = 8
COPY, USER_VERSION, VIEW = CELLS, CELLS + 1, CELLS + 2
SLOTS = CELLS + 3
VIEW_SQL = "CREATE VIEW label AS SELECT %%d AS v FROM cell WHERE k = %d" % (CELLS - 1)

SCHEMA = """
CREATE TABLE cell(k INTEGER PRIMARY KEY, pad BLOB, v INT NOT NULL);
CREATE TABLE copy(k INTEGER PRIMARY KEY, v INT NOT NULL);
INSERT INTO copy VALUES(0, 0);
INSERT INTO cell VALUES %s;
%s;
""" % (", ".join("(%d, zeroblob(2500), 0)" % k for k in range(CELLS)), VIEW_SQL % 0)

# The SQL that reads each slot, and the name of that kind of read.
QUERIES = [("SELECT v FROM cell WHERE k = %d" % k, "by key") for k in range(CELLS)] + [
    ("SELECT v FROM copy", "copy"), ("PRAGMA user_version", "page 1"), ("SELECT v FROM label", "schema")]

# What a long run must have met.
KINDS = ["by key", "scan", "copy", "page 1", "schema", "returning", "own write", "speculative", "in a client process",
         "only read, committed", "BEGIN, deferred", "BEGIN, immediate", "BEGIN, auto",
         "provisional, of an aborted version", "default, before a version aborted"]


class Statements:
    """The statements of one transaction."""

    def __init__(self, conn, rng, history, op, writing):
        self.conn, self.random, self.history, self.op = conn, rng, history, op
        self.writing = writing  # whether it is a write transaction by now
        self.writes = []

    def got(self, slot, value, kind):
        provisional = kind == "returning" or (self.conn.speculative and self.writing)
        self.history.step(self.op, ["read", slot, value, provisional, kind])

    def read_slot(self, slot):
        sql, kind = QUERIES[slot]
        self.got(slot, self.conn.execute(sql).fetchall()[0][0], kind)

    def read(self):
        dice = self.random.random()
        if self.random.random() < 0.5:
            self.conn.cell = self.random.randrange(CELLS)
        if self.writes and self.writes[-1][0] == "copy":
            self.read_slot(COPY)
        elif dice < 0.15:
            for k, v in self.conn.execute("SELECT k, v FROM cell ORDER BY k DESC"):
                self.got(k, v, "scan")
        elif dice < 0.35:
            self.read_slot(self.random.choice([COPY, USER_VERSION, VIEW]))
        else:
            self.read_slot(self.conn.cell)

    def will_write(self, action, slot, value):
        """A failed statement ends its transaction, so a write can be recorded before it runs."""
        self.writing = True
        self.writes.append([action, slot, value])
        self.history.step(self.op, [action, slot, value, False, None])

    def add(self, k, returning=False):
        value = self.random.randrange(1, 1 << 30)
        returning = returning and HAS_RETURNING
        self.will_write("add", k, value)
        sql = "UPDATE cell SET v = v + ? WHERE k = ?" + (" RETURNING v" if returning else "")
        for v, in self.conn.execute(sql, (value, k)):
            self.got(k, v, "returning")

    def set_user_version(self):
        value = self.random.randrange(1, 1 << 30)
        self.will_write("set", USER_VERSION, value)
        self.conn.execute("PRAGMA user_version = %d" % value)

    def set_view(self):
        value = self.random.randrange(1, 1 << 30)
        self.will_write("set", VIEW, value)
        self.conn.execute("DROP VIEW label")
        self.conn.execute(VIEW_SQL % value)

    def write(self):
        dice = self.random.random()
        if self.random.random() < 0.7:
            self.conn.cell = self.random.randrange(1 + self.random.randrange(CELLS))  # mostly a low key
        if dice < 0.15:
            self.will_write("copy", self.conn.cell, 0)
            self.conn.execute("REPLACE INTO copy SELECT 0, v FROM cell WHERE k = ?", (self.conn.cell,))
        elif dice < 0.2:
            self.set_user_version()
        elif dice < 0.22:
            self.set_view()
        else:
            self.add(self.conn.cell, returning=dice > 0.6)

    def mixed(self, may_write):
        for _ in range(self.random.randrange(1, 5)):
            if may_write and self.random.random() < 0.45:
                self.write()
            else:
                self.read()

    def read_own_write(self, k):
        self.add(k)
        self.read_slot(k)

    def to_be_aborted(self):
        """Writes that leave most pages as they were. Returns the cells that they change."""
        dice, changed = self.random.random(), self.random.sample(range(CELLS), 2)
        for k in changed:
            self.add(k)
        if dice < 0.08:  # the next writer waits for these two at once, so they are rare
            self.set_user_version()
        elif dice < 0.16:
            self.set_view()
        return changed


def read_slots(sql):
    """The value of every slot. sql(text) returns rows."""
    return [sql(query)[0][0] for query, _ in QUERIES]


# ---- the check ----

def apply(origins, action, slot, value):
    """origins[slot] is (source, offset): the slot holds offset plus the value that slot `source` began with, if any."""
    if action == "add":
        origins[slot] = (origins[slot][0], origins[slot][1] + value)
    elif action == "set":
        origins[slot] = (None, value)
    elif action == "copy":
        origins[COPY] = origins[slot]


Fact = collections.namedtuple("Fact", "slot value provisional kind own")


def facts_of(steps):
    """What the reads say about the state that their transaction began on. The slot None always holds 0."""
    origins = [(slot, 0) for slot in range(SLOTS)]
    facts = []
    for action, slot, value, provisional, kind in steps:
        if action == "read":
            source, offset = origins[slot]
            facts.append(Fact(source, value - offset, provisional, kind, origins[slot] != (slot, 0)))
        else:
            apply(origins, action, slot, value)
    return facts


class Timeline:
    """The places in `hist` at which each slot held each value."""

    def __init__(self, hist):
        self.last = len(hist)
        self.spans = collections.defaultdict(list)  # (slot, value): [(first place, last place)]
        self.spans[None, 0].append((0, self.last))
        self.values, since = [0] * SLOTS, [0] * SLOTS
        for place, (_, _, text) in enumerate(hist, 1):
            effect = json.loads(text)
            if effect[0] != "cells":
                continue
            origins = [(None, value) for value in self.values]
            for write in effect[1:]:
                apply(origins, *write)
            for slot, (_, value) in enumerate(origins):
                if value != self.values[slot]:
                    self.spans[slot, self.values[slot]].append((since[slot], place - 1))
                    self.values[slot], since[slot] = value, place
        for slot, value in enumerate(self.values):
            self.spans[slot, value].append((since[slot], self.last))

    def misfit(self, facts, place=None, least=0):
        """The first fact that no state has in common with those before it, or None. `place` names the state,
        and `least` the earliest."""
        possible = [(least, self.last) if place is None else (place, place)]
        for fact in facts:
            spans = self.spans.get((fact.slot, fact.value), [])
            possible = [(max(a, c), min(b, d)) for a, b in possible for c, d in spans if max(a, c) <= min(b, d)]
            if not possible:
                return fact
        return None


def count(counts, op, facts, timeline, places):
    for fact in facts:
        counts[fact.kind] += 1
        counts["own write"] += fact.own and not fact.provisional
        counts["speculative"] += fact.provisional and fact.kind != "returning"
        counts["in a client process"] += op.who.endswith("c")
        counts["provisional, of an aborted version"] += (fact.slot, fact.value) not in timeline.spans
        if not fact.provisional and op.what.get("after") is not None and op.what["after"] not in places:
            counts["default, before a version aborted"] += 1
    if op.outcome == "ok" and op.what["op"] == "cells_read":
        counts["only read, committed"] += op.what["begin"] is not None
    elif op.outcome == "ok" and op.what["begin"] != "BEGIN IMMEDIATE" and op.steps[0][0] == "read":
        counts["BEGIN, " + op.what["mode"]] += 1


def check(ops, final, places, wrong):
    """Calls wrong(text) for each violation, and returns how often each kind of read occurred."""
    timeline = Timeline(final["hist"])
    counts = dict.fromkeys(KINDS, 0)
    if final["cells"] != timeline.values:
        wrong("the slots hold %s at the end, and the history gives %s" % (final["cells"], timeline.values))
    for op in ops:
        facts = facts_of(op.steps)
        if op.id in places:
            bad, rule = timeline.misfit(facts, places[op.id] - 1), "is not in the state that it committed on"
        elif op.outcome == "ok":
            bad, rule = timeline.misfit(facts), "fits no committed state, although the transaction succeeded"
        else:
            bad, rule = timeline.misfit([f for f in facts if not f.provisional]), "fits no committed state"
        if bad is not None:
            wrong("%s read (%s) a value based on %d in slot %s, which %s. %s, steps %s" % (
                op.id, bad.kind, bad.value, bad.slot, rule, op.what, op.steps))
        if facts:
            count(counts, op, facts, timeline, places)
    return counts
