#!/usr/bin/python3
"""The same random calls on a member and on plain SQLite in WAL mode, step by step: the same answers.

    tests/sql/same.py [--first N] [--seeds N] [--steps N] [--processes 1|2|3] [--restarts N] [--members] [-v]
                      [--view old|current] [--rollback]

Several connections take turns, in the state that SQL and chance bring them into: statements half read, savepoints, blobs and
backups under way. With several processes on the member, those end now and then (--restarts: so many in a hundred steps), by
themselves or not, and what the others are doing goes on. With --members, each has a member of its own. With --view,
each has that SQLite linked in and runs under `dust run --builtin-sqlite`, and the plain side has the same SQLite.
With --rollback, one such process and the plain side use a rollback journal.

What is not the same, and said to be so in docs/sqlite-differences.md, is told in verdict()."""
import argparse
import json
import os
import random
import re
import select
import sys
import time

HERE = os.path.dirname(os.path.abspath(__file__))
sys.path[:0] = [HERE, os.path.join(os.path.dirname(HERE), "lib")]

import capi  # noqa: E402
import cluster  # noqa: E402
import static_sqlite  # noqa: E402

SCHEMA = """
    CREATE TABLE a(id INTEGER PRIMARY KEY, k INT UNIQUE, v, CHECK(k <> 13));
    CREATE TABLE b(id INTEGER PRIMARY KEY AUTOINCREMENT, k INT NOT NULL, v TEXT COLLATE NOCASE, g INT AS (k * 2) STORED,
        h AS (v || '!') VIRTUAL);
    CREATE INDEX bk ON b(k, v);
    CREATE INDEX bh ON b(h) WHERE k > 5;
    CREATE TABLE w(a INT, b TEXT, c, PRIMARY KEY(a, b)) WITHOUT ROWID;
    CREATE TABLE p(id INTEGER PRIMARY KEY, n UNIQUE);
    CREATE TABLE ch(id INTEGER PRIMARY KEY, p REFERENCES p(id) ON DELETE CASCADE ON UPDATE SET NULL,
        q REFERENCES p(n) DEFERRABLE INITIALLY DEFERRED);
    CREATE TABLE log(id INTEGER PRIMARY KEY, what);
    CREATE TABLE blobs(id INTEGER PRIMARY KEY, x BLOB);
    CREATE TABLE c0(x, y);
    CREATE TABLE c1(x, y);
    CREATE VIRTUAL TABLE f USING fts5(x, y);
    CREATE VIRTUAL TABLE r USING rtree(id, x0, x1);
    INSERT INTO a(k, v) WITH r(i) AS (SELECT 20 UNION ALL SELECT i + 1 FROM r WHERE i < 60) SELECT i, 'v' || i FROM r;
    INSERT INTO b(k, v) SELECT k, v FROM a;
    INSERT INTO p SELECT id, k FROM a;
    INSERT INTO ch(p, q) SELECT id, n FROM p WHERE id % 3 = 0;
    INSERT INTO blobs VALUES(1, zeroblob(100)), (2, zeroblob(20000)), (3, zeroblob(5000));
    CREATE TRIGGER t1 AFTER INSERT ON a WHEN new.k % 7 = 0 BEGIN INSERT INTO log(what) VALUES('a' || new.k); END;
    CREATE TRIGGER t2 BEFORE INSERT ON a WHEN new.k % 31 = 1 BEGIN SELECT RAISE(IGNORE); END;
    CREATE TRIGGER t3 AFTER UPDATE ON a WHEN new.k % 31 = 2 BEGIN SELECT RAISE(ABORT, 'abort'); END;
    CREATE TRIGGER t4 AFTER INSERT ON b WHEN new.k % 31 = 3 BEGIN SELECT RAISE(FAIL, 'fail'); END;
    CREATE TRIGGER t5 AFTER DELETE ON b WHEN old.k % 37 = 4 BEGIN SELECT RAISE(ROLLBACK, 'rollback'); END;
    CREATE VIEW av AS SELECT id, k, length(v) AS n FROM a;
    CREATE TRIGGER t6 INSTEAD OF INSERT ON av BEGIN
        INSERT OR REPLACE INTO a(id, k, v) VALUES(new.id, new.k, zeroblob(new.n));
    END;
    """
