"""Checks that the manual's links, anchors and source paths lead somewhere, and that it stays short."""
import re
import subprocess

import pytest

from manual import PAGES, README, ROOT, broken_links, faults_of_installed_manual, links, prose

# The manual links to these for the design of each part, and they link back.
FOLDER_PAGES = sorted(path for top in ("vfs", "raft", "ext", "tools", "tests") for path in (ROOT / top).rglob("*.md"))
# These hold what the manual leaves to the source folders.
DETAILS = [page for page in FOLDER_PAGES if page.name not in ("README.md", "KNOWN-DEFECTS.md")]


@pytest.mark.parametrize("page", PAGES + FOLDER_PAGES, ids=lambda page: str(page.relative_to(ROOT)))
def test_links_resolve(page):
    assert broken_links(page) == []


def test_links_resolve_in_the_installed_manual(tmp_path):
    """The deb and the tarball get their manual from this script."""
    subprocess.run([ROOT / "tools/dev/packaging/copy-manual", tmp_path], check=True)
    assert faults_of_installed_manual(tmp_path) == []


@pytest.mark.parametrize("page", PAGES + DETAILS, ids=lambda page: str(page.relative_to(ROOT)))
def test_cited_source_paths_exist(page):
    cited = re.findall(r"`(?:\./)?((?:vfs|raft|ext|tools|tests|docs)/[^`\s:]*)", prose(page.read_text()))
    in_data_directory = {"raft/log-N", "raft/term", "raft/snapshot"}
    assert [path for path in cited if path not in in_data_directory and not any(ROOT.glob(path.rstrip("/")))] == []


def test_architecture_lists_every_source_folder():
    folders = {f"`{path.parent.relative_to(ROOT)}/`" for top in ("vfs", "raft", "ext")
               for path in (ROOT / top).rglob("*.[ch]")}
    assert len(folders) >= 25
    text = (ROOT / "ARCHITECTURE.md").read_text()
    assert sorted(folder for folder in folders if f"| {folder} |" not in text) == []


def test_readme_links_to_every_page():
    assert len(PAGES) >= 10
    assert set(PAGES) - {README} - {path for path, _ in links(README)} == set()


def test_readme_has_fewer_than_1000_words():
    assert len(README.read_text().split()) < 1000
