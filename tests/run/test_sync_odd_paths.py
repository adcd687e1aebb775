"""One path that `dust run --files` cannot read or write stops nothing, and is named
(tools/dust/run/files/skipped.h)."""
import contextlib
import errno
import os
import shlex
import subprocess

import pytest

import tool
from cluster import wait_until
from sync_machines import FILES, FLUSH, NO_OVERRIDE, SyncSite
from test_sync_doctor import await_none, finding, findings, status

AS_ROOT = pytest.mark.skipif(os.geteuid() != 0, reason="a mount takes root")


@pytest.fixture
def mount(box):
    with contextlib.ExitStack() as mounts:
        def make(*words):
            subprocess.run(["mount", *words], check=True)
            mounts.callback(subprocess.run, ["umount", "-l", words[-1]], capture_output=True)
        yield make


def test_an_unreadable_file_stops_no_start_commit_or_failover(box):
    machines = SyncSite(box)
    (machines[0].data / "secret").write_text("1")
    (machines[0].data / "secret").chmod(0o200)
    holder = machines.start(*FILES, prefix=NO_OVERRIDE)
    holder.shell("echo 1 > other")
    holder.commit()
    assert holder.run.py(FLUSH.replace("O_RDWR", "O_WRONLY"), "data/secret") == errno.EIO
    assert finding(machines[1], "files_skipped", "secret: Permission denied")["level"] == "warning"
    assert "/secret is missing" in tool.run("backup", box.path("out"), str(holder.data), code=None)
    holder.kill()
    successor = machines.next_holder().says("had to skip it")
    assert (successor.data / "other").exists() and not findings(successor, "files_skipped")
    tool.run(*shlex.split(finding(successor, "files_lost", "secret")["command"])[1:])
    assert not findings(successor, "files_lost")


def test_a_name_like_one_of_dusts_is_replicated_or_named(box):
    holder = SyncSite(box, 1).start(*FILES)
    holder.shell("mkdir -p ../up/lost+found ../up/.set-aside-dust")
    holder.shell("touch ../up/lost+found/f ../up/x.db-dust; mv ../up .")
    holder.commit()
    assert holder.stored() == {"up/lost+found/f": 0}
    assert "up/x.db-dust" in finding(holder, "files_skipped", "up/.set-aside-dust")["problem"]
    subprocess.run(["rm", "-r", holder.data / "up"], check=True)
    await_none(holder, "files_skipped")


def test_a_file_is_stored_as_soon_as_it_can_be_read(box):
    holder = SyncSite(box, 1).start(*FILES, prefix=NO_OVERRIDE)
    holder.shell("mkdir d; echo 1 > d/f; chmod 0 d; touch .partial-dust")
    holder.commit()
    finding(holder, "files_skipped", "their names are reserved")
    (holder.data / ".partial-dust").unlink()
    holder.shell("chmod 700 d")
    holder.commit()
    assert holder.stored() == {"d/f": 2}
    await_none(holder, "files_skipped")


@AS_ROOT
def test_another_file_system_hides_no_stored_file(box, mount):
    holder = SyncSite(box, 1).start(*FILES)
    holder.shell("mkdir d; echo 1 > d/f")
    holder.commit()
    mount("-t", "tmpfs", "dust-test", holder.data / "d")
    finding(holder, "files_skipped", "another file system")
    holder.shell("echo 1 > d/g")
    holder.commit()
    assert holder.stored() == {"d/f": 2} and holder.run.py(FLUSH, "data/d/h") == errno.EIO
    subprocess.run(["umount", "-l", holder.data / "d"], check=True)
    await_none(holder, "files_skipped")


@AS_ROOT
def test_a_member_with_a_mount_in_the_way_takes_the_lock_last_and_keeps_the_stored_file(box, mount):
    machines = SyncSite(box)
    holder = machines.start(*FILES)
    holder.shell("echo stored > settings")
    mounted, complete = machines.besides(holder)
    mounted.await_files_of(holder)
    (mounted.folder / "own").write_text("own")
    mount("--bind", "-o", "ro", mounted.folder / "own", mounted.data / "settings")
    finding(holder, "files_skipped", "lacks stored files")
    holder.kill()
    assert machines.next_holder() is complete
    holder.start(*FILES)
    holder.says("waiting for the lock")
    tool.run("transfer", "--lock", "app", str(status(mounted)["id"]), str(complete.data))
    assert machines.next_holder() is mounted
    mounted.shell("echo 1 > upload")
    mounted.commit()
    assert mounted.stored() == {"settings": 7, "upload": 2}


@AS_ROOT
def test_the_same_mounted_file_and_a_nested_volume_on_every_machine(box, mount):
    machines = SyncSite(box, 2)
    for age, machine in enumerate(machines):
        subprocess.run(f"mkdir volume data/up; echo 1 | tee own data/settings; touch -d @{age} own", shell=True,
                       cwd=machine.folder, check=True)
        mount("--bind", "-o", "ro", machine.folder / "own", machine.data / "settings")
        mount("--bind", machine.folder / "volume", machine.data / "up")
    holder = machines.start(*FILES)
    standby, = machines.besides(holder)
    (standby.data / "up/f").write_text("stray")
    holder.shell("echo 1 > up/f")
    wait_until("it arrives", lambda: standby.set_aside() and (standby.data / "up/f").exists())
    assert standby.set_aside() == {"up/f": "stray"} and not findings(standby, "files_skipped")
