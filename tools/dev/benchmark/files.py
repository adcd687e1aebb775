"""The group `files`: what many small files and one large file cost a Python program under `dust run --data`."""
import argparse
import filecmp
import io
import itertools
import os
import statistics
import tarfile
import time
from collections.abc import Sequence
from functools import partial
from pathlib import Path

from builtin_ratios import processor_seconds, with_descendants
from everyday import DATA, SAMPLES_PER_REPETITION, Times, comparison, time_in_turn
from report import Report, number, ratio
from systems import Failed, until
from uploads import Machine, cluster, lone_machine

UNPACKED_PER_DATABASE, STORED_PER_DATABASE = 5, 100  # files, for each of --databases
FILES_PER_DIRECTORY = 25
FILE_BYTES = 2000
UPLOADS = 20  # in one sample; a fixed number, so that few files stay few
QUIET_S = 0.1
QUIET_SHARE = 0.25  # of a core; below it, three members count as idle
TREES = itertools.count()


def write_tar(path: Path, count: int) -> None:
    with tarfile.open(path, "w") as tar:
        for i in range(count):
            entry = tarfile.TarInfo(f"{i // FILES_PER_DIRECTORY}/{i}")
            entry.size = FILE_BYTES
            tar.addfile(entry, io.BytesIO(os.urandom(FILE_BYTES)))


def count_files(folder: Path) -> int:
    return sum(len(names) for _, _, names in os.walk(folder))


def used_seconds(machines: Sequence[Machine]) -> float:
    return processor_seconds([pid for machine in machines for pid in with_descendants(machine.p.pid)])


def await_quiet(machines: Sequence[Machine]) -> None:
    """Members go on working after a commit has returned. That is not the cost of the next sample."""
    def is_quiet() -> bool:
        before = used_seconds(machines)
        time.sleep(QUIET_S)
        return used_seconds(machines) - before < QUIET_S * QUIET_SHARE

    until("the members to be idle", is_quiet)


def unpack_seconds(machines: Sequence[Machine], count: int) -> float:
    """The first machine runs the program."""
    tree = next(TREES)
    os.sync()
    seconds = machines[0].do("unpack", tree)
    until("all files to arrive", lambda: all(count_files(each.data / f"tree-{tree}") == count for each in machines))
    await_quiet(machines)
    return seconds


def flushed_processor_seconds(machines: Sequence[Machine], mebibytes: int) -> float:
    """Of all machines together, until each has the file and is idle again."""
    original, *copies = (machine.data / "flushed" for machine in machines)
    await_quiet(machines)
    os.sync()
    before = used_seconds(machines)
    machines[0].do("write-flushed", mebibytes)
    written_ns = original.stat().st_mtime_ns
    until("the file to arrive", lambda: all(copy.exists() and copy.stat().st_mtime_ns == written_ns for copy in copies))
    await_quiet(machines)
    seconds = used_seconds(machines) - before
    if not all(filecmp.cmp(original, copy, shallow=False) for copy in copies):
        raise Failed("wrong data: a copy of the flushed upload differs")
    return seconds


def unpacking(opt: argparse.Namespace, folder: str) -> dict[str, Times]:
    count = opt.databases * UNPACKED_PER_DATABASE
    with lone_machine(folder) as plain, cluster(folder, *DATA) as machines:
        sides = [[plain], machines]
        for side in sides:
            write_tar(side[0].data.with_name("files.tar"), count)
            side[0].do("wal", 0)
        times = time_in_turn([partial(unpack_seconds, side, count) for side in sides], opt.reps)
    return {f"Unpack {count:,} files of 2 kB, and commit": times}


def flushed_upload(opt: argparse.Namespace, folder: str) -> dict[str, Times]:
    """Each sample has a new cluster, whose members know nothing of the content and have nothing to delete."""
    mebibytes = max(opt.megabytes // 2, 1)
    times: Times = [[], []]
    for _ in range(opt.reps):
        with lone_machine(folder) as plain, cluster(folder, *DATA) as machines:
            for side, found in zip(([plain], machines), times):
                side[0].do("commit", 0)
                side[0].do("content", mebibytes)
                found.append(flushed_processor_seconds(side, mebibytes))
    return {f"A flushed upload of {mebibytes:,} MiB: processor time": times}


def uploads_beside_files(opt: argparse.Namespace, folder: str) -> Report:
    counts = [opt.databases, opt.databases * STORED_PER_DATABASE]
    with cluster(folder, *DATA) as few, cluster(folder, *DATA) as many:
        for machines, count in zip((few, many), counts):
            machines[0].do("many", count)
        until("the files to arrive", lambda: all((machine.data / "last").exists() for machine in few + many))
        await_quiet(few)
        await_quiet(many)
        os.sync()
        times = time_in_turn([partial(machines[0].do, "uploads", UPLOADS) for machines in (few, many)],
                             SAMPLES_PER_REPETITION * opt.reps)
    few_ms, many_ms = (1000 * statistics.median(side) for side in times)
    return Report(f"An upload of 10 kB and its commit take {number(few_ms)} ms beside {counts[0]:,} files. Beside "
                  f"{counts[1]:,} they take {number(many_ms)} ms, or {number(ratio(many_ms, few_ms))} times as long.",
                  measurements={f"An upload beside {count:,} files": side for count, side in zip(counts, times)})


def measure(opt: argparse.Namespace, folder: str) -> Report:
    report = uploads_beside_files(opt, folder)
    report.extend(comparison(unpacking(opt, folder) | flushed_upload(opt, folder)))
    return report
