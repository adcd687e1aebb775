"""The packages' lock helpers, the lock of Django's migrate, and the options of load() in Node.js."""
import subprocess
import sys
import textwrap
from pathlib import Path

import pytest

import better_sqlite3
import tool
from cluster import DUST, PYTHON, SLOW, Process, address, child_env
from language_packages import Packages
from manual import ROOT

sys.path.append(str(ROOT / "tests" / "packages"))
from language_support import python_on  # noqa: E402
from npm_support import each_driver, node_on  # noqa: E402

each_place = pytest.mark.parametrize("place", ["member", "plain file", "macOS"])

IN_PYTHON = """
import asyncio, sqlite3, sys, unittest, sqlite_dust
from sqlite_dust import LockTimeoutError, async_lock, lock
raises = unittest.TestCase().assertRaisesRegex
def connect():
    return sqlite_dust.connect("app.db", timeout=60, plain_off_linux=True)
"""
IN_NODE = """
import assert from 'node:assert';
import { once } from 'node:events';
import { setTimeout as sleep } from 'node:timers/promises';
import { createRequire } from 'node:module';
const require = createRequire(import.meta.url), { load, withLock, LockTimeoutError } = require('sqlite-dust');
function open(file) {
  return process.env.DRIVER === 'node:sqlite' ?
    new (require('node:sqlite').DatabaseSync)(file, { allowExtension: true, timeout: 60000 }) :
    new (require('better-sqlite3'))(file, { timeout: 60000 });
}
function connect(file = 'app.db', options = {}) {
  const db = open(file);
  load(db, { plainOffLinux: true, ...options });
  return db;
}
"""
DJANGO = """
import django, django.conf, sqlite3, sqlite_dust
from django.core.management import call_command
from django.db.models.signals import post_migrate
DUST = {"ENGINE": "sqlite_dust.django", "NAME": "app.db"}
PLAIN = {"ENGINE": "django.db.backends.sqlite3", "NAME": ":memory:"}
django.conf.settings.configure(DATABASES={"default": PLAIN, %r: DUST},
                               INSTALLED_APPS=["django.contrib.contenttypes", "django.contrib.auth"])
django.setup()
def n_locks():
    return sqlite_dust.connect("app.db").execute("SELECT count(*) FROM dust_locks").fetchone()[0]
seen = []
def note(**kwargs):
    seen.append(n_locks())
post_migrate.connect(note)
"""


class Programs:
    def __init__(self, box, place="member", driver="better-sqlite3"):
        folder = Path(box.dir)
        packages = Packages(folder / "packages")
        self.box, self.env = box, {**packages.environment, "DRIVER": driver}
        (folder / "node_modules").mkdir()
        for each in packages.npm, better_sqlite3.node_modules() / "better-sqlite3":
            (folder / "node_modules" / each.name).symlink_to(each)
        if place == "member":
            tool.run("start", box.path("app.db"), "--bind", address())
        if place == "macOS":
            self.env.update(node_on(place, folder))
            self.env["PYTHONPATH"] += ":" + python_on(place, folder)["PYTHONPATH"]

    def python(self, code):
        return [PYTHON, "-c", IN_PYTHON + textwrap.dedent(code)]

    def node(self, code):
        return ["node", "--input-type=module", "-e", IN_NODE + code]

    def run(self, argv):
        done = subprocess.run(argv, cwd=self.box.dir, env=child_env(self.env), stdin=subprocess.DEVNULL,
                              capture_output=True, text=True, timeout=120 * SLOW)
        assert done.returncode == 0, done.stderr

    def start(self, argv, first_line):
        process = Process(self.box, argv, self.env)
        assert process.p.stdout.readline() == first_line + "\n", (process.end(), "".join(process.stderr))
        return process


@each_place
def test_python(box, place):
    programs = Programs(box, place)
    programs.run(programs.python("""
        db, other = connect(), connect()
        db.row_factory = lambda cursor, row: {"row": row}
        with lock(db, "job") as first, lock(db, "another"):
            for connection in other, db:
                with raises(LockTimeoutError, "job"), lock(connection, "job", timeout=0):
                    pass
            db.execute("CREATE TABLE t(x)")
            db.execute("INSERT INTO t VALUES('committed')")
        with raises(KeyError, "mine"), lock(other, "job", 0) as second:
            other.execute("INSERT INTO t VALUES('rolled back')")
            raise KeyError("mine")
        assert second > first and other.execute("SELECT x FROM t").fetchall() == [("committed",)]

        with raises(ValueError, "no name"), lock(db, "../job"):
            pass
        db.execute("BEGIN")
        with raises(sqlite3.ProgrammingError, "in a transaction"), lock(db, "job"):
            pass
        db.rollback()
        with lock(db, "job", 0):
            db.close()
        with lock(other, "job", 0), lock(sqlite3.connect(":memory:"), "job"):
            pass"""))


@each_place
def test_asyncio(box, place):
    programs = Programs(box, place)
    programs.run(programs.python("""
        inside = []
        async def work(connection):
            async with async_lock(connection, "job"):
                inside.append(connection)
                await asyncio.sleep(0.02)
                assert inside.pop() is connection and not inside

        async def main():
            db, other = connect(), connect()
            await asyncio.gather(*map(work, [db, db, other, other]))
            async with async_lock(db, "job"):
                with raises(asyncio.TimeoutError, ""):
                    await asyncio.wait_for(work(other), 0.1)
            await work(db)  # so the cancelled task has withdrawn its request
            await work(other)
        asyncio.run(main())"""))


