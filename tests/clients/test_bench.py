"""tools/bench's groups run, report every figure and notice wrong data. Nothing here asserts a speed."""
import argparse
import configparser
import contextlib
import ctypes
import dataclasses
import json
import mmap
import os
import random
import re
import shutil
import signal
import socket
import subprocess
import sys
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path
from unittest import mock
from xml.etree import ElementTree

import pytest

from cluster import LIB, PYTHON, ROOT, SLOW, wait_until
from manual import blocks
from process_tree import is_running, signal_all, tree

BENCHMARK = Path(ROOT) / "tools/dev/benchmark"
BUILD = os.path.dirname(LIB)
sys.path.append(str(BENCHMARK))

# The default of these modules is build/, which the check may still be compiling.
with mock.patch.dict(os.environ, DUST_BUILD=BUILD):
    import everyday
    import flushes
    import hosting
    import libsql
    import litestream
    import over_http
    import peers
    import postgres
    import relay
    import served
    import site_loads
    import sites
    import systems
    import vacuum
    import workloads

PROGRAMS = f"{BUILD}/tools/dev/benchmark"
TIMEOUT_S = 840 * SLOW  # just below the limit of tools/check for one test
pytestmark = pytest.mark.skipif(not os.path.exists(f"{PROGRAMS}/bench-script"), reason="built with -Dbench=false")
needs_postgres = pytest.mark.skipif(not postgres.programs(),
                                    reason="PostgreSQL is not installed (tools/dev/fetch-conda)")


@contextlib.contextmanager
def running_bench(*arguments):
    """If the block ends before the benchmark, as after a timeout, that is killed with all its servers."""
    with subprocess.Popen([PYTHON, "-B", BENCHMARK / "bench.py", *map(str, arguments)], stdout=subprocess.PIPE,
                          stderr=subprocess.STDOUT, text=True, env=dict(os.environ, DUST_BUILD=BUILD)) as process:
        try:
            yield process
        finally:
            stopped = set()
            while process.poll() is None and (found := set(tree(process.pid)) - stopped):
                signal_all(found, signal.SIGSTOP)  # so that none starts another
                stopped |= found
            signal_all(stopped)


def bench(*arguments, status=0):
    with running_bench(*arguments) as process:
        output, _ = process.communicate(timeout=TIMEOUT_S)
    assert process.returncode == status, output
    return output


def measure(folder, *arguments):
    bench("--reps", 1, "--seconds", 0.2, "--dir", folder, "--json", folder / "run.json", *arguments)
    _machine, result = json.loads((folder / "run.json").read_text())
    return result


@pytest.fixture
def reachable_path():
    """Under root, PostgreSQL runs as a user who cannot enter tmp_path."""
    with tempfile.TemporaryDirectory() as folder:
        os.chmod(folder, 0o711)
        yield Path(folder)


@pytest.mark.long
@needs_postgres
def test_transactions_fill_the_page_and_draw_the_chart(reachable_path):
    names = "pgbench,pgbench-speculative,busy,busy-auto"
    result = measure(reachable_path, "transactions", "--writers", 4, "--workloads", names)
    assert len(result["measurements"]) == 2 * (3 + 1 + 3 + 1) + (2 + 1 + 2 + 1)
    for name, measurement in result["measurements"].items():
        waits_ms = 2 * ("2 ms of work" in name) + 5 * ("5 ms round trip" in name) + 3 * ("of 3 ms" in name)
        assert measurement["p50_ms"] > waits_ms, name  # the pause, the relays and the slow flushes are in effect

    page = reachable_path / "page.md"
    page.write_text("Before\n<!-- bench transactions -->\nstale\n<!-- end -->\nAfter\n")
    for _ in range(2):
        assert "| Commits per second" in bench("--show", reachable_path / "run.json", "--page", page)
    text = page.read_text()
    assert text.count("(transactions.svg)") == 1 and "stale" not in text
    assert result["tables"][0][1][2] in text
    assert text.startswith("Before\n") and text.endswith("\nAfter\n")
    assert "pgbench, speculative" in ElementTree.parse(reachable_path / "transactions.svg").getroot().itertext()


@needs_postgres
def test_every_copy_of_postgres_is_checked(reachable_path):
    with contextlib.ExitStack() as stack:
        server = postgres.Postgres(stack, reachable_path, 0, 4)
        workload = workloads.WORKLOADS["read-write"]
        postgres.Pgbench(server, workload, 4).measure(0.2)
        assert [copy.accounts > 0 for copy in workloads.totals(server)] == [True] * 3
        with pytest.raises(systems.Failed, match="wrong data"):
            postgres.Pgbench(server, dataclasses.replace(workload, statements=(workloads.INSERT,)), 4).measure(0.2)


