"""SQLite's C interface, one call after the other: what Python's own module hides.

An operation is a list: its name, the connection, and what the function do_NAME takes besides. The answer is a text: the
result code, the rows, the message, and what the connection says of itself afterwards. Run with the path of the library, this
answers the operations that come as lines of JSON; same.py does so with a member, and uses the same functions itself for plain
SQLite."""
import ctypes as C
import hashlib
import json
import sys
import types

ROW, DONE = 100, 101
READONLY, READWRITE = 1, 6
URI = 0x40
P, I, L, S = C.c_void_p, C.c_int, C.c_longlong, C.c_char_p
ASKED = C.CFUNCTYPE(I, P)  # of progress and of commits
TOLD = C.CFUNCTYPE(None, P)
UPDATED = C.CFUNCTYPE(None, P, I, S, S, L)
FUNCTION = C.CFUNCTYPE(None, P, I, C.POINTER(P))
OUT = C.POINTER(P)
lib = C.CDLL("libsqlite3.so.0")
sqlite = types.SimpleNamespace()  # its functions, without the prefix
for result, functions in {
        I: {"open_v2": [S, OUT, I, S], "close": [P], "prepare_v2": [P, S, I, OUT, OUT], "step": [P], "reset": [P], "finalize": [P],
            "column_count": [P], "column_type": [P, I], "column_bytes": [P, I], "changes": [P], "total_changes": [P],
            "get_autocommit": [P], "txn_state": [P, S], "extended_result_codes": [P, I], "busy_timeout": [P, I],
            "trace_v2": [P, C.c_uint, P, P], "create_function": [P, S, I, I, P, FUNCTION, P, P], "db_cacheflush": [P],
            "db_release_memory": [P], "blob_open": [P, S, S, S, L, I, OUT], "blob_close": [P], "blob_read": [P, P, I, I],
            "blob_write": [P, P, I, I], "blob_bytes": [P], "blob_reopen": [P, L], "backup_step": [P, I], "backup_finish": [P],
            "backup_remaining": [P], "deserialize": [P, S, P, L, L, C.c_uint], "enable_load_extension": [P, I],
            "load_extension": [P, S, S, C.POINTER(S)]},
        L: {"column_int64": [P, I], "last_insert_rowid": [P]},
        C.c_double: {"column_double": [P, I]},
        S: {"errmsg": [P], "value_text": [P]},
        P: {"column_blob": [P, I], "column_text": [P, I], "backup_init": [P, S, P, S], "serialize": [P, S, C.POINTER(L), C.c_uint],
            "commit_hook": [P, ASKED, P], "rollback_hook": [P, TOLD, P], "update_hook": [P, UPDATED, P]},
        None: {"progress_handler": [P, I, ASKED, P], "interrupt": [P], "result_int64": [P, L],
               "result_error_code": [P, I]}}.items():
    for name, arguments in functions.items():
        function = getattr(lib, "sqlite3_" + name)
        function.restype, function.argtypes = result, arguments
        setattr(sqlite, name, function)


def digest(data):
    return hashlib.md5(data).hexdigest()[:10]


def value(stmt, i):
    kind = sqlite.column_type(stmt, i)
    if kind in (1, 2):
        return repr(sqlite.column_int64(stmt, i) if kind == 1 else sqlite.column_double(stmt, i))
    if kind == 5:
        return "NULL"
    at = sqlite.column_blob(stmt, i) if kind == 4 else sqlite.column_text(stmt, i)
    data = C.string_at(at, sqlite.column_bytes(stmt, i)) if at else b""
    if len(data) > 60:
        data = data[:20] + b"~%d~" % len(data) + digest(data).encode()
    return ("x" if kind == 4 else "'") + data.decode("latin-1")


def show(rows):
    if len(rows) > 8 or sum(map(len, rows)) > 400:
        return "%d rows %s %s" % (len(rows), digest("\n".join(rows).encode("latin-1")), " ; ".join(rows[:3])[:150])
    return " ; ".join(rows)


