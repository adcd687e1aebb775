"""The wheel, in a Python that has enable_load_extension and in one that does not."""
import os
import platform
import signal
import textwrap
import zipfile
from pathlib import Path

import pytest

from cluster import PYTHON, address
from language_support import (VERSION, attempt, check_command, check_failover, failure, only, pip_install_from,
                              python_with_frameworks, python_without_extensions, run)
from manual import ROOT, blocks
from native_support import assert_archives, assert_http_names_its_libraries, assert_serves_http

MEMBER = Path(__file__).with_name("member.py")

PRELUDE = """
import os, pathlib, sqlite3, sys
import sqlite_dust

def one(db, sql):
    return db.execute(sql).fetchone()[0]

def error_of(kind, function, *args, **kwargs):
    try:
        function(*args, **kwargs)
    except kind as error:
        return str(error)
    raise AssertionError("no error")
"""


@pytest.fixture(scope="module", params=["with-extensions", "without-extensions"])
def bin(request, dist, tmp_path_factory):
    python = PYTHON if request.param == "with-extensions" else python_without_extensions()
    return pip_install_from(dist, python, tmp_path_factory.mktemp("wheel") / "my environment")


@pytest.fixture
def python(bin, box):
    return lambda code: run(bin / "python", "-c", PRELUDE + textwrap.dedent(code), cwd=box.dir)


def test_three_members_survive_the_kill_of_the_leader(bin, box):
    check_failover(box, [bin / "python", MEMBER])


def test_command(bin, box):
    check_command(box, bin / "dust")
    assert VERSION in run(bin / "python", "-m", "sqlite_dust", "--version")


def test_archives(bin, tmp_path):
    assert_archives(bin / "dust", tmp_path)


def test_http(bin, tmp_path):
    assert_serves_http(bin / "dust")
    assert_http_names_its_libraries(bin / "dust", tmp_path)


def test_dust_run_does_not_inherit_pythons_signal_settings(bin):
    assert attempt(bin / "dust", "run", "--", "sh", "-c", "kill -PIPE $$").returncode == -signal.SIGPIPE


def test_connect_under_dust_run(bin, box):
    code = "print(one(sqlite_dust.connect('app.db', bind='127.0.0.1:0'), 'SELECT count(*) FROM dust_members'))"
    assert run(bin / "dust", "run", "--", bin / "python", "-c", PRELUDE + code, cwd=box.dir) == "1\n"


def test_version_and_loadable_path(python):
    version, path = python("print(sqlite_dust.__version__); print(sqlite_dust.loadable_path())").splitlines()
    assert version == VERSION
    assert run("/usr/bin/sqlite3", "-cmd", f".load '{path}'", ":memory:", "SELECT dust_version()") == VERSION + "\n"


def test_unusual_paths(python, box):
    python("""
        for path in ["a b.db", "what?x=1&y.db", "100%25.db", "#1.db", "grün 日本.db", pathlib.Path("file:path.db"),
                     b"bytes\\xff.db", "/" + os.path.abspath("two slashes.db")]:
            db = sqlite_dust.connect(path, bind="127.0.0.1:0")
            db.execute("CREATE TABLE t(x)")
            assert one(db, "SELECT dust_role()") == "leader"
            assert os.path.isfile(path) and os.path.isdir(os.fsdecode(path) + "-dust"), path
        assert "null character" in error_of(ValueError, sqlite_dust.connect, "a\\0b")
        """)
    assert len(os.listdir(box.dir)) == 16


