"""libSQL's clients and the tools on top of them, as npm has them, through a balancer in front of three members.

The scenarios are in libsql_project/.
"""
import hashlib
import json
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

import npm
from cluster import SLOW, child_env, wait_until
from manual import ROOT, blocks
from round_robin import RoundRobin

sys.path.append(str(ROOT / "tests" / "http"))

from api import start_cluster  # noqa: E402
from test_database_routes import Database, serve_directory  # noqa: E402

# `prisma` must have the version of its client and adapter, of which there is no version 8.
PACKAGES = ("@libsql/client@0.18.0", "drizzle-orm@0.45.4", "drizzle-kit@0.31.11", "kysely@0.29.10",
            "@libsql/kysely-libsql@0.4.1", "prisma@7.10.1", "@prisma/client@7.10.1", "@prisma/adapter-libsql@7.10.1",
            "@tursodatabase/serverless@1.4.1", "libsql@0.5.29")
PROJECT = Path(__file__).with_name("libsql_project")
TOKEN = "0123456789abcdef" * 4
USERS = [{"username": "shop", "token": TOKEN, "perms": ["query", "execute"]},
         {"username": "admin", "password": "secret", "perms": ["all"]}]
DRIZZLE_KIT = "node_modules/.bin/drizzle-kit"
NAME = "tenants/shop.db"
# Prisma downloads its schema engine unless it is told of one, though `generate` does not need it.
OFFLINE = {"CHECKPOINT_DISABLE": "1", "PRISMA_SCHEMA_ENGINE_BINARY": shutil.which("false"), "no_proxy": "*"}


def sample(containing):
    """The JavaScript block of the guide that has this text."""
    text, = [block.text for block in blocks((ROOT / "docs" / "libsql.md").read_text())
             if block.language == "js" and containing in block.text]
    return text


class Project:
    """An application's folder. `database` reaches its database without the balancer."""

    def __init__(self, folder, node_modules, balancer, url, database):
        self.folder, self.balancer, self.database = folder, balancer, database
        self.env = {"DATABASE_URL": url, "DATABASE_TOKEN": TOKEN, "HOME": str(folder), "TMPDIR": str(folder), **OFFLINE}
        shutil.copytree(PROJECT, folder)
        (folder / "node_modules").symlink_to(node_modules)
        self.write("drizzle.config.js", sample("dbCredentials"))

    def write(self, name, text):
        (self.folder / name).write_text(text)

    def attempt(self, *argv):
        return subprocess.run(["node", *argv], cwd=self.folder, env=child_env(self.env), stdin=subprocess.DEVNULL,
                              stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, timeout=120 * SLOW)

    def run(self, *argv):
        done = self.attempt(*argv)
        assert done.returncode == 0, "\n".join([done.stdout[-5000:], *self.balancer.exchanges[-4:]])
        return done.stdout

    def rows(self, sql):
        return self.database.rows(sql, "level=strong")

    def drizzle_kit(self, *commands):
        for command in commands:
            self.run(DRIZZLE_KIT, command)

    def generate_prisma(self):
        self.run("node_modules/.bin/prisma", "generate")


@pytest.fixture(scope="module")
def node_modules():
    versions = hashlib.sha256(" ".join(PACKAGES).encode()).hexdigest()[:8]
    return npm.cached(f"libsql-{versions}", lambda folder: npm.install(folder, *PACKAGES))


@pytest.fixture
def named():
    """Whether the members serve a directory, so that the URL has to name a database."""
    return False


@pytest.fixture
def project(node_modules, only_loopback, box, named):
    Path(box.path("users.json")).write_text(json.dumps(USERS))
    how = {"flags": ["--auth", box.path("users.json")], "login": "admin:secret"}
    if named:
        first = serve_directory(box, **how)
        members = [first, *(serve_directory(box, name, join=first, **how) for name in "bc")]
        wait_until("three voters", lambda: all(member.members().count("voter") == 3 for member in members))
        database = Database(first, NAME).create()
    else:
        members = start_cluster(box, **how)
        database = members[0]
    with RoundRobin(members) as balancer:
        url = f"{balancer.url}/{NAME}/" if named else balancer.url
        yield Project(Path(box.path("project")), node_modules, balancer, url, database)


@pytest.mark.parametrize("named", [False, True], ids=["default", "named"])
@pytest.mark.parametrize("client", ["client", "drizzle", "kysely", "prisma", "serverless", "native"])
def test_values_batches_and_transactions(project, client):
    if client == "drizzle":
        project.drizzle_kit("generate", "migrate")
    if client == "prisma":
        project.generate_prisma()
    project.run(f"{client}.js")
    assert project.rows("SELECT body FROM notes ORDER BY id") == [["one"], ["two"], ["three"]]


