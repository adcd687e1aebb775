"""Only what comes from an archive continues it, and a copy does not displace a cluster that is alive."""
import os
import shutil

import pytest

from backups import (DUST, archive_once, attempt, clock, dust, history, insert, not_restored, now, objects, refused,
                     table_member, values)
from cluster import SHELL, address, plain, wait_until
from restoring_sites import RestoringSite, remove_member, site_with_data


def go_on(box, url, path, value):
    """Writes a value in a cluster on that file, and archives it."""
    if not os.path.exists(path + "-dust"):
        dust("start", path, "--bind", address())
    dust("sql", f"INSERT INTO t VALUES({value!r})", path)
    return attempt("archive", path, "--to", url, "--once")


@pytest.fixture
def lost(box, url):
    """The path of a member that has archived the value 1, and has stopped."""
    a = table_member(box)
    archive_once(a, url)
    insert(a, 1)
    archive_once(a, url)
    a.end()
    return a.path


@pytest.mark.short("recover")
@pytest.mark.parametrize("way", ["restore --bind", "restore and rename", "restore twice", "recover", "recover twice",
                                 "failed start"])
def test_what_comes_from_the_archive_or_its_cluster_continues_it(box, url, lost, way):
    path, between = box.path("new.db"), box.path("between.db")
    if way == "restore --bind":
        dust("restore", url, path, "--bind", address())
    elif way == "restore and rename":
        dust("restore", url, between)
        os.rename(between, path)
    elif way == "restore twice":
        dust("restore", url, between)
        dust("restore", between, path, "--bind", address())
    elif way == "recover":
        dust("recover", lost, path)
    elif way == "recover twice":  # the cluster in between never reaches the archive
        dust("recover", lost, between)
        dust("start", between, "--bind", address())
        dust("recover", between, path)
    else:
        dust("restore", url, path)
        assert "in use" in refused("start", path, "--bind", box.member("other").create().address)
    assert go_on(box, url, path, 2).returncode == 0
    assert values(box, url) == [1, 2] and objects(url, "clusters") == ["clusters/0001", "clusters/0002"]


@pytest.mark.parametrize("way", ["created in its place", "an old backup", "restored from another archive"])
def test_nothing_else_does(box, url, lost, way):
    path = box.path("new.db")
    if way == "created in its place":
        dust("restore", url, path)
        os.remove(path)
        plain(path, "CREATE TABLE t(x)")
    elif way == "an old backup":
        dust("backup", path, lost)
    else:
        archive_once(table_member(box, "other"), url + "-other")
        dust("restore", url + "-other", path)
    assert "belongs to another cluster" in go_on(box, url, path, 2).stderr and values(box, url) == [1]


def test_an_ancestor_does_not_continue_the_archive_of_its_successor(box, url, lost):
    dust("restore", url, box.path("new.db"))
    go_on(box, url + "-new", box.path("new.db"), 2)
    assert "belongs to another cluster" in go_on(box, url + "-new", lost, 3).stderr


def test_a_test_copy_neither_displaces_nor_expires_a_cluster_that_writes(box, url):
    production = site_with_data(box, url, flags=["--snapshot-every", "4s"])
    copy = RestoringSite(box, url, name="copy", flags=["--keep", "1s"]).start()
    wait_until("the copy is archived", lambda: objects(url, "0002/snapshots"))
    for site, value in ((production, "production"), (copy, "copy")):
        site.sql(f"INSERT INTO t VALUES('{value}')")
    moment = now()
    production.archived().servers[0].says("another cluster was restored from this archive")
    copy.servers[0].says("Give it a URL of its own")
    wait_until("the copy expires its own", lambda: copy.sql("UPDATE t SET x = 'copy' || random() WHERE rowid = 2")
               or copy.servers[0].log().count("deleting") > 1, 60, 0.2)
    assert values(box, url) == [1, "production"] and "--generation 2" in attempt("restore", url, box.path("x")).stderr
    assert values(box, url, "--generation", 2)[1].startswith("copy")

    production.lose()
    assert production.start().archived().sql("SELECT x FROM t") == [1, "production"]
    production.sql("INSERT INTO t VALUES('later')")
    production.archived()
    copy.sql("INSERT INTO t VALUES('copy')")
    copy.stop()
    assert values(box, url) == [1, "production", "later"] and values(box, url, "--at", moment) == [1, "production"]


