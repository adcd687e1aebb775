"""dust adds at most 16 KB to the stack of a program's thread, and its own threads do not depend on the default size.

stack_meter.c measures each call of SQLite. A statement is compared with the same one on plain SQLite, and what plain
SQLite cannot do with `SELECT 1`. The programs have a UTF-8 locale, in which the C library needs the most stack."""
import http.client
import json
import os
import subprocess

import pytest

from cluster import LIB, SHELL, SLOW, SqlError, address, child_env, plain, wait_until
from tool import DUST

ALLOWED_BYTES = 16000
TAKE = "import ctypes; result = ctypes.CDLL(None).stack_meter_take()"
FILL = ("WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < %d) "
        "INSERT INTO t(x) SELECT randomblob(3000) FROM n")
READ = "SELECT sum(length(hex(x))) FROM t"
STATEMENTS = [
    "CREATE TABLE u(x UNIQUE)", "INSERT INTO u VALUES(1)", "INSERT INTO u VALUES(1)", "PRAGMA cache_size=2", READ,
    "BEGIN", "UPDATE t SET x = randomblob(3000)", "SAVEPOINT s", "DELETE FROM t", "ROLLBACK TO s", "COMMIT",
    "BEGIN IMMEDIATE", "DELETE FROM t", "ROLLBACK", FILL % 3000, "DELETE FROM t WHERE rowid > 100",
    "PRAGMA journal_mode=WAL", "PRAGMA wal_checkpoint(TRUNCATE)", "PRAGMA integrity_check", "ANALYZE", "VACUUM",
    "PRAGMA journal_mode=DELETE", "PRAGMA page_size=1024", "VACUUM", "UPDATE t SET x = 1", "DROP TABLE u"]
FUNCTIONS = [
    "dust_id(), dust_role(), dust_leader(), dust_head(), dust_index(), dust_status(), dust_version()",
    "* FROM dust_status", "* FROM dust_members", "* FROM dust_metrics", "* FROM dust_log", "* FROM dust_databases",
    "* FROM dust_archives", "dust_wait(1, 10)", "dust_outcome(dust_head())", "dust_checkpoint()",
    "dust_advertise_http('http://127.0.0.1:1')", "dust_transfer(dust_id())", "dust_lock('job', 10000)",
    "dust_unlock('job')", "dust_reserve(10), dust_reserve(NULL), dust_failure('database is locked')"]
REFUSED = ["dust_remove(99)", "dust_promote(99)", "dust_demote(99)", "dust_drop('none.db')",
           "dust_rename('none.db', 'other.db')",
           "dust_start('127.0.0.1:0')",
           "dust_backup('/none/' || hex(zeroblob(200)))", "dust_recover('/none', '/none')"]


@pytest.fixture(scope="module")
def meter(tmp_path_factory):
    path = str(tmp_path_factory.mktemp("meter") / "stack_meter.so")
    subprocess.run(["cc", "-O1", "-D_GNU_SOURCE", "-shared", "-fPIC", "-o", path,
                    os.path.join(os.path.dirname(__file__), "stack_meter.c"), "-Wl,--no-as-needed", "-lsqlite3"],
                   check=True)
    return path


def make(path):
    subprocess.run([SHELL, path, "PRAGMA page_size=65536; CREATE TABLE t(x); " + FILL % 100], check=True)
    return path


def attempt(worker, sql, conn="main"):
    """The rows, or the name of the error."""
    try:
        return worker.sql(sql, conn=conn)
    except SqlError as e:
        return e.name


class Measured:
    """Starts programs with the meter, and holds what they use against what a program without dust does."""

    def __init__(self, box, meter):
        self.box = box
        self.env = {"LD_PRELOAD": meter, "LC_ALL": "C.UTF-8"}
        self.plain = box.worker("plain", load=False, env=self.env)
        self.plain.open(make(box.path("plain.sqlite")))
        self.plain_open = self.plain.py(TAKE)
        self.plain.sql("SELECT 1")
        self.plain_select = self.plain.py(TAKE)

    def member(self, name, variables=None, **args):
        m = self.box.member(name, env=self.env | (variables or {}), **args)
        self.within(m, "loading", self.plain_select)
        return m

    def within(self, worker, what, plain_bytes):
        used = worker.py(TAKE)
        print("%6d more than %5d: %s" % (used - plain_bytes, plain_bytes, what))
        assert used <= plain_bytes + ALLOWED_BYTES, what
        return used

    def open(self, worker, path, conn="main", **args):
        worker.open(path, conn=conn, **args)
        assert self.within(worker, "opening " + path, self.plain_open) > 0

    def open_error(self, worker, path, **args):
        error = worker.open_error(path, **args)
        self.within(worker, "failing to open " + path, self.plain_open)
        return error.text

    def statement(self, worker, sql, conn="main"):
        expected, got = attempt(self.plain, sql), attempt(worker, sql, conn)
        assert isinstance(got, str) == isinstance(expected, str), (sql, got, expected)
        assert self.within(worker, sql, self.plain.py(TAKE)) > 0

    def select(self, worker, what, conn="main", fails=False):
        got = attempt(worker, "SELECT " + what, conn)
        assert isinstance(got, str) == fails, (what, got)
        assert self.within(worker, what, self.plain_select) > 0


