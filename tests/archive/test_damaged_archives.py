"""verify names what is wrong with an archive, and restore refuses it."""
import hashlib
import itertools
import os
import random
import re
import shutil
import struct
import tarfile
from pathlib import Path

import pytest

from backups import (archive_once, archiver, attempt, dust, folder_of, history, insert, not_restored, objects, refused,
                     table_member, values, wait_archived)
from cluster import copy_folder, scaled, wait_until

RETENTION = "0001/retention"


@pytest.fixture(params=["plain", "encrypted"])
def flags(request, box):
    return ["--archive-key", box.make_key("archive.key")] if request.param == "encrypted" else []


def fill(member, url, flags=(), n=4):
    """A snapshot, and then a log object for each value."""
    archive_once(member, url, *flags)
    for value in range(n):
        insert(member, value)
        archive_once(member, url, *flags)


def check_named_and_refused(box, url, flags, *names):
    said = refused("verify", url, *flags)
    assert all(re.search(f"^problem: .*{name}", said, re.M) for name in names), said
    if names != (RETENTION,):  # a restore does not read it
        not_restored(box, url, *flags)


def test_any_damage_to_any_object(box, url, flags):
    rng = random.Random(3)
    fill(table_member(box), url, flags, 3)
    assert f"ok: {len(objects(url))} objects" in dust("verify", url, *flags)
    for name in objects(url):
        path = folder_of(url) / name
        sound = path.read_bytes()
        changed = [sound[:i] + bytes([sound[i] ^ 1 << rng.randrange(8)]) + sound[i + 1:]
                   for i in (rng.randrange(416), len(sound) - 1)]
        for damaged in (*changed, sound[:-1], sound[:100], b"", sound + b"\0"):
            path.write_bytes(damaged)
            check_named_and_refused(box, url, flags, name)
        path.unlink()
        if name != RETENTION:  # an archive of version 0.2.0 has none
            check_named_and_refused(box, url, flags, name)
        path.write_bytes(sound)
    assert values(box, url, *flags) == [0, 1, 2]


def test_any_swapped_pair(box, url):
    fill(table_member(box), url, n=2)

    def swap(one, other):
        os.rename(one, box.path("swapped"))
        os.rename(other, one)
        os.rename(box.path("swapped"), other)

    for pair in itertools.combinations(objects(url), 2):
        swap(*(folder_of(url) / name for name in pair))
        check_named_and_refused(box, url, [], *pair)
        swap(*(folder_of(url) / name for name in pair))


def test_the_advice_of_a_refusal_works(box, url):
    fill(table_member(box), url)
    start, *log = objects(url, "/log/")
    for name, advice, expected in ((log[2], "--index", [0, 1]), (log[-1], "--force", [0, 1, 2]),
                                   (start, "--force", [0, 1, 2, 3]), ("0001/latest", "--force", [0, 1, 2, 3]),
                                   ("clusters/0001", "--force", [0, 1, 2, 3])):
        os.rename(folder_of(url) / name, box.path("away"))
        found = re.search(r"(?:use|add) (--index \d+|--force)", not_restored(box, url))[1].split()
        assert found[0] == advice and values(box, url, *found) == expected
        os.rename(box.path("away"), folder_of(url) / name)


@pytest.mark.parametrize("how", ["missing", "corrupt"])
def test_points_around_a_damaged_log_object(box, url, how):
    fill(table_member(box), url)
    rows = history(url)
    path = folder_of(url) / objects(url, "/log/")[3]  # the value 2
    path.unlink() if how == "missing" else path.write_bytes(b"x" * 500)
    assert values(box, url, "--index", rows[1]["index"]) == [0, 1]
    assert values(box, url, "--at", rows[0]["time"]) == [0]
    for flags in (["--index", rows[2]["index"]], ["--at", rows[2]["time"]], ["--before", "VALUES(1)"], ["--force"]):
        assert path.name in not_restored(box, url, *flags)
    done = attempt("history", url)
    assert done.returncode == 1 and path.name in done.stderr and "VALUES(3)" in done.stdout


def test_a_fork_and_another_clusters_object(box, url):
    a = table_member(box)
    archive_once(a, url)
    a.end()
    shutil.copy(a.path, box.path("twin.db"))
    copy_folder(a.path + "-dust", box.path("twin.db-dust"))
    shutil.copytree(folder_of(url), box.path("archive-twin"))
    twin = box.member("twin").again()
    for value in "xy":
        insert(twin, value)
        archive_once(twin, url + "-twin")
    twin.end()
    fill(a.restart(), url, n=3)
    fill(table_member(box, "stranger"), url + "-stranger")
    name = objects(url, "/log/")[2]
    shutil.copy(folder_of(url + "-twin") / name, folder_of(url) / name)
    assert re.search(name + " is a fork", refused("verify", url)) and "is a fork" in not_restored(box, url)
    shutil.copy(folder_of(url + "-stranger") / name, folder_of(url) / name)
    assert name + " is from the archive of another cluster" in refused("verify", url)


