"""The failure cases at the top of tools/dust/changes/feed/feed.c and catch_up.c."""
import os
import random

import pytest

import tool
from archived import Daemon
from cluster import scaled, wait_until
from feeds import SCHEMA, Copy, Follower, Node, attempt_changes, changes, cluster_of

LAST = "INSERT INTO tags VALUES(hex(randomblob(8)), 0)"


@pytest.mark.long
@pytest.mark.parametrize("databases", [["app.db"], ["app.db", "other.db"]], ids=["file", "directory"])
def test_a_consumer_moves_between_members_that_are_killed(box, databases):
    rng = random.Random(41)
    nodes = cluster_of(box, serves_directory=len(databases) > 1)
    for name in databases:
        nodes[0].script(SCHEMA, database=name)
    for n in nodes:
        n.start_writing(*databases)
    copy = Copy()
    for _ in range(scaled(8, 3)):
        source, witness, _ = rng.sample(nodes, 3)
        follower = Follower(box, source.served, "--after", copy.cursor, "--timeout", "100ms")
        witness.await_commits(rng.randrange(5, 40))
        wait_until("events", lambda: follower.events or not follower.alive())
        source.kill()
        status, said = follower.outcome()
        assert status == 3 and "has stopped" in said, said
        copy.apply(follower.events)
        witness.await_commits(10)
        source.start().start_writing(*databases)
    for n in nodes:
        n.stop_writing()
    copy.apply(Follower(box, nodes[0].served, "--after", copy.cursor).await_index(nodes[1].script(LAST)))
    for name in databases:
        assert copy.content(name) == nodes[2].content(name)
    events = [changes(n.served) for n in nodes if n.content()]
    are_equal = events[0] == events[1] == events[2]  # pytest would need minutes to show a difference
    assert are_equal, list(map(len, events))


def test_a_kill_during_a_large_transaction_loses_nothing(box):
    a, b, c = cluster_of(box)
    a.script(SCHEMA)
    wal = os.path.join(c.data_dir, "changes-wal")
    before = os.path.getsize(wal)
    insert = "WITH n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n LIMIT 5000) " \
             "INSERT INTO notes SELECT i, randomblob(4000), 0 FROM n"
    written = a.program.start("py", conn="app.db", arg=insert, code="conn.execute(arg)")
    wait_until("its first chunks", lambda: os.path.getsize(wal) > before + (2 << 20), every=0.002)
    c.kill()
    a.program.get(written)
    content = c.start().content()
    assert Copy().apply(changes(c.path)).content() == content


def test_a_feed_that_was_off_has_the_transactions_of_that_time(box):
    a = Node(box, "a")
    a.script(SCHEMA)
    a.stop()
    a.start(has_feed=False).script("INSERT INTO notes VALUES(1, 'a', 0); UPDATE notes SET body = 'b'")
    a.stop()
    assert [c["op"] for e in changes(a.start().path) for c in e["changes"]] == ["insert", "update"]


def test_transactions_whose_log_is_gone_are_merged(box):
    a, b, c = cluster_of(box)
    a.script(SCHEMA + "INSERT INTO notes VALUES(1, 'first', 0), (2, 'stays', 0)")
    c.content()
    copy = Copy().apply(changes(c.path))
    c.stop()
    inside = a.script("UPDATE notes SET body = 'second' WHERE id = 1")
    a.script("UPDATE notes SET body = 'third' WHERE id = 1; DROP TABLE tags")
    a.compact()
    b.compact()
    a.script("DROP TABLE filler")
    content = c.start().content()
    c.serve.says("one merged event")
    events = changes(c.path, "--after", copy.cursor)
    assert events[0]["merged"] and [(x["before"]["body"], x["after"]["body"]) for x in events[0]["changes"]
                                    if x["table"] == "notes"] == [("first", "third")]
    assert copy.apply(events).content() == content
    refused = attempt_changes(c.path, "--after", inside)
    assert refused.returncode == 1 and "too old" in refused.stderr and "another member" in refused.stderr
    a.script("DELETE FROM notes WHERE id = 2")
    assert copy.apply(changes(a.path, "--after", copy.cursor)).content() == a.content()


