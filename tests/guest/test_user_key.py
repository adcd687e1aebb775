"""Members that are given no key use their user's: who gets in, who does not, and where the key is kept."""
import os
import shutil
import stat
from pathlib import Path

import pytest

from cluster import DUST, LIB, Process, address, wait_until

pytestmark = [pytest.mark.skipif(os.geteuid() != 0, reason="to be another user takes root"), pytest.mark.other_users]

GROUP = 61000


class User:
    """Has a home in the box. Root has a configuration directory there too, in place of /etc/dust."""

    def __init__(self, box, name, number):
        self.box, self.number, self.home = box, number, Path(box.dir, name)
        self.home.mkdir(0o755)
        os.chown(self.home, number, GROUP)
        self.key = self.home / f".config/dust/user-key-{number}"
        self.env = {"HOME": str(self.home), "DUST_CONFIG_DIR": "" if number else str(self.key.parent),
                    "LD_LIBRARY_PATH": box.path("bin")}

    def spawn(self, *words):
        return Process(self.box, ["setpriv", f"--reuid={self.number}", f"--regid={self.number}", f"--groups={GROUP}",
                                  self.box.path("bin/dust"), *words], self.env)

    def dust(self, *words, code=0):
        process = self.spawn(*words)
        output, _ = process.p.stdout.read(), process.end()
        assert process.p.returncode == code, process.stderr
        return output.strip() if code == 0 else "".join(process.stderr)

    def serve(self, *words):
        process = self.spawn("serve", *words)
        wait_until("it serves", lambda: not process.alive() or "members: " in "".join(process.stderr))
        assert process.alive(), process.stderr
        return process

    def start(self, path):
        """Begins a cluster, and returns its key."""
        self.dust("start", path, "--bind", address())
        return secret_in(Path(self.box.dir, path + "-dust/key-local"))


def secret_in(file):
    return file.read_text().split()[-1]


@pytest.fixture
def users(box):
    os.chmod(box.dir, 0o755)
    os.mkdir(box.path("bin"))
    for file in DUST, *Path(LIB).parent.glob("libdust*.so"):
        shutil.copy(file, box.path("bin"))
    return User(box, "ann", 61001), User(box, "bob", 61002), User(box, "root", 0)


def test_only_the_same_user_joins_without_a_key_file(users):
    ann, bob, _ = users
    seed = address()
    ann.serve("ann/a.db", "--bind", seed)
    ann.serve("ann/b.db", "--bind", address(), "--join", seed)
    assert stat.S_IMODE(ann.key.stat().st_mode) == 0o600
    join = ["join", "bob/c.db", "--join", seed, "--role", "standby"]
    refusal = bob.dust(*join, "--bind", address(), "--join-timeout", "1s", code=3)
    assert "another user" in refusal and "--keyfile" in refusal and not (bob.home / "c.db-dust").exists()

    # The remedy works, and the key stays one for loopback.
    os.chown(shutil.copy(ann.home / "a.db-dust/key-local", bob.home / "key"), bob.number, -1)
    assert "not a loopback" in bob.dust(*join, "--keyfile", "bob/key", "--bind", "0.0.0.0:0", code=1)
    bob.dust(*join, "--keyfile", "bob/key", "--bind", address())
    assert not (bob.home / "c.db-dust/key").exists()


def test_root_and_the_group_start_a_member_later(users):
    ann, bob, root = users
    seed = address()
    ann.serve("ann/a.db", "--bind", seed)
    ann.dust("join", "ann/b.db", "--bind", address(), "--join", seed, "--role", "standby")
    ann.home.chmod(0o775)
    os.chown(ann.home / "b.db", -1, GROUP)
    os.chmod(ann.home / "b.db", 0o660)
    for user in root, bob:
        user.dust("sql", f"CREATE TABLE t{user.number}(x)", "ann/b.db")
        assert not user.key.exists()
    assert ann.dust("sql", "SELECT name FROM sqlite_schema", "ann/a.db").split()[-2:] == ["t0", "t61002"]


def test_root_leaves_the_first_key_of_an_old_member_to_its_owner(users):
    ann, _, root = users
    key = ann.start("ann/a.db")
    (ann.home / "a.db-dust/key-local").unlink()  # as 0.8.0 has left it
    root.dust("status", "ann/a.db")
    ann.dust("status", "ann/a.db")
    assert secret_in(ann.home / "a.db-dust/key-local") == key


def test_the_owner_of_a_database_does_not_get_roots_key(users):
    ann, _, root = users
    root.env["HOME"] = str(ann.home)
    for name in "a.db", "b.db":
        (ann.home / name).touch()
        os.chown(ann.home / name, ann.number, GROUP)
    assert root.start("ann/a.db") == root.start("ann/b.db") != root.start("root/c.db") == secret_in(root.key)
    ann.dust("sql", "CREATE TABLE t(x)", "ann/a.db")
    assert not ann.key.parent.parent.exists()


@pytest.mark.parametrize("home", ["none", "read-only", "another user's"])
def test_without_a_home_the_key_is_in_tmp_or_random(users, home):
    ann, bob, _ = users
    os.chmod(bob.home, 0o777)
    os.chmod(ann.home, 0o555)
    ann.env["HOME"] = {"none": "", "read-only": str(ann.home), "another user's": str(bob.home)}[home]
    assert (ann.start("bob/a.db") == ann.start("bob/b.db")) == (home != "read-only")
    ann.dust("sql", "CREATE TABLE t(x)", "bob/a.db")
    assert not (ann.home / ".config").exists() and not (bob.home / ".config").exists()


def test_a_key_that_others_can_read_is_not_used(users):
    ann = users[0]
    first = ann.start("ann/a.db")
    ann.key.chmod(0o644)
    assert "not a private file" in "".join(ann.serve("ann/b.db", "--bind", address()).stderr)
    assert secret_in(ann.home / "b.db-dust/key-local") != first


def test_members_that_start_at_once_get_one_key(users):
    ann = users[0]
    for process in [ann.spawn("start", f"ann/{n}.db", "--bind", address()) for n in range(4)]:
        assert process.end() == 0
    assert {secret_in(ann.home / f"{n}.db-dust/key-local") for n in range(4)} == {secret_in(ann.key)}


def test_a_key_file_in_the_environment_replaces_the_local_key(users):
    ann = users[0]
    ann.start("ann/a.db")
    ann.dust("key", "ann/key")
    ann.env["DUST_KEYFILE"] = "ann/key"
    ann.dust("run", "--db", "ann/a.db", "--", "sqlite3", "ann/a.db", "CREATE TABLE t(x)")
    assert secret_in(ann.home / "a.db-dust/key") == secret_in(ann.home / "key")
