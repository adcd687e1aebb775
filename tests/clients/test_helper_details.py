"""What only one language's package has to get right. test_helpers.py has what they share."""
import subprocess
import textwrap
from pathlib import Path

import pytest

import better_sqlite3
from cluster import PYTHON, SLOW, child_env
from language_packages import Packages

# `lose` makes the member refuse the next commit of `db`, by taking the write lock from it after idle_timeout.
NODE = """
const assert = require('node:assert/strict');
const { setTimeout: sleep } = require('node:timers/promises');
const dust = require('sqlite-dust');
const Database = process.argv[1] === 'node:sqlite' ? require('node:sqlite').DatabaseSync : require('better-sqlite3');
const open = (name) => new Database(name, { allowExtension: true, timeout: 60000 });
dust.load(open(':memory:'));
const db = open('app.db'), other = open('app.db');
const lose = () => other.exec('INSERT INTO other VALUES(1)');
const rows = () => other.prepare('SELECT x FROM t').all().map((row) => row.x);
(async () => { %s })().then(() => console.log('done'));
"""
PYTHON_START = """
import asyncio, sqlite3, sqlite_dust, sqlite_dust.aio, unittest
check = unittest.TestCase()
db, other = sqlite_dust.connect("app.db", timeout=60), sqlite_dust.connect("app.db", timeout=60, isolation_level=None)
def lose():
    other.execute("INSERT INTO other VALUES(1)")
def rows():
    return [x for x, in other.execute("SELECT x FROM t")]
%s
print("done")
"""


@pytest.fixture
def run(box):
    host = box.member("app")
    host.open(f"file:{host.path}?bind={host.address}&idle_timeout=500ms", uri=True)
    host.script("CREATE TABLE t(x); CREATE TABLE other(x)")
    packages = Packages(Path(box.path("packages")))

    def run(*argv, **env):
        done = subprocess.run(argv, cwd=box.dir, capture_output=True, text=True, timeout=60 * SLOW,
                              env=child_env({**packages.environment, **env}))
        assert (done.stdout, done.stderr) == ("done\n", "")
    return run


@pytest.fixture(params=["better-sqlite3", "node:sqlite"])
def node(box, run, request):
    path = f"{box.path('packages')}:{better_sqlite3.node_modules()}"
    return lambda code: run("node", "--no-warnings", "-e", NODE % code, request.param, NODE_PATH=path)


@pytest.fixture
def python(run):
    return lambda code: run(PYTHON, "-c", PYTHON_START % textwrap.dedent(code))


def test_node_gives_no_row_of_a_failed_commit(node):
    node("""
        db.function('lose', () => { lose(); return 1; });
        const insert = db.prepare('INSERT INTO t VALUES(lose()), (2) RETURNING x');
        assert.throws(() => insert.get(), /database is locked: .*idle_timeout/);
        assert.throws(() => { const [first] = insert.iterate(); }, /database is locked: .*idle_timeout/);
        assert.deepEqual(rows(), []);

        assert.equal(db.prepare('INSERT INTO t VALUES(?), (4) RETURNING x').get(3).x, 3);
        assert.equal(db.prepare('DELETE FROM t WHERE x = 0 RETURNING x').get(), undefined);
        const [first] = db.prepare('SELECT x FROM t').iterate();
        assert.equal(first.x, 3);
        db.exec('DELETE FROM t');
        assert.throws(() => db.exec('SELECT * FROM u'), { message: 'no such table: u' });
    """)


def test_node_keeps_other_code_out_of_a_transaction(node):
    node("""
        const running = Promise.withResolvers(), released = Promise.withResolvers();
        const insert = db.prepare('INSERT INTO t VALUES(?)');
        const first = dust.transaction(db, async () => {
          insert.run('first');
          await assert.rejects(dust.transaction(db, () => {}), /nested/);
          running.resolve();
          await released.promise;
        });
        const second = dust.transaction(db, () => insert.run('second'));
        await running.promise;
        assert.throws(() => insert.run('intruder'), { code: 'ERR_DUST_IN_TRANSACTION' });
        if (db.createTagStore) {
          const sql = db.createTagStore();
          assert.throws(() => sql.run`INSERT INTO t VALUES('tag')`, { code: 'ERR_DUST_IN_TRANSACTION' });
        }
        await assert.rejects(dust.transaction(db, () => insert.run('late'), { timeout: 1 }), dust.NotCommittedError);
        released.resolve();
        await Promise.all([first, second]);
        assert.deepEqual(rows(), ['first', 'second']);
    """)


