"""Threads that move money between accounts, read the sum, and make checkpoints: mixed_load.py PATH MODE SEED STEPS.

It prints the number of transfers, and fails at the first wrong sum or error."""
import random
import sqlite3
import sys
from concurrent.futures import ThreadPoolExecutor

ACCOUNTS = 200
THREADS = 3


def connect(path, mode, choose):
    db = sqlite3.connect(path, isolation_level=None, timeout=60)
    db.execute("PRAGMA cache_size = %d" % choose.choice([5, 2000]))
    db.execute("PRAGMA mmap_size = %d" % choose.choice([0, 1 << 28]))
    db.execute("PRAGMA wal_autocheckpoint = %d" % choose.choice([3, 1000]))
    db.execute("PRAGMA synchronous = %s" % choose.choice(["OFF", "FULL"]))
    if mode != "wal":
        db.execute("PRAGMA journal_mode = " + choose.choice(["delete", "truncate", "persist", "memory"]))
    return db


def transfer(db, choose):
    db.execute("BEGIN IMMEDIATE")
    for _ in range(choose.choice([1, 1, 20])):
        for amount in 1, -1:
            db.execute("UPDATE accounts SET balance = balance + ?, pad = randomblob(?) WHERE id = ?",
                       (amount, choose.choice([10, 2000, 9000]), choose.randrange(ACCOUNTS)))
    db.execute("UPDATE transfers SET n = n + 1")
    commits = choose.random() < 0.8
    db.execute("COMMIT" if commits else "ROLLBACK")
    return commits


def work(path, mode, seed, steps):
    choose = random.Random(seed)
    db, done, seen = connect(path, mode, choose), 0, 0
    for _ in range(steps):
        step = choose.random()
        if step < 0.35:
            done += transfer(db, choose)
        elif step < 0.8:
            [(total, count, n)] = db.execute(
                "SELECT sum(balance), count(hex(pad)), (SELECT n FROM transfers) FROM accounts").fetchall()
            assert (total, count) == (0, ACCOUNTS) and n >= max(seen, done), (total, count, n, seen, done)
            seen = n
        elif step < 0.9:
            db.execute("PRAGMA wal_checkpoint(%s)" % choose.choice(["PASSIVE", "FULL", "RESTART", "TRUNCATE"]))
        elif step < 0.93:
            assert db.execute("PRAGMA integrity_check").fetchall() == [("ok",)]
        else:
            db.close()
            db = connect(path, mode, choose)
    db.close()
    return done


if __name__ == "__main__":
    with ThreadPoolExecutor(THREADS) as pool:
        commits = sum(pool.map(lambda i: work(*sys.argv[1:3], "%s-%d" % (sys.argv[3], i), int(sys.argv[4])),
                               range(THREADS)))
    sys.stdout.write(f"{commits}\n")  # in one write, because another process shares the pipe
