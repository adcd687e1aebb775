/* listing - the replicated state of one added database, and its encoding in a Raft snapshot.
 *
 * Pure functions; any thread. */
#ifndef DUST_RAFT_STORAGE_LISTING_H
#define DUST_RAFT_STORAGE_LISTING_H

#include <stdbool.h>
#include <stdint.h>

#include "raft/identity/database_name.h"
#include "vfs/format/vid.h"

#define LISTING_FIXED_BYTES 73U

/* A database has no content until its first transaction. Until then `born` is all zeros, and so are the sizes. */
struct listing {
    uint64_t id;
    uint64_t importer;          /* the member that has said it imports a file under this name; 0: none */
    struct vid head, born;      /* the newest version, and the first */
    uint64_t index, born_index; /* of the entries that made them */
    uint32_t page_size, n_pages;
    char name[DATABASE_NAME_MAX + 1];
};

size_t listing_size(const struct listing *l);
void listing_write(const struct listing *l, uint8_t *out);

/* Reads the listing at *at, and moves *at past it. False: there are no more, or the bytes are no listing. */
bool listing_read(const uint8_t *bytes, size_t len, size_t *at, struct listing *out);

/* Are these bytes whole listings with ascending ids, and not too many? */
bool listings_are_valid(const uint8_t *bytes, size_t len);

#endif
