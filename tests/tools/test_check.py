"""tools/check: what its arguments select, how it schedules the tests, and how it sets a build up."""
import os
import subprocess
import sys

import pytest

import check_audit
import check_debian13
import check_lint
import check_meson
import check_packages
import check_plan
import check_results
import check_schedule
import check_seeds
import check_tiers
import seeds
from check_builds import ROOT, Build, in_background
from check_pytest import Case
from check_results import Record, Result
from check_schedule import Times
from cluster import SLOW

IN_SMOKE_LIST = "tests/cluster/test_shells.py::test_three_shells"
ORDINARY = "tests/archive/test_new.py::test_it[1]"


def run(*argv, cwd=ROOT):
    return subprocess.run(argv, cwd=cwd, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True,
                          timeout=200 * SLOW)


def plan_of(args):
    return check_plan.parse(args.split())


def builds_for(args, test, marks=()):
    return " ".join(build for build in check_tiers.BUILD_SUITES if plan_of(args).includes(build, test, marks))


# ---- arguments and tiers ----

@pytest.mark.parametrize("args, builds, lint", [
    ("tsan", {"tsan": ["unit", "fuzz", "cluster", "attach", "faults"]}, False),
    ("sql", {"assert": ["sql"]}, False),
    ("unit sim", {"assert": ["unit", "sim"], "asan": ["unit"]}, False),
    ("normal cluster", {"normal": ["cluster"]}, False),
    ("packages", {"normal": ["packages"]}, False),
    ("lint", {}, True),
    ("lint asan unit", {"asan": ["unit"]}, True),
])
def test_arguments_select_whole_suites(args, builds, lint):
    assert plan_of(args) == check_plan.Plan(builds, lint=lint)


@pytest.mark.parametrize("test, marks, short, rest, second, parts", [
    (IN_SMOKE_LIST, [], "assert", "", "", "release-cluster"),
    (IN_SMOKE_LIST, ["sanitize"], "assert", "", "", "release-cluster asan-cluster tsan"),
    (ORDINARY, [], "", "assert", "", "release-services asan-services"),
    (ORDINARY, ["quiet"], "", "", "assert", "release-services asan-services"),
    ("tests/http/test_new.py::test_it", [], "", "", "assert", "release-services asan-services"),
    ("tests/faults/test_faults.py::test_mixed[3]", [], "", "assert", "", "explore release-cluster"),
    ("tests/faults/test_faults.py::test_mixed[5]", [], "", "", "assert", "explore release-cluster"),
    ("tests/docs/test_examples.py::test_it", [], "assert", "", "normal", "compatibility release-programs"),
    ("tests/docs/test_reference.py::test_it", [], "assert", "", "normal", "release-programs"),
    ("tests/sql/test_through_view_old.py::test_it", [], "", "", "", "release-services asan-sql"),
    ("tests/packages/test_deb.py::test_it", [], "", "", "", "packages"),
    ("tests/packages/test_static.py::test_it", [], "", "", "", "static"),
    ("tests/packages/test_static.py::test_passes_the_suite[run]", [], "", "", "", "static-run"),
    ("unit/store", [], "assert", "", "asan", "release-cluster tsan"),
    ("unit/checkpoint", [], "", "", "asan", "release-cluster tsan"),
    ("unit/driver", [], "assert", "cowsql", "asan", "release-cluster tsan"),
    ("fuzz/wire", [], "assert", "", "asan", "explore release-cluster asan-cluster tsan"),
    ("sim/guard", [], "", "assert", "", "explore"),
    ("sim/node", [], "", "", "assert", "explore"),
])
def test_the_builds_on_which_each_tier_runs_a_test(test, marks, short, rest, second, parts):
    assert [builds_for(args, test, marks) for args in ("", "rest", "second")] == [short, rest, second]
    assert sorted(builds_for("full", test, marks).split()) == sorted(f"{short} {rest} {second}".split())
    assert [part for part in check_plan.PARTS if builds_for("soak " + part, test, marks)] == parts.split()