TABLES = {"a": "id", "b": "id", "w": "a", "p": "id", "ch": "id", "log": "id", "blobs": "id", "f": "rowid", "r": "id"}
CONTENT = ["PRAGMA integrity_check", "PRAGMA foreign_key_check", "SELECT type, name, sql FROM main.sqlite_schema",
           "SELECT * FROM main.sqlite_sequence", "PRAGMA page_count", "PRAGMA freelist_count", "PRAGMA user_version",
           "PRAGMA schema_version"] + ["SELECT * FROM main." + t for t in TABLES]
SIZES = [1, 10, 100, 1000, 4000, 20000]
PRAGMAS = """
    foreign_keys=0 foreign_keys=1 foreign_keys=1 user_version=7 user_version=8 application_id=9 page_size=512 page_size=8192
    auto_vacuum=0 auto_vacuum=1 auto_vacuum=2 incremental_vacuum incremental_vacuum(3) cache_size=1 cache_size=3 cache_size=10
    cache_size=2000 cache_spill=0 cache_spill=1 cache_spill=50 query_only=1 query_only=0 query_only=0 query_only=0
    defer_foreign_keys=1 defer_foreign_keys=0 recursive_triggers=1 recursive_triggers=0 reverse_unordered_selects=1
    reverse_unordered_selects=0 main.journal_mode=WAL main.journal_mode synchronous=0 synchronous=1 synchronous=2 synchronous
    max_page_count=30 max_page_count=100 max_page_count=1000000 max_page_count=1000000 schema_version=100 schema_version=101
    foreign_key_check integrity_check quick_check table_info(a) secure_delete=0 secure_delete=1 optimize temp_store=1 temp_store=2
    ignore_check_constraints=1 ignore_check_constraints=0 shrink_memory locking_mode=NORMAL busy_timeout=0
    """.split()


