"""Gitea, Temporal, MediaWiki and Rails survive a machine that is killed, one that is paused and one that is cut off.

They run as an unprivileged user, in a network namespace that has only loopback. Every copy that exists gets requests,
whether it still holds the lock or not. `pytest -s` shows the counts, and how long each next copy took."""
import contextlib
import http.client
import os
import shutil
import signal
import subprocess
import sys
import threading
import time
from dataclasses import dataclass
from pathlib import Path

import pytest

import tool
from applications import Gitea, MediaWiki, Rails, Temporal
from cluster import ROOT, SCALE, free_port, wait_until
from machines import Machine, Site, share_programs
from process_tree import is_running, signal_all

sys.path.insert(0, os.path.join(ROOT, "tests", "faults"))
from faults import Network  # noqa: E402

pytestmark = [pytest.mark.skipif(os.geteuid() != 0, reason="to be another user takes root"), pytest.mark.other_users,
              pytest.mark.quiet]

NOBODY = 65534
PAUSE_S = 60
BETWEEN_REQUESTS_S = 0.25


@dataclass(frozen=True)
class Copy:
    """One run of the application."""

    machine: "ApplicationMachine"
    pid: int
    token: int


@dataclass
class Request:
    copy: Copy
    sent: float
    ended: float | None = None
    is_acknowledged: bool = False


class ApplicationMachine(Machine):
    """It runs everything as the user nobody, and has a port for the application."""

    def __init__(self, *place, application):
        super().__init__(*place)
        self.application, self.port = application, free_port(2)
        self.path = self.file(application.main)
        self.flags, self.wrapper = ["--files=" + name for name in application.files_elsewhere], []
        os.makedirs(os.path.dirname(self.path), exist_ok=True)
        application.configure(str(self.folder))
        self.prefix = ["setpriv", "--reuid", str(NOBODY), "--regid", str(NOBODY), "--clear-groups"]
        data = os.path.dirname(application.main)
        self.dust_run, self.beside = ["dust", "run", "--data", data], ["dust", "exec", data]
        self.env = {"PATH": self.box.path("bin") + ":/usr/bin:/bin", "LD_LIBRARY_PATH": self.box.path("bin"),
                    "HOME": str(self.folder), "USER": "nobody", "TMPDIR": str(self.folder), "DUST_SCRUB_INTERVAL": "6h"}

    def use_pattern(self):
        """Names the databases and the lock, instead of --data."""
        self.beside = ["dust", "run", "--db", self.application.databases]
        self.dust_run = [*self.beside, "--lock", "app"]

    def start(self):
        run = self.spawn(*self.dust_run, *self.member_flags(), *self.flags, "--", *self.wrapper,
                         *self.application.command(str(self.folder), self.port))
        threading.Thread(target=run.stderr.extend, args=[run.p.stdout], daemon=True).start()

    def run_beside(self, command):
        return self.output_of(*self.beside, "--", *command)

    def heads(self):
        return tuple((row["name"], row["head"]) for row in tool.as_json("databases", self.path))

    def copy(self):
        for pid in self.pids():
            with contextlib.suppress(OSError):
                if Path("/proc/%d/exe" % pid).readlink().name.startswith(self.application.program):
                    token = Path("/proc/%d/environ" % pid).read_bytes().partition(b"DUST_LOCK_TOKEN=")[2]
                    return Copy(self, pid, int(token.partition(b"\0")[0])) if token else None
        return None


