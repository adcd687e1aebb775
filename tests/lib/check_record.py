"""What tools/check keeps in build/ about itself: the lock of a running check, and what failed in the last one."""
import fcntl
import json
import os
import xml.etree.ElementTree
from dataclasses import asdict, dataclass, field
from pathlib import Path


class Busy(Exception):
    """Another check runs in this tree; the text says which."""


def lock(root: str) -> None:
    """Keeps other checks out of this tree until this process ends. They would delete each other's files."""
    os.makedirs(Path(root, "build"), exist_ok=True)
    fd = os.open(Path(root, "build", "check.lock"), os.O_RDWR | os.O_CREAT, 0o666)
    try:
        fcntl.flock(fd, fcntl.LOCK_EX | fcntl.LOCK_NB)
    except BlockingIOError:
        holder = os.read(fd, 32).decode()
        os.close(fd)
        raise Busy(f"another check is running in this tree, as process {holder}. "
                   "Wait for it, or use another clone") from None
    os.ftruncate(fd, 0)
    os.write(fd, b"%d" % os.getpid())


@dataclass
class Record:
    args: list[str]  # of the check that first had these failures
    is_partial: bool = False  # something failed that is not a run, such as a build; or the check did not end
    lint: bool = False
    debian13: bool = False
    runs: dict[str, list[str]] = field(default_factory=dict)  # by "BUILD SUITE NAME": its tests, or none for all

    def save(self, root: str) -> None:
        Path(root, "build", "check-failed.json").write_text(json.dumps(asdict(self)))


def load(root: str) -> Record | None:
    try:
        return Record(**json.loads(Path(root, "build", "check-failed.json").read_text()))
    except (OSError, ValueError, TypeError):
        return None


def failed_tests(report: str, file: str) -> list[str]:
    """The node ids of the tests that failed in pytest's report on this file. None if they cannot all be named."""
    try:
        cases = list(xml.etree.ElementTree.parse(report).iter("testcase"))
    except (OSError, xml.etree.ElementTree.ParseError):
        return []
    failed = [case for case in cases if case.find("failure") is not None or case.find("error") is not None]
    if not all(case.get("classname", "").endswith(Path(file).stem) for case in failed):
        return []
    return sorted({f"{file}::{case.get('name')}" for case in failed})
