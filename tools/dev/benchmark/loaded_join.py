"""The group `join`: a new member joins a large database while 64 writers run at full speed."""
import argparse
import json
import os
import time
from collections.abc import Callable, Sequence
from typing import Any

import single
import systems

JOIN_MB = int(os.environ.get("BENCH_JOIN_MB", "1000"))
ROW_BYTES = int(os.environ.get("BENCH_JOIN_ROW_BYTES", "16000"))
SYSTEM = "dust 1"
WRITERS = 64
BEFORE_S = 3
LONGEST_S = 3600

# These two modules have no type annotations.
single_untyped: Any = single
systems_untyped: Any = systems


def measure(names: Sequence[str], opt: argparse.Namespace, say: Callable[[str], None],
            make: Callable[[str], Any]) -> list[object]:
    """The arguments are those of every group in bench.py."""
    if SYSTEM not in names:
        return []
    system = make(SYSTEM)
    try:
        leader = system.workers[0]
        single_untyped.fill(leader, JOIN_MB)
        leader.do(f"begin insert {WRITERS} {LONGEST_S} size={ROW_BYTES}")
        first, begun = system.counters(), time.monotonic()
        time.sleep(BEFORE_S)
        before, asked = system.counters(), time.monotonic()
        address = systems_untyped.address()
        systems_untyped.release()
        joiner = system.member(1)
        joiner.sql(f"SELECT dust_join('{address}', '{system.addresses[0]}')")
        after, joined = system.counters(), time.monotonic()
        role = joiner.one("SELECT role FROM dust_members WHERE is_self")
        writers = json.loads(leader.do("stop")[0])
        rows = system.count()
        if len(set(rows)) != 1:
            raise systems.Failed(f"the members have different numbers of rows: {rows}")
    finally:
        system.end()
    rate_before = (before["commits"] - first["commits"]) / (asked - begun)
    rate_during = (after["commits"] - before["commits"]) / (joined - asked)
    transfers = int(after["transfers_sent"] - before["transfers_sent"])
    say(f"join of {JOIN_MB} MB under {WRITERS} writers with rows of {ROW_BYTES} bytes: {joined - asked:.1f} s until it "
        f"is a {role}; snapshot transfers started: {transfers}")
    for when, rate in (("before", rate_before), ("during", rate_during)):
        say(f"    writers {when} the join: {rate:8.0f} rows/s, {rate * ROW_BYTES / 1e6:6.1f} MB/s")
    say(f"    at full speed they would have written {rate_before * ROW_BYTES * (joined - asked) / 1e6:.0f} MB; "
        f"slowest commit {writers['max'] / 1e3:.0f} ms; {writers['errors']} errors {writers['why']}")
    return [{"group": "join", "name": "join under load", "megabytes": JOIN_MB, "join_s": joined - asked,
             "transfers": transfers, "rate_before": rate_before, "rate_during": rate_during,
             "slowest_us": writers["max"], "errors": writers["errors"]}]
