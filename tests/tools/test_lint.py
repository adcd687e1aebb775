"""tools/dev/lint on a scratch tree that has the project's lint settings: each kind of mistake fails its step."""
import re
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from cluster import SLOW

ROOT = Path(__file__).resolve().parents[2]
SETTINGS = [".clang-format", ".clang-tidy", ".flake8", ".gitignore", ".shellcheckrc", "compile_flags.txt", "mypy.ini",
            "tools/dev/lint/folders.txt", "tools/dust/http/console/.eslintrc.json"]
EXEMPT = "tools/dev/lint/exempt.txt"

MISFORMATTED_C = "int   answer(void) { return 42; }\n"
REDUNDANT_C = "static inline int same(int a)\n{\n    return a == a;\n}\n"
MISTYPED_PYTHON = 'def answer() -> int:\n    return "42"\n'
UNQUOTED_SHELL = "#!/bin/sh\nls $1\n"

# The files of the baseline commit. Each linter would report the ones named "old".
OLD_FILES = {
    "vfs/util/old.h": REDUNDANT_C + "int   low(void);\n",
    "vfs/util/old.c": MISFORMATTED_C,
    "vfs/store/store_impl.h": "int private_part(void);\n",
    "vfs/db/high.h": "int high(void);\n",
    "tests/support.h": "int support(void);\n",
    "tools/old.py": "import os\n" + MISTYPED_PYTHON,
    "tools/old": UNQUOTED_SHELL,
}


class Scratch:
    """A git repository with two commits: the baseline, and the list that exempts its files."""

    def __init__(self, root):
        self.root = root
        for name in SETTINGS:
            self.write(name, (ROOT / name).read_text())
        for name, text in OLD_FILES.items():
            self.write(name, text)
        self.git("init")
        self.commit()
        self.write(EXEMPT, "baseline: " + self.git("rev-parse", "HEAD") + "".join(name + "\n" for name in OLD_FILES))
        self.commit()

    def write(self, name, text):
        (self.root / name).parent.mkdir(parents=True, exist_ok=True)
        (self.root / name).write_text(text)

    def edit_list(self, old_line, new_lines):
        text = (self.root / EXEMPT).read_text()
        assert f"\n{old_line}\n" in text
        self.write(EXEMPT, text.replace(f"\n{old_line}\n", f"\n{new_lines}\n"))

    def git(self, *args):
        settings = ["-c", "user.name=test", "-c", "user.email=test@example.invalid", "-c", "commit.gpgsign=false"]
        return subprocess.run(["git", *settings, *args], cwd=self.root, check=True, capture_output=True,
                              text=True).stdout

    def commit(self):
        self.git("add", "--all")
        self.git("commit", "--message", "step")

    def lint(self, *files, failed=()):
        """Runs the lint, asserts that exactly the steps `failed` fail, and returns the output."""
        done = subprocess.run([sys.executable, "-B", ROOT / "tools/dev/lint", "--root", self.root, *files],
                              cwd=self.root, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True,
                              timeout=200 * SLOW)
        assert sorted(re.findall(r"^FAILED (\S+)", done.stdout, re.M)) == sorted(failed), done.stdout
        assert re.search(rf"^\d+ passed, {len(failed)} failed, \d+ skipped\n\Z", done.stdout, re.M), done.stdout
        assert done.returncode == (1 if failed else 0)
        return done.stdout


@pytest.fixture
def tree(tmp_path):
    return Scratch(tmp_path / "tree")


def test_exempt_files_are_left_alone_even_when_new_files_use_them(tree):
    tree.write("vfs/db/new.c", '#include "vfs/util/old.h"\n\nint high(void)\n{\n    return same(low());\n}\n')
    tree.write("tools/new.py", "import old\n\nprint(old.answer())\n")
    tree.write("tools/new", '#!/bin/sh\n# shellcheck source=old\n. "$(dirname "$0")/old"\n')
    tree.write("tests/test_new.py", "def test_needs_no_types():\n    assert 1 + 1 == 2\n")
    tree.write("build/ignored.c", MISFORMATTED_C)
    tree.lint()


def test_the_same_files_fail_once_they_are_not_exempt(tree):
    for name in OLD_FILES:
        tree.edit_list(name, "")
    tree.lint(failed=["clang-format", "clang-tidy", "flake8", "mypy", "shellcheck"])
    tree.lint("--tidy=no", failed=["clang-format", "flake8", "mypy", "shellcheck"])
    tree.lint("--tidy=only", failed=["clang-tidy"])


