"""Each finding of the doctor is produced, and its remedy is followed as it is printed.

A row of the table makes the trouble, and says what the advice leaves to the operator, such as freeing space. It runs on
five sites at once: under --data, and on a file and a directory under `dust serve` and `dust run --db`. A smaller
DUST_SCALE leaves the first, and one of the others.
Afterwards the finding must be gone, and every member must have all rows."""
import concurrent.futures
import contextlib
import http.server
import os
import re
import shutil
import subprocess
import threading
import time
from collections.abc import Callable
from dataclasses import dataclass, field
from pathlib import Path

import pytest

import old_release
from cluster import DUST, PYTHON, ROOT, SLOW, Late, Process, free_port, plain, scaled, wait_until
from process_tree import kill_tree
from programs import said
from remedy_site import PROGRAM, RemedyMachine, RemedySite, make_database
from test_in_container import CONTAINER

pytestmark = pytest.mark.second

TABLE = {}
BLINDING = {"offline", "waiting", "no_leader"}  # with these, the doctor cannot see the others
ONLY_WITH_DATA = {"fewer_voters", "fewer_machines", "fewer_archives", "archive_history_lost", "empty_directory",
                  "address_differs"}
WITHOUT_DATA = {"plain_database", "dropped_copies", "local_databases"}  # they are about --db
WITH_SYSTEMD = {"not_at_boot", "unit_changed"}  # tests/packages/test_setup_meaning.py has them
WITH_NAMESPACES = {"variables_differ", "address_missing"}  # test_differences.py and test_address.py have them
HEALTH = "--health 'test ! -e sick'"
FILES = "--files uploads"


@dataclass
class Remedy:
    asked: RemedyMachine  # its doctor has the finding
    on: RemedyMachine | None = None  # where the command is typed, if that is elsewhere
    says: str = ""
    before: Callable = lambda: None
    after: Callable = lambda: None
    blanks: dict = field(default_factory=dict)  # what the operator fills in
    within_s: int = 60


def row(check, machines=1, variant=""):
    def enter(make):
        TABLE[f"{check} {variant}".strip()] = check, machines, make
        return make
    return enter


def type_command(machine, command):
    if command.startswith("--"):
        machine.rerun(f"{FILES} {command}")
    elif re.search(r"dust (serve|run|archive) | --alert ", command) and not re.search(r" -- true$", command):
        machine.spawn(command)
    elif command.startswith("dust doctor"):
        machine.type(command + "; test $? -le 2")
    else:
        machine.type(command)


def follow(site, check, remedy):
    finding = remedy.asked.finds(check, remedy.says, remedy.within_s)
    command, left = finding["command"], []
    assert ".member" not in finding["problem"] + finding["advice"] + command
    command = command.replace("NEW_DIR", "data")
    for blank, value in remedy.blanks.items():
        assert blank in command
        command = command.replace(blank, value)
    remedy.before()
    type_command(remedy.on or remedy.asked, command)
    remedy.after()

    def is_left(f):
        is_real_disk = check == "disk" and f["member"] != finding["member"]
        return f["check"] in {check, *BLINDING} and not is_real_disk

    def is_gone():
        found = remedy.asked.findings()
        left[:] = ["no answer"] if found is None else list(filter(is_left, found))
        return not left
    with contextlib.suppress(Late):
        wait_until("the finding is gone", is_gone, 40, 1)
    assert not left, (site.folder.name, command, left)
    site.check_rows()


# ---- the member and its cluster ----

@row("offline")
def killed(site):
    m, = site.start()
    m.kill()
    return Remedy(m, says="is not running", after=(lambda: None) if site.is_served else site.holder_first)


@row("offline", variant="stalled")
def stalled(site):
    m, = site.start()
    m.processes[0].freeze()
    return Remedy(m, says="does not answer")


def retire_last(site):
    """The first machine is recovered without the last commit, and the last comes back with it."""
    a, b = site.start()
    stale = a.folder / "stale"
    a.kill()
    shutil.copytree(a.data, stale, symlinks=True, ignore=shutil.ignore_patterns("*socket"))
    a.start()
    b.sql("CREATE TABLE IF NOT EXISTS later(x)")
    a.kill()
    b.kill()
    shutil.rmtree(a.data)
    stale.rename(a.data)
    a.type(f"dust recover --in-place {site.path}")
    a.start()
    a.await_ready()
    b.start()
    b.says("this member is retired").process.p.wait(60 * SLOW)


@row("old_commits", 2)
def commits_of_a_retired_member(site):
    retire_last(site)
    m = site[-1]
    m.type(m.finds("offline", "commits that the recovered cluster lacks")["command"])
    m.start()
    saved = m.data / ".set-aside-dust/member-commits-1"
    site.formed()
    assert plain(saved / "app.db", "SELECT * FROM later") == []
    return Remedy(m, says=str(saved), after=lambda: shutil.rmtree(saved))


