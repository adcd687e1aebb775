"""The archiver checks that a restore would work, and uploads again what is missing. The doctor fails meanwhile."""
import json
import os
import shutil
from pathlib import Path

import pytest

import fake_s3 as s3_module
import stored
from backups import (archive_once, archiver, attempt, dust, folder_of, insert, not_restored, objects, refused, report,
                     table_member, values, wait_archived)
from cluster import wait_until

URL = "s3://b/p"
OFTEN = ["--snapshot-every", "2s"]  # a check every half second, but no snapshot while nothing is written


def fill(member, url, count):
    """A snapshot, and then a log object for each value."""
    archive_once(member, url)
    for value in range(count):
        insert(member, value)
        archive_once(member, url)


def archive_findings(member):
    return {f["check"]: f for f in json.loads(attempt("doctor", "--json", member.path).stdout)
            if f["check"].startswith("archive_")}


def await_unrestorable(member, cause):
    finding = wait_until("the doctor finds it", lambda: archive_findings(member).get("archive_unrestorable"), 60, 0.2)
    assert finding["level"] == "critical" and cause in finding["advice"]
    return finding


def await_sound(member):
    wait_until("the doctor is content", lambda: not archive_findings(member), 60, 0.2)


def await_check(member):
    return wait_until("a check", lambda: member.one("SELECT max(check_time) FROM dust_archives"))


def damage(path, how):
    path.unlink() if how == "missing" else path.write_bytes(path.read_bytes()[:-1])


@pytest.mark.parametrize("how", ["missing", "truncated"])
def test_each_object_that_a_restore_needs_is_made_up_for(box, url, how):
    a = table_member(box)
    fill(a, url, 3)
    needed = [name for name in objects(url) if name not in ("clusters/0001", "0001/retention")]
    assert len(needed) == 7
    for number, name in enumerate(needed):
        copy = f"{url}-{number}"
        shutil.copytree(folder_of(url), folder_of(copy))
        damage(folder_of(copy) / name, how)
        not_restored(box, copy)
        archive_once(a, copy)
        assert values(box, copy) == [0, 1, 2], name


@pytest.mark.parametrize("count", [0, 2], ids=["the start", "records"])
def test_the_last_log_object_is_uploaded_again(box, url, count):
    a = table_member(box)
    fill(a, url, count)
    before = objects(url)
    os.remove(folder_of(url) / objects(url, "/log/")[-1])
    archive_once(a, url)
    assert objects(url) == before and "ok: " in dust("verify", url) and values(box, url) == list(range(count))


def test_the_doctor_fails_until_a_lost_snapshot_is_replaced(box, fake_s3):
    a = table_member(box)
    running = archiver(box, a, URL, *OFTEN)
    assert await_check(a)[:10] in dust("doctor", a.path).partition("last checked, at ")[2]
    wait_until("`latest` names the snapshot", lambda: fake_s3.objects["p/0001/latest"][72:80] != bytes(8))
    fake_s3.fault = lambda method, key: method == "PUT" and "/pages/" in key and (503, "SlowDown")
    del fake_s3.objects[fake_s3.keys("/snapshots/")[0]]
    assert "last checked: 2" in await_unrestorable(a, "is missing")["problem"]
    assert attempt("doctor", a.path).returncode == 2 and report(a, URL)["state"] == "failing"
    fake_s3.heal()
    await_sound(a)
    running.says("a restore would work again").stop()
    assert values(box, URL) == []


def test_a_last_object_that_cannot_be_written_again_fails_the_archiver(box, fake_s3):
    a = table_member(box)
    fill(a, URL, 1)
    del fake_s3.objects[fake_s3.keys("/log/")[-1]]
    fake_s3.fault = lambda method, key: method == "PUT" and "/log/" in key and (403, "AccessDenied")
    assert "AccessDenied" in refused("archive", a.path, "--to", URL, "--once")


