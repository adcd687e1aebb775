"""Addresses, option values and key files as people type and save them."""
import os
import subprocess

import pytest

from cluster import address
from tool import run, status

pytestmark = pytest.mark.short

KEY = "dust-key-1:" + "0123456789abcdef" * 4


@pytest.mark.parametrize("form", [
    "A, A", "A A", "A;A;", "A,", " A \r\n", '"A,A"', "'A', 'A'", '["A", "A"]', "TCP://A/", "\ufeffA\r"])
def test_address_lists(box, form):
    first = box.member("first").create()
    w = box.worker()
    w.open(box.path("b.db"))
    own = address()
    typed = '"tcp://%s"\r' % own.replace("127.0.0.1", "LOCALHOST")
    assert w.one("SELECT dust_join(?, ?)", typed, form.replace("A", first.address)) == own
    assert first.one("SELECT count(*) FROM dust_members") == 2


@pytest.mark.parametrize("bind, join, cause", [
    ("http://127.0.0.1:1", "127.0.0.1:2", "plain TCP"), ("127.0.0.1:1,127.0.0.1:2", "127.0.0.1:3", "not a list"),
    ("127.0.0.1 :1", "127.0.0.1:2", "a space"), ("127.0.0.1:1\n", "127.0.0.1:2", "line break"),
    ("127.0.0.1:0", '"127.0.0.1:2', "quote"), ("127.0.0.1:0", "\u201c127.0.0.1:2\u201d", "not ASCII"),
    ("x:x" + "\u00e9" * 200, "127.0.0.1:2", "not ASCII"),
    ("127.0.0.1:0", " , ", "expected the address"), ("127.0.0.1:0", "127.0.0.1:2 " * 17, "more than 16")])
def test_bad_addresses_name_their_cause(box, bind, join, cause):
    w = box.worker()
    w.open(box.path("a.db"))
    assert cause in w.error("SELECT dust_join(?, ?)", bind, join).text


def test_letter_case(box):
    first = box.member("first").create()
    run("join", box.path("b.db"), "--bind", address(), "--join", first.address, "--role", "Standby")
    box.worker().open("file:%s?Bind=%s&JOIN=%s&role=STANDBY" % (box.path("c.db"), address(), first.address), uri=True)
    assert first.one("SELECT count(*) FROM dust_members WHERE role = 'standby'") == 2


def test_byte_order_marks_before_values(box):
    """As from $(cat FILE), if an editor on Windows has saved the file."""
    own, path, mark = address(), box.path("a.db"), "\ufeff"
    os.mkdir(box.path("archive"))
    run("start", path, "--bind", mark + own, "--keyfile", mark + box.make_key(), env={"DUST_TIMEOUT": mark + "20s"})
    run("sql", mark + "CREATE TABLE t(x)", path)
    run("archive", path, "--once", env={"DUST_ARCHIVE": mark + "file://" + box.path("archive")})
    assert status(path)["address"] == own and os.listdir(box.path("archive")) != []


def fingerprint(box, name, keyfile):
    run("start", box.path(name + ".db"), "--bind", address(), "--keyfile", keyfile, env={"HOME": box.dir})
    return status(box.path(name + ".db"))["key"]


def save(path, content, mode=0o600):
    with open(path, "wb") as f:
        f.write(content)
    os.chmod(path, mode)
    return path


def test_key_files(box):
    text = "# caf\u00e9\r\n\r\n" + KEY + "\r\n"
    forms = [text.encode(e) for e in ("utf-8-sig", "cp1252")]
    forms += [KEY.encode("utf-8-sig"), KEY.upper().encode(), ("# old\r \t'%s'\t\r" % KEY).encode()]
    clean = fingerprint(box, "clean", save(box.path("clean.key"), KEY.encode() + b"\n"))
    for i, form in enumerate(forms):
        assert fingerprint(box, str(i), save(box.path("%d.key" % i), form)) == clean, form
    assert fingerprint(box, "quoted", '"~/clean.key"\r') == clean


def test_key_on_a_read_only_mount(box):
    """A secret as Kubernetes mounts it: mode 0644, behind two symbolic links."""
    secret = box.path("secret")
    os.makedirs(secret + "/..version")
    save(secret + "/..version/key", KEY.encode(), 0o644)
    os.symlink("..version", secret + "/..data")
    os.symlink("..data/key", secret + "/key")
    assert "chmod 600" in run("start", box.path("a.db"), "--bind", address(), "--keyfile", secret + "/key", code=1)
    assert "is a directory" in run("start", box.path("a.db"), "--bind", address(), "--keyfile", secret, code=1)
    mount = subprocess.run(["mount", "--bind", "-o", "ro", secret, secret], capture_output=True, text=True)
    if mount.returncode != 0:
        pytest.skip("cannot mount: " + mount.stderr.strip())
    try:
        assert len(fingerprint(box, "a", secret + "/key")) == 6
    finally:
        subprocess.run(["umount", "-l", secret], check=True)