# Told that it is on macOS, better-sqlite3 would load its module for that.
@pytest.mark.parametrize("place, driver", [("member", "better-sqlite3"), ("plain file", "better-sqlite3"),
                                           ("member", "node:sqlite"), ("macOS", "node:sqlite")])
def test_node(box, place, driver):
    programs = Programs(box, place, driver)
    programs.run(programs.node("""
        const db = connect(), other = connect(), tokens = [];
        let isInside = false;
        await Promise.all([db, db, other, other].map((each) => withLock(each, 'job', async (token) => {
          assert(!isInside && token > (tokens.at(-1) ?? 0));
          isInside = true;
          tokens.push(token);
          await sleep(20);
          isInside = false;
        })));
        await withLock(db, 'job', async () => {
          await assert.rejects(withLock(other, 'job', assert.fail, { timeout: 0 }), LockTimeoutError);
          await assert.rejects(withLock(other, 'job', assert.fail, { signal: AbortSignal.timeout(100) }), /timeout/);
        });
        await assert.rejects(withLock(db, 'job', () => { throw new Error('mine'); }, { timeout: 0 }), /mine/);
        await assert.rejects(withLock(db, '../job', assert.fail), TypeError);
        await withLock(db, 'job', () => db.close(), { timeout: 0 });
        assert.equal(await withLock(other, 'job', () => 'result', { timeout: 0 }), 'result');"""))


@each_place
def test_node_waits_for_a_python_process_without_blocking(box, place):
    """The holder also has the write lock. It is killed only when the waiter's event loop has shown that it runs."""
    programs = Programs(box, place, "node:sqlite")
    holder = programs.start(programs.python("""
        db = connect()
        with lock(db, "job"):
            db.execute("BEGIN IMMEDIATE")
            print("holding", flush=True)
            sys.stdin.read()"""), "holding")
    waiter = programs.start(programs.node("""
        const work = withLock(connect(), 'job', () => console.log('taken'));
        await sleep(300);
        console.log('waiting');
        await work;"""), "waiting")
    holder.kill9()
    assert (waiter.p.stdout.read(), waiter.end()) == ("taken\n", 0)


def test_a_member_without_dust_is_not_taken_for_a_plain_file(box):
    programs = Programs(box)
    programs.run(programs.python("""
        with raises(sqlite3.NotSupportedError, "may be replicated"), lock(sqlite3.connect("app.db"), "job"):
            pass"""))
    programs.run(programs.node("""
        await assert.rejects(withLock(open('app.db'), 'job', assert.fail), /may be replicated/);"""))


@pytest.mark.parametrize("alias", ["default", "other"], ids=["imported before", "imported by the command"])
def test_django_holds_the_lock_only_while_it_migrates(box, alias):
    programs = Programs(box)
    programs.run(programs.python(DJANGO % alias + textwrap.dedent(f"""
        call_command("migrate", database={alias!r})
        assert (seen, n_locks()) == ([1, 1], 0), seen
        with raises(django.core.management.CommandError, "none"):
            call_command("migrate", "none", database={alias!r})
        assert n_locks() == 0
        with lock(connect(), "django.migrate.{alias}"):
            call_command("migrate", plan=True, database={alias!r})""")))


@pytest.mark.parametrize("scope", [["--db", "app.db", "--lock", "migrate"], ["--data", "data"]], ids=["lock", "data"])
def test_django_under_a_lock_of_dust_run(box, scope):
    programs = Programs(box, "plain file")
    Path(box.path("data")).mkdir()
    code = (DJANGO % "default").replace("app.db", "data/app.db" if "--data" in scope else "app.db")
    code += "call_command('migrate', verbosity=0); print(seen, n_locks(), flush=True); sys.stdin.read()"
    programs.start([DUST, "run", *scope, "--bind", address(), "--", *programs.python(code)], "[2, 2] 1")


@each_driver
def test_options_of_load(box, driver):
    programs = Programs(box, "plain file", driver)
    a, b = address(), address()
    programs.run(programs.node("""
        connect('a ?#%.db', { transactions: 'auto' }).exec('PRAGMA journal_mode = WAL; CREATE TABLE t(x)');"""))
    for _ in range(2):  # the second time, both are members
        programs.run(programs.node(f"""
            const a = connect('a ?#%.db', {{ bind: '{a}', join: [], keyfile: undefined }});
            const b = connect('b.db', {{ bind: '{b}', join: ['{a}'], role: 'standby', consistency: 'linearizable' }});
            a.exec('DELETE FROM t');
            b.exec('INSERT INTO t VALUES(1)');
            assert.equal(a.prepare('SELECT x FROM t').get().x, 1);
            assert.deepEqual(Object.values(b.prepare("SELECT dust_role(), dust_status('consistency')").get()),
                             ['standby', 'linearizable']);
            assert.throws(() => connect('c.db', {{ bnid: '{a}' }}), /no option bnid/);
            assert.throws(() => connect('c.db', {{ bind: 'nowhere' }}), /^Error: dust: .*nowhere/);
            assert.throws(() => connect(':memory:', {{ bind: '{a}' }}), /in-memory/);"""))
