"""One command line starts a cluster, restarts it, and brings it back from its archive."""
import os
import signal
import socket
import sqlite3
from pathlib import Path

import pytest

from backups import Daemon, attempt, clock, dust, folder_of, history, now, objects, refused, snapshot_of, values
from cluster import PYTHON, SHELL, SLOW, address, plain, wait_until
from process_tree import signal_all, tree
from restoring_sites import Application, RestoringSite, remove_member, site_with_data

S3 = "s3://b/p"
START_UP = "CREATE TABLE IF NOT EXISTS t(x); SELECT count(*) FROM t"


@pytest.mark.short("1")
@pytest.mark.parametrize("n", [1, 3])
def test_a_lost_cluster_comes_back_and_goes_on_archiving(box, url, n):
    site = site_with_data(box, url, n)
    times = []
    for value in (2, 3):
        times.append(now())
        site.lose()
        assert site.start().archived().restores() == 1
        site.sql(f"INSERT INTO t VALUES({value})", n - 1)
        wait_until("all have it", lambda: site.sql("SELECT x FROM t") == list(range(1, value + 1)))
        site.archived()
    assert not list(Path(box.dir).glob("*/*-restor*"))
    assert values(box, url) == [1, 2, 3] and "generation 3" in dust("verify", url)
    assert [row["generation"] for row in history(url)] == [1, 1, 2, 3]
    assert values(box, url, "--at", times[0]) == values(box, url, "--generation", 1) == [1]
    assert values(box, url, "--at", times[1]) == [1, 2] and values(box, url, "--before", "VALUES(1)") == []


def test_a_member_that_can_join_or_has_data_does_not_restore(box, url):
    site = site_with_data(box, url, 3)
    site.lose(0)
    site.servers[0] = Daemon(box, *site.lines[0]).says("leader: member")
    assert site.sql("SELECT x FROM t") == [1] and site.restores() == 0 and objects(url, "clusters") == ["clusters/0001"]

    alone = RestoringSite(box, url + "-own", name="alone")
    plain(alone.paths[0], "CREATE TABLE t AS SELECT 'mine' AS x")
    assert alone.start().sql("SELECT x FROM t") == ["mine"]

    waiting = Daemon(box, "serve", box.path("w.db"), "--bind", address(), "--join", address(), "--archive", url,
                     "--restore-if-empty", "--join-timeout", "1000")
    assert waiting.p.wait(60 * SLOW) != 0 and "--bootstrap-expect" in waiting.log() and "Restoring" not in waiting.log()


def test_only_the_database_file_is_lost(box, url):
    site = site_with_data(box, url)
    site.servers[0].stop()
    os.remove(site.paths[0])
    assert site.start().sql("SELECT x FROM t") == [1]


def test_an_archive_that_cannot_be_read_never_gives_an_empty_cluster(box, url, fake_s3):
    site = site_with_data(box, url)
    site.lose()
    name = objects(url, "/pages/")[0]
    os.rename(folder_of(url) / name, box.path("away"))
    assert name in refused(*site.lines[0])
    os.rename(box.path("away"), folder_of(url) / name)
    assert "is not encrypted" in refused(*site.lines[0], "--archive-key", box.make_key())
    fake_s3.fault = lambda method, key: (403, "AccessDenied")
    assert "AccessDenied" in refused(*RestoringSite(box, "s3://b/p").lines[0])
    fake_s3.fault = lambda method, key: (503, "SlowDown")
    assert "SlowDown" in refused(*RestoringSite(box, "s3://b/p").lines[0], "--timeout", "300")
    application = Application(box, site.paths[0], START_UP, {"DUST_BIND": site.addresses[0]})
    assert application.result() is None and "has not finished" in "".join(application.stderr)
    assert os.listdir(site[0].folder) == ["app.db-restoring"]
    assert site.start().sql("SELECT x FROM t") == [1]


def test_a_start_that_fails_after_the_restore_goes_on_later(box, url):
    site = site_with_data(box, url)
    site.lose()
    with socket.create_server(("127.0.0.1", int(site.lines[0][3].split(":")[1]))):
        assert "Restoring" in refused(*site.lines[0])
    site.start().archived().sql("INSERT INTO t VALUES(2)")
    site.archived()
    assert values(box, url) == [1, 2]


def test_the_newest_of_several_archives_is_used(box, url):
    site = site_with_data(box, url, flags=["--archive", url + "-2"])
    site.servers[0].stop()
    site.sql("INSERT INTO t VALUES(2)")
    dust("archive", site.paths[0], "--to", url + "-2", "--once")
    site.lose()
    assert site.start().sql("SELECT x FROM t") == [1, 2]
    site.servers[0].stop()
    assert values(box, url) == values(box, url + "-2") == [1, 2]


