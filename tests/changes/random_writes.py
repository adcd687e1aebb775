"""Seeded random transactions of every kind that the decoder has to understand."""
import collections
import random
import sqlite3
import struct
from pathlib import Path
from typing import Any

from row_oracle import Table, connect, describe, quote, shadow_tables

PAGE_SIZES = [512, 1024, 2048, 4096, 8192, 16384, 32768, 65536]
ENCODINGS = ["UTF-8", "UTF-16le", "UTF-16be"]
TABLES_MAX = 6
ROWS_MAX = 1500  # in one table, roughly; the oracle reads them all after each transaction
BYTES_MAX = 3 << 20

# Methods of Writer, with their weights. The others cannot be part of a larger transaction.
STEPS = {"insert": 16, "insert_many": 6, "update": 12, "update_same_size": 6, "change_key": 4, "write_blob": 6,
         "delete": 8, "delete_all": 1.5, "put_back": 3, "create": 3, "drop": 1.5, "add_column": 3, "drop_column": 2,
         "rename_column": 1.5, "rename_table": 1.5, "migrate": 2, "add_object": 2, "drop_object": 1,
         "create_virtual": 0.7, "write_virtual": 4, "set_pragma": 1, "incremental_vacuum": 3,
         "rebuild": 3, "reuse_rowid": 3, "change_declared_key": 3, "swap_keys": 2, "create_lookalike": 1}
STEPS_ALONE = ["vacuum", "vacuum", "change_page_size"]

SHAPES = [
    "(id INTEGER PRIMARY KEY, a, b TEXT, c BLOB)",
    "(a, id INTEGER PRIMARY KEY AUTOINCREMENT, b REAL, c FLOATING POINT, d DOUBLE DEFAULT 3)",
    "(a, b, c)",
    "(a)",
    "(id INTEGER PRIMARY KEY DESC, a, b)",
    "(a, id INTEGER, b, PRIMARY KEY (id DESC))",
    "(a TEXT PRIMARY KEY, b UNIQUE DEFAULT 1, c NUMERIC DEFAULT '2.0')",
    "(k TEXT NOT NULL PRIMARY KEY, a, b)",
    "(a, k TEXT COLLATE NOCASE PRIMARY KEY, b)",
    "(k INT PRIMARY KEY, a)",
    "(a, k PRIMARY KEY ON CONFLICT REPLACE)",
    "(a, own TEXT COLLATE backwards PRIMARY KEY)",
    "(a, k TEXT COLLATE RTRIM, b REAL, j, CONSTRAINT 'primary key' PRIMARY KEY (j DESC, k))",
    "(v AS (typeof(a)), a, k REAL, j BLOB, PRIMARY KEY (k, k COLLATE NOCASE, j))",
    '(a /* PRIMARY KEY, */, -- it\'s ) WITHOUT ROWID\n "primary" DEFAULT \'PRIMARY KEY\', "k""\n--é😀", [select], '
    'PRIMARY /* ( */ KEY ("k""\n--é😀", `select`))',
    "(k TEXT PRIMARY KEY, a ANY) STRICT",
    "(id INTEGER PRIMARY KEY, parent REFERENCES {name}(id), a, b)",
    "(id INTEGER PRIMARY KEY, a ANY, b TEXT, c REAL, d BLOB, e INT) STRICT",
    "(v AS (typeof(a)), id INTEGER PRIMARY KEY, a, s REAL AS (length(a)) STORED, w AS (id % 7), b)",
    "(a, s AS (own_function(typeof(a))) STORED, b DEFAULT CURRENT_DATE CHECK (own_function(typeof(b))))",
    '(rowid TEXT, "a""b", [c d], "é\n😀", "", "\\")',
    "(ROWID, _rowid_, a)",
    "(k PRIMARY KEY, a, b) WITHOUT ROWID",
    "(k INTEGER PRIMARY KEY) WITHOUT ROWID",
    "(a, k TEXT COLLATE NOCASE, b REAL, j, PRIMARY KEY (j DESC, k)) WITHOUT ROWID",
    "(a, k TEXT, b, PRIMARY KEY (k COLLATE NOCASE, k, k)) WITHOUT ROWID",
    "(a DEFAULT 5, own TEXT COLLATE backwards PRIMARY KEY, b) WITHOUT ROWID",
    "(a UNIQUE DEFAULT 'x', k REAL PRIMARY KEY, b, c DEFAULT 7, UNIQUE (c, a)) WITHOUT ROWID",
    "(a, k, b DEFAULT 2, UNIQUE (k), PRIMARY KEY (k)) WITHOUT ROWID",
    "(v AS (typeof(a)), a, s AS (length(a)) STORED, k PRIMARY KEY, b) WITHOUT ROWID",
    "(a ANY, k TEXT PRIMARY KEY, b REAL) STRICT, WITHOUT ROWID",
]
MODULES = ["fts3(a, b)", "fts4(a, b)", "fts5(a, b)", "fts5(a, b, content='')", "rtree(id, low, high)",
           "'FTS5' /* content='' */ (a, b, columnsize = 0)", "fts4(a, b, matchinfo=fts3)"]
