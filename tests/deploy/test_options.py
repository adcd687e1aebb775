"""Every option as a URI parameter, a DUST_ variable and a flag; the options that a member keeps; and the warnings."""
import os
import signal
import subprocess

import pytest

from cluster import LIB, PYTHON, SHELL, SLOW, address, child_env, wait_until
from tool import DUST, Serve, as_json, run, sql, status

KEPT = {"consistency": "linearizable", "statements": "off"}
INVALID = {"bind": "a b", "advertise": "10.0.0.1:x", "join": "10.0.0.1:99999", "bootstrap_expect": "three",
           "role": "king", "refetch": "2", "consistency": "strong", "statements": "all", "join_timeout": "soon",
           "election": "10", "checkpoint_age": "5MB", "scrub_rate": "-1", "scrub_interval": "1e3"}


def variables(options):
    return {"DUST_" + name.upper(): value for name, value in options.items()}


def flags(options):
    return ["--%s=%s" % (name.replace("_", "-"), value) for name, value in options.items()]


def uri(path, options):
    return "file:%s?%s" % (path, "&".join("%s=%s" % pair for pair in options.items()))


def shell(*lines, env=None):
    """What the shell and SQLite's log print."""
    p = subprocess.run([SHELL], input="\n".join([".log stderr", ".load " + LIB, ".timeout 30000", *lines, ""]),
                       text=True, capture_output=True, env=child_env(env), timeout=60 * SLOW)
    return p.stdout + p.stderr


def kept(path):
    return {name: value for name, value in status(path).items() if name in KEPT}


def logged(path):
    return " ".join(entry["statements"] or "" for entry in as_json("log", path))


@pytest.fixture
def serve():
    started = []

    def start(*args, **more):
        started.append(Serve(*args, **more))
        return started[-1].ready()
    yield start
    for one in started:
        if one.p.poll() is None:
            one.end(signal.SIGKILL)


@pytest.fixture
def path(box):
    """A member that is not running."""
    run("start", box.path("app.db"), "--bind", address())
    sql(box.path("app.db"), "CREATE TABLE t(x)")
    return box.path("app.db")


@pytest.mark.short("election")
@pytest.mark.parametrize("name", INVALID)
def test_an_error_is_the_same_in_each_form_and_names_the_spelling(box, name):
    path, options = box.path("app.db"), {"bind": "127.0.0.1:0", name: INVALID[name]}
    flag, variable = "--" + name.replace("_", "-"), "DUST_" + name.upper()
    said = run("serve", path, *flags(options), code=None).strip()
    assert said.startswith("dust: %s: " % flag)
    reason = said.split(": ", 2)[2]
    assert "%s: %s" % (variable, reason) in run("serve", path, env=variables(options), code=1)
    assert "%s: %s" % (variable, reason) in shell(".open " + path, env={"DUST_DB": path, **variables(options)})
    assert " %s: %s" % (name, reason) in shell('.open "%s"' % uri(path, options))
    assert not os.path.exists(path + "-dust")


@pytest.mark.parametrize("form", ["parameter", "function", "variable", "start", "serve", "run"])
def test_a_new_member_keeps_consistency_and_statements(box, serve, form):
    path = box.path("app.db")
    options = {"bind": address(), **KEPT}
    if form == "parameter":
        shell(".open " + uri(path, options))
    elif form == "function":
        shell(".open " + uri(path, KEPT), "SELECT dust_start('%s');" % address())
    elif form == "variable":
        shell(".open " + path, env={"DUST_DB": path, **variables(options)})
    elif form == "start":
        run("start", path, *flags(options))
    elif form == "serve":
        serve(path, env=variables(options))  # stays up, so the others are client processes
    else:
        run("run", "--db", path, *flags(options), "--", SHELL, path, "SELECT dust_id()")
    assert "linearizable" in shell(".open " + path, "CREATE TABLE t AS SELECT 'secret';", "PRAGMA dust_consistency;")
    assert sql(path, "SELECT * FROM t") == [["secret"]] and "secret" not in logged(path)
    assert sql(path, "PRAGMA dust_consistency") == [["linearizable"]]
    assert kept(path) == KEPT
    run("leave", path)
    assert not os.path.exists(path + "-dust")


