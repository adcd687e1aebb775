"""A recovered cluster retires the old members that come back, and nothing else does. Its usual line starts it alone."""
import json

import pytest

from cluster import SLOW, address, plain, wait_until
from settling import settle
from test_operator_tasks import ONE, SEVERAL, WITH_DATA, items, machines, running

USUAL = f"dust run {WITH_DATA} -- ./server"
SERVE = "dust serve data/app.db"
ALONE = "DUST_JOIN= DUST_BOOTSTRAP_EXPECT= "
RETIRED = "this member is retired"
LACKS = "commits that the recovered cluster lacks"


def findings(m, check, path="data"):
    return [f for f in json.loads(m.attempt("dust", "doctor", path, "--json").stdout) if f["check"] == check]


def await_exit(m):
    status = m.process.p.wait(60 * SLOW)
    m.await_end()
    return status


def write(m, item):
    m.type(f"dust sql \"CREATE TABLE IF NOT EXISTS orders(item); INSERT INTO orders VALUES('{item}')\" data/app.db")


def serving(box, n=3):
    """Members that all have an order for tea."""
    group = machines(box, n)
    for m in group:
        m.env["DUST_ELECTION"] = f"{int(500 * SLOW)}ms"
        m.start(SERVE)
    settle(group)
    write(group[0], "tea")
    assert all(items(m, *ONE) == ["tea"] for m in group)
    return group


def recovered(box):
    """All three machines are down, and the first is recovered."""
    group = serving(box)
    for m in group:
        m.kill()
    group[0].type("dust recover --in-place data")
    return group


def test_two_machines_that_were_cut_off_join_by_the_printed_remedies(box):
    """They have gone on meanwhile, as a majority does."""
    holder, other, survivor = group = running(box, 3, WITH_DATA, SEVERAL)
    wait_until("it has all", lambda: (survivor.data / "tea").exists() and (survivor.data / "sub/more.db-dust").exists())
    assert all(items(survivor, name) == ["tea"] for name in SEVERAL)
    survivor.kill()
    holder.order("coffee")
    for m in other, holder:
        m.kill()

    assert "Start your usual `dust run`" in survivor.type("dust recover --in-place data")
    survivor.start(USUAL).order("milk")
    for m in holder, other:
        m.start(USUAL)
    for m in holder, other:
        await_exit(m.says(RETIRED))
        assert RETIRED in m.type("! " + USUAL)
        finding, = findings(m, "offline")
        assert LACKS in finding["problem"] and "start your usual `dust run`" in finding["advice"]
        m.type(finding["command"])
        m.start(USUAL)
    survivor.order("sugar")

    settle(group)
    for m in group:
        wait_until("it has all", lambda m=m: (m.data / "sugar").exists() and (m.data / "sub/more.db-dust").exists(), 60)
        assert all(items(m, name) == ["tea", "milk", "sugar"] for name in SEVERAL)
        assert all((m.data / item).read_text() == item for item in ["tea", "milk"])
    for m in holder, other:
        saved = m.data / ".set-aside-dust/member-commits-1"
        assert str(saved) in findings(m, "old_commits")[0]["problem"]
        assert all(plain(saved / name.removeprefix("data/"), "SELECT item FROM orders") == [("tea",), ("coffee",)]
                   for name in SEVERAL)
        assert (saved / "coffee").read_text() == "coffee"


