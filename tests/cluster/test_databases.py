"""Several databases in one member: creating, importing, dropping, sleeping, and what happens when things go wrong."""
import contextlib
import glob
import os
import shutil
import sqlite3

import pytest

from cluster import LIB, SqlError, plain, wait_until
from directories import RESTING_SCRUB, Directory, agree, directories
from held_lookups import SLOW_LOOKUPS, HeldLookups


def make(path, rows=3, mode="delete", size=10):
    c = sqlite3.connect(path, isolation_level=None)
    c.execute("PRAGMA journal_mode=%s" % mode)
    c.execute("CREATE TABLE t(x)")
    c.execute("WITH r(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM r WHERE i < ?) "
              "INSERT INTO t SELECT randomblob(?) FROM r", (rows, size))
    c.close()


def fill(site, name, *values):
    site.once(name, "CREATE TABLE IF NOT EXISTS t(x)")
    for value in values:
        site.once(name, "INSERT INTO t VALUES (?)", value)


def values(site, name):
    return [x for x, in site.once(name, "SELECT x FROM t ORDER BY rowid")]


def content(path):
    with open(path, "rb") as f:
        return f.read()


@pytest.mark.short
def test_a_new_database_appears_on_all_members_and_keeps_its_own_data(box):
    a, b, c = directories(box)
    fill(b, "queue.db", "q")
    fill(c, "cache.db", "c")
    fill(a, "queue.db", "again")
    assert set(agree(a, b, c)) == {"first.db", "queue.db", "cache.db"}
    for m in a, b, c:
        assert values(m, "queue.db") == ["q", "again"]
        assert values(m, "cache.db") == ["c"]
        assert m.sql("SELECT * FROM sqlite_master") == []
    assert a.sql("SELECT count(*) FROM dust_members") == [(3,)]


def test_nothing_is_added_on_disk_until_there_is_a_second_database(box):
    a, = directories(box, 1)
    fill(a, "first.db", 1)
    assert not {"databases", "root"} & set(os.listdir(a.file("first.db-dust")))
    assert a.sql("SELECT id, name, state FROM dust_databases") == [(0, "first.db", "awake")]


def test_each_database_has_its_own_write_lock(box):
    a, b = directories(box, 2)
    fill(a, "x.db")
    fill(a, "y.db")
    a.use("x.db", "x").sql("BEGIN IMMEDIATE", conn="x")
    a.sql("INSERT INTO t VALUES (1)", conn="x")
    fill(a, "y.db", 2)
    fill(b, "y.db", 3)
    a.sql("COMMIT", conn="x")
    assert (values(b, "x.db"), values(b, "y.db")) == ([1], [2, 3])


def test_a_transaction_writes_to_one_database(box):
    a, = directories(box, 1)
    fill(a, "x.db")
    fill(a, "first.db")
    a.sql("ATTACH ? AS x", a.file("x.db"))
    a.sql("BEGIN")
    a.sql("INSERT INTO main.t VALUES (1)")
    a.sql("INSERT INTO x.t VALUES (1)")
    a.error("COMMIT")
    a.sql("ROLLBACK")
    a.script("DELETE FROM main.t; INSERT INTO main.t VALUES (1); INSERT INTO x.t SELECT x + 1 FROM main.t")
    assert values(a, "x.db") == [2]


def test_a_new_database_can_choose_its_page_size(box):
    a, b = directories(box, 2)
    b.use("x.db", "x").script("PRAGMA page_size=16384; PRAGMA journal_mode=WAL; CREATE TABLE t(x)", conn="x")
    assert a.once("x.db", "PRAGMA page_size") == [(16384,)]


@pytest.mark.parametrize("mode,rows", [("delete", 3), ("wal", 3), ("delete", 2000)])
def test_an_existing_file_is_imported(box, mode, rows):
    a, b, c = directories(box)
    make(b.file("old.db"), rows, mode, size=10000)
    wanted = plain(b.file("old.db"), "SELECT count(*), hex(max(x)) FROM t")
    for m in b, a, c:
        assert m.once("old.db", "SELECT count(*), hex(max(x)) FROM t") == wanted
    assert c.once("old.db", "PRAGMA integrity_check") == [("ok",)]


