"""The groups that run the workloads of workloads.py: `transactions`, `placement`, `lock` and `failover`."""
import argparse
import contextlib
import time
from collections.abc import Iterable

from bars import Chart
from postgres import Pgbench, Postgres
from report import PLAIN, Report, network, number, ratio, with_range
from systems import Dust, Failed, until
from workloads import (REQUEST, UNCHANGED, WARM_UP_S, WORKLOADS, Case, Measurable, Samples, Totals, Workload,
                       measure_in_turn, shares, start_cluster, start_plain)

RTT_MS = 5
FLUSH_MS = 3
DEFAULT_WORKLOADS = ("returning", "read-write", "read-write-speculative", "look-insert", "look-insert-speculative",
                     "busy", "busy-auto")
SLOW_FLUSH_WORKLOADS = ("returning", "read-write", "read-write-speculative")
BUSY_WRITERS = 12  # as many as the workers of three small web servers
PAUSE_MS = 50  # the mean pause of a light writer
FAILOVER_WRITERS = 8
POSTGRES = "PostgreSQL"


def transaction_rows(opt: argparse.Namespace, default: Iterable[str]) -> dict[str, tuple[Workload, int]]:
    """The workload and the number of writers, by title."""
    names = opt.workloads or list(default)
    loads = [(WORKLOADS[name], BUSY_WRITERS if name.startswith("busy") else opt.writers) for name in names]
    loads += [(WORKLOADS["blind"], 1)] * ("blind" in names or not opt.workloads)
    return {workload.title + (f", {count} writer{'s' * (count > 1)}" if count != opt.writers else ""): (workload, count)
            for workload, count in loads}


def transactions(opt: argparse.Namespace, folder: str) -> Report:
    rtts_ms = sorted({0, RTT_MS if opt.rtt_ms is None else opt.rtt_ms})
    settings = {network(rtt): (rtt, 0) for rtt in rtts_ms} | {f"flushes of {FLUSH_MS} ms": (0, FLUSH_MS)}
    report = Report()
    found: dict[tuple[str, str], Samples] = {}
    for setting, (rtt_ms, flush_ms) in settings.items():
        rows = transaction_rows(opt, SLOW_FLUSH_WORKLOADS if flush_ms else DEFAULT_WORKLOADS)
        cases: dict[tuple[str, str], Measurable] = {}
        with contextlib.ExitStack() as stack:
            peer = Postgres(stack, folder, rtt_ms, opt.writers, flush_ms)
            cluster = start_cluster(stack, folder, rtt_ms, flush_ms=flush_ms)
            plain = None if rtt_ms else start_plain(stack, folder, flush_ms)
            for row, (workload, count) in rows.items():
                cases[row, f"dust, {setting}"] = Case(cluster, workload, [count])
                if not workload.setup:
                    cases[row, f"{POSTGRES}, {setting}"] = Pgbench(peer, workload, count)
                    if plain:
                        cases[row, f"{PLAIN}, {setting}"] = Case(plain, workload, [count])
            report.extend(measure_in_turn(cases, opt.seconds, opt.reps))
            version = peer.sql(0, "SHOW server_version").split()[0]
        found |= {key: case.samples for key, case in cases.items()}
        report.tables.append(transaction_table(found, list(rows), setting, with_plain=plain is not None))
        report.errors += [f"{row}; {column}: a commit took less than a flush" for (row, column), case in cases.items()
                          if min(case.samples.latencies_ms, default=flush_ms) < flush_ms]
    report.text = f"There are {opt.writers} writers unless stated, all on the leader. {POSTGRES} is version {version}."
    if failed := [each.failures / max(each.transactions, 1) for each in found.values() if each.may_conflict]:
        report.text += f" With `auto`, at most {number(100 * max(failed))}% of the transactions failed on a conflict."
    charted = list(transaction_rows(opt, DEFAULT_WORKLOADS))
    report.chart = transaction_chart(found, charted, network(rtts_ms[-1]), opt.writers)
    return report


def same_statements(row: str) -> str:
    """A row with one of dust's options is compared with the other systems' row for the same statements."""
    return row.replace(", speculative", "").replace(", `auto`", "").replace(", `linearizable`", "")


def transaction_table(found: dict[tuple[str, str], Samples], rows: list[str], setting: str,
                      with_plain: bool) -> list[list[str]]:
    last = PLAIN if with_plain else f"99%, ms: dust / {POSTGRES}"
    table = [[f"Commits per second, {setting}", "dust", POSTGRES, "Ratio", last]]
    for row in rows:
        dust, peer = found[row, f"dust, {setting}"], found.get((row, f"{POSTGRES}, {setting}"))
        base = found.get((same_statements(row), f"{POSTGRES}, {setting}"))
        tails = " / ".join(number(samples.percentile_ms(99)) for samples in (dust, peer) if samples)
        table.append([row, str(dust), str(peer or ""), number(ratio(dust.rate, base.rate)) if base else "",
                      str(found.get((row, f"{PLAIN}, {setting}"), "")) if with_plain else tails])
    return table


