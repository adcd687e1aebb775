"""What a data request commits and what it reports, when statements fail or control the transaction themselves."""
import concurrent.futures

import pytest

from api import Server

DUPLICATE = {"error": "UNIQUE constraint failed: t.id"}
ROLLED_BACK = {"error": "the transaction was rolled back"}
ENDLESS = "WITH RECURSIVE n(i) AS (SELECT 100 UNION ALL SELECT i + 1 FROM n) "


@pytest.fixture
def db(server):
    server.execute("CREATE TABLE t(id INTEGER PRIMARY KEY)")
    return server


def insert(n, how=""):
    return "INSERT %s INTO t VALUES(%s)" % (how, n)


def inserted(n):
    return {"last_insert_id": n, "rows_affected": 1}


def ids(server):
    return [n for n, in server.rows("SELECT id FROM t")]


def commits(server):
    return server.rows("SELECT count(*) FROM dust_log WHERE kind = 'transaction'")[0][0]


@pytest.mark.parametrize("route", ["/db/execute", "/db/request"])
def test_with_transaction_it_is_all_or_nothing(db, route):
    conflicts = [insert(1), insert(1, "OR FAIL"), insert(1, "OR ROLLBACK")]
    for bad in conflicts + ["nonsense", "SELECT * FROM missing", "COMMIT", "BEGIN"]:
        results = db.post(route + "?transaction", [insert(1), bad, insert(2)]).results
        assert len(results) == 2 and results[0] == inserted(1) and list(results[1]) == ["error"], bad
        assert ids(db) == []
    db.post(route + "?transaction", [insert(1), "SAVEPOINT s", insert(2), "ROLLBACK TO s", insert(3)])
    assert ids(db) == [1, 3]


@pytest.mark.short
def test_without_it_the_rest_still_runs_in_one_commit(db):
    before = commits(db)
    results = db.post("/db/execute", [
        insert(1), insert(1), "nonsense", insert("2), (1"), insert("3), (1", "OR FAIL"),
        insert("4), ('x'", "OR IGNORE"), "%s; %s; %s" % (insert(5), insert(1), insert(6)), insert(7)]).results
    assert results == [inserted(1), DUPLICATE, {"error": 'near "nonsense": syntax error'}, DUPLICATE, DUPLICATE,
                       {"error": "datatype mismatch"}, DUPLICATE, inserted(7)]
    assert ids(db) == [1, 3, 5, 7] and commits(db) == before + 1
    assert db.post("/db/execute", [insert(1)]).results == [DUPLICATE]
    assert db.post("/db/execute", [insert("8), ('x'", "OR IGNORE")]).results == [{"error": "datatype mismatch"}]
    assert ids(db) == [1, 3, 5, 7]


def test_a_statement_that_keeps_its_row_and_fails_runs_once(db):
    db.execute("CREATE TRIGGER f AFTER INSERT ON t BEGIN SELECT RAISE(FAIL, 'no'); END")
    assert db.post("/db/execute", [insert("NULL")]).results == [{"error": "no"}] and ids(db) == [1]


def test_a_rollback_by_one_statement_loses_no_other(db):
    again = insert(1, "OR ROLLBACK")
    assert db.post("/db/execute", [insert(1), again, insert(2), again, again, insert(3)]).results == [
        inserted(1), DUPLICATE, inserted(2), DUPLICATE, DUPLICATE, inserted(3)]
    assert ids(db) == [1, 2, 3]


def test_statements_that_cannot_be_in_a_transaction(db):
    db.execute(insert(1), "VACUUM", "%s; VACUUM; %s" % (insert(2), insert(3)), "CREATE TABLE c(p REFERENCES t)")
    results = db.post("/db/execute", [insert(4), "PRAGMA foreign_keys = ON", "INSERT INTO c VALUES(9)"]).results
    assert results[2] == {"error": "FOREIGN KEY constraint failed"} and ids(db) == [1, 2, 3, 4]
    db.execute("INSERT INTO c VALUES(9)")


def test_deferred_foreign_keys(box):
    db = Server(box, flags=["--http-foreign-keys"]).up()
    db.execute("CREATE TABLE t(id INTEGER PRIMARY KEY, p REFERENCES t DEFERRABLE INITIALLY DEFERRED)")
    failed = "FOREIGN KEY constraint failed"
    orphan = insert("2, 9") + " RETURNING id"
    assert db.post("/db/execute", [orphan, insert("1, NULL"), orphan, insert("3, 1")]).results == [
        {"error": failed}, inserted(1), {"error": failed}, inserted(3)]
    assert db.post("/db/execute", [insert("2, 9")]).results == [{"error": failed}]
    assert db.post("/db/execute?transaction", [insert("4, 1"), orphan]).json == {"results": [], "error": failed}
    assert ids(db) == [1, 3]
    db.execute(orphan, insert("9, NULL"), params="transaction")
    assert ids(db) == [1, 2, 3, 9]


