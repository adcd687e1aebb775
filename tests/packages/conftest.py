"""The packages, as a user gets them: made by tools/package in a clean clone, which is then deleted."""
import functools
import os
import shutil
import subprocess
from pathlib import Path

import pytest

from cluster import SLOW
from native_support import MACHINE, ROOT, VERSION


def clean_copy(destination):
    """Copies what a clone would have if the working tree were committed."""
    listed = subprocess.run(["git", "ls-files", "-z", "--cached", "--others", "--exclude-standard"], cwd=ROOT,
                            capture_output=True, text=True)
    if listed.returncode != 0:  # an exported tree
        shutil.copytree(ROOT, destination, ignore=lambda folder, names: [
            name for name in names if Path(folder) == ROOT and (name.startswith("build") or name == "dist")])
        return
    for name in filter(None, listed.stdout.split("\0")):
        if (ROOT / name).exists():
            (destination / name).parent.mkdir(parents=True, exist_ok=True)
            shutil.copy2(ROOT / name, destination / name, follow_symlinks=False)


@pytest.fixture(scope="session")
def package(tmp_path_factory):
    """A function that runs tools/package once for the same arguments, and returns the folder of all results.
    DUST_DIST names an existing folder, which saves the builds."""
    if os.environ.get("DUST_DIST"):
        return lambda *arguments: Path(os.environ["DUST_DIST"]).resolve()
    folder = tmp_path_factory.mktemp("packages")
    (folder / "dist").mkdir()

    @functools.cache
    def attempt_once(*arguments):
        checkout = folder / "checkout"
        clean_copy(checkout)
        (checkout / "dist").symlink_to(folder / "dist")
        try:
            return subprocess.run(["./tools/package", *arguments], cwd=checkout, stdin=subprocess.DEVNULL,
                                  stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, timeout=3000 * SLOW)
        finally:
            shutil.rmtree(checkout)

    def make(*arguments):
        made = attempt_once(*arguments)
        assert made.returncode == 0, made.stdout
        return folder / "dist"

    return make


@pytest.fixture(scope="session")
def dist(package):
    """The folder with the debs, the tarballs, the wheels and the npm package."""
    return package("all")


@pytest.fixture(scope="session")
def static_command(package):
    """A function that returns the static command of an architecture. Its notices and its kit are beside it."""
    def find(arch=MACHINE):
        path = package("static", arch) / f"dust-{VERSION}-static-{arch}"
        assert path.is_file(), f"{path} is missing: run ./tools/package static {arch}"
        return path

    return find


@pytest.fixture(scope="session")
def tarball(dist):
    path, = dist.glob(f"dust-{VERSION}-linux-{MACHINE}.tar.gz")
    return path


@pytest.fixture
def unpacked(tarball, tmp_path):
    """The folder that the tarball unpacks into."""
    subprocess.run(["tar", "-xf", tarball, "-C", tmp_path], check=True)
    return tmp_path / tarball.name.removesuffix(".tar.gz")
