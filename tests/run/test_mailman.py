"""Mailman 3 runs by the lines of docs/recipes.md. Its master gives each runner an environment of its own.

A write is a post by a stranger, which the runner `in` holds for the moderator. Only the runners that this needs are
started."""
import contextlib
import os
import shutil
import smtplib
import subprocess
from pathlib import Path

import pytest

import tool
from cluster import SLOW, free_port, wait_until
from machines import Machine, Site, share_programs
from manual import blocks
from process_tree import is_running
from test_recipes import PAGE

pytestmark = [pytest.mark.skipif(os.geteuid() != 0, reason="to be another user takes root"), pytest.mark.other_users,
              pytest.mark.quiet,
              pytest.mark.skipif(not shutil.which("mailman"), reason="needs tools/dev/install-mailman")]

LIST = "notes@example.com"
UNUSED = "archive bounces command digest nntp out pipeline rest retry task virgin".split()
SETTINGS = """\
[mailman]
layout: here
[paths.here]
var_dir: {folder}/var
log_dir: {folder}/logs
pid_file: {folder}/master.pid
bin_dir: /usr/lib/mailman3/bin
[mta]
incoming: mailman.mta.null.NullMTA
lmtp_port: {port}
""" + "".join(f"[runner.{name}]\nstart: no\n" for name in UNUSED)


class MailmanMachine(Machine):
    def __init__(self, *place):
        super().__init__(*place)
        self.path, self.port = self.file("var/data/mailman.db"), free_port()
        (self.folder / "var").mkdir()
        self.prefix = ["setpriv", "--reuid", "list", "--regid", "list", "--clear-groups"]
        self.env = {**self.member_variables(), "DUST_KEYFILE": self.box.path("key"),
                    "MAILMAN_CONFIG_FILE": self.file("mailman.cfg"), "PATH": self.box.path("bin") + ":/usr/bin:/bin"}
        (self.folder / "mailman.cfg").write_text(SETTINGS.format(folder=self.folder, port=self.port))
        self.service, self.reload = [block.text for block in blocks(PAGE) if block.heading == "Mailman 3"]

    def command(self, lines):
        lines = lines.replace("/var/lib/mailman3", self.file("var")).replace("dust run", "exec dust run")
        return ["sh", "-ec", lines]

    def start(self):
        self.spawn(*self.command(self.service))

    def run_beside(self, line):
        self.output_of(*self.command(line))

    def runners(self):
        return [pid for pid in self.pids() if b"--runner=" in Path(f"/proc/{pid}/cmdline").read_bytes()]

    def answers(self):
        with contextlib.suppress(OSError), smtplib.LMTP("127.0.0.1", self.port, "localhost", timeout=60 * SLOW):
            return True

    def held(self):
        return [row["message_id"].strip("<>") for row in tool.as_json(
            "sql", "--consistency", "linearizable", "SELECT message_id FROM message ORDER BY id", self.path)]

    def post(self, name):
        with smtplib.LMTP("127.0.0.1", self.port, "localhost", timeout=60 * SLOW) as server:
            server.sendmail("ann@example.org", LIST, f"From: ann@example.org\nTo: {LIST}\nMessage-ID: <{name}>\n\nHi")
        wait_until("the post is held", lambda: name in self.held(), 120, 0.3)


@pytest.fixture
def machines(box, only_loopback):
    share_programs(box)
    tool.run("key", box.path("key"))
    with Site(box, "abc", MailmanMachine) as machines:
        subprocess.run(["chown", "-R", "list:list", box.dir], check=True)
        for machine in machines:
            machine.start()
        yield machines


def await_holder(machines):
    return wait_until("Mailman answers", lambda: [each for each in machines if each.answers()], 180, 0.2)[0]


@pytest.mark.long
def test_it_survives_a_kill_and_a_reload(machines):
    first = await_holder(machines)
    first.run_beside(first.reload.replace("restart", "create " + LIST))
    first.post("first")

    first.kill()
    second = await_holder(machines.besides(first))
    second.post("killed")
    first.start()

    runners = second.runners()
    assert len(runners) == 2
    second.run_beside(second.reload)
    wait_until("the former runners have gone", lambda: not any(map(is_running, runners)), 120)
    await_holder([second]).post("reloaded")

    for machine in machines:
        assert machine.held() == ["first", "killed", "reloaded"]
        assert tool.sql(machine.path, "PRAGMA integrity_check") == [["ok"]]
