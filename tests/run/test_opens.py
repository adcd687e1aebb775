"""In the view dust decides on every open: for programs that copy a database, and for any build of SQLite."""
import errno
import fcntl
import os
import re
import sqlite3
import subprocess
from contextlib import closing
from pathlib import Path

import pytest

import tool
from cluster import PYTHON, child_env
from programs import through_view

MODES = pytest.mark.parametrize("mode", ["delete", "wal"])
LIBRARY = pytest.mark.parametrize("prefix", [[], ["env", "-i", "PATH=/usr/bin:/bin"]], ids=["library", "bare"])
GROW = "INSERT INTO t VALUES(randomblob(300000))"
RESTIC = "RESTIC_PASSWORD=x restic -q --no-cache -r repository"
TARFILE = "import sys, tarfile; t = tarfile.open('x.tar', 'w'); t.add(sys.argv[1]); t.close()"
COPIERS = {
    "GNU tar": 'tar cPf x.tar "$1"; tar xPOf x.tar > copy',
    "BusyBox tar": 'busybox tar cf x.tar "$1"; tar xOf x.tar > copy',
    "BusyBox cp": 'busybox cp "$1" copy',
    "BusyBox redirection": "busybox sh -c 'gzip < \"$0\"' \"$1\" | gzip -d > copy",
    "tarfile": f'{PYTHON} -c "{TARFILE}" "$1"; tar xOf x.tar > copy',
    "rsync": 'rsync -a "$1" copy',
    "cp": 'cp -a "$1" copy',
    "restic": f'cp -r "$3" repository; {RESTIC} backup "$1"; {RESTIC} dump latest "$1" > copy',
    "static": '"$2" read "$1" > copy',
}


def build(factory, name, *flags):
    program = str(factory.mktemp("built") / name)
    subprocess.run(["gcc", Path(__file__).with_name(name + ".c"), "-o", program, *flags], check=True)
    return program


@pytest.fixture(scope="module")
def reader(tmp_path_factory):
    return build(tmp_path_factory, "static_reader", "-static")


@pytest.fixture(scope="module")
def other_build(tmp_path_factory):
    return build(tmp_path_factory, "other_build", "-l:libsqlite3.a", "-lm")


@pytest.fixture(scope="module")
def repository(tmp_path_factory):
    folder = tmp_path_factory.mktemp("restic")
    subprocess.run(RESTIC + " init", shell=True, cwd=folder, check=True)
    return str(folder / "repository")


@pytest.fixture
def member(box):
    a = box.member("a").create()
    a.sql("CREATE TABLE t(x)")
    a.sql(GROW)
    return a


def rows_in_copy(path, is_plain=True):
    with closing(sqlite3.connect(path)) as db:
        assert db.execute("PRAGMA integrity_check").fetchall() == [("ok",)]
        if is_plain:
            db.execute("CREATE TABLE is_writable(x)")
        return db.execute("SELECT count(*) FROM t").fetchone()[0]


def run_child(program, folder, *command):
    code, errors = program.py("""
        import subprocess
        done = subprocess.run(arg[1], cwd=arg[0], stdin=subprocess.DEVNULL, capture_output=True, text=True)
        result = [done.returncode, done.stderr]
    """, [folder, command])
    return code, errors


def start_in_view(member, *command, flags=("--builtin-sqlite",), stdout=subprocess.PIPE):
    return subprocess.Popen([tool.DUST, "run", "--db", member.path, *flags, "--", *command], env=child_env(None),
                            stdin=subprocess.PIPE, stdout=stdout, stderr=subprocess.PIPE, text=True)


def copy_in_view(box, member, script, *arguments):
    tool.run("run", "--db", member.path, "--builtin-sqlite", "--", "sh", "-ec", script, "sh", member.path, *arguments,
             cwd=box.dir)
    return rows_in_copy(box.path("copy"))