@pytest.fixture
def measured(box, meter):
    return Measured(box, meter)


@pytest.mark.parametrize("process", ["host", "client"])
def test_statements_and_functions(box, measured, process):
    host = measured.member("a")
    measured.open(host, make(host.path))
    measured.select(host, "dust_start('%s')" % host.address)
    m = host
    if process == "client":
        m = measured.member("client", path=host.path)
        measured.open(m, m.path)
    for sql in STATEMENTS:
        measured.statement(m, sql)
    for what in FUNCTIONS + ["dust_backup('%s')" % box.path("backup.db")]:
        measured.select(m, what)
    for what in REFUSED:
        measured.select(m, what, fails=True)
    m.py("source = sqlite3.connect(arg); source.backup(conn); source.close()", box.path("backup.db"))
    measured.within(m, "a restore", measured.plain_open)
    if process == "client":
        host.kill9()
        measured.statement(m, "UPDATE t SET x = 2")
    measured.select(m, "dust_leave()")
    m.close()
    measured.within(m, "closing", measured.plain_select)


def test_joining_resuming_and_recovering(box, measured):
    key = box.make_key()
    a, b, c = (measured.member(name) for name in "abc")
    measured.open(a, "file:%s?bind=%s&keyfile=%s" % (make(a.path), a.address, key), uri=True)
    measured.open(b, "file:%s?bind=%s&join=%s&keyfile=%s" % (b.path, b.address, a.address, key), uri=True)
    measured.open(c, c.path)
    measured.select(c, "dust_join('%s', '%s', '%s')" % (c.address.replace("127.0.0.1", "localhost"), a.address, key))
    measured.statement(b, "UPDATE t SET x = randomblob(3000)")
    box.settle(a, b, c)
    measured.select(c, "dust_leave()")
    b.kill9()
    b.restart(open_=False)
    measured.open(b, b.path)
    measured.statement(b, "UPDATE t SET x = randomblob(3000)")
    a.kill9()
    measured.select(b, "dust_recover('%s', '%s')" % (a.path, box.path("early.db")), fails=True)  # b still runs
    b.kill9()
    measured.select(c, "dust_recover('%s', '%s')" % (b.path, box.path("recovered.db")))
    os.unlink(b.path)
    assert "dust refetch" in measured.open_error(c, b.path)
    assert "bind" in measured.open_error(c, "file:%s?bind=none" % box.path("d.db"), uri=True)


def test_a_corrupt_page_and_a_replaced_file(box, measured):
    a = measured.member("a")
    measured.open(a, "file:%s?bind=%s" % (make(a.path), a.address), uri=True)
    a.checkpoint()
    with open(a.path, "r+b") as f:
        f.seek(3 * 65536 + 100)
        f.write(b"corrupt")
    measured.open(a, a.path, conn="fresh")
    measured.select(a, READ.removeprefix("SELECT "), conn="fresh", fails=True)
    a.kill9()
    os.unlink(a.path)
    a.restart(open_=False)
    measured.open(a, make(a.path))
    assert os.path.exists(a.path + "-dust.old")


