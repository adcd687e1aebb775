"""One address, alerts, restarts and machines that differ, under a real systemd, by the lines of docs/production.md."""
import collections
import contextlib
import json
import os
import random
import subprocess
import threading
import time
from pathlib import Path

import pytest

from cluster import PYTHON, SLOW, wait_until
from manual import ROOT, blocks
from test_setup_systemd import INVITE, JOIN, REHEARSE, base, is_healthy, line_for, site  # noqa: F401

V4, V6, TARGET = "192.0.2.50", "2001:db8::50", "http://192.0.2.100:8080/shop"
FIRST = (next(blocks((ROOT / "docs/production.md").read_text())).text.partition("sudo ")[2].strip()
         .replace("10.0.0.50", f"{V4} --address {V6}").replace("https://ntfy.example.com/gitea", TARGET))
FAULTS = int(os.environ.get("DUST_FAULTS", 50))
ALERT_S = 45  # a warning is sent after 30 s


class Shop:
    """It stores each number that it is sent, and answers with its machine and its process."""
    unit, data = "shop.service", "/var/lib/shop"
    UNIT = """[Service]
User=shop
StateDirectory=shop
EnvironmentFile=/etc/default/shop
ExecStart=/usr/local/bin/shop --config /etc/shop.conf
[Install]
WantedBy=multi-user.target
"""
    PROGRAM = """#!/usr/bin/python3
import os, select, socket, sqlite3, sys
if os.path.exists("/mnt/backups/crash"):
    sys.exit(9)
run = f"{socket.gethostname()} {os.getpid()} {os.urandom(4).hex()} {open(sys.argv[2]).read().strip()}".encode()
db = sqlite3.connect("/var/lib/shop/shop.db", timeout=30, isolation_level=None)
db.execute("CREATE TABLE IF NOT EXISTS calls(number INTEGER PRIMARY KEY)")
tcp = socket.create_server(("::", 7000), family=socket.AF_INET6, dualstack_ipv6=True, backlog=500)
udp = socket.socket(socket.AF_INET6, socket.SOCK_DGRAM)
udp.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_RECVPKTINFO, 1)
udp.bind(("::", 7000))
clients = []
while not os.path.exists("/mnt/backups/crash"):
    for s in select.select([tcp, udp, *clients], [], [], 0.5)[0]:
        try:
            if s is tcp:
                clients.append(tcp.accept()[0])
                continue
            if s is not udp:
                clients.remove(s)
            number, info, _, peer = s.recvmsg(100, 100)
            if number:
                db.execute("INSERT OR IGNORE INTO calls VALUES(?)", [int(number)])
                s.sendmsg([run], info, 0, peer)
        except (OSError, sqlite3.Error):
            pass
sys.exit(9)
"""

    def install(self, m):
        m.write("/usr/local/bin/shop", self.PROGRAM)
        m.write("/etc/shop.conf", "old\n")
        m.write("/etc/default/shop", "COLOUR=red\n")
        m.write("/etc/systemd/system/shop.service", self.UNIT)
        m.run("chmod 755 /usr/local/bin/shop; useradd --system --uid 900 shop; systemctl daemon-reload")


class Client:
    def __init__(self, machines, *addresses):
        self.events = collections.defaultdict(list)
        self.process = subprocess.Popen(["nsenter", "--net", "--target", str(machines.switch.pid), PYTHON,
                                         Path(__file__).with_name("operator_client.py"), *addresses],
                                        stdout=subprocess.PIPE, text=True)
        threading.Thread(target=self._listen, daemon=True).start()

    def _listen(self):
        for event in map(json.loads, self.process.stdout):
            self.events[event["event"]].append(event)

    def await_service(self, since, former=None):
        """Returns the run that serves in all four ways, and how long the slowest took."""
        def first_answers():
            firsts = {}
            for event in self.events["served"][-4000:]:
                if event["began"] > since and event["run"] != former:
                    firsts.setdefault(event["way"], event)
            return firsts if len(firsts) == 4 else None
        last = max(wait_until("it is served", first_answers, 60).values(), key=lambda event: event["time"])
        return last["run"], last["time"] - since

    def take_alerts(self):
        alerts, self.events["alert"] = self.events["alert"], []
        for alert in alerts:
            print(alert["kind"], "|", alert["text"])
        return [alert["kind"] for alert in alerts]

    def await_alert(self, kind):
        wait_until(kind, lambda: kind in [alert["kind"] for alert in self.events["alert"]], 240, 0.5)

    def close(self):
        self.process.kill()
        self.process.wait()


