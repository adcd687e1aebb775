"""The hand-over of a path from the files to the databases (tools/dust/run/files/databases.h), and a cluster's move
to --data."""
import itertools
import json
import os
import shutil
import sqlite3
import subprocess
import sys
from contextlib import closing
from pathlib import Path

import pytest

import tool
from cluster import SCALE, Dead, SqlError, wait_until
from data_machines import DataSite, make_database
from static_left_out import is_static

ROWS = list(range(300))
KINDS = ["whole", "journal", "wal"]
OLD = ["--db", "data/*.db", "--lock", "web"]


def leave_crashed(kind, folder):
    """Makes folder/KIND, with ROWS committed, as a crash leaves it. Returns the suffixes of its files."""
    source = folder / "source"
    with closing(sqlite3.connect(source, isolation_level=None)) as db:
        db.execute("PRAGMA journal_mode = " + ("wal" if kind == "wal" else "delete"))
        db.executescript("PRAGMA cache_size = 5; CREATE TABLE t(x, pad); BEGIN")
        db.executemany("INSERT INTO t VALUES(?, randomblob(1000))", [(row,) for row in ROWS])
        db.execute("COMMIT")
        if kind == "journal":
            db.executescript("BEGIN; UPDATE t SET x = -1")
        suffixes = [path.name.removeprefix("source") for path in folder.glob("source*")]
        for suffix in suffixes:
            shutil.copy(f"{source}{suffix}", f"{folder / kind}{suffix}")
    source.unlink()
    assert len(suffixes) == {"whole": 1, "journal": 2, "wal": 3}[kind]
    return suffixes


def await_handed_over(site, holder, name):
    wait_until("the store has no part of it", lambda: not [key for key in holder.stored() if key.startswith(name)])
    for machine in site:
        machine.await_database(name)


@pytest.mark.skipif(is_static(), reason="it preloads a library into the command")
def test_a_kill_at_each_step_loses_nothing_and_blocks_no_member(box):
    """At the full scale each step is tried with each kind of file. Otherwise every few are, with the kinds in turn."""
    killer, templates = box.path("step_killer.so"), Path(box.path("templates"))
    subprocess.run(["cc", "-shared", "-fPIC", Path(__file__).with_name("step_killer.c"), "-o", killer], check=True)
    env = {"LD_PRELOAD": f"{os.environ.get('DUST_PRELOAD', '')} {killer}".strip()}
    templates.mkdir()
    suffixes = {kind: leave_crashed(kind, templates) for kind in KINDS}
    stride = 1 if SCALE > 1 else 7
    trials = ((n, kind) for n in itertools.count(1, stride) for kind in (KINDS if SCALE > 1 else [KINDS[n % 3]]))
    survived = set()
    with DataSite(box) as site:
        holder = site.start("--election", "300ms", env=env)
        for n, kind in trials:
            name = f"{kind}.{n}."
            holder.shell("".join(f"cp {templates / kind}{suffix} {name}{suffix}\n" for suffix in suffixes[kind]))
            holder.commit()
            (holder.folder / "kill-at").symlink_to(str(n))
            try:
                holder.query(name, "SELECT count(*) FROM t")
                holder.query(name, "INSERT INTO t VALUES('new', 0)")
                expected = [[*ROWS, "new"]]
                holder.commit()
                survived.add(kind)
            except (Dead, SqlError):
                expected = [ROWS, [*ROWS, "new"]]
            (holder.folder / "kill-at").unlink()
            former = holder.kill()
            holder = site.next_holder()
            assert holder.query(name, "SELECT x FROM t") in expected, (n, kind)
            assert holder.query(name, "PRAGMA integrity_check") == ["ok"]
            former.start("--election", "300ms", env=env)
            await_handed_over(site, holder, name)
            if len(survived) == (len(KINDS) if SCALE > 1 else 1):
                break
        assert n > 10, "the kills came in the middle of the hand-over"


