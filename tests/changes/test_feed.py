"""The change feed and `dust changes`, while nothing fails."""
import json
import os
import re
import stat
import subprocess

import pytest

import tool
from archived import Daemon
from cluster import SLOW, address, child_env, wait_until
from feeds import SCHEMA, Copy, Follower, Node, attempt_changes, changes, cluster_of
from manual import ROOT, blocks

ROWS = "WITH n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n LIMIT %d) INSERT INTO notes SELECT i, %s, i FROM n"


def refusal(status, path, *flags):
    p = attempt_changes(path, *flags)
    assert (p.returncode, p.stdout) == (status, ""), p.stderr
    return p.stderr


@pytest.mark.short
def test_an_event_is_as_the_manual_shows_it(box):
    page = (ROOT / "docs" / "changes.md").read_text()
    shown = json.loads(next(b.text for b in blocks(page) if b.heading == "Events"))
    a = Node(box, "a")
    a.script("CREATE TABLE orders(id INTEGER PRIMARY KEY, state); INSERT INTO orders VALUES(7, 'new')")
    index = a.script("UPDATE orders SET state = 'paid'")
    event = changes(a.path)[-1]
    assert list(event) == list(shown)
    assert re.sub(r"\d", "0", event["time"]) == re.sub(r"\d", "0", shown["time"])
    assert re.fullmatch(f"{index}-[0-9a-f]{{16}}", event["cursor"])
    assert event == {**shown, "index": index, "time": event["time"], "cursor": event["cursor"],
                     "member": int(a.sql("SELECT dust_id()")[0][0])}


def test_only_committed_transactions_are_events(box):
    a = Node(box, "a")
    index = a.script(SCHEMA)
    a.script("""BEGIN; INSERT INTO notes VALUES(1, 'rolled back', 0); ROLLBACK;
        BEGIN; INSERT INTO notes VALUES(2, 'kept', 0); SAVEPOINT s; INSERT INTO notes VALUES(3, 'taken back', 0);
        ROLLBACK TO s; INSERT INTO notes VALUES(4, 'deleted', 0); DELETE FROM notes WHERE id = 4; COMMIT""")
    assert [[c["after"]["body"] for c in e["changes"]] for e in changes(a.path, "--after", index)] == [["kept"]]


@pytest.mark.short
def test_all_members_have_the_same_events(box):
    nodes = cluster_of(box)
    nodes[0].script(SCHEMA)
    for n in nodes:
        n.start_writing()
    for n in nodes:
        n.await_commits(40)
        n.stop_writing()
    content = [n.content() for n in nodes]
    events = [changes(n.path) for n in nodes]
    assert events[0] == events[1] == events[2]
    assert Copy().apply(events[0]).content() == content[0]
    assert len({e["member"] for e in events[0]}) == 3
    assert changes(nodes[1].path, "--after", events[0][50]["cursor"]) == events[0][51:]


def test_a_large_transaction_has_the_same_parts_on_every_member(box):
    a, b = cluster_of(box, n=2)
    index = a.script(SCHEMA)
    a.script(f"BEGIN; {ROWS % (6000, 'randomblob(500)')}; INSERT INTO notes VALUES(0, randomblob(3000000), 0); COMMIT")
    content = b.content()
    parts = changes(a.path, "--after", index)
    assert len(parts) > 10 and [p["more"] for p in parts] == [True] * (len(parts) - 1) + [False]
    assert changes(b.path, "--after", parts[4]["cursor"]) == parts[5:]
    assert Copy().apply(changes(b.path)).content() == content
    rest = changes(b.path, "--after", parts[4]["cursor"], "--table", "tags")
    assert [(e["changes"], e["more"], e["cursor"]) for e in rest] == [([], False, parts[-1]["cursor"])]


def test_tables_can_be_chosen(box):
    a = Node(box, "a")
    a.script(SCHEMA + '''CREATE TABLE "odd ""name"(x); INSERT INTO notes VALUES(1, 1, 1);
        BEGIN; INSERT INTO tags VALUES('a', 1); INSERT INTO "odd ""name" VALUES(1); DELETE FROM notes; COMMIT;
        ALTER TABLE tags RENAME TO labels''')

    def seen(*tables):
        return [[c["op"] + " " + c["table"] for c in e["schema"] + e["changes"]]
                for e in changes(a.path, *(word for t in tables for word in ["--table", t]))]
    assert seen("TAGS") == [["create tags"], ["insert tags"], ["alter labels"]]
    assert seen('odd "name', "labels") == [['create odd "name'], ['insert odd "name'], ["alter labels"]]
    assert 'there is no table "absent"' in tool.run("changes", a.path, "--table", "absent", code=1)


