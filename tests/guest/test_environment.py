"""DUST_DB and its companions: a database that is meant to be a member is one, or the program is told."""
import os
import subprocess
from pathlib import Path

import pytest

from cluster import LIB, PYTHON, SHELL, SLOW, Process, address, child_env, wait_until
from tool import DUST, Serve, as_json, run

pytestmark = pytest.mark.short

WRITER = """
#include <sqlite3.h>
int main(int argc, char **argv)
{
    sqlite3 *db;
    if (sqlite3_open("app.db", &db) != SQLITE_OK || sqlite3_exec(db, argv[1], 0, 0, 0) != SQLITE_OK)
        return 1;
    sqlite3_close(db);
    return 7;
}
"""


def shell(box, path, env, sql="CREATE TABLE IF NOT EXISTS t(x)"):
    """What the shell and SQLite's log print when the file is opened after dust was loaded."""
    p = subprocess.run([SHELL, "-bail"], input=".log stderr\n.load %s\n.open %s\n%s;\n" % (LIB, path, sql), text=True,
                       capture_output=True, cwd=box.dir, env=child_env(env), timeout=60 * SLOW)
    return p.stdout + p.stderr


@pytest.mark.parametrize("pattern", [
    "data/app.db", "./data/*.db", "data/../data/app.db", '"@/data/app.db"', "'*/app.db'\r", " @/data/app.db ",
    "/nowhere/x.db : @/data/app.db", "/nowhere/x.db,@/data/app.db", "~/data/app.db", "@/link/app.db", "@/link/*.db",
    "@/l*k/app.db", "*/link/app.db", "@/alias.db", "@//data/app.db"])
def test_patterns(box, pattern):
    os.mkdir(box.path("data"))
    os.symlink("data", box.path("link"))
    os.symlink("data/app.db", box.path("alias.db"))
    env = {"DUST_DB": pattern.replace("@", box.dir), "DUST_BIND": address(), "HOME": box.dir}
    shell(box, "data/other.sqlite", env)
    assert shell(box, "link/app.db", env, "SELECT dust_id()").split()[-1] == "1"
    assert not os.path.exists(box.path("data/other.sqlite-dust"))


@pytest.mark.parametrize("env, said, member", [
    ({"DUST_BIND": "127.0.0.1:0"}, "without DUST_DB", False),
    ({"DUST_DB": "app.db"}, "without DUST_BIND", False),
    ({"DUST_DB": "app.db", "DUST_JOIN": "127.0.0.1:1"}, "DUST_BIND is not", False),
    ({"DUST_DB": "$DATA/app.db", "DUST_BIND": "127.0.0.1:0"}, "not its directory", False),
    ({"DUST_DB": "app.db", "DUST_BIND": "127.0.0.1:0", "DUST_JOIN": ""}, "DUST_JOIN is empty", True),
    ({"DUST_DB": "app.db\r", "DUST_BIND": "127.0.0.1:0\r", "DUST_JOIN": "\r", "DUST_KEYFILE": '""'}, "is empty", True)])
def test_mistakes_are_told(box, env, said, member):
    assert said in shell(box, "app.db", env)
    assert os.path.exists(box.path("app.db-dust")) == member


def program(steps):
    """The command of a program that loads dust. Its steps can call write(NAME), and child(STEPS) through a shell."""
    return [PYTHON, "-c", f"""
import os, sqlite3, subprocess, sys
loader = sqlite3.connect(":memory:")
loader.enable_load_extension(True)
loader.load_extension({LIB!r})
def write(name):
    sqlite3.connect(name, timeout=30).executescript("CREATE TABLE IF NOT EXISTS t(x); INSERT INTO t VALUES(1)")
def child(steps):
    subprocess.run(["sh", "-c", '"$@"; exit $?', "sh", *sys.orig_argv[:3], steps], check=True)
exec(sys.argv[1])""", steps]


