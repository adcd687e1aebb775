"""Stands in for a container engine: runs a command line as process 1 of its own network, mount and PID namespaces.

The containers are connected by a bridge, which is itself in a private network namespace. Each sees a private
/etc/hosts as its only source of names. Needs root."""
import os
import shlex
import signal
import subprocess
from collections.abc import Sequence
from dataclasses import dataclass, field
from pathlib import Path

import pytest

from cluster import SLOW

SUBNET = "10.88.0"
# The container's root directory consists of these directories of the machine, and of its own mounts.
SHARED = ("usr", "bin", "sbin", "lib", "lib64", "dev")


def skip_without_bridges() -> None:
    if os.getuid() != 0 or subprocess.run(["unshare", "--net", "ip", "link", "add", "type", "bridge"]).returncode != 0:
        pytest.skip("cannot make network namespaces with a bridge")


@dataclass
class Mount:
    source: Path
    target: str
    read_only: bool = False


@dataclass
class Spec:
    argv: list[str]
    env: dict[str, str]
    mounts: list[Mount] = field(default_factory=list)


class Namespace:
    """A network namespace that lasts until it is closed."""

    def __init__(self) -> None:
        self.holder = subprocess.Popen(["unshare", "--net", "sh", "-c", "ip link set lo up && echo up && exec cat"],
                                       stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
        assert self.holder.stdout is not None and self.holder.stdout.readline() == "up\n"
        self.enter = ["nsenter", f"--net=/proc/{self.holder.pid}/ns/net"]

    def ip(self, *commands: str) -> None:
        subprocess.run([*self.enter, "ip", "-batch", "-"], input="\n".join(commands), text=True, check=True)

    def close(self) -> None:
        self.holder.communicate()


class Network:
    def __init__(self, folder: Path, programs: Path) -> None:
        """`programs` is the folder that comes first in each container's PATH."""
        self.folder = folder
        self.programs = programs
        self.containers: list[Container] = []
        self.namespace = Namespace()
        self.namespace.ip("link add bridge0 type bridge", f"addr add {SUBNET}.1/24 dev bridge0",
                          "link set bridge0 up")
        self.etc = folder / "etc"
        self.etc.mkdir()
        (self.etc / "nsswitch.conf").write_text("hosts: files\n")
        (self.etc / "host.conf").write_text("multi on\n")
        self.publish([])

    def publish(self, names: Sequence[tuple[str, str]]) -> None:
        """Replaces all names with these pairs of an address and a name."""
        (self.etc / "hosts.new").write_text("".join(f"{ip} {name}\n" for ip, name in names))
        (self.etc / "hosts.new").replace(self.etc / "hosts")

    def start(self, name: str, spec: Spec) -> "Container":
        """Each container gets an address that none had before."""
        self.containers.append(Container(self, name, spec, len(self.containers) + 2))
        return self.containers[-1]

    def logs(self) -> str:
        return "\n".join(f"--- {c.name} at {c.ip}\n{c.log.read_text()[-3000:]}" for c in self.containers)

    def close(self) -> None:
        for container in self.containers:
            container.stop(signal.SIGKILL)
        self.namespace.close()


class Container:
    def __init__(self, network: Network, name: str, spec: Spec, number: int) -> None:
        self.network = network
        self.name = name
        self.ip = f"{SUBNET}.{number}"
        self.link = f"veth{number}"
        self.env = {"PATH": f"{network.programs}:/usr/sbin:/usr/bin:/sbin:/bin", **spec.env}
        self.log = network.folder / f"{name}-{number}.log"
        self.namespace = Namespace()
        network.namespace.ip(f"link add {self.link} type veth peer name eth0 netns {self.namespace.holder.pid}",
                             f"link set {self.link} master bridge0 up")
        self.namespace.ip(f"addr add {self.ip}/24 dev eth0", "link set eth0 up")
        script = self._mount_script(network.folder / f"root{number}", spec)
        with self.log.open("w") as log:
            self.process = subprocess.Popen(
                [*self.namespace.enter, "unshare", "--mount", "--pid", "--kill-child", "sh", "-ec", script, "sh",
                 *spec.argv], env=self.env, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=log, text=True)
        assert self.process.stdout is not None and self.process.stdout.readline() == "up\n", self.log.read_text()
        self.pid = int(Path(f"/proc/{self.process.pid}/task/{self.process.pid}/children").read_text())

    def _mount_script(self, root: Path, spec: Spec) -> str:
        shared = [Mount(Path("/", name), "/" + name) for name in SHARED if Path("/", name).exists()]
        own = [Mount(self.network.programs, str(self.network.programs)), Mount(self.network.etc, "/etc")]
        lines = [["mkdir", "-p", f"{root}/proc"], ["mount", "-t", "proc", "proc", f"{root}/proc"]]
        for mount in shared + own + spec.mounts:
            target = f"{root}{mount.target}"
            lines.append(["mkdir", "-p", target if mount.source.is_dir() else os.path.dirname(target)])
            if not mount.source.is_dir():
                lines.append(["touch", target])
            lines.append(["mount", "-o", "bind,ro" if mount.read_only else "rbind", str(mount.source), target])
        start = f"exec chroot {shlex.quote(str(root))} sh -c 'echo up; exec \"$@\" >&2' sh \"$@\""
        return "\n".join([*map(shlex.join, lines), start])

    def command(self, argv: Sequence[str]) -> list[str]:
        """The command line that runs a program inside the container."""
        return ["nsenter", f"--target={self.pid}", "--net", "--mount", "--pid", "--root", "--wd", *argv]

    def run(self, argv: Sequence[str]) -> subprocess.CompletedProcess[str]:
        assert self.process.poll() is None, f"{self.name} has exited: {self.log.read_text()}"
        return subprocess.run(self.command(argv), env=self.env, capture_output=True, text=True, timeout=120 * SLOW)

    def stop(self, how: signal.Signals = signal.SIGTERM) -> int:
        """Returns the exit status of process 1. The container's address is gone afterwards."""
        if self.process.poll() is None:
            os.kill(self.pid, how)
        self.process.communicate(timeout=60 * SLOW)
        if self.namespace.holder.returncode is None:
            self.network.namespace.ip(f"link del {self.link}")
            self.namespace.close()
        return self.process.returncode
