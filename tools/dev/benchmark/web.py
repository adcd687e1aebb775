"""The group `django`: web_app.py under three gunicorn servers, one on each member or all on one plain file."""
import argparse
import contextlib
import http.client
import importlib.util
import os
import random
import socket
import subprocess
import sys
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field
from typing import NamedTuple

from report import PLAIN, Report, network, number
from systems import HERE, LIB, Failed, System
from workloads import ACCOUNTS, LOCKED, Samples, Totals, check, measure_in_turn, start_cluster, start_plain, totals

RTT_MS = 2
WORKERS = 4  # processes of each server, and also its concurrent requests
TIMEOUT_S = 60
FEW_ACCOUNTS = 200  # a few pages, which nearly every transaction changes


class Response(NamedTuple):
    error: str  # empty after a commit
    begun: float
    ended: float


def start_server(stack: contextlib.ExitStack, database: str, **env: str) -> int:
    """Returns the port. It accepts connections at once, and they wait until gunicorn is ready."""
    with socket.create_server(("127.0.0.1", 0)) as listener:
        server = stack.enter_context(subprocess.Popen(
            [sys.executable, "-B", "-m", "gunicorn", "--chdir", HERE, "--bind", f"fd://{listener.fileno()}",
             "--workers", str(WORKERS), "--preload", "--log-level", "warning", "web_app:application"],
            pass_fds=[listener.fileno()], stdin=subprocess.DEVNULL,
            env=dict(os.environ, BENCH_DATABASE=database, **env)))
        stack.callback(server.terminate)
        return int(listener.getsockname()[1])


def post(port: int, alias: str, accounts: int) -> Response:
    begun = time.monotonic()
    try:
        with contextlib.closing(http.client.HTTPConnection("127.0.0.1", port, timeout=TIMEOUT_S)) as connection:
            connection.request("POST", f"/{alias}/{random.randint(1, accounts)}")
            response = connection.getresponse()
            body = " ".join(response.read().decode().split())
    except (OSError, http.client.HTTPException) as error:
        raise Failed(f"gunicorn does not answer on port {port}: {error}") from None
    return Response("" if response.status == 200 else body[:200] or response.reason, begun, time.monotonic())


@dataclass
class Site:
    system: System
    ports: list[int]
    alias: str
    accounts: int = ACCOUNTS
    samples: Samples = field(default_factory=Samples)
    outcomes: Counter[str] = field(default_factory=Counter)  # by error

    def load(self, seconds: float) -> tuple[list[Response], float]:
        """Sends requests and checks the data. Returns the responses, and the time at which sending stopped."""
        def client(port: int) -> list[Response]:
            responses = [post(port, self.alias, self.accounts)]
            while responses[-1].ended < until:
                responses.append(post(port, self.alias, self.accounts))
            return responses

        before = totals(self.system)[0]
        until = time.monotonic() + seconds
        with ThreadPoolExecutor(len(self.ports) * WORKERS) as pool:
            responses = [response for some in pool.map(client, self.ports * WORKERS) for response in some]
        errors = Counter(response.error for response in responses)
        check(self.system, "Django", before, Totals(history_rows=1, accounts=1), errors[""],
              in_doubt=len(responses) - errors[""] - errors[LOCKED])
        return responses, until

    def measure(self, seconds: float) -> None:
        responses, until = self.load(seconds)
        good = [response for response in responses if not response.error]
        self.samples.rates.append(sum(response.ended < until for response in good) / seconds)
        self.samples.latencies_ms.extend((r.ended - r.begun) * 1e3 for r in good)
        self.outcomes.update(response.error for response in responses)


def start_sites(stack: contextlib.ExitStack, folder: str, rtt_ms: float) -> dict[str, Site]:
    plain, cluster = start_plain(stack, folder), start_cluster(stack, folder, rtt_ms)
    plain_ports = [start_server(stack, plain.workers[0].target) for _ in cluster.workers]
    ports = [start_server(stack, member.target, BENCH_LOAD=LIB) for member in cluster.workers]
    return {PLAIN: Site(plain, plain_ports, "default"),
            f"{PLAIN}, `BEGIN IMMEDIATE`": Site(plain, plain_ports, "begin-immediate"),
            "dust": Site(cluster, ports, "default"),
            "dust, `transactions=immediate`": Site(cluster, ports, "immediate"),
            "dust, `transactions=auto`": Site(cluster, ports, "auto"),
            f"dust, `transactions=auto`, {FEW_ACCOUNTS} rows": Site(cluster, ports, "auto", FEW_ACCOUNTS)}


def measure(opt: argparse.Namespace, folder: str) -> Report:
    if not all(map(importlib.util.find_spec, ("django", "gunicorn"))):
        raise Failed("the group 'django' needs Django and gunicorn: install python3-django and python3-gunicorn")
    rtt_ms = RTT_MS if opt.rtt_ms is None else opt.rtt_ms
    with contextlib.ExitStack() as stack:
        sites = start_sites(stack, folder, rtt_ms)
        for site in sites.values():
            site.load(0)  # waits for the servers to start
        report = measure_in_turn({(name, "Django"): site for name, site in sites.items()}, opt.seconds, opt.reps)
    report.text = f"Three gunicorn servers have {WORKERS} workers and {WORKERS} clients each ({network(rtt_ms)})."
    table = [["Django", "Successful requests per second", "Median / 99%, ms", f'"{LOCKED}"']]
    for name, site in sites.items():
        locked, requests = site.outcomes[LOCKED], site.outcomes.total()
        share = f"{number(100 * locked / requests)}%" if locked else "none"
        table.append([name, str(site.samples), site.samples.latency(), share])
        report.measurements[f"{name}; Django"].update(requests=requests, failures=locked)
        report.errors += [f"{name}: {count} requests failed with: {error}"
                          for error, count in site.outcomes.items() if error not in ("", LOCKED)]
    report.tables.append(table)
    return report
