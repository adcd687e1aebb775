"""`dust run` is root, and its entrypoint runs the application as another user."""
import os
import pwd
import shutil
import subprocess
from pathlib import Path

import pytest

from cluster import SLOW, Process, address, child_env, wait_until
from process_tree import is_running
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
