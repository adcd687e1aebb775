"""The calls of a random program: sequence(seed). program_run.py describes the whole model.

A call is a list: the name of a method of program_driver.Connection, the number of the connection, and the arguments.
Two names belong to program_run.py: `outside` and `overtake`. Any call may come at any time, so a sequence stays
valid when some are left out.

Faults need several rare calls to meet. So each sequence has a theme, draws from a few kinds of call only, and has
few rows, names and statements, so that a write often changes what a query has read."""
import dataclasses
import random

ENCODINGS = ["UTF-8", "UTF-16le", "UTF-16be"]
STEMS = ["administrator", "日本語のテキストです", "Привет, мир", "naïve 🙂 مرحبا"]
ENDS = "あい"
TABLE = "(id INTEGER PRIMARY KEY, n, name, body)"
CURSORS, BLOBS = ["q0", "q1"], ["b0"]
JOURNAL_MODES = ["MEMORY", "DELETE", "TRUNCATE", "PERSIST"]  # not OFF, with which SQLite leaves a rollback undefined
CONFLICTS = ["ABORT", "FAIL", "ROLLBACK", "REPLACE"]
ALL = 1000  # rows
READINGS = ["utf8", "utf16", "size16", "stored"]  # of a text: see program_driver.text
OVERTAKEN_EVERY = 200  # seeds. That abort takes half a second.


def schema(encoding):
    """The database with which each sequence begins. `pictures` is larger than the smallest cache."""
    rows = ", ".join("(%d, 100, '%s', zeroblob(%d))" % (i + 1, stem + ENDS[0], 5000 if i == 2 else 40)
                     for i, stem in enumerate(STEMS[1:]))
    return f"""PRAGMA encoding = '{encoding}';
        CREATE TABLE stock{TABLE}; INSERT INTO stock VALUES {rows};
        CREATE TABLE orders{TABLE}; INSERT INTO orders VALUES {rows};
        CREATE TABLE log(what); CREATE VIEW total AS SELECT sum(n) AS n FROM stock;
        CREATE TABLE pictures(body); INSERT INTO pictures VALUES(zeroblob(50000))"""


@dataclasses.dataclass
class Sequence:
    encoding: str
    journal_mode: str
    connections: int
    changes_modes: bool  # False: it stays in WAL mode, with normal locking
    calls: list


