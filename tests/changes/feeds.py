"""Members with a change feed, writers for them, and consumers that rebuild their databases from the events."""
import base64
import json
import os
import sqlite3
import subprocess
import threading

import tool
from archived import Daemon
from cluster import SLOW, Process, address, wait_until
from row_oracle import quote

SCHEMA = """
CREATE TABLE notes(id INTEGER PRIMARY KEY, body, size REAL);
CREATE TABLE tags(name TEXT PRIMARY KEY COLLATE NOCASE, uses) WITHOUT ROWID;
CREATE INDEX by_size ON notes(size);
"""

# It goes on after any error, because the members around it are killed.
WRITER = """
import random, threading, time
def write(paths, seed, state):
    rng = random.Random(seed)
    connections = [connect(path, timeout=2) for path in paths]
    while not state["stop"]:
        c = rng.choice(connections)
        try:
            c.execute("BEGIN IMMEDIATE")
            for _ in range(rng.choice([1, 1, 1, 4])):
                body = rng.choice([rng.randbytes(rng.choice([3, 9000])), "t\\u00e4xt %d" % rng.getrandbits(60), None])
                key, tag = rng.randrange(400), "tag %d" % rng.randrange(50)
                c.execute(*rng.choice([
                    ("REPLACE INTO notes VALUES(?, ?, ?)", [key, body, rng.random()]),
                    ("REPLACE INTO notes VALUES(?, ?, 1)", [key, body]),
                    ("UPDATE notes SET size = size + 1 WHERE id BETWEEN ?1 AND ?1 + 40", [key]),
                    ("DELETE FROM notes WHERE id = ?", [key]),
                    ("INSERT INTO tags VALUES(?, 1) ON CONFLICT DO UPDATE SET uses = uses + 1", [tag]),
                    ("DELETE FROM tags WHERE name = ?", [tag])]))
            c.execute("COMMIT")
            state["commits"] += 1
        except sqlite3.Error:
            c.rollback()
        time.sleep(0.003)
threading.notes = state = {"stop": False, "commits": 0}
state["thread"] = threading.Thread(target=write, args=(*arg, state))
state["thread"].start()
"""


def content_of(rows):
    """The schema and all rows. `rows` runs a query."""
    schema = sorted(map(tuple, rows("SELECT type, name, sql FROM sqlite_schema")), key=repr)
    return schema, {name: sorted(map(repr, map(tuple, rows(f"SELECT * FROM {quote(name)}"))))
                    for kind, name, _ in schema if kind == "table"}


class Node:
    """One machine: `dust serve --changes` on app.db or on its directory, and a program that uses the databases."""

    def __init__(self, box, name, *flags, join=None, serves_directory=False, folder=None, env=None):
        self.box, self.name, self.env = box, name, env
        self.dir = os.path.realpath(folder or box.path(name))
        os.makedirs(self.dir, exist_ok=True)
        self.path = self.file("app.db")
        self.served = self.dir if serves_directory else self.path
        self.data_dir = self.file(".member" if serves_directory else "app.db") + "-dust"
        self.address = address()
        self.flags = ["--bind", self.address, *(["--join", join.address] if join else []), *flags]
        self.starts = 0
        self.start()

    def file(self, name):
        return os.path.join(self.dir, name)

    def start(self, has_feed=True):
        flags = [*self.flags, *["--changes"] * has_feed]
        self.serve = Daemon(self.box, "serve", self.served, *flags, env=self.env, name=self.name).says("members: ")
        self.program = self.box.worker(self.name + "-program")
        self.opened = set()
        self.starts += 1
        if has_feed:
            wait_until("a feed", self.has_current_feed, 60)
        return self

    def has_current_feed(self):
        """To print all notes would take so long that the writers elsewhere get far ahead."""
        done = attempt_changes(self.served, "--table", "tags")
        return (attempt_changes(self.served) if "there is no table" in done.stderr else done).returncode == 0

    def stop(self):
        self.program.kill9()
        self.serve.stop()

    def kill(self):
        self.program.kill9()
        self.serve.kill9()

    def connection(self, database):
        if database not in self.opened:
            first = os.path.join(self.data_dir.removesuffix("-dust"))
            member = "" if first == self.file(database) else "&member=" + first
            self.program.open(f"file:{self.file(database)}?consistency=linearizable{member}", conn=database, uri=True)
            self.opened.add(database)
        return database

    def sql(self, text, *params, database="app.db"):
        return self.program.sql(text, *params, conn=self.connection(database))

    def script(self, text, database="app.db"):
        """Returns the member's index afterwards."""
        self.program.script(text, conn=self.connection(database))
        return self.sql("SELECT dust_index()", database=database)[0][0]

    def content(self, database="app.db"):
        return content_of(lambda text: self.sql(text, database=database))

    def start_writing(self, *databases):
        paths = [self.file(self.connection(name)) for name in databases or ["app.db"]]
        self.program.py(WRITER, [paths, f"{self.name} {self.starts}"], conn=os.path.basename(paths[0]))

    def commits(self):
        return self.program.py("import threading; result = threading.notes['commits']", conn=min(self.opened))

    def await_commits(self, more):
        wanted = self.commits() + more
        wait_until(f"commits on {self.name}", lambda: self.commits() >= wanted, 90)

    def stop_writing(self):
        self.program.py("import threading; threading.notes['stop'] = True; threading.notes['thread'].join()",
                        conn=min(self.opened))

    def compact(self):
        """Writes until the log no longer has its present entries."""
        index = self.script("CREATE TABLE IF NOT EXISTS filler(x)")

        def is_compacted():
            self.script("DELETE FROM filler; INSERT INTO filler VALUES (randomblob(400000));" * 20)
            return self.sql("SELECT min(idx) FROM dust_log")[0][0] > index
        wait_until("a compacted log", is_compacted, 120)


