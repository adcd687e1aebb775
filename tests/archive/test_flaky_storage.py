"""Slow and flaky storage delays and does not prevent, and neither a status nor a listing is taken on trust."""
import collections
import os
import time

import pytest

from backups import (archive_once, archiver, dust, insert, not_restored, report, table_member, values,
                     wait_archived)
from cluster import SHELL, plain, wait_until
from fake_s3 import Tiered

URL = "s3://b/p"


def filled(box, count):
    a = table_member(box)
    archive_once(a, URL)
    for value in range(count):
        insert(a, value)
        archive_once(a, URL)
    return a


def fail_once_each(s3, methods, fault):
    """Returns the requests that have failed."""
    failed = set()

    def choose(method, key):
        if method in methods and (method, key) not in failed:
            failed.add((method, key))
            return fault
    s3.fault = choose
    return failed


def test_an_upload_is_stored_only_if_the_body_agrees(box, fake_s3):
    failed = fail_once_each(fake_s3, ["PUT"], (200, "InternalError"))
    a = table_member(box)
    running = archiver(box, a, URL)
    wait_archived(a, URL)
    insert(a, 1)
    running.stop()
    assert ("PUT", fake_s3.keys("/log/")[-1]) in failed and values(box, URL) == [1] and "ok: " in dust("verify", URL)


def test_a_deletion_has_worked_only_if_the_body_agrees(box, fake_s3):
    fail_once_each(fake_s3, ["DELETE"], (200, "InternalError"))
    a = table_member(box)
    running = archiver(box, a, URL, "--keep", "1s")
    wait_archived(a, URL)
    first = fake_s3.keys("/snapshots/")[0]
    wait_until("a deletion", lambda: insert(a, 1) or any(r[0] == "DELETE" for r in fake_s3.requests), 60, 0.2)
    wait_until("another", lambda: sum(r[0] == "DELETE" for r in fake_s3.requests) > 1, 60)
    running.stop()
    assert [key for method, key, _ in fake_s3.requests if method == "DELETE"][:2] == [first, first]


@pytest.mark.parametrize("fault", [(200, "InternalError"), "cut", "cut unnoticed"], ids=str)
def test_a_download_that_has_failed_is_repeated(box, fake_s3, fault):
    filled(box, 1)
    fail_once_each(fake_s3, ["GET"], fault)
    assert values(box, URL) == [0]


def test_an_object_that_is_always_cut_is_not_called_damaged(box, fake_s3):
    filled(box, 0)
    fake_s3.fault = lambda method, key: key.endswith("/latest") and "cut unnoticed"
    said = not_restored(box, URL, "--timeout", "200")
    assert "was cut" in said and "--force" not in said


@pytest.mark.second
def test_a_listing_that_takes_longer_than_the_first_time_out(box, fake_s3):
    filled(box, 1)
    fake_s3.before_listing = lambda query: query["prefix"].endswith("/log/") and time.sleep(12)
    assert values(box, URL) == [0]


def test_a_server_may_ignore_the_delimiter(box, fake_s3):
    page = fake_s3.page
    fake_s3.page = lambda query: page({name: value for name, value in query.items() if name != "delimiter"})
    filled(box, 1)
    del fake_s3.objects["p/clusters/0001"]
    assert values(box, URL, "--force") == [0]


def test_listings_begin_after_what_has_expired(box, fake_s3):
    a, starts = table_member(box), []
    a.many("INSERT INTO t VALUES(?)", [(b"",)] * 200)
    archiver(box, a, URL, "--keep", "1s", "--archive-interval", "10ms")

    def expire_more():
        first = fake_s3.keys("/log/")[0]
        wait_until("it expires", lambda: insert(a, 1) or first not in fake_s3.objects, 60, 0.1)

    wait_archived(a, URL)
    expire_more()
    expire_more()
    fake_s3.before_listing = lambda query: query["prefix"].endswith("/log/") and starts.append(query.get("start-after"))
    expire_more()
    dust("history", URL)
    assert starts and all(start and start > f"p/0001/log/{100:020}" for start in starts)


@pytest.mark.parametrize("part", ["-00000001", "/snapshots/"], ids=["a piece", "the last object"])
def test_a_snapshot_goes_on_where_it_was(box, fake_s3, part):
    a = table_member(box)
    a.sql("INSERT INTO t VALUES(zeroblob(9000000))")
    fake_s3.fault = lambda method, key: method == "PUT" and part in key and (503, "SlowDown")
    running = archiver(box, a, URL)
    wait_until("the failure is reported", lambda: "SlowDown" in (report(a, URL)["last_error"] or ""), 60)
    fake_s3.heal()
    running.says("is complete").says("working again").stop()
    uploads = collections.Counter(key for method, key, _ in fake_s3.requests if method == "PUT" and "/pages/" in key)
    assert len(uploads) == 2 and uploads[min(uploads)] == 1 and "ok: " in dust("verify", URL)


@pytest.mark.parametrize("place", [0, 1])
def test_each_piece_is_read_in_turn_whatever_the_listing_says(box, fake_s3, place):
    a = table_member(box)
    a.sql("INSERT INTO t VALUES(zeroblob(9000000))")
    running = archiver(box, a, URL, "--snapshot-every", "2s").says("is complete")
    wait_until("a check", lambda: a.one("SELECT max(check_time) FROM dust_archives"))
    key = fake_s3.keys("/pages/")[place]
    fake_s3.objects[key] = Tiered(fake_s3.objects[key])
    running.says("is in cold storage").says("a restore would work again").stop()
    assert values(box, URL) == []


def test_so_is_a_log_object_between_the_first_and_the_last(box, fake_s3):
    a = filled(box, 2)
    _, key, _ = fake_s3.keys("/log/")
    fake_s3.objects[key] = Tiered(fake_s3.objects[key])
    archive_once(a, URL)
    assert values(box, URL) == [0, 1]


def test_a_cold_piece_of_an_unchanged_database_is_not_used_again(box, fake_s3):
    folder = box.path("data")
    os.mkdir(folder)
    run = ["run", "--data", folder, "--no-restart", "--bind", "127.0.0.1:0", "--"]
    dust(*run, "sh", "-c", f"for name in a b; do {SHELL} {folder}/$name.db 'CREATE TABLE t(x)'; done")
    dust("archive", folder, "--to", URL, "--once")
    for key in fake_s3.keys("/pages/"):
        fake_s3.objects[key] = Tiered(fake_s3.objects[key])
    dust("archive", folder, "--to", URL, "--once")
    dust("restore", URL, box.path("restored") + "/")
    assert plain(box.path("restored/b.db"), "SELECT * FROM t") == []
