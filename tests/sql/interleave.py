"""Interleaves transactions under transactions=auto, and compares all that they read with plain SQLite.

    interleave.py LIBRARY DIRECTORY FIRST_SEED SEEDS

Several connections to a member take random turns, one statement at a time. Each has a twin on a plain file in WAL mode.
Until a transaction writes, its twin runs the same queries on the same snapshot. When it commits, or has moved to the
head before a query, the twin runs all of it again there. The output is JSON, with the counts of what happened.
"""
import collections
import ctypes
import json
import os
import random
import sqlite3
import sys

SQLITE, SQLITE_TXN_WRITE = ctypes.CDLL("libsqlite3.so.0"), 2
CONNECTIONS, STEPS, KEYS = 4, 1500, 120
WORDS = ["red", "green", "blue", "a\0b", "a"]
REALS = [0.1 + 0.2, 0.3, 1e-7 / 3, 2.5]  # the first two look alike with 15 digits

SCHEMA = """
    CREATE TABLE item(k INTEGER PRIMARY KEY, v INTEGER, name TEXT, price REAL, uid BLOB, body BLOB);
    CREATE INDEX item_name ON item(name);
    CREATE INDEX item_price ON item(price);
    CREATE TABLE log(i INTEGER PRIMARY KEY, what);
    CREATE TABLE parent(k INTEGER PRIMARY KEY);
    CREATE TABLE child(k INTEGER PRIMARY KEY, parent REFERENCES parent);
    CREATE TABLE late_child(k INTEGER PRIMARY KEY, parent REFERENCES parent DEFERRABLE INITIALLY DEFERRED);
    CREATE VIRTUAL TABLE doc USING fts5(text);
    CREATE VIRTUAL TABLE box USING rtree(k, low, high);
    WITH n(k) AS (SELECT 1 UNION ALL SELECT k + 1 FROM n WHERE k < %d)
    INSERT INTO item SELECT k, 0, 'item ' || k, k, x'00', zeroblob(k %% 9 * k) FROM n WHERE k %% 8 != 0;
    INSERT INTO doc VALUES('red');
    INSERT INTO box VALUES(0, 0, 1);
""" % KEYS


def query(sql, *params, rows=None):
    """`rows`: the program stops after so many."""
    def run(db):
        cursor = db.execute(sql, params[0] if params and isinstance(params[0], dict) else params)
        found = cursor.fetchall() if rows is None else cursor.fetchmany(rows)
        cursor.close()
        return found
    run.text = "%s %r" % (sql, params)
    return run


def read_blob(key, inside_query):
    def run(db):
        cursor = db.execute("SELECT k FROM item WHERE k >= ? LIMIT 3", (key - 1,)) if inside_query else None
        try:
            with db.blobopen("item", "uid", key, readonly=True) as blob:
                return blob.read()
        finally:
            if cursor is not None:
                cursor.close()
    run.text = "blob %d%s" % (key, ", inside a query" * inside_query)
    return run


def two_cursors(key):
    def run(db):
        return [(k, db.execute("SELECT v FROM item WHERE k = ?", (k + 40,)).fetchall())
                for k, in db.execute("SELECT k FROM item WHERE k >= ? LIMIT 3", (key,))]
    run.text = "two cursors %d" % key
    return run


def a_read(r, key):
    return r.choice([
        lambda: query("SELECT v, name, price, length(body) FROM item WHERE k = ?", key),
        lambda: query("SELECT v, name, price, body FROM item WHERE k = ?", key),
        lambda: query("SELECT v, uid FROM item WHERE k = :key AND v > :least", {"key": key, "least": -5}),
        lambda: query("SELECT count(*), sum(v) FROM item WHERE k BETWEEN ?1 AND ?1 + 3", key),
        lambda: query("SELECT k, v FROM item WHERE k >= ? ORDER BY k", key, rows=1),
        lambda: query("SELECT k FROM item WHERE name = ?", r.choice(WORDS)),
        lambda: query("SELECT k FROM item WHERE price = ?", r.choice(REALS)),
        lambda: query("SELECT k FROM item WHERE uid = ? AND k < 30", bytes([r.randrange(1, 4)])),
        lambda: query("SELECT counted(v) FROM item WHERE k = ?", key),
        lambda: query("SELECT max(i) FROM log"),
        lambda: query("SELECT rowid FROM doc WHERE doc MATCH ?", r.choice(WORDS[:3])),
        lambda: query("SELECT k FROM box WHERE low >= ? AND high <= ? + 20", key, key),
        lambda: query("SELECT count(*) FROM parent WHERE k = ?", key % 6),
        lambda: query("SELECT name FROM sqlite_master WHERE name LIKE 'extra%'"),
        lambda: query("PRAGMA user_version"),
        lambda: query("SELECT 1"),
        lambda: read_blob(key, r.random() < 0.5),
        lambda: two_cursors(key),
    ] + [lambda: query("SELECT v FROM item WHERE k = ?", key)] * 8)()


