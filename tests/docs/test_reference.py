"""Checks that docs/reference.md explains every name that a user can meet, and ext/member/README.md every data file.

The names come from a running member or from the source, never from a list here. A name counts as explained if it is
in the first cell of a table row, under the right heading, and the row has more text. Each extraction must find a
plausible number of names, so that a change in the source cannot turn a check into an empty one.
"""
import json
import re
import sqlite3
import subprocess
from pathlib import Path

import pytest

from cluster import LIB, PYTHON, SLOW, Box, child_env
from manual import ROOT, section, table_rows

REFERENCE = (ROOT / "docs" / "reference.md").read_text()
MORE_TABLES = (ROOT / "docs" / "monitoring-tables.md").read_text()
DATA_DIRECTORY = (ROOT / "ext" / "member" / "README.md").read_text()
COMMAND = [f"tools/dust/{folder}" for folder in ("common", "cli", "doctor", "host", "member", "restore", "run")]

# Runs in a child process, because a member stays up until its process exits.
ASK_MEMBER = """
import json, os, sqlite3, sys
loader = sqlite3.connect(":memory:")
loader.enable_load_extension(True)
loader.load_extension(sys.argv[1])
db = sqlite3.connect("file:app.db?vfs=dust&bind=127.0.0.1:0", uri=True, timeout=30)
db.execute("CREATE TABLE t(x)")
def names(sql):
    return [row[0] for row in db.execute(sql)]
tables = names("SELECT name FROM pragma_module_list WHERE name GLOB 'dust_*'")
print(json.dumps({
    "functions": names("SELECT name FROM pragma_function_list WHERE name GLOB 'dust_*'"),
    "columns": {table: names(f"SELECT name FROM pragma_table_info('{table}')") for table in tables},
    "status": names("SELECT name FROM dust_status"),
    "metrics": names("SELECT name FROM dust_metrics"),
    "files": [os.path.relpath(os.path.join(folder, name), "app.db-dust")
              for folder, _, files in os.walk("app.db-dust") for name in files],
}))
"""


@pytest.fixture(scope="module")
def member():
    """The names that a running member reports."""
    with Box() as box:
        run = subprocess.run([PYTHON, "-c", ASK_MEMBER, LIB], cwd=box.dir, env=child_env(), capture_output=True,
                             text=True, timeout=60 * SLOW)
    assert run.returncode == 0, run.stderr
    return json.loads(run.stdout)


def source(*folders):
    """All C sources in the folders, without their comments."""
    text = "\n".join(path.read_text() for folder in folders for path in sorted((ROOT / folder).rglob("*.[ch]")))
    return re.sub(r'("(?:\\.|[^"\\\n])*")|/\*.*?\*/', lambda match: match[1] or "", text, flags=re.DOTALL)


def body_of(function, text):
    return re.search(rf"^\w[^\n;]*\b{function}\([^;{{]*\)\n{{\n(.*?)^}}", text, re.MULTILINE | re.DOTALL)[1]


def numbered(name):
    """attached_1, attached_%u and log-1 are documented as attached_N and log-N."""
    return re.sub(r"(?<=[_-])(\d+|%[du])$", "N", name)


def explained(heading, page=REFERENCE):
    """The names that have a row under the heading: the first word of each code span in the row's first cell."""
    return {re.split(r"[ (]", span)[0]
            for cells in table_rows(section(page, heading)) if len(cells[-1]) > 5
            for span in re.findall(r"`([^`]+)`", cells[0])}


def assert_explained(names, heading, at_least, page=REFERENCE, also=frozenset()):
    names = set(names)
    assert len(names) >= at_least, f"found only {sorted(names)}; has the source changed its shape?"
    missing = sorted(names - explained(heading, page) - also)
    assert not missing, f"the page {page.splitlines()[0]!r} does not explain {missing} under {heading!r}"


def test_sql_functions(member):
    assert_explained(member["functions"], "SQL functions", 19)


def test_roles():
    assert_explained(re.findall(r'"(\w+)"', body_of("role_of", source("raft"))), "Roles", 9)


def test_tables_and_columns(member):
    assert len(member["columns"]) >= 4
    for table, columns in member["columns"].items():
        if columns == ["name", "value"]:
            assert "`name` and `value`" in section(REFERENCE, table)
        else:
            assert_explained(columns, table, 3, REFERENCE + MORE_TABLES)


def test_status_names(member):
    """Some names appear only after a failure, so the source is read too."""
    ext = source("ext")
    names = member["status"] + re.findall(r'\bstatus_(?:int|text)\(\w+, "(\w+)"', ext)
    for arguments in re.findall(r"snprintf\(name, sizeof name, ([^;]*);", ext):
        names += re.findall(r'"([a-z]\w+(?:%[du])?)"', arguments)
    internal = explained("Internal values of dust_status", MORE_TABLES)
    assert_explained(map(numbered, names), "dust_status", 43, also=internal)


