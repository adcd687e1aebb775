"""The manual's HAProxy and keepalived, on three machines with the manual's addresses.

A POST to the floating address that begins while no copy of the program runs must succeed, and be applied once."""
import concurrent.futures
import ctypes
import fcntl
import http.client
import http.server
import itertools
import json
import os
import re
import select
import socket
import socketserver
import statistics
import threading
import time
from pathlib import Path

import pytest

from cluster import DUST, PYTHON, SLOW, scaled, wait_until
from containers import Namespace, skip_without_bridges
from machines import Machine
from manual import ROOT, blocks
from process_tree import children, kill_tree, signal_all
from tool import run

HAPROXY, KEEPALIVED = [block.text for block in blocks((ROOT / "docs/production.md").read_text())
                       if block.heading == "Hold requests with HAProxy"]
ADDRESSES = re.findall(r"server \w+ ([\d.]+):8000 check", HAPROXY)
FLOATING = re.search(r"virtual_ipaddress \{\s*(\S+)", KEEPALIVED)[1]
PRIORITY = re.search(r"priority (\d+) +# (\d+) and (\d+)", KEEPALIVED)
CLONE_NEWNET = 0x40000000
POSTS_AT_LEAST = 5  # in each outage, before the next copy may listen

# `POST /N` adds a row N, even if there is one. It does not listen while the test has locked the file `gate`.
SERVER = """
import fcntl, os, socketserver, sqlite3, sys, threading
from http.server import BaseHTTPRequestHandler

db = sqlite3.connect("data/app.db", timeout=60, isolation_level=None, check_same_thread=False)
db.execute("CREATE TABLE IF NOT EXISTS posts(number)")
writing = threading.Lock()
with open("../gate") as gate:
    fcntl.flock(gate, fcntl.LOCK_SH)

class Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"

    def do_POST(self):
        assert self.rfile.read(int(self.headers["Content-Length"])) == b"a body"
        with writing:
            db.execute("INSERT INTO posts VALUES(?)", (int(self.path[1:]),))
        answer = f"{sys.argv[1]} {os.getpid()}".encode()
        self.send_response_only(200)
        self.send_header("Content-Length", len(answer))
        self.end_headers()
        self.wfile.write(answer)

class Server(socketserver.ThreadingTCPServer):
    allow_reuse_address = daemon_threads = True
    request_queue_size = 1000

    def handle_error(self, *_):
        if not isinstance(sys.exc_info()[1], ConnectionResetError):  # HAProxy ends its checks like that
            super().handle_error(*_)

Server((sys.argv[1], 8000), Handler).serve_forever()
"""

# Each machine has its own /run and its own list of processes. keepalived takes a peer that is starved of the processor
# for a dead one, so other tests must not come before it.
PROXY = ["unshare", "--pid", "--fork", "--mount-proc", "sh", "-ec", """
    mount -t tmpfs tmpfs /run
    /usr/sbin/haproxy -db -f haproxy.cfg &
    nice -n -15 /usr/sbin/keepalived --vrrp --dont-fork --log-console --no-syslog -f "$PWD/keepalived.conf" &
    wait
"""]


