"""One command line for all members (bootstrap_expect), and joins that wait, time out or are interrupted."""
import os
import random
import signal
import sqlite3
import time

import pytest

from cluster import LIB, SLOW, address, wait_until
from test_host_names import site  # noqa: F401 (a fixture)
from tool import Serve, as_json, run, sql


class Fleet:
    """Members that `dust serve` runs, all with the same `join`."""

    def __init__(self, box):
        self.box = box
        self.addresses = [address() for _ in range(5)]
        self.serves = {}

    def path(self, i):
        return self.box.path("m%d.db" % i)

    def start(self, i, *args, expect=3, listed=3):
        join = ",".join(self.addresses[:listed])
        more = ["--bootstrap-expect", str(expect)] if expect else []
        self.serves[i] = Serve(self.path(i), "--bind", self.addresses[i], "--join", join, *more, *args)
        return self.serves[i]

    def kill(self, i):
        self.serves.pop(i).end(signal.SIGKILL)

    def wipe(self, i):
        self.kill(i)
        os.rename(self.path(i) + "-dust", self.path(i) + "-lost%d" % time.monotonic_ns())
        os.unlink(self.path(i))

    def fill(self, i, value):
        db = sqlite3.connect(self.path(i))
        db.executescript("PRAGMA journal_mode = wal; CREATE TABLE old(x); INSERT INTO old VALUES(%d)" % value)
        db.close()

    def is_untouched(self, i, value):
        db = sqlite3.connect(self.path(i))
        db.execute("INSERT INTO old VALUES(0)")
        rows = db.execute("SELECT x FROM old").fetchall()
        db.close()
        return rows == [(value,), (0,)] and not os.path.exists(self.path(i) + "-dust")

    def says(self, i, text):
        wait_until("member %d says '%s'" % (i, text), lambda: self.serves[i].said(text), 30)

    def fails(self, i):
        """What it printed."""
        serve = self.serves.pop(i)
        assert serve.p.wait(30 * SLOW) != 0
        serve.reader.join()
        return "".join(serve.lines)

    def check_one_cluster(self, voters=None):
        for serve in self.serves.values():
            serve.ready()
        paths = [self.path(i) for i in self.serves]
        sql(paths[0], "CREATE TABLE t(x)")
        for path in paths:
            wait_until("the table arrives", lambda: sql(path, "SELECT 1 FROM sqlite_master WHERE name = 't'"), 30)
            sql(path, "INSERT INTO t VALUES(1)")
        assert sql(paths[-1], "SELECT count(*) FROM t") == [[len(paths)]]
        wait_until("all are voters", lambda: [m["role"] for m in as_json("members", paths[0])].count("voter")
                   == (voters or len(paths)), 30)


@pytest.fixture
def fleet(box):
    fleet = Fleet(box)
    yield fleet
    for i in list(fleet.serves):
        fleet.kill(i)


def test_three_form_a_cluster_and_restart(fleet):
    for i in range(3):
        fleet.start(i)
    fleet.check_one_cluster()
    for i in range(3):
        fleet.kill(i)
    fleet.start(0).ready()  # an existing member waits for nobody
    for i in (1, 2):
        fleet.start(i).ready()
    assert sql(fleet.path(1), "SELECT count(*) FROM t") == [[3]]


def test_more_than_expected_start_at_once(fleet):
    for i in range(5):
        fleet.start(i, expect=2, listed=5)
    fleet.check_one_cluster()


def test_a_minority_of_the_list_waits(fleet):
    for i in range(2):
        fleet.start(i, expect=2, listed=5)
    fleet.says(0, "only 2 of the 5 members in `join` are up")
    fleet.start(4, expect=2, listed=5)
    fleet.check_one_cluster()


def test_a_standby_does_not_count(fleet):
    fleet.start(0, expect=2, listed=4)
    for i in (2, 3):
        fleet.start(i, "--role", "standby", expect=2, listed=4)
    fleet.says(0, "only 1 of the 2 members")
    fleet.start(1, expect=2, listed=4)
    fleet.check_one_cluster(voters=2)


