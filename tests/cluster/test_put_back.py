"""A backup is put in the place of an added database while no program has it open."""
import contextlib
import glob
import os
import re
import shlex
import shutil
import sqlite3
import subprocess
import time
from pathlib import Path

import pytest

from cluster import DUST, PYTHON, Process, address, copy_folder, plain, wait_until
from directories import RESTING_SCRUB, Directory, agree, directories
from ext4_disk import ext4_disk
from held_lookups import HeldLookups
from services import Service, is_ready
from tool import run, sql


def add(site, name, value):
    site.once(name, "CREATE TABLE IF NOT EXISTS t(x)")
    site.once(name, "INSERT INTO t VALUES (?)", value)


def values(site, name):
    return [x for x, in site.once(name, "SELECT x FROM t ORDER BY rowid")]


# ---- the ways to make a backup; each has the one row "saved" ----

def by_backup_api(path, to):
    with contextlib.closing(sqlite3.connect(path)) as source, contextlib.closing(sqlite3.connect(to)) as target:
        source.backup(target)


def with_wal(path, to):
    with contextlib.closing(sqlite3.connect(to + ".live")) as db:
        db.executescript("PRAGMA page_size=1024; PRAGMA journal_mode=WAL; CREATE TABLE t AS SELECT 'saved' AS x")
        for suffix in "", "-wal":
            shutil.copy(to + ".live" + suffix, to + suffix)


BACKUPS = {
    "cp": shutil.copy,
    "api": by_backup_api,
    "vacuum": lambda path, to: plain(path, "VACUUM INTO ?", to),
    "command": lambda path, to: run("backup", to, path),
    "other": lambda path, to: shutil.copy(os.path.join(os.path.dirname(path), "bystander.db"), to),
    "wal": with_wal,
}


def remove_all(path):
    os.remove(path)
    shutil.rmtree(path + "-dust")


def remove_and_copy(backup, path):
    remove_all(path)
    shutil.copy(backup, path)


WAYS = {"cp": shutil.copyfile, "mv": os.rename, "rm": remove_and_copy}


def save_and_spoil(site, ways):
    """Makes a database for each form, and returns their names."""
    names = ["%s-%s.db" % (backup, way) for backup in BACKUPS for way in ways]
    add(site, "bystander.db", "saved")
    for name in names:
        add(site, name, "saved")
        BACKUPS[name.split("-")[0]](site.file(name), site.box.path(name))
        add(site, name, "mistake")
    return names


def put_back(site, names):
    for name in names:
        WAYS[name[-5:-3]](site.box.path(name), site.file(name))
        for wal in glob.glob(site.box.path(name + "-wal")):
            shutil.copy(wal, site.dir)


def run_advice(error, code=0):
    command, = re.findall("`(.*?)`", str(error))
    return run(*shlex.split(command)[1:], code=code)


# ---- a cluster of one ----

@pytest.mark.parametrize("member", ["stopped", "killed", "compacted", "running"])
def test_a_single_member_takes_the_file(box, member):
    a, = directories(box, 1)
    names = save_and_spoil(a, WAYS)
    if member == "compacted":
        a.compact()
    if member == "killed":
        for name in names:
            a.use(name, conn=name).sql("INSERT INTO t VALUES ('only in the log')", conn=name)
        a.kill9()
    elif member != "running":
        assert a.end() == 0
    put_back(a, names)
    if member != "running":
        a.restart()
    for name in names:
        add(a, name, "later")
    a.kill9()
    a.restart()
    assert {name: values(a, name) for name in names} == dict.fromkeys(names, ["saved", "later"])
    assert values(a, "bystander.db") == ["saved"]


@pytest.mark.parametrize("name", ["first.db", "x.db"])
def test_a_backup_of_the_last_checkpoint_is_not_taken_for_corruption(box, name):
    a, = directories(box, 1)
    add(a, name, "saved")
    assert a.end() == 0
    by_backup_api(a.file(name), box.path("backup"))
    shutil.copyfile(box.path("backup"), a.file(name))
    assert values(a.restart(), name) == ["saved"]


