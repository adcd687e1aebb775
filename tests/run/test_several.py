"""`dust run` with a --db that matches several files, which then share one member."""
import json
import os
import urllib.request
from pathlib import Path

import pytest

import tool
from cluster import PYTHON, Process, address, plain, scaled, wait_until
from process_tree import signal_all, tree
from programs import dust_run, said, through_view

WAYS = pytest.mark.parametrize(
    "way", [[], ["--lock", "app"], ["--builtin-sqlite"], ["--builtin-sqlite", "--lock", "app"]],
    ids=["system", "system-lock", "builtin", "builtin-lock"])
LIBRARIES = pytest.mark.parametrize("way", [[], ["--builtin-sqlite"]], ids=["system", "builtin"])
PATTERN = "storage/*.db"
WRITER = """
import sqlite3, sys
for path in sys.argv[1:]:
    db = sqlite3.connect(path, timeout=20, isolation_level=None)
    db.execute("CREATE TABLE IF NOT EXISTS t(x)")
    db.execute("INSERT INTO t VALUES(1)")
    db.close()
"""


@pytest.fixture(autouse=True)
def storage(box):
    os.mkdir(box.path("storage"))


def write(box, flags, *paths, pattern=PATTERN):
    return tool.run("run", "--db", pattern, *flags, "--", PYTHON, "-c", WRITER, *paths, cwd=box.dir)


def names(path):
    return [row["name"] for row in tool.as_json("databases", path)]


def count(path):
    return tool.as_json("sql", "--consistency", "linearizable", "SELECT count(*) AS n FROM t", path)[0]["n"]


@WAYS
def test_matching_files_share_a_member_and_others_stay_plain(box, way):
    for name in ["old.db", "old.other"]:
        plain(box.path("storage/" + name), "CREATE TABLE t(x)")
    flags = ["--bind", address(), *way]
    for _ in range(2):
        write(box, flags, "storage/main.db", "storage/queue.db", "storage/local.other")
    assert names(box.path("storage")) == ["main.db", "old.db", "queue.db"]
    assert count(box.path("storage/queue.db")) == 2
    assert not list(Path(box.dir).rglob("*.other-dust"))


@pytest.mark.parametrize("pattern, root", [("a/x.db:a/b/y.db", "a"), ("a/*.db:a/b/*.db", "a"), ("./*.db", ".")])
def test_the_root_is_what_the_patterns_begin_with(box, pattern, root):
    os.makedirs(box.path("a/b"))
    write(box, ["--bind", address(), "--lock", "app"], "a/x.db", "a/b/y.db", pattern=pattern)
    assert os.path.isdir(box.path(root + "/.member-dust"))
    assert names(box.path(root)) == [os.path.relpath(name, root) for name in ["a/b/y.db", "a/x.db"]]


def test_a_program_that_hosts_the_member_checkpoints_and_drops_databases(box):
    """Without --db, the member runs in the program. The view has to tell the member's calls from the program's."""
    files = ["storage/a.db", "storage/b.db", "storage/c.db"]
    write(box, ["--bind", address()], *files)
    program = WRITER + "import os; os.unlink('storage/b.db')"
    tool.run("run", "--", PYTHON, "-c", program, *files, cwd=box.dir)
    assert not list(Path(box.path("storage")).glob("*-journal"))
    assert names(box.path("storage")) == ["a.db", "c.db"]
    assert plain(box.path("storage/a.db"), "SELECT count(*) FROM t") == [(2,)]


@LIBRARIES
def test_a_joining_machine_brings_its_own_files(box, way):
    os.mkdir(box.path("first"))
    first = box.member("first", path=box.path("first/main.db")).create()
    first.sql("CREATE TABLE t(x)")
    for name in ["own.db", "unopened.db"]:
        plain(box.path("storage/" + name), "CREATE TABLE t AS SELECT 1 AS x")
    write(box, ["--bind", address(), "--join", first.address, "--role", "standby", *way], "storage/main.db")
    assert names(first.path) == ["main.db", "own.db", "unopened.db"]
    assert count(first.path) == count(box.path("first/unopened.db")) == 1


@WAYS
def test_a_wider_pattern_adds_to_the_member(box, way):
    flags = ["--bind", address(), *way]
    write(box, flags, "storage/main.db", "storage/queue.db", pattern="storage/main.db")
    write(box, flags, "storage/cache.db")
    assert names(box.path("storage")) == ["cache.db", "main.db", "queue.db"]
    write(box, way, "storage/queue.db", pattern="storage/queue.db")
    assert count(box.path("storage/queue.db")) == 2


@WAYS
def test_a_pattern_joins_a_cluster_of_one_file(box, way):
    os.mkdir(box.path("first"))
    first = box.member("first", path=box.path("first/main.db")).create()
    first.sql("CREATE TABLE t(x)")
    write(box, ["--bind", address(), "--join", first.address, "--role", "standby", *way],
          "storage/main.db", "storage/queue.db")
    assert count(first.path) == count(box.path("first/queue.db")) == 1


@LIBRARIES
def test_port_0_makes_one_member_too(box, way):
    write(box, ["--bind", "127.0.0.1:0", *way], "storage/a.db", "storage/b.db")
    assert names(box.path("storage")) == ["a.db", "b.db"]


def test_a_worker_without_variables_replicates_the_same_files(box):
    tool.run("run", "--db", PATTERN, "--bind", address(), "--lock", "app", "--", PYTHON, "-c",
             "import os; os.environ.clear()" + WRITER, "storage/main.db", "storage/local.other", cwd=box.dir)
    assert names(box.path("storage")) == ["main.db"]


