"""Installs the driver better-sqlite3 for the `node` on PATH, once for each build folder."""
import os
from pathlib import Path

from cluster import PYTHON
from npm import cached, install, output_of

VERSION = "12.11.1"
VERSION_FOR_NODE_18 = "11.10.0"


def compile_into(folder: Path, version: str):
    """Only the npm registry is used: neither a prebuilt binary nor Node's headers are downloaded."""
    install(folder, f"better-sqlite3@{version}")
    prefix = Path(output_of("node", "-p", "process.execPath")).parents[1]  # has the headers, in include/node
    env = dict(os.environ, npm_config_nodedir=str(prefix), NODE_GYP_FORCE_PYTHON=PYTHON,
               CFLAGS="-O0", CXXFLAGS="-O0")  # -O3 takes minutes
    output_of("npm", "run", "build-release", cwd=folder / "node_modules" / "better-sqlite3", env=env)


def node_modules() -> Path:
    major = int(output_of("node", "-p", "parseInt(process.versions.node)"))
    version = VERSION if major >= 20 else VERSION_FOR_NODE_18
    return cached(f"better-sqlite3-{version}-node-{major}", lambda folder: compile_into(folder, version))
