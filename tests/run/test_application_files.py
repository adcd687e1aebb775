"""What MediaWiki and Syncthing do to their database files has the same result on three members as without dust.

Each test runs both ways, in a network namespace that has only loopback."""
import json
import os
import shutil
import threading
import urllib.request
from pathlib import Path

import pytest

import tool
from applications import MEDIAWIKI, MediaWiki, answers
from cluster import ROOT, SLOW, Process, free_port, plain, wait_until
from machines import Site
from process_tree import signal_all, tree

pytestmark = pytest.mark.usefixtures("only_loopback")
SET_UPS = pytest.mark.parametrize("n_members", [0, 3], ids=["plain", "dust"])

SYNCTHING_SETTINGS = """\
<configuration version="51">
    <gui enabled="true" tls="false"><address>127.0.0.1:{port}</address><apikey>{key}</apikey></gui>
    <options>
        <listenAddress>tcp://127.0.0.1:0</listenAddress>
        <globalAnnounceEnabled>false</globalAnnounceEnabled>
        <localAnnounceEnabled>false</localAnnounceEnabled>
        <relaysEnabled>false</relaysEnabled>
        <natEnabled>false</natEnabled>
        <stunKeepaliveStartS>0</stunKeepaliveStartS>
        <urAccepted>-1</urAccepted>
        <autoUpgradeIntervalH>0</autoUpgradeIntervalH>
        <crashReportingEnabled>false</crashReportingEnabled>
        <startBrowser>false</startBrowser>
        <setLowPriority>false</setLowPriority>
    </options>
</configuration>
"""
API_KEY = "for-this-test-only"


class HomeAndStandbys(Site):
    """A machine for each member, or one without dust. The application runs on the first, and the others stand by."""

    def __init__(self, box, n_members, databases, *flags):
        super().__init__(box, "abc"[:max(n_members, 1)])
        self.has_dust = n_members != 0
        self.folders = [str(machine.folder) for machine in self]
        self.home = self.folders[0]
        self.dust_run = [tool.DUST, "run", "--db", databases, *flags]
        self.directory = os.path.dirname(databases)
        for folder in self.folders:
            os.makedirs(os.path.join(folder, self.directory), exist_ok=True)

    def _start(self, machine, command):
        launcher = [*self.dust_run, *machine.member_flags(), "--"] if self.has_dust else []
        process = machine.spawn(*launcher, *command, env={"HOME": str(machine.folder)})
        threading.Thread(target=process.stderr.extend, args=[process.p.stdout], daemon=True).start()
        return process

    def stand_by(self):
        for machine in self[1:]:
            self._start(machine, ["cat"])

    def start(self, *command):
        return self._start(self[0], command)

    def run_beside(self, *command):
        self[0].output_of(*([*self.dust_run, "--"] if self.has_dust else []), *command)

    def files(self, pattern):
        """On each machine, the names of the files that match."""
        return [sorted(path.name for path in Path(folder, self.directory).glob(pattern)) for folder in self.folders]

    def listed(self):
        """For each member, the names of the cluster's databases."""
        return [[row["name"] for row in tool.as_json("databases", os.path.join(folder, self.directory))]
                for folder in self.folders if self.has_dust]


def stop(process):
    signal_all(tree(process.pid)[::-1])
    process.end()


