"""What the programs of a cluster under faults do: runs inside a host or client process (worker.py), threads of several
workloads, each operation recorded before it begins and after it ends.

The history is one file for each process, of lines that a kill cannot take back:
    B <op> <thread> <t> <what, JSON>        an operation begins, at t (monotonic, nanoseconds; one clock for all)
    S <op> <saw, JSON>                      rows that it was given in the middle of a write transaction
    R <op> <step, JSON>                     a read or a write of the workload cells (cells.py)
    E <op> <t> <outcome> <result, JSON>     it has ended: ok, fail (certainly not written), unknown
An operation without its second line is unknown.

Write transactions of the workloads bank, list, counter and cells insert a row into `hist`, whose key is the place they take
among all of them; so what a reader sees is to be exactly what replaying `hist` up to the last row it sees gives
(history.py). The workloads set, register and claim do without.

Each connection chooses speculative_reads and transactions at random, and changes them now and then.
"""
import json
import os
import random
import sqlite3
import threading
import time

import cells
from take_hook import take_hook

ACCOUNTS = 8
START = 100
KEYS = 6
REGISTERS = 3
CLAIMS_PER_S = 4
MODES = ["deferred", "immediate", "auto"]
BEGINS = ["BEGIN IMMEDIATE", "BEGIN IMMEDIATE", "BEGIN IMMEDIATE", "BEGIN", "BEGIN", "SAVEPOINT outermost"]

SCHEMA = """
CREATE TABLE hist(n INTEGER PRIMARY KEY, op TEXT NOT NULL, effect TEXT NOT NULL);
CREATE TABLE account(id INTEGER PRIMARY KEY, balance INT NOT NULL);
CREATE TABLE list(key INT NOT NULL, value INT NOT NULL, at INTEGER PRIMARY KEY);
CREATE TABLE counter(id INTEGER PRIMARY KEY, v INT NOT NULL);
CREATE TABLE element(value TEXT NOT NULL, pad BLOB);
CREATE INDEX element_value ON element(value);
CREATE TABLE register(k TEXT PRIMARY KEY, v TEXT);
CREATE TABLE claim(k TEXT PRIMARY KEY, op TEXT);
""" + cells.SCHEMA
FIRST_ROWS = "INSERT INTO account VALUES %s; INSERT INTO counter VALUES(1, 0), (2, 0);" % ", ".join(
    "(%d, %d)" % (i + 1, START) for i in range(ACCOUNTS))


class Stop(Exception):
    pass


class History:
    def __init__(self, path, who):
        self.fd = os.open(path, os.O_WRONLY | os.O_CREAT | os.O_APPEND, 0o600)
        self.who = who
        self.n = 0
        self.lock = threading.Lock()

    def begin(self, thread, what):
        with self.lock:
            self.n += 1
            op = "%s.%d" % (self.who, self.n)
        os.write(self.fd, ("B %s %s %d %s\n" % (op, thread, time.monotonic_ns(), json.dumps(what))).encode())
        return op

    def seen(self, op, saw):
        os.write(self.fd, ("S %s %s\n" % (op, json.dumps(saw))).encode())

    def step(self, op, step):
        os.write(self.fd, ("R %s %s\n" % (op, json.dumps(step))).encode())

    def end(self, op, outcome, result):
        os.write(self.fd, ("E %s %d %s %s\n" % (op, time.monotonic_ns(), outcome, json.dumps(result))).encode())


def classify(e):
    """What an error says of the transaction."""
    name = getattr(e, "sqlite_errorname", None) or type(e).__name__
    return ("unknown" if name == "SQLITE_IOERR_COMMIT_ATOMIC" else "fail"), name


class Connection(sqlite3.Connection):
    speculative = False  # speculative_reads
    mode = "deferred"  # the option transactions
    cell = 0  # the cell that it used last, which is likely to be in SQLite's cache

    @property
    def immediate(self):
        """Whether a query may take the write lock."""
        return self.mode != "deferred"


