"""The program of the group `uploads`. Each line of its input calls a function here, and it prints the result."""
import hashlib
import itertools
import os
import random
import sqlite3
import statistics
import sys
import threading
import time
from collections.abc import Callable

NAMES = itertools.count()
MIB = 1 << 20
GROWTHS = 15
INDEX_BYTES, PAGE_BYTES = 32 * MIB, 4096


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
}

print("started", flush=True)
db = sqlite3.connect("data/app.db", timeout=30, isolation_level=None)
db.execute("CREATE TABLE IF NOT EXISTS t(x)")
for line in sys.stdin:
    action, argument = line.split()
    print(ACTIONS[action](float(argument)), flush=True)
