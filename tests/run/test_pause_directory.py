"""What `dust resume` collects from a paused directory, what it refuses, and what failures in between leave."""
import contextlib
import os
import random
import re
import sqlite3

import pytest

import old_release
import seeds
from cluster import SCALE, plain, wait_until
from machines import share_programs
from pause_machines import INSTALL, NEW, OLD, UPGRADE, PauseSite, build_killer, create
from test_sync_odd_paths import AS_ROOT, mount  # noqa: F401

STEPS = 40  # more than a pause and a resume have


@pytest.fixture
def one(box):
    with PauseSite(box, 1) as site:
        site.form()
        yield site


@pytest.fixture
def three(box):
    with PauseSite(box, 3) as site:
        site.form()
        yield site


def after_reboot(machine):
    if os.geteuid() != 0:
        pytest.skip("needs root")
    (machine.folder / "boot").write_text("00000000-1111-4222-8333-444444444444\n")
    return ["unshare", "-m", "sh", "-c", 'mount --bind boot /proc/sys/kernel/random/boot_id && exec "$@"', "-"]


def set_aside(machine, name):
    return wait_until(f"{name} is set aside", lambda: list((machine.data / ".set-aside-dust").rglob(name)))[0]


def test_a_refusal_changes_nothing_and_names_its_remedy(one):
    m = one.holder
    m.dust("pause")
    heads = m.rows("SELECT name, head FROM dust_databases")
    m.shell("cp -a data whole; mkdir kept; cp -a data/* kept")
    for mistake, words in [
            ("rm -r data/*", "is empty"),
            ("truncate -s 5000 data/sub/queue.db; sqlite3 data/app.db 'DELETE FROM t'", "not a sound SQLite database"),
            ("cp -a whole data/", "inside the data directory"),
            ("echo frames >data/app.db-wal; sleep 0.02; cp kept/app.db data", "is left over"),
            ("rm -r data/sub; ln -s ../kept/sub data/sub", "symbolic link")]:
        m.shell(mistake)
        before = m.shell("find data/ -path 'data/.*' -prune -o -type f -exec md5sum {} +")
        assert words in m.dust("resume", code=1)
        m.dust("exec", "--", "true")
        assert m.shell("find data/ -path 'data/.*' -prune -o -type f -exec md5sum {} +") == before
        assert m.rows("SELECT name, head FROM dust_databases") == heads
        m.shell("rm -rf data/*; cp -a kept/* data")

    with contextlib.closing(sqlite3.connect(m.data / "app.db", isolation_level=None)) as migration:
        migration.execute("PRAGMA journal_mode = DELETE")
        assert "a process has" in m.dust("resume", code=1)
        migration.execute("BEGIN IMMEDIATE")
        assert f"the process {os.getpid()} is still using" in m.dust("resume", code=1)
    job = m.spawn(m.command, "exec", "data", "--", "sh", "-c", "echo working >&2; exec cat")
    m.says("working").processes.pop()
    assert "is still at work" in m.dust("resume", code=1)
    job.kill9()
    m.shell("cp kept/app.db data")

    assert "has changed" not in m.dust("resume")
    assert one.next_start() == OLD


def test_an_empty_directory_wins_only_on_request(one):
    m = one.holder
    for side, expected in ("cluster", OLD), ("directory", {}):
        m.dust("pause")
        m.shell("rm -r data/*")
        m.dust("resume", "--use", side)
        assert one.next_start() == expected


