"""A PRAGMA ends with its request, so one that stands alone does nothing."""
import pytest

from api import Server
from cluster import wait_until

OFF = "PRAGMA foreign_keys = OFF"
REBUILD = ["CREATE TABLE new(id INTEGER PRIMARY KEY)", "INSERT INTO new SELECT * FROM users", "DROP TABLE users",
           "ALTER TABLE new RENAME TO users"]


@pytest.fixture
def keyed(box):
    server = Server(box, flags=["--http-foreign-keys"]).up()
    server.execute("CREATE TABLE users(id INTEGER PRIMARY KEY)", "INSERT INTO users VALUES(1)",
                   "CREATE TABLE orders(user REFERENCES users ON DELETE CASCADE)", "INSERT INTO orders VALUES(1)")
    return server


def assert_refused(response, words, items=1):
    """Some clients read only the results, and others only the request's error."""
    answer = response.json
    assert response.status == 200 and words in answer.get("error", ""), answer
    assert answer["results"] == [{"error": answer["error"]}] * items


@pytest.mark.short
def test_turning_foreign_keys_off_alone_is_an_error(keyed):
    for sql in [OFF, "pragma FOREIGN_KEYS=0;", "/* a */ PRAGMA main.foreign_keys('no') -- b", 'PRAGMA "foreign_keys"=f',
                "PRAGMA foreign_keys = -1", "PRAGMA foreign_keys = 0x0", OFF + "; PRAGMA legacy_alter_table = 1",
                "PRAGMA foreign_keys = ON; " + OFF, "DELETE FROM orders; " + OFF]:
        for route in ("/db/execute", "/db/request", "/db/query", "/db/execute?queue", "/db/execute?transaction"):
            assert_refused(keyed.post(route, [sql]), "same request")
    assert_refused(keyed.post("/db/execute", ["DELETE FROM orders", OFF, "", "-- end"]), "same request", 4)
    assert_refused(keyed.post("/db/execute", OFF, headers={"Content-Type": "text/plain"}), "same request")
    assert_refused(keyed.get("/db/query?q=PRAGMA+foreign_keys%3D0"), "same request")
    statements = [{"sql": OFF, "parameters": []}]
    hqt = keyed.post("/db/execute", {"request": {"transaction": False, "statements": statements}})
    assert hqt.status == 400 and "same request" in hqt.text
    assert keyed.rows("SELECT * FROM orders") == [[1]]


def test_foreign_keys_cannot_be_turned_off_in_the_requests_transaction(keyed):
    assert_refused(keyed.post("/db/execute?transaction", [OFF, *REBUILD]), "`transaction`", 5)
    assert keyed.rows("SELECT * FROM orders") == [[1]]


def test_foreign_keys_are_off_for_the_rest_of_a_request(keyed):
    keyed.execute(OFF, *REBUILD)
    keyed.execute(OFF, "BEGIN", *REBUILD, "COMMIT", "PRAGMA foreign_keys = ON")
    keyed.execute(";".join([OFF, *REBUILD]))
    assert keyed.post("/db/request", [OFF, "PRAGMA foreign_keys"]).results[1]["values"] == [[0]]
    for value in ("ON", "1", "'yes'", "True", "+2", "0x1"):
        keyed.execute("PRAGMA foreign_keys = " + value)
    keyed.execute(["INSERT INTO users SELECT 2 WHERE ? != '; %s'" % OFF, OFF])
    assert keyed.rows("SELECT * FROM orders") == [[1]]
    assert "PRAGMA" not in keyed.log()


def test_other_lone_pragmas_keep_their_answer_and_are_logged_once(server):
    server.execute("CREATE TABLE t(x)")
    for _ in range(3):
        server.execute("PRAGMA foreign_keys = ON", "PRAGMA main.CACHE_SIZE = 100")
        server.execute("PRAGMA cache_size(200)")
        assert server.rows("PRAGMA secure_delete = 1") == [[1]]
    for sql in [OFF, "PRAGMA user_version = 2", "PRAGMA table_info(t)", "PRAGMA optimize(2)", "PRAGMA page_size",
                "PRAGMA recursive_triggers = 1; INSERT INTO t VALUES(1); PRAGMA recursive_triggers = 0"]:
        server.execute(sql)
    server.execute("PRAGMA temp_store = 2")
    wait_until("the last one is logged", lambda: "temp_store" in server.log())
    logged = [line.split("PRAGMA ")[1].split()[0] for line in server.log().splitlines() if "PRAGMA" in line]
    assert logged == ["foreign_keys", "cache_size", "secure_delete", "temp_store"]
    assert "--http-foreign-keys" in server.log()
