"""A program copies, deletes, renames and overwrites its databases. Each script prints what it does without dust."""
import os
import re
import shutil
import signal
import sqlite3
import subprocess
from pathlib import Path

import pytest

import tool
from cluster import PYTHON, address, child_env, plain, wait_until
from data_machines import DataSite
from process_tree import signal_all, tree
from programs import dust_run, said, through_view

LIBRARY = ["--trap", "none"]
WAYS = pytest.mark.parametrize("way", [[], ["--builtin-sqlite"], LIBRARY], ids=["system", "builtin", "library"])
DATA = ["--data", "data", "--no-restart"]
DATA_IN_VIEW = [*DATA, "--builtin-sqlite"]
DATA_WAYS = pytest.mark.parametrize("way", [DATA, DATA_IN_VIEW], ids=["system", "builtin"])
DATA_WAYS_AND_PATTERN = pytest.mark.parametrize("way", [DATA, DATA_IN_VIEW, []], ids=["system", "builtin", "pattern"])
MODES = pytest.mark.parametrize("mode", ["delete", "wal"])
PATTERN = "data/*.db"
PRELUDE = """
put() { sqlite3 -init /dev/null "$1" '.timeout 20000' "CREATE TABLE IF NOT EXISTS t(x); INSERT INTO t VALUES('$2')"; }
show() { sqlite3 -init /dev/null "$1" '.timeout 20000' "SELECT group_concat(x) FROM t"; }
tables() { sqlite3 -init /dev/null "$1" '.timeout 20000' "SELECT count(*) FROM sqlite_schema"; }
py() { "$PYTHON" -c "import os, shutil, sqlite3, sys; $1"; }
"""
ENV = {"PYTHON": PYTHON}


def without_dust(box, command):
    folder = box.path("plain")
    os.makedirs(folder + "/data", exist_ok=True)
    done = subprocess.run(command, cwd=folder, env=child_env(ENV), capture_output=True, text=True, check=True)
    return done.stdout


def shell(script):
    return ["sh", "-ec", PRELUDE + script]


def alone(box, way, command, db=PATTERN, code=0):
    """`db` counts only if the way has no --data."""
    os.makedirs(box.path("data"), exist_ok=True)
    pattern = [] if "--data" in way else ["--db", db]
    return tool.run("run", *pattern, "--bind", address(), *way, "--", *command, cwd=box.dir, env=ENV, code=code)


def rows(path):
    found = tool.as_json("sql", "--consistency", "linearizable", "SELECT x FROM t", path)
    return ",".join(row["x"] for row in found)


class Three:
    """Three members, each in a folder of its own. Commands run beside the first."""

    def __init__(self, box, db):
        self.box, self.db = box, db
        names = [address() for _ in range(3)]
        self.runs = []
        for i, name in enumerate(names):
            os.makedirs(box.path(f"m{i}/data"))
            self.runs.append(dust_run(box, "--db", box.path(f"m{i}/{db}"), "--bind", name, "--join", ",".join(names),
                                      "--bootstrap-expect", "3", "--restart", "--", "sh", "-c",
                                      "echo started >&2; exec sleep 1000", name=f"m{i}"))
        for run in self.runs:
            said(run, "started")

    def run(self, way, script, *flags, code=0):
        return tool.run("run", "--db", self.db, *way, *flags, "--", *shell(script), cwd=self.box.path("m0"), env=ENV,
                        code=code)

    def contents(self, i):
        folder = self.box.path(f"m{i}/data")
        tool.as_json("sql", "--consistency", "linearizable", "PRAGMA schema_version", folder)
        return {row["name"]: rows(row["path"]) for row in tool.as_json("databases", folder)}

    def lose_majority(self):
        for run in self.runs[1:]:
            signal_all(tree(run.pid))


