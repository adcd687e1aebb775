"""A member that is cut off says so, and does not blame the writer or the lock holder that it last knew of."""
import contextlib
import os
import socket
import threading

import pytest

import tool
from cluster import SLOW, address, wait_until
from services import Service, is_ready

CUT_OFF = "cannot reach the leader or a majority"


class Relay:
    """Forwards connections to `target`. While `is_open` is clear, nothing passes."""

    def __init__(self, target):
        host, port = target.split(":")
        self.target, self.server = (host, int(port)), socket.create_server(("127.0.0.1", 0))
        self.address = "127.0.0.1:%d" % self.server.getsockname()[1]
        self.is_open = threading.Event()
        self.is_open.set()
        threading.Thread(target=self.accept, daemon=True).start()

    def accept(self):
        with contextlib.suppress(OSError):
            while True:
                threading.Thread(target=self.connect, args=[self.server.accept()[0]], daemon=True).start()

    def connect(self, near):
        with contextlib.suppress(OSError), near, socket.create_connection(self.target) as far:
            back = threading.Thread(target=self.copy, args=[far, near], daemon=True)
            back.start()
            self.copy(near, far)
            back.join()

    def copy(self, source, sink):
        with contextlib.suppress(OSError):
            while data := source.recv(65536):
                self.is_open.wait()
                sink.sendall(data)
        with contextlib.suppress(OSError):
            sink.shutdown(socket.SHUT_RDWR)

    def close(self):
        self.is_open.set()
        self.server.shutdown(socket.SHUT_RDWR)
        self.server.close()


def status(worker):
    return dict(worker.sql("SELECT name, value FROM dust_status"))


@pytest.mark.parametrize("lost", ["to the leader", "from the leader"])
def test_a_member_that_is_cut_off_blames_nobody(box, lost):
    paths, binds = [box.path("a.db"), box.path("b.db")], [address(), address()]
    with contextlib.closing(Relay(binds[0])) as to_a, contextlib.closing(Relay(binds[1])) as to_b:
        Service(box, "run", "--db", paths[0], "--bind", binds[0], "--advertise", to_a.address, "--lock", "job",
                "--", "sleep", "600")
        wait_until("it has the lock", lambda: is_ready(paths[0], "--lock", "job"))
        cut = Service(box, "serve", paths[1], "--bind", binds[1], "--advertise", to_b.address, "--join", to_a.address,
                      "--role", "standby").up()
        writer, waiter = box.worker("writer"), box.worker("waiter")
        writer.open(paths[0])
        writer.sql("CREATE TABLE t(v)")
        waiter.open(paths[1])
        waiter.sql("INSERT INTO t VALUES(1)")
        waiter.sql("PRAGMA busy_timeout = 100")
        writer.sql("INSERT INTO t VALUES(2)")
        wait_until("it knows the writer", lambda: status(waiter)["turn_holder"] == 1)
        assert "member 1 holds the lock" in tool.run("ready", paths[1], "--lock", "job", code=1)

        relay = to_a if lost == "to the leader" else to_b
        relay.is_open.clear()
        wait_until("it notices", lambda: CUT_OFF in status(waiter).get("cut_off", ""))
        assert waiter.error("INSERT INTO t VALUES(3)").name == "SQLITE_BUSY"
        seen = status(waiter)
        assert CUT_OFF in seen["connection_error"] and "is writing" not in seen["connection_error"]
        assert seen["turn_holder"] == 0
        assert CUT_OFF in tool.run("ready", paths[1], "--lock", "job", code=1)
        assert "majority of the voters" in tool.run("doctor", paths[1], code=None)
        cut.says("warning: this member " + CUT_OFF)

        relay.is_open.set()
        wait_until("it is back", lambda: "cut_off" not in status(waiter))


def test_a_member_that_hears_nothing_does_not_keep_the_lease_of_an_added_database(box):
    """It repeats its request for the lease unasked, and the leader's demand to give it back does not reach it."""
    folders, binds = [box.path("a"), box.path("b")], [address(), address()]
    for folder in folders:
        os.mkdir(folder)
    with contextlib.closing(Relay(binds[1])) as to_b:
        Service(box, "serve", folders[0], "--bind", binds[0]).up()
        Service(box, "serve", folders[1], "--bind", binds[1], "--advertise", to_b.address, "--join", binds[0],
                "--role", "standby").up()
        writer, holder = box.worker("writer"), box.worker("holder")
        writer.open(folders[0] + "/x.db", timeout=20 * SLOW)
        writer.sql("CREATE TABLE t(v)")
        holder.open(folders[1] + "/x.db")
        holder.sql("BEGIN IMMEDIATE")
        to_b.is_open.clear()
        writer.sql("INSERT INTO t VALUES(1)")