@row("waiting", 2)
def started_alone(site):
    a, b = site
    a.start()
    a.finds("waiting", "to form a cluster: only 1 of the 2")
    for command in "status --timeout 0", "ready":
        assert "waiting to form a cluster" in a.attempt(f"dust {command} {site.path}").stderr
    same_path = {str(a.data): str(b.data)} if site.has_data_flag else {}  # these machines share one file system
    return Remedy(a, b, blanks={"HOST:PORT": b.address} | same_path)


def lose_last(site):
    site.start().await_records(site[0])
    site[-1].kill()


@row("no_leader", 2)
def without_a_majority(site):
    lose_last(site)
    assert site[0].finds("no_leader", "dust recover")["level"] == "critical"
    return Remedy(*site, says="dust serve" if site.is_served else "--lock app")


@row("member_down")
def one_is_down(site):
    start_with_standby(site).await_records(site[0])
    site[1].kill()
    return Remedy(site[0], site[-1], says="dust serve" if site.is_served else "--lock app")


@row("shared_address", 3)
def one_has_taken_the_place_of_another(site):
    first, gone, moved = site.start()
    gone.kill()
    moved.kill()
    moved.env["DUST_BIND"] = gone.address
    moved.start()
    site.remove(gone)
    for m in site:
        assert m.finds("shared_address", "Otherwise remove it")["level"] == "critical"
        assert sorted(m.sql(f"SELECT state FROM dust_members WHERE address = '{gone.address}'")) == [["down"], ["up"]]
    return Remedy(first, says="Otherwise remove it")


def new_key():
    return f"dust-key-1:{os.urandom(32).hex()}\n"


def put_key_back(site, m):
    told = str([site[0].findings(), m.findings(), site[0].sql("SELECT * FROM dust_reports, dust_starts")])
    assert not any(line.partition(":")[2][:12] in told for line in m.key.read_text().split())
    shutil.copy(site[0].key, m.key)


@row("wrong_key", 3)
def wrong_key(site):
    a, b, c = site
    lose_last(site)
    c.key.write_text(new_key())
    shutil.copy(c.key, c.folder / site.data_directory / "key")
    c.start()
    b.finds("wrong_key", "at " + c.address)
    c.finds("wrong_key", "This member's key")
    return Remedy(a, c, says="at " + c.address, before=lambda: (put_key_back(site, c), c.kill()),
                  after=lambda: site.is_served or said(c.processes[-1], "waiting for the lock"))


@row("keys_differ")
def one_key_more(site):
    m = site.start().add_machine()
    m.key.write_text(m.key.read_text() + new_key())
    m.start("--role standby")
    m.await_ready()
    site.await_records(site[0])
    return Remedy(site[0], m, says=m.address, before=lambda: (put_key_back(site, m), site.is_served and m.kill()))


@row("keys_differ", variant="from its file")
def wholly_new_key(site):
    m, = site.start()
    before = m.sql("SELECT keys FROM dust_reports")
    m.key.write_text(new_key())

    def has_new_key():
        if not site.is_served:
            said(m.processes[-1], "took the lock")
        m.await_ready()
        assert m.sql("SELECT keys FROM dust_reports") != before
    return Remedy(m, says="does not use its key file", before=m.kill, after=has_new_key)


@row("voters", 2)
def two_voters(site):
    new = site.start().add_machine()
    new.data.rmdir()
    return Remedy(site[0], new, says="--keyfile /", blanks={"HOST:PORT": new.address},
                  before=(lambda: None) if site.is_directory else new.data.mkdir)


def connect_by_switch(site):
    """Each machine gets a network namespace. Returns a function that runs `ip` on the switch."""
    def namespace():
        holder = Process(site.box, ["unshare", "--net", "sh", "-c", "echo up >&2; exec cat"])
        said(holder, "up\n")
        return holder.pid

    def ip(pid, line):
        subprocess.run(["nsenter", "--net", "--target", str(pid), "ip", *line.split()], check=True)
    switch = namespace()
    ip(switch, "link add name hub up type bridge")
    for i, m in enumerate(site):
        pid, m.address = namespace(), f"192.0.2.{i + 1}:4001"
        ip(switch, f"link add name port{i} up master hub type veth peer name eth0 netns {pid}")
        for line in "link set lo up", f"address add 192.0.2.{i + 1}/24 dev eth0", "link set eth0 up":
            ip(pid, line)
        m.prefix = ["nsenter", "--net", "--target", str(pid)]
        m.env |= {"DUST_BIND": m.address, "DUST_JOIN": ",".join(f"192.0.2.{k + 1}:4001" for k in range(len(site)))}
    return lambda line: ip(switch, line)


@row("voters_unreachable", 3)
def closed_between_followers(site):
    on_switch = connect_by_switch(site)
    leader = site[0] if site.start().is_served else site.holder_first()[0]
    leader.type(f"dust transfer {leader.address} {site.path}")

    def isolate(state):
        for m in site.besides(leader):
            on_switch(f"link set port{site.index(m)} type bridge_slave isolated {state}")
    isolate("on")
    assert leader.address not in leader.finds("voters_unreachable")["problem"]
    return Remedy(leader, before=lambda: isolate("off"))


