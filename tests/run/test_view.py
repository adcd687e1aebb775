"""A program with its own SQLite reads and writes a member through `dust run --builtin-sqlite`, in the view."""
import os
import time

import pytest

from cluster import LIB, PYTHON, address, plain, scaled, wait_until
from process_tree import signal_all
from programs import dust_run, run_and_kill, said, through_view

MODES = ["wal", "delete", "truncate", "persist", "memory", "off"]
ROWS = "WITH n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < %d) INSERT INTO t SELECT randomblob(%d) FROM n"
SUM = "SELECT count(*), total(length(x)), max(hex(x)) FROM t"


@pytest.fixture
def member(box):
    m = box.member("m").create()
    m.sql("CREATE TABLE t(x)")
    return m


def in_mode(box, path, mode, *flags, **args):
    program = through_view(box, path, *flags, **args)
    assert program.one("PRAGMA journal_mode = " + mode) == mode
    return program


@pytest.mark.parametrize("mode", ["wal", "delete"])
def test_a_new_database_takes_its_settings_and_keeps_its_mode(box, mode):
    path = box.path("data/new.db")
    program = through_view(box, path, "--db", "data/new.db", "--bind", address())
    assert (program.one("PRAGMA page_count"), program.one("PRAGMA journal_mode")) == (0, "delete")
    program.script("PRAGMA page_size = 8192; PRAGMA auto_vacuum = FULL; PRAGMA journal_mode = " + mode)
    program.script("CREATE TABLE t(x); %s; DELETE FROM t; INSERT INTO t VALUES(1)" % (ROWS % (50, 9000)))
    assert program.end() == 0 and program.stderr == []
    assert sorted(os.listdir(box.path("data"))) == ["new.db", "new.db-dust"]
    assert plain(path, "SELECT * FROM t, pragma_page_size, pragma_auto_vacuum, pragma_page_count") == [(1, 8192, 1, 3)]
    assert through_view(box, path, name="again").one("PRAGMA journal_mode") == mode


def test_the_journal_mode_of_one_connection_changes_beside_another(box):
    program = through_view(box, box.path("new.db"), "--db", "new.db", "--bind", address())
    program.sql("CREATE TABLE t(x)")
    for i, mode in enumerate(MODES[1:]):
        program.open(box.path("new.db"), conn=mode)
        assert program.one("PRAGMA journal_mode = " + mode, conn=mode) == mode
        program.sql("INSERT INTO t VALUES(1)", conn=mode)
        assert program.one("SELECT count(*) FROM t") == i + 1


@pytest.mark.short("off-wal")
@pytest.mark.parametrize("mode", MODES)
@pytest.mark.parametrize("synchronous", ["off", "full"])
def test_both_sides_see_each_commit_at_once(box, member, mode, synchronous):
    program = in_mode(box, member.path, mode)
    program.sql("PRAGMA synchronous = " + synchronous)
    for i in range(1, 21):
        writer, reader = (program, member) if i % 3 else (member, program)
        writer.sql("INSERT INTO t VALUES(?)", i)
        assert reader.one("SELECT sum(x) FROM t") == i * (i + 1) // 2
    assert program.stderr == []


@pytest.mark.parametrize("mode", ["wal", "delete", "memory"])
def test_large_transactions_spills_savepoints_and_vacuum(box, member, mode):
    program = in_mode(box, member.path, mode)
    program.script("PRAGMA cache_size = 10; PRAGMA mmap_size = 100000000")
    program.script("BEGIN; %s; SAVEPOINT s; DELETE FROM t WHERE rowid %% 2; %s; ROLLBACK TO s; "
                   "UPDATE t SET x = randomblob(900) WHERE rowid %% 7 = 0; COMMIT"
                   % (ROWS % (9000, 2500), ROWS % (500, 99)))
    assert program.sql(SUM) == member.sql(SUM) and member.one("SELECT count(*) FROM t") == 9000
    program.script("BEGIN; DELETE FROM t WHERE rowid > 5; %s; ROLLBACK" % (ROWS % (3000, 4000)))
    member.sql(ROWS % (9000, 2500))
    assert program.sql(SUM) == member.sql(SUM) and member.one("SELECT count(*) FROM t") == 18000
    program.script("DELETE FROM t WHERE rowid > 100; VACUUM")
    assert program.one("PRAGMA page_count") == member.one("PRAGMA page_count") < 200
    assert program.sql(SUM) == member.sql(SUM)
    assert program.one("PRAGMA integrity_check") == member.one("PRAGMA integrity_check") == "ok"


