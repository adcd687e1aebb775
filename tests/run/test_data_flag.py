"""`dust run --data`: a database is what SQLite opens, and all else is a file."""
import http.client
import os
import shutil
import sqlite3
import sys
import textwrap
from contextlib import closing

import pytest

import static_sqlite
import tool
from cluster import SqlError, address, wait_until
from data_machines import DataSite, make_database
from static_left_out import is_static
from sync_machines import WAYS

NEEDS_EXTENSION = pytest.mark.skipif(is_static(), reason="the static command has only the view")
WRITE = "import sqlite3, sys; sqlite3.connect(sys.argv[1]).executescript('CREATE TABLE t(x); INSERT INTO t VALUES(7)')"


@pytest.fixture
def site(box):
    with DataSite(box, 1) as machines:
        yield machines


@WAYS
def test_what_sqlite_opens_is_a_database_and_all_else_a_file(site, way):
    m = site[0]
    (m.data / "cache").mkdir()
    upload = make_database(m.data / "upload.db", 1)
    for name in "no suffix", "read", "constant.db":
        make_database(m.data / name, 2)
    (m.data / "Thumbs.db").write_text("not a database" * 100)
    site.start(*way, "--files-exclude", "cache")

    m.query("no suffix", "INSERT INTO t VALUES(3)")
    assert m.query("read?mode=ro", "SELECT x FROM t") == [2]
    assert m.query("constant.db?immutable=1", "SELECT x FROM t") == [2]
    m.query("cache/local.db", "CREATE TABLE t(x)")
    m.query("app.db", "VACUUM INTO 'data/backup'")
    with pytest.raises(SqlError, match="not a database"):
        m.query("Thumbs.db", "SELECT * FROM sqlite_master")
    with pytest.raises(SqlError, match="unable to open"):
        m.query("missing?mode=rw", "SELECT * FROM sqlite_master")
    m.shell("cp upload.db second.db; cp app.db copy.db; mv second.db third.db; mv backup renamed")
    m.commit()

    assert sorted(m.databases()) == ["app.db", "no suffix", "read", "renamed"]
    files = ["Thumbs.db", "constant.db", "copy.db", "third.db", "upload.db"]
    wait_until("the store has only the files", lambda: sorted(m.stored()) == files)
    assert (m.data / "third.db").read_bytes() == (m.data / "upload.db").read_bytes() == upload
    m.says(f"replicating {m.data}, which has ")

    m.shell("rm renamed; echo mine > report-dropped-1")
    m.commit()
    assert sorted(m.stored()) == sorted([*files, "report-dropped-1"])
    listed = m.run.py("import os; result = sorted(os.listdir('data'))")
    assert [name for name in listed if "dropped" in name or "dust" in name] == ["report-dropped-1"]


@NEEDS_EXTENSION
def test_the_systems_sqlite_gets_the_extension_and_a_second_one_the_view(site):
    m = site.start()
    assert m.run.one("PRAGMA dust_transactions") == "auto"
    system = m.run.py("result = next(line.split()[-1] for line in open('/proc/self/maps') if 'libsqlite3.so' in line)")
    shutil.copy(system, m.folder / "libsecond.so")
    codes = m.run.py("""
        import ctypes
        second, result = ctypes.CDLL("./libsecond.so"), []
        for name, sql in arg:
            db = ctypes.c_void_p()
            result.append(second.sqlite3_open(name.encode(), ctypes.byref(db)))
            result.append(second.sqlite3_exec(db, sql.encode(), None, None, None))
            second.sqlite3_close(db)""", [["data/second", "CREATE TABLE t(x); INSERT INTO t VALUES(5)"],
                                          ["data/app.db", "INSERT INTO t VALUES(6)"],
                                          ["data/app.db", "SELECT dust_id()"]])
    assert codes == [0, 0, 0, 0, 0, sqlite3.SQLITE_ERROR]
    assert tool.sql(str(m.data / "second"), "SELECT x FROM t") == [[5]]
    assert m.run.sql("SELECT x FROM t") == [(6,)]


def test_a_program_behind_a_script_is_found_with_any_sqlite_and_any_environment(site):
    m = site.start()
    m.shell(f'{static_sqlite.python("debian")} -S -c "{WRITE}" own; env -i {sys.executable} -S -c "{WRITE}" bare')
    assert [tool.sql(str(m.data / name), "SELECT x FROM t") for name in ("own", "bare")] == [[[7]]] * 2


@NEEDS_EXTENSION
@pytest.mark.skipif(os.geteuid() != 0, reason="it changes the user")
def test_a_worker_that_dust_cannot_inspect_opens_its_database(site):
    m = site[0]
    m.let_others_in()
    os.chown(m.data, 65534, 65534)
    site.start(prefix=["setpriv", "--bounding-set", "-sys_ptrace"])
    m.run.py("import os; os.environ.clear(); os.setgid(65534); os.setuid(65534)")
    m.query("worker.db", "CREATE TABLE t AS SELECT 8 AS x")
    assert tool.sql(str(m.data / "worker.db"), "SELECT x FROM t") == [[8]]


