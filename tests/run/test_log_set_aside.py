"""The manual's steps get back the commits of a log that version 0.8.0 has set aside."""
import re
from pathlib import Path

import old_release
import tool
from cluster import ROOT
from pause_machines import PauseSite, create
from test_crash_is_no_restore import CHECKPOINT, restart_in_order

# The log then no longer has the beginnings of the databases.
FILL_LOG = """sqlite3 data/backup.db 'CREATE TABLE filler AS SELECT 1 AS x'
for n in $(seq 12); do sqlite3 data/backup.db 'UPDATE filler SET x = randomblob(3000000)'; done
sqlite3 data/app.db 'UPDATE starts SET n = n + 1'"""
BACKUP = "rm data/backup.db; cp data/app.db data/backup.db; cp data/sub/queue.db .\n"
LATE = """sqlite3 data/app.db "INSERT INTO t VALUES('late'); CREATE TABLE big AS SELECT randomblob(700000)"\n"""


def steps():
    section = Path(ROOT, "docs/recovery.md").read_text().partition("## A log that 0.8.0 set aside")[2]
    return re.findall(r"```sh\n(.*?)```", section.partition("\n## ")[0], re.DOTALL)


def test_the_steps_of_the_manual(box):
    with PauseSite(box, 1) as site:
        m, = site
        m.command = old_release.built("0.8.0", "dust")
        site.form()
        m.dust("exec", "--", "sh", "-ec", create("data/backup.db", "former"))
        m.dust("exec", "--", "sh", "-ec", FILL_LOG)
        restart_in_order(site)
        m.dust("exec", "--", "sh", "-ec", CHECKPOINT + BACKUP + LATE + create("data/new.db", "new"))
        m.kill()

        # A power cut loses the page stores, and the new database has nothing in its file yet.
        m.shell("find data -path '*-dust/pages*' -delete; [ -s data/new.db ] || rm data/new.db")
        m.start().says("The data was replaced")
        assert site.next_start()["app.db"] == ["old"]

        m.command = tool.DUST
        copy_state, recover, copy_base, check = steps()
        m.shell(copy_state)
        assert "is missing" in m.shell(f"! {recover.strip()} 2>&1; rm -r recovered")
        m.shell(copy_base + "mkdir old-state/sub; cp queue.db old-state/sub/queue.db-base")
        assert "integrity_check" in m.shell(recover)
        assert m.shell(check) == "ok\n"
        assert m.shell("sqlite3 recovered/app.db 'SELECT x FROM t; SELECT count(*) FROM big'") == "old\nlate\n1\n"
        assert m.shell("sqlite3 recovered/new.db 'SELECT x FROM t'") == "new\n"
