"""The C program of docs/clients.md, with the system's SQLite and with the amalgamation."""
import re
from pathlib import Path

import pytest

import better_sqlite3
from cluster import LIB
from manual import ROOT


@pytest.fixture(scope="module")
def amalgamation():
    """Debian has no package of it, but the driver that test_node.py installs has a copy."""
    return better_sqlite3.node_modules() / "better-sqlite3" / "deps" / "sqlite3"


@pytest.fixture
def reader(reader):
    """pkg-config finds the dust.pc that would be installed, with the folders of this build."""
    build = Path(LIB).parent
    text = (build / "meson-private" / "dust.pc").read_text()
    for name, folder in {"libdir": build, "includedir": ROOT / "ext"}.items():
        text = re.sub(rf"(?m)^{name}=.*", f"{name}={folder}", text)
    (reader.work / "dust.pc").write_text(text)
    reader.terminal.run('export PKG_CONFIG_PATH="$work"\n')
    return reader


def test_example(reader):
    reader.check_example("C", "from C")


@pytest.mark.long
def test_example_with_the_amalgamation(amalgamation, reader):
    reader.follow("C")
    for name in ("sqlite3.c", "sqlite3.h"):
        (reader.work / name).symlink_to(amalgamation / name)

    assert reader.follow("With the amalgamation").output == "from C\n"

    reader.expect_notes(["from a", "from C", "from C"])
    assert "libsqlite3" not in reader.terminal.run("ldd notes\n").output
