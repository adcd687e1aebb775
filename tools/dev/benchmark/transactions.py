"""The groups that run the workloads of workloads.py: `transactions`, `spread`, `light` and `against`."""
import argparse
import contextlib
import functools
import os
import statistics
import tempfile
import time
from collections.abc import Mapping

from relay import measured_rtt_ms
from report import Report, number, ratio
from systems import BUILD, System
from workloads import (POINT_READ, WORKLOADS, Case, has_pragma, measure_in_turn, shares, start_cluster, start_plain)

Cases = Mapping[tuple[str, str], Case]  # by row and column

TARGET_WRITERS, TARGET_RTT_MS = 64, 5
# The target and the aim for a workload's rate, as a share of the rate of blind inserts in the host process.
SHARE_OF_BLIND = {"returning": (0.7, 0.95), "read-write": (0.25, 0.5), "pgbench": (0.25, 0.5),
                  "pgbench-speculative": (0.6, 0.9)}
CLIENT_FACTOR = 0.7  # client processes have to reach this much of each share
LEVEL = 0.9  # two builds count as level down to this ratio, because ratios vary by a tenth between runs
PLAIN = "Plain SQLite"


def flush_ms(folder: str) -> float:
    """The median time to overwrite one block and flush it."""
    times = []
    with tempfile.TemporaryFile(dir=folder) as file:
        for _ in range(50):
            begun = time.perf_counter()
            os.pwrite(file.fileno(), os.urandom(4096), 0)
            os.fdatasync(file.fileno())
            times.append(time.perf_counter() - begun)
    return statistics.median(times) * 1e3


@functools.cache  # one run states one flush time
def machine(folder: str) -> str:
    with open("/proc/cpuinfo") as file:
        model = next((f" ({line.partition(':')[2].strip()})" for line in file if line.startswith("model name")), "")
    return f"{len(os.sched_getaffinity(0))} cores{model}, where a disk flush takes {flush_ms(folder):.2f} ms"


def network(rtt_ms: float) -> str:
    return f"{rtt_ms:g} ms round trip" if rtt_ms else "loopback"


def conditions(opt: argparse.Namespace, seconds: float, folder: str, *rtts_ms: float) -> str:
    relays = "".join(f" The {rtt:g} ms round trip measures {measured_rtt_ms(BUILD, rtt):.2f} ms."
                     for rtt in rtts_ms if rtt)
    return f"Three members share {machine(folder)}. Medians of {opt.reps} × {seconds:g} s.{relays}"


def chosen_workloads(opt: argparse.Namespace, cluster: System, default: list[str]) -> list[str]:
    names: list[str] = opt.workloads or default
    if has_pragma(cluster, "dust_speculative_reads"):
        return names
    print("skipping the speculative workloads: this build has no speculative_reads")
    return [name for name in names if not WORKLOADS[name].speculative]


def measured(cases: Cases, opt: argparse.Namespace, seconds: float, description: str) -> Report:
    measure_in_turn(cases.values(), seconds, opt.reps)
    report = Report(description)
    for (row, column), case in cases.items():
        report.measurements[f"{row}; {column}"] = case.samples.summary()
        if case.samples.failures:
            report.errors.append(f"{row}; {column}: {case.samples.failures} transactions failed, for example "
                                 f"{case.samples.failure}")
    return report


def add_workload_tables(report: Report, cases: Cases) -> None:
    """A table of rates and one of latencies, with a row for each workload."""
    rows, columns = (list(dict.fromkeys(key[i] for key in cases)) for i in (0, 1))
    rates = {key: f"{case.samples.rate:,.0f}" for key, case in cases.items()}
    latencies = {key: f"{number(case.samples.percentile_ms(50))} / {number(case.samples.percentile_ms(99))}"
                 for key, case in cases.items()}
    for heading, cells in (("Commits per second", rates), ("Median / 99th percentile, ms", latencies)):
        report.tables.append([[heading, *columns]] + [
            [WORKLOADS[row].title, *(cells.get((row, column), "") for column in columns)] for row in rows])


def add_transaction_targets(report: Report, cases: Cases, rtt_ms: float) -> None:
    rates = {key: case.samples.rate for key, case in cases.items()}
    host = f"dust, {network(TARGET_RTT_MS)}"
    if rtt_ms == TARGET_RTT_MS and ("blind", host) in rates:
        for column, where, factor in ((host, "", 1), (f"{host}, client processes", " in clients", CLIENT_FACTOR)):
            for name, (target, aim) in SHARE_OF_BLIND.items():
                if (name, column) in rates:
                    report.at_least(f"{WORKLOADS[name].title}{where} / blind in the host, {rtt_ms:g} ms",
                                    ratio(rates[name, column], rates["blind", host]), target * factor, aim * factor)
    if ("returning", PLAIN) in rates:
        report.at_least(f"{WORKLOADS['returning'].title} on loopback / plain SQLite",
                        ratio(rates["returning", "dust, loopback"], rates["returning", PLAIN]), 1.5, 3)


