"""Three `dust serve --http` processes, as a system to measure."""
import contextlib
import http.client
import json
import os
import subprocess
from pathlib import Path
from typing import Any

from systems import BUILD, KEYS, PATIENCE_S, TEXT, Failed, System, address, release, until

MEMBERS = 3
TABLES = ("CREATE TABLE foo(id INTEGER PRIMARY KEY, name TEXT)", "CREATE TABLE p(id INTEGER PRIMARY KEY, name TEXT)",
          f"WITH r(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM r WHERE i < {KEYS}) "
          f"INSERT INTO p(name) SELECT printf('%0{TEXT}d', i) FROM r")


def connect(target: str) -> contextlib.closing[http.client.HTTPConnection]:
    return contextlib.closing(http.client.HTTPConnection(target, timeout=PATIENCE_S))


def request(connection: http.client.HTTPConnection, path: str, sql: str) -> dict[str, Any]:
    """The result of one statement."""
    where = f"dust serve at {connection.host}:{connection.port}"
    try:
        connection.request("POST", path, json.dumps([sql]).encode(), {"Content-Type": "application/json"})
        response = connection.getresponse()
        body = response.read().decode()
    except (OSError, http.client.HTTPException) as error:
        raise Failed(f"{where} does not answer: {error}") from None
    if response.status != 200 or '"error"' in body:
        raise Failed(f"{where}: {sql[:60]}: status {response.status}: {body.strip()}")
    result: dict[str, Any] = json.loads(body)["results"][0]
    return result


def value(target: str, sql: str, level: str) -> Any:
    """The first value that a query gives on the member with this HTTP address."""
    with connect(target) as connection:
        return request(connection, f"/db/query?level={level}", sql)["values"][0][0]


class HttpSystem(System):
    """Servers that take inserts over HTTP."""

    def leader(self) -> str:
        """Its HTTP address."""
        raise NotImplementedError

    def count(self) -> list[int]:
        """The inserted rows, as each member that can be asked counts them."""
        raise NotImplementedError


class Served(HttpSystem):
    def __init__(self, folder: str, command: str = os.path.join(BUILD, "dust")):
        super().__init__("dust over HTTP", folder)
        self.command = command
        self.targets: list[str] = []

    def path(self, member: int) -> str:
        return os.path.join(self.dir, f"{member}.db")

    def start(self) -> None:
        """The caller calls end() afterwards, also if this fails."""
        binds, self.targets = ([address() for _ in range(MEMBERS)] for _ in range(2))
        release()
        for i, (bind, target) in enumerate(zip(binds, self.targets)):
            with open(self._log(i), "w") as log:
                self.servers.append(subprocess.Popen(
                    [self.command, "serve", self.path(i), "--bind", bind,
                     "--join", ",".join(binds), "--bootstrap-expect", str(MEMBERS), "--http", target],
                    stdin=subprocess.DEVNULL, stdout=log, stderr=log))
        until("all members to vote", self._all_vote)
        with connect(self.leader()) as connection:
            for sql in TABLES:
                request(connection, "/db/execute", sql)

    def _log(self, member: int) -> Path:
        return Path(self.dir, f"log{member}")

    def _all_vote(self) -> bool:
        for i, server in enumerate(self.servers):
            if server.poll() is not None:
                raise Failed(f"dust serve exited with status {server.returncode}: {self._log(i).read_text().strip()}")
        try:
            return all(value(target, "SELECT count(*) FROM dust_members WHERE role = 'voter'", "none") == MEMBERS
                       for target in self.targets)
        except Failed:
            return False  # a server is still starting

    def leader(self) -> str:
        """Its HTTP address."""
        sql = "SELECT dust_role() = 'leader'"
        return str(until("a leader", lambda: next((t for t in self.targets if value(t, sql, "none")), None)))

    def on_each(self, sql: str) -> list[str]:
        rows = []
        for target in self.targets:
            with connect(target) as connection:
                rows += request(connection, "/db/query?level=linearizable", sql)["values"]
        return ["|".join(map(str, row)) for row in rows]

    def count(self) -> list[int]:
        """The rows in foo, on each member. A linearizable read waits until the member has everything,
        and then reads the member's own copy."""
        return [value(target, "SELECT count(DISTINCT name) FROM foo", "linearizable") for target in self.targets]
