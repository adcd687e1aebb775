"""The command's input and output: control characters, JSON, symbolic links, stale reads and the systemd unit."""
import contextlib
import glob
import json
import os
import pty
import re
import shlex
import sqlite3
import subprocess

import pytest

from cluster import LIB, SLOW, child_env, wait_until

pytestmark = pytest.mark.short

DUST = os.path.join(os.path.dirname(LIB), "dust")
CONTROL = re.compile("[\x00-\x09\x0b-\x1f\x7f-\x9f]")


def dust(*args, code=0):
    done = subprocess.run([DUST, *args], capture_output=True, env=child_env(), stdin=subprocess.DEVNULL,
                          timeout=60 * SLOW)
    assert done.returncode == code, done
    return done


def on_terminal(*args):
    ours, theirs = pty.openpty()
    shown = b""
    with subprocess.Popen([DUST, *args], stdin=subprocess.DEVNULL, stdout=theirs, stderr=theirs, env=child_env()):
        os.close(theirs)
        with contextlib.suppress(OSError):  # EIO once the command has exited
            while more := os.read(ours, 4096):
                shown += more
    os.close(ours)
    return shown.decode().replace("\r\n", "\n")


@pytest.fixture
def db(box):
    dust("start", box.path("app.db"), "--bind", "127.0.0.1:0")
    dust("sql", "CREATE TABLE t(x); INSERT INTO t VALUES(1)", box.path("app.db"))
    return box.path("app.db")


def test_no_control_characters_reach_a_terminal(box, db):
    text = b"\x1b[31m\x07\x7f\xc2\x9b\x9b\xe9end"
    valid = text.decode(errors="ignore").encode()  # `dust sql` refuses the rest
    dust("run", "--db", db, "--", "sqlite3", db, b"INSERT INTO t VALUES('%s')" % text)
    odd = os.fsencode(box.path("")) + text
    for args in (("sql", "SELECT * FROM t", db), ("sql", b'SELECT 1 AS "%s"' % valid, db), ("log", db),
                 ("sql", b'SELECT * FROM "%s"' % valid, db), ("sql", "SELECT * FROM t", db, "--json"), (text,),
                 ("status", odd), ("key", odd + b".key"), ("start", odd, "--bind", "127.0.0.1:0"),
                 ("serve", box.path("new.db"), "--bind", text)):
        shown = on_terminal(*args)
        assert "[31m" in shown and not CONTROL.search(shown), (args, shown)


def test_text_in_a_pipe(db):
    query = r"SELECT 'é\x' || char(9, 10) || CAST(x'e9' AS TEXT) || char(0, 27) || '€' AS v"
    assert dust("sql", query, db).stdout == b"v\n\xc3\xa9\\x  \xe9\\x00\\x1b\xe2\x82\xac\n"


@pytest.mark.parametrize("sql, code, rows", [
    ("SELECT 1 a; DELETE FROM t; SELECT * FROM t; SELECT 2 b", 0, [{"a": 1}, {"b": 2}]),
    ("DELETE FROM t", 0, []),
    ("", 0, []),
    ("nonsense", 1, []),
    ("SELECT 1 a; SELECT abs(column1) b FROM (VALUES (2), (-9223372036854775807 - 1))", 1, [{"a": 1}, {"b": 2}]),
    ("SELECT x'00ff' a, -1e999 b, 1e999 - 1e999 c", 0, [{"a": "00ff", "b": float("-inf"), "c": None}]),
    ("SELECT char(0, 34, 127, 155, 128512) || CAST(x'eda080c0' AS TEXT) a", 0,
     [{"a": "\0\"\x7f\x9b\U0001f600" + "\ufffd" * 4}])])
def test_json_is_one_document(db, sql, code, rows):
    assert json.loads(dust("sql", sql, db, "--json", code=code).stdout.decode(), parse_constant=pytest.fail) == rows


def test_json_without_a_member(box):
    assert json.loads(dust("status", box.path("none.db"), "--json", code=5).stdout) == []