def test_metrics(member):
    parts = explained("Timings", MORE_TABLES)
    timings = {prefix + suffix for prefix in parts for suffix in parts if suffix.startswith("_")}
    assert len(member["metrics"]) >= 55
    assert_explained(set(member["metrics"]) - timings, "Counters", 19)


def test_pragmas():
    assert_explained(re.findall(r'{"(\w+)", \w+}', body_of("file_pragma", source("vfs"))), "PRAGMAs", 6)


def option_table():
    """The rows of ext/member/option_table.c."""
    rows = re.findall(r'{"(\w+)", OPTION_(\w+), SCOPE_(\w+), AT\([\w.]+\),\s+"?([^"\s]*?)"?,\s+(\w+),\s+(\w+),'
                      r'\s+(\w+),\s+"([a-z ]+)"', source("ext"))
    assert len(rows) == len(re.findall(r'{"\w+", OPTION_', source("ext"))) >= 15
    return rows


def test_options():
    documented = {cells[0]: cells[1:] for cells in table_rows(section(REFERENCE, "All options")) if "DUST_" in cells[0]}
    for name, kind, scope, argument, initial, least, most, _ in option_table():
        default, documented_scope, meaning = documented.pop(
            f"`{name}`, `DUST_{name.upper()}`, `--{name.replace('_', '-')}`")
        assert documented_scope == {"HOST": "host process"}.get(scope, scope.lower()), name
        if kind == "CHOICE":
            assert default == f"`{initial.split('_')[1].lower()}`", name
            assert [value for value in argument.split("|") if f"`{value}`" not in meaning] == []
        elif kind == "NUMBER":
            if not initial.isdigit():
                initial, = re.findall(rf"#define {initial} (\d+)", (ROOT / "vfs/db/database.h").read_text())
            assert default == (initial if int(initial) >= int(least) else "none"), name
            assert f"({least} to {most})" in meaning or not most.isdigit(), name
    assert documented == {}


def test_which_subcommands_take_an_option():
    flags = {}
    for name, *_, subcommands in option_table():
        assert {"serve", "run"} <= set(subcommands.split()), name
        for subcommand in set(subcommands.split()) - {"serve", "run"}:
            flags.setdefault(subcommand, set()).add("--" + name.replace("_", "-"))
    assert flags == {subcommand: set(re.findall(r"`(.*?)`", cells[1]))
                     for cells in table_rows(section(REFERENCE, "Flags")) if len(cells) == 2
                     for subcommand in re.findall(r"`(.*?)`", cells[0])}


def test_environment_variables():
    names = re.findall(r'\b(?:[gs]etenv|variable)\("(\w+)"', source("vfs", "raft", "ext", *COMMAND))
    of_flags = {"DUST_" + row[0].upper() for row in option_table()} | explained("Flags")
    assert_explained(set(names) - of_flags, "Environment variables", 6)


def test_subcommands():
    names = set(re.findall(r"^int run_(\w+)\(struct request", source("tools/dust"), re.MULTILINE))
    names.remove("doctor_with_units")  # `dust doctor`, as main() calls it
    assert_explained(names, "Subcommands", 18)
    for name in explained("Subcommands") - {"help"}:
        usage = subprocess.run([Path(LIB).parent / "dust", "help", name], env=child_env(), capture_output=True)
        assert usage.returncode == 0, f"docs/reference.md explains `dust {name}`, which does not exist"


def test_flags():
    program = Path(LIB).parent / "tools/dust/flag-documents"
    generated = subprocess.run([program, "markdown"], capture_output=True, text=True, check=True).stdout
    assert generated.count("\n| `--") >= 30
    assert re.search(r"<!-- Generated .*? -->\n\n(.*)\n<!-- End", REFERENCE, re.DOTALL)[1] == generated, (
        f"replace the generated part of docs/reference.md with the output of `{program} markdown`")


def test_exit_codes():
    assert_explained(re.findall(r"\bEXIT_\w+ (?:= )?(\d+)", source(*COMMAND)), "Exit codes", 8)


def test_c_functions():
    assert_explained(re.findall(r"^\w+ (\w+)\(", (ROOT / "ext" / "dust.h").read_text(), re.MULTILINE), "C functions", 2)


def test_error_codes():
    codes = set(re.findall(r"return (SQLITE_\w+)", body_of("sqlite_code", source("vfs")))) - {"SQLITE_OK"}
    assert_explained(codes, "Error codes", 13)
    assert [code for code in explained("Error codes") if not hasattr(sqlite3, code)] == []


def test_files(member):
    names = [numbered(name) for name in member["files"] if not name.endswith(".new")]
    assert_explained(names, "Files", 8, DATA_DIRECTORY)
