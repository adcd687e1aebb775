"""A member that has neither connections nor files is freed, and any other goes on running."""
import os
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

import tool
from cluster import address, plain, wait_until
from services import Service

ANY_PORT = "127.0.0.1:0"

# A test suite with a member for each test. It never waits.
SUITE = """
import os, shutil, sqlite3

def one_test(folder, bind, how):
    os.makedirs(folder, exist_ok=True)
    path = folder + "/app.db"
    if how == "dust_start":
        db = sqlite3.connect(path, timeout=30)
        db.execute("SELECT dust_start(?)", (bind,)).fetchall()
    else:
        db = sqlite3.connect("file:%s?bind=%s" % (path, bind), uri=True, timeout=30)
    db.execute("CREATE TABLE t(x)")
    assert db.execute("SELECT dust_role()").fetchall() == [("leader",)]
    if how == "added":
        added = sqlite3.connect("file:%s/added.db?member=%s" % (folder, path), uri=True, timeout=30)
        added.execute("CREATE TABLE t(x)")
        added.close()
    if how == "leave":
        db.execute("SELECT dust_leave()").fetchall()
    db.close()
    if how == "dust_start":
        os.unlink(path)
    elif how != "leave":
        shutil.rmtree(folder)
"""


def links(process):
    found = []
    for link in Path("/proc/%d/fd" % process.pid).iterdir():
        try:
            found.append(os.readlink(link))
        except OSError:  # it has just been closed
            pass
    return found


def mappings(process):
    return Path("/proc/%d/maps" % process.pid).read_text().splitlines()


def allocated_bytes(w):
    """Not the resident memory, because glibc keeps what is freed."""
    return w.py("""
        import ctypes
        class Info(ctypes.Structure):
            _fields_ = [("counts", ctypes.c_size_t * 10)]
        mallinfo2 = ctypes.CDLL(None).mallinfo2
        mallinfo2.restype = Info
        counts = mallinfo2().counts
        result = counts[4] + counts[7]  # hblkhd and uordblks
        """)


def await_rest(w):
    count = "result = len(os.listdir('/proc/self/task')) - threading.active_count()"
    wait_until("dust's threads have ended", lambda: w.py(count) == 0)


class Program:
    """A worker, and what it has once its first member is gone. libuv keeps a pipe from then on."""

    def __init__(self, box, name="w", env=None):
        self.box, self.w = box, box.worker(name, env=env)
        self.run(1, box.path(name + "-first"), ANY_PORT)
        await_rest(self.w)
        self.descriptors = len(links(self.w))

    def run(self, count, folder, bind, how="delete"):
        self.w.py(SUITE + "for n in range(arg[0]): one_test(arg[1].replace('#', str(n)), *arg[2:])",
                  [count, folder, bind, how], timeout=60 + count)

    def has_nothing_left(self):
        await_rest(self.w)
        assert len(links(self.w)) == self.descriptors, links(self.w)
        assert [line for line in mappings(self.w) if self.box.dir in line] == []


def create(w, path, bind=ANY_PORT, conn="main"):
    os.makedirs(os.path.dirname(path), exist_ok=True)
    w.open("file:%s?bind=%s" % (path, bind), conn=conn)
    w.sql("CREATE TABLE t AS SELECT 1 AS x", conn=conn)


def has_open(process, folder):
    return any(link.startswith(folder + "/") for link in links(process))


@pytest.mark.sanitize
@pytest.mark.parametrize("folder, port, how", [
    ("test#", "any", "delete"), ("test#", "fixed", "delete"), ("same", "fixed", "delete"), ("test#", "fixed", "added"),
    ("same", "fixed", "added"), ("test#", "fixed", "leave"), ("test#", "fixed", "dust_start"),
    ("same", "fixed", "dust_start")])
def test_a_suite_with_a_member_for_each_test(box, folder, port, how):
    p = Program(box)
    p.run(5, box.path(folder), ANY_PORT if port == "any" else address(), how)
    p.has_nothing_left()


