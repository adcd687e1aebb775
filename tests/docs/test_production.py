"""Follows the steps of production.md for moving from Litestream, on a file as Litestream leaves it."""
import re
from pathlib import Path

from manual import blocks
from test_examples import paste, read_unindented

START, DROP_TABLES = [block.text for block in blocks(read_unindented("production.md"))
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
