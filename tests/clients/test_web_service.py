"""Runs the two services of docs/web-service.md as they are written, on three machines and through faults."""
import collections
import contextlib
import http.client
import itertools
import os
import sys
import threading
import time
from pathlib import Path

import pytest

import better_sqlite3
import tool
from cluster import PYTHON, ROOT, SLOW, free_port, plain, wait_until
from language_packages import Packages
from machines import Machine, Site
from manual import blocks

sys.path.insert(0, os.path.join(ROOT, "tests", "faults"))
from faults import Network  # noqa: E402

BLOCKS = list(blocks(Path(ROOT, "docs", "web-service.md").read_text()))
KILLS = 10
CLIENTS = 4
LONG_TRANSACTION_SECONDS = 8


class Instance(Machine):
    def __init__(self, *arguments, language, packages):
        super().__init__(*arguments)
        self.language, self.port = language, free_port()
        self.env = {**packages.environment, "HOST": "127.0.0.1", "PORT": str(self.port)}
        name = "service.mjs" if language == "javascript" else "service.py"
        text = "".join(block.text for block in BLOCKS if block.language == language)
        (self.folder / name).write_text(text.replace("60_000", "1000"))  # so that the scheduled task runs
        if language == "javascript":
            (self.folder / "node_modules").mkdir()
            (self.folder / "node_modules/sqlite-dust").symlink_to(packages.npm)
            (self.folder / "node_modules/better-sqlite3").symlink_to(better_sqlite3.node_modules() / "better-sqlite3")

    def start(self):
        if self.language == "javascript":
            self.spawn("node", "service.mjs")
        else:
            self.spawn(PYTHON, "-m", "gunicorn", "--workers", "2", "--threads", "8", "--bind", f"127.0.0.1:{self.port}",
                       "service:app")
        wait_until(f"{self.name} is ready", lambda: self.request("/ready") == 200 or not self.process.alive(), 90)
        assert self.process.alive(), self.log()

    def start_member(self, first):
        self.env |= {"DUST_DB": "app.db", "DUST_BIND": self.bind, "DUST_ADVERTISE": self.address}
        if self is not first:
            self.env["DUST_JOIN"] = first.address
        self.start()

    def request(self, path):
        """Returns the status, "refused" if nothing was sent, or "no answer"."""
        with contextlib.closing(http.client.HTTPConnection("127.0.0.1", self.port, timeout=120 * SLOW)) as connection:
            try:
                connection.request("POST" if path.startswith("/orders") else "GET", path)
                return connection.getresponse().status
            except ConnectionRefusedError:
                return "refused"
            except (OSError, http.client.HTTPException):
                return "no answer"

    def sql(self, text):
        return tool.sql(self.file("app.db"), text)


class Clients:
    """Each sends its orders to the instances in turn, and takes one to the next only after a 503 or a refusal."""

    def __init__(self, site):
        self.site, self.stopped = site, threading.Event()
        self.answers = []  # (item, instance, status)
        self.threads = [threading.Thread(target=self.order, args=[number]) for number in range(CLIENTS)]
        for thread in self.threads:
            thread.start()

    def order(self, client):
        number = 0
        for instance in itertools.cycle(self.site):
            if self.stopped.wait(0.01):
                return
            item = f"{client}-{number}"
            status = instance.request(f"/orders?item={item}")
            self.answers.append((item, instance, status))
            number += status not in (503, "refused")

    def await_answers(self, instances, status, count=5):
        start = len(self.answers)

        def has_enough():
            seen = collections.Counter(instance for _, instance, got in self.answers[start:] if got == status)
            return all(seen[instance] >= count for instance in instances)
        wait_until(f"{status} from {[instance.name for instance in instances]}", has_enough, 120)

    def close(self):
        self.stopped.set()
        for thread in self.threads:
            thread.join()


def leader_of(site):
    def find():
        [[address]] = site[0].sql("SELECT dust_leader()")
        return next((instance for instance in site if instance.address == address), None)
    return wait_until("a leader", find)


@pytest.fixture
def site(box, language):
    """One instance has taken an order on a plain file. Then it has become a cluster of three."""
    packages = Packages(Path(box.path("packages")))
    with contextlib.closing(Network(1, None)) as network, \
            Site(box, "abc", Instance, network, language=language, packages=packages) as site:
        first = site[0]
        first.start()
        assert first.request("/orders?item=plain") == 201
        if language == "javascript":
            wait_until("its job is done", lambda: plain(first.file("app.db"), "SELECT * FROM jobs") == [])
        first.kill()
        for instance in site:
            instance.start_member(first)
        wait_until("three voters", lambda: first.sql("SELECT count(*) FROM dust_members WHERE role = 'voter'") == [[3]])
        yield site


@pytest.mark.long
@pytest.mark.parametrize("language", ["javascript", "python"])
def test_no_order_is_lost_or_applied_twice(site, language):
    with contextlib.closing(Clients(site)) as clients:
        for _ in range(KILLS):
            clients.await_answers(site, 201)
            leader = leader_of(site).kill()
            clients.await_answers(site.besides(leader), 201)
            leader.start()

        clients.await_answers(site, 201)
        leader = leader_of(site)
        site.link(leader, "cut")
        clients.await_answers([leader], 503)
        clients.await_answers(site.besides(leader), 201)
        assert (leader.request("/ready"), leader.request("/live")) == (503, 200)
        site.link(leader, "open")
        clients.await_answers(site, 201)

    last = {item: status for item, _, status in clients.answers}
    print(f"\n{language}: {dict(collections.Counter(status for _, _, status in clients.answers))}")
    logs = "".join(line for process in site.box.processes for line in process.stderr)
    assert list(last.values()).count(500) <= logs.count("may or may not have committed"), logs
    for instance in site:
        stored = collections.Counter(item for item, in instance.sql("SELECT item FROM orders"))
        assert stored.pop("plain") == 1
        assert [item for item, count in stored.items() if count > 1] == []
        assert [item for item, status in last.items() if status == 201 and item not in stored] == []
        assert [item for item in stored if last[item] in (503, "refused")] == []


@pytest.mark.parametrize("language", ["javascript"])
def test_a_route_without_sql_answers_while_another_member_writes(box, site, language):
    instance, writer = site[1], box.worker()
    writer.open(site[0].file("app.db"))
    writer.script("BEGIN IMMEDIATE; INSERT INTO orders(item) VALUES('long')")
    with contextlib.closing(Clients([instance])) as clients:
        try:
            wait_until("an order waits", lambda: instance.sql("SELECT dust_status('turn_waiting')") == [[1]])
            seconds, end = [], time.monotonic() + LONG_TRANSACTION_SECONDS
            while (began := time.monotonic()) < end:
                assert instance.request("/live") == 200
                seconds.append(time.monotonic() - began)
                clients.stopped.wait(0.01)
            assert clients.answers == []
        finally:
            writer.sql("COMMIT")
        clients.await_answers([instance], 201)
    print(f"\n{len(seconds)} requests without SQL: median {1000 * sorted(seconds)[len(seconds) // 2]:.1f} ms, "
          f"slowest {1000 * max(seconds):.1f} ms")
    assert {status for _, _, status in clients.answers} == {201}
    wait_until("the report is sent", lambda: instance.sql("SELECT count(*) > 0 FROM reports") == [[1]])
    wait_until("all jobs are done", lambda: instance.sql("SELECT count(*) FROM jobs") == [[0]])
