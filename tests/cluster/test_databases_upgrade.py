"""Clusters of earlier releases are upgraded, and only then get a second database."""
import glob
import os

import pytest

import old_release
from cluster import LIB, USER_KEY, SqlError, address, plain, wait_until

pytestmark = pytest.mark.parametrize("version", ["0.1.0", "0.2.0"])  # 0.3.0 has several databases


def start(m, version=None):
    """Loads that release, or this build, into a process that has none."""
    m.call("load", lib=old_release.built(version, "libdust.so") if version else LIB, conn="loader")
    return m


def site(box, name, version=None, join=None, bind=None):
    """A program whose DUST_DB matches every database of its directory. It has opened none yet."""
    os.makedirs(box.path(name))
    bind = bind or address()
    env = {"DUST_DB": box.path(name + "/*.db"), "DUST_BIND": bind, **({"DUST_JOIN": join.address} if join else {})}
    if version:
        env["DUST_KEYFILE"] = USER_KEY
    return start(box.member(name, path=box.path(name + "/first.db"), addr=bind, env=env, load=False), version)


def beside(m, name):
    return os.path.join(os.path.dirname(m.path), name)


def old_cluster(box, version):
    a = site(box, "a", version).again()
    a.sql("CREATE TABLE acked(id INTEGER PRIMARY KEY, who, seq)")
    members = [a] + [site(box, name, version, join=a).again() for name in "bc"]
    box.settle(*members)
    return members


def run_instead(box, m, version=None):
    """The same member in a new process, of that release or of this build."""
    assert not m.alive()
    return start(box.member(m.name, path=m.path, addr=m.address, env=m.env, load=False), version).again()


def upgrade(box, m):
    assert m.end() == 0
    return m.restart()


def once(m, name, sql):
    m.open("file:%s?consistency=linearizable" % beside(m, name), conn="once", uri=True)
    try:
        return m.sql(sql, conn="once")
    finally:
        m.close("once")


def names(m):
    return [name for name, in m.sql("SELECT name FROM dust_databases")]


def assert_no_trace(*members):
    for m in members:
        assert {name.partition("-")[0] for name in os.listdir(os.path.dirname(m.path))} == {"first.db"}
        assert not {"databases", "root"} & set(os.listdir(m.path + "-dust"))


def assert_refused(m, *reasons):
    error = str(m.open_error(beside(m, "second.db")))
    for reason in ("a second database in one member needs every member to be upgraded", *reasons):
        assert reason in error
    assert names(m) == ["first.db"]


def await_versions(m, expected):
    wait_until(m.name + " knows the versions", lambda: expected.items() <= dict(
        m.sql("SELECT address, version FROM dust_members")).items())


def await_commits(writers):
    for m, who in writers.items():
        goal = m.writer_state(who)["n"] + 20
        wait_until(who + " writes", lambda: m.writer_state(who)["n"] >= goal)


@pytest.mark.parametrize("leader", ["old", "new"])
def test_a_second_database_waits_for_the_last_upgrade_under_writes(box, version, leader):
    a, b, c = members = old_cluster(box, version)
    writers = {m: m.writer("old-" + m.name, pause=0.002) for m in members}
    for m in members:
        await_commits(writers)
        assert m.writer_stop(writers.pop(m))["errors"] == []
        upgrade(box, m)
        writers[m] = m.writer("new-" + m.name, pause=0.002)
        if m is not c:
            box.led_by(*([c, a, b] if leader == "old" else [a, b, c]))
            for upgraded in members[:members.index(m) + 1]:
                await_versions(upgraded, {c.address: version})
                assert_refused(upgraded, "member %d runs %s" % (c.id(), version))
            assert_no_trace(*members)

    for m in members:
        await_versions(m, {other.address: other.one("SELECT dust_version()") for other in members})
    once(b, "second.db", "CREATE TABLE t AS SELECT 'second' AS x")
    await_commits(writers)
    for m in members:
        assert m.writer_stop(writers[m])["errors"] == []
        assert once(m, "second.db", "SELECT x FROM t") == [("second",)]
    box.same_files(*members)
    acknowledged = box.acked(*(age + m.name for age in ("old-", "new-") for m in members))
    for m in members:
        assert sorted(m.sql("SELECT who, seq FROM acked")) == sorted(acknowledged)