def set_up(machines, *flags):
    shop = Shop()
    for m in machines:
        m.power_on()
    for m in machines:
        shop.install(m.await_boot())
    a, *others = machines
    a.run("systemctl enable --now shop")
    wait_until("it has made its database", lambda: a.attempt("test -s /var/lib/shop/shop.db").returncode == 0)
    a.run(line_for(shop, FIRST) + " --bind 192.0.2.1:4001 --yes")
    if flags:
        a.run(f"install -d -o shop /mnt/backups/shop; echo {' '.join(flags)} >> /etc/dust/shop.flags; "
              "systemctl restart shop")
        wait_until("it is back", lambda: a.attempt("dust ready --lock shop").returncode == 0, 60, 0.5)
    invitation = a.run(INVITE)
    for m in others:
        m.run(line_for(shop, JOIN) + " --yes", invitation)
    await_rest(machines)


def await_rest(machines):
    """Until the application could fail over again."""
    sql = ("SELECT (SELECT count(*) FROM dust_starts WHERE state = 'ready') + "
           "(SELECT count(*) FROM dust_members WHERE role = 'voter' AND state = 'up') AS n")
    for m in machines:
        wait_until(f"{m.name} is at rest", lambda m=m: m.attempt("dust ready").returncode == 0 and '"n":5' in m.attempt(
            f'dust sql --json "{sql}" /var/lib/shop/.member').stdout.replace(" ", ""), 90, 0.3)


def named(machines, run):
    return next(m for m in machines if m.name == run.split()[0])


def has_addresses(m):
    tables = Path(f"/proc/{m.network.pid}/net")
    return (f" {V4}\n" in (tables / "fib_trie").read_text()
            or "20010db8" + "50".zfill(24) in (tables / "if_inet6").read_text())


@contextlib.contextmanager
def watching_addresses(machines):
    """Yields the samples. This also sees a machine whose link is cut. Reading twice makes each sample one moment's."""
    samples, is_done = [], threading.Event()

    def watch():
        while not is_done.wait(0.05):
            first = [m for m in machines if has_addresses(m)]
            samples.append([m.name for m in first if has_addresses(m)])
    thread = threading.Thread(target=watch)
    thread.start()
    try:
        yield samples
    finally:
        is_done.set()
        thread.join()


