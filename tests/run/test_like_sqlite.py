"""Under --data, a program gets the text and the errors that plain SQLite gives it."""
import sqlite3
import subprocess
from contextlib import closing

import pytest

from cluster import DUST, PYTHON, SLOW, address, child_env

TEXTS = ["administrator", "東京都港区", "Ελλάδα", "Привет, мир", "مرحبا", "naïve 🙂"]

# Qt's driver uses SQLite's UTF-16 calls. The program copies each text in a transaction that reads first.
QT = """
import sys
from PyQt5.QtCore import QCoreApplication
from PyQt5.QtSql import QSqlDatabase, QSqlQuery

def run(sql, *values):
    query = QSqlQuery()
    query.prepare(sql)
    for value in values:
        query.addBindValue(value)
    assert query.exec(), query.lastError().text()
    return query

application = QCoreApplication([])
db = QSqlDatabase.addDatabase("QSQLITE")
db.setDatabaseName("data/app.db")
assert db.open()
run("PRAGMA encoding = '%s'" % sys.argv[1])
run("CREATE TABLE texts(given, copied)")
for text in sys.argv[2:]:
    run("INSERT INTO texts(given) VALUES(?)", text)
    assert db.transaction()
    query = run("SELECT given FROM texts WHERE copied IS NULL")
    assert query.next()
    found = query.value(0)
    query.finish()
    run("UPDATE texts SET copied = ? WHERE copied IS NULL", found)
    assert db.commit()
"""

# It replaces a damaged file when the first query says so.
REPLACES = """
import os, sqlite3
db = sqlite3.connect("data/app.db")
try:
    db.execute("SELECT * FROM sqlite_master")
except sqlite3.DatabaseError as error:
    print(error.sqlite_errorname, error)
    db.close()
    os.remove("data/app.db")
    sqlite3.connect("data/app.db").executescript("CREATE TABLE t(x); INSERT INTO t VALUES(7)")
"""


def run_dust(folder, *args):
    done = subprocess.run([DUST, *args], cwd=folder, capture_output=True, text=True, env=child_env(),
                          timeout=120 * SLOW)
    assert done.returncode == 0, done.stderr
    return done.stdout


def run_program(folder, code, *args):
    flags = ["--data", "data", "--bind", address(), "--no-restart"]
    return run_dust(folder, "run", *flags, "--", PYTHON, "-c", code, *args)


def replicated_rows(folder, sql):
    run_dust(folder, "backup", "copy.db", "data/app.db")
    with closing(sqlite3.connect(folder / "copy.db")) as copy:
        return copy.execute(sql).fetchall()


@pytest.mark.parametrize("encoding", ["UTF-8", "UTF-16le"])
def test_qt_reads_and_writes_text_of_several_scripts(tmp_path, encoding):
    (tmp_path / "data").mkdir()
    run_program(tmp_path, QT, encoding, *TEXTS)
    assert replicated_rows(tmp_path, "SELECT * FROM texts") == [(text, text) for text in TEXTS]


@pytest.mark.parametrize("content", [b"no", b"text " * 1000, b"SQLite format 3\0" + b"\xff" * 5000], ids=len)
def test_a_file_that_is_no_database_fails_at_the_first_query(tmp_path, content):
    (tmp_path / "data").mkdir()
    (tmp_path / "data/app.db").write_bytes(content)
    assert run_program(tmp_path, REPLACES) == "SQLITE_NOTADB file is not a database\n"
    assert replicated_rows(tmp_path, "SELECT x FROM t") == [(7,)]