def test_moved_databases_and_an_unmerged_wal_are_collected_from_elsewhere(three):
    m = three.holder
    other = three.besides(m)[0]
    m.dust("pause")
    assert m.rows("SELECT DISTINCT state FROM dust_databases WHERE name GLOB '*.db'") == [["paused"]]
    # For a second after the import, a member may still report the copy that it had got as an ordinary file.
    wait_until("none is blocked", lambda: "blocked" not in m.dust("doctor", code=1) + other.dust("doctor", code=1), 10)
    assert "voter" in m.shell("dust members data/app.db")
    m.shell("""mv data/sub data/moved; chmod 640 data/app.db
        sqlite3 data/app.db '.dbconfig no_ckpt_on_close on' 'PRAGMA journal_mode=WAL' "INSERT INTO t VALUES('wal')"
        test -s data/app.db-wal""")
    other.dust("resume")
    expected = {"app.db": ["old", "wal"], "moved/queue.db": ["old"], "moved/upload.txt": "old", "version.txt": "old"}
    assert three.next_start() == expected
    assert (m.data / "app.db").stat().st_mode & 0o777 == 0o640 and not (m.data / "sub").exists()
    assert three.fail_over() == expected


@pytest.mark.parametrize("how", ["cp backup.db data/app.db", "cp backup.db new; mv new data/app.db"], ids=["cp", "mv"])
def test_a_pause_after_a_database_was_overwritten_outside_dust(three, how):
    """The pause is the first to notice. A member that still has the file open repairs it. Otherwise it stays."""
    m = three.holder
    m.shell(create("backup.db", "backup"))
    for choice in ["--use", "cluster"], []:
        m.shell(how)
        named = re.findall(r"data/(\S+) was replaced before the pause", m.dust("pause"))
        (row,), = plain(str(m.data / "app.db"), "SELECT x FROM t")
        assert (named, row) in [(["app.db"], "backup"), ([], "old")]
        assert plain(str(m.data / "sub/queue.db"), "SELECT x FROM t") == [("old",)]
        m.dust("resume", *choice)
        expected = OLD if choice else {**OLD, "app.db": [row]}
        assert three.next_start() == expected
    assert three.fail_over() == expected


def test_commands_in_a_pause_use_the_plain_files(three):
    m = three.holder
    other = three.besides(m)[0]
    insert = "data/app.db \"INSERT INTO t VALUES('%s')\"\n"
    m.dust("pause")
    with contextlib.closing(sqlite3.connect(m.data / "app.db", isolation_level=None)) as migration:
        migration.execute("PRAGMA journal_mode = MEMORY")
        m.shell("dust sql " + insert % "sql" + "dust backup data copy/; dust backup data/app.db copy.db")
        m.stop()
        m.shell("dust exec data -- sqlite3 " + insert % "exec")
        m.start().says("is paused on this machine")
        migration.execute("INSERT INTO t VALUES('plain')")
    assert plain(m.file("copy/app.db"), "SELECT x FROM t") == plain(m.file("copy.db"), "SELECT x FROM t")
    assert plain(m.file("copy.db"), "SELECT x FROM t") == [("old",), ("sql",)]
    assert m.shell("cd copy; find . ! -type d | sort").split() == [
        "./app.db", "./sub/queue.db", "./sub/upload.txt", "./version.txt"]
    assert "Run `dust resume` first" in m.shell("! dust drop data/sub/queue.db 2>&1")
    assert other.rows("SELECT x FROM t", "data/app.db") == [["old"]]
    m.dust("resume")
    assert three.next_start()["app.db"] == ["old", "sql", "exec", "plain"]


def test_a_commit_on_another_machine_in_a_pause_is_a_conflict(three):
    m = three.holder
    other = three.besides(m)[0]
    m.dust("pause")
    m.shell("sqlite3 data/app.db \"INSERT INTO t VALUES('mine')\"")
    other.shell("dust sql data/app.db \"INSERT INTO t VALUES('theirs')\"")
    wait_until("that has arrived", lambda: m.rows("SELECT name, head FROM dust_databases WHERE name = 'app.db'") ==
               other.rows("SELECT name, head FROM dust_databases WHERE name = 'app.db'"), every=0.2)
    assert "both here and on another machine" in other.dust("resume", code=1)
    m.dust("resume", "--use", "cluster")
    assert three.next_start()["app.db"] == ["old", "theirs"]
    assert ("mine",) in plain(set_aside(m, "app.db"), "SELECT x FROM t")