class Generator:
    def __init__(self, seed):
        self.r = r = random.Random(seed)
        self.tag = " -- %d" % seed  # dust remembers conflicts by a query's text, also from one sequence to the next
        self.calls, self.open = [], set()
        self.tables = r.choice([["stock"], ["stock"], ["stock", "orders"]])
        self.stem = r.choice(STEMS)
        self.readings = READINGS if r.random() < 0.25 else READINGS[:1]
        self.is_overtaken = seed % OVERTAKEN_EVERY == 0
        self.journal_modes = ["WAL", *r.choices(JOURNAL_MODES, [5, 2, 1, 1], k=2)]
        self.unfinished_pragmas = r.choice([0, 0, 0.5])
        self.has_view = r.random() < 0.3
        self.queries, self.conflicting = zip(*(self.new_query() for _ in range(r.choice([1, 1, 2, 4]))))

    def add(self, *call):
        self.calls.append(list(call))

    def some(self, choices, most):
        return self.r.sample(choices, self.r.randint(1, most))

    # ---- statements ----

    def name(self):
        return self.stem + self.r.choice(ENDS)

    def new_query(self):
        """A query, and a write that changes its result."""
        r = self.r
        table, name, rowid = r.choice(self.tables), self.name(), r.choice([1, 1, 2, 3, 4])
        t = "seen" if self.has_view and table == "stock" else table
        reduce = f"UPDATE main.{table} SET n = n - 1 WHERE id = ?", [rowid]
        rename = f"UPDATE main.{table} SET name = substr(name, 1, length(name) - 1) || ? WHERE id = ?", [ENDS[1], rowid]
        insert = f"INSERT INTO main.{table}(n, name) VALUES(100, ?)", [name]
        sql, values, write = r.choice([
            (f"SELECT id, n FROM {t} ORDER BY id", [], r.choice([reduce, insert])),
            (f"SELECT name FROM {t} ORDER BY id DESC", [], rename),
            (f"SELECT n FROM {t} WHERE id = ?", [rowid], r.choice([reduce, rename])),
            (f"SELECT name FROM {t} WHERE id = ?", [rowid], rename),
            (f"SELECT count(*) FROM {t} WHERE name = ?", [name], insert),
            (f"SELECT count(*) FROM {t} WHERE name = ? OR n < ?", [name, 99.5], r.choice([reduce, insert])),
            (f"SELECT id FROM {t} WHERE n <> 100 ORDER BY id", [], reduce),
            (f"SELECT * FROM {t} ORDER BY id", [], r.choice([reduce, rename])),
            # An integer overflow, for as long as the two rows add up to 200 or more.
            (f"SELECT 1 WHERE (SELECT sum(n + {2 ** 62 - 100}) FROM {t} WHERE id <= 2) < 0", [], reduce),
            r.choice([("SELECT n FROM total", [], reduce),
                      ("PRAGMA user_version", [], ("PRAGMA user_version = 10", [])),
                      ("SELECT name FROM sqlite_master ORDER BY 1", [], ("CREATE TABLE IF NOT EXISTS extra(x)", [])),
                      ("SELECT what FROM log ORDER BY rowid", [], ("INSERT INTO log VALUES(?)", [name]))]),
        ])
        return (sql + self.tag, values), write

    def new_write(self):
        r = self.r
        t = "main." + r.choice(self.tables)
        return r.choice([
            (f"UPDATE {t} SET n = n + ? WHERE id = ?", [r.choice([-7, -1, 50]), r.randint(1, 3)]),
            (f"UPDATE {t} SET n = n - 1", []),
            (f"UPDATE {t} SET name = substr(name, 1, length(name) - 1) || ? WHERE id <= ?",
             [r.choice(ENDS), r.randint(1, 3)]),
            (f"INSERT INTO {t}(n, name, body) VALUES(100, ?, zeroblob(?))",
             [self.name(), r.choice([10, 10, 9000, 60000])]),
            (f"INSERT INTO {t}(n, name) VALUES(100, ?)", [self.name()]),
            ("INSERT INTO log VALUES(?)", [self.name()]),
            r.choice([(f"DELETE FROM {t} WHERE id = ?", [r.randint(1, 4)]), ("DELETE FROM log", []),
                      (f"INSERT OR {r.choice(CONFLICTS)} INTO {t}(id, n) VALUES(9, 1), (?, 2)", [r.randint(2, 5)]),
                      (f"UPDATE {t} SET n = n + query('SELECT count(*) FROM log') % 10", [])]),
        ])

    def sql(self, c, sql, values=()):
        self.add("sql", c, sql, list(values), self.r.choice(self.readings))

    def start(self, c, sql, values, rows):
        slot = self.r.choice(CURSORS)
        self.end(c, slot)
        self.open.add((c, slot))
        self.add("start", c, slot, sql, list(values), rows, self.r.choice(self.readings))
        return slot

    def end(self, c, slot):
        if (c, slot) in self.open:
            self.open.remove((c, slot))
            self.add("end", c, slot)

    def end_all(self, c):
        for slot in CURSORS + BLOBS:
            self.end(c, slot)

    # ---- the kinds of call, each on the connection c ----

    def query(self, c):
        self.sql(c, *self.r.choice(self.queries))

    def write(self, c):
        self.sql(c, *self.new_write())

    def conflicting_write(self, c):
        self.sql(c, *self.r.choice(self.conflicting))

    def grow(self, c):
        """A write that changes the first page, by more than its counter."""
        self.sql(c, "INSERT INTO main.stock(n, body) VALUES(100, zeroblob(9000))")

    def cursor(self, c):
        """A query that is left open."""
        sql, values = self.r.choice(self.queries)
        self.start(c, sql, values, self.r.choice([1, 1, 2, ALL]))

    def interrupted_query(self, c):
        """A query with something else between two of its rows."""
        sql, values = self.r.choice(self.queries)
        slot = self.start(c, sql, values, 1)
        self.r.choice([self.backup, self.backup, self.blob, self.failure, self.query, self.use_cursor])(c)
        self.add("step", c, slot, ALL)

    def rebound_query(self, c):
        """A query whose parameters are cleared or bound again before it has ended."""
        sql, values = self.r.choice([query for query in self.queries if query[1]] or self.queries)
        slot = self.start(c, sql, values, 1)
        self.add(*self.r.choice([("clear", c, slot), ("clear", c, slot), ("bind", c, slot, [self.name()])]))
        self.add("step", c, slot, ALL)

    def idle_cursor(self, c):
        """One that does not read the database."""
        self.start(c, self.r.choice(["SELECT 1", "SELECT 1", "VALUES(1), (2), (3)", "SELECT x FROM scratch"]), [], 1)

    def use_cursor(self, c):
        r = self.r
        slot = r.choice([slot for slot in CURSORS if (c, slot) in self.open] or CURSORS)
        r.choice([lambda: self.add("step", c, slot, r.choice([1, 1, ALL])), lambda: self.add("step", c, slot, ALL),
                  lambda: self.add("reset", c, slot), lambda: self.add("clear", c, slot), lambda: self.end(c, slot),
                  lambda: self.add("bind", c, slot, [r.choice([self.name(), r.randint(1, 3)])])])()

    def returning(self, c):
        self.start(c, f"UPDATE main.{self.r.choice(self.tables)} SET n = n + 1 RETURNING id, n, name", [],
                   self.r.choice([1, ALL]))

    def failure(self, c):
        """A statement that fails to prepare or to run, at least until the schema changes."""
        self.sql(c, self.r.choice(["SELECT bonus FROM stock", "SELECT bonus FROM stock", "SELECT * FROM extra",
                                   "SELEC 1", "SELECT json(name) FROM stock", "INSERT INTO extra VALUES(1)",
                                   "RELEASE nothing_"]))

    def function(self, c):
        inner = self.r.choice(["SELECT n FROM stock", "SELECT 1; SELECT n FROM stock", "SELECT bonus FROM stock",
                               "SELECT count(*) FROM log"])
        self.sql(c, self.r.choice(["SELECT query(?)", "SELECT id, query(?) FROM orders ORDER BY id"]), [inner])

    def change_schema(self, c):
        self.sql(c, self.r.choice([
            "CREATE TABLE IF NOT EXISTS extra(x)", "DROP TABLE IF EXISTS extra",
            "ALTER TABLE main.stock ADD COLUMN bonus DEFAULT 5",
            "ALTER TABLE main.stock DROP COLUMN bonus", "CREATE INDEX IF NOT EXISTS main.by_name ON stock(name)",
            "DROP INDEX IF EXISTS by_name", "PRAGMA user_version = %d" % self.r.randint(1, 9), "VACUUM",
            "CREATE TRIGGER IF NOT EXISTS main.logged AFTER UPDATE ON stock BEGIN INSERT INTO log VALUES(new.n); END"]))

    def hide(self, c):
        """A temporary table or view with the name of one in the database."""
        t = self.r.choice(self.tables)
        self.sql(c, self.r.choice([f"CREATE TEMP TABLE IF NOT EXISTS {t}{TABLE}"] * 2 + [
            f"CREATE TEMP VIEW IF NOT EXISTS {t} AS SELECT * FROM main.orders"]))

    def temporary(self, c):
        t = self.r.choice(self.tables)
        self.sql(c, self.r.choice([
            f"CREATE TEMP TABLE IF NOT EXISTS {t}{TABLE}", f"DROP TABLE IF EXISTS temp.{t}",
            f"INSERT INTO scratch SELECT n FROM {t} ORDER BY id", "INSERT INTO scratch VALUES(3)",
            "CREATE TEMP TRIGGER IF NOT EXISTS copied AFTER INSERT ON scratch "
            "BEGIN INSERT INTO log VALUES(new.x); END"]))

    def blob(self, c):
        r, slot = self.r, BLOBS[0]
        if (c, slot) not in self.open:
            self.open.add((c, slot))
            self.add("blob", c, slot, r.choice(self.tables), r.randint(1, 4), r.random() < 0.5)
        self.add(*r.choice([("read", c, slot), ("read", c, slot), ("write", c, slot, r.randrange(256)),
                            ("move", c, slot, r.randint(1, 4))]))
        if r.random() < 0.6:
            self.end(c, slot)

    def backup(self, c):
        self.add("backup", c)

    def restore(self, c):
        self.add("restore", c)

    def savepoint(self, c):
        self.sql(c, self.r.choice(["SAVEPOINT s", "SAVEPOINT s", "RELEASE s", "ROLLBACK TO s"]))

    def begin(self, c):
        self.sql(c, self.r.choice(["BEGIN"] * 8 + ["SAVEPOINT s", "BEGIN IMMEDIATE", "BEGIN EXCLUSIVE"]))

    def finish(self, c):
        """Ends a transaction. The commit hook refuses some commits, and a few lose the write lock."""
        chance = self.r.random()
        if self.is_overtaken:
            self.is_overtaken = False
            self.add("overtake", c, self.r.choice(self.queries))
        elif chance < 0.08:
            self.add("veto", c, "COMMIT")
        else:
            self.sql(c, "ROLLBACK" if chance < 0.18 else "COMMIT")

    def outside(self, c):
        self.add("outside", c, *self.r.choice([("UPDATE stock SET n = n - 1", []),
                                               ("INSERT INTO log VALUES(?)", [self.name()])]))

    def journal_mode(self, c):
        """Often the PRAGMA is left unfinished, so that SQLite commits it together with later writes. Not the one that
        enters WAL mode: SQLite has no journal for those writes, and cannot roll them back even on a plain file."""
        sql = "PRAGMA main.journal_mode = " + self.r.choice(self.journal_modes)
        if self.r.random() < self.unfinished_pragmas and not sql.endswith("WAL"):
            self.start(c, sql, [], 1)
        else:
            self.add("set", c, sql)

    def locking_mode(self, c):
        """Goes back and forth."""
        self.open ^= {(c, "lock")}
        self.add("set", c, "PRAGMA main.locking_mode = " + ("EXCLUSIVE" if (c, "lock") in self.open else "NORMAL"))

    def synchronous(self, c):
        self.add("set", c, "PRAGMA synchronous = " + self.r.choice(["OFF", "OFF", "NORMAL", "FULL"]))

    def checkpoint(self, c):
        self.add("set", c, "PRAGMA main.wal_checkpoint(%s)" % self.r.choice(["PASSIVE", "RESTART", "TRUNCATE"]))

    def connect(self, c):
        if self.r.random() < 0.3:
            self.add("set", c, "PRAGMA cache_size = %d" % self.r.choice([2, 10]))
        if self.has_view:
            self.sql(c, "CREATE TEMP VIEW seen AS SELECT * FROM stock")
        if self.r.random() < 0.3:
            self.sql(c, "CREATE TEMP TABLE scratch AS SELECT 1 AS x UNION SELECT 2")

    def reconnect(self, c):
        self.end_all(c)
        self.open.discard((c, "lock"))
        self.add("reopen", c)
        self.connect(c)

    # ---- the themes ----

    def reads(self):
        return [self.cursor, self.interrupted_query, self.rebound_query, self.idle_cursor, self.use_cursor,
                self.failure, self.function, self.temporary, self.hide, self.blob, self.backup, self.savepoint]

    def others(self):
        return [self.returning, self.change_schema, self.change_schema, self.restore, self.outside, self.reconnect,
                self.checkpoint]

    def modes(self):
        return [self.journal_mode, self.locking_mode, self.synchronous]

    def conflicts(self, n):
        """Transactions that read and then write, while other connections commit."""
        r = self.r
        kinds = self.some(self.reads() + [self.hide] * 8 * self.has_view, 3)
        rival = [self.conflicting_write] * 6 + [self.write] * 4 + self.some(self.others(), 2)
        for _ in range(r.randint(2, 4)):
            c, other = r.sample(range(n), 2)
            if r.random() < 0.4:
                r.choice(kinds + [self.idle_cursor] * 2)(c)
            self.begin(c)
            for _ in range(r.randint(1, 2)):
                r.choice(kinds + [self.query] * len(kinds))(c)
            for _ in range(r.randint(1, 2)):
                r.choice(rival)(other)
            for _ in range(r.choice([0, 1, 1, 2])):
                r.choice(kinds)(c)
            self.write(c)
            if r.random() < 0.3:
                r.choice(kinds + [self.query, self.write])(c)
            self.finish(c)
            for slot in CURSORS + BLOBS:
                if r.random() < 0.8:
                    self.end(c, slot)

    def settings(self, n):
        """Writes between changes of the modes, mostly on one connection, because others would prevent many of those."""
        r = self.r
        kinds = [self.write, self.write, self.grow]
        kinds += self.some(self.reads() + self.others() + [self.transaction] * 4, 2)
        for _ in range(r.randint(4, 9)):
            c = 0 if r.random() < 0.85 else n - 1
            for change in self.some(self.modes(), 3):
                change(c)
            for _ in range(r.randint(1, 2)):
                r.choice(kinds)(c)
            if r.random() < 0.5:
                self.end_all(c)

    def transaction(self, c):
        self.begin(c)
        self.write(c)
        self.finish(c)

    def anything(self, n, modes):
        kinds = [self.begin, self.finish, self.finish, self.query, self.write, self.write, self.use_cursor] + modes
        kinds += self.some(self.reads() + self.others(), 9)
        c = 0
        for _ in range(self.r.randint(20, 40)):
            c = c if self.r.random() < 0.6 else self.r.randrange(n)
            self.r.choice(kinds)(c)


def sequence(seed):
    g = Generator(seed)
    theme = g.r.choice(["conflicts", "conflicts", "settings", "anything"])
    changes_modes = theme == "settings" or (theme == "anything" and g.r.random() < 0.5)
    n = g.r.choice([1, 1, 2] if theme == "settings" else [2, 2, 3])
    for c in range(n):
        g.connect(c)
    if theme == "anything":
        g.anything(n, g.modes() if changes_modes else [])
    else:
        getattr(g, theme)(n)
    if g.is_overtaken:
        g.finish(0)
    journal_mode = g.r.choice(["wal", "wal", "delete"]) if changes_modes else "wal"
    return Sequence(g.r.choice(ENCODINGS), journal_mode, n, changes_modes, g.calls)