def test_a_single_member_starts_over_with_a_deleted_or_emptied_file(box):
    a, = directories(box, 1)
    losses = {"deleted.db": os.remove, "emptied.db": lambda path: os.truncate(path, 0), "all.db": remove_all}
    for name in losses:
        add(a, name, "old")
    assert a.end() == 0
    for name, lose in losses.items():
        lose(a.file(name))
    a.restart()
    assert "dust drop" in run("refetch", a.file("deleted.db"), code=1)
    for name in losses:
        add(a, name, "new")
        assert values(a, name) == ["new"]


@pytest.mark.parametrize("way", ["cp", "vacuum"])
@pytest.mark.parametrize("missing", [100, 8192])
def test_a_single_member_gives_nothing_up_for_a_backup_that_is_cut_short(box, way, missing):
    a, = directories(box, 1)
    add(a, "x.db", "saved" * 5000)
    assert a.end() == 0
    BACKUPS[way](a.file("x.db"), box.path("backup"))
    os.truncate(box.path("backup"), os.path.getsize(box.path("backup")) - missing)
    add(a.restart(), "x.db", "later")
    listed = a.once("first.db", "SELECT id, name FROM dust_databases")
    assert a.end() == 0
    shutil.copyfile(a.file("x.db"), box.path("right"))
    shutil.copyfile(box.path("backup"), a.file("x.db"))
    error = a.restart().open_error(a.file("x.db"))
    assert a.once("first.db", "SELECT id, name FROM dust_databases") == listed
    assert re.search("cut short|malformed|not the cluster's database", str(error))
    assert Path(a.file("x.db")).read_bytes() == Path(box.path("backup")).read_bytes()
    assert a.end() == 0
    shutil.copyfile(box.path("right"), a.file("x.db"))
    assert values(a.restart(), "x.db") == ["saved" * 5000, "later"]


def test_a_deleted_file_that_nobody_opens_does_not_make_the_log_grow(box):
    a, = directories(box, 1)
    add(a, "x.db", "kept")
    assert a.end() == 0
    os.rename(a.file("x.db"), box.path("away"))
    a.restart().compact()
    os.rename(box.path("away"), a.file("x.db"))
    assert values(a, "x.db") == ["kept"]


def test_a_single_member_gives_nothing_up_for_a_file_that_is_cut_short(box):
    a, = directories(box, 1)
    add(a, "x.db", bytes(20000))
    run("backup", box.path("plain"), a.file("x.db"))
    before = a.heads()
    assert a.end() == 0
    os.rename(a.file("x.db"), box.path("own"))
    Path(a.file("x.db")).write_bytes(Path(box.path("plain")).read_bytes()[:8192])
    assert "malformed" in str(a.restart().open_error(a.file("x.db")))
    os.rename(box.path("own"), a.file("x.db"))
    assert (values(a, "x.db"), a.heads()) == ([bytes(20000)], before)


@pytest.mark.parametrize("flaw", ["old checksums", "corrupt label"])
def test_a_crash_is_no_put_back(box, flaw):
    a, = directories(box, 1)
    add(a, "x.db", 1)
    copy_folder(a.file("x.db-dust"), box.path("earlier"))
    add(a, "x.db", 2)
    a.use("x.db", conn="x").sql("INSERT INTO t VALUES (3)", conn="x")
    before = a.heads()
    a.kill9()
    if flaw == "old checksums":
        shutil.copy(box.path("earlier/sums"), a.file("x.db-dust"))
    else:
        os.truncate(a.file("x.db-dust/database"), 50)
    assert (values(a.restart(), "x.db"), a.heads()) == ([1, 2, 3], before)


def crash_after_backup(a, name):
    """The backup is the last checkpoint, and the mistake is only in the log."""
    path, backup = Path(a.file(name)), Path(a.box.path("backup"))
    add(a, name, "saved")
    for _ in range(10):
        assert a.end() == 0
        shutil.copy2(path, backup)
        a.restart().use(name, conn="x").sql("INSERT INTO t VALUES ('mistake')", conn="x")
        a.kill9()
        if not os.path.exists(f"{path}-journal") and path.read_bytes() == backup.read_bytes():
            return
        a.restart().once(name, "DELETE FROM t WHERE x = 'mistake'")
    pytest.fail("a checkpoint always came before the kill")


