"""Which member the files of a pattern belong to, and when that member runs."""
import os
from pathlib import Path

import pytest

import old_release
import tool
from cluster import PYTHON, SLOW, Process, address, plain, wait_until
from programs import said

WAYS = pytest.mark.parametrize("way", [[], ["--builtin-sqlite"]], ids=["system", "builtin"])
PATTERN = "storage/*.db"
CREATE = ["sqlite3", "-init", "/dev/null", "-cmd", ".timeout 30000"]


def create(box, flags, path, pattern=PATTERN, code=0):
    os.makedirs(os.path.dirname(box.path(path)), exist_ok=True)
    return tool.run("run", "--db", pattern, *flags, "--", *CREATE, path, "CREATE TABLE t(x)", cwd=box.dir, code=code)


def names(path):
    return [row["name"] for row in tool.as_json("databases", path)]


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


def test_a_pattern_that_matches_anywhere_says_why_nothing_starts(box):
    done = Process(box, [tool.DUST, "run", "--db", "*.db", "--bind", address(), "--join", address(),
                         "--bootstrap-expect", "2", "--", "true"])
    said(done, "'./*.db'")
    assert done.end() == 0 and os.listdir(box.dir) == []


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


def test_a_new_member_joins_a_cluster_of_version_0_2_0(box):
    """Its leader takes no directory member, so the program's own file joins."""
    os.mkdir(box.path("old"))
    seed = address()
    said(Process(box, [old_release.built("0.2.0", "dust"), "serve", "old/main.db", "--bind", seed]), "leader: member")
    create(box, ["--bind", address(), "--join", seed, "--role", "standby"], "storage/main.db")
    assert tool.sql(box.path("old/main.db"), "SELECT count(*) FROM t") == [[0]]
    assert not list(Path(box.path("storage")).glob(".member*"))


# ---- clusters that version 0.3.0 began ----

WRITER = """
import os, sqlite3, sys, time
dbs = [sqlite3.connect(path, timeout=30, isolation_level=None, uri=True) for path in sys.argv[1:]]
acked = os.open("../acked", os.O_WRONLY | os.O_APPEND | os.O_CREAT)
print("open", file=sys.stderr)
for n in range(10 ** 6):
    for i, db in enumerate(dbs):
        try:
            db.execute("CREATE TABLE IF NOT EXISTS t(x)")
            value = "%s.%d.%d" % (os.path.basename(os.getcwd()), os.getpid(), n)
            db.execute("INSERT INTO t VALUES(?)", [value])
            os.write(acked, b"%d %s\\n" % (i, value.encode()))
        except sqlite3.OperationalError:
            pass
    time.sleep(0.02)
"""
FILES = ["storage/main.db", "storage/queue.db"]


@pytest.mark.parametrize("way, first", [
    ("a member already", "main.db"), ("a lock", ".member"), ("the largest", "queue.db"),
    ("the first opened", "main.db"), ("a cluster for each file", "main.db queue.db")])
def test_an_older_cluster_goes_on_under_the_same_line(box, way, first):
    old = old_release.built("0.3.0", "dust")
    addresses = {(name, file): address() for name in "abc" for file in FILES}
    for name in "abc":
        os.makedirs(box.path(name + "/storage"))
    if way == "a member already":
        assert Process(box, [old, "start", "a/storage/main.db", "--bind", addresses["a", FILES[0]]]).end() == 0
    if way == "the largest":
        plain(box.path("a/storage/queue.db"), "CREATE TABLE t(x)")

    def start(name, dust, tries=3):
        def join(file):
            return [addresses["a", file]] * (name != "a")
        flags = ["--bind", addresses[name, FILES[0]], *("--join=" + seed for seed in join(FILES[0]))]
        files = FILES
        if way == "a lock":
            flags += ["--lock", name]
        if way == "a cluster for each file":
            flags = []
            files = ["file:%s?bind=%s" % (file, "&join=".join([addresses[name, file], *join(file)])) for file in FILES]
        run = Process(box, ["env", "--chdir", name, dust, "run", "--db", PATTERN, *flags, "--", PYTHON, "-c", WRITER,
                            *files], name=name)
        wait_until(name + " opens its files or exits", lambda: "open\n" in run.stderr or not run.alive(), 30)
        if dust == old and tries > 1 and not run.alive():  # 0.3.0 can find its own address in use while it joins
            return start(name, dust, tries - 1)
        said(run, "open")
        return run

    def acked():
        return [line.split() for line in Path(box.path("acked")).read_text().splitlines()]

    def await_writes():
        for run in runs.values():
            def count():
                return sum(value.startswith(run.name + ".") for _, value in acked())
            goal = count() + 6
            wait_until(run.name + " writes", lambda: count() >= goal, 60)

    runs = {name: start(name, old) for name in "abc"}
    for file in FILES:
        wait_until("three voters", lambda: [m["role"] for m in tool.as_json("members", box.path("a/" + file))] ==
                   ["voter"] * 3, 60)
    for name in "bac":
        await_writes()
        runs[name].p.terminate()
        runs[name].end()
        runs[name] = start(name, tool.DUST)
    await_writes()
    written = acked()
    for name in "abc":
        assert {path.parent.name for path in Path(box.path(name)).glob("storage/*-dust/member")} == {
            file + "-dust" for file in first.split()}
        for i, file in enumerate(FILES):
            rows = tool.as_json("sql", "--consistency", "linearizable", "SELECT x FROM t", box.path(name + "/" + file))
            assert {value for which, value in written if which == str(i)} <= {row["x"] for row in rows}


def test_a_member_that_another_process_has_begun_to_create_is_left_alone(box):
    """The monitor's search for members finds its data directory, which is still empty."""
    own = address()
    create(box, ["--bind", address()], "other.db", pattern="other.db")
    run = Process(box, [tool.DUST, "run", "--db", "*/app-*.db", "--bind", own, "--", PYTHON, "-c",
                        "import sqlite3, sys; c = sqlite3.connect('app-a.db'); c.execute('CREATE TABLE t(x)'); "
                        "print('up', file=sys.stderr, flush=True); sys.stdin.read()"])
    said(run, "up")
    Path(box.path("app-b.db")).touch()
    os.mkdir(box.path("app-b.db-dust"))
    for suffix in ("", "-dust"):  # when this member runs, a search has passed over both
        os.rename(box.path("other.db" + suffix), box.path("app-c.db" + suffix))
    wait_until("the complete member runs", lambda: os.path.exists(box.path("app-c.db-dust/socket")))
    run.p.stdin.close()
    assert run.p.wait(60 * SLOW) == 0
    assert os.listdir(box.path("app-b.db-dust")) == []
    assert names(box.path("app-a.db")) == ["app-a.db"]
