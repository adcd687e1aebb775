"""`--webhook` on three members: one of them sends at a time, and the next goes on without a gap."""
import contextlib
import os
import random
from concurrent.futures import ThreadPoolExecutor

import pytest

import tool
from archived import Daemon
from cluster import PYTHON, Process, scaled, wait_until
from feeds import SCHEMA, Follower, Node, changes, cluster_of
from receiver import LOCK, Receiver, await_position, holder_of, insert, lines, member_id

TABLE = "CREATE TABLE t(id INTEGER PRIMARY KEY, v)"


@pytest.fixture
def receiver():
    with contextlib.closing(Receiver()) as r:
        yield r


@pytest.fixture
def nodes(box, receiver):
    """The first of them sends, and has delivered the rows 1 and 2."""
    nodes = cluster_of(box, "--webhook", receiver.url)
    holder = holder_of(nodes)
    await_position(nodes, holder.script(TABLE))
    for rowid in 1, 2:
        insert(holder, rowid)
        receiver.await_id(rowid)
    return [holder] + [node for node in nodes if node is not holder]


def times_sent(receiver, number):
    return sum(receiver.messages[number]["index"] in request.indexes for request in receiver.requests)


def await_no_majority(node):
    """The feed says so only after some seconds."""
    follower = Follower(node.box, node.path)
    wait_until("no majority", lambda: "cannot reach a majority" in "".join(follower.stderr), 60)
    follower.kill9()


def test_a_stopped_sender_hands_over(nodes, receiver):
    first = member_id(nodes[0])
    nodes[0].stop()
    assert not nodes[1].sql("SELECT 1 FROM dust_locks WHERE member = ?", first)
    insert(nodes[1], 3)
    assert receiver.await_id(3) == [1, 2, 3]
    assert receiver.senders() == [first, member_id(holder_of(nodes[1:]))] and times_sent(receiver, 0) == 1


def test_the_lock_can_be_moved(nodes, receiver):
    tool.run("transfer", "--lock", LOCK, str(member_id(nodes[2])), nodes[1].path)
    insert(nodes[1], 3)
    assert receiver.await_id(3) == [1, 2, 3]
    assert receiver.senders() == [member_id(nodes[0]), member_id(nodes[2])] and times_sent(receiver, 0) == 1


def test_the_first_sender_dies_before_it_has_delivered(box, receiver):
    """The member that joined last has a feed that begins too late."""
    receiver.answer = receiver.hold
    a, b = cluster_of(box, "--webhook", receiver.url, n=2)
    a.script(TABLE)
    insert(a, 1, 2)
    wait_until("a request", lambda: receiver.requests)
    a.compact()
    c = Node(box, "c", "--webhook", receiver.url, join=a)
    wait_until("three voters", lambda: [m["role"] for m in tool.as_json("members", a.path)] == ["voter"] * 3)
    holder = holder_of([a, b, c])
    holder.kill()
    receiver.answer = lambda request: 200
    c = b if holder is c else c
    insert(c, 1000)
    assert receiver.await_id(1000)[:2] == [1, 2] and not receiver.errors()


def test_a_new_webhook_begins_where_the_first_member_was_given_it(box, receiver):
    """That member is killed while it has no majority, so it has never held the lock."""
    a, b = cluster_of(box, n=2)
    a.script(TABLE)
    insert(a, 1)
    a.stop()
    b.serve.freeze()
    a.flags += ["--webhook", receiver.url]
    alone = Daemon(box, "serve", a.path, *a.flags).says("member 1, at")
    await_no_majority(a)
    alone.kill9()
    a.flags = a.flags[:-2]
    b.serve.thaw()
    a.start()
    insert(a, 2)
    a.stop()
    a.flags += ["--webhook", receiver.url]
    a.start()
    insert(a, 3)
    assert receiver.await_id(3) == [2, 3]


def test_all_members_are_killed(nodes, receiver):
    receiver.answer = lambda request: 503
    insert(nodes[1], 3, 4)
    for node in nodes:
        node.kill()
    receiver.answer = lambda request: 200
    with ThreadPoolExecutor() as pool:
        list(pool.map(Node.start, nodes[1:]))
    insert(nodes[1], 5)
    assert receiver.await_id(5) == [1, 2, 3, 4, 5] and not receiver.errors()


def test_a_paused_sender_does_not_go_on(nodes, receiver):
    first = member_id(nodes[0])
    receiver.answer = lambda request: receiver.hold(request, 200) if request.member == first else 200
    insert(nodes[1], 3)
    wait_until("its request", lambda: receiver.requests[-1].status == 0)
    insert(nodes[1], 4)
    nodes[0].serve.freeze()
    receiver.let_go.set()
    receiver.await_id(4)
    nodes[0].serve.thaw()
    nodes[0].serve.says("could not renew the lock in time")
    insert(nodes[1], 5)  # the thawed member may still take itself for the leader, and so have a commit aborted
    assert receiver.await_id(5) == [1, 2, 3, 4, 5]
    assert receiver.senders() == [first, member_id(holder_of(nodes[1:]))]


def test_a_sender_without_a_majority_stops(nodes, receiver):
    receiver.answer = lambda request: 503
    insert(nodes[0], 3)
    for node in nodes[1:]:
        node.serve.freeze()
    nodes[0].serve.says("could not renew the lock in time")
    receiver.answer = lambda request: 200
    sent = len(receiver.requests)
    await_no_majority(nodes[0])
    assert len(receiver.requests) == sent
    for node in nodes[1:]:
        node.serve.thaw()
    assert receiver.await_id(3) == [1, 2, 3]


