/* walk - goes through the log objects in order, and checks the hash chain: each transaction must name the one before it
 * as its parent, and its id must be the hash of its contents. */
#ifndef DUST_TOOLS_ARCHIVE_WALK_H
#define DUST_TOOLS_ARCHIVE_WALK_H

#include "tools/dust/archive/core/catalog.h"
#include "tools/dust/archive/core/fetcher.h"

#define LOG_WORKERS 8

/* Set what is wanted, and leave the rest zero. Any callback may be NULL; its error ends the walk. */
struct walk {
    struct archive *archive;
    void *ctx;

    /* For each object that is sound, before its records. */
    int (*on_object)(struct walk *w, const struct fetched *object, struct err *e);

    /* For each record after `point`, which is still the point before it. */
    int (*on_step)(struct walk *w, const struct step *step, struct err *e);

    /* An object is damaged or missing. The walk goes on with the next one; without this callback it ends. It is not
     * called for what has expired since the listing. */
    void (*on_damage)(struct walk *w, const struct err *damage);

    bool has_point; /* false: the walk begins where its first object does */
    struct point point;
    bool is_done; /* a callback sets it to end the walk */

    struct entry_check check; /* of the transaction that `point` is in the middle of */
};

/* One object. DUST_CORRUPT, DUST_VERSION, or a callback's error. */
int walk_object(struct walk *w, const struct fetched *object, struct err *e);

/* The objects log->at[first] to log->at[end - 1]. A missing object gives DUST_CORRUPT. */
int walk_log(struct walk *w, const struct numbers *log, size_t first, size_t end, struct err *e);

/* Adds a chunk to the hash of its transaction, and compares that with the id at the last chunk. */
int walk_check_chunk(struct entry_check *check, const struct entry *chunk, struct err *e);

#endif
