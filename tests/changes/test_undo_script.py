"""Single cases of an undo and its script, on plain files."""
import pytest
from undo_files import WAYS, Files, connect, everything, run_script

USERS = ("CREATE TABLE t(id TEXT PRIMARY KEY, name COLLATE NOCASE); "
         "INSERT INTO t VALUES('c', 'cy'), ('b', 'bo'), ('a', 'al');")


def rebuild(columns, copied="id, name"):
    return (f"CREATE TABLE new({columns}); INSERT INTO new({copied}) SELECT {copied} FROM t ORDER BY id; DROP TABLE t; "
            "ALTER TABLE new RENAME TO t;")


@pytest.mark.parametrize("way", WAYS)
@pytest.mark.parametrize("later, named", [
    ("UPDATE t SET name = 'X' WHERE id = 'a'", "t id='a': the row has been changed since, in the column name"),
    ("INSERT INTO t VALUES('b', 'new')", "t id='b': another row has taken its key"),
    ("INSERT INTO made VALUES(1)", "made: rows have been inserted since"),
    ("CREATE TRIGGER late AFTER INSERT ON t BEGIN DELETE FROM t; END", "the schema has been changed"),
    ("ALTER TABLE t RENAME name TO other", "t: the table has been changed"),
    ("PRAGMA user_version = 9", "user_version has been changed since"),
])
def test_a_conflict_after_printing_fails_the_script(tmp_path, way, later, named):
    f = Files(tmp_path, USERS)
    f.mistake("DELETE FROM t WHERE id = 'b'; UPDATE t SET name = 'x'; CREATE TABLE made(x); PRAGMA user_version = 1")
    script = f.script()
    f.write(later)
    untouched = everything(f.live)
    succeeded, said = run_script(way, f.live, script)
    assert not succeeded and everything(f.live) == untouched
    assert named in said or way == "python" or (way == "bail" and "RENAME" in later)


@pytest.mark.parametrize("way", WAYS)
def test_a_known_conflict_makes_a_dry_run_that_can_be_edited(tmp_path, way):
    f = Files(tmp_path, USERS)
    f.mistake("UPDATE t SET name = 'x'")
    f.write("UPDATE t SET name = 'X' WHERE id = 'a'")
    script, untouched = f.script(), everything(f.live)
    assert b"--   t id='a': the row has been changed since" in script
    succeeded, said = run_script(way, f.live, script)
    assert succeeded and everything(f.live) == untouched
    assert way == "python" or "Nothing was changed: t id='a'" in said
    assert not run_script(way, f.copy("resolved", f.after), script)[0]

    lines = [line for line in script.split(b"\n") if b"DRY RUN" not in line]
    assert not run_script(way, f.live, b"\n".join(lines))[0] and everything(f.live) == untouched
    assert run_script(way, f.live, b"\n".join(line for line in lines if b"'al'" not in line))[0]
    assert f.rows("SELECT name FROM t ORDER BY id") == [("X",), ("bo",), ("cy",)]


@pytest.mark.skipif("shell" not in WAYS, reason="needs the sqlite3 shell")
def test_no_statement_that_fails_or_rolls_back_leaves_half_an_undo(tmp_path):
    f = Files(tmp_path, USERS + "CREATE TABLE kid(n INTEGER PRIMARY KEY AUTOINCREMENT, id REFERENCES t); "
                                "INSERT INTO kid VALUES(7, 'b'); DELETE FROM kid; INSERT INTO kid VALUES(1, 'a'); "
                                "CREATE TRIGGER x AFTER INSERT ON t BEGIN DELETE FROM t; END")
    f.mistake("DELETE FROM t WHERE id = 'b'; UPDATE t SET name = 'x'; DROP TABLE kid; CREATE TABLE made(x); "
              "PRAGMA user_version = 1")
    f.write("UPDATE t SET rowid = rowid + 1 WHERE id = 'c'", "ALTER TABLE t ADD more", "UPDATE t SET more = id")
    lines, untouched, path = f.script().split(b"\n"), everything(f.live), f.copy("untouched")
    assert f.undo() == ""
    applied = everything(f.live)
    for i, line in enumerate(lines):
        if line.startswith((b"--", b"INSERT INTO temp.dust_now", b"INSERT INTO temp.dust_old", b"INSERT OR ROLLBACK")):
            continue
        for instead in (b"SELECT missing;", b"ROLLBACK; " + line):
            if b"BEGIN" in line and instead.startswith(b"ROLLBACK"):
                continue
            copy = f.copy("copy", path)
            run_script("shell", copy, b"\n".join(lines[:i] + [instead] + lines[i + 1:]))
            assert everything(copy) in (untouched, applied), (line, instead)


