"""tools/check: what its arguments select and install, and how it sets a build up."""
import subprocess
import sys

import pytest

import check
import check_packages
import check_run
import check_tiers
import seeds
from check_run import Result
from check_tiers import ROOT, Selection
from cluster import SLOW

ORDINARY = "tests/archive/test_new.py::test_it[1]"


def run(*argv, cwd=ROOT):
    return subprocess.run(argv, cwd=cwd, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True,
                          timeout=200 * SLOW)


def plan_of(args):
    return check.parse(args.split(), [])


def suites_of(plan):
    return {selection.build: selection.suites for selection in plan.selections}


# ---- arguments and tiers ----

@pytest.mark.parametrize("args, builds", [
    ("tsan", {"tsan": {"unit", "fuzz", "cluster", "attach", "faults"}}), ("sql", {"assert": {"sql"}}),
    ("unit sim", {"assert": {"unit", "sim"}, "asan": {"unit"}}), ("normal cluster", {"normal": {"cluster"}}),
    ("packages", {"normal": {"packages"}}), ("lint", {}), ("lint asan unit", {"asan": {"unit"}})])
def test_arguments_select_whole_suites(args, builds):
    assert suites_of(plan_of(args)) == builds and (plan_of(args).lint is not None) == ("lint" in args)


def test_the_short_tier_makes_one_build_and_full_has_all_tiers():
    assert list(suites_of(plan_of(""))) == ["assert"]
    assert plan_of("full").selections == [s for args in ("", "rest", "second") for s in plan_of(args).selections]


def test_a_sanitizer_runs_only_the_tests_that_are_marked_for_it():
    assert "not quiet and sanitize" in check_run.pytest_arguments(plan_of("asan run").selections[0], "not quiet")


@pytest.mark.parametrize("path, needed, not_needed", [
    ("tools/dust/http/server.c", {"http"}, {"sim", "changes"}), ("raft/node/loop.c", {"sim", "faults"}, {"http"}),
    ("tests/changes/test_undo.py", {"changes"}, {"http"}), ("docs/clients.md", {"clients"}, {"sim"}),
    ("tests/lib/cluster.py", {"sim", "http", "tools"}, set())])
def test_the_second_tier_of_a_change(monkeypatch, path, needed, not_needed):
    monkeypatch.setattr(subprocess, "run", lambda *_, **__: subprocess.CompletedProcess([], 0, path + "\n"))
    suites = suites_of(plan_of("second abc123"))["assert"]
    assert needed <= suites and not_needed.isdisjoint(suites)


def test_ci_runs_the_same_lint_as_the_command():
    assert plan_of("lint").lint == plan_of("full").lint == ["--no-analyzer"]
    assert (plan_of("").lint, plan_of("rest").lint) == (["--tidy=no"], ["--tidy=only", "--no-analyzer"])
    assert plan_of("soak analyzer") == check.Plan([], ["--tidy=only"])


def test_the_manual_lists_every_part_of_the_soak_tier():
    text = (ROOT / "TESTING.md").read_text()
    assert [part for part in check_tiers.PARTS if f"`{part}`" not in text] == []


@pytest.mark.parametrize("args, message", [
    ("clutser", "no such command"), ("lint missing.c", "missing.c"), ("soak", "parts:"), ("soak asan", "parts:"),
    ("full http", "no such command"), ("tsan http", "only these suites"),
    ("second no-such-commit", "cannot tell what has changed")])
def test_bad_arguments_are_rejected(args, message):
    done = run(sys.executable, "-B", "tests/lib/check.py", *args.split())
    assert done.returncode == 2 and message in done.stdout and "usage:" in done.stdout


def test_help_names_the_tiers_and_suites():
    done = run("tools/check", "--help")
    assert done.returncode == 0
    assert "tools/check full" in done.stdout and "suites: " + " ".join(check_tiers.SUITES) in done.stdout


def test_only_the_background_work_has_a_low_priority():
    assert subprocess.check_output([*check_run.IN_BACKGROUND, "nice"]) == b"19\n"


# ---- seeds, and the last check ----