class Member(Machine):
    def __init__(self, box, switch, number):
        self.ip, self.switch, self.number = ADDRESSES[number], switch, number
        super().__init__(box, "abc"[number], self.ip + ":4001", [ip + ":4001" for ip in ADDRESSES])
        self.env = {**self.member_variables(), "DUST_KEYFILE": box.path("cluster.key")}
        self.namespace = None
        (self.folder / "data").mkdir()
        (self.folder / "haproxy.cfg").write_text(HAPROXY)
        (self.folder / "keepalived.conf").write_text(
            KEEPALIVED.replace(PRIORITY[0], f"priority {PRIORITY[number + 1]} #"))

    def power_on(self):
        self.namespace = Namespace()
        self.prefix = self.namespace.enter
        self.switch.ip(f"link add port{self.number} type veth peer name eth0 netns {self.namespace.holder.pid}",
                       f"link set port{self.number} master bridge0 up")
        self.namespace.ip(f"link set eth0 address 02:00:00:00:00:0{self.number} up", f"addr add {self.ip}/24 dev eth0")
        self.spawn(*PROXY)
        self.start_dust()

    def start_dust(self):
        self.spawn(DUST, "run", "--data", "data", "--", PYTHON, "-I", "../server.py", self.ip)

    def kill_dust(self):
        kill_tree(self.processes.pop())

    def power_off(self):
        """The cable goes first, so that the others hear nothing of it."""
        if self.namespace:
            self.switch.ip(f"link del port{self.number}")
            self.kill()
            self.namespace.close()
            self.namespace = None

    def has_address(self):
        return self.namespace and FLOATING + "/" in self.output_of("ip", "address")

    def query(self, sql):
        done = self.attempt(DUST, "sql", "--json", "--consistency", "linearizable", sql, "data/app.db")
        return [value for row in json.loads(done.stdout) for value in row.values()] if done.returncode == 0 else None


class Clients:
    """They never repeat a request, and keep their connections open if they may."""

    def __init__(self, switch):
        self.numbers = itertools.count()
        self.own = threading.local()
        self.threads = concurrent.futures.ThreadPoolExecutor(1000, initializer=self._enter, initargs=[switch])

    def _enter(self, switch):
        with open(f"/proc/{switch.holder.pid}/ns/net") as namespace:
            assert ctypes.CDLL(None).setns(namespace.fileno(), CLONE_NEWNET) == 0
        self.own.connection = http.client.HTTPConnection(FLOATING, timeout=60 * SLOW)

    def _post(self, number):
        self.own.connection.request("POST", f"/{number}", b"a body")
        answer = self.own.connection.getresponse()
        body = answer.read().decode()
        assert answer.status == 200, body
        return body.split()

    def post(self):
        """A future for the address and the pid of the copy that answers."""
        return self.threads.submit(self._post, next(self.numbers))


class Cluster:
    def __init__(self, box, switch):
        run("key", box.path("cluster.key"))
        Path(box.path("server.py")).write_text(SERVER)
        self.gate = Path(box.path("gate"))
        self.gate.touch()
        self.members = [Member(box, switch, number) for number in range(3)]
        self.clients = Clients(switch)
        self.outages = {}  # for each kind, the POSTs and the seconds of each

    def owner(self):
        """The machine with the floating address."""
        def find():
            found = [member for member in self.members if member.has_address()]
            return len(found) == 1 and found[0]

        return wait_until("one machine has the floating address", find, every=0.1)

    def holder(self):
        """The machine that runs the program, and the program's pid."""
        ip, pid = self.clients.post().result()
        return self.members[ADDRESSES.index(ip)], int(pid)

    def settle(self):
        """Waits until one runs the program, and the others can take over."""
        sql = "SELECT state FROM dust_programs WHERE state = 'running' OR problem IS NULL ORDER BY state"
        for member in self.members:
            wait_until(f"{member.name} knows of two waiting members",
                       lambda: member.query(sql) == ["running", "waiting", "waiting"], 60, 0.2)

    def transfer(self, target):
        return target.spawn(DUST, "transfer", "--lock", "app", target.address, "data")

    def end_transfer(self, target):
        assert target.processes.pop().p.wait(60 * SLOW) == 0

    def outage(self, kind, fault):
        """Begins ten POSTs a second, from the end of the running copy until the first answer."""
        former, pid = self.holder()
        with self.gate.open() as gate, open(os.pidfd_open(pid)) as program:
            fcntl.flock(gate, fcntl.LOCK_EX)
            fault()
            assert select.select([program], [], [], 60 * SLOW)[0], "the program still runs"
            begun, posts = time.monotonic(), [self.clients.post()]
            while not concurrent.futures.wait(posts, 0.1, concurrent.futures.FIRST_COMPLETED).done:
                posts.append(self.clients.post())
                if len(posts) > POSTS_AT_LEAST:
                    fcntl.flock(gate, fcntl.LOCK_UN)
        self.outages.setdefault(kind, []).append((len(posts), time.monotonic() - begun))
        assert [post.exception() for post in posts] == [None] * len(posts), kind
        assert len(posts) > POSTS_AT_LEAST and former.ip not in {post.result()[0] for post in posts}


