#!/usr/bin/python3
"""A seeded operator copies a directory and puts it back, in every way, and follows only the remedies that dust prints.

    operator_model.py [--members 1|3] [--first SEED] [--count N] [--steps N]

A state is a number, which two databases and a file all have, with one more file that is named after it. At each start
the application has to find one state whole, and one that the operator could expect."""
import argparse
import random
import re
import sys
from pathlib import Path

sys.path[:0] = [str(Path(__file__).resolve().parents[1] / "lib")]

from cluster import Box, wait_until  # noqa: E402
from pause_machines import PauseSite  # noqa: E402
from settling import settle  # noqa: E402

WRITE = """rm -f data/only-*.txt; echo {0} > data/only-{0}.txt; echo {0} > data/state.txt; mkdir -p data/sub
    for db in data/app.db data/sub/queue.db; do
        sqlite3 $db '.timeout 30000' 'CREATE TABLE IF NOT EXISTS starts AS SELECT 0 AS n' \\
            "CREATE TABLE IF NOT EXISTS t(x); DELETE FROM t; INSERT INTO t VALUES('{0}')"
    done"""
PUT_BACKS = {
    "over": "rm -f data/*.db-wal data/sub/*.db-wal; cp -a {0}/* data/",
    "after rm": "rm -rf data/*; cp -a {0}/* data/",
    "whole after rm": "rm -rf data; cp -a {0} data",
    "whole by rsync": "rsync -ac --delete {0}/ data/",
    "whole by swapping": "rm -rf failed; mv data failed; cp -a {0} data",
}


