"""A program starts, or runs, on a member that lacks some of the cluster's databases."""
import os
import shutil
import signal

import pytest

import tool
from cluster import Worker, wait_until
from process_tree import is_running, signal_all, tree
from test_file_calls import ENV, PATTERN, WAYS, Three, alone, rows, shell


def stop_first(three):
    pids = tree(three.runs[0].pid)
    signal_all(pids[:1], signal.SIGTERM)
    wait_until("it has stopped", lambda: not any(map(is_running, pids)))


def on_second(three, script):
    tool.run("run", "--db", three.db, "--", *shell(script), cwd=three.box.path("m1"), env=ENV)


def delete(folder, files, data_directories):
    for name in files:
        os.remove(f"{folder}/{name}.db")
    for name in data_directories:
        shutil.rmtree(f"{folder}/{name}.db-dust")


def signal_others(three, number):
    signal_all([run.pid for run in three.runs[1:]], number)


@pytest.mark.parametrize("flags", [[], ["--builtin-sqlite"], ["--lock", "app"]], ids=" ".join)
def test_a_program_starts_with_the_clusters_names(box, flags):
    three = Three(box, PATTERN)
    three.run([], "for name in dropped renamed both; do put data/$name.db a; done")
    stop_first(three)
    on_second(three, """cd data; rm dropped.db; mv renamed.db moved.db; mv both.db t.db; rm t.db
        for n in 1 2 3 4 5 6; do put $n.db a; done""")
    found = three.run(flags, "cd data; for name in *; do test -s $name; echo $name; done")
    assert found.split() == [f"{n}.db" for n in range(1, 7)] + ["moved.db"]


@WAYS
@pytest.mark.parametrize("before", ["true", "put data/a.db old; rm data/a.db"], ids=["unused", "deleted"])
def test_a_program_finds_the_first_database_that_was_filled_meanwhile(box, way, before):
    three = Three(box, "data/a.db")
    three.run([], before)
    stop_first(three)
    on_second(three, "put data/a.db a")
    assert three.run(way, "test -e data/a.db; show data/a.db") == "a\n"


@WAYS
def test_files_that_were_deleted_on_a_stopped_member_are_fetched_first(box, way):
    three = Three(box, PATTERN)
    three.run([], "put data/a.db a; put data/b.db b")
    stop_first(three)
    delete(box.path("m0/data"), "ab", "b")
    assert three.run(way, "ls data") == "a.db\nb.db\n"


@WAYS
def test_a_single_members_deleted_databases_are_seeded_again(box, way):
    alone(box, way, shell("put seed seed; cp seed 1; cp seed 2; for n in a b c d; do put data/$n.db old; done"))
    delete(box.path("data"), "abcd", "cd")
    script = "cd data; ls; cp ../seed a.db; mv ../1 b.db; cp ../seed c.db; mv ../2 d.db; for n in *; do show $n; done"
    assert tool.run("run", "--db", PATTERN, *way, "--", *shell(script), cwd=box.dir) == "seed\n" * 4


def start_without_majority(three, way, missed):
    """Returns a function that runs a script as a child of the program, and tells whether it succeeded."""
    three.run([], "put seed seed")
    stop_first(three)
    on_second(three, missed)
    signal_others(three, signal.SIGSTOP)
    program = Worker(three.box, "program", load=False, env=ENV,
                     prefix=["env", "--chdir", three.box.path("m0"), tool.DUST, "run", "--db", three.db, *way, "--"])
    code = "import subprocess; result = subprocess.run(arg, stdout=2).returncode == 0"
    return lambda script: program.py(code, shell(script))


SEEDING = ["cp seed {}", "cat seed > {}", ": > {}", "cp seed copy$$; mv copy$$ {}", "dd if=seed of={} conv=notrunc",
           "cp -f seed {}", "install seed {}", "sqlite3 seed '.backup {}'"]


@WAYS
@pytest.mark.parametrize("db", [PATTERN, "data/a.db"], ids=["added", "first"])
def test_a_database_that_the_program_has_found_missing_is_not_replaced(box, way, db):
    three = Three(box, db)
    succeeds = start_without_majority(three, way, "put data/a.db a")
    assert succeeds("test ! -e data/a.db")
    signal_others(three, signal.SIGCONT)
    wait_until("the file arrives", lambda: succeeds("test -s data/a.db"))
    assert [step for step in SEEDING if succeeds(step.format("data/a.db"))] == []
    assert rows(box.path("m1/data/a.db")) == "a"
    assert succeeds("show data/a.db; cp seed data/a.db")
    assert rows(box.path("m1/data/a.db")) == "seed"


@WAYS
def test_a_database_arrives_during_a_call_that_would_create_it(box, way):
    three = Three(box, PATTERN)
    succeeds = start_without_majority(three, way, "put data/a.db a; put data/b.db b; put data/c.db c")
    others = [run.pid for run in three.runs[1:]]
    slow_copy = f"""
f = open("data/c.db", "wb", 0)
for pid in {others}:
    os.kill(pid, {signal.SIGCONT:d})
os.system("{tool.DUST} sql --timeout 30s --consistency linearizable VALUES\\\\(1\\\\) data/c.db")
f.write(open("seed", "rb").read())
f.close()"""
    assert succeeds(f"""cp seed copy; (mv copy data/a.db || touch a) & (cp seed data/b.db || touch b) &
        until [ -s data/b.db ]; do sleep 0.01; done; py '{slow_copy}' || touch c; wait""")
    assert [name for name in "abc" if not os.path.exists(box.path("m0/" + name))] == []
    tool.run("refetch", box.path("m0/data/c.db"))  # the program has written over this member's file
    assert [three.contents(i) for i in range(3)] == [{"a.db": "a", "b.db": "b", "c.db": "c"}] * 3
