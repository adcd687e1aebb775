"""The group `changes`: how fast and how soon the feed gives row changes, what it costs the writers, and its memory."""
import argparse
import contextlib
import glob
import os
import signal
import subprocess
import time
from concurrent.futures import ThreadPoolExecutor

from report import Report, number, ratio, with_range
from systems import BUILD, LIB, Dust, Failed, Worker, memory, until
from vacuum import ROWS_PER_MIB, SAMPLE_S, create_database
from workloads import FIRST_SAMPLE_S, TABLES, WORKLOADS, Case, Samples, Totals, Workload, start_cluster

DUST = os.path.join(BUILD, "dust")
MARKS = "CREATE TABLE marks(id INTEGER PRIMARY KEY)"
MARK_PAUSE_S = 0.005
BACKLOG_S = 1  # of writes while the feed is paused


class Feed:
    """`dust serve --changes` beside one member, and a consumer of the table `marks`."""

    def __init__(self, stack: contextlib.ExitStack, path: str):
        self.path = path
        stack.callback(self._delete)
        self.process = self._start(stack, "serve", path, "--changes")
        stack.callback(self.process.send_signal, signal.SIGCONT)
        self.writer = Worker("bench-script", path, BENCH_LOAD=LIB)
        stack.callback(self.writer.end)
        until("the feed", lambda: subprocess.run([DUST, "changes", path], capture_output=True).returncode == 0)
        self.consumer = self._start(stack, "changes", path, "--follow", "--table", "marks", "--after", self.index())
        self.delay_s()

    @staticmethod
    def _start(stack: contextlib.ExitStack, *args: str) -> subprocess.Popen[bytes]:
        process = subprocess.Popen([DUST, *args], stdout=subprocess.PIPE, stderr=subprocess.DEVNULL)
        stack.enter_context(process)
        stack.callback(process.terminate)
        return process

    def _delete(self) -> None:
        for name in glob.glob(glob.escape(self.path) + "-dust/changes*"):
            os.remove(name)

    def index(self) -> str:
        return self.writer.sql("SELECT dust_index()")[0]

    def delay_s(self) -> float:
        """Commits a mark, and returns the time from then until the consumer has it. A paused feed goes on."""
        mark, = self.writer.sql("INSERT INTO marks DEFAULT VALUES RETURNING id")
        begun = time.monotonic()
        self.process.send_signal(signal.SIGCONT)
        event = self.consumer.stdout.readline() if self.consumer.stdout else b""
        if f'"after":{{"id":{mark}}}'.encode() not in event or b'"merged"' in event:
            raise Failed(f"the feed has not given mark {mark} as an event of its own, but {event[:300]!r}")
        return time.monotonic() - begun

    def count(self, table: str, after: str) -> tuple[int, int, float]:
        """The events and the rows of one table, and the consumer's peak of memory in MB."""
        events = rows = 0
        peak_mb = 0.0
        with subprocess.Popen([DUST, "changes", self.path, "--table", table, "--after", after],
                              stdout=subprocess.PIPE) as process:
            for line in process.stdout or ():
                events, rows = events + 1, rows + line.count(b'"key":')
                if events % 100 == 1:
                    peak_mb = max(peak_mb, memory_mb(process))
        if process.returncode != 0:
            raise Failed(f"dust changes exited with status {process.returncode}")
        return events, rows, peak_mb


def memory_mb(process: subprocess.Popen[bytes]) -> float:
    return sum(memory(process.pid).values()) / 1e6


def decoded_per_second(feed: Feed, case: Case, table: str, opt: argparse.Namespace) -> list[float]:
    """The feed is paused while the writers commit, and is then timed until it has stored all their transactions."""
    rates = []
    for _ in range(opt.reps):
        before = feed.index()
        feed.process.send_signal(signal.SIGSTOP)
        case.measure(min(BACKLOG_S, opt.seconds))
        seconds = feed.delay_s()
        events, rows, _ = feed.count(table, before)
        if events != rows or rows < round(case.samples.rates[-1] * min(BACKLOG_S, opt.seconds)):
            raise Failed(f"the feed has {events} events with {rows} rows, which is not one for each commit")
        rates.append(events / seconds)
    return rates


