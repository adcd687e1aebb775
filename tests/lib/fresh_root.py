"""A minimal Debian in a folder, made by debootstrap, and commands that run in it.

Everything is mounted in a namespace that ends with the command, and so do the command's processes. Deleting a root
therefore cannot reach the host's files.
"""
import os
import re
import shutil
import subprocess
from collections.abc import Mapping, Sequence
from pathlib import Path

ISOLATED = ["setpriv", "--pdeathsig", "KILL",
            "unshare", "--mount", "--propagation", "private", "--pid", "--fork", "--kill-child"]

# After chroot, tests could not make namespaces of their own, so this uses pivot_root. The last shell stays as process
# 1 to reap orphans.
ENTER = """
    root=$1; shift
    mount --bind "$root" "$root"
    cd "$root"
    mount -t proc proc proc
    mount --rbind /sys sys
    mount --rbind /dev dev
    mount -t tmpfs tmpfs dev/shm
    pivot_root . mnt
    exec /usr/bin/env -i PATH=/usr/local/bin:/usr/sbin:/usr/bin HOME=/root DEBIAN_FRONTEND=noninteractive \
        sh -ec 'umount --lazy /mnt; cd /; env "$@"; exit' sh "$@"
"""


class RootError(Exception):
    """A command that makes, fills or deletes a root failed. The text has its output."""


def run(*argv: str | Path, **variables: str) -> str:
    """The output of a program that must succeed."""
    name = " ".join(map(str, argv))
    try:
        done = subprocess.run(argv, env={**os.environ, **variables}, stdin=subprocess.DEVNULL, capture_output=True,
                              text=True, errors="surrogateescape", timeout=900)
    except (OSError, subprocess.TimeoutExpired) as error:
        raise RootError(str(error)) from error
    if done.returncode != 0:
        raise RootError(f"{name}: exit status {done.returncode}\n{done.stdout}{done.stderr}")
    return done.stdout


def obstacle() -> str | None:
    """Why this process cannot use a root, or None if it can."""
    if os.geteuid() != 0:
        return "needs root"
    try:
        run(*ISOLATED, "--net", "true")
    except RootError:
        return "needs the privilege to create namespaces"
    return None


def _mirror() -> list[str]:
    """The address from the host's apt configuration, as a list that is empty if debootstrap should choose."""
    return run("apt-get", "indextargets", "--format", "$(REPO_URI)", "Origin: Debian", "Label: Debian").split()[:1]


def _proxy() -> str:
    address = run("apt-config", "dump", "--format", "%v", "Acquire::http::Proxy").strip()
    return address or os.environ.get("http_proxy", "")


def bootstrap(release: str, root: Path) -> str:
    """Makes a root whose apt has the host's mirror and proxy, and starts no services. Returns debootstrap's output."""
    proxy = _proxy()
    output = run(*ISOLATED, "--mount-proc", "debootstrap", "--variant=minbase", release, root, *_mirror(),
                 **({"http_proxy": proxy} if proxy else {}))
    if proxy:
        (root / "etc/apt/apt.conf.d/proxy").write_text(f'Acquire::http::Proxy "{proxy}";\n')
    policy = root / "usr/sbin/policy-rc.d"
    policy.write_text("#!/bin/sh\nexit 101\n")
    policy.chmod(0o755)
    shutil.copy("/etc/hosts", root / "etc/hosts")
    return output


def command(root: Path, argv: Sequence[str], online: bool, variables: Mapping[str, str] | None = None) -> list[str]:
    """The command line that runs argv in the root. Unless it is online, it has only a loopback interface of its own."""
    network, setup = ([], "") if online else (["--net"], "ip link set lo up")
    settings = [f"{name}={value}" for name, value in (variables or {}).items()]
    return [*ISOLATED, *network, "sh", "-ec", setup + ENTER, "sh", str(root.absolute()), *settings, *argv]


def remove(folder: Path) -> None:
    """Deletes a folder of roots, unless someone has mounted something in it."""
    inside = f"{folder.resolve()}/"
    for line in Path("/proc/self/mounts").read_text(errors="surrogateescape").splitlines():
        point = re.sub(r"\\([0-7]{3})", lambda escape: chr(int(escape[1], 8)), line.split(" ")[1])
        if f"{point}/".startswith(inside):
            raise RootError(f"not deleting {folder}, because {point} is a mount point")
    run("rm", "-rf", "--one-file-system", folder)
