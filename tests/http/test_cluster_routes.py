"""/status, /nodes, /readyz, /leader, /remove, /snapshot and /reap."""
import datetime
import os
import re

import pytest

from api import DUST, Server
from cluster import Process, address, plain, wait_until

READY = "[+]node ok\n[+]leader ok\n[+]store ok\n[+]db ok"


def id_of(server):
    return server.get("/status?key=store.node_id").json


def urls(server, params=""):
    return {node["addr"]: node.get("api_addr") for node in server.get("/nodes?" + params).json.values()}


def wait_for_urls(viewers, up, without=()):
    expected = {s.address: s.url for s in up} | {s.address: None for s in without}
    wait_until("the nodes are %s" % expected, lambda: all(urls(s) == expected for s in viewers))


def leader_of(servers):
    """The leader, once all of them name the same one of them."""
    def agreed():
        replies = [s.get("/leader") for s in servers]
        named = {r.json.get("api_addr") if r.status == 200 else None for r in replies}
        return [s for s in servers if named == {s.url}]
    return wait_until("they agree on the leader", agreed)[0]


@pytest.mark.short
def test_status(server):
    server.execute("CREATE TABLE t(x)")
    reply = server.get("/status")
    assert reply.headers["Content-Type"] == "application/json; charset=utf-8"
    status = reply.json
    store, raft, dust = status["store"], status["store"]["raft"], status["dust"]
    own = store["node_id"]
    assert {"build", "http", "node", "runtime", "store"} <= set(status) and "metadata" not in store
    assert store["leader"] == {"node_id": own, "addr": server.address} and store["addr"] == server.address
    assert store["nodes"] == [{"id": own, "addr": server.address, "suffrage": "voter"}]
    assert store["ready"] is True and raft["voter"] is True
    assert (raft["state"], raft["num_peers"], raft["fsm_pending"]) == ("Leader", 0, 0)
    assert raft["commit_index"] == raft["applied_index"] == raft["last_log_index"] > raft["last_snapshot_index"]
    assert store["fsm_index"] == store["db_applied_index"] == raft["applied_index"]
    assert os.path.samefile(store["sqlite3"]["path"], server.path) and os.path.isdir(store["dir"])
    assert store["dir_size"] > 0 and re.fullmatch(r"[\d.]+ [kM]B", store["dir_size_friendly"])
    assert status["extensions"]["names"] == []
    assert status["build"]["version"] == reply.headers["X-Rqlite-Version"]
    assert (status["http"]["bind_addr"], status["http"]["auth"]) == (server.http, "disabled")
    assert (status["os"]["pid"], status["os"]["hostname"]) == (server.pid, os.uname().nodename)
    started, now = (datetime.datetime.fromisoformat(status["node"][key]) for key in ("start_time", "current_time"))
    assert started < now <= datetime.datetime.now(datetime.timezone.utc)
    assert re.fullmatch(r"\d+ms|(\d+m)?[\d.]+s", status["node"]["uptime"])

    assert dust["version"] == dust["status"]["version"] == dust["members"][0]["version"]
    assert (dust["status"]["id"], dust["status"]["role"], dust["metrics"]["commits"]) == (int(own), "leader", 1)
    assert [(m["id"], m["is_self"], m["http"]) for m in dust["members"]] == [(int(own), 1, server.url)]


def test_parts_of_status(server):
    assert server.get("/status?key=store.raft.state").text == '"Leader"'
    assert list(server.get("/status?key=dust").json) == ["version", "status", "metrics", "members", "archives", "locks",
                                                         "programs", "findings"]
    for key in ("nothing", "store.nothing", "store.raft.state.more", "store.", "store.nodes.0", "dusty", "x" * 5000):
        assert server.get("/status?key=" + key).text == "{}"
    assert "store" in server.get("/status/?key=").json
    assert server.get("/status?pretty&key=store.leader").text.startswith('{\n    "addr": "')


