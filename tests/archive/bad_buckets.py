"""A seeded model of a bucket that is slow, throttles, answers 200 with an error, cuts replies, and loses one object.

Usage: bad_buckets.py FIRST LAST [DUST]

DUST is another build of the command, which then restores what this one has archived.

Real clusters write the archives of STORIES once, through those faults, and the model notes the state after each commit
with its time and index. A run copies one archive, removes any one object or none, and may put back an earlier `latest`,
as an archiver leaves it when it dies. It then restores to the end, a time or an index, or starts with
--restore-if-empty. If dust advises --force, the run tries that too.

A restore that exits with 0 must give exactly the databases and files of that point. There are two exceptions, in which
it must give exactly those before the lost object of the log:
  - dust has refused, and has said that --force restores up to that index;
  - the lost object was the last of its generation's log, and no header that is left names an index in it.
With no object lost, a restore may fail only for a point in a gap or before the oldest one.
"""
import collections
import concurrent.futures
import dataclasses
import functools
import json
import os
import random
import re
import sqlite3
import struct
import subprocess
import sys
import tempfile
import time
from pathlib import Path

sys.path.insert(0, str(Path(__file__).parents[1] / "lib"))
from backups import now  # noqa: E402
from cluster import DUST, SHELL, SLOW, child_env, wait_until  # noqa: E402
from fake_s3 import FakeS3  # noqa: E402

URL = "s3://b/p"
WRITE_FAULTS = [(503, "SlowDown"), (200, "InternalError"), "lose the reply"]
READ_FAULTS = [*WRITE_FAULTS, (429, b""), "cut", "cut unnoticed", "delay"]
STALL_EVERY, STALL_S = 50, 12  # in one of so many runs, each listing of a log takes so long
SHORT_KEEP = ["--keep", "2s"]
EXPECTED_REFUSALS = "in a gap|before the oldest|still being taken"


@dataclasses.dataclass
class Point:
    generation: int
    index: int
    time: str
    state: dict


def make_flaky(s3, seed, faults, share):
    """The fault depends on how often a key was asked for, and so hardly on the order of the client's threads."""
    counts = collections.Counter()

    def fault(method, key):
        counts[method, key] += 1
        rng = random.Random(f"{seed} {method} {key} {counts[method, key]}")
        chosen = rng.choice(faults) if rng.random() < share else None
        return time.sleep(rng.random() / 5) if chosen == "delay" else chosen
    s3.fault = fault


def state_in(folder):
    """The rows of each database, and the text of each file."""
    state = {path.name: path.read_text() for path in folder.glob("*.txt")}
    for path in folder.glob("[!.]*.db"):
        connection = sqlite3.connect(f"file:{path}?immutable=1", uri=True)
        assert connection.execute("PRAGMA integrity_check").fetchall() == [("ok",)]
        if connection.execute("SELECT * FROM sqlite_master WHERE name = 't'").fetchall():
            state[path.name] = [x for x, in connection.execute("SELECT x FROM t")]
        connection.close()
    return state


class Command:
    """The dust under test, with one bucket."""

    def __init__(self, program, s3, folder, is_directory):
        self.program, self.folder, self.is_directory = program, folder, is_directory
        self.env = {name: value for name, value in child_env(None).items() if not name.startswith("AWS_")}
        self.env |= s3.env | {"AWS_SHARED_CREDENTIALS_FILE": os.devnull, "AWS_CONFIG_FILE": os.devnull}

    def new_place(self):
        place = Path(tempfile.mkdtemp(dir=self.folder)) / "data"
        place.mkdir()
        return place

    def call(self, *args):
        return subprocess.run([self.program, *map(str, args)], env=self.env, stdin=subprocess.DEVNULL, text=True,
                              capture_output=True, timeout=300 * SLOW)

    def restore(self, url, place, *flags):
        return self.call("restore", url, f"{place}/" if self.is_directory else place / "app.db", *flags)

    def member_flags(self, place):
        where = ["--data", str(place), "--no-restart"] if self.is_directory else ["--db", str(place / "app.db")]
        return [*where, "--bind", "127.0.0.1:0", "--election", "100ms"]


