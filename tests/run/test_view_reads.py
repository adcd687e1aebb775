"""How a program under the view reads: its copy of the database, calls that are not trapped, and confirmed reads."""
import os
import resource
import subprocess

import pytest

import static_sqlite
import tool
from cluster import SLOW, SqlError, Worker, address, wait_until
from programs import run_and_kill, said, through_view
from tool import DUST

ROWS = "WITH n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < %d) INSERT INTO t SELECT randomblob(%d) FROM n"
SUM = "SELECT count(*), total(length(x)), max(hex(x)), min(hex(x)) FROM t"
MODES = pytest.mark.parametrize("mode", ["wal", "delete"])

# A trapped call puts the thread to sleep.
SLEEPS = """
    import resource
    before = resource.getrusage(resource.RUSAGE_THREAD).ru_nvcsw
    for _ in range(arg[1]):
        conn.execute(arg[0]).fetchall()
    result = resource.getrusage(resource.RUSAGE_THREAD).ru_nvcsw - before
"""


@pytest.fixture
def member(box):
    m = box.member("m").create()
    m.sql("CREATE TABLE t(x)")
    return m


# ---- calls that are not trapped ----

@pytest.mark.short("0-wal")
@MODES
@pytest.mark.parametrize("mmap_size", [0, 1 << 28])
def test_reads_are_not_trapped_and_still_see_each_commit(box, member, mode, mmap_size):
    member.sql(ROWS % (1000, 3000))
    program = through_view(box, member.path)
    program.script("PRAGMA journal_mode = %s; PRAGMA cache_size = 10; PRAGMA mmap_size = %d" % (mode, mmap_size))
    for change in "INSERT INTO t VALUES(1)", "DELETE FROM t WHERE rowid > 600; VACUUM", ROWS % (500, 3000):
        member.script(change)
        assert program.sql(SUM) == member.sql(SUM)
        assert program.py(SLEEPS, ["SELECT total(length(x)) FROM t", 200]) < 50
    assert ("m.db-dust/#" in program.py("result = open('/proc/self/maps').read()")) == (mmap_size != 0)


def test_the_frames_of_an_old_transaction_are_not_trapped(box, member):
    program = through_view(box, member.path)
    program.script("PRAGMA journal_mode = wal; PRAGMA cache_size = 10")
    program.sql("BEGIN IMMEDIATE")
    program.sql(ROWS % (50, 3000))
    program.py("import time; time.sleep(0.6)")  # the transaction's age is what is tested
    assert program.py(SLEEPS, [ROWS % (2000, 3000), 1]) < 2000  # a trapped frame sleeps twice
    program.sql("COMMIT")
    assert member.sql(SUM) == program.sql(SUM)


@MODES
def test_reads_follow_a_new_host_process(box, member, mode):
    program = through_view(box, member.path)
    program.sql("PRAGMA journal_mode = " + mode)
    program.py(SLEEPS, ["SELECT x FROM t", 3])
    member.kill9()
    program.sql("INSERT INTO t VALUES(0)")
    member.restart()
    for i in range(1, 30):
        member.sql("UPDATE t SET x = ?", i)
        assert [program.one("SELECT x FROM t") for _ in range(3)] == [i] * 3
    assert program.py(SLEEPS, ["SELECT x FROM t", 1000]) < 100


def test_a_descriptor_that_is_used_again_for_another_database(box, member):
    other = box.member("other").create()
    other.sql("CREATE TABLE t(x)")
    program = through_view(box)
    for i, m in enumerate([member, other] * 10):
        program.open(m.path)
        program.py(SLEEPS, ["SELECT x FROM t", 3])
        m.sql("INSERT INTO t VALUES(?)", i)
        assert program.one("SELECT max(x) FROM t") == i
        program.close("main")


# ---- a copy that is not whole ----

def with_partial_copy(box, member, python):
    """A program that has gone through many databases does not wait for the next copy."""
    member.sql(ROWS % (3000, 3000))
    before = [DUST, "run", "--builtin-sqlite", "--db", box.path("small/*.db"), "--bind", "127.0.0.1:0", "--"]
    os.mkdir(box.path("small"))
    program = Worker(box, "program", load=False, prefix=before, **({"python": python} if python else {}))
    program.py("for i in range(18): sqlite3.connect(arg % i).executescript('CREATE TABLE t(x)').connection.close()",
               box.path("small/%d.db"))
    program.open(member.path)
    program.open(member.path, conn="reader")
    assert program.py("result = [int(fd) for fd in os.listdir('/proc/self/fd') if int(fd) > 80 and int(fd) % 4 == 1]")
    return program


