"""The Django backend, with Debian's Django and with a current one. The project is in django_project/."""
import json
import os
import shutil
import signal
import subprocess
import urllib.request
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from cluster import SLOW, address, child_env, wait_until
from language_support import (attempt, failure, only, pip_install, pip_install_from, python_on, python_with_frameworks,
                              run)


@pytest.fixture(scope="module", params=["debian", "current"])
def bin(request, dist, tmp_path_factory):
    folder = tmp_path_factory.mktemp("django") / "my environment"
    return pip_install_from(dist, python_with_frameworks(request.param), folder)


class Project:
    """A copy of the project, as it would be on one machine."""

    def __init__(self, bin, folder, **options):
        self.bin, self.folder, self.http = bin, folder, address()
        self.options = {"bind": address(), "timeout": 30, **options}
        self.server = None
        shutil.copytree(Path(__file__).with_name("django_project"), folder)

    def env(self, **more):
        return {"DJANGO_SETTINGS_MODULE": "settings", "SITE_OPTIONS": json.dumps(self.options), **more}

    def manage(self, *args, how=run, stdin="", **env):
        return how(self.bin / "python", "-m", "django", *args, cwd=self.folder, env=self.env(**env), stdin=stdin)

    def status(self, name):
        """Asks the command, so that no request makes Django open the database."""
        done = attempt(self.bin / "dust", "status", "--json", "db.sqlite3", cwd=self.folder)
        return {row["name"]: row["value"] for row in json.loads(done.stdout or "[]")}.get(name)

    def serve(self, *args):
        self.server = subprocess.Popen([self.bin / "python", "-m", *args], cwd=self.folder, env=child_env(self.env()),
                                       stdin=subprocess.DEVNULL, start_new_session=True)

        def answers():
            assert self.server.poll() is None
            try:
                return self.get("ping")
            except OSError:
                return None
        wait_until("the server answers", answers, 60, every=0.1)

    def get(self, path):
        direct = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        with direct.open(f"http://{self.http}/{path}", timeout=60 * SLOW) as response:
            return response.read().decode()

    def kill(self):
        if self.server is not None and self.server.returncode is None:
            os.killpg(self.server.pid, signal.SIGKILL)
            self.server.wait()


@pytest.fixture
def new_site(bin, box):
    sites = []

    def make(**options):
        sites.append(Project(bin, Path(box.path(f"site #{len(sites)}")), **options))
        return sites[-1]
    yield make
    for site in sites:
        site.kill()


@pytest.mark.parametrize("server", ["runserver", "gunicorn"])
def test_three_sites_survive_the_kill_of_the_leader(bin, new_site, server):
    first = new_site()
    first.manage("migrate")
    sites = [first, *(new_site(join=[first.options["bind"]]) for _ in range(2))]
    for site in sites:
        if server == "gunicorn":
            site.serve("gunicorn", "--workers", "2", "--bind", site.http, "wsgi")
        else:
            site.serve("django", "runserver", site.http)

    def voters():
        members = json.loads(run(bin / "dust", "members", "--json", "db.sqlite3", cwd=first.folder))
        return [member for member in members if (member["role"], member["state"]) == ("voter", "up")]
    wait_until("three voters before any request has used the database", lambda: len(voters()) == 3)

    with ThreadPoolExecutor(6) as pool:
        assert sorted(map(int, pool.map(lambda site: site.get("count"), sites * 10))) == list(range(1, 31))

    leader = wait_until("a leader", lambda: [site for site in sites if site.status("role") == "leader"])[0]
    leader.kill()
    sites.remove(leader)
    wait_until("a new leader", lambda: any(site.status("role") == "leader" for site in sites))
    assert [site.get("count") for site in sites] == ["31", "32"]


