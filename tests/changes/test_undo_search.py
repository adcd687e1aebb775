"""After an undo or the script of a diff, a full-text search finds what it should, or nothing has changed."""
import pytest
from undo_files import WAYS, Files, connect, everything, run_script

WORDS = ["ant", "bee", "cow", "doe", "elk"]
MODULES = pytest.mark.parametrize("module", ["fts4", "fts5"])
DOCS = "CREATE TABLE docs(path TEXT PRIMARY KEY, body, is_public DEFAULT 1, views DEFAULT 0);"
REFILL = "DELETE FROM s; INSERT INTO s(rowid, body) SELECT rowid, body FROM docs;"


def add(*words, is_public=1):
    return "".join(f"INSERT INTO docs(path, body, is_public) VALUES('/{w}', '{w}', {is_public});" for w in words)


def indexed(using, text="new.body"):
    """Triggers keep the public documents in the full-text table."""
    insert = f"INSERT INTO s(rowid, body) SELECT new.rowid, {text} WHERE new.is_public;"
    delete = "DELETE FROM s WHERE rowid = old.rowid AND old.is_public;"
    if "content=''" in using:
        delete = "INSERT INTO s(s, rowid, body) VALUES('delete', old.rowid, old.body);"
    events = [("AFTER INSERT", insert), ("BEFORE DELETE", delete), ("BEFORE UPDATE OF body, is_public", delete),
              ("AFTER UPDATE OF body, is_public", insert)]
    return DOCS + f"CREATE VIRTUAL TABLE s USING {using};" + "".join(
        f"CREATE TRIGGER t{n} {event} ON docs BEGIN {body} END;" for n, (event, body) in enumerate(events))


def search(db):
    sql = "SELECT path FROM s LEFT JOIN docs ON docs.rowid = s.rowid WHERE s MATCH ?"
    return {word: db.execute(sql, [word]).fetchall() for word in WORDS}


def found(path):
    with connect(path) as db:
        return search(db)


def check_diff(f):
    done = f.drive("diff")
    assert done.returncode == 0, done.stderr
    with connect(f.copy("diffed", f.before)) as db:
        search(db)  # the connection now has parts of the index in memory
        db.executescript(done.stdout.decode())
        assert search(db) == found(f.after)


def check_undo(f):
    assert f.undo() == ""
    assert found(f.live) == found(f.before)


def check_refused(f, cause, *table):
    untouched = everything(f.live)
    done = f.drive("apply", f.live, *table)
    assert done.returncode != 0 and cause in done.stderr.decode()
    run_script("python", f.live, f.drive("sql", f.live, *table).stdout)
    assert everything(f.live) == untouched


@pytest.mark.parametrize("module", ["fts3", "fts4", "fts5"])
@pytest.mark.parametrize("has_triggers", [True, False])
def test_an_import_that_renumbers_rows(tmp_path, module, has_triggers):
    schema = indexed(f"{module}(body)") if has_triggers else DOCS + f"CREATE VIRTUAL TABLE s USING {module}(body);"
    refill = "" if has_triggers else REFILL
    f = Files(tmp_path, schema + add("ant", "bee", "cow") + refill)
    f.mistake("DELETE FROM docs;" + add("bee", "cow") + refill)
    check_diff(f)
    check_undo(f)


def test_the_diff_of_an_import_into_an_index_without_content(tmp_path):
    f = Files(tmp_path, indexed("fts5(body, content='')") + add("ant", "bee", "cow"))
    f.mistake("DELETE FROM docs;" + add("bee", "cow"))
    check_diff(f)


@pytest.mark.parametrize("content", ["", ", content=docs"])
def test_a_migration_that_renumbers_rows_and_forgets_the_index(tmp_path, content):
    f = Files(tmp_path, indexed(f"fts5(body{content})") + add("ant", "bee", "cow"))
    f.mistake(DOCS.replace("docs", "new") + "INSERT INTO new SELECT * FROM docs ORDER BY path DESC;"
              "DROP TABLE docs; ALTER TABLE new RENAME TO docs")
    check_diff(f)
    check_undo(f)


