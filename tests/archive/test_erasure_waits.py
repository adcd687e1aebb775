"""An erasure (raft/health/erasure.c) leaves an archive without a gap."""
from backups import archiver, restored, table_member, wait_archived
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