@pytest.mark.parametrize("age", [pytest.param("system", marks=pytest.mark.sanitize), "old"])
def test_an_old_snapshot_of_pages_that_were_not_copied_yet(box, member, age):
    program = with_partial_copy(box, member, age != "system" and static_sqlite.python(age))
    before = member.sql(SUM)
    program.script("PRAGMA cache_size = 10; BEGIN; SELECT 1 FROM t LIMIT 1", conn="reader")
    program.sql("UPDATE t SET x = randomblob(2900) WHERE rowid < 100")
    member.script("UPDATE t SET x = 1 WHERE rowid % 7 = 0; DELETE FROM t WHERE rowid > 2000; VACUUM")
    assert program.sql(SUM) == member.sql(SUM) != before == program.sql(SUM, conn="reader")
    program.sql("COMMIT", conn="reader")
    assert program.sql("PRAGMA wal_checkpoint(TRUNCATE)") == [(0, 0, 0)]
    assert program.sql(SUM, conn="reader") == member.sql(SUM) and program.one("PRAGMA integrity_check") == "ok"


@MODES
@pytest.mark.sanitize
def test_a_copy_is_filled_while_the_program_works(box, member, mode):
    program = with_partial_copy(box, member, None)
    program.close("reader")
    program.script("PRAGMA journal_mode = %s; PRAGMA cache_size = 10" % mode)
    program.script("BEGIN; UPDATE t SET x = 1 WHERE rowid < 50; ROLLBACK; UPDATE t SET x = 2 WHERE rowid = 2999")
    member.sql("UPDATE t SET x = 3 WHERE rowid = 1500")
    wait_until("reads are not trapped", lambda: program.py(SLEEPS, ["SELECT total(length(x)) FROM t", 1]) < 50)
    assert program.sql(SUM) == member.sql(SUM) and program.one("PRAGMA integrity_check") == "ok"


@pytest.mark.skipif(os.geteuid() != 0, reason="to mount a small disk takes root")
def test_a_disk_without_room_for_a_copy(box):
    os.mkdir(box.path("disk"))
    if subprocess.run(["unshare", "-m", "true"]).returncode != 0:
        pytest.skip("cannot make a mount namespace")
    code = """if True:
        import os, sqlite3, sys
        db = sqlite3.connect("disk/app.db", isolation_level=None)
        if sys.argv[1] == "fill":
            db.executescript("PRAGMA journal_mode = WAL; CREATE TABLE t(x); " + sys.argv[2])
        else:
            for _ in range(3):
                db.execute("INSERT INTO t VALUES(1)")
                rows = db.execute("SELECT count(*), count(hex(x)) FROM t").fetchone()
            files = [os.stat("/proc/self/fd/" + fd) for fd in os.listdir("/proc/self/fd") if int(fd) > 80]
            print(rows[1], max(file.st_blocks for file in files) * 512 < 1 << 20)
    """
    script = """mount -t tmpfs -o size=70m none disk && "$1" -c "$2" fill "$3" &&
        "$0" run --builtin-sqlite --db disk/app.db --bind 127.0.0.1:0 -- "$1" -c "$2" use"""
    done = subprocess.run(["unshare", "-m", "sh", "-c", script, DUST, "/usr/bin/python3", code, ROWS % (5000, 3000)],
                          cwd=box.dir, text=True, capture_output=True, timeout=120 * SLOW)
    assert done.stdout == "5003 True\n", done.stderr


def test_a_new_page_size_is_shown_once_the_program_has_closed_the_database(box, member):
    program = through_view(box, member.path)
    program.sql(ROWS % (10, 3000))
    member.py("""
        source = sqlite3.connect(":memory:")
        source.executescript("PRAGMA page_size = 1024; CREATE TABLE t(x); INSERT INTO t VALUES('restored')")
        source.backup(conn)
    """)
    assert program.error("SELECT x FROM t").name == "SQLITE_CANTOPEN"
    said(program, "page size has changed")
    program.close("main")
    program.open(member.path)
    program.sql("INSERT INTO t VALUES('more')")
    assert program.sql("SELECT * FROM t, pragma_page_size") == [("restored", 1024), ("more", 1024)]