SCRIPTS = {
    "delete": ("put data/a.db old; put data/b.db b; rm data/a.db; ls -A data; test ! -e data/a.db; put data/a.db new;"
               "show data/a.db; rm data/b.db", {"a.db": "new"}),
    "rename": ("put data/a.db a; mv data/a.db data/b.db; ls -A data; put data/b.db b; put data/a.db c; show data/b.db",
               {"a.db": "c", "b.db": "a,b"}),
    "swap": ("put data/a.db a; put data/b.db b; mv data/a.db data/t.db; mv data/b.db data/a.db; mv data/t.db data/b.db;"
             "show data/a.db", {"a.db": "b", "b.db": "a"}),
    "rename over": ("put data/a.db a; put data/b.db b; mv data/b.db data/a.db; ls -A data; show data/a.db",
                    {"a.db": "b"}),
    "out and in": ("put data/a.db a; mv data/a.db kept; put kept b; ls -A data; mv kept data/c.db; test ! -e kept",
                   {"c.db": "a,b"}),
    "put back by rename": ("put data/a.db a; cp data/a.db kept; put data/a.db b; mv kept data/a.db; show data/a.db",
                           {"a.db": "a"}),
    "put back by cp": ("put data/a.db a; cp -a data/a.db kept; put data/a.db b; cp kept data/a.db", {"a.db": "a"}),
    "put back by redirection": ("put data/a.db a; gzip < data/a.db > kept; put data/a.db b; gzip -d < kept > data/a.db;"
                                "show data/a.db", {"a.db": "a"}),
    "redirection at the end": ("put kept a; put data/a.db b; cat kept > data/a.db; cat kept > data/b.db; true",
                               {"a.db": "a", "b.db": "a"}),
    "calls just after a redirection": ("put kept a; cat kept > data/a.db; mv data/a.db data/b.db; cat kept > data/c.db;"
                                       "rm data/c.db; cat kept > data/b.db; tar cf kept data; ls data", {"b.db": "a"}),
    "put back by tar": ("put data/a.db a; tar cf kept data; tar tf kept; put data/a.db b; tar xf kept", {"a.db": "a"}),
    "put back by Python": ("put kept a; put data/a.db b; py 'shutil.copy2(\"kept\", \"data/a.db\")'", {"a.db": "a"}),
    "put back after a lock": ("put kept a; put data/a.db b; py 'import fcntl; f = open(\"data/a.db\", \"r+b\");"
                              "fcntl.flock(f, 2); f.truncate(0); f.write(open(\"kept\", \"rb\").read()); f.close()'",
                              {"a.db": "a"}),
    "create": ("put kept a; cp kept data/a.db; sqlite3 kept \"VACUUM INTO 'data/b.db'\";"
               "py 'sqlite3.connect(\"kept\").backup(sqlite3.connect(\"data/c.db\"))'; cp data/a.db data/d.db",
               dict.fromkeys(["a.db", "b.db", "c.db", "d.db"], "a")),
    "touch": ("put data/a.db a; touch data/a.db; py 'open(\"data/a.db\", \"a\").close()'; touch data/b.db;"
              "put data/b.db b", {"a.db": "a", "b.db": "b"}),
    "truncate": ("put data/a.db a; : > data/a.db; tables data/a.db; put data/a.db b;"
                 "py 'os.truncate(\"data/a.db\", 0)'; put data/a.db c", {"a.db": "c"}),
    "rename a directory": ("mkdir -p data/x/up; mkdir -m 700 data/x/empty; echo 1 > data/x/up/f;"
                           "put data/x/a.db a; put data/x/up/b.db b; mv data/x data/y;"
                           "find data -printf '%p %m\\n' | sort", {"y/a.db": "a", "y/up/b.db": "b"}),
    "a directory out and in": ("mkdir data/x; put data/x/a.db a; mv data/x kept; ls -A data kept; put kept/a.db b;"
                               "mv kept data/y; ls -A data/y", {"y/a.db": "a,b"}),
    "remove a directory": ("mkdir data/x data/y; put data/x/a.db a; put data/y/a.db b; rm -r data/x;"
                           "py 'shutil.rmtree(\"data/y\")'; ls -A data", {}),
    "remove the whole folder": ("put data/a.db a; rm -r data; test ! -e data; mkdir data; put data/a.db b; ls -A data",
                                {"a.db": "b"}),
    "restore the folder": ("put data/a.db a; cp -a data kept; put data/b.db b; rm -rf data; mv kept data; ls -A data",
                           {"a.db": "a"}),
    "copy the folder back": ("put data/a.db a; cp -a data kept; rm -rf data; cp -a kept data; ls -A data",
                             {"a.db": "a"}),
    "the folder out and in": ("put data/a.db a; mv data kept; test ! -e data; put kept/a.db b; mv kept data",
                              {"a.db": "a,b"}),
    "through a link": ("put data/a.db a; ln -s data/a.db link; cp link kept; put data/a.db b; put kept c; cp kept link;"
                       "rm link", {"a.db": "a,c"}),
    "copy an unused one": ("sqlite3 data/a.db .tables; cp data/a.db data/b.db; put data/a.db a; put data/b.db b",
                           {"a.db": "a", "b.db": "b"}),
    "copy the folder": ("put data/a.db a; cp -r data kept; ls -A kept; put kept/a.db b; show kept/a.db", {"a.db": "a"}),
}


