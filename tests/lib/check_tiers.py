"""Which tier runs which test on which build. A test is a pytest node id, or SUITE/NAME for a program."""
import configparser
import functools
from collections.abc import Iterable, Sequence
from pathlib import Path
from typing import NamedTuple

from check_results import suite_of

TESTS = Path(__file__).resolve().parents[1]

PROGRAM_SUITES = ["unit", "fuzz", "sim"]
PYTHON_SUITES = ["sql", "cluster", "attach", "command", "run", "http", "archive", "changes", "guest", "deploy",
                 "clients", "docs", "crash", "nth", "faults", "tools", "packages"]
SUITES = PROGRAM_SUITES + PYTHON_SUITES

# The suites that each build can run. The builds are made and tested in this order.
BUILD_SUITES = {
    "assert": [suite for suite in SUITES if suite != "packages"],
    "normal": SUITES,
    "cowsql": ["unit"],  # only COWSQL_TEST
    "asan": ["unit", "fuzz", "sql", "cluster", "attach", "run", "http", "archive", "changes", "faults"],
    "tsan": ["unit", "fuzz", "cluster", "attach", "faults"],
}
# Under a sanitizer, these suites run only their tests with the mark "sanitize".
PARTLY_SANITIZED = ["cluster", "attach", "run", "faults"]

COWSQL_TEST = "unit/driver"

# The full tier is the first, which CI runs, and the second. The second has these tests, those with the mark "quiet",
# and the builds other than "assert" and "cowsql". The entries are as in smoke.txt.
SECOND_TIER = [
    "sim/node", "tests/changes/", "tests/clients/", "tests/deploy/", "tests/faults/", "tests/http/", "tests/nth/",
    "tests/tools/", "tests/archive/test_worst_days.py", "tests/cluster/test_databases_restart.py",
    "tests/cluster/test_large.py", "tests/run/test_own_load.py", "tests/run/test_remedies.py",
    "tests/attach/test_freed_members.py::test_a_thousand_members",
    "tests/attach/test_kept_attachments.py::test_it_ends_by_itself",
    "tests/attach/test_kept_attachments.py::test_its_end_does_not_release_the_lock_of_a_process_that_has_taken_over",
    "tests/attach/test_kept_attachments.py::test_it_does_not_follow_to_the_next_host",
    "tests/run/test_probe.py::test_only_the_machine_with_the_application_answers_200",
    "tests/run/test_rolling_upgrade.py::test_the_doctors_of_both_releases_warn_of_nothing_new",
    "tests/run/test_setup.py::test_a_rehearsal_sends_a_test_alert_and_fails_if_that_is_not_delivered",
    "tests/run/test_interrupted_files.py", "tests/archive/test_lost_records.py::test_also_on_a_real_server",
    "tests/archive/test_flaky_storage.py::test_a_listing_that_takes_longer_than_the_first_time_out",
    "tests/run/test_first_start.py", "tests/run/test_pause_beside_client.py",
    "tests/run/test_rolling_upgrade.py::test_the_holder_is_upgraded_first_and_killed_again",
    "tests/cluster/test_instances.py::test_a_hundred_jobs_in_a_row",
    "tests/cluster/test_instances.py::test_sequences_of_deploys",
    "tests/run/test_fail_closed.py::test_a_writer_that_is_hidden_at_each_call",
    "tests/run/test_stalls.py::test_a_program_that_exits_after_a_steady_run_starts_again_in_place",
]
FIRST_TIER_TOO = ["tests/changes/test_feed_storage.py", "tests/http/test_data_scripts.py",
                  "tests/http/test_old_protocol.py",
                  "tests/faults/test_faults.py::test_mixed[3]",
                  "tests/faults/test_faults.py::test_a_server_that_hangs_and_crashes",
                  "tests/run/test_first_start.py::test_an_opened_file_is_only_imported",
                  "tests/run/test_first_start.py::test_a_backup_has_it"]

# The suites whose second tier a change needs, by the beginning of its path. The first entry that fits counts. A test's
# file needs its own suite, and any other path all suites.
CORE = ["unit", "fuzz", "sim", "cluster", "attach", "nth", "faults"]
SUITES_OF_FOLDER = {
    **dict.fromkeys(["vfs/", "raft/"], CORE),
    "ext/": [*CORE, "guest", "clients"],
    "tools/http/": ["unit", "fuzz", "http", "clients"],
    **dict.fromkeys(["tools/archive/", "tools/changes/"], ["unit", "fuzz", "archive", "changes"]),
    **dict.fromkeys([f"tools/{folder}/" for folder in ("alert", "database_file", "doctor", "file_replication",
                                                       "pause", "preload", "run", "setup", "view")],
                    ["unit", "fuzz", "run", "faults"]),
    **dict.fromkeys(["tools/packaging/", "tools/dev/"], ["clients", "deploy", "tools"]),
    **dict.fromkeys(["docs/", "README.md", "CHANGELOG.md", "CONTRIBUTING.md", "ARCHITECTURE.md", "TESTING.md"],
                    ["docs", "clients", "deploy"]),
}

