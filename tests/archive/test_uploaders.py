"""Archivers on several members: one uploads, another takes over, and nobody else's archive is touched."""
import itertools
import os
import shutil
import threading
import time

import pytest

from backups import (Daemon, archive_once, archiver, dust, folder_of, history, insert, objects, outgrow_log, refused,
                     report, restored, snapshot_of, table_member, values, wait_archived, wait_for_state)
from cluster import SLOW, copy_folder, wait_until


def uploader_of(members, url):
    def only_one():
        found = [m for m in members if m.alive() and report(m, url)["state"] == "uploading"]
        return len(found) == 1 and found[0]
    return wait_until("one member uploads", only_one, 60)


def test_the_uploader_the_leader_and_the_server_die_and_then_all_disks(box, real_s3):
    url = "s3://backups/app"
    members = box.cluster(3)
    members[0].sql("CREATE TABLE acked(id INTEGER PRIMARY KEY, who, seq)")
    box.settle(*members)
    archivers = {m: archiver(box, m, url) for m in members}
    names = (f"writer-{i}" for i in itertools.count())
    writers = {m: m.writer(next(names), pause=0.002) for m in members}
    every_writer = list(writers.values())

    def keeps_up():
        for m in (m for m in members if m.alive()):
            goal = m.writer_state(writers[m])["n"] + 50
            wait_until(m.name + " writes", lambda: m.writer_state(writers[m])["n"] >= goal)
            wait_archived(m, url)

    def kill_and_bring_back(m):
        archivers[m].kill9()
        m.kill9()
        keeps_up()
        m.restart()
        archivers[m], writers[m] = archiver(box, m, url), m.writer(next(names), pause=0.002)
        every_writer.append(writers[m])
        keeps_up()

    keeps_up()
    kill_and_bring_back(uploader_of(members, url))
    kill_and_bring_back(box.leader(*members))
    real_s3.kill()
    for m in members:
        wait_for_state(m, url, "failing")
    real_s3.start()
    keeps_up()

    old_enough, until = box.acked(*every_writer), time.monotonic() + 2 * SLOW
    wait_until("two more seconds of writes", lambda: time.monotonic() >= until)
    for process in (*archivers.values(), *members):
        process.kill9()
    for m in members:
        os.remove(m.path)
        shutil.rmtree(m.path + "-dust")
    assert old_enough <= set(restored(box, url, query="SELECT who, seq FROM acked"))
    assert "gap" not in dust("verify", url)


def test_a_standby_takes_over_from_an_archiver_whose_member_lives(box, url):
    members = box.cluster(3)
    members[0].sql("CREATE TABLE t(x)")
    archivers = {m: archiver(box, m, url) for m in members}
    for m in members:
        wait_archived(m, url)
    assert len(objects(url, "/snapshots/")) == 1
    first = uploader_of(members, url)
    archivers[first].kill9()
    insert(first, 1)
    box.settle(*members)
    wait_archived(next(m for m in members if m is not first), url)
    assert values(box, url) == [1]
    assert wait_for_state(first, url, "stopped")["lag_ms"] > 0


@pytest.mark.short("honoured")
@pytest.mark.parametrize("conditions", ["honoured", "ignored", "refused"])
def test_a_race_does_no_harm(box, fake_s3, conditions):
    """The uploader's object is held up until a standby has written one of the same name, with more in it."""
    url, fake_s3.conditions = "s3://b/p", conditions
    a, b = members = box.cluster(2)
    a.sql("CREATE TABLE t(x)")
    running = [archiver(box, a, url, "--archive-interval", "100ms")]
    wait_archived(a, url)
    held, go_on = [], threading.Event()

    def hold_first_put(method, key):
        if method == "PUT" and "/log/" in key and not held:
            held.append(key)
            go_on.wait(60 * SLOW)

    fake_s3.fault = hold_first_put
    insert(a, 1)
    wait_until("an upload hangs", lambda: held)
    insert(a, 2)
    box.settle(*members)
    running.append(archiver(box, b, url, "--archive-interval", "100ms"))
    wait_archived(b, url)
    insert(a, 3)
    box.settle(*members)
    wait_archived(b, url)
    go_on.set()
    for value in (4, 5):
        insert(a, value)
        box.settle(*members)
        for m in members:
            wait_archived(m, url)
    for process in running:
        process.stop()
    assert values(box, url) == [1, 2, 3, 4, 5] and len(history(url)) == 5 and "ok: " in dust("verify", url)