class Client(threading.Thread):
    """One thread: a connection for writing, and one for each level of reading as needed."""

    classify = staticmethod(classify)
    levels = ["stale", "local", "default", "default", "default", "fresh", "linearizable"]

    def __init__(self, path, history, name, seed, mix, busy):
        super().__init__(daemon=True)
        self.path, self.history, self.name_, self.busy = path, history, name, busy
        self.random = random.Random(seed)
        self.mix = mix
        self.conns = {}
        self.stop = threading.Event()
        self.pause = 0.0
        self.options = ""  # more of its URI
        self.ops = 0
        self.crash = None
        self.hookless = 0.3
        self.running = running

    # ---- connections ----

    def conn(self, level="default"):
        c = self.conns.get(level)
        if c is None:
            speculative, mode = self.settings(level)
            c = sqlite3.connect(
                "file:%s?speculative_reads=%d&transactions=%s%s" % (self.path, speculative, mode, self.options), uri=True,
                timeout=self.busy, isolation_level=None, check_same_thread=False, factory=Connection)
            c.speculative, c.mode = speculative, mode
            if level != "default":
                c.execute("PRAGMA dust_consistency = " + level)
            if self.random.random() < self.hookless:
                take_hook(c)
            self.conns[level] = c
        return c

    def settings(self, level="default"):
        """speculative_reads and transactions. The connections of the other levels never take the write lock."""
        return self.random.random() < 0.35, self.random.choice(MODES) if level == "default" else "deferred"

    def op_settings(self):
        c = self.conns.get("default")
        if c is not None:
            c.speculative, c.mode = self.settings()
            try:
                c.execute("PRAGMA dust_speculative_reads = %d" % c.speculative)
                c.execute("PRAGMA dust_transactions = " + c.mode)
            except sqlite3.Error:
                self.conns.pop("default").close()

    def run(self):
        names = [n for n, w in self.mix.items() for _ in range(w)]
        try:
            while not self.stop.is_set():
                if not self.running.wait(0.05):
                    continue
                getattr(self, "op_" + self.random.choice(names))()
                self.ops += 1
                if self.pause:
                    self.stop.wait(self.pause * self.random.random())
        except BaseException as e:
            import traceback
            self.crash = traceback.format_exc()
        for c in self.conns.values():
            try:
                c.close()
            except sqlite3.Error:
                pass

    def do(self, what, body, level="default"):
        """One operation: body(connection) gives its result. Errors end it; a transaction left open is rolled back."""
        try:
            c = self.conn(level)
        except sqlite3.Error:
            self.stop.wait(0.05)
            return None
        op = self.history.begin(self.name_, what)
        try:
            result = body(c, op)
            self.history.end(op, "ok", result)
            return result
        except Stop:
            self.rollback(c)
            self.history.end(op, "fail", {})
        except sqlite3.Error as e:
            outcome, name = self.classify(e)
            result = {"error": name, "text": str(e)}
            if outcome == "unknown":
                result["id"] = self.unknown_id(c)
            self.rollback(c)
            self.history.end(op, outcome, result)
            if outcome == "unknown" and result["id"]:
                self.ask_outcome(c, op, *result["id"])
            self.stop.wait(0.02)
        return None

    def rollback(self, c):
        if c.in_transaction:
            try:
                c.execute("ROLLBACK")
            except sqlite3.Error:
                pass

    def unknown_id(self, c):
        try:
            d = dict(c.execute("SELECT name, value FROM dust_status WHERE name LIKE 'connection_unknown%'").fetchall())
            return [d["connection_unknown"], int(d["connection_unknown_after"])]
        except (sqlite3.Error, KeyError):
            return None

    def ask_outcome(self, c, of, id_, after):
        """dust_outcome until it is decided, or a while has passed."""
        op = self.history.begin(self.name_, {"op": "outcome", "of": of})
        answer = None
        end = time.monotonic() + 20
        while time.monotonic() < end and not self.stop.is_set():
            try:
                answer = c.execute("SELECT dust_outcome(?, ?)", (id_, after)).fetchone()[0]
            except sqlite3.Error:
                answer = None
            if answer in ("agreed", "void"):
                break
            self.stop.wait(0.2)
        self.history.end(op, "ok", {"answer": answer})

    # ---- transactions with a place in hist ----

    def begin(self, c):
        """Returns whether the reads before the first write are provisional."""
        sql = self.random.choice(["BEGIN IMMEDIATE", "BEGIN IMMEDIATE", "BEGIN"])
        c.execute(sql)
        return c.speculative and (c.immediate or sql != "BEGIN")

    def place(self, c, op, effect):
        sql = "INSERT INTO hist(op, effect) VALUES(?, ?)"
        if self.random.random() < 0.3 and cells.HAS_RETURNING:
            n = c.execute(sql + " RETURNING n", (op, json.dumps(effect))).fetchone()[0]
        else:
            n = c.execute(sql, (op, json.dumps(effect))).lastrowid
        return n

    def last(self, c):
        """The last row of hist: its place, and whose it is."""
        return c.execute("SELECT n, op FROM hist ORDER BY n DESC LIMIT 1").fetchone() or (0, None)

    def perhaps_give_up(self, op, saw):
        """Some transactions only look, from within a write transaction, and roll back. Unless it is provisional, what was
        seen counts in any case, also if the process is killed right after."""
        self.history.seen(op, saw)
        if self.random.random() < 0.05:
            raise Stop()

    def op_bank(self):
        a, b = self.random.sample(range(1, ACCOUNTS + 1), 2)
        amount = self.random.randrange(1, 10)

        def body(c, op):
            provisional = self.begin(c)
            n, last = self.last(c)
            rows = c.execute("SELECT balance FROM account ORDER BY id").fetchall()
            self.perhaps_give_up(op, {"n": n, "last": last, "accounts": [r[0] for r in rows], "provisional": provisional})
            c.execute("UPDATE account SET balance = balance - ? WHERE id = ?", (amount, a))
            c.execute("UPDATE account SET balance = balance + ? WHERE id = ?", (amount, b))
            n = self.place(c, op, ["move", a, b, amount])
            c.execute("COMMIT")
            return {"n": n}

        self.do({"op": "bank"}, body)

    def op_list(self):
        steps = [(self.random.choice("ra"), self.random.randrange(KEYS)) for _ in range(self.random.randrange(1, 4))]
        steps.append(("a", self.random.randrange(KEYS)))
        base = int(time.monotonic() / 30) * KEYS  # lists stay short

        def body(c, op):
            provisional = self.begin(c)
            n, last = self.last(c)
            self.history.seen(op, {"n": n, "last": last, "provisional": provisional})
            read, effect = {}, ["append"]
            for i, (kind, key) in enumerate(steps):
                key += base
                if kind == "r":
                    rows = [r[0] for r in c.execute("SELECT value FROM list WHERE key = ? ORDER BY at", (key,))]
                    if not any(e[0] == key for e in effect[1:]):
                        read[key] = rows
                else:
                    value = int(op.split(".")[-1]) * 10 + i
                    c.execute("INSERT INTO list(key, value) VALUES(?, ?)", (key, value))
                    effect.append([key, value])
            self.perhaps_give_up(op, {"n": n, "last": last, "lists": read, "provisional": c.speculative})
            m = self.place(c, op, effect)
            c.execute("COMMIT")
            return {"n": m}

        self.do({"op": "list"}, body)

    def increment(self, c, counter):
        return c.execute("UPDATE counter SET v = v + 1 WHERE id = %d RETURNING v" % counter).fetchone()[0]

    def op_counter(self):
        def body(c, op):
            provisional = self.begin(c)
            n, last = self.last(c)
            self.history.seen(op, {"n": n, "last": last, "provisional": provisional})
            v = self.increment(c, 1)
            n = self.place(c, op, ["count", v])
            c.execute("COMMIT")
            return {"n": n, "v": v}

        self.do({"op": "counter"}, body)

    def op_peek(self):
        """What is the newest for a writer? It looks, and writes nothing."""
        def body(c, op):
            c.execute("BEGIN IMMEDIATE")
            n, last = self.last(c)
            self.history.seen(op, {"n": n, "last": last, "provisional": c.speculative})
            if self.random.random() < 0.5:
                raise Stop()
            c.execute("COMMIT")

        self.do({"op": "peek"}, body)

    def on_cells(self, begin, fill, writes, commits, **what):
        """One transaction of the workload cells, whose statements fill(statements) runs. begin None: no transaction."""
        def body(c, op):
            if begin is not None:
                c.execute(begin)
            s = cells.Statements(c, self.random, self.history, op,
                                 writing=begin is not None and (c.immediate or begin == "BEGIN IMMEDIATE"))
            fill(s)
            if not commits:
                raise Stop()
            n = self.place(c, op, ["cells"] + s.writes) if writes else None
            if begin is not None:
                c.execute("RELEASE outermost" if begin.startswith("SAVEPOINT") else "COMMIT")
            return {"n": n}

        mode = self.conns["default"].mode if "default" in self.conns else "deferred"
        self.do(dict(what, op="cells" if writes else "cells_read", begin=begin, mode=mode), body)

    def op_cells(self):
        writes = self.random.random() < 0.65
        self.on_cells(self.random.choice(BEGINS), lambda s: s.mixed(writes), writes, self.random.random() < 0.75)

    def op_cell(self):
        """A read outside any transaction."""
        self.on_cells(None, cells.Statements.read, False, True)

    def op_read(self):
        """A snapshot of everything, at some level."""
        level = self.random.choice(self.levels)
        key = int(time.monotonic() / 30) * KEYS + self.random.randrange(KEYS)

        def body(c, op):
            c.execute("BEGIN")
            n, last = self.last(c)
            accounts = [r[0] for r in c.execute("SELECT balance FROM account ORDER BY id")]
            lists = {key: [r[0] for r in c.execute("SELECT value FROM list WHERE key = ? ORDER BY at", (key,))]}
            (v,), (bumps,) = c.execute("SELECT v FROM counter ORDER BY id")
            (elements,), = c.execute("SELECT max(rowid) FROM element")
            c.execute("COMMIT")
            return {"n": n, "last": last, "accounts": accounts, "lists": lists, "v": v, "takeover": takeover.is_set(),
                    "bumps": bumps, "elements": elements or 0}

        self.do({"op": "read", "level": level}, body, level)

    # ---- single statements ----

    def op_add(self):
        """Set: one INSERT, nothing else."""
        pad = self.random.choice([0, 0, 0, 100, 5000])

        def body(c, op):
            return {"rowid": c.execute("INSERT INTO element(value, pad) VALUES(?, randomblob(?))", (op, pad)).lastrowid}

        self.do({"op": "add"}, body)

    def op_bump(self):
        """The counter with a single statement: its row is handed out only if it is true."""
        def body(c, op):
            return {"v": self.increment(c, 2)}

        self.do({"op": "bump"}, body)

    def register_key(self):
        return "%d-%d" % (int(time.monotonic() / 2), self.random.randrange(REGISTERS))

    def op_write(self):
        k = self.register_key()
        self.do({"op": "write", "k": k}, lambda c, op: c.execute(
            "INSERT INTO register VALUES(?, ?) ON CONFLICT(k) DO UPDATE SET v = excluded.v", (k, op)) and None)

    def op_cas(self):
        k = self.register_key()

        def body(c, op):
            old = c.execute("SELECT v FROM register WHERE k = ?", (k,)).fetchone()
            old = old[0] if old else None
            n = c.execute("UPDATE register SET v = ? WHERE k = ? AND v IS ?", (op, k, old)).rowcount
            return {"old": old, "done": n == 1}

        self.do({"op": "cas", "k": k}, body)

    def op_claim(self, k=None):
        """Inserts a key that others want too, with or without a transaction."""
        k = k or str(int(time.monotonic() * CLAIMS_PER_S))
        begin = self.random.choice([None, None, "BEGIN", "BEGIN IMMEDIATE"])
        conflict = self.random.choice(["", "", "OR ROLLBACK", "OR IGNORE"])

        def body(c, op):
            if begin:
                c.execute(begin)
            try:
                is_new = c.execute("INSERT %s INTO claim VALUES(?, ?)" % conflict, (k, op)).rowcount == 1
            except sqlite3.IntegrityError:
                is_new = False
            if begin and is_new:
                c.execute("COMMIT")
            self.rollback(c)
            return {"duplicate": not is_new, "provisional": c.speculative}

        self.do({"op": "claim", "k": k, "ignores": conflict == "OR IGNORE"}, body)

    def op_look(self):
        """The register, linearizable."""
        k = self.register_key()

        def body(c, op):
            row = c.execute("SELECT v FROM register WHERE k = ?", (k,)).fetchone()
            return {"v": row[0] if row else None}

        self.do({"op": "look", "k": k}, body, "linearizable")


