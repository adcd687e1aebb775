"""A configuration entry holds nothing of the leader's memory."""
import struct

import raftlog

CHANGE = 3  # the type of a log entry with a configuration


def padding(data):
    at = 9
    for _ in range(struct.unpack_from("<Q", data, 1)[0]):
        at = data.index(0, at + 8) + 2
    return data[at:]


def test_the_padding_is_zeros(box):
    dirty = {"GLIBC_TUNABLES": "glibc.malloc.perturb=90:glibc.malloc.tcache_count=0"}  # new memory is not zeros
    members = box.cluster(3, env=dirty)
    box.settle(*members)
    for m in members:
        entries = raftlog.entries(raftlog.log(m.path + "-dust/raft")).values()
        found = b"".join(padding(data) for _, kind, data in entries if kind == CHANGE)
        assert found and found == bytes(len(found)), m.name