@MODES
def test_a_dropped_database_answers_no_read(box, mode):
    path = box.path("data/a.db")
    program = through_view(box, path, "--db", "data/*.db", "--bind", address())
    program.script("PRAGMA journal_mode = %s; CREATE TABLE t(x); SELECT x FROM t" % mode)
    tool.run("drop", path)
    said(program, "dropped")
    assert program.error("SELECT x FROM t").name.startswith(("SQLITE_CANTOPEN", "SQLITE_IOERR"))


def test_a_new_database_that_is_filled_elsewhere_is_in_wal_mode(box):
    member = box.member("m").create()
    program = through_view(box, member.path)
    assert program.sql("SELECT * FROM sqlite_schema") == []
    member.script("CREATE TABLE t(x); INSERT INTO t VALUES(1)")
    assert (program.one("SELECT x FROM t"), program.one("PRAGMA journal_mode")) == (1, "wal")


@MODES
def test_the_file_has_the_commits_after_the_last_close(box, member, mode):
    program = through_view(box, member.path)
    program.script("PRAGMA journal_mode = %s; %s" % (mode, ROWS % (100, 3000)))
    size = program.py("conn.close(); result = os.stat(arg).st_size", member.path)
    assert size == 4096 * member.one("PRAGMA page_count")


# ---- descriptors and signals ----

@pytest.mark.parametrize("limit, n_own", [(1024, 1000), (4096, 4000), (20000, 9000)])
def test_a_program_with_most_of_its_descriptors_in_use(box, member, limit, n_own):
    if resource.getrlimit(resource.RLIMIT_NOFILE)[1] < limit:
        pytest.skip("the limit on open files is too low")
    program = Worker(box, "program", load=False,
                     prefix=["prlimit", "--nofile=%d" % limit, DUST, "run", "--builtin-sqlite", "--"])
    program.py("sys.own = [os.open('/dev/null', os.O_RDONLY) for _ in range(arg)]", n_own)
    for conn in "main", "second":
        program.open(member.path, conn=conn)
        program.sql("INSERT INTO t VALUES(1)", conn=conn)
    assert program.py("result = list({os.fstat(fd).st_rdev for fd in sys.own})") == [os.stat("/dev/null").st_rdev]
    assert member.one("SELECT count(*) FROM t") == 2


UNDER_SIGNALS = r"""
#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/time.h>
#include <unistd.h>
#define CHECK(call) if (!(call)) return printf("%s: %s\n", #call, strerror(errno))
static void on_alarm(int number) {}
int main(void)
{
    sigaction(SIGALRM, &(struct sigaction){.sa_handler = on_alarm}, NULL);
    setitimer(ITIMER_REAL, &(struct itimerval){{0, 150}, {0, 150}}, NULL);
    for (int i = 0; i < 500; i++) {
        char name[] = "temporary-XXXXXX";
        FILE *file;
        int fd;

        CHECK((fd = mkstemp(name)) >= 0 && close(fd) == 0);
        CHECK((fd = creat(name, 0600)) >= 0 && close(fd) == 0);
        CHECK((file = tmpfile()) != NULL);
        CHECK(freopen(name, "w", file) != NULL && fclose(file) == 0);
        CHECK((fd = open("/dev/null", O_WRONLY)) >= 0 && close(fd) == 0);
        CHECK(remove(name) == 0);
    }
    return 0;
}
"""


def test_the_c_library_works_under_signals(box):
    subprocess.run(["cc", "-xc", "-", "-o", box.path("program")], input=UNDER_SIGNALS, text=True, check=True)
    done = subprocess.run([DUST, "run", "--builtin-sqlite", "--", "./program"], cwd=box.dir, text=True,
                          capture_output=True, timeout=120 * SLOW)
    assert (done.returncode, done.stdout) == (0, "")


# ---- options ----

@pytest.mark.parametrize("flags, env", [(["--transactions", "auto"], {}), ([], {"DUST_TRANSACTIONS": "immediate"}),
                                        (["--statements", "expanded"], {}), ([], {"DUST_SPECULATIVE_READS": "1"})])
