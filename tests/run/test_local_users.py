"""Another local user gets no more than he would without dust."""
import os
import re
import struct
import subprocess
from pathlib import Path

import pytest

import tool
from cluster import PYTHON, SLOW, address, wait_until
from machines import Machine, share_programs
from pause_machines import PauseSite

pytestmark = [pytest.mark.skipif(os.geteuid() != 0, reason="to be another user takes root"), pytest.mark.other_users]

APP, THIRD, BACKUP, GROUP = 61001, 61003, 61004, 61005
PROGRAM = """
import os, signal, sqlite3, sys
for folder, mode in ("private", 0o700), ("open", 0o777):
    os.makedirs("data/" + folder, mode, exist_ok=True)
for name in "private/a", "open/b", "c":
    sqlite3.connect(f"data/{name}.db", timeout=30).executescript(
        f"CREATE TABLE IF NOT EXISTS secret_{name[-1]} AS SELECT randomblob(3000000) AS x")
open("data/plain", "a", opener=lambda path, flags: os.open(path, flags, 0o644)).close()
print("is up", file=sys.stderr, flush=True)
signal.pause()
"""


def user(uid):
    return ["setpriv", "--reuid", str(uid), "--regid", str(uid), "--clear-groups"]


@pytest.fixture
def dust(box):
    os.chmod(box.dir, 0o755)
    return share_programs(box) + "/dust"


def machine(box, name):
    m = Machine(box, name)
    os.mkdir(m.file("data"))
    for folder in m.folder, m.file("data"):
        os.chown(folder, APP, APP)
        os.chmod(folder, 0o755)
    return m


def start(m, dust, *flags, umask="022"):
    m.spawn(*user(APP), "sh", "-c", f'umask {umask}; exec "$@"', "sh", dust, "run", "--data", "data", "--bind",
            m.address, *flags, "--", PYTHON, "-c", PROGRAM)
    return m


# ---- links ----

WRITERS = {
    "backup": ["backup data/c.db {}", "backup data {}/", "backup {} data/c.db"],
    "restore": ["restore ../c.db {} --bind ADDRESS", "restore ARCHIVE {}", "restore ARCHIVE {} --file plain"],
    "recover": ["recover data {}/", "recover data/c.db {}"],
    "key": ["key {}"],
    "rename": ["rename data/c.db {}"],
    "archive": ["archive data --archive file://{} --once"],
    "serve": ["serve {} --bind ADDRESS", "serve data --archive file://{}"],
    "run": ["run --data {} --bind ADDRESS --no-restart -- true"],
    "start": ["start {} --bind ADDRESS"],
    "join": ["join {} --bind ADDRESS --join 127.0.0.1:1"],
}
# These take no destination. `setup` writes in the application's directory only as its user.
OTHERS = """setup invite rehearse pause resume exec address status ready doctor members databases log changes sql bench
    remove promote demote transfer drop leave history diff undo verify refetch adopt files completion help""".split()


def test_every_subcommand_is_listed():
    names = set(re.findall(r"^  ([a-z]+) ", tool.run("--help"), re.M)) - {"dust"}
    assert len(names) > 30 and names <= {*WRITERS, *OTHERS}


def test_root_writes_through_no_link_of_another_user(box, dust):
    m = start(machine(box, "m"), dust).says("is up")
    url = "file://" + box.path("archive")
    os.mkdir(box.path("archive"))
    m.output_of(dust, "archive", "data", "--archive", url, "--once")
    m.output_of(dust, "backup", "data/c.db", "../c.db")
    m.stop()
    os.makedirs(box.path("roots/a/b"))
    before = set(Path(box.path("roots")).rglob("*"))
    for level in "a", "a/b", "a/b/new":
        m.output_of(*user(APP), "sh", "-ec",
                    f"rm -rf a; mkdir -p ./$(dirname {level}); ln -s {box.path('roots')}/{level} {level}")
        for line in sum(WRITERS.values(), []):
            words = line.format(m.file("a/b/new")).replace("ADDRESS", address()).replace("ARCHIVE", url).split()
            done = m.attempt(dust, *words)
            assert done.returncode == 1 and "another user's symbolic link" in done.stderr, done
    assert set(Path(box.path("roots")).rglob("*")) == before


SWAPPER = """
import os, sys
while not os.listdir("backups/daily"):
    pass
os.rename("backups/daily", "backups/moved")
os.symlink(sys.argv[1], "backups/daily")
"""


@pytest.mark.parametrize("command", ["backup", "recover"])
def test_a_swap_after_the_check_gives_nothing_away(box, dust, command):
    m = start(machine(box, "m"), dust).says("is up")
    m.stop()
    for name in "new", "new.partial":
        os.makedirs(box.path("roots/" + name))
    m.output_of(*user(APP), "mkdir", "-p", "backups/daily")
    swapper = subprocess.Popen(m.argv(*user(APP), PYTHON, "-c", SWAPPER, box.path("roots")))
    m.attempt("env", "-u", "TMPDIR", dust, command, "data", "backups/daily/new/")
    assert swapper.wait(30 * SLOW) == 0
    assert {(path.name, path.stat().st_uid) for path in Path(box.path("roots")).rglob("*")} <= {
        ("new", 0), ("new.partial", 0)}


