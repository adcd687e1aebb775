"""The recipes of docs/recipes.md and of "Other ways", as they are written, on three machines that run nothing else."""
import configparser
import os
import re
import shlex
import shutil
import signal
import subprocess
from pathlib import Path

import pytest

import tool
from cluster import PYTHON, free_port, wait_until
from machines import Machine, Site
from manual import ROOT, blocks, section, table_rows
from process_tree import signal_all, tree
from programs import said

pytestmark = pytest.mark.quiet

PAGE = "".join((ROOT / "docs" / name).read_text() for name in ("applications.md", "recipes.md", "reference.md"))


def recipe(heading):
    return next(block.text for block in blocks(PAGE) if block.heading == heading)


def plain_line(application):
    """The command for a row of the table of applications that need only --data."""
    return next("dust run --data %s -- %s" % (cells[1].strip("`"), cells[2].strip("`"))
                for cells in table_rows(section(PAGE, "Recipes")) if cells[0] == application)


def script(path, text):
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text("#!%s\nimport os, signal, sqlite3, sys, time\n%s\n" % (PYTHON, text))
    path.chmod(0o755)


class RecipeMachine(Machine):
    def __init__(self, *place):
        super().__init__(*place)
        self.data, self.path = self.file("data"), self.file("data/app.db")
        self.env = {**self.member_variables(), "APP_DB": self.file("app.db"),
                    "PATH": os.path.dirname(tool.DUST) + ":/usr/bin:/bin"}

    def start(self, line):
        return self.spawn("sh", "-c", line.replace("/srv/app", str(self.folder)).replace("dust run", "exec dust run"))


@pytest.fixture
def machines(box):
    with Site(box, "abc", RecipeMachine) as site:
        yield site


CRON_JOB, MIGRATION = recipe("Jobs and migrations").splitlines()
# It writes for longer than a lease, so it needs a majority throughout.
JOB = """db = sqlite3.connect(os.environ["APP_DB"], isolation_level=None, timeout=30)
db.execute("CREATE TABLE IF NOT EXISTS t(x)")
until = time.monotonic() + %g
while time.monotonic() < until:
    db.execute("INSERT INTO t VALUES(1)")
    time.sleep(0.1)
print("finished", file=sys.stderr)"""


def test_the_cron_job_runs_once_or_says_that_it_ran_nowhere(machines):
    for m in machines:
        script(m.folder / "nightly", JOB % 6)
    for _ in range(2):  # the members have to be made, and then they are there
        runs = [m.start(CRON_JOB) for m in machines]
        assert sorted(run.end() for run in runs) == [0, 3, 3], [run.stderr for run in runs]
    alone = machines[0].start(CRON_JOB)
    assert alone.end() == 1
    said(alone, "cannot take the lock nightly")


def test_a_job_that_is_skipped_does_not_wait_for_a_server_that_has_its_majority(machines):
    servers = [m.start("dust run --db app.db --lock nightly -- sh -c 'echo holding >&2; cat'") for m in machines]
    wait_until("one holds the lock", lambda: any("holding\n" in run.stderr for run in servers))
    m, server = next((m, run) for m, run in zip(machines, servers) if "holding\n" not in run.stderr)
    said(server, "waiting for the lock")
    server.p.terminate()
    server.end()
    script(m.folder / "nightly", "")
    assert m.start(CRON_JOB).end() == 3


@pytest.mark.short("0")
@pytest.mark.parametrize("seconds", [0, 4])
def test_every_machine_migrates(machines, seconds):
    for m in machines:
        script(m.folder / "migrate", JOB % seconds)
    runs = [m.start(MIGRATION) for m in machines]
    assert [run.end() for run in runs] == [0, 0, 0]
    for run in runs:
        said(run, "finished")


def test_a_migration_that_fails_does_so_everywhere(machines):
    for m in machines:
        script(m.folder / "migrate", JOB % 3 + "; sys.exit(5)")
    assert [run.end() for run in [m.start(MIGRATION) for m in machines]] == [5, 5, 5]


def test_a_migration_does_not_wait_for_the_server_that_follows_it(machines):
    a, b, c = machines
    for run in [m.start("dust run --db app.db --lock first -- true") for m in machines]:
        assert run.end() == 0
    server = a.start("dust run --db app.db --lock app -- cat")
    script(b.folder / "migrate", JOB % 2)
    assert b.start(MIGRATION).end() == 0 and server.alive()


