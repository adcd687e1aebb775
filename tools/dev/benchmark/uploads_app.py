"""The program of the groups `uploads`, `files` and `everyday`. Each line of its input calls a function here, and it
prints the result."""
import contextlib
import functools
import hashlib
import itertools
import mmap
import os
import random
import sqlite3
import statistics
import subprocess
import sys
import threading
import time
from collections.abc import Callable

NAMES = itertools.count()
MIB = 1 << 20
GROWTHS = 15
INDEX_BYTES, PAGE_BYTES = 32 * MIB, 4096
REQUESTS = "data/requests.db"  # no connection to it stays open
TABLES = 20  # each new connection reads their definitions
mappings: list[mmap.mmap] = []


def commit() -> None:
    db.execute("INSERT INTO t VALUES(1)")


def upload() -> None:
    with open(f"data/upload-{next(NAMES)}", "wb") as file:
        file.write(os.urandom(10000))
    commit()


def mean_seconds(step: Callable[[], None], seconds: float) -> float:
    began, count = time.monotonic(), 0
    while count == 0 or time.monotonic() - began < seconds:
        step()
        count += 1
    return (time.monotonic() - began) / count


def write_log(seconds: float) -> None:
    began = time.monotonic()
    with open("data/app.log", "ab", buffering=0) as log:
        for i in range(round(seconds * 1000)):
            log.write(b"%099d\n" % i)
            time.sleep(max(began + i / 1000 - time.monotonic(), 0))


def beside_log(seconds: float) -> float:
    writer = threading.Thread(target=write_log, args=[seconds])
    writer.start()
    result = mean_seconds(commit, seconds)
    writer.join()
    return result


def flush_pages(count: float) -> float:
    """Returns the mean time of a flushed write into a large file. The first call only creates that."""
    with open(os.open("data/index", os.O_RDWR | os.O_CREAT), "r+b", buffering=0) as index:
        if os.fstat(index.fileno()).st_size == 0:
            index.write(os.urandom(INDEX_BYTES))
            os.fsync(index.fileno())
            return 0
        began = time.monotonic()
        for _ in range(int(count)):
            os.pwrite(index.fileno(), os.urandom(PAGE_BYTES), random.randrange(0, INDEX_BYTES, PAGE_BYTES))
            os.fsync(index.fileno())
        return (time.monotonic() - began) / count


def hash_index() -> None:
    with open("data/index", "rb") as index:
        hashlib.blake2b(index.read()).digest()


def write_large(mebibytes: float) -> float:
    """Returns the time of the slowest commit meanwhile."""
    slowest = 0.0
    with open("data/large", "wb") as file:
        for _ in range(int(mebibytes)):
            file.write(os.urandom(MIB))
            slowest = max(slowest, mean_seconds(commit, 0))
    return slowest


def beside_growing(mebibytes: float) -> float:
    """Returns the median time of a commit after one more MiB of an open upload that has this size."""
    with open("data/growing", "wb", buffering=0) as file:
        for _ in range(int(mebibytes)):
            file.write(os.urandom(MIB))
        commit()
        seconds = []
        for _ in range(GROWTHS):
            file.write(os.urandom(MIB))
            seconds.append(mean_seconds(commit, 0))
    return statistics.median(seconds)


