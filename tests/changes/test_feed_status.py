"""A feed and a webhook publish their status in start records."""
import contextlib
import os
import signal

from archived import Daemon
from cluster import wait_until
from feeds import Node
from receiver import Receiver, insert


def test_status_changes_on_a_full_disk_and_a_growing_lag_writes_nothing(box, small_disk):
    disk = small_disk("small", 96, 1)
    with contextlib.closing(Receiver()) as receiver:
        receiver.answer = lambda request: 500
        a = Node(box, "small/a", "--webhook", receiver.url + "?token=secret")
        b = Node(box, "b", join=a)
        a.script("CREATE TABLE t(id INTEGER PRIMARY KEY, v)")
        insert(a, 1)

        def webhook(node, column):
            return [row[0] for row in node.sql(f"SELECT {column} FROM dust_feeds WHERE kind = 'webhook'")]
        wait_until("it fails", lambda: webhook(b, "status") == [500])
        assert "secret" not in str(b.sql("SELECT * FROM dust_feeds") + b.sql("SELECT status FROM dust_starts"))
        record = a.path + "-dust/started+webhook"
        written, lag_s = os.stat(record).st_mtime_ns, webhook(b, "lag_s")[0]
        wait_until("the lag grows", lambda: webhook(b, "lag_s")[0] >= lag_s + 2)
        assert os.stat(record).st_mtime_ns == written

        with open(os.path.join(disk, "more"), "wb", buffering=0) as filler:
            def fill():
                with contextlib.suppress(OSError):
                    while True:
                        filler.write(bytes(1 << 16))
            fill()
            receiver.answer = lambda request: 502
            wait_until("the new status is known", lambda: fill() or webhook(b, "status") == [502])
            assert os.statvfs(disk).f_bavail == 0


def test_a_feed_that_hangs_is_stopped_and_a_new_host_forgets_it(box):
    node = Node(box, "a")
    node.stop()
    node.start(has_feed=False)
    feed = Daemon(box, "serve", node.path, "--changes")

    def states():
        return [row[0] for row in node.sql("SELECT state FROM dust_feeds")]
    wait_until("it works", lambda: states() == ["working"])
    feed.p.send_signal(signal.SIGSTOP)
    wait_until("it counts as stopped", lambda: states() == ["stopped"])
    feed.p.send_signal(signal.SIGCONT)
    wait_until("it works again", lambda: states() == ["working"])
    feed.kill9()
    node.stop()
    node.start(has_feed=False)
    wait_until("it is forgotten", lambda: states() == [])