def test_a_sender_that_cannot_deliver_lets_another_try(nodes, receiver):
    able = member_id(nodes[2])
    receiver.answer = lambda request: 200 if request.member == able else 403
    insert(nodes[0], 3)
    assert receiver.await_id(3, 180) == [1, 2, 3]
    assert all(len(lines(node, "cannot deliver")) <= 1 for node in nodes)
    receiver.assert_one_member_at_a_time()


def test_a_sender_whose_feed_cannot_go_on_lets_another_try(box, receiver, small_disk):
    disk = small_disk("small", 120, 1)
    a = Node(box, "a", "--webhook", receiver.url, folder=disk)
    holder_of([a])
    b, c = (Node(box, name, "--webhook", receiver.url, join=a) for name in "bc")
    wait_until("three voters", lambda: [m["role"] for m in tool.as_json("members", b.path)] == ["voter"] * 3)
    tool.run("transfer", str(member_id(b)), a.path)
    b.script(TABLE)
    with open(os.path.join(disk, "filler"), "ab", buffering=0) as filler, pytest.raises(OSError):
        while True:
            filler.write(bytes(1 << 20))
    insert(b, *range(1, 101), size=3000)
    a.serve.says("is left to another member: the change feed cannot go on for now")
    assert receiver.await_id(100) == list(range(1, 101)) and receiver.senders()[-1] in (member_id(b), member_id(c))


@pytest.mark.parametrize("keep", ["256M", "70K"])
def test_the_member_that_keeps_most_of_the_changes_takes_over(box, receiver, keep):
    a = Node(box, "a", "--webhook", receiver.url, "--changes-keep", "8K")
    holder_of([a])
    b = Node(box, "b", "--webhook", receiver.url, "--changes-keep", "8K", join=a)
    c = Node(box, "c", "--webhook", receiver.url, "--changes-keep", keep, join=a)
    a.script(TABLE)
    insert(a, 1)
    receiver.await_id(1)
    receiver.answer = receiver.hold
    insert(a, *range(2, 101), size=1000)
    for node in a, b:
        wait_until("removed events", lambda: len(changes(node.path, "--after", 0)) < 20)
    receiver.answer = lambda request: 200
    receiver.let_go.set()
    ids = receiver.await_id(100)
    if keep == "256M":
        assert ids == list(range(1, 101)) and not receiver.errors()
    else:
        assert ids[-40:] == list(range(61, 101)) and len(receiver.errors()) == 1
    assert receiver.senders()[-1] == member_id(c)


def test_the_lock_of_an_application_is_not_disturbed(nodes, receiver, box):
    follower = next(node for node in nodes[1:] if tool.status(node.path)["role"] != "leader")
    program = """import sqlite3, sys
db = sqlite3.connect(sys.argv[1], isolation_level=None, timeout=30)
for line in sys.stdin:
    db.execute("INSERT INTO t VALUES(?, 1)", [int(line)])"""
    run = Process(box, [tool.DUST, "run", "--db", follower.path, "--lock", "app", "--",
                        PYTHON, "-c", program, follower.path])
    wait_until("the application leads", lambda: tool.status(follower.path)["role"] == "leader")
    token = follower.sql("SELECT token FROM dust_locks WHERE name = 'app'")
    for rowid, node in enumerate(nodes[::-1], 3):
        tool.run("transfer", "--lock", LOCK, str(member_id(node)), node.path)
        print(rowid, file=run.p.stdin, flush=True)
        receiver.await_id(rowid)
    assert follower.sql("SELECT token FROM dust_locks WHERE name = 'app'") == token and run.end() == 0


@pytest.mark.long
def test_a_receiver_rebuilds_the_database_while_members_are_killed_and_paused(box, receiver):
    rng = random.Random(41)
    receiver.answer = lambda request: receiver.hold(request, rng.choices([200, 503, None], [60, 1, 1])[0], 0.005)
    nodes = cluster_of(box, "--webhook", receiver.url)
    nodes[0].script(SCHEMA)
    for node in nodes:
        node.start_writing()

    def await_messages():
        wanted = len(receiver.messages) + 100
        wait_until("messages", lambda: len(receiver.messages) >= wanted, 90)

    for fault in ["kill", "pause", "kill another", "stop", "kill"] * scaled(1):
        await_messages()
        holder = holder_of(nodes)
        victim = next(node for node in nodes if node is not holder) if fault == "kill another" else holder
        others = [node for node in nodes if node is not victim]
        {"pause": victim.serve.freeze, "stop": victim.stop}.get(fault, victim.kill)()
        holder_of(others)
        await_messages()
        if fault == "pause":
            paused = victim, len(receiver.requests), receiver.messages[-1]["index"]
            victim.serve.thaw()
        else:
            victim.start().start_writing()
    for node in nodes:
        node.stop_writing()
    nodes[0].script("INSERT INTO notes VALUES(1000, NULL, 0)")
    receiver.await_id(1000)
    content = receiver.rebuild(SCHEMA, lambda name, value: name == "body" and value and not value.startswith("täxt"))
    assert all(content == node.content() for node in nodes)
    assert len(receiver.senders()) >= 5
    victim, thawed_at, delivered = paused
    member = victim.sql("SELECT dust_id()")[0][0]
    late = next((request for request in receiver.requests[thawed_at:] if request.member == member), None)
    if late and max(late.indexes, default=0) <= delivered:  # it was paused in that request, which has nothing new
        receiver.requests.remove(late)
    receiver.assert_one_member_at_a_time()
    print(len(receiver.messages), "transactions,", sum(len(r.indexes) for r in receiver.requests), "sent,",
          len(receiver.senders()), "turns")
