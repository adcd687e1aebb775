"""A database has the size, time, neighbours and content that an application would find with a plain file."""
import contextlib
import os
import sqlite3
import subprocess
from pathlib import Path

import pytest

import tool
from cluster import PYTHON
from static_left_out import is_static
from test_file_calls import ENV, PATTERN, WAYS, Three, alone, shell, without_dust

NAMES = pytest.mark.parametrize("db", ["data/a.db", PATTERN], ids=["file", "pattern"])
SIZES = """
sizes() {
    if [ -s data/a.db ]; then echo full; else echo empty; fi
    stat -c %s data/a.db; wc -c < data/a.db; ln -sf data/a.db a.db; stat -L -c %s a.db
    py 'f = open("data/a.db", "rb"); print(os.fstat(f.fileno()).st_size, len(f.read()), f.seek(0, 2))'
}
"""


@pytest.fixture(scope="module", params=["cc", "musl-gcc"] if is_static() else ["cc"])
def calls(request, tmp_path_factory):
    """Only the static command's library runs with musl."""
    path = str(tmp_path_factory.mktemp("plain") / "plain_calls")
    subprocess.run([request.param, "-D_GNU_SOURCE", Path(__file__).with_name("plain_calls.c"), "-o", path], check=True)
    return path


@WAYS
@NAMES
def test_the_size_is_0_until_a_commit_and_after_a_truncation(box, way, db):
    for script in ["touch data/a.db; tables data/a.db; sizes",
                   "sizes; py 'print(open(\"data/a.db\", \"a\").tell())'; sizes;"
                   "sqlite3 data/a.db 'PRAGMA page_size=8192; PRAGMA user_version=1'; sizes",
                   "sizes; put data/a.db a; : > data/a.db; tables data/a.db; sizes",
                   "sizes; put data/a.db b; test -s data/a.db; rm data/a.db; tables data/a.db; sizes"]:
        assert alone(box, way, shell(SIZES + script), db=db) == without_dust(box, shell(SIZES + script)), script


@NAMES
def test_another_member_shows_the_same_size(box, db):
    three = Three(box, db)
    for change in ["tables data/a.db", "put data/a.db a", "truncate -s 0 data/a.db",
                   "sqlite3 data/a.db 'PRAGMA user_version=1'"]:
        three.run([], change)
        without_dust(box, shell(change))
        look = shell(SIZES + "tables data/a.db; sizes")
        assert tool.run("run", "--db", db, "--consistency", "linearizable", "--", *look, cwd=box.path("m1"),
                        env=ENV) == without_dust(box, look), change


TIMES = """
import os, sqlite3, subprocess, sys
def time():
    return os.stat("data/a.db").st_mtime_ns
db = sqlite3.connect("data/a.db", isolation_level=None, timeout=20)
for n in range(3):
    before = time()
    db.execute(f"CREATE TABLE t{n}(x)")
    after = time()
    assert after > before and time() == after
    with open("data/a.db", "rb") as file:
        assert file.seek(0, 2) == os.path.getsize("data/a.db") and os.fstat(file.fileno()).st_mtime_ns == after
    subprocess.run([sys.argv[1], "sql", "SELECT dust_checkpoint()", "data/a.db"], check=True, stdout=subprocess.PIPE)
    assert time() == after
db.execute("CREATE TABLE last(x)")
print(time())
"""


@WAYS
@NAMES
def test_only_a_commit_changes_the_time(box, way, db):
    flags = [*way, "--lock", "app"]
    last = alone(box, flags, [PYTHON, "-c", TIMES, tool.DUST], db=db)
    again = "tables data/a.db > /dev/null; py 'print(os.stat(\"data/a.db\").st_mtime_ns)'"
    assert tool.run("run", "--db", db, *flags, "--", *shell(again), cwd=box.dir, env=ENV) == last


@WAYS
@pytest.mark.parametrize("db, mode", [("data/a.db", "wal"), (PATTERN, "wal"), (PATTERN, "delete")])
def test_an_import_keeps_the_time(box, way, db, mode):
    os.mkdir(box.path("data"))
    with contextlib.closing(sqlite3.connect(box.path("data/a.db"))) as plain:
        plain.executescript(f"PRAGMA journal_mode={mode}; CREATE TABLE t(x)")
    os.utime(box.path("data/a.db"), (1500000000, 1500000000))
    flags, look = [*way, "--lock", "app"], "tables data/a.db; stat -c %Y data/a.db"
    assert alone(box, flags, shell(look), db=db) == "1\n1500000000\n"
    again = tool.run("run", "--db", db, *flags, "--", *shell(f"{look}; put data/a.db a; {look}"), cwd=box.dir, env=ENV)
    assert again.startswith("1\n1500000000\n") and int(again.split()[-1]) > 1500000000


