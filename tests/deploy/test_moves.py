"""Members that come back at another address, or with an empty disk, and copies that try to."""
import os
import shutil
import signal
import socket
import subprocess

import pytest

import tool
from cluster import LIB, SHELL, SLOW, address, child_env, copy_folder, wait_until


class Three:
    """Three `dust serve` processes with a row in the table t."""

    def __init__(self, box, keyed):
        self.key = ["--keyfile", box.make_key()] if keyed else []
        self.paths = [box.path(name + ".db") for name in "abc"]
        self.addresses = [address() for _ in self.paths]
        self.started = []
        self.serves = [None] * 3

    def begin(self):
        for i in range(3):
            self.start(i, join=self.addresses[:1] if i else []).ready()
        self.wait_for_voters()
        tool.sql(self.paths[0], "CREATE TABLE t(x); INSERT INTO t VALUES('first')")
        return self

    def serve(self, path, *args):
        self.started.append(tool.Serve(path, *args, *self.key))
        return self.started[-1]

    def start(self, i, join=()):
        self.serves[i] = self.serve(self.paths[i], "--bind", self.addresses[i],
                                    *(["--join", ",".join(join)] if join else []))
        return self.serves[i]

    def start_unheard(self, i):
        """The others are paused meanwhile: a first start that they refuse before its end leaves no member."""
        others = [serve.p for serve in self.serves if serve is not self.serves[i]]
        for other in others:
            other.send_signal(signal.SIGSTOP)
        try:
            return self.start(i).ready()
        finally:
            for other in others:
                other.send_signal(signal.SIGCONT)

    def members(self, i=0):
        return {m["id"]: m for m in tool.as_json("members", self.paths[i])}

    def wait_for_voters(self):
        wanted = sorted((own, "voter") for own in self.addresses)
        wait_until("three voters at their addresses", lambda: all(
            sorted((m["address"], m["role"]) for m in self.members(i).values()) == wanted for i in range(3)), 60)

    def lose_disk(self, i):
        self.serves[i].end(signal.SIGKILL)
        wipe(self.paths[i])

    def all_write(self):
        before = rows(self.paths[0])
        for path in self.paths:
            tool.sql(path, "INSERT INTO t VALUES('later')")
        assert [rows(path) for path in self.paths] == [before + ["later"] * 3] * 3
        assert before[0] == "first"

    def shut(self):
        for serve in self.started:
            if serve.p.poll() is None:
                serve.end(signal.SIGKILL)


def wipe(path):
    os.remove(path)
    shutil.rmtree(path + "-dust")


def rows(path):
    return [row[0] for row in tool.sql(path, "PRAGMA dust_consistency = linearizable; SELECT x FROM t")
            if row[0] != "linearizable"]


@pytest.fixture
def three(box, request):
    cluster = Three(box, getattr(request, "param", True))
    try:
        yield cluster.begin()
    finally:
        cluster.shut()


def test_each_member_moves_in_turn_and_the_addresses_are_committed(three):
    ids = set(three.members())
    for i in range(3):
        three.serves[i].end()
        three.addresses[i] = address()
        three.start(i).ready()
        three.wait_for_voters()
    three.all_write()
    for serve in three.serves:
        serve.end(signal.SIGKILL)
    three.serves = [three.serve(path) for path in three.paths]  # no option: the files alone say where everybody is
    for serve in three.serves:
        serve.ready()
    three.all_write()
    assert set(three.members()) == ids


@pytest.mark.parametrize("three", [True, False], indirect=True)
def test_all_move_at_once_and_know_only_one_address(three):
    for serve in three.serves:
        serve.end(signal.SIGKILL)
    three.addresses = [address() for _ in range(3)]
    for i in range(3):
        three.start(i, join=three.addresses[2:])
    for serve in three.serves:
        serve.ready()
    three.wait_for_voters()
    three.all_write()


def test_members_swap_their_addresses(three):
    for serve in three.serves:
        serve.end(signal.SIGKILL)
    three.addresses = three.addresses[1:] + three.addresses[:1]
    for i in range(3):
        three.start(i, join=three.addresses)
    for serve in three.serves:
        serve.ready()
    three.wait_for_voters()
    three.all_write()


