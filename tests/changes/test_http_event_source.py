"""The EventSource of Chromium and that of Node.js follow GET /changes through a load balancer, while members fail."""
import json

import pytest

from balancer import Balancer
from cluster import Process, wait_until
from event_streams import await_feed, feeding_cluster, feeding_server, open_streams
from browser import start_chromium

# `report` takes what the client has seen.
FOLLOW = """
const source = new EventSource(url);
source.onopen = () => report({open: true});
source.onmessage = (message) => report({id: message.lastEventId, event: JSON.parse(message.data)});
source.onerror = () => report({closed: source.readyState === EventSource.CLOSED});
"""


class Client:
    def count(self, key):
        return sum(key in report for report in self.reports())

    def has_given_up(self):
        return {"closed": True} in self.reports()

    def values(self):
        assert not self.has_given_up()
        messages = [report for report in self.reports() if "event" in report]
        assert all(message["id"] == message["event"]["cursor"] for message in messages)
        return [change["after"]["a"] for message in messages for change in message["event"]["changes"]]


class Chromium(Client):
    def __init__(self):
        self.browser = start_chromium()

    def follow(self, url, path):
        self.browser.get(url + "/ping")
        self.browser.execute_script("window.reports = []; const url = arguments[0], report = (r) => reports.push(r);" +
                                    FOLLOW, path)

    def reports(self):
        return self.browser.execute_script("return reports")


class Node(Client):
    COMMAND = ["node", "--experimental-eventsource", "--no-warnings", "-e"]

    def __init__(self, box):
        self.box = box

    def follow(self, url, path):
        start = """const url = process.argv[1], report = (r) => console.error(JSON.stringify(r));
                   setInterval(() => {}, 60000); // Node.js would exit while it waits to reconnect"""
        self.process = Process(self.box, [*self.COMMAND, start + FOLLOW, url + path], name="node")

    def reports(self):
        return [json.loads(line) for line in self.process.stderr]


@pytest.fixture(params=["chromium", "node"])
def client(request, box):
    if request.param == "node":
        yield Node(box)
    else:
        chromium = Chromium()
        yield chromium
        chromium.browser.quit()


def insert(server, value):
    """It may be repeated, because the first attempt can meet an election."""
    def commits():
        response = server.post("/db/execute", [["INSERT OR IGNORE INTO t VALUES(?)", value]])
        return response.status == 200 and "error" not in response.text
    wait_until("%s commits" % server.name, commits)


def test_it_moves_between_members_without_a_gap_or_a_repeat(box, client):
    members = feeding_cluster(box)
    members[0].execute("CREATE TABLE t(a UNIQUE)")
    with Balancer(members) as balancer:
        client.follow(balancer.url, "/changes?table=t")
        wait_until("the stream is open", lambda: client.count("open"))

        # The first failure comes before any event, so only the id at the start of the stream prevents a gap.
        written = []
        for how in ["kill9", "stop", "kill9"]:
            wait_until("only the client has a stream", lambda: sum(map(open_streams, members)) == 1)
            victim = max(members, key=open_streams)
            getattr(victim, how)()
            for _ in range(3):
                written.append(len(written))
                insert(members[members.index(victim) - 1], written[-1])
            wait_until("the client has everything", lambda: len(client.values()) >= len(written))
            await_feed(victim.restart().up())
        assert client.values() == written


def test_it_outlasts_a_member_without_a_majority(box, client):
    first, *others = feeding_cluster(box)
    first.execute("CREATE TABLE t(a UNIQUE)")
    client.follow(first.url, "/changes?table=t")
    wait_until("the stream is open", lambda: client.count("open"))
    for member in others:
        member.kill9()
    wait_until("it has been sent away three times", lambda: client.count("closed") >= 3)

    first.freeze()
    for member in others:
        member.restart()
    insert(others[0].up(), "meanwhile")
    first.thaw()
    wait_until("the client has the row", lambda: client.values() == ["meanwhile"])


def test_it_gives_up_at_a_cursor_that_cannot_be_served(box, client):
    client.follow(feeding_server(box).url, "/changes?after=1-0123456789abcdef")
    wait_until("it gives up", client.has_given_up)
    assert client.count("event") == 0
