"""Owners, groups and modes: who can read and write a member, and what its data directory looks like."""
import json
import os
import shutil
import signal
import stat
import struct
import subprocess

import pytest

from cluster import LIB, PYTHON, SLOW, child_env, wait_until

pytestmark = [
    pytest.mark.short,
    pytest.mark.skipif(os.geteuid() != 0, reason="to be another user takes root"),
    pytest.mark.other_users,
]

GROUP = 61000
ROOT = {}
OWNER = dict(user=61001, group=61001, extra_groups=[])  # not in GROUP
COLLEAGUE = dict(user=61002, group=61002, extra_groups=[GROUP])
STRANGER = dict(user=61003, group=61003, extra_groups=[])

PRELUDE = """
import os, sqlite3, sys
lib, path = sys.argv[1:]
loader = sqlite3.connect(":memory:")
loader.enable_load_extension(True)
loader.load_extension(lib)

def attempt(sql, name=path):
    try:
        c = sqlite3.connect(name, uri=True, isolation_level=None)
    except sqlite3.Error as e:
        return e.sqlite_errorname
    try:
        return c.execute(sql).fetchall()
    except sqlite3.Error as e:
        return e.sqlite_errorname
    finally:
        c.close()
"""


class OwnedDatabase:
    """A database of OWNER in a directory that everyone may write, and a copy of dust that everyone may run."""

    def __init__(self, box):
        os.chmod(box.dir, 0o777)
        self.bin = box.path("bin")
        os.mkdir(self.bin)
        os.chmod(self.bin, 0o755)
        for name in ("dust", "libdust.so"):
            os.chmod(shutil.copy(os.path.join(os.path.dirname(LIB), name), self.bin), 0o755)
        os.mkdir(box.path("data"))
        os.chmod(box.path("data"), 0o777)
        self.path = box.path("data/app.db")
        self.dir = self.path + "-dust"
        self.key = box.path("cluster.key")
        self.env = child_env({"LD_LIBRARY_PATH": self.bin})
        self.serving = []

    def create(self, mode, group=GROUP, by=ROOT):
        with open(self.path, "w"):
            os.chown(self.path, OWNER["user"], group)
            os.chmod(self.path, mode)
        self.dust(by, "key", self.key)
        self.dust(by, "start", self.path, "--bind", "127.0.0.1:0", "--keyfile", self.key)
        self.sql(by, "CREATE TABLE t(x); INSERT INTO t VALUES(1)")

    def run(self, who, *argv):
        return subprocess.run(argv, capture_output=True, text=True, env=self.env, cwd="/", umask=0o077,
                              stdin=subprocess.DEVNULL, timeout=60 * SLOW, **who)

    def dust(self, who, *args, code=0):
        done = self.run(who, self.bin + "/dust", *args)
        assert done.returncode == code, done
        return done.stdout if code == 0 else done.stderr

    def sql(self, who, text):
        return [list(row.values()) for row in json.loads(self.dust(who, "sql", text, self.path, "--json"))]

    def python(self, who, code):
        done = self.run(who, PYTHON, "-c", PRELUDE + code, self.bin + "/libdust.so", self.path)
        assert done.returncode == 0, done.stderr
        return done.stdout.splitlines()

    def serve(self, who):
        p = subprocess.Popen([self.bin + "/dust", "serve", self.path], stderr=subprocess.PIPE, text=True, env=self.env,
                             cwd="/", umask=0o077, **who)
        self.serving.append(p)
        assert any("members: " in line for line in p.stderr)
        return p

    def files(self):
        return [self.dir] + [os.path.join(at, name) for at, dirs, names in os.walk(self.dir) for name in dirs + names]

    def may(self, who, test):
        """The names in the data directory for which test(1) says yes."""
        return {os.path.basename(f) for f in self.files() if self.run(who, "test", test, f).returncode == 0}

    def modes(self):
        return {os.path.basename(f): stat.S_IMODE(os.lstat(f).st_mode) for f in self.files()}

    def owners(self):
        return {(os.lstat(f).st_uid, os.lstat(f).st_gid) for f in self.files()}


@pytest.fixture
def site(box):
    s = OwnedDatabase(box)
    yield s
    for p in s.serving:
        p.kill()
        p.communicate()


@pytest.mark.parametrize("mode, directory, key, socket", [
    (0o600, 0o700, 0o600, 0o600), (0o644, 0o755, 0o600, 0o600), (0o660, 0o770, 0o640, 0o660)])