@pytest.mark.parametrize("way", ["cp", "vacuum"])
def test_the_journal_of_a_crash_does_not_undo_a_backup(box, way):
    a, = directories(box, 1)
    path, journal = a.file("x.db"), a.file("x.db-journal")
    add(a, "x.db", "saved")
    BACKUPS[way](path, box.path("backup"))
    add(a, "x.db", "mistake")
    with contextlib.closing(sqlite3.connect(path)) as reader:
        reader.executescript("BEGIN; SELECT * FROM t")  # every checkpoint waits for it, with its journal
        while not os.path.exists(journal):
            if not a.alive():
                a.restart()
            a.use("x.db", conn="x").sql("INSERT INTO t VALUES ('mistake')", conn="x")
            wait_until("a checkpoint", lambda: os.path.exists(journal))
            a.kill9()
    shutil.copyfile(box.path("backup"), path)
    assert "delete %s." % journal in str(a.restart().open_error(path))
    assert a.end() == 0
    os.remove(journal)
    assert values(a.restart(), "x.db") == ["saved"]


@pytest.mark.parametrize("name", ["first.db", "x.db"])
@pytest.mark.parametrize("put", [shutil.copyfile, shutil.copy2, os.rename])
def test_the_last_checkpoint_is_refused_after_a_crash(box, name, put):
    a, = directories(box, 1)
    crash_after_backup(a, name)
    shutil.copy2(box.path("backup"), box.path("again"))
    put(box.path("backup"), a.file(name))
    for _ in range(2):
        error = run("sql", "SELECT x FROM t", a.file(name), code=None)
        assert "overwritten or touched after a crash" in error
    os.remove(re.search(r"delete (\S+)\. ", error)[1])
    assert values(a.restart(), name) == ["saved", "mistake"]
    assert a.end() == 0
    shutil.copyfile(box.path("again"), a.file(name))
    assert values(a.restart(), name) == ["saved"]


@pytest.mark.parametrize("event", ["chmod", "cp -a", "cp -r", "reboot"])
def test_what_else_follows_a_crash_is_no_put_back(box, event):
    a, = directories(box, 1)
    crash_after_backup(a, "x.db")
    if event == "chmod":
        os.chmod(a.file("x.db"), 0o640)
    elif event == "reboot":
        store = next(Path(a.dir).glob("x.db-dust/pages*"))
        boot = Path("/proc/sys/kernel/random/boot_id").read_bytes().strip()
        store.write_bytes(store.read_bytes().replace(boot, boot[::-1]))
        os.utime(a.file("x.db"), (1, 1))  # the time had not reached the disk
    else:
        os.rename(a.dir, box.path("old"))
        subprocess.run([*event.split(), box.path("old"), a.dir], check=True)
    assert values(a.restart(), "x.db") == ["saved", "mistake"]


def copy_into_own_inode(path):
    """Replaces the file by a copy that has its inode number, as `rm` and `tar x` often do on ext4."""
    content, inode = path.read_bytes(), path.stat().st_ino
    path.unlink()
    candidates = [path.with_name(f"candidate-{i}") for i in range(100)]
    for candidate in candidates:
        candidate.touch()
    copy, = [candidate for candidate in candidates if candidate.stat().st_ino == inode]
    copy.write_bytes(content)
    copy.rename(path)
    for candidate in candidates:
        candidate.unlink(missing_ok=True)


def test_a_copy_of_the_state_directory_with_the_same_inode_numbers_is_no_put_back(box):
    with ext4_disk(box.dir, box.shut):
        a = Directory(box, "disk/a").use("first.db")
        crash_after_backup(a, "x.db")
        for store in list(Path(a.dir).glob("x.db-dust/pages*")):
            copy_into_own_inode(store)
        os.utime(a.file("x.db"), (1, 1))
        assert values(a.restart(), "x.db") == ["saved", "mistake"]