@MODES
@LIBRARY
def test_every_copy_of_a_growing_database_has_every_commit(box, reader, repository, mode, prefix):
    a, b = box.cluster(2)
    program = through_view(box, a.path, "--db", a.path, timeout=20)
    program.sql("PRAGMA journal_mode=" + mode)
    program.sql("CREATE TABLE t(x)")
    if mode == "wal":  # an old reader keeps the commits in the program's WAL
        program.open(a.path, conn="old", timeout=20)
        program.sql("BEGIN", conn="old")
        program.sql("SELECT * FROM t", conn="old")
    for i, (name, script) in enumerate(COPIERS.items(), 1):
        program.sql(GROW)
        b.sql(GROW)
        program.sql("BEGIN IMMEDIATE")
        code, errors = run_child(program, box.dir, *prefix, "sh", "-ec", script, "sh", a.path, reader, repository)
        program.sql("ROLLBACK")
        assert code == 0, (name, errors)
        assert rows_in_copy(box.path("copy")) == 2 * i, name
        os.unlink(box.path("copy"))


@pytest.mark.parametrize("has_pattern", [True, False])
def test_each_way_to_reach_the_file(box, member, reader, has_pattern):
    program = through_view(box, None, *(["--db", member.path] if has_pattern else []))
    relative = os.path.relpath(member.path, box.dir)
    os.symlink(relative, box.path("link"))
    os.symlink(box.path("link"), box.path("second link"))
    ways = [(how, member.path) for how in "mmap sendfile dup openat2 no-links reopen like-sqlite read-write".split()]
    ways += [("read", relative), ("read", "second link"), ("beneath", "link"), ("in-root", "/" + relative)]
    for n, (how, path) in enumerate(ways, 2):
        member.sql(GROW)
        assert run_child(program, box.dir, "sh", "-c", '"$@" > copy', "sh", reader, how, path) == (0, ""), how
        assert rows_in_copy(box.path("copy")) == n, (how, path)
    for how, path, error in [("beneath", member.path, errno.EXDEV), ("no-links", "link", errno.ELOOP)]:
        assert run_child(program, box.dir, reader, how, path) == (1, f"{path}: {os.strerror(error)}\n")


def test_a_descriptor_by_its_path_is_the_programs_own(box, member):
    """`dust run` has the database open under some of the same numbers."""
    program = through_view(box, member.path, "--db", member.path)
    script = "for n in $(seq 3 60); do eval \"exec $n> own\"; echo $n > /dev/fd/$n; [ $(cat /dev/fd/$n) = $n ]; done"
    assert run_child(program, box.dir, "env", "-i", "bash", "-ec", script) == (0, "")
    assert program.sql("SELECT count(*) FROM t") == [(1,)]


