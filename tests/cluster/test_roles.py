"""A cluster keeps its shape through repairs, and the roles that an operator gives (raft/membership/roles.h)."""
import os
from pathlib import Path

import pytest

from cluster import address, wait_until
from machines import Machine
from services import Service
from tool import as_json, run, sql

NO_EFFECT = "the option `role` has no effect"


class RoleMachine(Machine):
    """One command line, which never changes, and a disk."""

    def __init__(self, box, name, own, *flags, program=None):
        super().__init__(box, name, own)
        self.flags, self.program, self.path = flags, program, self.file("app.db")

    def start(self, *more):
        self.service = Service(self.box, "serve", self.path, *self.member_flags(), *self.flags, *more, name=self.name,
                               program=self.program)
        self.processes.append(self.service)
        return self

    def up(self, *more):
        self.start(*more).service.up()
        return self

    def members(self):
        return as_json("members", self.path)

    def id(self):
        return str(sql(self.path, "SELECT dust_id()")[0][0])


class Fleet:
    def __init__(self, box, voters=3, replace_after="2s"):
        addresses = [address() for _ in range(voters)]
        self.box = box
        self.flags = ["--join", ",".join(addresses), "--bootstrap-expect", voters, "--replace-after", replace_after]
        self.voters = [RoleMachine(box, "v%d" % i, own, *self.flags).start() for i, own in enumerate(addresses)]
        self.spare = self.add("s", "--role", "spare")
        has_roles(voter=self.voters, spare=[self.spare])
        wait_until("all know the shape", lambda: all(os.path.exists(m.path + "-dust/shape") for m in self.voters))

    def add(self, name, *flags):
        return RoleMachine(self.box, name, address(), *self.flags, *flags).up()


def has_roles(**expected):
    """The first voter is asked."""
    wanted = {m.address: role for role, machines in expected.items() for m in machines}
    asked = expected["voter"][0]
    asked.service.up()
    wait_until("the roles are %s" % wanted,
               lambda: {m["address"]: m["role"] for m in asked.members()} == wanted, 40, 0.2)


def has_shape(asked, voters, spares):
    wanted = [("spare", "up")] * spares + [("voter", "up")] * voters
    wait_until("the shape is whole",
               lambda: sorted((m["role"], m["state"]) for m in asked.members()) == wanted, 40, 0.2)


def leader_among(*machines):
    own = wait_until("a leader", lambda: [m["address"] for m in machines[0].members() if m["is_leader"]])[0]
    return next(m for m in machines if m.address == own)


@pytest.mark.short("3")
@pytest.mark.parametrize("voters", [3, 5])
def test_empty_disks_inherit_the_roles_of_their_old_entries(box, voters):
    fleet = Fleet(box, voters)
    a, *rest = fleet.voters
    spare = fleet.spare
    a.lose_disk()
    has_roles(voter=rest + [spare], spare=[a])
    a.up("--role", "voter").service.says("has taken the place of a spare")
    has_roles(voter=rest + [spare], spare=[a])

    assert NO_EFFECT not in spare.kill().up().service.log()  # it does what a spare is for
    spare.lose_disk().up()
    has_shape(rest[0], voters, 1)


def test_an_empty_disk_that_is_back_in_time_keeps_its_vote(box):
    fleet = Fleet(box, replace_after="10m")
    a, b, c = fleet.voters
    leader_among(a, b, c).lose_disk().up()
    has_roles(voter=[a, b, c], spare=[fleet.spare])
    fleet.spare.lose_disk().up()
    has_roles(voter=[a, b, c], spare=[fleet.spare])

    run("promote", fleet.spare.id(), a.path)
    run("demote", c.id(), a.path)
    c.lose_disk().up()
    fleet.spare.lose_disk().up().service.says("has taken the place of a voter")
    has_roles(voter=[a, b, fleet.spare], standby=[c])


@pytest.mark.parametrize("first", ["takeover", "removal", "join"])
def test_a_machine_at_another_address_restores_the_shape(box, first):
    fleet = Fleet(box, replace_after="2s" if first == "takeover" else "10m")
    a, b, c = fleet.voters
    dead = c.id()
    c.lose_disk()
    if first == "takeover":
        has_roles(voter=[a, b, fleet.spare], spare=[c])
    if first == "join":
        new = fleet.add("n")
    run("remove", dead, a.path)
    if first != "join":
        has_roles(voter=[a, b, fleet.spare])
        for m in a, b, fleet.spare:
            m.kill()
        for m in a, b, fleet.spare:
            m.start()
        new = fleet.add("n")
    has_roles(voter=[a, b, fleet.spare], spare=[new])
    new.service.says("this member is a spare")

    grown = fleet.add("g")
    has_roles(voter=[a, b, fleet.spare, grown], spare=[new])


