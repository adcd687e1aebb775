"""A stop that loses queued writes says so, in the log and in its exit code."""
import subprocess

from api import DUST, start_cluster
from cluster import SLOW, child_env, wait_until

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


def queued_behind_the_write_lock(box):
    a, b = start_cluster(box, 2)
    b.execute("CREATE TABLE t(a)")
    holder = box.worker()
    holder.open(a.path)
    holder.sql("BEGIN IMMEDIATE")
    queue_three(b)
    return b, holder


def leave(server):
    return subprocess.Popen([DUST, "leave", server.path], env=child_env(), stderr=subprocess.PIPE, text=True)


def test_behind_the_write_lock(box):
    b, _ = queued_behind_the_write_lock(box)
    assert_lost(b, b.stop())


def test_a_leave_waits_for_the_queue(box):
    b, holder = queued_behind_the_write_lock(box)
    leaving, answers = leave(b), [200] * 3
    wait_until("it queues no more",
               lambda: answers.append(b.post("/db/execute?queue", INSERT).status) or 503 in answers)
    holder.sql("ROLLBACK")
    assert leaving.wait(60 * SLOW) == 0 and b.p.wait(60 * SLOW) == 0
    assert holder.one("SELECT count(*) FROM t") == answers.count(200)


def test_a_leave_is_refused_while_the_queue_is_stuck(box):
    b, holder = queued_behind_the_write_lock(box)
    leaving = leave(b)
    assert "has queued writes" in leaving.communicate(timeout=60 * SLOW)[1] and leaving.returncode == 3
    holder.sql("ROLLBACK")
    assert b.post("/db/execute?queue&wait", INSERT).status == 200
    assert b.stop() == 0


def test_an_empty_queue_is_no_loss_without_a_leader(box):
    a, b = start_cluster(box, 2)
    b.execute("CREATE TABLE t(a)")
    assert b.post("/db/execute?queue&wait", INSERT).status == 200
    a.kill9()
    assert b.stop() == 0 and "queued" not in b.log()
