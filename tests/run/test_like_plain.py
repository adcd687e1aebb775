"""Ordinary things that a program under `dust run --data` finds as in a plain directory."""
import hashlib
import os
import pty
import shutil
import signal
import sqlite3
import stat
import subprocess
from contextlib import closing

import pytest

import tool
from cluster import SqlError, address, plain, wait_until
from data_machines import DataSite, make_database
from machines import share_programs
from sync_machines import WAYS
from test_data_flag import NEEDS_EXTENSION

AS_ROOT = pytest.mark.skipif(os.geteuid() != 0, reason="it needs a second user")
NOBODY = ["setpriv", "--reuid", "65534", "--regid", "65534", "--clear-groups"]
NAMES = ["travel-journal/a.db", "star-dust/a.db", "price-dropped-2024.db", "orders-dropped-2026", "parts-replaced"]


def listing(m, folder="data"):
    return m.run.py("result = sorted(os.listdir(arg))", folder)


def mode_of(path):
    return stat.S_IMODE(path.stat().st_mode)


# ---- names ----

@WAYS
def test_names_like_dusts_are_the_programs(box, way):
    with DataSite(box) as site:
        upload = make_database(site[0].data / "upload-dropped-1")
        for name in "gold-dust", "saw-dust":
            (site[0].data / name).mkdir()
        (site[0].data / "gold-dust/photo").write_text("1")
        m = site.start(*way)
        m.shell("mkdir travel-journal stars; echo 1 > app.db-replaced")
        for name in NAMES:
            m.query(name.replace("star-dust", "stars"), "CREATE TABLE t AS SELECT 7 AS x")
        m.shell("mv stars star-dust")
        m.commit()
        before = [name for name in listing(m) if not name.endswith(("-wal", "-shm"))]
        m.kill()
        m = site.next_holder()
        assert listing(m) == before and len(before) == 10 and os.listdir(m.data / "gold-dust") == ["photo"]
        assert sorted(m.databases()) == sorted(["app.db", *NAMES])
        assert (m.data / "upload-dropped-1").read_bytes() == upload

        tool.run("pause", str(m.data))
        for name in NAMES:
            plain(str(m.data / name), "UPDATE t SET x = x + 1")
        tool.run("resume", str(m.data))
        m = site.next_holder()
        assert [m.query(name, "SELECT x FROM t") for name in NAMES] == [[8]] * len(NAMES)


# ---- modes and bytes ----

@AS_ROOT
@WAYS
def test_modes_reach_every_member_and_a_restore(box, way):
    """Root may write to any file, so dust runs as another user."""
    modes = {"private.db": 0o600, "shared.db": 0o664, "backup.db": 0o444}
    os.mkdir(box.path("archive"))
    os.chown(box.path("archive"), 65534, 65534)
    archive = "file://" + box.path("archive")
    flags = [*way, "--archive", archive]
    dust = share_programs(box) + "/dust"

    def check(machine):
        for name, mode in modes.items():
            machine.await_database(name)
            wait_until(f"the mode of {name} on {machine.name}", lambda n=name, m=mode: mode_of(machine.data / n) == m)

    def start(machine):
        machine.dust = dust
        machine.let_others_in()
        subprocess.run(["chown", "-R", "65534:65534", machine.folder, *filter(None, [box.keyfile])], check=True)
        machine.start(*flags, prefix=NOBODY)

    with DataSite(box) as site:
        for each in site:
            start(each)
        m = site.next_holder()
        m.commit()
        m.run.py("os.umask(0o077)")
        for name in *modes, "old.db":
            m.run.sql(f"VACUUM INTO 'data/{name}'")
        m.shell("chmod 664 shared.db; chmod 444 backup.db old.db; rm -f old.db")
        m.commit()
        for each in site:
            check(each)
        for each in site:
            each.kill()
        for each in site:
            start(each)
        m = site.next_holder()
        assert m.query("backup.db", "SELECT x FROM t") == [1]
        with pytest.raises(SqlError, match="readonly"):
            m.query("backup.db", "DELETE FROM t")
        for command in "pause", "resume":
            m.output_of(*NOBODY, dust, command, "data")
        site.next_holder()
        for each in site:
            check(each)
        for each in site:
            each.stop()

        new = site.add("new")
        new.founders = [new.address]
        new.output_of(dust, "restore", archive, "data")
        assert {name: mode_of(new.data / name) | 0o200 for name in modes} == {n: m | 0o200 for n, m in modes.items()}
        start(new)
        assert site.next_holder().query("backup.db", "SELECT x FROM t") == [1]
        check(new)


