"""dust's image, applications that get the static command from it, and the deployment examples, under podman."""
import filecmp
import json
import platform
import re
import shutil
import tarfile
from pathlib import Path

import pytest
import yaml

import fresh_root
from cluster import wait_until
from image_support import APP_UID, DEPLOY, TWO_LINES, Images, Writer, build_dust, copy_checkout, instructions
from manifest import Manifest
from native_support import VERSION, attempt
from podman_support import Podman

NAMES = ["one", "two", "three"]
RESTRICTED = ["--cap-drop=ALL", "--security-opt=no-new-privileges", "--read-only", "--read-only-tmpfs=false"]


@pytest.fixture(scope="module")
def images(request, tmp_path_factory):
    if reason := fresh_root.obstacle():
        pytest.skip(reason)
    static = request.getfixturevalue("static_command")(platform.machine())
    folder = tmp_path_factory.mktemp("podman")
    podman = Podman(folder)
    try:
        build_dust(podman, copy_checkout(Path(static), tmp_path_factory.mktemp("checkout")))
        yield Images(podman, tmp_path_factory)
    finally:
        podman.close()
        fresh_root.remove(folder)


@pytest.fixture
def podman(images):
    yield images.podman
    images.podman.clear()


def process_status(podman, container):
    """The fields of /proc/PID/status for the container's first process."""
    text = podman.shell(f"cat /proc/{podman.inspect(container)['State']['Pid']}/status", "/")
    return {name: value.strip() for name, value in (line.split(":", 1) for line in text.splitlines())}


# dust's own image

def test_the_image_has_the_command_its_notices_and_certificates(podman, tmp_path):
    assert podman("run", "--rm", "--network=none", "dust:local", "--version") == f"dust {VERSION}\n"
    podman("export", "--output", tmp_path / "files.tar", podman("create", "--network=none", "dust").strip())
    with tarfile.open(tmp_path / "files.tar") as files:
        assert files.getmember("dust").isfile()
        assert b"LESSER GENERAL PUBLIC LICENSE" in files.extractfile("usr/share/doc/dust/NOTICES.txt").read()
        assert b"BEGIN CERTIFICATE" in files.extractfile("etc/ssl/certs/ca-certificates.crt").read()


@pytest.mark.parametrize("machine, name", [("x86_64", "amd64"), ("aarch64", "arm64")])
def test_the_image_for_a_platform_has_its_command(podman, static_command, tmp_path, machine, name):
    static = Path(static_command(machine))
    podman.shell(f"""
        tools/dev/packaging/deploy/prepare-image
        docker build --platform linux/{name} -f tools/dev/packaging/deploy/Dockerfile -t dust-{name} .
        docker cp "$(docker create --network=none localhost/dust-{name})":/dust copied
    """, copy_checkout(static, tmp_path))
    assert podman("image", "inspect", "--format={{.Architecture}}", f"dust-{name}") == f"{name}\n"
    assert filecmp.cmp(tmp_path / "copied", static, shallow=False)


def test_preparing_the_image_without_the_static_command_says_what_to_run(tmp_path):
    done = attempt(DEPLOY / "prepare-image", tmp_path)
    assert done.returncode == 1 and "./tools/package static" in done.stderr


def serve(podman, *options):
    podman("run", "--detach", "--replace", "--name=member", "--network=none", "--volume=data:/data", *options,
           "--env=DUST_BIND=127.0.0.1:4001", "dust:local")


@pytest.mark.parametrize("user, uid", [([], 65532), (["--user=4321:4321"], 4321), (["--user=4321"], 4321)])
def test_the_image_serves_as_any_user_without_privileges(podman, user, uid):
    # Docker leaves a new volume to the owner of the image's /data. Podman gives it to the first user who mounts it.
    podman("run", "--rm", "--network=none", "--volume=data:/data", "dust", "--version")
    serve(podman, *RESTRICTED, *user)
    podman.wait_for_voters(["member"], "/data/app.db")
    status = process_status(podman, "member")
    assert (int(status["Uid"].split()[0]), int(status["CapEff"], 16)) == (uid, 0)

    # VACUUM needs a temporary file for a database of this size.
    podman("exec", "member", "dust", "sql", "CREATE TABLE t AS SELECT randomblob(9000000) AS x; VACUUM", "/data/app.db")
    podman("stop", "member")
    assert podman.inspect("member")["State"]["ExitCode"] == 0
    serve(podman, *RESTRICTED, *user)
    podman.wait_for_voters(["member"], "/data/app.db")
    assert podman.query("member", "SELECT length(x) FROM t", "/data/app.db") == [(9000000,)]


