"""A system that cannot build dust hears so before anything is installed. Its package manager is imitated."""
import re
import shutil
import subprocess

import pytest

from cluster import SLOW
from manual import ROOT

SUITABLE = {"meson": "1.3.2-1ubuntu1", "libsqlite3-dev": "3.45.1-1ubuntu2", "libraft-dev": "0.22.0-1",
            "libseccomp-dev": "2.5.5-1ubuntu3", "gcc": "4:16.1.0-1"}
OLD = {**SUITABLE, "meson": "0.61.2-1", "libsqlite3-dev": "3.37.2-2ubuntu0.3", "libraft-dev": "0.11.3-1"}
INSTALL = ["-c", ". tools/dev/lib.sh; dust_install"]


class System:
    """Has the scripts of tools/, and nothing installed. apt knows the packages of lists/, and updates from archive/."""

    def __init__(self, folder):
        self.folder = folder
        for name in ("bin", "lists", "archive", "tools/dev"):
            (folder / name).mkdir(parents=True)
        for name in ("tools/install", "tools/demo", "tools/check", "tools/package", "tools/dev/lib.sh", "VERSION"):
            shutil.copy(ROOT / name, folder / name)
        for name in ("tools/dev/packaging/static", "tools/dev/packaging/standalone"):
            shutil.copytree(ROOT / name, folder / name)
        for name in ("cat", "cp", "dirname", "env", "mkdir", "mktemp", "realpath", "rm", "sed", "tail", "uname"):
            (folder / "bin" / name).symlink_to(shutil.which(name))
        (folder / "calls").touch()
        self.program("id", "echo 0")
        self.program("dpkg-query", "exit 1")
        self.program("apt-cache", 'cat "lists/$2"')
        self.program("apt-get", 'echo "$3" >>calls; cp -r archive/. lists')

    def program(self, name, script):
        (self.folder / "bin" / name).write_text(f"#!/bin/sh\n{script}\n")
        (self.folder / "bin" / name).chmod(0o755)

    def offer(self, versions, place="lists"):
        for name, version in versions.items():
            (self.folder / place / name).write_text(f"{name}:\n  Installed: (none)\n  Candidate: {version}\n")

    def run(self, *argv):
        return subprocess.run(["/bin/bash", *argv], cwd=self.folder, env={"PATH": str(self.folder / "bin")},
                              capture_output=True, text=True, timeout=60 * SLOW)

    def refusal(self, *argv):
        done = self.run(*argv)
        assert done.returncode == 1 and "./tools/package static" in done.stderr, done
        assert "installing" not in done.stdout
        return done.stderr

    def apt_calls(self):
        return (self.folder / "calls").read_text().split()


@pytest.fixture
def system(tmp_path):
    return System(tmp_path)


@pytest.mark.parametrize("tool", ["install", "demo", "check", "package static"])
def test_each_tool_names_all_that_is_too_old(system, tool):
    system.offer(OLD)
    message = system.refusal(*f"tools/{tool}".split())
    assert re.findall(r"(\w+) is ([\d.]+),", message) == [("meson", "0.61.2"), ("SQLite", "3.37.2"), ("raft", "0.11.3")]
    assert system.apt_calls() == []


@pytest.mark.parametrize("package, version, builds", [
    ("libraft-dev", "0.15.0-1", True), ("libraft-dev", "0.22.0-1", True), ("libraft-dev", "0.22.1-1~bpo12+1", True),
    ("libraft-dev", "0.18.1-1", False), ("libraft-dev", "0.23.0-1", False), ("libsqlite3-dev", "3.39.0-1", True),
    ("libsqlite3-dev", "3.8.2-1", False), ("libsqlite3-dev", "4:3.38.5-1", False), ("meson", "0.64.0-1", True),
    ("libseccomp-dev", "2.4.3-1", False)])
def test_without_lists_the_versions_are_judged_after_the_update(system, package, version, builds):
    system.offer({**SUITABLE, package: version}, "archive")
    done = system.run(*INSTALL)
    assert (done.returncode, system.apt_calls()) == ((0, ["update", "install"]) if builds else (1, ["update"]))