@pytest.mark.short
def test_a_copy_of_a_database_is_imported_as_another(box):
    a, b = directories(box, 2)
    fill(a, "template.db", 1)
    shutil.copy(a.file("template.db"), a.file("tenant.db"))
    fill(a, "tenant.db", 2)
    assert (values(b, "template.db"), values(b, "tenant.db")) == ([1], [1, 2])


def test_a_file_that_is_no_database_is_refused_and_leaves_no_name(box):
    a, = directories(box, 1)
    with open(a.file("notes.db"), "w") as f:
        f.write("not a database\n" * 100)
    error = a.open_error(a.file("notes.db"))
    assert error.name == "SQLITE_NOTADB" and "not a SQLite database" in error.text
    assert list(a.states()) == ["first.db"]
    assert not os.path.exists(a.file("notes.db-dust"))


@pytest.mark.parametrize("mode", ["delete", "wal"])
def test_a_conflict_is_refused_and_overwrites_nothing(box, mode):
    a, b = directories(box, 2)
    make(b.file("x.db"), mode=mode)
    before = content(b.file("x.db"))
    fill(a, "x.db", "cluster")
    assert "move this file away" in str(b.open_error(b.file("x.db")))
    assert b.states()["x.db"] == "blocked"
    fill(a, "x.db", "later")
    a.compact()
    assert content(b.file("x.db")) == before
    os.rename(b.file("x.db"), b.file("mine"))
    assert values(b, "x.db") == ["cluster", "later"]
    assert os.listdir(b.file("first.db-dust/databases")) == []


def test_what_a_plain_program_writes_before_the_first_checkpoint_stays(box):
    """Its read lock keeps the file of the new database empty, although the member has opened it."""
    def writes():
        with contextlib.suppress(sqlite3.OperationalError):
            program.execute("CREATE TABLE t AS SELECT 'mine' AS x")
            return True

    a, b = directories(box, 2)
    program = sqlite3.connect(b.file("x.db"), isolation_level=None)
    program.execute("BEGIN")
    program.execute("SELECT * FROM sqlite_master")
    fill(a, "x.db", "cluster")
    wait_until("the member has opened the file", lambda: glob.glob(b.file("x.db-dust/pages")))
    wait_until("the program writes", writes)
    program.execute("COMMIT")
    program.close()
    wait_until("the member leaves the file alone", lambda: b.states()["x.db"] == "blocked")  # it may be awake before
    assert plain(b.file("x.db"), "SELECT x FROM t") == [("mine",)]
    os.rename(b.file("x.db"), b.file("mine"))
    assert values(b, "x.db") == ["cluster"]


def test_members_that_create_one_name_at_once_get_one_database(box):
    members = directories(box)
    for i in range(5):
        code = "c = connect(arg); c.execute('CREATE TABLE IF NOT EXISTS t(x)'); c.execute('INSERT INTO t VALUES (1)')"
        started = [m.start("py", conn="main", code=code, arg=m.file("%d.db" % i)) for m in members]
        for m, future in zip(members, started):
            m.get(future)
        assert values(members[0], "%d.db" % i) == [1, 1, 1]


def test_of_two_imports_of_one_name_one_wins_and_the_other_file_stays(box):
    members = directories(box)[1:]
    for rows, m in enumerate(members, 100):
        make(m.file("x.db"), rows, size=10000)
    code = "result = connect(arg).execute('SELECT count(*) FROM t').fetchone()[0]"
    started = [m.start("py", conn="main", code=code, arg=m.file("x.db")) for m in members]
    losers = []
    for rows, (m, future) in enumerate(zip(members, started), 100):
        try:
            assert m.get(future) == rows
        except SqlError:
            losers.append(m)
            assert plain(m.file("x.db"), "SELECT count(*) FROM t") == [(rows,)]
            plain(m.file("x.db"), "DELETE FROM t")
    assert len(losers) == 1


