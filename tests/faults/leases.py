"""A `local` read that begins under a read lease sees every commit that has returned, on any member.

A client records the start of its read, then looks at the lease, and then reads. If the lease was held at that look, the
member showed every commit that had returned before the start. So it does not matter how long any of these steps takes.
`dust_status` would not do for the look: it does not tell whether the lease has expired, and the view does not have it.

A lease promises nothing to a member that is being removed, or that the leader has no connection to. dust also closes
connections by itself, so their times come from the proxy and not from the faults. A host process that dies closes
its own. A reader of the view beside another is not covered with a rollback journal, or if its host process has died.
"""
import bisect
import collections
import itertools
import math
import os
import struct
import time

import history

HEAD = struct.Struct("=12xI1264xQ")  # `pid` and `read_lease` of struct store_head (vfs/store/store_impl.h)
STATE_BITS, HELD = 3, 2  # vfs/store/read_lease.h
MARGIN_NS = 500_000_000  # around a change of connections: a lease, and the longest pause before a member connects again
HOST, CLIENT, VIEW = KINDS = ["in a host process", "in a client process", "through the view"]


def look(path):
    """The host process of this database, and whether it holds a lease now."""
    try:
        with open(path + "-dust/pages", "rb", buffering=0) as file:
            first, second = (HEAD.unpack(os.pread(file.fileno(), HEAD.size, 0)) for _ in range(2))  # one may be torn
    except (OSError, struct.error):
        return None, False
    host, word = first
    until_ms, state = divmod(word, 1 << STATE_BITS)
    return host, first == second and state == HELD and time.clock_gettime_ns(time.CLOCK_BOOTTIME) < until_ms * 10**6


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
    """The ids of the operations through the view that overlap another one of their process."""
    found, longest = set(), {}
    for op in sorted((op for op in ops if "sqlite" in op.what), key=lambda op: op.start):
        end, id_ = longest.get(op.who, (0, ""))
        if op.start <= end:
            found |= {op.id, id_}
        longest[op.who] = max((end, id_), (op.end or math.inf, op.id))
    return found


class Leases:
    def __init__(self):
        self.excuses = collections.defaultdict(list)  # by a member's name: [start, end]
        self.counts = dict.fromkeys(KINDS, 0)
        self.exempt = 0

    def view_killed(self, name, since):
        """A program outlives its `dust run` for a moment, in which nobody moves its view."""
        self.excuses[name].append([since, time.monotonic_ns()])

    def begin_removal(self, name):
        self.excuses[name].append([time.monotonic_ns(), math.inf])

    def end_removal(self, name):
        for period in self.excuses[name]:
            period[1] = min(period[1], time.monotonic_ns())

    def add_connections(self, lines, slow=1):
        """The lines of the proxy's `trace`."""
        for ms, name in (line.split() for line in lines if line.endswith("\n")):
            self.excuses[name].append([int(ms) * 10**6 - MARGIN_NS * slow, int(ms) * 10**6 + MARGIN_NS * slow])

    def check(self, ops):
        """Returns the violations among the operations on one database, and counts its reads."""
        commits, overlapping, found = returned(ops), beside_another(ops), []
        excused_until = {name: Highest(self.excuses[name]) for name in {op.member for op in ops}}
        for op in (op for op in ops if op.result.get("lease")):
            is_held_back = op.result.get("may_be_held_back") and op.id in overlapping
            if is_held_back or op.start <= excused_until[op.member].before(op.end):
                self.exempt += 1
                continue
            self.counts[op.result["lease"]] += 1
            found += ["lease: %s (%s) saw %s = %d, but the commit of %d had returned before it began" % (
                op.id, op.result["lease"], name, op.result[name], highest.before(op.start))
                for name, highest in commits.items() if op.result[name] < highest.before(op.start)]
        return found
