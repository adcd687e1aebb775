"""The static command for Arm, on a real kernel with 16 KiB pages, in a cluster with two x86-64 members.

QEMU emulates the processor with the host's order of memory accesses, so this cannot find a missing barrier."""
import hashlib
import json
import platform
import shlex
import socket
import subprocess
from pathlib import Path

import pytest

import fresh_root
from arm_machine import GUEST_IP, HOST_IP, PATIENCE, ArmEmulator, Process
from cluster import child_env, wait_until
from native_support import ROOT, attempt, run
from tool import DUST

FLAGS = ["--election", "5s", "--timeout", "300s", "--replace-after", "0"]
ARM_DB = "/data/app.db"
LARGE_ROWS = 1000  # each fills a page of 4 KiB
DIGEST = "SELECT hex(sha3_query('SELECT * FROM t ORDER BY id'))"


class X86Member:
    def __init__(self, dust, folder, port, *flags):
        folder.mkdir()
        self.dust, self.db, self.log = dust, folder / "app.db", folder / "log"
        self.address = f"{HOST_IP}:{port}"
        with self.log.open("w") as log:
            self.process = subprocess.Popen([dust, "serve", self.db, "--bind", self.address, *FLAGS, *flags],
                                            env=child_env(), stdin=subprocess.DEVNULL, stdout=log, stderr=log)

    def wait(self):
        wait_until("the member is ready", lambda: attempt(self.dust, "ready", self.db).returncode == 0, PATIENCE, 0.2)

    def rows(self, *args):
        return json.loads(run(self.dust, *args, self.db, "--json", timeout=PATIENCE))

    def sql(self, text):
        """The first column."""
        return [next(iter(row.values())) for row in self.rows("sql", text, "--consistency", "linearizable")]


class ArmShell(Process):
    """The unchanged sqlite3 shell under `dust run`, which is also the member."""

    def __init__(self, join):
        super().__init__("exec " + shlex.join([
            "dust", "run", "--db", ARM_DB, "--bind", f"{GUEST_IP}:4001", "--join", join, "--keyfile", "/key", *FLAGS,
            "--", "sqlite3", "-cmd", ".timeout 300000", ARM_DB]))

    def attempt(self, text):
        """The lines that it prints, or None after an error, which makes the shell skip the rest of the line."""
        self.send(f"{text}; SELECT 'succeeded';\n.print done")
        lines = []
        while (line := self.output.readline()) != "done\n":
            assert line, f"the shell has ended at: {text}"
            lines.append(line.rstrip("\n"))
        return lines[:-1] if lines[-1:] == ["succeeded"] else None

    def sql(self, text):
        lines = self.attempt(text)
        assert lines is not None, f"failed: {text}"
        return lines

    def wait_for(self, query, lines):
        """A linearizable read would give up if this slow member needs more than some seconds to catch up."""
        wait_until(f"{query} gives {lines}", lambda: self.sql(query) == lines, PATIENCE, 0.5)

    def set_journal_mode(self, mode):
        """SQLite does not call the busy handler for this, so the change is repeated if the write lock comes late."""
        wait_until(f"the mode is {mode}", lambda: self.attempt(f"PRAGMA journal_mode = {mode}") == [mode], PATIENCE)

    def end(self):
        self.send(".quit")
        assert self.output.read() == ""


@pytest.fixture
def requirements():
    if platform.machine() != "x86_64":
        pytest.skip("needs an x86-64 processor")
    if obstacle := fresh_root.obstacle():
        pytest.skip(obstacle)
    if not Path("/dev/net/tun").exists():
        pytest.skip("needs /dev/net/tun")


@pytest.fixture
def commands(requirements, static_command):
    """Everything that needs the network."""
    run(ROOT / "tools/dev/fetch-arm-system", timeout=1800)
    return {arch: static_command(arch) for arch in ("x86_64", "aarch64")}


@pytest.fixture
def key(commands, tmp_path):
    run(commands["x86_64"], "key", tmp_path / "key")
    return tmp_path / "key"


@pytest.fixture
def machine(commands, key, only_loopback, tmp_path):
    machine = ArmEmulator(tmp_path, {"/bin/dust": commands["aarch64"], "/key": key})
    try:
        machine.boot()
        yield machine
    finally:
        machine.kill()
        print(f"--- the console\n{machine.console.read_text(errors='replace')}")
        machine.disk.unlink()
        machine.initramfs.unlink()


@pytest.fixture
def x86(commands, key, machine, tmp_path):
    """One member has the static command, and the other the ordinary one."""
    members = []
    try:
        members.append(X86Member(commands["x86_64"], tmp_path / "static", 4001, "--keyfile", key))
        members[0].wait()
        members.append(X86Member(DUST, tmp_path / "ordinary", 4002, "--keyfile", key, "--join", members[0].address))
        members[1].wait()
        yield members
    finally:
        for member in members:
            member.process.kill()
            member.process.wait()
            print(f"--- {member.address}\n{member.log.read_text()}")