def test_a_spare_follows_a_leader_that_leaves_and_a_voter_can_still_be_asked_for(box):
    fleet = Fleet(box, replace_after="10m")
    leader = leader_among(*fleet.voters)
    rest = [m for m in fleet.voters if m is not leader] + [fleet.spare]
    fleet.spare.kill()
    run("leave", leader.path)
    fleet.spare.up()
    has_roles(voter=rest)
    has_roles(voter=rest + [fleet.add("n", "--role", "voter")])
    advice = next(f for f in as_json("doctor", rest[0].path) if f["check"] == "voters")
    run(*advice["command"].split()[1:])
    has_shape(rest[0], 3, 1)


def test_refetch_and_join_keep_the_roles(box):
    fleet = Fleet(box)
    a, b, c = fleet.voters
    os.remove(c.kill().path)
    has_roles(voter=[a, b, fleet.spare], spare=[c])
    run("refetch", c.path)
    c.up()
    has_roles(voter=[a, b, fleet.spare], spare=[c])

    c.lose_disk()
    said = run("join", c.path, "--bind", c.address, "--join", a.address, "--role", "voter", code=None)
    assert ", spare." in said and "--role has no effect" in said and "becomes a voter" not in said
    c.up()
    has_shape(a, 3, 1)


def test_a_spare_follows_a_voter_that_is_demoted_and_removed(box):
    fleet = Fleet(box)
    a, b, c = fleet.voters
    retired = c.id()
    run("demote", retired, a.path)
    c.kill()
    run("remove", retired, a.path)
    has_roles(voter=[a, b, fleet.spare])


def test_any_member_can_be_made_a_spare_and_stays_one(box):
    fleet = Fleet(box)
    leader, standby = leader_among(*fleet.voters), fleet.add("d", "--role", "standby")
    rest = [m for m in fleet.voters if m is not leader] + [fleet.spare]
    run("promote", fleet.spare.id(), leader.path)
    wait_until("it has noted its vote", lambda: "spare" not in Path(fleet.spare.path + "-dust/member").read_text())
    assert "is now a spare" in run("demote", leader.id(), "--role", "spare", leader.path)
    down = standby.id()
    run("demote", down, leader.path)
    standby.kill()
    sql(leader.path, "SELECT dust_demote(%s, 'spare')" % down)
    for m in rest + [leader]:
        m.kill()
    for m in rest + [leader, standby]:
        m.start()
    has_roles(voter=rest, spare=[leader, standby])
    wait_until("it knows", lambda: sql(standby.path, "SELECT dust_role()") == [["spare"]])
    standby.kill().up().service.says("the member is already a spare")
    fleet.spare.service.says("the member is already a voter")

    run("demote", leader.id(), "--role", "standby", leader.path)
    leader.kill().up("--role", "spare").service.says("run `dust demote %s --role spare`" % leader.id())
    lost = rest.pop().kill()
    has_roles(voter=rest + [standby], spare=[lost], standby=[leader])


def test_bad_roles_and_refused_changes_leave_no_trace(box):
    fleet = Fleet(box, replace_after="10m")
    a, b, c = fleet.voters
    assert "dust promote" in run("demote", "1", "--role", "voter", a.path, code=2)
    assert "expected 'standby' or 'spare'" in run("sql", "SELECT dust_demote(1, NULL)", a.path, code=1)
    kept = b.id()
    c.kill()
    wait_until("it is down", lambda: any(m["state"] == "down" for m in a.members()))
    assert "majority" in run("demote", kept, a.path, "--timeout", "20s", code=3)
    for m in a, b:
        with open(m.path + "-dust/member") as f:
            assert "demoted=" not in f.read()


def test_a_damaged_shape_is_learned_from_the_others(box):
    fleet = Fleet(box)
    a = fleet.voters[0]
    shape = fleet.spare.kill().path + "-dust/shape"
    with open(shape, "wb") as f:
        f.write(b"x" * 64)
    fleet.spare.up()

    def content(path):
        with open(path, "rb") as f:
            return f.read()
    wait_until("it has the others' shape", lambda: content(shape) == content(a.path + "-dust/shape"))


def test_only_voters_form_a_cluster_and_the_others_say_so(box):
    own = address()
    flags = ["--bootstrap-expect", "1", "--role", "spare"]
    assert "only a voter begins" in run("serve", box.path("a.db"), "--bind", own, "--join", own, *flags, code=1)
    RoleMachine(box, "b", own, "--join", address(), *flags).start().service.says("start this member without `role`")
