"""The recipes of docs/migrations.md, as they are written, with the real frameworks."""
import json
import select
import sys
import textwrap
from pathlib import Path

import pytest

import better_sqlite3
import npm
import tool
from cluster import PYTHON, Process, address, plain, scaled, wait_until
from language_packages import Packages
from manual import ROOT, blocks

sys.path.append(str(ROOT / "tests" / "packages"))
from language_support import from_conda_forge, run  # noqa: E402

BLOCKS = list(blocks((ROOT / "docs" / "migrations.md").read_text()))
NPM_PACKAGES = ["drizzle-orm@0.45.4", "drizzle-kit@0.31.11", "kysely@0.29.10",
                f"better-sqlite3@{better_sqlite3.VERSION}"]
CONDA_PACKAGES = ["python", "django>=6", "sqlalchemy>=2.1", "alembic", "aiosqlite", "greenlet"]
TOOLS = ["Django", "Alembic", "Drizzle", "Kysely"]

# What follows the migration: a program that keeps its member running, and writes all the time.
SERVER = """
import select, sys, sqlite_dust
db = sqlite_dust.connect("app.db", timeout=120, isolation_level=None)
db.execute("INSERT INTO traffic VALUES(1)")
print("serving", flush=True)
while not select.select([sys.stdin], [], [], 0.002)[0]:
    db.execute("INSERT INTO traffic VALUES(1)")
"""


def statements(number):
    """They read before they write. Each run of the migration leaves a row."""
    first = ["CREATE TABLE runs(migration)", "CREATE TABLE traffic(x)"] if number == 1 else []
    slow = "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < 300000) SELECT count(*) FROM n"
    return [*first, "SELECT count(*) FROM runs", slow, f"INSERT INTO runs VALUES({number})"]


def django_files(number):
    return {"shop/__init__.py": "", "shop/migrations/__init__.py": "", f"shop/migrations/m{number}.py": f"""
        from django.db import migrations
        class Migration(migrations.Migration):
            dependencies = {[("shop", f"m{number - 1}")] if number > 1 else []}
            operations = [migrations.RunSQL({statements(number)})]"""}


def alembic_files(number):
    return {"alembic.ini": "[alembic]\nscript_location = migrations\n", f"migrations/versions/m{number}.py": f"""
        from alembic import op
        revision, down_revision = "m{number}", {f"m{number - 1}" if number > 1 else None!r}
        def upgrade():
            for sql in {statements(number)}:
                op.execute(sql)"""}


def drizzle_files(number):
    entries = [{"idx": i, "version": "6", "when": i, "tag": f"m{i}", "breakpoints": True} for i in range(1, number + 1)]
    return {"migrations/meta/_journal.json": json.dumps({"version": "7", "dialect": "sqlite", "entries": entries}),
            f"migrations/m{number}.sql": ";--> statement-breakpoint\n".join(statements(number)),
            "drizzle.config.json": '{"dialect": "sqlite", "out": "migrations", "dbCredentials": {"url": "app.db"}}'}


def kysely_files(number):
    return {f"migrations/m{number:03}.mjs": f"""
        import {{ sql }} from 'kysely';
        export async function up(db) {{
          for (const text of {statements(number)}) await sql.raw(text).execute(db);
        }}"""}


FILES = dict(zip(TOOLS, [django_files, alembic_files, drizzle_files, kysely_files]))


def command_of(heading):
    [command] = [block.text.strip() for block in BLOCKS if (block.heading, block.language) == (heading, "sh")]
    return command


