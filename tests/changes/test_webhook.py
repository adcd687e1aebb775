"""`--webhook` on one member: the form, the flag, and receivers that fail."""
import base64
import contextlib
import os
import ssl
import subprocess
import time

import pytest

import tool
from archived import Daemon
from cluster import PYTHON, Process, address, wait_until
from feeds import Node, changes
from receiver import LOCK, Receiver, insert, lines, member_id

TABLE = "CREATE TABLE t(id INTEGER PRIMARY KEY, v)"


@pytest.fixture
def receiver():
    with contextlib.closing(Receiver()) as r:
        yield r


def sender(box, url, *flags, **args):
    node = Node(box, "a", "--webhook", url, *flags, **args)
    node.script(TABLE)
    return node


@pytest.mark.short
def test_the_form_is_that_of_rqlite(box, receiver):
    node = sender(box, receiver.url)
    began_ms = time.time() * 1000
    node.script("""
        CREATE TABLE k(name TEXT PRIMARY KEY, n) WITHOUT ROWID;
        BEGIN; INSERT INTO t VALUES(0, NULL), (1, x'00ff10'), (2, 'ä"' || char(10)), (3, 1.5); COMMIT;
        UPDATE t SET v = -9007199254740993 WHERE id = 1;
        DELETE FROM t WHERE id = 2;
        INSERT INTO k VALUES('a', 1e999);
        INSERT INTO t VALUES(9, '')""")
    receiver.await_id(9)
    assert [message["events"] for message in receiver.messages] == [
        [{"op": "INSERT", "table": "t", "after": {"id": 0, "v": None}},
         {"op": "INSERT", "table": "t", "new_row_id": 1, "after": {"id": 1, "v": "AP8Q"}},
         {"op": "INSERT", "table": "t", "new_row_id": 2, "after": {"id": 2, "v": 'ä"\n'}},
         {"op": "INSERT", "table": "t", "new_row_id": 3, "after": {"id": 3, "v": 1.5}}],
        [{"op": "UPDATE", "table": "t", "new_row_id": 1, "old_row_id": 1, "before": {"id": 1, "v": "AP8Q"},
          "after": {"id": 1, "v": -9007199254740993}}],
        [{"op": "DELETE", "table": "t", "old_row_id": 2, "before": {"id": 2, "v": 'ä"\n'}}],
        [{"op": "INSERT", "table": "k", "after": {"name": "a", "n": "+Inf"}}],
        [{"op": "INSERT", "table": "t", "new_row_id": 9, "after": {"id": 9, "v": ""}}]]
    events = changes(node.path, "--after", 0)
    assert [m["index"] for m in receiver.messages] == [e["index"] for e in events if e["changes"]]
    for message in receiver.messages:
        assert message.keys() == {"index", "commit_timestamp", "events"}
        assert isinstance(message["commit_timestamp"], int)
        assert began_ms - 1 <= message["commit_timestamp"] <= time.time() * 1000
    for request in receiver.requests:
        assert request.envelope.keys() == {"node_id", "payload"} and request.envelope["node_id"] == str(member_id(node))
        assert (request.path, request.headers["Content-Type"]) == ("/changes", "application/json")
    assert tool.status(node.path)["lock:" + LOCK].startswith(f"held, member {member_id(node)} ")


def test_changes_from_before_the_webhook_are_not_sent(box, receiver):
    node = Node(box, "a", "--changes-keep", "8K")
    node.script(TABLE)
    insert(node, *range(1, 21), size=1000)
    node.stop()
    node.flags += ["--webhook", receiver.url]
    node.start()
    insert(node, 21, 22, size=1000)
    assert receiver.await_id(22) == [21, 22] and not receiver.errors()


def test_other_databases_are_named(box, receiver):
    node = sender(box, receiver.url)
    node.script(TABLE + "; INSERT INTO t VALUES(1, 1)", database="other.db")
    insert(node, 2)
    assert receiver.await_id(2) == [1, 2]
    assert [message.get("database") for message in receiver.messages] == ["other.db", None]


