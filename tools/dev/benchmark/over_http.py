"""The group `http`: inserts and point reads through `dust serve --http`."""
import argparse
import contextlib
import itertools
import math
import subprocess
from dataclasses import dataclass, field

from report import Report
from served import HttpSystem, Served
from systems import HERE, KEYS, PATIENCE_S, Failed
from workloads import WARM_UP_S, Samples, measure_in_turn

ROWS = {"Insert, 64 clients": ("insert", 64), "Insert, 1 client": ("insert", 1),
        "Linearizable point read, 64 clients": ("read", 64)}
LAST_ANSWERS_S = 0.5
LAST_COMMITS_S = 1.5  # each client may still be waiting for the write lock
RUNS = itertools.count(1)  # each run inserts its own range of unique numbers


def run_wrk(target: str, work: str, first_or_keys: int, clients: int, seconds: float, is_libsql: bool) -> list[str]:
    """Runs requests.lua, and returns its three lines."""
    warm_up = min(WARM_UP_S, seconds)
    threads, last_s = (clients, LAST_COMMITS_S) if work == "transaction" else (1, LAST_ANSWERS_S)
    wrk = subprocess.run(
        ["wrk", f"--threads={threads}", f"--connections={clients}", f"--timeout={PATIENCE_S}s",
         f"--duration={math.ceil(warm_up + seconds + last_s)}s", f"--script={HERE}/requests.lua",
         f"http://{target}", work, str(warm_up), str(seconds), str(first_or_keys), *["libsql"] * is_libsql],
        capture_output=True, text=True, check=False)
    if wrk.returncode != 0 or wrk.stderr:
        raise Failed(f"wrk has failed: {wrk.stderr}")
    return wrk.stdout.splitlines()[-3:]


@dataclass
class Requests:
    """Clients on the leader. `work` is an argument of requests.lua."""
    system: HttpSystem
    work: str
    clients: int
    is_libsql: bool = False
    samples: Samples = field(default_factory=Samples)

    def measure(self, seconds: float) -> None:
        inserts = self.work not in ("read", "update")
        first_or_keys = next(RUNS) << 32 if inserts else KEYS
        answer = run_wrk(self.system.leader(), self.work, first_or_keys, self.clients, seconds, self.is_libsql)
        self.samples.may_conflict = self.work == "dqlite"  # it does not wait for the write lock
        done, _, sent = self.samples.add([answer], seconds)
        if inserts:
            self.system.rows += done
            self.system.errors += sent - done


def check_rows(system: HttpSystem) -> None:
    """Raises Failed unless every member has the acknowledged rows. Other inserts that were sent may be there too."""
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
