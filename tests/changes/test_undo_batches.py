"""HTTP requests that were committed together are undone only with --all-requests."""
import concurrent.futures
import itertools

import pytest

from archived import attempt, dust, history, refused
from cluster import Worker, wait_until
from event_streams import Server


def archived_server(box, *flags):
    server, url = Server(box, flags=flags), "file://" + box.path("archive")
    wait_until("it is ready", lambda: attempt("ready", server.path).returncode == 0 and "HTTP API" in server.log())
    server.execute("CREATE TABLE orders(x)", "CREATE TABLE payments(x)", "INSERT INTO orders VALUES(1)")
    dust("archive", server.path, "--to", url, "--once")
    return server, url


@pytest.mark.short("text")
@pytest.mark.parametrize("statements", ["text", "off"])
def test_queued_requests(box, statements):
    server, url = archived_server(box, "--statements", statements)
    holder = Worker(box, "holder")
    holder.open(server.path)
    holder.sql("BEGIN IMMEDIATE")
    for sql in ("CREATE TABLE alone(x)", "INSERT INTO payments VALUES(1)", "DELETE FROM orders",
                f"INSERT INTO payments VALUES('{'x' * 9000}')"):
        assert server.post("/db/execute?queue", [sql]).status == 200
    holder.sql("ROLLBACK")
    assert server.post("/db/execute?queue&wait", ["DROP TABLE alone"]).status == 200
    dust("archive", server.path, "--to", url, "--once")
    batch, = history(url, "--table", "orders")
    assert batch["statements"].startswith("/* dust batch of 3 requests */")

    undo = "undo", server.path, "--archive", url
    for choice in [["--index", batch["index"]]] + [["delete from orders"]] * (statements == "text"):
        assert "holds 3 HTTP requests" in attempt(*undo, *choice).stderr
        said = refused(*undo, *choice, "--apply")
        assert "add --all-requests" in said and "payments: 0 to insert, 0 to update, 2 to delete" in said
        done = attempt(*undo, *choice, "--sql")
        assert done.returncode == 1 and "add --all-requests" in done.stderr
        assert all(line.startswith("--") for line in done.stdout.splitlines())
    assert server.rows("SELECT count(*) FROM payments") == [[2]]
    said = attempt("restore", url, box.path("new.db"), "--before", "delete from orders").stderr
    assert ("holds 3 HTTP requests" if statements == "text" else "3 of them have no SQL") in said
    said = dust(*undo, "--since", batch["index"] - 1, "--index", batch["index"])
    assert "1 of them holds several HTTP requests" in said

    dust(*undo, "--index", batch["index"], "--apply", "--all-requests")
    assert server.rows("SELECT x, (SELECT count(*) FROM payments) FROM orders") == [[1, 0]]


def test_combined_inserts(box):
    server, url = archived_server(box)
    numbers = itertools.count()

    def has_combined():
        with concurrent.futures.ThreadPoolExecutor(12) as pool:
            list(pool.map(lambda _: server.execute(f"INSERT INTO payments VALUES({next(numbers)})"), range(48)))
        return server.rows("SELECT 1 FROM dust_log WHERE statements LIKE '%INSERT%INSERT INTO payments%'")
    wait_until("inserts share a transaction", has_combined, 60)
    dust("archive", server.path, "--to", url, "--once")
    rows = history(url, "--table", "payments")
    for row in rows:
        mark = f"/* dust batch of {row['inserts']} requests */" if row["inserts"] > 1 else "INSERT"
        assert row["statements"].startswith(mark)
    shared = max(rows, key=lambda row: row["inserts"])
    said = refused("undo", server.path, "--archive", url, "--index", shared["index"], "--apply")
    assert f"holds {shared['inserts']} HTTP requests" in said
