"""An error in the log means that something is wrong: ordinary operations, with every service on, log none."""
import contextlib
import http.client
import http.server
import json
import os
import shutil
import socket
import struct
import threading

import pytest

import tool
from cluster import PYTHON, SLOW, address, wait_until
from services import Service, is_ready

WRITER = """
import sqlite3, sys, time
while True:
    try:
        db = sqlite3.connect(sys.argv[1], isolation_level=None)
        db.execute("CREATE TABLE IF NOT EXISTS ticks(v)")
        db.execute("INSERT INTO ticks VALUES(1)")
        db.close()
    except sqlite3.Error:
        pass
    time.sleep(0.05)
"""


class Accepting(http.server.BaseHTTPRequestHandler):
    def do_POST(self):
        self.rfile.read(int(self.headers["Content-Length"]))
        self.send_response(204)
        self.end_headers()

    def log_message(self, *_):
        pass


@pytest.fixture
def webhook():
    with http.server.ThreadingHTTPServer(("127.0.0.1", 0), Accepting) as server:
        threading.Thread(target=server.serve_forever, args=[0.02], daemon=True).start()
        yield "http://127.0.0.1:%d/" % server.server_port
        server.shutdown()


class Members:
    """Three to begin with, and room for a fourth."""

    def __init__(self, box, command, webhook):
        self.box, self.command, self.webhook = box, command, webhook
        self.binds, self.https = [address() for _ in range(4)], [address() for _ in range(4)]
        self.running, self.started = {}, []

    def path(self, i, name="app.db"):
        return self.box.path(f"m{i}/{name}")

    def start(self, i):
        os.makedirs(self.box.path(f"m{i}"), exist_ok=True)
        flags = ["--bind", self.binds[i], "--join", ",".join(self.binds[:3]), "--bootstrap-expect", 3, "--changes",
                 "--archive", "file://" + self.box.path("archive"), "--webhook", self.webhook, "--http", self.https[i],
                 "--log-format", "json"]
        args = ([self.path(i), *flags] if self.command == "serve" else
                ["--db", self.path(i), *flags, "--lock", "job", "--", PYTHON, "-c", WRITER, self.path(i)])
        self.running[i] = Service(self.box, self.command, *args, name=f"m{i}")
        self.started.append(self.running[i])

    def stop(self, *which):
        for i in which:
            self.running[i].p.terminate()
        for i in which:
            self.running.pop(i).exit_code()

    def id(self, i):
        return tool.status(self.path(i))["id"]

    def settle(self):
        for i in self.running:
            wait_until(f"m{i} is ready", lambda: is_ready(self.path(i)), 60, 0.1)
            wait_until("all vote", lambda: [m["role"] for m in tool.as_json("members", self.path(i))] ==
                       ["voter"] * len(self.running), 60, 0.1)
            tool.run("sql", "CREATE TABLE IF NOT EXISTS t(v); INSERT INTO t VALUES(1)", self.path(i))

    def errors(self):
        lines = [(s.name, json.loads(line)) for s in self.started for line in s.stderr]
        return [f"{name}: {line['message']}" for name, line in lines if line["level"] == "error"]


@contextlib.contextmanager
def clients(addresses):
    """They write and read on every member that answers."""
    done = threading.Event()

    def use(at):
        while not done.wait(0.05):
            for route, sql in (("execute", "INSERT INTO t VALUES(2)"), ("query?level=strong", "SELECT max(v) FROM t")):
                client = http.client.HTTPConnection(at, timeout=5 * SLOW)
                with contextlib.closing(client), contextlib.suppress(OSError, http.client.HTTPException):
                    client.request("POST", "/db/" + route, json.dumps([sql]), {"Content-Type": "application/json"})
                    client.getresponse().read()

    threads = [threading.Thread(target=use, args=[at]) for at in addresses]
    for thread in threads:
        thread.start()
    try:
        yield
    finally:
        done.set()
        for thread in threads:
            thread.join()


def hang_up_on(at, request):
    host, port = at.split(":")
    with socket.create_connection((host, int(port))) as client, contextlib.suppress(TimeoutError):
        client.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
        client.sendall(request.replace("HOST", at).encode())
        client.settimeout(0.2)
        client.recv(1)


def operate(box, members):
    members.start(2)
    members.running[2].says("waiting to")
    members.start(0)
    members.start(1)
    members.settle()

    for i in range(3):
        members.stop(i)
        members.start(i)
        members.settle()
    for i in range(2):
        tool.run("transfer", str(members.id(i)), members.path(0))
        members.settle()

    endless = "WITH+RECURSIVE+n(i)+AS+(SELECT+1+UNION+ALL+SELECT+i+FROM+n)+SELECT+count(*)+FROM+n"
    for request in ("GET /changes HTTP/1.1\r\nHost: HOST\r\nAccept: text/event-stream\r\n\r\n",
                    f"GET /db/query?q={endless} HTTP/1.1\r\nHost: HOST\r\n\r\n",
                    "POST /db/execute HTTP/1.1\r\nHost: HOST\r\nContent-Length: 100\r\n\r\n["):
        hang_up_on(members.https[0], request)
    hang_up_on(members.binds[0], "")

    user = box.worker("user")
    user.open(f"file:{members.path(0, 'more.db')}?vfs=dust&member={members.path(0)}", uri=True)
    user.script("CREATE TABLE t(v); INSERT INTO t VALUES(1)")
    user.close()
    tool.run("rename", members.path(0, "more.db"), members.path(0, "renamed.db"))
    members.settle()
    tool.run("drop", members.path(0, "renamed.db"))
    members.settle()

    members.start(3)
    members.settle()
    tool.run("remove", str(members.id(2)), members.path(0))
    members.running[2].says("removed")
    members.stop(2)
    members.settle()

    members.stop(1)  # and is replaced at its address
    shutil.rmtree(box.path("m1"))
    members.start(1)
    members.settle()

    members.stop(0, 1, 3)
    members.start(3)
    members.running[3].says("HTTP API")
    members.start(1)
    members.start(0)
    members.settle()
    for i in (0, 1, 3):
        members.stop(i)


@pytest.mark.parametrize("command", ["serve", "run"])
def test_ordinary_operations_log_no_error(box, command, webhook):
    members = Members(box, command, webhook)
    with clients(members.https):
        operate(box, members)
    assert not members.errors(), "\n".join(members.errors())


def test_a_failed_start_logs_only_its_cause(box):
    with open(box.path("key"), "w") as f:
        f.write("no key\n")
    os.chmod(box.path("key"), 0o600)
    said = tool.run("serve", box.path("a.db"), "--bind", address(), "--keyfile", box.path("key"), code=1)
    assert all("is not a key" in line for line in said.splitlines()), said
