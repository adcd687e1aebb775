"""What each driver reports after a commit has failed, compared with the table in ext/README.md.

The programs in drivers/ obey lines: begin, commit and rollback are the driver's own calls where it has them, and
anything else is SQL. They answer "ok", or "error:" and the message."""
import os
import subprocess
from pathlib import Path

import pytest

import better_sqlite3
from cluster import DUST, LIB, PYTHON, SHELL, Process, child_env, wait_until
from language_packages import Packages
from manual import ROOT, section, table_rows
from page import CACHE

SOURCES = Path(__file__).with_name("drivers")
RUN = [DUST, "run", "--db", "app.db", "--"]
INSERT = "INSERT INTO t VALUES('lost')"

# For each column of the table: what comes before the loss, the call that fails, and what the program does next.
SEQUENCES = [(["begin", INSERT], "commit", ["commit"]),
             (["begin", INSERT], "commit", [INSERT, "commit"]),
             (["SAVEPOINT s", INSERT], "RELEASE s", ["commit"])]


def compiled(box, *argv, **variables):
    subprocess.run(argv, cwd=box.dir, env=child_env(variables), check=True)
    return [*RUN, box.path("obey")]


DRIVERS = {
    "C": lambda box: compiled(box, "cc", SOURCES / "obey.c", "-o", "obey", "-lsqlite3"),
    "Python": lambda box: [PYTHON, SOURCES / "obey.py", "python"],
    "Django": lambda box: [PYTHON, SOURCES / "obey.py", "django"],
    "SQLAlchemy": lambda box: [PYTHON, SOURCES / "obey.py", "sqlalchemy"],
    "better-sqlite3": lambda box: ["env", "NODE_PATH=%s" % better_sqlite3.node_modules(), "node", SOURCES / "obey.js"],
    "Ruby": lambda box: [*RUN, "ruby", SOURCES / "obey.rb", "ruby"],
    "Rails": lambda box: [*RUN, "ruby", SOURCES / "obey.rb", "rails"],
    "PHP with SQLite3": lambda box: [*RUN, "php", SOURCES / "obey.php", "sqlite3"],
    "PHP with PDO": lambda box: [*RUN, "php", SOURCES / "obey.php", "pdo"],
    "Perl with `AutoCommit` off": lambda box: [*RUN, "perl", SOURCES / "obey.pl", "autocommit_off"],
    "Perl with `begin_work`": lambda box: [*RUN, "perl", SOURCES / "obey.pl", "begin_work"],
    "Go": lambda box: compiled(box, "go", "build", "-tags", "libsqlite3", "-o", "obey", SOURCES / "obey.go",
                               GO111MODULE="off", GOPATH="/usr/share/gocode", GOCACHE=str(CACHE / "go")),
    "Java": lambda box: ["java", "-cp", "/usr/share/java/sqlite-jdbc.jar", SOURCES / "Obey.java"],
}
PAGE = section((ROOT / "ext/README.md").read_text(), "Drivers after a failed commit")
TABLE = {driver.strip(): cells for drivers, *cells in table_rows(PAGE) for driver in drivers.split(",")}


@pytest.fixture
def host(box):
    host = box.member("app")
    host.open("file:%s?bind=%s&idle_timeout=500ms" % (host.path, host.address), uri=True)
    host.script("CREATE TABLE t(x); CREATE TABLE other(x)")
    return host


def take_the_write_lock(host):
    host.sql("INSERT INTO other VALUES(1)")  # it gets the lock after idle_timeout


def check_reports(host, obey, before, failing, after, expected):
    """The program gives up at its second error."""
    assert [obey(line) for line in before] == ["ok"] * len(before)
    take_the_write_lock(host)
    assert "database is locked" in obey(failing)
    second = next((answer for answer in map(obey, after) if answer != "ok"), "ok")
    assert second != "ok" and expected.strip('"`') in second
    assert host.sql("SELECT x FROM t") == []


@pytest.mark.parametrize("driver", DRIVERS)
def test_no_driver_reports_a_lost_transaction_as_committed(box, host, driver):
    argv = DRIVERS[driver](box)
    env = {"LD_LIBRARY_PATH": os.path.dirname(LIB), **Packages(Path(box.path("packages"))).environment}
    for sequence, expected in zip(SEQUENCES, TABLE[driver], strict=True):
        program = Process(box, argv, env, driver)

        def obey(line):
            print(line, file=program.p.stdin, flush=True)
            return program.p.stdout.readline().strip()
        check_reports(host, obey, *sequence, expected)
        program.end()


def test_nor_does_the_shell(box, host):
    for sequence, expected in zip(SEQUENCES, TABLE["The shell"], strict=True):
        shell = box.shell(host.path)

        def obey(line):
            shell.run(line + ";", check=False)
            return shell.said or "ok"
        check_reports(host, obey, *sequence, expected)
        shell.end()


@pytest.mark.parametrize("is_lost", [False, True])
def test_the_shell_tells_of_an_import_that_is_lost(box, host, is_lost):
    os.mkfifo(box.path("rows.csv"))
    shell = Process(box, [SHELL, host.path, ".load " + LIB, ".timeout 30000", ".import rows.csv t"])
    with open(box.path("rows.csv"), "w") as rows:
        print("row\n" * 3, end="", file=rows, flush=True)
        wait_until("the import writes", lambda: host.status().get("turn_process") == shell.pid)
        if is_lost:
            take_the_write_lock(host)
    shell.end()
    assert host.one("SELECT count(*) FROM t") == (0 if is_lost else 3)
    assert [line.startswith("dust: the commit failed: ") for line in shell.stderr] == [True] * is_lost
