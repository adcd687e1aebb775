"""Reads the manual's Markdown: its pages, headings, code blocks and tables."""
import re
from pathlib import Path
from typing import Iterator, NamedTuple

ROOT = Path(__file__).resolve().parents[2]
README = ROOT / "README.md"
PAGES = [README, ROOT / "ARCHITECTURE.md", ROOT / "TESTING.md", *sorted((ROOT / "docs").glob("*.md"))]

FENCE = re.compile(r"^```(\w*)\n(.*?)^```$", re.MULTILINE | re.DOTALL)
HEADING = re.compile(r"^(#+) (.+)$", re.MULTILINE)


class Block(NamedTuple):
    """A fenced code block, and the heading that it stands under."""

    heading: str
    language: str
    text: str


def prose(text: str) -> str:
    """The text without its code blocks."""
    return FENCE.sub("", text)


def headings(text: str) -> list[str]:
    return [title for _, title in HEADING.findall(prose(text))]


def blocks(text: str) -> Iterator[Block]:
    for match in FENCE.finditer(text):
        yield Block(headings(text[:match.start()])[-1], match[1], match[2])


def section(text: str, title: str) -> str:
    """The prose under a heading, with its sub-sections. Backticks in the heading are ignored."""
    text = prose(text)
    found = list(HEADING.finditer(text))
    for i, start in enumerate(found):
        if start[2].replace("`", "") == title:
            ends = [h.start() for h in found[i + 1:] if len(h[1]) <= len(start[1])]
            return text[start.end():ends[0] if ends else len(text)]
    raise LookupError(f"there is no heading {title!r}")


def table_rows(text: str) -> Iterator[list[str]]:
    """The cells of each table row in the text."""
    for line in text.splitlines():
        if line.startswith("|"):
            yield [cell.strip() for cell in re.split(r"(?<!\\)\|", line)[1:-1]]


def links(page: Path) -> Iterator[tuple[Path, str]]:
    """(file, anchor) of each link or image that points into the repository."""
    for target in re.findall(r"\]\(([^)\s]+)\)", prose(page.read_text())):
        if "://" not in target:
            path, _, anchor = target.partition("#")
            yield (page.parent / path).resolve() if path else page, anchor


def anchors(page: Path) -> set[str]:
    """The anchors that GitHub gives to the page's headings."""
    return {re.sub(r"[^\w -]", "", title.lower()).replace(" ", "-") for title in headings(page.read_text())}


def broken_links(page: Path) -> list[str]:
    return [f"{path}#{anchor}" for path, anchor in links(page)
            if not path.exists() or (anchor and anchor not in anchors(path))]


def faults_of_installed_manual(folder: Path) -> list[str]:
    """The pages that a copy of the manual lacks, and its links that lead nowhere."""
    installed = sorted(folder.rglob("*.md"))
    missing = [page.name for page in PAGES if folder / page.relative_to(ROOT) not in installed]
    return missing + [link for page in installed for link in broken_links(page)]