def test_a_single_member_moves_and_another_joins_at_its_old_address(box):
    old, new, path = address(), address(), box.path("a.db")
    tool.run("start", path, "--bind", old)
    tool.sql(path, "CREATE TABLE t(x); INSERT INTO t VALUES('first')")
    a = box.worker("a")
    a.open(f"file:{path}?vfs=dust&bind={new}", uri=True)
    assert a.sql("SELECT id, address FROM dust_members") == [(1, new)]
    b = box.worker("b")
    b.open(f"file:{box.path('b.db')}?vfs=dust&bind={old}&join={new}", uri=True)
    assert b.sql("SELECT x FROM t") == [("first",)]
    assert [row[0] for row in b.sql("SELECT address FROM dust_members ORDER BY id")] == [new, old]


def test_a_new_advertised_address_alone(box):
    path, own = box.path("a.db"), address()
    port = own.split(":")[1]
    key = box.make_key()
    tool.run("start", path, "--bind", f"0.0.0.0:{port}", "--advertise", own, "--keyfile", key)
    a = box.worker("a")
    a.open(f"file:{path}?vfs=dust&bind=0.0.0.0:{port}&advertise=127.0.0.2:{port}", uri=True)
    assert a.sql("SELECT address FROM dust_members") == [(f"127.0.0.2:{port}",)]


def test_a_running_member_is_not_moved_by_another_process(box):
    a = box.member("a").create()
    error = box.worker("other").open_error(f"file:{a.path}?vfs=dust&bind={address()}", uri=True)
    assert a.address in error.text and "stop every process" in error.text
    assert a.sql("SELECT address FROM dust_members") == [(a.address,)]


def test_a_move_that_fails_leaves_the_old_address(box):
    path, own = box.path("a.db"), address()
    tool.run("start", path, "--bind", own)
    taken = box.member("other").create().address
    assert "in use" in box.worker("w").open_error(f"file:{path}?vfs=dust&bind={taken}", uri=True).text
    assert tool.as_json("members", path)[0]["address"] == own


@pytest.mark.parametrize("role", ["leader", "follower"])
def test_a_copy_of_a_running_member_does_not_take_its_place(box, three, role):
    i = next(i for i, path in enumerate(three.paths) if tool.status(path)["role"] == role)
    copy = box.path("copy.db")
    three.serves[i].p.send_signal(signal.SIGSTOP)
    shutil.copy(three.paths[i], copy)
    copy_folder(three.paths[i] + "-dust", copy + "-dust")
    three.serves[i].p.send_signal(signal.SIGCONT)
    twin = three.serve(copy, "--bind", address())
    wait_until("the copy is refused", lambda: twin.said("clone"), 30)
    three.wait_for_voters()
    three.all_write()


@pytest.mark.parametrize("three", [True, False], indirect=True)
def test_each_member_in_turn_loses_its_disk(three):
    for i in range(3):
        before = set(three.members())
        three.lose_disk(i)
        three.start(i, join=three.addresses[:i] + three.addresses[i + 1:]).ready()
        three.wait_for_voters()
        new, = set(three.members()) - before
        assert new > max(before)
    three.all_write()


def test_a_running_member_is_not_replaced(box):
    a, b = box.cluster(2)
    error = box.worker("w").open_error(f"file:{box.path('c.db')}?vfs=dust&bind={address()}&advertise={b.address}"
                                       f"&join={a.address}&timeout=5000", uri=True)
    assert "could not join" in error.text
    assert a.sql("SELECT id, role FROM dust_members ORDER BY id") == [(a.id(), "voter"), (b.id(), "voter")]


@pytest.mark.parametrize("three", [True, False], indirect=True)
def test_a_wiped_first_member_stops_and_says_how_to_rejoin(three):
    three.lose_disk(0)
    first = three.start_unheard(0)
    wait_until("it stops", lambda: first.said("this new cluster has stopped"), 30)
    assert first.said("join=")
    first.p.kill()
    first.p.wait()
    assert "another cluster" in tool.run("sql", "CREATE TABLE other(x)", three.paths[0], code=1)
    wipe(three.paths[0])
    three.start(0, join=three.addresses[1:]).ready()
    three.wait_for_voters()
    three.all_write()


