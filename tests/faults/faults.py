#!/usr/bin/python3
"""A cluster under faults: real processes, recorded operations, a checker.

    faults.py [--seed N] [--seconds S] [--members 3|5] [--databases N] [--supervise] [--everything] [--threads N]
              [--upgrade] [--faults a,b,...] [--keep DIR] [--quiet]

Runs one cluster for S seconds of faults, then heals everything, waits until all members are equal, and checks the whole
history (history.py). Prints what was done and what was found; the exit status is 0 if nothing was. The same seed makes
the same choices of faults and of operations (their timing is the machine's). With --keep, or when something is found, the
folder with histories, files and the log of faults stays, and its name is printed.

DUST_LIB, DUST_FAULTS (folder of the built proxy and preload library) say what is tested. With DUST_OTHER_LIB, a second build
of the library, the cluster is mixed: neighbours begin with different builds, and a member changes its build at each start.
With --upgrade, all begin with that second build, and change to DUST_LIB one by one in the first half of the run.
"""
import argparse
import json
import mmap
import os
import random
import shutil
import struct
import subprocess
import sys
import threading
import time

HERE = os.path.dirname(os.path.abspath(__file__))
sys.path.insert(0, os.path.join(os.path.dirname(HERE), "lib"))
sys.path.insert(0, HERE)
sys.dont_write_bytecode = sys.pycache_prefix is None  # leave no __pycache__ in the tree

import answers  # noqa: E402
import cells  # noqa: E402
import cluster  # noqa: E402
import client  # noqa: E402
import databases  # noqa: E402
import error_lines  # noqa: E402
import everything  # noqa: E402
import healed  # noqa: E402
import history  # noqa: E402
import power  # noqa: E402
import static_sqlite  # noqa: E402
import supervised  # noqa: E402
import survival  # noqa: E402
import view_process  # noqa: E402
import waiting  # noqa: E402
from cluster import SLOW, SqlError, Dead, Late, wait_until  # noqa: E402

TOOLS = os.environ.get("DUST_FAULTS", os.path.join(os.path.dirname(cluster.LIB), "tests"))
LIBS = [cluster.LIB, os.environ.get("DUST_OTHER_LIB", cluster.LIB)]
TIMEOUT_MS = 4000
FLUSH_MS_AT, HANGS = 40, -1  # preload.c


class Network:
    """The proxy in front of all members."""

    def __init__(self, seed, keyfile):
        argv = [os.path.join(TOOLS, "faults_proxy"), str(seed % 2**31), keyfile or cluster.USER_KEY]
        self.p = subprocess.Popen(argv, stdin=subprocess.PIPE,
                                  stdout=subprocess.PIPE, text=True, bufsize=1)
        self.lock = threading.Lock()

    def tell(self, line):
        with self.lock:
            self.p.stdin.write(line + "\n")
            self.p.stdin.flush()
            return self.p.stdout.readline().strip()

    def listen(self, port, target, name):
        answer = self.tell("listen %d %d %s" % (port, target, name))
        assert answer == "ok", answer

    def link(self, a, b, state="open", delay=0, jitter=0, loss=0, dup=0, reorder=0):
        assert self.tell("link %s %s %s %d %d %d %d %d" % (a, b, state, delay, jitter, loss, dup, reorder)) == "ok"

    def stat(self):
        return dict(zip(("passed", "dropped", "delayed", "doubled", "reordered"), map(int, self.tell("stat").split())))

    def close(self):
        self.p.stdin.close()
        self.p.wait(10 * SLOW)


