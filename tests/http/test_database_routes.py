"""Several databases on one server: /NAME/db/…, /databases, and creating and dropping them."""
import concurrent.futures
import gzip
import json
import os
import sqlite3
import urllib.parse

import pytest

from api import Server
from cluster import scaled, wait_until

NO_SCRUB = {"DUST_SCRUB_INTERVAL": "86400000"}  # it would wake the databases


class Database:
    """Server's requests, under a name."""

    execute, rows, get, post = Server.execute, Server.rows, Server.get, Server.post

    def __init__(self, server, name):
        self.server, self.prefix = server, "/" + urllib.parse.quote(name)

    def request(self, method, path, body=None, **how):
        return self.server.request(method, self.prefix + path, body, **how)

    def create(self, **how):
        response = self.request("PUT", "/db", **how)
        assert response.status == 201, response.text
        return self

    def drop(self):
        response = self.request("DELETE", "/db")
        assert response.status == 200, response.text


def serve_directory(box, name="a", **how):
    os.mkdir(box.path(name))
    server = Server(box, name, path=box.path(name + "/.member"), env=NO_SCRUB, **how).up()
    server.dir = box.path(name)
    return server


@pytest.fixture
def server(box):
    return serve_directory(box)


@pytest.fixture
def servers(box):
    first = serve_directory(box)
    everyone = [first] + [serve_directory(box, name, join=first) for name in "bc"]
    wait_until("three voters", lambda: all(s.members().count("voter") == 3 for s in everyone))
    return everyone


def listed(server, **how):
    return {row["name"]: row for row in server.get("/databases", **how).json["databases"]}


def files(server):
    return sorted(name for name in os.listdir(server.dir) if not name.startswith(".member"))


def with_table(server, name):
    db = Database(server, name).create()
    db.execute("CREATE TABLE t(x)")
    return db


def test_each_name_has_its_own_data(server):
    names = ["a.db", "tenants/a.db", "status.db", "db", "x/db/query", "console", "sp ace+?#%é\"<b>.db"]
    for name in names:
        with_table(server, name).execute(["INSERT INTO t VALUES(?)", name])
    for name in names:
        db = Database(server, name)
        assert db.rows("SELECT x FROM t") == [[name]]
        results = db.post("/db/request", ["INSERT INTO t VALUES(2)", "SELECT count(*) FROM t"]).results
        assert results[1]["values"] == [[2]]
        assert os.path.isfile(os.path.join(server.dir, name))
    assert list(listed(server)) == sorted(names)
    assert server.get("/tenants%2Fa.db/db/query?q=SELECT+x+FROM+t").results[0]["values"][0] == ["tenants/a.db"]
    assert Database(server, "a.db").request("PUT", "/db").status == 200
    assert Database(server, "a.db").rows("SELECT count(*) FROM t") == [[2]]


def test_the_first_database_has_its_name_too(box):
    server = Server(box).up()
    server.execute("CREATE TABLE t(x)", "INSERT INTO t VALUES(1)")
    assert Database(server, "a.db").rows("SELECT x FROM t") == [[1]]
    assert [(name, row["id"]) for name, row in listed(server).items()] == [("a.db", 0)]
    assert server.request("DELETE", "/a.db/db").status == 409
    refused = server.request("PUT", "/b.db/db")
    assert (refused.status, "dust serve DIR" in refused.text, os.path.exists(box.path("b.db"))) == (403, True, False)

    program = box.worker("program")
    program.open("file:%s?member=%s" % (box.path("b.db"), server.path), uri=True)
    program.script("CREATE TABLE t(x); INSERT INTO t VALUES(2)")
    assert (server.rows("SELECT x FROM t"), Database(server, "b.db").rows("SELECT x FROM t")) == ([[1]], [[2]])


def test_a_directory_has_no_database_without_a_name(box, server):
    for route in ("/db/execute", "/db/execute?queue", "/db/request", "/db/query", "/db/load", "/boot"):
        response = server.post(route, ["CREATE TABLE t(x)"])
        assert (response.status, "must name a database" in response.text) == (404, True), route
    assert server.get("/db/backup").status == 404
    assert server.post("/.member/db/execute", ["CREATE TABLE t(x)"]).status == 400
    assert [server.get(route).status for route in ("/status", "/nodes", "/readyz", "/metrics")] == [200] * 4
    program = box.worker("program")
    program.open(server.path)
    assert (program.sql("SELECT * FROM sqlite_master"), listed(server)) == ([], {})


