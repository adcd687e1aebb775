#!/usr/bin/python3
"""Random sequences of writes, kills, lost disks, restores, recoveries, wrong clocks and faults of the target, with
applications that open the database at any moment.

    tests/archive/worst_days.py FIRST_SEED LAST_SEED [--jobs N]

A seed chooses the steps; the timing within a step is the machine's. Two properties are checked:

  - Whatever serves the database has all that the archive is known to hold, unless the operator chose an earlier point,
    and has nothing that was never written. A refusal is allowed if its message names a remedy that works.
  - Every archived point within the retention is restored exactly by its index. By its time it is restored exactly too,
    or the restore warns that a clock was wrong. The time is taken just after the commit, so for a generation's last
    point it may be refused as a gap, if the advice leads to that point.
"""
import argparse
import concurrent.futures
import datetime
import itertools
import json
import os
import random
import re
import sys
import traceback
from dataclasses import dataclass

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), "..", "lib"))

from backups import Daemon, MovableClock, attempt  # noqa: E402
from cluster import Box, address, plain, wait_until  # noqa: E402
from fake_s3 import FakeS3  # noqa: E402
from restoring_sites import Application, remove_member  # noqa: E402

URL = "s3://b/p"
KEEP_DAYS = 3
STEPS = 14
ROWS = "SELECT coalesce(group_concat(x, ' '), '') AS x FROM (SELECT x FROM t ORDER BY rowid)"
START_UP = "CREATE TABLE IF NOT EXISTS t(x); " + ROWS
FAULTS = {
    "down": lambda method, key: (503, "SlowDown"),
    "full": lambda method, key: method == "PUT" and (507, "InsufficientStorage"),
    "denied": lambda method, key: (403, "AccessDenied"),
    "no replies": lambda method, key: method == "PUT" and "lose the reply",
}


@dataclass
class Point:
    day: float
    time: datetime.datetime | None  # None: it was written with a wrong clock
    generation: int
    index: int
    rows: tuple