def test_root_creates_what_the_owner_would(site, mode, directory, key, socket):
    site.create(mode)
    root = site.serve(ROOT)
    site.sql(OWNER, "INSERT INTO t VALUES(2); SELECT dust_checkpoint()")
    special = {"app.db-dust": directory, "raft": directory, "key": key, "socket": socket}
    wait_until("its start is recorded", lambda: "started-serve" in map(os.path.basename, site.files()))
    special |= {"started": socket, "started-serve": socket}  # a command line may have secrets
    modes = site.modes()
    assert set(special) < set(modes)
    assert modes == {name: special.get(name, mode) for name in modes}
    assert site.owners() == {(OWNER["user"], GROUP)}
    root.kill()
    root.wait()
    assert site.sql(OWNER, "INSERT INTO t VALUES(3); SELECT count(*) FROM t") == [[3]]


def test_a_group_shares_a_member(site):
    """Neither user can give a file both the owner and the group of the database."""
    site.create(0o660, by=COLLEAGUE)
    for host, client in ((OWNER, COLLEAGUE), (COLLEAGUE, OWNER)):
        p = site.serve(host)
        assert site.sql(client, "INSERT INTO t VALUES(2); SELECT dust_status('host_pid')") == [[p.pid]]
        assert site.may(STRANGER, "-r") == set()
        assert site.may(dict(STRANGER, group=host["group"]), "-r") == set()
        p.send_signal(signal.SIGTERM)
        assert p.wait() == 0
    assert site.sql(OWNER, "SELECT count(*) FROM t") == [[3]]


@pytest.mark.parametrize("running", [False, True])
def test_a_user_who_may_only_read(site, box, running):
    site.create(0o640)
    if running:
        site.serve(OWNER)
    assert site.python(COLLEAGUE, 'print(attempt("SELECT * FROM t"))') == ["SQLITE_CANTOPEN"]
    assert "--consistency local" in site.dust(COLLEAGUE, "sql", "SELECT * FROM t", site.path, code=1)
    assert "--consistency local" in site.dust(COLLEAGUE, "backup", box.path("backup.db"), site.path, code=1)
    site.env["DUST_CONSISTENCY"] = "local"
    assert site.python(COLLEAGUE, """
for name in (path, "file:%s?mode=ro" % path):
    print(attempt("SELECT * FROM t", name), attempt("INSERT INTO t VALUES(2)", name))
""") == ["[(1,)] SQLITE_READONLY"] * 2
    assert site.python(COLLEAGUE, 'print(attempt("SELECT * FROM t", "file:%s?consistency=linearizable" % path))') != [
        "[(1,)]"]
    assert site.python(STRANGER, 'print(attempt("SELECT * FROM t"))') == ["SQLITE_CANTOPEN"]
    assert site.may(COLLEAGUE, "-w") == set() and "key" not in site.may(COLLEAGUE, "-r")
    assert site.may(STRANGER, "-r") == set()
    assert site.sql(COLLEAGUE, "SELECT * FROM t") == [[1]]
    assert {"name": "id", "value": 1} in json.loads(site.dust(COLLEAGUE, "status", site.path, "--json"))
    assert "readonly" in site.dust(COLLEAGUE, "sql", "DELETE FROM t", site.path, code=1)
    for subcommand in ("leave", "serve", "members"):
        assert "who may write" in site.dust(COLLEAGUE, subcommand, site.path, code=1)
    site.dust(COLLEAGUE, "backup", box.path("backup.db"), site.path)
    copies = ["backup.db"]
    if running:
        assert "has this member open" in site.dust(COLLEAGUE, "recover", site.path, box.path("new.db"), code=3)
    else:
        site.dust(COLLEAGUE, "recover", site.path, box.path("new.db"))
        copies.append("new.db")
    for name in copies:
        assert site.run(COLLEAGUE, "sqlite3", box.path(name), "UPDATE t SET x = x + 1 RETURNING x").stdout == "2\n"
        assert os.stat(box.path(name)).st_mode & 0o077 == 0


