"""What programs do with a closed database file (delete, copy, rename, overwrite), and when the file is complete."""
import os
import re
import shutil
import sqlite3
import time
from pathlib import Path

import pytest

from cluster import SLOW, address, plain, wait_until
from tool import run

ENV = {"DUST_DB": "*/app.db", "DUST_BIND": "127.0.0.1:0"}


def write(w, path, *values):
    w.open(path)
    w.sql("CREATE TABLE IF NOT EXISTS t(x)")
    for value in values:
        w.sql("INSERT INTO t VALUES(?)", value)
    w.close()


def read(w, path):
    w.open(path)
    rows = [x for x, in w.sql("SELECT x FROM t")]
    w.close()
    return rows


def is_member(w, path):
    w.open(path)
    role = w.one("SELECT dust_role()")
    w.close()
    return role == "leader"


@pytest.fixture(params=["same process", "next process", "beside an idle host"])
def next_user(request, box):
    """Gives the process that opens the file next, after `first` has closed it."""
    def choose(first, env=None):
        if request.param == "same process":
            return first
        if request.param == "next process":
            assert first.end() == 0
        return box.worker("second", env=env)
    return choose


def test_the_file_is_complete_after_the_last_close(box):
    w, path = box.worker(env=ENV), box.path("app.db")
    write(w, path, 1, 2)
    assert plain(path, "SELECT x FROM t") == [(1,), (2,)]
    client = box.worker("client")
    write(client, path, 3)
    assert plain(path, "SELECT count(*) FROM t") == [(3,)]


def test_a_close_does_not_checkpoint_while_the_member_is_used(box):
    holder, path = box.worker(env=ENV), box.path("app.db")
    holder.open(path, conn="held")
    checkpoints = "SELECT value FROM dust_metrics WHERE name = 'checkpoints'"
    before = holder.one(checkpoints, conn="held")
    for w in holder, box.worker("client"):
        for i in range(10):
            write(w, path, i)
    assert holder.one(checkpoints, conn="held") - before < 8
    holder.close("held")
    assert plain(path, "SELECT count(*) FROM t") == [(20,)]


@pytest.mark.parametrize("how", ["delete", "truncate"])
def test_delete_and_create_again(box, next_user, how):
    env = dict(ENV, DUST_BIND=address())
    w, path = box.worker(env=env), box.path("app.db")
    write(w, path, "old")
    second = next_user(w, env)
    os.unlink(path) if how == "delete" else os.truncate(path, 0)
    write(second, path, "new")
    assert read(second, path) == ["new"] and is_member(second, path)
    assert os.path.exists(path + "-dust.old/member")
    if w.alive():
        assert read(w, path) == ["new"]


def test_recreating_it_often_leaks_no_descriptors(box):
    w, path = box.worker(env=ENV), box.path("app.db")
    counts = []
    for i in range(12):
        write(w, path, i)
        assert read(w, path) == [i]
        os.unlink(path)
        counts.append(len(os.listdir("/proc/%d/fd" % w.pid)))
    assert counts[-1] <= counts[2] + 4, counts
    assert sorted(os.listdir(box.dir)) == ["app.db-dust", "app.db-dust.old"]


@pytest.mark.parametrize("backup, put", [("copy of the file", shutil.copy), ("copy of the file", os.rename),
                                         ("plain database", shutil.copy), ("WAL database", os.rename)])
def test_a_backup_is_put_in_its_place(box, next_user, backup, put):
    """No option says that it is a member: the new cluster inherits the address and the key."""
    path, saved, at = box.path("app.db"), box.path("saved.db"), address()
    run("start", path, "--bind", at, "--keyfile", box.make_key())
    w = box.worker()
    write(w, path, "saved")
    if backup == "copy of the file":
        shutil.copy(path, saved)
    else:
        db = sqlite3.connect(saved)
        db.execute("PRAGMA page_size = 1024")
        db.execute("PRAGMA journal_mode = " + ("wal" if backup == "WAL database" else "delete"))
        db.executescript("CREATE TABLE t(x); INSERT INTO t VALUES('saved')")
        db.close()
    write(w, path, "mistake")
    second = next_user(w)
    put(saved, path)
    write(second, path, "later")
    assert read(second, path) == ["saved", "later"]
    second.open(path)
    assert second.one("SELECT dust_leader()") == at
    assert second.one("SELECT dust_status('key')") not in ("none", None)


