"""The group `everyday`: the fixed costs of a Python program under `dust run --data`, and on a plain directory."""
import argparse
import contextlib
import os
import shutil
import statistics
import subprocess
import time
from collections.abc import Callable, Sequence
from functools import partial
from pathlib import Path

from report import Report, number, ratio, with_range
from systems import Failed, address, release
from uploads import DUST, Machine, cluster, lone_machine
from vacuum import CHECKSUM, create_database

DATA = ("--data", "data", "--no-restart")  # so that a program that fails ends the run
HEADING = ["Time in ms", "Plain directory", "dust", "Ratio"]
SAMPLES_PER_REPETITION = 3
SAMPLE_SHARE = 8  # a sample takes an eighth of --seconds
MAPPINGS = 2000
ACTIONS = {
    "Connect, read a row, close": "read-request",
    "Connect, insert a row, close": "write-request",
    "A commit for each row, `synchronous=FULL`": "rows-full",
    "A commit for each row, `synchronous=NORMAL`": "rows-normal",
}

Times = list[list[float]]  # the samples of each side, in seconds


def time_in_turn(sides: Sequence[Callable[[], float]], samples: int) -> Times:
    """Each side returns the seconds of one sample. The order is reversed in every other round."""
    times: Times = [[] for _ in sides]
    for i in range(samples):
        for side, found in list(zip(sides, times))[::-1 if i % 2 else 1]:
            found.append(side())
    return times


def comparison(rows: dict[str, Times]) -> Report:
    """Each row has the times on a plain directory, and then dust's."""
    table = [HEADING]
    for title, (plain, dust) in rows.items():
        cells = [with_range([seconds * 1000 for seconds in side]) for side in (plain, dust)]
        table.append([title, *cells, number(ratio(statistics.median(dust), statistics.median(plain)))])
    return Report(tables=[table], measurements={title: {"plain_s": plain, "dust_s": dust}
                                                for title, (plain, dust) in rows.items()})


def expect_value(database: Path, sql: str, expected: str) -> None:
    """`sql` gives one value. A linearizable read waits until the member has everything."""
    done = subprocess.run([DUST, "sql", f"PRAGMA dust_consistency = linearizable; {sql}", database],
                          capture_output=True, text=True, check=False)
    if done.returncode != 0 or done.stdout.split()[-1:] != [expected]:
        raise Failed(f"{database}: wrong data: expected {expected}, but found {done.stdout}{done.stderr}")


def time_action(opt: argparse.Namespace, sides: Sequence[Machine], action: str) -> Times:
    for side in sides:
        side.do(action, 0)  # the first call may have to wake the database
    return time_in_turn([partial(side.do, action, opt.seconds / SAMPLE_SHARE) for side in sides],
                        SAMPLES_PER_REPETITION * opt.reps)


def command_seconds(*command: str | Path) -> float:
    began = time.monotonic()
    done = subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True, text=True, check=False)
    if done.returncode != 0:
        raise Failed(f"{' '.join(map(str, command))}: {done.stderr[-600:]}")
    return time.monotonic() - began


def with_extension(opt: argparse.Namespace, folder: str) -> dict[str, Times]:
    with lone_machine(folder) as plain, cluster(folder, *DATA) as machines:
        holder = machines[0]
        for side in plain, holder:
            side.do("create-requests", 0)
        rows = {title: time_action(opt, [plain, holder], action) for title, action in ACTIONS.items()}
        for machine in machines:
            expect_value(machine.data / "requests.db", "SELECT count(*) FROM t1", str(round(holder.do("inserted", 0))))
        rows["Run `true`, with `dust exec`"] = time_in_turn(
            [partial(command_seconds, "true"), partial(command_seconds, DUST, "exec", holder.data, "--", "true")],
            SAMPLES_PER_REPETITION * opt.reps)
    return rows


def in_view(opt: argparse.Namespace, folder: str) -> dict[str, Times]:
    title = "Connect, read a row, close, in the view"
    with lone_machine(folder) as plain, cluster(folder, *DATA, "--builtin-sqlite") as (holder, _, _):
        sides = [plain, holder]
        for side in sides:
            side.do("create-requests", 0)
        rows = {title: time_action(opt, sides, "read-request")}
        for side in sides:
            side.do("mappings", MAPPINGS)
        rows[f"The same with {MAPPINGS:,} more mappings"] = time_action(opt, sides, "read-request")
    return rows


def copy_seconds(original: Path) -> float:
    copy = original.with_name("copy.db")
    began = time.monotonic()
    shutil.copyfile(original, copy)
    with open(copy, "rb") as file:
        os.fsync(file.fileno())
    seconds = time.monotonic() - began
    copy.unlink()
    return seconds


def first_start_seconds(original: Path, checksum: str) -> float:
    """From the start of a first member on an existing database, to the program's first commit."""
    seed = Path(shutil.copyfile(original, original.with_name("seed.db")))
    bind = address()
    release()
    os.sync()
    began = time.monotonic()
    with lone_machine(str(original.parent), *DATA, "--bind", bind, seed=seed) as machine:
        machine.do("commit", 0)
        seconds = time.monotonic() - began
        joined = f"WITH sums(a, b, c) AS ({CHECKSUM}) SELECT a || '|' || b || '|' || c FROM sums"
        expect_value(machine.data / "app.db", joined, checksum)
    os.sync()
    return seconds


def first_start(opt: argparse.Namespace, folder: str) -> dict[str, Times]:
    original = Path(folder, "original.db")
    with contextlib.ExitStack() as stack:
        stack.callback(original.unlink, missing_ok=True)
        checksum = create_database(str(original), opt.megabytes)
        os.sync()
        times = time_in_turn([partial(copy_seconds, original), partial(first_start_seconds, original, checksum)],
                             opt.reps)
    return {f"A flushed copy of {opt.megabytes:,} MiB, and the first start": times}


def measure(opt: argparse.Namespace, folder: str) -> Report:
    return comparison(with_extension(opt, folder) | in_view(opt, folder) | first_start(opt, folder))
