"""The packs of a store of files (tools/dust/run/files/packs.h), scaled down to a few chunks each."""
import itertools
import os
import random
import re
import shutil
import subprocess
import threading
import time

import pytest

import tool
from cluster import SCALE, SLOW, Dead, SqlError, wait_until
from data_machines import DataSite

PACK_BYTES = 1 << 16
FILE_BYTES = 40000
SMALL_PACKS = {"LIBDUST_PACK_BYTES": str(PACK_BYTES)}
FILL = """
    import random
    for n in arg:
        with open(f"data/photo.{n}", "wb") as f:
            f.write(random.Random(n).randbytes(%d))""" % FILE_BYTES


def content(n):
    return random.Random(n).randbytes(FILE_BYTES)


def upload(machine, numbers):
    """The rows of t are the numbers of the files that exist."""
    machine.run.py(FILL, list(numbers))
    machine.run.sql("INSERT INTO t VALUES" + ",".join(f"({n})" for n in numbers))


def delete(machine, numbers):
    machine.run.sql(f"DELETE FROM t WHERE x IN ({','.join(map(str, numbers))})")
    machine.shell("rm " + " ".join(f"photo.{n}" for n in numbers))


def assert_rows_have_files(folder):
    """For a saved directory. Returns the numbers."""
    rows = subprocess.run(["sqlite3", folder / "app.db", "SELECT x FROM t"], capture_output=True, text=True, check=True)
    numbers = sorted(map(int, rows.stdout.split()))
    assert [n for n in numbers if (folder / f"photo.{n}").read_bytes() != content(n)] == []
    return numbers


def packs(machine):
    return sorted(machine.data.glob(".dust.app+*.files"))


def in_index(machine, query):
    return tool.sql(str(machine.data / ".dust.app.files"), query)


def index_with_table(machine):
    """An index of the log from which on app.db has the table t."""
    return tool.sql(str(machine.data / "app.db"), "SELECT dust_index() FROM (SELECT count(*) FROM t)")[0][0]


def await_compact(holder, live_bytes):
    """The slack is what a small store may keep: half a pack of garbage, and a quarter in the index."""
    wait_until("the garbage has gone", lambda: in_index(
        holder, "SELECT sum(bytes) FROM pack")[0][0] <= 1.15 * live_bytes + PACK_BYTES, 60, 0.1)


def size_of(folder):
    return sum(path.stat().st_size for path in folder.rglob("*") if path.is_file())


def test_packs_are_in_no_list_and_give_space_back_on_every_member(box):
    with DataSite(box) as site:
        holder = site.start("--election", "300ms", env=SMALL_PACKS)
        upload(holder, range(40))
        before = packs(holder)
        assert len(before) >= 10
        assert sorted(row["name"] for row in tool.as_json("databases", str(holder.data))) == [
            ".dust.app.files", "app.db"]
        assert [name for name in holder.run.py("import os; result = os.listdir('data')") if "dust" in name] == []
        assert "part of the store" in tool.run("drop", str(before[0]), code=1)

        delete(holder, range(0, 40, 2))
        await_compact(holder, 20 * FILE_BYTES)
        for machine in site:
            wait_until("it has deleted the dropped packs", lambda: len(packs(machine)) < 0.7 * len(before) and
                       not list(machine.data.glob("*-dropped-*")), 60, 0.1)

        newcomer = site.add("m3")
        newcomer.start(env=SMALL_PACKS)
        newcomer.await_files_of(holder)
        assert (newcomer.data / "photo.39").read_bytes() == content(39)


def test_a_snapshot_does_not_repeat_unchanged_files(box):
    with DataSite(box, 1) as site:
        archive = site[0].folder / "archive"
        archive.mkdir()
        holder = site.start(env=SMALL_PACKS)
        upload(holder, range(100))
        holder.stop()
        site.start("--archive", f"file://{archive}", "--snapshot-every", "1s", env=SMALL_PACKS).says("is complete")
        first = size_of(archive)
        for n in range(2):
            known = set(archive.glob("**/snapshots/*"))
            holder.shell(f"echo 1 > small.{n}")
            holder.run.sql("UPDATE t SET x = x + 0.0 WHERE x = 0")
            wait_until("there is another snapshot", lambda: set(archive.glob("**/snapshots/*")) - known)
        assert first > 100 * FILE_BYTES and size_of(archive) - first < first / 5


