"""Machines whose only flag about the data is `--data data`."""
import sqlite3
from contextlib import closing

import tool
from cluster import wait_until
from machines import Site
from sync_machines import SyncMachine, SyncSite

OLD_FLAGS = "--db"


def make_database(path, *rows):
    with closing(sqlite3.connect(path)) as db, db:
        db.execute("CREATE TABLE t(x)")
        db.executemany("INSERT INTO t VALUES(?)", [(row,) for row in rows])
    return path.read_bytes()


class DataMachine(SyncMachine):
    def launcher(self, *flags):
        """With --db among the flags, they are all that describes the data."""
        data = [] if OLD_FLAGS in flags else ["--data", "data"]
        return [self.dust, "run", *data, *self.member_flags(), *flags, "--"]

    def databases(self):
        """The states of the program's databases, by name."""
        rows = tool.as_json("databases", str(self.data))
        return {row["name"]: row["state"] for row in rows if not row["name"].startswith(".")}

    def query(self, name, text):
        """On a new connection of the program's."""
        return self.run.py("""
            import contextlib, sqlite3
            with contextlib.closing(sqlite3.connect(arg[0], uri=True, isolation_level=None, timeout=30)) as db:
                result = [row[0] for row in db.execute(arg[1])]""", ["file:data/" + name, text])

    def await_database(self, name):
        """Waits until it is in its place here."""
        wait_until(f"{self.name} has {name} in its place", lambda: (self.data / f"{name}-dust/database").exists() and
                   self.databases().get(name) in ("awake", "asleep"), 60, 0.1)

    def let_others_in(self):
        for folder in self.folder, self.folder.parent:
            folder.chmod(folder.stat().st_mode | 0o111)

    def exec(self, *command, flags=()):
        return self.attempt(self.dust, "exec", *flags, "data", "--", *command)


class DataSite(SyncSite):
    def __init__(self, box, n=3):
        Site.__init__(self, box, [f"m{i}" for i in range(n)], DataMachine)
