"""Random mistakes and later writes: --apply against a model, and the script against --apply. No cluster takes part."""
import collections
import random
import sqlite3

import pytest
import seeds
from cluster import scaled
from undo_files import WAYS, Files, connect, everything, exact_rows, quoted, run_script

KEYS = ["'a'", "'A'", "'a '", "'b'", "'c'", "'d'", "'e''\n'", "'f' || char(0) || 'g'", "'1'", "'h'"]
VALUES = ["NULL", "1", "1.0", "'1'", "'bob'", "'Bob'", "'bob '", "0.1 + 0.2", "1.0 / 3e200", "4.9e-324", "9e999", "x''",
          "-9223372036854775808", "'a' || char(0) || 'b'", "'a' || char(0) || 'c'", "'x' || char(13, 10) || '.quit'",
          "'\ngo\n/\n'", "CAST(x'00d8ff41' AS TEXT)", "CAST(x'ffff' AS TEXT)", "'\U0001f600'", "zeroblob(5000)"]
COLLATIONS = ["BINARY", "NOCASE", "RTRIM"]
NAMES = ["items", 'it"ems; --', "two\nlines", "a\rb */ /*", "größe %s @#^$~"]


class Table:
    def __init__(self, name, columns, key, collation="BINARY", options=""):
        self.name, self.sql_name, self.columns, self.key = name, quoted(name), columns, key
        self.collation, self.options = collation, options

    def create(self, sql_name):
        key = ", ".join(f"{name} COLLATE {self.collation}" for name in self.key)
        columns = ", -- it's; odd\n    ".join(f"{name} {rest}" for name, rest in self.columns.items())
        return f"CREATE TABLE {sql_name}(\n    {columns},\n    PRIMARY KEY({key}) ON CONFLICT REPLACE){self.options};"


class World:
    def __init__(self, rng, folder):
        self.rng, self.added = rng, 0
        self.encoding = rng.choice(["UTF-8", "UTF-8", "UTF-16le", "UTF-16be"])

        def collate():
            return "COLLATE " + rng.choice(COLLATIONS)
        collation = rng.choice(COLLATIONS)
        self.items = Table(rng.choice(NAMES), {"id": f"TEXT COLLATE {collation}", "v": collate(),
                                               "u": "UNIQUE ON CONFLICT REPLACE"}, ["id"], collation)
        self.pairs = Table("pairs", {"a": "INT", "id": "TEXT " + collate(), "v": collate()}, ["id", "a"],
                           rng.choice(COLLATIONS), rng.choice(["", "", " WITHOUT ROWID"]))
        parent = f"TEXT REFERENCES {self.items.sql_name}(id)"
        self.kids = Table("kids", {"id": "INTEGER", "parent": parent, "v": ""}, ["id"])
        self.tables = [self.items, self.pairs, self.kids]
        self.files = Files(folder, f"PRAGMA encoding = '{self.encoding}'; CREATE TABLE log(n INTEGER PRIMARY KEY "
                           "AUTOINCREMENT, what);" + "".join(t.create(t.sql_name) + self.parts(t) for t in self.tables))

    def parts(self, t):
        return (f"CREATE INDEX {quoted(t.name + ' v')} ON {t.sql_name}(v) -- last\n;"
                f"CREATE TRIGGER {quoted(t.name + ' new')} AFTER INSERT ON {t.sql_name} BEGIN\n"
                "INSERT INTO log(what) VALUES(new.v); -- note\nEND;")

    def rebuild(self):
        """As an ORM does it. The rows get other rowids."""
        t, rng = self.rng.choice(self.tables), self.rng
        names = ", ".join(t.columns)
        columns = list(t.columns.items())
        if rng.random() < 0.5:
            self.added += 1
            columns.append((f"extra{self.added}", rng.choice(["", "DEFAULT 'none'"])))
        t.columns = dict(rng.sample(columns, len(columns)) if rng.random() < 0.7 else columns)
        return (t.create("new") + f"INSERT INTO new({names}) SELECT {names} FROM {t.sql_name} ORDER BY id DESC;"
                f"DROP TABLE {t.sql_name}; ALTER TABLE new RENAME TO {t.sql_name};" + self.parts(t))

    def row_write(self):
        rng, items = self.rng, self.items.sql_name
        key, v, t = rng.choice(KEYS), rng.choice(VALUES), rng.choice(self.tables)
        some = f"id = {rng.randrange(5) if t is self.kids else key}"
        column = rng.choice([name for name in t.columns if name == "v" or name.startswith("extra")])
        return rng.choice([
            f"INSERT INTO {items}(id, v, u) VALUES({key}, {v}, nullif({rng.randrange(12)}, 0))",
            f"INSERT INTO pairs(a, id, v) VALUES({rng.randrange(2)}, {key}, {v})",
            f"INSERT INTO kids(parent, v) SELECT id, {v} FROM {items} WHERE id = {key}",
            f"UPDATE {t.sql_name} SET {column} = {v} WHERE {some}",
            f"UPDATE {t.sql_name} SET {column} = {v} WHERE {some} OR id > {key}",
            f"UPDATE {items} SET id = {rng.choice(KEYS)} WHERE id = {key}",
            f"DELETE FROM {t.sql_name} WHERE {some}",
        ])

    def writes(self, n):
        def one():
            chance = self.rng.random()
            return self.rebuild() if chance < 0.12 else "VACUUM" if chance < 0.2 else self.row_write()
        return [one() for _ in range(n)]

    # ---- the model ----

    def read(self, path):
        """For each table: its rows by their exact key, and the default of each column."""
        state = {}
        with connect(path) as db:
            none = ("text", "none".encode(self.encoding))
            for name, key in [(t.name, t.key) for t in self.tables] + [("log", ["n"])]:
                columns = db.execute("SELECT name, dflt_value FROM pragma_table_info(?)", [name])
                defaults = {column: none if default else ("null", None) for column, default in columns}
                state[name] = {tuple(row[c] for c in key): row for _, row in exact_rows(db, name)}, defaults
        return state

    def fold(self, value, collation):
        if value[0] != "text":
            return value
        text = value[1].decode(self.encoding)
        return text.lower() if collation == "NOCASE" else text.rstrip(" ") if collation == "RTRIM" else text

    def orphans(self, items, kids):
        parents = {self.fold(row["id"], self.items.collation) for row in items.values()}
        return {key for key, row in kids.items() if self.fold(row["parent"], self.items.collation) not in parents}

    def expected(self):
        """The rows after the undo, or None for a conflict."""
        versions = [self.read(path) for path in (self.files.before, self.files.after, self.files.live)]
        before, after, live = map(definitions, (self.files.before, self.files.after, self.files.live))
        result = {}
        for name in versions[0]:
            is_altered = before[name] != after[name]
            if is_altered and live[name] != after[name]:
                return None
            result[name] = undone(*[version[name] for version in versions], is_altered)
            if result[name] is None:
                return None
        for t in self.tables:
            keys = [tuple(self.fold(value, t.collation) for value in key) for key in result[t.name]]
            if len(set(keys)) < len(keys):
                return None
        unique = [row["u"] for row in result[self.items.name].values() if row["u"][0] != "null"]
        excused = [self.orphans(v[self.items.name][0], v["kids"][0]) for v in (versions[0], versions[2])]
        orphans = self.orphans(result[self.items.name], result["kids"]) - set.union(*excused)
        if orphans or len(set(unique)) < len(unique):
            return None
        return result


