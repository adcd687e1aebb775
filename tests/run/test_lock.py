"""`dust run --lock` runs one copy of a program in a cluster, and fences the former one off."""
import contextlib
import os
import signal
import sys

import pytest

import tool
from cluster import PYTHON, ROOT, address, wait_until
from machines import Site
from process_tree import is_running, signal_all
from programs import dust_run, said

sys.path.insert(0, os.path.join(ROOT, "tests", "faults"))
from faults import Network  # noqa: E402

# It appends its events to a file, and with "stubborn" outlasts SIGTERM.
SERVER = """
import os, signal, sqlite3, sys, time
token, log = int(os.environ["DUST_LOCK_TOKEN"]), os.open("../events", os.O_WRONLY | os.O_APPEND | os.O_CREAT)
note = lambda what: os.write(log, b"%s %d %d\\n" % (what.encode(), token, os.getpid()))
signal.signal(signal.SIGTERM, lambda *_: note("stopped") and "stubborn" in sys.argv or os._exit(7))
db = sqlite3.connect(sys.argv[1], isolation_level=None, timeout=5)
db.execute("CREATE TABLE IF NOT EXISTS t(token)")
note("started")
while True:
    try:
        db.execute("INSERT INTO t VALUES(?)", (token,))
        note("wrote")
    except sqlite3.Error:
        note("failed")
    time.sleep(0.02)
"""


def path_of(machine):
    return machine.file("app.db")


def member_id(machine):
    return tool.status(path_of(machine))["id"]


class LockSite(Site):
    """Three machines with the same command line, behind a proxy."""

    def __init__(self, box, net, flags):
        super().__init__(box, "abc", proxy=net)
        self.flags = flags

    def start(self, machines=None, *arguments):
        for machine in machines or self:
            machine.spawn(tool.DUST, "run", "--db", path_of(machine), *machine.member_flags(), "--lock", "app",
                          *self.flags, "--", PYTHON, "-c", SERVER, path_of(machine), *arguments)
        return self

    def events(self, what):
        """The token and the pid of each."""
        with contextlib.suppress(FileNotFoundError), open(self.box.path("events")) as file:
            return [(int(token), int(pid)) for kind, token, pid in map(str.split, file) if kind == what]
        return []

    def await_copy(self, number):
        """The machine of the copy with this number, once it has written, and its pid."""
        token, pid = wait_until("copy %d starts" % number, lambda: self.events("started")[number - 1:], 60)[0]
        wait_until("it writes", lambda: (token, pid) in self.events("wrote"))
        return next(machine for machine in self if pid in machine.pids()), pid

    def check(self, machine, copies):
        """No commit follows one of a later copy, and none that was acknowledged is lost."""
        acknowledged = [token for token, _ in self.events("wrote")]
        tokens = [t for t, in tool.sql(path_of(machine), "PRAGMA dust_consistency = linearizable; SELECT token FROM t")
                  if isinstance(t, int)]
        assert tokens == sorted(tokens) and len(set(tokens)) == len(self.events("started")) == copies
        assert all(tokens.count(token) >= acknowledged.count(token) for token in set(acknowledged))


@pytest.fixture(params=[[], ["--builtin-sqlite"]], ids=["system", "builtin"])
def site(box, request):
    with contextlib.closing(Network(1, None)) as net, LockSite(box, net, request.param) as site:
        yield site


@pytest.fixture
def single(box):
    """Runs a shell command under the lock on a member of its own, and gives the process."""
    member = box.member("m").create()
    return lambda command, *flags, lock="job": dust_run(
        box, "--db", member.path, "--lock", lock, *flags, "--", "sh", "-c", command)


def test_a_majority_takes_the_first_lock_after_a_restart(box):
    a, b, c = members = box.cluster(3)
    for m in members:
        m.kill9()
    opening = a.restart(open_=False).start("open", conn="main", path=a.path, busy=30)
    b.restart()
    a.get(opening)
    a.sql("CREATE TABLE t(x)")
    tool.run("run", "--db", a.path, "--lock", "nightly", "--no-wait", "--", "true")


