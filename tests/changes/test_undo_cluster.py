"""`dust undo` on a cluster that is in use: under writers, with several databases, and when members fail."""
import json
import os
import subprocess
import time

import pytest

from archived import Archived, Daemon, dust, history, refused
from backups import DUST, wait_archived
from cluster import SLOW, child_env, wait_until
from directories import directories

SHOP = """
CREATE TABLE customers(id INTEGER PRIMARY KEY AUTOINCREMENT, name TEXT UNIQUE, region);
CREATE TABLE orders(id INTEGER PRIMARY KEY AUTOINCREMENT, customer INT REFERENCES customers ON DELETE CASCADE, item);
CREATE TABLE lines(order_id INT REFERENCES orders ON DELETE CASCADE, text);
CREATE INDEX by_customer ON orders(customer);
CREATE INDEX by_order ON lines(order_id);
WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n LIMIT 10000)
    INSERT INTO customers SELECT i, 'old ' || i, 'north' FROM n;
INSERT INTO orders(customer, item) SELECT customers.id, hex(randomblob(20)) FROM customers, json_each('[1, 2]');
INSERT INTO lines SELECT id, 'line ' || id FROM orders;
PRAGMA foreign_keys = ON;
"""

WRITER = """
import threading, time
def write(path, who, state):
    c = connect(path, timeout=60)
    c.execute("PRAGMA foreign_keys = ON")
    while not state["stop"]:
        name, began = f"{who} {len(state['names'])}", time.monotonic()
        c.executescript(f'''BEGIN IMMEDIATE; INSERT INTO customers(name, region) VALUES('{name}', 'south');
            INSERT INTO orders(customer, item) VALUES(last_insert_rowid(), 'new');
            INSERT INTO lines VALUES(last_insert_rowid(), 'new'); COMMIT''')
        state["names"].append(name)
        state["longest"] = max(state["longest"], time.monotonic() - began)
        time.sleep(0.005)
    state["ended"] = True
threading.shop = state = {"stop": False, "names": [], "longest": 0, "ended": False}
state["thread"] = threading.Thread(target=write, args=(*arg, state))
state["thread"].start()
"""
WRITTEN = "import threading; result = len(threading.shop['names'])"
STOP = """
import threading
threading.shop["stop"] = True
threading.shop.pop("thread").join()
result = threading.shop
"""
OLD_ROWS = ("SELECT * FROM customers c JOIN orders o ON customer = c.id JOIN lines ON order_id = o.id "
            "WHERE region = 'north' ORDER BY o.id")


def await_writes(members, more):
    counts = [m.py(WRITTEN) for m in members]
    wait_until("more writes", lambda: all(m.py(WRITTEN) >= n + more for m, n in zip(members, counts)), 60)


def test_a_delete_of_10000_rows_with_cascades_is_undone_under_writers(box):
    """UNDO_AFTER_SECONDS sets how long the writers go on before the undo."""
    members = a, b, c = box.cluster(3)
    url = "file://" + box.path("archive")
    Daemon(box, "archive", b.path, "--to", url)
    a.script(SHOP)
    box.settle(*members)
    wait_archived(b, url)
    old_rows = a.sql(OLD_ROWS)
    assert len(old_rows) == 20000
    for m in members:
        m.py(WRITER, [m.path, m.name])
    await_writes(members, 10)

    a.sql("DELETE FROM customers WHERE region = 'north'")
    assert a.one("SELECT count(*) FROM lines WHERE text != 'new'") == 0
    time.sleep(float(os.environ.get("UNDO_AFTER_SECONDS", 0)))
    await_writes(members, 30)
    for flags in ([], ["--apply"]):
        began = time.monotonic()
        said = dust("undo", c.path, "--archive", url, "delete from customers", *flags)
        print(f"{said}({time.monotonic() - began:.1f} s)")
    await_writes(members, 10)

    states = [m.py(STOP) for m in members]
    names = sorted(name for state in states for name in state["names"])
    print(f"{len(names)} writes; the slowest took {max(state['longest'] for state in states):.2f} s")
    assert all(state["ended"] for state in states)
    box.settle(*members)
    for m in members:
        assert m.sql(OLD_ROWS) == old_rows
        assert [row[1] for row in m.sql(OLD_ROWS.replace("north", "south").replace("BY o.id", "BY name"))] == names
        assert m.sql("PRAGMA foreign_key_check") == []
        assert m.sql("PRAGMA integrity_check") == [("ok",)]