class Sequence:
    def __init__(self, seed, box, s3):
        self.rng, self.box, self.s3, self.clock = random.Random(seed), box, s3, MovableClock(box)
        self.env = self.clock.env | s3.env
        s3.conditions = self.rng.choice(["honoured", "ignored", "refused"])
        self.refuses_deletes = self.rng.random() < 0.15
        n = self.rng.choice([1, 1, 1, 3])
        self.paths, self.binds = [box.path(f"m{i}.db") for i in range(n)], [address() for _ in range(n)]
        self.servers, self.numbers, self.steps = [], itertools.count(1), []
        self.day, self.error_days, self.was_clock_wrong, self.fault = 0, 0, False, None
        self.rows = self.floor = ()  # what the cluster has; and the least that the next one may have
        self.versions, self.points, self.copies = {()}, [], set()
        self.heal()

    # ---- the command ----

    def attempt(self, *args):
        return attempt(*args, env=self.env)

    def dust(self, *args):
        done = self.attempt(*args)
        assert done.returncode == 0, (args, done.stdout, done.stderr)
        return done.stdout

    def one(self, sql, path):
        return json.loads(self.dust("sql", sql, path, "--json", "--consistency", "linearizable"))[0]["x"]

    def serve(self, path, bind, *flags):
        return Daemon(self.box, "serve", path, "--bind", bind, "--archive", URL, "--restore-if-empty",
                      "--archive-interval", "20ms", "--election", "300", *flags, env=self.env, name=path)

    def launch(self):
        flags = ["--timeout", "300" if self.fault else "30000"]
        if len(self.paths) > 1:
            flags += ["--join", ",".join(self.binds), "--bootstrap-expect", "3", "--join-timeout", "0"]
        if not self.points or self.rng.random() < 0.5:
            flags += ["--keep", f"{KEEP_DAYS}d"]
        self.servers = [self.serve(path, bind, *flags) for path, bind in zip(self.paths, self.binds)]

    def kill(self):
        for server in self.servers:
            server.kill9()

    def wipe(self):
        self.kill()
        for path in self.paths:
            remove_member(path)

    def generations(self):
        return {int(key.rsplit("/")[-1]) for key in self.s3.keys("clusters/")}

    # ---- the properties ----

    def check_served(self, text):
        rows = tuple(map(int, text.split()))
        assert rows in self.versions, f"{rows} was never written"
        assert rows[:len(self.floor)] == self.floor, f"{rows} is served, but the archive has {self.floor}"
        return rows

    def restored(self, *flags):
        path = self.box.path("point.db")
        done = self.attempt("restore", URL, path, *flags)
        rows = tuple(x for x, in plain(path, "SELECT x FROM t ORDER BY rowid")) if done.returncode == 0 else None
        remove_member(path)
        return rows, done.stderr

    def kept_points(self):
        return [point for point in self.points if self.day - point.day < KEEP_DAYS]

    def check_point(self, point):
        rows, said = self.restored("--generation", point.generation, "--index", point.index)
        assert rows == point.rows, (point, rows, said)
        if point.time is not None:
            rows, said = self.restored("--at", point.time.isoformat())
            if f"Use --generation {point.generation} for the last point before the gap" in said:
                rows, _ = self.restored("--generation", point.generation)
            is_warned = self.was_clock_wrong and ("cannot be trusted" in said or "two clusters" in said)
            assert rows == point.rows or is_warned, (point, rows, said)

    # ---- the operator ----

    def await_start(self):
        """Follows the advice of each refusal until the cluster is up."""
        for _ in range(5):
            wait_until("the cluster starts or fails", lambda: not all(s.alive() for s in self.servers) or
                       all("leader: member" in s.log() for s in self.servers), 60)
            failed = [server for server in self.servers if not server.alive()]
            if not failed:
                self.dust("sql", "CREATE TABLE IF NOT EXISTS t(x)", self.paths[0])
                self.rows = self.check_served(self.one(ROWS, self.paths[0]))
                return
            self.kill()
            failed[0]._err.join()
            self.follow_advice(failed[0].log())
            self.launch()
        raise AssertionError("the cluster does not start")

    def follow_advice(self, said):
        if "was not restored" in said:
            self.wipe()
        elif re.search(r"--generation \d", said):
            self.heal()
            self.put_back(self.points[-1], is_member=False)
        else:
            assert self.fault is not None and re.search("SlowDown|AccessDenied", said), said
            application = self.open_database(0)
            assert application.result() is None, "an application was let in after a restore had failed"
            self.heal()

    def start(self):
        self.launch()
        self.await_start()

    def put_back(self, point, is_member):
        self.wipe()
        flags = ["--bind", self.binds[0]] if is_member and len(self.paths) == 1 else []
        self.dust("restore", URL, self.paths[0], "--generation", point.generation, "--index", point.index, *flags)
        self.floor = point.rows

    def open_database(self, i, may_begin=True):
        env = {"DUST_BIND": self.binds[i]} if may_begin and self.rng.random() < 0.7 else {}
        return Application(self.box, self.paths[i], START_UP, self.env | env)

    def heal(self):
        self.fault = None
        self.s3.fault = lambda method, key: self.refuses_deletes and method == "DELETE" and (403, "AccessDenied")

    def set_clock(self, error_days):
        self.error_days = error_days
        self.was_clock_wrong |= error_days != 0
        self.clock.set(self.day + error_days)

    # ---- the steps ----

    def write(self):
        self.rows += (next(self.numbers),)
        self.versions.add(self.rows)
        path = self.rng.choice(self.paths)
        return self.one(f"INSERT INTO t VALUES({self.rows[-1]}); SELECT dust_index() AS x", path), path

    def write_and_archive(self):
        self.heal()
        index, path = self.write()
        time = datetime.datetime.now(datetime.timezone.utc) + datetime.timedelta(days=self.day)
        wait_until("it is archived", lambda: self.one(
            f"SELECT count(*) AS x FROM dust_archives WHERE archived_index >= {index} AND snapshot_time IS NOT NULL",
            path), 60, 0.05)
        self.points.append(Point(self.day, None if self.error_days else time, max(self.generations() - self.copies),
                                 index, self.rows))
        self.floor = self.rows

    def restart(self):
        acknowledged = self.rows
        self.kill()
        self.start()
        assert self.rows == acknowledged

    def a_day_passes(self):
        self.write_and_archive()
        for server in self.servers:
            server.stop()
        self.day += 1.01
        self.set_clock(0)
        self.start()
        self.archive_once()

    def archive_once(self):
        self.heal()
        done = self.attempt("archive", self.paths[0], "--to", URL, "--once")
        assert done.returncode == 0 or (self.refuses_deletes and "DELETE" in done.stderr), done.stderr

    def the_target_fails(self):
        self.fault = self.rng.choice(sorted(FAULTS))
        self.s3.fault = FAULTS[self.fault]
        self.write()

    def a_clock_is_wrong(self):
        error_days = self.rng.choice([365, 365, -365, 0.5, -0.5])
        self.set_clock(error_days)
        steps = [self.write_and_archive, self.restart, self.archive_once, self.lose_all_disks]
        for step in self.rng.choices(steps, k=3 if abs(error_days) > 1 else 1):
            self.take(step)
        self.set_clock(0)

    def lose_one_disk(self):
        if len(self.paths) == 1:
            return self.lose_all_disks()
        i = self.rng.randrange(3)
        self.servers[i].kill9()
        remove_member(self.paths[i])
        self.servers[i] = Daemon(self.box, *self.servers[i].argv[1:], env=self.env, name=self.paths[i])
        self.servers[i].says("leader: member")
        wait_until("three voters", lambda: [m["role"] for m in json.loads(
            self.dust("members", self.paths[i], "--json"))] == ["voter"] * 3, 60, 0.1)
        assert self.check_served(self.one(ROWS, self.paths[i])) == self.rows

    def lose_all_disks(self):
        self.wipe()
        self.start()

    def lose_all_with_an_upload_under_way(self):
        self.write_and_archive()
        late = self.s3.hold("/log/")
        self.write()
        late.wait()
        self.lose_all_disks()
        self.write_and_archive()
        late.release()

    def an_application_opens_first(self):
        self.wipe()
        way = self.rng.choice(["without tables", "in WAL mode", "with tables"])
        if way == "with tables":  # nothing can stop it yet, but the member must not take its database
            self.open_database(0, may_begin=len(self.paths) == 1).result()
            self.heal()
        else:
            plain(self.paths[0], "PRAGMA journal_mode=WAL" if way == "in WAL mode" else "SELECT 1")
        self.start()

    def an_application_opens_during_the_restore(self):
        self.wipe()
        self.heal()
        download = self.s3.hold(self.rng.choice(["/pages/", "/log/", "clusters/"]), "GET")
        self.launch()
        wait_until("the restore runs", lambda: download.arrived.is_set() or not all(s.alive() for s in self.servers))
        is_interrupted = self.rng.random() < 0.4
        if is_interrupted:
            self.kill()
        application = self.open_database(self.rng.randrange(len(self.paths))).has_tried()
        download.release()
        if not is_interrupted:
            wait_until("it is let in or refused", lambda: not application.alive(), 60)
        if (text := application.result()) is not None:
            self.check_served(text)
        if is_interrupted:
            self.launch()
        self.await_start()

    def restore_an_earlier_point(self):
        self.heal()
        self.put_back(self.rng.choice(self.kept_points()), is_member=self.rng.random() < 0.5)
        self.start()
        self.write_and_archive()

    def recover(self):
        acknowledged, recovered = self.rows, self.box.path("recovered.db")
        self.one(ROWS, self.paths[0])
        self.kill()
        self.dust("recover", self.paths[0], recovered)
        self.wipe()
        os.rename(recovered, self.paths[0])
        self.start()
        assert self.rows == acknowledged

    def a_test_copy_gets_the_url(self):
        self.write_and_archive()
        self.archive_once()
        before, path = self.generations(), self.box.path("copy.db")
        copy = self.serve(path, address(), "--keep", "1s").says("is complete")
        self.copies |= self.generations() - before
        self.write_and_archive()
        self.dust("sql", "INSERT INTO t VALUES(-1)", path)
        copy.stop()
        remove_member(path)
        self.archive_once()

    def check_a_point(self):
        self.heal()
        self.check_point(self.rng.choice(self.kept_points()))

    def take(self, step):
        self.steps.append(step.__name__)
        step()

    def run(self):
        weights = {self.write: 3, self.write_and_archive: 3, self.restart: 1, self.a_day_passes: 7,
                   self.the_target_fails: 2, self.a_clock_is_wrong: 3, self.lose_one_disk: 1, self.lose_all_disks: 1,
                   self.lose_all_with_an_upload_under_way: 1, self.an_application_opens_first: 1,
                   self.an_application_opens_during_the_restore: 2, self.restore_an_earlier_point: 1, self.recover: 1,
                   self.a_test_copy_gets_the_url: 1, self.check_a_point: 1}
        self.start()
        self.write_and_archive()
        self.archive_once()
        for step in self.rng.choices(list(weights), list(weights.values()), k=STEPS):
            self.take(step)
        self.write_and_archive()
        self.kill()
        assert self.restored()[0] == self.rows
        for point in self.kept_points():
            self.check_point(point)


