"""A checkpoint that is under way does not make the only member's file look replaced."""
import os
import struct
from pathlib import Path

import tool
from cluster import LIB, PYTHON, address

PRELOAD = os.path.join(os.path.dirname(LIB), "tests", "libfaults_preload.so")
FLUSH_MS_AT = 40  # tests/faults/preload.c

# No request closes its connection, which would wait for the checkpoint.
REQUESTS = """
import os, sqlite3, sys
for _ in range(60):
    if os.fork() == 0:
        db = sqlite3.connect(sys.argv[1], isolation_level=None)
        db.executescript("CREATE TABLE IF NOT EXISTS t(x); INSERT INTO t VALUES(1)")
        os._exit(0)
    assert os.wait()[1] == 0
"""


def test_short_processes_lose_no_commit(box):
    path = box.path("app.db")
    Path(box.path("control")).write_bytes((bytes(FLUSH_MS_AT) + struct.pack("<i", 30)).ljust(4096, b"\0"))
    env = {"LD_PRELOAD": ":".join(filter(None, [os.environ.get("DUST_PRELOAD"), PRELOAD])), "FAULTS_DIR": path,
           "FAULTS_CONTROL": box.path("control"), "DUST_CHECKPOINT_AGE": "100"}
    tool.run("run", "--db", path, "--bind", address(), "--", PYTHON, "-c", REQUESTS, path, env=env)
    assert tool.sql(path, "SELECT count(*) FROM t") == [[60]]
    assert not os.path.exists(path + "-dust.old")