# ---- rights ----

SNOOPER = """
import os, re, sys
seen = set()
while not os.path.exists("../done"):
    for folder, _, names in os.walk(".."):
        for name in names if "/bin" not in folder else []:
            try:
                with open(os.open(f"{folder}/{name}", os.O_RDONLY | os.O_NONBLOCK), "rb") as file:
                    tables = re.findall(rb"secret_(.)", file.read(70000))
                seen |= {(table.decode(), f"{folder}/{name}") for table in tables}
            except OSError:
                pass
for pair in seen:
    print(*pair)
"""


def set_default_acl(path):
    """The backup user may read, and others may not."""
    entries = [(1, 7, -1), (2, 5, BACKUP), (4, 5, -1), (16, 5, -1), (32, 0, -1)]
    os.setxattr(path, "system.posix_acl_default",
                struct.pack("<I", 2) + b"".join(struct.pack("<HHi", *entry) for entry in entries))


def set_group(path):
    os.chown(path, APP, GROUP)
    os.chmod(path, 0o2755)


def rights(path):
    acl = [os.getxattr(path, name) for name in os.listxattr(path) if "acl" in name]
    return os.stat(path).st_mode, os.stat(path).st_gid, acl


@pytest.mark.parametrize("umask, prepare, public", [
    ("022", len, "bc"), ("002", len, "bc"), ("022", set_default_acl, ""), ("027", set_group, "")],
    ids=["022", "002", "default ACL", "set-group-ID"])
def test_a_third_user_reads_only_what_he_could_without_dust(box, dust, umask, prepare, public):
    m, other = machine(box, "m"), machine(box, "other")
    for each in m, other:
        prepare(each.file("data"))
    snooper = subprocess.Popen(m.argv(*user(THIRD), PYTHON, "-c", SNOOPER), stdout=subprocess.PIPE, text=True)
    try:
        start(m, dust, umask=umask).says("is up")
        plain, database = rights(m.file("data/plain")), m.file("data/c.db")
        assert rights(database) == plain

        m.output_of(dust, "pause", "data", "--timeout", "20s")
        assert rights(database) == plain
        m.output_of(*user(APP), "sh", "-ec", "cp data/private/a.db data/private/import.db; for db in private/a c; do "
                    "sqlite3 data/$db.db 'CREATE TABLE more(x)'; done")
        wait_until("he has no database open", lambda: m.attempt(dust, "resume", "data").returncode == 0, 20)
        assert rights(database) == plain
        m.output_of(dust, "sql", "CREATE TABLE t(x)", "data/private/import.db")
        m.output_of(dust, "exec", "data", "--", "cp", "data/private/import.db", "data/private/a.db")

        start(other, dust, "--join", m.address, umask=umask)
        copy = other.file("data/c.db")
        wait_until("it has the rights", lambda: os.path.exists(copy) and rights(copy) == plain, 60)
        os.mkdir(m.file("archive"), 0o700)
        url = "file://" + m.file("archive")
        m.output_of(dust, "archive", "data", "--archive", url, "--once")
        m.output_of(dust, "backup", "data", "saved/")
        m.output_of(dust, "restore", url, "restored/")
        m.output_of(*user(APP), "mkdir", "-m", "700", "here")
        m.output_of("env", "--chdir", "here", dust, "restore", url, ".")
        other.kill(), m.kill()
        m.output_of(dust, "recover", "data", "recovered/")
        assert os.stat(m.file("recovered")).st_mode & 0o777 == 0o755
        m.output_of(dust, "recover", "data", "--in-place")
    finally:
        Path(box.path("done")).touch()
    seen = [line.split() for line in snooper.communicate()[0].splitlines()]
    assert [pair for pair in seen if pair[0] not in public] == []
    assert {table for table, _ in seen} == set(public)


# ---- smaller points ----

def test_the_doctor_prints_no_password(box, dust):
    m = start(machine(box, "m"), dust, "--health", "http://ann:hunter2@127.0.0.1:1/")
    m.says("is up").stop()
    said = m.attempt(tool.DUST, "doctor", "data").stdout
    assert "ann:" in said and "hunter2" not in said


def test_a_pause_record_that_was_cut_short_is_refused(box):
    with PauseSite(box, 1) as site:
        m = site.form()
        m.dust("pause")
        m.stop()
        record, = m.data.glob(".member-dust/files-paused.record")
        os.truncate(record, record.read_bytes().rindex(b"\0", 0, -2) + 1)
        m.start().says("deleted or replaced by a copy")


def test_too_little_address_space_fails_once(box):
    m = machine(box, "m")

    # Each of glibc's arenas reserves 64 MiB, and the timing of the threads would decide how many there are.
    limited = 'ulimit -v 220000; MALLOC_ARENA_MAX=1 exec "$@"'
    done = m.attempt("sh", "-c", limited, "sh", tool.DUST, "run", "--data", "data", "--bind", m.address, "--", "true")
    assert done.returncode == 1 and "ulimit -v" in done.stderr and done.stderr.count("was not started") == 1
    assert done.stderr.count("cannot map") <= 6  # the store may be tried again while dust stops, with two lines each
