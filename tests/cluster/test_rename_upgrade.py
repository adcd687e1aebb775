"""Version 0.3.0 cannot rename, so it prevents renames while it is a member, and is kept out afterwards."""
import os

import pytest

from cluster import SqlError, wait_until
from test_databases_upgrade import await_versions, beside, names, old_cluster, once, run_instead, site, start, upgrade

OLD = "0.3.0"
RENAME = "SELECT dust_rename('x.db', 'y.db')"


def is_renamed(m):
    try:
        return m.one(RENAME) == 1
    except SqlError as error:
        assert "to be upgraded" in str(error)
        return False


@pytest.mark.parametrize("leader", ["old", "new"])
def test_a_rename_waits_for_the_last_upgrade(box, leader):
    a, b, c = members = old_cluster(box, OLD)
    once(a, "x.db", "CREATE TABLE t AS SELECT 1 AS x")
    for m in a, b:
        upgrade(box, m)
    box.led_by(*((c, a, b) if leader == "old" else members))
    for m in a, b:
        await_versions(m, {c.address: OLD})
        assert "renaming a database needs every member to be upgraded" in str(m.error(RENAME))
    assert names(c) == ["first.db", "x.db"]
    upgrade(box, c)
    wait_until("the rename", lambda: is_renamed(b))
    assert once(c, "y.db", "SELECT x FROM t") == [(1,)]


@pytest.mark.parametrize("compacted", [False, True])
def test_the_old_release_neither_joins_nor_misreads_the_log(box, compacted):
    a = site(box, "a").again()
    once(a, "x.db", "CREATE TABLE t AS SELECT 1 AS x")
    a.sql(RENAME)
    a.sql("CREATE TABLE filler(x)")
    while compacted and a.one("SELECT count(*) FROM dust_log WHERE kind = 'rename'") != 0:
        a.script("DELETE FROM filler; INSERT INTO filler VALUES (randomblob(400000));" * 20)
    upgrade(box, a)
    late = site(box, "late", OLD, join=a)
    assert "has renamed a database" in str(late.open_error(late.path))
    assert a.end() == 0
    old = box.member("a", path=a.path, addr=a.address, env=a.env, load=False)
    with pytest.raises(SqlError, match="newer version of dust"):
        start(old, OLD).again(timeout=2.0)
        old.sql("INSERT INTO filler VALUES (1)")
    old.kill9()
    assert once(run_instead(box, old), "y.db", "SELECT x FROM t") == [(1,)]


def test_a_release_that_refuses_a_name_in_the_log_does_not_join(box):
    a = site(box, "a").again()
    once(a, "x.db", "CREATE TABLE t(x)")
    a.sql("SELECT dust_rename('x.db', 'travel-journal/x.db')")
    a.sql("SELECT dust_rename('travel-journal/x.db', 'x.db')")
    late = site(box, "late", "0.6.0", join=a)
    assert "does not allow: upgrade dust" in str(late.open_error(late.path))


def test_a_program_with_a_lock_opens_databases_of_an_old_host_process(box):
    a = site(box, "a", OLD).again()
    once(a, "x.db", "CREATE TABLE t AS SELECT 1 AS x")
    client = box.worker("client", env={"LIBDUST_FENCE": "1:" + os.path.realpath(a.path)})
    client.open(beside(a, "x.db"))
    assert client.one("SELECT x FROM t") == 1
