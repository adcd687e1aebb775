"""The jobs and backups from before dust, root's tools, and recovery on other machines."""
import json
import os
import re
import shutil
import sys

import pytest

import tool
from cluster import wait_until
from data_machines import DataSite, make_database
from sync_machines import WAYS

AS_ROOT = pytest.mark.skipif(os.geteuid() != 0, reason="it changes the user")
APP, NEW_APP = 61001, 61002
READ = "import sqlite3; db = sqlite3.connect('data/app.db'); db.execute('SELECT * FROM t')"


def start_as(site, user, *flags):
    site[0].let_others_in()
    os.chown(site[0].data, user, user)
    return site.start(*flags, prefix=["setpriv", f"--reuid={user}", f"--regid={user}", "--clear-groups"])


def await_watch(m, name):
    wait_until(f"{name} is watched", (m.data / f"{name}-dust/opens").exists)


def outsiders(m):
    findings = json.loads(tool.run("doctor", "--json", str(m.data), code=None))
    return [f for f in findings if f["check"] == "outside_program"]


@WAYS
def test_only_a_program_outside_dust_is_reported(box, way):
    with DataSite(box, 1) as site:
        m = site.start(*way)
        m.query("other.db", "CREATE TABLE t(x)")
        await_watch(m, "other.db")
        m.query("app.db", "INSERT INTO t VALUES(1)")
        m.shell("cp app.db ../inside; tar cf ../inside.tar app.db; cat < app.db > /dev/null; flock app.db true")
        for job in [sys.executable, "-S", "-c", READ], ["cp", "inside", "data/app.db"]:
            assert m.exec(*job).returncode == 0
        for words in ["sql", "SELECT 1"], ["status"], ["backup", "one.db"]:
            m.output_of(m.dust, *words, "data/app.db")
        m.output_of(m.dust, "backup", "all/", "data")
        assert outsiders(m) == []

        os.close(os.open(m.data / "other.db", os.O_RDWR))
        wait_until("the log has it", lambda: "other.db outside dust" in m.log())
        (m.folder / "job.py").write_text(READ + "; import signal; signal.pause()")
        assert "app.db outside dust" not in m.log()
        m.spawn(sys.executable, "-S", "job.py")
        wait_until("the log names it", lambda: "job.py opened" in m.log())
        short, named = outsiders(m)
        assert "other.db" in short["problem"] and "job.py" in named["problem"]
        assert named["command"] == f"dust exec {m.data} -- COMMAND" and named["command"] in m.log()

        (m.data / ".member-dust/files-paused.out").touch()
        wait_until("nothing is watched", lambda: not list(m.data.glob("*-dust/opens")))


@AS_ROOT
@WAYS
def test_roots_tool_stays_root(box, way):
    with DataSite(box, 1) as site:
        m = start_as(site, APP, *way)
        m.commit()
        m.env["RESTIC_PASSWORD"] = "hidden"
        warning = m.exec("true").stderr
        assert "RESTIC_PASSWORD" in warning and "hidden" not in warning

        private = make_database(m.folder / "roots.db")
        (m.folder / "secret").touch(0o600)
        record = m.data / ".member-dust/files-data.settings"
        fields = record.read_text().split("\0")
        fields[0], fields[2] = str(m.folder), f"{m.folder}/*.db"
        record.write_text("\0".join(fields))
        assert m.exec("id", "-u", flags=["--as-root"]).stdout == "0\n"
        done = m.exec("sh", "-ec", """umask 077; sqlite3 roots.db 'SELECT * FROM t'
            sqlite3 data/app.db '.backup copy.db' 'INSERT INTO t VALUES(2)'; cp copy.db data/app.db
            sqlite3 data/new.db 'CREATE TABLE t(x)'
            mkdir data/sub; echo 1 > data/sub/file; ln -s ../roots.db data/link; mv secret data""", flags=["--as-root"])
        assert done.returncode == 0, done.stderr
        assert "RESTIC" not in done.stderr and "secret stays root's" in done.stderr
        assert (m.folder / "roots.db").read_bytes() == private and (m.folder / "roots.db").stat().st_uid == 0
        assert sorted(p.name for p in m.data.rglob("*") if p.lstat().st_uid != APP) == ["link", "secret"]
        assert m.stored()["sub/file"] == 2 and m.query("app.db", "SELECT x FROM t") == [1]
        m.query("new.db", "INSERT INTO t VALUES(1)")
        m.output_of("sqlite3", "copy.db", "INSERT INTO t VALUES(3)")

        await_watch(m, "app.db")
        (m.folder / "job.py").write_text(READ + "; import signal; signal.pause()")
        m.spawn(sys.executable, "-S", "job.py")
        assert "job.py" in wait_until("root's doctor names root's job", lambda: outsiders(m), every=0.5)[0]["problem"]


