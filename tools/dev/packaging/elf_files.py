"""Finds out what the staged binaries need, without running them: they may be for another processor."""
from __future__ import annotations

import re
from collections.abc import Iterable
from pathlib import Path

MACHINES = {3: "i686", 21: "ppc64le", 22: "s390x", 40: "armv7l", 62: "x86_64", 183: "aarch64", 243: "riscv64"}


def architecture(path: Path) -> str:
    """The processor that the file is for, as `uname -m` names it."""
    with path.open("rb") as file:
        header = file.read(20)
    if len(header) < 20 or not header.startswith(b"\x7fELF"):
        raise ValueError(f"{path} is not an ELF file. Make the stage with tools/dev/packaging/build-standalone")
    machine = int.from_bytes(header[18:], "little" if header[5] == 1 else "big")
    if machine not in MACHINES:
        raise ValueError(f"{path} is for an unknown processor. Add ELF machine {machine} to {__file__}")
    return MACHINES[machine]


def glibc_minor(paths: Iterable[Path]) -> int:
    """The N of the newest glibc 2.N whose symbols the files use."""
    return max(int(minor) for path in paths for minor in re.findall(rb"\0GLIBC_2\.(\d+)", path.read_bytes()))
