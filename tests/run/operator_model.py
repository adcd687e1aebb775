#!/usr/bin/python3
"""A seeded operator copies a directory and puts it back, in every way, and follows only the remedies that dust prints.

A state is a number, which two databases and a file all have, with one more file that is named after it. A third
database is the program's own backup of some state. At each start the application has to find one state whole, and one
that the operator could expect. An archive has to restore the present state after each step.

The model leaves out what dust does not promise:
- A copy of a running service that is not put back whole may lack its last seconds, so it follows a checkpoint.
- A machine that has lost dust's state can join again only if both others are up.
- A container remembers nothing. It cannot know a restore on all machines, or, if it is alone, one without dust's state.

Power cuts and full disks need root. With DUST_TMP=/dev/shm, the disks are in memory."""
import argparse
import multiprocessing
import os
import random
import re
import shutil
import signal
import sys
import time
import traceback
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path

sys.path[:0] = [str(Path(__file__).resolve().parents[1] / "lib")]

from cluster import Box, plain, release_ports, wait_until  # noqa: E402
from operator_machines import CUTS, MEGABYTE, OperatorMachine, OperatorSite, can_have_disks  # noqa: E402
from settling import settle  # noqa: E402

WRITE = """rm -f data/only-*.txt; echo {0} > data/only-{0}.txt; echo {0} > data/state.txt; mkdir -p data/sub
    for db in data/app.db data/sub/queue.db; do
        sqlite3 $db '.timeout 30000' 'CREATE TABLE IF NOT EXISTS starts AS SELECT 0 AS n' \\
            "CREATE TABLE IF NOT EXISTS t(x); DELETE FROM t; INSERT INTO t VALUES('{0}')"
    done
"""
GROW = "sqlite3 data/sub/queue.db 'DROP TABLE IF EXISTS bulk; CREATE TABLE bulk AS SELECT randomblob(2000000)'\n"
CHECKPOINT = """for db in $(find data -name '*.db' ! -path '*-dust/*'); do
        dust sql 'PRAGMA wal_checkpoint(TRUNCATE)' $db
    done
"""

# What the program does by itself. Each but the last leaves the present state in backup.db.
DELETE_BACKUP = "rm -f data/backup.db data/backup.db-wal data/backup.db-shm\n"
COPY_TO_BACKUP = ("sqlite3 data/app.db '.timeout 30000' 'PRAGMA wal_checkpoint(TRUNCATE)'\n" + DELETE_BACKUP +
                  "cp data/app.db data/backup.db\n")
OWN_CHANGES = {
    "copy": COPY_TO_BACKUP,
    "flushed copy": COPY_TO_BACKUP + "sync data/backup.db data\n",
    "rename of a new database": "sqlite3 data/app.db '.timeout 30000' '.backup data/next'\n" + DELETE_BACKUP +
                                "mv data/next data/backup.db\n",
    "rename of an old database": DELETE_BACKUP + "mv data/sub/queue.db data/backup.db\n",
    "deletion": DELETE_BACKUP,
}

# tar exits with 1 if a file changes, as dust's own do all the time. A copy that a checkpoint has torn is made again.
TAR = """stamps() {{ find data -type f ! -path '*-dust/*' -printf '%p %T@\\n'; }}
    until before=$(stamps); tar cSf {0}.tar -C data . || [ $? = 1 ] && [ "$before" = "$(stamps)" ]; do :; done
    mkdir {0}; tar xf {0}.tar -C {0}; rm {0}.tar"""
COPIES = {
    "in a pause": "cp -a data {0}",
    "stopped": "cp -a data {0}",
    "stopped, by tar": TAR,
    "running, by tar": TAR,
    "running, by tar after a checkpoint": CHECKPOINT + TAR,
    "dust backup": "dust backup data {0}/",
}

DELETE_WALS = "rm -f data/*.db-wal data/sub/*.db-wal; "
UNPACK = "tar cSf - -C {0} . | tar xf - -C data"
SPARING_STATE = {
    "over": DELETE_WALS + "cp -a {0}/* data/",
    "after rm": "rm -rf data/*; cp -a {0}/* data/",
}
WHOLE = {
    "whole after rm": "rm -rf data; cp -a {0} data",
    "whole by tar": "rm -rf data; mkdir data; " + UNPACK,
    "whole by rsync": "rsync -acS --delete {0}/ data/",
    "whole by swapping": "rm -rf failed; mv data failed; cp -a {0} data",
}
PUT_BACKS = {
    **SPARING_STATE,
    **WHOLE,
    "over by tar": DELETE_WALS + UNPACK,
    "without hidden files": "rm -rf data; mkdir data; cp -a {0}/* data/",
}
RESUME_REMEDY = "run `dust resume /"  # with the directory