@pytest.mark.parametrize("fault", ["damaged", "down"])
def test_a_sound_second_archive_is_used(box, url, fake_s3, fault):
    site = site_with_data(box, S3, flags=["--archive", url, "--timeout", "1000"])
    site.stop()
    site.lose()
    if fault == "damaged":
        fake_s3.objects[fake_s3.keys("/pages/")[0]] += b"x"
    else:
        fake_s3.fault = lambda method, key: "/pages/" in key and (503, "SlowDown")
    assert site.start().sql("SELECT x FROM t") == [1] and "/pages/" in site.servers[0].log()


@pytest.mark.parametrize("how", ["empty mount point", "no parent", "dead link"])
def test_a_directory_that_may_not_be_mounted_is_not_taken_for_a_first_start(box, how):
    folder = Path(box.path("mnt/app"))
    if how != "no parent":
        folder.parent.mkdir()
    if how == "dead link":
        folder.symlink_to(box.path("nowhere"))
    site = RestoringSite(box, folder.as_uri())
    assert "may not be mounted" in refused(*site.lines[0]) and not os.path.exists(site.paths[0])
    Path(os.path.realpath(folder)).mkdir(parents=True)
    site.start().archived()


def lost_site(box, url, n=1):
    site = site_with_data(box, url, n)
    site.lose()
    return site


@pytest.mark.short("True-True-1")
@pytest.mark.parametrize("n", [1, 3])
@pytest.mark.parametrize("loads_first", [True, False])
@pytest.mark.parametrize("is_member", [True, False])
def test_an_application_waits_for_the_restore(box, fake_s3, n, loads_first, is_member):
    site = lost_site(box, S3, n)
    download = fake_s3.hold("/pages/", "GET")
    site.servers = [Daemon(box, *line) for line in site.lines]
    download.wait()
    applications = []
    for path, machine in zip(site.paths, site):
        socket.create_connection(("127.0.0.1", int(machine.bind.split(":")[1]))).close()  # as a liveness probe does
        env = machine.member_variables()
        applications.append(Application(box, path, START_UP, env if is_member else None, loads_first).has_tried())
    download.release()
    assert [a.result() for a in applications] == ["1"] * n, [a.stderr for a in applications]
    assert values(box, S3) == [1] and site.archived().sql("SELECT x FROM t") == [1]


@pytest.mark.parametrize("how", [signal.SIGKILL, signal.SIGTERM])
@pytest.mark.parametrize("n", [1, 3])
def test_an_application_is_refused_after_a_restore_was_interrupted(box, fake_s3, how, n):
    site = lost_site(box, S3, n)
    download = fake_s3.hold("/pages/", "GET")
    site.servers = [Daemon(box, *line) for line in site.lines]
    download.wait()
    for server in site.servers:
        server.p.send_signal(how)
        server.p.wait(60 * SLOW)
    download.release()
    for path, bind in zip(site.paths, site.addresses):
        assert Application(box, path, START_UP, {"DUST_BIND": bind}).result() is None
        assert "has not finished" in refused("start", path, "--bind", bind)
    assert site.start().sql("SELECT x FROM t") == [1]


def test_an_application_waits_for_dust_restore(box, fake_s3):
    site = lost_site(box, S3)
    download = fake_s3.hold("/pages/", "GET")
    restoring = Daemon(box, "restore", S3, site.paths[0])
    download.wait()
    application = Application(box, site.paths[0], START_UP).has_tried()
    assert "another process is restoring" in refused("restore", S3, site.paths[0])
    download.release()
    assert restoring.p.wait(60 * SLOW) == 0 and application.result("is not replicated") == "1"


def test_a_program_without_dust_that_writes_during_the_restore_keeps_its_file(box, fake_s3):
    site = lost_site(box, S3)
    download = fake_s3.hold("/pages/", "GET")
    serving = Daemon(box, *site.lines[0])
    download.wait()
    plain(site.paths[0], "CREATE TABLE t AS SELECT 'mine' AS x")
    download.release()
    assert serving.says("began to use").p.wait(60 * SLOW) == 1
    assert plain(site.paths[0], "SELECT x FROM t") == [("mine",)]
    assert "was not restored" in refused(*site.lines[0]) and values(box, S3) == [1]