@pytest.mark.short("builtin")
def test_a_killed_machine_is_replaced(site):
    first, pid = site.start().await_copy(1)
    wait_until("the holder leads", lambda: tool.status(path_of(first))["role"] == "leader")
    first.kill()
    second, _ = site.await_copy(2)
    site.start([first])
    first.says("waiting for the lock app, which member %d holds at 127.0.0.1:" % member_id(second))
    site.check(first, 2)


def test_a_paused_copy_commits_nothing_when_it_resumes(site):
    first, pid = site.start(site, "stubborn").await_copy(1)
    foreground, launcher, _ = pids = first.pids()
    signal_all(pids, signal.SIGSTOP)
    site.await_copy(2)
    signal_all([foreground, pid], signal.SIGCONT)  # only the fence is left to stop it
    wait_until("the former copy fails", lambda: [p for _, p in site.events("failed") if p == pid][2:], 60)
    signal_all([launcher], signal.SIGCONT)
    first.says("waiting for the lock app")
    assert not is_running(pid)
    site.check(first, 2)


def test_a_copy_that_is_cut_off_is_gone_before_the_next_starts(site):
    first, pid = site.start(site, "stubborn").await_copy(1)
    site.link(first, "cut")
    wait_until("the next copy starts", lambda: site.events("started")[1:], every=0.002)
    assert not is_running(pid)
    second, _ = site.await_copy(2)
    assert "is not ready" in tool.run("ready", "--lock", "app", path_of(first), code=1)
    site.link(first, "open")
    first.says("which member %d holds" % member_id(second))
    site.check(first, 2)


def test_the_lock_stays_at_an_election_and_moves_on_request(site):
    first, pid = site.start().await_copy(1)
    wait_until("the holder leads", lambda: tool.status(path_of(first))["role"] == "leader")
    leader, third = site.besides(first)
    absent = member_id(leader)

    def is_made_leader():
        """The leadership soon returns to the holder, so one look can come too late."""
        tool.run("transfer", str(absent), path_of(first))
        return tool.status(path_of(leader))["role"] == "leader"

    wait_until("the other one leads", is_made_leader)
    leader.process.kill9()
    assert "no `dust run --lock app` is waiting" in tool.run("transfer", "--lock", "app", str(absent), path_of(third),
                                                             code=1)
    assert is_running(pid) and site.events("stopped") == []
    tool.run("ready", "--lock", "app", path_of(first))
    assert "holds the lock app" in tool.run("ready", "--lock", "app", path_of(third), code=1)

    tool.run("transfer", "--lock", "app", str(member_id(third)), path_of(third))
    assert site.await_copy(2)[0] == third and first.process.alive()
    assert tool.sql(path_of(third), "SELECT name, is_self, state FROM dust_locks") == [["app", 1, "held"]]
    assert tool.status(path_of(first))["lock:app"].startswith("held, member %d" % member_id(third))
    assert tool.sql(path_of(third), "SELECT value FROM dust_metrics WHERE name = 'locks_held'") == [[1]]
    assert tool.sql(path_of(third), "SELECT name FROM sqlite_schema") == [["t"]]
    site.check(third, 2)


def test_sigterm_releases_the_lock_and_two_of_three_start_again(site):
    first, _ = site.start().await_copy(1)
    first.process.p.terminate()
    assert first.process.end() == 7
    second, _ = site.await_copy(2)
    third, = site.besides(first, second)
    third.process.p.terminate()
    assert third.process.end() == -signal.SIGTERM
    second.process.p.terminate()
    assert second.process.end() in (7, -signal.SIGKILL)  # it may be in a commit that has no majority
    site.start([first, third]).await_copy(3)
    site.check(first, 3)