@pytest.mark.parametrize("level", ["fresh", "linearizable"])
def test_a_user_who_may_only_read_asks_for_current_data(site, box, level):
    site.create(0o644)
    added = box.path("data/added.db")
    site.python(OWNER, 'attempt("CREATE TABLE t AS SELECT 1 AS x", "file:%s?member=" + path)' % added)
    read = 'print(attempt("SELECT * FROM t", "file:%s?%s"))'
    site.env["DUST_CONSISTENCY"] = "local"
    assert site.python(STRANGER, """
c = sqlite3.connect(":memory:")
c.execute("ATTACH ? AS other", (path,))
try:
    c.execute("PRAGMA other.dust_consistency = %s")
except sqlite3.Error as e:
    print("last checkpoint" in str(e))
print(attempt("PRAGMA dust_consistency = %s"), attempt("PRAGMA dust_consistency = stale"))
""" % (level, level)) == ["True", "SQLITE_ERROR []"]

    # The connection that loads dust.
    for parameter, pragma in (("consistency=" + level, "user_version"), ("", "dust_consistency = " + level)):
        done = site.run(STRANGER, "sqlite3", "-bail", "file:%s?%s" % (site.path, parameter),
                        ".load %s/libdust.so" % site.bin, "PRAGMA " + pragma, "SELECT * FROM t")
        assert done.stdout == "" and "last checkpoint" in done.stderr, done
    assert "last checkpoint" in site.dust(STRANGER, "sql", "--consistency", level, "SELECT 1", site.path, code=1)

    def only_stale_reads_work(copy):
        for path in (site.path, added):
            assert site.python(STRANGER, read % (path, "")) != ["[(1,)]"]
            assert site.python(STRANGER, read % (path, "consistency=stale")) == ["[(1,)]"]
        assert "last checkpoint" in site.dust(STRANGER, "sql", "SELECT * FROM t", site.path, code=1)
        assert "last checkpoint" in site.dust(STRANGER, "backup", box.path(copy), site.path, code=1)
        assert site.dust(STRANGER, "sql", "--stale", "SELECT * FROM t", site.path).split() == ["x", "1"]
        backup = """print(len(attempt("SELECT dust_backup('%s')", "file:%s?consistency=stale")))"""
        site.python(STRANGER, backup % (box.path(copy), site.path))
        assert not os.path.exists(box.path(copy))  # the connection is read-only
        site.dust(STRANGER, "backup", "--stale", box.path(copy), site.path)
        site.dust(STRANGER, "status", site.path)

    site.env["DUST_CONSISTENCY"] = level
    only_stale_reads_work("first.db")
    site.serve(OWNER)  # it keeps the level
    del site.env["DUST_CONSISTENCY"]
    only_stale_reads_work("second.db")


def test_a_read_only_directory(site):
    site.create(0o644)
    os.chmod(os.path.dirname(site.path), 0o555)
    site.env["DUST_CONSISTENCY"] = "local"
    assert site.python(OWNER, 'print(attempt("SELECT * FROM t"), attempt("DELETE FROM t"))') == [
        "[(1,)] SQLITE_READONLY"]


def test_a_read_only_mount(site, box):
    site.create(0o644)
    if site.run(ROOT, "unshare", "-m", "true").returncode != 0:
        pytest.skip("cannot make a mount namespace")
    site.env["DUST_CONSISTENCY"] = "local"
    script = """mount --bind -o ro "$1" "$1" && "$2" sql "SELECT x FROM t" "$3" && "$2" recover "$3" "$4" >&2"""
    done = site.run(ROOT, "unshare", "-m", "sh", "-c", script, "sh", os.path.dirname(site.path), site.bin + "/dust",
                    site.path, box.path("new.db"))
    assert done.returncode == 0 and done.stdout.split() == ["x", "1"], done


@pytest.mark.parametrize("served", [False, True])
def test_chmod_counts_at_the_next_open(site, served):
    site.create(0o644)
    if served:
        site.serve(OWNER)
    site.env["DUST_CONSISTENCY"] = "local"
    assert site.python(OWNER, """
for mode in (0o644, 0o444, 0o000, 0o600):
    os.chmod(path, mode)
    print(attempt("INSERT INTO t VALUES(2)"), attempt("SELECT count(*) FROM t"))
""") == ["[] [(2,)]", "SQLITE_READONLY [(2,)]", "SQLITE_CANTOPEN SQLITE_CANTOPEN", "[] [(3,)]"]
    assert site.modes()["app.db-dust"] == 0o700


def test_a_running_member_follows_chmod_and_chown(site):
    site.create(0o644)
    site.serve(ROOT)
    os.chown(site.path, STRANGER["user"], GROUP)
    os.chmod(site.path, 0o660)
    wait_until("the data directory follows", lambda: site.modes()["app.db-dust"] == 0o770)
    assert site.owners() == {(STRANGER["user"], GROUP)}
    site.sql(COLLEAGUE, "INSERT INTO t VALUES(2)")
    assert site.may(OWNER, "-r") == set()


