"""The machines of a test. Each has a folder, an address and processes of its own; a site is a group of them.

    with Site(box, "abc") as site:
        for machine in site:
            machine.spawn(DUST, "serve", "app.db", *machine.member_flags())
        site[0].says("leader: member").kill()

A test adds what its application needs in a subclass of Machine, and passes that to Site.
"""
# mypy: allow-untyped-calls
import shutil
import subprocess
from collections.abc import Iterable, Mapping, Sequence
from pathlib import Path
from typing import Any, Protocol, TypeVar

import cluster
from cluster import DUST, LIB, SLOW, Box, Process, Worker, child_env, wait_until
from process_tree import kill_tree, tree

Command = str | Path
SomeMachine = TypeVar("SomeMachine", bound="Machine")
SomeSite = TypeVar("SomeSite", bound="Site")


class Proxy(Protocol):
    """The network between the members: Network in tests/faults/faults.py."""

    def listen(self, port: int, target: int, name: str) -> None: ...

    def link(self, a: str, b: str, state: str) -> None: ...


class Machine:
    def __init__(self, box: Box, name: str, address: str = "", founders: Sequence[str] = ()) -> None:
        """`founders` are the addresses of the members that form the cluster together."""
        self.box, self.name, self.founders = box, name, founders
        self.address = self.bind = address or cluster.address()  # they differ behind a proxy
        self.folder = Path(box.path(name)).resolve()
        self.folder.mkdir(parents=True, exist_ok=True)
        self.env: dict[str, str] = {}  # for all of its commands
        self.prefix: list[str] = []  # likewise, such as one that changes the user or enters a namespace
        self.processes: list[Process] = []  # started since the last kill or stop

    def file(self, name: str) -> str:
        return str(self.folder / name)

    def _member_options(self) -> dict[str, str]:
        options = {"bind": self.bind}
        if self.address != self.bind:
            options["advertise"] = self.address
        if len(self.founders) > 1:
            options |= {"join": ",".join(self.founders), "bootstrap-expect": str(len(self.founders))}
        return options

    def member_flags(self) -> list[str]:
        """The flags that make a `dust` command a member of this machine's cluster."""
        return [word for name, value in self._member_options().items() for word in ("--" + name, value)]

    def member_variables(self) -> dict[str, str]:
        """The same as variables."""
        return {"DUST_" + name.upper().replace("-", "_"): value for name, value in self._member_options().items()}

    # ---- commands, which all run in its folder ----

    def argv(self, *command: Command) -> list[str]:
        return [*self.prefix, "env", "--chdir", str(self.folder), *map(str, command)]

    def attempt(self, *command: Command) -> subprocess.CompletedProcess[str]:
        """Runs a command to its end."""
        return subprocess.run(self.argv(*command), env=child_env(self.env), stdin=subprocess.DEVNULL,
                              capture_output=True, text=True, timeout=120 * SLOW)

    def output_of(self, *command: Command) -> str:
        """Runs a command that has to succeed."""
        done = self.attempt(*command)
        assert done.returncode == 0, done
        return done.stdout

    def spawn(self, *command: Command, env: Mapping[str, str] | None = None) -> Process:
        process = Process(self.box, self.argv(*command), {**self.env, **(env or {})}, self.name)
        self.processes.append(process)
        return process

    def spawn_worker(self, *launcher: Command, env: Mapping[str, str] | None = None) -> Worker:
        """Starts worker.py, which has not loaded dust. `launcher` comes before it, such as `dust run ... --`."""
        worker = Worker(self.box, self.name, load=False, env={**self.env, **(env or {})}, prefix=self.argv(*launcher))
        self.processes.append(worker)
        return worker

    # ---- its processes ----

    @property
    def process(self) -> Process:
        """The one that was started last."""
        return self.processes[-1]

    def pids(self) -> list[int]:
        """Of its processes and their descendants, from the top."""
        return [pid for process in self.processes if process.alive() for pid in tree(process.pid)]

    def log(self) -> str:
        return "".join(line for process in self.processes for line in process.stderr)

    def says(self: SomeMachine, text: str) -> SomeMachine:
        """Waits until its last process has written this to standard error."""
        wait_until(f"{self.name} says {text!r}", lambda: text in "".join(self.process.stderr), 90)
        return self

    def stop(self) -> int:
        """Sends SIGTERM to its last process, and returns the exit status."""
        process = self.processes.pop().p
        process.terminate()
        return process.wait(60 * SLOW)

    def kill(self: SomeMachine) -> SomeMachine:
        """The machine fails. Its disk stays."""
        kill_tree(*self.processes)
        self.processes = []
        return self

    def lose_disk(self: SomeMachine) -> SomeMachine:
        self.kill()
        shutil.rmtree(self.folder)
        self.folder.mkdir()
        return self


class Site(list[Any]):
    """Machines that form one cluster. Its end kills what still runs on them."""

    def __init__(self, box: Box, names: Iterable[str] = "abc", kind: type[Machine] = Machine,
                 proxy: Proxy | None = None, **options: Any) -> None:
        """`options` go to each machine. With a proxy, the members reach each other only through it."""
        super().__init__()
        self.box, self.kind, self.proxy, self.options = box, kind, proxy, options
        founders = {name: cluster.address() for name in names}
        self.addresses = list(founders.values())
        for name, address in founders.items():
            self.add(name, address)

    def add(self, name: str, address: str = "") -> Any:
        machine = self.kind(self.box, name, address, self.addresses, **self.options)
        if self.proxy is not None:
            machine.bind = cluster.address()
            self.proxy.listen(_port_of(machine.address), _port_of(machine.bind), name)
        self.append(machine)
        return machine

    def besides(self, *machines: Machine) -> list[Any]:
        return [machine for machine in self if machine not in machines]

    def link(self, machine: Machine, state: str) -> None:
        """Makes the machine's links to all others "cut" or "open", in both directions."""
        assert self.proxy is not None
        for other in self.besides(machine):
            self.proxy.link(machine.name, other.name, state)
            self.proxy.link(other.name, machine.name, state)

    def close(self) -> None:
        for machine in self:
            Machine.kill(machine)  # a subclass's may expect a running member

    def __enter__(self: SomeSite) -> SomeSite:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()


def _port_of(address: str) -> int:
    return int(address.rpartition(":")[2])


def share_programs(box: Box, *others: Command) -> str:
    """Copies dust and these programs to the box, since another user may be unable to reach the build. Returns the
    folder."""
    folder = Path(box.path("bin"))
    folder.mkdir()
    for file in map(str, [DUST, *Path(LIB).parent.glob("libdust*.so"), *others]):
        if not file.startswith("/usr/bin/"):
            shutil.copy(file, folder)
    return str(folder)