@pytest.mark.sanitize
def test_a_reader_keeps_its_snapshot_and_holds_nobody_up(box, member):
    program = through_view(box, member.path)
    program.open(member.path, conn="reader")
    program.sql(ROWS % (500, 1000))
    program.sql("BEGIN", conn="reader")
    program.sql("PRAGMA cache_size = 0", conn="reader")
    before = program.sql(SUM, conn="reader")
    for writer in [member, program] * 3:
        writer.sql("UPDATE t SET x = randomblob(1001)")
        member.checkpoint()
        program.sql("PRAGMA wal_checkpoint")
    assert program.sql(SUM) == member.sql(SUM) != before == program.sql(SUM, conn="reader")
    assert program.error("DELETE FROM t", conn="reader").name == "SQLITE_BUSY_SNAPSHOT"
    program.sql("COMMIT", conn="reader")
    assert program.sql("PRAGMA wal_checkpoint(TRUNCATE)") == [(0, 0, 0)]
    assert program.sql(SUM, conn="reader") == member.sql(SUM)


@pytest.mark.short
@pytest.mark.sanitize
def test_the_mode_changes_back_and_forth(box, member):
    program = through_view(box, member.path)
    for i, mode in enumerate(["delete", "wal", "truncate", "delete", "wal", "wal", "delete"]):
        member.sql("INSERT INTO t VALUES(1)")
        assert program.one("PRAGMA journal_mode = " + mode) == mode
        member.sql("INSERT INTO t VALUES(1)")
        program.sql("INSERT INTO t VALUES(1)")
        program.open(member.path, conn="second")
        assert program.one("PRAGMA journal_mode = " + mode, conn="second") == mode
        assert program.one("SELECT sum(x) FROM t", conn="second") == member.one("SELECT sum(x) FROM t") == 3 * i + 3
        program.close("second")


@pytest.mark.parametrize("size", [512, 65536])
def test_other_page_sizes(box, size):
    m = box.member("m").create()
    m.script("PRAGMA page_size = %d; CREATE TABLE t(x)" % size)
    program = through_view(box, m.path)
    for writer in [program, m] * 2:
        writer.sql(ROWS % (300, 700))
        assert program.sql(SUM) == m.sql(SUM)
    assert (program.one("PRAGMA page_size"), program.one("PRAGMA integrity_check")) == (size, "ok")


COUNT = """
for _ in range(arg):
    conn.execute("BEGIN IMMEDIATE")
    conn.execute("UPDATE t SET x = ?", (conn.execute("SELECT x FROM t").fetchall()[0][0] + 1,))
    conn.execute("COMMIT")
"""


@pytest.mark.parametrize("mode", ["wal", "delete"])
@pytest.mark.sanitize
def test_a_counter_on_all_members(box, mode):
    members = box.cluster(3)
    members[0].script("CREATE TABLE t(x); INSERT INTO t VALUES(0)")
    box.settle(*members)
    writers = [members[0]] + [in_mode(box, m.path, mode, name="on " + m.name) for m in members + members[2:]]
    for writer, work in [(w, w.start("py", conn="main", code=COUNT, arg=scaled(100))) for w in writers]:
        writer.get(work, 120)
    box.same_files(*members)
    assert [w.one("SELECT x FROM t") for w in writers] == [5 * scaled(100)] * 5


@pytest.mark.parametrize("mode, synchronous", [pytest.param("wal", "off", marks=pytest.mark.sanitize),
                                               pytest.param("delete", "full", marks=pytest.mark.sanitize),
                                               ("delete", "off"), ("persist", "off"), ("memory", "off")])