@pytest.mark.parametrize("has_directory", [True, False])
def test_workers_that_open_a_backup_at_once_all_get_it(box, has_directory):
    """With the data directory, no option says that it is a member, and yet no worker may open it as plain."""
    path, at = box.path("app.db"), address()
    run("start", path, "--bind", at)
    run("sql", "CREATE TABLE t AS SELECT 'saved' AS x", path)
    shutil.copy(path, box.path("saved"))
    for _ in range(3):
        run("sql", "DELETE FROM t", path)
        shutil.copy(box.path("saved"), path)
        if not has_directory:
            shutil.rmtree(path + "-dust")
        workers = [box.worker("w%d" % i, env=None if has_directory else dict(ENV, DUST_BIND=at)) for i in range(4)]
        for w, opening in [(w, w.start("open", path=path, busy=30)) for w in workers]:
            w.get(opening)
            w.sql("INSERT INTO t VALUES(dust_id())")
        assert workers[0].sql("SELECT x FROM t") == [("saved",)] + [(1,)] * len(workers)
        for w in reversed(workers):
            assert w.end() == 0


def test_a_backup_is_put_in_its_place_during_a_scrub(box):
    w, path = box.worker(env=dict(ENV, DUST_SCRUB_RATE="102400", DUST_SCRUB_INTERVAL="0")), box.path("app.db")
    write(w, path, "saved")
    w.open(path)
    w.sql("CREATE TABLE filler AS SELECT zeroblob(32000000)")
    w.close()

    def bytes_read():
        return int(Path("/proc/%d/io" % w.pid).read_text().split()[1])

    with open(path, "r+b") as file:
        saved = file.read(2 * 4096)  # the other pages stay the same, so `rsync --inplace` would write only these
        write(w, path, "mistake")
        before, deadline = bytes_read(), time.monotonic() + 30 * SLOW
        while bytes_read() < before + 100_000:  # a round takes some milliseconds, so this does not pause
            assert time.monotonic() < deadline, "the scrub does not begin"
        os.pwrite(file.fileno(), saved, 0)
    write(w, path, "later")
    assert read(w, path) == ["saved", "later"]


@pytest.mark.parametrize("put", [shutil.copy, os.rename])
def test_a_copy_of_a_single_member_is_a_plain_database(box, put):
    w, path, other = box.worker(env=ENV), box.path("app.db"), box.path("other.db")
    write(w, path, 1)
    put(path, other)
    write(w, other, 2)
    plain(other, "INSERT INTO t VALUES(3)")
    assert read(w, other) == [1, 2, 3]
    write(w, path, 4)
    assert read(w, path) == ([1, 4] if put is shutil.copy else [4])


def test_the_same_content_in_a_new_file_is_the_same_member(box):
    w, path = box.worker(env=ENV), box.path("app.db")
    write(w, path, 1)
    os.rename(path, box.path("aside"))
    shutil.copy(box.path("aside"), path)
    write(w, path, 2)
    assert read(w, path) == [1, 2] and not os.path.exists(path + "-dust.old")


def test_an_open_member_is_not_touched(box):
    m = box.member("m").create()
    m.sql("CREATE TABLE t(x)")
    m.checkpoint()
    other, link = box.worker("other"), box.path("link.db")
    os.link(m.path, link)
    other.open(link)
    assert other.error("INSERT INTO t VALUES(1)").name.startswith("SQLITE_READONLY")
    os.unlink(m.path)
    assert "while it is open" in other.open_error(m.path).text
    assert not os.path.exists(m.path + "-dust.old")


@pytest.mark.parametrize("function", ["dust_start", "dust_join"])
def test_a_script_runs_again_after_the_file_was_deleted(box, function):
    seed = box.member("seed").create()
    seed.sql("CREATE TABLE t(x)")
    m = box.member("m").create()
    m.sql("CREATE TABLE old(x)")
    m.close()
    os.unlink(m.path)
    m.open(m.path)
    at = address()
    if function == "dust_start":
        assert m.one("SELECT dust_start(?)", at) == at
        m.sql("CREATE TABLE t(x)")
    else:
        assert m.one("SELECT dust_join(?, ?)", at, seed.address) == at
    m.sql("INSERT INTO t VALUES(1)")
    assert m.sql("SELECT name FROM sqlite_master") == [("t",)]
    assert "already" in m.error("SELECT dust_start(?)", address()).text