@pytest.mark.parametrize("options, locks", [({}, "1"), ({"transactions": "auto"}, "0")], ids=["default", "auto"])
def test_a_block_that_only_reads_takes_no_lock_with_auto(new_site, options, locks):
    script = """
from django.db import connection, transaction
with transaction.atomic():
    print(connection.cursor().execute("SELECT dust_status('turn_held')").fetchone()[0])
"""
    assert new_site(**options).manage("shell", "-c", script).split()[-1] == locks


def test_dbshell(new_site):
    site = new_site(transaction_mode="deferred", consistency="linearizable")
    script = "CREATE TABLE t(x); SELECT dust_status('address'); PRAGMA dust_consistency; PRAGMA busy_timeout;"
    assert site.manage("dbshell", stdin=script).split() == [site.options["bind"], "linearizable", "30000"]
    assert site.manage("dbshell", "--", "INSERT INTO t VALUES(1); SELECT count(*) FROM t") == "1\n"


@pytest.mark.parametrize("parallel", ["1", "2"])
@pytest.mark.parametrize("name", ["", "test.sqlite3"], ids=["memory", "file"])
def test_test_databases_stay_plain(new_site, name, parallel):
    site = new_site(join=address())  # nothing listens there
    done = site.manage("test", "--parallel", parallel, how=attempt, SITE_TEST_NAME=name)
    assert done.returncode == 0 and "Ran 3 tests" in done.stderr, done.stderr
    assert list(site.folder.glob("*.sqlite3*")) == []


def test_bad_options(new_site):
    assert 'Error: dust: unknown parameter "jion"' in new_site(jion=address()).manage("migrate", how=failure)
    assert 'unknown parameter "jion"' in new_site(jion=address()).manage("dbshell", "--", "VACUUM", how=failure)
    assert "transaction_mode" in new_site(transaction_mode="soon").manage("migrate", how=failure)
    assert "True or False" in new_site(plain_off_linux="no").manage("migrate", how=failure)


START = """
import sqlite_dust.django
from django.db import connection
print(sqlite_dust.django.start(), connection.is_plain)
"""
ENTRIES = [["migrate"], ["dbshell", "--", "CREATE TABLE t(x)"], ["shell", "-c", START]]


def test_off_linux_every_entry_fails_with_advice(new_site, tmp_path):
    site = new_site()
    for entry in ENTRIES:
        said = site.manage(*entry, how=failure, **python_on("macOS", tmp_path))
        assert "this is macOS" in said and "plain_off_linux" in said
    assert list(site.folder.glob("*.sqlite3*")) == []


def test_plain_off_linux(new_site, tmp_path):
    site, mac = new_site(plain_off_linux=True, join=address(), keyfile="absent"), python_on("macOS", tmp_path)
    site.manage("migrate", **mac)
    script = "SELECT count(*) FROM auth_user; PRAGMA busy_timeout;"
    assert site.manage("dbshell", stdin=script, **mac).split() == ["0", "30000"]
    assert site.manage("shell", "-c", START, **mac).split()[-2:] == ["False", "True"]
    site.manage("test", **mac)
    left = {path.name for path in site.folder.glob("*.sqlite3*")}
    assert left == {"db.sqlite3", "db.sqlite3-django.migrate.default.lock"}


def test_plain_off_linux_changes_nothing_on_linux(new_site):
    site = new_site(plain_off_linux=True)
    assert site.manage("shell", "-c", START).split()[-2:] == ["True", "False"]
    assert site.manage("dbshell", "--", "SELECT dust_status('address')").strip() == site.options["bind"]


def test_plain_off_linux_does_not_hide_the_wheel_without_binaries(dist, tmp_path):
    bin = pip_install(python_with_frameworks("debian"), tmp_path / "env", only(dist, "*-any.whl"))
    site = Project(bin, tmp_path / "site", plain_off_linux=True)
    for entry in ENTRIES:
        assert "has no binaries" in site.manage(*entry, how=failure)
    assert list(site.folder.glob("*.sqlite3*")) == []