def a_write(r, key):
    return r.choice([
        lambda: query("REPLACE INTO item VALUES(?, ?, ?, ?, ?, zeroblob(?))", key, r.randrange(9), r.choice(WORDS),
                      r.choice(REALS), bytes([r.randrange(1, 4)]), r.choice([0, 40, 3000])),
        lambda: query("DELETE FROM item WHERE k = ?", key),
        lambda: query("UPDATE item SET uid = ? WHERE k = ?", bytes([r.randrange(1, 4)]), key),
        lambda: query("INSERT INTO log(what) VALUES(?) RETURNING i", key),
        lambda: query("REPLACE INTO doc(rowid, text) VALUES(?, ?)", key % 7, r.choice(WORDS[:3])),
        lambda: query("REPLACE INTO box VALUES(?, ?, ? + 5)", key % 9, key, key),
        lambda: query("REPLACE INTO %s VALUES(?, ?)" % r.choice(["child", "late_child"]), key % 4, key % 6),
        lambda: query(r.choice(["INSERT OR IGNORE INTO parent VALUES(?)", "DELETE FROM parent WHERE k = ?"]), key % 6),
        lambda: query("UPDATE item SET v = 1 WHERE k = -1"),
    ] * 4 + [lambda: query("UPDATE item SET v = v + 1 WHERE k = ? RETURNING v", key)] * 14 + [
        lambda: query(r.choice(["CREATE TABLE IF NOT EXISTS extra(x)", "DROP TABLE IF EXISTS extra",
                                "PRAGMA user_version = %d" % key]))])()


def a_transaction(r):
    """A list of (is it a write, statement). The last one commits."""
    def key():
        return r.randrange(1, 12) if r.random() < 0.4 else r.randrange(1, KEYS)

    by_savepoint = r.random() < 0.2
    steps, open_savepoints = [(False, query("SAVEPOINT outer" if by_savepoint else "BEGIN"))], 0
    if r.random() < 0.05:
        steps.append((False, query("PRAGMA defer_foreign_keys = ON")))
    for is_write in [False] * r.randrange(1, 4) + [r.random() < 0.7 for _ in range(r.randrange(4))]:
        if r.random() < 0.15:
            steps.append((False, query('SAVEPOINT "s %d"' % open_savepoints)))
            open_savepoints += 1
        steps.append((is_write, (a_write if is_write else a_read)(r, key())))
        if open_savepoints and r.random() < 0.4:
            open_savepoints = r.randrange(open_savepoints)
            steps.append((False, query('%s "s %d"' % (r.choice(["RELEASE", "ROLLBACK TO"]), open_savepoints))))
    return steps + [(False, query("RELEASE outer" if by_savepoint else "COMMIT"))]


class Connection:
    """One connection, with the hooks that a program may have."""

    def __init__(self, name):
        self.db = sqlite3.connect(name, uri=True, timeout=0, isolation_level=None)
        self.handle = ctypes.c_void_p.from_address(id(self.db) + object.__basicsize__)  # Python's first field
        self.calls = self.commits = 0
        self.db.execute("PRAGMA foreign_keys = ON")
        self.db.create_function("counted", 1, self.counted)

    def counted(self, value):
        self.calls += 1
        return value

    def hook_commits(self):
        def count(_):
            self.commits += 1
            return 0
        self.hook = ctypes.CFUNCTYPE(ctypes.c_int, ctypes.c_void_p)(count)
        SQLITE.sqlite3_commit_hook(self.handle, self.hook, None)

    def run(self, statement):
        """What the program sees: rows or an error, whether it is in a transaction, and the calls of its hooks."""
        self.calls = self.commits = 0
        try:
            result = statement(self.db)
        except sqlite3.Error as error:
            result = error.sqlite_errorname
        return result, self.db.in_transaction, self.calls, self.commits


