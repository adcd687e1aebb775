#!/usr/bin/python3
"""Makes tests/stored/VERSION.tar.xz with that release's build: make.py VERSION BUILD_DIRECTORY. See README.md."""
import json
import os
import shutil
import socket
import subprocess
import sys
import time
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[1] / "lib"))
sys.path.insert(0, str(Path(__file__).resolve().parents[1] / "archive"))

import raftlog  # noqa: E402
import stored  # noqa: E402
from backups import clock  # noqa: E402
from cluster import ROOT, Box, wait_until  # noqa: E402
from machines import Machine  # noqa: E402

TOP = Path("/mnt")  # in a namespace, so that the members record nothing of this machine
DUST = TOP / "bin/dust"
KEY = "dust-key-1:" + "00" * 32 + "\n"
SCENES = []

SCHEMA = """
    CREATE TABLE t(x); CREATE INDEX by_x ON t(x); PRAGMA user_version = 7;
    WITH RECURSIVE n(i) AS (VALUES(1) UNION ALL SELECT i + 1 FROM n WHERE i < 300)
        INSERT INTO t SELECT printf('row %040d', i) FROM n"""
CHANGES = ["DELETE FROM t WHERE rowid % 3 = 0", "UPDATE t SET x = upper(x) WHERE rowid < 50",
           "INSERT INTO t VALUES(printf('%.20000c', 'x')), (x'00ff'), (1.5), (NULL)"]

# Files of each kind. The large one has several chunks, and the edit in its middle becomes a delta.
UPLOADS = """
    mkdir -p up/empty; ln -s up/photo.1 link; : > zero; echo mine > up/report.log
    for n in 1 2 3 4 5 6; do yes photo $n | head -c 40000 > up/photo.$n; done
    yes large file | head -c 1200000 > large; chmod 600 up/photo.2; chmod 755 up/photo.3"""
EDITS = """
    rm up/photo.4; mv up/photo.5 up/moved
    printf edit | dd of=large bs=1 seek=500000 conv=notrunc,fsync status=none"""


def scene(since="0.1.0", only=None):
    def register(make):
        SCENES.append((make, since, only))
    return register


class Maker(Machine):
    def says(self, text):
        """Fails at once if the release has refused its command."""
        wait_until(f"{self.name} says {text!r}", lambda: text in self.log() or not self.process.alive(), 90)
        assert self.process.alive()
        return self


def sqlite(name, sql):
    return f'sqlite3 -init /dev/null {name} ".timeout 30000" "{sql}"\n'


class Scene:
    """A folder of the fixture. Whatever is done to a member's data is also done without dust, in `plain`."""

    def __init__(self, box, version):
        self.box, self.version, self.folder = box, version, Path(box.dir)
        self.machines, self.answers = [], []
        self.plain = Machine(box, "plain")
        self.key = self.folder / "key"
        self.key.write_text(KEY)
        self.key.chmod(0o600)
        self.no_checkpoints = ["--checkpoint-age", "0"] * self.has("0.2.0")
        self.archive = ["--archive", f"file://{self.folder}/archive"]

    def has(self, version):
        return stored.number_of(self.version) >= stored.number_of(version)

    def machine(self, name):
        machine = Maker(self.box, name, f"127.0.0.1:{4001 + len(self.machines)}")
        machine.env["LD_LIBRARY_PATH"] = str(DUST.parent)
        (machine.folder / "data").mkdir()
        self.machines.append(machine)
        return machine

    def plainly(self, script):
        self.plain.output_of("sh", "-ec", script)

    def sql(self, machine, name, text):
        machine.output_of(DUST, "sql", text, "data/" + name)
        self.plainly(sqlite(name, text))

    def run(self, machine, flags, script):
        machine.output_of(DUST, "run", *flags, "--", "sh", "-ec", "cd data\n" + script)
        self.plainly(script)

    def start_program(self, machine, flags, script):
        """It stays until its machine is killed."""
        machine.spawn(DUST, "run", *flags, "--", "sh", "-ec", f"cd data\n{script}\necho all is done >&2; exec cat")
        machine.says("all is done")
        self.plainly(script)

    def ask(self, machine, path, query):
        return json.loads(machine.output_of(DUST, "sql", "--json", query, path))

    def remember(self, machine, path, query):
        """Later releases have to give the same answer."""
        self.answers.append([machine.name, path, query, self.ask(machine, path, query)])

    def upload(self, machine, path, *flags):
        machine.output_of(DUST, "archive", path, "--to", self.archive[1], "--once", *flags)

    def finish(self):
        for machine in self.machines:
            machine.kill()
        (self.folder / "facts.json").write_text(json.dumps({"time": time.time(), "answers": self.answers}, indent=1))


