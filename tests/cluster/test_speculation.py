"""Which reads of a write transaction wait for an earlier transaction to commit (vfs/file/speculation.h).

The earlier transaction changes the table `hot` and cannot commit while the followers are stopped. A read that waits for
it is therefore interrupted after `timeout`, and a read that returns has not waited."""
import concurrent.futures
import contextlib

import pytest

from cluster import SLOW, SqlError, wait_until

SCHEMA = """
    CREATE TABLE hot(id INTEGER PRIMARY KEY, n);
    CREATE TABLE cold(id INTEGER PRIMARY KEY, n);
    CREATE TABLE long(id INTEGER PRIMARY KEY, n, padding);
    INSERT INTO hot VALUES(1, 0);
    INSERT INTO cold VALUES(1, 0);
    WITH RECURSIVE i(x) AS (SELECT 1 UNION ALL SELECT x + 1 FROM i WHERE x < 100)
        INSERT INTO long SELECT x, 0, zeroblob(1000) FROM i;
"""
FAILS = ("SQLITE_INTERRUPT", "SQLITE_BUSY_SNAPSHOT")


class Scene:
    """`reader` runs the transaction under test, in the leader's host process or in a client process.

    At the level `local`, the stopped followers make it wait only for the earlier transaction."""

    def __init__(self, box, place, timeout_ms=20000, level="local"):
        self.box = box
        self.members = [box.member(name) for name in "abc"]
        self.leader, *self.followers = self.members
        uri = "file:%s?timeout=%d" % (self.leader.path, timeout_ms)
        self.leader.open(uri + "&bind=" + self.leader.address, uri=True)
        for m in self.followers:
            m.join(self.leader)
        self.followers[0].script(SCHEMA)
        box.settle(*self.members)
        self.writer = box.worker("writer")
        self.writer.open(self.leader.path)
        self.reader = self.leader if place == "host" else box.worker("reader")
        self.reader.open(uri, conn="reader", uri=True)
        self.sql("PRAGMA dust_consistency = " + level)
        self.writer.sql("PRAGMA dust_consistency = local")

    def sql(self, sql):
        return self.reader.sql(sql, conn="reader")

    def error(self, sql):
        return self.reader.error(sql, conn="reader").name

    def start(self, sql):
        return self.reader.start("sql", conn="reader", sql=sql)

    def begin_earlier(self, sql):
        self.earlier = self.writer.start("sql", conn="main", sql=sql)
        wait_until("the write is in flight", lambda: self.leader.one("SELECT dust_status('in_flight')") == 1)

    @contextlib.contextmanager
    def uncommitted(self, sql="UPDATE hot SET n = 1"):
        self.box.led_by(*self.members)
        self.writer.sql("UPDATE hot SET n = 0")
        for m in self.followers:
            m.freeze()
        try:
            self.begin_earlier(sql)
            yield
        finally:
            for m in self.followers:
                m.thaw()
        self.earlier.exception(60 * SLOW)

    def abort_earlier(self):
        """The followers, which never got the write, elect another leader and commit something else."""
        self.leader.freeze()
        for m in self.followers:
            m.env = {"DUST_ELECTION": "300"}
            m.restart()
        self.followers[0].sql("UPDATE cold SET n = 7")
        self.leader.thaw()
        with pytest.raises(SqlError, match="SQLITE_BUSY|SQLITE_IOERR_COMMIT_ATOMIC"):
            self.writer.get(self.earlier)


@pytest.fixture(params=["host", "client"])
def place(request):
    return request.param


@pytest.fixture
def scene(box, place):
    return Scene(box, place)


@pytest.fixture
def impatient(box, place):
    return Scene(box, place, 400)


@pytest.mark.short("client")
@pytest.mark.sanitize
def test_other_pages_and_returning_do_not_wait(scene):
    with scene.uncommitted():
        scene.sql("BEGIN IMMEDIATE")
        assert scene.sql("SELECT n FROM cold") == [(0,)]
        scene.sql("UPDATE cold SET n = 5")
        assert scene.sql("SELECT n FROM cold") == [(5,)]
        assert scene.sql("UPDATE hot SET n = n + 1 RETURNING n") == [(2,)]
        waiting = scene.start("SELECT n FROM hot")
    assert scene.reader.get(waiting) == [[2]]
    scene.sql("COMMIT")


@pytest.mark.sanitize
def test_uncommitted_data_is_not_shown_by_any_route(impatient):
    s = impatient
    routes = [
        ["SELECT n FROM hot"],
        ["UPDATE hot SET n = n + 1", "SELECT n FROM hot"],
        ["UPDATE cold SET n = (SELECT n FROM hot)", "SELECT n FROM cold"],
        ["UPDATE cold SET n = 1 WHERE (SELECT n FROM hot) = 99"],
        ["INSERT INTO scratch SELECT n FROM hot", "SELECT n FROM scratch"],
        ["INSERT INTO scratch SELECT n FROM hot RETURNING n"],
        ["PRAGMA page_count"],
        ["SELECT * FROM counted"],
    ]
    s.sql("CREATE TEMP TABLE scratch(n)")
    s.sql("CREATE TEMP VIEW counted AS SELECT * FROM pragma_freelist_count")
    for *before, query in routes:
        with s.uncommitted():
            s.sql("BEGIN IMMEDIATE")
            for sql in before:
                s.sql(sql)
            assert s.error(query) == "SQLITE_INTERRUPT", query
            s.reader.py("conn.rollback()", conn="reader")
            assert "has not committed yet" in s.sql("SELECT dust_status('connection_error')")[0][0]
            assert s.sql("SELECT n FROM hot") == [(0,)]


