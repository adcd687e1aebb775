"""The group `leases`: what readers on every member cost the writers."""
import argparse
import contextlib
import dataclasses
import signal
import time

from report import Report, network, number, ratio, with_range
from systems import Dust, Failed, until
from transactions import FAILOVER_WRITERS, RTT_MS
from workloads import (BUSY_READER_MS, POINT_READ, RARE_READER_MS, WARM_UP_S, WORKLOADS, Case, measure_in_turn,
                       start_cluster)

TIMED_READ = dataclasses.replace(POINT_READ, is_long=True)
ELECTION_S = 3  # long enough for one after a silent leader


def rates(opt: argparse.Namespace, folder: str, rtt_ms: float) -> Report:
    rows = {f"{opt.writers} writers on the leader": [opt.writers], "1 writer on the leader": [1],
            f"{opt.writers} writers on a follower": [0, opt.writers], "1 writer on a follower": [0, 1]}
    pauses_ms = {f"{readers} readers, {network(rtt_ms)}": pause_ms
                 for readers, pause_ms in (("no", 0), ("rare", RARE_READER_MS), ("busy", BUSY_READER_MS))}
    with contextlib.ExitStack() as stack:
        cluster = start_cluster(stack, folder, rtt_ms)
        cases = {(row, column): Case(cluster, WORKLOADS["blind"], writers, reader_pause_ms=pause_ms)
                 for row, writers in rows.items() for column, pause_ms in pauses_ms.items()}
        report = measure_in_turn(cases, opt.seconds, opt.reps)
    table = [[f"Blind `INSERT`, {network(rtt_ms)}", "Commits per second, no reader", "With 1 read a second",
              "With 200 reads a second"]]
    for row in rows:
        base, *with_readers = (cases[row, column].samples for column in pauses_ms)
        table.append([row, str(base), *(number(ratio(each.rate, base.rate)) for each in with_readers)])
    report.tables.append(table)
    return report


def slowest_commit_s(cluster: Dust, seconds: float, is_killed: bool) -> float:
    """Of the writers on the leader, while a follower that holds a lease is killed or paused."""
    def has_lease() -> bool:
        follower.sql("PRAGMA dust_consistency = current; PRAGMA user_version; PRAGMA dust_consistency = stale")
        return follower.sql("SELECT dust_status('read_lease')") == ["held"]

    def strike() -> None:
        time.sleep(min(WARM_UP_S, seconds) + seconds / 3)  # a third of the way into the sample
        until("the follower to hold a lease", has_lease)
        if is_killed:
            cluster.workers.pop(place).kill()
        else:
            follower.p.send_signal(signal.SIGSTOP)
            time.sleep(2 * seconds / 3)
            follower.p.send_signal(signal.SIGCONT)

    follower = cluster.order()[-1]
    place = cluster.workers.index(follower)
    case = Case(cluster, WORKLOADS["blind"], [FAILOVER_WRITERS])
    case.measure(seconds, strike)
    if case.samples.failures:
        raise Failed(f"{case.samples.failures} commits failed when a follower stopped: {case.samples.failure}")
    if is_killed:
        cluster.member(place).sql("PRAGMA user_version")
    return max(case.samples.latencies_ms) / 1e3


def slowest_read_ms(cluster: Dust, is_killed: bool) -> float:
    """Of a reader on a follower, while the leader is killed or paused."""
    def strike() -> None:
        time.sleep(2 * WARM_UP_S)
        if is_killed:
            cluster.workers.pop(place).kill()
        else:
            leader.p.send_signal(signal.SIGSTOP)
            time.sleep(ELECTION_S)
            leader.p.send_signal(signal.SIGCONT)

    leader = cluster.order()[0]
    place = cluster.workers.index(leader)
    case = Case(cluster, TIMED_READ, [0, 1], think_ms=1)
    case.measure(2 * WARM_UP_S + (1 if is_killed else ELECTION_S), strike)
    if case.samples.failures:
        raise Failed(f"{case.samples.failures} reads failed when the leader stopped: {case.samples.failure}")
    if is_killed:
        cluster.member(place).sql("PRAGMA user_version")
    return max(case.samples.latencies_ms)


def measure(opt: argparse.Namespace, folder: str) -> Report:
    with contextlib.ExitStack() as stack:
        cluster = start_cluster(stack, folder, 0)
        killed_s, paused_s = ([slowest_commit_s(cluster, opt.seconds, is_killed) for _ in range(opt.reps)]
                              for is_killed in (True, False))
        reads_ms = [[slowest_read_ms(cluster, is_killed) for _ in range(opt.reps)] for is_killed in (True, False)]
    report = Report(f"Under {FAILOVER_WRITERS} writers on the leader, the slowest commit takes {with_range(killed_s)} "
                    f"s if a follower with a lease is killed, and {with_range(paused_s)} s if it is paused. "
                    f"The slowest read on a follower takes {with_range(reads_ms[0])} ms if the leader is killed, and "
                    f"{with_range(reads_ms[1])} ms if it is paused.",
                    measurements={"killed_s": killed_s, "paused_s": paused_s, "reads_ms": reads_ms})
    for rtt_ms in sorted({0, RTT_MS if opt.rtt_ms is None else opt.rtt_ms}):
        report.extend(rates(opt, folder, rtt_ms))
    return report
