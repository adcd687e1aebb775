"""Whatever leaves a consumer behind is told to it, or to the operator."""
import contextlib
import os
import shutil
import sqlite3

import pytest

import tool
from archived import Daemon
from cluster import wait_until
from event_streams import Stream, feeding_server
from feeds import Node, attempt_changes, cluster_of
from receiver import Receiver, findings, holder_of, insert, member_id

TABLE = "CREATE TABLE t(id INTEGER PRIMARY KEY, v)"


@pytest.fixture
def receiver():
    with contextlib.closing(Receiver()) as r:
        yield r


def story(receiver):
    return [event.get("reason") or event["new_row_id"] for event in receiver.events()]


def metric(server, name):
    return next((float(line.split()[1]) for line in server.get("/metrics").text.splitlines()
                 if line.startswith(name + " ")), None)


def test_a_member_without_the_webhook_knows_that_it_fails(box, receiver):
    receiver.answer = lambda request: 503
    a = Node(box, "a", "--webhook", receiver.url, serves_directory=True)
    b = Node(box, "b", join=a, serves_directory=True)
    a.script(TABLE)
    assert not findings(a)
    insert(a, 1)
    for node in a, b:
        found = wait_until("a finding", lambda: findings(node).get("webhook_failing"))
        assert found["member"] == member_id(a) and "status 503" in found["advice"]
    receiver.answer = lambda request: 200
    wait_until("no finding", lambda: not findings(a) and not findings(b))


def test_metrics_and_the_console_show_a_receiver_that_is_down(box):
    with contextlib.closing(Receiver(listens=False)) as receiver:
        server = feeding_server(box, "--webhook", receiver.url)
        server.execute(TABLE)
        wait_until("a sender", lambda: metric(server, "dust_webhook_up") == 1)
        assert metric(server, "dust_webhook_lag_seconds") == 0
        server.execute("INSERT INTO t VALUES(1, 1)")
        wait_until("a failure", lambda: metric(server, "dust_webhook_up") == 0)
        assert metric(server, "dust_webhook_lag_seconds") >= 2
        assert "webhook_failing" in [f["check"] for f in server.get("/status?key=dust").json["findings"]]
        receiver.listen()
        wait_until("no lag", lambda: metric(server, "dust_webhook_lag_seconds") == 0)
        assert metric(server, "dust_webhook_up") == 1 and metric(server, "dust_webhook_loss_age_seconds") is None
        receiver.answer = lambda request: 413 if request.size > 10_000 else 200
        server.execute("INSERT INTO t VALUES(2, randomblob(20000))")
        wait_until("a loss", lambda: metric(server, "dust_webhook_loss_age_seconds"))


def test_a_killed_feed_and_webhook_are_findings(box, receiver):
    node = Node(box, "a")
    node.stop()
    node.start(has_feed=False)
    other = Daemon(box, "serve", node.path, "--webhook", receiver.url)
    wait_until("reports", lambda: len(node.sql("SELECT * FROM dust_feeds WHERE state = 'working'")) == 2)
    other.kill9()
    wait_until("findings", lambda: findings(node).keys() == {"feed_failing", "webhook_failing"}, 60)
    other = Daemon(box, "serve", node.path, "--webhook", receiver.url)
    wait_until("no finding", lambda: not findings(node), 60)
    other.stop()
    assert not node.sql("SELECT * FROM dust_feeds")


@pytest.mark.short
def test_the_receiver_is_told_of_dropped_and_renamed_databases(box, receiver):
    node = Node(box, "a", "--webhook", receiver.url, serves_directory=True)
    os.mkdir(node.file("acme"))
    for rowid, name in enumerate(["acme/a.db", 'acme/"b".db'], 1):
        tool.run("sql", f"{TABLE}; INSERT INTO t VALUES({rowid}, 1)", node.file(name))
    node.sql("SELECT dust_rename('acme', 'apex')")
    tool.run("drop", node.file("apex/a.db"))
    tool.run("sql", f"{TABLE}; INSERT INTO t VALUES(3, 1)", node.file("apex/a.db"))
    receiver.await_id(3)
    assert story(receiver) == [1, 2, "database_renamed", "database_renamed", "database_dropped", 3]
    assert [(event.get("old_database"), event["database"]) for event in receiver.events()[2:5]] == [
        ("acme/a.db", "apex/a.db"), ('acme/"b".db', 'apex/"b".db'), (None, "apex/a.db")]


def test_the_receiver_is_told_of_a_renamed_table(box, receiver):
    node = Node(box, "a", "--webhook", receiver.url)
    node.script("""CREATE TABLE 'new "t"'(id INTEGER PRIMARY KEY, v); CREATE INDEX i ON 'new "t"'(v);
                   INSERT INTO 'new "t"' VALUES(1, 1); ALTER TABLE 'new "t"' ADD COLUMN w;
                   BEGIN; ALTER TABLE 'new "t"' RENAME TO t; INSERT INTO t VALUES(2, 1, 1); COMMIT""")
    receiver.await_id(2)
    assert story(receiver) == [1, "table_renamed", 2]
    assert (receiver.events()[1]["old_table"], receiver.events()[1]["table"]) == ('new "t"', "t")


