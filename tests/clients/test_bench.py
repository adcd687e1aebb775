"""tools/bench's groups run, report every figure and notice wrong data. Nothing here asserts a speed."""
import contextlib
import dataclasses
import json
import os
import random
import shutil
import socket
import subprocess
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from xml.etree import ElementTree

import pytest

from cluster import LIB, PYTHON, ROOT

BENCHMARK = Path(ROOT) / "tools/dev/benchmark"
BUILD = os.path.dirname(LIB)
sys.path.append(str(BENCHMARK))

import over_http  # noqa: E402
import relay  # noqa: E402
import served  # noqa: E402
import systems  # noqa: E402
import workloads  # noqa: E402

PROGRAMS = f"{BUILD}/tools/dev/benchmark"
pytestmark = pytest.mark.skipif(not os.path.exists(f"{PROGRAMS}/bench-script"), reason="built with -Dbench=false")
needs_http = pytest.mark.skipif(not os.path.exists(f"{PROGRAMS}/bench-http"), reason="built without http-parser")
needs_etcd = pytest.mark.skipif(not os.path.exists(f"{PROGRAMS}/bench-etcd") or not shutil.which("etcd"),
                                reason="tools/bench has not installed etcd and its client")


def bench(*arguments, status=0):
    done = subprocess.run([PYTHON, "-B", BENCHMARK / "bench.py", *map(str, arguments)], text=True, capture_output=True,
                          env=dict(os.environ, DUST_BUILD=BUILD), timeout=300)
    assert done.returncode == status, done.stdout + done.stderr
    return done.stdout + done.stderr


def measure(folder, *arguments):
    bench("--reps", 1, "--seconds", 0.2, "--dir", folder, "--json", folder / "run.json", *arguments)
    result, = json.loads((folder / "run.json").read_text())
    return result


def test_transactions_fill_the_page_and_draw_the_chart(tmp_path):
    result = measure(tmp_path, "transactions")
    assert len(result["measurements"]) == 4 + 6 * 3
    assert all(measurement["p50_ms"] > 0 for measurement in result["measurements"].values())
    assert len(result["targets"]) == 9

    page = Path(shutil.copy(Path(ROOT) / "docs" / "performance.md", tmp_path))
    last_section = page.read_text().rpartition("\n## ")[2]
    for _ in range(2):
        assert "| Commits per second" in bench("--show", tmp_path / "run.json", "--page", page)
    assert page.read_text().count("(transactions.svg)") == 1
    assert result["tables"][0][1][1] in page.read_text()
    assert page.read_text().endswith(last_section)
    assert "pgbench, speculative" in ElementTree.parse(tmp_path / "transactions.svg").getroot().itertext()


@pytest.mark.parametrize("arguments, measurements, targets", [
    (["spread", "--writers", 6, "--workloads", "returning,pgbench"], 6, 0),
    (["light", "--rtt-ms", 2], 2, 1),
    (["vacuum", "--megabytes", 4], 4, 2),
    (["--against", LIB], 8, 4),
], ids=["spread", "light", "vacuum", "against"])
def test_group_reports_its_figures(tmp_path, arguments, measurements, targets):
    result = measure(tmp_path, *arguments)
    assert (len(result["measurements"]), len(result["targets"])) == (measurements, targets)


def test_django_sees_no_locked_database_with_immediate_transactions(tmp_path):
    immediate = measure(tmp_path, "django")["measurements"]["dust, `transactions=immediate`"]
    assert immediate["requests"] > 0
    assert immediate["failures"] == 0


@needs_http
@needs_etcd
def test_http_is_compared_with_etcd_and_fills_the_page(tmp_path):
    result = measure(tmp_path, "http")
    assert len(result["measurements"]) == 5 * 2 + 2
    assert all(runs[0]["count"] > 0 for runs in result["measurements"].values())
    assert len(result["targets"]) == 3

    page = Path(shutil.copy(Path(ROOT) / "docs" / "performance.md", tmp_path))
    bench("--show", tmp_path / "run.json", "--page", page)
    assert result["tables"][0][2][1] in page.read_text()


