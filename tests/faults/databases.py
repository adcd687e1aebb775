"""The harness with several databases: what is added to a run, and checked at its end.

The *steady* databases exist for the whole run. Each has all the workloads of client.py, a history of its own, and
all the checks of history.py. The others come and go (tenants.py). The clients run inside the members' processes,
so a fault meets them at any point of a create or a drop.
"""
from __future__ import annotations

import contextlib
import functools
import glob
import os
import re
import sqlite3
from typing import Any

import client
import cluster
import history
import tenants
import waiting
from cluster import Dead, Late, SqlError, wait_until

CONN = "added"
LISTING = "SELECT name, id, head, state IN ('awake', 'asleep'), error FROM dust_databases WHERE id <> 0 ORDER BY name"


class Databases:
    """With a count of 1 it does nothing. `run` and the members are those of faults.py."""

    def __init__(self, run: Any, count: int) -> None:
        self.run = run
        self.steady = [("d%d.db" if i % 2 else "steady/d%d.db") % i for i in range(1, count)]
        self.states: dict[str, Any] = {}
        self.tenants: dict[tuple[str, int], list[tenants.Row]] = {}
        self.aside: list[tuple[str, int, list[tenants.Row]]] = []

    def wrong(self, text: str) -> None:
        self.run.violations.append("databases: " + text)

    def create(self, m: Any) -> None:
        for name in self.steady:
            self.make_folders(m)
            m.open(tenants.uri(m.path, name, "rwc"), conn=CONN, uri=True)
            m.script(client.SCHEMA + client.FIRST_ROWS, conn=CONN)
            m.close(CONN)

    @staticmethod
    def make_folders(m: Any) -> None:
        for folder in ("steady", "tenants"):
            os.makedirs(os.path.join(m.dir, folder), exist_ok=True)

    def history_path(self, part: str, process: str) -> str:
        return os.path.join(self.run.box.dir, "history.%s.%s" % (part, process))

    def start(self, m: Any, process: Any, who: str, suffix: str) -> None:
        """Starts the clients in one of the member's processes. The id of an operation says which database it is for."""
        if not self.steady:
            return
        self.make_folders(m)
        for i, name in enumerate(self.steady):
            process.py("import client; client.start(**arg)", {
                "path": os.path.join(m.dir, name), "options": "&mode=rw&member=" + m.path,
                "history_path": self.history_path(str(i), process.name), "who": "%s@%d%s" % (who, i, suffix),
                "seed": self.run.seed, "threads": 1, "pause": self.run.pause})
        process.py("import tenants; tenants.start(**arg)", {
            "first": m.path, "history_path": self.history_path("tenants", process.name),
            "who": "%s@t%s" % (who, suffix), "seed": self.run.seed})

    def checkpoint(self, m: Any) -> None:
        """Asks for one in each steady database, and does not wait. So the power can fail between two of them."""
        for name in self.steady:
            with contextlib.suppress(Dead):
                m.start("py", conn="checkpoint of " + name, arg=tenants.uri(m.path, name, "rw"),
                        code="import client; client.checkpoint(arg)")

    def verify_pages(self, m: Any) -> None:
        """Reads every page of the steady databases, so that the member counts any damage."""
        for name in self.steady:
            with contextlib.suppress(SqlError):  # disks may be bad
                m.open(tenants.uri(m.path, name, "rw"), conn=CONN, uri=True, timeout=5.0)
                try:
                    m.sql("PRAGMA dust_consistency = stale", conn=CONN)
                    m.sql("PRAGMA integrity_check", conn=CONN)
                finally:
                    m.close(CONN)

    # ---- the end ----

    def complete_creates(self) -> None:
        """A process that is killed while it creates a database leaves the name without content. The next open, on any
        member, must create it."""
        for name, in self.run.members[0].sql("SELECT name FROM dust_databases WHERE head IS NULL"):
            m = self.run.random.choice(self.run.members)
            self.run.say("%s has no content; %s opens it" % (name, m.name))
            m.open(tenants.uri(m.path, name, "rwc"), conn=CONN, uri=True)
            m.close(CONN)

    def settle(self) -> list[tuple[Any, ...]]:
        """Waits until all members list the same databases at the same versions, and none is in trouble."""
        seen: dict[str, list[tuple[Any, ...]]] = {}

        def equal() -> bool:
            seen.update({m.name: m.sql(LISTING) for m in self.run.members})
            first = seen[self.run.members[0].name]
            return all(rows == first for rows in seen.values()) and all(row[3] for row in first)
        try:
            wait_until("equal databases", equal, 90, every=0.1)
        except Late:
            common = set.intersection(*map(set, seen.values()))
            odd = {name: [row for row in rows if row not in common or not row[3]] for name, rows in seen.items()}
            raise Late("the members' databases do not become equal: %s" % odd) from None
        return seen[self.run.members[0].name]

    def read(self, m: Any, name: str, head: str) -> Any:
        """The content of one database on one member. Afterwards its file has that version."""
        m.open(tenants.uri(m.path, name, "rw"), conn=CONN, uri=True)
        sql = functools.partial(m.sql, conn=CONN)
        sql("PRAGMA dust_consistency = linearizable")
        if (ok := sql("PRAGMA integrity_check")) != [("ok",)]:
            self.wrong("integrity: %s on %s: %s" % (name, m.name, ok[:5]))
        if name in self.steady:
            content = self.run.state_of(sql)
        elif name.startswith(".dust."):  # the store of --data, whose files are compared
            content = None
        else:
            content = m.py("import tenants; result = tenants.rows_of(conn)", conn=CONN)
        at = wait_until("a checkpoint of %s on %s" % (name, m.name),
                        lambda: m.ask("SELECT dust_checkpoint()", 30, CONN), 60)
        if at != head:
            self.wrong("dust_checkpoint() of %s on %s gave %s, not %s" % (name, m.name, at, head))
        m.close(CONN)
        return content

    def look_at_files(self, m: Any, names: set[str]) -> None:
        """A dropped database leaves only a plain file under another name."""
        for path in glob.glob(os.path.join(m.dir, "**", "*.db*"), recursive=True):
            name = os.path.relpath(path, m.dir)
            if dropped := re.fullmatch(r"(.*\.db)-dropped-(\d+)(\.\d+)?", name):
                try:
                    with contextlib.closing(sqlite3.connect(path)) as c:
                        if (ok := c.execute("PRAGMA integrity_check").fetchall()) != [("ok",)]:
                            self.wrong("integrity: %s on %s: %s" % (name, m.name, ok[:5]))
                        self.aside.append((dropped[1], int(dropped[2]), tenants.rows_of(c)))
                except sqlite3.Error as e:
                    self.wrong("%s on %s is not a plain database: %s" % (name, m.name, e))
            elif name.endswith(".db") and name not in names and os.path.getsize(path) != 0:
                self.wrong("%s has the file %s, which is no database of the cluster" % (m.name, name))

    def finish(self) -> None:
        """Once the work is over."""
        if not self.steady:
            return
        self.complete_creates()
        members, listed = self.run.members, self.settle()
        for name, id_, head, _, _ in listed:
            content = [self.read(m, name, head) for m in members]
            for m, other in zip(members, content):
                if other != content[0]:
                    self.wrong("%s holds something else in %s than %s" % (m.name, name, members[0].name))
            try:
                cluster.different(*[os.path.join(m.dir, name) for m in members])
            except AssertionError as e:
                self.wrong("files: %s" % e)
            if name in self.steady:
                self.states[name] = content[0]
            elif content[0] is not None:
                self.tenants[name, id_] = content[0]
        for m in members:
            self.look_at_files(m, {"app.db", *(row[0] for row in listed)})

    def check_steady(self, name: str, ops: dict[str, history.Op]) -> None:
        if name not in self.states:
            self.wrong("%s has disappeared" % name)
            return
        found = history.Checker(ops, self.states[name], client.ACCOUNTS, client.START).check()
        found += self.run.answers.check(ops, self.states[name])
        for text in found + waiting.violations(self.run.waiting.longest(ops.values())):
            self.wrong("%s: %s" % (name, text))

    def check(self) -> tuple[list[history.Op], dict[str, int]]:
        """Returns the operations on all added databases, and counts of what was done."""
        if not self.steady:
            return [], {}
        everything = list(history.load(glob.glob(self.history_path("tenants", "*"))).values())
        counts = tenants.check(everything, self.tenants, self.aside, self.wrong)
        for i, name in enumerate(self.steady):
            ops = history.load(glob.glob(self.history_path(str(i), "*")))
            self.check_steady(name, ops)
            counts["commits in " + name] = sum(op.outcome == "ok" and op.what["op"] in waiting.WRITES
                                               for op in ops.values())
            everything += ops.values()
        return everything, counts
