"""A VACUUM erases deleted values from the files of every member (raft/health/erasure.c)."""
import os

import pytest

from cluster import wait_until
from erasing import ERASE, VALUE, files_with_value, store, wait_erased


def log_files(m):
    return {name for name in os.listdir(m.path + "-dust/raft") if name.startswith("log-")}


def test_a_client_of_a_follower_erases_an_added_database_everywhere(box):
    a, b, c = members = [box.member(name, path=box.path(name + "/first.db")) for name in "abc"]
    for m in members:
        os.mkdir(os.path.dirname(m.path))
        m.create() if m is a else m.join(a)
    box.led_by(*members)
    client = box.worker("client")
    client.open("file:%s?member=%s" % (box.path("b/second.db"), b.path), uri=True)
    store(client)
    wait_until("each member has the value", lambda: all(files_with_value(box.path(m.name)) for m in members))
    a.sql("CREATE TABLE t(x)")
    a.writer()

    client.script(ERASE)
    wait_erased(lambda: files_with_value(box.dir))
    a.writer_stop()
    box.same_files(*members)
    assert c.sql("SELECT * FROM dust_log WHERE statements LIKE ?", f"%{VALUE}%") == []


@pytest.mark.parametrize("returns", ["to the log", "to a snapshot"])
def test_a_member_that_was_down_erases_when_it_returns(box, returns):
    a, b, c = members = box.cluster(3)
    box.led_by(*members)
    store(a)
    box.same_files(*members)
    c.kill9()
    a.script(ERASE)
    if returns == "to a snapshot":
        wait_erased(lambda: [name for name in files_with_value(box.dir) if not name.startswith(c.path)])
    assert files_with_value(c.path + "-dust")

    c.restart()
    wait_erased(lambda: files_with_value(box.dir))
    c.sql("INSERT INTO person VALUES('later')")
    box.same_files(*members)


def test_it_goes_on_after_a_crash(box):
    m = box.member("m").create()
    store(m)
    old = log_files(m)
    m.script(ERASE)
    wait_until("the log has a new file", lambda: log_files(m) - old)
    m.sql("INSERT INTO person VALUES('later')")
    m.kill9()

    m.restart()
    wait_erased(lambda: files_with_value(box.dir))
    m.kill9()
    assert m.restart().sql("SELECT * FROM person") == [("later",)]


def test_an_old_reader_keeps_its_rows_until_it_ends(box):
    m = box.member("m").create()
    m.sql("CREATE TABLE t AS SELECT zeroblob(30000000)")  # so that the page store shrinks later
    m.sql("DROP TABLE t")
    store(m)
    m.again(conn="reader")
    m.script("BEGIN; SELECT * FROM sqlite_master", conn="reader")
    m.script(ERASE)
    wait_erased(lambda: files_with_value(m.path + "-dust/raft"))
    assert m.one("SELECT name FROM person", conn="reader") == VALUE

    m.sql("COMMIT", conn="reader")
    wait_erased(lambda: files_with_value(box.dir))
