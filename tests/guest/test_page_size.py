"""A new member takes page_size, auto_vacuum, encoding and a restore of any page size, as an empty plain file does."""
import os
import shutil
import sqlite3
import subprocess

import pytest

from cluster import LIB, SLOW, child_env, plain

FILL = ("CREATE TABLE IF NOT EXISTS t(id INTEGER PRIMARY KEY, x UNIQUE); WITH r(i) AS (SELECT 1 UNION ALL SELECT i + 1 "
        "FROM r WHERE i < 200) INSERT INTO t(x) SELECT randomblob(20 + i * 9) FROM r")
RESTORE = "import sqlite3; source = sqlite3.connect(arg); source.backup(conn); source.close()"


def source(box, size):
    path = box.path("source-%d.db" % size)
    c = sqlite3.connect(path)
    c.executescript("PRAGMA page_size=%d; %s" % (size, FILL))
    c.close()
    return path


def check(m, size, rows, conn="main"):
    assert m.one("SELECT count(*) FROM t", conn=conn) == rows
    assert m.one("PRAGMA page_size", conn=conn) == size
    assert m.one("PRAGMA integrity_check", conn=conn) == "ok"


def check_plain(path, size, rows):
    assert plain(path, "SELECT count(*) FROM t") == [(rows,)]
    assert plain(path, "PRAGMA page_size") == [(size,)]
    assert plain(path, "PRAGMA integrity_check") == [("ok",)]


@pytest.mark.parametrize("script", [
    "",
    "PRAGMA page_size=8192",
    "PRAGMA page_size=8192; PRAGMA journal_mode=WAL",
    "PRAGMA page_size=1024; PRAGMA auto_vacuum=FULL; CREATE TABLE t(x)",
    "PRAGMA auto_vacuum=INCREMENTAL; PRAGMA page_size=1024; CREATE TABLE t(x)",
    "PRAGMA encoding='UTF-16be'; PRAGMA page_size=65536; CREATE TABLE t(x)",
    "PRAGMA page_size=1000; CREATE TABLE t(x)",
    "SELECT * FROM sqlite_master; PRAGMA page_size=512; PRAGMA user_version=1; PRAGMA user_version=2",
    "PRAGMA user_version=1; PRAGMA page_size=2048; VACUUM; CREATE TABLE t(x)",
    "PRAGMA page_size=2048; PRAGMA cache_size=1; BEGIN; CREATE TABLE t AS SELECT zeroblob(300000); ROLLBACK; "
    "CREATE TABLE u(x)",
    "PRAGMA journal_mode; PRAGMA page_size=8192; PRAGMA journal_mode=WAL; PRAGMA page_size=512; CREATE TABLE t(x)",
    "CREATE TABLE t(x); PRAGMA page_size=8192; PRAGMA auto_vacuum=FULL",
])
@pytest.mark.parametrize("start", ["function", "uri"])
def test_settings_of_a_new_database(box, script, start):
    m = box.member("m")
    if start == "function":
        m.create()
    else:
        m.open("file:%s?bind=%s%s" % (m.path, m.address, "&keyfile=" + box.keyfile if box.keyfile else ""), uri=True)
    m.open(box.path("plain.db"), conn="plain")
    for conn in ("main", "plain"):
        m.script(script, conn=conn)
    m.checkpoint()
    m.again(conn="second")
    m.open(box.path("plain.db"), conn="second plain")
    for name in ("page_size", "auto_vacuum", "encoding", "page_count", "user_version"):
        assert m.one("PRAGMA " + name) == m.one("PRAGMA " + name, conn="plain"), name
        assert m.one("PRAGMA " + name, conn="second") == m.one("PRAGMA " + name, conn="second plain"), name
    assert plain(m.path, "PRAGMA integrity_check") == [("ok",)]


@pytest.mark.parametrize("size", [512, 65536])
@pytest.mark.parametrize("how", ["pragma", "restore"])
def test_it_survives_a_crash_a_join_recovery_and_leaving(box, size, how):
    a = box.member("a").create()
    a.kill9()
    a.restart()
    if how == "pragma":
        a.script("PRAGMA page_size=%d; %s" % (size, FILL))
    else:
        a.py(RESTORE, arg=source(box, size))
    a.kill9()
    a.restart()
    check(a, size, 200)
    a.checkpoint()
    check_plain(a.path, size, 200)
    b = box.member("b").join(a)
    b.script(FILL + "; DELETE FROM t WHERE id % 4 = 0; VACUUM")
    box.settle(a, b)
    box.same_files(a, b)
    shutil.copy(b.path, box.path("copy.db"))
    b.script(FILL)
    b.kill9()
    for name, path, rows in (("from-copy.db", box.path("copy.db"), 300), ("from-log.db", b.path, 500)):
        w = box.worker(name)
        w.open(":memory:")
        w.sql("SELECT dust_recover(?, ?, 'force')", path, box.path(name))
        check_plain(box.path(name), size, rows)
    b.restart()
    check(b, size, 500)
    b.sql("SELECT dust_leave()")
    check_plain(b.path, size, 500)


def test_on_a_follower_from_a_client_process(box):
    a, b, c = box.cluster(3)
    assert c.sql("SELECT * FROM sqlite_master") == []
    w = box.worker()
    w.open(b.path)
    w.script("PRAGMA page_size=1024; PRAGMA auto_vacuum=FULL; " + FILL)
    box.settle(a, b, c)
    for m in (a, b, c, w):
        check(m, 1024, 200)
    c.sql("DELETE FROM t WHERE id > 1")
    box.settle(a, b, c)
    box.same_files(a, b, c)
    assert os.path.getsize(a.path) < 16384
    with open(a.path, "rb") as f:
        assert not any(f.read()[1024 * a.one("PRAGMA page_count"):])


