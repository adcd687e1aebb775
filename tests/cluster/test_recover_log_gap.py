"""A forced recovery from a log that is corrupt in the middle saves all that does not depend on the corrupt part."""
import os

import pytest

import raftlog
import tool
from cluster import plain
from directories import directories


def write(site, name, *values):
    for value in values:
        site.sql("INSERT INTO t VALUES(?)", value, conn=name)


def create(site, name, *values):
    site.use(name, name).sql("CREATE TABLE t(x)", conn=name)
    write(site, name, *values)


def checkpoint(site, name):
    site.sql("PRAGMA wal_checkpoint(TRUNCATE)", conn=name)


def corrupt(site, *indexes):
    site.kill9()
    log = raftlog.log(site.file("first.db-dust/raft"))
    for index in indexes:
        batch, = [batch for batch in log if batch.first <= index <= batch.last]
        raftlog.flip(batch.path, batch.at + 100)


def index_of_write(site, name, value):
    write(site, name, value)
    return site.one("SELECT dust_index()", conn=name)


def values(path):
    assert plain(path, "PRAGMA integrity_check") == [("ok",)]
    return [x for x, in plain(path, "SELECT x FROM t ORDER BY rowid")]


@pytest.fixture
def site(box):
    only, = directories(box, 1, env={"DUST_CHECKPOINT_AGE": "0"})
    create(only, "first.db")
    return only


@pytest.mark.sanitize
@pytest.mark.parametrize("from_the_start", [False, True])
def test_the_file_has_the_corrupt_part(box, site, from_the_start):
    lost = index_of_write(site, "first.db", 1)
    write(site, "first.db", 2)
    checkpoint(site, "first.db")
    write(site, "first.db", 3, 4)
    corrupt(site, *(range(2, lost + 1) if from_the_start else [lost]))
    tool.run("recover", site.file("first.db"), box.path("new.db"), code=None)
    assert not os.path.exists(box.path("new.db"))
    assert "could not be read completely" in tool.run("recover", "--force", site.file("first.db"), box.path("new.db"))
    assert values(box.path("new.db")) == [1, 2, 3, 4]


def test_the_first_part_that_the_file_lacks_ends_the_replay(box, site):
    old = index_of_write(site, "first.db", 1)
    write(site, "first.db", 2)
    checkpoint(site, "first.db")
    write(site, "first.db", 3)
    lost = index_of_write(site, "first.db", 4)
    write(site, "first.db", 5)
    corrupt(site, old, lost)
    said = tool.run("recover", "--force", site.file("first.db"), box.path("new.db"))
    assert f"the readable part ended at entry {lost - 1} " in said
    assert values(box.path("new.db")) == [1, 2, 3]


@pytest.mark.sanitize
def test_several_databases(box, site):
    create(site, "behind.db", 1)
    create(site, "exactly.db")
    create(site, "past.db")
    create(site, "dropped.db")
    site.close("dropped.db")
    lost = [index_of_write(site, name, 2) for name in ("behind.db", "exactly.db", "past.db")]
    write(site, "behind.db", 3)
    write(site, "past.db", 3)
    checkpoint(site, "exactly.db")
    checkpoint(site, "past.db")
    write(site, "past.db", 4)
    site.sql("SELECT dust_drop('dropped.db')")
    create(site, "later.db", 5)
    corrupt(site, *lost)
    refusal = tool.run("recover", site.dir, box.path("new"), code=1)
    assert "--force" in refusal and "otherwise use dust_recover" not in refusal
    said = tool.run("recover", "--force", site.dir, box.path("new"))
    assert "could not be read completely" in said
    assert {name: values(box.path("new/" + name)) for name in os.listdir(box.path("new"))} == {
        "first.db": [], "behind.db": [1], "exactly.db": [2], "past.db": [2, 3, 4], "later.db": [5]}
    assert "could not be read completely" in tool.run("recover", "--force", site.file("past.db"), box.path("one.db"))
    assert values(box.path("one.db")) == [2, 3, 4]


def test_the_corrupt_part_has_created_a_database(box, site):
    before = index_of_write(site, "first.db", 1)
    create(site, "unlisted.db", 2)
    checkpoint(site, "unlisted.db")
    corrupt(site, before + 1)
    assert "recover its file by itself" in tool.run("recover", "--force", site.dir, box.path("new"))
    assert values(box.path("new/first.db")) == [1]
    tool.run("recover", "--force", site.file("unlisted.db"), box.path("one.db"))
    assert values(box.path("one.db")) == [2]


@pytest.mark.sanitize
def test_each_batch_after_a_snapshot(box, site):
    """Whichever is corrupt, the result is a state that the database had, and no older than the last checkpoint."""
    site.compact()
    site.sql("DELETE FROM filler")
    begin = site.one("SELECT dust_index()")
    committed = []
    for value in range(8):
        site.script(f"BEGIN; INSERT INTO t VALUES({value});"
                    f"INSERT INTO filler VALUES(randomblob({1500000 if value in (1, 5) else 10})); COMMIT")
        committed.append(site.one("SELECT dust_index()"))
        if value == 3:
            checkpoint(site, "first.db")
    site.kill9()
    log = raftlog.log(site.file("first.db-dust/raft"))
    for batch in log[:begin - log[0].first:8] + [batch for batch in log if batch.first > begin]:
        raftlog.flip(batch.path, batch.at + 100)
        tool.run("recover", "--force", site.file("first.db"), box.path("new.db"))
        raftlog.flip(batch.path, batch.at + 100)
        found = values(box.path("new.db"))
        assert found == list(range(len(found))), batch
        if batch.last <= committed[2]:
            assert len(found) == 8, batch
        else:
            assert len(found) >= max(4, sum(index < batch.first for index in committed)), batch
        os.remove(box.path("new.db"))
