"""Members of one cluster whose databases would be the same files (raft/databases/folder_claims.h). A bind mount
stands for shared storage."""
import os
import shutil
import subprocess

import pytest

import tool
from cluster import Worker, address, plain, wait_until
from programs import dust_run, said


@pytest.fixture
def mount(box):
    points = []

    def make(source, point):
        for folder in source, point:
            os.makedirs(box.path(folder), exist_ok=True)
        done = subprocess.run(["mount", "--bind", box.path(source), box.path(point)], capture_output=True, text=True)
        if done.returncode != 0:
            pytest.skip("cannot mount a directory: " + done.stderr.strip())
        points.append(box.path(point))

    yield make
    for point in points:
        subprocess.run(["umount", "-l", point], check=True)


def flags(box, machine, pattern, *more):
    os.makedirs(box.path(machine + "/state"), exist_ok=True)
    return ["--db", ":".join(machine + "/" + each for each in pattern.split(":")), *more, "--"]


def start(box, machine, pattern, *more):
    program = Worker(box, machine, load=False, prefix=[tool.DUST, "run", *flags(box, machine, pattern, *more)])
    program.open(":memory:")
    return program


def create(program, path):
    program.open(path, conn=path)
    program.script("CREATE TABLE t(x); INSERT INTO t VALUES(1)", conn=path)
    program.close(path)


def assert_explains(text, directory):
    assert "shares the directory %s/ " % directory in text and "each machine's own disk" in text


@pytest.mark.parametrize("way", [[], ["--lock", "app"]], ids=["plain", "lock"])
def test_the_second_member_is_refused_at_its_start(box, mount, way):
    pattern, first = "state/*.db:files/*.db", address()
    for machine in "ab":
        mount("shared", machine + "/files")
    start(box, "a", pattern, "--bind", first)
    second = dust_run(box, *flags(box, "b", pattern, "--bind", address(), "--join", first, *way), "touch", "started")
    assert_explains(said(second, "shares"), box.path("b/files"))
    assert second.end() == 1 and not os.path.exists(box.path("started"))


def test_otherwise_it_is_refused_the_first_database_there(box, mount):
    first = address()
    for machine in "ab":
        mount("shared", machine + "/files")
    a = start(box, "a", "*.db", "--bind", first)
    create(a, box.path("a/files/one.db"))
    b = start(box, "b", "*.db", "--bind", address(), "--join", first)
    for name in ["one.db", "two.db"]:
        assert_explains(str(b.open_error(box.path("b/files/" + name))), box.path("b/files"))
    create(b, box.path("b/state/own.db"))
    assert tool.sql(box.path("a/files/one.db"), "INSERT INTO t VALUES(2) RETURNING x") == [[2]]
    assert sorted(os.listdir(box.path("shared"))) == [".claim-dust", "one.db", "one.db-dust"]

    tool.run("rename", box.path("a/files/one.db"), box.path("a/files/new.db"))
    assert_explains(str(b.open_error(box.path("b/files/new.db"))), box.path("b/files"))
    assert tool.sql(box.path("a/files/new.db"), "SELECT * FROM t") == [[1], [2]]
    assert sorted(os.listdir(box.path("shared"))) == [".claim-dust", "new.db", "new.db-dust"]


def test_members_of_different_clusters_may_use_one_directory(box, mount):
    for machine in "ab":
        mount("shared", machine + "/files")
        program = start(box, machine, "state/*.db:files/%s*.db" % machine, "--bind", address())
        create(program, box.path("%s/files/%s.db" % (machine, machine)))
        assert plain(box.path("shared/%s.db" % machine), "SELECT * FROM t") == [(1,)]


def test_a_copied_directory_and_a_restart_are_accepted(box, mount):
    pattern, first, second = "state/*.db:files/*.db", address(), address()
    mount("disk-a", "a/files")
    a = start(box, "a", pattern, "--bind", first)
    create(a, box.path("a/files/one.db"))
    shutil.copytree(box.path("disk-a"), box.path("disk-b"), ignore=shutil.ignore_patterns("socket"))
    mount("disk-b", "b/files")
    for name in ["two.db", "three.db"]:
        b = start(box, "b", pattern, "--bind", second, "--join", first)
        create(b, box.path("b/files/" + name))
        assert tool.sql(box.path("b/files/one.db"), "SELECT * FROM t") == [[1]]
        assert b.end() == 0


def test_a_member_that_joins_again_is_accepted(box, mount):
    pattern, first = "state/*.db:files/*.db", address()
    for machine in "ab":
        mount("disk-" + machine, machine + "/files")
    start(box, "a", pattern, "--bind", first)
    ids = set()
    for name in ["one.db", "two.db"]:
        b = start(box, "b", pattern, "--bind", address(), "--join", first)
        create(b, box.path("b/files/" + name))
        ids.add(tool.status(box.path("b"))["id"])
        tool.run("leave", box.path("b"))
        b.end()
        wait_until("its file is plain", lambda: not os.path.exists(box.path("b/files/%s-dust" % name)))
        os.remove(box.path("b/files/" + name))
    assert len(ids) == 2


def test_nothing_is_left_in_a_directory_on_the_members_own_mount(box):
    os.makedirs(box.path("a/files"))
    create(start(box, "a", "state/*.db:files/*.db", "--bind", address()), box.path("a/files/one.db"))
    assert sorted(os.listdir(box.path("a/files"))) == ["one.db", "one.db-dust"]
