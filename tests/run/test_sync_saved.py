"""Backups, restores and recoveries give the files of `dust run --files` back, and a cluster starts on them."""
import shutil
import sqlite3
import subprocess
from contextlib import closing

import pytest

import tool
from cluster import SLOW, address, child_env
from static_left_out import is_static
from sync_machines import FILES, SyncSite, describe

STORE = ".dust.app.files"
EACH_DB = pytest.mark.parametrize("db", ["data/*.db", "data/app.db"], ids=["pattern", "single"])
FLAGS = (*FILES, "--files", "beside")


def dust(*args, code=0):
    p = subprocess.run([tool.DUST, *map(str, args)], capture_output=True, text=True, env=child_env(None),
                       timeout=100 * SLOW)
    assert p.returncode == code, p.stdout + p.stderr
    return p.stdout + p.stderr


def rows(path):
    with closing(sqlite3.connect(path)) as db:
        return [x for x, in db.execute("SELECT x FROM t")]


class Lost:
    """A member with an archive and some files."""

    def __init__(self, box, db):
        self.machines = SyncSite(box, 1, db)
        self.m = m = self.machines[0]
        (m.folder / "archive").mkdir()
        self.url = f"file://{m.folder}/archive"
        self.machines.start(*FLAGS, "--archive", self.url)
        m.says("is complete")
        m.shell("mkdir up; head -c 300000 /dev/urandom > up/a; ln -s a up/link; echo b > ../beside/b")
        m.commit()
        self.files = describe(m.data / "up")

    def check(self, folder):
        assert describe(folder / "up") == self.files
        assert (folder / "parent/beside/b").read_text() == "b\n"

    def wipe(self):
        shutil.rmtree(self.m.data)
        shutil.rmtree(self.m.folder / "beside")

    def start_again(self, *flags):
        m = self.machines.start(*FLAGS, *flags)
        assert describe(m.data / "up") == self.files
        assert (m.folder / "beside/b").read_text() == "b\n"
        assert (m.data / STORE).stat().st_mode & 0o777 == 0o600
        m.shell("echo more > more")
        m.commit()
        assert m.run.sql("SELECT count(*) FROM t") == [(2,)]


@EACH_DB
@pytest.mark.parametrize("command", ["backup", "restore", "recover"])
def test_a_directory_has_the_files_and_starts(box, db, command):
    lost = Lost(box, db)
    lost.m.stop()
    out = lost.m.folder / "out"
    args = {"backup": [out, lost.m.data], "restore": [lost.url, f"{out}/"], "recover": [lost.m.data, out]}
    dust(command, *args[command])
    lost.check(out)
    assert rows(out / "app.db") == [1]
    with closing(sqlite3.connect(out / STORE)) as store:
        assert store.execute("SELECT holder, token, (SELECT count(*) FROM member) FROM state").fetchall() == [(0, 0, 0)]
    lost.wipe()
    out.rename(lost.m.data)
    lost.start_again(*([] if command == "backup" else ["--archive", lost.url]))


@pytest.mark.parametrize("command", ["backup", "restore", "recover"])
def test_a_single_database_has_the_files_beside_it_and_starts(box, command):
    lost = Lost(box, "data/app.db")
    lost.m.stop()
    source, out = lost.m.data / "app.db", lost.m.folder / "out/app.db"
    out.parent.mkdir()
    said = dust(command, *{"backup": [out, source], "restore": [lost.url, out], "recover": [source, out]}[command])
    assert "app.db-dust.files" in said and "NOT" not in said
    lost.check(out.parent / "app.db-dust.files")
    assert rows(out) == [1]
    lost.wipe()
    if command == "backup":
        lost.m.data.mkdir()
        dust("restore", out, source, "--bind", lost.machines.addresses[0])
        lost.start_again()
    else:
        out.parent.rename(lost.m.data)
        lost.start_again("--archive", lost.url)
    assert lost.m.set_aside() == {}


