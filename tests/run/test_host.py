"""`dust serve` and every form of `dust run` host a member in the same way."""
import os
import re
import signal
from pathlib import Path

import pytest

import tool
from cluster import Process, address, wait_until
from process_tree import tree
from programs import said

FORMS = pytest.mark.parametrize("form", ["serve", "run", "run --lock app", "run --builtin-sqlite"])


def host(box, form, path, *flags):
    name, *way = form.split()
    words = [path, *flags] if name == "serve" else ["--db", path, *way, *flags, "--", "cat"]
    return Process(box, [tool.DUST, name, *words], name=form)


def is_ready(path):
    return not tool.run("ready", path, code=None)


@FORMS
def test_the_same_events_are_logged(box, form):
    own = address()
    first = host(box, form, box.path("a.db"), "--bind", own)
    said(first, "members: ")
    other = host(box, "serve", box.path("b.db"), "--bind", address(), "--join", own, "--role", "standby")
    said(first, "standby up")
    events = [re.sub(r"^\S+Z (dust: )?", "", line).strip() for line in first.stderr]
    assert {"this process hosts the member", "role: leader", "leader: member 1 (%s)" % own,
            "members: 1 (%s) voter up" % own} <= set(events) and "a.db: member 1, at " + own in "".join(events)
    other.kill9()
    said(first, "standby down")


@pytest.mark.skipif(os.geteuid() != 0, reason="to give a file away takes root")
@FORMS
def test_root_creates_the_file_for_the_owner_of_its_directory(box, form):
    os.mkdir(box.path("data"))
    os.chown(box.path("data"), 12345, 12345)
    host(box, form, box.path("data/app.db"), "--bind", address())
    wait_until("it runs", lambda: is_ready(box.path("data/app.db")))
    file = "-dust/placeholder" if form.startswith("run") else ""
    assert {os.stat(box.path("data/app.db" + suffix)).st_uid for suffix in (file, "-dust")} == {12345}


@FORMS
def test_it_can_be_started_again_at_once_after_a_kill(box, form):
    path = box.path("a.db")
    flags = ["--bind", address(), "--http", address(), "--changes", "--archive", "file://" + box.path("archive")]
    for _ in range(3):
        running = host(box, form, path, *flags)
        said(running, "this process hosts the member")
        running.p.send_signal(signal.SIGKILL)
        running.p.wait()
    wait_until("all have gone", lambda: not is_ready(path))


@pytest.mark.short
def test_a_lock_and_services_take_two_processes_besides_the_program(box):
    path = box.path("a.db")
    running = host(box, "run --lock app", path, "--bind", address(), "--http", address(), "--changes")
    wait_until("the program runs", lambda: len(tree(running.pid)) == 3 and
               Path("/proc/%d/comm" % tree(running.pid)[2]).read_text() == "cat\n")
    assert tool.status(path)["host_pid"] == running.pid
    assert running.end() == 0
