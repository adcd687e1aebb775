/* raft/identity/shape: the cluster's shape, in a message or a file. The input is the shape, whole. It is tried as it is,
 * and with a right checksum; its first bytes are taken for the cluster's id. */
#include <xxhash.h>

#include "raft/identity/shape.h"
#include "tests/fuzz/fuzz.h"
#include "vfs/util/bytes.h"

static void try_decoding(const uint8_t *data, size_t size)
{
    struct shape shape, untouched, again;
    uint8_t encoded[SHAPE_BYTES_MAX];
    struct vid cluster = {{0}};

    memcpy(cluster.b, data, size < sizeof cluster.b ? size : sizeof cluster.b);
    memset(&untouched, 0x5a, sizeof untouched);
    shape = untouched;
    if (!shape_decode(data, size, &cluster, &shape)) {
        check(memcmp(&shape, &untouched, sizeof shape) == 0);
        return;
    }
    check(shape_decode(encoded, shape_encode(&shape, &cluster, encoded), &cluster, &again));
    check(again.term == shape.term && again.edit == shape.edit && again.voters == shape.voters &&
          again.spares == shape.spares && again.retiring == shape.retiring);
    for (unsigned i = 0; i < SHAPE_MEMBERS_MAX; i++) {
        check(shape_mark_of(&shape, shape.members[i].id) <= SHAPE_AWAY);
        check(shape_mark_of(&again, shape.members[i].id) == shape_mark_of(&shape, shape.members[i].id));
    }
    cluster.b[0] ^= 1;
    check(!shape_decode(data, size, &cluster, &again));
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    uint8_t *copy = exact_copy(data, size);

    if (size != 0) {
        try_decoding(copy, size);
    }
    if (size >= 8) {
        put64(copy + size - 8, XXH64(copy, size - 8, 0));
        try_decoding(copy, size);
    }
    free(copy);
    return 0;
}