@dataclass(frozen=True)
class State:
    number: int
    backups: frozenset  # the numbers that backup.db may have, with None if it may be missing
    has_leftovers: bool = False  # a copy was put over the directory, which keeps the files that it lacks

    def matches(self, found):
        number = str(self.number)
        named = {value for name, value in found.items() if name.startswith("only-")}
        backups = [None if backup is None else [str(backup)] for backup in self.backups]
        return (found.get("state.txt") == number and found.get("app.db") == found.get("sub/queue.db") == [number] and
                (number in named if self.has_leftovers else named == {number}) and found.get("backup.db") in backups)


@dataclass(frozen=True)
class Copy:
    path: str
    state: State
    origin: OperatorMachine
    made: str

    @property
    def has_hidden_files(self):
        return self.made not in ("before dust", "dust backup")

    def ways_back(self, m, may_replace_state):
        ways = list(PUT_BACKS if may_replace_state else SPARING_STATE)
        if self.made == "running, by tar":
            return [way for way in ways if way in WHOLE]
        if not m.is_container or len(m.founders) > 1:
            return ways
        return [way for way in ways if way != "without hidden files"] if self.has_hidden_files else list(SPARING_STATE)


def read_directory(top):
    """In the form of the application's reports."""
    found = {str(path.relative_to(top)): path.read_text().strip() for path in top.rglob("*.txt")}
    for path in top.rglob("*.db"):
        found[str(path.relative_to(top))] = [x for x, in plain(path, "SELECT x FROM t")]
    return found


