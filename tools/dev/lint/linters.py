"""Runs the external linters. Their settings are in the usual files at the top of the tree."""
import os
import re
import shlex
from concurrent.futures import ThreadPoolExecutor

from outcome import Outcome
from tree import Tree

TIDY_FINDING = re.compile(r"^(?:(.+?):\d+:\d+: )?(?:warning|error|fatal error): ", re.M)
FORMAT_FINDING = re.compile(r"^(.+?):(\d+):\d+: (?:warning|error): code should be clang-formatted", re.M)
FEWER_PAGE_FAULTS = "GLIBC_TUNABLES=glibc.malloc.hugetlb=1:glibc.malloc.top_pad=16777216"  # a sixth of the time


def _findings_of(tree: Tree, command: list[str], paths: list[str]) -> list[str]:
    """The output of a linter that fails. No paths, no run: most linters would look for files by themselves."""
    if not paths:
        return []
    status, output = tree.run(*command, *paths)
    return [output.strip() or f"{command[0]} exited with status {status}"] if status != 0 else []


def clang_format(tree: Tree, paths: list[str]) -> Outcome:
    findings = _findings_of(tree, ["clang-format", "--dry-run", "--Werror", "--style=file"], paths)
    first_lines: dict[str, str] = {}
    for path, line in FORMAT_FINDING.findall("\n".join(findings)):
        first_lines.setdefault(path, line)
    short = [f"{path}:{line}: not formatted. Run: clang-format -i {path}" for path, line in first_lines.items()]
    return Outcome("clang-format", short or findings)


def _needs_cowsql(path: str) -> bool:
    return os.path.basename(os.path.dirname(path)) == "cowsql"


def _cowsql_flags(tree: Tree) -> list[str] | None:
    """The compiler flags that find the header of cowsql's raft, or None if it cannot be had."""
    status, folder = tree.run("tools/dev/fetch-cowsql")
    if status != 0:
        return None
    status, flags = tree.run("pkg-config", "--cflags", os.path.join(folder.strip(), "raft.pc"))
    return shlex.split(flags) if status == 0 else None


def _tidy_one(tree: Tree, path: str, checked: set[str], cowsql: list[str], options: list[str]) -> list[tuple[str, str]]:
    """The findings of one translation unit, each as (location and message, full text)."""
    # Flags come from compile_flags.txt and not from a build, so a file need not be in a meson list. A header is
    # compiled by itself, which also shows that it includes what it uses.
    flags = (tree.root / "compile_flags.txt").read_text().split() + (cowsql if _needs_cowsql(path) else [])
    status, output = tree.run("env", FEWER_PAGE_FAULTS, "clang-tidy", "--quiet", "--config-file=.clang-tidy",
                              *options, path, "--", *flags)
    starts = list(TIDY_FINDING.finditer(output))
    if status != 0 and not starts:
        return [(path, f"{path}: clang-tidy exited with status {status}\n{output.strip()}")]
    findings = []
    for start, end in zip(starts, [match.start() for match in starts[1:]] + [len(output)]):
        text = output[start.start():end].strip()
        location = start.group(1) or ""
        if location:
            text = tree.relative(location) + text[len(location):]
        headline = text.partition("\n")[0]
        # A compile error counts wherever it is, because it cuts the analysis of this file short.
        if not location or "[clang-diagnostic-error" in headline or tree.relative(location) in checked:
            findings.append((headline, text.replace(f"{tree.root}/", "")))
    return findings


def _is_checked_with_source(tree: Tree, path: str, checked: set[str]) -> bool:
    """A header that its source includes before anything else is compiled by itself there. The analyzer follows a
    header's functions only where they are called, so a header that defines some still needs its own run."""
    source = path.removesuffix(".h") + ".c"
    if source not in checked or re.search(r"\)\s*\{", (tree.root / path).read_text()):
        return False
    code = re.sub(r"/\*.*?\*/", "", (tree.root / source).read_text(), flags=re.S)
    return code.lstrip().startswith(f'#include "{path}"\n')


def clang_tidy(tree: Tree, paths: list[str], has_analyzer: bool) -> Outcome:
    """Reports only findings located in `paths`, so the exempt headers that they include are left alone."""
    cowsql = _cowsql_flags(tree) if any(map(_needs_cowsql, paths)) else []
    skipped = ""
    if cowsql is None:
        paths = [path for path in paths if not _needs_cowsql(path)]
        skipped = "the files for cowsql's raft were left out, because tools/dev/fetch-cowsql failed; the others passed"
    checked = set(paths)
    units = [path for path in paths if not _is_checked_with_source(tree, path, checked)]
    largest_first = sorted(units, key=lambda path: -(tree.root / path).stat().st_size)
    options = [] if has_analyzer else ["--checks=-clang-analyzer-*"]
    with ThreadPoolExecutor(len(os.sched_getaffinity(0))) as pool:
        results = pool.map(lambda path: _tidy_one(tree, path, checked, cowsql or [], options), largest_first)
        unique = dict(finding for findings in results for finding in findings)
    return Outcome("clang-tidy", [unique[headline] for headline in sorted(unique)], skipped)


def flake8(tree: Tree, paths: list[str]) -> Outcome:
    return Outcome("flake8", _findings_of(tree, ["/usr/bin/python3", "-m", "flake8"], paths))


def eslint(tree: Tree, paths: list[str]) -> Outcome:
    # Only Debian's own build of Node.js looks for Debian's modules by itself.
    command = ["env", "NODE_PATH=/usr/share/nodejs", "eslint", "--format=unix", "--max-warnings=0"]
    return Outcome("eslint", [text.replace(f"{tree.root}/", "") for text in _findings_of(tree, command, paths)])


def is_test(path: str) -> bool:
    """Tests need no type annotations. The modules in tests/lib/ are not tests: they run or support them."""
    return path.startswith("tests/") and not path.startswith("tests/lib/")


def mypy(tree: Tree, paths: list[str]) -> Outcome:
    # One run for each folder: scripts import their siblings by bare name, and two folders may use the same name.
    folders: dict[str, list[str]] = {}
    for path in paths:
        if not is_test(path):
            folders.setdefault(os.path.dirname(path), []).append(path)
    command = ["/usr/bin/python3", "-m", "mypy", "--config-file=mypy.ini"]
    return Outcome("mypy", [finding for group in folders.values() for finding in _findings_of(tree, command, group)])


def shellcheck(tree: Tree, paths: list[str]) -> Outcome:
    # --external-sources reads a sourced file for its definitions, and reports nothing in it.
    return Outcome("shellcheck", _findings_of(tree, ["shellcheck", "--format=gcc", "--external-sources"], paths))
