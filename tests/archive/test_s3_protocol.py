"""S3 as it is specified, and as servers really behave."""
import os
from pathlib import Path

import pytest

from backups import archive_once, attempt, dust, insert, refused, table_member, values
from cluster import ROOT
from fake_s3 import PAGE, listing

URL = "s3://b/p"


def archive_of(box, count, url=URL):
    """Each value has a log object of its own."""
    a = table_member(box)
    archive_once(a, url)
    for value in range(count):
        insert(a, value)
        archive_once(a, url)
    return a


def test_a_listing_goes_on_through_empty_pages(box, fake_s3):
    archive_of(box, 3)
    for key in list(fake_s3.objects):  # before and after each object
        fake_s3.markers.update(f"{start}-{i}" for start in (key[:-1], key) for i in range(3 * PAGE))
    assert values(box, URL) == [0, 1, 2] and "ok: " in dust("verify", URL)


@pytest.mark.parametrize("lack", ["tokens", "start-after"])
def test_one_way_to_continue_a_listing_is_enough(box, fake_s3, lack):
    page = fake_s3.page
    fake_s3.page = {"tokens": lambda query: (*page(query)[:2], None),
                    "start-after": lambda query: page({**query, "start-after": ""})}[lack]
    archive_of(box, PAGE + 2)
    assert values(box, URL) == list(range(PAGE + 2)) and "ok: " in dust("verify", URL)


@pytest.mark.parametrize("page, fault", [
    (lambda query: ([], True, None), "does not advance"),
    (lambda query: ([], True, "same"), "does not advance"),
    (lambda query: ([], True, str((int(query.get("continuation-token", 0)) + 1) % 5)), "does not advance"),
    (lambda query: (["p/clusters/0001", "p/clusters/0002"], True, "same"), "does not advance"),
    (lambda query: (["p/clusters/0002", "p/clusters/0001"], False, None), "out of order"),
    (lambda query: (["p%2Fclusters%2F0001"], False, None), "keys from elsewhere"),
])
def test_a_faulty_listing_is_an_error(fake_s3, page, fault):
    fake_s3.page = page
    assert fault in refused("verify", URL) and len(fake_s3.requests) < 50


@pytest.mark.parametrize("answer", [
    (404, b""), (404, b"<html>Not Found</html>"), (200, b""), (200, b"<html>Welcome</html>"),
    (200, b"<ListAllMyBucketsResult></ListAllMyBucketsResult>"), (200, listing([], False, None)[:-5]),
])
def test_another_web_server_is_not_an_empty_bucket(fake_s3, answer):
    fake_s3.fault = lambda method, key: answer
    said = refused("verify", URL, "--timeout", "200")
    assert "names an S3 server" in said and "no archive" not in said


@pytest.mark.parametrize("body", [b"", b"<html>Not Found</html>", "NoSuchBucket"])
def test_only_no_such_key_means_that_an_object_is_missing(box, fake_s3, body):
    archive_of(box, 1)
    fake_s3.fault = lambda method, key: "/pages/" in key and (404, body)
    said = refused("verify", URL)
    assert "failed with status 404" in said and "is missing" not in said


def test_every_upload_has_the_checksum_that_object_lock_needs(box, fake_s3):
    archive_of(box, 1)
    uploads = [headers for method, _, headers in fake_s3.requests if method == "PUT"]
    assert uploads and all("Content-MD5" in headers for headers in uploads)  # the server has compared them


def test_an_upload_that_was_damaged_on_the_way_is_repeated(box, fake_s3):
    faults = [(400, "BadDigest")]
    fake_s3.fault = lambda method, key: method == "PUT" and faults and faults.pop()
    archive_of(box, 1)
    assert not faults and values(box, URL) == [0]


@pytest.mark.parametrize("refusal", [
    (501, b""), (400, "NotImplemented"),
    (400, b"<Error><Code>InvalidArgument</Code><Message>Unsupported header if-none-match</Message></Error>"),
])
def test_a_server_may_refuse_conditional_writes_in_several_ways(box, fake_s3, refusal):
    fake_s3.conditions, fake_s3.refusal_of_conditions = "refused", refusal
    archive_of(box, 1)
    assert values(box, URL) == [0]


@pytest.mark.short
def test_any_prefix_is_signed_correctly(box, fake_s3):
    fake_s3.accounts, url = {"id": ("secret", None)}, "s3://b/a+b c/ü%25&=~*'%3F"
    archive_of(box, PAGE + 1, url)
    assert values(box, url) == list(range(PAGE + 1)) and fake_s3.keys("a+b c/ü%&=~*'?/clusters/")


def test_the_oldest_libcurl_works(box, real_s3):
    folder, url = os.path.join(ROOT, "build", "old-libcurl", "lib"), "s3://backups/a+b"
    if not os.path.exists(folder):
        pytest.skip("libcurl 7.76 is not installed (tools/dev/fetch-s3-tools)")
    a, env = table_member(box), {"LD_LIBRARY_PATH": folder}
    insert(a, 1)
    dust("archive", a.path, "--to", url, "--once", env=env)
    done = attempt("verify", url, env={**env, "LD_DEBUG": "libs"})
    assert "ok: " in done.stdout and f"calling init: {folder}/libcurl.so.4" in done.stderr
    assert values(box, url) == [1]


@pytest.mark.parametrize("where", ["URL", "profile"])
def test_the_bucket_can_be_in_the_host_name(box, fake_s3, monkeypatch, where):
    fake_s3.accounts, url = {"id": ("secret", None)}, URL
    monkeypatch.setenv("AWS_ENDPOINT_URL", f"http://localhost:{fake_s3.server_port}")
    if where == "URL":
        url += "?addressing_style=virtual"
    else:
        Path(os.environ["AWS_CONFIG_FILE"]).write_text("[default]\ns3 =\n    addressing_style = virtual\n")
    archive_of(box, 1, url)
    assert values(box, url) == [0] and fake_s3.keys("p/clusters/")
    assert {headers["Host"] for _, _, headers in fake_s3.requests} == {f"b.localhost:{fake_s3.server_port}"}
