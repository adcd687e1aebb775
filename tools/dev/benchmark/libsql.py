"""The group `libsql`: single statements and interactive transactions in libSQL's protocol."""
import argparse
import contextlib
from collections.abc import Mapping
from dataclasses import dataclass, field

from over_http import Requests, check_rows, run_wrk
from postgres import Pgbench, Postgres
from relay import Relay
from report import Report, network, ratio, with_range
from served import Served, connect, request
from systems import BUILD, address, release
from transactions import POSTGRES
from workloads import ACCOUNTS, TABLES, WORKLOADS, Measurable, Samples, check, measure_in_turn, totals

CLIENTS = {"1 client": 1, "16 clients": 16}
STATEMENTS = {"Insert": "insert", "Update": "update", "Point read": "read"}
ROUTES = {"`/v2/pipeline`": True, "`/db/execute`, `/db/query`": False}  # is it libSQL's?
RTTS_MS = (0.5, 5)
WORKLOAD = WORKLOADS["read-write"]  # requests.lua has the same statements


@dataclass
class Transactions:
    """Clients that send each statement by itself to the address `target`."""
    system: Served
    target: str
    clients: int
    samples: Samples = field(default_factory=Samples)

    def measure(self, seconds: float) -> None:
        before = totals(self.system)[0]
        answer = run_wrk(self.target, "transaction", ACCOUNTS, self.clients, seconds, is_libsql=True)
        commits, _, begun = self.samples.add([answer], seconds)
        check(self.system, WORKLOAD.title, before, WORKLOAD.adds, commits, in_doubt=begun - commits)


def start_dust(stack: contextlib.ExitStack, folder: str) -> Served:
    served = Served(folder)
    stack.callback(served.end)
    served.start()
    with connect(served.leader()) as connection:
        for sql in TABLES:
            request(connection, "/db/execute", sql)
    return served


def behind_relay(stack: contextlib.ExitStack, target: str, rtt_ms: float) -> str:
    """An address that leads to `target`."""
    listen = address()
    release()
    stack.callback(Relay(BUILD, listen, target, rtt_ms).end)
    return listen


def compare(opt: argparse.Namespace, heading: str, cases: Mapping[tuple[str, str], Measurable]) -> Report:
    """Each sample of the first column is divided by its neighbor in time, so the range of a ratio shows the noise."""
    report = measure_in_turn(cases, opt.seconds, opt.reps)
    rows, columns = (list(dict.fromkeys(key[i] for key in cases)) for i in (0, 1))
    table = [[heading, *columns, "Ratio"]]
    for row in rows:
        first, second = (cases[row, column].samples for column in columns)
        table.append([row, str(first), str(second), with_range(list(map(ratio, first.rates, second.rates)))])
    report.tables.append(table)
    return report


def statements(opt: argparse.Namespace, served: Served) -> Report:
    report = compare(opt, "Statements per second, loopback", {
        (f"{title}, {clients}", route): Requests(served, work, count, is_libsql)
        for title, work in STATEMENTS.items() for clients, count in CLIENTS.items()
        for route, is_libsql in ROUTES.items()})
    check_rows(served)
    return report


def transactions(opt: argparse.Namespace, served: Served, folder: str) -> Report:
    cases: dict[tuple[str, str], Measurable] = {}
    with contextlib.ExitStack() as stack:
        peer = Postgres(stack, folder, 0, max(CLIENTS.values()))
        for rtt_ms in RTTS_MS if opt.rtt_ms is None else [opt.rtt_ms]:
            to_dust = behind_relay(stack, served.leader(), rtt_ms)
            to_peer = behind_relay(stack, f"127.0.0.1:{peer.ports[0]}", rtt_ms)
            for clients, count in CLIENTS.items():
                cases[f"{network(rtt_ms)}, {clients}", "dust"] = Transactions(served, to_dust, count)
                cases[f"{network(rtt_ms)}, {clients}", POSTGRES] = Pgbench(peer, WORKLOAD, count, to_peer)
        report = compare(opt, "Transactions per second", cases)
    return report


def measure(opt: argparse.Namespace, folder: str) -> Report:
    report = Report(f"A rate is the median of {opt.reps} samples of {opt.seconds:g} s. The two columns take turns, "
                    "and a ratio is the median of those of each pair of samples.")
    with contextlib.ExitStack() as stack:
        served = start_dust(stack, folder)
        report.extend(statements(opt, served))
        report.extend(transactions(opt, served, folder))
    return report
