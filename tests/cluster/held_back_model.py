#!/usr/bin/python3
"""A seeded model of a program whose transactions begin on top of commits that cannot complete, because the disk hangs.

No step may show anything of those commits (ext/conn/early_rows.h). A step that waits fails at once, by a short
`timeout`. held_back_program.py has the steps and the checks.

    DUST_LIB=build-assert/libdust.so /usr/bin/python3 tests/cluster/held_back_model.py --count 20000 --sqlite current"""
import argparse
import contextlib
import os
import random
import struct
import sys

HERE = os.path.dirname(os.path.abspath(__file__))
sys.path[:0] = [os.path.join(HERE, "..", "lib"), os.path.join(HERE, "..", "faults")]
import cluster  # noqa: E402
import held_back_program  # noqa: E402
import static_sqlite  # noqa: E402
from faults import FLUSH_MS_AT, HANGS  # noqa: E402

SEQUENCES_PER_HOLD = 25
FLUSH_MS = 5  # the event loop makes quicker flushes itself, and would hang with them
PLACES = ["host", "client", "added"]  # the last is a client process on an added database


class HeldBack:
    """One member, whose flushes can be made to hang for up to 10 s. `reader` has the connection under test."""

    def __init__(self, box, place, sqlite="shared", timeout_ms=1):
        python = cluster.PYTHON if sqlite == "shared" else static_sqlite.python(sqlite)
        self.path, self.control = box.path("a.db"), box.path("control")
        with open(self.control, "wb") as file:
            file.write(bytes(4096))
        self.set_flush(FLUSH_MS)
        preload = os.path.join(os.path.dirname(cluster.LIB), "tests", "libfaults_preload.so")
        faults = {"LD_PRELOAD": os.environ.get("DUST_PRELOAD", "") + " " + preload, "FAULTS_DIR": self.path,
                  "FAULTS_CONTROL": self.control}
        self.reader = box.worker("reader", python=python, env=faults if place == "host" else None)
        self.host = self.reader if place == "host" else box.worker("host", env=faults)
        options = f"&timeout={timeout_ms}" if place == "host" else ""
        self.host.open(f"file:{self.path}?bind={cluster.address()}{options}", "host", uri=True)

        uri = f"file:{box.path('added.db')}?member={self.path}&" if place == "added" else f"file:{self.path}?"
        self.writer = box.worker("writer")
        for conn in "main", "second", "status":
            self.writer.open(uri + "timeout=600000", conn, uri=True)
        for version in range(1, 5):  # from which the member learns how long a flush takes
            self.commit([f"PRAGMA user_version = {version}"])
        self.uri = uri + f"timeout={timeout_ms}"
        cluster.wait_until("the reader has opened it", self.open_reader)

    def open_reader(self):
        """The short `timeout` also limits the first open of an added database."""
        try:
            self.reader.open(self.uri, uri=True)
        except cluster.SqlError as error:
            if error.name != "SQLITE_BUSY":
                raise
            return False
        return True

    def set_flush(self, ms):
        with open(self.control, "r+b") as file:
            os.pwrite(file.fileno(), struct.pack("<i", ms), FLUSH_MS_AT)

    def in_flight(self):
        return self.writer.one("SELECT dust_status('in_flight')", conn="status")

    def start_commit(self, statements, conn="main"):
        """The query loads the schema. A write that SQLite had to prepare again would wait for an earlier commit."""
        script = ["SELECT 1 FROM sqlite_schema", "BEGIN IMMEDIATE", *statements, "COMMIT"]
        return self.writer.start("script", conn=conn, sql=";".join(script))

    def commit(self, statements):
        self.writer.get(self.start_commit(statements))

    @contextlib.contextmanager
    def holding(self, *transactions):
        """None of their statements may be one that changes nothing, which would wait for the transaction before."""
        commits = []
        cluster.wait_until("nothing is in flight", lambda: self.in_flight() == 0)
        self.set_flush(HANGS)
        try:
            for statements, conn in zip(transactions, ["main", "second"]):
                commits.append(self.start_commit(statements, conn))
                cluster.wait_until("the commit is in flight", lambda: self.in_flight() == len(commits), every=0.002)
            yield
        finally:
            self.set_flush(FLUSH_MS)
        for commit in commits:
            self.writer.get(commit)


def run_hold(site, seed):
    """Returns a violation, or None."""
    dice = random.Random(f"hold {seed}")
    near = dice.randrange(held_back_program.ROWS)
    if dice.random() < 0.1:
        change = [dice.choice([f"CREATE TABLE x{seed}(a)", f"CREATE INDEX i{seed} ON s(v) WHERE v = {seed}"])]
        site.commit(change)
        site.reader.py("sys.program.hold_back(arg); sys.program.commit(arg)", change)

    # The second one's statements always change a row.
    first = [held_back_program.random_write(dice, (near + dice.randrange(8)) % held_back_program.ROWS)
             for _ in range(dice.randint(1, 3))]
    transactions = [[*first, "INSERT INTO log(x) VALUES(1)"]]
    if dice.random() < 0.3:
        transactions.append([f"REPLACE INTO u VALUES({near}, 'it''s {near}', {seed % 9}, {near}.1, x'00')"])
    statements = [sql for transaction in transactions for sql in transaction]
    with site.holding(*transactions):
        site.reader.py("sys.program.hold_back(arg)", statements)
        violation = site.reader.py("result = sys.program.run_sequences(*arg)",
                                   [list(range(seed, seed + SEQUENCES_PER_HOLD)), near])
    site.reader.py("sys.program.commit(arg)", statements)
    return violation


def run(box, place, sqlite, first, count):
    """Returns the first violation or None, and the counts."""
    site = HeldBack(box, place, sqlite)
    site.commit(held_back_program.SCHEMA)
    site.reader.py("sys.path.insert(0, arg[0]); sys.dont_write_bytecode = True; import held_back_program;"
                   "sys.program = held_back_program.Program(arg[1])", [HERE, site.uri])
    holds = (run_hold(site, seed) for seed in range(first, first + count, SEQUENCES_PER_HOLD))
    violation = next(filter(None, holds), None)
    return violation, site.reader.py("result = dict(sys.program.counts, sqlite=sqlite3.sqlite_version)")


def main():
    parser = argparse.ArgumentParser(description=__doc__.split("\n")[0])
    parser.add_argument("--first", type=int, default=1, help="the first seed")
    parser.add_argument("--count", type=int, default=3000, help="how many sequences to run, in all places together")
    parser.add_argument("--sqlite", choices=["shared", *static_sqlite.AGES], default="shared", help="of the program")
    args = parser.parse_args()
    share = -(-args.count // (len(PLACES) * SEQUENCES_PER_HOLD)) * SEQUENCES_PER_HOLD
    for number, place in enumerate(PLACES):
        with cluster.Box("held-back") as box:
            violation, counts = run(box, place, args.sqlite, args.first + number * share, share)
        print(violation or f"{place}: {counts}", flush=True)
        if violation:
            return 1
    return 0


if __name__ == "__main__":
    sys.exit(main())
