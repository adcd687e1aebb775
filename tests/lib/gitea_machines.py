"""Three machines that run the `dust run` line of docs/setup.md as it is written, and a client. Needs root.

Each has its own host name, address, processes and /srv/app, on a network with no route out. Gitea has the settings of
docs/recipes.md."""
import configparser
import contextlib
import json
import os
import secrets
import shutil
import signal
import subprocess
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import TypeVar

from containers import Container, Mount, Network, Spec
from manual import ROOT, blocks

T = TypeVar("T")

NAMES = ("m1", "m2", "m3")
PORT = 8000
PATIENCE_S = 300
NOBODY = 65534  # Gitea refuses to run as root
AS_NOBODY = ["setpriv", "--reuid", str(NOBODY), "--regid", str(NOBODY), "--clear-groups", "env", "--chdir", "/srv/app"]
OFFLINE_AND_QUIET = {"server": {"OFFLINE_MODE": "true", "DISABLE_SSH": "true"},
                     "cron.update_checker": {"ENABLED": "false"}, "log": {"MODE": "file"}}


class Failure(Exception):
    pass


class _CaseSensitiveSettings(configparser.ConfigParser):
    def optionxform(self, optionstr: str) -> str:
        return optionstr


def gitea_command() -> str:
    page = (ROOT / "docs" / "setup.md").read_text()
    return next(block.text for block in blocks(page) if block.heading == "Without systemd")


def wait_for(what: str, look: Callable[[], T | None]) -> T:
    deadline = time.monotonic() + PATIENCE_S
    while not (found := look()):
        if time.monotonic() > deadline:
            raise Failure(f"waited {PATIENCE_S} s in vain until {what}")
        time.sleep(0.1)
    return found


def _write_gitea_settings(path: Path) -> None:
    recipe = next(block.text for block in blocks((ROOT / "docs" / "recipes.md").read_text())
                  if block.heading == "Gitea" and block.language == "ini")
    settings = _CaseSensitiveSettings()
    settings.read_string(recipe)
    settings.read_dict(OFFLINE_AND_QUIET)
    path.parent.mkdir(parents=True)
    with path.open("w") as file:
        settings.write(file)


def _output(container: Container, argv: list[str]) -> str:
    done = container.run(argv)
    if done.returncode != 0:
        raise Failure(f"on {container.name}, {argv[-1]} exited with {done.returncode}: {done.stdout}{done.stderr}")
    return done.stdout


class Machines:
    def __init__(self, network: Network, gitea: Path) -> None:
        self.network = network
        self.gitea = gitea
        self.folder = network.folder
        self.running: dict[str, Container] = {}
        (self.folder / "home").mkdir()
        self.client = network.start("client", Spec(["sleep", "infinity"], {"HOME": "/home"},
                                                   [Mount(self.folder / "home", "/home")]))

    def start(self) -> None:
        first = self.folder / NAMES[0]
        _write_gitea_settings(first / "custom" / "conf" / "app.ini")
        subprocess.run([self.network.programs / "dust", "key", first / "cluster.key"], check=True,
                       stdout=subprocess.DEVNULL)
        for name in NAMES[1:]:
            shutil.copytree(first, self.folder / name)
        subprocess.run(["chown", "-R", f"{NOBODY}:{NOBODY}", *NAMES], cwd=self.folder, check=True)
        for name in NAMES:
            self.running[name] = self._boot(name)
        self.network.publish([(machine.ip, name) for name, machine in self.running.items()])

    def _boot(self, name: str) -> Container:
        named = ["unshare", "--uts", "sh", "-c", 'hostname "$0" && exec "$@"', name]
        env = {"HOME": "/srv/app", "TMPDIR": "/srv/app", "USER": "git", "LD_LIBRARY_PATH": str(self.network.programs)}
        mounts = [Mount(self.folder / name, "/srv/app"),
                  Mount(self.gitea, f"{self.network.programs}/gitea", read_only=True)]
        return self.network.start(name, Spec([*named, *AS_NOBODY, "sh", "-c", gitea_command()], env, mounts))

    def await_gitea(self) -> str:
        """The name of the one machine on which it answers."""
        answering = wait_for("Gitea answers", lambda: [name for name in self.running if self._answers(name)])
        if len(answering) > 1:
            raise Failure(f"Gitea runs on several machines: {answering}")
        return answering[0]

    def _answers(self, name: str) -> bool:
        if self.running[name].process.poll() is not None:
            raise Failure(f"dust run has exited on {name}")
        return self.client.run(["curl", "-sf", f"{name}:{PORT}/api/healthz"]).returncode == 0

    def add_repository(self, name: str) -> None:
        """Creates ann/notes, and gives the client's `curl -n` that user's password."""
        password = secrets.token_hex()
        _output(self.running[name], [*AS_NOBODY, "sh", "-c", (
            "dust exec data -- gitea --work-path /srv/app admin user create --username ann "
            f"--email ann@example.com --password {password} --must-change-password=false")])
        (self.folder / "home" / ".netrc").write_text(f"default login ann password {password}\n")
        self.on_client(f"curl -sSfn {name}:{PORT}/api/v1/user/repos -d name=notes")

    def member_id(self, name: str) -> int:
        status = _output(self.running[name], [*AS_NOBODY, "dust", "status", "--json", "data"])
        return next(int(row["value"]) for row in json.loads(status) if row["name"] == "id")

    def on_client(self, command: str) -> str:
        return _output(self.client, ["bash", "-o", "pipefail", "-c", command])

    def kill(self, name: str) -> None:
        """All its processes get SIGKILL, and its address is gone."""
        self.running.pop(name).stop(signal.SIGKILL)


@contextlib.contextmanager
def machines_in(folder: Path, build: Path, gitea: Path) -> Iterator[Machines]:
    programs = folder / "bin"
    programs.mkdir()
    for file in [build / "dust", *build.glob("libdust*.so")]:
        os.chmod(shutil.copy(file, programs), 0o755)
    with contextlib.closing(Network(folder, programs)) as network:
        try:
            yield Machines(network, gitea)
        except Failure as failure:
            raise Failure(f"{failure}\n{network.logs()}") from None
