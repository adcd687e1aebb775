"""An emulated arm64 machine with Debian's kernel for 16 KiB pages, BusyBox, the sqlite3 shell, and a disk at /data.

Its only network is a link to the caller's network namespace, which must be a private one."""
import errno
import lzma
import re
import shutil
import socket
import subprocess
from collections.abc import Mapping
from pathlib import Path

from cluster import SLOW, wait_until
from native_support import ROOT

SYSTEM = ROOT / "build/arm-system"
HOST_IP = "10.89.0.1"
GUEST_IP = "10.89.0.2"
SHELL_PORT = 23
PATIENCE = 600  # seconds; emulation on a busy machine is slow
MODULES = ["virtio_net", "virtio_blk", "crc32c_generic", "ext4"]
READY = "the machine is ready"

# Each connection to SHELL_PORT sends one command line, and is then its standard input and output.
INIT = f"""#!/bin/busybox sh
set -e
/bin/busybox --install -s /bin
export PATH=/bin
mount -t proc proc /proc
mount -t devtmpfs dev /dev
for module in /modules/*; do insmod "$module"; done
mount -t ext4 /dev/vda /data
ip link set lo up
ip addr add {GUEST_IP}/24 dev eth0
ip link set eth0 up
nc -ll -p {SHELL_PORT} -e sh -c 'read -r line; eval "$line" 2>/dev/console' &
until netstat -ltn | grep -q ':{SHELL_PORT} '; do sleep 0.1; done
echo {READY}
wait
"""


def _with_dependencies(names: list[str]) -> dict[str, bytes]:
    """These modules of the kernel and those that they need, in the order to load them."""
    paths = {path.name.removesuffix(".ko.xz").replace("-", "_"): path for path in SYSTEM.glob("kernel/**/*.ko.xz")}
    modules: dict[str, bytes] = {}

    def add(name: str) -> None:
        content = lzma.decompress(paths[name.replace("-", "_")].read_bytes())
        needs, = re.findall(rb"\0depends=([^\0]*)", content)
        for needed in filter(None, needs.decode().split(",")):
            add(needed)
        modules[name] = content

    for name in names:
        add(name)
    return modules


def _make_initramfs(archive: Path, files: Mapping[str, Path]) -> None:
    root = archive.with_suffix(".root")
    for name in ("bin", "lib"):
        shutil.copytree(SYSTEM / "programs/usr" / name, root / "usr" / name, symlinks=True,
                        ignore=shutil.ignore_patterns("gconv"))
        (root / name).symlink_to(f"usr/{name}")
    for name in ("proc", "dev", "tmp", "data", "modules"):
        (root / name).mkdir()
    for number, (name, content) in enumerate(_with_dependencies(MODULES).items()):
        (root / f"modules/{number:02}-{name}.ko").write_bytes(content)
    for name, source in files.items():
        shutil.copy(source, root / name.lstrip("/"))
    (root / "init").write_text(INIT)
    (root / "init").chmod(0o755)
    subprocess.run(["sh", "-c", 'find . | cpio --quiet --create --format=newc --owner=0:0 >"$0"', archive], cwd=root,
                   check=True)
    shutil.rmtree(root)


class Process:
    """A command line that runs on the machine. Its standard error goes to the console."""

    def __init__(self, command: str) -> None:
        self.socket = socket.create_connection((GUEST_IP, SHELL_PORT), timeout=PATIENCE * SLOW)
        self.output = self.socket.makefile()
        self.send(command)

    def send(self, line: str) -> None:
        self.socket.sendall(f"{line}\n".encode())

    def close(self) -> None:
        self.output.close()
        self.socket.close()


class ArmEmulator:
    def __init__(self, folder: Path, files: Mapping[str, Path]) -> None:
        """`files` are copied to these paths on the machine."""
        self.initramfs, self.disk, self.console = folder / "initramfs", folder / "disk", folder / "console.log"
        self.qemu: subprocess.Popen[bytes] | None = None
        _make_initramfs(self.initramfs, files)
        subprocess.run(["mkfs.ext4", "-q", "-b", "4096", self.disk, "1G"], stdout=subprocess.DEVNULL, check=True)
        subprocess.run(["ip", "-batch", "-"], text=True, check=True, input=(
            f"tuntap add tap0 mode tap\naddr add {HOST_IP}/24 dev tap0\nlink set tap0 up\n"))

    def boot(self) -> None:
        kernel, = SYSTEM.glob("kernel/boot/vmlinuz-*")
        with self.console.open("ab") as console:
            start = console.tell()
            # The processor is that of a Raspberry Pi 5. Older ones have no 16 KiB pages.
            qemu = self.qemu = subprocess.Popen(
                ["setpriv", "--pdeathsig", "KILL", "qemu-system-aarch64", "-machine", "virt", "-cpu", "cortex-a76",
                 "-m", "1G", "-nodefaults", "-display", "none", "-serial", "stdio", "-no-reboot",
                 "-kernel", kernel, "-initrd", self.initramfs, "-append", "console=ttyAMA0 quiet panic=-1",
                 "-drive", f"file={self.disk},format=raw,if=virtio",
                 "-netdev", "tap,id=link,ifname=tap0,script=no,downscript=no",
                 "-device", "virtio-net-pci,netdev=link,romfile="],
                stdin=subprocess.DEVNULL, stdout=console, stderr=console)
        wait_until("the machine boots",
                   lambda: qemu.poll() is not None or READY.encode() in self.console.read_bytes()[start:],
                   PATIENCE, 0.2)
        assert qemu.poll() is None, "the machine has stopped"
        wait_until("the machine can be reached", self._can_be_reached, PATIENCE)

    def _can_be_reached(self) -> bool:
        """An ARP request from the time when the machine was down fails the connections that wait for its answer."""
        try:
            self.run("true")
        except OSError as error:
            if error.errno != errno.EHOSTUNREACH:
                raise
            return False
        return True

    def run(self, command: str) -> str:
        """The output of a command line that must succeed."""
        process = Process(f"({command}); printf '\\n%s' $?")
        try:
            output, _, status = process.output.read().rpartition("\n")
        finally:
            process.close()
        assert status == "0", f"{command}: exit status {status}\n{output}"
        return output

    def kill(self) -> None:
        """Like a loss of power: what the machine has not written to its disk is gone, and no connection is closed."""
        if self.qemu is not None:
            self.qemu.kill()
            self.qemu.wait()
