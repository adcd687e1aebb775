"""SIGHUP, and the keys that it reloads. tests/http/test_reload.py has the users and the certificates."""
import ctypes
import os
import signal
from pathlib import Path

import pytest

from cluster import address, wait_until
from services import Served, Service, voters
from tool import run, sql, status


@pytest.fixture(autouse=True)
def default_hangup():
    """Under nohup the children would inherit an ignored SIGHUP, which a command for a terminal leaves ignored.

    This calls the C library, because Python changes signals only in the main thread and pytest-xdist may use another.
    """
    set_action = ctypes.CDLL(None).signal
    set_action.argtypes, set_action.restype = [ctypes.c_int, ctypes.c_void_p], ctypes.c_void_p
    inherited = set_action(signal.SIGHUP, int(signal.SIG_DFL))
    yield
    set_action(signal.SIGHUP, inherited)


def write_keys(path, *keys):
    with open(os.open(path, os.O_WRONLY | os.O_CREAT | os.O_TRUNC, 0o600), "w") as file:
        file.write("".join(keys))
    return path


def fingerprints(path):
    return status(path)["key"].split(", ")


def archived(url, text, *flags):
    wait_until("it is in the archive", lambda: text in run("history", url, *flags, code=None))


@pytest.mark.short("serve")
@pytest.mark.parametrize("by", ["serve", "archive"])
def test_an_archiver_goes_on(box, by):
    url = "file://" + box.path("archive")
    member = Served(box, "a", *(["--archive", url] if by == "serve" else []))
    service = member if by == "serve" else Service(box, "archive", member.path, "--to", url)
    service.says("is complete").hang_up().says("received SIGHUP")
    sql(member.path, "CREATE TABLE afterwards(a)")
    assert service.stop() == 0
    assert "afterwards" in run("history", url)


def test_a_member_that_waits_for_its_cluster_goes_on(box):
    first = address()
    joiner = Service(box, "serve", box.path("b.db"), "--bind", address(), "--join", first).says("waiting").hang_up()
    Service(box, "serve", box.path("a.db"), "--bind", first)
    joiner.says("leader: member")


@pytest.mark.parametrize("flags", [[], ["--lock", "app"]], ids=["plain", "lock"])
def test_dust_run_goes_on_while_it_waits_for_its_cluster(box, flags):
    first = address()
    joiner = Service(box, "run", "--db", box.path("b.db"), "--bind", address(), "--join", first, *flags, "--", "true")
    wait_until("it has begun", lambda: os.path.exists(box.path("b.db-dust")), every=0)
    joiner.hang_up()
    Service(box, "serve", box.path("a.db"), "--bind", first)
    assert joiner.exit_code() == 0


def test_a_command_for_a_terminal_stops_as_for_sigterm(box):
    member = Served(box, "a")
    follower = Service(box, "log", "--follow", member.path)
    assert follower.p.stdout.readline() != ""
    assert follower.hang_up().exit_code() == 0
    bench = Service(box, "bench", member.path, "--seconds", "60", "--clients", "1")
    tables = "SELECT count(*) FROM sqlite_master WHERE name = 'dust_bench'"
    wait_until("it measures", lambda: sql(member.path, tables) == [[1]])
    assert bench.hang_up().exit_code() == 1
    assert sql(member.path, tables) == [[0]]


def test_the_cluster_key_is_rotated_without_a_restart(box):
    old, new = run("key"), run("key")
    file = write_keys(box.path("cluster.key"), old)
    a, b = voters(box, 2, "--keyfile", file)
    sql(a.path, "CREATE TABLE t(a)")
    seen = [fingerprints(a.path)]
    for number, keys in enumerate([(old, new), (new, old), (new,)], 1):
        write_keys(file, *keys)
        for member in a, b:
            member.hang_up().says("now uses the cluster keys", number)
            sql(member.path, "INSERT INTO t VALUES(1)")  # which needs both
        assert fingerprints(a.path) == fingerprints(b.path)
        seen.append(fingerprints(a.path))
    (first,), (second,) = seen[0], seen[3]
    assert first != second and seen[1:3] == [[first, second], [second, first]]
    assert "ignored a message" not in a.log() + b.log()
    assert b.stop() == 0
    Service(box, "serve", b.path).says("leader: member")  # with the stored keys
    Served(box, "c", "--join", a.address, "--keyfile", file)
    assert fingerprints(b.path) == [second]


