"""Real servers with a SQLite of their own: how to start each, send it a write, and find that write in its database.

The settings are those of docs/applications.md, with update checks switched off. A server runs in the folder of its
machine, on the database DATABASE."""
import json
import re
import urllib.request
from pathlib import Path

from cluster import SLOW, wait_until

DATABASE = "data/app.db"

GITEA_SETTINGS = """\
[server]
HTTP_ADDR = 127.0.0.1
DISABLE_SSH = true
OFFLINE_MODE = true
[database]
DB_TYPE = sqlite3
PATH = {folder}/{database}
[repository]
ROOT = {folder}/../repositories
[security]
INSTALL_LOCK = true
[cron.update_checker]
ENABLED = false
[log]
LEVEL = Warn
"""


def call(port, path, body=None, headers=()):
    """Sends a POST if there is a body. Anything but success raises OSError or HTTPException."""
    request = urllib.request.Request("http://127.0.0.1:%d%s" % (port, path), body and json.dumps(body).encode(),
                                     {"Content-Type": "application/json", **dict(headers)})
    with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(request, timeout=10 * SLOW) as answer:
        return json.load(answer)


def answers(port, path):
    try:
        return call(port, path)
    except OSError:
        return None


class Gitea:
    """SQLite through cgo. A write opens an issue."""

    program = "gitea"
    stored = "SELECT name FROM issue ORDER BY id"

    def configure(self, folder):
        Path(folder, "app.ini").write_text(GITEA_SETTINGS.format(folder=folder, database=DATABASE))

    def command(self, folder, port, *action):
        return ["gitea", "--work-path", folder, "--config", "app.ini", *(action or ["web", "--port", str(port)])]

    def prepare(self, machine):
        wait_until("Gitea answers", lambda: answers(machine.port, "/api/v1/version"), 120, 0.2)
        output = machine.run_beside(self.command(machine.folder, None, "admin", "user", "create", "--username", "ann",
                                                 "--email", "ann@example.com", "--random-password", "--admin",
                                                 "--must-change-password=false", "--access-token"))
        self.headers = {"Authorization": "token " + re.search(r"\b[0-9a-f]{40}\b", output)[0]}
        call(machine.port, "/api/v1/user/repos", {"name": "notes"}, self.headers)

    def write(self, port, name):
        call(port, "/api/v1/repos/ann/notes/issues", {"title": name}, self.headers)


class Temporal:
    """SQLite translated to Go, which makes its system calls without libc. A write starts a workflow."""

    program = "temporal"
    stored = "SELECT workflow_id FROM executions WHERE workflow_id LIKE 'request-%' ORDER BY rowid"

    def configure(self, folder):
        pass

    def command(self, folder, port):
        return ["temporal", "server", "start-dev", "--db-filename", DATABASE, "--headless", "--ip", "127.0.0.1",
                "--http-port", str(port), "--port", str(port + 1),
                "--dynamic-config-value", "frontend.enableServerVersionCheck=false"]

    def prepare(self, machine):
        wait_until("Temporal answers", lambda: answers(machine.port, "/api/v1/namespaces/default"), 120, 0.2)

    def write(self, port, name):
        call(port, "/api/v1/namespaces/default/workflows/" + name,
             {"workflowType": {"name": "note"}, "taskQueue": {"name": "notes"}, "requestId": name})
