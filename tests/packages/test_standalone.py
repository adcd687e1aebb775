"""The self-contained library: what it needs, what it exports, and that it passes tests of the ordinary build.

With STANDALONE_ALL=1 it runs the whole suites `attach` and `cluster`, instead of a selection.
"""
import os
import re
import shutil
import sys
from pathlib import Path

from cluster import LIB
from native_support import ROOT, run

# Those that depend on how the library is linked: fork, exit, takeover, encryption, and two copies in one process.
SELECTION = [
    "tests/attach/test_attach.py::test_takeovers",
    "tests/attach/test_attach.py::test_a_host_that_ends",
    "tests/attach/test_fork.py::test_workers_outlive_their_parent",
    "tests/cluster/test_keys.py::test_what_is_sent_cannot_be_read",
    "tests/cluster/test_kill.py::test_kill_the_leader_again_and_again",
    "tests/cluster/test_ways.py::test_exit_handlers_of_the_program_may_write",
    "tests/cluster/test_ways.py::test_fork_without_exec",
    "tests/cluster/test_ways.py::test_the_library_in_two_files",
]


def symbols(library, which):
    return [line.split()[-2:] for line in run("nm", "--dynamic", which, library).splitlines()]


def test_library_and_command_need_glibc_only(unpacked):
    def needed(path):
        names = re.findall(r"\(NEEDED\).*\[(.*)\]", run("readelf", "--dynamic", unpacked / path))
        return {name for name in names if not re.match(r"(lib(c|m|dl|rt|pthread)|ld[\w-]*)\.so", name)}

    assert needed("lib/libdust.so") == set()
    assert needed("bin/dust") == {"libdust.so"}


def test_exports_only_the_entry_points(unpacked):
    exported = symbols(unpacked / "lib" / "libdust.so", "--defined-only")
    assert sorted(name for _, name in exported) == ["dust_register", "sqlite3_dust_init"]


def test_command_exports_sqlite_and_none_of_its_other_libraries(unpacked):
    exported = {name for _, name in symbols(unpacked / "bin" / "dust", "--defined-only") if "@GLIBC_" not in name}
    assert {"sqlite3_backup_init", "sqlite3_vfs_register"} <= exported
    own = {"dust_opener", "dust_check_creation", "dust_command_mark"}
    assert {name for name in exported if not name.startswith("sqlite3_")} == own
    assert [name for _, name in symbols(unpacked / "lib" / "libdust-http.so", "--defined-only")] == ["dust_http_module"]
    exported = symbols(unpacked / "lib" / "libdust-archive.so", "--defined-only")
    assert [name for _, name in exported] == ["dust_archive_module"]


def test_cannot_bind_to_the_libraries_of_a_host_program(unpacked):
    imported = [name for _, name in symbols(unpacked / "lib" / "libdust.so", "--undefined-only")]
    assert len(imported) > 100
    allowed = r"@GLIBC_|^(sqlite3_|dust_opener$|dust_check_creation$|_ITM_|__gmon_start__)"
    assert [name for name in imported if not re.search(allowed, name)] == []


def test_passes_the_tests_of_the_ordinary_build(unpacked):
    """Arranges the package like a build folder. The test programs look for libdust.so in the folder above theirs."""
    folder = unpacked / "lib"
    shutil.copy(unpacked / "bin" / "dust", folder)
    (folder / "tests").mkdir()
    for program in ("autoext", "libfaults_preload.so"):
        shutil.copy(Path(LIB).parent / "tests" / program, folder / "tests")
    assert str(folder) in run("ldd", folder / "tests" / "autoext")

    tests = ["tests/attach", "tests/cluster"] if os.environ.get("STANDALONE_ALL") else SELECTION
    output = run(sys.executable, "-B", "-m", "pytest", "-q", "--tb=short", "-p", "no:cacheprovider", *tests, cwd=ROOT,
                 timeout=3600, DUST_LIB=folder / "libdust.so")
    print(output)
    assert int(re.search(r"(\d+) passed", output)[1]) >= len(SELECTION)
