"""Host names in bind, advertise and join.

Each test has a network namespace and a mount namespace of its own, with its own /etc/hosts and resolver settings."""
import json
import os
import subprocess
import sys

import pytest

from cluster import LIB, SLOW, child_env, wait_until
from tool import DUST

LONGEST = ".".join(["a" * 63] * 3 + ["b" * 59])  # with a prefix of two characters, 253
SETUP = """ip link set lo up
for f in hosts nsswitch.conf resolv.conf; do mount --bind "$1/$f" /etc/$f; done
if [ -d /run/nscd ]; then mount -t tmpfs none /run/nscd; fi
exec "$2" -c '
import socket, sys
silent_dns = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
silent_dns.bind(("127.0.0.1", 53))
print("up", flush=True)
sys.stdin.read()'
"""


class PrivateNetwork:
    """The namespaces, and the members that run in them. Its DNS server never answers."""

    def __init__(self, box):
        self.box = box
        self.served = {}
        self.names = {}
        self.write("resolv.conf", "nameserver 127.0.0.1\noptions timeout:30 attempts:5\n")
        self.write("nsswitch.conf", "hosts: files\n")
        self.write("hosts", "")
        root = os.getuid() == 0
        self.holder = subprocess.Popen(
            ["unshare", "-nm" if root else "-rnm", "sh", "-ec", SETUP, "sh", box.dir, sys.executable],
            stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True)
        self.up = self.holder.stdout.readline() == "up\n"
        self.prefix = ["nsenter", "-t", str(self.holder.pid), "-n", "-m", "--root", "--wd"]
        self.prefix += [] if root else ["-U", "--preserve-credentials"]

    def write(self, name, text):
        """In place, because the file is mounted, and in one write, so that no reader finds it empty."""
        fd = os.open(self.box.path(name), os.O_WRONLY | os.O_CREAT, 0o644)
        os.write(fd, text.ljust(4096, "\n").encode())
        os.close(fd)

    def name(self, host, *ips):
        self.names[host] = ips
        self.write("hosts", "".join("%s %s\n" % (ip, h) for h, ips in self.names.items() for ip in ips))

    def ip(self, what, ip):
        subprocess.run([*self.prefix, "ip", "addr", what, ip + "/32", "dev", "lo"], check=True)

    def path(self, member):
        return self.box.path(member + ".db")

    def run(self, *args, code=0, program=DUST):
        p = subprocess.run([*self.prefix, program, *args], capture_output=True, text=True, env=child_env(),
                           timeout=60 * SLOW, stdin=subprocess.DEVNULL)
        assert p.returncode == code, (args, p.returncode, p.stdout, p.stderr)
        return p.stdout if code == 0 else p.stderr

    def sql(self, member, text):
        return [list(row.values()) for row in json.loads(self.run("sql", text, self.path(member), "--json") or "[]")]

    def serve(self, member, *args):
        with open(self.box.path(member + ".log"), "w") as log:
            self.served[member] = subprocess.Popen([*self.prefix, DUST, "serve", self.path(member), *args],
                                                   stdin=subprocess.DEVNULL, stderr=log, env=child_env())

    def log(self, member):
        with open(self.box.path(member + ".log")) as log:
            return log.read()

    def wait_for(self, member, text):
        wait_until("%s logs %r" % (member, text), lambda: text in self.log(member) or self.served[member].poll())
        assert text in self.log(member)

    def start(self, member, *args):
        self.serve(member, *args)
        self.wait_for(member, "leader: member")

    def kill(self, member):
        self.served[member].kill()
        self.served[member].wait()

    def addresses(self, member):
        return [row[0] for row in self.sql(member, "SELECT address FROM dust_members ORDER BY id")]

    def close(self):
        for member in self.served:
            self.kill(member)
        self.holder.communicate(timeout=10 * SLOW)


@pytest.fixture
def site(box):
    s = PrivateNetwork(box)
    if not s.up:
        pytest.skip("no namespaces: " + s.holder.communicate()[1])
    yield s
    s.close()


@pytest.fixture
def key(box):
    return ["--keyfile", box.make_key()]


@pytest.mark.parametrize("typed, listed, kept", [
    ("App_DB-%d", "app_db-%d", "app_db-%d"),
    ("%d." + LONGEST + ".", "%d." + LONGEST, "%d." + LONGEST + ".")], ids=["compose", "longest"])
def test_the_name_is_kept(site, key, typed, listed, kept):
    for i in range(2):
        site.name(listed % i, "127.0.1.%d" % (i + 1))
    site.start("a", "--bind", typed % 0 + ":40001", *key)
    site.start("b", "--bind", typed % 1 + ":0", "--join", "[%s:40001]" % (typed % 0), *key)
    first, second = site.addresses("b")
    assert first == kept % 0 + ":40001" and second.startswith(kept % 1 + ":") and not second.endswith(":0")
    assert "leader: member 1 (%s)" % first in site.log("b")
    with open(site.path("b") + "-dust/member") as f:
        assert "\naddress=%s\nbind=%s\n" % (second, second) in f.read()
    for i, member in enumerate("ab"):
        site.kill(member)
        site.name(listed % i, "127.0.2.%d" % (i + 1))
    site.serve("a")
    site.start("b")
    site.sql("b", "CREATE TABLE t(x)")
    assert site.addresses("b") == [first, second]


