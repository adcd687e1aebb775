"""With --supervise, each member has a server under `dust run --data --health`, which is hung and crashed.
Odd seeds give it the view. Every fifth seed has --db, --lock and --restart instead, as has a cluster of two releases.

Run as a program, this file is that server. It writes rows with its lock's token, and notes the acknowledged ones."""
import contextlib
import os
import re
import signal
import sqlite3
import sys
import threading
import time
from pathlib import Path

SCHEMA = "CREATE TABLE served(token, n)"
BAD_RELEASE = 42
BUSY_S = 20  # a writer that times out loses its place, so on a slow machine it must outwait the other clients
EVENTS = "program-events"  # a name that begins with a member's would be on its faulty disk
# Beside another library that stands in for open(), --data would always give the server the view.
WITHOUT_FAULTY_DISK = ["bash", "-c", 'LD_PRELOAD=${LD_PRELOAD/"$0"} exec "$@"']


def pulse(beat, told):
    while not told:
        Path(beat).touch()
        time.sleep(0.05)


def has_extension():
    with contextlib.closing(sqlite3.connect(":memory:")):
        return "/libdust.so" in Path("/proc/self/maps").read_text()


def serve(path, events, beat, broken):
    token, log = int(os.environ["DUST_LOCK_TOKEN"]), os.open(events, os.O_WRONLY | os.O_APPEND | os.O_CREAT)
    if os.path.exists(broken):
        sys.exit(BAD_RELEASE)
    told = []
    signal.signal(signal.SIGUSR1, lambda *_: told.append("deadlock"))
    db, n = None, 0
    Path(beat).touch()
    os.write(log, b"started %d %d\n" % (token, os.getpid()))
    threading.Thread(target=pulse, args=(beat, told), daemon=True).start()
    if has_extension():
        os.write(log, b"preloaded %d %d\n" % (token, os.getpid()))
    while not told:
        n += 1
        with contextlib.suppress(sqlite3.Error):
            db = db or sqlite3.connect(path, isolation_level=None, timeout=BUSY_S)
            db.execute("INSERT INTO served VALUES(?, ?)", (token, n))
            os.write(log, b"wrote %d %d\n" % (token, n))
        time.sleep(0.05)
    signal.signal(signal.SIGTERM, signal.SIG_IGN)
    with contextlib.suppress(sqlite3.Error, AttributeError):
        db.execute("BEGIN IMMEDIATE")  # it takes the cluster's write lock with it
    while True:
        signal.pause()


if __name__ == "__main__":
    serve(*sys.argv[1:])

import cluster  # noqa: E402
from tool import DUST  # noqa: E402


def descendants(pid):
    found = []
    with contextlib.suppress(OSError):
        for children in Path("/proc/%d/task" % pid).glob("*/children"):
            found += [each for child in map(int, children.read_text().split()) for each in [child, *descendants(child)]]
    return found


def is_running(pid):
    try:
        return Path("/proc/%d/stat" % pid).read_text().rpartition(") ")[2][0] != "Z"
    except OSError:
        return False


def send(pid, number):
    with contextlib.suppress(ProcessLookupError):
        os.kill(pid, number)


class Server:
    """One member's `dust run`."""

    def __init__(self, member):
        self.member, self.run, self.process = member, member.run, None
        self.beat, self.broken = (member.box_.path(kind + member.name) for kind in ("pulse-", "release-"))

    def data_flags(self):
        if self.run.has_older_flags:
            return ["--db", self.member.path, "--lock", "app", "--restart"]
        way = ["--builtin-sqlite"] if self.run.seed % 2 else []
        return ["--data", self.member.dir, *way]

    def entrypoint(self):
        faulty_disk = self.member.environment()["LD_PRELOAD"].split(":")[-1]
        return [*WITHOUT_FAULTY_DISK, faulty_disk]

    def start(self):
        m = self.member
        if self.run.supervises and self.process is None:
            self.process = cluster.Process(m.box_, [
                DUST, "run", *self.data_flags(), "--health", "rm " + self.beat, "--", *self.entrypoint(),
                cluster.PYTHON, "-B", __file__, m.path, m.box_.path(EVENTS), self.beat, self.broken],
                m.environment(), m.name + "-server")

    def kill(self):
        process, self.process = self.process, None
        if process is None:
            return
        if not process.alive() and self.member not in self.run.leaving:
            self.run.violations.append("server: the `dust run` of %s has ended (%s): %s" % (
                self.member.name, process.p.returncode, "".join(process.stderr[-20:])))
        below = descendants(process.pid) if process.alive() else []
        process.kill9()
        cluster.wait_until("its processes are gone", lambda: not any(map(is_running, below[:2])))
        with open(self.member.box_.path("stderr-" + process.name), "a") as file:
            file.writelines(process.stderr)