def test_an_option_without_effect_is_named(box, member, flags, env):
    said(through_view(box, member.path, *flags, env=env), "has no effect on a program with its own SQLite")


@MODES
@pytest.mark.sanitize
def test_linearizable_reads_see_every_commit_beside_an_open_reader(box, mode):
    a, b, c = box.cluster(3)
    a.script("CREATE TABLE t(x); INSERT INTO t VALUES(0)")
    program = through_view(box, c.path, "--consistency", "linearizable")
    assert program.one("PRAGMA journal_mode = " + mode) == mode
    program.open(c.path, conn="second")
    for i in range(1, 41):
        if mode == "wal":
            program.script("BEGIN; SELECT x FROM t", conn="second")
        (program if i % 4 == 0 else a if i % 2 else b).sql("UPDATE t SET x = ?", i)
        assert program.one("SELECT x FROM t") == i
        if mode == "wal":
            assert program.one("SELECT x FROM t", conn="second") == i - 1
            program.sql("COMMIT", conn="second")
    assert program.stderr == []


@pytest.mark.parametrize("level", ["linearizable", "fresh"])
def test_a_confirmed_read_fails_without_a_majority_even_beside_an_open_reader(box, level):
    a, b = box.cluster(2)
    a.script("CREATE TABLE t(x); INSERT INTO t VALUES(0)")
    program = through_view(box, b.path, "--consistency", level, timeout=0)
    assert program.one("PRAGMA journal_mode = delete") == "delete"
    program.open(b.path, conn="second", timeout=0)
    program.script("BEGIN; SELECT x FROM t", conn="second")
    a.freeze()

    def is_refused():
        try:
            program.sql("SELECT x FROM t")
        except SqlError as error:
            return error.name == "SQLITE_BUSY"
        return False

    wait_until("a read is refused", is_refused)
    said(program, "read")
    a.thaw()
    wait_until("reads work again", lambda: not is_refused())


@MODES
@pytest.mark.sanitize
def test_the_locks_that_the_view_holds_keep_connections_apart_and_end_with_their_process(box, member, mode):
    program = through_view(box, member.path, "--consistency", "fresh")
    program.sql("PRAGMA journal_mode = " + mode)
    program.open(member.path, conn="second", timeout=0)
    program.script("BEGIN IMMEDIATE; INSERT INTO t VALUES(1)")
    assert program.error("INSERT INTO t VALUES(2)", conn="second").name == "SQLITE_BUSY"
    program.sql("COMMIT")
    for writer in member, program:
        run_and_kill(program, member.path, "PRAGMA cache_size = 5; BEGIN; " + ROWS % (300, 3000))
        writer.sql("INSERT INTO t VALUES(1)")
    assert program.sql("SELECT x FROM t") == member.sql("SELECT x FROM t") == [(1,)] * 3


# As ncruces/go-sqlite3 takes them.
OFD_LOCKS = """
#define _GNU_SOURCE
#include <linux/fcntl.h>
#include <sys/syscall.h>
long syscall(long, ...);
int fcntl64(int fd, int command, struct flock *lock)
{
    if (command >= F_GETLK && command <= F_SETLKW) {
        command += F_OFD_GETLK - F_GETLK;
        lock->l_pid = 0;
    }
    return syscall(SYS_fcntl, fd, command, lock);
}
"""


@MODES
@pytest.mark.parametrize("level", ["local", "linearizable"])
def test_locks_of_the_open_file(box, member, mode, level):
    subprocess.run(["cc", "-shared", "-fPIC", "-xc", "-", "-o", box.path("ofd.so")], input=OFD_LOCKS, text=True,
                   check=True)
    program = Worker(box, "program", load=False, prefix=[DUST, "run", "--builtin-sqlite", "--consistency", level, "--",
                                                         "env", "LD_PRELOAD=" + box.path("ofd.so")])
    program.open(member.path)
    assert program.one("PRAGMA journal_mode = " + mode) == mode
    for writer in [program, member] * 3:
        writer.sql(ROWS % (20, 3000))
        assert program.sql(SUM) == member.sql(SUM)
    program.sql("PRAGMA wal_checkpoint(TRUNCATE)")
    size = program.py("result = os.lseek(os.open(arg, os.O_RDONLY | os.O_NOFOLLOW), 0, os.SEEK_END)", member.path)
    assert size == 4096 * member.one("PRAGMA page_count")
