"""--probe tells a load balancer where the application runs, and serves nothing that holds data."""
import http.client
import signal
import socket

import pytest

from cluster import DUST, SLOW, address, wait_until
from machines import Machine, Site
from pause_machines import PauseSite

CLOSED = ["/db/query?q=SELECT+1", "/db/execute", "/db/request", "/db/sql", "/db/backup", "/db/load", "/boot",
          "/changes", "/databases", "/x/db", "/app.db/readyz", "/app.db/db/query", "/status", "/nodes", "/leader",
          "/remove", "/snapshot", "/reap", "/console", "/console/", "/debug/pprof/", "/metrics/../status"]


def ask(where, path="/", method="GET"):
    """Returns the status and the body, or (None, "") while nothing listens."""
    connection = http.client.HTTPConnection(where, timeout=30 * SLOW)
    try:
        connection.request(method, path, headers={"Host": "balancer.example"} if path == "/" else {})
        reply = connection.getresponse()
        return reply.status, reply.read().decode()
    except ConnectionError:
        return None, ""
    finally:
        connection.close()


def await_answer(where, status, text):
    wait_until(f"{status} {text}", lambda: (answer := ask(where))[0] == status and text in answer[1])


def metric_names(where):
    return {line.split()[2] for line in ask(where, "/metrics")[1].splitlines() if line.startswith("# TYPE")}


def test_a_served_member_beside_http(box):
    with Site(box, "ab") as (a, b):
        probe, api = address(), address()
        (a.folder / "flags").write_text(f"--probe {probe}\n--http {api}\n")
        a.spawn(DUST, "serve", "app.db", *a.member_flags(), "--config", "./flags",
                "--archive", "file://" + a.file("private-name"))
        await_answer(probe, 503, "starting")
        assert ask(probe, "/livez")[0] == 200
        b.spawn(DUST, "serve", "app.db", *b.member_flags())
        await_answer(probe, 200, "ready")
        assert ask(probe, "/", "HEAD") == (200, "") and ask(probe, "/", "POST")[0] == 405
        assert ask(probe, "/readyz") == ask(api, "/readyz") and ask(probe, "/livez") == ask(api, "/livez")
        for path in CLOSED:
            assert {ask(probe, path, method)[0] for method in ("GET", "POST", "PUT", "DELETE")} == {404}, path
        wait_until("the archive is listed", lambda: "private-name" in ask(api, "/metrics")[1])
        assert metric_names(probe) == metric_names(api) and "private-name" not in ask(probe, "/metrics")[1]
        assert api in ask(api, "/nodes")[1] and probe not in ask(api, "/nodes")[1]
        b.kill()
        await_answer(probe, 503, "not ready")
        assert "dust_role" in metric_names(probe)
        assert a.stop() == 0


def test_bad_addresses(box):
    m = Machine(box, "a")
    with socket.create_server(("127.0.0.1", 0)) as taken:
        for value, text in (f"127.0.0.1:{taken.getsockname()[1]}", "already in use"), ("9000x", "is not HOST:PORT"):
            for command in ["serve", "app.db"], ["run", "--db", "app.db"]:
                program = ["--", "touch", "ran"] if "run" in command else []
                done = m.attempt(DUST, *command, *m.member_flags(), "--probe", value, *program)
                assert done.returncode != 0 and "--probe" in done.stderr and text in done.stderr, done
    assert not list(m.folder.iterdir())


@pytest.mark.second
def test_only_the_machine_with_the_application_answers_200(box):
    with PauseSite(box, 3) as site:
        probes = {m: address() for m in site}
        for m in site:
            m.flags = ["--probe", probes[m]]
        holder = site.form()
        await_answer(probes[holder], 200, "runs on this machine")
        assert [ask(probes[m])[0] for m in site if m is not holder] == [503, 503]

        holder.dust("pause")
        await_answer(probes[holder], 503, "paused")
        assert all(ask(probes[m])[0] == 503 and "dust_role" in metric_names(probes[m]) for m in site)
        holder.dust("resume")
        site.next_start()
        await_answer(probes[holder], 200, "runs on this machine")

        holder.process.p.send_signal(signal.SIGSTOP)
        site.next_start()
        await_answer(probes[site.holder], 200, "runs on this machine")
        holder.process.p.send_signal(signal.SIGCONT)
        assert ask(probes[holder])[0] == 503

        for m in site:
            if m is not site.holder:
                m.kill()
        await_answer(probes[site.holder], 503, "")


def test_the_answer_follows_the_health_check(box):
    m, probe = Machine(box, "a"), address()
    m.spawn(DUST, "run", "--db", "app.db", *m.member_flags(), "--health", "test -e healthy", "--", "sleep", "1000",
            env={"DUST_PROBE": probe})
    await_answer(probe, 503, "is starting")
    (m.folder / "healthy").touch()
    await_answer(probe, 200, "runs")
    (m.folder / "healthy").unlink()
    await_answer(probe, 503, "failing")
    assert "DUST_PROBE" not in m.log()
    m.kill()


def test_a_program_without_a_lock_or_a_check(box):
    m, probe = Machine(box, "a"), address()
    m.spawn(DUST, "run", "--db", "app.db", *m.member_flags(), "--probe", probe, "--", "sleep", "1000")
    await_answer(probe, 200, "runs")
    assert "dust_role" in metric_names(probe)
    m.kill()
