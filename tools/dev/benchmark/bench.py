"""Compares the speed of dust with plain SQLite, PostgreSQL and other peers, on the same disk and in the same run.

The systems take turns, so that a passing load on the machine affects all of them alike. A figure is the median of the
repetitions, followed by their range. After each measurement, the data of every member is checked. All members, servers
and clients share this machine, unlike in production. docs/performance.md has the published results.

groups (default: transactions and reads):
  applications  Gitea and Django under `dust run --data`, on a plain directory and on PostgreSQL, at 0.5 and 5 ms
  everyday      a connection for each request, a commit for each row, `dust exec`, and the first start with 256 MiB
  transactions  dust, PostgreSQL and plain SQLite, on loopback, with a 5 ms round trip and with flushes of 3 ms
  placement     writers on the leader, on all members, on a follower and in client processes
  lock          transactions that change nothing, and transactions=auto with a transaction for each request
  reads         point reads and a scan, also of a table of 160 MiB, compared with plain SQLite
  leases        writers while every member has a reader, and while one of those members is killed or paused
  django        a Django application under gunicorn on three members, with a 2 ms round trip
  http          inserts and point reads through `dust serve --http`, always on loopback
  libsql        libSQL's protocol: statements compared with rqlite's API, and transactions with PostgreSQL
  peers         inserts over HTTP into dust, etcd and dqlite
  failover      the pause in commits when the leader is killed
  recovery      how soon writers are back after one fault, compared with etcd
  vacuum        the time, disk space and memory of VACUUM of 256 MiB
  archive       writers with and without an archive on MinIO; the time and memory to archive and restore 256 MiB
  litestream    the archive's lag, processor time and restore, compared with Litestream
  builtin       a program under `dust run --builtin-sqlite`: commits, memory, reads, Node requests and restarts
  databases     the cost of 100 and 1,000 databases in a member; 16 writers on 16 databases and on one
  changes       the change feed: its rate, delay and memory, and what it costs the writers
  uploads       `dust run --files`: commits, a file of twice --megabytes, a takeover with 20 times --databases files
  files         `dust run --data`: unpacking, an upload beside 100 times --databases files, the processor time of one
  all           all of the above, in about 40 minutes; with --page, those that the page shows
  against       writers on the leader and on all members, and point reads, compared with what --against names
  static        commits through the static command that --static names, compared with the ordinary command
"""
import argparse
import dataclasses
import json
import os
import sqlite3
import sys
import tempfile
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

import against
import archiving
import bars
import builtin
import change_feed
import databases
import everyday
import files
import leases
import libsql
import litestream
import over_http
import peers
import reads
import recovery
import site_loads
import static_command
import transactions
import uploads
import vacuum
import web
from flushes import measured_flush_ms
from relay import measured_rtt_ms
from report import Report, fill_page, groups_of, render
from systems import BUILD, Failed
from workloads import WORKLOADS

Results = list[dict[str, Any]]  # each is a Report as a dictionary, with the name of its group


def machine(opt: argparse.Namespace, folder: str) -> Report:
    """The conditions, with which every run begins."""
    with open("/proc/cpuinfo") as file:
        model = next((f" ({line.partition(':')[2].strip()})" for line in file if line.startswith("model name")), "")
    rtt_ms = transactions.RTT_MS if opt.rtt_ms is None else opt.rtt_ms
    relay = f" A round trip of {rtt_ms:g} ms measures {measured_rtt_ms(BUILD, rtt_ms):.1f} ms." if rtt_ms else ""
    flush_ms, slow_ms = (measured_flush_ms(BUILD, folder, ms) for ms in (0, transactions.FLUSH_MS))
    return Report(f"All servers and clients share {len(os.sched_getaffinity(0))} cores{model} and one disk, where a "
                  f"flush takes {flush_ms:.2f} ms. SQLite is version {sqlite3.sqlite_version}. A rate is the "
                  f"median of {opt.reps} samples of {opt.seconds:g} s, followed by their range.{relay} A flush of "
                  f"{transactions.FLUSH_MS} ms measures {slow_ms:.1f} ms.")