class Life:
    """A cluster of one member, whose program is a shell."""

    def __init__(self, story, origin=None, is_copy=False):
        self.story, self.is_copy, self.place = story, is_copy, story.dust.new_place()
        story.generations += 1
        self.generation, self.state = story.generations, origin.state if origin else {}
        story.origins[self.generation] = self.state
        if origin:
            done = story.dust.restore(URL, self.place, "--generation", origin.generation, "--index", origin.index)
            assert done.returncode == 0, done.stderr

    def start(self, *flags, archives=True):
        dust, log = self.story.dust, self.place.parent / "log"
        flags = ["--archive", URL, "--archive-interval", "10ms", *flags] if archives else []
        with log.open("w") as errors:
            self.process = subprocess.Popen([dust.program, "run", *dust.member_flags(self.place), *flags, "--", "sh"],
                                            env=dust.env, cwd=self.place, text=True, stdin=subprocess.PIPE,
                                            stdout=subprocess.PIPE, stderr=errors)
        self.story.processes.append(self.process)
        if archives:
            self.sql("app.db", "SELECT * FROM sqlite_master LIMIT 0")
            wait_until("a snapshot", lambda: self.story.s3.keys(f"{self.generation:04}/snapshots/"), 60)
        return self

    def sql(self, database, text, before=":"):
        """Returns the last index of the log."""
        print(f'{before}; {SHELL} {database} "{text}" >/dev/null; echo $?', file=self.process.stdin, flush=True)
        assert self.process.stdout.readline() == "0\n", (self.place.parent / "log").read_text()

        # Beside a sanitizer, the shell gets a view of the database, and so lacks dust's tables.
        query = "SELECT coalesce(max(idx), 0) AS n FROM dust_log WHERE id IS NOT NULL"
        done = self.story.dust.call("sql", "--json", query, self.place / database)
        assert done.returncode == 0, done.stderr
        return json.loads(done.stdout)[0]["n"]

    def note(self, index):
        self.last = Point(self.generation, index, None if self.is_copy else now(), self.state)
        self.story.points.append(self.last)
        self.story.latests[self.generation].append(self.story.s3.objects.get(f"p/{self.generation:04}/latest"))

    def write(self, count):
        for _ in range(count):
            value, is_directory = len(self.story.points), self.story.dust.is_directory
            database = ["app.db", "b.db", "c.db"][value % 3 if is_directory else 0]
            file = f"{value % 4}.txt"
            self.state = self.state | {database: [*self.state.get(database, []), value]}
            self.state |= {file: f"{value}\n"} if is_directory else {}
            text = f"BEGIN; CREATE TABLE IF NOT EXISTS t(x); INSERT INTO t VALUES({value}); COMMIT"
            self.note(self.sql(database, text, f"echo {value} > {file}" if is_directory else ":"))
        return self

    def write_until(self, what, condition):
        wait_until(what, lambda: self.write(1) and condition(), 120, 0.2)
        return self

    def outlive_start(self):
        return self.write_until("expiry", lambda: not self.story.s3.keys(f"{self.generation:04}/log/{0:020}"))

    def stop(self):
        self.process.stdin.close()
        assert self.process.wait(60 * SLOW) == 0, (self.place.parent / "log").read_text()
        if not self.is_copy:
            self.story.points.append(Point(self.generation, None, now(), self.state))
        return self


def plain(story):
    Life(story).start().write(6).stop()


def rolled_back(story):
    """The last cluster begins from an earlier point, and writes nothing."""
    first = Life(story).start().write(3).stop()
    second = Life(story, first.last).start().write(2)
    origin = second.last
    second.write(2).stop()
    Life(story, origin).start().stop()


def late_archiver(story):
    first = Life(story).start().write(3).stop()
    Life(story, first.last).start(archives=False).write(3).stop().start().write(3).stop()


def short_lived_copy(story):
    """A test copy writes to the archive of a cluster that goes on."""
    first = Life(story).start().write(2).stop().start()
    Life(story, first.last, is_copy=True).start().write(2).stop()
    first.write(2).stop()


