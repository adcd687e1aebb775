"""Two seeds of sync_sequences.py, one for each way in. They share the faults."""
import os

import pytest

import seeds
from cluster import wait_until
from sync_machines import SyncSite
from sync_sequences import DISK_MB, FAULTS, NAMES, resize, run_seed


@pytest.mark.parametrize("seed, faults", [(1, FAULTS[:4]), (2, FAULTS[4:])], ids=["1", "2"])
def test_each_copy_finds_a_state_that_the_promise_allows(box, small_disk, seed, faults):
    for name in NAMES:
        small_disk(name, DISK_MB, 1)
    counts = run_seed(box, seeds.draw(seed), faults)
    assert counts["copies"] > len(faults) and counts["versions"] > counts["copies"] and counts["flushes"]


def test_a_standby_without_room_for_the_files_declines_the_lock(box, small_disk):
    """Its databases are on another disk, so it still votes."""
    machines = SyncSite(box)
    for machine in machines:
        os.remove(small_disk(machine.name + "/uploads", 1, 1) + "/filler")
    holder = machines.start("--files", "uploads")
    full, other = machines.besides(holder)
    for machine in holder, other:
        resize(machine.folder / "uploads", 4)
    holder.shell("head -c 2000000 /dev/urandom > ../uploads/f")
    holder.commit()
    full.says("Free some space")
    holder.kill()
    assert machines.next_holder() is other
    resize(full.folder / "uploads", 4)
    path = full.folder / "uploads/f"  # it may be there already, from a cut that found it still empty
    wait_until("the content arrives", lambda: path.exists() and path.stat().st_size == 2000000)
    assert len({(machine.folder / "uploads/f").read_bytes() for machine in machines}) == 1
