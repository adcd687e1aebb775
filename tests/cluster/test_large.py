"""Large transactions take little memory in every process, and give back memory and scratch files afterwards."""
import concurrent.futures
import os
import sqlite3
import threading

import pytest

from cluster import SLOW, hold_up_checkpoint, scaled, wait_until

pytestmark = [pytest.mark.second, pytest.mark.disk]

SIZE_MB = int(os.environ.get("DUST_TEST_LARGE_MB", 160))
SCALED_MB = scaled(SIZE_MB, 40)  # for what repeats a case of full size. It is still past every threshold.
PEAK_MB = 110  # above idle; less than one copy of the transaction
RESEND_PEAK_MB = 130  # the usual 65 MB, and a full queue of 64 MB for a leader that is slow to read
AFTER_MB = 40
LONG = SIZE_MB * SLOW
SANITIZED = bool(os.environ.get("DUST_PRELOAD"))
FILL = ("WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < %d) "
        "INSERT INTO t(x) SELECT randomblob(950) FROM n")


def make(path, mb):
    c = sqlite3.connect(path)
    c.executescript("PRAGMA journal_mode=OFF; PRAGMA synchronous=OFF; CREATE TABLE t(id INTEGER PRIMARY KEY, x);"
                    + FILL % (mb * 1024))
    c.close()


def memory_mb(process):
    with open("/proc/%d/status" % process.pid) as f:
        return sum(int(line.split()[1]) for line in f if line.startswith(("RssAnon", "RssShmem"))) >> 10


def scratch_files(pid):
    """And the files of the log that are mapped."""
    with open("/proc/%d/maps" % pid) as f:
        return [line for line in f if "-dust/raft/log-" in line or
                "-dust/" in line and line.endswith("(deleted)\n") and "/pages" not in line]


class Bounded:
    """Checks the memory of these processes during the block and after it."""

    def __init__(self, *processes, peak_mb=PEAK_MB):
        self.peak_mb = peak_mb
        self.idle = {p: memory_mb(p) for p in processes}
        self.peak = dict(self.idle)
        self.done = threading.Event()
        self.thread = threading.Thread(target=self.watch)

    def watch(self):
        while not self.done.wait(0.02):
            for p in self.peak:
                self.peak[p] = max(self.peak[p], memory_mb(p))

    def __enter__(self):
        self.thread.start()

    def __exit__(self, kind, value, tb):
        self.done.set()
        self.thread.join()
        if kind is not None or SANITIZED:
            return
        for p, idle in self.idle.items():
            assert self.peak[p] - idle <= self.peak_mb, p.name
            wait_until("%s gives memory back" % p.name, lambda: memory_mb(p) - idle <= AFTER_MB, 30 * SLOW)
            print("%s: idle %d MB, peak %d MB, afterwards %d MB" % (p.name, idle, self.peak[p], memory_mb(p)))


def no_scratch_files(*processes):
    wait_until("the scratch files are gone", lambda: not any(scratch_files(p.pid) for p in processes), 40 * SLOW)


def three(box, mb=SIZE_MB):
    make(box.path("a.db"), mb)
    members = box.cluster(3)
    box.same_files(*members, timeout=LONG)
    box.led_by(*members)
    return members


def client_of(box, member):
    return box.member(member.name + "-client", path=member.path).again()


@pytest.mark.parametrize("where", ["leader", "leader's client", "follower", "follower's client"])
def test_vacuum(box, where):
    members = three(box, SIZE_MB if where == "follower's client" else SCALED_MB)
    writer = members[0 if "leader" in where else 1]
    clients = [client_of(box, writer)] if "client" in where else []
    writer = clients[0] if clients else writer
    writer.sql("DELETE FROM t WHERE id < 100")
    with Bounded(*members, *clients):
        writer.sql("VACUUM", timeout=LONG)
        box.same_files(*members, timeout=LONG)
    assert members[2].one("PRAGMA quick_check", timeout=LONG) == "ok"
    no_scratch_files(*members, *clients)
    for m in members:
        assert not [name for _, _, names in os.walk(m.path + "-dust") for name in names if "scratch" in name]


@pytest.mark.long
def test_insert_update_index_and_backup(box):
    members = a, b, c = three(box, 1)
    make(box.path("source.db"), SCALED_MB)
    with Bounded(*members):
        b.py("import sqlite3; s = sqlite3.connect(arg); s.backup(conn); s.close()", box.path("source.db"), timeout=LONG)
        for sql in ("UPDATE t SET x = randomblob(950)", "CREATE TABLE u AS SELECT * FROM t", "CREATE INDEX i ON t(x)"):
            b.sql(sql, timeout=LONG)
        box.same_files(*members, timeout=LONG)
    assert c.one("SELECT count(*) FROM u JOIN t USING (x)", timeout=LONG) == SCALED_MB * 1024