@WAYS
def test_a_file_that_was_only_read_keeps_its_bytes(box, way):
    read = "import hashlib; result = hashlib.file_digest(open('data/' + arg, 'rb'), 'sha1').hexdigest()"
    with DataSite(box) as site:
        sums = {}
        for name, mode, size in ("small", "delete", 1), ("wal", "wal", 1), ("large", "wal", 5 << 20):
            make_database(site[0].data / name, bytes(size))
            plain(str(site[0].data / name), "PRAGMA journal_mode = " + mode)
            sums[name] = hashlib.sha1((site[0].data / name).read_bytes()).hexdigest()
        m = site.start(*way)
        for name in "small?mode=ro", "wal", "large":
            assert m.query(name, "SELECT count(*) FROM t") == [1]
        assert {name: m.run.py(read, name) for name in sums} == sums
        m.shell(f"sha1sum large | grep -q {sums['large']}")
        m.commit()
        m.kill()
        m = site.next_holder()
        assert {name: m.run.py(read, name) for name in sums} == sums
        m.query("wal", "INSERT INTO t VALUES(2)")
        m.shell("cp wal ../copy")
        assert plain(str(m.folder / "copy"), "SELECT count(*) FROM t") == [(2,)]


@WAYS
def test_a_directory_is_renamed_whole(box, way):
    with DataSite(box) as site:
        m = site.start(*way)
        m.shell("mkdir -m 700 old old/photos; echo 1 > old/photos/a; echo 2 > old/note")
        m.query("old/t.db", "CREATE TABLE t(x)")
        m.run.py("os.rename('data/old', 'data/new'); os.kill(arg, 19)", m.process.pid)
        m.kill()
        m = site.next_holder()
        assert listing(m) == ["app.db", "new"] and listing(m, "data/new") == ["note", "photos", "t.db"]
        assert (m.data / "new/photos/a").exists() and mode_of(m.data / "new") == 0o700
        assert not list(m.data.glob(".dust.renaming.*"))


def test_an_intent_moves_nothing_unless_the_databases_have_moved(box):
    with DataSite(box, 1) as site:
        m = site.start()
        m.shell("mkdir old new ../outside; touch old/a ../outside/b; ln -s ../outside link")
        m.query("old/t.db", "CREATE TABLE t(x)")
        for number, names in enumerate(["old\tnew", "link\told", "../outside\told"]):
            os.symlink(names, m.data / f".dust.renaming.{number}-dust")
        m.stop()
        site.start()
        assert listing(m, "data/old") == ["a", "t.db"] and not any("renaming" in name for name in os.listdir(m.data))


# ---- signals ----

@pytest.mark.parametrize("number", [signal.SIGTERM, signal.SIGKILL])
def test_a_signal_to_the_programs_group_leaves_the_member(box, number):
    with DataSite(box, 1) as site:
        m = site[0]
        run = m.spawn("setsid", *m.launcher(), "sh", "-c",
                      f"mkdir once && kill -{int(number)} 0; echo second start >&2; exec sleep 1000")
        m.says("second start")
        assert run.p.poll() is None


def test_on_a_terminal_only_ctrl_c_ends_the_member(box):
    script = "mkdir once && kill 0; read line; touch $line; exec sleep 1000"
    pid, terminal = pty.fork()
    if pid == 0:
        os.chdir(box.dir)
        signal.signal(signal.SIGINT, signal.SIG_DFL)
        os.execv(tool.DUST, [tool.DUST, "run", "--data", "data", "--bind", address(), "--", "sh", "-c", script])
    try:
        os.write(terminal, b"typed\n")
        wait_until("the second copy reads the terminal", lambda: os.path.exists(box.path("typed")))
        os.write(terminal, b"\x03")
        wait_until("dust ends", lambda: os.waitid(os.P_PID, pid, os.WEXITED | os.WNOHANG | os.WNOWAIT))
    finally:
        os.kill(pid, signal.SIGKILL)
        status = os.waitpid(pid, 0)[1]
        os.close(terminal)
    assert os.waitstatus_to_exitcode(status) == -signal.SIGINT


# ---- what dust says ----

MODULE = """
#include <sqlite3.h>
int has_dust(void)
{
    sqlite3 *db;
    sqlite3_open("data/app.db", &db);
    return sqlite3_exec(db, "CREATE TABLE t AS SELECT dust_id()", 0, 0, 0) == SQLITE_OK;
}"""
LOADER = """
#include <dlfcn.h>
#include <stdio.h>
#include <unistd.h>
int main(void)
{
    int (*has_dust)(void) = (int (*)(void))dlsym(dlopen("./lib/module.so", RTLD_LAZY | RTLD_DEEPBIND), "has_dust");
    fprintf(stderr, "dust %d, own search path %d\\n", has_dust(), dlopen("other.so", RTLD_LAZY) != 0);
    pause();
}"""


