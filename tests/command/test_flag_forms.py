"""Each flag in the table: without its value, twice, and as people paste it. The rows come from --help."""
import functools
import re
import urllib.request
from pathlib import Path
from typing import NamedTuple

import pytest

from cluster import address, wait_until
from services import Served, Service
from test_variables import COMPANIONS, outcome, table
from tool import as_json, run, sql


class Flag(NamedTuple):
    name: str
    argument: str
    help: str


@functools.cache
def flags_of(subcommand):
    text = run(subcommand, "--help")
    rows = re.findall(r"^  (--[\w-]+) (\S*)\s+(.*)", text, re.M)
    assert len(rows) == text.count("\n  --")
    return [Flag(*row) for row in rows]


def subcommands():
    return re.findall(r"^  (\w+) ", run("help"), re.M)


def rows():
    """Each row of the table, with the first subcommand that has it."""
    found = {flag: name for name in reversed(subcommands()) for flag in flags_of(name)}
    assert len(found) > 90
    return found


def test_without_its_value_a_flag_takes_no_other():
    for name in subcommands():
        for flag in flags_of(name):
            if not flag.argument:
                missing = "name the service" if name == "setup" else "too few arguments"
                assert missing in run(name, flag.name, flag.name, code=2)
                continue
            for after in [], [flags_of(name)[-1].name]:
                assert f"the value of {flag.name} is missing" in run(name, flag.name, *after, code=2)
    for words in ["--lock", "--"], ["--health", "--restrat"], ["--health=--restart"], ["--db", "--keep=1d"]:
        assert "is missing" in run("run", *words, "true", code=2)


BAD, OTHER = "bad://value", "bad://other"
LINE_FORMS = ["%s\r", "\ufeff%s\r\n"]
QUOTED_FORMS = ['"%s"', " '%s' \r"]
ARGUMENTS = {"run": "-- printenv DUST_DB DUST_MEMBER", "restore": "app.db new.db", "demote": "1 app.db",
             "transfer": "1 app.db", "sql": "VALUES(1) app.db"}
# The library's options are checked as they come, so the value that is replaced has to be valid.
VALID = {"HOST:PORT": "127.0.0.1:1", "N": "1", "DURATION": "1s", "SIZE": "1M"}
ONLY_ONCE = {("history", "--archive"), ("ready", "--lock"), ("transfer", "--lock"), ("diff", "--index"),
             ("diff", "--at"), ("diff", "--before"), ("rehearse", "--lock"), ("setup", "--alert")}
# No value of these is refused. The tests below watch what they do.
WATCHED = {"--files", "--files-exclude", "--http-allow-origin", "--grep"}


def test_each_value_twice_and_as_it_is_pasted(box):
    """A bad value shows what has arrived, because the code that uses it refuses it."""
    member = Served(box, "app", "--changes")
    archive = "--archive=file://" + box.path("archive")
    for statement in "CREATE TABLE t(x)", "INSERT INTO t VALUES(1)":
        sql(member.path, statement)
        run("archive", member.path, "--once", archive)
    companions = {"--archive": archive, "--http": "--http=" + address(), "--changes": "--changes"}
    variables = {(name, flag): variable for name, flag, variable in table()}
    for flag, name in rows().items():
        if not flag.argument or flag.name in WATCHED:
            continue
        name = "run" if flag.name == "--member" else name
        rest = [companions[other] for prefix, other in COMPANIONS.items() if flag.name.startswith(prefix)]
        rest += ARGUMENTS.get(name, "app.db").split() if (name, flag.name) != ("history", "--archive") else []

        def said(*values, env=None, name=name, flag=flag, rest=rest):
            if name == "setup":
                env = {"DUST_CONFIG_DIR": box.path("settings")}  # instead of this machine's
            has_failed, text = outcome(box, name, [f"{flag.name}={value}" for value in values] + rest, env)
            assert has_failed, (name, flag, values, text)
            return text
        expected = said(BAD)
        for form in LINE_FORMS + QUOTED_FORMS * (flag.argument != "TEXT"):
            assert said(form % BAD) == expected, (name, flag, form)
        if variable := variables.get((name, flag.name)):
            assert len({said(env={variable: form % BAD}) for form in ["%s", *LINE_FORMS, *QUOTED_FORMS]}) == 1, flag
        assert said(BAD, BAD) == expected, (name, flag)
        if "may be repeated" in flag.help:
            assert (both := said(BAD, "1")) == expected or BAD in both, (name, flag)
        elif (name, flag.name) in ONLY_ONCE:
            assert "only once" in said(OTHER, BAD)
        else:
            first = flag.argument.split("|")[0] if "|" in flag.argument else VALID.get(flag.argument, OTHER)
            assert re.sub(".*only the last one counts\n", "", said(first, BAD)) == expected, (name, flag)
        if flag.argument in ("URL", "CHECK", "TARGET"):
            url = "file://" + box.path("x") if flag.name in ("--archive", "--to") else "http://" + member.address
            for separator in " ", ",", ", ", ";", "\n":
                assert "two URLs" in said(url + separator + url), (name, flag)


