"""`dust doctor` names the directories in which a program under `dust run` writes files that are not replicated."""
import json
import os
import re
import shlex
import tempfile
from pathlib import Path

import pytest

import tool
from cluster import PYTHON, address, wait_until
from programs import dust_run, said

PROGRAM = """
import os, sqlite3, subprocess, sys, tempfile
def write(path):
    os.makedirs(os.path.dirname(path), exist_ok=True)
    with open(path, "w") as file:
        file.write("x")
sqlite3.connect("data/app.db", isolation_level=None).execute("CREATE TABLE IF NOT EXISTS t(x)")
for path in ["data/app.log", "data/app.log.1", "data/app.pid", "logs/out.txt", "data/cache/a", "/dev/null", "gone/a"]:
    write(path)
os.remove("gone/a")
tempfile.NamedTemporaryFile(delete=False).close()
open("data/readme").close()
%s
print("written", file=sys.stderr, flush=True)
sys.stdin.read()
"""
STATE = """
for i in range(100):
    write("data/repositories/%d/objects/a" % i)
write("up loads/a.png.tmp")
os.rename("up loads/a.png.tmp", "up loads/a.png")
os.mkdir("by-child")
subprocess.run("echo x | tee by-child/note; tar cf data/all.tar by-child", shell=True)
"""


def finding(box, way, code):
    os.mkdir(box.path("data"))
    Path(box.path("data/readme")).touch()
    with tempfile.TemporaryDirectory() as temporary:
        run = dust_run(box, "--db", "data/*.db", "--bind", address(), *way, "--", PYTHON, "-c", PROGRAM % code,
                       env={"TMPDIR": temporary})
        said(run, "written")
        wait_until("it is ready", lambda: tool.run("ready", box.path("data"), code=None) == "")
        found = json.loads(tool.run("doctor", "--json", box.path("data")))
    assert run.end() == 0
    return next((f for f in found if f["check"] == "local_files"), None)


WAYS = pytest.mark.parametrize("way", [[], ["--lock", "app"],
                                       pytest.param(["--builtin-sqlite"], marks=pytest.mark.sanitize)],
                               ids=["plain", "lock", "view"])


@pytest.mark.short
@WAYS
def test_state_is_named_by_directory(box, way):
    found = finding(box, way, STATE)
    assert found["level"] == "advice" and "dust rehearse" in found["advice"]
    assert [os.path.relpath(path, box.dir) for path in shlex.split(found["command"])[2:]] == [
        "data/repositories", "up loads", "by-child", "data"]
    assert re.findall(r"such as (.*?)\)", found["problem"]) == ["0/objects/a", "a.png", "note", "all.tar"]


@WAYS
def test_databases_logs_and_temporary_files_are_not(box, way):
    assert finding(box, way, "") is None


def test_the_summary_is_bounded_and_its_text_is_harmless(box):
    found = finding(box, [], r'[write("data/\x1b[2J%d/a" % i) for i in range(500)]')
    assert len(shlex.split(found["command"])[2:]) == 31  # and one that is empty by now
    assert os.path.getsize(box.path("data/.member-dust/local-files")) <= 32 * 512
    run = dust_run(box, "--db", "data/*.db", "--restart", "--", "sh", "-c", r'echo > "data/$(printf "\33[2J")0/b"; cat')
    text = wait_until("the next run begins it again", lambda: "such as b" in (
        text := tool.run("doctor", box.path("data"), code=None)) and text)
    assert "\x1b" not in text and run.alive()


# ---- SQLite databases outside --db ----

OUTSIDE = """
import os, sqlite3, sys
os.makedirs("lib/chat")
%s
db = sqlite3.connect("lib/chat/chat.sqlite", isolation_level=None)
db.executescript("PRAGMA journal_mode = %s; CREATE TABLE t(x)")
print("written", file=sys.stderr, flush=True)
sys.stdin.read()
"""


def examine_outside(box, way, before="", mode="delete", db="data/*.db", code=1):
    """The doctor's text, and its findings."""
    os.mkdir(box.path("data"))
    run = dust_run(box, "--db", db, "--bind", address(), *way, "--", PYTHON, "-c", OUTSIDE % (before, mode))
    said(run, "written")
    wait_until("it is ready", lambda: tool.run("ready", box.path("data"), code=None) == "")
    found = {f["check"]: f for f in json.loads(tool.run("doctor", "--json", box.path("data"), code=code))}
    text = tool.run("doctor", box.path("data"), code=code)
    assert run.end() == 0
    return text, found


@WAYS
@pytest.mark.parametrize("before, mode, db", [
    ("", "delete", "data/*.db"), ("", "off", "data/app.db"),
    ("open('lib/chat/chat.sqlite', 'w').close()", "wal", "data/*.db")], ids=["journal", "no journal", "made first"])
def test_a_cluster_that_lacks_the_only_database_is_not_healthy(box, way, before, mode, db):
    text, found = examine_outside(box, way, before, mode, db)
    assert found["local_databases"]["level"] == "warning"
    assert re.search("dust run --data DIR.*change --db", found["local_databases"]["advice"])
    assert found["local_databases"]["problem"].count(box.path("lib/chat/chat.sqlite")) == 1
    assert "is healthy" not in text and "local_files" not in found


@WAYS
def test_beside_a_replicated_database_it_is_a_warning_and_hides_no_other_file(box, way):
    text, found = examine_outside(box, way, before="""
sqlite3.connect("data/app.db", isolation_level=None).execute("CREATE TABLE t(x)")
sqlite3.connect("lib/chat/gone.sqlite", isolation_level=None).execute("CREATE TABLE t(x)")
os.remove("lib/chat/gone.sqlite")
os.write(os.open("lib/chat/avatar.png", os.O_RDWR | os.O_CREAT | os.O_NOFOLLOW), b"opened as SQLite would")""")
    assert found["local_databases"]["level"] == "warning" and "is healthy" not in text
    assert re.findall(r"\w+\.(?:sqlite|png|db)", found["local_databases"]["problem"]) == ["chat.sqlite"]
    assert re.findall(r"such as (.*?)\)", found["local_files"]["problem"]) == ["chat/avatar.png"]


BESIDE_FILES = """
import os, sqlite3, sys
os.makedirs("data/cache", exist_ok=True)
os.makedirs("cache", exist_ok=True)
for path in sys.argv[1:]:
    sqlite3.connect(path, isolation_level=None).execute("CREATE TABLE IF NOT EXISTS t(x)")
print("written", file=sys.stderr, flush=True)
sys.stdin.read()
"""


def test_beside_files_only_a_database_that_is_at_risk_fails(box):
    def examine(*flags, code):
        run = dust_run(box, "--db", "data/*.db", "--bind", bind, "--lock", "app", "--files", "data", *flags, "--",
                       PYTHON, "-c", BESIDE_FILES, "data/app.db", "data/cache/a.sqlite", "data/b.sqlite",
                       "cache/c.sqlite", "d.sqlite")
        said(run, "written")
        found = json.loads(tool.run("doctor", "--json", box.path("data"), code=code))
        assert run.end() == 0
        return {f["level"]: re.findall(r"(\w)\.sqlite", f["problem"]) for f in found if f["check"] == "local_databases"}

    bind = address()
    os.mkdir(box.path("data"))
    assert examine("--files-exclude", "data/b.*", "--files-exclude", "d.sqlite", code=1) == {
        "warning": ["a"], "advice": ["c"]}
    assert examine(code=0) == {"advice": ["a", "b", "c", "d"]}, "this run has only opened them"
