"""Loading dust does no harm to other extensions, to open connections, or in a SQLite that was built with less."""
import os
import subprocess

import pytest

from cluster import LIB, PYTHON, SLOW, address, child_env

pytestmark = pytest.mark.short

SOURCE = """
#define SQLITE_CORE
#include <dlfcn.h>
#include <sqlite3ext.h>
#include <stdio.h>
#include <string.h>

static sqlite3_api_routines table;
static const char *omitted;
static int (*dust_init)(sqlite3 *, char **, const sqlite3_api_routines *);

static int init(sqlite3 *db, char **error, const sqlite3_api_routines *api)
{
    table = *api;
    if (strcmp(omitted, "TRACE") == 0) {
        table.trace_v2 = NULL, table.trace = NULL, table.profile = NULL;
    } else if (strcmp(omitted, "METADATA") == 0) {
        table.table_column_metadata = NULL;
    } else if (strcmp(omitted, "VIRTUALTABLE") == 0) {
        table.create_module_v2 = NULL, table.declare_vtab = NULL;
    }
    return dust_init(db, error, strcmp(omitted, "LOAD_EXTENSION") == 0 ? NULL : &table);
}

static int keep_out(void (*entry)(void)) { return entry == NULL; }

static int init_with_copy(sqlite3 *db, char **error, const sqlite3_api_routines *api)
{
    sqlite3_api_routines copy = *api;

    copy.auto_extension = keep_out; /* or SQLite would call dust with the complete table too */
    return init(db, error, &copy);
}

static int print(void *unused, int n, char **values, char **names) { return puts(values[0]) < 0; }

int main(int argc, char **argv)
{
    static sqlite3_vfs borrowed;
    const char *vfs = NULL;
    sqlite3 *db;

    omitted = argv[2];
    dust_init = dlsym(dlopen(argv[1], RTLD_NOW), "sqlite3_dust_init");
    if (strcmp(omitted, "other default") == 0) {
        sqlite3_vfs_register(sqlite3_vfs_find("unix-excl"), 1);
    }
    sqlite3_auto_extension((void (*)(void))init_with_copy);
    if (argc > 5) { /* a VFS with the default one's methods and its own data */
        sqlite3_open(":memory:", &db);
        borrowed = *sqlite3_vfs_find(NULL);
        borrowed.zName = vfs = "borrowed";
        borrowed.pAppData = NULL;
        sqlite3_vfs_register(&borrowed, 0);
    }
    if (sqlite3_open_v2(argv[3], &db, SQLITE_OPEN_READWRITE | SQLITE_OPEN_CREATE | SQLITE_OPEN_URI, vfs) != SQLITE_OK ||
        sqlite3_exec(db, argv[4], print, NULL, NULL) != SQLITE_OK) {
        puts(sqlite3_errmsg(db));
    }
    return sqlite3_close(db);
}
"""
WRITE = "CREATE TEMP TABLE u(x); CREATE TABLE t(x); INSERT INTO t VALUES(4); SELECT x + dust_id() FROM t"


def output(*argv, env=None):
    p = subprocess.run(argv, capture_output=True, text=True, env=child_env(env), timeout=60 * SLOW)
    assert p.returncode == 0, p
    return p.stdout.strip()


@pytest.fixture(scope="module")
def program(tmp_path_factory):
    path = str(tmp_path_factory.mktemp("host") / "program")
    subprocess.run(["gcc", "-x", "c", "-", "-o", path, "-lsqlite3"], input=SOURCE, text=True, check=True)
    return path


@pytest.mark.parametrize("omitted", ["nothing", "TRACE", "METADATA"])
def test_works_without(box, program, omitted):
    """The database is also the first that the program opens after sqlite3_auto_extension."""
    assert output(program, LIB, omitted, "file:%s?bind=%s" % (box.path("a.db"), address()), WRITE) == "5"


@pytest.mark.parametrize("omitted", ["VIRTUALTABLE", "LOAD_EXTENSION"])
def test_refuses_without(box, program, omitted):
    assert "built with SQLITE_OMIT_" + omitted in output(program, LIB, omitted, box.path("a.db"), WRITE)


@pytest.mark.parametrize("default", ["unix", "other default"])
def test_vfs_that_borrows_the_methods(box, program, default):
    assert output(program, LIB, default, box.path("a.db"), "CREATE TABLE t(x); SELECT 5", "borrow") == "5"


LOAD = """
import sqlite3, sys
def connect(name, *extensions):
    c = sqlite3.connect(name, uri=True, isolation_level=None)
    c.enable_load_extension(True)
    for extension in extensions:
        c.load_extension(extension)
    return c
"""


@pytest.mark.parametrize("order", [(LIB, "mod_spatialite"), ("mod_spatialite", LIB)], ids=["dust first", "dust last"])
def test_spatialite(box, order):
    if subprocess.run([PYTHON, "-c", LOAD + "connect(':memory:', 'mod_spatialite')"], capture_output=True).returncode:
        pytest.skip("libsqlite3-mod-spatialite is not installed")
    code = LOAD + "print(connect(*sys.argv[1:]).execute('SELECT dust_id(), AsText(MakePoint(1, 2))').fetchone())"
    uri = "file:%s?bind=%s" % (box.path("a.db"), address())
    assert output(PYTHON, "-c", code, uri, *order) == "(1, 'POINT(1 2)')"


@pytest.mark.parametrize("uri", ["file:x?mode=memory&cache=shared", "file::memory:?cache=shared", "file:/x?vfs=memdb"])
def test_shared_memory_database_stays_shared(uri):
    code = LOAD + """
first = connect(sys.argv[1])
first.execute("CREATE TABLE t(x)")
first.load_extension(sys.argv[2])
print(connect(sys.argv[1]).execute("SELECT name FROM sqlite_master").fetchall())
"""
    assert output(PYTHON, "-c", code, uri, LIB, env={"DUST_DB": "*", "DUST_BIND": address()}) == "[('t',)]"


def test_loading_connection_attaches_through_dust(box):
    code = LOAD + """
c = connect(":memory:", sys.argv[2])
c.execute("ATTACH ? AS app", (sys.argv[1],))
c.execute("CREATE TABLE app.t(x)")
"""
    output(PYTHON, "-c", code, box.path("app.db"), LIB, env={"DUST_DB": "*/app.db", "DUST_BIND": address()})
    assert os.path.isdir(box.path("app.db-dust"))
