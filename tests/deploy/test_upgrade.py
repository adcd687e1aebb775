"""Members of earlier versions are upgraded one by one, and work beside those of this version."""
import contextlib
import os
import sqlite3

import pytest

import old_release
from cluster import ROOT, address, plain, wait_until

OLD = old_release.VERSION
with open(os.path.join(ROOT, "VERSION")) as version_file:
    NEW = version_file.read().strip()


@pytest.fixture(scope="module")
def old_library():
    return old_release.library()


@pytest.fixture(scope="module", params=[OLD, "0.4.0"])
def release(request):
    """The version and the library of the first release, and of the last."""
    version = request.param
    return version, old_release.library() if version == OLD else old_release.built(version, "libdust.so")


def old_member(box, name, library, **args):
    m = box.member(name, load=False, **args)
    m.call("load", lib=library, conn="loader")
    return m


def old_cluster(box, library):
    members = [old_member(box, name, library) for name in "abc"]
    members[0].create()
    for m in members[1:]:
        m.join(members[0])
    return members


def versions(m):
    return dict(m.sql("SELECT address, version FROM dust_members"))


def logged(m):
    return [value for name, value in m.status().items() if value and name.startswith(("last_error", "error_"))]


def wait_for_commits(writers):
    """Until each writer has had more transactions acknowledged."""
    for m, who in writers.items():
        goal = m.writer_state(who)["n"] + 50
        wait_until(who + " writes", lambda: m.writer_state(who)["n"] >= goal)


@pytest.mark.parametrize("version, order", [(OLD, "bca"), (OLD, "abc"), ("0.4.0", "bca"), ("0.8.0", "abc")])
def test_a_cluster_is_upgraded_under_writes(box, version, order):
    old_library = old_release.library() if version == OLD else old_release.built(version, "libdust.so")
    box.make_key()
    members = old_cluster(box, old_library)
    members[0].sql("CREATE TABLE acked(id INTEGER PRIMARY KEY, who, seq)")
    box.settle(*members)
    writers = {m: m.writer("old-" + m.name) for m in members}
    expected, upgraded = {m.address: version for m in members}, []
    for m in sorted(members, key=lambda m: order.index(m.name)):
        wait_for_commits(writers)
        assert m.writer_stop(writers.pop(m))["errors"] == []
        assert logged(m) == []
        assert m.end() == 0
        wait_for_commits(writers)
        m.restart()
        writers[m] = m.writer("new-" + m.name)
        expected[m.address] = NEW
        upgraded.append(m)
        for viewer in upgraded:
            wait_until(viewer.name + " shows the versions", lambda: versions(viewer) == expected)
    wait_for_commits(writers)
    for m in members:
        assert m.writer_stop(writers[m])["errors"] == []
        assert logged(m) == []
    box.same_files(*members)
    acknowledged = box.acked(*(age + m.name for age in ("old-", "new-") for m in members))
    for m in members:
        assert sorted(m.sql("SELECT who, seq FROM acked")) == sorted(acknowledged)


def without_key(member, *seeds):
    """Starts or joins a cluster as releases before 0.9.0 could."""
    member.open(member.path)
    if seeds:
        member.sql("SELECT dust_join(?, ?)", member.address, seeds[0].address)
    else:
        member.sql("SELECT dust_start(?)", member.address)
    assert member.status()["key"] == "none"
    return member


def test_a_cluster_without_a_key_is_upgraded_together(box):
    library = old_release.built("0.8.0", "libdust.so")
    a = without_key(old_member(box, "a", library))
    members = [a, *(without_key(old_member(box, name, library), a) for name in "bc")]
    a.sql("CREATE TABLE t(x)")
    for m in members:
        m.sql("INSERT INTO t VALUES(?)", m.name)

    # One that is upgraded alone hears nobody, and says what to do.
    first = members[2]
    first.end()
    first.restart()
    first.sql("PRAGMA dust_consistency = stale")
    wait_until("it names the step", lambda: "cluster without a key together" in str(logged(first)))
    a.sql("INSERT INTO t VALUES('late')")

    for m in members:
        m.kill9()
    for m in members:
        m.restart()
    for m in members:
        m.sql("INSERT INTO t VALUES(?)", m.name.upper())
    box.same_files(*members, box.member("d").join(a))
    assert first.one("SELECT group_concat(x) FROM t") == "a,b,c,late,A,B,C"


@pytest.mark.parametrize("how", ["end", "kill9"])
def test_an_old_single_member_is_opened(box, release, how):
    _, old_library = release
    a = without_key(old_member(box, "a", old_library))
    a.sql("CREATE TABLE t(x)")
    a.many("INSERT INTO t VALUES(?)", [(i,) for i in range(100)])
    getattr(a, how)()
    a.restart()
    a.sql("INSERT INTO t VALUES(100)")
    assert a.sql("SELECT x FROM t ORDER BY x") == [(i,) for i in range(101)]
    assert versions(a) == {a.address: NEW}


def test_an_old_member_joins_a_new_one(box, release):
    version, old_library = release
    a = box.member("a").create()
    a.sql("CREATE TABLE t AS SELECT randomblob(1000000) AS x")
    b = old_member(box, "b", old_library).join(a)
    box.same_files(a, b)
    assert versions(a) == {a.address: NEW, b.address: version}
    assert logged(a) == logged(b) == []


