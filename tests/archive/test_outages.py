"""A target that is down, slow or full stops neither the writers nor the other targets."""
import os
import re
import threading
import time
import urllib.request

import pytest

from backups import (Daemon, archive_once, archiver, dust, folder_of, history, insert, not_restored, now, outgrow_log,
                     refused, report, table_member, values, wait_archived, wait_for_state)
from cluster import SLOW, address, plain, wait_until

URL = "s3://b/p"


def test_a_short_outage_loses_nothing_and_is_reported(box, fake_s3, url):
    a, http = table_member(box), address()
    serving = Daemon(box, "serve", a.path, "--http", http, env={"DUST_ARCHIVE": f"{URL} {url}"})
    wait_archived(a, URL)
    fake_s3.fault = lambda method, key: (503, "SlowDown")
    began, requests = time.monotonic(), len(fake_s3.requests)
    a.many("INSERT INTO t VALUES(?)", [(i,) for i in range(3000)])
    a.many("INSERT INTO t VALUES(randomblob(100000))", [()] * 120)  # the member takes a snapshot of its own
    wait_archived(a, url)
    wait_until("the lag shows", lambda: a.status()["archive_lag_ms"] > 2000)
    assert len(fake_s3.requests) - requests < 10 + 3 * (time.monotonic() - began)  # it backs off

    status = a.status()
    assert status["archive_1"] == URL + ": failing" and status["archive_2"] == url + ": uploading"
    assert "503, SlowDown" in status["archive_last_error"] and "SlowDown" in dust("status", a.path)
    with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(f"http://{http}/metrics") as reply:
        metrics = reply.read().decode()
    assert float(re.search(f'dust_archive_lag_seconds{{target="{URL}"}} (.*)', metrics)[1]) > 2
    assert f'dust_archive_up{{target="{URL}"}} 0' in metrics and f'dust_archive_up{{target="{url}"}} 1' in metrics
    assert re.search('dust_archive_info{.*state="failing",last_error=".*SlowDown', metrics)

    fake_s3.heal()
    wait_archived(a, URL)
    wait_until("no lag", lambda: report(a, URL)["lag_ms"] == 0)
    serving.says("working again").stop()
    assert serving.log().count("error:") == 1 and a.sql("SELECT * FROM dust_archives") == []
    assert values(box, URL) == list(range(3000)) and "gap" not in dust("verify", URL)


def test_it_also_backs_off_if_the_outage_begins_right_after_a_snapshot(box, fake_s3):
    """Then the search for snapshots fails too, beside the uploads of the log."""
    snapshots, refusals = [], []

    def fault(method, key):
        if snapshots:
            refusals.append(time.monotonic())
            return 503, "SlowDown"
        if method == "PUT" and "/snapshots/" in key:
            snapshots.append(key)

    a = table_member(box)
    fake_s3.fault = fault
    archiver(box, a, URL)
    wait_until("the outage", lambda: refusals)
    insert(a, 1)
    wait_until("it has lasted", lambda: refusals[-1] - refusals[0] > 12)
    assert len(refusals) < 10 + 3 * (refusals[-1] - refusals[0])
    fake_s3.heal()
    wait_archived(a, URL)
    assert values(box, URL) == [1]


@pytest.mark.parametrize("how", ["down", "hanging"])
def test_a_long_outage_leaves_a_gap_and_a_short_log(box, fake_s3, how):
    a, failing, go_on = table_member(box), threading.Event(), threading.Event()
    running = archiver(box, a, URL)
    wait_archived(a, URL)
    insert(a, 1)
    wait_archived(a, URL)
    fake_s3.fault = lambda method, key: method == "PUT" and "/log/" in key and (
        failing.set() or how == "down" or go_on.wait(300 * SLOW)) and (500, "InternalError")
    a.sql("CREATE TABLE sent_again(x)")
    wait_until("an upload fails", failing.is_set)
    insert(a, 2)
    lost_index, lost_time = a.index(), now()
    outgrow_log(a)
    outgrow_log(a)
    assert a.one("SELECT sum(bytes) FROM dust_log") < 120e6
    assert running.rss_kb() < 100000 or os.environ.get("DUST_PRELOAD")
    fake_s3.heal()
    go_on.set()
    wait_archived(a, URL)
    insert(a, 3)
    running.stop()

    assert "the archive has a gap" in running.log()
    assert [row["kind"] for row in history(URL)] == ["transaction", "transaction", "gap", "transaction"]
    assert "\ngap: " in dust("history", URL) and "\ngap: " in dust("verify", URL)
    assert values(box, URL) == [1, 2, 3]
    for flags in (["--index", lost_index], ["--at", lost_time]):
        before, after = re.findall(r"--index (\d+)", not_restored(box, URL, *flags))
        assert values(box, URL, "--index", before) == [1] and values(box, URL, "--index", after) == [1, 2]
    assert values(box, URL, "--at", history(URL)[0]["time"]) == [1]
    assert values(box, URL, "--before", "VALUES(3)") == [1, 2]