@pytest.mark.parametrize("name, text, step, finding", [
    ("vfs/util/new.c", MISFORMATTED_C, "clang-format", "Run: clang-format -i vfs/util/new.c"),
    ("vfs/util/new.h", REDUNDANT_C, "clang-tidy", "misc-redundant-expression"),
    ("vfs/util/new.c", "int read_null(void)\n{\n    int *p = 0;\n    return *p;\n}\n", "clang-tidy", "NullDereference"),
    ("vfs/util/new.h", "size_t needs_an_include(void);\n", "clang-tidy", "unknown type name"),
    ("tests/test_new.py", "import os\n", "flake8", "F401"),
    ("tests/test_new.py", "TEXT = '" + "x" * 112 + "'\n", "flake8", "121 > 120"),
    ("tools/new.py", MISTYPED_PYTHON, "mypy", "[return-value]"),
    ("tests/lib/new.py", "def untyped(x):\n    return x\n", "mypy", "[no-untyped-def]"),
    ("tools/new", "#!/usr/bin/env python3\n" + MISTYPED_PYTHON, "mypy", "[return-value]"),
    ("tools/new", UNQUOTED_SHELL, "shellcheck", "SC2086"),
    ("tools/new.sh", "# shellcheck shell=sh\nls $1\n", "shellcheck", "SC2086"),
    ("tools/dust/http/console/new.js", "document.body.innerHTML = location.hash;\n", "eslint",
     "no-restricted-properties"),
], ids=["format", "tidy-header", "tidy-analyzer", "header-alone", "flake8", "columns", "type-error", "untyped",
        "python-shebang", "shell-shebang", "shell-suffix", "javascript"])
def test_a_finding_in_a_new_untracked_file_fails(tree, name, text, step, finding):
    tree.write(name, text)
    output = tree.lint(failed=[step])
    assert re.search(rf"^{re.escape(name)}:\d+:.*{re.escape(finding)}", output, re.M), output


@pytest.mark.parametrize("before, header, finding", [
    ("", "#define TWICE(x) x * 2\n", "bugprone-macro-parentheses"),
    ("", "size_t needs_an_include(void);\n", "unknown type name"),
    ("#include <stddef.h>\n\n", "size_t needs_an_include(void);\n", "unknown type name"),
], ids=["macro", "included-first", "included-later"])
def test_a_header_with_a_source_is_checked(tree, before, header, finding):
    tree.write("vfs/util/new.h", header)
    tree.write("vfs/util/new.c", before + '#include "vfs/util/new.h"\n')
    output = tree.lint("vfs/util/new.h", "vfs/util/new.c", failed=["clang-tidy"])
    assert re.search(rf"^vfs/util/new.h:\d+:.*{finding}", output, re.M), output


def test_only_named_files_are_checked(tree):
    tree.write("vfs/util/bad.c", MISFORMATTED_C)
    tree.write("vfs/util/good.h", "int good(void);\n")
    assert "vfs/util/old.c is exempt" in tree.lint("vfs/util/good.h", "vfs/util/old.c")
    tree.lint("vfs/util/bad.c", failed=["clang-format"])


@pytest.mark.parametrize("name, operand, finding", [
    ("vfs/util/old.c", '"vfs/db/high.h"', "vfs/db/ is above vfs/util/"),
    ("vfs/util/old.c", '"../db/high.h"', "vfs/db/ is above vfs/util/"),
    ("vfs/util/old.c", '"db/high.h"', "vfs/db/ is above vfs/util/"),
    ("vfs/util/old.c", "<vfs/db/high.h>", "vfs/db/ is above vfs/util/"),
    ("vfs/util/old.c", '"old.h"', 'write #include "vfs/util/old.h"'),
    ("vfs/db/high.h", '"../util/old.h"', 'write #include "vfs/util/old.h"'),
    ("vfs/db/high.h", "<vfs/util/old.h>", 'write #include "vfs/util/old.h"'),
    ("vfs/db/high.h", '"tests/support.h"', "outside the library"),
    ("vfs/db/high.h", '"vfs/store/store_impl.h"', "private to vfs/store/"),
    ("vfs/db/high.h", '"vfs/gone.h"', "not a project file"),
    ("vfs/db/high.h", "HEADER", "not through a macro"),
])
def test_a_bad_include_fails_even_in_an_exempt_file(tree, name, operand, finding):
    tree.write(name, f"/* Two lines\n * of comment. */\n# include {operand}\n")
    assert re.search(rf"^{name}:3: .*{re.escape(finding)}", tree.lint(failed=["includes"]), re.M)


def test_permitted_includes_pass(tree):
    tree.write("vfs/util/old.c", '#include <stdio.h>\n#include "vfs/util/old.h"\n/*\n#include "vfs/db/high.h"\n*/\n')
    tree.write("vfs/db/high.h", '#include "vfs/util/old.h" /* a lower folder */\n')
    tree.write("tests/support.h", '#include "vfs/store/store_impl.h"\n')
    tree.lint()


def test_a_tool_cannot_include_a_private_header(tree):
    tree.write("tools/dust/new.h", '#include "vfs/store/store_impl.h"\n')
    assert "private to vfs/store/" in tree.lint(failed=["includes"])


def test_a_source_in_an_unlisted_folder_fails(tree):
    tree.write("vfs/misc/new.h", "int misc(void);\n")
    assert "vfs/misc/new.h:1: the folder vfs/misc/ is not in" in tree.lint(failed=["includes"])


