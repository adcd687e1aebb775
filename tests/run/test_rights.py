"""A file's group and access control lists reach every member and every copy. Where they cannot, nobody gains."""
import errno
import os
import shutil
import struct
import subprocess
from pathlib import Path

import pytest

import old_release
from cluster import PYTHON, wait_until
from machines import Machine, share_programs

pytestmark = [pytest.mark.skipif(os.geteuid() != 0, reason="to be another user takes root"), pytest.mark.other_users]

APP, SHARED, STRANGER, BACKUP, TEAM = 61001, 61000, 61003, 61004, 61005
ACCESS, DEFAULT = "system.posix_acl_access", "system.posix_acl_default"
# Each is a uid and its groups. SHARED is also the application's primary group.
READERS = [(STRANGER, [SHARED]), (STRANGER, [TEAM]), (STRANGER, [SHARED, TEAM]), (STRANGER, [61009]), (BACKUP, [61009])]
KINDS = "acl", "denying", "group", "denied", "plain", "inheriting/a"
NAMES = [kind + suffix for kind in KINDS for suffix in (".txt", ".db")]
PROGRAM = """
import os, signal, sqlite3, sys
os.chdir("data")
if not os.path.exists("made"):
    os.umask(0o077)
    os.mkdir("inheriting")
    for kind in sys.argv[1:]:
        open(kind + ".txt", "w").write("secret")
        sqlite3.connect(kind + ".db", timeout=30).execute("CREATE TABLE secret(x)").connection.close()
    open("made", "w").close()
print("is up", file=sys.stderr, flush=True)
signal.pause()
"""


def acl(*named, owner=6, group=0, mask=4, other=0):
    """Each of `named` is a user and his rights."""
    entries = [(1, owner, -1), *((2, rights, uid) for uid, rights in named), (4, group, -1), (16, mask, -1),
               (32, other, -1)]
    return struct.pack("<I", 2) + b"".join(struct.pack("<HHi", *entry) for entry in entries)


def set_rights(data):
    os.setxattr(data / "inheriting", ACCESS, acl((BACKUP, 5), owner=7, mask=5))
    os.setxattr(data / "inheriting", DEFAULT, acl((BACKUP, 5), owner=7, mask=5))
    for suffix in ".txt", ".db":
        os.setxattr(data / ("acl" + suffix), ACCESS, acl((BACKUP, 6)))
        os.setxattr(data / ("denying" + suffix), ACCESS, acl((STRANGER, 0), group=4, other=4))
        for kind, gid, mode in (("group", TEAM, 0o640), ("denied", TEAM, 0o604), ("plain", SHARED, 0o640),
                                ("inheriting/a", SHARED, 0o644)):
            os.chown(data / (kind + suffix), -1, gid)
            os.chmod(data / (kind + suffix), mode)


def lists_of(path):
    """Each is read in one call, because dust may remove it at any moment."""
    found = {}
    for name in ACCESS, DEFAULT:
        try:
            found[name] = os.getxattr(path, name)
        except OSError as error:
            if error.errno != errno.ENODATA:
                raise
    return found


def rights(data, names=(*NAMES, "inheriting")):
    return {path.name: (oct(path.stat().st_mode), path.stat().st_gid, lists_of(path))
            for path in (data / name for name in names) if path.exists()}


def access(data):
    """Who can read which file or state directory."""
    names = [*NAMES, *(name + "-dust" for name in NAMES if name.endswith(".db"))]
    script = 'for name; do if test -r "$name"; then echo "${name%-dust}"; fi; done'
    return {(uid, tuple(groups), name) for uid, groups in READERS for name in subprocess.run(
        ["sh", "-c", script, "sh", *names], cwd=data, user=uid, group=groups[0], extra_groups=groups,
        capture_output=True, text=True, check=True).stdout.split()}


def as_app(groups=(TEAM,)):
    return ["setpriv", "--reuid", str(APP), "--regid", str(SHARED), "--groups", ",".join(map(str, [SHARED, *groups]))]


class Member(Machine):
    def __init__(self, box, name):
        super().__init__(box, name)
        self.data = self.folder / "data"
        self.data.mkdir()
        for folder in self.folder, self.data:
            os.chown(folder, APP, SHARED)
            folder.chmod(0o755)

    def start(self, dust, *flags, groups=(TEAM,)):
        self.spawn(*as_app(groups), dust, "run", "--data", "data", "--bind", self.address, *flags, "--", PYTHON, "-c",
                   PROGRAM, *KINDS)
        return self

    def await_rights(self, wanted):
        wait_until(f"{self.name} has the rights", lambda: rights(self.data) == wanted, 60)


@pytest.fixture
def dust(box):
    os.chmod(box.dir, 0o755)
    try:
        os.setxattr(box.dir, DEFAULT, acl())
    except OSError as error:
        assert error.errno == errno.EOPNOTSUPP
        pytest.skip("the file system has no access control lists")
    os.removexattr(box.dir, DEFAULT)
    return share_programs(box) + "/dust"