def single_member(s):
    a = s.machine("a")
    a.output_of(DUST, "start", "data/app.db", "--bind", a.address)
    s.sql(a, "app.db", SCHEMA)
    a.spawn(DUST, "serve", "data/app.db", *s.no_checkpoints)
    a.says("members: ")
    for change in CHANGES:
        s.sql(a, "app.db", change)
    return a


@scene()
def killed(s):
    """A single member without a key file. Its last commits are only in its log."""
    single_member(s)


@scene()
def stopped(s):
    assert single_member(s).stop() == 0


@scene(since="0.9.0")
def summed(s):
    """The same, after transactions so large that its log and its snapshot have format 2."""
    a = single_member(s)
    while not raftlog.log(a.folder / "data/app.db-dust/raft")[-1].is_summed:
        for letter in "xy":
            s.sql(a, "app.db", f"CREATE TABLE large AS SELECT printf('%.3000000c', '{letter}') AS x")
            s.sql(a, "app.db", "DROP TABLE large")
    for change in CHANGES:
        s.sql(a, "app.db", change)


@scene()
def cluster(s):
    """Three voters and a spare, which are killed. The voter c has missed the last commits."""
    a, b, c = voters = [s.machine(name) for name in "abc"]
    flags = ["--keyfile", s.key, *s.no_checkpoints]
    if s.has("0.2.0"):
        flags += ["--consistency", "linearizable", "--transactions", "auto" if s.has("0.3.0") else "immediate"]
    feed = ["--changes"] if s.has("0.3.0") else []
    a.spawn(DUST, "serve", "data/app.db", "--bind", a.address, *flags, *feed)
    a.says("members: ")
    for m in b, c:
        m.spawn(DUST, "serve", "data/app.db", "--bind", m.address, "--join", a.address, *flags)
        m.says("members: ")
    if s.has("0.4.0"):
        spare = s.machine("spare")
        spare.spawn(DUST, "serve", "data/app.db", "--bind", spare.address, "--join", a.address, "--role", "spare",
                    *flags)
        spare.says("members: ")
    count = "SELECT count(*) AS n FROM dust_members WHERE role = 'voter'"
    wait_until("three vote", lambda: s.ask(a, "data/app.db", count) == [{"n": 3}])

    s.sql(a, "app.db", SCHEMA)
    if s.has("0.3.0"):
        s.run(a, ["--db", "data/*.db", "--lock", "job"], sqlite("queue.db", SCHEMA) + sqlite("former.db", SCHEMA))
    for m in voters:
        s.ask(m, "data/app.db", "SELECT count(*) FROM t")
        s.ask(m, "data/app.db", "SELECT dust_checkpoint()")
    if s.has("0.2.0"):
        s.upload(a, "data/app.db", "--archive-key", s.key)
    if s.has("0.4.0"):
        s.run(a, ["--db", "data/*.db"], "mv former.db renamed.db\n" + sqlite("gone.db", SCHEMA) + "rm gone.db")

    c.kill()
    for name in sorted(path.name for path in s.plain.folder.iterdir()):
        for change in CHANGES:
            s.sql(b, name, change)
    s.remember(a, "data/app.db", "SELECT id, address, role FROM dust_members ORDER BY id")
    if s.has("0.2.0"):
        s.remember(b, "data/app.db", "PRAGMA dust_transactions")
        s.upload(b, "data/app.db", "--archive-key", s.key)
    if s.has("0.3.0"):
        s.remember(a, "data/app.db", "SELECT name FROM dust_databases ORDER BY name")
        a.spawn(DUST, "run", "--db", "data/app.db", "--lock", "job", "--", "sh", "-c", "echo holds >&2; exec cat")
        a.says("holds\n")
        s.remember(a, "data/app.db", "SELECT name, member, token FROM dust_locks")
        (s.folder / "events").write_text(a.output_of(DUST, "changes", "data/app.db"))


