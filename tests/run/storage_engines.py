"""The program of test_sync_engines.py: `storage_engines.py ENGINE MEGABYTES`.

It prints the result of its engine's check with the numbers of the records that it has, and then the number of each
new record that the engine has acknowledged. It makes no commit after its first."""
import itertools
import json
import os
import random
import shutil
import sqlite3
import subprocess
import sys


def value(number, size):
    return random.Random(number).randbytes(size)


class Lmdb:
    options = {}

    def __init__(self, megabytes):
        import lmdb
        self.env = lmdb.open("data/lmdb", map_size=(2 * megabytes + 8) << 20, **self.options)
        if not self.env.stat()["entries"]:
            with self.env.begin(write=True) as transaction:
                for n in range(megabytes * 100):
                    transaction.put(b"%d" % -(n + 1), value(-(n + 1), 5000))

    def check(self):
        with self.env.begin() as transaction:
            found = {int(key): content for key, content in transaction.cursor()}
        assert all(content == value(n, 5000) for n, content in found.items())
        return found

    def add(self, n):
        with self.env.begin(write=True) as transaction:
            transaction.put(b"%d" % n, value(n, 5000))


class LmdbWritemap(Lmdb):
    options = {"writemap": True}


class LevelDb:
    def __init__(self, megabytes):
        import plyvel
        self.size = megabytes * 3000
        self.db = plyvel.DB("data/leveldb", create_if_missing=True, paranoid_checks=True,
                            write_buffer_size=30 * self.size)

    def check(self):
        found = {int(key): content for key, content in self.db.iterator(verify_checksums=True)}
        assert all(content == value(n, self.size) for n, content in found.items())
        return found

    def add(self, n):
        self.db.put(b"%d" % n, value(n, self.size), sync=True)


class Git:
    """A server's repository. git flushes only its packs by default, so a commit follows each push, as in Gitea."""

    def __init__(self, megabytes):
        self.db = sqlite3.connect("data/app.db", isolation_level=None, timeout=600)
        shutil.rmtree("clone", ignore_errors=True)
        self.git("init", "-q", "clone")
        self.git("init", "-q", "--bare", "data/repo")
        subprocess.run("find data/repo -name '*.lock' -delete -o -name gc.pid -delete", shell=True, check=True)
        if not self.git("-C", "data/repo", "for-each-ref"):
            self.push(-1, {f"large{n}": value(n, 1 << 20) for n in range(megabytes)})

    def git(self, *words):
        settings = ["user.name=Ann", "user.email=ann@example.com", "init.defaultBranch=main", "core.compression=0",
                    "pack.window=0"]
        command = ["git", *(word for setting in settings for word in ("-c", setting)), *words]
        return subprocess.run(command, stdout=subprocess.PIPE, text=True, check=True).stdout

    def push(self, n, files):
        for name, content in files.items():
            with open("clone/" + name, "wb") as file:
                file.write(content)
        self.git("-C", "clone", "add", ".")
        self.git("-C", "clone", "commit", "-qm", str(n))
        self.git("-C", "clone", "push", "-q", "../data/repo", f"+HEAD:refs/heads/b{n}")
        self.db.execute("INSERT INTO t VALUES(?)", [n])

    def check(self):
        self.git("-C", "data/repo", "fsck", "--full", "--no-dangling", "--no-progress")
        return [int(name[1:]) for name in self.git("-C", "data/repo", "branch", "--format=%(refname:short)").split()]

    def add(self, n):
        self.push(n, {str(n): value(n, 20000)})
        if n % 3 == 0:
            self.git("-C", "data/repo", "gc", "-q")
            self.db.execute("INSERT INTO t VALUES(0)")


ENGINES = {"lmdb": Lmdb, "lmdb-writemap": LmdbWritemap, "leveldb": LevelDb, "git": Git}


def main():
    sqlite3.connect("data/app.db", isolation_level=None, timeout=600).execute("CREATE TABLE IF NOT EXISTS t(x)")
    engine = ENGINES[sys.argv[1]](int(sys.argv[2]))
    numbers = [n for n in engine.check() if n > 0]
    os.write(2, f"found {json.dumps(numbers)}\n".encode())
    for n in itertools.count(max(numbers, default=0) + 1):
        engine.add(n)
        os.write(2, f"added {n}\n".encode())


if __name__ == "__main__":
    main()
