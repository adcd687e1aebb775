"""The group `builtin`: what `dust run --builtin-sqlite` costs a program."""
import argparse
import contextlib
import os
import statistics
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from itertools import pairwise

import builtin_ratios
from builtin_ratios import processor_seconds, stopped_member, view_of, with_descendants
from report import Report
from systems import Dust, Failed, Worker, memory, until
from vacuum import CHECKSUM, ROWS_PER_MIB, SAMPLE_S, create_database
from workloads import TABLES, WORKLOADS, Case, measure_in_turn, start_cluster

TRANSACTION_SHARE = 5  # the large transaction changes a fifth of the database
IDLE_SAMPLES = 3  # how long the idle processes are watched, as a multiple of --seconds


class BuiltIn(Dust):
    """Three members. `dust run` hosts the leader, and its program does not load dust."""

    def __init__(self, folder: str, tables: tuple[str, ...] = (), seed: str | None = None):
        self.program: Worker | None = None
        super().__init__(folder, 3, tables=tables, seed=seed)
        first = self.workers.pop(0)
        first.end()
        self.program = Worker("bench-script", first.target, prefix=view_of(first.target))
        self.program.sql("PRAGMA journal_mode = WAL")
        client = self.member(0)  # for the checks, which need dust's functions
        until("the first member to lead", lambda: self.takes_leadership(client))

    def takes_leadership(self, worker: Worker) -> bool:
        with contextlib.suppress(Failed):  # an election may be under way
            worker.sql("SELECT dust_transfer(dust_id()) WHERE dust_role() = 'follower'")
        return self.leads(worker)

    def order(self) -> list[Worker]:
        return [self.program] if self.program else super().order()

    def end(self) -> None:
        if self.program:
            self.program.end()
        super().end()


def idle_percent(groups: list[list[int]], seconds: float) -> list[float]:
    """Of one core, for each group of processes."""
    before = [processor_seconds(pids) for pids in groups]
    time.sleep(seconds)
    return [(processor_seconds(pids) - then) / seconds * 100 for pids, then in zip(groups, before)]


def peak_megabytes(program: Worker, sql: str) -> float:
    """The anonymous and shared memory of `dust run` and its program together, while that runs the statement."""
    peak = 0
    with ThreadPoolExecutor(1) as pool:
        running = pool.submit(program.sql, sql)
        while not running.done():
            with contextlib.suppress(FileNotFoundError, ProcessLookupError):  # a thread or a process has just ended
                peak = max(peak, sum(sum(memory(pid).values()) for pid in with_descendants(program.p.pid)))
            time.sleep(SAMPLE_S)
    running.result()
    return peak / 1e6


def rates(opt: argparse.Namespace, folder: str) -> Report:
    with contextlib.ExitStack() as stack:
        extension, builtin = start_cluster(stack, folder, 0), BuiltIn(folder, TABLES)
        stack.callback(builtin.end)
        cases = {
            ("Commits", "built-in"): Case(builtin, WORKLOADS["blind"], [1]),
            ("Commits", "extension"): Case(extension, WORKLOADS["blind"], [1]),
        }
        report = measure_in_turn(cases, opt.seconds, opt.reps)
        idle = idle_percent([with_descendants(system.order()[0].p.pid) for system in (builtin, extension)],
                            IDLE_SAMPLES * opt.seconds)
    commits, own_commits = (case.samples for case in cases.values())
    report.text = (f"A lone writer commits {commits} times a second, which is "
                   f"{commits.rate / own_commits.rate:.2f} of its rate with the extension. An idle leader uses "
                   f"{idle[0]:.1f}% of a core, and {idle[1]:.1f}% with the extension.")
    return report


def large_transaction(opt: argparse.Namespace, folder: str) -> Report:
    seed, changed = os.path.join(folder, "builtin.db"), max(opt.megabytes // TRANSACTION_SHARE, 1)
    create_database(seed, opt.megabytes)
    with contextlib.ExitStack() as stack:
        system = BuiltIn(folder, seed=seed)
        stack.callback(system.end)
        program = system.order()[0]
        peak = peak_megabytes(
            program, f"UPDATE blobs SET data = randomblob(950) WHERE id <= {changed * ROWS_PER_MIB}; {CHECKSUM}")
        system.settle()
        if set(found := system.on_each(CHECKSUM)) != set(program.sql(CHECKSUM)):
            raise Failed(f"{system.name}: the members' checksums {found} differ from the program's")
    return Report(f"To change {changed:,} MiB in one transaction and then read all {opt.megabytes:,} MiB, "
                  f"`dust run` and the program need {peak:.0f} MB of memory together.")


def restart(opt: argparse.Namespace, folder: str) -> Report:
    """From the start of `dust run`, which hosts a cluster of one, to the program's first row. Each run also commits."""
    seed = os.path.join(folder, "builtin.db")
    create_database(seed, opt.megabytes)
    seconds: dict[str, list[float]] = {"first": [], "stop": [], "kill": []}
    peak = 0.0
    with contextlib.ExitStack() as stack:
        path = stopped_member(stack, folder, seed)
        for commits, (before, after) in enumerate(pairwise(["first", *["stop", "kill"] * opt.reps, "stop"])):
            begun = time.monotonic()
            program = Worker("bench-script", path, prefix=view_of(path))
            stack.callback(program.end)
            peak = max(peak, peak_megabytes(program, "SELECT length(data) FROM blobs WHERE id = 1"))
            seconds[before].append(time.monotonic() - begun)
            if before == "first":  # the view may make its copy after the first row
                peak = max(peak, peak_megabytes(program, CHECKSUM))
            if program.sql("PRAGMA user_version") != [str(commits)]:
                raise Failed(f"{path}: a commit is missing after a {before}")
            program.sql(f"PRAGMA user_version = {commits + 1}")
            if after == "kill":
                program.kill()
            program.end()
    first, stop, kill = (statistics.median(each) for each in seconds.values())
    return Report(f"A database of {opt.megabytes:,} MiB is open {stop:.2f} s after a restart ({kill:.2f} s after a "
                  f"kill, {first:.2f} s the first time). To open and read all of it takes {peak:.0f} MB.",
                  measurements={"restart_s": seconds})


PARTS: dict[str, Callable[[argparse.Namespace, str], Report]] = {
    "commits": rates,
    "memory": large_transaction,
    "restart": restart,
    "dynamic": builtin_ratios.dynamic,
    "static": builtin_ratios.static,
    "node": builtin_ratios.node,
}


def measure(opt: argparse.Namespace, folder: str) -> Report:
    names = [name for name in PARTS if name in (opt.parts or ())] or list(PARTS)
    parts = [PARTS[name](opt, folder) for name in names]
    rows = [row for part in parts for table in part.tables for row in table]
    return Report(" ".join(part.text for part in parts if part.text), [[builtin_ratios.HEADING, *rows]] if rows else [],
                  [error for part in parts for error in part.errors],
                  {name: value for part in parts for name, value in part.measurements.items()})