def test_a_commit_without_a_majority_fails_and_is_not_shown(box, mode, synchronous):
    a, b = box.cluster(2, env={"DUST_ELECTION": "5000"})
    a.sql("CREATE TABLE t(x)")
    program = in_mode(box, a.path, mode, "--timeout", "500", "--consistency", "local")
    program.script("PRAGMA synchronous = %s; BEGIN IMMEDIATE; INSERT INTO t VALUES(1)" % synchronous)
    b.freeze()
    assert program.error("COMMIT").name.startswith("SQLITE_IOERR")
    said(program, "may still commit")
    assert program.sql("SELECT x FROM t") == []
    b.thaw()
    program.sql("INSERT INTO t VALUES(2)")
    assert program.sql("SELECT x FROM t") == a.sql("SELECT x FROM t")


@pytest.mark.sanitize
def test_a_writer_on_another_member_means_busy(box):
    a, b = box.cluster(2)
    a.script("CREATE TABLE t(x); BEGIN IMMEDIATE")
    program = through_view(box, b.path, timeout=0.1)
    assert program.error("INSERT INTO t VALUES(1)").name == "SQLITE_BUSY"
    said(program, "member %d (%s) is writing" % (a.id(), a.address))
    a.sql("COMMIT")
    program.sql("INSERT INTO t VALUES(1)")


@pytest.mark.parametrize("mode", ["wal", "delete"])
@pytest.mark.sanitize
def test_a_writer_that_is_killed_leaves_nothing(box, member, mode):
    program = in_mode(box, member.path, mode)
    for writer in member, program:
        run_and_kill(program, member.path, "PRAGMA cache_size = 5; BEGIN; " + ROWS % (300, 3000))
        writer.sql("INSERT INTO t VALUES(1)")
    assert program.sql("SELECT x FROM t") == member.sql("SELECT x FROM t") == [(1,), (1,)]


@pytest.mark.parametrize("mode", ["wal", "delete"])
@pytest.mark.sanitize
def test_the_host_process_dies(box, member, mode):
    program = in_mode(box, member.path, mode)
    program.sql(ROWS % (500, 1000))
    member.sql("UPDATE t SET x = 1 WHERE rowid % 50 = 0")
    expected = member.sql(SUM)
    member.kill9()
    program.sql("PRAGMA cache_size = 0")
    program.sql("INSERT INTO t VALUES(NULL)")
    member.restart().sql("DELETE FROM t WHERE x IS NULL")
    member.checkpoint()
    assert program.sql(SUM) == expected and program.one("PRAGMA integrity_check") == "ok"


def test_the_program_cannot_damage_the_file(box, member):
    program = through_view(box, member.path)
    program.sql("INSERT INTO t VALUES(1)")
    errors = program.py("""
        result = []
        for flags in os.O_RDWR, os.O_WRONLY | os.O_APPEND, os.O_WRONLY | os.O_TRUNC, os.O_RDWR | os.O_NOFOLLOW:
            try:
                fd = os.open(arg, flags)
                os.write(fd, b"damage")
                os.close(fd)
            except OSError as e:
                result.append(e.strerror)
    """, member.path)
    assert len(errors) == 4
    assert member.sql("SELECT x FROM t") == [(1,)]
    assert member.one("PRAGMA integrity_check") == "ok" and member.checkpoint()


def test_a_member_that_no_pattern_names_is_replaced_and_moved_too(box, member):
    program = through_view(box, member.path)
    program.sql("INSERT INTO t VALUES(1)")
    program.close()
    program.py("os.replace(arg, 'moved')", member.path)
    assert member.sql("SELECT name FROM sqlite_schema") == []
    program.py("os.replace('moved', arg)", member.path)
    assert member.sql("SELECT x FROM t") == [(1,)] and member.checkpoint()


@pytest.mark.skipif(os.geteuid() != 0, reason="needs root")
@pytest.mark.other_users
@pytest.mark.parametrize("mode, reads, writes", [(0o600, False, False), (0o644, True, False), (0o660, True, True)])
def test_a_process_that_drops_root_has_only_its_own_rights(box, member, mode, reads, writes):
    member.checkpoint()
    for folder in box.dir, os.path.dirname(member.path):
        os.chmod(folder, 0o755)
    os.chown(member.path, 0, 4242)
    os.chmod(member.path, mode)
    for statement, works in ("SELECT count(*) FROM t", reads), ("INSERT INTO t VALUES(1)", writes):
        run = dust_run(box, "--builtin-sqlite", "--db", member.path, "--", "setpriv", "--reuid", "65534", "--regid",
                       "65534", "--groups", "4242", "sqlite3", "-init", "/dev/null", member.path, statement)
        assert (run.end() == 0) == works, run.stderr
    assert member.one("SELECT count(*) FROM t") == writes