def time_marks(feed: Feed, delays: Samples, seconds: float) -> None:
    end = time.monotonic() + seconds
    while time.monotonic() < end:
        delays.latencies_ms.append(feed.delay_s() * 1e3)
        time.sleep(MARK_PAUSE_S)


def measure_cluster(opt: argparse.Namespace, folder: str) -> dict[str, str]:
    idle, busy = Samples(), Samples()
    with contextlib.ExitStack() as stack:
        cluster = start_cluster(stack, folder, opt.rtt_ms or 0)
        cluster.order()[0].sql(MARKS)
        path = cluster.order()[1].target
        case = Case(cluster, WORKLOADS["blind"], [opt.writers])
        case.measure(min(FIRST_SAMPLE_S, opt.seconds))
        for _ in range(opt.reps):
            case.measure(opt.seconds)
            with contextlib.ExitStack() as running:
                feed = Feed(running, path)
                case.measure(opt.seconds)
                feed.delay_s()
        kept = list(map(ratio, case.samples.rates[2::2], case.samples.rates[1::2]))
        feed = Feed(stack, path)
        for _ in range(opt.reps):
            time_marks(feed, idle, opt.seconds)
            case.measure(opt.seconds, lambda: time_marks(feed, busy, opt.seconds))
        rates = decoded_per_second(feed, case, "history", opt)
    if case.samples.failures:
        raise Failed(f"inserts failed: {case.samples.failure}")
    return {"One-row inserts decoded per second": with_range(rates),
            "Delay with one writer, median / 99%, ms": idle.latency(),
            f"Delay with {opt.writers} more writers, median / 99%, ms": busy.latency(),
            f"Rate of {opt.writers} writers, with a feed / without": with_range(kept)}


def measure_large_transaction(feed: Feed, mebibytes: int) -> dict[str, str]:
    before, n_rows = feed.index(), mebibytes * ROWS_PER_MIB
    feed.writer.sql("CREATE TABLE large(id INTEGER PRIMARY KEY, data BLOB)")

    def write() -> float:
        feed.writer.sql(f"WITH n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < {n_rows}) "
                        "INSERT INTO large SELECT i, randomblob(950) FROM n")
        return feed.delay_s()

    peak_mb = 0.0
    with ThreadPoolExecutor(1) as pool:
        delay = pool.submit(write)
        while not delay.done():
            peak_mb = max(peak_mb, memory_mb(feed.process))
            time.sleep(SAMPLE_S)
    _, rows, consumer_mb = feed.count("large", before)
    if rows != n_rows:
        raise Failed(f"the feed has {rows} of {n_rows} inserted rows")
    return {f"One transaction of {mebibytes:,} MiB: delay, s": number(delay.result()),
            "Its peak of memory in the feed / in a consumer, MB": f"{number(peak_mb)} / {number(consumer_mb)}"}


def measure_size(opt: argparse.Namespace, folder: str, mebibytes: int, then_large: bool) -> dict[str, str]:
    """One member, whose writers update random rows of a table of this size."""
    seed = os.path.join(folder, "seed.db")
    create_database(seed, mebibytes)
    row = f"SELECT 1 + abs(random()) % {mebibytes * ROWS_PER_MIB // 20} * 20"  # one that create_database keeps
    update = Workload("Update", (f"UPDATE blobs SET data = randomblob(950) WHERE id = ({row})",), Totals())
    with contextlib.ExitStack() as stack:
        member = Dust(folder, 1, tables=(*TABLES, MARKS), seed=seed)
        stack.callback(member.end)
        feed = Feed(stack, member.path(0))
        os.sync()
        rates = decoded_per_second(feed, Case(member, update, [opt.writers]), "blobs", opt)
        found = {f"Updates in a table of {mebibytes:,} MiB decoded per second": with_range(rates)}
        if then_large:
            found |= measure_large_transaction(feed, opt.megabytes)
    return found


def measure(opt: argparse.Namespace, folder: str) -> Report:
    found = measure_cluster(opt, folder)
    found |= measure_size(opt, folder, opt.megabytes, then_large=False)
    found |= measure_size(opt, folder, max(1, opt.megabytes // 10), then_large=True)
    return Report(tables=[[["The feed", "Result"], *([name, text] for name, text in found.items())]],
                  measurements=found)
