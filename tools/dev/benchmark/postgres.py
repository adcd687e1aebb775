"""PostgreSQL with two standbys, as a system to measure, and pgbench as its client.

A commit returns once the primary and one standby have flushed it, which is what a majority of three members gives.
Apart from replication and the number of connections, the settings are those that initdb chooses. The servers belong
to this run alone: they have their own directories, ports on loopback and password."""
import contextlib
import math
import os
import pwd
import secrets
import signal
import subprocess
from collections.abc import Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from flushes import slow_flushes
from relay import Relay
from report import ratio
from systems import BUILD, ROOT, Failed, System, address, release, until
from workloads import ACCOUNTS, SEEDS, SELECT, WORK, Samples, Workload, check, totals

STANDBYS = 2
CLIENTS_MAX = 1024
CONNECT_S = 0.75  # pgbench's time includes opening its connections; the rest of this is its warm-up
TABLES = f"""
    CREATE TABLE history(id bigserial PRIMARY KEY, note text);
    CREATE TABLE accounts(id int PRIMARY KEY, balance int, filler text);
    CREATE TABLE tills(id int PRIMARY KEY, balance int);
    CREATE TABLE events(id bigint PRIMARY KEY, note text);
    INSERT INTO history(note) SELECT 'entry' FROM generate_series(1, {ACCOUNTS});
    INSERT INTO accounts SELECT id, 0, repeat(' ', 80) FROM history;
    INSERT INTO tills SELECT generate_series(0, 10), 0;
    ANALYZE"""


def programs() -> Path | None:
    """The directory with the programs that tools/bench has installed."""
    folder = Path(ROOT, "build/postgres/bin")
    return folder if (folder / "postgres").exists() else None


def pipeline(statements: Sequence[str]) -> list[str]:
    """The client sends them all before it waits for an answer."""
    lines = [sql + ";" for sql in statements]
    return [r"\startpipeline", *lines, r"\endpipeline"] if len(lines) > 1 else lines


def script(workload: Workload, is_interactive: bool = False) -> str:
    """The workload in pgbench's language. A row is locked when it is read only if the new value depends on it.

    A transaction is one pipeline, in which the server computes the new value. If the application works on what it has
    read, the client needs the value, and pgbench cannot take one out of a pipeline. Then only the rest is one.
    An interactive client waits for each statement."""
    locks = any("?2" in sql for sql in workload.statements)
    statements = [sql + " FOR UPDATE" * (locks and sql == SELECT) for sql in workload.statements]
    if is_interactive:
        lines = [sql + (r" \gset" if sql.startswith(SELECT) else ";") for sql in statements]
    elif WORK in statements:
        at = statements.index(WORK)
        lines = [*pipeline(statements[:at - 1]), statements[at - 1] + r" \gset", WORK, *pipeline(statements[at + 1:])]
    else:
        lines = pipeline(statements)
    if any("?3" in sql for sql in statements):
        # pgbench's clients share no counter. So each counts for itself, and their ids interleave.
        lines = [rf"\set round :round + {CLIENTS_MAX}", r"\set id :round + :client_id", *lines]
    text = "\n".join([rf"\set key random(1, {ACCOUNTS})", *lines, ""]).replace("BEGIN IMMEDIATE", "BEGIN")
    text = text.replace("?1", ":key").replace("?3", ":id")
    return text.replace("?2", ":balance" if is_interactive or WORK in statements else "balance")