def stderr_of(box, env, steps="write('app.db')"):
    p = subprocess.run(program(steps), text=True, capture_output=True, cwd=box.dir, env=child_env(env),
                       timeout=60 * SLOW)
    assert p.returncode == 0, p.stderr
    return p.stderr


ANY_PORT = {"DUST_BIND": "127.0.0.1:0"}


@pytest.mark.parametrize("env, why", [
    ({"DUST_DB": "ap.db", **ANY_PORT}, "does not match"),
    ({"DUST_DB": "production.sqlite", **ANY_PORT}, "does not match"),
    ({"DUST_DB": "ap.db"}, "does not match"),
    ({"DUST_DB": "dtaa/app.db", **ANY_PORT}, "not its directory"),
    ({"DUST_BD": "app.db"}, "does not know DUST_BD"),
    ({"DUSTDB": "app.db", **ANY_PORT}, "without DUST_DB"),
    ({"DUST_DB": "app.db", "DUST_BNID": "127.0.0.1:0"}, "without DUST_BIND")])
def test_a_database_that_stays_plain_is_named_on_stderr(box, env, why):
    line, = stderr_of(box, env, "write('app.db'); write('app.db'); os.fork() or sys.exit(); os.wait()").splitlines()
    assert line.startswith(f"dust: {box.path('app.db')} is not replicated, because ") and why in line


def test_a_server_is_told_of_a_typing_error_while_it_runs(box):
    server = Process(box, ["env", "--chdir", box.dir, "DUST_DB=ap.db", "DUST_BIND=" + address(),
                           *program("write('cache.db'); write('app.db'); sys.stdin.read()")])
    wait_until("it is told", lambda: server.stderr)
    assert server.end() == 0
    line, = server.stderr
    assert "/app.db is not replicated" in line


def test_a_database_is_named_if_the_variables_mean_another_member(box):
    env = {"DUST_DB": "other.db", "DUST_BIND": address()}
    assert stderr_of(box, env, "write('other.db')") == ""
    assert "app.db is not replicated" in stderr_of(box, env)
    serve = Serve(box.path("other.db")).ready()
    try:
        assert stderr_of(box, env) == ""  # a helper beside the member
        assert "app.db is not replicated" in stderr_of(box, {**env, "DUST_BIND": address()})
    finally:
        serve.end()


@pytest.mark.parametrize("pattern", ["data/app.db", "data/*.db", "*/data/app.db"])
def test_a_correct_program_is_told_nothing(box, pattern):
    os.mkdir(box.path("data"))
    env = {"DUST_DB": pattern, "DUST_BIND": address()}
    helper = """child("write('cache.db')")"""
    steps = f"write('cache.db'); write('app.db'); {helper}; write('data/app.db'); write('log.db'); {helper}"
    for _ in "first start", "restart":
        assert stderr_of(box, env, steps) == ""
    assert os.path.isdir(box.path("data/app.db-dust"))
    assert stderr_of(box, {}, "write('cache.db')") == ""


def test_a_misspelled_join_is_named_on_stderr(box):
    said = stderr_of(box, {"DUST_DB": "app.db", "DUST_JION": address(), **ANY_PORT})
    assert "does not know DUST_JION" in said and "begins a new cluster" in said


@pytest.mark.parametrize("pattern, joins", [("*.db", False), ("*.db", True), ("*/app.db", True)])
def test_a_new_member_is_refused_a_pattern_that_matches_anywhere(box, pattern, joins):
    env = {"DUST_DB": pattern, "DUST_BIND": address()}
    if joins:
        env["DUST_JOIN"] = cluster_of(box, "app.db").address
    os.mkdir(box.path("data"))
    line = box.path("data/" + os.path.basename(pattern))
    assert f"DUST_DB='{line}'" in box.worker("refused", env=env).open_error(box.path("data/app.db")).text
    assert os.listdir(box.path("data")) == []
    assert shell(box, "data/app.db", {**env, "DUST_DB": line}, "SELECT dust_id() > 0").split()[-1] == "1"


