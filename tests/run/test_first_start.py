"""A first start under --data leaves its large SQLite files to the import (tools/dust/run/files/deferral.h).

A deferred file is stored after ten seconds anyway, so each test also accepts that."""
import sqlite3
from contextlib import closing

import pytest

import tool
from cluster import SqlError, plain, wait_until
from data_machines import DataSite

pytestmark = pytest.mark.second

BYTES = 17 << 20
EXIT_INCOMPLETE = 8
SIZE = "SELECT length(x) FROM t"


@pytest.fixture
def site(box):
    with DataSite(box, 1) as one:
        with closing(sqlite3.connect(one[0].data / "large.db")) as db:
            db.execute("CREATE TABLE t AS SELECT zeroblob(%d) AS x" % BYTES)
        yield one


def start(machine, *flags, **options):
    machine.start(*flags, **options)
    machine.says("the program has started")
    return machine


def in_store(machine, text):
    return tool.sql(str(next(path for path in machine.data.glob(".dust.*.files") if "+" not in path.name)), text)


def unstored(machine):
    return in_store(machine, "SELECT full_path FROM unstored")


def await_nothing_deferred(machine):
    wait_until("nothing is deferred",
               lambda: not unstored(machine) and not list(machine.data.glob("*-dust/*deferring")), 60)
    assert in_store(machine, "SELECT * FROM member WHERE is_chosen") == []


@pytest.mark.rest
def test_an_opened_file_is_only_imported(site):
    m = start(site[0])
    assert m.query("large.db", SIZE) == [BYTES]
    await_nothing_deferred(m)
    assert in_store(m, "SELECT count(*) FROM entry WHERE CAST(path AS TEXT) LIKE '%/large.db'") == [[0]]


def test_a_joiners_files_do_not_replace_it(site):
    m = start(site[0])
    m.query("large.db", SIZE)
    await_nothing_deferred(m)
    joiner = site.add("m1")
    (joiner.data / "stray").write_text("stray")
    joiner.start("--join", m.address)
    wait_until("the joiner sets its file aside", lambda: "stray" in joiner.set_aside(), 60)
    assert m.starts() == 1


@pytest.mark.rest
def test_a_backup_has_it(box, site):
    m = start(site[0])
    tool.run("backup", box.path("backup/"), str(m.data))
    assert plain(box.path("backup/large.db"), SIZE) == [(BYTES,)]


def test_an_archiver_that_comes_later_has_it(box, site):
    m = start(site[0])
    url = "file://" + box.path("archive")
    tool.run("archive", str(m.data), "--archive", url, "--once")
    tool.run("restore", url, box.path("restored/"))
    assert plain(box.path("restored/large.db"), SIZE) == [(BYTES,)]


def test_with_an_archive_it_is_stored_first(box, site):
    m = start(site[0], "--archive", "file://" + box.path("archive"))
    assert "large.db" in m.stored()


def test_a_pause_stores_it(site):
    m = start(site[0])
    tool.run("pause", str(m.data))
    assert plain(str(m.data / "large.db"), SIZE) == [(BYTES,)]
    tool.run("resume", str(m.data))
    assert "large.db" in m.stored() and not unstored(m)


def test_a_stop_stores_it(site):
    m = start(site[0])
    m.stop()
    assert "large.db" in m.stored() and not unstored(m)


def test_a_renamed_file_is_stored_before_the_next_commit(site):
    m = start(site[0])
    m.shell("mv large.db other.db")
    m.query("app.db", "CREATE TABLE t(x)")
    assert list(m.stored()) == ["other.db"] and not unstored(m)


def test_a_second_member_gets_it(site):
    m = start(site[0])
    joiner = site.add("m1")
    joiner.start("--join", m.address)
    await_nothing_deferred(m)
    joiner.await_files_of(m)


def test_a_start_after_a_kill_stores_it(site):
    m = start(site[0]).kill()
    start(m)
    assert "large.db" in m.stored() and not unstored(m)
    assert m.query("large.db", SIZE) == [BYTES]


@pytest.mark.parametrize("moment", ["labelled", "marked"])
def test_a_kill_during_the_import_loses_nothing(site, moment):
    m = start(site[0])
    m.run.start("open", conn="large", path=str(m.data / "large.db"))

    def is_marked():
        with open(m.data / "large.db", "rb") as file:
            return file.read(19)[18] > 2
    wait_until(moment, is_marked if moment == "marked" else (m.data / "large.db-dust/database").exists, every=0.001)
    m.process.p.kill()
    start(m.kill())
    await_nothing_deferred(m)
    assert m.databases().get("large.db") in ("awake", "asleep") or "large.db" in m.stored()
    assert m.query("large.db", SIZE) == [BYTES]


def test_no_other_member_goes_on_without_it(box):
    """The holder stores such a file within moments of a join, so the state of those moments is made by hand."""
    with DataSite(box) as site:
        holder = site.start("--election", "300ms")
        others = site.besides(holder)
        voters = "SELECT count(*) FROM dust_members WHERE role = 'voter'"
        wait_until("three voters", lambda: in_store(holder, voters) == [[3]], 60)
        in_store(holder, "UPDATE member SET is_chosen = 2 WHERE id = dust_id()")
        in_store(holder, "INSERT INTO unstored SELECT CAST(substr(path, 1, 8) || '/large.db' AS BLOB), "
                         "'large.db', dust_id(), token FROM entry, state LIMIT 1")
        holder.kill()
        for other in others:
            other.says("has the files, and is to store them first")
            assert other.starts() == 0
        backup = others[0].attempt(tool.DUST, "backup", box.path("backup/"), "data")
        assert backup.returncode == EXIT_INCOMPLETE and "large.db is missing" in backup.stderr
        tool.run("files", "use", str(others[0].data))
        site.next_holder().says("large.db is missing")


@pytest.mark.parametrize("command", ["rm large.db", "echo new > large.db"])
def test_its_content_is_kept_when_the_program_takes_it_away(site, command):
    m = start(site[0])
    m.shell(command)
    kept = wait_until("it is kept", lambda: [path for path in m.data.glob(".deleted-dust/**/large.db")
                                             if path.stat().st_size > BYTES], 60)
    assert plain(str(kept[0]), SIZE) == [(BYTES,)]


def test_no_empty_database_takes_the_place_of_one_that_is_gone(site):
    m = start(site[0])
    m.kill()
    (m.data / "large.db").unlink()
    start(m)
    if not (m.data / "large.db").exists():  # otherwise it had been stored
        m.says("large.db is missing or incomplete")
        with pytest.raises(SqlError):
            m.query("large.db", "SELECT count(*) FROM sqlite_master")
