"""The feed and the webhook follow a database that is renamed."""
import contextlib
import os

import tool
from cluster import wait_until
from feeds import Node, changes, cluster_of
from receiver import Receiver


def insert(node, name, value):
    os.makedirs(os.path.dirname(node.file(name)), exist_ok=True)
    tool.run("sql", f"CREATE TABLE IF NOT EXISTS t(x); INSERT INTO t VALUES({value})", node.file(name))


def rename(node, old, new):
    node.sql("SELECT dust_rename(?, ?)", old, new)


def story(events):
    """Each inserted value with its database, and what has happened to databases."""
    told = []
    for event in events:
        told += [(item["op"], item.get("old_name"), item["name"]) for item in event["schema"]
                 if item["type"] == "database"]
        told += [(event["database"], change["after"]["x"]) for change in event["changes"] if change["table"] == "t"]
    return told


def test_a_rename_is_an_event_and_later_changes_have_the_new_name(box):
    a = Node(box, "a", serves_directory=True)
    for value, name in enumerate(["x.db", "acme/main.db", "acme/queue.db"]):
        insert(a, name, value)
    rename(a, "x.db", "y.db")
    insert(a, "y.db", 3)
    rename(a, "acme", "apex")
    insert(a, "x.db", 4)
    a.stop()
    insert(a.start(), "apex/main.db", 5)

    events = changes(a.dir)
    told = [("x.db", 0), ("acme/main.db", 1), ("acme/queue.db", 2), ("alter", "x.db", "y.db"), ("y.db", 3),
            ("alter", "acme/main.db", "apex/main.db"), ("alter", "acme/queue.db", "apex/queue.db"), ("x.db", 4),
            ("apex/main.db", 5)]
    assert story(events) == told
    for place, event in enumerate(events):
        assert changes(a.dir, "--after", event["cursor"]) == events[place + 1:]
    assert story(changes(a.file("y.db"))) == told[3:5]
    assert story(changes(a.file("x.db"), "--table", "t")) == [told[0], told[3], told[7]]


def test_a_member_that_has_missed_renames_reports_their_sum(box):
    a, b, c = cluster_of(box, serves_directory=True)
    for value, name in enumerate(["acme/main.db", "apex/main.db", "x.db"]):
        insert(a, name, value)
    c.content()
    cursor = wait_until("the events", lambda: len(story(events := changes(c.dir))) == 3 and events[-1]["cursor"])
    c.stop()
    for old, new in ("acme", "spare"), ("apex", "acme"), ("spare", "apex"), ("x.db", "y.db"):
        rename(a, old, new)
    tool.run("drop", a.file("y.db"))
    insert(a, "apex/main.db", 3)
    a.compact()
    b.compact()
    c.start().serve.says("one merged event")
    insert(c, "acme/main.db", 4)
    assert story(changes(c.dir, "--after", cursor)) == [
        ("drop", None, "x.db"), ("alter", "acme/main.db", "apex/main.db"), ("alter", "apex/main.db", "acme/main.db"),
        ("apex/main.db", 3), ("acme/main.db", 4)]


def test_the_webhook_sends_each_change_once_under_the_name_of_its_time(box):
    with contextlib.closing(Receiver()) as receiver:
        a = Node(box, "a", "--webhook", receiver.url, serves_directory=True)
        insert(a, "x.db", 1)
        rename(a, "x.db", "y.db")
        insert(a, "y.db", 2)
        receiver.await_id(2)
        assert [(message["database"], [event.get("reason") or event["after"]["x"] for event in message["events"]])
                for message in receiver.messages] == [("x.db", [1]), ("y.db", ["database_renamed"]), ("y.db", [2])]
