"""The Python package where dust cannot run. The other systems are imitated: see python_on()."""
import os
import platform
import textwrap

import pytest

from cluster import PYTHON
from language_support import (ELF_RISCV, VERSION, attempt, failure, git_repository, only, pip_install, pip_install_from,
                              python_on, run, stage_for, without_libraries)
from manual import ROOT

ENTRIES = """
import sqlite3, sys, sqlite_dust
option = {"plain_off_linux": True} if sys.platform == "linux" else {}
for entry in [sqlite_dust.loadable_path, lambda: sqlite_dust.load(sqlite3.connect(":memory:"), **option),
              lambda: sqlite_dust.connect("app.db", bind="127.0.0.1:0", **option)]:
    try:
        entry()
    except sqlite3.NotSupportedError as error:
        print(error)
"""


def refusal(bin, folder, env=None, has_musl=False):
    """What every entry of the package says. On Linux, it must say so even with plain_off_linux."""
    command = attempt(bin / "dust", "--version", env=env)
    said = run(bin / "python", "-c", ENTRIES, cwd=folder, env=env)
    assert (command.returncode, command.stdout) == (1, "") and command.stderr.startswith("dust cannot run here: ")
    first = said.partition("\n")[0] + "\n"
    assert said == first * 3
    assert "Use the static dust command" in command.stderr if has_musl else command.stderr == first
    assert not (folder / "app.db").exists()
    return first


@pytest.fixture(scope="module")
def without_binaries(dist, tmp_path_factory):
    return pip_install(PYTHON, tmp_path_factory.mktemp("any") / "env", only(dist, "*-any.whl"))


@pytest.mark.parametrize("tag", ["macosx_14_0_arm64", "win_amd64", "musllinux_1_2_aarch64", "manylinux_2_39_riscv64",
                                 "manylinux2014_x86_64"])
def test_pip_finds_a_wheel_for_every_system(dist, tmp_path, tag):
    run(PYTHON, "-m", "pip", "install", "--no-index", "--find-links", dist, "sqlite-dust", "--platform", tag,
        "--only-binary=:all:", "--target", tmp_path)
    assert run(PYTHON, "-c", "import sqlite_dust; print(sqlite_dust.__version__)", cwd=tmp_path) == VERSION + "\n"
    assert not list(tmp_path.rglob("*.so"))


def test_requirements_frozen_on_a_mac_bring_the_binaries_to_linux(dist, tmp_path):
    run(PYTHON, "-m", "pip", "install", "--no-index", "--find-links", dist, "sqlite-dust", "--platform",
        "macosx_14_0_arm64", "--only-binary=:all:", "--target", tmp_path / "mac")
    (tmp_path / "frozen.txt").write_text(run(PYTHON, "-m", "pip", "freeze", "--path", tmp_path / "mac"))
    bin = pip_install(PYTHON, tmp_path / "env", "--find-links", dist, "-r", tmp_path / "frozen.txt")
    assert VERSION in run(bin / "dust", "--version")


@pytest.mark.parametrize("system", ["macOS", "Windows"])
def test_off_linux_every_entry_fails_with_advice(without_binaries, tmp_path, system):
    said = refusal(without_binaries, tmp_path, python_on(system, tmp_path))
    assert f"this is {system}" in said and "Linux container" in said and "plain_off_linux=True" in said


@pytest.mark.parametrize("system", ["macOS", "Windows"])
def test_plain_off_linux(without_binaries, box, tmp_path, system):
    run(without_binaries / "python", "-c", textwrap.dedent("""
        import sqlite3
        from sqlite_dust import PlainConnection, connect, load

        class Own(sqlite3.Connection):
            pass

        assert load(sqlite3.connect(":memory:"), plain_off_linux=True) is False
        db = connect("a?b.db", bind="127.0.0.1:0", join=["127.0.0.1:1"], keyfile="absent", commit_timeout=1, timeout=7,
                     plain_off_linux=True)
        assert type(db) is PlainConnection and db.execute("PRAGMA busy_timeout").fetchone() == (7000,)
        db.execute("CREATE TABLE t(x)")

        db = connect("file:a%3Fb.db?vfs=dust&mode=ro&consistency=stale", factory=Own, plain_off_linux=True)
        assert isinstance(db, Own) and isinstance(db, PlainConnection)
        assert db.execute("SELECT * FROM t").fetchall() == []
        try:
            db.execute("DROP TABLE t")
        except sqlite3.OperationalError as error:
            assert "readonly" in str(error)
        else:
            raise AssertionError("mode=ro was lost")
        """), cwd=box.dir, env=python_on(system, tmp_path))
    assert os.listdir(box.dir) == ["a?b.db"]


def test_plain_off_linux_cannot_write_to_a_member(dist, tmp_path):
    """As when a Mac shares a folder with a container."""
    bin = pip_install_from(dist, PYTHON, tmp_path / "env")
    run(bin / "dust", "start", "app.db", "--bind", "127.0.0.1:0", cwd=tmp_path)
    code = "import sqlite_dust; sqlite_dust.connect('app.db', plain_off_linux=True).execute('CREATE TABLE t(x)')"
    assert "readonly" in failure(bin / "python", "-c", code, cwd=tmp_path, env=python_on("macOS", tmp_path))


def test_alpine_fails_with_the_wheels_for_other_systems(dist, without_binaries, tmp_path):
    for bin in without_binaries, pip_install_from(dist, PYTHON, tmp_path / "env"):
        said = refusal(bin, tmp_path, python_on("Alpine", tmp_path), has_musl=True)
        assert "musllinux wheel" in said and "static dust command" in said and "plain_off_linux" not in said


def test_linux_with_the_wheel_without_binaries_fails(without_binaries, tmp_path):
    said = refusal(without_binaries, tmp_path)
    assert "has no binaries" in said and "--find-links" in said and "plain_off_linux" not in said


def test_a_wheel_for_another_processor(dist, tmp_path):
    stage = stage_for(ELF_RISCV, dist, tmp_path / "stage")
    run(ROOT / "tools/dev/packaging" / "python" / "build", stage, tmp_path / "dist")
    assert only(tmp_path / "dist", "*-any.whl").read_bytes() == only(dist, "*-any.whl").read_bytes()
    wheel = only(tmp_path / "dist", "*-manylinux_2_*_riscv64.whl")
    forced = wheel.rename(wheel.with_name(wheel.name.replace("riscv64", platform.machine())))
    assert "for another processor" in refusal(pip_install(PYTHON, tmp_path / "env", forced), tmp_path)


@pytest.fixture(scope="module")
def repository(tmp_path_factory):
    return git_repository(tmp_path_factory.mktemp("git") / "dust")


@pytest.mark.parametrize("system, cause", [("macOS", "this is macOS"), ("Windows", "this is Windows"),
                                           ("Alpine", "has musl"), ("riscv64", "no wheel fits riscv64")])
def test_from_a_git_url(repository, tmp_path, system, cause):
    env = {**python_on(system, tmp_path), **without_libraries(tmp_path)}
    # pip's isolation would hide the imitation from the backend.
    bin = pip_install(PYTHON, tmp_path / "env", "--no-build-isolation", f"git+file://{repository}", env=env)
    assert cause in refusal(bin, tmp_path, env, has_musl=system == "Alpine")