@pytest.mark.long
def test_restart_and_catch_up(box):
    """Readers keep the log from being compacted. So b loads the transaction from its log, and c gets it from b."""
    members = a, b, c = three(box, 1)
    readers = [hold_up_checkpoint(m) for m in (a, b)]
    c.kill9()
    with Bounded(a, b):
        a.sql(FILL % (SIZE_MB * 1024), timeout=LONG)
        box.settle(a, b, timeout=LONG)
    b.kill9()
    readers.pop().close()
    for m in (b, c):
        m.restart(open_=False)
    with Bounded(*members):
        b.again()
        readers.append(hold_up_checkpoint(b))
        assert scratch_files(b.pid)
        box.led_by(b, a)
        c.again()
        box.settle(*members, timeout=LONG)
    for reader in readers:
        reader.close()
    box.same_files(*members, timeout=LONG)
    assert c.one("SELECT count(*) FROM t") == (SIZE_MB + 1) * 1024
    no_scratch_files(*members)


@pytest.mark.long
def test_a_frozen_follower_does_not_fill_the_leader(box):
    members = a, b, c = three(box, 1)
    with Bounded(*members):
        c.freeze()
        a.sql(FILL % (SIZE_MB * 1024), timeout=LONG)
        c.thaw()
        box.same_files(*members, timeout=LONG)


@pytest.mark.long
def test_the_host_process_dies_during_the_commit(box):
    """The client process takes over: it loads half of the transaction from the log, and resends it to a new leader."""
    a, b, c = three(box, 1)
    w = client_of(box, a)
    start = b.index()
    with Bounded(w, peak_mb=RESEND_PEAK_MB), Bounded(b, c):
        commit = w.start("sql", conn="main", sql=FILL % (SIZE_MB * 1024), params=[])
        wait_until("half of the chunks are applied", lambda: b.index() > start + SIZE_MB, LONG)
        a.kill9()
        w.get(commit, LONG)
        box.same_files(w, b, c, timeout=LONG)
    assert c.one("SELECT count(*) FROM t") == (SIZE_MB + 1) * 1024


@pytest.mark.long
def test_the_timeout_counts_from_the_last_progress_before_the_host_process_died(box):
    """The followers stall, and later the takeover. Only the two stalls together are longer than the timeout."""
    def stall(processes, action):
        for p in processes:
            p.freeze()
        action()
        assert not concurrent.futures.wait(commits, timeout * 0.55).done
        for p in processes:
            p.thaw()

    timeout, mb, commits = 30 * SLOW, 64, []
    a, b, c = three(box, 1)
    w = box.member("a-client", path=a.path)
    w.open(f"file:{a.path}?timeout={int(timeout * 1000)}", uri=True)
    w.sql("BEGIN")
    w.sql(FILL % (mb * 1024))
    start = a.index()
    stall([b, c], lambda: commits.append(w.start("sql", conn="main", sql="COMMIT", params=[])))
    wait_until("some chunks are applied", lambda: a.index() > start + 4, LONG)
    stall([w], a.kill9)
    w.get(commits[0], LONG)
    box.same_files(w, b, c, timeout=LONG)
    assert c.one("SELECT count(*) FROM t") == (mb + 1) * 1024


def test_a_new_leader_gets_the_chunks_that_have_left_their_scratch_files(box):
    a, b, c = three(box, 1)
    start = b.index()
    commit = b.start("sql", conn="main", sql=FILL % (SIZE_MB * 1024), params=[])
    wait_until("half of the chunks are applied", lambda: c.index() > start + SIZE_MB, LONG)
    a.kill9()
    assert 0 < sum("/raft/log-" not in line for line in scratch_files(b.pid)) < SIZE_MB // 16 - 2
    b.get(commit, LONG)
    box.same_files(b, c, timeout=LONG)
    assert c.one("SELECT count(*) FROM t") == (SIZE_MB + 1) * 1024
    no_scratch_files(b, c)


@pytest.mark.sanitize
@pytest.mark.skipif("libtsan" in os.environ.get("DUST_PRELOAD", ""),
                    reason="ThreadSanitizer allows no new thread in a forked child")
