"""A member's program under `dust run --builtin-sqlite` (view_client.py), and the faults that are meant for it."""
import ctypes
import os
import random
import select
import signal
import threading

import cluster
import history
import static_sqlite
from view_client import CHECKPOINTS

HERE = os.path.dirname(os.path.abspath(__file__))
JOURNAL_MODES = ["wal"] * 9 + ["delete", "truncate", "persist"]
THREADS = 3
LINEARIZABLE_THREADS = 4
DYING_NS = 10**9


class View:
    def __init__(self, member):
        self.member, self.run = member, member.run
        self.process = None  # `dust run`, whose input and output are the program's
        self.pid = self.pidfd = None  # the program
        self.starts = 0
        self.random = random.Random("view/%d/%s" % (self.run.seed, member.name))

    def start(self):
        """Neighbours begin with different SQLites, and each start takes the other one."""
        assert self.process is None
        m = self.member
        self.starts += 1
        age = self.run.ages[(self.run.seed + ord(m.name) + self.starts) % len(self.run.ages)]
        # The member keeps the level, and a supervised server would inherit it.
        linearizable = (self.run.seed + ord(m.name)) % 3 == 0 and not self.run.supervises
        prefix = static_sqlite.view_of(m.path)
        if linearizable:
            prefix.insert(prefix.index("--"), "--consistency=linearizable")
        process = cluster.Worker(m.box_, m.name + "-view", load=False, env=m.environment(), prefix=prefix,
                                 python=static_sqlite.python(age))
        self.process, self.pidfd = process, None
        self.pid = process.py("result = os.getpid()")
        self.pidfd = os.pidfd_open(self.pid)
        process.py("sys.dont_write_bytecode = True; sys.path.insert(0, arg)", HERE)
        process.py("import view_client; view_client.start(**arg)", {
            "path": m.path, "history_path": m.box_.path("history-" + process.name),
            "who": "%s#%dv" % (m.name, self.starts), "seed": self.run.seed,
            "threads": LINEARIZABLE_THREADS if linearizable else THREADS, "linearizable": linearizable,
            "pause": self.run.pause, "age": age, "journal_mode": self.random.choice(JOURNAL_MODES)})

    def stop(self):
        return self.process.start("py", conn="main", code="import client; result = client.stop()")

    def kill_program(self):
        try:
            signal.pidfd_send_signal(self.pidfd, signal.SIGKILL)
        except ProcessLookupError:
            pass

    def kill(self, only=None):
        """Kills both, or only "the program" or "dust run", in which case the other one must end by itself."""
        process, self.process = self.process, None
        if process is None:
            return
        if not process.alive():
            self.run.violations.append("client: %s has ended by itself (%s): %s" % (
                process.name, process.p.returncode, "".join(process.stderr[-20:])))
        if self.pidfd is not None:
            if only != "the program":
                process.kill9()
            if only != "dust run":
                self.kill_program()
            ended = select.select([self.pidfd], [], [], 30 * cluster.SLOW)[0]
            try:
                cluster.wait_until("dust run ends", lambda: not process.alive())
            except cluster.Late:
                ended = False
            if not ended:
                self.run.violations.append("client: %s goes on after a kill of %s" % (process.name, only or "both"))
            self.kill_program()
            os.close(self.pidfd)
        process.kill9()
        with open(self.member.box_.path("stderr-" + process.name), "a") as file:
            file.writelines(process.stderr)


def pick(run):
    m = run.pick()
    return m if m is not None and m.view.process is not None else None


def signal_storm(run):
    """SIGURG at every thread of the program, some thousand times a second."""
    m = pick(run)
    if m is None:
        return
    pid, over, sent = m.view.pid, threading.Event(), 0
    threads = m.view.process.py("result = [t.native_id for t in threading.enumerate()]")
    process, tgkill = m.view.process, ctypes.CDLL(None).tgkill

    def storm():
        nonlocal sent
        while not over.wait(0.0002) and m.view.process is process:
            sent += sum(tgkill(pid, thread, signal.SIGURG) == 0 for thread in threads)

    sender = threading.Thread(target=storm, daemon=True)
    sender.start()
    yield m.name
    over.set()
    sender.join()
    yield "%d signals were sent" % sent


def kill_view(run):
    """kill -9 of the program or of its `dust run`. The member goes on, and Run.revive() starts them again."""
    m = pick(run)
    if m is None:
        return
    victim = run.random.choice(["the program", "dust run"])
    m.view.kill(only=victim)
    yield "%s on %s" % (victim, m.name)


def count(ops, ages):
    """What went through the view, for each SQLite."""
    names = ["operations", "commits", "commits with a rollback journal", "linearizable reads",
             *(kind + " checkpoints" for kind in CHECKPOINTS), "unknown"]
    counts = {age: dict.fromkeys(names, 0) for age in ages}
    for op in ops:
        if "sqlite" in op.what:
            mine = counts[op.what["sqlite"]]
            committed = op.outcome == "ok" and op.what["op"] in history.PLACED + ("add", "bump", "write")
            mine["operations"] += 1
            mine["commits"] += committed
            mine["commits with a rollback journal"] += committed and op.what["journal_mode"] != "wal"
            mine["linearizable reads"] += op.outcome == "ok" and op.what.get("level") == "linearizable"
            if op.what["op"] == "checkpoint" and op.outcome == "ok":  # it counts if it was complete, in WAL mode
                mine[op.what["kind"] + " checkpoints"] += not op.result["busy"] and op.result["frames"] >= 0
            mine["unknown"] += op.outcome == "unknown"
    return counts


def unexpected_errors(ops):
    """A fault may make it busy, fill the disk or fail an I/O. Between the death of `dust run` and its own, the program
    cannot open its journal either. Any other error means that the program saw something wrong."""
    ops = [op for op in ops if "sqlite" in op.what]

    def is_expected(op):
        if op.result["error"] == "SQLITE_CANTOPEN":
            later = [other for other in ops if other.who == op.who and other.start > op.end]
            return all(other.outcome != "ok" and other.start - op.end < DYING_NS for other in later)
        return op.result["error"].startswith(("SQLITE_BUSY", "SQLITE_FULL", "SQLITE_IOERR"))

    return ["view: %s (%s) got %s: %s" % (op.id, op.what, op.result["error"], op.result["text"]) for op in ops
            if "error" in op.result and not is_expected(op)]