@pytest.fixture
def cluster(box):
    skip_without_bridges()
    switch = Namespace()
    switch.ip("link add bridge0 address 02:00:00:00:01:00 type bridge", "addr add 10.0.0.100/24 dev bridge0",
              "link set bridge0 up")
    cluster = Cluster(box, switch)
    yield cluster
    for member in cluster.members:
        member.power_off()
    cluster.clients.threads.shutdown(wait=False)
    switch.close()


def test_posts_wait_for_the_next_copy(cluster):
    for member in cluster.members:
        member.power_on()
    cluster.settle()

    for turn in range(scaled(5)):
        owner = cluster.owner()
        if cluster.holder()[0] is not owner:
            cluster.transfer(owner)
            cluster.end_transfer(owner)
            wait_until("it listens", lambda: ":8000" in owner.output_of("ss", "--listening", "--tcp", "--numeric"))
            cluster.settle()
        cluster.outage("kill", owner.kill_dust)
        owner.start_dust()
        cluster.settle()

        # In every other turn, the machine that loses power has the floating address too.
        third, = set(cluster.members) - {owner, cluster.holder()[0]}
        target = third if turn % 2 else owner
        cluster.outage("transfer", lambda: cluster.transfer(target))
        cluster.end_transfer(target)
        cluster.settle()
        assert (cluster.holder()[0], cluster.owner()) == (target, owner)

        cluster.outage("power-off", target.power_off)
        target.power_on()
        cluster.settle()

    # The address also leaves a machine whose HAProxy has ended.
    owner = cluster.owner()
    shell, = children(owner.processes[0].pid)
    signal_all(pid for pid in children(shell) if Path(f"/proc/{pid}/comm").read_text() == "haproxy\n")
    wait_until("the address has moved", lambda: cluster.owner() is not owner, every=0.2)
    holder, _ = cluster.holder()

    assert holder.query("SELECT number FROM posts ORDER BY number") == list(range(next(cluster.clients.numbers)))
    for kind, outages in cluster.outages.items():
        posts, seconds = zip(*outages)
        print(f"{kind}: {sum(posts)} POSTs in {len(posts)} outages, median {statistics.median(seconds):.1f} s")


def test_a_post_waits_although_several_stopped_copies_still_count_as_up(box, only_loopback):
    """That is so after two failovers within a second, or if a copy ran on every machine."""
    proxy = Machine(box, "proxy")
    (proxy.folder / "haproxy.cfg").write_text(HAPROXY)
    for ip in ADDRESSES:
        proxy.output_of("ip", "address", "add", ip, "dev", "lo")
    copies = [socket.create_server((ip, 8000)) for ip in ADDRESSES]
    proxy.spawn("/usr/sbin/haproxy", "-db", "-f", "haproxy.cfg")
    wait_until("HAProxy listens", lambda: ":80 " in proxy.output_of("ss", "--listening", "--tcp", "--numeric"))
    for copy in copies:
        copy.close()

    client = http.client.HTTPConnection("127.0.0.1", timeout=60 * SLOW)
    client.request("POST", "/", b"a body")
    proxy.says("Running on backup")

    class Handler(http.server.BaseHTTPRequestHandler):
        def do_POST(self):
            self.rfile.read(int(self.headers["Content-Length"]))
            self.send_response_only(201)
            self.end_headers()

    with socketserver.TCPServer((ADDRESSES[0], 8000), Handler) as server:
        server.timeout = 0.1
        while not select.select([client.sock], [], [], 0)[0]:
            server.handle_request()
    assert client.getresponse().status == 201
    proxy.kill()
