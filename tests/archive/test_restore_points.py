"""A restore gives exactly the content at the point that is asked for."""
import datetime
import os
import random
import re
import resource
import signal
import sqlite3
import threading

import pytest

from backups import (Daemon, archive_once, archiver, attempt, content_of, dust, history, insert, not_restored, now,
                     refused, restored, table_member, values, wait_archived)
from cluster import SLOW, address, plain, scaled, wait_until


def random_transaction(rng, n):
    mark = f"/* Step {n}. */"
    return rng.choice([
        f"INSERT INTO t {mark} VALUES({n}, randomblob({rng.randrange(9000)}))",
        f"INSERT INTO t {mark} VALUES({n}, 'text')",
        f"BEGIN; INSERT INTO t VALUES({n}, 1); UPDATE t {mark} SET y = {n} WHERE x % 7 = {n % 7}; COMMIT",
        f"BEGIN; INSERT INTO t VALUES({n}, 2); DELETE FROM t {mark} WHERE x % 5 = {n % 5} AND x < {n}; COMMIT",
        f"CREATE TABLE {mark} u{n} AS SELECT x FROM t",
        f"INSERT INTO t {mark} VALUES({n}, randomblob({1200000 if n % 10 == 0 else 3}))",
        f"VACUUM {mark} main",
    ])


def test_fifty_random_points_by_index_time_and_statement(box, url):
    rng = random.Random(28)
    members = box.cluster(3)
    members[0].sql("CREATE TABLE t(x, y)")
    box.settle(*members)
    running = archiver(box, members[1], url, "--archive-interval", "20ms", "--snapshot-every", "1s")
    wait_archived(members[1], url)
    points = []
    for n in range(120):
        writer = rng.choice(members)
        writer.script(random_transaction(rng, n))
        points.append({"index": writer.index(), "time": now(), "content": content_of(writer), "member": writer.id()})
    box.settle(*members)
    running.stop()

    listed = history(url)
    assert [row["member"] for row in listed] == [p["member"] for p in points]

    # After a VACUUM, the members add empty entries, which dust_index() counts too.
    for row, before, point in zip(listed, [{"index": 0}, *points], points):
        assert before["index"] < row["index"] <= point["index"]
    for n in rng.sample(range(len(points) - 1), scaled(50)):
        expected = points[n]["content"]
        assert restored(box, url, "--index", points[n]["index"]) == expected
        assert restored(box, url, "--at", rng.choice([points[n]["time"], listed[n]["time"]])) == expected
        assert restored(box, url, "--before", f"sTEP {n + 1}.") == expected
    assert restored(box, url) == points[-1]["content"]
    assert "ok: " in dust("verify", url)


@pytest.fixture
def small(box, url):
    """A member whose archive has the values 1, 2 and 3, and then a DELETE and the value 4."""
    a = table_member(box)
    archive_once(a, url)
    insert(a, 1, 2, 3)
    a.sql("DELETE\nFROM t /* Ärger */")
    insert(a, 4)
    archive_once(a, url)
    return a


@pytest.mark.short
def test_before_names_the_transaction_that_it_undoes(box, url, small):
    said = dust("restore", url, box.path("new.db"), "--before", "delete from T /* äRGER")
    last_kept, mistake = history(url)[2:4]
    assert f"index {last_kept['index']}, at {last_kept['time']}" in said
    assert f"{mistake['index']}  {mistake['time']}  member 1  DELETE FROM t" in said
    assert plain(box.path("new.db"), "SELECT x FROM t") == [(1,), (2,), (3,)]
    plain(box.path("new.db"), "INSERT INTO t VALUES(5)")
    assert values(box, url, "--before", "insert") == []  # the newest one
    assert "no transaction in the archive contains" in not_restored(box, url, "--before", "DROP")


@pytest.mark.short
def test_before_finds_a_statement_that_sqlite_had_to_prepare_again(box, url, small):
    small.open(small.path, conn="other")
    small.sql("CREATE TABLE migration(x)", conn="other")
    small.sql("UPDATE t SET x = 0")
    archive_once(small, url)
    assert values(box, url, "--before", "UPDATE t") == [4]


def test_before_warns_of_sql_that_was_cut(box, url, small):
    small.sql(f"INSERT INTO t VALUES('{'x' * 9000}') -- DELETE")
    archive_once(small, url)
    done = attempt("restore", url, box.path("new.db"), "--before", "DELETE")
    assert done.returncode == 0 and "1 later transaction was not recorded in full" in done.stderr


