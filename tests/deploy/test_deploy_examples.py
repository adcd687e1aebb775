"""The examples in tools/dev/packaging/deploy, run with the command lines, environment and mounts that their files give.

A small server stands in for Gitea. tests/packages/test_containers.py runs the real one, under podman."""
import json
import os
import re
import shutil
import signal
import subprocess
import threading
from ipaddress import ip_address, ip_network
from pathlib import Path

import pytest
import yaml

from cluster import LIB, PYTHON, wait_until
from containers import Mount, Network, Spec, skip_without_bridges
from manifest import Manifest
from manual import ROOT, blocks
from tool import run

EXAMPLES = Path(__file__).resolve().parents[2] / "tools/dev/packaging/deploy"
DOCKERFILE = (EXAMPLES / "Dockerfile").read_text()
ENTRYPOINT = json.loads(re.search(r"^ENTRYPOINT (.*)", DOCKERFILE, re.M)[1])
HEALTHCHECK = json.loads(re.search(r"^HEALTHCHECK .* CMD (.*)", DOCKERFILE, re.M)[1])
DATABASE = HEALTHCHECK[-1]
MANIFEST = Manifest(yaml.safe_load_all((EXAMPLES / "statefulset.yaml").read_text()))
GITEA_DATABASE = re.search(r"^PATH = (.*)", (EXAMPLES / "gitea/app.ini").read_text(), re.M)[1]

# It passes the health check, and `POST /N` writes the file N and inserts the row N.
GITEA = """#!%s
import socketserver, sqlite3
from http.server import BaseHTTPRequestHandler

db = sqlite3.connect(%r, timeout=10, isolation_level=None)
db.execute("CREATE TABLE IF NOT EXISTS t(id INTEGER PRIMARY KEY)")

class Handler(BaseHTTPRequestHandler):
    def do_GET(self):
        self.send_response_only(200)
        self.end_headers()

    def do_POST(self):
        open("/data" + self.path, "w").close()
        db.execute("INSERT INTO t VALUES(?)", (int(self.path[1:]),))
        self.do_GET()

socketserver.TCPServer.allow_reuse_address = True
socketserver.TCPServer(("", 3000), Handler).serve_forever()
""" % (PYTHON, GITEA_DATABASE)

POST = """
import socket, sys
server = socket.create_connection((sys.argv[1], 3000), 1)
server.settimeout(20)
server.sendall(b"POST /%d HTTP/1.0\\r\\n\\r\\n" % int(sys.argv[2]))
sys.exit(b" 200 " not in server.recv(100))
"""


@pytest.fixture
def network(box):
    skip_without_bridges()
    network = Network(Path(box.dir), Path(LIB).parent)
    yield network
    print(network.logs())
    network.close()


def query(container, sql, database=DATABASE):
    done = container.run(["dust", "sql", "--json", sql, database])
    assert done.returncode == 0, done
    return [tuple(row.values()) for row in json.loads(done.stdout)]


def wait_for_voters(containers, probe):
    """Until each passes its health check, and knows them all, and no others, as voters."""
    def is_whole(container):
        return (container.run(probe).returncode == 0
                and query(container, "SELECT role FROM dust_members", probe[-1]) == [("voter",)] * len(containers))

    for container in containers:
        wait_until(container.name + " is ready, among voters", lambda: is_whole(container), 60, every=0.2)


def test_compose(box, network):
    compose = yaml.safe_load((EXAMPLES / "compose.yaml").read_text())
    services = compose["services"]
    assert len({tuple(service["command"]) for service in services.values()}) == 1

    def up():
        containers = []
        for name, service in services.items():
            mounts = [Mount(Path(box.path(compose["secrets"][secret]["file"])), "/run/secrets/" + secret, True)
                      for secret in service["secrets"]]
            for volume, target in (text.split(":") for text in service["volumes"]):
                os.makedirs(box.path(volume), exist_ok=True)
                mounts.append(Mount(Path(box.path(volume)), target))
            spec = Spec(ENTRYPOINT + service["command"], service["environment"], mounts)
            containers.append(network.start(name, spec))
            network.publish([(c.ip, c.name) for c in containers])
        wait_for_voters(containers, HEALTHCHECK)
        return containers

    os.mkdir(box.path("secrets"))
    run("key", box.path("secrets/cluster.key"))
    containers = up()
    query(containers[0], "CREATE TABLE t AS SELECT 'kept' AS x")
    assert [c.stop() for c in containers] == [0, 0, 0]
    assert [query(c, "SELECT x FROM t") for c in up()] == [[("kept",)]] * 3