@pytest.mark.parametrize("paths, needed, not_needed", [
    (["tools/http/server.c"], {"http"}, {"sim", "changes"}),
    (["raft/node/loop.c", "tests/changes/test_undo.py"], {"sim", "faults", "changes"}, {"http"}),
    (["docs/clients.md"], {"clients"}, {"sim"}),
    (["tests/lib/cluster.py"], set(check_tiers.SUITES), set()),
    (["tools/a_new_folder/file.c"], set(check_tiers.SUITES), set()),
])
def test_the_second_tier_of_a_change(monkeypatch, paths, needed, not_needed):
    monkeypatch.setattr(check_plan, "_changed_paths", lambda commit: paths)
    plan = plan_of("second abc123")
    assert needed - {"packages"} <= set(plan.builds["assert"]) and not_needed.isdisjoint(plan.builds["assert"])
    assert not plan.includes("assert", ORDINARY)


def test_the_short_tier_makes_one_build():
    assert list(plan_of("").builds) == ["assert"]


@pytest.mark.parametrize("args, lint_args, has_audit, has_new_seeds", [
    ("", ["--tidy=no"], True, False), ("full", ["--no-analyzer"], True, False),
    ("rest", ["--tidy=only", "--no-analyzer", "--unreleased"], False, False),
    ("second", ["--tidy=only", "--no-analyzer"], False, False), ("soak analyzer", ["--tidy=only"], False, False),
    ("soak explore", False, False, True), ("soak compatibility", False, False, False),
    ("lint tiers", [], True, False), ("normal", False, False, False)])
def test_the_steps_beside_the_tests(args, lint_args, has_audit, has_new_seeds):
    plan = plan_of(args)
    assert (plan.lint and plan.lint_args, plan.audit, plan.has_new_seeds) == (lint_args, has_audit, has_new_seeds)


def test_debian_13_runs_nothing_on_the_host():
    assert plan_of("soak debian13") == check_plan.Plan({}, debian13=True)


def test_debian_13_runs_the_short_tier_the_whole_lint_and_the_suites_that_depend_on_its_libraries():
    short, suites, release = map(check_plan.parse, check_debian13.RUNS.values())
    assert short == plan_of("") and list(release.builds) == ["normal"]
    assert suites == check_plan.Plan({"assert": ["sim", "http", "archive"]}, lint=True)
    assert "chromium" in check_packages.needed(suites)


def test_only_one_part_runs_the_tests_of_the_last_release():
    assert [part for part in check_plan.PARTS if plan_of("soak " + part).has_old_tests] == ["compatibility"]
    assert Build.named("assert", has_old_tests=True).tests_root == ROOT / "build-assert/last-release"
    assert Build.named("assert").tests_root == ROOT


def test_the_manual_lists_every_part_of_the_soak_tier():
    text = (ROOT / "TESTING.md").read_text()
    assert [part for part in check_plan.PARTS if f"`{part}`" not in text] == []


@pytest.mark.parametrize("args, message", [
    ("clutser", "unknown argument"), ("lint missing.c", "no such file"), ("soak", "one of the parts"),
    ("soak asan", "one of the parts"), ("full http", "takes no other argument"),
    ("tsan http", "only these suites"), ("second no-such-commit", "cannot tell what has changed")])
def test_bad_arguments_are_rejected(args, message):
    done = run(sys.executable, "-B", "tests/lib/check.py", *args.split())
    assert done.returncode == 2 and message in done.stdout and "usage:" in done.stdout


def test_help_names_the_tiers_and_suites():
    done = run("tools/check", "--help")
    assert done.returncode == 0
    assert "tools/check full" in done.stdout and "suites: " + " ".join(check_tiers.SUITES) in done.stdout


# ---- tests that no tier runs ----

def findings_for(monkeypatch, functions, ids, smoke=(), soak_only=None):
    monkeypatch.setattr(check_tiers, "smoke_list", lambda: smoke)
    for name in "ON_RELEASE_BUILD", "SECOND_TIER", "FIRST_TIER_TOO":
        monkeypatch.setattr(check_tiers, name, [])
    monkeypatch.setattr(check_tiers, "SOAK_ONLY", soak_only or {})
    counts, findings = check_audit.audit_python(functions, [Case(test, "", [], place) for test, place in ids.items()])
    of_parts = {entry for part in check_tiers.SOAK.values() for entry in part.entries} - set(smoke)
    return counts, [finding for finding in findings if finding.partition(" is in tests/")[0] not in of_parts]


