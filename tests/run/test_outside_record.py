"""A copy of the whole directory that is put back is recognised by what lies outside the directory."""
import json
import shutil
import sqlite3
from concurrent.futures import ThreadPoolExecutor

import pytest

from cluster import wait_until
from pause_machines import INSTALL, NEW, OLD, UPGRADE, PauseMachine, PauseSite
from settling import settle

# tar fails if a file of dust's changes while it is read.
TAR = "tar cf ../nightly.tar data 2>/dev/null || [ $? = 1 ]"
PUT_BACKS = {
    "whole": "rm -rf data; tar xf ../nightly.tar",
    "over": "rm -rf data/added.*; tar xf ../nightly.tar",
    "plain": "rm -rf data; mkdir data\n" + INSTALL,
    "without hidden files": "rm -rf data; tar xf ../nightly.tar --exclude 'data/.*'",
}


def stop_all(site):
    for m in site:
        m.process.p.terminate()
    for m in site:
        m.stop()


def tar_and_upgrade(site):
    """The tar is made while the service runs."""
    m = site.form()
    m.shell("for db in app sub/queue; do dust sql 'PRAGMA wal_checkpoint(TRUNCATE)' data/$db.db; done\n" + TAR)
    m.dust("exec", "--", "sh", "-ec", UPGRADE)
    settle(site)
    return m


def forget_outside_records(site):
    """As when each machine is a new container."""
    for m in site:
        m.env["XDG_STATE_HOME"] = m.file("new container")
        shutil.rmtree(m.env["XDG_STATE_HOME"], ignore_errors=True)


def resume_on(site, m, expected):
    m.says(f"run `dust resume {m.data}")
    assert f"dust resume {m.data}" in [f["command"] for f in json.loads(m.dust("doctor", "--json", code=2))]
    m.dust("resume")
    assert wait_until("it starts there", m.new_reports)[-1] == expected
    settle(site)
    assert len({address for address, in m.rows("SELECT address FROM dust_members WHERE state = 'up'")}) == len(site)


@pytest.mark.parametrize("way, where, record", [
    ("whole", "maker", "kept"), ("over", "other", "kept"), ("without hidden files", "maker", "kept"),
    ("whole", "maker", "lost"), ("whole", "other", "lost"), ("without hidden files", "other", "lost"),
    ("plain", "maker", "lost")])
def test_a_tar_that_is_put_back_while_all_are_stopped(box, way, where, record):
    with PauseSite(box, 3) as site:
        maker = tar_and_upgrade(site)
        m = maker if where == "maker" else site.besides(maker)[0]
        stop_all(site)
        if record == "lost":
            forget_outside_records(site)
        m.shell(PUT_BACKS[way])
        for each in m, *site.besides(m):
            each.start()
        resume_on(site, m, OLD)


def test_a_copy_by_dust_backup_is_put_back_without_a_record(box):
    with PauseSite(box, 3) as site:
        holder = site.form()
        m = site.besides(holder)[0]
        holder.shell("dust backup data ../copy/")
        holder.dust("exec", "--", "sh", "-ec", UPGRADE)
        m.stop()
        forget_outside_records([m])
        m.shell("rm -rf data; cp -a ../copy data")
        resume_on(site, m.start(), OLD)


def test_a_tar_that_is_put_back_on_every_machine(box):
    with PauseSite(box, 3) as site:
        m = tar_and_upgrade(site)
        stop_all(site)
        for each in site:
            each.shell(PUT_BACKS["whole"])
        for each in site:
            each.founders, each.flags = (), ["--join", ",".join(site.addresses)]  # as `dust setup` leaves them
        m.start().says("run `dust resume")
        assert "was deleted or replaced" in m.attempt(m.command, "sql", "SELECT 1", "data/app.db").stderr
        for each in site.besides(m):
            each.start().says("run `dust resume")
        with ThreadPoolExecutor() as pool:  # as a tool for many machines would
            said = list(pool.map(lambda each: each.dust("resume", code=None), site))
        founders = [each for each, text in zip(site, said) if "begins a new cluster with" in text]
        assert len(founders) <= 1 and all("--use cluster" in text for text in said)
        if founders:
            m = founders[0]
        else:
            m.dust("resume")
        assert site.next_start() == OLD
        for each in site.besides(m):
            each.dust("resume", "--use", "cluster")
        assert site.fail_over() == OLD


def test_what_is_left_of_a_member_is_no_backup(box):
    with PauseSite(box, 3) as site:
        m = site.besides(site.form())[0]
        m.stop()
        m.shell("rm -rf data; mkdir data; echo mine > data/settings.ini")
        m.start()
        settle(site)

        # With a database of its own it is named, but a resume does not empty the cluster for it.
        m.stop()
        m.shell("rm -rf data; mkdir data; sqlite3 data/cache.sqlite 'CREATE TABLE c(x)'")
        m.start().says(f"run `dust resume {m.data}")
        assert "none of the application's databases" in m.dust("resume", code=1)
        m.dust("resume", "--use", "cluster")
        assert site.fail_over() == OLD


