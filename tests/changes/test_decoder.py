"""The decoder and its JSON against SELECT * before and after each transaction. No cluster takes part."""
import collections
import contextlib
import json
import os
import random
import re
import shutil
import sqlite3
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest
import seeds
from cluster import LIB
from random_writes import STEPS, STEPS_ALONE, Writer, create_database
from row_consumers import check_consumer, declared_key, reported_key
from row_oracle import (Change, State, connect, exact, expected_changes, is_untouched, json_value, read_state,
                        table_pairs)

DRIVER = os.path.join(os.path.dirname(LIB), "tests", "decoder_driver")
CHANGE_NO_ROW = {"add_column", "drop_column", "rename_column", "rename_table", "incremental_vacuum", "set_pragma"}
KINDS = ["overflow pages", "WITHOUT ROWID", "generated columns", "UTF-16", "auto-vacuum", "text or composite key"]
NOT_OWN_FORM = re.compile(rb"^[\x01\x02][^\x04]*\x04|\x06[^\x07]*|[\x05\x07]")  # see enum json_mark


class Follower:
    """Checks everything that the decoder says about the database app.db in a folder."""

    def __init__(self, driver: subprocess.Popen[bytes], folder: Path, db: sqlite3.Connection, *options: str):
        self.driver, self.folder, self.db = driver, folder, db
        self.shows_internal, self.by_declared_key = "internal" in options, "declared" in options
        self.state = self.kept_state = State({}, set(), {}, [0, 0])
        self.kept_file = "-"

    def ask(self, command: str) -> list[Change]:
        assert self.driver.stdin and self.driver.stdout
        self.driver.stdin.write(command.encode() + b"\n")
        self.driver.stdin.flush()
        lines = []
        while (line := self.driver.stdout.readline()) != b"ok\n":
            assert line and not line.startswith(b"error"), line
            lines.append(NOT_OWN_FORM.sub(b"", line) if line[0] < ord("\n") else line)
        return [json.loads(line.decode()) for line in lines]

    def check(self, command: str, old: State) -> list[Change]:
        changes = self.ask(command)
        old_names = {change["name"]: change["old_name"] for change in changes if "old_name" in change}
        expected = expected_changes(old, self.state, old_names, self.by_declared_key)
        if exact(changes) != exact(expected):
            pairs = zip([*changes, None], [*expected, None])
            got, wanted = next(pair for pair in pairs if exact(pair[0]) != exact(pair[1]))
            raise AssertionError(f"{command}\nreported: {got!r:.1500}\nexpected: {wanted!r:.1500}")
        self.check_consumers(old, old_names, changes)
        return changes

    def check_consumers(self, old: State, old_names: dict[str, str], changes: list[Change]) -> None:
        """For the tables in which a declared key and the reported one are two things."""
        for name, before, after in table_pairs(old, self.state, old_names):
            if not before or not after or (before.declared == before.key and after.declared == after.key):
                continue
            rows = [change for change in changes if "key" in change and change["table"] == name]
            if not rows and is_untouched(before, after):
                continue
            check_consumer(before, after, rows, declared_key)
            if not self.by_declared_key:
                check_consumer(before, after, rows, reported_key)

    def follow(self, how: str = "follow") -> list[Change]:
        """As the feed does, after each transaction."""
        old, self.state = self.state, read_state(self.db, self.shows_internal)
        return self.check(f"{how} app.db", old)

    def diff(self) -> list[Change]:
        """As dust diff does, over all transactions since the last call."""
        changes = self.check(f"files {self.kept_file} app.db", self.kept_state)
        self.kept_state, self.kept_file = self.state, "kept.db"
        shutil.copyfile(self.folder / "app.db", self.folder / self.kept_file)
        return changes

    def run(self, sql: str) -> list[Change]:
        self.db.executescript(sql)
        changes = self.follow()
        assert self.diff() == changes
        return changes


@contextlib.contextmanager
def following(folder: Path, db: sqlite3.Connection, *options: str) -> Iterator[Follower]:
    with contextlib.closing(db), subprocess.Popen([DRIVER, *options], cwd=folder, stdin=subprocess.PIPE,
                                                  stdout=subprocess.PIPE) as driver:
        yield Follower(driver, folder, db, *options)
    assert driver.returncode == 0


def kinds_of(writer: Writer, state: State, rows: list[Change]) -> Iterator[str]:
    """Which of KINDS the changed rows of one transaction are of."""
    names, page_size = {row["table"] for row in rows} & set(state.tables), writer.page_size()
    values = (value for row in rows for value in (row["after"] or row["before"]).values())
    answers = [any(isinstance(value, str) and len(value) > page_size for value in values),
               any(state.tables[name].rowid is None for name in names),
               any(" AS (" in state.objects["table", name][1] for name in names),
               writer.db.execute("PRAGMA encoding").fetchone()[0].startswith("UTF-16"),
               writer.number("PRAGMA auto_vacuum") != 0,
               any(state.tables[name].declared != state.tables[name].key for name in names)]
    return (kind for kind, answer in zip(KINDS, answers) if rows and answer)


