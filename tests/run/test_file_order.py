"""A put-back, a rename or a deletion is one step in the order of commits."""
import os
import shutil
import signal
import subprocess
from pathlib import Path

import pytest

import tool
from cluster import LIB, PYTHON, address, plain, wait_until
from file_machines import FileMachine
from process_tree import is_running, signal_all, tree
from test_file_calls import PATTERN, WAYS, Three, alone, rows, shell, without_dust

PATHS = pytest.mark.parametrize("db", [PATTERN, "data/a.db"], ids=["added", "first"])
PRELUDE = """
import os, shutil, sqlite3, subprocess, threading
A = "data/a.db"
def connect(path):
    return sqlite3.connect(path, timeout=20, isolation_level=None, uri=True, check_same_thread=False)
def put(path, value):
    db = connect(path)
    db.executescript(f"CREATE TABLE IF NOT EXISTS t(x); INSERT INTO t VALUES('{value}')")
    db.close()
def show(path=A):
    db = connect(path)
    print(db.execute("SELECT group_concat(x) FROM t").fetchall())
    db.close()
put("seed", "seed")
SEED = open("seed", "rb").read()
"""

HANDLES = """
for step in ("new", "existing"):
    with open(A, "wb", 0) as f:
        f.write(SEED)
        put("file:data/%61.db?mode=rw", step)
        show()
    show()

with open(A, "wb"):
    put(A, "emptied")
show()

with open(A, "wb"):
    subprocess.run(["sqlite3", A, "CREATE TABLE t(x); INSERT INTO t VALUES('by a child')"], check=True)
show()

for flags in (os.O_TRUNC, os.O_CREAT, 0):
    put(A, "old")
    early = connect(A)
    early.execute("SELECT * FROM t").fetchall()
    fd = os.open(A, os.O_WRONLY | flags)
    os.write(fd, SEED)
    early.execute("INSERT INTO t VALUES('by an open connection')")
    early.close()
    os.utime(fd)
    os.close(fd)
    show()

for flags in (os.O_APPEND, os.O_CREAT, 0):
    fd = os.open(A, os.O_WRONLY | flags)
    put(A, "beside an unused handle")
    os.close(fd)
    show()

with open(A, "wb", 0) as f:
    f.write(SEED)
    put(A, "before a second put-back")
    shutil.copyfile("seed", A)
    put(A, "after it")
show()

with open(A, "wb", 0) as f:
    f.write(SEED)
    os.rename(A, "renamed")
    put(A, "after a rename")
show(), show("renamed")

with open(A, "wb", 0) as f:
    f.write(SEED)
    os.remove(A)
    put(A, "after a deletion")
show()

os.write(os.open(A, os.O_WRONLY | os.O_TRUNC), SEED)
put(A, "never closed")
"""


@WAYS
@PATHS
def test_a_late_close_undoes_no_commit(box, way, db):
    command = [PYTHON, "-c", PRELUDE + HANDLES]
    assert alone(box, way, command, db=db) == without_dust(box, command)
    assert rows(box.path("data/a.db")) == "seed,never closed"
    assert not list(Path(box.dir).glob("data/*-dust/writes"))


@pytest.mark.parametrize("flags", [[], ["--builtin-sqlite"], ["--lock", "app"]], ids=" ".join)
def test_a_commit_on_another_member_follows_a_file_that_is_still_open(box, flags):
    three = Three(box, PATTERN)
    three.run(flags, f"""put data/a.db a; put kept k; exec 3> data/a.db; cat kept >&3
        env -i {tool.DUST} sql "INSERT INTO t VALUES('b')" ../m1/data/a.db; exec 3>&-""")
    assert three.contents(2) == {"a.db": "k,b"}


