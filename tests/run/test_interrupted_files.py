"""A backup or a restore that is killed while it writes out the files can be repeated."""
import os
import shutil
import signal
import subprocess
from pathlib import Path

import pytest

import tool
from cluster import DUST, child_env, plain, wait_until
from data_machines import DataSite
from sync_machines import slow_watcher

pytestmark = pytest.mark.second


def test_killed_between_the_databases_and_the_files(box):
    site, url = DataSite(box, 1), "file://" + box.path("archive")
    plain(str(site[0].data / "app.db"), "CREATE TABLE t AS SELECT 7 AS x")
    for number in range(20):
        (site[0].data / f"photo{number:02}").write_text(str(number))
    holder = site.start()
    tool.run("archive", str(holder.data), "--to", url, "--once")
    folder = site.add("operator").folder
    (folder / "slow-out").touch()
    dest = folder / "out"

    def interrupt(args, number):
        with subprocess.Popen([DUST, *args], cwd=folder, env=child_env(slow_watcher(box))) as first:
            wait_until("it writes the files", lambda: list(folder.glob("out*/**/photo00")))
            first.send_signal(number)
        assert first.returncode == -number

    for args, exists, number in [(["backup", "out", str(holder.data)], False, signal.SIGKILL),
                                 (["restore", url, "out/"], False, signal.SIGKILL),
                                 (["restore", url, "out/"], True, signal.SIGKILL),
                                 (["restore", url, "out/"], True, signal.SIGTERM)]:
        if exists:
            dest.mkdir()
        interrupt(args, number)
        assert dest.exists() == exists
        assert "partial" not in tool.run(*args, cwd=folder)
        assert (dest / "photo19").read_text() == "19" and plain(str(dest / "app.db"), "SELECT x FROM t") == [(7,)]
        assert not list(folder.glob("**/*partial*"))
        shutil.rmtree(dest)

    # A database that somebody has used meanwhile is not taken back.
    dest.mkdir()
    interrupt(["restore", url, "out/"], signal.SIGKILL)
    plain(str(dest / "app.db"), "CREATE TABLE later(x)")
    assert "already exists" in tool.run("restore", url, "out/", cwd=folder, code=1)
    assert plain(str(dest / "app.db"), "SELECT count(*) FROM later") == [(0,)]


def test_a_restore_that_cannot_write_the_files_leaves_nothing(box):
    os.mkdir(box.path("uploads"))
    Path(box.path("uploads/large")).write_bytes(os.urandom(3000000))
    tool.run("run", "--db", "app.db", "--files", "uploads", "--lock", "app", "--bind", "127.0.0.1:0", "--",
             "sqlite3", "app.db", "CREATE TABLE t(x)", cwd=box.dir)
    tool.run("backup", "copy.db", "app.db", cwd=box.dir)
    os.mkdir(box.path("new"))
    restore = ["restore", "copy.db", "new/app.db", "--bind", "127.0.0.1:0"]
    limited = subprocess.run(["prlimit", "--fsize=1000000", DUST, *restore], cwd=box.dir, env=child_env())
    assert limited.returncode == 1 and os.listdir(box.path("new")) == []
    tool.run(*restore, cwd=box.dir)
