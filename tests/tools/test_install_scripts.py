"""tools/install and tools/package, in a tree whose builds take no time. The suite "packages" builds dust itself."""
import os
import platform
import shutil
import subprocess

import pytest

from cluster import SLOW
from manual import ROOT

MACHINE = platform.machine()
OTHER = "x86_64" if MACHINE == "aarch64" else "aarch64"

# Each writes one file, whose text is what dist/ had at that time.
BUILDERS = {
    "static/build": 'out=$1/static-$2',
    "build-standalone": 'mkdir "$1"; exit',
    "musl/build": 'echo "musl for ${1##*/}" >&2; exit',
    **{f"{kind}/build": f'out=$2/{kind}-${{1##*/stage-}}' for kind in ("deb", "tarball", "python")},
    "node/build": 'out=${!#}/node-for-$(($# - 1))',
}


@pytest.fixture
def tree(tmp_path):
    (tmp_path / "tools/dev").mkdir(parents=True)
    for name in ("tools/install", "tools/package", "tools/dev/lib.sh", "VERSION", "meson_options.txt"):
        shutil.copy(ROOT / name, tmp_path / name)
    for name, line in BUILDERS.items():
        script = tmp_path / "tools/dev/packaging" / name
        script.parent.mkdir(parents=True, exist_ok=True)
        script.write_text(f'#!/bin/bash\n{line}\nls dist >"$out" 2>/dev/null || true\n')
        script.chmod(0o755)
    return tmp_path


def attempt(tree, *argv, **variables):
    return subprocess.run(argv, cwd=tree, env={**os.environ, **variables}, capture_output=True, text=True,
                          timeout=120 * SLOW)


def packages(machine):
    return [f"{kind}-{machine}" for kind in ("deb", "tarball", "python")]


@pytest.mark.parametrize("arguments, made", [
    ("static", [f"static-{MACHINE}"]), (f"static {OTHER}", [f"static-{OTHER}"]),
    ("static all", [f"static-{MACHINE}", f"static-{OTHER}"]), ("", [*packages(MACHINE), "node-for-1"]),
    ("all", [*packages(MACHINE), *packages(OTHER), "node-for-2"])], ids=["static", "other", "both", "plain", "all"])
def test_each_package_is_in_dist_before_the_next_is_built(tree, arguments, made):
    done = attempt(tree, "tools/package", *arguments.split())
    assert (done.returncode, done.stdout.split()) == (0, [f"dist/{name}" for name in made]), done
    for count, name in enumerate(made):
        assert set((tree / "dist" / name).read_text().split()) - {"SHA256SUMS"} == set(made[:count])
    checked = attempt(tree / "dist", "sha256sum", "--check", "SHA256SUMS", LC_ALL="C")
    assert sorted(checked.stdout.splitlines()) == sorted(f"{name}: OK" for name in made)


@pytest.mark.skipif(MACHINE != "x86_64", reason="needs an x86-64 processor")
@pytest.mark.parametrize("arguments, has_musl", [("musl", True), ("all", True), ("x86_64", False)])
def test_the_extension_for_musl_joins_the_packages_for_x86_64(tree, arguments, has_musl):
    done = attempt(tree, "tools/package", arguments)
    assert (done.returncode, done.stderr) == (0, "musl for stage-x86_64\n" * has_musl)
    assert "dist/python-x86_64" in done.stdout


@pytest.mark.parametrize("line", ["package arm64", "package static mips", "package x86_64 static", "package --help",
                                  "package ", "package static musl", "install --help"])
def test_wrong_arguments_get_the_usage(tree, line):
    done = attempt(tree, *f"tools/{line}".split(" "))
    assert done.returncode == 1 and done.stderr.startswith("usage: ") and f"tools/{line.split()[0]} " in done.stderr


def test_install_follows_prefix_and_stops_if_the_build_fails(tree):
    (tree / "meson.build").write_text("project('dust', 'c')\nexecutable('dust', 'main.c', install: true)\n")
    for status, prefix in enumerate(["first", "with a space"]):
        (tree / "main.c").write_text(f"int main(void) {{ return {status}; }}\n")
        done = attempt(tree, "tools/install", PREFIX=prefix)
        assert done.returncode == 0 and f"as {tree / prefix}/bin/dust." in done.stdout, done
        assert "first in PATH" in done.stdout and "LD_LIBRARY_PATH" in done.stdout
        assert attempt(tree, tree / prefix / "bin/dust").returncode == status

    (tree / "main.c").write_text("not C\n")
    done = attempt(tree, "tools/install", PREFIX="broken")
    assert done.returncode == 1 and "build-install/build.log" in done.stderr and not (tree / "broken").exists()
