"""Judges what a program has seen, by making its calls again on a plain file in WAL mode.

Each connection has a twin there, and the calls come in the same order. Every code and every row has to be the same.
SQLite lets a transaction write only on top of the version that it has read, and one at a time. So each that commits
runs as if alone, in the order of the commits, and each other read sees one committed version.

Three things may differ:
  - A call may be refused (program_driver.is_refusal). The twin leaves it out, and rolls back if the program has been
    rolled back. After that, dust accepts the program's own ROLLBACK, and a failed COMMIT leaves an empty transaction.
  - Settings have no effect on results, so the twin ignores them.
  - With transactions=auto, a transaction may move to a later version, once. The replay then begins again, and puts off
    all that the transaction has read until that moment. It has to see the same there."""
import contextlib
import functools
import sqlite3

import program_calls
from capi import DONE
from program_driver import ABORT, ERROR, NONE, NOT_MADE, WRITING, Connection, is_refusal

OUTSIDE = -1  # the connection of another process


class Violation(Exception):
    """`kind` stays the same while a sequence is shortened. `at` is the index of the call, if there is one."""

    def __init__(self, kind, details="", at=None):
        super().__init__("%s: %s" % (kind, details))
        self.kind, self.at = kind, at


@functools.cache
def first_file(encoding):
    with contextlib.closing(sqlite3.connect(":memory:")) as db:
        db.executescript(program_calls.schema(encoding))
        data = db.serialize()
    return data[:18] + b"\2\2" + data[20:]  # WAL mode


def content(path):
    try:
        with contextlib.closing(sqlite3.connect(path)) as db:
            db.execute("PRAGMA synchronous = OFF")
            found = {name: db.execute("PRAGMA " + name).fetchall()
                     for name in ("integrity_check", "user_version", "encoding")}
            for kind, name, sql in db.execute("SELECT type, name, sql FROM sqlite_master").fetchall():
                rows = db.execute("SELECT * FROM %s ORDER BY rowid" % name) if kind == "table" else []
                found[name] = sql, list(rows)
            return found
    except sqlite3.DatabaseError as error:
        return {"integrity_check": str(error)}


def compare_files(backup, plain):
    found, expected = content(backup), content(plain)
    if found["integrity_check"] != [("ok",)]:
        raise Violation("the backup is damaged", found["integrity_check"])
    for name in sorted(found.keys() | expected.keys()):
        if found.get(name) != expected.get(name):
            short = [repr(side.get(name)).replace("\\x00", "")[:600] for side in (found, expected)]
            raise Violation("the backup differs", "%s is %s, but on the plain file %s" % (name, *short))