def test_an_old_member_that_is_down_counts_until_it_is_removed(box, version):
    a, b, c = old_cluster(box, version)
    old_id = c.id()
    upgrade(box, a)
    upgrade(box, b)
    box.led_by(a, b, c)
    for m in a, b:
        await_versions(m, {c.address: version})
    c.kill9()
    for m in a, b:
        assert_refused(m, "member %d runs %s" % (old_id, version))
    assert_no_trace(a, b)

    a.sql("SELECT dust_remove(?)", old_id)
    once(a, "second.db", "CREATE TABLE t AS SELECT 1 AS x")
    assert once(b, "second.db", "SELECT x FROM t") == [(1,)]


def test_a_member_whose_version_nobody_knows_counts_as_old(box, version):
    a, b, c = members = old_cluster(box, version)
    old_id = c.id()
    for m in members:
        m.kill9()
    for m, opening in [(m, m.restart(open_=False).start("open", conn="main", path=m.path, busy=30)) for m in (a, b)]:
        m.get(opening)
    box.leader(a, b)
    for m, opening in [(m, m.start("open", conn="second", path=beside(m, "second.db"))) for m in (a, b)]:
        with pytest.raises(SqlError, match="member %d has not reported its version" % old_id):
            m.get(opening)
        assert names(m) == ["first.db"]
    assert_no_trace(a, b)


def test_a_refused_import_leaves_the_file_as_it_was(box, version):
    a = site(box, "a", version).again()
    b = site(box, "b", join=a).again()
    path = beside(b, "second.db")
    plain(path, "CREATE TABLE t AS SELECT 1 AS x")
    with open(path, "rb") as f:
        before = f.read()
    await_versions(b, {a.address: version})
    assert_refused(b, "runs " + version)
    with open(path, "rb") as f:
        assert f.read() == before
    assert glob.glob(path + "?*") == []


@pytest.mark.parametrize("is_dropped", [False, True])
def test_an_old_release_cannot_join_after_a_second_database(box, version, is_dropped):
    """The log and the snapshots keep their new formats after a drop."""
    a = upgrade(box, site(box, "a", version).again())
    once(a, "second.db", "CREATE TABLE t(x)")
    if is_dropped:
        a.sql("SELECT dust_drop('second.db')")
    b = start(box.member("b", load=False), version)
    b.open(b.path)
    error = str(b.error("SELECT dust_join(?, ?, ?)", b.address, a.address, USER_KEY))
    assert "this cluster has several databases, which this version of dust does not support: upgrade dust" in error
    assert a.sql("SELECT address FROM dust_members") == [(a.address,)]


@pytest.mark.parametrize("how", ["end", "kill9"])
def test_a_member_with_one_database_can_be_downgraded(box, version, how):
    """The old release reads the log and the snapshot that this one has written, also after a refused database."""
    a, b, c = old_cluster(box, version)
    upgrade(box, a)
    box.led_by(a, b, c)
    index = a.index()

    def is_compacted():
        a.script("INSERT INTO acked(who) VALUES (randomblob(400000)); DELETE FROM acked;" * 10)
        return a.one("SELECT min(idx) FROM dust_log") > index
    wait_until("a compacted log", is_compacted, timeout=120)
    assert_refused(a)
    a.sql("INSERT INTO acked(who) VALUES ('new')")
    getattr(a, how)()

    a = run_instead(box, a, version)
    box.led_by(a, b, c)
    a.sql("INSERT INTO acked(who) VALUES ('old')")
    box.same_files(a, b, c)
    assert a.sql("SELECT dust_version(), who FROM acked") == [(version, "new"), (version, "old")]
    assert not a.one("SELECT dust_status('last_error')")


@pytest.mark.parametrize("how", ["end", "kill9"])
def test_an_old_release_refuses_a_member_with_a_second_database_and_harms_nothing(box, version, how):
    a = upgrade(box, site(box, "a", version).again())
    for name in "first.db", "second.db":
        once(a, name, "CREATE TABLE t AS SELECT '%s' AS x" % name)
    getattr(a, how)()
    old = start(box.member("old", path=a.path, load=False), version)
    assert "newer" in str(old.open_error(a.path, timeout=2))
    old.end()
    a.restart()
    for name in "first.db", "second.db":
        assert once(a, name, "SELECT x FROM t") == [(name,)]


