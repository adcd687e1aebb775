"""The program of held_back_model.py. It runs in a worker, so its plain databases have the same SQLite as its member.

A sequence is one transaction of random steps, which ends at its first error. Each step also runs on two plain
databases: one with the committed transactions, and one with those that are held back too. An answer has to be that of
both."""
import collections
import random
import sqlite3

ROWS = 120
SCHEMA = [
    "CREATE TABLE u(id INTEGER PRIMARY KEY, mail TEXT UNIQUE COLLATE NOCASE, n INT, r REAL, b BLOB)",
    "CREATE INDEX u_n ON u(n)",
    "CREATE TABLE s(k TEXT PRIMARY KEY, u INT, v) WITHOUT ROWID",
    "CREATE VIEW w AS SELECT k, mail FROM s JOIN u ON u.id = s.u",
    "CREATE TABLE log(id INTEGER PRIMARY KEY, x)",
    *(f"INSERT INTO u VALUES({i}, 'it''s {i}', {i % 9}, {i}.1, zeroblob({6000 if i % 30 == 1 else i % 40}))"
      for i in range(ROWS)),
    *(f"INSERT INTO s VALUES('k{i}', {i}, {i})" for i in range(ROWS)),
]
REFUSALS = ("SQLITE_INTERRUPT", "SQLITE_BUSY", "SQLITE_ABORT")
BEGINS = [("deferred", "BEGIN IMMEDIATE"), ("deferred", "BEGIN IMMEDIATE"), ("immediate", "BEGIN"),
          ("auto", "BEGIN IMMEDIATE"), ("auto", "BEGIN")]


def random_write(dice, i):
    t = dice.randrange(1 << 30)
    return dice.choice([
        f"UPDATE u SET n = {t % 9} WHERE id = {i}",
        f"UPDATE u SET n = n + 1, b = x'{t:08x}' WHERE id = {i}",
        f"UPDATE u SET r = {t}.5, b = zeroblob({dice.choice([3, 9000])}) WHERE id = {i}",
        f"DELETE FROM u WHERE id = {i}",
        f"REPLACE INTO u VALUES({i}, 'it''s {i}', {t % 9}, {i}.1, x'{t:08x}')",
        f"REPLACE INTO s VALUES('k{i}', {t % ROWS}, {t})",
        f"REPLACE INTO s VALUES('k{i}', {i}, (SELECT n FROM u WHERE id = {i}))",
        f"DELETE FROM s WHERE k = 'k{i}'",
    ])


def random_query(dice, i):
    return dice.choice([
        ("SELECT * FROM u WHERE id = ?", [i]),
        ("SELECT * FROM u WHERE id = :a", {"a": i}),
        (f"SELECT n FROM u WHERE id = {i}", []),
        ("SELECT 1 FROM u WHERE mail = ? LIMIT 1", [f"IT'S {i}"]),
        ("SELECT id FROM u WHERE b = ? AND id = ?2", [bytes(i % 40), i]),
        ("SELECT * FROM s WHERE k = ?", [f"k{i}"]),
        ("SELECT * FROM w WHERE k = ?", [f"k{i}"]),
        ("SELECT id FROM u WHERE n = ? ORDER BY id LIMIT ?", [i % 9, dice.randint(1, 4)]),
        ("SELECT id, n FROM u WHERE id BETWEEN ?1 AND ?1 + 3 ORDER BY id", [i]),
        ("SELECT count(*), sum(n) FROM u WHERE id BETWEEN ? AND ? + 5", [i, i]),
        ("SELECT count(*) FROM s", []),
        ("SELECT max(id) FROM u", []),
        ("SELECT 1 FROM log WHERE id = ?", [10 ** 9 + i]),
        ("SELECT id FROM u WHERE r = ? ORDER BY id", [i + .1]),
        ("SELECT spy(n) > 99 FROM u WHERE id = ?", [i]),
        ("SELECT id FROM u WHERE id = ? AND mail = 'x' COLLATE spy", [i]),
        ("SELECT id, n FROM u WHERE id < ? ORDER BY r DESC, id LIMIT 2", [i]),
        ("SELECT id FROM u WHERE mail LIKE ? ORDER BY id", [f"it's {i}%"]),
        ("SELECT k FROM s WHERE u IN (SELECT id FROM u WHERE id = ?) ORDER BY k", [i]),
    ])


