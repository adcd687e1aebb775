"""The program of sync_sequences.py: `sync_program.py SEED FOLDER` changes data/tree at random, and commits.

The model is a plain directory in FOLDER, which gets each operation first. An operation is one change for the
kernel, so the model's states are all that data/tree ever has. They go to a log in FOLDER, as does each commit or
flush that returns."""
import collections
import contextlib
import errno
import fcntl
import hashlib
import json
import mmap
import os
import random
import shutil
import sqlite3
import stat
import subprocess
import sys
import threading
import time

PAGE = 4096  # a write within one is never seen in part
CHANGES_MAX = 6  # of a path between two commits. More could make it busy (tools/dust/run/files/cut.h)
RACE_S = 0.5  # then a waiting commit gets a lull. Without one, new files could be stored ahead of the rest
BURSTS_MAX = 2000
FILES_MAX = 500_000  # for --files-max. Only a pack is larger
PACK_BYTES = 1_100_000  # also over LARGE_FILE_BYTES, with two blocks between its first and its last
MIDDLE = range(256 << 10, 768 << 10)
WEIGHTS = {"open": 6, "write": 10, "truncate": 2, "close": 2, "chmod": 1, "rename": 5, "remove": 2, "mkdir": 2,
           "symlink": 1, "link": 1, "move_in": 2, "move_out": 1}
STORED = "SELECT CAST(path AS TEXT), mode, content FROM entry, state WHERE mode != 0 AND token = ?"


def summary(mode, content):
    return f"{mode:o} {hashlib.sha1(content).hexdigest()[:10]}"


def content_of(path, mode):
    """As the store has it."""
    if not stat.S_ISREG(mode):
        return os.readlink(path).encode() if stat.S_ISLNK(mode) else b""
    with open(path, "rb") as file:
        return chunk_hashes(file.read())


def chunk_hashes(rest):
    hashes = b""
    while rest:
        n = next((n for n in (256 << 10, 64 << 10, 16 << 10) if n <= len(rest)), len(rest))
        rest, hashes = rest[n:], hashes + hashlib.blake2b(rest[:n], digest_size=32).digest()
    return hashes


def state_of(root, below=""):
    state = {}
    for name in sorted(os.listdir(root + below)):
        path = f"{below}/{name}"
        mode = os.lstat(root + path).st_mode
        state[path] = summary(mode, content_of(root + path, mode))
        if stat.S_ISDIR(mode):
            state.update(state_of(root, path))
    return state


class Tree:
    def __init__(self, root, outside):
        self.root, self.outside, self.files, self.mapping = root, outside, {}, None

    def perform(self, name, old, new, slot, n):
        old, new = self.root + old, self.root + new
        if name.startswith("move"):
            shutil.rmtree(self.outside, ignore_errors=True)
            os.makedirs(self.outside + "/a")
        match name:
            case "open":
                fd = os.open(new, os.O_WRONLY | os.O_CREAT | os.O_NOFOLLOW | (os.O_TRUNC if n % 2 else 0), 0o644)
                if slot in self.files:
                    os.close(self.files[slot])
                self.files[slot] = fd
            case "write":
                size = os.fstat(self.files[slot]).st_size
                offset = size if n % 2 else n % (size + 1)
                os.pwrite(self.files[slot], random.Random(n).randbytes(1 + n % (PAGE - offset % PAGE)), offset)
            case "truncate":
                os.ftruncate(self.files[slot], n % 8 * PAGE)
            case "close":
                os.close(self.files.pop(slot))
            case "chmod":
                os.chmod(old, 0o700 | n % 0o100)
            case "rename":
                os.rename(old, new)
            case "remove":
                (os.rmdir if os.path.isdir(old) else os.unlink)(old)
            case "mkdir":
                os.mkdir(new)
            case "symlink":
                os.symlink(f"missing{n}", new)
            case "link":
                os.link(old, new, follow_symlinks=False)
            case "move_in":
                with open(self.outside + "/a/b", "wb") as file:
                    file.write(random.Random(n).randbytes(n % (400_000 if n % 7 == 0 else 20_000)))
                os.rename(self.outside + ["", "/a", "/a/b"][n % 3], new)
            case "move_out":
                os.rename(old, self.outside + "/gone")
            case "move_pack":
                with open(self.outside + "/pack", "wb") as file:
                    file.write(random.Random(n).randbytes(PACK_BYTES))
                os.rename(self.outside + "/pack", new)
            case "patch":
                os.pwrite(self.files[slot], b"%c" % (n % 256), MIDDLE[n % len(MIDDLE)])
            case "open_synchronous":
                self.files[slot] = os.open(new, os.O_WRONLY | os.O_DSYNC)
            case "store":
                with open(new, "r+b") as file:
                    self.mapping = mmap.mmap(file.fileno(), 0)  # it stays until the next, so no close reveals it
                self.mapping[MIDDLE[n % len(MIDDLE)]] ^= 1

    def has_lost_its_name(self, slot):
        path = os.readlink(f"/proc/self/fd/{self.files[slot]}")
        return path.endswith(" (deleted)") or not path.startswith(self.root + "/")