@WAYS
def test_one_command_line_on_three_machines(box, way):
    """One has a file already. Each program writes to it and to a new one, at its start and for each line of input."""
    addresses = {name: address() for name in "abc"}
    program = "import sys\nwhile True:\n exec(%r); print('written', file=sys.stderr); input()" % WRITER
    for name in addresses:
        os.makedirs(box.path(name + "/storage"))
    plain(box.path("c/storage/main.db"), "CREATE TABLE t AS SELECT 'prepared' AS x")

    def start(name):
        return Process(box, ["env", "--chdir", name, tool.DUST, "run", "--db", PATTERN, "--bind", addresses[name],
                             "--join", ",".join(addresses.values()), "--bootstrap-expect", "3", *way, "--", PYTHON,
                             "-c", program, "storage/main.db", "storage/queue.db"], name=name)

    def written(run):
        return run.stderr.count("written\n")

    runs = {name: start(name) for name in addresses}
    n = 1 if "--lock" in way else 3
    wait_until("the programs have written", lambda: sum(map(written, runs.values())) == n, 60)
    lost = next(name for name in runs if written(runs[name]))
    other = next(name for name in runs if name != lost)
    host = tool.status(box.path(lost + "/storage"))["host_pid"]
    signal_all({host, *tree(runs.pop(lost).pid)})
    if "--lock" not in way:
        runs[other].p.stdin.write("\n")
    wait_until("another writes", lambda: sum(map(written, runs.values())) == n, 60)
    start(lost)
    for name in [other, lost]:
        directory = box.path(name + "/storage/")
        wait_until("it runs", lambda: not tool.run("ready", directory, code=None), 60)
        assert count(directory + "queue.db") >= n + 1
        assert tool.sql(directory + "main.db", "SELECT x FROM t LIMIT 1") == [["prepared"]]


def test_a_lost_lock_fences_every_file(box):
    """The second holder of the lock starts a process that still has the first one's token."""
    flags = ["--db", PATTERN, "--bind", address(), "--lock", "app"]
    fence = tool.run("run", *flags, "--", "sh", "-c", 'echo "$LIBDUST_FENCE"', cwd=box.dir).strip()
    write(box, flags[2:], "storage/main.db")
    output = tool.run("run", *flags, "--", "env", "LIBDUST_FENCE=" + fence, PYTHON, "-c", WRITER, "storage/main.db",
                      cwd=box.dir, code=1)
    assert "sqlite3." in output and count(box.path("storage/main.db")) == 1


@LIBRARIES
def test_a_migration_over_many_files_needs_few_descriptors(box, way):
    paths = ["storage/tenant-%d.db" % i for i in range(scaled(300, 150))]
    program = "import os\nfor p in %r: os.close(os.open(p, os.O_RDWR))" % paths
    command = ["prlimit", "--nofile=1024:1024", tool.DUST, "run", "--db", PATTERN, "--bind", address(), *way, "--"]
    program = WRITER + program * bool(way) + "\nprint('done', file=sys.stderr); input()"
    run = Process(box, [*command, PYTHON, "-c", program, *paths])
    wait_until("it is done", lambda: "done\n" in run.stderr or not run.alive(), 240)
    assert run.alive(), run.stderr
    for pid in {run.pid, tool.status(box.path("storage"))["host_pid"]}:
        assert len(os.listdir("/proc/%d/task" % pid)) < 100
    assert len(names(box.path("storage"))) == len(paths) and count(box.path(paths[0])) == 1


def test_an_open_database_keeps_its_view_while_others_are_closed(box):
    program = through_view(box, box.path("storage/main.db"), "--db", PATTERN, "--bind", address())
    program.script("CREATE TABLE t(x); BEGIN; INSERT INTO t VALUES(1)")
    for i in [*range(40), 0]:
        program.open(box.path("storage/%d.db" % i), conn="other")
        program.script("CREATE TABLE IF NOT EXISTS t(x); INSERT INTO t VALUES(1)", conn="other")
        program.close("other")
    program.sql("COMMIT")
    assert count(box.path("storage/main.db")) == 1 and count(box.path("storage/0.db")) == 2


def test_a_dropped_database_is_created_anew_behind_a_view(box):
    path = box.path("storage/main.db")
    tool.run("start", box.path("storage"), "--bind", address())
    program = through_view(box, path, "--db", PATTERN)
    program.sql("CREATE TABLE old(x)")
    program.close()
    tool.run("drop", path)
    wait_until("it is set aside", lambda: not os.path.exists(path))
    program.open(path)
    program.sql("CREATE TABLE new(x)")
    assert tool.sql(path, "SELECT name FROM sqlite_schema") == [["new"]]


@WAYS
def test_an_archive_has_all_files(box, way):
    url = "file://" + box.path("archive")
    write(box, ["--bind", address(), "--archive", url, *way], "storage/main.db", "storage/queue.db")
    tool.run("restore", url, box.path("restored/"))
    for name in ["main.db", "queue.db"]:
        assert plain(box.path("restored/" + name), "SELECT x FROM t") == [(1,)]


@pytest.mark.parametrize("way", [[], ["--builtin-sqlite", "--lock", "app"]], ids=["system", "builtin-lock"])
def test_http(box, way):
    http = address()
    run = dust_run(box, "--db", PATTERN, "--bind", address(), "--http", http, *way, "--", PYTHON, "-c",
                   WRITER + "print('written', file=sys.stderr); sys.stdin.read()", "storage/main.db")
    said(run, "written")
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    with opener.open("http://%s/main.db/db/query?q=SELECT+x+FROM+t" % http) as answer:
        assert json.load(answer)["results"][0]["values"] == [[1]]
    assert http in tool.run("run", "--db", "other.db", "--bind", address(), "--http", http, "--", "true", code=1,
                            cwd=box.dir)
    assert run.end() == 0