def test_a_package_that_is_not_on_offer_is_named(system):
    system.offer({**SUITABLE, "libraft-dev": "(none)"})
    assert "apt offers no libraft-dev" in system.refusal(*INSTALL)
    assert system.apt_calls() == ["update"]


def test_versions_that_the_user_has_installed_count(system):
    system.offer(OLD)
    system.program("meson", "echo 1.5.0")
    system.program("pkg-config", "case $2 in raft) echo 0.22.1 ;; sqlite3) echo 3.46.0 ;; *) exit 1 ;; esac")
    assert system.run(*INSTALL).returncode == 0
    assert system.apt_calls() == ["update", "install"]


def test_an_old_version_is_refused_although_no_package_is_missing(system):
    system.offer(SUITABLE)
    system.program("dpkg-query", "echo installed")
    system.program("meson", "echo 0.61.2")
    assert "meson is 0.61.2," in system.refusal(*INSTALL)


def test_an_old_gcc_is_refused_unless_another_can_be_fetched(system):
    system.offer({**SUITABLE, "gcc": "4:12.2.0-3"})
    assert re.search("GCC is 12.2.0, but dust needs 16 .* install micromamba", system.refusal(*INSTALL))
    assert system.apt_calls() == []

    system.program("micromamba", "exit 1")
    system.program("fetch-conda", 'echo "fetch-$1" >>calls')
    (system.folder / "bin/fetch-conda").rename(system.folder / "tools/dev/fetch-conda")
    done = system.run("-c", INSTALL[1] + '; echo "${PATH%%:*}"')
    assert done.stdout.splitlines()[-1] == str(system.folder / "build/gcc/path")
    assert system.apt_calls() == ["update", "install", "fetch-gcc"]


@pytest.mark.parametrize("compiler, before", [
    ("echo 16.2.0", ""), ("echo clang version 14.0.6", ""),
    ("echo 12.2.0", ". tools/dev/packaging/standalone/target.sh")])
def test_a_new_gcc_clang_and_the_packages_need_no_other_compiler(system, compiler, before):
    system.offer({**SUITABLE, "gcc": "4:12.2.0-3"})
    system.program("cc", compiler)
    assert system.run("-c", f". tools/dev/lib.sh\n{before}\ndust_install").returncode == 0


def test_without_apt_nobody_is_sent_to_install_packages_in_vain(system):
    for name in ("apt-get", "apt-cache", "dpkg-query"):
        (system.folder / "bin" / name).unlink()
    system.program("rpm", 'case $* in *sqlite-libs) echo 3.34.1 ;; *) echo "not installed"; exit 1 ;; esac')
    message = system.refusal("tools/install")
    assert "SQLite is 3.34.1," in message and "dnf install" not in message
    assert "on Debian 12" in system.refusal("tools/package", "static")


@pytest.mark.parametrize("kernel, is_old", [("5.14.0-427.el9.x86_64", True), ("5.19.0", False), ("6.8.0-31", False)])
def test_a_kernel_that_cannot_run_the_view_is_named(system, kernel, is_old):
    system.offer(OLD)
    (system.folder / "bin/uname").unlink()
    system.program("uname", f"echo {kernel}")
    assert (f"This kernel is {kernel}" in system.refusal(*INSTALL)) == is_old


def test_the_limits_are_those_of_the_build(system):
    system.offer(dict.fromkeys(SUITABLE, "0.1"))
    needs = dict(re.findall(r"(\w+) is 0.1, but dust needs (.*?)\.\s", system.refusal(*INSTALL)))
    build = (ROOT / "meson.build").read_text() + (ROOT / "tools/dust/run/view/meson.build").read_text()
    for name, prefix in {"meson": "meson_", "SQLite": "'sqlite3', ", "libseccomp": "'libseccomp', "}.items():
        assert f"{prefix}version: '>={needs[name].removesuffix(' or later')}'" in build
    assert f"cc.version().version_compare('>={needs['GCC'].removesuffix(' or later')}')" in build
    assert needs["raft"].split(" or ") == sorted(re.findall(r"raft.version\(\).startswith\('([\d.]+)\.'\)", build))
