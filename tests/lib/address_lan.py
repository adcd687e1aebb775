"""Machines with `dust run --address` and `dust address`, and a client: network namespaces on a bridge. Needs root."""
# mypy: allow-untyped-calls
import contextlib
import ctypes
import os
import signal
import socket
import subprocess
import threading
import time
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from cluster import DUST, SLOW, child_env, wait_until
from containers import Namespace, skip_without_bridges

V4, V6 = "10.89.0.50", "fd89::50"
FLAGS = ["--address", V4, "--address", V6]
BOUND, WITH_PKTINFO, NAIVE = 7001, 7002, 7003
CLONE_NEWNET = 0x40000000
# As the unit of `dust setup` has it.
CAPABILITIES = ["setpriv", "--no-new-privs", "--bounding-set=-all,+net_admin,+net_raw,+dac_override"]

# Answers each datagram with its machine's name. It fails at once if an address is missing at its start. After SIGTERM
# it goes on for as long as the file `drain` exists.
SERVER = f"""
import os, select, signal, socket, sys
name, drain = sys.argv[1:]
stopping, sockets = [], []
signal.signal(signal.SIGTERM, lambda *_: stopping.append(print("draining", flush=True)))
for family, ip, pktinfo in (socket.AF_INET, "{V4}", (0, 8)), (socket.AF_INET6, "{V6}", (41, socket.IPV6_RECVPKTINFO)):
    for port in {BOUND}, {WITH_PKTINFO}, {NAIVE}:
        s = socket.socket(family, socket.SOCK_DGRAM)
        if family == socket.AF_INET6:
            s.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_V6ONLY, 1)
        s.setsockopt(*pktinfo, port == {WITH_PKTINFO})
        s.bind((ip if port == {BOUND} else "", port))
        sockets.append(s)
while not stopping or os.path.exists(drain):
    for s in select.select(sockets, [], [], 0.02)[0]:
        data, info, _, peer = s.recvmsg(100, 100)
        if data == b"crash":
            os.abort()
        try:
            s.sendmsg([name.encode()], info, 0, peer)
        except OSError:
            pass
"""


class Host:
    def __init__(self, switch: Namespace, number: int) -> None:
        self.name, self.link, self.ip, self.ip6 = f"m{number}", f"veth{number}", f"10.89.0.{number}", f"fd89::{number}"
        self.namespace = Namespace()
        switch.ip(f"link add {self.link} type veth peer name eth0 netns {self.namespace.holder.pid}",
                  f"link set {self.link} master bridge0 up")
        self.namespace.ip(f"addr add {self.ip}/24 dev eth0", f"addr add {self.ip6}/64 dev eth0 nodad",
                          "link set eth0 up")
        self.inside = ThreadPoolExecutor(1, initializer=self._enter)

    def _enter(self) -> None:
        with open(f"/proc/{self.namespace.holder.pid}/ns/net") as namespace:
            assert ctypes.CDLL(None).setns(namespace.fileno(), CLONE_NEWNET) == 0

    def udp(self, ip: str) -> socket.socket:
        family = socket.AF_INET6 if ":" in ip else socket.AF_INET
        return self.inside.submit(socket.socket, family, socket.SOCK_DGRAM).result()

    def has(self, ip: str) -> bool:
        with self.udp(ip) as s:
            try:
                s.bind((ip, 0))
            except OSError:
                return False
        return True

    def ask(self, ip: str, port: int = BOUND, text: bytes = b"who", seconds: float = 0.05) -> str | None:
        """The name of the machine that answers a connected client."""
        with self.udp(ip) as s:
            s.settimeout(seconds)
            try:
                s.connect((ip, port))
                s.send(text)
                return s.recv(100).decode()
            except OSError:
                return None

    def dust(self, *args: str, prefix: Sequence[str] = ()) -> subprocess.CompletedProcess[str]:
        return subprocess.run([*self.namespace.enter, *prefix, DUST, *args], env=child_env(), capture_output=True,
                              text=True, stdin=subprocess.DEVNULL, timeout=100 * SLOW)

    def close(self) -> None:
        self.inside.shutdown()
        self.namespace.close()