def test_the_clients_own_transaction(db):
    db.execute(insert(1), "BEGIN", insert(2), "COMMIT", "BEGIN; %s; ROLLBACK" % insert(3),
               "SAVEPOINT s", insert(4), "RELEASE s")
    assert ids(db) == [1, 2, 4]

    r = db.post("/db/execute", [insert(5), "BEGIN", insert(6), insert(1), "", insert(7)]).json
    assert r["results"] == [inserted(5), ROLLED_BACK, ROLLED_BACK, DUPLICATE, ROLLED_BACK]
    assert "left a transaction open" in r["error"]
    r = db.post("/db/execute", ["BEGIN; %s; %s; COMMIT" % (insert(6), insert(1))]).json
    assert r["results"] == [DUPLICATE] and "left a transaction open" in r["error"]
    r = db.post("/db/execute", ["BEGIN", insert(6), insert(1, "OR ROLLBACK"), insert(7), "COMMIT"]).json
    assert r["results"] == [ROLLED_BACK, ROLLED_BACK, DUPLICATE] and "were not run" in r["error"]
    assert db.post("/db/execute", ["COMMIT"]).results == [{"error": "cannot commit - no transaction is active"}]
    assert ids(db) == [1, 2, 4, 5]


def test_large_results_of_a_failed_statement_are_dropped(db):
    big = ENDLESS + "SELECT iif(i < 5000, hex(zeroblob(100)), abs(-9223372036854775807 - (i > 0))) FROM n"
    results = db.post(
        "/db/request", [insert(1), big, ENDLESS + "SELECT i FROM n LIMIT 50000", insert(1, "OR ROLLBACK")]).results
    assert results[:2] == [inserted(1), {"error": "integer overflow"}] and results[3] == DUPLICATE
    assert results[2]["values"] == [[i] for i in range(100, 50100)] and ids(db) == [1]


def test_time_limits(box):
    db = Server(box, flags=["--http-statement-timeout", 500]).up()
    db.execute("CREATE TABLE t(id INTEGER PRIMARY KEY)")
    read, write = ENDLESS + "SELECT count(*) FROM n", ENDLESS + "INSERT INTO t SELECT count(*) FROM n"
    for params in "db_timeout=50ms", "db_timeout=1h", "level=none":
        assert db.post("/db/query?" + params, [read, "SELECT 1"]).results == [
            {"error": "query timeout"}, {"columns": ["1"], "types": ["integer"], "values": [[1]]}]
    result, = db.post("/db/query?db_timeout=100ms", [ENDLESS + "SELECT i FROM n"]).results
    assert result["error"] == "query timeout"
    late = {"error": "execute timeout"}
    assert db.post("/db/execute", [insert(1), write, insert(2), write]).results == [
        inserted(1), late, inserted(2), late]
    assert db.post("/db/execute?transaction", [insert(3), write]).results == [inserted(3), late]
    assert db.post("/db/execute", [insert("(%s)" % read)]).results == [late]
    assert ids(db) == [1, 2]


def test_the_wait_for_the_write_lock(db, box):
    other = box.worker()
    other.open(db.path)
    other.sql("BEGIN IMMEDIATE")
    with concurrent.futures.ThreadPoolExecutor() as pool:
        patient = pool.submit(db.execute, insert(1), params="db_timeout=200ms")
        r = db.post("/db/execute?timeout=1s", [insert(2)]).json
        assert r["results"] == [] and "write lock" in r["error"]
        other.sql("COMMIT")
        assert patient.result() == [inserted(1)]
    assert ids(db) == [1]


def test_concurrent_requests_are_isolated(db):
    def client(_):
        c, mine = db.connect(), []
        for _ in range(20):
            first, top, second = db.post(
                "/db/request", [insert("NULL"), "SELECT max(id) FROM t", insert("NULL")], connection=c).results
            assert top["values"] == [[first["last_insert_id"]]] and second == inserted(first["last_insert_id"] + 1)
            single, = db.execute(insert("NULL"), connection=c)
            assert "rows_affected" not in db.execute("DELETE FROM t WHERE 0", connection=c)[0]
            mine += [x["last_insert_id"] for x in (first, second, single)]
        c.close()
        return mine

    with concurrent.futures.ThreadPoolExecutor(8) as pool:
        assert sorted(sum(pool.map(client, range(8)), [])) == ids(db) == list(range(1, 481))