@pytest.mark.parametrize("has_cursor", [False, True])
def test_a_dropped_table_can_be_chosen_while_the_feed_is_behind(box, has_cursor):
    a = Node(box, "a")
    start = a.script(SCHEMA)
    slow_to_decode = ROWS % (300000, "i / 7.0")
    a.script(slow_to_decode + "; CREATE TABLE brief(x); INSERT INTO brief VALUES(1); DROP TABLE brief")
    events = changes(a.path, "--table", "brief", *["--after", start] * has_cursor)
    assert [c["op"] for e in events for c in e["schema"] + e["changes"]] == ["create", "insert", "drop", "delete"]
    assert 'there is no table "absent"' in refusal(1, a.path, "--table", "absent")


def test_following_begins_at_the_present(box):
    a = Node(box, "a")
    before = a.script(SCHEMA)
    follower = Follower(box, a.path)
    wait_until("an event", lambda: a.script("INSERT INTO notes(body) VALUES('new')") and follower.events)
    events = follower.await_index(a.script("DELETE FROM notes"))
    assert events[0]["index"] > before and events == changes(a.path)[-len(events):]


def test_following_ends_when_its_output_is_closed(box):
    a = Node(box, "a")
    a.script(SCHEMA)
    p = subprocess.run(f"{tool.DUST} changes {a.path} --follow --after 0 | head -1", shell=True, capture_output=True,
                       text=True, env=child_env(), timeout=60 * SLOW)
    assert json.loads(p.stdout)["schema"][0]["name"] == "notes"


def test_the_feed_of_an_existing_database_begins_with_its_next_transaction(box):
    a = Node(box, "a")
    a.stop()
    for name in os.listdir(a.data_dir):
        if name.startswith("changes"):
            os.remove(os.path.join(a.data_dir, name))
    a.start(has_feed=False).script(SCHEMA + ROWS % (3000, "'old'"))
    assert "--changes" in refusal(3, a.path, "--timeout", "100ms")
    assert not [name for name in os.listdir(a.data_dir) if name.startswith("changes")]
    a.stop()
    a.start().script("UPDATE notes SET body = 'new' WHERE id = 1500")
    bodies = [(c["before"]["body"], c["after"]["body"]) for e in changes(a.path) for c in e["changes"]]
    assert bodies == [("old", "new")]
    assert "too old" in refusal(1, a.path, "--after", 1)


def test_old_events_are_removed_and_their_cursors_refused(box):
    a = Node(box, "a", "--changes-keep", "100K")
    a.script(SCHEMA)
    cursor = changes(a.path)[-1]["cursor"]
    stalled = Follower(box, a.path, "--after", cursor)
    stalled.await_index(a.script("INSERT INTO tags VALUES('seen', 1)"))
    stalled.freeze()
    for _ in range(12):
        index = a.script("REPLACE INTO notes VALUES(1, randomblob(20000), 0);" * 100)
    assert changes(a.path, "--after", index) == []  # it waits for the feed
    kept = changes(a.path)
    assert 100_000 < len(json.dumps(kept)) < 200_000
    assert os.path.getsize(os.path.join(a.data_dir, "changes")) < 30 << 20  # the events had 64 MB
    assert "is too old" in refusal(1, a.path, "--after", cursor)
    stalled.thaw()
    status, said = stalled.outcome()
    assert status == 1 and "is too old" in said and len(stalled.events) == 1


def test_all_that_is_kept_can_be_read_while_the_oldest_is_removed(box):
    a = Node(box, "a", "--changes-keep", "100K")
    a.script(SCHEMA)
    a.start_writing()
    a.await_commits(100)
    for _ in range(30):
        assert changes(a.path)
    a.stop_writing()


