"""Follows production.md's steps for an archive and a restore, and migrating.md's for a file from Litestream."""
import re
from pathlib import Path

from cluster import PYTHON
from manual import blocks
from test_examples import GETTING_STARTED, paste, read_unindented, steps_of

START, DROP_TABLES = [block.text for block in blocks(read_unindented("migrating.md"))
                      if block.heading == "Moving from Litestream or LiteFS"]

# The row is only in the WAL, because the writer is killed. The server prints what it finds, and then only waits.
BEFORE = """export PATH="$PWD/build:$PATH"
cd "$(mktemp -d)"
until_true() { timeout 60 sh -c "until $1; do sleep 0.05; done" >/dev/null 2>&1; }
mkdir -p 1/data 2/data 3/data
sqlite3 2/data/app.db >/dev/null <<'END' || true
PRAGMA journal_mode = WAL;
CREATE TABLE _litestream_seq(id INTEGER PRIMARY KEY, seq INTEGER);
CREATE TABLE _litestream_lock(id INTEGER);
CREATE TABLE orders AS SELECT 'tea' AS item;
.shell kill -9 $PPID
END
grep -q tea 2/data/app.db-wal
printf '#!/bin/sh\\nsqlite3 data/app.db "SELECT item FROM orders" >../served\\nexec sleep 600\\n' >server
chmod +x server
URL="file://$PWD/archive"
"""
CLUSTER = "DUST_JOIN=127.0.0.1:4001,127.0.0.1:4002,127.0.0.1:4003 DUST_BOOTSTRAP_EXPECT=3"


def test_moving_from_litestream(box):
    start = "".join(f"(cd {n}; cp ../server .; export {CLUSTER} DUST_BIND=127.0.0.1:400{n}; exec {START}) 2>{n}.log &\n"
                    for n in (1, 2, 3))
    output = paste(f"""{BEFORE}{start}until_true "test -s served"
until_true "dust ready 1/data/app.db && dust ready 3/data/app.db"
cat served
(cd 3; {DROP_TABLES})
dust sql --consistency linearizable "SELECT name, item FROM sqlite_schema, orders" 1/data/app.db
until_true "dust history $URL | grep -q _litestream_lock"
kill $(jobs -p); wait
""", Path(box.dir))
    assert re.fullmatch(r"tea\nname +item\norders +tea\n", output), output


def test_restoring_the_cluster(box):
    """The application of getting-started.md adds a row and a file at each start."""
    (application, _), = steps_of(GETTING_STARTED, "An application")
    key, flags, trial, clear, restore = [
        block.text.replace("/etc/dust/", "../") for block in blocks(read_unindented("production.md"))
        if block.heading in ("Keep an archive", "Test a restore", "Restore the cluster")]
    flags = " ".join(flags.replace("s3://backups/app", '"$URL"').split())
    output = paste(f"""export PATH="$PWD/build:$PATH" {CLUSTER}
cd "$(mktemp -d)"
until_true() {{ timeout 60 sh -c "until $1; do sleep 0.05; done" >/dev/null 2>&1; }}
start() {{
    (cd $1; exec dust run --data data --bind 127.0.0.1:400$1 {flags} -- {PYTHON} ../app.py data) >$1.log 2>&1 &
}}
mkdir -p 1/data 2/data 3/data
URL="file://$PWD/archive"
{application}{key.strip()} >/dev/null
for n in 1 2 3; do start $n; done
until_true "dust history $URL --archive-key archive.key --table runs --json | grep 'inserts.: *1'"
(cd 3; {trial}) >&2
cat 3/trial/run-1.txt
sqlite3 3/trial/app.db "SELECT file FROM runs"

kill $(jobs -p); wait
for n in 1 2 3; do (cd $n; {clear}); done
(cd 1; {restore}) >&2
start 1
until_true "grep 'is up' 1.log"
start 2; start 3
until_true "test -f 2/data/run-2.txt && test -f 3/data/run-2.txt && dust ready 3/data"
cat 2/data/run-1.txt
dust sql --consistency linearizable "SELECT file FROM runs LIMIT 2" 3/data/app.db
kill $(jobs -p); wait
""", Path(box.dir))
    assert output == "written by run 1\nrun-1.txt\nwritten by run 1\nfile\nrun-1.txt\nrun-2.txt\n"
