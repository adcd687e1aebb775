"""dust on a kernel whose pages have 16 or 64 KiB, as many on Arm do. large_pages.c applies such a kernel's rules."""
import http.client
import json
import os
import subprocess

import pytest

from cluster import PYTHON, SLOW, address, wait_until
from tool import Serve, run

FILL = ("WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < ?) "
        "INSERT INTO t(x) SELECT randomblob(10000) FROM n")


class Kernel:
    def __init__(self, box, page_bytes):
        self.log, library = box.path("calls"), box.path("large_pages.so")
        open(self.log, "w").close()
        subprocess.run(["cc", "-shared", "-fPIC", "-D_GNU_SOURCE", "-DPAGE_BYTES=%d" % page_bytes,
                        '-DLOG_PATH="%s"' % self.log, "-o", library,
                        os.path.join(os.path.dirname(__file__), "large_pages.c")], check=True)
        self.env = {"LD_PRELOAD": library}

    def calls(self, outcome):
        with open(self.log) as f:
            return [line.split()[0] for line in f if line.endswith(outcome + "\n")]


@pytest.fixture(params=[16384, 65536])
def kernel(box, request):
    k = Kernel(box, request.param)
    yield k
    assert k.calls("refused") == []


def test_client_processes_large_transactions_and_a_takeover(box, kernel):
    host, other = box.cluster(2, env=kernel.env)
    client = box.member("client", path=host.path, env=kernel.env).again()
    client.sql("CREATE TABLE t(x)")
    client.sql(FILL, 3000)  # it needs scratch files, and spills the log
    box.same_files(host, other)
    assert "madvise" in kernel.calls("ok")

    def has_shrunk():
        host.sql("UPDATE t SET x = randomblob(10) WHERE rowid = 1")
        host.checkpoint()
        return "punch" in kernel.calls("ok")

    wait_until("the page store gives blocks back", has_shrunk)
    host.sql(FILL, 1000)  # and it grows again
    assert client.one("SELECT count(*) FROM t") == 4000
    host.kill9()
    client.sql("INSERT INTO t VALUES(1)")
    box.same_files(client, other)
    assert other.one("PRAGMA integrity_check") == "ok"


def test_http_the_feed_and_the_view(box, kernel):
    path, listen = box.path("a.db"), address()
    serve = Serve(path, "--bind", address(), "--http", listen, "--changes", env=kernel.env).ready()
    try:
        run("sql", "CREATE TABLE t(x)", path, env=kernel.env)
        connection = http.client.HTTPConnection(listen, timeout=60 * SLOW)
        mapped_body = json.dumps([["INSERT INTO t VALUES(?)", "x" * 3000001]])
        connection.request("POST", "/db/execute", mapped_body)
        assert json.load(connection.getresponse())["results"][0]["rows_affected"] == 1
        program = """if True:
            import sqlite3, sys
            db = sqlite3.connect(sys.argv[1], isolation_level=None)
            db.execute("PRAGMA journal_mode=WAL")
            db.execute(sys.argv[2], (4000,))  # more frames than two blocks of the WAL index have
            print(db.execute("SELECT count(*) FROM t").fetchone()[0])
            """
        assert run("run", "--builtin-sqlite", "--db", path, "--", PYTHON, "-c", program, path, FILL,
                   env=kernel.env) == "4001\n"
        assert "4001" in run("sql", "SELECT count(*) FROM t", path, env=kernel.env)
    finally:
        serve.end()