@pytest.mark.short
def test_a_dropped_database_is_set_aside_everywhere_and_its_name_is_free(box):
    a, b, c = directories(box)
    fill(a, "x.db", "old")
    agree(a, b, c)
    c.use("x.db", "x")
    old_id = b.one("SELECT dust_drop('x.db')")
    assert not os.path.exists(b.file("x.db"))
    for m in a, b, c:
        wait_until("the drop", lambda: not os.path.exists(m.file("x.db-dust")))  # noqa: B023
        assert plain(m.file("x.db-dropped-%d" % old_id), "SELECT x FROM t") == [("old",)]
        plain(m.file("x.db-dropped-%d" % old_id), "DELETE FROM t")
    assert "dropped" in str(c.error("INSERT INTO t VALUES (1)", conn="x")) + str(c.status("last_error")) + str(
        c.one("SELECT dust_status('connection_error')", conn="x"))
    fill(c, "x.db", "new")
    assert values(a, "x.db") == ["new"]
    assert "first database" in str(a.error("SELECT dust_drop('first.db')"))
    assert "no database" in str(a.error("SELECT dust_drop('nothing.db')"))


@pytest.mark.parametrize("compacted", [False, True])
def test_a_member_that_was_away_follows_drops_and_creates(box, compacted):
    a, b, c = directories(box)
    for name in "same", "changed", "gone", "reborn":
        fill(a, name + ".db", "old")
    agree(a, b, c)
    c.kill9()
    fill(a, "changed.db", "new")
    a.sql("SELECT dust_drop('gone.db'), dust_drop('reborn.db')")
    fill(a, "reborn.db", "new")
    fill(a, "fresh.db", "new")
    if compacted:
        a.compact()
    c.restart()
    agree(a, b, c)
    assert {n: values(c, n + ".db") for n in ("same", "changed", "reborn", "fresh")} == {
        "same": ["old"], "changed": ["old", "new"], "reborn": ["new"], "fresh": ["new"]}
    assert not os.path.exists(c.file("gone.db"))
    assert len(glob.glob(c.file("*-dropped-*"))) == 2


def test_a_member_that_joins_later_gets_every_database(box):
    a, = directories(box, 1)
    for i in range(70):
        fill(a, "%d.db" % i, i)
    a.compact()
    b = Directory(box, "b", join=a).use("first.db")
    agree(a, b)
    assert [plain(b.file("%d.db" % i), "SELECT x FROM t") for i in range(70)] == [[(i,)] for i in range(70)]


@pytest.mark.short
@pytest.mark.parametrize("has_content", [False, True])
def test_a_member_that_opens_another_file_first_joins_with_the_right_one(box, has_content):
    a, = directories(box, 1)
    fill(a, "first.db", "production")
    b = Directory(box, "b", join=a)
    if has_content:
        make(b.file("test.db"))
    b.use("test.db").script("DROP TABLE IF EXISTS t; CREATE TABLE t(x); INSERT INTO t VALUES ('test')")
    assert (values(b, "first.db"), values(a, "test.db")) == (["production"], ["test"])
    assert not glob.glob(b.file(".member*"))


def test_patterns_may_span_directories(box):
    a = Directory(box, "a", pattern="db/*.db:storage/*.db")
    b = Directory(box, "b", join=a, pattern="db/*.db:storage/*.db")
    for path in a.file("db"), a.file("storage/tenants"), b.file("storage"):
        os.makedirs(path)
    a.use("db/first.db")
    fill(a, "storage/tenants/1.db", 1)
    b.use("storage/queue.db")
    assert set(agree(a, b)) == {"db/first.db", "storage/tenants/1.db", "storage/queue.db"}
    assert values(b, "storage/tenants/1.db") == [1]


@pytest.mark.short
def test_a_link_below_the_root_is_not_followed(box):
    a, b = directories(box, 2)
    os.mkdir(box.path("elsewhere"))
    os.symlink(box.path("elsewhere"), b.file("sub"))
    os.symlink(box.path("elsewhere/y"), b.file("y.db"))
    os.mkdir(a.file("sub"))
    fill(a, "sub/x.db", 1)
    fill(a, "y.db", 1)
    b.await_state("sub/x.db", "blocked")
    b.await_state("y.db", "blocked")
    assert os.listdir(box.path("elsewhere")) == []


