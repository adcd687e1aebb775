"""A receiver with a limit on the size of a request. It drops the indexes that it has had."""
import contextlib

import pytest

from cluster import wait_until
from feeds import Node, cluster_of
from receiver import Receiver, await_position, findings, holder_of, insert, lines

TABLE = "CREATE TABLE t(id INTEGER PRIMARY KEY, v)"
TEXT = '"},{\\'


@pytest.fixture
def receiver():
    with contextlib.closing(Receiver()) as r:
        yield r


def sender(box, receiver):
    node = Node(box, "a", "--webhook", receiver.url)
    node.script(TABLE)
    return node


def insert_many(node, first, last):
    return node.script(f"""WITH RECURSIVE n(i) AS (SELECT {first} UNION ALL SELECT i + 1 FROM n WHERE i < {last})
                           INSERT INTO t SELECT i, '{TEXT}' FROM n""")


@pytest.mark.parametrize("refusal", [413, 400, 500, "reset"])
def test_a_large_transaction_comes_in_parts_and_the_size_is_learned(box, receiver, refusal):
    receiver.answer = lambda request: refusal if request.size > 100_000 else 200
    receiver.hangs_up_above = 100_000 if refusal == "reset" else float("inf")
    node = sender(box, receiver)
    insert(node, 1)
    index = insert_many(node, 2, 8000)
    assert receiver.await_id(8000) == list(range(1, 8001))
    parts = receiver.messages[1:]
    assert [(p["transaction"], p["part"], p["more"]) for p in parts] == [
        (index, i + 1, i + 1 < len(parts)) for i in range(len(parts))]
    assert all(p["offset"] == p["events"][0]["new_row_id"] - 2 for p in parts) and parts[-1]["index"] == index
    assert all(event["after"]["v"] == TEXT for event in receiver.events()[1:])

    before = len(receiver.requests)
    insert_many(node, 8001, 16000)
    insert(node, 16001)
    assert receiver.await_id(16001) == list(range(1, 16002)) and not receiver.errors()
    assert {request.status for request in receiver.requests[before:]} == {200}
    assert "part" not in receiver.messages[-1]
    assert refusal != 413 or not lines(node, "error:")


def test_a_large_request_that_times_out_is_split(box, receiver):
    receiver.answer = lambda request: receiver.hold(request) if request.size > 100_000 else 200
    insert_many(sender(box, receiver), 1, 3000)
    assert receiver.await_id(3000) == list(range(1, 3001))


def test_a_receiver_that_was_failing_for_every_size_gets_the_transaction_whole(box, receiver):
    def answer(request):
        return 200 if request.size > 20_000 and any(r.size <= 4096 for r in receiver.requests) else 500
    receiver.answer = answer
    insert_many(sender(box, receiver), 1, 400)
    assert receiver.await_id(400) == list(range(1, 401)) and len(receiver.messages) == 1


@pytest.mark.parametrize("fails_without_rows", [True, False])
def test_a_passing_failure_splits_nothing(box, receiver, fails_without_rows):
    def answer(request):
        is_down = sum(bool(r.indexes) for r in receiver.requests) <= 2
        return 500 if is_down and (request.indexes or fails_without_rows) else 200
    receiver.answer = answer
    index = insert_many(sender(box, receiver), 1, 400)
    assert receiver.await_id(400) == list(range(1, 401))
    assert {i for request in receiver.requests for i in request.indexes} == {index}


def test_a_transaction_that_fits_comes_whole_after_one_that_did_not(box, receiver):
    """A member that has not learned the limit would send it whole too."""
    receiver.answer = lambda request: 413 if request.size > 30_000 else 200
    node = sender(box, receiver)
    insert_many(node, 1, 450)
    receiver.await_id(450)
    insert_many(node, 451, 750)
    assert receiver.await_id(750) == list(range(1, 751))
    assert "part" in receiver.messages[0] and len(receiver.messages[-1]["events"]) == 300


def test_a_receiver_that_takes_only_whole_indexes_is_told_of_the_split(box, receiver):
    receiver.answer = lambda request: (413 if request.size > 10_000 else
                                       400 if any(isinstance(i, float) for i in request.indexes) else 200)
    node = sender(box, receiver)
    index = insert_many(node, 1, 200)
    insert(node, 201)
    receiver.await_id(201)
    assert receiver.messages[0]["index"] == index and receiver.events()[0]["reason"] == "split"
    assert [event["new_row_id"] for request in receiver.requests if request.status == 200
            for message in request.envelope["payload"] for event in message["events"]
            if "error" not in event] == list(range(1, 202))


@pytest.mark.short
def test_a_row_that_is_too_large_is_named_and_left_out(box, receiver):
    receiver.answer = lambda request: 413 if request.size > 50_000 else 200
    node = sender(box, receiver)
    node.script("INSERT INTO t VALUES(1, 1), (2, randomblob(100000)), (3, randomblob(30000)), (4, 1)")
    insert(node, 5, size=100_000)
    insert(node, 6)
    assert receiver.await_id(6) == [1, 2, 3, 4, 5, 6]
    assert [(e["table"], e["op"], e["reason"], e["new_row_id"]) for e in receiver.events() if "after" not in e] == [
        ("t", "UNKNOWN", "row_too_large", 2), ("t", "UNKNOWN", "row_too_large", 5)]
    node.serve.says("has left out a row")
    assert wait_until("a finding", lambda: findings(node).get("webhook_loss"))["level"] == "warning"


def test_no_row_is_left_out_for_a_receiver_that_refuses_everything(box, receiver):
    receiver.answer = lambda request: 413
    node = sender(box, receiver)
    insert(node, 1, size=2000)
    wait_until("a finding", lambda: findings(node).get("webhook_failing"))
    receiver.answer = lambda request: 200
    assert receiver.await_id(1) == [1] and not receiver.errors()


def test_another_member_completes_a_transaction_with_other_cuts(box, receiver):
    nodes = cluster_of(box, "--webhook", receiver.url)
    holder = holder_of(nodes)
    receiver.answer = lambda request: 413 if request.size > 50_000 else 503 if len(receiver.messages) >= 2 else 200
    await_position(nodes, holder.script(TABLE))
    insert_many(holder, 1, 3000)
    wait_until("two parts", lambda: len(receiver.messages) >= 2)
    holder.kill()
    receiver.answer = lambda request: 413 if request.size > 20_000 else 200
    assert receiver.await_id(3000) == list(range(1, 3001)) and len(receiver.senders()) >= 2
    assert receiver.errors() == []
    assert len({(message["index"], event["new_row_id"]) for request in receiver.requests if request.size <= 50_000
                for message in request.envelope["payload"] for event in message["events"]}) == 3000
