"""Machines with nothing shared, each with `dust run --lock app`. The program runs the Python that it is
sent."""
import contextlib
import hashlib
import os
import signal
import stat
import subprocess
from pathlib import Path

from cluster import SLOW, Worker, address, wait_until
from programs import is_running, said, signal_all, tree
from tool import DUST

FILES = ("--files", "data")
STARTED = "the program has started"


def is_dusts(path):
    name = path.name.removesuffix("-journal")
    return name.endswith("-dust") or "-dropped-" in name or path.with_name(name + "-dust").exists()


def describe(folder):
    """Everything below the folder that is to be the same on each machine."""
    found = {}
    for path in sorted(Path(folder).iterdir()):
        if is_dusts(path):
            continue
        st = path.lstat()
        facts = [st.st_mode, st.st_uid, st.st_gid]
        if stat.S_ISDIR(st.st_mode):
            found[path.name] = [*facts, describe(path)]
        elif stat.S_ISLNK(st.st_mode):
            found[path.name] = [*facts, os.readlink(path)]
        elif stat.S_ISREG(st.st_mode):
            found[path.name] = [*facts, st.st_mtime_ns, hashlib.sha1(path.read_bytes()).hexdigest()]
    return found


def slow_watcher(box):
    """The environment for a `dust run` with slow_watcher.c."""
    library = box.path("slow_watcher.so")
    subprocess.run(["cc", "-shared", "-fPIC", Path(__file__).with_name("slow_watcher.c"), "-o", library], check=True)
    return {"LD_PRELOAD": f"{os.environ.get('DUST_PRELOAD', '')} {library}".strip()}


def kill_tree(process):
    """At one instant, as a machine's failure does."""
    pids, found = None, set()
    while found != pids and process.alive():
        with contextlib.suppress(FileNotFoundError, ProcessLookupError):  # a thread or a child has just ended
            pids, found = found, found | set(tree(process.pid))
            signal_all(found, signal.SIGSTOP)
    signal_all(found)
    process.p.wait()
    wait_until("its processes have gone", lambda: not any(map(is_running, found)))


class Machine:
    def __init__(self, box, name, flags):
        self.box, self.name, self.flags = box, name, flags
        self.folder = Path(box.path(name))
        self.data = self.folder / "data"
        self.data.mkdir(parents=True)
        self.run = None

    def start(self, *flags, env=None, prefix=()):
        self.run = Worker(self.box, self.name, load=False, env=env, prefix=[
            *prefix, "env", "-C", str(self.folder), DUST, "run", *self.flags, "--lock", "app", *flags, "--",
            "sh", "-c", f'echo {STARTED} >&2; exec "$@"', "sh"])
        self.starts_seen = 0

    def starts(self):
        return sum(STARTED in line for line in self.run.stderr) if self.run else 0

    def says(self, text):
        return said(self.run, text)

    def shell(self, script):
        """In the program, in `data`."""
        self.run.py("import subprocess; subprocess.run(['sh', '-ec', arg], cwd='data', check=True)", script)

    def commit(self):
        self.run.sql("INSERT INTO t VALUES(1)")

    def kill(self):
        kill_tree(self.run)
        self.run = None

    def stop(self):
        self.run.p.terminate()
        self.run.p.wait(60 * SLOW)
        self.run = None

    def set_aside(self):
        """The contents by path."""
        top = self.data / ".set-aside-dust"
        return {"/".join(path.relative_to(top).parts[2:]): path.read_text()
                for path in top.rglob("*") if path.is_file()}

    def await_files_of(self, other):
        def is_equal():
            try:
                return describe(self.data) == describe(other.data)
            except OSError:  # a file has gone meanwhile
                return False
        wait_until(f"{self.name} has the files of {other.name}", is_equal, 60, 0.1)


class Machines(list):
    def __init__(self, box, n=3, db="data/*.db"):
        self.addresses = [address() for _ in range(n)]
        cluster = ["--join", ",".join(self.addresses), "--bootstrap-expect", str(n)] if n > 1 else []
        super().__init__(Machine(box, f"m{i}", ["--db", db, "--bind", name, *cluster])
                         for i, name in enumerate(self.addresses))

    def start(self, *flags, **options):
        """Returns the holder."""
        for machine in self:
            machine.start(*flags, **options)
        return self.next_holder()

    def next_holder(self):
        """Waits for the next start of the program, and opens data/app.db in it."""
        holder = wait_until("the program starts",
                            lambda: [m for m in self if m.run and m.starts() > m.starts_seen], 90)[0]
        holder.starts_seen += 1
        holder.run.open(str(holder.data / "app.db"))
        holder.run.sql("CREATE TABLE IF NOT EXISTS t(x)")
        return holder

    def besides(self, *machines):
        return [m for m in self if m not in machines]
