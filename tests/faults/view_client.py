"""The workloads of client.py, for a program that has its own SQLite and runs under `dust run --builtin-sqlite`.

Its reads are recorded, and so checked, as default ones, or as linearizable ones under `--consistency linearizable`.
Every I/O error leaves the outcome unknown.

It also runs checkpoints of every kind: between its transactions, in the middle of them, and automatically."""
import ctypes
import signal
import sqlite3

import cells
import client

MIX = {name: weight for name, weight in client.MIX.items() if name not in ("look", "settings")}
MIX |= {"checkpoint": 3, "read": 15}
LINEARIZABLE_MIX = MIX | {"read": 30, "look": 10}
CHECKPOINTS = ["PASSIVE", "FULL", "RESTART", "TRUNCATE"]
AUTOCHECKPOINTS = [0, 1, 10, 1000]  # in pages
MMAP_SIZES = [0, 0, 64 << 10, 256 << 20]  # the small one covers only a part of the file
LINGER_S = 0.03


class Client(client.Client):
    age = journal_mode = None
    is_reading = False

    @staticmethod
    def classify(e):
        _, name = client.classify(e)
        return ("unknown" if name.startswith("SQLITE_IOERR") else "fail"), name

    def unknown_id(self, c):
        return None

    def conn(self, level="default"):
        """The connection "beside" runs checkpoints while this thread is in a transaction, so it hardly waits."""
        if level not in self.conns:
            timeout = LINGER_S if level == "beside" else self.busy
            c = sqlite3.connect(self.path, timeout=timeout, isolation_level=None, factory=client.Connection)
            try:
                mode, = c.execute("PRAGMA journal_mode = " + self.journal_mode).fetchone()
                assert mode == self.journal_mode, mode
                c.execute("PRAGMA synchronous = " + self.random.choice(["off", "normal", "full"]))
                c.execute("PRAGMA cache_size = %d" % self.random.choice([2, 2000]))
                c.execute("PRAGMA wal_autocheckpoint = %d" % self.random.choice(AUTOCHECKPOINTS))
                c.execute("PRAGMA mmap_size = %d" % self.random.choice(MMAP_SIZES))
            except sqlite3.Error:
                c.close()
                raise
            self.conns[level] = c
        return self.conns[level]

    def do(self, what, body, level="default"):
        what = dict(what, sqlite=self.age, journal_mode=self.journal_mode)
        return super().do(what, body, level)

    def op_read(self):
        self.is_reading = True
        super().op_read()
        self.is_reading = False

    def op_checkpoint(self, level="default"):
        kind = self.random.choice(CHECKPOINTS)

        def body(c, op):
            (busy, frames, copied), = c.execute("PRAGMA wal_checkpoint(%s)" % kind)
            return {"busy": busy, "frames": frames, "copied": copied}

        self.do({"op": "checkpoint", "kind": kind}, body, level)

    def last(self, c):
        """A transaction's first read. The later ones must fit, also after a checkpoint. Readers linger, so that others
        begin beside them."""
        row = super().last(c)
        if self.journal_mode == "wal" and self.random.random() < 0.1:
            self.op_checkpoint("beside")
        if self.is_reading and self.random.random() < 0.5:
            self.stop.wait(LINGER_S * self.random.random())
        return row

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


def start(path, history_path, who, seed, threads, pause, age, journal_mode, linearizable):
    """client.stop() ends the threads."""
    handle_signal()
    history = client.History(history_path, who)
    level, mix = ("linearizable", LINEARIZABLE_MIX) if linearizable else ("default", MIX)
    for i in range(threads):
        c = Client(path, history, "%s/%d" % (who, i), "%s/%s/%d" % (seed, who, i), mix, 8.0)
        c.pause, c.age, c.journal_mode, c.levels = pause, age, journal_mode, [level]
        client.clients.append(c)
        c.start()
