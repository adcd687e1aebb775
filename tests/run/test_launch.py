"""A program under `dust run` starts when its database is there, and does not see a file that has no data yet."""
import os
import shutil

import pytest

import tool
from cluster import PYTHON, address
from programs import dust_run, said

WAYS = pytest.mark.parametrize(
    "way", [[], ["--lock", "app"], ["--builtin-sqlite"], ["--builtin-sqlite", "--lock", "app"]],
    ids=["system", "system-lock", "builtin", "builtin-lock"])
INSTALLER = """
import os, sqlite3, sys
path = sys.argv[1]
looks = {os.path.exists(path), os.access(path, os.R_OK),
         os.system("test -f %s || cat %s 2>/dev/null >&2" % (path, path)) == 0}
db = sqlite3.connect(path, timeout=10)
if looks == {False}:
    db.execute("CREATE TABLE users(name)")
assert os.path.exists(path)
print(*looks, db.execute("SELECT count(*) FROM users").fetchone()[0])
"""


def install(box, name, *flags):
    return tool.run("run", "--db", name, "--bind", address(), *flags, "--", PYTHON, "-c", INSTALLER, name, cwd=box.dir)


@WAYS
def test_a_new_cluster_has_no_file(box, way):
    tool.run("run", "--db", "app.db", "--bind", address(), *way, "--", "true", cwd=box.dir)
    assert tool.run("run", "--db", "app.db", *way, "--", PYTHON, "-c", INSTALLER, "app.db", cwd=box.dir) == "False 0\n"
    assert tool.run("run", "--db", "app.db", *way, "--", PYTHON, "-c", INSTALLER, "app.db", cwd=box.dir) == "True 0\n"


@pytest.mark.short("False-system")
@WAYS
@pytest.mark.parametrize("has_data", [False, True])
def test_a_joining_member(box, way, has_data):
    first = box.member("first").create()
    if has_data:
        first.script("CREATE TABLE users(name); INSERT INTO users VALUES('one')")
    output = install(box, "new/app.db", "--join", first.address, "--role", "standby", *way)
    assert output == "%s %d\n" % (has_data, has_data)


@pytest.mark.parametrize("way", [[], ["--builtin-sqlite"]], ids=["system", "builtin"])
def test_the_file_appears_with_the_first_data(box, way):
    first = box.member("first").create()
    run = dust_run(box, "--db", "app.db", "--bind", address(), "--join", first.address, *way, "--", "sh", "-c",
                   "test -e app.db || echo missing >&2; until test -e app.db; do sleep 0.05; done")
    said(run, "missing")
    first.sql("CREATE TABLE t(x)")
    assert run.end() == 0


@pytest.mark.parametrize("has_data", [False, True], ids=["forming", "joining"])
def test_a_program_that_starts_before_its_cluster_answers(box, has_data):
    own, other = address(), address()
    flags = ["--join", other] if has_data else ["--join", own + "," + other, "--bootstrap-expect", "2"]
    if has_data:
        tool.run("start", "other.db", "--bind", other, cwd=box.dir)
        tool.run("sql", "CREATE TABLE users(name); INSERT INTO users VALUES('one')", "other.db", cwd=box.dir)
    program = "import sys; sys.stdout = sys.stderr" + INSTALLER.replace("db = ", "print('looked'); db = ")
    run = dust_run(box, "--db", "app.db", "--bind", own, *flags, "--", PYTHON, "-c", program, "app.db")
    said(run, "has not joined its cluster yet")
    said(run, "looked")
    dust_run(box, "--db", "other.db", *([] if has_data else ["--bind", other, *flags]), "--", "cat", name="other")
    said(run, "%s %d" % (has_data, has_data))
    assert run.end() == 0


@pytest.mark.skipif(os.geteuid() != 0, reason="needs root")
@WAYS
def test_a_file_that_root_creates_takes_the_owner_of_its_directory(box, way):
    first = box.member("first").create()
    first.sql("CREATE TABLE users(name)")
    os.mkdir(box.path("data"))
    shutil.chown(box.path("data"), "nobody")
    key = ["--keyfile", first.path + "-dust/key-local"]  # the databases have different owners
    install(box, "data/more/app.db", "--join", first.address, "--role", "standby", *key, *way)
    names = ["data", "data/more", "data/more/app.db", "data/more/app.db-dust"]
    assert len({os.stat(box.path(name)).st_uid for name in names}) == 1


@pytest.mark.parametrize("redirection", ["", "2>/dev/null"], ids=["with-stderr", "without"])
def test_another_database_is_named_once(box, redirection):
    write = "sqlite3 cache.db 'CREATE TABLE IF NOT EXISTS c(x); INSERT INTO c VALUES(1)' " + redirection
    run = dust_run(box, "--db", "app.db", "--bind", address(), "--", "sh", "-c",
                   "%s; %s; sqlite3 app.db 'CREATE TABLE t(x)'" % (write, write))
    assert run.end() == 0
    said(run, "cache.db is not replicated")
    assert len(run.stderr) == 1


def test_a_directory_on_the_path_is_not_the_program(box):
    os.mkdir(box.path("true"))
    assert dust_run(box, "--", "true", env={"PATH": box.dir + ":/usr/bin:/bin"}).end() == 0
