"""Where credentials come from, and how they are renewed. Every server is a stand-in on loopback."""
import json
import os
import pwd
import shlex
import signal
import sys
import threading
import time
from pathlib import Path

import pytest

from backups import (Daemon, archive_once, archiver, attempt, dust, insert, report, table_member, values,
                     wait_archived)
from cluster import SLOW, address, wait_until
from fake_credentials import ROLES, SECRET, Issuer

URL, ROLE = "s3://b/p", "arn:aws:iam::1:role/backup"
KEYS = f"aws_access_key_id = fixed\naws_secret_access_key = {SECRET}\n"
SOURCES = ["process", "container", "instance", "web identity", "role"]


@pytest.fixture
def issuer(fake_s3, monkeypatch):
    """There are no keys in the variables, and the bucket checks signatures."""
    fake_s3.accounts = {"fixed": (SECRET, None)}
    monkeypatch.delenv("AWS_ACCESS_KEY_ID")
    monkeypatch.delenv("AWS_SECRET_ACCESS_KEY")
    with Issuer(fake_s3) as server:
        monkeypatch.setenv("AWS_ENDPOINT_URL_STS", server.url)
        monkeypatch.setenv("AWS_EC2_METADATA_SERVICE_ENDPOINT", server.url + "/")
        yield server


def configure(text, variable="AWS_CONFIG_FILE"):
    """The file appears whole."""
    Path(os.environ[variable] + ".new").write_text(text)
    os.replace(os.environ[variable] + ".new", os.environ[variable])


def python(code):
    return shlex.join([sys.executable, "-c", code])


@pytest.fixture
def use(issuer, monkeypatch, tmp_path):
    """Sets up one source of temporary credentials."""
    def set_up(source):
        (tmp_path / "token").write_text(f"{SECRET}.web+token\n")
        if source == "process":
            configure("[default]\ncredential_process = " + python(
                f"import http.client as h; c = h.HTTPConnection('127.0.0.1', {issuer.server_port}); "
                "c.request('GET', '/process'); r = c.getresponse(); print(r.read().decode()); exit(r.status != 200)"))
        elif source == "container":
            monkeypatch.setenv("AWS_CONTAINER_CREDENTIALS_FULL_URI", f"{issuer.url}/v1?id={SECRET}")
            monkeypatch.setenv("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE", str(tmp_path / "token"))
        elif source == "instance":
            configure("[default]\ncredential_source = Ec2InstanceMetadata\n")
        elif source == "web identity":
            monkeypatch.setenv("AWS_WEB_IDENTITY_TOKEN_FILE", str(tmp_path / "token"))
            monkeypatch.setenv("AWS_ROLE_ARN", ROLE)
        else:
            configure(f"[default]\nrole_arn = {ROLE}\nsource_profile = keys\n[profile keys]\n{KEYS}")
    return set_up


def failure(url=URL, **env):
    done = attempt("verify", url, env=env)
    said = done.stdout + done.stderr
    assert done.returncode != 0 and SECRET not in said, said
    return said


def signer(issuer, url=URL, **env):
    """The key with which the empty bucket is listed."""
    assert "there is no archive" in failure(url, **env)
    return issuer.s3.signers[-1]


# ---- sources ----

@pytest.mark.parametrize("source", SOURCES)
def test_a_source_is_asked_once_by_each_command(box, issuer, use, source):
    use(source)
    a = table_member(box)
    insert(a, 1)
    archive_once(a, URL, "--to", "s3://b/second")
    assert len(issuer.issued) == 1
    assert values(box, URL) == [1] and len(issuer.issued) == 2