def transactions(opt: argparse.Namespace, seconds: float, folder: str) -> Report:
    rtt_ms = TARGET_RTT_MS if opt.rtt_ms is None else opt.rtt_ms
    with contextlib.ExitStack() as stack:
        hosts = {PLAIN: start_plain(stack, folder)}
        for rtt in sorted({0, rtt_ms}):
            hosts[f"dust, {network(rtt)}"] = start_cluster(stack, folder, rtt)
        last = f"dust, {network(rtt_ms)}"
        names = chosen_workloads(opt, hosts[last], list(WORKLOADS))
        cases = {}
        for name in names:
            for column, system in hosts.items():
                if column != PLAIN or not WORKLOADS[name].speculative:
                    cases[name, column] = Case(system, WORKLOADS[name], [opt.writers])
            if opt.processes:
                cases[name, f"{last}, client processes"] = Case(hosts[last], WORKLOADS[name], [opt.writers],
                                                                opt.processes)
        clients = f", in its host process or in {opt.processes} client processes" if opt.processes else ""
        report = measured(cases, opt, seconds,
                          f"{opt.writers} writers on the leader{clients}. {conditions(opt, seconds, folder, rtt_ms)}")
    add_workload_tables(report, cases)
    if opt.writers == TARGET_WRITERS:
        add_transaction_targets(report, cases, rtt_ms)
    # Plain SQLite has no speculative reads, so those rows repeat its rate for the same statements.
    bars = {name: [cases.get((name.removesuffix("-speculative") if column == PLAIN else name, column))
                   for column in hosts] for name in names}
    report.chart = {"title": f"Commits per second with {opt.writers} writers", "series": list(hosts),
                    "conditions": f"Three members share {machine(folder)}",
                    "rows": {WORKLOADS[name].title.replace("`", ""): [case.samples.rate for case in row if case]
                             for name, row in bars.items() if all(row)}}
    return report


def spread(opt: argparse.Namespace, seconds: float, folder: str) -> Report:
    rtt_ms = TARGET_RTT_MS if opt.rtt_ms is None else opt.rtt_ms
    places = {"On the leader": [opt.writers], "On a follower": [0, opt.writers],
              "On all members": shares(opt.writers, 3)}
    with contextlib.ExitStack() as stack:
        cluster = start_cluster(stack, folder, rtt_ms)
        names = chosen_workloads(opt, cluster, [name for name in WORKLOADS if not WORKLOADS[name].speculative])
        cases = {(name, place): Case(cluster, WORKLOADS[name], writers)
                 for name in names for place, writers in places.items()}
        report = measured(cases, opt, seconds, f"{opt.writers} writers in the host processes, {network(rtt_ms)}. "
                          + conditions(opt, seconds, folder, rtt_ms))
    add_workload_tables(report, cases)
    return report


def light(opt: argparse.Namespace, seconds: float, folder: str) -> Report:
    rtts_ms = [2, 20] if opt.rtt_ms is None else [opt.rtt_ms]
    pauses_ms = {rtt: max(20, 10 * rtt) if opt.think_ms is None else opt.think_ms for rtt in rtts_ms}
    places = {"together": [3], "apart": [1, 1, 1]}
    with contextlib.ExitStack() as stack:
        clusters = {rtt: start_cluster(stack, folder, rtt) for rtt in rtts_ms}
        names = chosen_workloads(opt, clusters[rtts_ms[0]], ["blind"])
        rows = {f"{WORKLOADS[name].title}, {network(rtt)}, {pauses_ms[rtt]:g} ms pauses": (name, rtt)
                for name in names for rtt in rtts_ms}
        cases = {(row, place): Case(clusters[rtt], WORKLOADS[name], writers, think_ms=pauses_ms[rtt])
                 for row, (name, rtt) in rows.items() for place, writers in places.items()}
        report = measured(cases, opt, seconds, "Three writers that pause for a random time, of the given mean, between "
                          f"transactions. {conditions(opt, seconds, folder, *rtts_ms)}")
    table = [["Median commit, ms (round trips)", "All on the leader", "One on each: leader", "Follower", "Follower"]]
    for row, (_, rtt) in rows.items():
        together = cases[row, "together"].samples.percentile_ms(50)
        apart = [cases[row, "apart"].samples.percentile_ms(50, member) for member in range(3)]
        table.append([row, *(number(ms) + (f" ({ms / rtt:.1f})" if rtt else "") for ms in [together, *apart])])
        if rtt == 2:
            report.at_most(f"{row}: worst median / all on the leader", ratio(max(apart), together), 4, 2.5)
        if rtt == 20:
            report.at_most(f"{row}: a follower's median in round trips", max(apart[1:]) / rtt, 3.3, 2.2)
    report.tables.append(table)
    return report


def against(opt: argparse.Namespace, seconds: float, folder: str) -> Report:
    rtt_ms = opt.rtt_ms or 0
    rows = {f"{WORKLOADS[name].title}, {writers} at once": (WORKLOADS[name], writers)
            for name in opt.workloads or ["blind"] for writers in (1, opt.writers)}
    rows |= {f"{POINT_READ.title}, {readers} at once": (POINT_READ, readers) for readers in (1, 8)}
    with contextlib.ExitStack() as stack:
        builds = {"this": start_cluster(stack, folder, rtt_ms),
                  "other": start_cluster(stack, folder, rtt_ms, opt.against)}
        cases = {(row, build): Case(cluster, workload, [count])
                 for row, (workload, count) in rows.items() for build, cluster in builds.items()}
        report = measured(cases, opt, seconds, f"The two builds in turn, on the leader, {network(rtt_ms)}. "
                          + conditions(opt, seconds, folder, rtt_ms))
    table = [["Per second (lowest to highest)", "This build", "The other build"]]
    for row in rows:
        this, other = (cases[row, build].samples for build in builds)
        table.append([row, *(f"{s.rate:,.0f} ({min(s.rates):,.0f} to {max(s.rates):,.0f})" for s in (this, other))])
        report.at_least(f"{row}: this build / the other", ratio(this.rate, other.rate), LEVEL, 1)
    report.tables.append(table)
    return report
