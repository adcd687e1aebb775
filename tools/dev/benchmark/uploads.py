"""The group `uploads`: what `dust run --files` costs a Python program on three members. A failed commit ends it."""
import argparse
import contextlib
import filecmp
import json
import os
import select
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator, Sequence
from pathlib import Path

from report import Report, number
from systems import BUILD, HERE, PATIENCE_S, Failed, address, release, until

DUST = os.path.join(BUILD, "dust")
DATABASES = ("--db", "data/*.db", "--lock", "app")
FILES = (*DATABASES, "--files", "data")
FILES_PER_DATABASE = 20  # of --databases
FLUSHES = 100
STEPS = {"commit": "A commit, with no file pending", "upload": "A file of 10 kB and its commit",
         "log": "A commit beside a log of 1,000 lines a second"}


class Machine:
    """uploads_app.py under `dust run` with these flags, or alone if there are none. `seed` becomes its database."""

    def __init__(self, folder: str, flags: Sequence[str] = (), seed: Path | None = None):
        self.data = Path(tempfile.mkdtemp(dir=folder), "data")
        self.data.mkdir()
        if seed:
            seed.rename(self.data / "app.db")
        prefix = [DUST, "run", *flags, "--"] if flags else []
        command = [*prefix, sys.executable, os.path.join(HERE, "uploads_app.py")]
        with open(self.data.with_name("log"), "wb") as log:
            self.p = subprocess.Popen(command, cwd=self.data.parent, stdin=subprocess.PIPE, stdout=subprocess.PIPE,
                                      stderr=log, text=True, bufsize=1)
        assert self.p.stdin and self.p.stdout
        self.input, self.output = self.p.stdin, self.p.stdout

    def fileno(self) -> int:
        return self.output.fileno()

    def do(self, action: str, argument: float) -> float:
        print(action, argument, file=self.input)
        try:
            return float(self.output.readline())
        except ValueError:
            raise Failed(f"the program has ended: {self.data.with_name('log').read_text()[-1000:]}") from None

    def status(self, name: str) -> object:
        rows = json.loads(subprocess.check_output([DUST, "status", "--json", self.data]))
        return next(row["value"] for row in rows if row["name"] == name)

    def memory_mb(self) -> float:
        return int(Path(f"/proc/{self.p.pid}/status").read_text().partition("RssAnon:")[2].split()[0]) / 1000

    def bytes_written(self) -> int:
        return int(Path(f"/proc/{self.p.pid}/io").read_text().partition("wchar:")[2].split()[0])

    def kill(self) -> None:
        self.p.kill()
        self.p.wait()


def next_holder(machines: list[Machine]) -> Machine:
    started = select.select(machines, [], [], PATIENCE_S)[0]
    if not started or started[0].output.readline() != "started\n":
        raise Failed("the program does not start")
    return machines[machines.index(started[0])]


@contextlib.contextmanager
def cluster(folder: str, *flags: str) -> Iterator[list[Machine]]:
    """The first machine has the lock, and leads."""
    names = [address() for _ in range(3)]
    release()
    with tempfile.TemporaryDirectory(dir=folder, ignore_cleanup_errors=True) as own:
        machines = [Machine(own, ["--bind", name, "--join", ",".join(names), "--bootstrap-expect", "3", *flags])
                    for name in names]
        try:
            holder = next_holder(machines)
            until("the holder leads", lambda: holder.status("role") == "leader")
            yield sorted(machines, key=lambda machine: machine is not holder)
        finally:
            for machine in machines:
                machine.kill()


@contextlib.contextmanager
def lone_machine(folder: str, *flags: str, seed: Path | None = None) -> Iterator[Machine]:
    with tempfile.TemporaryDirectory(dir=folder, ignore_cleanup_errors=True) as own:
        machine = Machine(own, flags, seed)
        try:
            yield next_holder([machine])
        finally:
            machine.kill()


def commits(opt: argparse.Namespace, folder: str) -> list[list[str]]:
    rows = [["Time in ms", "Without", "With `--files`", "To a commit without"]]
    medians = {}
    with cluster(folder, *DATABASES) as without, cluster(folder, *FILES) as with_files:
        for step, title in STEPS.items():
            times = [[side[0].do(step, opt.seconds / 10) * 1000 for side in (without, with_files)]
                     for _ in range(10 * opt.reps)]
            medians[step] = [statistics.median(side) for side in zip(*times)]
            rows.append([title, *map(number, medians[step]), number(medians[step][1] / medians["commit"][0])])
    return rows