class Connection:
    def __init__(self, path, flags, hooks, traced, first):
        self.db, self.log, self.stmts, self.blobs, self.veto, self.version = P(), [], {}, {}, 0, None
        self.rc = sqlite.open_v2(path.encode(), C.byref(self.db), flags, None)
        if self.rc != 0:
            return
        sqlite.extended_result_codes(self.db, 1)
        self.kept = [ASKED(self.on_commit), TOLD(lambda _: self.log.append("rollback")), UPDATED(self.on_update),
                     FUNCTION(self.run)]
        if hooks:
            sqlite.commit_hook(self.db, self.kept[0], None)
            sqlite.rollback_hook(self.db, self.kept[1], None)
            sqlite.update_hook(self.db, self.kept[2], None)
        if traced:
            sqlite.trace_v2(self.db, 0, None, None)
        self.exec(first)
        self.exec("BEGIN IMMEDIATE; ROLLBACK")  # so that dust knows whether its hook is at work
        self.log = []
        sqlite.create_function(self.db, b"run", 1, 1, None, self.kept[3], None, None)

    def on_commit(self, _):
        self.log.append("commit")
        self.veto, veto = 0, self.veto
        return veto

    def on_update(self, _, what, schema, table, rowid):
        self.log.append("%d %s %d" % (what, table.decode(), rowid))

    def run(self, context, _, arguments):
        """The SQL function run(SQL)."""
        rc, rows, _ = self.exec(sqlite.value_text(arguments[0]).decode())
        if rc == 0:
            sqlite.result_int64(context, len(rows))
        else:
            sqlite.result_error_code(context, rc)

    def error(self):
        return sqlite.errmsg(self.db).decode("utf-8", "replace")

    def state(self):
        log, self.log = self.log, []
        if len(log) > 12:
            log = log[:4] + ["%d:%s" % (len(log), digest("".join(log).encode()))] + log[-2:]
        numbers = (sqlite.changes(self.db), sqlite.total_changes(self.db), sqlite.last_insert_rowid(self.db),
                   sqlite.get_autocommit(self.db), sqlite.txn_state(self.db, None))
        return "changes=%d total=%d rowid=%d autocommit=%d state=%d " % numbers + ",".join(log)

    def rows(self, stmt, n):
        """Step until there are n rows, or no more."""
        rows = []
        while len(rows) < n:
            rc = sqlite.step(stmt)
            if rc != ROW:
                return rc, rows
            rows.append("|".join(value(stmt, i) for i in range(sqlite.column_count(stmt))))
        return ROW, rows

    def exec(self, sql):
        """The code (0: all is done), the rows of all statements, and the message."""
        text = C.create_string_buffer(sql.encode())
        at, all_rows = C.addressof(text), []
        while True:
            stmt, tail = P(), P()
            rc = sqlite.prepare_v2(self.db, C.cast(at, S), -1, C.byref(stmt), C.byref(tail))
            if rc != 0 or not stmt:
                return rc, all_rows, self.error() if rc != 0 else ""
            rc, rows = self.rows(stmt, sys.maxsize)
            all_rows += rows
            message = self.error() if rc != DONE else ""
            sqlite.finalize(stmt)
            if rc != DONE:
                return rc, all_rows, message
            at = tail.value