def test_tokens_are_sent_as_their_files_have_them(issuer, use):
    use("container")
    signer(issuer)
    assert issuer.requests[-1] == {"path": f"/v1?id={SECRET}", "authorization": f"{SECRET}.web+token"}
    signer(issuer, AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE="", AWS_CONTAINER_AUTHORIZATION_TOKEN="Basic x")
    assert issuer.requests[-1]["authorization"] == "Basic x"
    use("web identity")
    signer(issuer, AWS_ROLE_SESSION_NAME="night")
    assert issuer.requests[-1] == {
        "path": "/", "authorization": None, "Action": "AssumeRoleWithWebIdentity", "Version": "2011-06-15",
        "RoleArn": ROLE, "RoleSessionName": "night", "WebIdentityToken": f"{SECRET}.web+token"}


def test_byte_order_marks_are_ignored(issuer, use, tmp_path):
    keys = json.dumps({"Version": 1, "AccessKeyId": "fixed", "SecretAccessKey": SECRET})
    (tmp_path / "keys").write_text(keys, encoding="utf-8-sig")
    configure(f"[default]\ncredential_process = cat {tmp_path}/keys\n")
    assert signer(issuer) == "fixed"
    configure("")
    use("web identity")
    (tmp_path / "token").write_text("token\r\n", encoding="utf-8-sig")
    signer(issuer)
    assert issuer.requests[-1]["WebIdentityToken"] == "token"


def test_roles_are_assumed_in_a_row(issuer, tmp_path):
    (tmp_path / "token").write_text("token")
    configure("[default]\nrole_arn = last\nsource_profile = web\nexternal_id = a&b\nduration_seconds = 900\n"
              f"[profile web]\nrole_arn = first\nweb_identity_token_file = {tmp_path}/token\n"
              f"[profile own]\nrole_arn = own\nsource_profile = own\n{KEYS}"
              "[profile variables]\nrole_arn = r\ncredential_source = Environment\n")
    assert signer(issuer) == "temporary-2"
    first, last = issuer.requests
    assert (first["RoleArn"], last["RoleArn"], last["signer"]) == ("first", "last", "temporary-1")
    assert (last["ExternalId"], last["DurationSeconds"]) == ("a&b", "900")
    assert signer(issuer, AWS_PROFILE="own") == "temporary-3"
    assert signer(issuer, URL + "?profile=variables", AWS_ACCESS_KEY_ID="fixed",
                  AWS_SECRET_ACCESS_KEY=SECRET) == "temporary-4"


def test_fixed_keys_come_before_what_a_platform_offers(issuer, use):
    use("container")
    use("web identity")
    assert signer(issuer, AWS_ACCESS_KEY_ID="fixed", AWS_SECRET_ACCESS_KEY=SECRET) == "fixed"
    configure(f"[default]\n{KEYS}sso_session = written-by-another-program\n")
    assert signer(issuer) == "fixed" and issuer.requests == []


@pytest.mark.short
def test_the_instance_role_is_used_only_on_request(issuer):
    assert "credential_source=Ec2InstanceMetadata" in failure()
    asking = URL + "?credential_source=Ec2InstanceMetadata"
    assert "AWS_EC2_METADATA_DISABLED" in failure(asking, AWS_EC2_METADATA_DISABLED="true")
    assert issuer.requests == issuer.s3.requests == []
    assert signer(issuer, asking, AWS_ACCESS_KEY_ID="fixed", AWS_SECRET_ACCESS_KEY=SECRET) == "temporary-1"
    assert [request["path"] for request in issuer.requests] == ["/latest/api/token", ROLES, ROLES + "the-role"]


def test_the_home_directory_is_found_without_the_variable(issuer, monkeypatch, tmp_path):
    monkeypatch.delenv("HOME", raising=False)
    home = os.path.realpath(pwd.getpwuid(os.geteuid()).pw_dir)
    configure(f"[default]\n{KEYS}", "AWS_SHARED_CREDENTIALS_FILE")
    path = "~/" + os.path.relpath(tmp_path / "credentials", home)  # the user's own ~/.aws is left alone
    assert signer(issuer, AWS_SHARED_CREDENTIALS_FILE=path) == "fixed"
    assert f"{pwd.getpwuid(os.geteuid()).pw_dir}/absent" in failure(AWS_SHARED_CREDENTIALS_FILE="~/absent")


