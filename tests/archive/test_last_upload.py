"""A process that archives does not end with 0 while commits are left that nobody else is going to upload."""
import itertools
import threading

import pytest

from backups import Daemon, archive_once, archiver, dust, insert, refused, table_member, values, wait_archived
from cluster import PYTHON, SHELL, SLOW, address, plain, wait_until

URL = "s3://b/p"
INCOMPLETE = 8
MISSING = "error: stopping before the last transactions are in every archive"
LEFT = "Another member goes on archiving"

# It ends with the status that it reads, or with 0 after SIGTERM. Its last line waits in the C library's buffer.
PROGRAM = """import ctypes, signal, sqlite3, sys
signal.signal(signal.SIGTERM, lambda *_: sys.exit(0))
db = sqlite3.connect(sys.argv[1], isolation_level=None, timeout=60)
db.execute("CREATE TABLE IF NOT EXISTS t(x)")
print("running", file=sys.stderr, flush=True)
sys.stdin.readline()
db.execute("INSERT INTO t VALUES(1)")
ctypes.CDLL(None).puts(b"last words")
print("written", file=sys.stderr, flush=True)
sys.exit(int(sys.stdin.readline()))
"""
RUN_FLAGS = {"run": [], "lock": ["--lock", "job"], "builtin": ["--builtin-sqlite"]}


class Outage:
    def __init__(self, s3):
        self.s3, self.requests, self.lock = s3, 0, threading.Lock()
        s3.fault = self.fault

    def fault(self, method, key):
        with self.lock:
            self.requests += 1
        return 503, "SlowDown"

    def outlasts(self, process, attempts):
        """Returns when the process, which has been told to stop, has tried this often."""
        enough = self.requests + attempts
        wait_until("it tries again", lambda: self.requests >= enough or not process.alive())
        assert process.alive(), process.log()


def tell(process, line):
    process.p.stdin.write(f"{line}\n")
    process.p.stdin.flush()


def status_of(process):
    status = process.p.wait(60 * SLOW)
    process._err.join()
    return status


def with_a_commit_in_an_outage(box, s3, form):
    path = box.path("app.db")
    flags = ["--bind", address(), "--archive", URL]
    if form in RUN_FLAGS:
        process = Daemon(box, "run", "--db", path, *flags, *RUN_FLAGS[form], "--", PYTHON, "-c", PROGRAM, path)
        process.says("running").says("is complete")
        outage = Outage(s3)
        tell(process, "")
        return process.says("written"), outage
    if form == "archive":
        dust("start", path, *flags[:2])
    process = Daemon(box, form, path, *(flags if form == "serve" else ["--to", URL])).says("is complete")
    outage = Outage(s3)
    dust("sql", "CREATE TABLE t(x); INSERT INTO t VALUES(1)", path)
    return process, outage


ENDINGS = [("serve", "signal"), ("archive", "signal"), *itertools.product(RUN_FLAGS, ["signal", "exit"])]


@pytest.mark.short("run-exit")
@pytest.mark.parametrize("form, ending", ENDINGS)
def test_the_last_upload_outlasts_a_short_outage(box, fake_s3, form, ending):
    process, outage = with_a_commit_in_an_outage(box, fake_s3, form)
    process.p.terminate() if ending == "signal" else tell(process, 0)
    outage.outlasts(process, 9)
    fake_s3.heal()
    assert status_of(process) == 0 and MISSING not in process.log(), process.log()
    assert values(box, URL) == [1]


def test_a_long_outage_is_a_failure_in_every_form(box, fake_s3):
    """They run side by side, because each takes the whole time."""
    def start(form, ending):
        path, flags = box.path(f"{form}-{ending}.db"), ["--bind", address()]
        url = f"{URL}/{form}-{ending}"
        if form == "shell":  # it ends with _exit()
            script = f'read x; {SHELL} "$0" "CREATE TABLE t(x)"; echo written >&2; read x'
            return Daemon(box, "run", "--db", path, *flags, "--archive", url, "--", "sh", "-c", script, path)
        if form in RUN_FLAGS:
            return Daemon(box, "run", "--db", path, *flags, "--archive", url, *RUN_FLAGS[form], "--", PYTHON, "-c",
                          PROGRAM, path).says("running")
        dust("start", path, *flags)
        return Daemon(box, form, path, "--archive" if form == "serve" else "--to", url)

    cases = [*ENDINGS, ("shell", "exit"), ("run", "fail"), ("lock", "fail")]
    processes = {case: start(*case).says("is complete") for case in cases}
    Outage(fake_s3)
    for (form, ending), process in processes.items():
        if form in ("serve", "archive"):
            dust("sql", "CREATE TABLE t(x)", box.path(f"{form}-{ending}.db"))
        else:
            tell(process, "")
            process.says("written")
    for (form, ending), process in processes.items():
        process.p.terminate() if ending == "signal" else tell(process, 0 if ending == "exit" else 42)
    for (form, ending), process in processes.items():
        assert status_of(process) == (42 if ending == "fail" else INCOMPLETE), (form, ending, process.log())
        assert process.log().count(MISSING) == 1, (form, ending, process.log())
        assert form not in RUN_FLAGS or process.p.stdout.read() == "last words\n"