def plan_burst(chance, model):
    """Yields the operations up to the next commit, each with the state after it.

    A change through a hard link is noticed only while that name exists, so the commit follows at once."""
    state, changes, recent = state_of(model.root), collections.Counter(), []
    for _ in range(chance.choice([2, 10, 40])):
        name, = chance.choices(list(WEIGHTS), WEIGHTS.values())
        directories = [path for path in state if state[path].startswith("40") and path.count("/") < 3]
        old = chance.choice(chance.choice([recent, []]) or list(state) or ["/a"])
        new = chance.choice(["", "", *directories]) + "/" + chance.choice("abcd")
        slot = chance.randrange(3)
        if len(state) > 25:
            name = "move_out"
        elif slot in model.files and model.has_lost_its_name(slot) and os.fstat(model.files[slot]).st_nlink:
            name = "close"
        operation = [name, old, new, slot, chance.randrange(1 << 30)]
        try:
            model.perform(*operation)
        except (OSError, KeyError):
            continue
        before, state = state, state_of(model.root)
        yield operation, state
        recent = sorted({path for path, _ in before.items() ^ state.items()})
        changes.update(recent)
        is_through_link = name in ("open", "write", "truncate", "chmod") and len(recent) > 1
        if is_through_link or max(changes.values(), default=0) >= CHANGES_MAX:
            return