def last_time(m):
    m.sql("INSERT INTO t VALUES(1)")
    return m.one("SELECT time FROM dust_log WHERE kind = 'transaction' ORDER BY idx DESC LIMIT 1")


def test_commit_times_are_recorded_only_while_all_members_support_them(box, old_library):
    a = box.member("a").create()
    a.sql("CREATE TABLE t(x)")
    assert last_time(a) is not None
    b = old_member(box, "b", old_library).join(a)
    wait_until("the times stop", lambda: last_time(a) is None)
    b.sql("INSERT INTO t VALUES(2)")
    box.same_files(a, b)
    assert {"INSERT INTO t VALUES(1)", "INSERT INTO t VALUES(2)"} <= {
        sql for sql, in b.sql("SELECT statements FROM dust_log")}
    assert logged(a) == logged(b) == []
    assert b.end() == 0
    b.restart()
    wait_until("the times begin", lambda: last_time(a) is not None and last_time(b) is not None)


def test_client_processes_of_either_version_read_the_log(box, old_library):
    old_host = old_member(box, "a", old_library).create()
    new_client = box.member("client", path=old_host.path).again()
    new_client.sql("CREATE TABLE t(x)")
    assert last_time(new_client) is None
    new_host = old_member(box, "b", old_library).create()
    new_host.end()
    new_host.restart()
    old_client = old_member(box, "old client", old_library, path=new_host.path).again()
    new_host.sql("CREATE TABLE t(x)")
    old_client.sql("INSERT INTO t VALUES(2)")
    assert last_time(new_host) is not None
    assert [row[8:] for row in old_client.sql("SELECT * FROM dust_log")][-2:] == [
        ("INSERT INTO t VALUES(2)",), ("INSERT INTO t VALUES(1)",)]


def test_an_old_client_process_reads_the_members(box, old_library):
    host = old_member(box, "a", old_library).create()
    host.end()
    host.restart()
    client = old_member(box, "client", old_library, path=host.path).again()
    assert [row[:6] + (len(row),) for row in client.sql("SELECT * FROM dust_members")] == [
        (host.id(), host.address, "voter", "up", 1, 1, 9)]


def test_a_new_client_process_reads_the_members(box, old_library):
    host = old_member(box, "a", old_library).create()
    other = old_member(box, "b", old_library).join(host)
    client = box.member("client", path=host.path).again()
    assert versions(client) == {host.address: OLD, other.address: None}


def test_the_version_of_a_dead_member_is_remembered(box):
    """Also by members that were restarted since, whichever of them leads."""
    a, b, c = members = box.cluster(3)
    expected = {m.address: NEW for m in members}
    for m in members:
        wait_until(m.name + " shows the versions", lambda: versions(m) == expected)
    c.kill9()
    for restarted, other in ((a, b), (b, a)):
        restarted.kill9()
        restarted.restart()
        wait_until("it knows again", lambda: box.leader(a, b) and versions(restarted) == expected)
        box.led_by(restarted, other)
        assert versions(restarted) == versions(other) == expected


def test_an_unknown_version_is_null(box):
    a, b, c = members = box.cluster(3)
    for m in members:
        m.kill9()
    a.restart(open_=False)
    b.restart(open_=False)
    opening = a.start("open", conn="main", path=a.path, busy=30)
    b.again()
    a.get(opening)
    box.leader(a, b)
    wait_until("a shows the versions", lambda: versions(a) == {a.address: NEW, b.address: NEW, c.address: None})


@pytest.mark.parametrize("old", ["leader", "follower"])
def test_http_addresses_beside_an_old_member(box, old_library, old):
    """The new members learn each other's, and the old one is sent nothing that it would complain about."""
    a = (old_member(box, "a", old_library) if old == "leader" else box.member("a")).create()
    b = box.member("b").join(a)
    c = (box.member("c") if old == "leader" else old_member(box, "c", old_library)).join(a)
    new = [b, c] if old == "leader" else [a, b]
    expected = {m.address: "http://%s:80" % m.name if m in new else None for m in (a, b, c)}

    def known():
        for m in new:
            m.one("SELECT dust_advertise_http(?)", expected[m.address])
        return all(dict(m.sql("SELECT address, http FROM dust_members")) == expected for m in new)

    wait_until("the new members know the addresses", known)
    b.sql("CREATE TABLE t(x)")
    box.settle(a, b, c)
    assert logged(a) == logged(b) == logged(c) == []


def test_a_file_with_content_is_refused_when_the_leader_names_no_first_database(box):
    """A leader of version 0.2.0 refuses the name with which the joiner asks. The error is about the user's file."""
    leader = old_member(box, "a", old_release.built("0.2.0", "libdust.so")).create()
    os.mkdir(box.path("b"))
    path = box.path("b/app.db")
    with contextlib.closing(sqlite3.connect(path)) as db:
        db.executescript("CREATE TABLE t(x); INSERT INTO t VALUES (1)")
    env = {"DUST_DB": box.path("b/*.db"), "DUST_BIND": address(), "DUST_JOIN": leader.address}
    joiner = box.member("b", path=path, env=env)
    error = str(joiner.open_error(path))
    assert path + " is not empty" in error and ".member" not in error
    assert os.listdir(box.path("b")) == ["app.db"] and plain(path, "SELECT x FROM t") == [(1,)]
