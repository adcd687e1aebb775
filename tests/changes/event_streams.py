"""A client of GET /changes, and members that serve it."""
import base64
import http.client
import json
import os
import sys
import time

from cluster import ROOT, SLOW, wait_until

sys.path.append(os.path.join(ROOT, "tests", "http"))

from api import Server, start_cluster  # noqa: E402

ACCEPT = {"Accept": "text/event-stream"}


class Broken(Exception):
    """The connection has ended before the body."""


class Stream:
    """It reads only when asked. `last_id` is what an EventSource would send as Last-Event-ID."""

    def __init__(self, server, path="/changes", last_id=None, headers=None, login=None, timeout=30):
        headers, login = dict(headers or {}), login or server.login
        if last_id is not None:
            headers["Last-Event-ID"] = last_id
        if login:
            headers["Authorization"] = "Basic " + base64.b64encode(login.encode()).decode()
        self.last_id, self.rest, self.unread = last_id, b"", bytearray()
        self.connection = server.connect(timeout)
        self.connection.request("GET", path, headers=headers)
        self.response = self.connection.getresponse()
        self.status, self.headers = self.response.status, self.response.headers

    def close(self):
        self.response.close()
        self.connection.close()

    def block(self):
        """The fields up to the next empty line. None at the end, and `rest` then has what came after the last one."""
        assert self.status == 200, (self.status, self.response.read())
        searched = 0
        while (end := self.unread.find(b"\n\n", searched)) < 0:
            searched = max(len(self.unread) - 1, 0)
            try:
                more = self.response.read1(1 << 16)
            except (http.client.IncompleteRead, ConnectionError) as e:
                self.rest = bytes(self.unread)
                raise Broken from e
            if not more:
                self.rest = bytes(self.unread)
                return None
            self.unread += more
        lines = self.unread[:end].decode().split("\n")
        del self.unread[:end + 2]
        fields = dict(line.split(": ", 1) for line in lines)
        assert len(fields) == len(lines), lines
        self.last_id = fields.get("id", self.last_id)
        return fields

    def message(self):
        """The next block that is more than a cursor, or None at the end."""
        until = time.monotonic() + 60 * SLOW
        while (fields := self.block()) is not None and fields.get("event") == "cursor":
            assert time.monotonic() < until, "only heartbeats come"
        return fields

    def cursor(self):
        """The data of the next block, which only moves the cursor."""
        fields = self.block()
        data = json.loads(fields["data"])
        assert (fields["event"], data["cursor"], data["changes"]) == ("cursor", fields["id"], [])
        return data

    def event(self):
        fields = self.message()
        assert fields is not None and list(fields) == ["data", "id"], (fields, self.rest)
        event = json.loads(fields["data"])
        assert event["cursor"] == fields["id"]
        return event

    def rows(self):
        """The table and the new values of each change in the next event."""
        return [(change["table"], *change["after"].values()) for change in self.event()["changes"]]


def open_streams(server):
    return next(int(line.split()[1]) for line in server.get("/metrics").text.splitlines()
                if line.startswith("dust_http_change_streams "))


def await_feed(server):
    def runs():
        stream = Stream(server, "/changes?all")
        stream.close()
        return stream.status == 200
    wait_until("the feed of %s runs" % server.name, runs)
    return server


def feeding_server(box, *flags, **how):
    return await_feed(Server(box, flags=["--changes", *flags], **how).up())


def feeding_cluster(box, *flags):
    return [await_feed(server) for server in start_cluster(box, flags=["--changes", *flags])]
