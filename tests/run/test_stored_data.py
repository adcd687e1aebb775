"""What each earlier release has stored opens whole, and can be continued (tests/stored/README.md)."""
import json
import os
import re
import sqlite3
from contextlib import closing
from pathlib import Path

import pytest

import raftlog
import stored
from cluster import DUST, plain, wait_until
from machines import Machine, Site

pytestmark = pytest.mark.usefixtures("only_loopback")
CREATE = "sqlite3 -init /dev/null {} '.timeout 30000' 'CREATE TABLE t(x)'"
PACK_BYTES = 1 << 16
LEFT_IN_INDEX = "SELECT total(size) AS n FROM chunk WHERE pack = 0"
LATER = "INSERT INTO t VALUES('later')"


def since(version):
    return pytest.mark.parametrize("version", stored.versions(version))


def ask(machine, path, query):
    return json.loads(machine.output_of(DUST, "sql", "--json", query, path))


def dump(path):
    with closing(sqlite3.connect(path)) as db:
        assert db.execute("PRAGMA integrity_check").fetchall() == [("ok",)]
        return [*db.iterdump(), *db.execute("PRAGMA user_version")]


def content(folder):
    """Of a directory in which no member runs, or whose databases have had a checkpoint."""
    found = {}
    for path in Path(folder).iterdir():
        if path.name.startswith(".") or path.name.endswith("-dust") or "-dropped-" in path.name:
            continue
        if path.is_symlink():
            found[path.name] = os.readlink(path)
        elif path.is_dir():
            found[path.name] = content(path)
        else:
            found[path.name] = dump(path) if path.suffix == ".db" else (path.stat().st_mode, path.read_bytes())
    return found


class Stored(Site):
    """The machines of a scene."""

    def __init__(self, box, version, scene):
        super().__init__(box, [])
        self.scene, self.facts = scene, stored.unpack(version, scene, box.dir)
        self.extend(Machine(box, path.parent.name) for path in sorted(Path(box.dir).glob("*/data")))
        self.plain, self.url, self.n_copies = Path(box.path("plain")), "file://" + box.path("archive"), 0

    def new_folder(self):
        self.n_copies += 1
        folder = Path(self.box.path(f"copy-{self.n_copies}"))
        folder.mkdir()
        return folder

    def assert_has_all(self, machine):
        folder = self.new_folder()
        for path in self.plain.glob("*.db"):
            machine.output_of(DUST, "backup", folder / path.name, "data/" + path.name)
        assert content(folder) == content(self.plain)

    def restored(self, *flags):
        assert "ok: " in self[0].output_of(DUST, "verify", self.url, *flags)
        folder = self.new_folder()
        is_one_file = os.listdir(self.plain) == ["app.db"]
        self[0].output_of(DUST, "restore", self.url, folder / "app.db" if is_one_file else folder, *flags)
        return content(folder)

    def write(self, machine):
        machine.output_of(DUST, "sql", LATER, "data/app.db")
        plain(self.plain / "app.db", LATER)


def test_every_release_has_a_fixture():
    changelog = (stored.FOLDER.parents[1] / "CHANGELOG.md").read_text().splitlines()
    _, *released = [line.removeprefix("## ") for line in changelog if line.startswith("## ")]
    assert set(released) <= set(stored.versions())


@since("0.1.0")
@pytest.mark.parametrize("scene", ["killed", "stopped"])
def test_a_single_member_opens(box, version, scene):
    with Stored(box, version, scene) as site:
        site.write(site[0])
        assert content(site[0].folder / "data") == content(site.plain)


@since("0.9.0")
def test_a_log_of_format_2_opens(box, version):
    with Stored(box, version, "summed") as site:
        assert raftlog.log(site[0].folder / "data/app.db-dust/raft")[-1].is_summed
        site.write(site[0])
        assert content(site[0].folder / "data") == content(site.plain)


def assert_feed_goes_on(site):
    def read(*flags):
        return [json.loads(line) for line in site[0].output_of(DUST, "changes", "data/app.db", *flags).splitlines()]

    before = [json.loads(line) for line in Path(site.box.path("events")).read_text().splitlines()]
    after = read("--after", before[-1]["cursor"])
    assert [change["after"] for event in after for change in event["changes"]] == [{"x": "later"}]
    assert [event["changes"] for event in read()] == [event["changes"] for event in before + after]


@since("0.1.0")
def test_a_killed_cluster_opens(box, version):
    has_archive, has_feed = (version in stored.versions(first) for first in ("0.2.0", "0.3.0"))
    with Stored(box, version, "cluster") as site:
        a, b, c = voters = site[:3]
        key = ["--archive-key", box.path("key")]
        if has_archive:
            assert site.restored(*key) == content(site.plain)
        if has_feed:  # or its events would expire, once the fixture is a week old
            plain(a.file("data/app.db-dust/changes"), "UPDATE events SET stored = 1 << 62")
        for machine in site:
            machine.spawn(DUST, "serve", "data/app.db", *["--changes"] * (has_feed and machine is a))
        for machine in site:
            machine.says("leader: member")
        for name, path, query, rows in site.facts["answers"]:
            machine, = [each for each in site if each.name == name]
            assert ask(machine, path, query) == rows
        site.write(c)
        for machine in voters:
            site.assert_has_all(machine)
        if has_feed:
            assert_feed_goes_on(site)

        if has_archive:  # it goes on with what its release did not know: a further database, and a rename
            script = CREATE.format("new.db") + "; mv new.db newer.db"
            b.output_of(DUST, "run", "--db", "data/*.db", "--", "sh", "-ec", "cd data; " + script)
            plain(site.plain / "newer.db", "CREATE TABLE t(x)")
            b.output_of(DUST, "archive", "data/app.db", "--to", site.url, "--once", *key)
            assert site.restored(*key) == content(site.plain)


