"""`dust doctor` on real clusters. tests/unit/tools/test_findings.c has each rule at its limit, and
tests/run/test_remedies.py follows each remedy."""
import json
import os
import shlex
import subprocess
import urllib.request

import pytest

from cluster import SLOW, address, child_env, wait_until
from services import Served, Service, voters
from tool import DUST, run, sql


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
    assert code == 1 and [(f["check"], f["level"]) for f in found.values()] == [
        ("voters", "warning"), ("cannot_rejoin", "advice"), ("no_archive", "advice")]
    assert run("doctor", a.path, code=1).startswith("warning: The cluster has two voters.\n")
    run(*shlex.split(found["voters"]["command"])[1:])
    assert run("doctor", a.path).splitlines()[-1].startswith("The cluster is healthy. It would not survive")

    assert c.stop() == 0
    Served(box, "d", "--join", a.address, "--role", "standby", "--archive", "file://" + box.path("archive"))
    down = finds(b.path, "member_down")
    assert down["level"] == "warning" and c.address in down["problem"]
    run("remove", str(down["member"]), b.path)
    run(*shlex.split(finds(b.path, "voters")["command"])[1:])
    wait_until("one archiver is too few", lambda: "one_archiver" in doctor(b.path)[1], every=0.3)
    Service(box, "archive", b.path, "--archive", "file://" + box.path("archive"))
    wait_until("only the first member's command line is left", lambda: list(doctor(b.path)[1]) == ["cannot_rejoin"],
               every=0.3)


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
@pytest.mark.parametrize("suffixes", [[""], ["", "-dust/socket"]], ids=["database", "both"])
def test_a_user_without_permission_is_not_told_to_kill_the_member(box, suffixes):
    member = box.member("a").create()
    wait_until("the member has its socket", lambda: os.path.exists(member.path + "-dust/socket"))
    for suffix in suffixes:
        os.chown(member.path + suffix, 1234, 1234)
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


def test_a_leader_whose_disk_fills_at_once(box, small_disk):
    folder = small_disk("small", 80, 1)
    a = Served(box, "small/a")
    b = Served(box, "b", "--join", a.address, "--role", "standby")
    wait_until("it has the report", lambda: sql(b.path, "SELECT sum(is_current) FROM dust_reports") == [[2]])
    subprocess.run(["cp", "/dev/zero", folder], capture_output=True)

    def is_named():
        run("sql", "CREATE TABLE IF NOT EXISTS t(x); INSERT INTO t VALUES(randomblob(500000))", b.path,
            "--timeout", "1s", code=None)
        return "its disk is full" in doctor(b.path)[1].get("no_leader", {}).get("advice", "")
    wait_until("the cause is named", is_named, 60, 0.3)


def test_a_new_member_with_a_wrong_key(box):
    a = Served(box, "a", "--keyfile", box.make_key())
    Service(box, "serve", "b.db", "--bind", address(), "--join", a.address,
            "--keyfile", box.make_key("other.key")).says("waiting to join")
    assert "the same key" in finds(box.path("b.db"), "waiting")["problem"]
    finds(a.path, "wrong_key")


def test_a_member_that_hears_another_is_not_told_that_its_key_is_wrong(box):
    """Two of five voters have no leader, and a stranger contacts one of them."""
    box.make_key()
    a, b, *lost = box.cluster(5)
    wait_until("all vote", lambda: a.one("SELECT count(*) FROM dust_members WHERE role = 'voter'") == 5)
    for member in lost:
        member.kill9()
    finds(a.path, "no_leader")
    Service(box, "serve", "new.db", "--bind", address(), "--join", a.address, "--keyfile", box.make_key("other.key"))
    wait_until("it suspects another", lambda: "A process with" in finds(a.path, "wrong_key")["problem"], every=0.3)
    assert finds(a.path, "wrong_key")["level"] == "critical"


def test_a_member_with_data_is_told_how_to_keep_it(box):
    a, own = Served(box, "a"), address()
    subprocess.run(["sqlite3", box.path("b.db"), "CREATE TABLE newer(x)"], check=True)
    for flags in [], ["--bootstrap-expect", "2"]:
        assert "dust recover" in run("serve", box.path("b.db"), "--bind", own, "--join", f"{a.address},{own}", *flags,
                                     code=1)


@pytest.mark.parametrize("script, is_forgotten", [("true", True), ("false", True), ("kill -9 $$", False)])
def test_a_job_that_has_ended_is_not_missed(box, script, is_forgotten):
    a = Served(box, "a")
    run("run", "--db", a.path, "--lock", "job", "--", "sh", "-c", script, code=None)
    assert os.path.exists(a.path + "-dust/started-lock.job") != is_forgotten
    wait_until("the doctor agrees", lambda: ("program_not_running" in doctor(a.path)[1]) != is_forgotten, every=0.3)


@pytest.mark.parametrize("flags, code", [([], 0), (["--restart"], 2)])
def test_an_interrupted_job_is_only_advice_but_a_stopped_server_is_critical(box, flags, code):
    a = Served(box, "a")
    job = Service(box, "run", "--db", a.path, "--lock", "job", *flags, "--", "cat")
    wait_until("it is recorded", lambda: os.path.exists(a.path + "-dust/started-lock.job"))
    job.p.terminate()
    finds(a.path, "program_stopped")
    assert doctor(a.path)[0] == code


def test_http_shows_the_directory_and_the_free_space_but_no_arguments(box, small_disk):
    http, folder = address(), small_disk("data", 100, 50)
    Service(box, "run", "--db", folder + "/*.db", "--bind", address(), "--http", http, "--lock", "app",
            "--health", ": secret", "--", "sh", "-c", "cat", "secret").says("passes its health check")
    sql(folder + "/app.db", "CREATE TABLE t(x)")

    def get(route):
        with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(f"http://{http}/{route}") as answer:
            return answer.read().decode()
    found = wait_until("it has the command", lambda: "-- PROGRAM" in (text := get("status?key=dust.findings")) and text)
    assert ".member" not in found and "secret" not in get("status")
    assert "cannot read dust_starts" in get("app.db/db/query?q=SELECT+*+FROM+dust_starts")
    disk = dict(line.split() for line in get("metrics").splitlines() if line.startswith("dust_disk_"))
    assert 0 < int(disk["dust_disk_free_bytes"]) < 50 << 20 and int(disk["dust_disk_size_bytes"]) == 100 << 20


@pytest.mark.short
def test_the_console_gets_the_same_findings(box):
    http = address()
    open(box.path("file"), "w").close()
    a = Served(box, "a", "--http", http, "--archive", "file://" + box.path("file/archive"))
    assert "Not a directory" in finds(a.path, "archive_failing")["advice"]
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))

    def are_the_same():
        with opener.open("http://%s/status?key=dust.findings" % http) as answer:
            return json.load(answer) == list(doctor(a.path)[1].values())
    wait_until("they are the same", are_the_same, every=0.3)
