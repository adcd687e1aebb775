"""Gitea and Orthanc on three machines with nothing shared. The holder is killed during uploads, and the next copy has
all that were acknowledged. DUST_SCALE multiplies the kills, and `pytest -s` shows each."""
import contextlib
import http.client
import itertools
import json
import os
import random
import shutil
import struct
import subprocess
import threading
import urllib.request
from pathlib import Path

import pytest

from applications import Gitea, answers, call
from cluster import ROOT, SLOW, scaled, wait_until
from machines import Site, share_programs
from test_applications import NOBODY, ApplicationMachine

pytestmark = [pytest.mark.skipif(os.geteuid() != 0, reason="to be another user takes root"), pytest.mark.other_users,
              pytest.mark.quiet]

OPENER = urllib.request.build_opener(urllib.request.ProxyHandler({}))
ASSETS = "/api/v1/repos/ann/notes/issues/1/assets"


def content(number):
    chance = random.Random(number)
    return chance.randbytes(2 * chance.randrange(500, 100_000))


def download(port, path):
    with OPENER.open(f"http://127.0.0.1:{port}{path}", timeout=30 * SLOW) as answer:
        return answer.read()


def git(folder, *arguments):
    author = ["-c", "user.name=Ann", "-c", "user.email=ann@example.com"]
    done = subprocess.run(["git", "--git-dir", folder, *author, *arguments],
                          env={"PATH": "/usr/bin:/bin", "GIT_TERMINAL_PROMPT": "0"}, cwd=Path(folder).parent,
                          capture_output=True, text=True, timeout=120 * SLOW)
    if done.returncode != 0:
        raise OSError(f"git {arguments[0]}: {done.stdout}{done.stderr}")
    return done.stdout


class GiteaWithFiles(Gitea):
    flags = [f"--files-exclude=data/{name}" for name in ("queues", "tmp", "indexers")]
    probe = "/api/v1/version"

    def __init__(self):
        self.uploads = {self.attach: [], self.push: []}

    def prepare(self, machine):
        super().prepare(machine)
        self.write(machine.port, "attachments")
        self.clone = Path(machine.box.path("clone/.git"))
        self.clone.parent.mkdir()
        git(self.clone, "init")

    def attach(self, port, number):
        head = b'--part\r\nContent-Disposition: form-data; name="attachment"; filename="%d.zip"\r\n\r\n' % number
        return call(port, ASSETS, head + content(number) + b"\r\n--part--\r\n",
                    {**self.headers, "Content-Type": "multipart/form-data; boundary=part"})["uuid"]

    def push(self, port, number):
        """To a new branch, because a kill can leave the lock file of a ref, as it does on one machine."""
        self.clone.with_name(f"file{number % 5}").write_bytes(content(number))
        git(self.clone, "add", ".")
        git(self.clone, "commit", "-m", str(number))
        git(self.clone, "-c", "http.extraHeader=Authorization: " + self.headers["Authorization"], "push",
            f"http://127.0.0.1:{port}/ann/notes.git", f"HEAD:refs/heads/b{number}")
        return f"{git(self.clone, 'rev-parse', 'HEAD').strip()} refs/heads/b{number}"

    def check(self, machine):
        listed = {row["uuid"]: int(Path(row["name"]).stem) for row in call(machine.port, ASSETS)}
        assert set(self.uploads[self.attach]) <= set(listed)
        assert [key for key, n in listed.items() if download(machine.port, "/attachments/" + key) != content(n)] == []
        repository = machine.file("data/repositories/ann/notes.git")
        git(repository, "fsck", "--full", "--strict")
        assert set(self.uploads[self.push]) <= set(git(repository, "show-ref").splitlines())


