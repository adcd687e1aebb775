"""Clusters that start with `--restore-if-empty`, and applications beside them."""
import glob
import json
import os
import shutil
from pathlib import Path

from backups import Daemon, dust
from cluster import LIB, SHELL, Process, wait_until
from machines import Site


def remove_member(path):
    for name in glob.glob(glob.escape(path) + "*"):
        shutil.rmtree(name) if os.path.isdir(name) else os.remove(name)


class Application(Process):
    """The sqlite3 shell, which opens the database through dust and runs some SQL. `env` may make it a member."""

    def __init__(self, box, path, sql, env=None, loads_first=True):
        load, use = f".load {LIB}", f".open {path}"
        super().__init__(box, [SHELL, "-bail", ":memory:", *((load, use) if loads_first else (use, load)), sql],
                         {"DUST_DB": path, **(env or {})}, "application")

    def has_tried(self):
        """Returns when it has ended, or is waiting."""
        def is_waiting():
            try:
                return "libdust" in Path(f"/proc/{self.pid}/maps").read_text() and next(self._states()) == "S"
            except (OSError, StopIteration):
                return False
        wait_until("the application opens the database", lambda: not self.alive() or is_waiting())
        return self

    def result(self, warning=None):
        """Its output, or None if it has failed, or has printed anything but one line with that warning."""
        output = self.p.stdout.read()
        status = self.end()
        self._err.join()
        is_expected = [warning in line for line in self.stderr] == [True] if warning else not self.stderr
        return output.strip() if status == 0 and is_expected else None


class RestoringSite(Site):
    """Members that all have the same command line."""

    def __init__(self, box, url, n=1, name="m", flags=()):
        super().__init__(box, [f"{name}{i}" for i in range(n)])
        self.paths = [machine.file("app.db") for machine in self]
        self.lines = [["serve", path, *machine.member_flags(), "--archive", url, "--restore-if-empty", *flags]
                      for path, machine in zip(self.paths, self)]

    def start(self):
        self.servers = [Daemon(self.box, *line, name=line[1]) for line in self.lines]
        for server in self.servers:
            server.says("leader: member")
        return self

    def sql(self, sql, i=0):
        return [row["x"] for row in json.loads(dust("sql", sql, self.paths[i], "--json"))]

    def archived(self):
        for i in range(len(self.paths)):
            wait_until("all is archived", lambda: self.sql(
                "SELECT state IN ('uploading', 'standby') AND archived_index >= "
                "(SELECT coalesce(max(idx), 0) FROM dust_log WHERE id IS NOT NULL) AS x FROM dust_archives", i)[0], 60)
        return self

    def lose(self, *which):
        for i in which or range(len(self.paths)):
            self.servers[i].kill9()
        for i in which or range(len(self.paths)):
            remove_member(self.paths[i])

    def stop(self):
        for server in self.servers:
            server.stop()

    def restores(self):
        return sum(server.log().count("Restoring to") for server in self.servers)


def site_with_data(box, url, n=1, **how):
    site = RestoringSite(box, url, n, **how).start().archived()
    site.sql("CREATE TABLE t(x); INSERT INTO t VALUES(1)")
    assert site.restores() == 0
    return site.archived()