def test_a_record_from_before_another_home_is_no_evidence(box):
    with PauseSite(box, 3) as site:
        m = site.besides(site.form())[0]
        m.stop()
        m.shell("rm -rf data; mkdir data")
        m.start(env={"XDG_STATE_HOME": m.file("other home")})
        settle(site)
        m.stop()
        m.start()
        settle(site)
        assert "dust resume" not in m.log()


def test_a_single_member_asks_if_a_tar_is_unpacked_over_a_crash(box):
    with PauseSite(box, 1) as site:
        m = tar_and_upgrade(site).kill()
        m.shell("tar xf ../nightly.tar")
        m.start().says("may lack commits that only that log had")
        assert not m.new_reports()
        m.dust("resume")
        assert site.next_start()["app.db"] == ["old"]


def test_a_single_member_takes_the_edits_of_a_backup_too(box):
    with PauseSite(box, 1) as site:
        m = tar_and_upgrade(site)
        for _ in range(2):
            m.stop()
            m.shell(PUT_BACKS["whole"] + "; echo edited > data/version.txt")
            m.start()
            assert site.next_start() == {**OLD, "version.txt": "edited"}


def archive_to(box, m):
    m.flags = ["--archive", "file://" + box.path("archive")]
    return m


def await_archive(m):
    wait_until("it archives", lambda: m.rows("SELECT state FROM dust_archives") == [["uploading"]], every=0.2)


def archived_rows(box, m, name):
    m.shell(f"dust restore file://{box.path('archive')} {name}/")
    return [x for x, in sqlite3.connect(m.file(name + "/app.db")).execute("SELECT x FROM t")]


@pytest.mark.parametrize("way", PUT_BACKS)
def test_a_single_member_goes_on_in_its_archive(box, way):
    with PauseSite(box, 1) as site:
        archive_to(box, site[0])
        m = tar_and_upgrade(site)
        await_archive(m)
        for name in "first", "second":
            m.stop()
            m.shell(PUT_BACKS[way])
            m.start()
            assert site.next_start() == OLD
            m.dust("exec", "--", "sqlite3", "data/app.db", f"INSERT INTO t VALUES('{name}')")
            await_archive(m)
        m.stop()
        assert archived_rows(box, m, "trial") == ["old", "second"]


def test_the_archive_goes_on_after_a_restore_in_the_first_seconds(box):
    with PauseSite(box, 1) as site:
        archive_to(box, site[0])
        m = site.form()
        await_archive(m)
        m.shell("dust backup data ../copy/; dust pause data")
        m.stop()
        m.shell("rm -rf data; cp -a ../copy data")
        m.start()
        assert site.next_start() == OLD
        m.dust("exec", "--", "sqlite3", "data/app.db", "INSERT INTO t VALUES('later')")
        await_archive(m)
        m.stop()
        assert archived_rows(box, m, "trial") == ["old", "later"]


def test_a_pause_does_not_count_on_a_member_that_was_never_heard(box):
    with PauseSite(box, 3) as site:
        site.form()
        for m in site:
            m.kill()
        for m in site[:2]:
            m.start()
        site.next_start()
        assert "no majority without this one" in site.holder.shell("dust pause data 2>&1")


@pytest.mark.parametrize("is_paused", [False, True], ids=["stopped", "paused"])
def test_the_log_of_a_running_members_tar_counts(box, is_paused):
    with PauseSite(box, 1) as site:
        archive_to(box, site[0]).env["DUST_CHECKPOINT_AGE"] = "3600000"
        m = site.form()
        await_archive(m)
        m.dust("exec", "--", "sh", "-ec", UPGRADE)
        m.shell(TAR)
        m.dust("exec", "--", "sqlite3", "data/app.db", "DELETE FROM t")
        m.dust("pause") if is_paused else m.stop()
        m.shell("mkdir copy; tar xf ../nightly.tar -C copy; rsync -ac --delete copy/data/ data/")
        m.dust("resume") if is_paused else m.start()
        assert site.next_start() == NEW
        assert "was copied while it was in use" not in m.log()


@pytest.mark.parametrize("where", ["maker", "other"])
def test_the_log_in_a_waiting_members_tar_counts_without_a_record(box, where):
    with PauseSite(box, 3) as site:
        holder = site.form()
        maker, other = site.besides(holder)
        holder.dust("exec", "--", "sh", "-ec", UPGRADE)
        wait_until("it has the files", (maker.data / "added.txt").exists)
        settle(site)
        maker.shell(TAR)
        holder.dust("exec", "--", "sqlite3", "data/app.db", "DELETE FROM t")
        settle(site)
        m = maker if where == "maker" else other
        m.stop()
        forget_outside_records([m])
        m.shell(PUT_BACKS["whole"])
        resume_on(site, m.start(), NEW)