def test_the_requests_do_not_grow_with_the_objects(box, fake_s3):
    a = table_member(box)
    running = archiver(box, a, URL, "--archive-interval", "1ms")
    wait_archived(a, URL)
    for value in range(40):
        insert(a, value)
        wait_until("it is uploaded", lambda: len(fake_s3.keys("/log/")) > value + 1, every=0.01)
    running.stop()

    def objects_read():
        fake_s3.requests.clear()
        archive_once(a, URL)
        return {key for method, key, _ in fake_s3.requests if method == "GET" and ("/log/" in key or "/pages/" in key)}
    assert len(objects_read()) <= 5 and len(fake_s3.keys("/snapshots/")) == 1
    del fake_s3.objects[fake_s3.keys("/log/")[13]]
    assert len(objects_read()) <= 12 and len(fake_s3.keys("/snapshots/")) == 2
    assert values(box, URL) == list(range(40))


@pytest.mark.parametrize("part, place", [("/pages/", 0), ("/log/", 2)])
def test_an_object_in_cold_storage_counts_as_missing(box, fake_s3, part, place):
    a = table_member(box)
    fill(a, URL, 3)
    key = fake_s3.keys(part)[place]
    fake_s3.objects[key] = s3_module.Cold(fake_s3.objects[key])
    assert attempt("verify", URL).returncode == 1
    archive_once(a, URL)
    assert len(fake_s3.keys("/snapshots/")) == 2 and values(box, URL) == [0, 1, 2]


def test_a_server_that_lists_no_sizes(box, fake_s3, monkeypatch):
    listing = s3_module.listing
    monkeypatch.setattr(s3_module, "listing", lambda *page: listing(*page[:3]))
    a = table_member(box)
    fill(a, URL, 3)
    assert len(fake_s3.keys("/snapshots/")) == 1
    del fake_s3.objects[fake_s3.keys("/log/")[2]]
    archive_once(a, URL)
    assert values(box, URL) == [0, 1, 2]


def test_an_archive_without_tallies_is_checked(box, only_loopback):
    stored.unpack("0.3.0", "generations", box.dir)
    url, a = "file://" + box.path("archive"), box.member("a", path=box.path("b/data/app.db")).again()
    os.remove(folder_of(url) / objects(url, "0002/log/")[2])
    running = archiver(box, a, url).says("a restore would work again")
    insert(a, 5)
    running.stop()
    assert values(box, url) == list(range(6))


def test_a_key_file_that_has_gone_or_changed(box, url):
    key, other = Path(box.make_key("archive.key")), Path(box.make_key("other.key"))
    box.keyfile = None
    a, right = table_member(box), key.read_text()
    running = archiver(box, a, url, "--archive-key", key)
    wait_archived(a, url)
    key.unlink()
    await_unrestorable(a, f"{key} does not give the archive's key")
    other.rename(key)
    wait_until("it reads the new file", lambda: "another one" in await_unrestorable(a, "")["advice"], 60, 0.2)
    insert(a, 1)
    wait_archived(a, url)
    key.write_text(key.read_text() + right)
    await_sound(a)
    running.stop()
    assert values(box, url, "--archive-key", key) == [1]


def test_a_file_of_credentials_that_has_gone_or_changed(box, fake_s3, monkeypatch):
    def write(secret):
        file.with_suffix(".new").write_text(f"[default]\naws_access_key_id = id\naws_secret_access_key = {secret}\n")
        file.with_suffix(".new").replace(file)

    file, fake_s3.accounts = Path(os.environ["AWS_SHARED_CREDENTIALS_FILE"]), {"id": ("right", None)}
    monkeypatch.delenv("AWS_ACCESS_KEY_ID")
    monkeypatch.delenv("AWS_SECRET_ACCESS_KEY")
    write("right")
    a = table_member(box)
    running = archiver(box, a, URL, *OFTEN)
    await_check(a)
    for spoil, cause in (file.unlink, "no longer in their file"), (lambda: write("wrong"), "SignatureDoesNotMatch"):
        spoil()
        await_unrestorable(a, cause)
        insert(a, 1)
        wait_archived(a, URL)
        write("right")
        await_sound(a)
    assert report(a, URL)["errors"] == 0
    running.stop()
