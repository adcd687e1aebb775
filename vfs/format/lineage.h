/* lineage - how a cluster shows that it continues another one, which lets it go on in that one's archive.
 *
 * `dust restore` and `dust recover` make a plain database, and record its origin in the bytes of the header that SQLite
 * reserves and ignores. So the origin stays with the file when it is renamed or copied, and ends with it.
 *
 *     offset  size
 *         72     4  "from"
 *         76    16  the id of the cluster that the data comes from
 *
 * A file that was saved together with other databases of its member is a *part*. Versions up to 0.3.0 see no origin in it.
 *
 *         72     2  "of"
 *         74     2  the start of a BLAKE2b-128 hash of the database's name
 *         76    16  the id of the cluster that the data comes from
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

/* Does the cluster come from `ancestor`, directly or through others? */
static inline bool lineage_continues(const struct vid *cluster, const struct vid *ancestor)
{
    uint16_t distance = (uint16_t)(lineage_depth(cluster) - lineage_depth(ancestor));
    uint8_t input[24], hash[16];

    if (memcmp(cluster->b + 8, ancestor->b + 8, 6) == 0) {
        return distance != 0 && distance <= INT16_MAX;
    }
    memcpy(input, cluster->b, 8);
    memcpy(input + 8, ancestor->b, 16);
    crypto_generichash(hash, sizeof hash, input, sizeof input, NULL, 0);
    return memcmp(cluster->b + 8, hash, 8) == 0;
}

#endif
