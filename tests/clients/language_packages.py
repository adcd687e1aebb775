"""The Python and npm packages, laid out around the build under test. tests/packages installs the real ones."""
import os
import shutil
from pathlib import Path

from cluster import LIB, PYTHON
from manual import ROOT

SOURCES = ROOT / "tools/dev/packaging"


class Packages:
    def __init__(self, folder: Path):
        python, self.npm = folder / "sqlite_dust", folder / "sqlite-dust"
        shutil.copytree(SOURCES / "python" / "sqlite_dust", python)
        shutil.copy(ROOT / "VERSION", python)
        shutil.copytree(SOURCES / "node", self.npm)
        for package in python, self.npm:
            (package / "lib").symlink_to(Path(LIB).parent)
        (self.npm / "builds.json").write_text('{"x64": {"folder": "."}, "arm64": {"folder": "."}}')

        (folder / "python3").symlink_to(PYTHON)  # the one that has Debian's Django and SQLAlchemy
        self.environment = {"PYTHONPATH": str(folder), "PATH": f"{folder}:{os.environ['PATH']}"}
