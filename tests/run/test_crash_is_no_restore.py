"""What the program does to its databases just before a crash is never taken for the operator's restore."""
import pytest

from pause_machines import OLD, PauseSite, create
from settling import settle

CHECKPOINT = "sqlite3 data/app.db 'PRAGMA wal_checkpoint(TRUNCATE)' >/dev/null\n"
OWN_CHANGES = {
    "copy": ("rm data/sub/queue.db; cp data/app.db data/sub/queue.db\n", {}),
    "rename": ("rm data/sub/queue.db; mv data/app.db data/sub/queue.db\n", {"app.db": None}),
}


def restart_in_order(site):
    """Each member then has a list with the counters of all databases, and makes the next one only after 5 s."""
    for m in site:
        m.process.p.terminate()
    for m in site:
        m.stop()
    for m in site:
        m.start()
    site.next_start()
    return site.holder


def kill_and_start(site):
    for m in site:
        m.kill()
    for m in site:
        m.start()


@pytest.mark.parametrize("change", OWN_CHANGES)
@pytest.mark.parametrize("n", [1, 3])
def test_a_crash_after_the_programs_own_backup(box, n, change):
    script, differences = OWN_CHANGES[change]
    with PauseSite(box, n) as site:
        site.form()
        m = restart_in_order(site)
        m.dust("exec", "--", "sh", "-ec", CHECKPOINT + script + create("data/new.db", "new"))
        kill_and_start(site)
        expected = {**OLD, "new.db": ["new"], **differences}
        assert site.next_start() == {name: rows for name, rows in expected.items() if rows}
        settle(site)
        assert not any("replaced" in each.log() for each in site)


def crash_and_put_back(site, names):
    m = site.form()
    m.stop()
    m.shell("cp -a data copy")
    m.start()
    site.next_start()
    m = restart_in_order(site)
    m.dust("exec", "--", "sqlite3", "data/sub/queue.db", "INSERT INTO t VALUES('late')")
    m.kill()
    m.shell("".join(f"cp copy/{name} data/{name}\n" for name in names))
    return m.start()


@pytest.mark.parametrize("side, rows", [([], ["old"]), (["--use", "cluster"], ["old", "late"])],
                         ids=["directory", "log"])
def test_a_single_member_does_not_guess_whether_it_needs_its_log(box, side, rows):
    with PauseSite(box, 1) as site:
        m = crash_and_put_back(site, ["app.db"])
        m.says("sub/queue.db may lack commits").stop()
        assert not m.new_reports() and not (m.data / ".deleted-dust").exists()
        m.start().says("dust resume")
        m.dust("resume", *side)
        assert site.next_start() == {**OLD, "sub/queue.db": rows}


def test_a_single_member_takes_a_whole_restore_after_a_crash(box):
    with PauseSite(box, 1) as site:
        crash_and_put_back(site, ["app.db", "sub/queue.db"])
        assert site.next_start() == OLD