def test_an_unfinished_query(impatient):
    """It stops at the changed page, whether it reads that page itself or another statement has put it in the cache."""
    code = """
        conn.execute("BEGIN IMMEDIATE")
        result = []
        try:
            for n, in conn.execute("SELECT n FROM long ORDER BY id"):
                result.append(n)
                if arg and len(result) == 1:
                    conn.execute(arg)
        except Exception as e:
            result.append(e.sqlite_errorname)
        conn.rollback()
    """
    with impatient.uncommitted("UPDATE long SET n = 1 WHERE id = 100"):
        *rows, error = impatient.reader.py(code, conn="reader")
        assert error == "SQLITE_INTERRUPT" and set(rows) == {0} and len(rows) > 90
    impatient.writer.sql("UPDATE long SET n = 0")
    with impatient.uncommitted("UPDATE long SET n = 1 WHERE id = 100"):
        write = "UPDATE cold SET n = (SELECT n FROM long WHERE id = 100)"
        assert impatient.reader.py(code, write, conn="reader") == [0, "SQLITE_INTERRUPT"]


def test_a_query_while_returning_is_unfinished(impatient):
    with impatient.uncommitted():
        with pytest.raises(SqlError) as failed:
            impatient.reader.py("""
                unfinished = conn.execute("INSERT INTO cold(n) VALUES(1), (2), (3) RETURNING id")
                conn.execute("SELECT n FROM hot").fetchall()
            """, conn="reader")
        assert failed.value.name == "SQLITE_INTERRUPT"


@pytest.mark.parametrize("setting, write, query", [
    ("cache_spill = on", "UPDATE hot SET n = n + 1", "SELECT n FROM hot"),
    ("cache_spill = off", "UPDATE hot SET n = n + 1", "SELECT n FROM hot"),
    ("cache_spill = on", "INSERT INTO scratch SELECT n FROM hot", "SELECT n FROM scratch UNION ALL SELECT n FROM cold"),
])
def test_a_query_that_sqlite_prepares_again(impatient, setting, write, query):
    """The driver has the query in its cache, and the schema has changed since."""
    s = impatient
    for sql in "PRAGMA " + setting, "CREATE TEMP TABLE scratch(n)", query:
        s.sql(sql)
    s.writer.sql("CREATE TABLE later(x)")
    s.sql("UPDATE cold SET n = 0")
    with s.uncommitted():
        for sql in "BEGIN IMMEDIATE", "UPDATE cold SET n = 5", write:
            s.sql(sql)
        assert s.reader.py("""
            try:
                result = conn.execute(arg).fetchone()
            except sqlite3.Error as e:
                result = e.sqlite_errorname
        """, query, conn="reader") == "SQLITE_INTERRUPT"
    with pytest.raises(SqlError, match="no transaction is active"):
        s.reader.py("conn.commit()", conn="reader")
    s.sql("ROLLBACK")
    s.sql("UPDATE cold SET n = n + 1")
    assert s.sql("SELECT n FROM cold") == [(1,)]


def test_a_query_that_sqlite_prepares_again_where_an_authorizer_forbids_a_rollback(box):
    s = Scene(box, "host", 400)
    s.reader.py("conn.set_authorizer(lambda _, what, *rest: sqlite3.SQLITE_DENY * (what == 'ROLLBACK'))", conn="reader")
    s.sql("SELECT n FROM hot")
    s.writer.sql("CREATE TABLE later(x)")
    s.sql("UPDATE cold SET n = 0")
    with s.uncommitted():
        s.sql("BEGIN IMMEDIATE")
        s.sql("UPDATE hot SET n = n + 1")
        assert s.error("SELECT n FROM hot") in FAILS


def test_a_blob_while_returning_is_unfinished(impatient):
    impatient.writer.sql("UPDATE long SET padding = 'old'")
    with impatient.uncommitted("UPDATE long SET padding = 'new'"):
        with pytest.raises(SqlError) as failed:
            impatient.reader.py("""
                unfinished = conn.execute("INSERT INTO cold(n) VALUES(1), (2), (3) RETURNING id")
                conn.blobopen("long", "padding", 1, readonly=True).read()
            """, conn="reader")
        assert failed.value.name == "SQLITE_INTERRUPT"


