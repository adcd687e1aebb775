"""The group `vacuum`: the time of one large transaction, and each member's memory and disk space meanwhile."""
import argparse
import contextlib
import glob
import os
import shutil
import sqlite3
import time
from concurrent.futures import ThreadPoolExecutor
from dataclasses import asdict, dataclass
from pathlib import Path

from report import Report
from systems import Dust, Failed, System, Worker, memory

WAIT_SAMPLES = 10  # how long the members get to release memory, as a multiple of --seconds
SAMPLE_S = 0.01
DISK_SAMPLE_S = 0.1  # a member has hundreds of files, and looking at them competes with it
ROWS_PER_MIB = 1024  # four rows fill a page
CHECKSUM = "SELECT count(*), sum(length(data)), sum(id * unicode(hex(substr(data, -1)))) FROM blobs"


@dataclass
class Usage:
    """Of one process, in MB. The first three fields are anonymous memory."""
    idle: float
    peak: float = 0
    later: float = 0
    shared_peak: float = 0
    disk_peak: float = 0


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


def disk_bytes(pid: int, database: str) -> int:
    """The space of a database, of the files and directory beside it that are named after it, and of the deleted files
    that the process has open or mapped. Files in memory (memfd) do not count."""
    def is_scratch(name: str) -> bool:
        return name.endswith(" (deleted)") and not name.startswith(("/memfd:", "/dev/zero", "/SYSV"))

    paths = glob.glob(glob.escape(database) + "*") + glob.glob(glob.escape(database) + "-dust/**", recursive=True)
    for path in glob.glob(f"/proc/{pid}/fd/*"):
        with contextlib.suppress(FileNotFoundError):
            paths += [path] * is_scratch(os.readlink(path))
    sizes: dict[tuple[int, int], int] = {}  # by device and inode
    for line in Path(f"/proc/{pid}/maps").read_text().splitlines():
        span, _, offset, device, inode, *name = line.split(maxsplit=5)
        if name and is_scratch(name[0]):
            start, end = (int(word, 16) for word in span.split("-"))
            major, minor = (int(word, 16) for word in device.split(":"))
            sizes[os.makedev(major, minor), int(inode)] = int(offset, 16) + end - start  # unless stat tells better
            paths.append(f"/proc/{pid}/map_files/{start:x}-{end:x}")
    for path in paths:
        with contextlib.suppress(FileNotFoundError, PermissionError):  # it is gone, or only root may follow map_files
            found = os.stat(path)
            sizes[found.st_dev, found.st_ino] = found.st_blocks * 512
    return sum(sizes.values())


def sample(workers: list[Worker], usages: list[Usage], seconds: float) -> None:
    """The disk once, and the memory until the time is over."""
    until = time.monotonic() + seconds
    for worker, usage in zip(workers, usages):
        usage.disk_peak = max(usage.disk_peak, disk_bytes(worker.p.pid, worker.target) / 1e6)
    while True:
        for worker, usage in zip(workers, usages):
            now = memory(worker.p.pid)
            usage.later = now["RssAnon"] / 1e6
            usage.peak = max(usage.peak, usage.later)
            usage.shared_peak = max(usage.shared_peak, now["RssShmem"] / 1e6)
        if time.monotonic() >= until:
            return
        time.sleep(SAMPLE_S)


def watch_vacuum(workers: list[Worker], cluster: System | None, wait_s: float) -> tuple[float, list[Usage]]:
    """Runs VACUUM in the first worker. Returns its seconds until all members have applied it, and their usage."""
    def run() -> float:
        begun = time.monotonic()
        workers[0].sql("VACUUM")
        if cluster:
            cluster.settle()
        return time.monotonic() - begun

    os.sync()  # what the set-up left unwritten is not the cost of VACUUM
    usages = [Usage(memory(worker.p.pid)["RssAnon"] / 1e6) for worker in workers]
    with ThreadPoolExecutor(1) as pool:
        running = pool.submit(run)
        while not running.done():
            sample(workers, usages, DISK_SAMPLE_S)
    seconds = running.result()
    until = time.monotonic() + wait_s
    while time.monotonic() < until:
        sample(workers, usages, DISK_SAMPLE_S)
    sample(workers, usages, 0)
    return seconds, usages


def check_rows(workers: list[Worker], checksum: str) -> None:
    for worker in workers:
        if (found := worker.sql(CHECKSUM)) != [checksum]:
            raise Failed(f"{worker.target}: wrong data after VACUUM: the checksum is {found}, and was {checksum}")


def measure(opt: argparse.Namespace, folder: str) -> Report:
    wait_s = WAIT_SAMPLES * opt.seconds
    seed, copy = os.path.join(folder, "vacuum.db"), os.path.join(folder, "vacuum-plain.db")
    checksum = create_database(seed, opt.megabytes)
    size_mb = os.path.getsize(seed) / 1e6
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
                    f"{plain_seconds:.1f} s in plain SQLite, a ratio of {dust_seconds / plain_seconds:.2f}. "
                    f"A member's disk space peaks at {max(usage.disk_peak for usage in members) / size_mb:.1f} times "
                    f"the database's size, which it includes (plain SQLite: {plain_usage[0].disk_peak / size_mb:.1f}). "
                    "Its anonymous memory peaks at "
                    f"{max(usage.peak for usage in members):.0f} MB (plain SQLite: {plain_usage[0].peak:.0f} MB), and "
                    f"is at most {max(usage.later for usage in members):.0f} MB after another {wait_s:g} s.")
    usages = dict(zip(("Plain SQLite", "Leader", "Follower 1", "Follower 2"), plain_usage + members))
    report.measurements = {name: asdict(usage) for name, usage in usages.items()}
    return report
