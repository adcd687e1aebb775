"""The contents of the deb. test_fresh_system.py installs it."""
import gzip
import re

import pytest

from native_support import DEB_ARCHITECTURE, VERSION, assert_program_builds, run


@pytest.fixture(scope="module")
def deb(dist):
    path, = dist.glob(f"*_{DEB_ARCHITECTURE}.deb")
    return path


@pytest.fixture
def root(deb, tmp_path):
    run("dpkg-deb", "--extract", deb, tmp_path / "root")
    return tmp_path / "root"


def test_lintian_finds_no_error(deb):
    assert re.findall(r"^E: .*", run("lintian", "--fail-on", "error", deb), re.MULTILINE) == []


def test_depends_on_glibc_sqlite_and_the_libraries_of_optional_parts_only(deb):
    depends = run("dpkg-deb", "--field", deb, "Depends")
    assert [entry.split()[0].removesuffix("t64") for entry in depends.split(",")] == [
        "libc6", "libcurl4", "libgnutls30", "libjson-c5", "libmicrohttpd12", "libnettle8", "libsqlite3-0", "libzstd1",
        "zlib1g", "libseccomp2"]


def test_version_is_in_the_package_and_the_man_page(deb, root):
    assert run("dpkg-deb", "--field", deb, "Version") == f"{VERSION}\n"
    assert f'"dust {VERSION}"' in gzip.decompress((root / "usr/share/man/man1/dust.1.gz").read_bytes()).decode()
    assert f"\n## {VERSION}\n" in (root / "usr/share/doc/dust/CHANGELOG.md").read_text()


def test_has_the_completion_where_each_shell_looks(root):
    for shell, path in (("bash", "bash-completion/completions/dust"), ("zsh", "zsh/vendor-completions/_dust"),
                        ("fish", "fish/vendor_completions.d/dust.fish")):
        assert f"# Completion for dust(1) in {shell}." in (root / "usr/share" / path).read_text()


def test_unit_starts_the_installed_command(root):
    unit = (root / "usr/lib/systemd/system/dust@.service").read_text()
    assert re.findall(r"^ExecStart=(\S+)", unit, re.MULTILINE) == ["/usr/bin/dust"]
    assert (root / "usr/bin/dust").is_file()


def test_header_and_pkg_config_file_build_a_program(root, tmp_path):
    library, = root.glob("usr/lib/*/libdust.so")
    assert_program_builds(library.parent, tmp_path, PKG_CONFIG_SYSROOT_DIR=root, PKG_CONFIG_ALLOW_SYSTEM_CFLAGS=1,
                          PKG_CONFIG_ALLOW_SYSTEM_LIBS=1)


def test_copyright_file_has_every_notice(root):
    notices = re.findall(r"^=+ (\w+)\.txt =+$", (root / "usr/share/doc/dust/copyright").read_text(), re.MULTILINE)
    assert sorted(notices) == ["dust", "libmnl", "libraft", "libsodium", "libuv", "nanomsg", "xxhash"]


def test_has_every_library_of_the_tarball(root, unpacked):
    assert {path.name for path in root.glob("usr/lib/*/*.so")} == {path.name for path in unpacked.glob("lib/*.so")}
