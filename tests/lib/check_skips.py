"""Decides whether this machine explains a skipped test. tools/check counts any other skip as a failure.

Only something that tools/check can neither install nor change is an explanation. The reason that a test gives selects a
row of EXPLANATIONS, and that row's function then looks at the machine itself.
"""
import os
import platform
import re
import shutil
import subprocess
from collections.abc import Callable

from check_tiers import ROOT


def _is_refused(*argv: str) -> bool:
    """Whether the command runs and fails. A missing program is no refusal."""
    try:
        return subprocess.run(argv, stdin=subprocess.DEVNULL, capture_output=True).returncode not in (0, 127)
    except FileNotFoundError:
        return False


def _lacks_privileges(build: str) -> bool:
    """Whether this is another user than root, or root in a container that may not make mounts and networks."""
    script = "mount -t tmpfs none /tmp; ip link set lo up; ip addr add fd77::1/128 dev lo; ip link add type bridge"
    return os.geteuid() != 0 or _is_refused("unshare", "--mount", "--net", "sh", "-ec", script)


def _lacks_commit(commit: str) -> bool:
    return _is_refused("git", "-C", str(ROOT), "cat-file", "-e", commit + "^{commit}")


# A pattern for the reason, and whether it is true here. The function gets the build's name and the pattern's groups.
EXPLANATIONS: dict[str, Callable[..., bool]] = {
    r"(?:needs|takes) root$": lambda build: os.geteuid() != 0,
    r"^cannot (?:mount|make)|^no (?:network )?namespace|namespaces(?: are not available)?$": _lacks_privileges,
    r"^no loop device": lambda build: _lacks_privileges(build) or _is_refused("/sbin/losetup", "--find"),
    r"^the number of pread64 is not known|^needs an x86-64 processor": lambda build: platform.machine() != "x86_64",
    r"^needs /dev/net/tun$": lambda build: not os.path.exists("/dev/net/tun"),
    r"^this kernel does not run 32-bit programs": lambda build: True,  # the test has just tried one
    r"^the numbers of the system's calls": lambda build: platform.machine() not in ("x86_64", "aarch64"),

    r"(?:history does not reach back to version \S+ \(|^this copy lacks commit )(\w+)":
        lambda build, commit: _lacks_commit(commit),
    r"^this copy has no git history": lambda build: _lacks_commit("HEAD"),

    r"^micromamba is needed|\(tools/dev/fetch-(?:s3-tools|conda)\)$": lambda build: not shutil.which("micromamba"),
    # Debian and conda-forge have no such Python, and the test has just searched the machine for one.
    r"^this machine has no Python without enable_load_extension": lambda build: True,

    r"^every other test uses cowsql's raft": lambda build: not _is_refused("pkg-config", "raft >= 0.22"),
    r"^cannot fetch cowsql's raft|tools/dev/fetch-cowsql failed":
        lambda build: platform.freedesktop_os_release().get("VERSION_CODENAME") != "bookworm",

    r"^a sanitizer needs|cannot be loaded beside a sanitizer$|^most_addresses_are_left$":  # cmocka gives only a name
        lambda build: build in ("asan", "tsan"),
    r"^ThreadSanitizer allows no": lambda build: bool(build == "tsan"),
}


def is_explained(build: str, reason: str) -> bool:
    return any(is_true(build, *match.groups())
               for pattern, is_true in EXPLANATIONS.items() if (match := re.search(pattern, reason)))