def cluster_of(box, *flags, n=3, **args):
    first = Node(box, "a", *flags, **args)
    nodes = [first] + [Node(box, name, *flags, join=first, **args) for name in "bcde"[:n - 1]]
    wait_until("voters", lambda: [m["role"] for m in tool.as_json("members", first.served)] == ["voter"] * n)
    return nodes


def attempt_changes(path, *flags):
    return subprocess.run([tool.DUST, "changes", path, *map(str, flags)], capture_output=True, text=True,
                          env=tool.child_env(), timeout=100 * SLOW)


def changes(path, *flags):
    """The events up to the present."""
    return [json.loads(line) for line in tool.run("changes", path, *map(str, flags)).split("\n")[:-1]]


class Follower(Process):
    """`dust changes --follow`. A line that is cut short is no event."""

    def __init__(self, box, path, *flags):
        super().__init__(box, [tool.DUST, "changes", path, "--follow", *map(str, flags)], name="follower")
        self.events = []
        self.reader = threading.Thread(target=self._read, daemon=True)
        self.reader.start()

    def _read(self):
        for line in self.p.stdout:
            if line[-1:] in (b"\n", "\n"):
                self.events.append(json.loads(line))

    def await_index(self, index, timeout=60):
        def has_it():
            assert self.alive(), self.stderr
            return self.events and self.events[-1]["index"] >= index and not self.events[-1]["more"]
        wait_until(f"the event at index {index}", has_it, timeout)
        return self.events

    def outcome(self):
        """Its exit status and its messages, when it has ended."""
        status = self.p.wait(60 * SLOW)
        self.reader.join()
        self._err.join()
        return status, "".join(self.stderr)


def value_of(value):
    return base64.b64decode(value["base64"]) if isinstance(value, dict) else value


class Copy:
    """Plain databases, rebuilt from events. An event that is missing, repeated or out of order fails an assertion."""

    def __init__(self):
        self.databases = {}
        self.cursor = "0"
        self.last = None

    def apply(self, events):
        for event in events:
            assert "error" not in event, event
            if self.last:
                step = event["index"] - self.last["index"]
                assert step == 0 if self.last["more"] else step > 0
            db = self.databases.setdefault(event["database"], sqlite3.connect(":memory:", isolation_level=None))
            for item in event["schema"]:
                self._apply_schema(db, item)
            for change in event["changes"]:
                self._apply_row(db, change)
            self.cursor, self.last = event["cursor"], event
        return self

    def _apply_schema(self, db, item):
        if item["type"] == "database":
            del self.databases[item["name"]]
        elif item["op"] == "drop":
            db.execute(f"DROP {item['type']} IF EXISTS {quote(item['name'])}")
        else:
            db.execute(item["after"])

    def _apply_row(self, db, change):
        table, key = quote(change["table"]), change["key"]
        if not db.execute("SELECT 1 FROM sqlite_schema WHERE name = ?", [change["table"]]).fetchall():
            assert change["op"] == "delete"
            return
        where = " AND ".join(quote(name) + " = ?" for name in key)
        old = db.execute(f"DELETE FROM {table} WHERE {where} RETURNING *", [*map(value_of, key.values())]).fetchall()
        assert old == ([tuple(map(value_of, change["before"].values()))] if change["before"] else []), change
        if change["after"]:
            row = {**key, **change["after"]}
            db.execute(f"INSERT INTO {table}({', '.join(map(quote, row))}) VALUES({', '.join('?' * len(row))})",
                       [*map(value_of, row.values())])

    def content(self, database="app.db"):
        return content_of(lambda text: self.databases[database].execute(text).fetchall())