def test_seeds_are_fixed_unless_one_is_given(monkeypatch):
    monkeypatch.setattr(seeds, "was_drawn", False)
    monkeypatch.delenv("DUST_SEED", raising=False)
    assert seeds.draw(12) == 12 and seeds.was_drawn
    monkeypatch.setenv("DUST_SEED", "1001")
    assert seeds.draw(12) == 1012
    seeds.was_drawn = False


def test_a_seed_that_failed_is_kept(tmp_path, monkeypatch):
    (tmp_path / "tests/sim").mkdir(parents=True)
    monkeypatch.setattr(check, "ROOT", tmp_path)
    monkeypatch.setenv("DUST_SEED", "77")
    output = "seed 7: a row is lost\n    again: node_sim --members 3 --seeds 7 1 --verbose\n"
    check.keep_failed_seeds([Result("normal", "tests/nth/test_nth.py::test_nth[a b]", 0, ["wrong"], is_seeded=True),
                             Result("normal", ORDINARY, 0, ["wrong"]), Result("normal", "fuzz/wire", 2, is_seeded=True),
                             Result("normal", "sim/node", 0, ["not ok"], output=output)])
    assert (tmp_path / "tests/failed_seeds.txt").read_text() == "77 tests/nth/test_nth.py::test_nth[a b]\n"
    assert (tmp_path / "tests/sim/failed_seeds.txt").read_text() == "node_sim --members 3 --seeds 7 1\n"


def test_only_what_failed_is_run_again():
    last = [Result("assert", ORDINARY, failures=["wrong"]), Result("assert", "unit/turn", 1),
            Result("asan", "unit/store", failures=["a leak"]), Result("", "lint", 11)]
    assert check.parse(["failed"], last) == check.Plan(
        [Selection("failed", "assert", [ORDINARY]), Selection("failed", "asan", ["unit/store"])])
    with pytest.raises(check_tiers.UsageError, match="again whole"):
        check.parse(["failed"], [*last, Result("asan", failures=["it does not build"])])


def test_rest_also_counts_the_short_tier_before_it():
    last = [Result("assert", ORDINARY, 1)]
    assert check.parse(["rest"], last, []).earlier == last and check.parse(["rest"], last, ["http"]).earlier == []


# ---- packages and builds ----

def packages_for(args):
    return set(check_packages.needed(plan_of(args).selections)[0])


def test_packages_are_installed_only_for_the_tests_that_run():
    assert packages_for("lint") == packages_for("attach") == set()
    assert packages_for("cluster") == {"e2fsprogs"}
    assert "libsqlite3-mod-spatialite" in packages_for("guest") & packages_for("") & packages_for("full")
    assert "chromium" in packages_for("asan http")
    assert "libdbd-sqlite3-perl" in packages_for("")
    assert {"ruby-sqlite3", "golang-go"} <= packages_for("clients") & packages_for("full") - packages_for("")


def test_the_first_tier_fetches_nothing_for_the_quiet_tests():
    def fetched(args):
        return {word for command in check_packages.needed(plan_of(args).selections)[1] for word in command.split()}

    assert {"gitea", "node"} <= fetched("rest")
    assert {"temporal", "tools/dev/install-mailman"} <= fetched("second") & fetched("run") - fetched("rest")
    assert {"puma", "roundcube-core"} <= packages_for("second") - packages_for("rest")


def test_a_lint_that_crashes_counts_as_a_failure(tmp_path, monkeypatch):
    (tmp_path / "tools/dev/lint").mkdir(parents=True)
    (tmp_path / "tools/dev/lint/__main__.py").write_text("print('PASSED includes')\nraise OSError\n")
    monkeypatch.setattr(check_run, "ROOT", tmp_path)
    result, = check_run.lint([], False)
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


def test_the_program_of_a_removed_test_is_not_run(tmp_path, monkeypatch):
    assert scratch_project(tmp_path, ["kept", "removed"])("dust_build_product", "build").returncode == 0
    assert scratch_project(tmp_path, ["kept", "added"])("dust_configure", "build", "-Dwerror=false").returncode == 0
    (tmp_path / "build/test_removed").touch(0o755)
    monkeypatch.setattr("check_builds.ROOT", tmp_path)
    programs = check_run.programs(Selection("suites", "normal", ["unit/"]))
    assert programs == {"unit/added": "test_added", "unit/kept": "test_kept"}
