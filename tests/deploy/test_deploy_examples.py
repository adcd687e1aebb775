"""The examples in tools/packaging/deploy, run with the command lines, environment and mounts that their files give."""
import json
import os
import re
import shutil
import signal
import subprocess
import threading
from pathlib import Path

import pytest
import yaml

from cluster import LIB, PYTHON, wait_until
from containers import Mount, Network, Spec
from tool import run

EXAMPLES = Path(__file__).resolve().parents[2] / "tools/packaging/deploy"
DOCKERFILE = (EXAMPLES / "Dockerfile").read_text()
ENTRYPOINT = json.loads(re.search(r"^ENTRYPOINT (.*)", DOCKERFILE, re.M)[1])
HEALTHCHECK = json.loads(re.search(r"^HEALTHCHECK .* CMD (.*)", DOCKERFILE, re.M)[1])
DATABASE = HEALTHCHECK[-1]


@pytest.fixture
def network(box):
    if os.getuid() != 0 or subprocess.run(["unshare", "--net", "ip", "link", "add", "type", "bridge"]).returncode != 0:
        pytest.skip("cannot make network namespaces with a bridge")
    network = Network(Path(box.dir), Path(LIB).parent)
    yield network
    print(network.logs())
    network.close()


def query(container, sql):
    done = container.run(["dust", "sql", "--json", sql, DATABASE])
    assert done.returncode == 0, done
    return [tuple(row.values()) for row in json.loads(done.stdout)]


def wait_for_voters(containers, probe):
    """Until each passes its health check, and knows them all, and no others, as voters."""
    def is_whole(container):
        return (container.run(probe).returncode == 0
                and query(container, "SELECT role FROM dust_members") == [("voter",)] * len(containers))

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

    run("key", box.path("cluster.key"))
    containers = up()
    query(containers[0], "CREATE TABLE t AS SELECT 'kept' AS x")
    assert [c.stop() for c in containers] == [0, 0, 0]
    assert [query(c, "SELECT x FROM t") for c in up()] == [[("kept",)]] * 3


class StatefulSet:
    """Does for statefulset.yaml what Kubernetes would."""

    def __init__(self, box, network):
        self.objects = {o["kind"]: o for o in yaml.safe_load_all((EXAMPLES / "statefulset.yaml").read_text())}
        self.spec = self.objects["StatefulSet"]["spec"]
        self.container, = self.spec["template"]["spec"]["containers"]
        self.probe = self.container["readinessProbe"]["exec"]["command"]
        self.folder = Path(box.dir)
        self.network = network
        self.pods = {}
        self.make_secret()

    def make_secret(self):
        """The kubelet writes the files with mode 0644 into a dated folder, and links to them through ..data."""
        secret = self.folder / "key"
        (secret / "..2001_01_01").mkdir(parents=True)
        run("key", str(secret / "..2001_01_01" / "cluster.key"))
        (secret / "..2001_01_01" / "cluster.key").chmod(0o644)
        (secret / "..data").symlink_to("..2001_01_01")
        (secret / "cluster.key").symlink_to("..data/cluster.key")

    def name(self, i):
        return "%s-%d" % (self.objects["StatefulSet"]["metadata"]["name"], i)

    def volume(self, name, i):
        claims = [claim["metadata"]["name"] for claim in self.spec["volumeClaimTemplates"]]
        path = self.folder / (name + "-" + self.name(i) if name in claims else name)
        path.mkdir(exist_ok=True)
        return path

    def start(self, i):
        fields = {"metadata.name": self.name(i), "metadata.namespace": "default"}
        env = {v["name"]: fields[v["valueFrom"]["fieldRef"]["fieldPath"]] for v in self.container["env"]}
        args = [re.sub(r"\$\((\w+)\)", lambda m: env[m[1]], arg) for arg in self.container["args"]]
        mounts = [Mount(self.volume(m["name"], i), m["mountPath"], m.get("readOnly", False))
                  for m in self.container["volumeMounts"]]
        self.pods[i] = self.network.start(self.name(i), Spec(ENTRYPOINT + args, env, mounts))

    def stop(self, i, how=signal.SIGTERM):
        status = self.pods.pop(i).stop(how)
        assert status == 0 or how == signal.SIGKILL
        self.publish()

    def publish(self):
        service = self.spec["serviceName"] + ".default.svc.cluster.local"
        self.network.publish([(pod.ip, name) for pod in self.pods.values()
                              for name in (service, pod.name + "." + service)])

    def wait(self):
        wait_for_voters(list(self.pods.values()), self.probe)

    def is_live(self, i):
        connect = "import socket; socket.create_connection((%r, %d), 5)" % (
            self.pods[i].ip, self.container["livenessProbe"]["tcpSocket"]["port"])
        return subprocess.run([*self.network.namespace.enter, PYTHON, "-c", connect]).returncode == 0

    def clusters(self):
        """The cluster ids on all disks."""
        found = set()
        for path in self.folder.glob("data-*/app.db-dust/member"):
            found.update(re.findall(r"^cluster=(\w+)", path.read_text(), re.M))
        return found


