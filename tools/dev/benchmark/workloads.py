"""The transactions that are measured, and how one measurement is taken and checked.

Every workload adds known amounts to the tables with each commit. After a measurement, every member must show exactly
the amounts of the acknowledged commits. Otherwise the run stops.
"""
import contextlib
import itertools
import math
import os
import statistics
import time
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any, NamedTuple, Protocol

from report import Report, number, with_range
from systems import LIB, Dust, Failed, Plain, System, Worker

ACCOUNTS = 10000
TABLES = (
    "CREATE TABLE history(id INTEGER PRIMARY KEY, note TEXT)",
    "CREATE TABLE accounts(id INTEGER PRIMARY KEY, balance INT, filler TEXT)",
    "CREATE TABLE tills(id INTEGER PRIMARY KEY, balance INT)",  # 0 to 9 are pgbench's tellers, and 10 is its branch
    "CREATE TABLE events(id INTEGER PRIMARY KEY, note TEXT)",  # the application chooses these ids
    f"WITH n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < {ACCOUNTS}) "
    "INSERT INTO history SELECT i, 'entry' FROM n",
    "INSERT INTO accounts SELECT id, 0, printf('%80s', '') FROM history",
    "INSERT INTO tills SELECT id - 1, 0 FROM history WHERE id <= 11",
)
TOTALS = ("SELECT (SELECT count(*) FROM history), (SELECT sum(balance) FROM accounts), "
          "(SELECT sum(balance) FROM tills WHERE id < 10), (SELECT balance FROM tills WHERE id = 10), "
          "(SELECT count(*) FROM events)")
WARM_UP_S = 0.25  # of each sample
FIRST_SAMPLE_S = 2
SEEDS = itertools.count(1)


class Totals(NamedTuple):
    history_rows: int = 0
    accounts: int = 0
    tellers: int = 0
    branch: int = 0
    events: int = 0


@dataclass(frozen=True)
class Workload:
    title: str
    statements: tuple[str, ...]  # script.c explains the parameters
    adds: Totals  # with each commit
    setup: str = ""  # for each connection
    keys: int = ACCOUNTS
    is_long: bool = False  # so few fit into a sample that its rate comes from their times; for one connection


SPECULATIVE = "PRAGMA dust_speculative_reads = 1"
AUTO = "PRAGMA dust_transactions = auto"
CONNECT = "PRAGMA synchronous = FULL"
BUSY_READER_MS, RARE_READER_MS = 5, 1000  # the mean pause between two reads
LOCKED = "database is locked"
WORK = r"\sleep 2000 us"
INSERT = "INSERT INTO history(note) VALUES('entry')"
SELECT = "SELECT balance FROM accounts WHERE id = ?1"
# The new balance comes from the value that was read, so a stale read shows in the totals.
UPDATE = "UPDATE accounts SET balance = ?2 + 1 WHERE id = ?1"
READ_WRITE = ("BEGIN IMMEDIATE", SELECT, UPDATE, "COMMIT")
LOOK_INSERT = ("BEGIN IMMEDIATE", "SELECT 1 FROM events WHERE id = ?3", "INSERT INTO events VALUES(?3, 'entry')",
               "COMMIT")
PGBENCH = ("BEGIN IMMEDIATE", "UPDATE accounts SET balance = balance + 1 WHERE id = ?1", SELECT,
           "UPDATE tills SET balance = balance + 1 WHERE id = ?1 % 10",
           "UPDATE tills SET balance = balance + 1 WHERE id = 10", "INSERT INTO history(note) VALUES(?1)", "COMMIT")
WORKLOADS = {
    "blind": Workload("Blind `INSERT`", (INSERT,), Totals(history_rows=1)),
    "returning": Workload("`INSERT … RETURNING id`", (INSERT + " RETURNING id",), Totals(history_rows=1)),
    "read-write": Workload("Read, then write", READ_WRITE, Totals(accounts=1)),
    "look-insert": Workload("Look for an id, then insert it", LOOK_INSERT, Totals(events=1)),
    "pgbench": Workload("pgbench", PGBENCH, Totals(1, 1, 1, 1)),
    "ignored": Workload("`INSERT OR IGNORE` of an existing row", ("INSERT OR IGNORE INTO accounts(id) VALUES(?1)",),
                        Totals()),
    "blind-linearizable": Workload("Blind `INSERT`, `linearizable`", (INSERT,), Totals(history_rows=1),
                                   "PRAGMA dust_consistency = linearizable"),
    "read-write-auto": Workload("Read, then write, `auto`", ("BEGIN", *READ_WRITE[1:]), Totals(accounts=1), AUTO),
    "read-write-speculative": Workload("Read, then write, speculative", READ_WRITE, Totals(accounts=1), SPECULATIVE),
    "look-insert-speculative": Workload("Look for an id, then insert it, speculative", LOOK_INSERT, Totals(events=1),
                                        SPECULATIVE),
    "pgbench-speculative": Workload("pgbench, speculative", PGBENCH, Totals(1, 1, 1, 1), SPECULATIVE),
    "busy": Workload("Read, 2 ms of work, write", ("BEGIN IMMEDIATE", SELECT, WORK, UPDATE, "COMMIT"),
                     Totals(accounts=1)),
    "busy-auto": Workload("Read, 2 ms of work, write, `auto`", ("BEGIN", SELECT, WORK, UPDATE, "COMMIT"),
                          Totals(accounts=1), AUTO),
}
UNCHANGED = Workload("Read, and change nothing", ("BEGIN IMMEDIATE", SELECT, "COMMIT"), Totals())
REQUEST = ("BEGIN", SELECT, WORK, r"\one in 10", UPDATE, "COMMIT")
POINT_READ = Workload("Point read", (SELECT,), Totals())