def test_a_large_commit_that_fails_beside_an_unfinished_query_is_rolled_back(box):
    s = Scene(box, "host", 400)
    s.writer.sql("UPDATE long SET padding = zeroblob(90000)")
    box.settle(*s.members)
    for m in s.followers:
        m.kill9()
    assert s.reader.py("""
        unfinished = conn.execute("SELECT id FROM long")
        for sql in "BEGIN", "UPDATE long SET padding = randomblob(90000)", "PRAGMA user_version = 2":
            conn.execute(sql)
        try:
            conn.commit()
        except sqlite3.Error:
            result = conn.execute("PRAGMA user_version").fetchall()
    """, conn="reader") == [[0]]


@pytest.mark.parametrize("begin", ["BEGIN IMMEDIATE", "BEGIN"])
def test_speculative_reads(scene, begin):
    assert scene.sql("PRAGMA dust_speculative_reads = on") == [("1",)]
    scene.sql("PRAGMA dust_transactions = immediate")
    with scene.uncommitted():
        assert scene.sql("SELECT n FROM hot") == [(0,)]
        scene.sql(begin)
        assert scene.sql("SELECT n FROM hot") == [(1,)]
        scene.sql("UPDATE hot SET n = 2")
    scene.sql("COMMIT")
    assert scene.leader.one("SELECT n FROM hot") == 2


@pytest.mark.parametrize("commits_in_time", [True, False])
def test_the_retry_of_a_refused_transaction_waits_for_the_commit_that_refused_it(scene, commits_in_time):
    read, write = "SELECT n FROM hot", "UPDATE hot SET n = n + 10"
    scene.sql("PRAGMA dust_transactions = auto")
    # One refusal and many writes make the next refusal a rare one, so its retry does not take the write lock first.
    for sql in "BEGIN", read:
        scene.sql(sql)
    scene.writer.sql("UPDATE hot SET n = -1")
    assert scene.error(write) == "SQLITE_BUSY_SNAPSHOT"
    scene.sql("ROLLBACK")
    scene.reader.py("for sql in arg: conn.execute(sql).fetchall()", ["BEGIN", read, write, "COMMIT"] * 260, "reader")
    with scene.uncommitted():
        scene.sql("BEGIN")
        assert scene.sql(read) == [(0,)]
        assert scene.error(write) == "SQLITE_BUSY_SNAPSHOT"
        scene.sql("ROLLBACK")
        scene.sql("BEGIN")
        retry = scene.start(read)
        concurrent.futures.wait([retry], 0.05 if commits_in_time else 60 * SLOW)
        assert retry.done() != commits_in_time
    scene.reader.get(retry)
    assert scene.sql(read) == [(int(commits_in_time),)]


def test_a_first_read_that_fails_leaves_the_transaction_open(impatient):
    """Both options make dust begin a write transaction for the first read. The next statements must not autocommit."""
    impatient.sql("PRAGMA dust_speculative_reads = 1")
    impatient.sql("PRAGMA dust_transactions = immediate")
    impatient.sql("SELECT n FROM cold")
    with impatient.uncommitted("PRAGMA user_version = 5"):
        impatient.sql("SAVEPOINT s")
        assert impatient.error("SELECT n FROM cold") == "SQLITE_INTERRUPT"
        impatient.sql("ROLLBACK TO s")


@pytest.mark.sanitize
@pytest.mark.parametrize("speculative, statement", [
    (0, "UPDATE hot SET n = n + 1 RETURNING n - 1"), (1, "SELECT n FROM hot")])
def test_commit_fails_if_what_was_read_aborts(scene, speculative, statement):
    scene.sql("PRAGMA dust_speculative_reads = %d" % speculative)
    for m in scene.followers:
        m.kill9()
    scene.begin_earlier("UPDATE hot SET n = 1")
    scene.sql("BEGIN IMMEDIATE")
    assert scene.sql(statement) == [(1,)]
    scene.abort_earlier()
    assert scene.error("COMMIT") == "SQLITE_BUSY_SNAPSHOT"
    scene.reader.py("conn.rollback()", conn="reader")
    assert scene.sql("SELECT n FROM hot") == [(0,)]


def test_a_waiting_query_fails_if_the_version_aborts(box):
    scene = Scene(box, "client")
    for m in scene.followers:
        m.kill9()
    scene.begin_earlier("UPDATE hot SET n = 1")
    scene.sql("BEGIN IMMEDIATE")
    waiting = scene.start("SELECT n FROM hot")
    scene.abort_earlier()
    with pytest.raises(SqlError) as failed:
        scene.reader.get(waiting)
    assert failed.value.name in FAILS


def test_a_waiting_query_survives_a_takeover(box):
    """The version that it waits for is older than its snapshot, so the next host cannot be asked about it by id."""
    scene = Scene(box, "client")
    second = box.worker("second")
    second.open(scene.leader.path)
    with scene.uncommitted():
        later = second.start("sql", conn="main", sql="UPDATE cold SET n = 1")
        wait_until("two writes are in flight", lambda: scene.leader.one("SELECT dust_status('in_flight')") == 2)
        scene.sql("BEGIN IMMEDIATE")
        waiting = scene.start("SELECT n FROM hot")
        scene.leader.kill9()
    second.get(later)
    assert scene.reader.get(waiting) == [[1]]