def test_an_existing_member_keeps_a_pattern_that_matches_anywhere(box):
    os.makedirs(box.path("data/sub"))
    env = {"DUST_DB": "*.db", "DUST_BIND": address()}
    run("start", box.path("data/app.db"), "--bind", env["DUST_BIND"])
    stderr_of(box, env, "write('data/sub/deep.db')")
    stderr_of(box, env, "write('data/new.db')")
    assert sorted(row["name"] for row in as_json("databases", box.path("data"))) == ["app.db", "new.db", "sub/deep.db"]


@pytest.mark.parametrize("text", ["", "\n  \n", "# --db /srv/app.db\n"])
def test_a_file_without_flags_is_refused_or_named(box, text):
    with open(os.open(box.path("app.flags"), os.O_WRONLY | os.O_CREAT, 0o600), "w") as f:
        f.write(text)
    config, writer = ["--config", box.path("app.flags")], ["--", SHELL, "app.db", "CREATE TABLE t(x)"]
    assert "app.flags has no flags" in run("run", *config, *writer, code=2, cwd=box.dir)
    assert "app.flags has no flags" in run("serve", *config, code=2, cwd=box.dir)
    assert not os.path.exists(box.path("app.db"))
    said = run("run", *config, *writer, env={"DUST_DB": "app.db", "DUST_BIND": address()}, code=None, cwd=box.dir)
    assert "app.flags has no flags" in said and os.path.isdir(box.path("app.db-dust"))


def test_run_warns_of_a_missing_option(box):
    assert "--db" in run("run", "--bind", address(), "--", "false", code=1)
    assert "--bind" in run("run", "--db", "app.db", "--", "false", code=1)


@pytest.mark.parametrize("pattern, warns", [
    ("app.db", False), ("*.db", False), ("app.db:new.db", False), ("new.db", True)])
def test_run_needs_no_address_for_a_database_that_is_a_member(box, pattern, warns):
    said = run("start", "app.db", "--bind", address(), cwd=box.dir)
    assert "The member runs only while a program has the database open. Open app.db in your program" in said
    said = run("run", "--db", pattern, "--", SHELL, "app.db", "SELECT 'id', dust_id()", code=None, cwd=box.dir)
    assert "id|1" in said and ("warning" in said) == warns


def test_run_keeps_a_relative_pattern_when_the_program_changes_directory(box):
    program = "import os, sqlite3, sys; os.chdir('/'); sqlite3.connect(sys.argv[1]).execute('SELECT dust_id()')"
    run("run", "--db", "'app.db'", "--bind", address(), "--", PYTHON, "-c", program, box.path("app.db"), cwd=box.dir)


def cluster_of(box, name):
    os.mkdir(box.path("leader"))
    leader = box.member("leader", path=box.path("leader/" + name)).create()
    leader.sql("CREATE TABLE t(x)")
    leader.sql("INSERT INTO t VALUES(1)")
    return leader


def joining(leader, pattern):
    return {"DUST_DB": pattern, "DUST_BIND": "127.0.0.1:0", "DUST_JOIN": leader.address}


@pytest.mark.parametrize("pattern", ["@/*.sqlite3", "@/db.sqlite3:@/test_db.sqlite3"])
def test_a_test_database_that_comes_first_is_a_database_of_its_own(box, pattern):
    leader = cluster_of(box, "db.sqlite3")
    os.mkdir(box.path("own"))
    pattern = pattern.replace("@", box.path("own"))
    w = box.worker(env=joining(leader, pattern))
    w.open(box.path("own/test_db.sqlite3"))
    assert "no such table" in w.error("DELETE FROM t").text
    assert leader.sql("SELECT name FROM dust_databases") == [("db.sqlite3",), ("test_db.sqlite3",)]
    assert leader.one("SELECT count(*) FROM dust_members") == 2
    assert "rows|1" in shell(box, "own/db.sqlite3", joining(leader, pattern), "SELECT 'rows', count(*) FROM t")


