"""The group `litestream`: `dust archive` and Litestream, each with default settings and a directory as its target.

Litestream follows a plain file, and `dust archive` the leader of three members."""
import argparse
import contextlib
import os
import shutil
import sqlite3
import subprocess
import tempfile
import time
from collections import defaultdict
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path

from builtin_ratios import processor_seconds, stopped_member
from everyday import command_seconds
from hosting import own_network
from peers import output_of
from report import Report, with_range
from systems import ROOT, Failed, System, until
from uploads import DUST
from vacuum import CHECKSUM, create_database
from workloads import TOTALS, WARM_UP_S, WORKLOADS, Case, start_cluster, start_plain

WRITERS, PAUSE_MS = 4, 3  # about 1,000 commits a second, which both systems keep up with
INTERVAL_S = 1  # between two uploads, in both
CATCH_UP_S = 2.5 * INTERVAL_S
BURSTS_PER_REPETITION = 2

Figures = dict[str, list[float]]  # the samples, by the title of their row


@dataclass
class Archiver:
    title: str
    program: str
    log_files: str  # a pattern for those files of an archive that hold new commits

    def follow(self, database: str, archive: Path, once: bool = False) -> list[str]:
        """The command that archives a database."""
        if self.program == DUST:
            return [DUST, "archive", database, "--to", archive.as_uri(), *["--once"] * once]
        return [self.program, "replicate", *["-once"] * once, database, archive.as_uri()]

    def restore_seconds(self, archive: Path, sql: str, expected: str) -> float:
        """`sql` has to give the row `expected` in the restored database."""
        with tempfile.TemporaryDirectory(dir=archive.parent) as own:
            path, url = os.path.join(own, "restored.db"), archive.as_uri()
            os.sync()
            seconds = command_seconds(self.program, "restore", *([url, path] if self.program == DUST else
                                                                 ["-o", path, url]))
            with contextlib.closing(sqlite3.connect(path)) as db:
                found = "|".join(map(str, db.execute(sql).fetchone()))
        if found != expected:
            raise Failed(f"{self.title}: wrong data: expected {expected}, but the restored database has {found}")
        return seconds


class Stream:
    """A system with light writers, and the archiver that follows it."""

    def __init__(self, stack: contextlib.ExitStack, archiver: Archiver, system: System):
        self.archiver, self.system, self.archive = archiver, system, Path(system.dir, "archive")
        self.writers = Case(system, WORKLOADS["blind"], [WRITERS], think_ms=PAUSE_MS)
        self.figures: Figures = defaultdict(list)
        self.process = subprocess.Popen(archiver.follow(system.order()[0].target, self.archive),
                                        stdin=subprocess.DEVNULL, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
        stack.callback(self.process.wait)
        stack.callback(self.process.kill)
        until(f"{archiver.title} to begin", self._upload_times)

    def _upload_times(self) -> list[float]:
        if self.process.poll() is not None:
            raise Failed(f"{self.archiver.title}: the archiver exited with status {self.process.returncode}")
        times = []
        for path in self.archive.glob(self.archiver.log_files):
            with contextlib.suppress(FileNotFoundError):  # a temporary file
                times.append(path.stat().st_mtime)
        return times

    def measure(self, seconds: float) -> None:
        """One burst of commits. The restore afterwards shows that the last upload had the last commit."""
        began: list[float] = []
        rows_before, used_before = self._rows(), processor_seconds([self.process.pid])
        self.writers.measure(seconds, lambda: began.append(time.time()))
        ended = began[0] + min(WARM_UP_S, seconds) + seconds
        time.sleep(CATCH_UP_S)
        used_s = processor_seconds([self.process.pid]) - used_before
        self.figures["From the last commit to its upload, ms"].append(1000 * (max(self._upload_times()) - ended))
        self.figures["Processor time for 1,000 commits, ms"].append(1e6 * used_s / max(self._rows() - rows_before, 1))
        self.restore_seconds()

    def _rows(self) -> int:
        return int(self.system.on_each("SELECT count(*) FROM history")[0])

    def restore_seconds(self) -> float:
        return self.archiver.restore_seconds(self.archive, TOTALS, self.system.on_each(TOTALS)[0])


def streams(opt: argparse.Namespace, folder: str, archivers: Sequence[Archiver]) -> list[Figures]:
    with contextlib.ExitStack() as stack:
        sides = [Stream(stack, archiver,
                        start_cluster(stack, folder, 0) if archiver.program == DUST else start_plain(stack, folder))
                 for archiver in archivers]
        bursts = BURSTS_PER_REPETITION * opt.reps
        for i in range(bursts):
            for side in sides:
                # The lag depends on when in its interval a burst ends, so the lengths cover the interval evenly.
                side.measure(opt.seconds / 2 + INTERVAL_S * (i + 0.5) / bursts)
        for _ in range(opt.reps):
            for side in sides:
                side.figures["Restore after all those commits, ms"].append(1000 * side.restore_seconds())
    return [side.figures for side in sides]


def large_database(opt: argparse.Namespace, folder: str, archiver: Archiver, figures: Figures) -> None:
    with contextlib.ExitStack() as stack:
        own = Path(stack.enter_context(tempfile.TemporaryDirectory(dir=folder)))
        path = str(own / "large.db")
        checksum = create_database(path, opt.megabytes)
        if archiver.program == DUST:
            path = stopped_member(stack, folder, path)
        os.sync()
        seconds = command_seconds(*archiver.follow(path, own / "archive", once=True))
        figures[f"Archive {opt.megabytes:,} MiB, s"].append(seconds)
        seconds = archiver.restore_seconds(own / "archive", CHECKSUM, checksum)
        figures[f"Restore {opt.megabytes:,} MiB, s"].append(seconds)


def measure(opt: argparse.Namespace, folder: str) -> Report:
    report, archivers = Report(), [Archiver("dust", DUST, "*/log/*")]
    program = shutil.which("litestream", path=os.path.join(ROOT, "build/litestream/bin")) or shutil.which("litestream")
    with own_network():
        if program:
            version = output_of(program, "version").removeprefix("v")
            archivers.append(Archiver(f"Litestream {version}", program, "ltx/0/*"))
        else:
            report.text = "Litestream is left out, because it is not installed."
        columns = streams(opt, folder, archivers)
        for _ in range(opt.reps):
            for archiver, figures in zip(archivers, columns):
                large_database(opt, folder, archiver, figures)
    report.tables.append([["Archive in a directory", *(archiver.title for archiver in archivers)],
                          *([row, *(with_range(figures[row]) for figures in columns)] for row in columns[0])])
    report.measurements = {archiver.title: dict(figures) for archiver, figures in zip(archivers, columns)}
    return report
