"""Renaming added databases and directories of them, and what happens when things go wrong."""
import glob
import os
import shutil
import sqlite3
import subprocess

import pytest

import tool
from cluster import PYTHON, SqlError, address, copy_folder, plain, wait_until
from directories import Directory, agree, directories
from test_databases_restart import forget_commits_after, restart_without_waiting

PATTERN = "*.db:*/*.db:*/*/*.db"


def fill(site, name, *values):
    os.makedirs(os.path.dirname(site.file(name)), exist_ok=True)
    site.once(name, "CREATE TABLE IF NOT EXISTS t(x)")
    for value in values:
        site.once(name, "INSERT INTO t VALUES (?)", value)


def values(site, name):
    return [x for x, in site.once(name, "SELECT x FROM t ORDER BY rowid")]


def rename(site, old, new):
    return site.one("SELECT dust_rename(?, ?)", old, new)


def refusal(site, old, new):
    return str(site.error("SELECT dust_rename(?, ?)", old, new))


def inode(site, name):
    return os.stat(site.file(name)).st_ino


def files(site):
    """All but the first database, and without what is inside the data directories."""
    found = glob.glob("**", root_dir=site.dir, recursive=True)
    return {name for name in found if not name.startswith("first.db") and "-dust/" not in name}


def await_files(site, *names):
    wanted = {name + suffix for name in names for suffix in ("", "-dust") if name.endswith(".db") or not suffix}
    wait_until("%s has %s" % (site.name, sorted(wanted)), lambda: files(site) == wanted)


def test_a_database_gets_its_new_name_on_all_members_without_being_fetched(box):
    a, b, c = members = directories(box)
    fill(a, "old.db", 1)
    agree(*members)
    inodes = [inode(m, "old.db") for m in members]
    assert rename(b, "old.db", "new.db") == 1
    assert files(b) == {"new.db", "new.db-dust"}
    assert set(agree(*members)) == {"first.db", "new.db"}
    fill(c, "new.db", 2)
    for m in members:
        assert values(m, "new.db") == [1, 2]
        assert files(m) == {"new.db", "new.db-dust"}
    assert [inode(m, "new.db") for m in members] == inodes
    assert a.sql("SELECT statements FROM dust_log WHERE kind = 'rename'") == [("old.db -> new.db",)]


def test_open_connections_get_an_error_in_the_host_and_in_a_client(box):
    a, b = directories(box, 2)
    fill(a, "old.db", 1)
    client = box.worker("client")
    client.open(a.file("old.db"), conn="old")
    for m in a, b:
        m.use("old.db", "old")
    for m in a, b, client:
        assert m.sql("SELECT x FROM t", conn="old") == [(1,)]
    assert client.one("SELECT dust_rename('old.db', 'new.db')", conn="old") == 1
    fill(b, "new.db", 2)
    fill(a, "new.db", 3)
    for m in a, b, client:
        m.error("SELECT x FROM t", conn="old")
        m.error("INSERT INTO t VALUES (0)", conn="old")
    fill(a, "old.db", "fresh")
    for m in a, b, client:
        m.close("old")
    client.open(a.file("new.db"), conn="new")
    client.sql("INSERT INTO t VALUES (4)", conn="new")
    assert (values(b, "new.db"), values(b, "old.db")) == ([1, 2, 3, 4], ["fresh"])


def test_a_directory_takes_its_databases_and_what_was_set_aside_and_leaves_other_files(box):
    a, b, c = members = directories(box, pattern=PATTERN)
    for name in "acme/x.db", "acme/deep/y.db", "acme/gone.db", "acme2/x.db":
        fill(a, name, name)
    agree(*members)
    aside = "gone.db-dropped-%d" % a.one("SELECT dust_drop('acme/gone.db')")
    open(c.file("acme/logo.png"), "w").close()
    assert rename(a, "acme", "apex") == 2
    assert not os.path.exists(a.file("acme"))
    common = ["apex", "apex/x.db", "apex/deep", "apex/deep/y.db", "apex/" + aside, "acme2", "acme2/x.db"]
    await_files(a, *common)
    await_files(b, *common)
    await_files(c, *common, "acme", "acme/logo.png")
    assert values(c, "apex/deep/y.db") == ["acme/deep/y.db"]
    os.mkdir(a.file("acme"))
    a.kill9()
    assert values(a.restart(), "apex/x.db") == ["acme/x.db"]
    assert os.path.isdir(a.file("acme"))