def on_holder(holder, script):
    return tool.run("exec", "data", "--", *shell(script), cwd=holder.folder, env=ENV)


def contents_under_data(machine):
    """A copy is an ordinary replicated file until SQLite opens it under dust, so it is read without dust."""
    tool.as_json("sql", "--consistency", "linearizable", "PRAGMA schema_version", str(machine.data / ".member"))
    found = {name: rows(str(machine.data / name)) for name in machine.databases()}
    for path in machine.data.rglob("*.db"):
        name = str(path.relative_to(machine.data))
        if name not in found and "-dust/" not in name:
            found[name] = plain(str(path), "SELECT group_concat(x) FROM t")[0][0]
    return found


@WAYS
def test_each_operation_has_its_effect_on_all_members(box, way):
    with DataSite(box) as site:
        holder = site.start(*way)
        holder.run.close()
        for name, (script, contents) in SCRIPTS.items():
            on_holder(holder, "rm -rf kept data/*")
            assert on_holder(holder, script) == without_dust(box, shell(script)), name
            for machine in site:
                machine.await_files_of(holder)
                assert contents_under_data(machine) == contents, (name, machine.name)
            shutil.rmtree(box.path("plain"))


def test_the_file_that_a_rename_replaces_leaves_no_copy_on_a_waiting_member(box):
    """These are the steps of renaming a database over a file, with time for the member to follow each."""
    with DataSite(box, 2) as site:
        holder = site.start()
        standby, = site.besides(holder)
        on_holder(holder, "echo replaced > data/b.db-restoring.partial")
        standby.await_files_of(holder)
        on_holder(holder, "put data/b.db b")
        standby.await_database("b.db")
        (holder.data / "b.db-restoring.partial").unlink()
        wait_until("the copy is deleted", lambda: not (standby.data / "b.db-restoring.partial").exists())


@WAYS
def test_some_operations_under_a_pattern(box, way):
    three = Three(box, PATTERN)
    for name in ("swap", "create", "a directory out and in", "restore the folder"):
        script, contents = SCRIPTS[name]
        assert three.run(way, script) == without_dust(box, shell(script)), name
        assert [three.contents(i) for i in range(3)] == [contents] * 3, name
        three.run(way, "rm -rf kept data/*")
        shutil.rmtree(box.path("plain"))


FIRST = {
    "delete": "put app.db a; rm app.db; ls; test ! -e app.db; sqlite3 'file:app.db?mode=rw' .schema || echo missing;"
              "put app.db b",
    "large pages": "sqlite3 app.db 'PRAGMA page_size=8192; CREATE TABLE u(x)'; rm app.db; test ! -e app.db;"
                   "put app.db b",
    "aside and in": "put app.db a; put new b; mv app.db old; mv new app.db; put old c; show old; rm old",
    "template": "put new b; cp new app.db",
    "template by redirection": "put new b; cat new > app.db",
    "template by rename": "put new b; mv new app.db",
    "tar": "put app.db b; tar cf kept app.db; put app.db c; tar xf kept",
}


@pytest.mark.short("aside and in-builtin")
@WAYS
@pytest.mark.parametrize("name", FIRST)
def test_the_first_database(box, way, name):
    script = FIRST[name].replace("ls;", "ls app*  2> /dev/null || true;") + "; show app.db"
    assert alone(box, way, shell(script), db="app.db") == without_dust(box, shell(script))
    assert rows(box.path("app.db")) == "b"


