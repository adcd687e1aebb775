"""Once a schema change has returned, a statement that begins on any healthy member sees it."""
import signal

import pytest

from cluster import Worker, scaled, wait_until
from directories import directories
from tool import DUST

ROUNDS = scaled(25)
HOLD_READ_LOCK = """
    sys.reader = connect(arg)
    sys.reader.execute("BEGIN")
    sys.reader.execute("SELECT * FROM sqlite_schema").fetchall()
"""


def through_view(box, member):
    program = Worker(box, member.name + "-view", load=False,
                     prefix=[DUST, "run", "--builtin-sqlite", "--", "env", "-u", "LD_PRELOAD"])
    program.open(member.path)
    return program


def migrate(writer, others, name="t"):
    """Each statement follows the previous one as closely as two processes can."""
    for n in range(ROUNDS):
        table, other = "%s%d" % (name, n), others[n % len(others)]
        writer.sql("CREATE TABLE %s(x)" % table)
        other.sql("INSERT INTO %s VALUES(1)" % table)
        writer.sql("ALTER TABLE %s ADD COLUMN y DEFAULT 2" % table)
        assert other.sql("SELECT * FROM " + table) == [(1, 2)]
        writer.sql("PRAGMA user_version = %d" % (n + 1))
        assert other.one("PRAGMA user_version") == n + 1
        writer.sql("CREATE TABLE gone(x)")
        other.sql("DROP TABLE IF EXISTS gone")
        assert writer.sql("SELECT name FROM sqlite_schema WHERE name = 'gone'") == []


@pytest.mark.short("follower")
@pytest.mark.sanitize
@pytest.mark.parametrize("writer", ["leader", "follower", "client process"])
def test_with_the_extension(box, writer):
    a, b, c = box.cluster(3)
    box.led_by(a, b, c)
    if writer == "leader":
        migrate(a, [b, c])
    else:
        migrate(b if writer == "follower" else box.member("client", path=b.path).again(), [a, c])


def test_through_the_view(box):
    a, b, c = box.cluster(3)
    views = [through_view(box, member) for member in (a, b, c)]
    migrate(views[1], [views[0], views[2], c])
    migrate(b, views, "u")


@pytest.mark.short
def test_a_view_whose_process_holds_the_read_lock_already(box):
    """SQLite then makes no system call to begin a read."""
    a, b = box.cluster(2)
    a.sql("CREATE TABLE first(x)")  # a new database is not in WAL mode
    view = through_view(box, b)
    for n in range(ROUNDS):
        view.py(HOLD_READ_LOCK, b.path)
        a.sql("CREATE TABLE t%d(x)" % n)
        assert view.sql("SELECT * FROM t%d" % n) == []


def test_an_added_database_that_is_asleep_or_awake(box):
    a, b, c = directories(box)
    a.use("tenant.db")
    for n in range(ROUNDS):
        a.sql("CREATE TABLE t%d(x)" % n)
        for other in (b, c) if n % 2 else (c, b):
            other.use("tenant.db", conn="tenant")
            assert other.sql("SELECT * FROM t%d" % n, conn="tenant") == []
            other.close("tenant")


@pytest.mark.parametrize("fault", ["killed", "paused"])
def test_a_member_that_is_down_is_waited_for_again_when_it_is_back(box, fault):
    a, b, c = box.cluster(3)
    box.led_by(a, b, c)
    c.kill9() if fault == "killed" else c.freeze()
    migrate(a, [b])
    c.restart() if fault == "killed" else c.thaw()
    wait_until("it has caught up", lambda: c.head() == a.head())
    migrate(b, [c], "u")


def test_a_member_that_is_late_delays_only_one_change(box):
    """Its view cannot move while `dust run` is stopped. Waiting for it each time would take far beyond the deadline."""
    a, b = box.cluster(2)
    view = through_view(box, b)
    view.sql("SELECT * FROM sqlite_schema")
    view.freeze()
    a.script("".join("CREATE TABLE t%d(x);" % n for n in range(200)))
    view.p.send_signal(signal.SIGCONT)
    wait_until("it has caught up", lambda: view.one("SELECT count(*) FROM sqlite_schema") == 200)
    b.sql("INSERT INTO t0 VALUES(1)")  # its answer has reached the leader before this has
    migrate(a, [view], "u")


def test_the_leader_is_lost_during_a_migration(box):
    a, b, c = box.cluster(3)
    box.led_by(a, b, c)
    work = b.start("script", conn="main", sql="".join("CREATE TABLE t%d(x);" % n for n in range(300)))
    wait_until("it has begun", lambda: c.one("SELECT count(*) FROM sqlite_schema"), every=0)
    a.kill9()
    b.get(work)
    assert c.one("SELECT count(*) FROM sqlite_schema") == 300
