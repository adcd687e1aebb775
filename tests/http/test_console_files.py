"""The console's files and headers, without a browser."""
import json
import re
from pathlib import Path

import pytest

from api import Server

FOLDER = Path(__file__).resolve().parents[2] / "tools/dust/http/console"
TYPES = {".html": "text/html; charset=utf-8", ".css": "text/css; charset=utf-8",
         ".js": "text/javascript; charset=utf-8", ".svg": "image/svg+xml"}
FILES = sorted(path for path in FOLDER.iterdir() if path.suffix in TYPES)


@pytest.mark.short
def test_every_file_is_served_with_its_type_and_a_strict_policy(server):
    assert len(FILES) > 10
    for name, path in [("", FOLDER / "index.html")] + [(path.name, path) for path in FILES]:
        response = server.get("/console/" + name)
        assert (response.status, response.body) == (200, path.read_bytes()), name
        assert response.headers["Content-Type"] == TYPES[path.suffix]
        assert response.headers["X-Content-Type-Options"] == "nosniff"
        policy = dict(rule.strip().split(" ", 1) for rule in response.headers["Content-Security-Policy"].split(";"))
        assert policy["default-src"] == policy["frame-ancestors"] == "'none'"
        assert policy["script-src"] == policy["style-src"] == policy["connect-src"] == "'self'"

    head = server.request("HEAD", "/console/")
    assert (head.status, int(head.headers["Content-Length"])) == (200, (FOLDER / "index.html").stat().st_size)
    for name in ["missing.js", "meson.build", "../console.c", "main.js/"]:
        assert server.get("/console/" + name).status == 404, name


def test_the_files_refer_only_to_each_other():
    text = "".join(path.read_text() for path in FILES)
    named = set(re.findall(r"""(?:src="|href="|from '\./|url\()([^"'#)][^"')]*)""", text))
    assert named == {path.name for path in FILES} - {"index.html"}


def test_a_logged_in_console_gets_403_for_a_missing_permission(box):
    users = Path(box.path("users.json"))
    users.write_text(json.dumps([{"username": "ann", "password": "secret", "perms": ["status"]}]))
    server = Server(box, flags=["--auth", users]).up()
    console = {"X-Requested-With": "dust-console"}
    assert server.get("/console/", login="ann:secret", headers=console).status == 403
    assert server.get("/console/", login="ann:wrong", headers=console).status == 401
    assert server.get("/console/", headers=console).status == 401
    assert server.get("/console/", login="ann:secret").status == 401
