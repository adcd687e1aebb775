"""A consumer of GET /changes that moves between members while they fail."""
import http.client
import itertools
import json
import random
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest

from cluster import wait_until
from event_streams import ACCEPT, Broken, Stream, await_feed, feeding_cluster

SCHEMA = ["CREATE TABLE notes(id INTEGER PRIMARY KEY, body, n)", "CREATE TABLE tags(name PRIMARY KEY, n) WITHOUT ROWID"]
MANY_NOTES = ("WITH RECURSIVE s(i) AS (SELECT 1000 UNION ALL SELECT i + 1 FROM s LIMIT 4000) "
              "REPLACE INTO notes SELECT i, hex(randomblob(40)), 0 FROM s")
CONNECTION_ERRORS = (OSError, http.client.HTTPException, Broken)


def random_statement(rng):
    key, tag = rng.randrange(300), "tag %d" % rng.randrange(30)
    return rng.choices([
        ["REPLACE INTO notes VALUES(?, hex(randomblob(?)), ?)", key, rng.choice([3, 5000]), rng.getrandbits(63)],
        ["UPDATE notes SET n = n / 2 + 1 WHERE id BETWEEN ?1 AND ?1 + 20", key],
        ["DELETE FROM notes WHERE id = ?", key],
        ["INSERT INTO tags VALUES(?, 1) ON CONFLICT DO UPDATE SET n = n + 1", tag],
        ["DELETE FROM tags WHERE name = ?", tag],
        [MANY_NOTES]], [100, 30, 30, 60, 10, 1])[0]


def write(member, seed, stop):
    """It goes on after any error, because its member is killed."""
    rng = random.Random(seed)
    while not stop.wait(0.005):
        try:
            member.post("/db/execute?transaction", [random_statement(rng) for _ in range(rng.choice([1, 1, 4]))])
        except CONNECTION_ERRORS:
            stop.wait(0.05)


class Consumer:
    """Rebuilds the tables. An event that is missing, repeated or out of order fails an assertion."""

    def __init__(self, members):
        self.turns = itertools.cycle(members)
        self.tables = {}
        self.last, self.last_id = {"index": 0, "more": False}, None
        self.member, self.events, self.moves_inside_transaction = None, 0, 0

    def apply(self, event):
        assert event["index"] == self.last["index"] if self.last["more"] else event["index"] > self.last["index"]
        assert "error" not in event
        self.tables.update({item["name"]: {} for item in event["schema"]})
        for change in event["changes"]:
            rows, (key,) = self.tables[change["table"]], change["key"].values()
            assert rows.pop(key, None) == change["before"]
            if change["after"]:
                rows[key] = change["after"]
        self.last = event
        self.events += 1

    def read(self, stream):
        """Returns True at the last event. It leaves a member by itself after the first part of a transaction."""
        while (fields := stream.block()) is not None:
            self.last_id = fields["id"]
            if "event" not in fields:
                is_first_part = not self.last["more"]
                self.apply(json.loads(fields["data"]))
                if self.last["more"] and is_first_part:
                    self.moves_inside_transaction += 1
                    break
                if "the_end" in self.tables:
                    return True
        return False

    def run(self, gives_up):
        while not gives_up.wait(0.02):
            member, stream = next(self.turns), None
            try:
                stream = Stream(member, "/changes?after=0", self.last_id, ACCEPT)
                self.member = member
                if self.read(stream):
                    return
            except CONNECTION_ERRORS:
                pass
            finally:
                if stream:
                    stream.close()

    def rows(self, table):
        return [list(row.values()) for _, row in sorted(self.tables[table].items())]


def commit(member, sql):
    wait_until("%s commits" % member.name, lambda: "error" not in (r := member.post("/db/execute", [sql])).text and
               r.status == 200, 60)


@pytest.mark.long
def test_a_consumer_rebuilds_the_database_while_members_are_killed(box):
    members = feeding_cluster(box)
    members[0].execute(*SCHEMA)
    consumer, stop, gives_up = Consumer(members), threading.Event(), threading.Event()
    with ThreadPoolExecutor(len(members) + 1) as pool:
        following = pool.submit(consumer.run, gives_up)
        writers = [pool.submit(write, member, seed, stop) for seed, member in enumerate(members)]

        def await_events(more):
            wanted = consumer.events + more
            wait_until("more events", lambda: following.result() if following.done() else consumer.events >= wanted, 90)

        def leader():
            return wait_until("a leader", lambda: [m for m in members if m.get("/status").json["store"]["raft"]["state"]
                                                   == "Leader"])[0]
        try:
            for choose in [lambda: consumer.member, leader] * 3:
                await_events(40)
                victim = choose()
                victim.kill9()
                commit(members[members.index(victim) - 1], MANY_NOTES)
                await_events(40)
                await_feed(victim.restart().up())
            stop.set()
            for writer in writers:
                writer.result()
            commit(members[0], "CREATE TABLE IF NOT EXISTS the_end(a)")
            wait_until("the consumer has everything", following.done, 90)
            following.result()
        finally:
            stop.set()
            gives_up.set()
            if not following.done():
                consumer.member.kill9()

    assert consumer.moves_inside_transaction >= 6
    for member, table in itertools.product(members, ["notes", "tags"]):
        assert consumer.rows(table) == member.rows("SELECT * FROM %s ORDER BY 1" % table)


def test_a_member_without_a_majority_sends_its_consumers_away(box):
    first, *others = feeding_cluster(box)
    stream = Stream(first)
    first.execute("CREATE TABLE t(a)")
    cursor = stream.event()["cursor"]
    for member in others:
        member.kill9()
    assert stream.message() is None and stream.last_id == cursor
    assert b"majority" in stream.rest and stream.rest.endswith(b"\nretry: 1000\n")
    refused = first.get("/changes?after=" + cursor)
    assert refused.status == 503 and "majority" in refused.text
    assert Stream(first, "/changes?after=0").event()["cursor"] == cursor


def test_a_member_that_is_behind_the_cursor_waits(box):
    members = feeding_cluster(box)
    members[0].execute("CREATE TABLE t(a)")
    ahead = members[0].rows("SELECT dust_index()")[0][0] + 10
    stream = Stream(members[1], "/changes?after=%d" % ahead)
    assert stream.block()["id"].startswith("%d-" % ahead)
    indexes = [members[0].post("/db/execute?raft_index", ["INSERT INTO t VALUES(%d)" % i]).json["raft_index"]
               for i in range(15)]
    wanted = [index for index in indexes if index > ahead]
    assert wanted and [stream.event()["index"] for _ in wanted] == wanted