class Twin(Connection):
    def __init__(self, path, encoding):
        super().__init__(path, encoding)
        self.first_read = None  # the index of the call that took its snapshot
        self.may_have_expired = False  # its BLOB handle, by a write whose commit was refused
        self.was_rolled_back = False  # by a refusal, since its last ROLLBACK

    def open(self):
        super().open()
        self.sql("PRAGMA synchronous = OFF")

    def is_refused(self, name, arguments, seen):
        """Also errors that depend on what the twin lacks: the journal mode, an outdated schema, a refused write."""
        if seen.code == ERROR and name == "sql":
            return arguments[0].startswith("ALTER")
        if seen.code == ERROR and name == "start":
            return "journal_mode" in arguments[1]
        if seen.code == ERROR and name in ("step", "reset", "end"):
            return arguments[0] in self.settings
        if seen.code == ABORT and name in ("read", "write", "move") and self.may_have_expired:
            return True
        return is_refusal(seen.code)

    def has_something_to_undo(self):
        return self.state(None) == WRITING or self.is_in_transaction()

    def follow_refusal(self, name, arguments, seen):
        self.was_rolled_back |= seen.rolled_back
        self.may_have_expired = True
        if seen.rolled_back and self.state(None) == WRITING:
            self.do(name, *arguments)  # if this commits, the veto makes it roll back as the program has
        if arguments and arguments[0] in self.slots:
            self.end(arguments[0])
        if seen.rolled_back and self.has_something_to_undo():
            self.sql("BEGIN")
            self.sql("ROLLBACK")
        if arguments[:1] == ["RELEASE s"] and not seen.autocommit and not self.is_in_transaction():
            self.sql("SAVEPOINT s")  # after an I/O error SQLite rolls back, but keeps the savepoint

    def follow(self, name, arguments, seen):
        """Makes the call that has given the program `seen`. Returns its own answer if that differs."""
        if seen.code == NOT_MADE or name == "set":
            return None
        self.may_have_expired &= name != "blob"
        if name == "start" and "journal_mode" in arguments[1]:
            harmless = "PRAGMA main.journal_mode" if seen.rows == ["writes"] else "SELECT 'journal_mode'"
            arguments = [arguments[0], harmless, *arguments[2:]]
        if arguments[:1] == ["ROLLBACK"] and seen.code == DONE and self.was_rolled_back:
            self.sql("BEGIN")
        self.was_rolled_back &= arguments[:1] != ["ROLLBACK"]
        if name == "sql" and arguments[0].startswith(("ALTER", "DROP INDEX")):
            self.sql("SELECT * FROM nothing_")  # an unknown name brings the schema up to date, which these may not

        # SQLite also rolls back a statement of its own accord, to prepare it again. That has nothing to undo.
        self.vetoes = seen.rolled_back and self.has_something_to_undo()
        if self.is_refused(name, arguments, seen):
            self.follow_refusal(name, arguments, seen)
            has_lost_commit = seen.rolled_back and arguments[:1] == ["COMMIT"]
            own = seen if has_lost_commit else seen._replace(autocommit=not self.is_in_transaction())
        else:
            own = self.do(name, *arguments)
        self.vetoes = False
        has_same_rows = own.rows == seen.rows or (arguments and arguments[0] in self.settings)
        return None if has_same_rows and (own.code, own.autocommit) == (seen.code, seen.autocommit) else own

    def follow_snapshot(self, at, seen):
        """A call that the twin has left out may have begun a read transaction."""
        if seen.state != NONE and self.state() == NONE:
            self.sql("PRAGMA main.schema_version")
        if self.state() == NONE:
            self.first_read = None
        elif self.first_read is None:
            self.first_read = at


def first_difference(path, encoding, trace, order):
    """The index of the call, the twin's answer, and the index of the call that took the twin's snapshot. Or None."""
    with open(path, "wb") as file:
        file.write(first_file(encoding))
    twins = {}
    try:
        for at in order:
            (name, c, *arguments), seen = trace[at]
            twin = twins.get(c) or twins.setdefault(c, Twin(path, encoding))
            if c == OUTSIDE:
                own = twin.do(name, *arguments)
                own = own if own.code != DONE else None
            else:
                own = twin.follow(name, arguments, seen)
            if own is not None:
                return at, own, twin.first_read
            twin.follow_snapshot(at, seen)
        return None
    finally:
        for twin in twins.values():
            twin.close()


def moved(trace, order, first_read, at):
    """The order in which a transaction's calls from `first_read` on wait until the call `at`, or until its end if that
    is earlier. A transaction holds the write lock from its move on, so any later call has that version."""
    own = [i for i in range(first_read, at + 1) if trace[i][0][1] == trace[at][0][1]]
    last = next((i for i in own if trace[i][1].autocommit), at)
    waiting = [i for i in own if i < last]
    rest = [i for i in order if i not in waiting]
    return rest[:rest.index(last)] + waiting + rest[rest.index(last):]


def describe(call):
    name, _, *arguments = call
    return " ".join([name, *(word for word in arguments[:2] if isinstance(word, str))])


def replay(path, encoding, trace, may_move):
    """Leaves the final version in the file. `trace` has each call with its answer. Returns the number of moves."""
    order = list(range(len(trace)))
    moves = {}  # for the first read of each such transaction, the call that shows the move
    while difference := first_difference(path, encoding, trace, order):
        at, own, first_read = difference
        first_read = at if first_read is None else first_read
        call, seen = trace[at]
        new_order = moved(trace, order, first_read, at) if may_move and first_read not in moves else order
        if new_order == order:
            kind = "`%s` gave " % describe(call)
            kind += "other rows" if own.code == seen.code else "the code %d" % seen.code
            if first_read in moves:
                later, its_answer = trace[moves[first_read]]
                kind += ", judged by the version on which `%s` gave the code %d" % (describe(later), its_answer.code)
            raise Violation(kind, "the plain file gives %d %s %s" % (own.code, own.rows, own.message), at)
        order, moves[first_read] = new_order, at
    return len(moves)