class Maker:
    """Makes operations; what it is told of the answers keeps them from being in each other's way all the time."""

    def __init__(self, seed, conns, processes, members):
        self.r = random.Random(seed)
        self.conns, self.processes, self.members = conns, processes, members
        self.unhooked = self.r.choice([0, 0, 0.5])
        self.state = {c: "" for c in range(conns)}

    def heard(self, op, answer):
        state = re.search(r"autocommit=. state=.", answer)
        if op[1] in self.state and state:
            self.state[op[1]] = state.group()

    def writes(self, c):
        return self.state[c].endswith("=2")

    def text(self):
        return "printf('%%.*c', %d, '%s')" % (self.r.choice(SIZES), self.r.choice("xyz"))

    def write(self):
        r, text = self.r, self.text()
        i, j = r.randrange(1, 80), r.randrange(1, 2000)
        on = r.choice(["", "", "", "OR ROLLBACK ", "OR ABORT ", "OR FAIL ", "OR IGNORE ", "OR REPLACE "])
        many = "WITH r(i) AS (SELECT %d UNION ALL SELECT i + 1 FROM r WHERE i < %d) " % (i, i + r.choice([3, 10, 60, 300]))
        back = r.choice(["", "", "", " RETURNING *", " RETURNING id"])
        return r.choice([
            "INSERT %sINTO a(id, k, v) VALUES(%d, %d, %s)%s" % (on, i, j, text, back),
            "INSERT %sINTO a(k, v) VALUES(%d, %s), (%d, 1), (%d, 2)%s" % (on, i, text, j, i + 1, back),
            "INSERT %sINTO b(k, v) VALUES(%s, %s)%s" % (on, r.choice([j, "NULL"]), text, back),
            "%sINSERT %sINTO a(k, v) SELECT i, 'm' || i FROM r%s" % (many, on, back),
            "%sINSERT %sINTO b(k, v) SELECT i, %s FROM r%s" % (many, on, text, back),
            "%sINSERT %sINTO w SELECT i %% 50, i, %s FROM r" % (many, on, text),
            "INSERT INTO a(id, k, v) VALUES(%d, %d, 'u') ON CONFLICT(k) DO UPDATE SET v = v || 'u' RETURNING v" % (i, j),
            "INSERT INTO a(k, v) SELECT k + 100, v FROM a",
            "REPLACE INTO w VALUES(%d, %d, %s)" % (i, j, text),
            "UPDATE %sa SET k = k + %d WHERE id > %d%s" % (on, r.randrange(3), i, back),
            "UPDATE %sa SET id = id + 1 WHERE k < %d%s" % (on, j, back),
            "UPDATE %sb SET v = %s WHERE k %% 9 = %d%s" % (on, text, i % 9, back),
            "UPDATE %sw SET a = a + 1" % on,
            "DELETE FROM a WHERE k %% 5 = %d%s" % (i % 5, back),
            "DELETE FROM b WHERE k %% 5 = %d%s" % (i % 5, back),
            "DELETE FROM b WHERE id > %d" % i,
            "DELETE FROM " + r.choice(["a", "b", "w", "log", "f", "r"]),
            "INSERT %sINTO p VALUES(%d, %d)" % (on, i, i + r.randrange(3)),
            "INSERT %sINTO ch(p, q) VALUES(%d, %d)" % (on, i, j),
            "INSERT INTO ch(p, q) SELECT id, n FROM p LIMIT %d" % i,
            "DELETE FROM p WHERE id %% 7 = %d%s" % (i % 7, back),
            "UPDATE p SET id = id + 100 WHERE id = %d" % i,
            "UPDATE ch SET q = 1 WHERE id = %d" % i,
            "INSERT INTO av VALUES(%d, %d, %d)" % (i, j, r.choice(SIZES)),
            "INSERT INTO f VALUES('one word%d', %s)" % (i, text),
            "INSERT INTO f(f) VALUES('%s')" % r.choice(["optimize", "integrity-check", "rebuild"]),
            "DELETE FROM f WHERE f MATCH 'word%d'" % i,
            "INSERT %sINTO r VALUES(%d, %d, %d)" % (on, i, j, j + r.randrange(-1, 9)),
            "DELETE FROM r WHERE x0 > %d" % j,
            "INSERT %sINTO blobs VALUES(%d, zeroblob(%d))" % (on, i % 6, r.choice(SIZES)),
            "UPDATE blobs SET x = x || x WHERE length(x) < 200000",
            "DELETE FROM blobs WHERE id > 3",
            "INSERT INTO log(what) VALUES(changes() || ' ' || total_changes() || ' ' || last_insert_rowid())%s" % back,
            "INSERT INTO log(what) SELECT 'none' WHERE changes() = 0 AND EXISTS(SELECT 1 FROM b)",
        ])

    def read(self):
        r = self.r
        i, table = r.randrange(1, 80), r.choice(list(TABLES))
        return r.choice([
            "SELECT * FROM " + table,
            "SELECT * FROM %s ORDER BY %s DESC LIMIT %d" % (table, TABLES[table], i),
            "SELECT k, v, g, h FROM b WHERE k > %d ORDER BY k, v" % i,
            "SELECT a.id, b.id FROM a JOIN b USING(k) LIMIT 50",
            "SELECT rowid FROM f WHERE f MATCH 'one OR word%d'" % i,
            "SELECT id FROM r WHERE x0 < %d" % (i * 20),
            "SELECT type, name, sql FROM sqlite_schema ORDER BY name",
        ])

    def schema(self):
        i = self.r.randrange(3)
        return self.r.choice([
            "CREATE TABLE IF NOT EXISTS c%d(x, y)" % i, "CREATE TABLE c%d AS SELECT * FROM a LIMIT 20" % i, "DROP TABLE c%d" % i,
            "INSERT INTO c%d VALUES(1, 2)" % i, "ALTER TABLE c%d ADD COLUMN z DEFAULT 5" % i, "ALTER TABLE c%d DROP COLUMN y" % i,
            "ALTER TABLE c%d RENAME TO c%d" % (i, (i + 1) % 3), "ALTER TABLE c%d RENAME COLUMN x TO xx" % i,
            "CREATE INDEX IF NOT EXISTS i%d ON a(v)" % i, "DROP INDEX IF EXISTS i%d" % i, "CREATE UNIQUE INDEX u ON b(k)",
            "DROP INDEX u",
            "CREATE VIEW IF NOT EXISTS v AS SELECT k FROM a", "DROP VIEW IF EXISTS v", "REINDEX", "REINDEX a", "ANALYZE", "VACUUM",
            "VACUUM", "VACUUM INTO '@v%d.db'" % self.r.randrange(10 ** 9),
        ])

    def elsewhere(self, c):
        return self.r.choice([
            "CREATE TEMP TABLE IF NOT EXISTS tt(x, y)", "INSERT INTO tt SELECT id, k FROM a", "DELETE FROM tt", "SELECT * FROM tt",
            "INSERT INTO a(k, v) SELECT x * 100, y FROM tt", "DROP TABLE IF EXISTS tt", "CREATE TEMP TABLE a(id, k, v)",
            "DROP TABLE temp.a",
            "CREATE TEMP TRIGGER IF NOT EXISTS t AFTER INSERT ON main.log BEGIN INSERT INTO tt VALUES(new.id, new.what); END",
            "ATTACH '@x%d.db' AS o" % c, "ATTACH '@x%d.db' AS o" % c, "ATTACH ':memory:' AS o", "DETACH o",
            "CREATE TABLE IF NOT EXISTS o.a(id INTEGER PRIMARY KEY, k INT UNIQUE, v)",
            "INSERT INTO o.a(k, v) SELECT k, v FROM main.a",
            "INSERT OR IGNORE INTO main.a(k, v) SELECT k + 1000, v FROM o.a", "DELETE FROM o.a", "PRAGMA o.integrity_check",
        ])

    def transaction(self):
        i = self.r.randrange(3)
        return self.r.choice(["BEGIN IMMEDIATE", "BEGIN EXCLUSIVE"] + 2 * ["BEGIN", "ROLLBACK"] + 3 * ["COMMIT"] +
                             2 * ["SAVEPOINT s%d" % i, "RELEASE s%d" % i, "ROLLBACK TO s%d" % i])

    def open(self, c):
        r = self.r
        if r.random() < 0.15:  # attached to another main database
            return ["open", c, r.choice([":memory:", "@y%d.db" % c]), False, r.random() < 0.5, False, "ATTACH '@main.db' AS d"]
        return ["open", c, "@main.db", r.random() < 0.15, r.random() < 0.5, r.random() < self.unhooked]

    def any(self):
        r = self.r
        c, slot, any_sql = r.randrange(self.conns), r.randrange(3), r.choice([self.write, self.write, self.read, self.schema])
        m = "m%d" % (c % self.processes)
        return r.choices([
            lambda: ["sql", c, self.write()],
            lambda: ["sql", c, self.read()],
            lambda: ["sql", c, self.transaction()],
            lambda: ["sql", c, self.schema()],
            lambda: ["sql", c, "PRAGMA " + r.choice(PRAGMAS)],
            lambda: ["sql", c, self.elsewhere(c)],
            lambda: ["prepare", c, slot, any_sql(), r.choice([0, 1, 1, 1, 5])],
            lambda: ["step", c, slot, r.choice([1, 1, 2, 5, sys.maxsize])],
            lambda: [r.choice(["reset", "reset", "finalize"]), c, slot],
            lambda: ["progress", c, r.choice([1, 10, 50, 200, 1000, 5000]), any_sql()],
            lambda: ["veto", c, r.choice([self.write(), "COMMIT", "COMMIT"])],
            lambda: [r.choice(["flush", "release", "version", "version", "interrupt"]), c],
            lambda: ["blob", c, slot, *r.choice([("blobs", "x"), ("blobs", "x"), ("a", "v")]), r.randrange(1, 6), r.randrange(2)],
            lambda: [r.choice(["blob_read", "blob_write"]), c, slot, r.choice([0, 10, 90, 4000]), r.choice([3, 10, 4500])],
            lambda: r.choice([["blob_reopen", c, slot, r.randrange(1, 6)], ["blob_close", c, slot]]),
            lambda: ["sql", c, "SELECT run('%s')" % r.choice([self.write, self.read])().replace("'", "''")],
            lambda: self.open(c),
            lambda: r.choice([["backup", c, m], ["backup", m, c], ["copy", c, m], ["sql", m, self.write()]]),
            lambda: ["backup_step", *r.choice([(c, m), (m, c)]), r.choice([1, 5, 50, -1, -1])],
            lambda: ["backup_finish", *r.choice([(c, m), (m, c)])],
            lambda: ["checkpoint", "side"],
        ], [26, 10, 14, 5, 6, 6, 6, 8, 3, 3, 1, 1.5, 2, 3, 1, 1, 1, 1.5, 1.5, 0.5, 0.5])[0]()

    def next(self):
        """Who wants to write while another one does waits for a moment, and among members for 5 s."""
        while True:
            op = self.any()
            c = op[1]
            if c not in self.state or not any(self.writes(d) for d in self.state if d != c):
                return op
            if op[0] in ("reset", "finalize", "open") or (
                    op[0] == "sql" and re.match(r"SELECT [^r]|COMMIT|ROLLBACK|BEGIN$|SAVE|REL", op[2])):
                return op
            if not self.members and self.r.random() < (0.02 if self.state[c].endswith("=1") else 0.1):
                return op