def test_beside_an_idle_cluster_a_restore_has_to_choose(box, url):
    flags = ["--keep", "2s"]
    production = site_with_data(box, url, flags=flags)
    copy = RestoringSite(box, url, name="copy", flags=flags).start()
    production.servers[0].says("another cluster was restored from this archive")
    wait_until("the copy knows", lambda: "another cluster" in copy.servers[0].log())
    assert values(box, url) == [1]

    wait_until("the copy expires its own", lambda: copy.sql("INSERT INTO t VALUES('copy')")
               or copy.servers[0].log().count("deleting") > 2, 60, 0.2)
    assert "--generation 1 or --generation 2" in not_restored(box, url) and values(box, url, "--generation", 1) == [1]
    production.sql("INSERT INTO t VALUES(2)")
    production.servers[0].says("working again")
    assert values(box, url) == [1, 2]


@pytest.mark.parametrize("old_writes", [False, True])
def test_a_deployment_with_an_overlap(box, url, old_writes):
    old = site_with_data(box, url, flags=["--snapshot-every", "1s"])
    new = RestoringSite(box, url, name="new").start()
    old.servers[0].says("another cluster was restored from this archive")
    if old_writes:
        old.sql("INSERT INTO t VALUES('old')")
    old.stop()
    new.sql("INSERT INTO t VALUES('new')")
    new.stop()
    if old_writes:
        assert "--generation 1 or --generation 2" in not_restored(box, url)
    else:
        assert values(box, url) == [1, "new"]


def test_a_lost_member_that_comes_back_does_not_take_the_archive_back(box, url, lost):
    dust("restore", url, box.path("new.db"))
    for value in (2, 3):
        go_on(box, url, box.path("new.db"), value)
    dust("sql", "INSERT INTO t VALUES('stale')", lost, env=clock("+1h"))
    dust("archive", lost, "--to", url, "--once", env=clock("+1h"))
    assert "--generation 1 or --generation 2" in not_restored(box, url)


def test_a_survivor_without_a_majority_is_no_rival(box, url):
    site = site_with_data(box, url, 3, flags=["--snapshot-every", "1s"])
    site.servers[1].kill9()
    site.lose(2)
    site.servers[0].says("leader: none")
    path = box.path("new.db")
    dust("recover", site.paths[1], path, "--force")
    go_on(box, url, path, 2)
    site.servers[0].says("a restore uses its generation 2")
    assert values(box, url) == [1, 2]


@pytest.mark.parametrize("later", [[], [2]], ids=["idle", "written to"])
def test_transactions_that_arrive_after_the_restore_do_not_take_the_archive_back(box, fake_s3, later):
    url = "s3://b/p"
    site = site_with_data(box, url)
    late = fake_s3.hold("/log/")
    site.sql("INSERT INTO t VALUES('late')")
    late.wait()
    site.lose()
    site.start()
    for value in later:
        site.sql(f"INSERT INTO t VALUES({value})")
    site.archived()
    late.release()
    assert values(box, url) == [1, *later] and "which lacks them" in attempt("restore", url, box.path("x")).stderr
    assert "late" in str(history(url))


def test_an_earlier_generation_expires(box, url):
    site = site_with_data(box, url, flags=["--keep", "1s"])
    site.servers[0].says("the retention is")
    site.lose()
    site.start().archived()
    wait_until("it is gone", lambda: not objects(url, "0001"))
    assert values(box, url) == [1] and attempt("verify", url).returncode == 0
    assert "deleting generation 1" in site.servers[0].log()