def run_seed(seed):
    """Returns None, or the description of a violation."""
    with Box(f"seed-{seed}") as box, FakeS3() as s3:
        sequence = Sequence(seed, box, s3)
        try:
            return sequence.run()
        except Exception:
            box.failed = True
            logs = "".join(f"--- {p.name}\n{''.join(p.stderr[-20:])}" for p in box.processes[-6:])
            return (f"seed {seed}: {len(sequence.paths)} members, conditions {s3.conditions}, steps "
                    f"{' '.join(sequence.steps)}\n{traceback.format_exc()}{logs}")


def main():
    parser = argparse.ArgumentParser(description=__doc__.split("\n\n")[0])
    parser.add_argument("first", type=int)
    parser.add_argument("last", type=int)
    parser.add_argument("--jobs", type=int, default=4)
    args = parser.parse_args()
    for name in [name for name in os.environ if name.startswith("AWS_")]:
        del os.environ[name]
    os.environ["AWS_CONFIG_FILE"] = os.environ["AWS_SHARED_CREDENTIALS_FILE"] = os.devnull
    violations = 0
    with concurrent.futures.ProcessPoolExecutor(args.jobs) as pool:
        for violation in filter(None, pool.map(run_seed, range(args.first, args.last + 1))):
            violations += 1
            print(violation, flush=True)
    print(f"{args.last - args.first + 1} sequences, {violations} violations")
    return 1 if violations else 0


if __name__ == "__main__":
    sys.exit(main())
