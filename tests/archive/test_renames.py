"""The archive follows a database that is renamed, alone or with its directory."""
import itertools
import os
from pathlib import Path

import pytest

from backups import Daemon, dust, history, not_restored, refused
from cluster import address, wait_until
from directories import Directory
from held_lookups import HeldLookups
from test_several_databases import (archive_once, archiver, fill, index, next_snapshot, restore_all, restore_one,
                                    values_in)


@pytest.fixture
def a(box, url):
    site = Directory(box, "a", env={"DUST_SCRUB_INTERVAL": "24h"}).use("first.db")
    fill(site, "first.db", 1)
    fill(site, "x.db", 2)
    fill(site, "acme/main.db", 3)
    fill(site, "acme/queue.db", 4)
    return site


def rename(site, *names):
    """Each pair of names. Returns the index of the last rename."""
    for old, new in zip(names[::2], names[1::2], strict=True):
        site.sql("SELECT dust_rename(?, ?)", old, new)
    return index(site)


def statements(url, *flags):
    return [(row["database"], row["statements"].rstrip(";")) for row in history(url, *flags)
            if row["kind"] == "rename" or "INSERT" in row["statements"]]


def test_each_point_has_the_names_of_its_time(box, url, a):
    archive_once(a, url)
    fill(a, "x.db", 5)
    renamed = rename(a, "x.db", "y.db")
    fill(a, "y.db", 6)
    fill(a, "x.db", 7)
    moved = rename(a, "acme", "apex")
    fill(a, "apex/main.db", 8)
    archive_once(a, url)

    old = {"first.db": [1], "acme/main.db": [3], "acme/queue.db": [4]}
    assert restore_all(box, url, "--index", renamed - 1) == {**old, "x.db": [2, 5]}
    assert restore_all(box, url, "--index", renamed) == {**old, "y.db": [2, 5]}
    assert restore_all(box, url, "--before", "rename database") == {**old, "y.db": [2, 5, 6], "x.db": [7]}
    assert restore_all(box, url) == {"first.db": [1], "y.db": [2, 5, 6], "x.db": [7], "apex/main.db": [3, 8],
                                     "apex/queue.db": [4]}
    assert restore_one(box, url, "y.db") == [2, 5, 6]
    assert restore_one(box, url, "x.db") == [7]
    assert restore_one(box, url, "x.db", "--before", "rename database") == [2, 5]
    assert restore_one(box, url, "apex/main.db") == [3, 8]
    assert restore_one(box, url, "acme/main.db", "--before", "rename database") == [3]
    assert "no database named y.db" in not_restored(box, url, "--database", "y.db", "--index", renamed - 1)
    assert f"renamed to apex/main.db at index {moved}" in not_restored(box, url, "--database", "acme/main.db")
    assert "ok: " in dust("verify", url)


def test_a_database_that_gets_its_name_back_has_what_was_written_meanwhile(box, url, a):
    archive_once(a, url)
    rename(a, "x.db", "y.db")
    fill(a, "y.db", 5)
    rename(a, "y.db", "x.db")
    fill(a, "x.db", 6)
    archive_once(a, url)
    assert restore_one(box, url, "x.db") == [2, 5, 6]


def test_the_history_has_the_names_of_each_time_although_it_was_archived_later(url, a):
    archive_once(a, url)
    fill(a, "acme/main.db", 5)
    fill(a, "x.db", 6)
    rename(a, "acme", "apex", "x.db", "y.db", "apex/main.db", "main.db")
    fill(a, "main.db", 7)
    archive_once(a, url)

    rows = [("acme/main.db", "INSERT INTO t VALUES(5)"), ("x.db", "INSERT INTO t VALUES(6)"),
            ("apex", "RENAME DATABASES acme/ TO apex/"), ("y.db", "RENAME DATABASE x.db TO y.db"),
            ("main.db", "RENAME DATABASE apex/main.db TO main.db"), ("main.db", "INSERT INTO t VALUES(7)")]
    assert statements(url) == rows
    assert [row["old_name"] for row in history(url) if row["kind"] == "rename"] == ["acme", "x.db", "apex/main.db"]
    for name in "acme/main.db", "apex/main.db", "main.db":
        assert statements(url, "--database", name) == [rows[0], rows[2], rows[4], rows[5]]
    assert statements(url, "--database", "y.db") == [rows[1], rows[3]]
    assert statements(url, "--database", "apex/queue.db") == [rows[2]]
    assert statements(url, "--database", "first.db") == []


def test_diff_and_undo_find_a_transaction_from_before_the_rename(url, a):
    archive_once(a, url)
    a.once("x.db", "DELETE FROM t")
    renamed = rename(a, "x.db", "y.db")
    fill(a, "x.db", 5)
    archive_once(a, url)
    assert '"database":"x.db"' in dust("diff", url, "--before", "delete from t", "--json")
    assert "`dust rename`" in refused("diff", url, "--index", renamed)
    refused("undo", a.file("x.db"), "--archive", url, "delete from t")
    dust("undo", a.file("y.db"), "--archive", url, "delete from t", "--apply")
    assert a.once("y.db", "SELECT x FROM t") == [(2,)]


