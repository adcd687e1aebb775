"""Works out from SELECT * what the decoder has to report between two states of a database, in its order and JSON."""
import base64
import functools
import marshal
import re
import sqlite3
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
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
    declared: list[int]  # the PRIMARY KEY, also where `key` is empty
    select: str
    rows: Sequence[Row] = ()

    def by_identity(self, by_declared_key: bool) -> dict[bytes, Row]:
        keys = ([row[i + 1] for i in self.declared] for row in self.rows)
        return {exact([key, None if by_declared_key and key and None not in key else row[0]]): row
                for key, row in zip(keys, self.rows)}

    def image(self, row: Row) -> Change:
        return {name: json_value(value) for name, value in zip(self.columns, row[1:])}


@dataclass
class State:
    objects: dict[tuple[str, str], tuple[str, str]]  # from type and name to table and SQL, in the schema's order
    implied: set[str]  # the tables that SQLite or a virtual table has made
    tables: dict[str, Table]
    pragmas: list[int]
    shadows: set[str] = field(default_factory=set)  # the tables that a virtual table has made


def describe(db: sqlite3.Connection, name: str, without_rowid: bool, strict: bool) -> Table:
    info = db.execute("SELECT * FROM pragma_table_xinfo(?)", [name]).fetchall()
    stored = [column for column in info if column[6] != VIRTUAL_GENERATED]
    columns = [column[1] for column in stored]
    index = db.execute("SELECT x.name, x.coll, x.desc FROM pragma_index_list(?) l, pragma_index_xinfo(l.name) x "
                       "WHERE l.origin = 'pk' AND x.key ORDER BY x.seqno", [name]).fetchall()
    alias = [] if index else [i for i, column in enumerate(stored) if column[5]]
    declared = alias or list(dict.fromkeys(columns.index(part[0]) for part in index))
    if without_rowid:
        rowid, key = None, declared
        order = ", ".join(f"{quote(column)} COLLATE {collation} {'DESC' * down}" for column, collation, down in index)
    else:
        rowid = order = next(n for n in ["rowid", "_rowid_", "oid"] if n not in [column[1].lower() for column in info])
        key = alias
    select = f"SELECT {rowid or 'NULL'}, {', '.join(map(quote, columns))} FROM {quote(name)} ORDER BY {order}"
    return Table(columns, [(column[2], column[4], strict) for column in stored], rowid, key, declared, select)


@functools.cache
def suffixes_made_by(module: str) -> list[str]:
    """PRAGMA table_list goes by the name alone, so the module is asked to make its tables again."""
    db = connect(":memory:")
    db.execute(f"CREATE VIRTUAL TABLE _ USING {module}")
    return [name[1:] for name, in db.execute("SELECT name FROM sqlite_schema WHERE type = 'table' AND rootpage")]


def shadow_tables(db: sqlite3.Connection) -> set[str]:
    virtual = db.execute("SELECT name, sql FROM sqlite_schema WHERE type = 'table' AND NOT rootpage").fetchall()
    return {name + suffix for name, sql in virtual for suffix in suffixes_made_by(sql.split(" USING ", 1)[1])}


def read_state(db: sqlite3.Connection, shows_internal: bool) -> State:
    objects = {(kind, name): (table, sql) for kind, name, table, sql in
               db.execute("SELECT type, name, tbl_name, sql FROM sqlite_schema WHERE sql NOT NULL ORDER BY rowid")}
    state = State(objects, set(), {}, [db.execute(f"PRAGMA {name}").fetchone()[0] for name in PRAGMAS],
                  shadow_tables(db))
    for _, name, kind, _, without_rowid, strict in db.execute("PRAGMA main.table_list").fetchall():
        if kind not in ("table", "shadow") or name == "sqlite_schema":
            continue
        if not shows_internal and (name in state.shadows or name.startswith("sqlite_")):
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


