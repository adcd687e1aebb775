"""The doctor reports a plain SQLite file under the pattern, with a remedy that works as it is printed."""
import json
import os
import subprocess
from pathlib import Path

import pytest

import tool
from cluster import SLOW, address, child_env, plain, wait_until
from programs import dust_run, said
from test_file_calls import PATTERN, shell


def start(box, db, *flags, script=":"):
    os.makedirs(box.path("data/a/b"))
    run = dust_run(box, "--db", db, "--bind", address(), *flags, "--", *shell(script + "; echo started >&2; exec cat"))
    said(run, "started")
    return run


def write(box, name):
    plain(box.path(name), "PRAGMA journal_mode=WAL")
    plain(box.path(name), "CREATE TABLE t AS SELECT 'plain' AS x")


def findings(path):
    found = json.loads(tool.run("doctor", path, "--json", code=None))
    return [finding for finding in found if finding["check"] == "plain_database"]


def follow(finding):
    subprocess.run(finding["command"], shell=True, cwd="/", check=True, stdin=subprocess.DEVNULL, timeout=60 * SLOW,
                   env=child_env({"PATH": os.path.dirname(tool.DUST) + ":/usr/bin:/bin"}))


@pytest.mark.parametrize("db, member, name", [
    (PATTERN, "data", "data/a/b/it's new.db"),
    ("data/app.db", "data/app.db", "data/app.db"),
], ids=["pattern", "one file"])
def test_the_doctor_gives_the_remedy(box, db, member, name):
    start(box, db)
    write(box, name)
    finding, = wait_until("the doctor knows", lambda: findings(box.path(member)))
    follow(finding)
    assert findings(box.path(member)) == []
    assert tool.sql(box.path(name), "SELECT x, dust_id() FROM t") == [["plain", 1]]


def test_only_plain_databases_count_and_they_do_not_stop_the_program(box):
    run = start(box, PATTERN, "--trap", "none", script="put data/a.db a; put data/dropped.db d; rm data/dropped.db")
    Path(box.path("data/empty.db")).touch()
    Path(box.path("data/text.db")).write_text("x" * 200)
    write(box, "data/other")
    write(box, "data/z.db")
    finding, = wait_until("the doctor knows", lambda: findings(box.path("data")))
    assert "z.db" in finding["problem"]
    follow(finding)
    assert run.end() == 0