@pytest.mark.parametrize("keyed", [False, True])
def test_own_address_is_recognised_by_the_answer(fleet, box, keyed):
    """The address in `join` differs from those in `bind` and `advertise`."""
    port = fleet.addresses[0].split(":")[1]
    args = ["--bind", "0.0.0.0:" + port, "--advertise", "127.0.0.1:" + port, "--join", "127.0.0.2:" + port]
    if keyed:
        run("key", box.path("key"))
        args += ["--keyfile", box.path("key")]
    else:
        args = ["--bind", "127.0.0.1:" + port, "--join", "[::ffff:127.0.0.1]:" + port]
    fleet.serves[0] = Serve(fleet.path(0), "--bootstrap-expect", "1", *args)
    fleet.check_one_cluster()


def test_one_without_join(fleet):
    assert "needs `join`" in run("serve", fleet.path(0), "--bind", fleet.addresses[0], "--bootstrap-expect", "3",
                                 code=None)
    fleet.serves[0] = Serve(fleet.path(0), "--bind", fleet.addresses[0], "--bootstrap-expect", "1")
    fleet.check_one_cluster()


@pytest.mark.short
def test_the_only_database_becomes_the_clusters(fleet):
    fleet.fill(1, 7)
    for i in range(3):
        fleet.start(i)
    fleet.check_one_cluster()
    assert [sql(fleet.path(i), "SELECT x FROM old") for i in range(3)] == [[[7]]] * 3


def test_two_databases_are_refused_by_all(fleet):
    fleet.fill(0, 1)
    fleet.fill(2, 2)
    for i in range(3):
        fleet.start(i)
    for i in range(3):
        said = fleet.fails(i)
        assert "several members have a database" in said and fleet.addresses[0] in said and fleet.addresses[2] in said
    assert fleet.is_untouched(0, 1) and fleet.is_untouched(2, 2)


def test_a_database_does_not_join_an_existing_cluster(fleet):
    fleet.start(0, expect=1, listed=1).ready()
    fleet.fill(1, 5)
    fleet.start(1)
    assert "already has a cluster" in fleet.fails(1)
    assert fleet.is_untouched(1, 5) and len(as_json("members", fleet.path(0))) == 1


def test_a_name_whose_addresses_appear_one_by_one(site, box):  # noqa: F811
    """The name also has IPv6 addresses, at which nobody listens."""
    keyfile = box.make_key()
    ips = ["10.9.0.%d" % (i + 1) for i in range(3)]
    for i, ip in enumerate(ips):
        site.ip("add", ip)
        site.serve("m%d" % i, "--bind", ip + ":4001", "--advertise", "db-%d:4001" % i, "--join", "db:4001",
                   "--bootstrap-expect", "3", "--keyfile", keyfile)
    site.wait_for("m0", "only 1 of the 3 members")
    for i, ip in enumerate(ips):
        site.name("db-%d" % i, ip)
        site.name("db", *ips[:i + 1], *["fd00::%d" % (k + 1) for k in range(i + 1)])
        site.wait_for("m0", ["only 1 of the 3", "only 2 of the 3", "leader: member"][i])
    site.wait_for("m2", "leader: member")
    assert sorted(site.addresses("m2")) == ["db-%d:4001" % i for i in range(3)]


def test_the_connection_that_loads_dust(fleet, box):
    """The options come from the environment, and the connection has read a database in WAL mode."""
    fleet.fill(0, 3)
    w = box.worker(load=False, env={"DUST_DB": fleet.path(0), "DUST_BIND": fleet.addresses[0],
                                    "DUST_JOIN": ",".join(fleet.addresses[:2]), "DUST_BOOTSTRAP_EXPECT": "2"})
    w.open(fleet.path(0))
    assert w.one("SELECT x FROM old") == 3
    fleet.start(1, expect=2, listed=2)
    w.py("conns['main'].enable_load_extension(True); conns['main'].load_extension(arg)", LIB, timeout=60)
    w.sql("INSERT INTO old VALUES(4)")
    fleet.serves[1].ready()
    wait_until("the row arrives", lambda: sql(fleet.path(1), "SELECT x FROM old") == [[3], [4]], 30)


def test_different_numbers_are_reported(fleet):
    fleet.start(0, expect=2)
    fleet.start(1, expect=3)
    fleet.says(0, "%s has bootstrap_expect=3" % fleet.addresses[1])
    fleet.says(1, "%s has bootstrap_expect=2" % fleet.addresses[0])