def test_times_in_every_notation(box, url, small):
    third = datetime.datetime.fromisoformat(history(url)[2]["time"])
    east = third.astimezone(datetime.timezone(datetime.timedelta(hours=5, minutes=30)))
    for text in (east.isoformat(), east.isoformat(" "), third.strftime("%Y-%m-%dt%H:%M:%S.%f999z")):
        assert values(box, url, "--at", text) == [1, 2, 3]
    assert values(box, url, "--at", (third - datetime.timedelta(microseconds=1)).isoformat()) == [1, 2]
    for text in ("now", "0s ago", "2999-01-01T00:00:00Z"):
        assert values(box, url, "--at", text) == [4]
    assert "the end of the archive" in dust("restore", url, box.path("new.db"), "--at", "now")
    for text in ("10m ago", "1h 30 minutes ago", "1999-01-01T00:00:00Z"):
        assert "before the oldest one that the archive keeps" in not_restored(box, url, "--at", text)
    for text in ("2026-01-01 10:00:00", "2026-02-30T10:00:00Z", "10m", "1M ago", "yesterday"):
        assert "is not a time" in not_restored(box, url, "--at", text, status=2)


def test_points_outside_the_archive_are_refused(box, url, small):
    first, last = history(url)[0]["index"], history(url)[-1]["index"]
    assert values(box, url, "--index", first - 1) == []
    assert f"which is index {first - 1} " in not_restored(box, url, "--index", 0)
    assert f"ends at index {last}" in not_restored(box, url, "--index", last + 1)
    assert "only one of them" in not_restored(box, url, "--index", 1, "--before", "x", status=2)
    assert "is not a number" in not_restored(box, url, "--index", "-1", status=2)
    assert "does not exist" in not_restored(box, url + "-not")
    assert "there is no archive" in not_restored(box, "file://" + box.dir)


def test_history_filters(box, url, small):
    rows = history(url)
    assert [row["statements"] for row in history(url, "--grep", "values(")] == [
        f"INSERT INTO t VALUES({x})" for x in (1, 2, 3, 4)]
    assert history(url, "--since", rows[3]["time"]) == rows[3:]
    assert history(url, "--since", "1h ago") == rows and history(url, "--since", "now") == []
    assert [row["time"] for row in rows] == [time for time, in small.sql(
        "SELECT time FROM dust_log WHERE idx >= ? AND kind = 'transaction'", rows[0]["index"])]
    small.sql("INSERT INTO t VALUES('\x1b[2J')")
    archive_once(small, url)
    lines = dust("history", url).splitlines()
    assert len(lines) == 7 and lines[4].endswith("DELETE FROM t /* Ärger */") and "\\x1b[2J" in lines[6]


def test_bind_makes_a_new_cluster_that_goes_on_in_the_archive(box, url, small):
    said = not_restored(box, url, "--bind", "0.0.0.0:4001")
    assert "--keyfile" in said and "Restoring" not in said
    b = box.member("b")
    assert "first member of a new cluster" in dust("restore", url, b.path, "--before", "DELETE", "--bind", b.address)
    c = box.member("c").join(b.again())
    assert c.sql("SELECT x FROM t") == [(1,), (2,), (3,)]
    archive_once(c, url)
    insert(c, 9)
    archive_once(c, url)
    assert values(box, url) == [1, 2, 3, 9] and history(url)[-1]["generation"] == 2


@pytest.mark.parametrize("form, hours", [
    ("%Y-%m-%dT%H:%MZ", 0), ("%Y-%m-%d %H:%M:%S.25+02", 2), ("%Y-%m-%dT%H:%M:%S,000000000-0530", -5.5),
    ("%Y-%m-%d %H:%M +01:00", 1), ("%Y%m%dT%H%M%SZ", 0), ("%Y-%m-%d %H:%M:%S.5 +0100 CET", 1),
    ("%a %b %e %H:%M:%S UTC %Y", 0), ("%a %b %e %H:%M:%S %Y -0800", -8), ("%a, %d %b %Y %H:%M:%S GMT", 0),
    ("%a %Y-%m-%d %H:%M:%S UTC", 0), ("%d/%b/%Y:%H:%M:%S +0900", 9), ("@%s", None)])
