"""The group `archive`: what continuous backup costs the writers, and the time and memory for a large database."""
import argparse
import contextlib
import json
import os
import shutil
import statistics
import subprocess
import time
from collections.abc import Iterator

from report import Report, number, ratio
from s3_server import BUCKET, MinIO, S3Server
from systems import BUILD, Dust, Failed, address, release, until
from transactions import machine
from vacuum import create_database

DUST = os.path.join(BUILD, "dust")
WRITERS, REPETITIONS, LARGER = 64, 5, 10


def run(env: dict[str, str], *args: str) -> tuple[float, float]:
    """Runs the command. Returns its seconds, and its peak of resident memory in MB, mapped files included."""
    begun = time.monotonic()
    process = subprocess.Popen([DUST, *args], env=dict(os.environ, **env), stdout=subprocess.DEVNULL,
                               stderr=subprocess.PIPE, text=True)
    errors = process.stderr.read() if process.stderr else ""
    _, status, usage = os.wait4(process.pid, 0)
    if status != 0:
        raise Failed(f"dust {args[0]}: {errors[-600:]}")
    return time.monotonic() - begun, usage.ru_maxrss * 1024 / 1e6


@contextlib.contextmanager
def archivers(cluster: Dust, url: str, env: dict[str, str]) -> Iterator[None]:
    """One on each member, from when the first snapshot is there."""
    processes = [subprocess.Popen([DUST, "archive", worker.target, "--to", url], env=dict(os.environ, **env),
                                  stderr=subprocess.DEVNULL) for worker in cluster.workers]
    try:
        for worker in cluster.workers:
            until("the first snapshot", lambda: worker.sql("SELECT 1 FROM dust_archives WHERE state != 'starting'"))
        yield
    finally:
        for process in processes:
            process.terminate()
        for process in processes:
            process.wait()


def insert_rate(cluster: Dust, seconds: float, first: int) -> float:
    answer = json.loads(cluster.order()[0].do(f"run insert {WRITERS} {seconds} first={first << 40}")[0])
    if answer["errors"]:
        raise Failed(f"inserts failed: {answer['why']}")
    return float(answer["rate"])


def check_archive(cluster: Dust, url: str, env: dict[str, str]) -> None:
    """A rate counts only if the archive has kept up with it."""
    said = subprocess.run([DUST, "verify", url], env=dict(os.environ, **env), capture_output=True, text=True)
    index, = cluster.order()[0].sql("SELECT max(idx) FROM dust_log WHERE kind = 'transaction'")
    if said.returncode != 0 or "gap" in said.stdout or f"to index {index} " not in said.stdout:
        raise Failed(f"the archive is not complete up to index {index}: {said.stdout}{said.stderr}")


def measure_writers(report: Report, server: S3Server, seconds: float, folder: str) -> None:
    cluster = Dust(folder, 3)
    without, with_archive = [], []
    try:
        insert_rate(cluster, 1, 1)
        for i in range(REPETITIONS):
            url = f"s3://{BUCKET}/writers-{i}"
            without.append(insert_rate(cluster, seconds, 2 * i + 2))
            with archivers(cluster, url, server.env):
                with_archive.append(insert_rate(cluster, seconds, 2 * i + 3))
            check_archive(cluster, url, server.env)
    finally:
        cluster.end()
    report.measurements.update(without=without, with_archive=with_archive)
    report.tables.append([[f"{WRITERS} writers", "Commits a second"],
                          ["Without an archive", number(statistics.median(without))],
                          ["With an archiver on each member", number(statistics.median(with_archive))]])
    report.at_least("Rate with an archive / without", statistics.median(map(ratio, with_archive, without)), 0.8)


def measure_size(server: S3Server, mebibytes: int, folder: str) -> dict[str, float]:
    path, restored = os.path.join(folder, "large.db"), os.path.join(folder, "restored.db")
    url = f"s3://{BUCKET}/{mebibytes}"
    create_database(path, mebibytes)
    bind = address()
    release()
    run({}, "start", path, "--bind", bind)
    os.sync()
    archive_s, archive_mb = run(server.env, "archive", path, "--to", url, "--once")
    os.sync()
    restore_s, restore_mb = run(server.env, "restore", url, restored)
    if subprocess.run(["cmp", "--silent", "--ignore-initial=100", path, restored]).returncode != 0:  # past the header
        raise Failed("the restored database differs from the member's")
    for name in (path, restored):
        os.remove(name)
    shutil.rmtree(path + "-dust")
    return {"archive_s": archive_s, "archive_mb": archive_mb, "restore_s": restore_s, "restore_mb": restore_mb}


def measure_sizes(report: Report, server: S3Server, mebibytes: int, folder: str) -> None:
    sizes = {size: measure_size(server, size, folder) for size in (mebibytes, LARGER * mebibytes)}
    small, large = sizes.values()
    report.measurements["sizes"] = sizes
    report.tables.append([["Database of random blobs", "Archive, s", "Its memory, MB", "Restore, s", "Its memory, MB"]]
                         + [[f"{size:,} MiB", *map(number, found.values())] for size, found in sizes.items()])
    report.at_most("Most resident memory, MB", max(large["archive_mb"], large["restore_mb"]), 200)
    for what in ("archive", "restore"):
        growth = ratio(large[what + "_s"], small[what + "_s"])
        report.at_most(f"Time to {what} {LARGER} times as much", growth, 1.3 * LARGER)


def measure(opt: argparse.Namespace, seconds: float, folder: str) -> Report:
    report = Report(f"Each rate is the median of {REPETITIONS} runs of {seconds:g} s. The three members, their "
                    f"archivers and MinIO share {machine(folder)}.")
    if MinIO.program() is None:
        report.errors.append("MinIO is not installed; run tools/dev/fetch-s3-tools")
        return report
    listen = address()
    release()
    server = MinIO(os.path.join(folder, "minio"), lambda: listen)
    try:
        measure_writers(report, server, seconds, folder)
        measure_sizes(report, server, opt.megabytes, folder)
    finally:
        server.kill()
        shutil.rmtree(server.folder)
    return report
