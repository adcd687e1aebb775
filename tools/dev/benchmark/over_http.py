"""The group `http`: inserts and point reads through `dust serve --http`, compared with etcd over gRPC."""
import argparse
import contextlib
import itertools
import json
import os
import shutil
import statistics
from dataclasses import dataclass, field
from typing import Any, NamedTuple

from report import Report, number, ratio
from served import Served, idle_connections
from systems import BUILD, Etcd, Failed, System
from transactions import conditions

DUST, ETCD = "dust", "etcd"
IDLE = 1000
WARM_UP_S = 0.5
RUNS = itertools.count(1)  # each run inserts its own range of unique numbers


class Load(NamedTuple):
    work: str  # and its options, as worker.c takes them
    clients: int
    options: str = ""
    member: int = 0  # 0 is the leader
    idle: int = 0  # connections that are open meanwhile


LONE_INSERT, MANY_INSERTS = "Insert, 1 client", "Insert, 64 clients"
COMPARED = {
    LONE_INSERT: Load("insert", 1),
    MANY_INSERTS: Load("insert", 64),
    "Insert, 64 clients on a follower": Load("insert", 64, member=1),
    "Linearizable point read, 1 client": Load("read", 1, "linearizable=1"),
    "Linearizable point read, 64 clients": Load("read", 64, "linearizable=1"),
}
ALONE, BESIDE_IDLE = "No other connection", f"{IDLE:,} idle connections"
LOCAL_READS = {ALONE: Load("read", 1), BESIDE_IDLE: Load("read", 1, idle=IDLE)}


def run(system: System, load: Load, seconds: float) -> dict[str, Any]:
    """Returns the worker's figures, and adds what was acknowledged to the system's counts."""
    worker = system.order()[load.member]
    with idle_connections(worker.target, load.idle):
        answer, = worker.do(f"run {load.work} {load.clients} {seconds} {load.options} first={next(RUNS) << 40}")
    figures: dict[str, Any] = json.loads(answer)
    system.rows += figures["rows"]
    system.errors += figures["errors"] if load.work == "insert" else 0
    return figures


def check_rows(system: System) -> None:
    """Raises Failed unless every member has the acknowledged rows. Inserts that failed may be there too."""
    rows = system.count()
    if len(set(rows)) != 1 or not system.rows <= rows[0] <= system.rows + system.errors:
        raise Failed(f"{system.name}: wrong data: {system.rows} rows were acknowledged, but the members have {rows}")


@dataclass
class Case:
    system: System
    load: Load
    runs: list[dict[str, Any]] = field(default_factory=list)

    def median(self, figure: str) -> float:
        return statistics.median(float(figures[figure]) for figures in self.runs)

    def latencies_ms(self) -> str:
        return f"{number(self.median('p50') / 1e3)} / {number(self.median('p99') / 1e3)}"


def start_systems(stack: contextlib.ExitStack, folder: str, with_etcd: bool) -> dict[str, System]:
    built = all(os.path.exists(f"{BUILD}/tools/dev/benchmark/bench-{name}") for name in ("http", "etcd"))
    if not built or not shutil.which("etcd"):
        raise Failed("the group 'http' needs etcd and two client libraries: install etcd-server, libnghttp2-dev and "
                     "libhttp-parser-dev, and run tools/bench again")
    dust = Served(folder)
    stack.callback(dust.end)
    dust.start()
    systems: dict[str, System] = {DUST: dust}
    if with_etcd:
        systems[ETCD] = Etcd(folder)
        stack.callback(systems[ETCD].end)
    return systems


def add_comparison(report: Report, cases: dict[tuple[str, str], Case], names: list[str]) -> None:
    rates = [["Requests per second", *names]]
    latencies = [["Median / 99th percentile, ms", *names]]
    for row in COMPARED:
        rates.append([row, *(f"{cases[row, name].median('rate'):,.0f}" for name in names)])
        latencies.append([row, *(cases[row, name].latencies_ms() for name in names)])
    report.tables += [rates, latencies]
    if ETCD in names:
        ratios = {row: ratio(cases[row, DUST].median("rate"), cases[row, ETCD].median("rate")) for row in COMPARED}
        for line, cell in zip(rates, ["dust / etcd", *map(number, ratios.values())]):
            line.append(cell)
        report.at_least(f"{MANY_INSERTS}: dust / etcd", ratios[MANY_INSERTS], 1.5, 3)
        report.at_least(f"{LONE_INSERT}: dust / etcd", ratios[LONE_INSERT], 1)


def add_idle(report: Report, cases: dict[tuple[str, str], Case]) -> None:
    report.tables.append([["Point read with `level=none`, 1 client", "Median, µs", "99th percentile, µs"]] + [
        [row, *(number(cases[row, DUST].median(figure)) for figure in ("p50", "p99"))] for row in LOCAL_READS])
    report.at_most(f"Median read with {BESIDE_IDLE} / without",
                   ratio(cases[BESIDE_IDLE, DUST].median("p50"), cases[ALONE, DUST].median("p50")), 1.25, 1)


def measure(opt: argparse.Namespace, seconds: float, folder: str) -> Report:
    with contextlib.ExitStack() as stack:
        systems = start_systems(stack, folder, with_etcd=not opt.flush_us)
        cases = {(row, name): Case(system, load) for row, load in COMPARED.items() for name, system in systems.items()}
        cases |= {(row, DUST): Case(systems[DUST], load) for row, load in LOCAL_READS.items()}
        for system in systems.values():
            run(system, COMPARED[MANY_INSERTS], min(WARM_UP_S, seconds))
        for case in list(cases.values()) * opt.reps:
            case.runs.append(run(case.system, case.load, seconds))
        for system in systems.values():
            check_rows(system)
    report = Report(f"Clients on the leader unless stated, over loopback. {conditions(opt, seconds, folder)}")
    for (row, name), case in cases.items():
        report.measurements[f"{row}; {name}"] = case.runs
        report.errors += [f"{row}; {name}: {figures['errors']} requests failed, for example with {figures['why']}"
                          for figures in case.runs if figures["errors"]]
    add_comparison(report, cases, list(systems))
    add_idle(report, cases)
    return report
