"""The group `against`: this build and another one, which take turns."""
import argparse
import contextlib
import json
import os
import shutil
import statistics
import subprocess
import sys
from pathlib import Path

from databases import creating_seconds
from report import Report, network, number, with_range
from systems import BUILD, LIB, ROOT, Failed
from transactions import compare
from workloads import BUSY_READER_MS, POINT_READ, RARE_READER_MS, WORKLOADS, Case, Workload, shares, start_cluster

PARTS = ("leader", "members", "reads", "follower", "readers", "rare-readers", "follower-reads", "alone", "create")
DEFAULT_PARTS = PARTS[:3]
BUILD_OPTIONS = ("optimization", "debug", "b_ndebug", "b_lto")


def commit_of(name: str) -> str | None:
    """The full name of a commit of this repository."""
    if not shutil.which("git"):
        return None
    return subprocess.run(["git", "-C", ROOT, "rev-parse", "--verify", "--quiet", "--end-of-options",
                           name + "^{commit}"], capture_output=True, text=True, check=False).stdout.strip() or None


def library_of(commit: str) -> str:
    """Builds it once, with the options of this build. The tests' builds of old releases are less optimized."""
    options = {each["name"]: str(each["value"]).lower()
               for each in json.loads(Path(BUILD, "meson-info/intro-buildoptions.json").read_text())}
    folder = Path(BUILD, "against", f"{commit[:12]}-O{options['optimization']}")
    library = folder / "build/libdust.so"
    if not library.exists():
        print(f"Building {library}", file=sys.stderr)
        shutil.rmtree(folder, ignore_errors=True)
        folder.mkdir(parents=True)
        for command in (["git", "-C", ROOT, "archive", "-o", str(folder / "source.tar"), commit],
                        ["tar", "-xf", "source.tar"],
                        ["meson", "setup", "build", *(f"-D{name}={options[name]}" for name in BUILD_OPTIONS)],
                        ["ninja", "-C", "build", "libdust.so"]):
            done = subprocess.run(command, cwd=folder, capture_output=True, text=True, check=False)
            if done.returncode != 0:
                raise Failed(f"cannot build {commit}: {(done.stdout + done.stderr)[-600:]}")
    return str(library)


def rate_rows(opt: argparse.Namespace, parts: list[str]) -> dict[str, tuple[Workload, list[int]]]:
    """The workload and its threads on each member, by title."""
    rows: dict[str, tuple[Workload, list[int]]] = {}
    for workload in (WORKLOADS[name] for name in opt.workloads or ["blind"]):
        if "leader" in parts:
            rows |= {f"{workload.title}, {n} on the leader": (workload, [n]) for n in (1, opt.writers)}
        if "follower" in parts:
            rows |= {f"{workload.title}, {n} on a follower": (workload, [0, n]) for n in (1, opt.writers)}
        if "members" in parts:
            rows |= {f"{workload.title}, {n} over all members": (workload, shares(n, 3)) for n in (3, opt.writers)}
    if "reads" in parts:
        rows |= {f"{POINT_READ.title}, {n} on the leader": (POINT_READ, [n]) for n in (1, 8)}
    if "follower-reads" in parts:
        rows |= {f"{POINT_READ.title}, {n} on a follower": (POINT_READ, [0, n]) for n in (1, 8)}
    return rows


def rates(opt: argparse.Namespace, folder: str, builds: dict[str, str], parts: list[str]) -> Report:
    rtt_ms, rows = opt.rtt_ms or 0, rate_rows(opt, parts)
    if not rows:
        return Report()
    pause_ms = BUSY_READER_MS if "readers" in parts else RARE_READER_MS if "rare-readers" in parts else 0
    with contextlib.ExitStack() as stack:
        clusters = {build: start_cluster(stack, folder, rtt_ms, lib, members=1 if "alone" in parts else 3)
                    for build, lib in builds.items()}
        cases = {(row, build): Case(cluster, workload, threads, reader_pause_ms=pause_ms)
                 for row, (workload, threads) in rows.items() for build, cluster in clusters.items()}
        report = compare(opt, f"Per second, {network(rtt_ms)}", cases)
    heading, *lines = report.tables[0]
    heading.append("99%, ms: this / other")
    for line in lines:
        line.append(" / ".join(number(samples.percentile_ms(99)) for build in builds
                               if (samples := cases[line[0], build].samples).latencies_ms))
    return report


def add_creation(report: Report, opt: argparse.Namespace, folder: str, builds: dict[str, str]) -> None:
    seconds: dict[str, list[float]] = {build: [] for build in builds}
    for i in range(opt.reps):
        for build in list(builds)[::-1 if i % 2 else 1]:
            seconds[build].append(creating_seconds(folder, opt.databases, builds[build]))
    this, other = (statistics.median(each) for each in seconds.values())
    report.tables.append([["Seconds, loopback", *builds, "Ratio"], [
        f"Creating {opt.databases:,} databases", *map(with_range, seconds.values()), number(this / other)]])
    report.measurements["creating_s"] = seconds


def measure(opt: argparse.Namespace, folder: str) -> Report:
    builds = {"This build": LIB, "The other build": opt.against if os.path.isabs(opt.against) else
              library_of(opt.against)}
    parts = [part for part in opt.parts or () if part in PARTS] or list(DEFAULT_PARTS)
    report = rates(opt, folder, builds, parts)
    if "create" in parts:
        add_creation(report, opt, folder, builds)
    return report