class Member(cluster.Worker):
    """A member whose disk, power and clock can be made bad. It is the host process; a client process works beside it."""

    def __init__(self, run, name):
        self.run, self.box_, self.name = run, run.box, name
        self.dir = os.path.join(run.box.dir, name)
        self.path = os.path.join(self.dir, "app.db")
        self.port, self.front = cluster.free_port(), cluster.free_port()
        self.address = "127.0.0.1:%d" % self.front
        self.start_number = 0
        self.frozen = False
        self.is_member = False
        self.moved = False
        self.client_process = None
        self.view = view_process.View(self)
        self.server = supervised.Server(self)
        os.makedirs(self.dir)
        self.control_path = os.path.join(run.box.dir, name + ".control")
        with open(self.control_path, "wb") as f:
            f.write(b"\0" * 4096)
        f = os.open(self.control_path, os.O_RDWR)
        self.control = mmap.mmap(f, 4096)
        os.close(f)
        self.undo = os.path.join(run.box.dir, name + ".undo")
        os.makedirs(self.undo + ".d")
        open(self.undo, "wb").close()
        self.services = everything.Services(self)
        run.net.listen(self.front, self.port, name)

    def disk(self, mode):
        self.run.errors.set(self, error_lines.DISK_MODES.values(), error_lines.DISK_MODES.get(mode))
        self.control[0:4] = struct.pack("<i", mode)

    def strike(self, writes):
        """Its process is killed after so many more writes to a database file."""
        self.kill_client_process()
        self.control[4:8] = struct.pack("<i", writes)

    def strike_log(self, writes):
        """… in so many writes to its log, in the middle of the last one."""
        self.kill_client_process()
        self.control[16:20] = struct.pack("<i", writes)

    def flush(self, ms):
        self.run.errors.set(self, [error_lines.SLOW_DISK], error_lines.SLOW_DISK if ms else None)
        self.control[FLUSH_MS_AT:FLUSH_MS_AT + 4] = struct.pack("<i", ms)

    def wall_clock(self, ms):
        self.control[8:16] = struct.pack("<q", ms)

    def launch(self):
        """A new process, without the database."""
        self.kill_client_process()
        power.mend(self.undo)
        self.start_number += 1
        self.frozen = False
        self.strike(0)
        self.strike_log(0)
        cluster.Worker.__init__(self, self.box_, self.name, load=False, env=self.environment())
        self.load(self)

    def environment(self):
        preload = [x for x in (os.environ.get("DUST_PRELOAD"), os.path.join(TOOLS, "libfaults_preload.so")) if x]
        return {"LD_PRELOAD": ":".join(preload), "FAULTS_DIR": self.dir, "FAULTS_CONTROL": self.control_path,
                "FAULTS_UNDO": self.undo, "DUST_TIMEOUT": str(TIMEOUT_MS)}

    def library(self):
        if self.run.upgrades:
            return LIBS[self in self.run.to_upgrade]
        return LIBS[(ord(self.name) + self.start_number) % 2]

    def load(self, process):
        if self.library() == cluster.LIB:
            error_lines.capture(process)
        process.call("load", lib=self.library(), conn="loader", timeout=60)
        process.py("import sys; sys.dont_write_bytecode = True; sys.path.insert(0, arg); import client", HERE)

    def processes(self):
        return [self] + ([self.client_process] if self.client_process else [])

    def kill_client_process(self):
        """This comes before every end of the host process. Otherwise the client process would take over."""
        self.services.kill()
        self.server.kill()
        self.view.kill()
        process, self.client_process = self.client_process, None
        if process is not None:
            if not process.alive():
                self.run.violations.append("client: %s has ended by itself (%s): %s" % (
                    process.name, process.p.returncode, "".join(process.stderr[-20:])))
            process.kill9()

    def kill9(self):
        self.kill_client_process()
        super().kill9()

    def uri(self, join=None):
        u = "file:%s?vfs=dust&timeout=%d" % (self.path, TIMEOUT_MS)
        if self.name == "s":
            u += "&role=spare&replace_after=2500"
        if join is False and self.moved:
            join = [m for m in self.run.members if m is not self]
        if join is not False:
            u += "&bind=127.0.0.1:%d&advertise=%s" % (self.port, self.address)
        if join is not False and self.run.keyed:
            u += "&keyfile=" + self.box_.keyfile
        if join:
            u += "&join=" + ",".join(m.address for m in join)
        return u

    def open_db(self, join=False, wait=90.0):
        self.open(self.uri(join), uri=True, timeout=5.0, wait=wait)
        if join is not False:
            self.sql("PRAGMA user_version", timeout=wait)
        self.sql("PRAGMA dust_consistency = stale")
        self.is_member = True

    def work(self):
        """Starts the clients: half of the threads, rounded down, in a client process."""
        def start(process, suffix, threads):
            process.py("import client; client.start(**arg)", {
                "path": self.path, "history_path": os.path.join(self.box_.dir, "history-" + process.name),
                "who": "%s#%d%s" % (self.name, self.start_number, suffix), "seed": self.run.seed, "threads": threads,
                "pause": self.run.pause})
            self.run.databases.start(self, process, "%s#%d" % (self.name, self.start_number), suffix)

        start(self, "", (self.run.threads + 1) // 2)
        if self.run.threads > 1:
            self.client_process = cluster.Worker(self.box_, self.name + "-client", load=False, env=self.environment())
            self.load(self.client_process)
            start(self.client_process, "c", self.run.threads // 2)
            if self.library() == cluster.LIB:
                self.client_process.py("import command_client; command_client.start(*arg)",
                                       [cluster.DUST, self.box_.path(self.name + "-backup.db")])
        self.view.start()
        self.server.start()
        self.services.start()

    def halt_work(self, timeout=150.0):
        return self.py("import client; result = client.stop()", timeout=timeout)

    def up(self):
        return self.start_number > 0 and self.alive() and not self.frozen

    def come_back(self):
        """After a kill: a new process on the same files."""
        if not self.alive() and self.is_member:
            self.launch()
            try:
                self.open_db()
            except SqlError as e:
                self.kill9()  # its disk may still be bad: tried again when all is healed
                if e.name in ("SQLITE_CORRUPT", "SQLITE_NOTADB"):
                    self.run.violations.append("damage: %s cannot be opened again: %s" % (self.name, e.text))
                raise
            self.look_for_damage()
            self.work()

    def look_for_damage(self):
        """Nobody changes pages here but dust: whatever is left of what was not flushed, none may be found damaged. (It is
        repaired from the others, so that nothing else would be seen of it.)"""
        try:
            self.sql("PRAGMA integrity_check", timeout=60.0)
        except SqlError:
            pass  # it is counted, if it was that; disks may be bad
        self.run.databases.verify_pages(self)
        try:
            found = dict(self.sql("SELECT name, value FROM dust_metrics"))["damage_found"]
        except SqlError:
            return
        if found != 0:
            self.run.violations.append("damage: %s has found %d damaged pages" % (self.name, found))

    def move(self):
        """While it is down: its next start is at another address."""
        self.port, self.front = cluster.free_port(), cluster.free_port()
        self.address = "127.0.0.1:%d" % self.front
        self.run.net.listen(self.front, self.port, self.name)
        self.moved = True

    def wipe(self):
        self.kill9()
        shutil.rmtree(self.dir)
        os.makedirs(self.dir)
        power.clear(self.undo)
        power.clear(self.services.undo)
        self.is_member = False

    def lose_power(self):
        return {**power.lose(self.undo, self.run.random), **power.lose(self.services.undo, self.run.random)}

    def join_again(self, others):
        """As a new member, with nothing."""
        for _ in range(8):
            self.launch()
            try:
                self.open_db(join=[x for x in others if x.up()] or others)
                break
            except SqlError as e:
                self.run.say("   %s cannot join yet: %s" % (self.name, str(e)[:150]))
                self.wipe()
        else:
            raise Late("%s could not join" % self.name)
        self.work()

    def ask(self, sql, timeout=10.0, conn="main"):
        """A question in the middle of faults: no answer is None."""
        try:
            return self.one(sql, conn=conn, timeout=timeout)
        except (SqlError, Dead, Late, IndexError):
            return None


class Run:
    def __init__(self, args):
        self.seed, self.seconds, self.threads = args.seed, args.seconds, args.threads
        self.random = random.Random("faults/%d" % args.seed)
        self.pause = args.pause
        self.quiet = args.quiet
        self.ages = args.sqlite.split(",")
        for age in self.ages:
            static_sqlite.python(age)  # it may have to be built
        self.box = cluster.Box("faults")
        self.keyed = args.key == "yes" or (args.key is None and (args.everything or self.seed >> 1 & 1 == 1))
        self.keyed |= LIBS[0] != LIBS[1]  # an earlier release has no key unless it is given one
        self.net = Network(self.seed, self.box.make_key() if self.keyed else None)
        self.begun = time.monotonic()
        self.log_file = open(os.path.join(self.box.dir, "faults.log"), "w")
        self.counts = {}
        self.leaving = set()  # members that may have been removed
        self.violations = []
        self.waiting = waiting.Waiting()
        self.errors = error_lines.ErrorLines(self)
        self.databases = databases.Databases(self, args.databases)
        self.supervises, self.replaced = args.supervise, {}
        self.has_older_flags = self.seed % 5 == 0
        self.survival = {survival.SURVIVED: 0, survival.WARNED: 0}
        self.members = [Member(self, "abcde"[i]) for i in range(args.members)]
        self.answers = answers.Answers()
        self.upgrades, self.to_upgrade = args.upgrade, []
        if self.upgrades:
            self.to_upgrade = self.random.sample(self.members, len(self.members))
        self.faults = [f for f in FAULTS if f.__name__ in args.faults or (not args.faults and f not in BY_NAME_ONLY)]
        if self.supervises and not args.faults:
            self.faults += 3 * supervised.FAULTS + survival.FAULTS
        self.everything = everything.Everything(self) if args.everything else None
        if self.everything and not args.faults:
            self.faults += everything.FAULTS

    def say(self, text):
        line = "%7.2f %s" % (time.monotonic() - self.begun, text)
        self.log_file.write(line + "\n")
        self.log_file.flush()
        if not self.quiet:
            print(line, flush=True)

    def up(self):
        return [m for m in self.members if m.up()]

    def leader(self):
        for m in self.up():
            if m.ask("SELECT dust_role()", 3) == "leader":
                return m
        return None

    def pick(self, prefer_leader=0.4):
        """A member, the leader more often than not its turn would be."""
        if self.random.random() < prefer_leader:
            m = self.leader()
            if m is not None:
                return m
        up = self.up()
        return self.random.choice(up) if up else None

    def bootstrap(self):
        """All members start with the same parameters, in any order, and one of them is killed on the way."""
        def start(m):
            uri = m.uri(self.members) + "&bootstrap_expect=%d&join_timeout=90000" % len(self.members)
            return m.start("open", conn="main", path=uri, uri=True, timeout=5.0)

        opening = {}
        for m in self.random.sample(self.members, len(self.members)):
            opening[m] = start(m)
            time.sleep(self.random.uniform(0, 0.7))
        victim = self.random.choice(self.members)
        outage = self.errors.begin(error_lines.OUTAGE)
        victim.kill9()
        victim.launch()
        opening[victim] = start(victim)
        for m in self.members:
            opening[m].result(120 * SLOW)
            m.sql("PRAGMA user_version", timeout=90)
            m.sql("PRAGMA dust_consistency = stale")
            m.is_member = True
        self.errors.end(outage)
        self.say("formed by bootstrap_expect; %s was killed meanwhile" % victim.name)

    def set_up(self):
        first = self.members[0]
        for m in self.members:
            m.launch()
        together = self.seed % 3 == 1
        if together:
            self.bootstrap()
        else:
            first.open_db(join=None)
        if self.everything:
            self.everything.begin(first)
        first.script(client.SCHEMA + client.FIRST_ROWS)
        if self.supervises:
            first.sql(supervised.SCHEMA)
        self.databases.create(first)
        for m in self.members[1:]:
            if not together:
                m.open_db(join=[first])
        if (self.everything or self.seed % 4 == 2) and LIBS[0] == LIBS[1]:
            self.members.append(Member(self, "s"))
            self.members[-1].launch()
            self.members[-1].open_db(join=[first])
        for m in self.members:
            m.work()
        self.say("%d members at work, seed %d" % (len(self.members), self.seed))

    def wait(self, low, high=None):
        end = time.monotonic() + (self.random.uniform(low, high) if high else low)
        time.sleep(max(0, min(end, self.until + 30) - time.monotonic()))

    def torment(self):
        self.until = time.monotonic() + self.seconds
        while time.monotonic() < self.until or self.to_upgrade:
            self.wait(0.3, 2.5)
            if self.is_upgrade_due():
                self.inflict([upgrade])
                continue
            # Few other faults abort a version that somebody has read, so this one comes first, and often.
            if abort_version in self.faults and (self.counts.get("abort_version", 0) < min(3, self.seconds / 14) or
                                                 self.random.random() < 0.1):
                self.inflict([abort_version])
                self.wait(0.3)
            n = self.random.choice([1, 1, 1, 2, 2, 3])
            makes = self.random.sample(self.faults, min(n, len(self.faults)))
            makes = [f for f in makes if not (self.to_upgrade and f in AFTER_UPGRADE)]
            self.inflict([f for f in makes if f in ALONE][:1] or makes)

    def is_upgrade_due(self):
        """At even intervals, and the last one in the middle of the run."""
        left = len(self.to_upgrade)
        return left > 0 and self.until - time.monotonic() < self.seconds / 2 * (1 + (left - 1) / len(self.members))

    def inflict(self, makes):
        chosen = []
        is_measured = self.waiting.note(self, [make.__name__ for make in makes])
        periods = self.errors.begin_faults([make.__name__ for make in makes])
        for make in makes:
            fault = make(self)
            try:
                begun = next(fault, None)
            except (SqlError, Dead, Late) as e:
                begun = "could not: %s" % str(e).split("\n")[0][:150]
            if begun is None:
                continue
            self.counts[make.__name__] = self.counts.get(make.__name__, 0) + 1
            self.say("%s: %s" % (make.__name__, begun))
            chosen.append(fault)
        if makes != [abort_version]:  # which is over by now
            self.wait(0.3, 5.0)
        if is_measured and chosen and self.random.random() < 0.3:  # long enough to pass the bound
            self.wait(waiting.BOUND_S)
        for fault in chosen:
            try:
                end = next(fault, None)
                if end:
                    self.say("   " + end)
            except (SqlError, Dead, Late) as e:
                self.say("   ended with: %s" % str(e).split("\n")[0][:150])
        self.revive()
        for period in periods:
            self.errors.end(period)

    def revive(self):
        """Who could not come back while another fault lasted."""
        for m in self.members:
            if m.is_member and not m.alive():
                try:
                    m.come_back()
                    self.say("   %s is back, late" % m.name)
                except (SqlError, Dead, Late) as e:
                    self.say("   %s cannot come back: %s" % (m.name, str(e).split("\n")[0][:150]))
            elif m.up() and m.is_member and m.view.process is None:
                m.view.start()
            if m.up() and m.is_member:
                m.services.start()

    # ---- the end ----

    def heal(self):
        for m in self.members:
            m.disk(0)
            m.flush(0)
            m.wall_clock(0)
            if m.alive() and m.frozen:
                m.thaw()
                m.frozen = False
        for a in self.members:
            for b in self.members:
                if a is not b:
                    self.net.link(a.name, b.name)
        for m in self.members:
            if not m.alive():
                m.come_back()
        for m in self.members:
            if not m.is_member:
                m.join_again([x for x in self.members if x.is_member])

    def finish(self):
        self.say("healing")
        self.waiting.note(self, [])
        outage = self.errors.begin(error_lines.OUTAGE)
        self.heal()
        self.wait_for_all()
        self.errors.end(outage)
        supervised.await_service(self)
        healed.check(self)
        ops = 0
        stops = [(p, p.start("py", conn="main", code="import client; result = client.stop()"))
                 for m in self.members for p in m.processes()]
        stops += [(m.view.process, m.view.stop()) for m in self.members if m.view.process]
        for m, f in stops:
            done = m.get(f, 180)
            ops += done["ops"]
            if done["stuck"] or done["crashes"]:
                self.violations.append("client: %s: %s" % (m.name, done))
        for m in self.members:
            m.server.kill()
        supervised.await_commits(self)
        if self.everything:
            self.everything.stop_writers()
            self.everything.finish()
        for m in self.members:
            m.kill_client_process()
        self.say("work is over")
        self.wait_for_all()
        head = self.settle()
        final = None
        for m in self.members:
            m.sql("PRAGMA dust_consistency = linearizable")
            ok = m.sql("PRAGMA integrity_check")
            if ok != [("ok",)]:
                self.violations.append("integrity: %s: %s" % (m.name, ok[:5]))
            got = self.state_of(m.sql)
            if final is None:
                final = got
            elif got != final:
                self.violations.append("equal: %s holds something else than %s" % (m.name, self.members[0].name))
        for m in self.members:
            at = wait_until("a checkpoint on " + m.name, lambda: m.ask("SELECT dust_checkpoint()", 30), 60)
            if at != head:
                self.violations.append("equal: dust_checkpoint() of %s gave %s, not %s" % (m.name, at, head))
        try:
            cluster.different(self.members[0].path, *[m.path for m in self.members[1:]])
        except AssertionError as e:
            self.violations.append("equal: files: %s" % e)
        self.databases.finish()
        return final

    def wait_for_all(self):
        """Everybody follows the same leader; who cannot go on by himself is begun anew."""
        def agreed():
            leaders = set()
            for m in self.members:
                role = m.ask("SELECT dust_role()", 30)
                if role == "failed":
                    why = m.ask("SELECT dust_status('failure')")
                    self.counts["reopened"] = self.counts.get("reopened", 0) + 1
                    if m in self.leaving and why and "was removed from its cluster" in why:
                        self.say("%s was removed after all; joins again" % m.name)
                        m.wipe()
                        m.join_again([x for x in self.members if x is not m])
                        self.leaving.discard(m)
                    else:
                        self.say("%s has failed: %s; reopened" % (m.name, why))
                        m.kill9()
                        m.come_back()
                    return None
                leaders.add(m.ask("SELECT dust_leader()", 30))
            return len(leaders) == 1 and None not in leaders
        wait_until("one leader", agreed, 90, every=0.2)

    def settle(self):
        def equal():
            heads = {m.ask("SELECT dust_head()", 30) for m in self.members}
            return heads.pop() if len(heads) == 1 and None not in heads else None
        return wait_until("equal heads", equal, 90, every=0.1)

    @staticmethod
    def state_of(sql):
        return {
            "hist": sql("SELECT n, op, effect FROM hist ORDER BY n", timeout=120),
            "elements": [r[0] for r in sql("SELECT value FROM element ORDER BY rowid", timeout=120)],
            "accounts": [r[0] for r in sql("SELECT balance FROM account ORDER BY id")],
            "counters": dict(sql("SELECT id, v FROM counter")),
            "register": dict(sql("SELECT k, v FROM register")),
            "claims": dict(sql("SELECT k, op FROM claim")),
            "cells": cells.read_slots(sql),
        }

    def check(self, final):
        paths = [os.path.join(self.box.dir, "history-" + m.name + suffix) for m in self.members
                 for suffix in ("", "-client", "-view")]
        ops = history.load([p for p in paths if os.path.exists(p)])
        c = history.Checker(ops, final, client.ACCOUNTS, client.START)
        self.violations += c.check() + view_process.unexpected_errors(ops.values())
        self.violations += self.answers.check(ops, final)
        c.notes["view"] = view_process.count(ops.values(), self.ages)
        c.notes["longest wait"] = self.waiting.longest(ops.values())
        self.violations += waiting.violations(c.notes["longest wait"])
        if self.supervises:
            c.notes["server"] = supervised.check(self)
            c.notes["survival"] = self.survival
        if self.everything:
            c.notes["everything"] = self.everything.notes
        c.notes["error lines"] = self.errors.check()
        added, c.notes["databases"] = self.databases.check()
        c.notes["answers"] = self.answers.counts
        outcomes = {}
        for op in [*ops.values(), *added]:
            outcomes[op.outcome] = outcomes.get(op.outcome, 0) + 1
        return len(ops) + len(added), outcomes, c.notes

    def post_mortem(self):
        for m in self.members:
            self.say("%s: pid %d, %s" % (m.name, m.pid, "alive" if m.alive() else "ended %s" % m.p.returncode))
            if m.alive() and not m.frozen:
                try:
                    for k, v in m.sql("SELECT name, value FROM dust_status", timeout=5):
                        self.say("    %s = %s" % (k, v))
                except (SqlError, Dead, Late) as e:
                    self.say("    no status: %s" % str(e)[:200])

    def main(self):
        ops, outcomes, notes = 0, {}, {}
        try:
            self.set_up()
            self.torment()
            final = self.finish()
            ops, outcomes, notes = self.check(final)
        except (SqlError, Dead, Late, AssertionError) as e:
            import traceback
            self.violations.append("the run did not come to its end: %s: %s" % (type(e).__name__, str(e)[:2000]))
            self.say(traceback.format_exc())
            self.post_mortem()
            self.errors.check()
        net = self.net.stat() if self.net.p.poll() is None else {}
        result = {"seed": self.seed, "seconds": self.seconds, "members": len(self.members), "operations": ops,
                  "outcomes": outcomes, "faults": sum(v for k, v in self.counts.items() if k != "reopened"),
                  "by_fault": self.counts, "network": net, "notes": notes, "violations": self.violations,
                  "took": round(time.monotonic() - self.begun, 1)}
        with open(os.path.join(self.box.dir, "result.json"), "w") as f:
            json.dump(result, f, indent=1)
        return result


# ---- the faults: generators; the first value says what was begun (none: it was not), the next what it came to ----

def kill(run):
    """kill -9; it comes back on the same files."""
    m = run.pick()
    if m is None:
        return
    m.kill9()
    yield m.name
    m.come_back()
    yield m.name + " is back"


def upgrade(run):
    """The next member comes back with the build under test."""
    m = run.to_upgrade.pop()
    m.kill9()
    run.answers.since = time.monotonic_ns()
    yield m.name
    m.come_back()
    yield m.name + " is back"


def kill_together(members):
    for m in members:
        m.kill_client_process()
    for m in members:
        m.p.kill()
    for m in members:
        m.kill9()


def kill_majority(run):
    up = run.up()
    victims = run.random.sample(up, min(len(up), len(run.members) // 2 + 1))
    kill_together(victims)
    yield " ".join(m.name for m in victims)
    for m in victims:
        m.come_back()
    yield "they are back"


def kill_all(run):
    victims = run.up()
    kill_together(victims)
    yield "all"
    for m in victims:
        m.come_back()
    yield "all are back"


def power_lost(run):
    """One machine loses its power: what was not flushed may be gone."""
    m = run.pick()
    if m is None:
        return
    wait_for_moment(run, m)
    m.kill9()
    yield "%s, not flushed: %s" % (m.name, m.lose_power())
    m.come_back()
    yield m.name + " is back"


def power_lost_everywhere(run):
    victims = run.up()
    if not victims:
        return
    wait_for_moment(run, run.random.choice(victims))
    kill_together(victims)
    yield "all, not flushed: %s" % {m.name: m.lose_power() for m in victims}
    for m in victims:
        m.come_back()
    yield "all are back"


def wait_for_moment(run, m):
    """A third of the time, strike in the middle of a checkpoint: one is asked for, and the process ends after some of its
    writes to a database file; a third of the time in a write to its log."""
    dice = run.random.random()
    if dice < 0.33:
        return
    if dice < 0.66:
        m.strike_log(run.random.choice([1, 2, 5, 20]))
    else:
        m.strike(run.random.choice([1, 2, 3, 5, 8]))
        threading.Thread(target=m.ask, args=("SELECT dust_checkpoint()",), daemon=True).start()
        run.databases.checkpoint(m)
    end = time.monotonic() + 2.0
    while time.monotonic() < end and m.alive():
        time.sleep(0.001)


def freeze(run):
    """SIGSTOP, SIGCONT."""
    m = run.pick()
    if m is None:
        return
    m.freeze()
    m.frozen = True
    yield m.name
    m.thaw()
    m.frozen = False
    yield m.name + " goes on"


def links(run, pairs, **how):
    for a, b in pairs:
        run.net.link(a.name, b.name, **how)


def between(xs, ys, both=True):
    pairs = [(a, b) for a in xs for b in ys]
    return pairs + [(b, a) for a, b in pairs] if both else pairs


def partition(run):
    """One member alone, or a minority; messages are dropped, or held back until later."""
    members = list(run.members)
    run.random.shuffle(members)
    leader = run.leader() if run.random.random() < 0.5 else None
    if leader is not None:
        members.remove(leader)
        members.insert(0, leader)
    n = run.random.randrange(1, len(members) // 2 + 1)
    pairs = between(members[:n], members[n:])
    state = run.random.choice(["cut", "hold"])
    links(run, pairs, state=state)
    yield "%s | %s, %s" % ("".join(m.name for m in members[:n]), "".join(m.name for m in members[n:]), state)
    links(run, pairs)
    yield "the links are open"


def partition_one_way(run):
    members = list(run.members)
    m = run.pick() or members[0]
    others = [x for x in members if x is not m]
    pairs = between([m], others, False) if run.random.random() < 0.5 else between(others, [m], False)
    state = run.random.choice(["cut", "hold"])
    links(run, pairs, state=state)
    yield "%s, %s" % (" ".join("%s>%s" % (a.name, b.name) for a, b in pairs), state)
    links(run, pairs)
    yield "the links are open"


def bridge(run):
    """Two halves that only one member can talk to (and with three: two that cannot hear each other)."""
    members = list(run.members)
    run.random.shuffle(members)
    half = (len(members) - 1) // 2
    left, middle, right = members[:half], members[half], members[half + 1:]
    pairs = between(left, right)
    state = run.random.choice(["cut", "hold"])
    links(run, pairs, state=state)
    yield "%s - %s - %s, %s" % ("".join(m.name for m in left), middle.name, "".join(m.name for m in right), state)
    links(run, pairs)
    yield "the links are open"


def bad_links(run):
    """Delay, loss, duplication, reordering of messages, on some links or all."""
    pairs = [(a, b) for a in run.members for b in run.members if a is not b]
    if run.random.random() < 0.5:
        pairs = run.random.sample(pairs, run.random.randrange(1, len(pairs)))
    how = {
        "delay": run.random.choice([0, 1, 5, 20, 100]), "jitter": run.random.choice([0, 1, 10, 100]),
        "loss": run.random.choice([0, 5, 50, 200]), "dup": run.random.choice([0, 20, 200]),
        "reorder": run.random.choice([0, 20, 200]),
    }
    links(run, pairs, **how)
    yield "%d links: %s" % (len(pairs), " ".join("%s=%d" % i for i in how.items() if i[1]))
    links(run, pairs)
    yield "the links are good"


def reset(run):
    """Connections break, again and again."""
    for _ in range(run.random.randrange(1, 6)):
        for a in run.members:
            for b in run.members:
                if a is not b and run.random.random() < 0.5:
                    run.net.tell("reset %s %s" % (a.name, b.name))
        time.sleep(run.random.random() * 0.3)
    yield "connections"


def transfer(run):
    up = run.up()
    if len(up) < 2:
        return
    asked, to = run.random.sample(up, 2)
    id_ = to.ask("SELECT dust_id()")
    if id_ is None:
        return
    got = asked.ask("SELECT dust_transfer(%d)" % id_, 40)
    yield "to %s: %s" % (to.name, "done" if got is not None else "not done")


def checkpoint(run):
    for m in run.up():
        if run.random.random() < 0.7:
            m.start("sql", conn="main", sql="SELECT dust_checkpoint()", params=[])
            run.databases.checkpoint(m)
    yield "on some"


def long_reader(run):
    m = run.pick(0)
    if m is None:
        return
    m.py("import client; client.hold_snapshot(arg)", m.path, conn="long")
    yield "on " + m.name
    wrong = m.py("import client; result = client.drop_snapshot()", conn="long")
    if wrong:
        run.violations.append("snapshot: a long reader on %s saw %s" % (m.name, wrong))
    yield "it saw nothing change" if not wrong else "it saw changes: %s" % wrong


def disk_full(run):
    m = run.pick()
    if m is None:
        return
    m.disk(run.random.choice([1, 3]))
    yield m.name
    m.disk(0)
    yield m.name + " has space again"


def disk_full_everywhere(run):
    how = run.random.choice([1, 3])
    for m in run.members:
        m.disk(how)
    yield "all"
    for m in run.members:
        m.disk(0)
    yield "all have space again"


def disk_errors(run):
    m = run.pick()
    if m is None:
        return
    m.disk(2)
    yield m.name
    m.disk(0)
    yield m.name + "'s disk is well again"


def with_flushes(run, ms):
    m = run.pick()
    if m is None:
        return
    m.flush(ms)
    yield "%s, %d ms" % (m.name, ms)
    m.flush(0)
    yield m.name + "'s disk is quick again"


def slow_disk(run):
    yield from with_flushes(run, run.random.choice([30, 300, 2000]))


def hung_disk(run):
    yield from with_flushes(run, HANGS)


def closed_port(run):
    """Nothing reaches one member, while its own calls still get out."""
    m = run.pick() or run.members[0]
    pairs = between([x for x in run.members if x is not m], [m], False)
    links(run, pairs, state="hold")
    yield m.name
    links(run, pairs)
    yield "the port is open"


def clock_jump(run):
    for m in run.members:
        m.wall_clock(run.random.choice([0, 3600, -3600, 86400 * 365, -86400 * 365, 1, -1]) * 1000)
    yield "hours, years"


def replace(run):
    """A member is removed, and joins again as a new one, with nothing."""
    up = run.up()
    if len(up) < len(run.members):
        return
    m = run.pick(0.3)
    others = [x for x in up if x is not m]
    id_ = m.ask("SELECT dust_id()")
    run.leaving.add(m)  # without an answer it may yet be removed
    if id_ is None or run.random.choice(others).ask("SELECT dust_remove(%d)" % id_, 40) is None:
        return
    m.wipe()
    yield "%s is removed" % m.name
    m.join_again(others)
    run.leaving.discard(m)
    yield "%s has joined" % m.name


def move_members(members):
    for m in members:
        m.kill9()
        m.move()
    yield "%s killed, and given other addresses" % ", ".join(m.name for m in members)
    for m in members:
        m.come_back()


def move(run):
    m = run.pick()
    if m is not None:
        yield from move_members([m])


def move_all(run):
    yield from move_members(run.up())


def lose_disk(run):
    """A member comes back with nothing, at its address. Nobody removes it."""
    m = run.pick()
    if len(run.up()) < len(run.members) or run.leaving or \
            m.ask("SELECT count(*) FROM dust_members WHERE role = 'voter' AND state = 'up'") != \
            sum(x.name != "s" for x in run.members):
        return
    m.wipe()
    yield "%s has lost its disk" % m.name
    m.join_again([x for x in run.members if x is not m])
    yield "%s has replaced itself" % m.name


def takeover(run):
    """Only the host process is killed, and the client process or `dust run` takes over."""
    m = run.pick()
    if m is None or m.client_process is None:
        return
    m.services.kill()
    m.server.kill()
    heirs = [p for p in (m.client_process, m.view.process) if p is not None]
    m.client_process.py("import client, command_client; client.takeover.set(); command_client.hold()")
    for p in heirs:
        p.freeze()  # it must not append to the undo log before that is mended
    cluster.Worker.kill9(m)
    power.mend(m.undo)
    for p in run.random.sample(heirs, len(heirs)):
        p.thaw()
    yield m.name
    for p in heirs:
        p.freeze()  # or the second one would take over when the first is killed
    m.kill9()
    m.come_back()
    yield m.name + " is back"


def abort_version(run):
    """A member is cut off just before a commit, and runs more transactions on top of that version (client.Witness). The other
    members go on writing, so the version aborts. The member's ordinary clients rest, or they would hold the write lock;
    those of the others rest until the cut, or they would take the write lease away."""
    m = run.pick(0.5)
    if len(run.up()) < len(run.members):
        return
    writer = run.random.choice(m.processes())
    others = [x for x in run.members if x is not m]
    pairs = between([m], others)

    def writes_elsewhere():
        return others[0].ask("SELECT max(n) FROM hist", 3) or 0

    def tell(members, code):
        for p in [p for x in members for p in x.processes() + [x.view.process] if p is not None]:
            p.py("import client; client." + code)

    try:
        tell(run.members, "running.clear()")
        time.sleep(0.15)  # for the operations under way
        if not writer.py("import client; result = client.begin_doomed()"):
            return
        links(run, pairs, state="cut")
        writer.py("import client; client.commit_doomed()")
        tell(others, "resume()")
        before, end = writes_elsewhere(), time.monotonic() + 5 * SLOW
        while writes_elsewhere() < before + 3 and time.monotonic() < end:  # a few may have been on their way
            time.sleep(0.05)
    finally:
        links(run, pairs)
        tell(run.members, "resume()")
    yield "in " + writer.name


FAULTS = [kill, kill_majority, kill_all, power_lost, power_lost_everywhere, freeze, partition, partition_one_way, bridge,
          bad_links, reset, transfer, checkpoint, long_reader, disk_full, disk_full_everywhere, disk_errors, clock_jump,
          replace, move, move_all, lose_disk, takeover, abort_version, view_process.signal_storm, view_process.kill_view,
          slow_disk, hung_disk, closed_port, *supervised.FAULTS, *everything.FAULTS, *survival.FAULTS]
ALONE = [replace, lose_disk, takeover, abort_version, hung_disk, *supervised.ALONE,
         *survival.FAULTS]  # never combined with another fault
AFTER_UPGRADE = [replace, lose_disk, takeover]  # these could take the last older host process out of the cluster early
BY_NAME_ONLY = supervised.FAULTS + everything.FAULTS + survival.FAULTS


def main():
    p = argparse.ArgumentParser(description="a cluster under faults")
    p.add_argument("--seed", type=int, default=None)
    p.add_argument("--seconds", type=float, default=60)
    p.add_argument("--members", type=int, default=3, choices=[3, 5])
    p.add_argument("--databases", type=int, default=1, help="that last; with more than one, others also come and go")
    p.add_argument("--supervise", action="store_true", help="also hang and crash a server under `dust run --data`")
    p.add_argument("--everything", action="store_true", help="several databases, --supervise, a key, a spare, an archive, "
                   "the feed, a webhook and HTTP")
    p.add_argument("--upgrade", action="store_true", help="from DUST_OTHER_LIB, an earlier release")
    p.add_argument("--threads", type=int, default=4, help="of each member; half run in a client process")
    p.add_argument("--pause", type=float, default=0.025, help="of each client between operations, seconds at most")
    p.add_argument("--faults", default="", help="comma list of " + " ".join(f.__name__ for f in FAULTS))
    p.add_argument("--key", choices=["yes", "no"], help="whether the cluster is given a key file; else the seed says")
    p.add_argument("--sqlite", default=",".join(static_sqlite.AGES), help="under the view: comma list of old current debian")
    p.add_argument("--keep", default=None, help="move the folder there")
    p.add_argument("--quiet", action="store_true")
    args = p.parse_args()
    args.faults = [f for f in args.faults.split(",") if f]
    if args.everything:
        args.databases, args.supervise = max(args.databases, 2), True
    if args.seed is None:
        args.seed = random.SystemRandom().randrange(1 << 30)
    unknown = set(args.faults) - {f.__name__ for f in FAULTS}
    if unknown:
        p.error("no such fault: " + " ".join(sorted(unknown)))
    if args.upgrade and LIBS[0] == LIBS[1]:
        p.error("--upgrade needs the older release's library in DUST_OTHER_LIB")
    run = Run(args)
    result = run.main()
    os.environ["DUST_KEEP"] = "1"
    for m in run.members:
        if m.start_number and m.alive() and m.frozen:
            m.thaw()
    keep = args.keep or (run.box.dir if result["violations"] else None)
    run.net.close()
    if keep is None:
        os.environ["DUST_KEEP"] = ""
    run.box.shut()
    if args.keep:
        shutil.rmtree(args.keep, ignore_errors=True)
        shutil.move(run.box.dir, args.keep)
    print(json.dumps({k: v for k, v in result.items() if k != "violations"}))
    for v in result["violations"][:20]:
        print("VIOLATION " + v)
    if len(result["violations"]) > 20:
        print("… and %d more" % (len(result["violations"]) - 20))
    print("%d operations, %d faults, %d violations, seed %d, %.0f s%s" % (
        result["operations"], result["faults"], len(result["violations"]), args.seed, result["took"],
        "" if keep is None else ", kept in " + keep), flush=True)
    return 1 if result["violations"] else 0


if __name__ == "__main__":
    sys.exit(main())
