"""Node.js with better-sqlite3. Node has a libuv and a thread pool of its own, and dust must not depend on either."""
import os

import pytest

import better_sqlite3
from cluster import plain, wait_until
from deadline import within
from page import PROMPTLY

OPEN = """
const db = new (require('better-sqlite3'))('app.db', { timeout: 10000 });
db.loadExtension('libdust');
"""


@pytest.fixture(scope="module")
def node_modules():
    return better_sqlite3.node_modules()


@pytest.fixture
def reader(node_modules, reader):
    (reader.work / "node_modules").mkdir()
    (reader.work / "node_modules" / "better-sqlite3").symlink_to(node_modules / "better-sqlite3")
    (reader.work / "node_modules" / "sqlite-dust").symlink_to(reader.packages.npm)
    return reader


def test_example(reader):
    reader.check_example("Node.js", "from Node.js")


@pytest.mark.parametrize("ending", ["db.close();", "", "db.close(); process.exit(0);", "process.exit(0);"],
                         ids=["closed", "open", "closed-process.exit", "open-process.exit"])
def test_exit(reader, ending):
    """A large last write leaves dust with work to do while Node shuts down."""
    runs, size = 3, 8_000_000
    reader.write("a", "CREATE TABLE blobs(data)")
    (reader.work / "exit.js").write_text(OPEN + f"""
        db.exec('INSERT INTO blobs VALUES(randomblob({size}))');
        console.log('written');
        {ending}""")
    for _ in range(runs):
        result = reader.terminal.run("node exit.js\n", timeout=30)
        assert result.output == "written\n"
        within(result.quiet_seconds, PROMPTLY)
    wait_until("the writes arrive on b",
               lambda: reader.sql("b", "SELECT count(*), sum(length(data)) FROM blobs") == [[runs, runs * size]], 20)


def test_checkpoints_go_on_while_the_thread_pool_is_busy(reader):
    """Each thread of the pool blocks in opening a FIFO, until the test opens its other end."""
    os.mkfifo(reader.work / "fifo")
    (reader.work / "busy.js").write_text(OPEN + """
        const fs = require('fs');
        for (let i = 0; i < process.env.UV_THREADPOOL_SIZE; i++) fs.open('fifo', 'r', () => {});
        fs.stat('.', () => console.log('the pool is free'));

        db.exec("INSERT INTO notes(body) VALUES('before dust_checkpoint')");
        db.prepare('SELECT dust_checkpoint()').all();
        db.exec("INSERT INTO notes(body) VALUES('after dust_checkpoint')");
        console.log('written');""")
    log = reader.work / "busy.log"
    log.touch()
    reader.terminal.run("UV_THREADPOOL_SIZE=4 node busy.js >busy.log & node=$!\n")
    wait_until("dust_checkpoint() returns", log.read_text, 30)

    def notes_in_the_file():
        return [body for body, in plain(reader.work / "app.db", "SELECT body FROM notes ORDER BY id")]
    assert "before dust_checkpoint" in notes_in_the_file()
    wait_until("an automatic checkpoint", lambda: "after dust_checkpoint" in notes_in_the_file(), 20, every=0.2)
    assert log.read_text() == "written\n"

    within(reader.terminal.run("wait $node 3>fifo\n").quiet_seconds, PROMPTLY)
    assert log.read_text() == "written\nthe pool is free\n"
    reader.expect_notes(["from a", "before dust_checkpoint", "after dust_checkpoint"])