@row("cannot_rejoin")
def began_alone(site):
    a = site[0]
    del a.env["DUST_JOIN"], a.env["DUST_BOOTSTRAP_EXPECT"]
    b = start_with_standby(site)[1]
    assert a.finds("cannot_rejoin", "would begin a second cluster")["level"] == "advice"
    return Remedy(a, says=b.address, before=a.stop, after=a.await_ready)


@row("versions")
def an_older_member(site):
    old = site.start().add_machine()
    old.use(old_release.built("0.8.0", "dust"))
    old.start()
    old.await_ready()
    if site.has_data_flag:  # until then, the command has the paths of the machine that is asked
        site.await_records(site[0])
    return Remedy(site[0], old, says="--keyfile /", before=lambda: (old.stop(), old.use(DUST)))


# ---- databases ----

def start_with_standby(site, faults_in=None):
    """The cluster goes on while the second machine is stopped."""
    other = site.start().add_machine()
    if faults_in:
        other.preload_faults(faults_in)
    if not site.is_served:
        site.holder_first()
    other.start("--role standby")
    site.check_rows()
    return site


def damage_database(site, damage, **options):
    a, b = start_with_standby(site)
    site.add_database(a)
    site.check_rows()
    b.stop()
    damage(b.data / "extra.db")
    b.start()
    b.await_ready()
    a.sql("CREATE TABLE more(x)", "extra.db")
    a.finds("member_incomplete", f"{b.data}/extra.db")
    return Remedy(b, says=" data/extra.db", **options)


@row("member_incomplete")
def deleted_while_asleep(site):
    a, b = start_with_standby(site)
    site.add_database(a)
    site.check_rows()
    query = "SELECT state FROM dust_databases WHERE name = 'extra.db'"
    wait_until("it sleeps", lambda: b.sql(query) == [["asleep"]], 90, 1)
    (b.data / "extra.db").unlink()
    return Remedy(a, b, says=f"{b.data}/extra.db")


@row("database_missing")
def deleted_here(site):
    return Remedy(deleted_while_asleep(site).on, says="dust refetch data/extra.db")


@row("database_blocked")
def replaced(site):
    return damage_database(site, lambda path: (path.unlink(), make_database(path, 1)))


@row("database_failed")
def without_a_page_store(site):
    return damage_database(site, lambda path: os.mkdir(f"{path}-dust/pages.new"),
                           before=lambda: os.rmdir(site[1].data / "extra.db-dust/pages.new"))


@row("catching_up")
def new_database_hangs(site):
    a, b = start_with_standby(site, faults_in="data/extra.db")
    b.set_fault("flush_ms", -1)
    site.add_database(a)
    return Remedy(a, b, says=b.address, before=lambda: b.set_fault("flush_ms", 0), within_s=90)


# ---- machines ----

def mount_small_disk(site, m):
    subprocess.run(["mount", "-t", "tmpfs", "-o", "size=80m", "dust-test", m.data], check=True)
    site.at_end.callback(subprocess.run, ["umount", "-l", m.data])


def filler_of(m):
    return m.folder / m.site.data_directory / "filler"


def fill(m, left_mb):
    disk = os.statvfs(m.data)
    with open(filler_of(m), "ab") as file, contextlib.suppress(OSError):  # the member may take the last blocks
        os.posix_fallocate(file.fileno(), file.tell(), disk.f_bavail * disk.f_frsize - (left_mb << 20))


@row("disk", 3)
def filled(site):
    a, b, full = site
    mount_small_disk(site, full)
    site.start()
    fill(full, 25)
    assert a.finds("disk", f"{full.address} is nearly full")["level"] == "warning"

    def is_offline():
        """While the log has room left, only the database fails. Its files can take several of these writes."""
        wait_until("it is full", lambda: fill(full, 0) or os.statvfs(full.data).f_bavail == 0)
        a.sql("CREATE TABLE IF NOT EXISTS large(x); REPLACE INTO large(rowid, x) VALUES(1, randomblob(2000000))")
        with contextlib.suppress(Late):
            return full.finds("offline", timeout=3)
    assert re.search("its disk is full|No space left on device", str(wait_until("it goes offline", is_offline, 60)))
    for m in a, b:
        assert "network" not in m.finds("member_down", "its disk is full")["advice"]
    return Remedy(b, full, says=f"{full.address} is full", after=filler_of(full).unlink)


def make_certificate(m, days):
    m.type("openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=test -days 1 -out new.pem "
           f"-keyout tls.key; openssl x509 -in new.pem -signkey tls.key -days {days} -out tls.pem")


@row("certificate")
def expires(site):
    m, = site
    make_certificate(m, 0)
    site.start(f"--http 127.0.0.1:{free_port()} --http-cert tls.pem --http-key tls.key")
    assert m.finds("certificate", "has expired")["level"] == "critical"
    make_certificate(m, 2)
    assert m.finds("certificate", "expires in 48 hours")["level"] == "warning"
    return Remedy(m, after=lambda: make_certificate(m, 90))