class ApplicationSite(Site):
    """Three machines, and a client for each."""

    def __init__(self, box, net, application):
        super().__init__(box, "abc", ApplicationMachine, net, application=application)
        self.application = application
        self.requests = {}
        self.started = {}  # when each copy was first seen
        self.stopping = threading.Event()
        self.clients = [threading.Thread(target=self._send, args=[machine]) for machine in self]
        application.install([str(machine.folder) for machine in self])
        subprocess.run(["chown", "-R", "%d:%d" % (NOBODY, NOBODY), box.dir], check=True)

    def start(self):
        for machine in self:
            machine.start()
        first = self.await_copy(0)
        self.application.prepare(first.machine)
        for client in self.clients:
            client.start()
        self.await_writes(first)
        return first

    def _send(self, machine):
        while not self.stopping.wait(BETWEEN_REQUESTS_S):
            if copy := machine.copy():
                name = "request-%s-%d" % (machine.name, len(self.requests))
                request = self.requests[name] = Request(copy, time.monotonic())
                with contextlib.suppress(OSError, http.client.HTTPException):
                    self.application.write(machine.port, name)
                    request.is_acknowledged = True
                request.ended = time.monotonic()

    def stop_clients(self):
        self.stopping.set()
        for client in self.clients:
            if client.is_alive():
                client.join()

    def close(self):
        super().close()
        self.stop_clients()

    def ended(self, copy, since=0.0):
        return [r for r in list(self.requests.values()) if r.copy == copy and r.ended and r.sent > since]

    def await_copy(self, former_token):
        copy = wait_until("the next copy starts", lambda: [
            copy for machine in self if (copy := machine.copy()) and copy.token > former_token], 60, 0.05)[0]
        self.started[copy] = time.monotonic()
        return copy

    def await_writes(self, copy):
        """Waits for twenty more. Returns the time of the copy's very first."""
        now = time.monotonic()
        wait_until("it takes writes", lambda: sum(r.is_acknowledged for r in self.ended(copy, now)) >= 20, 180, 0.1)
        return min(r.ended for r in self.ended(copy) if r.is_acknowledged)

    def await_successor(self, former, fault, since):
        copy = self.await_copy(former.token)
        assert copy.machine is not former.machine
        assert fault == "paused" or not is_running(former.pid)
        first_write = self.await_writes(copy)
        print("%s, %s: the next copy started after %.1f s, and acknowledged a write after %.1f s" % (
            self.application.program, fault, self.started[copy] - since, first_write - since))
        return copy

    def await_waiting(self, machine, holder):
        """Until the machine is back in the cluster, without a copy."""
        line = "waiting for the lock app, which member %d holds" % tool.status(holder.machine.path)["id"]
        wait_until("%s is %s" % (machine.name, line), lambda: machine.copy() is None and line in next(
            (said for said in reversed(machine.process.stderr) if "waiting for the lock" in said), ""), 60, 0.1)

    def check(self, has_late_requests=True):
        self.stop_clients()
        acknowledged = {name for name, request in self.requests.items() if request.is_acknowledged}
        late = {name for name, request in self.requests.items() if any(
            copy.token > request.copy.token and started < request.sent for copy, started in self.started.items())}
        assert late or not has_late_requests, "no request went to a former copy"
        for machine in self:
            rows = tool.as_json("sql", "--consistency", "linearizable", self.application.stored, machine.path)
            stored = [name for row in rows for name in row.values()]
            assert acknowledged - set(stored) == set(), "acknowledged requests are lost"
            assert late & set(stored) == set(), "a former copy has committed"
            tokens = [self.requests[name].copy.token for name in stored]
            assert tokens == sorted(tokens), "a commit follows one of a later copy"
            assert set(tokens) == {copy.token for copy in self.started}
            assert tool.sql(machine.path, "PRAGMA integrity_check") == [["ok"]]
            for name, table in self.application.tables.items():
                path = os.path.join(os.path.dirname(machine.path), name)
                assert tool.sql(path, "SELECT count(*) > 0, dust_id() > 0 FROM " + table) == [[1, 1]]
                assert tool.sql(path, "PRAGMA integrity_check") == [["ok"]]
            for name, content in self.application.uploaded(acknowledged).items():
                path = machine.folder / name
                wait_until(f"{path} is whole", lambda: path.exists() and path.read_bytes() == content)
        wait_until("all members have the same databases", lambda: len({each.heads() for each in self}) == 1)
        print("%s: %d requests, %d acknowledged, %d stored, none lost; %d went to a former copy, which stored none" % (
            self.application.program, len(self.requests), len(acknowledged), len(stored), len(late)))


# Temporal exits if its start takes over a minute, as it can beside the other tests.
@pytest.fixture(params=[Gitea, Temporal, MediaWiki, Rails],
                ids=lambda application: application.__name__.lower())