GROUPS: dict[str, Callable[[argparse.Namespace, str], Report]] = {
    "machine": machine,
    "applications": site_loads.measure,
    "everyday": everyday.measure,
    "transactions": transactions.transactions,
    "placement": transactions.placement,
    "lock": transactions.lock,
    "reads": reads.measure,
    "leases": leases.measure,
    "django": web.measure,
    "http": over_http.measure,
    "libsql": libsql.measure,
    "peers": peers.measure,
    "failover": transactions.failover,
    "recovery": recovery.measure,
    "vacuum": vacuum.measure,
    "archive": archiving.measure,
    "litestream": litestream.measure,
    "builtin": builtin.measure,
    "databases": databases.measure,
    "changes": change_feed.measure,
    "uploads": uploads.measure,
    "files": files.measure,
    "against": against.measure,
    "static": static_command.measure,
}
COMPARISONS = {"against": "BUILD", "static": "FILE"}  # each of these groups needs the option of its name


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


def part_names(text: str) -> list[str]:
    for name in text.split(","):
        if name not in (known := dict.fromkeys([*site_loads.PARTS, *builtin.PARTS, *against.PARTS])):
            raise argparse.ArgumentTypeError(f"unknown part '{name}': expected one of {', '.join(known)}")
    return text.split(",")


def existing_file(path: str) -> str:
    if not os.path.isfile(path):
        raise argparse.ArgumentTypeError(f"no such file: {path}")
    return os.path.abspath(path)


def file_or_commit(name: str) -> str:
    """The absolute path of a file, or the full name of a commit."""
    found = os.path.abspath(name) if os.path.isfile(name) else against.commit_of(name)
    if found is None:
        raise argparse.ArgumentTypeError(f"no such file or commit: {name}")
    return found


def saved_results(path: str) -> Results:
    try:
        results: Results = json.loads(Path(path).read_text())
        for saved in results:
            render(saved, with_chart=True)
    except (OSError, ValueError, TypeError, KeyError) as error:
        raise argparse.ArgumentTypeError(f"needs a file that --json wrote; cannot read {path}: {error}") from None
    return results


def make_parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(prog="tools/bench", description=__doc__,
                                     formatter_class=argparse.RawDescriptionHelpFormatter)
    add = parser.add_argument
    add("groups", nargs="*", metavar="GROUP", help="the groups to run (see above)")
    add("--seconds", type=between(float, 0.01, 3600), default=2, metavar="S",
        help="the length of one sample (default %(default)s)")
    add("--reps", type=between(int, 1, 1000), default=3, metavar="N",
        help="the samples of each figure (default %(default)s)")
    add("--dir", help="the directory to work in, which selects the disk (default: the temporary directory)")
    add("--json", metavar="FILE", help="write all results to this file")
    add("--show", type=saved_results, metavar="FILE", help="measure nothing, and take the results that --json wrote")
    add("--page", type=existing_file, metavar="FILE",
        help="write the results into this page, such as docs/performance.md, and its chart beside it; "
             "the figures of other groups stay as they are")
    add("--against", type=file_or_commit, metavar="BUILD",
        help="run the group 'against' with this other libdust.so, or with a build of this commit")
    add("--static", type=existing_file, metavar="FILE", help="run the group 'static' with this static command")
    add("--rtt-ms", type=between(float, 0, 200), metavar="N",
        help="the round trip between members, which relays on loopback add (default: as the group says, or none); "
             "for libsql: that between the clients and the server")
    add("--workloads", type=workload_names, metavar="A,B",
        help=f"for transactions and against: some of {', '.join(WORKLOADS)}")
    add("--parts", type=part_names, metavar="A,B",
        help=f"for applications: some of {', '.join(site_loads.PARTS)} (if only one application is named, clients "
             "and far apply to that one); "
             f"for builtin: some of {', '.join(builtin.PARTS)}; for against: some of {', '.join(against.PARTS)} "
             "(default: the first three; readers adds one to each member, rare-readers one that reads once a second, "
             "and create times the creation of databases)")
    add("--writers", type=between(int, 1, 1024), default=64, metavar="N",
        help="for transactions, placement, peers, archive, changes, against and static: the number of writers "
             "(default %(default)s)")
    add("--megabytes", type=between(int, 1, 1 << 20), default=256, metavar="N",
        help="for everyday, vacuum, archive, litestream, builtin and changes: the size of the database in MiB "
             "(default %(default)s); for reads: a limit on it; for files: twice the size of the large upload")
    add("--databases", type=between(int, 20, 10000), default=1000, metavar="N",
        help="for databases and against: their number; databases also measures a tenth of it (default %(default)s)")
    return parser