class Doomed(Client):
    """Takes the write lock and writes, and commits once the harness has cut its member off. That version will abort."""

    def __init__(self, like):
        super().__init__(like.path, like.history, like.history.who + "/doomed", like.random.random(), {"doomed": 1}, 2.0)
        self.hookless, self.running = 0, ALWAYS
        self.written, self.cut_off = threading.Event(), threading.Event()
        self.op, self.changed = None, []

    def op_doomed(self):
        def fill(s):
            self.changed = s.to_be_aborted()
            s.conn.execute("INSERT INTO claim VALUES(?1, ?1)", (s.op,))
            self.op = s.op
            self.written.set()
            self.cut_off.wait(30)

        self.stop.set()
        self.on_cells("BEGIN IMMEDIATE", fill, True, True)
        self.written.set()


class Witness(Client):
    """Runs transactions on top of the doomed one. A commit or a wait lasts until the abort, so it seldom commits, and it
    begins with some speculative transactions, which also fill SQLite's cache."""

    def __init__(self, doomed):
        super().__init__(doomed.path, doomed.history, doomed.history.who + "/witness", doomed.random.random(),
                         {"witness": 8, "cell": 1}, 2.0)
        self.hookless, self.running, self.pause = 0.02, ALWAYS, 0
        self.doomed = doomed
        self.speculative_ops = self.random.randrange(8)

    def settings(self, level="default"):
        return self.ops < self.speculative_ops, self.random.choices(MODES, [1, 4, 2])[0]

    def op_witness(self):
        def fill(s):
            if writes and self.random.random() < 0.5:
                s.read_own_write(self.random.choice(self.doomed.changed))
            s.mixed(writes)

        writes = self.random.random() < 0.65
        self.op_settings()
        self.on_cells(self.random.choice(BEGINS), fill, writes, self.random.random() < 0.02,
                      after=self.doomed.op if self.doomed.is_alive() else None)


