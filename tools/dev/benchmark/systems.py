"""What is measured: systems, each with workers (script.c)."""
import contextlib
import os
import shutil
import socket
import subprocess
import tempfile
import time
from collections.abc import Callable
from typing import Any

from flushes import slow_flushes
from relay import Relay

HERE = os.path.dirname(os.path.abspath(__file__))
ROOT = os.path.dirname(os.path.dirname(os.path.dirname(HERE)))
BUILD = os.environ.get("DUST_BUILD", os.path.join(ROOT, "build"))
LIB = os.environ.get("DUST_LIB", os.path.join(BUILD, "libdust.so"))
KEYS = 100000  # rows of the table p
TEXT = 20      # bytes in each
PATIENCE_S = 120  # for a system to come up
NO_LEASE = "PRAGMA dust_consistency = stale"  # so that checking the data does not make the writers wait

_ports = []


class Failed(Exception):
    """A system does not do what it is told."""


def address() -> str:
    """A loopback address that nobody has; its port is held until release()."""
    s = socket.socket()
    s.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
    s.bind(("127.0.0.1", 0))
    _ports.append(s)
    return "127.0.0.1:%d" % s.getsockname()[1]


def release() -> None:
    while _ports:
        _ports.pop().close()


def until(what: str, test: Callable[[], object]) -> Any:
    end = time.monotonic() + PATIENCE_S
    while time.monotonic() < end:
        v = test()
        if v:
            return v
        time.sleep(0.05)
    raise Failed("timed out waiting for '%s' after %d s" % (what, PATIENCE_S))


class Worker:
    """A worker process."""

    def __init__(self, program: str, target: str, prefix: tuple[str, ...] = (), **env: str):
        self.target = target
        self.p = subprocess.Popen([*prefix, os.path.join(BUILD, "tools/dev/benchmark", program), target],
                                  stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True, bufsize=1,
                                  env=dict(os.environ, **env))

    def tell(self, line: str) -> None:
        try:
            self.p.stdin.write(line + "\n")
        except BrokenPipeError:
            raise Failed("%s: the worker process exited with status %s" % (self.target, self.p.wait(10))) from None

    def answer(self, line: str) -> list[str]:
        rows = []
        for text in self.p.stdout:
            text = text.rstrip("\n")
            if text == "ok":
                return rows
            if text.startswith("error "):
                raise Failed("%s: %s: %s" % (self.target, line[:60], text[6:]))
            rows.append(text)
        raise Failed("%s: the worker process exited with status %s" % (self.target, self.p.wait(10)))

    def do(self, line: str) -> list[str]:
        self.tell(line)
        return self.answer(line)

    def sql(self, sql: str) -> list[str]:
        return self.do("sql " + sql)

    def one(self, sql):
        rows = self.sql(sql)
        return rows[0] if rows else None

    def end(self) -> None:
        with contextlib.suppress(BrokenPipeError):
            self.p.stdin.close()
        try:
            self.p.wait(PATIENCE_S)
        except subprocess.TimeoutExpired:
            self.kill()

    def kill(self) -> None:
        self.p.kill()
        self.p.wait()


class System:
    """Workers, of which the first is the one to write to (the leader's)."""

    def __init__(self, name: str, folder: str):
        self.name, self.dir = name, tempfile.mkdtemp(prefix=name.replace(" ", "-") + "-", dir=folder)
        self.workers: list[Worker] = []
        self.servers: list[subprocess.Popen[Any]] = []
        self.rows = self.errors = 0  # acknowledged, and of transactions that may have taken effect or not

    def leads(self, worker):
        """Is its member the leader?"""
        return True

    def order(self) -> list[Worker]:
        """The workers, the leader's first; the others may be members that follow."""
        lead = until("a leader", lambda: next((w for w in self.workers if self.leads(w)), None))
        return [lead] + [w for w in self.workers if w is not lead]

    def settle(self) -> None:
        """Waits until all members have everything."""

    def on_each(self, sql: str) -> list[str]:
        """The only row of a query, on each member."""
        return [row for w in self.workers for row in w.sql(sql)]

    def end(self) -> None:
        for w in self.workers:
            w.end()
        for p in self.servers:
            p.terminate()
        for p in self.servers:
            try:
                p.wait(20)
            except subprocess.TimeoutExpired:
                p.kill()
                p.wait()
        shutil.rmtree(self.dir, ignore_errors=True)