def test_a_file_of_another_name_joins_only_if_it_is_named(box):
    leader = cluster_of(box, "main.db")
    env = joining(leader, box.path("*.sqlite3"))
    assert "DUST_MEMBER" in box.worker("refused", env=env).open_error(box.path("test.sqlite3")).text
    env["DUST_MEMBER"] = box.path("db.sqlite3")
    named = box.worker("named", env=env)
    named.open(box.path("db.sqlite3"))
    assert named.one("SELECT count(*) FROM t") == 1
    assert "no such table" in shell(box, "test.sqlite3", env, "DELETE FROM t")
    assert leader.one("SELECT count(*) FROM t") == 1 and leader.one("SELECT count(*) FROM dust_members") == 2


def run_writer(box, *args, code=7):
    """Without the filter. Behind `env`, `dust run` cannot see which SQLite the program has."""
    p = subprocess.run([DUST, "run", "--trap", "none", "--db", "./*.db", "--bind", address(), "--", "env",
                        box.path("writer"), *args],
                       capture_output=True, text=True, cwd=box.dir, env=child_env(), timeout=60 * SLOW)
    assert p.returncode == code, p.stderr
    return p.stderr


def compile_writer(box, *libraries):
    subprocess.run(["gcc", "-x", "c", "-", "-o", box.path("writer"), *libraries], input=WRITER, text=True, check=True)


@pytest.mark.parametrize("sql, name", [
    ("CREATE TABLE t(x)", "app.db"),
    ("PRAGMA journal_mode=OFF; CREATE TABLE t(x)", "app.db"),
    ("PRAGMA journal_mode=WAL", "app.db"),
    ("ATTACH 'file:other.db?nolock=1' AS other; CREATE TABLE other.t(x)", "other.db"),
    ("ATTACH '\x1b[2J\x9b.db' AS other; CREATE TABLE other.t(x)", "?[2J??.db"),
], ids=["journal", "no journal", "wal", "no lock", "odd name"])
def test_run_refuses_the_writes_of_another_sqlite(box, sql, name):
    compile_writer(box, "-l:libsqlite3.a", "-lm")
    assert run_writer(box, sql, code=1).count(f"/{name}, because it has its own SQLite") == 1
    assert {file.stat().st_size for file in Path(box.dir).glob("*.db")} == {0}


def test_run_replicates_a_program_that_plainly_has_its_own_sqlite(box):
    compile_writer(box, "-l:libsqlite3.a", "-lm")
    p = subprocess.run([DUST, "run", "--db", "*/app.db", "--bind", address(), "--", box.path("writer"),
                        "CREATE TABLE a(x); INSERT INTO a VALUES(42)"],
                       capture_output=True, text=True, cwd=box.dir, env=child_env(), timeout=60 * SLOW)
    assert (p.returncode, p.stderr) == (7, "") and os.path.isdir(box.path("app.db-dust"))
    assert "value|42" in shell(box, "app.db", None, "SELECT 'value', x FROM a")


def test_run_with_a_library_that_calls_itself_directly(box):
    """With -Bsymbolic-functions, sqlite3_open reaches sqlite3_initialize without the dynamic linker."""
    with open(box.path("direct.c"), "w") as f:
        f.write("""
            #include <dlfcn.h>
            int sqlite3_initialize(void)
            {
                return ((int (*)(void))dlsym(dlopen("libsqlite3.so.0", RTLD_NOW), "sqlite3_initialize"))();
            }""")
    compile_writer(box, box.path("direct.c"), "-rdynamic", "-lsqlite3")  # hides the interposed function in the same way
    assert run_writer(box, "CREATE TABLE t(x)") == ""
    assert os.path.isdir(box.path("app.db-dust"))