@needs_postgres
def test_every_transaction_inserts_a_new_id(reachable_path):
    workload = workloads.WORKLOADS["look-insert"]
    with contextlib.ExitStack() as stack:
        cluster = workloads.start_cluster(stack, reachable_path, 0)
        for case in [workloads.Case(cluster, workload, [2, 2]),
                     postgres.Pgbench(postgres.Postgres(stack, reachable_path, 0, 4), workload, 4)]:
            case.measure(0.2)
            case.measure(0.2)
            assert case.samples.failures == 0
            assert workloads.totals(case.system)[0].events > 0


@pytest.mark.parametrize("arguments, measurements", [
    (["placement", "--writers", 6], 5 + 2),
    (["lock"], 12),
    (["reads", "--megabytes", 4], 9),
    (["leases", "--writers", 4, "--rtt-ms", 0], 3 + 12),
    (["failover"], 1),
    (["vacuum", "--megabytes", 4], 4),
    (["databases", "--databases", 20], 2 + 3),
    (["changes", "--megabytes", 10, "--writers", 4], 8),
    (["--against", LIB], 12),
    (["--against", LIB, "--parts", "members,create", "--databases", 20, "--writers", 6], 4 + 1),
    (["http"], 3),
    (["--static", os.path.join(BUILD, "dust"), "--writers", 2], 4),
    (["everyday", "--megabytes", 1], 8),
    (["files", "--megabytes", 1, "--databases", 20], 2 + 2),
], ids=["placement", "lock", "reads", "leases", "failover", "vacuum", "databases", "changes", "against",
        "against-parts", "http", "static", "everyday", "files"])
def test_group_reports_its_figures(tmp_path, arguments, measurements):
    assert len(measure(tmp_path, *arguments)["measurements"]) == measurements


@pytest.mark.parametrize("flags, call, is_slow", [
    ("0", "os.fsync(fd)", True),
    ("0", "os.fdatasync(fd)", True),
    ("os.O_DSYNC", "os.pwrite(fd, b'x', 0)", True),
    ("os.O_SYNC", "os.write(fd, b'x')", True),
    ("os.O_DSYNC", "os.pwritev(fd, [b'x'], 0)", True),
    ("0", "os.pwritev(fd, [b'x'], 0, os.RWF_DSYNC)", True),
    ("0", "os.pwrite(fd, b'x', 0)", False),
])
def test_every_kind_of_flush_is_slowed_and_a_plain_write_is_not(tmp_path, flags, call, is_slow):
    program = (f"import os, time; fd = os.open('file', os.O_CREAT | os.O_WRONLY | {flags}); begun = time.monotonic();"
               f"{call}; print(time.monotonic() - begun)")
    seconds = subprocess.check_output([PYTHON, "-c", program], cwd=tmp_path,
                                      env=flushes.slow_flushes(BUILD, tmp_path, 1000))
    assert (float(seconds) >= 1) == is_slow


def test_disk_space_counts_each_deleted_file_once(tmp_path):
    def mebibytes():
        return round(vacuum.disk_bytes(os.getpid(), str(tmp_path / "app.db")) / 2**20 - before)

    before = vacuum.disk_bytes(os.getpid(), str(tmp_path / "app.db")) / 2**20
    (tmp_path / "app.db-dust/raft").mkdir(parents=True)
    for name in "app.db", "app.db-wal", "app.db-dust/raft/log-1", "other.db":
        (tmp_path / name).write_bytes(os.urandom(1 << 20))
    assert mebibytes() == 3
    with tempfile.TemporaryFile(dir=tmp_path, buffering=0) as scratch:
        scratch.write(os.urandom(4 << 20))
        assert mebibytes() == 7
        libc = ctypes.CDLL(None)  # Python's own mmap would keep a descriptor
        libc.mmap.restype = ctypes.c_void_p
        size = ctypes.c_size_t(4 << 20)
        address = libc.mmap(None, size, mmap.PROT_READ, mmap.MAP_SHARED, scratch.fileno(), ctypes.c_long(0))
        assert mebibytes() == 7
    assert mebibytes() == 7
    libc.munmap(ctypes.c_void_p(address), size)
    assert mebibytes() == 3


@pytest.mark.long
def test_uploads(tmp_path):
    result = measure(tmp_path, "uploads", "--megabytes", 1, "--databases", 20)
    assert [len(table) for table in result["tables"]] == [4, 4]
    assert "A file of 2 MiB" in result["text"] and "is on all members" in result["text"]


def test_peers_are_measured_or_left_out(tmp_path):
    result = measure(tmp_path, "peers", "--writers", 2)
    heading, *rows = result["tables"][0]
    assert [row[0] for row in rows] == ["1 client", "2 clients"]
    for name, (program, _) in peers.PEERS.items():
        has_column = any(re.fullmatch(rf"{name} \d+\.\d+\S*", column) for column in heading)
        assert has_column == bool(shutil.which(program))
        assert (f"{name} is left out" in result["text"]) != has_column


