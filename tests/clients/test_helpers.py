"""The packages' helpers, with each driver and ORM. drivers/helpers.py has the commands."""
import contextlib
import os
import shutil
import sqlite3
import textwrap
from pathlib import Path

import pytest

import better_sqlite3
import npm
from cluster import PYTHON, SLOW, Process, plain, wait_until
from language_packages import Packages
from pipe_lines import PipeLines

SOURCES = Path(__file__).with_name("drivers")
NODE = ["better-sqlite3", "node:sqlite", "drizzle", "kysely"]
ALL = [*NODE, "sqlite3", "django", "sqlalchemy", "aiosqlite", "sqlalchemy+aiosqlite"]
PLAIN_DRIVERS = ["better-sqlite3", "node:sqlite", "sqlite3", "aiosqlite"]
ORMS = ["drizzle-orm@0.45.4", "kysely@0.29.10"]
LONG_MS = int(60000 * SLOW)
CUT_OFF = "cannot reach the leader or a majority"


class Program(Process):
    def __init__(self, box, driver, *arguments):
        packages = Packages(Path(box.path("packages")))
        env = {**packages.environment, "DUST_TIMEOUT": "500", "DJANGO_ALLOW_ASYNC_UNSAFE": "1"}
        if driver in NODE:
            orms = npm.cached("-".join(ORMS), lambda folder: npm.install(folder, *ORMS))
            env["NODE_PATH"] = f"{packages.npm.parent}:{better_sqlite3.node_modules()}:{orms}"

        # Inside the repository, require('sqlite-dust') would follow the repository's own package.json.
        script = shutil.copy(SOURCES / ("helpers.js" if driver in NODE else "helpers.py"), box.dir)
        program = ["node" if driver in NODE else PYTHON, script]
        super().__init__(box, [*program, driver, *arguments], env, driver)
        self.output = PipeLines(open(os.dup(self.p.stdout.fileno()))).start()  # the box closes the original
        self.n_read = 0

    def send(self, line):
        print(line, file=self.p.stdin, flush=True)

    def expect(self, start):
        """Returns the rest of the next line that begins so."""
        while True:
            wait_until(f"a line that begins with {start!r}",
                       lambda: len(self.output.now()) > self.n_read or not self.alive(), 90)
            assert self.alive(), "".join(self.stderr)
            line = self.output.now()[self.n_read].strip()
            self.n_read += 1
            if line.startswith(start):
                return line[len(start):]
            assert not line.startswith("= "), line

    def ask(self, line):
        self.send(line)
        return self.expect("= ")


def cluster(box, size):
    """The program uses the first member, which leads."""
    members = box.cluster(size, names=["app", "b", "c"])
    app = members[0]
    app.sql("CREATE TABLE t(x)")
    wait_until("all vote", lambda: app.one("SELECT count(*) FROM dust_members WHERE role = 'voter'") == size)
    box.led_by(*members)
    return members


def rows(member):
    return [x for x, in member.sql("SELECT x FROM t ORDER BY rowid")]


def await_waiter(member):
    wait_until("a writer waits", lambda: member.one("SELECT dust_status('turn_waiting')"))


def lose_majority_in_commit(program, app, others, timeout_ms):
    program.send(f"hold once {timeout_ms}")
    program.expect("running")
    for member in others:
        member.kill9()
    program.send("")
    wait_until("the commit times out", lambda: app.one("SELECT value FROM dust_metrics WHERE name = 'commits_unknown'"))


@pytest.mark.parametrize("driver", ALL)
def test_on_a_member(box, driver):
    app, b = cluster(box, 2)
    program = Program(box, driver)
    assert program.ask(f"write first {LONG_MS}").startswith("committed")
    assert program.ask(f"fail never {LONG_MS}").startswith("KeyError")
    wait_until("ready", lambda: program.ask("ready") == "true")

    b.script("BEGIN IMMEDIATE; INSERT INTO t VALUES('of b')")
    answer = program.ask("write late 100")
    assert answer.startswith("NotCommittedError") and "write lock" in answer
    wait_until("its place is given up", lambda: not app.one("SELECT dust_status('turn_waiting')"))
    program.send(f"write after {LONG_MS}")
    await_waiter(app)
    if driver in NODE:
        assert program.ask("ping") == "pong"
    b.sql("COMMIT")
    assert program.expect("= ").startswith("committed")

    program.send("watch news")
    program.expect("watching")
    b.sql("INSERT INTO t VALUES('news')")
    assert program.expect("= ") == "seen"
    assert rows(b) == ["first", "of b", "after", "news"]