def test_a_name_that_is_too_long_is_refused(box):
    a, = directories(box, 1)
    assert "200" in str(a.open_error(a.file("x" * 200 + ".db")))


def test_a_uri_can_name_the_member(box):
    first = box.member("first").create()
    first.open("file:%s?member=%s" % (box.path("other.sqlite"), first.path), conn="other", uri=True)
    first.sql("CREATE TABLE t(x)", conn="other")
    other = box.worker("other")
    other.open(box.path("other.sqlite"))
    other.sql("INSERT INTO t VALUES (1)")
    assert first.sql("SELECT x FROM t", conn="other") == [(1,)]
    assert other.sql("SELECT name FROM dust_databases") == [("first.db",), ("other.sqlite",)]
    assert "not a member" in str(other.open_error("file:%s?member=%s" % (box.path("z"), box.path("no.db")), uri=True))


def test_an_idle_database_sleeps_and_wakes_again(box):
    a, b = directories(box, 2, env=RESTING_SCRUB)
    before = [(m.threads(), len(os.listdir("/proc/%d/fd" % m.pid))) for m in (a, b)]
    for i in range(80):
        fill(a, "%d.db" % i, i)
    for m, (threads, descriptors) in zip((a, b), before):
        wait_until("all asleep", lambda: list(m.states().values()).count("asleep") == 80)  # noqa: B023
        wait_until("closed files", lambda: len(os.listdir("/proc/%d/fd" % m.pid)) <= descriptors + 6)  # noqa: B023
        assert m.threads() <= threads + 4
        assert plain(m.file("7.db"), "SELECT x FROM t") == [(7,)]
        assert "pages" not in os.listdir(m.file("7.db-dust"))
    fill(b, "7.db", 8)
    assert values(a, "7.db") == [7, 8]


def test_a_database_is_not_called_asleep_during_its_last_checkpoint(box):
    """An operator who has waited for that state may move or copy the file."""
    lookups = HeldLookups("* */x.db*")
    a, = directories(box, 1, env={**RESTING_SCRUB, **lookups.env})
    fill(a, "x.db", 1)

    def is_asleep():
        with lookups.poll() or contextlib.nullcontext():
            state = a.states()["x.db"]
            has_page_store = "pages" in os.listdir(a.file("x.db-dust"))  # it is removed after the checkpoint
        assert not (state == "asleep" and has_page_store)
        return state == "asleep"
    with lookups:
        wait_until("asleep", is_asleep, 60)


def test_more_databases_can_be_in_use_than_stay_awake_unused(box):
    a, b = directories(box, 2)
    for i in range(70):
        b.use("%d.db" % i, str(i)).sql("CREATE TABLE t(x)", conn=str(i))
    for i in range(70):
        b.sql("INSERT INTO t VALUES (?)", i, conn=str(i))
    assert [values(a, "%d.db" % i) for i in range(70)] == [[i] for i in range(70)]


@pytest.mark.parametrize("state", ["awake", "asleep"])
@pytest.mark.parametrize("what", ["x.db", "x.db-dust", "x.db*"])
def test_deleted_files_are_fetched_again(box, state, what):
    a, b, c = directories(box, env=RESTING_SCRUB)
    fill(a, "x.db", 1)
    a.compact()
    assert values(b, "x.db") == [1]
    b.await_state("x.db", state)
    for path in glob.glob(b.file(what)):
        (shutil.rmtree if os.path.isdir(path) else os.remove)(path)
    fill(b, "x.db", 2)
    assert values(b, "x.db") == values(c, "x.db") == [1, 2]
    wait_until("the file", lambda: b.once("x.db", "SELECT dust_checkpoint()") and
               plain(b.file("x.db"), "SELECT count(*) FROM t") == [(2,)])


