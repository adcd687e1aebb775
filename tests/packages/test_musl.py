"""The extension for musl, in a sqlite3 shell and a C program that are built against musl, beside members on glibc."""
import contextlib
import itertools
import os
import re
import tarfile
import zipfile
from concurrent.futures import ThreadPoolExecutor

import pytest

from cluster import PYTHON, Dead, Shell, address, plain, wait_until
from language_support import VERSION, attempt, only, pip_install, python_on, run
from native_support import HERE, MACHINE, ROOT
from npm_support import needs_npm, node_on, npm_install

pytestmark = pytest.mark.skipif(MACHINE != "x86_64", reason="needs an x86-64 processor")

BUILD_SQLITE = """
. "$1/tools/dev/packaging/standalone/sources.sh"
sources_open "$PWD/apt" amd64 libsqlite3-dev
fetch_patched sqlite3 "$PWD/source"
source/configure --disable-tcl --disable-readline
make sqlite3.c shell.c
musl-gcc -w -shared -fPIC -DSQLITE_USE_URI -Wl,-soname,libsqlite3.so.0 sqlite3.c -o libsqlite3.so.0
musl-gcc -w -I. shell.c libsqlite3.so.0 -Wl,-rpath,"$PWD" -o sqlite3
"""


@pytest.fixture(scope="module")
def wheel(dist):
    return only(dist, "*-musllinux_1_2_x86_64.whl")


@pytest.fixture(scope="module")
def built(wheel, tmp_path_factory):
    """A folder with the wheel's libdust.so, the shell from the distribution's source, and musl_member."""
    folder = tmp_path_factory.mktemp("musl")
    with zipfile.ZipFile(wheel) as archive:
        (folder / "libdust.so").write_bytes(archive.read("sqlite_dust/musl/libdust.so"))
    run("bash", "-ec", BUILD_SQLITE, "bash", ROOT, cwd=folder, timeout=900)
    run("musl-gcc", "-D_GNU_SOURCE", "-I.", "-I", ROOT / "ext", HERE / "musl_member.c", "-L.", "-ldust",
        "libsqlite3.so.0", f"-Wl,-rpath,{folder}", "-o", "musl_member", cwd=folder)
    return folder


def start(box, built, kind, path=None):
    path = path or box.path(f"{kind}.db")
    if kind == "glibc":
        return Shell(box, path, kind)
    shell = Shell(box, path, kind, load=False, env={"LD_LIBRARY_PATH": ""}, program=str(built / kind))
    if kind == "sqlite3":
        shell.run(f".timeout 30000\n.load {built}/libdust")
    return shell


def cluster(box, built, kinds):
    """The members by their kind. The first one leads."""
    members = {kind: start(box, built, kind) for kind in kinds}
    first, *others = members.values()
    seed, key = address(), box.make_key()
    first.run(f"SELECT dust_start('{seed}', '{key}'); CREATE TABLE t(who, n);")
    for member in others:
        member.run(f"SELECT dust_join('{address()}', '{seed}', '{key}');")
    voters = "SELECT count(*) FROM dust_members WHERE role = 'voter';"
    wait_until("all vote", lambda: all(int(member.run(voters)) == len(kinds) for member in members.values()))
    return members


def test_the_library_needs_only_musl(built):
    dynamic = run("readelf", "--dynamic", "--dyn-syms", "--wide", built / "libdust.so")
    assert re.findall(r"Shared library: \[(.*)\]", dynamic) == ["libc.so"] and "GLIBC" not in dynamic
    exported = run("nm", "--dynamic", "--defined-only", "--format=just-symbols", built / "libdust.so")
    assert exported.split() == ["dust_register", "sqlite3_dust_init"]


@pytest.mark.parametrize("leader", ["sqlite3", "musl_member", "glibc"])
def test_the_leader_is_killed_while_all_write(box, built, leader):
    members = cluster(box, built, [leader, *sorted({"sqlite3", "musl_member", "glibc"} - {leader})])
    acked = {kind: [] for kind in members}
    goal = dict.fromkeys(members, float("inf"))

    def write(kind):
        with contextlib.suppress(Dead):
            for n in itertools.takewhile(lambda n: n < goal[kind], itertools.count()):
                members[kind].run(f"INSERT INTO t VALUES('{kind}', {n});")
                acked[kind].append((kind, n))

    first = members[leader]
    wait_until("it leads", lambda: "leader" in first.run(
        "SELECT dust_transfer(dust_id()); SELECT dust_role();", check=False))
    with ThreadPoolExecutor() as pool:
        writers = [pool.submit(write, kind) for kind in members]
        try:
            wait_until("100 rows of each", lambda: min(map(len, acked.values())) >= 100, 60)
        finally:
            first.kill9()
            goal.update({kind: len(rows) + 100 for kind, rows in acked.items()})
        for writer in writers:
            writer.result()
    assert all(len(acked[kind]) == goal[kind] for kind in members if kind != leader)

    members[leader] = start(box, built, leader)
    for member in members.values():
        member.run("PRAGMA dust_consistency = linearizable; SELECT count(*) FROM t; SELECT dust_checkpoint();")
    for kind, member in members.items():
        assert (member.end(), member.stderr) == (0, [])
        rows = plain(box.path(f"{kind}.db"), "SELECT who, n FROM t")
        assert len(rows) == len(set(rows)) and set(rows) >= set(itertools.chain(*acked.values()))