def test_a_private_data_directory_of_an_older_release(site):
    """Root started it, and so locked the owner out. The owner can read, and root's next command mends it."""
    site.create(0o644)
    for f in site.files():
        os.chown(f, 0, 0)
        os.chmod(f, 0o700 if os.path.isdir(f) else 0o600)
    site.env["DUST_CONSISTENCY"] = "local"
    assert site.sql(OWNER, "SELECT * FROM t") == [[1]]
    assert "as root" in site.dust(OWNER, "leave", site.path, code=1)
    site.dust(ROOT, "status", site.path)
    assert site.sql(OWNER, "INSERT INTO t VALUES(2); SELECT count(*) FROM t") == [[2]]


def test_links_in_the_data_directory_are_left_alone(site, box):
    site.create(0o666)
    for name, link in (("soft", os.symlink), ("hard", os.link)):
        with open(box.path(name), "w"):
            os.chmod(box.path(name), 0o600)
        link(box.path(name), os.path.join(site.dir, name))
    site.dust(ROOT, "status", site.path)
    for name in ("soft", "hard"):
        assert (os.stat(box.path(name)).st_uid, stat.S_IMODE(os.stat(box.path(name)).st_mode)) == (0, 0o600)


def test_an_access_control_list_is_followed(site):
    """The mode shows the list's mask in place of the group's rights, which are none here."""
    site.create(0o600)
    entries = [(1, 6, -1), (2, 6, STRANGER["user"]), (4, 0, -1), (16, 6, -1), (32, 0, -1)]
    os.setxattr(site.path, "system.posix_acl_access",
                struct.pack("<I", 2) + b"".join(struct.pack("<HHi", *entry) for entry in entries))
    site.serve(OWNER)
    site.sql(STRANGER, "INSERT INTO t VALUES(2)")
    assert site.may(COLLEAGUE, "-r") == set()


def test_a_member_checkpoints_after_its_file_became_read_only(site):
    site.create(0o644)
    host = site.serve(OWNER)
    site.sql(OWNER, "INSERT INTO t VALUES(2)")
    os.chmod(site.path, 0o444)
    assert "cannot serve" in site.dust(OWNER, "serve", site.path, code=1)
    host.terminate()
    assert host.wait() == 0
    site.env["DUST_CONSISTENCY"] = "local"
    assert site.sql(OWNER, "SELECT count(*) FROM t") == [[2]]


def test_a_live_reader_outlasts_the_host_process(site):
    """It cannot take over. It must not keep others from hosting, and its new connections read the checkpoint."""
    site.create(0o644)
    host = site.serve(OWNER)
    os.chmod(site.path, 0o444)
    site.env["DUST_CONSISTENCY"] = "local"
    assert site.python(OWNER, f"""
import select, subprocess
live = sqlite3.connect(path)
print(live.execute("SELECT dust_status('host_pid'), count(*) FROM t").fetchall())
ended = os.pidfd_open({host.pid})
os.kill({host.pid}, 15)
select.select([ended], [], [])
print(attempt("SELECT count(*) FROM t"))
os.chmod(path, 0o644)
subprocess.run([{site.bin + "/dust"!r}, "sql", "INSERT INTO t VALUES(2)", path], check=True)
print(attempt("SELECT count(*) FROM t"))
""") == [f"[({host.pid}, 1)]", "[(1,)]", "[(2,)]"]


def test_a_new_file_does_not_open_up_the_old_data(site):
    site.create(0o600)
    os.unlink(site.path)
    assert site.python(OWNER, """
os.umask(0o022)
open(path, "w").close()
print(attempt("CREATE TABLE u(x)"))
""") == ["[]"]
    assert stat.S_IMODE(os.stat(site.dir + ".old").st_mode) == 0o700


def test_refetch_by_root_keeps_the_permissions(site, box):
    site.create(0o660)
    site.serve(OWNER)
    other = box.path("data/other.db")
    address = site.sql(ROOT, "SELECT dust_leader()")[0][0]
    with open(other, "w"):
        os.chown(other, OWNER["user"], GROUP)
        os.chmod(other, 0o660)
    site.dust(ROOT, "join", other, "--bind", "127.0.0.1:0", "--join", address, "--keyfile", site.key)
    os.unlink(other)
    site.dust(ROOT, "refetch", other)
    st = os.stat(other)
    assert (st.st_uid, st.st_gid, stat.S_IMODE(st.st_mode)) == (OWNER["user"], GROUP, 0o660)
    assert site.dust(COLLEAGUE, "sql", "DELETE FROM t RETURNING x", other).split() == ["x", "1"]