def test_an_old_copy_in_place_of_a_database_is_left_alone(box):
    a, b = directories(box, 2, env=RESTING_SCRUB)
    fill(b, "x.db", 1)
    old = content(b.file("x.db"))
    fill(b, "x.db", 2)
    a.compact()
    b.await_state("x.db", "asleep")
    with open(b.file("x.db"), "wb") as f:
        f.write(old)
    assert "move this file away" in str(b.open_error(b.file("x.db")))
    assert content(b.file("x.db")) == old


def test_a_single_member_says_what_to_do_about_a_deleted_file(box):
    a, = directories(box, 1, env=RESTING_SCRUB)
    fill(a, "x.db", 1)
    fill(a, "y.db", 2)
    a.await_state("x.db", "asleep")
    os.rename(a.file("x.db"), a.file("away"))
    assert "dust drop" in str(a.open_error("file:%s?mode=rw" % a.file("x.db"), uri=True))
    assert values(a, "y.db") == [2]
    os.rename(a.file("away"), a.file("x.db"))
    assert values(a, "x.db") == [1]
    a.await_state("x.db", "asleep")
    os.remove(a.file("x.db"))
    a.sql("SELECT dust_drop('x.db')")
    fill(a, "x.db", 3)
    assert values(a, "x.db") == [3]


def test_a_single_member_does_not_start_over_without_its_first_database(box):
    a, = directories(box, 1)
    fill(a, "x.db", 1)
    a.end()
    os.remove(a.file("first.db"))
    other = box.worker("again", env=a.env)
    assert "dust recover" in str(other.open_error(a.file("first.db")))
    assert not os.path.exists(a.file("first.db-dust.old"))


def test_a_corrupt_page_is_repaired_and_stops_no_other_database(box):
    a, b, c = directories(box)
    make(a.file("x.db"), 50, size=1000)
    wanted = values(a, "x.db")
    fill(a, "y.db")
    a.await_state("x.db", "asleep")
    with open(a.file("x.db"), "r+b") as f:
        f.seek(4096 * 3 + 2000)
        f.write(b"damage")
    b.once("x.db", "UPDATE t SET x = x || ''")
    fill(a, "y.db", 1)

    def is_repaired():
        try:
            return a.once("x.db", "SELECT count(*), sum(length(CAST(x AS BLOB))) FROM t") == [(50, 50000)]
        except SqlError:
            return False
    wait_until("the repair", is_repaired)
    assert a.once("x.db", "SELECT hex(x) FROM t") == [(x.hex().upper(),) for x in wanted]
    assert a.one("SELECT dust_role()") == "leader"


@pytest.mark.short
def test_a_client_process_takes_over_with_its_open_databases(box):
    a, b, c = directories(box)
    clients = [box.worker("client%d" % i, env=a.env) for i in range(2)]
    for client in clients:
        for name in "xy":
            client.open(a.file(name + ".db"), conn=name)
            client.sql("CREATE TABLE IF NOT EXISTS t(x)", conn=name)
    clients[0].script("BEGIN IMMEDIATE; INSERT INTO t VALUES (1)", conn="x")
    a.kill9()
    clients[0].sql("COMMIT", conn="x")
    for client in clients:
        client.sql("INSERT INTO t VALUES (2)", conn="x")
        client.sql("INSERT INTO t VALUES (3)", conn="y")
    assert (values(b, "x.db"), values(c, "y.db")) == ([1, 2, 2], [3, 3])


def test_a_forked_child_goes_on_with_an_inherited_connection(box):
    a, b = directories(box, 2)
    fill(a, "x.db")
    a.use("x.db", "x").py("""
        import os
        pid = os.fork()
        if pid == 0:
            try:
                conn.execute("INSERT INTO t VALUES ('child')")
                connect(arg).execute("CREATE TABLE t(x)")
            finally:
                os._exit(0)
        os.waitpid(pid, 0)
        conn.execute("INSERT INTO t VALUES ('parent')")
        """, a.file("y.db"), conn="x")
    assert (values(b, "x.db"), values(b, "y.db")) == (["child", "parent"], [])