def test_spellings_of_a_time(box, url, small, form, hours):
    """The warning about the future shows how the time was read."""
    moment = datetime.datetime(2099, 3, 4, 5, 6, tzinfo=datetime.timezone.utc)
    local = moment.astimezone(None if hours is None else datetime.timezone(datetime.timedelta(hours=hours)))
    done = attempt("restore", url, box.path("new.db"), "--at", local.strftime(form))
    assert done.returncode == 0 and re.search(r"warning: --at: 2099-03-04T05:06:00\.\d+Z is in the future", done.stderr)


@pytest.mark.parametrize("text", ["2026-01-31 14:05", "2026-01-31", "2026-01-31 14:05 CST", "2026-02-30T14:05Z",
                                  "Sat Jan 31 14:05:00 IST 2026", "26-01-31 14:05Z", "2026-01-31 24:05Z", "1769868300"])
def test_a_time_that_could_mean_two_things_is_refused(box, url, text):
    assert "with its zone" in not_restored(box, url, "--at", text, status=2)


@pytest.mark.parametrize("name", ["new.db", "new.db-journal", "new.db-wal"])
def test_nothing_is_overwritten(box, url, small, name):
    with open(box.path(name), "w") as file:
        file.write("mine")
    assert name in refused("restore", url, box.path("new.db"))
    assert [entry for entry in os.listdir(box.dir) if entry.startswith("new")] == [name]
    with open(box.path(name)) as file:
        assert file.read() == "mine"


def test_a_full_disk_leaves_nothing(box, url, small):
    os.mkdir(box.path("out"))
    done = attempt("restore", url, box.path("out/new.db"),
                   preexec_fn=lambda: resource.setrlimit(resource.RLIMIT_FSIZE, (5000, 5000)))
    assert done.returncode == 1 and "cannot write" in done.stderr and os.listdir(box.path("out")) == []


@pytest.mark.parametrize("how", [signal.SIGTERM, signal.SIGKILL])
def test_an_interrupted_restore_leaves_nothing(box, fake_s3, how):
    archive_once(table_member(box), "s3://b/p")
    asked, go_on = threading.Event(), threading.Event()
    fake_s3.fault = lambda method, key: "/pages/" in key and (asked.set() or go_on.wait(60 * SLOW))
    os.mkdir(box.path("out"))
    restore = Daemon(box, "restore", "s3://b/p", box.path("out/new.db"))
    wait_until("the pages are asked for", asked.is_set)
    restore.p.send_signal(how)
    assert restore.p.wait(30 * SLOW) == -how and os.listdir(box.path("out")) == []
    go_on.set()


@pytest.mark.parametrize("page_size", [512, 4096, 65536])
def test_a_new_database_that_chooses_its_page_size(box, url, page_size):
    a = box.member("a").create()
    archive_once(a, url)
    assert restored(box, url, query="SELECT count(*) FROM sqlite_master") == [(0,)]
    a.script(f"PRAGMA page_size = {page_size}; PRAGMA auto_vacuum = FULL; CREATE TABLE t(x)")
    a.script("INSERT INTO t VALUES(randomblob(300000)); DELETE FROM t; INSERT INTO t VALUES(zeroblob(100000))")
    archive_once(a, url)
    dust("restore", url, box.path("new.db"))
    assert os.path.getsize(box.path("new.db")) == a.one("PRAGMA page_count") * page_size
    assert restored(box, url) == content_of(a)


def test_an_existing_database_and_a_transaction_larger_than_an_object(box, url):
    with sqlite3.connect(box.path("a.db")) as db:
        db.executescript("PRAGMA journal_mode = WAL; CREATE TABLE t(x); INSERT INTO t VALUES(randomblob(20000000))")
    db.close()
    a = box.member("a").create()
    running = archiver(box, a, url)
    wait_archived(a, url)
    before = a.index()
    a.sql("UPDATE t SET x = randomblob(40000000)")
    wait_archived(a, url)
    running.stop()
    query = "SELECT length(x), hex(substr(x, -20)) FROM t"
    assert restored(box, url, query=query) == a.sql(query)
    for flags in (["--index", before + 30], ["--before", "update"]):
        assert restored(box, url, *flags, query="SELECT length(x) FROM t") == [(20000000,)]


def test_a_file_is_restored_as_before(box, small):
    small.sql("SELECT dust_backup(?)", box.path("copy.db"))
    assert "--bind" in refused("restore", box.path("copy.db"), box.path("new.db"), status=2)
    assert "from an archive" in refused("restore", box.path("copy.db"), box.path("new.db"), "--at", "now", status=2)
    assert "write file://" in refused("restore", box.path("archive"), box.path("new.db"))
    dust("restore", box.path("copy.db"), box.path("new.db"), "--bind", address())
