"""The build of version 0.1.0, made from this repository's history, for tests of upgrades.

DUST_OLD_BUILD names an existing build directory of that version. Otherwise it is built once, in build/old-release/.
"""
import fcntl
import os
import shutil
import subprocess

import pytest

from cluster import ROOT, SLOW

COMMIT = "e7ab658"
VERSION = "0.1.0"


def _run(*argv: str, stdin: bytes = b"") -> subprocess.CompletedProcess[bytes]:
    return subprocess.run(argv, input=stdin, capture_output=True, timeout=1200 * SLOW)


def _build(folder: str) -> None:
    if shutil.which("git") is None or _run("git", "-C", ROOT, "cat-file", "-e", COMMIT + "^{commit}").returncode != 0:
        pytest.skip(f"the repository's history does not reach back to version {VERSION} ({COMMIT})")
    if not _run("pkg-config", "--modversion", "raft").stdout.startswith(b"0.15."):
        pytest.skip(f"version {VERSION} needs libraft 0.15")
    shutil.rmtree(folder, ignore_errors=True)
    os.makedirs(folder)
    build = os.path.join(folder, "build")
    source = _run("git", "-C", ROOT, "archive", COMMIT).stdout
    for argv in (("tar", "-x", "-C", folder),
                 ("meson", "setup", build, folder, "-Doptimization=1", "-Db_lto=false", "-Dwerror=false"),
                 ("ninja", "-C", build, "libdust.so")):
        done = _run(*argv, stdin=source if argv[0] == "tar" else b"")
        assert done.returncode == 0, (argv, done.stdout[-2000:], done.stderr[-2000:])


def library() -> str:
    """The path of that version's libdust.so. Skips the test if it cannot be built here."""
    if os.environ.get("DUST_OLD_BUILD"):
        return os.path.join(os.path.abspath(os.environ["DUST_OLD_BUILD"]), "libdust.so")
    folder = os.path.join(ROOT, "build", "old-release")
    path = os.path.join(folder, "build", "libdust.so")
    os.makedirs(os.path.dirname(folder), exist_ok=True)
    with open(folder + ".lock", "w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not os.path.exists(path):
            _build(folder)
    return path