def test_a_client_at_the_one_address_is_served_again_after_each_fault(site):  # noqa: F811
    """It prints the times, which are figures and not conditions."""
    set_up(site)
    kinds = ["power-off", "cut link", "kill", "transfer"]
    plan = [kinds[i % len(kinds)] for i in range(FAULTS)]
    chance = random.Random(int(os.environ.get("DUST_SEED", 1)))
    chance.shuffle(plan)
    times = collections.defaultdict(list)
    with contextlib.closing(Client(site, V4, V6)) as client, watching_addresses(site) as samples:
        for kind in plan:
            run, _ = client.await_service(time.monotonic())
            m = named(site, run)
            successor = chance.choice([other for other in site if other is not m])
            began = time.monotonic()
            {"power-off": m.power_off, "cut link": lambda m=m: m.link("down"),
             "kill": lambda m=m: m.run("systemctl kill --kill-who=main --signal=KILL shop"),
             "transfer": lambda m=m, to=successor: m.run(f"dust transfer --lock shop {to.ip}")}[kind]()
            times[kind].append(client.await_service(began, run)[1])
            if kind == "power-off":
                m.power_on().await_boot()
            m.link("up")
            await_rest(site)
        run, _ = client.await_service(time.monotonic())
    for kind, seconds in times.items():
        print(f"{kind}: {len(seconds)} times, median {sorted(seconds)[len(seconds) // 2]:.1f} s, "
              f"longest {max(seconds):.1f} s")

    answers = collections.defaultdict(set)
    for event in client.events["arp"]:
        answers[event["request"]].add(event["machine"])
    print(f"{len(samples)} samples of the machines, {len(answers)} answered ARP requests")
    assert len({machine for machines in answers.values() for machine in machines}) > 1
    assert max(map(len, answers.values())) == max(map(len, samples)) == 1
    stored = named(site, run).run("dust sql --json 'SELECT number FROM calls' /var/lib/shop/shop.db")
    assert {event["number"] for event in client.events["served"]} <= {row["number"] for row in json.loads(stored)}


def await_finding(m, check, text):
    def is_found():
        return any(f["check"] == check and f["level"] == "warning" and text in f["problem"]
                   for f in json.loads(m.attempt("dust doctor --json").stdout))
    began = time.monotonic()
    wait_until(check, is_found, 60, 0.5)
    print(f"{check} after {time.monotonic() - began:.1f} s")


def test_a_restart_stays_and_machines_that_differ_are_named(site):  # noqa: F811
    a, b, c = site
    set_up(site)
    with contextlib.closing(Client(site, V4, V6)) as client:
        run, _ = client.await_service(time.monotonic())
        assert "The application runs on this machine" in a.run("systemctl status shop")
        assert f"runs on member 1 at {a.ip}:4001" in b.run("systemctl status shop")
        a.write("/etc/shop.conf", "new\n")
        await_finding(b, "settings_differ", "/etc/shop.conf")
        for _ in range(10):
            began = time.monotonic()
            a.run("systemctl restart shop")
            run, seconds = client.await_service(began, run)
            print(f"restarted on {run.split()[0]}, after {seconds:.1f} s")
            assert run.startswith("m1 ") and run.endswith(" new")
        a.run("for i in 1 2 3 4 5; do systemctl restart shop; done")
        run, _ = client.await_service(time.monotonic(), run)
        assert {event["run"].split()[0] for event in client.events["served"]} == {"m1"}

        for m in b, c:
            m.write("/etc/shop.conf", "new\n")
        wait_until("the doctor is content", lambda: is_healthy(a), 60, 1)
        c.run("mv /usr/local/bin/shop /root")
        await_finding(a, "program_missing", c.ip)
        c.run("mv /root/shop /usr/local/bin")
        c.write("/etc/default/shop", "COLOUR=blue\n")
        await_finding(a, "settings_differ", "/etc/default/shop")

        c.run("systemctl disable --now dust-shop-alert; rm /etc/systemd/system/dust-shop-alert.service")
        await_finding(c, "unit_changed", "lacks the unit that sends them")
        c.run("dust setup shop.service --yes; systemctl is-active dust-shop-alert")
        await_rest(site)

        for line in "systemctl stop shop", "systemctl poweroff":
            began, m = time.monotonic(), named(site, run)
            m.attempt(line)
            run, seconds = client.await_service(began, run)
            print(f"{line}: served by {run.split()[0]} after {seconds:.1f} s")
            assert named(site, run) is not m and seconds < 15 * SLOW  # a reservation would last 20 s
            if line.endswith("poweroff"):
                m.await_end()
                m.power_on().await_boot()
            m.run("systemctl start shop")
            await_rest(site)
    for m in site:
        m.run("dust setup shop --undo --yes")
        assert m.run("ls -A /etc/dust; systemctl list-unit-files --no-legend 'dust*' || true") == ""
        assert not has_addresses(m)