def test_a_recovery_in_place_that_moves_only_the_database(box):
    lost = Lost(box, "data/app.db")
    lost.m.kill()
    dust("recover", lost.m.data / "app.db", lost.m.folder / "recovered.db")
    subprocess.run("mkdir lost; mv data/app.db* lost; mv recovered.db data/app.db",
                   shell=True, cwd=lost.m.folder, check=True)
    lost.start_again()


@EACH_DB
def test_restore_if_empty(box, db):
    lost = Lost(box, db)
    lost.m.stop()
    lost.wipe()
    lost.m.data.mkdir()
    lost.start_again("--archive", lost.url, "--restore-if-empty")


@EACH_DB
def test_history_diff_undo_and_an_earlier_point(box, db):
    lost = Lost(box, db)
    m, url = lost.m, lost.url
    m.run.sql("DELETE FROM t")
    m.shell("rm up/a; echo later > up/later")
    m.stop()
    history = tool.as_json("history", url)
    assert STORE not in str(history)
    if is_static():  # it always uses the view, which records no SQL text
        index = max(row["index"] for row in history if "dust_locks" not in row["statements"])
        before_deletion = ["--index", index - 1]
    else:
        index, = (row["index"] for row in history if "DELETE" in row["statements"])
        before_deletion = ["--before", "delete from"]
    assert "1 deleted" in dust("diff", url)
    if "*" not in db:
        assert "1 deleted" in dust("diff", url, "--since", index - 1)
    assert "1 transaction in app.db" in dust("undo", m.data, "--archive", url, "--since", index - 1)
    of_store = tool.as_json("history", url, "--database", STORE)[-1]["index"]
    for path in m.data, m.data / STORE:
        assert "cannot be undone" in dust("undo", path, "--archive", url, "--index", of_store, "--apply", code=1)
    dust("restore", url, f"{m.folder}/out/", *before_deletion, "--bind", address())
    lost.check(m.folder / "out")


def test_nothing_is_overwritten_or_written_outside(box):
    lost = Lost(box, "data/*.db")
    m = lost.m
    m.stop()
    (m.folder / "used/up").mkdir(parents=True)
    (m.folder / "used/up/a").write_text("mine")
    assert "up/a already exists" in dust("restore", lost.url, m.folder / "used", code=8)
    assert (m.folder / "used/up/a").read_text() == "mine"
    dust("sql", f"""INSERT INTO seeded VALUES('{m.folder}/absolute'), ('./up/../../above');
        INSERT INTO unstored SELECT path || '/huge', '', 1, 1 FROM entry LIMIT 1""", m.data / STORE)
    assert "/huge is missing" in dust("backup", m.folder / "out", m.data)
    assert not (m.folder / "absolute").exists() and not (m.folder / "above").exists()


@EACH_DB
def test_a_backup_has_the_file_of_each_row_while_both_are_replaced(box, db):
    m = SyncSite(box, 1, db).start(*FILES)
    m.shell("echo > 1")
    m.commit()
    m.run.py("""
        def replace():
            import os, sqlite3
            db = sqlite3.connect('data/app.db', isolation_level=None)
            for i in range(2, 100000):
                open(f'data/{i}', 'w').close()
                db.execute('UPDATE t SET x = ?', [i])
                os.unlink(f'data/{i - 1}')
        import threading
        threading.Thread(target=replace, daemon=True).start()""")
    out = m.folder / "backup.db"
    for _ in range(3):
        dust("backup", out, m.data / "app.db")
        assert (m.folder / f"backup.db-dust.files/{rows(out)[0]}").exists()
        out.unlink()


@EACH_DB
def test_three_machines_begin_with_a_backup_on_one(box, db):
    lost = Lost(box, db)
    dust("backup", box.path("out"), lost.m.data)
    lost.m.stop()
    shutil.rmtree(lost.m.folder)
    lost.machines = SyncSite(box, 3, db)
    shutil.copytree(box.path("out"), lost.machines[2].data, symlinks=True, dirs_exist_ok=True)
    lost.start_again()
