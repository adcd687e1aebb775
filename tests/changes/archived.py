"""A member with an archive in a directory, for the tests of `dust diff` and `dust undo`."""
import os
import sqlite3
import sys

from cluster import ROOT

sys.path.append(os.path.join(ROOT, "tests", "archive"))
from backups import Daemon, archive_once, archiver, attempt, dust, history, refused, wait_archived  # noqa: E402, F401

CONTENT = """
def rows_of(name, without_rowid):
    key = "" if without_rowid else "rowid, "
    rows = conn.execute(f'SELECT {key}* FROM "{name.replace(chr(34), 2 * chr(34))}"')
    return sorted(map(repr, rows))
tables = conn.execute("SELECT name, wr FROM pragma_table_list WHERE schema = 'main' AND type IN ('table', 'virtual') "
                      "AND name NOT LIKE 'sqlite%' AND name NOT LIKE 'dust%'").fetchall()
schema = sorted(map(repr, conn.execute("SELECT name, sql FROM sqlite_schema WHERE name NOT LIKE 'sqlite%'")))
version = conn.execute("PRAGMA user_version").fetchone()[0]
conn.text_factory = lambda text: ("text", text)
try:
    result = {"schema": schema, "user_version": version, "rows": {name: rows_of(name, wr) for name, wr in tables}}
finally:
    conn.text_factory = str
"""


def content_of(connection):
    """The schema and the exact rows of a plain database."""
    names = {"conn": connection}
    exec(CONTENT, names)
    return names["result"]


class Archived:
    def __init__(self, box, setup="", name="a", env=None):
        self.box = box
        self.name = name
        self.restores = 0
        self.member = box.member(name, env=env).create()
        self.path = self.member.path
        self.url = "file://" + box.path(name + "-archive")
        self.member.script(setup or "CREATE TABLE t(x)")
        self.archive()

    def archive(self):
        archive_once(self.member, self.url)

    def vacuum(self):
        """The member erases its log soon afterwards, and waits only for an archiver that is running."""
        running = archiver(self.box, self.member, self.url)
        wait_archived(self.member, self.url)
        self.member.sql("VACUUM")
        running.stop()

    def commit(self, sql):
        """Runs the statements as one transaction, and returns its index."""
        self.member.script(f"BEGIN IMMEDIATE; {sql}; COMMIT")
        return self.member.index()

    def content(self):
        assert self.member.sql("PRAGMA integrity_check") == [("ok",)]
        return self.member.py(CONTENT)

    def restore(self, index):
        self.restores += 1
        path = self.box.path(f"restored-{self.name}-{self.restores}")
        dust("restore", self.url, path, "--index", index)
        return sqlite3.connect(path, isolation_level=None)

    def diff(self, *flags):
        self.archive()
        return dust("diff", self.url, *flags)

    def undo(self, index, *flags):
        self.archive()
        return dust("undo", self.path, "--archive", self.url, "--index", index, *flags)

    def not_undone(self, index):
        """What the command says when it refuses, with and without --apply. It must not commit anything."""
        self.archive()
        head = self.member.head()
        command = ["undo", self.path, "--archive", self.url, "--index", index]
        said = [refused(*command), refused(*command, "--apply")]
        assert self.member.head() == head and said[0] == said[1]
        return said[0]
