"""`dust history --file`, `dust restore --file`, and the files at the point before a transaction."""
import os
import time
from datetime import datetime

import tool
from cluster import wait_until
from data_machines import DataSite
from sync_machines import FILES, SyncSite, describe
from test_sync_saved import EACH_DB, dust, rows


class Archived:
    """A member with an archive."""

    def __init__(self, box, db="data/*.db", *flags, before=None):
        self.site = SyncSite(box, 1, db)
        self.m = m = self.site[0]
        self.archive, self.out = m.folder / "archive", m.folder / "out"
        self.archive.mkdir()
        self.url = f"file://{self.archive}"
        if before:
            self.site.start(*FILES)
            self.change(before)
            m.stop()
        self.site.start(*FILES, *flags, "--archive", self.url)
        m.says("is complete")

    def change(self, script):
        self.m.shell(script)
        self.m.commit()

    def history(self, path, *flags):
        return tool.as_json("history", self.url, "--file", path, *map(str, flags))

    def restore(self, path, *flags, code=0):
        """To a new name, which is `out` afterwards."""
        self.out = self.out.with_name(self.out.name + "x")
        return dust("restore", self.url, self.out, "--file", path, *flags, code=code)

    def snapshots(self):
        return sorted((self.archive / "0001/snapshots").glob("[0-9]*"))


def changes(history):
    return [(row["change"], row["path"], row.get("size")) for row in history]


@EACH_DB
def test_each_version_is_listed_and_restored(box, db):
    a = Archived(box, db, before="mkdir up; echo one > up/a; echo other > up/a.b; ln -s a up/link")
    a.change("echo second > new; chmod 640 new; mv new up/a")
    last = describe(a.m.data / "up")["a"]
    a.change("rm up/a")
    a.change("echo later > up/b")
    a.m.stop()
    history = a.history("up/a")
    assert changes(history) == [("present", "up/a", 4), ("stored", "up/a", 7), ("deleted", "up/a", None)]
    assert "deleted" in dust("history", a.url, "--file", "up/a").splitlines()[3]
    assert changes(a.history("up/a", "--since", history[1]["index"])) == [("deleted", "up/a", None)]
    assert changes(a.history("up/a.b")) == [("present", "up/a.b", 6)]

    assert "before it was deleted" in a.restore("up/a")
    assert describe(a.m.folder)[a.out.name] == last
    a.restore("up/a", "--index", history[0]["index"])
    assert a.out.read_text() == "one\n"
    a.restore("up/a", "--at", history[1]["time"])
    assert a.out.read_text() == "second\n"
    assert "no file up/a at that point" in a.restore("up/a", "--index", history[2]["index"], code=1)
    a.restore("up/link")
    assert os.readlink(a.out) == "a"
    assert not list(a.m.folder.glob(".dust-restore-*"))


def test_a_directory_comes_back_as_before_it_was_emptied(box):
    a = Archived(box)
    a.change("mkdir -p up/sub up2; head -c 300000 /dev/urandom > up/sub/a; echo b > up/b; echo c > up2/c")
    files = describe(a.m.data / "up")
    a.change("rm up/b")
    a.change("rm -r up")
    a.m.stop()
    deleted = [row["path"] for row in a.history("up/") if row["change"] == "deleted"]
    assert sorted(deleted) == ["up", "up/b", "up/sub", "up/sub/a"]
    dust("restore", a.url, f"{a.out}/", "--file", "up/")
    assert os.listdir(a.out) == ["up"] and describe(a.out / "up") == files
    assert "databases in . are left out" in a.restore(".")
    assert os.listdir(a.out) == ["up2"]


def test_a_file_that_was_deleted_some_snapshots_ago(box):
    a = Archived(box, "data/*.db", "--snapshot-every", "1s", "--archive-interval", "50ms")

    def await_snapshot():
        n = len(a.snapshots())
        wait_until("another snapshot", lambda: a.m.commit() or len(a.snapshots()) > n, 60, 0.1)

    for script in "echo old > a", "rm a", "echo new > a", "rm a", "echo b > b":
        a.change(script)
        await_snapshot()
    a.m.stop()
    sorted((a.archive / "0001/log").glob("[0-9]*"))[1].write_text("what is not needed is not read")
    a.restore("a")
    assert a.out.read_text() == "new\n"


