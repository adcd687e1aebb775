"""--keep deletes what is old, and nothing that a kept point needs."""
import datetime
import itertools
import os
import threading
import time

import pytest

from backups import (Daemon, archive_once, archiver, dust, folder_of, history, insert, not_restored, now, objects,
                     refused, report, table_member, values, wait_archived)
from cluster import SLOW, wait_until

KEEP = ["--keep", "3s", "--snapshot-every", "1s", "--archive-interval", "100ms"]


def test_every_kept_point_restores(box, url):
    a = table_member(box)
    running = archiver(box, a, url, *KEEP)
    wait_archived(a, url)
    first_objects, points = set(objects(url, "/pages/") + objects(url, "/log/")), []

    def write():
        insert(a, len(points))
        points.append((a.index(), now()))
        return running.log().count("is complete") > 7
    wait_until("several snapshots", write, 120, 0.05)
    running.stop()
    cutoff = (datetime.datetime.now(datetime.timezone.utc) - datetime.timedelta(seconds=3)).isoformat()

    assert "deleting the snapshots and transactions before index" in running.log()
    assert not first_objects & set(objects(url)) and len(objects(url, "/snapshots/")) <= 6
    assert "ok: " in dust("verify", url)
    assert len(values(box, url, "--at", cutoff)) >= sum(at <= cutoff for _, at in points)
    for n, (index, at) in enumerate(points):
        if at >= cutoff:
            assert values(box, url, "--index", index) == list(range(n + 1))
    for flags in (["--index", points[0][0]], ["--at", points[0][1]]):
        assert "before the oldest one" in not_restored(box, url, *flags)
    assert history(url)[0]["index"] > points[0][0]

    os.remove(folder_of(url) / objects(url, "/log/")[0])
    assert "is missing" in refused("verify", url)


def once_per_snapshot(member, url, count, *flags):
    """Writes a value before each of `count` more snapshots."""
    for value in range(count):
        goal = len(objects(url, "/snapshots/")) + 1
        insert(member, value)
        wait_until("a snapshot", lambda: archive_once(member, url, "--snapshot-every", "1s", *flags)
                   or len(objects(url, "/snapshots/")) >= goal, 60, 0.2)


def test_an_idle_database_keeps_its_last_snapshot(box, url):
    a = table_member(box)
    once_per_snapshot(a, url, 3)
    running = archiver(box, a, url, "--keep", "1s")
    wait_until("one snapshot is left", lambda: len(objects(url, "/pages/")) == len(objects(url, "/log/")) == 1)
    running.stop()
    assert values(box, url) == [0, 1, 2] and "ok: " in dust("verify", url)
    insert(a, 3)
    archive_once(a, url)
    assert values(box, url) == [0, 1, 2, 3]


def test_nothing_is_deleted_while_the_base_lacks_a_piece(box, fake_s3):
    url, a = "s3://b/p", table_member(box)
    running = archiver(box, a, url, "--snapshot-every", "1s").says("is complete")
    insert(a, 1)
    running.says("is complete", 2).stop()
    del fake_s3.objects[fake_s3.keys("/pages/")[-1]]
    before = fake_s3.keys("")
    fake_s3.fault = lambda method, key: method == "PUT" and "/pages/" in key and (403, "AccessDenied")  # no replacement
    running = archiver(box, a, url, "--keep", "1s")
    wait_until("it gives up", lambda: "nothing older is deleted" in (report(a, url)["last_error"] or ""))
    running.kill9()
    assert fake_s3.keys("") == before and values(box, url) == [1]


def test_deleting_that_was_interrupted_is_finished_later(box, fake_s3):
    url, deletions = "s3://b/p", itertools.count()
    a = table_member(box)
    running = archiver(box, a, url, "--snapshot-every", "1s")
    for value in range(3):
        running.says("is complete", value + 1)
        insert(a, value)
    running.says("is complete", 4).stop()
    taken = time.monotonic()
    fake_s3.fault = lambda method, key: method == "DELETE" and next(deletions) >= 2 and (403, "AccessDenied")
    wait_until("the last snapshot is old enough", lambda: time.monotonic() - taken > 1)
    assert "DELETE" in refused("archive", a.path, "--to", url, "--once", "--keep", "1s")
    assert "ok: " in dust("verify", url) and values(box, url) == [0, 1, 2]
    fake_s3.heal()
    archive_once(a, url, "--keep", "1s")
    assert len(fake_s3.keys("/snapshots/")) == len(fake_s3.keys("/pages/")) == len(fake_s3.keys("/log/")) == 1