@dataclass
class Samples:
    """The repetitions of one measurement."""
    rates: list[float] = field(default_factory=list)
    latencies_ms: list[float] = field(default_factory=list)
    transactions: int = 0
    failures: int = 0
    failure: str = ""
    may_conflict: bool = False  # then LOCKED is a result, not an error of the run

    @property
    def rate(self) -> float:
        return statistics.median(self.rates)

    def add(self, answers: Iterable[list[str]], seconds: float) -> tuple[int, int, int]:
        """Takes what each process answered to `run`. Returns all commits, the failures, and the sum of the values."""
        counts = []
        for numbers, failure, latencies in answers:
            counts.append([int(word) for word in numbers.split()])
            self.failure = failure or self.failure
            self.latencies_ms.extend(int(ns) / 1e6 for ns in latencies.split())
        commits, measured, failures, value_sum = (sum(column) for column in zip(*counts))
        self.rates.append(measured / seconds)
        self.transactions += measured + failures
        self.failures += failures
        return commits, failures, value_sum

    def __str__(self) -> str:
        return with_range(self.rates)

    def latency(self) -> str:
        return f"{number(self.percentile_ms(50))} / {number(self.percentile_ms(99))}"

    def percentile_ms(self, percent: float) -> float:
        times = sorted(self.latencies_ms)
        return times[int(len(times) * percent / 100)] if times else math.nan

    def summary(self) -> dict[str, Any]:
        times = {f"p{percent}_ms": self.percentile_ms(percent) for percent in (50, 99)}
        return {"rates": self.rates, "transactions": self.transactions, "failures": self.failures,
                **{name: ms for name, ms in times.items() if not math.isnan(ms)}}


def start_plain(stack: contextlib.ExitStack, folder: str, flush_ms: float = 0) -> System:
    system = Plain(folder, TABLES, flush_ms)
    stack.callback(system.end)
    return system


def start_cluster(stack: contextlib.ExitStack, folder: str, rtt_ms: float, lib: str = LIB, flush_ms: float = 0,
                  members: int = 3) -> Dust:
    system = Dust(folder, members, lib=lib, rtt_ms=rtt_ms, tables=TABLES, flush_ms=flush_ms)
    stack.callback(system.end)
    return system


def totals_in(row: str) -> Totals:
    return Totals(*map(int, row.split("|")))


def totals(system: System) -> list[Totals]:
    """On each member, once all of them have everything."""
    system.settle()
    return [totals_in(row) for row in system.on_each(TOTALS)]


def check(system: System, what: str, before: Totals, adds: Totals, commits: int, in_doubt: int = 0) -> None:
    """Raises Failed unless all members show `commits` whole transactions, and at most `in_doubt` more."""
    check_totals(set(totals(system)), f"{system.name}, {what}", before, adds, commits, in_doubt)


def check_totals(found: set[Totals], what: str, before: Totals, adds: Totals, commits: int, in_doubt: int) -> None:
    allowed = [Totals(*(old + count * add for old, add in zip(before, adds)))
               for count in range(commits, commits + in_doubt + 1)]
    if len(found) != 1 or not found.issubset(allowed):
        raise Failed(f"{what}: wrong data after {commits} commits: expected {allowed[0]}, "
                     f"but the members have {sorted(found)}")