def test_restore_over_tables_while_another_connection_reads(box):
    m = box.member("m").create()
    m.script(FILL + ";" + FILL)
    m.again(conn="reader")
    old = (4096, 400)
    for size in (1024, 16384, 512, 4096):
        m.sql("BEGIN", conn="reader")
        m.sql("SELECT * FROM sqlite_master", conn="reader")
        m.py(RESTORE, arg=source(box, size))
        m.checkpoint()
        check(m, *old, conn="reader")
        m.sql("COMMIT", conn="reader")
        old = (size, 200)
        check(m, *old)
        check(m, *old, conn="reader")
        check_plain(m.path, *old)


def test_it_changes_while_a_member_is_down(box):
    a, b, c = box.cluster(3)
    for m in (a, b, c):
        m.kill9()
    a.restart(open_=False)
    a.again()
    b.restart()
    box.leader(a, b)
    a.py(RESTORE, arg=source(box, 1024))
    c.restart()
    box.settle(a, b, c)
    check(c, 1024, 200)


@pytest.mark.parametrize("script", [
    "PRAGMA page_size=16384",
    "PRAGMA page_size=1024; VACUUM INTO '{first}'",
    "PRAGMA page_size=1024; VACUUM INTO '{first}'; VACUUM",
    "PRAGMA page_size=16384; PRAGMA page_size=0",
    "PRAGMA page_size=16384; VACUUM",
    "PRAGMA page_size=1000",
    "PRAGMA page_size=512; PRAGMA auto_vacuum=FULL",
])
def test_vacuum_into_is_as_in_wal_mode(box, script):
    m = box.member("m").create()
    m.open(box.path("plain.db"), conn="plain")
    found = {}
    for conn in ("main", "plain"):
        copy = box.path(conn + ".copy")
        m.script("PRAGMA journal_mode=WAL; %s; %s; /* export */ VACUUM main INTO '%s'"
                 % (FILL, script.format(first=box.path(conn + ".first")), copy), conn=conn)
        size = plain(copy, "PRAGMA page_size")[0][0]
        check_plain(copy, size, 200)
        check(m, 4096, 200, conn=conn)
        found[conn] = size, plain(copy, "PRAGMA auto_vacuum")
    assert found["main"] == found["plain"]


# On a disk with sectors of 8 KiB, SQLite's default page size is 8192, as it is with SQLITE_DEFAULT_PAGE_SIZE=8192.
LARGE_SECTORS = """
#include <sqlite3.h>
#include <stdio.h>
#include <stdlib.h>

static sqlite3_vfs vfs, *unix_vfs;
static sqlite3_io_methods methods;

static int sector_size(sqlite3_file *file) { return 8192; }
static int characteristics(sqlite3_file *file) { return 0; }
static int print(void *unused, int n, char **values, char **names) { return printf("%s ", values[0]) < 0; }

static int open_file(sqlite3_vfs *unused, const char *name, sqlite3_file *file, int flags, int *out)
{
    int rc = unix_vfs->xOpen(unix_vfs, name, file, flags, out);

    if (rc == SQLITE_OK && (flags & SQLITE_OPEN_MAIN_DB)) {
        methods = *file->pMethods;
        methods.xSectorSize = sector_size;
        methods.xDeviceCharacteristics = characteristics;
        file->pMethods = &methods;
    }
    return rc;
}

int main(int argc, char **argv) /* library, database, SQL; with a fourth, the connection loads dust itself */
{
    sqlite3 *db;

    vfs = *(unix_vfs = sqlite3_vfs_find(NULL));
    vfs.zName = "unix-large-sectors";
    vfs.xOpen = open_file;
    sqlite3_vfs_register(&vfs, 1);
    sqlite3_open(argc > 4 ? argv[2] : ":memory:", &db);
    sqlite3_enable_load_extension(db, 1);
    if (sqlite3_load_extension(db, argv[1], NULL, NULL) != SQLITE_OK ||
        (argc == 4 && sqlite3_open(argv[2], &db) != SQLITE_OK)) {
        return 2;
    }
    return sqlite3_exec(db, argv[3], print, NULL, NULL);
}
"""


@pytest.fixture(scope="module")
def large_sectors(tmp_path_factory):
    path = str(tmp_path_factory.mktemp("sectors") / "program")
    subprocess.run(["gcc", "-x", "c", "-", "-o", path, "-lsqlite3"], input=LARGE_SECTORS, text=True, check=True)
    return path


@pytest.mark.parametrize("script, size, auto_vacuum", [
    ("PRAGMA page_size=16384; PRAGMA auto_vacuum=2", 16384, 2), ("PRAGMA page_size=4096", 4096, 0),
    ("PRAGMA page_size=8192; PRAGMA auto_vacuum=1", 8192, 1)])
@pytest.mark.parametrize("loader", [[], ["itself"]])
def test_settings_of_a_new_database_where_the_default_is_another(box, large_sectors, script, size, auto_vacuum, loader):
    env = child_env({"DUST_DB": "*/member.db", "DUST_BIND": "127.0.0.1:0"})
    for name in ("plain.db", "member.db"):
        sql = "%s; %s; PRAGMA page_size; PRAGMA auto_vacuum" % (script, FILL)
        argv = [large_sectors, LIB, box.path(name), sql, *loader]
        said = subprocess.check_output(argv, env=env, text=True, timeout=60 * SLOW)
        assert said.split() == [str(size), str(auto_vacuum)], name
        check_plain(box.path(name), size, 200)
    assert os.path.exists(box.path("member.db-dust/member"))
