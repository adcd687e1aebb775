"""dust as a container's entrypoint: a member without a volume, and the commands that the manual runs beside it."""
import json
import os
import re
import shlex
import subprocess
from pathlib import Path

import pytest

import tool
from cluster import SLOW, Process, address, child_env, wait_until
from process_tree import children
from programs import dust_run, said

ROOT = Path(__file__).parents[2]
WARNING = "is in the container's own file system"

# The root is an overlay with the machine's programs, and /volume is another file system.
CONTAINER = """
    mkdir layers; mount -t tmpfs none layers; cd layers
    mkdir lower upper work root
    mount -t overlay -o lowerdir=lower,upperdir=upper,workdir=work none root
    for each in /usr /bin /lib /lib64 /etc /dev /proc "$0"; do
        if [ -e "$each" ]; then mkdir -p "root$each"; mount --rbind "$each" "root$each"; fi
    done
    mkdir -p root/tmp/test root/data root/volume; mount -t tmpfs none root/volume
    exec chroot root "$@"
"""
SHELL = ["sh", "-c", '"$@"; exit', "sh"]


def in_container(box, *argv):
    probe = 'cd "$0"; mount -t tmpfs none .; cd "$0"; mkdir a b c; mount -t overlay -o lowerdir=a:b none c'
    if subprocess.run(["unshare", "--mount", "sh", "-ec", probe, box.dir]).returncode != 0:
        pytest.skip("cannot mount an overlay")
    return Process(box, ["unshare", "--mount", "--pid", "--kill-child", "--mount-proc", "sh", "-ec", CONTAINER,
                         os.path.dirname(os.path.realpath(tool.DUST)), *argv], None, "container")


def execute(container, *argv):
    return subprocess.run(["nsenter", "--target", str(children(container.pid)[0]), "--mount", "--pid", "--root", *argv],
                          env=child_env(), capture_output=True, text=True, timeout=60 * SLOW)


@pytest.mark.parametrize("parents, command, folder, is_logged, is_noted", [
    ([], "serve {}", "/data", True, True),
    ([], "run --db {}/*.db --lock app", "/data/new", True, True),
    (SHELL, "run --db {}/*.db", "/data", True, True),
    (SHELL * 2, "serve {}", "/data", False, True),
    ([], "run --db {}/*.db --lock app", "/volume/new", False, False),
    ([], "serve {}", "/tmp/test", False, False)], ids=["serve", "run", "child", "no entrypoint", "volume", "temporary"])
def test_a_member_without_a_volume_is_warned(box, parents, command, folder, is_logged, is_noted):
    program = ["--", "cat"] if command.startswith("run") else []
    container = in_container(box, *parents, tool.DUST, *command.format(folder).split(), "--bind", address(), *program)
    wait_until("it is ready", lambda: children(container.pid) and
               execute(container, tool.DUST, "ready", folder).returncode == 0)
    doctor = execute(container, tool.DUST, "doctor", "--json", folder)
    notes = [f for f in json.loads(doctor.stdout) if f["check"] == "no_volume"]
    assert doctor.returncode == 0 and ["Mount a volume at " + folder in f["advice"] for f in notes] == [True] * is_noted
    assert ["Mount a volume at " + folder in line for line in container.stderr if WARNING in line] == [True] * is_logged


@pytest.mark.parametrize("has_services", [False, True], ids=["plain", "archive and feed"])
@pytest.mark.parametrize("way", [[], pytest.param(["--builtin-sqlite"], marks=pytest.mark.sanitize)],
                         ids=["library", "view"])
def test_the_manuals_commands_for_a_running_container(box, way, has_services):
    data, url = box.path("data"), "file://" + box.path("archive")
    env = {"DUST_BIND": address(), **({"DUST_ARCHIVE": url, "DUST_CHANGES": "1"} if has_services else {})}
    tables = "".join(f"CREATE TABLE {name}(x); INSERT INTO {name} VALUES(1);" for name in ["users", "sessions"])
    entrypoint = dust_run(box, "--data", data, "--no-restart", *way, "--", "sh", "-c",
                          'sqlite3 "$0" "$1" && echo written >&2 && cat', data + "/app.db", tables, env=env)
    said(entrypoint, "written")
    lines = re.findall(r"^docker exec app1 dust (.*)", (ROOT / "docs/containers.md").read_text(), re.MULTILINE)
    query, command = (shlex.split(line.replace("/data", data)) for line in lines)
    done = [subprocess.run([tool.DUST, *words], env=child_env(env), capture_output=True, text=True, timeout=60 * SLOW)
            for words in (query, command)]
    assert [(each.returncode, each.stdout.split()[-1:]) for each in done] == [(0, ["1"]), (0, [])], done
    assert not any(re.search("warning|error", each.stderr) for each in done), done
    assert tool.sql(data + "/app.db", "SELECT count(*) FROM sessions") == [[0]]
    tool.run("ready", "--lock", "app", data)
    if has_services:
        tool.sql(data + "/app.db", "INSERT INTO users VALUES('later')")
        feed = wait_until("the feed goes on",
                          lambda: "later" in (text := tool.run("changes", data, code=None)) and text)
        assert feed.count('"op":"delete"') == 1
        wait_until("the doctor is content", lambda: "is healthy" in tool.run("doctor", data, code=None))
    assert entrypoint.end() == 0
    if has_services:
        tool.run("restore", url, box.path("restored") + "/")
        assert subprocess.check_output(["sqlite3", box.path("restored/app.db"),
                                        "SELECT count(*) FROM sessions; SELECT count(*) FROM users"]) == b"0\n2\n"
