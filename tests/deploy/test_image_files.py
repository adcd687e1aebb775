"""What Docker without BuildKit needs to build dust's image. A text file stands in for the static command."""
import os
import platform
import re
import subprocess
import tarfile

import pytest

from manual import ROOT

DEPLOY = ROOT / "tools/dev/packaging/deploy"


@pytest.mark.parametrize("target, machine", [("", platform.machine()), ("amd64", "x86_64"), ("arm64", "aarch64")])
def test_the_dockerfile_adds_the_command_of_its_target(tmp_path, target, machine):
    version = (ROOT / "VERSION").read_text().strip()
    (tmp_path / "dist").mkdir()
    for name in "x86_64", "aarch64", "NOTICES.txt":
        (tmp_path / f"dist/dust-{version}-static-{name}").write_text(name)
    subprocess.run([DEPLOY / "prepare-image", tmp_path / "dist"], check=True)
    source = re.search(r"^ADD (\S+)", (DEPLOY / "Dockerfile").read_text(), re.M)[1]
    path = subprocess.check_output(["/bin/sh", "-c", f"printf {source}"], env={"TARGETARCH": target}, text=True)
    assert (ROOT / ".dockerignore").read_text().split()[-2:] == ["*", "!" + os.path.dirname(path)]
    with tarfile.open(tmp_path / path) as files:
        assert files.extractfile("dust").read().decode() == machine


@pytest.mark.parametrize("file", [DEPLOY / "Dockerfile", DEPLOY / "gitea/Dockerfile", ROOT / "docs/containers.md"],
                         ids=["dust", "gitea", "manual"])
def test_no_instruction_needs_buildkit(file):
    only_buildkit = r"^# *syntax=|^RUN --|^(?:COPY|ADD) .*--(?!from=|chown=)|^(?:RUN|COPY) .*<<"
    assert re.findall(only_buildkit, file.read_text(), re.M) == []
