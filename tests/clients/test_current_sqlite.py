"""transactions=auto depends on details of SQLite, so its seeded test also runs on better-sqlite3's newer one."""
import json
import os
import sqlite3

import pytest

import better_sqlite3
from cluster import LIB, PYTHON, ROOT
from npm import output_of


@pytest.mark.long
def test_interleaved_transactions_are_serializable(tmp_path):
    source = better_sqlite3.node_modules() / "better-sqlite3/deps/sqlite3/sqlite3.c"
    features = ["-DSQLITE_ENABLE_" + name for name in ("FTS5", "RTREE", "COLUMN_METADATA")]
    output_of("cc", "-shared", "-fPIC", *features, str(source), "-o", str(tmp_path / "libsqlite3.so.0"), "-lm")
    counts = json.loads(output_of(PYTHON, ROOT + "/tests/sql/interleave.py", LIB, str(tmp_path), "100", "20",
                                  env=dict(os.environ, LD_LIBRARY_PATH=str(tmp_path))))
    assert counts["sqlite"] != sqlite3.sqlite_version
    assert counts["upgrades"] > counts["commits"] / 10