@row("member_slow")
def slow_disk(site):
    a, b = start_with_standby(site, faults_in="data/")
    b.set_fault("flush_ms", 300)

    def is_slow():
        a.sql("UPDATE kept SET x = x + 1")
        return a.sql("SELECT max(is_slow) FROM dust_health") == [[1]]
    wait_until("it is slow", is_slow, 60, 0.4)
    return Remedy(a, says=b.address, after=lambda: b.set_fault("flush_ms", 0))


@row("no_read_lease")
def slow_reader(site):
    a, b = start_with_standby(site, faults_in="data/")
    b.set_fault("slow_log_ms", 1000)

    def lacks_lease():
        b.sql("SELECT count(*) FROM kept")
        return a.sql("SELECT max(lacks_read_lease) FROM dust_reports") == [[1]]
    writer = a.spawn("while sleep 0.5; do dust sql 'UPDATE kept SET x = x + 1' data/app.db; done")
    wait_until("it has no lease", lacks_lease, 60, 0.5)
    return Remedy(a, says=b.address, after=lambda: (b.set_fault("slow_log_ms", 0), writer.kill9()))


@row("clock")
def wrong_clock(site):
    a, b = start_with_standby(site, faults_in="data/")
    b.install("sudo", '#!/bin/sh\n[ "$*" = "timedatectl set-ntp true" ] && head -c 16 /dev/zero 1<> control\n')
    b.set_fault("clock_ms", -90000)
    return Remedy(a, b, says="s behind the others")


@row("write_lock")
def long_transaction(site):
    m, = site.start()
    writer = site.box.worker()
    writer.open(str(m.data / "app.db"))
    for statement in "PRAGMA busy_timeout = 60000", "BEGIN IMMEDIATE", "DELETE FROM kept":
        writer.sql(statement)
    return Remedy(m, says=f"kill {writer.pid}")


@row("no_volume")
def in_a_container(site):
    m, = site
    script = CONTAINER.replace('"$0"; do', f'"$0" {m.folder}; do')
    container = Process(site.box, ["env", "-C", site.folder, "unshare", "--mount", "sh", "-ec", script,
                                   os.path.dirname(os.path.realpath(DUST)), "sh", "-c", "echo up >&2; exec cat"])
    said(container, "up\n")
    m.prefix = ["nsenter", "--target", str(container.pid), "--mount", "--root"]
    m.type("mv data/app.db /data && rmdir data && ln -s /data data")
    site.start()
    return Remedy(m, after=lambda: (m.stop(), m.type("cp -a /data/. /volume && mount --bind /volume /data"),
                                    m.start()))


# ---- programs ----

def leave_program_out(site, m):
    kill_tree(m.processes.pop())
    if not site.is_served:
        m.serve()


@row("program_not_running")
def stopped_in_order(site):
    m, = site.start_programs("--restart").holder_first()
    m.stop()
    if not site.is_served:
        m.serve()
    assert m.finds("program_not_running", "dust run " + site.selection_flag)["level"] == "critical"
    return Remedy(m, after=site.holder_first)


@row("program_stopped", 2)
def killed_standby(site):
    b, c = site.start_programs().holder_first()
    wait_until("it is recorded", (c.folder / site.data_directory / "started-lock.app").exists)
    leave_program_out(site, c)
    return Remedy(b, c, says=c.address)


@row("no_standby", 2)
def program_on_one_machine(site):
    a, b = site
    a.start()
    b.serve()
    site.formed()
    if site.is_served:
        a.run()
    return Remedy(a, b, says=str(b.data))


@row("no_standby", 2, "failed")
def failed_rehearsal(site):
    a, b = site.start_programs("--restart").holder_first()
    (b.folder / "broken").touch()
    a.attempt(a.finds("not_rehearsed")["command"])
    return Remedy(a, says="failed at its last start", before=(b.folder / "broken").unlink)


@row("not_rehearsed", 2)
def never_moved(site):
    a, b = site.start_programs(HEALTH).holder_first()
    assert a.finds("not_rehearsed", b.address)["level"] == "advice"

    def restart_former_holder():
        query = "SELECT state FROM dust_starts WHERE rehearsal = 'passed' ORDER BY 1"
        wait_until("both have passed", lambda: len(b.sql(query)) == 2, every=1)
        a.rerun(HEALTH)
        a.await_ready()
        wait_until("that is remembered", lambda: a.sql(query) == [["ready"], ["running"]], every=1)
    return Remedy(a, after=restart_former_holder)


