"""Checks the #include lines of the library and the tools against the order of their folders.

The check reads text and does not preprocess it, so it also sees includes that an #if leaves out of this build.
"""
import os
import re
from collections.abc import Iterator

from folders import LIST, Folders
from outcome import Outcome
from tree import Tree

COMMENT_OR_LITERAL = re.compile(r"""/\*.*?\*/|//[^\n]*|"(?:\\.|[^"\\\n])*"|'(?:\\.|[^'\\\n])*'""", re.S)
INCLUDE = re.compile(r"\s*#\s*include(?:_next)?\b\s*(.*)")
HEADER_NAME = re.compile(r'"([^"]+)"|<([^>]+)>')


def _blank_comment(match: re.Match[str]) -> str:
    text = match.group()
    return " " + "\n" * text.count("\n") if text.startswith("/") else text


def _includes_of(text: str) -> Iterator[tuple[int, str]]:
    """The line number and the operand of each #include outside comments."""
    for number, line in enumerate(COMMENT_OR_LITERAL.sub(_blank_comment, text).split("\n"), 1):
        if match := INCLUDE.match(line):
            yield number, match.group(1).strip()


def _resolve(tree: Tree, path: str, name: str, quoted: bool) -> str | None:
    """The project file that an include names, or None for a system header."""
    # meson puts the folder of a target's meson.build (vfs/, raft/ or ext/) on the include path, besides the root.
    bases = ([os.path.dirname(path)] if quoted else []) + [path.split("/")[0], ""]
    for base in bases:
        target = tree.relative(os.path.join(base, name))
        if not target.startswith("../") and (tree.root / target).is_file():
            return target
    return None


def _problem(tree: Tree, folders: Folders, path: str, operand: str) -> str | None:
    """What is wrong with one include of the file `path`, with the remedy."""
    match = HEADER_NAME.match(operand)
    if match is None:
        return f"cannot check '#include {operand}'. Name the header directly, not through a macro"
    quoted = match.group(1) is not None
    name = match.group(1) or match.group(2)
    target = _resolve(tree, path, name, quoted)
    if target is None:
        if quoted:
            return f'"{name}" is not a project file. Give the path from the top, or write <{name}> for a system header'
        return None
    if not folders.governs(target):
        return (f"includes {target}, which is outside the library and the tools. "
                f"Move what is needed into a folder listed in {LIST}")
    if folders.points_upward(path, target):
        return f"includes {target}, but {folders.explain(path, target)}"
    if target.endswith("_impl.h") and os.path.dirname(target) != os.path.dirname(path):
        return f"includes {target}, which is private to {os.path.dirname(target)}/. Use that folder's public headers"
    if not quoted or name != target:
        return f'write #include "{target}": project headers are named in quotes, by their path from the top'
    return None


def check(tree: Tree, folders: Folders, paths: list[str]) -> Outcome:
    """Checks the C files `paths`, exempt or not."""
    findings = []
    for path in filter(folders.governs, paths):
        if folders.rank(path) is None:
            findings.append(f"{path}:1: the folder {os.path.dirname(path)}/ is not in {LIST}. "
                            "Move the file to a listed folder, or add the folder at its place in the order")
        for number, operand in _includes_of((tree.root / path).read_text(errors="replace")):
            if problem := _problem(tree, folders, path, operand):
                findings.append(f"{path}:{number}: {problem}")
    return Outcome("includes", findings)