SUFFIXES = ["content", "data", "docsize", "node", "node2", "archive"]
NAMES = ["t", "a", "b", "T x", 'q"q', "it's", "é😀", "select", "a]b", "x\ty", "x\n-- y", "/* using fts5"]
TYPES = ["", "INTEGER", "TEXT", "REAL", "BLOB", "NUMERIC", "ANY", "VARCHAR(9)"]
DEFAULTS = ["NULL", "0", "-7", "+3", "1.0", "-2.5e300", "1e999", "9223372036854775807", "-9223372036854775808", "0x10",
            "99999999999999999999", "''", "'12'", "'1.50'", "'it''s é😀'", "x''", "x'00ff'", "TRUE", "false", "word",
            '"word"', "(5)", "(-(-4))", "(CAST('3' AS REAL))", "CURRENT_DATE", "(1 + 2)"]
INTEGERS = [0, 1, -1, *(sign * 2**bits + step for bits in (7, 15, 23, 31, 47, 53) for sign in (1, -1)
                        for step in (-1, 0)), 2**63 - 1, -2**63]
REALS = [0.0, -0.0, 1.0, 0.1, 1e15, 1e22, 2.0**63, 5e-324, 1.7976931348623157e308, float("inf"), float("-inf")]
TEXTS = ["", "a", "A", "b", "B", "12", "1.5", "a\0b", "\0", "\"\\/\n\t\x01\x07\x1f\x7f\x80\x9f", "é€😀\u2028", "one two"]
INVALID_TEXTS = [b"\xff", b"a\xc3", b"\xe2\x82", b"\xed\xa0\x80", b"\xc0\x80", b"\xf4\x90\x80\x80", b"\x80\xf0\x9f\x98"]


def create_database(path: Path, page_size: int, encoding: str = "UTF-8", auto_vacuum: int = 0,
                    reserved: int = 0) -> sqlite3.Connection:
    settings = f"PRAGMA page_size = {page_size}; PRAGMA encoding = '{encoding}'; PRAGMA auto_vacuum = {auto_vacuum};"
    if reserved:  # SQL cannot ask for them, but they are easy to put into an empty database
        db = sqlite3.connect(path)
        db.executescript(settings + "CREATE VIEW v AS SELECT 1; DROP VIEW v; VACUUM")
        db.close()
        with path.open("r+b") as file:
            file.seek(20)
            file.write(bytes([reserved]))
            file.seek(105)
            file.write(struct.pack(">H", page_size - reserved))
    db = connect(str(path))
    db.executescript(settings)
    return db