class Plain(System):
    """One file, not replicated. `seed` is a database file, which is moved there."""

    def __init__(self, folder: str, tables: tuple[str, ...], flush_ms: float = 0, seed: str | None = None):
        super().__init__("plain SQLite", folder)
        if seed:
            os.rename(seed, os.path.join(self.dir, "plain.db"))
        w = Worker("bench-script", os.path.join(self.dir, "plain.db"), (), **slow_flushes(BUILD, self.dir, flush_ms))
        self.workers.append(w)
        w.sql("PRAGMA journal_mode=WAL")
        for sql in tables:
            w.sql(sql)


class Dust(System):
    """Members in a process each, in which its clients are threads. With `rtt_ms`, they reach each other through relays.
    `seed` is a database file, which is moved to the first member."""
    prefix: tuple[str, ...] = ()  # a command that runs each member

    def __init__(self, folder: str, members: int, lib: str = LIB, rtt_ms: float = 0, tables: tuple[str, ...] = (),
                 seed: str | None = None, flush_ms: float = 0):
        super().__init__("dust %d" % members, folder)
        self.lib, self.disk = lib, slow_flushes(BUILD, self.dir, flush_ms)
        self.binds = [address() for _ in range(members)]
        self.addresses = [address() for _ in range(members)] if rtt_ms else self.binds
        release()
        self.relays = [Relay(BUILD, a, b, rtt_ms) for a, b in zip(self.addresses, self.binds) if a != b]
        if seed:
            os.rename(seed, self.path(0))
        for i in range(members):
            w = self.member(i)
            w.sql(NO_LEASE)
            w.sql("SELECT dust_role()" if self.variables(i) else
                  "SELECT dust_start('%s')" % self.addresses[0] if i == 0 else
                  "SELECT dust_join('%s', '%s')" % (self.addresses[i], self.addresses[0]))
            w.sql(NO_LEASE)
            for sql in tables if i == 0 else ():
                w.sql(sql)
        until("all members to vote", lambda: self.order()[0].one(
            "SELECT count(*) FROM dust_members WHERE role = 'voter'") == str(members))
        self.settle()

    def path(self, i: int) -> str:
        return os.path.join(self.dir, "%d.db" % i)

    def variables(self, i: int) -> dict[str, str]:
        """Without any, the member is started with dust_start or dust_join, which take no address to advertise."""
        return dict(DUST_DB=self.path(i), DUST_BIND=self.binds[i], DUST_ADVERTISE=self.addresses[i],
                    DUST_JOIN=self.addresses[0] if i else "") if self.relays else {}

    def member(self, i: int) -> Worker:
        w = Worker("bench-script", self.path(i), self.prefix, BENCH_LOAD=self.lib, **self.disk, **self.variables(i))
        self.workers.insert(i, w)
        return w

    def end(self) -> None:
        super().end()
        for relay in self.relays:
            relay.end()

    def leads(self, worker: Worker) -> bool:
        return worker.sql("SELECT dust_role()") == ["leader"]

    def settle(self) -> None:
        index = max(int(w.one("SELECT dust_index()")) for w in self.workers)  # a follower can be ahead of the leader
        if self.relays and any(w.one("SELECT dust_status('address')") not in self.addresses for w in self.workers):
            raise Failed("%s: this build ignores DUST_ADVERTISE, so it bypasses the delay. Omit --rtt-ms" % self.name)
        for w in self.workers:
            w.sql("SELECT dust_wait(%s, 60000)" % index)
        if len({w.one("SELECT dust_head()") for w in self.workers}) != 1:
            raise Failed("%s: the members are at different versions" % self.name)


def memory(pid: int) -> dict[str, int]:
    """Of a process, in bytes: its own resident memory (not files), and its shared memory."""
    found = {}
    with open("/proc/%d/status" % pid) as f:
        for line in f:
            name, _, rest = line.partition(":")
            if name in ("RssAnon", "RssShmem"):
                found[name] = int(rest.split()[0]) * 1024
    return found
