"""A seeded model of a program: random calls of SQLite's on several connections, in each of the WAYS to use dust.

program_calls.py makes a sequence from a seed, program_driver.py runs it on a member, and program_replay.py judges
what it saw by a plain file. After each sequence, `dust backup` has to equal that file. This file runs the processes,
and shortens a sequence that fails. test_program.py runs a few hundred. For more:

    DUST_TMP=/dev/shm /usr/bin/python3 tests/sql/program_run.py auto --first 1 --count 20000"""
import argparse
import collections
import contextlib
import dataclasses
import json
import os
import select
import subprocess
import sys
import time

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), "..", "lib"))
import cluster  # noqa: E402
import program_calls  # noqa: E402
import program_replay  # noqa: E402
from capi import DONE  # noqa: E402
from program_driver import BUSY, IOERR, NOT_MADE, WRITING, Answer, is_refusal  # noqa: E402
from program_replay import OUTSIDE, Violation  # noqa: E402

WAYS = ["extension", "auto", "view"]
CONTROL = "plain"  # a way without dust, in which a violation is a mistake of the model's
DRIVER = [cluster.PYTHON, "-S", os.path.join(os.path.dirname(os.path.abspath(__file__)), "program_driver.py")]
SHORT_IDLE_S, LONG_IDLE_S = 0.5, 3600  # values of idle_timeout. dust accepts no shorter one.
DEADLINE_S = 60
LEASE = "SELECT dust_status('read_lease')"
LEASE_S = 0.2  # a commit that takes longer may have stopped waiting for the view


