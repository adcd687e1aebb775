"""How long the cluster goes without a commit after one fault that leaves a healthy, connected majority."""
import bisect
import time

import history
from cluster import SLOW

BOUND_S = 5  # docs/guarantees.md
WRITES = history.PLACED + ("add", "bump", "write")

# These can take the majority, or hold the clients back on purpose.
UNBOUNDED = {"kill_majority", "kill_all", "power_lost_everywhere", "disk_full_everywhere", "move_all", "bad_links",
             "abort_version"}


class Waiting:
    def __init__(self):
        self.starts = []  # of every round of faults: the time, and the kind if it is measured

    def note(self, run, kinds):
        """These faults are about to begin."""
        is_measured = len(kinds) == 1 and kinds[0] not in UNBOUNDED and self._is_healthy(run)
        self.starts.append((time.monotonic_ns(), kinds[0] if is_measured else None))
        return is_measured

    def leave_unmeasured(self):
        """The bound does not cover the round that has just begun."""
        self.starts[-1] = (self.starts[-1][0], None)

    @staticmethod
    def _is_healthy(run):
        return len(run.up()) == len(run.members) and all(
            m.ask("SELECT dust_status('ready') AND dust_status('caught_up') AND dust_status('failure') IS NULL AND "
                  "dust_status('slow') IS NULL AND (SELECT sum(role = 'voter') >= 3 FROM dust_members)", 3)
            for m in run.members)

    def longest(self, ops):
        """Seconds, by kind. A round lasts until the next one begins, so the return to health counts too."""
        commits = sorted(op.end for op in ops if op.outcome == "ok" and op.what["op"] in WRITES)
        found = {}
        for (start, kind), (end, _) in zip(self.starts, self.starts[1:]):
            times = [start, *commits[bisect.bisect(commits, start):bisect.bisect(commits, end)], end]
            if kind is not None:
                gap = round(max(later - earlier for earlier, later in zip(times, times[1:])) / 1e9, 2)
                found[kind] = max(found.get(kind, 0), gap)
        return found


def violations(longest):
    return ["waiting: no commit for %g s after %s, although a majority was healthy" % (seconds, kind)
            for kind, seconds in longest.items() if seconds > BOUND_S * SLOW]
