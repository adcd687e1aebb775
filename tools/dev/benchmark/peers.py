"""The group `peers`: inserts over HTTP into three members of dust, etcd and dqlite, all with default settings.

Each insert adds a new key to a unique index. dqlite is a library, so its own example program serves it."""
import argparse
import base64
import contextlib
import os
import shutil
import subprocess
from collections.abc import Callable

from hosting import own_network
from over_http import Requests, check_rows
from recovery import MEMBERS, EtcdCluster, call
from report import Report
from served import HttpSystem, Served, connect, request
from systems import PATIENCE_S, Failed, address, release, until
from workloads import LOCKED, measure_in_turn

LOWEST_KEY = base64.b64encode(b"\0").decode()  # as the end of a range, it stands for the highest


def output_of(*command: str) -> str:
    """Empty if the command fails or is missing."""
    with contextlib.suppress(FileNotFoundError):
        done = subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=PATIENCE_S,
                              check=False)
        return done.stdout.strip() if done.returncode == 0 else ""
    return ""


class Etcd(EtcdCluster, HttpSystem):
    def __init__(self, stack: contextlib.ExitStack, folder: str):
        super().__init__("etcd", folder, rtt_ms=0)
        stack.callback(self.end)
        self.start()
        self.rows = self.count()[0]  # start() writes to see whether the members are up
        self.version = call(self.targets[0], "/version")["etcdserver"]

    def leader(self) -> str:
        return str(until("a leader", lambda: next((t for i, t in enumerate(self.targets) if self.is_leader(i)), None)))

    def count(self) -> list[int]:
        def keys(target: str) -> int:
            everything = {"key": LOWEST_KEY, "range_end": LOWEST_KEY, "count_only": True}
            return int(until("etcd to count its keys", lambda: call(target, "/v3/kv/range", everything))["count"])

        return [keys(target) for target in self.targets]


class Dqlite(HttpSystem):
    def __init__(self, stack: contextlib.ExitStack, folder: str):
        super().__init__("dqlite", folder)
        stack.callback(self.end)
        self.binds, self.targets = ([address() for _ in range(MEMBERS)] for _ in range(2))
        release()
        for i in range(MEMBERS):
            self._start(i)
        until("dqlite's members to vote", lambda: self._shell(".cluster").count("voter") == MEMBERS)
        self.version = output_of("dpkg-query", "-W", "-f=${source:Upstream-Version}", "libdqlite0") or "unknown"

    def _start(self, i: int) -> None:
        def answers() -> bool:
            if server.poll() is not None:
                raise Failed(f"dqlite-demo exited with status {server.returncode}")
            with connect(self.targets[i]) as connection, contextlib.suppress(ConnectionRefusedError):
                connection.connect()
                return True
            return False

        server = subprocess.Popen(
            ["dqlite-demo", "--api", self.targets[i], "--db", self.binds[i], "--dir", os.path.join(self.dir, str(i)),
             *(["--join", self.binds[0]] if i else [])], stdin=subprocess.DEVNULL, stdout=subprocess.DEVNULL,
            stderr=subprocess.DEVNULL)
        self.servers.append(server)
        until("dqlite-demo to answer", answers)

    def _shell(self, command: str) -> str:
        return output_of("dqlite", "--servers", ",".join(self.binds), "demo", command)

    def leader(self) -> str:
        return self.targets[self.binds.index(until("a leader", lambda: self._shell(".leader")))]

    def count(self) -> list[int]:
        """Only the leader answers queries."""
        return [int(until("dqlite to count its rows", lambda: self._shell("SELECT count(*) FROM model")))]


PEERS: dict[str, tuple[str, Callable[[contextlib.ExitStack, str], Etcd | Dqlite]]] = {
    "etcd": ("etcd", Etcd), "dqlite": ("dqlite-demo", Dqlite)}  # the program that each needs, and what starts it


def start_dust(stack: contextlib.ExitStack, folder: str) -> Served:
    served = Served(folder)
    stack.callback(served.end)
    served.start()
    with connect(served.leader()) as connection:
        request(connection, "/db/execute", "CREATE UNIQUE INDEX foo_name ON foo(name)")
    return served


def measure(opt: argparse.Namespace, folder: str) -> Report:
    installed = [name for name, (program, _) in PEERS.items() if shutil.which(program)]
    rows = {f"{count} client{'s' * (count > 1)}": count for count in sorted({1, opt.writers})}
    with own_network(), contextlib.ExitStack() as stack:
        columns: dict[str, tuple[HttpSystem, str]] = {"dust": (start_dust(stack, folder), "insert")}
        for name in installed:
            peer = PEERS[name][1](stack, folder)
            columns[f"{name} {peer.version}"] = peer, name
        cases = {(row, column): Requests(system, work, clients)
                 for row, clients in rows.items() for column, (system, work) in columns.items()}
        report = measure_in_turn(cases, opt.seconds, opt.reps)
        for system, _ in columns.values():
            check_rows(system)
    missing = [name for name in PEERS if name not in installed]
    sentences = [f"{name} is left out, because it is not installed." for name in missing]
    for (row, column), case in cases.items():
        if case.samples.may_conflict and case.samples.failures:
            percent = 100 * case.samples.failures / case.samples.transactions
            sentences.append(f'With {row}, {column} refused {percent:.0f}% of the inserts with "{LOCKED}". Those do '
                             "not count. An application that queues its writers gets about the rate of one client.")
    report.text = " ".join(sentences)
    report.tables.append([["Inserts per second, loopback", *columns],
                          *([row, *(str(cases[row, column].samples) for column in columns)] for row in rows)])
    return report
