"""Machines that are set up as the manual's recipes say, on which an operator types commands."""
import contextlib
import json
import os
import shutil
import sqlite3
import struct
import subprocess
from pathlib import Path

from cluster import DUST, LIB, SLOW, Late, wait_until
from machines import Machine, Site

ROWS = 20
PRELOAD = os.path.join(os.path.dirname(LIB), "tests", "libfaults_preload.so")
FAULTS = {"clock_ms": (8, "<q"), "slow_log_ms": (24, "<i"), "flush_ms": (40, "<i")}  # tests/faults/preload.c

# Its argument has to survive the way through the doctor.
PROGRAM = "sh server 'it'\\''s\ntwo lines' ''"
SERVER = """
[ -z "$LIBDUST_RUN_DATA" ] || sqlite3 -readonly data/app.db "PRAGMA user_version" > /dev/null
[ $# = 2 ] && [ "$1" = "it's
two lines" ] && [ ! -e broken ] || exit 9
[ ! -e work ] || . ./work
exec sleep 1000
"""


def make_database(path, rows=ROWS):
    with contextlib.closing(sqlite3.connect(path)) as db, db:
        db.execute("CREATE TABLE kept(x)")
        db.executemany("INSERT INTO kept VALUES(?)", [(n,) for n in range(rows)])


class RemedyMachine(Machine):
    def __init__(self, *place, site):
        super().__init__(*place)
        self.site, self.data, self.key = site, self.folder / "data", self.folder / "cluster.key"
        self.data.mkdir()
        shutil.copy(self.box.keyfile, self.key)
        (self.folder / "server").write_text(SERVER)
        self.env = {"DUST_BIND": self.address, "DUST_JOIN": ",".join(self.founders), "DUST_KEYFILE": str(self.key),
                    "DUST_BOOTSTRAP_EXPECT": str(len(self.founders)), "DUST_SCRUB_INTERVAL": "1h"}
        self.use(DUST)

    def use(self, dust):
        self.env["PATH"] = f"{self.folder}:{os.path.dirname(dust)}:/usr/bin:/bin"

    def install(self, name, script):
        """By another process, because a child of another thread could inherit the open file, and keep it busy."""
        subprocess.run(["sh", "-c", 'cat > "$0"; chmod +x "$0"', self.folder / name], input=script.encode(), check=True)

    def argv(self, line):
        """Its commands are lines for the shell."""
        return super().argv("sh", "-c", line)

    def type(self, command):
        """As often as an election makes that necessary."""
        tries = []

        def succeeds():
            tries.append(self.attempt(command))
            return tries[-1].returncode == 0
        try:
            wait_until(command, succeeds, every=0.4)
        finally:
            assert tries[-1].returncode == 0, tries[-1]
        return tries[-1].stdout

    def serve(self, flags=""):
        return self.spawn(f"exec dust serve {self.site.path} {flags}")

    def run(self, flags="", db=None, lock="app"):
        data = "--data data" if self.site.has_data_flag and not db else f"--db '{db or self.site.db}'"
        return self.spawn(f"exec dust run {data} --lock {lock} {flags} -- {PROGRAM}")

    def start(self, flags=""):
        return self.serve(flags) if self.site.is_served else self.run(flags)

    def rerun(self, *args, **options):
        self.stop()
        self.run(*args, **options)

    def await_ready(self):
        if not self.prefix:  # this is cheaper to ask
            wait_until("it listens", (self.folder / self.site.data_directory / "socket").exists, 60, 0.1)
        self.type(f"exec dust ready {self.site.path}")

    def sql(self, text, name="app.db"):
        return [list(row.values()) for row in json.loads(self.type(f'exec dust sql --json "{text}" data/{name}'))]

    def findings(self):
        """None if the doctor could not look."""
        done = self.attempt(f"exec dust doctor --json --timeout {int(2000 * SLOW)} {self.site.path}")
        return json.loads(done.stdout) if done.returncode < 3 else None

    def finds(self, check, text="", timeout=60):
        seen = []

        def find():
            seen[:] = self.findings() or []
            return [f for f in seen if f["check"] == check and text in f["problem"] + f["advice"] + f["command"]]
        with contextlib.suppress(Late):
            return wait_until(check, find, timeout, every=timeout / 60)[0]
        raise Late(f"{self.folder} finds no {check} with {text!r}, but {seen}")

    def preload_faults(self, below):
        (self.folder / "control").write_bytes(bytes(4096))
        self.env |= {"LD_PRELOAD": ":".join(filter(None, [os.environ.get("DUST_PRELOAD"), PRELOAD])),
                     "FAULTS_DIR": f"{self.folder}/{below}", "FAULTS_CONTROL": f"{self.folder}/control"}

    def set_fault(self, name, value):
        offset, form = FAULTS[name]
        with open(self.folder / "control", "r+b") as file:
            os.pwrite(file.fileno(), struct.pack(form, value), offset)


class RemedySite(Site):
    """The first machine has the database at the start."""

    def __init__(self, box, n, way, layout):
        self.folder = Path(box.path(f"{way}-{layout}"))
        super().__init__(box, [f"{self.folder.name}/m{i}" for i in range(n)], RemedyMachine, site=self)
        self.is_served, self.is_directory = way == "serve", layout == "directory"
        self.has_data_flag = way == "data"
        self.selection_flag = "--data" if self.has_data_flag else "--db"
        self.path, self.db = ("data", "data/*.db") if self.is_directory else ("data/app.db", "data/app.db")
        self.data_directory = "data/.member-dust" if self.is_directory else "data/app.db-dust"
        self.databases = ["app.db"]
        self.at_end = contextlib.ExitStack()
        make_database(self[0].data / "app.db")

    def add_machine(self):
        return self.add(f"{self.folder.name}/m{len(self)}")

    def start(self, flags=""):
        for machine in self:
            machine.start(flags)
        return self.formed()

    def formed(self):
        self.check_rows(self[:1])
        query = "SELECT count(*) FROM dust_members WHERE role = 'voter'"
        for machine in self[1:]:
            machine.await_ready()
            wait_until("all vote", lambda m=machine: m.sql(query) == [[len(self)]], every=0.5)
        return self

    def start_programs(self, flags=""):
        """Under `dust serve`, the program runs beside it."""
        if self.is_served:
            self.start()
        for machine in self:
            machine.run(flags)
        return self if self.is_served else self.formed()

    def holder_first(self):
        def holders():
            return [m for m in self if m.processes and not m.attempt(f"dust ready --lock app {self.path}").returncode]
        holder = wait_until("the program runs", holders, 60, 0.4)[0]
        return [holder, *(m for m in self if m is not holder)]

    def await_records(self, machine):
        query = "SELECT count(DISTINCT member) FROM dust_starts WHERE kind IN ('serve', 'run', 'service', 'lock')"
        wait_until("it knows how all were started", lambda: machine.sql(query) == [[len(self)]], every=0.7)

    def add_database(self, machine):
        make_database(machine.data / "extra.db")
        machine.type(f"dust run --db data/extra.db --member {self.path} -- true")
        self.databases.append("extra.db")

    def check_rows(self, machines=None):
        for machine in machines or self:
            machine.await_ready()
            for name in self.databases:
                if not machine.prefix:
                    wait_until(name + " is there", (machine.data / f"{name}-dust").exists, every=0.1)
                assert machine.sql("SELECT count(*) FROM kept", name) == [[ROWS]]

    def close(self):
        with self.at_end:
            super().close()