def test_status_has_the_last_queued_write(server):
    key = "/status?key=http.queue._default.sequence_number"
    assert server.get(key).json == 0
    reply = server.post("/db/execute?queue&wait", ["CREATE TABLE t(x)"]).json
    assert server.get(key).json == reply["sequence_number"] > 0


def test_nodes(box, servers):
    a, b, c = servers
    standby = Server(box, "d", ["--role", "standby", "--http-advertise", "https://d.example"], join=a).up()
    wait_for_urls([*servers, standby], servers)
    wait_until("the standby is listed", lambda: urls(b, "nonvoters").get(standby.address) == "https://d.example")
    nodes = b.get("/nodes").json
    for s in servers:
        node = nodes[id_of(s)]
        assert 0 <= node.pop("time") < 10 and re.fullmatch(r"\d+ms|[\d.]+s", node.pop("time_s"))
        assert node == {"id": id_of(s), "api_addr": s.url, "addr": s.address, "version": "v10.2.7", "voter": True,
                        "reachable": True, "leader": s is leader_of(servers)}
    listed = c.get("/nodes?ver=2&nonvoters").json["nodes"]
    assert [n["id"] for n in listed] == sorted(id_of(s) for s in [*servers, standby])
    assert [n["id"] for n in listed if not n["voter"]] == [id_of(standby)]
    raft = standby.get("/status?key=store.raft").json
    assert (raft["state"], raft["voter"], raft["num_peers"]) == ("Follower", False, 3)
    refused = a.post("/leader", {"id": id_of(standby)})
    assert refused.status == 500 and "only a voter" in refused.text


@pytest.mark.short
def test_a_new_server_lists_the_leader_at_once(box, server):
    """gorqlite keeps what it gets when it connects."""
    b = Server(box, "b", join=server).up()
    assert urls(b, "nonvoters") == {server.address: server.url, b.address: b.url}


def test_a_member_that_cannot_list_the_members_gives_no_empty_list(server):
    os.rename(server.path, server.path + ".moved")
    wait_until("it is offline", lambda: server.get("/status?key=dust.status.role").json == "recovering")
    wait_until("it lists nobody", lambda: server.get("/status?key=store.nodes").json == [])
    reply = server.get("/nodes")
    assert reply.status == 503 and "is no longer the file" in reply.text


def test_a_member_without_http_is_not_reachable(servers):
    a, b, c = servers
    wait_for_urls([a], servers)
    own = id_of(c)
    c.kill9()
    at = c.argv.index("--http")
    del c.argv[at:at + 2]
    c.restart().up()
    wait_until("it is up", lambda: "--http" in a.get("/nodes").json[own].get("error", ""))
    node = a.get("/nodes").json[own]
    assert node["reachable"] is False and "api_addr" not in node


def test_a_server_in_a_client_process(box, server):
    host = box.member("b").join(server)
    http = address()
    serve = Process(box, [DUST, "serve", host.path, "--http", http], name="serve")
    wait_until("its URL is known", lambda: urls(server).get(host.address) == "http://" + http)
    serve.kill9()
    wait_until("its URL is gone", lambda: urls(server)[host.address] is None)


def test_the_death_of_the_leader(servers):
    wait_for_urls(servers, servers)
    old = leader_of(servers)
    rest, old_id = [s for s in servers if s is not old], id_of(old)
    old.kill9()
    new = leader_of(rest)
    follower, = (s for s in rest if s is not new)
    wait_for_urls(rest, rest, without=[old])
    node = follower.get("/nodes").json[old_id]
    assert (node["reachable"], node["leader"], "error" in node) == (False, False, True)
    assert follower.get("/status?key=store.leader").json == {"node_id": id_of(new), "addr": new.address}
    assert follower.get("/readyz").text == READY
    refused = follower.post("/leader", {"id": old_id})
    assert refused.status == 503 and "is down" in refused.text

    moved = follower.request("DELETE", "/remove?redirect", {"id": old_id})
    assert (moved.status, moved.headers["Location"]) == (301, new.url + "/remove?redirect")
    old.restart().up()
    wait_for_urls(servers, servers)