class Site:
    """A member, the program on it, and another process that sometimes writes."""

    def __init__(self, way, idle_timeout_s, counts):
        self.way, self.box, self.outsider = way, cluster.Box("program"), None
        self.path = self.box.path("data/app.db")
        self.counts = counts
        os.mkdir(self.box.path("data"))
        command = [*DRIVER, self.path]
        if way == "extension":
            command += [cluster.LIB, "file:%s?vfs=dust&bind=%s" % (self.path, cluster.address())]
        elif way != CONTROL:
            command = [cluster.DUST, "run", "--data", "data", "--bind", cluster.address(), "--no-restart",
                       *(["--builtin-sqlite", "--", "env", "-u", "LD_PRELOAD"] if way == "view" else ["--"]), *command]
        options = {"DUST_IDLE_TIMEOUT": "%d" % (idle_timeout_s * 1000), "DUST_SCRUB_INTERVAL": "1h"}
        self.program = cluster.Process(self.box, command, options, "program")

    def close(self):
        try:
            self.program.end(10)
        except cluster.Late:
            self.program.p.terminate()
            self.program.end()
        finally:
            self.box.shut()

    def ask(self, *request):
        pipes = self.program.p
        print(json.dumps(request), file=pipes.stdin, flush=True)
        if not select.select([pipes.stdout], [], [], DEADLINE_S * cluster.SLOW)[0]:
            raise Violation("the program hangs", "".join(self.program.stderr[-20:]))
        line = pipes.stdout.readline()
        if not line:
            raise Violation("the program has ended",
                            "with %s\n%s" % (self.program.end(), "".join(self.program.stderr[-20:])))
        return json.loads(line)

    def make(self, calls):
        """Returns the last answer."""
        began = time.monotonic()
        if calls:
            self.trace += zip(calls, (Answer(*answer) for answer in self.ask("calls", calls)))
        self.calls_s += time.monotonic() - began
        return self.trace[-1][1] if calls else None

    # ---- the other process ----

    def write_outside(self, sql, values, wait_s):
        """Returns the entry for the trace, or None if the write lock was not free."""
        self.outsider = self.outsider or self.box.worker("outsider", load=self.way != CONTROL)
        self.outsider.open(self.path, timeout=wait_s)
        try:
            began = time.monotonic()
            self.outsider.sql(sql, *values)
            is_prompt = time.monotonic() - began < LEASE_S
            self.had_lease = is_prompt and self.way == "view" and self.outsider.one(LEASE) == "held"
        except cluster.SqlError as error:
            if not error.name.startswith("SQLITE_BUSY"):
                raise Violation("another process cannot write", error) from None
            return None
        finally:
            self.outsider.close()
        self.counts["outside commits"] += 1
        return ["sql", OUTSIDE, sql, values], Answer(DONE, [], True, 0, False, "")

    def close_if_pinned(self, sequence):
        """With a rollback journal or exclusive locking, the view may keep others' commits from open connections."""
        if sequence.changes_modes:
            self.make(closing_calls(sequence))

    def outside(self, sequence, _, sql, values):
        self.close_if_pinned(sequence)
        if WRITING not in {call[1]: seen.state for call, seen in self.trace}.values():
            entry = self.write_outside(sql, values, 0)

            # Without a read lease, as on an overloaded machine, the view may show a commit late to open connections.
            if entry and self.way == "view" and not self.had_lease:
                self.make(closing_calls(sequence))
                self.counts["commits without a lease"] += 1
            self.trace += filter(None, [entry])

    def overtake(self, sequence, c, query):
        """Aborts a commit in the cluster: the transaction is idle until it has lost the write lock to the other
        process. That one's commit comes later in the trace, because the transaction never sees it."""
        seen = self.make([["sql", c, "BEGIN"], ["sql", c, "INSERT INTO main.log VALUES('overtaken')"]])
        if seen.code != DONE or self.way == CONTROL:
            return
        entry = self.write_outside("INSERT INTO log VALUES('overtakes')", [], DEADLINE_S / 2)
        if entry is None:
            raise Violation("an idle transaction keeps the write lock")
        if self.make([["sql", c, *query], ["sql", c, "COMMIT"]]).code == DONE:
            raise Violation("a transaction commits without the write lock", at=len(self.trace) - 1)
        self.make([["sql", c, "ROLLBACK"]])
        self.close_if_pinned(sequence)
        self.trace.append(entry)
        self.counts["overtaken commits"] += 1

    # ---- a sequence ----

    def record(self, sequence):
        self.trace, self.calls_s, calls = [], 0, []
        self.ask("begin", sequence.encoding, sequence.journal_mode, sequence.connections)
        for call in sequence.calls:
            if call[0] in ("outside", "overtake"):
                self.make(calls)
                getattr(self, call[0])(sequence, *call[1:])
                calls = []
            else:
                calls.append(call)
        self.make(calls + closing_calls(sequence))
        self.ask("end")

    def backup(self):
        if self.way == CONTROL:
            return self.path
        path = self.box.path("backup.db")
        if os.path.exists(path):
            os.unlink(path)
        done = subprocess.run([cluster.DUST, "backup", self.path, path], env=cluster.child_env(), capture_output=True,
                              text=True, timeout=DEADLINE_S * cluster.SLOW)
        if done.returncode != 0:
            raise Violation("the backup is damaged", done.stderr)
        return path

    def check_io_errors(self, sequence):
        """That is how the view reports an abort, or a combination of modes that it refuses."""
        if self.way == "view" and (sequence.changes_modes or is_overtaken(sequence)):
            return
        for at, (_, seen) in enumerate(self.trace):
            if seen.code & 0xff == IOERR:
                raise Violation("an I/O error", seen.code, at)

    def judged_as(self, sequence, call, seen):
        """A connection that another one locks out cannot update its schema. SQLite then says that a name is unknown."""
        may_lock_out = self.way in ("view", CONTROL) and sequence.changes_modes and sequence.connections > 1
        is_unknown = call[0] in ("sql", "start") and seen.message.startswith(("no such table", "no such column"))
        return seen._replace(code=BUSY) if may_lock_out and is_unknown else seen

    def check(self, sequence):
        """Returns the violation, if there is one. The site is then of no further use."""
        plain = self.box.path("plain.db")
        try:
            self.record(sequence)
            self.check_io_errors(sequence)
            trace = [(call, self.judged_as(sequence, call, seen)) for call, seen in self.trace]
            self.counts["moves"] += program_replay.replay(plain, sequence.encoding, trace, self.way == "auto")
            program_replay.compare_files(self.backup(), plain)
        except Violation as violation:
            violation.trace = self.trace
            return violation
        for (name, _, *arguments), seen in self.trace:
            self.counts["calls"] += seen.code != NOT_MADE
            self.counts["refused"] += is_refusal(seen.code)
            self.counts["COMMITs"] += name == "sql" and arguments[0] == "COMMIT" and seen.code == DONE
        self.counts["sequences"] += 1
        return None


def is_overtaken(sequence):
    return any(call[0] == "overtake" for call in sequence.calls)


