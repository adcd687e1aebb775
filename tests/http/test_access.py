"""Who may use the server: addresses, users and permissions, web pages, and TLS."""
import json
import socket
import ssl
from urllib.parse import urljoin

import pytest

from api import Server, refusal
from proxy import certificate

ROUTES = [
    ("POST", "/db/execute", "execute"), ("GET", "/db/query", "query"), ("POST", "/db/request", "query execute"),
    ("GET", "/db/backup", "backup"), ("POST", "/db/load", "load"), ("POST", "/boot", "load"),
    ("GET", "/status", "status"), ("GET", "/nodes", "status"), ("GET", "/metrics", "status"),
    ("GET", "/readyz", "ready"), ("GET", "/leader", "leader-ops"), ("DELETE", "/remove", "remove"),
    ("POST", "/snapshot", "snapshot"), ("GET", "/console/", "ui"),
]
PERMISSIONS = sorted({permission for *_, needed in ROUTES for permission in needed.split()})


def users_file(box, users):
    """As a Windows editor saves it."""
    with open(box.path("users.json"), "w", encoding="utf-8-sig", newline="\r\n") as f:
        f.write(users if isinstance(users, str) else json.dumps(users, indent=2, ensure_ascii=False))
    return ["--auth", box.path("users.json")]


@pytest.mark.parametrize("listen", ["0.0.0.0:0", ":0", "[::]:0"])
def test_only_loopback_without_users(box, listen):
    assert "Add --auth FILE" in refusal(box, "--http", listen)


@pytest.mark.parametrize("text, words", [
    ("", "not a JSON array"), ('{"username": "ann"}', "not a JSON array"), ('[{"password": "x"}]', '"username"'),
    ('[{"username": "ann", "perms": ["all"]}]', '"password"'), ("[7]", '"username"'),
    ('[{"username": "ann", "password": "x", "perms": ["qeury"]}]', '"qeury" is not one of'),
])
def test_bad_users_file(box, text, words):
    assert words in refusal(box, "--http", "127.0.0.1:0", *users_file(box, text))


@pytest.mark.short
def test_each_route_needs_its_permission(box):
    users = [{"username": "only-" + p, "password": "x", "perms": [p]} for p in PERMISSIONS]
    users += [{"username": "but-" + p, "password": "x", "perms": [q for q in PERMISSIONS if q != p]}
              for p in PERMISSIONS]
    server = Server(box, flags=users_file(box, users)).up()
    for method, path, needed in ROUTES:
        assert server.request(method, path).status == 401, path
        for permission in needed.split():
            assert server.request(method, path, login="but-%s:x" % permission).status == 401, path
        login = "but-ui:x" if " " in needed else "only-%s:x" % needed
        assert server.request(method, path, login=login).status not in (401, 403, 404, 405), path


def test_logins(box):
    users = [{"username": "ann", "password": "pä:ss", "perms": ["all", "join"]},
             {"username": "bob", "password": "x", "perms": ["ui"]}, {"username": "*", "perms": ["ready"]}]
    server = Server(box, flags=users_file(box, users)).up()
    assert server.get("/status", login="ann:pä:ss").status == 200
    for login in ("", "ann:", "ann:pä:s", "ann:pä:sss", "Ann:pä:ss", "*:", "bob:pä:ss"):
        refused = server.get("/status", login=login)
        assert (refused.status, refused.body) == (401, b"")
        assert refused.headers["WWW-Authenticate"] == 'Basic realm="rqlite"'
        assert server.get("/readyz", login=login).status == 200
    for header in ("Basic", "Basic !!!", "Bearer x"):
        assert server.get("/status", headers={"Authorization": header}).status == 401
    console = {"X-Requested-With": "dust-console"}
    assert server.get("/status", login="bob:x", headers=console).status == 403
    assert server.get("/status", login="bob:y", headers=console).status == 401
    assert server.request("OPTIONS", "/status").status == 200
    assert server.get("/status", login="ann:pä:ss", headers={"Host": "db.example"}).status == 200
    assert server.get("/status", login="ann:pä:ss", headers={"Origin": "http://page.example"}).status == 403


@pytest.mark.short
def test_a_web_page_cannot_post_sql(box):
    allowed = "https://one.example, https://two.example/"
    server = Server(box, flags=["--http-allow-origin", allowed, "--http-advertise", "db.example:80"]).up()
    server.execute("CREATE TABLE t(x)")

    def insert(**headers):
        return server.post("/db/execute", "INSERT INTO t VALUES(1)", headers={"Content-Type": "text/plain", **headers})

    for origin in ("http://page.example", "null", "http://127.0.0.1:1", "https://" + server.http, "",
                   "https://one.example.page.example", "http://one.example"):
        refused = insert(Origin=origin)
        assert refused.status == 403 and "--http-allow-origin" in refused.text, origin
        assert "Access-Control-Allow-Origin" not in refused.headers
    for host in ("page.example", "localhost.page.example", "127.0.0.1.page.example:80", "192.0.2.1", ""):
        refused = insert(Host=host, Origin="http://" + host)
        assert refused.status == 403 and "Host" in refused.text, host
    assert server.request("OPTIONS", "/db/execute", headers={"Origin": "http://page.example"}).status == 403
    assert server.rows("SELECT count(*) FROM t") == [[0]]

    for host in (server.http, "localhost:9", "[::1]:9", "DB.example"):
        assert insert(Host=host, Origin="http://" + host).status == 200, host
    assert insert(Origin="https://two.example").headers["Access-Control-Allow-Origin"] == "https://two.example"
    assert server.rows("SELECT count(*) FROM t") == [[5]]