@pytest.mark.parametrize("profile, advice", [
    ("sso_session = work", "aws configure export-credentials --profile default"),
    ("sso_start_url = start", "aws configure export-credentials"),
    (f"role_arn = r\nsource_profile = default\nmfa_serial = m\n{KEYS}", "cannot ask for a code"),
    (f"role_arn = r\n{KEYS}", "exactly one of source_profile"),
    ("role_arn = r\nsource_profile = absent", 'no credentials in the AWS profile "absent"'),
    ("role_arn = r\nsource_profile = b\n[profile b]\nrole_arn = r\nsource_profile = default", "circle"),
    ("role_arn = r\nweb_identity_token_file = /absent", "cannot read the token file /absent"),
    ("role_arn = r\nweb_identity_token_file = /dev/null", "must hold one token"),
    ("web_identity_token_file = /dev/null", "Add role_arn"),
    ("credential_source = Ec2", "must be Ec2InstanceMetadata"),
    ("aws_access_key_id = id", "no secret access key"),
    (f"credential_process = /absent {SECRET}", "/absent: not found. Give the full path"),
    (f"credential_process = echo {SECRET}; echo 'Log in first.' >&2; exit 3", "exit status 3: Log in first. Run it"),
    (f"credential_process = echo SecretAccessKey={SECRET} >&2; exit 3", "exit status 3. Run it"),
    ("credential_process = kill -s KILL $$", "exit status 137"),
    ("credential_process = true", "is not JSON"),
    (f"credential_process = echo {SECRET}", "is not JSON"),
    (f"credential_process = yes {SECRET}", "prints more than 64 KiB"),
    *((f"credential_process = printf %s '{json.dumps({'AccessKeyId': 'id', 'SecretAccessKey': SECRET, **more})}'",
       advice)
      for more, advice in [({"Version": 2}, "unknown Version"), ({"SecretAccessKey": None}, "no secret access key"),
                           ({"Expiration": "soon"}, "must be a time"), ({"SessionToken": "a\r\nb: c"}, "one line"),
                           ({"SessionToken": "t" * 9000}, "less than 8192")]),
], ids=lambda text: text[:30])
def test_a_profile_that_cannot_be_obeyed_leads_to_no_other_identity(issuer, use, profile, advice):
    use("container")
    configure(f"[default]\n{profile}\n")
    assert advice in failure() and issuer.requests == issuer.s3.requests == []


def test_wrong_variables_are_named(issuer, use):
    use("container")
    assert 'the profile "absent"' in failure(AWS_PROFILE="absent")
    assert "AWS_SECRET_ACCESS_KEY" in failure(AWS_ACCESS_KEY_ID="id")
    assert "Set AWS_ROLE_ARN" in failure(AWS_WEB_IDENTITY_TOKEN_FILE="/dev/null")
    assert "one line" in failure(AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE="", AWS_CONTAINER_AUTHORIZATION_TOKEN="a\nb")
    not_loopback = issuer.url.replace("127.0.0.1", "0.0.0.0")  # yet it leads to the stand-in
    assert "unencrypted" in failure(AWS_CONTAINER_CREDENTIALS_FULL_URI=not_loopback)
    assert issuer.requests == issuer.s3.requests == []


@pytest.mark.parametrize("source", SOURCES[1:])
def test_a_refusal_by_the_source_is_final_and_shows_no_secret(issuer, use, source):
    use(source)
    quote = "" if source == "role" else f"{SECRET}.web+token"
    issuer.fault = lambda: (403, f"<Error><Code>AccessDenied</Code><Message>Not {quote}</Message></Error>".encode())
    assert "status 403" in failure() and len(issuer.requests) == 1


@pytest.mark.parametrize("source", SOURCES)
def test_a_source_that_is_briefly_down_is_asked_again(issuer, use, source):
    use(source)
    faults = [(503, "ServiceUnavailable")]
    issuer.fault = lambda: faults and faults.pop()
    assert signer(issuer) == "temporary-1" and not faults


