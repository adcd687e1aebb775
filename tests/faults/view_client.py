"""The workloads of client.py, for a program that has its own SQLite and runs under `dust run --builtin-sqlite`.

Its reads never go back within its process, but may be a moment behind its member, which is what `stale` promises.
It has no options, and every I/O error leaves the outcome unknown."""
import ctypes
import signal
import sqlite3

import cells
import client

MIX = {name: weight for name, weight in client.MIX.items() if name not in ("look", "settings")}


class Client(client.Client):
    levels = ["stale"]
    age = journal_mode = None

    @staticmethod
    def classify(e):
        _, name = client.classify(e)
        return ("unknown" if name.startswith("SQLITE_IOERR") else "fail"), name

    def unknown_id(self, c):
        return None

    def conn(self, level="local"):
        if level not in self.conns:
            c = sqlite3.connect(self.path, timeout=self.busy, isolation_level=None, factory=client.Connection)
            try:
                mode, = c.execute("PRAGMA journal_mode = " + self.journal_mode).fetchone()
                assert mode == self.journal_mode, mode
                c.execute("PRAGMA synchronous = " + self.random.choice(["off", "normal", "full"]))
                c.execute("PRAGMA cache_size = %d" % self.random.choice([2, 2000]))
            except sqlite3.Error:
                c.close()
                raise
            self.conns[level] = c
        return self.conns[level]

    def do(self, what, body, level="local"):
        what = dict(what, sqlite=self.age, journal_mode=self.journal_mode)
        return super().do(what, body, level)

    def increment(self, c, counter):
        """Without RETURNING it takes two statements, and so a transaction."""
        if cells.HAS_RETURNING:
            return super().increment(c, counter)
        c.execute("SAVEPOINT increment")
        c.execute("UPDATE counter SET v = v + 1 WHERE id = ?", (counter,))
        (value,), = c.execute("SELECT v FROM counter WHERE id = ?", (counter,))
        c.execute("RELEASE increment")
        return value


def handle_signal():
    """SIGURG gets a handler that does nothing, with SA_RESTART, as in a Go program."""
    libc = ctypes.CDLL(None)
    libc.signal(signal.SIGURG, libc.getpid)
    libc.siginterrupt(signal.SIGURG, 0)


def start(path, history_path, who, seed, threads, pause, age, journal_mode):
    """client.stop() ends the threads."""
    handle_signal()
    history = client.History(history_path, who)
    for i in range(threads):
        c = Client(path, history, "%s/%d" % (who, i), "%s/%s/%d" % (seed, who, i), MIX, 8.0)
        c.pause, c.age, c.journal_mode = pause, age, journal_mode
        client.clients.append(c)
        c.start()