def test_only_the_holder_makes_a_database_and_a_path_can_be_a_file_again(box):
    with DataSite(box) as site:
        make_database(site[0].data / "tenant", 1)
        holder = site.start()
        standby = site.besides(holder)[0]
        wait_until("the standby has the file", (standby.data / "tenant").exists)
        at_start = standby.log()  # a slow start warns that the holder has yet to store its files
        for name in "tenant", "new":
            done = standby.attempt(standby.dust, "sql", "CREATE TABLE stale(x)", "data/" + name)
            assert done.returncode == 1 and "only on the machine that runs the program" in done.stderr
        assert list(holder.databases()) == ["app.db"]

        holder.output_of(holder.dust, "sql", "INSERT INTO t VALUES(2)", "data/tenant")
        await_handed_over(site, holder, "tenant")
        assert tool.sql(str(standby.data / "tenant"), "SELECT x FROM t") == [[1], [2]]
        assert standby.set_aside() == {} and "warning" not in standby.log().removeprefix(at_start)

        holder.shell("rm tenant; echo text > tenant")
        holder.commit()
        holder.kill()
        assert (site.next_holder().data / "tenant").read_text() == "text\n"


@pytest.mark.skipif(os.geteuid() != 0, reason="it changes the user")
def test_a_database_keeps_its_owner_its_mode_and_its_time(box):
    """The program owns only a part of the directory, and the member is root's."""
    write = ("import sqlite3, sys\nfor name in 'old', 'new':\n"
             "    sqlite3.connect(name).executescript('CREATE TABLE IF NOT EXISTS t(x); INSERT INTO t VALUES(2)')")
    as_user = f'cd db; setpriv --reuid 65534 --regid 65534 --clear-groups {sys.executable} -S -c "{write}"'
    with DataSite(box) as site:
        for machine in site:
            machine.let_others_in()
        (site[0].data / "db").mkdir()
        make_database(site[0].data / "db/old", 1)
        subprocess.run("chown -R 65534:65534 db; chmod 600 db/old", shell=True, cwd=site[0].data, check=True)
        holder = site.start("--election", "300ms")
        holder.shell(as_user + "; cp old backup; touch -d @1000000000 backup")
        assert holder.query("db/backup?mode=ro", "SELECT count(*) FROM t") == [2]
        wait_until("its time is stored", lambda: tool.sql(
            str(holder.data / ".dust.app.files"), "SELECT 1 FROM database_status WHERE mtime"))
        holder.kill()
        holder = site.next_holder()
        assert holder.run.py("import os; result = os.stat('data/db/backup').st_mtime") == 1e9
        holder.shell(as_user)
        assert [holder.query(name, "SELECT x FROM t") for name in ("db/old", "db/new")] == [[1, 2, 2], [2, 2]]
        assert (holder.data / "db/old").stat().st_mode & 0o777 == 0o600


def restart_in_turn(site, holder, *flags):
    """The standbys first. The holder commits before each restart, and no second copy starts. Returns the holder."""
    for machine in [*site.besides(holder), holder]:
        holder.query("missed", "INSERT INTO t VALUES(1)")
        assert [m.starts() - m.starts_seen for m in site] == [0] * len(site)
        machine.stop()
        machine.dust = tool.DUST
        machine.start(*flags)
        if machine is not holder:
            machine.says("waiting for the lock web")
    return site.next_holder()


@pytest.mark.parametrize("before, after", [
    ([*OLD, "--files", "data"], []),
    (["--db", "data/app.db", "--lock", "web"], []),
    ([*OLD, "--files", "data"], ["--db", "data/*.db:data/missed", "--lock", "web", "--files", "data"]),
], ids=["from-files", "from-one-database", "wider-pattern"])
def test_a_rolling_restart_keeps_a_database_that_the_flags_had_missed(box, before, after):
    with DataSite(box) as site:
        holder = site.start(*before)
        holder.query("missed", "CREATE TABLE t(x)")
        holder.commit()
        holder = restart_in_turn(site, holder, *after)
        assert holder.query("missed", "SELECT count(*) FROM t") == [3] and holder.run.sql("SELECT x FROM t") == [(1,)]
        await_handed_over(site, holder, "missed")

        if after == []:  # a new machine finds out the lock's name too
            newcomer = site.add("m3")
            newcomer.start()
            newcomer.says("waiting for the lock web").await_database("missed")
            assert newcomer.starts() == 0


def test_the_doctor_names_a_member_that_runs_a_second_copy_under_another_lock(box):
    with DataSite(box) as site:
        holder = site.start()
        other = site.besides(holder)[0]
        other.stop()
        other.start("--lock", "wiki")

        def finding():
            findings = json.loads(holder.attempt(holder.dust, "doctor", "--json", "data").stdout)
            return next((f for f in findings if f["check"] == "flags_differ"), None)

        found = wait_until("the doctor sees the other lock", finding, 60, 0.2)
        assert "differ in --lock" in found["problem"]
        assert f"--lock app --data {other.data} " in found["command"] and "--files" not in found["command"]