@pytest.mark.parametrize("how", ["late", "again", "lock", "pause"])
def test_a_commit_after_the_open_is_not_in_the_copy(box, member, reader, how):
    with open(box.path("copy"), "w") as copy, start_in_view(member, reader, how, member.path, stdout=copy) as run:
        assert "open\n" in run.stderr
        member.sql(GROW)
        if how == "pause":
            member.sql("SELECT dust_checkpoint()")
        if how == "lock":
            with open(member.path) as file, pytest.raises(BlockingIOError):
                fcntl.flock(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
        run.communicate("\n")
    assert run.returncode == 0
    assert rows_in_copy(box.path("copy"), is_plain=how != "lock") == 1


def test_an_archive_of_a_database_that_has_shrunk(box, member):
    for statement in ["SELECT dust_checkpoint()", "UPDATE t SET x = 1", "VACUUM"]:
        member.sql(statement)
    assert copy_in_view(box, member, COPIERS["BusyBox tar"]) == 1


def test_a_copy_while_a_plain_reader_holds_the_checkpoint_back(box, member):
    member.sql("SELECT dust_checkpoint()")
    with closing(sqlite3.connect(member.path, isolation_level=None)) as db:
        db.execute("BEGIN")
        db.execute("SELECT count(*) FROM t").fetchall()
        member.sql(GROW)
        assert copy_in_view(box, member, COPIERS["BusyBox tar"]) == 2


def test_the_file_has_the_size_of_each_commit_and_survives_a_kill(member):
    for n in range(2, 5):
        before = os.stat(member.path)
        member.sql(GROW)
        after = os.stat(member.path)
        assert after.st_size == member.one("SELECT page_count * page_size FROM pragma_page_count, pragma_page_size")
        assert after.st_mtime_ns != before.st_mtime_ns
        member.kill9()
        member.restart()
        assert member.sql("SELECT count(*) FROM t") == [(n,)]
        member.sql("SELECT dust_checkpoint()")
        assert rows_in_copy(member.path, is_plain=False) == n


def test_io_uring_needs_the_narrow_filter(member):
    code = "import ctypes; ctypes.CDLL(None, use_errno=True).syscall(425, 0, 0); print(ctypes.get_errno())"
    command = [PYTHON, "-c", code]
    view = ["run", "--db", member.path, "--builtin-sqlite"]
    assert int(tool.run(*view, "--", "env", "-i", *command)) == errno.ENOSYS
    assert int(tool.run(*view, "--trap", "sqlite", "--", *command)) == int(subprocess.check_output(command))
    assert "use all, sqlite or none" in tool.run(*view, "--trap", "some", "--", "true", code=2)
    assert "needs the view" in tool.run(*view, "--trap", "none", "--", "true", code=2)


def test_a_signal_does_not_fail_the_open_of_another_file(box, member):
    code = """if True:
        import ctypes, signal
        c = ctypes.CDLL(None)
        c.fopen.restype, c.fclose.argtypes = ctypes.c_void_p, [ctypes.c_void_p]
        signal.signal(signal.SIGALRM, lambda *_: None)
        signal.setitimer(signal.ITIMER_REAL, 0.0002, 0.0002)
        print(sum(c.close(c.open(b"/etc/passwd", 0)) + c.fclose(c.fopen(b"/etc/passwd", b"r")) for _ in range(5000)))
        signal.setitimer(signal.ITIMER_REAL, 0)"""
    assert tool.run("run", "--db", member.path, "--builtin-sqlite", "--", PYTHON, "-c", code) == "0\n"


def ask(run, statement):
    print(statement, file=run.stdin, flush=True)
    return run.stdout.readline().strip()


@LIBRARY
@pytest.mark.parametrize("differences", ["c", "cp", "cn"])
def test_another_build_writes(member, other_build, prefix, differences):
    with start_in_view(member, *prefix, other_build, f"file:{member.path}?a=&b=c", "rw", differences) as run:
        for n, mode in enumerate(["wal", "delete", "memory"], 2):
            assert ask(run, f"PRAGMA journal_mode={mode}; INSERT INTO t VALUES(1)") == mode
            assert member.sql("SELECT count(*) FROM t") == [(n,)]


def counts_beside_commits(member, *command, **options):
    with start_in_view(member, *command, **options) as run:
        counts = []
        for _ in range(3):
            counts.append(ask(run, "SELECT count(*) FROM t"))
            member.sql(GROW)
        return counts, run.communicate()[1]


@LIBRARY
@pytest.mark.parametrize("trap", ["all", "sqlite"])
@pytest.mark.parametrize("differences", ["c", "p"])
def test_another_build_reads_every_commit(member, other_build, prefix, trap, differences):
    counts, _ = counts_beside_commits(member, *prefix, other_build, member.path, "ro", differences,
                                      flags=["--builtin-sqlite", "--trap", trap])
    assert counts == ["1", "2", "3"]


def test_a_sqlite_that_has_the_members_own_file_reads_every_commit(member, other_build):
    assert counts_beside_commits(member, "env", "-i", other_build, member.path, "ro", "cnp")[0] == ["1", "2", "3"]
    assert counts_beside_commits(member, "env", other_build, member.path, "ro", "-", flags=[])[0] == ["4", "5", "6"]


def test_a_sqlite_that_was_taken_for_a_copier_never_reads_an_old_version(member, other_build):
    """The view gives it the member's file at its first lock. The preloaded library cannot, and refuses that."""
    assert counts_beside_commits(member, "env", "-i", other_build, member.path, "ro", "cpr")[0] == ["1", "2", "3"]
    counts, errors = counts_beside_commits(member, other_build, member.path, "ro", "cpr")
    assert counts == ["access permission denied"] * 3
    assert len(re.findall("cannot be locked, because dust took the program", errors)) == 1
