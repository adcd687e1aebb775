"""What the tests of the deb, the tarball and `meson install` share."""
import os
import platform
import shlex
import subprocess
import tempfile
from pathlib import Path

HERE = Path(__file__).resolve().parent
ROOT = HERE.parents[1]
VERSION = (ROOT / "VERSION").read_text().strip()
MACHINE = platform.machine()
DEB_ARCHITECTURES = {"x86_64": "amd64", "aarch64": "arm64"}
DEB_ARCHITECTURE = DEB_ARCHITECTURES.get(MACHINE, MACHINE)

THREE_MEMBERS_OUTPUT = "before the kill\nafter the kill\n" * 3
HTTP_MEMBER_OUTPUT = """\
{"results":[{"last_insert_id":1,"rows_affected":1}]}
INSERT INTO "notes" VALUES('over HTTP');
SQLite format 3
"""

PROGRAM = r"""
#include <dust.h>
#include <sqlite3.h>
#include <stdio.h>

int main(void)
{
    sqlite3 *db;
    sqlite3_stmt *query;

    if (dust_register() != SQLITE_OK || sqlite3_open(":memory:", &db) != SQLITE_OK ||
        sqlite3_prepare_v2(db, "SELECT dust_version()", -1, &query, NULL) != SQLITE_OK ||
        sqlite3_step(query) != SQLITE_ROW) {
        return 1;
    }
    puts((const char *)sqlite3_column_text(query, 0));
    return 0;
}
"""


def attempt(*argv, cwd=None, timeout=300, **variables):
    """Runs a program without the variables that could lead it to another copy of dust."""
    env = {name: value for name, value in os.environ.items() if not name.startswith(("DUST_", "LD_", "PKG_CONFIG_"))}
    env.update({name: str(value) for name, value in variables.items()})
    return subprocess.run([str(arg) for arg in argv], cwd=cwd, env=env, stdin=subprocess.DEVNULL, capture_output=True,
                          text=True, timeout=timeout)


def run(*argv, **options):
    """The output of a program that must succeed."""
    result = attempt(*argv, **options)
    assert result.returncode == 0, f"{argv}: exit status {result.returncode}\n{result.stdout}{result.stderr}"
    return result.stdout


def assert_command_works(dust):
    """The command finds libdust.so for itself, and libdust-data.so for another program."""
    assert run(dust, "--version", cwd="/") == f"dust {VERSION}\n"
    assert run(dust, "run", "--", "sqlite3", ":memory:", "SELECT dust_version()", cwd="/") == f"{VERSION}\n"
    with tempfile.TemporaryDirectory() as data:
        assert run(dust, "run", "--data", data, "--no-restart", "--bind", "127.0.0.1:0", "--", "sqlite3",
                   data + "/app.db", "SELECT dust_id()", cwd="/") == "1\n"


def assert_serves_http(dust):
    assert run(HERE / "http_member.sh", dust) == HTTP_MEMBER_OUTPUT


def assert_http_names_its_libraries(dust, folder):
    """Where a library of the HTTP server cannot be loaded, only --http fails."""
    for library in ("libmicrohttpd.so.12", "libjson-c.so.5"):
        hiding = folder / f"without-{library}"
        hiding.mkdir()
        (hiding / library).touch()  # the dynamic linker finds this one first
        run(dust, "start", hiding / "a.db", "--bind", "127.0.0.1:0", LD_LIBRARY_PATH=hiding)
        result = attempt(dust, "serve", hiding / "a.db", "--http", "127.0.0.1:0", LD_LIBRARY_PATH=hiding, timeout=60)
        assert result.returncode == 1
        assert library in result.stderr and "apt-get install libmicrohttpd12 libjson-c5" in result.stderr


def assert_archives(dust, folder):
    """Where libcurl cannot be loaded, only the archive commands fail."""
    db, url = folder / "archived.db", f"file://{folder}/archive"
    run(dust, "start", db, "--bind", "127.0.0.1:0")
    run(dust, "sql", "CREATE TABLE t(x); INSERT INTO t VALUES (42)", db)
    run(dust, "archive", db, "--to", url, "--once")
    run(dust, "restore", url, folder / "restored.db")
    assert run("sqlite3", folder / "restored.db", "SELECT x FROM t") == "42\n"

    hiding = folder / "without-libcurl"
    hiding.mkdir()
    (hiding / "libcurl.so.4").touch()
    run(dust, "status", db, LD_LIBRARY_PATH=hiding)
    result = attempt(dust, "verify", url, LD_LIBRARY_PATH=hiding, timeout=60)
    assert result.returncode == 1 and "apt-get install libcurl4 libzstd1" in result.stderr


def assert_program_builds(libdir, folder, **variables):
    """Compiles a C program in `folder` with the flags that pkg-config gives for the dust in `libdir`, and runs it."""
    # With only this folder to search, pkg-config fails if dust.pc requires the development files of other libraries.
    variables["PKG_CONFIG_LIBDIR"] = libdir / "pkgconfig"
    assert run("pkg-config", "--modversion", "dust", **variables) == f"{VERSION}\n"
    flags = shlex.split(run("pkg-config", "--cflags", "--libs", "dust", **variables))
    (folder / "program.c").write_text(PROGRAM)
    run("cc", "-Wall", "-Werror", "program.c", "-o", "program", *flags, "-lsqlite3", cwd=folder)
    assert run(folder / "program", LD_LIBRARY_PATH=libdir) == f"{VERSION}\n"


def command_for(arch, program, root=None):
    """The words that run a program. One of another architecture runs under qemu-user, with the libraries in `root`."""
    if arch == MACHINE:
        return [program]
    # -L alone does not redirect access(), with which the command looks for its modules beside libdust.so.
    libraries = ["-L", root, "-E", f"LD_LIBRARY_PATH={root}/usr/lib/{arch}-linux-gnu"] if root else []
    return [f"qemu-{arch}", *libraries, program]