@pytest.mark.parametrize("system", ["Linux", "macOS"])
@pytest.mark.parametrize("driver", ALL)
def test_on_a_plain_file(box, driver, system):
    path = box.path("app.db")
    plain(path, "CREATE TABLE t(x)")
    program = Program(box, driver, system)
    assert program.ask(f"write first {LONG_MS}") == "committed 1"
    assert program.ask(f"fail never {LONG_MS}").startswith("KeyError")
    assert program.ask("ready") == "true"

    with contextlib.closing(sqlite3.connect(path, isolation_level=None)) as other:
        other.execute("BEGIN IMMEDIATE")
        assert program.ask("write late 100").startswith("NotCommittedError")
        assert program.output.now().count("running\n") == 2
        program.send(f"write after {LONG_MS}")
        if driver in NODE:
            assert program.ask("ping") == "pong"
    assert program.expect("= ") == "committed 1"

    program.send("watch news")
    program.expect("watching")
    plain(path, "INSERT INTO t VALUES('news')")
    assert program.expect("= ") == "seen"
    assert plain(path, "SELECT x FROM t") == [("first",), ("after",), ("news",)]


@pytest.mark.parametrize("driver", ALL)
def test_a_transaction_that_has_lost_the_lock_is_repeated(box, driver):
    app = box.member("app")
    app.open(f"file:{app.path}?bind={app.address}&idle_timeout=500ms", uri=True)
    app.sql("CREATE TABLE t(x)")
    program = Program(box, driver)
    program.send(f"hold once {LONG_MS}")
    program.expect("running")
    app.sql("INSERT INTO t VALUES('other')")
    assert program.ask("") == "committed 2"
    assert rows(app) == ["other", "once"]


@pytest.mark.parametrize("driver", ALL)
def test_an_unknown_commit_that_is_stored_is_not_repeated(box, driver):
    app, b = cluster(box, 2)
    program = Program(box, driver)
    lose_majority_in_commit(program, app, [b], LONG_MS)
    b.restart()
    assert program.expect("= ").startswith("committed")
    assert rows(b) == ["once"]


@pytest.mark.parametrize("driver", PLAIN_DRIVERS)
def test_an_unknown_commit_that_is_aborted_is_repeated(box, driver):
    app, b, c = cluster(box, 3)
    program = Program(box, driver)
    lose_majority_in_commit(program, app, [b, c], LONG_MS)
    wait_until("it has stopped leading", lambda: app.one("SELECT dust_leader()") is None)
    app.freeze()
    b.restart()
    c.restart()
    b.sql("INSERT INTO t VALUES('other')")
    app.thaw()
    assert program.expect("= ") == "committed 2"
    assert rows(b) == ["other", "once"]


@pytest.mark.parametrize("driver", PLAIN_DRIVERS)
def test_without_a_majority(box, driver):
    app, b = cluster(box, 2)
    program = Program(box, driver)
    lose_majority_in_commit(program, app, [b], 3000)
    name, id_, after = program.expect("= ").split()
    assert name == "UnknownOutcomeError"

    answer = program.ask("write never 86400000")
    assert answer.startswith("NotCommittedError") and CUT_OFF in answer
    assert program.ask("ready") == "false"

    b.restart()
    committed = rows(b) == ["once"]
    assert b.one("SELECT dust_outcome(?, ?)", id_, int(after)) == ("agreed" if committed else "void")


@pytest.mark.parametrize("driver", PLAIN_DRIVERS)
def test_a_waiting_program_takes_over_from_its_host(box, driver):
    app, b, c = cluster(box, 3)
    box.led_by(b, app, c)
    program = Program(box, driver)
    b.sql("BEGIN IMMEDIATE")
    program.send(f"write once {LONG_MS}")
    await_waiter(app)
    app.kill9()
    b.sql("ROLLBACK")
    assert program.expect("= ").startswith("committed")
    assert rows(b) == ["once"]


@pytest.mark.parametrize("driver", PLAIN_DRIVERS)
def test_a_watching_program_takes_over_from_its_host(box, driver):
    app, b, c = cluster(box, 3)
    program = Program(box, driver)
    program.send("watch news")
    program.expect("watching")
    app.kill9()
    box.led_by(b, c)
    b.sql("INSERT INTO t VALUES('news')")
    assert program.expect("= ") == "seen"


@pytest.mark.parametrize("driver", ["better-sqlite3", "sqlite3"])
def test_writers_that_block_do_not_starve_it(box, driver):
    app, b = cluster(box, 2)
    program = Program(box, driver)
    app.script("CREATE TABLE busy(x)")
    loop = """
        while not conn.execute("SELECT count(*) = 20 FROM t").fetchone()[0]:
            conn.executescript("BEGIN IMMEDIATE; INSERT INTO busy VALUES(1); COMMIT")
    """
    writers = [box.worker() for _ in range(4)]
    for writer, member in zip(writers, [app, app, b, b]):
        writer.open(member.path)
    loops = [writer.start("py", conn="main", code=textwrap.dedent(loop), arg=None) for writer in writers]
    wait_until("they write", lambda: app.one("SELECT count(*) > 20 FROM busy"))
    for number in range(20):
        assert program.ask(f"write {number} {LONG_MS}").startswith("committed")
    for writer, future in zip(writers, loops):
        writer.get(future)
