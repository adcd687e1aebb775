"""dust carries a database that only the application's own SQLite understands.

APPLICATION_PYTHON can name a Python with a newer SQLite. Otherwise a view in syntax that no SQLite has stands in."""
import json
import os
import shlex
import urllib.request

import pytest

import tool
from cluster import PYTHON, address, wait_until
from machines import Machine

NEWER = os.environ.get("APPLICATION_PYTHON")
CLIENT = """
import json, sqlite3, sys
db = sqlite3.connect(sys.argv[1], timeout=30, isolation_level=None)
db.create_function("slug", 1, lambda text: text.lower(), deterministic=True)
db.create_function("lower", 1, lambda text: text.lower(), deterministic=True)
db.create_collation("NOCASE", lambda a, b: (a.lower() > b.lower()) - (a.lower() < b.lower()))
db.execute("PRAGMA writable_schema = ON")
db.executescript(sys.argv[2])
print(json.dumps([x for x, in db.execute("SELECT x FROM t ORDER BY rowid")]), flush=True)
db.close()
"""
KILLED_CLIENT = CLIENT.replace("db.close()", "import os; os._exit(0)")  # it leaves its WAL
SCHEMAS = {
    "syntax": "CREATE TABLE t(x); " + (
        "CREATE TABLE u(y CHECK (y < 1_000)); CREATE VIEW v AS SELECT group_concat(x ORDER BY x) FROM t" if NEWER else
        "CREATE TABLE u(y); UPDATE sqlite_master SET sql = 'CREATE TABLE u(y) NEWER' WHERE name = 'u';"
        "INSERT INTO sqlite_master VALUES('view', 'v', 'v', 0, 'CREATE VIEW v AS SELECT x FROM t NEWER BY x')"),
    "function": "CREATE TABLE t(x CHECK (slug(x) != ''), s AS (slug(x))); CREATE INDEX i ON t(slug(x))",
    "redefined": "CREATE TABLE t(x); CREATE INDEX i ON t(lower(x)); CREATE INDEX j ON t(x COLLATE NOCASE)",
    "module": "CREATE TABLE t(x);"
              "INSERT INTO sqlite_master VALUES('table', 'v', 'v', 0, 'CREATE VIRTUAL TABLE v USING unknown(a)')",
}


class Site(Machine):
    rows = ["É", "à", "Ü"]

    def start(self, *flags):
        self.spawn(tool.DUST, "run", "--data", "data", *flags, "--builtin-sqlite", "--bind", self.address, "--archive",
                   self.archive, "--", "sh", "-c", "echo started >&2; exec sleep 600")
        return self.says("started\n")

    @property
    def archive(self):
        return "file://" + self.file("archive")

    def dust(self, *words):
        return self.output_of(tool.DUST, *words)

    def client(self, path, sql="", data=None):
        job = [tool.DUST, "exec", data, "--"] if data else []
        return json.loads(self.output_of(*job, NEWER or PYTHON, "-c", CLIENT, path, sql))

    def add(self, row, path="data/app.db", data="data", before=""):
        self.rows = [*self.rows, row]
        assert self.client(path, f"{before}INSERT INTO t(x) VALUES('{row}')", data) == self.rows


@pytest.fixture(params=SCHEMAS)
def site(request, box):
    site = Site(box, "m")
    os.mkdir(site.file("data"))
    values = ", ".join(f"('{row}')" for row in site.rows)
    site.client("data/app.db", f"PRAGMA journal_mode = WAL; {SCHEMAS[request.param]}; INSERT INTO t(x) VALUES {values}")
    site.kind = request.param
    yield site
    site.kill()


def test_import_backup_put_back_pause_and_restore(site):
    site.start().add("Ж")
    site.dust("backup", "data", "backup/")
    site.dust("backup", "data/app.db", "one.db")
    assert site.client("backup/app.db") == site.client("one.db") == site.rows

    site.add("ä", "one.db", None)
    site.dust("exec", "data", "--", "cp", "one.db", "data/app.db")
    site.add("Ø")

    site.dust("pause", "data")
    site.output_of(NEWER or PYTHON, "-c", KILLED_CLIENT, "data/app.db",
                   "PRAGMA journal_mode=WAL; INSERT INTO t VALUES('Я')")
    site.rows = [*site.rows, "Я"]
    site.dust("resume", "data")
    site.add("ö")

    site.stop()
    site.dust("verify", site.archive)
    site.dust("restore", site.archive, "restored/", "--bind", site.address)
    site.dust("recover", "--in-place", "data")
    for data, rows in ("restored", site.rows), ("backup", site.rows[:4]), ("data", site.rows):
        site.spawn(tool.DUST, "run", "--data", data, "--builtin-sqlite", "--bind", site.address, "--", "sh", "-c",
                   "echo up >&2; sleep 600")
        assert site.says("up\n").client(data + "/app.db", data=data) == rows
        site.stop()


def test_start_recover_and_leave_of_one_file(site):
    site.dust("start", "data/app.db", "--bind", site.address)
    site.dust("recover", "data/app.db", "recovered.db")
    site.dust("restore", "recovered.db", "restored.db", "--bind", address())
    site.dust("leave", "data/app.db")
    assert site.client("recovered.db") == site.client("restored.db") == site.client("data/app.db") == site.rows


def test_adopt(site):
    site.output_of("cp", "data/app.db", "copy.db")
    site.spawn(tool.DUST, "run", "--db", "data/*.db", "--bind", site.address, "--", "true").p.wait()
    site.rows = [*site.rows, "Ж"]
    site.output_of(NEWER or PYTHON, "-c", KILLED_CLIENT, "copy.db", "INSERT INTO t VALUES('Ж')")
    site.output_of("sh", "-c", "mv copy.db data/app.db; mv copy.db-wal data/app.db-wal")
    site.dust("adopt", "data/app.db")
    site.dust("backup", "data/app.db", "adopted.db")
    assert site.client("adopted.db") == site.rows


def test_what_runs_sql_works_or_names_dusts_sqlite(site):
    def is_explained(text):
        return "dust has SQLite 3." in text and "`dust exec`" in text

    site.start("--http", http := address()).add("Ж")
    query = "SELECT * FROM " + ("v" if site.kind == "module" else "t")
    site.add("ä")
    index, = (row["idx"] for row in json.loads(site.dust("databases", "--json", "data")) if row["name"] == "app.db")
    wait_until("the archive has it", every=0.2, test=lambda: index in [
        row["index"] for row in json.loads(site.attempt(tool.DUST, "history", "--json", site.archive).stdout or "[]")])
    for command in (f"sql '{query}' data/app.db", f"diff data/app.db --index {index}",
                    f"undo data/app.db --index {index} --apply"):
        done = site.attempt(tool.DUST, *shlex.split(command))
        assert done.returncode == 0 or is_explained(done.stderr), done.stderr
    assert site.client("data/app.db", data="data") == (site.rows[:-1] if done.returncode == 0 else site.rows)

    request = urllib.request.Request(f"http://{http}/app.db/db/query", json.dumps([query]).encode(),
                                     {"Content-Type": "application/json"})
    answer = urllib.request.urlopen(request).read().decode()
    assert '"values"' in answer or is_explained(answer), answer
