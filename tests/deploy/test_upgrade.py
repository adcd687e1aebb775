"""A cluster of the previous release is upgraded one member at a time. An older member is refused."""
import os
import re
import subprocess
from pathlib import Path

import pytest

import old_release
import raftlog
import tool
from cluster import ROOT, wait_until

PREVIOUS, TOO_OLD = "0.8.0", "0.7.0"
ADVICE = "Upgrade through 0.8.0, one member at a time, or stop all members and upgrade them together"
with open(os.path.join(ROOT, "VERSION")) as version_file:
    NEW = version_file.read().strip()


def old_member(box, name, version, **args):
    m = box.member(name, load=False, **args)
    m.call("load", lib=old_release.built(version, "libdust.so"), conn="loader")
    return m


def old_cluster(box, version):
    members = [old_member(box, name, version) for name in "abc"]
    members[0].create()
    for m in members[1:]:
        m.join(members[0])
    return members


def versions(m):
    return dict(m.sql("SELECT address, version FROM dust_members"))


def logged(m):
    return [value for name, value in m.status().items() if value and name.startswith(("last_error", "error_"))]


def restart_together(box, *members):
    for m in members:
        m.restart(open_=False)
    for m, opening in [(m, m.start("open", conn="main", path=m.path, busy=30)) for m in members]:
        m.get(opening)
    box.leader(*members)


def wait_for_commits(writers):
    """Until each writer has had more transactions acknowledged."""
    for m, who in writers.items():
        goal = m.writer_state(who)["n"] + 50
        wait_until(who + " writes", lambda: m.writer_state(who)["n"] >= goal)


@pytest.mark.parametrize("order", ["abc", "bca"])
def test_a_cluster_is_upgraded_under_writes(box, order):
    box.make_key()
    members = old_cluster(box, PREVIOUS)
    members[0].sql("CREATE TABLE acked(id INTEGER PRIMARY KEY, who, seq)")
    box.settle(*members)
    writers = {m: m.writer("old-" + m.name) for m in members}
    expected, upgraded = {m.address: PREVIOUS for m in members}, []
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
    a = without_key(old_member(box, "a", PREVIOUS))
    members = [a, *(without_key(old_member(box, name, PREVIOUS), a) for name in "bc")]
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


@pytest.mark.short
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


def test_a_version_survives_a_restart_of_all_members(box):
    a, b, c = members = box.cluster(3)
    expected = {m.address: NEW for m in members}
    for m in members:
        wait_until(m.name + " shows the versions", lambda: versions(m) == expected)
    for m in members:
        assert m.end() == 0
    restart_together(box, a, b)
    wait_until("both know again", lambda: versions(a) == versions(b) == expected)


def test_a_member_of_the_previous_release_uses_its_features_under_a_new_leader(box):
    """It waits for the leader's flags, and for every member's feature bits."""
    a = box.member("a").create()
    os.mkdir(box.path("b"))
    b = old_member(box, "b", PREVIOUS, path=box.path("b/a.db")).join(a)
    b.sql("PRAGMA page_size = 8192")
    b.sql("CREATE TABLE t(x)")
    assert b.one("PRAGMA page_size") == 8192
    assert b.one("SELECT time FROM dust_log WHERE kind = 'transaction' ORDER BY idx DESC LIMIT 1") is not None
    box.led_by(b, a)
    a.open("file:%s?member=%s" % (box.path("second.db"), a.path), conn="second", uri=True)
    a.sql("CREATE TABLE t(x)", conn="second")
    assert logged(a) == logged(b) == []


@pytest.mark.parametrize("host_is_old", [True, False])
def test_processes_of_both_releases_share_a_member(box, host_is_old):
    host = (old_member(box, "host", PREVIOUS) if host_is_old else box.member("host")).create()
    client = (box.member("client", path=host.path) if host_is_old else
              old_member(box, "client", PREVIOUS, path=host.path)).again()
    client.sql("PRAGMA page_size = 8192")
    client.sql("CREATE TABLE t(x)")
    assert client.one("PRAGMA page_size") == 8192
    assert client.one("SELECT time FROM dust_log WHERE kind = 'transaction' ORDER BY idx DESC LIMIT 1") is not None
    assert versions(client) == {host.address: PREVIOUS if host_is_old else NEW}
    for table in "dust_log", "dust_archives", "dust_starts":
        assert client.sql("SELECT * FROM " + table) == host.sql("SELECT * FROM " + table)
    assert client.sql("SELECT id FROM dust_reports") == [(host.id(),)]