@pytest.mark.parametrize("put", [shutil.copyfile, shutil.copy2])
def test_the_last_checkpoint_is_refused_after_a_reboot_too(box, put):
    a, = directories(box, 1)
    crash_after_backup(a, "x.db")
    store = next(Path(a.dir).glob("x.db-dust/pages*"))
    boot = Path("/proc/sys/kernel/random/boot_id").read_bytes().strip()
    store.write_bytes(store.read_bytes().replace(boot, boot[::-1]))
    os.utime(box.path("backup"), (1, 1))
    wait_until("the backup comes clearly later",
               lambda: os.stat(put(box.path("backup"), a.file("x.db"))).st_ctime > store.stat().st_ctime + 0.6)
    for _ in range(2):
        assert "overwritten or touched after a crash" in run("sql", "SELECT x FROM t", a.file("x.db"), code=None)


@pytest.mark.skipif(os.geteuid() != 0, reason="needs root")
@pytest.mark.parametrize("put", [shutil.copyfile, shutil.copy2, shutil.copymode])
def test_a_backup_from_before_a_reboot_gets_a_warning(box, put):
    a, = directories(box, 1)
    crash_after_backup(a, "x.db")
    path = Path(a.file("x.db"))
    crashed = path.stat().st_ctime
    store = next(Path(a.dir).glob("x.db-dust/pages*"))
    boot = Path("/proc/sys/kernel/random/boot_id").read_bytes().strip()
    store.write_bytes(store.read_bytes().replace(boot, boot[::-1]))
    wait_until("the backup comes clearly later", lambda: time.time() > crashed + 5.1)
    put(box.path("backup"), path)
    booted = int(time.clock_gettime(time.CLOCK_BOOTTIME)) + 1
    wait_until("the boot is past", lambda: time.clock_gettime(time.CLOCK_BOOTTIME) > booted)
    after_boot = ["unshare", "--time", "--kill-child", f"--boottime=-{booted}"]
    serve = Process(box, [*after_boot, DUST, "serve", a.file("first.db")], name="serve")
    wait_until("the member runs", lambda: "members: " in "".join(serve.stderr))
    assert sql(str(path), "SELECT x FROM t") == [["saved"], ["mistake"]]
    if put is shutil.copymode:
        assert "If it is a backup" not in "".join(serve.stderr)
    else:
        wait_until("the warning", lambda: "after a crash. If it is a backup" in "".join(serve.stderr))


def test_processes_that_open_the_file_at_once_all_get_it(box):
    a, = directories(box, 1)
    names = save_and_spoil(a, ["cp"])
    put_back(a, names)
    workers = [a] + [box.worker("w%d" % i, env=a.env) for i in range(3)]
    for name in names:
        for w, opening in [(w, w.start("open", conn=name, path=a.file(name), busy=30)) for w in workers]:
            w.get(opening)
            w.sql("INSERT INTO t VALUES (dust_id())", conn=name)
        assert values(a, name) == ["saved"] + [1] * len(workers)


def test_an_open_that_another_overtakes_gets_the_file_too(box):
    """The first has found the old database awake, and is about to look whether that has connections."""
    lookups = HeldLookups("open */x.db-dust")
    a, = directories(box, 1, env={**RESTING_SCRUB, **lookups.env})
    other, path = box.worker("other", env=a.env), a.file("x.db")
    plain(box.path("backup"), "CREATE TABLE t AS SELECT 'saved' AS x")
    add(a, "x.db", "mistake")
    shutil.copyfile(box.path("backup"), path)
    with lookups:
        opening = a.start("open", conn="x", path=path)
        held = lookups.take()
    with held:
        other.open(path)
        assert not opening.done()
    a.get(opening)
    a.sql("INSERT INTO t VALUES ('first')", conn="x")
    other.sql("INSERT INTO t VALUES ('second')")
    assert values(a, "x.db") == ["saved", "first", "second"]


PROGRAM = """
import sqlite3, sys
db = sqlite3.connect("file:data/x.db?mode=" + sys.argv[1], uri=True)
db.executescript(sys.argv[2])
print(*[x for x, in db.execute("SELECT x FROM t")])
db.close()
"""