class Postgres(System):
    """`ports` has the primary's first. With `rtt_ms`, each standby reaches the primary through a relay."""

    def __init__(self, stack: contextlib.ExitStack, folder: str, rtt_ms: float, clients: int, flush_ms: float = 0):
        if (found := programs()) is None:
            raise Failed("this group needs PostgreSQL: run tools/dev/fetch-conda postgres")
        super().__init__("PostgreSQL", folder)
        self.relays: list[Relay] = []
        stack.callback(self.end)
        self.programs, self.password = found, secrets.token_hex(16)
        # None of the user's PG... variables may redirect a client or change a setting.
        self.how: dict[str, Any] = {"cwd": self.dir, "stdin": subprocess.DEVNULL, "env": {
            "PATH": os.defpath, "LC_ALL": "C", "PGHOST": "127.0.0.1", "PGUSER": "bench", "PGDATABASE": "postgres",
            "PGPASSWORD": self.password}}
        if os.getuid() == 0:  # PostgreSQL refuses to run as root
            user = pwd.getpwnam("nobody")
            os.chown(self.dir, user.pw_uid, user.pw_gid)
            self.how.update(user=user.pw_uid, group=user.pw_gid, extra_groups=[])
        if subprocess.run(["test", "-x", found / "postgres"], **self.how).returncode != 0:
            # The user nobody cannot enter a checkout in /root, and a copy of the programs would still look there.
            self.programs = Path(folder, "postgres/bin")
            self.run(Path(ROOT, "tools/dev/fetch-conda"), "postgres", how={"env": dict(os.environ, FETCH_INTO=folder)})
        self._create(clients)
        self.disk = slow_flushes(BUILD, self.dir, flush_ms)
        binds = [address() for _ in range(1 + STANDBYS)]
        upstreams = [address() if rtt_ms else binds[0] for _ in range(STANDBYS)]
        release()
        self.ports = [bind.rpartition(":")[2] for bind in binds]
        self.relays = [Relay(BUILD, upstream, binds[0], rtt_ms) for upstream in upstreams if rtt_ms]
        self._start(0)
        for i, upstream in enumerate(upstreams, 1):
            Path(self.dir, str(i), "standby.signal").touch()
            self._start(i, "-c", f"primary_conninfo=port={upstream.rpartition(':')[2]}")
        until("both standbys to count for commits", lambda: self.sql(
            0, "SELECT count(*) FROM pg_stat_replication WHERE sync_state = 'quorum'") == str(STANDBYS))
        self.sql(0, TABLES)

    def run(self, program: str | Path, *arguments: str, how: dict[str, Any] | None = None) -> str:
        done = subprocess.run([self.programs / program, *arguments], capture_output=True, text=True, **how or self.how)
        if done.returncode != 0:
            raise Failed(f"{program}: {done.stderr.strip()[-600:]}")
        return str(done.stdout).strip()

    def sql(self, member: int, sql: str) -> str:
        return self.run("psql", "-XAtq", "-p", self.ports[member], "-c", sql)

    def _create(self, clients: int) -> None:
        if subprocess.run(["test", "-w", self.dir], **self.how).returncode != 0:
            raise Failed(f"PostgreSQL runs as the user nobody, who cannot reach {self.dir}; choose another --dir")
        Path(self.dir, "password").write_text(self.password)
        Path(self.dir, "password").chmod(0o644)  # the directory is private
        self.run("initdb", "--no-sync", "--auth=md5", "--username=bench", "--pwfile=password", "0")
        with open(Path(self.dir, "0", "postgresql.conf"), "a") as settings:
            settings.write("listen_addresses = '127.0.0.1'\nunix_socket_directories = ''\nwal_keep_size = 1GB\n"
                           f"synchronous_standby_names = 'ANY 1 (*)'\nmax_connections = {100 + clients}\n")
        for i in range(1, 1 + STANDBYS):
            self.run("/bin/cp", "-a", "0", str(i))

    def _start(self, member: int, *arguments: str) -> None:
        log = Path(self.dir, f"log{member}")
        with open(log, "w") as output:
            server = subprocess.Popen([self.programs / "postgres", "-D", str(member), "-p", self.ports[member],
                                       *arguments], stdout=output, stderr=output,
                                      **{**self.how, "env": self.how["env"] | self.disk})
        self.servers.append(server)

        def ready() -> bool:
            if server.poll() is not None:
                raise Failed(f"postgres exited with status {server.returncode}: {log.read_text()[-600:]}")
            return "ready to accept" in log.read_text()

        until("PostgreSQL to start", ready)

    def settle(self) -> None:
        position = self.sql(0, "SELECT pg_current_wal_flush_lsn()")
        caught_up = f"SELECT pg_last_wal_replay_lsn() >= '{position}'"
        for i in range(1, 1 + STANDBYS):
            until("a standby to catch up", lambda: self.sql(i, caught_up) == "t")

    def on_each(self, sql: str) -> list[str]:
        return [self.sql(i, sql) for i in range(len(self.ports))]

    def end(self) -> None:
        for server in self.servers:
            server.send_signal(signal.SIGQUIT)  # without a last checkpoint
        super().end()
        for relay in self.relays:
            relay.end()


@dataclass
class Pgbench:
    """One workload on the primary. pgbench logs each transaction, so they are counted and timed as script.c does it."""
    system: Postgres
    workload: Workload
    writers: int
    relay: str = ""  # the address of one that leads to the primary; the clients behind it are interactive
    samples: Samples = field(default_factory=Samples)

    def _run(self, seconds: float) -> list[tuple[int, int]]:
        """The start and the end of each commit, in µs."""
        folder = Path(self.system.dir)
        (folder / "script.sql").write_text(script(self.workload, is_interactive=bool(self.relay)))
        (folder / "script.sql").chmod(0o644)
        threads = min(self.writers, len(os.sched_getaffinity(0)))
        port = self.relay.rpartition(":")[2] or self.system.ports[0]
        self.system.run("pgbench", "--no-vacuum", "--protocol=prepared", "--file=script.sql", "--log",
                        f"--port={port}", f"--client={self.writers}", f"--jobs={threads}",
                        f"--time={math.ceil(seconds + CONNECT_S)}", f"--define=round={next(SEEDS) << 32}")
        times = []
        for log in folder.glob("pgbench_log.*"):
            for line in log.read_text().splitlines():
                _, _, latency_us, _, ended_s, ended_us = line.split()
                if not latency_us.isdigit():
                    raise Failed(f"pgbench, {self.workload.title}: a transaction failed")
                ended = int(ended_s) * 1000000 + int(ended_us)
                times.append((ended - int(latency_us), ended))
            log.unlink()
        return times

    def measure(self, seconds: float) -> None:
        """Adds one repetition to the samples, and checks the data."""
        before = totals(self.system)[0]
        times = self._run(seconds)
        check(self.system, self.workload.title, before, self.workload.adds, len(times))
        if not times:
            raise Failed(f"pgbench, {self.workload.title}: no transaction ran; the machine is too busy")
        until_us = max(times)[0]  # the last start; after it, the writers stop one by one
        from_us = max(until_us - seconds * 1e6, min(times)[0])
        measured = sum(from_us <= ended < until_us for _, ended in times)
        self.samples.rates.append(ratio(measured * 1e6, until_us - from_us))
        self.samples.latencies_ms.extend((ended - begun) / 1e3 for begun, ended in times if ended >= from_us)