def test_a_function_that_pytest_does_not_find_is_reported(tmp_path, monkeypatch):
    (tmp_path / "tests/sql").mkdir(parents=True)
    (tmp_path / "tests/sql/test_a.py").write_text("def test_twice(): pass\n@mark\ndef test_twice(): pass\n")
    (tmp_path / "tests/sql/helper.py").write_text("def test_misplaced(): pass\n")
    counts, findings = findings_for(monkeypatch, check_audit.python_functions(tmp_path),
                                    {"tests/sql/test_a.py::test_twice": "tests/sql/test_a.py:2"})
    assert counts == "3 Python test functions: 0 in the short tier, 1 in full, 1 in soak, 0 only in soak"
    assert [finding.partition(". ")[0] for finding in findings] == [
        "tests/sql/helper.py:1: test_misplaced is in no tier", "tests/sql/test_a.py:1: test_twice is in no tier"]


@pytest.mark.parametrize("soak_only, is_reported", [({}, True), ({"tests/packages/": " "}, True),
                                                    ({"tests/packages/": "It takes an hour."}, False)])
def test_a_test_that_only_soak_runs_needs_a_reason(monkeypatch, soak_only, is_reported):
    counts, findings = findings_for(monkeypatch, {"a:1": "test_it"}, {"tests/packages/test_deb.py::test_it": "a:1"},
                                    soak_only=soak_only)
    assert counts.endswith("1 only in soak")
    assert ["gives no reason" in line for line in findings] == [True] * is_reported


@pytest.mark.parametrize("entry, names_a_test", [
    ("tests/archive/", True), ("tests/archive/test_new.py", True), ("tests/archive/test_new.py::test_it", True),
    (ORDINARY, True), ("tests/archive/test_new.py::test_i", False), ("tests/archvie/", False)])
def test_every_entry_of_the_smoke_list_must_name_a_test(monkeypatch, entry, names_a_test):
    assert (findings_for(monkeypatch, {}, {ORDINARY: "a:1"}, smoke=[entry])[1] == []) == names_a_test


# ---- the schedule ----

def test_long_tests_come_first_and_those_that_wait_have_their_own_queue(tmp_path):
    (tmp_path / "times.txt").write_text(
        "# a comment\n9 8 computes\n30 1 waits\n40 2 waits_longer\n5 0 loads\n4 0 shares\n2 0 is_short\n")
    cases = [Case("new", "", [], ""), Case("waits[a]", "", [], ""), Case("computes", "g", [], ""),
             Case("loads", "", ["quiet"], ""), Case("waits_longer", "", [], ""), Case("shares", "g", [], ""),
             Case("is_short", "", [], "")]
    assert check_schedule.queues(cases, check_schedule.read_times(tmp_path / "times.txt")) == {
        "busy": ["computes", "shares", "is_short", "new"], "waiting": ["waits_longer", "waits[a]"],
        "quiet": ["loads"]}


def test_the_times_of_a_check_are_merged_into_the_table(tmp_path):
    file = "tests/sql/a.py"
    (tmp_path / "tests/sql").mkdir(parents=True)
    (tmp_path / file).write_text("not_run now_short new")
    table = tmp_path / "tests/times.txt"
    table.write_text(f"7 1 {file}::not_run\n7 1 {file}::now_short\n7 1 {file}::removed\n7 1 tests/removed.py::test\n")
    check_schedule.write_times(table, [
        Result("assert", f"{file}::now_short", 1, wall_seconds=0.1),
        Result("assert", f"{file}::new[1]", 1, wall_seconds=2, processor_seconds=1),
        Result("assert", f"{file}::new[2]", 1, wall_seconds=4, processor_seconds=2),
        Result("asan", f"{file}::new[2]", 1, wall_seconds=90), Result("asan", "unit/store", 1, wall_seconds=5)])
    assert check_schedule.read_times(table) == {
        f"{file}::new": (3, 1.5), f"{file}::not_run": (7, 1), f"{file}::now_short": (0.1, 0), "asan unit/store": (5, 0)}