def test_all_members_are_killed_and_nothing_is_lost(box):
    members = directories(box)
    for i in range(10):
        members[i % 3].use("%d.db" % i, str(i)).script("CREATE TABLE t(x); INSERT INTO t VALUES (%d)" % i, conn=str(i))
    for m in members:
        m.kill9()
    for i, m in enumerate(members):
        m.restart("%d.db" % i) if i else m.restart()
    for m in members:
        assert [values(m, "%d.db" % i) for i in range(10)] == [[i] for i in range(10)]


def test_the_files_are_complete_when_the_program_ends(box):
    a, b = directories(box, 2)
    a.use("x.db", "x").script("CREATE TABLE t(x); INSERT INTO t VALUES (1)", conn="x")
    b.sql("SELECT dust_wait(?, 10000)", a.one("SELECT dust_index()"))
    b.end()
    assert plain(b.file("x.db"), "SELECT x FROM t") == [(1,)]


@pytest.mark.parametrize("n", [1, 3])
def test_leaving_makes_every_file_a_plain_database(box, n):
    members = directories(box, n)
    leaver = members[-1]
    for i in range(40):
        fill(members[0], "%d.db" % i, i)
    leaver.use("3.db", "x").sql("INSERT INTO t VALUES ('last')", conn="x")
    leaver.sql("SELECT dust_leave()", conn="x")
    leaver.end()
    assert not glob.glob(leaver.file("*-dust"))
    for i in range(40):
        assert plain(leaver.file("%d.db" % i), "DELETE FROM t RETURNING x") == [(i,)] + [("last",)] * (i == 3)


@pytest.fixture
def survivor(box):
    """A member of a lost cluster. Its databases are in their files, partly in the log, and only in the log."""
    a, b, c = directories(box, env={"DUST_CHECKPOINT_AGE": "0"})
    fill(a, "first.db", "first")
    fill(a, "old.db", "old")
    fill(a, "dropped.db", "dropped")
    a.compact()
    a.sql("SELECT dust_drop('dropped.db')")
    os.mkdir(a.file("sub"))
    for name in "sub/new.db", "deleted.db":
        a.use(name, name).script("CREATE TABLE t(x); INSERT INTO t VALUES ('new')", conn=name)
    a.use("old.db", "old").sql("INSERT INTO t VALUES ('last')", conn="old")
    for m in a, b, c:
        m.kill9()
    os.remove(a.file("deleted.db"))
    return a


def recover(box, src, dest):
    rescuer = box.worker("rescuer")
    rescuer.open(":memory:")
    return rescuer.one("SELECT dust_recover(?, ?)", src, dest)


def test_recovering_a_directory_gives_every_database(box, survivor):
    assert "4 plain databases" in recover(box, survivor.dir, box.path("new"))
    assert sorted(os.listdir(box.path("new"))) == ["deleted.db", "first.db", "old.db", "sub"]
    for name, wanted in ("first", ["first"]), ("old", ["old", "last"]), ("sub/new", ["new"]), ("deleted", ["new"]):
        assert [x for x, in plain(box.path("new/%s.db" % name), "DELETE FROM t RETURNING x")] == wanted


def test_recovering_one_database_uses_the_members_log(box, survivor):
    recover(box, survivor.file("old.db"), box.path("one.db"))
    assert plain(box.path("one.db"), "SELECT x FROM t") == [("old",), ("last",)]
    assert "3 more databases" in recover(box, survivor.file("first.db"), box.path("two.db"))
    assert not glob.glob(box.path("*-dust"))


def test_recovering_goes_on_without_a_database_that_is_lost(box, survivor):
    os.remove(survivor.file("old.db"))
    with pytest.raises(SqlError, match="3 databases are recovered.*1 are NOT.*old.db is missing"):
        recover(box, survivor.dir, box.path("new"))
    assert plain(box.path("new/sub/new.db"), "SELECT x FROM t") == [("new",)]


def test_a_sleeping_database_can_be_read_without_a_leader(box):
    a, b, c = directories(box)
    fill(b, "x.db", 1)
    b.await_state("x.db", "asleep")
    a.kill9()
    c.kill9()
    assert b.use("x.db", "x").sql("SELECT x FROM t", conn="x") == [(1,)]