def test_options(python, box):
    box.make_key("a key&more")
    python(f"""
        class Own(sqlite3.Connection):
            pass

        a = sqlite_dust.connect("a.db", bind="{address()}", join=[], keyfile=pathlib.Path("a key&more"), advertise=None,
                                consistency="linearizable", commit_timeout=20000, timeout=7, isolation_level=None,
                                check_same_thread=False, factory=Own)
        assert type(a) is Own and a.isolation_level is None
        assert one(a, "PRAGMA busy_timeout") == 7000
        assert one(a, "PRAGMA dust_consistency") == "linearizable"
        assert one(a, "SELECT dust_status('key')") != "none"

        b = sqlite_dust.connect("b.db", bind="{address()}", join=one(a, "SELECT dust_status('address')"),
                                role="standby", keyfile="a key&more", refetch=False, plain_off_linux=True)
        assert type(b) is sqlite_dust.Connection
        assert one(b, "SELECT role FROM dust_members WHERE is_self") == "standby"

        c = sqlite_dust.connect("c.db", bind="{address()}", join=one(a, "SELECT dust_status('address')"),
                                role="standby", keyfile="a key&more", join_timeout=60000, statements="off")
        assert one(c, "SELECT dust_status('statements')") == "off"
        assert 'bootstrap_expect: "0"' in error_of(sqlite3.Error, lambda: sqlite_dust.connect("d", bootstrap_expect=0))
        assert one(sqlite_dust.connect("a.db"), "PRAGMA dust_consistency") == "linearizable"

        reader = sqlite_dust.connect("file:a.db?mode=ro", uri=True, consistency="stale")
        assert one(reader, "PRAGMA dust_consistency") == "stale"
        assert "readonly" in error_of(sqlite3.OperationalError, reader.execute, "CREATE TABLE t(x)")
        """)


def test_bad_arguments(python, box):
    python("""
        def refused(kind, path, **options):
            return error_of(kind, sqlite_dust.connect, path, **options)

        assert refused(sqlite3.Error, "app.db", bnid="127.0.0.1:0").startswith('dust: unknown parameter "bnid"')
        assert "join requires bind" in refused(sqlite3.Error, "app.db", join="127.0.0.1:0")
        assert "nonsense" in refused(sqlite3.Error, "app.db", bind="nonsense")
        assert "not a number" in refused(sqlite3.Error, "app.db", bind="127.0.0.1:0", commit_timeout="soon")
        assert "True or False" in refused(TypeError, "app.db", plain_off_linux="false")
        assert "both" in refused(ValueError, "file:app.db?role=voter", role="standby")
        for path in [":memory:", "", "file:x?mode=memory"]:
            assert "cannot replicate" in refused(ValueError, path, bind="127.0.0.1:0")
        """)
    assert os.listdir(box.dir) == []


def test_other_databases_stay_plain(python, box):
    python("""
        for path in ["plain.db", ":memory:", ""]:
            db = sqlite_dust.connect(path)
            db.execute("CREATE TABLE t(x)")
            assert one(db, "SELECT dust_status()") is None
        """)
    assert os.listdir(box.dir) == ["plain.db"]


def test_load(python):
    python("""
        db = sqlite3.connect("app.db")
        assert sqlite_dust.load(db) is True
        assert sqlite_dust.load(db, plain_off_linux=True) is True
        db.execute("SELECT dust_start('127.0.0.1:0')")
        db.execute("CREATE TABLE t(x)")
        assert "not authorized" in error_of(sqlite3.OperationalError, db.execute, "SELECT load_extension('x')")
        db.close()
        assert "closed" in error_of(sqlite3.ProgrammingError, sqlite_dust.load, db)
        assert "sqlite3.Connection" in error_of(TypeError, sqlite_dust.load, "app.db")
        """)
    python("""
        too_late = sqlite3.connect("app.db")
        too_late.execute("SELECT * FROM t").fetchall()
        db = sqlite3.connect("app.db")
        assert "load dust before" in error_of(sqlite3.OperationalError, sqlite_dust.load, too_late)
        sqlite_dust.load(db)
        with db:
            db.execute("INSERT INTO t VALUES(1)")
        assert one(db, "SELECT dust_role()") == "leader"
        """)


