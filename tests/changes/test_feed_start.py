"""What is committed while a feed starts is delivered, or else covered by an event for the gap."""
import contextlib
import os
import sqlite3
from collections.abc import Iterator

import pytest

from archived import Daemon
from cluster import wait_until
from feeds import Follower, Node, attempt_changes, changes
from receiver import Receiver, holder_of, insert

TABLE = "CREATE TABLE t(id INTEGER PRIMARY KEY, v)"
MISSING = "are missing, because the feed had no copy"


@pytest.fixture
def receiver() -> Iterator[Receiver]:
    with contextlib.closing(Receiver()) as r:
        yield r


class Plain(Node):
    """A member that has had no feed yet, and whose starts do not wait for one."""

    def start(self, has_feed=False):
        return super().start(has_feed=False)

    def restart(self, *flags):
        self.stop()
        self.flags += flags
        return self.start()


@contextlib.contextmanager
def stalled_store(data_dir: str) -> Iterator[None]:
    """The member's feed cannot begin to copy meanwhile."""
    with contextlib.closing(sqlite3.connect(os.path.join(data_dir, "changes"), isolation_level=None)) as store:
        store.execute("BEGIN EXCLUSIVE")
        yield


def ids(events):
    return [change["key"]["id"] for event in events for change in event["changes"]]


def start_copying(box, receiver):
    """Returns a member whose feed is in the middle of its first copy, which has a small database after a large one."""
    a = Plain(box, "a")
    a.script(TABLE + "; INSERT INTO t VALUES(100, zeroblob(60000000))")
    a.script(TABLE, database="small.db")
    a.stop()
    a.flags += ["--webhook", receiver.url]
    a.serve = Daemon(box, "serve", a.served, *a.flags, name="a")
    a.program, a.opened = box.worker("a-program"), set()
    wal = os.path.join(a.data_dir, "changes-wal")
    wait_until("a copy", lambda: os.path.exists(wal) and os.path.getsize(wal) > 1 << 20, 60)
    return a


def test_commits_during_the_first_copy_are_delivered(box, receiver):
    a = start_copying(box, receiver)
    a.script("INSERT INTO t VALUES(1, 1)", database="small.db")
    a.script(TABLE + "; INSERT INTO t VALUES(2, 1)", database="added.db")
    insert(a, 3)
    assert receiver.await_id(3) == [1, 2, 3] and not receiver.errors()
    events = changes(a.dir)
    assert ids(events) == [1, 2, 3] and not any("error" in event for event in events)


def test_a_kill_during_the_first_copy_hides_no_commit(box, receiver):
    a = start_copying(box, receiver)
    index = a.script("INSERT INTO t VALUES(1, 1)", database="small.db")
    a.kill()
    a.start()
    wait_until("a message", lambda: receiver.messages, 60)
    assert receiver.ids() == [1] or (MISSING in receiver.errors()[0] and receiver.messages[0]["index"] >= index)


@pytest.mark.parametrize("database, is_killed", [("app.db", False), ("other.db", False), ("app.db", True)])
def test_a_commit_before_the_copy_is_covered_by_a_gap(box, receiver, database, is_killed):
    a = Plain(box, "a")
    a.script(TABLE, database=database)
    with stalled_store(a.data_dir):
        a.restart("--webhook", receiver.url)
        follower = Follower(box, a.file(database), "--table", "t", "--timeout", "100s")
        insert_into = "INSERT INTO t VALUES(%d, 1)"
        first = a.script(insert_into % 1, database=database)
        missed = a.script(insert_into % 2, database=database)
        if is_killed:
            a.kill()
        else:
            wait_until("a waiting follower", lambda: "waiting: " in "".join(follower.stderr), 60)
    if is_killed:
        a.start()
    gap = wait_until("the gap", lambda: attempt_changes(a.file(database)).stdout and changes(a.file(database)), 60)[0]
    assert MISSING in gap["error"] and gap["index"] >= missed and gap["database"] == database and not gap["changes"]
    last = a.script(insert_into % 3, database=database)
    assert ids(changes(a.file(database), "--after", gap["cursor"])) == [3]
    assert "too old" in attempt_changes(a.file(database), "--after", first).stderr
    assert receiver.await_id(3) == [3] and [MISSING in error for error in receiver.errors()] == [True]
    if not is_killed:
        assert [MISSING in event.get("error", "") for event in follower.await_index(last)] == [True, False]


def test_a_slow_start_without_a_commit_is_no_gap(box, receiver):
    a = Plain(box, "a")
    a.script(TABLE)
    a.script(TABLE, database="other.db")
    with stalled_store(a.data_dir):
        a.restart("--webhook", receiver.url)
    holder_of([a])
    insert(a, 1)
    assert receiver.await_id(1) == [1] and not receiver.errors()
    assert [event.get("error") for event in changes(a.dir)] == [None]


def test_a_quicker_member_does_not_begin_the_webhook_after_a_slower_one(box, receiver):
    a = Plain(box, "a")
    a.script(TABLE)
    with stalled_store(a.data_dir):
        a.restart("--webhook", receiver.url)
        missed = a.script("INSERT INTO t VALUES(1, 1)")
        b = Node(box, "b", "--webhook", receiver.url, join=a)
        insert(b, 2)
        receiver.await_id(2)
    first = receiver.messages[0]
    assert receiver.ids() == [1, 2] or ("error" in first["events"][0] and first["index"] >= missed)


def test_a_feed_that_begins_again_says_so(box):
    a = Node(box, "a")
    index = a.script(TABLE + "; INSERT INTO t VALUES(1, 1)")
    a.stop()
    with open(os.path.join(a.data_dir, "changes"), "r+b") as store:
        store.write(b"\xff" * 100)
    insert(a.start(), 2)
    events = changes(a.path)
    assert MISSING in events[0]["error"] and events[0]["index"] >= index and ids(events) == [2]
