"""Installs packages from the npm registry for the tests, once for each build folder."""
import fcntl
import shutil
import subprocess
from collections.abc import Callable
from pathlib import Path

from cluster import SLOW
from page import CACHE


def output_of(*argv: str, **options) -> str:
    done = subprocess.run(argv, stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=500 * SLOW, **options)
    assert done.returncode == 0, f"{' '.join(argv)} failed:\n{done.stdout}{done.stderr}"
    return done.stdout.strip()


def install(folder: Path, *packages: str):
    output_of("npm", "install", "--prefix", str(folder), "--ignore-scripts", "--no-package-lock", "--no-audit",
              *packages)


def cached(name: str, fill: Callable[[Path], None]) -> Path:
    """The node_modules folder that `fill` has installed into a folder of this name, now or in an earlier run."""
    folder = CACHE / name
    CACHE.mkdir(exist_ok=True)
    with open(CACHE / f"{name}.lock", "w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not (folder / "complete").exists():
            shutil.rmtree(folder, ignore_errors=True)
            folder.mkdir()
            fill(folder)
            (folder / "complete").touch()
    return folder / "node_modules"
