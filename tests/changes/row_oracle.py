"""Works out from SELECT * what the decoder has to report between two states of a database, in its order and JSON."""
import base64
import functools
import marshal
import re
import sqlite3
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import Any

Row = tuple[Any, ...]  # the rowid or None, and then the columns
Change = dict[str, Any]

PRAGMAS = ["application_id", "user_version"]
VIRTUAL_GENERATED = 2
INVALID_BYTE = re.compile("[\udc80-\udcff]")


def quote(name: str) -> str:
    return '"' + name.replace('"', '""') + '"'


def exact(value: Any) -> bytes:
    """Equal only for equal values of equal types: 1 is not 1.0, and 0.0 is not -0.0."""
    return marshal.dumps(value, 2)


def connect(path: str) -> sqlite3.Connection:
    """It has a collation and a function that the decoder does not have."""
    db = sqlite3.connect(path, isolation_level=None)
    db.text_factory = functools.partial(str, encoding="utf-8", errors="surrogateescape")
    db.create_collation("backwards", lambda a, b: (a < b) - (a > b))
    db.create_function("own_function", 1, len, deterministic=True)
    db.execute("PRAGMA synchronous = OFF")
    db.execute("PRAGMA journal_mode = MEMORY")
    return db


@dataclass
class Table:
    columns: list[str]
    defaults: list[tuple[str, str | None, bool]]  # the arguments of default_value for each column
    rowid: str | None  # a name for it
    key: list[int]
    select: str
    rows: Sequence[Row] = ()

    def key_of(self, row: Row) -> Any:
        return row[0] if self.rowid else exact([row[i + 1] for i in self.key])

    def image(self, row: Row) -> Change:
        return {name: json_value(value) for name, value in zip(self.columns, row[1:])}


@dataclass
class State:
    objects: dict[tuple[str, str], tuple[str, str]]  # from type and name to table and SQL, in the schema's order
    implied: set[str]  # the tables that SQLite or a virtual table has made
    tables: dict[str, Table]
    pragmas: list[int]


def describe(db: sqlite3.Connection, name: str, without_rowid: bool, strict: bool) -> Table:
    info = db.execute("SELECT * FROM pragma_table_xinfo(?)", [name]).fetchall()
    stored = [column for column in info if column[6] != VIRTUAL_GENERATED]
    columns = [column[1] for column in stored]
    index = db.execute("SELECT x.name, x.coll, x.desc FROM pragma_index_list(?) l, pragma_index_xinfo(l.name) x "
                       "WHERE l.origin = 'pk' AND x.key ORDER BY x.seqno", [name]).fetchall()
    if without_rowid:
        rowid = None
        key = list(dict.fromkeys(columns.index(part[0]) for part in index))
        order = ", ".join(f"{quote(column)} COLLATE {collation} {'DESC' * down}" for column, collation, down in index)
    else:
        rowid = order = next(n for n in ["rowid", "_rowid_", "oid"] if n not in [column[1].lower() for column in info])
        key = [] if index else [i for i, column in enumerate(stored) if column[5]]
    select = f"SELECT {rowid or 'NULL'}, {', '.join(map(quote, columns))} FROM {quote(name)} ORDER BY {order}"
    return Table(columns, [(column[2], column[4], strict) for column in stored], rowid, key, select)


def read_state(db: sqlite3.Connection, shows_internal: bool) -> State:
    objects = {(kind, name): (table, sql) for kind, name, table, sql in
               db.execute("SELECT type, name, tbl_name, sql FROM sqlite_schema WHERE sql NOT NULL ORDER BY rowid")}
    state = State(objects, set(), {}, [db.execute(f"PRAGMA {name}").fetchone()[0] for name in PRAGMAS])
    for _, name, kind, _, without_rowid, strict in db.execute("PRAGMA main.table_list").fetchall():
        if kind not in ("table", "shadow") or name == "sqlite_schema":
            continue
        if not shows_internal and (kind == "shadow" or name.startswith("sqlite_")):
            state.implied.add(name)
            if not name.endswith("_content"):
                continue
        table = state.tables[name] = describe(db, name, without_rowid, strict)
        table.rows = db.execute(table.select).fetchall()
    return state