@pytest.mark.parametrize("old,new,words", [
    ("none.db", "z.db", "has no database none.db"), ("x.db", "y.db", "has the database y.db"),
    ("x.db", "x.db", "has the database x.db"), ("x.db", "d", "has the database d/x.db"),
    ("x.db", "y.db/x.db", "has the database y.db"), ("d", "e", "has the database e/x.db"),
    ("d", "d/sub", "into itself"), ("first.db", "z.db", "first database"), ("x.db", "first.db", "first database"),
    ("x.db", "../z.db", "not a database's name"), ("x.db", "z.db-wal", "uses such names"),
    ("x.db", "first.db-dust/z.db", "for its own files"), ("x.db", "y.db-dust/z.db", "for its own files"),
    ("d", "n" * 198, "1 to 200 bytes"), ("d", "1/2/3/4/5/6/7/8", "deep"), ("x.db", "notes.txt", "exists"),
    ("x.db", None, "expected the name")])
def test_a_rename_that_cannot_be_is_refused(box, old, new, words):
    a, = directories(box, 1, pattern=PATTERN)
    for name in "x.db", "y.db", "d/x.db", "e/x.db":
        fill(a, name)
    with open(a.file("notes.txt"), "w") as f:
        f.write("notes\n" * 100)
    before = files(a), set(a.states())
    assert words in refusal(a, old, new)
    assert (files(a), set(a.states())) == before


def test_without_a_majority_nothing_is_renamed(box):
    a, b = directories(box, 2, env={"DUST_TIMEOUT": "2s"})
    fill(a, "old.db", 1)
    wait_until("two voters", lambda: a.one("SELECT count(*) FROM dust_members WHERE role = 'voter'") == 2)
    b.kill9()
    refusal(a, "old.db", "new.db")
    b.restart()
    assert set(agree(a, b)) == {"first.db", "old.db"}
    assert values(b, "old.db") == [1]


def shuffle(site):
    """A swap, a new database under a former name, a drop after a rename, a rename after a drop, and a directory."""
    for old, new in ("a.db", "t.db"), ("b.db", "a.db"), ("t.db", "b.db"), ("c.db", "c2.db"), ("d.db", "d2.db"):
        rename(site, old, new)
    fill(site, "c.db", "fresh")
    site.sql("SELECT dust_drop('d2.db'), dust_drop('f.db')")
    rename(site, "e.db", "f.db")
    rename(site, "dir", "folder")


SHUFFLED = {"a.db": "b.db", "b.db": "a.db", "c2.db": "c.db", "f.db": "e.db", "folder/g.db": "dir/g.db"}


def fill_all(site):
    for name in "a.db", "b.db", "c.db", "d.db", "e.db", "f.db", "dir/g.db":
        fill(site, name, name)


def assert_shuffled(site, inodes):
    assert {new: values(site, new) for new in SHUFFLED} == {new: [old] for new, old in SHUFFLED.items()}
    assert values(site, "c.db") == ["fresh"]
    assert {new: inode(site, new) for new in SHUFFLED} == inodes
    aside = [name for name in files(site) if "-dropped-" in name]
    assert sorted(plain(site.file(name), "SELECT x FROM t")[0][0] for name in aside) == ["d.db", "f.db"]
    await_files(site, *SHUFFLED, "c.db", "folder", *aside)


@pytest.mark.parametrize("compacted", [False, True])
def test_a_member_that_was_away_follows(box, compacted):
    a, b, c = directories(box, pattern=PATTERN)
    fill_all(a)
    agree(a, b, c)
    inodes = {new: inode(c, old) for new, old in SHUFFLED.items()}
    assert c.end() == 0
    shuffle(a)
    if compacted:
        a.compact()
    c.restart()
    agree(a, b, c)
    wait_until("two files set aside", lambda: len(glob.glob(c.file("*-dropped-*"))) == 2)
    assert_shuffled(c, inodes)


@pytest.mark.parametrize("then", ["restart", "compact", "lose the traces"])
def test_a_cluster_of_one_keeps_everything_when_its_log_is_applied_again(box, then):
    a, = directories(box, 1, pattern=PATTERN)
    fill_all(a)
    inodes = {new: inode(a, old) for new, old in SHUFFLED.items()}
    shuffle(a)
    if then == "compact":
        a.compact()
    a.kill9()
    if then == "lose the traces":
        with open(a.file("first.db-dust/databases/names"), "r+b") as f:
            f.write(b"garbage")
    assert_shuffled(a.restart(), inodes)


@pytest.mark.parametrize("moved", [[], [""], ["", "-dust"]])
def test_a_move_that_was_interrupted_is_completed(box, moved):
    a, b, c = directories(box)
    fill(a, "old.db", 1)
    agree(a, b, c)
    before = inode(c, "old.db")
    stand_in = c.file("first.db-dust/databases/%d" % a.one("SELECT id FROM dust_databases WHERE name = 'old.db'"))
    assert c.end() == 0
    rename(a, "old.db", "new.db")
    for suffix in moved:
        os.rename(c.file("old.db" + suffix), stand_in + suffix)
    await_files(c.restart(), "new.db")
    assert (values(c, "new.db"), inode(c, "new.db")) == ([1], before)


