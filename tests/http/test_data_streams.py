"""Large results, and clients that are slow to take them or go away."""
import json
import os

import pytest

from cluster import wait_until

MEGABYTES = int(os.environ.get("DUST_RESULT_MB", 200))
NUMBERS = "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n) "
SANITIZED = bool(os.environ.get("ASAN_OPTIONS"))


def begin(server, path, *statements):
    """A connection on which the request has been sent."""
    c = server.connect()
    c.request("POST", path, json.dumps(statements))
    return c


def snapshots(server):
    return server.rows("SELECT dust_status('snapshots_held')", "level=none")[0][0]


@pytest.mark.parametrize("path, value_bytes, write", [
    ("/db/query", 1000, []),
    ("/db/request?associative&pretty", 10_000_000, []),
    ("/db/request", 100_000, ["CREATE TABLE t(a)"]),
])
def test_a_large_result_needs_little_memory(server, path, value_bytes, write):
    rows = MEGABYTES * 1_000_000 // value_bytes
    before = server.rss_kb()
    value = "zeroblob(%d + i * 0)" % (value_bytes // 6)  # each byte is sent as \u0000
    c = begin(server, path, *write, NUMBERS + "SELECT i, %s AS v FROM n LIMIT %d" % (value, rows))
    r, size, end = c.getresponse(), 0, b""
    while part := r.read(1 << 20):
        size, end = size + len(part), (end + part[-200:])[-200:]
    c.close()
    extra_mb = (server.rss_kb(peak=True) - before) / 1000
    print("%d bytes, %.1f MB" % (size, extra_mb))
    assert r.status == 200 and size >= MEGABYTES * 990_000 and b"".join(end.split()).endswith(b"]}]}")
    assert b"error" not in end
    assert SANITIZED or extra_mb < 50


def test_one_large_value_is_not_copied(server):
    before = server.rss_kb()
    c = begin(server, "/db/query?blob_array&pretty&raw", "SELECT zeroblob(4000000)")
    r, size = c.getresponse(), 0
    while part := r.read(1 << 20):
        size += len(part)
    c.close()
    assert size > 100_000_000 and (SANITIZED or server.rss_kb(peak=True) - before < 30_000)


@pytest.mark.parametrize("params", ["", "associative&pretty"])
def test_an_error_in_mid_stream_is_valid_json(server, params):
    r = server.post(
        "/db/query?" + params, [NUMBERS + "SELECT abs(-9223372036854775807 - (i > 20000)) AS a FROM n", "SELECT 1"])
    failed, following = r.results
    assert r.headers["Transfer-Encoding"] == "chunked" and "error" not in following
    assert failed["error"] == "integer overflow" and len(failed["rows" if params else "values"]) == 20000


def test_a_slow_reader_keeps_its_snapshot_and_blocks_nobody(server):
    server.execute("CREATE TABLE t(a)")
    c = begin(server, "/db/query", NUMBERS + "SELECT hex(zeroblob(5000)) FROM n LIMIT 3000", "SELECT count(*) FROM t")
    r = c.getresponse()
    server.execute("INSERT INTO t VALUES(1)", params="timeout=1s")
    assert json.load(r)["results"][1]["values"] == [[0]]
    c.close()


def test_a_slow_writer_has_committed_before_it_reads(server):
    server.execute("CREATE TABLE t(a)")
    c = begin(server, "/db/execute", NUMBERS + "INSERT INTO t SELECT i FROM n LIMIT 3000 RETURNING hex(zeroblob(5000))")
    r = c.getresponse()
    assert server.execute("DELETE FROM t", params="timeout=1s")[0]["rows_affected"] == 3000
    assert len(json.load(r)["results"][0]["values"]) == 3000
    c.close()


@pytest.mark.parametrize("sql", ["SELECT i FROM n", "SELECT count(*) FROM n"])
def test_a_vanished_reader_releases_its_snapshot(server, sql):
    c = begin(server, "/db/query", NUMBERS + sql)
    wait_until("the query runs", lambda: snapshots(server) == 1)
    c.close()
    wait_until("the query ends", lambda: snapshots(server) == 0)


def test_a_vanished_writer_releases_the_write_lock(server):
    server.execute("CREATE TABLE t(a)")
    c = begin(server, "/db/execute", "INSERT INTO t VALUES(1)", NUMBERS + "INSERT INTO t SELECT count(*) FROM n")
    wait_until("the write runs", lambda: server.rows("SELECT dust_status('turn_held')") == [[1]])
    c.close()
    server.execute("INSERT INTO t VALUES(2)")
    assert server.rows("SELECT a FROM t") == [[2]]


def test_the_server_stops_during_a_stream(server):
    c = begin(server, "/db/query", NUMBERS + "SELECT i FROM n")
    assert c.getresponse().status == 200 and server.stop() == 0
    c.close()