class Operator:
    def __init__(self, site, seed):
        self.site, self.chance, self.steps = site, random.Random(seed), []
        self.state, self.newest = State(0, frozenset([0])), 0
        self.copies, self.down = [], None
        self.is_in_containers = self.chance.random() < 0.2
        self.archive = f"file://{site.box.path('archive')}" if self.chance.random() < 0.5 and len(site) == 1 else None
        self.may_lose_archive = False  # the machine cannot prove that it is the archive's

    @property
    def up(self):
        return self.site.besides(self.down)

    def note(self, text):
        self.steps.append(text)

    # ---- judging ----

    def judge_starts(self, machines, allowed):
        """Returns whether one of them was on the present state."""
        is_current = False
        for m in machines:
            for found in m.new_reports():
                m.starts_seen += 1
                assert any(state.matches(found) for state in allowed), f"{m.name} has started on {found}, not {allowed}"
                is_current = is_current or self.state.matches(found)
        return is_current

    def await_state(self, earlier=None, check=lambda: None):
        """Until the application has started on the present state. It may start on the earlier one before that."""
        def has_started():
            check()
            return self.judge_starts(self.up, [self.state, earlier] if earlier else [self.state])
        wait_until(f"the application starts on {self.state}", has_started, 90, 0.1)
        self.await_rest()

    def await_rest(self):
        if not self.down:
            settle(self.site)
        self.site.holder = wait_until("one runs it", lambda: [
            m for m in self.up if not m.dust("ready", "--lock", "app", code=None)], 90, 0.2)[0]
        self.judge_starts(self.up, [self.state])

    def watch_untouched(self, machines):
        """Returns a check that none of these takes itself for replaced from now on."""
        starts = [(m, len(m.log())) for m in machines]

        def check():
            for m, start in starts:
                blamed = re.search(f".*({RESUME_REMEDY}|was replaced).*", m.log()[start:])
                assert not blamed, f"nobody has touched {m.name}, but it says: {blamed[0]}"
        return check

    def await_archive(self):
        m, trial = self.site[0], Path(self.site.box.path("trial"))
        found = []

        def restores_state():
            if self.may_lose_archive and "dust recover --in-place" in m.log():
                self.recover(m)
            shutil.rmtree(trial, ignore_errors=True)
            done = m.attempt(m.command, "restore", self.archive, f"{trial}/")
            found.append(read_directory(trial) if done.returncode == 0 else {"error": done.stderr})
            return self.state.matches(found[-1])
        try:
            wait_until(f"the archive restores {self.state}", restores_state, 60, 0.5)
        finally:
            self.note(f"the archive has {found[-1:]}")

    # ---- commands and remedies ----

    def install(self):
        self.note(f"in containers: {self.is_in_containers}; archive: {self.archive}")
        self.site[0].shell(WRITE.format(0) + "cp data/app.db data/backup.db; cp -a data ../copy-0")
        self.copies.append(Copy("../copy-0", self.state, self.site[0], "before dust"))
        for m in self.site:
            m.is_container = self.is_in_containers
            m.flags = ["--archive", self.archive, "--archive-interval", "200ms"] if self.archive else []
            m.start()
        self.await_state()

    def pause(self):
        m = self.chance.choice(self.up)
        self.note("pause on " + m.name)
        return m, m.dust("pause")

    def try_resume(self, m, *flags):
        """Returns what it says if it fails."""
        done = m.attempt(m.command, "resume", "data", *flags)
        said = done.stdout + done.stderr
        self.note(f"resume {' '.join(flags)} on {m.name}: {done.returncode}: {said.strip()}")
        return said if done.returncode != 0 else None

    def resume(self, m, *flags):
        failure = self.try_resume(m, *flags)
        assert failure is None, failure

    def recover(self, m):
        self.note("the remedy: recover")
        m.stop()
        m.dust("recover", "--in-place")
        self.may_lose_archive = False
        m.start()
        self.await_state()

    def stop(self, machines):
        self.note("stop " + " ".join(m.name for m in machines))
        for m in machines:
            m.process.p.terminate()
        for m in machines:
            m.stop()

    def start(self, machines):
        """The last one may come so late that the others have elected a leader."""
        order = self.chance.sample(machines, len(machines))
        delay_s = self.chance.choice([0, 3]) if len(machines) == 3 else 0
        self.note(f"start {' '.join(m.name for m in order)}, the last after {delay_s} s")
        for m in order[:-1]:
            m.start()
        time.sleep(delay_s)
        order[-1].start()

    def new_state(self):
        """Returns the script that writes it."""
        self.newest += 1
        self.state = State(self.newest, self.state.backups)
        return WRITE.format(self.newest)

    def choose_put_back(self, m, may_replace_state):
        """There is always one, because the copy from before dust needs none of its state."""
        copies = [copy for copy in self.copies if copy.ways_back(m, may_replace_state)]
        copy, = self.chance.choices(copies, [5 if copy.has_hidden_files else 1 for copy in copies])
        return copy, self.chance.choice(copy.ways_back(m, may_replace_state))

    def put_back(self, machines, copy, how):
        self.note(f"{copy.path} of {copy.origin.name} ({copy.made}) {how} on {' '.join(m.name for m in machines)}")
        for m in machines:
            m.shell(PUT_BACKS[how].format(copy.path))
        if not how.startswith("over"):
            self.state = copy.state
        elif None in copy.state.backups:
            self.state = State(copy.state.number, copy.state.backups | self.state.backups, has_leftovers=True)
        else:
            self.state = replace(copy.state, has_leftovers=True)
        if self.is_in_containers and how not in SPARING_STATE:
            self.may_lose_archive = True

    def await_restore(self, m, copy, earlier, check=lambda: None):
        """After the start. A single member needs no command, unless the copy is of a paused directory, or is torn and
        on a machine without a record."""
        def starts_or_says_how():
            check()
            return m.new_reports() or RESUME_REMEDY in m.log()
        wait_until(f"{m.name} takes the restore, or says how", starts_or_says_how, 90, 0.1)
        if not m.new_reports():
            is_torn = self.may_lose_archive and "the readable part ends" in m.log()
            assert len(self.site) > 1 or copy.made == "in a pause" or is_torn, "a single member waits for a command"
            assert "dust resume" in m.dust("doctor", code=None)
            self.resume(m)
        assert self.state.matches(wait_until("it starts there", m.new_reports, 90)[0]), "the restore is ignored"
        self.await_state(earlier, check)

    # ---- the steps ----

    def write(self):
        self.site.holder.dust("exec", "--", "sh", "-ec", self.new_state())

    def copy(self):
        kinds = [how for how in COPIES if not (self.down and how.startswith("stopped"))]
        how, = self.chance.choices(kinds, [3 if how == "running, by tar" else 1 for how in kinds])
        m = self.chance.choice(self.up)
        if how == "running, by tar":
            self.write()  # so that only the log has the state
        if how == "dust backup" or self.down and how != "in a pause":
            m = self.site.holder
        elif how != "in a pause":
            self.await_rest()  # a waiting member writes the files out up to a second later
        copy = Copy(f"../copy-{len(self.copies)}", self.state, m, how)
        self.copies.append(copy)
        self.note(f"{copy.path}: {how} on {m.name}, {self.state}")
        if how == "in a pause":
            m.dust("pause")
            m.shell(COPIES[how].format(copy.path))
            self.resume(m)
            self.await_state()
        elif how.startswith("stopped"):
            m.stop()
            m.shell(COPIES[how].format(copy.path))
            m.start()
            self.await_state() if m is self.site.holder else self.await_rest()
        else:
            m.shell(COPIES[how].format(copy.path))

    def put_back_in_a_pause(self):
        m, said = self.pause()
        restarts = self.chance.random() < 0.3
        if restarts:
            self.stop([m])
        self.put_back([m], *self.choose_put_back(m, "hidden files" not in said))
        if restarts:
            m.start()
        self.resume(m)
        self.await_state()

    def put_back_while_stopped(self):
        """The copy is older than the directory, as any backup of a running application is."""
        self.write()
        self.await_rest()
        m, earlier = self.chance.choice(self.up), self.state
        stopped = self.up if self.down or self.chance.random() < 0.6 else [m]
        copy, how = self.choose_put_back(m, not self.down)
        self.stop(stopped)
        self.put_back([m], copy, how)
        self.start(stopped)
        self.await_restore(m, copy, earlier, self.watch_untouched(x for x in self.up if x is not m))

    def put_back_everywhere(self):
        if self.down or self.is_in_containers:
            return self.put_back_while_stopped()
        self.write()
        self.await_rest()
        first, *others = self.chance.sample(self.site, len(self.site))
        self.stop(self.site)
        self.put_back(self.site, *self.choose_put_back(first, True))
        self.start(self.site)
        for m in self.site:
            m.says(RESUME_REMEDY)
        self.resume(first)
        for m in others:
            assert "--use cluster" in m.log()
            self.resume(m, "--use", "cluster")
        self.await_state()

    def put_back_on_a_new_machine(self):
        """The single member is lost with its disk."""
        copies = [copy for copy in self.copies if copy.has_hidden_files]
        if not copies:
            return self.copy()
        self.write()
        m, copy = self.site[0].kill(), self.chance.choice(copies)
        m.shell("rm -rf data state; mkdir data state")
        self.put_back([m], copy, self.chance.choice(list(WHOLE)))
        self.may_lose_archive = True
        m.start()
        self.await_restore(m, copy, None)

    def migrate(self):
        m, _ = self.pause()
        m.shell(self.new_state())
        m.dust("exec", "--", "true")
        self.resume(m)
        self.await_state()

    def migrate_on_a_full_disk(self):
        m, _ = self.pause()
        before = self.state
        free_bytes = int(self.chance.choice([0.3, 1, 2, 3, 5, 7, 10, 14, 20]) * MEGABYTE)
        way_out = self.chance.choice(["finish", "use cluster", "roll back"])
        self.note(f"{free_bytes} bytes are free; if that fails, {way_out}")
        m.shell("rm -rf ../before; mkdir ../before; cp -a data/* ../before\n" + self.new_state() + GROW)
        m.fill_disk(free_bytes)
        failure = self.try_resume(m)
        # If it is the application that lacks room, the migration is committed, and a later start has to find it.
        if failure is not None and not re.search("the pause is over|exited with", failure):
            assert re.search("room|space|full", failure), failure
            self.leave_failed_resume(m, failure, way_out, before)
        m.free_all()
        self.await_state()

    def leave_failed_resume(self, m, failure, way_out, before):
        needed = re.search(r"[Ff]ree (\d+) MB", failure)
        if needed and way_out == "finish":
            m.free(int(needed[1]))
        else:
            m.free_all()
        if way_out == "use cluster":
            refusal = self.try_resume(m, "--use", "cluster")
            if refusal is None:
                self.state = before
                return
            assert "only be finished" in refusal, refusal
        elif way_out == "roll back":
            m.shell(PUT_BACKS["after rm"].format("../before"))
            self.state = before
        self.resume(m)

    def fail_to_upgrade(self):
        m, _ = self.pause()
        before = self.state
        m.shell("rm -rf before; cp -a data before; touch ../broken\n" + self.new_state())
        m.dust("resume", "--timeout", "5s", code=None)
        wait_until("it fails", lambda: "exited with 9" in m.log(), 90)
        m.dust("pause")
        m.shell("rm ../broken; rm -rf data/*; cp -a before/* data")
        self.state = before
        self.resume(m)
        self.await_state()

    def restart(self):
        machines = self.up if self.down or self.chance.random() < 0.5 else [self.site.holder]
        if self.chance.random() < 0.5:
            self.stop(machines)
            self.start(machines)
            self.await_state(check=self.watch_untouched(self.up))
        else:
            self.crash(machines, cut=None)

    def crash(self, machines, cut):
        self.note(f"crash of {' '.join(m.name for m in machines)}; power cut: {cut}")
        for m in machines:
            m.kill()
        for m in machines if cut else []:
            m.lose_power(cut)
        self.start(machines)
        self.await_state(check=self.watch_untouched(self.up))

    def crash_after_own_change(self):
        """The commits before and after the change have returned, and so has a change that a commit follows."""
        change = self.chance.choice(list(OWN_CHANGES))
        ends_with_commit = self.chance.random() < 0.6 or change in ("copy", "rename of an old database")
        delay_s = self.chance.choice([0, 0, 0.1, 1, 6]) * self.chance.random()
        self.note(f"{change}; a commit follows: {ends_with_commit}; then {delay_s:.2f} s")
        script = self.new_state() + OWN_CHANGES[change]
        backups = frozenset([None if change == "deletion" else self.state.number])
        if ends_with_commit:
            script += self.new_state()
        elif change != "flushed copy":
            backups |= self.state.backups | {None}
        self.state = replace(self.state, backups=backups)
        self.site.holder.dust("exec", "--", "sh", "-ec", script)
        time.sleep(delay_s)
        machines = self.up if self.down or self.chance.random() < 0.6 else [self.site.holder]
        self.crash(machines, self.chance.choice([*CUTS, *CUTS, None]))

    def lose_or_regain_a_machine(self):
        if self.down:
            self.down.start()
            self.down = None
            self.await_rest()
        else:
            self.down = self.chance.choice(self.site.besides(self.site.holder)).kill()
            wait_until("that is known", lambda: ["down"] in self.up[0].rows("SELECT state FROM dust_members"),
                       every=0.2)

    def run(self, n_steps):
        weights = {self.write: 1, self.copy: 3, self.put_back_in_a_pause: 2, self.put_back_while_stopped: 5,
                   self.migrate: 1, self.migrate_on_a_full_disk: 2, self.fail_to_upgrade: 1, self.restart: 1,
                   self.crash_after_own_change: 4}
        if len(self.site) == 1:
            weights |= {self.put_back_on_a_new_machine: 1}
        else:
            weights |= {self.put_back_everywhere: 1, self.lose_or_regain_a_machine: 1}
        steps = self.chance.choices(list(weights), list(weights.values()), k=n_steps)
        self.install()
        for step in [self.copy, *steps, self.write]:
            self.note("-- " + step.__name__)
            step()
            if self.archive:
                self.await_archive()