class Plain:
    def __init__(self, folder):
        self.folder = folder
        self.api = capi.Api()

    def do(self, op):
        if op[0] == "checkpoint":
            return ""
        return self.api.do([x.replace("@", self.folder + "/") if isinstance(x, str) else x for x in op]).replace(self.folder, "@")

    def close(self):
        for c in list(self.api.conns):
            self.do(["close", c])


class Dust:
    """Each process has the connections whose number, divided by that of the processes, leaves its own."""

    def __init__(self, box, folder, n, members):
        self.box, self.folder, self.members = box, folder, members
        self.processes = [self.begin() for _ in range(n)]

    def begin(self):
        return cluster.Process(self.box, [cluster.PYTHON, os.path.join(HERE, "capi.py"), cluster.LIB])

    def of(self, c):
        return 0 if c == "side" else int(str(c)[-1]) % len(self.processes)

    def send(self, op):
        self.at = self.of(op[1])
        main = "%s/main%s.db" % (self.folder, self.at if self.members and self.at != 0 else "")
        if op[0] == "checkpoint":
            op = ["sql", "side", "SELECT dust_checkpoint()"]
        elif self.members and op[0] == "open" and op[2] == "@main.db":
            op = op[:6] + [False] * (6 - len(op)) + ["PRAGMA dust_consistency=linearizable"]
        op = [x.replace("@main.db", main).replace("@", self.folder + "/") if isinstance(x, str) else x for x in op]
        self.processes[self.at].p.stdin.write(json.dumps(op) + "\n")

    def get(self):
        p = self.processes[self.at]
        if not select.select([p.p.stdout], [], [], 60 * cluster.SLOW)[0]:
            raise cluster.Late("no answer within %g s" % (60 * cluster.SLOW))
        line = p.p.stdout.readline()
        if not line:
            raise cluster.Dead("%s has ended (%s)\n%s" % (p.name, p.p.wait(30 * cluster.SLOW), "".join(p.stderr[-30:])))
        return json.loads(line).replace(self.folder, "@")

    def do(self, op):
        self.send(op)
        return self.get()

    def restart(self, i, kill):
        if kill:
            self.processes[i].kill9()
        else:
            self.processes[i].end()
        self.processes[i] = self.begin()


