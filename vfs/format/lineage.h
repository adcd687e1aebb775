/* lineage - the id of a cluster that continues another one, after a restore from its archive.
 *
 * Its first half is random, like all of any other cluster's id. Its second half is the start of a BLAKE2b-128 hash of
 * the first half and the predecessor's id. So every member can show which cluster it continues, and nothing has to be
 * stored. */
#ifndef DUST_VFS_FORMAT_LINEAGE_H
#define DUST_VFS_FORMAT_LINEAGE_H

#include <sodium.h>

#include "vfs/format/vid.h"

/* Replaces the second half of *cluster. */
static inline void lineage_derive(struct vid *cluster, const struct vid *predecessor)
{
    uint8_t input[24], hash[16];

    memcpy(input, cluster->b, 8);
    memcpy(input + 8, predecessor->b, 16);
    crypto_generichash(hash, sizeof hash, input, sizeof input, NULL, 0);
    memcpy(cluster->b + 8, hash, 8);
}

static inline bool lineage_continues(const struct vid *cluster, const struct vid *predecessor)
{
    struct vid derived = *cluster;

    lineage_derive(&derived, predecessor);
    return vid_equal(&derived, cluster);
}

#endif