def test_an_old_client_process_uses_the_first_database_of_a_host_with_several(box, version):
    host = upgrade(box, site(box, "a", version).again())
    host.sql("CREATE TABLE t(x)")
    client = start(box.member("client", path=host.path, load=False), version).again()
    client.sql("INSERT INTO t VALUES (1)")
    once(host, "second.db", "CREATE TABLE t AS SELECT 'second' AS x")
    host.sql("INSERT INTO t VALUES (2)")
    client.sql("INSERT INTO t SELECT max(x) + 1 FROM t")
    for process in host, client:
        assert process.sql("SELECT x FROM t") == [(1,), (2,), (3,)]
    assert client.head() == host.head()
    assert once(host, "second.db", "SELECT x FROM t") == [("second",)]


def test_a_new_client_process_of_an_old_host_has_only_the_first_database(box, version):
    host = site(box, "a", version).again()
    host.sql("CREATE TABLE t AS SELECT 1 AS x")
    client = box.member("client", path=host.path, env=host.env).again()
    error = str(client.open_error(beside(host, "second.db")))
    assert "version of dust" in error and "added databases" in error
    client.sql("INSERT INTO t SELECT max(x) + 1 FROM t")
    assert host.sql("SELECT x FROM t") == [(1,), (2,)]
    assert_no_trace(host)


def test_a_pattern_with_port_0_keeps_a_cluster_for_each_file(box, version):
    m = site(box, "a", version, bind="127.0.0.1:0").again()
    for name in "first.db", "second.db":
        once(m, name, "CREATE TABLE t AS SELECT '%s' AS x" % name)
    upgrade(box, m)
    once(m, "third.db", "CREATE TABLE t AS SELECT 'third.db' AS x")
    for name in "first.db", "second.db", "third.db":
        assert once(m, name, "SELECT name, x FROM dust_databases, t") == [(name, name)]


def test_clusters_with_an_address_for_each_file_keep_working_and_can_be_merged(box, version):
    members = []
    for name in "abc":
        os.mkdir(box.path(name))
        members.append(start(box.member(name, path=box.path(name + "/first.db"), load=False), version))
    a, b, c = members
    binds = {(m, conn): address() for m in members for conn in ("main", "second")}
    key = box.make_key()

    def open_both(m):
        for conn, path in ("main", m.path), ("second", beside(m, "second.db")):
            join = "" if m is a else "&join=" + binds[a, conn]
            m.open("file:%s?bind=%s%s&consistency=linearizable&keyfile=%s" % (path, binds[m, conn], join, key),
                   conn=conn, uri=True)
            m.sql("CREATE TABLE IF NOT EXISTS t(x)", conn=conn)
            m.sql("INSERT INTO t VALUES (?)", conn, conn=conn)

    for m in members:
        open_both(m)
    for m in members:
        assert m.end() == 0
        open_both(m.restart(open_=False))
    for m in members:
        assert m.sql("SELECT x, count(*) FROM t", conn="second") == [("second", 6)]
        assert m.sql("SELECT name FROM dust_databases", conn="second") == [("second.db",)]

    for m in c, b, a:
        m.sql("SELECT dust_leave()", conn="second")
        m.close("second")
    for m in b, c:
        os.rename(beside(m, "second.db"), beside(m, "second.before"))
    for rows, m in enumerate(members, 7):
        m.open("file:%s?member=%s" % (beside(m, "second.db"), m.path), conn="second", uri=True)
        m.sql("INSERT INTO t VALUES ('second')", conn="second")
        assert m.sql("SELECT x, count(*) FROM t", conn="second") == [("second", rows)]
        assert m.sql("SELECT x, count(*) FROM t") == [("main", 6)]
        assert names(m) == ["first.db", "second.db"]
        assert m.one("SELECT dust_status('address')", conn="second") == binds[m, "main"]
