"""Several databases on a member that comes back: behind the others, or with the files that a power loss leaves."""
import glob
import hashlib
import os

import pytest

from cluster import Box, Worker, plain, wait_until
from directories import Directory, agree, directories

pytestmark = pytest.mark.second


def fill(site: Directory, name: str, value: str) -> int:
    """Returns the database's id."""
    site.once(name, "CREATE TABLE IF NOT EXISTS t(x)")
    site.once(name, "INSERT INTO t VALUES (?)", value)
    return int(site.once(name, "SELECT dust_status('database_id')")[0][0])


def forget_commits_after(site: Directory, index: int) -> None:
    """The file `promise` is not flushed, so a power loss can take it back (raft/storage/promise.h has the format)."""
    with open(site.file("first.db-dust/promise"), "r+b") as f:
        body = bytearray(f.read(48))
        body[32:40] = index.to_bytes(8, "little")
        f.seek(0)
        f.write(body + hashlib.blake2b(body, digest_size=16).digest())


def restart_without_waiting(site: Directory) -> None:
    Worker.__init__(site, site.box, site.name, env=site.env)
    site.open("file:%s?consistency=stale" % site.file("first.db"), uri=True)


def test_a_drop_on_a_member_that_is_catching_up_drops_the_newest_database_of_that_name(box: Box) -> None:
    a, b, c = directories(box)
    fill(a, "x.db", "old")
    agree(a, b, c)
    c.kill9()
    a.compact()
    a.sql("SELECT dust_drop('x.db')")
    newest = fill(a, "x.db", "new")
    for m in a, b:
        m.freeze()
    restart_without_waiting(c)
    drop = c.start("sql", conn="main", sql="SELECT dust_drop('x.db')", params=[])
    for m in a, b:
        m.thaw()
    assert c.get(drop)[0][0] == newest
    assert list(agree(a, b, c)) == ["first.db"]


@pytest.mark.parametrize("creator", ["a", "c"])
@pytest.mark.parametrize("forgotten", ["the content", "the name"])
def test_a_dropped_database_is_set_aside_by_a_member_that_has_forgotten_it(
        box: Box, forgotten: str, creator: str) -> None:
    a, b, c = directories(box)
    fill(a, "other.db", "other")
    id_ = fill(a if creator == "a" else c, "x.db", "old")
    c.once("x.db", "SELECT dust_checkpoint() FROM t")
    c.kill9()
    forget_commits_after(c, id_ if forgotten == "the content" else id_ - 1)
    a.sql("SELECT dust_drop('x.db')")
    for m in a, b:
        m.compact()
    for m in a, b:  # messages that wait to be sent to c would remind it
        m.kill9()
        restart_without_waiting(m)
    agree(a, b, c.restart())
    wait_until("the drop", lambda: not os.path.exists(c.file("x.db-dust")))
    assert glob.glob(c.file("x.db*")) == [c.file("x.db-dropped-%d" % id_)]
    assert plain(c.file("x.db-dropped-%d" % id_), "SELECT x FROM t") == [("old",)]


def test_a_database_that_was_dropped_after_the_snapshot_is_not_reported_as_damaged(box: Box) -> None:
    """Until the log brings the drop, the member has an empty copy of it."""
    a, b, c = directories(box)
    c.kill9()
    fill(a, "x.db", "old")
    a.compact()
    a.script("INSERT INTO filler VALUES (randomblob(500));" * 4000)
    a.sql("SELECT dust_drop('x.db')")
    restart_without_waiting(c)
    wait_until("the drop", lambda: c.status("caught_up") and "x.db" not in c.states())
    assert not c.sql("SELECT value FROM dust_status WHERE value LIKE '%differs%'")


@pytest.mark.parametrize("is_created_again", [False, True])
def test_a_leader_that_has_forgotten_a_drop_brings_a_follower_up_to_date(box: Box, is_created_again: bool) -> None:
    """It cannot commit anything until the follower has its snapshot, which lists the database."""
    a, b, c = directories(box)
    c.kill9()
    fill(a, "x.db", "old")
    a.compact()
    before = a.one("SELECT dust_index()")
    a.sql("SELECT dust_drop('x.db')")
    if is_created_again:
        fill(a, "x.db", "new")
    for m in a, b:
        m.kill9()
    forget_commits_after(a, before)
    for m in a, c:
        restart_without_waiting(m)
    wait_until("a commit", lambda: a.one("SELECT dust_index()") > before and a.status("caught_up"))
    fill(c, "x.db", "last")
    assert a.once("x.db", "SELECT x FROM t") == [("new",)] * is_created_again + [("last",)]


@pytest.mark.parametrize("is_dropped", [False, True])
def test_a_file_that_has_moved_into_place_and_kept_its_old_name_too(box: Box, is_dropped: bool) -> None:
    a, b, c = directories(box)
    id_ = fill(a, "x.db", "old")
    c.once("x.db", "SELECT dust_checkpoint() FROM t")
    assert c.end() == 0
    os.link(c.file("x.db"), c.file("first.db-dust/databases/%d" % id_))
    if is_dropped:
        a.sql("SELECT dust_drop('x.db')")
        a.compact()
    agree(a, b, c.restart())
    if is_dropped:
        wait_until("the drop", lambda: not os.path.exists(c.file("x.db-dust")))
        assert glob.glob(c.file("x.db*")) == [c.file("x.db-dropped-%d" % id_)]
    else:
        assert c.once("x.db", "SELECT x FROM t") == [("old",)]
    assert os.listdir(c.file("first.db-dust/databases")) == []