def test_paths_as_they_are_typed_and_wrong_ones(box):
    a = Archived(box, "data/*.db", "--files", "beside")
    m = a.m
    a.change("mkdir up; echo a > up/a; echo b > ../beside/b")
    a.change("rm up/a")
    wait_until("the deletion is archived",
               lambda: " deleted " in tool.run("history", a.url, "--file", ".", code=None), 30)
    tool.run("restore", "data", "data/up", "--file", "data/up/a", cwd=m.folder)
    m.commit()
    assert m.stored()["up/a"] == 2
    m.stop()
    for path in m.data / "up/a", "./up/a", "up//a":
        a.restore(path)
        assert a.out.read_text() == "a\n"
    for path in "../beside/b", "beside/b":
        a.restore(path)
        assert a.out.read_text() == "b\n"
    assert "already exists" in dust("restore", a.url, a.out, "--file", "up/a", code=1)
    assert a.out.read_text() == "b\n"
    assert "Did you mean --file up/a?" in a.restore("/lost/data/up/a", code=1)
    assert "no file nothing" in a.restore("nothing", code=1)
    assert "no file nothing" in dust("history", a.url, "--file", "nothing", code=1)
    assert "only one" in a.restore("up/a", "--database", "app.db", code=2)
    assert not a.out.exists()
    a.restore("app.db")
    assert rows(a.out) == [1, 1, 1]
    assert a.history("app.db") == tool.as_json("history", a.url, "--database", "app.db")


def test_the_point_before_a_transaction_has_the_files_that_it_deleted(box):
    a = Archived(box)
    m = a.m
    a.change("echo a > a; echo b > b")
    m.shell("echo unrelated > c")
    wait_until("c is stored", lambda: "c" in m.stored())
    time.sleep(1.1)  # the pause that sets it apart
    m.run.py("""
        import os, sqlite3
        db = sqlite3.connect('data/app.db', isolation_level=None)
        db.executescript('BEGIN; DELETE FROM t')
        os.unlink('data/a')
        os.rename('data/b', 'data/moved')
        db.execute('COMMIT')""")
    m.stop()
    assert "left out too" in dust("restore", a.url, f"{a.out}/", "--before", "delete from t")
    assert rows(a.out / "app.db") == [1]
    assert [name for name in ("a", "b", "c", "moved") if (a.out / name).exists()] == ["a", "b", "c"]
    a.restore("a", "--before", "delete from t")
    assert a.out.read_text() == "a\n"


def test_the_point_before_a_transaction_keeps_other_transactions_and_the_first_files(box):
    a = Archived(box)
    m = a.m
    m.stop()
    (m.folder / "beside").mkdir()
    (m.folder / "beside/first").write_text("first")
    a.site.start(*FILES, "--files", "beside", "--archive", a.url)
    m.run.sql("CREATE TABLE early(x)")
    m.run.py("""
        import sqlite3
        db, other = (sqlite3.connect(f'data/{name}.db', isolation_level=None) for name in ('app', 'other'))
        other.execute('CREATE TABLE t(x)')
        open('data/a', 'w').close()
        other.execute('INSERT INTO t VALUES(1)')
        db.execute('DROP TABLE early')""")
    m.stop()
    dust("restore", a.url, m.folder / "early", "--before", "create table early")
    assert (m.folder / "early/parent/beside/first").read_text() == "first"
    said = dust("restore", a.url, a.out, "--before", "drop table early")
    stored, dropped = (datetime.fromisoformat(row["time"][:-1]) for row in
                       (a.history("a")[-1], tool.as_json("history", a.url, "--grep", "drop table")[-1]))
    assert "left out too" not in said
    assert ("files were changed just before" in said) == ((dropped - stored).total_seconds() <= 1)
    assert rows(a.out / "other.db") == [1] and (a.out / "a").exists()


def test_a_file_that_only_an_earlier_generation_has(box):
    a = Archived(box, "data/*.db")
    a.m.stop()
    a.m.output_of(a.m.dust, "recover", "data", "early")
    a.site.start(*FILES, "--archive", a.url)
    a.change("echo late > late")
    a.m.stop()
    a.m.data.rename(a.m.folder / "former")
    (a.m.folder / "early").rename(a.m.data)
    a.site.start(*FILES, "--archive", a.url)
    a.change("touch other")
    a.m.stop()
    assert "give its --generation" in dust("history", a.url, "--file", "late")
    a.restore("late")
    assert a.out.read_text() == "late\n"


def test_a_restore_into_the_directory_of_a_waiting_member_fails(box):
    site = DataSite(box, 2)
    archive = site[0].folder / "archive"
    archive.mkdir()
    url = f"file://{archive}"
    holder = site.start("--archive", url, "--files-exclude", "*.own")
    waiting, = (m for m in site if m is not holder)
    holder.shell("echo one > a")
    holder.commit()
    waiting.await_files_of(holder)
    wait_until("the file is archived", lambda: " 4  a" in tool.run("history", url, "--file", "a", code=None), 60)

    for to, path in ("b", "a"), ("new/", "a"), ("copy.db", "app.db"):
        assert f"at {holder.address} runs the program" in dust("restore", url, f"{waiting.data}/{to}", "--file", path,
                                                               code=3)
        assert not (waiting.data / to).exists()
    for to in waiting.folder / "b", waiting.data / "b.own", holder.data / "c":
        dust("restore", url, to, "--file", "a")
    dust("pause", waiting.data)
    dust("restore", url, waiting.data / "d", "--file", "a")
