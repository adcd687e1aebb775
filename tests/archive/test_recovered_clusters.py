"""What `dust recover` has saved is the data of the next cluster, whichever command line starts that."""
import hashlib
import itertools
import json
import os
import shutil
import sqlite3
from pathlib import Path

import pytest

from backups import Daemon, attempt, dust, folder_of, history, refused
from cluster import address, plain, wait_until

NAMES = ["app.db", "queue.db", "tenants/acme.db"]
LAST = "only on the survivor"


def rows(path):
    done = attempt("sql", "PRAGMA dust_consistency = linearizable; SELECT x FROM t", path)
    return done.stdout.splitlines()[-2:] if done.returncode == 0 else None


def is_archived(url, text):
    done = attempt("history", url)
    return done.returncode == 0 and text in done.stdout


def lose_cluster(box, url, first):
    """The member `lost` has a commit in each database that its archive lacks. `first` is "" for a directory member."""
    root = box.path("lost")
    os.makedirs(root + "/tenants")
    server = Daemon(box, "serve", f"{root}/{first}", "--bind", address(), "--archive", url).says("is complete")

    def write(name, sql):
        member = f"?member={root}/{first}" if name != first else ""
        writer.open(f"file:{root}/{name}{member}", uri=True)
        writer.script(sql)
        writer.close()

    writer = box.worker()
    for name in NAMES:
        write(name, f"CREATE TABLE t(x); INSERT INTO t VALUES('archived {name}')")
    wait_until("it is archived", lambda: is_archived(url, "archived " + NAMES[-1]))
    wait_until("it can be restored", lambda: attempt("verify", url).returncode == 0)
    os.rename(folder_of(url), box.path("aside"))
    for name in NAMES:
        write(name, f"INSERT INTO t VALUES('{LAST}')")
    writer.end()
    server.kill9()
    os.rename(box.path("aside"), folder_of(url))
    assert not is_archived(url, LAST)
    return root


def recovered(box, url, first=""):
    dust("recover", lose_cluster(box, url, first), box.path("m0"))
    return box.path("m0")


def line(how, root, *flags):
    """The program of `dust run` only waits."""
    run = ["run", "--db", f"{root}/*.db"]
    return {"serve DIR": ["serve", root + "/", *flags],
            "serve FILE": ["serve", root + "/app.db", *flags],
            "run PATTERN": [*run, *flags, "--", "cat"],
            "run FILE": ["run", "--db", root + "/app.db", *flags, "--", "cat"],
            "run --lock": [*run, *flags, "--lock", "job", "--", "cat"],
            "run --builtin-sqlite": [*run, *flags, "--builtin-sqlite", "--", "cat"]}[how]


def start_three(box, how, flags, order):
    binds, servers = [address() for _ in range(3)], {}
    for i in order:
        os.makedirs(box.path(f"m{i}"), exist_ok=True)
        servers[i] = Daemon(box, *line(how, box.path(f"m{i}"), "--bind", binds[i], "--join", ",".join(binds),
                                       "--bootstrap-expect", 3, *flags), name=f"m{i}")
        wait_until("it waits for the others", lambda: any(Path(box.path(f"m{i}")).glob("*-dust")) or
                   any(Path(box.path(f"m{i}")).glob(".*-dust")) or not servers[i].alive())
    return [servers[i] for i in range(3)]


def assert_has_all(servers, root):
    for name in NAMES:
        def has_it():
            assert all(server.alive() for server in servers), [server.log() for server in servers]
            return os.path.exists(f"{root}/{name}-dust") and rows(f"{root}/{name}")
        assert wait_until(f"{root} has {name}", has_it, 60) == [f"archived {name}", LAST]


def assert_archives(url, path):
    wait_until("it has a snapshot", lambda: dust("sql", "SELECT state FROM dust_archives", path).split()[-1:] in
               (["uploading"], ["standby"]))
    dust("sql", "INSERT INTO t VALUES('afterwards')", path)
    wait_until("the new cluster is archived", lambda: is_archived(url, "afterwards"))
    assert history(url)[-1]["generation"] == 2


def assert_goes_on_in_archive(box, url, root):
    assert_archives(url, root + "/queue.db")
    dust("restore", url, box.path("restored"))
    for name in NAMES:
        expected = [f"archived {name}", LAST] + ["afterwards"] * (name == "queue.db")
        assert [x for x, in plain(box.path("restored/" + name), "SELECT x FROM t")] == expected


@pytest.mark.parametrize("first, how, restores, order", [
    ("", "serve DIR", False, (0, 1, 2)),
    ("", "serve DIR", True, (1, 2, 0)),
    ("", "run PATTERN", True, (2, 0, 1)),
    ("", "serve FILE", True, (1, 2, 0)),
    ("", "run --lock", False, (1, 2, 0)),
    ("app.db", "serve DIR", True, (1, 2, 0)),
    ("app.db", "run PATTERN", False, (1, 2, 0)),
    ("app.db", "run --builtin-sqlite", True, (0, 1, 2)),
    ("app.db", "serve FILE", False, (0, 1, 2)),
    ("app.db", "run FILE", True, (1, 2, 0)),
])
def test_the_usual_line_goes_on_with_the_recovered_data(box, url, first, how, restores, order):
    recovered(box, url, first)
    servers = start_three(box, how, ["--archive", url] + ["--restore-if-empty"] * restores, order)
    assert_has_all(servers, box.path("m1"))
    assert_goes_on_in_archive(box, url, box.path("m1"))
    assert not any("error" in server.log() or "Restoring" in server.log() for server in servers)


