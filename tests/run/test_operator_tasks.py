"""Runs the manual's recipes for rotating a key, recovering a directory and going back to plain SQLite.

A machine is a directory with the variables of the recipes in recipes.md, and its /etc/dust is `etc` in it."""
import os
import re
import shutil
import signal
from pathlib import Path

import pytest

import tool
from cluster import DUST, PYTHON, SLOW, address, plain, wait_until
from machines import Machine, Site
from manual import ROOT, blocks
from services import is_ready
from settling import settle

# For each line that it is sent, it writes a file, and a row into each database.
SERVER = f"""#!{PYTHON}
import os, signal, sqlite3, sys
def say(*words):
    os.write(2, " ".join(["server:", *words]).encode() + b"\\n")
signal.signal(signal.SIGHUP, (lambda *_: say("reloads")) if "handler" in sys.argv else signal.SIG_DFL)
if "sigwait" in sys.argv:
    signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGHUP])
say("runs")
while "sigwait" in sys.argv and signal.sigwait([signal.SIGHUP]):
    say("reloads")
for item in map(str.strip, sys.stdin):
    os.makedirs("data/sub", exist_ok=True)
    with open("data/" + item, "w") as file:
        file.write(item)
    for path in os.environ["DATABASES"].split():
        db = sqlite3.connect(path, timeout=60, isolation_level=None)
        db.execute("CREATE TABLE IF NOT EXISTS orders(item)")
        db.execute("INSERT INTO orders VALUES(?)", [item])
        db.close()
    say("has", item)
"""
ONE, SEVERAL = ["data/app.db"], ["data/app.db", "data/sub/more.db"]
WITH_FILES = "--db 'data/*.db' --files data --lock app"
WITH_DATA = "--data data"
FORMS = {"data": (WITH_DATA, SEVERAL), "directory": ("--db 'data/*.db'", SEVERAL),
         "file and files": ("--db data/app.db --files data --lock app", ONE)}


def recipe(page, heading):
    text = re.sub(r"(?m)^ +", "", (ROOT / "docs" / page).read_text())
    return [block.text for block in blocks(text) if block.heading == heading]


class OperatorMachine(Machine):
    def __init__(self, *place, databases):
        super().__init__(*place)
        self.data, self.etc = self.folder / "data", self.folder / "etc"
        for folder in self.data, self.etc, self.folder / "bin":
            folder.mkdir()
        (self.folder / "bin/dust").symlink_to(DUST)
        (self.folder / "server").write_text(SERVER)
        (self.folder / "server").chmod(0o755)
        self.env = {**self.member_variables(), "DUST_ELECTION": "3s",  # for a lease that a busy machine does not lose
                    "DUST_KEYFILE": str(shutil.copy(self.box.keyfile, self.etc / "cluster.key")),
                    "DATABASES": " ".join(databases), "PATH": f"{self.folder}/bin:{os.environ['PATH']}"}

    def type(self, text, code=0):
        done = self.attempt("bash", "-ec", text.replace("/etc/dust", str(self.etc)))
        assert done.returncode == code, f"{text}: {done.stdout}{done.stderr}"
        return done.stdout + done.stderr

    def start(self, line):
        self.spawn("sh", "-c", f"exec env {line}")
        return self

    def order(self, item):
        os.write(self.process.p.stdin.fileno(), item.encode() + b"\n")
        self.says("server: has " + item)

    def await_voters(self, n):
        member = str(self.data)
        wait_until("all vote", lambda: is_ready(member) and
                   [row["role"] for row in tool.as_json("members", member)] == ["voter"] * n, 90, 0.2)

    def stop(self):
        super().stop()
        self.await_end()

    def kill(self):
        host = tool.status(str(self.data))["host_pid"]
        is_separate = host != self.process.pid
        if is_separate:  # it must not make a checkpoint when the program has gone
            os.kill(host, signal.SIGSTOP)
        super().kill()
        if is_separate:
            os.kill(host, signal.SIGKILL)
        self.await_end()

    def await_end(self):
        def works_here(process):
            try:
                return (process / "cwd").readlink() == self.folder
            except OSError:
                return False
        wait_until("its processes have gone", lambda: not any(map(works_here, Path("/proc").glob("[0-9]*"))), 60, 0.1)

    def names(self):
        return sorted(str(path.relative_to(self.data)) for path in self.data.rglob("*") if path.is_file())


def machines(box, n, databases=ONE):
    box.make_key()
    return Site(box, [f"m{i}" for i in range(n)], OperatorMachine, databases=databases)


def running(box, n, flags, databases):
    """The first of them runs the server, which has taken an order for tea."""
    group = [m.start(f"dust run {flags} -- ./server") for m in machines(box, n, databases)]
    settle(group)
    first = wait_until("a server runs", lambda: [m for m in group if "server: runs" in m.log()], 90)[0]
    first.order("tea")
    return [first, *(m for m in group if m is not first)]


def items(m, database):
    rows = tool.as_json("sql", "--consistency", "linearizable", "SELECT item FROM orders", str(m.folder / database))
    return [row["item"] for row in rows]