class Writer:
    """The seed chooses the kind of database too; 72 seeds in a row have every page size, encoding and auto_vacuum."""

    def __init__(self, path: Path, seed: int) -> None:
        self.random = random.Random(seed)
        self.path = path
        self.encoding = ENCODINGS[seed % 3]
        self.db = create_database(path, PAGE_SIZES[seed % 8], self.encoding, (seed // 3 + seed // 24) % 3,
                                  self.random.choice([0, 0, 0, 1, 12, 32]))
        self.done: collections.Counter[str] = collections.Counter()  # the steps that SQLite has accepted
        self.names_made = 0

    def transact(self) -> list[str]:
        """Returns the names of its steps."""
        self.db.execute(f"PRAGMA secure_delete = {self.random.choice(['ON', 'OFF', 'OFF', 'FAST'])}")
        if self.random.random() < 0.03:
            return self.attempt(self.random.choice(STEPS_ALONE))
        steps = self.random.choices(list(STEPS), list(STEPS.values()), k=self.random.choice([1, 1, 1, 2, 3, 8]))
        if len(self.tables()) < 2:
            steps.insert(0, "create")
        elif self.number("PRAGMA page_count") - self.number("PRAGMA freelist_count") > BYTES_MAX // self.page_size():
            steps.append("delete_all")
        self.db.execute("BEGIN")
        names = [name for step in steps for name in self.attempt(step)]
        self.db.execute("COMMIT")
        return names

    def attempt(self, step: str) -> list[str]:
        """Random SQL often breaks a rule, and some steps find nothing to work on."""
        nested = self.db.in_transaction
        if nested:
            self.db.execute("SAVEPOINT step")
        try:
            getattr(self, step)()
        except (sqlite3.OperationalError, sqlite3.IntegrityError, IndexError):
            if nested:
                self.db.execute("ROLLBACK TO step")
            return []
        self.done[step] += 1
        return [step]

    # What to work on

    def number(self, sql: str) -> int:
        return int(self.db.execute(sql).fetchone()[0])

    def page_size(self) -> int:
        return self.number("PRAGMA page_size")

    def tables(self, *kinds: str) -> list[str]:
        shadows = shadow_tables(self.db)
        return sorted(name for _, name, kind, *_ in self.db.execute("PRAGMA main.table_list")
                      if kind.replace("shadow", "table") in (kinds or ["table"]) and name not in shadows
                      and not name.startswith("sqlite_"))

    def new_name(self) -> str:
        self.names_made += 1
        return self.random.choice(NAMES) + self.random.choice(["", str(self.names_made)])

    def columns(self, table: str) -> list[tuple[str, str]]:
        return self.db.execute("SELECT name, type FROM pragma_table_xinfo(?) WHERE NOT hidden", [table]).fetchall()

    def some_column(self) -> tuple[str, str, str]:
        table = self.random.choice(self.tables())
        return table, *self.random.choice(self.columns(table))

    def layout(self, table: str) -> Table:
        _, _, _, _, without_rowid, strict = self.db.execute(f"PRAGMA main.table_list({quote(table)})").fetchone()
        return describe(self.db, table, without_rowid, strict)

    def some_declared_key(self) -> tuple[str, str, str]:
        """A table that has a rowid beside its declared key, a name for that rowid, and a column of the key."""
        table, layout = self.random.choice([(name, it) for name in self.tables()
                                            if (it := self.layout(name)).declared != it.key])
        return table, str(layout.rowid), quote(layout.columns[self.random.choice(layout.declared)])

    def key(self, table: str) -> str:
        layout = self.layout(table)
        return layout.rowid or ", ".join(quote(layout.columns[i]) for i in layout.key)

    def some_rows(self, table: str, most: int = ROWS_MAX) -> str:
        """A condition for one row or a range of them."""
        key, count = self.key(table), self.number(f"SELECT count(*) FROM {quote(table)}")
        limit = min(most, self.random.choice([1, 1, 3, 30, count // 2, count]))
        offset = self.random.choice([0, *self.random.choices(range(max(1, count - limit + 1)), k=3)])
        return f"({key}) IN (SELECT {key} FROM {quote(table)} ORDER BY {key} LIMIT {limit} OFFSET {offset})"

    # Values

    def size(self, may_be_long: bool) -> int:
        chance = self.random.random()
        if not may_be_long or chance < 0.6:
            return self.random.randrange(60)
        if chance < 0.99:  # around the sizes at which a record overflows
            return max(0, self.page_size() * self.random.choice([1, 1, 4, 4, 8, 13]) // 4 - self.random.randrange(90))
        return self.random.randrange(260_000, 400_000)

    def text(self, may_be_long: bool) -> str:
        size = self.size(may_be_long)
        piece = self.random.choice(["x", "Ab", "aB", "é€😀 ", "😀"])
        return "y" * (size % 5) + piece * (size // len(piece.encode())) + str(self.random.randrange(3000))

    def value(self, column: str, declared_type: str, may_be_long: bool) -> Any:
        r = self.random
        if column == "own":  # Python's collations take only valid text
            return self.text(may_be_long)
        kind = r.choice(["INTEGER", "REAL", "TEXT", "BLOB", "NULL"])
        if declared_type in ("INTEGER", "INT", "REAL", "TEXT", "BLOB") and (column == "id" or r.random() < 0.9):
            kind = declared_type
        if kind in ("INTEGER", "INT"):
            number = r.choice([r.choice(INTEGERS), r.randrange(-50, 3000), r.randrange(3000),
                               r.getrandbits(64) - 2**63])
            # After the last rowid, SQLite picks at random.
            return min(number, 2**63 - 2**20) if column == "id" else number
        if kind == "REAL":
            return r.choice([r.choice(REALS), float(r.randrange(3000)), struct.unpack("d", r.randbytes(8))[0]])
        if kind == "TEXT":
            return r.choice(TEXTS) if r.random() < 0.2 else self.text(may_be_long)
        return r.randbytes(self.size(may_be_long)) if kind == "BLOB" else None

    # Rows

    def insert_rows(self, table: str, count: int, may_be_long: bool) -> None:
        columns = [column for column in self.columns(table) if column[0] != "id" or self.random.random() < 0.5]
        names = [quote(name) for name, _ in columns]
        if self.key(table) == "rowid" and self.random.random() < 0.2:
            names, columns = [*names, "rowid"], [*columns, ("id", "INTEGER")]
        sql = f"INSERT OR REPLACE INTO {quote(table)} ({', '.join(names)}) VALUES ({', '.join('?' * len(names))})"
        for _ in range(count if self.number(f"SELECT count(*) FROM {quote(table)}") < ROWS_MAX else 1):
            self.db.execute("SAVEPOINT row")
            try:
                self.db.execute(sql, [self.value(*column, may_be_long) for column in columns])
            except sqlite3.IntegrityError:  # SQLite 3.40 leaves a REPLACE half done if a STRICT table refuses a value
                self.db.execute("ROLLBACK TO row")
            self.db.execute("RELEASE row")

    def insert(self) -> None:
        self.insert_rows(self.random.choice(self.tables()), self.random.choice([1, 1, 2, 10]), may_be_long=True)

    def insert_many(self) -> None:
        table = self.random.choice(self.tables())
        self.insert_rows(table, self.random.choice([30, 30, 100, 100, 100, 700]), may_be_long=False)

    def update(self) -> None:
        table, column, declared_type = self.some_column()
        value, sql = self.value(column, declared_type, may_be_long=True), "?"
        if self.encoding == "UTF-8" and column != "own" and self.random.random() < 0.1:
            value, sql = self.text(may_be_long=True).encode() + self.random.choice(INVALID_TEXTS), "CAST(? AS TEXT)"
        rows = self.some_rows(table, most=1 + 100_000 // len(str(value) + " "))
        self.db.execute(f"UPDATE OR IGNORE {quote(table)} SET {quote(column)} = {sql} WHERE {rows}", [value])

    def update_same_size(self) -> None:
        """SQLite then writes only the pages that differ, which may be one overflow page."""
        table, column, _ = self.some_column()
        c = quote(column)
        self.db.execute(f"UPDATE OR IGNORE {quote(table)} SET {c} = substr({c}, 1, length({c}) - 1) || ? "
                        f"WHERE typeof({c}) = 'text' AND {self.some_rows(table)}", [self.random.choice("0123")])

    def change_key(self) -> None:
        table = self.random.choice(self.tables())
        key = self.random.choice(self.key(table).split(", "))
        value = self.random.choice([f"{key} + 1", f"-({key} / 2)", f"upper({key})", f"{key} * 1.0"])
        self.db.execute(f"UPDATE OR REPLACE {quote(table)} SET {key} = {value} WHERE {self.some_rows(table)}")

    def change_declared_key(self) -> None:
        table, _, key = self.some_declared_key()
        value = self.random.choice([f"upper({key})", f"{key} * 1.0", f"{key} + 1", "NULL",
                                    f"iif(typeof({key}) = 'text', {key} || ' ', {key})"])
        self.db.execute(f"UPDATE OR IGNORE {quote(table)} SET {key} = {value} WHERE {self.some_rows(table)}")

    def swap_keys(self) -> None:
        table, rowid, key = self.some_declared_key()
        rows = self.db.execute(f"SELECT {rowid} FROM {quote(table)} ORDER BY 1").fetchall()
        (a,), (b,) = self.random.choices(rows, k=2)
        self.db.execute(f"CREATE TEMP TABLE aside AS SELECT {rowid} AS r, {key} AS k FROM {quote(table)} "
                        f"WHERE {rowid} IN ({a}, {b})")
        for row, value in [(a, "'aside'"), (b, f"(SELECT k FROM aside WHERE r = {a})"),
                           (a, f"(SELECT k FROM aside WHERE r = {b})")]:
            self.db.execute(f"UPDATE OR ABORT {quote(table)} SET {key} = {value} WHERE {rowid} = {row}")
        self.db.execute("DROP TABLE aside")

    def reuse_rowid(self) -> None:
        table, rowid, _ = self.some_declared_key()
        self.db.execute(f"DELETE FROM {quote(table)} WHERE {rowid} = (SELECT max({rowid}) FROM {quote(table)})")
        self.insert_rows(table, 1, may_be_long=True)

    def write_blob(self) -> None:
        table, column, _ = self.some_column()
        rowids = self.db.execute(f"SELECT oid FROM {quote(table)} WHERE typeof({quote(column)}) = 'blob' "
                                 f"ORDER BY length({quote(column)}) DESC, oid LIMIT 3").fetchall()
        rowid = self.random.choice(rowids)[0]
        if not -2**31 <= rowid < 2**31:  # too large for Python's blobopen
            raise IndexError
        with self.db.blobopen(table, column, rowid) as blob:
            blob[self.random.choice(range(len(blob)))] = self.random.randrange(256)

    def delete(self) -> None:
        table = self.random.choice(self.tables())
        self.db.execute(f"DELETE FROM {quote(table)} WHERE {self.some_rows(table)}")

    def delete_all(self) -> None:
        self.db.execute(f"DELETE FROM {quote(self.random.choice(self.tables()))}")

    def put_back(self) -> None:
        """The same rows come to lie in other pages, or in the same ones again."""
        table = self.random.choice(self.tables())
        columns = ", ".join(quote(name) for name, _ in self.columns(table))
        rows = self.random.choice(["", f"WHERE {self.some_rows(table)}"])
        self.db.execute(f"CREATE TEMP TABLE aside AS SELECT {columns} FROM {quote(table)} {rows}")
        self.db.execute(f"DELETE FROM {quote(table)} {rows}")
        self.db.execute(f"INSERT OR IGNORE INTO {quote(table)} ({columns}) SELECT * FROM aside")
        self.db.execute("DROP TABLE aside")

    def write_virtual(self) -> None:
        table = self.random.choice(self.tables("virtual"))
        for _ in range(self.random.choice([1, 40])):
            number = self.random.randrange(200)
            if self.columns(table)[0][0] == "id":
                self.db.execute(f"REPLACE INTO {quote(table)} VALUES (?, ?, ?)", [number, number / 3, number])
            else:
                self.db.execute(f"INSERT INTO {quote(table)} VALUES (?, ?)", [f"word{number} more", self.text(False)])
        if self.random.random() < 0.3:
            self.db.execute(f"DELETE FROM {quote(table)} WHERE rowid % 3 = {self.random.randrange(3)}")

    # The schema

    def create_table(self, name: str) -> None:
        self.db.execute(f"CREATE TABLE {quote(name)} {self.random.choice(SHAPES).format(name=quote(name))}")

    def create(self) -> None:
        if len(self.tables()) >= TABLES_MAX:
            self.drop()
        self.create_table(self.new_name())

    def create_virtual(self) -> None:
        self.db.execute(f"CREATE VIRTUAL TABLE {quote(self.new_name())} USING {self.random.choice(MODULES)}")

    def create_lookalike(self) -> None:
        """A table of the user's that is named like one of a virtual table."""
        self.create_table(f"{self.random.choice(self.tables('virtual'))}_{self.random.choice(SUFFIXES)}")

    def drop(self) -> None:
        self.db.execute(f"DROP TABLE {quote(self.random.choice(self.tables('table', 'virtual')))}")

    def add_column(self) -> None:
        rest = self.random.choice(["", "AS (1)", *[f"DEFAULT {self.random.choice(DEFAULTS)}"] * 6])
        self.db.execute(f"ALTER TABLE {quote(self.random.choice(self.tables()))} "
                        f"ADD COLUMN {quote(self.new_name())} {self.random.choice(TYPES)} {rest}")

    def drop_column(self) -> None:
        table, column, _ = self.some_column()
        self.db.execute(f"ALTER TABLE {quote(table)} DROP COLUMN {quote(column)}")

    def rename_column(self) -> None:
        table, column, _ = self.some_column()
        name = column if column in ("own", "id") else self.new_name()
        self.db.execute(f"ALTER TABLE {quote(table)} RENAME COLUMN {quote(column)} TO {quote(name)}")

    def rename_table(self) -> None:
        table = self.random.choice(self.tables("table", "virtual"))
        self.db.execute(f"ALTER TABLE {quote(table)} RENAME TO {quote(self.new_name())}")

    def migrate(self) -> None:
        """Create, copy, drop and rename, as SQLite's manual advises for what ALTER TABLE cannot do."""
        table = self.random.choice(self.tables())
        self.create_table("new")
        self.replace_with_new(table)

    def rebuild(self) -> None:
        """As an ORM does it: the key stays, the rows get new rowids, and the columns may move, come and go."""
        table = self.random.choice(self.tables())
        layout = self.layout(table)
        key = [layout.columns[i] for i in layout.declared]
        columns = [f"{quote(name)} {declared_type}" for name, declared_type in self.columns(table)
                   if name in key or self.random.random() < 0.9] + self.random.choice([[], [], ["added"]])
        if self.random.random() < 0.5:
            self.random.shuffle(columns)
        constraints = [f"PRIMARY KEY ({', '.join(map(quote, key))})"] * bool(key)
        options = "WITHOUT ROWID" * (bool(key) and self.random.random() < 0.2)
        self.db.execute(f"CREATE TABLE new ({', '.join(columns + constraints)}) {options}")
        self.replace_with_new(table)

    def replace_with_new(self, table: str) -> None:
        names = ", ".join(quote(name) for name, _ in self.columns("new")
                          if name in dict(self.columns(table)))
        self.db.execute(f"INSERT OR IGNORE INTO new ({names}) SELECT {names} FROM {quote(table)}")
        self.db.execute(f"DROP TABLE {quote(table)}")
        self.db.execute(f"ALTER TABLE new RENAME TO {quote(table)}")

    def add_object(self) -> None:
        table, column, _ = map(quote, self.some_column())
        name = quote(self.new_name())
        self.db.execute(self.random.choice([
            f"CREATE INDEX {name} ON {table} ({column})",
            f"CREATE VIEW {name} AS SELECT '{'long ' * self.random.choice([1, 300])}' AS c",
            f"CREATE TRIGGER {name} AFTER UPDATE ON {table} BEGIN DELETE FROM {table} WHERE {column} = 1; END",
            f"CREATE TRIGGER {name} BEFORE DELETE ON {table} WHEN old.{column} BETWEEN 0 AND 50 "
            f"BEGIN UPDATE OR IGNORE {table} SET {column} = 51 WHERE {column} = old.{column} + 1; END",
            f"ANALYZE {table}"]))

    def drop_object(self) -> None:
        kind, name = self.random.choice(self.db.execute(
            "SELECT type, name FROM sqlite_schema WHERE type != 'table' AND sql NOT NULL").fetchall())
        self.db.execute(f"DROP {kind} {quote(name)}")

    # The file

    def set_pragma(self) -> None:
        value = self.random.choice([0, 1, -1, 2**31 - 1])
        self.db.execute(f"PRAGMA {self.random.choice(['user_version', 'application_id'])} = {value}")

    def incremental_vacuum(self) -> None:
        for _ in range(self.random.choice([1, 5, 200])):
            self.db.execute("PRAGMA incremental_vacuum(1)").fetchall()

    def vacuum(self) -> None:
        self.db.execute("VACUUM")

    def change_page_size(self) -> None:
        self.db.execute(f"PRAGMA page_size = {self.random.choice([512, 512, 1024, *PAGE_SIZES])}")
        self.db.execute("VACUUM")