def test_litestream_is_measured_or_left_out(tmp_path):
    result = measure(tmp_path, "litestream", "--megabytes", 1)
    heading, *rows = result["tables"][0]
    assert len(rows) == 5
    assert ("Litestream is left out" in result["text"]) != bool(re.fullmatch(r"Litestream \d+\.\d+\S*", heading[-1]))


def test_wrong_data_in_a_member_or_an_archive_is_noticed(tmp_path):
    archiver = litestream.Archiver("dust", everyday.DUST, "")
    with contextlib.ExitStack() as stack:
        path = workloads.start_cluster(stack, tmp_path, 0, members=1).path(0)
        everyday.command_seconds(*archiver.follow(path, tmp_path / "archive", once=True))
        for check in partial(everyday.expect_value, path), partial(archiver.restore_seconds, tmp_path / "archive"):
            check("SELECT count(*) FROM tills", "11")
            with pytest.raises(systems.Failed, match="wrong data"):
                check("SELECT count(*) FROM tills", "12")


def test_all_fills_a_page_with_only_the_groups_that_it_shows(tmp_path):
    page = tmp_path / "page.md"
    page.write_text("<!-- bench builtin -->\nstale\n<!-- end -->\n")
    assert measure(tmp_path, "all", "--megabytes", 5, "--page", page)["group"] == "builtin"
    assert "Static program: scan" in page.read_text() and "stale" not in page.read_text()


def test_a_run_of_some_groups_leaves_the_rest_of_the_page(tmp_path):
    page = tmp_path / "page.md"
    others = "<!-- bench machine -->\nformer conditions\n<!-- end -->\n<!-- bench lock -->\nformer\n<!-- end -->\n"
    page.write_text(others + "<!-- bench failover -->\nstale\n<!-- end -->\n")
    measure(tmp_path, "failover", "--page", page)
    text = page.read_text()
    assert text.startswith(others) and "no commit fails" in text and "stale" not in text


def test_a_timeout_stops_the_servers(tmp_path):
    with pytest.raises(subprocess.TimeoutExpired):
        with running_bench("http", "--seconds", 3600, "--dir", tmp_path) as process:
            wait_until("the members have started", lambda: len(tree(process.pid)) > 3, TIMEOUT_S / SLOW)
            started = tree(process.pid)
            process.communicate(timeout=0)
    wait_until("they have gone", lambda: not any(map(is_running, started)))


def test_gitea_has_the_settings_of_the_recipe():
    page = Path(ROOT, "docs/recipes.md").read_text()
    recipe = configparser.ConfigParser()
    recipe.read_string(next(block.text for block in blocks(page) if block.heading == "Gitea"))
    database = sites.GITEA_SQLITE.format(path=recipe["database"]["PATH"])
    measured = configparser.ConfigParser()
    measured.read_string(sites.GITEA_SETTINGS.format(database=database, port=3000))
    for offline_and_quiet in "server", "cron.update_checker", "log":
        measured.remove_section(offline_and_quiet)
    assert measured == recipe


@pytest.mark.parametrize("parts, rows", [
    ("gitea,django,static,clients,far", [6, 8]), ("gitea", [4]), ("static", [3]), ("clients", [2]), ("far", [3]),
    ("django,far", [2, 2]), ("gitea,clients", [4, 1]),
])
def test_parts_choose_the_rows_of_the_applications(parts, rows):
    plans = site_loads.rounds(parts.split(","))
    found = {(site_loads.title_of(plan, load), system): workloads.Samples([1])
             for plan in plans for load in plan.loads for system in load.systems}
    assert [len(table) - 1 for table in site_loads.tables(plans, found)] == rows


@pytest.mark.skipif(not (shutil.which("gitea") or Path(ROOT, "build/gitea/bin/gitea").exists()),
                    reason="Gitea is not installed (tools/dev/fetch-conda)")
@pytest.mark.parametrize("system", [
    pytest.param(site_loads.PLAIN, id="plain"),
    pytest.param(site_loads.DUST, id="dust"),
    pytest.param(site_loads.STATIC, id="static"),
    pytest.param(site_loads.POSTGRES, id="postgres", marks=needs_postgres),
])
def test_gitea_runs(reachable_path, monkeypatch, system):
    """The preparation includes a push, which is too costly to repeat."""
    monkeypatch.setattr(systems, "PATIENCE_S", TIMEOUT_S)
    loads = [site_loads.Load(title, (system,)) for title in (sites.Gitea.PAGE, sites.Gitea.LIST, sites.Gitea.ISSUE)]
    options = argparse.Namespace(reps=1, seconds=0.01, rtt_ms=None)
    found = site_loads.run_round(options, str(reachable_path), site_loads.Round(sites.Gitea, loads))
    assert [samples.transactions > 0 for samples in found.values()] == [True] * 3