def test_members_that_have_written_nothing_retire_and_join(box):
    survivor, served, run = recovered(box)
    write(survivor.start(SERVE).says("leader: member"), "milk")

    # It is retired while it serves, and then while it opens.
    survivor.process.freeze()
    served.start(SERVE).says("this process hosts the member")
    survivor.process.thaw()
    run.start("dust run --db data/app.db -- ./server")
    assert await_exit(served.says(RETIRED)) == 6
    assert await_exit(served.start(SERVE).says(RETIRED)) == 6
    await_exit(run.says(RETIRED))
    refusal = run.type("! dust run --db data/app.db -- ./server")
    assert RETIRED in refusal and "server: runs" not in refusal
    for m in served, run:
        assert RETIRED in m.type("! dust sql \"INSERT INTO orders VALUES('coffee')\" data/app.db")
        finding, = findings(m, "offline")
        assert "retired" in finding["problem"] and LACKS not in finding["problem"]
        m.type(finding["command"])
        m.start(SERVE)
    for m in served, run:
        m.await_voters(3)
        assert items(m, *ONE) == ["tea", "milk"] and not findings(m, "old_commits")
        assert (m.data / ".set-aside-dust/member-1/app.db-dust/raft").is_dir()


def test_a_cluster_that_was_recovered_twice_retires_the_first(box):
    survivor, old, _ = recovered(box)
    survivor.start(SERVE).says("leader: member").kill()
    survivor.type("dust recover --in-place data")
    survivor.start(SERVE).says("leader: member")
    old.start(SERVE).says(RETIRED)


def test_a_recovered_cluster_with_another_key_retires_nobody(box):
    survivor, *old = recovered(box)
    survivor.type("rm etc/cluster.key; dust key etc/cluster.key")
    survivor.start(SERVE).says("leader: member")
    for m in old:
        m.start(SERVE)
    survivor.says("ignored a")
    write(old[0].says("leader: member"), "coffee")
    assert items(old[1], *ONE) == ["tea", "coffee"]


@pytest.mark.parametrize("trial", ["restore", "recover"])
def test_a_trial_retires_nobody(box, trial):
    """The restore even has the address of a member. The recovery is elsewhere, where `join` leads the members."""
    stopped, *production = serving(box)
    url, elsewhere = f"file://{box.path('archive')}", address()
    stopped.type(f"dust archive data/app.db --to {url} --once")
    stopped.kill()
    if trial == "restore":
        stopped.type(f"dust restore {url} trial.db")
        stopped.start(ALONE + "dust serve trial.db").says("this new cluster has stopped")
    else:
        stopped.type("dust recover --force data/app.db trial.db")
        assert "already has a cluster" in stopped.type("! dust serve trial.db")
        stopped.start(f"{ALONE} DUST_BIND={elsewhere} dust serve trial.db").says("leader: member")
        for m in production:
            m.kill()
        production[0].start(f"DUST_JOIN={elsewhere} {SERVE}")
        production[0].says("of another cluster")
        production[1].start(SERVE)
    write(production[0], "coffee")
    assert items(production[1], *ONE) == ["tea", "coffee"]


# ---- the usual line ----

def test_a_restored_archive_does_not_wait_for_the_others(box):
    source, = serving(box, 1)
    url = f"file://{box.path('archive')}"
    source.type(f"dust archive data/app.db --to {url} --once; dust restore {url} new.db")
    source.start(f"DUST_BIND={address()} DUST_JOIN={address()},{address()} DUST_BOOTSTRAP_EXPECT=3 dust serve new.db")
    source.says("leader: member")
    assert items(source, "new.db") == ["tea"]


def test_a_plain_backup_waits_for_the_others(box):
    source, = serving(box, 1)
    source.type("dust backup new.db data/app.db")
    line = f"DUST_BIND={address()} DUST_JOIN={address()},{address()} DUST_BOOTSTRAP_EXPECT=3 dust serve new.db"
    assert "only 1 of the 3" in source.type(f"{line} --join-timeout 4s", 3)


def test_two_recovered_survivors_begin_no_cluster(box):
    a, b, lost = recovered(box)
    b.type("dust recover --in-place data")
    lost.type("rm etc/cluster.key; dust key etc/cluster.key; rm -r data/*")
    lost.start(SERVE).says("waiting to form a cluster")  # it keeps the first from beginning alone
    a.start(SERVE).says(f"the member at {lost.address} does not reply")
    b.start(SERVE).says("several members have a database")
    assert not any((m.data / "app.db-dust/member").exists() for m in (a, b))