class Service:
    """Three instances, each with a directory of its own."""

    def __init__(self, box, tool_name):
        self.box, self.tool, self.servers = box, tool_name, {}
        self.folders = [Path(box.path(name)) for name in "abc"]
        self.addresses = [address() for _ in self.folders]
        packages = Packages(Path(box.path("packages")))
        self.env = packages.environment
        if tool_name in ("Django", "Alembic"):
            self.env["PATH"] = f"{from_conda_forge('migrations', *CONDA_PACKAGES)}:{self.env['PATH']}"
        else:
            installed = npm.cached("migrations-" + "-".join(NPM_PACKAGES), lambda to: npm.install(to, *NPM_PACKAGES))
            (modules := Path(box.path("node_modules"))).mkdir()
            for each in [*installed.iterdir(), packages.npm]:
                (modules / each.name).symlink_to(each)
        headings = [tool_name, *["SQLAlchemy"] * (tool_name == "Alembic")]
        self.write({block.text.splitlines()[0].split()[-1]: block.text
                    for block in BLOCKS if block.heading in headings and block.language != "sh"})

    def write(self, files):
        for path, text in [(folder / name, text) for folder in self.folders for name, text in files.items()]:
            path.parent.mkdir(parents=True, exist_ok=True)
            path.write_text(textwrap.dedent(text))

    def add_migration(self, number):
        self.write(FILES[self.tool](number))

    def variables(self, i):
        return {**self.env, "DUST_DB": "app.db", "DUST_BIND": self.addresses[i], "DUST_JOIN": ",".join(self.addresses),
                "DUST_BOOTSTRAP_EXPECT": "3"}

    def spawn(self, i, script, env):
        argv = ["sh", "-c", f'cd "$0" && {script}', str(self.folders[i]), SERVER]
        return Process(self.box, argv, env, f"instance {i}")

    def start(self, *instances):
        script = f'{command_of(self.tool)} >&2 && exec {PYTHON} -c "$1"'
        self.servers.update({i: self.spawn(i, script, self.variables(i)) for i in instances})
        for i in instances:
            server = self.servers[i]
            wait_until(f"instance {i} serves or fails", lambda: has_output(server), 300)
            assert server.p.stdout.readline() == "serving\n", (server.end(), "".join(server.stderr))

    def stop(self, *instances):
        """One that is stopped last may be writing without a majority, so they are not waited for."""
        for i in instances:
            assert self.servers[i].alive(), "".join(self.servers[i].stderr)
        for i in instances:
            self.servers[i].kill9()

    def runs(self, i):
        return [number for number, in tool.sql(str(self.folders[i] / "app.db"), "SELECT * FROM runs")]


def has_output(process):
    return select.select([process.p.stdout], [], [], 0)[0]


@pytest.mark.parametrize("tool_name", TOOLS)
def test_three_instances_start_at_once(box, tool_name):
    """The first start also forms the cluster. In the end, one instance is replaced while the others write."""
    service = Service(box, tool_name)
    n_starts = scaled(20, 2)
    for number in range(1, n_starts + 2):
        instances = [0, 1, 2] if number <= n_starts else [0]
        if number > 1:
            service.stop(*instances)
        service.add_migration(number)
        service.start(*instances)
        assert [service.runs(i) for i in range(3)] == [list(range(1, number + 1))] * 3
    service.stop(0, 1, 2)


@pytest.mark.parametrize("tool_name", TOOLS)
def test_three_processes_on_a_plain_file(box, tool_name):
    service = Service(box, tool_name)
    service.add_migration(1)
    for process in [service.spawn(0, command_of(tool_name), service.env) for _ in range(3)]:
        assert process.end() == 0, "".join(process.stderr)
    assert plain(str(service.folders[0] / "app.db"), "SELECT * FROM runs") == [(1,)]


def test_drizzle_kit(box):
    service = Service(box, "Drizzle")
    service.add_migration(1)
    service.start(0, 1, 2)
    service.add_migration(2)
    service.write({"migrations/m2.sql": "INSERT INTO runs VALUES(2)"})
    run("sh", "-c", command_of("Tools that open the file themselves"), cwd=service.folders[1],
        env={**service.env, "npm_config_offline": "true"})
    assert service.runs(0) == [1, 2]


def test_sqlalchemy_reads_and_then_writes_while_others_write(box):
    service = Service(box, "Alembic")
    service.add_migration(1)
    service.start(0, 1, 2)
    program = textwrap.dedent("""
        import asyncio, sqlite_dust, async_database, database
        from sqlalchemy import text
        from sqlalchemy.ext.asyncio import AsyncSession
        from sqlalchemy.orm import Session

        READ, WRITE = text("SELECT migration FROM runs"), text("UPDATE runs SET migration = :n")
        for _ in range(20):
            with Session(database.engine) as session, session.begin():
                session.execute(WRITE, {"n": session.scalar(READ) + 1})
        with database.reader.begin() as reading:
            before = reading.scalar(READ)
            with database.engine.begin() as writing:  # so the reader has not taken the write lock
                writing.execute(WRITE, {"n": before + 1})

        async def increment():
            async with AsyncSession(async_database.engine) as session, session.begin():
                await session.execute(WRITE, {"n": await session.scalar(READ) + 1})

        async def increment_under_lock():
            async with async_database.reader.connect() as connection:
                async with sqlite_dust.async_lock((await connection.get_raw_connection()).driver_connection, "job"):
                    n = await connection.scalar(READ)
                    await connection.rollback()
                    await connection.execute(WRITE, {"n": n + 1})
                    await connection.commit()

        async def main():
            for task, n_tasks in (increment, 20), (increment_under_lock, 3):
                await asyncio.gather(*[task() for _ in range(n_tasks)])
            await async_database.engine.dispose()

        asyncio.run(main())""")
    run("python3", "-c", program, cwd=service.folders[1], env=service.variables(1))
    assert service.runs(0) == [1 + 20 + 1 + 20 + 3]
