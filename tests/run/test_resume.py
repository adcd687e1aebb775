"""A resume is all or nothing, and succeeds only if the application comes up."""
import os
import signal
from pathlib import Path

import pytest

from cluster import PYTHON, address, wait_until
from pause_machines import OLD, PauseSite, build_killer, create
from test_pause_directory import after_reboot

MIGRATION = create("data/added.db", "new") + """
for db in app.db sub/queue.db; do
    sqlite3 data/$db "UPDATE t SET x = 'new'; CREATE TABLE large AS SELECT randomblob(2000000)"
done
echo new >data/version.txt
"""
MIGRATED = {**OLD, "app.db": ["new"], "sub/queue.db": ["new"], "added.db": ["new"], "version.txt": "new"}
BACK_UP = "tar cf before.tar --exclude='.member*' --exclude='.dust.*' data\n"
ROLL_BACK = """
find data -mindepth 1 -maxdepth 1 ! -name '.member*' ! -name '.dust.*' -exec rm -rf {} +
tar xf before.tar
"""
HEADS = "SELECT name, head FROM dust_databases WHERE name GLOB '*.db'"
CHECKSUMS = "find data/ -path 'data/.*' -prune -o -type f -exec md5sum {} + | sort"
PORTS = "SELECT ports FROM dust_starts WHERE kind = 'lock'"
AFTER_A_COMMIT = "*/databases/files-paused.staged-*[0-9]"


def pause_and_migrate(site, box):
    m = site.form(env={"LD_PRELOAD": build_killer(box)})
    m.dust("pause")
    m.shell(BACK_UP + MIGRATION)
    return m


def resume_until(m, pattern):
    """Returns the `dust resume`, whose `dust run` is stopped before it renames such a file."""
    (m.folder / "stop-before").write_text(pattern)
    command = m.spawn(m.command, "resume", "data")
    m.processes.pop()
    status = Path(f"/proc/{m.says('stopped before').process.pid}/status")
    wait_until("it has stopped", lambda: "T (stopped)" in status.read_text())
    return command


def test_a_resume_without_room_changes_nothing(box, small_disk):
    small_disk("m0", 96, 1)
    with PauseSite(box, 1) as site:
        m = pause_and_migrate(site, box)
        before = m.rows(HEADS), m.shell(CHECKSUMS)
        disk = os.statvfs(m.folder)
        m.shell(f"fallocate -l {disk.f_bavail * disk.f_frsize - (9 << 20)} more")
        assert "MB more" in m.dust("resume", code=1)
        assert (m.rows(HEADS), m.shell(CHECKSUMS)) == before
        m.dust("resume", "--use", "cluster")
        assert site.next_start() == OLD


@pytest.mark.parametrize("n_members, rolls_back", [(1, False), (1, True), (3, True)])
def test_a_disk_that_fills_between_the_commits(box, small_disk, n_members, rolls_back):
    small_disk("m0", 96, 1)
    with PauseSite(box, n_members) as site:
        m = pause_and_migrate(site, box)
        assert m is site[0]
        before = m.shell(CHECKSUMS)
        command = resume_until(m, AFTER_A_COMMIT)
        m.shell("! cat /dev/zero >more")
        m.process.p.send_signal(signal.SIGCONT)
        wait_until("the resume ends", lambda: not command.alive(), 60)
        assert command.p.returncode == 1 and "No space left" in m.log()
        assert m.shell(CHECKSUMS) == before
        assert "can only be finished" in m.dust("resume", "--use", "cluster", code=1)
        assert "can only be finished" in m.dust("pause")
        m.shell("rm more\n" + (ROLL_BACK if rolls_back else ""))
        m.dust("resume")
        assert site.next_start() == (OLD if rolls_back else MIGRATED)
        assert site.fail_over() == (OLD if rolls_back else MIGRATED)


@pytest.mark.parametrize("n_members", [1, 3])
def test_a_roll_back_after_a_kill_between_the_commits_is_taken_whole(box, n_members):
    with PauseSite(box, n_members) as site:
        m = pause_and_migrate(site, box)
        resume_until(m, AFTER_A_COMMIT).kill9()
        m.kill().shell(ROLL_BACK)
        m.start().says("is paused on")
        m.dust("resume")
        assert site.next_start() == OLD
        assert site.fail_over() == OLD


def test_a_collection_of_the_last_release_is_finished(box):
    with PauseSite(box, 1) as site:
        m = pause_and_migrate(site, box)
        resume_until(m, AFTER_A_COMMIT).kill9()

        # 0.8.0 has the same record, deletes a staged file once it is committed, and notes nothing else.
        committed = m.log().split("stopped before ")[1].split()[0]
        m.kill().shell(f"rm {committed} data/.member-dust/databases/*.placed")
        m.start().says("is paused on")
        assert "can only be finished" in m.dust("resume", "--use", "cluster", code=1)
        m.dust("resume")
        assert site.next_start() == MIGRATED


def test_power_cuts_between_the_commits_leave_only_the_way_forward(box):
    with PauseSite(box, 1) as site:
        m = pause_and_migrate(site, box)
        resume_until(m, AFTER_A_COMMIT).kill9()
        m.kill().start(*after_reboot(m)).says("is paused on")
        m.kill().start().says("is paused on")  # the boot id changes again
        assert "without `--use cluster` to finish" in m.dust("resume", "--use", "cluster", code=1)
        m.dust("resume")
        assert site.next_start() == MIGRATED


@pytest.mark.parametrize("upgrade, timeout, words", [
    pytest.param("signal.pause()", "3s", "does not listen on port", id="never listens"),
    pytest.param("server = listen(); time.sleep(3); os._exit(7)", "30s", "exited with 7", id="listens and exits")])
def test_a_resume_judges_the_application_as_a_rehearsal_does(box, upgrade, timeout, words):
    host, port = address().split(":")
    prelude = f"import os, signal, socket, time\ndef listen(): return socket.create_server(({host!r}, {port}))\n"
    with PauseSite(box, 1) as site:
        m = site[0]

        def start(program):
            (m.folder / "program.py").write_text(prelude + program)
            m.spawn(m.command, "run", "--data", "data", *m.member_flags(), "--", PYTHON, "-S", "program.py")

        start("server = listen(); os.write(2, b'listening\\n'); signal.pause()")
        m.says("listening")
        wait_until("it listens", lambda: port in m.attempt(m.command, "sql", PORTS, "data").stdout, 30)
        m.dust("pause")
        m.stop()
        start(upgrade)
        m.says("is paused on")
        said = m.dust("resume", "--timeout", timeout, code=1)
        assert words in said and "The application runs" not in said
