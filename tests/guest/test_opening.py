"""Walks the table "Opening a database" of ext/member/OPENING.md: each state of a path, with each kind of open."""
import os
import re
import shutil
import subprocess
from concurrent.futures import wait

import manual
import pytest

from cluster import PYTHON, Box, SqlError, address, plain

pytestmark = pytest.mark.short

PAGE = (manual.ROOT / "ext/member/OPENING.md").read_text()
TABLE = list(manual.table_rows(manual.section(PAGE, "Opening a database")))
REQUESTS = ["Read-only", "No `bind`", "`bind`", "`bind` and `join`"]
CELLS = [(row[0], request, action) for row in TABLE[2:] for request, action in zip(REQUESTS, row[2:])]

# Takes a lock as another process of dust would, says so, and holds it until its input ends.
HOLD = """
import fcntl, os, struct, sys
path, how = sys.argv[1:]
if how == "restore":
    every_byte = struct.pack("hhqqi", fcntl.F_RDLCK, 0, 0, 0, 0)
    fcntl.fcntl(os.open(os.path.dirname(path), os.O_RDONLY), fcntl.F_OFD_SETLK, every_byte)
else:
    fcntl.lockf(os.open(path + "-dust/host", os.O_RDWR | os.O_CREAT), fcntl.LOCK_EX)
print(flush=True)
sys.stdin.read()
"""


@pytest.fixture(scope="module")
def seed():
    """The cluster to join. It keeps its majority, because the members that join do not vote."""
    with Box("seed") as box:
        member = box.member("seed").create()
        member.sql("CREATE TABLE seed(x)")
        yield member


@pytest.fixture(scope="module")
def models():
    """Stopped members, each with the table t: of a single-member cluster, and of a larger one."""
    with Box("models") as box:
        single, (first, second) = box.member("single").create(), box.cluster(2)
        for member in single, first:
            member.sql("CREATE TABLE t(x)")
        box.same_files(first, second)
        for member in single, first, second:
            assert member.end() == 0
        yield {"single": single.path, "larger": second.path}


class Scene:
    """A path in one of the states, and the process that is going to open it."""

    def __init__(self, box, models, seed, request):
        self.box, self.models, self.seed, self.request = box, models, seed, request
        os.mkdir(box.path("live"))
        self.path, self.address = box.path("live/app.db"), address()
        self.directory = self.path + "-dust"
        self.opener = box.worker("opener")
        self.holder = None
        self.tables = []  # of the file
        self.cluster = None  # of the data directory

    def copy(self, model, file=True, directory=True):
        if file:
            shutil.copy(self.models[model], self.path)
            self.tables = ["t"]
        if directory:
            shutil.copytree(self.models[model] + "-dust", self.directory, ignore=shutil.ignore_patterns("socket"))
            self.cluster = cluster_in(self.directory)

    def make_file(self):
        """Only an empty file can join."""
        open(self.path, "w").close()
        if "join" not in self.request:
            plain(self.path, "CREATE TABLE own(x)")
            self.tables = ["own"]

    def hold(self, how):
        self.holder = subprocess.Popen([PYTHON, "-c", HOLD, self.path, how],
                                       stdin=subprocess.PIPE, stdout=subprocess.PIPE)
        assert self.holder.stdout.readline() == b"\n"

    def release(self):
        if self.holder is not None:
            self.holder.communicate()
            self.holder = None

    def uri(self):
        return "file:%s?%s" % (self.path, {
            "Read-only": "mode=ro", "No `bind`": "mode=rwc", "`bind`": "bind=" + self.address,
            "`bind` and `join`": "bind=%s&join=%s&role=standby" % (self.address, self.seed.address)}[self.request])

    def start_opening(self):
        return self.opener.start("open", conn="main", path=self.uri(), busy=30, uri=True)

    def outcome(self, opening):
        """The cluster of the open connection, which is None for a plain one, and its tables."""
        self.opener.get(opening)
        tables = [name for name, in self.opener.sql("SELECT name FROM sqlite_master")]
        try:
            self.opener.sql("SELECT dust_id()")
        except SqlError:
            return None, tables
        return cluster_in(self.directory), tables

    def files(self):
        found = {}
        for name in self.path, self.directory + "/member":
            if os.path.exists(name):
                with open(name, "rb") as f:
                    found[name] = f.read()
        return sorted(os.listdir(os.path.dirname(self.path))), found


def cluster_in(directory):
    with open(directory + "/member") as f:
        return re.search(r"\bcluster=(\w+)", f.read())[1]


# ---- the states ----

def running(s, path=None):
    s.opener.open("file:%s?bind=%s" % (path or s.path, s.address), conn="earlier", uri=True)
    s.opener.sql("CREATE TABLE t(x)", conn="earlier")
    s.opener.close("earlier")
    s.tables, s.cluster = ["t"], cluster_in((path or s.path) + "-dust")


def moved(s):
    os.mkdir(s.box.path("staging"))
    running(s, s.box.path("staging/app.db"))
    os.rename(s.box.path("staging"), s.box.path("live"))


def restore_interrupted(s):
    s.make_file()
    open(s.path + "-restoring", "w").close()


def being_restored(s):
    restore_interrupted(s)
    s.hold("restore")
    s.finish = lambda: os.unlink(s.path + "-restoring")