@functools.cache
def default_value(declared_type: str, default: str | None, strict: bool) -> Any:
    """What the old rows of a table get when such a column is added."""
    db = connect(":memory:")
    db.executescript(f"CREATE TABLE t(x INT) {'STRICT' * strict}; INSERT INTO t VALUES (0)")
    for text in [default or "NULL", f"({default})", "NULL"]:
        try:
            db.execute(f"ALTER TABLE t ADD COLUMN c {declared_type} DEFAULT {text}")
            break
        except sqlite3.OperationalError:
            continue
    return db.execute("SELECT c FROM t").fetchone()[0]


def json_value(value: Any) -> Any:
    if isinstance(value, bytes):
        return {"base64": base64.b64encode(value).decode()}
    return INVALID_BYTE.sub("\ufffd", value) if isinstance(value, str) else value


def row_change(name: str, before: tuple[Table, Row] | None, after: tuple[Table, Row] | None) -> Change:
    table, row = after or before  # type: ignore[misc]
    key = {table.columns[i]: json_value(row[i + 1]) for i in table.key} or {table.rowid or "": row[0]}
    return {"table": name, "op": "insert" if not before else "update" if after else "delete", "key": key,
            "before": before and before[0].image(before[1]), "after": after and after[0].image(after[1])}


def old_columns(old: Table, new: Table) -> list[int | None]:
    """For each new column, the old one of its name, or else the one in its place if that name is gone."""
    before, after = [name.lower() for name in old.columns], [name.lower() for name in new.columns]
    return [before.index(name) if name in before else i if i < len(before) and before[i] not in after else None
            for i, name in enumerate(after)]


def table_changes(name: str, old: Table | None, new: Table | None) -> Iterator[Change]:
    if old and new and old.select == new.select and exact(old.rows) == exact(new.rows):
        return
    was = old_columns(old, new) if old and new else []
    kept: dict[Any, Row] = {}
    if old and new and bool(old.rowid) == bool(new.rowid) and [was[i] for i in new.key] == old.key:
        keys = set(map(new.key_of, new.rows))
        kept = {key: row for row in old.rows if (key := old.key_of(row)) in keys}
    if old:
        yield from (row_change(name, (old, row), None) for row in old.rows if old.key_of(row) not in kept)
    if not new:
        return
    for row in new.rows:
        before = kept.get(new.key_of(row))
        if not old or before is None:
            yield row_change(name, None, (new, row))
        elif exact(row[1:]) != exact(tuple(default_value(*new.defaults[i]) if place is None else before[place + 1]
                                           for i, place in enumerate(was))):
            yield row_change(name, (old, before), (new, row))


def schema_changes(old: State, new: State, old_names: Mapping[str, str]) -> Iterator[Change]:
    for (kind, name), (table, sql) in reversed(old.objects.items()):
        if (kind, name) not in new.objects and name not in old.implied and not (
                kind == "table" and name in old_names.values()):
            yield {"op": "drop", "type": kind, "name": name, "table": table, "before": sql, "after": None}
    for (kind, name), (table, sql) in new.objects.items():
        renamed = {"old_name": old_names[name]} if kind == "table" and name in old_names else {}
        before = old.objects.get((kind, renamed.get("old_name", name)), (None, None))[1]
        if before != sql and name not in new.implied:
            yield {"op": "alter" if before else "create", "type": kind, "name": name, "table": table, **renamed,
                   "before": before, "after": sql}
    for name, was, value in zip(PRAGMAS, old.pragmas, new.pragmas):
        if was != value:
            yield {"op": "alter", "type": "pragma", "name": name, "table": None,
                   "before": f"PRAGMA {name} = {was}", "after": f"PRAGMA {name} = {value}"}


def expected_changes(old: State, new: State, old_names: Mapping[str, str]) -> list[Change]:
    """Two states do not tell a renamed table from one that replaced another, so `old_names` says which were renamed."""
    for name, old_name in old_names.items():
        assert ("table", name) not in old.objects and ("table", old_name) not in new.objects
    changes = list(schema_changes(old, new, old_names))
    contents = {f"{name}_content": f"{was}_content" for name, was in old_names.items()
                if f"{name}_content" in new.implied}
    old_names = {**old_names, **contents}
    for name in sorted({*old.tables, *new.tables} - set(old_names.values()), key=str.encode):
        changes += table_changes(name, old.tables.get(old_names.get(name, name)), new.tables.get(name))
    return changes
