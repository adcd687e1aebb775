"""Every test in the source files is one that some tier runs."""
import ast
import json
import os
import re
import subprocess
import sys
from collections import Counter
from pathlib import Path

import pytest

import check_tiers
from check_tiers import ROOT
from cluster import LIB

pytestmark = pytest.mark.short

# tests/meson.build has only one of these, depending on the system's Raft library. Debian 13 has the other one.
FOR_ONE_RAFT_LIBRARY = {"tests/unit/cowsql/test_driver.c", "tests/unit/raft/test_second_copy.c"}
SAMPLE_APPLICATION = ROOT / "tests/packages/django_project"  # test_django.py has Django run its tests
SOAK = [part for part in check_tiers.SELECTIONS if part.name not in [*check_tiers.TIERS, "compatibility"]]


def collect(*args):
    listed = subprocess.check_output([sys.executable, "-B", "-m", "pytest", "--collect-only", "-q", *args], cwd=ROOT)
    return [line for line in listed.decode().splitlines() if line.startswith("tests/")]


def test_pytest_finds_every_function_and_every_entry_of_a_part():
    cases = collect(*(f"tests/{suite}" for suite in check_tiers.SUITES if suite not in check_tiers.PROGRAM_SUITES))
    defined = Counter()
    for path in (ROOT / "tests").rglob("*.py"):
        if not path.is_relative_to(SAMPLE_APPLICATION) and re.search(r"^def test_", source := path.read_text(), re.M):
            defined.update(f"{path.relative_to(ROOT)}::{node.name}" for node in ast.parse(source).body
                           if isinstance(node, ast.FunctionDef) and node.name.startswith("test_"))
    found = {case.partition("[")[0] for case in cases}
    assert [name for name, n in defined.items() if n > 1 or name not in found] == []

    entries = {entry for part in SOAK for entry in part.tests + part.left_out if entry.startswith("tests/")}
    assert [entry for entry in entries if not any(case.startswith(entry) for case in cases)] == []
    in_parts = tuple(entry for part in SOAK for entry in part.tests)
    assert [case for case in cases if not case.startswith(in_parts)] == []


def test_meson_builds_every_test_program():
    targets = json.loads(Path(LIB).with_name("meson-info").joinpath("intro-targets.json").read_text())
    built = {os.path.relpath(os.path.realpath(source), ROOT) for target in targets
             for part in target["target_sources"] for source in part.get("sources", [])}
    sources = {str(path.relative_to(ROOT)) for kind in ("test", "fuzz") for path in ROOT.glob(f"tests/**/{kind}_*.c")}
    assert sources - built - FOR_ONE_RAFT_LIBRARY == set()