# ---- renewal ----

def running_archiver(box):
    a = table_member(box)
    running = archiver(box, a, URL, "--archive-interval", "10ms")
    wait_archived(a, URL)
    return a, running


def write(a):
    insert(a, 1)
    wait_archived(a, URL)


def test_credentials_that_come_late_are_used_with_the_server_of_their_profile(box, issuer, monkeypatch):
    monkeypatch.delenv("AWS_ENDPOINT_URL")
    configure(f"[default]\nendpoint_url = http://{address()}\n")
    member = Daemon(box, "serve", box.path("a.db"), "--bind", address(), "--archive", URL).says("no credentials")
    dust("sql", "CREATE TABLE t(x)", box.path("a.db"))
    configure(f"[default]\nendpoint_url = {issuer.s3.url}\n{KEYS}")
    member.says("is complete").stop()
    assert values(box, URL) == []


def test_credentials_are_renewed_before_they_expire(box, issuer, use):
    use("web identity")
    issuer.life, asked = 6 * SLOW, []
    a, running = running_archiver(box)
    Path(os.environ["AWS_WEB_IDENTITY_TOKEN_FILE"] + ".new").write_text("rotated")
    os.replace(os.environ["AWS_WEB_IDENTITY_TOKEN_FILE"] + ".new", os.environ["AWS_WEB_IDENTITY_TOKEN_FILE"])
    issuer.fault = lambda: asked.append(time.monotonic())
    wait_until("two renewals", lambda: write(a) or len(asked) >= 2)
    assert issuer.life / 4 < asked[1] - asked[0] < issuer.life * 0.9
    assert issuer.requests[-1]["WebIdentityToken"] == "rotated" and report(a, URL)["errors"] == 0
    running.stop()


def test_credentials_serve_while_their_renewal_fails(box, issuer, use):
    use("container")
    issuer.life = 6 * SLOW
    a, running = running_archiver(box)
    issuer.fault, asked = lambda: (500, "Down"), len(issuer.requests)
    wait_until("renewals fail", lambda: write(a) or len(issuer.requests) > asked + 1)
    assert report(a, URL)["errors"] == 0
    insert(a, 1)
    wait_until("they expire", lambda: insert(a, 1) or "status 500" in (report(a, URL)["last_error"] or ""))
    assert len(issuer.requests) < asked + 25
    issuer.fault = lambda: None
    write(a)
    running.stop()


@pytest.mark.parametrize("refusal", [(400, "ExpiredToken"), (403, "InvalidAccessKeyId"), (403, "AccessDenied")])
@pytest.mark.parametrize("source", ["file", "process"])
def test_a_refused_request_is_repeated_with_new_credentials(box, issuer, use, source, refusal):
    def rewrite_file():
        keys = issuer.issue()
        configure(f"[default]\naws_access_key_id = {keys['AccessKeyId']}\naws_session_token = {keys['SessionToken']}\n"
                  f"aws_secret_access_key = {keys['SecretAccessKey']}\n", "AWS_SHARED_CREDENTIALS_FILE")

    issuer.s3.unknown_key = refusal
    rewrite_file() if source == "file" else use(source)
    a, running = running_archiver(box)
    rounds = 1 if (source, refusal[1]) == ("process", "AccessDenied") else 3  # that is worth one run a minute
    for _ in range(rounds):
        old = issuer.issued[-1]
        if source == "file":
            rewrite_file()
        del issuer.s3.accounts[old]
        write(a)
    assert report(a, URL)["errors"] == 0 and len(issuer.issued) == 1 + rounds
    running.stop()


def test_a_request_that_is_always_denied_does_not_renew_each_time(box, issuer, use):
    use("container")
    a, running = running_archiver(box)
    denied = []
    issuer.s3.fault = lambda method, key: method == "PUT" and (denied.append(key) or (403, "AccessDenied"))
    insert(a, 1)
    wait_until("several denials", lambda: len(denied) >= 4, 60)
    error = wait_until("it reports the error", lambda: report(a, URL)["last_error"])
    assert len(issuer.issued) == 2 and "Allow these credentials" in error
    running.kill9()


