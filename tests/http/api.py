"""`dust serve --http` as a child process, and requests to it."""
import base64
import http.client
import json
import os
import socket
import subprocess
import urllib.parse
from dataclasses import dataclass

from cluster import DUST, SLOW, address, child_env, wait_until
from services import Service


@dataclass
class Response:
    status: int
    headers: http.client.HTTPMessage
    body: bytes

    @property
    def text(self):
        return self.body.decode()

    @property
    def json(self):
        return json.loads(self.body)

    @property
    def results(self):
        assert self.status == 200 and "error" not in self.json, (self.status, self.body)
        return self.json["results"]


class Server(Service):
    """One member. `flags` are added to its command line. `login` and `tls` apply to every request to it."""

    def __init__(self, box, name="a", flags=(), join=None, env=None, login=None, tls=None, path=None, prefix=()):
        self.path = path or box.path(name + ".db")
        self.address, self.http = address(), address()
        self.port = int(self.http.rpartition(":")[2])
        self.url = ("https://" if tls else "http://") + self.http
        self.login, self.tls = login, tls
        super().__init__(box, "serve", self.path, "--bind", self.address, "--http", self.http, *flags,
                         *(["--join", join.address] if join else []), env=env, name=name, prefix=prefix)

    def members(self):
        return subprocess.run([DUST, "members", self.path], env=child_env(), capture_output=True, text=True).stdout

    def connect(self, timeout=60):
        if self.tls:
            return http.client.HTTPSConnection(self.http, timeout=timeout * SLOW, context=self.tls)
        return http.client.HTTPConnection(self.http, timeout=timeout * SLOW)

    def socket(self, timeout=60):
        return socket.create_connection(("127.0.0.1", self.port), timeout * SLOW)

    def request(self, method, path, body=None, headers=None, login=None, connection=None):
        """A list or a dict is sent as JSON. `login` is "name:password"."""
        headers, login = dict(headers or {}), self.login if login is None else login
        if isinstance(body, (list, dict)):
            body = json.dumps(body)
            headers.setdefault("Content-Type", "application/json")
        if login:
            headers["Authorization"] = "Basic " + base64.b64encode(login.encode()).decode()
        c = connection or self.connect()
        try:
            c.request(method, path, body.encode() if isinstance(body, str) else body, headers)
            r = c.getresponse()
            return Response(r.status, r.headers, r.read())
        finally:
            if connection is None:
                c.close()

    def get(self, path, **how):
        return self.request("GET", path, **how)

    def post(self, path, body=None, **how):
        return self.request("POST", path, body, **how)

    def execute(self, *statements, params="", **how):
        """The results of writes that must succeed."""
        results = self.post("/db/execute?" + params, list(statements), **how).results
        assert not any("error" in result for result in results), results
        return results

    def rows(self, sql, params="", **how):
        """The rows of a query that must succeed."""
        result, = self.get("/db/query?q=%s&%s" % (urllib.parse.quote(sql), params), **how).results
        assert "error" not in result, result
        return result.get("values", [])


def start_cluster(box, n=3, **how):
    """n voters. The first one leads, as yet."""
    servers = [Server(box, "a", **how).up()]
    for name in "bcdefg"[:n - 1]:
        servers.append(Server(box, name, join=servers[0], **how).up())
    for server in servers:
        wait_until("%s knows all voters" % server.name, lambda: server.members().count("voter") == n)
    return servers


def refusal(box, *flags, env=None):
    """What `dust serve` says when it does not start. It must not have made a member."""
    p = subprocess.run([DUST, "serve", box.path("new.db"), "--bind", address(), *flags], env=child_env(env),
                       capture_output=True, text=True, timeout=60 * SLOW)
    assert p.returncode in (1, 2) and not os.path.exists(box.path("new.db")), p.stderr
    return p.stderr