def test_the_proxies_of_gitea_hand_the_floating_address_on(box, network):
    compose = yaml.safe_load((EXAMPLES / "gitea/compose.yaml").read_text())
    command = json.loads(re.search(r"^CMD (.*)", (EXAMPLES / "gitea/proxy.Dockerfile").read_text(), re.M)[1])
    floating, = re.findall(r"^ +(\d+\.[\d.]+)$", (EXAMPLES / "gitea/keepalived.conf").read_text(), re.M)
    assert ip_address(floating) in ip_network(compose["networks"]["default"]["ipam"]["config"][0]["subnet"])
    network.namespace.ip(f"route add {floating} dev bridge0")
    (network.etc / "resolv.conf").write_text("nameserver 127.0.0.1\n")

    def start(name):
        service = compose["services"][name]
        mounts = [Mount(EXAMPLES / "gitea" / source, target, True)
                  for source, target, _ in (volume.split(":") for volume in service["volumes"])]
        for target in service["tmpfs"]:
            os.mkdir(box.path(name + "-" + target[1:]))
            mounts.append(Mount(Path(box.path(name + "-" + target[1:])), target))
        rights = ",".join(["-all", *("+" + right.lower() for right in service["cap_add"])])
        argv = ["setpriv", "--no-new-privs", "--bounding-set", rights, *command]
        return network.start(name, Spec(argv, service["environment"], mounts))

    def owner():
        found = [proxy for proxy in proxies if floating + "/" in proxy.run(["ip", "address"]).stdout]
        connect = [PYTHON, "-I", "-c", "import socket; socket.create_connection((%r, 3000), 1)" % floating]
        return len(found) == 1 and subprocess.run([*network.namespace.enter, *connect]).returncode == 0 and found[0]

    proxies = [start(f"proxy{number}") for number in (1, 2, 3)]
    while proxies:
        proxy = wait_until("one proxy listens on the floating address", owner, every=0.2)
        proxies.remove(proxy)
        proxy.stop(signal.SIGKILL)


@pytest.mark.parametrize("settings", [
    pytest.param((EXAMPLES / "gitea/haproxy.cfg").read_text(), id="compose"),
    pytest.param(MANIFEST.objects["ConfigMap", "gitea-proxy"]["data"]["haproxy.cfg"], id="statefulset")])
def test_the_proxy_follows_the_manual(tmp_path, settings):
    """test_proxy_recipe.py shows what the recipe does. MediaWiki's lines must fit it too."""
    pages = "".join((ROOT / "docs" / name).read_text() for name in ("production.md", "recipes.md"))
    recipe, check = [block.text for block in blocks(pages) if block.language == "haproxy"]
    for line in recipe.splitlines():
        assert line.strip() in settings or re.match(r"listen| +bind| +server \w 10\.", line)
    for text in (settings, recipe + check):
        (tmp_path / "haproxy.cfg").write_text(text)
        subprocess.run(["/usr/sbin/haproxy", "-c", "-f", tmp_path / "haproxy.cfg"], check=True,
                       env={"POD_NAMESPACE": "default"})


class StatefulSet:
    """Does for statefulset.yaml what Kubernetes would."""

    def __init__(self, box, network):
        self.spec = MANIFEST.statefulset["spec"]
        self.container, = self.spec["template"]["spec"]["containers"]
        self.probe = self.container["readinessProbe"]["exec"]["command"]
        self.folder = Path(box.dir)
        self.network = network
        self.pods = {}
        self.make_secret()
        (self.folder / "gitea").write_text(GITEA)
        (self.folder / "gitea").chmod(0o755)

    def make_secret(self):
        """The kubelet writes the files with mode 0644 into a dated folder, and links to them through ..data."""
        secret = self.folder / "secrets"
        (secret / "..2001_01_01").mkdir(parents=True)
        run("key", str(secret / "..2001_01_01" / "cluster.key"))
        (secret / "..2001_01_01" / "cluster.key").chmod(0o644)
        (secret / "..data").symlink_to("..2001_01_01")
        (secret / "cluster.key").symlink_to("..data/cluster.key")

    def name(self, i):
        return MANIFEST.member(i).name

    def volume(self, name, i):
        claims = [claim["metadata"]["name"] for claim in self.spec["volumeClaimTemplates"]]
        path = self.folder / (name + "-" + self.name(i) if name in claims else name)
        path.mkdir(exist_ok=True)
        return path

    def start(self, i):
        pod = MANIFEST.member(i)
        mounts = [Mount(self.volume(m["name"], i), m["mountPath"], m.get("readOnly", False))
                  for m in self.container["volumeMounts"] if m["mountPath"] != "/tmp"]  # it could hide the build
        mounts.append(Mount(self.folder / "gitea", "/opt/gitea"))
        env = {**pod.env, "PATH": "%s:/opt:/usr/sbin:/usr/bin" % self.network.programs}
        self.pods[i] = self.network.start(pod.name, Spec(pod.argv, env, mounts))

    def stop(self, i, how=signal.SIGTERM):
        status = self.pods.pop(i).stop(how)
        assert status in (0, 128 + signal.SIGTERM) or how == signal.SIGKILL
        self.publish()

    def publish(self):
        self.network.publish([(pod.ip, name) for i, pod in self.pods.items()
                              for name in MANIFEST.host_names(MANIFEST.member(i))])

    def wait(self):
        wait_for_voters(list(self.pods.values()), self.probe)

    def is_live(self, i):
        connect = "import socket; socket.create_connection((%r, %d), 5)" % (
            self.pods[i].ip, self.container["livenessProbe"]["tcpSocket"]["port"])
        return subprocess.run([*self.network.namespace.enter, PYTHON, "-c", connect]).returncode == 0

    def clusters(self):
        """The cluster ids on all disks."""
        found = set()
        for path in self.folder.glob("data-*/.member-dust/member"):
            found.update(re.findall(r"^cluster=(\w+)", path.read_text(), re.M))
        return found


