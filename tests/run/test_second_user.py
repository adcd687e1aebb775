"""One user follows the manual's tutorials with private files. Another tries each port, socket and file."""
import contextlib
import json
import os
import socket
import subprocess
from pathlib import Path

import pytest

from cluster import PYTHON, SHELL, SLOW, Process, child_env, free_port, wait_until
from machines import share_programs

pytestmark = [pytest.mark.skipif(os.geteuid() != 0, reason="to be another user takes root"), pytest.mark.other_users]

ANN, BOB = 61001, 61002
SECRET = "hunter2"
FILL = f"CREATE TABLE notes AS SELECT '{SECRET}' AS body"
APP = f"""
import os, pathlib, signal, sqlite3, sys
os.umask(0o077)
pathlib.Path("data/upload").write_text("{SECRET}")
sqlite3.connect("data/app.db", timeout=30).execute("{FILL}")
print("is up", file=sys.stderr, flush=True)
signal.pause()
"""

# It gets the files and sockets as JSON, and prints what it has got from each.
VISITOR = """
import json, socket, sys
for kind, place in json.loads(sys.argv[1]):
    try:
        if kind == "read":
            got = open(place, "rb").read()
        elif kind == "write":
            got = open(place, "r+b") and b"WRITABLE"
        else:
            with socket.socket(getattr(socket, kind[0]), kind[1]) as s:
                s.connect(place.replace("@", "\\0", 1) if isinstance(place, str) else tuple(place))
                s.sendall(b"GET /db/query?q=SELECT+*+FROM+notes HTTP/1.0\\r\\n\\r\\n")
                s.settimeout(0.5)
                got = b""
                try:
                    while part := s.recv(65536):
                        got += part
                except OSError:
                    pass
    except OSError:
        continue
    print(place, got)
"""
ROUTES = [
    "GET /db/query?q=SELECT+*+FROM+notes", "GET /db/sql?q=SELECT+1", "POST /db/execute", "POST /db/request",
    "GET /db/backup", "POST /db/load", "POST /boot", "GET /changes?after=0", "GET /changes?all", "GET /databases",
    "PUT /new.db/db", "DELETE /served.db/db", "GET /served.db/db/backup", "GET /none.db/db/backup", "GET /status",
    "GET /served.db/status", "GET /nodes", "GET /leader", "POST /leader", "DELETE /remove", "POST /snapshot",
    "POST /reap", "GET /console/"]
OPEN_ROUTES = ["GET /ping", "GET /readyz", "GET /served.db/readyz", "GET /none.db/readyz", "GET /metrics"]


class Tutorials:
    """The members of the README's shell, of docs/http.md and of Getting started, all as Ann and on one address."""

    def __init__(self, box, host):
        os.chmod(box.dir, 0o755)
        self.box, self.bin = box, share_programs(box)
        self.dust, self.home = self.bin + "/dust", Path(box.path("ann"))
        for uid, name in (ANN, "ann"), (BOB, "bob"):
            os.mkdir(box.path(name), 0o755)
            os.chown(box.path(name), uid, uid)
        self.shell, self.served, self.run, self.http = (f"{host}:{free_port()}" for _ in range(4))
        self.attempt(ANN, "mkdir", "shell", "http", "data")
        for name in "shell/a.db", "http/served.db":
            self.attempt(ANN, SHELL, name, FILL)
            os.chmod(self.home / name, 0o600)
        shell = self.spawn(SHELL, "shell/a.db", "-cmd", f".load {self.bin}/libdust.so", "-cmd",
                           f"SELECT dust_start('{self.shell}')")
        served = self.spawn(self.dust, "serve", "http/served.db", "--bind", self.served, "--http", self.http,
                            "--changes", "--archive", f"file://{self.home}/archive")
        run = self.spawn(self.dust, "run", "--data", "data", "--bind", self.run, "--", PYTHON, "-c", APP)
        self.processes = shell, served, run
        self.databases = [str(self.home / name) for name in ("shell/a.db", "http/served.db", "data/app.db")]
        wait_until("the program is up", lambda: "is up\n" in run.stderr)
        wait_until("the shell has a member", (self.home / "shell/a.db-dust/member").exists)
        wait_until("the archive has a snapshot", lambda: "uploading" in self.attempt(
            ANN, self.dust, "sql", "SELECT state FROM dust_archives", "http/served.db").stdout)
        wait_until("Ann is served", lambda: SECRET in self.request(ANN, ROUTES[0]))

    def argv(self, uid, *command):
        home = self.box.path("ann" if uid == ANN else "bob")
        return ["setpriv", "--reuid", str(uid), "--regid", str(uid), "--clear-groups", "env", "-C", home,
                "-u", "XDG_STATE_HOME", "-u", "XDG_CONFIG_HOME", "HOME=" + home,
                "sh", "-c", 'umask 022; exec "$@"', "sh", *command]

    def spawn(self, *command):
        return Process(self.box, self.argv(ANN, *command))

    def attempt(self, uid, *command):
        return subprocess.run(self.argv(uid, *command), env=child_env(), stdin=subprocess.DEVNULL, text=True,
                              capture_output=True, timeout=60 * SLOW)

    def request(self, uid, route):
        """The status, and then the body."""
        method, path = route.split()
        answer = self.attempt(uid, "curl", "-sg", "--noproxy", "*", "-m", str(20 * SLOW), "-X", method, "-w",
                              "%{stderr}%{http_code}", self.http + path)
        return answer.stderr + " " + answer.stdout

    def sockets(self):
        """Those on which the members' processes listen, as the visitor takes them."""
        pids, held = [p.pid for p in self.processes], set()
        for pid in pids:
            pids += Path(f"/proc/{pid}/task/{pid}/children").read_text().split()
            for fd in Path(f"/proc/{pid}/fd").iterdir():
                with contextlib.suppress(FileNotFoundError):
                    held.add(os.readlink(fd).removeprefix("socket:").strip("[]"))
        for table, family, host in ("tcp", "AF_INET", "127.0.0.1"), ("tcp6", "AF_INET6", "::1"):
            for row in map(str.split, Path("/proc/net", table).read_text().splitlines()):
                if row[9] in held and row[3] == "0A":
                    yield [family, socket.SOCK_STREAM], [host, int(row[1].rpartition(":")[2], 16)]
        for row in map(str.split, Path("/proc/net/unix").read_text().splitlines()):
            if row[6] in held and row[5] == "01" and len(row) > 7 and row[7].startswith("@"):
                yield ["AF_UNIX", int(row[4], 16)], row[7]
        for path in self.home.rglob("*"):
            if path.is_socket():
                yield from ((["AF_UNIX", kind], str(path)) for kind in (socket.SOCK_STREAM, socket.SOCK_SEQPACKET))

    def stop(self):
        self.processes[2].p.terminate()  # it ends its program
        self.processes[2].p.wait(60 * SLOW)