def test_directories_may_swap_their_names_while_a_snapshot_is_taken(box, fake_s3, a):
    url = "s3://b/p"
    fill(a, "apex/main.db", 5)
    first_piece = fake_s3.hold("/pages/", "PUT")
    running = archiver(box, a, url)
    first_piece.wait()
    rename(a, "acme", "spare", "apex", "acme", "spare", "apex")
    rename(a, "apex", "zeta", "x.db", "y.db")
    fill(a, "x.db", 6)
    fill(a, "zeta/main.db", 7)
    first_piece.release()
    running.says("is complete").stop()
    assert "error" not in running.log()
    assert restore_all(box, url) == {"first.db": [1], "x.db": [6], "y.db": [2], "acme/main.db": [5],
                                     "zeta/main.db": [3, 7], "zeta/queue.db": [4]}
    assert restore_one(box, url, "y.db") == [2]


def has_ended_a_snapshot(running):
    return any(text in running.log() for text in ("is complete", "error: ", "warning: "))


def completes_at_first_attempt(running):
    wait_until("the snapshot ends", lambda: has_ended_a_snapshot(running), 60)
    assert "error: " not in running.log() and "warning: " not in running.log(), running.log()
    return running


def contents(site):
    return {name: [x for x, in site.once(name, "SELECT x FROM t")] for name in site.states()}


def test_a_snapshot_begins_although_each_listing_meets_a_rename(box, url, a):
    """The archiver reads the member's root for each list of the databases."""
    names = itertools.pairwise(itertools.cycle(["acme", "apex"]))
    before = index(a)

    def rename_until_it_begins():
        call = lookups.poll()
        if call:
            with call:
                rename(a, *next(names))
        return "uploading a snapshot" in running.log() or has_ended_a_snapshot(running)

    with HeldLookups("open */first.db-dust/root") as lookups:
        running = archiver(box, a, url, env=lookups.env)
        wait_until("the snapshot begins", rename_until_it_begins, 60)
    assert index(a) > before
    completes_at_first_attempt(running).stop()
    assert restore_all(box, url) == contents(a)


def test_a_snapshot_follows_a_database_that_is_renamed_while_it_is_opened(box, url, a):
    """It has its name back by the time that the open fails."""
    with HeldLookups("open */x.db") as lookups:
        running = archiver(box, a, url, env=lookups.env)
        held = lookups.take()
    with held:
        rename(a, "x.db", "y.db", "y.db", "x.db")
    completes_at_first_attempt(running).stop()
    assert restore_all(box, url) == contents(a)


def test_a_snapshot_follows_a_database_that_is_renamed_between_two_of_its_pieces(box, fake_s3, a):
    url = "s3://b/p"
    a.once("x.db", "CREATE TABLE ballast AS SELECT zeroblob(9000000)")
    with HeldLookups("open */x.db") as lookups:
        running = archiver(box, a, url, env=lookups.env)
        with lookups.take():
            first_piece = fake_s3.hold("/pages/", "PUT")
    first_piece.wait()
    rename(a, "x.db", "y.db")
    fill(a, "y.db", 5)
    first_piece.release()
    completes_at_first_attempt(running).stop()
    assert restore_all(box, url) == contents(a)
    assert "ok: " in dust("verify", url)

    # The next snapshot uses that copy again, whose pieces follow the abandoned one.
    wait_until("a second snapshot", lambda: "is complete" in archive_once(a, url, "--snapshot-every", "1s"), 60, 0.5)
    assert restore_one(box, url, "y.db") == [2, 5]


# One name is reused at once, so a rename that is applied twice moves the wrong directory.
ROTATOR = """
import os, time
while not os.path.exists(arg):
    for old, new in ("acme", "spare"), ("apex", "acme"), ("spare", "apex"):
        conn.execute("SELECT dust_rename(?, ?)", [old, new]).fetchall()
    time.sleep(0.01)
"""


def test_snapshots_that_begin_amid_renames_have_the_right_names(box, a):
    fill(a, "apex/main.db", 5)
    a.use("first.db", conn="rotator")
    rotating = a.start("py", conn="rotator", code=ROTATOR, arg=box.path("enough"))
    urls = [f"file://{box.path('archive')}-{n}" for n in range(8)]
    running = {url: completes_at_first_attempt(archiver(box, a, url)) for url in urls}
    Path(box.path("enough")).touch()
    a.get(rotating)
    expected = contents(a)
    for url, each in running.items():
        each.stop()
        assert restore_all(box, url) == expected


def test_a_later_snapshot_has_the_new_names(box, url, a):
    archive_once(a, url)
    rename(a, "acme", "apex")
    next_snapshot(a, url)
    assert "the database apex/main.db in its snapshot" in dust("verify", url)
    assert restore_one(box, url, "apex/main.db") == [3]


def test_a_lost_cluster_comes_back_with_the_new_names(box, url, a):
    archive_once(a, url)
    rename(a, "acme", "apex", "x.db", "y.db")
    archive_once(a, url)
    a.kill9()
    os.mkdir(box.path("new"))
    Daemon(box, "serve", box.path("new/first.db"), "--bind", address(), "--archive", url,
           "--restore-if-empty").says("members: ").stop()
    assert not os.path.exists(box.path("new/x.db")) and not os.path.exists(box.path("new/acme"))
    assert [values_in(box.path("new/" + name)) for name in ("y.db", "apex/queue.db")] == [[2], [4]]