def test_a_volume_that_root_wrote_is_refused_until_it_is_given_to_the_user(podman, images):
    """The image of 0.3.0 ran as root, and its /data had the mode 755."""
    chown = ["run", "--rm", "--network=none", "--volume=data:/data", "--entrypoint=", images.busybox()]
    podman(*chown, "sh", "-c", "chown 0:0 /data && chmod 755 /data")
    serve(podman, "--user=0")
    podman.wait_for_voters(["member"], "/data/app.db")
    podman("exec", "member", "dust", "sql", "CREATE TABLE t AS SELECT 'kept' AS x", "/data/app.db")
    podman("stop", "member")

    serve(podman, *RESTRICTED)
    assert podman("wait", "member") == "1\n"
    assert "run as a user who may write to that file and to its directory" in podman.logs("member")

    podman(*chown, "chown", "-R", "65532:65532", "/data")
    serve(podman, *RESTRICTED)
    podman.wait_for_voters(["member"], "/data/app.db")
    assert podman.query("member", "SELECT x FROM t", "/data/app.db") == [("kept",)]


# Applications that get dust by the two lines

def kill_and_bring_back(podman, names, writer, start):
    """Kills the container that runs the application, twice, so that the first victim is needed for the majority."""
    for _ in range(2):
        writer.wait_for_progress()
        victim = podman.lock_holder(names)
        podman("kill", victim)
        podman("wait", victim)
        writer.wait_for_progress()
        assert podman.lock_holder(names) != victim
        start(victim)
        podman.wait_for_voters(names, "/data")
    writer.wait_for_progress()


def assert_all_have(podman, names, database, sql, numbers):
    for name in names:
        wait_until(f"{name} has all {len(numbers)} acknowledged writes",
                   lambda: numbers <= {number for number, in podman.query(name, sql, database)}, 20, 0.3)
        assert podman.query(name, "PRAGMA integrity_check", database) == [("ok",)]


@pytest.mark.parametrize("image, options, uid", [
    *(pytest.param(image, [], 0, id=f"{image}-root") for image in ("empty", "busybox", "debian")),
    *(pytest.param(image, ["--user=4321:4321", *RESTRICTED], 4321, id=f"{image}-restricted")
      for image in ("empty", "busybox", "debian")),
    pytest.param("busybox", ["--env=CHANGE_USER=su", "--read-only", "--read-only-tmpfs=false"], APP_UID,
                 id="busybox-su-read-only"),
    *(pytest.param(image, [f"--env=CHANGE_USER={tool}"], APP_UID, id=f"{image}-{tool}")
      for image, tool in [("busybox", "su"), ("debian", "gosu"), ("debian", "setpriv"), ("debian", "su")])])
