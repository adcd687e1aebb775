"""A leader with a corrupt page hands over, so that it can fetch the page from the next leader."""

from test_damage import cluster, flip, log_of, repaired

from cluster import wait_until

HANDOVERS_MAX = 6  # IN_VAIN_MAX of raft/health/repair.c, for three members


def test_it_asks_the_leader_of_its_last_handover(box):
    """The member uses up its attempts, because it is elected again each time before it has asked for the page."""
    members = cluster(box, 3)
    damaged = box.leader(*members)
    own_id = damaged.id()
    flip(damaged.path, b"row 000200 ")

    def has_handed_over():
        return any(m.role() == "leader" for m in members if m is not damaged)

    for _ in range(HANDOVERS_MAX):
        wait_until("it hands over", lambda: has_handed_over() or "repaired" in log_of(damaged), 40, every=0.005)
        damaged.sql("SELECT dust_transfer(?)", own_id)
    repaired(damaged)
    box.same_files(*members)