class Api:
    def __init__(self, extension=None):
        self.conns, self.backups = {}, {}
        if extension is not None:
            db, why = P(), S()
            sqlite.open_v2(b":memory:", C.byref(db), READWRITE, None)
            sqlite.enable_load_extension(db, 1)
            if sqlite.load_extension(db, extension.encode(), None, C.byref(why)) != 0:
                raise RuntimeError(why.value.decode())
            sqlite.close(db)

    def do(self, op):
        if op[0] not in ("backup_step", "backup_finish"):  # what a backup is made into is not to be used meanwhile
            for pair in [p for p in self.backups if p[1] == op[1] or (op[0] in ("backup", "copy") and op[2] in p)]:
                sqlite.backup_finish(self.backups.pop(pair))
        return getattr(self, "do_" + op[0])(*op[1:])

    def end(self, c, rc, rows=(), message=""):
        return "%d [%s] %s || %s" % (rc, show(rows), message, self.conns[c].state())

    def idle(self, c):
        """Nothing is under way on it any more."""
        k = self.conns[c]
        for pair in [p for p in self.backups if c in p]:
            sqlite.backup_finish(self.backups.pop(pair))
        for stmt in k.stmts.values():
            sqlite.finalize(stmt)
        for blob in k.blobs.values():
            sqlite.blob_close(blob)
        k.stmts, k.blobs = {}, {}
        return k

    def do_open(self, c, path, readonly=False, hooks=False, traced=False, first=""):
        if c in self.conns:
            self.do_close(c)
        self.conns[c] = Connection(path, (READONLY if readonly else READWRITE) | URI, hooks, traced, first)
        return str(self.conns[c].rc)

    def do_close(self, c):
        self.idle(c)
        return str(sqlite.close(self.conns.pop(c).db))

    def do_sql(self, c, sql):
        return self.end(c, *self.conns[c].exec(sql))

    def do_veto(self, c, sql):
        """The commit hook turns this commit into a rollback, if it is set."""
        self.conns[c].veto = 1
        result = self.conns[c].exec(sql)
        self.conns[c].veto = 0
        return self.end(c, *result)

    def do_progress(self, c, n, sql):
        """Interrupted after n steps of SQLite's machine."""
        stop = ASKED(lambda _: 1)
        sqlite.progress_handler(self.conns[c].db, n, stop, None)
        result = self.conns[c].exec(sql)
        sqlite.progress_handler(self.conns[c].db, 0, C.cast(None, ASKED), None)
        return self.end(c, *result)

    def do_prepare(self, c, slot, sql, n):
        """And step until there are n rows."""
        k, stmt = self.conns[c], P()
        if slot in k.stmts:
            sqlite.finalize(k.stmts.pop(slot))
        rc = sqlite.prepare_v2(k.db, sql.encode(), -1, C.byref(stmt), None)
        if rc == 0:
            k.stmts[slot] = stmt
        return self.end(c, rc, (), k.error()) if rc != 0 or n == 0 else self.do_step(c, slot, n)

    def do_step(self, c, slot, n):
        k = self.conns[c]
        if slot not in k.stmts:
            return "-"
        rc, rows = k.rows(k.stmts[slot], n)
        return self.end(c, rc, rows, k.error() if rc not in (ROW, DONE) else "")

    def do_reset(self, c, slot):
        k = self.conns[c]
        return self.end(c, sqlite.reset(k.stmts[slot])) if slot in k.stmts else "-"

    def do_finalize(self, c, slot):
        k = self.conns[c]
        return self.end(c, sqlite.finalize(k.stmts.pop(slot))) if slot in k.stmts else "-"

    def do_interrupt(self, c):
        sqlite.interrupt(self.conns[c].db)
        return self.end(c, 0)

    def do_flush(self, c):
        return self.end(c, sqlite.db_cacheflush(self.conns[c].db))

    def do_release(self, c):
        return self.end(c, sqlite.db_release_memory(self.conns[c].db))

    def do_version(self, c):
        """Has somebody else changed it since it was asked last?"""
        k = self.conns[c]
        rc, rows, _ = k.exec("PRAGMA data_version")
        k.version, before = rows, k.version
        return "%d %s" % (rc, "same" if before in (None, rows) else "changed")

    def do_blob(self, c, slot, table, column, rowid, write):
        k, blob = self.conns[c], P()
        if slot in k.blobs:
            sqlite.blob_close(k.blobs.pop(slot))
        rc = sqlite.blob_open(k.db, b"main", table.encode(), column.encode(), rowid, write, C.byref(blob))
        if rc == 0:
            k.blobs[slot] = blob
        return self.end(c, rc, [str(sqlite.blob_bytes(blob))] if rc == 0 else (), k.error() if rc != 0 else "")

    def do_blob_read(self, c, slot, at, n):
        data = C.create_string_buffer(n)
        blob = self.conns[c].blobs.get(slot)
        return self.end(c, sqlite.blob_read(blob, data, n, at), [digest(data.raw)]) if blob else "-"

    def do_blob_write(self, c, slot, at, n):
        blob = self.conns[c].blobs.get(slot)
        return self.end(c, sqlite.blob_write(blob, b"w" * n, n, at)) if blob else "-"

    def do_blob_reopen(self, c, slot, rowid):
        blob = self.conns[c].blobs.get(slot)
        return self.end(c, sqlite.blob_reopen(blob, rowid)) if blob else "-"

    def do_blob_close(self, c, slot):
        blob = self.conns[c].blobs.pop(slot, None)
        return self.end(c, sqlite.blob_close(blob)) if blob else "-"

    def do_backup(self, c, to):
        backup = sqlite.backup_init(self.conns[to].db, b"main", self.conns[c].db, b"main")
        if backup:
            self.backups[c, to] = backup
        return "begun" if backup else self.conns[to].error()

    def do_backup_step(self, c, to, n):
        backup = self.backups.get((c, to))
        return "%d left=%d" % (sqlite.backup_step(backup, n), sqlite.backup_remaining(backup)) if backup else "-"

    def do_backup_finish(self, c, to):
        return self.end(to, sqlite.backup_finish(self.backups.pop((c, to)))) if (c, to) in self.backups else "-"

    def do_copy(self, c, to):
        """What one has becomes the content of another, in memory."""
        self.idle(to).exec("ROLLBACK")
        n = L()
        data = sqlite.serialize(self.conns[c].db, b"main", C.byref(n), 0)
        if not data:
            return "nothing"
        modes = (C.c_ubyte * 2).from_address(data + 18)
        modes[0] = modes[1] = 1  # WAL is not for a database in memory
        return "%d %d" % (n.value, sqlite.deserialize(self.conns[to].db, b"main", data, n.value, n.value, 3))


def main():
    api = Api(*sys.argv[1:])
    for line in sys.stdin:
        print(json.dumps(api.do(json.loads(line))), flush=True)


if __name__ == "__main__":
    main()