def test_the_command_starts_again_after_the_file_was_deleted(box):
    path = box.path("app.db")
    run("start", path, "--bind", "127.0.0.1:0")
    os.unlink(path)
    assert "`dust start`" in run("sql", "SELECT 1", path, code=1)
    assert "is member 1" in run("start", path, "--bind", "127.0.0.1:0")


@pytest.mark.parametrize("mode", ["ro", "rw"])
def test_an_open_without_create_creates_nothing(box, mode):
    w = box.worker(env=ENV)
    assert w.open_error("file:%s?mode=%s" % (box.path("app.db"), mode)).name == "SQLITE_CANTOPEN"
    assert os.listdir(box.dir) == []


def test_a_read_only_open_makes_no_member(box):
    w, path = box.worker(env=ENV), box.path("app.db")
    plain(path, "CREATE TABLE t(x)")
    assert read(w, "file:%s?mode=ro" % path) == []
    assert os.listdir(box.dir) == ["app.db"]


def test_a_shared_cache_does_not_deadlock_the_first_open(box):
    w = box.worker(env=ENV)
    w.open(":memory:")
    outcome = w.py("""
        import ctypes
        ctypes.CDLL('libsqlite3.so.0').sqlite3_enable_shared_cache(1)
        try:
            sqlite3.connect(arg).execute('CREATE TABLE t(x)')
            result = 'opened'
        except sqlite3.Error as e:
            result = str(e)
        """, box.path("app.db"), timeout=20)
    assert outcome == "opened" or "shared" in outcome


def test_a_cluster_that_has_shrunk_to_one_behaves_as_a_file_again(box):
    a, b = box.cluster(2)
    a.sql("CREATE TABLE t(x)")
    a.sql("SELECT dust_leave()")
    wait_until("b knows that it is alone", lambda: "state=alone" in open(b.path + "-dust/member").read())
    assert b.end() == 0
    os.unlink(b.path)
    w = box.worker()
    write(w, b.path, "new")
    assert read(w, b.path) == ["new"] and is_member(w, b.path)


# ---- larger clusters ----

@pytest.mark.parametrize("size, what", [(3, "deleted"), (3, "older copy"), (2, "plain"), (3, "garbage"), (2, "empty")])
def test_a_larger_cluster_refuses_and_the_named_command_helps(box, size, what):
    *others, m = box.cluster(size)
    m.sql("CREATE TABLE t(x)")
    m.sql("INSERT INTO t VALUES(1)")
    m.checkpoint()
    shutil.copy(m.path, box.path("saved"))
    m.sql("INSERT INTO t VALUES(2)")
    member_id = m.id()
    assert m.end() == 0
    os.unlink(m.path)
    if what == "older copy":
        shutil.copy(box.path("saved"), m.path)
    elif what == "plain":
        plain(m.path, "CREATE TABLE other(x)")
    elif what != "deleted":
        with open(m.path, "wb") as f:
            f.write(b"x" * 5000 if what == "garbage" else b"")
    refusal = box.worker().open_error(m.path).text
    assert ("keep this file" in refusal) == (what not in ("deleted", "garbage"))
    assert "has the data of its cluster" in run(*re.search("`dust (.*?)`", refusal)[1].split())
    assert os.path.exists(m.path + "-replaced") == (what not in ("deleted", "empty"))
    m.restart()
    m.sql("INSERT INTO t VALUES(3)")
    assert m.id() == member_id and m.sql("SELECT x FROM t") == [(1,), (2,), (3,)]
    box.same_files(m, *others)


def test_a_refetch_without_other_members_fails_and_can_be_repeated(box):
    a, b = box.cluster(2)
    a.sql("CREATE TABLE t(x)")
    box.same_files(a, b)
    assert a.end() == 0 and b.end() == 0
    os.unlink(b.path)
    assert "Start the other members" in box.worker().open_error("file:%s?refetch=1&timeout=1" % b.path).text
    a.restart(open_=False)
    a.open("file:%s?consistency=stale" % a.path)
    run("refetch", b.path)
    assert plain(b.path, "SELECT count(*) FROM t") == [(0,)]