class Claimant(Client):
    """Inserts the doomed transaction's key, with default settings."""

    def __init__(self, doomed):
        super().__init__(doomed.path, doomed.history, doomed.history.who + "/claimant", doomed.random.random(),
                         {"claim_doomed": 1}, 2.0)
        self.hookless, self.running, self.pause, self.doomed = 0, ALWAYS, 0.05, doomed

    def settings(self, level="default"):
        return False, "deferred"

    def op_claim_doomed(self):
        self.op_claim(self.doomed.op)


clients = []
readers = []
running = threading.Event()  # the ordinary clients go on
running.set()
takeover = threading.Event()  # the member is about to restart under this process, so `stale` reads may go back
ALWAYS = threading.Event()
ALWAYS.set()

MIX = {"bank": 3, "list": 4, "counter": 2, "peek": 4, "read": 5, "add": 3, "bump": 1, "write": 2, "cas": 1, "look": 2,
       "cells": 12, "cell": 2, "claim": 4, "settings": 1}
READER_PAUSE_S = 0.5


def start(path, history_path, who, seed, threads, busy=8.0, pause=0.0, options=""):
    history = History(history_path, who)
    for i in range(threads):
        c = Client(path, history, "%s/%d" % (who, i), "%s/%s/%d" % (seed, who, i), MIX, busy)
        c.pause, c.options = pause, options
        clients.append(c)
        c.start()

    # On a member that is cut off, all of those soon wait in a write. This one goes on reading while its data grows old.
    if threads:
        reader = Client(path, history, "%s/%d" % (who, threads), "%s/%s/reader" % (seed, who), {"read": 1}, busy)
        reader.pause, reader.options = READER_PAUSE_S, options
        clients.append(reader)
        reader.start()