@WAYS
def test_deleted_content_is_set_aside(box, way):
    alone(box, [*DATA, *way], shell("mkdir data/x; put data/a.db a; put data/x/b.db b; rm -r data/a.db data/x"))
    alone(box, way, shell("put app.db c; rm app.db"), db="app.db")
    copies = [*Path(box.dir).glob("data/.deleted-dust/**/*.db"), *Path(box.dir).rglob("*-dropped-*")]
    kept = [plain(str(path), "SELECT x FROM t")[0][0] for path in copies]
    assert sorted(kept) == list("abc")


READERS = """
import io, mmap, os, shutil, sqlite3, subprocess, sys, tarfile, zipfile
db = sqlite3.connect("data/a.db", isolation_level=None, timeout=20)
db.execute("PRAGMA journal_mode=" + sys.argv[1])
db.execute("CREATE TABLE t(x)")
db.execute("INSERT INTO t VALUES(zeroblob(?))", [int(sys.argv[2])])
def by_tarfile():
    with tarfile.open("archive", "w") as tar:
        tar.add("data/a.db")
    with tarfile.open("archive") as tar:
        return tar.extractfile("data/a.db").read()
def by_map():
    with open("data/a.db", "rb") as file:
        return bytes(mmap.mmap(file.fileno(), 0, access=mmap.ACCESS_READ))
def by_copyfile():
    return open(shutil.copyfile("data/a.db", "archive"), "rb").read()
def in_pieces():
    with open("data/a.db", "rb", buffering=0) as file:
        return b"".join(iter(lambda: file.read(8192), b""))
def again():
    with open("data/a.db", "rb") as file:
        file.read()
        file.seek(0)
        return file.read()
def command(text):
    return lambda: subprocess.run(text, shell=True, check=True, stdout=subprocess.PIPE).stdout
for n, read in enumerate([by_tarfile, by_map, by_copyfile, in_pieces, again, again, command("cat < data/a.db"),
                          command("cp data/a.db archive; cat archive"), command("base64 data/a.db | base64 -d"),
                          command("tar c data/a.db | tar xO")]):
    db.execute("INSERT INTO t VALUES(randomblob(20000))")
    if sys.argv[1] == "wal":
        db.execute("PRAGMA wal_checkpoint(TRUNCATE)")
    db.execute("BEGIN IMMEDIATE" if n % 2 else "SELECT 1")
    with open("copy", "wb") as file:
        file.write(read())
    db.rollback()
    copy = sqlite3.connect("copy")
    copy.execute("CREATE TABLE written(x)")
    print(n, copy.execute("SELECT count(*) FROM t").fetchall(), copy.execute("PRAGMA quick_check").fetchall())
    copy.close()
"""


@pytest.mark.short("wal-1-builtin")
@DATA_WAYS_AND_PATTERN
@pytest.mark.parametrize("mode, size", [("delete", 1), ("wal", 1), ("wal", 5 << 20)])
def test_a_copy_is_complete_and_writable_however_it_is_read(box, way, mode, size):
    command = [PYTHON, "-c", READERS, mode, str(size)]
    assert alone(box, way, command) == without_dust(box, command)


@DATA_WAYS_AND_PATTERN
def test_tar_reports_only_the_programs_changes_to_a_directory(box, way):
    """A large database in use gets a checkpoint when tar opens it. Its journal changes the directory's times."""
    script = """for tool in touch rm mv chmod; do
            mkdir data/$tool; touch data/$tool/old; seq 2000 > data/$tool/text
        done
        put data/a.db a
        py 'db = sqlite3.connect("data/a.db"); db.execute("CREATE TABLE u AS SELECT zeroblob(5000000)");\
            print(os.system("tar cf kept data"))'
        mkdir out; tar xf kept -C out; tables out/data/a.db
        for change in 'touch new' 'rm old' 'mv old new' 'chmod 700 .'; do
            folder=data/${change%% *}
            action="exec=cd $folder; test \\$TAR_CHECKPOINT != 4 || $change"
            tar cf kept -b 1 --checkpoint=4 --checkpoint-action="$action" --exclude=old $folder 2>&1 || echo failed
        done"""
    expected = without_dust(box, shell(script))
    assert expected.count(": file changed as we read it\nfailed") == 4
    assert alone(box, way, shell(script)) == expected


