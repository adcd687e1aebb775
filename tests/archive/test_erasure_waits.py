"""An erasure (raft/health/erasure.c) leaves an archive without a gap."""
from backups import archiver, restored, table_member, wait_archived
from cluster import wait_until
from erasing import ERASE, VALUE, files_with_value, store, wait_erased


def test_the_log_is_kept_for_an_archiver_that_is_behind(box, url):
    a, b = table_member(box), box.member("b")
    b.join(a)
    running = archiver(box, a, url)
    wait_archived(a, url)
    running.freeze()
    store(a)
    stored = a.index()
    a.script(ERASE)
    wait_erased(lambda: files_with_value(b.path + "-dust"))
    assert files_with_value(a.path + "-dust/raft")

    running.thaw()
    wait_erased(lambda: files_with_value(a.path + "-dust"))
    a.sql("INSERT INTO t VALUES(1)")
    wait_archived(a, url)
    assert restored(box, url, "--index", stored, query="SELECT * FROM person") == [(VALUE,)]
    assert restored(box, url, query="SELECT * FROM t") == [(1,)]
    assert "gap" not in running.log()


def test_the_log_is_kept_for_a_member_that_archives_and_restarts(box, url):
    a, b, c = members = box.cluster(3)
    box.led_by(*members)
    running = archiver(box, c, url)
    a.sql("CREATE TABLE t(x)")
    box.settle(*members)
    wait_archived(c, url)
    wait_until("the leader knows of the archiver", lambda: a.one("SELECT count(archive_lag_ms) FROM dust_health"))
    running.kill9()
    c.kill9()
    store(a)
    stored = a.index()
    a.script(ERASE)
    wait_until("the member has been silent for longer than others are waited for", lambda: a.one(
        "SELECT max(last_contact_ms) FROM dust_members") > 6500)

    c.restart()
    running = archiver(box, c, url)
    wait_erased(lambda: [name for m in members for name in files_with_value(m.path + "-dust")])
    c.sql("INSERT INTO t VALUES(1)")
    wait_archived(c, url)
    assert restored(box, url, "--index", stored, query="SELECT * FROM person") == [(VALUE,)]