def is_untouched(old: Table, new: Table) -> bool:
    return (old.select, old.key, old.declared) == (new.select, new.key, new.declared) and (
        exact(old.rows) == exact(new.rows))


def table_changes(name: str, old: Table | None, new: Table | None, by_declared_key: bool) -> Iterator[Change]:
    if old and new and is_untouched(old, new):
        return
    was = old_columns(old, new) if old and new else []
    old_rows, new_rows = (table.by_identity(by_declared_key) if table else {} for table in (old, new))
    has_same_key = old and new and [was[i] for i in new.declared] == old.declared and (
        by_declared_key or (bool(old.rowid), len(old.key)) == (bool(new.rowid), len(new.key)))
    kept = {key: row for key, row in old_rows.items() if key in new_rows} if has_same_key else {}
    if old:
        yield from (row_change(name, (old, row), None) for key, row in old_rows.items() if key not in kept)
    if not new:
        return
    for key, row in new_rows.items():
        before = kept.get(key)
        if not old or before is None:
            yield row_change(name, None, (new, row))
        elif exact(row[1:]) != exact(tuple(default_value(*new.defaults[i]) if place is None else before[place + 1]
                                           for i, place in enumerate(was))):
            yield row_change(name, (old, before), (new, row))


def is_in_both(old: State, new: State, kind: str, name: str) -> bool:
    """A table of the user's is never the same as one of a virtual table."""
    return (kind, name) in old.objects and (kind, name) in new.objects and (
        kind != "table" or (name in old.shadows) == (name in new.shadows))


def schema_changes(old: State, new: State, old_names: Mapping[str, str]) -> Iterator[Change]:
    for (kind, name), (table, sql) in reversed(old.objects.items()):
        if not is_in_both(old, new, kind, name) and name not in old.implied and not (
                kind == "table" and name in old_names.values()):
            yield {"op": "drop", "type": kind, "name": name, "table": table, "before": sql, "after": None}
    for (kind, name), (table, sql) in new.objects.items():
        renamed = {"old_name": old_names[name]} if kind == "table" and name in old_names else {}
        before = old.objects.get((kind, renamed.get("old_name", name)), (None, None))[1]
        before = before if renamed or is_in_both(old, new, kind, name) else None
        if before != sql and name not in new.implied:
            yield {"op": "alter" if before else "create", "type": kind, "name": name, "table": table, **renamed,
                   "before": before, "after": sql}
    for name, was, value in zip(PRAGMAS, old.pragmas, new.pragmas):
        if was != value:
            yield {"op": "alter", "type": "pragma", "name": name, "table": None,
                   "before": f"PRAGMA {name} = {was}", "after": f"PRAGMA {name} = {value}"}


def table_pairs(old: State, new: State,
                old_names: Mapping[str, str]) -> Iterator[tuple[str, Table | None, Table | None]]:
    """Two states do not tell a renamed table from one that replaced another, so `old_names` says which were renamed."""
    for name, old_name in old_names.items():
        assert ("table", name) in new.objects and not is_in_both(old, new, "table", name)
        assert ("table", old_name) in old.objects and not is_in_both(old, new, "table", old_name)
    contents = {f"{name}_content": f"{was}_content" for name, was in old_names.items()
                if f"{name}_content" in new.implied}
    was = {**{name: name for name in new.tables if is_in_both(old, new, "table", name)}, **old_names, **contents}
    for name in sorted({*old.tables, *new.tables}, key=str.encode):
        if name in old.tables and name not in was.values():
            yield name, old.tables[name], None
        if name in new.tables:
            yield name, old.tables.get(was[name]) if name in was else None, new.tables[name]


def expected_changes(old: State, new: State, old_names: Mapping[str, str], by_declared_key: bool) -> list[Change]:
    changes = list(schema_changes(old, new, old_names))
    for name, before, after in table_pairs(old, new, old_names):
        changes += table_changes(name, before, after, by_declared_key)
    return changes