def test_what_selects_may_be_repeated():
    assert {flag.name for flag in rows() if "may be repeated" in flag.help} == WATCHED | {
        "--archive", "--to", "--join", "--db", "--table", "--database", "--clients", "--address", "--may-differ"}


def test_lists_are_joined_and_settings_replaced(box):
    one, two = address(), address()
    said = run("run", "--bind", address(), "--join", one, "--join", "", "--join", two, "--election=1s", "--election=2s",
               "--", "printenv", "DUST_JOIN", "DUST_ELECTION")
    assert said == f"{one},{two}\n2s\n"
    run("run", "--db", "a.db", "--db", "b.db", "--bind", one, "--", "sh", "-c",
        "for f in a b; do sqlite3 $f.db 'CREATE TABLE t(x)'; done", cwd=box.dir)
    assert {row["name"] for row in as_json("databases", box.path("a.db"))} >= {"a.db", "b.db"}
    measured = as_json("bench", box.path("a.db"), "--clients=1", "--clients=2", "--seconds=10ms")
    assert {row["clients"] for row in measured} == {1, 2}


def test_origins_and_directories_add_up(box):
    http, top = address(), Path(box.dir)
    for name in "one/kept", "two/kept", "two/a.tmp", "two/b.log":
        (top / name).parent.mkdir(exist_ok=True)
        (top / name).write_text(name)
    service = Service(box, "run", "--db", top / "app.db", "--bind", address(), "--lock", "app\r", "--http", http,
                      "--http-allow-origin", '"http://a.test"', "--http-allow-origin", "http://b.test\r",
                      "--files", f"{top}/one\r", "--files", f'"{top}/two"', "--files-exclude", "'*.tmp'",
                      "--files-exclude", "*.log\r", "--", "sh", "-c", "echo started >&2; exec cat")
    service.says("started\n").says("HTTP API")
    for origin in "http://a.test", "http://b.test":
        request = urllib.request.Request(f"http://{http}/status", headers={"Origin": origin})
        with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(request) as answer:
            assert answer.headers["Access-Control-Allow-Origin"] == origin
    run("backup", box.path("copy.db"), box.path("app.db"))
    assert sorted(path.read_text() for path in top.glob("copy.db-dust.files/*/*")) == ["one/kept", "two/kept"]


@pytest.mark.parametrize("check", ['"{0}/my check"', "'{0}/my check' 'a b'\r", '"touch {0}/checked"\r'])
def test_a_check_keeps_the_quotes_that_it_needs(box, check):
    script = Path(box.path("my check"))
    script.write_text(f"#!/bin/sh\ntouch {box.dir}/checked\n")
    script.chmod(0o755)
    Service(box, "run", "--db", box.path("a.db"), "--bind", address(), "--health", check.format(box.dir), "--", "cat")
    wait_until("the check has run", Path(box.path("checked")).exists)


def test_urls_in_a_variable_and_in_a_url(box):
    path, one, two = box.path("a.db"), "file://" + box.path("one"), "file://" + box.path("two")
    run("start", path + "\r", "--bind", address())
    for separator in ",", ", ", ";", ":":
        assert "two URLs" in run("archive", path, "--once", env={"DUST_ARCHIVE": one + separator + two}, code=2)
    run("archive", path, "--once", env={"DUST_ARCHIVE": f'"{one}" "{two}"\r'})
    assert "ok: " in run("verify", one) and "ok: " in run("verify", f'"{two}"\r')
    hook = f"http://{address()}/relay?to=http://a.test,http://b.test"
    assert "too few arguments" in run("serve", "--webhook", hook, code=2)
