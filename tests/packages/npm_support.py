"""A Node.js project for the tests of the npm package."""
import shutil
from pathlib import Path

import pytest

from language_support import run


def npm_install(folder, package, *flags, env=None):
    folder.mkdir()
    (folder / "package.json").write_text('{"private": true}\n')
    run("npm", "install", "--no-audit", "--no-fund", *flags, package, cwd=folder, env=env, timeout=1500)
    shutil.copy(Path(__file__).with_name("member.js"), folder)
    return folder


def node_on(system, folder):
    """An environment in which Node.js seems to run on another system. npm is spared, but its scripts are not."""
    if system == "Alpine":  # any library will do, under the name of musl's dynamic linker
        linker = folder / "ld-musl-x86_64.so.1"
        if not linker.exists():
            run("cc", "-shared", "-o", linker, "-x", "c", "/dev/null")
        return {"LD_PRELOAD": str(linker)}
    name, value = {"macOS": ("platform", "darwin"), "Windows": ("platform", "win32"),
                   "riscv64": ("arch", "riscv64")}[system]
    script = folder / f"node-on-{system}.js"
    script.write_text("if (!/\\/npm(-cli\\.js)?$/.test(process.argv[1]))\n"
                      f"  Object.defineProperty(process, '{name}', {{ value: '{value}' }});\n")
    return {"NODE_OPTIONS": f'--require "{script}"'}


def add_better_sqlite3(project):
    import better_sqlite3  # language_support has put it on the path
    (project / "node_modules" / "better-sqlite3").symlink_to(better_sqlite3.node_modules() / "better-sqlite3")


needs_npm = pytest.mark.skipif(not shutil.which("npm"), reason="npm is not installed")
each_driver = pytest.mark.parametrize("driver", ["better-sqlite3", "node:sqlite"])
