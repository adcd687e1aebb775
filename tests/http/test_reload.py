"""New users and certificates, without a restart."""
import json
import os
import signal
import ssl
import subprocess
import tempfile
from pathlib import Path

import pytest

import tool
from api import Server
from cluster import address, wait_until
from proxy import certificate


def said(server, text):
    wait_until("it logs " + text, lambda: text in server.log() or not server.alive())
    assert server.alive(), server.log()


def users(name):
    return json.dumps([{"username": name, "password": "secret", "perms": ["all"]}])


def may(server, name):
    return server.get("/db/query?q=SELECT+1", login=name + ":secret").status == 200


@pytest.fixture
def guarded(box):
    Path(box.path("users.json")).write_text(users("ann"))
    return Server(box, flags=["--auth", box.path("users.json")]).up()


def test_sighup_reloads_the_users(box, guarded):
    kept = guarded.connect()
    assert guarded.get("/status", login="ann:secret", connection=kept).status == 200
    Path(box.path("users.json")).write_text(users("bob"))
    guarded.p.send_signal(signal.SIGHUP)
    said(guarded, "reloaded the users")
    assert may(guarded, "bob") and not may(guarded, "ann")
    assert guarded.get("/status", login="ann:secret", connection=kept).status == 401


def test_a_password_for_everybody_gets_a_warning(box, guarded):
    assert "is ignored" not in guarded.log()
    Path(box.path("users.json")).write_text(users("*"))
    guarded.p.send_signal(signal.SIGHUP)
    said(guarded, "is ignored, so anybody has its permissions")


def test_a_users_file_that_others_can_read_gets_a_warning_and_one_that_they_can_write_is_refused(box, guarded):
    def reload_public_file(folder_mode, login):
        os.chmod(folder, folder_mode)
        public.write_text(users(login))
        guarded.p.send_signal(signal.SIGHUP)
        wait_until("it has the new users", lambda: may(guarded, login))

    with tempfile.TemporaryDirectory(dir="/tmp") as folder:
        public = Path(folder, "users.json")
        public.touch()
        public.chmod(0o644)
        os.unlink(box.path("users.json"))
        os.symlink(public, box.path("users.json"))
        before = len(guarded.log())
        reload_public_file(0o700, "bob")
        reload_public_file(0o700, "cy")
        assert "can read the passwords" not in guarded.log()[before:]
        reload_public_file(0o755, "di")
        wait_until("it warns", lambda: "can read the passwords" in guarded.log()[before:])

        public.chmod(0o666)
        assert "chmod 600" in tool.run("serve", box.path("new.db"), "--bind", address(), "--http", address(),
                                       "--auth", str(public), code=1)


@pytest.mark.parametrize("harm, cause", [
    (lambda file: file.write_text(users("bob")[:-9]), "not a JSON array"),
    (lambda file: file.write_text(""), "not a JSON array"),
    (Path.unlink, "No such file"),
    (lambda file: (file.unlink(), os.mkfifo(file)), "not a regular file"),
    (lambda file: (file.write_text(users("bob")), file.chmod(0o666)), "can write to"),
], ids=["half", "empty", "missing", "pipe", "writable"])
def test_a_broken_users_file_changes_nothing(box, guarded, harm, cause):
    harm(Path(box.path("users.json")))
    guarded.p.send_signal(signal.SIGHUP)
    said(guarded, "keeping the old users")
    assert cause in guarded.log()
    assert may(guarded, "ann") and not may(guarded, "bob")


class Secure(Server):
    """`old` and `new` are the texts of a certificate and its key. It starts with the old ones."""

    def __init__(self, box):
        self.old, self.new = ([Path(f).read_text() for f in certificate(box, name)] for name in ("server", "new"))
        self.cert, self.key = Path(box.path("server.crt")), Path(box.path("server.key"))
        super().__init__(box, flags=["--http-cert", self.cert, "--http-key", self.key],
                         tls=ssl.create_default_context(cadata=self.old[0] + self.new[0]))

    def shown(self):
        return ssl.get_server_certificate(("127.0.0.1", self.port))


@pytest.mark.parametrize("with_signal", [True, False])
def test_a_renewed_certificate_is_served(box, with_signal):
    server = Secure(box).up()
    kept = server.connect()
    assert server.get("/status", connection=kept).status == 200 and server.shown() == server.old[0]
    server.cert.write_text(server.new[0])
    server.key.write_text(server.new[1])
    if with_signal:
        server.p.send_signal(signal.SIGHUP)
    said(server, "reloaded the certificate")
    assert server.shown() == server.new[0]
    assert server.get("/status", connection=kept).status == 200 and server.get("/status").status == 200
    assert server.stop() == 0


def test_a_renewal_by_symbolic_links_is_noticed_with_its_chain(box):
    server = Secure(box).up()
    Path(box.path("new.crt")).write_text(server.new[0] + server.old[0])
    for file in server.cert, server.key:
        os.symlink("new" + file.suffix, box.path("link"))
        os.replace(box.path("link"), file)
    said(server, "reloaded the certificate")
    assert server.shown() == server.new[0]


def test_an_expired_certificate_replaces_none(box):
    server = Secure(box).up()
    subprocess.run(["openssl", "x509", "-in", server.cert, "-signkey", server.key, "-days", "0", "-out",
                    box.path("expired.crt")], check=True, capture_output=True)
    os.replace(box.path("expired.crt"), server.cert)
    said(server, "keeping the old certificate")
    assert "has expired" in server.log() and server.shown() == server.old[0]


@pytest.mark.parametrize("harm", ["other key", "half", "half a chain", "missing"])
def test_an_unfinished_renewal_keeps_the_old_certificate(box, harm):
    server = Secure(box).up()
    cert, key = server.new
    server.cert.write_text({"half": cert[:300], "half a chain": cert + server.old[0][:300]}.get(harm, cert))
    if harm == "missing":
        server.key.unlink()
    elif harm != "other key":
        server.key.write_text(key)
    said(server, "keeping the old certificate")
    assert {"other key": "do not match", "missing": "No such file"}.get(harm, "incomplete") in server.log()
    assert server.shown() == server.old[0]
    server.cert.write_text(cert)
    server.key.write_text(key)
    said(server, "reloaded the certificate")
    assert server.shown() == server.new[0]
