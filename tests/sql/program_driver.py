"""Makes the calls of program_calls.py through SQLite's C interface, and says what each has seen.

As a program, with the database's path, this is the application under test: it answers requests that come as lines of
JSON. program_replay.py uses the same class on a plain file."""
import collections
import ctypes as C
import functools
import json
import sys
import zlib

import capi
import program_calls
from capi import DONE, I, L, P, ROW, S, sqlite

for result, name, arguments in [
        (I, "bind_int64", [P, I, L]), (I, "bind_double", [P, I, C.c_double]), (I, "clear_bindings", [P]),
        (I, "bind_text64", [P, I, S, C.c_ulonglong, P, C.c_ubyte]), (I, "column_bytes16", [P, I]),
        (P, "column_text16", [P, I]),
        (I, "extended_errcode", [P]), (I, "stmt_readonly", [P])]:
    function = getattr(capi.lib, "sqlite3_" + name)
    function.restype, function.argtypes = result, arguments
    setattr(sqlite, name, function)

INTEGER, FLOAT, TEXT, BLOB = 1, 2, 3, 4
NONE, READING, WRITING = 0, 1, 2  # of sqlite3_txn_state
ERROR, ABORT, BUSY, IOERR, VETOED = 1, 4, 5, 10, 531
NOT_MADE = -1  # as a call's code: it does not apply, as when its cursor is not open
ON_OPEN_SLOT = {"step", "reset", "clear", "bind", "end", "read", "write", "move"}  # a slot has a cursor or BLOB handle

# `code` is SQLite's. `rows` are what the call has read. The other fields describe the connection afterwards.
Answer = collections.namedtuple("Answer", "code rows autocommit state rolled_back message")


def is_refusal(code):
    """May a call fail like this because of what others do, whatever the database holds?"""
    return code == VETOED or (code > 0 and code & 0xff in (BUSY, IOERR))


def text(stmt, i, reading):
    """The bytes that one way of reading a text gives."""
    if reading == "size16":
        n = sqlite.column_bytes16(stmt, i)
        at = sqlite.column_text16(stmt, i)
    elif reading == "utf16":
        at = sqlite.column_text16(stmt, i)
        n = sqlite.column_bytes16(stmt, i)
    else:
        at = sqlite.column_text(stmt, i) if reading == "utf8" else sqlite.column_blob(stmt, i)
        n = sqlite.column_bytes(stmt, i)
    return C.string_at(at, n) if at else b""


def brief(data):
    return "%d bytes %08x" % (len(data), zlib.crc32(data))


def value(stmt, i, reading):
    kind = sqlite.column_type(stmt, i)
    if kind == INTEGER:
        return sqlite.column_int64(stmt, i)
    if kind == FLOAT:
        return sqlite.column_double(stmt, i)
    return brief(text(stmt, i, reading if kind == TEXT else "stored")) if kind in (TEXT, BLOB) else None


@functools.cache
def first_version(encoding):
    """A connection to a copy in memory."""
    db = Connection(":memory:", encoding)
    assert db.script(program_calls.schema(encoding))[0] == 0
    return db