@row("cannot_take_over", 2)
def blocked_standby(site):
    a, b = site.start_programs().holder_first()
    if site.has_data_flag:  # which would set a database aside that is in the way
        b.rerun(db=site.db)
        return Remedy(a, b, says=b.address, after=b.rerun)
    a.finds("not_rehearsed")
    make_database(b.data / "extra.db", 1)
    site.add_database(a)
    a.finds("no_standby", b.address)
    return Remedy(a, b, says="database is blocked", after=lambda: b.type(b.finds("database_blocked")["command"]))


@row("flags_differ", 3)
def other_flags(site):
    a, _, c = site.start_programs().holder_first()
    c.rerun(db=site.db + ":data/*.sqlite")
    assert c.address in a.finds("flags_differ", "differ in " + site.selection_flag)["problem"]
    c.rerun(FILES)
    assert c.address in a.finds("flags_differ", "differ in --files")["problem"]
    if site.has_data_flag:  # whose directory belongs to one lock
        return Remedy(a, c, says="differ in --files", before=c.stop, after=c.await_ready)
    c.rerun(lock="ap")
    query = "SELECT name, count(*) FROM dust_starts WHERE state IN ('ready', 'running') GROUP BY 1"
    wait_until("it runs twice", lambda: c.attempt(f"dust ready --lock ap {site.path}").returncode == 0, every=1)
    return Remedy(a, c, says="differ in --lock", before=c.stop,
                  after=lambda: wait_until("all have one lock", lambda: a.sql(query) == [["app", 3]], every=1))


def with_own_shells(site):
    """The program is `sh`, which each machine finds in its own folder."""
    for m in site:
        m.type("cp /bin/sh own; mv own sh")
    return site.start_programs("--restart").holder_first()


@row("program_missing", 2)
def program_is_not_executable(site):
    a, b = with_own_shells(site)
    (b.folder / "sh").chmod(0o644)
    return Remedy(a, b, says=b.address, after=lambda: (b.folder / "sh").chmod(0o755))


@row("program_differs", 2)
def program_is_another(site):
    a, b = with_own_shells(site)
    b.type("cp sh former; cp sh new; echo >> new; mv new sh")
    return Remedy(a, b, says=b.address, after=lambda: b.type("mv former sh"))


@row("settings_differ", 2)
def script_is_edited(site):
    a, b = site.start_programs("--restart").holder_first()
    a.type("echo '# edited' >> server")
    return Remedy(b, says="in server", blanks={"sudo ": ""}, after=lambda: b.type("echo '# edited' >> server"))


@row("address_differs", 2)
def only_one_has_an_address(site):
    a, b = site.start_programs().holder_first()
    b.rerun("--address 192.0.2.50")
    return Remedy(a, says=b.address, after=b.rerun)


@row("lock_abandoned")
def killed_job(site):
    m, = site.start()
    m.run("--no-wait", db=site.db, lock="nightly")
    m.type(f"dust ready --lock nightly {site.path}")
    kill_tree(m.processes.pop())
    return Remedy(m, says="nightly")


@row("program_starting")
def never_healthy(site):
    m, = site
    (m.folder / "sick").touch()
    site.start_programs(HEALTH)
    return Remedy(m, after=(m.folder / "sick").unlink)


@row("program_failing")
def no_longer_healthy(site):
    m, = site.start_programs(HEALTH).holder_first()
    (m.folder / "sick").touch()
    return Remedy(m, after=(m.folder / "sick").unlink)


@row("program_restarts")
def crashes(site):
    m, = site
    (m.folder / "broken").touch()
    site.start_programs("--restart")
    return Remedy(m, says="exited with 9",
                  after=lambda: ((m.folder / "broken").unlink(), m.rerun("--restart"), site.holder_first()))


@row("program_crashing", 2)
def crashes_everywhere(site):
    for m in site:
        (m.folder / "broken").touch()
    site.start_programs("--restart")
    return Remedy(site[0], says="exited with 9", after=lambda: [(m.folder / "broken").unlink() for m in site])


@row("program_paused")
def paused(site):
    m, = site.start_programs().holder_first()
    m.type(f"dust pause {site.path}")
    return Remedy(m, after=site.holder_first)


# ---- files ----

@row("plain_database")
def written_without_dust(site):
    m, = site
    if site.is_served or not site.is_directory:
        site.start()
    if not site.is_served and not site.is_directory:
        m.stop()
    m.run(db="data/*.db")
    site.holder_first()
    make_database(m.data / "extra.db")
    site.databases.append("extra.db")
    return Remedy(m)


@row("local_databases")
def database_outside_the_pattern(site):
    m, = site
    (m.folder / "work").write_text("sqlite3 data/chat.sqlite 'CREATE TABLE IF NOT EXISTS t(x)'; touch done.log")
    site.start_programs()
    return Remedy(m, before=lambda: wait_until("it is written", (m.folder / "done.log").exists),
                  after=lambda: m.rerun(db=site.db + ":data/chat.sqlite"))


