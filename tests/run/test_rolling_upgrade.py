"""A cluster of the last release is upgraded one machine at a time, under writes, and each machine is killed for it."""
import json
from pathlib import Path

import pytest

import old_release
from cluster import DUST, PYTHON, plain, wait_until
from machines import Site
from settling import settle
from static_left_out import is_static

pytestmark = pytest.mark.skipif(is_static(), reason="it runs an older release")

DATA = ["--data", "data"]
FILES = ["--db", "data/*.db", "--lock", "app", "--files", "data"]
NO_LOCK = ["--db", "data/*.db"]  # the program runs on every machine, and has no files
DATABASES = ["app.db", "queue.db"]

# Each row names a file that was written before it. The program notes the commits that have returned.
PROGRAM = """
import itertools, os, signal, sqlite3, sys, time
has_files, machine = sys.argv[1] == "True", os.path.basename(os.getcwd())
notes = os.open("../acknowledged", os.O_WRONLY | os.O_APPEND)
dbs = {name: sqlite3.connect("data/" + name, isolation_level=None, timeout=60) for name in sys.argv[2:]}
for name in itertools.cycle(dbs):
    if os.path.exists("../stop"):
        break
    value = f"{machine}.{time.time_ns()}"
    try:
        if has_files:
            with open("data/" + value, "w") as file:
                file.write(value)
        dbs[name].execute("CREATE TABLE IF NOT EXISTS t(x)")
        dbs[name].execute("INSERT INTO t VALUES(?)", [value])
        os.write(notes, f"{name} {value}\\n".encode())
    except sqlite3.OperationalError as error:
        print("the program's write has failed:", error, file=sys.stderr)
    time.sleep(0.05)
print("the program has stopped writing", file=sys.stderr)
signal.pause()"""


class Upgrade(Site):
    def __init__(self, box, way, has_archive):
        super().__init__(box)
        self.has_lock, self.url = way != NO_LOCK, "file://" + box.path("archive") if has_archive else None
        self.flags = [*way, "--keyfile", box.make_key(), *["--archive", self.url] * has_archive]
        self.notes = Path(box.path("acknowledged"))
        self.notes.touch()

    def start(self, machine, dust):
        machine.command = dust
        (machine.folder / "data").mkdir(exist_ok=True)
        machine.spawn(dust, "run", *self.flags, *machine.member_flags(), "--", PYTHON, "-c", PROGRAM,
                      str(self.has_lock), *DATABASES)

    def acknowledged(self):
        """The database and the value of each commit."""
        return [line.split() for line in self.notes.read_text().split("\n")[:-1]]

    def await_writes(self, machine=None):
        """Returns the machine that has written last."""
        def writers():
            names = [value.partition(".")[0] for _, value in self.acknowledged()]
            return [name for name in names if machine is None or name == machine.name]

        goal = len(writers()) + 6
        wait_until("more commits", lambda: len(writers()) >= goal, 90)
        last = writers()[-1]
        return next(each for each in self if each.name == last)

    def await_voters(self):
        query = "SELECT count(*) AS n FROM dust_members WHERE role = 'voter' AND state = 'up'"
        for m in self:
            wait_until(m.name + " is ready", lambda: m.attempt(m.command, "ready", "data").returncode == 0, 90, 0.1)
            wait_until(m.name + " sees three voters", lambda: json.loads(
                m.attempt(m.command, "sql", "--json", query, "data").stdout or "[]") == [{"n": 3}], 90, 0.1)

    def begin(self):
        """Returns the lock's holder, if there is a lock."""
        for machine in self:
            self.start(machine, old_release.built("0.8.0", "dust"))
        self.await_voters()
        return self.await_writes()

    def kill_and_start_upgraded(self, machine):
        machine.kill()
        self.await_writes()
        self.start(machine, DUST)
        self.await_voters()
        self.await_writes(None if self.has_lock else machine)

    def content_of(self, folder):
        """The rows of a folder with plain databases. It must have the files that they name."""
        rows = [(name, x) for name in DATABASES for x, in plain(folder / name, "SELECT x FROM t ORDER BY rowid")]
        assert [plain(folder / name, "PRAGMA integrity_check") for name in DATABASES] == [[("ok",)]] * len(DATABASES)
        assert self.files_lacking(folder, rows) == []
        return rows

    def files_lacking(self, folder, rows):
        names = [value for _, value in rows] if self.has_lock else []
        return [name for name in names if not (folder / name).exists() or (folder / name).read_text() != name]

    def assert_nothing_is_lost(self):
        Path(self.box.path("stop")).touch()
        n_programs = 1 if self.has_lock else len(self)
        wait_until("the writes end", lambda: sum("has stopped writing" in m.log() for m in self) == n_programs, 90)
        settle(self)
        for machine in self:
            machine.output_of(DUST, "backup", "copy", "data")
        final, *others = [self.content_of(machine.folder / "copy") for machine in self]
        assert others == [final, final] and len(set(final)) == len(final)
        assert set(map(tuple, self.acknowledged())) - set(final) == set()
        for m in self:  # a waiting member looks for changes about once a second
            wait_until(m.name + " has written the files out", lambda: not self.files_lacking(m.folder / "data", final))
        if self.url:
            self.assert_archive_has(final)

    def assert_archive_has(self, final):
        m = self[0]
        query = """SELECT max(archived_index) >= (SELECT max(idx) FROM dust_log WHERE id IS NOT NULL) AS is_archived
                   FROM dust_archives"""
        wait_until("all is archived", lambda: json.loads(m.output_of(DUST, "sql", "--json", query, "data")) == [
            {"is_archived": 1}], 90, 0.1)
        m.output_of(DUST, "restore", self.url, "restored")
        assert self.content_of(m.folder / "restored") == final
        assert "ok: " in m.output_of(DUST, "verify", self.url)


