"""The limits on bodies, headers and connections, and clients that stall."""
import http.client
import resource

import pytest

from api import Server
from cluster import wait_until

ENDLESS = "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n) SELECT count(*) FROM n"


def response_to(connection):
    response = http.client.HTTPResponse(connection)
    response.begin()
    return response.status, response.read().decode()


def head(path, framing):
    return ("POST %s HTTP/1.1\r\nHost: localhost\r\n%s\r\n\r\n" % (path, framing)).encode()


@pytest.mark.short
def test_body_size(box):
    server = Server(box, flags=["--http-max-body", "200K", "--http-max-load", "1M"]).up()
    assert server.post("/db/execute", b'["CREATE TABLE t(x)"]'.ljust(200 << 10)).results == [{}]
    for path, limit, flag in [("/db/execute", 200 << 10, "--http-max-body"), ("/db/load", 1 << 20, "--http-max-load")]:
        with server.socket() as s:  # the answer comes before any of the body is sent
            s.sendall(head(path, "Content-Length: %d" % (limit + 1)))
            status, text = response_to(s)
            assert status == 413 and flag in text and str(limit) in text
        with server.socket() as s:  # and before the end of a chunked one
            s.sendall(head(path, "Transfer-Encoding: chunked") + b"%x\r\n%s\r\n" % (limit + 1, b" " * (limit + 1)))
            status, text = response_to(s)
            assert status == 413 and flag in text
        assert server.post(path, b" " * (30 << 20)).status == 413  # a client that reads only after it has sent all


def test_header_size(server):
    assert server.rows("SELECT length('%s')" % ("x" * 100000)) == [[100000]]
    assert server.get("/ping?" + "x" * (130 << 10)).status == 414


def test_connections(box):
    server = Server(box, flags=["--http-max-connections", "2"]).up()
    held = [server.connect(), server.connect()]
    for connection in held:
        assert server.get("/ping", connection=connection).status == 200
    refused = server.get("/ping")
    assert refused.status == 503 and "--http-max-connections" in refused.text
    assert server.get("/ping", connection=held[0]).status == 200
    held[1].close()
    wait_until("there is room again", lambda: server.get("/ping").status == 200)


def test_a_thousand_idle_connections(server):
    resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)
    idle = [server.socket() for _ in range(1000)]
    try:
        server.execute("CREATE TABLE t(x)")
        idle[-1].sendall(b"GET /ping HTTP/1.0\r\n\r\n")
        assert response_to(idle[-1]) == (200, "pong")
        assert server.stop() == 0
    finally:
        for s in idle:
            s.close()


def test_a_client_that_stalls_in_its_body(box):
    server = Server(box, flags=["--http-idle-timeout", "1000"]).up()
    server.execute("CREATE TABLE t(x)")
    with server.socket() as s:
        s.sendall(head("/db/load", "Content-Length: 1000") + b"BEGIN; INSERT INTO t VALUES(1); COMMIT; BEGIN;")
        server.execute("INSERT INTO t VALUES(2)")
        assert s.recv(1) == b""
    assert server.rows("SELECT x FROM t") == [[2]]


def test_a_body_that_does_not_fit_on_the_disk(box, small_disk):
    small_disk("small", 64, 1)
    server = Server(box, "small/a").up()
    refused = server.post("/db/load", b" " * (80 << 20))
    assert refused.status == 507 and "Free some space" in refused.text
    wait_until("writes work", lambda: "error" not in server.post("/db/execute", ["PRAGMA user_version = 1"]).text)


def test_a_stop_ends_a_running_statement(server):
    server.execute("CREATE TABLE t(x)")
    c = server.connect()
    c.request("POST", "/db/execute", "INSERT INTO t " + ENDLESS, {"Content-Type": "text/plain"})
    wait_until("it runs", lambda: server.rows("SELECT dust_status('turn_held')", "level=none") == [[1]])
    assert server.stop() == 0
    assert server.restart().up().rows("SELECT count(*) FROM t") == [[0]]