def test_one_large_transaction_does_not_push_out_those_just_before_it(box):
    a = Node(box, "a", "--changes-keep", "100K")
    a.script(SCHEMA)
    cursor = changes(a.path)[-1]["cursor"]
    tag, large = "REPLACE INTO tags VALUES('small', random())", "REPLACE INTO notes VALUES(1, randomblob(300000), 0)"
    indexes = [a.script(sql) for sql in [tag, large, tag]]
    assert [event["index"] for event in changes(a.path, "--after", cursor)] == indexes
    indexes = [a.script(large) for _ in range(3)]
    assert [event["index"] for event in changes(a.path)] == indexes[1:]


def test_bad_cursors_are_refused(box):
    a, other = Node(box, "a"), Node(box, "other")
    a.script(SCHEMA)
    other.script(SCHEMA)
    cursor = changes(a.path)[0]["cursor"]
    assert "another cluster" in refusal(1, other.path, "--after", cursor)
    assert "does not have" in refusal(1, a.path, "--after", cursor[:-1] + "12"[cursor[-1] == "1"])
    assert "has not reached" in refusal(3, a.path, "--after", 10 ** 6, "--timeout", "200ms")
    for text in ["", "abc", "-1", cursor + "-", cursor[:-1], "9" * 30]:
        assert "--after" in refusal(2, a.path, "--after=" + text)


def test_a_directory_has_the_events_of_all_databases(box):
    a, b = cluster_of(box, n=2, serves_directory=True)
    for name in ["app.db", "other.db"]:
        a.script(SCHEMA + f"INSERT INTO notes VALUES(1, '{name}', 0)", database=name)
    content = b.content("other.db")
    events = changes(b.dir)
    assert Copy().apply(events).content("other.db") == content
    assert changes(b.file("other.db")) == [e for e in events if e["database"] == "other.db"]
    a.stop(), b.stop(), b.start(), a.start()
    tool.run("drop", a.file("other.db"))
    tool.run("sql", "CREATE TABLE again(x)", a.file("other.db"))
    copy = Copy().apply(changes(a.dir))
    assert list(copy.content("other.db")[1]) == ["again"] and copy.content() == a.content()


def test_the_feed_goes_on_when_a_second_database_is_added(box):
    a = Node(box, "a")
    follower = Follower(box, a.path, "--after", 0)
    a.script(SCHEMA + "INSERT INTO notes VALUES(1, 'alone', 0)")
    a.script(SCHEMA + "INSERT INTO notes VALUES(1, 'second', 0)", database="second.db")
    events = follower.await_index(a.script("UPDATE notes SET body = 'first'"))
    assert {e["database"] for e in events} == {"app.db"} and Copy().apply(events).content() == a.content()
    assert Copy().apply(changes(a.file("second.db"))).content("second.db") == a.content("second.db")


def test_an_imported_database_is_an_event(box):
    a = Node(box, "a", serves_directory=True)
    subprocess.run(["sqlite3", a.file("old.db"), SCHEMA + ROWS % (5000, "randomblob(400)")], check=True)
    content = a.content("old.db")
    assert Copy().apply(changes(a.dir)).content("old.db") == content


@pytest.mark.parametrize("flags", [[], ["--builtin-sqlite"], ["--lock", "app"]], ids=["plain", "builtin", "lock"])
def test_dust_run_keeps_a_feed(box, flags):
    path = box.path("app.db")
    program = ("import sqlite3, sys;"
               "sqlite3.connect(sys.argv[1]).executescript('CREATE TABLE t(x); INSERT INTO t VALUES(5)');"
               "print('written', file=sys.stderr, flush=True); sys.stdin.read()")
    Daemon(box, "run", "--db", path, "--bind", address(), "--changes", *flags, "--", "/usr/bin/python3", "-c", program,
           path).says("written")
    assert [c["after"] for e in changes(path) for c in e["changes"]] == [{"x": 5}]


def test_the_feed_is_private_to_those_who_may_write(box):
    a = Node(box, "a")
    a.script(SCHEMA)
    assert os.stat(a.path).st_mode & stat.S_IROTH
    modes = {name: stat.S_IMODE(os.stat(os.path.join(a.data_dir, name)).st_mode)
             for name in os.listdir(a.data_dir) if name.startswith("changes")}
    assert len(modes) == 4 and set(modes.values()) == {0o600}, modes


def test_a_limit_without_a_feed_is_refused(box):
    assert "Add --changes" in tool.run("serve", box.path("a.db"), "--bind", address(), "--changes-keep", "1G", code=2)