@pytest.mark.second
@pytest.mark.long
def test_a_thousand_members(box):
    home = box.path("home")
    p = Program(box, env={"XDG_STATE_HOME": home})
    p.run(100, box.path("test#"), address(), "added")  # the allocator's arenas and the cache of stacks fill
    p.has_nothing_left()
    n_mappings, allocated = len(mappings(p.w)), allocated_bytes(p.w)
    p.run(1000, box.path("test#"), address())
    p.has_nothing_left()
    assert len(mappings(p.w)) < n_mappings + 200
    assert allocated_bytes(p.w) < allocated + 500_000
    assert os.listdir(box.dir) == []


# A disk that is slow to store a Raft snapshot.
SLOW_SNAPSHOT = """
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>
int rename(const char *from, const char *to) {
    if (strstr(from, "/snapshot.new") != NULL) usleep(500000);
    return renameat(AT_FDCWD, from, AT_FDCWD, to);
}
"""


def test_the_first_snapshot_does_not_outlast_the_last_close(box):
    """Its file would come and go while the program deletes the directory."""
    library = box.path("slow.so")
    subprocess.run(["cc", "-shared", "-fPIC", "-xc", "-o", library, "-"], input=SLOW_SNAPSHOT, text=True, check=True)
    w = box.worker(env={"LD_PRELOAD": library})
    create(w, box.path("a/app.db"))
    w.close()
    assert os.path.exists(box.path("a/app.db-dust/raft/snapshot"))


def test_a_pattern_does_not_choose_a_deleted_member(box):
    w = box.worker(env={"DUST_DB": box.path("*.db"), "DUST_BIND": address()})
    for n in range(3):
        os.mkdir(box.path("test%d" % n))
        w.open(box.path("test%d/app.db" % n))
        w.sql("CREATE TABLE t(x)")
        w.close()
        shutil.rmtree(box.path("test%d" % n))


@pytest.mark.sanitize
@pytest.mark.parametrize("reason", ["files", "moved files", "connection", "client", "added", "client of added"])
def test_a_member_stays_while_it_has(box, reason):
    p, folder = Program(box), box.path("a")
    path = folder + "/app.db"
    user = box.worker("client") if "client" in reason else p.w
    create(p.w, path)
    if "files" not in reason:
        user.open("file:%s/added.db?member=%s" % (folder, path) if "added" in reason else path, conn="held")
        user.sql("CREATE TABLE held AS SELECT 2 AS x", conn="held")
    p.w.close()
    if reason == "moved files":
        folder = shutil.move(folder, box.path("b"))
    elif reason != "files":
        shutil.rmtree(folder)
    p.run(1, box.path("other"), ANY_PORT)  # its start frees all that can be freed
    assert any(link.startswith(folder + "/app.db-dust/host") for link in links(p.w))
    if "files" in reason:
        shutil.rmtree(folder)
    else:
        assert user.one("SELECT x FROM held", conn="held") == 2
        user.close("held")
    p.has_nothing_left()
    wait_until("the client has let go", lambda: not has_open(user, folder))


@pytest.mark.sanitize
@pytest.mark.parametrize("takes_over", [False, True])
def test_a_client_process_frees_its_part(box, takes_over):
    host, p, path = box.worker("host"), Program(box), box.path("a/app.db")
    create(host, path)
    p.w.open("file:%s?member=%s" % (box.path("a/added.db"), path))
    p.w.sql("CREATE TABLE t(x)")
    host.close()
    if takes_over:
        assert host.end() == 0
        p.w.sql("INSERT INTO t VALUES(1)")
    p.w.close()
    shutil.rmtree(box.path("a"))
    p.has_nothing_left()


def test_a_leave_is_remembered_after_the_member_is_freed(box):
    host, client, path = box.worker("host"), box.worker("client"), box.path("a/app.db")
    create(host, path)
    client.open(path)
    client.close()
    host.close()
    tool.run("leave", path)
    for w in host, client:
        await_rest(w)
        assert "has left its cluster" in w.open_error("file:%s?bind=%s" % (path, ANY_PORT)).text


