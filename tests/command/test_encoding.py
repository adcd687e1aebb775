"""A file that is not UTF-8 is refused, with its name and the line."""
import os
import subprocess

import pytest

from cluster import SLOW, address, child_env
from tool import DUST, run


def save(path, content):
    with open(os.open(path, os.O_WRONLY | os.O_CREAT | os.O_TRUNC, 0o600), "wb") as out:
        out.write(content)
    return path


@pytest.mark.parametrize("encoding, line", [("cp1252", 2), ("utf-16", 1), ("utf-16-le", 1)])
def test_each_file(box, encoding, line):
    serve = ["serve", box.path("a.db"), "--bind", address()]
    path = box.path("typed")
    no_aws = {"HOME": box.path(""), "AWS_SHARED_CREDENTIALS_FILE": path, "AWS_EC2_METADATA_DISABLED": "true"}
    for text, args in [
            (f"--data {box.path('data')}\n--files-exclude Entwürfe\n", ["run", "--config", path, "true"]),
            ('[{"username": "a",\n"password": "grün"}]', [*serve, "--http", address(), "--auth", path]),
            (run("key") + "schlüssel\n", [*serve, "--keyfile", path]),
            ("[default]\naws_secret_access_key = grün\n", ["verify", f"s3://b/p?endpoint=http://{address()}"])]:
        save(path, text.encode(encoding))
        said = run(*args, code=None, env=no_aws)
        assert f"{path}, line {line}: the text is not UTF-8" in said, said
        assert ("UTF-16" in said) == (encoding == "utf-16")


def test_flags_may_name_a_file_that_exists(box):
    data = os.fsencode(box.path("")) + b"/caf\xe9"
    flags = save(box.path("app.flags"),
                 b"# f\xfcr alle\n--data %s/data  # gro\xdf\n--files-exclude Entw\xfc*\n--bind %s\n"
                 % (data, address().encode()))
    args = ["run", "--config", flags, "--no-restart", "true"]
    assert "line 2: the text is not UTF-8" in run(*args, code=2)
    os.makedirs(data + b"/data/mail")
    assert "line 3: the text is not UTF-8" in run(*args, code=2)
    os.mkdir(data + b"/data/mail/Entw\xfcrfe")
    done = subprocess.run([DUST, *args], capture_output=True, env=child_env(None), timeout=60 * SLOW, check=False)
    assert done.returncode == 0 and os.path.isdir(data + b"/data/.member-dust"), done.stderr


def test_flags_with_carriage_returns_alone(box):
    flags = save(box.path("app.flags"), b"# mine\r--data /srv/app\r")
    assert "line 1, has a carriage return" in run("run", "--config", flags, "true", code=2)


def test_a_username_with_a_stray_space(box):
    users = save(box.path("users.json"), b'[{"username": "app ", "password": "x"}]')
    said = run("serve", box.path("a.db"), "--bind", address(), "--http", address(), "--auth", users, code=None)
    assert '"app " begins or ends with a space' in said