@since("0.2.0")
def test_an_archive_of_two_generations_is_continued(box, version):
    with Stored(box, version, "generations") as site:
        b, = site
        assert site.restored() == content(site.plain)
        b.output_of(DUST, "restore", site.url, "early.db", "--before", "VALUES(1)")
        assert plain(b.file("early.db"), "SELECT x FROM t") == [(0,)]
        site.write(b)
        b.output_of(DUST, "archive", "data/app.db", "--to", site.url, "--once")

        b.lose_disk().spawn(DUST, "serve", "app.db", "--bind", b.address, "--archive", site.url, "--restore-if-empty")
        assert b.says("is complete").stop() == 0
        assert site.restored() == content(site.plain) and os.path.isdir(box.path("archive/0003/snapshots"))


def start_application(machine, *flags):
    machine.spawn(DUST, "run", *flags, "--", "sh", "-c", "echo the program runs >&2; exec cat")
    return machine


def flags_of(site, version):
    a, = site
    flags = ["--archive", site.url]
    if version == "0.5.0":
        return [*flags, "--db", "data/*.db", "--lock", "app", "--files", "data", "--files-exclude", "data/*.log"]
    config = a.folder / "app.conf"
    config.write_text(config.read_text().replace(f"/mnt/scenes/{site.scene}", site.box.dir))
    return [*flags, "--config", "./app.conf"]


def assert_all_is_stored(site, machine):
    """A backup and the archive take the files from the store."""
    site.write(machine)
    folder = site.new_folder() / "backup"
    machine.output_of(DUST, "backup", folder, "data")
    machine.stop()
    assert content(folder) == content(machine.folder / "data") == site.restored() == content(site.plain)


@since("0.5.0")
def test_a_store_of_files_opens(box, version):
    with Stored(box, version, "files") as site:
        a, = site
        expected = content(site.plain)
        if version == "0.5.0":  # its `*` also matched slashes, so only the member's directory has this file
            del expected["up"]["report.log"]
        assert site.restored() == content(box.path("backup")) == expected

        flags = flags_of(site, version)
        a.env["LIBDUST_PACK_BYTES"] = str(PACK_BYTES)
        start_application(a, *flags).says("the program runs").kill()  # while an old store is converted
        start_application(a, *flags).says("the program runs")
        store = "data/.dust.app.files"
        wait_until("the store has this format", lambda: ask(a, store, "SELECT format FROM state") == [{"format": 3}])
        wait_until("its chunks are in packs", lambda: ask(a, store, LEFT_IN_INDEX)[0]["n"] <= PACK_BYTES, 60, 0.1)
        assert_all_is_stored(site, a)


@since("0.5.0")
def test_a_backup_with_files_begins_a_cluster(box, version):
    with Stored(box, version, "files") as site:
        expected = content(box.path("backup"))
        new = site.add("new")
        os.rename(box.path("backup"), new.folder / "data")
        start_application(new, "--data", "data", "--bind", new.address).says("the program runs")
        new.output_of(DUST, "backup", "copy", "data")
        assert content(new.folder / "copy") == expected


@since("0.6.0")
def test_a_pause_is_resumed(box, version):
    with Stored(box, version, "paused") as site:
        a, = site
        start_application(a, *flags_of(site, version)).says("dust resume")
        a.output_of(DUST, "resume", "data")
        assert_all_is_stored(site, a.says("the program runs"))


@pytest.mark.parametrize("has_data", [False, True])
def test_the_mark_of_an_unused_file(box, has_data):
    with Stored(box, "0.3.0", "unused") as site:
        m = site[has_data]
        assert (m.folder / "data/app.db-dust/unused").exists()
        script = "test -e app.db" if has_data else "test ! -e app.db; " + CREATE.format("app.db")
        m.output_of(DUST, "run", "--db", "data/app.db", "--", "sh", "-ec", "cd data; " + script)
        assert not (m.folder / "data/app.db-dust/unused").exists() and not (m.folder / "data/app.db-dust.old").exists()
        assert ask(m, "data/app.db", "SELECT name FROM sqlite_schema") == [{"name": "t"}]


@pytest.mark.parametrize("way, first", [("member", "main.db"), ("lock", ".member"), ("largest", "queue.db"),
                                        ("opened", "main.db"), ("each", "main.db queue.db")])
def test_a_pattern_keeps_its_first_database(box, way, first):
    with Stored(box, "0.3.0", "patterns") as site:
        m, = [each for each in site if each.name == way]
        member = next(m.folder.glob("data/*-dust/member")).read_text()
        flags = [] if way == "each" else ["--bind", re.search(r"127\.0\.0\.1:\d+", member)[0]]
        flags += ["--lock", "app"] * (way == "lock")
        for name in "queue.db", "main.db":
            assert m.output_of(DUST, "run", "--db", "data/*.db", *flags, "--", "sqlite3", "-init", "/dev/null",
                               "data/" + name, ".timeout 30000", LATER, "SELECT x FROM t") == "1\nlater\n"
        assert {path.parent.name for path in m.folder.glob("data/*-dust/member")} == {
            name + "-dust" for name in first.split()}