def test_node_refuses_mistakes(node):
    node("""
        await assert.rejects(dust.transaction(db, () => db.exec('ROLLBACK')), /must not commit or roll back/);
        await assert.rejects(dust.transaction(db, () => {}, { timeOut: 1 }), TypeError);
        await assert.rejects(dust.transaction({}, () => {}), TypeError);
        assert.throws(() => dust.watch(db, () => {}), TypeError);
        await assert.rejects(dust.transaction(db, () => {
          db.exec("INSERT INTO t VALUES('once'); COMMIT; BEGIN IMMEDIATE; INSERT INTO t VALUES('lost')");
          lose();
        }), /idle_timeout/);
        assert.deepEqual(rows(), ['once']);

        db.exec('BEGIN');
        await assert.rejects(dust.transaction(db, () => {}), /another transaction is open/);
        db.exec('COMMIT');
    """)


def test_node_does_not_repeat_what_has_committed_on_a_plain_file(node):
    node("""
        const plain = new Database('plain.db', { timeout: 0 }), rival = new Database('plain.db');
        plain.exec('CREATE TABLE t(x)');
        await assert.rejects(dust.transaction(plain, () => {
          plain.exec('INSERT INTO t VALUES(1); COMMIT');
          rival.exec('BEGIN IMMEDIATE');
          plain.exec('INSERT INTO t VALUES(2)');
        }, { timeout: 1000 }), /may be stored/);
    """)


def test_node_watch_ends(node):
    node("""
        const stop = new AbortController();
        let count = 0;
        for await (const _ of dust.watch(db, { timeout: 1, signal: stop.signal })) {
          if (++count === 3) stop.abort();
        }
        for await (const _ of dust.watch(db)) db.close();
    """)


def test_python_errors_name_their_cause(python):
    python("""
        class Own(sqlite3.Cursor):
            pass

        def with_block():
            with db:
                db.execute("INSERT INTO t VALUES(1)")
                lose()

        def commit():
            db.execute("INSERT INTO t VALUES(1)")
            lose()
            db.commit()

        for action in with_block, commit:
            with check.assertRaisesRegex(sqlite3.OperationalError, "^database is locked: .*idle_timeout"):
                action()
            db.rollback()

        db.execute("PRAGMA busy_timeout = 0")
        other.execute("BEGIN IMMEDIATE")
        other.execute("INSERT INTO other VALUES(1)")
        db.execute("BEGIN")
        db.execute("SELECT * FROM t").fetchall()
        other.execute("COMMIT")
        assert isinstance(db.cursor(Own), Own)
        with check.assertRaisesRegex(sqlite3.OperationalError, "^database is locked: the database has changed"):
            db.cursor(Own).execute("INSERT INTO t VALUES(1)")
        with check.assertRaisesRegex(sqlite3.OperationalError, "^no such table: u$"):
            db.execute("SELECT * FROM u")
    """)


def test_python_refuses_mistakes(python):
    python("""
        async def is_async(db):
            pass

        db.row_factory, db.text_factory = lambda cursor, row: object(), bytes
        assert sqlite_dust.transaction(db, lambda db: 7) == 7
        with check.assertRaisesRegex(sqlite3.ProgrammingError, "must not commit"):
            sqlite_dust.transaction(db, lambda db: db.rollback())
        with check.assertRaisesRegex(TypeError, "aio"):
            sqlite_dust.transaction(db, is_async)
        with check.assertRaisesRegex(TypeError, "aiosqlite"):
            asyncio.run(sqlite_dust.aio.transaction(db, is_async))
        assert len(list(zip(range(3), sqlite_dust.watch(db, timeout=0.01)))) == 3

        db.execute("INSERT INTO t VALUES('open')")
        with check.assertRaisesRegex(sqlite3.ProgrammingError, "another transaction is open"):
            sqlite_dust.transaction(db, lambda db: None)
        db.commit()
        assert rows() == ["open"]
    """)