def test_several_databases_are_merged_while_they_are_written(box):
    names = ["app.db", "b.db", "c.db"]
    a, b, c = cluster_of(box, serves_directory=True)
    for name in names:
        a.script(SCHEMA, database=name)
    tool.run("sql", "CREATE TABLE t(x)", a.file("dropped.db"))
    c.content()
    copy = Copy().apply(changes(c.dir))
    assert "dropped.db" in copy.databases
    c.stop()
    tool.run("drop", a.file("dropped.db"))
    a.script(SCHEMA, database="new.db")
    b.start_writing(*names, "new.db")
    a.compact()
    b.compact()
    c.start().serve.says("one merged event")
    b.await_commits(50)
    b.stop_writing()
    copy.apply(Follower(box, c.dir, "--after", copy.cursor).await_index(a.script(LAST)))
    assert sorted(copy.databases) == [*names, "new.db"]
    for name in copy.databases:
        assert copy.content(name) == a.content(name)


@pytest.mark.parametrize("damage", ["header", "middle"])
def test_a_damaged_store_begins_again_and_refuses_old_cursors(box, damage):
    a = Node(box, "a")
    a.script(SCHEMA + "INSERT INTO notes VALUES(1, 'first', 0)")
    cursor = changes(a.path)[0]["cursor"]
    a.stop()
    store = os.path.join(a.data_dir, "changes")
    with open(store, "r+b") as f:
        f.seek(0 if damage == "header" else 8192)
        f.write(b"\xff" * (os.path.getsize(store) - f.tell()))
    a.start().script("UPDATE notes SET body = 'second'")
    assert [c["before"]["body"] for e in changes(a.path) for c in e["changes"]] == ["first"]
    assert "too old" in attempt_changes(a.path, "--after", cursor).stderr


def test_a_full_disk_loses_nothing(box, small_disk):
    a, b = cluster_of(box, n=2)
    disk = small_disk("small", 120, 1)
    c = Node(box, "c", join=a, folder=disk)
    a.script(SCHEMA)
    c.content()
    with open(os.path.join(disk, "filler"), "ab", buffering=0) as filler, pytest.raises(OSError):
        while True:
            filler.write(bytes(1 << 20))
    a.script("INSERT INTO notes(body) VALUES(randomblob(3000));" * 100)
    c.serve.says("the change feed cannot go on for now")
    refused = attempt_changes(c.path, "--timeout", "200ms")
    assert refused.returncode == 3 and "full" in refused.stderr
    os.remove(os.path.join(disk, "filler"))
    events = Follower(box, c.path, "--after", 0).await_index(a.script(LAST))
    assert Copy().apply(events).content() == a.content()
    c.serve.says("the change feed goes on")


def test_a_transaction_that_cannot_be_decoded_has_an_error(box):
    a = Node(box, "a")
    index = a.script(SCHEMA + "INSERT INTO notes VALUES(1, 'first', 0)")
    root = a.sql("SELECT rootpage FROM sqlite_schema WHERE name = 'tags'")[0][0]
    point_at = "UPDATE sqlite_schema SET rootpage = %d WHERE name = 'tags';"
    a.script("PRAGMA writable_schema = ON;" + point_at % 10 ** 6 + point_at % root + "UPDATE notes SET body = 'second'")
    events = changes(a.path, "--after", index)
    assert len(events) == 3 and "error" in events[0] and "error" not in events[2]
    assert [c["before"]["body"] for c in events[2]["changes"]] == ["first"]
    a.serve.says("cannot decode the transaction")


def test_a_consumer_is_told_that_its_member_has_no_majority(box):
    a, b = cluster_of(box, n=2)
    follower = Follower(box, a.path, "--after", 0)
    follower.await_index(a.script(SCHEMA))
    b.kill()
    wait_until("a warning", lambda: "cannot reach a majority" in "".join(follower.stderr))
    b.start()
    follower.await_index(a.script(LAST))


def test_a_second_process_takes_the_feed_over(box):
    a = Node(box, "a")
    follower = Follower(box, a.path, "--after", 0, "--timeout", "20s")
    a.script(SCHEMA)
    Daemon(box, "serve", a.path, "--changes").says("members: ")
    a.start_writing()
    a.await_commits(20)
    a.serve.kill9()
    a.await_commits(20)
    a.stop_writing()
    assert Copy().apply(follower.await_index(a.script(LAST))).content() == a.content()