def test_the_previous_release_refuses_a_log_of_format_2_and_leaves_it_alone(box):
    a = box.member("a").create()
    folder = a.path + "-dust/raft"
    a.sql("CREATE TABLE t(x)")

    def has_summed_batches():
        a.sql("INSERT INTO t VALUES(randomblob(3000000))")
        return raftlog.log(folder)[-1].is_summed

    def content():
        return {name: Path(folder, name).read_bytes() for name in os.listdir(folder)}

    wait_until("the log has format 2", has_summed_batches)
    a.sql("INSERT INTO t VALUES('last')")
    n_rows = a.one("SELECT count(*) FROM t")

    # The previous release can still be a client.
    client = old_member(box, "client", PREVIOUS, path=a.path).again()
    assert client.one("SELECT count(*) FROM t") == n_rows
    assert client.end() == 0
    a.kill9()
    before = content()
    refusal = subprocess.run([old_release.built(PREVIOUS, "dust"), "sql", "SELECT 1 FROM t", a.path],
                             capture_output=True, text=True)
    assert refusal.returncode != 0 and "written by a newer version of dust" in refusal.stderr, refusal.stderr
    assert "corrupt" not in refusal.stderr
    assert content() == before
    a.restart()
    assert a.one("SELECT count(*) FROM t") == n_rows


def test_an_older_member_and_joiner_are_refused_and_the_cluster_goes_on(box):
    box.make_key()
    a, b, c = members = old_cluster(box, TOO_OLD)
    a.sql("CREATE TABLE t(x)")
    box.settle(*members)
    old_id = c.id()
    for m in members:
        m.kill9()
    restart_together(box, a, b)
    old = old_member(box, "old", TOO_OLD, path=c.path).again()

    refusal = f"member {old_id} is refused: it runs dust 0.7.0, but {NEW} works only beside 0.8.0 or later. {ADVICE}"
    wait_until("the leader logs the refusal", lambda: refusal in str(logged(a) + logged(b)))
    old.sql("PRAGMA busy_timeout = 300")
    assert old.error("INSERT INTO t VALUES('old')").name.startswith("SQLITE_BUSY")
    for m in a, b:
        m.sql("INSERT INTO t VALUES(?)", m.name)
        wait_until(m.name + " knows the version", lambda: versions(m)[c.address] == TOO_OLD)
    findings = tool.run("doctor", a.path, code=1)
    assert "runs dust 0.7.0, so the members of %s refuse it" % NEW in " ".join(findings.split())
    assert ADVICE in " ".join(findings.split())

    joiner = old_member(box, "joiner", TOO_OLD)
    joiner.open(joiner.path)
    error = str(joiner.error("SELECT dust_join(?, ?, ?)", joiner.address, a.address, joiner.keyfile()))
    assert "may not join: it runs dust 0.7.0" in error and ADVICE in error
    assert len(versions(a)) == 3

    # The others remember its old version, and hear it all the same when it comes back upgraded.
    old.kill9()
    for m in a, b:
        assert m.end() == 0
    restart_together(box, a, b)
    wait_until("they remember", lambda: versions(a)[c.address] == versions(b)[c.address] == TOO_OLD)
    c.restart()
    c.sql("INSERT INTO t VALUES('c')")
    box.same_files(*members)
    assert a.sql("SELECT x FROM t") == [("a",), ("b",), ("c",)]


def test_an_older_cluster_goes_on_without_a_member_that_has_skipped_a_release(box):
    box.make_key()
    a, b, c = members = old_cluster(box, TOO_OLD)
    a.sql("CREATE TABLE t(x)")
    box.settle(*members)
    box.led_by(*members)
    assert c.end() == 0
    c.restart()
    c.sql("PRAGMA dust_consistency = stale")
    wait_until("it names the way", lambda: ADVICE in str(logged(c)))
    a.sql("INSERT INTO t VALUES('a')")

    joiner = box.member("joiner")
    joiner.open(joiner.path)
    error = str(joiner.error("SELECT dust_join(?, ?, ?)", joiner.address, a.address, joiner.keyfile()))
    assert ADVICE in error
    a.sql("SELECT " + re.search(r"dust_remove\(\d+\)", error)[0])

    for m in a, b:
        m.kill9()
    restart_together(box, a, b)
    c.sql("INSERT INTO t VALUES('c')")
    box.same_files(*members)
    assert b.sql("SELECT x FROM t") == [("a",), ("c",)]