@pytest.mark.parametrize("name", ["app.db", "plain.db"])
def test_python_notices_a_function_that_ends_its_transaction(python, name):
    python("""
        db, other = (sqlite_dust.connect(%r, timeout=0) for _ in range(2))
        db.execute("CREATE TABLE u(x UNIQUE)")

        def commits_and_meets_a_lock(db):
            with db:
                db.execute("INSERT INTO u VALUES(NULL)")
            other.execute("BEGIN IMMEDIATE")
            try:
                db.execute("INSERT INTO u VALUES(NULL)")
            finally:
                other.rollback()

        def hides_a_rollback(db):
            db.execute("INSERT INTO u VALUES(1)")
            with check.assertRaises(sqlite3.IntegrityError):
                db.execute("INSERT OR ROLLBACK INTO u VALUES(1)")
            db.execute("INSERT INTO u VALUES(2)")

        with check.assertRaises(sqlite3.DatabaseError):
            sqlite_dust.transaction(db, commits_and_meets_a_lock, timeout=20)
        with check.assertRaisesRegex(sqlite3.ProgrammingError, "may be stored"):
            sqlite_dust.transaction(db, hides_a_rollback)
        with check.assertRaisesRegex(sqlite3.ProgrammingError, "fetch all rows"):
            sqlite_dust.transaction(db, lambda db: db.execute("INSERT INTO u VALUES(3), (4) RETURNING x"))
        assert sqlite_dust.transaction(db, lambda db: db.execute("SELECT x FROM u").fetchall()) == [(None,)]
    """ % name)


def test_a_cancelled_task_leaves_nothing_behind(python):
    python("""
        import aiosqlite

        async def cancel(task):
            while not task.done():
                task.cancel()
                await asyncio.sleep(0)

        async def main():
            async with aiosqlite.connect("app.db") as db:
                running = asyncio.Event()

                async def hang(db):
                    await db.execute("INSERT INTO t VALUES('cancelled')")
                    running.set()
                    await asyncio.Event().wait()

                def insert(x):
                    return sqlite_dust.aio.transaction(db, lambda db: db.execute("INSERT INTO t VALUES(?)", [x]))

                task = asyncio.create_task(sqlite_dust.aio.transaction(db, hang))
                await running.wait()
                await cancel(task)
                await asyncio.gather(*map(insert, range(5)))
                assert sorted(rows()) == list(range(5))

                other.execute("BEGIN IMMEDIATE")
                task = asyncio.create_task(insert("cancelled"))
                while not other.execute("SELECT dust_status('turn_waiting')").fetchone()[0]:
                    await asyncio.sleep(0.001)
                await cancel(task)
                other.execute("ROLLBACK")
                await insert(5)
                assert sorted(rows()) == list(range(6))
        asyncio.run(main())
    """)


@pytest.mark.parametrize("begin", [None, "BEGIN", "BEGIN IMMEDIATE"])
def test_a_session_of_sqlalchemy(python, begin):
    python(f"""
        from sqlalchemy import Column, Integer, create_engine, event
        from sqlalchemy.orm import Session, declarative_base

        class Row(declarative_base()):
            __tablename__ = "t"
            x = Column(Integer, primary_key=True)

        engine = create_engine("sqlite:///app.db", creator=lambda: sqlite_dust.connect("app.db"), future=True)
        if {begin!r}:
            event.listen(engine, "begin", lambda connection: connection.exec_driver_sql({begin!r}))
        runs = []

        def add(connection):
            with Session(connection) as session:
                runs.append(session.query(Row).count())
                assert other.execute("SELECT dust_status('turn_held')").fetchone()[0]
                session.add(Row(x=len(runs)))
                session.flush()
            if len(runs) == 1:
                lose()

        with engine.connect() as connection:
            sqlite_dust.transaction(connection, add)
            sqlite_dust.transaction(connection, lambda connection: None)
            while other.execute("SELECT dust_status('turn_held')").fetchone()[0]:
                pass
        assert (runs, rows()) == ([0, 0], [2])
    """)


def test_django(python):
    python("""
        import django
        from django.conf import settings
        settings.configure(DATABASES={"default": {"ENGINE": "sqlite_dust.django", "NAME": "app.db"}})
        django.setup()
        from django.db import OperationalError, connection, transaction

        hooks = []

        def add(connection):
            connection.cursor().execute("INSERT INTO t VALUES(%s)", [len(runs)])
            transaction.on_commit(lambda: hooks.append(rows()))
            runs.append(1)
            if len(runs) == 1:
                lose()

        runs = []
        sqlite_dust.transaction(connection, add)
        assert hooks == [[1]]

        runs = []
        with check.assertRaisesRegex(OperationalError, "idle_timeout"), transaction.atomic():
            add(connection)
        with check.assertRaisesRegex(RuntimeError, "durable"), transaction.atomic():
            sqlite_dust.transaction(connection, add)
        with check.assertRaisesRegex(sqlite3.ProgrammingError, "rolls back"):
            sqlite_dust.transaction(connection, lambda connection: transaction.set_rollback(True))

        from django.test import TestCase

        class Test(TestCase):
            def runTest(self):
                assert sqlite_dust.transaction(connection, lambda connection: 7) == 7
        result = unittest.TestSuite([Test()]).run(unittest.TestResult())
        assert result.wasSuccessful(), result.errors
        assert rows() == [1]
    """)