def test_an_unknown_name_creates_and_imports_nothing(server):
    plain = os.path.join(server.dir, "plain.db")
    sqlite3.connect(plain).execute("CREATE TABLE secret(x)").connection.close()
    before = open(plain, "rb").read()
    for db in (Database(server, "typo.db"), Database(server, "new/typo.db"), Database(server, "plain.db")):
        responses = [db.post(route, ["SELECT 1"])
                     for route in ("/db/execute", "/db/execute?queue", "/db/query", "/db/load")]
        responses += [db.get(route) for route in ("/db/backup", "/status", "/nodes", "/readyz", "/db/query?level=none")]
        responses.append(db.request("DELETE", "/db"))
        assert {(r.status, "there is no database" in r.text) for r in responses} == {(404, True)}
    assert server.request("PUT", "/plain.db/db").status == 409
    assert (files(server), listed(server), open(plain, "rb").read()) == (["plain.db"], {}, before)


def test_bad_names_and_links_are_refused(box, server):
    for name in ("../x.db", "%2E%2E/x.db", "a/./x.db", "/x.db", "a//x.db", "x.db/", "x%0D%0Ay", "x-dust/y", "x-wal",
                 "x-dropped-3", ".member", "x" * 201, "a/" * 8 + "x"):
        assert server.request("PUT", "/%s/db" % name).status == 400, name
        assert server.get("/%s/db/query?q=SELECT+1" % name).status == 400, name
    assert server.request("PUT", "/%FF/db").status == 400
    assert server.request("PUT", "/x/db%00y/db").status == 404
    os.mkdir(box.path("outside"))
    os.symlink(box.path("outside"), os.path.join(server.dir, "folder"))
    os.symlink(box.path("outside/x.db"), os.path.join(server.dir, "link.db"))
    assert [server.request("PUT", path).status for path in ("/folder/x.db/db", "/link.db/db")] == [409, 409]
    assert (files(server), os.listdir(box.path("outside")), listed(server)) == (["folder", "link.db"], [], {})


def test_a_file_that_became_a_link_is_not_followed(box, server):
    db = with_table(server, "a.db")
    wait_until("it sleeps", lambda: listed(server)["a.db"]["state"] == "asleep")
    other = os.path.join(server.dir, "plain.db")
    sqlite3.connect(other).execute("CREATE TABLE secret(x)").connection.close()
    os.unlink(os.path.join(server.dir, "a.db"))
    os.symlink(other, os.path.join(server.dir, "a.db"))
    assert db.get("/db/query?q=SELECT+*+FROM+secret").status == 503
    assert list(listed(server)) == ["a.db"]


def test_permissions(box):
    users = {"admin": ["all"], "reader": ["query"], "loader": ["load"], "remover": ["remove"], "nobody": []}
    with open(box.path("users.json"), "w") as file:
        json.dump([{"username": name, "password": "p", "perms": perms} for name, perms in users.items()], file)
    server = serve_directory(box, flags=["--auth", box.path("users.json")], login="admin:p")
    db = Database(server, "a.db").create(login="loader:p")

    def allowed(method, path):
        return [name for name in list(users)[1:] if server.request(method, path, login=name + ":p").status != 401]
    for name in ("a.db", "unknown.db", ".."):  # the answer does not tell which names exist
        assert allowed("GET", "/%s/db/query?q=SELECT+1" % name) == ["reader"]
        assert allowed("POST", "/%s/db/load" % name) == ["loader"]
        assert allowed("POST", "/%s/db/execute" % name) == allowed("GET", "/%s/status" % name) == []
    assert allowed("GET", "/databases") == ["reader"]
    assert (allowed("PUT", "/a.db/db"), allowed("DELETE", "/a.db/db")) == (["loader"], [])
    assert db.request("DELETE", "/db", headers={"Origin": "http://elsewhere.example"}).status == 403
    assert "cannot administer" in db.post("/db/execute", ["SELECT dust_drop('a.db')"]).results[0]["error"]
    assert list(listed(server)) == ["a.db"]


