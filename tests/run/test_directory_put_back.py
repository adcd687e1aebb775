"""A directory that is put back while dust is stopped is taken whole, or not at all."""
import json

import pytest

import seeds
from cluster import SCALE, wait_until
from operator_model import run_sequence
from pause_machines import NEW, OLD, UPGRADE, PauseSite
from settling import settle


def upgrade_after_copy(site):
    m = site.form()
    m.dust("pause")
    m.shell("cp -a data ../copy\n" + UPGRADE)
    m.dust("resume")
    assert site.next_start() == NEW
    settle(site)
    return m


@pytest.mark.parametrize("n", [1, 3])
@pytest.mark.parametrize("number", range(30 if SCALE >= 1 else 1))
def test_a_random_operator(box, n, number):
    run_sequence(box, n, f"{seeds.draw()} {number}", 5 if SCALE >= 1 else 2)


@pytest.mark.parametrize("side, expected", [([], OLD), (["--use", "cluster"], NEW)], ids=["directory", "cluster"])
def test_another_machine_runs_it_until_the_operator_chooses(box, side, expected):
    with PauseSite(box, 3) as site:
        m = upgrade_after_copy(site)
        m.stop()
        m.shell("rm -rf data/*; cp -a ../copy/* data")
        m.start().says("run `dust resume")
        assert site.next_start() == NEW and site.holder is not m
        assert f"dust resume {m.data}" in [f["command"] for f in json.loads(m.dust("doctor", "--json", code=2))]
        m.dust("exec", "--", "true", code=3)
        m.dust("resume", *side)
        if side:
            settle(site)
            m.shell(f"dust transfer --lock app {m.address} data")
        assert (site.next_start(), site.holder) == (expected, m)
        assert site.fail_over() == expected


def test_a_copy_that_is_put_back_on_every_machine(box):
    with PauseSite(box, 3) as site:
        m = upgrade_after_copy(site)
        for each in site:
            each.process.p.terminate()
        for each in site:
            each.stop()
            each.shell("rm -rf data/*; cp -a ../copy/* data")
        for each in site:
            each.start()
        m.says("run `dust resume").dust("resume", "--timeout", "100s")
        assert site.next_start() == OLD
        for each in site.besides(m):
            each.dust("resume", "--use", "cluster")
        assert site.fail_over() == OLD


def test_a_cluster_of_one_waits_only_if_it_is_empty_or_damaged(box):
    with PauseSite(box, 1) as site:
        m = upgrade_after_copy(site)
        damage = "cp -a ../copy/* data; truncate -s 5000 data/app.db"
        for script, words in ("rm -rf data/*", "is empty"), (damage, "sound"):
            m.stop()
            m.shell(script)
            m.start().says(words)
        m.stop()
        m.shell("cp -a ../copy/* data")
        m.start()
        assert site.next_start() == OLD


def test_an_edited_file_needs_no_command(box):
    with PauseSite(box, 3) as site:
        m = site.form()
        for each in site:
            each.process.p.terminate()
        for each in site:
            each.stop()
        m.shell("echo edited > data/version.txt; chown -R $(id -u) data")
        for each in site:
            each.start()
        assert site.next_start()["app.db"] == ["old"]
        settle(site)
        assert "dust resume" not in m.log()


def test_the_pause_is_where_it_is_typed(box):
    with PauseSite(box, 3) as site:
        former = site.form()
        m = site.besides(former)[0]
        former.dust("exec", "--", "sh", "-c", "echo late > data/late.txt")
        assert "this machine" in m.dust("pause")
        assert not any(each.new_reports() for each in site) and (m.data / "late.txt").exists()
        assert "another machine" in former.dust("pause", code=1)

        (m.folder / "broken").touch()
        assert "runs on" not in m.dust("resume", code=1).partition("dust:")[2]
        wait_until("another runs it", lambda: any(each.new_reports() for each in site.besides(m)))


def test_a_failure_just_before_the_pause_is_not_blamed_on_the_resume(box):
    """The start record lags, so a script can pause and resume before it shows that failure."""
    with PauseSite(box, 1) as site:
        m = site.form()
        for n_failures in range(2, 8, 2):
            m.dust("pause")
            (m.folder / "broken").touch()
            m.dust("resume", code=1)
            wait_until("the next failure", lambda: m.log().count("exited with 9") >= n_failures, 90)  # noqa: B023
            m.dust("pause")
            (m.folder / "broken").unlink()
            assert "runs on" in m.dust("resume")


def test_a_pause_after_a_restart_needs_no_word_from_a_machine_that_is_down(box):
    with PauseSite(box, 3) as site:
        holder = site.form()
        lost, other = site.besides(holder)
        for m in lost, other, holder:
            m.kill()
        holder.start()
        other.start()
        site.next_start()
        assert "paused on" in holder.dust("pause")


def test_a_copy_that_was_put_too_deep_is_set_aside_with_its_state(box):
    with PauseSite(box, 1) as site:
        m = site.form()
        m.dust("pause")
        m.shell("cp -a data copy; cp -a copy data/nested")
        assert "copy of a whole data directory" in m.dust("resume", code=1)
        m.dust("resume", "--use", "cluster")
        assert site.next_start() == OLD and not list(m.data.glob("nested/.member*"))


@pytest.mark.parametrize("n", [1, 3])
def test_a_job_in_the_middle_of_a_restore_changes_nothing(box, n):
    with PauseSite(box, n) as site:
        m = upgrade_after_copy(site)
        m.stop()
        m.shell("rm -rf data/*; cp -a ../copy/version.txt data")
        assert m.attempt(m.command, "exec", "data", "--", "true").returncode != 0
        assert [path.name for path in m.data.glob("[a-z]*")] == ["version.txt"]


def test_a_backup_in_a_pause_has_the_directories_of_files(box):
    with PauseSite(box, 1) as site:
        site[0].flags = ["--files", "uploads"]
        site[0].shell("mkdir -p uploads/a; echo photo > uploads/a/photo")
        m = site.form()
        m.dust("pause")
        assert m.shell("dust backup data copy/ > /dev/null; cat copy/parent/uploads/a/photo") == "photo\n"


def test_the_users_key_is_not_replicated_and_a_rejoin_does_not_need_it(box):
    with PauseSite(box, 3) as site:
        config = site[0].data / ".config/dust"
        for m in site:
            m.env["DUST_CONFIG_DIR"] = str(config)
        site.form()
        m = site[1]
        before = (m.data / ".member-dust/key-local").read_text()
        wait_until("the files have arrived", lambda: all((each.data / ".config/dust").exists() for each in site))
        assert [len(list(each.data.glob(".config/dust/*"))) for each in site] == [1, 0, 0]

        next(config.iterdir()).unlink()
        m.dust("pause")
        m.shell("cp -a data copy; rm -rf data; mv copy data")
        m.dust("resume")
        assert site.next_start() == OLD
        assert (m.data / ".member-dust/key-local").read_text() == before and not (m.data / ".member-dust/key").exists()
