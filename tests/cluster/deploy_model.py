#!/usr/bin/python3
"""Seeded sequences of deploys, under writes. At least two instances run at every moment, and none asks for a role.

    PYTHONPATH=tests/lib DUST_LIB=build-assert/libdust.so /usr/bin/python3 tests/cluster/deploy_model.py --count 200

After each step a write has to succeed. At the end every acknowledged row has to be there, once."""
import argparse
import multiprocessing
import random
import shutil
import sys
import traceback
from concurrent.futures import ThreadPoolExecutor
from functools import partial

from cluster import Box, SqlError, release_ports, wait_until

FEWEST, MOST = 2, 7
LIMIT = 32  # members of a cluster
WRITER_PAUSE = 0.02


def together(action, items):
    with ThreadPoolExecutor(max(len(items), 1)) as pool:
        return list(pool.map(action, items))


class Service:
    """Instances that each have an address, a disk and a writer."""

    def __init__(self, box, size=3):
        self.box, self.count, self.writers = box, 0, []
        self.running, self.stopped = [], []
        first = self.new_instance()
        first.create()
        first.sql("CREATE TABLE acked(id INTEGER PRIMARY KEY, who, seq)")
        self.begin_work(first)
        self.add(size - 1)

    def new_instance(self):
        self.count += 1
        return self.box.member("m%d" % self.count)

    def begin_work(self, instance):
        self.writers.append(instance.writer("%s-%d" % (instance.name, len(self.writers)), pause=WRITER_PAUSE))
        instance.who = self.writers[-1]
        self.running.append(instance)

    def add(self, count=1):
        others = list(self.running)
        for instance in together(lambda new: new.join(*others), [self.new_instance() for _ in range(count)]):
            self.begin_work(instance)

    def stop(self, instances, keeps_disk=False):
        """In order, and all at once."""
        def end(instance):
            instance.writer_stop(instance.who)
            assert instance.end() == 0, "".join(instance.stderr[-20:])
        together(end, instances)
        self.forget(instances, keeps_disk)

    def forget(self, instances, keeps_disk):
        for instance in instances:
            self.running.remove(instance)
            if keeps_disk:
                self.stopped.append(instance)
            else:
                shutil.rmtree(instance.path + "-dust")

    def resume(self, instance):
        self.stopped.remove(instance)
        instance.restart()
        instance.sql("SELECT count(*) FROM acked")
        self.begin_work(instance)

    def job(self):
        job = self.new_instance().join(*self.running)
        self.write(job)
        assert job.end() == 0
        shutil.rmtree(job.path + "-dust")

    def members(self):
        return self.running[0].sql("SELECT address, role FROM dust_members")

    def voters(self):
        return {address for address, role in self.members() if role == "voter"}

    def await_rest(self):
        """Until all that run vote, and one that does not only if it is among three."""
        def is_at_rest():
            running, voters = {m.address for m in self.running}, self.voters()
            return running <= voters and len(voters) <= max(3, len(running))
        wait_until("the roles are at rest", is_at_rest)
        self.write(self.running[0])  # what it has seen is committed then

    @staticmethod
    def write(instance):
        def is_written():
            try:
                instance.sql("INSERT INTO acked(who) VALUES('check')")
            except SqlError as e:
                if not e.name.startswith(("SQLITE_BUSY", "SQLITE_IOERR_COMMIT_ATOMIC")):
                    raise
                return False
            return True
        wait_until("%s can write" % instance.name, is_written)

    def check_rows(self):
        for instance in self.running:
            instance.writer_stop(instance.who)
        acked = self.box.acked(*self.writers)
        assert acked
        for instance in self.running:
            self.write(instance)
            rows = instance.sql("SELECT who, seq FROM acked WHERE seq NOTNULL")
            assert len(rows) == len(set(rows)), "a row was written twice"
            assert not acked - set(rows), "lost: %s" % sorted(acked - set(rows))[:10]


def one_off_jobs(service, rng):
    for _ in range(rng.randint(1, 3)):
        service.job()


def roll_one_at_a_time(service, rng):
    for old in rng.sample(service.running, len(service.running)):
        stops_first = len(service.running) > FEWEST and rng.random() < 0.3
        if stops_first:
            service.stop([old])
        service.add()
        if not stops_first:
            service.stop([old])


def roll_all_new_first(service, rng):
    old = rng.sample(service.running, len(service.running))
    service.add(len(old))
    for group in [old] if rng.random() < 0.5 else [[m] for m in old]:
        service.stop(group)


def scale(service, rng):
    size = rng.randint(FEWEST, MOST)

    # A full cluster removes members, which cannot come back then.
    while len(service.running) < size and service.stopped and service.count < LIMIT and rng.random() < 0.7:
        service.resume(rng.choice(service.stopped))
    if len(service.running) < size:
        service.add(size - len(service.running))
    going = rng.sample(service.running, len(service.running) - size)
    for group in [going] if rng.random() < 0.5 else [[m] for m in going]:
        service.stop(group, keeps_disk=True)


def kill_one(service, rng):
    if len(service.running) == FEWEST:
        service.add()
    else:
        service.await_rest()  # one failure at a time
    victim = rng.choice(service.running)
    victim.kill9()
    service.forget([victim], keeps_disk=rng.random() < 0.5)


STEPS = [one_off_jobs, roll_one_at_a_time, roll_all_new_first, scale, scale, kill_one, kill_one]


def run_sequence(box, seed, steps):
    rng = random.Random(seed)
    service = Service(box, rng.randint(FEWEST, 4))
    for _ in range(steps):
        step = rng.choice(STEPS)
        print("seed %d: %s with %d running" % (seed, step.__name__, len(service.running)), file=sys.stderr)
        step(service, rng)
        service.write(rng.choice(service.running))
    service.await_rest()
    service.check_rows()


def try_seed(steps, seed):
    """Returns the report of a failure."""
    try:
        with Box("deploys") as box:
            run_sequence(box, seed, steps)
    except Exception as failure:
        return "%sFAILED: seed %d: %s" % (traceback.format_exc(), seed, " ".join(str(failure).split())[:300])
    finally:
        release_ports()
    return None


def main():
    parser = argparse.ArgumentParser(description=__doc__.split("\n")[0])
    parser.add_argument("--first", type=int, default=1, help="the first seed")
    parser.add_argument("--count", type=int, default=10, help="how many sequences to run")
    parser.add_argument("--steps", type=int, default=5, help="how many steps a sequence has")
    parser.add_argument("--jobs", type=int, default=1, help="how many sequences run at once")
    args, n_failed = parser.parse_args(), 0

    # A forked process would choose the same ports as the others.
    with multiprocessing.get_context("spawn").Pool(args.jobs) as pool:
        for report in pool.imap_unordered(partial(try_seed, args.steps), range(args.first, args.first + args.count)):
            if report:
                n_failed += 1
                print(report, flush=True)
    print("%d sequences, %d failed" % (args.count, n_failed))
    return n_failed != 0


if __name__ == "__main__":
    sys.exit(main())