def random_steps(dice, near):
    steps, has_written = [], False
    for _ in range(dice.randint(1, 5)):
        i = (near + dice.randrange(12)) % ROWS
        kind = dice.choices(["query", "begin a query", "go on", "reset", "blob", "write", "savepoint"],
                            [10, 3, 2, 1, 2, 2, 1])[0]
        if kind in ("query", "begin a query"):
            steps.append((kind, *random_query(dice, i)))
        elif kind == "write":
            steps.append((kind, random_write(dice, i)))
            has_written = True
        elif kind != "blob" or not has_written:  # docs/guarantees.md excepts a blob after a write
            steps.append((kind, i))
    return steps


class Connection:
    """Makes the steps, and returns all that the program learns from each."""

    def __init__(self, db):
        self.db, self.spied, self.unfinished = db, [], None
        db.create_function("spy", 1, lambda x: self.spied.append(x) or x)
        db.create_collation("spy", lambda a, b: self.spied.append(a) or 1)

    def reset(self):
        if self.unfinished is not None:
            self.unfinished.close()
        self.unfinished = None

    def read_blob(self, i):
        try:
            with self.db.blobopen("u", "b", i, readonly=True) as blob:
                return blob.read()
        except sqlite3.OperationalError as error:
            if "no such rowid" not in str(error):
                raise
        return None if self.unfinished is None else NotImplemented  # which docs/guarantees.md excepts too

    def answer(self, kind, *arguments):
        if kind == "query":
            return self.db.execute(*arguments).fetchall()
        if kind == "begin a query":
            self.reset()
            self.unfinished = self.db.execute(*arguments)
            return self.unfinished.fetchone()
        if kind == "go on":
            return self.unfinished and self.unfinished.fetchall()
        if kind == "blob":
            return self.read_blob(*arguments)
        if kind == "reset":
            return self.reset()
        self.db.execute(arguments[0] if kind == "write" else "SAVEPOINT s")
        return None

    def step(self, step):
        self.spied.clear()
        answer = self.answer(*step)
        return answer, [] if step[0] == "write" else list(self.spied)  # transactions=auto may repeat a query there

    def roll_back(self):
        self.reset()
        self.db.rollback()


class Program:
    def __init__(self, uri):
        self.uri = uri
        self.member = self.connect()
        self.committed, self.ahead = (Connection(sqlite3.connect(":memory:", isolation_level=None)) for _ in range(2))
        self.counts = collections.Counter()
        self.hold_back(SCHEMA)
        self.commit(SCHEMA)

    def connect(self):
        return Connection(sqlite3.connect(self.uri, uri=True, timeout=30, isolation_level=None))

    def hold_back(self, statements):
        for sql in statements:
            self.ahead.db.execute(sql)

    def commit(self, statements):
        for sql in statements:
            self.committed.db.execute(sql)

    def check_step(self, step, plains):
        """Returns whether the transaction goes on, and the violation, if any."""
        expected = [plain.step(step) for plain in plains]
        try:
            found = self.member.step(step)
        except sqlite3.Error as error:
            self.counts["waits"] += 1
            if not error.sqlite_errorname.startswith(REFUSALS):
                return False, f"it has failed with {error!r}"
            is_prefix = step[0] == "write" or self.member.spied == expected[0][1][:len(self.member.spied)]
            return False, None if is_prefix else f"its function got {self.member.spied}"
        if found[0] is NotImplemented:
            return False, None
        self.counts["answers"] += step[0] == "query"
        if any(found != answer for answer in expected):
            return False, f"it gave {found!r:.200}, but the committed and the held-back version give {expected!r:.400}"
        return True, None

    def run_sequence(self, seed, near):
        """Returns a violation, or None."""
        dice = random.Random(seed)
        mode, begin = dice.choice(BEGINS)
        steps = random_steps(dice, near)

        # Other transactions may begin on the committed version.
        is_ahead = begin == "BEGIN IMMEDIATE" or (mode == "immediate" and steps[0][0] == "query")
        plains = [self.committed, self.ahead] if is_ahead else [self.committed]
        self.member.db.execute("PRAGMA dust_transactions = " + mode)
        self.member.db.execute(begin)
        for plain in plains:
            plain.db.execute("BEGIN")
        try:
            for number, step in enumerate(steps):
                goes_on, violation = self.check_step(step, plains)
                if violation:
                    return f"VIOLATION seed {seed}: {mode}, {begin}, {steps[:number + 1]}: {violation}"
                if not goes_on:
                    break
        finally:
            for connection in self.member, *plains:
                connection.roll_back()
        self.counts["sequences"] += 1

        # After a refusal by transactions=auto, the same connection would wait a second before its next transaction.
        if (mode, begin) == ("auto", "BEGIN"):
            self.member.db.close()
            self.member = self.connect()
        return None

    def run_sequences(self, seeds, near):
        return next(filter(None, (self.run_sequence(seed, near) for seed in seeds)), None)
