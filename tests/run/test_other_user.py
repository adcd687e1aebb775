"""`dust run` is root, and its entrypoint runs the application as another user."""
import os
import pwd
import shutil
import subprocess
from pathlib import Path

import pytest

from cluster import PYTHON, SLOW, Process, address, child_env, wait_until
from process_tree import is_running
from services import Service, is_ready
from tool import DUST, run, sql

pytestmark = [pytest.mark.skipif(os.geteuid() != 0, reason="to be another user takes root"), pytest.mark.other_users]

NOBODY = pwd.getpwnam("nobody").pw_uid
AS_NOBODY = ["setpriv", "--reuid", str(NOBODY), "--regid", str(NOBODY), "--clear-groups"]


@pytest.fixture
def data(box):
    os.chmod(box.dir, 0o755)
    os.mkdir(box.path("data"))
    os.chown(box.path("data"), NOBODY, NOBODY)
    return os.path.realpath(box.path("data"))


@pytest.fixture
def dust(box):
    """A copy of the command and its libraries, which the other user can read."""
    os.mkdir(box.path("bin"))
    for file in [DUST, *Path(DUST).parent.glob("libdust*.so")]:
        shutil.copy(file, box.path("bin"))
    return box.path("bin/dust")


@pytest.mark.parametrize("entrypoint", [["su", "-", "-s", "/bin/sh", "nobody", "-c"],
                                        [*AS_NOBODY, "--reset-env", "sh", "-c"]], ids=["su", "setpriv"])
@pytest.mark.parametrize("flags", [[], ["--lock", "app"]])
def test_an_entrypoint_that_empties_the_environment(data, dust, entrypoint, flags):
    write = "sqlite3 -init /dev/null %s/app.db 'CREATE TABLE t AS SELECT dust_id() AS x'" % data
    done = subprocess.run([dust, "run", "--db", data + "/*.db", "--bind", address(), *flags, "--", *entrypoint, write],
                          env=child_env(), stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=60 * SLOW)
    assert done.returncode == 0, done.stderr
    assert sql(data + "/app.db", "SELECT x FROM t") == [[1]]


@pytest.mark.parametrize("how", ["terminate", "kill"])
def test_root_without_cap_kill_stops_the_program(box, data, dust, how):
    running = Process(box, ["setpriv", "--bounding-set=-kill", "--inh-caps=-kill", dust, "run", "--lock", "app",
                            "--db", data + "/app.db", "--bind", address(), "--", *AS_NOBODY, "sh", "-c",
                            "echo $$ >%s/pid; exec sleep 100" % data])
    pid = int(wait_until("it runs", lambda: os.path.exists(data + "/pid") and Path(data + "/pid").read_text(), 30))
    getattr(running.p, how)()
    wait_until("it has gone", lambda: not is_running(pid), 30)


@pytest.mark.parametrize("source", ["", "/app.db"])
def test_recovered_data_keeps_its_owner(box, data, source):
    run("start", data + "/", "--bind", address())
    os.chown(data + "/.member", NOBODY, NOBODY)
    for name in "app.db", "deep/other.db":
        os.makedirs(os.path.dirname(data + "/" + name), exist_ok=True)
        sql(data + "/" + name, "CREATE TABLE t(x)")
    run("recover", data + source, box.path("saved"))
    saved = [Path(box.path("saved")), *Path(box.path("saved")).glob("**/*")]
    assert {path.stat().st_uid for path in saved} == {NOBODY} and len(saved) == (1 if source else 5)


@pytest.mark.parametrize("command, state", [("serve", "missing"), ("serve", "empty"), ("serve", "used"),
                                            ("run", "missing"), ("run", "empty")])
def test_a_directory_of_roots_is_named_with_the_remedy(box, dust, command, state):
    """As with a container's volume that is not mounted, is new, or was written by an image that ran as root."""
    os.chmod(box.dir, 0o755)
    folder, bind = os.path.realpath(box.path("volume")), address()
    if state != "missing":
        os.mkdir(folder, 0o755)
    if state == "used":
        run("start", folder + "/app.db", "--bind", bind)
    argv = (["serve", folder + "/app.db", "--bind", bind] if command == "serve" else
            ["run", "--db", folder + "/*.db", "--lock", "app", "--bind", bind, "--", "true"])
    done = subprocess.run([*AS_NOBODY, dust, *argv], env=child_env(), capture_output=True, text=True, timeout=60 * SLOW)
    assert done.returncode != 0
    assert ("the directory %s does not exist" % folder if state == "missing" else
            "`chown -R %d %s`" % (NOBODY, folder)) in done.stderr


