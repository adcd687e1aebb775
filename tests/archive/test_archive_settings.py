"""URLs, flags and credentials."""
import os
import ssl
import subprocess
from pathlib import Path

import pytest

from backups import archive_once, dust, insert, refused, table_member, values
from cluster import address


@pytest.mark.parametrize("flags, advice", [
    (["--archive", "/var/backups"], "write file:///var/backups"),
    (["--archive", "file://backups"], "three slashes"),
    (["--archive", "gs://bucket"], "expected file:///PATH or s3://BUCKET/PREFIX"),
    (["--archive", "s3://"], "name of a bucket"),
    (["--archive", "s3://id:hunter2@bucket/p"], "AWS_SECRET_ACCESS_KEY"),
    (["--archive", "s3://bucket/p?secret=hunter2"], "endpoint=URL"),
    (["--archive", "s3://bucket/../p"], "cannot contain"),
    (["--archive", "s3://bucket/p?addressing_style=host"], "auto, path or virtual"),
    (["--archive", "s3://bucket/p?addressing_style=virtual"], "cannot be part of a host name at http://127.0.0.1"),
    (["--archive", "s3://bucket/p?credential_source=instance"], "can only be Ec2InstanceMetadata"),
    (["--archive", "s3://bucket/p?endpoint=http://id:hunter2@127.0.0.1"], "must be http://HOST"),
    (["--archive", "file:///" + "x" * 600], "at most 511 bytes"),
    (["--archive", ""], "is empty"),
    ([f"--archive=file:///{i}" for i in range(9)], "at most 8"),
    (["--archive", "file:///a", "--keep", "7"], "such as 30s"),
    (["--archive", "file:///a", "--keep", "0s"], "from 1s"),
    (["--keep", "7d"], "without --archive"),
    (["--restore-if-empty"], "without --archive"),
])
def test_bad_settings_are_refused_before_anything_is_made(box, flags, advice):
    said = refused("serve", box.path("a.db"), "--bind", address(), *flags, status=2)
    assert advice in said and "hunter2" not in said and os.listdir(box.dir) == []


def test_archive_needs_a_target_and_a_member(box, url):
    assert "--archive" in refused("archive", box.path("a.db"), status=2)
    assert "not a member" in refused("archive", box.path("a.db"), "--to", url, status=5)
    assert os.listdir(box.dir) == []


def test_a_directory_with_an_encoded_name(box):
    archive_once(table_member(box), Path(box.path("my archives/ü")).as_uri() + "/")
    assert "ok: " in dust("verify", "file://localhost" + box.path("my archives/ü"))


def test_what_a_real_server_refuses_is_explained(box, real_s3):
    archive_once(table_member(box), "s3://backups")
    assert "ok: " in dust("verify", "s3://backups/")
    assert "there is no archive" in refused("verify", "s3://backups/other")
    assert "Create the bucket" in refused("verify", "s3://nowhere")
    for name in ("AWS_SECRET_ACCESS_KEY", "AWS_ACCESS_KEY_ID"):
        assert name in refused("verify", "s3://backups", env={name: "wrong"})
    assert "must be http://" in refused("verify", "s3://backups", status=2, env={"AWS_ENDPOINT_URL": real_s3.address})
    real_s3.kill()
    assert "Check that the server is up" in refused("verify", "s3://backups")


def test_a_certificate_must_be_trusted(box, fake_s3, monkeypatch):
    certificate, key = box.path("certificate.pem"), box.path("key.pem")
    subprocess.run(["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes",
                    "-subj", "/CN=test", "-addext", "subjectAltName=IP:127.0.0.1", "-out", certificate, "-keyout", key],
                   check=True, capture_output=True)
    fake_s3.tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    fake_s3.tls.load_cert_chain(certificate, key)
    monkeypatch.setenv("AWS_ENDPOINT_URL", fake_s3.env["AWS_ENDPOINT_URL"].replace("http", "https"))
    assert "AWS_CA_BUNDLE" in refused("verify", "s3://b/p") and fake_s3.requests == []
    monkeypatch.setenv("AWS_CA_BUNDLE", certificate)
    archive_once(table_member(box), "s3://b/p")
    assert values(box, "s3://b/p") == []
    monkeypatch.delenv("AWS_CA_BUNDLE")
    Path(os.environ["AWS_CONFIG_FILE"]).write_text("[default]\nca_bundle = ~/certificate.pem\n")
    assert "ok: " in dust("verify", "s3://b/p", env={"HOME": box.dir})


def test_a_url_can_name_its_own_server_and_profile(box, fake_s3, monkeypatch):
    endpoint = fake_s3.env["AWS_ENDPOINT_URL"]
    monkeypatch.setenv("AWS_ENDPOINT_URL", "http://" + address())
    Path(os.environ["AWS_SHARED_CREDENTIALS_FILE"]).write_bytes(
        b"\xef\xbb\xbf[default]\r\naws_access_key_id = no\r\n\r\n[second]\r\naws_access_key_id=second-id\r\n"
        b"aws_secret_access_key = s\r\naws_session_token = token\r\n")
    Path(os.environ["AWS_CONFIG_FILE"]).write_text("[profile second]\nregion = eu-west-3\n")
    url = f"s3://b/p?endpoint={endpoint}/&profile=second"
    a = table_member(box)
    insert(a, 1)
    archive_once(a, url)
    assert values(box, url) == [1]
    for _, _, headers in fake_s3.requests:
        assert "Credential=second-id/" in headers["Authorization"] and "/eu-west-3/s3/" in headers["Authorization"]
        assert headers["x-amz-security-token"] == "token"


@pytest.mark.parametrize("key_id, secret", [('"id"\r', "secret"), ("id", '"secret"')])
def test_a_secret_loses_its_quotes_only_with_those_of_its_id(box, fake_s3, key_id, secret):
    fake_s3.accounts = {"id": (secret, None)}
    env = {"AWS_ACCESS_KEY_ID": key_id, "AWS_SECRET_ACCESS_KEY": '"secret"\r', "AWS_REGION": "'eu-west-3'"}
    dust("archive", table_member(box).path, "--once", "--archive", "s3://b/p", env=env)
    assert "/eu-west-3/s3/" in fake_s3.requests[-1][2]["Authorization"]
