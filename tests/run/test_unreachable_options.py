"""An option that cannot reach a way in is named when the program starts, whatever its form. The program still runs."""
import subprocess

import pytest

import tool
from cluster import LIB, SHELL, SLOW, address, child_env
from programs import said, through_view
from services import Served

SERVICES = {"DUST_ARCHIVE": "file:///nonexistent/archive", "DUST_CHANGES": "1", "DUST_WEBHOOK": "http://127.0.0.1:1/",
            "DUST_HTTP": "127.0.0.1:1"}


def log_of_shell(box, env, prefix=()):
    """SQLite's log, of a program that loads dust and writes to a new member."""
    script = f".log stderr\n.load {LIB}\n.open app.db\nCREATE TABLE t(x);\nSELECT dust_id();\n"
    done = subprocess.run([*prefix, SHELL, "-bail"], input=script, cwd=box.dir, capture_output=True, text=True,
                          env=child_env({"DUST_DB": "app.db", "DUST_BIND": address(), **env}), timeout=60 * SLOW)
    assert (done.returncode, done.stdout) == (0, "1\n"), done.stderr
    return done.stderr


@pytest.mark.parametrize("name", SERVICES)
def test_a_program_that_loads_dust_is_told_that_it_runs_no_service(box, name):
    assert log_of_shell(box, {name: SERVICES[name]}).count(name + " has no effect on a program that loads dust") == 1


def test_the_commands_that_run_a_service_take_its_variable_without_a_warning(box):
    env = {"DUST_ARCHIVE": "file://" + box.path("archive"), "DUST_CHANGES": "1"}
    assert "no effect" not in Served(box, "served", env=env).log()
    assert "no effect" not in log_of_shell(box, {"DUST_CHANGES": "1"}, [tool.DUST, "run", "--"])


def test_a_lock_in_a_variable_is_answered_with_the_flag(box):
    assert "dust run --lock NAME" in log_of_shell(box, {"DUST_LOCK": "app"})
    assert "dust run --lock NAME" in tool.run("run", "--", "false", env={"DUST_LOCK": "app"}, code=1)


@pytest.mark.parametrize("flags, env, named", [
    (["--consistency", "stale"], {}, "--consistency"), ([], {"DUST_CONSISTENCY": "fresh"}, "--consistency"),
    (["--speculative-reads"], {}, "--speculative-reads"), (["--consistency", "linearizable"], {}, None)])
def test_the_http_server_names_what_its_requests_do_not_get(box, flags, env, named):
    warnings = [line for line in Served(box, "a", "--http", address(), *flags, env=env).stderr if "no effect" in line]
    assert [f"{named} has no effect on HTTP requests" in line for line in warnings] == ([True] if named else [])


def test_the_view_names_each_of_dusts_uri_parameters_once(box):
    member = box.member("m").create()
    member.sql("CREATE TABLE t(x)")
    program = through_view(box)
    for query in ["", "mode=rw&_txlock=consistency", "consistency=linearizable",
                  "empty=&consistency=fresh&transactions=auto"]:
        program.open(f"file:{member.path}?{query}", uri=True)
        program.sql("INSERT INTO t VALUES(1)")
        program.close()
    said(program, "the URI parameter transactions has no effect on a program with its own SQLite")
    assert len(program.stderr) == 2 and "the URI parameter consistency has no effect" in program.stderr[0]
    assert member.one("SELECT count(*) FROM t") == 4
