"""The packages, as a user gets them: made by tools/package in a clean clone, which is then deleted."""
import os
import shutil
import subprocess
from pathlib import Path

import pytest

from native_support import ROOT, VERSION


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
def dist(tmp_path_factory):
    """The folder of packages. DUST_DIST names an existing one, which saves the build."""
    if os.environ.get("DUST_DIST"):
        return Path(os.environ["DUST_DIST"]).resolve()
    folder = tmp_path_factory.mktemp("packages")
    checkout = folder / "checkout"
    clean_copy(checkout)
    made = subprocess.run(["./tools/package"], cwd=checkout, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE,
                          stderr=subprocess.STDOUT, text=True, timeout=1500)
    assert made.returncode == 0, made.stdout
    shutil.move(checkout / "dist", folder / "dist")
    shutil.rmtree(checkout)
    return folder / "dist"


@pytest.fixture(scope="session")
def tarball(dist):
    path, = dist.glob(f"dust-{VERSION}-linux-*.tar.gz")
    return path


@pytest.fixture
def unpacked(tarball, tmp_path):
    """The folder that the tarball unpacks into."""
    subprocess.run(["tar", "-xf", tarball, "-C", tmp_path], check=True)
    return tmp_path / tarball.name.removesuffix(".tar.gz")
