"""A program opens a member through a VFS of its own, on top of dust's (layer.c). A commit is whole, or it fails."""
import os
import subprocess

import pytest

pytestmark = pytest.mark.short

WORKING = ["passes", "holds-all", "holds-last", "holds-all-hides-sync", "holds-last-hides-sync",
           "holds-all-syncs-first", "holds-last-syncs-first", "holds-last-until-unlock",
           "hides-controls"]  # dust does not hear of that connection, and so takes over its file above the layer
INSERT = "INSERT INTO t VALUES(printf('%.20000c', 'x'))"
INTACT = "SELECT count(*) FROM t WHERE a = printf('%.20000c', 'x')"


@pytest.fixture(scope="module")
def layer(tmp_path_factory):
    path = str(tmp_path_factory.mktemp("layer") / "layer.so")
    source = os.path.join(os.path.dirname(__file__), "layer.c")
    subprocess.run(["cc", "-shared", "-fPIC", "-o", path, source], check=True)
    return path


def prepare(m, layer):
    m.sql("CREATE TABLE t(a)")
    m.open(":memory:", conn="layer", load=layer)
    return m


def through(m, kind, synchronous="FULL", path=None):
    conn = kind + synchronous
    m.open("file:%s?vfs=%s" % (path or m.path, kind), uri=True, conn=conn)
    m.sql("PRAGMA synchronous = " + synchronous, conn=conn)
    return conn


@pytest.mark.parametrize("process", ["host", "client"])
@pytest.mark.parametrize("synchronous", ["FULL", "OFF"])
def test_commits_are_whole(box, layer, synchronous, process):
    host = box.member("a").create()
    m = prepare(host if process == "host" else box.member("client", path=host.path).again(), layer)
    for n, kind in enumerate(WORKING):
        conn = through(m, kind, synchronous)
        m.sql(INSERT, conn=conn)
        assert host.one(INTACT) == 2 * n + 1, kind
        m.sql("PRAGMA cache_size = 1", conn=conn)
        m.script("BEGIN; %s; %s; ROLLBACK; BEGIN IMMEDIATE; COMMIT" % (INSERT, INSERT), conn=conn)
        m.script("BEGIN; %s; COMMIT; VACUUM" % INSERT, conn=conn)
        assert host.one(INTACT) == m.one(INTACT, conn=conn) == 2 * n + 2, kind
        assert host.one("PRAGMA integrity_check") == "ok", kind


@pytest.mark.parametrize("has_own_hook", [False, True])
@pytest.mark.parametrize("kind, synchronous", [("holds-last", "OFF"), ("holds-last-until-unlock", "FULL")])
def test_attached_to_a_plain_database_that_keeps_its_lock(box, layer, kind, synchronous, has_own_hook):
    m = prepare(box.member("a").create(), layer)
    conn = through(m, kind, path=box.path("plain.db"))
    m.sql("ATTACH ? AS member", m.path, conn=conn)
    if has_own_hook:
        m.call("trace", conn=conn)
    m.sql("PRAGMA locking_mode = EXCLUSIVE", conn=conn)
    m.sql("PRAGMA member.synchronous = " + synchronous, conn=conn)
    for n in (1, 2):
        m.sql(INSERT, conn=conn)
        assert m.one(INTACT) == n


@pytest.mark.parametrize("kind, is_attached", [("hides-commit", False), ("hides-controls", True)])
def test_a_layer_that_hides_the_commit(box, layer, kind, is_attached):
    m = prepare(box.member("a").create(), layer)
    conn = through(m, kind, path=box.path("plain.db") if is_attached else None)
    if is_attached:
        m.sql("ATTACH ? AS member", m.path, conn=conn)
    assert m.error(INSERT, conn=conn).name == "SQLITE_IOERR_WRITE"
    assert m.one("SELECT count(*) FROM t") == m.one("SELECT count(*) FROM t", conn=conn) == 0


@pytest.mark.parametrize("is_attached", [False, True])
def test_a_refused_commit_undoes_the_other_files(box, layer, is_attached):
    m = box.member("a")
    m.open("file:%s?vfs=dust&bind=%s&idle_timeout=500ms" % (m.path, m.address), uri=True)
    conn = through(prepare(m, layer), "holds-last", path=":memory:" if is_attached else None)
    m.sql("ATTACH ? AS second", m.path if is_attached else box.path("plain.db"), conn=conn)
    m.sql("CREATE TABLE %s.other(a)" % ("main" if is_attached else "second"), conn=conn)
    m.script("BEGIN; INSERT INTO other VALUES(1); " + INSERT, conn=conn)
    m.sql("INSERT INTO t VALUES('another writer')")
    assert m.error("COMMIT", conn=conn).name == "SQLITE_BUSY_SNAPSHOT"
    assert m.one("SELECT count(*) FROM other", conn=conn) == m.one(INTACT) == 0


@pytest.mark.parametrize("synchronous", ["FULL", "OFF"])
def test_a_refused_commit_leaves_nothing_in_the_cache(box, layer, synchronous):
    m = box.member("a")
    m.open("file:%s?vfs=dust&bind=%s&idle_timeout=500ms" % (m.path, m.address), uri=True)
    conn = through(prepare(m, layer), "holds-last", synchronous)
    m.script("BEGIN; " + INSERT, conn=conn)
    m.sql("INSERT INTO t VALUES('another writer')")  # it gets the write lock after idle_timeout
    assert m.error("COMMIT", conn=conn).name == "SQLITE_BUSY_SNAPSHOT"
    assert m.sql("SELECT a FROM t", conn=conn) == [("another writer",)]
    m.sql("ROLLBACK", conn=conn)
    m.sql(INSERT, conn=conn)
    assert m.one(INTACT) == 1 and m.one("PRAGMA integrity_check") == "ok"


@pytest.mark.parametrize("synchronous, warnings", [("FULL", 0), ("OFF", 1)])
def test_a_commit_whose_failure_sqlite_would_ignore_gets_a_warning(box, layer, synchronous, warnings):
    """Two plain files make SQLite use a super-journal."""
    m = prepare(box.member("a").create(), layer)
    conn = through(m, "holds-last", synchronous)
    for name in "one", "two":
        m.sql("ATTACH ? AS " + name, box.path(name + ".db"), conn=conn)
    m.script("BEGIN; CREATE TABLE one.a(x); CREATE TABLE two.b(x); %s; COMMIT" % INSERT, conn=conn)
    assert m.one(INTACT) == 1
    assert m.one("SELECT count(*) FROM dust_status WHERE value LIKE '%cannot report a failure%'") == warnings