def test_a_receiver_that_is_down_gets_everything_later_in_batches(box):
    with contextlib.closing(Receiver(listens=False)) as receiver:
        node = sender(box, receiver.url)
        insert(node, *range(1, 301), size=600)
        node.serve.says("cannot deliver the changes after index")
        node.serve.says("s behind")
        receiver.listen()
        assert receiver.await_id(300) == list(range(1, 301))
        node.serve.says("has caught up")
        assert len(receiver.requests) < 100 and max(request.size for request in receiver.requests) < 100_000
        for text in "cannot deliver", "s behind", "delivers again", "is sent by":
            assert len(lines(node, text)) == 1


@pytest.mark.parametrize("status", [500, 404, 302, None])
def test_a_request_is_repeated_until_it_is_accepted(box, receiver, status):
    receiver.answer = lambda request: status if len(receiver.requests) <= 3 else 202
    node = sender(box, receiver.url)
    insert(node, 1)
    wait_until("an accepted request", lambda: [r for r in receiver.requests if r.status == 202])
    insert(node, 2)
    assert receiver.await_id(2) == [1, 2]
    assert [r.indexes for r in receiver.requests] == [[receiver.messages[i]["index"]] for i in (0, 0, 0, 0, 1)]
    assert len(lines(node, "cannot deliver")) == 1


def test_batches_shrink_for_a_receiver_with_a_limit(box, receiver):
    receiver.answer = lambda request: 413 if request.size > 6000 else 200
    node = sender(box, receiver.url)
    node.script("INSERT INTO t VALUES(NULL, randomblob(600));" * 100)
    assert receiver.await_id(100) == list(range(1, 101))


def test_a_slow_receiver_gets_more_time(box, receiver):
    receiver.answer = lambda request: receiver.hold(request, 200, 11)
    node = sender(box, receiver.url)
    insert(node, 1)
    node.serve.says("timed out")
    node.serve.says("delivers again")
    assert len(receiver.requests) == 2


def test_a_receiver_that_hangs_delays_no_writer_and_no_stop(box, receiver):
    receiver.answer = receiver.hold
    node = sender(box, receiver.url)
    insert(node, 1)
    wait_until("a request", lambda: receiver.requests)
    insert(node, *range(2, 51))
    node.stop()
    assert not receiver.messages and receiver.requests[0].status == 0
    receiver.answer = lambda request: 200
    node.start()
    assert receiver.await_id(50) == list(range(1, 51))


@pytest.mark.parametrize("end", [Node.stop, Node.kill])
def test_it_goes_on_after_a_restart(box, receiver, end):
    node = sender(box, receiver.url)
    for rowid in 1, 2:
        insert(node, rowid)
        receiver.await_id(rowid)
    end(node)
    node.start()
    insert(node, 3)
    assert receiver.await_id(3) == [1, 2, 3]
    assert sum(receiver.messages[0]["index"] in request.indexes for request in receiver.requests) == 1


def test_a_large_transaction_is_one_message_and_needs_little_memory(box, receiver):
    node = sender(box, receiver.url)
    memory_kb = []
    receiver.answer = lambda request: memory_kb.append(node.serve.rss_kb()) or (503 if len(memory_kb) == 1 else 200)
    node.script("""WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < 2000)
                   INSERT INTO t SELECT i, replace(hex(zeroblob(iif(i = 7, 500000, 10000))), '00', char(1)) FROM n""")
    insert(node, 2001)
    assert receiver.await_id(2001, 120) == list(range(1, 2002)) and len(receiver.messages) == 2
    assert [event["after"]["v"] for event in receiver.events()[6:8]] == ["\x01" * 500000, "\x01" * 10000]
    assert receiver.requests[0].size > 120_000_000
    assert os.environ.get("DUST_PRELOAD") or max(memory_kb) < 100_000  # a sanitizer needs more
    list_files = ["ls", "-l", f"/proc/{node.serve.pid}/fd"]
    wait_until("no temporary file", lambda: b"/#" not in subprocess.run(list_files, capture_output=True).stdout)


