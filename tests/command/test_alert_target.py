"""The target of `dust doctor --alert`, by its test message, and the priorities of lines in the journal."""
import base64
import json
import os
import socket
import subprocess
from pathlib import Path

import pytest

from alert_receiver import SECRET, Receiver
from cluster import DUST, address, child_env, wait_until
from services import Service
from tool import run

ODD_NAME = "a&b <!channel> ``` $(touch made) {{.kind}}\r\nX-Tags: é\""


@pytest.fixture
def receiver():
    with Receiver() as server:
        yield server


def send_test(box, target, name="shop", code=0):
    os.makedirs(box.path(name), exist_ok=True)
    return run("doctor", box.path(name), env={"DUST_ALERT": target, "LIBDUST_ALERT_TEST": "1"}, code=code,
               cwd=box.path(""))


def test_one_request_suits_ntfy_and_slack(box, receiver):
    send_test(box, receiver.url.replace("://", "://:tk_token@"), ODD_NAME)
    request, = receiver.requests
    assert request.path == "/" + SECRET and request.headers["Content-Type"] == "application/json"
    assert base64.b64decode(request.headers["Authorization"].split()[1]) == b":tk_token"
    assert request.in_ntfy("X-Title") == f"Test for {ODD_NAME}, from {socket.gethostname()}"
    assert request.in_ntfy("X-Message") == "Alerts from this machine arrive here."
    assert request.headers.get_all("X-Tags") == ["bell"]
    before, inside, after = request.fields["text"].split("```")
    assert (before, after) == ("", "") and "a&amp;b &lt;!channel&gt;" in inside


def test_a_command_gets_the_text_as_data(box):
    send_test(box, 'cat >stdin; printf "%s|%s|%s" "$ALERT_KIND" "$ALERT_APPLICATION" "$DUST_ALERT" >given', ODD_NAME)
    assert Path(box.path("stdin")).read_bytes().decode().startswith(f"Test for {ODD_NAME}, from ")
    assert Path(box.path("given")).read_bytes().decode() == f"test|{ODD_NAME}|"
    assert not os.path.exists(box.path("made"))


def test_a_failure_names_its_cause_and_no_secret(box, receiver):
    receiver.status = 403
    for target, code, cause in [(receiver.url.replace("://", f"://user:{SECRET}@"), 1, "status 403"),
                                (f"http://{address()}/{SECRET}", 1, "connect"),
                                (f"http://127.0.0.1:port/{SECRET}", 2, "the URL must be"),
                                (f"127.0.0.1/{SECRET}", 2, "needs a command, or a URL"),
                                (f"localhost:1/{SECRET}", 2, "needs a command, or a URL"),
                                (f"echo no mail; exit 7 # {SECRET}", 1, "7: no mail")]:
        said = send_test(box, target, code=code)
        assert cause in said and SECRET not in said


def test_a_watcher_leaves_a_stopped_member_alone_and_ends_at_sigterm(box):
    run("start", box.path("a.db"), "--bind", address())
    watcher = Service(box, "doctor", box.path("a.db"), "--alert", "true").says("critical: This member is not running")
    assert "not running" in run("ready", box.path("a.db"), code=None)
    assert watcher.stop() == 0


def test_a_second_watcher_and_contradicting_flags_are_refused(box):
    Service(box, "serve", box.path("a.db"), "--bind", address()).up()
    Service(box, "doctor", box.path("a.db"), "--alert", "true").says("advice: ")
    assert "already" in run("doctor", box.path("a.db"), "--alert", "true", code=1)
    assert "--json" in run("doctor", box.path("a.db"), "--alert", "true", "--json", code=2)
    assert json.loads(run("doctor", box.path("a.db"), "--json", env={"DUST_ALERT": "true"}))


@pytest.mark.parametrize("log_format", ["text", "json"])
@pytest.mark.parametrize("is_journal", [True, False], ids=["journal", "file"])
def test_only_the_journal_gets_priorities(box, log_format, is_journal):
    """The command warns of a misspelled variable. The library and the archiver each have an error."""
    own, path = address(), Path(box.path("log"))
    Path(box.path("file")).touch()
    with path.open("w") as log:
        stat = os.fstat(log.fileno())
        env = {"JOURNAL_STREAM": f"{stat.st_dev}:{stat.st_ino + (not is_journal)}", "DUST_ELECTON": "1"}
        serve = subprocess.Popen([DUST, "serve", box.path("a.db"), "--bind", own, "--keyfile", box.make_key("a.key"),
                                  "--archive", "file://" + box.path("file/archive"), "--log-format", log_format],
                                 env=child_env(env), stderr=log)
    try:
        Service(box, "serve", box.path("b.db"), "--bind", address(), "--join", own, "--keyfile", box.make_key("b.key"))
        texts = "DUST_ELECTON", "ignored a message", "Not a directory", "leader: member"
        wait_until("it has logged them all", lambda: all(text in path.read_text() for text in texts), 60)
    finally:
        serve.kill()
        serve.wait()
    lines = [next(line for line in path.read_text().splitlines() if text in line) for text in texts]
    priorities = [line[:3] if line.startswith("<") else "" for line in lines]
    assert priorities == (["<4>", "<3>", "<3>", ""] if is_journal else 4 * [""]), lines
