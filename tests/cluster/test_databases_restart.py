"""Several databases on a member that comes back: behind the others, or with the files that a power loss leaves."""
import glob
import hashlib
import os

import pytest

from cluster import Box, Worker, plain, wait_until
from sites import Site, agree, sites


def fill(site: Site, name: str, value: str) -> int:
    """Returns the database's id."""
    site.once(name, "CREATE TABLE IF NOT EXISTS t(x)")
    site.once(name, "INSERT INTO t VALUES (?)", value)
    return int(site.once(name, "SELECT dust_status('database_id')")[0][0])


def forget_commits_after(site: Site, index: int) -> None:
    """The file `promise` is not flushed, so a power loss can take it back (raft/storage/promise.h has the format)."""
    with open(site.file("first.db-dust/promise"), "r+b") as f:
        body = bytearray(f.read(48))
        body[32:40] = index.to_bytes(8, "little")
        f.seek(0)
        f.write(body + hashlib.blake2b(body, digest_size=16).digest())


def restart_without_waiting(site: Site) -> None:
    Worker.__init__(site, site.box, site.name, env=site.env)
    site.open("file:%s?consistency=stale" % site.file("first.db"), uri=True)


def test_a_drop_on_a_member_that_is_catching_up_drops_the_newest_database_of_that_name(box: Box) -> None:
    a, b, c = sites(box)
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