@AS_ROOT
def test_exec_does_not_take_the_path_of_the_users_file_for_a_secret(box):
    with DataSite(box, 1) as site:
        m = start_as(site, APP)
        m.commit()
        m.env.update(DUST_AUTH=str(m.folder / "users.json"), RESTIC_PASSWORD="hidden")
        warning = m.exec("true").stderr
        assert "RESTIC_PASSWORD" in warning and "DUST_AUTH" not in warning


@AS_ROOT
def test_root_restores_for_the_owner_of_the_directory(box):
    with DataSite(box, 1) as site:
        archive, new, elsewhere = (site[0].folder / name for name in ("archive", "new", "elsewhere"))
        for folder, user in (archive, APP), (new, NEW_APP), (elsewhere, 0):
            folder.mkdir()
            os.chown(folder, user, user)
        m = start_as(site, APP, "--archive", f"file://{archive}").says("is complete")
        for name in "kept", "gone":
            m.query(name, "CREATE TABLE t(x)")
            m.shell(f"mkdir -p sub; mv {name} sub/{name}.db; echo {name} > {name}")
        m.commit()
        m.shell("rm gone")
        m.commit()
        m.stop()

        def restore(*words, code=0):
            return tool.run("restore", f"file://{archive}", *map(str, words), code=code)
        restore(f"{new}/")
        for name in "kept", "gone":
            restore(f"{new}/back/", "--file", name)
            assert (new / "back" / name).read_text() == name + "\n"
        restore(new / "one.db", "--file", "app.db")
        assert {(p.stat().st_uid, p.stat().st_gid) for p in new.rglob("*")} == {(NEW_APP, NEW_APP)}

        for name, target in ("link", elsewhere), ("dangling", elsewhere / "x"):
            (new / name).symlink_to(target)
            os.lchown(new / name, NEW_APP, NEW_APP)
        (new / "roots").symlink_to("link")
        for to in "link", "link/x", "dangling", "roots/x":
            for what in ["--file", "kept"], ["--file", "app.db"], []:
                assert "another user's symbolic link" in restore(new / to, *what, code=1)
        assert not list(elsewhere.iterdir())
        os.lchown(new / "link", 0, 0)
        restore(new / "roots/x", "--file", "kept")
        assert (elsewhere / "x").exists()


def test_copies_and_a_survivor_start_again_as_printed(box):
    def follow(text):
        m.output_of(m.dust, *re.search("`dust (recover --in-place .*?)`", text)[1].split())

    with DataSite(box) as site:
        m = site.start()
        m.commit()
        m.run.sql("PRAGMA wal_checkpoint(TRUNCATE)")
        for other in site.besides(m):
            other.kill()
        for other in site.besides(m):
            shutil.rmtree(other.data)
            other.start()
        for other in site.besides(m):
            other.says("dust recover")
        m.kill()
        m.output_of("sh", "-ec", """mkdir visible bare api cut; cp -a data/* visible
            tar c -C data --exclude='*-dust' . | tar x -C bare; sqlite3 data/app.db '.backup api/app.db'
            head -c 5000 data/app.db > cut/app.db""")
        follow(m.attempt(m.dust, "doctor", "visible").stderr)
        follow(m.attempt(m.dust, "leave", "api").stderr)
        follow(m.attempt(m.dust, "run", "--data", "bare", "--bind", m.bind, "--", "true").stderr)
        assert "not sound" in m.attempt(m.dust, "recover", "--in-place", "cut").stderr
        for copy in "visible", "bare", "api":
            job = "sqlite3", f"{copy}/app.db", "INSERT INTO t VALUES(1); SELECT count(*) FROM t"
            assert m.output_of(*job) == "2\n"
            under_dust = m.dust, "run", "--data", copy, "--bind", "127.0.0.1:0", "--no-restart", "--"
            assert m.output_of(*under_dust, *job) == "3\n"

        m.start()
        m.says(f"dust recover --in-place {m.data}").kill()
        m.output_of(m.dust, "recover", "--in-place", "--force", "data")
        m.start()
        assert site.next_holder().query("app.db", "SELECT x FROM t") == [1]
        for other in site:
            other.await_database("app.db")