@contextlib.contextmanager
def events_lost():
    with open("pause") as pause, open("/proc/sys/fs/inotify/max_queued_events") as limit:
        fcntl.flock(pause, fcntl.LOCK_EX)
        with open("data/a.noise", "w") as a, open("data/b.noise", "w") as b:
            for _ in range(int(limit.read()) // 2 + PAGE):
                os.utime(a.fileno())
                os.utime(b.fileno())
        yield


class Program:
    def __init__(self, folder):
        self.token = int(os.environ["DUST_LOCK_TOKEN"])
        self.log = os.open(f"{folder}/{self.token}.log", os.O_WRONLY | os.O_CREAT | os.O_APPEND)
        self.model = Tree(f"{folder}/{self.token}.model", f"{folder}/{self.token}.outside")
        self.tree = Tree("data/tree", "outside")
        self.connections = {}
        self.step = 0

    def note(self, *record):
        os.write(self.log, json.dumps(record).encode() + b"\n")

    def insist(self, action, *arguments):
        while True:
            try:
                return action(*arguments)
            except (OSError, sqlite3.OperationalError) as e:
                if isinstance(e, OSError) and e.errno != errno.ENOSPC:
                    raise
                self.note("failure", str(e))
                time.sleep(0.1)

    def connection(self, name):
        if name not in self.connections:
            self.connections[name] = sqlite3.connect("data/" + name, isolation_level=None, check_same_thread=False)
        return self.connections[name]

    def sql(self, name, text, *values):
        return self.insist(lambda: self.connection(name).execute(text, values).fetchall())

    def commit(self, step):
        self.sql("app.db", "INSERT INTO commits VALUES(?, ?)", self.token, step)
        self.note("commit", step)
        self.note_version(step)

    def flush(self, call, *arguments):
        """A flush fails for the same reasons as a commit."""
        while True:
            try:
                call(*arguments)
                break
            except OSError as e:
                self.note("failure", str(e))
                time.sleep(0.1)
        self.note("flush", self.step)
        self.note_version(self.step)

    def note_version(self, step):
        if rows := self.sql(".dust.app.files", STORED, self.token):
            self.note("version", step, {path.partition("/tree")[2]: summary(mode, content or b"")
                                        for path, mode, content in rows if "/tree/" in path})

    def burst(self, chance, overflows):
        """A second thread commits early on, so that the watcher reads while the files change."""
        plan = list(plan_burst(chance, self.model))
        for operation, state in plan:
            self.note("state", operation, state)
        with open("slow", "w") as slow:
            slow.truncate(chance.choice([0, 2, 6]))
        early, committer, pause_s = chance.randrange(1, 8), None, chance.choice([0, 0.0005, 0.002])
        race_ends = time.monotonic() + RACE_S
        with events_lost() if overflows else contextlib.nullcontext():
            for i, (operation, _) in enumerate(plan):
                if i == early:
                    committer = threading.Thread(target=self.commit, args=[self.step])
                    committer.start()
                if committer and not overflows and time.monotonic() > race_ends:
                    committer.join()
                self.insist(self.tree.perform, *operation)
                self.step += 1
                time.sleep(pause_s)
        if committer:
            committer.join()
        self.commit(self.step)
        if overflows:
            self.note("overflow")

    def plan(self, name, path, slot="pack", n=0):
        operation = [name, path, path, slot, n]
        self.model.perform(*operation)
        self.note("state", operation, state_of(self.model.root))
        self.step += 1
        return operation

    def do(self, *words, **options):
        self.insist(self.tree.perform, *self.plan(*words, **options))

    def bring_pack(self, chance, path):
        """A new file over --files-max has to be stored with a deletion, as after `git gc`, or when it is flushed."""
        self.do("open", path + ".old", "old")
        self.do("write", "", "old", 1)
        self.do("close", "", "old")
        self.commit(self.step)
        self.do("move_pack", path, n=chance.randrange(1 << 30))
        if chance.random() < 0.5:
            with open(self.tree.root + path, "rb") as file:
                self.flush(os.fsync, file.fileno())
        self.do("remove", path + ".old")
        self.commit(self.step)

    def use_pack(self, chance, path):
        """As a storage engine uses its file."""
        self.do("open", path)
        self.do("patch", path, n=chance.randrange(1 << 30))
        self.do("write", path, n=1)
        self.commit(self.step)
        self.do("close", path)
        self.commit(self.step)
        self.do("store", path, n=chance.randrange(1 << 30))
        self.flush(self.tree.mapping.flush)
        self.do("open_synchronous", path)
        self.flush(self.tree.perform, *self.plan("patch", path, n=chance.randrange(1 << 30)))
        self.do("close", path)

    def change_odd_paths(self, chance):
        """They are outside the tree, and must hold nothing up."""
        script = chance.choice(["rm -f secret; umask 777; echo 1 > secret", "rm -f secret", "rm -rf d", "chmod 0 d",
                                "mkdir -p " + "d/" * 110, "mkfifo pipe", "touch .partial-dust"])
        subprocess.run(f"mkdir -p data/odd && cd data/odd && {{ chmod -f 700 d; {script}; }}", shell=True,
                       stderr=subprocess.DEVNULL)

    def run(self, seed):
        os.makedirs(self.tree.root, exist_ok=True)
        self.note("machine", os.path.basename(os.getcwd()))
        self.note("state", "start", state_of(self.tree.root))
        subprocess.run(["cp", "-a", self.tree.root, self.model.root], check=True)
        self.sql("app.db", "CREATE TABLE IF NOT EXISTS commits(token, step)")
        chance = random.Random(seed)
        can_pause_watcher = "slow_watcher" in os.environ.get("LD_PRELOAD", "")
        for n in range(BURSTS_MAX):
            self.burst(chance, overflows=can_pause_watcher and n % 40 == 5)
            if n % 8 == 1:
                path = f"/pack{self.token}.{n}"
                self.change_odd_paths(chance)
                self.bring_pack(chance, path)
                self.use_pack(chance, path)
                if chance.random() < 0.7:  # the others meet the random operations
                    self.do("remove", path)


if __name__ == "__main__":
    n_copies = sum(name.endswith(".log") for name in os.listdir(sys.argv[2]))
    Program(sys.argv[2]).run(f"{sys.argv[1]} {n_copies}")