def test_kills_during_sealing_and_compaction_lose_nothing(box):
    seeded = random.Random(1)
    with DataSite(box) as site:
        archive = site[0].folder / "archive"
        archive.mkdir()
        flags = "--election", "300ms", "--archive", f"file://{archive}", "--snapshot-every", "2s"
        holder = site.start(*flags, env=SMALL_PACKS)
        wait_until("there is a snapshot", lambda: list(archive.glob("**/snapshots/*")))
        with_table = index_with_table(holder)
        kept = set()
        for first in range(0, 1000 * max(2, int(4 * SCALE)), 1000):
            killer = threading.Timer(seeded.uniform(0.5, 2), holder.kill)
            killer.start()
            try:
                for n in range(first, first + 1000, 4):
                    upload(holder, range(n, n + 4))
                    kept |= {n, n + 2}
                    delete(holder, [n + 1, n + 3])
            except (Dead, SqlError, OSError):
                pass
            killer.join()
            former, holder = holder, site.next_holder()
            former.start(*flags, env=SMALL_PACKS)
            rows = {row[0] for row in holder.run.sql("SELECT x FROM t")}
            assert kept <= rows and [n for n in rows if (holder.data / f"photo.{n}").read_bytes() != content(n)] == []
        await_compact(holder, len(list(holder.data.glob("photo.*"))) * FILE_BYTES)

        points = [row["index"] for row in tool.as_json("history", f"file://{archive}") if row["index"] >= with_table]
        assert len(points) > 2
        for index in points if SCALE > 1 else seeded.sample(points, 3):
            restored = holder.folder / "restored"
            tool.run("restore", f"file://{archive}", f"{restored}/", "--index", str(index))
            assert_rows_have_files(restored)
            shutil.rmtree(restored)


def test_kills_during_expiry_leave_every_point_whole(box):
    with DataSite(box, 1) as site:
        m, archive = site[0], site[0].folder / "archive"
        archive.mkdir()
        flags = "--archive", f"file://{archive}", "--snapshot-every", "1s", "--keep", "1s"
        site.start(*flags, env=SMALL_PACKS).says("is complete")
        numbers, with_table, seen = itertools.count(0, 2), index_with_table(m), set()

        def write():
            n = next(numbers)
            upload(m, [n, n + 1])
            delete(m, [n + 1])

        def points():
            return [row["index"] for row in tool.as_json("history", f"file://{archive}") if row["index"] >= with_table]

        def has_lost_an_object():
            """It looks without a pause for a while, because the kill has to follow the first deletion."""
            until = time.monotonic() + 0.3
            while time.monotonic() < until:
                present = {name for path in archive.glob("*/snapshots") for name in os.listdir(path) if name[0] != "."}
                if not seen <= present:
                    return True
                seen.update(present)
            return False

        wait_until("the table is archived", lambda: write() or points(), 60, 0.3)
        for turn in range(max(1, int(4 * SCALE))):
            if turn != 0:
                site.start(*flags, env=SMALL_PACKS)
            seen.clear()
            wait_until("a snapshot expires", lambda: write() or has_lost_an_object(), 60)
            m.kill()
            for point in [[], *(["--index", str(index)] for index in points())]:
                restored = m.folder / "restored"
                tool.run("restore", f"file://{archive}", f"{restored}/", *point)
                assert_rows_have_files(restored)
                shutil.rmtree(restored)


