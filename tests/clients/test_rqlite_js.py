"""rqlite's client for Node.js, as npm has it, against `dust serve --http`. rqlite_js_scenarios.js makes the calls."""
import json
import sqlite3
import sys
from contextlib import closing
from pathlib import Path

import pytest

import npm
from cluster import ROOT, Process, plain, wait_until

sys.path.append(str(Path(ROOT) / "tests" / "http"))

from api import start_cluster  # noqa: E402

VERSION = "2.5.7"
PACKAGES = (f"rqlite-js@{VERSION}", "@babel/runtime@7.26.10")  # the first needs the second, but does not declare it
SCENARIOS = Path(__file__).with_name("rqlite_js_scenarios.js")
USERS = [{"username": "ann", "password": "secret", "perms": ["execute", "query", "backup", "load", "status"]},
         {"username": "rita", "password": "reads", "perms": ["query"]}]


class ServedCluster:
    """Three members, of which the client uses a follower first."""

    def __init__(self, box, node_modules, with_users):
        self.box, self.node_modules = box, node_modules
        self.login, flags = None, []
        if with_users:
            Path(box.path("users.json")).write_text(json.dumps(USERS))
            self.login, flags = "ann:secret", ["--auth", box.path("users.json")]
        self.members = start_cluster(box, flags=flags, login=self.login)
        voters = "SELECT count(*) FROM dust_members WHERE role = 'voter'"
        wait_until("all members vote", lambda: all(member.rows(voters) == [[3]] for member in self.members))
        wait_until("there is a leader", self.find_leader)

    def find_leader(self):
        leaders = [m for m in self.members if m.rows("SELECT dust_role()") == [["leader"]]]
        if leaders:
            self.leader = leaders[0]
            self.followers = [member for member in self.members if member is not self.leader]
        return leaders

    def start(self, scenario, members=None, login=None):
        urls = [member.url for member in members or [*self.followers, self.leader]]
        env = {"NODE_PATH": str(self.node_modules), "LOGIN": (self.login or "") if login is None else login,
               "no_proxy": "*"}
        return Process(self.box, ["node", str(SCENARIOS), scenario, *urls], env, "node")

    def run(self, scenario, **how):
        finish(self.start(scenario, **how))


def finish(node):
    assert node.end(120) == 0, "".join(node.stderr)


@pytest.fixture(scope="module")
def node_modules():
    return npm.cached(f"rqlite-js-{VERSION}", lambda folder: npm.install(folder, *PACKAGES))


@pytest.fixture(params=[False, True], ids=["open", "users"])
def site(request, box, node_modules):
    return ServedCluster(box, node_modules, with_users=request.param)


@pytest.mark.long
def test_writes_and_reads_through_a_follower(site):
    for scenario in "status", "writes", "parameters", "levels", "transactions":
        site.run(scenario)


def test_backup_and_load_through_a_follower(site):
    site.run("backupAndLoad")
    notes = [(1, "one; 'two'\nthree", b"\x00\xff"), (2, None, None)]
    assert plain(site.box.path("backup.db"), "SELECT * FROM notes") == notes
    with closing(sqlite3.connect(":memory:")) as restored:
        restored.executescript(Path(site.box.path("backup.sql")).read_text())
        assert restored.execute("SELECT * FROM notes").fetchall() == notes


def test_wrong_login_and_missing_permission(box, node_modules):
    site = ServedCluster(box, node_modules, with_users=True)
    for login in "", "ann:wrong", "rita:reads":
        site.run("unauthorized", login=login)
    assert site.leader.rows("SELECT name FROM sqlite_schema") == []


@pytest.mark.parametrize("first", ["follower", "leader"])
def test_leader_is_killed(site, first):
    """A client that knows only a follower stays with it. One that starts at the leader moves on to the next URL."""
    node = site.start("failover", [site.leader, *site.followers] if first == "leader" else site.followers[:1])
    if node.p.stdout.readline() == "writing\n":
        site.leader.kill9()
    finish(node)
    acknowledged = json.loads(node.p.stdout.read())
    assert len(acknowledged) >= 80

    site.run("backupAndLoad", members=site.followers)
    site.leader.restart().up()
    for member in site.members:
        sides = dict(member.rows("SELECT id, count(*) FROM pairs GROUP BY id"))
        assert set(acknowledged) <= set(sides)
        assert set(sides.values()) == {2}