BESIDE = """
acknowledged, is_stopping = [], False
def write(db, has_begun):
    try:
        while not is_stopping:
            db.execute("INSERT INTO t VALUES(?)", [len(acknowledged)])
            acknowledged.append(len(acknowledged))
            has_begun.set()
    except sqlite3.Error:
        pass
    db.close()
def beside_writer(path, command):
    global is_stopping
    os.makedirs(os.path.dirname(path), exist_ok=True)
    put(path, "old")
    acknowledged.clear()
    is_stopping, has_begun = False, threading.Event()
    writer = threading.Thread(target=write, args=(connect(path), has_begun))
    writer.start()
    has_begun.wait()
    status = subprocess.run(command, shell=True).returncode
    is_stopping = True
    writer.join()
    assert status == 0, command
def values(path):
    db = connect(path)
    found = [x for x, in db.execute("SELECT x FROM t")]
    db.close()
    return found
"""


@WAYS
@PATHS
def test_what_is_renamed_or_set_aside_has_every_commit(box, way, db):
    steps = [("data/a.db", "rm data/a.db", "data/a.db-dropped-*"), ("data/a.db", "mv data/a.db out", "out")]
    if db == PATTERN:
        steps += [("data/x/a.db", "mv data/x x", "x/a.db"), ("data/a.db", "mv data/a.db data/b.db", "data/b.db")]
    code = f"""put("data/b.db", "b")
for path, command, _ in {steps}:
    beside_writer(path, command)
    print(len(acknowledged))"""
    lines = alone(box, way, [PYTHON, "-c", PRELUDE + BESIDE + code], db=db).splitlines()
    for (_, command, result), count in zip(steps, lines, strict=True):
        file = min(Path(box.dir).glob(result), key=os.path.getmtime)
        assert plain(str(file), "SELECT count(*) - 1 FROM t") == [(int(count),)], command


AFTER_THE_FLUSH = """
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>
int fdatasync(int fd)
{
    struct stat own, named;
    int result = syscall(SYS_fdatasync, fd);

    if (getenv("COMMAND") && !fstat(fd, &own) && !stat(getenv("DATABASE"), &named) && own.st_ino == named.st_ino) {
        char *command = strdup(getenv("COMMAND"));

        unsetenv("COMMAND");
        return system(command) == 0 ? result : -1;
    }
    return result;
}
int fsync(int fd) { return fdatasync(fd); }
"""


def interrupted(box, code):
    """The command line of a program that runs $COMMAND when SQLite has flushed $DATABASE."""
    library = box.path("after.so")
    subprocess.run(["cc", "-shared", "-fPIC", "-xc", "-", "-o", library], input=AFTER_THE_FLUSH, text=True, check=True)
    return ["sh", "-c", 'LD_PRELOAD="$0:$LD_PRELOAD" exec "$@"', library, PYTHON, "-c", PRELUDE + code]


@pytest.mark.parametrize("mode", ["delete", "truncate", "persist"])
def test_a_commit_succeeds_if_the_disk_fills_before_sqlite_has_ended_its_journal(box, mode):
    os.mkdir(box.path("data"))
    Path(box.path("control")).write_bytes(bytes(4096))
    libraries = [os.environ.get("DUST_PRELOAD", ""), str(Path(LIB).parent / "tests/libfaults_preload.so")]
    env = {"LD_PRELOAD": " ".join(libraries), "FAULTS_DIR": box.path("data"), "FAULTS_CONTROL": box.path("control")}
    code = f"""put(A, "old")
db = connect(A)
db.execute("PRAGMA journal_mode = {mode}")
os.environ.update(DATABASE=A, COMMAND=r"printf '\\3' 1<> control")
db.execute("INSERT INTO t VALUES('new')")
assert open("control", "rb").read(1)[0] == 3
open("control", "r+b", 0).write(bytes(1))
show()"""
    program = ["env", "-u", "FAULTS_DIR", *interrupted(box, code)]  # dust makes its writes
    assert tool.run("run", "--db", "data/a.db", "--bind", address(), "--builtin-sqlite", "--", *program,
                    cwd=box.dir, env=env) == "[('old,new',)]\n"


