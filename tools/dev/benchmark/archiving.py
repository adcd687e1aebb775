"""The group `archive`: what continuous backup costs the writers, and the time and memory for a large database."""
import argparse
import contextlib
import os
import shutil
import subprocess
import sys
import time
from collections.abc import Iterator

from report import Report, number, ratio, with_range
from s3_server import BUCKET, MinIO, S3Server
from systems import BUILD, Dust, Failed, address, release, until
from vacuum import create_database
from workloads import FIRST_SAMPLE_S, WORKLOADS, Case, start_cluster

DUST = os.path.join(BUILD, "dust")
# A child's peak of memory starts at its parent's size. So a small process starts the command, and prints its peak.
PRINT_PEAK_KIB = ("import resource, subprocess, sys; status = subprocess.call(sys.argv[1:], stdout=subprocess.DEVNULL);"
                  "print(resource.getrusage(resource.RUSAGE_CHILDREN).ru_maxrss); sys.exit(status)")


def run(env: dict[str, str], *args: str) -> tuple[float, float]:
    """Runs the command. Returns its seconds, and its peak of resident memory in MB, mapped files included."""
    begun = time.monotonic()
    done = subprocess.run([sys.executable, "-c", PRINT_PEAK_KIB, DUST, *args], env=dict(os.environ, **env),
                          capture_output=True, text=True)
    if done.returncode != 0:
        raise Failed(f"dust {args[0]}: {done.stderr[-600:]}")
    return time.monotonic() - begun, int(done.stdout) * 1024 / 1e6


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


def check_archive(cluster: Dust, url: str, env: dict[str, str]) -> None:
    """A rate counts only if the archive has kept up with it."""
    said = subprocess.run([DUST, "verify", url], env=dict(os.environ, **env), capture_output=True, text=True)
    index, = cluster.order()[0].sql("SELECT max(idx) FROM dust_log WHERE kind = 'transaction'")
    if said.returncode != 0 or "gap" in said.stdout or f"to index {index} " not in said.stdout:
        raise Failed(f"the archive is not complete up to index {index}: {said.stdout}{said.stderr}")


def measure_writers(server: S3Server, opt: argparse.Namespace, folder: str) -> list[float]:
    """For each pair of samples, the rate with an archive divided by the rate without."""
    with contextlib.ExitStack() as stack:
        cluster = start_cluster(stack, folder, opt.rtt_ms or 0)
        case = Case(cluster, WORKLOADS["blind"], [opt.writers])
        case.measure(min(FIRST_SAMPLE_S, opt.seconds))
        for i in range(opt.reps):
            url = f"s3://{BUCKET}/writers-{i}"
            case.measure(opt.seconds)
            with archivers(cluster, url, server.env):
                case.measure(opt.seconds)
            check_archive(cluster, url, server.env)
    if case.samples.failures:
        raise Failed(f"inserts failed: {case.samples.failure}")
    return list(map(ratio, case.samples.rates[2::2], case.samples.rates[1::2]))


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


def measure(opt: argparse.Namespace, folder: str) -> Report:
    if MinIO.program() is None:
        raise Failed("the group 'archive' needs MinIO: run tools/dev/fetch-s3-tools minio")
    listen = address()
    release()
    server = MinIO(os.path.join(folder, "minio"), lambda: listen)
    try:
        ratios = measure_writers(server, opt, folder)
        size = measure_size(server, opt.megabytes, folder)
    finally:
        server.kill()
        shutil.rmtree(server.folder)
    return Report(f"With `dust archive` on each member, {opt.writers} writers of blind inserts keep "
                  f"{with_range(ratios)} of their rate. One upload of {opt.megabytes:,} MiB of random data takes "
                  f"{number(size['archive_s'])} s, and its restore {number(size['restore_s'])} s. Neither needs more "
                  f"than {max(size['archive_mb'], size['restore_mb']):.0f} MB of memory.",
                  measurements={"ratios": ratios, "size": size})