def test_rights_reach_the_members_or_are_narrowed(box, dust):
    first, whole, outside = (Member(box, name) for name in ("first", "whole", "outside"))
    os.setxattr(whole.data, DEFAULT, acl((STRANGER, 7), owner=7, group=7, mask=7, other=5))
    first.start(dust).says("is up")
    set_rights(first.data)
    whole.start(dust, "--join", first.address)
    outside.start(dust, "--join", first.address, groups=())

    def check():
        wanted = rights(first.data)
        whole.await_rights(wanted)
        narrowed = {name: ("0o100600", SHARED, {}) for name, (_, gid, _) in wanted.items() if gid == TEAM}
        outside.await_rights(wanted | narrowed)
        allowed = access(first.data)
        wait_until("the state directories follow", lambda: access(whole.data) == allowed)
        wait_until("nobody has more", lambda: access(outside.data) <= allowed)

    check()

    # None of these changes a mode.
    for suffix in ".txt", ".db":
        os.removexattr(first.data / ("acl" + suffix), ACCESS)
        os.chmod(first.data / ("acl" + suffix), 0o640)
        os.chown(first.data / ("plain" + suffix), -1, TEAM)
    os.removexattr(first.data / "inheriting", DEFAULT)
    wait_until("the state directory follows", lambda: ACCESS not in os.listxattr(first.data / "acl.db-dust"))
    check()


def test_copies_and_a_pause_keep_the_rights(box, dust):
    m = Member(box, "m").start(dust).says("is up")
    set_rights(m.data)
    wanted = rights(m.data)
    m.output_of(dust, "pause", "data", "--timeout", "20s")
    assert rights(m.data) == wanted
    m.output_of(dust, "backup", "data", "paused/")

    os.setxattr(m.data / "inheriting", DEFAULT, acl((STRANGER, 5), owner=7, mask=5))
    os.setxattr(m.data / "plain.db", ACCESS, acl((BACKUP, 4)))
    assert rights(m.folder / "paused") == wanted
    wanted = rights(m.data)
    m.output_of(dust, "resume", "data")
    wait_until("the program is back", lambda: m.log().count("is up") == 2, 60)
    assert rights(m.data) == wanted

    # The copies are made by a user who is not root, below a default list that must not count.
    url = "file://" + m.file("archive")
    m.output_of(*as_app(), "mkdir", "archive")
    m.output_of(*as_app(), dust, "archive", "data", "--archive", url, "--once")
    os.setxattr(m.folder, DEFAULT, acl((STRANGER, 7), owner=7, group=7, mask=7, other=5))
    m.output_of(*as_app(), dust, "backup", "data", "saved/")
    m.output_of(*as_app(), dust, "restore", url, "restored/")
    for name in "acl.txt", "acl.db", "group.db":
        m.output_of(*as_app(), dust, "restore", url, name, "--file", name)
        assert rights(m.folder, [name]) == {name: wanted[name]}
    m.kill()
    m.output_of(*as_app(), dust, "recover", "data", "recovered/")
    for copy in "saved", "restored", "recovered":
        assert rights(m.folder / copy) == wanted, copy


def test_cp_keeps_a_databases_rights(box, dust):
    m = Member(box, "m").start(dust).says("is up")
    set_rights(m.data)
    wanted = rights(m.data)
    m.output_of(*as_app(), dust, "exec", "data", "--", "sh", "-ec",
                "cd data; cp -p acl.db new.db; cp -p acl.db denying.db; cp -p group.db plain.db")

    # Outside the group, dust's own copy of the database cannot have that group.
    m.output_of(*as_app(()), dust, "exec", "data", "--", "cp", "data/acl.db", "data/denied.db")
    copies = {"new.db": wanted["acl.db"], "denying.db": wanted["acl.db"], "plain.db": wanted["group.db"],
              "denied.db": wanted["denied.db"]}
    wait_until("the copies have the rights", lambda: rights(m.data, copies) == copies)


def test_a_member_that_joins_a_private_database_is_private(box, dust):
    first, second = Member(box, "first"), Member(box, "second")
    first.output_of(*as_app(), "sh", "-ec",
                    f"sqlite3 app.db 'CREATE TABLE t(x)'; chgrp {TEAM} app.db; chmod 640 app.db")
    first.spawn(*as_app(), dust, "serve", "app.db", "--bind", first.address)
    second.spawn(*as_app(), dust, "serve", "app.db", "--bind", second.address, "--join", first.address)
    names = "app.db", "app.db-dust"
    wanted = {"app.db": ("0o100640", TEAM, {}), "app.db-dust": ("0o40750", TEAM, {})}
    wait_until("it is private", lambda: rights(second.folder, names) == wanted, 60)


def test_an_upgrade_stores_the_rights_and_an_old_member_follows(box, dust):
    folder = Path(box.path("old"))
    folder.mkdir()
    for name in old_release.RELEASES["0.8.0"][1]:
        shutil.copy(old_release.built("0.8.0", name), folder)
    key = folder / "key"
    key.write_text("dust-key-1:" + "ab" * 32 + "\n")
    os.chown(key, APP, SHARED)
    key.chmod(0o600)
    old, flags = folder / "dust", ["--keyfile", key]
    first, second = Member(box, "first"), Member(box, "second")
    first.start(old, *flags).says("is up")
    set_rights(first.data)
    wanted = rights(first.data)
    first.stop()

    first.start(dust, *flags).says("is up")
    assert rights(first.data) == wanted
    second.start(old, *flags, "--join", first.address)
    narrow = {name: ("0o100600", SHARED, {}) for name in ("acl.txt", "acl.db", "denying.txt", "denying.db")}
    wait_until("the old member has narrow modes", lambda: rights(second.data, narrow) == narrow, 60)
    wait_until("it has all files", lambda: rights(second.data).keys() == wanted.keys())
    second.stop()
    second.start(dust, *flags).await_rights(wanted)