@DATA_WAYS
@MODES
def test_a_file_with_other_settings_is_put_back(box, way, mode):
    script = f"""put data/a.db a
        sqlite3 kept 'PRAGMA page_size=1024; PRAGMA journal_mode={mode}; PRAGMA user_version=7'; put kept b
        cp kept data/a.db; put data/a.db c; show data/a.db
        sqlite3 data/a.db 'PRAGMA page_size; PRAGMA user_version; PRAGMA quick_check'"""
    assert alone(box, way, shell(script)) == without_dust(box, shell(script))


@DATA_WAYS_AND_PATTERN
def test_what_is_not_a_sound_database_changes_nothing(box, way):
    script = """put data/a.db a; put kept "$(seq 5000)"; head -c 8192 kept > short; echo text > text
        cp kept damaged; dd if=/dev/zero of=damaged bs=4096 seek=2 count=1 conv=notrunc 2> /dev/null
        for file in short text damaged; do
            cp $file data/a.db || echo refused; mv $file data/a.db || echo refused; cat $file > data/a.db || true
            show data/a.db
        done
        cp text data/a.db-wal || echo refused; ln data/a.db link || echo refused
        echo x | dd of=data/a.db seek=1 conv=notrunc || true; echo x >> data/a.db; show data/a.db"""
    text = alone(box, way, shell(script), code=None)
    assert text.startswith("refused\nrefused\na\n" * 3 + "refused\nrefused\na\n"), text
    assert text.count("is not a sound SQLite database") == 10, text
    assert not os.path.exists(box.path("data/.member-dust/writes"))


CHANGES = ["rm data/a.db", "mv data/a.db data/b.db", "mv data/a.db out", "mv kept data/a.db", "cp kept data/a.db",
           "mv kept data/c.db", "cp kept data/c.db", "mv data/x data/y", "mv data/x out"]
PREPARE = "mkdir data/x; put data/a.db a; put data/x/a.db x; put kept k"


def assert_unchanged(folder):
    names = {str(path.relative_to(folder)) for path in Path(folder).rglob("*")}
    names = {name for name in names if not re.search(r"-dust|\.member", name)}
    assert names == {"data", "data/a.db", "data/x", "data/x/a.db", "kept"}
    assert plain(folder + "/data/a.db", "SELECT x FROM t") == [("a",)]


@pytest.mark.long
@WAYS
def test_without_a_majority_each_fails_and_changes_nothing(box, way):
    three = Three(box, PATTERN)
    three.run(way, PREPARE)
    three.lose_majority()
    # Beside a new database, the other calls would each try to import it first, in turn and for 10 s.
    together = "".join(f"({change} || echo refused) &\n" for change in CHANGES if "c.db" not in change)
    in_turn = "".join(f"{change} || echo refused\n" for change in CHANGES if "c.db" in change)
    text = three.run(way, f"{together}wait\n{in_turn}", code=None)
    assert text.startswith("refused\n" * len(CHANGES)), text
    assert_unchanged(box.path("m0"))


def test_a_program_that_has_lost_its_lock_changes_nothing(box):
    alone(box, [], shell(PREPARE))
    fence = alone(box, ["--lock", "app"], ["sh", "-c", "echo $LIBDUST_FENCE"]).strip()
    script = f"export LIBDUST_FENCE={fence}\n" + "".join(f"{change} || echo refused\n" for change in CHANGES)
    text = alone(box, [*LIBRARY, "--lock", "app"], shell(script), code=None)  # a view has the token itself
    assert text.startswith("refused\n" * len(CHANGES)) and "lost its lock" in text, text
    assert_unchanged(box.dir)


