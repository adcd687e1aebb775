"""The group `http`: inserts and point reads through `dust serve --http`."""
import argparse
import contextlib
import itertools
from dataclasses import dataclass, field

from report import Report
from served import Served
from systems import KEYS, Failed, System
from workloads import WARM_UP_S, Samples, measure_in_turn

ROWS = {"Insert, 64 clients": ("insert", 64), "Insert, 1 client": ("insert", 1),
        "Linearizable point read, 64 clients": ("read", 64)}
RUNS = itertools.count(1)  # each run inserts its own range of unique numbers


@dataclass
class Requests:
    """Clients on the leader. `work` is a command of worker.c."""
    system: System
    work: str
    clients: int
    samples: Samples = field(default_factory=Samples)

    def measure(self, seconds: float) -> None:
        times_ns = f"{round(min(WARM_UP_S, seconds) * 1e9)} {round(seconds * 1e9)}"
        first_or_keys = next(RUNS) << 32 if self.work == "insert" else KEYS
        answer = self.system.order()[0].do(f"{self.work} {self.clients} {times_ns} {first_or_keys}")
        done, failures, _ = self.samples.add([answer], seconds)
        if self.work == "insert":
            self.system.rows += done
            self.system.errors += failures


def check_rows(system: System) -> None:
    """Raises Failed unless every member has the acknowledged rows. Inserts that failed may be there too."""
    rows = system.count()
    if len(set(rows)) != 1 or not system.rows <= rows[0] <= system.rows + system.errors:
        raise Failed(f"{system.name}: wrong data: {system.rows} rows were acknowledged, but the members have {rows}")


def measure(opt: argparse.Namespace, folder: str) -> Report:
    with contextlib.ExitStack() as stack:
        served = Served(folder)
        stack.callback(served.end)
        served.start()
        cases = {(row, "dust"): Requests(served, *load) for row, load in ROWS.items()}
        report = measure_in_turn(cases, opt.seconds, opt.reps)
        check_rows(served)
    report.tables.append([["Requests per second, loopback", "dust"],
                          *([row, str(cases[row, "dust"].samples)] for row in ROWS)])
    return report
