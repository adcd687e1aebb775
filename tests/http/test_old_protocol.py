"""HTTP/1.0 has no chunks, so only a length lets a client see that a response was cut."""
import gzip
import http.client
import json
import urllib.parse

import pytest

from files_support import backup, load_sql

pytestmark = pytest.mark.rest


def get_in_http_1_0(server, target):
    with server.socket() as connection:
        connection.sendall(f"GET {target} HTTP/1.0\r\n\r\n".encode())
        response = http.client.HTTPResponse(connection)
        response.begin()
        body = response.read()
    assert response.status == 200 and response.headers["Content-Length"] == str(len(body))
    return body


def test_every_long_response_has_its_length(server):
    load_sql(server, "CREATE TABLE t AS WITH n(i) AS (VALUES(1) UNION ALL SELECT i + 1 FROM n LIMIT 3000) "
                     "SELECT hex(randomblob(500)) AS x FROM n")
    for params in ["", "fmt=delete", "vacuum", "fmt=sql"]:
        whole = backup(server, params)
        assert get_in_http_1_0(server, "/db/backup?" + params) == whole
        assert gzip.decompress(get_in_http_1_0(server, "/db/backup?compress&" + params)) == whole
    rows = json.loads(get_in_http_1_0(server, "/db/query?q=" + urllib.parse.quote("SELECT x FROM t")))
    assert len(rows["results"][0]["values"]) == 3000
