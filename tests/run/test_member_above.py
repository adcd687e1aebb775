"""A member in a directory further up gets new data only if it has data there already, or is named."""
import os

import pytest

import tool
from cluster import address, wait_until
from programs import dust_run, said

DATA = "home/apps/wiki"
CREATE = ["--", "sqlite3", "-init", "/dev/null", "-cmd", ".timeout 30000", DATA + "/app.db", "CREATE TABLE t(x)"]
NO_PEER = "`join` names no other member"


@pytest.fixture(autouse=True)
def data(box):
    os.makedirs(box.path(DATA))


def run(box, *flags, code=0):
    return tool.run("run", *flags, *CREATE, cwd=box.dir, code=code)


def names(path):
    return [row["name"] for row in tool.as_json("databases", path)]


@pytest.mark.parametrize("above, selection", [
    ("home/try.db", ["--data", DATA, "--no-restart"]), ("home", ["--db", DATA + "/*.db"]),
    ("home", ["--db", DATA + "/app.db"])], ids=["data", "pattern", "file"])
def test_a_forgotten_member_does_not_override_a_join(box, above, selection):
    tool.run("start", box.path(above), "--bind", address())
    os.mkdir(box.path("real"))
    real = box.member("real", path=box.path("real/app.db")).create()
    run(box, *selection, "--bind", address(), "--join", real.address, "--role", "standby")
    assert real.one("SELECT count(*) FROM t") == 0
    assert "apps/wiki/app.db" not in names(box.path(above))


@pytest.mark.parametrize("db", [DATA + "/*.db", DATA + "/app.db"], ids=["pattern", "file"])
@pytest.mark.parametrize("why", ["a join", "port 0"])
def test_a_member_without_data_there_is_not_taken_on_its_address(box, db, why):
    own = address()
    tool.run("start", box.path("home"), "--bind", own)
    flags = ["--bind", own, "--join", address()] if why == "a join" else ["--bind", "127.0.0.1:0"]
    run_without_guess = dust_run(box, "--db", db, *flags, *CREATE)
    assert run_without_guess.end() != 0 and "has no data there" in "".join(run_without_guess.stderr)
    assert "apps/wiki/app.db" not in names(box.path("home"))


@pytest.mark.parametrize("has_bind", [False, True])
def test_a_new_file_of_the_one_name_goes_to_the_member_that_exists(box, has_bind):
    own = ["--bind", address()]
    tool.run("start", box.path("app.db"), *own)
    tool.run("run", "--db", "*/app.db", "--member", "app.db", *CREATE[:-2], "home/app.db", CREATE[-1], cwd=box.dir)
    run(box, "--db", "*/app.db", *own * has_bind)
    assert DATA + "/app.db" in names(box.path("app.db"))


def test_the_advised_pattern_keeps_its_directories(box):
    assert "'./storage/*.db'" in run(box, "--db", "*/storage/*.db", "--bind", address(), "--lock", "app", code=2)


def test_a_directory_member_has_to_be_named_once(box):
    flags = ["--data", DATA, "--no-restart", "--bind", address()]
    tool.run("start", box.path("home"), *flags[-2:])
    assert "--member " + box.path("home/.member") in run(box, *flags, code=2)
    tool.run("run", *flags, "--member", "home", "--", "true", cwd=box.dir)
    run(box, *flags)
    assert "apps/wiki/app.db" in names(box.path("home"))


@pytest.mark.parametrize("way", ["a database", "--db"])
def test_a_member_is_kept_by_its_data_or_its_name(box, way):
    main, flags = box.path("home/main.db"), []
    tool.run("start", main, "--bind", address())
    if way == "--db":
        flags = ["--db", main]
    else:
        tool.run("run", "--db", DATA + "/*.db", "--member", main, *CREATE[:-2], DATA + "/old.db", CREATE[-1],
                 cwd=box.dir)
    run(box, "--data", DATA, "--no-restart", *flags)
    assert "apps/wiki/app.db" in names(main)


def test_a_join_that_names_no_peer_is_logged(box):
    first = box.member("first").create()
    own = address()
    tool.run("join", box.path(DATA + "/app.db"), "--bind", own, "--join", first.address, "--role", "standby")

    def log_with(join):
        member = dust_run(box, "--db", DATA + "/app.db", "--bind", own, "--join", join, "--lock", "app", "--",
                          "sh", "-c", "echo started >&2; exec cat")
        said(member, "started")
        member.p.stdin.close()
        wait_until("it ends", lambda: not member.alive())
        return "".join(member.stderr)
    assert NO_PEER in log_with(own + "," + address())
    assert NO_PEER not in log_with(address() + "," + first.address.replace("127.0.0.1", "localhost"))
    assert NO_PEER not in log_with(own)