@pytest.mark.parametrize("is_empty", [False, True])
def test_a_file_that_a_crash_has_left_undoes_no_commit(box, is_empty):
    alone(box, [], shell("put data/a.db a; put kept k"))
    source = "/dev/null" if is_empty else box.path("kept")
    run = dust_run(box, "--db", box.path(PATTERN), "--lock", "app", "--", "sh", "-c",
                   f"unset LIBDUST_FENCE; sh -c 'exec 3> {box.path('data/a.db')}; echo open >&2;"
                   "exec sleep 100'")
    said(run, "open")
    signal_all(tree(run.pid), signal.SIGSTOP)
    signal_all(tree(run.pid))
    staged, = Path(box.path("data/.member-dust/writes")).glob("*.db")
    staged.write_bytes(Path(source).read_bytes())  # the last write before the crash, which dust has not noticed
    tool.sql(box.path("data/a.db"), "INSERT INTO t VALUES('b')")
    text = alone(box, ["--lock", "app"], shell("show data/a.db"), code=None)
    assert text.startswith("a,b\n") and ("was not emptied" if is_empty else "has committed since") in text, text


@pytest.mark.parametrize("level", ["local", "linearizable"])
def test_a_view_follows_a_rename_there_and_back(box, level):
    three = Three(box, PATTERN)
    program = through_view(box, None, "--db", box.path("m1/" + PATTERN), "--consistency", level)
    program.open(box.path("m1/data/a.db"))
    program.script("CREATE TABLE t(x); INSERT INTO t VALUES('a')")
    program.close()
    assert rows(box.path("m0/data/a.db")) == "a"
    three.run([], "mv data/a.db data/b.db; mv data/b.db data/a.db; put data/a.db b")
    assert rows(box.path("m1/data/a.db")) == "a,b"
    program.open(box.path("m1/data/a.db"), timeout=2)
    assert program.one("SELECT count(*) FROM t") == 2


@WAYS
def test_a_connection_on_another_member_sees_the_new_schema(box, way):
    three = Three(box, "data/app.db")
    three.run(way, "put data/app.db a")
    other = box.worker()
    other.open(box.path("m1/data/app.db"))
    other.sql("PRAGMA dust_consistency = linearizable")
    assert other.one("SELECT x FROM t") == "a"
    three.run(way, "sqlite3 kept 'CREATE TABLE t(y, x); INSERT INTO t VALUES(1, 2)'; mv kept data/app.db")
    assert other.one("SELECT x FROM t") == 2
    three.run(way, "rm data/app.db; sqlite3 data/app.db 'CREATE TABLE t(y, z, x); INSERT INTO t VALUES(1, 2, 3)'")
    assert other.one("SELECT x FROM t") == 3


def test_the_history_names_a_put_back_and_a_restore_goes_behind_it(box):
    archive = "file://" + box.path("archive")
    alone(box, ["--archive", archive], shell("put app.db a; put kept b; mv kept app.db"), db="app.db")
    assert tool.run("history", archive).count("put back: the program replaced") == 1
    tool.run("restore", archive, box.path("before.db"), "--before", "put back")
    assert plain(box.path("before.db"), "SELECT x FROM t") == [("a",)]


def test_the_host_settles_a_file_that_was_closed_by_an_exit(box):
    os.mkdir(box.path("data"))
    script = f"""{PRELUDE} cd {box.dir}; put data/a.db a; put kept b
        py 'os.write(os.open("data/a.db", os.O_WRONLY | os.O_TRUNC), open("kept", "rb").read())'
        echo written >&2; exec cat"""
    run = dust_run(box, "--db", box.path(PATTERN), "--bind", address(), "--", "sh", "-ec", script, env=ENV)
    said(run, "written")
    wait_until("the new content is there", lambda: rows(box.path("data/a.db")) == "b")


@pytest.mark.parametrize("way", [DATA, ["--lock", "app"]], ids=["data", "pattern"])
def test_the_program_sees_no_child_of_dusts(box, way):
    code = """if True:
        import os, signal, sqlite3
        sqlite3.connect("data/a.db").executescript("CREATE TABLE t(x)").connection.close()
        signal.signal(signal.SIGCHLD, lambda *_: print("SIGCHLD"))
        free = os.dup(0)
        os.close(free)
        with open("data/a.db", "rb") as file:
            print(file.fileno() == free, file.read(15))
        os.unlink("data/a.db")
        try:
            os.wait()
        except ChildProcessError:
            print("no child")"""
    assert alone(box, way, [PYTHON, "-c", code]) == "True b'SQLite format 3'\nno child\n"