def chosen_groups(parser: argparse.ArgumentParser, opt: argparse.Namespace) -> list[str]:
    groups = ["machine"]
    compared = [name for name in COMPARISONS if getattr(opt, name)]
    shown = groups_of(Path(opt.page).read_text()) if opt.page else GROUPS
    everything = [group for group in GROUPS if group in shown and group not in COMPARISONS]
    for name in opt.groups or ([] if compared else ["transactions", "reads"]):
        if name not in [*GROUPS, "all"]:
            parser.error(f"unknown group '{name}': expected one of {', '.join(GROUPS)}, all")
        groups += everything if name == "all" else [name]
    for name, value in COMPARISONS.items():
        if name in groups and name not in compared:
            parser.error(f"the group '{name}' needs --{name} {value}")
    return list(dict.fromkeys(groups + compared))


def show(saved: dict[str, Any]) -> None:
    print(f"## {saved['group']}\n\n{render(saved)}\n", flush=True)


def measure(groups: list[str], opt: argparse.Namespace) -> Results:
    results: Results = []
    begun = time.monotonic()
    with tempfile.TemporaryDirectory(prefix="dust-bench-", dir=opt.dir) as folder:
        os.chmod(folder, 0o711)  # PostgreSQL may run as another user
        for group in groups:
            os.sync()  # what the previous group wrote and deleted is not this one's cost
            results.append({"group": group, **dataclasses.asdict(GROUPS[group](opt, os.path.abspath(folder)))})
            show(results[-1])
            if opt.json:
                Path(opt.json).write_text(json.dumps(results, indent=1))
    print(f"The run took {time.monotonic() - begun:.0f} s.")
    return results


def write_page(page: Path, results: Results) -> None:
    """The page's conditions describe most of its figures, so only a run of all its groups replaces them."""
    if not set(groups_of(page.read_text())) <= {saved["group"] for saved in results}:
        results = [saved for saved in results if saved["group"] != "machine"]
    page.write_text(fill_page(page.read_text(), results))
    for saved in results:
        if saved["chart"] and saved["group"] in groups_of(page.read_text()):
            page.with_name(f"{saved['group']}.svg").write_text(bars.svg(saved["chart"]))


def main() -> int:
    parser = make_parser()
    opt = parser.parse_intermixed_args()
    groups = chosen_groups(parser, opt) if opt.show is None else [saved["group"] for saved in opt.show]
    if opt.page and not set(groups_of(Path(opt.page).read_text())) & set(groups) - {"machine"}:
        parser.error(f"{opt.page} shows none of the groups of this run")
    if opt.page and opt.parts:
        parser.error("a page needs all parts, so --page cannot be combined with --parts")
    try:
        results = measure(groups, opt) if opt.show is None else opt.show
    except (Failed, OSError) as error:
        print(f"tools/bench: {error}", file=sys.stderr)
        return 2
    for saved in opt.show or []:
        show(saved)
    if any(saved["errors"] for saved in results):
        print("tools/bench: the run had errors" + ", so the page is unchanged" * bool(opt.page), file=sys.stderr)
        return 1
    if opt.page:
        write_page(Path(opt.page), results)
    return 0


if __name__ == "__main__":
    sys.exit(main())