def test_the_keys_reach_a_host_process_that_is_another(box):
    old, new = run("key"), run("key")
    file = write_keys(box.path("cluster.key"), old)
    host = Served(box, "a", "--keyfile", file)
    client = Service(box, "serve", host.path, env={"DUST_KEYFILE": file}).says("hosts the member")
    write_keys(file, old, new)
    client.hang_up()
    host.says("now uses the cluster keys")
    assert len(fingerprints(host.path)) == 2


@pytest.mark.parametrize("has_lock", [False, True])
def test_dust_run_reloads_the_keys(box, has_lock):
    old, new = run("key"), run("key")
    file, path = write_keys(box.path("cluster.key"), old), box.path("a.db")
    program = Service(box, "run", "--db", path, "--bind", address(), "--keyfile", file,
                      *(["--lock", "app"] if has_lock else []), "--", "sh", "-c", "trap '' HUP; echo runs; exec cat")
    assert program.p.stdout.readline() == "runs\n"
    write_keys(file, old, new)
    os.kill(program.pid, signal.SIGHUP)
    program.says("now uses the cluster keys")
    assert len(fingerprints(path)) == 2 and program.end() == 0


def test_a_bad_key_file_changes_nothing(box):
    old, new = run("key"), run("key")
    file = write_keys(box.path("cluster.key"), old)
    member = Served(box, "a", "--keyfile", file)
    before, stored = fingerprints(member.path), Path(member.path + "-dust/key").read_text()
    harms = [
        (lambda: write_keys(file, old, new[:30]), "line 2 is not a key"),
        (lambda: write_keys(file), "holds no key"),
        (lambda: write_keys(file, new), "lacks the key " + before[0]),
        (lambda: write_keys(file, new, old), "other members may not have"),
        (lambda: os.chmod(write_keys(file, old, new), 0o644), "is not private"),
        (lambda: os.remove(file), "does not exist"),
        (lambda: os.mkfifo(file, 0o600), "not a regular file"),
    ]
    for number, (harm, cause) in enumerate(harms, 1):
        harm()
        member.hang_up().says("keeping the old cluster keys", number)
        assert cause in [line for line in member.stderr if "keeping the old" in line][-1]
    assert Path(member.path + "-dust/key").read_text() == stored
    write_keys(member.path + "-dust/key", old[:30])
    member.says("keeping the cluster keys in use")
    assert fingerprints(member.path) == before


def test_a_running_member_does_not_get_its_first_key(box):
    host = Served(box, "a")
    before, file = fingerprints(host.path), write_keys(box.path("cluster.key"), run("key"))
    Service(box, "serve", host.path, "--keyfile", file).says("hosts the member").hang_up().says("stop all members")
    assert fingerprints(host.path) == before and not os.path.exists(host.path + "-dust/key")


@pytest.mark.parametrize("by", ["serve", "archive"])
def test_archive_keys_are_reloaded_only_if_they_fit(box, by):
    old, new = run("key"), run("key")
    url, file = "file://" + box.path("archive"), write_keys(box.path("archive.key"), old)
    original = ["--archive-key", write_keys(box.path("original.key"), old)]
    member = Served(box, "a", *(["--archive", url, "--archive-key", file] if by == "serve" else []))
    service = member if by == "serve" else Service(box, "archive", member.path, "--to", url, "--archive-key", file)
    service.says("is complete")
    for number, (text, cause) in enumerate([(new[:30], "is not a key"), (new, "another URL")], 1):
        write_keys(file, text)
        service.hang_up().says("keeping the old archive keys", number).says(cause)
    sql(member.path, "CREATE TABLE first(a)")
    archived(url, "first", *original)
    write_keys(file, new, old)
    service.hang_up().says("reloaded the archive keys")
    sql(member.path, "CREATE TABLE second(a)")
    assert service.stop() == 0
    assert "second" in run("history", url, *original) and "gap" not in run("history", url, *original)


def test_a_wrong_archive_key_is_mended(box):
    right, url = run("key"), "file://" + box.path("archive")
    file = write_keys(box.path("archive.key"), right)
    first = Served(box, "a", "--archive", url, "--archive-key", file).says("is complete")
    assert first.stop() == 0
    write_keys(file, run("key"))
    member = Service(box, "serve", first.path, "--archive", url, "--archive-key", file).says("wrong key")
    sql(first.path, "CREATE TABLE meanwhile(a)")
    write_keys(file, right)
    member.hang_up()
    archived(url, "meanwhile", "--archive-key", file)