@pytest.mark.parametrize("mode", ["delete", "truncate", "persist"])
def test_a_commit_succeeds_if_its_database_goes_before_sqlite_has_unlocked_it(box, mode):
    steps = [("data/a.db", "rm data/a.db", "data/a.db-dropped-*"), ("data/b.db", "mv data/b.db out", "out"),
             ("data/x/c.db", "mv data/x x", "x/c.db")]
    code = f"""os.mkdir("data/x")
for path, command, _ in {steps}:
    put(path, "old")
    db = connect(path)
    db.execute("PRAGMA journal_mode = {mode}")
    os.environ.update(DATABASE=path, COMMAND=command + " && sqlite3 data/a.db .tables")
    db.execute("INSERT INTO t VALUES('new')")
    db.close()"""
    alone(box, ["--builtin-sqlite"], interrupted(box, code))
    for _, _, result in steps:
        file, = Path(box.dir).glob(result)
        assert plain(str(file), "SELECT x FROM t") == [("old",), ("new",)]


@WAYS
def test_a_put_back_works_beside_a_writer(box, way):
    code = """
for command in 3 * ["cp seed data/a.db", "cat seed > data/a.db", "dd if=seed of=data/a.db conv=notrunc status=none"]:
    beside_writer(A, command)
    first, *rest = values(A)
    assert first == "seed" and rest == acknowledged[len(acknowledged) - len(rest):], command
beside_writer(A, "truncate -s 0 data/a.db")
print(connect(A).execute("SELECT count(*) FROM sqlite_schema").fetchall())"""
    assert alone(box, way, [PYTHON, "-c", PRELUDE + BESIDE + code]) == "[(0,)]\n"


PIECES = """
import hashlib, random
def digest():
    db = connect(A)
    print(hashlib.md5(repr(db.execute("SELECT * FROM t").fetchall()).encode()).hexdigest())
    db.close()
def restore(text, first_flags, between=lambda: None):
    db = connect("seed")
    db.execute("REPLACE INTO t(rowid, x) VALUES(2, ?)", [text + "." * 200000])
    db.close()
    new = open("seed", "rb").read()
    old = b"" if first_flags & os.O_TRUNC else open(A, "rb").read()
    offsets = [at for at in range(0, len(new), 30001) if new[at:at + 30001] != old[at:at + 30001]]
    random.Random(text).shuffle(offsets)
    for at in offsets:
        fd = os.open(A, os.O_WRONLY | (first_flags if at == offsets[0] else 0), 0o600)
        os.ftruncate(fd, len(new))
        os.pwrite(fd, new[at:at + 30001], at)
        os.close(fd)
        between()
    digest()
restore("new", os.O_CREAT | os.O_TRUNC)
restore("all", os.O_CREAT | os.O_TRUNC)
restore("few", os.O_CREAT | os.O_NOFOLLOW)
restore("use", os.O_CREAT | os.O_TRUNC, lambda: connect(A).close())
"""


@PATHS
def test_a_file_is_put_back_in_pieces(box, db):
    """Without the preloaded library, dust sees no close."""
    command = ["env", "-u", "LD_PRELOAD", PYTHON, "-c", PRELUDE + PIECES]
    text = alone(box, ["--builtin-sqlite"], command, db=db, code=None)
    assert text.startswith(without_dust(box, command)) and "was not replaced" not in text, text


@WAYS
def test_a_shell_appends_the_pieces(box, way):
    script = """put data/a.db a; put kept k; split -b 3000 kept
        cat xaa > data/a.db; cat xab >> data/a.db; cat xac >> data/a.db; put data/a.db b; show data/a.db
        : > data/a.db; for piece in xa?; do cat $piece >> data/a.db; done; show data/a.db"""
    assert alone(box, way, shell(script)) == "k,b\nk\n"


@pytest.mark.skipif(shutil.which("restic") is None, reason="needs restic")
def test_restic_restores(box):
    script = """export RESTIC_PASSWORD=secret RESTIC_REPOSITORY=repository RESTIC_CACHE_DIR=cache
        mkdir saved; put saved/a.db k; sqlite3 saved/a.db 'CREATE TABLE u AS SELECT randomblob(7000000)'
        cp saved/a.db saved/b.db; put data/a.db a
        (restic init; cd saved; restic -r ../repository --no-cache backup .; cd ..; restic restore latest -t data) > log
        for file in saved/a.db data/a.db data/b.db; do sqlite3 $file .sha3sum; done"""
    digests = alone(box, ["--builtin-sqlite"], shell(script)).split()
    assert digests == digests[:1] * 3


