"""An undo on plain files, through undo_driver, and the ways in which users run its script."""
import contextlib
import os
import shutil
import sqlite3
import subprocess

from cluster import LIB, SLOW

DRIVER = os.path.join(os.path.dirname(LIB), "tests", "undo_driver")
WAYS = ["python", "bail", "shell"] if shutil.which("sqlite3") else ["python"]


def quoted(name):
    return '"' + name.replace('"', '""') + '"'


def connect(path):
    db = sqlite3.connect(path, isolation_level=None)
    db.execute("PRAGMA synchronous = OFF")
    return contextlib.closing(db)


def exact_rows(db, table):
    """Each row as its rowid and a dict of its values, each with its type, and with its bytes if it is a text."""
    names = [name for name, in db.execute("SELECT name FROM pragma_table_info(?)", [table])]
    without_rowid, = db.execute("SELECT wr FROM pragma_table_list(?)", [table]).fetchone()
    values = ", ".join(f"typeof({c}), iif(typeof({c}) = 'text', CAST({c} AS BLOB), {c})" for c in map(quoted, names))
    rows = db.execute(f"SELECT {'NULL' if without_rowid else 'rowid'}, {values} FROM {quoted(table)}")
    return [(row[0], dict(zip(names, zip(row[1::2], row[2::2])))) for row in rows]


def everything(path):
    with connect(path) as db:
        assert db.execute("PRAGMA integrity_check").fetchall() == [("ok",)]
        schema = db.execute("SELECT type, name, tbl_name, CAST(sql AS BLOB) FROM sqlite_schema").fetchall()
        rows = {name: exact_rows(db, name) for kind, name, *_ in schema if kind == "table"}
        return {"schema": schema, "rows": rows, "user_version": db.execute("PRAGMA user_version").fetchone()}


def run_script(way, path, script):
    """Returns whether it succeeded, and what it said."""
    if way != "python":
        done = subprocess.run(["sqlite3", *["-bail"] * (way == "bail"), path], capture_output=True, timeout=60 * SLOW,
                              input=b"PRAGMA synchronous = OFF; PRAGMA foreign_keys = ON;\n" + script)
        return done.returncode == 0, (done.stdout + done.stderr).decode(errors="replace")
    with connect(path) as db:
        try:
            db.executescript("PRAGMA foreign_keys = ON;" + script.decode())
        except sqlite3.Error as error:
            return False, str(error)
        assert not db.in_transaction
        return True, ""


class Files:
    """A live database, and its versions before and after a mistake."""

    def __init__(self, folder, setup):
        self.folder = folder
        self.live, self.before, self.after = (str(folder / name) for name in ("live", "before", "after"))
        self.write(setup)

    def write(self, *scripts):
        with connect(self.live) as db:
            for script in scripts:
                db.executescript(script)

    def mistake(self, *scripts):
        shutil.copy(self.live, self.before)
        self.write(*scripts)
        shutil.copy(self.live, self.after)

    def copy(self, name, source=None):
        return str(shutil.copy(source or self.live, self.folder / name))

    def drive(self, command, *live):
        done = subprocess.run([DRIVER, command, self.before, self.after, *live], cwd=self.folder, capture_output=True,
                              timeout=60 * SLOW)
        assert done.returncode in (0, 1, 2), done
        return done

    def script(self):
        done = self.drive("sql", self.live)
        assert done.returncode == 0, done.stderr
        return done.stdout

    def rows(self, sql):
        with connect(self.live) as db:
            return db.execute(sql).fetchall()

    def undo(self):
        """Applies it, and checks that the script does the same in every way. Returns the conflicts."""
        script, copies = self.script(), {way: self.copy(way) for way in WAYS}
        done = self.drive("apply", self.live)
        assert done.returncode != 2, done.stderr
        for way, path in copies.items():
            succeeded, said = run_script(way, path, script)
            assert succeeded, (way, said)
            assert everything(path) == everything(self.live), way
        return done.stderr.decode(errors="replace")