def test_the_holder_is_upgraded_last(box):
    with Upgrade(box, DATA, has_archive=True) as site:
        holder = site.begin()
        for machine in [*site.besides(holder), holder]:
            site.kill_and_start_upgraded(machine)
        site.assert_nothing_is_lost()


@pytest.mark.second
@pytest.mark.parametrize("way, has_archive", [(DATA, True), (DATA, False), (FILES, True), (NO_LOCK, True),
                                              (NO_LOCK, False)],
                         ids=["data-archive", "data", "files-archive", "db-archive", "db"])
def test_the_holder_is_upgraded_first_and_killed_again(box, way, has_archive):
    """The second kill finds this release beside the last one."""
    with Upgrade(box, way, has_archive) as site:
        holder = site.begin()
        for machine in [holder, *site.besides(holder)]:
            site.kill_and_start_upgraded(machine)
            site.kill_and_start_upgraded(machine)
        site.assert_nothing_is_lost()


@pytest.mark.second
def test_the_doctors_of_both_releases_warn_of_nothing_new(box):
    """The upgraded members have auxiliary start records, which 0.8.0 must not take for services."""
    with Upgrade(box, [*DATA, "--changes"], has_archive=False) as site:
        def warnings(m):
            found = json.loads(m.attempt(m.command, "doctor", "--json", "data").stdout)
            return {f["check"] for f in found if f["level"] != "advice"} - {"versions"}

        holder = site.begin()
        for machine in site.besides(holder):
            machine.stop()
            site.start(machine, DUST)
            site.await_voters()
            query = "SELECT 1 FROM dust_starts WHERE kind IN ('feed', 'files') AND member = dust_id()"
            wait_until("it publishes", lambda: len(json.loads(
                machine.output_of(DUST, "sql", "--json", query, "data") or "[]")) == 2)
            for m in site:
                wait_until(m.name + " has no warning", lambda: warnings(m) == set(), every=0.5)
        assert "ignored" not in "".join(m.log() for m in site)


@pytest.mark.parametrize("is_service_old", [True, False], ids=["old-service", "old-command"])
def test_a_command_works_beside_the_service_of_the_other_release(box, is_service_old):
    old = old_release.built("0.8.0", "dust")
    service, command = (old, DUST) if is_service_old else (DUST, old)
    with Upgrade(box, DATA, has_archive=False) as site:
        for machine in site:
            site.start(machine, service)
        site.await_voters()
        holder = site.await_writes()
        query = "SELECT kind, name FROM dust_starts WHERE member = dust_id() AND kind = 'lock'"
        assert json.loads(holder.output_of(command, "sql", "--json", query, "data")) == [
            {"kind": "lock", "name": "app"}]
        assert "is paused" in holder.output_of(command, "pause", "data")
        holder.output_of(command, "resume", "data")
        site.await_writes()