@pytest.mark.short
def test_sql_functions(site):
    site.name("db-0", "127.0.1.1")
    site.name("db-1", "127.0.1.2")
    said = site.run("-c", """if True:
        import sqlite3, sys
        def call(path, sql):
            c = sqlite3.connect(path)
            c.enable_load_extension(True)
            c.load_extension(sys.argv[1])
            print(c.execute(sql).fetchone()[0])
            return c
        a = call(sys.argv[2], "SELECT dust_start('db-0:4001')")
        b = call(sys.argv[3], "SELECT dust_join('db-1:4001', 'db-0:4001')")
        """, LIB, site.path("a"), site.path("b"), program=sys.executable)
    assert said.split() == ["db-0:4001", "db-1:4001"]


@pytest.mark.short
def test_names_that_resolve_late(site, key):
    site.serve("a", "--bind", "db-0:4001", *key)
    site.serve("b", "--bind", "0.0.0.0:4002", "--advertise", "db-1:4002", "--join", "db-0:4001", *key)
    for member in "ab":
        site.wait_for(member, "db-0:4001 does not resolve")
    site.name("db-0", "10.88.0.1")
    site.wait_for("a", "not an address of this machine")
    site.ip("add", "10.88.0.1")
    site.wait_for("a", "db-1:4002 does not resolve")
    site.name("db-1", "10.88.0.1")
    site.wait_for("b", "leader: member")
    assert site.addresses("b") == ["db-0:4001", "db-1:4002"]
    assert site.log("a").count("db-0:4001 does not resolve") == 1

    site.kill("a")
    site.name("db-0")
    site.serve("a")
    site.wait_for("a", "db-0:4001 does not resolve")
    site.name("db-0", "10.88.0.1")
    site.wait_for("a", "leader: member")


def test_names_that_never_resolve(site):
    said = site.run("start", site.path("a"), "--bind", "nowhere:4001", "--timeout", "300", code=1)
    assert "nowhere:4001 does not resolve" in said
    said = site.run("join", site.path("b"), "--bind", "127.0.0.1:4001", "--join", "nobody:4001", "--timeout", "1000",
                    code=3)
    assert "nobody:4001 does not resolve" in said
    assert not os.path.exists(site.path("a") + "-dust") and not os.path.exists(site.path("b") + "-dust")


@pytest.mark.parametrize("old_ip", ["black hole", "another member's"])
def test_a_member_comes_back_with_a_new_ip(site, key, old_ip):
    """Its own messages arrive, so the others have no reason to doubt their connections."""
    for i in (1, 2, 3):
        site.ip("add", "10.88.0.%d" % i)
    site.name("db-0", "10.88.0.1")
    site.name("db-1", "10.88.0.2")
    site.start("a", "--bind", "db-0:4001", *key)
    site.start("b", "--bind", "db-1:4001", "--join", "db-0:4001", *key)
    if old_ip == "black hole":
        site.ip("del", "10.88.0.2")
    site.kill("b")
    if old_ip != "black hole":
        site.kill("a")
        site.name("db-0", "10.88.0.2")
        site.serve("a")
        site.wait_for("a", "this process hosts the member")
    site.name("db-1", "10.88.0.3")
    site.start("b")
    site.sql("b", "CREATE TABLE t(x)")


def test_a_running_member_follows_its_name(site):
    site.name("db-0", "127.0.1.1")
    site.start("a", "--bind", "db-0:4001")
    site.name("db-0", "127.0.2.1")
    site.start("b", "--bind", "127.0.0.1:4002", "--join", "db-0:4001")
    site.run("start", site.path("c"), "--bind", "127.0.1.1:4001")  # the former address is free again


def test_a_process_takes_over_while_the_name_does_not_resolve(site):
    site.name("db-0", "127.0.1.1")
    site.start("a", "--bind", "db-0:4001")
    site.served["first"] = site.served["a"]
    site.start("a")
    site.name("db-0")
    site.kill("first")
    site.wait_for("a", "this process hosts the member")
    site.name("db-0", "127.0.1.1")
    site.start("b", "--bind", "127.0.0.1:4002", "--join", "db-0:4001")


def test_names_with_several_addresses(site):
    site.name("db-0", "127.0.1.1", "127.0.1.2", "127.0.1.3")
    site.name("db-1", "127.0.1.4", "::1")
    site.name("all", "127.0.0.8", "127.0.0.9", "127.0.1.3")
    site.start("a", "--bind", "127.0.1.3:4001", "--advertise", "db-0:4001")
    site.start("b", "--bind", "[::1]:4002", "--advertise", "db-1:4002", "--join", "all:4001")
    site.sql("b", "CREATE TABLE t(x)")


