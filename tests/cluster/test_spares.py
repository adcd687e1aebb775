"""A spare takes the place of a voter that stays down (raft/health/spares.h)."""
import time

import pytest

from cluster import SqlError, wait_until

QUICK = {"DUST_REPLACE_AFTER": "3s"}


def joined(box, name, to, role, **env):
    m = box.member(name, env=env)
    m.open("file:%s?vfs=dust&bind=%s&join=%s&role=%s" % (m.path, m.address, to.address, role), uri=True)
    m.sql("PRAGMA user_version")
    return m


def roles(m):
    return dict(m.sql("SELECT address, role FROM dust_members"))


def await_roles(m, **expected):
    wanted = {each.address: role for role, members in expected.items() for each in members}

    def are_as_wanted():
        try:
            return roles(m) == wanted
        except SqlError as e:
            # The query fails while a busy disk holds the member up for more than a second.
            if "event loop thread does not answer" not in str(e):
                raise
            return False
    wait_until("the roles are %s" % wanted, are_as_wanted, 40)


def await_down_for(m, other, ms):
    wait_until("it has been down for long", lambda: m.one(
        "SELECT last_contact_ms > ? FROM dust_members WHERE address = ?", ms, other.address), 60)


@pytest.mark.parametrize("dies", [0, 2], ids=["leader", "follower"])
def test_the_cluster_survives_two_losses(box, dies):
    voters = box.cluster(3)
    spare = joined(box, "s", voters[0], "spare", **QUICK)
    await_roles(voters[1], voter=voters, spare=[spare])
    assert spare.role() == "spare"
    first = voters.pop(dies)
    first.kill9()
    await_roles(spare, voter=voters + [spare], spare=[first])
    voters[0].kill9()
    spare.sql("CREATE TABLE t(x)")

    first.restart()  # it is a spare now, and has the default replace_after, like the leader
    await_roles(spare, voter=[voters[1], spare, first], spare=[voters[0]])
    voters[0].restart()
    wait_until("the one that returns knows that it is a spare", lambda: voters[0].role() == "spare")
    box.settle(*voters, first, spare)


def test_a_standby_and_a_demoted_spare_stay_as_they_are(box):
    a, b, c = box.cluster(3, env=QUICK)
    standby, demoted = joined(box, "d", a, "standby"), joined(box, "e", a, "spare")
    a.sql("SELECT dust_demote(?)", demoted.id())
    wait_until("it knows", lambda: demoted.role() == "standby")
    demoted.kill9()
    demoted.restart()
    c.kill9()
    await_down_for(a, c, 6000)
    await_roles(a, voter=[a, b, c], standby=[standby, demoted])

    standby.kill9()
    standby.restart(open_=False).open("file:%s?vfs=dust&role=spare" % standby.path, uri=True)
    await_roles(a, voter=[a, b, standby], spare=[c], standby=[demoted])


def test_replace_after_0_replaces_nobody(box):
    a, b, c = box.cluster(3, env=QUICK)
    spare = joined(box, "s", a, "spare", DUST_REPLACE_AFTER="0")
    c.kill9()
    await_down_for(a, c, 6000)
    await_roles(a, voter=[a, b, c], spare=[spare])


@pytest.mark.short
def test_a_spare_that_is_down_is_not_promoted(box):
    a, b, c = box.cluster(3, env=QUICK)
    spare = joined(box, "s", a, "spare")
    await_roles(a, voter=[a, b, c], spare=[spare])
    spare.kill9()
    c.kill9()
    await_down_for(a, c, 6000)
    a.sql("CREATE TABLE t(x)")
    await_roles(a, voter=[a, b, c], spare=[spare])
    spare.restart()
    await_roles(a, voter=[a, b, spare], spare=[c])


def test_a_new_leader_finishes_a_replacement(box):
    a, b, c = box.cluster(3, env={"DUST_REPLACE_AFTER": "6s"})
    first, second = joined(box, "d", a, "spare"), joined(box, "e", a, "spare")
    c.kill9()
    await_down_for(first, c, 2000)
    a.sql("SELECT dust_promote(?)", first.id())  # the first step, which no leader remembers
    await_roles(a, voter=[a, b, first], spare=[c, second])


def test_time_without_a_leader_does_not_count(box):
    a, b, c = box.cluster(3, env={"DUST_REPLACE_AFTER": "10s"})
    spare = joined(box, "s", a, "spare")
    b.kill9()
    c.kill9()
    time.sleep(11)  # the length of the outage
    b.restart()
    a.sql("CREATE TABLE t(x)")
    wait_until("the leader has settled", lambda: a.one("SELECT dust_status('ready')") and a.one(
        "SELECT state = 'down' FROM dust_members WHERE address = ?", c.address))
    c.restart()
    box.settle(a, b, c, spare)
    await_roles(a, voter=[a, b, c], spare=[spare])
