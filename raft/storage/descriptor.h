/* descriptor - what libraft stores and sends as a snapshot: app.db itself is the snapshot, this says only which
 * version. The format stands in descriptor.c.
 *
 * Pure functions; any thread. */
#ifndef DUST_RAFT_DESCRIPTOR_H
#define DUST_RAFT_DESCRIPTOR_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "vfs/format/vid.h"

#define DESCRIPTOR_SIZE 56

struct descriptor {
    uint64_t index; /* of the entry that made the version; informative */
    uint32_t page_size, n_pages;
    struct vid id; /* of the version */
    struct vid cluster;
    const uint8_t *locks;    /* the encoded table of named locks; in what was read, it points into the data */
    size_t locks_len;        /* 0: the cluster has never had one */
    bool has_catalog;        /* the cluster has, or has had, an added database */
    bool has_renames;        /* … and has renamed one */
    const uint8_t *listings; /* one for each of those (listing.h); like `locks` */
    size_t listings_len;
};

/* DESCRIPTOR_SIZE, unless it has locks or a catalog. */
size_t descriptor_size(const struct descriptor *d);

/* Write it into that many bytes. */
void descriptor_write(const struct descriptor *d, uint8_t *out);

/* Read one of any origin. DUST_OK; DUST_VERSION: a newer dust wrote it; DUST_CORRUPT: it is none. On failure *out is
 * untouched. */
int descriptor_read(const void *data, size_t len, struct descriptor *out);

#endif
