"""Making a cluster smaller, as "Removing a member" and "Scaling down" in docs/operations.md say."""
import os
import sqlite3
import subprocess

import pytest

from cluster import wait_until
from services import Served, Service, voters
from tool import as_json, run, sql, status


@pytest.mark.parametrize("leads", [False, True])
def test_scaling_down_to_one_member(box, leads):
    members = voters(box, 3)
    sql(members[0].path, "CREATE TABLE t(a)")
    for last in members[:0:-1]:
        number = str(status(last.path)["id"])
        if leads:
            run("transfer", number, last.path)
            wait_until("it leads", lambda: status(last.path)["role"] == "leader")
        run("demote", number, members[0].path)
        last.kill9()
        run("remove", number, members[0].path)
        sql(members[0].path, "INSERT INTO t VALUES(1)")
    assert [row["role"] for row in as_json("members", members[0].path)] == ["voter"]
    assert members[0].stop() == 0
    Service(box, "serve", members[0].path, "--join", ",".join(m.address for m in members),
            "--bootstrap-expect", "3", "--bind", members[0].address).says("leader: member")
    assert sql(members[0].path, "SELECT count(*) FROM t") == [[2]]


def assert_has_left(service):
    assert service.exit_code() == 0, service.log()
    assert service.log().count("has left its cluster") == 1 and "has left" in service.stderr[-1], service.log()
    assert "error" not in service.log() and "warning" not in service.log(), service.log()


@pytest.mark.parametrize("n, which", [(1, 0), (2, 0), (2, 1)])
@pytest.mark.parametrize("extra", ["", "--http", "--archive"])
def test_serve_exits_after_leave(box, n, which, extra):
    url = "file://" + box.path("archive")
    flags = {"": [], "--http": ["--http", "127.0.0.1:0"], "--archive": ["--archive", url]}[extra]
    member = voters(box, n, *flags)[which]
    sql(member.path, "CREATE TABLE last_words(a)")
    run("leave", member.path)
    assert_has_left(member)
    assert not os.path.exists(member.path + "-dust")
    assert sqlite3.connect(member.path).execute("INSERT INTO last_words VALUES(1)").rowcount == 1


def test_the_last_transactions_are_archived_before_a_leave(box):
    url = "file://" + box.path("archive")
    member = Served(box, "a", "--archive", url, "--archive-interval", "3s").says("is complete")
    sql(member.path, "CREATE TABLE first_words(a)")
    wait_until("an interval begins", lambda: "first_words" in run("history", url))
    sql(member.path, "CREATE TABLE last_words(a)")
    run("leave", member.path)
    assert "last_words" in run("history", url)
    assert_has_left(member)


def test_a_leave_warns_of_an_archive_that_is_behind(box):
    open(box.path("file"), "w").close()
    member = Served(box, "a", "--archive", "file://" + box.path("file/archive")).says("error")
    sql(member.path, "CREATE TABLE t(a)")
    assert "not in every archive" in run("leave", member.path, code=None)
    assert member.exit_code() == 0


def test_every_process_that_serves_the_member_exits(box):
    _, host = voters(box, 2)
    client = Service(box, "serve", host.path).says("leader: member")
    archiver = Service(box, "archive", host.path, "--to", "file://" + box.path("archive")).says("is complete")
    sql(host.path, "SELECT dust_leave()")
    assert_has_left(host)
    assert_has_left(client)
    assert archiver.exit_code() == 6


def plain_reader(member):
    """Its lock holds up checkpoints, and the conversion of the file."""
    sql(member.path, "CREATE TABLE t(a); SELECT dust_checkpoint()")
    reader = sqlite3.connect(member.path, isolation_level=None)
    reader.execute("BEGIN")
    reader.execute("SELECT * FROM t").fetchall()
    return reader


def test_a_slow_leave_is_no_failure(box):
    _, member = voters(box, 2)
    reader = plain_reader(member)
    sql(member.path, "INSERT INTO t VALUES(1)")
    leave = Service(box, "leave", member.path)
    member.says("is leaving")
    with pytest.raises(subprocess.TimeoutExpired):
        member.p.wait(1.5)  # a member that has failed is given up after 1 s
    assert "has failed" not in member.log()
    reader.close()
    assert leave.exit_code() == 0, leave.log()
    assert member.exit_code() == 0 and "was removed" not in member.log()


def test_a_leave_that_fails_halfway_can_be_repeated(box):
    _, member = voters(box, 2)
    reader = plain_reader(member)
    run("leave", member.path, code=3)
    member.says("Run `dust leave` again")
    reader.close()
    run("leave", member.path)
    assert member.exit_code() == 0 and "error" not in member.log()


def test_a_data_directory_that_is_moved_is_no_leave(box):
    member = Served(box, "a")
    os.rename(member.path + "-dust", box.path("away"))
    member.says("role: recovering")
    with pytest.raises(subprocess.TimeoutExpired):
        member.p.wait(2.5)
    os.rename(box.path("away"), member.path + "-dust")
    member.says("role: leader", 2)