CONFLICTS = """
import sqlite3
a, b = (sqlite3.connect("data/app.db", isolation_level=None, timeout=20) for _ in "ab")
a.executescript("CREATE TABLE IF NOT EXISTS one(x); CREATE TABLE IF NOT EXISTS other(x)")
a.executescript("INSERT INTO one VALUES(1); INSERT INTO other VALUES(1)")
for _ in range(12):
    a.executescript("BEGIN; SELECT * FROM kept")
    b.execute("UPDATE other SET x = x + 1")
    try:
        a.execute("UPDATE one SET x = x + 1")
    except sqlite3.OperationalError:
        pass
    a.rollback()
"""


def rerun_until_done(m, flags):
    m.stop()
    (m.folder / "done.log").unlink(missing_ok=True)
    m.run(flags)
    wait_until("the program has done its work", (m.folder / "done.log").exists)


@row("outside_program")
def job_without_exec(site):
    def run_with_data():
        m.stop()
        m.spawn(f"exec dust run --data data -- {PROGRAM}")

    m, = site.start()
    run_with_data()
    wait_until("it watches", (m.data / "app.db-dust/opens").exists)
    m.await_ready()
    job = "sqlite3 data/app.db 'CREATE TABLE job(x)'"
    assert m.attempt(job).returncode != 0
    return Remedy(m, blanks={"COMMAND": job}, after=run_with_data)


@row("unknown_sqlite")
def own_file_layer(site):
    def run_with_data(flags=""):
        m.stop()
        m.spawn(f"exec dust run --data data {flags} -- {PROGRAM}")

    def exclude():
        run_with_data("--files-exclude 'odd*'")
        wait_until("it writes", (m.folder / "done.log").exists)

    m, = site.start()
    make_database(m.data / "odd")
    (m.folder / "work").write_text("sh -c 'exec 3<> $PWD/data/odd 4<> $PWD/data/odd-journal' && touch done.log")
    run_with_data()
    return Remedy(m, says="--files-exclude 'NAME*'", after=exclude)


@row("attached_databases")
def transaction_on_two(site):
    m, = site.start()
    site.add_database(m)
    m.stop()
    (m.folder / "work").write_text("""sqlite3 -cmd '.timeout 20000' data/app.db "ATTACH 'data/extra.db' AS b; BEGIN;
        UPDATE main.kept SET x = x + 1; UPDATE b.kept SET x = x + 1; COMMIT" && touch done.log""")
    m.run()
    return Remedy(m, says="Add --split-commits", after=lambda: rerun_until_done(m, "--split-commits"))


@row("write_conflicts")
def reads_before_writes(site):
    m, = site
    (m.folder / "conflicts.py").write_text(CONFLICTS)
    (m.folder / "work").write_text(f"{PYTHON} conflicts.py && touch done.log")
    site.start_programs("--transactions deferred" if site.has_data_flag else "")
    return Remedy(m, says="Add --transactions auto", after=lambda: rerun_until_done(m, "--transactions auto"))


@row("dropped_copies")
def copies_pile_up(site):
    m, = site.start()
    for n in 1, 2, 3:
        make_database(m.data / f"backup.db-dropped-{n}")
    return Remedy(m, says="3 copies", after=lambda: m.type(m.finds("dropped_copies")["command"] + " -delete"))


@row("local_files")
def uploads_without_the_flag(site):
    m, = site
    (m.folder / "work").write_text("mkdir -p uploads; echo 1 > uploads/photo")
    site.start_programs()
    flags = re.search(r"add (.*) to `dust run", m.finds("local_files")["advice"])[1]
    return Remedy(m, after=lambda: m.rerun(flags))


def start_with_different_files(site):
    for m in site:
        m.type(f"mkdir uploads; echo {m.address} > uploads/photo")
    if not site.has_data_flag:
        return site.start_programs(FILES)
    for m in site:  # the database is imported only once the program runs
        m.run(FILES)
    return site


@row("files_blocked", 2)
def no_choice_yet(site):
    return Remedy(start_with_different_files(site)[0], says="The cause: the machines have different files")


@row("files_set_aside", 2)
def not_chosen(site):
    a, b = start_with_different_files(site)
    a.type(a.finds("files_blocked", "The cause: the machines have different files")["command"])
    return Remedy(b, after=lambda: b.type(b.finds("files_set_aside")["command"] + " -delete"))


def start_with_huge_file(site):
    m, = site.start_programs(FILES + " --files-max 64M").holder_first()
    m.type("truncate -s 40G huge; mv huge uploads/")
    m.finds("files_unstored")
    return m


@row("files_unstored")
def too_large(site):
    m = start_with_huge_file(site)
    return Remedy(m, after=(m.folder / "uploads/huge").unlink)


@row("files_lost")
def never_stored(site):
    m = start_with_huge_file(site)
    kill_tree(m.processes.pop())
    (m.folder / "uploads/huge").unlink()
    m.run(FILES)
    return Remedy(m)


@row("files_skipped")
def too_deep(site):
    m, = site.start_programs(FILES).holder_first()
    m.type("mkdir -p uploads/" + "d/" * 110)
    return Remedy(m, says="is too deep", before=lambda: m.type("mv uploads/d elsewhere"))