def large_insert(origin):
    return (f"WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < {LARGE_ROWS}) "
            f"INSERT INTO t(origin, body) SELECT '{origin}', randomblob(3000) FROM n")


def arm_status(machine):
    """From a second process, which attaches to the member."""
    return {row["name"]: row["value"] for row in json.loads(machine.run(f"dust status {ARM_DB} --json"))}


def is_leader_after_transfer(machine, other):
    """A transfer is given up if the member is too slow to take over."""
    attempt(other.dust, "transfer", arm_status(machine)["id"], other.db, timeout=PATIENCE)
    return arm_status(machine)["role"] == "leader"


def assert_uses_the_view(machine):
    pid = int(machine.run("pidof sqlite3"))
    maps = machine.run(f"cat /proc/{pid}/maps")
    assert "libdust.so" not in maps and "dust-retry" in maps
    assert "Seccomp:\t2\n" in machine.run(f"cat /proc/{pid}/status")


def assert_writes_go_both_ways(shell, x86, mode):
    shell.set_journal_mode(mode)
    count = f"SELECT count(*) FROM t WHERE origin = '%s {mode}'"

    shell.sql(f"INSERT INTO t(origin) VALUES ('arm {mode}')")
    assert x86[0].sql(count % "arm") == [1]
    x86[0].sql(f"INSERT INTO t(origin) VALUES ('x86 {mode}')")
    shell.wait_for(count % "x86", ["1"])

    shell.sql(large_insert(f"arm {mode}"))
    assert x86[1].sql(count % "arm") == [1 + LARGE_ROWS]
    x86[1].sql(large_insert(f"x86 {mode}"))
    shell.wait_for(count % "x86", [str(1 + LARGE_ROWS)])


def kill_while_writing(machine, shell):
    """Returns the numbers of the commits that the shell has acknowledged."""
    planned = 1000
    shell.send("\n".join(f"INSERT INTO acknowledged VALUES ({n}); SELECT {n};" for n in range(planned)))
    lines = [shell.output.readline() for _ in range(50)]
    machine.kill()
    shell.socket.shutdown(socket.SHUT_RD)
    lines += [line for line in shell.output if line.endswith("\n")]
    assert len(lines) < planned, "the shell had finished before the kill"
    return [int(line) for line in lines]


def test_program_on_arm_in_a_cluster_with_x86(machine, x86):
    assert machine.run("uname -m") == "aarch64\n"
    assert int(machine.run("awk '/^KernelPageSize/ { print $2 * 1024; exit }' /proc/self/smaps")) == 16384

    x86[0].sql("CREATE TABLE t(id INTEGER PRIMARY KEY, origin, body); CREATE TABLE acknowledged(n)")
    shell = ArmShell(x86[0].address)
    shell.wait_for("SELECT count(*) FROM sqlite_schema", ["2"])
    assert_uses_the_view(machine)
    wait_until("three voters", lambda: [m["role"] for m in x86[0].rows("members")] == ["voter"] * 3, PATIENCE, 0.2)
    for mode in ("delete", "wal"):
        assert_writes_go_both_ways(shell, x86, mode)

    # Other processes attach to the member, and share its pages.
    machine.run(f"dust sql \"INSERT INTO t(origin) VALUES ('attached')\" {ARM_DB} --timeout 300s")
    assert shell.sql("SELECT count(*) FROM t WHERE origin = 'attached'") == ["1"]
    assert machine.run(f'dust run -- sqlite3 {ARM_DB} "SELECT count(*) FROM t"') == f"{4 * (1 + LARGE_ROWS) + 1}\n"

    wait_until("the Arm member leads", lambda: is_leader_after_transfer(machine, x86[0]), PATIENCE)
    acknowledged = kill_while_writing(machine, shell)
    shell.close()
    for member in x86:
        assert set(acknowledged) <= set(member.sql("SELECT n FROM acknowledged"))
    x86[0].sql("INSERT INTO t(origin) VALUES ('without arm')")

    machine.boot()
    shell = ArmShell(x86[0].address)
    shell.wait_for("SELECT count(*) FROM t WHERE origin = 'without arm'", ["1"])
    assert shell.sql("SELECT n FROM acknowledged") == [str(n) for n in x86[0].sql("SELECT n FROM acknowledged")]
    shell.sql("UPDATE t SET body = 'seen by arm' WHERE origin = 'without arm'")
    for member in x86:
        assert member.sql("SELECT body FROM t WHERE origin = 'without arm'") == ["seen by arm"]
    assert shell.sql("PRAGMA integrity_check") == ["ok"]
    digest = shell.sql(DIGEST)

    shell.end()
    shell.close()
    for member in x86:
        member.process.terminate()
        assert member.process.wait(PATIENCE) == 0
    sums = [hashlib.sha256(member.db.read_bytes()).hexdigest() for member in x86]
    assert sums == [machine.run(f"sha256sum {ARM_DB}").split()[0]] * 2
    assert run("sqlite3", f"file:{x86[0].db}?immutable=1", DIGEST).splitlines() == digest