def test_backup_and_load(server):
    source = with_table(server, "a.db")
    by_file, by_sql = Database(server, "b.db").create(), Database(server, "c.db").create()
    source.execute("INSERT INTO t VALUES('a')")
    assert by_file.post("/db/load", gzip.decompress(source.get("/db/backup?compress").body)).results == []
    assert "error" not in by_sql.post("/db/load", source.get("/db/backup?fmt=sql").body).results[0]
    by_file.execute("INSERT INTO t VALUES('b')")
    assert [db.rows("SELECT x FROM t") for db in (source, by_file, by_sql)] == [[["a"]], [["a"], ["b"]], [["a"]]]
    assert by_sql.post("/boot", by_file.get("/db/backup?vacuum").body).status == 200
    assert by_sql.rows("SELECT x FROM t") == [["a"], ["b"]]


def test_a_base_url_with_a_name(servers):
    with_table(servers[0], "x/a b.db")
    db = Database(servers[1], "x/a b.db")
    db.execute("INSERT INTO t VALUES(1)")  # at once, although another member has created it
    assert db.get("/readyz").status == 200
    assert db.get("/status").json["store"]["sqlite3"]["path"] == os.path.join(servers[1].dir, "x/a b.db")
    urls = {server.url + "/x/a%20b.db" for server in servers}
    wait_until("all URLs have the name",
               lambda: {node.get("api_addr") for node in db.get("/nodes").json.values()} == urls)
    moved = db.post("/db/execute?redirect", ["INSERT INTO t VALUES(2)"])
    assert (moved.status, moved.headers["Location"]) == (301, servers[0].url + "/x/a%20b.db/db/execute?redirect")
    assert Database(servers[2], "x/a b.db").rows("SELECT x FROM t") == [[1]]


def test_a_name_that_is_created_again_is_a_new_database(servers):
    here, there = Database(servers[1], "a.db"), Database(servers[2], "a.db")
    for generation in range(5):
        there.create().execute("CREATE TABLE t(x)")
        id_ = listed(servers[2])["a.db"]["id"]
        wait_until("the other member has it", lambda: listed(servers[1]).get("a.db", {}).get("id") == id_)
        here.execute(["INSERT INTO t VALUES(?)", generation])
        assert here.rows("SELECT x FROM t") == here.rows("SELECT x FROM t", "level=none") == [[generation]]
        there.drop()
        assert there.get("/db/query?q=SELECT+1&level=none").status == 404
    wait_until("the other member has dropped it", lambda: listed(servers[1]) == {})
    wait_until("it has set the file aside", lambda: here.get("/db/query?q=SELECT+1&level=none").status == 404)


def test_concurrent_creates_of_one_name(servers):
    with concurrent.futures.ThreadPoolExecutor(6) as pool:
        responses = list(pool.map(lambda server: server.request("PUT", "/a.db/db"), servers * 2))
    assert {r.status for r in responses} in ({201}, {200, 201}), [r.text for r in responses]
    assert len({listed(server)["a.db"]["id"] for server in servers}) == 1


def test_without_a_leader(servers):
    db = with_table(servers[0], "a.db")
    for server in servers[1:]:
        server.kill9()
    wait_until("it has no leader", lambda: servers[0].get("/status").json["store"]["leader"]["addr"] == "")
    assert db.rows("SELECT count(*) FROM t", "level=none") == [[0]]
    assert (db.get("/status").status, list(listed(servers[0]))) == (200, ["a.db"])
    unknown = Database(servers[0], "b.db")
    assert [unknown.get("/db/query?q=SELECT+1" + more).status for more in ("", "&level=none")] == [503, 404]
    assert (unknown.request("PUT", "/db").status, files(servers[0])) == (503, ["a.db", "a.db-dust"])