# ---- what root has saved or restored ----

APPLICATION = """
import os, sqlite3
os.makedirs("data/deep", exist_ok=True)
open("data/upload", "a").write("x")
for name in "data/app.db", "data/deep/other.db":
    db = sqlite3.connect(name)
    db.executescript("CREATE TABLE IF NOT EXISTS t(x); INSERT INTO t VALUES(1)")
    print(*db.execute("SELECT count(*) FROM t").fetchone())
    db.close()
"""
SELECTIONS = {"data": ["--data", "data", "--no-restart"],
              "files": ["--db", "data/*.db", "--files", "data", "--lock", "app"], "db": ["--db", "data/*.db"]}


def run_application(box, dust, flags, by_root=True):
    """Returns the number of runs that each database has seen."""
    command = [dust, "run", "--bind", address(), *flags, "--"]
    command = command + AS_NOBODY if by_root else AS_NOBODY + command
    done = subprocess.run([*command, PYTHON, "-c", APPLICATION], cwd=box.dir, env=child_env(), stdin=subprocess.DEVNULL,
                          capture_output=True, text=True, timeout=60 * SLOW)
    assert done.returncode == 0, done.stderr
    wait_until("the member has stopped", lambda: not is_ready(box.path("data")))
    return done.stdout.split()


def archive(box, data):
    url = "file://" + box.path("archive")
    served = Service(box, "serve", data + "/", "--archive", url).up()
    served.says("is complete")
    assert served.stop() == 0
    return url


@pytest.mark.parametrize("selection, command, by_root", [
    ("data", "backup", False), ("files", "backup", True), ("db", "backup", True), ("data", "recover", True),
    ("data", "restore", True), ("files", "restore", False), ("db", "restore", True)])
def test_the_application_runs_on_what_root_has_saved(box, data, dust, selection, command, by_root):
    flags, saved = SELECTIONS[selection], box.path("saved")
    assert run_application(box, dust, flags) == ["1", "1"]
    if command == "restore":
        run("restore", archive(box, data), saved + "/")
    else:
        run(command, *([saved, data] if command == "backup" else [data, saved]))
    shutil.rmtree(data)
    os.rename(saved, data)
    if (selection, command) == ("db", "restore"):
        os.chown(data, NOBODY, NOBODY)  # without a store, only the directory tells
    assert run_application(box, dust, flags, by_root) == ["2", "2"]


def test_restore_if_empty_gives_the_databases_to_the_owner(box, data, dust):
    assert run_application(box, dust, SELECTIONS["db"]) == ["1", "1"]
    url = archive(box, data)
    shutil.rmtree(data)
    os.mkdir(data)
    os.chown(data, NOBODY, NOBODY)
    assert run_application(box, dust, [*SELECTIONS["db"], "--archive", url, "--restore-if-empty"]) == ["2", "2"]


def test_one_database_keeps_its_owner_and_its_writers(box, data):
    path = data + "/app.db"
    run("start", path, "--bind", address())
    sql(path, "CREATE TABLE t(x)")
    os.chown(path, NOBODY, 4242)
    os.chmod(path, 0o664)
    run("backup", box.path("saved.db"), path)
    saved = os.stat(box.path("saved.db"))
    assert (saved.st_uid, saved.st_gid, saved.st_mode & 0o777) == (NOBODY, 4242, 0o660)
    run("restore", box.path("saved.db"), data + "/new.db", "--bind", address())
    assert [os.stat(data + name).st_uid for name in ("/new.db", "/new.db-dust")] == [NOBODY, NOBODY]


def test_a_restore_leaves_a_private_directory_of_root_alone(box, data, dust):
    run_application(box, dust, SELECTIONS["db"])
    url = archive(box, data)
    os.makedirs(box.path("new/deep"), mode=0o700)
    os.chown(box.path("new"), NOBODY, NOBODY)
    run("restore", url, box.path("new"))
    assert [os.stat(box.path("new/" + name)).st_uid for name in ("app.db", "deep", "deep/other.db")] == [NOBODY, 0, 0]