def test_without_a_leader(servers):
    a, b, c = servers
    wait_for_urls([c], servers)
    a.kill9()
    b.kill9()
    assert c.get("/readyz?timeout=300ms").status == 503
    wait_until("it knows no leader", lambda: c.get("/leader").status == 503)
    for again in (False, True):
        if again:
            c.kill9()
            c.restart()
            wait_until("it serves", lambda: "HTTP API at" in c.log() and c.get("/readyz?noleader").status == 200)
        store = c.get("/status").json["store"]
        assert store["leader"] == {"node_id": "", "addr": ""} and store["ready"] is False
        nodes = c.get("/nodes?nonvoters").json  # after the restart, it may not know that its promotion is committed
        assert [n["leader"] for n in nodes.values()] == [False] * 3
        for path in ("/readyz", "/readyz?sync"):
            reply = c.get(path)
            assert (reply.status, reply.text) == (503, "[+]node ok\n[+]leader does not exist")
        assert c.get("/readyz?noleader").text == "[+]node ok"
        for reply in (c.post("/leader"), c.request("DELETE", "/remove?redirect", {"id": "1"})):
            assert reply.status == 503 and reply.text.startswith("leader not found")
        assert c.get("/metrics").status == 200
        assert c.post("/snapshot").status in (200, 204)


def test_readyz(servers):
    a, b, _ = servers
    for s in servers:
        reply = s.get("/readyz")
        assert (reply.status, reply.text) == (200, READY) and reply.headers["Content-Type"].startswith("text/plain")
    a.execute("CREATE TABLE t(x)")
    committed = a.get("/status?key=store.raft.commit_index").json
    assert b.get("/readyz?sync&timeout=20s").text == READY.replace("[+]db", "[+]sync ok\n[+]db")
    assert b.get("/status?key=store.raft.applied_index").json >= committed
    assert b.get("/readyz?timeout=soon").status == 400


def test_the_leader_is_moved(servers):
    a, b, c = servers
    wait_for_urls(servers, servers)
    reply = b.post("/leader?wait", {"id": id_of(c)})
    assert (reply.status, reply.body) == (200, b"")
    assert b.get("/leader").json["id"] == id_of(c)
    assert leader_of(servers) is c
    assert c.post("/leader?wait").status == 200
    assert c.get("/leader").json["id"] in (id_of(a), id_of(b))
    assert a.post("/leader", {"id": "999"}).status == 404
    for body in ("{", "[]", '{"id":2}'):
        assert a.post("/leader", body, headers={"Content-Type": "application/json"}).status == 400


def test_a_member_is_removed(servers):
    a, b, c = servers
    wait_for_urls(servers, servers)
    own = id_of(c)
    for body in (None, "{", {}, {"id": int(own)}, {"id": own, "more": 1}, [own], '{"id":"%s"}x' % own, " " * 5000):
        assert b.request("DELETE", "/remove", body).status == 400, body
    for other in ("999", "", "node3", "127.0.0.1", own + "\0", "0" + own):
        assert b.request("DELETE", "/remove", {"id": other}).status == 404, other
    assert len(urls(a)) == 3
    reply = b.request("DELETE", "/remove", {"id": own})
    assert (reply.status, reply.body) == (200, b"")
    wait_for_urls([a, b], [a, b])
    assert a.request("DELETE", "/remove", {"id": a.address}).status == 200
    wait_for_urls([b], [b])
    last = b.request("DELETE", "/remove", {"id": id_of(b)})
    assert last.status == 500 and "only voter" in last.text
    assert "no other voter" in b.post("/leader").text


def test_snapshot_and_reap(server):
    server.execute("CREATE TABLE t AS SELECT 7 AS x")
    assert server.post("/snapshot?trailing_logs=1").status == 200
    assert plain(server.path, "SELECT x FROM t") == [(7,)]
    assert server.post("/snapshot").status == 204
    server.execute("INSERT INTO t VALUES(8)")
    assert server.post("/snapshot").status == 200
    assert server.post("/reap").json == {"snapshots_reaped": 0, "wals_checkpointed": 0}
