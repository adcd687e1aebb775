"""Runs an unchanged server on a plain directory, or under `dust run --data` on three members."""
import contextlib
import ctypes
import os
import pwd
import shutil
import sqlite3
import subprocess
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any, NamedTuple

from relay import Relay
from systems import BUILD, Failed, System, address, release, until

CLONE_NEWNET = 0x40000000
DATABASE = "data/app.db"  # in a machine's directory


class Machine(NamedTuple):
    home: Path  # the working directory; `data` is in it
    port: int


Setup = Callable[[Machine], list[str]]  # writes a machine's settings, and returns the server's command


@contextlib.contextmanager
def own_network() -> Iterator[None]:
    """Moves this thread, and what it starts, into a network namespace with only loopback, if it has the right to."""
    libc = ctypes.CDLL(None, use_errno=True)
    with open("/proc/thread-self/ns/net") as former:
        has_moved = shutil.which("ip") is not None and libc.unshare(CLONE_NEWNET) == 0
        try:
            if has_moved:
                subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
            yield
        finally:
            if has_moved and libc.setns(former.fileno(), CLONE_NEWNET) != 0:
                raise OSError(ctypes.get_errno(), "cannot return to the former network namespace")


def unprivileged() -> dict[str, Any]:
    """Arguments for `subprocess`. Gitea refuses to run as root."""
    if os.getuid() != 0:
        return {}
    user = pwd.getpwnam("nobody")
    return {"user": user.pw_uid, "group": user.pw_gid, "extra_groups": []}


class Hosted(System):
    """A server on a plain directory. `serving` is known once await_server() has returned."""
    serving: Machine

    def __init__(self, stack: contextlib.ExitStack, folder: str, name: str, machines: int = 1):
        super().__init__(name, folder)
        stack.callback(self.end)
        self.machines = [Machine(Path(self.dir, str(i)), int(address().rpartition(":")[2])) for i in range(machines)]

    def start(self, setup: Setup, **env: str) -> None:
        commands = []
        for machine in self.machines:
            (machine.home / "data").mkdir(parents=True)
            commands.append(self._wrapped(machine, setup(machine)))
        if user := unprivileged():
            subprocess.run(["chown", "-R", f"{user['user']}:{user['group']}", self.dir], check=True)
        release()
        for machine, command in zip(self.machines, commands):
            with open(machine.home / "output", "w") as log:
                self.servers.append(subprocess.Popen(
                    command, cwd=machine.home, stdin=subprocess.DEVNULL, stdout=log, stderr=log, **user,
                    env={"PATH": os.defpath, "HOME": str(machine.home), "USER": "bench",
                         "DUST_CONFIG_DIR": str(self.dir), **env}))

    def _wrapped(self, machine: Machine, command: list[str]) -> list[str]:
        return command

    def await_server(self, answers: Callable[[Machine], bool]) -> None:
        def serving() -> Machine | None:
            for machine, server in zip(self.machines, self.servers):
                if server.poll() is not None:
                    raise Failed(f"{self.name}: the server exited with status {server.returncode}: "
                                 f"{(machine.home / 'output').read_text()[-1000:]}")
            return next((machine for machine in self.machines if answers(machine)), None)

        self.serving = until(f"{self.name} to answer", serving)

    def on_each(self, sql: str) -> list[str]:
        with contextlib.closing(sqlite3.connect(self.serving.home / DATABASE)) as connection:
            return [str(connection.execute(sql).fetchone()[0])]


class Replicated(Hosted):
    """A server under `dust run --data`. The members reach each other through relays, unless `rtt_ms` is 0."""

    def __init__(self, stack: contextlib.ExitStack, folder: str, rtt_ms: float):
        self.relays: list[Relay] = []
        super().__init__(stack, folder, "dust", 3)
        for file in [Path(BUILD, "dust"), *Path(BUILD).glob("libdust*.so")]:
            shutil.copy(file, self.dir)  # the user nobody may be unable to enter the build directory
        self.command = os.path.join(self.dir, "dust")
        self.binds = [address() for _ in self.machines]
        self.addresses = [address() for _ in self.machines] if rtt_ms else self.binds
        release()
        self.relays += [Relay(BUILD, a, b, rtt_ms) for a, b in zip(self.addresses, self.binds) if a != b]

    def _wrapped(self, machine: Machine, command: list[str]) -> list[str]:
        i = self.machines.index(machine)
        return [self.command, "run", "--data", "data", "--bind", self.binds[i], "--advertise", self.addresses[i],
                "--join", ",".join(self.addresses), "--bootstrap-expect", str(len(self.machines)), "--", *command]

    def _value(self, machine: Machine, sql: str) -> str:
        done = subprocess.run([self.command, "sql", sql, DATABASE], cwd=machine.home, capture_output=True, text=True,
                              **unprivileged())
        if done.returncode != 0:
            raise Failed(f"dust sql: {done.stderr.strip()}")
        return str(done.stdout.splitlines()[-1]).strip()

    def await_server(self, answers: Callable[[Machine], bool]) -> None:
        super().await_server(answers)
        until("the server's member to lead", lambda: self._value(self.serving, "SELECT dust_role()") == "leader")

    def on_each(self, sql: str) -> list[str]:
        return [self._value(machine, f"PRAGMA dust_consistency = linearizable; {sql}") for machine in self.machines]

    def end(self) -> None:
        super().end()
        for relay in self.relays:
            relay.end()