def test_another_file_in_the_way_stays_and_the_member_keeps_a_stand_in(box):
    a, b = directories(box, 2)
    fill(a, "old.db", 1)
    agree(a, b)
    sqlite3.connect(b.file("new.db"), isolation_level=None).executescript("CREATE TABLE mine(x)").close()
    rename(a, "old.db", "new.db")
    fill(a, "new.db", 2)
    b.await_state("new.db", "blocked")
    assert files(b) == {"new.db"}
    assert plain(b.file("new.db"), "SELECT name FROM sqlite_master") == [("mine",)]
    rename(a, "new.db", "free.db")
    assert values(b, "free.db") == [1, 2]
    assert files(b) == {"new.db", "free.db", "free.db-dust"}


def test_of_two_renames_at_once_one_wins(box):
    a, b, c = directories(box)
    fill(a, "0.db", 1)
    for i in range(10):
        calls = [(m, m.start("sql", conn="main", sql="SELECT dust_rename('%d.db', '%d.db')" % (i, i + 1), params=[]))
                 for m in (a, b, c)]
        assert sum(has_worked(m, call) for m, call in calls) == 1
    assert values(c, "10.db") == [1]


def has_worked(m, call):
    try:
        m.get(call)
    except SqlError as error:
        assert "no database" in str(error)
        return False
    return True


def test_the_command_takes_paths(box):
    a, b = directories(box, 2, pattern=PATTERN)
    fill(a, "d/x.db", 1)
    fill(a, "d/y.db", 2)
    assert "Renamed d/x.db to d/z.db" in tool.run("rename", a.file("d/x.db"), a.file("d/z.db"))
    assert "2 databases" in tool.run("rename", "d/", "e/", cwd=a.dir)
    assert values(b, "e/z.db") == [1]
    assert "has no database" in tool.run("rename", a.file("d"), a.file("f"), code=1)
    assert "not below the root" in tool.run("rename", a.file("e"), box.path("f"), code=2)


@pytest.mark.parametrize("is_client", [False, True])
@pytest.mark.parametrize("sql", ["SELECT dust_rename('x.db', 'y.db')", "SELECT dust_drop('x.db')"])
def test_a_program_that_has_lost_its_lock_changes_nothing(box, sql, is_client):
    a, = directories(box, 1)
    fill(a, "x.db", 1)
    fence = {"LIBDUST_FENCE": "12345:" + os.path.realpath(box.path("b/first.db"))}
    b = Directory(box, "b", join=a, env={} if is_client else fence).use("first.db")
    program = box.worker("client", env=fence) if is_client else b
    for name in "first.db", "x.db":
        program.open(b.file(name), conn=name)
        assert "has lost its lock" in str(program.error(sql, conn=name))
    assert set(agree(a, b)) == {"first.db", "x.db"}


@pytest.mark.parametrize("is_client", [False, True])
def test_a_program_that_has_lost_its_lock_creates_nothing(box, is_client):
    a, = directories(box, 1)
    fence = {"LIBDUST_FENCE": "12345:" + os.path.realpath(box.path("b/first.db"))}
    b = Directory(box, "b", join=a, env={} if is_client else fence).use("first.db")
    program = box.worker("client", env={**b.env, **fence}) if is_client else b
    assert "has lost its lock" in str(program.open_error(b.file("x.db")))
    assert set(agree(a, b)) == {"first.db"}


def test_the_holder_of_a_lock_creates_renames_and_drops(box):
    os.mkdir(box.path("d"))
    script = ("import sqlite3; c = sqlite3.connect('d/x.db'); c.execute('CREATE TABLE t(x)'); c.close(); "
              "c = sqlite3.connect('d/z.db'); c.execute('PRAGMA dust_admin = 1'); "
              "print(c.execute(\"SELECT dust_rename('x.db', 'y.db'), dust_drop('y.db') > 0\").fetchall())")
    command = "run", "--db", "d/*.db", "--bind", address(), "--lock", "app", "--", PYTHON, "-c", script
    assert "[(1, 1)]" in tool.run(*command, cwd=box.path(""))