@pytest.mark.parametrize("has_triggers", [True, False])
def test_a_rowid_that_an_unindexed_row_has_taken(tmp_path, has_triggers):
    schema = indexed("fts5(body)") if has_triggers else DOCS + "CREATE VIRTUAL TABLE s USING fts5(body);"
    f = Files(tmp_path, schema + add("ant", "bee") + REFILL)
    f.mistake("DELETE FROM docs WHERE body = 'bee';" + REFILL)
    f.write(add("cow", is_public=0))
    check_refused(f, "docs path='/bee': another row has taken its rowid")


@pytest.mark.parametrize("has_triggers", [True, False])
def test_the_rows_of_other_tables_still_get_new_rowids(tmp_path, has_triggers):
    schema = indexed("fts5(body)") if has_triggers else DOCS + "CREATE VIRTUAL TABLE s USING fts5(body);"
    f = Files(tmp_path, schema + add("ant", "bee") + REFILL + "CREATE TABLE log(x); INSERT INTO log VALUES('old')")
    f.mistake("DELETE FROM log; DELETE FROM docs WHERE body = 'bee';" + REFILL)
    f.write("INSERT INTO log VALUES('later')")
    check_undo(f)
    assert f.rows("SELECT x FROM log") == [("later",), ("old",)]


@pytest.mark.parametrize("chosen, other", [("docs", "s"), ("s", "docs")])
def test_a_table_is_not_parted_from_its_full_text_table(tmp_path, chosen, other):
    f = Files(tmp_path, indexed("fts5(body)") + add("ant", "bee"))
    f.mistake("DELETE FROM docs;" + add("bee"))
    check_refused(f, f"Add --table {other}", chosen)


@MODULES
@pytest.mark.parametrize("mistake", ["UPDATE docs SET views = 1", "DELETE FROM docs WHERE NOT is_public",
                                     "DROP TABLE s"])
def test_unindexed_rows_stay_out_of_the_search(tmp_path, module, mistake):
    f = Files(tmp_path, indexed(f"{module}(body, content=docs)") + add("ant", is_public=0) + add("bee"))
    f.mistake(mistake)
    if "DROP" not in mistake:
        check_diff(f)
    check_undo(f)


@MODULES
@pytest.mark.parametrize("text, is_public", [("new.body", 0), ("replace(new.body, 'ant', 'elk')", 1)])
def test_a_changed_index_that_a_rebuild_would_not_give_back(tmp_path, module, text, is_public):
    schema = indexed(f"{module}(body, content=docs)", text)
    f = Files(tmp_path, schema + add("bee", "cow") + add("ant", is_public=is_public))
    f.mistake("DELETE FROM docs WHERE body = 'bee'")
    check_diff(f)
    check_refused(f, "a rebuild would be wrong")


@MODULES
@pytest.mark.parametrize("mistake", ["DELETE FROM docs WHERE body = 'ant'", "UPDATE docs SET is_public = 0"])
def test_a_later_row_that_is_not_indexed(tmp_path, module, mistake):
    f = Files(tmp_path, indexed(f"{module}(body, content=docs)") + add("ant", "bee"))
    f.mistake(mistake)
    early = f.script()
    f.write(add("cow", is_public=0))
    check_refused(f, "s: the full-text index leaves out rows")
    untouched = everything(f.live)
    for way in WAYS:
        assert not run_script(way, f.live, early)[0] and everything(f.live) == untouched


def test_an_index_without_triggers_that_was_rebuilt_from_the_wrong_rows(tmp_path):
    f = Files(tmp_path, DOCS + "CREATE VIRTUAL TABLE s USING fts5(body, content=docs);" + add("ant"))
    f.mistake("UPDATE docs SET body = 'bee'")
    f.write("INSERT INTO s(s) VALUES('rebuild')")
    assert f.undo() == ""
    assert {word: paths for word, paths in found(f.live).items() if paths} == {"ant": [("/ant",)]}


@pytest.mark.parametrize("module, option", [("fts4", "tokenize=unicode61"), ("fts5", "tokenize=ascii")])
def test_the_diff_of_an_index_that_was_redefined_to_the_same_contents(tmp_path, module, option):
    create = "CREATE VIRTUAL TABLE s USING %s(body, content=docs%s); INSERT INTO s(s) VALUES('rebuild');"
    f = Files(tmp_path, DOCS + add("ant") + create % (module, ""))
    f.mistake("DROP TABLE s;" + create % (module, ", " + option))
    check_diff(f)
