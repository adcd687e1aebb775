"""A program that reads a database's file while it changes gets one whole version."""
import contextlib
import os
import sqlite3
import subprocess
from pathlib import Path

import pytest

import tool
from cluster import PYTHON, scaled, wait_until
from machines import Machine
from test_opens import RESTIC, build, repository  # noqa: F401

# Each commit changes the first row and the last, and now and then the size.
WRITER = """
import sqlite3, sys, time
db = sqlite3.connect("data/app.db", timeout=30, isolation_level=None)
db.executescript(f'''PRAGMA journal_mode = WAL; CREATE TABLE first AS SELECT 0 AS n;
    CREATE TABLE filler AS SELECT zeroblob({sys.argv[1]}) AS x; CREATE TABLE last(n, x);
    INSERT INTO last VALUES(0, 0)''')
print("writing", file=sys.stderr, flush=True)
while True:
    db.executescript("BEGIN IMMEDIATE; UPDATE first SET n = n + 1; INSERT INTO last SELECT n, zeroblob(900) FROM first;"
                     "COMMIT")
    time.sleep(0.005)
"""
READERS = {
    "tar": "tar cf x.tar data; tar xOf x.tar data/app.db > copy",
    "tar under another name": "cp $(command -v tar) packer; ./packer cf x.tar data; tar xOf x.tar data/app.db > copy",
    "gzip": "gzip -1c data/app.db > x.gz; gzip -d < x.gz > copy",
    "zstd": "zstd -qfo x.zst data/app.db; zstd -d < x.zst > copy",
    "rsync": "rsync data/app.db copy",
    "cat": "cat data/app.db > copy",
    "inherited": "exec 3< data/app.db; cat /dev/fd/3 > copy",
    "in turns": "exec 3< data/app.db; (head -c 100 <&3; cat <&3) > copy",
    "restic": f"{RESTIC} backup data/app.db; {RESTIC} dump latest data/app.db > copy",
    **{how: f'"$0" {how} data/app.db | cat > copy' for how in ("splice", "sendfile", "mmap", "sandbox", "header")},
    **{"static " + how: f'"$1" {how} data/app.db | cat > copy' for how in ("splice", "mmap", "header")},
}
WAYS = {"data": ["--data", "data"], "db": ["--db", "data/app.db", "--trap", "none"]}  # that has no view
SIZES = {"100kB": 100_000, "8MB": 8_000_000, "20MB": 20_000_000}


@pytest.fixture(scope="module")
def readers(tmp_path_factory):
    return build(tmp_path_factory, "static_reader"), build(tmp_path_factory, "static_reader", "-static")


@contextlib.contextmanager
def busy(box, way, size):
    m = Machine(box, "m")
    os.mkdir(m.file("data"))
    m.spawn(tool.DUST, "run", *WAYS[way], "--bind", m.address, "--", PYTHON, "-c", WRITER, str(size))
    m.says("writing")
    job = ["exec", "data"] if way == "data" else ["run", *WAYS[way]]
    try:
        yield m, [tool.DUST, *job, "--"]
    finally:
        m.kill()


def assert_one_version(path):
    with contextlib.closing(sqlite3.connect(path)) as db:
        assert db.execute("PRAGMA integrity_check").fetchall() == [("ok",)]
        assert db.execute("SELECT (SELECT n FROM first) = max(n) FROM last").fetchall() == [(1,)]
        db.execute("CREATE TABLE is_writable(x)")
    os.unlink(path)


@pytest.mark.parametrize("size", SIZES)
@pytest.mark.parametrize("way", WAYS)
def test_each_reader_gets_one_version(box, readers, repository, way, size):  # noqa: F811
    """Without the view, dust sees no static program, and cannot start its helper in a sandbox. It lets no system call
    that it does not see read a large database."""
    needs_view = ["restic", "sandbox", "static splice", "static mmap", "static header"]
    with busy(box, way, SIZES[size]) as (m, job):
        m.output_of("cp", "-r", repository, "repository")
        for name, script in READERS.items():
            if way == "db" and name in needs_view:
                continue
            for _ in range(int(os.environ.get("COPIES", scaled(3, 1)))):
                done = m.attempt(*job, "bash", "-eo", "pipefail", "-c", script, *readers)
                if way == "db" and size == "20MB" and name == "splice":
                    assert done.returncode == 1 and "Bad file descriptor" in done.stderr
                    continue
                assert (done.returncode, done.stderr) == (0, ""), name
                assert_one_version(m.file("copy"))


STEADY = """
import os, sys
fd = os.open("data/app.db", os.O_RDONLY)
before, header = os.fstat(fd), os.read(fd, 100)
while (now := os.stat("data/app.db")).st_size == before.st_size:
    pass
rest = b"".join(iter(lambda: os.read(fd, 1 << 20), b""))
after = os.fstat(fd)
assert os.pread(fd, 100, 0) == header and len(header + rest) == before.st_size
assert all(getattr(before, x) == getattr(after, x) for x in ("st_size", "st_mtime_ns", "st_ctime_ns", "st_ino"))
open("copy", "wb").write(header + rest)
"""


@pytest.mark.parametrize("size", ["100kB", "20MB"])
@pytest.mark.parametrize("way, prefix", [("data", []), ("data", ["env", "-u", "LD_PRELOAD"]), ("db", [])],
                         ids=["data", "bare", "db"])
def test_the_version_is_that_of_the_open(box, way, prefix, size):
    with busy(box, way, SIZES[size]) as (m, job):
        m.output_of(*job, *prefix, PYTHON, "-c", STEADY)
        assert_one_version(m.file("copy"))


def test_another_program_may_have_the_commands_name(box):
    with busy(box, "db", 100) as (m, job):
        subprocess.run(["cp", "/bin/cat", m.file("dust")], check=True)
        m.output_of(*job, "sh", "-c", "./dust data/app.db > copy")
        assert_one_version(Path(m.file("copy")))


def test_without_room_for_a_copy_a_reader_gets_the_members_own_file(box, small_disk):
    disk = small_disk("m", 600, 1)
    with busy(box, "data", 60_000_000) as (m, job):
        wait_until("it is in the file", lambda: os.stat(m.file("data/app.db")).st_blocks * 512 > 60_000_000)
        room = os.statvfs(disk)
        m.output_of("fallocate", "-l", str(room.f_bavail * room.f_frsize - 50_000_000), "more")
        for _ in range(3):
            m.output_of(*job, "cp", "data/app.db", box.path("copy"))
            assert_one_version(box.path("copy"))