def run_sequence(box, n_members, seed, n_steps):
    with OperatorSite(box, n_members) as site:
        operator = Operator(site, seed)
        try:
            operator.run(n_steps)
        except BaseException as failure:
            failure.add_note("\n".join([f"seed {seed}:", *operator.steps, *(f"== {m.name}\n{m.log()}" for m in site)]))
            raise


def try_seed(args, seed):
    """Returns the report of a failure."""
    try:
        with Box("operator") as box:
            run_sequence(box, args.members, seed, args.steps)
    except Exception as failure:
        summary = " ".join(str(failure).split())[:300]
        return f"{traceback.format_exc()}FAILED: seed {seed}: {summary}"
    finally:
        release_ports()
    return None


def begin_job():
    """Linux shares the processors among sessions. In one session, the members of all jobs would starve together."""
    os.setsid()
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))  # the pool ends it so, and its machines have to end too


def main():
    parser = argparse.ArgumentParser(description=__doc__.split("\n")[0])
    parser.add_argument("--members", type=int, choices=[1, 3], default=3)
    parser.add_argument("--first", type=int, default=1, help="the first seed")
    parser.add_argument("--count", type=int, default=10, help="how many sequences to run")
    parser.add_argument("--steps", type=int, default=5, help="how many steps follow the first copy")
    parser.add_argument("--jobs", type=int, default=1, help="how many sequences run at once")
    args, n_failed = parser.parse_args(), 0
    if not can_have_disks():
        parser.error("power cuts and full disks need root and loop devices")

    # A forked process would choose the same ports as the others.
    with multiprocessing.get_context("spawn").Pool(min(args.jobs, args.count), begin_job) as pool:
        for report in pool.imap_unordered(partial(try_seed, args), range(args.first, args.first + args.count)):
            if report:
                n_failed += 1
                print(report, flush=True)
    print(f"{args.count} sequences, {n_failed} failed")
    return n_failed != 0


if __name__ == "__main__":
    sys.exit(main())