class Static(Dust):
    """Plain SQLite, in a program that has it linked in."""

    def __init__(self, box, folder, age, n=1):
        self.age = age
        super().__init__(box, folder, n, False)

    def begin(self, prefix=()):
        return cluster.Process(self.box, [*prefix, static_sqlite.python(self.age), "-B", os.path.join(HERE, "capi.py")])

    def send(self, op):
        if self.age == "old":  # it has neither of these words
            op = [re.sub(r" RETURNING (\*|\w+)", "", x).replace("sqlite_schema", "sqlite_master") if isinstance(x, str) else x
                  for x in op]
        super().send(op)

    def do(self, op):
        return "" if op[0] == "checkpoint" else super().do(op)

    def close(self):
        self.processes[0].end()


class View(Static):
    """Such programs, each under a `dust run` of its own. An ordinary client is the host, and makes the checkpoints."""

    def __init__(self, box, folder, age, n):
        self.host = Dust(box, folder, 1, False)
        super().__init__(box, folder, age, n)

    def begin(self):
        return super().begin(static_sqlite.view_of(self.folder + "/main.db"))

    def send(self, op):
        self.by_host = op[0] == "checkpoint"
        (self.host if self.by_host else super()).send(op)

    def get(self):
        return (self.host if self.by_host else super()).get()