@needs_postgres
def test_django_runs_on_every_system(reachable_path):
    result = measure(reachable_path, "applications", "--parts", "django", "--seconds", 0.02)
    assert len(result["measurements"]) == 2 * 3
    assert all(measurement["transactions"] > 0 for measurement in result["measurements"].values())


def test_a_write_that_the_members_lack_stops_the_applications(reachable_path):
    with hosting.own_network(), contextlib.ExitStack() as stack:
        site = sites.Django(hosting.Replicated(stack, reachable_path, 0), clients=2)
        site.prepare()
        site_loads.Clients(site.host, site.requests()[site.WRITE], 2).measure(0.01)
        site.check()
        site.deposits += 1
        with pytest.raises(systems.Failed, match="wrong data"):
            site.check()


@pytest.mark.long
def test_django_sees_no_locked_database_with_immediate_transactions(tmp_path):
    immediate = measure(tmp_path, "django")["measurements"]["dust, `transactions=immediate`; Django"]
    assert immediate["requests"] > 0
    assert immediate["failures"] == 0


def test_http_notices_a_lost_row_and_a_failed_request(tmp_path):
    with contextlib.ExitStack() as stack:
        cluster = served.Served(tmp_path)
        stack.callback(cluster.end)
        cluster.start()
        connection = stack.enter_context(served.connect(cluster.targets[0]))
        inserts = over_http.Requests(cluster, "insert", 4)
        inserts.measure(0.2)
        rows = cluster.rows
        assert rows >= 2
        over_http.check_rows(cluster)

        served.request(connection, "/db/execute", "UPDATE foo SET name = 'twice' WHERE id <= 2")
        with pytest.raises(systems.Failed, match=rf"{rows} rows were acknowledged, but the members have \[{rows - 1},"):
            over_http.check_rows(cluster)

        served.request(connection, "/db/execute", "DROP TABLE foo")
        inserts.measure(0.2)
        assert cluster.rows == rows and inserts.samples.failures > 0
        assert "no such table: foo" in inserts.samples.failure


@needs_postgres
def test_libsql_is_compared_with_the_other_routes_and_with_postgres(reachable_path):
    result = measure(reachable_path, "libsql", "--rtt-ms", 5)
    assert [len(table) - 1 for table in result["tables"]] == [6, 2]
    round_trips = {"dust": 1, "PostgreSQL": 4}  # wrk times a request, and pgbench a transaction
    for system, count in round_trips.items():
        assert result["measurements"][f"5 ms round trip, 1 client; {system}"]["p50_ms"] > 5 * count


def test_libsql_notices_a_transaction_without_its_effect(tmp_path):
    with contextlib.ExitStack() as stack:
        cluster = libsql.start_dust(stack, tmp_path)
        with served.connect(cluster.leader()) as connection:
            served.request(connection, "/db/execute",
                           "CREATE TRIGGER lose BEFORE UPDATE ON accounts BEGIN SELECT RAISE(IGNORE); END")
        with pytest.raises(systems.Failed, match="wrong data"):
            libsql.Transactions(cluster, cluster.leader(), 2).measure(0.2)


def test_first_sample_of_a_system_does_not_count(tmp_path):
    with contextlib.ExitStack() as stack:
        plain = workloads.start_plain(stack, tmp_path)
        cases = {(name, "plain"): workloads.Case(plain, workloads.WORKLOADS[name], [1])
                 for name in ("blind", "returning")}
        report = workloads.measure_in_turn(cases, 0.05, 3)
    assert [len(measurement["rates"]) for measurement in report.measurements.values()] == [3, 3]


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
        port = int(listen.partition(":")[2])
        near = stack.enter_context(socket.create_connection(("127.0.0.1", port), timeout=60 * SLOW))
        far = stack.enter_context(server.accept()[0])
        far.settimeout(60 * SLOW)
        begun = time.monotonic()
        stack.enter_context(ThreadPoolExecutor(1)).submit(lambda: (near.sendall(data), near.close()))
        first = far.recv(1)
        assert time.monotonic() - begun >= 0.099
        assert first + far.makefile("rb").read() == data


@pytest.mark.parametrize("arguments, message", [
    (["--rtt-ms", "-1"], "from 0 to 200"),
    (["writers"], "unknown group 'writers'"),
    (["recovery", "--page", Path(ROOT) / "docs" / "performance.md"], "shows none of the groups"),
    (["--workloads", "tpcc"], "unknown workload 'tpcc'"),
    (["against"], "needs --against"),
    (["--against", "missing.so"], "no such file or commit"),
    (["--show", __file__], "needs a file that --json wrote"),
])
def test_bad_arguments_are_explained(arguments, message):
    assert message in bench(*arguments, status=2)