@SET_UPS
def test_mediawiki_backs_up_a_complete_plain_and_writable_copy(box, n_members):
    wiki, port = MediaWiki(), free_port()
    if not wiki.is_installed():
        pytest.skip("Debian's packages of MediaWiki are not installed")
    machines = HomeAndStandbys(box, n_members, wiki.databases)
    wiki.install(machines.folders[::-1])
    machines.stand_by()
    server = machines.start(*wiki.command(machines.home, port))
    wait_until("MediaWiki answers", lambda: answers(port, "/api.php?action=query&format=json"), 120, 0.2)
    if machines.has_dust:
        wait_until("all members have the wiki", lambda: all("wiki.sqlite" in names for names in machines.listed()))

    # An open connection, as of a job runner, keeps the server's close from completing the file.
    holder = Process(box, ["env", "--chdir", machines.home, *([*machines.dust_run, "--"] if machines.has_dust else []),
                           "sqlite3", wiki.main])
    print("SELECT count(*) > 0 FROM page;", file=holder.p.stdin, flush=True)
    assert holder.p.stdout.readline() == "1\n"

    pages = []
    for n in range(3):
        pages.append(("request-%d" % n,))
        wiki.write(port, pages[-1][0])
        copy = box.path("backup-%d.sqlite" % n)
        machines.run_beside("php", MEDIAWIKI + "/maintenance/SqliteMaintenance.php", "--conf", "LocalSettings.php",
                            "--backup-to", copy)
        assert plain(copy, "PRAGMA integrity_check") == [("ok",)]
        assert plain(copy, wiki.stored) == pages
        assert plain(copy, "DELETE FROM page WHERE page_title LIKE 'request-%' RETURNING 1") == [(1,)] * len(pages)
    stop(server)


class Syncthing:
    def __init__(self, machines, program):
        self.port, self.machines = free_port(), machines
        os.makedirs(machines.home + "/settings", exist_ok=True)
        Path(machines.home, "settings/config.xml").write_text(SYNCTHING_SETTINGS.format(port=self.port, key=API_KEY))
        self.process = machines.start(program, "serve", "--config", "settings", "--data", machines.home + "/data",
                                      "--no-browser", "--no-restart", "--no-upgrade", "--no-port-probing")
        wait_until("Syncthing answers",
                   lambda: answers(self.port, "/rest/noauth/health") or not self.process.alive(), 120, 0.2)
        assert self.process.alive()

    def ask(self, method, path, body=None):
        request = urllib.request.Request("http://127.0.0.1:%d/rest/%s" % (self.port, path), method=method,
                                         data=body and json.dumps(body).encode(), headers={"X-API-Key": API_KEY})
        with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(request, timeout=60 * SLOW) as answer:
            return json.loads(answer.read() or "null")

    def add(self, directory, *files):
        """Shares a new directory with these files as the folder `notes`. Returns the name of its database."""
        os.mkdir(directory)
        for name in files:
            Path(directory, name).write_text(name)
        self.ask("PUT", "config/folders/notes", {"id": "notes", "path": directory, "fsWatcherEnabled": False})
        wait_until("it has scanned the folder", lambda: self.has_scanned(len(files)), 60, 0.2)
        (database,) = self.machines.files("folder.*.db")[0]
        wait_until("each machine has its database", lambda: all(self.machines.files(database)))
        return database

    def has_scanned(self, n_files):
        status = self.ask("GET", "db/status?folder=notes")
        return status["state"] == "idle" and status["localFiles"] == n_files


@SET_UPS
def test_syncthing_removes_a_folder_and_a_new_one_starts_empty(box, n_members):
    program = shutil.which("syncthing", path=os.path.join(ROOT, "build", "syncthing", "bin"))
    if program is None:
        pytest.skip("syncthing 2 is not installed (tools/dev/fetch-conda)")
    machines = HomeAndStandbys(box, n_members, "data/index-v2/*.db", "--builtin-sqlite")
    machines.stand_by()
    syncthing = Syncthing(machines, program)
    former = syncthing.add(box.path("former"), "secret.txt", "plans.txt")
    assert all(former in names for names in machines.listed())

    syncthing.ask("DELETE", "config/folders/notes")
    wait_until("no machine has the folder's database", lambda: not any(machines.files(former)))
    assert all(former not in names for names in machines.listed())

    new = syncthing.add(box.path("new"), "hello.txt")
    status = syncthing.ask("GET", "db/status?folder=notes")
    assert (status["localTotalItems"], status["localDeleted"], status["sequence"]) == (1, 0, 1)
    for folder in machines.folders:
        path = os.path.join(folder, machines.directory, new)
        wait_until("%s has only the new file" % path,
                   lambda path=path: plain(path, "SELECT name FROM sqlite_schema WHERE name = 'file_names'")
                   and plain(path, "SELECT name FROM file_names") == [("hello.txt",)])
    stop(syncthing.process)