@WAYS
@PATHS
def test_an_open_waits_for_a_new_file_that_another_process_writes(box, way, db):
    code = """
with open(A, "wb", 0) as f:
    f.write(SEED[:5000])
    reader = subprocess.Popen(["sqlite3", A, "SELECT x FROM t"])
    try:
        print("it has not waited:", reader.wait(1.5))
    except subprocess.TimeoutExpired:
        f.write(SEED[5000:])
reader.wait()"""
    assert alone(box, way, [PYTHON, "-c", PRELUDE + code], db=db) == "seed\n"


# ---- failures ----

def beside_first_member(box, *flags):
    """A program with half of a new file written over data/a.db."""
    three = Three(box, PATTERN)
    program = FileMachine(box, "program", [tool.DUST, "run", "--db", box.path("m0/" + PATTERN), *flags, "--"]).program
    program.py(f"import os; os.chdir({box.path('m0')!r})" + PRELUDE + "put(A, 'a'); sys.file = open(A, 'wb', 0)")
    program.py("sys.file.write(open('seed', 'rb').read(5000))")
    return three, program


def write_rest(program):
    program.py("sys.file.write(open('seed', 'rb').read()[5000:])")


def closes(program):
    return program.py("""
        try:
            sys.file.close()
            result = True
        except OSError:
            result = False""")


@pytest.mark.parametrize("commits", [False, True])
def test_the_watcher_dies(box, commits):
    three, program = beside_first_member(box, "--restart", "--trap", "none")
    watcher, = (pid for pid in tree(program.pid) if Path(f"/proc/{pid}/comm").read_text() == "dust-staging\n")
    signal_all([watcher], signal.SIGKILL)
    wait_until("it is gone", lambda: not is_running(watcher))
    write_rest(program)
    if commits:
        tool.sql(box.path("m1/data/a.db"), "INSERT INTO t VALUES('b')")
    assert closes(program) != commits
    assert three.contents(2) == {"a.db": "a,b" if commits else "seed"}


@WAYS
def test_the_database_is_dropped_and_created_again_meanwhile(box, way):
    three, program = beside_first_member(box, *way)
    tool.run("drop", box.path("m1/data/a.db"))
    tool.sql(box.path("m1/data/a.db"), "CREATE TABLE t(x); INSERT INTO t VALUES('b')")
    write_rest(program)
    assert not closes(program)
    assert three.contents(2) == {"a.db": "b"}


@WAYS
def test_the_leader_changes_meanwhile(box, way):
    three, program = beside_first_member(box, *way)
    follower = next(m["id"] for m in tool.as_json("members", box.path("m0/data")) if not m["is_leader"])
    tool.run("transfer", str(follower), box.path("m0/data"))
    write_rest(program)
    assert closes(program)
    assert three.contents(2) == {"a.db": "seed"}


@WAYS
def test_a_change_of_a_part_does_not_bring_back_the_rest(box, way):
    code = """
put(A, "a")
fd = os.open(A, os.O_WRONLY)
put(A, "b")
os.pwrite(fd, b"\\1", 63)
try:
    os.close(fd)
except OSError:
    show()"""
    assert alone(box, way, [PYTHON, "-c", PRELUDE + code], code=None).startswith("[('a,b',)]\n")


@WAYS
def test_a_handle_that_was_left_open_hides_no_later_close(box, way):
    script = """put data/a.db a; put kept k; exec 3> data/a.db; cat kept >&3; put data/a.db b; echo text > text
        cp text data/a.db || echo refused; put data/a.db c; show data/a.db
        : > data/a.db; put data/a.db d; exec 3>&-; show data/a.db"""
    assert alone(box, way, shell(script), code=None).startswith("refused\nk,b,c\nd\n")


def test_a_watcher_does_not_keep_a_pipe_open_for_another_handle(box):
    script = """put data/a.db a; put kept k; exec 3>> data/a.db
        echo "$(cp kept data/a.db 2>&1)"; put data/a.db b; exec 3>&-; show data/a.db"""
    assert alone(box, [], shell(script)) == "\nk,b\n"
