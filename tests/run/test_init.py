"""An image whose init must be process 1, by the recipe of docs/containers.md. s6-svscan stands in for s6-overlay."""
import contextlib
import json
import os
import re
import signal
import subprocess
from pathlib import Path

import pytest

import tool
from cluster import PYTHON, SLOW, address, child_env, wait_until
from containers import Mount, Network, Spec
from manual import ROOT, blocks

pytestmark = pytest.mark.skipif(os.geteuid() != 0, reason="cannot make namespaces")

HEADING = "An init that must be process 1"
BLOCKS = list(blocks((ROOT / "docs/containers.md").read_text()))
RECIPE = {block.language: block.text for block in BLOCKS if block.heading == HEADING}
NAMES = ["app1", "app2", "app3"]

# As in s6-overlay, a service gets the container's variables instead of its own, unless S6_KEEP_ENV is set.
WITH_CONTENV = """#!/bin/sh
if [ -n "$S6_KEEP_ENV" ]; then exec "$@"; fi
exec env -i $(cat /variables) "$@"
"""
SERVICE = f"""#!/command/with-contenv sh
echo >&3
exec s6-applyuidgid -u 1000 -g 1000 {PYTHON} -c '
import sqlite3, time, uuid
db = sqlite3.connect("/config/app.db", isolation_level=None, timeout=30)
db.execute("CREATE TABLE IF NOT EXISTS notes(name)")
while True:
    name = uuid.uuid4().hex
    db.execute("INSERT INTO notes VALUES(?)", [name])
    print("stored", name, flush=True)
    time.sleep(0.05)'
"""
# s6-rc runs a copy of the service, which has only the files that it knows.
INIT = """
env > /variables
chown 1000:1000 /config
mkdir -p /run/service/app
cp $SERVICE/run /run/service/app/
echo 3 > /run/service/app/notification-fd
exec env -i PATH=$PATH s6-svscan /run/service
"""


def script(path, text):
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(text)
    path.chmod(0o755)


def health_check(dockerfile):
    return json.loads(re.search(r"^HEALTHCHECK .*CMD (.*)", dockerfile, re.M)[1])


def start(network, name):
    folder, dockerfile = network.folder / name, RECIPE["dockerfile"]
    service = re.search(r"^ARG SERVICE=(.*)", dockerfile, re.M)[1]
    script(folder / "service/run", SERVICE)
    script(folder / "command/with-contenv", WITH_CONTENV)
    (folder / "command/run-with-dust").write_text(RECIPE["sh"])
    (folder / "config").mkdir()
    steps = re.findall(r"^RUN (.*)", dockerfile.replace("COPY run-", "RUN cp /command/run-"), re.M)
    env = {"SERVICE": service, "DUST_BIND": "0.0.0.0:4001", "DUST_ADVERTISE": f"{name}:4001", "DUST_KEYFILE": "/key",
           "DUST_JOIN": ",".join(f"{each}:4001" for each in NAMES), "DUST_BOOTSTRAP_EXPECT": "3"}
    mounts = [Mount(folder / "service", service), Mount(folder / "command", "/command"),
              Mount(folder / "config", "/config"), Mount(network.folder / "key", "/key", read_only=True)]
    return network.start(name, Spec(["sh", "-ec", "\n".join([*steps, INIT])], env, mounts))


def stored(container):
    return re.findall(r"^stored (\S+)\n", container.log.read_text(), re.M)


def test_the_service_moves_and_standbys_are_healthy(box):
    tool.run("key", box.path("key"))
    os.chmod(box.path("key"), 0o644)
    with contextlib.closing(Network(Path(box.dir), Path(tool.DUST).resolve().parent)) as network:
        containers = [start(network, name) for name in NAMES]
        network.publish([(each.ip, each.name) for each in containers])
        first = wait_until("a copy writes", lambda: [each for each in containers if stored(each)], 60)[0]
        for each in containers:
            assert Path(f"/proc/{each.pid}/comm").read_text() == "s6-svscan\n"
            wait_until("it is healthy", lambda: each.run(health_check(RECIPE["dockerfile"])).returncode == 0, every=0.2)
        wait_until("all vote", lambda: first.run(["dust", "members", "/config"]).stdout.count(" voter") == 3, every=0.2)
        assert first.run(["s6-svstat", "-o", "ready", "/run/service/app"]).stdout == "true\n"

        first.stop(signal.SIGKILL)
        containers.remove(first)
        second = wait_until("another copy writes", lambda: [each for each in containers if stored(each)], 60)[0]
        acknowledged = {*stored(first), *stored(second)}
        for each in containers:
            found = each.run(["dust", "sql", "--json", "--consistency", "linearizable", "SELECT name FROM notes",
                              "/config/app.db"])
            assert found.returncode == 0, found.stderr
            assert acknowledged <= {row["name"] for row in json.loads(found.stdout)}


def test_the_other_recipes_have_the_same_health_check():
    recipes = [block.text for block in BLOCKS if "ENTRYPOINT" in block.text]
    recipes.append((ROOT / "tools/dev/packaging/deploy/gitea/Dockerfile").read_text())
    assert [health_check(text) for text in recipes] == [["dust", "ready", "/data"]] * 2


@pytest.mark.parametrize("name, status, flag, is_told", [
    ("init", 100, "--lock=app", True), ("entrypoint", 100, "--builtin-sqlite", True),
    ("systemd", 1, "--lock=app", True), ("server", 1, "--lock=app", False), ("init", 0, "--lock=app", False)])
def test_an_init_that_fails_is_told_the_recipe(box, name, status, flag, is_told):
    script(Path(box.path(name)), f"#!/bin/sh\n[ $$ = 1 ] || exit {status}\n")
    done = subprocess.run(["unshare", "--pid", "--kill-child", "--mount-proc", tool.DUST, "run", "--db", "./*.db",
                           "--bind", address(), flag, "--", "./" + name], cwd=box.dir, env=child_env(),
                          stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=60 * SLOW)
    assert (done.returncode, f'"{HEADING}" in docs/containers.md' in done.stderr) == (status, is_told), done.stderr