def test_the_doctor_knows_of_a_copy_whose_log_is_corrupt(box):
    with PauseSite(box, 3) as site:
        m = site.besides(site.form())[0]
        m.stop()
        forget_outside_records([m])
        m.shell("cp -a data copy; rm -r data; mv copy data; rm data/.member-dust/raft/term")
        resume_on(site, m.start(), OLD)


def test_a_rename_needs_no_word_from_a_machine_that_has_stayed_down(box):
    with PauseSite(box, 3) as site:
        up = site.besides(site.besides(site.form())[0].kill())
        stop_all(up)
        for m in up:
            m.start()
        site.next_start()
        site.holder.dust("exec", "--", "mv", "data/sub/queue.db", "data/renamed.db")
        assert site.holder.rows("SELECT x FROM t", "data/renamed.db") == [["old"]]


@pytest.mark.parametrize("record", ["kept", "lost"])
def test_a_log_that_grew_while_it_was_copied(box, record):
    with PauseSite(box, 1) as site:
        site[0].env["DUST_CHECKPOINT_AGE"] = "3600000"
        m = site.form()
        m.dust("exec", "--", "sh", "-ec", UPGRADE)
        m.shell(TAR)
        m.dust("exec", "--", "sqlite3", "data/app.db", "DELETE FROM t")
        m.stop()
        if record == "lost":
            forget_outside_records(site)
        m.shell("cp data/.member-dust/promise .; " + PUT_BACKS["whole"] + "; cp promise data/.member-dust")
        m.start()
        if record == "lost":
            m.says(f"run `dust resume {m.data}").dust("resume")
        assert site.next_start() == NEW


def test_a_copy_from_before_a_restore_is_put_back_without_its_hidden_files(box):
    """The restore has begun another cluster, in which the same ids and counters occur."""
    with PauseSite(box, 1) as site:
        m = site.form()
        m.dust("exec", "--", "sh", "-ec", "for i in $(seq 9); do for db in app sub/queue; do "
               "sqlite3 data/$db.db 'UPDATE starts SET n = n + 1'; done; done")
        m.stop()
        m.shell("cp -a data copy; rm -rf data; mkdir data\n" + INSTALL + "echo other > data/version.txt")
        m.start()
        assert site.next_start()["version.txt"] == "other"
        m.stop()
        m.shell("rm -rf data/*; cp -a copy/* data")
        m.start()
        assert site.next_start() == OLD and "The data was replaced" in m.log()


def test_a_key_that_was_set_aside_is_not_needed_again(box):
    with PauseSite(box, 1) as site:
        m = site[0]
        m.shell("dust key own.key")
        m.flags = ["--keyfile", "own.key"]
        tar_and_upgrade(site).stop()
        m.flags = []
        m.shell(PUT_BACKS["whole"])
        m.start()
        assert site.next_start() == OLD
        m.dust("pause")
        m.shell(PUT_BACKS["whole"])
        m.dust("resume")
        assert site.next_start() == OLD


def test_a_copy_on_a_staging_machine_never_takes_the_archive(box):
    with PauseSite(box, 1) as site:
        archive_to(box, site[0])
        production = tar_and_upgrade(site)
        await_archive(production)
        production.stop()
        staging = site.add("staging")
        staging.founders = ()
        for way in "whole", "whole", "over":
            staging.shell(PUT_BACKS[way])
            archive_to(box, staging).start().says("the archive").says("found ")
            staging.dust("exec", "--", "sqlite3", "data/app.db", "INSERT INTO t VALUES('staged')")
            staging.stop()
        assert archived_rows(box, production, "trial") == ["old", "new"]


def test_a_single_member_without_a_record_gets_a_remedy_for_its_archive(box):
    with PauseSite(box, 1) as site:
        archive_to(box, site[0])
        m = tar_and_upgrade(site)
        await_archive(m)
        m.stop()
        forget_outside_records(site)
        m.shell(PUT_BACKS["whole"])
        m.start().says("dust recover --in-place").stop()
        m.dust("recover", "--in-place")
        m.start()
        assert site.next_start() == OLD
        await_archive(m)
        m.stop()
        assert archived_rows(box, m, "trial") == ["old"]


@pytest.mark.parametrize("n", [1, 3])
def test_a_directory_that_moves_to_another_disk_is_no_put_back(box, n):
    with PauseSite(box, n) as site:
        archive_to(box, site[0])
        site.form()
        m = site[0]
        await_archive(m)
        m.shell("rsync -a data/ moved/ || [ $? = 24 ]")
        site.holder.dust("exec", "--", "sh", "-ec", UPGRADE)
        stop_all(site)
        m.shell("rsync -ac --delete data/ moved/; rm -rf data; mv moved data")
        for each in site:
            each.start()
        assert site.next_start() == NEW
        settle(site)
        assert "replaced" not in m.log()


def test_the_record_is_never_inside_the_data(box):
    m = PauseMachine(box, "m")
    m.env = {"XDG_STATE_HOME": str(m.data / "state"), "HOME": m.file("home")}
    m.shell("mkdir home")
    m.start().says("found ").stop()
    assert not (m.data / "state").exists()
