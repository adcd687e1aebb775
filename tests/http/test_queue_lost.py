"""A stop that loses queued writes says so, in the log and in its exit code."""
import subprocess

import pytest

from api import DUST, start_cluster
from cluster import child_env, wait_until

INSERT = ["INSERT INTO t VALUES(1)"]


def queue_three(server):
    for _ in range(3):
        assert server.post("/db/execute?queue", INSERT).status == 200


def assert_lost(server, code):
    assert code == 7, server.log()
    wait_until("the loss is logged", lambda: "error: 3 queued requests" in server.log())
    assert server.log().count("error: 3 queued requests") == 1


def test_without_a_leader(box):
    a, b = start_cluster(box, 2)
    b.execute("CREATE TABLE t(a)")
    a.kill9()
    queue_three(b)
    assert_lost(b, b.stop())


@pytest.mark.parametrize("then", ["stop", "leave"])
def test_behind_the_write_lock(box, then):
    a, b = start_cluster(box, 2)
    b.execute("CREATE TABLE t(a)")
    holder = box.worker()
    holder.open(a.path)
    holder.sql("BEGIN IMMEDIATE")
    queue_three(b)
    if then == "leave":
        subprocess.run([DUST, "leave", b.path], env=child_env(), check=True, timeout=60)
    assert_lost(b, b.stop() if then == "stop" else b.p.wait(60))


def test_an_empty_queue_is_no_loss_without_a_leader(box):
    a, b = start_cluster(box, 2)
    b.execute("CREATE TABLE t(a)")
    assert b.post("/db/execute?queue&wait", INSERT).status == 200
    a.kill9()
    assert b.stop() == 0 and "queued" not in b.log()