def test_members_in_one_directory_do_not_share_a_file(box):
    a, b, c = box.cluster()
    a.open("file:%s?member=%s" % (box.path("x.db"), a.path), conn="x", uri=True)
    a.script("CREATE TABLE t(x); INSERT INTO t VALUES (1)", conn="x")
    for m in b, c:
        wait_until("a stand-in", lambda path=m.path: [plain(f, "SELECT count(*) FROM sqlite_master")
                                                      for f in glob.glob(path + "-dust/databases/*[0-9]")] == [[(1,)]])
    b.open(box.path("x.db"), conn="x")
    assert b.one("SELECT dust_id()", conn="x") == a.id()


def test_a_single_member_refuses_a_database_that_was_replaced_while_open(box):
    a, = directories(box, 1)
    fill(a, "x.db", 1)
    a.use("x.db", conn="x")
    os.rename(a.file("x.db"), a.file("away"))
    make(a.file("x.db"))
    assert "close all connections" in str(a.open_error(a.file("x.db")))
    os.rename(a.file("away"), a.file("x.db"))
    assert values(a, "x.db") == [1]


def test_an_empty_database_does_not_displace_an_import_that_is_held_up(box):
    a, b, c = directories(box, env={"DUST_TIMEOUT": "1000"})
    make(c.file("x.db"), 3000, size=10000)
    c.start("py", conn="main", code="connect(arg).execute('SELECT 1 FROM t')", arg=c.file("x.db"))
    wait_until("the import", lambda: os.path.exists(c.file("x.db-dust")), every=0.001)
    c.kill9()
    assert "is importing the database x.db" in str(b.open_error(b.file("x.db")))
    c.restart()
    for m in c, b:
        assert m.once("x.db", "SELECT count(*) FROM t") == [(3000,)]


SQLITE_BUSY, SQLITE_WARNING = 5, 28
LISTEN_TO_LOG = """
import ctypes
threading.logged = logged = []
threading.on_log = ctypes.CFUNCTYPE(None, ctypes.c_void_p, ctypes.c_int, ctypes.c_char_p)(
    lambda _, code, text, logged=logged: logged.append([code, text.decode()]))
sqlite = ctypes.CDLL("libsqlite3.so.0")
sqlite.sqlite3_shutdown()
assert sqlite.sqlite3_config(16, threading.on_log, None) == 0  # SQLITE_CONFIG_LOG
"""
KEEP_WRITING = """
def write(seed, path=arg):
    import ctypes
    getattr(ctypes.CDLL(None), "slow_lookups", int)(seed)
    while not threading.is_over:
        try:
            c = sqlite3.connect(path, isolation_level=None)
            c.executescript("CREATE TABLE IF NOT EXISTS t(x);" + "INSERT INTO t VALUES(1);" * 3)
            c.close()
        except sqlite3.Error:
            pass
threading.is_over, threading.writers = False, [threading.Thread(target=write, args=[2 * i]) for i in range(4)]
for writer in threading.writers:
    writer.start()
"""


@pytest.mark.parametrize("process,is_slow", [("client", False), ("client", True), ("host", True)])
def test_opens_and_commits_that_meet_a_drop_log_no_error(box, process, is_slow):
    """A commit blamed the majority. An open failed with an I/O error, or called the files replaced or incomplete."""
    a, b = directories(box, 2)
    client = box.worker("client", env={**a.env, **({"LD_PRELOAD": SLOW_LOOKUPS} if is_slow else {})}, load=False)
    client.py(LISTEN_TO_LOG)
    client.call("load", lib=LIB, conn="loader")
    client_file = a.file("x.db")
    if process == "host":
        a.kill9()
        client.open(a.file("first.db"))
        a = b
    elif is_slow:
        b.py(KEEP_WRITING, b.file("x.db"))  # so that the files also appear while the client looks at them
    client.py(KEEP_WRITING, client_file)
    for _ in range(40 if process == "host" else 150):
        wait_until("it is written", lambda: a.heads().get("x.db"), every=0.005)
        a.sql("SELECT dust_drop('x.db')")
    logged = client.py("""
        threading.is_over = True
        for writer in threading.writers:
            writer.join()
        result = threading.logged""")
    own = [(code & 0xff, text) for code, text in logged if text.startswith("dust: ")]
    assert any("was dropped" in text for _, text in own)
    errors = [text for code, text in own if code not in (SQLITE_BUSY, SQLITE_WARNING)]
    assert not errors, "\n".join(errors)