def application(s):
    """Returns its machine and its flags, after one run and an orderly stop."""
    a = s.machine("a")
    a.env["LIBDUST_PACK_BYTES"] = str(1 << 16)
    if s.has("0.6.0"):
        (a.folder / "app.conf").write_text(f"# A file of flags\n--data {a.folder}/data\n--bind {a.address}\n")
        flags = ["--config", "./app.conf"]
    else:
        flags = ["--db", "data/*.db", "--lock", "app", "--files", "data", "--files-exclude", "data/*.log",
                 "--bind", a.address]
    flags += [*s.archive, *s.no_checkpoints]
    s.start_program(a, flags, UPLOADS + "\n" + sqlite("app.db", SCHEMA) + sqlite("up/former.db", SCHEMA))
    a.stop()
    return a, flags


@scene(since="0.5.0")
def files(s):
    """A single member with a store of files, which is killed, and its backup."""
    a, flags = application(s)
    s.start_program(a, flags, f"{EDITS}\nmv up/former.db queue.db\n" + sqlite("app.db", ";".join(CHANGES)))
    a.output_of(DUST, "backup", "../backup", "data")
    index = s.ask(a, "data/app.db", "SELECT max(idx) AS n FROM dust_log WHERE id IS NOT NULL")[0]["n"]
    query = f"SELECT count(*) AS n FROM dust_archives WHERE archived_index >= {index}"
    wait_until("all is archived", lambda: s.ask(a, "data/app.db", query) == [{"n": 1}])


@scene(since="0.6.0")
def paused(s):
    """The same member is killed in a pause, in which the data was changed."""
    a, flags = application(s)
    s.start_program(a, flags, "true")
    a.output_of(DUST, "pause", "data")
    script = f"{EDITS}\n" + sqlite("app.db", ";".join(CHANGES))
    a.output_of(DUST, "exec", "data", "--", "sh", "-ec", "cd data\n" + script)
    s.plainly(script)


@scene(since="0.2.0")
def generations(s):
    """An archive that a second cluster has continued. Each value has a log object of its own."""
    for value, name in enumerate("ab"):
        m = s.machine(name)
        m.spawn(DUST, "serve", "data/app.db", "--bind", m.address, *s.archive, "--restore-if-empty")
        m.says("is complete")
        s.sql(m, "app.db", f"CREATE TABLE IF NOT EXISTS t(x); INSERT INTO t VALUES({value})")
        assert m.stop() == 0
    for value in 2, 3, 4:
        s.sql(m, "app.db", f"INSERT INTO t VALUES({value})")
        s.upload(m, "data/app.db")
    shutil.rmtree(s.machines[0].folder)


def diary(s, keep):
    """An archive of several weeks, from before the retention was recorded."""
    a = s.machine("a")
    a.output_of(DUST, "start", "data/app.db", "--bind", a.address)
    for day in -25.5, -20, -10, -5, -1:
        a.env |= clock(f"{round(day * 86400):+}")
        s.sql(a, "app.db", f"CREATE TABLE IF NOT EXISTS t(x); INSERT INTO t VALUES({day})")
        s.upload(a, "data/app.db", "--keep", keep)