def test_sqlite_never_writes_to_a_plain_file(site):
    """A VFS that copies the path is known only by its flags. That is enough for a file with SQLite's header."""
    m = site[0]
    (m.data / "encrypted").write_bytes(os.urandom(4096))
    make_database(m.data / "old", 1)
    site.start()
    opens = """
        import os
        flags = os.O_RDWR | os.O_CREAT | os.O_NOFOLLOW
        try:
            result = [os.open(os.path.abspath("data/" + name), flags) for name in arg] and "opened"
        except OSError as e:
            result = e.strerror"""
    assert m.run.py(opens, ["old", "lock"]) == "opened"
    assert m.run.py(opens, ["encrypted", "encrypted-journal"]) == "Operation not permitted"
    m.says("--files-exclude")
    assert sorted(m.databases()) == ["app.db", "old"]

    m.run.start("py", conn="main", code=textwrap.dedent(opens), arg=["new", "new-journal"])
    site.next_holder().run.py(opens, ["new"])
    assert sorted(m.databases()) == ["app.db", "new", "old"]


@NEEDS_EXTENSION
def test_without_the_view_only_the_systems_sqlite_can_write(site):
    m = site.start("--trap", "none")
    m.says("dust does not see a Go or static program")
    m.commit()
    with pytest.raises(SqlError, match="CalledProcessError"):
        m.shell(f'{static_sqlite.python("debian")} -S -c "{WRITE}" own')
    m.says("because it has its own SQLite")
    assert list(m.databases()) == ["app.db"] and (m.data / "own").stat().st_size == 0


def test_the_variable_and_the_flags_that_override(site):
    m = site[0]
    m.env["DUST_DATA"] = "data"
    done = m.attempt(m.dust, "run", *m.member_flags(), "--no-restart", "--lock", "web", "--transactions", "deferred",
                     "--", "sh", "-c", 'echo "${DUST_DATA-unset} $DUST_TRANSACTIONS"; exit 4')
    assert (done.returncode, done.stdout) == (4, "unset deferred\n"), done.stderr
    assert (m.data / ".dust.web.files").exists()

    done = m.attempt(m.dust, "run", "--db", "data/*.db", "--", "true")
    assert done.returncode == 0 and "DUST_DATA has no effect beside --db" in done.stderr


@pytest.mark.parametrize("value, remedy", [("data/*", "one directory"), ("a:b", "one directory"), ("/", "Name the"),
                                           ("file", "is a file"), ("data", "--data needs --bind")])
def test_a_wrong_directory_is_refused(tmp_path, value, remedy):
    (tmp_path / "file").touch()
    assert remedy in tool.run("run", "--data", value, "--", "true", code=5 if value == "data" else 2, cwd=tmp_path)
    assert [path.name for path in tmp_path.iterdir()] == ["file"]


def test_a_member_that_holds_only_a_part_is_refused(site):
    m = site[0]
    (m.data / "db").mkdir()
    m.output_of(m.dust, "start", "data/db/app.db", *m.member_flags())
    done = m.attempt(*m.launcher(), "true")
    assert done.returncode == 2 and "holds only a part of it" in done.stderr and "dust leave" in done.stderr


@pytest.mark.parametrize("way", ["backup", "restore", "recover"])
def test_what_is_saved_runs_with_the_same_line(site, way):
    m = site[0]
    url = f"file://{m.folder}/archive"
    (m.folder / "archive").mkdir()
    (m.data / "deep").mkdir()
    make_database(m.data / "deep/old", 1)
    upload = make_database(m.data / "upload.db", 2)
    site.start("--archive", url).says("is complete")
    m.query("deep/old", "INSERT INTO t VALUES(3)")
    m.commit()
    assert tool.sql(str(m.data), "SELECT count(*) FROM dust_members") == [[1]]
    assert "dust databases" in m.attempt(m.dust, "sql", "CREATE TABLE lost(x)", "data").stderr
    m.stop()

    m.output_of(m.dust, *{"backup": ["backup", "saved", "data"], "restore": ["restore", url, "saved/"],
                          "recover": ["recover", "data", "saved"]}[way])
    shutil.rmtree(m.data)
    (m.folder / "saved").rename(m.data)
    site.start()
    assert sorted(m.databases()) == ["app.db", "deep/old"]
    assert m.query("deep/old", "SELECT x FROM t") == [1, 3] and m.run.sql("SELECT x FROM t") == [(1,)]
    assert (m.data / "upload.db").read_bytes() == upload and m.set_aside() == {}


def test_sql_on_the_directory_uses_the_only_database(site):
    m = site.start()
    tool.run("sql", "INSERT INTO t VALUES(9)", str(m.data))
    assert m.run.sql("SELECT x FROM t") == [(9,)]


def test_http_creates_a_database_of_any_name(site):
    web = address()
    m = site.start("--http", web)
    with closing(http.client.HTTPConnection(web)) as client:
        client.request("PUT", "/tenants/acme%3F/db")
        assert client.getresponse().status == 201
    m.query("tenants/acme%3F?mode=rw", "CREATE TABLE t(x)")
    assert sorted(m.databases()) == ["app.db", "tenants/acme?"]


@WAYS
def test_a_database_outside_the_directory_is_named_without_the_old_flags(site, way):
    m = site.start(*way)
    m.query("../settings", "CREATE TABLE t(x)")
    if way:
        m.says("settings is not replicated, because it is outside the directory of --data")
    wait_until("the doctor names it", lambda: "databases outside the directory of --data" in m.attempt(
        m.dust, "doctor", "data").stdout)
