"""/metrics, and the alert rules in tools/dev/packaging/deploy."""
import os
import re
import shutil
import subprocess

import pytest

from cluster import ROOT, SLOW, Process, free_port, wait_until
from tool import DUST


@pytest.fixture
def promtool():
    """Runs it, and returns what it has printed."""
    path = shutil.which("promtool") or shutil.which(os.path.join(ROOT, "build", "promtool"))
    if path is None:
        pytest.skip("promtool is missing: run tools/dev/fetch-promtool")

    def run(*args, stdin=""):
        done = subprocess.run([path, *args], input=stdin, capture_output=True, text=True, timeout=120 * SLOW)
        assert done.returncode == 0, done.stdout + done.stderr
        return done.stdout + done.stderr
    return run


def samples(server):
    lines = [line.rsplit(" ", 1) for line in server.get("/metrics").text.splitlines() if not line.startswith("#")]
    assert len(dict(lines)) == len(lines), "a series appears twice"
    return {series: float(value) for series, value in lines}


def of_member(name, status):
    return '%s{member="%d",address="%s"}' % (name, status["id"], status["address"])


def buckets(found, prefix):
    pairs = [(float(series.split('le="')[1][:-2]), n) for series, n in found.items() if series.startswith(prefix)]
    bounds, counts = zip(*pairs)
    assert list(bounds) == sorted(set(bounds)) and list(counts) == sorted(counts) and bounds[-1] == float("inf")
    return pairs


def alert_rules():
    with open(os.path.join(ROOT, "tools/dev/packaging", "deploy", "prometheus-alerts.yaml")) as file:
        return file.read()


def test_values(box, server):
    client = box.member("client", path=server.path).again()
    client.sql("CREATE TABLE t(x)")
    for i in range(9):
        client.sql("INSERT INTO t VALUES(?)", i)
    assert [server.get(path).status for path in ("/ping", "/ping", '/no"such\\route')] == [200, 200, 404]
    wait_until("they are counted", lambda: 'dust_http_requests_total{route="other",code="404"}' in samples(server))
    assert server.get("/metrics").headers["Content-Type"] == "text/plain; version=0.0.4; charset=utf-8"
    found, status = samples(server), client.status()
    metrics = dict(client.sql("SELECT name, value FROM dust_metrics"))

    assert found['dust_info{member="%(id)d",address="%(address)s",version="%(version)s"}' % status] == 1
    assert [name for name, n in found.items() if name.startswith("dust_role") and n] == ['dust_role{role="leader"}']
    assert found["dust_has_leader"] == found[of_member("dust_member_up", status)] == 1
    assert found["dust_commits_total"] == found["dust_commit_duration_seconds_count"] == 10
    assert found["dust_raft_applied_index"] == status["index"]
    assert found["dust_database_size_bytes"] == 2 * status["page_size"]
    assert found["dust_commit_duration_seconds_sum"] == pytest.approx(metrics["commit_us_sum"] / 1e6)
    for bound, count in buckets(found, "dust_commit_duration_seconds_bucket"):
        assert (count == 10) == (metrics["commit_us_max"] / 1e6 < bound)

    assert found['dust_http_requests_total{route="/ping",code="200"}'] == 2
    assert buckets(found, 'dust_http_request_duration_seconds_bucket{route="/ping"')[-1][1] == 2
    assert found['dust_http_request_duration_seconds_count{route="/ping"}'] == 2
    assert found["dust_http_connections"] >= 1 and found["dust_http_requests_in_flight"] >= 1


def test_every_counter_is_served(server):
    """So that a new row of dust_metrics is not forgotten."""
    rows = [name for name in server.get("/status?key=dust.metrics").json if "_us_" not in name]
    types = re.findall(r"^# TYPE dust_(?!http_)\w+ (\w+)$", server.get("/metrics").text, re.MULTILINE)
    assert types.count("histogram") == len([name for name in rows if name.endswith("_count")])
    rows.remove("locks_held")  # a gauge, dust_lock_held, has a line for each lock
    assert types.count("histogram") + types.count("counter") == len(rows)


def test_members_die(servers):
    a, b, c = servers
    dead = a.get("/status?key=dust.status").json
    up = of_member("dust_member_up", dead)
    wait_until("it is up", lambda: samples(b).get(up) == 1 and of_member("dust_member_lag_entries", dead) in samples(b))
    changes = samples(b)["dust_leader_changes_total"]
    a.kill9()
    wait_until("it is down", lambda: all(samples(s).get(up) == 0 and samples(s)["dust_has_leader"] for s in (b, c)))
    found = samples(b)
    assert found["dust_leader_changes_total"] > changes
    assert 1 < found[of_member("dust_member_last_contact_seconds", dead)] < 600
    c.kill9()
    wait_until("there is no leader", lambda: samples(b)["dust_has_leader"] == 0)
    assert samples(b)["dust_http_queued_writes"] == 0
    for _ in range(5):
        assert b.post("/db/execute?queue&noleader", ["CREATE TABLE IF NOT EXISTS t(x)"]).status == 200
    assert 1 <= samples(b)["dust_http_queued_writes"] <= 5


def test_a_member_whose_files_were_moved_still_reports(server):
    os.rename(server.path, server.path + ".moved")
    wait_until("it is offline", lambda: samples(server)['dust_role{role="recovering"}'] == 1)
    assert server.get("/status?key=store.ready").json is False
    reply = server.get("/readyz")
    assert reply.status == 503 and reply.text.startswith("[+]node ok\n[+]store not ready: ")


def test_promtool_accepts_the_metrics(servers, promtool):
    for server in servers:
        for path in ("/status", "/nothing", "/metrics"):
            server.get(path)
        assert promtool("check", "metrics", stdin=server.get("/metrics").text) == ""


def test_promtool_accepts_the_alert_rules(box, promtool):
    with open(box.path("rules.yml"), "w") as file:
        file.write(alert_rules())
    assert "SUCCESS: 12 rules found" in promtool("check", "rules", "--lint-fatal", box.path("rules.yml"))


@pytest.mark.short
def test_the_alert_rules_use_metrics_that_are_served(box, server):
    Process(box, [DUST, "run", "--db", server.path, "--restart", "--webhook", f"http://127.0.0.1:{free_port()}/",
                  "--", "cat"])
    for name in 'dust_program_up{name="cat"}', "dust_change_feed_up", "dust_webhook_up":
        wait_until(name, lambda: samples(server).get(name) == 1)
    found = samples(server)
    used = set(re.findall(r"dust_\w+(?:{.*?})?", alert_rules()))
    assert len(used) >= 8
    assert found['dust_findings{check="no_archive",level="advice"}'] == 1
    used = {"dust_findings" if name.startswith("dust_findings{level=") else name for name in used}
    assert used <= set(found) | {series.partition("{")[0] for series in found}