def test_the_table_keeps_the_tests_that_a_file_imports(tmp_path):
    (tmp_path / "tests/sql").mkdir(parents=True)
    (tmp_path / "tests/sql/a.py").write_text("test_shared")
    (tmp_path / "tests/sql/again.py").write_text("globals().update(vars(a))")
    table = tmp_path / "tests/times.txt"
    table.write_text("7 1 tests/sql/again.py::test_shared\n7 1 tests/sql/again.py::test_removed\n")
    check_schedule.write_times(table, [])
    assert check_schedule.read_times(table) == {"tests/sql/again.py::test_shared": (7, 1)}


@pytest.mark.parametrize("n_cases, wall, processor, is_over", [(2, 60, 30, False), (3, 30, 30, True), (2, 90, 1, True)])
def test_the_recorded_times_of_all_cases_must_fit_the_budget(monkeypatch, n_cases, wall, processor, is_over):
    monkeypatch.setattr(check_audit, "BUDGET", Times(wall=2, processor=1))
    tests = [f"tests/sql/a.py::test_it[{n}]" for n in range(n_cases)] + ["tests/packages/test_deb.py::only_in_soak"]
    line, findings = check_audit.audit_times(tests, {"tests/sql/a.py::test_it": Times(wall, processor)})
    assert f"{n_cases * processor / 60:.1f} processor minutes of a budget of 1," in line
    assert [finding.startswith(line) for finding in findings] == [True] * is_over


@pytest.mark.parametrize("n_unrecorded, is_reported", [(50, False), (51, True)])
def test_the_table_of_times_must_be_current(n_unrecorded, is_reported):
    _, findings = check_audit.audit_times([f"tests/sql/a.py::test_{n}" for n in range(n_unrecorded)], {})
    assert ["lacks 51 tests" in finding for finding in findings] == [True] * is_reported


def test_only_the_background_work_has_a_low_priority():
    before = os.nice(0)
    assert subprocess.check_output(in_background(["nice"])) == b"19\n" and os.nice(0) == before


# ---- seeds ----

def test_seeds_are_fixed_unless_one_is_given(monkeypatch):
    monkeypatch.setattr(seeds, "was_drawn", False)
    monkeypatch.delenv("DUST_SEED", raising=False)
    assert seeds.draw(12) == 12 and seeds.was_drawn
    monkeypatch.setenv("DUST_SEED", "1001")
    assert seeds.draw(12) == 1012
    seeds.was_drawn = False


def test_a_seed_that_failed_is_kept_once(tmp_path):
    (tmp_path / "sim").mkdir()
    for name in (check_seeds.FOR_TESTS, check_seeds.FOR_SIMULATIONS):
        (tmp_path / name).write_text("# a comment\n")
    output = "seed 7: a row is lost\n    again: node_sim --members 3 --seeds 7 1 --verbose\n"
    results = [Result("normal", "tests/nth/test_nth.py::test_nth[a b]", failures=["wrong"], is_seeded=True),
               Result("normal", ORDINARY, failures=["wrong"]), Result("normal", "fuzz/wire", 2, is_seeded=True),
               Result("normal", "sim/node", failures=["not ok"], output=output)]
    assert len(check_seeds.keep_failed(tmp_path, results, 77)) == 2
    assert check_seeds.keep_failed(tmp_path, results, 77) == []
    assert check_seeds.failed_before(tmp_path) == {77: ["tests/nth/test_nth.py::test_nth[a b]"]}
    assert check_tiers.read_list(tmp_path / check_seeds.FOR_SIMULATIONS) == ["node_sim --members 3 --seeds 7 1"]


# ---- the record ----

def test_only_what_failed_is_run_again():
    plan = plan_of("full")
    plan.narrow_to(Record(["full"], has_ended=True, results=[
        Result("assert", ORDINARY, failures=["wrong"]), Result("assert", IN_SMOKE_LIST, 1),
        Result("asan", "unit/store", failures=["a leak"]), Result("", "lint", 11)]))
    assert plan.builds == {"assert": ["archive"], "asan": ["unit"]} and not plan.lint
    assert plan.includes("assert", ORDINARY) and not plan.includes("assert", ORDINARY.replace("1", "2"))