def test_recover_finds_files_that_have_not_moved_yet(box):
    a, = directories(box, 1)
    fill(a, "old.db", 1)
    a.compact()
    shutil.copytree(a.file("old.db-dust"), box.path("label"), ignore=shutil.ignore_patterns("socket", "pages"))
    rename(a, "old.db", "new.db")
    a.kill9()
    os.rename(a.file("new.db"), a.file("old.db"))
    shutil.rmtree(a.file("new.db-dust"))
    os.rename(box.path("label"), a.file("old.db-dust"))
    os.unlink(a.file("first.db-dust/databases/names"))
    tool.run("recover", a.dir, box.path("saved"))
    assert plain(box.path("saved/new.db"), "SELECT x FROM t") == [(1,)]


def test_databases_on_another_file_system_than_the_log_are_renamed(box):
    if subprocess.run(["unshare", "-rm", "true"], capture_output=True).returncode != 0:
        pytest.skip("no mount namespace")
    volume = os.path.realpath(box.path("a/volume"))
    os.makedirs(volume)
    mount = ["unshare", "-rm", "sh", "-c", 'mount --bind "$0" "$0" && exec "$@"', volume]
    a = Directory(box, "a", pattern=PATTERN, prefix=mount, env={"DUST_TIMEOUT": "3s"}).use("first.db")
    fill(a, "volume/old.db", 1)
    rename(a, "volume/old.db", "volume/new.db")
    assert values(a, "volume/new.db") == [1]
    rename(a, "volume/new.db", "out.db")
    assert values(a, "out.db") == [1]
    await_files(a, "volume", "out.db")
    rename(a, "out.db", "volume/new.db")
    assert values(a, "volume/new.db") == [1]
    await_files(a, "volume", "volume/new.db")


@pytest.mark.parametrize("mode", ["rw", "ro"])
def test_a_file_that_cannot_be_renamed_holds_up_no_snapshot(box, mode):
    if subprocess.run(["unshare", "-rm", "true"], capture_output=True).returncode != 0:
        pytest.skip("no mount namespace")
    a, b, c = directories(box, pattern=PATTERN)
    fill(c, "volume/old.db", 1)
    assert c.end() == 0
    rename(a, "volume/old.db", "new.db")
    fill(a, "new.db", 2)
    for m in a, b:
        m.compact()
    c.prefix = ["unshare", "-rm", "sh", "-c", 'mount --bind -o %s "$0" "$0" && exec "$@"' % mode, c.file("volume")]
    agree(a, b, c.restart())
    fill(c, "new.db", 3)
    c.kill9()
    assert values(c.restart(), "new.db") == [1, 2, 3]
    assert os.path.exists(c.file("volume/old.db")) == (mode == "ro")


def test_a_copy_into_place_that_was_interrupted_is_finished(box):
    a, = directories(box, 1)
    fill(a, "x.db", 1)
    stand_in = a.file("first.db-dust/databases/%s" % a.one("SELECT max(id) FROM dust_databases"))
    assert a.end() == 0
    shutil.copy(a.file("x.db"), stand_in)
    copy_folder(a.file("x.db-dust"), stand_in + "-dust")
    assert values(a.restart(), "x.db") == [1]
    assert glob.glob(stand_in + "*") == []


def test_leaving_after_a_rename_gives_plain_files(box):
    a, = directories(box, 1)
    fill(a, "old.db", 1)
    rename(a, "old.db", "new.db")
    a.sql("SELECT dust_leave()")
    assert sorted(os.listdir(a.dir)) == ["first.db", "new.db"]
    assert plain(a.file("new.db"), "SELECT x FROM t") == [(1,)]


def test_a_large_directory_is_renamed(box):
    a, b = directories(box, 2, pattern=PATTERN)
    for i in range(200):
        fill(a, "old/%d.db" % i)
    assert rename(b, "old", "new") == 200
    for m in b, a:
        await_files(m, "new", *("new/%d.db" % i for i in range(200)))


@pytest.mark.parametrize("has_leader", [False, True])
def test_a_member_that_has_forgotten_its_renames_keeps_its_files(box, has_leader):
    a, b, c = directories(box)
    for name in "a.db", "b.db":
        fill(a, name, name)
    agree(a, b, c)
    inodes, index = [inode(c, "a.db"), inode(c, "b.db")], c.one("SELECT dust_index()")
    for old, new in ("a.db", "t.db"), ("b.db", "a.db"), ("t.db", "z.db"):
        rename(c, old, new)
    c.kill9()
    forget_commits_after(c, index)
    if has_leader:
        c.restart()
    else:
        for m in a, b:
            m.freeze()
        restart_without_waiting(c)
        await_files(c, "a.db", "b.db")
        assert [inode(c, "a.db"), inode(c, "b.db")] == inodes
        for m in a, b:
            m.thaw()
    assert (values(c, "z.db"), values(c, "a.db")) == (["a.db"], ["b.db"])
    await_files(c, "a.db", "z.db")
    assert [inode(c, "z.db"), inode(c, "a.db")] == inodes
