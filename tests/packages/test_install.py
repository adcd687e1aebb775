"""`meson install`, with several layouts."""
import re
from pathlib import Path

import pytest

from native_support import ROOT, VERSION, assert_command_works, assert_program_builds, assert_serves_http, run


@pytest.fixture(scope="module")
def build(tmp_path_factory):
    folder = tmp_path_factory.mktemp("build")
    run("meson", "setup", folder, ROOT, "-Dtests=false", "-Dbench=false", "-Doptimization=0", "-Ddebug=false")
    return folder


def install(build, prefix, bindir, libdir, *options):
    run("meson", "configure", build, f"--prefix={prefix}", f"--bindir={bindir}", f"--libdir={libdir}")
    run("meson", "install", "-C", build, *options, timeout=900)


def assert_installed(bindir, libdir):
    assert_command_works(bindir / "dust")
    assert_serves_http(bindir / "dust")
    found, = re.findall(r"libdust\.so => (.*) \(", run("ldd", bindir / "dust"))
    assert Path(found).samefile(libdir / "libdust.so")
    assert run("sqlite3", "-cmd", ".load libdust", ":memory:", "SELECT dust_version()", cwd="/",
               LD_LIBRARY_PATH=libdir) == f"{VERSION}\n"


@pytest.mark.parametrize("bindir, libdir",
                         [("bin", "lib"), ("libexec/dust/bin", "lib64/dust"), ("bin", "{}/elsewhere")])
def test_private_prefix(build, tmp_path, bindir, libdir):
    prefix, libdir = tmp_path / "prefix", libdir.format(tmp_path)
    install(build, prefix, bindir, libdir)
    assert_installed(prefix / bindir, prefix / libdir)
    assert_program_builds(prefix / libdir, tmp_path)
    assert f"ExecStart={prefix / bindir}/dust " in (prefix / "lib/systemd/system/dust@.service").read_text()


def test_bindir_that_is_a_symbolic_link(build, tmp_path):
    prefix = tmp_path / "prefix"
    prefix.mkdir()
    (tmp_path / "programs").mkdir()
    (prefix / "bin").symlink_to(tmp_path / "programs")
    install(build, prefix, "bin", "lib")
    assert_installed(prefix / "bin", prefix / "lib")


def test_destdir_and_a_move(build, tmp_path):
    install(build, "/opt/dust", "bin", "lib/x86_64-linux-gnu", "--destdir", tmp_path / "staged")
    moved = (tmp_path / "staged/opt/dust").rename(tmp_path / "moved")
    assert_installed(moved / "bin", moved / "lib/x86_64-linux-gnu")
