"""The build backend (PEP 517) that pip calls to install sqlite-dust from source."""
from __future__ import annotations

import io
import os
import platform
import subprocess
import sys
import tarfile
import tempfile
from pathlib import Path

import wheel_file
from wheel_file import ROOT

# What the build reads, relative to the top of the repository.
SOURCES = ["LICENSE", "VERSION", "meson.build", "meson_options.txt", "pyproject.toml", "ext", "raft", "vfs", "tools"]
# On other processors, a build that fails leaves a package without binaries, which says so when it is used.
KNOWN_TO_BUILD = ("x86_64", "aarch64")


def prepare_metadata_for_build_wheel(metadata_directory: str, config_settings: object = None) -> str:
    folder = Path(metadata_directory) / wheel_file.DIST_INFO
    folder.mkdir(parents=True, exist_ok=True)
    (folder / "METADATA").write_bytes(wheel_file.METADATA.encode())
    (folder / "entry_points.txt").write_text(wheel_file.ENTRY_POINTS)
    return folder.name


def _is_linux_with_glibc() -> bool:
    return sys.platform.startswith("linux") and platform.libc_ver()[0] == "glibc"


def build_wheel(wheel_directory: str, config_settings: object = None, metadata_directory: object = None) -> str:
    if not _is_linux_with_glibc():
        return wheel_file.write_without_binaries(Path(wheel_directory)).name
    # pip sets these variables to hide the installed Python packages, and meson is one of those.
    env = {name: value for name, value in os.environ.items() if name not in ("PYTHONPATH", "PYTHONNOUSERSITE")}
    with tempfile.TemporaryDirectory(prefix="sqlite-dust-") as temporary:
        build, stage = Path(temporary) / "build", Path(temporary) / "stage"
        script = ROOT / "tools/dev/packaging" / "build-with-system-libraries"
        status = subprocess.run(["sh", str(script), str(build), str(stage)], env=env).returncode
        if status != 0 and platform.machine() not in KNOWN_TO_BUILD:
            return wheel_file.write_without_binaries(Path(wheel_directory)).name
        if status != 0:
            sys.exit(status)  # the script has said why, and a traceback would only bury that
        return wheel_file.write(stage, Path(wheel_directory), wheel_file.local_tag()).name


def build_sdist(sdist_directory: str, config_settings: object = None) -> str:
    def without_caches(entry: tarfile.TarInfo) -> tarfile.TarInfo | None:
        return None if entry.name.endswith("__pycache__") else entry

    name = f"{wheel_file.NAME}.tar.gz"
    os.makedirs(sdist_directory, exist_ok=True)
    with tarfile.open(Path(sdist_directory) / name, "w:gz") as archive:
        for source in SOURCES:
            archive.add(ROOT / source, f"{wheel_file.NAME}/{source}", filter=without_caches)
        metadata = wheel_file.METADATA.encode()
        entry = tarfile.TarInfo(f"{wheel_file.NAME}/PKG-INFO")
        entry.size = len(metadata)
        archive.addfile(entry, io.BytesIO(metadata))
    return name