def test_after_a_gap_the_end_is_not_restored_without_its_snapshot(box, fake_s3):
    a = table_member(box)
    archive_once(a, URL)
    insert(a, 1)
    archive_once(a, URL)
    outgrow_log(a, 20)
    fake_s3.fault = lambda method, key: method == "PUT" and "/pages/" in key and (403, "AccessDenied")
    assert "AccessDenied" in refused("archive", a.path, "--to", URL, "--once")
    advice = re.search(r"use (--index \d+)", not_restored(box, URL))[1]
    assert values(box, URL, *advice.split()) == [1]
    fake_s3.heal()
    archive_once(a, URL)
    assert values(box, URL) == [1] and "ok: " in dust("verify", URL)


def test_a_hanging_target_does_not_hold_up_the_stop(box, fake_s3):
    a, go_on = table_member(box), threading.Event()
    running = archiver(box, a, URL)
    wait_archived(a, URL)
    fake_s3.fault = lambda method, key: go_on.wait(300 * SLOW)
    insert(a, 1)
    running.stop(8)
    go_on.set()
    assert "stopping before the last transactions" in running.log()


def test_a_full_directory(box, small_disk):
    disk = small_disk("small", 8, 7)
    url = f"file://{disk}/archive"
    a = table_member(box)
    archiver(box, a, url)
    wait_archived(a, url)
    a.sql("INSERT INTO t VALUES(randomblob(3000000))")
    assert "No space left" in wait_for_state(a, url, "failing")["last_error"]
    insert(a, 1)
    assert "ok: " in dust("verify", url)
    os.remove(disk + "/filler")
    wait_archived(a, url)
    assert values(box, url) == [1]


def test_a_directory_that_is_gone_is_not_made_again(box, url):
    a = table_member(box)
    archiver(box, a, url)
    wait_archived(a, url)
    os.rename(folder_of(url), box.path("unmounted"))
    insert(a, 1)
    wait_until("it has tried again", lambda: report(a, url)["errors"] > 2)
    assert "is mounted" in report(a, url)["last_error"] and not folder_of(url).exists()
    os.rename(box.path("unmounted"), folder_of(url))
    wait_archived(a, url)
    assert values(box, url) == [1]


def test_a_full_target_is_logged_once_by_each_member(box, fake_s3):
    members = box.cluster(3)
    members[0].sql("CREATE TABLE t(x)")
    running = [archiver(box, m, URL, "--snapshot-every", "1s") for m in members]
    for m in members:
        wait_archived(m, URL)
    fake_s3.fault = lambda method, key: method == "PUT" and (507, "InsufficientStorage")
    wait_until("each has failed often", lambda: insert(members[0], 1) or all(
        report(m, URL)["errors"] > 7 for m in members), 120, 0.2)
    for process in running:
        assert process.log().count("507") == 1 and "working again" not in process.log()
    fake_s3.heal()
    for m, process in zip(members, running):
        wait_archived(m, URL)
        assert process.says("working again").log().count("working again") == 1


@pytest.mark.long
def test_an_idle_archive_makes_no_requests_within_a_minute(box, fake_s3):
    a, busy = table_member(box), table_member(box, "busy")
    for member, url in ((a, URL), (busy, "s3://b/busy")):
        archiver(box, member, url).says("the retention is")
        insert(member, 1)
        wait_archived(member, url)

    def count(name):
        return sum(key == name for _, key, _ in fake_s3.requests)
    # The first survey after a write may still come. The busy archive shows when another would be due.
    wait_until("a minute has passed", lambda: count("busy/0001/retention") > 2, 120, 0.5)
    before = [key for _, key, _ in fake_s3.requests if key.startswith("p/")]
    insert(busy, 2)
    wait_until("another minute has passed", lambda: count("busy/0001/retention") > 3, 120, 0.5)
    assert [key for _, key, _ in fake_s3.requests if key.startswith("p/")] == before


@pytest.mark.parametrize("part", ["/pages/", "/log/", "clusters/"])
def test_a_restore_waits_for_its_timeout(box, fake_s3, part):
    a = table_member(box)
    archive_once(a, URL)
    insert(a, 1)
    archive_once(a, URL)
    fake_s3.fault = lambda method, key: part in key and (503, "SlowDown")
    assert "SlowDown" in not_restored(box, URL, "--timeout", "300")
    restoring = Daemon(box, "restore", URL, box.path("new.db"), "--timeout", "600000").says("Trying again")
    failed = len(fake_s3.requests)
    wait_until("it goes on trying", lambda: len(fake_s3.requests) > failed + 2)
    fake_s3.heal()
    assert restoring.p.wait(60 * SLOW) == 0 and plain(box.path("new.db"), "SELECT x FROM t") == [(1,)]