@pytest.fixture(params=["127.0.0.1", "[::1]"], ids=["ipv4", "ipv6"])
def site(box, request):
    tutorials = Tutorials(box, request.param)
    yield tutorials
    tutorials.stop()


def test_another_user_gets_nothing(site):
    for route in ROUTES:
        answer = site.request(BOB, route)
        assert answer.startswith("403 ") and "--auth" in answer, (route, answer)
    for route in OPEN_ROUTES:
        answer = site.request(BOB, route)
        assert answer.startswith("200 ") and not any(word in answer for word in (SECRET, site.box.dir, ".db")), answer

    sockets = list(site.sockets())
    assert sum(kind[0] != "AF_UNIX" for kind, _ in sockets) == 4 and len(sockets) > 4
    files = [(kind, str(path)) for path in site.home.rglob("*") if path.is_file() for kind in ("read", "write")]
    visit = site.attempt(BOB, PYTHON, "-c", VISITOR, json.dumps(sockets + files))
    assert visit.returncode == 0 and "403 Forbidden" in visit.stdout, visit.stderr
    assert [line[:200] for line in visit.stdout.splitlines()
            if any(word in line for word in (SECRET, "dust-key", "WRITABLE"))] == []

    for path in site.databases:
        for command in ([site.dust, "sql", "--stale", "SELECT * FROM notes", path], [site.dust, "log", path],
                        [site.dust, "backup", "--stale", "copy.db", path],
                        [SHELL, ":memory:", f".load {site.bin}/libdust.so", f"ATTACH '{path}' AS a",
                         "SELECT * FROM notes"]):
            done = site.attempt(BOB, *command)
            assert done.returncode != 0 and SECRET not in done.stdout + done.stderr, done
        assert SECRET in site.attempt(ANN, site.dust, "sql", "SELECT * FROM notes", path).stdout


def test_another_user_cannot_join(site):
    host = site.shell.rpartition(":")[0]
    joiners = [Process(site.box, site.argv(BOB, site.dust, "join", f"{i}.db", "--bind", f"{host}:{free_port()}",
                                           "--join", member, "--join-timeout", f"{3 * SLOW:g}s"))
               for i, member in enumerate([site.shell, site.served, site.run])]
    for joiner in joiners:
        assert joiner.end() != 0 and "key" in "".join(joiner.stderr), joiner.stderr
    assert not any(SECRET.encode() in path.read_bytes()
                   for path in Path(site.box.path("bob")).rglob("*") if path.is_file())
    for path in site.databases:
        assert site.attempt(ANN, site.dust, "sql", "SELECT count(*) FROM dust_members", path).stdout.split()[-1] == "1"