def added(s):
    s.opener.open("file:%s?bind=%s" % (s.box.path("live/first.db"), address()), conn="first", uri=True)
    s.opener.open("file:%s?member=%s" % (s.path, s.box.path("live/first.db")), conn="earlier", uri=True)
    s.opener.sql("CREATE TABLE t(x)", conn="earlier")
    s.opener.close("earlier")
    s.directory = s.box.path("live/first.db-dust")
    s.tables, s.cluster = ["t"], cluster_in(s.directory)


def leftover(s):
    s.make_file()
    os.mkdir(s.directory)


def being_created(s):
    open(s.path, "w").close()
    os.mkdir(s.directory)
    s.hold("host")

    def finish():
        shutil.copy(s.models["single"], s.path)
        shutil.copytree(s.models["single"] + "-dust/raft", s.directory + "/raft")
        shutil.copy(s.models["single"] + "-dust/member", s.directory + "/member.new")
        os.rename(s.directory + "/member.new", s.directory + "/member")
        s.tables, s.cluster = ["t"], cluster_in(s.directory)
    s.finish = finish


def abandoned(s):
    s.copy("larger")
    open(s.directory + "/abandoned", "w").close()


def replaced(model):
    def arrange(s):
        s.copy(model, file=False)
        s.make_file()
        if model == "larger" and not s.tables:
            plain(s.path, "CREATE TABLE own(x)")  # a member that has never made a Raft snapshot can fill an empty file
    return arrange


# Each has the words of its refusals too.
STATES = {
    "Running": (running, None),
    "Being restored": (being_restored, None),
    "Restore interrupted": (restore_interrupted, "--restore-if-empty again"),
    "Plain": (Scene.make_file, None),
    "Copy of a single member": (lambda s: s.copy("single", directory=False), None),
    "Copy": (lambda s: s.copy("larger", directory=False), "`dust recover "),
    "Added": (added, None),
    "Leftover": (leftover, "has no `member` file"),
    "Abandoned": (abandoned, "was given up"),
    "Moved": (moved, None),
    "Member": (lambda s: s.copy("single"), None),
    "Replaced single member": (replaced("single"), None),
    "Replaced": (replaced("larger"), "`dust refetch "),
}


# ---- the actions ----

def check_plain(s, opening):
    assert s.outcome(opening) == (None, s.tables)
    assert not os.path.exists(s.directory + ".old")
    if s.request != "Read-only":
        s.opener.sql("CREATE TABLE later(x)")
        assert not os.path.exists(s.directory)


def check_read_only(s, opening):
    assert s.outcome(opening) == (None, s.tables)
    assert s.opener.error("CREATE TABLE later(x)").name.startswith("SQLITE_READONLY")
    assert s.files() == s.before


def check_start(s, opening):
    cluster, tables = s.outcome(opening)
    assert cluster not in (None, s.cluster, cluster_in(s.seed.path + "-dust")) and tables == s.tables
    s.opener.sql("CREATE TABLE later(x)")


def check_join(s, opening):
    assert s.outcome(opening) == (cluster_in(s.seed.path + "-dust"), ["seed"])
    s.opener.sql("SELECT dust_leave()")


def check_as_plain(s, opening):
    {"`bind`": check_start, "`bind` and `join`": check_join}.get(s.request, check_plain)(s, opening)


def check_resume(s, opening):
    assert s.outcome(opening) == (s.cluster, s.tables)
    if s.request != "Read-only":
        s.opener.sql("CREATE TABLE later(x)")


def check_refuse(s, opening):
    with pytest.raises(SqlError) as refusal:
        s.outcome(opening)
    assert s.refusal in str(refusal.value)
    assert s.files() == s.before


def check_make_plain(s, opening):
    if "join" in s.request:  # it is a plain database with a table now
        with pytest.raises(SqlError, match="is not empty"):
            s.outcome(opening)
        plain(s.path, "INSERT INTO t VALUES(1)")
    else:
        check_as_plain(s, opening)


def check_start_over(s, opening):
    (check_join if "join" in s.request else check_start)(s, opening)
    assert cluster_in(s.directory + ".old") == s.cluster


def check_wait(s, opening):
    assert not wait([opening], timeout=0.3).done  # nothing signals that the open has begun to wait
    s.finish()
    s.release()
    (check_resume if s.cluster else check_as_plain)(s, opening)


ACTIONS = {"plain": check_plain, "read only": check_read_only, "start": check_start, "join": check_join,
           "wake": check_resume, "add": check_resume, "resume": check_resume,
           "refuse": check_refuse, "make plain": check_make_plain,
           "start over": check_start_over, "wait": check_wait}


def test_the_table_has_every_state_of_the_code():
    header = (manual.ROOT / "ext/member/classify.h").read_text()
    assert TABLE[0][2:] == REQUESTS
    assert [row[0] for row in TABLE[2:]] == list(STATES)
    assert len(STATES) == header.count("\n    PATH_") - 1  # the last one is their count


@pytest.fixture
def scene(box, models, seed, kind):
    scene = Scene(box, models, seed, kind)
    yield scene
    scene.release()


@pytest.mark.parametrize("state, kind, action", CELLS)
def test_cell(scene, state, action):
    arrange, scene.refusal = STATES[state]
    arrange(scene)
    scene.before = scene.files()
    ACTIONS[action](scene, scene.start_opening())


@pytest.mark.parametrize("kind", REQUESTS)
def test_an_open_waits_for_the_process_that_creates_the_member(scene):
    being_created(scene)
    check_wait(scene, scene.start_opening())


@pytest.mark.parametrize("kind", REQUESTS[2:])
def test_it_takes_over_when_that_process_dies(scene):
    being_created(scene)
    scene.finish = lambda: None
    check_wait(scene, scene.start_opening())
