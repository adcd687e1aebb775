"""The npm package where dust cannot run. The other systems are imitated: see node_on()."""
import json
import os
import shutil

import pytest

from language_support import (ELF_RISCV, ELF_S390, VERSION, attempt, failure, git_repository, only, run, stage_for,
                              without_libraries)
from manual import ROOT
from npm_support import add_better_sqlite3, each_driver, needs_npm, node_on, npm_install

pytestmark = needs_npm

BUILD = ROOT / "tools/dev/packaging" / "node" / "build"
ENTRIES = """
import { getLoadablePath, load } from 'sqlite-dust';
const options = process.platform === 'linux' ? { plainOffLinux: true } : undefined;
for (const entry of [getLoadablePath, () => load({ loadExtension() {} }, options)]) {
  try {
    entry();
  } catch (error) {
    console.log(error.code, error.message);
  }
}
"""


def refusal(project, env=None):
    """What both functions say. On Linux, they must say so even with plainOffLinux."""
    first, second = run("node", "--input-type=module", stdin=ENTRIES, cwd=project, env=env).splitlines()
    assert first == second and first.startswith("ERR_DUST_UNAVAILABLE dust cannot run here: ")
    return first.removeprefix("ERR_DUST_UNAVAILABLE ")


def refusal_of_command(project, env=None):
    done = attempt(project / "node_modules" / ".bin" / "dust", "--version", env=env)
    assert (done.returncode, done.stdout) == (1, "")
    return done.stderr.strip()


@pytest.fixture(scope="module")
def project(dist, tmp_path_factory):
    """Installed as on a Mac."""
    project = npm_install(tmp_path_factory.mktemp("npm") / "project", only(dist, "sqlite-dust-*.tgz"), "--os=darwin",
                          "--cpu=arm64")
    add_better_sqlite3(project)
    return project


@pytest.fixture
def copy(project, tmp_path):
    return shutil.copytree(project, tmp_path / "copy", symlinks=True)


def test_the_package_names_no_system_and_has_no_scripts(project):
    """npm applies --os and --cpu only to optional dependencies, so an installation with them does not prove this."""
    manifest = json.loads((project / "node_modules" / "sqlite-dust" / "package.json").read_text())
    assert manifest.keys().isdisjoint(["os", "cpu", "libc", "scripts"])


def test_a_lock_file_from_a_mac_brings_the_binaries_to_linux(project, tmp_path_factory):
    linux = tmp_path_factory.mktemp("linux") / "project"  # as deep as the other, for the package's relative path
    linux.mkdir()
    for name in "package.json", "package-lock.json":
        shutil.copy(project / name, linux)
    run("npm", "ci", "--no-audit", cwd=linux)
    assert VERSION in run("npx", "--offline", "dust", "--version", cwd=linux)


@pytest.mark.parametrize("system", ["macOS", "Windows"])
def test_off_linux_every_entry_fails_with_advice(project, tmp_path, system):
    said = refusal(project, node_on(system, tmp_path))
    assert f"this is {system}" in said and "Linux container" in said and "plainOffLinux: true" in said


@each_driver
def test_plain_off_linux(project, box, tmp_path, driver):
    # The driver is loaded first, because it looks at the system too.
    assert run("node", "--no-warnings", cwd=project, stdin=f"""
        const driver = require('{driver}');
        const db = new (driver.DatabaseSync ?? driver)({json.dumps(box.path("app.db"))});
        Object.defineProperty(process, 'platform', {{ value: 'darwin' }});
        console.log(require('sqlite-dust').load(db, {{ plainOffLinux: true }}));
        db.exec('CREATE TABLE t(x); PRAGMA dust_consistency = linearizable');
        require('assert').throws(() => db.exec('SELECT dust_version()'), /no such function/);
        """) == "false\n"
    assert os.listdir(box.dir) == ["app.db"]


def test_alpine_with_a_package_that_has_no_extension_for_musl(copy, tmp_path):
    path = copy / "node_modules" / "sqlite-dust" / "builds.json"
    builds = json.loads(path.read_text())
    path.write_text(json.dumps({cpu: {"folder": build["folder"]} for cpu, build in builds.items()}))
    said = refusal(copy, node_on("Alpine", tmp_path))
    assert "has musl" in said and "static dust command" in said and "plainOffLinux" not in said


def test_glibc_that_is_too_old(copy):
    path = copy / "node_modules" / "sqlite-dust" / "builds.json"
    builds = json.loads(path.read_text())
    path.write_text(json.dumps({cpu: {**build, "glibc": "2.99"} for cpu, build in builds.items()}))
    assert "needs glibc 2.99" in refusal(copy)


def test_missing_files(copy):
    shutil.rmtree(copy / "node_modules" / "sqlite-dust" / os.uname().machine)
    assert "libdust.so is missing" in refusal(copy)
    assert "bin/dust is missing" in refusal_of_command(copy)


def test_a_package_for_other_processors(dist, tmp_path):
    stages = [stage_for(machine, dist, tmp_path / str(machine)) for machine in (ELF_RISCV, ELF_S390)]
    project = npm_install(tmp_path / "project", run(BUILD, *stages, tmp_path).strip())
    assert "only for riscv64 and s390x" in refusal(project) == refusal_of_command(project)
    assert run("node", "-p", "require('sqlite-dust').getLoadablePath()", cwd=project,
               env=node_on("riscv64", tmp_path)).endswith("/sqlite-dust/riscv64/lib/libdust.so\n")
    assert "two stages are for riscv64" in failure(BUILD, stages[0], stages[0], tmp_path)


@pytest.fixture(scope="module")
def repository(tmp_path_factory):
    return git_repository(tmp_path_factory.mktemp("git") / "dust")


@pytest.mark.parametrize("system, cause", [("macOS", "this is macOS"), ("Windows", "this is Windows"),
                                           ("Alpine", "has musl"), ("riscv64", "no binaries for riscv64")])
def test_from_a_git_url(repository, tmp_path, system, cause):
    env = {**node_on(system, tmp_path), **without_libraries(tmp_path)}
    project = npm_install(tmp_path / "project", f"git+file://{repository}", env=env)
    assert cause in refusal(project, env) == refusal_of_command(project, env)
    assert "has no binaries" in refusal(project), "node_modules was copied to Linux"


def test_a_lock_file_from_a_mac_makes_linux_build_from_the_git_url(repository, tmp_path):
    """Both share npm's cache here. The build is recognized by its complaint, which saves the time to compile."""
    project = npm_install(tmp_path / "project", f"git+file://{repository}", env=node_on("macOS", tmp_path))
    assert "sudo apt-get install" in failure("npm", "ci", "--no-audit", cwd=project, env=without_libraries(tmp_path))