@scene(only="0.2.0")
def keep_30d(s):
    diary(s, "30d")


@scene(only="0.2.0")
def keep_7d(s):
    diary(s, "7d")


@scene(only="0.3.0")
def unused(s):
    """The mark of a file before its first use. That of `b` has got data since."""
    for m in s.machine("a"), s.machine("b"):
        s.run(m, ["--db", "data/app.db", "--bind", m.address, "--lock", "app"], "true")
    s.sql(m, "app.db", "CREATE TABLE t(x)")


@scene(only="0.3.0")
def patterns(s):
    """The ways in which a pattern has chosen its first database."""
    files = ["main.db", "queue.db"]
    for way in "member", "lock", "largest", "opened", "each":
        m = s.machine(way)
        flags = ["--bind", m.address, *["--lock", "app"] * (way == "lock")]
        names = files
        if way == "member":
            m.output_of(DUST, "start", "data/main.db", "--bind", m.address)
        if way == "largest":
            m.output_of("sh", "-c", sqlite("data/queue.db", "CREATE TABLE t(x)"))
        if way == "each":
            flags = []
            names = [f"'file:{name}?bind=127.0.0.1:{port}'" for port, name in enumerate(files, 4101)]
        script = "".join(sqlite(name, "CREATE TABLE IF NOT EXISTS t(x); INSERT INTO t VALUES(1)") for name in names)
        m.output_of(DUST, "run", "--db", "data/*.db", *flags, "--", "sh", "-ec", "cd data\n" + script)
        wait_until("it has stopped", lambda: not list(m.folder.glob("data/*-dust/socket")))  # noqa: B023


def make_scenes(version):
    for make, since, only in SCENES:
        if stored.number_of(version) < stored.number_of(since) or only not in (None, version):
            continue
        print(version, make.__name__, flush=True)
        with Box() as box:
            os.rmdir(box.dir)
            box.dir = str(TOP / "scenes" / make.__name__)
            os.makedirs(box.dir)
            made = Scene(box, version)
            try:
                make(made)
            except BaseException:
                print(*(machine.log() for machine in made.machines), file=sys.stderr)
                raise
            finally:
                made.finish()


def main(version, build):
    if os.getpid() != 1:
        os.execvp("unshare", ["unshare", "--map-root-user", "--mount-proc", "--net", "--uts", "--pid", "--fork",
                              "env", "-i", "PATH=/usr/bin:/usr/sbin", "DUST_KEEP=1", sys.executable, "-B", *sys.argv])
    socket.sethostname("example")
    subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
    subprocess.run(["mount", "-t", "tmpfs", "none", TOP], check=True)
    DUST.parent.mkdir()
    for file in [Path(build, "dust"), *Path(build).glob("libdust*.so")]:
        shutil.copy(file, DUST.parent)
    os.umask(0o022)
    make_scenes(version)

    for path in (TOP / "scenes").rglob("*"):
        if path.is_socket():
            path.unlink()
        elif path.is_file():
            assert os.fsencode(ROOT) not in path.read_bytes(), f"{path} names this checkout"
    for segment in (TOP / "scenes").rglob("raft/log-*"):  # 4 MiB each, and mostly zeros
        times = segment.stat()
        subprocess.run(["fallocate", "--dig-holes", segment], check=True)
        os.utime(segment, ns=(times.st_atime_ns, times.st_mtime_ns))
    subprocess.run(["tar", "--create", "--xz", "--format=posix", "--sparse", "--sort=name", "--numeric-owner",
                    "--pax-option=delete=atime,delete=ctime", "--file", stored.path_of(version),
                    "--directory", TOP / "scenes", *sorted(os.listdir(TOP / "scenes"))], check=True)


if __name__ == "__main__":
    if len(sys.argv) != 3:
        sys.exit(__doc__)
    main(*sys.argv[1:])