@needs_http
def test_http_notices_a_lost_row_and_a_failed_request(tmp_path):
    with contextlib.ExitStack() as stack:
        cluster = served.Served(tmp_path)
        stack.callback(cluster.end)
        cluster.start()
        connection = stack.enter_context(served.connect(cluster.workers[0].target))
        inserts = over_http.Load("insert", 4, "count=10", idle=20)
        assert over_http.run(cluster, inserts, 1)["rows"] == 40
        over_http.check_rows(cluster)

        served.request(connection, "/db/execute", "UPDATE foo SET name = 'twice' WHERE id <= 2")
        with pytest.raises(systems.Failed, match=r"40 rows were acknowledged, but the members have \[39, 39, 39\]"):
            over_http.check_rows(cluster)

        served.request(connection, "/db/execute", "DROP TABLE foo")
        figures = over_http.run(cluster, inserts, 1)
        assert (figures["rows"], figures["errors"]) == (0, 40)
        assert "no such table: foo" in figures["why"]


def test_older_groups_take_a_round_trip(tmp_path):
    bench("returning", "--systems", "dust 3", "--rtt-ms", 4, "--reps", 1, "--seconds", 0.1, "--dir", tmp_path,
          "--json", tmp_path / "run.json")
    lone_writer = json.loads((tmp_path / "run.json").read_text())[0]["systems"]["dust 3"]
    assert lone_writer["p50"] >= 3900  # a commit cannot be quicker than the round trip


@pytest.mark.parametrize("name, statements, message", [
    ("read-write", ("UPDATE accounts SET balance = 0 WHERE id = ?1",), "wrong data"),
    ("pgbench", workloads.PGBENCH[:4] + workloads.PGBENCH[5:], "wrong data"),
    ("returning", (workloads.INSERT + " RETURNING id - 1",), "RETURNING gave ids"),
])
def test_wrong_data_stops_the_run(tmp_path, monkeypatch, name, statements, message):
    faulty = dataclasses.replace(workloads.WORKLOADS[name], statements=statements)
    monkeypatch.setitem(workloads.WORKLOADS, name, faulty)
    with contextlib.ExitStack() as stack, pytest.raises(systems.Failed, match=message):
        workloads.Case(workloads.start_plain(stack, tmp_path), faulty, [1]).measure(0.1)


def test_relay_delays_and_delivers_everything_before_it_closes():
    data = random.Random(1).randbytes(40 << 20)  # more than the relay queues
    listen = systems.address()
    systems.release()
    with socket.create_server(("127.0.0.1", 0)) as server, contextlib.ExitStack() as stack:
        stack.callback(relay.Relay(BUILD, listen, f"127.0.0.1:{server.getsockname()[1]}", 200).end)
        near = stack.enter_context(socket.create_connection(("127.0.0.1", int(listen.partition(":")[2])), timeout=60))
        far = stack.enter_context(server.accept()[0])
        far.settimeout(60)
        begun = time.monotonic()
        stack.enter_context(ThreadPoolExecutor(1)).submit(lambda: (near.sendall(data), near.close()))
        first = far.recv(1)
        assert time.monotonic() - begun >= 0.099
        assert first + far.makefile("rb").read() == data


@pytest.mark.parametrize("arguments, message", [
    (["--rtt-ms", "-1"], "from 0 to 200"),
    (["--rtt-ms", "5", "join"], "does not apply to the group 'join'"),
    (["--workloads", "tpcc"], "unknown workload 'tpcc'"),
    (["against"], "needs --against"),
    (["--against", "missing.so"], "no such file"),
    (["--show", __file__], "needs a file that --json wrote"),
])
def test_bad_arguments_are_explained(arguments, message):
    assert message in bench(*arguments, status=2)