@pytest.mark.parametrize("n", [1, 3])
@pytest.mark.parametrize("sql", ["SELECT 1", "PRAGMA journal_mode=WAL", "PRAGMA page_size=512; PRAGMA user_version=7",
                                 "CREATE TABLE u(x INTEGER PRIMARY KEY AUTOINCREMENT); DROP TABLE u"])
def test_a_database_without_tables_is_empty(box, url, sql, n):
    site = lost_site(box, url, n)
    connection = sqlite3.connect(site.paths[0])
    connection.executescript(sql)
    if "WAL" in sql:
        connection.close()
    assert site.start().archived().sql("SELECT x FROM t") == [1] and values(box, url) == [1]
    if "WAL" not in sql:  # it has the file open all the time
        site.stop()
        assert connection.execute("SELECT x FROM t").fetchall() == [(1,)]


def test_a_member_without_tables_is_empty_too(box, url):
    site = lost_site(box, url)
    dust("start", site.paths[0], "--bind", site.addresses[0])
    assert site.start().archived().sql("SELECT x FROM t") == [1]


@pytest.mark.parametrize("is_member", [True, False])
def test_what_an_application_created_before_the_start_is_refused(box, url, is_member):
    site = lost_site(box, url)
    env = {"DUST_BIND": site.addresses[0]} if is_member else None
    assert Application(box, site.paths[0], START_UP, env).result(None if is_member else "is not replicated") == "0"
    before = snapshot_of(url)
    assert "was not restored" in refused(*site.lines[0]) and snapshot_of(url) == before
    remove_member(site.paths[0])
    assert site.start().sql("SELECT x FROM t") == [1]


def test_a_member_starts_while_its_archive_hangs_and_stops_if_that_is_not_its_own(box, fake_s3):
    site = lost_site(box, S3)
    Application(box, site.paths[0], START_UP, {"DUST_BIND": site.addresses[0]}).result()
    fake_s3.fault = lambda method, key: (503, "SlowDown")
    site.start()
    fake_s3.heal()
    assert site.servers[0].says("was not restored").p.wait(60 * SLOW) == 1

    remove_member(site.paths[0])
    site.start().archived().stop()
    hanging = fake_s3.hold("", "GET")
    assert site.start().sql("SELECT x FROM t") == [1]
    hanging.release()


def run(site, url, sql, *flags, env=None):
    return attempt("run", "--db", site.paths[0], "--bind", site.addresses[0], "--archive", url, *flags, "--", SHELL,
                   site.paths[0], sql, env=env)


@pytest.mark.short
def test_dust_run_restores_and_archives(box, url):
    site = RestoringSite(box, url)
    for value in (1, 2, 3):
        done = run(site, url, f"{START_UP}; INSERT INTO t VALUES({value})", "--restore-if-empty")
        assert (done.returncode, done.stdout) == (0, f"{value - 1}\n"), done.stderr
        remove_member(site.paths[0])
    assert values(box, url) == [1, 2, 3]

    os.remove(folder_of(url) / objects(url, "/pages/")[-1])
    done = run(site, url, START_UP, "--restore-if-empty")
    assert (done.returncode, done.stdout) == (1, "") and "/pages/" in done.stderr


@pytest.mark.parametrize("is_member", [True, False])
def test_dust_run_refuses_a_foreign_file_in_one_line(box, url, is_member):
    site = lost_site(box, url)
    Application(box, site.paths[0], START_UP, {"DUST_BIND": site.addresses[0]} if is_member else None).result()
    done = run(site, url, START_UP, "--restore-if-empty")
    assert (done.returncode, done.stdout, done.stderr.count("\n")) == (1, "", 1), done.stderr
    assert "was not restored" in done.stderr


def test_the_wait_for_a_thread_does_not_depend_on_the_wall_clock(box, fake_s3):
    site = lost_site(box, S3)
    Application(box, site.paths[0], START_UP, {"DUST_BIND": site.addresses[0]}).result()
    done = run(site, S3, START_UP, "--restore-if-empty", env=clock("-1d"))
    assert (done.returncode, done.stdout) == (1, "") and "was not restored" in done.stderr, done.stderr


def test_dust_run_archives_what_a_short_program_wrote(box, url):
    site = RestoringSite(box, url)
    for value in (1, 2):
        assert run(site, url, f"{START_UP}; INSERT INTO t VALUES({value})").returncode == 0
        assert values(box, url)[-1] == value


WRITER = """import signal, sqlite3, sys
signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGTERM])
db = sqlite3.connect(sys.argv[1], isolation_level=None, timeout=60)
db.execute("CREATE TABLE IF NOT EXISTS t(x)")
print("running", file=sys.stderr, flush=True)
signal.sigwait([signal.SIGTERM])
sys.stdin.readline()
db.execute("INSERT INTO t VALUES(?)", sys.argv[2:])
"""


