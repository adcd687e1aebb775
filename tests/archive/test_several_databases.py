"""The archive of a member with several databases: one log for all of them, and snapshots of those that have changed."""
import itertools
import json
import os
import shutil
from pathlib import Path

import pytest

from backups import (Daemon, attempt, dust, folder_of, history, not_restored, now, objects, refused, report,
                     wait_for_state)
from cluster import address, plain, wait_until
from directories import Directory, agree, directories

_numbers = itertools.count()


def fill(site, name, *values):
    os.makedirs(os.path.dirname(site.file(name)), exist_ok=True)
    site.once(name, "CREATE TABLE IF NOT EXISTS t(x)")
    for value in values:
        site.once(name, f"INSERT INTO t VALUES({value})")


def index(site):
    return site.one("SELECT dust_index()")


def archiver(box, site, url, *flags, **how):
    return Daemon(box, "archive", site.file("first.db"), "--to", url, *flags, **how)


def archive_once(site, url, *flags):
    done = attempt("archive", site.file("first.db"), "--to", url, "--once", *flags)
    assert done.returncode == 0, done.stderr
    return done.stderr


def await_archived(site, url):
    last = site.one("SELECT coalesce(max(idx), 0) FROM dust_log WHERE id IS NOT NULL")
    wait_until(f"index {last} is archived", lambda: (found := report(site, url))["state"] in ("uploading", "standby")
               and found["archived_index"] >= last, 60)


def values_in(path):
    assert plain(str(path), "PRAGMA integrity_check") == [("ok",)]
    if not plain(str(path), "SELECT 1 FROM sqlite_master WHERE name = 't'"):
        return []
    return [x for x, in plain(str(path), "SELECT iif(typeof(x) = 'blob', length(x), x) FROM t ORDER BY rowid")]


def restore_all(box, url, *flags):
    """The values in each database."""
    folder = Path(box.path(f"restored-{next(_numbers)}"))
    dust("restore", url, folder, *flags)
    found = {str(path.relative_to(folder)): values_in(path) for path in folder.rglob("*") if path.is_file()}
    shutil.rmtree(folder)
    return found


def restore_one(box, url, name, *flags):
    path = box.path(f"restored-{next(_numbers)}.db")
    dust("restore", url, path, "--database", name, *flags)
    return values_in(path)


@pytest.fixture
def a(box):
    site = Directory(box, "a", pattern="*.db:*/*.db", env={"DUST_SCRUB_INTERVAL": "24h"}).use("first.db")
    fill(site, "first.db", 1)
    return site


@pytest.mark.parametrize("begins_with_one", [True, False])
def test_all_databases_or_one_are_restored(box, url, a, begins_with_one):
    key = box.make_key("archive.key")
    if begins_with_one:
        archive_once(a, url, "--archive-key", key)
    fill(a, "x.db", 2)
    fill(a, "tenants/y.db", 3, "randomblob(9000000)")
    a.once("empty.db", "SELECT * FROM sqlite_master")
    archive_once(a, url, "--archive-key", key)
    fill(a, "x.db", 4)
    fill(a, "first.db", 5)
    archive_once(a, url, "--archive-key", key)

    expected = {"first.db": [1, 5], "x.db": [2, 4], "tenants/y.db": [3, 9000000], "empty.db": []}
    assert restore_all(box, url, "--archive-key", key) == expected
    for name, values in expected.items():
        assert restore_one(box, url, name, "--archive-key", key) == values
    assert "no database named z.db" in not_restored(box, url, "--archive-key", key, "--database", "z.db")
    assert "ok: " in dust("verify", url, "--archive-key", key)
    assert not any(b"tenants" in (folder_of(url) / name).read_bytes() or "tenants" in name for name in objects(url))


