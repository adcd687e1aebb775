"""The doctor judges by what works, and raises no false alarm."""
import contextlib
import json
import os
import subprocess

import pytest

import tool
from cluster import PYTHON, Late, wait_until
from machines import Site
from pause_machines import PauseSite
from settling import settle


def findings(m, check=None):
    done = m.attempt(tool.DUST, "doctor", "--json", "data")
    return [f for f in json.loads(done.stdout) if f["check"] == check or (check is None and f["level"] != "advice")]


def holds_steady(m, check, text):
    wait_until(check, lambda: any(text in f["problem"] + f["advice"] for f in findings(m, check)), 60, 0.3)
    assert all(findings(m, check) for _ in range(20))


@pytest.mark.parametrize("remedy", ["rm junk/*", "mount -o remount,nr_inodes=5000 ."])
def test_a_disk_without_inodes_is_full(box, small_disk, remedy):
    disk = small_disk("m0", 900, 1)
    subprocess.run(["mount", "-o", "remount,nr_inodes=300", disk], check=True)
    with PauseSite(box, 1) as site:
        m = site.form()
        m.shell("mkdir junk; i=0; while touch junk/$i 2>/dev/null; do i=$((i + 1)); done")
        holds_steady(m, "disk", "inodes")
        m.shell(remedy)
        wait_until("it ends", lambda: not findings(m, "disk"), every=0.3)


@pytest.fixture
def switch(box):
    """Puts a machine into a network namespace, on a port of one switch. Returns that port."""
    holders = []

    def enter():
        holders.append(subprocess.Popen(["unshare", "-n", "sh", "-c", "echo; exec cat"], stdin=subprocess.PIPE,
                                        stdout=subprocess.PIPE))
        if not holders[-1].stdout.readline():
            pytest.skip("cannot make a network namespace")
        return ["nsenter", "-n", "-t", str(holders[-1].pid)]

    def ip(prefix, script):
        subprocess.run([*prefix, "ip", "-batch", "-"], input=script.replace("; ", "\n"), text=True, check=True)

    def plug(m):
        m.prefix, n = enter(), len(holders)
        ip(own, f"link add port{n} type veth peer name eth0 netns {m.prefix[-1]}; link set port{n} master bridge0 up")
        ip(m.prefix, f"link set lo up; addr add 10.9.0.{n}/24 dev eth0; link set eth0 gso_max_segs 1 up")
        m.address = m.bind = f"10.9.0.{n}:4001"
        m.set_mtu = lambda size: ip(own, f"link set port{n} mtu {size}")

    own = enter()
    ip(own, "link add name bridge0 up type bridge")
    yield plug
    for holder in holders:
        holder.communicate()


def test_a_voter_that_gets_no_large_packets_is_not_up_to_date(box, switch):
    key = box.make_key()
    with Site(box) as site:
        for m in site:
            switch(m)
        for m in site:
            m.spawn(tool.DUST, "serve", "data/", "--bind", m.address, "--keyfile", key, "--bootstrap-expect", "3",
                    "--join", ",".join(each.address for each in site))
        leader = wait_until("one leads", lambda: [m for m in site if "role: leader" in m.log()])[0]
        wait_until("it is healthy", lambda: leader.attempt(tool.DUST, "doctor", "data").returncode == 0, 60, 0.3)
        victim = site.besides(leader)[0]
        victim.set_mtu(1400)
        leader.output_of(tool.DUST, "sql", "CREATE TABLE t AS SELECT randomblob(50000)", "data/app.db")
        wait_until("it is named", lambda: "MTU" in str(findings(leader, "catching_up")), 60, 0.3)
        for _ in range(20):
            assert leader.attempt(tool.DUST, "doctor", "data").returncode != 0
        victim.set_mtu(1500)
        wait_until("it ends", lambda: not findings(leader), 90, 0.3)


def test_failures_end_once_they_are_mended(box):
    with PauseSite(box, 3) as site:
        m = site.form()
        m.dust("pause")
        m.shell("touch ../broken")
        m.dust("resume", "--timeout", "1s", code=None)
        wait_until("each has failed twice", lambda: all(each.log().count("exited with 9") >= 2 for each in site), 90)
        m.dust("pause")
        m.shell("rm ../broken")
        m.dust("resume")
        m.dust("rehearse", "--yes")
        with contextlib.suppress(Late):
            wait_until("all are content", lambda: not any(findings(each) for each in site), 30, 0.3)
        assert [findings(each) for each in site] == [[]] * 3


def test_no_number_of_copies_hides_a_database_or_counts_as_one(box):
    program = """if True:
        import os, shutil, sqlite3, sys
        db = sqlite3.connect("data/app.db", isolation_level=None)
        db.executescript("CREATE TABLE t(x); INSERT INTO t VALUES(1)")
        os.mkdir("saved")
        for i in range(100):
            db.execute("VACUUM INTO ?", [f"saved/{i}.db"])
        shutil.copy("data/app.db", "saved/plain.db")
        print("copied", file=sys.stderr, flush=True)
        sys.stdin.readline()
        sqlite3.connect("saved/live.db").executescript("CREATE TABLE t(x); INSERT INTO t VALUES(1)")
        print("written", file=sys.stderr, flush=True)
        sys.stdin.readline()"""
    with Site(box, "a") as (m,):
        os.mkdir(m.file("data"))
        process = m.spawn(tool.DUST, "run", "--data", "data", *m.member_flags(), "--", PYTHON, "-c", program)
        assert not findings(m.says("copied"))
        os.write(process.p.stdin.fileno(), b"\n")
        warning, = findings(m.says("written"))
        assert warning["check"] == "local_databases" and warning["problem"].count(".db") == 1
        assert "live.db" in warning["problem"]


def test_only_content_that_the_cluster_lacks_is_set_aside_and_the_doctor_warns_of_much(box):
    with PauseSite(box, 3) as site:
        holder = site.form()
        m = site.besides(holder)[0]
        holder.dust("exec", "--", "sh", "-c", "head -c 600000 /dev/urandom > data/app.log")
        settle(site)
        wait_until("it arrives", (m.data / "app.log").exists)
        m.shell("mv data/app.log data/app.log.1; cp data/app.log.1 data/app.log.2")
        wait_until("that is undone", lambda: [path.name for path in m.data.glob("app.log*")] == ["app.log"], 60)
        assert not list(m.data.glob(".set-aside-dust/**/app.log*"))

        m.shell("head -c 3000000 /dev/urandom > large; mv large data/app.log.gz")
        holds_steady(m, "files_set_aside", "more space than its data")
        assert [f["check"] for f in findings(m)] == ["files_set_aside"]


def test_the_doctor_prints_json_even_if_it_cannot_look(box):
    for words in ["nothing.db"], ["--config", box.path("nothing.flags")]:
        assert json.loads(subprocess.run([tool.DUST, "doctor", "--json", *words], capture_output=True).stdout) == []


def test_a_full_disk_of_files_counts_too(box, small_disk):
    os.mkdir(box.path("m0"))
    small_disk("m0/uploads", 4, 1)
    with PauseSite(box, 1) as site:
        site[0].flags = ["--files", "uploads", "--files-exclude", "uploads/filler"]
        m = site.form()
        m.shell("cat /dev/zero >> uploads/filler || true")
        holds_steady(m, "disk", "uploads is full")
        m.shell("rm uploads/filler")
        assert not findings(m, "disk")