def test_the_journal_mode_passes_through_a_pause(one):
    m = one.holder
    for before, after in ("wal", "delete"), ("delete", "wal"), ("wal", "wal"):
        m.dust("pause")
        assert plain(m.data / "sub/queue.db", "PRAGMA journal_mode") == [("wal",)]
        m.shell("test -e data/own || sqlite3 data/own 'PRAGMA journal_mode = WAL; CREATE TABLE t(x)'")
        assert plain(m.data / "own", "PRAGMA journal_mode") == [(before,)]
        plain(m.data / "own", "PRAGMA journal_mode = " + after)
        m.dust("resume")
        assert m.dust("exec", "--", "sqlite3", "data/own", "PRAGMA journal_mode").split()[0] == after


@AS_ROOT
def test_a_mounted_database_is_refused_before_anything_changes(box, mount):  # noqa: F811
    with PauseSite(box, 1) as site:
        m = site[0]
        m.shell(create("host.db", "old") + "touch data/app.db")
        mount("--bind", m.folder / "host.db", m.data / "app.db")
        m.start()
        assert site.next_start() == {"app.db": ["old"]}
        assert "Mount its directory" in m.dust("pause", code=1)
        m.dust("resume")
        assert site.next_start() == {"app.db": ["old"]}


def test_a_pause_that_ends_without_its_machine_sets_the_changes_aside(three):
    m = three.holder
    other = three.besides(m)[0]
    m.dust("pause")
    m.shell(UPGRADE)
    m.kill()
    wait_until("it is down", lambda: ["down"] in other.rows("SELECT state FROM dust_members"), every=0.2)
    assert "without the changes" in other.dust("resume")
    assert three.next_start() == OLD
    m.start()
    assert ("new",) in plain(set_aside(m, "app.db"), "SELECT x FROM t")
    wait_until("it is ready", lambda: not m.dust("ready", code=None), every=0.2)
    three.holder.shell(f"dust transfer --lock app {m.address} data")
    assert (three.next_start(), three.holder) == (OLD, m)


def test_a_wiped_machine_gets_the_clusters_data_on_request(three):
    m = three.holder
    m.dust("pause")
    m.shell("rm -rf data; mkdir data")
    assert "--use cluster" in m.dust("resume", code=1)
    assert "run `dust resume` on that machine" in three.besides(m)[0].dust("resume", code=1)
    assert os.listdir(m.data) == []
    m.dust("resume", "--use", "cluster")
    assert three.next_start() == OLD


def test_a_member_that_leaves_in_a_pause_keeps_its_changes(three):
    m = three.holder
    m.dust("pause")
    m.shell(UPGRADE)
    assert "Run `dust resume` first" in m.dust("leave", code=1)
    m.stop()
    said = m.dust("leave")
    assert "left the cluster" in said and "stay on this machine" in said, said
    assert plain(m.data / "app.db", "DELETE FROM t RETURNING x") == [("old",), ("new",)]
    three.besides(m)[0].dust("resume")
    assert three.next_start() == OLD


@pytest.mark.other_users
@pytest.mark.skipif(os.geteuid() != 0, reason="needs root")
def test_what_root_copies_back_has_to_suit_the_applications_user(box):
    os.chmod(box.dir, 0o755)
    with PauseSite(box, 1) as site:
        m = site[0]
        m.command = os.path.join(share_programs(box), os.path.basename(m.command))
        m.shell(INSTALL + "mkdir data/uploads; chown -R 61001:61001 data")
        m.start("setpriv", "--reuid=61001", "--regid=61001", "--clear-groups")
        assert site.next_start() == OLD
        m.dust("pause")
        m.shell("mv data/app.db data/uploads .; cp -r app.db uploads data; chmod 644 data/app.db")
        assert "chown -R 61001:61001" in m.dust("resume", code=1)
        m.shell("chown 61001 data/uploads")
        m.dust("resume")
        assert site.next_start() == OLD
        assert m.shell("stat -c '%u %a' data/app.db") == "61001 644\n"