WRITERS = """
import threading
stop, threads, errors = threading.Event(), [], []
def write(paths, size):
    try:
        connections, n = [connect(path, timeout=60) for path in paths], 0
        while not stop.is_set():
            n += 1
            for c in connections:
                c.execute("INSERT INTO t VALUES(?)", (n,)) if not size else c.execute(
                    "REPLACE INTO t(rowid, x) VALUES(1, randomblob(?))", (size + n,))
                c.commit()
            stop.wait(0.2 if size else 0.002)
    except Exception as error:
        errors.append(repr(error))
for paths, size in arg:
    threads.append(threading.Thread(target=write, args=(paths, size)))
    threads[-1].start()
import builtins
builtins.writers = stop, threads, errors
"""
STOP_WRITERS = """
import builtins
stop, threads, result = builtins.writers
stop.set()
for thread in threads:
    thread.join()
"""


def test_all_are_restored_to_one_moment_under_concurrent_writers(box, url):
    """Each writer goes round its databases in order, so at any moment their counts differ by at most one. Two more
    write transactions of several chunks, which are interleaved with everything else."""
    a, b, c = members = directories(box)
    rounds = [["first.db", "p.db", "q.db"], ["r.db", "s.db", "t.db"]]
    for name in rounds[0] + rounds[1] + ["large1.db", "large2.db"]:
        fill(a, name)
    agree(a, b, c)
    for site, names, large in (a, rounds[0], "large1.db"), (b, rounds[1], "large2.db"):
        site.py(WRITERS, [[[site.file(name) for name in names], 0], [[site.file(large)], 1200000]])
    running = [archiver(box, m, url, "--snapshot-every", "1s", "--archive-interval", "100ms") for m in members]
    await_archived(c, url)
    moments = []

    def has_snapshots(n):
        moments.append((index(c), now()))
        return len(objects(url, "/snapshots/")) >= n
    wait_until("several snapshots", lambda: has_snapshots(3), 120, 0.5)
    uploader = next((i for i, m in enumerate(members) if report(m, url)["state"] == "uploading"), 0)
    running.pop(uploader).kill9()
    more = len(objects(url, "/snapshots/")) + 2
    wait_until("snapshots of another member", lambda: has_snapshots(more), 120, 0.5)
    assert a.py(STOP_WRITERS) == [] and b.py(STOP_WRITERS) == []
    agree(a, b, c)
    for daemon in running:
        daemon.stop()

    last = -1
    for at_index, at_time in moments[1::max(1, len(moments) // 5)]:
        for flags in ["--index", at_index], ["--at", at_time]:
            found = restore_all(box, url, *flags)
            for names in rounds:
                counts = [len(found[name]) for name in names]
                assert counts == sorted(counts, reverse=True) and counts[0] - counts[-1] <= 1, (flags, counts)
                assert all(found[name] == list(range(1, len(found[name]) + 1)) for name in names)
        assert len(found["p.db"]) >= last
        last = len(found["p.db"])
    end = restore_all(box, url)
    assert last > 0 and len(end) == 8
    for name in end:
        assert end[name] == [x for x, in a.once(name, "SELECT iif(typeof(x) = 'blob', length(x), x) FROM t")]
    assert "gap" not in dust("verify", url)


def test_a_dropped_database_stays_restorable_when_its_name_is_used_again(box, url, a):
    fill(a, "x.db", 1)
    archive_once(a, url)
    fill(a, "x.db", 2)  # no archiver runs before it is dropped
    before = now()
    a.sql("SELECT dust_drop('x.db')")
    archive_once(a, url)
    dropped = history(url)[-1]
    assert (dropped["kind"], dropped["database"]) == ("drop", "x.db")
    assert restore_all(box, url) == {"first.db": [1]}
    assert f"use --index {dropped['index'] - 1}" in not_restored(box, url, "--database", "x.db")
    assert restore_all(box, url, "--at", before) == {"first.db": [1], "x.db": [1, 2]}

    fill(a, "x.db", 3)
    archive_once(a, url)
    assert restore_all(box, url) == {"first.db": [1], "x.db": [3]}
    for flags in ["--at", before], ["--index", dropped["index"] - 1], ["--before", "drop database"]:
        assert restore_one(box, url, "x.db", *flags) == [1, 2]


def test_history_and_before_tell_the_databases_apart(box, url, a):
    archive_once(a, url)
    for name in "x.db", "y.db":
        fill(a, name, 1, "randomblob(2000000)")
    for name in "x.db", "y.db":
        a.once(name, "DELETE FROM t")
    archive_once(a, url)
    rows = history(url, "--grep", "delete")
    assert [row["database"] for row in rows] == ["x.db", "y.db"]
    assert history(url, "--grep", "delete", "--database", "x.db") == rows[:1]
    assert "x.db: DELETE FROM t" in dust("history", url)
    assert restore_one(box, url, "x.db", "--before", "delete") == [1, 2000000]
    assert restore_all(box, url, "--before", "delete") == {"first.db": [1], "x.db": [], "y.db": [1, 2000000]}
    large, = history(url, "--grep", "randomblob", "--database", "y.db")
    assert restore_one(box, url, "y.db", "--index", large["index"]) == [1, 2000000]
    assert restore_one(box, url, "y.db", "--index", large["index"] - 1) == [1]


def test_an_idle_database_is_neither_opened_nor_uploaded_again_and_outlives_its_snapshot(box, url, a):
    for i in range(20):
        fill(a, f"idle{i}.db", i)
    fill(a, "dropped.db", 7)
    flags = ["--keep", "2s", "--snapshot-every", "1s", "--archive-interval", "100ms"]
    archive_once(a, url, *flags)
    first_snapshot, first_pieces = objects(url, "/snapshots/"), objects(url, "/pages/")
    assert len(first_pieces) == 22
    a.sql("SELECT dust_drop('dropped.db')")
    wait_until("they sleep", lambda: list(a.states().values()).count("asleep") == 20)

    running, written = archiver(box, a, url, *flags), [1]

    def has_expired():
        written.append(len(written))
        a.sql("INSERT INTO t VALUES(?)", written[-1])
        assert list(a.states().values()).count("asleep") == 20
        return running.log().count("deleting the snapshots") >= 3
    wait_until("the first snapshots expire", has_expired, 120, 0.1)
    running.stop()
    assert not set(first_snapshot) & set(objects(url))
    assert len(set(first_pieces) & set(objects(url))) == 20
    assert len(objects(url, "/pages/")) <= 21 + len(objects(url, "/snapshots/"))
    assert restore_all(box, url) == {"first.db": written, **{f"idle{i}.db": [i] for i in range(20)}}
    assert "has the database idle7.db" in dust("verify", url)


@pytest.mark.parametrize("names", [["first.db"], ["first.db", "x.db"]], ids=["one", "several"])
def test_a_snapshot_does_not_wait_for_the_next_upload_of_the_log(box, url, a, names):
    def has_snapshot_beside_writes():
        for name in names:
            fill(a, name, 2)
        return len(objects(url, "/snapshots/")) > 1

    archive_once(a, url)
    for name in names:
        fill(a, name, 1)
    archive_once(a, url)
    archiver(box, a, url, "--archive-interval", "1h", "--snapshot-every", "3s")
    wait_until("another snapshot", has_snapshot_beside_writes, every=0.05)
    assert "ok: " in dust("verify", url)


def next_snapshot(a, url):
    count = len(objects(url, "/snapshots/"))
    wait_until("a snapshot", lambda: archive_once(a, url, "--snapshot-every", "1s") is not None
               and len(objects(url, "/snapshots/")) > count, every=0.3)


def test_a_damaged_piece_spoils_only_its_database_and_a_missing_one_is_uploaded_again(box, url, a):
    fill(a, "x.db", 2)
    fill(a, "y.db", 3)
    archive_once(a, url)
    piece = folder_of(url) / objects(url, "/pages/")[1]
    piece.write_bytes(piece.read_bytes()[:-1])
    assert "it holds pages of x.db" in not_restored(box, url) and piece.name in refused("verify", url)
    assert restore_one(box, url, "y.db") == [3]

    piece.unlink()
    fill(a, "y.db", 4)
    next_snapshot(a, url)
    assert restore_all(box, url) == {"first.db": [1], "x.db": [2], "y.db": [3, 4]}


@pytest.mark.parametrize("how", ["missing", "truncated"])
def test_a_reused_piece_that_is_damaged_is_uploaded_again_and_the_others_are_not(box, url, a, how):
    fill(a, "x.db", 2)
    fill(a, "y.db", 3)
    archive_once(a, url)
    fill(a, "y.db", 4)
    next_snapshot(a, url)
    pieces = objects(url, "/pages/")
    piece = folder_of(url) / pieces[1]
    piece.unlink() if how == "missing" else piece.write_bytes(piece.read_bytes()[:-1])
    assert "a restore would fail: " + pieces[1] in archive_once(a, url)
    assert len(set(objects(url, "/pages/")) - set(pieces)) == 1
    assert restore_all(box, url) == {"first.db": [1], "x.db": [2], "y.db": [3, 4]}


def test_an_older_snapshot_stands_in_for_a_damaged_one(box, url, a):
    fill(a, "x.db", 2)
    archive_once(a, url)
    fill(a, "x.db", 3)
    next_snapshot(a, url)
    os.remove(folder_of(url) / objects(url, "/pages/")[-1])
    assert restore_all(box, url) == {"first.db": [1], "x.db": [2, 3]}


def test_databases_may_change_and_be_dropped_while_a_snapshot_is_taken(box, fake_s3, a):
    url = "s3://b/p"
    for name in "x.db", "y.db", "z.db":
        fill(a, name, 1)
    begun = index(a)
    first_piece = fake_s3.hold("/pages/", "PUT")
    running = archiver(box, a, url)
    first_piece.wait()
    fill(a, "first.db", 2)
    fill(a, "x.db", 2)
    a.sql("SELECT dust_drop('y.db'), dust_drop('z.db')")
    fill(a, "y.db", 3)
    first_piece.release()
    running.says("is complete")
    fill(a, "x.db", 4)
    running.stop()
    assert "error" not in running.log()
    assert restore_all(box, url) == {"first.db": [1, 2], "x.db": [1, 2, 4], "y.db": [3]}
    assert "was still being taken" in not_restored(box, url, "--index", begun + 1)
    assert "ok: " in dust("verify", url)


def test_transactions_that_are_cut_short_by_a_crash_are_left_out(box, url):
    members = directories(box)
    fill(members[0], "x.db", 0)
    archive_once(members[0], url)
    for victim in members:
        other = members[members.index(victim) - 1]
        agree(*members)
        before = index(other)
        victim.use("x.db", conn="large")
        victim.start("sql", sql="INSERT INTO t VALUES(randomblob(6000000))", params=[], conn="large")
        wait_until("its first chunks", lambda: other.one("SELECT max(idx) FROM dust_log") > before + 1, every=0.001)
        victim.kill9()
        victim.restart()
        fill(other, "x.db", 1)
        archive_once(other, url)
        expected = [x for x, in other.once("x.db", "SELECT iif(typeof(x) = 'blob', length(x), x) FROM t")]
        assert restore_one(box, url, "x.db") == expected
    assert len(history(url, "--grep", "randomblob")) == expected.count(6000000)


def test_a_log_that_is_larger_than_the_spool_is_restored(box, url, a):
    fill(a, "x.db", 0)
    fill(a, "y.db", 0)
    running = archiver(box, a, url).says("is complete")
    for n in range(1, 19):
        for name in "x.db", "y.db":
            a.once(name, "UPDATE t SET x = CAST(printf('%.*c', ?, char(?)) AS BLOB)", 8000000 + n, 64 + n)
        await_archived(a, url)
    running.stop()
    assert len(objects(url, "/snapshots/")) == 1
    dust("restore", url, box.path("new"))
    for name in "x.db", "y.db":
        assert plain(box.path("new/" + name), "SELECT x FROM t") == [(bytes([64 + 18]) * 8000018,)]


def test_a_survivor_without_a_majority_uploads_what_it_has(box, url):
    a, b, c = directories(box)
    fill(a, "x.db", 1)
    archive_once(a, url)
    fill(a, "x.db", 2)
    fill(a, "y.db", 3)
    agree(a, b, c)
    for site in b, c, a:
        site.kill9()
    archive_once(a, url)
    assert restore_all(box, url) == {"first.db": [], "x.db": [1, 2], "y.db": [3]}


def test_the_archive_goes_on_after_a_gap(box, url, a):
    fill(a, "x.db", 2)
    archive_once(a, url)
    before = index(a)
    fill(a, "y.db", 3)
    a.compact()
    assert "has a gap" in archive_once(a, url)
    assert restore_all(box, url) == {"first.db": [1], "x.db": [2], "y.db": [3]}
    assert restore_all(box, url, "--index", before) == {"first.db": [1], "x.db": [2]}
    assert "in a gap" in not_restored(box, url, "--index", before + 1)


def test_a_database_that_was_added_in_a_gap_is_not_missed(box, url, a):
    """The first database has not changed, so its own log has no gap."""
    archive_once(a, url)
    first = index(a)

    def is_compacted():
        fill(a, "x.db")
        a.once("x.db", "REPLACE INTO t(rowid, x) VALUES(1, randomblob(4000000))")
        return a.one("SELECT min(idx) FROM dust_log") > first + 2
    wait_until("a compacted log", is_compacted, 120)
    assert "has a gap" in archive_once(a, url)
    assert restore_all(box, url) == {"first.db": [1], "x.db": [4000000]}


def test_restarts_and_new_members_leave_no_gap(box, url, a):
    fill(a, "x.db", 2)
    running = archiver(box, a, url)
    await_archived(a, url)
    b = Directory(box, "b", join=a, pattern="*.db:*/*.db").use("first.db")
    standby = archiver(box, b, url)
    wait_for_state(b, url, "standby", "uploading")
    running.stop()
    fill(b, "x.db", 3)
    standby.stop()
    b.end()
    b.restart()
    fill(b, "x.db", 4)
    archive_once(b, url)
    assert restore_all(box, url) == {"first.db": [1], "x.db": [2, 3, 4]}
    assert "gap" not in dust("verify", url) and len(objects(url, "/snapshots/")) == 1


def test_a_member_that_was_put_back_from_a_copy_is_refused(box, url, a):
    fill(a, "x.db", 2)
    a.end()
    shutil.copytree(a.dir, box.path("copy"), ignore=lambda folder, names: [
        name for name in names if Path(folder, name).is_socket()])
    fill(a.restart(), "x.db", 3, 4)
    archive_once(a, url)
    fill(a, "x.db", 5)
    archive_once(a, url)
    a.end()
    shutil.rmtree(a.dir)
    os.rename(box.path("copy"), a.dir)
    fill(a.restart(), "x.db", *range(10, 20))
    assert "another history" in refused("archive", a.file("first.db"), "--to", url, "--once")
    assert restore_one(box, url, "x.db") == [2, 3, 4, 5]


def test_a_restore_overwrites_nothing_and_follows_no_link(box, url, a):
    fill(a, "x.db", 2)
    fill(a, "sub/y.db", 3)
    archive_once(a, url)
    folder, elsewhere = Path(box.path("into")), Path(box.path("elsewhere"))
    folder.mkdir()
    elsewhere.mkdir()
    (folder / "x.db").write_text("mine")
    assert "x.db already exists" in refused("restore", url, folder)
    assert os.listdir(folder) == ["x.db"] and (folder / "x.db").read_text() == "mine"
    assert "already exists" in refused("restore", url, folder / "x.db", "--database", "x.db")
    (folder / "x.db").unlink()
    (folder / "sub").symlink_to(elsewhere)
    assert "is a link" in refused("restore", url, folder)
    assert os.listdir(folder) == ["sub"] and os.listdir(elsewhere) == []
    (folder / "sub").unlink()
    assert "directory with the 3 databases" in dust("restore", url, folder)
    assert sorted(os.listdir(folder)) == ["first.db", "sub", "x.db"] and values_in(folder / "sub/y.db") == [3]


# ---- new clusters ----

def served(path, sql):
    return [row["x"] for row in json.loads(dust("sql", sql, path, "--json"))]


def names_at(first):
    return sorted(served(first, "SELECT name AS x FROM dust_databases"))


ALL = ["empty.db", "first.db", "sub/y.db", "x.db"]


@pytest.fixture
def lost(box, url, a):
    fill(a, "x.db", 2)
    fill(a, "sub/y.db", 3)
    a.once("empty.db", "SELECT * FROM sqlite_master")
    archive_once(a, url)
    a.kill9()
    os.mkdir(box.path("new"))
    return Path(box.path("new"))


def test_restore_with_bind_makes_a_member_with_all_databases(box, url, lost):
    dust("restore", url, lost, "--bind", address())
    serving = Daemon(box, "serve", lost / "first.db", "--archive", url).says("is complete")
    assert names_at(lost / "first.db") == ALL
    dust("sql", "INSERT INTO t VALUES(4)", lost / "x.db")
    serving.stop()
    assert restore_all(box, url) == {"first.db": [1], "x.db": [2, 4], "sub/y.db": [3], "empty.db": []}


@pytest.mark.parametrize("first", ["first.db", "x.db", "sub/y.db", ".member"])
def test_restore_if_empty_brings_back_all_databases_whichever_is_opened_first(box, url, lost, first):
    (lost / first).parent.mkdir(exist_ok=True)
    serving = Daemon(box, "serve", lost / first, "--bind", address(), "--archive", url, "--restore-if-empty")
    serving.says("is complete")
    assert names_at(lost / first) == ALL
    assert served(lost / "x.db", "SELECT x FROM t") == [2]
    serving.stop()
    found = restore_all(box, url, "--generation", 2)
    found.pop(".member", None)
    assert found == {"first.db": [1], "x.db": [2], "sub/y.db": [3], "empty.db": []}
    assert not list(lost.rglob("*-restoring*"))


def test_no_member_of_a_restored_cluster_starts_without_all_databases(box, url, lost):
    binds = [address() for _ in range(3)]
    firsts = [lost / name / "first.db" for name in "abc"]
    for first in firsts:
        first.parent.mkdir()
    servers = [Daemon(box, "serve", first, "--bind", bind, "--join", ",".join(binds), "--bootstrap-expect", 3,
                      "--archive", url, "--restore-if-empty") for first, bind in zip(firsts, binds)]
    wait_until("the next generation", lambda: objects(url, "0002/snapshots/"), 120)
    assert restore_all(box, url, "--generation", 2) == {"first.db": [1], "x.db": [2], "sub/y.db": [3], "empty.db": []}
    for server, first in zip(servers, firsts):
        server.says("leader: member")
        assert names_at(first) == ALL and served(first.parent / "sub/y.db", "SELECT x FROM t") == [3]
    assert sum(server.log().count("Restoring to") for server in servers) == 1


def test_a_start_that_is_killed_while_it_adds_the_databases_is_completed_by_the_next(box, url, a):
    names = [f"d{i}.db" for i in range(60)]
    for i, name in enumerate(names):
        fill(a, name, i)
    archive_once(a, url)
    a.kill9()
    shutil.rmtree(a.dir)
    os.mkdir(a.dir)
    serving = Daemon(box, "serve", a.file("first.db"), "--bind", a.address, "--archive", url, "--restore-if-empty")
    wait_until("some are added", lambda: os.path.exists(a.file("d3.db-dust")), every=0.001)
    serving.kill9()
    assert os.path.isdir(a.file("first.db-databases-restoring")) and not objects(url, "0002/")

    program = box.worker()  # it opens the member before the command does
    program.open(a.file("first.db"))
    new = f"file:{a.file('new.db')}?member={a.file('first.db')}"
    assert "restored databases" in str(program.open_error(new, uri=True))
    b = box.member("b")
    assert "restored databases" in str(b.open_error(f"file:{b.path}?bind={address()}&join={a.address}&join_timeout=2s",
                                                    uri=True))
    Daemon(box, "serve", a.file("first.db"), "--archive", url).says("is complete").stop()
    assert restore_all(box, url, "--generation", 2) == {"first.db": [1], **{name: [i] for i, name in enumerate(names)}}


def test_restore_if_empty_leaves_a_file_that_is_in_the_way(box, url, lost):
    plain(str(lost / "x.db"), "CREATE TABLE mine(x)")
    line = ["serve", lost / "first.db", "--bind", address(), "--archive", url, "--restore-if-empty"]
    assert "x.db already exists" in refused(*line)
    assert plain(str(lost / "x.db"), "SELECT name FROM sqlite_master") == [("mine",)]
    assert not (lost / "first.db").exists()
    (lost / "x.db").unlink()
    Daemon(box, *line).says("is complete")
    assert names_at(lost / "first.db") == ALL


SHELL_SCRIPT = """for name in "$@"; do
    sqlite3 "$name" "CREATE TABLE IF NOT EXISTS t(x); INSERT INTO t SELECT count(*) FROM t" || exit
done"""


@pytest.mark.parametrize("patterns", ["*.db", "a.db:b.db:c.db"])
def test_dust_run_uploads_the_last_transactions_of_all_and_restores_them_before_its_program(box, url, patterns):
    folder, bind = Path(box.path("app")), address()
    for run in range(3):
        folder.mkdir()
        dust("run", "--db", ":".join(str(folder / p) for p in patterns.split(":")), "--bind", bind, "--archive", url,
             "--restore-if-empty", "--archive-interval", "1h", "--", "sh", "-c", SHELL_SCRIPT, "sh",
             *(folder / name for name in ["c.db", "a.db", "b.db"]))
        wait_until("the member has stopped", lambda: not list(folder.glob("*-dust/socket")))
        found = restore_all(box, url)
        found.pop(".member", None)
        assert found == {name: list(range(run + 1)) for name in ["a.db", "b.db", "c.db"]}
        shutil.rmtree(folder)


def test_a_served_directory_is_restored_and_goes_on_in_its_archive(box, url):
    folder = Path(box.path("data"))
    line = ["serve", folder, "--bind", address(), "--archive", url]
    for run, flags in enumerate([[], ["--restore-if-empty"], []]):
        if run == 2:
            dust("restore", url, folder)
        folder.mkdir(exist_ok=True)
        serving = Daemon(box, *line, *flags).says("is complete")
        for name in "a.db", "b.db":
            program = box.worker()
            program.open(str(folder / name))
            program.script(f"CREATE TABLE IF NOT EXISTS t(x); INSERT INTO t VALUES({run})")
            program.end()
        serving.stop()
        assert restore_all(box, url) == {".member": [], "a.db": list(range(run + 1)), "b.db": list(range(run + 1))}
        shutil.rmtree(folder)


@pytest.mark.parametrize("named", ["", "a.db"])
def test_dust_archive_covers_the_member_of_a_directory_or_of_any_database(box, url, named):
    folder = Path(box.path("data"))
    folder.mkdir()
    for name in "a.db", "b.db":
        plain(str(folder / name), "CREATE TABLE t(x)")
    Daemon(box, "serve", folder, "--bind", address()).says("imported", 2)
    running = Daemon(box, "archive", folder / named, "--to", url).says("is complete")
    for n in range(3):  # longer than the command takes to notice that its member is gone
        count = len(objects(url, "/log/"))
        dust("sql", f"INSERT INTO t VALUES({n})", folder / "b.db")
        wait_until("the upload", lambda: len(objects(url, "/log/")) > count)  # noqa: B023
    running.stop()
    assert restore_all(box, url) == {".member": [], "a.db": [], "b.db": [0, 1, 2]}