def test_a_script_that_runs_twice_inserts_nothing_twice(tmp_path):
    f = Files(tmp_path, "CREATE TABLE t(x); INSERT INTO t VALUES('a')")
    f.mistake("DELETE FROM t")
    f.write("INSERT INTO t VALUES('later')")
    script = f.script()
    assert [run_script("python", f.live, script)[0] for _ in range(2)] == [True, False]
    assert f.rows("SELECT x FROM t") == [("later",), ("a",)]


@pytest.mark.parametrize("view", ["SELECT 'a\r\nb'", "SELECT 6\n/\n2", "SELECT 1\ngo\n", "SELECT 1 -- end"])
@pytest.mark.parametrize("way", WAYS)
def test_a_definition_comes_back_exactly_or_not_at_all(tmp_path, way, view):
    f = Files(tmp_path, f"{USERS} CREATE VIEW v AS {view}")
    f.mistake("DROP VIEW v; UPDATE t SET name = 1")
    before, after = everything(f.before), everything(f.after)
    for command in ("sql", "diff"):
        path = f.copy("copy")
        if command == "diff":
            f.before, f.after = f.after, f.before
        succeeded, _ = run_script(way, path, f.script() if command == "sql" else f.drive("diff").stdout)
        assert everything(path) == (before if succeeded else after)
        assert succeeded or (way != "python" and "--" not in view)


def test_a_definition_that_no_script_can_give_is_refused(tmp_path):
    f = Files(tmp_path, USERS + "CREATE INDEX i ON t(name) -- last")
    f.mistake("DROP INDEX i")
    done = f.drive("sql", f.live)
    assert done.returncode == 2 and b"ends inside a comment" in done.stderr and b"COMMIT" not in done.stdout
    assert f.drive("apply", f.live).returncode == 0 and everything(f.live) == everything(f.before)


@pytest.mark.short
def test_rows_are_found_after_a_rebuild_and_their_index_is_right(tmp_path):
    f = Files(tmp_path, USERS + "CREATE VIRTUAL TABLE s USING fts5(name, content=t); "
                                "INSERT INTO s(s) VALUES('rebuild')")
    f.mistake("DELETE FROM t WHERE id = 'c'; UPDATE t SET name = 'x' WHERE id = 'a'")
    f.write(rebuild("id TEXT NOT NULL PRIMARY KEY, age DEFAULT 0, name"), "UPDATE t SET age = 5", "VACUUM")
    assert f.undo() == ""
    assert f.rows("SELECT rowid, * FROM t") == [(1, "a", 5, "al"), (2, "b", 5, "bo"), (3, "c", 0, "cy")]
    assert f.rows("SELECT rowid FROM s('al OR cy')") == [(1,), (3,)]


def test_a_rebuild_that_lost_rows_is_undone_with_its_definition(tmp_path):
    f = Files(tmp_path, USERS)
    f.mistake(rebuild("name, id TEXT PRIMARY KEY, age"), "DELETE FROM t WHERE id = 'b'; UPDATE t SET age = 1")
    f.write("INSERT INTO t VALUES('di', 'd', 4)")
    assert "columns that the undo would drop" in f.undo()
    f.write("UPDATE t SET age = NULL WHERE id = 'd'")
    assert f.undo() == ""
    assert f.rows("SELECT * FROM t ORDER BY id") == [("a", "al"), ("b", "bo"), ("c", "cy"), ("d", "di")]
    assert everything(f.live)["schema"] == everything(f.before)["schema"]


@pytest.mark.parametrize("column", ["DEFAULT 'none'", "TEXT DEFAULT 7", "REAL DEFAULT (-1)", "DEFAULT word",
                                    "VARCHAR(9) DEFAULT (CAST(1 AS BLOB))"])
def test_a_new_first_column_is_dropped_only_while_it_has_its_default(tmp_path, column):
    f = Files(tmp_path, USERS)
    f.mistake(rebuild(f"added {column}, id TEXT PRIMARY KEY, name"))
    f.write("INSERT INTO t(id, name) VALUES('d', 'di'); INSERT INTO t VALUES(0, 'e', 'ed')")
    assert "columns that the undo would drop" in f.undo()
    f.write("DELETE FROM t WHERE id = 'e'")
    assert f.undo() == ""
    assert f.rows("SELECT * FROM t ORDER BY id") == [("a", "al"), ("b", "bo"), ("c", "cy"), ("d", "di")]


def test_the_old_definition_does_not_change_a_later_row(tmp_path):
    f = Files(tmp_path, "CREATE TABLE t(id TEXT PRIMARY KEY, name INT); INSERT INTO t VALUES('a', 1)")
    f.mistake(rebuild("id TEXT PRIMARY KEY, name TEXT"))
    f.write("INSERT INTO t VALUES('b', '007')")
    script = f.script()
    assert "its old definition does not allow, or would change" in f.undo()
    run_script("bail", f.live, script)
    assert f.rows("SELECT * FROM t ORDER BY id") == [("a", "1"), ("b", "007")]
    f.write("UPDATE t SET name = 'bo' WHERE id = 'b'")
    assert f.undo() == "" and f.rows("SELECT * FROM t ORDER BY id") == [("a", 1), ("b", "bo")]


