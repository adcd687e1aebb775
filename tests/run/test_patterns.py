"""Which member the files of a pattern belong to, and when that member runs."""
import os

import pytest

import tool
from cluster import Process, address, plain, wait_until
from programs import said

WAYS = pytest.mark.parametrize("way", [[], ["--builtin-sqlite"]], ids=["system", "builtin"])
PATTERN = "storage/*.db"
CREATE = ["sqlite3", "-init", "/dev/null", "-cmd", ".timeout 30000"]


def create(box, flags, path, pattern=PATTERN, code=0):
    os.makedirs(os.path.dirname(box.path(path)), exist_ok=True)
    return tool.run("run", "--db", pattern, *flags, "--", *CREATE, path, "CREATE TABLE t(x)", cwd=box.dir, code=code)


def names(path):
    return [row["name"] for row in tool.as_json("databases", path)]


@pytest.mark.short
@WAYS
@pytest.mark.parametrize("exists", [False, True])
def test_every_database_can_be_dropped(box, way, exists):
    if exists:
        os.mkdir(box.path("storage"))
        plain(box.path("storage/old.db"), "CREATE TABLE t AS SELECT zeroblob(100000)")
    create(box, ["--bind", address(), *way], "storage/first.db")
    for name in ["first.db", "old.db"][:1 + exists]:
        tool.run("drop", box.path("storage/" + name))
    assert names(box.path("storage")) == []


@WAYS
def test_a_cluster_forms_although_no_program_opens_a_database(box, way):
    addresses = [address() for _ in range(3)]
    runs = []
    for i, own in enumerate(addresses):
        runs.append(Process(box, [tool.DUST, "run", "--db", "%d/*.db" % i, "--bind", own, "--join", ",".join(addresses),
                                  "--bootstrap-expect", "3", *way, "--", "sh", "-c", "echo started >&2; exec cat"]))
        if i == 0:
            said(runs[0], "waiting")
    for run in runs:
        said(run, "started")
    wait_until("three members", lambda: len(tool.as_json("members", box.path("0"))) == 3)


@WAYS
def test_a_pattern_that_matches_anywhere_makes_no_member(box, way):
    flags = ["--bind", address(), *way]
    assert "--db './*.db'" in create(box, [*flags, "--lock", "app"], "storage/a.db", pattern="*.db", code=2)
    assert "DUST_DB='%s'" % box.path(PATTERN) in create(box, flags, "storage/a.db", pattern="*.db", code=1)
    assert os.listdir(box.dir) == ["storage"] and os.listdir(box.path("storage")) == []


def test_a_pattern_that_lacks_the_first_database_needs_it_named(box):
    os.mkdir(box.path("first"))
    leader = box.member("leader", path=box.path("first/main.sqlite")).create()
    leader.sql("CREATE TABLE of_main(x)")
    flags = ["--bind", address(), "--join", leader.address, "--role", "standby", "--lock", "app"]
    assert "--member " + box.path("storage/main.sqlite") in create(box, flags, "storage/new.db", code=1)
    assert os.listdir(box.path("storage")) == []
    create(box, [*flags, "--member", "storage/main.sqlite"], "storage/new.db")
    assert leader.sql("SELECT name FROM sqlite_master") == [("of_main",)] and "new.db" in names(leader.path)


@pytest.mark.short
@WAYS
@pytest.mark.parametrize("first", ["storage", "storage/main.db"])
def test_a_command_without_an_address_adds_to_the_member(box, way, first):
    os.mkdir(box.path("storage"))
    tool.run("start", box.path(first), "--bind", address())
    create(box, way, "storage/a/tenant.db")
    assert "a/tenant.db" in names(box.path(first))
    if first == "storage":
        assert create(box, way, "storage/z.db", pattern="storage/z.db", code=None) == ""


def test_so_does_a_program_that_loads_dust_itself(box):
    os.mkdir(box.path("storage"))
    tool.run("start", box.path("storage/main.db"), "--bind", address())
    program = box.worker("program", env={"DUST_DB": box.path(PATTERN)})
    program.open(box.path("storage/tenant.db"))
    assert program.sql("SELECT name FROM dust_databases") == [("main.db",), ("tenant.db",)]


@WAYS
def test_among_several_clusters_a_new_file_needs_to_be_told(box, way):
    os.mkdir(box.path("storage"))
    for name in "ab":
        tool.run("start", box.path("storage/%s.db" % name), "--bind", address())
    assert "DUST_MEMBER" in create(box, way, "storage/new.db", code=1)
    assert not os.path.exists(box.path("storage/new.db"))
    create(box, ["--member", "storage/b.db", *way], "storage/new.db")
    assert names(box.path("storage/b.db")) == ["b.db", "new.db"]


@WAYS
def test_files_at_any_depth_are_imported_or_named(box, way):
    deep, too_deep = "a/b/c/.d/e/f/g/deep.db", "a/b/c/.d/e/f/g/h/too.db"
    os.makedirs(os.path.dirname(box.path("storage/" + too_deep)))
    for name in deep, too_deep, "a/other.sqlite":
        plain(box.path("storage/" + name), "CREATE TABLE t(x)")
    output = tool.run("run", "--db", PATTERN, "--bind", address(), *way, "--", "true", cwd=box.dir, code=None)
    assert names(box.path("storage")) == [deep] and output.count("too.db was not imported") == 1
