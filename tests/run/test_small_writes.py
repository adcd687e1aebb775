"""A small write in place costs about its own size, and comes back in every way (tools/dust/run/files/chunks.h)."""
import pytest

import tool
from cluster import SCALE
from data_machines import DataSite

SMALL_PACKS = {"LIBDUST_PACK_BYTES": str(1 << 16)}
EDIT = """
    import os, random
    size, seed, n_flushes = arg
    draw = random.Random(seed)
    fd = os.open("data/index", os.O_RDWR | os.O_CREAT)
    if os.fstat(fd).st_size == 0:
        os.write(fd, draw.randbytes(size))
        os.fsync(fd)
    for _ in range(n_flushes):
        os.pwrite(fd, draw.randbytes(4096), draw.randrange(0, size, 4096))
        os.fdatasync(fd)
    os.close(fd)"""


def in_store(machine, query):
    return tool.sql(str(machine.data / ".dust.app.files"), query)[0]


@pytest.mark.parametrize("mebibytes, flushes", [(1, 2400), (16, 400)])
def test_a_flushed_page_adds_under_20_kb_to_the_log(box, mebibytes, flushes):
    with DataSite(box, 1) as site:
        m = site.start()
        m.run.py(EDIT, [mebibytes << 20, 0, 0])
        (index,), costs = in_store(m, "SELECT max(idx) FROM dust_log"), []
        for seed in range(1, 1 + max(2, round(flushes * SCALE / 50))):
            m.run.py(EDIT, [mebibytes << 20, seed, 50])
            first, last, size = in_store(m, f"SELECT min(idx), max(idx), sum(bytes) FROM dust_log WHERE idx > {index}")
            if first == index + 1:  # otherwise the log has been compacted
                costs.append(size / 50)
            index = last
        print("bytes for each flush:", [round(cost) for cost in costs])
        assert 4096 < sum(costs) / len(costs) < 20000


def test_deltas_in_several_packs_survive_a_kill_and_a_backup(box):
    with DataSite(box) as site:
        flags = "--election", "300ms"
        holder = site.start(*flags, env=SMALL_PACKS)
        holder.run.py(EDIT, [600000, 1, 60])
        flushed = (holder.data / "index").read_bytes()
        former = holder.kill()
        holder = site.next_holder()
        assert (holder.data / "index").read_bytes() == flushed

        holder.run.py(EDIT, [600000, 2, 10])
        flushed = (holder.data / "index").read_bytes()
        assert in_store(holder, "SELECT count(*) FROM chunk a JOIN chunk b ON a.base = b.hash AND a.pack != b.pack")[0]
        former.start(*flags, env=SMALL_PACKS)
        former.await_files_of(holder)
        holder.output_of(holder.dust, "backup", "saved", "data")
        assert (holder.folder / "saved/index").read_bytes() == flushed


def test_one_file_is_restored_with_the_packs_of_its_bases(box):
    with DataSite(box, 1) as site:
        archive = site[0].folder / "archive"
        archive.mkdir()
        m = site.start("--archive", f"file://{archive}", env=SMALL_PACKS)
        m.says("is complete")
        m.run.py(EDIT, [600000, 1, 40])
        m.stop()
        m.output_of(m.dust, "restore", f"file://{archive}", "one", "--file", "index")
        m.output_of(m.dust, "restore", f"file://{archive}", "all/")
        for restored in "one", "all/index":
            assert (m.folder / restored).read_bytes() == (m.data / "index").read_bytes()
