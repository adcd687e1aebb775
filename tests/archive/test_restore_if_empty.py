"""One command line starts a cluster, restarts it, and brings it back from its archive."""
import json
import os
import shutil
import socket

import pytest

from backups import Daemon, attempt, dust, folder_of, history, not_restored, now, objects, refused, values
from cluster import address, plain, wait_until


class Site:
    """Members that all have the same command line."""

    def __init__(self, box, url, n=1, name="m", flags=()):
        self.box, self.paths = box, [box.path(f"{name}{i}.db") for i in range(n)]
        binds = [address() for _ in range(n)]
        together = ["--join", ",".join(binds), "--bootstrap-expect", n] if n > 1 else []
        self.lines = [["serve", path, "--bind", bind, "--archive", url, "--restore-if-empty", *together, *flags]
                      for path, bind in zip(self.paths, binds)]

    def start(self):
        self.servers = [Daemon(self.box, *line, name=line[1]) for line in self.lines]
        for server in self.servers:
            server.says("leader: member")
        return self

    def sql(self, sql, i=0):
        return [row["x"] for row in json.loads(dust("sql", sql, self.paths[i], "--json"))]

    def archived(self):
        for i in range(len(self.paths)):
            wait_until("all is archived", lambda: self.sql(
                "SELECT state IN ('uploading', 'standby') AND archived_index >= "
                "(SELECT coalesce(max(idx), 0) FROM dust_log WHERE id IS NOT NULL) AS x FROM dust_archives", i)[0], 60)
        return self

    def lose(self, *which):
        for i in which or range(len(self.paths)):
            self.servers[i].kill9()
        for i in which or range(len(self.paths)):
            os.remove(self.paths[i])
            shutil.rmtree(self.paths[i] + "-dust")

    def restores(self):
        return sum(server.log().count("Restoring to") for server in self.servers)


def site_with_data(box, url, n=1, **how):
    site = Site(box, url, n, **how).start().archived()
    site.sql("CREATE TABLE t(x); INSERT INTO t VALUES(1)")
    assert site.restores() == 0
    return site.archived()


@pytest.mark.parametrize("n", [1, 3])
def test_a_lost_cluster_comes_back_and_goes_on_archiving(box, url, n):
    site = site_with_data(box, url, n)
    times = []
    for value in (2, 3):
        times.append(now())
        site.lose()
        assert site.start().archived().restores() == 1
        site.sql(f"INSERT INTO t VALUES({value})", n - 1)
        wait_until("all have it", lambda: site.sql("SELECT x FROM t") == list(range(1, value + 1)))
        site.archived()
    assert not [name for name in os.listdir(box.dir) if name.endswith("-restored")]
    assert values(box, url) == [1, 2, 3] and "generation 3" in dust("verify", url)
    assert [row["generation"] for row in history(url)] == [1, 1, 2, 3]
    assert values(box, url, "--at", times[0]) == values(box, url, "--generation", 1) == [1]
    assert values(box, url, "--at", times[1]) == [1, 2] and values(box, url, "--before", "VALUES(1)") == []


def test_a_member_that_can_join_or_has_data_does_not_restore(box, url):
    site = site_with_data(box, url, 3)
    site.lose(0)
    site.servers[0] = Daemon(box, *site.lines[0]).says("leader: member")
    assert site.sql("SELECT x FROM t") == [1] and site.restores() == 0 and objects(url, "clusters") == ["clusters/0001"]

    alone = Site(box, url, name="alone")
    plain(alone.paths[0], "CREATE TABLE t AS SELECT 'mine' AS x")
    alone.start().servers[0].says("belongs to another cluster")
    assert alone.sql("SELECT x FROM t") == ["mine"]

    waiting = Daemon(box, "serve", box.path("w.db"), "--bind", address(), "--join", address(), "--archive", url,
                     "--restore-if-empty", "--join-timeout", "1000")
    assert waiting.p.wait(60) != 0 and "--bootstrap-expect" in waiting.log() and "Restoring" not in waiting.log()


def test_only_the_database_file_is_lost(box, url):
    site = site_with_data(box, url)
    site.servers[0].stop()
    os.remove(site.paths[0])
    assert site.start().sql("SELECT x FROM t") == [1]


def test_an_archive_that_cannot_be_read_never_gives_an_empty_cluster(box, url, fake_s3):
    site = site_with_data(box, url)
    site.lose()
    name = objects(url, "/pages/")[0]
    os.rename(folder_of(url) / name, box.path("away"))
    assert name in refused(*site.lines[0])
    os.rename(box.path("away"), folder_of(url) / name)
    assert "is not encrypted" in refused(*site.lines[0], "--archive-key", box.make_key())
    fake_s3.fault = lambda method, key: (403, "AccessDenied")
    assert "AccessDenied" in refused(*Site(box, "s3://b/p").lines[0])
    assert not [name for name in os.listdir(box.dir) if name.startswith("m0")]
    assert site.start().sql("SELECT x FROM t") == [1]


def test_a_start_that_fails_after_the_restore_goes_on_later(box, url):
    site = site_with_data(box, url)
    site.lose()
    with socket.create_server(("127.0.0.1", int(site.lines[0][3].split(":")[1]))):
        assert "Restoring" in refused(*site.lines[0])
    site.start().archived().sql("INSERT INTO t VALUES(2)")
    site.archived()
    assert values(box, url) == [1, 2]


def test_the_newest_of_several_archives_is_used(box, url):
    site = site_with_data(box, url, flags=["--archive", url + "-2"])
    site.servers[0].stop()
    site.sql("INSERT INTO t VALUES(2)")
    dust("archive", site.paths[0], "--to", url + "-2", "--once")
    site.lose()
    assert site.start().sql("SELECT x FROM t") == [1, 2]
    site.servers[0].stop()
    assert values(box, url) == values(box, url + "-2") == [1, 2]


def test_a_cluster_that_was_not_lost_after_all(box, url):
    first = site_with_data(box, url, flags=["--snapshot-every", "1s"])
    second = Site(box, url, name="second").start().archived()
    first.sql("INSERT INTO t VALUES('first')")
    first.archived()
    assert values(box, url) == [1, "first"]

    second.sql("INSERT INTO t VALUES('second')")
    first.servers[0].says("another cluster was restored from this archive")
    for site in (first, second):
        site.servers[0].stop()
    assert "--generation 1 or --generation 2" in not_restored(box, url)
    assert values(box, url, "--generation", 1) == [1, "first"] and values(box, url, "--generation", 2) == [1, "second"]


def test_an_earlier_generation_expires(box, url):
    site = site_with_data(box, url, flags=["--keep", "1s"])
    site.lose()
    site.start().archived()
    wait_until("it is gone", lambda: not objects(url, "0001"))
    assert values(box, url) == [1] and attempt("verify", url).returncode == 0
