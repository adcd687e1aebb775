"""An ext4 file system that one test has to itself."""
import contextlib
import os
import subprocess
from collections.abc import Callable, Iterator

import pytest


@contextlib.contextmanager
def ext4_disk(folder: str, stop_users: Callable[[], None]) -> Iterator[str]:
    """Mounts it on `disk` in the folder, and yields that path. Its blocks have 1 KB."""
    image, path = os.path.join(folder, "image"), os.path.join(folder, "disk")
    os.mkdir(path)
    subprocess.run(["/sbin/mkfs.ext4", "-q", "-b", "1024", "-m", "0", image, "100M"], check=True, capture_output=True)
    mount = subprocess.run(["mount", "-o", "loop", image, path], capture_output=True, text=True)
    if mount.returncode != 0:
        pytest.skip("no loop device: " + mount.stderr.strip())
    try:
        yield path
    finally:
        stop_users()
        subprocess.run(["umount", "-l", path], check=True)