def test_host_is_checked_without_a_login(box):
    users = [{"username": "*", "perms": ["execute", "ready"]}, {"username": "ann", "password": "x", "perms": ["all"]}]
    server = Server(box, flags=users_file(box, users)).up()
    page = {"Host": "page.example", "Origin": "http://page.example"}
    for login in "", "ann:wrong":
        for refused in (server.post("/db/execute", ["CREATE TABLE t(x)"], headers=page, login=login),
                        server.get("/readyz", headers=page, login=login)):
            assert refused.status == 403 and "--http-advertise" in refused.text

    # A browser can still get as far as its login.
    assert server.request("OPTIONS", "/db/execute", headers=page).status == 200
    assert server.get("/", headers=page).status == 302
    assert server.get("/console/", headers=page).status == 401
    server.execute("CREATE TABLE t(x)", headers=page, login="ann:x")
    server.execute("INSERT INTO t VALUES(1)")


def test_recorded_sql_needs_more_than_query(box):
    users = [{"username": "app", "password": "x", "perms": ["query", "execute"]},
             {"username": "ann", "password": "x", "perms": ["query", "backup"]}]
    server = Server(box, flags=users_file(box, users), login="app:x").up()
    server.execute("CREATE TABLE t(x)", "INSERT INTO t VALUES('secret')", "DELETE FROM t",
                   "CREATE VIEW v AS SELECT statements FROM dust_log")
    for sql in ("SELECT * FROM dust_log", "SELECT * FROM v", "SELECT 1 FROM dust_log WHERE statements LIKE '%secret%'",
                "SELECT statements FROM (SELECT '' AS statements) RIGHT JOIN dust_log USING (statements)"):
        assert server.rows(sql, login="ann:x")
        for route, text in ("query", sql), ("request", sql), ("execute", f"CREATE TABLE copy AS {sql}"):
            refused = server.post("/db/" + route, [text])
            assert 'permission "backup"' in refused.results[0]["error"] and "secret" not in refused.text, text
    assert server.rows("SELECT count(*) > 0 FROM dust_log WHERE kind = 'transaction'") == [[1]]
    for sql in ("PRAGMA dust_admin = 1",
                "SELECT program FROM (SELECT 1 AS program) RIGHT JOIN dust_starts USING (program)"):
        assert "over HTTP" in server.post("/db/query", [sql], login="ann:x").results[0]["error"]


def test_pages_behind_a_proxy_that_ends_tls(box):
    server = Server(box, flags=users_file(box, [{"username": "ann", "password": "x", "perms": ["all"]}]),
                    login="ann:x").up()

    def status(origin, headers, path="/db/query?q=SELECT+1"):
        return server.get(path, headers={"Host": "db.example", "Origin": origin, **headers}).status

    tls, own = {"X-Forwarded-Proto": "https"}, {"Sec-Fetch-Site": "same-origin"}
    rewritten = {"Host": server.http, "X-Forwarded-Host": "db.example"}
    for headers in (tls, own, {**tls, "Host": "db.example:443"}, {**tls, **rewritten}):
        assert status("https://db.example", headers) == 200, headers
        for origin in ("https://page.example", "https://db.example.page.example", "null"):
            assert status(origin, headers) == 403, (origin, headers)
    assert status("https://db.example:8443", own) == 200
    assert status("https://db.example:8443", {**tls, "Sec-Fetch-Site": "same-site"}) == 403
    assert status("https://db.example", {}) == status("http://db.example", {**own, **rewritten}) == 403
    assert status("https://db.example", {}, "/console/main.js") == 200
    for path in ("/", "/console"):
        location = server.get(path).headers["Location"]
        assert urljoin("https://db.example/dust" + path, location) == "https://db.example/dust/console/"


def test_the_advertised_url_may_have_a_path(box):
    server = Server(box, flags=["--http-advertise", "https://db.example/tools/dust/"]).up()
    assert server.get("/leader").json["api_addr"] == "https://db.example/tools/dust"
    assert server.rows("SELECT 1", headers={"Host": "db.example", "Origin": "https://db.example"}) == [[1]]
    for url in ("db.example:80/dust", "https://db.example/dust?x", "https://db.example/" + "x" * 200):
        assert "clients cannot connect" in refusal(box, "--http", "127.0.0.1:0", "--http-advertise", url)


def test_tls(box):
    cert, key = certificate(box, "server")
    flags = ["--http-cert", cert, "--http-key", key, "--http-max-body", "1K"]
    server = Server(box, flags=flags, tls=ssl.create_default_context(cafile=cert)).up()
    assert server.rows("SELECT 1", headers={"Origin": server.url}) == [[1]]
    assert server.get("/ping").headers["X-Rqlite-Served-By"] == "https://" + server.http
    assert server.post("/db/execute", iter([b" " * 2000])).status == 413
    with server.socket() as plain:
        plain.sendall(b"GET /ping HTTP/1.0\r\n\r\n")
        try:
            assert b"pong" not in plain.recv(1000, socket.MSG_WAITALL)
        except ConnectionResetError:
            pass
    other_key = certificate(box, "other")[1]
    assert "do not match" in refusal(box, "--http", "127.0.0.1:0", "--http-cert", cert, "--http-key", other_key)


def test_an_accent_may_be_stored_apart_from_its_letter(box):
    users = users_file(box, [{"username": "zoe\u0308", "password": "gru\u0308n", "perms": ["all"]}])
    server = Server(box, flags=users, login="zoe\u0308:gru\u0308n").up()
    for login, status in [("zo\u00eb:gr\u00fcn", 200), ("zoe\u0308:gru\u0308n", 200), ("zoe:grun", 401),
                          ("zo\u00eb:gr\u00fcn\0more", 401)]:
        assert server.get("/status", login=login).status == status
