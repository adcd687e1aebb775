"""The group `static`: the commits per second of the static command and of the ordinary one.

Each has its own three members, which it serves, and its own `dust bench` commits on their leader."""
import argparse
import contextlib
import json
import os
import subprocess
from dataclasses import dataclass, field

from report import Report, ratio, with_range
from served import Served
from systems import BUILD, Failed
from workloads import Samples, measure_in_turn


@dataclass
class Inserts:
    system: Served
    clients: int
    samples: Samples = field(default_factory=Samples)

    def measure(self, seconds: float) -> None:
        leader = self.system.path(self.system.targets.index(self.system.leader()))
        done = subprocess.run([self.system.command, "bench", leader, "--json", "--clients", str(self.clients),
                               "--seconds", f"{round(seconds * 1000)}ms"], capture_output=True, text=True, check=False)
        if done.returncode != 0:
            raise Failed(f"{self.system.command} bench: {done.stdout}{done.stderr}")
        rate, = (float(row["per_second"]) for row in json.loads(done.stdout) if row["what"] == "insert")
        self.samples.rates.append(rate)
        self.samples.transactions += round(rate * seconds)


def measure(opt: argparse.Namespace, folder: str) -> Report:
    with contextlib.ExitStack() as stack:
        sides = {"Ordinary": Served(folder, os.path.join(BUILD, "dust")), "Static": Served(folder, opt.static)}
        for side in sides.values():
            stack.callback(side.end)
            side.start()
        counts = sorted({1, opt.writers})
        cases = {(str(n), name): Inserts(side, n) for n in counts for name, side in sides.items()}
        report = measure_in_turn(cases, opt.seconds, opt.reps)
    rows = [["Writers", "Ordinary, commits/s", "Static, commits/s", "Ratio"]]
    for n in counts:
        ordinary, static = (cases[str(n), name].samples for name in sides)
        rows.append([str(n), with_range(ordinary.rates), with_range(static.rates),
                     f"{ratio(static.rate, ordinary.rate):.2f}"])
    report.tables = [rows]
    return report
