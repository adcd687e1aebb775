"""Each variable in the table of flags does what its flag does, in each subcommand that has it."""
import json
import re
import subprocess
import urllib.request
from pathlib import Path

import pytest

from cluster import LIB, SLOW, address, child_env, wait_until
from services import Service
from tool import DUST, run, sql


def table():
    """The subcommand, the flag and the variable of each row that has one, from the generated man page."""
    page = (Path(LIB).parent / "tools/dust/dust.1").read_text().replace("\\-", "-")
    rows = re.findall(r"^\\fB(--[\w-]+)\\fR.*\n.*\n\.br\nSubcommands: (.*)\.\n(?:Default: .*\n)?Variable: (\w+)",
                      page, re.M)
    assert len(rows) == page.count("\nVariable: ") > 40
    return [(name, flag, variable) for flag, names, variable in rows for name in names.split(", ")]


ARGUMENTS = {
    "serve": "app.db", "run": "-- true", "start": "app.db", "join": "app.db", "sql": "VALUES(1) app.db",
    "backup": "copy.db app.db", "restore": "new.db", "archive": "app.db", "undo": "app.db --index=1",
}
# What a flag needs beside it, by the beginning of its name.
COMPANIONS = {"--archive-": "--archive", "--keep": "--archive", "--snapshot": "--archive", "--http-": "--http",
              "--auth": "--http", "--changes-": "--changes"}
# These take any text, or none, so no value is refused. Other tests watch what they do.
WATCHED = {"--db", "--member", "--refetch", "--speculative-reads", "--restore-if-empty", "--changes",
           "--http-foreign-keys", "--http-allow-origin", "--files", "--files-exclude"}


def outcome(box, name, words, env):
    done = subprocess.run([DUST, name, *words], capture_output=True, text=True, env=child_env(env), cwd=box.dir,
                          stdin=subprocess.DEVNULL, timeout=60 * SLOW)
    return done.returncode != 0, re.sub(r"^[\d-]+T[\d:]+Z ", "", done.stdout + done.stderr, flags=re.M)  # timestamps


@pytest.mark.parametrize("name", sorted({name for name, _, _ in table()}))
def test_a_bad_value_is_refused_in_the_same_words(box, name):
    """Such a refusal comes from the code that uses the value."""
    run("start", "app.db", "--bind", address(), cwd=box.dir)
    given = {"--archive": "--archive=file://" + box.path("archive"), "--http": "--http=" + address(),
             "--changes": "--changes"}
    for _, flag, variable in (row for row in table() if row[0] == name and row[1] not in WATCHED):
        if name == "run" and flag in ("--http", "--keyfile"):
            continue  # see below
        beside = {given[other] for prefix, other in COMPANIONS.items() if flag.startswith(prefix)}
        if name in ("archive", "history", "diff", "verify", "undo", "restore") and flag != "--archive":
            beside.add(given["--archive"])
        words = [*beside, *["--db=app.db"] * (name == "run" and flag != "--data"),  # --db turns DUST_DATA off
                 *ARGUMENTS.get(name, "").split()]
        bad = "bad://value/" + "@" * 3
        by_flag = outcome(box, name, [flag + "=" + bad, *words], {})
        by_variable = outcome(box, name, words, {variable: bad})
        assert by_flag[0], (flag, by_flag)
        spellings = "%s|%s" % (variable, flag)
        assert by_variable[0] and re.sub(spellings, "NAME", by_variable[1]) == re.sub(spellings, "NAME", by_flag[1])


def test_the_watched_flags_are_in_the_table():
    assert WATCHED <= {flag for _, flag, _ in table()}


@pytest.fixture(params=["flag", "variable"])
def give(request):
    """Turns flags and their values into words and variables. A switch has the value 1."""
    variables = {flag: variable for _, flag, variable in table()}

    def give(**values):
        flags = {"--" + name.replace("_", "-"): value for name, value in values.items()}
        if request.param == "variable":
            return [], {variables[flag]: str(value) for flag, value in flags.items()}
        return [flag if value == 1 else "%s=%s" % (flag, value) for flag, value in flags.items()], {}
    return give


