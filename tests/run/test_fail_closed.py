"""Under --builtin-sqlite, a commit that dust cannot see fails, and a program that changes its user works.

`dust run` is root without CAP_SYS_PTRACE here, as in a container."""
import os
import subprocess

import pytest

from cluster import PYTHON, SLOW, address, child_env, plain
from pairs import scaled_pairs
from programs import through_view
from tool import DUST, sql

pytestmark = [pytest.mark.skipif(os.geteuid() != 0, reason="to be another user takes root"), pytest.mark.other_users]

WRITER = os.path.join(os.path.dirname(os.path.abspath(__file__)), "hidden_writer.py")
CONTAINER = ["setpriv", "--bounding-set=-sys_ptrace,-sys_resource", "--inh-caps=-sys_ptrace"]
USER = 4321
AS_USER = ["setpriv", "--reuid", str(USER), "--regid", str(USER), "--clear-groups"]
SHELL = ["sqlite3", "-init", "/dev/null", "-cmd", ".timeout 30000"]
CREATE = "CREATE TABLE t(x); INSERT INTO t VALUES(1)"
REMEDY = "--cap-add SYS_PTRACE"


def run_in_container(db, *program, flags=()):
    return subprocess.run([*CONTAINER, DUST, "run", "--builtin-sqlite", "--db", db, *flags, "--", *program], text=True,
                          env=child_env(), stdin=subprocess.DEVNULL, capture_output=True, timeout=60 * SLOW)


@pytest.fixture
def data(box):
    os.chmod(box.dir, 0o755)
    os.mkdir(box.path("data"))
    return os.path.realpath(box.path("data"))


@pytest.mark.second
@pytest.mark.long
@pytest.mark.parametrize("mode, span", scaled_pairs(["wal", "delete"], ["once", "for good"]))
def test_a_writer_that_is_hidden_at_each_call(box, mode, span):
    member = box.member("a").create()
    member.script("CREATE TABLE t(value, pad); CREATE INDEX by_pad ON t(pad); INSERT INTO t VALUES(0, 0)")
    stopped_at = set()
    for n in range(1, 1000):
        member.sql("DELETE FROM t WHERE value > 0")
        # The second writer builds on whatever the first has left.
        done = run_in_container(member.path, "sh", "-c", '"$@"; exec "$@"', "sh", PYTHON, "-B", WRITER, member.path,
                                mode, str(2 * n), str(n), span)
        words = [line.split(":") for line in done.stdout.split()]
        where = n, done.stdout, done.stderr
        stored = dict(member.sql("SELECT value, count(*) FROM t GROUP BY value"))
        committed = [int(word[1]) for word in words if word[0] == "committed"]
        assert all(stored.get(value, 0) >= 3 * committed.count(value) for value in committed), where
        assert all(count % 3 == 0 for value, count in stored.items() if value != 0), where
        assert {int(word[1]) for word in words if word[0] == "saw"} <= {1}, where
        assert member.sql("PRAGMA integrity_check") == [("ok",)], where
        assert not [name for name in os.listdir(box.dir) if name.endswith(("-wal", "-shm"))], where
        hidden = [word[1] for word in words if word[0] == "hidden"]
        if not hidden:
            break
        if REMEDY in done.stderr:
            assert done.returncode == 1, where
            stopped_at.add(hidden[0])
        else:
            assert len(committed) == 4 or "unlink" in hidden, where
    assert not hidden and len(committed) == 4 and done.returncode == 0
    assert {"open", "fcntl", "pread64", "pwrite64"} <= stopped_at


@pytest.mark.short
@pytest.mark.parametrize("pattern, flags", [("app.db", []), ("*.db", []), ("*.db", ["--lock", "app"])])
@pytest.mark.parametrize("directory", ["the user's", "everybody's", "given at the start"])
def test_an_entrypoint_that_changes_user(data, pattern, flags, directory):
    db, prepare = data + "/app.db", ":"
    if directory == "the user's":
        os.chown(data, USER, USER)
    elif directory == "everybody's":
        os.chmod(data, 0o1777)
    else:
        prepare = "chown %d %s" % (USER, data)
    bind = ["--bind", address(), *flags]
    for statement in CREATE, "PRAGMA journal_mode = DELETE; INSERT INTO t VALUES(2)":
        done = run_in_container(data + "/" + pattern, "sh", "-c", prepare + '; ulimit -Sn 256; exec "$@"', "sh",
                                *AS_USER, *SHELL, db, statement, flags=bind)
        assert done.returncode == 0 and "process" not in done.stderr, done.stderr
    assert os.stat(db).st_uid == USER and os.path.isdir(db + "-dust")
    assert sql(db, "SELECT x FROM t") == [[1], [2]]


@pytest.mark.short
@pytest.mark.parametrize("change", ["os.setuid(%d)" % USER, "ctypes.CDLL(None).prctl(4, 0, 0, 0, 0)"])
def test_a_process_that_cannot_be_inspected_gets_no_plain_file(data, change):
    os.chmod(data, 0o777)
    code = "import ctypes, os, sqlite3, sys; %s; sqlite3.connect(sys.argv[1]).executescript(sys.argv[2])" % change
    done = run_in_container(data + "/*.db", "sh", "-c", '"$@"; sleep 100', "sh", PYTHON, "-c", code, data + "/app.db",
                            CREATE, flags=["--bind", address()])
    assert done.returncode == 1 and REMEDY in done.stderr and not os.path.exists(data + "/app.db")