def test_one_of_two_voters_begins_a_new_cluster_only_on_request(box):
    with PauseSite(box, 2) as site:
        m = site.form()
        m.dust("pause")
        m.shell("cp -a data copy; mv data failed; mv copy data")
        assert "dust resume" in m.dust("status", code=1)
        assert "no majority without it" in m.dust("resume", code=1)
        site.besides(m)[0].lose_disk().start()
        m.dust("resume", "--use", "directory")
        assert site.next_start() == OLD


@pytest.mark.parametrize("is_orderly", [True, False])
def test_changes_outlast_a_reboot_but_not_a_power_cut(one, is_orderly):
    m = one.holder
    m.dust("pause")
    m.shell(UPGRADE)
    m.stop() if is_orderly else m.kill()
    if is_orderly:
        m.shell("chown -R $(id -u) data")  # as a package's upgrade does
    m.start(*after_reboot(m))
    said = m.dust("resume")
    assert ("lost power" in said) != is_orderly and "new cluster" not in said
    assert one.next_start() == (NEW if is_orderly else OLD)
    assert is_orderly or set_aside(m, "version.txt").read_text() == "newer\n"


def test_without_room_the_pause_says_that_the_databases_are_not_plain(box, small_disk):
    disk = small_disk("m0", 64, 1)
    with PauseSite(box, 1) as site:
        m = site.form()
        room = os.statvfs(disk)
        m.shell(f"fallocate -l {room.f_bavail * room.f_frsize - (14 << 20)} more")
        assert "MB of free disk space" in m.dust("pause", code=1)
        assert plain(m.data / "app.db", "SELECT n FROM starts") == [(1,)]
        m.shell("rm more")
        m.dust("resume")
        assert site.next_start() == OLD


def test_members_of_the_last_release_take_part(box):
    with PauseSite(box, 3) as site:
        site[1].command = site[2].command = old_release.built("0.8.0", "dust")
        m = site.form()
        assert m is site[0]
        m.dust("pause")
        m.shell("cp -a data copy\n" + UPGRADE)
        m.dust("resume")
        assert site.next_start() == NEW
        m.dust("pause")
        m.shell("rm -rf data; mv copy data")
        m.dust("resume")
        assert site.next_start() == OLD
        assert site.fail_over() == OLD


@pytest.mark.parametrize("failure", ["kill", "power cut"])
@pytest.mark.parametrize("number", range(STEPS if SCALE >= 1 else 2))
def test_a_failure_at_any_step_leaves_no_mixture(box, number, failure):
    step = 1 + (number if SCALE >= 1 else random.Random(f"{seeds.draw()} {number} {failure}").randrange(STEPS))
    library = build_killer(box)
    with PauseSite(box, 1) as site:
        m = site.form(env={"LD_PRELOAD": library, "KILL_AT": str(step)})
        (m.folder / "armed").touch()

        def repeat_after_failure(subcommand):
            run = m.process
            command = m.spawn(m.command, subcommand, "data")
            m.processes.pop()
            wait_until("it ends", lambda: not command.alive() or not run.alive(), 90)
            command.kill9()
            if "killed before" not in m.log():
                assert command.p.returncode == 0, command.stderr
                return ""
            print(m.log())
            m.kill().start(*(after_reboot(m) if failure == "power cut" else []))
            wait_until("it is back", lambda: "is paused on" in m.log() or m.new_reports(), 90)
            return m.dust(subcommand)

        repeat_after_failure("pause")
        m.shell(UPGRADE)
        said = repeat_after_failure("resume")
        assert site.next_start() == (OLD if "lost power" in said else NEW)
        assert step < STEPS or said == ""