@DATA_WAYS
def test_a_lock_on_the_file_still_excludes_others(box, way):
    script = "put data/a.db a; flock data/a.db sh -c 'flock -n data/a.db true || echo locked'"
    assert alone(box, way, shell(script)) == "locked\n"


@DATA_WAYS_AND_PATTERN
def test_a_file_that_is_no_database_stays_the_programs_own(box, way):
    script = """echo a > data/x.db; echo b >> data/x.db; mv data/x.db data/y.db; cat data/y.db; mkdir data/fairy-dust
        touch data/x-dropped-1; ls -A data; rm -r data/*; ls -A data"""
    assert alone(box, way, shell(script)) == without_dust(box, shell(script))
    assert not os.path.exists(box.path("data/.member-dust/writes"))


def test_an_operators_rm_is_still_repaired(box):
    three = Three(box, PATTERN)
    three.run([], "put data/a.db a")
    os.unlink(box.path("m0/data/a.db"))
    assert rows(box.path("m0/data/a.db")) == "a"
    with pytest.raises(sqlite3.OperationalError, match="readonly"):
        plain(box.path("m0/data/a.db"), "DELETE FROM t")


NODE = """
const fs = require("fs"), {execFileSync} = require("child_process");
const sql = (path, text) => execFileSync("sqlite3", [path, text], {encoding: "utf8"}).trim();
sql("data/a.db", "CREATE TABLE t(x); INSERT INTO t VALUES(1)");
fs.copyFileSync("data/a.db", "kept");
sql("kept", "INSERT INTO t VALUES(randomblob(50000))");
fs.copyFileSync("kept", "data/a.db");
console.log(fs.statSync("data/a.db").size, fs.readFileSync("data/a.db").length, fs.readdirSync("data"));
console.log(sql("data/a.db", "SELECT count(*) FROM t"));
fs.rmSync("data", {recursive: true});
console.log(fs.existsSync("data/a.db"));
"""


@DATA_WAYS_AND_PATTERN
@pytest.mark.skipif(shutil.which("node") is None, reason="needs Node.js")
def test_node(box, way):
    assert alone(box, way, ["node", "-e", NODE]) == without_dust(box, ["node", "-e", NODE])


@MODES
def test_a_program_whose_library_calls_are_not_seen(box, mode):
    """Without the preloaded library, it is in the position of a static one."""
    script = f"""mkdir data/x; sqlite3 data/a.db 'PRAGMA journal_mode={mode}'; put data/a.db a; put data/x/b.db b
        cp data/a.db kept; put kept c; cp kept data/a.db; show data/a.db; mv data/x data/y; show data/y/b.db
        rm -rf data/y; test ! -e data/y; cp kept data/c.db; show data/c.db; rm data/a.db"""
    command = ["env", "-u", "LD_PRELOAD", *shell(script)]
    assert alone(box, DATA, command) == without_dust(box, command)
    names = [row["name"] for row in tool.as_json("databases", box.path("data"))]
    assert [name for name in names if not name.startswith(".dust.")] == ["c.db"]


LISTER = """
import ctypes, os, struct
libc, room = ctypes.CDLL("libc.so.6"), ctypes.create_string_buffer(256)
fd, names = os.open("data", os.O_RDONLY), []
while (n := libc.getdents64(fd, room, len(room))) > 0:
    at = 0
    while at < n:
        length, = struct.unpack_from("H", room, at + 16)
        names.append(room[at + 19:at + length].partition(b"\\0")[0].decode())
        at += length
print(n, sorted(names), os.get_inheritable(fd))
"""


def test_a_listing_by_system_calls_shows_none_of_dusts_files(box):
    """Go's is such a one."""
    script = 'for n in $(seq 12); do put data/$n.db a; done; rm data/1*.db; "$PYTHON" -c "$1"'
    command = [*shell(script), "sh", LISTER]
    assert alone(box, DATA, command) == without_dust(box, command)


