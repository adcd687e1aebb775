"""The group `recovery`: how soon writers on a healthy member are back after one fault, in dust and in etcd.

Both get the same faults, with default settings, and the same clients over HTTP. A client gives a request up after a
second, and sends the next one. Each member's port for its peers is behind a relay, which is stopped to close it. strace
delays the flushes of a member's log, because a preloaded library would not reach etcd."""
import argparse
import base64
import contextlib
import http.client
import json
import os
import signal
import subprocess
import threading
import time
from pathlib import Path
from typing import Any

from relay import Relay
from report import Report
from systems import BUILD, Failed, System, address, release, until

MEMBERS = 3
WRITERS = 4
RTT_MS = 1
REQUEST_S = 1
PAUSE_S = 0.01
WATCHED_SAMPLES = 4  # how long a fault is watched, as a multiple of --seconds
STEP_S = 0.1
FAULTS = ["Process killed", "Process paused", "Port closed", "Flushes take 2 s", "Disk hangs"]
DELAYS = {"Flushes take 2 s": "2s", "Disk hangs": "600s"}


def call(target: str, path: str, body: object = None) -> Any:
    """The answer, or None if there is no good one in time."""
    with contextlib.closing(http.client.HTTPConnection(target, timeout=REQUEST_S)) as connection:
        with contextlib.suppress(OSError, http.client.HTTPException):
            connection.request("GET" if body is None else "POST", path, None if body is None else json.dumps(body),
                               {"Content-Type": "application/json"})
            response = connection.getresponse()
            text = response.read()
            return json.loads(text) if response.status == 200 and b'"error"' not in text else None
    return None


class Cluster(System):
    """Three servers. The caller calls end(), also if start() fails."""

    def __init__(self, name: str, folder: str, rtt_ms: float = RTT_MS):
        super().__init__(name, folder)
        self.binds, self.fronts, self.targets = ([address() for _ in range(MEMBERS)] for _ in range(3))
        release()
        if not rtt_ms:
            self.fronts = self.binds
        self.relays = [Relay(BUILD, front, bind, rtt_ms) for front, bind in zip(self.fronts, self.binds) if rtt_ms]
        self.tracer: subprocess.Popen[bytes] | None = None

    def command(self, i: int) -> list[str]:
        raise NotImplementedError

    def is_leader(self, i: int) -> bool:
        raise NotImplementedError

    def write(self, i: int) -> bool:
        raise NotImplementedError

    def flush_calls(self, i: int) -> tuple[str, list[Path]]:
        """The system calls that flush the log, and the files that they count for, if not all."""
        raise NotImplementedError

    def start(self) -> None:
        for i in range(MEMBERS):
            self.servers.append(subprocess.Popen(self.command(i), stdin=subprocess.DEVNULL, stdout=subprocess.DEVNULL,
                                                 stderr=subprocess.DEVNULL))
        until(self.name, lambda: all(self.write(i) for i in range(MEMBERS)))

    def strike(self, fault: str, i: int) -> None:
        if fault in DELAYS:
            calls, paths = self.flush_calls(i)
            self.tracer = subprocess.Popen(
                ["strace", "-f", "-o", os.devnull, f"--trace={calls}", f"--inject={calls}:delay_enter={DELAYS[fault]}",
                 *(f"--trace-path={path}" for path in paths), "-p", str(self.servers[i].pid)], stderr=subprocess.PIPE)
            if self.tracer.stderr is None or b"attached" not in self.tracer.stderr.readline():
                raise Failed("strace cannot attach to a server. Run this as root")
        elif fault == "Port closed":
            self.relays[i].process.send_signal(signal.SIGSTOP)
        else:
            self.servers[i].send_signal(signal.SIGKILL if fault == "Process killed" else signal.SIGSTOP)

    def end(self) -> None:
        for process in [*self.servers, *filter(None, [self.tracer])]:
            process.kill()
        if self.tracer:
            self.tracer.communicate()
        for relay in self.relays:
            relay.process.send_signal(signal.SIGCONT)
            relay.end()
        super().end()