def several(story):
    first = Life(story).start().write(6).stop()
    second = Life(story, first.last).start().write(4).stop()
    Life(story, second.last).start(archives=False).write(2).stop().start().write(3).stop()


def first_has_expired(story):
    first = Life(story).start(*SHORT_KEEP).write(2).stop()
    second = Life(story, first.last).start(*SHORT_KEEP)
    second.write_until("the first generation expires", lambda: not story.s3.keys("p/0001/")).write(2).stop()


def shorter_retention(story):
    first = Life(story).start().write(3).stop()
    Life(story, first.last).start(*SHORT_KEEP).outlive_start().write(2).stop()


def several_with_expiry(story):
    shorter_retention(story)


STORIES = [plain, rolled_back, late_archiver, short_lived_copy, several, first_has_expired, shorter_retention,
           several_with_expiry]


class Story:
    """An archive, and the truth about it."""

    def __init__(self, tell, folder):
        self.name, self.generations, self.points, self.processes = tell.__name__, 0, [], []
        self.latests, self.origins = collections.defaultdict(list), {}
        with FakeS3() as self.s3:
            make_flaky(self.s3, self.name, WRITE_FAULTS, 0.03)
            self.dust = Command(DUST, self.s3, folder, self.name.startswith("several"))
            try:
                tell(self)
            finally:
                for process in self.processes:
                    process.terminate()
                    process.wait()


def index_named_by(data):
    """The furthest index in an object's header (tools/dust/archive/format/README.md)."""
    return max(struct.unpack_from("<Q", data, offset)[0] for offset in (80, 144))


def is_untraceable(objects, lost):
    """Was it the end of a log, of which nothing else in the bucket knows?"""
    found = re.fullmatch(r"p/(\d+)/log/(\d+)", lost)
    if not found:
        return False
    generation, first = int(found[1]), int(found[2])
    witnesses = [data for key, data in objects.items() if key.startswith(f"p/{found[1]}/") or (
        "/clusters/" in key and struct.unpack_from("<Q", data, 64)[0] == generation)]
    return all(index_named_by(data) < first for data in witnesses)


