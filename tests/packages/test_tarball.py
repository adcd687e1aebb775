"""The tarball, wherever a user puts it. test_fresh_system.py runs a cluster from it."""
import re

import pytest

from native_support import (VERSION, assert_archives, assert_command_works, assert_http_names_its_libraries,
                            assert_program_builds, assert_serves_http, attempt, run)


def test_checksums_cover_every_package(dist):
    checked = re.findall(r"^(.*): OK$", run("sha256sum", "--check", "SHA256SUMS", cwd=dist, LC_ALL="C"), re.MULTILINE)
    assert sorted([*checked, "SHA256SUMS"]) == sorted(path.name for path in dist.iterdir())
    assert {name.rsplit(".", 1)[1] for name in checked} >= {"deb", "gz", "tgz", "whl"}
    assert all(VERSION in name for name in checked)


@pytest.mark.parametrize("name", ["moved", "with a space"])
def test_runs_after_a_move(unpacked, tmp_path, name):
    moved = unpacked.rename(tmp_path / name)
    assert_command_works(moved / "bin" / "dust")
    version = run("sqlite3", "-cmd", ".load ./lib/libdust", ":memory:", "SELECT dust_version()", cwd=moved)
    assert version == f"{VERSION}\n"


def test_archives(unpacked, tmp_path):
    assert_archives(unpacked / "bin" / "dust", tmp_path)


def test_http(unpacked, tmp_path):
    moved = unpacked.rename(tmp_path / "with a space")
    assert_serves_http(moved / "bin" / "dust")
    assert_http_names_its_libraries(moved / "bin" / "dust", tmp_path)


def test_runs_through_a_symbolic_link(unpacked, tmp_path):
    (tmp_path / "dust").symlink_to(unpacked / "bin" / "dust")
    assert_command_works(tmp_path / "dust")


def test_runs_with_the_libraries_beside_the_command(unpacked):
    for library in (unpacked / "lib").glob("*.so"):
        library.rename(unpacked / "bin" / library.name)
    assert_command_works(unpacked / "bin" / "dust")


def test_dust_run_refuses_a_folder_that_cannot_be_preloaded(unpacked, tmp_path):
    moved = unpacked.rename(tmp_path / "with:colon")
    result = attempt(moved / "bin" / "dust", "run", "--", "echo", "ran without dust")
    assert (result.returncode, result.stdout) == (1, "")
    assert "Move dust to another folder" in result.stderr


def test_dust_run_names_a_missing_library(unpacked):
    (unpacked / "lib" / "libdust-data.so").unlink()
    result = attempt(unpacked / "bin" / "dust", "run", "--", "echo", "ran without dust")
    assert (result.returncode, result.stdout) == (1, "")
    assert "cannot find libdust-data.so" in result.stderr


def test_header_and_pkg_config_file_build_a_program(unpacked, tmp_path):
    assert_program_builds(unpacked / "lib", tmp_path)


def test_states_the_glibc_that_it_needs(unpacked):
    symbols = run("objdump", "-T", unpacked / "bin" / "dust", *(unpacked / "lib").glob("*.so"))
    newest = max(int(minor) for minor in re.findall(r"GLIBC_2\.(\d+)", symbols))
    assert f"glibc 2.{newest} or later" in (unpacked / "INSTALL.txt").read_text()


def test_has_every_notice_that_the_summary_names(unpacked):
    summary = (unpacked / "licenses" / "README.txt").read_text()
    assert "@" not in summary
    named = set(re.findall(r"[\w.-]+\.txt", summary))
    assert len(named) == 10
    assert named == {path.name for path in (unpacked / "licenses").iterdir()} - {"README.txt"}
