"""Starting and stopping the HTTP server, and the rules that hold on every route."""
import pytest

from api import Server, refusal
from cluster import address, wait_until


@pytest.mark.short
def test_rules_for_all_routes(server):
    c = server.connect()
    pong = server.get("/ping", connection=c)
    assert (pong.status, pong.text) == (200, "pong")
    assert pong.headers.get_all("X-Rqlite-Version") == ["v10.2.7"]
    assert pong.headers["X-Rqlite-Served-By"] == server.url
    assert pong.headers["Access-Control-Allow-Methods"] == "OPTIONS, GET, POST"
    assert "Access-Control-Allow-Origin" not in pong.headers
    first_socket = c.sock
    for method, path, status, body in [
        ("GET", server.url + "/ping?unknown&timeout=1m30.5s&timeout=bad&Timeout=bad", 200, "pong"),
        ("OPTIONS", "/nowhere?timeout=bad", 200, ""),
        ("GET", "/nowhere?timeout=5", 400, "timeout is not a valid duration\n"),
        ("GET", "/ping?retries=1.5", 400, "retries is not a valid integer\n"),
        ("GET", "/ping?q=", 400, "query parameter not set\n"),
        ("GET", "/ping?freshness_strict", 400, "freshness_strict requires freshness\n"),
        ("GET", "/nowhere", 404, ""),
        ("PUT", "/ping", 405, ""),
        ("GET", "/", 302, ""),
        ("GET", "/console", 301, ""),
    ]:
        r = server.request(method, path, connection=c)
        assert (r.status, r.text) == (status, body), path
    assert c.sock is first_socket
    assert server.stop() == 0


@pytest.mark.parametrize("flags, words", [
    (["--http", "4001"], "is not HOST:PORT"),
    (["--auth", "users.json"], "no effect without --http"),
    (["--http", "127.0.0.1:0", "--http-max-body", "lots"], "is not a number"),
    (["--http", "127.0.0.1:0", "--http-advertise", "0.0.0.0:1"], "clients cannot connect"),
    (["--http", "127.0.0.1:0", "--http-key", "k.pem"], "both --http-cert and --http-key"),
    (["--http", "127.0.0.1:0", "--auth", "missing.json"], "cannot read missing.json"),
])
def test_bad_flags(box, flags, words):
    assert words in refusal(box, *flags)


def test_a_port_in_use(box, server):
    assert "Address already in use" in refusal(box, env={"DUST_HTTP": server.http})


def test_while_the_member_waits_to_join(box):
    s = Server(box, flags=["--join", address()])

    def answers():
        try:
            return s.get("/ping").status == 200
        except ConnectionError:
            return False
    wait_until("it listens", answers)
    r = s.get("/readyz")
    assert r.status == 503 and "waiting to join" in r.text
    assert s.stop() == 0