def test_credentials_that_seem_expired_are_left_to_the_server(box, issuer, use):
    use("container")
    issuer.life = -3600
    archive_once(table_member(box), URL)
    assert len(issuer.issued) == 1


def test_a_source_of_wrong_credentials_is_named(issuer, use):
    use("container")
    issuer.s3.fault = lambda method, key: (403, "InvalidAccessKeyId")
    assert "Check the credentials from the container's endpoint" in failure() and len(issuer.issued) == 2


# ---- the process, and stopping ----

def is_running(pid):
    try:
        return Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[0] != "Z"
    except (FileNotFoundError, ProcessLookupError):
        return False


def hanging_process(box, command):
    """Returns dust, and the ids of the shell and of its child."""
    pids = Path(box.path("pids"))
    configure(f"[default]\ncredential_process = trap '' TERM; sleep 600 & echo $$ $! >{pids}; wait\n")
    running = Daemon(box, *command)
    wait_until("the process runs", lambda: pids.exists() and pids.read_text().endswith("\n"))
    return running, pids.read_text().split()


def test_the_process_inherits_no_descriptor_and_no_signal_settings(box, issuer):
    found = Path(box.path("found"))
    configure("[default]\ncredential_process = exec " + python(
        "import os; fds = [n for n in range(1024) if os.path.exists(f'/proc/self/fd/{n}')]; "
        f"open('{found}', 'w').write(repr((fds, os.readlink('/proc/self/fd/0'))))"))
    with open(os.devnull) as inherited:
        attempt("verify", URL, pass_fds=[inherited.fileno()])
    assert found.read_text() == "([0, 1, 2], '/dev/null')"
    configure(f"[default]\ncredential_process = exec cp /proc/self/status {found}\n")
    Daemon(box, "serve", box.path("a.db"), "--bind", address(), "--archive", URL).says("is not JSON").kill9()
    wait_until("the last run has ended", lambda: "SigIgn" in found.read_text())
    status = dict(line.split(":", 1) for line in found.read_text().splitlines())
    assert int(status["SigBlk"], 16) == 0 and int(status["SigIgn"], 16) & 0x7fffffff == 0


@pytest.mark.parametrize("command, number", [("serve", signal.SIGTERM), ("serve", signal.SIGKILL),
                                             ("verify", signal.SIGTERM)])
def test_a_process_that_hangs_ends_with_dust(box, issuer, command, number):
    arguments = [box.path("a.db"), "--bind", address(), "--archive", URL] if command == "serve" else [URL]
    running, pids = hanging_process(box, [command, *arguments])
    running.p.send_signal(number)
    running.p.wait(9 * SLOW)  # systemd waits for 10 s
    wait_until("the processes are gone", lambda: not any(map(is_running, pids)))


def test_what_the_process_leaves_behind_is_not_waited_for(box, issuer):
    keys, gate = json.dumps({"Version": 1, "AccessKeyId": "fixed", "SecretAccessKey": SECRET}), box.path("gate")
    os.mkfifo(gate)
    configure(f"[default]\ncredential_process = cat {gate} & head -c 300000 /dev/zero >&2; echo '{keys}'\n")
    try:
        assert signer(issuer) == "fixed"
    finally:
        os.close(os.open(gate, os.O_RDWR))  # ends it


def test_a_source_that_hangs_does_not_hang_a_stop(box, issuer, use):
    use("container")
    go_on = threading.Event()
    issuer.fault = lambda: go_on.wait(60 * SLOW) and None
    member = Daemon(box, "serve", box.path("a.db"), "--bind", address(), "--archive", URL, "--archive", URL + "2")
    wait_until("the source is asked", lambda: issuer.requests)
    member.p.terminate()
    assert member.p.wait(9 * SLOW) == 0 and len(issuer.requests) == 1
    go_on.set()