def closing_calls(sequence):
    slots = program_calls.CURSORS + program_calls.BLOBS
    return [call for c in range(sequence.connections)
            for call in [*(["end", c, slot] for slot in slots), ["reopen", c]]]


class Model:
    """Runs sequences in one way. It has a site for each idle_timeout."""

    def __init__(self, way):
        self.way, self.sites, self.counts = way, {}, collections.Counter()

    def __enter__(self):
        return self

    def __exit__(self, *_):
        while self.sites:
            self.sites.popitem()[1].close()

    def check(self, sequence):
        idle_s = SHORT_IDLE_S if is_overtaken(sequence) else LONG_IDLE_S
        if idle_s not in self.sites:
            self.sites[idle_s] = Site(self.way, idle_s, self.counts)
        site = self.sites[idle_s]
        violation = site.check(sequence)
        if violation is None:
            return None
        is_like_plain = self.is_same_without_dust(site, sequence, violation)
        self.sites.pop(idle_s).close()
        if is_like_plain:
            self.counts["the same without dust"] += 1
            return None

        # After a long wait, a transaction may have lost the lock at a moment that the replay does not know.
        if idle_s == SHORT_IDLE_S and site.calls_s >= idle_s:
            self.counts["too slow to be overtaken"] += 1
            calls = [call for call in sequence.calls if call[0] != "overtake"]
            return self.check(dataclasses.replace(sequence, calls=calls))
        return violation

    def is_same_without_dust(self, site, sequence, violation):
        """The replay ignores settings, but a rolled back change of the journal mode makes SQLite itself lock otherwise.
        dust is then right if every answer and the final content equal those of the same calls without it."""
        if self.way != "view" or not sequence.changes_modes or violation.at is None:
            return False
        with contextlib.closing(Site(CONTROL, LONG_IDLE_S, collections.Counter())) as control:
            try:
                control.record(sequence)
                program_replay.compare_files(site.backup(), control.path)
            except Violation:
                return False
            return control.trace == site.trace

    def shortened(self, sequence, violation):
        """Leaves out each call without which the violation still occurs."""
        for at in reversed(range(len(sequence.calls))):
            shorter = dataclasses.replace(sequence, calls=sequence.calls[:at] + sequence.calls[at + 1:])
            found = self.check(shorter)
            if found is not None and found.kind == violation.kind:
                sequence, violation = shorter, found
        return violation

    def failures(self, seeds, shortens=False):
        """A report for each seed that fails."""
        for seed in seeds:
            sequence = program_calls.sequence(seed)
            violation = self.check(sequence)
            if violation is not None:
                yield report(self.way, seed, sequence, self.shortened(sequence, violation) if shortens else violation)


def report(way, seed, sequence, violation):
    lines = ["seed %d (%s, %s, %s): %s" % (seed, way, sequence.encoding, sequence.journal_mode, violation)]
    for at, ((name, c, *arguments), seen) in enumerate(violation.trace):
        if seen.code != NOT_MADE:
            lines.append("%s %2d %-7s %s -> %d %s %s" % ("=>" if at == violation.at else "  ", c, name,
                                                         json.dumps(arguments, ensure_ascii=False), seen.code,
                                                         str(seen.rows or "")[:200], seen.message))
    lines.append("again, and shorter: tests/sql/program_run.py %s --first %d --count 1 --shorten" % (way, seed))
    return "\n".join(lines)


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("way", choices=[*WAYS, CONTROL])
    parser.add_argument("--first", type=int, default=1, help="the first seed")
    parser.add_argument("--count", type=int, default=1000, help="how many sequences to run")
    parser.add_argument("--failures", type=int, default=1, help="stop after this many")
    parser.add_argument("--shorten", action="store_true", help="leave out the calls that a failure does not need")
    options = parser.parse_args()
    began, failed = time.monotonic(), 0
    with Model(options.way) as model:
        seeds = range(options.first, options.first + options.count)
        for failed, text in enumerate(model.failures(seeds, options.shorten), 1):
            print(text, end="\n\n", flush=True)
            if failed == options.failures:
                break
    print("%s: %d failed in %.1f s; passed: %s" % (options.way, failed, time.monotonic() - began, dict(model.counts)))
    return 1 if failed else 0


if __name__ == "__main__":
    sys.exit(main())