def transaction_chart(found: dict[tuple[str, str], Samples], rows: list[str], net: str, writers: int) -> Chart:
    columns = [f"dust, {net}", f"{POSTGRES}, {net}", f"{PLAIN}, {network(0)}"]
    rates = {row.replace("`", ""): [found[row, columns[0]].rate,
                                    *(found[same_statements(row), other].rate for other in columns[1:])]
             for row in rows if all((same_statements(row), other) in found for other in columns[1:])}
    return {"title": "Commits per second, with the extension", "series": [*columns[:2], f"{PLAIN}, not replicated"],
            "conditions": f"{writers} writers unless stated. Three copies of the data on one machine.", "rows": rates}


def placement(opt: argparse.Namespace, folder: str) -> Report:
    workload, many = WORKLOADS["returning"], f"{opt.writers} writers"
    report = Report(f"A light writer pauses between transactions, for {PAUSE_MS} ms on average. The last column "
                    f"divides a row by the result of {many} on the leader.")
    for i, rtt_ms in enumerate(sorted({0, RTT_MS if opt.rtt_ms is None else opt.rtt_ms}, reverse=True)):
        with contextlib.ExitStack() as stack:
            cluster = start_cluster(stack, folder, rtt_ms)
            leader = Case(cluster, workload, [opt.writers])
            rows = {f"{many} on the leader": leader,
                    f"{many} over all members": Case(cluster, workload, shares(opt.writers, 3))}
            if i == 0:
                rows |= {f"{many} on a follower": Case(cluster, workload, [0, opt.writers]),
                         f"{many} in 4 client processes of the leader": Case(cluster, workload, [opt.writers], 4),
                         "A light writer on each member": Case(cluster, workload, [1, 1, 1], think_ms=PAUSE_MS)}
            report.extend(measure_in_turn({(row, network(rtt_ms)): case for row, case in rows.items()},
                                          opt.seconds, opt.reps))
        table = [[f"{workload.title}, {network(rtt_ms)}", "Commits per second", "Median / 99%, ms", "Rate / 99%"]]
        for row, case in list(rows.items())[1:]:  # the group `transactions` has the leader's figure
            own, base = case.samples, leader.samples
            ratios = ratio(own.rate, base.rate), ratio(own.percentile_ms(99), base.percentile_ms(99))
            table.append([row, str(own), own.latency(), "" if case.think_ms else " / ".join(map(number, ratios))])
        report.tables.append(table)
    return report


def compare(opt: argparse.Namespace, heading: str, cases: dict[tuple[str, str], Case]) -> Report:
    """A table with two columns of rates, and the first divided by the second."""
    report = measure_in_turn(cases, opt.seconds, opt.reps)
    rows, columns = (list(dict.fromkeys(key[i] for key in cases)) for i in (0, 1))
    table = [[heading, *columns, "Ratio"]]
    for row in rows:
        first, second = (cases[row, column].samples for column in columns)
        table.append([row, str(first), str(second), number(ratio(first.rate, second.rate))])
    report.tables.append(table)
    return report


def lock(opt: argparse.Namespace, folder: str) -> Report:
    """Transactions that need the write lock only briefly, or not at all."""
    rtt_ms = RTT_MS if opt.rtt_ms is None else opt.rtt_ms
    places = {"On the leader": [BUSY_WRITERS], "On a follower": [0, BUSY_WRITERS],
              "Over all members": shares(BUSY_WRITERS, 3)}
    ends = {"Changes nothing": UNCHANGED, "Writes": WORKLOADS["read-write"]}
    modes = {f"`{mode}`": Workload("Request", REQUEST, Totals(accounts=1), f"PRAGMA dust_transactions = {mode}")
             for mode in ("auto", "immediate")}
    with contextlib.ExitStack() as stack:
        cluster = start_cluster(stack, folder, rtt_ms)
        report, requests = (
            compare(opt, heading, {(row, column): Case(cluster, workload, writers)
                                   for row, writers in places.items() for column, workload in columns.items()})
            for heading, columns in [("`BEGIN IMMEDIATE` and a read, per second", ends),
                                     ("Read, 2 ms of work, one in ten writes, per second", modes)])
    report.text = f"There are {BUSY_WRITERS} threads in all ({network(rtt_ms)})."
    report.extend(requests)
    return report


def slowest_commit_s(cluster: Dust, seconds: float) -> float:
    """Of the writers on a follower, while the leader is killed. It is started again afterwards."""
    def kill_leader() -> None:
        time.sleep(min(WARM_UP_S, seconds) + seconds / 3)  # a third of the way into the sample
        cluster.workers.pop(place).kill()

    place = cluster.workers.index(cluster.order()[0])
    case = Case(cluster, WORKLOADS["blind"], [0, FAILOVER_WRITERS])
    case.measure(seconds, kill_leader)
    if case.samples.failures:
        raise Failed(f"{case.samples.failures} commits failed when the leader was killed: {case.samples.failure}")
    member = cluster.member(place)
    until("the killed member to follow", lambda: member.sql("SELECT dust_role()") == ["follower"])
    return max(case.samples.latencies_ms) / 1e3


def failover(opt: argparse.Namespace, folder: str) -> Report:
    rtt_ms = opt.rtt_ms or 0
    with contextlib.ExitStack() as stack:
        cluster = start_cluster(stack, folder, rtt_ms)
        pauses_s = [slowest_commit_s(cluster, opt.seconds) for _ in range(opt.reps)]
    return Report(f"When the leader's process is killed under {FAILOVER_WRITERS} writers on a follower "
                  f"({network(rtt_ms)}), no commit fails, and the slowest takes {with_range(pauses_s)} s.",
                  measurements={"pauses_s": pauses_s})