def test_a_cluster_that_was_seen_is_remembered(fleet):
    """Two of three lose their disks. They would be enough for a new cluster once the third is down too."""
    for i in range(3):
        fleet.start(i, expect=2)
    fleet.check_one_cluster()
    for i in (1, 2):
        fleet.wipe(i)
    fleet.start(1, expect=2)
    fleet.says(1, "waiting to join the cluster")
    fleet.kill(0)
    fleet.kill(1)
    for i in (1, 2):
        fleet.start(i, "--timeout", "3000", expect=2)
    assert "has seen a cluster there before" in fleet.fails(1)
    assert "could not form a cluster" in fleet.fails(2)


@pytest.mark.short
def test_the_founder_loses_its_disk(fleet):
    """That is as soon as another member has joined it."""
    def member_file(i):
        try:
            with open(fleet.path(i) + "-dust/member") as f:
                return f.read()
        except FileNotFoundError:
            return ""

    for i in range(3):
        fleet.start(i)
    wait_until("two are members", lambda: sum(member_file(i) != "" for i in range(3)) >= 2, 30, every=0.001)
    founder, = [i for i in range(3) if "\nid=1\n" in member_file(i)]
    fleet.wipe(founder)
    fleet.start(founder)
    fleet.check_one_cluster()


def test_kills_while_it_forms(fleet):
    chance = random.Random(1)
    for i in range(3):
        fleet.start(i)
    for _ in range(8):
        time.sleep(chance.uniform(0.05, 0.5))
        i = chance.randrange(3)
        fleet.kill(i)
        fleet.start(i)
    fleet.check_one_cluster()


def test_several_processes_wait_on_one_path(fleet, box):
    uri = "file:%s?vfs=dust&bind=%s&join=%s&bootstrap_expect=2&join_timeout=0" % (
        fleet.path(0), fleet.addresses[0], ",".join(fleet.addresses[:2]))
    workers = [box.worker("w%d" % i) for i in range(3)]
    opening = [w.start("open", conn="main", path=uri, uri=True, timeout=30) for w in workers]
    wait_until("one of them waits", lambda: os.path.exists(fleet.path(0) + "-dust/bootstrap"), 30)
    fleet.start(1, expect=2, listed=2).ready()
    for w, opened in zip(workers, opening):
        opened.result(60 * SLOW)
        w.sql("CREATE TABLE IF NOT EXISTS t(x)")
    assert len({w.one("SELECT dust_id()") for w in workers}) == 1


def test_a_join_ends_at_its_timeout(fleet, box):
    fleet.start(0, "--timeout", "1200", expect=0)
    assert "could not join the cluster within 1200 ms" in fleet.fails(0)
    uri = "file:%s?vfs=dust&bind=%s&join=%s&timeout=1100" % (fleet.path(0), fleet.addresses[0], fleet.addresses[1])
    assert "within 1100 ms" in box.worker().open_error(uri, uri=True).text
    assert not os.path.exists(fleet.path(0) + "-dust")


@pytest.mark.short
def test_a_killed_join_goes_on(fleet):
    """Its own address is in the list."""
    fleet.start(1, expect=0)
    fleet.says(1, "waiting to join the cluster")
    fleet.kill(1)
    fleet.serves[0] = Serve(fleet.path(0), "--bind", fleet.addresses[0])
    fleet.start(1, expect=0)
    fleet.check_one_cluster()


def test_an_interrupted_start_goes_on(fleet):
    os.mkdir(fleet.path(0) + "-dust")
    fleet.serves[0] = Serve(fleet.path(0), "--bind", fleet.addresses[0])
    fleet.check_one_cluster()


def test_the_commands_start_and_join_go_on(fleet):
    for i in (0, 1):
        os.mkdir(fleet.path(i) + "-dust")
    run("start", fleet.path(0), "--bind", fleet.addresses[0])
    fleet.start(0, expect=0).ready()
    run("join", fleet.path(1), "--bind", fleet.addresses[1], "--join", fleet.addresses[0])
    fleet.start(1, expect=0)
    fleet.check_one_cluster()


def test_a_member_without_its_member_file_is_left_alone(fleet):
    fleet.start(0, expect=1, listed=1)
    fleet.check_one_cluster()
    fleet.kill(0)
    os.unlink(fleet.path(0) + "-dust/member")
    log = sorted(os.listdir(fleet.path(0) + "-dust/raft"))
    fleet.start(0, expect=1, listed=1)
    assert "no `member` file" in fleet.fails(0)
    assert sorted(os.listdir(fleet.path(0) + "-dust/raft")) == log