def test_the_guides_transaction(project):
    project.write("sample.js", sample("createClient"))
    assert "{ name: 'bob', balance: 30 }" in project.run("sample.js")
    assert project.rows("SELECT * FROM accounts") == [["ann", 70], ["bob", 30]]


def test_the_guides_connections(project):
    project.database.execute("CREATE TABLE notes(id INTEGER PRIMARY KEY, body TEXT)")
    project.generate_prisma()
    for name, use in [("LibsqlDialect", "await db.insertInto('notes').values({ body: 'Kysely' }).execute();"),
                      ("PrismaLibSql", "await db.notes.create({ data: { body: 'Prisma' } });")]:
        project.write("sample.js", sample(name) + use)
        project.run("sample.js")
    assert project.rows("SELECT body FROM notes") == [["Kysely"], ["Prisma"]]


class Family:
    """The tables of family.js with a row in each, which drizzle-kit has made with these commands."""

    ROWS = {"animals": [1], "parents": [1, "ann"], "children": [7, 1, "bob"], "toys": [1]}

    def __init__(self, project, dialect, on_delete, *commands):
        self.project = project
        shutil.copy(project.folder / "family.js", project.folder / "schema.js")
        project.write("drizzle.config.js", sample("dbCredentials").replace('"sqlite"', f'"{dialect}"'))
        project.env |= {"ON_DELETE": on_delete, "CHANGES": ""}
        project.drizzle_kit(*commands)
        project.database.execute(*([f"INSERT INTO {table} VALUES ({', '.join('?' * len(row))})", *row]
                                   for table, row in self.ROWS.items()))
        self.first_schema = self.schema()

    def schema(self):
        return dict(self.project.rows("SELECT name, sql FROM sqlite_schema WHERE name NOT LIKE 'sqlite%'"))

    def expect_changed(self, names):
        """No other table or index has changed, and all rows are as they were."""
        assert {name for name, _ in self.schema().items() ^ self.first_schema.items()} == names
        for table, row in self.ROWS.items():
            assert [found[:len(row)] for found in self.project.rows(f"SELECT * FROM {table}")] == [row]


ALL_CHANGED = {"added", "animals", "parents", "toys"}
LONE_PRAGMA = "PRAGMA foreign_keys=OFF would end with this request"
ALTER_COLUMN = "only libSQL has ALTER COLUMN"


@pytest.mark.parametrize("dialect, on_delete, changes, error, changed", [
    pytest.param(*case, id="-".join(case[:3]).replace(" ", "_")) for case in [
        ("sqlite", "no action", "default", None, {"parents"}),
        ("sqlite", "no action", "default+others", None, ALL_CHANGED),
        ("sqlite", "cascade", "default", LONE_PRAGMA, set()),
        # This dialect uses no transaction, so what it has done before the error stays.
        ("sqlite", "cascade", "default+others", LONE_PRAGMA, {"added", "animals"}),
        ("turso", "no action", "default", ALTER_COLUMN, set()),
        ("turso", "cascade", "default", ALTER_COLUMN, set()),
        ("turso", "cascade", "default+others", ALTER_COLUMN, set()),
        ("turso", "no action", "key", None, {"parents"}),
        ("turso", "cascade", "key+others", None, ALL_CHANGED)]])
def test_a_push_that_changes_a_parent_keeps_its_children(project, dialect, on_delete, changes, error, changed):
    family = Family(project, dialect, on_delete, "push")
    project.env["CHANGES"] = changes
    done = project.attempt(DRIZZLE_KIT, "push")  # in the dialect turso, its exit status is 0 even after an error
    assert (error or "Changes applied") in done.stdout
    family.expect_changed(changed)


def test_a_migration_that_rebuilds_a_parent_keeps_its_children(project):
    family = Family(project, "sqlite", "cascade", "generate", "migrate")
    project.env["CHANGES"] = "default+others"
    project.drizzle_kit("generate", "migrate")
    family.expect_changed(ALL_CHANGED)


def test_a_migration_that_fails_changes_nothing(project):
    family = Family(project, "turso", "cascade", "generate", "migrate")
    project.env["CHANGES"] = "default+others"
    project.drizzle_kit("generate")
    assert "ALTER COLUMN" in max(project.folder.glob("drizzle/*.sql")).read_text()
    assert project.attempt(DRIZZLE_KIT, "migrate").returncode == 1
    family.expect_changed(set())
    assert project.rows("SELECT count(*) FROM __drizzle_migrations") == [[1]]
