"""The builds of the last two releases, made from this repository's history, for tests of upgrades.

Each is built once, in build/old-release/VERSION/. For the data that any release has stored, see stored.py.
"""
import contextlib
import fcntl
import os
import shutil
import subprocess

import pytest

from cluster import ROOT, SLOW

LAST = "0.8.0"

# The commit of each release, and what the tests need of it. Only the test that its members are refused needs the one
# before the last.
RELEASES = {
    "0.7.0": ("d7de0583", ["libdust.so"]),
    LAST: ("b6219485", ["libdust.so", "libdust-archive.so", "libdust-data.so", "libdust-retry.so", "libdust-run.so",
                        "dust"]),
}


def _run(*argv: str, stdin: bytes = b"") -> subprocess.CompletedProcess[bytes]:
    return subprocess.run(argv, input=stdin, capture_output=True, timeout=1200 * SLOW)


def _build(version: str, folder: str) -> None:
    commit, targets = RELEASES[version]
    if shutil.which("git") is None or _run("git", "-C", ROOT, "cat-file", "-e", commit + "^{commit}").returncode != 0:
        pytest.skip(f"the repository's history does not reach back to version {version} ({commit})")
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


if __name__ == "__main__":
    with contextlib.suppress(pytest.skip.Exception):  # its tests say why
        built(LAST, "dust")
