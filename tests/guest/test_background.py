"""What a member does by itself: checkpoints by age, and the scrub."""
import os
import sqlite3
import time

import pytest

import tool
from cluster import address, plain, wait_until

pytestmark = pytest.mark.short

DEFAULT_SCRUB = {"DUST_SCRUB_INTERVAL": ""}  # the harness sets it to 0


def checkpoints(m):
    return m.one("SELECT value FROM dust_metrics WHERE name = 'checkpoints'")


def write_steadily(m, until, timeout):
    """Insert a row every 0.1 s, which is too often for the checkpoint that follows a pause."""
    def step():
        m.sql("INSERT INTO t VALUES(1)")
        return until()
    wait_until("the condition holds under steady writes", step, timeout, every=0.1)


def rows_in_file(path):
    return plain(path, "SELECT count(*) FROM t")[0][0]


def test_the_file_follows_steady_writes_on_every_member(box):
    members = box.cluster(3)
    members[0].sql("CREATE TABLE t(x)")
    box.same_files(*members)
    write_steadily(members[0], lambda: all(rows_in_file(m.path) > 0 for m in members), 7)


@pytest.mark.parametrize("how", ["variable", "parameter"])
def test_checkpoint_age_can_be_set(box, how):
    m = box.member("a", env={"DUST_CHECKPOINT_AGE": "300" if how == "variable" else "0"})
    parameter = "&checkpoint_age=300" if how == "parameter" else ""
    m.open("file:%s?vfs=dust&bind=%s%s" % (m.path, m.address, parameter), uri=True)
    m.sql("CREATE TABLE t(x)")
    before = checkpoints(m)
    write_steadily(m, lambda: checkpoints(m) >= before + 4, 6)


def test_an_invalid_setting_is_named(box):
    m = box.member("a", env={"DUST_SCRUB_RATE": "fast"})
    m.open(m.path)
    assert 'DUST_SCRUB_RATE: "fast" is not a number' in m.error("SELECT dust_start(?)", m.address).text
    assert not os.path.exists(m.path + "-dust")
    b = box.member("b")
    error = b.open_error("file:%s?vfs=dust&bind=%s&checkpoint_age=5y" % (b.path, b.address), uri=True)
    assert 'checkpoint_age: "5y" is not a number of milliseconds' in error.text
    assert '--scrub-interval: "-1" is not a number' in tool.run("serve", b.path, "--scrub-interval=-1", code=2)


def bytes_read(pid):
    with open("/proc/%d/io" % pid) as f:
        return int(f.readline().split()[1])


def read_in_a_second(pid):
    """Bytes per second, measured over about one."""
    began, before = time.monotonic(), bytes_read(pid)
    time.sleep(1)
    return (bytes_read(pid) - before) / (time.monotonic() - began)


def fill(path, size, page_size=4096):
    script = "PRAGMA page_size = %d; CREATE TABLE t(x); INSERT INTO t VALUES(zeroblob(%d))" % (page_size, size)
    connection = sqlite3.connect(path)
    connection.executescript(script)
    connection.close()


def spoil(path, offset):
    with open(path, "r+b") as f:
        f.seek(offset)
        f.write(b"x")


def damage_found(m):
    return m.one("SELECT value FROM dust_metrics WHERE name = 'damage_found'")


def test_the_scrub_rests_also_after_a_restart(box):
    m = box.member("a", env=DEFAULT_SCRUB)
    fill(m.path, 2000000)
    m.create()
    wait_until("the scrub rests", lambda: read_in_a_second(m.pid) < 50000, 10)
    m.kill9()
    m.restart()
    assert read_in_a_second(m.pid) < 200000

    m.kill9()
    spoil(m.path, 1000000)
    m.env = {"DUST_SCRUB_INTERVAL": "1000"}
    m.restart()
    wait_until("the next round finds the page", lambda: damage_found(m), 10)


def test_a_round_continues_across_restarts(box):
    """No single run reads half of the file."""
    m = box.member("a", env={"DUST_SCRUB_RATE": "1000", **DEFAULT_SCRUB})
    fill(m.path, 2000000)
    m.create()
    spoil(m.path, 1990000)
    for _ in range(8):
        m.kill9()
        m.restart()
        before = bytes_read(m.pid)
        wait_until("the scrub reads", lambda: bytes_read(m.pid) - before > 500000 or damage_found(m), 10, every=0.05)
        if damage_found(m):
            break
    assert damage_found(m)


def test_the_flags_of_serve_limit_the_scrub_in_bytes(box):
    path = box.path("a.db")
    fill(path, 4000000, page_size=65536)
    serve = tool.Serve(path, "--bind", address(), "--scrub-rate", "200", "--scrub-interval", "0",
                       "--checkpoint-age", "1000")
    try:
        serve.ready()
        rate = sum(read_in_a_second(serve.p.pid) for _ in range(2)) / 2
        assert 50000 < rate < 400000
    finally:
        serve.end()