def hides_busy(op, want, got):
    """SQLite also calls the progress handler when a write lock was refused, and then reports only the interrupt. All
    that shows of SQLITE_BUSY is that there was nothing to roll back."""
    return op[0] == "progress" and got.startswith("9 ") and want == got + "rollback"


def verdict(op, want, got, restarted):
    """Is it the same (True, False), or different as it is said to be, so that there is nothing to compare from now on (None)?"""
    code, answer = want.split(" ", 1)[0], got.split(" ", 1)[0]
    busy = ("5", "261", "517")  # an old snapshot is told at once, also while another one writes
    if want == got or op[0] == "checkpoint" or (op[0] == "version" and got.endswith("changed")):
        return True
    if code in busy and answer in busy and want.split("||")[1] == got.split("||")[1]:
        return True
    if op[0] == "backup_step" and code == "14":
        return None  # plain SQLite's own copy in memory says WAL
    if restarted and "517" in (code, answer):
        return None  # what is read or written on since the host has ended: ARCHITECTURE.md, "Takeover"
    if restarted and answer == "9" and "autocommit=0 state=2" in want:
        return None  # the same in a transaction that has written elsewhere: fit_to_undo() in vfs/file/file.c
    return False


class Run:
    def __init__(self, box, seed, processes=1, members=False, restarts=0.0, conns=3, verbose=False, view=None,
                 journal_mode="WAL"):
        self.r = random.Random(seed)
        # A writer waits as long for one under another `dust run` as for one on another member.
        self.maker = Maker(seed, conns, processes, members or (view is not None and processes > 1))
        self.verbose, self.restarts, self.conns, self.members = verbose, restarts, range(conns), members
        self.done, self.restarted = [], False
        self.journal_mode = "journal_mode=" + journal_mode
        folders = [box.path("%s%d" % (name, seed)) for name in ("plain", "dust")]
        for folder in folders:
            os.mkdir(folder)
        if view:
            self.plain, self.dust = Static(box, folders[0], view), View(box, folders[1], view, processes)
        else:
            self.plain, self.dust = Plain(folders[0]), Dust(box, folders[1], processes, members)
        self.host = self.dust.host if view else self.dust

    def both(self, op):
        op = [x.replace("journal_mode=WAL", self.journal_mode) if isinstance(x, str) else x for x in op]
        self.dust.send(op)
        want, got = self.plain.do(op), self.dust.get()
        # A connection without the hook keeps its place in the queue, and a new host the turn, for a moment.
        until = time.monotonic() + (5 * cluster.SLOW if self.restarted or self.maker.unhooked else 0)
        again = False
        while hides_busy(op, want, got) and time.monotonic() < until:
            time.sleep(0.1)
            got = self.dust.do(op)
        while got.startswith("5 ") and not want.startswith("5") and time.monotonic() < until:
            time.sleep(0.1)
            got, again = self.dust.do(op), True
            want, got = (re.sub(r"(state=.) .*", r"\1", answer) for answer in (want, got))  # hooks have been called already
        self.done.append((op, want, got))
        if self.verbose:
            print(len(self.done), op, want, got if got != want else "", sep="\n    ", flush=True)
        self.maker.heard(op, want)
        if again and ("changes()" in str(op) or want.startswith("100 ")):
            return None  # until the statement has ended, changes() is that of the try before
        same = verdict(op, want, got, self.restarted)
        assert same is not False, "step %d: %s\nplain SQLite: %s\ndust:         %s" % (len(self.done), op, want, got)
        return same

    def begin(self):
        sizes = "PRAGMA page_size=%d; PRAGMA auto_vacuum=%d; PRAGMA encoding='%s'; CREATE TABLE t(x); DROP TABLE t" % (
            self.r.choice([512, 1024, 4096, 65536]), self.r.randrange(3), self.r.choice(["UTF-8", "UTF-8", "UTF-16be"]))
        addresses = [cluster.address() for _ in self.dust.processes]
        steps = [["open", "m0", "@main.db"], ["sql", "m0", sizes], ["sql", "m0", "SELECT dust_start('%s')" % addresses[0]]]
        for i, address in enumerate(addresses[1:] if self.members else [], 1):
            steps += [["open", "m%d" % i, "@main.db"], ["sql", "m%d" % i, "SELECT dust_join('%s', '%s')" % (address, addresses[0])]]
        for op in steps:
            answer = self.host.do(op)
            assert answer.startswith("0"), answer
        for op in (["open", "side", "@main.db"], ["sql", "side", sizes + "; PRAGMA " + self.journal_mode]):
            self.plain.do(op)
        for side in {self.host, self.dust}:
            side.do(["open", "side", "@main.db"])
        if self.host is not self.dust:
            self.dust.do(["sql", "side", "PRAGMA " + self.journal_mode])
        self.both(["sql", "side", SCHEMA])
        self.open(["m%d" % i for i in range(len(addresses))] + list(self.conns))

    def open(self, conns):
        for c in conns:
            self.both(self.maker.open(c) if c in self.conns else ["open", c, "@main.db" if c == "side" else ":memory:"])

    def restart(self):
        i, kill = self.r.randrange(len(self.dust.processes)), self.r.random() < 0.5
        if any(self.maker.writes(c) and "autocommit=1" in self.maker.state[c] for c in self.conns):
            return  # plain SQLite would commit that when it is closed
        mine = ["side"] * (i == 0) + ["m%d" % i] + [c for c in self.conns if self.dust.of(c) == i]
        for c in mine:
            self.plain.do(["close", c])
        self.dust.restart(i, kill)
        self.restarted = True
        self.open(mine)

    def content(self, c):
        return all(self.both(["sql", c, sql]) for sql in CONTENT)

    def run(self, steps):
        try:
            self.steps(steps)
        finally:
            self.plain.close()

    def steps(self, steps):
        self.begin()
        for i in range(steps):
            op = self.maker.next()
            if op[0] == "checkpoint" and self.restarted:
                continue  # it waits for those who still read what the host before had
            if not self.both(op) or (i % 40 == 39 and not self.content(self.r.choice(self.conns))):
                return
            if self.r.random() < self.restarts / 100:
                self.restart()
        for c in self.conns:
            self.both(["close", c])
        if self.content("side") and self.host is not self.dust:
            for op in (["sql", "side", sql] for sql in CONTENT):
                want, got = (side.do(op).split("||")[0] for side in (self.plain, self.host))
                assert want == got, "%s\nplain SQLite:       %s\nan ordinary client: %s" % (op, want, got)