class Client:
    def __init__(self, number, member, plain, counts):
        self.own, self.twin, self.counts = Connection(member), Connection(plain), counts
        if number % 2:
            self.own.hook_commits()
            self.twin.hook_commits()
        if number == 2:
            self.own.db.set_authorizer(lambda *_: sqlite3.SQLITE_OK)
            self.own.db.set_progress_handler(lambda: 0, 10)
        self.todo = []

    def give_up(self, why):
        self.counts[why] += 1
        self.todo = []
        for connection in self.own, self.twin:
            connection.db.rollback()

    def replay(self, what):
        """Runs the whole transaction so far on the newest version of the plain file."""
        self.twin.db.rollback()
        for statement, seen in self.done:
            expected = self.twin.run(statement)
            assert seen == expected, "%s: %s gave %.300r, but %.300r in plain SQLite, in:\n%s" % (
                what, statement.text, seen, expected, "\n".join("  %s -> %.200r" % (s.text, x) for s, x in self.done))

    def step(self, r):
        if not self.todo:
            self.todo, self.done, self.has_written, self.read_at = a_transaction(r), [], False, None
        is_write, statement = self.todo.pop(0)
        seen = self.own.run(statement)
        self.done.append((statement, seen))
        if str(seen[0]).startswith("SQLITE_BUSY"):
            assert is_write, "%s failed with %s" % (statement.text, seen[0])
            return self.give_up(seen[0])
        if is_write and SQLITE.sqlite3_txn_state(self.own.handle, None) != SQLITE_TXN_WRITE:
            return self.give_up("had nothing to create or drop")  # nothing tells on which snapshot it is now
        self.has_written = self.has_written or is_write
        if not self.has_written:
            if seen != self.twin.run(statement):
                self.replay("before the first write")
                self.counts["moves before a query"] += 1
            if self.read_at is None and "FROM" in statement.text:
                self.read_at = self.counts["commits"]
        elif not self.todo and seen[1]:
            self.give_up("refused by a foreign key")
        elif not self.todo:
            self.replay("in commit order")
            self.counts["upgrades"] += self.read_at not in (None, self.counts["commits"])
            self.counts["commits"] += 1


def run_seed(directory, seed, counts):
    r = random.Random(seed)
    member = "file:%s/member-%d.db?bind=127.0.0.1:0&transactions=auto" % (directory, seed)
    plain = "file:%s/plain-%d.db" % (directory, seed)
    settings = "PRAGMA page_size = %d; PRAGMA auto_vacuum = %d; PRAGMA encoding = '%s'; PRAGMA journal_mode = WAL;" % (
        r.choice([1024, 4096, 4096, 8192]), r.choice([0, 0, 1]), r.choice(["UTF-8", "UTF-8", "UTF-16le"]))
    first = [Connection(name) for name in (member, plain)]
    for connection in first:
        connection.db.executescript(settings + SCHEMA)
    clients = [Client(number, member, plain, counts) for number in range(CONNECTIONS)]
    for client in clients:
        client.twin.db.execute("PRAGMA synchronous = OFF")
    for _ in range(STEPS):
        client = r.choice(clients)
        client.step(r)
        while client.todo and (client.has_written or r.random() < 0.3) and r.random() < 0.97:
            client.step(r)  # others can only fail while it has the write lock
    for client in clients:
        client.give_up("unfinished")
    for table in "item", "log", "parent", "child", "late_child", "doc", "box":
        found, expected = (c.db.execute("SELECT rowid, * FROM " + table).fetchall() for c in first)
        assert found == expected, "the table %s differs" % table
    assert first[0].db.execute("PRAGMA integrity_check").fetchall() == [("ok",)]
    for client in clients:
        client.own.db.close()
    first[0].db.execute("SELECT dust_leave()")


def main(library, directory, first, count):
    loader = sqlite3.connect(":memory:")
    loader.enable_load_extension(True)
    loader.load_extension(library)
    counts = collections.Counter()
    for seed in range(int(first), int(first) + int(count)):
        try:
            run_seed(os.path.abspath(directory), seed, counts)
        except AssertionError as error:
            sys.exit("seed %d: %s" % (seed, error))
    print(json.dumps(dict(counts, sqlite=sqlite3.sqlite_version)))


if __name__ == "__main__":
    main(*sys.argv[1:])
