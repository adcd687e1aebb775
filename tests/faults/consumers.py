"""Two consumers that keep copies of all rows through every fault: one of the change feed, and one of the webhook.

Each change must find its row as it says that the row was. So a change that is missing, repeated or out of order is
noticed when it happens, and not only at the end."""
import base64
import collections
import contextlib
import http.client
import http.server
import json
import threading

from cluster import free_port

FIRST = "app.db"
BODY_LIMIT = 100_000  # of the receiver, in bytes
KEYED_TABLE = "record"  # has `id TEXT PRIMARY KEY`


class Copy:
    """Rows by database, table and rowid. A BLOB is its base64 text."""

    def __init__(self, name, violations):
        self.name, self.violations = name, violations
        self.databases = collections.defaultdict(lambda: collections.defaultdict(dict))
        self.ids = set()  # of KEYED_TABLE, as a consumer has them that knows nothing of rowids
        self.changes = 0

    def wrong(self, text):
        self.violations.append("%s: %s" % (self.name, text[:600]))

    def apply(self, index, database, table, rowid, before, after):
        rows = self.databases[database][table]
        if (had := rows.pop(rowid, None)) != before:
            self.wrong("at index %d, row %d of %s in %s was %.200r, not %.200r" % (
                index, rowid, table, database, had, before))
        if after is not None:
            rows[rowid] = after
        if table == KEYED_TABLE and after is None:
            self.ids.discard(before["id"])
        elif table == KEYED_TABLE:
            self.ids.add(after["id"])
        self.changes += 1

    def rows(self):
        return {(database, table): rows for database, tables in self.databases.items()
                for table, rows in tables.items() if rows}


def as_consumed(value):
    return base64.b64encode(value).decode() if isinstance(value, bytes) else value


def without_wrappers(row):
    return row and {name: value["base64"] if isinstance(value, dict) else value for name, value in row.items()}


class FeedConsumer(threading.Thread):
    """Follows one member at /changes, and goes on from its cursor on the next one when that ends or is silent."""

    SILENCE_S = 3

    def __init__(self, run):
        super().__init__(daemon=True)
        self.members, self.copy = run.members, Copy("feed", run.violations)
        self.cursor, self.index, self.last_error = "0", 0, ""
        self.moves = 0
        self.is_over = threading.Event()

    def take(self, event):
        if "error" in event:
            self.copy.wrong("the event %d has the error %s" % (event["index"], event["error"]))
        for item in event["schema"]:
            if item["type"] == "database":
                self.copy.databases.pop(item["name"], None)
        for change in event["changes"]:
            rowid, = change["key"].values()
            self.copy.apply(event["index"], event["database"], change["table"], rowid,
                            without_wrappers(change["before"]), without_wrappers(change["after"]))
        self.cursor = event["cursor"]
        if not event["more"]:
            self.index = event["index"]

    def follow(self, m):
        connection = http.client.HTTPConnection("127.0.0.1", m.services.port, timeout=self.SILENCE_S)
        with contextlib.closing(connection), contextlib.suppress(OSError, http.client.HTTPException):
            connection.request("GET", "/changes?all&after=" + self.cursor)
            response, name = connection.getresponse(), b""
            if response.status != 200:
                self.last_error = response.read().decode()
            for line in response:
                if line.startswith(b"data: ") and line.endswith(b"\n") and not name:
                    self.take(json.loads(line.removeprefix(b"data: ")))
                name = line if line.startswith(b"event:") else name if line.strip() else b""
                if self.is_over.is_set():
                    return

    def run(self):
        while not self.is_over.wait(0.05):
            self.follow(self.members[self.moves % len(self.members)])
            self.moves += 1

    def close(self):
        self.is_over.set()
        self.join()


class Handler(http.server.BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"

    def do_POST(self):
        size = int(self.headers["Content-Length"])
        body = self.rfile.read(size)
        if len(body) < size:  # the sender was killed
            self.close_connection = True
            return
        self.send_response(self.server.receiver.answer(body))
        self.send_header("Content-Length", "0")
        self.end_headers()

    def handle(self):
        try:
            super().handle()
        except ConnectionError:
            pass

    def log_message(self, *_):
        pass


class WebhookReceiver:
    """It refuses large requests, and all requests while `is_down`. It drops what it has had, as the manual says."""

    def __init__(self, run):
        self.copy, self.mutex = Copy("webhook", run.violations), threading.Lock()
        self.index = self.too_large = 0
        self.parts = []
        self.is_down = False
        self.server = http.server.ThreadingHTTPServer(("127.0.0.1", free_port()), Handler)
        self.server.receiver = self
        self.url = "http://127.0.0.1:%d/" % self.server.server_port
        threading.Thread(target=self.server.serve_forever, daemon=True).start()

    def answer(self, body):
        with self.mutex:
            if self.is_down:
                return 503
            if len(body) > BODY_LIMIT:
                self.too_large += 1
                return 413
            for message in json.loads(body)["payload"]:
                self.take(message)
            return 200

    def take(self, message):
        """The parts of a transaction are collected, because another sender begins it again."""
        index, offset = message.get("transaction", message["index"]), message.get("offset", 0)
        if index <= self.index:
            return
        if offset > len(self.parts):
            self.copy.wrong("a part of %d begins at event %d, after only %d" % (index, offset, len(self.parts)))
        self.parts[offset:] = message["events"]
        if not message.get("more"):
            for event in self.parts:
                self.apply(index, event.get("database", message.get("database", FIRST)), event)
            self.index, self.parts = index, []

    def apply(self, index, database, event):
        if event.get("reason") == "database_dropped":
            self.copy.databases.pop(database, None)
        elif "error" in event:
            self.copy.wrong("the message %d has the error %s" % (index, event["error"]))
        else:
            self.copy.apply(index, database, event["table"], event.get("new_row_id", event.get("old_row_id", 0)),
                            event.get("before"), event.get("after"))

    def close(self):
        self.server.shutdown()
        self.server.server_close()