def test_the_loading_connection_gets_the_kept_options(box):
    path = box.path("app.db")
    run("start", path, "--bind", address(), *flags(KEPT))
    said = subprocess.run([SHELL, path, ".load " + LIB, "CREATE TABLE secret(x)", "PRAGMA dust_consistency"],
                          env=child_env(), text=True, capture_output=True, timeout=60 * SLOW)
    assert said.stdout == "linearizable\n" and "secret" not in logged(path)


@pytest.mark.short
def test_a_variable_or_a_flag_changes_what_is_kept(box, path, serve):
    running = box.worker()
    running.open(path)
    assert kept(path) == {"consistency": "current", "statements": "text"}
    run("run", "--statements", "off", "--", SHELL, path, "SELECT dust_id()")
    serve(path, "--consistency", "fresh", env={"DUST_CONSISTENCY": "stale"})
    assert kept(path) == {"consistency": "fresh", "statements": "off"}
    running.open(path, conn="later")
    running.sql("INSERT INTO t VALUES('secret')", conn="later")
    assert running.one("PRAGMA dust_consistency", conn="later") == "fresh" and "secret" not in logged(path)


def test_a_parameter_or_a_short_subcommand_changes_nothing_that_is_kept(box, path):
    w = box.worker()
    w.open(path)
    w.open(uri(path, KEPT), conn="own", uri=True)
    w.sql("INSERT INTO t VALUES('secret')", conn="own")
    w.sql("INSERT INTO t VALUES('public')")
    run("sql", "INSERT INTO t VALUES('secret')", path, env=variables(KEPT))
    assert "fresh" in run("sql", "PRAGMA dust_consistency", path, "--consistency", "fresh")
    assert "stale" in shell(".open " + path, "PRAGMA dust_consistency;",
                            env={"DUST_DB": "other.db", "DUST_CONSISTENCY": "stale"})
    assert "public" in logged(path) and "secret" not in logged(path)
    assert kept(path) == {"consistency": "current", "statements": "text"}


def test_a_parameter_overrides_a_variable_and_an_empty_variable_is_not_set(box):
    path, own = box.path("app.db"), address()
    env = {**variables(dict.fromkeys([*INVALID, "timeout", "keyfile"], "")), "DUST_DB": path, "DUST_BIND": address(),
           **variables(KEPT)}
    shell(".open " + uri(path, {"bind": own, "consistency": "fresh"}), env=env)
    assert status(path)["address"] == own and kept(path) == {"consistency": "fresh", "statements": "off"}


def test_processes_that_change_the_kept_options_at_once(path):
    processes = [subprocess.Popen([DUST, "run", flag, "--", SHELL, path, "PRAGMA user_version"], env=child_env(),
                                  stdout=subprocess.DEVNULL) for flag in flags(KEPT) * 3]
    assert [p.wait(60 * SLOW) for p in processes] == [0] * 6
    assert kept(path) == KEPT


def test_options_that_cannot_be_kept_still_apply(path):
    os.mkdir(path + "-dust/options.new")
    said = shell(".open " + path, "PRAGMA dust_consistency;", env=variables(KEPT))
    assert said.startswith("linearizable\n") and "cannot be kept" in said


@pytest.mark.parametrize("text", ["statements=o", "statements", "\0\0\0", "x" * 5000])
def test_a_corrupt_file_of_options_is_refused(path, text):
    with open(path + "-dust/options", "w") as f:
        f.write(text)
    assert "app.db-dust/options is corrupt" in run("sql", "INSERT INTO t VALUES(1)", path, code=1)
    with open(path + "-dust/options", "w") as f:
        f.write("of_a_later_version=1\nstatements=off\n")
    assert kept(path)["statements"] == "off"


def test_an_option_with_the_prefix_of_earlier_releases_is_read(path):
    with open(path + "-dust/options", "w") as f:
        f.write("0.3:transactions=auto\n")
    assert shell(".open " + path, "PRAGMA dust_transactions;").startswith("auto\n")