@pytest.mark.parametrize("conditions", ["ignored", "refused"])
@pytest.mark.parametrize("writer", ["goes on", "is killed"])
def test_a_late_upload_leaves_no_hole(box, fake_s3, conditions, writer):
    """The server carries out a request after the archive has gone on from a later one of the same name."""
    url, fake_s3.conditions, a = "s3://b/p", conditions, table_member(box)
    running = archiver(box, a, url, "--archive-interval", "100ms")
    wait_archived(a, url)
    insert(a, 0)
    wait_archived(a, url)
    late = fake_s3.hold("/log/")
    insert(a, 1)
    late.wait()
    insert(a, 2, 3)
    if writer == "is killed":
        running.kill9()
        running = archiver(box, a, url, "--archive-interval", "100ms")
    wait_archived(a, url)
    insert(a, 4)
    running.stop()
    late.release()
    assert values(box, url) == [0, 1, 2, 3, 4] and "ok: " in dust("verify", url)


def test_a_late_upload_of_a_member_that_took_over_leaves_no_hole(box, fake_s3):
    """Both members' requests hang, and the shorter object arrives last."""
    url, fake_s3.conditions = "s3://b/p", "ignored"
    a, b = members = box.cluster(2)
    a.sql("CREATE TABLE t(x)")
    first = archiver(box, a, url, "--archive-interval", "100ms")
    wait_archived(a, url)
    insert(a, 0)
    wait_archived(a, url)
    first.freeze()
    insert(a, 1, 2, 3)
    box.settle(*members)
    late = fake_s3.hold("/log/")
    second = archiver(box, b, url, "--archive-interval", "100ms")
    late.wait()
    first.thaw()
    wait_archived(a, url)
    insert(a, 4)
    second.says("working again")
    for process in (first, second):
        process.stop()
    late.release()
    assert values(box, url) == [0, 1, 2, 3, 4] and "ok: " in dust("verify", url)


def test_two_members_that_begin_the_log_at_once_leave_no_hole(box, fake_s3):
    """The start at the lower index arrives last."""
    url, fake_s3.conditions = "s3://b/p", "ignored"
    a, b = members = box.cluster(2)
    a.sql("CREATE TABLE t(x)")
    late = fake_s3.hold("/log/")
    first = archiver(box, a, url)
    late.wait()
    first.kill9()
    insert(a, 1, 2)
    box.settle(*members)
    snapshot = fake_s3.hold("/pages/")
    second = archiver(box, b, url)
    snapshot.wait()
    late.release()
    snapshot.release()
    second.says("is complete").stop()
    assert values(box, url) == [1, 2] and "ok: " in dust("verify", url)


@pytest.mark.parametrize("pause", [0.01, 1.2], ids=["many writes", "few writes"])
def test_one_member_uploads_where_conditions_are_ignored(box, fake_s3, pause):
    url, fake_s3.conditions = "s3://b/p", "ignored"
    members, written = box.cluster(3), itertools.count()
    members[0].sql("CREATE TABLE t(x)")
    running = [archiver(box, m, url) for m in members]

    def write_until(what, test):
        wait_until(what, lambda: insert(members[0], next(written)) or test(), 120, pause)

    def writers(n):
        return {fake_s3.objects[key][48] for key in fake_s3.keys("/log/")[-n:]}  # the member's id

    def one_uploads(n):
        """Two that write the same names can look like one in the bucket, so the members are asked too."""
        return (len(writers(n)) == 1 and
                sorted(report(m, url)["state"] for m in members) == ["standby", "standby", "uploading"])
    write_until("one uploads", lambda: len(fake_s3.keys("/log/")) > 5 and one_uploads(3))
    slow = fake_s3.hold("/log/")
    # The request may be that of a standby whose tip was overwritten, and then nobody else writes that very name.
    write_until("another takes over", lambda: slow.key is not None and fake_s3.keys("/log/")[-1] >= slow.key)
    slow.release()
    goal = len(fake_s3.keys("/log/")) + 12
    write_until("one uploads again", lambda: len(fake_s3.keys("/log/")) > goal and one_uploads(8))
    box.settle(*members)
    for process in running:
        process.stop()
    assert values(box, url) == list(range(next(written))) and "ok: " in dust("verify", url)


def test_a_reply_that_is_lost_adds_nothing_twice(box, fake_s3):
    url, count = "s3://b/p", itertools.count()
    fake_s3.fault = lambda method, key: "lose the reply" if method == "PUT" and next(count) % 3 != 2 else None
    a = table_member(box)
    running = archiver(box, a, url)
    for value in range(4):
        wait_archived(a, url)
        insert(a, value)
    wait_archived(a, url)
    running.stop()
    assert values(box, url) == [0, 1, 2, 3] and len(history(url)) == 4 and "ok: " in dust("verify", url)