class Machine(Host):
    def __init__(self, switch: Namespace, number: int, folder: Path) -> None:
        super().__init__(switch, number)
        self.folder = folder
        self.data, self.log = f"{folder}/{self.name}", folder / f"{self.name}.log"
        os.mkdir(self.data)
        self.processes: dict[str, subprocess.Popen[bytes]] = {}

    def _start(self, role: str, *argv: str) -> None:
        if role not in self.processes or self.processes[role].poll() is not None:
            with self.log.open("a") as log:
                self.processes[role] = subprocess.Popen([*self.namespace.enter, *argv], env=child_env(), stdout=log,
                                                        stderr=log, stdin=subprocess.DEVNULL, cwd=self.folder)

    def start_keeper(self) -> None:
        self._start("address", *CAPABILITIES, DUST, "address", self.data, *FLAGS)

    def start_run(self) -> None:
        join = [] if self.name == "m1" else ["--join", "10.89.0.1:4001"]
        self._start("run", DUST, "run", "--data", self.data, "--bind", f"{self.ip}:4001", *join, *FLAGS,
                    "--keyfile", f"{self.folder}/key", "--", "/usr/bin/python3", "-c", SERVER, self.name,
                    f"{self.folder}/drain")

    def signal(self, role: str, how: signal.Signals) -> None:
        self.processes[role].send_signal(how)
        if how == signal.SIGKILL:
            self.processes[role].wait()

    def said(self, text: str) -> int:
        return self.log.read_text().count(text)

    def close(self) -> None:
        for role in self.processes:
            self.signal(role, signal.SIGKILL)
        super().close()


class Lan:
    def __init__(self, folder: Path, size: int) -> None:
        skip_without_bridges()
        self.folder = folder
        self.switch = Namespace()
        self.switch.ip("link add bridge0 type bridge mcast_snooping 0", "link set bridge0 up")
        self.machines = [Machine(self.switch, number + 1, folder) for number in range(size)]
        self.client = Host(self.switch, 9)
        assert self.client.dust("key", f"{folder}/key").returncode == 0

    def start(self) -> None:
        for machine in self.machines:
            machine.start_keeper()
            machine.start_run()
            self.await_service()
        self.await_voters()

    def await_voters(self) -> None:
        def all_vote(machine: Machine) -> bool:
            voters = machine.dust("members", machine.data, "--json").stdout.count('"voter"')
            return voters == len(self.machines) and machine.dust("ready", machine.data).returncode == 0

        wait_until("all machines vote", lambda: all(map(all_vote, self.machines)), 60, every=0.2)

    def server(self) -> Machine | None:
        """The machine that answers the client at both addresses."""
        name = self.client.ask(V4)
        return next((m for m in self.machines if m.name == name and self.client.ask(V6) == name), None)

    def await_service(self, but: Machine | None = None) -> Machine:
        found: list[Machine | None] = []

        def is_served() -> bool:
            found.append(self.server())
            return found[-1] not in (None, but)

        wait_until("the client is served", is_served, 60)
        assert found[-1] is not None
        return found[-1]

    def owners(self, ip: str) -> list[str]:
        return [machine.name for machine in self.machines if machine.has(ip)]

    @contextlib.contextmanager
    def never_two(self) -> Iterator[None]:
        """Looks every 50 ms which machines have each address, and that the client is answered by no other."""
        is_over = threading.Event()

        def sample() -> None:
            while not is_over.wait(0.05):
                for ip in V4, V6:
                    # The machines are not read at one instant, so a second look tells a move from an overlap.
                    owners = self.owners(ip)
                    assert len(owners) < 2 or self.owners(ip) != owners, f"{owners} have {ip} at {time.time()}"
                    name = self.client.ask(ip, seconds=0.005)
                    assert name is None or name in owners or owners != self.owners(ip) or not owners, (name, owners)

        with ThreadPoolExecutor(1) as pool:
            sampler = pool.submit(sample)
            try:
                yield
            finally:
                is_over.set()
            sampler.result()

    def close(self) -> None:
        for machine in self.machines:
            if machine.log.exists():
                print(f"--- {machine.name}\n{machine.log.read_text()[-4000:]}")
            machine.close()
        self.client.close()
        self.switch.close()