@WAYS
def test_no_listing_has_dusts_names(box, way, calls):
    script = f"""fill() {{ mkdir data/sub; for n in 1 2 3 4 5 6; do put data/sub/$n.db a; done; }}
        put data/a.db a; put data/b.db b; rm data/b.db; fill; {calls} list 200; {calls} remove; fill
        py 'import ctypes; print(ctypes.CDLL(None).getdents64(os.open("data", 0), bytes(32768), 32768))'
        py '[os.unlink(entry) for entry in os.scandir("data/sub")]'; rmdir data/sub; ls -A data"""
    assert alone(box, way, shell(script)) == without_dust(box, shell(script))


@WAYS
def test_a_data_directory_is_hidden_while_it_is_made_or_removed(box, way):
    script = """put data/a.db a; mkdir -p data/sub/going.db-dust data/coming.db-dust
        touch data/coming.db-dust/database.new; ls -A data/sub; rmdir data/sub; ls -A data"""
    assert alone(box, way, shell(script)) == "a.db\n"


READERS = """
import ctypes, os, socket, sqlite3, subprocess, sys
libc, calls, PATH = ctypes.CDLL(None), sys.argv[1], "data/a.db"
db = sqlite3.connect(PATH, isolation_level=None, timeout=20)
db.execute("CREATE TABLE t AS SELECT zeroblob(4300000) AS x")
room = ctypes.create_string_buffer(5000000)
def drain(fd):
    with open(fd, "rb") as file:
        return file.read()
def output(*command, **how):
    return subprocess.check_output(command, **how)
def early_duplicate(fd):
    other = os.dup(fd)
    return drain(other)
def sent(fd):
    a, b = socket.socketpair()
    socket.send_fds(a, [b"x"], [fd])
    return drain(socket.recv_fds(b, 1, 1)[1][0])
def spawned(action):
    out, into = os.pipe()
    os.posix_spawn(calls, [calls, "stdin"], os.environ, file_actions=[action, (os.POSIX_SPAWN_DUP2, into, 1)])
    os.close(into)
    return drain(out)
def spliced(fd):
    out, into = os.pipe()
    return b"".join(os.read(out, n) for n in iter(lambda: os.splice(fd, into, 4096), 0))
def after_a_child(fd):
    output("true", stdin=fd)
    return os.pread(fd, len(room), 0)
ways = {
    "dup": lambda fd: drain(libc.dup(fd)), "dup3": lambda fd: drain(os.dup2(fd, 50, False)), "fcntl": early_duplicate,
    "__pread_chk": lambda fd: room[:libc.__pread_chk(fd, room, len(room), 0, len(room))],
    "preadv2": lambda fd: room[:os.preadv(fd, [room], 0)], "readv": lambda fd: room[:os.readv(fd, [room])],
    "sendmsg": sent, "splice": spliced, "vfork": after_a_child,
    "spawn": lambda fd: spawned((os.POSIX_SPAWN_DUP2, fd, 0)),
    "spawn and open": lambda fd: spawned((os.POSIX_SPAWN_OPEN, 0, PATH, os.O_RDONLY, 0)),
    "exec": lambda fd: output("bash", "-c", f"cat <&{fd}", pass_fds=[fd]),
    **{way: lambda fd, way=way: output(calls, way) for way in ["fopen", "fdopen", "freopen", "rewind"]},
}
for name, read in ways.items():
    db.execute("INSERT INTO t VALUES(1)")
    with open(PATH, "rb") as source, open("copy", "wb") as file:
        file.write(read(source.fileno()))
    print(name, flush=True)
    copy = sqlite3.connect("file:copy?immutable=1", uri=True)
    print(drain("copy")[18], copy.execute("SELECT count(*), (SELECT * FROM pragma_quick_check) FROM t").fetchall())
    copy.close()
"""


@WAYS
def test_every_read_of_a_large_database_gives_a_plain_copy(box, way, calls):
    """Byte 18 of the header says whether SQLite may write to it."""
    command = [PYTHON, "-c", READERS, calls]
    assert alone(box, way, command) == without_dust(box, command)