def test_a_name_that_was_dropped_often_is_free_soon_after_a_restart(box):
    a, = directories(box, 1, env={"DUST_TIMEOUT": "5000"})
    for i in range(12):
        fill(a, "x.db", i)
        a.sql("SELECT dust_drop('x.db')")
    a.kill9()
    fill(a.restart(), "x.db", "new")
    assert values(a, "x.db") == ["new"]
    assert len(glob.glob(a.file("x.db-dropped-*"))) == 12


def test_a_dropped_file_stays_plain_although_the_pattern_matches_it(box):
    a, = directories(box, 1, pattern="*")
    fill(a, "x.db", 1)
    assert values(a, "x.db-dropped-%d" % a.one("SELECT dust_drop('x.db')")) == [1]
    assert list(a.states()) == ["first.db"]


def test_those_who_may_only_read_the_first_database_cannot_read_the_log_of_the_others(box):
    a, b = directories(box, 2)
    for m in a, b:
        os.chmod(m.file("first.db"), 0o644)
    fill(a, "private.db", 1)
    agree(a, b)
    for m in a, b:
        assert [os.stat(m.file("first.db-dust/" + name)).st_mode & 0o77 for name in ("raft", "databases")] == [0, 0]


@pytest.mark.parametrize("leftover", ["x.db-wal", "x.db-dust/photo.jpg"])
def test_other_files_of_that_name_are_named_and_left_alone(box, leftover):
    a, b = directories(box, 2)
    os.makedirs(os.path.dirname(b.file(leftover)), exist_ok=True)
    with open(b.file(leftover), "w") as f:
        f.write("mine")
    fill(a, "x.db", 1)
    assert "a -wal file or a -dust directory" in str(b.open_error(b.file("x.db")))
    assert content(b.file(leftover)) == b"mine"
    os.remove(b.file(leftover))
    assert values(b, "x.db") == [1]


def test_a_plain_reader_of_one_database_stops_no_other(box):
    a, b, c = directories(box)
    fill(a, "x.db", 1)
    reader = sqlite3.connect(a.file("x.db"), isolation_level=None)
    reader.execute("BEGIN")
    assert reader.execute("SELECT x FROM t").fetchall() == [(1,)]
    fill(b, "x.db", 2)
    fill(a, "y.db")
    for _ in range(30):  # more than the log holds without a snapshot, which has to wait for the reader
        a.once("y.db", "INSERT INTO t VALUES (randomblob(400000))")
    assert c.once("y.db", "SELECT count(*) FROM t") == [(30,)]
    assert values(a, "x.db") == [1, 2]
    reader.close()
    a.compact()
    assert plain(a.file("x.db"), "SELECT x FROM t") == [(1,), (2,)]


def test_other_databases_commit_between_the_chunks_of_a_large_transaction(box):
    a, b, c = directories(box)
    fill(a, "large.db")
    fill(b, "small.db")
    b.use("small.db", "small")
    large = a.start("py", conn="main", arg=a.file("large.db"), code=(
        "connect(arg).execute('WITH r(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM r WHERE i < 400) "
        "INSERT INTO t SELECT randomblob(100000) FROM r')"))
    is_interleaved = ("SELECT count(*) FROM dust_log WHERE kind = 'transaction' "
                      "AND idx > (SELECT min(idx) FROM dust_log WHERE kind = 'part') "
                      "AND idx < (SELECT max(idx) FROM dust_log WHERE kind = 'part')")
    between = 0
    while not large.done():
        b.sql("INSERT INTO t VALUES (1)", conn="small")
        between = max(between, b.one(is_interleaved))
    a.get(large)
    assert between > 0
    assert c.once("large.db", "SELECT count(*) FROM t") == [(400,)]
