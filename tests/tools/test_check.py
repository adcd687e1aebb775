"""tools/check: what its arguments select, the smoke list, and how it sets a build up."""
import subprocess
import sys
from pathlib import Path

import pytest

import check_debian13
import check_lint
import check_packages
import check_plan
import check_programs
import check_record

ROOT = Path(__file__).resolve().parents[2]
NORMAL = ["unit", "fuzz", "sim", "sql", "cluster", "attach", "command", "run", "http", "archive", "changes", "guest",
          "deploy", "clients", "docs", "crash", "nth", "faults", "tools"]
AVAILABLE = {"normal": NORMAL, "asan": ["unit", "fuzz", "sql", "cluster"], "tsan": ["unit", "cluster"]}


def run(*argv, cwd=ROOT):
    return subprocess.run(argv, cwd=cwd, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, timeout=200)


@pytest.mark.parametrize("args, builds, lint", [
    ("full", AVAILABLE, True),
    ("normal", {"normal": NORMAL}, False),
    ("tsan", {"tsan": ["unit", "cluster"]}, False),
    ("sql", {"normal": ["sql"], "asan": ["sql"]}, False),
    ("normal cluster", {"normal": ["cluster"]}, False),
    ("docs", {"normal": ["docs"]}, False),
    ("lint", {}, True),
    ("lint asan unit", {"asan": ["unit"]}, True),
])
def test_arguments_select_whole_suites(args, builds, lint):
    plan = check_plan.parse(args.split(), AVAILABLE)
    assert (plan.builds, plan.lint) == (builds, lint)
    assert all(plan.runs_whole(build, suite) for build in builds for suite in builds[build])


def test_no_argument_selects_the_short_tier():
    plan = check_plan.parse([], AVAILABLE)
    assert plan.lint
    assert set(plan.builds["normal"]) >= set(NORMAL) - {"nth"}
    assert plan.builds["asan"] == ["unit", "fuzz"] and "tsan" not in plan.builds
    assert plan.runs_whole("normal", "docs") and not plan.runs_whole("normal", "cluster")
    assert plan.runs_whole("normal", "guest") and not plan.runs_whole("normal", "clients")
    assert plan.leaves_out("asan", "unit", "checkpoint") and not plan.leaves_out("normal", "unit", "store")
    assert {"--points", "--bootstrap"} <= set(" ".join(check_plan.SHORT_SIMULATIONS.values()).split())


def test_the_full_tier_runs_what_the_short_tier_leaves_out():
    plan = check_plan.parse(["full"], AVAILABLE)
    for build, suite, name in check_plan.TOO_SLOW_FOR_SHORT:
        assert list(ROOT.glob(f"tests/{suite}/**/test_{name}.*"))
        assert suite in plan.builds[build] and not plan.leaves_out(build, suite, name)


@pytest.mark.parametrize("args, chosen", [
    ("soak", True), ("debian13", True), ("debian13 docs", True),
    ("", False), ("full", False), ("normal", False),
    ("full asan", False), ("full http", False), ("http archive", False),
])
def test_debian_13_is_part_of_the_soak_tier(args, chosen):
    assert check_plan.parse(args.split(), AVAILABLE).debian13 == chosen


def test_every_suite_is_in_the_full_tier_or_the_soak_tier():
    available = dict(AVAILABLE, normal=NORMAL + ["packages"])
    full, soak = (check_plan.parse([tier], available) for tier in ("full", "soak"))
    assert full.builds == AVAILABLE and not full.soak
    assert soak.builds == {"normal": ["sim", "packages"]} and soak.soak
    assert check_plan.parse(["packages"], available).builds == {"normal": ["packages"]}


def test_only_what_failed_is_run_again(tmp_path):
    (tmp_path / "build").mkdir()
    (tmp_path / "test_some.py").write_text(
        "import pytest\n@pytest.mark.parametrize('x', ['a - b', 'c'])\ndef test_one(x): assert x == 'c'\n")
    pytest_of = [sys.executable, "-B", "-m", "pytest", "-q", "-p", "no:cacheprovider", "--junitxml=report.xml"]
    assert "1 failed, 1 passed" in run(*pytest_of, "test_some.py", cwd=tmp_path).stdout
    tests = check_record.failed_tests(str(tmp_path / "report.xml"), "test_some.py")
    assert "1 failed in" in run(*pytest_of, *tests, cwd=tmp_path).stdout

    check_record.Record(["full"], runs={"asan sql some": tests, "tsan unit store": []}).save(tmp_path)
    record = check_record.load(tmp_path)
    plan = check_plan.parse(record.args, AVAILABLE)
    plan.narrow_to(record)
    assert plan.builds == {"asan": ["sql"], "tsan": ["unit"]} and not plan.lint
    assert plan.leaves_out("asan", "sql", "same") and not plan.leaves_out("asan", "sql", "some")