def listens(own):
    host, port = own.split(":")
    with socket.socket() as s:
        return s.connect_ex((host, int(port))) == 0


def first_start(way, path, own, key):
    """A command that begins a cluster, and writes to it if it can."""
    write, flags = "CREATE TABLE lost(x)", ["--bind", own, *key]
    uri = f"file:{path}?vfs=dust&bind={own}" + "".join("&keyfile=" + file for file in key[1:])
    return {"extension": [SHELL, "-bail", ":memory:", ".log stderr", ".load " + LIB, ".open " + uri, write,
                          "SELECT dust_id()"],
            "start": [tool.DUST, "start", path, *flags],
            "serve": [tool.DUST, "serve", path, *flags],
            "run": [tool.DUST, "run", "--db", path, *flags, "--", SHELL, "-bail", path, write]}[way]


@pytest.mark.parametrize("three", [True, False], indirect=True)
def test_a_wiped_first_member_is_refused_before_it_writes(three):
    """The others have just lost their leader, and each time they are silent until the new member listens."""
    others = [serve.p for serve in three.serves[1:]]
    path, own = three.paths[0], three.addresses[0]
    three.lose_disk(0)
    for way in "extension", "start", "serve", "run":
        for other in others:
            other.send_signal(signal.SIGSTOP)
        with subprocess.Popen(first_start(way, path, own, three.key), env=child_env(), text=True,
                              stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT) as p:
            try:
                wait_until("it listens", lambda: p.poll() is not None or listens(own))
                with pytest.raises(subprocess.TimeoutExpired):
                    p.wait(0.5)
            finally:
                for other in others:
                    other.send_signal(signal.SIGCONT)
            said = p.communicate(timeout=60 * SLOW)[0]
        assert p.returncode != 0 and not os.path.exists(path + "-dust/member"), (way, said)
        assert "before its first write" in said and "join=" in said, (way, said)
    three.start(0, join=three.addresses[1:]).ready()
    three.wait_for_voters()
    three.all_write()


def test_a_first_start_that_is_killed_while_it_listens_keeps_its_data_and_listens_again(box):
    a, b, c = box.cluster(3)
    a.kill9()
    b.one("SELECT dust_id()")
    path = box.path("seed.db")
    subprocess.run([SHELL, path, "CREATE TABLE t AS SELECT 'seed' AS x"], check=True)
    for member in b, c:
        os.kill(member.pid, signal.SIGSTOP)
    try:
        first = tool.Serve(path, "--bind", a.address)
        wait_until("it listens", lambda: listens(a.address))
        first.end(signal.SIGKILL)
    finally:
        for member in b, c:
            os.kill(member.pid, signal.SIGCONT)
    b.sql("CREATE TABLE t(x)")  # data yields only to a leader
    assert "before its first write" in tool.run("start", path, "--bind", a.address, code=None)
    tool.run("start", path, "--bind", address())
    assert rows(path) == ["seed"]


def test_serve_logs_only_the_reason_when_its_member_has_failed(three):
    three.lose_disk(0)
    first = three.start_unheard(0)
    assert first.p.wait(60 * SLOW) == 6, first.lines
    first.reader.join()
    assert "because the member has failed" in first.lines[-1] and "join=" in first.lines[-1], first.lines
    assert not [line for line in first.lines if "SELECT" in line or line.rstrip().endswith(":")], first.lines


def test_a_lone_survivor_does_not_stop_a_cluster_made_from_recovered_data(box):
    a, b, c = box.cluster(3)
    a.sql("CREATE TABLE t(x)")
    a.sql("INSERT INTO t VALUES('first')")
    a.one("SELECT dust_backup(?)", box.path("new.db"))
    for member in a, b:
        member.kill9()
    new = box.member("new", addr=a.address).create()
    wait_until("the survivor calls", lambda: "another cluster" in str(new.status()), 30)
    new.sql("INSERT INTO t VALUES('later')")
    assert new.role() == "leader"
