"""Decides whether this machine explains a skipped test. tools/check counts any other skip as a failure.

Only something that tools/check can neither install nor change is an explanation. The reason that a test gives selects a
row of EXPLANATIONS, and that row's function then looks at the machine itself.
"""
import os
import platform
import re
import shutil
import subprocess
import tempfile
import xml.etree.ElementTree
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path

import fresh_root
from check_results import Result

ROOT = Path(__file__).resolve().parents[2]
SANITIZERS = {"asan": "address", "tsan": "thread"}
BUILD_DOES_NOT_RUN = "programs of this build do not run on this machine"

# cmocka's skip() takes no reason.
UNIT_REASONS = {"most_addresses_are_left": "a sanitizer needs the address space for itself"}


@dataclass(frozen=True)
class Skip:
    test: str
    reason: str


def in_tap(text: str) -> list[Skip]:
    """cmocka 1.1.5 prints "not ok N # SKIP NAME", and later versions begin with "ok"."""
    names = re.findall(r"^(?:not )?ok\b.*# SKIP *(.*)", text, re.M)
    return [Skip(name, UNIT_REASONS.get(name, "")) for name in names]


def in_junit(case: xml.etree.ElementTree.Element) -> list[Skip]:
    """The skips in one `testcase` of pytest's report."""
    return [Skip("", " ".join(skipped.get("message", "").split())) for skipped in case.findall("skipped")]


def _is_refused(*argv: str) -> bool:
    """Whether the command runs and fails. A missing program is no refusal."""
    try:
        return subprocess.run(argv, stdin=subprocess.DEVNULL, capture_output=True).returncode not in (0, 127)
    except FileNotFoundError:
        return False


def _is_not_root() -> bool:
    return os.geteuid() != 0


def _namespaces_refuse(script: str, *kinds: str) -> bool:
    return _is_refused("unshare", *kinds, *(["--map-root-user"] if _is_not_root() else []), "sh", "-ec", script)


def _lacks_commit(commit: str) -> bool:
    return _is_refused("git", "-C", str(ROOT), "cat-file", "-e", commit + "^{commit}")


def _raft_is(version: str) -> bool:
    found = subprocess.run(["pkg-config", "--modversion", "raft"], capture_output=True, text=True).stdout
    return found.startswith(version + ".")


def _is_debian_12() -> bool:
    return platform.freedesktop_os_release().get("VERSION_CODENAME") == "bookworm"


def _sanitizer_fails(build: str) -> bool:
    """Whether even an empty program fails under the sanitizer, as it does with some kernels."""
    with tempfile.TemporaryDirectory() as folder:
        program = os.path.join(folder, "empty")
        compiled = subprocess.run(["gcc", "-fsanitize=" + SANITIZERS[build], "-x", "c", "-", "-o", program],
                                  input=b"int main(void) { return 0; }", capture_output=True)
        runs = (subprocess.run([program], capture_output=True) for _ in range(20))
        return compiled.returncode != 0 or any(run.returncode != 0 for run in runs)


# A pattern for the reason, and whether it is true here. The function gets the build's name and the pattern's groups.
EXPLANATIONS: dict[str, Callable[..., bool]] = {
    r"(?:needs|takes) root$": lambda build: _is_not_root(),
    r"needs the privilege to create namespaces$": lambda build: fresh_root.obstacle() is not None,
    r"^cannot (?:mount|make a mount namespace)":
        lambda build: _is_not_root() or _namespaces_refuse("mount -t tmpfs none /tmp", "--mount"),
    r"^no loop device": lambda build: (_is_not_root() or _is_refused("/sbin/losetup", "--find")
                                       or _namespaces_refuse("mount -t tmpfs none /tmp", "--mount")),
    r"^no network namespace|network namespaces are not available$":
        lambda build: _namespaces_refuse("ip link set lo up; ip addr add fd77::1/128 dev lo", "--net"),
    r"^no namespaces":
        lambda build: _namespaces_refuse("ip link set lo up; mount --bind /dev/null /etc/hosts", "--net", "--mount"),
    r"^cannot make network namespaces with a bridge":
        lambda build: _is_not_root() or _namespaces_refuse("ip link add type bridge", "--net"),
    r"^the number of pread64 is not known": lambda build: platform.machine() != "x86_64",
    r"^needs an x86-64 processor": lambda build: platform.machine() != "x86_64",
    r"^needs /dev/net/tun$": lambda build: not os.path.exists("/dev/net/tun"),
    r"^this kernel does not run 32-bit programs": lambda build: True,  # the test has just tried one
    r"^the numbers of the system's calls": lambda build: platform.machine() not in ("x86_64", "aarch64"),

    r"history does not reach back to version \S+ \((\w+)\)": lambda build, commit: _lacks_commit(commit),
    r"^this copy lacks commit (\w+)": lambda build, commit: _lacks_commit(commit),
    r"^this copy has no git history": lambda build: _lacks_commit("HEAD"),

    r"^micromamba is needed": lambda build: not shutil.which("micromamba"),
    r"\(tools/dev/fetch-(?:s3-tools|conda)\)$":
        lambda build: not any(map(shutil.which, ["micromamba", "mamba", "conda"])),
    # Debian and conda-forge have no such Python, and the test has just searched the machine for one.
    r"^this machine has no Python without enable_load_extension": lambda build: True,

    r"^every other test uses cowsql's raft": lambda build: _raft_is("0.22"),
    r"^cannot fetch cowsql's raft|tools/dev/fetch-cowsql failed": lambda build: not _is_debian_12(),

    r"^a sanitizer needs|cannot be loaded beside a sanitizer$": lambda build: build in SANITIZERS,
    r"^ThreadSanitizer allows no": lambda build: SANITIZERS.get(build) == "thread",
    BUILD_DOES_NOT_RUN: lambda build: build in SANITIZERS and _sanitizer_fails(build),
}


def is_explained(build: str, reason: str) -> bool:
    return any(is_true(build, *match.groups())
               for pattern, is_true in EXPLANATIONS.items() if (match := re.search(pattern, reason)))


def judge(result: Result, skips: list[Skip]) -> None:
    """Adds each skip to the result, as a failure if it is not explained."""
    for skip in skips:
        part = f"{skip.test}: " if skip.test else ""
        if is_explained(result.build, skip.reason):
            result.skips.append(part + skip.reason)
        else:
            reason = skip.reason or "it gives no reason"
            result.failures.append(f"{part}skipped, although this machine should run it: {reason}")