@row("files_excluded")
def flushed_but_excluded(site):
    m, = site
    (m.folder / "work").write_text("echo 1 > uploads/3.log; sync uploads/3.log")
    site.start_programs(FILES + " --files-exclude 3.log")
    return Remedy(m, after=lambda: m.rerun(FILES))


@row("files_unflushed")
def mapped_without_msync(site):
    m, = site
    (m.folder / "map.py").write_text("""import mmap, os, signal, sys
file = open("uploads/index", "w+b", 0)
file.write(b"old")
os.fsync(os.open("uploads", os.O_RDONLY))
mapping = mmap.mmap(file.fileno(), 0)
mapping[:] = b"new"
if sys.argv[1:]:
    mapping.flush()
signal.pause()""")
    (m.folder / "work").write_text(f"{PYTHON} map.py &")
    site.start_programs(FILES)

    def let_it_flush():
        (m.folder / "work").write_text(f"{PYTHON} map.py flush &")
        m.rerun(FILES)
    return Remedy(m, after=let_it_flush)


@row("files_busy")
def written_without_pause(site):
    m, = site
    step = ".system seq 20000 >> uploads/busy\nUPDATE kept SET x = x + 1;\n"
    (m.folder / "steps").write_text(".timeout 60000\n" + step * 64)
    (m.folder / "work").write_text("sqlite3 data/app.db < steps; echo written >&2")
    site.start_programs(FILES)
    return Remedy(m, before=lambda: said(m.processes[-1], "written\n"),
                  after=lambda: said(m.processes[-1], "written\n"))


# ---- archives ----

def archive_of(m):
    return f"file://{m.folder}/archive/app"


@row("no_archive")
def no_archive(site):
    m, = site.start()
    return Remedy(m, blanks={"s3://BUCKET/PREFIX": archive_of(m)})


@row("few_watchers", 2)
def only_the_first_watches(site):
    a, b = site.start()
    a.spawn(f"exec dust doctor {site.path} --alert true")
    return Remedy(b, says="Only one machine", blanks={"TARGET": "true"})


@row("one_archiver", 2)
def only_the_first_archives(site):
    a, b = site.start()
    a.spawn(f"exec dust archive {site.path} --archive file://{site.folder}/archive")
    return Remedy(a, b, says=a.address)


@row("archive_failing")
def target_is_a_file(site):
    m, = site
    (m.folder / "archive").touch()
    site.start("--archive " + archive_of(m))
    return Remedy(m, says="Not a directory", after=(m.folder / "archive").unlink)


@row("archive_unrestorable")
def key_file_is_gone(site):
    m, = site
    key, away = m.folder / "archive.key", m.folder / "away.key"
    m.type(f"dust key {key}")
    site.start(f"--archive {archive_of(m)} --archive-key {key}")
    wait_until("it uploads", lambda: m.sql("SELECT state FROM dust_archives") == [["uploading"]], every=1)
    key.rename(away)
    return Remedy(m, says="Put the key back", after=lambda: away.rename(key))


@row("archive_starting")
def target_hangs(site):
    m, = site
    m.preload_faults("archive/")
    m.set_fault("flush_ms", -1)
    site.start("--archive " + archive_of(m))
    return Remedy(m, after=lambda: m.set_fault("flush_ms", 0))


@row("archive_behind")
def rare_uploads(site):
    m, = site.start(f"--archive {archive_of(site[0])} --archive-interval 1h")
    wait_until("it uploads", lambda: m.sql("SELECT state FROM dust_archives") == [["uploading"]], every=1)
    wait_until("it lags", lambda: m.sql("UPDATE kept SET x = x + 1; SELECT lag_ms FROM dust_archives")[0][0] > 2000,
               every=1)
    return Remedy(m, within_s=240, after=lambda: (m.stop(), m.start("--archive " + archive_of(m))))


# ---- the feed and the webhook ----

def await_feeds(m, count):
    wait_until("they work", lambda: m.sql("SELECT count(*) FROM dust_feeds WHERE state = 'working'") == [[count]],
               every=1)
    m.type(f"dust changes {m.site.path}")


@row("feed_failing")
def killed_feed(site):
    m, = site.start()
    (m.run if site.is_served else m.serve)("--changes")
    await_feeds(m, 1)
    kill_tree(m.processes.pop())
    return Remedy(m, says="dust run" if site.is_served else "dust serve")


@row("feed_behind")
def feed_hangs(site):
    m, = site
    m.preload_faults(site.data_directory + "/changes")
    site.start("--changes")
    await_feeds(m, 1)
    m.set_fault("flush_ms", -1)
    # The next write to an empty WAL is flushed.
    m.type(f"LD_PRELOAD= sqlite3 {site.data_directory}/changes 'PRAGMA wal_checkpoint(TRUNCATE)' | grep ^0")
    wait_until("it lags", lambda: m.sql("UPDATE kept SET x = x + 1; SELECT lag_s FROM dust_feeds")[0][0] > 1, every=1)
    return Remedy(m, within_s=120, after=lambda: m.set_fault("flush_ms", 0))