def main():
    a = argparse.ArgumentParser(description=__doc__.split("\n", 1)[0])
    a.add_argument("--first", type=int, default=0)
    a.add_argument("--seeds", type=int, default=10)
    a.add_argument("--steps", type=int, default=400)
    a.add_argument("--conns", type=int, default=3)
    a.add_argument("--processes", type=int, default=1)
    a.add_argument("--restarts", type=float, default=0)
    where = a.add_mutually_exclusive_group()  # reads through the view are local, so members would differ
    where.add_argument("--members", action="store_true")
    where.add_argument("--view", choices=static_sqlite.AGES)
    a.add_argument("--rollback", action="store_true")
    a.add_argument("-v", "--verbose", action="store_true")
    a = a.parse_args()
    if a.rollback and (not a.view or a.processes > 1):
        sys.exit("--rollback needs --view and one process")
    bad = 0
    for seed in range(a.first, a.first + a.seeds):
        with cluster.Box("same") as box:
            try:
                Run(box, seed, a.processes, a.members, a.restarts, a.conns, a.verbose, a.view,
                    "DELETE" if a.rollback else "WAL").run(a.steps)
            except (AssertionError, cluster.Dead, cluster.Late) as e:
                print("seed %d: %s" % (seed, e), flush=True)
                bad += 1
    print("%d of %d seeds differ" % (bad, a.seeds))
    return bad != 0


if __name__ == "__main__":
    sys.exit(main())
