"""Targets for archives."""
import os
import sys

import pytest

from cluster import ROOT, address
from fake_s3 import FakeS3

sys.path.append(os.path.join(ROOT, "tools", "dev", "benchmark"))
import s3_server  # noqa: E402


@pytest.fixture(autouse=True)
def no_credentials(monkeypatch, tmp_path):
    """No test may find the settings of a real S3 account, or reach a server that it has not started."""
    for name in [name for name in os.environ if name.startswith("AWS_")]:
        monkeypatch.delenv(name)
    monkeypatch.setenv("AWS_SHARED_CREDENTIALS_FILE", str(tmp_path / "credentials"))
    monkeypatch.setenv("AWS_CONFIG_FILE", str(tmp_path / "config"))
    for name in ("AWS_ENDPOINT_URL", "AWS_EC2_METADATA_SERVICE_ENDPOINT"):
        monkeypatch.setenv(name, "http://" + address())


@pytest.fixture(params=s3_server.SERVERS)
def real_s3(request, box, monkeypatch):
    """Each real server, with the bucket `backups`. The AWS_ variables lead to it."""
    kind = s3_server.SERVERS[request.param]
    if kind.program() is None:
        pytest.skip(f"{request.param} is not installed (tools/dev/fetch-s3-tools)")
    server = kind(box.path(request.param), address)
    for name, value in server.env.items():
        monkeypatch.setenv(name, value)
    yield server
    server.kill()


@pytest.fixture
def fake_s3(monkeypatch):
    """A server that can be made to misbehave. The AWS_ variables lead to it."""
    with FakeS3() as server:
        for name, value in server.env.items():
            monkeypatch.setenv(name, value)
        yield server


@pytest.fixture
def url(box):
    """A directory that does not exist yet."""
    return "file://" + box.path("archive")
