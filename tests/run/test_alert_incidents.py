"""What the operator is told of real incidents. Each waits for the 30 s of an alert, and for those of its all-clear."""
import os
import signal
import subprocess
import time

import pytest

from alert_machines import AlertSite
from alert_receiver import SECRET, Receiver
from cluster import SLOW, wait_until
from settling import settle

pytestmark = pytest.mark.soak(reason="It waits 20 minutes for real alerts. unit/alert has a model of them.")

LONGER_THAN_AN_ALERT_S = 50  # nothing shows that no message is to come


@pytest.fixture
def receiver():
    with Receiver() as server:
        yield server


@pytest.fixture
def site(box):
    with AlertSite(box) as machines:
        yield machines


def ends_with(receiver, site, *kinds):
    receiver.gets("all-clear")
    time.sleep(15)  # a second watcher would have had its turn
    logs = [machine.watcher_log() for machine in site]
    print(*receiver.texts(), *logs, sep="\n")
    assert receiver.kinds() == [*kinds, "all-clear"]
    assert not any(SECRET in log for log in logs)
    assert SECRET not in str(site[0].rows("SELECT * FROM dust_starts"))


def test_power_off_of_the_holder(site, receiver):
    holder = site.form()
    site.watch(receiver.url)
    holder.power_off()
    assert f"at {holder.address} to member" in receiver.gets("failover")["message"]
    assert f"at {holder.address} is down" in receiver.gets("alert")["message"]
    holder.start().watch(receiver.url)
    ends_with(receiver, site, "failover", "alert")


def test_dead_dust_run_beside_its_watcher_and_a_target_that_fails_at_first(site, receiver):
    holder = site.form()
    site.watch(receiver.url)
    receiver.status = 503
    holder.kill()
    wait_until("two deliveries fail", lambda: receiver.refused >= 2, 90)
    receiver.status = 200
    receiver.gets("alert")
    assert "not running" in holder.dust("ready", code=None)
    holder.start()
    ends_with(receiver, site, "failover", "alert")
    assert "sent the alert" not in holder.watcher_log()


def test_crashing_program(site, receiver):
    holder = site.form()
    site.watch(receiver.url)
    for machine in site:
        (machine.folder / "broken").touch()
    os.kill(holder.pids()[-1], signal.SIGKILL)
    assert "keeps failing" in receiver.gets("alert")["message"]

    for machine in site:
        (machine.folder / "broken").unlink()
    ends_with(receiver, site, "failover", "alert")


def test_failing_archive(site, receiver, tmp_path):
    archive = tmp_path / "archive"
    for machine in site:
        machine.flags = ["--archive", f"file://{archive}"]
    holder = site.form()
    wait_until("the archive works", lambda: "healthy" in holder.dust("doctor", code=None), 60, 0.5)
    site.watch(receiver.url)
    archive.rename(tmp_path / "away")
    archive.touch()
    holder.dust("sql", "INSERT INTO t VALUES('new')", code=None)
    (holder.data / "new.txt").write_text("new")
    assert "archive" in receiver.gets("alert")["message"]
    archive.unlink()
    (tmp_path / "away").rename(archive)
    ends_with(receiver, site, "alert")


def test_every_dust_run_is_dead(site, receiver):
    site.form()
    site.watch(receiver.url)
    for machine in site:
        machine.kill()
    assert "This member is not running" in receiver.gets("alert")["message"]
    for machine in site:
        machine.start()
    ends_with(receiver, site, "alert")


def test_single_member_that_hangs_and_a_restart_of_its_watcher(box, receiver):
    with AlertSite(box, 1) as site:
        only = site.form()
        site.watch(receiver.url)
        os.kill(only.process.pid, signal.SIGSTOP)
        assert "does not answer" in receiver.gets("alert")["message"]
        only.watcher.p.terminate()
        assert only.watcher.p.wait(30 * SLOW) == 0
        only.watch(receiver.url)
        os.kill(only.process.pid, signal.SIGCONT)
        ends_with(receiver, site, "alert")


def test_full_disk_and_a_restart_of_the_watcher(box, small_disk, receiver):
    filler = small_disk("m0", 200, 1) + "/filler"
    with AlertSite(box, 1) as site:
        only = site.form()
        site.watch(receiver.url)
        subprocess.run(["dd", "if=/dev/zero", f"of={filler}", "bs=1M", "count=200"], capture_output=True)
        assert "full" in receiver.gets("alert")["message"]
        only.watcher.p.terminate()
        assert only.watcher.p.wait(30 * SLOW) == 0
        only.watch(receiver.url)
        time.sleep(LONGER_THAN_AN_ALERT_S)
        os.unlink(filler)
        ends_with(receiver, site, "alert")


def test_the_all_clear_comes_although_the_sender_is_gone(site, receiver):
    site.form()
    site.watch(receiver.url)
    down = site.besides(site.holder)[0].power_off()
    receiver.gets("alert")
    sender, = wait_until("it logs that", lambda: [m for m in site if "sent the alert" in m.watcher_log()], 30)
    sender.watcher.p.kill()
    down.start().watch(receiver.url)
    ends_with(receiver, site, "alert")


def test_transfers_a_rolling_restart_and_a_long_pause_send_nothing(site, receiver, tmp_path):
    for machine in site:
        machine.flags = ["--archive", f"file://{tmp_path}/archive"]
    site.form()
    site.watch(receiver.url)
    (lock,), = site[0].rows("SELECT name FROM dust_locks")
    for member, in site[0].rows("SELECT id FROM dust_members"):
        site[0].dust("transfer", "--lock", lock, str(member))
        settle(site)
    for machine in 2 * site:
        machine.stop()
        time.sleep(4)  # for long enough to count as down
        machine.start()
        settle(site)
    site[0].dust("pause")
    time.sleep(LONGER_THAN_AN_ALERT_S + 30)  # an archive counts as behind after a minute
    site[0].dust("resume")
    settle(site)
    time.sleep(LONGER_THAN_AN_ALERT_S)
    print(*(machine.watcher_log() for machine in site), sep="\n")
    assert receiver.texts() == []
    assert all("warning: The program of the lock" in machine.watcher_log() for machine in site)