@pytest.mark.parametrize("flags", [[], ["--builtin-sqlite"]], ids=["preloaded", "view"])
def test_a_program_under_dust_run_finds_the_backup(box, flags):
    def under_dust(*words):
        out = run("run", "--db", "data/*.db", "--bind", own, *flags, "--", *words, cwd=box.path(""))
        wait_until("the member has stopped", lambda: not is_ready(box.path("data")))
        return out.strip()

    def program(script, mode="rwc"):
        return under_dust(PYTHON, "-c", PROGRAM, mode, script)

    own, path = address(), box.path("data/x.db")
    os.mkdir(box.path("data"))
    program("PRAGMA journal_mode=WAL; CREATE TABLE t AS SELECT 'saved' AS x")
    shutil.copy(path, box.path("outside"))
    under_dust("cp", path, "inside")
    for backup, mode in ("outside", "rwc"), ("inside", "ro"):
        assert program("INSERT INTO t VALUES ('mistake')") == "saved mistake"
        shutil.copyfile(box.path(backup), path)
        assert program("", mode) == "saved"
    os.remove(path)
    assert program("CREATE TABLE t AS SELECT 'new' AS x") == "new"


def test_a_served_directory_takes_the_file_at_its_start(box):
    served, path = Service(box, "serve", box.path("data") + "/", "--bind", address()).up(), box.path("data/x.db")
    run("sql", "CREATE TABLE t AS SELECT 'saved' AS x", path)
    shutil.copy(path, box.path("backup"))
    run("sql", "DELETE FROM t", path)
    assert served.stop() == 0
    shutil.copyfile(box.path("backup"), path)
    served.restart().says("x.db was deleted or replaced")
    wait_until("it is ready", lambda: is_ready(path))
    assert sql(path, "SELECT x, dust_id() FROM t") == [["saved", 1]]


@pytest.mark.parametrize("is_stopped", [True, False])
def test_the_archive_and_the_feed_follow(box, is_stopped):
    url, path = "file://" + box.path("archive"), box.path("data/x.db")
    served = Service(box, "serve", box.path("data") + "/", "--bind", address(), "--changes", "--archive", url).up()
    run("sql", "CREATE TABLE t AS SELECT 'saved' AS x", path)
    run("backup", box.path("backup"), path)
    run("sql", "UPDATE t SET x = 'mistake'; SELECT dust_checkpoint()", path)
    wait_until("the archive", lambda: "mistake" in run("history", url, code=None))
    if is_stopped:
        assert served.stop() == 0
    shutil.copyfile(box.path("backup"), path)
    if is_stopped:
        served.restart().up()
    run("sql", "INSERT INTO t VALUES ('later')", path)
    wait_until("the feed", lambda: "later" in run("changes", box.path("data")))
    wait_until("the archive", lambda: "later" in run("history", url))
    assert served.stop() == 0
    run("restore", url, box.path("restored"), "--database", "x.db")
    assert plain(box.path("restored"), "SELECT x FROM t") == [("saved",), ("later",)]


# ---- a larger cluster ----

@pytest.mark.parametrize("member, way", [("stopped", "cp"), ("compacted", "mv"), ("running", "cp"), ("stopped", "rm")])
def test_a_larger_cluster_blocks_the_file_and_names_the_command(box, member, way):
    a, b = directories(box, 2)
    c = Directory(box, "c c", join=a).use("first.db")
    names = save_and_spoil(c, [way])
    if member == "compacted":
        c.compact()
    if member != "running":
        assert c.end() == 0
    put_back(c, names)
    if member != "running":
        c.restart()
    for name in names:
        backup = Path(c.file(name)).read_bytes()
        error = c.open_error(c.file(name))
        assert (c.states()[name], Path(c.file(name)).read_bytes()) == ("blocked", backup)
        assert a.use(name, conn=name).sql("SELECT x FROM t", conn=name) == [("saved",), ("mistake",)]
        run_advice(error)
        a.sql("INSERT INTO t VALUES ('later')", conn=name)
        assert [values(m, name) for m in (a, b, c)] == [["saved", "later"]] * 3
        assert plain(c.file(name + "-replaced"), "SELECT x FROM t") == [("saved",), ("mistake",)]


