"""Commit times, and archives of clusters that have none."""
import datetime

import pytest

from backups import clock, dust, insert, now, outgrow_log, table_member
from cluster import wait_until


def times(member):
    return [time for time, in member.sql("SELECT time FROM dust_log WHERE kind = 'transaction' ORDER BY idx")]


def is_increasing(texts):
    return None not in texts and texts == sorted(set(texts))


@pytest.fixture
def clock_ahead():
    """The environment of a process whose clock is fast, but within the tolerance."""
    return clock("+50s")


def test_every_writer_records_the_time(box):
    a, b, c = members = box.cluster(3)
    client = box.member("client", path=b.path).again()
    a.sql("CREATE TABLE t(x)")
    for writer in (a, b, c, client) * 3:
        before = datetime.datetime.fromisoformat(now())
        insert(writer, 1)
        assert before <= datetime.datetime.fromisoformat(times(writer)[-1]) <= datetime.datetime.fromisoformat(now())
    box.settle(*members)
    assert is_increasing(times(a)) and times(a)[-12:] == times(c)[-12:]
    assert times(a)[-1] in dust("log", a.path) and a.one("SELECT datetime(?)", times(a)[-1]) is not None
    texts = a.sql("SELECT DISTINCT statements FROM dust_log WHERE time > ?", times(a)[-12])
    assert texts == [("INSERT INTO t VALUES(1)",)]


def test_times_do_not_go_back_with_the_clock(box, clock_ahead):
    a = table_member(box, env=clock_ahead)
    wait_until("the first snapshot has compacted the log", lambda: a.status()["snapshot_index"] != 0)
    insert(a, 1)
    ahead = times(a)[-1]
    assert ahead > now()
    a.kill9()
    a.env = None
    insert(a.restart(), 2)
    client = box.member("client", path=a.path).again()
    insert(client, 3)
    assert is_increasing(times(a)) and times(a)[-3] == ahead


def test_nor_on_a_member_whose_log_has_no_transaction(box, clock_ahead):
    a = table_member(box, env=clock_ahead)
    outgrow_log(a, 10)
    b = box.member("b").join(a)
    box.led_by(b, a)
    insert(b, 1)
    box.settle(a, b)
    assert is_increasing(times(a))


@pytest.mark.parametrize("offset", ["+365d", "-365d", "+2h"])
def test_a_wrong_clock_dates_only_its_own_transactions(box, offset):
    a = table_member(box)
    wrong = box.member("wrong", env=clock(offset)).join(a)
    client = box.member("client", path=a.path, env=clock(offset)).again()
    for writer in (wrong, client):
        insert(writer, 1)
        before = now()
        insert(a, 2)
        assert before[:19] <= times(a)[-1][:19] <= now()[:19]
    wait_until("a warning", lambda: "one clock is or was wrong" in str(a.status()) + str(wrong.status()))
