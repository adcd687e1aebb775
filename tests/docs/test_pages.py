"""Checks that the manual's links, anchors and source paths lead somewhere, and that it stands alone."""
import re
import subprocess

import pytest

from manual import PAGES, README, ROOT, broken_links, faults_of_installed_manual, links, prose

# These are for maintainers. They may link to the manual, which does not link back.
FOLDER_PAGES = sorted(path for top in ("vfs", "raft", "ext", "tools", "tests") for path in (ROOT / top).rglob("*.md"))
# These cite source files by their full paths.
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


@pytest.mark.parametrize("page", sorted((ROOT / "docs").glob("*.md")), ids=lambda page: page.name)
def test_the_manual_links_to_no_page_for_maintainers(page):
    """What a user needs is in docs/. A link may still lead to a file that a user copies."""
    for_users = {README, ROOT / "CHANGELOG.md", ROOT / "SECURITY.md"}
    outside = {path for path, _ in links(page) if path.parent != ROOT / "docs"}
    assert sorted(path for path in outside - for_users if path.suffix == ".md" or path.is_dir()) == []


@pytest.mark.parametrize("name", ["README.md", "CHANGELOG.md", "SECURITY.md"])
def test_the_top_pages_lead_users_to_no_source_folder(name):
    assert broken_links(ROOT / name) == []
    assert [path for path, _ in links(ROOT / name) if path in FOLDER_PAGES] == []