def has_sqlite_damaged(path: Path) -> bool:
    """With auto_vacuum, SQLite 3.40 can leave a new table's root unwritten if a DROP TABLE is rolled back to a
    savepoint. Only the writer's cache then has the page."""
    with contextlib.closing(connect(str(path))) as db:
        try:
            read_state(db, shows_internal=True)
        except sqlite3.DatabaseError as error:
            return error.sqlite_errorcode == sqlite3.SQLITE_CORRUPT
    return False


def check_random_transactions(parent: Path, seed: int, count: int) -> collections.Counter[str]:
    folder = parent / f"seed-{seed}"
    folder.mkdir()
    writer, chance = Writer(folder / "app.db", seed), random.Random(seed)
    options = [option for option in ["internal", "marks"] if chance.random() < 0.3] + ["declared"] * (seed // 2 % 2)
    with following(folder, writer.db, *options) as follower:
        for number in range(count):
            try:
                steps = writer.transact()
            except sqlite3.DatabaseError as error:
                if error.sqlite_errorcode != sqlite3.SQLITE_CORRUPT_INDEX:
                    raise
                break  # SQLite 3.40 by itself loses a row from an index with the seed 504890718
            try:
                changes = follower.follow(chance.choices(["follow", "extra", "release", "lose"], [80, 10, 8, 2])[0])
                rows = [change for change in changes if "key" in change]
                if len(steps) == 1 and steps[0] in CHANGE_NO_ROW:
                    assert not [row for row in rows if not row["table"].startswith("sqlite_")][:1]
                if chance.random() < 0.15:
                    follower.diff()
            except AssertionError as error:
                if "of the database is damaged" in str(error) and has_sqlite_damaged(writer.path):
                    break
                raise AssertionError(f"seed {seed}, transaction {number}, {steps}: {error}") from error
            writer.done.update(kinds_of(writer, follower.state, rows), transactions=1, row_changes=len(rows),
                               schema_changes=len(changes) - len(rows))
    shutil.rmtree(folder)
    return writer.done


@pytest.mark.long
@pytest.mark.sanitize
def test_a_sample_of_random_transactions(tmp_path: Path) -> None:
    done = sum((check_random_transactions(tmp_path, seed, 90) for seed in range(1000, 1009)), collections.Counter())
    assert done["row_changes"] > done["transactions"]
    assert [step for step in [*STEPS, *STEPS_ALONE] if not done[step]] == [], "SQLite has refused these every time"


def check_1000_random_transactions(tmp_path: Path, first_seed: int) -> None:
    is_sanitized = "DUST_PRELOAD" in os.environ
    count = 62 if is_sanitized else 250
    drawn = [seeds.draw(seed) for seed in range(first_seed, first_seed + 4)]
    done = sum((check_random_transactions(tmp_path, seed, count) for seed in drawn), collections.Counter())
    counts = {name: done[name] for name in ["transactions", "row_changes", "schema_changes", "vacuum", *KINDS]}
    print(f"none wrong: {counts}")
    assert done["row_changes"] > done["transactions"] and (all(counts.values()) or is_sanitized)


@pytest.mark.long
def test_1000_random_transactions(tmp_path: Path) -> None:
    check_1000_random_transactions(tmp_path, 0)


@pytest.mark.soak(
    reason="It repeats test_1000_random_transactions with more seeds, for eight minutes of processor time.")
@pytest.mark.parametrize("first_seed", range(4, 80, 4))
def test_19000_more_random_transactions(tmp_path: Path, first_seed: int) -> None:
    check_1000_random_transactions(tmp_path, first_seed)


@pytest.fixture
def follower(tmp_path: Path) -> Iterator[Follower]:
    with following(tmp_path, create_database(tmp_path / "app.db", 512)) as it:
        yield it


def test_the_json_of_plain_changes(follower: Follower) -> None:
    sql = "CREATE TABLE t(id INTEGER PRIMARY KEY, v)"
    assert follower.run(f"{sql}; INSERT INTO t VALUES (1, 'a'), (2, x'00ff')") == [
        {"op": "create", "type": "table", "name": "t", "table": "t", "before": None, "after": sql},
        {"table": "t", "op": "insert", "key": {"id": 1}, "before": None, "after": {"id": 1, "v": "a"}},
        {"table": "t", "op": "insert", "key": {"id": 2}, "before": None, "after": {"id": 2, "v": {"base64": "AP8="}}}]
    assert follower.run("UPDATE t SET v = 0.5; DELETE FROM t WHERE id = 2") == [
        {"table": "t", "op": "delete", "key": {"id": 2}, "before": {"id": 2, "v": {"base64": "AP8="}}, "after": None},
        {"table": "t", "op": "update", "key": {"id": 1}, "before": {"id": 1, "v": "a"}, "after": {"id": 1, "v": 0.5}}]


def summary(changes: list[Change]) -> list[str]:
    return [" ".join(change[field] for field in ("op", "old_name", "name" if "name" in change else "table")
                     if field in change) for change in changes]


@pytest.mark.parametrize("create", [
    "TABLE a(x, y)", "TABLE [a] (x PRIMARY KEY, y REFERENCES a, CHECK (a.x > 0))", "VIRTUAL TABLE a USING fts5(x, y)"])
def test_a_renamed_table_keeps_its_rows(follower: Follower, create: str) -> None:
    follower.run(f"CREATE {create}; INSERT INTO a VALUES (1, 1)")
    assert summary(follower.run("ALTER TABLE a RENAME TO b")) == ["alter a b"]
    changes = follower.run('ALTER TABLE b RENAME TO "c""d"; INSERT INTO "c""d" VALUES (2, 1)')
    assert [change["op"] for change in changes] == ["alter", "insert"]


def test_a_table_that_is_renamed_and_altered_at_once_keeps_its_rows(follower: Follower) -> None:
    follower.run("CREATE TABLE a(x); INSERT INTO a VALUES (1)")
    assert summary(follower.run("ALTER TABLE a RENAME TO b; ALTER TABLE b ADD y; ALTER TABLE b RENAME x TO z")) == [
        "alter a b"]


def test_a_table_in_the_pages_of_a_dropped_one_is_new(follower: Follower) -> None:
    follower.run("CREATE TABLE a(x); INSERT INTO a VALUES (1)")
    assert summary(follower.run("DROP TABLE a; CREATE TABLE b(x)")) == ["drop a", "create b", "delete a"]
    assert summary(follower.run('DROP TABLE b; CREATE TABLE "c"(y)')) == ["drop b", "create c"]


def test_the_first_and_the_last_rowid(follower: Follower) -> None:
    changes = follower.run(f"CREATE TABLE t(x); INSERT INTO t(rowid) VALUES ({2**63 - 1}), (0), ({-2**63})")
    assert [change["key"]["rowid"] for change in changes[1:]] == [-2**63, 0, 2**63 - 1]
    assert summary(follower.run("UPDATE t SET x = 1 WHERE rowid != 0")) == ["update t"] * 2


def test_columns_that_have_taken_every_name_of_the_rowid(follower: Follower) -> None:
    follower.db.executescript("CREATE TABLE t(rowid, _rowid_, oid); INSERT INTO t VALUES (7, 8, 9)")
    insert = follower.ask("follow app.db")[1]
    assert (insert["key"], insert["after"]) == ({"rowid": 1}, {"rowid": 7, "_rowid_": 8, "oid": 9})


def test_a_new_first_column_with_a_default_changes_every_row(follower: Follower) -> None:
    follower.run("CREATE TABLE t(x); INSERT INTO t VALUES (1), (2)")
    follower.db.executescript("DROP TABLE t; CREATE TABLE t(n DEFAULT 5, x); INSERT INTO t VALUES (0, 1), (5, 2)")
    assert [change["after"] for change in follower.ask("follow app.db")[1:]] == [{"n": 0, "x": 1}, {"n": 5, "x": 2}]


@pytest.mark.parametrize("encoding", ["UTF-16le", "UTF-16be"])
def test_utf16_that_sqlite_would_not_convert(tmp_path: Path, encoding: str) -> None:
    with following(tmp_path, create_database(tmp_path / "app.db", 512, encoding)) as follower:
        halves = "a\ud83db\ude00".encode(encoding, "surrogatepass")
        follower.db.executescript(f"CREATE TABLE t(x); INSERT INTO t VALUES (CAST(x'{halves.hex()}' AS TEXT));"
                                  "ALTER TABLE t ADD y DEFAULT (CAST('é' AS BLOB)); ALTER TABLE t ADD z DEFAULT 'é'")
        blob, = follower.db.execute("SELECT y FROM t").fetchone()
        assert follower.ask("follow app.db")[1]["after"] == {
            "x": "a\ufffd\ufffd\ufffdb\ufffd\ufffd\ufffd", "y": json_value(blob), "z": "é"}


@pytest.mark.parametrize("options", ["", "WITHOUT ROWID"])
def test_a_deep_tree_that_grows_and_shrinks(follower: Follower, options: str) -> None:
    follower.run(f"CREATE TABLE t(k INTEGER PRIMARY KEY, v) {options};"
                 "WITH s(n) AS (VALUES (1) UNION ALL SELECT n + 1 FROM s LIMIT 6000) "
                 "INSERT INTO t SELECT n << 32, zeroblob(iif(n % 50, 90, 1500)) FROM s")
    assert follower.db.execute("SELECT max(length(path)) / 4 FROM dbstat WHERE pagetype = 'leaf'").fetchone()[0] >= 3
    follower.db.execute("PRAGMA secure_delete = OFF")
    assert len(follower.run("UPDATE t SET v = 1 WHERE k = 3000 << 32")) == 1
    assert len(follower.run("INSERT INTO t SELECT k + 1, v FROM t WHERE k >> 32 BETWEEN 2001 AND 2300")) == 300
    for last in [5990, 5000, 2500, 900, 200, 40, 1, 0]:
        assert follower.run(f"DELETE FROM t WHERE k >> 32 > {last}")
