"""An archive is judged by the objects that it holds, also where those that describe it are lost."""
import os
import re
import shutil
import subprocess

import pytest

from backups import (archive_once, archiver, attempt, dust, folder_of, history, insert, not_restored, now, objects,
                     refused, table_member, values, wait_archived)
from cluster import address, wait_until


def first_generation(box, url, *numbers):
    a = table_member(box)
    archive_once(a, url)
    for number in numbers:
        insert(a, number)
        archive_once(a, url)
    return a


def successor(box, url, name, *flags):
    """A member that was restored, and has not archived anything."""
    member = box.member(name)
    dust("restore", url, member.path, "--bind", member.address, *flags)
    return member.again()


def second_generation(box, url):
    first_generation(box, url, 1).end()
    b = successor(box, url, "b")
    archive_once(b, url)
    insert(b, 2)
    archive_once(b, url)
    return b


def remove(url, *names):
    for name in names:
        path = folder_of(url) / name
        shutil.rmtree(path) if path.is_dir() else path.unlink()


def test_a_generation_is_found_without_any_object_in_clusters(box, url):
    b = second_generation(box, url)
    remove(url, "0001", "clusters")
    assert "clusters/0002 is missing" in refused("verify", url) and "VALUES(2)" in refused("history", url)
    assert "add --force" in not_restored(box, url) and values(box, url, "--force") == [1, 2]
    assert "clusters/0002 is missing" in refused("run", "--db", box.path("c.db"), "--bind", address(), "--archive", url,
                                                 "--restore-if-empty", "--", "true")
    archive_once(b, url)
    assert objects(url, "clusters") == ["clusters/0002"] and values(box, url) == [1, 2]


@pytest.mark.second
def test_also_on_a_real_server(box, real_s3):
    url, env = "s3://backups/p", real_s3.env
    second_generation(box, url)
    for name in "0001", "0002":
        subprocess.run(["curl", "-fsS", "--noproxy", "*", "-X", "DELETE", "--aws-sigv4",
                        f"aws:amz:{env.get('AWS_REGION', 'us-east-1')}:s3",
                        "--user", f"{real_s3.user}:{real_s3.secret}", "-H", "x-amz-content-sha256: UNSIGNED-PAYLOAD",
                        f"{env['AWS_ENDPOINT_URL']}/backups/p/clusters/{name}"], check=True)
    assert "clusters/0002 is missing" in not_restored(box, url) and values(box, url, "--force") == [1, 2]


def test_a_cluster_that_was_restored_with_force_goes_on_in_the_archive(box, url):
    second_generation(box, url).end()
    remove(url, "clusters/0002")
    c = successor(box, url, "c", "--force")
    insert(c, 3)
    archive_once(c, url)
    assert values(box, url) == [1, 2, 3] and values(box, url, "--generation", 2, "--force") == [1, 2]


def test_an_earlier_generation_is_found_too_unless_it_is_being_deleted(box, url):
    second_generation(box, url)
    remove(url, "clusters/0001")
    assert "clusters/0001 is missing" in refused("verify", url)
    assert values(box, url, "--generation", 1, "--force") == [1]
    remove(url, "0001/snapshots")
    assert "ok: " in dust("verify", url)


def test_a_running_archiver_keeps_its_number(box, fake_s3):
    url = "s3://b/p"
    b = second_generation(box, url)
    running = archiver(box, b, url, "--snapshot-every", "2s")
    wait_archived(b, url)
    fake_s3.objects.clear()
    wait_until("a new snapshot", lambda: fake_s3.keys("/snapshots/"), 60)
    running.stop()
    assert fake_s3.keys("clusters/") == ["p/clusters/0002"] and values(box, url) == [1, 2]


def test_a_test_copy_does_not_win_by_losing_its_record(box, url):
    a = first_generation(box, url, 1)
    copy = successor(box, url, "copy")
    attempt("archive", copy.path, "--to", url, "--once")
    insert(a, 2)
    archive_once(a, url)
    remove(url, "clusters/0002")
    assert "--generation 1 or --generation 2" in not_restored(box, url, "--force")
    attempt("archive", copy.path, "--to", url, "--once")
    assert "clusters/0002" in objects(url) and values(box, url) == [1, 2]


def test_a_test_copy_does_not_win_by_a_hole_in_the_log_of_the_cluster_that_goes_on(box, url):
    a = first_generation(box, url, 1)
    markers = {path: path.read_bytes() for path in (folder_of(url) / "0001" / name for name in ("latest", "retention"))}
    copy = successor(box, url, "copy")
    insert(copy, 9)
    attempt("archive", copy.path, "--to", url, "--once")
    before = objects(url, "0001/log/")
    for value in 2, 3:
        insert(a, value)
        archive_once(a, url)
    for path, former in markers.items():  # as if the archiver had died before it wrote them
        path.write_bytes(former)
    hole = objects(url, "0001/log/")[len(before)]
    os.remove(folder_of(url) / hole)
    assert hole in not_restored(box, url)


def test_a_generation_that_has_lost_its_only_snapshot_is_not_passed_over(box, url):
    first_generation(box, url, 1, 2).end()
    archive_once(successor(box, url, "b", "--before", "VALUES(2)"), url)
    remove(url, "0002/snapshots")
    assert "is missing from 0002/snapshots" in not_restored(box, url)


def test_other_folders_are_no_generations(box, url):
    (folder_of(url) / "2024").mkdir(parents=True)
    for name in "2024/photo.jpg", "2024/latest", "2025":
        (folder_of(url) / name).write_text("x")
    first_generation(box, url, 1)
    assert objects(url, "clusters") == ["clusters/0001"] and values(box, url) == [1]


def test_a_time_between_two_generations_is_a_gap_if_the_later_one_began_late(box, url):
    first_generation(box, url, 1).end()
    b = successor(box, url, "b")
    insert(b, 2)
    moment = now()
    insert(b, 3)
    archive_once(b, url)
    before, after = re.findall(r"--generation \d+(?: --index \d+)?", not_restored(box, url, "--at", moment))
    assert values(box, url, *before.split()) == [1] and values(box, url, *after.split()) == [1, 2, 3]
    assert values(box, url, "--at", history(url)[0]["time"]) == [1]
    assert "could hide a newer match" in attempt("restore", url, box.path("x.db"), "--before", "INSERT").stderr


@pytest.mark.parametrize("witness", ["a snapshot", "a piece", "the next generation"])
def test_the_lost_end_of_the_log_is_noticed_although_latest_is_behind(box, url, witness):
    a = first_generation(box, url, 1)
    latest = (folder_of(url) / "0001/latest").read_bytes()
    insert(a, 2)
    archive_once(a, url)
    last = objects(url, "/log/")[-1]
    if witness == "the next generation":
        a.end()
        archive_once(successor(box, url, "b"), url)
    else:
        wait_until("another snapshot",
                   lambda: archive_once(a, url, "--snapshot-every", "1s") or len(objects(url, "/snapshots/")) > 1)
    if witness == "a piece":
        remove(url, objects(url, "/snapshots/")[-1])
    (folder_of(url) / "0001/latest").write_bytes(latest)
    os.remove(folder_of(url) / last)
    assert f"{last} is missing" in not_restored(box, url, "--generation", 1)
