"""Reads through `dust sql` and `dust backup`, from a thread of a member's client process."""
import contextlib
import json
import os
import sqlite3
import subprocess
import threading

import client

PAUSE_S = 1.5
QUERY = ("SELECT (SELECT max(n) FROM hist) AS n, (SELECT op FROM hist ORDER BY n DESC LIMIT 1) AS last, "
         "(SELECT v FROM counter WHERE id = 2) AS bumps, (SELECT ifnull(max(rowid), 0) FROM element) AS elements")
NAMES = ["n", "last", "bumps", "elements"]
running = threading.Lock()  # held while a command runs, which could otherwise take the member over


class Client(client.Client):
    command = copy = None

    def dust(self, *arguments):
        """Returns the output, or None after a failure. The command ends with this process."""
        with running:
            done = subprocess.run(["setpriv", "--pdeathsig", "KILL", self.command, *arguments], text=True,
                                  stdin=subprocess.DEVNULL, capture_output=True)
        return done.stdout if done.returncode == 0 else None

    def read_by_sql(self):
        output = self.dust("sql", "--json", "--timeout", "3s", QUERY, self.path)
        return output and json.loads(output)[0]

    def read_by_backup(self):
        with contextlib.suppress(FileNotFoundError):
            os.unlink(self.copy)
        if self.dust("backup", "--timeout", "3s", self.path, self.copy) is None:
            return None
        with contextlib.closing(sqlite3.connect("file:%s?immutable=1" % self.copy, uri=True)) as copy:
            return dict(zip(NAMES, copy.execute(QUERY).fetchone()))

    def op_read(self):
        command = self.random.choice(["sql", "sql", "backup"])
        op = self.history.begin(self.name_, {"op": "read", "level": "default", "command": command})
        row = self.read_by_sql() if command == "sql" else self.read_by_backup()
        self.history.end(op, "ok" if row else "fail", {**row, "n": row["n"] or 0} if row else {})


def start(command, copy):
    """After client.start(). client.stop() ends the thread."""
    like = client.clients[0]
    reader = Client(like.path, like.history, like.history.who + "/command", like.random.random(), {"read": 1}, 0)
    reader.command, reader.copy, reader.pause = command, copy, PAUSE_S
    client.clients.append(reader)
    reader.start()


def hold():
    """Waits for the command that is running, and lets no other begin."""
    for reader in (each for each in client.clients if isinstance(each, Client)):
        reader.stop.set()
    running.acquire()