def test_an_upward_call_fails_without_any_include(tree):
    tree.write("meson.build", "project('scratch', 'c')\nstatic_library('vfs', 'vfs/util/old.c', 'vfs/db/high.c')\n")
    tree.write("vfs/db/high.c", "int answer(void);\n\nint high(void)\n{\n    return answer();\n}\n")
    assert "SKIPPED calls" in tree.lint()
    subprocess.run(["meson", "setup", "build-assert"], cwd=tree.root, check=True, capture_output=True)
    assert "PASSED calls" in tree.lint()
    tree.write("vfs/util/old.c", "\nint high(void);\nint answer(void) { return high(); }\n")
    assert "vfs/util/old.c:2: uses high of vfs/db/high.c" in tree.lint(failed=["calls"])


def test_the_tools_have_an_order_too(tree):
    tree.write("tools/dust/high.h", "int command(void);\n")
    tree.write("tools/dust/archive/core/low.h", '#include "tools/dust/high.h"\n')
    assert "tools/dust/ is above tools/dust/archive/core/" in tree.lint(failed=["includes"])


def test_a_large_cycle_of_calls_in_the_tools_fails(tree):
    def write_cycle(length):
        for i in range(9):
            callee = f"f{(i + 1) % length}"
            tree.write(f"tools/dust/f{i}.c", f"int {callee}(int n);\n\nint f{i}(int n)\n{{\n"
                                             f"    return n > 0 ? {callee}(n - 1) : 0;\n}}\n")

    sources = ", ".join(f"'tools/dust/f{i}.c'" for i in range(9))
    tree.write("meson.build", f"project('scratch', 'c')\nshared_library('command', {sources})\n")
    write_cycle(8)
    subprocess.run(["meson", "setup", "build-assert"], cwd=tree.root, check=True, capture_output=True)
    assert "PASSED calls" in tree.lint()
    write_cycle(9)
    assert "9 files call each other in a cycle" in tree.lint(failed=["calls"])


@pytest.mark.parametrize("committed", [False, True])
def test_a_new_file_cannot_be_made_exempt(tree, committed):
    tree.write("vfs/util/new.c", MISFORMATTED_C)
    tree.edit_list("tools/old", "tools/old\nvfs/util/new.c")
    if committed:
        tree.commit()
    assert "vfs/util/new.c did not exist at" in tree.lint(failed=["exempt-origins", "exempt-history"])


def test_a_removed_entry_cannot_come_back(tree):
    tree.edit_list("vfs/db/high.h", "# removed")
    tree.commit()
    tree.lint()
    tree.edit_list("# removed", "vfs/db/high.h")
    tree.commit()
    assert "vfs/db/high.h was added" in tree.lint(failed=["exempt-history"])


def test_the_baseline_cannot_be_changed(tree):
    entries = (tree.root / EXEMPT).read_text().partition("\n")[2]
    tree.write(EXEMPT, "baseline: " + tree.git("rev-parse", "HEAD") + entries)
    assert "the baseline differs" in tree.lint(failed=["exempt-history"])


def test_a_copy_cannot_share_an_origin(tree):
    tree.write("vfs/util/copy.c", MISFORMATTED_C)
    tree.edit_list("vfs/util/old.c", "vfs/util/old.c\nvfs/util/copy.c vfs/util/old.c")
    assert "the origin vfs/util/old.c is used twice" in tree.lint(failed=["exempt-entries"])


def test_an_exempt_file_can_be_moved(tree):
    tree.git("mv", "vfs/util/old.c", "vfs/db/moved.c")
    assert "vfs/util/old.c does not exist" in tree.lint(failed=["exempt-entries", "clang-format"])
    tree.edit_list("vfs/util/old.c", "vfs/db/moved.c vfs/util/old.c")
    tree.lint()
    tree.commit()
    tree.lint()


def test_a_shallow_clone_checks_what_it_can(tree, tmp_path):
    tree.git("clone", "--depth=1", tree.root.as_uri(), tmp_path / "shallow")
    tree.root = tmp_path / "shallow"
    assert "SKIPPED exempt-origins" in tree.lint()
    tree.write("vfs/util/new.c", MISFORMATTED_C)
    tree.edit_list("tools/old", "tools/old\nvfs/util/new.c")
    tree.lint(failed=["exempt-history"])


@pytest.mark.parametrize("inside_another_repository", [False, True])
def test_a_tree_without_git_is_linted(tree, tmp_path, inside_another_repository):
    shutil.rmtree(tree.root / ".git")
    if inside_another_repository:
        tree.git("init", tmp_path)
    tree.write("build/ignored.c", MISFORMATTED_C)
    output = tree.lint()
    assert "SKIPPED exempt-origins" in output and "SKIPPED exempt-history" in output
    tree.write("vfs/util/new.c", MISFORMATTED_C)
    tree.lint(failed=["clang-format"])


def test_without_the_analyzer_the_other_checks_remain(tree):
    tree.write("vfs/util/new.c", "int read_null(void)\n{\n    int *p = 0;\n    return *p;\n}\n")
    tree.write("vfs/util/new.h", REDUNDANT_C)
    output = tree.lint("--tidy=only", "--no-analyzer", failed=["clang-tidy"])
    assert "misc-redundant-expression" in output and "NullDereference" not in output
