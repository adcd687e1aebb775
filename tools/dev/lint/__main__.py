"""Lint the files that are not exempt, and check includes and calls against the order of the folders.

The last line is "N passed, N failed, N skipped", counting steps. README.md beside this file describes them.
"""
import argparse
import os
import sys
from collections import Counter
from collections.abc import Iterator
from pathlib import Path

import calls
import exempt
import includes
import linters
from folders import Folders
from outcome import Outcome
from tree import Tree


def steps(tree: Tree, named: list[str], tidy: str, has_analyzer: bool) -> Iterator[Outcome]:
    """Runs the steps, quickest first. With named files, the steps that concern the whole tree are left out."""
    exempt_list = exempt.load(tree)
    exempt_paths = {entry.path for entry in exempt_list.entries}
    folders = Folders(tree)
    languages = {path: tree.language(path) for path in named or tree.files()}

    def to_lint(language: str) -> list[str]:
        return [path for path in languages if languages[path] == language and path not in exempt_paths]

    if tidy == "only":
        yield linters.clang_tidy(tree, to_lint("c"), has_analyzer)
        return
    for path in named:
        if path in exempt_paths:
            print(f"note: {path} is exempt from the linters")
        elif languages[path] is None:
            print(f"note: no linter reads {path}")
    yield includes.check(tree, folders, [path for path in languages if languages[path] == "c"])
    if not named:
        yield exempt.check_entries(tree, exempt_list)
        yield exempt.check_origins(tree, exempt_list)
        yield exempt.check_history(tree, exempt_list)
        yield calls.check(tree, folders, tree.root / "build-assert")
    yield linters.clang_format(tree, to_lint("c"))
    yield linters.shellcheck(tree, to_lint("shell"))
    yield linters.eslint(tree, to_lint("javascript"))
    yield linters.flake8(tree, to_lint("python"))
    yield linters.mypy(tree, to_lint("python"))
    if tidy == "yes":
        yield linters.clang_tidy(tree, to_lint("c"), has_analyzer)


def main() -> int:
    parser = argparse.ArgumentParser(prog="tools/dev/lint", description=__doc__)
    parser.add_argument("files", nargs="*", metavar="FILE", help="check only these files (default: the whole tree)")
    parser.add_argument("--root", type=Path, default=Path(__file__).resolve().parents[3],
                        help="the top of the tree to check (default: this repository)")
    parser.add_argument("--tidy", choices=["yes", "no", "only"], default="yes",
                        help="whether to run clang-tidy, which takes most of the time (default: yes)")
    parser.add_argument("--no-analyzer", action="store_true",
                        help="leave out clang's static analyzer, which takes most of clang-tidy's time")
    args = parser.parse_args()
    tree = Tree(args.root)
    named = [tree.relative(os.path.realpath(name)) for name in args.files]
    for name, path in zip(args.files, named):
        if path.startswith("../") or not (tree.root / path).is_file():
            parser.error(f"{name} is not a file in {tree.root}")

    counts: Counter[str] = Counter()
    for outcome in steps(tree, named, args.tidy, not args.no_analyzer):
        counts[outcome.status] += 1
        for finding in outcome.findings:
            print(finding)
        reason = f": {outcome.skipped}" if outcome.skipped else ""
        print(f"{outcome.status.upper()} {outcome.step}{reason}", flush=True)
    print(f"{counts['passed']} passed, {counts['failed']} failed, {counts['skipped']} skipped")
    return 1 if counts["failed"] else 0


if __name__ == "__main__":
    sys.exit(main())