def test_a_backup_is_consistent_while_packs_are_dropped(box):
    n_files = 400 if SCALE >= 1 else 140
    with DataSite(box, 1) as site:
        holder = site.start(env=SMALL_PACKS)
        upload(holder, range(n_files))
        assert len(packs(holder)) > n_files / 2.1
        backup = subprocess.Popen([tool.DUST, "backup", "saved", "data"], cwd=holder.folder, text=True,
                                  stdout=subprocess.PIPE, stderr=subprocess.STDOUT)
        wait_until("it copies the packs", lambda: list(holder.folder.glob("saved*/.dust.app+*")))
        backup.send_signal(subprocess.signal.SIGSTOP)
        try:
            delete(holder, range(n_files - 1))
            wait_until("most are dropped", lambda: len(packs(holder)) < 5, 90, 0.1)
        finally:
            backup.send_signal(subprocess.signal.SIGCONT)
        output = backup.communicate(timeout=100 * SLOW)[0]
        assert backup.returncode == 0 and "saved: 1 database\n" in output, output
        assert assert_rows_have_files(holder.folder / "saved") == list(range(n_files))
        wait_until("the dropped packs are deleted", lambda: not list(holder.data.glob("*-dropped-*")))


@pytest.mark.parametrize("way", ["backup", "restore", "recover", "in-place"])
def test_a_saved_store_begins_a_cluster_with_its_packs(box, way):
    with DataSite(box, 1) as site:
        m, url = site[0], f"file://{site[0].folder}/archive"
        (m.folder / "archive").mkdir()
        site.start("--archive", url, env=SMALL_PACKS).says("is complete")
        upload(m, range(10))
        m.stop()
        if way == "in-place":
            assert "can be behind the databases" in m.output_of(m.dust, "recover", "--in-place", "data")
        else:
            said = m.output_of(m.dust, *{"backup": ["backup", "saved", "data"], "restore": ["restore", url, "saved/"],
                                         "recover": ["recover", "data", "saved"]}[way])
            assert way == "recover" or re.search(r"\b1 database\b", said), said
            assert assert_rows_have_files(m.folder / "saved") == list(range(10))
            shutil.rmtree(m.data)
            (m.folder / "saved").rename(m.data)
        site.start(env=SMALL_PACKS)
        upload(m, range(10, 20))
        m.output_of(m.dust, "backup", "again", "data")
        assert assert_rows_have_files(m.folder / "again") == list(range(20))


def test_one_file_comes_back_from_a_pack_even_if_that_was_dropped(box):
    with DataSite(box, 1) as site:
        m, archive = site[0], site[0].folder / "archive"
        archive.mkdir()
        site.start("--archive", f"file://{archive}", "--snapshot-every", "1s", env=SMALL_PACKS).says("is complete")
        upload(m, range(20))
        delete(m, range(10))
        await_compact(m, 10 * FILE_BYTES)
        m.stop()
        for n in 3, 15:
            m.output_of(m.dust, "restore", f"file://{archive}", f"back.{n}", "--file", f"photo.{n}")
            assert (m.folder / f"back.{n}").read_bytes() == content(n)
        assert ".dust.app+" not in m.output_of(m.dust, "history", f"file://{archive}")


def test_a_missing_pack_fails_the_export_and_dropping_the_store_deletes_its_packs(box):
    with DataSite(box, 1) as site:
        m = site.start(env=SMALL_PACKS)
        upload(m, range(10))
        m.stop()
        lost = max(packs(m), key=os.path.getsize)
        lost.rename(m.folder / "lost")
        failed = m.attempt(m.dust, "backup", "saved", "data", "--timeout", "300ms")
        assert failed.returncode == 1 and lost.name in failed.stderr and not (m.folder / "saved").exists()
        (m.folder / "lost").rename(lost)
        m.output_of(m.dust, "drop", "data/.dust.app.files")
        assert list(m.data.glob(".dust.app+*")) == []


def test_only_the_later_of_two_stores_of_a_directory_is_written_out(box):
    with DataSite(box, 1) as site:
        m = site.start("--lock", "wiki")
        m.shell("echo old > page; touch deleted")
        m.stop()
        site.start("--lock", "app")
        m.shell("echo new > page; rm deleted")
        m.commit()
        backup = m.attempt(m.dust, "backup", "saved", "data")
        assert ".dust.wiki.files has earlier files" in backup.stderr and "saved: 1 database\n" in backup.stdout
        assert (m.folder / "saved/page").read_text() == "new\n" and not (m.folder / "saved/deleted").exists()