@NEEDS_EXTENSION
@pytest.mark.parametrize("flags, result, mode", [([], 1, "loader has the extension"),
                                                 (["-Wl,-rpath,/nowhere"], 0, "gets its databases through the view")])
def test_a_deep_bound_module_gets_the_extension_and_the_log_names_the_mode(box, flags, result, mode):
    with DataSite(box, 1) as site:
        m = site[0]
        (m.folder / "lib").mkdir()
        for source, name, more in [(MODULE, "lib/module.so", ["-shared", "-lsqlite3", *flags]),
                                   ("int other;", "lib/other.so", ["-shared"]),
                                   (LOADER, "loader", ["-Wl,--enable-new-dtags,-rpath,$ORIGIN/lib"])]:
            subprocess.run(["cc", "-fPIC", "-xc", "-", "-o", m.folder / name, *more], input=source.encode(), check=True)
        m.spawn(*m.launcher(), "./loader")
        m.says(f"dust {result}, own search path 1").says(mode)


@pytest.mark.parametrize("mode", ["delete", "wal"])
def test_commits_that_do_not_wait_are_reported_but_copies_are_not(box, mode):
    def problems():
        m.commit()
        return [line for line in m.attempt(m.dust, "doctor", "data").stdout.splitlines() if "do not wait" in line]

    with DataSite(box, 1) as site:
        m = site.start()
        make_database(m.folder / "original")
        m.shell("for end in '' -wal -journal ''; do cp ../original copy$end; done; cp ../original unseen")
        assert problems() == []
        m.output_of("sqlite3", "data/unseen", f"PRAGMA journal_mode = {mode}; INSERT INTO t VALUES(1)")
        assert len(problems()) == 1
        m.says("unseen do not wait for a majority")
        assert m.query("unseen", "SELECT x FROM t") == [1] and problems() == []


@pytest.mark.parametrize("mode", ["memory", "off"])
def test_commits_without_a_journal_are_reported_but_repeated_copies_are_not(box, mode):
    with DataSite(box, 1) as site:
        m = site.start()
        make_database(m.folder / "original")
        for _ in range(4):
            m.output_of("sqlite3", "original", "INSERT INTO t VALUES(1)")
            m.shell("cp ../original unseen")
            m.commit()
        assert "do not wait" not in m.attempt(m.dust, "doctor", "data").stdout

        with closing(sqlite3.connect(m.data / "unseen", isolation_level=None)) as outside:
            outside.execute(f"PRAGMA journal_mode = {mode}")
            for _ in range(3):
                outside.execute("INSERT INTO t VALUES(1)")
                m.commit()
        m.says("unseen do not wait for a majority")


@AS_ROOT
def test_a_helper_that_loses_its_group_is_named_once(box):
    with DataSite(box, 1) as site:
        m = site[0]
        m.let_others_in()
        os.chmod(shutil.copy(shutil.which("true"), m.folder / "mailer"), 0o2755)
        site.start(prefix=["setpriv", "--bounding-set", "-sys_admin"])
        m.shell("; ".join(" ".join([*NOBODY, name]) for name in ["true", "../mailer", "../mailer"]) + "; echo over >&2")
        assert m.says("over\n").log().count("set-group-ID") == 1 and "mailer runs without" in m.log()


def test_a_database_outside_is_added_as_the_refusal_says(box):
    with DataSite(box, 1) as site:
        m = site.start()
        m.query("../users.db", "CREATE TABLE t AS SELECT 7 AS x")
        m.stop()
        refused = m.attempt(*m.launcher("--data", "data", "--db", "users.db"), "true")
        assert refused.returncode == 2 and "put a symbolic link" in refused.stderr
        site.start()
        m.output_of("sh", "-ec", '"$0" pause data; mv users.db data; ln -s data/users.db; "$0" resume data', m.dust)
        assert site.next_holder().query("../users.db", "SELECT x FROM t") == [7] and "users.db" in m.databases()
        assert "users.db" not in m.attempt(m.dust, "doctor", "data").stdout


def test_a_new_holder_does_not_take_itself_for_an_outsider(box):
    with DataSite(box) as site:
        m = site.start()
        m.query("small.db", "CREATE TABLE t(x)")
        for each in site.besides(m):
            each.output_of(each.dust, "sql", "SELECT dust_checkpoint()", "data/small.db")
            wait_until("it watches", (each.data / "small.db-dust/opens").exists)
        m.kill()
        m = site.next_holder()
        m.attempt("sqlite3", "data/app.db", "SELECT * FROM t")
        assert "small.db outside" not in m.says("app.db outside dust").log()