def test_own_descriptors_in_the_ranges_and_a_low_limit(box, member):
    program = through_view(box)
    program.py("""
        import mmap, resource
        hard = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
        resource.setrlimit(resource.RLIMIT_NOFILE, (hard, hard))
        own = os.open("own", os.O_RDWR | os.O_CREAT)
        for fd in range(100, min(hard, 8192), 127):
            os.dup2(own, fd)
            os.ftruncate(fd, 0)
            os.pwrite(fd, b"%d" % fd, 0)
            assert os.pread(fd, 9, 0) == mmap.mmap(fd, os.fstat(fd).st_size)[:] == b"%d" % fd
        resource.setrlimit(resource.RLIMIT_NOFILE, (200, hard))
    """)
    program.open(member.path)
    program.sql("INSERT INTO t VALUES(1)")
    assert program.py("import resource; result = resource.getrlimit(resource.RLIMIT_NOFILE)[0]") == 200


@pytest.mark.parametrize("loads", ["before", "after"])
def test_a_process_that_loads_dust_is_left_alone(box, member, loads):
    program = through_view(box)
    if loads == "before":
        program.call("load", lib=LIB, conn="loader")
    program.open(member.path)
    if loads == "after":
        program.py("conn.enable_load_extension(True); conn.load_extension(arg)", LIB)
    program.sql("INSERT INTO t VALUES(dust_id())")
    member.checkpoint()
    assert program.one("SELECT x FROM t") == member.one("SELECT x FROM t") == member.id()


OPEN_LATER = """
import os, sqlite3, sys
path, lib, step = sys.argv[1:]

def gets_real_file():
    db = sqlite3.connect(path)
    db.execute("SELECT * FROM t").fetchall()
    names = [os.path.realpath("/proc/self/fd/" + fd) for fd in os.listdir("/proc/self/fd")]
    db.close()
    return not any("memfd:" in name for name in names)

if step != "execed":
    assert not gets_real_file() and not gets_real_file()
if step == "exec":
    os.execv(sys.executable, [*sys.orig_argv[:-1], "execed"])
loader = sqlite3.connect(":memory:")
loader.enable_load_extension(True)
loader.load_extension(lib)
assert gets_real_file()
"""


@pytest.mark.parametrize("step", ["load", "exec"])
def test_a_process_that_had_the_view_is_seen_to_load_dust(box, member, step):
    """The view remembers which processes lack the extension."""
    program = dust_run(box, "--builtin-sqlite", "--", PYTHON, "-c", OPEN_LATER, member.path, LIB, step)
    assert program.end() == 0, program.stderr


def test_another_database_is_named_once(box, member):
    program = through_view(box, box.path("cache.db"), "--db", member.path)
    program.script("CREATE TABLE c(x); INSERT INTO c VALUES(1)")
    assert program.end() == 0
    said(program, "cache.db is not replicated")
    assert len(program.stderr) == 1 and not os.path.exists(box.path("cache.db-dust"))


def test_a_storm_of_signals_repeats_no_commit(box, member):
    program = through_view(box, member.path)
    program.py("""
        import ctypes
        ctypes.CDLL(None).signal(23, ctypes.CDLL(None).getpid)  # SIGURG, as Go sends it
        ctypes.CDLL(None).siginterrupt(23, 1)
    """)
    pid, thread = program.py("result = [os.getpid(), threading.get_native_id()]")
    work = program.start("py", conn="main", code="for i in range(300): conn.execute('INSERT INTO t VALUES(?)', (i,))")
    wait_until("the commits are done", lambda: signal_all([thread] * 20, 23) or work.done(), 120, every=0.001)
    program.get(work)
    assert member.sql("SELECT x FROM t") == [(i,) for i in range(300)]