def test_the_scrub_does_not_repair_a_backup_away(box):
    """The scrub is slow, so it keeps the database awake, and meets the backup's pages before any open does."""
    a, b = directories(box, 2, env={"DUST_SCRUB_RATE": "256"})
    path = Path(b.file("x.db"))
    b.once("x.db", "CREATE TABLE t AS SELECT randomblob(2000000) AS x")
    backup = path.read_bytes()
    b.once("x.db", "UPDATE t SET x = randomblob(2000000)")
    sums = Path(b.file("x.db-dust/sums"))
    before = sums.read_bytes()
    wait_until("the scrub has begun", lambda: sums.read_bytes() != before)
    path.write_bytes(backup)
    wait_until("it is noticed", lambda: b.states()["x.db"] == "blocked" or path.read_bytes() != backup, 60, 0.2)
    assert b.states()["x.db"] == "blocked" and path.read_bytes() == backup


def test_the_command_changes_nothing_for_a_file_that_is_not_sound(box):
    a, b = directories(box, 2)
    add(b, "x.db", "kept")
    plain(box.path("backup"), "CREATE TABLE t AS SELECT zeroblob(20000)")
    os.truncate(box.path("backup"), 8192)
    shutil.copyfile(box.path("backup"), b.file("x.db"))
    assert "not a sound" in run_advice(b.open_error(b.file("x.db")), code=1)
    assert (values(a, "x.db"), os.path.getsize(b.file("x.db"))) == (["kept"], 8192)
    assert "first database" in run("adopt", b.file("first.db"), code=1)


def test_the_command_works_if_the_backup_was_put_back_on_every_member(box):
    a, b = directories(box, 2, env={"DUST_TIMEOUT": "3s", **RESTING_SCRUB})
    add(a, "x.db", "saved")
    shutil.copy(a.file("x.db"), box.path("backup"))
    add(b, "x.db", "mistake")
    for m in a, b:
        m.compact()
    for m in a, b:
        m.await_state("x.db", "asleep")
    for m in a, b:
        shutil.copyfile(box.path("backup"), m.file("x.db"))
    assert "dust refetch" in run_advice(a.open_error(a.file("x.db")))
    run("refetch", b.file("x.db"))
    agree(a, b)
    assert values(a, "x.db") == values(b, "x.db") == ["saved"]


# ---- with its data directory, as `cp -r backup/* data/` puts it back ----

@pytest.mark.parametrize("size", [1, 3])
@pytest.mark.parametrize("is_compacted", [False, True])
def test_a_backup_comes_with_its_checksums(box, size, is_compacted):
    a, *others = directories(box, size)
    add(a, "x.db", "saved")
    assert a.end() == 0
    shutil.copy(a.file("x.db"), box.path("backup"))
    copy_folder(a.file("x.db-dust"), box.path("backup-dust"))
    add(a.restart(), "x.db", "mistake")
    if is_compacted:
        a.compact()
    assert a.end() == 0
    remove_and_copy(box.path("backup"), a.file("x.db"))
    copy_folder(box.path("backup-dust"), a.file("x.db-dust"))
    run("databases", a.file("first.db"))  # a start and a stop that leave the file alone
    a.restart()
    if others:
        run_advice(run("sql", "SELECT x FROM t", a.file("x.db"), code=None))
    assert values(a, "x.db") == ["saved"]


def test_a_garbled_record_of_the_last_stop_has_no_effect(box):
    a, = directories(box, 1)
    add(a, "x.db", "saved")
    assert a.end() == 0
    a.restart().use("x.db", conn="x").sql("INSERT INTO t VALUES ('only in the log')", conn="x")
    a.kill9()
    record = Path(a.file("first.db-dust/last-stop"))
    record.write_bytes(record.read_bytes()[:12] + b"garbled" * 3)
    assert values(a.restart(), "x.db") == ["saved", "only in the log"]


def test_an_import_leaves_no_checkpoint_to_come(box):
    """One that corrects the header marker would change the directory afterwards, which makes tar fail."""
    a, _ = directories(box, 2)
    for name in "w.db", "x.db", "y.db", "z.db":
        plain(a.file(name), "CREATE TABLE t(x)")
        a.use(name, conn=name)
        assert Path(a.file(name)).read_bytes()[72:76] == b"dus\1"  # a single member's ends with 129
