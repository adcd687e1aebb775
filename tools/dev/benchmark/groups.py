"""The groups that print a Markdown report, and their options. bench.py's help describes them."""
import argparse
import dataclasses
import os
from collections.abc import Callable
from pathlib import Path
from typing import Any

import archiving
import bars
import over_http
import transactions
import vacuum
import web
from report import Report, fill_page, render
from workloads import WORKLOADS

__all__ = ["GROUPS", "add_options", "measure", "render", "update_page"]

# Each function takes the options, the seconds of one measurement, and a folder. The number is the default for seconds.
GROUPS: dict[str, tuple[Callable[[argparse.Namespace, float, str], Report], float]] = {
    "transactions": (transactions.transactions, 1),
    "spread": (transactions.spread, 1),
    "light": (transactions.light, 3),
    "django": (web.measure, 2),
    "http": (over_http.measure, 1),
    "vacuum": (vacuum.measure, 30),
    "archive": (archiving.measure, 5),
    "against": (transactions.against, 1),
}


def between(kind: Callable[[str], float], low: float, high: float) -> Callable[[str], float]:
    def number(text: str) -> float:
        if not low <= kind(text) <= high:
            raise argparse.ArgumentTypeError(f"expected a number from {low} to {high}")
        return kind(text)
    return number


def workload_names(text: str) -> list[str]:
    for name in text.split(","):
        if name not in WORKLOADS:
            raise argparse.ArgumentTypeError(f"unknown workload '{name}': expected one of {', '.join(WORKLOADS)}")
    return text.split(",")


def library(path: str) -> str:
    if not os.path.isfile(path):
        raise argparse.ArgumentTypeError(f"no such file: {path}; give the path of another build's libdust.so")
    return os.path.abspath(path)


def page(path: str) -> str:
    if not os.path.isfile(path):
        raise argparse.ArgumentTypeError(f"no such file: {path}; give a page such as docs/performance.md")
    return path


def add_options(parser: argparse.ArgumentParser) -> None:
    add = parser.add_argument
    add("--rtt-ms", type=between(float, 0, 200), metavar="N",
        help="the round trip between members, which relays on loopback add (default: as the group says, or none); "
             "skips etcd, dqlite and the floor")
    add("--against", type=library, metavar="LIB", help="run the group 'against' with this other libdust.so")
    add("--page", type=page, metavar="FILE",
        help="write the Markdown tables into this page, such as docs/performance.md, and its chart beside it")
    add("--workloads", type=workload_names, metavar="A,B",
        help=f"for transactions, spread, light and against: some of {', '.join(WORKLOADS)}")
    add("--writers", type=between(int, 1, 1024), default=transactions.TARGET_WRITERS, metavar="N",
        help="for transactions, spread and against: the number of writers (default %(default)s)")
    add("--processes", type=between(int, 0, 64), default=4, metavar="N",
        help="for transactions: the client processes that share the writers; 0 skips them (default %(default)s)")
    add("--think-ms", type=between(float, 0, 10000), metavar="N",
        help="for light: a writer's mean pause (default: ten round trips, and at least 20)")
    add("--megabytes", type=between(int, 1, 1 << 20), default=vacuum.TARGET_MIB, metavar="N",
        help="for vacuum: the size of the database in MiB (default %(default)s); --seconds sets the wait afterwards. "
             "For archive: the smaller of two sizes; the other is ten times as large")


def update_page(path: str, results: list[dict[str, Any]]) -> None:
    file = Path(path)
    for saved in results:
        if saved["group"] in GROUPS:
            file.write_text(fill_page(file.read_text(), saved))
            if saved["chart"]:
                file.with_name(f"{saved['group']}.svg").write_text(bars.svg(saved["chart"]))


def measure(group: str, opt: argparse.Namespace, seconds: float | None, folder: str) -> dict[str, Any]:
    function, default_seconds = GROUPS[group]
    return {"group": group, **dataclasses.asdict(function(opt, seconds or default_seconds, folder))}
