/* chain - the parent check of applier.c, on the headers of entries alone. It tells which versions a log leads to,
 * without any page. Pure functions. */
#ifndef DUST_RAFT_REPLICATION_CHAIN_H
#define DUST_RAFT_REPLICATION_CHAIN_H

#include <stdbool.h>
#include <stdint.h>

#include "vfs/format/entry.h"
#include "vfs/util/bytes.h"

/* The transaction whose chunks are arriving. All zeros: there is none. */
struct stream {
    struct vid id;
    uint32_t next_chunk;
};

/* The version of an added database before its first transaction. */
static inline struct vid chain_seed(const struct vid *cluster, uint64_t id)
{
    struct vid seed = *cluster;

    put64(seed.b + 8, get64(seed.b + 8) ^ id);
    return seed;
}

/* Follows one chunk of a database whose newest version is *head. True: it has made a new one. */
static inline bool chain_step(struct vid *head, struct stream *s, const struct entry *chunk)
{
    if (chunk->part == 0) {
        *s = (struct stream){.id = vid_equal(&chunk->parent, head) ? chunk->id : (struct vid){{0}}};
    }
    if (vid_none(&s->id) || !vid_equal(&chunk->id, &s->id) || chunk->part > s->next_chunk) {
        *s = (struct stream){.next_chunk = 0};
    } else if (chunk->part == s->next_chunk && chunk->last) {
        *head = chunk->id;
        *s = (struct stream){.next_chunk = 0};
        return true;
    } else if (chunk->part == s->next_chunk) {
        s->next_chunk++;
    }
    return false;
}

#endif