def test_an_application_survives_the_kill_of_its_container(podman, images, tmp_path, image, options, uid):
    image = getattr(images, image)()
    key = tmp_path / "cluster.key"
    key.write_text(podman("run", "--rm", "--network=none", "dust", "key"))
    key.chmod(0o644)
    podman("network", "create", "cluster")
    addresses = {}

    def start(name):
        """A new container, which gets a new address."""
        podman("run", "--detach", "--replace", f"--name={name}", "--network=cluster", f"--volume={name}:/data",
               f"--volume={key}:/cluster.key:ro", "--env=DUST_KEYFILE=/cluster.key", "--env=DUST_BIND=0.0.0.0:4001",
               f"--env=DUST_ADVERTISE={name}:4001", "--env=DUST_JOIN=one:4001,two:4001,three:4001",
               "--env=DUST_BOOTSTRAP_EXPECT=3", *options, image)
        addresses[name] = podman.address(name) + ":8000"

    def running():
        return [address for address in addresses.values() if podman.request(address, "GET", "/", timeout=1) is not None]

    def write(number):
        return any(podman.request(address, "POST", f"/{number}") is not None for address in running())

    for name in NAMES:
        start(name)
    podman.wait_for_voters(NAMES, "/data")
    status = process_status(podman, "one")
    assert status["Seccomp"] == "2" and not int(status["CapEff"], 16) & 1 << 19, "CAP_SYS_PTRACE is not a default"

    with Writer(write) as writer:
        kill_and_bring_back(podman, NAMES, writer, start)
    address, = wait_until("the application answers", running)
    assert writer.acknowledged <= set(map(int, podman.request(address, "GET", "/").split()))
    assert_all_have(podman, NAMES, "/data/notes.db", f"SELECT id FROM notes WHERE uid = {uid}", writer.acknowledged)


# The examples

@pytest.fixture
def deploy(tmp_path):
    """The examples, without the line that installs keepalived, because the containers have no route out."""
    folder = shutil.copytree(DEPLOY, tmp_path / "deploy", ignore=shutil.ignore_patterns("secrets"))
    proxy = folder / "gitea/proxy.Dockerfile"
    proxy.write_text(re.sub(r"(?m)^RUN apt-get .*\n", "", proxy.read_text()))
    return folder


def test_the_compose_file_of_dust_serve(podman, deploy):
    *prepare, up, members = instructions(deploy / "compose.yaml")
    podman.shell("\n".join([*prepare, up.removesuffix(" --wait")]), deploy)  # podman-compose has no --wait
    names = [f"deploy_dust{number}_1" for number in (1, 2, 3)]
    podman.wait_for_voters(names, "/data/app.db")
    assert podman.shell(members, deploy).count("voter") == 3

    podman("exec", names[0], "dust", "sql", "CREATE TABLE t AS SELECT 1 AS x", "/data/app.db")
    podman.shell("docker compose down && docker compose up -d", deploy)
    podman.wait_for_voters(names, "/data/app.db")
    assert_all_have(podman, names, "/data/app.db", "SELECT x FROM t", {1})


class Gitea:
    """A client that goes through HAProxy. A write opens an issue."""

    def __init__(self, podman, address, names):
        self.podman = podman
        self.address = address
        self.names = names
        self.headers = {"Content-Type": "application/json"}
        wait_until("Gitea answers", lambda: self.call("GET", "/version"), 180, 0.3)
        output = podman("exec", podman.lock_holder(names), "dust", "exec", "/data", "--",
                        "gitea", "--config", "/etc/gitea.ini", "admin", "user", "create", "--username", "ann",
                        "--email", "ann@example.com", "--random-password", "--must-change-password=false",
                        "--access-token")
        self.headers["Authorization"] = "token " + re.search(r"\b[0-9a-f]{40}\b", output)[0]
        wait_until("HAProxy has found Gitea", lambda: self.call("GET", "/user"), 30, 0.3)
        assert self.call("POST", "/user/repos", {"name": "notes", "auto_init": True, "readme": "Default"})

    def call(self, method, path, body=None):
        return self.podman.request(self.address, method, "/api/v1" + path, body and json.dumps(body), self.headers)

    def write(self, number):
        return self.call("POST", "/repos/ann/notes/issues", {"title": str(number)})

    def assert_has(self, numbers):
        assert "notes" in self.call("GET", "/repos/ann/notes/raw/README.md")
        assert json.loads(self.call("GET", "/repos/ann/notes"))["open_issues_count"] >= len(numbers)
        assert_all_have(self.podman, self.names, "/data/gitea.db", "SELECT CAST(name AS INTEGER) FROM issue", numbers)


