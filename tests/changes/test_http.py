"""GET /changes on one member: its events, its refusals, and how a stream ends."""
import json
import os
import signal
import socket
import ssl
from pathlib import Path

import pytest

from cluster import address, wait_until
from event_streams import ACCEPT, Broken, Server, Stream, await_feed, feeding_server, open_streams
from proxy import certificate

TABLES = ["CREATE TABLE t(a)", "CREATE TABLE u(a)", 'CREATE TABLE "v, w"(a)']
QUICK_HEARTBEAT = ["--http-idle-timeout", "1s"]


def with_tables(server, path="/changes", **how):
    """A stream that has had the events of TABLES."""
    stream = Stream(server, path, **how)
    server.execute(*TABLES, params="transaction")
    assert len(stream.event()["schema"]) == len(TABLES)
    return stream


def assert_is_retry(response, why):
    assert (response.status, response.headers["Content-Type"]) == (200, "text/event-stream")
    comment, retry = response.text.splitlines()
    assert comment.startswith(": ") and why in comment and retry == "retry: 1000"


def assert_is_temporary(server, why, path="/changes"):
    refused = server.get(path)
    assert refused.status == 503 and why in refused.text
    assert_is_retry(server.get(path, headers=ACCEPT), why)


@pytest.mark.short
def test_a_stream_gives_each_transaction_and_goes_on_from_any_id(box):
    server = feeding_server(box)
    stream = with_tables(server)
    assert stream.headers["Content-Type"] == "text/event-stream" and stream.headers["X-Accel-Buffering"] == "no"
    assert "no-transform" in stream.headers["Cache-Control"] and stream.headers["Connection"] == "close"
    texts = ["plain", "two\n\ndata: lines\r\nid: 1\n\n", "é\u2028😀"]
    ids = []
    for text in texts:
        server.execute(["INSERT INTO t VALUES(?)", text])
        assert stream.rows() == [("t", text)]
        ids.append(stream.last_id)

    assert Stream(server, "/changes?after=0").event()["schema"][0]["name"] == "t"
    assert Stream(server, "/changes?after=" + ids[0]).rows() == [("t", texts[1])]
    assert Stream(server, "/changes?after=" + ids[0], last_id=ids[1]).rows() == [("t", texts[2])]
    assert Stream(server, "/changes?after=" + ids[0], last_id="").rows() == [("t", texts[1])]

    fresh = Stream(server, headers={"Accept-Encoding": "gzip"})
    first = fresh.block()
    assert json.loads(first.pop("data"))["cursor"] == ids[2]
    assert first == {"retry": "1000", "event": "cursor", "id": ids[2]}
    server.execute("INSERT INTO t VALUES('later')")
    assert fresh.rows() == Stream(server, last_id=ids[2]).rows() == [("t", "later")]


def test_a_reader_that_ignores_names_finds_every_field_in_a_cursor_event(box):
    server = feeding_server(box)
    with_tables(server)
    event = Stream(server, "/changes?after=0").event()
    for path in "/changes", "/changes?all":
        heartbeat = Stream(server, path).cursor()
        assert heartbeat == {**event, "time": heartbeat["time"], "schema": []}
        assert len(heartbeat["time"]) == len(event["time"])


def test_a_filter_leaves_out_other_tables_and_heartbeats_move_the_cursor(box):
    server = feeding_server(box, *QUICK_HEARTBEAT)
    everything = with_tables(server)
    stream = Stream(server, "/changes?table=T&table=v%2C+w")
    server.execute("INSERT INTO u VALUES(1)")
    skipped = everything.event()["cursor"]
    wait_until("a heartbeat has the cursor", lambda: stream.cursor()["cursor"] == skipped)
    for _ in range(5):  # longer than the idle timeout
        assert stream.cursor()["cursor"] == skipped
    server.execute("INSERT INTO t VALUES(2)", "INSERT INTO u VALUES(3)", 'INSERT INTO "v, w" VALUES(4)',
                   params="transaction")
    assert sorted(stream.rows()) == [("t", 2), ("v, w", 4)]