# ---- rotating a key ----

def test_rotating_a_key_stops_no_program(box):
    create, rounds, check = recipe("security.md", "Rotating a key")
    modes = ["", "--builtin-sqlite", "--restart --health true", "--lock app", "--lock app"]
    group = [m.start(f"dust run --db data/app.db {mode} -- ./server") for m, mode in zip(machines(box, 5), modes)]

    def servers():
        return [m for m in group for _ in range(m.log().count("server: runs"))]
    wait_until("all but the standby run", lambda: len(servers()) == 4, 90)
    group[0].await_voters(5)
    group[0].order("tea")

    def keys(m):
        return re.findall(r"\b[0-9a-f]{4,}\b", m.type("cd data; " + check).splitlines()[1])
    old, = keys(group[0])
    new = re.search(r"fingerprint (\w+)", group[0].type(create))[1]
    for m in group[1:]:
        shutil.copy(group[0].etc / "new.key", m.etc)
    for line, expected in zip(rounds.splitlines(), [[old, new], [new, old], [new]], strict=True):
        for m in group:
            m.type(line)
        for m in group:
            wait_until(line, lambda m=m, expected=expected: keys(m) == expected, 60, 0.2)
    for m in servers():
        m.order("milk")
    assert len(servers()) == 4 and all(len(items(m, *ONE)) == 5 for m in group)
    assert not any("ignored a message" in m.log() for m in group)


@pytest.mark.parametrize("flags", ["--db '*/app.db'", "--db '*/app.db' --builtin-sqlite", "--db 'data/*.db'"])
def test_a_key_is_noticed_under_a_pattern_and_no_round_is_skipped(box, flags):
    m, = machines(box, 1)
    m.start(f"dust run {flags} -- ./server").order("tea")
    m.type("cd etc; mv cluster.key old.key; dust key cluster.key")
    m.says("keeping the old cluster keys")
    m.type("cd etc; cat cluster.key >> old.key; mv old.key cluster.key")
    wait_until("it has both keys", lambda: ", " in tool.status(str(m.data / "app.db"))["key"], 60, 0.2)
    m.order("milk")


def test_a_change_of_the_users_or_the_archive_key_is_noticed(box):
    m, = machines(box, 1)
    m.type("""umask 77; dust key archive.key; echo '[{"username": "a", "password": "b", "perms": ["all"]}]' > users""")
    m.start(f"dust run --db data/app.db --http {address()} --auth users --archive file://{m.folder}/archive "
            "--archive-key archive.key -- ./server").order("tea")
    m.type("dust key >> archive.key")
    m.says("reloaded the archive keys").type("sed -i s/all/query/ users")
    m.says("users has changed, reloading")


@pytest.mark.parametrize("use", ["none", "handler", "sigwait"])
def test_sighup_after_a_change_reaches_only_a_program_that_uses_it(box, use):
    m, = machines(box, 1)
    m.start(f"dust run --db data/app.db --lock app -- ./server {use}").says("server: runs")
    m.type("dust key >> etc/cluster.key")
    m.says("now uses the cluster keys").process.p.send_signal(signal.SIGHUP)
    if use != "none":
        m.says("server: reloads")
        return
    m.says("would kill the program").order("tea")
    m.process.p.send_signal(signal.SIGHUP)
    assert m.process.p.wait(60 * SLOW) == -signal.SIGHUP


# ---- recovering a directory ----

@pytest.mark.parametrize("flags, databases", FORMS.values(), ids=FORMS)
def test_recovering_a_directory(box, flags, databases):
    recover, begin, clear = recipe("recovery.md", "Losing the majority")
    has_files = flags == WITH_DATA or "--files" in flags
    flags += " --files-exclude settings" * has_files
    lost, chosen, other = group = running(box, 3, flags, databases)
    (chosen.data / "settings").write_text("local")
    wait_until("it has all databases", lambda: all((chosen.folder / f"{name}-dust").exists() for name in databases))
    assert all(items(chosen, name) == ["tea"] for name in databases)
    for m in other, chosen, lost:
        m.kill()
    shutil.rmtree(lost.data)

    for m in chosen, other:
        assert re.search(r"entry \d+ of term \d+", m.type(recover))
    chosen.start(begin.replace(WITH_DATA, flags)).order("milk")
    other.type(clear)
    for m in lost, other:
        m.start(f"dust run {flags} -- ./server")
    settle(group)
    for m in group:
        wait_until("it has all databases", lambda m=m: all((m.folder / f"{name}-dust").exists() for name in databases))
        assert all(items(m, name) == ["tea", "milk"] for name in databases)
        if has_files:
            wait_until("it has the files", lambda m=m: (m.data / "tea").exists() and (m.data / "milk").exists(), 60)
    assert (chosen.data / "settings").read_text() == "local"
    assert ".set-aside-dust" not in chosen.type("dust databases data")


