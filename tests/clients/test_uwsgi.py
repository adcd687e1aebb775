"""A site under Debian's uWSGI on three machines, by the lines of the manual, is reloaded and killed."""
import contextlib
import json
import os
import signal
from pathlib import Path

import pytest

import tool
from cluster import LIB, wait_until
from containers import Mount, Network, Spec
from language_packages import Packages
from manual import ROOT, blocks
from page import BLOCKS

pytestmark = pytest.mark.skipif(os.geteuid() != 0, reason="cannot make namespaces")

NAMES = ["one", "two", "three"]
LINE = next(block.text for block in blocks((ROOT / "docs/recipes.md").read_text()) if block.heading == "uWSGI")
EXAMPLES = {block.heading: block.text for block in BLOCKS if block.language == "python"}

PLAIN = """
import contextlib, sqlite3
def execute(sql):
    with contextlib.closing(sqlite3.connect("app.db", timeout=30, isolation_level=None)) as db:
        db.execute(sql)
execute("PRAGMA schema_version")
"""
DJANGO = EXAMPLES["Django"] + """
import django.conf, django.db, sqlite_dust.django
django.conf.settings.configure(DATABASES=DATABASES)
django.setup()
def execute(sql):
    django.db.connection.cursor().execute(sql)
sqlite_dust.django.start()
"""
SQLALCHEMY = EXAMPLES["SQLAlchemy"].partition("with engine.begin()")[0] + """
def execute(sql):
    with engine.begin() as connection:
        connection.execute(text(sql))
engine.connect().close()
"""
APPLICATION = """
import pathlib, uuid
VERSION = pathlib.Path("version").read_text()
def application(environ, respond):
    name = VERSION + "-" + uuid.uuid4().hex
    execute("CREATE TABLE IF NOT EXISTS notes(name)")
    execute(f"INSERT INTO notes VALUES('{name}')")
    respond("200 OK", [("Content-Length", str(len(name)))])
    return [name.encode()]
"""


class UwsgiContainers:
    def __init__(self, network, code, line):
        self.network, self.line = network, line
        self.machines, self.acknowledged = {}, set()
        Packages(network.folder / "packages")
        tool.run("key", str(network.folder / "key"))
        everyone = ",".join(f"{name}:4001" for name in NAMES)
        self.env = {"IP": "127.0.0.1", "PYTHONPATH": "/packages", "DUST_DB": "/srv/app/app.db", "DUST_KEYFILE": "/key",
                    "DUST_BIND": "0.0.0.0:4001", "DUST_JOIN": everyone, "DUST_BOOTSTRAP_EXPECT": "3"}
        code = code.replace("127.0.0.1:4003", "0.0.0.0:4001").replace("127.0.0.1:4001", everyone)
        for name in NAMES:
            (network.folder / name).mkdir()
            (network.folder / name / "wsgi.py").write_text(code + APPLICATION)
            (network.folder / name / "version").write_text("0")
            self.start(name)

    def start(self, name):
        folder = self.network.folder
        mounts = [Mount(folder / name, "/srv/app"), Mount(folder / "packages", "/packages"),
                  Mount(folder / "key", "/key"), Mount(Path("/etc/alternatives"), "/etc/alternatives", read_only=True)]
        self.machines[name] = self.network.start(name, Spec(
            ["sh", "-c", f"cd /srv/app\n{self.line}exit"], {**self.env, "DUST_ADVERTISE": f"{name}:4001"}, mounts))
        self.network.publish([(each.ip, each.name) for each in self.machines.values()])

    def write(self, name):
        """Until the version that is installed there has answered."""
        def is_answered():
            done = self.machines[name].run(["curl", "--silent", "--fail", "http://127.0.0.1:8000/"])
            if done.returncode == 0:
                self.acknowledged.add(done.stdout)
            return done.stdout.startswith((self.network.folder / name / "version").read_text() + "-")
        wait_until(f"{name} answers", is_answered, 90, 0.2)

    def reload(self, name, version):
        (self.network.folder / name / "version").write_text(str(version))
        assert self.machines[name].run(["uwsgi", "--reload", "/srv/app/uwsgi.pid"]).returncode == 0

    def query(self, name, sql):
        done = self.machines[name].run(["dust", "sql", "--json", "--consistency=linearizable", sql, "/srv/app/app.db"])
        return [value for row in json.loads(done.stdout or "[]") for value in row.values()]

    def count_voters(self, name):
        return self.machines[name].run(["dust", "members", "/srv/app/app.db"]).stdout.count(" voter")


@pytest.mark.parametrize("code", [PLAIN, DJANGO, SQLALCHEMY], ids=["dust run", "django", "sqlalchemy"])
def test_a_site_survives_reloads_and_a_kill(box, code):
    with contextlib.closing(Network(Path(box.dir), Path(LIB).parent)) as network:
        site = UwsgiContainers(network, code, LINE if code == PLAIN else LINE.partition(" -- ")[2])
        for name in NAMES:
            site.write(name)
        wait_until("all vote", lambda: site.count_voters("one") == 3, 60, 0.2)
        for name in NAMES:
            site.reload(name, 1)
            site.write(name)

        site.machines["one"].stop(signal.SIGKILL)
        site.write("two")
        site.start("one")
        site.write("one")
        for name in NAMES:
            wait_until(f"{name} has every write",
                       lambda: site.acknowledged <= set(site.query(name, "SELECT name FROM notes")), 60, 0.2)
        assert "DAMN" not in "".join(each.log.read_text() for each in network.containers)  # a worker has crashed
