"""Installs the driver better-sqlite3 for the `node` on PATH, once for each build folder."""
import fcntl
import os
import shutil
import subprocess
from pathlib import Path

from cluster import PYTHON
from page import CACHE

VERSION = "12.11.1"
VERSION_FOR_NODE_18 = "11.10.0"


def output_of(*argv: str, **options) -> str:
    done = subprocess.run(argv, stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=500, **options)
    assert done.returncode == 0, f"{' '.join(argv)} failed:\n{done.stdout}{done.stderr}"
    return done.stdout.strip()


def compile_into(folder: Path, version: str):
    """Only the npm registry is used: neither a prebuilt binary nor Node's headers are downloaded."""
    output_of("npm", "install", "--prefix", str(folder), "--ignore-scripts", "--no-package-lock", "--no-audit",
              f"better-sqlite3@{version}")
    prefix = Path(output_of("node", "-p", "process.execPath")).parents[1]  # has the headers, in include/node
    env = dict(os.environ, npm_config_nodedir=str(prefix), NODE_GYP_FORCE_PYTHON=PYTHON,
               CFLAGS="-O0", CXXFLAGS="-O0")  # -O3 takes minutes
    output_of("npm", "run", "build-release", cwd=folder / "node_modules" / "better-sqlite3", env=env)


def node_modules() -> Path:
    major = int(output_of("node", "-p", "parseInt(process.versions.node)"))
    version = VERSION if major >= 20 else VERSION_FOR_NODE_18
    folder = CACHE / f"better-sqlite3-{version}-node-{major}"
    CACHE.mkdir(exist_ok=True)
    with open(CACHE / "lock", "w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not (folder / "complete").exists():
            shutil.rmtree(folder, ignore_errors=True)
            folder.mkdir()
            compile_into(folder, version)
            (folder / "complete").touch()
    return folder / "node_modules"