@pytest.mark.parametrize("record", [Record(["full"]), Record(["full"], 1, True, [Result("asan", "", 0, ["no build"])])])
def test_a_check_that_did_not_end_or_build_is_run_again_whole(record):
    plan = plan_of("full")
    plan.narrow_to(record)
    assert plan == plan_of("full")


def test_two_checks_cannot_share_a_tree(tmp_path):
    other = [sys.executable, "-B", "-c", "import check_results as r, sys; r.lock(r.Path(sys.argv[1]))", tmp_path]
    assert run(*other, cwd=ROOT / "tests/lib").returncode == 0
    check_results.lock(tmp_path)
    assert "another check is running in this tree" in run(*other, cwd=ROOT / "tests/lib").stdout


# ---- packages and builds ----

def packages_for(args):
    return set(check_packages.needed(plan_of(args)))


def test_packages_are_installed_only_for_the_tests_that_run():
    assert packages_for("lint") == packages_for("attach") == set()
    assert packages_for("cluster") == {"e2fsprogs"}
    assert "libsqlite3-mod-spatialite" in packages_for("guest") & packages_for("") & packages_for("full")
    assert "chromium" in check_packages.needed(check_plan.Plan({"asan": ["http"]}))
    assert "libdbd-sqlite3-perl" in packages_for("")
    assert {"ruby-sqlite3", "golang-go"} <= packages_for("clients") & packages_for("full") - packages_for("")


def test_the_first_tier_fetches_nothing_for_the_quiet_tests():
    def fetched(args):
        return {word for command in check_packages.fetch_commands(plan_of(args)) for word in command}

    assert {"gitea", "node"} <= fetched("rest")
    assert {"temporal", "tools/dev/install-mailman"} <= fetched("second") & fetched("run") - fetched("rest")
    assert {"puma", "roundcube-core"} <= packages_for("second") - packages_for("rest")


def test_a_lint_that_crashes_counts_as_a_failure(tmp_path):
    (tmp_path / "tools/dev/lint").mkdir(parents=True)
    (tmp_path / "tools/dev/lint/__main__.py").write_text("print('PASSED includes')\nraise OSError\n")
    result = check_lint.run(tmp_path, [])
    assert (result.passed, result.failures) == (1, ["tools/dev/lint exited with status 1"])


def scratch_project(root, tests):
    """A meson project with a copy of tools/dev/lib.sh, whose unit tests compile with a warning."""
    (root / "tools/dev").mkdir(parents=True, exist_ok=True)
    (root / "tools/dev/lib.sh").write_text((ROOT / "tools/dev/lib.sh").read_text())
    (root / "main.c").write_text("int main(void) { int unused; return 0; }\n")
    (root / "meson.build").write_text("project('dust', 'c')\n" + "".join(
        f"test('{name}', executable('test_{name}', 'main.c'), suite: 'unit')\n" for name in tests) +
        "alias_target('product', executable('product_program', 'main.c'))\n")
    return lambda *args: run("bash", "-c", '. tools/dev/lib.sh; "$@"', "bash", *args, cwd=root)


def test_a_warning_fails_the_check_but_not_the_demo(tmp_path):
    shell = scratch_project(tmp_path, ["one"])
    assert shell("dust_build_product", "build").returncode == 0
    assert (tmp_path / "build/product_program").exists() and not (tmp_path / "build/test_one").exists()
    assert shell("dust_configure", "build", "-Dwerror=true").returncode == 0
    done = shell("dust_compile", "build")
    assert done.returncode != 0 and "unused" in done.stdout


def test_the_program_of_a_removed_test_is_not_run(tmp_path):
    assert scratch_project(tmp_path, ["kept", "removed"])("dust_build_product", "build").returncode == 0
    assert scratch_project(tmp_path, ["kept", "added"])("dust_configure", "build", "-Dwerror=false").returncode == 0
    (tmp_path / "build/test_removed").touch(0o755)
    programs = check_meson.programs(Build("normal", tmp_path / "build"))
    assert programs == {"unit/added": "test_added", "unit/kept": "test_kept"}