def test_a_held_write_lock_stops_only_its_own_database(box, server):
    held, free = with_table(server, "held.db"), with_table(server, "free.db")
    holder = box.worker("holder")
    holder.open(os.path.join(server.dir, "held.db"))
    holder.sql("BEGIN IMMEDIATE")
    held.post("/db/execute?queue", ["INSERT INTO t VALUES('queued')"])
    with concurrent.futures.ThreadPoolExecutor(4) as pool:
        waiting = [pool.submit(held.execute, "INSERT INTO t VALUES('held')") for _ in range(4)]
        wait_until("they wait", lambda: holder.one("SELECT dust_status('turn_waiting')") == 5)
        free.execute("INSERT INTO t VALUES('free')")
        assert free.post("/db/execute?queue&wait&timeout=10s", ["INSERT INTO t VALUES('free')"]).results == []
        assert (free.rows("SELECT x FROM t"), [f.done() for f in waiting]) == ([["free"]] * 2, [False] * 4)
        holder.sql("COMMIT")
    held.post("/db/execute?queue&wait", [])
    assert held.rows("SELECT x, count(*) FROM t GROUP BY x") == [["held", 4], ["queued", 1]]


def test_concurrent_inserts_stay_in_their_database(server):
    dbs = [with_table(server, "%d.db" % i) for i in range(3)]
    with concurrent.futures.ThreadPoolExecutor(18) as pool:
        list(pool.map(lambda i: dbs[i % 3].execute(["INSERT INTO t VALUES(?)", i % 3]), range(600)))
    assert [db.rows("SELECT x, count(*) FROM t GROUP BY x") for db in dbs] == [[[i, 200]] for i in range(3)]


def test_queued_writes_do_not_reach_a_later_database(box, server):
    db = with_table(server, "a.db")
    holder = box.worker("holder")
    holder.open(os.path.join(server.dir, "a.db"))
    holder.sql("BEGIN IMMEDIATE")
    db.post("/db/execute?queue", ["CREATE TABLE late(x)"])
    db.drop()
    db.create()
    wait_until("the queue gives up", lambda: "may not have been written: the database was dropped" in server.log())
    assert db.rows("SELECT name FROM sqlite_master") == []
    assert server.stop() == 0


def test_a_stop_writes_every_queue(server):
    dbs = [with_table(server, "%d.db" % i) for i in range(3)]
    for db in dbs:
        assert db.post("/db/execute?queue", ["INSERT INTO t VALUES(1)"]).status == 200
    assert server.stop() == 0
    server.restart().up()
    assert [db.rows("SELECT x FROM t") for db in dbs] == [[[1]]] * 3


def gauges(server):
    lines = [line.split() for line in server.get("/metrics").text.splitlines() if line.startswith("dust_databases")]
    return {name: int(value) for name, value in lines}


@pytest.mark.long
def test_many_databases_stay_within_the_descriptors_and_fall_asleep(box):
    n = scaled(1000, 150)
    server = serve_directory(box, prefix=["prlimit", "--nofile=1024"])
    with concurrent.futures.ThreadPoolExecutor(4) as pool:
        dbs = list(pool.map(lambda i: with_table(server, "t/%d.db" % i), range(n)))
    with concurrent.futures.ThreadPoolExecutor(48) as pool:
        list(pool.map(lambda db: db.execute(["INSERT INTO t VALUES(?)", db.prefix]), dbs))
    assert [db.rows("SELECT x FROM t") for db in dbs] == [[[db.prefix]] for db in dbs]
    wait_until("all sleep", lambda: gauges(server)["dust_databases_awake"] == 0, 60, every=0.5)
    assert len(os.listdir("/proc/%d/fd" % server.pid)) <= 100 + 2 * 48  # those of the first database's sessions stay
    found = gauges(server)
    assert found.pop("dust_databases_size_bytes") >= n * 8192
    assert found == {"dust_databases": n, "dust_databases_awake": 0, "dust_databases_failed": 0,
                     "dust_databases_blocked": 0}
    assert "t/1.db" not in server.get("/metrics").text


def test_a_blocked_database_is_reported(servers):
    sqlite3.connect(os.path.join(servers[1].dir, "a.db")).execute("CREATE TABLE secret(x)").connection.close()
    with_table(servers[0], "a.db")
    wait_until("it is blocked", lambda: gauges(servers[1])["dust_databases_blocked"] == 1)
    response = Database(servers[1], "a.db").get("/db/query?q=SELECT+*+FROM+secret")
    assert (response.status, "is blocked on this member" in response.text) == (503, True)