def definitions(path):
    with connect(path) as db:
        return dict(db.execute("SELECT name, sql FROM sqlite_schema"))


def undone(before, after, live, is_altered):
    (old, old_defaults), (new, new_defaults), (rows, defaults) = before, after, live
    rows = dict(rows)
    changed = [key for key in {*old, *new} if key not in old or new.get(key) != {**new_defaults, **old[key]}]
    for key in changed:
        now = rows.pop(key, None)
        if key in new and (now is None or now != {**(now if key in old else defaults), **new[key]}):
            return None
        if key not in new and now is not None:
            return None
        if key in old:
            rows[key] = {**defaults, **({} if is_altered else now or {}), **old[key]}
    if not is_altered:
        return rows
    if any(row[c] != defaults[c] for row in rows.values() for c in defaults if c not in old_defaults):
        return None
    return {key: {c: row[c] for c in old_defaults} for key, row in rows.items()}


def check_diff(world, way):
    """Its script finds the rows in a copy of the old version that has other rowids."""
    files = world.files
    done = files.drive("diff")
    assert done.returncode == 0, done.stderr
    path = files.copy("diffed", files.before)
    if not world.pairs.options:
        with connect(path) as db:
            db.execute("UPDATE pairs SET rowid = 1000 - rowid")
    assert run_script(way, path, done.stdout) == (True, "")
    assert world.read(path) == world.read(files.after) and definitions(path) == definitions(files.after)


def check_one(rng, folder):
    world = World(rng, folder)
    files, way = world.files, rng.choice(WAYS)
    files.write(*[world.row_write() for _ in range(30)], *world.writes(2))
    files.mistake(*world.writes(rng.randint(1, 6)))
    check_diff(world, way)
    early = files.script()
    schema = list(definitions(files.live).items())
    files.write(*world.writes(rng.randint(0, 4)))
    expected, untouched = world.expected(), everything(files.live)
    late, copy = files.copy("late"), files.copy("early")
    assert run_script(way, late, files.script())[0] or expected is None
    succeeded, said = run_script(way, copy, early)
    is_same_schema = list(definitions(files.live).items()) == schema
    is_same_text = definitions(files.live) == dict(schema)

    done = files.drive("apply", files.live)
    assert done.returncode == (expected is None), done.stderr
    applied = everything(files.live)
    assert everything(late) == applied
    if is_same_schema or not is_same_text:  # otherwise it depends on the order of the triggers
        assert succeeded == (expected is not None and is_same_schema), said
    assert everything(copy) == (applied if succeeded else untouched)
    if expected is None:
        assert applied == untouched
        return "conflict"
    assert {name: rows for name, (rows, _) in world.read(files.live).items()} == expected
    run_script(way, late, early)
    assert everything(late)["rows"] == applied["rows"], "a second run changed rows"
    return "undone" if is_same_schema else "undone after a rebuild"


@pytest.mark.skipif(sqlite3.sqlite_version_info < (3, 37), reason="needs pragma_table_list")
@pytest.mark.parametrize("seed", range(scaled(3)))
def test_the_script_and_apply_agree_with_a_model(tmp_path, seed):
    outcomes = collections.Counter()
    for n in range(200):
        if n >= 25 and outcomes["conflict"] and outcomes["undone"]:  # some seeds need more cases to have both
            break
        folder = tmp_path / str(n)
        folder.mkdir()
        print("case", n)
        outcomes[check_one(random.Random(f"{seeds.draw(seed)} {n}"), folder)] += 1
    assert outcomes["conflict"] and outcomes["undone"], outcomes
