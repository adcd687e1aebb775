"""The parts of the group `builtin` that compare one program on a plain WAL file and under `dust run`.

`dust run` hosts a cluster of one. Both sides begin with a copy of the same file. Each part gives rows for HEADING."""
import argparse
import contextlib
import ctypes
import os
import shutil
import statistics
import subprocess
import sys
import time
from dataclasses import dataclass, field
from pathlib import Path

from report import Report, number
from systems import BUILD, HERE, ROOT, Dust, Failed, System, Worker
from vacuum import ROWS_PER_MIB, create_database
from workloads import SEEDS, WARM_UP_S, Samples, measure_in_turn

HEADING = ["Time in µs, on one member", "Plain WAL file", "`dust run`", "Ratio"]
SIDES = ("plain", "built-in")
READ_SHARE = 5  # the database that is read has a fifth of --megabytes
CACHED_ROWS = 1000  # they fit in SQLite's cache
NODE_MEBIBYTES = 20
POINT = "SELECT length(data) FROM blobs WHERE id = ?1"
SCAN = "SELECT sum(length(data)) FROM blobs"


def view_of(path: str) -> tuple[str, ...]:
    return os.path.join(BUILD, "dust"), "run", "--builtin-sqlite", "--db", path, "--"


def with_descendants(pid: int) -> list[int]:
    children = [int(word) for path in Path(f"/proc/{pid}/task").glob("*/children") for word in path.read_text().split()]
    return [pid] + [each for child in children for each in with_descendants(child)]


def processor_seconds(pids: list[int]) -> float:
    """Of the processes that still exist, with that of their threads which have ended."""
    libc, clock, seconds = ctypes.CDLL(None), ctypes.c_int(), 0.0
    for pid in pids:
        if libc.clock_getcpuclockid(pid, ctypes.byref(clock)) == 0:
            with contextlib.suppress(OSError):
                seconds += time.clock_gettime(clock.value)
    return seconds


def stopped_member(stack: contextlib.ExitStack, folder: str, seed: str) -> str:
    """Moves the file into a new cluster of one, and returns its path there."""
    cluster = Dust(folder, 1, seed=seed)
    stack.callback(cluster.end)
    cluster.workers.pop().end()
    return cluster.path(0)


def start_sides(stack: contextlib.ExitStack, folder: str, mebibytes: int, program: str,
                interpreter: tuple[str, ...] = (), **env: str) -> list[System]:
    """One for each of SIDES, with the program as its only worker."""
    sides = [System(name, folder) for name in SIDES]
    plain, seed = (os.path.join(side.dir, "app.db") for side in sides)
    create_database(plain, mebibytes)
    shutil.copyfile(plain, seed)
    member = stopped_member(stack, folder, seed)
    for side, path, prefix in zip(sides, (plain, member), ((), view_of(member))):
        stack.callback(side.end)
        side.workers.append(Worker(program, path, (*prefix, *interpreter), **env))
        if side.on_each("PRAGMA journal_mode = WAL") != ["wal"]:
            raise Failed(f"{path}: not in WAL mode")
    return sides


def row(title: str, plain_us: float, builtin_us: float) -> list[str]:
    return [title, number(plain_us), number(builtin_us), f"{builtin_us / plain_us:.2f}"]


@dataclass
class Read:
    """One query of bench-script, again and again. `result` is given for a scan, which is timed singly and checked."""
    system: System
    sql: str
    keys: int = 1
    result: int | None = None
    samples: Samples = field(default_factory=Samples)

    def measure(self, seconds: float) -> None:
        worker = self.system.workers[0]
        worker.do(f"open 1 0 {self.keys} {next(SEEDS)} {int(self.result is not None)}\t\t{self.sql}")
        from_ns = time.monotonic_ns() + round(min(WARM_UP_S, seconds) * 1e9)
        reads, _, total = self.samples.add([worker.do(f"run {from_ns} {from_ns + round(seconds * 1e9)}")], seconds)
        if self.result is not None and total != reads * self.result:
            raise Failed(f"{self.system.name}: wrong data: {reads} scans of {self.result} add up to {total}")

    def microseconds(self) -> float:
        return 1e6 / self.samples.rate if self.result is None else 1e3 * self.samples.percentile_ms(50)