@WAYS
@pytest.mark.skipif(os.geteuid() != 0, reason="needs root")
@pytest.mark.parametrize("db", ["data/a.db", PATTERN])
@pytest.mark.parametrize("handing_over", ["chown -R nobody data", "find data ! -user nobody -exec chown nobody {} +"])
def test_an_entrypoint_hands_over_files_that_it_does_not_see(box, way, db, handing_over):
    os.chmod(box.dir, 0o755)
    script = "put data/a.db a; cp data/a.db data/kept; rm data/a.db; mv data/kept data/a.db; show data/a.db"
    command = ["sh", "-ec", handing_over + '; exec setpriv --reuid nobody sh -ec "$1"', "sh", PRELUDE + script]
    assert alone(box, way, command, db=db) == "a\n"


@DATA_WAYS
@pytest.mark.skipif(os.geteuid() != 0, reason="needs root")
@pytest.mark.parametrize("handing_over", ["chown -R nobody data", "find data ! -user nobody -exec chown nobody {} +"])
def test_an_entrypoint_migrates_as_root_and_hands_over(box, way, handing_over):
    os.chmod(box.dir, 0o755)
    script = "put data/a.db b; cp data/a.db data/kept; rm data/a.db; mv data/kept data/a.db; show data/a.db"
    entrypoint = shell(f'put data/a.db a; {handing_over}; exec setpriv --reuid nobody sh -ec "$1"')
    assert alone(box, way, [*entrypoint, "sh", PRELUDE + script]) == "a,b\n"


@DATA_WAYS_AND_PATTERN
@pytest.mark.skipif(os.geteuid() != 0, reason="needs root")
def test_a_put_back_keeps_the_owner_that_the_program_gives_it(box, way):
    """The last copy goes into a staging file that was opened under the owner before."""
    script = """owner() { show data/a.db; stat -c %u:%g data/a.db; }
        put kept a; chown 4242:4343 kept; put data/a.db b; cp -p kept data/a.db; owner
        put roots c; cp roots data/a.db; owner
        cp -p roots data/a.db; owner
        chown 4242:4343 data/a.db; exec 3>>data/a.db; chown 0:0 data/a.db; cp -p kept data/a.db; owner"""
    assert alone(box, way, shell(script)) == without_dust(box, shell(script))


def test_the_view_of_a_database_that_was_dropped_elsewhere_is_idle(box):
    three = Three(box, PATTERN)
    three.run([], "put data/a.db a")
    assert rows(box.path("m1/data/a.db")) == "a"
    program = through_view(box, box.path("m1/data/a.db"))
    three.run([], "rm data/a.db")
    said(program, "dropped")

    def ticks():
        return sum(map(int, Path(f"/proc/{program.pid}/stat").read_text().rpartition(") ")[2].split()[11:13]))
    before = ticks()
    program.py("import time; time.sleep(1)")
    assert ticks() - before < os.sysconf("SC_CLK_TCK") / 5


@DATA_WAYS
def test_a_look_at_the_header_of_a_large_database_copies_nothing(box, way):
    """The sqlite3 shell takes one at each start."""
    alone(box, way, shell("put data/a.db a; sqlite3 data/a.db 'CREATE TABLE u AS SELECT zeroblob(90000000)'"))
    code = """if True:
        import ctypes, fcntl, os
        libc, header = ctypes.CDLL(None), ctypes.create_string_buffer(100)
        libc.fopen.restype = ctypes.c_void_p
        stream = ctypes.c_void_p(libc.fopen(b"data/a.db", b"rb"))
        libc.fread(header, 100, 1, stream)
        with open("data/a.db", "rb") as file:
            print(file.read(100) == header.raw, header.raw[18])
            print([fcntl.fcntl(fd, fcntl.F_GETFL) & os.O_ACCMODE for fd in (file.fileno(), libc.fileno(stream))])"""
    assert alone(box, way, [PYTHON, "-c", code]) == "True 1\n[3, 3]\n"  # neither has waited to become readable


@WAYS
def test_a_member_that_no_pattern_names(box, way):
    alone(box, way, shell("put data/a.db a"))
    script = "cp data/a.db kept; put kept b; put data/a.db c; cp kept data/a.db"
    tool.run("run", *way, "--", *shell(script), cwd=box.dir)
    assert rows(box.path("data/a.db")) == "a,b"