def test_a_row_that_a_new_type_would_change_is_not_called_a_duplicate(tmp_path):
    f = Files(tmp_path, "CREATE TABLE t(id TEXT PRIMARY KEY, name); INSERT INTO t VALUES('10', 'a'), ('20', 'b')")
    f.mistake("DELETE FROM t WHERE id = '10'")
    f.write(rebuild("id INTEGER PRIMARY KEY, name"))
    assert "not keep its values" in f.undo()


def test_undoing_an_added_column_keeps_the_sequence(tmp_path):
    f = Files(tmp_path, "CREATE TABLE t(id INTEGER PRIMARY KEY AUTOINCREMENT)")
    f.mistake("ALTER TABLE t ADD x")
    f.write("INSERT INTO t(id) VALUES(1), (9); DELETE FROM t WHERE id = 9")
    assert f.undo() == ""
    assert f.rows("SELECT * FROM t, sqlite_sequence") == [(1, "t", 9)]


def test_rows_with_null_in_their_key(tmp_path):
    f = Files(tmp_path, USERS + "INSERT INTO t VALUES(NULL, 1), (NULL, 2), (NULL, 3)")
    f.mistake("DELETE FROM t WHERE name = 1; UPDATE t SET name = 9 WHERE name = 2; INSERT INTO t VALUES(NULL, 3)")
    assert f.undo() == "" and everything(f.live) == everything(f.before)


@pytest.mark.parametrize("later, conflict", [
    ("", "t rowid=2: the row has been changed since"),
    ("UPDATE t SET x = 'x'; ALTER TABLE t ADD y; UPDATE t SET y = rowid", "t rowid=2: the row has no key"),
])
def test_a_renumbered_row_without_a_key_is_not_taken_for_another(tmp_path, later, conflict):
    f = Files(tmp_path, "CREATE TABLE t(x); INSERT INTO t VALUES('gone'), ('a'), ('b'); DELETE FROM t WHERE x = 'gone'")
    f.mistake("UPDATE t SET x = 'x' WHERE x = 'a'")
    f.write("VACUUM", later)
    assert conflict in f.undo()


def test_a_temporary_trigger_fails_the_script(tmp_path):
    f = Files(tmp_path, USERS + "CREATE TABLE log(x)")
    f.mistake("DELETE FROM t")
    with connect(f.live) as db:
        db.execute("CREATE TEMP TRIGGER note AFTER INSERT ON t BEGIN INSERT INTO log VALUES(1); END")
        with pytest.raises(db.IntegrityError, match="has changed nothing"):
            db.executescript(f.script().decode())
        assert not db.in_transaction
    assert everything(f.live) == everything(f.after)


def test_an_undo_of_one_table_leaves_another_that_was_altered(tmp_path):
    f = Files(tmp_path, USERS + "CREATE TABLE other(x); INSERT INTO other VALUES(1)")
    f.mistake("DELETE FROM t; ALTER TABLE other ADD y; UPDATE other SET y = 2; PRAGMA user_version = 3")
    assert f.drive("apply", f.live, "t").returncode == 0
    assert f.rows("SELECT count(*), x, y, user_version FROM t, other, pragma_user_version") == [(3, 1, 2, 3)]


def test_a_generated_column_that_is_named_rowid(tmp_path):
    f = Files(tmp_path, "CREATE TABLE t(x, rowid AS (1)); INSERT INTO t VALUES('a'), ('b')")
    f.mistake("UPDATE t SET x = 'c' WHERE x = 'a'")
    path = f.copy("diffed", f.before)
    assert run_script("python", path, f.drive("diff").stdout) == (True, "")
    assert everything(path) == everything(f.after)
    assert f.undo() == "" and f.rows("SELECT _rowid_, x FROM t") == [(1, "a"), (2, "b")]


@pytest.mark.parametrize("name", ["dust_checks", "dust_sequences", "dust_old_0"])
def test_a_table_that_is_named_like_a_temporary_one_of_the_undo(tmp_path, name):
    f = Files(tmp_path, f"CREATE TABLE {name}(x); CREATE UNIQUE INDEX i ON {name}(x); INSERT INTO {name} VALUES(1); "
                        f"CREATE TRIGGER added AFTER INSERT ON {name} BEGIN SELECT 1; END")
    f.mistake(f"DELETE FROM {name}; DROP INDEX i")
    assert f.undo() == "" and everything(f.live) == everything(f.before)
