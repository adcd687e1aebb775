"""The group `builtin`: what `dust run --builtin-sqlite` costs a program."""
import argparse
import contextlib
import os
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from report import Report
from systems import BUILD, Dust, Failed, Worker, memory, until
from vacuum import CHECKSUM, ROWS_PER_MIB, SAMPLE_S, create_database
from workloads import POINT_READ, TABLES, WORKLOADS, Case, measure_in_turn, start_cluster, start_plain

TRANSACTION_SHARE = 5  # the large transaction changes a fifth of the database
IDLE_SAMPLES = 3  # how long the idle processes are watched, as a multiple of --seconds


class BuiltIn(Dust):
    """Three members. `dust run` hosts the leader, and its program does not load dust."""

    def __init__(self, folder: str, tables: tuple[str, ...] = (), seed: str | None = None):
        self.program: Worker | None = None
        super().__init__(folder, 3, tables=tables, seed=seed)
        first = self.workers.pop(0)
        first.end()
        run = (os.path.join(BUILD, "dust"), "run", "--builtin-sqlite", "--db", first.target, "--")
        self.program = Worker("bench-script", first.target, prefix=run)
        self.program.sql("PRAGMA schema_version")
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


def with_descendants(pid: int) -> list[int]:
    children = [int(word) for path in Path(f"/proc/{pid}/task").glob("*/children") for word in path.read_text().split()]
    return [pid] + [each for child in children for each in with_descendants(child)]


def processor_seconds(pids: list[int]) -> float:
    threads = [path for pid in pids for path in Path(f"/proc/{pid}/task").glob("*/schedstat")]
    return sum(int(path.read_text().split()[0]) for path in threads) / 1e9


def idle_percent(groups: list[list[int]], seconds: float) -> list[float]:
    """Of one core, for each group of processes."""
    before = [processor_seconds(pids) for pids in groups]
    time.sleep(seconds)
    return [(processor_seconds(pids) - then) / seconds * 100 for pids, then in zip(groups, before)]


def peak_megabytes(program: Worker, sql: str) -> float:
    """The anonymous and shared memory of `dust run` and its program together, while that runs the statement."""
    pids, peak = with_descendants(program.p.pid), 0
    with ThreadPoolExecutor(1) as pool:
        running = pool.submit(program.sql, sql)
        while not running.done():
            peak = max(peak, sum(sum(memory(pid).values()) for pid in pids))
            time.sleep(SAMPLE_S)
    running.result()
    return peak / 1e6


def rates(opt: argparse.Namespace, folder: str) -> Report:
    with contextlib.ExitStack() as stack:
        plain, extension, builtin = start_plain(stack, folder), start_cluster(stack, folder, 0), BuiltIn(folder, TABLES)
        stack.callback(builtin.end)
        cases = {
            ("Commits", "built-in"): Case(builtin, WORKLOADS["blind"], [1]),
            ("Commits", "extension"): Case(extension, WORKLOADS["blind"], [1]),
            ("Reads", "built-in"): Case(builtin, POINT_READ, [1]),
            ("Reads", "plain"): Case(plain, POINT_READ, [1]),
        }
        report = measure_in_turn(cases, opt.seconds, opt.reps)
        idle = idle_percent([with_descendants(system.order()[0].p.pid) for system in (builtin, extension)],
                            IDLE_SAMPLES * opt.seconds)
    commits, own_commits, reads, plain_reads = (case.samples for case in cases.values())
    report.text = (f"A lone writer commits {commits} times a second, which is "
                   f"{commits.rate / own_commits.rate:.2f} of its rate with the extension. A point read takes "
                   f"{1e6 / reads.rate:.0f} µs, or "
                   f"{plain_reads.rate / reads.rate:.1f} times as long as on a plain file. An idle leader uses "
                   f"{idle[0]:.1f}% of a core, and {idle[1]:.1f}% with the extension.")
    return report


def measure(opt: argparse.Namespace, folder: str) -> Report:
    report = rates(opt, folder)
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
    report.text += (f" To change {changed:,} MiB in one transaction and then read all {opt.megabytes:,} MiB, "
                    f"`dust run` and the program need {peak:.0f} MB of memory together.")
    return report