class Connection:
    """Each method in the second half is a call. It returns a code and rows."""

    def __init__(self, path, encoding):
        self.path, self.encoding = path, encoding
        self.vetoes = self.rolled_back = False
        self.slots, self.readings, self.bound, self.message = {}, {}, [], ""
        self.settings = set()  # the slots whose latest cursor is one of PRAGMA journal_mode
        self.callbacks = capi.ASKED(lambda _: self.vetoes), capi.TOLD(self.on_rollback), capi.FUNCTION(self.on_query)
        self.open()

    def open(self):
        self.db = P()
        code = sqlite.open_v2(self.path.encode(), C.byref(self.db), capi.READWRITE | capi.URI, None)
        assert code == 0, sqlite.errmsg(self.db)
        sqlite.extended_result_codes(self.db, 1)
        sqlite.commit_hook(self.db, self.callbacks[0], None)
        sqlite.rollback_hook(self.db, self.callbacks[1], None)
        sqlite.create_function(self.db, b"query", 1, 1, None, self.callbacks[2], None, None)

    def close(self):
        for slot in list(self.slots):
            self.end(slot)
        assert sqlite.close(self.db) == 0

    def on_rollback(self, _):
        self.rolled_back = True

    def on_query(self, context, _, arguments):
        """The SQL function query(SQL), whose result depends on all rows."""
        code, rows = self.script(sqlite.value_text(arguments[0]).decode())
        if code == 0:
            sqlite.result_int64(context, zlib.crc32(repr(rows).encode()))
        else:
            sqlite.result_error_code(context, code)

    def state(self, name=b"main"):
        return sqlite.txn_state(self.db, name)

    def is_in_transaction(self):
        return not sqlite.get_autocommit(self.db)

    def can_make(self, name, arguments):
        if name in ON_OPEN_SLOT:
            return arguments[0] in self.slots
        if name in ("start", "blob"):
            return arguments[0] not in self.slots
        if name == "reopen":
            return not self.slots
        if name == "restore":
            return not self.settings & self.slots.keys()  # beside that PRAGMA, it can damage a plain file too

        # After SAVEPOINT, a BEGIN IMMEDIATE that fails and ROLLBACK TO, plain SQLite 3.40 can find the database empty.
        return not (name == "sql" and arguments[0].startswith("BEGIN ") and self.is_in_transaction())

    def is_spent(self, slot, code):
        """The program closes a cursor or handle after an error that its twin in the replay may not get."""
        if slot in program_calls.BLOBS and code == ABORT:
            return True
        return is_refusal(code) or (code == ERROR and slot in self.settings)

    def do(self, name, *arguments):
        self.rolled_back, self.message = False, ""
        code, rows = getattr(self, name)(*arguments) if self.can_make(name, arguments) else (NOT_MADE, [])
        if name in ON_OPEN_SLOT and arguments[0] in self.slots and self.is_spent(arguments[0], code):
            self.end(arguments[0])
        return Answer(code, rows, not self.is_in_transaction(), self.state(), self.rolled_back, self.message)

    def noted(self, code):
        if code not in (0, ROW, DONE) and not self.message:
            self.message = sqlite.errmsg(self.db).decode(errors="replace")
        return code

    def prepare(self, sql):
        stmt = P()
        return self.noted(sqlite.prepare_v2(self.db, sql.encode(), -1, C.byref(stmt), None)), stmt

    def bind_all(self, stmt, values, encoding):
        code = 0
        for i, v in enumerate(values, 1):
            if isinstance(v, str):
                self.bound.append(v.encode(encoding))  # SQLite makes no copy
                code = sqlite.bind_text64(stmt, i, self.bound[-1], len(self.bound[-1]), None,
                                          program_calls.ENCODINGS.index(encoding) + 1)
            else:
                code = (sqlite.bind_int64 if isinstance(v, int) else sqlite.bind_double)(stmt, i, v)
        return code

    def fetch(self, stmt, n, reading):
        rows, code = [], ROW
        while len(rows) < n and (code := sqlite.step(stmt)) == ROW:
            rows.append([value(stmt, i, reading) for i in range(sqlite.column_count(stmt))])
        return self.noted(code), rows

    def script(self, statements):
        rows = []
        for sql in statements.split(";"):
            code, more = self.sql(sql)
            rows += more
            if code != DONE:
                return code, rows
        return 0, rows

    def copy(self, source, target):
        backup = sqlite.backup_init(target.db, b"main", source.db, b"main")
        if not backup:
            return target.noted(sqlite.extended_errcode(target.db))
        code = sqlite.backup_step(backup, -1)
        sqlite.backup_finish(backup)
        return code

    # ---- the calls ----

    def sql(self, sql, values=(), reading="utf8"):
        code, stmt = self.prepare(sql)
        if code != 0:
            return code, []
        self.bind_all(stmt, values, "UTF-16le" if reading == "utf16" else "UTF-8")
        code, rows = self.fetch(stmt, sys.maxsize, reading)
        sqlite.finalize(stmt)
        if code == DONE and sql.startswith(("INSERT", "UPDATE", "DELETE")):
            rows.append(["changes", sqlite.changes(self.db)])
        return code, rows

    def set(self, pragma):
        return self.sql(pragma)

    def veto(self, sql):
        self.vetoes = True
        answer = self.sql(sql)
        self.vetoes = False
        return answer

    def start(self, slot, sql, values, n, reading):
        """Binds text in the database's encoding. Otherwise SQLite makes a copy, which `clear` frees while in use."""
        (self.settings.add if "journal_mode" in sql else self.settings.discard)(slot)
        code, stmt = self.prepare(sql)
        if code != 0:
            return code, []
        self.slots[slot], self.readings[slot] = stmt, reading
        self.bind_all(stmt, values, self.encoding)
        code, rows = self.step(slot, n)
        if code not in (ROW, DONE):
            self.end(slot)
        elif slot in self.settings:
            # Where the PRAGMA counts as a write, other statements do not commit until it has ended.
            rows = ["reads" if sqlite.stmt_readonly(stmt) else "writes"]
        return code, rows

    def step(self, slot, n):
        return self.fetch(self.slots[slot], n, self.readings[slot])

    def reset(self, slot):
        return self.noted(sqlite.reset(self.slots[slot])), []

    def clear(self, slot):
        return sqlite.clear_bindings(self.slots[slot]), []

    def bind(self, slot, values):
        return self.bind_all(self.slots[slot], values, self.encoding), []

    def end(self, slot):
        close = sqlite.blob_close if slot in program_calls.BLOBS else sqlite.finalize
        return self.noted(close(self.slots.pop(slot))), []

    def blob(self, slot, table, rowid, writes):
        blob = P()
        code = self.noted(sqlite.blob_open(self.db, b"main", table.encode(), b"body", rowid, writes, C.byref(blob)))
        if code == 0:
            self.slots[slot] = blob

        # SQLite says ERROR if it is locked out of the schema.
        return BUSY if self.message == "database is locked" else code, []

    def read(self, slot):
        data = C.create_string_buffer(sqlite.blob_bytes(self.slots[slot]))
        code = self.noted(sqlite.blob_read(self.slots[slot], data, len(data), 0))
        return code, [brief(data.raw)] if code == 0 else []

    def write(self, slot, byte):
        n = sqlite.blob_bytes(self.slots[slot])
        return self.noted(sqlite.blob_write(self.slots[slot], bytes([byte]) * n, n, 0)), []

    def move(self, slot, rowid):
        return self.noted(sqlite.blob_reopen(self.slots[slot], rowid)), []

    def backup(self):
        copy = Connection(":memory:", self.encoding)
        code, rows = self.copy(self, copy), []
        if code == DONE:
            rows = [brief(repr(copy.script("SELECT * FROM stock; SELECT * FROM orders; SELECT * FROM log")).encode())]
        copy.close()
        return code, rows

    def restore(self):
        return self.copy(first_version(self.encoding), self), []

    def reopen(self):
        self.close()
        self.open()
        return 0, []


class Program:
    """Each method is a request."""

    def __init__(self, path, library=None, uri=None):
        self.path, self.connections = path, []
        if library:
            capi.Api(library)
            self.host = Connection(uri, "UTF-8")  # keeps the member running

    def begin(self, encoding, journal_mode, n):
        """Puts the first version back, and opens the connections."""
        first = Connection(self.path, encoding)
        for call in [("set", "PRAGMA journal_mode = delete"), ("restore",), ("reopen",),
                     ("set", "PRAGMA journal_mode = " + journal_mode)]:
            sqlite.busy_timeout(first.db, 60000)
            answer = first.do(*call)
            assert answer.code in (0, DONE), (call, answer)
        first.close()
        self.connections = [Connection(self.path, encoding) for _ in range(n)]

    def calls(self, calls):
        return [self.connections[c].do(name, *arguments) for name, c, *arguments in calls]

    def end(self):
        while self.connections:
            self.connections.pop().close()


def main():
    program = Program(*sys.argv[1:])
    for line in sys.stdin:
        name, *arguments = json.loads(line)
        print(json.dumps(getattr(program, name)(*arguments)), flush=True)


if __name__ == "__main__":
    main()
