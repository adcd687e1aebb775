"""A member joins or catches up although the writers are faster than it is."""
import pytest

from cluster import free_port, wait_until
from tap import Tap, bodies

MB = 1 << 20

WRITERS = """
    import builtins, threading
    path, count, statement = arg
    builtins.load = load = {"stop": threading.Event(), "errors": [], "done": [0] * count}

    def write(number, load=load, path=path, statement=statement):
        c = connect(path, timeout=5)
        while not load["stop"].is_set():
            try:
                c.execute(statement, (number,)).fetchall()
                load["done"][number] += 1
            except Exception as e:
                load["errors"].append(str(e))
        c.close()

    load["threads"] = [threading.Thread(target=write, args=(i,), daemon=True) for i in range(count)]
    for t in load["threads"]:
        t.start()
    """


def start_writers(m, count=16, size=20000, suffix=""):
    m.py(WRITERS, [m.path, count, "UPDATE hot SET n = n + 1, x = randomblob(%d) WHERE id = ? %s" % (size, suffix)])


def stop_writers(m):
    """The number of acknowledged transactions. No writer has seen an error."""
    errors, done = m.py("""
        import builtins
        builtins.load["stop"].set()
        for t in builtins.load["threads"]:
            t.join()
        result = [builtins.load["errors"][:5], sum(builtins.load["done"])]
        """)
    assert errors == []
    return done


def metric(m, name):
    return m.one("SELECT value FROM dust_metrics WHERE name = ?", name)


def fill(m, megabytes):
    m.sql("CREATE TABLE hot(id INTEGER PRIMARY KEY, n DEFAULT 0, x)")
    m.many("INSERT INTO hot(id) VALUES(?)", [(i,) for i in range(16)])
    m.sql("CREATE TABLE large AS SELECT zeroblob(?) AS x", megabytes * MB)


def begin_join(box, leader, rate, role="voter"):
    """A member behind a slow link, the link, and the future of its join."""
    m, port = box.member("joiner"), free_port()
    tap = Tap(port, rate)
    uri = "file:%s?vfs=dust&role=%s&bind=127.0.0.1:%d&advertise=%s&join=%s" % (
        m.path, role, port, tap.address, leader.address)
    return m, tap, m.start("open", conn="main", path=uri, uri=True, busy=30)


@pytest.mark.parametrize("size, suffix", [(20000, ""), (20000, "RETURNING n"), (1500000, "")],
                         ids=["rows", "returning", "chunks"])
def test_a_slow_member_joins_with_one_transfer(box, size, suffix):
    a = box.member("a").create()
    fill(a, 24)
    start_writers(a, 16 if size < MB else 2, size, suffix)
    b, _, joining = begin_join(box, a, 12 * MB)
    b.get(joining)
    assert b.one("SELECT role FROM dust_members WHERE is_self") == "voter"
    done = stop_writers(a)
    assert metric(a, "transfers_sent") == 1
    assert metric(a, "throttled_ms") > 0
    box.same_files(a, b)
    assert b.one("SELECT sum(n) FROM hot") == done


def test_a_slow_member_that_was_down_catches_up(box):
    a, b = box.cluster(2)
    fill(a, 1)
    c, tap, joining = begin_join(box, a, None)
    c.get(joining)
    box.led_by(a, b, c)
    c.kill9()
    start_writers(b)
    before = metric(a, "log_bytes_written")
    wait_until("it has missed much", lambda: metric(a, "log_bytes_written") > before + 24 * MB, 60)
    tap.rate = 8 * MB
    c.restart()
    wait_until("the writers are slowed", lambda: metric(a, "throttled_ms") > 0)
    wait_until("it has caught up", lambda: a.one("SELECT lag FROM dust_members WHERE address = ?", tap.address) < 400,
               60)
    done = stop_writers(b)
    tap.rate = None
    box.same_files(a, b, c)
    assert c.one("SELECT sum(n) FROM hot") == done


@pytest.mark.parametrize("fault", ["kill9", "freeze"])
def test_a_joiner_that_stops_releases_the_writers(box, fault):
    a = box.member("a").create()
    fill(a, 24)
    start_writers(a)
    b, _, _ = begin_join(box, a, MB)
    wait_until("the writers are slowed", lambda: metric(a, "throttled_ms") > 0)
    getattr(b, fault)()
    seen = {"throttled_ms": -1}

    def runs_freely():
        if metric(a, "throttled_ms") != seen["throttled_ms"]:
            seen.update(throttled_ms=metric(a, "throttled_ms"), commits=metric(a, "commits"))
        return metric(a, "commits") > seen["commits"] + 1000

    wait_until("1,000 commits without being slowed", runs_freely)
    stop_writers(a)


@pytest.mark.long
def test_a_transfer_outlives_the_log(box):
    """Large transactions with a short timeout cannot be slowed enough. No page is sent twice all the same."""
    a = box.member("a")
    a.open("file:%s?vfs=dust&bind=%s&timeout=1000&election=500" % (a.path, a.address), uri=True)
    fill(a, 0)
    a.sql("INSERT INTO large VALUES(printf('%.*c', ?, 'Z'))", 48 * MB)
    a.sql("UPDATE hot SET x = randomblob(10000000) WHERE id = 0")
    b, tap, joining = begin_join(box, a, MB // 2, "standby")

    def pages_sent():
        return sum(body.count(b"Z" * 4000) for tape in tap.recorded for body in bodies(bytes(tape)))

    wait_until("the transfer is under way", lambda: pages_sent() > 200)
    snapshot = a.status()["snapshot_index"]
    while a.status()["snapshot_index"] == snapshot:
        a.sql("UPDATE hot SET x = randomblob(10000000) WHERE id = 0")
    sent = pages_sent()
    wait_until("the leader has offered its newer snapshot", lambda: pages_sent() > sent + 400)
    assert metric(a, "transfers_sent") == 1
    tap.rate = None
    b.get(joining)
    box.same_files(a, b)
    assert metric(a, "transfers_sent") == 2