def events(run, kind):
    """A line may be cut short, by a kill or because it is being written."""
    with contextlib.suppress(FileNotFoundError):
        text = Path(run.box.path(EVENTS)).read_text()
        return [(int(token), int(number)) for token, number in re.findall(kind + r" (\d+) (\d+)\n", text)]
    return []


def active(run):
    """The member of the newest copy, its token and its pid, if that still runs."""
    token, pid = max(events(run, "started"), default=(0, 0))
    return next(((m, token, pid) for m in run.members if m.server.process is not None and
                 pid in descendants(m.server.process.pid)), None)


def await_successor(run, token, pid):
    """A back-off can hold it up for 30 s."""
    began = time.monotonic()
    cluster.wait_until("a later copy starts", lambda: max(events(run, "started"))[0] > token, 60, 0.05)
    if is_running(pid):
        run.violations.append("server: process %d runs beside a later copy" % pid)
    return time.monotonic() - began


def strike(run, kind, number, breaks=False):
    """These faults come alone, so the cluster has to replace the copy."""
    copy = active(run)
    if copy is None or len(run.up()) < len(run.members):
        return
    m, token, pid = copy
    others = [x for x in run.members if x is not m]
    broken = Path(run.random.choice(others).server.broken) if breaks else None
    if broken is not None:
        broken.touch()
    run.waiting.leave_unmeasured()
    send(pid, number)
    try:
        took = await_successor(run, token, pid)
        run.replaced.setdefault(kind, []).append(round(took, 1))
    except cluster.Late as e:
        run.violations.append("server: after a %s on %s: %s" % (kind, m.name, e))
        took = -1
    yield "on %s; the next copy started after %.1f s" % (m.name, took)
    if broken is not None:
        broken.unlink()


def hang_program(run):
    """SIGSTOP, or a deadlock in a transaction that ignores SIGTERM."""
    yield from strike(run, "hang", run.random.choice([signal.SIGSTOP, signal.SIGUSR1]))


def crash_program(run):
    """Half of the time, the release on another machine exits at once."""
    yield from strike(run, "crash", run.random.choice([signal.SIGKILL, signal.SIGSEGV]), run.random.random() < 0.5)


def kill_program(run):
    """A crash among the other faults."""
    copy = active(run)
    if copy is not None:
        send(copy[2], signal.SIGKILL)
        yield "on " + copy[0].name


FAULTS = [hang_program, crash_program, kill_program]
ALONE = [hang_program, crash_program]


def tell_clients(run, code):
    for process in [p for m in run.up() for p in [*m.processes(), m.view.process] if p is not None]:
        process.py("import client; client." + code, timeout=90)


def await_rows(run, what, has_rows):
    """If it takes long, the other clients rest, so that a slow machine is not taken for a server that cannot work."""
    with contextlib.suppress(cluster.Late):
        return cluster.wait_until(what, has_rows, 20, 0.2)
    run.say("   the clients rest until " + what)
    try:
        tell_clients(run, "running.clear()")
        return cluster.wait_until(what, has_rows, 90, 0.2)
    finally:
        tell_clients(run, "resume()")


def await_service(run):
    """After everything is healed."""
    if run.supervises:
        before = len(events(run, "wrote"))
        await_rows(run, "a copy serves", lambda: len(events(run, "wrote")) > before + 5)


def await_commits(run):
    """After the holder's `dust run --data` is killed, its machine refuses commits for a moment."""
    def commits(m):
        try:
            m.sql("PRAGMA application_id = %d" % ord(m.name))
        except cluster.SqlError as e:
            if not e.name.startswith("SQLITE_BUSY"):
                raise
            return False
        return True

    for m in run.members if run.supervises else []:
        cluster.wait_until(m.name + " commits", lambda m=m: commits(m), 60, 0.2)


def check(run):
    """No acknowledged row is lost, and none follows one of a later copy. Returns the notes."""
    rows = run.members[0].sql("SELECT token, n FROM served ORDER BY rowid", timeout=120)
    acknowledged = events(run, "wrote")
    lost = set(acknowledged) - set(rows)
    if lost:
        run.violations.append("server: acknowledged rows are lost: %s" % sorted(lost)[:10])
    if rows != sorted(set(rows)):
        run.violations.append("server: a row is there twice, or follows one of a later copy")
    return {"copies": len(events(run, "started")), "with libdust.so": len(events(run, "preloaded")),
            "acknowledged": len(acknowledged), "replaced after": run.replaced}