class Writers:
    """One thread for each pod, which inserts rows through it whenever it is ready, as a Service would."""

    def __init__(self, pods, probe, count):
        self.pods = pods
        self.probe = probe
        self.acknowledged = [[] for _ in range(count)]
        self.stopping = threading.Event()
        self.threads = [threading.Thread(target=self.write, args=(i,)) for i in range(count)]
        for thread in self.threads:
            thread.start()

    def write(self, i):
        row = i * 1_000_000
        while not self.stopping.wait(0.05):
            pod = self.pods.get(i)
            row += 1
            sql = "CREATE TABLE IF NOT EXISTS t(id INTEGER PRIMARY KEY); INSERT INTO t VALUES(%d)" % row
            if pod is not None and all(
                    subprocess.run(pod.command(argv), env=pod.env, capture_output=True).returncode == 0
                    for argv in (self.probe, ["dust", "sql", sql, DATABASE])):
                self.acknowledged[i].append(row)

    def wait_for_progress(self):
        before = [len(rows) for rows in self.acknowledged]
        wait_until("each pod takes writes", lambda: all(len(self.acknowledged[i]) > before[i] for i in self.pods), 60)

    def stop(self):
        self.stopping.set()
        for thread in self.threads:
            thread.join()
        return {row for rows in self.acknowledged for row in rows}


def test_statefulset_lets_members_find_each_other_before_they_are_ready():
    objects = {o["kind"]: o for o in yaml.safe_load_all((EXAMPLES / "statefulset.yaml").read_text())}
    service, members = objects["Service"], objects["StatefulSet"]["spec"]
    assert service["metadata"]["name"] == members["serviceName"]
    assert service["spec"]["clusterIP"] == "None" and service["spec"]["publishNotReadyAddresses"]
    assert members["podManagementPolicy"] == "Parallel"
    assert "--bootstrap-expect=%d" % members["replicas"] in members["template"]["spec"]["containers"][0]["args"]
    labels = members["template"]["metadata"]["labels"]
    assert service["spec"]["selector"] == objects["PodDisruptionBudget"]["spec"]["selector"]["matchLabels"] == labels


def test_life_of_the_statefulset(box, network):
    members = StatefulSet(box, network)
    writers = Writers(members.pods, members.probe, 5)
    clusters = set()

    def settle():
        members.publish()
        members.wait()
        writers.wait_for_progress()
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
        acknowledged = writers.stop()
    for i, pod in members.pods.items():
        assert members.is_live(i) and pod.run(members.probe).returncode == 0
        assert acknowledged <= {row for row, in query(pod, "SELECT id FROM t")}
        assert query(pod, "PRAGMA integrity_check") == [("ok",)]
