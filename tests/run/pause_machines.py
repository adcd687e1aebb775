"""Machines whose application reports what it finds at each start, and the operator's ways to copy its directory."""
import json
import shlex
import subprocess
from pathlib import Path

import tool
from cluster import PYTHON, wait_until
from machines import Machine, Site
from settling import settle

APPLICATION = """
import glob, json, os, signal, sqlite3, sys
if os.path.exists("broken") or os.path.exists("../broken"):
    sys.exit(9)
found, connections = {}, []
for path in glob.glob("data/**/*.db", recursive=True):
    connections.append(db := sqlite3.connect(path, timeout=30, isolation_level=None))
    db.execute("PRAGMA journal_mode=WAL")
    db.execute("UPDATE starts SET n = n + 1")
    found[path[5:]] = [x for x, in db.execute("SELECT x FROM t")]
for path in glob.glob("data/**/*.txt", recursive=True):
    found[path[5:]] = open(path).read().strip()
os.write(2, ("found " + json.dumps(found) + "\\n").encode())
signal.pause()
"""


def create(path, row):
    return f"sqlite3 {path} \"CREATE TABLE starts AS SELECT 0 AS n; CREATE TABLE t AS SELECT '{row}' AS x\"\n"


INSTALL = "mkdir data/sub\n" + create("data/app.db", "old") + create("data/sub/queue.db", "old") + """
echo old >data/version.txt
echo old >data/sub/upload.txt
"""
OLD = {"app.db": ["old"], "sub/queue.db": ["old"], "version.txt": "old", "sub/upload.txt": "old"}

UPGRADE = create("data/added.db", "new") + """
sqlite3 data/app.db "PRAGMA journal_mode=WAL; INSERT INTO t VALUES('new'); CREATE TABLE migrated(y)"
rm data/sub/*
echo newer >data/version.txt
echo new >data/added.txt
"""
ADDED = {"added.db": ["new"], "added.txt": "new"}
NEW = {"app.db": ["old", "new"], "version.txt": "newer", **ADDED}

# Each leaves the directory `copy`. The kernel gives the member's shared memory a new time after each write-back, which
# other tests cause all the time. A program that is paused just after its start gets its start record replaced once
# more, which changes the state directory. tar may warn of these two, and of nothing else.
COPIES = {
    "cp": "cp -a data copy",
    "tar": "! tar cf copy.tar -C data . 2>&1 | "
           "grep -v 'socket ignored\\|/pages.*: file changed\\|/.member-dust: file changed' "
           "&& mkdir copy && tar xf copy.tar -C copy",
    "backup": "dust backup copy/ data",
}
UNPACK = "if [ -e copy.tar ]; then tar xf copy.tar -C data; else cp -a copy/. data/; fi"
PUT_BACKS = {
    "over": UNPACK,
    "rm": "rm -rf data; mkdir data; " + UNPACK,
    "rsync": "rsync -a --delete copy/ data/",
    "swap": "mv data failed; mv copy data",
}


def build_killer(box):
    library = box.path("kill_in_pause.so")
    subprocess.run(["cc", "-shared", "-fPIC", Path(__file__).with_name("kill_in_pause.c"), "-o", library], check=True)
    return library


class PauseMachine(Machine):
    def __init__(self, *place):
        super().__init__(*place)
        self.command, self.data, self.starts_seen = tool.DUST, self.folder / "data", 0
        self.flags = []
        self.data.mkdir(exist_ok=True)

    def start(self, *prefix, env=None):
        self.processes, self.starts_seen = [], 0
        self.spawn(*prefix, self.command, "run", "--data", "data", *self.member_flags(), *self.flags, "--", PYTHON,
                   "-S", "-c", APPLICATION, env=env)
        return self

    def shell(self, script):
        return self.output_of("sh", "-ec", f'dust() {{ {shlex.quote(self.command)} "$@"; }}\n{script}')

    def dust(self, subcommand, *words, code=0):
        done = self.attempt(self.command, subcommand, "data", *words)
        assert code in (None, done.returncode), done.stdout + done.stderr + self.log()
        return done.stdout + done.stderr

    def new_reports(self):
        reports = [json.loads(line[6:]) for line in self.log().splitlines() if line.startswith("found ")]
        return reports[self.starts_seen:]

    def rows(self, query, database="data"):
        output = self.output_of(self.command, "sql", "--json", query, database)
        return [list(row.values()) for row in json.loads(output)]


class PauseSite(Site):
    def __init__(self, box, n):
        super().__init__(box, [f"m{i}" for i in range(n)], PauseMachine)

    def form(self, env=None):
        self[0].shell(INSTALL)
        for machine in self:
            machine.start(env=env)
        assert self.next_start() == OLD
        settle(self)
        return self.holder

    def next_start(self):
        """What the application finds when it next starts."""
        self.holder = wait_until("the application starts", lambda: [m for m in self if m.new_reports()], 90)[0]
        found = self.holder.new_reports()[0]
        self.holder.starts_seen += 1
        return found

    def fail_over(self):
        """A single member restarts instead."""
        settle(self)
        former = self.holder.kill()
        if len(self) == 1:
            former.start()
        found = self.next_start()
        if len(self) > 1:
            former.start()
            settle(self)
        return found
