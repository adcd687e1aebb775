"""The group `applications`: Gitea and a Django site under `dust run --data`, on a plain directory and on PostgreSQL."""
import argparse
import contextlib
import importlib.util
import time
from collections.abc import Sequence
from dataclasses import dataclass, field

from hosting import Hosted, Replicated, own_network
from postgres import Postgres
from report import Report, network, number, ratio
from sites import Django, Gitea, Request, Site, gitea_programs
from systems import Failed, System
from workloads import Samples, measure_in_turn

RTT_MS = 0.5
PLAIN, DUST, POSTGRES = "Plain directory", "dust", "PostgreSQL"


@dataclass
class Client:
    """Sends one request at a time. A request that fails ends the run."""
    system: System
    request: Request
    samples: Samples = field(default_factory=Samples)

    def measure(self, seconds: float) -> None:
        """A push can take longer than `seconds`, so the sample lasts until its last request has ended."""
        times = [time.monotonic()]
        while times[-1] < times[0] + seconds:
            self.request.send()
            times.append(time.monotonic())
        self.samples.rates.append((len(times) - 1) / (times[-1] - times[0]))
        self.samples.latencies_ms.extend((ended - begun) * 1e3 for begun, ended in zip(times, times[1:]))
        self.samples.transactions += len(times) - 1
        if self.request.settle:
            self.request.settle()  # or the next system would pay for this one's work


def turns(opt: argparse.Namespace, has_background_work: bool) -> tuple[float, int]:
    """The length and the number of samples. Short turns even out the machine's changes of speed, but could end before
    the application's background work begins."""
    return (opt.seconds, opt.reps) if has_background_work else (opt.seconds / 2, 2 * opt.reps - 1)


def compare(opt: argparse.Namespace, sites: Sequence[Site], report: Report) -> None:
    """Adds a row for each request of one application to the report's table."""
    for site in sites:
        site.prepare()
    for title, request in sites[0].requests().items():
        row = f"{sites[0].title}: {title}"
        clients = {(row, site.host.name): Client(site.host, site.requests()[title]) for site in sites}
        report.extend(measure_in_turn(clients, *turns(opt, request.settle is not None)))
        plain = clients[row, PLAIN].samples
        cells = [row, str(plain)]
        for name in DUST, POSTGRES:
            other = clients.get((row, name))
            cells += [str(other.samples), number(ratio(other.samples.rate, plain.rate))] if other else ["", ""]
        report.tables[0].append(cells)
    for site in sites:
        site.check()


def measure(opt: argparse.Namespace, folder: str) -> Report:
    if not all(map(importlib.util.find_spec, ("django", "gunicorn"))):
        raise Failed("the group 'applications' needs Django and gunicorn: install python3-django and python3-gunicorn")
    programs = gitea_programs(folder)
    rtt_ms = RTT_MS if opt.rtt_ms is None else opt.rtt_ms
    seconds, samples = turns(opt, False)
    report = Report(f"One client sends one request at a time ({network(rtt_ms)} between the members). A rate is the "
                    f"median of {samples} samples of {seconds:g} s (new issues: {opt.reps} of {opt.seconds:g} s). "
                    "A ratio is to the plain directory.",
                    [[["Requests per second", PLAIN, DUST, "Ratio", POSTGRES, "Ratio"]]])
    with own_network(), contextlib.ExitStack() as stack:
        postgres = Postgres(stack, folder, rtt_ms, 0)
        compare(opt, [Gitea(Hosted(stack, folder, PLAIN), programs), Gitea(Replicated(stack, folder, rtt_ms), programs),
                      Gitea(Hosted(stack, folder, POSTGRES), programs, postgres)], report)
    with own_network(), contextlib.ExitStack() as stack:
        compare(opt, [Django(Hosted(stack, folder, PLAIN)), Django(Replicated(stack, folder, rtt_ms))], report)
    return report