def test_the_successor_of_a_deleted_database_keeps_the_options(box):
    path = box.path("app.db")
    run("start", path, "--bind", address(), *flags(KEPT))
    os.remove(path)
    shell(".open " + path, "CREATE TABLE t(x);")
    assert kept(path) == KEPT


READ_YOUR_WRITES = """
import sqlite3, sys
first, *others = [sqlite3.connect(path, timeout=30, isolation_level=None) for path in sys.argv[1:]]
first.execute("CREATE TABLE t(x)")
stale = 0
for i in range(1, 101):
    first.execute("INSERT INTO t VALUES(?)", (i,))
    stale += others[i % 2].execute("SELECT count(*) FROM t").fetchall() != [(i,)]
print(stale)
"""


def test_an_unchanged_program_reads_its_writes_on_every_member(box, serve):
    paths, seed = [box.path(name + ".db") for name in "abc"], address()
    serve(paths[0], "--bind", seed, "--consistency", "linearizable")
    for path in paths[1:]:
        serve(path, env=variables({"bind": address(), "join": seed, "consistency": "linearizable"}))
    assert run("run", "--", PYTHON, "-c", READ_YOUR_WRITES, *paths) == "0\n"


def test_variables_and_flags_combine(box, path, serve):
    serve(path)
    seed, port = status(path)["address"], address().split(":")[1]
    env = {"DUST_JOIN": seed, "DUST_ROLE": "standby", "DUST_BIND": "not an address"}
    serve(box.path("b.db"), "--bind", address(), env=env)
    run("run", "--db", box.path("c.db"), "--bind", "127.0.0.1:" + port, "--advertise", "127.0.0.1:" + port, "--",
        SHELL, box.path("c.db"), "SELECT * FROM t", env=env)
    run("join", box.path("d.db"), env={**env, "DUST_BIND": address()})
    assert [member["role"] for member in as_json("members", path)] == ["voter"] + ["standby"] * 3


def test_start_does_not_join(box):
    path = box.path("app.db")
    p = subprocess.run([DUST, "start", path], text=True, capture_output=True, timeout=60 * SLOW,
                       env=child_env({"DUST_DB": path, "DUST_BIND": address(), "DUST_JOIN": address()}))
    assert p.returncode == 0 and "DUST_JOIN has no effect on `dust start`" in p.stderr


def test_run_warns_of_an_option_that_needs_db():
    assert "--role (DUST_ROLE) has no effect" in run("run", "--role", "standby", "--", "false", code=1)


def test_a_later_connection_is_told_what_has_no_effect(path):
    options = {"election": 500, "timeout": 10000, "bind": address(), "role": "standby"}
    said = shell(".open " + path, *[".open " + uri(path, options)] * 2, "SELECT 'id', dust_id();")
    for text in ("id|1", "already opened it with the value 1000", "already running with the address", "dust demote 1"):
        assert said.count(text) == 1, said
    assert "timeout" not in said


def test_a_client_process_is_told_what_has_no_effect(box, path, serve):
    serve(path, "--election", "700")
    assert "no effect" not in shell(".open " + path, env={"DUST_ELECTION": "700", "DUST_TIMEOUT": "500"})
    assert "another process hosts the member with the value 700" in shell(".open " + uri(path, {"election": 70}))
    assert "other keys" in shell(".open " + uri(path, {"keyfile": box.make_key()}))
    said = shell(".open " + path, "SELECT dust_id();", env={"DUST_DB": path, "DUST_BIND": address()})
    assert said.startswith("1\n") and "already running with the address" in said
    second = serve(path, "--scrub-rate", "5")
    wait_until("the warning", lambda: second.said("warning: dust: the option `scrub_rate` has no effect"))


def test_the_first_member_cannot_be_a_standby(box):
    assert "always a voter" in shell(".open " + uri(box.path("app.db"), {"bind": address(), "role": "standby"}))