def test_changes_that_are_no_longer_kept_are_reported(box, receiver):
    node = sender(box, receiver.url, "--changes-keep", "8K")
    insert(node, 1)
    receiver.await_id(1)
    receiver.answer = lambda request: 503
    insert(node, *range(2, 101), size=1000)
    wait_until("removed events", lambda: len(changes(node.path, "--after", 0)) < 20)
    receiver.answer = lambda request: 200
    ids = receiver.await_id(100)
    events = receiver.events()
    gap = next(i for i, event in enumerate(events) if "error" in event)
    assert events[gap].keys() == {"op", "error"} and "no longer kept" in events[gap]["error"]
    assert ids == list(range(1, gap + 1)) + list(range(ids[gap], 101)) and len(receiver.errors()) == 1
    assert len(lines(node, "error: the webhook to " + receiver.origin + " misses transactions")) == 1


def test_a_merged_event_is_reported(box, receiver):
    node = sender(box, receiver.url)
    insert(node, 1)
    receiver.await_id(1)
    node.stop()
    flags, node.flags = node.flags, []
    node.start(has_feed=False)
    insert(node, 2, 3)
    node.compact()
    node.script("DROP TABLE filler")
    node.stop()
    node.flags = flags
    node.start()
    assert receiver.await_id(3) == [1, 2, 3] and len(receiver.messages) == 2
    assert "their sum" in receiver.messages[1]["events"][0]["error"]
    node.serve.says("misses transactions")


@pytest.mark.short
def test_secrets_in_the_url_are_sent_and_never_shown(box, receiver):
    receiver.answer = lambda request: 401 if len(receiver.requests) == 1 else 200
    url = receiver.origin.replace("//", "//hidden-user:hidden%40word@") + "/hidden-path?key=hidden-key"
    node = Node(box, "a", env={"DUST_WEBHOOK": url})
    node.script(TABLE + "; INSERT INTO t VALUES(1, 1)")
    node.serve.says("delivers again")
    assert receiver.requests[0].path == "/hidden-path?key=hidden-key"
    assert base64.b64decode(receiver.requests[0].headers["Authorization"].split()[1]) == b"hidden-user:hidden@word"
    assert lines(node, f"error: the webhook to {receiver.origin} cannot deliver")
    assert "hidden" not in "".join(node.serve.stderr) + tool.run("status", node.path)


def test_https_checks_the_certificate(box):
    key, certificate = box.path("key.pem"), box.path("certificate.pem")
    subprocess.run(["openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", "-subj", "/CN=receiver", "-addext",
                    "subjectAltName=IP:127.0.0.1", "-keyout", key, "-out", certificate],
                   check=True, capture_output=True)
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(certificate, key)
    with contextlib.closing(Receiver(tls=tls)) as receiver:
        node = sender(box, receiver.url)
        insert(node, 1)
        node.serve.says("SSL_CERT_FILE")
        node.stop()
        assert not receiver.requests
        node.env = {"SSL_CERT_FILE": certificate}
        node.start()
        receiver.await_id(1)


@pytest.mark.parametrize("url", ["", "hidden", "ftp://127.0.0.1/hidden", "http:///hidden",
                                 "http://a:hidden@127.0.0.1:x/"])
def test_a_bad_url_is_refused(box, url):
    said = tool.run("serve", box.path("app.db"), "--bind", address(), "--webhook", url, code=2)
    assert "--webhook: the URL must be" in said and "hidden" not in said
    assert not os.path.exists(box.path("app.db-dust"))


def test_no_program_may_have_the_lock(box):
    assert "belongs to --webhook" in tool.run("run", "--db", box.path("app.db"), "--lock", LOCK, "--", "true", code=2)


@pytest.mark.parametrize("flags", [[], ["--lock", "app"], ["--builtin-sqlite"]])
def test_dust_run(box, receiver, flags):
    program = f"""import sqlite3, sys
db = sqlite3.connect("app.db", isolation_level=None, timeout=30)
db.executescript("{TABLE}; INSERT INTO t VALUES(1, 1)")
sys.stdin.read()
db.execute("INSERT INTO t VALUES(2, 1)")"""
    run = Process(box, [tool.DUST, "run", "--db", "app.db", "--bind", address(), "--webhook", receiver.url, *flags,
                        "--", PYTHON, "-c", program])
    receiver.await_id(1)
    assert run.end() == 0
    # The member may have stopped before it sent the last row.
    Daemon(box, "serve", box.path("app.db"), "--webhook", receiver.url)
    assert receiver.await_id(2) == [1, 2]