@pytest.mark.parametrize("how", ["serve DIR", "run --lock", "run --builtin-sqlite", "run PATTERN"])
def test_without_an_archive_the_cluster_can_go_on_in_it_later(box, url, how):
    root = recovered(box, url)
    server = Daemon(box, *line(how, root, "--bind", address()))
    assert_has_all([server], root)
    wait_until("all are added", lambda: not list(Path(root).rglob("*-databases-restoring")))
    Daemon(box, "archive", root + "/app.db", "--to", url)
    assert_goes_on_in_archive(box, url, root)


@pytest.mark.short
def test_dust_start_takes_all_of_them(box, url):
    root = recovered(box, url, "app.db")
    dust("start", root + "/", "--bind", address())
    assert [row["name"] for row in json.loads(dust("databases", root, "--json"))] == NAMES
    Daemon(box, "serve", root, "--archive", url, "--restore-if-empty").says("leader: member")
    assert_goes_on_in_archive(box, url, root)
    dust("backup", box.path("copy.db"), root + "/queue.db")
    assert Path(box.path("copy.db")).read_bytes()[72:92] == bytes(20)  # a backup has no origin


def test_a_directory_above_is_not_taken_for_the_root_by_its_hash(box, url):
    def short_hash(name):
        return hashlib.blake2b(name.encode(), digest_size=16).digest()[:2]
    folder = next(f"d{i}" for i in itertools.count() if short_hash(f"d{i}/.member") == short_hash(".member"))
    os.rename(recovered(box, url), box.path(folder))
    server = Daemon(box, *line("serve DIR", box.path(folder), "--bind", address()))
    server.says("has recovered or restored databases")
    assert f"/{folder}/ has recovered or restored databases" in server.log()


def test_a_hidden_file_need_not_be_moved_along(box, url):
    root = recovered(box, url)
    os.remove(root + "/.member")
    servers = start_three(box, "serve DIR", ["--archive", url, "--restore-if-empty"], (1, 2, 0))
    assert_has_all(servers, box.path("m2"))
    assert_goes_on_in_archive(box, url, box.path("m2"))


@pytest.mark.parametrize("how", ["serve DIR", "run PATTERN"])
def test_a_single_recovered_file_in_a_directory(box, url, how):
    lost = lose_cluster(box, url, "app.db")
    os.mkdir(box.path("m0"))
    dust("recover", lost + "/app.db", box.path("m0/app.db"))
    start_three(box, how, ["--archive", url, "--restore-if-empty"], (1, 2, 0))
    path = box.path("m1/app.db")
    assert wait_until("it has the file", lambda: os.path.exists(path + "-dust") and rows(path), 60)[-1] == LAST
    assert_archives(url, path)


def test_a_restored_directory_goes_on_in_the_archive(box, url):
    lose_cluster(box, url, "")
    dust("restore", url, box.path("m0"))
    start_three(box, "serve DIR", ["--archive", url], (1, 2, 0))
    path = box.path("m1/queue.db")
    found = wait_until("it has the file", lambda: os.path.exists(path + "-dust") and rows(path), 60)
    assert found[-1] == "archived queue.db"
    assert_archives(url, path)


def test_another_archive_is_not_restored_over_it(box, url):
    root, other = recovered(box, url), "file://" + box.path("other")
    dust("start", box.path("other.db"), "--bind", address())
    dust("archive", box.path("other.db"), "--to", other, "--once")
    said = refused(*line("serve DIR", root, "--bind", address(), "--archive", other, "--restore-if-empty"))
    assert "move everything in that directory away" in said
    server = Daemon(box, *line("serve DIR", root, "--bind", address(), "--archive", url, "--restore-if-empty"))
    assert_has_all([server], root)
    assert_goes_on_in_archive(box, url, root)


@pytest.mark.parametrize("first", ["", "app.db"])
def test_it_joins_nobody_until_the_files_are_moved_away(box, url, first):
    root, bind = recovered(box, url, first), address()
    Daemon(box, "serve", box.path("m1") + "/", "--bind", bind).says("leader: member")
    usual = line("serve DIR", root, "--bind", address(), "--join", bind, "--bootstrap-expect", 2)
    said = refused(*usual)
    assert "already has a cluster" in said and "To join a cluster instead, move them away" in said
    assert plain(root + "/app.db", "SELECT x FROM t")[-1] == (LAST,)
    for name in NAMES:
        os.remove(f"{root}/{name}")
    Daemon(box, *usual).says("leader: member")


def test_once_the_files_are_gone_the_archive_is_restored(box, url):
    root = recovered(box, url)
    for name in NAMES:
        os.remove(f"{root}/{name}")
    server = Daemon(box, *line("serve DIR", root, "--bind", address(), "--archive", url, "--restore-if-empty"))
    server.says("leader: member")
    assert rows(root + "/queue.db")[-1] == "archived queue.db"


def test_copies_and_other_files_beside_a_first_database_stay_plain(box, url):
    root = recovered(box, url, "app.db")
    shutil.copytree(root, box.path("copy"))
    shutil.move(box.path("copy"), root + "/copy")
    shutil.copy(root + "/queue.db", root + "/queue-copy.db")
    sqlite3.connect(root + "/own.db", isolation_level=None).execute("CREATE TABLE t(x)").connection.close()
    dust("start", root + "/app.db", "--bind", address())
    assert [row["name"] for row in json.loads(dust("databases", root + "/app.db", "--json"))] == NAMES