def start_with_webhook(site, status_for, change="UPDATE kept SET x = x + 1"):
    """The receiver answers with status_for(size, mended) until the event is set."""
    mended = threading.Event()

    class Handler(http.server.BaseHTTPRequestHandler):
        def do_POST(self):
            size = len(self.rfile.read(int(self.headers["Content-Length"])))
            with contextlib.suppress(ConnectionError):
                self.send_response_only(200 if mended.is_set() else status_for(size, mended))
                self.send_header("Content-Length", "0")
                self.end_headers()

    server = http.server.ThreadingHTTPServer(("127.0.0.1", free_port()), Handler)
    threading.Thread(target=server.serve_forever, daemon=True).start()
    for step in server.server_close, server.shutdown, mended.set:
        site.at_end.callback(step)
    m, = site
    m.env["DUST_WEBHOOK"] = f"http://127.0.0.1:{server.server_port}/secret"
    mended.set()
    site.start()
    await_feeds(m, 2)
    assert "secret" not in str(m.sql("SELECT * FROM dust_starts"))
    mended.clear()
    m.sql(change)
    return mended


@row("webhook_failing")
def receiver_fails(site):
    return Remedy(site[0], after=start_with_webhook(site, lambda *_: 500).set)


@row("webhook_behind")
def receiver_is_slow(site):
    return Remedy(site[0], after=start_with_webhook(site, lambda _, mended: mended.wait(300 * SLOW) and 200).set)


@row("webhook_loss")
def row_too_large(site):
    m, = site
    mended = start_with_webhook(site, lambda size, _: 413 if size > 50000 else 200,
                                "UPDATE kept SET x = randomblob(100000) WHERE rowid = 1")
    return Remedy(m, after=lambda: (mended.set(), m.stop(), m.start(), m.await_ready(), await_feeds(m, 2)))


# ---- protection that is gone ----

def await_memory(machine, kind):
    wait_until("it is remembered",
               lambda: machine.sql(f"SELECT 1 FROM protection WHERE kind = '{kind}'", ".dust.app.files"))


@row("fewer_voters", 2)
@row("fewer_machines", 2)
def recovered_alone(site):
    a, b = site.start()
    await_memory(a, "machines")
    a.kill()
    site.remove(b.kill())
    a.type("dust recover --in-place data")
    a.start()
    return Remedy(a, says="1 of 2")


@row("fewer_archives")
def archive_is_left_out(site):
    m, = site.start(f"--archive file://{site.folder}/archive")
    await_memory(m, "archives")
    m.rerun()
    return Remedy(m)


@row("archive_history_lost")
def archive_is_emptied(site):
    flags = f"--archive file://{site.folder}/archive"
    m, = site.start(flags)
    noted, = wait_until("it knows the history", lambda: list(m.data.glob(".member-dust/files-history-" + "?" * 16)))
    m.stop()
    wait_until("a second has passed", lambda: time.time() > int(noted.read_text()) + 1)
    m.type(f"rm -r {site.folder}/archive/*")
    m.run(flags)
    return Remedy(m)


@row("empty_directory")
def misspelled_directory(site):
    m, = site.start("--files upolads")
    return Remedy(m, after=m.rerun)


# ---- the tests ----

def test_every_finding_has_a_row_here_and_in_the_manual():
    listed = Path(ROOT, "tools/dust/doctor/findings/finding_list.h").read_text()
    checks = set(re.findall(r'X\(CHECK_\w+, "(\w+)"\)', listed))
    manual = Path(ROOT, "docs/doctor.md").read_text().partition("| Check | Level |")[2].partition("\n\n")[0]
    assert checks == {check for check, _, _ in TABLE.values()} | WITH_SYSTEMD | WITH_NAMESPACES
    assert checks == set(re.findall(r"\w+", " ".join(re.findall(r"^\| (`.*?) \|", manual, re.MULTILINE))))


@pytest.mark.parametrize("name", TABLE)
def test_remedy(box, name):
    check, machines, make = TABLE[name]
    if check in {"disk", "no_volume",
                 "voters_unreachable"} and subprocess.run(["unshare", "--mount", "true"]).returncode != 0:
        pytest.skip("cannot mount a file system")

    def try_on(site):
        with site:
            follow(site, check, make(site))

    box.make_key()
    others = [("serve", "file"), ("run", "directory"), ("serve", "directory"), ("run", "file")]
    places = [] if name in WITHOUT_DATA else [("data", "directory")]
    if check not in ONLY_WITH_DATA:
        first = list(TABLE).index(name)
        places += [others[(first + i) % 4] for i in range(scaled(4, 2 - len(places)))]
    sites = [RemedySite(box, machines, way, layout) for way, layout in places]
    with concurrent.futures.ThreadPoolExecutor(len(sites)) as pool:
        list(pool.map(try_on, sites))
