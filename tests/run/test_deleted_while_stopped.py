"""What is deleted while dust is stopped stays deleted wherever an edit stays (tools/dust/run/files/deletions.h)."""
import subprocess

import pytest

from cluster import DUST, wait_until
from data_machines import DataSite
from pause_machines import OLD, PauseSite, create
from sync_machines import is_dusts

TREE = "mkdir keys old; echo 1 > keys/revoked; echo 2 > keys/valid; echo 3 > old/f; echo 4 > name; echo 5 > .hidden"
ALL = {"keys/revoked", "keys/valid", "old/f", "name", ".hidden"}
POWER_CUT = "sqlite3 .member-dust/files-app.manifest 'UPDATE state SET boot = 0'"


def shell(machine, script):
    subprocess.run(["sh", "-ec", script], cwd=machine.data, check=True)


def files_of(machine):
    paths = [path.relative_to(machine.data) for path in machine.data.rglob("*") if path.is_file()]
    return {str(path) for path in paths if not is_dusts(machine.data / path.parts[0])}


def serve_only(machine):
    """It then only votes, so the holder is the next to run the program."""
    machine.stop()
    machine.spawn(DUST, "serve", "data")
    wait_until("it is ready", lambda: machine.attempt(DUST, "ready", "data").returncode == 0, every=0.1)


@pytest.mark.parametrize("before, change, after", [
    (TREE, "rm keys/revoked; rm -r old; mv name other", {"keys/valid", "other", ".hidden"}),
    (TREE, "mv keys moved; rm -r old; mkdir old", {"moved/revoked", "moved/valid", "name", ".hidden"}),
    ("echo 1 > stale.lock", "rm stale.lock", set()),
    (TREE, "rm keys/revoked; " + POWER_CUT, ALL),
], ids=["files", "directories", "the_only_file", "power_cut"])
def test_a_single_member(box, before, change, after):
    site = DataSite(box, 1)
    m = site.start()
    m.shell(before)
    m.stop()
    shell(m, change)
    site.start()
    assert files_of(m) == after == set(m.stored())


@pytest.mark.parametrize("change, after", [("mv up/f up/g", {"g"}), ("rm -r up/*", {"f"})], ids=["renamed", "emptied"])
@pytest.mark.parametrize("hidden", ["", ".hidden"])
def test_a_directory_without_databases(box, change, after, hidden):
    site = DataSite(box, 1)
    flags = "--db", "data/*.db", "--lock", "app", "--files", "data/up"
    m = site.start(*flags)
    m.shell(f"cd up; touch f {hidden}")
    m.stop()
    shell(m, change)
    site.start(*flags)
    assert {path.name for path in (m.data / "up").iterdir()} == after | set(hidden.split())


@pytest.mark.parametrize("before, change", [("mount --bind ../volume keys", "umount keys"),
                                            ("true", "mount --bind ../volume keys")], ids=["unmounted", "covered"])
def test_a_volume_is_no_deletion(box, before, change):
    if subprocess.run(["unshare", "--mount", "true"]).returncode != 0:
        pytest.skip("cannot mount a file system")
    site = DataSite(box, 1)
    m, = site
    try:
        shell(m, "mkdir keys ../volume; " + before)
        site.start().shell("echo 1 > keys/valid; echo 2 > gone; echo 3 > kept")
        m.stop()
        shell(m, "rm gone; " + change)
        site.start()
        assert files_of(m) == {"keys/valid", "kept"}
    finally:
        m.kill()
        subprocess.run(["umount", "-lq", m.data / "keys"])


def test_three_members(box):
    site = DataSite(box, 3)
    holder = site.start()
    holder.shell(TREE)
    holder.commit()
    first, second = site.besides(holder)
    for m in first, second:
        m.await_files_of(holder)

    for m in first, second:
        serve_only(m)
        shell(m, "rm name")
    holder.stop()
    shell(holder, "rm -r old keys/revoked")
    holder.start()
    assert site.next_holder() is holder
    for m in first, second:
        m.stop()
        m.start()
        m.await_files_of(holder)
        assert files_of(m) == {"keys/valid", "name", ".hidden"}


def test_the_deletions_of_a_restore_that_is_given_up_do_not_stay(box):
    with PauseSite(box, 3) as site:
        m = site.form()
        for other in site.besides(m):
            serve_only(other)
        m.stop()
        m.shell("rm data/app.db data/version.txt; echo new > data/sub/upload.txt\n" + create("data/app.db", "put back"))
        m.start().says("dust resume")
        m.dust("resume", "--use", "cluster")
        assert site.next_start() == OLD