def stop(timeout=120.0):
    """The operations under way are finished. Gives how many there were, and what went wrong with a client itself."""
    for c in clients:
        c.stop.set()
    end = time.monotonic() + timeout
    stuck = []
    for c in clients:
        c.join(max(0.1, end - time.monotonic()))
        if c.is_alive():
            stuck.append(c.name_)
    done = {"ops": sum(c.ops for c in clients), "stuck": stuck, "crashes": [c.crash for c in clients if c.crash]}
    clients.clear()
    return done


def begin_doomed():
    """Returns whether the doomed transaction has written, and waits to commit."""
    doomed = Doomed(clients[0])
    clients.append(doomed)
    doomed.start()
    doomed.written.wait(5)
    return doomed.op is not None


def commit_doomed():
    """A member gives up the write lease when nobody waits for the write lock, so several witnesses queue for it first."""
    doomed = clients[-1]
    if doomed.random.random() < 0.5:  # it has to be first in the queue, where it may keep the witnesses waiting
        clients.append(Claimant(doomed))
        clients[-1].start()
        time.sleep(0.05)
    for _ in range(3):
        clients.append(Witness(doomed))
        clients[-1].start()
    time.sleep(0.05)
    doomed.cut_off.set()


def resume():
    """Ends the doomed transaction and its witnesses, and lets the ordinary clients go on."""
    for c in clients:
        if isinstance(c, Doomed):
            c.cut_off.set()
        elif isinstance(c, (Witness, Claimant)):
            c.stop.set()
    running.set()


def checkpoint(uri):
    c = sqlite3.connect(uri, uri=True)
    try:
        c.execute("SELECT dust_checkpoint()").fetchall()
    finally:
        c.close()


def hold_snapshot(path):
    """A long reader: what it sees must not change until drop_snapshot."""
    c = sqlite3.connect(path, timeout=8, isolation_level=None, check_same_thread=False)
    c.execute("BEGIN")
    readers.append((c, look(c)))


def look(c):
    return c.execute("SELECT (SELECT max(n) FROM hist), (SELECT sum(balance) FROM account), "
                     "(SELECT count(*) FROM element), (SELECT total(length(pad)) FROM element), "
                     "(SELECT count(*) FROM list)").fetchone()


def drop_snapshot():
    """What changed under the long readers: nothing, one hopes."""
    wrong = []
    for c, first in readers:
        try:
            again = look(c)
            if again != first:
                wrong.append([first, again])
        except sqlite3.Error as e:
            wrong.append([first, repr(e)])
        c.close()
    readers.clear()
    return wrong
