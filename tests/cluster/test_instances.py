"""Instances come and go without stopping the cluster (raft/health/surplus.h and departure.h)."""
import json

import pytest

import old_release
import seeds
import tool
from cluster import address, wait_until
from deploy_model import LIMIT, Service, run_sequence, together


def opened(box, name, options, **args):
    m = box.member(name, **args)
    m.open("file:%s?vfs=dust&bind=%s&%s" % (m.path, m.address, options), uri=True)
    m.sql("SELECT count(*) FROM sqlite_master")
    return m


def of_the_last_release(box, names):
    box.make_key()
    members = [box.member(name, load=False) for name in names]
    for m in members:
        m.call("load", lib=old_release.built("0.8.0", "libdust.so"), conn="loader")
    members[0].create()
    for m in members[1:]:
        m.join(members[0])
    return members


def voters(m):
    return {row[0] for row in m.sql("SELECT address FROM dust_members WHERE role = 'voter'")}


def await_voters(*members):
    wait_until("they are the voters", lambda: voters(members[0]) == {m.address for m in members})


def alarms(m):
    return [f for f in json.loads(tool.run("doctor", m.path, "--json", code=None))
            if f["check"] in ("member_down", "fewer_voters", "fewer_machines", "voters")]


def test_a_job_has_given_up_its_vote_when_it_exits(box):
    service = Service(box)
    a = service.running[0]
    for _ in range(3):
        service.job()
        service.write(a)
        assert len(service.voters()) == 3
    service.await_rest()
    wait_until("they count as down", lambda: a.one("SELECT count(*) FROM dust_members WHERE state = 'down'") == 3)
    assert len(a.status()["away"].split(",")) == 3 and a.status()["kept_voters"] == 3
    assert alarms(a) == []
    service.check_rows()


def test_all_old_instances_stop_at_once(box):
    service = Service(box)
    old = list(service.running)
    service.add(3)
    service.stop(old)
    service.await_rest()
    service.check_rows()


@pytest.mark.parametrize("how", ["stop", "kill"])
def test_a_voter_that_returns_votes_again(box, how):
    service = Service(box, 5)
    for gone in service.running[:2]:  # the first one leads
        if how == "stop":
            service.stop([gone], keeps_disk=True)
        else:
            gone.kill9()
            service.forget([gone], keeps_disk=True)
        service.await_rest()
    assert sorted(role for _, role in service.members()) == ["spare"] * 2 + ["voter"] * 3
    for back in list(service.stopped):
        service.resume(back)
    await_voters(*service.running)
    wait_until("none is away", lambda: "away" not in service.running[0].status())
    service.check_rows()


def test_a_promotion_does_not_depend_on_the_member_that_gets_it(box):
    """Each command starts a stopped member for a moment, and may end while that is being promoted."""
    service = Service(box, 4)
    a, b, c, d = service.running
    service.stop([c, d], keeps_disk=True)
    for stopped in [c, d] * 3:
        tool.run("sql", "SELECT count(*) FROM acked", stopped.path, "--timeout", "60s")
        Service.write(a)
    service.resume(d)
    await_voters(a, b, d)
    service.check_rows()


def test_a_member_that_returns_after_scaling_back_to_one_stays_a_spare(box):
    service = Service(box, 4)
    a, b, c, d = service.running
    ids = [c.id(), b.id()]
    service.stop([d], keeps_disk=True)
    service.stop([c])
    for id_ in ids:
        a.sql("SELECT dust_demote(?)", id_)
    service.stop([b])
    service.resume(d)
    wait_until("it has written for a while", lambda: d.writer_state(d.who)["n"] > 30)
    assert voters(a) == {a.address}
    service.stop([d])
    service.check_rows()


def test_a_deploy_onto_new_addresses_upgrades_the_cluster(box):
    old = of_the_last_release(box, "abc")
    old[0].sql("CREATE TABLE acked(who)")
    new = []
    for gone in reversed(old):
        new.append(box.member("new-" + gone.name).join(old[0]))
        wait_until("a new member leads", lambda: new[0].role() == "leader" or new[-1].role() == "leader")
        assert gone.end() == 0
        wait_until("it has lost its vote", lambda: gone.address not in voters(new[0]))
    await_voters(*new)
    Service.write(new[0])


def test_a_program_without_exit_handlers_says_that_it_stops(box):
    """A Go program runs none."""
    service = Service(box, 6)
    old = service.running[:3]
    assert together(lambda m: m.one("SELECT dust_stopping()"), old) == [1, 1, 1]
    for m in old:
        m.kill9()
    service.forget(old, keeps_disk=False)
    service.check_rows()