def test_the_pause_of_a_long_outage_does_not_use_up_the_time(box, fake_s3):
    a = table_member(box)
    running = archiver(box, a, URL)
    wait_archived(a, URL)
    fake_s3.fault = lambda method, key: (403, "AccessDenied")
    insert(a, 1)
    running.says("AccessDenied")
    outage = Outage(fake_s3)
    running.p.terminate()
    outage.outlasts(running, 14)  # at most one a second would be too few
    fake_s3.heal()
    assert status_of(running) == 0 and values(box, URL) == [1]


def test_an_outage_is_no_failure_if_nothing_is_left(box, fake_s3):
    a = table_member(box)
    running = archiver(box, a, URL)
    insert(a, 1)
    wait_archived(a, URL)
    Outage(fake_s3)
    running.stop()
    assert MISSING not in running.log()


@pytest.mark.parametrize("has_data", [False, True])
def test_a_target_that_never_worked_matters_only_with_data(box, fake_s3, has_data):
    if has_data:
        plain(box.path("app.db"), "CREATE TABLE t(x)")
    Outage(fake_s3)
    serving = Daemon(box, "serve", box.path("app.db"), "--bind", address(), "--archive", URL).says("SlowDown")
    serving.stop(INCOMPLETE if has_data else 0)


def test_a_refused_archive_is_a_failure(box, url):
    archive_once(table_member(box, "other"), url)
    serving = Daemon(box, "serve", table_member(box).path, "--archive", url).says("another cluster")
    serving.stop(INCOMPLETE)


def cluster(box, urls):
    binds = [address() for _ in urls]
    paths = [box.path(f"m{i}.db") for i in range(len(urls))]
    servers = [Daemon(box, "serve", path, "--bind", bind, "--join", ",".join(binds), "--bootstrap-expect", len(urls),
                      "--archive", url) for path, bind, url in zip(paths, binds, urls)]
    for server, path in zip(servers, paths):
        server.says("leader: member")
        wait_until("it archives", lambda: dust("sql", "SELECT state FROM dust_archives", path).split()[-1:] in
                   (["uploading"], ["standby"]), 60)
    return servers, paths


def commit_everywhere(paths):
    dust("sql", "CREATE TABLE t(x); INSERT INTO t VALUES(1)", paths[0])
    for path in paths:
        dust("sql", "PRAGMA dust_consistency = linearizable; SELECT * FROM t", path)


@pytest.mark.parametrize("which", range(3))
def test_one_member_leaves_the_rest_to_the_others(box, fake_s3, which):
    servers, paths = cluster(box, [URL] * 3)
    Outage(fake_s3)
    commit_everywhere(paths)
    servers[which].stop()
    assert LEFT in servers[which].log() and MISSING not in servers[which].log()
    fake_s3.heal()
    for server in servers[:which] + servers[which + 1:]:
        server.stop()
    assert values(box, URL) == [1]


def test_members_that_stop_together_do_not_rely_on_each_other(box, fake_s3):
    servers, paths = cluster(box, [URL] * 3)
    outage = Outage(fake_s3)
    commit_everywhere(paths)
    for server in servers:
        server.p.terminate()
    for server in servers:
        outage.outlasts(server, 10)
    fake_s3.heal()
    assert [status_of(server) for server in servers] == [0, 0, 0]
    assert values(box, URL) == [1]


@pytest.mark.parametrize("heals", [True, False])
def test_the_last_member_keeps_trying_without_a_majority(box, fake_s3, heals):
    (*others, last), paths = cluster(box, [URL] * 3)
    outage = Outage(fake_s3)
    commit_everywhere(paths)
    for server in others:
        server.kill9()
    last.p.terminate()
    outage.outlasts(last, 9)
    if heals:
        fake_s3.heal()
    assert status_of(last) == (0 if heals else INCOMPLETE), last.log()
    assert not heals or values(box, URL) == [1]


def test_members_with_other_targets_are_not_relied_on(box, fake_s3):
    servers, paths = cluster(box, [URL, URL + "/b", URL + "/c"])
    Outage(fake_s3)
    commit_everywhere(paths)
    servers[0].stop(INCOMPLETE)


def test_the_last_member_that_leaves_says_that_its_archive_is_behind(box, fake_s3):
    serving, _ = with_a_commit_in_an_outage(box, fake_s3, "serve")
    assert "not in every archive" in refused("leave", box.path("app.db"), "--timeout", "500", status=INCOMPLETE)
    assert status_of(serving) == 0