def shares(total: int, parts: int) -> list[int]:
    """`total` divided as evenly as possible."""
    return [(total + i) // parts for i in reversed(range(parts))]


@dataclass
class Case:
    """One workload on one system. `writers` has their number on the leader, and then on each follower."""
    system: System
    workload: Workload
    writers: Sequence[int]
    client_processes: int = 0  # on each member; with 0, the writers run in the host process
    think_ms: float = 0
    reader_pause_ms: int = 0  # of one reader on each member, in a client process; with 0, there is none
    samples: Samples = field(default_factory=Samples)

    def _processes(self, stack: contextlib.ExitStack) -> list[tuple[Worker, int]]:
        """Each process that writes, and its number of threads."""
        found = []
        for host, writers in zip(self.system.order(), self.writers):
            for threads in filter(None, shares(writers, self.client_processes or 1)):
                worker = host
                if self.client_processes:
                    worker = Worker("bench-script", host.target, BENCH_LOAD=LIB)
                    stack.callback(worker.end)
                found.append((worker, threads))
        return found

    def _readers(self, stack: contextlib.ExitStack) -> list[Worker]:
        readers = []
        for host in self.system.workers if self.reader_pause_ms else []:
            assert isinstance(self.system, Dust)
            readers.append(reader := Worker("bench-script", host.target, BENCH_LOAD=self.system.lib))
            stack.callback(reader.end)
            pause_us = self.reader_pause_ms * 1000
            reader.do("\t".join([f"open 1 {pause_us} {ACCOUNTS} {next(SEEDS)} 0", CONNECT, SELECT]))
        return readers

    def _run(self, seconds: float, meanwhile: Callable[[], object]) -> list[list[str]]:
        """The answer of each process."""
        setup = f"{CONNECT}; {self.workload.setup}"
        timed = int(any(self.workload.adds) or self.workload.is_long)  # point reads are too many to keep their times
        with contextlib.ExitStack() as stack:
            processes, readers = self._processes(stack), self._readers(stack)
            for worker, threads in processes:
                numbers = f"{threads} {round(self.think_ms * 1000)} {self.workload.keys} {next(SEEDS)} {timed}"
                worker.do("\t".join([f"open {numbers}", setup, *self.workload.statements]))
            from_ns = time.monotonic_ns() + round(min(WARM_UP_S, seconds) * 1e9)
            for worker in [*(writer for writer, _ in processes), *readers]:
                worker.tell(f"run {from_ns} {from_ns + round(seconds * 1e9)}")
            meanwhile()
            answers = [worker.answer("run") for worker, _ in processes]
            if failures := [text for reader in readers if (text := reader.answer("run")[1])]:
                raise Failed(f"{self.system.name}: a read failed: {failures[0]}")
        return answers

    def measure(self, seconds: float, meanwhile: Callable[[], object] = lambda: None) -> None:
        """Adds one repetition to the samples, and checks the data."""
        before = totals(self.system)[0]
        self.samples.may_conflict = self.workload.setup == AUTO
        earlier = len(self.samples.latencies_ms)
        commits, failures, value_sum = self.samples.add(self._run(seconds, meanwhile), seconds)
        if self.workload.is_long and (times_ms := self.samples.latencies_ms[earlier:]):
            self.samples.rates[-1] = 1e3 / statistics.mean(times_ms)
        check(self.system, self.workload.title, before, self.workload.adds, commits, failures)
        if self.workload is WORKLOADS["returning"] and not failures:
            if value_sum != sum(range(before.history_rows + 1, before.history_rows + commits + 1)):
                raise Failed(f"{self.system.name}: RETURNING gave ids other than those of the inserted rows")


class Measurable(Protocol):
    samples: Samples

    @property
    def system(self) -> System:
        """What is measured."""

    def measure(self, seconds: float) -> None:
        """Adds one repetition to the samples."""


def measure_in_turn(cases: Mapping[tuple[str, str], Measurable], seconds: float, repetitions: int) -> Report:
    """`cases` are by row and column. They take turns, so that a passing load on the machine affects all of them alike.

    Each system first runs a sample that does not count. Its logs are new and still growing, and the set-up has left
    data to write, so whichever case came first could be much slower than the others.
    The order is reversed in every other round, so that no case always follows the same one."""
    for case in {case.system: case for case in reversed(list(cases.values()))}.values():
        case.measure(min(FIRST_SAMPLE_S, seconds))
        case.samples = Samples()
    for i in range(repetitions):
        for case in list(cases.values())[::-1 if i % 2 else 1]:
            os.sync()  # what the previous case left unwritten is not this one's cost
            case.measure(seconds)
    report = Report()
    for (row, column), case in cases.items():
        report.measurements[f"{row}; {column}"] = case.samples.summary()
        if case.samples.failures and not (case.samples.may_conflict and case.samples.failure.endswith(LOCKED)):
            report.errors.append(f"{row}; {column}: {case.samples.failures} failed, for example {case.samples.failure}")
    return report
