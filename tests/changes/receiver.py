"""A receiver for rqlite's change data capture on loopback, and members that send to it."""
import base64
import http.server
import json
import sqlite3
import ssl
import struct
import threading
import time
from dataclasses import dataclass
from pathlib import Path

import tool
from cluster import SLOW, free_port, wait_until
from feeds import content_of
from row_oracle import quote

LOCK = "dust.webhook"


@dataclass
class Request:
    path: str
    headers: object
    size: int
    envelope: dict
    began: float  # when all of it had arrived
    ended: float = float("inf")  # before it was answered
    status: int = 0

    @property
    def member(self):
        return int(self.envelope["node_id"])

    @property
    def indexes(self):
        return [message["index"] for message in self.envelope["payload"]]


class Handler(http.server.BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"

    def do_POST(self):
        size = int(self.headers["Content-Length"])
        if size > self.server.receiver.hangs_up_above:
            self.close_connection = True
            return
        body = self.rfile.read(size)
        if len(body) == size:
            request = Request(self.path, self.headers, size, json.loads(body), time.monotonic())
            status = self.server.receiver.take(request)
        if len(body) < size or status is None:
            self.close_connection = True
            return
        self.send_response(status)
        self.send_header("Content-Length", "0")
        self.end_headers()

    def handle(self):
        try:
            super().handle()
        except (ConnectionError, ssl.SSLError):
            pass  # the member was killed, or has given up

    def log_message(self, *_):
        pass


class Receiver:
    """`messages` has what it accepted, without those whose index is not above the last. `answer` gives the
    status for a request, or None to accept it and hang up."""

    def __init__(self, listens=True, tls=None):
        self.port, self.tls = free_port(), tls
        self.origin = f"{'https' if tls else 'http'}://127.0.0.1:{self.port}"
        self.url = self.origin + "/changes"
        self.answer = lambda request: 200
        self.hangs_up_above = float("inf")  # without reading the body
        self.requests, self.messages = [], []
        self.mutex, self.let_go = threading.Lock(), threading.Event()
        self.server = None
        if listens:
            self.listen()

    def listen(self):
        self.server = http.server.ThreadingHTTPServer(("127.0.0.1", self.port), Handler)
        self.server.receiver = self
        if self.tls:
            self.server.socket = self.tls.wrap_socket(self.server.socket, server_side=True)
        threading.Thread(target=self.server.serve_forever, args=[0.02], daemon=True).start()

    def close(self):
        self.let_go.set()
        if self.server:
            self.server.shutdown()
            self.server.server_close()

    def take(self, request):
        self.requests.append(request)
        status = self.answer(request)
        with self.mutex:
            for message in request.envelope["payload"] if status is None or status < 300 else []:
                if not self.messages or message["index"] > self.messages[-1]["index"]:
                    self.messages.append(message)
        request.status, request.ended = status, time.monotonic()
        return status

    def hold(self, _request, status=503, seconds=300 * SLOW):
        """An answer that comes when `let_go` is set, or after that time."""
        self.let_go.wait(seconds)
        return status

    def events(self):
        return [event for message in list(self.messages) for event in message["events"]]

    def errors(self):
        return [event["error"] for event in self.events() if "error" in event]

    def ids(self):
        return [event["new_row_id"] for event in self.events() if "new_row_id" in event]

    def await_id(self, rowid, timeout=60):
        wait_until(f"the row {rowid} at the receiver", lambda: rowid in self.ids(), timeout)
        return self.ids()

    def senders(self):
        """In the order of their turns."""
        members = [request.member for request in self.requests]
        return [member for i, member in enumerate(members) if i == 0 or member != members[i - 1]]

    def assert_one_member_at_a_time(self):
        last = None
        for request in sorted(self.requests, key=lambda r: r.began):
            assert last is None or request.member == last.member or request.began >= last.ended, (last, request)
            assert request.indexes == sorted(set(request.indexes))
            last = request if last is None or request.ended > last.ended else last

    def rebuild(self, schema, blobs_are):
        """The content of a plain database after all messages. Each row must be as its event says that it was before."""
        def values(row):
            return [base64.b64decode(value) if blobs_are(name, value) else value for name, value in row.items()]

        db = sqlite3.connect(":memory:")
        db.executescript(schema)
        for event in self.events():
            assert "error" not in event, event
            table = quote(event["table"])
            if "before" in event:
                where = " AND ".join(quote(name) + " IS ?" for name in event["before"])
                assert db.execute(f"DELETE FROM {table} WHERE {where}", values(event["before"])).rowcount == 1, event
            if "after" in event:
                row = values(event["after"])
                db.execute(f"INSERT INTO {table} VALUES({', '.join('?' * len(row))})", row)
        return content_of(lambda text: db.execute(text).fetchall())


def member_id(node):
    return int(tool.status(node.served)["id"])


def holder_of(nodes):
    """Waits until one of these running members holds the webhook's lock."""
    def find():
        return [node for node in nodes if node.sql(
            "SELECT 1 FROM dust_locks WHERE name = ? AND member = dust_id() AND state = 'held'", LOCK)]
    return wait_until("a sender", find, 60)[0]


def await_position(nodes, index):
    """The members learn the sender's position five times a second. One that has just joined, and knows only a position
    from before its feed begins, would report a gap."""
    def known_by(node):  # see `struct shared` in tools/dust/changes/feed/state.c
        return struct.unpack_from("Q", Path(node.data_dir, "changes-state").read_bytes(), 8)[0]
    wait_until("all members know the position", lambda: min(map(known_by, nodes)) >= index)


def findings(node):
    """What `dust doctor` says about feeds and the webhook, by the name of the check."""
    found = json.loads(tool.run("doctor", node.served, "--json", code=None))
    return {f["check"]: f for f in found if f["check"].startswith(("webhook", "feed"))}


def lines(node, text):
    return [line for line in node.serve.stderr if text in line]


def insert(node, *rowids, size=1):
    """One transaction for each."""
    for rowid in rowids:
        node.sql("INSERT INTO t VALUES(?, randomblob(?))", rowid, size)