@pytest.mark.parametrize("who", ["host", "client"])
def test_rollback_savepoint_and_fork(box, who):
    """The journal is read back from its scratch files. A forked child has none of them, and rolls back all the same."""
    make(box.path("a.db"), 40)
    a = box.member("a").create()
    w = a if who == "host" else client_of(box, a)
    digest = "SELECT sum(unicode(hex(x))), sum(length(x)) FROM t"
    before = w.sql(digest)
    w.sql("BEGIN")
    w.sql("SAVEPOINT s")
    w.sql("UPDATE t SET x = zeroblob(951)")
    assert scratch_files(w.pid)
    assert w.py("""
        import os
        pid = os.fork()
        if pid == 0:
            status = 1
            try:
                inherited = [x for x in open("/proc/self/maps") if "-dust/#" in x]
                conn.execute("ROLLBACK")
                status = int(inherited != [] or list(conn.execute(arg[0]).fetchone()) != list(arg[1]))
            finally:
                os._exit(status)
        result = os.waitpid(pid, 0)[1]
        """, [digest, list(before[0])]) == 0
    w.sql("ROLLBACK TO s")
    assert w.sql(digest) == before
    w.sql("UPDATE t SET x = zeroblob(951)")
    w.sql("ROLLBACK")
    assert w.sql(digest) == before
    no_scratch_files(w)


@pytest.mark.parametrize("mode", ["delete", "truncate", "persist"])
@pytest.mark.parametrize("who", ["host", "client"])
def test_a_commit_that_fails_after_its_journal_is_discarded(box, who, mode):
    """The open query keeps the journal of the first commit open for the second."""
    make(box.path("a.db"), 12)
    a, b = box.cluster(2, env={"DUST_TIMEOUT": str(int(3000 * SLOW))})
    box.led_by(a, b)
    w = a if who == "host" else client_of(box, a)
    digest = "SELECT sum(length(x)) FROM t"
    w.sql("PRAGMA dust_consistency = local")
    w.sql("PRAGMA journal_mode=" + mode)
    w.py("import threading; threading.query = conn.execute('SELECT id FROM t')")
    w.sql("UPDATE t SET x = zeroblob(951)")
    w.sql("BEGIN")
    w.sql("UPDATE t SET x = randomblob(952)")
    w.sql("ROLLBACK")
    w.py("import threading; del threading.query")
    assert w.one(digest) == 951 * 12 * 1024
    w.sql("BEGIN")
    w.sql("UPDATE t SET x = randomblob(953)")
    b.freeze()
    assert w.error("COMMIT").name.startswith("SQLITE_IOERR")
    assert w.one(digest) == 951 * 12 * 1024
    w.sql("ROLLBACK")
    assert not w.py("result = conn.in_transaction")
    b.thaw()
    box.led_by(a, b)
    w.sql("UPDATE t SET x = zeroblob(954) WHERE id > 1")
    box.same_files(a, b, timeout=LONG)
    assert b.one("SELECT count(*) FROM t WHERE x = zeroblob(954)") == 12 * 1024 - 1
    assert b.one("PRAGMA integrity_check") == "ok"


# The transaction changes 40 MB, and each copy of it takes 32 to 48 MB of the disk. An insert has hardly any journal.
@pytest.mark.parametrize("who, free_mb",
                         [("host", 15), ("host", 55), ("client", 10), ("client", 58), ("client", 90)],
                         ids=["journal", "chunks", "client's pages", "client's chunks", "host's copy"])
def test_full_disk(box, small_disk, who, free_mb):
    disk = small_disk("disk", 600, 1)
    make(os.path.join(disk, "a.db"), 40)
    a = box.member("a", path=os.path.join(disk, "a.db")).create()
    w = a if who == "host" else client_of(box, a)
    head = a.checkpoint()
    space = os.statvfs(disk)
    with open(os.path.join(disk, "filler"), "wb") as f:
        os.posix_fallocate(f.fileno(), 0, space.f_bavail * space.f_frsize - (free_mb << 20))
    update = "UPDATE t SET x = randomblob(950)" if (who, free_mb) == ("host", 15) else FILL % (40 * 1024)
    assert w.error(update).name == "SQLITE_FULL"
    assert "temporary files of a large transaction" in w.one("SELECT dust_status('connection_error')")
    assert w.head() == head
    no_scratch_files(a, w)
    os.unlink(os.path.join(disk, "filler"))
    w.sql(update)
    assert w.head() != head
    assert a.one("PRAGMA integrity_check") == "ok"