def run_writer(box, site, value):
    """A program that writes while it shuts down: after SIGTERM and the end of its input."""
    return Daemon(box, "run", "--db", site.paths[0], *site.lines[0][2:], "--", PYTHON, "-c", WRITER, site.paths[0],
                  value).says("running")


def test_dust_run_archives_the_last_writes_when_all_its_processes_get_sigterm(box, url):
    site = RestoringSite(box, url)
    program = run_writer(box, site, "last")
    signal_all(tree(program.pid), signal.SIGTERM)
    site.sql("INSERT INTO t VALUES('meanwhile')")
    site.archived()
    assert program.end() == 0 and values(box, url) == ["meanwhile", "last"]


@pytest.mark.parametrize("repeat", range(3))
def test_dust_run_archives_the_last_writes_after_another_instance_has_exited(box, url, repeat):
    site = RestoringSite(box, url)
    for program in [run_writer(box, site, value) for value in ("old", "new")]:
        program.p.terminate()
        assert program.end() == 0
    assert values(box, url) == ["old", "new"]


@pytest.mark.parametrize("restores", [True, False])
def test_a_member_that_starts_before_its_archive_is_mounted(box, restores):
    mount_point, disk = Path(box.path("mnt")), Path(box.path("disk"))
    (mount_point / "app").mkdir(parents=True)
    url = (mount_point / "app").as_uri()
    site = site_with_data(box, url)
    site.stop()
    mount_point.rename(disk)
    mount_point.mkdir()
    if not restores:
        site.lines[0].remove("--restore-if-empty")
    site.start().servers[0].says("may not be mounted" if restores else "is complete")
    assert "mounted" in site.servers[0].log() and (mount_point / "app").exists() != restores
    site.sql("INSERT INTO t VALUES(2)")
    if not restores:
        site.archived()
    mount_point.rename(box.path("hidden"))
    disk.rename(mount_point)
    site.sql("INSERT INTO t VALUES(3)")
    site.archived()
    assert values(box, url) == [1, 2, 3] and "ok: " in dust("verify", url)


def test_dust_run_is_stopped_during_a_restore(box, fake_s3):
    site = lost_site(box, S3)
    download = fake_s3.hold("/pages/", "GET")
    running = Daemon(box, "run", "--db", site.paths[0], *site.lines[0][2:], "--", "touch", box.path("started"))
    download.wait()
    running.p.terminate()
    assert running.p.wait(60 * SLOW) == -signal.SIGTERM
    running._err.join()  # no process is left
    download.release()
    assert not os.path.exists(box.path("started")) and run(site, S3, START_UP, "--restore-if-empty").stdout == "1\n"


def test_dust_run_needs_one_database_for_an_archive(box, url):
    for flags in ([], ["--db", "*.db"], ["--db", "a.db:b.db"]):
        assert "the files of one member" in refused("run", *flags, "--archive", url, "--", "true", status=2)
        done = attempt("run", *flags, "--", "true", env={"DUST_ARCHIVE": url})
        assert done.returncode == 0 and "DUST_ARCHIVE has no effect" in done.stderr
    assert "needs --bind" in refused("run", "--db", box.path("a.db"), "--archive", url, "--restore-if-empty", "true",
                                     status=2)


@pytest.mark.parametrize("has_data", [False, True])
def test_an_archive_whose_first_snapshot_never_finished_counts_as_empty(box, fake_s3, has_data):
    fake_s3.fault = lambda method, key: (503, "SlowDown") if method == "PUT" and "/snapshots/" in key else None
    site = RestoringSite(box, S3)
    plain(site.paths[0], "CREATE TABLE t AS SELECT 'first' AS x")
    site.start()
    wait_until("a piece is there", lambda: any("/pages/" in key for key in fake_s3.objects))
    site.lose()
    fake_s3.fault, left = lambda method, key: None, set(fake_s3.objects)
    if has_data:
        plain(site.paths[0], "CREATE TABLE seed(x)")
    site.start().sql("CREATE TABLE t AS SELECT 'second' AS x")
    site.archived().lose()
    assert site.start().sql("SELECT x FROM t") == ["second"] and left <= set(fake_s3.objects)


def test_an_archive_that_has_lost_its_snapshots_is_not_empty(box, url):
    site = site_with_data(box, url)
    site.servers[0].stop()
    site.lose()
    for name in objects(url, "/snapshots/"):
        os.remove(folder_of(url) / name)
    assert "snapshot" in refused(*site.lines[0])
