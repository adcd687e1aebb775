"""Machines with a watcher each."""
from cluster import Process, wait_until
from machines import Site
from pause_machines import PauseMachine, PauseSite
from process_tree import kill_tree


class AlertMachine(PauseMachine):
    """Its watcher is not among its processes, so kill() and stop() leave that running."""

    def watch(self, target):
        self.watcher = Process(self.box, self.argv(self.command, "doctor", "data"), {"DUST_ALERT": target}, self.name)
        wait_until("it watches", lambda: "watching" in self.watcher_log(), 60)

    def watcher_log(self):
        return "".join(self.watcher.stderr)

    def power_off(self):
        kill_tree(self.watcher)
        return self.kill()


class AlertSite(PauseSite):
    def __init__(self, box, n=3):
        Site.__init__(self, box, [f"m{i}" for i in range(n)], AlertMachine)

    def watch(self, target):
        for machine in self:
            machine.watch(target)

        # A watcher's values list each member as "ID IS_VOTER HAS_WATCHER ADDRESS".
        query = """SELECT count(*) FROM dust_starts s, json_each(nullif(s.status, '')) v
                   WHERE s.kind = 'alert' AND v.key GLOB 'member_*' AND v.value GLOB '* 1 1 *'"""
        wait_until("the watchers know each other", lambda: self[0].rows(query) == [[len(self) ** 2]], 60, 0.5)