def test_the_stop_of_a_member_with_peers_is_logged(box):
    a, path = box.member("a").create(), box.path("app.db")
    a.sql("CREATE TABLE t(x)")
    service = Service(box, "run", "--db", path, "--bind", address(), "--join", a.address, "--",
                      "sh", "-c", "echo started >&2; exec sleep 600")
    service.says("started")
    os.unlink(path)
    service.says("the member has stopped, because")


def test_freeing_keeps_the_locks_of_a_plain_connection(box):
    w, path = box.worker(), box.path("a/app.db")
    create(w, path)
    w.sql("SELECT dust_leave()")
    w.open(path, conn="plain")
    w.sql("BEGIN IMMEDIATE", conn="plain")
    w.close()
    await_rest(w)
    with pytest.raises(Exception, match="locked"):
        plain(path, "INSERT INTO t VALUES(2)", timeout=0)


def test_a_directory_that_is_put_back_is_left_alone(box):
    def contents():
        return {file: file.read_bytes() for file in Path(folder).rglob("*") if file.is_file()}

    first, folder = box.worker("first"), box.path("a")
    path = folder + "/app.db"
    create(first, path, address())
    assert first.end() == 0
    shutil.copytree(folder, box.path("backup"))
    w = box.worker()
    w.open(path)
    w.sql("INSERT INTO t VALUES(2)")
    w.close()
    shutil.rmtree(folder)
    os.rename(box.path("backup"), folder)
    before = contents()
    await_rest(w)
    assert contents() == before
    w.open(path)
    assert w.sql("SELECT x FROM t") == [(1,)]


@pytest.mark.sanitize
def test_threads_forks_and_the_exit_beside_the_freeing(box):
    """Each thread frees the others' members too. A child uses a member that stays, and frees one of its own."""
    w, kept = box.worker(), box.path("kept/app.db")
    create(w, kept)
    w.close()
    w.py(SUITE + """
import concurrent.futures, traceback
top, kept, childs_bind, *binds = arg

def use_kept():
    db = sqlite3.connect(kept, timeout=30)
    assert db.execute("SELECT x FROM t").fetchall() == [(1,)]
    db.close()

def suite(bind):
    for n in range(6):
        one_test("%s/%s-%d" % (top, bind[-5:], n // 2), bind, "added" if n % 3 == 0 else "delete")
        use_kept()

with concurrent.futures.ThreadPoolExecutor() as pool:
    list(pool.map(suite, binds))
child = os.fork()
if child == 0:
    status = 1
    try:
        use_kept()
        for n in range(2):
            one_test("%s/child%d" % (top, n), childs_bind, "delete")
        status = 0
    except Exception:
        traceback.print_exc()
    finally:
        os._exit(status)
assert os.waitpid(child, 0)[1] == 0
one_test(top + "/last", binds[1], "delete")
""", [box.dir, kept, *(address() for _ in range(4))], timeout=120)
    assert w.end() == 0


def test_a_deleted_database_keeps_no_descriptor(box):
    program = """
import os, signal, sqlite3
for n in range(5):
    db = sqlite3.connect("%s/job%d.db" % (os.environ["DATA"], n), timeout=30)
    db.execute("CREATE TABLE t(x)")
    db.close()
    os.unlink("%s/job%d.db" % (os.environ["DATA"], n))
open(os.environ["DONE"], "w").close()
signal.pause()
"""
    os.mkdir(box.path("data"))
    run = Service(box, "run", "--data", box.path("data"), "--bind", address(), "--", sys.executable, "-c", program,
                  env={"DATA": box.path("data"), "DONE": box.path("done")})
    wait_until("the jobs are done", lambda: os.path.exists(box.path("done")))
    wait_until("their descriptors are closed", lambda: not any("job" in os.path.basename(link) for link in links(run)))