@pytest.mark.long
def test_several_databases_and_transactions_of_several_chunks(box):
    a, b = directories(box, 2)
    url, first, second = "file://" + box.path("archive"), a.file("first.db"), a.file("second.db")
    fill = "CREATE TABLE t AS SELECT value AS n, randomblob(900000) AS x FROM json_each('[1, 2, 3, 4, 5, 6, 7, 8]')"
    a.sql(fill)
    Daemon(box, "archive", first, "--to", url, "--archive-interval", "10ms").says("is complete")
    a.sql("UPDATE t SET n = 0 /* while alone */")
    alone = a.one("SELECT dust_index()")
    b.use("second.db").sql(fill)
    query = "SELECT n, hex(substr(x, -20)) FROM t ORDER BY rowid"
    before = a.sql(query), b.sql(query)
    mistake = "UPDATE t SET x = randomblob(900000)"
    for writing in [site.start("sql", conn="main", sql=mistake, params=[]) for site in (a, b)]:
        writing.result(60 * SLOW)

    assert " in second.db, " in dust("undo", second, "--archive", url, "set x = random", "--apply")
    assert a.once("second.db", query) == before[1] and a.sql(query) != before[0]
    index, = [row["index"] for row in history(url, "--grep", "set x = random", "--database", "first.db")]
    assert "is of another database, first.db" in refused("undo", second, "--archive", url, "--index", index)
    dust("undo", first, "--archive", url, "--index", index, "--apply")
    assert a.sql(query) == before[0]
    assert "is of another database" in refused("undo", second, "--archive", url, "--index", alone)
    dust("undo", first, "--archive", url, "while alone", "--apply")
    assert a.sql("SELECT n FROM t") == [(n,) for n in range(1, 9)]

    dust("archive", first, "--to", url, "--once")
    assert "t: 0 inserted, 8 updated" in dust("diff", url, "--index", index)
    assert json.loads(dust("diff", url, "--json"))["database"] == "first.db"
    assert "Choose one with --database" in refused("diff", url, "--since", alone, status=2)
    assert "t: 8 inserted" in dust("diff", url, "--since", alone, "--database", "second.db")
    assert "No rows have changed" in dust("diff", url, "--since", alone - 1, "--database", "first.db")
    assert "no transaction of third.db" in refused("diff", url, "--database", "third.db")
    created, = [row["index"] for row in history(url) if row["kind"] == "create"]
    assert "but CREATE DATABASE second.db" in refused("diff", url, "--index", created)


def start_undo(a, index, *flags):
    return subprocess.Popen([DUST, "undo", a.path, "--archive", a.url, "--index", str(index), "--apply", *flags],
                            env=child_env(), stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)


def await_waiters(member, n):
    wait_until("the undo waits for the write lock", lambda: int(member.one("SELECT dust_status('turn_waiting')")) == n)


@pytest.fixture
def mistake(box):
    """A delete whose rowid has been taken since, so that a second undo would be no conflict."""
    a = Archived(box, "CREATE TABLE t(x); INSERT INTO t VALUES('old')")
    index = a.commit("DELETE FROM t")
    a.commit("INSERT INTO t VALUES('later')")
    a.archive()
    return a, index


def test_of_two_undos_at_once_only_one_commits(mistake):
    a, index = mistake
    a.member.sql("BEGIN IMMEDIATE")
    undos = [start_undo(a, index) for _ in range(2)]
    await_waiters(a.member, 2)
    a.member.sql("ROLLBACK")
    said = "".join(p.communicate(timeout=60 * SLOW)[0] for p in undos)
    assert sorted(p.returncode for p in undos) == [0, 1] and "undone already" in said
    assert a.member.sql("SELECT x FROM t") == [("later",), ("old",)]


def test_an_unknown_outcome_is_reported_and_a_retry_is_safe(box, mistake):
    a, index = mistake
    b = box.member("b").join(a.member)
    wait_until("b votes", lambda: b.role() == "follower")
    a.member.sql("BEGIN IMMEDIATE")
    undo = start_undo(a, index, "--timeout", "3s")
    await_waiters(a.member, 1)
    b.freeze()
    a.member.sql("ROLLBACK")
    said = undo.communicate(timeout=90 * SLOW)[0]
    assert undo.returncode == 4 and "may or may not have committed" in said, said

    b.thaw()
    box.leader(a.member, b)
    start_undo(a, index).communicate(timeout=60 * SLOW)
    assert a.member.sql("SELECT x FROM t") == [("later",), ("old",)]


def test_it_works_when_no_process_runs_the_member(mistake):
    a, index = mistake
    a.member.end()
    dust("undo", a.path, "--archive", a.url, "delete from t", "--apply", "--timeout", "5s")
    assert a.member.restart().sql("SELECT x FROM t") == [("later",), ("old",)]
