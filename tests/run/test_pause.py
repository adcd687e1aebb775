"""`dust pause` and `dust resume`, and the times for stopping and for health."""
import shutil

import pytest

import tool
from cluster import wait_until
from data_machines import make_database
from setup_machines import SetupSite


@pytest.fixture
def site(box):
    with SetupSite(box) as machines:
        yield machines


def files_of(machine):
    return {path.name: path.read_text() for path in machine.data.glob("*.txt")}


def test_changes_in_a_pause_are_kept_also_across_a_restart(site):
    a, b, c = site
    for name in "edited", "deleted", "later", "last":
        (a.data / f"{name}.txt").write_text("old")
    site.form()
    worker = a.spawn(tool.DUST, "exec", "--wait", "--", "sh", "-c", "echo working >&2; exec sleep 1000")
    a.says("working").processes.pop()
    a.dust("pause")
    assert "another machine" in b.dust("pause", code=1)
    assert c.findings()["program_paused"]["level"] == "warning" and "program_not_running" not in c.findings()
    assert "paused" in a.dust("ready", "--lock", "shop", code=1)
    assert "dust resume" in b.dust("transfer", "--lock", "shop", b.address, code=1)

    (a.data / "edited.txt").write_text("new")
    (a.data / "deleted.txt").unlink()
    a.dust("exec", "--", "sqlite3", "data/app.db", "INSERT INTO t VALUES('migrated')")
    b.dust("exec", "--", "true", code=3)
    assert "".join(worker.stderr).count("working") == 1
    worker.p.terminate()

    a.stop()
    (a.data / "later.txt").unlink()
    (a.data / "added.txt").write_text("new")
    assert "Start its service" in a.dust("resume", code=1)
    a.start().says("is paused on this machine")
    a.kill()
    (a.data / "last.txt").unlink()
    a.start().says("is paused on this machine")
    assert [m.starts() for m in site] == [0, 0, 0]

    assert a.address in c.dust("resume")
    a.says("the server is up")
    expected = {"edited.txt": "new", "added.txt": "new"}
    assert files_of(a) == expected
    wait_until("the others have that", lambda: files_of(b) == files_of(c) == expected)
    assert ["migrated"] in c.rows("SELECT x FROM t")
    assert "not paused" in a.dust("resume")

    # The paused machine is lost.
    a.dust("pause")
    a.kill()
    wait_until("it is down", lambda: "member_down" in b.findings(), every=0.3)
    assert b.starts() + c.starts() == 0
    b.dust("resume")
    wait_until("another runs it", lambda: b.starts() + c.starts() == 1)


@pytest.mark.parametrize("restarts", [False, True])
def test_databases_that_are_deleted_or_replaced_in_a_pause(site, restarts):
    a, b, _ = site.form()
    for name in "gone.db", "sub/gone.db", "put_back.db", "moved_back.db":
        a.dust("exec", "--", "sh", "-c",
               f"mkdir -p data/sub; sqlite3 data/{name} 'CREATE TABLE t(x); INSERT INTO t VALUES(1)'")
    a.dust("pause")
    if restarts:
        a.stop()
    (a.data / "gone.db").unlink()
    shutil.rmtree(a.data / "sub")
    (a.data / "put_back.db").write_bytes(make_database(a.folder / "backup.db", "backup"))
    (a.folder / "backup.db").rename(a.data / "moved_back.db")
    if restarts:
        a.start().says("is paused on this machine")
    a.dust("resume")
    b.await_rows("SELECT name FROM dust_databases WHERE name GLOB '*.db' ORDER BY 1",
                 [["app.db"], ["moved_back.db"], ["put_back.db"]])
    for name in "put_back.db", "moved_back.db":
        assert b.rows("SELECT x FROM t", f"data/{name}") == [["backup"]]
    assert not (a.data / "gone.db").exists() and not (a.data / "sub/gone.db").exists()


def test_a_program_that_keeps_crashing_is_critical_and_can_be_paused(site):
    a = site[0]
    a.set_up()
    (a.folder / "broken").touch()
    a.start().says("exited with 9")
    crashing = wait_until("it is critical", lambda: a.findings().get("program_crashing"), 60, 0.3)
    assert crashing["level"] == "critical"
    a.dust("pause")
    assert "program_crashing" not in a.findings()
    assert "exited with 9" in a.dust("resume", code=1)
    a.dust("pause")
    (a.folder / "broken").unlink()
    a.dust("resume")
    a.says("the server is up")


def test_the_times_can_be_set_and_a_kill_is_logged(site):
    a = site[0]
    a.set_up("--stop-timeout", "300ms", "--health", f"test ! -e {a.folder}/sick", "--health-timeout", "1s")
    (a.folder / "stubborn").touch()
    a.start().says("passes its health check").says("the server is up")
    a.dust("pause")
    a.says("killed the program with SIGKILL, because it had not ended 0.3 s after SIGTERM")
    a.dust("resume")
    (a.folder / "sick").touch()
    a.says("kept failing its health check")


def test_the_first_machine_of_a_set_up_cluster_rolls_back(site):
    a, b, _ = site.form()
    a.dust("pause")
    a.output_of("sh", "-ec", "cp -a data copy; sqlite3 copy/app.db \"INSERT INTO t VALUES('copy')\"")
    a.output_of("sh", "-ec", "rm -r data; mv copy data")
    assert "joins its cluster again" in a.dust("resume")
    assert ["copy"] in b.rows("SELECT x FROM t")
    b.await_rows("SELECT count(*) FROM dust_members WHERE role = 'voter' AND state = 'up'", [[3]])