# The filter does not see this call (vfs/paths/untrapped.h).
UNSEEN_LOCK = """
    import ctypes, fcntl, struct
    kind, byte, is_taken = arg
    fd = max(fd for fd in map(int, os.listdir("/proc/self/fd")) if fd % 4 == kind)  # tools/dust/run/view/range.h

    def set_lock(kind):
        number = {"x86_64": 72, "aarch64": 25}[os.uname().machine]
        command = ctypes.c_long(0x64757374 << 32 | fcntl.F_OFD_SETLK)
        return ctypes.CDLL(None).syscall(number, fd, command, struct.pack("hhqqi4x", kind, 0, byte, 1, 0)) == 0
    while not set_lock(fcntl.F_WRLCK if is_taken else fcntl.F_UNLCK):
        pass
"""


def write_lock(mode):
    return [3, 120] if mode == "wal" else [0, 0x40000001]


def begin_with_a_stall(program, member, mode):
    """To the view, the program gets its lock from the kernel only after the grant has been given up."""
    lock = write_lock(mode)
    program.sql("BEGIN IMMEDIATE")
    program.py(UNSEEN_LOCK, [*lock, False])
    member.script("BEGIN IMMEDIATE; ROLLBACK")
    program.py(UNSEEN_LOCK, [*lock, True])


@pytest.mark.parametrize("mode", ["wal", "delete", "memory"])
@pytest.mark.sanitize
def test_a_writer_that_stalls_as_it_gets_the_lock_commits(box, member, mode):
    program = in_mode(box, member.path, mode)
    begin_with_a_stall(program, member, mode)
    program.sql(ROWS % (10, 3000))
    program.sql("COMMIT")
    assert program.sql(SUM) == member.sql(SUM) and member.one("SELECT count(*) FROM t") == 10
    assert program.stderr == []


@pytest.mark.parametrize("mode", ["wal", "delete"])
@pytest.mark.quiet
def test_a_writer_that_waits_for_a_processor_keeps_the_lock(box, member, mode):
    """To the view, a thread that computes looks the same as one that waits for a processor."""
    program = in_mode(box, member.path, mode)
    program.sql("BEGIN IMMEDIATE")
    other = member.start("py", conn="main", code="conn.execute(arg)", arg="INSERT INTO t VALUES('second')")
    program.py(UNSEEN_LOCK + """
    import time
    end = time.monotonic() + 0.4
    while time.monotonic() < end:
        pass
    while not set_lock(fcntl.F_WRLCK):
        pass
    """, [*write_lock(mode), False])
    program.sql("INSERT INTO t VALUES('first')")
    program.sql("COMMIT")
    member.get(other)
    assert member.sql("SELECT x FROM t") == [("first",), ("second",)]


@pytest.mark.parametrize("writes_before, was_refused", [(0, False), (3, False), (3, True)])
@pytest.mark.quiet
def test_a_slow_host_process_is_not_taken_for_another_writer(box, member, writes_before, was_refused):
    program = through_view(box, member.path, timeout=0)
    if was_refused:
        member.sql("BEGIN IMMEDIATE")
        assert program.error("BEGIN IMMEDIATE").name == "SQLITE_BUSY"
        member.sql("ROLLBACK")
    for _ in range(writes_before):
        program.sql("INSERT INTO t VALUES('before')")
    program.script("BEGIN; SELECT * FROM t")
    member.freeze()
    write = program.start("sql", conn="main", sql="INSERT INTO t VALUES('late')", params=[])
    time.sleep(0.4)  # the length of the pause
    member.thaw()
    program.get(write)
    program.sql("COMMIT")
    assert member.one("SELECT count(*) FROM t") == writes_before + 1

    member.freeze()
    assert program.error("INSERT INTO t VALUES('never')").name == "SQLITE_BUSY"
    member.thaw()
    member.sql("INSERT INTO t VALUES('another writer')")


@pytest.mark.parametrize("mode", ["delete", "memory"])
@pytest.mark.sanitize
def test_a_stalled_writer_does_not_overwrite_a_commit_that_came_between(box, member, mode):
    program = in_mode(box, member.path, mode)
    begin_with_a_stall(program, member, mode)
    member.sql("INSERT INTO t VALUES('between')")
    program.sql("INSERT INTO t VALUES('stalled')")
    assert "I/O error" in program.error("COMMIT").text
    said(program, "stalled")
    program.sql("INSERT INTO t VALUES('again')")
    assert program.sql("SELECT x FROM t") == member.sql("SELECT x FROM t") == [("between",), ("again",)]
    assert not [line for line in program.stderr if "EXCLUSIVE" in line]
