"""Three containers that boot a real systemd, each with its own root, on a network with no route out. Needs root.

They share /mnt/backups."""
import contextlib
import os
import shutil
import signal
import subprocess
from pathlib import Path

import fresh_root
from cluster import DUST, LIB, SLOW, wait_until

PACKAGES = ["systemd", "systemd-sysv", "dbus", "iproute2", "procps", "git", "curl", "sqlite3", "pdns-server",
            "pdns-backend-sqlite3", "bind9-dnsutils", "libraft2", "libuv1", "libnanomsg5", "libsodium23", "libxxhash0",
            "libseccomp2", "libmnl0", "libcurl4", "libzstd1", "libmicrohttpd12", "libjson-c5", "python3"]
INSTALL = "apt-get update && apt-get install -y --no-install-recommends " + " ".join(PACKAGES)


def make_base(root):
    """A Debian with the packages. DUST_SYSTEMD_ROOT names one from an earlier run, which saves minutes."""
    if os.environ.get("DUST_SYSTEMD_ROOT"):
        return Path(os.environ["DUST_SYSTEMD_ROOT"])
    fresh_root.bootstrap("bookworm", root)
    fresh_root.run(*fresh_root.command(root, ["sh", "-ec", INSTALL], online=True))
    return root


def _control_groups():
    """The hierarchies in which systemd keeps its services."""
    top = Path("/sys/fs/cgroup")
    return [path for path in (top, top / "systemd", top / "unified") if (path / "cgroup.procs").exists()]


def _hold_network():
    holder = subprocess.Popen(["unshare", "--net", "sh", "-c", "echo; exec cat"], stdin=subprocess.PIPE,
                              stdout=subprocess.PIPE)
    holder.stdout.readline()
    return holder


def _ip(holder, line):
    subprocess.run(["nsenter", "--net", "--target", str(holder.pid), "ip", *line.split()], check=True)


class SystemdMachine:
    def __init__(self, switch, folder, base, number):
        self.switch, self.folder, self.base = switch, folder / f"m{number}", base
        self.name, self.ip = f"m{number}", f"192.0.2.{number}"
        self.groups = [top / f"dust-test-{os.getpid()}-{self.name}" for top in _control_groups()]
        self.nspawn = None
        self.network = _hold_network()
        _ip(switch, f"link add name {self.name} up master hub type veth peer name eth0 netns {self.network.pid}")
        for line in "link set lo up", f"address add {self.ip}/24 dev eth0", "link set eth0 up", \
                f"address add 2001:db8::{number}/64 dev eth0 nodad":
            _ip(self.network, line)
        self.install()

    def install(self):
        """A new disk, with Debian and dust."""
        shutil.rmtree(self.folder, ignore_errors=True)
        for name in "changes/usr/local/bin", "changes/usr/local/lib", "changes/etc", "work", "root":
            (self.folder / name).mkdir(parents=True)
        self.disk = self.folder / "changes"
        (self.disk / "etc/hostname").write_text(self.name + "\n")
        shutil.copy(os.path.realpath(DUST), self.disk / "usr/local/bin")
        for library in Path(LIB).parent.glob("libdust*.so*"):
            if library.is_file():
                shutil.copy(library, self.disk / "usr/local/bin")

    def power_on(self):
        for group in self.groups:
            group.mkdir(exist_ok=True)
        script = "".join(f"echo $$ > {group}/cgroup.procs; " for group in self.groups) + (
            f"mount -t overlay -o lowerdir={self.base},upperdir=changes,workdir=work overlay root; "
            "mount -t tmpfs tmpfs /run; "
            f"exec systemd-nspawn --quiet --register=no --keep-unit --console=pipe --machine={self.name} "
            f"--network-namespace-path=/proc/{self.network.pid}/ns/net --directory=root --boot "
            "--capability=CAP_NET_ADMIN "
            "--bind=$PWD/../backups:/mnt/backups")
        self.link("up")
        self.nspawn = subprocess.Popen(["unshare", "--mount", "--propagation", "private", "sh", "-ec", script],
                                       cwd=self.folder, stdin=subprocess.DEVNULL, stdout=subprocess.DEVNULL)
        return self

    def _init(self):
        children = Path(f"/proc/{self.nspawn.pid}/task/{self.nspawn.pid}/children").read_text().split()
        return next((pid for pid in children if Path(f"/proc/{pid}/comm").read_text() == "systemd\n"), None)

    def await_boot(self):
        def has_booted():
            assert self.nspawn.poll() is None, "the container has ended"
            with contextlib.suppress(OSError):
                return self._init() and self.attempt("systemctl is-system-running").stdout.strip() in ("running",
                                                                                                       "degraded")
        wait_until(f"{self.name} has booted", has_booted, 90, 0.3)
        return self

    def argv(self, line):
        return ["nsenter", "--target", self._init(), "--mount", "--pid", "--net", "--uts", "--ipc", "--root", "--wd",
                "env", "-i", "PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin", "HOME=/root", "sh", "-ec", line]

    def attempt(self, line, stdin=""):
        return subprocess.run(self.argv(line), input=stdin, capture_output=True, text=True, timeout=300 * SLOW,
                              start_new_session=True)

    def run(self, line, stdin=""):
        done = self.attempt(line, stdin)
        assert done.returncode == 0, f"{self.name}: {line}\n{done.stdout}{done.stderr}"
        return done.stdout

    def write(self, path, text):
        self.run(f"mkdir -p $(dirname {path}); cat > {path}", text)

    def power_off(self):
        """The others hear nothing of it."""
        self.link("down")
        with contextlib.suppress(OSError, TypeError):
            os.kill(int(self._init()), signal.SIGKILL)
        self.await_end()

    def await_end(self):
        self.nspawn.wait(120 * SLOW)
        self.nspawn = None
        for group in self.groups:
            subprocess.run(["find", group, "-depth", "-type", "d", "-exec", "rmdir", "{}", ";"], check=False)

    def link(self, state):
        _ip(self.switch, f"link set {self.name} {state}")

    def isolate(self, state):
        """Machines with "on" cannot reach each other."""
        _ip(self.switch, f"link set {self.name} type bridge_slave isolated {state}")

    def close(self):
        if self.nspawn is not None:
            self.power_off()
        self.network.communicate()


class SystemdSite(list):
    def __init__(self, folder, base):
        (folder / "backups").mkdir()
        self.switch = _hold_network()
        for line in "link add name hub up type bridge", "address add 192.0.2.100/24 dev hub", \
                "address add 2001:db8::100/64 dev hub nodad":
            _ip(self.switch, line)
        super().__init__(SystemdMachine(self.switch, folder, base, number) for number in (1, 2, 3))

    def on_client(self, *command):
        return subprocess.run(["nsenter", "--net", "--target", str(self.switch.pid), *command], capture_output=True,
                              text=True, timeout=60 * SLOW)

    def close(self):
        for machine in self:
            machine.close()
        self.switch.communicate()
