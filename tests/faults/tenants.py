"""The workload `tenants`: databases that are created, written, dropped and created again, and the check of that.

Each visit opens a name, which creates it if need be, and inserts one row that says which name and id it found.
Most visits go to a few names, so the others fall asleep in between. The rules are:

    an id has one name, and a database holds only rows that were written under its own name and id;
    the rows of one id are numbered in the order of time, and no number is acknowledged twice;
    what was acknowledged for an id that exists at the end is there, and nothing that failed;
    an id that was written does not disappear unless somebody may have dropped its name since;
    an id that existed before an acknowledged drop of its name takes no later write, and does not exist at the end.
"""
from __future__ import annotations

import collections
import contextlib
import os
import sqlite3
from collections.abc import Callable, Iterable, Iterator

import client
import history

BUSY_NAMES = ["t0.db", "t1.db", "tenants/t2.db"]
RARE_NAMES = ["tenants/r%d.db" % i for i in range(10)]
PAUSE_S = 0.5
NO_SUCH_NAME = "the cluster has no database"  # the only error after which a drop has certainly done nothing
SCHEMA = "CREATE TABLE IF NOT EXISTS visit(n INTEGER PRIMARY KEY, op TEXT, name TEXT, id INT, pad BLOB)"

Row = tuple[int, str, str, int]  # n, op, name, id


def uri(first: str, name: str, mode: str) -> str:
    """For the database `name` of the member whose first database is at `first`."""
    return "file:%s?member=%s&mode=%s" % (os.path.join(os.path.dirname(first), name), first, mode)


def rows_of(conn: sqlite3.Connection) -> list[Row]:
    if not conn.execute("SELECT 1 FROM sqlite_master WHERE name = 'visit'").fetchall():
        return []
    return conn.execute("SELECT n, op, name, id FROM visit ORDER BY n").fetchall()


class Tenant(client.Client):
    """Its own connection, to the first database, is only for dust_drop()."""

    def pick(self) -> str:
        return self.random.choice(BUSY_NAMES if self.random.random() < 0.85 else RARE_NAMES)

    def op_visit(self) -> None:
        name, pad = self.pick(), self.random.choice([0, 0, 5000, 50000])

        def body(_: sqlite3.Connection, op: str) -> dict[str, int]:
            with contextlib.closing(sqlite3.connect(uri(self.path, name, "rwc"), uri=True, timeout=self.busy,
                                                    isolation_level=None)) as c:
                c.execute("BEGIN IMMEDIATE")
                id_ = c.execute("SELECT dust_status('database_id')").fetchone()[0]
                c.execute(SCHEMA)
                owners = c.execute("SELECT DISTINCT name, id FROM visit").fetchall()
                self.history.seen(op, {"id": id_, "owners": owners})
                n = c.execute("INSERT INTO visit VALUES(NULL, ?, ?, ?, randomblob(?))", (op, name, id_, pad)).lastrowid
                c.execute("COMMIT")
                return {"id": id_, "n": n or 0}

        self.do({"op": "visit", "name": name}, body)

    def op_drop(self) -> None:
        name = self.pick()
        self.do({"op": "drop", "name": name},
                lambda c, _: c.execute("SELECT dust_drop(?)", (name,)).fetchall() and None)


def start(first: str, history_path: str, who: str, seed: int) -> None:
    """Runs in a member's process. client.stop() ends it."""
    tenant = Tenant(first, client.History(history_path, who), who + "/0", "%s/%s" % (seed, who),
                    {"visit": 7, "drop": 1}, 8.0)
    tenant.pause = PAUSE_S
    client.clients.append(tenant)
    tenant.start()


# ---- the check ----

def check_sharing(visits: list[history.Op]) -> Iterator[str]:
    names: dict[int, str] = {}
    for op in visits:
        for saw in op.saw:
            name, id_ = op.what["name"], saw["id"]
            if not id_:
                yield "%s opened %s, and got no added database" % (op.id, name)
            elif names.setdefault(id_, name) != name:
                yield "%s and %s both have the id %d" % (names[id_], name, id_)
            if any(owner != [name, id_] for owner in saw["owners"]):
                yield "%s found rows of %s in %s, id %s" % (op.id, saw["owners"], name, id_)


def check_order(written: list[history.Op]) -> Iterator[str]:
    """`written` are the acknowledged visits of one id."""
    by_number = sorted(written, key=lambda op: op.result["n"])
    for i, op in enumerate(by_number):
        for later in by_number[i + 1:]:
            if later.result["n"] == op.result["n"] or later.end < op.start:
                yield "%s and %s got the rows %d and %d of %s, id %d" % (
                    later.id, op.id, later.result["n"], op.result["n"], op.what["name"], op.result["id"])


def check_drops(id_: int, written: list[history.Op], drops: list[history.Op], exists: bool) -> Iterator[str]:
    """A drop that has failed may still have taken effect, at any later time."""
    name = written[0].what["name"]
    mine = [op for op in drops if op.what["name"] == name]
    first_end, last_start = min(op.end for op in written), max(op.start for op in written)
    if not exists and not any(op.outcome != "ok" or op.end > last_start for op in mine):
        yield "%s, id %d, has disappeared, and nobody has dropped it" % (name, id_)
    for op in mine:
        if op.outcome == "ok" and op.start > first_end and (exists or op.end < last_start):
            yield "%s, id %d, has outlived the drop %s" % (name, id_, op.id)


def check_rows(name: str, id_: int, rows: list[Row], visits: list[history.Op]) -> Iterator[str]:
    possible = {op.id for op in visits if op.outcome != "fail" and op.what["name"] == name and
                any(saw["id"] == id_ for saw in op.saw)}
    for n, op_id, row_name, row_id in rows:
        if op_id not in possible or (row_name, row_id) != (name, id_):
            yield "row %d of %s, id %d, is from %s (%s, id %s), which failed, or is there twice, or wrote elsewhere" % (
                n, name, id_, op_id, row_name, row_id)
        possible.discard(op_id)


def check(ops: Iterable[history.Op], final: dict[tuple[str, int], list[Row]], aside: list[tuple[str, int, list[Row]]],
          wrong: Callable[[str], None]) -> dict[str, int]:
    """`final` has the rows of each name and id that exists, and `aside` those of the files of dropped ones. Returns
    counts of what was done."""
    everything = list(ops)
    visits = [op for op in everything if op.what["op"] == "visit"]
    drops = [op for op in everything if op.what["op"] == "drop" and NO_SUCH_NAME not in op.result.get("text", "")]
    by_id = collections.defaultdict(list)
    for op in visits:
        if op.outcome == "ok":
            by_id[op.result["id"]].append(op)
    found = list(check_sharing(visits))
    for id_, written in by_id.items():
        rows = final.get((written[0].what["name"], id_))
        found += [*check_order(written), *check_drops(id_, written, drops, rows is not None)]
        if rows is not None:
            there = {(row[0], row[1]) for row in rows}
            found += ["%s was acknowledged in %s, id %d, and is not there" % (op.id, op.what["name"], id_)
                      for op in written if (op.result["n"], op.id) not in there]
    for name, id_, rows in [(name, id_, rows) for (name, id_), rows in final.items()] + aside:
        found += check_rows(name, id_, rows, visits)
    for text in found:
        wrong(text)
    names = {written[0].what["name"] for written in by_id.values()}
    return {"visits": sum(map(len, by_id.values())), "created": len(by_id), "created again": len(by_id) - len(names),
            "dropped": sum(op.outcome == "ok" for op in drops), "files set aside": len(aside)}
