"""Makes the flushes of a process slow (slow_flush.c), and measures the time that they take."""
import os
import shutil
import statistics
import subprocess
import sys
import tempfile
import time

LIBRARY = "libbench-slow-flush.so"


def slow_flushes(build: str, folder: str, flush_ms: float) -> dict[str, str]:
    """The variables for a process that works in `folder`. That gets a copy of the library, because the process may run
    as a user who cannot reach the build."""
    if not flush_ms:
        return {}
    copy = shutil.copy(os.path.join(build, "tools/dev/benchmark", LIBRARY), folder)
    os.chmod(copy, 0o755)
    return {"LD_PRELOAD": copy, "BENCH_FLUSH_US": str(round(flush_ms * 1000))}


def measured_flush_ms(build: str, folder: str, flush_ms: float = 0) -> float:
    """The median time to overwrite one block and flush it, in a process whose flushes are slowed to `flush_ms`."""
    with tempfile.TemporaryDirectory(dir=folder) as own:
        done = subprocess.run([sys.executable, __file__, own], capture_output=True, text=True, check=False,
                              env=dict(os.environ, **slow_flushes(build, own, flush_ms)))
    if done.returncode != 0 or float(done.stdout) < flush_ms:
        raise OSError(f"cannot time flushes of {flush_ms:g} ms in {folder}; choose another --dir: {done.stderr}")
    return float(done.stdout)


def time_flushes_ms(folder: str) -> float:
    times = []
    with tempfile.TemporaryFile(dir=folder) as file:
        for _ in range(200):
            begun = time.perf_counter()
            os.pwrite(file.fileno(), os.urandom(4096), 0)
            os.fdatasync(file.fileno())
            times.append(time.perf_counter() - begun)
    return statistics.median(times) * 1e3


if __name__ == "__main__":
    print(time_flushes_ms(sys.argv[1]))
