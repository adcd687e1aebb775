"""A client process stays attached to an added database for a few seconds after its last close.

Those seconds may be over at any point of a test. So a test that needs a kept attachment repeats its steps,
or freezes the client."""
import contextlib
import fcntl
import os
import shutil
import sqlite3
import struct
from pathlib import Path

import pytest

from cluster import Worker, wait_until
from directories import RESTING_SCRUB, Directory

KEPT_MAX = 4


class Client(Worker):
    def __init__(self, host):
        super().__init__(host.box, "client", env=host.env)
        self.file = host.file

    once = Directory.once


def stores(process, name):
    """The lines of the process's mappings for the page stores of the databases whose names end so."""
    lines = Path("/proc/%d/maps" % process.pid).read_text().splitlines()
    return [line for line in lines if name + "-dust/pages" in line]


def sockets(process):
    found = set()
    for link in Path("/proc/%d/fd" % process.pid).iterdir():
        with contextlib.suppress(OSError):  # it has just been closed
            found.add(os.readlink(link))
    return {target for target in found if target.startswith("socket:")}


def values(process, name="added.db"):
    return [x for x, in process.once(name, "SELECT x FROM t ORDER BY rowid")]


def create(process, name="added.db"):
    process.once(name, "CREATE TABLE t(x)")
    process.once(name, "INSERT INTO t VALUES ('saved')")


@pytest.fixture
def host(box):
    a = Directory(box, "a", env=RESTING_SCRUB).use("first.db")
    create(a)
    return a


@pytest.fixture
def client(host):
    c = Client(host)
    wait_until("a kept attachment", lambda: values(c) == ["saved"] and stores(c, "added.db"))
    return c


def test_the_next_open_reuses_it(host, client):
    def is_reused():
        before = sockets(client)
        host.once("added.db", "UPDATE t SET x = hex(randomblob(8))")  # its close writes the file
        assert values(client) == values(host)
        return stores(client, "added.db") and sockets(client) == before
    wait_until("an open that attaches nothing", is_reused)


@pytest.mark.second
def test_it_ends_by_itself(host, client):
    client.open(host.file("first.db"))  # so the reaper has no other work
    values(client)
    wait_until("the end of the attachment", lambda: not stores(client, "added.db"))
    host.await_state("added.db", "asleep")


def test_only_the_last_few_are_kept(client):
    for i in range(KEPT_MAX + 1):
        create(client, "%d.db" % i)
    assert not stores(client, "added.db") and not stores(client, "/0.db")


def by_backup_api(path, to):
    with contextlib.closing(sqlite3.connect(path)) as source, contextlib.closing(sqlite3.connect(to)) as target:
        source.backup(target)


def remove_and_copy(backup, path):
    os.remove(path)
    shutil.rmtree(path + "-dust")
    shutil.copy(backup, path)


@pytest.mark.parametrize("put_back", [shutil.copyfile, os.rename, remove_and_copy])
def test_the_client_sees_a_file_that_was_put_back(box, host, client, put_back):
    shutil.copy(host.file("added.db"), box.path("backup"))
    client.once("added.db", "INSERT INTO t VALUES ('mistake')")
    put_back(box.path("backup"), host.file("added.db"))
    assert values(client) == ["saved"]


def test_the_client_sees_a_backup_of_the_same_version(box, host, client):
    by_backup_api(host.file("added.db"), box.path("backup"))
    former_id = host.one("SELECT id FROM dust_databases WHERE name = 'added.db'")
    values(client)
    shutil.copyfile(box.path("backup"), host.file("added.db"))
    assert values(client) == ["saved"]
    assert host.one("SELECT id FROM dust_databases WHERE name = 'added.db'") != former_id


def test_the_host_sees_a_deleted_database(host, client):
    client.freeze()
    os.remove(host.file("added.db"))
    shutil.rmtree(host.file("added.db-dust"))
    assert host.once("added.db", "SELECT * FROM sqlite_master") == []
    client.thaw()
    assert client.once("added.db", "SELECT * FROM sqlite_master") == []


@pytest.mark.parametrize("call", ["dust_drop('added.db')", "dust_rename('added.db', 'renamed.db')"])
def test_a_drop_or_a_rename_does_not_wait_for_it(host, client, call):
    client.freeze()
    host.sql("SELECT " + call)
    client.thaw()
    assert client.once("added.db", "SELECT * FROM sqlite_master") == []


def test_a_deleted_member_gives_up_its_port(box, host, client):
    client.freeze()
    host.close()
    shutil.rmtree(host.dir)
    os.mkdir(host.dir)
    host.use("first.db")
    client.thaw()
    assert client.once("added.db", "SELECT * FROM sqlite_master") == []


@pytest.mark.second
def test_it_does_not_follow_to_the_next_host(host, client):
    def has_ended():
        now = set(stores(client, "added.db"))
        assert {line.removesuffix(" (deleted)") for line in now} <= former
        return not now
    client.freeze()
    former = set(stores(client, "added.db"))
    host.kill9()
    assert values(host.restart()) == ["saved"]
    client.thaw()
    wait_until("the end of the attachment", has_ended)
    assert values(client) == ["saved"]


def test_an_open_after_the_hosts_end(host, client):
    host.kill9()
    client.once("added.db", "INSERT INTO t VALUES ('later')")
    assert values(client) == ["saved", "later"]


def test_a_fork_and_an_exit(host, client):
    status = client.py("""
child = os.fork()
if child == 0:
    try:
        for _ in range(2):
            db = connect(arg)
            db.execute("INSERT INTO t VALUES ('child')")
            db.close()
        os._exit(0)
    finally:
        os._exit(1)
result = os.waitpid(child, 0)[1]
""", host.file("added.db"))
    assert status == 0
    assert values(client) == ["saved", "child", "child"]
    assert client.end() == 0


def test_threads_that_open_and_close(host, client):
    client.py("""
def work(connect=connect, path=arg):
    for _ in range(25):
        db = connect(path)
        db.execute("SELECT * FROM t").fetchall()
        db.close()
    db = connect(path)
    db.execute("INSERT INTO t VALUES ('done')")
    db.close()
workers = [threading.Thread(target=work) for _ in range(4)]
for worker in workers:
    worker.start()
for worker in workers:
    worker.join()
""", host.file("added.db"))
    assert values(host) == ["saved"] + ["done"] * 4


@pytest.mark.second
def test_its_end_does_not_release_the_lock_of_a_process_that_has_taken_over(host, client):
    client.open(host.file("first.db"))
    values(client)
    host.kill9()
    client.sql("CREATE TABLE x(x)")
    other = Client(host)
    wait_until("it has taken over", lambda: client.one("SELECT dust_status('host_pid')") == client.pid)
    other.open(host.file("added.db"))
    other.sql("INSERT INTO t VALUES('other')")

    def is_locked():
        with open(host.file("added.db-dust/host"), "rb") as file:
            question = struct.pack("hhqqi4x", fcntl.F_WRLCK, 0, 0, 0, 0)
            return struct.unpack("hhqqi4x", fcntl.fcntl(file, fcntl.F_GETLK, question))[0] != fcntl.F_UNLCK
    wait_until("a checkpoint has taken the lock", is_locked)
    wait_until("nothing is kept", lambda: not any("(deleted)" in line for line in stores(client, "added.db")))
    assert is_locked()
