"""The images that the tests of containers use. All are built from files, and none is pulled."""
import itertools
import shutil
import threading

import pytest

import fresh_root
from cluster import wait_until
from native_support import HERE, ROOT, run

DEPLOY = ROOT / "tools/dev/packaging/deploy"
TWO_LINES = ["COPY --from=dust /dust /usr/local/bin/dust",
             'ENTRYPOINT ["dust", "run", "--data", "/data", "--"]']
APP_UID = 1000


def instructions(file):
    """The indented commands in the comment at the top of an example."""
    return [line[6:] for line in file.read_text().splitlines() if line.startswith("#     ")]


def copy_checkout(static, folder):
    """What dust's image needs of the repository, after `./tools/package static`."""
    shutil.copytree(DEPLOY, folder / DEPLOY.relative_to(ROOT), ignore=shutil.ignore_patterns("secrets"))
    shutil.copy(ROOT / "tools/dev/lib.sh", folder / "tools/dev")
    shutil.copy(ROOT / "VERSION", folder)
    shutil.copy(ROOT / ".dockerignore", folder)
    (folder / "dist").mkdir()
    for file in static.parent.glob("dust-*-static*"):
        (folder / "dist" / file.name).symlink_to(file)
    return folder


def build_dust(podman, checkout):
    """Follows the Dockerfile's instructions."""
    package, *rest = instructions(DEPLOY / "Dockerfile")
    assert package == "./tools/package static"
    podman.shell("\n".join(rest), checkout)


def add_user(root, name):
    (root / "etc").mkdir(exist_ok=True)
    with open(root / "etc/passwd", "a") as users, open(root / "etc/group", "a") as groups:
        users.write(f"{name}:*:{APP_UID}:{APP_UID}::/:/bin/sh\n")
        groups.write(f"{name}:x:{APP_UID}:\n")


def bootstrap_debian(root):
    fresh_root.bootstrap("bookworm", root)
    packages = "python3 gosu git haproxy keepalived"
    install = f"apt-get update && apt-get install -y --no-install-recommends {packages} && apt-get clean"
    run(*fresh_root.command(root, ["sh", "-c", install], online=True), timeout=900)


class Images:
    """Each method builds an image, unless it exists, and returns its name."""

    def __init__(self, podman, folders):
        self.podman = podman
        self.folders = folders
        self.built = set()

    def _build(self, name, fill, lines):
        if name not in self.built:
            folder = self.folders.mktemp(name.replace(":", "-"))
            (folder / "root").mkdir()
            fill(folder / "root")
            self.podman.build(name, folder, lines)
            fresh_root.remove(folder)
            self.built.add(name)
        return f"localhost/{name}"

    def _application(self, name, base, fill, command):
        return self._build(name, fill, [f"FROM {base}", "COPY root /", *TWO_LINES, f"CMD {command}"])

    @staticmethod
    def _compile_notes(root):
        run("cc", "-O1", "-static", "-o", root / "notes", HERE / "images/notes.c", "-lsqlite3", "-lm")

    def empty(self):
        return self._application("notes-empty", "scratch", self._compile_notes, '["/notes"]')

    def _fill_busybox(self, root):
        self._compile_notes(root)
        shutil.copy(HERE / "images/entrypoint.sh", root)
        add_user(root, "app")
        (root / "bin").mkdir()
        shutil.copy("/bin/busybox", root / "bin")
        for name in set(run("/bin/busybox", "--list").split()) - {"busybox"}:
            (root / "bin" / name).symlink_to("busybox")

    def busybox(self):
        return self._application("notes-busybox", "scratch", self._fill_busybox, '["/entrypoint.sh", "/notes"]')

    def without_dust(self, version, fills_volume, *lines):
        """An application as its makers publish it. Each start adds the version to /data/starts."""
        def fill(root):
            self._fill_busybox(root)
            (root.parent / "data").mkdir()
            if fills_volume:
                (root.parent / "data/settings").write_text("default\n")

        return self._build(f"notes:{version}", fill, [
            "FROM scratch", "COPY root /", f"COPY --chown={APP_UID}:{APP_UID} data /data", "VOLUME /data",
            f"ENV NOTES_VERSION={version}", *lines, 'ENTRYPOINT ["/entrypoint.sh"]', 'CMD ["/notes"]'])

    def debian_base(self):
        return self._build("debian", bootstrap_debian, ["FROM scratch", "COPY root /"])

    def debian(self):
        def fill(root):
            shutil.copy(HERE / "images/entrypoint.sh", root)
            shutil.copy(HERE / "images/notes.py", root)
            add_user(root, "app")

        return self._application("notes-debian", self.debian_base(), fill, '["/entrypoint.sh", "python3", "/notes.py"]')

    def haproxy(self):
        """Stands in for HAProxy's own image. It has keepalived too."""
        return self._build("haproxy", lambda root: None, [f"FROM {self.debian_base()}", "USER haproxy"])

    def gitea(self):
        """Stands in for Gitea's rootless image, with the same user, volumes and variables."""
        program = shutil.which("gitea") or shutil.which("gitea", path=ROOT / "build/gitea/bin")
        if program is None:
            pytest.skip("gitea is not installed (tools/dev/fetch-conda)")

        def fill(root):
            add_user(root, "git")
            (root / "usr/local/bin").mkdir(parents=True)
            shutil.copy(program, root / "usr/local/bin")
            (root.parent / "empty").mkdir()

        return self._build("gitea", fill, [
            f"FROM {self.debian_base()}", "COPY root /",
            "COPY --chown=1000:1000 empty /var/lib/gitea", "COPY --chown=1000:1000 empty /etc/gitea", "USER 1000:1000",
            "ENV GITEA_WORK_DIR=/var/lib/gitea GITEA_CUSTOM=/var/lib/gitea/custom",
            "ENV HOME=/var/lib/gitea/git TMPDIR=/tmp/gitea",
            "VOLUME /var/lib/gitea /etc/gitea", "WORKDIR /var/lib/gitea"])


class Writer(threading.Thread):
    """Calls `write` with new numbers while a `with` block lasts, and notes those for which it returns true."""

    def __init__(self, write):
        super().__init__()
        self.write = write
        self.acknowledged = set()
        self.stopping = threading.Event()

    def run(self):
        for number in itertools.count(1):
            if self.stopping.wait(0.02):
                return
            if self.write(number):
                self.acknowledged.add(number)

    def wait_for_progress(self):
        goal = len(self.acknowledged) + 10
        wait_until("ten more writes are acknowledged", lambda: len(self.acknowledged) >= goal, 120, 0.1)

    def __enter__(self):
        self.start()
        return self

    def __exit__(self, *error):
        self.stopping.set()
        self.join()