def test_a_stream_follows_one_database_or_all(box):
    os.mkdir(box.path("data"))
    server = feeding_server(box, path=box.path("data") + "/")
    for name in ["ann.db", "shop/changes"]:
        assert server.request("PUT", "/%s/db" % name).status == 201
    one, every = Stream(server, "/shop/changes/changes?table=t"), Stream(server, "/changes?all&table=t")
    for name in ["ann.db", "shop/changes"]:
        assert server.post("/%s/db/execute" % name, ["CREATE TABLE t(a)"]).results == [{}]
    assert one.cursor()["database"] == one.event()["database"] == "shop/changes"
    assert [every.event()["database"] for _ in range(2)] == ["ann.db", "shop/changes"]

    assert server.request("DELETE", "/shop/changes/db").status == 200
    assert [(change["op"], change["type"]) for change in one.event()["schema"]] == [("drop", "database")]
    for path, status, text in [("/changes", 404, "/changes?all"), ("/shop/changes/changes", 404, "no database"),
                               ("/ann.db/changes?all", 400, "Leave one of them out")]:
        refused = server.get(path, headers=ACCEPT)
        assert refused.status == status and text in refused.text, path


def test_the_first_database_can_be_named(box):
    with_tables(feeding_server(box), "/a.db/changes")


def test_bad_requests_are_refused_with_the_cause(box):
    server = feeding_server(box)
    index, check = with_tables(server).last_id.split("-")
    for path, last_id, status, text in [
            ("/changes?after=soon", "", 400, 'after: "soon" is not a cursor'),
            ("/changes?after=", "", 400, "is not a cursor"),
            ("/changes?after=0", "7-x", 400, 'Last-Event-ID: "7-x" is not a cursor'),
            ("/changes?table=t&table=", "", 400, "table is empty"),
            ("/changes", "%s-%08x%s" % (index, int(check[:8], 16) ^ 1, check[8:]), 410, "another cluster"),
            ("/changes", "%s-%s%08x" % (index, check[:8], int(check[8:], 16) ^ 1), 410, "Read the tables again"),
            ("/other.db/changes", "", 404, "no database")]:
        refused = server.get(path, headers={"Last-Event-ID": last_id, **ACCEPT})
        assert refused.status == status and text in refused.text, (path, last_id)
    assert server.post("/changes").status == 405
    wait_until("no refusal has kept a place", lambda: open_streams(server) == 0)


def test_a_member_without_a_feed_says_how_to_get_one(box):
    server = feeding_server(box)
    assert server.stop() == 0
    server.argv.remove("--changes")
    for member in [server.restart().up(), Server(box, "b").up()]:
        refused = member.get("/changes", headers=ACCEPT)
        assert refused.status == 404 and "--changes" in refused.text


def test_the_guards_against_web_pages_apply(box):
    server = feeding_server(box, "--http-allow-origin", "https://app.example")
    assert server.get("/changes", headers={"Origin": "https://other.example", **ACCEPT}).status == 403
    assert server.get("/changes", headers={"Host": "other.example", **ACCEPT}).status == 403
    allowed = {"Origin": "https://app.example"}
    assert with_tables(server, headers=allowed).headers["Access-Control-Allow-Origin"] == "https://app.example"
    preflight = server.request("OPTIONS", "/changes", headers=allowed)
    assert "Last-Event-ID" in ", ".join(preflight.headers.get_all("Access-Control-Allow-Headers"))


@pytest.mark.short
def test_a_stream_needs_the_permission_for_as_long_as_it_lasts(box):
    def grant(**permissions):
        Path(box.path("users.json")).write_text(json.dumps(
            [{"username": name, "password": "secret", "perms": perms} for name, perms in permissions.items()]))
    grant(root=["all"], ann=["query"], bob=["execute", "status"])
    server = feeding_server(box, "--auth", box.path("users.json"), login="root:secret")
    for login in ["", "ann:wrong", "bob:secret"]:
        for path in ["/changes", "/changes?all", "/a.db/changes"]:
            assert server.get(path, login=login, headers=ACCEPT).status == 401
    kept, lost = Stream(server), with_tables(server, login="ann:secret")

    grant(root=["all"], ann=["status"])
    server.p.send_signal(signal.SIGHUP)
    wait_until("the users are reloaded", lambda: "reloaded the users" in server.log())
    server.execute("INSERT INTO t VALUES('secret')")
    last = lost.message()
    assert last["event"] == "error" and '"query"' in json.loads(last["data"])["error"]
    assert lost.block() is None and lost.rest == b""
    assert server.get("/changes", login="ann:secret", headers=ACCEPT).status == 401
    assert kept.event()["schema"] and kept.rows() == [("t", "secret")]


def test_a_stream_works_over_tls(box):
    cert, key = certificate(box, "server")
    server = feeding_server(box, "--http-cert", cert, "--http-key", key, tls=ssl.create_default_context(cafile=cert))
    with_tables(server).close()
    wait_until("the server notices", lambda: open_streams(server) == 0)