def test_a_full_target_gets_room_from_what_has_expired(box, fake_s3):
    url, a = "s3://b/p", table_member(box)
    running = archiver(box, a, url, "--snapshot-every", "1s").says("is complete")
    insert(a, 1)
    running.says("is complete", 2).stop()
    capacity = len(fake_s3.objects)
    fake_s3.fault = lambda method, key: method == "PUT" and len(fake_s3.objects) >= capacity and (507, "StorageFull")
    insert(a, 2)
    assert "Make room there" in refused("archive", a.path, "--to", url, "--once")
    archiver(box, a, url, "--keep", "1s", "--snapshot-every", "1h")
    wait_archived(a, url)
    assert values(box, url) == [1, 2]


@pytest.mark.parametrize("command", ["verify", "history"])
def test_what_expires_while_it_is_read_is_not_reported_as_missing(box, fake_s3, command):
    url, asked, go_on = "s3://b/p", threading.Event(), threading.Event()
    a = table_member(box)
    running = archiver(box, a, url, "--snapshot-every", "1s").says("is complete")
    insert(a, 1)
    running.says("is complete", 2).stop()
    first = fake_s3.keys("/pages/" if command == "verify" else "/log/")[0]
    fake_s3.fault = lambda method, key: key == first and not asked.is_set() and (asked.set() or go_on.wait(60 * SLOW))
    reader = Daemon(box, command, url)
    wait_until("it has listed the objects", asked.is_set)
    wait_until("they expire", lambda: archive_once(a, url, "--keep", "1s") or not fake_s3.keys(first))
    go_on.set()
    assert reader.p.wait(60 * SLOW) == 0, reader.p.stdout.read() + reader.log()


def test_an_archiver_that_was_suspended_finds_the_end_again(box, url):
    a, b = members = box.cluster(2)
    a.sql("CREATE TABLE t(x)")
    flags = ["--keep", "1s", "--archive-interval", "100ms"]
    suspended = archiver(box, a, url, *flags)
    wait_archived(a, url)
    suspended.freeze()
    other, written = archiver(box, b, url, *flags), itertools.count()
    wait_until("its place has expired", lambda: insert(a, next(written)) or (
        other.log().count("is complete") > 4 and objects(url, "oldest")), 60, 0.05)
    box.settle(*members)
    other.stop()
    suspended.thaw()
    insert(a, next(written))
    wait_archived(a, url)
    suspended.stop()
    assert values(box, url) == list(range(next(written))) and "gap" not in dust("verify", url)


def test_snapshots_go_on_and_everything_restores_when_deleting_is_refused(box, fake_s3):
    url, a, written = "s3://b/p", table_member(box), itertools.count()
    fake_s3.fault = lambda method, key: method == "DELETE" and (403, "AccessDenied")
    running = archiver(box, a, url, "--keep", "1s", "--archive-interval", "100ms").says("is complete")
    insert(a, next(written))
    first = a.index()
    wait_until("it is refused", lambda: insert(a, next(written)) or "AccessDenied" in running.log(), 60, 0.1)
    goal = len(fake_s3.keys("/snapshots/")) + 3
    wait_until("more snapshots", lambda: insert(a, next(written)) or len(fake_s3.keys("/snapshots/")) > goal, 60, 0.1)
    assert report(a, url)["state"] == "uploading" and "AccessDenied" in report(a, url)["last_error"]
    running.stop()
    assert running.log().count("AccessDenied") == running.log().count("deleting") == 1
    assert values(box, url, "--index", first) == [0] and "ok: " in dust("verify", url)