def test_an_older_snapshot_stands_in_for_a_damaged_one(box, url):
    a = table_member(box)
    fill(a, url)
    wait_until("a second snapshot",
               lambda: archive_once(a, url, "--snapshot-every", "1s") or len(objects(url, "/snap")) > 1)
    for name in (objects(url, "/pages/")[1], objects(url, "/snapshots/")[1]):
        os.rename(folder_of(url) / name, box.path("away"))
        assert name in refused("verify", url)
        assert values(box, url) == [0, 1, 2, 3]
        os.rename(box.path("away"), folder_of(url) / name)


def rewrite_header(path, offset, value):
    """As somebody would who knows the format, but not the key."""
    data = bytearray(path.read_bytes())
    data[offset:offset + len(value)] = value
    data[400:416] = hashlib.blake2b(data[:400], digest_size=16).digest()
    path.write_bytes(data)


def test_keys(box, url):
    key, other = box.make_key("one.key"), box.make_key("other.key")
    box.keyfile = None
    a = table_member(box)
    archive_once(a, url, "--archive-key", key)
    insert(a, secret := os.urandom(20).hex())
    a.sql("INSERT INTO t VALUES(?)", noise := os.urandom(1000))
    archive_once(a, url, "--archive-key", key)
    archive_once(a, url + "-plain")
    assert any(noise[:100] in (folder_of(url + "-plain") / name).read_bytes() for name in objects(url + "-plain"))
    assert not any(noise[:100] in (folder_of(url) / name).read_bytes() for name in objects(url))
    assert values(box, url, "--archive-key", key) == [secret]
    assert secret in dust("history", url, env={"DUST_ARCHIVE_KEY": key})

    names = objects(url)
    for command in (["verify", url], ["history", url], ["restore", url, box.path("new.db")],
                    ["archive", a.path, "--to", url]):
        assert "wrong key" in refused(*command, "--archive-key", other)
        assert "is encrypted. Give its key" in refused(*command)
    assert objects(url) == names and not os.path.exists(box.path("new.db"))
    assert "is not encrypted" in refused("archive", a.path, "--to", url + "-plain", "--archive-key", key)
    assert "--archive-key" in refused("verify", url, "--archive-key", box.path("nowhere"))

    Path(other).write_text(Path(other).read_text() + Path(key).read_text())
    assert "ok: " in dust("verify", url, "--archive-key", other)
    rewrite_header(folder_of(url) / objects(url, "/log/")[-1], 56, bytes(8))  # the time at which it was written
    assert "changed without the key" in not_restored(box, url, "--archive-key", key)


def test_the_header_is_as_the_manual_says_and_a_newer_format_is_refused(box, url):
    fill(table_member(box), url, n=1)
    name = objects(url, "/log/")[-1]
    data = (folder_of(url) / name).read_bytes()
    assert struct.unpack_from("<8sHBB", data) == (b"dustarch", 1, 4, 0)
    assert struct.unpack_from("<I", data, 24) == (len(data) - 416,) and data[416:420] == b"\x28\xb5\x2f\xfd"
    assert struct.unpack_from("<Q", data, 144) == (history(url)[-1]["index"],)
    assert data[208:304].rstrip(b"\0") == name.encode()
    assert data[336:368] == hashlib.blake2b(data[416:], digest_size=32).digest()
    rewrite_header(folder_of(url) / name, 8, b"\3")
    assert "format 3" in refused("verify", url) and "Upgrade dust" in not_restored(box, url)


@pytest.mark.short
def test_archives_of_format_1_stay_readable(box):
    with tarfile.open(Path(__file__).with_name("format-1.tar.gz")) as packed:
        packed.extractall(box.dir)
    os.chmod(box.path("archive.key"), 0o600)
    for name, flags in (("plain", []), ("encrypted", ["--archive-key", box.path("archive.key")])):
        url = "file://" + box.path(name)
        assert "ok: " in dust("verify", url, *flags)
        assert values(box, url, *flags) == [3] and values(box, url, "--before", "delete", *flags) == [1, 2]


def test_more_than_a_thousand_objects(box, real_s3):
    url, count = "s3://backups/a b/ü&<:=+?region=us-east-1", 1010
    a = table_member(box)
    running = archiver(box, a, url, "--archive-interval", "1ms")
    wait_archived(a, url)
    written = itertools.count()
    wait_until("enough objects", lambda: insert(a, *itertools.islice(written, 100)) or real_s3.count() > count,
               600, 0)
    running.stop()
    expected = list(range(next(written)))
    assert values(box, url) == expected
    assert values(box, url, "--before", f"VALUES({scaled(100)})") == expected[:scaled(100)]
    assert int(re.search(r"ok: (\d+) objects", dust("verify", url))[1]) > count
