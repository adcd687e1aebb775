"""What a new user of the extension is told after the usual mistakes."""
import re
import subprocess

import pytest

import tool
from cluster import LIB, SHELL, address, plain, wait_until
from pseudo_terminal import Terminal


def test_every_function_shows_its_call_after_a_wrong_number_of_arguments(box):
    worker = box.worker()
    worker.open(box.path("a.db"))
    names = worker.sql("SELECT DISTINCT name FROM pragma_function_list WHERE name GLOB 'dust_*'")
    assert len(names) > 20
    for name, in names:
        text = worker.error(f"SELECT {name}(1, 2, 3, 4)").text
        assert text.startswith(f"wrong number of arguments to function {name}(). Call it as {name}(")
    assert "SELECT dust_join('127.0.0.1:4002', '127.0.0.1:4001')" in worker.error("SELECT dust_join('a:1')").text


def test_a_join_to_a_stopped_member_says_that_it_may_not_be_open(box):
    first = box.member("a").create()
    first.end()
    second = box.member("b", env={"DUST_JOIN_TIMEOUT": "500"})
    second.open(second.path)
    assert "may not be open" in second.error("SELECT dust_join(?, ?)", second.address, first.address).text


@pytest.mark.parametrize("way", ["same connection", "new connection", "command"])
@pytest.mark.parametrize("before", ["failed start", "PRAGMA journal_mode=WAL", "PRAGMA page_size=1024; VACUUM"])
def test_a_file_in_which_nothing_was_stored_can_join(box, before, way):
    first, second = box.member("a").create(), box.member("b")
    first.sql("CREATE TABLE t AS SELECT 1 AS x")
    second.open(second.path)
    if before == "failed start":
        second.error("SELECT dust_start(?)", first.address)
    else:
        second.script(before + "; SELECT * FROM sqlite_schema")

    if way == "same connection":
        second.sql("SELECT dust_join(?, ?)", second.address, first.address)
    elif way == "new connection":
        second.close()
        second.join(first)
    else:
        second.close()
        tool.run("join", second.path, "--bind", second.address, "--join", first.address)
        second.again()
    second.sql("INSERT INTO t VALUES(2)")
    assert second.sql("SELECT x FROM t") == [(1,), (2,)]
    box.same_files(first, second)


@pytest.mark.parametrize("store, query", [("PRAGMA user_version=7", "PRAGMA user_version"),
                                          ("CREATE TABLE t AS SELECT 7", "SELECT * FROM t"),
                                          ("CREATE VIEW v AS SELECT 7", "SELECT * FROM v")])
def test_what_is_stored_only_in_the_wal_prevents_a_join(box, store, query):
    first, second = box.member("a").create(), box.member("b")
    second.open(second.path)
    second.script("PRAGMA journal_mode=WAL;" + store)
    assert "is not empty" in second.error("SELECT dust_join(?, ?)", second.address, first.address).text
    assert plain(second.path, query) == [(7,)]


def shell(box, path, **streams):
    return Terminal([SHELL, "-cmd", ".load " + LIB, f"file:{path}?timeout=1500"], box.dir, **streams)


def answer(terminal, line):
    terminal.type(line + "\nSELECT upper('answered');")
    return terminal.read_until("ANSWERED")


def hints(shown):
    return re.findall(r"dust: .*majority.*dust serve.*", shown)


@pytest.mark.parametrize("role", ["leader", "follower"])
def test_the_shell_prints_one_line_for_each_statement_without_a_majority(box, role):
    other, own = box.member("b"), address()
    with shell(box, "a.db") as terminal:
        if role == "leader":
            answer(terminal, f"SELECT dust_start('{own}'); CREATE TABLE t(x);")
            other.open(other.path)
            other.sql("SELECT dust_join(?, ?)", other.address, own)
        else:
            other.create().sql("CREATE TABLE t(x)")
            answer(terminal, f"SELECT dust_join('{own}', '{other.address}');")
        other.kill9()

        for line in ["INSERT INTO t VALUES(1);", ".timeout 500\nINSERT INTO t VALUES(2);", "DELETE FROM t;"]:
            shown = answer(terminal, line)
            hint, = hints(shown)
            assert ("dust_outcome" in hint) == ("disk I/O error" in shown)
        assert len(hints(answer(terminal, "SELECT * FROM t;"))) == 1
        assert hints(answer(terminal, "PRAGMA dust_consistency = local; SELECT * FROM t;")) == []

    with shell(box, "a.db") as terminal:
        assert len(hints(answer(terminal, ".timeout 300\nSELECT * FROM t;"))) == 1


def test_the_shell_does_not_blame_the_majority_for_another_writer(box):
    first = box.member("a").create()
    first.script("CREATE TABLE t(x); BEGIN IMMEDIATE")
    with shell(box, first.path) as terminal:
        shown = answer(terminal, "INSERT INTO t VALUES(1);")
    assert "database is locked" in shown and "dust:" not in shown


@pytest.mark.parametrize("redirected", ["stdin", "stderr"])
def test_the_shell_prints_nothing_more_for_a_script(box, redirected):
    first, second = box.cluster(2)
    first.sql("CREATE TABLE t(x)")
    second.kill9()
    wait_until("the leader steps down", lambda: first.role() != "leader")
    with shell(box, first.path, **{redirected: subprocess.PIPE}) as terminal:
        if redirected == "stdin":
            terminal.p.communicate(b"INSERT INTO t VALUES(1);\n.print ANSWERED\n")
            shown = terminal.read_until("ANSWERED")
        else:
            shown = answer(terminal, "INSERT INTO t VALUES(1);")
            terminal.kill()
            shown += terminal.p.stderr.read().decode()
    assert "database is locked" in shown and "dust:" not in shown