def test_another_cluster_is_refused_and_goes_on_serving(box, url):
    archive_once(table_member(box), url)
    before = snapshot_of(url)
    b = table_member(box, "b")
    assert "belongs to another cluster" in refused("archive", b.path, "--to", url)
    serving = Daemon(box, "serve", b.path, "--archive", url, "--archive", url + "-own")
    assert "another cluster" in wait_for_state(b, url, "refused")["last_error"]
    insert(b, 1)
    wait_archived(b, url + "-own")
    serving.stop()
    assert snapshot_of(url) == before and values(box, url + "-own") == [1]

    os.remove(folder_of(url) / "clusters/0001")
    assert "belongs to another cluster" in refused("archive", b.path, "--to", url)
    assert objects(url) == sorted(before)[:-1]


@pytest.mark.parametrize("writes", [0, 2, 20])
def test_another_history_of_the_same_cluster_is_refused(box, url, writes):
    a = table_member(box)
    a.end()
    shutil.copy(a.path, box.path("twin.db"))
    copy_folder(a.path + "-dust", box.path("twin.db-dust"))
    archive_once(a.restart(), url)
    insert(a, *"abcde")
    archive_once(a, url)
    a.end()
    before = snapshot_of(url)
    twin = box.member("twin").again()
    insert(twin, *range(writes))
    assert "has another history" in refused("archive", twin.path, "--to", url)
    assert snapshot_of(url) == before


def test_restarts_and_takeovers_leave_no_gap(box, url):
    a = table_member(box)
    archive_once(a, url)
    insert(a, 1)
    a.kill9()
    archive_once(a, url)  # the command hosts the member
    a.restart()
    running = archiver(box, a, url)
    insert(a, 2)
    wait_archived(a, url)
    a.kill9()  # the archiver becomes the host
    insert(a.restart(), 3)
    running.stop()  # it uploads the rest first
    assert values(box, url) == [1, 2, 3] and len(history(url)) == 3 and len(objects(url, "/snapshots/")) == 1


def test_a_member_that_joined_by_snapshot_continues_the_log(box, url):
    a = table_member(box)
    outgrow_log(a, 10)
    archive_once(a, url)
    b = box.member("b").join(a)
    insert(b, 1)
    archive_once(b, url)
    assert [row["kind"] for row in history(url)] == ["transaction"] and values(box, url) == [1]


def test_a_snapshot_that_was_interrupted_is_replaced(box, fake_s3):
    url, go_on = "s3://b/p", threading.Event()
    a = table_member(box)
    a.sql("INSERT INTO t VALUES(zeroblob(20000000))")
    fake_s3.fault = lambda method, key: key.endswith("-00000002") and go_on.wait(60 * SLOW) and (500, "Late")
    running = archiver(box, a, url)
    wait_until("two pieces", lambda: len(fake_s3.keys("/pages/")) == 2)
    insert(a, 1)
    wait_until("the log goes on meanwhile", lambda: len(history(url)) == 1)
    assert report(a, url)["state"] == "starting" and report(a, url)["lag_ms"] > 0
    assert "may still be uploading" in refused("verify", url)
    assert "snapshot that leads to index" in refused("restore", url, box.path("new.db"))
    running.kill9()
    go_on.set()
    fake_s3.heal()
    archive_once(a, url)
    assert values(box, url) == [1] and len(fake_s3.keys("/pages/")) == 3


def test_a_standby_takes_the_snapshot_that_the_uploader_did_not_finish(box, fake_s3):
    url, go_on = "s3://b/p", threading.Event()
    a, b = members = box.cluster(2)
    a.sql("CREATE TABLE t AS SELECT zeroblob(9000000) AS x")
    box.settle(*members)
    fake_s3.fault = lambda method, key: key.endswith("-1-00000001") and go_on.wait(120 * SLOW) and (500, "Late")
    first = archiver(box, a, url)
    wait_until("one piece", lambda: fake_s3.keys("/pages/"))
    archiver(box, b, url).says("stands by")
    first.kill9()
    wait_archived(b, url)
    go_on.set()
    assert restored(box, url, query="SELECT length(x) FROM t") == [(9000000,)]


@pytest.mark.parametrize("how", ["idle", "under writes", "just before `latest` is written"])
def test_an_archive_that_is_deleted_is_begun_again(box, fake_s3, how):
    url, a = "s3://b/p", table_member(box)
    running = archiver(box, a, url, "--snapshot-every", "8s", "--archive-interval", "10ms")
    wait_archived(a, url)
    with fake_s3.lock:
        for key in [key for key in fake_s3.objects if "latest" not in how or not key.endswith("/latest")]:
            del fake_s3.objects[key]
    if how == "under writes":
        a.sql("CREATE TABLE u(x)")
    running.says("is complete", 2)
    insert(a, 1)
    running.stop()
    assert values(box, url) == [1]