def site(box, only_loopback, request):
    name = request.param.program
    program = shutil.which(name) or shutil.which(name, path=os.path.join(ROOT, "build", name, "bin"))
    if not request.param().is_installed():
        pytest.skip(f"Debian's packages of {request.param.__name__} are not installed")
    if program is None:
        pytest.skip(f"{name} is not installed (tools/dev/fetch-conda)")
    share_programs(box, program)
    with contextlib.closing(Network(1, None)) as net, ApplicationSite(box, net, request.param()) as site:
        yield site


def kill(site, former):
    """Like the other faults, it returns the next copy once the former one's machine is back."""
    since = time.monotonic()
    former.machine.kill()
    successor = site.await_successor(former, "killed", since)
    former.machine.start()
    site.await_waiting(former.machine, successor)
    return successor


def pause(site, former):
    since = time.monotonic()
    foreground, launcher, *application = former.machine.pids()
    signal_all([foreground, launcher, *application], signal.SIGSTOP)
    successor = site.await_successor(former, "paused", since)
    time.sleep(max(0, since + PAUSE_S - time.monotonic()))
    resumed = time.monotonic()
    signal_all([foreground, *application], signal.SIGCONT)  # without the launcher, only the fence stops it
    wait_until("the former copy is asked three times, or gives up",
               lambda: site.ended(former, resumed)[2:] or not is_running(former.pid), 120)
    signal_all([launcher], signal.SIGCONT)
    site.await_waiting(former.machine, successor)
    site.await_writes(successor)
    return successor


def cut(site, former):
    since = time.monotonic()
    site.link(former.machine, "cut")
    successor = site.await_successor(former, "cut off", since)
    site.link(former.machine, "open")
    site.await_waiting(former.machine, successor)
    site.await_writes(successor)
    return successor


@pytest.mark.long
def test_it_survives_a_kill_a_pause_and_a_cut(site):
    """If DUST_SCALE is below 1, only Gitea meets every fault."""
    faults = [kill, pause, cut]
    if SCALE < 1:
        faults = {Temporal: [cut], MediaWiki: [pause], Rails: [kill]}.get(type(site.application), faults)
    copy = site.start()
    for fault in faults:
        copy = fault(site, copy)
    site.check(has_late_requests=pause in faults)


class GiteaOnSharedStorage(Gitea):
    repositories = "../repositories"


@pytest.mark.long
@pytest.mark.parametrize("site", [GiteaOnSharedStorage], indirect=True, ids=["gitea"])
def test_it_survives_a_hang_a_crash_and_a_bad_release(site):
    for machine in site:
        machine.use_pattern()
        machine.flags = ["--health", "http://127.0.0.1:%d/api/healthz" % machine.port, "--restart", "--builtin-sqlite"]
        machine.wrapper = ["sh", "-c", 'test ! -e bad-release && exec "$@"', "sh"]
    first = site.start()
    members = [member["id"] for member in tool.as_json("members", first.machine.path)]

    since = time.monotonic()
    signal_all([first.pid], signal.SIGSTOP)
    second = site.await_successor(first, "hung", since)

    since = time.monotonic()
    signal_all([second.pid])
    third = site.await_successor(second, "crashed", since)

    bad = site.besides(third.machine)[0]
    Path(bad.folder, "bad-release").touch()
    since = time.monotonic()
    tool.run("transfer", "--lock", "app", str(tool.status(bad.path)["id"]), bad.path, code=None)
    fourth = site.await_copy(third.token)
    site.await_writes(fourth)
    print("gitea, a bad release: the next copy started after %.1f s" % (site.started[fourth] - since))
    assert fourth.machine is not bad and any("the program exited with 1" in line for line in bad.process.stderr)

    assert all(machine.process.alive() for machine in site)
    assert [(m["id"], m["state"]) for m in tool.as_json("members", bad.path)] == [(n, "up") for n in members]
    assert "/repositories (such as" in tool.run("doctor", first.machine.path, code=1)
    site.check(has_late_requests=False)