def test_a_copy_does_not_expire_a_generation_that_had_no_time_to_record_its_retention(box, url):
    for day in (-2, -1, 0):
        assert start_without_a_disk(box, url, day).returncode == 0
    os.unlink(url.removeprefix("file://") + "/0002/retention")
    path = box.path("copy.db")
    dust("restore", url, path, "--bind", address())
    for day in (0.01, 0.02, 0.03):
        dust("sql", "INSERT INTO t VALUES('copy')", path, env=clock(f"{day:+}d"))
        dust("archive", path, "--to", url, "--once", "--keep", "1s", env=clock(f"{day:+}d"))
    assert values(box, url, "--generation", "2") == [-2, -1]


def test_a_generation_stays_as_long_as_one_before_it(box, url):
    """A restore by time goes back through all of them."""
    for day in range(-9, 1):
        assert start_without_a_disk(box, url, day, "30d" if day == -9 else "3d").returncode == 0
    assert values(box, url, "--at", "204h ago") == [-9]


def test_the_age_of_a_copy_is_not_taken_for_the_end_of_its_original(box, url):
    """The original's last writes have a wrong time, so only its successor shows when it ended."""
    assert start_without_a_disk(box, url, -3.5).returncode == 0
    original, copy = box.path("day-3.5.db"), box.path("copy.db")
    dust("restore", url, copy, "--bind", address(), env=clock("-3.499d"))
    dust("archive", copy, "--to", url, "--once", env=clock("-3.499d"))
    for value, offset in (1, "-2.6d"), (2, "+365d"):
        dust("sql", f"INSERT INTO t VALUES({value})", original, env=clock(offset))
        dust("archive", original, "--to", url, "--once", env=clock(offset))
    for day in -2.5, -1.5, -0.45:
        assert start_without_a_disk(box, url, day).returncode == 0
    assert values(box, url, "--generation", "1") == [-3.5, 1, 2]


def start_without_a_disk(box, url, day, keep="3d"):
    path = box.path(f"day{day}.db")
    return attempt("run", "--db", path, "--bind", address(), "--archive", url, "--restore-if-empty", "--keep", keep,
                   "--", "sh", "-c", f"{SHELL} {path} 'CREATE TABLE IF NOT EXISTS t(x); INSERT INTO t VALUES({day})' "
                   f"&& {DUST} archive {path} --to {url} --once", env=clock(f"{day:+}d"))


def test_generations_expire_although_none_of_them_gets_old(box, url):
    days = [*range(-9, 1), 365]
    for day in days:
        done = start_without_a_disk(box, url, day)
        assert done.returncode == 0, done.stderr
    assert objects(url, "clusters")[0] == "clusters/0007" and not objects(url, "0006/")
    assert values(box, url) == days and values(box, url, "--at", "60h ago") == days[:7]


@pytest.mark.parametrize("slow, wanted", [("-365d", "2d ago"), ("-365d", "12h ago"), ("-18h", "12h ago")])
def test_a_generation_whose_log_begins_under_a_slow_clock_is_not_trusted(box, url, slow, wanted):
    """The clock goes back just after the generation was made."""
    path = box.path("new.db")
    assert start_without_a_disk(box, url, -3).returncode == 0
    dust("sql", "INSERT INTO t VALUES(-1)", box.path("day-3.db"), env=clock("-1d"))
    dust("archive", box.path("day-3.db"), "--to", url, "--once", env=clock("-1d"))
    dust("restore", url, path, "--bind", address())
    dust("archive", path, "--to", url, "--once")
    shutil.rmtree(url.removeprefix("file://") + "/0002")
    dust("archive", path, "--to", url, "--once", env=clock(slow))
    assert "cannot be trusted" in attempt("restore", url, box.path("at.db"), "--at", wanted).stderr


def test_the_next_generation_inherits_the_retention(box, url, lost):
    dust("archive", lost, "--to", url, "--once", "--keep", "30d")
    remove_member(lost)
    dust("restore", url, lost)
    assert "the retention is 30d" in go_on(box, url, lost, 2).stderr