def test_the_compose_file_of_gitea(podman, images, deploy):
    assert "\n".join(TWO_LINES) in (deploy / "gitea/Dockerfile").read_text()
    podman.shell("\n".join(instructions(deploy / "gitea/compose.yaml")), deploy / "gitea",
                 GITEA_IMAGE=images.gitea(), HAPROXY_IMAGE=images.haproxy())
    names = [f"gitea_gitea{number}_1" for number in (1, 2, 3)]
    podman.wait_for_voters(names, "/data")
    for name in names:
        podman("healthcheck", "run", name)

    gitea = Gitea(podman, "127.0.0.1:3000", names)
    with Writer(gitea.write) as writer:
        kill_and_bring_back(podman, names, writer, lambda name: podman("start", name))
    gitea.assert_has(writer.acknowledged)


def start_pod(podman, pod, image, volumes, *options):
    """Runs the one container of a pod with its security context. `volumes` has the folder of each volume."""
    outer, inner = pod.spec["securityContext"], pod.container["securityContext"]
    assert outer["runAsNonRoot"] and outer["seccompProfile"] == {"type": "RuntimeDefault"}
    assert inner == {"allowPrivilegeEscalation": False, "readOnlyRootFilesystem": True,
                     "capabilities": {"drop": ["ALL"]}}
    mounts = [f"--volume={volumes[mount['name']]}:{mount['mountPath']}:{'ro' if mount.get('readOnly') else 'rw'}"
              for mount in pod.container["volumeMounts"]]
    podman("run", "--detach", "--replace", f"--name={pod.name}", "--network=cluster", "--image-volume=ignore",
           *RESTRICTED, f"--user={outer['runAsUser']}:{outer['runAsGroup']}", *mounts, *options,
           *(f"--env={name}={value}" for name, value in pod.env.items()), "--entrypoint=", image, *pod.argv)


def group_volume(folder, group):
    """A volume as fsGroup leaves it: root's, and writable for the group."""
    folder.mkdir(exist_ok=True)
    shutil.chown(folder, 0, group)
    folder.chmod(0o2775)
    return folder


def test_the_pods_of_the_statefulset_in_a_rolling_update(podman, images, deploy, tmp_path):
    manifest = Manifest(yaml.safe_load_all((deploy / "statefulset.yaml").read_text()))
    *prepare, _ = instructions(deploy / "gitea/compose.yaml")
    podman.shell("\n".join(prepare), deploy / "gitea", GITEA_IMAGE=images.gitea(), HAPROXY_IMAGE=images.haproxy())
    (deploy / "gitea/secrets").chmod(0o755)
    podman("network", "create", "cluster")
    pods = {pod.name: pod for pod in map(manifest.member, range(3))}

    def start(pod):
        group = pod.spec["securityContext"]["fsGroup"]
        volumes = {"data": group_volume(tmp_path / pod.name, group),
                   "tmp": group_volume(tmp_path / f"{pod.name}-tmp", group), "secrets": deploy / "gitea/secrets"}
        start_pod(podman, pod, pod.container["image"], volumes,
                  *(f"--network-alias={name}" for name in manifest.host_names(pod)))

    for pod in pods.values():
        start(pod)
    (tmp_path / "settings").mkdir()
    for name, text in manifest.objects["ConfigMap", "gitea-proxy"]["data"].items():
        (tmp_path / "settings" / name).write_text(text)
    proxy = manifest.pod("Deployment", "gitea-proxy", "proxy")
    start_pod(podman, proxy, images.haproxy(), {"settings": tmp_path / "settings"})
    podman.wait_for_voters(pods, "/data")

    gitea = Gitea(podman, podman.address("proxy") + ":3000", pods)
    with Writer(gitea.write) as writer:
        for pod in reversed(pods.values()):
            writer.wait_for_progress()
            podman("stop", "--time=30", pod.name)
            assert podman.inspect(pod.name)["State"]["ExitCode"] in (0, 143)
            start(pod)
            wait_until(f"{pod.name} is ready",
                       lambda: podman.attempt("exec", pod.name, *pod.probe).returncode == 0, 60, 0.3)
        writer.wait_for_progress()
    gitea.assert_has(writer.acknowledged)