class Writer:
    """A thread that sends rows to whichever pod answers, as HAProxy would."""

    def __init__(self, members):
        self.members = members
        self.acknowledged = set()
        self.stopping = threading.Event()
        self.thread = threading.Thread(target=self.write)
        self.thread.start()

    def write(self):
        row = 0
        while not self.stopping.wait(0.05):
            for pod in list(self.members.pods.values()):
                row += 1
                post = [PYTHON, "-I", "-c", POST, pod.ip, str(row)]
                if subprocess.run([*self.members.network.namespace.enter, *post], capture_output=True).returncode == 0:
                    self.acknowledged.add(row)

    def wait_for_progress(self):
        before = len(self.acknowledged)
        wait_until("the application takes writes", lambda: len(self.acknowledged) > before + 1, 60)

    def stop(self):
        self.stopping.set()
        self.thread.join()
        return self.acknowledged


def test_statefulset_lets_members_find_each_other_before_they_are_ready():
    members = MANIFEST.statefulset["spec"]
    service = MANIFEST.objects["Service", members["serviceName"]]
    assert service["spec"]["clusterIP"] == "None" and service["spec"]["publishNotReadyAddresses"]
    assert members["podManagementPolicy"] == "Parallel"
    assert MANIFEST.member(0).env["DUST_BOOTSTRAP_EXPECT"] == str(members["replicas"])
    labels = members["template"]["metadata"]["labels"]
    budget = MANIFEST.objects["PodDisruptionBudget", "gitea"]
    assert service["spec"]["selector"] == budget["spec"]["selector"]["matchLabels"] == labels


def test_the_applications_service_leads_to_the_proxy():
    """Every member is ready, but only one runs the application."""
    objects = MANIFEST.objects
    proxy = objects["Deployment", "gitea-proxy"]["spec"]["template"]
    assert objects["Service", "gitea"]["spec"]["selector"] == proxy["metadata"]["labels"]


@pytest.mark.long
def test_life_of_the_statefulset(box, network):
    members = StatefulSet(box, network)
    writer = Writer(members)
    clusters = set()

    def settle():
        members.publish()
        members.wait()
        writer.wait_for_progress()
        clusters.update(members.clusters())
        assert len(clusters) == 1

    try:
        # Three start at once, while their names do not resolve.
        for i in range(3):
            members.start(i)
        for i, pod in members.pods.items():
            wait_until("it says what it waits for", lambda: "svc.cluster.local" in pod.log.read_text(), 30)
            assert pod.run(members.probe).returncode == 1 and members.is_live(i)
        settle()

        # A rolling restart. Each start has a new IP address.
        for i in (2, 1, 0):
            members.stop(i)
            members.start(i)
            settle()

        # All stop, one of them by a crash, and come back.
        for i, how in enumerate((signal.SIGKILL, signal.SIGTERM, signal.SIGTERM)):
            members.stop(i, how)
        for i in range(3):
            members.start(i)
        settle()

        # Each in turn loses its disk.
        for i in range(3):
            members.stop(i, signal.SIGKILL)
            shutil.rmtree(members.volume("data", i))
            members.start(i)
            settle()

        # Scale to five.
        for i in (3, 4):
            members.start(i)
        settle()
    finally:
        acknowledged = writer.stop()
    for i, pod in members.pods.items():
        assert members.is_live(i) and pod.run(members.probe).returncode == 0
        wait_until(pod.name + " has every acknowledged row",
                   lambda: acknowledged <= {row for row, in query(pod, "SELECT id FROM t", GITEA_DATABASE)}, 10, 0.2)
        wait_until(pod.name + " has their files",
                   lambda: set(map(str, acknowledged)) <= set(os.listdir(members.volume("data", i))))
        assert query(pod, "PRAGMA integrity_check", GITEA_DATABASE) == [("ok",)]