def test_a_helper_that_cannot_be_inspected_may_use_other_files(data):
    os.chmod(data, 0o777)
    code = """if True:
        import os, sys
        os.setuid(4321)
        with open(sys.argv[1] + ".new", "w") as file:
            file.write("text")
        os.rename(sys.argv[1] + ".new", sys.argv[1])
        print(open(sys.argv[1]).read())
        os.unlink(sys.argv[1])
    """
    done = run_in_container(data + "/app.db", PYTHON, "-c", code, data + "/log", flags=["--bind", address()])
    assert (done.returncode, done.stdout) == (0, "text\n") and "process" not in done.stderr


def test_a_user_without_rights_creates_no_plain_file(data):
    done = run_in_container(data + "/*.db", *AS_USER, *SHELL, data + "/app.db", CREATE, flags=["--bind", address()])
    assert done.returncode != 0 and "may not write" in done.stderr and not os.path.exists(data + "/app.db")


def test_a_process_with_another_root_directory(data):
    code = "import os, sqlite3, sys; os.chroot(sys.argv[1]); sqlite3.connect('/app.db').executescript(sys.argv[2])"
    done = run_in_container(data + "/*.db", PYTHON, "-c", code, data, CREATE, flags=["--bind", address()])
    assert done.returncode == 0, done.stderr
    assert os.path.isdir(data + "/app.db-dust") and sql(data + "/app.db", "SELECT x FROM t") == [[1]]


def test_a_process_with_a_mount_of_its_own(box, data):
    if subprocess.run(["unshare", "-m", "true"]).returncode != 0:
        pytest.skip("cannot make a mount namespace")
    os.mkdir(box.path("elsewhere"))
    done = run_in_container(data + "/*.db", "unshare", "-m", "sh", "-c", 'mount --bind "$1" "$2"; shift 2; exec "$@"',
                            "sh", data, box.path("elsewhere"), *SHELL, box.path("elsewhere/app.db"), CREATE,
                            flags=["--bind", address()])
    assert done.returncode != 0 and "mount of its own" in done.stderr and not os.path.exists(data + "/app.db")


def test_a_sqlite_that_opens_files_in_another_way_cannot_commit(data):
    """As rewrites in other languages may."""
    code = """if True:
        import os, sys
        for suffix in "", "-journal":
            os.open(sys.argv[1] + suffix, os.O_RDWR | os.O_CREAT)
    """
    done = run_in_container(data + "/*.db", PYTHON, "-c", code, data + "/app.db", flags=["--bind", address()])
    assert done.returncode != 0 and "would not be replicated" in done.stderr
    assert not os.path.exists(data + "/app.db-journal")


@pytest.mark.skipif(os.uname().machine != "x86_64", reason="needs an x86-64 processor")
def test_a_32_bit_program_is_stopped(box, data):
    source = """
        static const char path[] = "%s/app.db";
        void _start(void)
        {
            __asm__ volatile("int $0x80" : : "a"(5), "b"(path), "c"(02400102), "d"(0644)); /* SQLite's open */
            __asm__ volatile("int $0x80" : : "a"(1), "b"(0));
        }
    """ % data
    program = box.path("program")
    subprocess.run(["cc", "-m32", "-static", "-nostdlib", "-fno-pic", "-xc", "-", "-o", program], input=source,
                   text=True, check=True)
    try:
        subprocess.run([program], check=True)
    except OSError:
        pytest.skip("this kernel does not run 32-bit programs")
    os.unlink(data + "/app.db")
    done = run_in_container(data + "/*.db", program, flags=["--bind", address()])
    assert done.returncode == 1 and "32-bit" in done.stderr and not os.path.exists(data + "/app.db")


@pytest.mark.parametrize("mode", ["wal", "delete"])
def test_a_write_that_is_not_sqlites_fails(box, mode):
    member = box.member("a").create()
    member.script("CREATE TABLE t(x)")
    program = through_view(box, member.path)
    program.script("PRAGMA journal_mode = %s; BEGIN; INSERT INTO t VALUES(1)" % mode)
    errors = program.py("""
        result = []
        for fd in [int(name) for name in os.listdir("/proc/self/fd") if int(name) >= 80]:
            if "dust-shm" not in os.readlink("/proc/self/fd/%d" % fd):
                for write in (lambda: os.pwritev(fd, [b"x"], 0), lambda: os.write(os.dup(fd), b"x"),
                              lambda: os.sendfile(fd, os.open(sys.executable, os.O_RDONLY), 0, 1),
                              lambda: __import__("mmap").mmap(fd, 1)):
                    try:
                        result.append(repr(write()))
                    except (OSError, ValueError):
                        result.append("refused")
    """)
    assert errors == ["refused"] * 8
    program.sql("COMMIT")
    assert member.checkpoint() and plain(member.path, "SELECT x FROM t") == [(1,)]
