"""The group `requests`: open a connection, insert one row and close it, as a PHP program does for each request."""
import argparse
import contextlib
import os
import sqlite3
import statistics
import subprocess
import tempfile
import time
from collections.abc import Callable, Sequence

ROOT = os.path.abspath(os.path.join(__file__, "../../../.."))
BUILD = os.environ.get("DUST_BUILD", os.path.join(ROOT, "build"))
PLAIN, ALONE, SERVED = "plain WAL FULL", "dust 1, by itself", "dust 1, beside dust serve"


def request(path: str) -> float:
    begun = time.perf_counter()
    with contextlib.closing(sqlite3.connect(path, isolation_level=None)) as db:
        db.execute("INSERT INTO t VALUES('row')")
    return time.perf_counter() - begun


def measure(names: Sequence[str], opt: argparse.Namespace, say: Callable[[str], None], make: object) -> list[object]:
    """The arguments are those of every group in bench.py. The three set-ups take turns, a tenth of a second each."""
    dust = os.path.join(BUILD, "dust")
    loader = sqlite3.connect(":memory:")
    loader.enable_load_extension(True)
    loader.load_extension(os.path.join(BUILD, "libdust"))
    with tempfile.TemporaryDirectory(prefix="dust-bench-", dir=opt.dir) as folder:
        paths = {name: os.path.join(folder, f"{i}.db") for i, name in enumerate((PLAIN, ALONE, SERVED))}
        for name, path in paths.items():
            with contextlib.closing(sqlite3.connect(path)) as db:
                db.executescript("PRAGMA journal_mode = WAL; CREATE TABLE t(x)")
            if name != PLAIN:
                subprocess.run([dust, "start", path, "--bind", "127.0.0.1:0"], check=True, stdout=subprocess.DEVNULL)
        times: dict[str, list[float]] = {name: [] for name in paths}
        with subprocess.Popen([dust, "serve", paths[SERVED]], stderr=subprocess.PIPE, text=True) as serve:
            try:
                assert serve.stderr is not None
                next(line for line in serve.stderr if "leader: member" in line)
                for _ in range(round(opt.reps * opt.seconds * 10)):
                    for name, path in paths.items():
                        until = time.monotonic() + 0.1
                        while time.monotonic() < until:
                            times[name].append(request(path))
            finally:
                serve.terminate()
    medians = {name: statistics.median(taken) for name, taken in times.items()}
    say(f"{'requests':36} {'median us':>10} {'time / plain':>13}")
    for name, median in medians.items():
        say(f"{name:36} {median * 1e6:10.0f} {median / medians[PLAIN]:13.2f}")
    return [{"group": "requests", "name": "open, insert, close", "median_seconds": medians}]
