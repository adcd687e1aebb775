"""The parameters `bail` and `request_id`, and the statements that a request leaves in the log."""
import pytest

pytestmark = pytest.mark.rest

LAST = "SELECT statements FROM dust_log WHERE kind = 'transaction' ORDER BY idx DESC LIMIT 1"


@pytest.fixture
def server(server):
    server.execute("CREATE TABLE t(a UNIQUE)")
    return server


def insert(*values):
    return ["INSERT INTO t VALUES(%s)" % value for value in values]


def test_bail_keeps_what_came_before_the_error(server):
    results = server.post("/db/execute?bail", insert(1, 1, 2)).results
    assert ["error" in result for result in results] == [False, True]
    assert server.rows("SELECT a FROM t") == [[1]]


def test_only_bail_rolls_back_the_requests_own_transaction(server):
    script = ["BEGIN", *insert(1, 1, 2), "COMMIT"]
    assert "rolled back" in server.post("/db/execute?bail", script).json["error"]
    assert server.rows("SELECT a FROM t") == []
    assert len(server.post("/db/execute", script).results) == 5
    assert server.rows("SELECT a FROM t") == [[1], [2]]


def test_a_request_id_is_taken_once(server):
    for route, id_, status in [("execute", "a", 200), ("execute", "a", 409), ("request", "a", 409),
                               ("request", "b", 200), ("execute", "", 400), ("execute", "x" * 65, 400)]:
        assert server.post(f"/db/{route}?request_id={id_}", insert("NULL")).status == status
    assert server.rows("SELECT count(*) FROM t") == [[2]]


def test_failed_statements_are_not_recorded(server):
    server.execute("CREATE TABLE u(a)", "INSERT INTO u VALUES(1), (1)")
    server.post("/db/execute", [*insert(1, 1, "json('{')"), "CREATE UNIQUE INDEX i ON u(a)", *insert(2)])
    assert server.rows(LAST) == [["\n".join(insert(1, 2))]]
    server.execute("CREATE TRIGGER r BEFORE INSERT ON t BEGIN INSERT INTO u VALUES(2); END")
    server.post("/db/execute", insert(3, 3))
    assert server.rows(LAST) == [["\n".join([*insert(3, 3), "/* the statement above failed */"])]]