def test_a_program_gets_the_same_environment(box, give):
    run("start", "app.db", "--bind", address(), cwd=box.dir)
    words, env = give(db="/none/*.db", member=box.path("app.db"), refetch=1, speculative_reads=1, keyfile="key")
    lines = run("run", *words, "--", "env", env=env).splitlines()
    assert {"DUST_DB=/none/*.db:" + box.path("app.db"), "DUST_MEMBER=" + box.path("app.db"), "DUST_REFETCH=1",
            "DUST_SPECULATIVE_READS=1", "DUST_KEYFILE=key"} <= set(lines)


@pytest.mark.short
@pytest.mark.parametrize("way", [[], ["--lock", "app"], ["--builtin-sqlite"]], ids=["system", "lock", "builtin"])
@pytest.mark.parametrize("pattern", ["*.db", "app.db"])
def test_a_lost_disk_is_restored(box, give, way, pattern):
    def write(folder, statement):
        Path(box.path(folder)).mkdir()
        words, env = give(db=folder + "/" + pattern, bind=address(), archive="file://" + box.path("archive"),
                          restore_if_empty=1)
        return run("run", *words, *way, "--", "sqlite3", "-init", "/dev/null", folder + "/app.db", statement, env=env,
                   cwd=box.dir)
    Path(box.path("archive")).mkdir()
    write("lost", "CREATE TABLE t AS SELECT 'kept' AS x")
    assert write("new", "SELECT x FROM t") == "kept\n"


@pytest.mark.parametrize("name", ["serve", "run"])
def test_the_services_get_their_switches(box, give, name):
    path, http = box.path("app.db"), address()
    words, env = give(bind=address(), changes=1, http_foreign_keys=1, http_allow_origin="http://site.test")
    words = [path, *words] if name == "serve" else ["--db", path, *words]
    Service(box, name, *words, "--http", http, *["--", "cat"] * (name == "run"), env=env).says("leader: member")
    request = urllib.request.Request("http://%s/db/query?q=PRAGMA+foreign_keys" % http,
                                     headers={"Origin": "http://site.test"})
    with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(request) as answer:
        assert json.load(answer)["results"][0]["values"] == [[1]]
        assert answer.headers["Access-Control-Allow-Origin"] == "http://site.test"
    sql(path, "CREATE TABLE fed(x)")
    wait_until("the feed has it", lambda: "fed" in run("changes", path, code=None))


def test_beside_a_program_the_server_needs_its_flag(box):
    """The variable may be meant for a `dust serve` in the same container."""
    words = ["run", "--db", box.path("app.db"), "--bind", address(), "--lock", "app"]
    env = {"DUST_HTTP": "not an address"}
    output = run(*words, "--", "sh", "-c", "exit 9", env=env, code=9)
    assert output.count("DUST_HTTP") == 1 and "DUST_HTTP has no effect on `dust run`" in output
    assert "Add --http" in output
    assert "DUST_HTTP" not in run(*words, "--http", address(), "--", "sh", "-c", "exit 9", env=env, code=9)


@pytest.mark.parametrize("name", ["history", "verify", "diff", "restore"])
def test_the_archive_can_stand_for_the_argument(box, give, name):
    path, url = box.path("app.db"), "file://" + box.path("archive")
    words, env = give(archive=url)
    run("start", path, "--bind", address())
    for statement in "CREATE TABLE t(x)", "INSERT INTO t VALUES(1)":
        sql(path, statement)
        run("archive", path, "--once", *words, env=env)
    outputs = [run(name, *given, *[box.path("%d.db" % i)] * (name == "restore"), env=variables).replace("%d.db" % i, "")
               for i, (given, variables) in enumerate([([url], {}), (words, env)])]
    assert outputs[0].splitlines()[0] == outputs[1].splitlines()[0]


def test_the_help_of_run_begins_with_the_main_flags():
    flags = re.findall(r"^  (--[\w-]+)", run("run", "--help"), re.M)
    assert flags[:3] == ["--data", "--bind", "--join"] and "--health" in flags[:8] and len(flags) == len(set(flags))
    assert "--files-exclude" in flags[:10] and flags.index("--stop-timeout") < flags.index("--http")


def test_the_help_of_run_names_its_variables_and_the_default_under_data():
    text = run("run", "--help")
    variables = {variable for name, flag, variable in table() if name == "run" and flag != "--http"}
    assert set(text.rpartition(":\n")[2].split()) == variables
    assert "(default deferred; auto with --data)" in text and "with --data)" not in run("start", "--help")