def test_a_lone_old_member_does_not_stop_a_recovered_directory(box):
    chosen, old, lost = running(box, 3, WITH_FILES, SEVERAL)
    for m in lost, old, chosen:
        m.kill()
    recover, begin, _ = recipe("recovery.md", "Losing the majority")
    chosen.type(recover)
    old.start(f"dust run {WITH_FILES} -- ./server")
    wait_until("it does not know how the others were started",
               lambda: "the command is this member's" in old.type("dust doctor data || true"), 60, 0.5)
    chosen.start(begin.replace(WITH_DATA, WITH_FILES)).says("a member of the old cluster").order("milk")
    old.says("this member is retired").await_end()
    assert all(items(chosen, name) == ["tea", "milk"] for name in SEVERAL)
    assert "differed" not in chosen.type("dust doctor data || true")


def test_standbys_take_no_read_lease(box):
    _, *standbys = running(box, 3, f"{WITH_FILES} --archive file://{box.path('archive')}", SEVERAL)

    # The queries of `settle` take a lease, which each standby gives back unless it reads too.
    wait_until("the standbys have no lease",
               lambda: [tool.status(str(m.data))["read_lease"] for m in standbys] == ["idle", "idle"], 30, 0.2)


def test_a_mistyped_lock_leaves_no_finding(box):
    holder, standby, _ = running(box, 3, WITH_FILES, SEVERAL)
    standby.stop()
    standby.start(f"dust run {WITH_FILES}p -- ./server")
    wait_until("it is held up", lambda: "held up by" in holder.type("dust doctor data || true"), 60, 0.5)
    standby.stop()
    standby.start(f"dust run {WITH_FILES} -- ./server")
    wait_until("it is healthy", lambda: "is healthy" in holder.type("dust doctor data || true"), 30, 0.5)


def test_a_recovery_in_place_that_is_refused_or_interrupted(box):
    m, = running(box, 1, "--db 'data/*.db' --restart", SEVERAL)
    assert "either" in m.type("dust recover data", 2) and "either" in m.type("dust recover --in-place data new", 2)
    assert "process" in m.type("! dust recover --in-place data") and not (m.data / ".set-aside-dust").exists()
    m.kill()
    assert "symbolic link" in m.type("ln -s ../etc data/.set-aside-dust; dust recover --in-place data", 1)
    (m.data / ".set-aside-dust").unlink()
    m.type("mkdir -p data/.set-aside-dust/recovering/new; touch data/.set-aside-dust/recovering/new/stale.db")
    m.type("rm -r data/sub; ln -s nowhere data/sub")  # the log has more.db, but it cannot be put in its place
    assert "run this command again" in m.type("dust recover --in-place data", 1)
    assert "can be behind" not in m.type("rm data/sub; dust recover --in-place data"), "it has no replicated files"
    assert [name for name in m.names() if ".set-aside-dust" not in name] == [".member", "app.db", "sub/more.db", "tea"]
    assert "recovered already" in m.type("! dust recover --in-place data")
    m.start("dust serve data").await_voters(1)
    m.says("members: ")
    assert all(items(m, name) == ["tea"] for name in SEVERAL) and "not replicated" not in m.log()


# ---- going back to plain SQLite ----

@pytest.mark.parametrize("flags, databases, member", [
    ("--db data/app.db --builtin-sqlite", ONE, "data/app.db"), ("--db 'data/*.db'", SEVERAL, "data"),
    (WITH_FILES, SEVERAL, "data")], ids=["file", "directory", "directory and files"])
def test_going_back_to_plain_sqlite(box, flags, databases, member):
    leave, tidy = recipe("operations.md", "Going back to plain SQLite")
    *_, last = group = running(box, 3, flags, databases)
    for m in group:
        m.stop()
        m.type(leave.replace("data", member))
    last.type(tidy)
    assert last.names() == [name.removeprefix("data/") for name in databases] + ["tea"] * ("--files" in flags)
    last.env = {"DATABASES": last.env["DATABASES"]}
    last.start("./server").order("milk")
    assert all(plain(last.folder / name, "SELECT item FROM orders") == [("tea",), ("milk",)] for name in databases)


def test_the_last_member_gets_the_files_that_it_had_not_written_out(box):
    holder, other, last = running(box, 3, WITH_FILES, SEVERAL)
    wait_until("it has the file", (last.data / "tea").exists, 60)
    last.stop()
    (holder.data / "tea").unlink()
    holder.order("milk")
    last.start("dust serve data").await_voters(3)
    for m in other, holder:
        m.stop()
        m.type("dust leave data")
    last.stop()
    last.type("mv data/.member-dust/files-app.manifest .")  # as on a machine that has never had --files
    assert "has not left" in last.type("dust leave data", 1)
    last.type("mv files-app.manifest data/.member-dust")
    owner = os.geteuid() or 65534  # root may run the command for another user
    last.type(f"chown -R {owner} data; chmod a+x ..; dust leave data")
    assert last.names() == [".dust.app.files", "app.db", "milk", "sub/more.db"]
    assert (last.data / "milk").stat().st_uid == owner
