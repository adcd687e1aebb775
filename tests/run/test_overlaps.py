"""An archive or a backup that lies around or inside a directory of replicated files."""
import os

import pytest

import tool
from cluster import Process, address, wait_until
from programs import dust_run, said

SELECTIONS = pytest.mark.parametrize("selection", [
    ["--data", "volume/app"], ["--db", "state/*.db", "--lock", "app", "--files", "volume/app"]], ids=["data", "files"])


def start(box, *flags):
    os.makedirs(box.path("volume/app"), exist_ok=True)
    run = dust_run(box, *flags, "--", "sh", "-c", "echo started >&2; exec cat")
    said(run, "started")
    return run


def member_of(selection):
    return "volume/app" if "--data" in selection else "state"


@SELECTIONS
@pytest.mark.parametrize("archive", ["volume", "volume/app/", "link", "v%6flume"])
def test_an_archive_that_contains_the_files_is_refused(box, selection, archive):
    os.makedirs(box.path("volume/app"))
    os.symlink("volume", box.path("link"))
    refusal = tool.run("run", *selection, "--bind", address(), "--archive", f"file://{box.dir}/{archive}", "--", "true",
                       cwd=box.dir, code=2)
    assert "contains " + box.path("volume/app") in refusal
    assert os.listdir(box.path("volume/app")) == []


@SELECTIONS
def test_an_archive_inside_has_to_be_left_out(box, selection):
    def archive(name, code):
        return tool.run("archive", member_of(selection), "--once", "--archive", "file://" + box.path(name), cwd=box.dir,
                        code=code)
    start(box, *selection, "--bind", address(), "--files-exclude", "excluded",
          "--archive", "file://" + box.path("volume/app/own"))
    assert "--files-exclude" in archive("volume/app/backups", 2)
    assert "contains" in archive("volume", 2)
    assert "--files-exclude" in tool.run("serve", member_of(selection), "--archive",
                                         "file://" + box.path("volume/app/backups"), cwd=box.dir, code=2)
    assert "outside" in tool.run("backup", member_of(selection), "volume/app/backups", cwd=box.dir, code=1)
    assert not os.path.exists(box.path("volume/app/backups"))
    for name in "excluded", "own":
        archive("volume/app/" + name, 0)
        assert os.listdir(box.path("volume/app/" + name))


def test_an_archiver_stops_when_its_target_gets_replicated(box):
    os.makedirs(box.path("volume/app"))
    tool.run("start", box.path("volume/app"), "--bind", address())
    archiver = Process(box, [tool.DUST, "archive", "volume/app", "--archive", "file://" + box.path("volume/app/old")])
    wait_until("it archives", lambda: os.path.exists(box.path("volume/app/old")))
    start(box, "--data", "volume/app")
    assert "--files-exclude" in said(archiver, "cannot archive")


def test_an_archive_inside_may_not_hide_the_applications_files(box):
    os.makedirs(box.path("data/uploads"))
    open(box.path("data/uploads/picture.jpg"), "w").close()
    refusal = tool.run("run", "--data", "data", "--bind", address(), "--archive", f"file://{box.dir}/data/uploads",
                       "--", "true", cwd=box.dir, code=2)
    assert "also has picture.jpg" in refusal


def test_the_backup_of_a_file_does_not_go_among_the_files_that_it_takes_along(box):
    start(box, "--db", "app.db", "--bind", address(), "--lock", "app", "--files", "volume/app")
    assert "outside" in tool.run("backup", "volume/app/copy.db", "app.db", cwd=box.dir, code=1)
    assert os.listdir(box.path("volume/app")) == []
