"""The files that are mapped raise no SIGBUS on a full ext4, where a page of the kernel's cache has several blocks."""
import contextlib
import os
import subprocess

import pytest

from archived import Daemon
from cluster import ROOT, wait_until
from ext4_disk import ext4_disk
from feeds import SCHEMA, Copy, Follower, Node


@pytest.fixture
def disk(box):
    with ext4_disk(box.dir, box.shut) as path:
        yield path


@contextlib.contextmanager
def filled(disk, free_bytes=0):
    with open(os.path.join(disk, "filler"), "wb") as filler:
        size = 0
        for step in 1 << 20, 1 << 10:
            with pytest.raises(OSError, match="No space"):
                while True:
                    os.posix_fallocate(filler.fileno(), size, step)
                    size += step
        filler.truncate(size - free_bytes)
        os.fsync(filler.fileno())
    yield
    os.remove(filler.name)


def test_the_feed_waits_for_room_for_its_wal_index(box, disk):
    """There is room for the eight bytes with which SQLite extends that file, but not for all of it."""
    a = Node(box, "a", folder=disk)
    index = a.script(SCHEMA)
    a.kill()
    os.remove(os.path.join(a.data_dir, "changes-shm"))
    a.start(has_feed=False).sql("SELECT dust_checkpoint()")
    with filled(disk, 16 << 10):
        feed = Daemon(box, "serve", a.path, "--changes")
        wait_until("the feed notices", lambda: feed.p.poll() is not None or "cannot go on" in "".join(feed.stderr))
        assert feed.p.poll() is None
    feed.says("the change feed goes on")
    assert Copy().apply(Follower(box, a.path, "--after", 0).await_index(index)).content() == a.content()


def test_the_page_store_can_use_all_that_it_has_kept_or_got_back(box, disk):
    program, pages = box.path("regrown_region"), os.path.join(disk, "pages")
    subprocess.run(["cc", "-D_GNU_SOURCE", "-I.", "tests/changes/regrown_region.c", "vfs/util/region.c",
                    "vfs/util/err.c", "-o", program], cwd=ROOT, check=True)
    for chunks in "3", "5", "21":
        with subprocess.Popen([program, pages, chunks], stdin=subprocess.PIPE, stdout=subprocess.PIPE) as p:
            assert p.stdout.readline() == b"ready\n"
            with filled(disk):
                p.communicate()
        assert p.returncode == 0, chunks
        os.remove(pages)
