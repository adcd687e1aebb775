"""The builds of earlier releases, made from this repository's history, for tests of upgrades.

Each is built once, in build/old-release/VERSION/. DUST_OLD_BUILD names an existing build directory of version 0.1.0.
"""
import contextlib
import fcntl
import os
import shutil
import subprocess

import pytest

from cluster import ROOT, SLOW

VERSION = "0.1.0"

# The commit of each release, and what the tests need of it.
RELEASES = {
    "0.1.0": ("e7ab658", ["libdust.so"]),
    "0.2.0": ("ad6900b", ["libdust.so", "libdust-archive.so", "dust"]),
    "0.3.0": ("8f740c68", ["libdust.so", "libdust-archive.so", "libdust-run.so", "libdust-retry.so", "dust"]),
    "0.4.0": ("8a8a5104", ["libdust.so"]),
    "0.5.0": ("7beb007d", ["libdust.so", "libdust-run.so", "dust"]),
    "0.6.0": ("4128d238", ["libdust.so", "libdust-data.so", "libdust-retry.so", "dust"]),
    "0.7.0": ("d7de0583", ["libdust.so", "libdust-data.so", "libdust-retry.so", "dust"]),
    "0.8.0": ("b6219485", ["libdust.so", "libdust-data.so", "libdust-retry.so", "dust"]),
}


def _run(*argv: str, stdin: bytes = b"") -> subprocess.CompletedProcess[bytes]:
    return subprocess.run(argv, input=stdin, capture_output=True, timeout=1200 * SLOW)


def _build(version: str, folder: str) -> None:
    commit, targets = RELEASES[version]
    if shutil.which("git") is None or _run("git", "-C", ROOT, "cat-file", "-e", commit + "^{commit}").returncode != 0:
        pytest.skip(f"the repository's history does not reach back to version {version} ({commit})")
    if version == "0.1.0" and not _run("pkg-config", "--modversion", "raft").stdout.startswith(b"0.15."):
        pytest.skip(f"version {version} needs libraft 0.15")
    shutil.rmtree(folder, ignore_errors=True)
    os.makedirs(folder)
    build = os.path.join(folder, "build")
    source = _run("git", "-C", ROOT, "archive", commit).stdout
    for argv in (("tar", "-x", "-C", folder),
                 ("meson", "setup", build, folder, "-Doptimization=0", "-Ddebug=false", "-Db_lto=false",
                  "-Dwerror=false"),
                 ("ninja", "-C", build, *targets)):
        done = _run(*argv, stdin=source if argv[0] == "tar" else b"")
        assert done.returncode == 0, (argv, done.stdout[-2000:], done.stderr[-2000:])


def built(version: str, name: str) -> str:
    """The path of a file in that version's build. Skips the test if it cannot be built here."""
    folder = os.path.join(ROOT, "build", "old-release", version)
    os.makedirs(os.path.dirname(folder), exist_ok=True)
    with open(folder + ".lock", "w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not all(os.path.exists(os.path.join(folder, "build", target)) for target in RELEASES[version][1]):
            _build(version, folder)
    return os.path.join(folder, "build", name)


def library() -> str:
    """The path of version 0.1.0's libdust.so."""
    if os.environ.get("DUST_OLD_BUILD"):
        return os.path.join(os.path.abspath(os.environ["DUST_OLD_BUILD"]), "libdust.so")
    return built(VERSION, "libdust.so")


if __name__ == "__main__":
    for release, (_, files) in RELEASES.items():
        with contextlib.suppress(pytest.skip.Exception):  # its tests say why
            built(release, files[0])