# What the full tier does not run, and why. The entries are as in smoke.txt.
SOAK_ONLY = {
    "tests/packages/": "It builds every package and boots an Arm machine, which takes more than an hour.",
    "tests/run/test_alert_incidents.py": "It waits 20 minutes for real alerts. unit/alert has a model of them.",
    "tests/archive/test_bad_buckets.py::test_five_hundred_runs":
        "It repeats test_a_few_runs with more seeds, for four minutes.",
    "tests/faults/test_address_faults.py::test_two_machines_never_have_the_address":
        "It waits through many failovers. The other tests of its file try each rule once.",
    "tests/sql/test_through_view_old.py": "It repeats test_through_view.py with another version of SQLite.",
    "tests/changes/test_decoder.py::test_19000_more_random_transactions":
        "It repeats test_1000_random_transactions with more seeds, for eight minutes of processor time.",
    "tests/archive/test_worst_days.py::test_forty_more_sequences":
        "It repeats test_ten_sequences with more seeds, for three minutes of processor time.",
}
# The Python tests that CI also runs on the release build: the manual's examples, and the size of the stack,
# which depends on the compiler's options.
ON_RELEASE_BUILD = ["tests/docs/", "tests/guest/test_stack.py"]
ONLY_SANITIZED = ["unit/checkpoint"]  # it takes too long to run twice, and that build has the assertions too


def read_list(path: Path) -> list[str]:
    """The lines without their comments. One at the end of a line follows two spaces."""
    lines = (line.partition("  #")[0].strip() for line in path.read_text().splitlines())
    return [line for line in lines if line and not line.startswith("#")]


@functools.cache
def smoke_list() -> list[str]:
    return read_list(TESTS / "smoke.txt")


def is_named(test: str, entries: Iterable[str]) -> bool:
    """An entry names a folder, a file, a function or one case."""
    file = test.partition("::")[0]
    return not {test, test.partition("[")[0], file, file.rpartition("/")[0] + "/"}.isdisjoint(entries)


def can_run(build: str, test: str, marks: Sequence[str] = ()) -> bool:
    suite = suite_of(test)
    needs_mark = build in ("asan", "tsan") and suite in PARTLY_SANITIZED
    if build == "cowsql":
        return test == COWSQL_TEST
    return suite in BUILD_SUITES[build] and (not needs_mark or "sanitize" in marks)


def is_short(build: str, test: str, marks: Sequence[str] = ()) -> bool:
    is_quick_program = suite_of(test) in ("unit", "fuzz") and test not in ONLY_SANITIZED
    return build == "assert" and (is_quick_program or is_named(test, smoke_list()))


def is_full(build: str, test: str, marks: Sequence[str] = ()) -> bool:
    if build == "assert":
        return not is_named(test, [*SOAK_ONLY, *ONLY_SANITIZED])
    return build in ("asan", "cowsql") or is_named(test, ON_RELEASE_BUILD)


def is_second(build: str, test: str, marks: Sequence[str] = ()) -> bool:
    if not is_full(build, test) or is_short(build, test) or build == "cowsql":
        return False
    return build != "assert" or (not is_named(test, FIRST_TIER_TOO) and
                                 ("quiet" in marks or is_named(test, SECOND_TIER)))


def is_rest(build: str, test: str, marks: Sequence[str] = ()) -> bool:
    """The first tier, less the short one."""
    return is_full(build, test) and not is_short(build, test) and not is_second(build, test, marks)


def suites_for(paths: Iterable[str]) -> set[str]:
    """The suites whose second tier has to run after a change of these files."""
    suites = set()
    for path in paths:
        if path.startswith("tests/") and path.split("/")[1] in SUITES:
            suites.add(path.split("/")[1])
        else:
            suites.update(next((named for start, named in SUITES_OF_FOLDER.items() if path.startswith(start)), SUITES))
    return suites


class Part(NamedTuple):
    """Of the soak tier."""
    build: str
    entries: list[str]
    left_out: list[str]


_parts = configparser.ConfigParser(defaults={"except": ""})
_parts.read(TESTS / "soak.ini")
SOAK = {name: Part(part["build"], part["tests"].split(), part["except"].split())
        for name, part in _parts.items() if name != _parts.default_section}
WITH_OLD_TESTS = "compatibility"  # this part's entries name tests of the last release
TIERS = {"short": is_short, "rest": is_rest, "second": is_second, "full": is_full}

# The suites in which each tier and part has tests, so that no other is built or collected.
_SECOND = {"assert": BUILD_SUITES["assert"], "normal": ["guest", "docs"], "asan": ["unit", "fuzz"]}
_IN_REST = [suite for suite in BUILD_SUITES["assert"] if f"tests/{suite}/" not in SECOND_TIER or suite == "faults"]
TIER_SUITES = {
    "short": {"assert": BUILD_SUITES["assert"]}, "rest": {"assert": _IN_REST, "cowsql": ["unit"]},
    "second": _SECOND, "full": {**_SECOND, "cowsql": ["unit"]},
    **{name: {part.build: sorted(set(map(suite_of, part.entries)))} for name, part in SOAK.items()},
}


def runs(tier: str, build: str, test: str, marks: Sequence[str] = ()) -> bool:
    """`tier` may also be a part of the soak tier."""
    if suite_of(test) not in TIER_SUITES[tier].get(build, []) or not can_run(build, test, marks):
        return False
    if part := SOAK.get(tier):
        return is_named(test, part.entries) and not is_named(test, part.left_out)
    return TIERS[tier](build, test, marks)