def test_replaced_content_comes_as_rows(box, receiver):
    server = feeding_server(box, "--webhook", receiver.url)
    server.execute(TABLE, "INSERT INTO t VALUES(1, 1)")
    with contextlib.closing(sqlite3.connect(box.path("other.db"))) as db:
        db.executescript(TABLE + "; INSERT INTO t VALUES(2, 1)")
    with open(box.path("other.db"), "rb") as file, contextlib.closing(server.connect(30)) as connection:
        connection.request("POST", "/db/load", file.read(), {"Content-Type": "application/octet-stream"})
        assert connection.getresponse().status == 200
    receiver.await_id(2)
    assert [event["op"] for event in receiver.events()] == ["INSERT", "DELETE", "INSERT"]


def test_an_imported_file_comes_as_rows_and_is_no_restore(box, receiver):
    os.mkdir(box.path("a"))
    with contextlib.closing(sqlite3.connect(box.path("a/old.db"))) as db:
        db.executescript(TABLE + "; INSERT INTO t VALUES(1, 1)")
    node = Node(box, "a", "--webhook", receiver.url, serves_directory=True)
    with contextlib.closing(sqlite3.connect(box.path("new.db"))) as db:
        db.executescript(TABLE + "; INSERT INTO t VALUES(2, 1)")
    os.rename(box.path("new.db"), node.file("new.db"))
    node.stop()
    node.start()
    receiver.await_id(2)
    assert not receiver.errors()


@pytest.mark.parametrize("way", ["recover", "restore-if-empty"])
def test_the_receiver_is_told_of_a_restore_once(box, receiver, way):
    archive = ["--archive", "file://" + box.path("archive")]
    a = Node(box, "a", "--webhook", receiver.url, *archive)
    a.script(TABLE)
    insert(a, 1)
    receiver.await_id(1)
    wait_until("an archive", lambda: a.sql("SELECT 1 FROM dust_archives WHERE state = 'uploading' AND lag_ms = 0"))
    a.stop()
    assert story(receiver) == [1]
    os.mkdir(box.path("b"))
    if way == "recover":
        tool.run("recover", a.path, box.path("b/app.db"))
    with contextlib.closing(Receiver()) as later:
        later.answer = lambda request: 503
        b = Node(box, "b", "--webhook", later.url, *([] if way == "recover" else [*archive, "--restore-if-empty"]))
        insert(b, 2)
        wait_until("a request", lambda: later.requests)
        b.kill()
        later.answer = lambda request: 200
        b.start()
        later.await_id(2)
        b.stop()
        insert(b.start(), 3)
        later.await_id(3)
        assert story(later) == ["restored", 2, 3]
        assert sum(r.status == 200 and "restored" in str(r.envelope) for r in later.requests) == 1
        histories = [{request.headers["Dust-History"] for request in r.requests} for r in (receiver, later)]
        assert len(histories[0]) == len(histories[1]) == 1 and histories[0] != histories[1]


def test_the_receiver_is_told_of_a_lost_position(box, receiver):
    a = Node(box, "a", "--webhook", receiver.url)
    holder_of([a])
    b, c = (Node(box, name, join=a) for name in "bc")
    wait_until("three voters", lambda: [m["role"] for m in tool.as_json("members", b.path)] == ["voter"] * 3)
    a.script(TABLE)
    insert(a, 1)
    receiver.await_id(1)
    wait_until("its report", lambda: b.sql("SELECT 1 FROM dust_feeds WHERE kind = 'webhook'"))
    a.kill()
    assert "no member sends" in wait_until("a finding", lambda: findings(b).get("webhook_failing"))["problem"]
    for node in b, c:
        node.kill()
    shutil.rmtree(a.dir)
    c.start()
    b.start()
    insert(b, 2)
    Daemon(box, "serve", b.path, "--webhook", receiver.url).says("is sent by this member")
    insert(b, 3)
    receiver.await_id(3)
    assert story(receiver) == [1, "position_lost", 3]


def test_a_new_cluster_raises_no_alarm(box, receiver):
    nodes = cluster_of(box, "--webhook", receiver.url)
    nodes[0].script(TABLE)
    insert(nodes[0], 1)
    receiver.await_id(1)
    assert story(receiver) == [1] and not any(map(findings, nodes))


def test_a_misspelled_table_or_database_is_an_error(box):
    node = Node(box, "a", serves_directory=True)
    tool.run("sql", "CREATE TABLE orders(x); CREATE TABLE gone(x); DROP TABLE gone", node.file("acme.db"))
    tool.run("sql", "CREATE TABLE t(x)", node.file("old.db"))
    tool.run("drop", node.file("old.db"))
    assert "old.db" in attempt_changes(node.dir).stdout
    for path in node.dir, node.file("acme.db"):
        ran = attempt_changes(path, "--table", "ordres", "--table", "ORDERS", "--table", "gone")
        assert ran.returncode == 1 and ran.stdout == ""
        assert ran.stderr.count("no table") == 1 and 'no table "ordres"' in ran.stderr
        assert '"orders"' in attempt_changes(path, "--table", "ORDERS", "--table", "gone").stdout
        assert 'Did you mean "orders"?' in ran.stderr
    assert 'Did you mean "acme.db"?' in attempt_changes(node.file("acne.db")).stderr
    assert attempt_changes(node.file("old.db")).stderr == ""


def test_a_stream_warns_of_a_misspelled_table_and_goes_on(box):
    server = feeding_server(box)
    server.execute("CREATE TABLE orders(x)")
    assert "warning" not in Stream(server, "/changes?table=Orders").cursor()
    stream = Stream(server, "/changes?table=order_")
    assert 'Did you mean "orders"?' in stream.cursor()["warning"]
    server.execute("CREATE TABLE order_(x)")
    assert stream.event()["schema"][0]["name"] == "order_"
