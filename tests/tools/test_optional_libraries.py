"""The build needs nothing of the libraries that docs/install.md calls optional, though they are here."""
import json
import re
import subprocess
from pathlib import Path

import pytest

from cluster import ROOT

HEADERS = {"http": r"microhttpd|gnutls/|json-c/|zlib\.h", "archive": r"curl/|zstd|nettle/"}
LIBRARIES = {"http": r"lib(microhttpd|gnutls|json-c|z)\.", "archive": r"lib(curl|zstd|nettle)\."}


def system_headers(sources):
    """All that these files include with <>, also through the project's headers, each with a file that does."""
    found, seen = {}, set()
    while sources:
        path = sources.pop()
        if path in seen or not path.exists():  # a generated file
            continue
        seen.add(path)
        for bracket, name in re.findall(r'^\s*#\s*include ([<"])([^>"]+)', path.read_text(), re.MULTILINE):
            if bracket == "<":
                found[name] = str(path)
            else:
                sources += [Path(ROOT) / name, path.parent / name]
    return found


@pytest.mark.parametrize("feature", HEADERS)
def test_build_without(tmp_path, feature):
    subprocess.run(["meson", "setup", str(tmp_path), ROOT, "-D%s=disabled" % feature], check=True, capture_output=True)
    commands = json.loads((tmp_path / "compile_commands.json").read_text())
    headers = system_headers([(tmp_path / command["file"]).resolve() for command in commands])
    assert "sqlite3.h" in headers
    assert {name: user for name, user in headers.items() if re.match(HEADERS[feature], name)} == {}
    assert re.findall(LIBRARIES[feature], (tmp_path / "build.ninja").read_text()) == []