def dicom(number):
    """An image with only the attributes that Orthanc needs."""
    def uid(group, element, text):
        value = text.encode() + b"\0" * (len(text) % 2)
        return struct.pack("<HH2sH", group, element, b"UI", len(value)) + value

    meta, pixels = uid(2, 0x10, "1.2.840.10008.1.2.1"), content(number)
    return b"".join([bytes(128), b"DICM", struct.pack("<HH2sHI", 2, 0, b"UL", 4, len(meta)), meta,
                     uid(8, 0x16, "1.2.840.10008.5.1.4.1.1.7"), uid(8, 0x18, f"2.25.3.{number}"),
                     uid(0x20, 0xd, "2.25.1"), uid(0x20, 0xe, "2.25.2"),
                     struct.pack("<HH2sHI", 0x7fe0, 0x10, b"OB", 0, len(pixels)), pixels])


class Orthanc:
    """C++ with the system's SQLite. Its database lies among the images."""

    program = "Orthanc"
    databases = main = "data/index"
    flags = files_elsewhere = []
    probe = "/system"

    def __init__(self):
        self.uploads = {self.store: []}

    def configure(self, folder):
        pass

    def command(self, folder, port):
        Path(folder, "orthanc.json").write_text(json.dumps({
            "StorageDirectory": "data", "IndexDirectory": "data", "HttpPort": port, "DicomServerEnabled": False}))
        return ["Orthanc", "orthanc.json"]

    def prepare(self, machine):
        pass

    def store(self, port, number):
        return call(port, "/instances", dicom(number), {"Content-Type": "application/dicom"})["ID"]

    def check(self, machine):
        listed = {row["ID"]: int(row["MainDicomTags"]["SOPInstanceUID"].split(".")[-1])
                  for row in call(machine.port, "/instances?expand")}
        assert set(self.uploads[self.store]) <= set(listed)
        assert [key for key, n in listed.items() if download(machine.port, f"/instances/{key}/file") != dicom(n)] == []


@pytest.fixture(params=[GiteaWithFiles, Orthanc], ids=["gitea", "orthanc"])
def machines(box, only_loopback, request):
    application = request.param()
    program = shutil.which(application.program, path=f"{os.environ['PATH']}:/usr/sbin:{ROOT}/build/gitea/bin")
    if program is None:
        pytest.skip("Orthanc is not installed (tools/dev/install-orthanc)" if request.param is Orthanc else
                    "gitea is not installed (tools/dev/fetch-conda)")
    share_programs(box, program)
    with Site(box, "abc", ApplicationMachine, application=application) as machines:
        for machine in machines:
            machine.use_pattern()
            machine.flags = ["--files", "data", *application.flags]
        subprocess.run(["chown", "-R", f"{NOBODY}:{NOBODY}", box.dir], check=True)
        yield machines


def await_holder(machines):
    return wait_until("a copy answers",
                      lambda: [m for m in machines if answers(m.port, m.application.probe)], 180, 0.2)[0]


def kill_during_uploads(holder, numbers, chance):
    uploads, has_ended = holder.application.uploads, threading.Event()

    def send(upload):
        while not has_ended.wait(0.02):
            with contextlib.suppress(OSError, http.client.HTTPException):
                uploads[upload].append(upload(holder.port, next(numbers)))

    clients = [threading.Thread(target=send, args=[upload]) for upload in uploads]
    for client in clients:
        client.start()
    try:
        for upload, acknowledged in reversed(uploads.items()):
            goal = len(acknowledged) + (1 if upload.__name__ == "push" else chance.randrange(1, 25))
            wait_until(f"{upload.__name__} succeeds", lambda: len(acknowledged) >= goal, 120)
    finally:
        holder.kill()
        has_ended.set()
        for client in clients:
            client.join()


@pytest.mark.long
def test_every_acknowledged_upload_survives_a_kill(machines):
    application, numbers = machines[0].application, itertools.count(1)
    for machine in machines:
        machine.start()
    holder = await_holder(machines)
    application.prepare(holder)
    for n in range(1, scaled(2, 2) + 1):
        kill_during_uploads(holder, numbers, random.Random(n))
        former, holder = holder, await_holder(machines)
        application.check(holder)
        former.start()
        print(f"{application.program}, kill {n}, {former.name} to {holder.name}: all whole of",
              {upload.__name__: len(acknowledged) for upload, acknowledged in application.uploads.items()}, flush=True)
