"""The packages that were cross-built, under qemu-user with Debian's libraries and sqlite3 for that architecture."""
import tarfile
import zipfile

import pytest

from native_support import DEB_ARCHITECTURES, MACHINE, ROOT, VERSION, command_for, run

OTHER = "x86_64" if MACHINE == "aarch64" else "aarch64"
DEB = f"dust_{VERSION}_{DEB_ARCHITECTURES[OTHER]}.deb"

# apt downloads what the deb depends on, so a wrong or missing dependency shows.
MAKE_ROOT = """
    . tools/dev/packaging/standalone/target.sh
    target_select "$1"
    target_use "$2"
    sources_open "$2/apt" "$architecture" sqlite3
    fetch_binaries "$3" sqlite3
    cp "$3" "$apt_state/cache/archives/"
    unpack_sysroot
"""


@pytest.fixture(scope="module")
def root(dist, tmp_path_factory):
    """A tree with the deb, what it depends on, and sqlite3."""
    folder = tmp_path_factory.mktemp("other")
    run("bash", "-euo", "pipefail", "-c", MAKE_ROOT, "bash", OTHER, folder, dist / DEB, cwd=ROOT, timeout=900)
    return folder / "sysroot"


@pytest.fixture(params=["deb", "tarball", "wheel", "npm"])
def files(request, dist, root, tmp_path):
    """The command and the library of a package."""
    folder = tmp_path / "package"
    if request.param == "deb":
        return root / "usr/bin/dust", root / f"usr/lib/{OTHER}-linux-gnu/libdust.so"
    if request.param == "wheel":
        wheel, = dist.glob(f"sqlite_dust-{VERSION}-*_{OTHER}.whl")
        zipfile.ZipFile(wheel).extractall(folder)
    else:
        name = f"sqlite-dust-{VERSION}.tgz" if request.param == "npm" else f"dust-{VERSION}-linux-{OTHER}.tar.gz"
        with tarfile.open(dist / name) as archive:
            archive.extractall(folder)
    if request.param == "npm":
        folder = folder / "package" / OTHER
    library, = folder.rglob("libdust.so")
    command, = (path for path in folder.rglob("dust") if path.is_file() and path.read_bytes().startswith(b"\x7fELF"))
    command.chmod(0o755)  # zipfile drops the mode
    return command, library


def test_sqlite3_commits_on_a_member_and_the_command_archives_it(files, root, tmp_path):
    command, library = files
    dust, sqlite3 = command_for(OTHER, command, root), command_for(OTHER, root / "usr/bin/sqlite3", root)
    db, url = tmp_path / "app.db", f"file://{tmp_path}/archive"
    assert run(*dust, "--version") == f"dust {VERSION}\n"

    run(*dust, "start", db, "--bind", "127.0.0.1:0")
    assert run(*sqlite3, "-bail", ":memory:", f".load {library}", f".open {db}", "CREATE TABLE t(x)",
               "INSERT INTO t VALUES (42)", "SELECT dust_version()") == f"{VERSION}\n"

    run(*dust, "archive", db, "--to", url, "--once")
    run(*dust, "restore", url, tmp_path / "restored.db")
    assert run("sqlite3", tmp_path / "restored.db", "SELECT x FROM t") == "42\n"


def test_debs_differ_only_in_their_architecture(dist):
    def contents(arch):
        deb = dist / f"dust_{VERSION}_{DEB_ARCHITECTURES[arch]}.deb"
        assert run("dpkg-deb", "--field", deb, "Architecture") == f"{DEB_ARCHITECTURES[arch]}\n"
        depends = [entry.split()[0] for entry in run("dpkg-deb", "--field", deb, "Depends").split(",")]
        listing = run("dpkg-deb", "--contents", deb).replace(arch, "ARCH")
        return depends, sorted(line.split()[-1] for line in listing.splitlines())

    assert contents("x86_64") == contents("aarch64")