def reads(opt: argparse.Namespace, folder: str, kind: str, program: str, with_random: bool) -> Report:
    mebibytes = max(opt.megabytes // READ_SHARE, 1)
    with contextlib.ExitStack() as stack:
        sides = start_sides(stack, folder, mebibytes, program)
        pairs = {f"{kind}: cached point read": [Read(side, POINT, CACHED_ROWS) for side in sides]}
        if with_random:
            pairs[f"{kind}: random read in {mebibytes} MiB"] = [
                Read(side, POINT, mebibytes * ROWS_PER_MIB) for side in sides]
        total = int(sides[0].on_each(SCAN)[0])
        pairs[f"{kind}: scan of {mebibytes} MiB"] = [Read(side, SCAN, result=total) for side in sides]
        report = measure_in_turn({(title, case.system.name): case for title, pair in pairs.items() for case in pair},
                                 opt.seconds / 2, opt.reps)
    report.tables = [[row(title, *(case.microseconds() for case in pair)) for title, pair in pairs.items()]]
    return report


def dynamic(opt: argparse.Namespace, folder: str) -> Report:
    return reads(opt, folder, "Dynamic program", "bench-script", with_random=True)


def static(opt: argparse.Namespace, folder: str) -> Report:
    program = os.path.join(folder, "bench-script-static")
    built = subprocess.run(["cc", "-O2", "-static", "-D_GNU_SOURCE", "-I", ROOT, os.path.join(HERE, "script.c"),
                            "-o", program, "-lsqlite3", "-lm", "-pthread"], capture_output=True, text=True, check=False)
    if built.returncode != 0:
        raise Failed(f"cannot link a static program: {built.stderr}")
    return reads(opt, folder, "Static program", program, with_random=False)


@dataclass
class Requests:
    """Those of requests.js."""
    system: System
    samples: Samples = field(default_factory=Samples)
    processor_us: list[float] = field(default_factory=list)  # for each request, with that of `dust run`

    def measure(self, seconds: float) -> None:
        worker = self.system.workers[0]
        pids = with_descendants(worker.p.pid)
        before = processor_seconds(pids)
        count, took = map(float, worker.do(f"run {seconds}"))
        self.processor_us.append((processor_seconds(pids) - before) / count * 1e6)
        self.samples.rates.append(count / took)
        self.samples.transactions += int(count)


def node_modules() -> Path | None:
    """Where the tests have installed better-sqlite3."""
    if not shutil.which("node"):
        return None
    found = sorted(Path(BUILD, "clients").glob("better-sqlite3-*/complete"))
    return found[-1].with_name("node_modules") if found else None


def node(opt: argparse.Namespace, folder: str) -> Report:
    modules = node_modules()
    if modules is None:
        print("Node is not measured: `./tools/check clients` installs its driver.", file=sys.stderr)
        return Report()
    with contextlib.ExitStack() as stack:
        sides = start_sides(stack, folder, min(NODE_MEBIBYTES, opt.megabytes), os.path.join(HERE, "requests.js"),
                            ("node",), NODE_PATH=str(modules))
        cases = [Requests(side) for side in sides]
        report = measure_in_turn({("Node", case.system.name): case for case in cases}, opt.seconds, opt.reps)
    report.text = "A Node request is five point reads and a range with better-sqlite3, and one in 20 also writes."
    report.tables = [[row("Node: request", *(1e6 / case.samples.rate for case in cases)),
                      row("Node: request, processor time",
                          *(statistics.median(case.processor_us[-opt.reps:]) for case in cases))]]
    return report
