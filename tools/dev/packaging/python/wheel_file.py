"""Writes the wheel sqlite-dust, from the Python sources and a stage: a folder with bin/dust, lib/ and licenses/."""
from __future__ import annotations

import base64
import hashlib
import platform
import stat
import zipfile
from pathlib import Path

HERE = Path(__file__).resolve().parent
ROOT = HERE.parents[3]
VERSION = (ROOT / "VERSION").read_text().strip()
NAME = f"sqlite_dust-{VERSION}"
DIST_INFO = f"{NAME}.dist-info"
BINARIES = ["bin/dust", "lib/libdust.so", "lib/libdust-run.so", "lib/libdust-retry.so", "lib/libdust-data.so"]
OPTIONAL = ["lib/libdust-http.so", "lib/libdust-archive.so"]  # a build from source may lack them
MUSL = "musl/libdust.so"  # the only binary of the musllinux wheel

METADATA = f"""\
Metadata-Version: 2.1
Name: sqlite-dust
Version: {VERSION}
Summary: SQLite extension that replicates a database across machines with Raft
License: MIT
Keywords: sqlite,raft,replication,django
Classifier: Framework :: Django
Classifier: Operating System :: POSIX :: Linux
Classifier: Programming Language :: Python :: 3
Classifier: Topic :: Database
Classifier: Typing :: Typed
Requires-Python: >=3.8
Description-Content-Type: text/markdown

{(HERE / "README.md").read_text(encoding="utf-8")}"""

ENTRY_POINTS = "[console_scripts]\ndust = sqlite_dust.__main__:main\n"
WHEEL = "Wheel-Version: 1.0\nGenerator: dust\nRoot-Is-Purelib: false\nTag: {tag}\n"


def binaries(stage: Path) -> list[str]:
    return BINARIES + [name for name in OPTIONAL if (stage / name).exists()]


def local_tag() -> str:
    """For binaries that need the libraries of the machine that built them."""
    return f"py3-none-linux_{platform.machine()}"


def _staged_files(stage: Path, names: list[str]) -> dict[str, Path]:
    files = {f"sqlite_dust/{name}": stage / name for name in names}
    for path in sorted((stage / "licenses").rglob("*")):
        if path.is_file():
            files[f"{DIST_INFO}/{path.relative_to(stage)}"] = path
    return files


def _contents(stage: Path | None, tag: str) -> dict[str, bytes]:
    is_for_musl = "musllinux" in tag
    sources = [*sorted((HERE / "sqlite_dust").rglob("*.py")), HERE / "sqlite_dust" / "py.typed"]
    files = {path.relative_to(HERE).as_posix(): path for path in sources}
    files["sqlite_dust/VERSION"] = ROOT / "VERSION"
    if stage is not None:
        files.update(_staged_files(stage, [MUSL] if is_for_musl else binaries(stage)))
    files[f"{DIST_INFO}/licenses/LICENSE"] = ROOT / "LICENSE"

    contents = {name: path.read_bytes() for name, path in files.items()}
    contents[f"{DIST_INFO}/METADATA"] = METADATA.encode()
    if not is_for_musl:  # there, pip's script would hide or overwrite the static command
        contents[f"{DIST_INFO}/entry_points.txt"] = ENTRY_POINTS.encode()
    contents[f"{DIST_INFO}/WHEEL"] = WHEEL.format(tag=tag).encode()
    return contents


def _record(contents: dict[str, bytes]) -> bytes:
    lines = []
    for name, data in contents.items():
        digest = base64.urlsafe_b64encode(hashlib.sha256(data).digest()).decode().rstrip("=")
        lines.append(f"{name},sha256={digest},{len(data)}\n")
    return "".join([*lines, f"{DIST_INFO}/RECORD,,\n"]).encode()


def write(stage: Path | None, dist: Path, tag: str) -> Path:
    contents = _contents(stage, tag)
    contents[f"{DIST_INFO}/RECORD"] = _record(contents)
    executables = {f"sqlite_dust/{name}" for name in [*BINARIES, *OPTIONAL, MUSL]}
    dist.mkdir(parents=True, exist_ok=True)
    wheel = dist / f"{NAME}-{tag}.whl"
    with zipfile.ZipFile(wheel, "w") as archive:
        for name, data in contents.items():
            entry = zipfile.ZipInfo(name)  # has a fixed date, so the same files give the same wheel
            entry.external_attr = (stat.S_IFREG | (0o755 if name in executables else 0o644)) << 16
            archive.writestr(entry, data, zipfile.ZIP_DEFLATED)
    return wheel


def write_without_binaries(dist: Path) -> Path:
    """For the systems on which dust cannot run. pip takes this wheel only if no other one fits."""
    return write(None, dist, "py3-none-any")
