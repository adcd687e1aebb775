"""`dust doctor` on real clusters. tests/unit/tools/test_findings.c has each rule at its limit."""
import glob
import json
import os
import shlex
import subprocess
import urllib.request

import pytest

from cluster import SLOW, address, child_env, wait_until
from services import Served, voters
from tool import DUST, run, status


def doctor(path, *flags):
    """Its exit code, and the findings by their check."""
    done = subprocess.run([DUST, "doctor", path, "--json", *flags], env=child_env(), capture_output=True, text=True,
                          timeout=60 * SLOW)
    assert done.stderr == ""
    return done.returncode, {finding["check"]: finding for finding in json.loads(done.stdout)}


def finds(path, check):
    return wait_until("it finds " + check, lambda: doctor(path)[1].get(check), every=0.3)


def test_its_commands_make_a_cluster_healthy(box):
    a, b = voters(box, 2)
    c = Served(box, "c", "--join", a.address, "--role", "standby")
    wait_until("it knows the standby", lambda: "promote" in finds(a.path, "voters")["command"], every=0.3)
    code, found = doctor(a.path)
    assert code == 1 and [(f["check"], f["level"]) for f in found.values()] == [("voters", "warning"),
                                                                                ("no_archive", "advice")]
    assert run("doctor", a.path, code=1).startswith("warning: The cluster has two voters.\n")
    run(*shlex.split(found["voters"]["command"])[1:])
    assert run("doctor", a.path).endswith("The cluster is healthy.\n")

    assert c.stop() == 0
    Served(box, "d", "--join", a.address, "--role", "standby", "--archive", "file://" + box.path("archive"))
    down = finds(b.path, "member_down")
    assert down["level"] == "warning" and c.address in down["problem"]
    run("remove", str(down["member"]), b.path)
    run(*shlex.split(finds(b.path, "voters")["command"])[1:])
    wait_until("nothing is wrong", lambda: doctor(b.path) == (0, {}), every=0.3)


def test_without_a_majority(box):
    a, b = voters(box, 2)
    b.kill9()
    finds(a.path, "no_leader")
    assert finds(a.path, "member_down")["level"] == "critical" and doctor(a.path)[0] == 2


def test_a_member_that_is_stalled_offline_or_not_running(box):
    member = Served(box, "a")
    member.freeze()
    code, found = doctor(member.path, "--timeout", "300ms")
    assert code == 2 and "does not answer" in found["offline"]["problem"]
    member.thaw()
    os.rename(member.path, member.path + ".moved")
    member.says("role: recovering")
    said = run("doctor", member.path, code=2)
    assert "cannot be opened" in said and "is missing" in said
    os.rename(member.path + ".moved", member.path)
    member.kill9()
    before = os.stat(member.path + "-dust/member").st_mtime_ns
    code, found = doctor(member.path)
    assert code == 2 and found["offline"]["command"] == "dust serve " + member.path
    assert os.stat(member.path + "-dust/member").st_mtime_ns == before, "it has started the member"


def test_a_member_that_was_removed(box):
    a = Served(box, "a")
    worker = box.member("w")
    worker.join(a)
    run("remove", str(worker.id()), a.path)
    assert "was removed from its cluster" in finds(worker.path, "offline")["advice"]


def test_what_is_no_member_cannot_be_examined(box):
    assert "is not a member" in run("doctor", box.path("a.db"), code=3)
    assert os.listdir(box.dir) == []


@pytest.mark.skipif(os.geteuid() != 0, reason="needs root")
def test_a_user_without_permission_is_not_told_to_kill_the_member(box):
    member = box.member("a").create()
    for path in [member.path, *glob.glob(member.path + "-dust/socket")]:
        os.chown(path, 1234, 1234)
    done = subprocess.run(["setpriv", "--bounding-set", "-dac_override", DUST, "doctor", member.path], env=child_env(),
                          capture_output=True, text=True, timeout=60 * SLOW)
    assert (done.returncode, done.stdout) == (3, "") and "a user who may write to it" in done.stderr


def test_a_long_holder_of_the_write_lock(box):
    a, b = voters(box, 2)
    holder = box.worker()
    holder.open(b.path)
    holder.sql("BEGIN IMMEDIATE")
    assert b.address in finds(a.path, "write_lock")["problem"]
    assert finds(b.path, "write_lock")["command"] == "kill %d" % holder.pid
    holder.sql("COMMIT")
    assert "write_lock" not in doctor(b.path)[1]


def test_a_disk_that_is_nearly_full(box, small_disk):
    small_disk("small", 400, 365)
    a = Served(box, "a")
    b = Served(box, "small/b", "--join", a.address)
    assert finds(a.path, "disk")["member"] == status(b.path)["id"]


def test_a_wrong_clock(box):
    libraries = glob.glob("/usr/lib/*/faketime/libfaketimeMT.so.1")
    if not libraries or os.environ.get("DUST_PRELOAD"):
        pytest.skip("libfaketime is not installed, or cannot be loaded beside a sanitizer")
    a = Served(box, "a")
    late = {"LD_PRELOAD": libraries[0], "FAKETIME": "-90", "NO_FAKE_STAT": "1", "FAKETIME_DONT_FAKE_MONOTONIC": "1",
            "FAKETIME_FORCE_MONOTONIC_FIX": "0"}
    b = Served(box, "b", "--join", a.address, env=late)
    problem = finds(a.path, "clock")["problem"]
    assert b.address in problem and "s behind the others" in problem


def test_the_console_gets_the_same_findings(box):
    http = address()
    open(box.path("file"), "w").close()
    a = Served(box, "a", "--http", http, "--archive", "file://" + box.path("file/archive"))
    assert "Not a directory" in finds(a.path, "archive_failing")["advice"]
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    with opener.open("http://%s/status?key=dust.findings" % http) as answer:
        assert json.load(answer) == list(doctor(a.path)[1].values())
