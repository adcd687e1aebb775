"""Neither a wrong clock nor a forgotten --keep deletes history, and --at says when it cannot be sure."""
import datetime
import time

import pytest

import stored
from backups import Daemon, MovableClock, attempt, clock, dust, history, objects, values
from cluster import address, plain, wait_until


class Diary:
    """A member that is started for each write, and archived with --once."""

    def __init__(self, box, url, existing=None):
        self.box, self.url, self.path, self.written = box, url, existing or box.path("app.db"), []
        if not existing:
            self.run(0, "start", self.path, "--bind", address())

    def run(self, day, *args):
        done = attempt(*args, env=clock(f"{round(day * 86400):+}"))
        assert done.returncode == 0, done.stderr
        return done.stderr

    def write(self, day):
        self.run(day, "sql", f"CREATE TABLE IF NOT EXISTS t(x); INSERT INTO t VALUES({day})", self.path)
        self.written.append(day)

    def archive(self, day, *flags):
        return self.run(day, "archive", self.path, "--to", self.url, "--once", *flags)

    def days(self, *days, flags=()):
        return "".join(self.write(day) or self.archive(day, *flags) for day in days)

    def at(self, day):
        """The values at that time, or None, and what the restore says."""
        path = self.box.path(f"at-{len(self.written)}-{day}-{len(objects(self.url))}.db")
        moment = datetime.datetime.now(datetime.timezone.utc) + datetime.timedelta(days=day)
        done = attempt("restore", self.url, path, "--at", moment.isoformat())
        return [x for x, in plain(path, "SELECT x FROM t")] if done.returncode == 0 else None, done.stderr


@pytest.mark.parametrize("wrong", [[365], [365, 366], [1.5], [-365], [-365, 365, 366]], ids=str)
def test_a_wrong_clock_expires_nothing_and_stops_nothing(box, url, wrong):
    diary = Diary(box, url)
    said = diary.days(*range(-7, 1)) + diary.days(*wrong)
    assert "deleting" not in said and diary.at(-6.5)[0] == [-7]

    later = diary.days(*(day + 0.1 * day for day in range(3, 13)))
    assert later.count("is complete") == 10 and "deleting" in later
    assert diary.at(-0.5)[0] is None and diary.at(7)[0][-1] == 6.6 and "ok: " in dust("verify", url)


def test_a_clock_that_jumps_while_the_archiver_runs(box, url):
    diary, moved = Diary(box, url), MovableClock(box)
    diary.days(-6, -4, -2, 0)
    serving = Daemon(box, "serve", diary.path, "--archive", url, "--snapshot-every", "1s", env=moved.env)
    serving.says("this member uploads").says("leader: member")
    for day, jump in ((365, "forward"), (0, "back")):
        moved.set(day)
        serving.says(f"clock has jumped {jump}")
        goal = serving.log().count("is complete") + 3
        wait_until("more snapshots", lambda: diary.write(day) or serving.log().count("is complete") >= goal, 60, 0.2)
    serving.stop()
    assert "deleting" not in serving.log() and diary.at(-5)[0] == [-6]


@pytest.mark.parametrize("wrong", [365, 0.2, -365])
@pytest.mark.parametrize("is_archived_between", [True, False])
def test_at_finds_the_points_around_a_wrong_time_and_warns(box, url, wrong, is_archived_between):
    diary = Diary(box, url)
    diary.days(-6)
    for day in (-5, -4, wrong, -3, -2, -1):
        diary.write(day)
        if is_archived_between:
            diary.archive(day)
    diary.archive(0)
    for day, n in ((-5.5, 1), (-4.5, 2), (-2.5, 5), (-1.5, 6), (-0.5, 7)):
        found, said = diary.at(day)
        assert found == diary.written[:n] and "cannot be trusted" in said
    assert len(history(url, "--since", "60h ago")) == 2 + (wrong > 0) and "ok: " in dust("verify", url)


def test_at_warns_if_the_archive_ends_in_the_future(box, url):
    diary = Diary(box, url)
    diary.days(-2, -1)
    assert diary.at(-1.5) == ([-2], "")
    diary.days(365)
    assert "ends in the future" in diary.at(-0.5)[1]


def test_only_an_explicit_keep_shortens_the_retention(box, url):
    diary = Diary(box, url)
    diary.days(-25, -20, -10, -1, flags=["--keep", "30d"])
    assert "deleting" not in diary.archive(0) and diary.at(-22)[0] == [-25]
    assert "has a retention of 30d" in dust("verify", url)
    said = diary.archive(0, "--keep", "7d")
    assert "changes the retention from 30d to 7d" in said and "deleting" in said
    assert diary.at(-15)[0] is None and diary.at(-7)[0] == [-25, -20, -10]


def test_of_two_archivers_the_longer_retention_holds(box, url):
    diary = Diary(box, url)
    diary.days(-25, -20, flags=["--keep", "30d"])
    serving = Daemon(box, "serve", diary.path, "--archive", url, "--keep", "30d", "--snapshot-every", "1s")
    serving.says("leader: member")
    diary.archive(0, "--keep", "26d")
    serving.says("changes the retention from 26d to 30d").stop()


# ---- version 0.2.0 ----


@pytest.mark.parametrize("keep, inferred", [("30d", "25d"), ("7d", "7d")])
def test_an_archive_of_version_0_2_0_is_continued_and_keeps_its_history(box, only_loopback, keep, inferred):
    made = stored.unpack("0.2.0", "keep_" + keep, box.dir)["time"]
    url, earlier = "file://" + box.path("archive"), [-25.5, -20, -10, -5, -1]
    diary = Diary(box, url, box.path("a/data/app.db"))
    today = (made - time.time()) / 86400 + 0.01
    before = objects(url)
    assert f"the retention is {inferred}" in diary.days(today) and set(before) <= set(objects(url))
    assert values(box, url)[:-1] == earlier and diary.at(today - 6)[0] == earlier[:3]
