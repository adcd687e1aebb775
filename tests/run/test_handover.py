"""An entrypoint gives the data directory to the application's user, after dust has created databases there for root."""
import os
import shlex
from pathlib import Path

import pytest

import tool
from cluster import address
from programs import dust_run, said
from test_file_calls import ENV, PATTERN, WAYS, Three, alone, rows, shell
from test_other_user import AS_NOBODY, NOBODY

pytestmark = [pytest.mark.skipif(os.geteuid() != 0, reason="to be another user takes root"), pytest.mark.other_users]


@pytest.fixture(autouse=True)
def open_box(box):
    os.chmod(box.dir, 0o755)


def as_nobody(script):
    return shlex.join([*AS_NOBODY, *shell(script)])


@WAYS
@pytest.mark.parametrize("db", ["data/a.db", PATTERN], ids=["file", "pattern"])
def test_a_standby_can_use_what_arrives_before_and_after(box, way, db):
    three = Three(box, db)

    def create(names):
        for name in names:
            three.run([], f"mkdir -p $(dirname {name}); put {name} a")
        for member in "m1", "m2":
            tool.as_json("sql", "--consistency", "linearizable", "PRAGMA schema_version", box.path(member + "/data"))

    def run(member, script):
        tool.run("run", "--db", db, *way, "--", *shell(script), cwd=box.path(member), env=ENV)

    early = ["data/a.db", "data/x/y/b.db"] if db == PATTERN else ["data/a.db"]
    late = ["data/c.db", "data/z/d.db"] if db == PATTERN else []
    create(early)
    assert {rows(box.path(f"{member}/{name}")) for member in ("m1", "m2") for name in early} == {"a"}
    run("m1", "chown nobody data")
    run("m2", "chown -R nobody data")
    create(late)
    assert all(rows(box.path(f"{member}/{name}")) == "a" for member in ("m1", "m2") for name in late)
    for member in "m1", "m2":
        run(member, as_nobody("".join(f"put {name} {member};" for name in early + late)))
    assert {rows(box.path("m0/" + name)) for name in early + late} == {"a,m1,m2"}


def test_the_owner_changes_from_outside_while_it_waits_for_the_lock(box):
    alone(box, [], shell("put data/a.db a"))
    flags = ["--db", box.path(PATTERN), "--lock", "app"]
    holder = dust_run(box, *flags, "--bind", address(), "--", "sh", "-c", "echo holding >&2; exec cat")
    said(holder, "holding")
    standby = dust_run(box, *flags, "--", *AS_NOBODY, *shell(f"put {box.path('data/a.db')} b"), name="standby")
    said(standby, "waiting for the lock")
    os.chown(box.path("data"), NOBODY, NOBODY)
    holder.p.terminate()
    assert standby.end() == 0 and rows(box.path("data/a.db")) == "a,b"


def test_the_view_follows_a_chown_that_no_library_sees(box):
    script = f"""put data/a.db a; py 'import ctypes; ctypes.CDLL("libc.so.6").chown(b"data", {NOBODY}, -1)';"""
    assert alone(box, ["--builtin-sqlite"], shell(script + as_nobody("put data/a.db b; show data/a.db"))) == "a,b\n"


def test_nothing_else_is_given_away(box):
    alone(box, [], shell("mkdir data/mixed data/closed data/empty elsewhere; put elsewhere/a.db a;"
                         "for n in a private linked theirs mixed/a closed/a; do put data/$n.db a; done"))
    os.link(box.path("data/linked.db"), box.path("elsewhere/linked"))
    alone(box, [], shell(f"""chmod 600 data/private.db; chmod 700 data/closed; chown daemon data/theirs.db
        echo text | tee data/cluster.key data/mixed/cluster.key data/text.db
        ln -s ../elsewhere data/link; ln -s ../elsewhere/a.db data/link.db
        py 'os.fchown(os.open("data", 0), {NOBODY}, {NOBODY})'"""))
    given = {str(path.relative_to(box.dir)).partition("-dust")[0] for path in Path(box.dir).rglob("*")
             if path.lstat().st_uid == NOBODY}
    assert given == {"data", "data/.member", "data/a.db"}


@pytest.mark.parametrize("script", ["chmod 600 data/a.db; chown nobody data", "chown nobody ."])
def test_a_first_database_and_its_key_stay_roots(box, script):
    alone(box, [], shell("put data/a.db a;" + script), db="data/a.db")
    assert {path.lstat().st_uid for path in Path(box.path("data")).rglob("*")} == {0}


def test_databases_follow_that_are_as_private_as_the_member(box):
    """A standby has such ones under a strict umask."""
    script = "put data/a.db a; chmod 600 data/.member data/a.db; chown nobody data;"
    assert alone(box, [], shell(script + as_nobody("put data/a.db b; show data/a.db"))) == "a,b\n"
