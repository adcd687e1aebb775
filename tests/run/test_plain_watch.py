"""A plain SQLite file that appears under the pattern is reported, with a remedy that works as it is printed."""
import contextlib
import json
import os
import sqlite3
import subprocess
from pathlib import Path

import pytest

import tool
from cluster import SLOW, Process, address, child_env, wait_until
from programs import said
from test_file_calls import PATTERN, WAYS, shell

PROBLEM = " matches --db, but is a plain SQLite file"


def start(box, way, db=PATTERN, script=":"):
    os.makedirs(box.path("data"), exist_ok=True)
    run = Process(box, ["env", "--chdir", box.dir, tool.DUST, "run", "--db", db, "--bind", address(), *way, "--",
                        *shell(script + "; echo started >&2; exec sleep 1000")])
    said(run, "started")
    return run


def write(box, name, mode="delete"):
    os.makedirs(os.path.dirname(box.path(name)), exist_ok=True)
    with contextlib.closing(sqlite3.connect(box.path(name))) as db:
        db.executescript(f"PRAGMA journal_mode={mode}; CREATE TABLE t AS SELECT 'plain' AS x")


def await_report(run, name):
    return wait_until(name + " is reported", lambda: [line for line in run.stderr if name + PROBLEM in line], 60)[0]


def reported(run):
    return sorted(os.path.basename(line.partition(PROBLEM)[0]) for line in run.stderr if PROBLEM in line)


def findings(path):
    found = json.loads(tool.run("doctor", path, "--json", code=None))
    return [finding for finding in found if finding["check"] == "plain_database"]


def follow(finding):
    subprocess.run(finding["command"], shell=True, cwd="/", check=True, stdin=subprocess.DEVNULL, timeout=60 * SLOW,
                   env=child_env({"PATH": os.path.dirname(tool.DUST) + ":/usr/bin:/bin"}))


@WAYS
@pytest.mark.parametrize("db, script, member, name", [
    (PATTERN, ":", "data", "data/a/b/it's new.db"),
    ("data/app.db", ":", "data/app.db", "data/app.db"),
    ("*/a.db", "put a.db a", "a.db", "data/a.db"),
], ids=["pattern", "one file", "anywhere"])
def test_the_log_and_the_doctor_give_the_remedy(box, way, db, script, member, name):
    run = start(box, way, db, script)
    write(box, name, "wal")
    line = await_report(run, name)
    finding, = wait_until("the doctor knows", lambda: findings(box.path(member)))
    assert finding["command"] in line and "--builtin-sqlite" in line and "--builtin-sqlite" in finding["advice"]

    follow(finding)
    assert findings(box.path(member)) == []
    assert tool.sql(box.path(name), "SELECT x, dust_id() FROM t") == [["plain", 1]]
    assert reported(run) == [os.path.basename(name)]


@WAYS
def test_what_is_on_its_way_or_no_database_is_not_reported(box, way):
    for name in "kept", "data/imported.db":
        write(box, name)
    run = start(box, way, script="""put data/a.db a; put data/dropped.db d; rm data/dropped.db; cp kept data/copy.db
        exec 3> data/open.db 4> data/a.db; cat kept >&3; head -c 5000 kept >&4""")
    content = Path(box.path("kept")).read_bytes()
    for name, part in {"half.db": content[:5000], "empty.db": b"", "text.db": b"x" * 200, "other": content}.items():
        Path(box.path("data"), name).write_bytes(part)
    write(box, "data/z.db")
    await_report(run, "z.db")
    assert reported(run) == ["z.db"]

    with open(box.path("data/half.db"), "ab") as half:  # this does not change the directory
        half.write(content[5000:])
    await_report(run, "half.db")
    assert reported(run) == ["half.db", "z.db"]


def test_many_files_and_a_lost_list(box):
    run = start(box, [])
    for i in range(13):
        write(box, f"new/{i:02}.db")
    os.rename(box.path("new"), box.path("data/new"))
    await_report(run, "09.db")
    wait_until("the doctor knows", lambda: len(findings(box.path("data"))) == 10)
    os.remove(box.path("data/.member-dust/plain-files"))
    follow(wait_until("the doctor knows again", lambda: findings(box.path("data")))[0])
    assert len(tool.as_json("databases", box.path("data"))) == 13 and findings(box.path("data")) == []


def test_files_that_another_process_imports_are_not_reported(box):
    run = start(box, [])
    for i in range(40):
        write(box, f"new/{i:02}.db")
    tool.run("run", "--db", PATTERN, "--", "mv", "new", "data/new", cwd=box.dir)
    write(box, "data/z.db")
    await_report(run, "z.db")
    assert reported(run) == ["z.db"]


def test_a_link_in_the_place_of_a_wildcard(box):
    run = start(box, [], "data/*/app.db")
    write(box, "elsewhere/app.db")
    os.mkdir(box.path("elsewhere/app.db-dust"))  # an empty one makes no member
    os.symlink("../elsewhere", box.path("data/tenant"))
    await_report(run, "elsewhere/app.db")


def test_without_a_member_only_a_file_that_changes_counts(box):
    write(box, "data/old/app.db")
    os.utime(box.path("data/old/app.db"), (0, 0))
    run = start(box, [], "*/app.db")
    write(box, "data/young/app.db")
    assert "--builtin-sqlite" in await_report(run, "young/app.db")
    assert reported(run) == ["app.db"]


@pytest.mark.parametrize("flags", [[], ["--lock", "app"]], ids=["monitor", "foreground"])
def test_a_short_program_is_told_at_its_end(box, flags):
    os.mkdir(box.path("data"))
    run = Process(box, ["env", "--chdir", box.dir, tool.DUST, "run", "--db", PATTERN, "--bind", address(), *flags, "--",
                        "sh", "-c", "echo started >&2; read line || true"])
    said(run, "started")
    write(box, "data/new.db")
    assert run.end() == 0
    assert "--builtin-sqlite" in await_report(run, "data/new.db")