def test_a_spare_takes_over_from_the_second_voter_that_stops(box):
    a, b, c = box.cluster(3, env={"DUST_REPLACE_AFTER": "10m"})
    a.sql("CREATE TABLE acked(who)")
    spare = opened(box, "s", "role=spare&join=" + a.address)
    wait_until("it is known as a spare", lambda: a.one("SELECT count(*) FROM dust_members WHERE role = 'spare'") == 1)
    assert c.end() == 0
    assert voters(a) == {a.address, b.address, c.address}  # a restart moves no role
    assert a.end() == 0
    Service.write(spare)
    assert {b.address, spare.address} < voters(b)


def five_by_bootstrap(box):
    addresses = [address() for _ in range(5)]
    options = "bootstrap_expect=5&join=" + ",".join(addresses)
    return together(lambda i: opened(box, "m%d" % i, options, addr=addresses[i]), range(5))


def five_by_role(box):
    first = box.member("a").create()
    return [first] + [opened(box, name, "role=voter&join=" + first.address) for name in "bcde"]


def five_by_promotion(box):
    members = box.cluster(5)
    members[0].sql("SELECT dust_promote(?)", members[4].id())
    return members


def five_at_the_upgrade(box):
    members = of_the_last_release(box, "abcde")
    for m in members:
        assert m.end() == 0
        m.restart().sql("SELECT count(*) FROM sqlite_master")
    return members


@pytest.mark.parametrize("make", [five_by_bootstrap, five_by_role, five_by_promotion, five_at_the_upgrade])
def test_five_voters_that_are_meant_stay_five(box, make):
    members = make(box)
    await_voters(*members)
    a = members[0]
    assert box.member("job").join(*members).end() == 0
    await_voters(*members)
    assert members[3].end() == 0
    members[4].kill9()
    wait_until("both have been down for long", lambda: a.one(
        "SELECT count(*) FROM dust_members WHERE role = 'voter' AND last_contact_ms > 3000") == 2)
    assert voters(a) == {m.address for m in members} and a.status()["kept_voters"] == 5
    assert [f["check"] for f in alarms(a)] == ["member_down"] * 2


def test_jobs_with_the_role_voter_do_not_add_up(box):
    members = box.cluster(3)
    for name in "xyz":
        assert opened(box, name, "role=voter&join=" + members[0].address).end() == 0
        await_voters(*members)


def test_a_full_cluster_removes_the_member_that_has_been_gone_longest(box):
    service = Service(box)
    a = service.running[0]
    standby = opened(box, "standby", "role=standby&join=" + a.address)
    assert standby.end() == 0
    service.job()
    first = wait_until("it is away", lambda: a.status().get("away"))
    for _ in range(LIMIT - 4):
        service.job()
    service.write(a)
    listed = dict(a.sql("SELECT id, address FROM dust_members"))
    assert len(listed) == LIMIT and int(first) not in listed and standby.address in listed.values()


@pytest.mark.second
@pytest.mark.long
def test_a_hundred_jobs_in_a_row(box):
    service = Service(box)
    for _ in range(100):
        service.job()
    service.await_rest()
    assert alarms(service.running[0]) == []
    service.check_rows()


@pytest.mark.second
@pytest.mark.parametrize("seed", range(1, 5))
def test_sequences_of_deploys(box, seed):
    run_sequence(box, seeds.draw(seed), steps=5)


def test_the_key_comes_from_a_variable(box):
    key, other = tool.run("key"), tool.run("key")
    a = opened(box, "a", "", env={"DUST_KEY": key})
    b = opened(box, "b", "join=" + a.address, env={"DUST_KEY": '"%s"\r\n' % key.strip()})
    assert a.status()["key"] == b.status()["key"]
    for value, cause in (other, "the same key"), ("/etc/dust/cluster.key", "DUST_KEYFILE takes a path"):
        c = box.member("c%d" % len(cause), env={"DUST_KEY": value})
        uri = "file:%s?vfs=dust&bind=%s&join=%s&join_timeout=1s" % (c.path, c.address, a.address)
        assert cause in c.open_error(uri, uri=True).text

    assert b.end() == 0
    b.env = {"DUST_KEY": key + other}  # the first round of a rotation
    assert b.restart().status()["key"].startswith(a.status()["key"] + ",")


def test_a_join_that_is_not_called_back_names_its_own_address(box):
    a, b, unreachable = box.member("a").create(), box.member("b"), address()
    uri = "file:%s?vfs=dust&bind=%s&advertise=%s&join=%s&join_timeout=1s" % (b.path, b.address, unreachable, a.address)
    assert "must also be able to reach this one at %s" % unreachable in b.open_error(uri, uri=True).text