MIGRATE = 'sqlite3.connect(os.environ["APP_DB"], timeout=30).executescript("""%s""")' % (
    "CREATE TABLE IF NOT EXISTS served(version, schema); PRAGMA user_version = {0}")
SERVER = """db = sqlite3.connect(os.environ["APP_DB"], isolation_level=None, timeout=30)
sys.stderr.write("serving {0} %d\\n" % os.getpid())
while True:
    db.execute("INSERT INTO served SELECT {0}, user_version FROM pragma_user_version")
    time.sleep(0.02)"""


@pytest.mark.parametrize("crashes", [False, True], ids=["smoothly", "with a crash half way"])
def test_the_old_version_never_runs_on_the_new_schema(machines, crashes):
    remove, link, transfer = re.findall(r"`([^`]+)`", section(PAGE, "Deploying a new version"))
    for m in machines:
        m.env["APP_DB"] = m.path
        for version in 1, 2:
            script(m.folder / "releases" / str(version) / "migrate", MIGRATE.format(version))
            script(m.folder / "releases" / str(version) / "server", SERVER.format(version))
        (m.folder / "current").symlink_to("releases/1")
    runs = {m: m.start(recipe("Deploying a new version")) for m in machines}

    def serving(version):
        return [(m, int(line.split()[2])) for m, run in runs.items() for line in run.stderr
                if line.startswith("serving %d" % version)]

    def versions():
        return tool.sql(old.path, "SELECT DISTINCT version, schema FROM served ORDER BY 1")

    (old, pid), = wait_until("the old version serves", lambda: serving(1), 60)
    wait_until("it writes", versions)
    other = next(m for m in machines if m is not old)
    said(runs[other], "waiting for the lock")
    for m in machines:
        assert m.start(remove).end() == 0
    assert other.start(link).end() == 0
    if crashes:
        signal_all([pid])
        wait_until("the new version serves", lambda: serving(2), 60)
    for m in set(machines) - {other}:
        assert m.start(link).end() == 0
    if not crashes:
        assert other.start(transfer.replace("ID", str(tool.status(other.data)["id"]))).end() == 0
    wait_until("the new version writes", lambda: versions()[1:])
    assert versions() == [[1, 1], [2, 2]] and len(serving(1)) == 1 and all(run.alive() for run in runs.values())


WEB_SERVER = """import http.server
class Handler(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        self.send_response(200 if self.path == "/health" else 404)
        self.end_headers()
signal.signal(signal.SIGTERM, lambda *_: sys.exit(0))
http.server.HTTPServer(("127.0.0.1", %d), Handler).serve_forever()"""


def test_the_systemd_unit_and_the_commands_beside_it(machines, box):
    text, port = recipe("A systemd unit"), free_port()
    unit = configparser.ConfigParser(interpolation=None)
    unit.read_string(text)
    if shutil.which("systemd-analyze"):
        Path(box.path("app.service")).write_text(text.replace("=dust ", "=%s " % shlex.quote(tool.DUST)))
        done = subprocess.run(["systemd-analyze", "verify", box.path("app.service")], capture_output=True, text=True)
        assert done.returncode == 0 and "app.service" not in done.stderr, done.stderr
    for m in machines:
        script(m.folder / "server", WEB_SERVER % port)
    runs = [m.start(unit["Service"]["ExecStart"].replace(":8000", ":%d" % port)) for m in machines]
    holder, = wait_until("a copy is ready", lambda: [m for m in machines if not tool.run(
        "ready", "--lock", "app", m.data, code=None)], 60)
    active = holder.process

    job, worker = recipe("Admin commands, cron jobs and workers").splitlines()
    for m in machines:
        script(m.folder / "job", 'open("data/report", "w").write("done")')
        script(m.folder / "worker", 'sys.stderr.write("found %s\\n" % open("data/report").read()); signal.pause()')
    assert [m.start(job).end() for m in machines] == [0 if m is holder else 3 for m in machines]
    workers = {m: m.start(worker) for m in machines}
    said(workers.pop(holder), "found done")
    assert not any("found done\n" in run.stderr for run in workers.values())

    signal_all([active.pid, *tree(active.pid)[1:]], signal.SIGTERM)
    assert active.end() == 0
    wait_until("another copy passes", lambda: any(
        "passes its health check" in line for run in runs if run is not active for line in run.stderr))
    wait_until("another worker starts", lambda: any("found done\n" in run.stderr for run in workers.values()))