@pytest.mark.parametrize("how", ["loaded", "preloaded"])
def test_several_databases_by_patterns(box, measured, meter, how):
    def program(name, **variables):
        os.makedirs(box.path(name + "/one/two"), exist_ok=True)
        variables["DUST_DB"] = "%s/*/t[uvw]o/*.db:%s/*.db" % (box.path(name), box.path(name))
        if how == "preloaded":
            variables["LD_PRELOAD"] = meter + " " + os.path.join(os.path.dirname(LIB), "libdust-run.so")
        return measured.member(name, variables, load=how == "loaded")

    first = address()
    a = program("a", DUST_BIND=first)
    measured.open(a, box.path("a/first.db"))
    measured.open(a, make(box.path("a/one/two/imported.db")), conn="added")
    measured.statement(a, "UPDATE t SET x = 1", conn="added")
    measured.open(a, box.path("a/one/two/plain.sqlite"), conn="other")
    measured.statement(a, "CREATE TABLE u(x)", conn="other")
    b = program("b", DUST_BIND=address(), DUST_JOIN=first)
    measured.open(b, make(box.path("b/one/two/own.db")))  # it joins with the first database, and then imports this one
    wait_until("a has all three", lambda: a.one("SELECT count(*) FROM dust_databases") == 3)
    for conn in "main", "added":
        measured.statement(a, "PRAGMA dust_admin = 1", conn=conn)
    measured.select(a, "dust_backup('%s')" % box.path("backup.sqlite"), conn="added")
    a.close("added")
    measured.select(a, "dust_rename('one/two/imported.db', 'one/two/renamed.db')")
    measured.select(a, "dust_drop('one/two/renamed.db')")
    a.kill9()
    b.kill9()
    c = measured.member("c")
    measured.open(c, ":memory:")
    measured.select(c, "dust_recover('%s', '%s')" % (box.path("b"), box.path("recovered")))


def test_a_path_that_sqlite_could_not_open_is_refused(box):
    a = box.member("a").create()
    deep = box.path("/".join(["d" * 200] * 4))
    os.makedirs(deep)
    assert "too long" in a.error("SELECT dust_backup(?)", deep + "/backup.db").text
    assert "too long" in a.error("SELECT dust_recover(?, ?)", a.path, deep + "/new.db").text
    uri = "file:%s?member=%s&bind=%s" % (box.path("b.db"), deep + "/first.db", address())
    assert "too long" in a.open_error(uri, uri=True).text
    assert os.listdir(deep) == []


# ---- dust's own threads ----

def test_the_smallest_default_stack(box):
    """nanomsg's thread gets the default, and has to get by with it."""
    members = a, b, c = [box.member(name) for name in "abc"]
    box.make_key()
    for m in members:
        assert m.py("""
            import ctypes
            threading.stack_size(1 << 22)
            libc, attributes = ctypes.CDLL(None), ctypes.create_string_buffer(128)
            libc.pthread_attr_init(attributes)
            result = (libc.pthread_attr_setstacksize(attributes, ctypes.c_size_t(os.sysconf("SC_THREAD_STACK_MIN")))
                      or libc.pthread_setattr_default_np(attributes))
            """) == 0
    a.create()
    a.sql("CREATE TABLE t(x)")
    b.join(a)
    c.join(a)
    a.kill9()
    box.leader(b, c)
    b.sql(FILL % 1000)
    box.same_files(b, c)


def test_the_command_with_a_small_ulimit(box):
    path, listen, url = box.path("a.db"), address(), "file://" + box.path("archive")
    limited = ["prlimit", "--stack=%d" % (64 << 10), DUST]
    os.mkdir(box.path("archive"))

    def run(*args):
        return subprocess.run(limited + list(args), env=child_env(), capture_output=True, text=True, check=True,
                              timeout=60 * SLOW).stdout

    flags = ["--bind", address(), "--http", listen, "--changes", "--archive", url]
    with subprocess.Popen(limited + ["serve", path, *flags],
                          env=child_env(), stderr=subprocess.PIPE, text=True) as serve:
        try:
            assert any("members: " in line for line in serve.stderr)
            run("sql", "CREATE TABLE t(x); " + FILL % 100, path)
            connection = http.client.HTTPConnection(listen, timeout=60 * SLOW)
            deep = "INSERT INTO t VALUES(%s)" % " + ".join(["1"] * 900)
            connection.request("POST", "/db/execute?queue&wait", json.dumps([deep]))
            assert connection.getresponse().status == 200
            script = "ulimit -s; %s %s 'SELECT count(*) FROM t'" % (SHELL, path)
            for flags in [], ["--builtin-sqlite", "--lock", "app"]:
                assert run("run", *flags, "--db", path, "--", "sh", "-c", script) == "64\n101\n"
            run("backup", box.path("backup.db"), path)
        finally:
            serve.terminate()
    assert serve.returncode == 0
    run("restore", url, box.path("restored.db"))
    assert plain(box.path("restored.db"), "SELECT count(*), max(x = 900) FROM t") == [(101, 1)]