class Operator:
    def __init__(self, site, seed):
        self.site, self.chance, self.steps = site, random.Random(seed), []
        self.state = self.newest = 0
        self.copies, self.has_leftovers, self.down = [], False, None
        site[0].shell(WRITE.format(0))
        for m in site:
            m.start()
        self.await_state()

    @property
    def up(self):
        return self.site.besides(self.down)

    def note(self, text):
        self.steps.append(text)

    def judge(self, found, allowed):
        states = {found.get("state.txt"), *found.get("app.db", [None]), *found.get("sub/queue.db", [None])}
        named = {value for name, value in found.items() if name.startswith("only-")}
        is_whole = len(states) == 1 and (named >= states if self.has_leftovers else named == states)
        assert is_whole and int(found["state.txt"]) in allowed, f"it has started on {found}, and not on {allowed}"

    def await_state(self, earlier=None):
        """Until the application has started on the present state. It may start on the earlier one before that."""
        def has_started():
            is_current = False
            for m in self.up:
                for found in m.new_reports():
                    m.starts_seen += 1
                    self.judge(found, {self.state, earlier})
                    is_current = is_current or int(found["state.txt"]) == self.state
            return is_current
        wait_until(f"the application starts on {self.state}", has_started, 90)
        self.await_rest()

    def await_rest(self):
        if not self.down:
            settle(self.site)
        self.site.holder = wait_until("one runs it", lambda: [
            m for m in self.up if not m.dust("ready", "--lock", "app", code=None)], 90, 0.2)[0]
        for m in self.up:
            for found in m.new_reports():
                m.starts_seen += 1
                self.judge(found, {self.state})

    def resume(self, m):
        done = m.attempt(m.command, "resume", "data")
        assert done.returncode == 0, done.stdout + done.stderr

    def new_state(self):
        self.state = self.newest = self.newest + 1
        self.has_leftovers = False
        return WRITE.format(self.state)

    def pause(self):
        m = self.chance.choice(self.up)
        self.note("pause on " + m.name)
        return m, m.dust("pause")

    # ---- the steps ----

    def write(self):
        self.site.holder.dust("exec", "--", "sh", "-ec", self.new_state())

    def copy(self):
        how, name = self.chance.choice(["in a pause", "stopped", "dust backup"]), f"copy-{len(self.copies)}"
        m = self.pause()[0] if how == "in a pause" else self.site.holder
        self.note(f"{how} on {m.name}")
        if how == "stopped" and self.down:
            return
        if how == "stopped":
            m.stop()
        m.shell(f"dust backup data ../{name}/" if how == "dust backup" else f"cp -a data ../{name}")
        self.copies.append(("../" + name, self.state, m, how))
        if how != "dust backup":
            self.resume(m) if how == "in a pause" else m.start()
            self.await_state()

    def put_back_on(self, m, may_replace_state):
        name, state, origin, made = self.chance.choice(self.copies)
        takes_whole = may_replace_state and origin is m and made != "dust backup"
        how = self.chance.choice([way for way in PUT_BACKS if takes_whole or "whole" not in way])
        self.note(f"{name} of {state} {how} on {m.name}")
        m.shell(PUT_BACKS[how].format(name))
        self.has_leftovers = True if how == "over" else any(x != state for x in self.named_files(m))
        self.state = state

    @staticmethod
    def named_files(m):
        return [int(path.read_text()) for path in m.data.glob("only-*.txt")]

    def put_back_in_a_pause(self):
        m, said = self.pause()
        restarts = self.chance.random() < 0.3
        if restarts:
            self.note("stop")
            m.stop()
        self.put_back_on(m, "hidden files" not in said)
        if restarts:
            m.start()
        self.resume(m)
        self.await_state()

    def put_back_while_stopped(self):
        """The copy is older than the directory, as any backup of a running application is."""
        self.write()
        if self.down or len(self.site) > 1:
            self.await_rest()
        m, earlier = self.chance.choice(self.up), self.state
        stopped = self.up if self.down or self.chance.random() < 0.5 else [m]
        self.note("stop " + " ".join(each.name for each in stopped))
        for each in stopped:
            each.process.p.terminate()
        for each in stopped:
            each.stop()
        self.put_back_on(m, not self.down)
        for each in self.chance.sample(stopped, len(stopped)):
            each.start()
        wait_until("it starts, or says how", lambda: m.new_reports() or re.search("run `dust resume", m.log()), 90)
        if not m.new_reports():
            self.note("the remedy")
            assert "dust resume" in m.dust("doctor", code=None)
            self.resume(m)
        self.await_state(earlier)

    def migrate(self):
        m, _ = self.pause()
        m.shell(self.new_state())
        m.dust("exec", "--", "true")
        self.resume(m)
        self.await_state()

    def fail_to_upgrade(self):
        m, _ = self.pause()
        before = self.state, self.has_leftovers
        m.shell("rm -rf before; cp -a data before; touch ../broken\n" + self.new_state())
        m.dust("resume", "--timeout", "5s", code=None)
        wait_until("it fails", lambda: "exited with 9" in m.log(), 90)
        m.dust("pause")
        m.shell("rm ../broken; rm -rf data/*; cp -a before/* data")
        self.state, self.has_leftovers = before
        self.resume(m)
        self.await_state()

    def restart(self):
        if not self.down:
            m = self.site.holder
            m.kill() if self.chance.random() < 0.5 else m.stop()
            m.start()
            self.await_state()

    def lose_or_regain_a_machine(self):
        if self.down:
            self.down.start()
            self.down = None
            self.await_rest()
        elif len(self.site) > 1:
            self.down = self.chance.choice(self.site.besides(self.site.holder)).kill()
            wait_until("that is known", lambda: ["down"] in self.up[0].rows("SELECT state FROM dust_members"),
                       every=0.2)

    def run(self, n_steps):
        steps = [self.write, self.copy, self.put_back_in_a_pause, self.put_back_while_stopped,
                 self.put_back_while_stopped, self.migrate, self.fail_to_upgrade, self.restart,
                 self.lose_or_regain_a_machine]
        for step in [self.copy, *self.chance.choices(steps, k=n_steps)]:
            self.note("-- " + step.__name__)
            step()


def run_sequence(box, n_members, seed, n_steps):
    with PauseSite(box, n_members) as site:
        operator = Operator(site, seed)
        try:
            operator.run(n_steps)
        except BaseException:
            print(f"seed {seed}:", *operator.steps, *(f"== {m.name}\n{m.log()}" for m in site), sep="\n")
            raise


def main():
    parser = argparse.ArgumentParser(description=__doc__.split("\n")[0])
    for name, default in ("--members", 3), ("--first", 1), ("--count", 10), ("--steps", 5):
        parser.add_argument(name, type=int, default=default)
    args, n_failed = parser.parse_args(), 0
    for seed in range(args.first, args.first + args.count):
        try:
            with Box("operator") as box:
                run_sequence(box, args.members, seed, args.steps)
        except Exception as failure:
            n_failed += 1
            print(f"FAILED: seed {seed}: {failure}", flush=True)
    print(f"{args.count} sequences, {n_failed} failed")
    return n_failed != 0


if __name__ == "__main__":
    sys.exit(main())