def test_without_a_key_only_loopback(site, key):
    site.ip("add", "10.88.0.1")
    site.name("outside", "10.88.0.1")
    site.name("both", "10.88.0.1", "127.0.1.1")
    for args in (["start", "--bind", "outside:4001"],
                 ["start", "--bind", "127.0.0.1:4001", "--advertise", "outside:4001"],
                 ["join", "--bind", "127.0.0.1:4001", "--join", "outside:4001", "--timeout", "1000"]):
        said = site.run(args[0], site.path("a"), *args[1:], code=3 if args[0] == "join" else 1)
        assert "outside:4001 resolves to 10.88.0.1:4001, which is not a loopback address" in said and "dust key" in said
    site.start("a", "--bind", "both:4001")
    site.name("both", "10.88.0.1")
    site.wait_for("a", "not a loopback address")
    site.run("start", site.path("b"), "--bind", "outside:4001", *key)  # so the member does not listen there
    site.kill("a")
    assert "not a loopback address" in site.run("sql", "SELECT 1", site.path("a"), code=1)


def test_warning_for_a_name_that_is_loopback_here(site, key):
    site.ip("add", "10.88.0.1")
    site.name("debian", "127.0.1.1")
    site.serve("a", "--bind", "debian:4001", "--join", "10.88.0.1:4001", *key)
    site.wait_for("a", "warning: debian:4001 resolves to the loopback address 127.0.1.1")


def test_a_silent_dns_server_delays_nothing_else(site, key):
    site.write("nsswitch.conf", "hosts: files dns\n")
    site.name("db-0", "127.0.1.1")
    site.name("db-1", "127.0.1.2")
    site.start("a", "--bind", "db-0:4001", *key)
    site.start("b", "--bind", "db-1:4001", "--join", "hangs:4001,db-0:4001", *key)
    site.name("db-0")
    site.name("db-1")
    for member in "ab":
        site.wait_for(member, "the resolver has not answered")
    site.sql("b", "CREATE TABLE t(x)")
    site.sql("b", "SELECT dust_checkpoint()")
    site.served["b"].terminate()
    assert site.served["b"].wait(20 * SLOW) == 0  # the lookups take 150 s


def test_recovery_finds_members_by_name(site):
    site.name("db-0", "127.0.1.1")
    site.start("a", "--bind", "db-0:4001")
    site.start("b", "--bind", "127.0.0.1:4002", "--join", "db-0:4001")
    site.kill("b")
    assert "listening at db-0:4001" in site.run("recover", site.path("b"), site.path("plain"), code=1)


def test_a_member_moves_from_an_ip_address_to_a_name(site):
    site.name("db-1", "127.0.1.2")
    site.start("a", "--bind", "127.0.1.1:4001")
    site.start("b", "--bind", "127.0.1.2:4001", "--join", "127.0.1.1:4001")
    site.kill("b")
    assert "does not resolve" in site.run("serve", site.path("b"), "--bind", "typo:4001", "--timeout", "300", code=1)
    with open(site.path("b") + "-dust/member") as f:
        assert "typo" not in f.read()
    site.start("b", "--bind", "db-1:4001")
    site.sql("b", "CREATE TABLE t(x)")
    wait_until("the name is known", lambda: site.addresses("a") == ["127.0.1.1:4001", "db-1:4001"])


def test_a_member_is_named_by_its_address_or_host(site, key):
    site.name("db-1.dust.test", "127.0.1.1")
    site.name("db-2.dust.test", "127.0.1.2")
    site.name("third", "127.0.1.3")
    site.start("a", "--bind", "db-1.dust.test:40001", *key)
    for member, own in ("b", "db-2.dust.test:40001"), ("c", "127.0.1.3:40001"), ("d", "127.0.1.3:40002"):
        site.run("join", site.path(member), "--bind", own, "--join", "db-1.dust.test:40001", "--role", "standby", *key)
    _, b, c, d = (row[0] for row in site.sql("a", "SELECT id FROM dust_members ORDER BY id"))
    for name in "db", "db-2:40002", "127.0.1.9":
        assert "no member has" in site.run("remove", name, site.path("a"), code=1)
    for name in "127.0.1.3", "third":
        assert f"member {c} or member {d}" in site.run("remove", name, site.path("a"), code=1)
    for name in "DB-2", "db-2.dust.test:40001\r", "127.0.1.2":
        assert f"Member {b} " in site.run("demote", site.path("a"), name)
    assert f"Member {d} " in site.run("remove", "third:40002", site.path("a"))
    assert site.sql("a", "SELECT dust_remove('127.0.1.3')") == [[c]]


def test_a_wiped_first_member_is_refused_at_an_address_that_is_not_loopback(site, key):
    site.ip("add", "10.9.0.1")
    site.start("a", "--bind", "10.9.0.1:4001", *key)
    site.start("b", "--bind", "10.9.0.1:4002", "--join", "10.9.0.1:4001", *key)
    site.sql("b", "CREATE TABLE t(x)")
    site.kill("a")
    assert "join=10.9.0.1:4002" in site.run("start", site.path("new"), "--bind", "10.9.0.1:4001", *key, code=1)
    assert not os.path.exists(site.path("new") + "-dust")