def test_load_leaves_extension_loading_enabled(dist, tmp_path):
    bin = pip_install_from(dist, PYTHON, tmp_path / "env")
    run(bin / "python", "-c", PRELUDE + textwrap.dedent("""
        db = sqlite3.connect(":memory:")
        db.enable_load_extension(True)
        sqlite_dust.load(db)
        db.load_extension(sqlite_dust.loadable_path())
        """))


def test_python_that_cannot_load_it(dist, tmp_path):
    """A module that does not lead to SQLite's functions stands in for one with a private copy of SQLite."""
    bin = pip_install_from(dist, python_without_extensions(), tmp_path / "env")
    code = "import _sqlite3; _sqlite3.__file__ = 'libm.so.6'; sqlite_dust.connect('app.db', bind='127.0.0.1:0')"
    said = failure(bin / "python", "-c", PRELUDE + code, cwd=tmp_path)
    assert "NotSupportedError" in said and "--enable-loadable-sqlite-extensions" in said
    assert not (tmp_path / "app.db").exists()


def test_types(bin, box):
    Path(box.path("typed.py")).write_text(textwrap.dedent("""
        import pathlib, sqlite3, sqlite_dust
        db: sqlite3.Connection = sqlite_dust.connect(pathlib.Path("a"), bind="b", join=["c"], timeout=1)
        loaded: bool = sqlite_dust.load(db, plain_off_linux=True)
        number: int = sqlite_dust.loadable_path()
        """))
    said = failure(PYTHON, "-m", "mypy", "--strict", "--python-executable", bin / "python", "typed.py", cwd=box.dir)
    assert "typed.py:5: error: Incompatible types" in said and "Found 1 error" in said


def test_name_and_licences(dist):
    wheel = only(dist, f"*-manylinux_*_{platform.machine()}.whl")
    assert wheel.name.startswith(f"sqlite_dust-{VERSION}-py3-none-manylinux_2_")
    names = [name for name in zipfile.ZipFile(wheel).namelist() if ".dist-info/licenses/" in name]
    assert any("raft" in name for name in names) and any(name.endswith("/LICENSE") for name in names)


@pytest.mark.parametrize("kind", ["debian", "current"])
def test_sqlalchemy_recipe(dist, box, kind):
    """The recipe in the manual, followed by what depends on its details: threads, rollback and savepoints."""
    bin = pip_install_from(dist, python_with_frameworks(kind), Path(box.path("env")))
    [recipe] = [block.text for block in blocks((ROOT / "docs" / "clients.md").read_text())
                if (block.heading, block.language) == ("SQLAlchemy", "python")]
    recipe = recipe.replace('"127.0.0.1:4003"', repr(address())).replace('"127.0.0.1:4001"', "None")
    run("/usr/bin/sqlite3", "app.db", "CREATE TABLE notes(id INTEGER PRIMARY KEY, body)",
        "INSERT INTO notes VALUES(1, 0)", cwd=box.dir)
    assert run(bin / "python", "-c", recipe + textwrap.dedent("""
        from concurrent.futures import ThreadPoolExecutor
        from sqlalchemy.exc import OperationalError
        from sqlalchemy.orm import Session

        def increment():
            with Session(engine) as session, session.begin():
                count = session.scalar(text("SELECT body FROM notes WHERE id = 1"))
                session.execute(text("UPDATE notes SET body = :n WHERE id = 1"), {"n": count + 1})
                savepoint = session.begin_nested()
                session.execute(text("DELETE FROM notes"))
                savepoint.rollback()

        def increment_and_retry(_):
            for _ in range(20):
                try:
                    return increment()
                except OperationalError as error:
                    assert "database is locked" in str(error)

        list(ThreadPoolExecutor(4).map(increment_and_retry, range(100)))
        with Session(engine) as session:
            session.execute(text("DROP TABLE notes"))
            session.rollback()
            print(*session.execute(text("SELECT body, dust_role() FROM notes WHERE id = 1")).one())
        """), cwd=box.dir) == "0\n100 leader\n"