def test_a_check_that_did_not_end_is_run_again_whole():
    plan = check_plan.parse(["full"], AVAILABLE)
    plan.narrow_to(check_record.Record(["full"], is_partial=True))
    assert plan == check_plan.parse(["full"], AVAILABLE)


def test_two_checks_cannot_share_a_tree(tmp_path):
    other = [sys.executable, "-B", "-c", "import check_record, sys; check_record.lock(sys.argv[1])", tmp_path]
    assert run(*other, cwd=ROOT / "tests/lib").returncode == 0
    check_record.lock(tmp_path)
    assert "another check is running in this tree" in run(*other, cwd=ROOT / "tests/lib").stdout


def test_debian_13_alone_runs_nothing_on_the_host():
    assert check_plan.parse(["debian13"], AVAILABLE) == check_plan.Plan({}, debian13=True)


def test_debian_13_runs_the_short_tier_and_two_whole_suites_and_nothing_twice():
    tier = check_plan.parse([], AVAILABLE)
    short, suites = (check_plan.parse(args, AVAILABLE) for args in check_debian13.RUNS.values())
    assert short.short and short.lint and short.builds["asan"] == tier.builds["asan"]
    assert sorted(short.builds["normal"] + suites.builds["normal"]) == sorted(tier.builds["normal"])
    assert suites == check_plan.Plan({"normal": ["http", "archive"]})
    assert "chromium" in check_packages.needed(suites)


def packages_for(args):
    return set(check_packages.needed(check_plan.parse(args.split(), AVAILABLE)))


def test_packages_are_installed_only_for_the_tests_that_run():
    assert packages_for("lint") == packages_for("cluster") == set()
    assert "libsqlite3-mod-spatialite" in packages_for("guest") & packages_for("") & packages_for("full")
    assert "chromium" in check_packages.needed(check_plan.Plan({"asan": ["http"]}))
    assert "libdbd-sqlite3-perl" in packages_for("")
    assert {"ruby-sqlite3", "golang-go"} <= packages_for("clients") & packages_for("full") - packages_for("")


def test_node_is_installed_only_where_there_is_none(tmp_path, monkeypatch):
    monkeypatch.setenv("PATH", str(tmp_path))
    assert "nodejs" in packages_for("full") - packages_for("")
    for program in ("node", "npm"):
        (tmp_path / program).touch(0o755)
    assert "nodejs" not in packages_for("full")


@pytest.mark.parametrize("args, message", [("clutser", "unknown argument"), ("lint missing.c", "no such file"),
                                           ("except", "followed by suites"), ("except asan", "followed by suites")])
def test_bad_arguments_are_rejected(args, message):
    done = run(sys.executable, "-B", "tests/lib/check.py", *args.split())
    assert done.returncode == 2 and message in done.stdout and "usage:" in done.stdout


def test_help_names_the_tiers_and_suites():
    done = run("tools/check", "--help")
    assert done.returncode == 0
    assert "tools/check full" in done.stdout and "suites: " + " ".join(NORMAL) in done.stdout


def test_every_test_in_the_smoke_list_exists():
    """The short tier would notice by running them. This makes the full tier notice too."""
    node_ids = [node_id for ids in check_plan.parse([], AVAILABLE).smoke.values() for node_id in ids]
    collect = [sys.executable, "-B", "-m", "pytest", "--collect-only", "-q", "-p", "no:cacheprovider"]
    done = run(*collect, *node_ids)
    assert done.returncode == 0, done.stdout
    assert run(*collect, node_ids[0], node_ids[0] + "_removed").returncode != 0


def test_a_smoke_entry_outside_the_suites_is_rejected(tmp_path):
    (tmp_path / "smoke.txt").write_text("# comment\ntests/clutser/test_kill.py::test_kill_a_follower\n")
    with pytest.raises(check_plan.UsageError, match="smoke.txt:2"):
        check_plan.read_smoke_list(tmp_path / "smoke.txt", ["cluster"])


def test_a_lint_that_crashes_counts_as_a_failure(tmp_path):
    (tmp_path / "tools/dev/lint").mkdir(parents=True)
    (tmp_path / "tools/dev/lint/__main__.py").write_text("print('PASSED includes')\nraise OSError\n")
    counts, _, _ = check_lint.run(str(tmp_path), [])
    assert counts == {"passed": 1, "failed": 1}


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
    programs = check_programs.of_suite(str(tmp_path / "build"), "unit")
    assert [Path(program).name for program in programs] == ["test_added", "test_kept"]