class DustCluster(Cluster):
    def command(self, i: int) -> list[str]:
        return [os.path.join(BUILD, "dust"), "serve", os.path.join(self.dir, f"{i}.db"), "--bind", self.binds[i],
                "--advertise", self.fronts[i], "--join", ",".join(self.fronts), "--bootstrap-expect", str(MEMBERS),
                "--http", self.targets[i]]

    def is_leader(self, i: int) -> bool:
        return bool(call(self.targets[i], "/status?key=dust.status.role") == "leader")

    def write(self, i: int) -> bool:
        statements = ["CREATE TABLE IF NOT EXISTS t(x)", "INSERT INTO t VALUES(1)"]
        return call(self.targets[i], "/db/execute?transaction", statements) is not None

    def flush_calls(self, i: int) -> tuple[str, list[Path]]:
        folder = Path(self.dir, f"{i}.db-dust", "raft")
        return "pwrite64,fsync,fdatasync", [folder / "term", *(folder / f"log-{n}" for n in range(1, 30))]


class EtcdCluster(Cluster):
    def command(self, i: int) -> list[str]:
        return ["etcd", "--name", f"m{i}", "--data-dir", os.path.join(self.dir, f"m{i}"), "--initial-cluster",
                ",".join(f"m{k}=http://{front}" for k, front in enumerate(self.fronts)),
                "--listen-peer-urls", f"http://{self.binds[i]}",
                "--initial-advertise-peer-urls", f"http://{self.fronts[i]}",
                "--listen-client-urls", f"http://{self.targets[i]}",
                "--advertise-client-urls", f"http://{self.targets[i]}"]

    def is_leader(self, i: int) -> bool:
        status = call(self.targets[i], "/v3/maintenance/status", {})
        return status is not None and status.get("leader") == status["header"]["member_id"]

    def write(self, i: int) -> bool:
        key = base64.b64encode(os.urandom(8)).decode()
        return call(self.targets[i], "/v3/kv/put", {"key": key, "value": key}) is not None

    def flush_calls(self, i: int) -> tuple[str, list[Path]]:
        return "fsync,fdatasync", []


def seconds_until_back(commits: list[float], before_s: float, after_s: float) -> float | None:
    """`commits` are in seconds since the fault. From the result on, every second has half the former rate."""
    half = sum(-before_s <= at < 0 for at in commits) / before_s / 2
    starts = [step * STEP_S for step in range(int((after_s - 1) / STEP_S) + 1)]
    short = [start for start in starts if sum(start <= at < start + 1 for at in commits) < half]
    if half == 0 or (short and short[-1] == starts[-1]):
        return None
    return next(at for at in sorted(commits) if at >= short[-1] + 0.5) if short else 0


def recover(cluster: Cluster, fault: str, hits_leader: bool, seconds: float) -> float | None:
    commits: list[float] = []
    stopping = threading.Event()

    def write(i: int) -> None:
        while not stopping.wait(PAUSE_S):
            if cluster.write(i):
                commits.append(time.monotonic())

    with contextlib.ExitStack() as stack:
        stack.callback(cluster.end)
        cluster.start()
        leader = until("a leader", lambda: [i for i in range(MEMBERS) if cluster.is_leader(i)])[0]
        for _ in range(WRITERS):
            writer = threading.Thread(target=write, args=[(leader + 1) % MEMBERS])
            writer.start()
            stack.callback(writer.join)
        stack.callback(stopping.set)
        time.sleep(seconds)
        cluster.strike(fault, leader if hits_leader else (leader + 2) % MEMBERS)
        struck = time.monotonic()
        time.sleep(WATCHED_SAMPLES * seconds)
    return seconds_until_back([at - struck for at in commits], seconds, WATCHED_SAMPLES * seconds)


def measure(opt: argparse.Namespace, folder: str) -> Report:
    seconds = max(opt.seconds, 1)
    rows = [["Seconds until half the former rate", "Leader: dust", "etcd", "Another follower: dust", "etcd"]]
    for fault in FAULTS:
        results = [recover(kind(name, folder), fault, hits_leader, seconds) for hits_leader in (True, False)
                   for kind, name in ((DustCluster, "dust"), (EtcdCluster, "etcd"))]
        rows.append([fault, *(f"over {WATCHED_SAMPLES * seconds - 1:g}" if s is None else f"{s:.1f}" for s in results)])
    return Report(f"Three members have default settings, and {WRITERS} clients write over HTTP on a healthy follower. "
                  "Each figure is one trial.", [rows])