def test_a_member_that_is_starting_asks_for_another_try(box):
    server = Server(box, flags=["--changes", "--join", address()])

    def listens():
        with socket.socket() as probe:
            return probe.connect_ex(("127.0.0.1", server.port)) == 0
    wait_until("it listens", listens)
    assert_is_temporary(server, "store not ready")
    assert server.get("/readyz", headers=ACCEPT).status == 503


@pytest.mark.parametrize("connections, most", [(2048, 128), (8, 4)])
def test_streams_are_limited_and_a_client_that_has_gone_frees_its_place(box, connections, most):
    server = feeding_server(box, "--http-max-connections", connections)
    wait_until("no stream is open", lambda: open_streams(server) == 0)
    streams = [Stream(server) for _ in range(most)]
    assert_is_temporary(server, "the limit is %d" % most)
    server.execute("CREATE TABLE t(a)")
    assert len({stream.event()["cursor"] for stream in streams}) == 1
    streams.pop().close()
    wait_until("the server notices", lambda: open_streams(server) == most - 1)
    assert Stream(server).status == 200


def test_a_connection_over_the_limit_asks_for_another_try(box):
    server = Server(box, flags=["--changes", "--http-max-connections", 1]).up()
    with server.socket():
        assert_is_temporary(server, "too many connections")


def test_a_client_may_close_its_sending_side(box):
    server = feeding_server(box, *QUICK_HEARTBEAT)
    with server.socket() as client, client.makefile("rb") as lines:
        client.sendall(b"GET /changes HTTP/1.0\r\n\r\n")
        next(line for line in lines if line.startswith(b"id: "))
        client.shutdown(socket.SHUT_WR)
        for _ in range(3):
            next(line for line in lines if line.startswith(b"id: "))
        server.execute("CREATE TABLE t(a)")
        assert b"CREATE TABLE t(a)" in next(line for line in lines if line.startswith(b"data: "))


def test_a_stop_ends_streams_with_a_retry_and_does_not_wait_for_a_stalled_one(box):
    server = feeding_server(box)
    stalled = with_tables(server)
    reading = Stream(server)
    server.execute("INSERT INTO t VALUES(hex(zeroblob(16000000)))")
    assert reading.rows() == [("t", "0" * 32000000)]
    before = stalled.last_id
    assert server.stop() == 0
    assert reading.message() is None and reading.rest.endswith(b"stopping\nretry: 1000\n")

    with pytest.raises(Broken):
        stalled.message()
    assert stalled.last_id == before and stalled.rest.startswith(b"data: ") and b"\n" not in stalled.rest
    assert Stream(await_feed(server.restart().up()), last_id=before).rows() == [("t", "0" * 32000000)]


def test_a_stalled_client_delays_nobody_and_is_told_when_its_cursor_is_too_old(box):
    server = feeding_server(box, "--changes-keep", "4M")
    stalled = with_tables(server)
    reading = Stream(server)
    for _ in range(300):
        server.execute("INSERT INTO t VALUES(hex(zeroblob(50000)))")
        assert reading.rows() == [("t", "0" * 100000)]
    indexes = []
    while "event" not in (last := stalled.message()):
        indexes.append(json.loads(last["data"])["changes"][0]["key"]["rowid"])
    assert indexes == list(range(1, len(indexes) + 1))
    assert last["event"] == "error" and "too old" in json.loads(last["data"])["error"]
    assert stalled.block() is None and stalled.rest == b""
    refused = server.get("/changes", headers={"Last-Event-ID": stalled.last_id, **ACCEPT})
    assert refused.status == 410 and "too old" in refused.text and "read the tables again" in refused.text


def test_stalled_clients_hold_little_memory(box):
    server = feeding_server(box)
    reading = with_tables(server)
    start = reading.last_id
    server.execute("INSERT INTO t VALUES(hex(zeroblob(30000000)))")
    assert len(reading.rows()[0][1]) == 60000000
    before = server.rss_kb()
    stalled = [Stream(server, last_id=start) for _ in range(8)]
    assert len(Stream(server, last_id=start).rows()[0][1]) == 60000000
    assert os.environ.get("DUST_PRELOAD") or server.rss_kb() - before < len(stalled) * 12000  # a sanitizer needs more


def test_a_client_that_reads_nothing_is_dropped_after_the_idle_timeout(box):
    server = feeding_server(box, *QUICK_HEARTBEAT)
    stalled = with_tables(server)
    server.execute("INSERT INTO t VALUES(hex(zeroblob(16000000)))")
    wait_until("the server drops it", lambda: open_streams(server) == 0)
    with pytest.raises(Broken):
        stalled.message()