class Run:
    def __init__(self, seed, story, program, folder, s3):
        self.seed, self.story, self.s3, self.rng = seed, story, s3, random.Random(seed)
        self.dust, self.url = Command(program, s3, folder, story.dust.is_directory), URL
        self.end = story.points[-1]
        s3.objects = dict(story.s3.objects)

    def spoil(self):
        rng, objects = self.rng, self.s3.objects
        own = f"p/{self.end.generation:04}/"
        latests = [data for data in self.story.latests[self.end.generation][-3:] if data]
        if latests and rng.random() < 0.3:
            objects[own + "latest"] = rng.choice(latests)

        # Any object can be lost, but the many of the log must not crowd out the others.
        kinds = [[""], self.s3.keys(""), self.s3.keys("/clusters/"), self.s3.keys(own + "log/")[-1:],
                 self.s3.keys(own + "snapshots/")[-1:], [key for key in self.s3.keys("") if "/log/" not in key]]
        self.lost = rng.choice(rng.choices(kinds, [4, 4, 3, 2, 1, 3])[0])
        if self.seed % STALL_EVERY == 0:
            self.lost = ""
            self.s3.before_listing = lambda query: query["prefix"].endswith("/log/") and time.sleep(STALL_S)
        elif rng.random() < 0.2:
            root = self.dust.new_place()
            self.url = f"file://{root}/p"
            for key in set(objects) - {self.lost}:
                (root / key).parent.mkdir(parents=True, exist_ok=True)
                (root / key).write_bytes(objects[key])
        objects.pop(self.lost, None)
        self.is_untraceable = is_untraceable(objects, self.lost)
        make_flaky(self.s3, self.seed, READ_FAULTS, rng.choice([0, 0.05, 0.15]))

    def is_before_loss(self, state, point):
        """Is it the state at the end of the object before the lost one, and was a later point asked for?

        In a log of several databases, that end may lie between a file and the commit that follows it."""
        _, generation, _, first = self.lost.split("/")
        if point.generation != int(generation) or (point.index and point.index < int(first)):
            return False
        points = [p for p in self.story.points if p.generation == point.generation and p.index]
        following = next((p for p in points if p.index >= int(first)), points[-1])
        states = [self.story.origins[point.generation], *(p.state for p in points if p.index < int(first))]
        before = states[-1]
        files = {name: text for name, text in following.state.items() if name.endswith(".txt")}
        return state in (before, before | files)

    def judge(self, done, place, point, may_end_early):
        if done.returncode != 0:
            has_expired = not self.story.s3.keys(f"p/{point.generation:04}/")
            is_expected = has_expired or (point is not self.end and re.search(EXPECTED_REFUSALS, done.stderr))
            if not self.lost and not is_expected:
                return "violation: fails although nothing is lost"
            return "refused"
        state = state_in(place)
        if state == point.state:
            return "exact"
        if may_end_early and self.is_before_loss(state, point):
            return "up to the lost end of the log"
        return "violation: begins empty" if "begins with an empty" in done.stderr else "violation: wrong state"

    def start_if_empty(self):
        place = self.dust.new_place()
        done = self.dust.call("run", *self.dust.member_flags(place), "--archive", self.url, "--restore-if-empty", "--",
                              SHELL, place / "app.db", "SELECT count(*) FROM sqlite_master")
        if done.returncode != 0 and "begins with an empty" in done.stderr:
            return "violation: begins empty", done

        # The restore is over by then. The new cluster says truly that the faults have outlasted its last upload.
        if "stopping before the last transactions are in every archive" in done.stderr:
            done.returncode = 0
        return self.judge(done, place, self.end, self.is_untraceable), done

    def restore(self, point, flags):
        place = self.dust.new_place()
        done = self.dust.restore(self.url, place, *flags)
        if done.returncode == 0 or "add --force" not in done.stderr or not self.lost:
            return self.judge(done, place, point, self.is_untraceable), done
        is_announced = "/log/" in self.lost and "To restore what is there" in done.stderr
        done = self.dust.restore(self.url, place, *flags, "--force")
        return self.judge(done, place, point, is_announced) + " with --force", done

    def play(self):
        self.spoil()
        ways = ["end", "time", "index", "start"]
        way = "end" if self.seed % STALL_EVERY == 0 else self.rng.choices(ways, [2, 4, 2, 2])[0]
        point, flags = self.end, []
        if way == "time":
            point = self.rng.choice([p for p in self.story.points[:-1] if p.time])
            flags = ["--at", point.time]
        elif way == "index":
            point = self.rng.choice([p for p in self.story.points if p.index])
            flags = ["--generation", point.generation, "--index", point.index]
        outcome, done = self.start_if_empty() if way == "start" else self.restore(point, flags)
        if outcome.startswith("violation"):
            print(f"seed {self.seed}: {outcome}: {self.story.name}, lost {self.lost or 'nothing'}, {way} {flags}\n"
                  f"    {done.stderr.strip()[-400:]!r}", flush=True)
        return outcome


def play(seeds, program=DUST):
    """Counts the outcomes."""
    with tempfile.TemporaryDirectory() as top, concurrent.futures.ThreadPoolExecutor(8) as pool:
        needed = sorted({seed % len(STORIES) for seed in seeds})
        tell = functools.partial(Story, folder=top)
        stories = dict(zip(needed, pool.map(tell, [STORIES[number] for number in needed])))

        def run(seed):
            with tempfile.TemporaryDirectory(dir=top) as folder, FakeS3() as s3:
                return Run(seed, stories[seed % len(STORIES)], program, folder, s3).play()
        return collections.Counter(pool.map(run, seeds))


def violations(outcomes):
    return sum(count for outcome, count in outcomes.items() if outcome.startswith("violation"))


def main(first, last, program=DUST):
    outcomes = play(range(int(first), int(last) + 1), os.path.abspath(program))
    for outcome, count in sorted(outcomes.items()):
        print(f"{count:5} {outcome}")
    print(f"{outcomes.total()} runs, {violations(outcomes)} violations")
    return violations(outcomes) != 0


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))
