"""Without --data too, a database has the same rights on every member, or narrower ones."""
import os
import shutil
from pathlib import Path

import pytest

import cluster
import old_release
from cluster import wait_until
from machines import Machine
from test_rights import ACCESS, APP, BACKUP, SHARED, TEAM, acl, dust, rights  # noqa: F401

pytestmark = [pytest.mark.skipif(os.geteuid() != 0, reason="to be another user takes root"), pytest.mark.other_users]

PRIVATE, PUBLIC = ("0o100600", SHARED, {}), ("0o100644", SHARED, {})
FOR_TEAM = "0o100640", TEAM, {}
FOR_BACKUP = "0o100640", SHARED, {ACCESS: acl((BACKUP, 4))}


class Member(Machine):
    def __init__(self, box, name, program, user=APP, groups=(TEAM,), **keywords):
        super().__init__(box, name, **keywords)
        self.program = program
        self.prefix = ["setpriv", "--reuid", str(user), "--regid", str(SHARED), "--groups",
                       ",".join(map(str, [SHARED, *groups]))]
        key = self.folder / "key"
        key.write_text("dust-key-1:" + "ab" * 32 + "\n")
        for path, mode in (self.folder, 0o755), (key, 0o600):
            os.chown(path, user, SHARED)
            path.chmod(mode)

    def start(self, *flags):
        self.spawn(self.program, "serve", "app.db", "--keyfile", "key", *self.member_flags(), *flags)
        return self

    def sql(self, statement, database="app.db"):
        return self.output_of(self.program, "sql", statement, database)

    def is_up(self):
        return self.says("leader: member")

    def shell(self, script):
        self.output_of("sh", "-ec", script)

    def add(self, name):
        self.output_of("sqlite3", "-bail", ":memory:", f".load {Path(self.program).parent}/libdust",
                       f".open file:{name}?vfs=dust&member=app.db", "INSERT INTO t VALUES('secret')")

    def has(self, wanted):
        def present():
            return {name: found for name in wanted for found in rights(self.folder, [name]).values()}

        wait_until(f"{self.name} has {wanted}", lambda: present() == wanted, 60)

    def pass_on_all_changes(self, other):
        """A round looks at every file, so a change that comes later than theirs shows that they have been sent."""
        for mode in 0o600, 0o644, 0o600, 0o644:
            (self.folder / "app.db").chmod(mode)
            other.has({"app.db": (oct(0o100000 | mode), SHARED, {})})


def test_an_added_database_is_private_on_every_member(box, dust):  # noqa: F811
    first, down = Member(box, "first", dust), Member(box, "down", dust, user=APP + 100)
    outside, late = Member(box, "outside", dust, groups=()), Member(box, "late", dust)
    first.start().is_up()
    down.start("--join", first.address, "--role", "standby").is_up().stop()
    outside.start("--join", first.address, "--role", "standby").is_up()

    wanted = {"private.db": PRIVATE, "team.db": FOR_TEAM, "acl.db": FOR_BACKUP, "public.db": PUBLIC,
              "closed/a.db": PRIVATE}
    first.shell(f"mkdir -m 700 closed; for name in {' '.join(wanted)}; do sqlite3 $name 'CREATE TABLE t(x)'; done; "
                f"chmod 600 private.db; chgrp {TEAM} team.db; chmod 640 team.db")
    os.setxattr(first.folder / "acl.db", ACCESS, acl((BACKUP, 4)))
    for name in wanted:
        first.add(name)
    down.start()
    late.start("--join", first.address, "--role", "standby")

    # Whenever a copy is there, it is closed to the others.
    def are_there():
        copies = [m.folder / name for m in (down, outside, late) for name in wanted if name != "public.db"]
        assert not [path for path in copies if path.exists() and path.stat().st_mode & 0o007]
        return all(path.exists() for path in copies)

    wait_until("the copies are there", are_there, 60, every=0.001)
    down.has(wanted)
    late.has(wanted)
    outside.has(wanted | {"team.db": PRIVATE})

    # Its narrowing stays on that member, also after a restart.
    outside.stop()
    outside.start().is_up().pass_on_all_changes(first)
    first.has(wanted | {"closed/a.db": PUBLIC})
    outside.has({"team.db": PRIVATE})


def test_changes_reach_every_member_and_those_made_at_once_only_narrow(box, dust):  # noqa: F811
    first, second = Member(box, "first", dust), Member(box, "second", dust)
    first.start().is_up()
    second.start("--join", first.address, "--role", "standby").is_up()
    first.shell("sqlite3 more.db 'CREATE TABLE t(x)'")
    first.add("more.db")
    second.has({"app.db": PUBLIC, "more.db": PUBLIC})

    second.shell(f"chgrp {TEAM} app.db; chmod 640 app.db")
    os.setxattr(first.folder / "more.db", ACCESS, acl((BACKUP, 4)))
    first.has({"app.db": FOR_TEAM, "app.db-dust": ("0o40750", TEAM, {})})
    second.has({"more.db": FOR_BACKUP})
    wait_until("the state directory follows", lambda: (second.folder / "more.db-dust").stat().st_mode & 0o007 == 0)

    # Neither member knows of the other's change of app.db.
    second.stop()
    first.shell("chmod 600 app.db")
    os.removexattr(first.folder / "more.db", ACCESS)
    first.shell("chmod 644 more.db")
    wait_until("the change is noticed", lambda: (first.folder / "more.db-dust").stat().st_mode & 0o007 != 0)
    second.shell("chmod 666 app.db")
    second.start()
    for member in second, first:
        member.has({"app.db": ("0o100600", TEAM, {}), "more.db": PUBLIC})


def test_members_that_start_together_get_the_narrowest_rights(box, dust):  # noqa: F811
    addresses = [cluster.address() for _ in range(3)]
    members = [Member(box, name, dust, address=address, founders=addresses) for name, address in zip("abc", addresses)]
    members[0].shell("sqlite3 app.db 'CREATE TABLE t(x)'")
    members[1].shell(f"touch app.db; chgrp {TEAM} app.db; chmod 640 app.db")
    for member in members:
        member.start()
    for member in members:
        member.has({"app.db": FOR_TEAM})


def test_a_member_of_0_8_0_works_on_and_follows_after_its_upgrade(box, dust):  # noqa: F811
    folder = Path(box.path("old"))
    folder.mkdir()
    for name in old_release.RELEASES["0.8.0"][1]:
        shutil.copy(old_release.built("0.8.0", name), folder)
    first, second = Member(box, "first", folder / "dust"), Member(box, "second", folder / "dust")
    first.start().is_up()
    second.start("--join", first.address, "--role", "standby").is_up()
    for member, name in (first, "earlier.db"), (second, "public.db"):
        member.shell(f"sqlite3 {name} 'CREATE TABLE t(x)'")
    first.shell("chmod 600 earlier.db")
    first.add("earlier.db")
    second.has({"earlier.db": PUBLIC})

    first.stop()
    first.program = dust
    first.start().is_up().shell("chmod 600 app.db")
    first.sql("CREATE TABLE t(x)")
    second.sql("INSERT INTO t VALUES(1)")
    second.add("public.db")
    first.has({"public.db": PRIVATE})
    assert "unknown kind" not in second.log()

    second.stop()
    second.program = dust
    second.start().has({"app.db": PRIVATE, "earlier.db": PRIVATE, "public.db": PUBLIC})
