/* lineage - how a cluster shows that it continues another one, which lets it go on in that one's archive.
 *
 * `dust restore` and `dust recover` make a plain database, and record its origin in the bytes of the header that SQLite
 * reserves and ignores. So the origin stays with the file when it is renamed or copied, and ends with it.
 *
 *     offset  size
 *         72     4  "from"
 *         76    16  the id of the cluster that the data comes from
 *
 * A file that was saved together with other databases of its member is a *part*.
 *
 *         72     2  "of"
 *         74     2  the start of a BLAKE2b-128 hash of the database's name
 *         76    16  the id of the cluster that the data comes from
 *
 * Only the second half of that id is needed to continue the cluster. The first half differs in two cases. It is zeros in a file
 * whose cluster was abandoned while it formed. And in the result of `dust recover`, it says where the
 * survivor's log ended, which lets the next cluster retire the old one (raft/membership/retire.h):
 *
 *          0     4  the index of the last entry, little-endian and modulo 2^32
 *          4     1  its term, modulo 256
 *          5     3  "rec"
 *
 * A cluster that is begun on such a file derives its id from that one, so every member knows its ancestors:
 *
 *          0     4  random
 *          4     4  "from"; random up to version 0.3.0
 *          8     6  the same as in the predecessor's id
 *         14     2  one more than in the predecessor's id, little-endian and modulo 65536
 *
 * Version 0.2.0 filled bytes 8 to 15 with the start of a BLAKE2b-128 hash of bytes 0 to 7 and the predecessor's id. */
#ifndef DUST_VFS_FORMAT_LINEAGE_H
#define DUST_VFS_FORMAT_LINEAGE_H

#include <sodium.h>

#include "vfs/format/vid.h"

#define ORIGIN_OFFSET 72
#define ORIGIN_SIZE 20

static const uint8_t origin_tag[4] = {'f', 'r', 'o', 'm'};
static const uint8_t part_tag[2] = {'o', 'f'};
static const uint8_t recovery_tag[3] = {'r', 'e', 'c'};

/* `part_name` is NULL unless the file is a part. */
static inline void origin_encode(uint8_t out[ORIGIN_SIZE], const struct vid *cluster, const char *part_name)
{
    uint8_t hash[16];

    memcpy(out, origin_tag, sizeof origin_tag);
    memcpy(out + sizeof origin_tag, cluster->b, sizeof cluster->b);
    if (part_name != NULL) {
        crypto_generichash(hash, sizeof hash, (const uint8_t *)part_name, strlen(part_name), NULL, 0);
        memcpy(out, part_tag, sizeof part_tag);
        memcpy(out + sizeof part_tag, hash, sizeof origin_tag - sizeof part_tag);
    }
}

static inline bool origin_is_part(const uint8_t bytes[ORIGIN_SIZE])
{
    return memcmp(bytes, part_tag, sizeof part_tag) == 0;
}

/* Returns zeros if the bytes record no origin. */
static inline struct vid origin_decode(const uint8_t bytes[ORIGIN_SIZE])
{
    struct vid cluster = {{0}};

    if (memcmp(bytes, origin_tag, sizeof origin_tag) == 0 || origin_is_part(bytes)) {
        memcpy(cluster.b, bytes + sizeof origin_tag, sizeof cluster.b);
    }
    return cluster;
}

static inline struct vid origin_of_abandoned(const struct vid *cluster)
{
    struct vid origin = *cluster;

    memset(origin.b, 0, 8);
    return origin;
}

/* Does the data come from `dust restore` or `dust recover`? */
static inline bool origin_is_restored(const struct vid *origin)
{
    return !sodium_is_zero(origin->b, 8);
}

static inline struct vid origin_of_recovery(const struct vid *cluster, uint64_t last_index, uint64_t last_term)
{
    struct vid origin = *cluster;

    for (int i = 0; i < 4; i++) {
        origin.b[i] = (uint8_t)(last_index >> (8 * i));
    }
    origin.b[4] = (uint8_t)last_term;
    memcpy(origin.b + 5, recovery_tag, sizeof recovery_tag);
    return origin;
}

static inline bool origin_is_recovery(const struct vid *origin)
{
    return memcmp(origin->b + 5, recovery_tag, sizeof recovery_tag) == 0;
}

/* Is this entry of the old cluster beyond the end of the survivor's log, or of a later term? */
static inline bool origin_lacks_entry(const struct vid *origin, uint64_t index, uint64_t term)
{
    uint32_t last_index = 0, entries_ahead;
    uint8_t terms_ahead = (uint8_t)(term - origin->b[4]);

    for (int i = 0; i < 4; i++) {
        last_index |= (uint32_t)origin->b[i] << (8 * i);
    }
    entries_ahead = (uint32_t)index - last_index;
    return (entries_ahead != 0 && entries_ahead <= INT32_MAX) || (terms_ahead != 0 && terms_ahead <= INT8_MAX);
}

static inline uint16_t lineage_depth(const struct vid *cluster)
{
    return (uint16_t)(cluster->b[14] | cluster->b[15] << 8);
}

/* Replaces the second half of *cluster. */
static inline void lineage_derive(struct vid *cluster, const struct vid *predecessor)
{
    uint16_t depth = (uint16_t)(lineage_depth(predecessor) + 1);

    memcpy(cluster->b + 8, predecessor->b + 8, 6);
    cluster->b[14] = (uint8_t)depth;
    cluster->b[15] = (uint8_t)(depth >> 8);
}

static inline void lineage_mark_restored(struct vid *cluster)
{
    memcpy(cluster->b + 4, origin_tag, sizeof origin_tag);
}

/* Was the cluster begun on restored or recovered data? */
static inline bool lineage_is_restored(const struct vid *cluster)
{
    return memcmp(cluster->b + 4, origin_tag, sizeof origin_tag) == 0;
}

/* Does the data with this origin come from that cluster, or from one that was restored from the same predecessor? */
static inline bool lineage_is_origin(const struct vid *cluster, const struct vid *origin)
{
    return memcmp(cluster->b + 8, origin->b + 8, 8) == 0;
}

/* Does the cluster come from `ancestor`, directly or through others? */
static inline bool lineage_continues(const struct vid *cluster, const struct vid *ancestor)
{
    uint16_t distance = (uint16_t)(lineage_depth(cluster) - lineage_depth(ancestor));
    uint8_t input[24], hash[16];

    if (memcmp(cluster->b + 8, ancestor->b + 8, 6) == 0) {
        return distance != 0 && distance <= INT16_MAX;
    }

    /* Version 0.2.0 derived the id by a hash, which shows only the direct predecessor. */
    memcpy(input, cluster->b, 8);
    memcpy(input + 8, ancestor->b, 16);
    crypto_generichash(hash, sizeof hash, input, sizeof input, NULL, 0);
    return memcmp(cluster->b + 8, hash, 8) == 0;
}

#endif
