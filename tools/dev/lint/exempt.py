"""The list of files that the linters leave alone, and the rules that let it only shrink.

An entry is identified by its origin, the file's path at the baseline commit. Moving a file changes the entry's current
path and keeps its origin, so a move does not count as an addition.
"""
from collections import Counter
from dataclasses import dataclass, field

from outcome import Outcome
from tree import Tree

LIST = "tools/dev/lint/exempt.txt"


@dataclass(frozen=True)
class Entry:
    line: int
    path: str
    origin: str


@dataclass
class ExemptList:
    baseline: str = ""
    entries: list[Entry] = field(default_factory=list)
    malformed: list[int] = field(default_factory=list)  # line numbers


def parse(text: str) -> ExemptList:
    result = ExemptList()
    for number, line in enumerate(text.splitlines(), 1):
        words = line.partition("#")[0].split()
        if len(words) > 2:
            result.malformed.append(number)
        elif len(words) == 2 and words[0] == "baseline:":
            result.baseline = words[1]
        elif words:
            result.entries.append(Entry(number, words[0], words[-1]))
    return result


def load(tree: Tree) -> ExemptList:
    return parse((tree.root / LIST).read_text())


def check_entries(tree: Tree, exempt: ExemptList) -> Outcome:
    """The rules that need no history."""
    findings = [f"{LIST}:{line}: expected a path, or a path and its origin" for line in exempt.malformed]
    if not exempt.baseline:
        findings.append(f"{LIST}: the line 'baseline: COMMIT' is missing")
    origins = Counter(entry.origin for entry in exempt.entries)
    paths = Counter(entry.path for entry in exempt.entries)
    for entry in exempt.entries:
        where = f"{LIST}:{entry.line}"
        if not (tree.root / entry.path).is_file():
            findings.append(f"{where}: {entry.path} does not exist. Remove the line or, if the file was moved, "
                            f"change it to 'NEW_PATH {entry.origin}'")
        elif tree.language(entry.path) is None:
            findings.append(f"{where}: no linter reads {entry.path}. Remove the line")
        if origins[entry.origin] > 1:
            findings.append(f"{where}: the origin {entry.origin} is used twice. Only one file can inherit an exemption")
        elif paths[entry.path] > 1:
            findings.append(f"{where}: {entry.path} is listed twice. Remove one line")
    return Outcome("exempt-entries", findings)


def check_origins(tree: Tree, exempt: ExemptList) -> Outcome:
    """Every origin existed at the baseline commit."""
    listing = tree.git("ls-tree", "-r", "-z", "--name-only", exempt.baseline) if tree.has_git else None
    if listing is None:
        return Outcome("exempt-origins", skipped=f"this copy lacks commit {exempt.baseline[:7]} "
                                                 "(a shallow clone, or no git history)")
    existed = set(listing.split("\0"))
    return Outcome("exempt-origins", [
        f"{LIST}:{entry.line}: {entry.origin} did not exist at {exempt.baseline[:7]}. New files cannot be exempt: "
        "remove the line and fix the file's findings"
        for entry in exempt.entries if entry.origin not in existed])


def check_history(tree: Tree, exempt: ExemptList) -> Outcome:
    """Every origin is in every committed version of the list. A shallow clone checks the versions that it has."""
    commits = tree.git("log", "--full-history", "--format=%h", "--", LIST) if tree.has_git else None
    if commits is None:
        return Outcome("exempt-history", skipped="this copy has no git history")
    findings: dict[str, str] = {}  # by origin, so that each is reported once
    for commit in commits.split():
        text = tree.git("show", f"{commit}:{LIST}")
        if text is None:  # the commit deleted the list
            continue
        earlier = parse(text)
        if earlier.baseline != exempt.baseline:
            findings[""] = f"{LIST}: the baseline differs from the one in commit {commit}. Restore {earlier.baseline}"
        allowed = {entry.origin for entry in earlier.entries}
        for entry in exempt.entries:
            if entry.origin not in allowed:
                findings[entry.origin] = (f"{LIST}:{entry.line}: {entry.path} was added: commit {commit} does not list "
                                          "it. The list can only shrink: remove the line and fix the file's findings")
    return Outcome("exempt-history", list(findings.values()))