def test_version_and_leading_comments(db):
    version = json.loads(dust("sql", "-- a=b\nSELECT dust_version() v", db, "--json").stdout)[0]["v"]
    assert dust("--version").stdout.decode() == f"dust {version}\n"
    assert dust("sql", db, "--comment\nSELECT 1 v").stdout.split() == [b"v", b"1"]
    assert b"no option" in dust("sql", db, "SELECT 1", "--jsno", code=2).stderr


def test_symbolic_links(box, db):
    os.symlink("app.db", box.path("link.db"))
    os.symlink(".", box.path("here"))
    os.symlink("restored.db", box.path("dangling.db"))
    link = box.path("here/link.db")
    for subcommand in ("status", "members", "log"):
        dust(subcommand, link)
    assert b"already a member" in dust("start", link, "--bind", "127.0.0.1:0", code=1).stderr
    dust("backup", link, box.path("here/backup.db"))
    dust("recover", link, box.path("here/recovered.db"))
    dust("restore", box.path("here/backup.db"), box.path("dangling.db"), "--bind", "127.0.0.1:0")
    assert dust("sql", "SELECT x FROM t", box.path("dangling.db")).stdout.split() == [b"x", b"1"]
    dust("leave", link)
    assert [os.path.basename(d) for d in glob.glob(box.path("*-dust"))] == ["restored.db-dust"]
    with contextlib.closing(sqlite3.connect(box.path("recovered.db"))) as c:
        assert c.execute("SELECT x FROM t").fetchall() == [(1,)]


def test_a_lone_survivor(box):
    a = box.member("a").create()
    a.sql("CREATE TABLE t(x)")
    a.sql("INSERT INTO t VALUES(1)")
    b = box.member("b").join(a)
    wait_until("two voters", lambda: a.one("SELECT count(*) FROM dust_members WHERE role = 'voter'") == 2)
    a.sql("INSERT INTO t VALUES(2)")
    a.checkpoint()
    b.kill9()
    a.kill9()
    count = "SELECT count(*) n FROM t"
    assert b"--stale" in dust("backup", box.path("copy.db"), a.path, "--timeout", "0", code=3).stderr
    assert dust("sql", "PRAGMA dust_consistency = stale; " + count, a.path).stdout.split()[-1] == b"2"
    assert dust("sql", count, a.path, "--stale").stdout.split() == [b"n", b"2"]
    dust("backup", box.path("copy.db"), a.path, "--stale")
    with contextlib.closing(sqlite3.connect(box.path("copy.db"))) as c:
        assert c.execute(count).fetchall() == [(2,)]


@pytest.mark.parametrize("path, instance, conf", [
    ("/srv/app.db", "srv-app.db", "srv-app.db"),
    ("/srv/my-app/app.db", r"srv-my\x2dapp-app.db", r"srv-my\x2dapp-app.db"),
    ("/srv/my-app/app.db", r"srv-my\x2dapp-app.db", "srv-myx2dapp-app.db")])
def test_the_unit_finds_its_configuration(box, path, instance, conf):
    """Does what systemd does with the unit's lines, under another root. The shell globs as systemd does."""
    def values(key):
        with open(os.path.join(os.path.dirname(DUST), "dust@.service")) as f:
            return [[re.sub("^(?=/etc/|/run/)", box.dir, word).replace("%i", instance).replace("%f", path)
                     for word in shlex.split(line)] for line in re.findall(rf"^{key}=[-+]*(.*)", f.read(), re.M)]

    os.makedirs(box.path("etc/dust"))
    with open(box.path(f"etc/dust/{conf}.conf"), "w") as f:
        f.write("DUST_BIND=127.0.0.1:4001\n")
    for command in values("ExecStartPre"):
        subprocess.run(command, check=True)
    found = [subprocess.run(f"cat {pattern}", shell=True, capture_output=True, text=True).stdout
             for pattern, in values("EnvironmentFile")]
    assert "DUST_BIND=127.0.0.1:4001\n" in found