def test_the_lock_survives_compaction_a_transfer_and_a_restart(box):
    a = box.member("a").create()
    names = ["%02d%s" % (i, "x" * 61) for i in range(3)]
    runs = [dust_run(box, "--db", a.path, "--lock", name, "--", "cat") for name in names]
    listed = "SELECT name, member FROM dust_locks ORDER BY name"
    expected = [(name, a.id()) for name in names]
    wait_until("they hold their locks", lambda: a.sql(listed) == expected)
    last = a.index()
    a.sql("CREATE TABLE t(x)")
    wait_until("the log is compacted", lambda: a.sql("INSERT INTO t VALUES(randomblob(1000000))") == [] and
               a.status()["snapshot_index"] > last + 20, 120)
    b = box.member("b").join(a)
    box.settle(a, b)
    assert b.sql(listed) == expected
    for process in [*runs, a, b]:
        process.kill9()
    a.restart(open_=False)
    opening = a.start("open", conn="main", path=a.path)
    b.restart()
    a.get(opening)
    box.settle(a, b)
    assert a.sql(listed) == b.sql(listed) == expected


def test_jobs_run_one_at_a_time(single, box):
    jobs = [single("mkdir busy && echo $DUST_LOCK_TOKEN >> tokens && rmdir busy") for _ in range(4)]
    assert [job.end() for job in jobs] == [0] * 4
    with open(box.path("tokens")) as file:
        tokens = list(map(int, file))
    assert tokens == sorted(set(tokens)) and len(tokens) == 4


QUEUE_OF_WRITERS = """
def write(path=arg):
    c = sqlite3.connect(path, isolation_level=None, timeout=60)
    while True:
        c.execute("BEGIN IMMEDIATE")
        c.execute("INSERT INTO t VALUES(1)")
        threading.Event().wait(0.4)  # the application's own work
        c.execute("COMMIT")
for _ in range(6):
    threading.Thread(target=write, daemon=True).start()
"""


def test_the_lock_is_taken_behind_a_long_queue_of_writers(box):
    """Each attempt gave up its place after a second, so none ever came to the front."""
    member = box.member("m").create()
    member.sql("CREATE TABLE t(x)")
    member.py(QUEUE_OF_WRITERS, member.path)
    wait_until("the writers work", lambda: member.one("SELECT count(*) FROM t"))
    assert dust_run(box, "--db", member.path, "--lock", "job", "--", "sh", "-c", "exit 9").end() == 9


def test_no_wait_skips_a_living_holder_and_replaces_a_dead_one(single):
    holder = single("echo holding >&2; cat")
    said(holder, "holding")
    skipped = single("exit 9", "--no-wait")
    assert skipped.end() == 3
    said(skipped, "another process holds the lock job")
    assert single("exit 9", "--no-wait", lock="other").end() == 9
    holder.kill9()
    assert single("exit 9", "--no-wait").end() == 9


def test_what_a_program_leaves_behind_is_stopped(single):
    job = single("sleep 100 & echo $! >&2")
    assert job.end() == 0
    said(job, "run it in the foreground")
    assert not is_running(int(job.stderr[0]))


def test_a_lock_does_not_fill_a_new_database(box):
    path = box.path("new.db")
    tool.run("run", "--db", path, "--bind", address(), "--lock", "job", "--", "test", "!", "-e", path)
    assert tool.sql(path, "PRAGMA page_count") == [[0]]


@pytest.mark.parametrize("arguments, code, text", [
    (["--lock", "a b", "--db", "x.db"], 2, "invalid name"),
    (["--lock", "a", "--db", "*.db"], 2, "needs --bind"),
    (["--lock", "a"], 2, "has to name one file"),
    (["--no-wait"], 2, "needs --lock"),
    (["--lock", "a", "--db", "x.db"], 5, "needs --bind"),
])
def test_bad_arguments(box, arguments, code, text):
    assert text in tool.run("run", *arguments, "--", "true", code=code, cwd=box.dir)
    assert os.listdir(box.dir) == []