def test_a_running_member_of_a_larger_cluster_refuses_too(box):
    a, b, c = box.cluster(3)
    c.sql("CREATE TABLE t(x)")
    c.close()
    os.unlink(c.path)
    assert "`dust refetch " in c.open_error(c.path).text
    run("refetch", c.path)
    write(c, c.path, 1)


def test_a_copy_from_a_larger_cluster_stays_read_only(box):
    a, b = box.cluster(2)
    a.sql("CREATE TABLE t(x)")
    box.same_files(a, b)
    copy = shutil.copy(a.path, box.path("copy.db"))
    w = box.worker()
    w.open(copy)
    assert w.error("INSERT INTO t VALUES(1)").name.startswith("SQLITE_READONLY")
    for refusal in run("sql", "SELECT 1", copy, code=5), run("start", copy, "--bind", "127.0.0.1:0", code=1):
        assert "`dust recover %s NEW.db`" % copy in refusal
    run("recover", copy, box.path("new.db"))
    run("start", box.path("new.db"), "--bind", "127.0.0.1:0")


# ---- a renamed directory ----

@pytest.mark.parametrize("next_user", ["same process", "next process"], indirect=True)
def test_its_directory_is_renamed(box, next_user):
    env = dict(ENV, DUST_BIND=address())
    w, staging, live = box.worker(env=env), box.path("staging"), box.path("live")
    os.mkdir(staging)
    write(w, staging + "/app.db", 1)
    second = next_user(w, env)
    os.rename(staging, live)
    write(second, live + "/app.db", 2)
    assert read(second, live + "/app.db") == [1, 2] and is_member(second, live + "/app.db")


def test_an_idle_host_under_the_old_name_refuses_writes_until_it_exits(box):
    host, other = box.worker(env=ENV), box.worker("other")
    staging, live = box.path("staging"), box.path("live")
    os.mkdir(staging)
    write(host, staging + "/app.db", 1)
    os.rename(staging, live)
    other.open(live + "/app.db")
    wait_until("the host notices", lambda: "renamed" in str(other.one("SELECT dust_status('last_error')")))
    assert other.error("INSERT INTO t VALUES(2)").name == "SQLITE_READONLY_DBMOVED"
    other.close()
    assert host.end() == 0
    write(other, live + "/app.db", 3)
    assert read(other, live + "/app.db") == [1, 3]


def test_a_new_directory_takes_the_place_of_the_old_again_and_again(box):
    w, staging, live = box.worker(env=ENV), box.path("staging"), box.path("live")
    for i in range(3):
        os.mkdir(staging)
        write(w, staging + "/app.db", i)
        if i > 0:
            os.rename(live, box.path("old-%d" % i))
        os.rename(staging, live)
        write(w, live + "/app.db", "live")
        assert read(w, live + "/app.db") == [i, "live"]
    assert read(w, box.path("old-1/app.db")) == [0, "live"]


def test_a_directory_that_is_renamed_while_it_is_open(box):
    w, staging, live = box.worker(env=ENV), box.path("staging"), box.path("live")
    os.mkdir(staging)
    write(w, staging + "/app.db", 1)
    w.open(staging + "/app.db", conn="held")
    os.rename(staging, live)
    assert "was moved while it was open as %s/app.db" % staging in w.open_error(live + "/app.db").text
    w.close("held")
    write(w, live + "/app.db", 2)
    assert read(w, live + "/app.db") == [1, 2]


def test_the_directory_of_a_member_of_a_larger_cluster_is_renamed(box):
    a = box.member("a").create()
    os.mkdir(box.path("staging"))
    b = box.member("b", path=box.path("staging/app.db")).join(a)
    b.sql("CREATE TABLE t(x)")
    member_id = b.id()
    b.close()
    os.rename(box.path("staging"), box.path("live"))
    b.open(box.path("live/app.db"))
    b.sql("INSERT INTO t VALUES(1)")
    assert b.id() == member_id
    wait_until("a has the row", lambda: a.sql("SELECT x FROM t") == [(1,)])