@pytest.mark.parametrize("host, client", [("sqlite3", "glibc"), ("glibc", "musl_member")])
def test_processes_with_either_library_share_a_member(box, built, host, client):
    first = cluster(box, built, [host])[host]
    second = start(box, built, client, box.path(f"{host}.db"))
    for n, shell in enumerate([first, second] * 20):
        assert int(shell.run("SELECT count(*) FROM t;")) == n
        shell.run("INSERT INTO t VALUES(randomblob(20000), 0);")
    first.kill9()
    assert second.run("INSERT INTO t VALUES(0, 0); SELECT count(*) FROM t; PRAGMA integrity_check;") == "41\nok\n"


def test_the_static_command_uses_the_member(box, built, static_command):
    member = cluster(box, built, ["musl_member"])["musl_member"]
    run(static_command(), "sql", "INSERT INTO t VALUES('command', 1)", box.path("musl_member.db"))
    assert member.run("SELECT * FROM t;") == "command|1\n"


@pytest.mark.parametrize("closing, output", [(".close_each", ""), (".close_range", "0\n")])
def test_a_program_that_closes_all_descriptors_keeps_its_member(box, built, closing, output):
    members = cluster(box, built, ["musl_member", "glibc"])
    assert members["musl_member"].end() == 0
    members["musl_member"] = start(box, built, "musl_member")
    members["musl_member"].run("SELECT count(*) FROM t;")
    assert members["musl_member"].run(closing) == output
    for member in members.values():
        member.run("INSERT INTO t VALUES(randomblob(9000), 0);")
    assert members["glibc"].run("SELECT count(*) FROM t;") == "2\n"


def test_the_reason_of_a_failed_system_call_is_named(box, built):
    os.symlink("loop", box.path("loop"))
    said = start(box, built, "sqlite3").fails(f"SELECT dust_start('{address()}', 'loop');")
    assert "cannot open loop: Symbolic link loop" in said


def test_pip_takes_the_wheel_for_musl(dist, built, tmp_path):
    run(PYTHON, "-m", "pip", "install", "--no-index", "--find-links", dist, "sqlite-dust", "--platform",
        "musllinux_1_2_x86_64", "--only-binary=:all:", "--target", tmp_path / "site")
    assert not (tmp_path / "site" / "bin").exists(), "a script would hide the static command"
    env = python_on("Alpine", tmp_path)
    path = run(PYTHON, "-c", "import sqlite_dust; print(sqlite_dust.loadable_path())", cwd=tmp_path / "site", env=env)
    assert VERSION in run(built / "sqlite3", "-cmd", f".load {path.strip()}", ":memory:", "SELECT dust_version()")
    command = attempt(PYTHON, "-m", "sqlite_dust", "--version", cwd=tmp_path / "site", env=env)
    assert command.returncode == 1 and "static dust command" in command.stderr


def test_the_wheel_for_musl_is_refused_with_glibc(wheel, tmp_path):
    """As when an environment is copied from one image into another."""
    forced = tmp_path / wheel.name.replace("musllinux_1_2", "linux")
    forced.write_bytes(wheel.read_bytes())
    done = attempt(pip_install(PYTHON, tmp_path / "env", forced) / "python", "-c",
                   "import sqlite_dust; sqlite_dust.loadable_path()")
    assert "NotSupportedError" in done.stderr and "chosen for another system" in done.stderr


@needs_npm
def test_npm_picks_the_library_of_the_running_node(dist, built, tmp_path):
    package = only(dist, "sqlite-dust-*.tgz")
    project = npm_install(tmp_path / "project", package)
    show = ["node", "-e", "require('sqlite-dust').load({ loadExtension: console.log })"]
    assert run(*show, cwd=project).endswith("/x86_64/lib/libdust.so\n")
    assert run(*show, cwd=project, env=node_on("Alpine", tmp_path)).endswith("/x86_64/musl/libdust.so\n")
    with tarfile.open(package) as archive:
        assert archive.extractfile("package/x86_64/musl/libdust.so").read() == (built / "libdust.so").read_bytes()
    refused = attempt("node", project / "node_modules/sqlite-dust/bin/refuse", env=node_on("Alpine", tmp_path))
    assert refused.returncode == 1 and "static dust command" in refused.stderr
