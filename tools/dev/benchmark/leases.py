"""The group `leases`: what readers on every member cost the writers."""
import argparse
import contextlib
import signal
import time

from report import Report, network, number, ratio, with_range
from systems import Dust, Failed, until
from transactions import FAILOVER_WRITERS, RTT_MS
from workloads import WARM_UP_S, WORKLOADS, Case, measure_in_turn, start_cluster


def rates(opt: argparse.Namespace, folder: str, rtt_ms: float) -> Report:
    """A lease outlasts a sample, so the writers without readers have a cluster of their own."""
    rows = {f"{opt.writers} writers on the leader": [opt.writers], "1 writer on the leader": [1],
            f"{opt.writers} writers on a follower": [0, opt.writers], "1 writer on a follower": [0, 1]}
    read, unread = (f"{word} readers, {network(rtt_ms)}" for word in ("with", "without"))
    with contextlib.ExitStack() as stack:
        clusters = {column: start_cluster(stack, folder, rtt_ms) for column in (read, unread)}
        cases = {(row, column): Case(cluster, WORKLOADS["blind"], writers, has_readers=column == read)
                 for row, writers in rows.items() for column, cluster in clusters.items()}
        report = measure_in_turn(cases, opt.seconds, opt.reps)
    table = [[f"Blind `INSERT` {read}", "Commits per second", "To the rate without"]]
    for row in rows:
        own, base = cases[row, read].samples, cases[row, unread].samples
        table.append([row, str(own), number(ratio(own.rate, base.rate))])
    report.tables.append(table)
    return report


def slowest_commit_s(cluster: Dust, seconds: float, is_killed: bool) -> float:
    """Of the writers on the leader, while a follower that holds a lease is killed or paused."""
    def has_lease() -> bool:
        follower.sql("PRAGMA dust_consistency = local; PRAGMA user_version; PRAGMA dust_consistency = stale")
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


def measure(opt: argparse.Namespace, folder: str) -> Report:
    with contextlib.ExitStack() as stack:
        cluster = start_cluster(stack, folder, 0)
        killed_s, paused_s = ([slowest_commit_s(cluster, opt.seconds, is_killed) for _ in range(opt.reps)]
                              for is_killed in (True, False))
    report = Report(f"Under {FAILOVER_WRITERS} writers on the leader, the slowest commit takes {with_range(killed_s)} "
                    f"s if a follower with a lease is killed, and {with_range(paused_s)} s if it is paused.",
                    measurements={"killed_s": killed_s, "paused_s": paused_s})
    for rtt_ms in sorted({0, RTT_MS if opt.rtt_ms is None else opt.rtt_ms}):
        report.extend(rates(opt, folder, rtt_ms))
    return report
