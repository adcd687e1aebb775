"""The cluster has the name of a new database, and the member that asked for it does not send the first page."""
import contextlib

from cluster import wait_until
from directories import Directory
from held_lookups import HeldLookups


@contextlib.contextmanager
def stalled_creation(box):
    """Yields the leader, the follower that creates x.db, and its open, which goes on after the block."""
    lookups = HeldLookups("stat */x.db")
    leader = Directory(box, "a").use("first.db")
    Directory(box, "b", join=leader).use("first.db")
    creator = Directory(box, "c", join=leader, env=lookups.env).use("first.db")
    with lookups:
        opening = creator.start("open", conn="x", path=creator.file("x.db"))
        held = lookups.take()
        while "x.db" not in leader.states():
            held.close()
            held = lookups.take()
    with held:
        assert leader.states()["x.db"] == "importing"
        yield leader, creator, opening


def test_the_name_becomes_free_if_its_creator_dies(box):
    with stalled_creation(box) as (leader, creator, _):
        creator.kill9()
    leader.once("y.db", "CREATE TABLE t AS SELECT 1 AS x")
    wait_until("the name is withdrawn", lambda: "x.db" not in leader.states(), 30)
    leader.sql("SELECT dust_rename('y.db', 'x.db')")
    assert creator.restart().once("x.db", "SELECT x FROM t") == [(1,)]


def test_a_creator_that_was_only_slow_begins_again(box):
    with stalled_creation(box) as (leader, creator, opening):
        wait_until("the name is withdrawn", lambda: "x.db" not in leader.states(), 30)
    creator.get(opening)
    creator.sql("CREATE TABLE t AS SELECT 1 AS x", conn="x")
    assert leader.once("x.db", "SELECT x FROM t") == [(1,)]