def read_growing() -> None:
    with open("data/growing", "rb", buffering=0) as file:
        block = bytearray(MIB // 4)
        while file.readinto(block):
            pass


def time_flushed_upload(mebibytes: float) -> float:
    """Returns the time of a flushed file in `data`, to that of three plain copies beside it."""
    content = os.urandom(int(mebibytes) * MIB)
    seconds = []
    for paths in ["plain-1", "plain-2", "plain-3"], [f"data/upload-{next(NAMES)}"]:
        began = time.monotonic()
        for path in paths:
            with open(path, "wb", buffering=0) as file:
                file.write(content)
                os.fsync(file.fileno())
        seconds.append(time.monotonic() - began)
    return seconds[1] / seconds[0]


def write_many(count: float) -> float:
    for i in range(int(count)):
        os.makedirs(f"data/{i // 100}", exist_ok=True)
        with open(f"data/{i // 100}/{i}", "wb") as file:
            file.write(os.urandom(100))
        if i % 1000 == 0:
            commit()
    with open("data/last", "wb"):
        return mean_seconds(commit, 0)


def time_uploads(count: float) -> float:
    return statistics.mean(mean_seconds(upload, 0) for _ in range(int(count)))


@functools.cache
def random_content(mebibytes: float) -> bytes:
    return os.urandom(int(mebibytes) * MIB)


def write_flushed(mebibytes: float) -> None:
    with open("data/flushed", "wb") as file:
        file.write(random_content(mebibytes))
        file.flush()
        os.fsync(file.fileno())


def unpack(number: float) -> None:
    """Unpacks files.tar into a new directory. The commit waits until the files are stored."""
    os.mkdir(target := f"data/tree-{int(number)}")
    subprocess.run(["tar", "-xf", "files.tar", "-C", target], check=True)
    commit()


def use_wal() -> None:
    db.execute("PRAGMA journal_mode = WAL").fetchall()


def connect() -> contextlib.closing[sqlite3.Connection]:
    return contextlib.closing(sqlite3.connect(REQUESTS, timeout=30, isolation_level=None))


def create_requests() -> None:
    with connect() as connection:
        tables = "".join(f"CREATE TABLE t{i}(id INTEGER PRIMARY KEY, name TEXT);" for i in range(TABLES))
        connection.executescript(f"PRAGMA journal_mode = WAL; BEGIN; {tables} INSERT INTO t0 VALUES(1, 'a'); COMMIT")


def read_request() -> None:
    with connect() as connection:
        if connection.execute("SELECT name FROM t0 WHERE id = 1").fetchall() != [("a",)]:
            sys.exit("a read gave a wrong row")


def insert(connection: sqlite3.Connection) -> None:
    global inserted_rows
    connection.execute("INSERT INTO t1(name) VALUES('entry')")
    inserted_rows += 1


def write_request() -> None:
    with connect() as connection:
        insert(connection)


def commit_each_row(synchronous: str, seconds: float) -> float:
    with connect() as connection:
        connection.execute(f"PRAGMA synchronous = {synchronous}")
        return mean_seconds(lambda: insert(connection), seconds)


def add_mappings(count: float) -> float:
    """Returns their total. Neighbours differ in their protection, or the kernel would merge them."""
    for i in range(int(count)):
        mappings.append(mmap.mmap(-1, PAGE_BYTES, mmap.MAP_PRIVATE, mmap.PROT_READ | (mmap.PROT_WRITE if i % 2 else 0)))
    return len(mappings)


ACTIONS: dict[str, Callable[[float], float]] = {
    "commit": lambda seconds: mean_seconds(commit, seconds),
    "upload": lambda seconds: mean_seconds(upload, seconds),
    "log": beside_log,
    "flush": flush_pages,
    "hash": lambda seconds: mean_seconds(hash_index, seconds),
    "large": write_large,
    "growing": beside_growing,
    "read": lambda seconds: mean_seconds(read_growing, seconds),
    "flushed": time_flushed_upload,
    "many": write_many,
    "uploads": time_uploads,
    "content": lambda mebibytes: len(random_content(mebibytes)),
    "write-flushed": lambda mebibytes: mean_seconds(lambda: write_flushed(mebibytes), 0),
    "unpack": lambda number: mean_seconds(lambda: unpack(number), 0),
    "create-requests": lambda _: mean_seconds(create_requests, 0),
    "read-request": lambda seconds: mean_seconds(read_request, seconds),
    "write-request": lambda seconds: mean_seconds(write_request, seconds),
    "rows-full": lambda seconds: commit_each_row("FULL", seconds),
    "rows-normal": lambda seconds: commit_each_row("NORMAL", seconds),
    "inserted": lambda _: inserted_rows,
    "mappings": add_mappings,
    "wal": lambda _: mean_seconds(use_wal, 0),
}

inserted_rows = 0
print("started", flush=True)
db = sqlite3.connect("data/app.db", timeout=30, isolation_level=None)
db.execute("CREATE TABLE IF NOT EXISTS t(x)")
for line in sys.stdin:
    action, argument = line.split()
    print(ACTIONS[action](float(argument)), flush=True)
