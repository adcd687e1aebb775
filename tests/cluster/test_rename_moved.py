"""A database is moved with its state directory, by something other than dust."""
import os
import shutil

import pytest

from directories import RESTING_SCRUB, directories
from test_rename import PATTERN, await_files, fill, rename, values


def stopped(box):
    """A cluster of one. Its log is compacted, or it would make the files again that are moved away."""
    a, = directories(box, 1, pattern=PATTERN)
    for name in "acme/x.db", "acme/deep/y.db":
        fill(a, name, name)
    a.compact()
    assert a.end() == 0
    return a


def names(site):
    return set(site.states()) - {"first.db"}


@pytest.mark.parametrize("is_client", [False, True])
def test_opening_one_database_of_a_moved_directory_renames_all(box, is_client):
    a, b, c = directories(box, pattern=PATTERN, env=RESTING_SCRUB)
    for name in "acme/x.db", "acme/deep/y.db":
        fill(a, name, name)
    for name in names(a):
        a.await_state(name, "asleep")
    os.rename(a.file("acme"), a.file("apex"))
    program = box.worker("client") if is_client else a
    program.open(a.file("apex/deep/y.db"), conn="y")
    program.sql("INSERT INTO t VALUES (2)", conn="y")
    assert names(a) == {"apex/x.db", "apex/deep/y.db"}
    assert values(b, "apex/deep/y.db") == ["acme/deep/y.db", 2]
    for m in a, b, c:
        await_files(m, "apex", "apex/x.db", "apex/deep", "apex/deep/y.db")


def test_a_cluster_of_one_follows_a_move_while_it_was_stopped(box):
    a = stopped(box)
    os.rename(a.file("acme"), a.file("apex"))
    assert values(a.restart(), "apex/x.db") == ["acme/x.db"]
    assert values(a, "apex/deep/y.db") == ["acme/deep/y.db"]
    assert names(a) == {"apex/x.db", "apex/deep/y.db"}


def test_a_single_database_moves_alone(box):
    a = stopped(box)
    for suffix in "", "-dust":
        os.rename(a.file("acme/x.db" + suffix), a.file("z.db" + suffix))
    assert values(a.restart(), "z.db") == ["acme/x.db"]
    assert names(a) == {"z.db", "acme/deep/y.db"}


@pytest.mark.parametrize("original", ["stays", "is renamed", "is dropped"])
def test_a_copy_of_a_directory_renames_nothing(box, original):
    a = stopped(box)
    shutil.copytree(a.file("acme"), a.file("copy"), ignore=shutil.ignore_patterns("socket"))
    a.restart()
    if original == "is renamed":
        rename(a, "acme", "apex")
    elif original == "is dropped":
        a.sql("SELECT dust_drop('acme/x.db')")
    before = names(a)
    assert "has the state directory of the database acme/x.db" in str(a.open_error(a.file("copy/x.db")))
    assert names(a) == before
