/* The format of a snapshot's descriptor, 56 bytes, little-endian:
 *     0   4  magic "dsnp"
 *     4   4  format 1
 *     8   8  index of the entry that made the version (informative)
 *    16   4  page size
 *    20   4  number of pages
 *    24  16  version id
 *    40  16  cluster id
 * Format 2 is for a cluster that has used named locks. It goes on:
 *    56   4  bytes of their table, at least 1
 *    60      the table (vfs/format/lock_table.h), and zeros up to a multiple of 8
 * Format 3 is for a cluster that has had more than one database. The table may be empty there. After it come 4 bytes
 * with the length of the listings, the listings (listing.c), and the zeros.
 * Format 4 is the same, for a cluster that has renamed a database. */
#include "raft/storage/descriptor.h"

#include <string.h>

#include "raft/storage/listing.h"
#include "vfs/util/bytes.h"
#include "vfs/util/err.h"

#define MAGIC "dsnp"
#define FORMAT 1
#define FORMAT_WITH_LOCKS 2
#define FORMAT_WITH_CATALOG 3
#define FORMAT_WITH_RENAMES 4
#define OFF_LOCKS 60

static uint32_t format_of(const struct descriptor *d)
{
    if (d->has_catalog) {
        return d->has_renames ? FORMAT_WITH_RENAMES : FORMAT_WITH_CATALOG;
    }
    return d->locks_len != 0 ? FORMAT_WITH_LOCKS : FORMAT;
}

size_t descriptor_size(const struct descriptor *d)
{
    size_t used = OFF_LOCKS + d->locks_len + (d->has_catalog ? 4 + d->listings_len : 0);

    return format_of(d) != FORMAT ? (used + 7) / 8 * 8 : DESCRIPTOR_SIZE;
}

void descriptor_write(const struct descriptor *d, uint8_t *out)
{
    memcpy(out, MAGIC, 4);
    put32(out + 4, format_of(d));
    put64(out + 8, d->index);
    put32(out + 16, d->page_size);
    put32(out + 20, d->n_pages);
    memcpy(out + 24, d->id.b, 16);
    memcpy(out + 40, d->cluster.b, 16);
    if (format_of(d) != FORMAT) {
        memset(out + OFF_LOCKS, 0, descriptor_size(d) - OFF_LOCKS);
        put32(out + DESCRIPTOR_SIZE, (uint32_t)d->locks_len);
    }
    if (d->locks_len != 0) {
        memcpy(out + OFF_LOCKS, d->locks, d->locks_len);
    }
    if (d->listings_len != 0) {
        put32(out + OFF_LOCKS + d->locks_len, (uint32_t)d->listings_len);
        memcpy(out + OFF_LOCKS + d->locks_len + 4, d->listings, d->listings_len);
    }
}

int descriptor_read(const void *data, size_t len, struct descriptor *out)
{
    const uint8_t *p = data;
    struct descriptor d = {.locks_len = 0};

    if (len < DESCRIPTOR_SIZE || memcmp(p, MAGIC, 4) != 0) {
        return DUST_CORRUPT;
    }
    if (get32(p + 4) < FORMAT || get32(p + 4) > FORMAT_WITH_RENAMES) {
        return DUST_VERSION;
    }
    if (get32(p + 4) != FORMAT && len > OFF_LOCKS) {
        d.locks_len = get32(p + DESCRIPTOR_SIZE);
        d.locks = p + OFF_LOCKS;
    }
    if (get32(p + 4) >= FORMAT_WITH_CATALOG && len >= OFF_LOCKS + d.locks_len + 4) {
        d.has_catalog = true;
        d.has_renames = get32(p + 4) == FORMAT_WITH_RENAMES;
        d.listings_len = get32(p + OFF_LOCKS + d.locks_len);
        d.listings = p + OFF_LOCKS + d.locks_len + 4;
    }
    if (get32(p + 4) != format_of(&d) || len != descriptor_size(&d) ||
        !listings_are_valid(d.listings, d.listings_len)) {
        return DUST_CORRUPT;
    }
    d.index = get64(p + 8);
    d.page_size = get32(p + 16);
    d.n_pages = get32(p + 20);
    memcpy(d.id.b, p + 24, 16);
    memcpy(d.cluster.b, p + 40, 16);
    *out = d;
    return DUST_OK;
}