def test_the_address_of_a_running_cluster_is_changed_and_removed(site):  # noqa: F811
    a, b, c = site
    set_up(site)
    refused = a.attempt("dust setup shop --address 192.0.2.100 --yes")
    assert refused.returncode == 1 and "another host has" in refused.stderr
    a.run("dust setup shop --address 192.0.2.51 --yes")
    await_finding(a, "address_differs", "192.0.2.51")
    for m in b, c:
        m.run("dust setup shop --address 192.0.2.51 --yes")
    wait_until("the doctor is content", lambda: is_healthy(a), 60, 1)
    assert "192.0.2.51" in a.run("ip address") and not has_addresses(a)

    c.run("systemctl stop dust-shop-address")
    await_finding(a, "address_missing", c.ip)
    for m in site:
        m.run("sed -i /--address/d /etc/dust/shop.flags; dust setup shop --yes")
    wait_until("the doctor is content", lambda: is_healthy(a), 60, 1)
    assert "192.0.2.51" not in a.run("ip address")

    c.run("sed -i 's/shop.conf$/& --debug/' /etc/systemd/system/shop.service; systemctl daemon-reload; "
          "dust setup shop --yes")
    await_finding(a, "variables_differ", "ExecStart")


def power_off(machines):
    machines[0].power_off()
    return lambda: machines[0].power_on().await_boot()


def crash_program(machines):
    machines[1].run("touch /mnt/backups/crash")
    return lambda: machines[1].run("rm /mnt/backups/crash")


def fail_archive(machines):
    machines[1].run("chmod 0 /mnt/backups/shop; dust sql 'INSERT INTO calls DEFAULT VALUES' /var/lib/shop/shop.db")
    return lambda: machines[1].run("chmod 755 /mnt/backups/shop")


def kill_dust_run(machines):
    machines[0].write("/run/systemd/system/shop.service.d/zzz.conf", "[Service]\nRestart=no\n")
    machines[0].run("systemctl daemon-reload; systemctl kill --kill-who=main --signal=KILL shop")
    return lambda: machines[0].run("systemctl start shop")


@pytest.mark.parametrize("fault, failovers", [(power_off, 1), (crash_program, None), (fail_archive, 0),
                                              (kill_dust_run, 1)])
def test_a_fault_gives_one_alert_and_one_all_clear(site, fault, failovers):  # noqa: F811
    with contextlib.closing(Client(site)) as client:
        set_up(site, "--archive", "file:///mnt/backups/shop")
        wait_until("the doctor is content", lambda: is_healthy(site[0]), 60, 1)
        mend = fault(site)
        client.await_alert("alert")
        time.sleep(ALERT_S)  # for a second one, which must not come
        mend()
        client.await_alert("all-clear")
        time.sleep(ALERT_S)
        kinds = client.take_alerts()
    assert [kind for kind in kinds if kind != "failover"] == ["alert", "all-clear"]
    assert kinds.count("failover") == failovers or (failovers is None and kinds.count("failover") <= 1)
    assert any("dust" in m.run("journalctl --quiet --priority warning -u 'dust-*' -u shop") for m in site)


def test_a_rehearsal_a_pause_and_a_rolling_restart_send_no_warning(site):  # noqa: F811
    a = site[0]
    with contextlib.closing(Client(site)) as client:
        set_up(site, "--archive", "file:///mnt/backups/shop")
        said = a.run(REHEARSE + " --yes")
        print(said)
        assert f"{V4} accepted connections on TCP port 7000" in said and f"{V6} accepted" in said
        a.run("dust pause")
        time.sleep(ALERT_S)
        a.run("dust resume")
        for m in site:
            m.run("systemctl restart shop dust-shop-alert")
            await_rest(site)
        time.sleep(ALERT_S)
        assert client.take_alerts() == ["test"]