def flushes(opt: argparse.Namespace, folder: str) -> str:
    with cluster(folder, *FILES) as (holder, standby, _):
        def await_copy() -> None:
            original, copy = holder.data / "index", standby.data / "index"
            until("the file arrives", lambda: copy.exists() and copy.stat().st_mtime_ns == original.stat().st_mtime_ns)

        holder.do("flush", 0)
        await_copy()
        commit_s, hash_s = holder.do("commit", opt.seconds), holder.do("hash", opt.seconds)
        before = standby.bytes_written()
        flush_s = holder.do("flush", FLUSHES)
        await_copy()
        mebibytes = (standby.bytes_written() - before) / FLUSHES / (1 << 20)
    return (f"A flushed write of 4 KiB into a file of 32 MiB takes {number(flush_s * 1000)} ms, or "
            f"{number(flush_s / (hash_s + 2 * commit_s))} times as long as two commits and reading the file with "
            f"BLAKE2b. A waiting member writes {number(mebibytes)} MiB for it.")


def large_file(mebibytes: int, folder: str) -> str:
    with cluster(folder, *FILES) as machines:
        holder, paths = machines[0], [machine.data / "large" for machine in machines]
        term, began, memory_mb = holder.status("term"), time.monotonic(), 0.0
        slowest = holder.do("large", mebibytes)
        while not all(path.exists() and path.stat().st_mtime_ns == paths[0].stat().st_mtime_ns for path in paths):
            slowest = max(slowest, holder.do("commit", 0))
            memory_mb = max(memory_mb, *(machine.memory_mb() for machine in machines))
            time.sleep(0.02)
        seconds = time.monotonic() - began
        if holder.status("term") != term or not all(filecmp.cmp(paths[0], path, shallow=False) for path in paths[1:]):
            raise Failed("the large file has cost an election, or a copy of it differs")
    return (f"A file of {mebibytes:,} MiB, written with a commit after each MiB, is on all members after "
            f"{number(seconds)} s. `dust run` has at most {number(memory_mb)} MB of memory besides mapped files, "
            f"and the slowest commit takes {number(slowest)} s.")


def growing_upload(mebibytes: int, folder: str) -> str:
    with cluster(folder, *FILES) as (holder, _, _):
        commit_s, read_s = holder.do("growing", mebibytes), holder.do("read", 0.2)
    return (f"Beside an open upload of {mebibytes:,} MiB that grows, a commit takes {number(commit_s * 1000)} ms, or "
            f"{number(commit_s / read_s)} times as long as reading the file from the page cache.")


def flushed_upload(opt: argparse.Namespace, folder: str) -> str:
    with cluster(folder, *FILES) as (holder, _, _):
        ratio = statistics.median(holder.do("flushed", opt.megabytes) for _ in range(opt.reps))
    return f"A flushed upload of {opt.megabytes:,} MiB takes {number(ratio)} times as long as three plain copies."


def takeover(count: int, folder: str) -> list[str]:
    with cluster(folder, *(FILES if count else DATABASES)) as (holder, *standbys):
        holder.do("many", count)
        until("the files arrive", lambda: not count or all((machine.data / "last").exists() for machine in standbys))
        began = time.monotonic()
        holder.kill()
        successor = next_holder(standbys)
        return [f"{count:,} files" if count else "Without `--files`", number(time.monotonic() - began),
                number(successor.memory_mb())]


def measure(opt: argparse.Namespace, folder: str) -> Report:
    count = opt.databases * FILES_PER_DATABASE
    tables = [commits(opt, folder), [["After a kill", "Seconds until the next copy starts", "Memory in MB"],
                                     *(takeover(n, folder) for n in (0, count // 10, count))]]
    sentences = [large_file(2 * opt.megabytes, folder), growing_upload(4 * opt.megabytes, folder),
                 flushed_upload(opt, folder), flushes(opt, folder)]
    return Report(" ".join(sentences), tables)