@pytest.mark.parametrize("form", ["parameter", "variable", "serve", "run"])
def test_addresses_reach_an_existing_member(path, serve, form):
    port = address().split(":")[1]
    options = {"bind": "127.0.0.2:" + port, "advertise": "127.0.0.2:" + port, "join": address()}
    if form == "parameter":
        shell(".open " + uri(path, options))
    elif form == "variable":
        shell(".open " + path, env={"DUST_DB": path, **variables(options)})
    elif form == "serve":
        serve(path, env=variables(options))
    else:
        run("run", "--db", path, *flags(options), "--", SHELL, path, "SELECT dust_id()")
    assert status(path)["address"] == options["advertise"]


def test_variables_move_no_member_that_they_may_not_mean(box, path):
    own = status(path)["address"]
    run("start", box.path("other.db"), "--bind", address())
    for env, why in (({}, "DUST_DB is not set"), ({"DUST_DB": box.path("*.db")}, "matches several members")):
        said = shell(".open " + path, "SELECT dust_status('address');", env={"DUST_BIND": address(), **env})
        assert said.startswith(own) and "DUST_BIND: no effect" in said and why in said


def test_a_variable_rotates_keys_but_does_not_replace_them_all(box):
    path, old, new = box.path("app.db"), box.make_key("old"), box.make_key("new")
    run("start", path, "--bind", address(), "--keyfile", old)
    before, env = status(path)["key"], {"DUST_DB": path, "DUST_KEYFILE": new}
    assert "none of the member's keys" in shell(".open " + path, env=env) and status(path)["key"] == before
    with open(new, "a") as both, open(old) as f:
        both.write(f.read())
    shell(".open " + path, env=env)
    assert before in status(path)["key"] != before


KUBERNETES = {"DUST_SERVICE_HOST": "127.0.0.1", "DUST_SERVICE_PORT": "4001", "DUST_SERVICE_PORT_RAFT": "4001",
              "DUST_PORT": "tcp://127.0.0.1:4001", "DUST_PORT_4001_TCP": "tcp://127.0.0.1:4001",
              "DUST_PORT_4001_TCP_PROTO": "tcp", "DUST_PORT_4001_TCP_PORT": "4001", "DUST_WEB_SERVICE_HOST": "::1",
              "DUST_PORT_4001_TCP_ADDR": "127.0.0.1", "DUST_WEB_PORT": "tcp://127.0.0.1:80"}


@pytest.mark.parametrize("name, advice", [
    ("DUST_JION", "DUST_JOIN?"), ("DUST_KEY_FILE", "DUST_KEYFILE?"), ("DUST_ELECTION_TIMEOUT", "DUST_ELECTION?"),
    ("dust_bind", "DUST_BIND?"), ("DUST_PORT", "--help"), ("DUST_PEERS", "--help")])
def test_a_misspelled_variable_gets_one_warning(box, name, advice):
    env = {**KUBERNETES, name: "hidden"}
    for said in (shell(".open " + box.path("a.db"), ".open " + box.path("b.db"), env=env),
                 run("run", "--", "false", env=env, code=1), run("serve", box.path("c.db"), env=env, code=2)):
        assert said.count("has no effect") == 1 and name + " has no effect" in said and advice in said
        assert "hidden" not in said


def test_a_second_database_on_one_address_is_told_what_to_do(box):
    """Unless one DUST_DB matches both files: then they share the member."""
    env = {"DUST_DB": box.path("*.db"), "DUST_BIND": address()}
    first = box.worker(env=env)
    first.open(box.path("a.db"))
    same = first.open_error("file:%s?vfs=dust&bind=%s" % (box.path("b.sqlite"), env["DUST_BIND"]), uri=True).text
    other = box.worker(env={**env, "DUST_DB": box.path("*.sqlite")}).open_error(box.path("b.sqlite")).text
    assert "the member " + box.path("a.db") in same and "another port" in same and "a port of its own" in other
    assert "member=" + box.path("a.db") in same and "set DUST_DB" in other
    assert "a port of its own" in run("start", box.path("b.sqlite"), "--bind", env["DUST_BIND"], code=1)
    first.open(box.path("b.db"), conn="b")
    assert first.sql("SELECT name FROM dust_databases", conn="b") == [("a.db",), ("b.db",)]
