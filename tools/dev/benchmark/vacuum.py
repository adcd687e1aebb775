"""The group `vacuum`: the memory of each member during and after one large transaction."""
import argparse
import contextlib
import os
import shutil
import sqlite3
import time
from concurrent.futures import ThreadPoolExecutor
from dataclasses import asdict, dataclass

from report import Report
from systems import Dust, Failed, System, Worker, memory

WAIT_SAMPLES = 10  # how long the members get to release memory, as a multiple of --seconds
SAMPLE_S = 0.01
ROWS_PER_MIB = 1024  # four rows fill a page
CHECKSUM = "SELECT count(*), sum(length(data)), sum(id * unicode(hex(substr(data, -1)))) FROM blobs"


@dataclass
class Usage:
    """The memory of one process, in MB. All but the last field are anonymous memory."""
    idle: float
    peak: float = 0
    later: float = 0
    shared_peak: float = 0


def create_database(path: str, mebibytes: int) -> str:
    """Every twentieth row is deleted, so that VACUUM changes every page. Returns the checksum of the rows."""
    with contextlib.closing(sqlite3.connect(path)) as db:
        db.executescript(f"""
            PRAGMA journal_mode = OFF;
            CREATE TABLE blobs(id INTEGER PRIMARY KEY, data BLOB);
            WITH n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < {mebibytes * ROWS_PER_MIB})
                INSERT INTO blobs SELECT i, randomblob(950) FROM n;
            DELETE FROM blobs WHERE id % 20 = 0;""")
        return "|".join(map(str, db.execute(CHECKSUM).fetchone()))


def sample(workers: list[Worker], usages: list[Usage]) -> None:
    for worker, usage in zip(workers, usages):
        now = memory(worker.p.pid)
        usage.later = now["RssAnon"] / 1e6
        usage.peak = max(usage.peak, usage.later)
        usage.shared_peak = max(usage.shared_peak, now["RssShmem"] / 1e6)
    time.sleep(SAMPLE_S)


def watch_vacuum(workers: list[Worker], cluster: System | None, wait_s: float) -> tuple[float, list[Usage]]:
    """Runs VACUUM in the first worker. Returns its seconds until all members have applied it, and their memory."""
    def run() -> float:
        begun = time.monotonic()
        workers[0].sql("VACUUM")
        if cluster:
            cluster.settle()
        return time.monotonic() - begun

    usages = [Usage(memory(worker.p.pid)["RssAnon"] / 1e6) for worker in workers]
    with ThreadPoolExecutor(1) as pool:
        running = pool.submit(run)
        while not running.done():
            sample(workers, usages)
    seconds = running.result()
    until = time.monotonic() + wait_s
    while time.monotonic() < until:
        sample(workers, usages)
    sample(workers, usages)
    return seconds, usages


def check_rows(workers: list[Worker], checksum: str) -> None:
    for worker in workers:
        if (found := worker.sql(CHECKSUM)) != [checksum]:
            raise Failed(f"{worker.target}: wrong data after VACUUM: the checksum is {found}, and was {checksum}")


def measure(opt: argparse.Namespace, folder: str) -> Report:
    wait_s = WAIT_SAMPLES * opt.seconds
    seed, copy = os.path.join(folder, "vacuum.db"), os.path.join(folder, "vacuum-plain.db")
    checksum = create_database(seed, opt.megabytes)
    with contextlib.ExitStack() as stack:
        shutil.copyfile(seed, copy)
        stack.callback(os.remove, copy)
        plain = Worker("bench-script", copy)
        stack.callback(plain.end)
        plain.sql("PRAGMA journal_mode = WAL; PRAGMA synchronous = FULL")
        plain_seconds, plain_usage = watch_vacuum([plain], None, 0)
    cluster = Dust(folder, 3, rtt_ms=opt.rtt_ms or 0, seed=seed)
    try:
        dust_seconds, members = watch_vacuum(cluster.order(), cluster, wait_s)
        check_rows(cluster.workers, checksum)
    finally:
        cluster.end()

    report = Report(f"One `VACUUM` of {opt.megabytes:,} MiB takes {dust_seconds:.1f} s on three members, and "
                    f"{plain_seconds:.1f} s in plain SQLite. A member's anonymous memory peaks at "
                    f"{max(usage.peak for usage in members):.0f} MB (plain SQLite: {plain_usage[0].peak:.0f} MB), and "
                    f"is at most {max(usage.later for usage in members):.0f} MB after another {wait_s:g} s.")
    usages = dict(zip(("Plain SQLite", "Leader", "Follower 1", "Follower 2"), plain_usage + members))
    report.measurements = {name: asdict(usage) for name, usage in usages.items()}
    return report
